//! A copy of a cluster's state becomes another cluster.

use storage::keys::{catalog, meta};
use storage::parts;
use types::command::APPLY_VERSION;
use types::ids::Version;

use super::harness::{Node, in_time};
use crate::Member;
use crate::new_cluster::{NewCluster, foundings};
use crate::restore::Restore;

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_state_becomes_a_new_cluster_that_others_join() {
    const SKIPPED: u64 = 1_000_000;
    let old = Node::first().await;
    let before = old.set("key", "old").await.unwrap().index;
    let copied = old.raft.snapshot();
    old.set("key", "after the copy").await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    let restore = Restore::create(dir.path()).unwrap();
    let write = |part: parts::Part| restore.write(&part.bytes).is_ok();
    parts::copy(&*copied.state, write).unwrap();
    let cluster = NewCluster {
        node_id: 7,
        member: Member {
            voter_wanted: true,
            apply_version: APPLY_VERSION,
            ..Member::default()
        },
        record: b"the new cluster".to_vec(),
        skipped_indexes: SKIPPED,
        now: 0,
    };
    let last = in_time(restore.finish(cluster, vec![7; 16])).await.unwrap();
    assert_eq!(last, copied.applied + SKIPPED);
    assert!(copied.applied >= before);

    let first = Node::restarted_elsewhere(7, dir).await;
    in_time(first.raft.recovered()).await.unwrap();
    first.wait_ready().await;
    assert_eq!(first.read("key").unwrap().1, b"old");
    let state = first.raft.snapshot().state;
    let record = state.get(&meta::cluster()).unwrap().unwrap();
    assert!(record.ends_with(b"the new cluster"));
    assert_eq!(foundings(&*state).unwrap(), [last]);
    assert!(state.get(&catalog::node(1)).unwrap().is_none());
    let written = first.set("key", "new").await.unwrap().index;
    assert!(written > last);

    let announcing = first.stays_member(Vec::new());
    let second = Node::joined(&first).await;
    assert_eq!(second.raft.node_id(), 8);
    in_time(second.raft.wait_applied(written)).await.unwrap();
    assert_eq!(second.read("key").unwrap().1, b"new");
    assert_eq!(old.read("key").unwrap().1, b"after the copy");
    announcing.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_continues_to_a_point_in_time_with_archived_entries() {
    let old = Node::first().await;
    old.set("key", "in the copy").await.unwrap();
    let copied = old.raft.snapshot();
    old.set("key", "wanted").await.unwrap();
    let until = old.raft.last_stamps().wall_time;
    // The archive also contains changes of the membership.
    let _second = Node::joined(&old).await;
    let end = old.set("key", "mistake").await.unwrap().index;

    let entries = old.raft.archived_entries(copied.applied, end).unwrap();
    assert_eq!(entries.len() as u64, end - copied.applied);
    let mut log = parts::Part::default();
    for entry in entries {
        log.add(&entry.index.to_be_bytes(), &entry.record).unwrap();
    }
    for (until, value, is_complete) in [(until, "wanted", true), (i64::MAX, "mistake", false)] {
        let dir = tempfile::tempdir().unwrap();
        let restore = Restore::create(dir.path()).unwrap();
        let write = |part: parts::Part| restore.write(&part.bytes).is_ok();
        parts::copy(&*copied.state, write).unwrap();
        let mut replay = restore.replay(until).unwrap();
        assert_eq!(replay.position(), copied.applied);
        // Entries that the state already contains are skipped.
        for _ in 0..2 {
            assert_eq!(replay.apply(&log.bytes).unwrap(), is_complete);
        }
        let stored = restore.state().get(&catalog::counter("key")).unwrap();
        let (_, stored) = Version::split(stored.as_deref().unwrap()).unwrap();
        assert_eq!(stored, value.as_bytes());
    }
}
