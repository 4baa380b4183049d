//! Tests of behaviour that depends on the version of openraft, see docs/adr/0001.

use std::pin::pin;
use std::time::Duration;

use futures::FutureExt;
use openraft::ChangeMembers;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::Instant;
use types::ids::NodeId;

use super::harness::{Node, TEST_TIMEOUT, in_time, three};
use crate::backlog;
use crate::codec::LogIdRecord;
use crate::consensus::wait_for;
use crate::network::peers::Lane;
use crate::rpc::messages::{VoteRecord, VoteRequest, VoteResponse};
use crate::rpc::path;
use crate::type_config::{Member, Vote};

#[tokio::test(flavor = "multi_thread")]
async fn a_vote_for_a_transfer_ignores_the_lease_and_is_stored_before_it_is_granted() {
    let [first, second, third] = three().await;
    let index = first.set("key", "1").await.unwrap().index;
    in_time(second.raft.wait_applied(index)).await.unwrap();
    let term = first.raft.leadership().term;
    let vote = Vote::new(term + 1, 3);
    // All releases send this request, which does not name the leader that wants the transfer.
    let request = VoteRequest {
        vote: Some(VoteRecord::from(&vote)),
        last_log_id: Some(LogIdRecord {
            term,
            node_id: 1,
            index: index + 1_000,
        }),
        leadership_transfer: true,
        pre_vote: false,
    };
    let address = second.address.to_string();
    let peer = third.raft.peers().peer(2, &address, Lane::Control).unwrap();
    let response: VoteResponse = peer.unary(path::VOTE, request, TEST_TIMEOUT).await.unwrap();
    assert!(response.granted, "{response:?}");
    // The log shows a vote only when it is durable.
    assert!(second.raft.log().vote() >= Some(vote));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_pauses_between_attempts_to_reach_a_follower() {
    let [first, _second, third] = three().await;
    let (_, address, _dir) = third.kill();
    let listener = TcpListener::bind(address).await.unwrap();
    let started = Instant::now();
    first.set("key", "1").await.unwrap();
    // Heartbeats and regular checks make about ten connections in a second.
    for _ in 0..30 {
        drop(in_time(listener.accept()).await.unwrap());
    }
    let elapsed = started.elapsed();
    assert!(elapsed > Duration::from_millis(500), "{elapsed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_the_voters_is_shown_until_it_is_committed() {
    let [first, second, _third] = three().await;
    first.set("key", "1").await.unwrap();
    let core = &first.raft.replica().core;
    // The voters after the change are the leader and the frozen node.
    let frozen = second.freeze();
    let change = ChangeMembers::<NodeId, Member>::RemoveVoters([3].into());
    let observe = async {
        let appended = wait_for(core, |metrics| {
            (metrics.membership_config.voter_ids().count() == 2).then_some(())
        });
        appended.await.unwrap();
        let is_changing = first.raft.observe().membership_changing;
        drop(frozen);
        is_changing
    };
    let both = async { tokio::join!(core.change_membership(change, false), observe) };
    let (changed, was_changing) = in_time(both).await;
    assert!(was_changing);
    let log_id = Some(changed.unwrap().log_id);
    let committed = wait_for(core, |metrics| {
        (*metrics.committed_membership_config.log_id() == log_id).then_some(())
    });
    in_time(committed).await.unwrap();
    assert!(!first.raft.observe().membership_changing);
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_wait_while_the_backlog_of_apply_is_too_large() {
    let node = Node::first().await;
    let mut indexes = Vec::new();
    for _ in 0..4 {
        indexes.push(node.set("key", &"x".repeat(100_000)).await.unwrap().index);
    }
    let (core, log) = (&node.raft.replica().core, node.raft.log());
    let committed = wait_for(core, |metrics| {
        metrics.local_committed.filter(|id| id.index >= indexes[3])
    });
    in_time(committed).await.unwrap();
    let (apply, applied) = watch::channel(0);
    let mut waiting = pin!(backlog::wait_within(core, log, applied, 150_000));
    assert!(waiting.as_mut().now_or_never().is_none());
    apply.send_replace(indexes[0]);
    assert!(waiting.as_mut().now_or_never().is_none());
    apply.send_replace(indexes[2]);
    in_time(waiting).await;
}
