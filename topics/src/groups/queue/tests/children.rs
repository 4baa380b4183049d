//! Children in the group of their parent, where both change one index.

use proptest::prelude::*;
use storage::check::under;
use storage::keys::Kind;
use storage::keys::children::{FAMILY, LINK, REVIEW, prefix};
use types::command::{Ack, Notify, Position, Spawn, Wait};
use types::limits::STEP_RESULT_MAX_BYTES;
use types::outcome::{CommandResult, Grant};
use types::queue::GroupOptions;
use types::{ErrorCode, ErrorReason};

use super::Queue;
use super::examples::of;
use super::signals::{cancel, run_any};
use super::steps::{first, reject, with_dead_letters};
use crate::groups;
use crate::groups::children::links::Link;
use crate::groups::tests::{GROUP, TOPIC};
use crate::limits::{CHILD_DEPTH_MAX, DESCENDANTS_MAX, NOTIFY_PASSED_MAX, REVIEW_MAX, TEND_MAX};

/// Returns a group, and the lease of a job that has spawned these children.
fn family(names: &[&str]) -> (Queue, Grant) {
    let mut queue = Queue::new(1, &with_dead_letters());
    queue.append(0, "ann", "a");
    let parent = queue.claim(1).unwrap();
    for name in names {
        queue.spawn(&parent, name).unwrap();
    }
    (queue, parent)
}

impl Queue {
    pub fn spawn(&mut self, parent: &Grant, name: &str) -> types::Result<CommandResult> {
        let command = Spawn {
            message: first(parent),
            name: name.to_owned(),
            topic_id: TOPIC,
            partitions: self.partitions,
            group: GROUP.to_owned(),
            payload: "{}".to_owned(),
        };
        (self.world).apply(self.now, |batch, at| groups::spawn(batch, at, &command))
    }

    /// Returns the states of the children, or that of the wait if they have not ended it.
    fn join(&mut self, parent: &Grant, names: &[&str]) -> types::Result<String> {
        let command = Wait {
            message: first(parent),
            name: format!("join {}", names.concat()),
            children: names.iter().map(|name| (*name).to_owned()).collect(),
            timeout_ms: Some(50),
            ..Wait::default()
        };
        let CommandResult::Step(step) =
            self.checked(|batch, at| groups::wait(batch, at, &command))?
        else {
            panic!("a wait returns its step");
        };
        if step.result.is_empty() {
            return Ok(step.state().as_str().to_owned());
        }
        let all: Vec<serde_json::Value> = serde_json::from_str(&step.result).unwrap();
        let states: Vec<_> = all.iter().map(|of| of["state"].as_str().unwrap()).collect();
        Ok(states.join(" "))
    }

    /// Claims the next message, which must be the first job, and joins its children.
    fn resume(&mut self, names: &[&str]) -> String {
        let parent = self.claim(1).unwrap();
        assert_eq!(parent.ranges[0].start, 0);
        self.join(&parent, names).unwrap()
    }

    fn finish_next(&mut self, result: &str) {
        let (child, result) = (self.claim(1).unwrap(), Some(result.to_owned()));
        self.ack(Ack {
            result,
            ..of(&child)
        })
        .unwrap();
    }

    fn cancel_in_version_13(&mut self, command: Notify) -> u64 {
        let (partitions, version) = (self.partitions, self.world.apply_version);
        self.world.apply_version = 13;
        let result = self.checked(|batch, at| {
            groups::notify(
                batch,
                at,
                &Notify {
                    partitions,
                    ..command
                },
            )
        });
        self.world.apply_version = version;
        match result {
            Ok(CommandResult::Reached(count)) => count,
            other => panic!("{other:?}"),
        }
    }

    fn die_and_redrive(&mut self, parent: &Grant, letters: &[u64]) {
        self.nack(reject(parent)).unwrap();
        for letter in letters {
            self.redrive_letter(*letter);
        }
    }

    fn has_children(&self) -> bool {
        self.world.assert_sound(self.partitions);
        let state = self.world.snapshot();
        [LINK, FAMILY, REVIEW]
            .into_iter()
            .any(|part| under(&*state, &prefix(part)).count() > 0)
    }
}

