//! Serves a driver's request to cancel, on whichever node has the connection that it names.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use pgwire::api::ConnectionManager;
use pgwire::messages::cancel::CancelRequest;
use pgwire::messages::startup::SecretKey;
use service::capacity::share::{self, Turns};
use service::requests::admission::Admission;
use service::sql::connections::{CancelKey, Connections};

use crate::limits::{
    PG_CANCEL_FORWARD_MAX_MS, PG_CANCEL_FORWARDS_MAX, PG_CANCEL_FORWARDS_PER_ADDRESS_MAX,
};

/// The connections to this node.
struct Local(Arc<ConnectionManager>);

impl Connections for Local {
    fn cancel(&self, CancelKey { pid, secret }: CancelKey) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.0.cancel(pid, &SecretKey::Bytes(secret.into())).await })
    }
}

/// Serves the requests to cancel that arrive at this node.
pub struct CancelRequests {
    admission: Arc<Admission>,
    connections: Arc<ConnectionManager>,
    /// Limits the requests to other nodes, which anybody can cause without a login.
    forwards: Turns<IpAddr>,
}

impl CancelRequests {
    pub fn new(admission: Arc<Admission>, connections: Arc<ConnectionManager>) -> CancelRequests {
        CancelRequests {
            admission,
            connections,
            forwards: Turns::new(PG_CANCEL_FORWARDS_MAX, PG_CANCEL_FORWARDS_PER_ADDRESS_MAX),
        }
    }

    /// Lets other nodes forward their requests to this one. Call this after a login, because the
    /// node accepts connections before its services exist.
    pub fn accept_forwarded(&self) {
        if let Some(edge) = self.admission.node() {
            let service = edge.dispatcher.sql();
            service.serve_cancels(|| Box::new(Local(Arc::clone(&self.connections))));
        }
    }

    /// Serves a request from this address. A client waits for the end of the request's connection
    /// before its next statement, so this returns only when the request has been delivered.
    pub fn serve<'a>(&'a self, request: &'a CancelRequest, ip: IpAddr) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if self
                .connections
                .cancel(request.pid, &request.secret_key)
                .await
            {
                return;
            }
            let Some(edge) = self.admission.node() else {
                return;
            };
            let key = CancelKey {
                pid: request.pid,
                secret: request.secret_key.to_bytes().to_vec(),
            };
            let deadline = Instant::now() + Duration::from_millis(PG_CANCEL_FORWARD_MAX_MS);
            let forwarded = async {
                let _turn = self.forwards.turn(share::address(ip)).await;
                let dispatcher = &edge.dispatcher;
                dispatcher
                    .sql()
                    .forward_cancel(&key, dispatcher, deadline)
                    .await;
            };
            if tokio::time::timeout_at(deadline.into(), forwarded)
                .await
                .is_err()
            {
                tracing::debug!(%ip, "timed out while forwarding a request to cancel");
            }
        })
    }
}
