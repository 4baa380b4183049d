//! The position of the state in the log. It is stored in the state itself, in the same batch as the
//! changes of the entries, so it always matches them.

use std::collections::BTreeSet;

use prost::Message;
use storage::keys::meta;
use storage::{Error, Read};
use types::Feature;
use types::command::APPLY_VERSION;
use types::ids::{LeaseTimeMs, LogIndex, NodeId, WallTimeUs};

use crate::codec::{LogIdRecord, StoredMembershipRecord};
use crate::type_config::{LogId, StoredMembership};

/// The position of a state in the log, and what later entries depend on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AppliedState {
    /// The last applied entry.
    pub last: Option<LogId>,
    /// The membership at that entry.
    pub membership: StoredMembership,
    /// The lease time of the last applied entry that has one, in ms. A new leader's lease time
    /// continues from it.
    pub lease_time: LeaseTimeMs,
    /// The wall time of the last applied entry that has one, in µs since 1970.
    pub wall_time: WallTimeUs,
    /// Index of the last applied entry that has these times. It is used only to notice newer ones,
    /// so it is not stored: after a start or an installed snapshot, it is the index of the last
    /// applied entry.
    pub stamped: LogIndex,
    /// The highest version of apply in any applied entry. Leaders never write a lower one into an
    /// entry.
    pub apply_version: u32,
    /// A hash chain over all applied changes. If two nodes have different digests after the same
    /// entry, their states differ.
    pub digest: u64,
}

/// The stored form of [`AppliedState`]. [`types::state_time::StateTime`] decodes `wall_time` from
/// the same bytes, so the tag and the type of this field must not change.
#[derive(Clone, PartialEq, Message)]
struct AppliedRecord {
    #[prost(message, optional, tag = "1")]
    last: Option<LogIdRecord>,
    #[prost(message, optional, tag = "2")]
    membership: Option<StoredMembershipRecord>,
    #[prost(uint64, tag = "3")]
    lease_time: LeaseTimeMs,
    #[prost(int64, tag = "4")]
    wall_time: WallTimeUs,
    #[prost(fixed64, tag = "5")]
    digest: u64,
    /// 0 for versions below [`Feature::StoredVersion`], because the builds of these versions
    /// did not store this field, and their entries must still give the same record.
    #[prost(uint32, tag = "6")]
    apply_version: u32,
}

impl AppliedState {
    /// Reads the record from a state. Returns the default for an empty state.
    ///
    /// # Errors
    /// [`Error::Foreign`] if the state needs a newer version of apply than this build supports.
    pub fn load(read: &dyn Read) -> storage::Result<AppliedState> {
        let Some(bytes) = read.get(&meta::applied())? else {
            return Ok(AppliedState::default());
        };
        let corrupt = |error: String| Error::Corrupt {
            what: format!("the applied record: {error}"),
        };
        let record =
            AppliedRecord::decode(bytes.as_slice()).map_err(|error| corrupt(error.to_string()))?;
        let needs = record.apply_version;
        if needs > APPLY_VERSION {
            let what = format!(
                "this state was written by version {needs} of apply, and this build has \
                 {APPLY_VERSION}: start the newer build again"
            );
            return Err(Error::Foreign { what });
        }
        let membership = match &record.membership {
            Some(stored) => stored
                .to_stored()
                .map_err(|error| corrupt(error.to_string()))?,
            None => StoredMembership::default(),
        };
        let last = record.last.as_ref().map(LogId::from);
        Ok(AppliedState {
            last,
            membership,
            lease_time: record.lease_time,
            wall_time: record.wall_time,
            stamped: last.map_or(0, |id| id.index),
            apply_version: record.apply_version,
            digest: record.digest,
        })
    }

    /// Encodes the record, which is stored under [`meta::applied`].
    pub fn encode(&self) -> Vec<u8> {
        AppliedRecord {
            last: self.last.as_ref().map(LogIdRecord::from),
            membership: Some(StoredMembershipRecord::of(&self.membership)),
            lease_time: self.lease_time,
            wall_time: self.wall_time,
            digest: self.digest,
            apply_version: match Feature::StoredVersion.is_in(self.apply_version) {
                true => self.apply_version,
                false => 0,
            },
        }
        .encode_to_vec()
    }

    /// Index of the last applied entry, or 0 if there is none. Readers need not distinguish the
    /// two, since entry 0 only holds the cluster's first membership.
    pub fn index(&self) -> LogIndex {
        self.last.map_or(0, |id| id.index)
    }

    /// The ids of all members, voters and learners.
    pub fn members(&self) -> BTreeSet<NodeId> {
        self.membership
            .membership()
            .nodes()
            .map(|(id, _)| *id)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use types::state_time::StateTime;

    use super::*;

    #[test]
    fn the_record_contains_the_time_of_the_state() {
        let applied = AppliedState {
            lease_time: 3,
            wall_time: 1_776_513_600_000_000,
            apply_version: APPLY_VERSION,
            digest: 7,
            ..AppliedState::default()
        };
        let time = StateTime::of_record(&applied.encode()).expect("a record");
        assert_eq!(time.wall_time, applied.wall_time);
    }
}
