//! The two clocks from which the leader takes the time stamps of log entries. Only this module
//! reads the machine's clocks.
//!
//! **Lease time** measures leases and delays. A new leader starts from the lease time of the last
//! entry in the log, and adds the monotonic time that has passed since this node applied that
//! entry. The entry got its lease time before it was applied, so lease time never runs faster than
//! real time, and no lease expires early. After a restart, a node only adds the time since its
//! restart. Lease time also stands still without a quorum, when no worker can extend its lease.
//!
//! **Wall time** is the time of day. This machine's wall clock is used as long as it agrees with
//! the median of the voters' clocks; `clock_check.rs` compares them. Between two comparisons the
//! time advances with the monotonic clock, so a jump of the wall clock never reaches the log
//! unchecked. `docs/adr/0006-wall-time.md` has the reasons.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use raft_apply::Stamps;
use tokio::sync::watch;
use types::ids::{LeaseTimeMs, LogIndex, Term, WallTimeUs};

use crate::limits::{CLOCK_APART_MAX_MS, CLOCK_JUMP_MAX_MS, LEASE_TIME_WITHOUT_QUORUM_MS};

/// [`CLOCK_APART_MAX_MS`] in µs.
const APART_MAX_US: i64 = CLOCK_APART_MAX_MS * 1_000;
/// [`CLOCK_JUMP_MAX_MS`] in µs.
const JUMP_MAX_US: i64 = CLOCK_JUMP_MAX_MS * 1_000;

/// A source of time. Tests use their own.
pub trait TimeSource: Send + Sync + 'static {
    /// Time since a fixed moment. Never goes back.
    fn monotonic(&self) -> Duration;

    /// The time of day, in µs since 1970. May jump.
    fn wall(&self) -> WallTimeUs;
}

/// The machine's clocks.
#[derive(Debug)]
pub struct SystemTimeSource {
    origin: Instant,
}

impl Default for SystemTimeSource {
    fn default() -> SystemTimeSource {
        SystemTimeSource {
            origin: Instant::now(),
        }
    }
}

impl TimeSource for SystemTimeSource {
    fn monotonic(&self) -> Duration {
        self.origin.elapsed()
    }

    fn wall(&self) -> WallTimeUs {
        // A time before 1970 counts as 1970.
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        WallTimeUs::try_from(since.as_micros()).unwrap_or(WallTimeUs::MAX)
    }
}

/// The last entry with time stamps that this node has applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LastStamped {
    /// Index of the entry. It distinguishes entries with equal stamps.
    pub index: LogIndex,
    /// Time stamps of the entry.
    pub stamps: Stamps,
}

/// Both of this machine's clocks, read at the same moment.
#[derive(Clone, Copy, Debug)]
pub struct Reading {
    /// Time since a fixed moment.
    pub monotonic: Duration,
    /// Difference between the wall clock and the monotonic time, in µs.
    pub offset: i64,
}

/// The clocks of this node.
pub struct Clock {
    source: Box<dyn TimeSource>,
    state: Mutex<State>,
    checked: watch::Sender<bool>,
}

struct State {
    /// The lease clock of this node's last term as the leader. If the node leads in the same term
    /// again, the clock continues, since no other node can have led in between.
    lease_clock: Option<LeaseClock>,
    leads: bool,
    /// The highest stamps that are in the log or were issued by this node.
    last: Stamps,
    /// Index of the last entry with time stamps that this node has applied, and the
    /// [`State::running`] time at which it was applied.
    seen: Option<(LogIndex, Duration)>,
    /// Monotonic time of the last contact with a quorum.
    contact: Option<Duration>,
    /// Duration of all outages before that contact.
    outages: Duration,
    /// Difference between the time of day and the monotonic time, in µs.
    offset: i64,
    /// True if the last comparison found this machine's clock too far from the median.
    apart: bool,
    /// Monotonic time of the last jump of the time of day.
    jumped_at: Option<Duration>,
}

/// Counts the lease time in one term.
struct LeaseClock {
    term: Term,
    /// Lease time at the start.
    base: LeaseTimeMs,
    /// The [`State::running`] time at the start.
    started: Duration,
}

