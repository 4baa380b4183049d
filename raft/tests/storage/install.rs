//! Tests of installing snapshots: crashes at every step, and the check that the log still reaches
//! the state.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::{Disk, Node, apply, dump_of, flip_byte, names_in, rows, store, transfer};
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine, StorageHelper};
use raft::OpenEngine;
use raft::snapshot::Snapshot;
use raft::state_machine::{StateMachine, StateStore};
use raft::type_config::{TypeConfig, Vote};

/// Opens states, but fails the second time, as if the process ended there.
fn failing_second(disk: &Disk) -> OpenEngine {
    let (open, calls) = (disk.open_state(), AtomicUsize::new(0));
    Arc::new(move |dir| {
        if calls.fetch_add(1, Ordering::Relaxed) == 1 {
            let message = "the process ends here".to_owned();
            return Err(storage::Error::Io {
                operation: "open",
                message,
            });
        }
        open(dir)
    })
}

/// The step at which an installation is interrupted.
#[derive(Clone, Copy, Debug, PartialEq)]
enum InterruptedAt {
    /// The new state is on the disk, but was not opened.
    OpeningTheState,
    /// The received snapshot is not the current one yet.
    AdoptingTheSnapshot,
    /// The received snapshot is current, but the old state is still in use.
    WritingThePointer,
    /// The installation is complete, but the log was not purged.
    PurgingTheLog,
}

#[tokio::test]
async fn an_interrupted_installation_leaves_the_old_state_or_the_new_one() {
    for disk in Disk::both() {
        let here = tempfile::tempdir().unwrap();
        let mut state = crate::support::state_machine(&disk, here.path());
        apply(&mut state, rows(0..50)).await.unwrap();
        let snapshot = build(&mut state).await;
        let new = dump_of(&state);

        for step in [
            InterruptedAt::OpeningTheState,
            InterruptedAt::AdoptingTheSnapshot,
            InterruptedAt::WritingThePointer,
            InterruptedAt::PurgingTheLog,
        ] {
            let there = tempfile::tempdir().unwrap();
            let old = {
                let mut node = Node::open(&disk, there.path());
                node.log
                    .save_vote(&Vote::new_committed(1, 1))
                    .await
                    .unwrap();
                node.append(rows(0..7)).await;
                node.apply(rows(0..5)).await;
                build(&mut node.state).await;
                dump_of(&node.state)
            };
            install_until(step, &disk, there.path(), &snapshot).await;

            // The node opens, with the new state only if the installation was complete.
            let Node { mut log, mut state } = Node::open(&disk, there.path());
            store(&state).check_reaches(&log.handle()).unwrap();
            let found = dump_of(&state);
            let expected = if step == InterruptedAt::PurgingTheLog {
                &new
            } else {
                &old
            };
            assert!(found == *expected, "{step:?}");
            StorageHelper::<TypeConfig, _, _>::new(&mut log, &mut state)
                .with_id(1)
                .get_initial_state()
                .await
                .unwrap();
            // openraft then installs a current snapshot that is ahead of the state. The log never
            // begins after the current snapshot.
            let adopted = matches!(
                step,
                InterruptedAt::WritingThePointer | InterruptedAt::PurgingTheLog
            );
            let expected = if adopted { &new } else { &old };
            assert!(dump_of(&state) == *expected, "{step:?}");
            let current = state.get_current_snapshot().await.unwrap().unwrap();
            assert_eq!(current.meta.last_log_id, store(&state).applied().last);
            current.snapshot.verify_again().unwrap();
            assert!(log.handle().purged() <= current.meta.last_log_id);
            drop((log, state));

            // A second restart changes nothing.
            let node = Node::open(&disk, there.path());
            store(&node.state)
                .check_reaches(&node.log.handle())
                .unwrap();
            assert!(dump_of(&node.state) == *expected, "{step:?}");
        }
    }
}

async fn build(state: &mut StateMachine) -> Snapshot {
    let mut builder = state.get_snapshot_builder().await;
    builder.build_snapshot().await.unwrap()
}

/// Installs a snapshot in the node in `dir`, interrupted at `step`.
async fn install_until(step: InterruptedAt, disk: &Disk, dir: &Path, snapshot: &Snapshot) {
    let open = match step {
        InterruptedAt::OpeningTheState => failing_second(disk),
        _ => disk.open_state(),
    };
    let store = Arc::new(StateStore::open(dir, open).unwrap());
    let durable = crate::support::always_durable();
    let mut state = StateMachine::start(Arc::clone(&store), durable).unwrap();
    let received = transfer(&snapshot.snapshot, store.snapshots(), 1000)
        .finish()
        .unwrap();
    let obstacle = match step {
        // A directory with the name of the target makes the rename or the write of the pointer
        // fail.
        InterruptedAt::AdoptingTheSnapshot => {
            let number = |name: &str| name.trim_start_matches("new-").parse::<u64>().ok();
            let names = names_in(&dir.join("snapshots"));
            let next = names.iter().filter_map(|name| number(name)).max().unwrap() + 1;
            Some(dir.join(format!("snapshots/{next:020}/in-the-way")))
        }
        InterruptedAt::WritingThePointer => Some(dir.join("state/CURRENT.new/in-the-way")),
        InterruptedAt::OpeningTheState | InterruptedAt::PurgingTheLog => None,
    };
    if let Some(obstacle) = &obstacle {
        fs::create_dir_all(obstacle).unwrap();
    }
    let result = state.install_snapshot(&snapshot.meta, received).await;
    assert_eq!(
        result.is_ok(),
        step == InterruptedAt::PurgingTheLog,
        "{step:?}"
    );
    if let Some(obstacle) = obstacle {
        fs::remove_dir_all(obstacle.parent().unwrap()).unwrap();
    }
}

