//! Tests that calls from other clusters, wrong nodes and wrong secrets are refused.

use tokio::runtime::Handle;
use tonic::Code;

use super::harness::{CLUSTER, Node, TEST_TIMEOUT, member, secret};
use crate::Secret;
use crate::join::{JoinError, JoinOptions, hello, join};
use crate::network::peers::{Lane, Peers};
use crate::rpc::auth::Identity;
use crate::rpc::messages::{StatusRequest, StatusResponse};
use crate::rpc::path;

async fn status_as(node: &Node, identity: Identity, target: u64) -> Result<u64, Code> {
    let peers = Peers::new(identity, Handle::current());
    let peer = peers
        .peer(target, &node.address.to_string(), Lane::Requests)
        .unwrap();
    let answer: Result<StatusResponse, _> = peer
        .unary(path::STATUS, StatusRequest::default(), TEST_TIMEOUT)
        .await;
    answer
        .map(|answer| answer.leader)
        .map_err(|status| status.code())
}

fn identity(cluster_id: &str, node_id: u64, secret: Secret) -> Identity {
    Identity {
        cluster_id: cluster_id.into(),
        node_id,
        secret,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_with_a_wrong_cluster_node_or_secret_are_refused() {
    let node = Node::first().await;
    assert_eq!(
        status_as(&node, identity(CLUSTER, 2, secret()), 1).await,
        Ok(1)
    );
    let refused = [
        (identity("other", 2, secret()), 1),
        (identity(CLUSTER, 2, secret()), 3),
        (identity(CLUSTER, 1, secret()), 1),
        (identity(CLUSTER, 2, Secret::new("wrong")), 1),
        (identity(CLUSTER, 2, Secret::default()), 1),
    ];
    for (identity, target) in refused {
        let asked = format!("{identity:?} asking {target}");
        let answer = status_as(&node, identity, target).await;
        assert_eq!(answer, Err(Code::FailedPrecondition), "{asked}");
    }
    // A node without an id may only join.
    let stranger = status_as(&node, identity("", 0, secret()), 0).await;
    assert_eq!(stranger, Err(Code::PermissionDenied));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_joins_only_with_the_secret_and_a_free_id() {
    let node = Node::first().await;
    let options = |secret: Secret, requested_id| JoinOptions {
        seeds: vec![node.address.to_string()],
        secret,
        nonce: [7; 16],
        requested_id,
        member: member("127.0.0.1:1".parse().unwrap()),
        runtime: Handle::current(),
    };
    let wrong = Secret::new("wrong");
    assert!(matches!(
        join(options(wrong, None), TEST_TIMEOUT).await,
        Err(JoinError::Refused(_))
    ));
    let address = node.address.to_string();
    let asked = hello(&address, &Secret::default(), Handle::current()).await;
    assert!(matches!(asked, Err(JoinError::Refused(_))), "{asked:?}");
    // An id that was assigned before is refused with that reason.
    let taken = join(options(secret(), Some(5)), TEST_TIMEOUT)
        .await
        .unwrap();
    assert_eq!(taken.node_id, 5);
    let other = JoinOptions {
        nonce: [8; 16],
        ..options(secret(), Some(5))
    };
    let Err(JoinError::Refused(why)) = join(other, TEST_TIMEOUT).await else {
        panic!("the node joined")
    };
    assert!(why.contains("assigned before"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_call_to_a_restarted_node_succeeds() {
    let node = Node::first().await;
    let peers = Peers::new(identity(CLUSTER, 2, secret()), Handle::current());
    let peer = peers
        .peer(1, &node.address.to_string(), Lane::Requests)
        .unwrap();
    let ask = || async {
        let answer: Result<StatusResponse, _> = peer
            .unary(path::STATUS, StatusRequest::default(), TEST_TIMEOUT)
            .await;
        answer
    };
    assert!(ask().await.unwrap().applied > 0);
    let (id, address, dir) = node.kill();
    // The code is not checked. It depends on whether the call is sent before the client has noticed
    // that its connection is closed.
    ask().await.unwrap_err();
    let node = Node::restarted(id, address, dir).await;
    node.wait_ready().await;
    assert!(ask().await.unwrap().applied > 0);
}