impl Clock {
    /// Creates the clocks of a node that has not applied any entry. They follow this machine's wall
    /// clock until [`Clock::compare`] is called.
    pub fn new(source: Box<dyn TimeSource>) -> Clock {
        let offset = read(&*source).offset;
        Clock {
            source,
            state: Mutex::new(State {
                lease_clock: None,
                leads: false,
                last: Stamps::default(),
                seen: None,
                contact: None,
                outages: Duration::ZERO,
                offset,
                apart: false,
                jumped_at: None,
            }),
            checked: watch::Sender::new(false),
        }
    }

    /// Records that `last` was applied by now. Call it soon after each entry is applied: if this
    /// node becomes the leader, its lease time continues from that moment, so a late call makes
    /// leases last longer.
    pub fn saw_applied(&self, last: LastStamped) {
        let now = self.source.monotonic();
        self.state().saw_applied(last, now);
    }

    /// Records that a quorum has just responded to this node.
    pub fn saw_quorum(&self) {
        let now = self.source.monotonic();
        self.state().saw_quorum(now);
    }

    /// Starts the lease clock, because this node leads in `term`. `last` is the last entry with
    /// time stamps before the term. Calling it again for the same term changes nothing.
    pub fn lead(&self, term: Term, last: LastStamped) {
        let now = self.source.monotonic();
        let mut state = self.state();
        state.leads = true;
        let lease_clock = state.lease_clock.as_ref();
        if lease_clock.is_some_and(|clock| clock.term == term) {
            return;
        }
        state.saw_applied(last, now);
        let ahead_us = last.stamps.wall_time.saturating_sub(state.time_of_day(now));
        if ahead_us > JUMP_MAX_US {
            tracing::warn!(
                ahead_ms = ahead_us / 1_000,
                "log holds timestamps from the future; continuing with the members' time"
            );
        }
        let applied_at = state.seen.map_or(state.running(now), |(_, at)| at);
        state.lease_clock = Some(LeaseClock {
            term,
            base: last.stamps.lease_time,
            started: applied_at,
        });
        // Lease times that this node issued in an earlier term do not count unless they are in the
        // log.
        state.last.lease_time = last.stamps.lease_time;
        // This node's clock may be slightly behind that of the last leader.
        state.advance_wall_time(now, last.stamps.wall_time);
    }

    /// Stops the lease clock, because this node does not lead.
    pub fn follow(&self) {
        self.state().leads = false;
    }

    /// This machine's wall clock, in µs since 1970. It may be wrong and may jump. Use it only to
    /// compare clocks, and for local matters such as the expiry of certificates.
    pub fn wall(&self) -> WallTimeUs {
        self.source.wall()
    }

    /// Reads both of this machine's clocks.
    pub fn read(&self) -> Reading {
        read(&*self.source)
    }

    /// The stamps for a new entry of `term`. None if this node does not lead in that term.
    pub fn stamp(&self, term: Term) -> Option<Stamps> {
        let monotonic = self.source.monotonic();
        let mut state = self.state();
        let lease_clock = state.lease_clock.as_ref().filter(|_| state.leads);
        let leads = lease_clock.is_some_and(|clock| clock.term == term);
        leads.then(|| state.advance(monotonic, Stamps::default()))
    }

    /// The current time stamps, at least as late as `applied`, the last ones that this node has
    /// applied. On a node that does not lead, the lease time is that of `applied`.
    ///
    /// Wall time goes back only if the log is ahead of the members' clocks by more than
    /// [`CLOCK_JUMP_MAX_MS`]. In that case an earlier leader has written a wrong time.
    pub fn now(&self, applied: Stamps) -> Stamps {
        let monotonic = self.source.monotonic();
        self.state().advance(monotonic, applied)
    }

