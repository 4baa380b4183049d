//! Authenticated connections to other nodes.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures::Stream;
use prost::Message;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::BinaryMetadataValue;
use tonic::transport::{self, Certificate, Channel, ClientTlsConfig, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;
use types::ids::{LogIndex, NodeId};
use types::limits::RPC_MESSAGE_MAX_BYTES;

use super::addresses::Addresses;
use super::failures::{Failures, is_tls_failure};
use crate::rpc::auth::{HandshakeRequest, HandshakeResponse, Identity, SESSION_KEY};
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::rpc::{path, versions};
use crate::tls::Tls;
use crate::type_config::LogId;

/// Timeout of a TCP connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of the handshake, after the connection is established.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between keep-alive pings on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of the response to a keep-alive ping.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout of the response to a keep-alive ping on [`Lane::Forward`]. It is longer, because an
/// overloaded runtime reads the response late, and closing the connection would lose the responses
/// to all forwarded requests.
const FORWARD_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// Flow control window of one stream.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Flow control window of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// The purpose of a connection. Each purpose has separate connections, so that small messages never
/// wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Lane {
    /// Log entries.
    Append,
    /// Heartbeats, votes, leadership transfer.
    Control,
    /// Snapshots.
    Snapshot,
    /// Read indexes, status, joining.
    Requests,
    /// Requests that the node forwards for its clients. These connections run on the runtime of
    /// their callers. Otherwise each request and each response would wait for a thread of another
    /// runtime.
    Forward,
    /// Chunks of files.
    Files,
}

/// The other nodes. Cheap to clone; all clones share their connections.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<PeersShared>,
}

struct PeersShared {
    identity: Identity,
    runtime: Handle,
    addresses: Addresses,
    failures: Failures,
    /// See [`Peers::reported_committed`].
    reported_committed: AtomicU64,
    /// See [`Peers::set_purge_target`].
    purge_target: AtomicU64,
    /// See [`Peer::pauses`].
    pauses: Arc<Semaphore>,
    channels: Mutex<BTreeMap<(NodeId, Lane), Link>>,
    sessions: Mutex<BTreeMap<NodeId, (String, Arc<SessionSlot>)>>,
}

#[derive(Clone)]
struct Link {
    address: String,
    /// The certificates of the connection. When they are replaced, a new connection is made.
    tls: Option<Arc<Tls>>,
    channel: Channel,
}

/// The session with one node at one address. It is created by a handshake before the first call.
#[derive(Default)]
struct SessionSlot {
    value: Mutex<Option<BinaryMetadataValue>>,
    /// Held during a handshake, so that concurrent calls share one.
    handshake: tokio::sync::Mutex<()>,
    /// True if a TLS failure was logged since the last successful handshake.
    warned: AtomicBool,
    /// True if the node was refused for its release since the last session, and that was logged.
    is_too_old: AtomicBool,
}

/// Another node at one address. Cheap to create and to clone. It connects at the first call.
#[derive(Clone)]
pub struct Peer {
    target: NodeId,
    /// Address of the node, for error messages.
    address: Arc<str>,
    channel: Channel,
    session: Arc<SessionSlot>,
    peers: Arc<PeersShared>,
}

impl Peers {
    /// Creates an empty set of connections. Their tasks will run on `runtime`, except for those of
    /// [`Lane::Forward`].
    pub fn new(identity: Identity, runtime: Handle) -> Peers {
        let (channels, sessions) = (Mutex::default(), Mutex::default());
        Peers {
            shared: Arc::new(PeersShared {
                identity,
                runtime,
                addresses: Addresses::default(),
                failures: Failures::default(),
                reported_committed: AtomicU64::new(0),
                purge_target: AtomicU64::new(0),
                pauses: Arc::new(Semaphore::new(1)),
                channels,
                sessions,
            }),
        }
    }

    /// Returns the node `target` at `address` (`host:port`), without connecting yet. If `target` is
    /// 0, any node at the address is accepted. Fails if the address is invalid.
    pub fn peer(&self, target: NodeId, address: &str, lane: Lane) -> Result<Peer, Status> {
        let channel = self.channel(target, address, lane)?;
        let mut sessions = lock(&self.shared.sessions);
        let slot = sessions
            .entry(target)
            .and_modify(|(known, slot)| {
                if known != address {
                    (*known, *slot) = (address.to_owned(), Arc::default());
                }
            })
            .or_insert_with(|| (address.to_owned(), Arc::default()));
        let session = slot.1.clone();
        Ok(Peer {
            target,
            address: address.into(),
            channel,
            session,
            peers: self.shared.clone(),
        })
    }

