//! Authenticates calls between nodes. Both nodes prove that they know the cluster's secret. The
//! caller also names its cluster, its own id and the id of the node that it wants to reach.
//!
//! ```text
//! caller                                             called
//!   cluster, from, to, caller nonce             →
//!                                               ←    called nonce, ticket, proof("called")
//!   every RPC: all of the above, proof("caller") →
//! ```
//! A proof is an HMAC-SHA256 over a label, the cluster, both node ids and both nonces. Its key is
//! the secret, which is never sent. A proof is valid only for one pair of nodes, one direction and
//! one cluster.
//!
//! The ticket is an HMAC with a key that the called process created when it started. With it, the
//! process recognises its own nonce without storing it, so callers that prove nothing cost no
//! memory. After a restart, all earlier tickets are invalid.
//!
//! This protects against:
//! - callers and called nodes that do not know the secret;
//! - an address that leads to another cluster or another node than expected;
//! - replay of calls that were recorded before the called process started.
//!
//! It does not protect against an attacker who can read or change the traffic. Such an attacker can
//! reuse a recorded session until the called process restarts. Use mutual TLS in networks that are
//! not trusted. A weak secret can be guessed offline from one recorded handshake, so use a long
//! random one.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use hmac::{Hmac, KeyInit, Mac};
use prost::Message;
use sha2::Sha256;
use tonic::Status;
use tonic::metadata::{BinaryMetadataValue, MetadataMap};
use types::command::APPLY_VERSION;
use types::ids::NodeId;

use crate::options::Secret;

/// Name of the metadata entry with the session. Every call except the handshake needs it.
pub const SESSION_KEY: &str = "duet-session-bin";
/// Length of a nonce, in bytes.
const NONCE_BYTES: usize = 16;
/// Maximum length of a cluster's name, in bytes. The names are ULIDs.
const CLUSTER_ID_MAX_BYTES: usize = 64;
/// Maximum size of a handshake request, which a node accepts from any caller.
pub(crate) const HANDSHAKE_MAX_BYTES: usize = 4 * 1024;
/// Maximum number of different refusals of authenticated callers that are logged.
const LOGGED_REFUSALS_MAX: usize = 64;

const LABEL_CALLED: &[u8] = b"duet called v1";
const LABEL_CALLER: &[u8] = b"duet caller v1";
const LABEL_TICKET: &[u8] = b"duet ticket v1";

/// The first message between two nodes.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HandshakeRequest {
    /// The caller's cluster. Empty if it has not joined one.
    #[prost(string, tag = "1")]
    pub cluster_id: String,
    /// The caller's node id. 0 if it has none yet.
    #[prost(uint64, tag = "2")]
    pub from: NodeId,
    /// Id of the node that the caller wants to reach. 0 for any node at the address.
    #[prost(uint64, tag = "3")]
    pub to: NodeId,
    /// Random bytes of the caller.
    #[prost(bytes = "bytes", tag = "4")]
    pub caller_nonce: Bytes,
    /// The highest version of apply that the caller supports. 0 up to release 27dd1a1a.
    #[prost(uint32, tag = "5")]
    pub apply_version: u32,
}

/// The response to [`HandshakeRequest`].
#[derive(Clone, PartialEq, Eq, Message)]
pub struct HandshakeResponse {
    /// Random bytes of the called node.
    #[prost(bytes = "bytes", tag = "1")]
    pub called_nonce: Bytes,
    /// Lets the called process recognise its nonce.
    #[prost(bytes = "bytes", tag = "2")]
    pub ticket: Bytes,
    /// Proves that the called node knows the secret.
    #[prost(bytes = "bytes", tag = "3")]
    pub proof: Bytes,
    /// The highest version of apply that the called node supports. 0 up to release 27dd1a1a.
    #[prost(uint32, tag = "4")]
    pub apply_version: u32,
}

