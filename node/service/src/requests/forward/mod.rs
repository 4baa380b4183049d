//! Forwards calls to the leader over one long-lived stream per node.
//!
//! Unary RPCs would cost twice the CPU time. On the stream, calls have ids, and their responses
//! arrive in any order. If a client disconnects, its call is cancelled at the leader. If the stream
//! breaks, its in-flight calls end with [`ForwardError::Lost`], because they may have been applied.

mod frames;
mod server;
mod stream;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raft::network::peers::{Lane, Peers};
use types::ids::NodeId;

use self::frames::{ForwardedCall, Response};
use self::stream::{IfOrphaned, Stream};
use crate::limits::{FORWARD_MARGIN_MAX_MS, FORWARD_MARGIN_PERCENT};
use crate::requests::call::{Call, Caller, Reply};
use crate::requests::operations;

pub use self::server::{Forwarded, service};

/// The generated gRPC server.
#[expect(
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod wire {
    include!(concat!(env!("OUT_DIR"), "/duet.node.v1.Forward.rs"));
}

/// Reason why a forwarded call has no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardError {
    /// The call never left this node.
    NotSent,
    /// The other node does not lead, and it has done nothing.
    NotLeader,
    /// Too many calls are waiting. This one never left this node.
    Overloaded,
    /// The stream broke after the call was sent.
    Lost,
    /// The deadline passed after the call was sent.
    Late,
}

/// The stream to each node, with the address that it is connected to.
type Streams = HashMap<NodeId, (String, Arc<Stream>)>;

/// Forwards calls. Clones are cheap.
#[derive(Clone)]
pub struct Forwarder {
    peers: Peers,
    streams: Arc<Mutex<Streams>>,
}

impl Forwarder {
    /// Creates a forwarder that uses these authenticated connections.
    pub fn new(peers: Peers) -> Forwarder {
        Forwarder {
            peers,
            streams: Arc::default(),
        }
    }

    /// Forwards `call` to the node at `rpc`. Dropping the returned future cancels the call there.
    /// If the response has been sent by then, `if_orphaned` gets it.
    pub async fn call(
        &self,
        node: NodeId,
        rpc: &str,
        call: &Call,
        if_orphaned: impl FnOnce(Reply) + Send + 'static,
    ) -> Result<Reply, ForwardError> {
        let stream = self.stream(node, rpc).ok_or(ForwardError::NotSent)?;
        let remaining = call.deadline.at().saturating_duration_since(Instant::now());
        // End the call early at the leader, which knows whether anything was proposed, so that its
        // response arrives before the deadline.
        let margin_max = Duration::from_millis(FORWARD_MARGIN_MAX_MS);
        let margin = (remaining * FORWARD_MARGIN_PERCENT / 100).min(margin_max);
        let remaining = remaining - margin;
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let forwarded = ForwardedCall {
            id: 0,
            operation: operations::number_of(call),
            user: call
                .caller
                .as_ref()
                .map(|c| c.user.clone())
                .unwrap_or_default()
                .into(),
            issued_at: call.caller.as_ref().map_or(0, |c| c.issued_at),
            credentials: call.caller.as_ref().and_then(|c| Some(c.credentials?.hash)),
            login: call.caller.as_ref().and_then(Caller::login),
            claims: (call.caller.as_ref())
                .and_then(|c| Some(c.claims.as_ref()?.as_str().to_owned())),
            ip: call
                .caller
                .as_ref()
                .and_then(|c| c.ip)
                .or(call.client)
                .map(|ip| ip.to_string())
                .unwrap_or_default(),
            remaining_ms: ms(remaining),
            extension_ms: ms(call.deadline.latest() - call.deadline.at()),
            stall_timeout_ms: call.deadline.stall_timeout().map_or(0, ms),
            min_index: call.min_index,
            idempotency_key: call.idempotency_key.clone().unwrap_or_default(),
            traceparent: call.traceparent.as_ref().map(|t| t.as_str().to_owned()),
            transaction: call.session.transaction.clone().unwrap_or_default(),
            session: call.session.locks.clone().unwrap_or_default(),
            temporary: call.session.temporary.clone().unwrap_or_default(),
            time_zone: call.session.time_zone.clone().unwrap_or_default(),
            numbers: call.session.numbers.clone(),
            backend_pid: call.session.backend_pid,
            continues_statement: call.session.continues_statement,
            schemas: call.session.schemas.clone(),
            settings: BTreeMap::clone(&call.session.settings),
            files: call.files.clone(),
            body: call.encoded_body(),
            request: Bytes::copy_from_slice(&call.request),
            term: call.term,
            lost_after: call.lost_after,
            wait_ms: call
                .wait_until
                .map(|until| ms(until.saturating_duration_since(Instant::now()))),
        };
        let if_orphaned: IfOrphaned = Box::new(move |response| {
            if let Ok(reply) = reply_of(response) {
                if_orphaned(reply);
            }
        });
        // Only the other node sees progress, so it ends a call that has stalled. If that node
        // hangs, the keep-alive breaks the stream.
        let response = stream.call(forwarded, call.deadline.latest(), Some(if_orphaned));
        let response = response.await?;
        reply_of(response)
    }

    /// Returns the number of in-flight calls to all nodes.
    pub fn in_flight(&self) -> usize {
        let streams: Vec<_> = self.streams.lock().values().cloned().collect();
        streams.iter().map(|(_, stream)| stream.in_flight()).sum()
    }

    /// Returns the stream to a node. Opens a new one if the address changed or the stream broke.
    /// Returns none if the address is malformed.
    fn stream(&self, node: NodeId, rpc: &str) -> Option<Arc<Stream>> {
        let mut streams = self.streams.lock();
        if let Some((known, stream)) = streams.get(&node)
            && known == rpc
            && !stream.is_broken()
        {
            return Some(Arc::clone(stream));
        }
        let peer = self.peers.peer(node, rpc, Lane::Forward).ok()?;
        let stream = Arc::new(Stream::open(peer));
        streams.insert(node, (rpc.to_owned(), Arc::clone(&stream)));
        Some(stream)
    }
}

fn reply_of(response: Response) -> Result<Reply, ForwardError> {
    let status = u16::try_from(response.status).unwrap_or(500);
    if status == 0 {
        return Err(if response.lost {
            ForwardError::Lost
        } else {
            ForwardError::NotLeader
        });
    }
    Ok(Reply {
        status,
        retry_after_seconds: Some(response.retry_after_seconds).filter(|s| *s > 0),
        leases: response.leases,
        numbers: response.numbers,
        ..Reply::ok(response.body, response.index)
    })
}
