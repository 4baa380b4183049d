//! Chooses the partition of a message.

use xxhash_rust::xxh64::Xxh64;

use crate::ids::PartitionId;

/// Returns the partition for a row of `user` (empty for SHARED tables) with this message key.
///
/// It is the XXH64 hash (seed 0) of the user, the byte 0xff and the key, modulo the number of
/// partitions. UTF-8 never contains 0xff. This function must never change. Otherwise new messages
/// would go to other partitions than older ones with the same key, and lose their order.
pub fn partition_of(user: &str, message_key: &str, partitions: u32) -> PartitionId {
    let mut hash = Xxh64::new(0);
    hash.update(user.as_bytes());
    hash.update(&[0xff]);
    hash.update(message_key.as_bytes());
    let partition = hash.digest() % u64::from(partitions.max(1));
    PartitionId::try_from(partition).unwrap_or(0)
}
