//! Answers the calls of other nodes.
//!
//! [`RpcService`] dispatches the calls itself. A server that `tonic-build` generates has one size
//! limit for all calls. But a handshake needs a much lower limit than the others, because its
//! caller is not authenticated yet.

mod append;
mod callers;
mod snapshot;

use std::convert::Infallible;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures::StreamExt;
use openraft::raft::TransferLeaderRequest;
use prost::Message;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::metadata::MetadataMap;
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use types::ids::NodeId;
use types::limits::RPC_MESSAGE_MAX_BYTES;

use crate::admission::admit;
use crate::announce::answer_announcement;
use crate::handle::Raft;
use crate::options::Secret;
use crate::replica::Replica;
use crate::rpc::auth::{Authenticator, HANDSHAKE_MAX_BYTES, HandshakeRequest, HandshakeResponse};
use crate::rpc::messages::{
    self, AnnounceRequest, AnnounceResponse, ConfirmRequest, FarewellRequest, FarewellResponse,
    HelloRequest, HelloResponse, InviteRequest, InviteResponse, JoinRequest, StatusRequest,
    TransferRequest, TransferResponse,
};
use crate::rpc::{convert, path};

/// The gRPC service for other nodes. Cheap to clone.
#[derive(Clone)]
pub struct RpcService {
    authenticator: Authenticator,
    replica: Arc<OnceLock<Arc<Replica>>>,
    joining: Arc<OnceLock<Joining>>,
}

/// A node that waits to join a cluster.
struct Joining {
    /// The node's own RPC address.
    rpc: String,
    invitations: watch::Sender<Option<Invitation>>,
}

/// An invitation from a cluster to a node that waits to join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// RPC addresses of the members.
    pub members: Vec<String>,
    /// The node id to request. None for any free id.
    pub requested_id: Option<NodeId>,
    /// True if the node should stay a learner.
    pub learner: bool,
}

impl RpcService {
    /// The service of a node that has not joined a cluster. It answers only hello requests and
    /// invitations.
    pub fn new(secret: Secret) -> RpcService {
        RpcService {
            authenticator: Authenticator::new(secret),
            replica: Arc::default(),
            joining: Arc::default(),
        }
    }

    /// Accepts invitations from now on, for a node with this RPC address that waits to join.
    /// Returns a channel that receives them.
    pub fn wait_to_join(&self, rpc: &str) -> watch::Receiver<Option<Invitation>> {
        let joining = self.joining.get_or_init(|| Joining {
            rpc: rpc.to_owned(),
            invitations: watch::Sender::new(None),
        });
        joining.invitations.subscribe()
    }

    /// Answers all calls from now on, for a node that has joined a cluster. Must be called only
    /// once.
    pub fn attach(&self, node: &Raft) {
        self.authenticator
            .set_identity(node.cluster_id(), node.node_id());
        if self.replica.set(Arc::clone(node.replica())).is_err() {
            tracing::error!("RPC service already has a node");
        }
    }

    /// Authenticates callers, for further services on the same listener.
    pub fn authenticator(&self) -> Authenticator {
        self.authenticator.clone()
    }

    /// Returns the replica if the caller is a node of this cluster.
    fn for_member(&self, metadata: &MetadataMap) -> Result<&Arc<Replica>, Status> {
        self.authenticator.check_member(metadata)?;
        self.started()
    }

    fn started(&self) -> Result<&Arc<Replica>, Status> {
        let not_joined = || Status::unavailable("this node has not joined a cluster yet");
        self.replica.get().ok_or_else(not_joined)
    }

    async fn handshake(
        self,
        request: Request<HandshakeRequest>,
    ) -> Result<HandshakeResponse, Status> {
        let request = request.into_inner();
        let response = self.authenticator.handshake(&request)?;
        callers::check_release(self.started().map(Arc::as_ref), &request).await?;
        Ok(response)
    }

