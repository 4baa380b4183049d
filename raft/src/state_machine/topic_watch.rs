//! Wakes the consumers of a topic when an entry has changed it. A busy cluster applies thousands of
//! entries per second, so each entry wakes only the consumers that it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use storage::Op;
use storage::keys::topics::{TopicScope, affected_consumers};
use tokio::sync::watch;
use types::ids::{LogIndex, TopicId};

/// Number of watches above which those without a receiver are removed.
const SWEEP_FROM: usize = 1_024;

/// The topics and consumer groups with waiting consumers.
#[derive(Default)]
pub struct TopicWatches(Mutex<Watches>);

#[derive(Default)]
struct Watches {
    senders: BTreeMap<TopicScope, watch::Sender<LogIndex>>,
    sweep_at: usize,
}

impl TopicWatches {
    /// Returns a channel with the index of the last entry that appended a message to the topic, or
    /// that changed or dropped it. With a group, also of entries that changed which messages can be
    /// delivered to the group.
    pub fn subscribe(&self, topic: TopicId, group: Option<&str>) -> watch::Receiver<LogIndex> {
        let mut watches = self.lock();
        if watches.senders.len() >= watches.sweep_at.max(SWEEP_FROM) {
            watches.senders.retain(|_, sender| !sender.is_closed());
            watches.sweep_at = watches.senders.len() * 2;
        }
        let scope = TopicScope {
            topic,
            group: group.map(str::to_owned),
        };
        watches.senders.entry(scope).or_default().subscribe()
    }

    /// Returns true if there are receivers.
    pub(super) fn has_receivers(&self) -> bool {
        let watches = self.lock();
        watches.senders.values().any(|sender| !sender.is_closed())
    }

    /// Wakes the receivers that `ops` may concern. `index` is the last entry of these changes.
    pub(super) fn notify(&self, ops: &[Op], index: LogIndex) {
        let watches = self.lock();
        if watches.senders.is_empty() {
            return;
        }
        let keys = ops.iter().map(|op| match op {
            Op::Put { key, .. } | Op::Delete { key } => key,
            Op::DeleteRange { range } => &range.start,
        });
        let changed: BTreeSet<TopicScope> =
            keys.filter_map(|key| affected_consumers(key)).collect();
        for scope in changed {
            if scope.group.is_some() {
                if let Some(sender) = watches.senders.get(&scope) {
                    sender.send_replace(index);
                }
                continue;
            }
            // A topic's scope is followed by the scopes of its groups.
            let topic = scope.topic;
            let of_topic = watches.senders.range(scope..);
            for (_, sender) in of_topic.take_while(|(scope, _)| scope.topic == topic) {
                sender.send_replace(index);
            }
        }
    }

