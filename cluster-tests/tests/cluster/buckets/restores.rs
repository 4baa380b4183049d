//! A backup holds the bytes of the files in a bucket. A restore leaves the objects alone, and a
//! recovered cluster keeps them until it adopts them.

use std::path::Path;
use std::sync::Arc;

use cluster_tests::bucket::{CACHE_BYTES, Operation, Outage, set_files_to};
use cluster_tests::{Cluster, chunks, sound, wait};

use super::fixture::{FILE_BYTES, Fixture, RESET, SWEEP, UNDELETED, WAIT_MAX, upload_as};
use crate::statements::files::{cell, download, path};

const ADOPT: &str = "ALTER SYSTEM ADOPT FILES";

/// Returns the uncompressed size of the parts of all backups, in whole files.
fn files_in(directory: &Path) -> usize {
    let parts = std::fs::read_dir(directory.join("parts")).unwrap();
    let parts = parts.map(|part| std::fs::File::open(part.unwrap().path()).unwrap());
    let bytes = parts.map(|part| zstd::decode_all(part).unwrap().len());
    bytes.sum::<usize>() / FILE_BYTES
}

/// Stops the original, and restores it into a cluster with the same keys for the bucket. That
/// cluster must have the first `files` files, and never touch the objects of the original.
async fn assert_restored(original: &mut Fixture, from: &[&str], files: u32) {
    original.cluster.kill_all();
    let bucket = Arc::clone(&original.bucket);
    let objects = original.objects("a").await;
    bucket.endpoint.reopen();
    bucket.endpoint.take_requests();
    let mut cluster = Cluster::describe(1, &[SWEEP, (CACHE_BYTES, "0")]);
    cluster.give_bucket(Arc::clone(&bucket));
    let data_dir = cluster.nodes()[0].data_dir().display().to_string();
    let restore = [&["restore", "--data-dir", &data_dir, "--from"], from].concat();
    cluster.duet_ok(&restore).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    let it = Fixture {
        cluster,
        bucket,
        root,
    };
    assert!(!it.has_location().await);
    it.assert_served(0..files).await;
    sound::assert_sound(&it.cluster).await;
    assert_eq!(it.bucket.endpoint.take_requests(), []);

    // Both clusters can share the location.
    it.root.ok(&set_files_to("a")).await;
    it.until_moved(0).await;
    it.assert_served(0..files).await;
    for request in it.bucket.endpoint.take_requests() {
        let is_foreign = request.keys.iter().any(|key| objects.contains(key));
        assert!(!is_foreign, "{request:?}");
    }
    assert!(it.objects("a").await.is_superset(&objects));
}

#[tokio::test]
async fn a_backup_has_each_chunk_once_and_a_restore_needs_no_bucket() {
    let mut it = Fixture::start(1, 0).await;
    let objects = it.fill(0..5).await;
    // The state of the backup also has an object that waits for its deletion.
    upload_as(&it.root.create("ann", "user").await, 0..1).await;
    it.until_moved(0).await;
    it.bucket
        .endpoint
        .fail(Outage::Delays(&[Operation::Delete]));
    it.root.ok("DROP USER ann PURGE").await;
    it.until_metric(UNDELETED, 1.0).await;

    let directory = it.cluster.directory().join("backups");
    let target = format!("file://{}", directory.display());
    it.bucket.endpoint.take_requests();
    for _ in 0..3 {
        it.cluster.duet_ok(&["backup", "--to", &target]).await;
        assert_eq!(files_in(&directory), 5);
    }
    // One of seven backups verifies a part, and reads its chunks again.
    let requests = it.bucket.endpoint.take_requests();
    for key in &objects {
        let reads = requests.iter().filter(|it| it.keys.contains(key)).count();
        assert!((1..=2).contains(&reads), "{reads} reads of {key}");
    }

    it.bucket.endpoint.fail(Outage::Refuses);
    it.cluster.duet_ok(&["backup", "verify", &target]).await;
    let table = [
        "restore", "--from", &target, "--table", "d.t", "--as", "d.old",
    ];
    it.cluster.duet_ok(&table).await;
    let copy = path("d.old", &cell(&it.root, "d.old", 3).await);
    it.assert_download(&it.cluster.urls()[0], &copy, 3).await;
    assert_restored(&mut it, &[&target], 5).await;
}