/// The session that every call carries in its metadata.
#[derive(Clone, PartialEq, Eq, Message)]
struct Session {
    #[prost(message, required, tag = "1")]
    request: HandshakeRequest,
    #[prost(bytes = "bytes", tag = "2")]
    called_nonce: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    ticket: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    proof: Bytes,
}

/// The identity that this node presents when it calls other nodes.
#[derive(Clone, Debug)]
pub struct Identity {
    /// The node's cluster. Empty if it has not joined one.
    pub cluster_id: String,
    /// The node's id. 0 if it has none yet.
    pub node_id: NodeId,
    /// The cluster's secret.
    pub secret: Secret,
}

/// The called node did not prove that it knows the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the called node does not know the cluster's secret")]
pub struct NotProven;

impl Identity {
    /// Creates a handshake request for node `to`, or for any node if `to` is 0.
    pub fn handshake(&self, to: NodeId) -> HandshakeRequest {
        HandshakeRequest {
            cluster_id: self.cluster_id.clone(),
            from: self.node_id,
            to,
            caller_nonce: nonce(),
            apply_version: APPLY_VERSION,
        }
    }

    /// Creates the session from a completed handshake. Calls carry it under [`SESSION_KEY`].
    pub fn session(
        &self,
        request: HandshakeRequest,
        response: HandshakeResponse,
    ) -> Result<BinaryMetadataValue, NotProven> {
        let called = mac(
            self.secret.as_bytes(),
            LABEL_CALLED,
            &request,
            &response.called_nonce,
        );
        called
            .verify_slice(&response.proof)
            .map_err(|_| NotProven)?;
        let caller = mac(
            self.secret.as_bytes(),
            LABEL_CALLER,
            &request,
            &response.called_nonce,
        );
        let session = Session {
            // Only the handshake checks the version, and the proofs do not cover it.
            request: HandshakeRequest {
                apply_version: 0,
                ..request
            },
            called_nonce: response.called_nonce,
            ticket: response.ticket,
            proof: Bytes::copy_from_slice(&caller.finalize().into_bytes()),
        };
        Ok(BinaryMetadataValue::from_bytes(&session.encode_to_vec()))
    }
}

/// Authenticates the callers of this node. Cheap to clone.
///
/// A caller must know the secret, belong to this node's cluster or to none, and want to reach this
/// node.
#[derive(Clone)]
pub struct Authenticator {
    shared: Arc<Shared>,
}

struct Shared {
    secret: Secret,
    /// Signs tickets. Created when the process started.
    process_key: [u8; 32],
    /// Cluster and id of this node. None until it has joined a cluster.
    identity: Mutex<Option<(String, NodeId)>>,
    /// Refusals of authenticated callers that were logged.
    logged: Mutex<BTreeSet<(NodeId, String)>>,
    /// Refusals of other callers that were logged. They are separate, so that such callers cannot
    /// fill `logged`, and they contain no text from the caller.
    logged_unproven: Mutex<BTreeSet<&'static str>>,
}

impl Authenticator {
    /// Creates the authenticator of a node that has not joined a cluster.
    pub fn new(secret: Secret) -> Authenticator {
        Authenticator {
            shared: Arc::new(Shared {
                secret,
                process_key: rand::random(),
                identity: Mutex::new(None),
                logged: Mutex::new(BTreeSet::new()),
                logged_unproven: Mutex::new(BTreeSet::new()),
            }),
        }
    }

    /// Sets the cluster and the id of this node, once it has joined.
    pub fn set_identity(&self, cluster_id: impl Into<String>, node_id: NodeId) {
        *lock(&self.shared.identity) = Some((cluster_id.into(), node_id));
    }

    /// Cluster and id of this node. None until it has joined a cluster.
    pub fn identity(&self) -> Option<(String, NodeId)> {
        lock(&self.shared.identity).clone()
    }