    /// Wakes all receivers, because the whole state was replaced.
    pub(super) fn notify_all(&self, index: LogIndex) {
        for sender in self.lock().senders.values() {
            sender.send_replace(index);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Watches> {
        // Poisoning can be ignored, because each change is made in one step.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use storage::keys::{catalog, topics as keys};
    use storage::memory::MemoryEngine;
    use storage::{Batch, Durability, Engine};
    use topics::{ApplyContext, append, groups};
    use types::command::{Claim, Nack, Position, Release, ResetGroup, RouteTarget, RowEvent};
    use types::ids::Version;
    use types::outcome::CommandResult;
    use types::schema::{PayloadMode, RowOp};

    use super::*;

    /// A state with watches of topic 1 and two of its groups, and of topic 2.
    struct World {
        engine: MemoryEngine,
        index: LogIndex,
        watches: TopicWatches,
        receivers: [(&'static str, watch::Receiver<LogIndex>); 4],
    }

    impl World {
        fn new() -> World {
            let watches = TopicWatches::default();
            let receivers = [
                ("topic 1", watches.subscribe(1, None)),
                ("group a", watches.subscribe(1, Some("a"))),
                ("group b", watches.subscribe(1, Some("b"))),
                ("topic 2", watches.subscribe(2, None)),
            ];
            World {
                engine: MemoryEngine::new(),
                index: 0,
                watches,
                receivers,
            }
        }

        /// Applies a change, and returns the names of the receivers that woke.
        fn woken<T>(
            &mut self,
            change: impl FnOnce(&mut Batch, ApplyContext) -> T,
        ) -> (Vec<&'static str>, T) {
            self.index += 1;
            let at = ApplyContext {
                apply_version: types::command::APPLY_VERSION,
                version: Version {
                    index: self.index,
                    ordinal: 0,
                },
                lease_time: self.index,
                wall_time: 0,
            };
            let mut batch = Batch::new(self.engine.snapshot());
            let result = change(&mut batch, at);
            let ops = batch.into_ops();
            self.engine.write(&ops, Durability::Flushed).unwrap();
            self.watches.notify(&ops, self.index);
            let mut woken = Vec::new();
            for (name, receiver) in &mut self.receivers {
                if receiver.has_changed().unwrap() {
                    assert_eq!(*receiver.borrow_and_update(), self.index);
                    woken.push(*name);
                }
            }
            (woken, result)
        }

        fn claim(&mut self) -> String {
            let claim = Claim {
                topic_id: 1,
                group: "a".to_owned(),
                partition: None,
                partitions: 1,
                start: Some(Position::Earliest(true).into()),
                consumer_id: String::new(),
                limit: 1,
                lease_ms: 1_000,
                max_bytes: 0,
                hash: 0,
            };
            match self.woken(|batch, at| groups::claim(batch, at, &claim)).1 {
                Ok(Ok(CommandResult::Granted(grant))) => grant.lease_id,
                other => panic!("nothing was granted: {other:?}"),
            }
        }
    }

    fn append(batch: &mut Batch, at: ApplyContext) {
        let target = RouteTarget {
            topic_id: 1,
            partition: 0,
            payload: PayloadMode::Full.into(),
            key: None,
            ..RouteTarget::default()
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
        append::append(batch, at, &event, Some(b""), &mut Vec::new()).unwrap();
    }

    #[test]
    fn only_receivers_with_a_change_wake() {
        let mut world = World::new();
        let everybody = ["topic 1", "group a", "group b"];
        let (woken, ()) = world.woken(append);
        assert_eq!(woken, everybody);
        let (woken, ()) = world.woken(|batch, _| {
            batch.put(catalog::table(1), b"a write without a message");
        });
        assert_eq!(woken, [""; 0]);

        let nack = Nack {
            topic_id: 1,
            group: "a".to_owned(),
            lease_id: world.claim(),
            ..Nack::default()
        };
        let (woken, result) = world.woken(|batch, at| groups::nack(batch, at, &nack));
        assert!(result.unwrap().is_ok());
        assert_eq!(woken, ["group a"]);
        let release = Release {
            topic_id: 1,
            group: "a".to_owned(),
            lease_id: world.claim(),
            from_offset: 0,
            undeliverable: None,
        };
        let (woken, result) = world.woken(|batch, at| groups::release(batch, at, &release));
        assert!(result.unwrap().is_ok());
        assert_eq!(woken, ["group a"]);
        let reset = ResetGroup {
            topic_id: 1,
            group: "a".to_owned(),
            partition: None,
            partitions: 1,
            to: Some(Position::Earliest(true).into()),
        };
        let (woken, result) = world.woken(|batch, at| groups::reset(batch, at, &reset));
        assert!(result.unwrap().is_ok());
        assert_eq!(woken, ["group a"]);

        let (woken, ()) = world.woken(|batch, _| {
            for prefix in keys::all_prefixes(1) {
                batch.delete_range(storage::KeyRange::prefix(&prefix));
            }
        });
        assert_eq!(woken, everybody, "the topic was dropped");
        world.watches.notify_all(99);
        let all = world.receivers.iter().all(|(_, r)| *r.borrow() == 99);
        assert!(all, "the state was replaced");
    }

    #[test]
    fn watches_without_a_receiver_are_removed() {
        let watches = TopicWatches::default();
        let kept = watches.subscribe(0, None);
        for topic in 1..10_000 {
            drop(watches.subscribe(topic, None));
        }
        assert!(watches.lock().senders.len() <= SWEEP_FROM);
        assert!(
            kept.has_changed().is_ok(),
            "a watch with a receiver is kept"
        );
    }
}
