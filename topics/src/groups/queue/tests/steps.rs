//! Steps and waits, in groups with and without options. The checker runs after each command.

use storage::keys::{self, Kind};
use storage::{Batch, purges};
use types::command::{
    ClearTopic, DeadLetterId, GroupId, LeasedMessage, Nack, Position, Redrive, Release, Retain,
    StoreStep, Wait,
};
use types::ids::Offset;
use types::limits::{STEP_RESULT_MAX_BYTES, WAIT_MAX_MS};
use types::outcome::{CommandResult, Grant};
use types::queue::GroupOptions;
use types::steps::{Step, StepState};
use types::{ErrorCode, SqlState};

use super::examples::{later, of, ordered};
use super::{DEAD, LEASE_MS, Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::limits::STEPS_MAX;
use crate::{ApplyContext, fetch, groups, purge, retention};

/// Returns a group without options and one with, each with messages of different keys.
fn both_kinds(messages: usize) -> [Queue; 2] {
    let mut both = [Queue::empty(1), Queue::new(1, &ordered())];
    for queue in &mut both {
        for key in 0..messages {
            queue.append(0, "ann", &key.to_string());
        }
    }
    both
}

pub fn with_dead_letters() -> GroupOptions {
    GroupOptions {
        dead_letter: Some(DEAD),
        ..ordered()
    }
}

pub fn reject(grant: &Grant) -> Nack {
    Nack {
        rejects: true,
        ..later(grant, 0)
    }
}

/// Returns the first message of a grant.
pub fn first(grant: &Grant) -> LeasedMessage {
    LeasedMessage {
        topic_id: TOPIC,
        group: GROUP.to_owned(),
        lease_id: grant.lease_id.clone(),
        offset: Some(grant.ranges[0].start),
    }
}

impl Queue {
    /// Applies a command, and runs the checker.
    pub fn checked<T>(
        &mut self,
        command: impl FnOnce(&mut Batch, ApplyContext) -> storage::Result<types::Result<T>>,
    ) -> types::Result<T> {
        let result = self.world.apply(self.now, command);
        self.world.assert_sound(self.partitions);
        result
    }

    pub fn store(&mut self, message: LeasedMessage, name: &str, result: &str) -> types::Result<()> {
        let command = StoreStep {
            message,
            name: name.to_owned(),
            result: result.to_owned(),
            note: String::new(),
        };
        let stored = self.checked(|batch, at| groups::store_step(batch, at, &command));
        stored.map(drop)
    }

    pub fn wait(
        &mut self,
        grant: &Grant,
        name: &str,
        signal: Option<&str>,
        timeout_ms: Option<u64>,
    ) -> types::Result<Step> {
        let command = Wait {
            message: first(grant),
            name: name.to_owned(),
            signal: signal.map(str::to_owned),
            timeout_ms,
            others: Vec::new(),
            children: Vec::new(),
        };
        match self.checked(|batch, at| groups::wait(batch, at, &command))? {
            CommandResult::Step(step) => Ok(step),
            other => panic!("{other:?}"),
        }
    }

    fn wait_ms(&mut self, grant: &Grant, ms: u64) -> StepState {
        self.wait(grant, "sleep", None, Some(ms)).unwrap().state()
    }

    /// Returns the names and results of the steps of a grant's first message.
    pub fn shown(&self, grant: &Grant) -> Vec<String> {
        let steps = groups::steps(&*self.world.snapshot(), &first(grant));
        let text = |step: Step| format!("{}={}", step.name, step.result);
        steps.unwrap().unwrap().into_iter().map(text).collect()
    }

    pub fn release_all(&mut self, grant: &Grant) {
        let command = Release {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            lease_id: grant.lease_id.clone(),
            ..Release::default()
        };
        self.checked(|batch, at| groups::release(batch, at, &command))
            .unwrap();
    }

    pub fn redrive_letter(&mut self, offset: Offset) {
        let command = Redrive {
            topic_id: DEAD.topic_id,
            letters: vec![DeadLetterId {
                partition: 0,
                offset,
            }],
        };
        self.run(|batch, at| groups::redrive(batch, at, &command));
    }

    /// Removes messages as `retention_max_bytes` does if it leaves no room for copies.
    pub fn remove_below(&mut self, earliest: Offset) {
        let tail = fetch::tail(&*self.world.snapshot(), TOPIC, 0).unwrap();
        let removed = fetch::fetch(&*self.world.snapshot(), TOPIC, 0, 0, u32::MAX, usize::MAX);
        let removed = removed.unwrap().into_iter();
        let removed = removed.filter(|fetched| fetched.offset < earliest);
        let command = Retain {
            topic_id: TOPIC,
            partition: 0,
            from: tail.earliest,
            earliest,
            bytes: removed.map(|fetched| fetched.raw().len() as u64).sum(),
            seen: None,
            copies_max_bytes: Some(0),
        };
        self.run(|batch, at| retention::retain(batch, at, &command));
    }

    pub fn clear_topic(&mut self) {
        let command = ClearTopic {
            topic_id: TOPIC,
            partitions: self.partitions,
        };
        self.run(|batch, at| retention::clear(batch, at, &command));
    }

    /// Purges a user from the records of one kind.
    pub fn purge_kind(&mut self, user: &str, kind: Kind) {
        let state = self.world.snapshot();
        for pair in storage::check::under(&*state, &kind.prefix()) {
            let (key, _) = pair.unwrap();
            self.run(|batch, at| match kind {
                Kind::Step => purge::step(batch, at, user, &key),
                Kind::Child => purge::child(batch, at, user, &key),
                Kind::DeadLetter => purge::dead_letter(batch, user, &key),
                Kind::Delivery => purge::delivery(batch, user, &key),
                Kind::JobCopy => purge::job_copy(batch, at, user, &key),
                _ => purge::message(batch, at, user, &key),
            });
        }
        self.world.assert_sound(self.partitions);
    }

    pub fn begin_purge(&mut self, user: &str) {
        self.run(|batch, at| {
            let mark = [&at.version.to_bytes()[..], &purges::UNFINISHED[..]].concat();
            batch.put(keys::catalog::dropped_user(user), mark);
            Ok(())
        });
    }

    pub fn assert_no_steps(&self) {
        self.world.assert_sound(self.partitions);
        let counts = keys::steps::KINDS.map(|kind| self.count(kind, TOPIC));
        assert_eq!(counts, [0, 0]);
    }
}

#[test]
fn a_step_is_stored_once_and_outlives_retries_a_restore_and_new_options() {
    for mut queue in both_kinds(1) {
        let lost = queue.claim(1).unwrap();
        queue.store(first(&lost), "z", "1").unwrap();
        queue.now += LEASE_MS;
        let late = queue.store(first(&lost), "a", "2").unwrap_err();
        assert_eq!(late.code, ErrorCode::LeaseLost);

        let again = queue.claim(1).unwrap();
        let twice = queue.store(first(&again), "z", "2").unwrap_err();
        assert_eq!(twice.code, ErrorCode::Conflict);
        assert_eq!(twice.state, SqlState::UniqueViolation);
        queue.store(first(&again), "a", "2").unwrap();
        queue.run(|batch, at| groups::restore(batch, at, TOPIC, GROUP));
        queue.arrange(&GroupOptions::default());
        queue.world.assert_sound(1);

        let last = queue.claim(1).unwrap();
        assert_eq!(queue.shown(&last), ["z=1", "a=2"]);
        queue.ack(of(&last)).unwrap();
        queue.assert_no_steps();
    }
}

#[test]
fn a_step_needs_an_offset_while_its_lease_holds_several_messages() {
    for mut queue in both_kinds(3) {
        let both = queue.claim(2).unwrap();
        let at = |offset| LeasedMessage {
            offset,
            ..first(&both)
        };
        for offset in [None, Some(2), Some(Offset::MAX)] {
            let refused = queue.store(at(offset), "a", "1").unwrap_err();
            assert_eq!(refused.code, ErrorCode::InvalidInput);
        }
        queue.store(at(Some(1)), "a", "1").unwrap();
        assert_eq!(queue.wait_ms(&both, 1_000), StepState::Waiting);
        let gone = queue.store(at(Some(0)), "a", "1").unwrap_err();
        assert_eq!(gone.code, ErrorCode::LeaseLost);
        let same = queue.store(at(None), "a", "1").unwrap_err();
        assert_eq!(same.code, ErrorCode::Conflict);
        queue.ack(of(&both)).unwrap();
        queue.world.assert_sound(1);
        assert_eq!(queue.count(Kind::Step, TOPIC), 2, "the head and the sleep");
    }
}

#[test]
fn steps_end_with_their_message_on_every_path() {
    let ends: [fn(&mut Queue, &Grant); 8] = [
        |queue, grant| {
            let mut upto = of(grant);
            upto.upto_offset = Some(0);
            queue.ack(upto).unwrap();
        },
        |queue, grant| {
            queue.nack(reject(grant)).unwrap();
        },
        |queue, _| queue.reset(Position::Latest(true)),
        |queue, grant| {
            queue.wait_ms(grant, 1_000);
            queue.clear_topic();
        },
        |queue, _| {
            queue.clear_topic();
            queue.now += LEASE_MS;
            queue.claim(1);
        },
        |queue, _| queue.purge_kind("ann", Kind::Message),
        |queue, grant| {
            queue.wait_ms(grant, 1_000);
            queue.remove_below(1);
            queue.claim(1);
        },
        |queue, _| {
            queue.remove_below(1);
            queue.purge_kind("ann", Kind::Step);
        },
    ];
    // Large steps are removed as a range.
    for result in ["1".to_owned(), "1".repeat(STEP_RESULT_MAX_BYTES)] {
        for end in ends {
            for mut queue in both_kinds(1) {
                let grant = queue.claim(1).unwrap();
                queue.store(first(&grant), "a", &result).unwrap();
                end(&mut queue, &grant);
                queue.assert_no_steps();
            }
        }
    }
}

#[test]
fn an_idle_group_is_removed_with_its_steps() {
    let [mut queue, _] = both_kinds(1);
    let grant = queue.claim(1).unwrap();
    queue.store(first(&grant), "a", "1").unwrap();
    let group = GroupId {
        topic_id: TOPIC,
        group: GROUP.to_owned(),
    };
    queue.run(|batch, mut at| {
        at.wall_time = i64::MAX;
        groups::expire(batch, at, &group)
    });
    queue.assert_no_steps();
}

#[test]
fn the_steps_of_a_dead_job_outlive_its_message() {
    let mut queue = Queue::new(1, &with_dead_letters());
    queue.append(0, "ann", "a");
    let grant = queue.claim(1).unwrap();
    queue.store(first(&grant), "z", "1").unwrap();
    queue.store(first(&grant), "a", "2").unwrap();
    queue.nack(reject(&grant)).unwrap();
    queue.remove_below(1);
    queue.clear_topic();
    queue.redrive_letter(0);
    let again = queue.claim(1).unwrap();
    queue.store(first(&again), "m", "3").unwrap();
    assert_eq!(queue.shown(&again), ["z=1", "a=2", "m=3"]);
}

#[test]
fn a_sleep_costs_no_attempt_and_keeps_its_first_deadline() {
    for mut queue in both_kinds(1) {
        let failed = queue.claim(1).unwrap();
        queue.nack(later(&failed, 0)).unwrap();
        let second = queue.claim(1).unwrap();
        assert_eq!(queue.wait_ms(&second, 1_000), StepState::Waiting);
        assert_eq!(queue.position().report.leased, 0);
        let next = groups::next_deadline(&*queue.world.snapshot(), queue.now);
        assert_eq!(next.unwrap(), Some(queue.now + 1_000));
        queue.now += 999;
        assert_eq!(queue.claim(1), None);
        queue.now += 1;
        let woken = queue.claim(1).unwrap();
        assert_eq!(granted(Some(&woken)), [(0, 2)]);
        assert_eq!(queue.position().report.redelivered, 1);
        for _ in 0..2 {
            assert_eq!(queue.wait_ms(&woken, 5_000), StepState::TimedOut);
        }
    }
}

#[test]
fn a_message_that_was_released_after_a_sleep_keeps_its_steps_in_a_new_index() {
    let [mut queue, _] = both_kinds(1);
    let grant = queue.claim(1).unwrap();
    queue.wait_ms(&grant, 10);
    queue.now += 10;
    let unseen = queue.claim(1).unwrap();
    queue.release_all(&unseen);
    queue.arrange(&ordered());
    let grant = queue.claim(1).unwrap();
    assert_eq!(queue.wait_ms(&grant, 10), StepState::TimedOut);
}

#[test]
fn steps_and_waits_beyond_their_limits_are_refused() {
    let [mut queue, mut ordered] = both_kinds(2);
    let grant = queue.claim(1).unwrap();
    for (name, signal, timeout_ms) in [
        ("", None, Some(1)),
        ("w", None, None),
        ("w", None, Some(WAIT_MAX_MS + 1)),
        ("w", Some("the group has no order"), None),
    ] {
        let refused = queue.wait(&grant, name, signal, timeout_ms).unwrap_err();
        assert_eq!(refused.code, ErrorCode::InvalidInput);
    }
    let largest = "1".repeat(STEP_RESULT_MAX_BYTES);
    let too_large = queue.store(first(&grant), "a", &format!("{largest}1"));
    assert_eq!(too_large.unwrap_err().code, ErrorCode::ValueTooLarge);
    for (result, room) in [(largest.as_str(), 8), ("1", STEPS_MAX)] {
        let grant = ordered.claim(1).unwrap();
        let stored = (0..=STEPS_MAX).take_while(|name| {
            let command = StoreStep {
                message: first(&grant),
                name: name.to_string(),
                result: result.to_owned(),
                note: String::new(),
            };
            let store = |batch: &mut Batch, at| groups::store_step(batch, at, &command);
            ordered.world.apply(1, store).is_ok()
        });
        assert_eq!(stored.count(), room);
    }
}

#[test]
fn the_message_of_a_user_who_is_being_purged_gets_no_steps() {
    for mut queue in both_kinds(1) {
        let grant = queue.claim(1).unwrap();
        queue.begin_purge("ann");
        let refused = queue.store(first(&grant), "a", "1").unwrap_err();
        assert_eq!(refused.code, ErrorCode::LeaseLost);
    }
}