    /// Answers a handshake request.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` for a malformed request. `FAILED_PRECONDITION` if the caller names
    /// another cluster or another node.
    pub fn handshake(&self, request: &HandshakeRequest) -> Result<HandshakeResponse, Status> {
        if request.cluster_id.len() > CLUSTER_ID_MAX_BYTES
            || request.caller_nonce.len() != NONCE_BYTES
        {
            self.log_unproven("malformed handshake");
            return Err(Status::invalid_argument("malformed handshake"));
        }
        if let Some(refusal) = self.refusal(request) {
            self.log_unproven(refusal.kind);
            return Err(Status::failed_precondition(refusal.message));
        }
        let called_nonce = nonce();
        let secret = self.shared.secret.as_bytes();
        let proof = mac(secret, LABEL_CALLED, request, &called_nonce);
        let ticket = mac(
            &self.shared.process_key,
            LABEL_TICKET,
            request,
            &called_nonce,
        );
        Ok(HandshakeResponse {
            proof: Bytes::copy_from_slice(&proof.finalize().into_bytes()),
            ticket: Bytes::copy_from_slice(&ticket.finalize().into_bytes()),
            called_nonce,
            apply_version: APPLY_VERSION,
        })
    }

    /// Authenticates a call by its metadata, and returns the caller's node id. That is 0 for a
    /// node that has not joined a cluster.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` without a valid session, or with one from before this process started; the
    /// caller should repeat the handshake. `FAILED_PRECONDITION` if the caller names another
    /// cluster or another node.
    pub fn check(&self, metadata: &MetadataMap) -> Result<NodeId, Status> {
        Ok(self.verify(metadata)?.from)
    }

    /// Like [`Authenticator::check`], but accepts only nodes of this cluster that name this node as
    /// the one that they want to reach.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for other callers.
    pub fn check_member(&self, metadata: &MetadataMap) -> Result<NodeId, Status> {
        let request = self.verify(metadata)?;
        if request.from == 0 {
            return Err(not_joined());
        }
        if request.to == 0 {
            return Err(Status::permission_denied(
                "the caller does not name the node that it wants to reach",
            ));
        }
        Ok(request.from)
    }

    /// Like [`Authenticator::check`], but accepts only nodes of this cluster. They need not name
    /// the node that they want to reach.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` for other callers.
    pub fn check_same_cluster(&self, metadata: &MetadataMap) -> Result<NodeId, Status> {
        match self.check(metadata)? {
            0 => Err(not_joined()),
            node_id => Ok(node_id),
        }
    }

    /// Verifies the session in the metadata, and returns its handshake request.
    fn verify(&self, metadata: &MetadataMap) -> Result<HandshakeRequest, Status> {
        let session = metadata
            .get_bin(SESSION_KEY)
            .and_then(|value| value.to_bytes().ok())
            .and_then(|bytes| Session::decode(bytes).ok())
            .ok_or_else(|| Status::unauthenticated("the call has no session"))?;
        let request = session.request;
        mac(
            &self.shared.process_key,
            LABEL_TICKET,
            &request,
            &session.called_nonce,
        )
        .verify_slice(&session.ticket)
        .map_err(|_| Status::unauthenticated("the session was not created by this process"))?;
        let secret = self.shared.secret.as_bytes();
        if mac(secret, LABEL_CALLER, &request, &session.called_nonce)
            .verify_slice(&session.proof)
            .is_err()
        {
            self.log_unproven("wrong cluster secret");
            return Err(Status::unauthenticated("wrong cluster secret"));
        }
        if let Some(refusal) = self.refusal(&request) {
            self.log_once(request.from, &refusal.message);
            return Err(Status::failed_precondition(refusal.message));
        }
        Ok(request)
    }