#[tokio::test]
#[ignore = "waits for the archive of the log"]
async fn a_restore_from_the_archived_log_needs_no_bucket() {
    let mut it = Fixture::start(1, 0).await;
    let directory = it.cluster.directory().join("backups");
    let target = format!("file://{}", directory.display());
    it.cluster.duet_ok(&["backup", "--to", &target]).await;
    // Only the log has the setting and the marks, and only the bucket has the bytes.
    it.fill(0..3).await;
    let time = it.root.cells("SELECT NOW()").await[0][0].clone();
    let last = it.root.sql("DELETE FROM d.t WHERE id = 2").await.index();
    let follow = ["backup", "--to", &target, "--follow"];
    let mut archiver = it.cluster.duet_command(&follow).spawn().unwrap();
    wait::until_archived(&directory, last).await;
    archiver.kill().await.unwrap();
    assert_restored(&mut it, &[&target, "--at", time.as_str().unwrap()], 3).await;
    assert_restored(&mut it, &[&target, "--at", "latest"], 2).await;
}

#[tokio::test]
#[ignore = "waits for the archive of the log"]
async fn an_outage_of_the_bucket_does_not_stop_the_archive() {
    let it = Fixture::start(1, 0).await;
    let directory = it.cluster.directory().join("backups");
    let target = format!("file://{}", directory.display());
    it.cluster.duet_ok(&["backup", "--to", &target]).await;
    let set = it.root.sql(&set_files_to("a")).await.index();
    let follow = ["backup", "--to", &target, "--follow"];
    let mut archiver = it.cluster.duet_command(&follow).spawn().unwrap();
    wait::until_archived(&directory, set).await;
    it.upload(0..3).await;
    it.until_objects("a", 3).await;
    it.until_moved(0).await;
    it.bucket.endpoint.fail(Outage::Refuses);
    let last = it.root.sql("INSERT INTO d.t (id) VALUES (3)").await.index();
    wait::until_archived(&directory, last).await;
    archiver.kill().await.unwrap();
}

/// Loses all nodes but the last, and makes that one a cluster.
async fn recover_from_last(it: &mut Fixture) {
    it.cluster.kill_all();
    while it.cluster.nodes().len() > 1 {
        it.cluster.forget(0);
    }
    let data_dir = it.cluster.nodes()[0].data_dir().display().to_string();
    let recover = ["cluster", "recover", "--data-dir", &data_dir, "--yes"];
    it.cluster.duet_ok(&recover).await;
    it.cluster.restart(&[0]).await;
    it.root = it.cluster.root().await;
}

#[tokio::test]
async fn a_recovery_from_a_node_that_has_missed_a_move_keeps_the_files() {
    let mut it = Fixture::start(3, 0).await;
    it.fill(0..3).await;
    it.cluster.nodes_mut()[2].kill9();
    let client = it.cluster.client().pinned_to(0);
    client.sql(RESET).await.unwrap();
    wait::until("the files are home", WAIT_MAX, async || {
        let mut undeleted = 0.0;
        for node in 0..2 {
            undeleted += it.cluster.metrics(node).await.get(UNDELETED);
        }
        (undeleted == 3.0).then_some(())
    })
    .await;
    // The object of a removed file does not wait for the node.
    client.sql("DELETE FROM d.t WHERE id = 2").await.unwrap();
    it.until_objects("a", 2).await;
    recover_from_last(&mut it).await;
    it.assert_served(0..2).await;
}

