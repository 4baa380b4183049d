//! Tests that a node and a member of a release that is too old get no session with each other.

use std::convert::Infallible;
use std::future::ready;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::{Grpc, NamedService};
use tonic::transport::Endpoint;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use tower::service_fn;
use types::command::APPLY_VERSION_MIN;

use super::harness::{CLUSTER, Node, TEST_TIMEOUT, in_time, secret};
use crate::RpcService;
use crate::network::peers::Lane;
use crate::rpc::auth::{Authenticator, HandshakeRequest, HandshakeResponse, Identity};
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::rpc::{self, path};

/// Answers as the releases up to 27dd1a1a do: only its status names its version of apply.
#[derive(Clone)]
struct OldNode(Authenticator);

impl OldNode {
    async fn answer(self, request: http::Request<Body>) -> http::Response<Body> {
        if request.uri().path() == path::HANDSHAKE {
            let handshake = service_fn(move |request: Request<HandshakeRequest>| {
                ready(self.0.handshake(request.get_ref()).map(|mut response| {
                    response.apply_version = 0;
                    Response::new(response)
                }))
            });
            let mut grpc = Grpc::new(ProstCodec::<HandshakeResponse, HandshakeRequest>::default());
            return grpc.unary(handshake, request).await;
        }
        let status = service_fn(move |request: Request<StatusRequest>| {
            ready(self.0.check(request.metadata()).map(|_| {
                Response::new(StatusResponse {
                    apply_version: APPLY_VERSION_MIN - 1,
                    ..StatusResponse::default()
                })
            }))
        });
        let mut grpc = Grpc::new(ProstCodec::<StatusResponse, StatusRequest>::default());
        grpc.unary(status, request).await
    }
}

impl NamedService for OldNode {
    const NAME: &'static str = RpcService::NAME;
}

impl Service<http::Request<Body>> for OldNode {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let node = self.clone();
        Box::pin(async move { Ok(node.answer(request).await) })
    }
}

/// Sends node 2's handshake to node 1. Version 0 is that of a release which names none.
async fn handshake(address: SocketAddr, apply_version: u32) -> Result<(), Status> {
    let identity = Identity {
        cluster_id: CLUSTER.into(),
        node_id: 2,
        secret: secret(),
    };
    let mut request = identity.handshake(1);
    request.apply_version = apply_version;
    let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
    let mut grpc = tonic::client::Grpc::new(endpoint.connect().await.unwrap());
    grpc.ready().await.unwrap();
    let codec = ProstCodec::<HandshakeRequest, HandshakeResponse>::default();
    let path = PathAndQuery::from_static(path::HANDSHAKE);
    let answer = grpc.unary(Request::new(request), path, codec).await;
    answer.map(drop)
}

fn assert_advice(refusal: &Status) {
    for part in ["node 2 runs a release that is too old", "Stop all nodes"] {
        assert!(refusal.message().contains(part), "{refusal:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_of_an_older_release_is_refused_in_both_directions() {
    let first = Node::first().await;
    let second = Node::joined(&first).await;
    second.wait_voter().await;
    for named in [0, APPLY_VERSION_MIN] {
        handshake(first.address, named).await.unwrap();
    }
    let named = handshake(first.address, APPLY_VERSION_MIN - 1).await;
    assert_advice(&named.unwrap_err());

    // The member returns with an old release, while the membership still has its newer version.
    let (id, address, _dir) = second.kill();
    let authenticator = Authenticator::new(secret());
    authenticator.set_identity(CLUSTER, id);
    let incoming = TcpIncoming::from(TcpListener::bind(address).await.unwrap());
    let server = rpc::server().add_service(OldNode(authenticator));
    tokio::spawn(server.serve_with_incoming(incoming));

    let peers = &first.raft.replica().peers;
    let peer = peers
        .peer(id, &address.to_string(), Lane::Requests)
        .unwrap();
    let refusal = in_time(async {
        // The first calls can still use the connection to the killed process.
        loop {
            let answer: Result<StatusResponse, Status> = peer
                .unary(path::STATUS, StatusRequest::default(), TEST_TIMEOUT)
                .await;
            let error = answer.unwrap_err();
            if error.code() == tonic::Code::FailedPrecondition {
                return error;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert_advice(&refusal);
    assert_advice(&handshake(first.address, 0).await.unwrap_err());
}
