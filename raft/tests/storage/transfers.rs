//! Tests of the files that a node keeps from one transfer of a snapshot for the next.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::storage::RaftStateMachine;
use raft::snapshot::{
    FileRecord, Manifest, SnapshotDir, SnapshotError, SnapshotReceiver, SnapshotStore,
};
use raft::state_machine::{StateMachine, StateStore};
use storage::{Durability, Engine, Op};
use tempfile::{TempDir, tempdir};
use types::limits::RPC_MESSAGE_MAX_BYTES;

use crate::support::{
    Disk, always_durable, apply, dump_of, flip_byte, names_in, rows, store, transfer,
};

/// An engine whose checkpoints also have the table files in a directory. RocksDB would compact its
/// own at any moment.
struct WithTables(Arc<dyn Engine>, PathBuf);

impl Engine for WithTables {
    fn write(&self, ops: &[Op], durability: Durability) -> storage::Result<()> {
        self.0.write(ops, durability)
    }

    fn snapshot(&self) -> Arc<dyn storage::Snapshot> {
        self.0.snapshot()
    }

    fn flush(&self) -> storage::Result<()> {
        self.0.flush()
    }

    fn checkpoint(&self, dir: &Path) -> storage::Result<()> {
        self.0.checkpoint(dir)?;
        for name in names_in(&self.1)
            .iter()
            .filter(|name| name.ends_with(".sst"))
        {
            fs::hard_link(self.1.join(name), dir.join(name)).unwrap();
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> storage::Result<Option<Vec<u8>>> {
        self.0.get(key)
    }
}

fn state_machine(dir: &Path) -> StateMachine {
    let (open, tables) = (Disk::memory().open_state(), dir.to_owned());
    let open: raft::OpenEngine =
        Arc::new(move |dir| Ok(Arc::new(WithTables(open(dir)?, tables.clone()))));
    let store = Arc::new(StateStore::open(dir, open).unwrap());
    StateMachine::start(store, always_durable()).unwrap()
}

struct Replica {
    state: StateMachine,
    dir: TempDir,
}

impl Replica {
    fn new() -> Replica {
        let dir = tempdir().unwrap();
        Replica {
            state: state_machine(dir.path()),
            dir,
        }
    }

    async fn snapshot_after(&mut self, entries: Range<u64>) -> SnapshotDir {
        for number in entries.clone().step_by(10) {
            // The path makes the content differ between replicas, at the same size.
            let path = self.dir.path().join(format!("{number:06}.sst"));
            fs::write(&path, path.to_str().unwrap().repeat(100)).unwrap();
        }
        apply(&mut self.state, rows(entries)).await.unwrap();
        store(&self.state).build_snapshot().unwrap().snapshot
    }

    async fn install(&mut self, snapshot: &SnapshotDir) {
        let received = transfer(snapshot, store(&self.state).snapshots(), 1000);
        let (meta, received) = (snapshot.meta().unwrap(), received.finish().unwrap());
        self.state.install_snapshot(&meta, received).await.unwrap();
    }
}

fn tables<'a>(files: impl IntoIterator<Item = &'a FileRecord>) -> Vec<String> {
    let names = files.into_iter().map(|file| file.name.clone());
    names.filter(|name| name.ends_with(".sst")).collect()
}

/// The table files of the manifest that need no transfer.
fn tables_present(to: &SnapshotStore, manifest: &Manifest) -> Vec<String> {
    let files = manifest
        .files
        .iter()
        .zip(to.files_present(manifest).unwrap());
    tables(files.filter_map(|(file, present)| present.then_some(file)))
}

/// The manifest as an older build has it.
fn without_hashes(snapshot: &SnapshotDir) -> Manifest {
    let mut manifest = snapshot.manifest().clone();
    manifest.files.iter_mut().for_each(|file| file.xxh64 = None);
    manifest
}

fn send(from: &SnapshotDir, to: &mut SnapshotReceiver, file: usize) -> Result<(), SnapshotError> {
    to.write_chunk(file, 0, &from.read_chunk(file, 0, usize::MAX).unwrap())
}

#[tokio::test]
async fn a_newer_snapshot_reuses_undamaged_files_after_a_restart() {
    let (mut leader, there) = (Replica::new(), tempdir().unwrap());
    let old = leader.snapshot_after(0..50).await;
    let to = SnapshotStore::open(there.path()).unwrap();
    // The snapshot arrives completely, but is not installed.
    drop(transfer(&old, &to, 1000).finish().unwrap());
    let kept = tables(&old.manifest().files);
    assert!(kept.len() > 1);
    flip_byte(&there.path().join("new-incoming").join(&kept[0]), 100);

    let to = SnapshotStore::open(there.path()).unwrap();
    let new = leader.snapshot_after(50..60).await;
    assert_eq!(tables_present(&to, new.manifest()), kept[1..]);
    transfer(&new, &to, 1000)
        .finish()
        .unwrap()
        .verify_again()
        .unwrap();
}

#[tokio::test]
async fn a_newer_snapshot_reuses_the_files_of_an_installed_one() {
    let (mut leader, mut follower) = (Replica::new(), Replica::new());
    let old = leader.snapshot_after(0..50).await;
    follower.install(&old).await;
    let new = leader.snapshot_after(50..60).await;
    let present = tables_present(store(&follower.state).snapshots(), new.manifest());
    assert_eq!(present, tables(&old.manifest().files));
    follower.install(&new).await;
    assert_eq!(dump_of(&follower.state), dump_of(&leader.state));
    assert_eq!(names_in(&follower.dir.path().join("snapshots")).len(), 1);
}

#[tokio::test]
async fn a_new_leader_interrupts_the_transfer_and_replaces_files_of_the_same_name() {
    let (mut first, mut second, there) = (Replica::new(), Replica::new(), tempdir().unwrap());
    let old = first.snapshot_after(0..50).await;
    let new = second.snapshot_after(0..50).await;
    assert_eq!(tables(&old.manifest().files), tables(&new.manifest().files));
    let to = SnapshotStore::open(there.path()).unwrap();
    let mut former = SnapshotReceiver::new(&to, old.manifest().clone(), &[]).unwrap();
    send(&old, &mut former, 0).unwrap();
    assert_eq!(to.progress().unwrap().bytes, old.manifest().files[0].size);

    let mut same_crc = old.manifest().clone();
    same_crc.files[0].xxh64 = new.manifest().files[0].xxh64;
    assert_eq!(tables_present(&to, &same_crc), [""; 0]);
    assert!(SnapshotReceiver::new(&to, same_crc, &[true]).is_err());
    let receiver = transfer(&new, &to, 1000);
    assert!(matches!(
        send(&old, &mut former, 1),
        Err(SnapshotError::Interrupted)
    ));
    drop(former);
    receiver.finish().unwrap().verify_again().unwrap();
    assert_eq!(to.progress(), None);
}

#[tokio::test]
async fn a_file_that_changes_after_its_arrival_is_sent_again() {
    let (mut leader, there) = (Replica::new(), tempdir().unwrap());
    let snapshot = leader.snapshot_after(0..50).await;
    let to = SnapshotStore::open(there.path()).unwrap();
    let receiver = transfer(&snapshot, &to, 1000);
    let all = tables(&snapshot.manifest().files);
    fs::write(receiver.path().join(&all[0]), "changed").unwrap();
    let error = receiver.finish().unwrap_err().to_string();
    assert!(error.contains(&all[0]), "{error}");
    assert_eq!(tables_present(&to, snapshot.manifest()), all[1..]);
}

#[tokio::test]
async fn files_without_a_hash_are_reused_only_for_the_same_snapshot() {
    let (mut leader, there) = (Replica::new(), tempdir().unwrap());
    let old = leader.snapshot_after(0..50).await;
    let new = leader.snapshot_after(50..60).await;
    let to = SnapshotStore::open(there.path()).unwrap();
    let receive = |present| SnapshotReceiver::new(&to, without_hashes(&old), present).unwrap();
    send(&old, &mut receive(&[]), 0).unwrap();
    assert_eq!(tables_present(&to, &without_hashes(&new)).len(), 0);
    assert_eq!(tables_present(&to, &without_hashes(&old)).len(), 1);
    let mut receiver = receive(&[true]);
    for file in 1..old.manifest().files.len() {
        send(&old, &mut receiver, file).unwrap();
    }
    assert_eq!(receiver.finish().unwrap().manifest(), old.manifest());
}

#[tokio::test]
async fn a_snapshot_after_an_upgrade_adds_the_hashes() {
    let mut node = Replica::new();
    let old = node.snapshot_after(0..50).await;
    drop(node.state);
    fs::write(old.path().join("SNAPSHOT"), without_hashes(&old).encode()).unwrap();
    node.state = state_machine(node.dir.path());
    let new = node.snapshot_after(50..60).await;
    assert_eq!(new.manifest().files[0], old.manifest().files[0]);
}

#[tokio::test]
async fn the_manifest_of_200_000_files_fits_into_a_message() {
    let mut node = Replica::new();
    let mut manifest = node.snapshot_after(0..1).await.manifest().clone();
    let file = |number| FileRecord {
        name: format!("{number:09}.sst"),
        size: 64 << 20,
        crc32: u32::MAX,
        xxh64: Some(number),
    };
    manifest.files = (0..200_000).map(file).collect();
    // The head of a transfer has a further byte for each file.
    assert!(manifest.encode().len() + manifest.files.len() < RPC_MESSAGE_MAX_BYTES);
}
