//! Signals and cancels, and random commands around them. The checker runs after each command.

use proptest::prelude::*;
use storage::Batch;
use storage::keys::Kind;
use types::ErrorCode;
use types::command::{Extend, NO_TABLE, Notify, Position, RouteTarget, RowEvent, Signal};
use types::ids::Version;
use types::outcome::{CommandResult, Grant};
use types::partition::partition_of;
use types::queue::{FairBy, GroupOptions};
use types::steps::StepState;

use super::examples::{later, of, ordered};
use super::steps::{first, reject, with_dead_letters};
use super::{LEASE_MS, Queue, granted};
use crate::groups::tests::{GROUP, TOPIC};
use crate::groups::{self, Reach};
use crate::limits::{CANCEL_GRACE_MS, NOTIFY_PASSED_MAX, NOTIFY_READ_MAX_BYTES, SIGNALS_MAX};
use crate::{ApplyContext, append};

/// Returns a cancel of the key `a`, which `boss` sends for `ann`.
pub fn cancel() -> Notify {
    Notify {
        topic_id: TOPIC,
        key: "a".to_owned(),
        user: Some("ann".to_owned()),
        sender: "boss".to_owned(),
        ..Notify::default()
    }
}

pub fn signal(name: &str, value: &str) -> Notify {
    let (name, value) = (name.to_owned(), value.to_owned());
    Notify {
        signal: Some(Signal { name, value }),
        ..cancel()
    }
}

/// Returns a group with this number of messages of `ann`, which all have the key `a`.
fn with_messages(options: &GroupOptions, count: usize) -> Queue {
    let mut queue = Queue::new(1, options);
    for _ in 0..count {
        queue.append(0, "ann", "a");
    }
    queue
}

impl Queue {
    pub fn notify(&mut self, mut command: Notify) -> types::Result<u64> {
        let reach = self.reach(&command)?;
        (command.partitions, command.passes) = (self.partitions, reach.passes);
        let result = self.checked(|batch, at| groups::notify(batch, at, &command))?;
        assert_eq!(result, CommandResult::Reached(reach.count()));
        Ok(reach.count())
    }

    /// Searches as the leader does.
    pub fn reach(&self, command: &Notify) -> types::Result<Reach> {
        let command = Notify {
            partitions: self.partitions,
            ..command.clone()
        };
        let at = ApplyContext {
            version: Version::default(),
            lease_time: self.now,
            wall_time: 0,
            apply_version: self.world.apply_version,
        };
        groups::reach(&mut Batch::new(self.world.snapshot()), at, &command).unwrap()
    }

    /// Appends a message with the key `a`.
    pub fn write(&mut self, user: &str, writer: &str, body: &[u8]) {
        let event = RowEvent {
            table_id: NO_TABLE,
            user: user.to_owned(),
            writer: writer.to_owned(),
            targets: vec![RouteTarget {
                topic_id: TOPIC,
                partition: partition_of(user, "a", self.partitions),
                payload: 0,
                key: Some("a".to_owned()),
                ..RouteTarget::default()
            }],
            ..RowEvent::default()
        };
        self.run(|batch, at| append::append(batch, at, &event, Some(body), &mut Vec::new()));
    }

    /// Waits for the signal `ok`, and returns the state, the value and the sender.
    fn approval(&mut self, grant: &Grant, name: &str, timeout_ms: Option<u64>) -> String {
        let step = self.wait(grant, name, Some("ok"), timeout_ms).unwrap();
        let text = format!("{} {} {}", step.state().as_str(), step.result, step.sender);
        text.trim_end().to_owned()
    }

    fn prolong(&mut self, grant: &Grant) -> types::Result<CommandResult> {
        let command = Extend {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            lease_id: grant.lease_id.clone(),
            lease_ms: 60_000,
        };
        self.checked(|batch, at| groups::extend(batch, at, &command))
    }

    /// Returns the offsets of the cancelled messages, with the time that their leases have left.
    fn graces(&self) -> Vec<(u64, u64)> {
        let all = groups::cancelled(&*self.world.snapshot(), TOPIC, GROUP).unwrap();
        let left = all.iter().map(|of| (of.offset, of.expires - self.now));
        left.collect()
    }
}