#[test]
fn only_the_last_result_wakes_the_parent() {
    let (mut queue, parent) = family(&["a", "b"]);
    assert_eq!(
        queue.spawn(&parent, "a").unwrap_err().code,
        ErrorCode::Conflict
    );
    assert_eq!(queue.join(&parent, &["b", "a"]).unwrap(), "waiting");
    queue.finish_next("1.0");
    queue.finish_next("[2]");
    let parent = queue.claim(1).unwrap();
    assert_eq!(queue.join(&parent, &["b", "a"]).unwrap(), "done done");
    let outcomes = concat!(
        r#"join ba=[{"name":"b","state":"done","result":[2],"error":null},"#,
        r#"{"name":"a","state":"done","result":1.0,"error":null}]"#
    );
    assert_eq!(queue.shown(&parent)[2], outcomes);
    assert!(!queue.has_children());
}

#[test]
fn an_outcome_counts_only_if_it_precedes_the_deadline() {
    for (ms, expected) in [(50, "done"), (51, "timed_out")] {
        let (mut queue, parent) = family(&["a"]);
        queue.join(&parent, &["a"]).unwrap();
        let child = queue.claim(1).unwrap();
        queue.now += ms;
        queue.ack(of(&child)).unwrap();
        queue.now += 1_000;
        assert_eq!(queue.resume(&["a"]), expected);
    }
}

#[test]
fn a_dead_letter_gets_the_last_outcome_of_each_child_since_version_14() {
    for (versions, expected) in [
        ([13, 13], "done failed"),
        ([13, 14], "done done"),
        ([14, 14], "done done"),
        ([13, 15], "done done"),
    ] {
        let (mut queue, parent) = family(&["a", "b"]);
        queue.world.apply_version = versions[0];
        queue.nack(reject(&parent)).unwrap();
        queue.world.apply_version = versions[1];
        let mark = || storage::keys::queues::dead_letter(super::DEAD.topic_id, 0, 0);
        let before = queue.world.snapshot().get(&mark()).unwrap();
        queue.finish_next("1");
        queue.reject_next();
        queue.redrive_letter(1);
        queue.finish_next("2");
        let is_rewritten = queue.world.snapshot().get(&mark()).unwrap() != before;
        assert_eq!(is_rewritten, versions[1] != 14);
        queue.redrive_letter(0);
        assert_eq!(queue.resume(&["a", "b"]), expected);
        assert_eq!(queue.count(Kind::DeadLetter, super::DEAD.topic_id), 0);
    }
}

#[test]
fn a_redriven_child_revives_its_parent_unless_that_has_gone_on() {
    type Sequel = fn(&mut Queue, &Grant);
    // The child is letter 0. Each case continues with the lease of the parent that has joined it.
    let cases: [(Sequel, &str); 7] = [
        (
            |queue, parent| queue.die_and_redrive(parent, &[0, 1]),
            "waiting",
        ),
        (
            |queue, parent| queue.die_and_redrive(parent, &[1, 0]),
            "waiting",
        ),
        (
            |queue, parent| queue.die_and_redrive(parent, &[1]),
            "failed",
        ),
        (
            |queue, parent| {
                queue.store(first(parent), "instead", "1").unwrap();
                queue.die_and_redrive(parent, &[0, 1]);
            },
            "failed",
        ),
        (
            |queue, parent| {
                queue.redrive_letter(0);
                queue.release_all(parent);
            },
            "waiting",
        ),
        (
            |queue, parent| {
                queue.redrive_letter(0);
                queue.nack(reject(parent)).unwrap();
                queue.finish_next("1");
                queue.redrive_letter(1);
            },
            "done",
        ),
        (
            |queue, parent| {
                queue.nack(reject(parent)).unwrap();
                queue.reset(Position::Earliest(true));
            },
            "waiting",
        ),
    ];
    for (at, (case, expected)) in cases.into_iter().enumerate() {
        let (mut queue, parent) = family(&["a"]);
        queue.reject_next();
        assert_eq!(queue.join(&parent, &["a"]).unwrap(), "failed");
        case(&mut queue, &parent);
        // The join begins again, with a new deadline.
        queue.now += 60;
        let mut grants = Vec::from_iter(std::iter::from_fn(|| queue.claim(1)));
        grants.sort_by_key(|grant| grant.ranges[0].start);
        assert_eq!(queue.join(&grants[0], &["a"]).unwrap(), expected, "{at}");
        if expected == "waiting" {
            queue.ack(of(&grants[1])).unwrap();
            assert_eq!(queue.resume(&["a"]), "done", "{at}");
        }
    }
}

