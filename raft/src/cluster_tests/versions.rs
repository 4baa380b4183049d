//! Tests of a rolling upgrade, with members of different apply versions. All run the same build,
//! but some announce an older version. The tests check the version in the log entries, and that all
//! states stay equal.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use types::command::{APPLY_VERSION, APPLY_VERSION_MIN, Idempotency};

use super::harness::{Node, in_time, put};
use crate::Raft;

/// Number of writes between two steps of the upgrade.
const BETWEEN_STEPS: u64 = 50;

/// Writes at the current leader until `stop` is set. The writes have idempotency keys, because
/// their records depend on the apply version.
async fn write(nodes: Vec<Raft>, answered: Arc<AtomicU64>, stop: Arc<AtomicBool>) {
    let mut number = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        number += 1;
        let leader = nodes.iter().find(|raft| raft.leadership().ready_to_plan);
        let Some(leader) = leader else {
            tokio::task::yield_now().await;
            continue;
        };
        let mut envelope = put(leader.leadership().term, "key", "value", Vec::new());
        envelope.idempotency = Some(Idempotency {
            key: number.to_string(),
            ..Idempotency::default()
        });
        if leader.propose(envelope).await.is_ok() {
            answered.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Writes for a while and checks that all states are equal. Returns the apply version of the last
/// entry.
async fn load(nodes: &[&Node]) -> u32 {
    let (answered, stop) = (Arc::<AtomicU64>::default(), Arc::<AtomicBool>::default());
    let rafts: Vec<Raft> = nodes.iter().map(|node| node.raft.clone()).collect();
    let writing = tokio::spawn(write(rafts, Arc::clone(&answered), Arc::clone(&stop)));
    in_time(async {
        while answered.load(Ordering::Relaxed) < BETWEEN_STEPS {
            tokio::task::yield_now().await;
        }
    })
    .await;
    stop.store(true, Ordering::Relaxed);
    in_time(writing).await.unwrap();
    let last = nodes.iter().map(|node| node.raft.applied()).max().unwrap();
    let mut states = Vec::new();
    for node in nodes {
        in_time(node.raft.wait_applied(last)).await.unwrap();
        let applied = node.raft.replica().store.applied();
        states.push((applied.digest, applied.apply_version));
    }
    assert!(states.iter().all(|state| *state == states[0]), "{states:?}");
    states[0].1
}

/// Waits until the membership on `node` shows this apply version for node `id`.
async fn announced(node: &Node, id: u64, apply_version: u32) {
    let known = crate::consensus::wait_for(&node.raft.replica().core, |metrics| {
        let member = metrics.membership_config.membership().get_node(&id)?;
        (member.apply_version == apply_version).then_some(())
    });
    in_time(known).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_have_the_oldest_members_apply_version_which_never_decreases() {
    let old = APPLY_VERSION - 1;
    let first = Node::first_as(old).await;
    let second = Node::joined(&first).await;
    let third = Node::joined(&first).await;
    assert_eq!(load(&[&first, &second, &third]).await, old);

    let first = Node::restarted_as(first.stop().await, APPLY_VERSION).await;
    announced(&second, 1, APPLY_VERSION).await;
    assert_eq!(load(&[&first, &second, &third]).await, APPLY_VERSION);

    // A member returns to the old version. A real old build would stop; here it shows that the
    // others keep the higher version.
    let second = Node::restarted_as(second.stop().await, old).await;
    announced(&first, 2, old).await;
    assert_eq!(load(&[&first, &second, &third]).await, APPLY_VERSION);
    // The higher version stays in use even after all nodes were restarted with the old one, because
    // it is part of the state.
    let first = Node::restarted_as(first.stop().await, old).await;
    let third = Node::restarted_as(third.stop().await, old).await;
    announced(&second, 1, old).await;
    announced(&second, 3, old).await;
    assert_eq!(load(&[&first, &second, &third]).await, APPLY_VERSION);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_plans_on_the_lowest_version_although_a_member_is_recorded_below_it() {
    let first = Node::first_as(APPLY_VERSION_MIN - 1).await;
    assert_eq!(first.raft.common_apply_version(), Some(APPLY_VERSION_MIN));
    assert_eq!(load(&[&first]).await, APPLY_VERSION_MIN);

    // A new state has version 0, and nothing but the leader's own entry can have raised it.
    let fresh = Node::founded(APPLY_VERSION_MIN - 1).await;
    let applied = fresh.raft.replica().store.applied();
    assert_eq!(applied.apply_version, APPLY_VERSION_MIN);
}