    /// The current addresses of the nodes.
    pub(crate) fn addresses(&self) -> &Addresses {
        &self.shared.addresses
    }

    /// Closes the connections to all other nodes once their calls have ended. Those to a removed
    /// node would otherwise stay open for ever, if its replacement listens at the same address.
    pub(crate) fn keep_only(&self, is_member: impl Fn(NodeId) -> bool) {
        lock(&self.shared.channels).retain(|(node_id, _), _| is_member(*node_id));
        lock(&self.shared.sessions).retain(|node_id, _| is_member(*node_id));
    }

    /// Returns true if a connection to the node is kept.
    #[cfg(test)]
    pub(crate) fn has_link(&self, node_id: NodeId) -> bool {
        let channels = lock(&self.shared.channels);
        channels.keys().any(|(target, _)| *target == node_id)
    }

    /// The reasons why nodes have not responded to status requests.
    pub(crate) fn failures(&self) -> &Failures {
        &self.shared.failures
    }

    /// Returns true if the connections use TLS.
    pub(crate) fn has_tls(&self) -> bool {
        self.shared.identity.secret.tls().is_some()
    }

    /// Must be called before this node, as the leader, reports to another node that the entry is
    /// committed.
    pub(super) fn report_committed(&self, entry: Option<&LogId>) {
        let index = entry.map_or(0, |entry| entry.index);
        let reported = &self.shared.reported_committed;
        reported.fetch_max(index, Ordering::SeqCst);
    }

    /// Index of the last entry that this node, as the leader, has reported as committed to any
    /// other node. The others apply no later entry. 0 if there is none.
    pub(crate) fn reported_committed(&self) -> LogIndex {
        self.shared.reported_committed.load(Ordering::SeqCst)
    }

    /// Records that the core was told to purge the log up to this entry.
    pub(crate) fn set_purge_target(&self, index: LogIndex) {
        self.shared.purge_target.fetch_max(index, Ordering::SeqCst);
    }

    /// The last entry that the core was told to purge; 0 if there is none.
    pub(super) fn purge_target(&self) -> LogIndex {
        self.shared.purge_target.load(Ordering::SeqCst)
    }

    fn channel(&self, target: NodeId, address: &str, lane: Lane) -> Result<Channel, Status> {
        let tls = self.shared.identity.secret.tls();
        let mut channels = lock(&self.shared.channels);
        if let Some(link) = channels.get(&(target, lane))
            && link.address == address
            && same(link.tls.as_ref(), tls.as_ref())
        {
            return Ok(link.channel.clone());
        }
        let scheme = tls.as_ref().map_or("http", |_| "https");
        let invalid = |error: tonic::transport::Error| {
            Status::invalid_argument(format!("address {address}: {}", chain(&error)))
        };
        let mut endpoint =
            Endpoint::from_shared(format!("{scheme}://{address}")).map_err(invalid)?;
        if let Some(tls) = &tls {
            endpoint = endpoint.tls_config(client_tls(tls)).map_err(invalid)?;
        }
        let (runtime, keep_alive_timeout) = match lane {
            Lane::Forward => (None, FORWARD_KEEP_ALIVE_TIMEOUT),
            _ => (Some(&self.shared.runtime), KEEP_ALIVE_TIMEOUT),
        };
        let endpoint = endpoint
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(keep_alive_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let _on_our_runtime = runtime.map(Handle::enter);
        let channel = connect_lazily(&endpoint, self.shared.identity.node_id, address);
        let link = Link {
            address: address.to_owned(),
            tls,
            channel: channel.clone(),
        };
        channels.insert((target, lane), link);
        Ok(channel)
    }
}

impl Peer {
    /// Returns the one permit with which an append stream of this node can pause.
    pub(super) fn pauses(&self) -> Arc<Semaphore> {
        Arc::clone(&self.peers.pauses)
    }
    /// The node's id.
    pub fn node_id(&self) -> NodeId {
        self.target
    }

    /// Makes a handshake, unless there is a session. Fails if the node's release is too old.
    pub(crate) async fn connect(&self) -> Result<(), Status> {
        self.session().await.map(drop)
    }

