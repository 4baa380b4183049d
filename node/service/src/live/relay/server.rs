//! Sends the rows in memory to the other members.

use std::time::Duration;

use raft::rpc::auth::Authenticator;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::memory::Relay;
use super::wire::{Arrival, Frame, Pull};
use crate::limits::RELAY_KEEP_ALIVE_MS;
use crate::live::gather::gathered;
use crate::requests::forward::Forwarded;

/// The generated gRPC server.
#[expect(
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    reason = "generated code"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/duet.node.v1.Relay.rs"));
}

use self::generated::relay_server::{self, RelayServer};

/// Returns the gRPC service for the RPC listener. `authenticator` checks that callers are members.
/// `forwarded` gives access to the rows once the services of this node have started.
pub fn service(forwarded: Forwarded, authenticator: Authenticator) -> RelayServer<Endpoint> {
    RelayServer::new(Endpoint {
        forwarded,
        authenticator,
    })
}

/// Implements the generated service.
pub struct Endpoint {
    forwarded: Forwarded,
    authenticator: Authenticator,
}

#[tonic::async_trait]
impl relay_server::Relay for Endpoint {
    type PullStream = ReceiverStream<Result<Frame, Status>>;

    async fn pull(&self, request: Request<Pull>) -> Result<Response<Self::PullStream>, Status> {
        self.authenticator.check_member(request.metadata())?;
        let (dispatcher, runtime) = self.forwarded.get()?;
        let (frames, stream) = mpsc::channel(1);
        let relay = dispatcher.relay().clone();
        runtime.spawn(send(relay, request.into_inner(), frames));
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Sends frames until the other node has gone. It reads the store only when that node can take
/// more, so a slow node costs no memory and delays no write.
async fn send(relay: Relay, mut pull: Pull, frames: mpsc::Sender<Result<Frame, Status>>) {
    let (mut arrived, mut due_at) = (relay.arrived.subscribe(), Instant::now());
    while let Ok(place) = frames.reserve().await {
        let rows = relay.store.read().unsent(&mut pull);
        if rows.is_empty() && Instant::now() < due_at {
            // Released workers write each row alone. Let some of them gather.
            drop(gathered(tokio::time::timeout_at(due_at, arrived.changed())).await);
            continue;
        }
        place.send(Ok(Frame {
            sender: relay.epoch(),
            rows: rows.iter().map(|row| Arrival::of(row)).collect(),
        }));
        due_at = Instant::now() + Duration::from_millis(RELAY_KEEP_ALIVE_MS);
    }
}
