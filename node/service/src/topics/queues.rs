//! Queues of consumers that wait for messages of a group.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use types::ids::{PartitionId, TopicId};

/// A queue for each group and requested partition with waiting consumers. Only its first consumer
/// watches the state for messages, so a message does not wake thousands of consumers. Consumers
/// are served in the order of their arrival, and those of different partitions do not delay each
/// other.
#[derive(Clone, Default)]
pub struct GroupQueues(Arc<Mutex<Queues>>);

/// The lock holds the number of other claims that the first consumer proposes with its own.
type Queue = tokio::sync::Mutex<usize>;
/// The key is topic, group and partition; none stands for any partition.
type Queues = HashMap<(TopicId, String, Option<PartitionId>), Weak<Queue>>;

/// Number of entries at which empty queues are removed.
const QUEUES_SWEPT_AT: usize = 1_024;

impl GroupQueues {
    /// Returns true if a consumer waits for messages of any partition.
    pub fn has_consumer(&self, topic: TopicId, group: &str) -> bool {
        let key = (topic, group.to_owned(), None);
        let queues = self.0.lock();
        queues
            .get(&key)
            .is_some_and(|queue| queue.strong_count() > 0)
    }

    /// Returns the queue for a partition, or for any partition.
    pub fn of(&self, topic: TopicId, group: &str, partition: Option<PartitionId>) -> Arc<Queue> {
        let key = (topic, group.to_owned(), partition);
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get(&key).and_then(Weak::upgrade) {
            return queue;
        }
        if queues.len() >= QUEUES_SWEPT_AT {
            queues.retain(|_, queue| queue.strong_count() > 0);
        }
        let queue = Arc::new(Queue::default());
        queues.insert(key, Arc::downgrade(&queue));
        queue
    }
}
