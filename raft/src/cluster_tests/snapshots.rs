//! Tests of snapshots: on request, damaged, and sent in several attempts.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::{StreamExt, stream};
use openraft::network::{NetSnapshot, RPCOption, RaftNetworkFactory};

use super::harness::{Node, TEST_TIMEOUT, in_time, member};
use crate::network::Network;
use crate::network::peers::Lane;
use crate::rpc::messages::{
    SnapshotChunk, SnapshotHead, SnapshotPart, SnapshotRequest, SnapshotResponse, VoteRecord,
};
use crate::rpc::path;
use crate::snapshot::{Snapshot, SnapshotDir};
use crate::type_config::Vote;
use crate::{Fatal, Retention};

/// Takes a snapshot and purges the log below it, so that a joining node needs the snapshot.
async fn snapshot_and_purge(node: &Node) {
    let covered = in_time(node.raft.take_snapshot()).await.unwrap();
    let core = &node.raft.replica().core;
    core.trigger().purge_log(covered).await.unwrap();
    let purged = crate::consensus::wait_for(core, |metrics| {
        metrics.purged.filter(|log_id| log_id.index >= covered)
    });
    in_time(purged).await.unwrap();
}

/// The file whose name begins with `prefix`, in the only snapshot of the node in `dir`.
fn snapshot_file(dir: &Path, prefix: &str) -> PathBuf {
    let only = |dir: &Path, prefix: &str| {
        let mut paths = fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let found = paths.find(|path| {
            let name = path.file_name().unwrap().to_str().unwrap();
            name.starts_with(prefix)
        });
        found.unwrap()
    };
    only(&only(&dir.join("snapshots"), "0"), prefix)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_damaged_snapshot_stops_and_names_the_file() {
    let first = Node::first().await;
    for i in 0..30 {
        first.set(&format!("key {i}"), "value").await.unwrap();
    }
    snapshot_and_purge(&first).await;
    let damaged = snapshot_file(first.dir.path(), "MANIFEST");
    let file = fs::OpenOptions::new().write(true).open(&damaged).unwrap();
    file.write_all_at(&[0xff; 8], 3).unwrap();

    let joining = Node::joined(&first);
    let ended = in_time(async {
        tokio::select! {
            fatal = first.raft.fatal() => fatal,
            _ = joining => panic!("the node joined with a damaged snapshot"),
        }
    });
    let Fatal::Storage(why) = ended.await else {
        panic!("the leader did not report a storage error")
    };
    let name = damaged.file_name().unwrap().to_str().unwrap();
    assert!(why.contains(name), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_requested_during_another_covers_the_latest_write() {
    let first = Node::first().await;
    for i in 0..10 {
        let raft = first.raft.clone();
        let before = tokio::spawn(async move { raft.take_snapshot().await });
        let index = first.set("key", &i.to_string()).await.unwrap().index;
        assert!(in_time(first.raft.take_snapshot()).await.unwrap() >= index);
        in_time(before).await.unwrap().unwrap();
    }
}

/// The messages of a transfer that stalls: the head, all files before number `cut`, and one byte of
/// that file.
fn stalled_transfer(
    snapshot: &SnapshotDir,
    cut: usize,
    vote: Vote,
) -> impl futures::Stream<Item = SnapshotRequest> + Send + 'static {
    let head = SnapshotPart::Head(SnapshotHead {
        vote: Some(VoteRecord::from(&vote)),
        manifest: snapshot.manifest().encode().into(),
        present: Vec::new(),
    });
    let chunk = |file: usize| {
        SnapshotPart::Chunk(SnapshotChunk {
            file: u32::try_from(file).unwrap(),
            offset: 0,
            bytes: snapshot
                .read_chunk(file, 0, if file < cut { 1 << 20 } else { 1 })
                .unwrap(),
        })
    };
    let parts: Vec<_> = [head].into_iter().chain((0..=cut).map(chunk)).collect();
    let parts = parts
        .into_iter()
        .map(|part| SnapshotRequest { part: Some(part) });
    stream::iter(parts).chain(stream::pending())
}

/// Waits until `condition` holds. `what` names it in the panic after a timeout.
async fn until(what: &str, condition: impl Fn() -> bool) {
    let waiting = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, waiting)
        .await
        .expect(what);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_transfer_continues_with_the_files_that_are_missing() {
    let first = Node::first().await;
    for i in 0..30 {
        first.set(&format!("key {i}"), "value").await.unwrap();
    }
    let second = Node::joined(&first).await;
    in_time(first.raft.take_snapshot()).await.unwrap();
    let snapshot = first.raft.replica().store.snapshots().current().unwrap();
    let vote = crate::consensus::read_metrics(&first.raft.replica().core, |metrics| metrics.vote);
    let files = &snapshot.manifest().files;
    let cut = files.iter().rposition(|file| file.size > 1).unwrap();
    assert!(cut > 0);

    // The first transfer ends when the file `cut` exists, so all files before it are complete.
    let peers = first.raft.peers().clone();
    let address = second.address.to_string();
    let peer = peers.peer(2, &address, Lane::Snapshot).unwrap();
    let file_begun = || {
        let dirs = fs::read_dir(second.dir.path().join("snapshots")).unwrap();
        let mut dirs = dirs.map(|dir| dir.unwrap().path());
        dirs.any(|dir| dir.join(&files[cut].name).exists())
    };
    let (cancel, cancelled) = tokio::sync::oneshot::channel::<()>();
    let parts = stalled_transfer(&snapshot, cut, vote).take_until(cancelled);
    let call = peer.client_streaming::<_, SnapshotResponse>(path::SNAPSHOT, parts);
    tokio::select! {
        answer = call => panic!("{answer:?}"),
        () = until("the file exists", file_begun) => drop(cancel),
    }
    let store = &second.raft.replica().store;
    let snapshots = store.snapshots();
    until("the transfer has ended", || snapshots.progress().is_none()).await;
    let present = snapshots.files_present(snapshot.manifest()).unwrap();
    assert_eq!(present.iter().position(|present| !present), Some(cut));

    // The next transfer sends the other files.
    let meta = snapshot.meta().unwrap();
    let mut client = Network::new(1, peers, Arc::default(), Retention::default())
        .new_snapshot_client(2, &member(second.address))
        .await;
    let never_cancelled = std::future::pending();
    // A transfer that makes progress has no deadline, however short the core's timeout is.
    let option = RPCOption::new(std::time::Duration::ZERO);
    let sent = client.full_snapshot(
        vote,
        Snapshot {
            meta,
            snapshot: snapshot.clone(),
        },
        never_cancelled,
        option,
    );
    in_time(sent).await.unwrap();

    // The node has ignored the snapshot, whose entries it had. Later entries remove the files.
    in_time(async {
        while second.dir.path().join("snapshots/new-incoming").exists() {
            first.set("key", "value").await.unwrap();
        }
    })
    .await;
}
