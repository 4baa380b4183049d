//! The requests and responses between nodes.

use bytes::Bytes;
use prost::Message;

use crate::codec::LogIdRecord;
use crate::disk::Disk;
use crate::type_config::{LeaderId, Member, Vote};

/// [`Vote`] in prost.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct VoteRecord {
    /// Term of the vote.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Id of the candidate or leader.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    /// True if a quorum has granted the vote, so that the node leads.
    #[prost(bool, tag = "3")]
    pub committed: bool,
}

impl From<&Vote> for VoteRecord {
    fn from(vote: &Vote) -> VoteRecord {
        VoteRecord {
            term: vote.leader_id.term,
            node_id: vote.leader_id.node_id,
            committed: vote.committed,
        }
    }
}

impl From<VoteRecord> for Vote {
    fn from(record: VoteRecord) -> Vote {
        let leader_id = LeaderId {
            term: record.term,
            node_id: record.node_id,
        };
        Vote {
            leader_id,
            committed: record.committed,
        }
    }
}

/// A leader's request on an append stream.
#[derive(Clone, PartialEq, Message)]
pub struct AppendRequest {
    /// The leader's vote.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
    /// The entry before the first one in this request. None at the start of the log.
    #[prost(message, optional, tag = "2")]
    pub prev: Option<LogIdRecord>,
    /// The last entry that the leader knows to be committed.
    #[prost(message, optional, tag = "3")]
    pub committed: Option<LogIdRecord>,
    /// Consecutive entries, encoded by [`crate::codec`]. Empty in a heartbeat.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub entries: Vec<Bytes>,
}

/// A follower's response to one [`AppendRequest`]. Responses are in the order of the requests.
#[derive(Clone, PartialEq, Message)]
pub struct AppendResponse {
    /// The result of the request.
    #[prost(oneof = "AppendOutcome", tags = "1, 2, 3, 4")]
    pub outcome: Option<AppendOutcome>,
    /// True if the leader can report commits together with the next entry, because probably nobody
    /// waits until the follower has applied them.
    #[prost(bool, tag = "5")]
    pub commits_can_wait: bool,
}

/// The result of an [`AppendRequest`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum AppendOutcome {
    /// The follower has stored everything up to this entry.
    #[prost(message, tag = "1")]
    Matching(LogIdRecord),
    /// The request was accepted, and the follower's log is empty.
    #[prost(bool, tag = "2")]
    MatchingEmpty(bool),
    /// The follower's log does not contain this entry.
    #[prost(message, tag = "3")]
    Conflict(LogIdRecord),
    /// The follower has seen a later vote. The stream ends.
    #[prost(message, tag = "4")]
    HigherVote(VoteRecord),
}

/// A candidate's request for a vote or a pre-vote.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VoteRequest {
    /// The vote that the candidate asks for.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
    /// The last entry in the candidate's log.
    #[prost(message, optional, tag = "2")]
    pub last_log_id: Option<LogIdRecord>,
    /// True if the leader has requested this election.
    #[prost(bool, tag = "3")]
    pub leadership_transfer: bool,
    /// True for a pre-vote. It asks whether the voter would grant the vote, and changes nothing.
    #[prost(bool, tag = "4")]
    pub pre_vote: bool,
}

/// The response to [`VoteRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VoteResponse {
    /// The voter's vote after the request.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
    /// True if the vote was granted.
    #[prost(bool, tag = "2")]
    pub granted: bool,
    /// The last entry in the voter's log.
    #[prost(message, optional, tag = "3")]
    pub last_log_id: Option<LogIdRecord>,
}

/// A leader's request to a voter to take over.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TransferRequest {
    /// The leader's vote.
    #[prost(message, optional, tag = "1")]
    pub from: Option<VoteRecord>,
    /// Id of the voter that should lead.
    #[prost(uint64, tag = "2")]
    pub to: u64,
    /// The entry up to which that voter must have stored the log.
    #[prost(message, optional, tag = "3")]
    pub last_log_id: Option<LogIdRecord>,
}

/// The response to [`TransferRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct TransferResponse {
    /// True if the voter starts an election.
    #[prost(bool, tag = "1")]
    pub accepted: bool,
    /// The voter's own vote, if it differs from the leader's.
    #[prost(message, optional, tag = "2")]
    pub actual_vote: Option<VoteRecord>,
    /// The last entry in the voter's log, if its log is too short.
    #[prost(message, optional, tag = "3")]
    pub actual_last: Option<LogIdRecord>,
}

/// Asks a node for its vote, on a stream that stays open. See `confirmation.rs`.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ConfirmRequest {}

/// The response to [`ConfirmRequest`]. Responses are in the order of the requests.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConfirmResponse {
    /// The node's vote. None if it has never voted.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
    /// Index of the entry up to which a reader must have applied the log, if a quorum confirms the
    /// node as the leader. 0 if the node does not lead.
    #[prost(uint64, tag = "2")]
    pub read_index: u64,
    /// The voters as the node knows them. A quorum is a majority of each set.
    #[prost(message, repeated, tag = "3")]
    pub voter_sets: Vec<VoterSet>,
}

