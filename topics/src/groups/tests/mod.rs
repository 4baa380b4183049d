//! Compares the group state machine with a model that stores a state for every offset.

mod machine;
mod model;

use std::sync::Arc;

use storage::check::under;
use storage::keys::Kind;
use storage::memory::MemoryEngine;
use storage::{Batch, Durability, Engine, Op, Pair, Snapshot};
use types::command::{RouteTarget, RowEvent};
use types::ids::{PartitionId, TopicId, Version};
use types::schema::{PayloadMode, RowOp};

use crate::ApplyContext;
use crate::check::{self, Definitions};

pub const TOPIC: TopicId = 7;
pub const GROUP: &str = "g";

/// A state, and the log index of the last applied command.
pub struct World {
    engine: MemoryEngine,
    pub index: u64,
    /// The version of apply of the next commands.
    pub apply_version: u32,
    /// True if the wall time is the lease time. Otherwise it counts the commands.
    pub has_one_clock: bool,
}

impl World {
    pub fn new() -> World {
        World {
            engine: MemoryEngine::new(),
            index: 0,
            apply_version: types::command::APPLY_VERSION,
            has_one_clock: false,
        }
    }

    pub fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.engine.snapshot()
    }

    /// Returns all records.
    pub fn pairs(&self) -> Vec<Pair> {
        let (state, kinds) = (self.snapshot(), Kind::ALL.into_iter());
        let pairs = kinds.flat_map(|kind| under(&*state, &kind.prefix()));
        pairs.map(Result::unwrap).collect()
    }

    /// Returns a copy whose changes do not affect this state.
    pub fn fork(&self) -> World {
        let engine = MemoryEngine::new();
        let ops = Vec::from_iter(
            self.pairs()
                .into_iter()
                .map(|(key, value)| Op::put(key, value)),
        );
        engine.write(&ops, Durability::Flushed).unwrap();
        World { engine, ..*self }
    }

    /// Runs the checker on the state, in which every topic has this number of partitions.
    pub fn assert_sound(&self, partitions: u32) {
        let violations = check::state(&*self.snapshot(), Definitions::Absent { partitions });
        assert_eq!(violations.unwrap(), [""; 0]);
    }

    /// Applies a command as one log entry. Checks that a refused command has changed nothing.
    pub fn apply<T>(
        &mut self,
        lease_time: u64,
        command: impl FnOnce(&mut Batch, ApplyContext) -> storage::Result<types::Result<T>>,
    ) -> types::Result<T> {
        self.index += 1;
        let wall_ms = match self.has_one_clock {
            true => lease_time,
            false => self.index,
        };
        let at = ApplyContext {
            apply_version: self.apply_version,
            version: Version {
                index: self.index,
                ordinal: 0,
            },
            lease_time,
            wall_time: i64::try_from(wall_ms).unwrap() * 1_000,
        };
        let mut batch = Batch::new(self.engine.snapshot());
        let result = command(&mut batch, at).unwrap();
        if let Err(refusal) = &result {
            assert!(batch.is_empty(), "{refusal} changed something");
        }
        self.engine
            .write(&batch.into_ops(), Durability::Flushed)
            .unwrap();
        result
    }

    /// Appends one message.
    pub fn append(&mut self, partition: PartitionId) {
        let event = RowEvent {
            table_id: 1,
            op: RowOp::Insert.into(),
            user: "u".to_owned(),
            writer: String::new(),
            traceparent: String::new(),
            message_key: "k".to_owned(),
            before: None,
            targets: vec![RouteTarget {
                topic_id: TOPIC,
                partition,
                payload: PayloadMode::Full.into(),
                key: None,
                ..RouteTarget::default()
            }],
        };
        let appended = self.apply(0, |batch, at| {
            crate::append::append(batch, at, &event, Some(b"row"), &mut Vec::new()).map(Ok)
        });
        appended.unwrap();
    }
}