    /// Sends a request and returns the response, within `timeout`. Repeats the handshake if the
    /// node has restarted meanwhile.
    pub async fn unary<Q, A>(
        &self,
        path: &'static str,
        question: Q,
        timeout: Duration,
    ) -> Result<A, Status>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let call = async {
            let first = self.unary_once(path, question.clone()).await;
            match first {
                Err(status) if status.code() == Code::Unauthenticated => {
                    self.unary_once(path, question).await
                }
                other => other,
            }
        };
        tokio::time::timeout(timeout, call)
            .await
            .unwrap_or_else(|_| Err(timed_out(timeout)))
    }

    async fn unary_once<Q, A>(&self, path: &'static str, question: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let request = self.proven(question).await?;
        let mut grpc = self.grpc().await?;
        let codec = ProstCodec::<Q, A>::default();
        let answer = grpc
            .unary(request, PathAndQuery::from_static(path), codec)
            .await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| self.failed(status))
    }

    /// Opens a stream of requests and a stream of responses, within `timeout`.
    pub async fn streaming<Q, A>(
        &self,
        path: &'static str,
        questions: impl Stream<Item = Q> + Send + 'static,
        timeout: Duration,
    ) -> Result<Streaming<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let open = async {
            let request = self.proven(questions).await?;
            let mut grpc = self.grpc().await?;
            let codec = ProstCodec::<Q, A>::default();
            let answers = grpc
                .streaming(request, PathAndQuery::from_static(path), codec)
                .await;
            answers
                .map(tonic::Response::into_inner)
                .map_err(|status| self.failed(status))
        };
        tokio::time::timeout(timeout, open)
            .await
            .unwrap_or_else(|_| Err(timed_out(timeout)))
    }

    /// Sends a stream of requests, and returns the response at its end.
    pub async fn client_streaming<Q, A>(
        &self,
        path: &'static str,
        questions: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let request = self.proven(questions).await?;
        let mut grpc = self.grpc().await?;
        let codec = ProstCodec::<Q, A>::default();
        let answer = grpc
            .client_streaming(request, PathAndQuery::from_static(path), codec)
            .await;
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| self.failed(status))
    }

    /// Must be called with the error of a stream. If the node has restarted, the session is
    /// dropped, and the next call repeats the handshake.
    pub fn observe(&self, status: &Status) {
        if status.code() == Code::Unauthenticated {
            *lock(&self.session.value) = None;
        }
    }

    fn failed(&self, status: Status) -> Status {
        self.observe(&status);
        self.with_cause(status)
    }

    async fn proven<T>(&self, message: T) -> Result<Request<T>, Status> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert_bin(SESSION_KEY, self.session().await?);
        Ok(request)
    }

    async fn session(&self) -> Result<BinaryMetadataValue, Status> {
        if let Some(value) = lock(&self.session.value).clone() {
            return Ok(value);
        }
        // Use a separate task, so that the handshake continues if this call times out. Otherwise
        // every heartbeat would start it again.
        let peer = self.clone();
        self.peers
            .runtime
            .spawn(async move { peer.handshake().await })
            .await
            .unwrap_or_else(|error| Err(Status::internal(error.to_string())))
    }

    async fn handshake(&self) -> Result<BinaryMetadataValue, Status> {
        let _turn = self.session.handshake.lock().await;
        if let Some(value) = lock(&self.session.value).clone() {
            return Ok(value);
        }
        let identity = &self.peers.identity;
        let request = identity.handshake(self.target);
        let ask = async {
            let mut grpc = self.grpc().await?;
            let codec = ProstCodec::<HandshakeRequest, HandshakeResponse>::default();
            let path = PathAndQuery::from_static(path::HANDSHAKE);
            grpc.unary(Request::new(request.clone()), path, codec).await
        };
        let answer = tokio::time::timeout(HANDSHAKE_TIMEOUT, ask).await;
        let answer = answer.unwrap_or_else(|_| Err(timed_out(HANDSHAKE_TIMEOUT)));
        let response = answer
            .map_err(|status| self.with_cause(status))?
            .into_inner();
        self.session.warned.store(false, Ordering::Relaxed);
        let apply_version = response.apply_version;
        let value = identity.session(request, response).map_err(|error| {
            tracing::warn!(target_node = self.target, %error, "handshake failed");
            Status::failed_precondition(error.to_string())
        })?;
        // A session with any node at an address serves only joins and announcements.
        if self.target != 0 {
            self.check_release(apply_version, &value).await?;
        }
        *lock(&self.session.value) = Some(value.clone());
        Ok(value)
    }

    /// Refuses a node whose release is too old. `named` is the version of apply in its handshake.
    /// The result holds as long as the session, which ends with the node's process.
    async fn check_release(&self, named: u32, session: &BinaryMetadataValue) -> Result<(), Status> {
        let apply_version = match named {
            0 => self.status_in(session).await?.apply_version,
            named => named,
        };
        let checked = versions::check(&format!("node {}", self.target), apply_version);
        let is_too_old = &self.session.is_too_old;
        let is_logged = is_too_old.swap(checked.is_err(), Ordering::Relaxed);
        checked.map_err(|refusal| {
            if !is_logged {
                versions::log_refusal(&refusal);
            }
            Status::failed_precondition(refusal)
        })
    }

    /// Asks for the node's status, in a session that other calls cannot use yet.
    async fn status_in(&self, session: &BinaryMetadataValue) -> Result<StatusResponse, Status> {
        let mut request = Request::new(StatusRequest::default());
        request
            .metadata_mut()
            .insert_bin(SESSION_KEY, session.clone());
        let ask = async {
            let mut grpc = self.grpc().await?;
            let codec = ProstCodec::<StatusRequest, StatusResponse>::default();
            grpc.unary(request, PathAndQuery::from_static(path::STATUS), codec)
                .await
        };
        let answer = tokio::time::timeout(HANDSHAKE_TIMEOUT, ask).await;
        let answer = answer.unwrap_or_else(|_| Err(timed_out(HANDSHAKE_TIMEOUT)));
        answer
            .map(tonic::Response::into_inner)
            .map_err(|status| self.with_cause(status))
    }

    /// Adds the cause of a connection failure, which tonic leaves out of the message.
    fn with_cause(&self, status: Status) -> Status {
        match std::error::Error::source(&status) {
            Some(source) => self.connection_error(status.code(), chain(source)),
            // A status from the other node has no further cause.
            None => status,
        }
    }

    /// Creates the status of a failed connection. TLS failures get a final status, since another
    /// attempt would fail too. They are logged once until the next successful handshake.
    fn connection_error(&self, code: Code, cause: String) -> Status {
        if !is_tls_failure(&cause) {
            return Status::new(code, cause);
        }
        let (target, address) = (self.target, &self.address);
        if !self.session.warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(target_node = target, %address, %cause, "TLS connection failed");
        }
        Status::failed_precondition(format!("TLS connection to {address} failed: {cause}"))
    }

    async fn grpc(&self) -> Result<Grpc<Channel>, Status> {
        let mut grpc = Grpc::new(self.channel.clone())
            .max_decoding_message_size(RPC_MESSAGE_MAX_BYTES)
            .max_encoding_message_size(RPC_MESSAGE_MAX_BYTES);
        grpc.ready()
            .await
            .map_err(|error| self.connection_error(Code::Unavailable, chain(&error)))?;
        Ok(grpc)
    }
}