    /// Checks the cluster and the node ids that a request names, and returns the reason to refuse
    /// it, if there is one. The caller need not have proven its identity yet.
    fn refusal(&self, request: &HandshakeRequest) -> Option<Refusal> {
        // A node without a cluster accepts all callers, but answers only hello requests and
        // invitations.
        let (cluster_id, node_id) = self.identity()?;
        let (kind, message) = if request.from != 0 && request.cluster_id != cluster_id {
            let message = format!("this is cluster {cluster_id}, not {}", request.cluster_id);
            ("wrong cluster", message)
        } else if request.to != 0 && request.to != node_id {
            let message = format!("this is node {node_id}, not {}", request.to);
            ("wrong node", message)
        } else if request.from == node_id {
            (
                "duplicate node id",
                format!("this node and the caller have the same id, {node_id}"),
            )
        } else {
            return None;
        };
        Some(Refusal { kind, message })
    }

    fn log_once(&self, from: NodeId, refusal: &str) {
        let mut logged = lock(&self.shared.logged);
        if logged.len() < LOGGED_REFUSALS_MAX && logged.insert((from, refusal.to_owned())) {
            tracing::warn!(from, refusal, "refused a call from another node");
        }
    }

    /// Logs each kind of refusal once.
    fn log_unproven(&self, kind: &'static str) {
        if lock(&self.shared.logged_unproven).insert(kind) {
            tracing::warn!(reason = kind, "refused an unauthenticated caller");
        }
    }
}

fn not_joined() -> Status {
    Status::permission_denied("the caller has not joined a cluster yet")
}

/// The reason why a caller is refused.
struct Refusal {
    /// A short reason that contains no text from the caller.
    kind: &'static str,
    /// The error message for the caller.
    message: String,
}

fn mac(key: &[u8], label: &[u8], request: &HandshakeRequest, called_nonce: &[u8]) -> Hmac<Sha256> {
    let mut mac =
        <Hmac<Sha256> as KeyInit>::new_from_slice(key).expect("HMAC takes a key of any length");
    let numbers = [request.from.to_be_bytes(), request.to.to_be_bytes()].concat();
    let fields = [
        label,
        request.cluster_id.as_bytes(),
        &numbers,
        &request.caller_nonce,
        called_nonce,
    ];
    for field in fields {
        mac.update(&(field.len() as u64).to_be_bytes());
        mac.update(field);
    }
    mac
}