#[test]
fn a_wait_holds_up_its_key_until_its_own_signal_arrives() {
    let mut queue = with_messages(&ordered(), 2);
    let grant = queue.claim(2).unwrap();
    assert_eq!(queue.approval(&grant, "w", None), "waiting");
    let next = groups::next_deadline(&*queue.world.snapshot(), queue.now);
    assert_eq!(next.unwrap(), None, "the leader has no time to record");
    assert_eq!(queue.notify(signal("other", "0")), Ok(1));
    assert_eq!(queue.claim(2), None);

    assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
    assert_eq!(queue.notify(signal("ok", "2")), Ok(1));
    let woken = queue.claim(2).unwrap();
    assert_eq!(granted(Some(&woken)), [(0, 1)]);
    for (name, value) in [("w", 1), ("w", 1), ("w#2", 2)] {
        let expected = format!("signalled {value} boss");
        assert_eq!(queue.approval(&woken, name, None), expected);
    }
    assert_eq!(queue.shown(&woken), ["w=1", "w#2=2"]);
    queue.ack(of(&woken)).unwrap();
    queue.assert_no_steps();
}

#[test]
fn a_signal_counts_only_until_the_deadline_and_cuts_no_backoff_short() {
    let mut queue = with_messages(&ordered(), 1);
    let grant = queue.claim(1).unwrap();
    assert_eq!(queue.approval(&grant, "w", Some(10)), "waiting");
    queue.now += 11;
    let failed = queue.claim(1).unwrap();
    queue.nack(later(&failed, 50)).unwrap();
    assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
    assert_eq!(queue.claim(1), None);
    queue.now += 50;
    let last = queue.claim(1).unwrap();
    assert_eq!(queue.approval(&last, "w", Some(10)), "timed_out");
    assert_eq!(queue.approval(&last, "w#2", Some(0)), "signalled 1 boss");
}

#[test]
fn a_new_index_keeps_the_signals_and_cancels_of_messages_that_were_never_delivered() {
    let mut queue = with_messages(&ordered(), 1);
    queue.append(0, "ann", "b");
    let other = Notify {
        key: "b".to_owned(),
        ..cancel()
    };
    assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
    assert_eq!(queue.notify(other), Ok(1));
    queue.arrange(&GroupOptions {
        fair_by: FairBy::Key.into(),
        ..ordered()
    });
    let grant = queue.claim(2).unwrap();
    assert_eq!(granted(Some(&grant)), [(0, 1)]);
    assert_eq!(queue.approval(&grant, "w", None), "signalled 1 boss");
}

#[test]
fn a_user_reaches_only_own_messages_in_groups_that_allow_it() {
    let mut queue = Queue::new(4, &ordered());
    for (user, writer) in [("", "bob"), ("", "ann"), ("ann", ""), ("bob", ""), ("", "")] {
        queue.write(user, writer, b"x");
    }
    let as_user = |command| Notify {
        needs_user_signals: true,
        ..command
    };
    assert_eq!(queue.notify(as_user(cancel())), Ok(0));
    queue.arrange(&GroupOptions {
        user_signals: true,
        ..ordered()
    });
    assert_eq!(queue.notify(as_user(signal("ok", "1"))), Ok(1));
    assert_eq!(queue.notify(as_user(cancel())), Ok(2));
    assert_eq!(queue.notify(as_user(signal("ok", "1"))), Ok(0));
    queue.assert_no_steps();
    let without_owner = Notify {
        user: None,
        ..cancel()
    };
    assert_eq!(queue.notify(without_owner), Ok(2));
}

#[test]
fn signals_beyond_their_limits_are_refused() {
    let mut queue = with_messages(&ordered(), 1);
    for _ in 0..SIGNALS_MAX {
        assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
    }
    let too_many = queue.notify(signal("ok", "1")).unwrap_err();
    assert_eq!(too_many.code, ErrorCode::ValueTooLarge);

    let mut queue = Queue::new(1, &ordered());
    queue.world.apply_version = 14;
    queue.write("", "bob", &vec![0; NOTIFY_READ_MAX_BYTES]);
    queue.write("", "ann", b"x");
    let too_far = queue.notify(signal("ok", "1")).unwrap_err();
    assert_eq!(too_far.code, ErrorCode::ValueTooLarge);
}