/// A set of voters.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct VoterSet {
    /// Their node ids.
    #[prost(uint64, repeated, tag = "1")]
    pub ids: Vec<u64>,
}

/// A request for a node's status.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct StatusRequest {
    /// If set, the response includes the digest of the state after this entry.
    #[prost(uint64, optional, tag = "20")]
    pub digest_at: Option<u64>,
    /// True if the node should look for missing files now, because the leader waits for them.
    #[prost(bool, tag = "21")]
    pub wants_files: bool,
}

/// The response to [`StatusRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct StatusResponse {
    /// Current term.
    #[prost(uint64, tag = "1")]
    pub term: u64,
    /// Id of the leader; 0 if not known.
    #[prost(uint64, tag = "2")]
    pub leader: u64,
    /// True if the node is a candidate.
    #[prost(bool, tag = "3")]
    pub candidate: bool,
    /// Index of the last entry in the log.
    #[prost(uint64, tag = "4")]
    pub last_log_index: u64,
    /// Index of the last applied entry.
    #[prost(uint64, tag = "5")]
    pub applied: u64,
    /// Index of the last entry that the node knows to be committed.
    #[prost(uint64, tag = "6")]
    pub committed: u64,
    /// Index of the last entry in the newest snapshot.
    #[prost(uint64, tag = "7")]
    pub snapshot_index: u64,
    /// Version of the build.
    #[prost(string, tag = "8")]
    pub version: String,
    /// True if the node was told not to lead.
    #[prost(bool, tag = "9")]
    pub draining: bool,
    /// The machine's wall clock, in µs since 1970.
    #[prost(int64, tag = "10")]
    pub wall_time: i64,
    /// Free bytes on the file system of the data directory, if known.
    #[prost(uint64, optional, tag = "20")]
    pub disk_free_bytes: Option<u64>,
    /// True if fewer bytes than the reserve are free.
    #[prost(bool, tag = "21")]
    pub disk_full: bool,
    /// The requested digest. None if the node has not applied the entry yet, or no longer knows the
    /// digest.
    #[prost(fixed64, optional, tag = "22")]
    pub digest: Option<u64>,
    /// Highest version of apply that the build supports.
    #[prost(uint32, tag = "23")]
    pub apply_version: u32,
    /// The disk counts as full when fewer bytes than this are free. None if not known.
    #[prost(uint64, optional, tag = "24")]
    pub disk_reserve_bytes: Option<u64>,
    /// Seconds until the first of the node's certificates expires. None without certificates.
    #[prost(sint64, optional, tag = "25")]
    pub certificate_expires_in_s: Option<i64>,
    /// True if newer certificate files exist but cannot be used.
    #[prost(bool, tag = "26")]
    pub certificate_refused: bool,
    /// Duration of the current write of the log so far, in ms.
    #[prost(uint64, tag = "27")]
    pub log_write_ms: u64,
    /// Index of the last entry at which the node had all files that its state mentions. None from
    /// nodes that store no files.
    #[prost(uint64, optional, tag = "28")]
    pub files_complete_at: Option<u64>,
    /// The node's report for operators.
    #[prost(message, optional, tag = "29")]
    pub report: Option<crate::report::Report>,
    /// True if the node leads and a quorum has answered it recently.
    #[prost(bool, optional, tag = "30")]
    pub leads_quorum: Option<bool>,
    /// The nodes that run, but with which this node's connections are rejected.
    #[prost(message, repeated, tag = "31")]
    pub rejections: Vec<crate::report::ConnectionError>,
    /// The reason for `certificate_refused`.
    #[prost(string, optional, tag = "32")]
    pub certificate_refusal: Option<String>,
    /// Index of the last entry that was purged from the node's log.
    #[prost(uint64, tag = "33")]
    pub purged_index: u64,
    /// The snapshot that the node is receiving, if any.
    #[prost(message, optional, tag = "34")]
    pub snapshot_transfer: Option<crate::snapshot::SnapshotProgress>,
}

impl From<&StatusResponse> for Disk {
    fn from(status: &StatusResponse) -> Disk {
        Disk {
            free_bytes: status.disk_free_bytes,
            reserve_bytes: status.disk_reserve_bytes,
            full: status.disk_full,
        }
    }
}

/// A request for a node's identity. Nodes answer it even before they have joined a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HelloRequest {
    /// The caller's RPC address. May be empty.
    #[prost(string, tag = "1")]
    pub rpc: String,
}

/// The response to [`HelloRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HelloResponse {
    /// The node's cluster. Empty if it has not joined one.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The node's id. 0 if it has not joined a cluster.
    #[prost(uint64, tag = "2")]
    pub node_id: u64,
    /// Id of the member with the caller's RPC address; 0 if there is none.
    #[prost(uint64, tag = "3")]
    pub member_there: u64,
}

/// A member announces its addresses and its build, or only asks whether it is still a member.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AnnounceRequest {
    /// The addresses and the build. None if the node only asks.
    #[prost(message, optional, tag = "1")]
    pub member: Option<Member>,
}