    async fn hello(self, request: Request<HelloRequest>) -> Result<HelloResponse, Status> {
        self.authenticator.check(request.metadata())?;
        let (cluster_id, node_id) = self.authenticator.identity().unwrap_or_default();
        let caller_rpc = request.into_inner().rpc;
        let replica = self.replica.get();
        let member_there = replica.and_then(|replica| replica.members.at_address(&caller_rpc));
        Ok(HelloResponse {
            cluster_id,
            node_id,
            member_there: member_there.unwrap_or(0),
        })
    }

    async fn announce(self, request: Request<AnnounceRequest>) -> Result<AnnounceResponse, Status> {
        let caller = self.authenticator.check_same_cluster(request.metadata())?;
        let member = request.into_inner().member;
        Ok(answer_announcement(self.started()?, caller, member).await)
    }

    async fn farewell(self, request: Request<FarewellRequest>) -> Result<FarewellResponse, Status> {
        let replica = self.for_member(request.metadata())?;
        replica.check_membership.notify_one();
        Ok(FarewellResponse {})
    }

    async fn invite(self, request: Request<InviteRequest>) -> Result<InviteResponse, Status> {
        self.authenticator.check(request.metadata())?;
        let has_joined = self.authenticator.identity().is_some();
        let joining = self.joining.get().filter(|_| !has_joined);
        let joining = joining.ok_or_else(|| {
            Status::failed_precondition("the node at this address was not started with --join")
        })?;
        let invitation = request.into_inner();
        joining.invitations.send_replace(Some(Invitation {
            members: invitation.members,
            requested_id: Some(invitation.requested_id).filter(|id| *id != 0),
            learner: invitation.learner,
        }));
        Ok(InviteResponse {
            rpc: joining.rpc.clone(),
        })
    }

    async fn join(self, request: Request<JoinRequest>) -> Result<messages::JoinResponse, Status> {
        self.authenticator.check(request.metadata())?;
        Ok(admit(self.started()?, request.into_inner()).await)
    }

    async fn vote(
        self,
        request: Request<messages::VoteRequest>,
    ) -> Result<messages::VoteResponse, Status> {
        let replica = self.for_member(request.metadata())?;
        let message = request.into_inner();
        let vote = convert::vote_request(&message, replica.log.vote())?;
        let answer = match message.pre_vote {
            true => replica.core.pre_vote(vote).await,
            false => replica.core.vote(vote).await,
        };
        let answer = answer.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(answer.into())
    }

    async fn transfer(self, request: Request<TransferRequest>) -> Result<TransferResponse, Status> {
        let core = &self.for_member(request.metadata())?.core;
        let transfer = TransferLeaderRequest::try_from(request.into_inner())?;
        let answer = core.handle_transfer_leader(transfer).await;
        let answer = answer.map_err(|fatal| Status::unavailable(fatal.to_string()))?;
        Ok(answer.into())
    }

    async fn status(
        self,
        request: Request<StatusRequest>,
    ) -> Result<messages::StatusResponse, Status> {
        let replica = self.for_member(request.metadata())?;
        Ok(replica.own.read(request.into_inner()))
    }

    async fn snapshot_offer(
        self,
        request: Request<messages::SnapshotOffer>,
    ) -> Result<messages::SnapshotOfferResponse, Status> {
        let replica = self.for_member(request.metadata())?;
        snapshot::answer_offer(Arc::clone(&replica.store), request.into_inner()).await
    }

