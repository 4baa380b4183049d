//! The protocol between nodes.
//!
//! - [`messages`] defines the requests and responses, and [`path`] the names of the calls.
//! - [`auth`] authenticates callers.
//! - [`versions`] refuses nodes of releases that are too old.
//! - [`convert`] converts between messages and openraft's types.
//! - [`reread`] decodes arbitrary bytes, for fuzzing.
//!
//! `network` makes the calls, and `server` answers them.

pub mod auth;
pub mod messages;
pub mod versions;

pub(crate) mod convert;

mod reread;

use std::io;
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::Server;
use tonic::transport::server::Connected;

pub use reread::{MessageKind, reread};
pub use tonic::service::Routes;

/// Time between keep-alive pings on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of the response to a keep-alive ping.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Flow control window of one stream.
const STREAM_WINDOW_BYTES: u32 = 4 * 1024 * 1024;
/// Flow control window of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 * 1024 * 1024;

/// A gRPC server with the settings for calls between nodes. The listener should set `TCP_NODELAY`,
/// as [`tonic::transport::server::TcpIncoming::with_nodelay`] does.
pub fn server() -> Server {
    Server::builder()
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
}

/// A connection from another node, with or without TLS.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

impl Connected for Box<dyn Connection> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

/// Serves these connections with [`server`] until `stopped` is ready. This function is not generic,
/// so that tonic's server is compiled once, and in this crate, which is optimised in development.
pub fn serve(
    routes: Routes,
    connections: BoxStream<'static, Box<dyn Connection>>,
    stopped: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), tonic::transport::Error>> {
    let (server, incoming) = (server().add_routes(routes), connections.map(io::Result::Ok));
    Box::pin(server.serve_with_incoming_shutdown(incoming, stopped))
}

/// The names of the calls.
pub mod path {
    /// The caller and the called node prove that they know the cluster's secret.
    pub const HANDSHAKE: &str = "/duet.raft.v1.Raft/Handshake";
    /// Asks a node for its cluster and its id.
    pub const HELLO: &str = "/duet.raft.v1.Raft/Hello";
    /// A member announces its addresses, and asks whether it is still a member.
    pub const ANNOUNCE: &str = "/duet.raft.v1.Raft/Announce";
    /// The leader tells a node that it was removed.
    pub const FAREWELL: &str = "/duet.raft.v1.Raft/Farewell";
    /// The leader sends the cluster's addresses to a node that waits to join.
    pub const INVITE: &str = "/duet.raft.v1.Raft/Invite";
    /// A node asks to join the cluster.
    pub const JOIN: &str = "/duet.raft.v1.Raft/Join";
    /// A stream of log entries or of heartbeats.
    pub const APPEND: &str = "/duet.raft.v1.Raft/Append";
    /// A candidate asks for a vote.
    pub const VOTE: &str = "/duet.raft.v1.Raft/Vote";
    /// The leader asks a voter to take over.
    pub const TRANSFER: &str = "/duet.raft.v1.Raft/Transfer";
    /// Asks a follower which files of a snapshot it already has.
    pub const SNAPSHOT_OFFER: &str = "/duet.raft.v1.Raft/SnapshotOffer";
    /// A stream of the chunks of a snapshot. The response comes when the snapshot is installed.
    pub const SNAPSHOT: &str = "/duet.raft.v1.Raft/Snapshot";
    /// A stream of questions for the vote of a node and, if it leads, for its read index.
    pub const CONFIRM: &str = "/duet.raft.v1.Raft/Confirm";
    /// Asks a node for its status.
    pub const STATUS: &str = "/duet.raft.v1.Raft/Status";
}
