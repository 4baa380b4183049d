//! The types that openraft is instantiated with: log entries, their results, and the members.

use std::fmt;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use openraft::OptionalSend;
use openraft::impls::{BoxedErrorSource, InlineBatch};
use openraft::raft::responder::Responder;
use openraft_rt_tokio::TokioRuntime;
use prost::Message as _;
use raft_apply::UndecodableProposal;
use types::ids::{NodeId, Term};
use types::outcome::Outcome;

/// The configuration of openraft's generic types.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = Proposal;
    type R = Outcomes;
    type NodeId = NodeId;
    type Node = Member;
    type Term = Term;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Member>;
    type Payload = Payload;
    type Entry = LogEntry;
    type AsyncRuntime = TokioRuntime;
    type Responder<T>
        = OnComplete<T>
    where
        T: OptionalSend + 'static;
    type Batch<T>
        = InlineBatch<T>
    where
        T: OptionalSend + 'static;
    type ErrorSource = BoxedErrorSource;
}

/// A leader: its term and its node id.
pub type LeaderId = openraft::impls::leader_id_adv::LeaderId<Term, NodeId>;
/// The position of an entry in the log, with the leader that wrote it.
pub type LogId = openraft::LogId<LeaderId>;
/// A vote for a leader. It is committed once a quorum has granted it.
pub type Vote = openraft::Vote<LeaderId>;
/// The content of a log entry.
pub type Payload = openraft::EntryPayload<Proposal, Membership>;
/// A log entry.
pub type LogEntry = openraft::Entry<LeaderId, Payload>;
/// The voters and learners of a cluster.
pub type Membership = openraft::Membership<NodeId, Member>;
/// A membership, with the position of the log entry that holds it.
pub type StoredMembership = openraft::StoredMembership<LeaderId, Membership>;
/// The last entry in a snapshot, and the membership at that entry.
pub type SnapshotMeta = openraft::SnapshotMeta<LeaderId, Membership>;

/// The attributes of a node in the membership.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct Member {
    /// Address of the node's RPC listener for other nodes, `host:port`.
    #[prost(string, tag = "1")]
    pub rpc: String,
    /// URL of the node's HTTP listener for clients.
    #[prost(string, tag = "2")]
    pub http: String,
    /// Version of its build.
    #[prost(string, tag = "3")]
    pub version: String,
    /// True if the node becomes a voter once it has caught up. Otherwise it stays a learner.
    #[prost(bool, tag = "4")]
    pub voter_wanted: bool,
    /// Highest [`types::command::APPLY_VERSION`] that the node's build supports.
    #[prost(uint32, tag = "5")]
    pub apply_version: u32,
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.rpc, self.version)
    }
}

/// A [`types::command::Entry`] in the log, as bytes. Clones share the bytes.
///
/// Only the leader that proposes an entry has its decoded form, and only until it applies the
/// entry. The log holds its latest entries in memory, and that form is several times larger.
#[derive(Clone)]
pub struct Proposal {
    encoded: Bytes,
    unapplied: Option<Arc<Mutex<Option<types::command::Entry>>>>,
}

impl PartialEq for Proposal {
    fn eq(&self, other: &Proposal) -> bool {
        self.encoded == other.encoded
    }
}

impl Proposal {
    /// Encodes an entry.
    pub fn new(entry: &types::command::Entry) -> Proposal {
        Proposal::from_encoded(entry.encode_to_vec().into())
    }

    /// Creates a proposal on the leader, which then need not decode it.
    pub(crate) fn keeping(entry: types::command::Entry) -> Proposal {
        let encoded = entry.encode_to_vec().into();
        let unapplied = Some(Arc::new(Mutex::new(Some(entry))));
        Proposal { encoded, unapplied }
    }

    /// Creates a proposal from its encoded form, without decoding or copying it.
    pub fn from_encoded(encoded: Bytes) -> Proposal {
        Proposal {
            encoded,
            unapplied: None,
        }
    }

    /// Same as [`Proposal::decode`], but takes the decoded form from all clones.
    pub(crate) fn into_entry(self) -> Result<types::command::Entry, UndecodableProposal> {
        let kept = self
            .unapplied
            .as_ref()
            .and_then(|entry| entry.lock().ok()?.take());
        kept.map_or_else(|| self.decode(), Ok)
    }

    /// The encoded entry.
    pub fn encoded(&self) -> &Bytes {
        &self.encoded
    }

    /// Decodes the entry. Returns an error if the bytes are invalid or come from a newer,
    /// incompatible version.
    pub fn decode(&self) -> Result<types::command::Entry, UndecodableProposal> {
        let bytes = self.encoded.len();
        types::command::Entry::decode(self.encoded.clone())
            .map_err(|source| UndecodableProposal { bytes, source })
    }
}

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Proposal({} bytes)", self.encoded.len())
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.encoded.len())
    }
}

/// The result of applying an entry: one [`Outcome`] for each of its envelopes, in order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcomes(pub Vec<Outcome>);

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} outcomes", self.0.len())
    }
}

/// Receives the result of a proposal. It is called by the thread that applied the entry, so it must
/// not block.
pub struct OnComplete<T>(Box<dyn FnOnce(T) + Send + Sync>);

impl<T> OnComplete<T> {
    /// Passes the result to `receive`. If the core ends before it has a result, `receive` is
    /// dropped without a call.
    pub fn new(receive: impl FnOnce(T) + Send + Sync + 'static) -> OnComplete<T> {
        OnComplete(Box::new(receive))
    }
}

impl<T: 'static> Responder<TypeConfig, T> for OnComplete<T> {
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}