#[test]
fn a_purge_removes_the_outcomes_of_a_dead_job() {
    for (apply_version, records) in [(14, 6), (15, 2)] {
        let (mut queue, parent) = family(&["a", "b"]);
        queue.world.apply_version = apply_version;
        queue.nack(reject(&parent)).unwrap();
        queue.finish_next("1");
        queue.reject_next();
        assert_eq!(queue.count(Kind::DeadLetter, super::DEAD.topic_id), records);
        for kind in [Kind::Child, Kind::Step, Kind::DeadLetter, Kind::Message] {
            queue.purge_kind("ann", kind);
        }
        assert_eq!(queue.count(Kind::DeadLetter, super::DEAD.topic_id), 0);
        queue.assert_no_steps();
    }
}

#[test]
fn in_version_14_a_cancel_that_may_miss_a_family_behind_those_of_others_is_refused() {
    let mut queue = Queue::new(1, &with_dead_letters());
    queue.world.apply_version = 14;
    for writer in std::iter::once("ann").chain(["bob"; NOTIFY_PASSED_MAX]) {
        queue.write("", writer, b"x");
        let parent = queue.claim(1).unwrap();
        queue.spawn(&parent, "a").unwrap();
        queue.claim(1).unwrap();
        queue.ack(of(&parent)).unwrap();
    }
    let own = || Notify {
        needs_user_signals: true,
        ..cancel()
    };
    let options = GroupOptions {
        user_signals: true,
        ..with_dead_letters()
    };
    queue.arrange(&options);
    assert_eq!(queue.notify(own()).unwrap_err().code, ErrorCode::Overloaded);
    assert_eq!(queue.cancel_in_version_13(own()), 0);
}

#[test]
fn in_version_14_the_families_of_others_hide_no_unfinished_job_and_none_of_its_children() {
    let options = GroupOptions {
        user_signals: true,
        ..with_dead_letters()
    };
    let mut queue = Queue::new(1, &options);
    queue.world.apply_version = 14;
    for _ in 0..=NOTIFY_PASSED_MAX {
        queue.write("", "bob", b"x");
        let parent = queue.claim(1).unwrap();
        queue.spawn(&parent, "a").unwrap();
        queue.claim(1).unwrap();
        queue.ack(of(&parent)).unwrap();
    }
    queue.write("", "ann", b"x");
    let parent = queue.claim(1).unwrap();
    queue.spawn(&parent, "a").unwrap();
    queue.release_all(&parent);
    let own = Notify {
        needs_user_signals: true,
        ..cancel()
    };
    assert_eq!(queue.notify(own).unwrap(), 1);
    assert!(queue.claim(1).is_none());
}

#[test]
fn a_cancel_reaches_descendants_below_finished_children_and_beyond_the_index() {
    let (mut queue, _) = family(&["a"]);
    let child = queue.claim(1).unwrap();
    for _ in 0..TEND_MAX {
        queue.append(0, "bob", "b");
    }
    queue.spawn(&child, "b").unwrap();
    queue.ack(of(&child)).unwrap();
    queue.arrange(&with_dead_letters());
    let refusal = queue.notify(cancel()).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::Overloaded);
    assert_eq!(queue.cancel_in_version_13(cancel()), 1);
    assert!(!queue.has_children());
    queue.tend();
    assert_eq!(super::granted(queue.claim(9).as_ref()), [(2, 1)]);
}

#[test]
fn a_cancel_reaches_the_children_of_the_jobs_of_its_key_that_have_ended() {
    let mut queue = Queue::new(1, &with_dead_letters());
    for writer in ["ann", "ann", "bob"] {
        queue.write("", writer, b"x");
    }
    for is_rejected in [true, false, false] {
        let parent = queue.claim(1).unwrap();
        queue.spawn(&parent, "a").unwrap();
        queue.claim(1).unwrap();
        match is_rejected {
            true => queue.nack(reject(&parent)).unwrap(),
            false => queue.ack(of(&parent)).unwrap(),
        };
    }
    assert_eq!(queue.notify(cancel()), Ok(2));
    assert_eq!(queue.notify(cancel()), Ok(0));
    let cancelled = groups::cancelled(&*queue.world.snapshot(), TOPIC, GROUP).unwrap();
    assert_eq!(
        cancelled.iter().map(|of| of.offset).collect::<Vec<_>>(),
        [3, 4]
    );
    queue.redrive_letter(0);
    assert_eq!(queue.claim(1), None);
}

