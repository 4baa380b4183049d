//! Tests of the leader's checks: diverged replicas, full disks, and members with older builds.

use std::sync::atomic::Ordering;
use std::time::Duration;

use storage::keys::rows;
use types::command::{APPLY_VERSION, Change, CommandKind, Envelope, RequireVersion, Write};
use types::limits::DIGEST_MARK_ENTRIES;

use super::harness::{Node, in_time, is_applied, options, three};
use crate::{Disk, Fatal, ProposeError, Proposed, Raft, StartError};

/// Pause of `until` between two checks.
const PAUSE: Duration = Duration::from_millis(20);

/// Calls `check` until it returns a value.
async fn until<T>(mut check: impl AsyncFnMut() -> Option<T>) -> T {
    in_time(async {
        loop {
            if let Some(value) = check().await {
                return value;
            }
            // sleep: nothing notifies of the condition, so it is polled.
            tokio::time::sleep(PAUSE).await;
        }
    })
    .await
}

/// Writes single entries until the next one at which digests are compared.
async fn write_past_a_mark(leader: &Node) {
    let start = leader.raft.applied();
    let mark = start.next_multiple_of(DIGEST_MARK_ENTRIES).max(1);
    while leader.raft.applied() < mark {
        assert!(is_applied(&leader.set("key", "value").await.unwrap()));
    }
}

/// Makes the state of a node diverge from the next entry on.
fn corrupt(node: &Node) {
    node.raft
        .replica()
        .store
        .corruption
        .store(1, Ordering::SeqCst);
}

