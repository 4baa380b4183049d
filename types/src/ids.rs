//! Identifiers. All ids are assigned through the log, and are never reused, except for those of
//! [temporary](crate::temporary) namespaces and tables.

/// Number of a node, starting at 1.
pub type NodeId = u64;
/// Position of an entry in the replicated log. Entry 0 holds the cluster's first membership.
pub type LogIndex = u64;
/// A Raft term. A term can have several leaders, one after the other, with increasing node ids.
pub type Term = u64;
/// A namespace.
pub type NamespaceId = u32;
/// A table, in all of its schema versions.
pub type TableId = u32;
/// An enum type.
pub type TypeId = u32;
/// A secondary index of a table.
pub type IndexId = u32;
/// A background job.
pub type JobId = u32;
/// A topic. Clients use its name instead, which the HTTP API calls `topic_id`.
pub type TopicId = u32;
/// A column of a table. It stays the same when the column is renamed.
pub type ColumnId = u32;
/// Position of a message in its partition, starting at 0, without gaps.
pub type Offset = u64;
/// Partition of a topic, starting at 0.
pub type PartitionId = u32;
/// Lease time in ms, for measuring durations. It is not the time of day, and it never goes back.
pub type LeaseTimeMs = u64;
/// Wall time, in µs since 1970-01-01T00:00:00Z.
pub type WallTimeUs = i64;

/// The position in the log at which a value was written. It is stored in front of every row, index
/// entry and catalog record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Version {
    /// Index of the log entry.
    pub index: LogIndex,
    /// Number of the change in the entry, counted from 0 over all its Envelopes.
    pub ordinal: u32,
}

impl Version {
    /// Length of an encoded version, in bytes.
    pub const LEN: usize = 12;

    /// Returns the version that follows all changes of a log entry, and none of the next.
    pub fn end_of(index: LogIndex) -> Version {
        Version {
            index,
            ordinal: u32::MAX,
        }
    }

    /// Encodes the version in big-endian order, so that encoded versions sort correctly.
    pub fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..8].copy_from_slice(&self.index.to_be_bytes());
        bytes[8..].copy_from_slice(&self.ordinal.to_be_bytes());
        bytes
    }

    /// Splits a stored value into its version and the rest. Returns `None` if it is too short.
    pub fn split(stored: &[u8]) -> Option<(Version, &[u8])> {
        let (head, rest) = stored.split_at_checked(Self::LEN)?;
        Some((
            Version {
                index: u64::from_be_bytes(head[..8].try_into().ok()?),
                ordinal: u32::from_be_bytes(head[8..].try_into().ok()?),
            },
            rest,
        ))
    }
}