    /// The current lease time on any node. A node that does not lead counts from `last`, as it
    /// would after an election. So a lease does not outlast its end while no entry arrives. A
    /// current outage counts, because the other nodes may have a quorum.
    pub fn lease_time(&self, last: LastStamped) -> LeaseTimeMs {
        let monotonic = self.source.monotonic();
        let mut state = self.state();
        let known = state.advance(monotonic, last.stamps).lease_time;
        let passed = match state.seen {
            Some((index, at)) if index == last.index && !state.leads => {
                state.running(monotonic).saturating_sub(at)
            }
            _ => Duration::ZERO,
        };
        let passed = (passed + state.outage(monotonic)).as_millis();
        known.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX))
    }

    /// Sets the time of day by comparing this machine's wall clock with other voters' clocks.
    /// `others` has the difference between each voter's wall clock and this machine's monotonic
    /// time, in µs. `applied` is the wall time of the last applied entry, or 0.
    pub fn compare(&self, others: &[i64], applied: WallTimeUs) {
        let Reading { monotonic, offset } = self.read();
        let mut state = self.state();
        let first = !*self.checked.borrow();
        // After a start, only the log tells the approximate time.
        let expected = match (first, applied) {
            (true, 1..) => applied.saturating_sub(as_us(monotonic)),
            (true, _) => offset,
            (false, _) => state.offset,
        };
        let agreed = agree(offset, others, expected);
        let apart = agreed != offset;
        if apart != state.apart {
            state.apart = apart;
            let off_ms = (offset - agreed) / 1_000;
            if apart {
                tracing::warn!(
                    off_ms,
                    "this machine's wall clock is wrong; using the time of the other members"
                );
            } else {
                tracing::info!("this machine's wall clock agrees with the other members again");
            }
        }
        let jump_us = agreed.saturating_sub(state.offset);
        if !first && jump_us.saturating_abs() > JUMP_MAX_US {
            tracing::warn!(jump_ms = jump_us / 1_000, "the wall clock jumped");
            state.jumped_at = Some(monotonic);
        }
        state.offset = agreed;
        drop(state);
        self.checked.send_replace(true);
    }

    /// A channel that turns true once the clock was compared with other voters.
    pub fn checked(&self) -> watch::Receiver<bool> {
        self.checked.subscribe()
    }

    /// Time since the last jump of the wall time by more than [`CLOCK_JUMP_MAX_MS`]. None if there
    /// was none since the start. The wall time jumps if the clocks of most voters jump.
    pub fn since_wall_jump(&self) -> Option<Duration> {
        let monotonic = self.source.monotonic();
        let jumped_at = self.state().jumped_at;
        jumped_at.map(|at| monotonic.saturating_sub(at))
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        // Poisoning can be ignored, because no change of the state can panic halfway.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn saw_applied(&mut self, last: LastStamped, now: Duration) {
        if self.seen.is_none_or(|(index, _)| index != last.index) {
            // A new entry ends an outage sooner than the next comparison of clocks.
            if self.contact.is_some() {
                self.saw_quorum(now);
            }
            self.seen = Some((last.index, self.running(now)));
        }
    }

    fn saw_quorum(&mut self, now: Duration) {
        self.outages += self.outage(now);
        self.contact = self.contact.max(Some(now));
    }

    /// Returns the time for which the lease time has stood still since the last contact.
    fn outage(&self, now: Duration) -> Duration {
        let counted = Duration::from_millis(LEASE_TIME_WITHOUT_QUORUM_MS);
        self.contact.map_or(Duration::ZERO, |contact| {
            now.saturating_sub(contact + counted)
        })
    }

    /// Returns the monotonic time without all outages.
    fn running(&self, now: Duration) -> Duration {
        now.saturating_sub(self.outages + self.outage(now))
    }

    fn advance_wall_time(&mut self, monotonic: Duration, applied: WallTimeUs) {
        let time_of_day = self.time_of_day(monotonic);
        let plausible = |known: &WallTimeUs| known.saturating_sub(time_of_day) <= JUMP_MAX_US;
        let known = [self.last.wall_time, applied];
        let known = known.into_iter().filter(plausible).max();
        self.last.wall_time = known.map_or(time_of_day, |known| known.max(time_of_day));
    }

    fn advance(&mut self, monotonic: Duration, applied: Stamps) -> Stamps {
        self.advance_wall_time(monotonic, applied.wall_time);
        match self.lease_clock.as_ref().filter(|_| self.leads) {
            Some(lease_clock) => {
                let counted = lease_clock.lease_time(self.running(monotonic));
                let known = self.last.lease_time.max(applied.lease_time);
                self.last.lease_time = counted.max(known);
                self.last
            }
            None => Stamps {
                lease_time: applied.lease_time,
                ..self.last
            },
        }
    }

    fn time_of_day(&self, monotonic: Duration) -> WallTimeUs {
        as_us(monotonic).saturating_add(self.offset)
    }
}