fn nonce() -> Bytes {
    Bytes::copy_from_slice(&rand::random::<[u8; NONCE_BYTES]>())
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // Poisoning can be ignored, because each value is changed in one step.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn identity(cluster_id: &str, node_id: NodeId, secret: &str) -> Identity {
        Identity {
            cluster_id: cluster_id.into(),
            node_id,
            secret: Secret::new(secret),
        }
    }

    fn authenticator(cluster_id: &str, node_id: NodeId, secret: &str) -> Authenticator {
        let authenticator = Authenticator::new(Secret::new(secret));
        authenticator.set_identity(cluster_id, node_id);
        authenticator
    }

    fn metadata(identity: &Identity, to: NodeId, called: &Authenticator) -> MetadataMap {
        let request = identity.handshake(to);
        let response = called.handshake(&request).unwrap();
        let mut metadata = MetadataMap::new();
        metadata.insert_bin(SESSION_KEY, identity.session(request, response).unwrap());
        metadata
    }

    #[test]
    fn a_caller_with_the_secret_and_the_right_target_is_accepted() {
        let (one, two) = (identity("c", 1, "s"), authenticator("c", 2, "s"));
        assert_eq!(two.check_member(&metadata(&one, 2, &two)).unwrap(), 1);
        let not_joined = identity("", 0, "s");
        let asking = metadata(&not_joined, 0, &two);
        assert_eq!(two.check(&asking).unwrap(), 0);
        assert_eq!(
            two.check_member(&asking).unwrap_err().code(),
            Code::PermissionDenied
        );
    }

    #[test]
    fn another_cluster_and_another_node_are_refused() {
        let two = authenticator("c", 2, "s");
        for request in [
            identity("other", 1, "s").handshake(2),
            identity("c", 1, "s").handshake(3),
            identity("c", 2, "s").handshake(2),
        ] {
            assert_eq!(
                two.handshake(&request).unwrap_err().code(),
                Code::FailedPrecondition
            );
        }
    }

    #[test]
    fn a_member_must_name_the_node_that_it_wants_to_reach() {
        let (one, two) = (identity("c", 1, "s"), authenticator("c", 2, "s"));
        let unaddressed = metadata(&one, 0, &two);
        assert!(
            two.check(&unaddressed).is_ok(),
            "a hello request needs no target"
        );
        let caller = two.check_same_cluster(&unaddressed).unwrap();
        assert_eq!(caller, 1, "an announcement needs no target");
        let not_joined = metadata(&identity("", 0, "s"), 0, &two);
        assert_eq!(
            two.check_same_cluster(&not_joined).unwrap_err().code(),
            Code::PermissionDenied
        );
        assert_eq!(
            two.check_member(&unaddressed).unwrap_err().code(),
            Code::PermissionDenied
        );
    }

    #[test]
    fn unauthenticated_callers_cost_no_memory_and_cannot_suppress_log_lines() {
        let two = authenticator("c", 2, "s");
        let good = identity("other", 1, "s").handshake(2);
        for request in [
            HandshakeRequest {
                cluster_id: "x".repeat(CLUSTER_ID_MAX_BYTES + 1),
                ..good.clone()
            },
            HandshakeRequest {
                caller_nonce: Bytes::from_static(&[0; NONCE_BYTES + 1]),
                ..good.clone()
            },
            HandshakeRequest {
                caller_nonce: Bytes::new(),
                ..good.clone()
            },
        ] {
            assert_eq!(
                two.handshake(&request).unwrap_err().code(),
                Code::InvalidArgument
            );
        }
        for from in 3..1000 {
            let request = HandshakeRequest {
                cluster_id: format!("cluster {from}"),
                from,
                ..good.clone()
            };
            two.handshake(&request).unwrap_err();
        }
        assert!(lock(&two.shared.logged).is_empty());
        assert_eq!(lock(&two.shared.logged_unproven).len(), 2);
    }

    #[test]
    fn both_sides_detect_a_wrong_secret() {
        let (one, two) = (identity("c", 1, "wrong"), authenticator("c", 2, "s"));
        let request = one.handshake(2);
        let response = two.handshake(&request).unwrap();
        assert_eq!(
            one.session(request.clone(), response.clone()),
            Err(NotProven)
        );
        // A caller that ignores the wrong proof of the called node is refused too.
        let session = Session {
            request,
            called_nonce: response.called_nonce,
            ticket: response.ticket,
            proof: response.proof,
        };
        let mut metadata = MetadataMap::new();
        let value = BinaryMetadataValue::from_bytes(&session.encode_to_vec());
        metadata.insert_bin(SESSION_KEY, value);
        assert_eq!(
            two.check(&metadata).unwrap_err().code(),
            Code::Unauthenticated
        );
    }

    #[test]
    fn a_session_is_bound_to_one_process_and_to_its_content() {
        let (one, two) = (identity("c", 1, "s"), authenticator("c", 2, "s"));
        let good = metadata(&one, 2, &two);
        let restarted = authenticator("c", 2, "s");
        assert_eq!(
            restarted.check(&good).unwrap_err().code(),
            Code::Unauthenticated
        );
        assert_eq!(
            two.check(&MetadataMap::new()).unwrap_err().code(),
            Code::Unauthenticated
        );
        let bytes = good.get_bin(SESSION_KEY).unwrap().to_bytes().unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut forged = bytes.to_vec();
            forged[bit / 8] ^= 1 << (bit % 8);
            let mut metadata = MetadataMap::new();
            metadata.insert_bin(SESSION_KEY, BinaryMetadataValue::from_bytes(&forged));
            assert!(two.check(&metadata).is_err(), "bit {bit}");
        }
    }
}
