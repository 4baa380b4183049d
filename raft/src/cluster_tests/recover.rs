//! A stopped node becomes a new cluster.

use std::fs;
use std::path::Path;

use storage::keys::catalog::counter;
use types::command::{APPLY_VERSION, AdvanceSequence, CommandKind, Expectation};
use types::ids::NodeId;

use super::harness::{Node, in_time, put, three};
use crate::new_cluster::{NewCluster, foundings};
use crate::recover::StoppedNode;
use crate::{Fatal, Member, ProposeError, StartError, consensus};

const SKIPPED: u64 = 1_000_000;

fn cluster(node_id: NodeId) -> NewCluster {
    NewCluster {
        node_id,
        member: Member {
            voter_wanted: true,
            apply_version: APPLY_VERSION,
            ..Member::default()
        },
        record: b"the new cluster".to_vec(),
        skipped_indexes: SKIPPED,
        now: 0,
    }
}

/// Recovers a node, and returns the index at which its log has ended before.
async fn recover(dir: &Path, id: NodeId) -> u64 {
    let stopped = StoppedNode::open(dir).await.unwrap();
    let last = stopped.remains().last;
    let replayed = stopped.replay(id, &[]).await.unwrap();
    replayed.force_new_cluster(cluster(id)).await.unwrap();
    last
}

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let name = entry.unwrap().file_name();
        copy(&from.join(&name), &to.join(&name));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_forces_a_new_cluster_keeps_its_whole_log() {
    let [first, second, third] = three().await;
    first.set("key", "1").await.unwrap();
    second.kill();
    third.kill();
    // The entry is appended but never committed, so the write gets no response.
    let raft = first.raft.clone();
    let term = raft.leadership().term;
    let unanswered = tokio::spawn(async move { raft.propose(put(term, "key", "2", vec![])).await });
    let appended = consensus::wait_for(&first.raft.replica().core, |metrics| {
        metrics
            .last_log_index
            .filter(|last| *last > consensus::committed_index(metrics))
    });
    let appended = in_time(appended).await.unwrap();
    let (id, _, dir) = first.kill();
    drop(unanswered.await);

    let last = recover(dir.path(), id).await;
    assert!(last >= appended);
    assert_eq!(recover(dir.path(), id).await, last + SKIPPED);
    let alone = Node::restarted_elsewhere(id, dir).await;
    alone.wait_ready().await;
    assert_eq!(alone.read("key").unwrap().1, b"2");
    assert_eq!(alone.raft.status().await.members.len(), 1);
    let foundings = foundings(&*alone.raft.snapshot().state).unwrap();
    assert_eq!(foundings, [last + SKIPPED, last + 2 * SKIPPED]);
    assert!(alone.set("key", "3").await.unwrap().index > last + 2 * SKIPPED);
}

/// A recovery replaces the snapshot, the state and the log, in this order.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_recovery_can_be_repeated() {
    let node = Node::first().await;
    node.set("key", "1").await.unwrap();
    let (id, _, old) = node.stop().await;
    let new = tempfile::tempdir().unwrap();
    copy(old.path(), new.path());
    recover(new.path(), id).await;

    for replaced in [&["snapshots"][..], &["snapshots", "state"]] {
        let dir = tempfile::tempdir().unwrap();
        for name in ["snapshots", "state", "log", "log.marker"] {
            let from = if replaced.contains(&name) { &new } else { &old };
            copy(&from.path().join(name), &dir.path().join(name));
        }
        assert!(recover(dir.path(), id).await > SKIPPED, "{replaced:?}");
        let alone = Node::restarted_elsewhere(id, dir).await;
        alone.wait_ready().await;
        assert_eq!(alone.read("key").unwrap().1, b"1");
        alone.set("key", "2").await.unwrap();
    }
}

#[tokio::test]
async fn a_node_without_a_log_cannot_force_a_new_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let stopped = StoppedNode::open(dir.path()).await.unwrap();
    let refused = stopped.replay(1, &[]).await.map(drop);
    assert!(
        matches!(refused, Err(StartError::Options(_))),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_envelope_does_not_enter_the_log() {
    let node = Node::first().await;
    let unknown = vec![Expectation::absent(&b"no kind"[..])];
    let refused = node
        .raft
        .propose(put(node.raft.leadership().term, "key", "1", unknown))
        .await;
    assert!(matches!(refused, Err(ProposeError::Malformed(_))));
    node.set("key", "2").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_named_entry_that_fails_is_skipped() {
    let node = Node::first().await;
    let good = node.set("key", "1").await.unwrap().index;
    // The value of this key is no position of a sequence.
    let (key, position) = (counter("key").into(), 1);
    let mut poison = put(node.raft.leadership().term, "half", "1", vec![]);
    poison.actor = "ann".into();
    poison
        .commands
        .push(CommandKind::AdvanceSequence(AdvanceSequence { key, position }).into());
    assert!(in_time(node.raft.propose(poison)).await.is_err());
    let fatal = in_time(node.raft.fatal()).await;
    let Fatal::Poisoned { index, .. } = fatal else {
        panic!("{fatal}");
    };
    let (id, _, dir) = node.kill();

    let replay = async |skips: &[u64]| StoppedNode::open(dir.path()).await?.replay(id, skips).await;
    assert!(matches!(replay(&[]).await, Err(StartError::Core(again)) if again == fatal));
    assert!(matches!(
        replay(&[good, index]).await,
        Err(StartError::Options(_))
    ));
    let replayed = replay(&[index]).await.unwrap();
    assert!(
        matches!(&replayed.lost.skipped[..], [(at, what)] if *at == index && what.contains("ann"))
    );
    replayed.force_new_cluster(cluster(id)).await.unwrap();
    let alone = Node::restarted_elsewhere(id, dir).await;
    alone.wait_ready().await;
    assert_eq!(alone.read("key").unwrap().1, b"1");
    assert!(alone.read("half").is_none());
}
