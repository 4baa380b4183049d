//! The first and the next offset of a partition, and the size of its messages.

use storage::keys;
use storage::{Batch, Read};
use types::ids::{Offset, PartitionId, TopicId};

/// The extent of a partition. `earliest` and `next` never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tail {
    /// The first offset that still exists (the floor).
    pub earliest: Offset,
    /// The offset that the next message will get.
    pub next: Offset,
    /// Size of all existing messages, in stored bytes.
    pub bytes: u64,
    /// Value of the hash chain at the last message; 0 before the first one.
    pub chain: u64,
    /// Value of the hash chain at the last removed message; 0 if none was removed.
    pub floor_chain: u64,
}

impl Tail {
    /// Number of existing messages.
    pub fn len(&self) -> u64 {
        self.next - self.earliest
    }

    /// Returns true if there are no messages.
    pub fn is_empty(&self) -> bool {
        self.next == self.earliest
    }

    /// Reads the tail of a partition. Returns the default if it never had a message.
    pub(crate) fn load(
        read: &dyn Read,
        topic: TopicId,
        partition: PartitionId,
    ) -> storage::Result<Tail> {
        match read.lookup(&keys::topics::tail(topic, partition))? {
            None => Ok(Tail::default()),
            Some(stored) => Tail::decode(&stored),
        }
    }

    pub(crate) fn store(self, batch: &mut Batch, topic: TopicId, partition: PartitionId) {
        let fields = [
            self.earliest,
            self.next,
            self.bytes,
            self.chain,
            self.floor_chain,
        ];
        let stored = fields.map(u64::to_be_bytes);
        batch.put(keys::topics::tail(topic, partition), stored.as_flattened());
    }

    pub(crate) fn decode(stored: &[u8]) -> storage::Result<Tail> {
        let (fields, rest) = stored.as_chunks::<8>();
        let fields = fields
            .as_array()
            .map(|fields| fields.map(u64::from_be_bytes));
        match fields {
            Some([earliest, next, bytes, chain, floor_chain])
                if earliest <= next && rest.is_empty() =>
            {
                Ok(Tail {
                    earliest,
                    next,
                    bytes,
                    chain,
                    floor_chain,
                })
            }
            _ => Err(storage::Error::Corrupt {
                what: format!("partition tail {stored:02x?} is damaged"),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_with_descending_offsets_or_a_wrong_length_is_corrupt() {
        let bytes = [2, 5, 256, 9, 8].map(u64::to_be_bytes).concat();
        let tail = Tail {
            earliest: 2,
            next: 5,
            bytes: 256,
            chain: 9,
            floor_chain: 8,
        };
        assert_eq!(Tail::decode(&bytes).unwrap(), tail);
        let backwards = [5, 2, 256, 9, 8].map(u64::to_be_bytes).concat();
        let longer = [&bytes[..], &[0]].concat();
        for damaged in [&backwards[..], &bytes[..39], &bytes[..24], &longer] {
            assert!(matches!(
                Tail::decode(damaged),
                Err(storage::Error::Corrupt { .. })
            ));
        }
    }
}
