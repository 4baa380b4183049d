//! Decodes arbitrary bytes as a message and encodes the result again. Fuzzing uses this to find
//! bytes that a node misunderstands.

use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteResponse};
use prost::Message;
use tonic::Status;

use super::convert;
use super::messages::{self, AppendRequest, AppendResponse, SnapshotRequest, TransferRequest};
use crate::type_config::{TypeConfig, Vote};

/// The kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// [`AppendRequest`].
    Append,
    /// [`AppendResponse`].
    Appended,
    /// [`messages::VoteRequest`].
    Vote,
    /// [`TransferRequest`].
    Transfer,
    /// [`SnapshotRequest`].
    Snapshot,
    /// [`messages::VoteResponse`].
    Voted,
    /// [`messages::JoinResponse`].
    Joined,
}

impl MessageKind {
    /// All kinds.
    pub const ALL: [MessageKind; 7] = [
        MessageKind::Append,
        MessageKind::Appended,
        MessageKind::Vote,
        MessageKind::Transfer,
        MessageKind::Snapshot,
        MessageKind::Voted,
        MessageKind::Joined,
    ];
}

/// Decodes the message in `bytes`, converts it to openraft's types and back, and encodes it again.
///
/// # Errors
/// The status that a node returns for an invalid message.
pub fn reread(kind: MessageKind, bytes: &[u8]) -> Result<Vec<u8>, Status> {
    Ok(match kind {
        MessageKind::Append => {
            let request =
                AppendEntriesRequest::<TypeConfig>::try_from(read::<AppendRequest>(bytes)?)?;
            AppendRequest::from(request).encode_to_vec()
        }
        MessageKind::Appended => {
            let result = convert::append_result(read(bytes)?)?;
            AppendResponse::from(result).encode_to_vec()
        }
        MessageKind::Vote => {
            let message: messages::VoteRequest = read(bytes)?;
            let request = convert::vote_request(&message, Some(Vote::new_committed(1, 1)))?;
            convert::vote_message(&request, message.pre_vote).encode_to_vec()
        }
        MessageKind::Voted => {
            let response = VoteResponse::try_from(read::<messages::VoteResponse>(bytes)?)?;
            messages::VoteResponse::from(response).encode_to_vec()
        }
        MessageKind::Transfer => {
            let request = TransferLeaderRequest::try_from(read::<TransferRequest>(bytes)?)?;
            TransferRequest::from(&request).encode_to_vec()
        }
        MessageKind::Snapshot => read::<SnapshotRequest>(bytes)?.encode_to_vec(),
        MessageKind::Joined => read::<messages::JoinResponse>(bytes)?.encode_to_vec(),
    })
}

fn read<M: Message + Default>(bytes: &[u8]) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::invalid_argument(error.to_string()))
}
