//! A backup that looks good can be restored, and shows its data to nobody else.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use serde_json::json;
use tokio::process::Child;

use crate::statements::files::{cell, download, form, path, upload};

const WAIT_MAX: Duration = Duration::from_secs(60);

fn url(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

fn assert_private(directory: &Path) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        assert_eq!(
            entry.metadata().unwrap().permissions().mode() & 0o077,
            0,
            "{entry:?}"
        );
    }
}

#[tokio::test]
async fn a_new_cluster_archives_every_entry_although_it_keeps_few() {
    let directory = tempfile::tempdir().unwrap();
    let target = url(directory.path());
    let env = [
        ("DUET_BACKUP_TO", target.as_str()),
        ("DUET_BACKUP_LOG", "true"),
        ("DUET_LOG_KEEP_ENTRIES", "100"),
    ];
    let cluster = Cluster::start_with(1, &env).await;
    let archived = async |index: u64| {
        wait::until("the log is archived", WAIT_MAX, async || {
            assert_eq!(
                cluster.metrics(0).await.get("duet_backup_failures_total"),
                0.0
            );
            let list = cluster.duet_ok(&["backup", "list", &target]).await;
            let last: u64 = list.rsplit_once(" to ")?.1.trim().parse().unwrap();
            (last >= index).then_some(())
        })
        .await;
    };
    archived(0).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (n INT)").await;
    let index = root
        .sql(&"INSERT INTO d.t VALUES (1);".repeat(300))
        .await
        .index();
    cluster.duet_ok(&["cluster", "snapshot"]).await;
    archived(index).await;
    cluster
        .duet_ok(&[
            "restore", "--from", &target, "--at", "latest", "--table", "d.t", "--as", "d.u",
        ])
        .await;
    assert_eq!(
        root.cells("SELECT count(*) FROM d.u").await,
        json!([["300"]])
    );
}