#[test]
fn a_user_passes_few_messages_of_others_in_version_14() {
    let options = GroupOptions {
        user_signals: true,
        ..ordered()
    };
    let mut queue = Queue::new(1, &options);
    queue.world.apply_version = 14;
    for _ in 0..NOTIFY_PASSED_MAX {
        queue.write("", "bob", b"x");
    }
    queue.write("", "ann", b"x");
    let as_user = Notify {
        needs_user_signals: true,
        ..cancel()
    };
    let as_user = Notify {
        partitions: 1,
        ..as_user
    };
    let too_far = queue
        .checked(|batch, at| groups::notify(batch, at, &as_user))
        .unwrap_err();
    assert_eq!(too_far.code, ErrorCode::ValueTooLarge);
    assert_eq!(queue.notify(cancel()), Ok(1));
}

#[test]
fn a_cancel_outweighs_an_unused_signal_and_reaches_a_job_after_retention() {
    let mut queue = with_messages(&ordered(), 1);
    let grant = queue.claim(1).unwrap();
    assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
    queue.remove_below(1);
    assert_eq!(queue.notify(cancel()), Ok(1));
    assert_eq!(queue.approval(&grant, "w", Some(0)), "waiting");
    queue.assert_no_steps();
    assert_eq!(queue.position().in_flight, 0);
}

#[test]
fn a_wait_times_out_after_its_group_has_lost_its_order() {
    let mut queue = with_messages(&ordered(), 1);
    let grant = queue.claim(1).unwrap();
    assert_eq!(queue.approval(&grant, "w", Some(10)), "waiting");
    queue.arrange(&GroupOptions::default());
    queue.now += 10;
    let woken = queue.claim(1).unwrap();
    assert_eq!(queue.approval(&woken, "w", Some(10)), "timed_out");
}

#[test]
fn a_cancelled_lease_lasts_for_its_grace_and_can_still_commit() {
    let mut queue = with_messages(&ordered(), 3);
    let grant = queue.claim(1).unwrap();
    assert_eq!(queue.notify(cancel()), Ok(3));
    queue.now += 1_000;
    assert_eq!(queue.notify(cancel()), Ok(1));
    assert_eq!(queue.notify(signal("ok", "1")), Ok(0));
    queue.prolong(&grant).unwrap();
    assert_eq!(queue.graces(), [(0, CANCEL_GRACE_MS - 1_000)]);
    queue.store(first(&grant), "a", "1").unwrap();
    queue.ack(of(&grant)).unwrap();
    assert_eq!(queue.claim(1), None);
    queue.assert_no_steps();
}

#[test]
fn a_lease_with_other_messages_keeps_its_duration() {
    let mut queue = with_messages(&ordered(), 1);
    queue.append(0, "ann", "b");
    let both = queue.claim(2).unwrap();
    assert_eq!(queue.notify(cancel()), Ok(1));
    assert_eq!(queue.graces(), [(0, LEASE_MS)]);
    queue.prolong(&both).unwrap();
    assert_eq!(queue.graces(), [(0, 60_000)]);
}

#[test]
fn a_cancelled_message_neither_returns_nor_becomes_a_dead_letter() {
    let ends: [fn(&mut Queue, &Grant); 6] = [
        |queue, grant| {
            queue.nack(later(grant, 0)).unwrap();
        },
        |queue, grant| {
            queue.nack(reject(grant)).unwrap();
        },
        Queue::release_all,
        |queue, grant| {
            let step = queue.wait(grant, "sleep", None, Some(1)).unwrap();
            assert_eq!(step.state(), StepState::Waiting);
        },
        |queue, _| queue.run(|batch, at| groups::restore(batch, at, TOPIC, GROUP)),
        |queue, _| {
            queue.now += CANCEL_GRACE_MS;
            queue.tend();
        },
    ];
    for end in ends {
        let mut queue = with_messages(&with_dead_letters(), 1);
        let grant = queue.claim(1).unwrap();
        assert_eq!(queue.notify(cancel()), Ok(1));
        end(&mut queue, &grant);
        queue.assert_no_steps();
        assert_eq!(queue.position().in_flight, 0);
        assert!(queue.dead_letters().is_empty());
    }
}