/// Returns true if both are the same certificates.
fn same(one: Option<&Arc<Tls>>, other: Option<&Arc<Tls>>) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => Arc::ptr_eq(one, other),
        (None, None) => true,
        _ => false,
    }
}

#[cfg(not(test))]
fn connect_lazily(endpoint: &Endpoint, _: NodeId, _: &str) -> Channel {
    endpoint.connect_lazy()
}

/// Uses in-memory pipes for the nodes of a simulation.
#[cfg(test)]
fn connect_lazily(endpoint: &Endpoint, from: NodeId, address: &str) -> Channel {
    match crate::simulation::connector(from, address) {
        Some(connector) => endpoint.connect_with_connector_lazy(connector),
        None => endpoint.connect_lazy(),
    }
}

/// The settings for mutual TLS. This node presents its certificate. The other node must present a
/// certificate that names the host in its address and was signed by one of the cluster's
/// authorities.
fn client_tls(tls: &Tls) -> ClientTlsConfig {
    ClientTlsConfig::new()
        .identity(transport::Identity::from_pem(&tls.certificate, &tls.key))
        .ca_certificate(Certificate::from_pem(&tls.authorities))
        .timeout(HANDSHAKE_TIMEOUT)
}

/// Joins the messages of an error and its causes, without repetitions.
fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(cause) = next {
        let message = cause.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        next = cause.source();
    }
    text
}

fn timed_out(timeout: Duration) -> Status {
    Status::deadline_exceeded(format!("no response within {timeout:?}"))
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    // Poisoning can be ignored, because each value is changed in one step.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