#[tokio::test]
async fn a_backup_is_private_and_uses_no_damaged_part() {
    let cluster = Cluster::start(1).await;
    let (directory, restored) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let target = url(directory.path());
    assert_eq!(
        cluster
            .duet(&["backup", "verify", &target])
            .await
            .status
            .code(),
        Some(1)
    );

    cluster.duet_ok(&["backup", "--to", &target]).await;
    let parts = directory.path().join("parts");
    for part in fs::read_dir(&parts).unwrap() {
        fs::write(part.unwrap().path(), "damaged").unwrap();
    }
    fs::set_permissions(&parts, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.duet_ok(&["backup", "--to", &target]).await;
    assert_private(directory.path());
    assert_private(&cluster.nodes()[0].data_dir());

    fs::create_dir(restored.path().join("lost+found")).unwrap();
    let data = restored.path().to_str().unwrap();
    cluster
        .duet_ok(&["restore", "--from", &target, "--data-dir", data])
        .await;
}

#[tokio::test]
async fn a_restored_table_shows_no_rows_of_a_dropped_user() {
    let cluster = Cluster::start(1).await;
    let (root, directory) = (cluster.root().await, tempfile::tempdir().unwrap());
    let target = url(directory.path());
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE USER TABLE d.t (n INT); INSERT INTO d.t VALUES (1)")
        .await;
    root.create("ann", "user")
        .await
        .ok("INSERT INTO d.t VALUES (2)")
        .await;
    cluster.duet_ok(&["backup", "--to", &target]).await;
    root.ok("DROP USER ann").await;
    let namesake = root.create("ann", "user").await;
    let restore = ["restore", "--from", &target, "--table", "d.t", "--as"];
    for (rest, rows) in [
        (&["d.u"][..], json!([])),
        (&["d.v", "--dropped-users"], json!([[2]])),
    ] {
        cluster.duet_ok(&[&restore, rest].concat()).await;
        let all = format!("SELECT n FROM {}", rest[0]);
        assert_eq!(namesake.cells(&all).await, rows);
        assert_eq!(root.cells(&all).await, json!([[1]]));
    }
}

/// Makes a backup, and returns a running archiver that has reported to all nodes.
async fn archiver(cluster: &Cluster, target: &str) -> Child {
    let mut command = cluster.duet_command(&["backup", "--to", target, "--follow"]);
    let archiver = command.kill_on_drop(true).spawn().unwrap();
    for node in 0..cluster.nodes().len() {
        wait::until("the node knows the archiver", WAIT_MAX, async || {
            let metrics = cluster.metrics(node).await;
            (metrics.get("duet_backup_archived_seconds") > 0.0).then_some(())
        })
        .await;
    }
    archiver
}

#[tokio::test]
async fn every_node_keeps_the_log_for_the_archiver() {
    let mut cluster = Cluster::start_with(3, &[("DUET_LOG_KEEP_ENTRIES", "100")]).await;
    let (root, directory) = (cluster.root().await, tempfile::tempdir().unwrap());
    let target = url(directory.path());
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (n INT)").await;
    archiver(&cluster, &target).await.kill().await.unwrap();
    let inserts = "INSERT INTO d.t VALUES (1);".repeat(300);
    let index = root.sql(&inserts).await.index();
    for node in [1, 2] {
        let url = cluster.nodes()[node].url();
        root.sql_on(&url, "SELECT 1", &[]).await;
        cluster
            .duet_ok(&["cluster", "snapshot", "--url", &url])
            .await;
        wait::until("the node has purged its log", WAIT_MAX, async || {
            let metrics = cluster.metrics(node).await;
            (metrics.get("duet_raft_purged_index") > 0.0).then_some(())
        })
        .await;
    }
    // The archiver has only asked the first node.
    cluster.nodes_mut()[0].kill9();
    let mut command = cluster.duet_command(&["backup", "--to", &target, "--follow"]);
    let _archiver = command.kill_on_drop(true).spawn().unwrap();
    wait::until_archived(directory.path(), index).await;
    let backups = fs::read_dir(directory.path().join("backups")).unwrap();
    assert_eq!(backups.count(), 1, "a gap has caused another backup");
}

/// Writes a row with a file and deletes it. Returns a time at which the row existed, and a log
/// index after the removal of the file's record.
async fn short_lived_file(cluster: &Cluster, root: &User) -> (String, u64) {
    let (url, insert) = (&cluster.urls()[0], "INSERT INTO d.t VALUES (1, FILE('a'))");
    let reply = upload(root, url, form(insert, &[("a", b"hello")]), &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let file = path("d.t", &cell(root, "d.t", 1).await);
    let time = root.cells("SELECT now()").await[0][0].clone();
    root.ok("DELETE FROM d.t").await;
    wait::until("the file is removed", WAIT_MAX, async || {
        (download(root, url, &file, &[]).await.status == 404).then_some(())
    })
    .await;
    let index = root.sql("SELECT 1").await.index();
    (time.as_str().unwrap().to_owned(), index)
}

#[tokio::test]
async fn a_removed_file_does_not_prevent_a_restore() {
    let cluster = Cluster::start_with(1, &[("DUET_FILE_SWEEP_SECONDS", "2")]).await;
    let (root, directory) = (cluster.root().await, tempfile::tempdir().unwrap());
    let target = url(directory.path());
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE TABLE d.t (id INT, attachment FILE)").await;
    cluster.duet_ok(&["backup", "--to", &target]).await;
    let (unarchived, _) = short_lived_file(&cluster, &root).await;
    let _archiver = archiver(&cluster, &target).await;
    let (archived, index) = short_lived_file(&cluster, &root).await;
    wait::until_archived(directory.path(), index).await;

    let restore = async |at: &str, name: &str| {
        let from = ["restore", "--from", &target, "--at", at];
        let table = ["--table", "d.t", "--as", name];
        let output = cluster.duet(&[&from[..], &table].concat()).await;
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let warnings = restore(&unarchived, "d.lost").await;
    assert!(
        warnings.contains("removed before it was archived"),
        "{warnings}"
    );
    assert_eq!(root.cells("SELECT * FROM d.lost").await, json!([[1, null]]));
    restore(&archived, "d.kept").await;
    let file = path("d.kept", &cell(&root, "d.kept", 1).await);
    let file = download(&root, &cluster.urls()[0], &file, &[]).await;
    assert_eq!(file.content, b"hello");
}

#[tokio::test]
async fn restored_rows_are_copied_back_with_their_files() {
    let cluster = Cluster::start_with(1, &[("DUET_FILE_SWEEP_SECONDS", "2")]).await;
    let (root, directory) = (cluster.root().await, tempfile::tempdir().unwrap());
    let (target, node) = (url(directory.path()), &cluster.urls()[0]);
    root.ok("CREATE NAMESPACE d").await;
    root.ok("CREATE USER TABLE d.t (id INT, attachment FILE)")
        .await;
    let ann = root.create("ann", "user").await;
    let insert = "INSERT INTO d.t VALUES (1, FILE('a')), (2, FILE('b'))";
    upload(
        &ann,
        node,
        form(insert, &[("a", b"hello"), ("b", b"")]),
        &[],
    )
    .await;
    cluster.duet_ok(&["backup", "--to", &target]).await;
    ann.ok("DELETE FROM d.t").await;
    let table = ["--table", "d.t", "--as", "d.old"];
    cluster
        .duet_ok(&[&["restore", "--from", &target][..], &table].concat())
        .await;
    let left = path("d.old", &cell(&ann, "d.old", 2).await);
    root.ok("EXECUTE AS USER 'ann' (INSERT INTO d.t SELECT * FROM d.old WHERE id = 1)")
        .await;
    root.ok("DROP TABLE d.old").await;
    wait::until("the other file is removed", WAIT_MAX, async || {
        let path = format!("{left}?user_id=ann");
        (download(&root, node, &path, &[]).await.status == 404).then_some(())
    })
    .await;
    let file = path("d.t", &cell(&ann, "d.t", 1).await);
    assert_eq!(download(&ann, node, &file, &[]).await.content, b"hello");
    assert_eq!(download(&root, node, &file, &[]).await.status, 404);
}