#[test]
fn a_purge_erases_the_signals_that_a_user_has_sent_to_others() {
    // The message is leased, is a dead letter, or is redriven while the purge runs.
    for (is_dead, purged) in [
        (false, Kind::Step),
        (true, Kind::DeadLetter),
        (true, Kind::Step),
    ] {
        let mut queue = with_messages(&with_dead_letters(), 1);
        // Only the marks of earlier versions have steps.
        queue.world.apply_version -= u32::from(purged == Kind::DeadLetter);
        let mut grant = queue.claim(1).unwrap();
        for _ in 0..2 {
            assert_eq!(queue.notify(signal("ok", "1")), Ok(1));
        }
        queue.approval(&grant, "w", None);
        if is_dead {
            queue.nack(reject(&grant)).unwrap();
        }
        if purged == Kind::Step {
            queue.begin_purge("boss");
            assert_eq!(queue.notify(signal("ok", "1")), Ok(0));
        }
        queue.purge_kind("boss", purged);
        if is_dead {
            queue.redrive_letter(0);
            grant = queue.claim(1).unwrap();
        }
        assert_eq!(queue.approval(&grant, "w", None), "signalled null");
        assert_eq!(queue.approval(&grant, "w#2", Some(0)), "timed_out");
    }
}

/// Runs the command with this number. Many are refused, which changes nothing.
pub fn run_any(queue: &mut Queue, grants: &mut Vec<Grant>, (command, choice): (u8, u8)) {
    let (small, name) = (u64::from(choice % 4), ["a", "b"][usize::from(choice % 2)]);
    let newest = grants.iter().rev().nth(usize::from(choice / 4)).cloned();
    let _refused = match (command, &newest) {
        (0..=3, Some(grant)) => queue.store(first(grant), name, "1").is_err(),
        (4, Some(grant)) => queue.wait(grant, "w", Some("ok"), None).is_err(),
        (5, Some(grant)) => queue.wait(grant, name, None, Some(small * 50)).is_err(),
        (6, Some(grant)) => queue.ack(of(grant)).is_err(),
        (7, Some(grant)) => queue.nack(later(grant, small * 50)).is_err(),
        (8, Some(grant)) => queue.nack(reject(grant)).is_err(),
        (9, Some(grant)) => queue.prolong(grant).is_err(),
        (10 | 11, _) => queue.notify(signal("ok", "1")).is_err(),
        (12, _) => queue.notify(cancel()).is_err(),
        _ => false,
    };
    match (command, &newest) {
        (13, Some(grant)) => queue.release_all(grant),
        (14..=17, _) => queue.append(0, "ann", name),
        (18..=23, _) => grants.extend(queue.claim(u32::from(choice % 2) + 1)),
        (24 | 25, _) => {
            queue.now += [10, LEASE_MS, 1_000, CANCEL_GRACE_MS][usize::from(choice % 4)];
        }
        (26, _) => queue.arrange(&GroupOptions {
            ordered_by_key: small > 0,
            ..with_dead_letters()
        }),
        (27, _) => queue.redrive_letter(small),
        (28, _) => queue.remove_below(u64::from(choice)),
        (29, _) if small == 0 => queue.reset(Position::Earliest(true)),
        (29, _) if small == 1 => queue.clear_topic(),
        (29, _) => queue.run(|batch, at| groups::restore(batch, at, TOPIC, GROUP)),
        _ => {}
    }
    queue.world.assert_sound(queue.partitions);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_commands_keep_the_steps_sound(
        has_options in any::<bool>(),
        commands in prop::collection::vec((0..30_u8, 0..8_u8), 1..80),
    ) {
        let mut queue = match has_options {
            true => Queue::new(1, &with_dead_letters()),
            false => Queue::empty(1),
        };
        let mut grants = Vec::new();
        for command in commands {
            run_any(&mut queue, &mut grants, command);
        }
    }
}