#[tokio::test]
async fn a_recovered_cluster_deletes_inherited_objects_only_after_it_adopts_them() {
    let mut it = Fixture::start(1, 0).await;
    let objects = it.fill(0..3).await;
    recover_from_last(&mut it).await;
    assert!(it.has_location().await);
    it.root.ok("DELETE FROM d.t WHERE id = 0").await;
    wait::until("the doctor names the statement", WAIT_MAX, async || {
        let notes = it.until_doctor_exits(0).await;
        notes.contains(ADOPT).then_some(())
    })
    .await;
    // The cluster deletes its own objects, and passes the inherited one on its way.
    let ann = it.root.create("ann", "user").await;
    upload_as(&ann, 0..1).await;
    it.until_moved(0).await;
    it.until_objects("a", 4).await;
    ann.refused(ADOPT, 403, "PERMISSION_DENIED").await;
    it.root.ok("DROP USER ann PURGE").await;
    assert_eq!(it.until_objects("a", 3).await, objects);

    it.root.ok(ADOPT).await;
    it.until_objects("a", 2).await;
    it.assert_served(1..3).await;
    sound::assert_sound(&it.cluster).await;
}

#[tokio::test]
async fn a_recovery_from_an_old_state_marks_its_lost_files_and_backups_go_on() {
    const CACHE: usize = FILE_BYTES * 3 / 2;
    let mut it = Fixture::start(1, CACHE).await;
    it.root.ok(&set_files_to("a")).await;
    let ann = it.root.create("ann", "user").await;
    upload_as(&ann, 0..2).await;
    it.until_objects("a", 2).await;
    it.until_moved(CACHE).await;
    let url = it.cluster.nodes()[0].url();
    let path_of = async |id| path("d.t", &cell(&ann, "d.t", id).await) + "?user_id=ann";
    // The cache has the file 0, only the bucket has the file 1, and only the disk the file 2.
    let cached = path_of(0).await;
    it.assert_download(&url, &cached, 0).await;
    it.bucket.endpoint.fail(Outage::Refuses);
    upload_as(&ann, 2..3).await;
    let lost = [path_of(1).await, path_of(2).await];

    it.cluster.kill_all();
    let data_dir = it.cluster.nodes()[0].data_dir();
    let behind = it.cluster.directory().join("behind");
    let mut copy = std::process::Command::new("cp");
    copy.arg("-R").arg(&data_dir).arg(&behind);
    assert!(copy.status().unwrap().success());
    for chunk in chunks::stored(&behind) {
        std::fs::remove_file(chunk).unwrap();
    }
    it.cluster.restart(&[0]).await;
    it.root.ok("DROP USER ann PURGE").await;
    it.bucket.endpoint.repair().await;
    it.until_objects("a", 0).await;
    it.cluster.kill_all();
    std::fs::remove_dir_all(&data_dir).unwrap();
    std::fs::rename(&behind, &data_dir).unwrap();
    recover_from_last(&mut it).await;

    wait::until("the doctor names the files", WAIT_MAX, async || {
        let found = it.until_doctor_exits(1).await;
        found.contains("2 files are lost").then_some(())
    })
    .await;
    assert_eq!(it.objects("a").await.len(), 1);
    it.assert_download(&url, &cached, 0).await;
    for path in &lost {
        assert_eq!(download(&it.root, &url, path, &[]).await.status, 404);
    }
    let violations = sound::violations(&it.cluster).await;
    assert_eq!(violations.len(), 2, "{violations:?}");
    let directory = it.cluster.directory().join("backups");
    let target = format!("file://{}", directory.display());
    it.cluster.duet_ok(&["backup", "--to", &target]).await;
    assert_eq!(files_in(&directory), 1);
    let table = [
        "restore", "--from", &target, "--table", "d.t", "--as", "d.old",
    ];
    it.cluster.duet_ok(&table).await;
    it.root.ok("DROP USER ann PURGE").await;
    it.until_doctor_exits(0).await;
}
