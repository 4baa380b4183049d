//! Tests queues with examples, and with random commands against a model.

mod cancels;
mod children;
mod copies;
mod dead_jobs;
mod examples;
mod exhaustive;
mod history;
mod machine;
mod model;
mod repairs;
mod safety;
mod shares;
mod signals;
mod steps;
mod turns;

use prost::Message as _;
use storage::keys::{self, Kind};
use storage::{Direction, KeyRange};
use types::command::{
    Ack, ArrangeGroup, Claim, NO_TABLE, Nack, Position, ResetGroup, RouteTarget, RowEvent,
    TendGroup,
};
use types::ids::{LeaseTimeMs, Offset, PartitionId, TopicId};
use types::outcome::{CommandResult, Grant};
use types::queue::{DeadLetterTopic, GroupOptions};

use crate::groups::tests::{GROUP, TOPIC, World};
use crate::message::Origin;
use crate::{append, fetch, groups};

const DEAD: DeadLetterTopic = DeadLetterTopic {
    topic_id: 8,
    partitions: 1,
};
const LEASE_MS: u64 = 100;

/// A state with one group, and the lease time.
struct Queue {
    world: World,
    now: LeaseTimeMs,
    partitions: u32,
    dead_partitions: u32,
}

impl Queue {
    /// Returns a state in which the group does not exist yet.
    fn empty(partitions: u32) -> Queue {
        Queue {
            world: World::new(),
            now: 1,
            dead_partitions: DEAD.partitions,
            partitions,
        }
    }

    fn new(partitions: u32, options: &GroupOptions) -> Queue {
        let mut queue = Queue::empty(partitions);
        queue.arrange(options);
        queue
    }

    fn arrange(&mut self, options: &GroupOptions) {
        let command = ArrangeGroup {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            partitions: self.partitions,
            starts_at_end: false,
        };
        let mut options = options.clone();
        if let Some(dead) = &mut options.dead_letter {
            dead.partitions = self.dead_partitions;
        }
        let arranged = self.world.apply(self.now, |batch, at| {
            put_options(batch, at, &options);
            groups::arrange(batch, at, &command)
        });
        arranged.unwrap();
    }

    fn append(&mut self, partition: PartitionId, user: &str, key: &str) {
        let event = RowEvent {
            table_id: NO_TABLE,
            user: user.to_owned(),
            targets: vec![RouteTarget {
                topic_id: TOPIC,
                partition,
                payload: 0,
                key: Some(key.to_owned()),
                ..RouteTarget::default()
            }],
            ..RowEvent::default()
        };
        self.run(|batch, at| append::append(batch, at, &event, Some(b"x"), &mut Vec::new()));
    }

    /// Applies a command that cannot be refused.
    fn run(
        &mut self,
        command: impl FnOnce(&mut storage::Batch, crate::ApplyContext) -> storage::Result<()>,
    ) {
        let done = self
            .world
            .apply(self.now, |batch, at| command(batch, at).map(Ok));
        done.unwrap();
    }

    fn claim(&mut self, limit: u32) -> Option<Grant> {
        self.claim_within(limit, 0)
    }

    fn claim_within(&mut self, limit: u32, max_bytes: u64) -> Option<Grant> {
        let command = Claim {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            partitions: self.partitions,
            start: Some(Position::Earliest(true).into()),
            limit,
            lease_ms: LEASE_MS,
            max_bytes,
            ..Claim::default()
        };
        match self
            .world
            .apply(self.now, |batch, at| groups::claim(batch, at, &command))
        {
            Ok(CommandResult::Granted(grant)) => Some(grant),
            Ok(CommandResult::NothingToClaim) => None,
            other => panic!("{other:?}"),
        }
    }

    fn ack(&mut self, command: Ack) -> types::Result<CommandResult> {
        let command = Ack {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            ..command
        };
        self.world
            .apply(self.now, |batch, at| groups::ack(batch, at, &command))
    }

    fn nack(&mut self, command: Nack) -> types::Result<CommandResult> {
        let command = Nack {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            ..command
        };
        self.world
            .apply(self.now, |batch, at| groups::nack(batch, at, &command))
    }

    fn reset(&mut self, to: Position) {
        let command = ResetGroup {
            topic_id: TOPIC,
            group: GROUP.to_owned(),
            partitions: self.partitions,
            to: Some(to.into()),
            ..ResetGroup::default()
        };
        self.world
            .apply(self.now, |batch, at| groups::reset(batch, at, &command))
            .unwrap();
    }

    /// Tends the partitions as the leader does, until none has work.
    fn tend(&mut self) {
        loop {
            let due: Vec<TendGroup> = groups::untended(&*self.world.snapshot(), self.now).unwrap();
            if due.is_empty() {
                return;
            }
            for command in due {
                self.run(|batch, at| groups::tend(batch, at, &command));
            }
        }
    }

    fn position(&self) -> groups::GroupPosition {
        let position = groups::position(&*self.world.snapshot(), TOPIC, GROUP, 0);
        position.unwrap().unwrap()
    }

    fn dead_letters(&self) -> Vec<Origin> {
        let state = self.world.snapshot();
        let letters = fetch::fetch(&*state, DEAD.topic_id, 0, 0, u32::MAX, usize::MAX).unwrap();
        let origin = |letter: &fetch::Fetched| letter.message().unwrap().notes().unwrap().origin;
        letters
            .iter()
            .map(|letter| origin(letter).unwrap())
            .collect()
    }

    fn count(&self, kind: Kind, topic: TopicId) -> usize {
        let all = KeyRange::prefix(&keys::topics::topic_prefix(kind, topic));
        self.world.snapshot().scan(&all, Direction::Forward).count()
    }
}

fn put_options(batch: &mut storage::Batch, at: crate::ApplyContext, options: &GroupOptions) {
    let stored = [&at.version.to_bytes()[..], &options.encode_to_vec()].concat();
    batch.put(keys::queues::options(TOPIC, GROUP), stored);
}

/// Returns the granted offsets with their deliveries.
fn granted(grant: Option<&Grant>) -> Vec<(Offset, u32)> {
    let ranges = grant.iter().flat_map(|grant| &grant.ranges);
    let each = ranges.flat_map(|range| (range.start..range.end).map(|at| (at, range.deliveries)));
    each.collect()
}
