//! Messages between nodes about files.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use sql::Uploads;
use types::file::{FileId, FileRecord};
use types::ids::NodeId;
use types::{Error, ErrorCode, Result};

use crate::requests::call::Call;

/// Stores a chunk.
#[derive(Clone, PartialEq, Message)]
pub struct PutRequest {
    /// The bytes of the chunk.
    #[prost(bytes = "bytes", tag = "1")]
    pub chunk: Bytes,
    /// If the chunk comes home from a bucket, the log index of the reset of `files_to`, or else 0.
    #[prost(uint64, tag = "2")]
    pub reset_at: u64,
}

/// Asks for a chunk.
#[derive(Clone, PartialEq, Message)]
pub struct GetRequest {
    /// Its name.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
}

/// The response to [`GetRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct GetResponse {
    /// The bytes of the chunk. None if the node does not have it.
    #[prost(bytes = "bytes", optional, tag = "1")]
    pub chunk: Option<Bytes>,
}

/// Removes the chunks of an upload that no log entry mentions.
#[derive(Clone, PartialEq, Message)]
pub struct DiscardRequest {
    /// Their names.
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub names: Vec<Bytes>,
}

/// Asks a node to write, read and delete in a place.
#[derive(Clone, PartialEq, Message)]
pub struct ProbeRequest {
    /// The place.
    #[prost(message, required, tag = "1")]
    pub place: types::files_to::Place,
    /// An object that the leader has written there.
    #[prost(string, tag = "2")]
    pub object: String,
}

/// The response to [`ProbeRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct ProbeResponse {
    /// The error, if the node cannot use the place.
    #[prost(string, optional, tag = "1")]
    pub failure: Option<String>,
}

/// Tells the leader which objects a node and its backups need.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HeldResponse {
    /// The log index at which its oldest running backup began, if there is one.
    #[prost(uint64, optional, tag = "1")]
    pub since: Option<u64>,
    /// The log index that it has applied.
    #[prost(uint64, tag = "2")]
    pub applied: u64,
}

/// A request or a response without fields.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Done {}

/// The files that a SQL request contains. They are on the disks already.
#[derive(Clone, PartialEq, Message)]
pub struct UploadedFiles {
    /// The files.
    #[prost(message, repeated, tag = "1")]
    pub files: Vec<UploadedFile>,
    /// The sets of voters at the time of the upload. The files are on a majority of each set.
    #[prost(message, repeated, tag = "2")]
    pub voters: Vec<VoterSet>,
}

/// A file that a SQL request contains.
#[derive(Clone, PartialEq, Message)]
pub struct UploadedFile {
    /// The name in the statement.
    #[prost(string, tag = "1")]
    pub part: String,
    /// See [`FileId::period`].
    #[prost(uint32, tag = "2")]
    pub period: u32,
    /// See [`FileId::number`].
    #[prost(bytes = "bytes", tag = "3")]
    pub number: Bytes,
    /// The record of the file. It has no table yet.
    #[prost(message, required, tag = "4")]
    pub record: FileRecord,
}

/// One set of voters. During a membership change there are two, and a file must be on a majority of
/// each.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VoterSet {
    /// Ids of the voters, in ascending order.
    #[prost(uint64, repeated, tag = "1")]
    pub nodes: Vec<NodeId>,
}

/// Returns the sets of voters for a message.
pub fn voters(sets: &[BTreeSet<NodeId>]) -> Vec<VoterSet> {
    let set = |nodes: &BTreeSet<NodeId>| VoterSet {
        nodes: nodes.iter().copied().collect(),
    };
    sets.iter().map(set).collect()
}

/// Returns the files that a SQL request contains, or `None` if there are none. `now` are the
/// current voters.
///
/// # Errors
/// `CLUSTER_UNAVAILABLE` if the voters have changed since the upload, because the files may not be
/// on a majority of the new ones.
pub fn uploaded(call: &Call, now: &[BTreeSet<NodeId>]) -> Result<Option<Uploads>> {
    if call.files.is_empty() {
        return Ok(None);
    }
    let malformed = || Error::new(ErrorCode::InternalError, "cannot decode the uploaded files");
    let uploaded = UploadedFiles::decode(call.files.clone()).map_err(|_| malformed())?;
    if uploaded.voters != voters(now) {
        let message = "the voters of the cluster changed during the upload; send the request again";
        return Err(Error::new(ErrorCode::ClusterUnavailable, message));
    }
    let mut files = BTreeMap::new();
    for file in uploaded.files {
        let number = file.number[..].try_into().map_err(|_| malformed())?;
        let id = FileId {
            period: file.period,
            number,
        };
        files.insert(file.part, (id, file.record));
    }
    Ok(Some(Uploads::new(files)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::handler::Handler;
    use crate::sql::Sql;

    #[test]
    fn files_are_refused_if_the_voters_have_changed() {
        let sets = |nodes: &[NodeId]| vec![nodes.iter().copied().collect::<BTreeSet<_>>()];
        let file = UploadedFile {
            part: "photo".to_owned(),
            period: 1,
            number: Bytes::from_static(&[7; 16]),
            record: FileRecord::default(),
        };
        let files = UploadedFiles {
            files: vec![file],
            voters: voters(&sets(&[1, 2, 3])),
        };
        let call = Call {
            files: files.encode_to_vec().into(),
            ..Call::new(Sql::OPERATION, Bytes::new())
        };
        let same = uploaded(&call, &sets(&[1, 2, 3])).expect("valid");
        assert!(same.is_some_and(|files| files.cell("photo").is_some()));
        let error = uploaded(&call, &sets(&[1, 2, 4])).expect_err("refused");
        assert_eq!(error.code, ErrorCode::ClusterUnavailable);
        let without = Call::new(Sql::OPERATION, Bytes::new());
        assert!(uploaded(&without, &sets(&[1])).expect("valid").is_none());
    }
}
