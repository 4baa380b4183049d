//! Passes a driver's request to cancel on to the node that has its connection.
//!
//! The request arrives on a new connection, which a load balancer can give to any node. It has no
//! login. Only the node with the connection knows the secret that the request must contain.

use std::sync::OnceLock;
use std::time::Instant;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use serde::{Deserialize, Serialize};

use super::SqlService;
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Calls, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};

/// The key with which a driver cancels the statement of its connection.
#[derive(Serialize, Deserialize)]
pub struct CancelKey {
    /// The process id of the connection.
    pub pid: i32,
    /// The secret that the client got at its login.
    pub secret: Vec<u8>,
}

/// The connections of PostgreSQL clients to one node.
pub trait Connections: Send + Sync {
    /// Cancels the statement of the connection with this key. Returns false if there is no such
    /// connection.
    fn cancel(&self, key: CancelKey) -> BoxFuture<'_, bool>;
}

/// The connections to this node. Empty until the first client has logged in.
pub(super) type OwnConnections = OnceLock<Box<dyn Connections>>;

/// Cancels the statement of a connection to this node, and returns true if the key is right.
pub struct CancelConnection;

impl Handler for CancelConnection {
    const OPERATION: &'static Operation = &Operation {
        number: 91,
        name: "cancel_connection",
        summary: "Cancel the statement of a PostgreSQL connection",
        routes: &[],
        access: Access::Anyone,
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = SqlService;
    type Request = Json<CancelKey>;
    type Reply = bool;

    async fn run(
        service: &SqlService,
        Json(key): Json<CancelKey>,
        _: CallContext<'_>,
    ) -> HandlerResult<bool> {
        let is_found = match service.connections.get() {
            Some(connections) => connections.cancel(key).await,
            None => false,
        };
        Ok(Reply::json(&is_found, 0)?)
    }
}

impl SqlService {
    /// Lets other nodes cancel the statements of these connections. Only the first call counts.
    pub fn serve_cancels(&self, connections: impl FnOnce() -> Box<dyn Connections>) {
        self.connections.get_or_init(connections);
    }

    /// Sends a key to all other members. Returns when one has found the connection, when all have
    /// responded, or at the deadline.
    pub fn forward_cancel<'a>(
        &'a self,
        key: &CancelKey,
        calls: &'a dyn Calls,
        deadline: Instant,
    ) -> BoxFuture<'a, ()> {
        // Serialization cannot fail, because this type has only plain fields.
        let body = serde_json::to_vec(key).unwrap_or_default();
        let call = Call {
            deadline: deadline.into(),
            ..Call::new(CancelConnection::OPERATION, body.into())
        };
        Box::pin(async move {
            let raft = self.consensus.raft();
            let mut others = raft.member_addresses();
            others.remove(&raft.node_id());
            let asked = others.into_keys().map(|id| calls.serve_at(id, &call));
            let mut replies: FuturesUnordered<_> = asked.collect();
            while let Some(reply) = replies.next().await {
                if reply.is_ok_and(|reply| reply.body.json() == "true") {
                    return;
                }
            }
        })
    }
}