#[test]
fn a_cancelled_job_appends_no_child() {
    let (mut queue, parent) = family(&[]);
    queue.notify(cancel()).unwrap();
    queue.spawn(&parent, "a").unwrap();
    assert_eq!(queue.claim(1), None);
}

#[test]
fn lost_children_are_told_in_steps() {
    let removals: [fn(&mut Queue); 3] = [
        Queue::clear_topic,
        |queue| queue.remove_below(u64::MAX),
        |queue| queue.reset(Position::Latest(true)),
    ];
    for remove in removals {
        let (mut queue, parent) = family(&[]);
        for number in 0..REVIEW_MAX {
            queue.spawn(&parent, &number.to_string()).unwrap();
        }
        queue.spawn(&parent, "last").unwrap();
        queue.nack(reject(&parent)).unwrap();
        remove(&mut queue);
        assert!(queue.has_children());
        queue.tend();
        assert!(!queue.has_children());
        queue.redrive_letter(0);
        assert_eq!(queue.resume(&["0", "last"]), "lost lost");
    }
}

#[test]
fn a_purge_removes_the_links_of_its_user_and_allows_no_new_ones() {
    let (mut queue, parent) = family(&["a"]);
    queue.purge_kind("an", Kind::Child);
    assert!(queue.has_children());
    queue.begin_purge("ann");
    queue.purge_kind("ann", Kind::Child);
    assert!(!queue.has_children());
    assert_eq!(
        queue.spawn(&parent, "b").unwrap_err().code,
        ErrorCode::LeaseLost
    );
}

#[test]
fn depth_and_results_have_limits() {
    let names = ["a", "b", "c", "d", "e"];
    let (mut queue, mut job) = family(&names);
    for _ in names {
        queue.finish_next(&format!("\"{}\"", "x".repeat(STEP_RESULT_MAX_BYTES - 2)));
    }
    assert_eq!(
        queue.join(&job, &names).unwrap(),
        "done done done done failed"
    );
    for _ in 0..CHILD_DEPTH_MAX {
        queue.spawn(&job, "next").unwrap();
        job = queue.claim(1).unwrap();
    }
    assert_eq!(
        queue.spawn(&job, "next").unwrap_err().code,
        ErrorCode::ValueTooLarge
    );
}

#[test]
fn a_full_family_has_a_reason_of_its_own() {
    let (mut queue, parent) = family(&["a"]);
    let link = Link::load(&*queue.world.snapshot(), (TOPIC, GROUP, 0), 1).unwrap();
    let [_, size, _] = link.unwrap().keys();
    queue.run(|batch, _| {
        groups::record::store(batch, size, &DESCENDANTS_MAX);
        Ok(())
    });
    let refusal = queue.spawn(&parent, "b").unwrap_err();
    assert_eq!(refusal.code, ErrorCode::ValueTooLarge);
    assert_eq!(refusal.reason, Some(ErrorReason::UnfinishedDescendants));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_commands_keep_children_and_shares_sound(
        partitions in 1..3_u32,
        commands in prop::collection::vec((0..48_u8, 0..8_u8), 1..100),
    ) {
        let options = |choice: u8| GroupOptions {
            max_in_flight_per_user: Some(u64::from(choice % 4) + 1),
            fair_by: i32::from(choice % 3),
            ..with_dead_letters()
        };
        let (mut queue, mut grants) = (Queue::empty(partitions), Vec::<Grant>::new());
        queue.dead_partitions = partitions;
        queue.arrange(&options(1));
        for (command, choice) in commands {
            let name = ["c", "d"][usize::from(choice % 2)];
            match (command, grants.iter().rev().nth(usize::from(choice / 6))) {
                (30..=38, Some(grant)) => drop(queue.spawn(grant, name)),
                (39..=42, Some(grant)) => drop(queue.join(grant, &[name])),
                (43 | 44, _) => queue.arrange(&options(choice)),
                (45, _) => queue.append(partitions - 1, "bob", name),
                (46, _) => queue.tend(),
                _ => {}
            }
            run_any(&mut queue, &mut grants, (command, choice));
        }
        queue.clear_topic();
        queue.tend();
        prop_assert!(!queue.has_children());
    }
}
