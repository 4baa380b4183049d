//! The states that 5024a059 leaves if ALTER CONSUMER GROUP is applied after DROP CONSUMER GROUP.

use prost::Message as _;
use storage::keys::{self, Kind};
use storage::{Batch, KeyRange};
use types::command::{Ack, DeadLetterId, Extend, Nack, Position, Redrive, Release, TendGroup};
use types::ids::WallTimeUs;
use types::outcome::Grant;
use types::queue::GroupOptions;

use super::examples::{later, of, ordered};
use super::{DEAD, Queue, granted};
use crate::groups;
use crate::groups::tests::{GROUP, TOPIC};

impl Queue {
    fn drop_group(&mut self) {
        let plain = keys::topics::group_prefixes(TOPIC, GROUP).into_iter();
        let all = plain.chain(keys::queues::group_prefixes(TOPIC, GROUP));
        self.run(|batch, _| {
            all.for_each(|prefix| batch.delete_range(KeyRange::prefix(&prefix)));
            groups::forget_history(batch, &keys::topics::group(TOPIC, GROUP))
        });
    }

    /// Applies an ALTER that builds no index.
    fn put_options(&mut self, options: &GroupOptions) {
        self.run(|batch, at| {
            let stored = [&at.version.to_bytes()[..], &options.encode_to_vec()].concat();
            batch.put(keys::queues::options(TOPIC, GROUP), stored);
            Ok(())
        });
    }

    fn options(&self) -> Option<GroupOptions> {
        groups::options(&*self.world.snapshot(), TOPIC, GROUP).unwrap()
    }

    /// Does what the leader does in the background.
    fn repair(&mut self) {
        let find = |queue: &Queue| {
            groups::unrepaired(&*queue.world.snapshot(), queue.world.apply_version).unwrap()
        };
        for command in find(self) {
            self.run(|batch, at| groups::tend(batch, at, &command));
        }
        assert_eq!(find(self), []);
    }

    pub fn reject_next(&mut self) {
        let grant = self.claim(1).unwrap();
        let rejected = Nack {
            rejects: true,
            ..later(&grant, 0)
        };
        self.nack(rejected).unwrap();
    }
}

fn with_dead_letters() -> GroupOptions {
    GroupOptions {
        dead_letter: Some(DEAD),
        ..ordered()
    }
}

/// Returns a state with two messages and a dead letter, whose group was dropped.
fn dropped(apply_version: u32) -> Queue {
    let mut queue = Queue::new(2, &with_dead_letters());
    queue.world.apply_version = apply_version;
    queue.append(0, "ann", "a");
    queue.append(0, "ann", "b");
    queue.reject_next();
    queue.drop_group();
    queue
}

fn tend(batch: &mut Batch, at: crate::ApplyContext) -> storage::Result<()> {
    let command = TendGroup {
        topic_id: TOPIC,
        group: GROUP.to_owned(),
        partition: 0,
    };
    groups::tend(batch, at, &command)
}

/// The commands that need no lease.
const COMMANDS: [fn(&mut Queue); 5] = [
    |queue| queue.append(1, "ann", "a"),
    |queue| drop(queue.claim(1)),
    |queue| queue.run(|batch, at| groups::restore(batch, at, TOPIC, GROUP)),
    |queue| {
        let command = Redrive {
            topic_id: DEAD.topic_id,
            letters: vec![DeadLetterId::default()],
        };
        queue.run(|batch, at| groups::redrive(batch, at, &command));
    },
    |queue| queue.reset(Position::Earliest(true)),
];

#[test]
fn options_without_a_group_are_removed_in_entries_of_every_version() {
    for apply_version in [11, 12] {
        for (number, command) in COMMANDS.into_iter().enumerate() {
            let mut queue = dropped(apply_version);
            queue.put_options(&ordered());
            command(&mut queue);
            assert_eq!(queue.options(), None, "command {number}");
            queue.world.assert_sound(2);
            queue.arrange(&ordered());
            queue.reset(Position::Earliest(true));
            queue.append(0, "ann", "a");
            let grants = [queue.claim(9), queue.claim(9)].into_iter().flatten();
            let first = grants.into_iter().find(|grant| grant.partition == 0);
            assert_eq!(granted(first.as_ref()), [(0, 1), (1, 1)]);
        }
    }
}

#[test]
fn a_group_that_a_consumer_has_created_again_keeps_its_lease_and_loses_the_options() {
    let commands: [fn(&mut Queue, &Grant); 8] = [
        |queue, _| queue.append(0, "ann", "a"),
        |queue, _| drop(queue.claim(1).unwrap()),
        |queue, _| queue.run(tend),
        |queue, grant| drop(queue.ack(of(grant)).unwrap()),
        |queue, grant| drop(queue.nack(later(grant, 0)).unwrap()),
        |queue, _| {
            let upto = Ack {
                upto_offset: Some(0),
                ..Ack::default()
            };
            queue.ack(upto).unwrap();
        },
        |queue, grant| {
            let command = Extend {
                topic_id: TOPIC,
                group: GROUP.to_owned(),
                lease_id: grant.lease_id.clone(),
                lease_ms: 1,
            };
            queue.run(|batch, at| groups::extend(batch, at, &command).map(|r| drop(r.unwrap())));
        },
        |queue, grant| {
            let command = Release {
                topic_id: TOPIC,
                group: GROUP.to_owned(),
                lease_id: grant.lease_id.clone(),
                ..Release::default()
            };
            queue.run(|batch, at| groups::release(batch, at, &command).map(|r| drop(r.unwrap())));
        },
    ];
    for (number, command) in commands.into_iter().enumerate() {
        let mut queue = dropped(11);
        let grant = queue.claim(1).unwrap();
        queue.put_options(&ordered());
        command(&mut queue, &grant);
        assert_eq!(queue.options(), None, "command {number}");
        queue.world.assert_sound(2);
    }
}

#[test]
fn commands_that_5024a059_survives_keep_their_effect_until_the_leader_repairs_the_group() {
    let paused = GroupOptions {
        paused_until: Some(WallTimeUs::MAX),
        ..ordered()
    };
    for has_lease in [false, true] {
        let mut queue = dropped(11);
        if has_lease {
            queue.claim(1).unwrap();
        }
        queue.put_options(&paused);
        if !has_lease {
            queue.run(tend);
        }
        assert_eq!(queue.claim(1), None);
        queue.reset(Position::Earliest(true));
        assert_eq!(queue.options(), Some(paused.clone()));

        queue.world.apply_version = 12;
        queue.repair();
        assert_eq!(queue.options(), None);
        queue.world.assert_sound(2);
        assert_eq!(granted(queue.claim(9).as_ref()), [(0, 1), (1, 1)]);
    }
}

#[test]
fn the_leader_removes_options_that_no_command_meets() {
    let mut queue = dropped(12);
    queue.put_options(&ordered());
    queue.repair();
    assert_eq!(queue.options(), None);
}

#[test]
fn the_leader_removes_a_dead_letter_topic_that_was_dropped() {
    let mut queue = Queue::new(1, &with_dead_letters());
    queue.append(0, "ann", "a");
    queue.reject_next();
    queue.run(|batch, _| {
        batch.put(keys::catalog::topic(TOPIC), Vec::new());
        Ok(())
    });
    queue.repair();
    assert_eq!(queue.options(), Some(ordered()));
    for kind in [Kind::Message, Kind::Tail, Kind::DeadLetter] {
        assert_eq!(queue.count(kind, DEAD.topic_id), 0, "{kind:?}");
    }
}
