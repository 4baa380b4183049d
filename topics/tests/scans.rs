//! Checks that the commands of a group do not get slower with the number of acknowledged messages.
//!
//! RocksDB keeps tombstones of deleted keys for a while, and a scan reads each of them. These tests
//! count the tombstones that are read. Unlike durations, the count is the same on every machine.

#![expect(clippy::unwrap_used, reason = "a panic makes the test fail")]

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use prost::Message;
use storage::rocks::{RocksEngine, count_deleted_keys_read};
use storage::{Batch, Direction, Durability, Engine, KeyRange, Read, Scan, Snapshot, keys};
use tempfile::TempDir;
use topics::groups::{self, Demand};
use topics::{ApplyContext, append};
use types::command::{
    Ack, ArrangeGroup, Claim, LeasedMessage, Position, RouteTarget, RowEvent, Wait,
};
use types::ids::Version;
use types::limits::{self, LEASE_DONE_KEEP_MS};
use types::outcome::{CommandResult, Grant};
use types::queue::GroupOptions;
use types::schema::{PayloadMode, RowOp};

const ACKS: u64 = 500;
/// Time between two commands. It is long enough for most lease records to be removed during the
/// test.
const STEP_MS: u64 = LEASE_DONE_KEEP_MS / 100;

/// A topic with one partition and the group `g`, in RocksDB.
struct World {
    engine: RocksEngine,
    _dir: TempDir,
    index: u64,
    now: u64,
    /// Number of the keys that commands and the leader's checks have looked up or scanned.
    reads: Arc<AtomicU64>,
}

/// A snapshot that counts its reads.
struct Counted(Arc<dyn Snapshot>, Arc<AtomicU64>);

impl Read for Counted {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        self.0.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        Box::new(self.0.scan(range, direction).inspect(move |_| {
            self.1.fetch_add(1, Ordering::Relaxed);
        }))
    }
}

impl World {
    fn new() -> World {
        let dir = tempfile::tempdir().unwrap();
        World {
            engine: RocksEngine::open_state(dir.path()).unwrap(),
            _dir: dir,
            index: 0,
            now: 0,
            reads: Arc::default(),
        }
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(Counted(self.engine.snapshot(), Arc::clone(&self.reads)))
    }

    fn apply<T>(
        &mut self,
        command: impl FnOnce(&mut Batch, ApplyContext) -> storage::Result<T>,
    ) -> T {
        self.index += 1;
        self.now += STEP_MS;
        let at = ApplyContext {
            apply_version: types::command::APPLY_VERSION,
            version: Version {
                index: self.index,
                ordinal: 0,
            },
            lease_time: self.now,
            wall_time: 0,
        };
        let mut batch = Batch::new(self.snapshot());
        let result = command(&mut batch, at).unwrap();
        let ops = batch.into_ops();
        self.engine.write(&ops, Durability::Flushed).unwrap();
        result
    }

    fn append(&mut self) {
        self.append_for("", 0);
    }

    fn append_for(&mut self, tenant: &str, priority: u32) {
        let target = RouteTarget {
            topic_id: 1,
            partition: 0,
            payload: PayloadMode::Full.into(),
            key: None,
            tenant: tenant.to_owned(),
            priority,
        };
        let event = RowEvent {
            table_id: 1,
            op: RowOp::Insert.into(),
            user: String::new(),
            writer: String::new(),
            traceparent: String::new(),
            message_key: String::new(),
            before: None,
            targets: vec![target],
        };
        self.apply(|batch, at| append::append(batch, at, &event, Some(b""), &mut Vec::new()));
    }

    fn claim(&mut self, lease_ms: u64) -> Grant {
        let claim = Claim {
            topic_id: 1,
            group: "g".to_owned(),
            partition: None,
            partitions: 1,
            start: Some(Position::Earliest(true).into()),
            consumer_id: String::new(),
            limit: 1,
            lease_ms,
            max_bytes: 0,
            hash: 0,
        };
        match self.apply(|batch, at| groups::claim(batch, at, &claim)) {
            Ok(CommandResult::Granted(grant)) => grant,
            other => panic!("nothing was granted: {other:?}"),
        }
    }

    fn ack(&mut self, grant: &Grant) {
        let ack = Ack {
            topic_id: 1,
            group: "g".to_owned(),
            partition: 0,
            upto_offset: None,
            lease_id: grant.lease_id.clone(),
            offsets: Vec::new(),
            consumer_id: String::new(),
            strict: false,
            result: None,
        };
        self.apply(|batch, at| groups::ack(batch, at, &ack))
            .unwrap();
    }

    fn add_options(&mut self, options: &GroupOptions) {
        let arrange = ArrangeGroup {
            topic_id: 1,
            group: "g".to_owned(),
            partitions: 1,
            starts_at_end: false,
        };
        let options = options.encode_to_vec();
        self.apply(|batch, at| {
            let stored = [&at.version.to_bytes()[..], &options[..]].concat();
            batch.put(keys::queues::options(1, "g"), stored);
            groups::arrange(batch, at, &arrange)
        })
        .unwrap();
    }

    fn add_waiting_job(&mut self) {
        self.append();
        let message = LeasedMessage {
            topic_id: 1,
            group: "g".to_owned(),
            lease_id: self.claim(limits::LEASE_DEFAULT_MS).lease_id,
            offset: None,
        };
        let wait = Wait {
            others: Vec::new(),
            children: Vec::new(),
            message,
            name: "sleep".to_owned(),
            signal: None,
            timeout_ms: Some(limits::WAIT_MAX_MS),
        };
        self.apply(|batch, at| groups::wait(batch, at, &wait))
            .unwrap();
    }