#[tokio::test]
async fn an_installed_state_shares_files_with_its_snapshot() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut state = crate::support::state_machine(&Disk::Rocks, here.path());
    apply(&mut state, rows(0..50)).await.unwrap();
    let snapshot = build(&mut state).await;
    let mut other = crate::support::state_machine(&Disk::Rocks, there.path());
    let received = transfer(&snapshot.snapshot, store(&other).snapshots(), 1000)
        .finish()
        .unwrap();
    other
        .install_snapshot(&snapshot.meta, received)
        .await
        .unwrap();
    let current = other.get_current_snapshot().await.unwrap().unwrap();
    // The current snapshot has the received files; it is not a new snapshot of the state.
    assert_eq!(current.snapshot.manifest(), snapshot.snapshot.manifest());
    let inode = |dir: &Path, name: &str| fs::metadata(dir.join(name)).ok().map(|file| file.ino());
    let mut shared = Vec::new();
    for file in &current.snapshot.manifest().files {
        let (ours, states) = (current.snapshot.path(), there.path().join("state/2"));
        if inode(ours, &file.name) == inode(&states, &file.name) {
            shared.push(&file.name);
        }
    }
    // The engine may have compacted some of the files already, so it need not share all of them.
    assert!(!shared.is_empty());
    assert!(
        shared.iter().all(|name| name.ends_with(".sst")),
        "{shared:?}"
    );
    // Later writes to the state do not change the snapshot.
    apply(&mut other, rows(50..60)).await.unwrap();
    store(&other).flush().unwrap();
    current.snapshot.verify_again().unwrap();
    build(&mut other).await.snapshot.verify_again().unwrap();
}

#[tokio::test]
async fn a_state_that_is_ahead_of_its_log_is_refused() {
    for disk in Disk::both() {
        let dir = tempfile::tempdir().unwrap();
        {
            let mut node = Node::open(&disk, dir.path());
            node.log
                .save_vote(&Vote::new_committed(1, 1))
                .await
                .unwrap();
            node.append(rows(0..30)).await;
            node.apply(rows(0..30)).await;
            // The log must be refused even if a snapshot ends where the state ends.
            build(&mut node.state).await;
        }
        // This log misses the last entry, and its marker does not know of it.
        let lost = tempfile::tempdir().unwrap();
        let mut node = Node::open(&disk, lost.path());
        node.log
            .save_vote(&Vote::new_committed(1, 1))
            .await
            .unwrap();
        node.append(rows(0..29)).await;
        let store = StateStore::open(dir.path(), disk.open_state()).unwrap();
        let error = store.check_reaches(&node.log.handle()).unwrap_err();
        assert!(error.to_string().contains("log lost its end"), "{error}");
        assert!(error.to_string().contains("ends at entry 28"), "{error}");
        node.append(rows(29..30)).await;
        store.check_reaches(&node.log.handle()).unwrap();
    }
}

#[tokio::test]
async fn a_missing_log_is_refused_even_without_its_marker() {
    let dir = tempfile::tempdir().unwrap();
    {
        let mut node = Node::open(&Disk::Rocks, dir.path());
        node.log
            .save_vote(&Vote::new_committed(1, 1))
            .await
            .unwrap();
        node.append(rows(0..5)).await;
        node.apply(rows(0..5)).await;
        store(&node.state).flush().unwrap();
    }
    fs::remove_dir_all(dir.path().join("log")).unwrap();
    fs::remove_file(dir.path().join("marker")).unwrap();
    let node = Node::open(&Disk::Rocks, dir.path());
    let error = store(&node.state)
        .check_reaches(&node.log.handle())
        .unwrap_err()
        .to_string();
    assert!(error.contains("the log is gone"), "{error}");
}

#[tokio::test]
async fn a_state_may_be_ahead_of_its_log_only_right_after_an_installation() {
    let (here, there) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let disk = Disk::Rocks;
    let mut state = crate::support::state_machine(&disk, here.path());
    apply(&mut state, rows(0..50)).await.unwrap();
    let snapshot = build(&mut state).await;
    {
        let mut node = Node::open(&disk, there.path());
        node.log
            .save_vote(&Vote::new_committed(1, 1))
            .await
            .unwrap();
        node.append(rows(0..7)).await;
        node.apply(rows(0..5)).await;
    }
    install_until(InterruptedAt::PurgingTheLog, &disk, there.path(), &snapshot).await;
    {
        let node = Node::open(&disk, there.path());
        store(&node.state)
            .check_reaches(&node.log.handle())
            .unwrap();
    }
    // After an entry was applied to the state, that entry must be in the log.
    let mut state = crate::support::state_machine(&disk, there.path());
    apply(&mut state, rows(50..51)).await.unwrap();
    store(&state).flush().unwrap();
    drop(state);
    let node = Node::open(&disk, there.path());
    let error = store(&node.state)
        .check_reaches(&node.log.handle())
        .unwrap_err()
        .to_string();
    assert!(error.contains("log lost its end"), "{error}");
}

#[tokio::test]
async fn damage_to_a_stored_snapshot_is_reported_with_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut state = crate::support::state_machine(&Disk::Rocks, dir.path());
    apply(&mut state, rows(0..50)).await.unwrap();
    build(&mut state).await;
    let built = state
        .get_current_snapshot()
        .await
        .unwrap()
        .unwrap()
        .snapshot;
    built.verify_again().unwrap();
    let table = names_in(built.path())
        .into_iter()
        .find(|name| name.ends_with(".sst"))
        .unwrap();
    flip_byte(&built.path().join(&table), 100);
    built.verify().unwrap();
    let error = built.verify_again().unwrap_err().to_string();
    assert!(error.contains(&table), "{error}");
}