/// The response to [`AnnounceRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct AnnounceResponse {
    /// True if the node is a member, and the membership has the announced attributes.
    #[prost(bool, tag = "1")]
    pub known: bool,
    /// True if the node was removed. Only a leader that a quorum has just confirmed sets it.
    #[prost(bool, tag = "2")]
    pub removed: bool,
    /// RPC address of the leader. Empty if the called node leads, or knows no leader.
    #[prost(string, tag = "3")]
    pub leader_rpc: String,
    /// The reason why the announced addresses were refused. Empty if they were not.
    #[prost(string, tag = "4")]
    pub refused: String,
}

/// Tells a removed node to ask whether it is still a member.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FarewellRequest {}

/// The response to [`FarewellRequest`].
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct FarewellResponse {}

/// Invites a node that waits to join a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct InviteRequest {
    /// RPC addresses of the members.
    #[prost(string, repeated, tag = "1")]
    pub members: Vec<String>,
    /// The node id to request; 0 for any free id.
    #[prost(uint64, tag = "2")]
    pub requested_id: u64,
    /// True if the node should stay a learner, even if it was started as a voter.
    #[prost(bool, tag = "3")]
    pub learner: bool,
}

/// The response to [`InviteRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct InviteResponse {
    /// The RPC address that the node will join with.
    #[prost(string, tag = "1")]
    pub rpc: String,
}

/// A node asks to join the cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct JoinRequest {
    /// 16 random bytes that identify the node until it has an id. A repeated request with the same
    /// nonce gets the same id.
    #[prost(bytes = "bytes", tag = "1")]
    pub nonce: Bytes,
    /// The requested node id; 0 for any free id.
    #[prost(uint64, tag = "2")]
    pub requested_id: u64,
    /// The node's addresses and build, and whether it should vote.
    #[prost(message, optional, tag = "3")]
    pub member: Option<Member>,
}

/// The response to [`JoinRequest`].
#[derive(Clone, PartialEq, Message)]
pub struct JoinResponse {
    /// The id assigned to the node. 0 if it has not joined; see `leader_rpc` and `refused`.
    #[prost(uint64, tag = "1")]
    pub node_id: u64,
    /// Name of the cluster.
    #[prost(string, tag = "2")]
    pub cluster_id: String,
    /// All members.
    #[prost(message, repeated, tag = "3")]
    pub members: Vec<MemberRecord>,
    /// RPC address of the leader, if the called node does not lead. Empty if it knows none.
    #[prost(string, tag = "4")]
    pub leader_rpc: String,
    /// The reason why the node can never join with these options. Empty if it may ask again.
    #[prost(string, tag = "5")]
    pub refused: String,
}

/// A member with its id.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct MemberRecord {
    /// Node id.
    #[prost(uint64, tag = "1")]
    pub node_id: u64,
    /// The node's attributes in the membership.
    #[prost(message, optional, tag = "2")]
    pub member: Option<Member>,
}

/// Asks which files of a snapshot the follower already has.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotOffer {
    /// The encoded [`crate::snapshot::Manifest`].
    #[prost(bytes = "bytes", tag = "1")]
    pub manifest: Bytes,
}

/// The response to [`SnapshotOffer`]. Tag 1 must stay unused, because 27dd1a1a reads it.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct SnapshotOfferResponse {
    /// For each file of the manifest, true if the follower has it.
    #[prost(bool, repeated, tag = "2")]
    pub present: Vec<bool>,
}

/// One message of a snapshot transfer. The head comes first, then all chunks in order.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotRequest {
    /// The head or a chunk.
    #[prost(oneof = "SnapshotPart", tags = "1, 2")]
    pub part: Option<SnapshotPart>,
}

/// The content of a [`SnapshotRequest`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub enum SnapshotPart {
    /// Describes the snapshot.
    #[prost(message, tag = "1")]
    Head(SnapshotHead),
    /// The next bytes of a file.
    #[prost(message, tag = "2")]
    Chunk(SnapshotChunk),
}

/// Describes a snapshot that is sent. Tag 3 must stay unused, because 27dd1a1a reads it.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotHead {
    /// The leader's vote.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
    /// The encoded [`crate::snapshot::Manifest`].
    #[prost(bytes = "bytes", tag = "2")]
    pub manifest: Bytes,
    /// For each file of the manifest, true if it is not sent.
    #[prost(bool, repeated, tag = "4")]
    pub present: Vec<bool>,
}

impl SnapshotHead {
    /// Returns true if the file with this index in the manifest is not sent.
    pub fn skips(&self, file: usize) -> bool {
        self.present.get(file) == Some(&true)
    }
}

/// Bytes of one file of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub struct SnapshotChunk {
    /// Index of the file in the manifest.
    #[prost(uint32, tag = "1")]
    pub file: u32,
    /// Offset in the file.
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    /// The bytes.
    #[prost(bytes = "bytes", tag = "3")]
    pub bytes: Bytes,
}

/// The response after a snapshot was installed or refused.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SnapshotResponse {
    /// The follower's vote. If it is later than the leader's, the snapshot was refused.
    #[prost(message, optional, tag = "1")]
    pub vote: Option<VoteRecord>,
}
