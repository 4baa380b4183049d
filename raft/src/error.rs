//! The errors of [`crate::Raft`], with one enum for each kind of call.

use types::ids::{LogIndex, NodeId};

/// This node's replica has stopped, after [`crate::Raft::shutdown`] or a [`Fatal`] error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node has stopped")]
pub struct Stopped;

/// The reason why consensus has ended on this node. Unless it is [`Fatal::Stopped`], the process
/// must exit with an error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fatal {
    /// [`crate::Raft::shutdown`] was called.
    #[error("shut down")]
    Stopped,
    /// The log or the state could not be read or written.
    #[error("storage failed: {0}")]
    Storage(String),
    /// An entry cannot be applied, although the disk works.
    #[error("{message}")]
    Poisoned {
        /// Index of the entry.
        index: LogIndex,
        /// The text of [`crate::apply::ApplyFailure::Poisoned`].
        message: String,
    },
    /// The core or one of its tasks failed because of a bug.
    #[error("the consensus core ended: {0}")]
    Core(String),
}

/// The error of [`crate::Raft::start`].
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log or the state could not be opened.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// An option is invalid, or options contradict each other.
    #[error("invalid option: {0}")]
    Options(String),
    /// The core could not start with the data on the disk.
    #[error(transparent)]
    Core(#[from] Fatal),
}

/// The error of [`crate::Raft::initialize`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InitializeError {
    /// The node's log is not empty, so it already belongs to a cluster.
    #[error("this node already belongs to a cluster")]
    AlreadyInitialized,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// The reason why an envelope has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// This node does not lead in the term in which the envelope was planned. It was not appended.
    #[error("not the leader; the leader is {leader:?}")]
    NotLeader {
        /// The current leader, if known. It may be this node, in another term.
        leader: Option<NodeId>,
    },
    /// The batcher's queue is full, or apply is too far behind. The envelope was not appended.
    #[error("this node is overloaded")]
    Overloaded,
    /// The envelope would grow the state, and the disks of too many voters are full. It was not
    /// appended.
    #[error("too many disks are full to store more data")]
    DiskFull,
    /// The envelope has a command that some member's build does not support. It was not appended.
    #[error(
        "the write needs version {needs} of apply, but a member's build has only version {have}; \
         upgrade all nodes first"
    )]
    NotAllCanApply {
        /// The version that the envelope needs.
        needs: u32,
        /// The lowest version of all members.
        have: u32,
    },
    /// Apply would stop at the envelope, for this reason. It was not appended.
    #[error("the write was refused because its plan is malformed: {0}; please report this bug")]
    Malformed(String),
    /// The envelope may have been appended, and its outcome is not known. It may still be applied.
    #[error("the leadership changed before the outcome was known; the write may still take effect")]
    Unknown,
    /// The envelope was still queued at its deadline. It was not appended.
    #[error("the deadline passed before the write was proposed")]
    Withdrawn,
    /// The envelope was proposed, but had no outcome at its deadline. It may still be applied.
    #[error("the outcome was not known at the deadline; the write may still take effect")]
    TimedOut,
    /// The node has stopped. The envelope was not appended.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// The error of [`crate::Raft::read_index`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadIndexError {
    /// There was no leader, or no quorum answered it.
    #[error("the cluster has no leader with a quorum")]
    Unavailable,
    /// There is a leader, but it did not respond before the timeout.
    #[error("the leader did not respond in time")]
    TimedOut,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// The reason why the membership or the leader was not changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This node is not the leader, and only the leader can change the membership.
    #[error("not the leader; the leader is {leader:?}")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// No member has this id.
    #[error("node {0} is not a member")]
    UnknownNode(NodeId),
    /// The id belongs to another node, or belonged to one before.
    #[error("node id {0} is taken; node ids are never reused")]
    NumberTaken(NodeId),
    /// The change would leave the cluster without a quorum, or is not possible now. Holds the
    /// reason.
    #[error("refused: {0}")]
    Refused(String),
    /// Another change is in progress and did not finish in time.
    #[error("another change of the membership is in progress")]
    InProgress,
    /// The learner is too far behind to become a voter.
    #[error("node {node_id} is {lag} entries behind the leader")]
    Lagging {
        /// Id of the learner.
        node_id: NodeId,
        /// Number of entries that the learner's log lacks.
        lag: LogIndex,
    },
    /// The learner still lacks files. Each file must be on a majority of the voters, and a new
    /// voter without the file could break this rule.
    #[error("node {0} is still copying files; it can become a voter when it has all of them")]
    CopyingFiles(NodeId),
    /// A voter cannot be removed yet, because too few of the others have all files.
    #[error(
        "the nodes {lacking:?} are still copying files that may be lost without node {node_id}; \
         try again later"
    )]
    FilesAtRisk {
        /// The voter that was to be removed.
        node_id: NodeId,
        /// The voters that lack files, or do not respond.
        lacking: Vec<NodeId>,
        /// The entry whose files they need.
        files_at: LogIndex,
    },
    /// The change did not finish in time. It may still happen.
    #[error("timed out; the change may still happen")]
    Unknown,
    /// This node has too much other work.
    #[error("this node is overloaded")]
    Overloaded,
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}
