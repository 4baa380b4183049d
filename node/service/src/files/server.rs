//! Stores and returns chunks for other nodes.

use std::sync::Arc;

use bytes::Bytes;
use raft::rpc::auth::Authenticator;
use storage::chunks::ChunkStore;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};
use types::file::ChunkName;
use types::limits::RPC_MESSAGE_MAX_BYTES;

use super::FileService;
use super::repair::remove_failed;
use super::wire::{
    DiscardRequest, Done, GetRequest, GetResponse, HeldResponse, ProbeRequest, ProbeResponse,
    PutRequest,
};
use crate::limits;
use crate::requests::forward::Forwarded;

/// The generated gRPC server.
#[expect(
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    clippy::too_many_lines,
    reason = "generated code"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/duet.node.v1.Files.rs"));
}

use self::generated::files_server::{Files, FilesServer};

/// The gRPC service for chunks.
pub type FileServer = FilesServer<Endpoint>;

/// Returns the gRPC service for the RPC listener. `authenticator` checks that callers are members.
/// `forwarded` gives access to the chunks once the services of this node have started.
pub fn service(forwarded: Forwarded, authenticator: Authenticator) -> FileServer {
    FilesServer::new(Endpoint {
        forwarded,
        authenticator,
        turns: Arc::new(Semaphore::new(limits::FILE_CHUNKS_SERVED_MAX)),
    })
    .max_decoding_message_size(RPC_MESSAGE_MAX_BYTES)
    .max_encoding_message_size(RPC_MESSAGE_MAX_BYTES)
}

/// Implements the generated service.
pub struct Endpoint {
    forwarded: Forwarded,
    authenticator: Authenticator,
    turns: Arc<Semaphore>,
}

impl Endpoint {
    /// Checks the caller, and runs `work` on a thread that may block. This thread does not belong
    /// to the runtime of Raft, so a stalled disk does not delay Raft.
    async fn run<Q, T: Send + 'static>(
        &self,
        request: Request<Q>,
        work: impl FnOnce(&ChunkStore, Q) -> Result<T, Status> + Send + 'static,
    ) -> Result<Response<T>, Status>
    where
        Q: Send + 'static,
    {
        self.authenticator.check_member(request.metadata())?;
        let (dispatcher, runtime) = self.forwarded.get()?;
        let files: &FileService = dispatcher.files();
        let chunks = Arc::clone(&files.settings.chunks);
        let turn = Arc::clone(&self.turns).acquire_owned().await;
        let turn = turn.map_err(failed)?;
        let request = request.into_inner();
        let done = runtime.spawn_blocking(move || {
            // The work continues if the caller gives up, so it keeps its permit until it ends.
            // Otherwise, retries would block more and more threads while the disk is stalled.
            let _turn = turn;
            work(&chunks, request)
        });
        done.await.map_err(failed)?.map(Response::new)
    }
}

#[tonic::async_trait]
impl Files for Endpoint {
    async fn put(&self, request: Request<PutRequest>) -> Result<Response<Done>, Status> {
        let (dispatcher, _) = self.forwarded.get()?;
        let files = dispatcher.files().clone();
        self.run(request, move |_, PutRequest { chunk, reset_at }| {
            if files.consensus.raft().disk().full {
                return Err(Status::resource_exhausted("the disk is nearly full"));
            }
            match files.put_chunk(&chunk, reset_at) {
                Ok(()) => Ok(Done {}),
                Err(error) => {
                    tracing::warn!(%error, "cannot store a part of a file for another node");
                    Err(failed(error))
                }
            }
        })
        .await
    }

    async fn get(&self, request: Request<GetRequest>) -> Result<Response<GetResponse>, Status> {
        self.run(request, |chunks, GetRequest { name }| {
            let chunk = match chunks.get(&chunk_name(&name)?) {
                Ok(chunk) => chunk.map(Bytes::from),
                Err(error) => {
                    tracing::warn!(%error, "cannot read a part of a file for another node");
                    None
                }
            };
            Ok(GetResponse { chunk })
        })
        .await
    }

    async fn probe(
        &self,
        request: Request<ProbeRequest>,
    ) -> Result<Response<ProbeResponse>, Status> {
        self.authenticator.check_member(request.metadata())?;
        let (dispatcher, runtime) = self.forwarded.get()?;
        let (files, probe) = (dispatcher.files().clone(), request.into_inner());
        let own = files.consensus.raft().node_id();
        let probed = runtime.spawn(async move { files.settings.buckets.probe(own, &probe).await });
        let failure = probed.await.map_err(failed)?.err().map(|of| of.message);
        Ok(Response::new(ProbeResponse { failure }))
    }

    async fn held(&self, request: Request<Done>) -> Result<Response<HeldResponse>, Status> {
        self.authenticator.check_member(request.metadata())?;
        let (dispatcher, _) = self.forwarded.get()?;
        Ok(Response::new(dispatcher.files().held()))
    }

    async fn discard(&self, request: Request<DiscardRequest>) -> Result<Response<Done>, Status> {
        let (dispatcher, _) = self.forwarded.get()?;
        let state = dispatcher.files().consensus.local_view().state;
        self.run(request, move |chunks, DiscardRequest { names }| {
            for name in names {
                remove_failed(&*state, chunks, &chunk_name(&name)?).map_err(failed)?;
            }
            Ok(Done {})
        })
        .await
    }
}

fn chunk_name(name: &[u8]) -> Result<ChunkName, Status> {
    let malformed = |_| Status::invalid_argument("the name of a chunk has 32 bytes");
    name.try_into().map_err(malformed)
}

fn failed(error: impl std::fmt::Display) -> Status {
    Status::internal(error.to_string())
}