impl LeaseClock {
    fn lease_time(&self, running: Duration) -> LeaseTimeMs {
        let elapsed = running.saturating_sub(self.started).as_millis();
        let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
        self.base.saturating_add(elapsed)
    }
}

fn read(source: &dyn TimeSource) -> Reading {
    let monotonic = source.monotonic();
    Reading {
        monotonic,
        offset: source.wall().saturating_sub(as_us(monotonic)),
    }
}

/// Returns the clock to use: this machine's `own`, limited to [`CLOCK_APART_MAX_MS`] from the
/// median of all clocks. With an even number of clocks, the median is the middle one that is closer
/// to `expected`. So if one of two clocks has jumped, the other one is used.
fn agree(own: i64, others: &[i64], expected: i64) -> i64 {
    let mut all = [others, &[own]].concat();
    all.sort_unstable();
    let (low, high) = (all[(all.len() - 1) / 2], all[all.len() / 2]);
    let median = if low.abs_diff(expected) <= high.abs_diff(expected) {
        low
    } else {
        high
    };
    own.clamp(
        median.saturating_sub(APART_MAX_US),
        median.saturating_add(APART_MAX_US),
    )
}

fn as_us(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

    use super::*;

    /// A time in 2026, in µs since 1970.
    const TODAY: i64 = 1_776_513_600_000_000;
    const SECOND: i64 = 1_000_000;
    const MONTH: i64 = 30 * 86_400 * SECOND;

    /// Clocks that a test sets.
    #[derive(Clone, Default)]
    struct TestClocks(Arc<(AtomicU64, AtomicI64)>);

    impl TestClocks {
        /// A clock on a machine whose clocks show these times.
        fn clock(monotonic_ms: u64, wall_us: i64) -> (TestClocks, Clock) {
            let machine = TestClocks::default();
            machine.set(monotonic_ms, wall_us);
            let clock = Clock::new(Box::new(machine.clone()));
            (machine, clock)
        }

        fn set(&self, monotonic_ms: u64, wall_us: i64) {
            self.0.0.store(monotonic_ms, Ordering::SeqCst);
            self.0.1.store(wall_us, Ordering::SeqCst);
        }
    }

    impl TimeSource for TestClocks {
        fn monotonic(&self) -> Duration {
            Duration::from_millis(self.0.0.load(Ordering::SeqCst))
        }

        fn wall(&self) -> WallTimeUs {
            self.0.1.load(Ordering::SeqCst)
        }
    }

    fn stamps(lease_time: u64, wall_time: i64) -> Stamps {
        Stamps {
            lease_time,
            wall_time,
        }
    }

    fn entry(index: LogIndex, lease_time: u64, wall_time: i64) -> LastStamped {
        LastStamped {
            index,
            stamps: stamps(lease_time, wall_time),
        }
    }

    #[test]
    fn lease_time_counts_from_when_the_last_entry_was_applied() {
        let (machine, clock) = TestClocks::clock(10_000, 0);
        clock.saw_applied(entry(7, 500, 0));
        // There was no leader for two seconds.
        machine.set(12_000, 0);
        assert_eq!(clock.now(stamps(500, 0)).lease_time, 500);
        clock.lead(3, entry(7, 500, 0));
        assert_eq!(clock.now(stamps(500, 0)).lease_time, 2_500);
        machine.set(12_250, 0);
        // A second report of the same term does not restart the clock.
        clock.lead(3, entry(8, 2_500, 0));
        assert_eq!(clock.now(stamps(500, 0)).lease_time, 2_750);
    }

    #[test]
    fn lease_time_stands_still_without_a_quorum() {
        for led_before in [true, false] {
            let (machine, clock) = TestClocks::clock(0, 0);
            clock.saw_quorum();
            clock.saw_applied(entry(7, 0, 0));
            if led_before {
                clock.lead(3, entry(7, 0, 0));
            }
            machine.set(60_000, 0);
            assert_eq!(clock.lease_time(entry(7, 0, 0)), 60_000);
            clock.saw_quorum();
            clock.lead(3, entry(7, 0, 0));
            machine.set(60_100, 0);
            let stamp = clock.stamp(3).unwrap().lease_time;
            assert_eq!(stamp, LEASE_TIME_WITHOUT_QUORUM_MS + 100);
            assert_eq!(clock.lease_time(entry(7, 0, 0)), stamp);
        }
    }

    #[test]
    fn a_follower_counts_the_lease_time_between_entries() {
        let (machine, clock) = TestClocks::clock(10_000, 0);
        clock.saw_applied(entry(7, 500, 0));
        machine.set(12_000, 0);
        assert_eq!(clock.lease_time(entry(7, 500, 0)), 2_500);
        assert_eq!(clock.lease_time(entry(8, 2_400, 0)), 2_400);
        clock.lead(3, entry(7, 500, 0));
        assert_eq!(clock.lease_time(entry(7, 500, 0)), 2_500);
    }

    #[test]
    fn an_entry_is_not_taken_for_an_older_one_with_the_same_lease_time() {
        let (machine, clock) = TestClocks::clock(0, 0);
        clock.saw_applied(entry(7, 500, 0));
        machine.set(60_000, 0);
        // Entry 8 is from a leader that had been restarted, and so did not know the age of entry 7.
        clock.lead(3, entry(8, 500, 0));
        assert_eq!(clock.now(stamps(0, 0)).lease_time, 500);
    }

    #[test]
    fn lease_time_issued_by_a_leader_that_was_cut_off_does_not_count() {
        let (machine, clock) = TestClocks::clock(0, 0);
        clock.lead(1, entry(1, 0, 0));
        machine.set(10_000, 0);
        assert_eq!(clock.now(stamps(300, 0)).lease_time, 10_000);
        clock.follow();
        assert_eq!(clock.stamp(1), None);
        // Another leader has continued from the last entry in its log.
        machine.set(12_000, 0);
        clock.saw_applied(entry(5, 900, 0));
        clock.lead(3, entry(5, 900, 0));
        assert!(clock.stamp(3).is_some() && clock.stamp(1).is_none());
        assert_eq!(clock.now(stamps(900, 0)).lease_time, 900);
        machine.set(12_050, 0);
        assert_eq!(clock.now(stamps(900, 0)).lease_time, 950);
    }

    #[test]
    fn lease_time_does_not_go_back_if_a_term_is_reported_twice() {
        let (machine, clock) = TestClocks::clock(0, 0);
        clock.lead(1, entry(1, 0, 0));
        machine.set(500, 0);
        assert_eq!(clock.now(stamps(100, 0)).lease_time, 500);
        clock.follow();
        machine.set(600, 0);
        clock.lead(1, entry(2, 100, 0));
        assert_eq!(clock.now(stamps(100, 0)).lease_time, 600);
    }

    #[test]
    fn the_agreed_clock_is_near_the_median() {
        let (apart, day) = (APART_MAX_US, 86_400 * SECOND);
        // The node's own clock, the clocks of the others, the expected time, and the result.
        let cases: [(i64, &[i64], i64, i64); 10] = [
            (5, &[], 0, 5),
            (day, &[], 0, day),
            (300, &[0, 7], 0, 300),
            (day, &[0, 7], 0, 7 + apart),
            (-day, &[0, 7], 0, -apart),
            (0, &[day, 7], 0, 0),
            // Of two clocks, the one that did not jump is right.
            (day, &[0], 3, apart),
            (0, &[day], 3, 0),
            (day, &[0], day - 3, day),
            (day, &[0, 0, day], 3, apart),
        ];
        for (own, others, expected, result) in cases {
            assert_eq!(agree(own, others, expected), result, "{own} {others:?}");
        }
    }

    #[test]
    fn a_wall_clock_that_jumps_is_not_stamped() {
        let (machine, clock) = TestClocks::clock(1_000, TODAY);
        let right = TODAY - SECOND;
        clock.compare(&[right, right], 0);
        clock.lead(1, entry(1, 0, TODAY));
        machine.set(1_100, TODAY + MONTH);
        let now = clock.now(stamps(0, TODAY)).wall_time;
        assert_eq!(now, TODAY + SECOND / 10);
        clock.compare(&[right, right], TODAY);
        let now = clock.now(stamps(0, TODAY)).wall_time;
        assert_eq!(now, TODAY + SECOND / 10 + APART_MAX_US);
        assert_eq!(
            clock.since_wall_jump(),
            None,
            "the time of day did not jump"
        );
    }

    #[test]
    fn a_machine_that_starts_with_a_wrong_clock_uses_the_members_time() {
        let (_, clock) = TestClocks::clock(0, TODAY + MONTH);
        assert!(!*clock.checked().borrow());
        // Only one of two other voters has answered, so the log decides which clock is wrong.
        clock.compare(&[TODAY], TODAY - 60 * SECOND);
        assert!(*clock.checked().borrow());
        assert_eq!(clock.now(stamps(0, 0)).wall_time, TODAY + APART_MAX_US);
        assert_eq!(clock.since_wall_jump(), None);
    }

    #[test]
    fn a_single_nodes_clock_is_followed_and_its_jump_is_noticed() {
        let (machine, clock) = TestClocks::clock(0, TODAY);
        clock.compare(&[], 0);
        clock.lead(1, entry(1, 0, TODAY));
        machine.set(1_000, TODAY + MONTH);
        clock.compare(&[], TODAY);
        assert_eq!(clock.now(stamps(0, TODAY)).wall_time, TODAY + MONTH);
        assert_eq!(clock.since_wall_jump(), Some(Duration::ZERO));
        machine.set(3_000, TODAY + MONTH + 2 * SECOND);
        assert_eq!(clock.since_wall_jump(), Some(Duration::from_secs(2)));
    }

    #[test]
    fn wall_time_waits_for_a_small_difference_and_goes_back_after_a_large_one() {
        let (machine, clock) = TestClocks::clock(0, TODAY);
        clock.compare(&[], 0);
        let log = TODAY + 2 * SECOND;
        assert_eq!(clock.now(stamps(0, log)).wall_time, log);
        machine.set(3_000, TODAY + 3 * SECOND);
        assert_eq!(clock.now(stamps(0, log)).wall_time, TODAY + 3 * SECOND);
        // An older build has written a time one month ahead.
        let future = entry(9, 0, TODAY + MONTH);
        clock.lead(2, future);
        assert_eq!(clock.now(future.stamps).wall_time, TODAY + 3 * SECOND);
        machine.set(4_000, 0);
        assert_eq!(clock.now(future.stamps).wall_time, TODAY + 4 * SECOND);
    }

    #[test]
    fn a_new_leader_whose_clock_is_behind_stamps_no_earlier_time() {
        let (machine, clock) = TestClocks::clock(0, TODAY);
        clock.compare(&[], 0);
        let last = TODAY + 2 * SECOND;
        clock.lead(2, entry(9, 0, last));
        assert_eq!(clock.stamp(2).map(|stamps| stamps.wall_time), Some(last));
        machine.set(3_000, TODAY + 3 * SECOND);
        let later = clock.stamp(2).map(|stamps| stamps.wall_time);
        assert_eq!(later, Some(TODAY + 3 * SECOND));
    }

    #[test]
    fn the_system_clocks_advance() {
        let source = SystemTimeSource::default();
        let (before, wall) = (source.monotonic(), source.wall());
        assert!(source.monotonic() >= before);
        assert!(wall > 1_600_000_000_000_000, "{wall}");
    }
}