/// Waits until the node has stopped because its state diverged.
async fn stopped_as_diverged(node: &Node) {
    let fatal = in_time(node.raft.fatal()).await;
    assert!(
        matches!(&fatal, Fatal::Storage(why) if why.contains("diverged")),
        "{fatal:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_follower_stops_and_refuses_to_start_again() {
    let [first, second, third] = three().await;
    corrupt(&third);
    write_past_a_mark(&first).await;
    stopped_as_diverged(&third).await;
    // The two others agree with each other and keep working.
    let index = first.set("key", "after").await.unwrap().index;
    in_time(second.raft.wait_applied(index)).await.unwrap();
    assert_eq!(first.raft.digest_at(index), second.raft.digest_at(index));
    assert_eq!(first.raft.differing_members().0, 1);

    let (id, address, dir) = third.kill();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let restarted = Raft::start(options(id, address, dir.path(), &runtime)).await;
    let Err(StartError::Storage(storage::Error::Corrupt { what })) = restarted.map(|_| "started")
    else {
        panic!("the diverged node started again");
    };
    assert!(what.contains("diverged"), "{what}");
    runtime.shutdown_background();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_diverged_leader_stops() {
    let [first, second, _third] = three().await;
    corrupt(&first);
    write_past_a_mark(&first).await;
    stopped_as_diverged(&first).await;
    drop(first.kill());
    let leader = second.wait_leader(|leader| leader != 1).await;
    assert!([2, 3].contains(&leader));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_voters_that_differ_are_reported_and_keep_working() {
    let first = Node::first().await;
    let second = Node::joined(&first).await;
    corrupt(&second);
    write_past_a_mark(&first).await;
    until(async || (first.raft.differing_members().0 == 1).then_some(())).await;
    let index = first.set("key", "after").await.unwrap().index;
    in_time(second.raft.wait_applied(index)).await.unwrap();
}

/// An envelope that writes a row, or deletes it if `value` is None.
fn row(term: u64, value: Option<&'static str>) -> Envelope {
    let change = Change {
        key: rows::table_prefix(9).into(),
        after: value.map(Into::into),
        event: None,
    };
    let write = Write {
        changes: vec![change],
        ..Write::default()
    };
    Envelope {
        term,
        commands: vec![CommandKind::Write(write).into()],
        ..Envelope::default()
    }
}

async fn propose(node: &Node, value: Option<&'static str>) -> Result<Proposed, ProposeError> {
    let term = node.raft.leadership().term;
    in_time(node.raft.propose(row(term, value))).await
}

fn disk(full: bool) -> Disk {
    Disk {
        free_bytes: Some(7),
        full,
        ..Disk::UNKNOWN
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn growth_is_refused_once_a_majority_has_full_disks() {
    let [first, second, third] = three().await;
    second.disk.send_replace(disk(true));
    let second_is_full = async || {
        let status = first.raft.status().await;
        status
            .members
            .iter()
            .find(|member| member.node_id == 2)?
            .disk
            .full
            .then_some(())
    };
    until(second_is_full).await;
    assert!(is_applied(
        &propose(&first, Some("one disk is full")).await.unwrap()
    ));

    third.disk.send_replace(disk(true));
    until(async || first.raft.growth_refused().then_some(())).await;
    let before = first.raft.applied();
    assert_eq!(
        propose(&first, Some("two disks are full")).await,
        Err(ProposeError::DiskFull)
    );
    assert_eq!(
        first.raft.applied(),
        before,
        "the refused write was appended"
    );
    assert!(
        is_applied(&propose(&first, None).await.unwrap()),
        "a delete was refused"
    );
    assert!(is_applied(&first.set("counter", "1").await.unwrap()));

    third.disk.send_replace(disk(false));
    until(async || (!first.raft.growth_refused()).then_some(())).await;
    assert!(is_applied(
        &propose(&first, Some("room again")).await.unwrap()
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_full_disk_transfers_its_leadership_to_a_node_with_space() {
    let [first, second, third] = three().await;
    first.disk.send_replace(disk(true));
    let leader = match second.wait_leader(|leader| leader != 1).await {
        2 => &second,
        _ => &third,
    };
    leader.wait_ready().await;
    let grown = propose(leader, Some("grows")).await.unwrap();
    assert!(is_applied(&grown));
    // The full node still replicates, and one full disk does not block writes.
    in_time(first.raft.wait_applied(grown.index)).await.unwrap();
    assert!(!first.raft.leadership().is_leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_fails_to_free_space_stops_without_another_write() {
    let node = Node::first().await;
    assert!(is_applied(&node.set("key", "value").await.unwrap()));
    // A checkpoint needs a directory that does not exist. After its failure, the engine refuses
    // every change.
    let store = &node.raft.replica().store;
    assert!(store.engine().checkpoint(store.data_dir()).is_err());
    node.disk.send_replace(disk(true));
    let fatal = in_time(node.raft.fatal()).await;
    assert!(
        matches!(&fatal, Fatal::Storage(why) if why.contains("cannot free the space")),
        "{fatal:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_command_is_refused_while_a_member_has_an_older_build() {
    let first = Node::first().await;
    let second = Node::joined(&first).await;
    let propose = async || {
        let required = RequireVersion {
            apply_version: APPLY_VERSION,
        };
        let envelope = Envelope {
            term: first.raft.leadership().term,
            commands: vec![CommandKind::RequireVersion(required).into()],
            ..Envelope::default()
        };
        in_time(first.raft.propose(envelope)).await
    };
    assert!(is_applied(&propose().await.unwrap()));

    // The second node restarts with an older build and announces it.
    let second = Node::restarted_as(second.stop().await, APPLY_VERSION - 1).await;
    let refused = ProposeError::NotAllCanApply {
        needs: APPLY_VERSION,
        have: APPLY_VERSION - 1,
    };
    until(async || (propose().await.as_ref() == Err(&refused)).then_some(())).await;
    let index = first.set("key", "value").await.unwrap().index;
    in_time(second.raft.wait_applied(index)).await.unwrap();

    let _second = Node::restarted_as(second.stop().await, APPLY_VERSION).await;
    let accepted = async || propose().await.ok();
    assert!(is_applied(&until(accepted).await));
}