    async fn call(self, request: http::Request<Body>) -> http::Response<Body> {
        let name = request.uri().path().to_owned();
        match name.as_str() {
            path::HANDSHAKE => {
                let handshake = |request| self.handshake(request);
                unary_limited(HANDSHAKE_MAX_BYTES, request, handshake).await
            }
            path::HELLO => unary(request, |request| self.hello(request)).await,
            path::ANNOUNCE => unary(request, |request| self.announce(request)).await,
            path::FAREWELL => unary(request, |request| self.farewell(request)).await,
            path::INVITE => unary(request, |request| self.invite(request)).await,
            path::JOIN => unary(request, |request| self.join(request)).await,
            path::VOTE => unary(request, |request| self.vote(request)).await,
            path::TRANSFER => unary(request, |request| self.transfer(request)).await,
            path::STATUS => unary(request, |request| self.status(request)).await,
            path::SNAPSHOT_OFFER => unary(request, |request| self.snapshot_offer(request)).await,
            path::APPEND => self.append(request).await,
            path::CONFIRM => self.confirm(request).await,
            path::SNAPSHOT => self.snapshot(request).await,
            _ => Status::unimplemented(format!("unknown call {name}")).into_http(),
        }
    }

    async fn append(self, request: http::Request<Body>) -> http::Response<Body> {
        let handler = tower::service_fn(|request: Request<_>| {
            let service = self.clone();
            async move {
                let replica = service.for_member(request.metadata())?;
                Ok(Response::new(append::serve(replica, request.into_inner())))
            }
        });
        grpc().streaming(handler, request).await
    }

    /// Responds to requests for this node's vote as they arrive, without starting a task or waiting
    /// for the core.
    async fn confirm(self, request: http::Request<Body>) -> http::Response<Body> {
        let handler = tower::service_fn(|request: Request<Streaming<ConfirmRequest>>| {
            let service = self.clone();
            async move {
                let replica = service.for_member(request.metadata())?;
                let own = Arc::clone(replica.reads.own_vote());
                let questions = request.into_inner();
                let answers =
                    questions.map(move |asked| asked.map(|ConfirmRequest {}| own.answer()));
                Ok(Response::new(answers))
            }
        });
        grpc().streaming(handler, request).await
    }

    async fn snapshot(self, request: http::Request<Body>) -> http::Response<Body> {
        let handler = tower::service_fn(|request: Request<_>| {
            let service = self.clone();
            async move {
                let replica = service.for_member(request.metadata())?;
                let answer = snapshot::serve(replica, request.into_inner()).await;
                answer.map(Response::new)
            }
        });
        grpc().client_streaming(handler, request).await
    }
}

fn grpc<Q, A>() -> Grpc<ProstCodec<A, Q>>
where
    Q: Message + Default + 'static,
    A: Message + Default + 'static,
{
    Grpc::new(ProstCodec::default())
        .max_decoding_message_size(RPC_MESSAGE_MAX_BYTES)
        .max_encoding_message_size(RPC_MESSAGE_MAX_BYTES)
}

async fn unary<Q, A, F>(
    request: http::Request<Body>,
    handler: impl FnOnce(Request<Q>) -> F,
) -> http::Response<Body>
where
    Q: Message + Default + 'static,
    A: Message + Default + 'static,
    F: Future<Output = Result<A, Status>>,
{
    unary_limited(RPC_MESSAGE_MAX_BYTES, request, handler).await
}

/// Answers a unary call whose request has at most `max_bytes`.
async fn unary_limited<Q, A, F>(
    max_bytes: usize,
    request: http::Request<Body>,
    handler: impl FnOnce(Request<Q>) -> F,
) -> http::Response<Body>
where
    Q: Message + Default + 'static,
    A: Message + Default + 'static,
    F: Future<Output = Result<A, Status>>,
{
    let mut handler = Some(handler);
    let once = tower::service_fn(|request| {
        let answer = handler.take().map(|handler| handler(request));
        async move {
            let answer = answer
                .ok_or_else(|| Status::internal("the handler was called twice"))?
                .await?;
            Ok(Response::new(answer))
        }
    });
    grpc()
        .max_decoding_message_size(max_bytes)
        .unary(once, request)
        .await
}

impl NamedService for RpcService {
    const NAME: &'static str = "duet.raft.v1.Raft";
}

impl Service<http::Request<Body>> for RpcService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let service = self.clone();
        Box::pin(async move { Ok(service.call(request).await) })
    }
}