    /// The check that the leader makes before it proposes a claim.
    fn demand(&self) -> Demand {
        let snapshot = self.snapshot();
        groups::demand(&*snapshot, 1, 1, "g", None, self.now).unwrap()
    }
}

/// Appends, claims and acknowledges one message after the other, and checks that no tombstones are
/// read.
fn process_messages(world: &mut World) {
    let ((), tombstones) = count_deleted_keys_read(|| {
        for _ in 0..ACKS {
            world.append();
            assert_ne!(world.demand(), Demand::Nothing);
            let grant = world.claim(limits::LEASE_DEFAULT_MS);
            assert_ne!(world.demand(), Demand::Ready);
            world.ack(&grant);
            groups::leases(&*world.engine.snapshot(), usize::MAX).unwrap();
        }
    });
    assert_eq!(tombstones, 0, "tombstones read during {ACKS} acks");
}

#[test]
fn sequential_acks_read_no_tombstones() {
    process_messages(&mut World::new());
}

/// The committed position cannot move, so the done segment after it grows.
#[test]
fn acks_after_a_message_that_is_never_done_read_no_tombstones() {
    let mut world = World::new();
    world.append();
    world.claim(limits::LEASE_MAX_MS);
    process_messages(&mut world);
}

/// Measures time, because the number of tombstones does not show all costs that could grow.
#[test]
#[ignore = "slow: a million acks"]
#[expect(clippy::disallowed_methods, reason = "this test measures time")]
fn the_time_of_an_ack_does_not_grow_within_a_million_acks() {
    const ACKS_PER_TURN: u32 = 100;
    let is_large = std::env::var_os("DUET_TEST_LARGE").is_some();
    let turns: u32 = if is_large { 1_000 } else { 100 };
    let take_turn = |world: &mut World| {
        let started = Instant::now();
        for _ in 0..ACKS_PER_TURN {
            world.append();
            assert_ne!(world.demand(), Demand::Nothing);
            let grant = world.claim(limits::LEASE_DEFAULT_MS);
            world.ack(&grant);
        }
        started.elapsed().as_secs_f64() * 1e6 / f64::from(turns * ACKS_PER_TURN)
    };
    let (mut new, mut old) = (World::new(), World::new());
    for _ in 0..9 * turns {
        take_turn(&mut old);
    }
    // The first and the last tenth take turns, so a change of the machine's speed affects both.
    let (mut first, mut last) = (0.0, 0.0);
    for _ in 0..turns {
        first += take_turn(&mut new);
        last += take_turn(&mut old);
    }
    println!("an ack took {first:.1} µs in the first tenth, and {last:.1} µs in the last");
    // The usual ratio is 1.3. It would be 19 if the time were proportional to the earlier acks.
    assert!(last < 2.0 * first, "{first:.1} µs grew to {last:.1} µs");
}

/// There is always a live lease, so the group always has a deadline to find.
#[test]
fn acks_of_overlapping_workers_read_no_tombstones() {
    let mut world = World::new();
    world.append();
    let mut held = world.claim(limits::LEASE_DEFAULT_MS);
    let ((), tombstones) = count_deleted_keys_read(|| {
        for _ in 0..ACKS {
            world.append();
            let next = world.claim(limits::LEASE_DEFAULT_MS);
            world.ack(&held);
            held = next;
        }
    });
    assert_eq!(tombstones, 0, "tombstones read during {ACKS} acks");
}

/// Returns the reads of some jobs, and of the leader's loops, beside this number of waiting ones.
fn reads_beside(waiting: usize, has_options: bool) -> u64 {
    let mut world = World::new();
    if has_options {
        world.add_options(&GroupOptions::default());
    }
    for _ in 0..waiting {
        world.add_waiting_job();
    }
    world.reads.store(0, Ordering::Relaxed);
    for _ in 0..10 {
        world.append();
        assert_eq!(world.demand(), Demand::Ready);
        let grant = world.claim(limits::LEASE_DEFAULT_MS);
        world.ack(&grant);
        let state = world.snapshot();
        assert!(groups::untended(&*state, world.now).unwrap().is_empty());
        assert!(groups::next_deadline(&*state, world.now).unwrap().is_some());
    }
    world.reads.load(Ordering::Relaxed)
}

#[test]
fn waiting_jobs_add_no_reads_to_a_claim() {
    for has_options in [false, true] {
        let [few, many] = [10, 1_000].map(|waiting| reads_beside(waiting, has_options));
        assert_eq!(few, many, "with options: {has_options}");
    }
}

#[test]
fn other_levels_and_tenants_at_their_cap_at_most_double_the_reads_of_a_claim() {
    let [none, few, many] = [0, 10, 1_000].map(|waiting| {
        let mut world = World::new();
        world.add_options(&GroupOptions {
            max_in_flight_per_tenant: Some(1),
            ..GroupOptions::default()
        });
        world.append_for("busy", 0);
        world.claim(limits::LEASE_MAX_MS);
        for number in 0..waiting {
            world.append_for("busy", 1);
            world.append_for(&number.to_string(), 5);
        }
        world.append_for("calm", 0);
        world.reads.store(0, Ordering::Relaxed);
        let grant = world.claim(limits::LEASE_DEFAULT_MS);
        assert_eq!(grant.ranges[0].start, 2 * waiting + 1);
        world.reads.load(Ordering::Relaxed)
    });
    assert!(few == many && many <= 2 * none, "{none}, {few}, {many}");
}
