//! A backup reads few of the parts that it shares with earlier ones, and may take long.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster_tests::lab::process::read_bytes;
use cluster_tests::{Cluster, wait};
use serde_json::json;

use crate::statements::files::{cell, content, download, form, path, upload};

/// Number of backups that together verify all parts.
const ROUNDS: usize = 7;
const WAIT_MAX: Duration = Duration::from_secs(90);

fn files(directory: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[tokio::test]
async fn backups_take_turns_to_verify_and_repair_shared_parts() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d; CREATE TABLE d.t (n INT UNIQUE); INSERT INTO d.t VALUES (1)")
        .await;
    let (directory, key) = (cluster.directory().join("b"), cluster.directory().join("k"));
    fs::write(&key, "k".repeat(32)).unwrap();
    let target = format!("file://{}", directory.display());
    // Returns the number of repaired parts.
    let run = async |args: &[&str]| {
        let common = [
            "backup",
            "--key-file",
            key.to_str().unwrap(),
            "--token",
            &root.token,
        ];
        let output = cluster.duet(&[&common, args].concat()).await;
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{args:?}: {said}");
        said.matches("storing it again").count()
    };
    let back_up = async |flag: &str| {
        let repaired = run(&["--to", &target, flag]).await;
        run(&["prune", &target, "--keep", "1", "--yes"]).await;
        repaired
    };
    let damage_all = |damage: fn(&mut Vec<u8>)| {
        for part in files(&directory.join("parts")) {
            let mut bytes = fs::read(&part).unwrap();
            damage(&mut bytes);
            fs::write(part, bytes).unwrap();
        }
    };
    let (usual, verify) = ("--max-rate-mib=0", ["verify", &target]);
    back_up(usual).await;

    damage_all(|bytes| bytes[30] ^= 1);
    let mut rounds_with_repairs = 0;
    for _ in 0..ROUNDS {
        rounds_with_repairs += usize::from(back_up(usual).await > 0);
    }
    assert!(rounds_with_repairs > 1, "one backup has read all parts");
    run(&verify).await;

    damage_all(|bytes| bytes[30] ^= 1);
    assert!(back_up("--verify-all").await > 1);
    run(&verify).await;

    damage_all(|bytes| bytes.truncate(30));
    for part in files(&directory.join("parts")).iter().step_by(2) {
        fs::remove_file(part).unwrap();
    }
    assert!(back_up(usual).await > 0);
    run(&verify).await;
}

#[tokio::test]
async fn the_node_reads_an_unchanged_file_only_for_the_backup_that_verifies_it() {
    const SIZE: usize = 2 << 20;
    let cluster = Cluster::start(1).await;
    let (root, url) = (cluster.root().await, &cluster.urls()[0]);
    root.ok("CREATE NAMESPACE d; CREATE TABLE d.t (id INT, attachment FILE)")
        .await;
    let insert = form(
        "INSERT INTO d.t VALUES (1, FILE('f'))",
        &[("f", &content(SIZE))],
    );
    assert_eq!(upload(&root, url, insert, &[]).await.status, 200);
    let target = format!("file://{}/b", cluster.directory().display());
    let reads_file = async || {
        let before = read_bytes(cluster.nodes()[0].pid());
        cluster
            .duet_ok(&["backup", "--to", &target, "--token", &root.token])
            .await;
        read_bytes(cluster.nodes()[0].pid()) - before >= SIZE as u64
    };
    assert!(reads_file().await);
    let mut reads = Vec::new();
    for _ in 0..ROUNDS {
        reads.push(reads_file().await);
    }
    assert_eq!(reads.iter().filter(|read| **read).count(), 1, "{reads:?}");
    // Restore a backup for which the node has not sent the file.
    assert!(!reads[ROUNDS - 1] || !reads_file().await);
    cluster
        .duet_ok(&["restore", "--from", &target, "--table=d.t", "--as=d.u"])
        .await;
    let restored = path("d.u", &cell(&root, "d.u", 1).await);
    assert!(download(&root, url, &restored, &[]).await.content == content(SIZE));
}

#[tokio::test]
#[ignore = "makes a slow backup"]
async fn the_log_is_archived_during_the_first_backup() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE d; CREATE TABLE d.t (f FILE)")
        .await;
    let insert = form(
        "INSERT INTO d.t VALUES (FILE('f'))",
        &[("f", &content(30 << 20))],
    );
    let reply = upload(&root, &cluster.urls()[0], insert, &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    let directory = cluster.directory().join("b");
    let target = format!("file://{}", directory.display());
    let node = &mut cluster.nodes_mut()[0];
    node.kill9();
    node.set_variable("DUET_BACKUP_TO", Some(&target));
    node.set_variable("DUET_BACKUP_LOG", Some("true"));
    node.set_variable("DUET_BACKUP_MAX_RATE_MIB", Some("1"));
    cluster.restart(&[0]).await;

    let first_of = |name: &str| files(&directory.join(name)).pop_first();
    wait::until("the backup has begun", WAIT_MAX, async || first_of("parts")).await;
    let index = root.sql("INSERT INTO d.t VALUES (NULL)").await.index();
    wait::until_archived(&directory, index).await;
    assert_eq!(first_of("backups"), None);
    wait::until("the backup has ended", WAIT_MAX, async || {
        first_of("backups")
    })
    .await;
    let restore = [
        "restore",
        "--from",
        &target,
        "--at=latest",
        "--table=d.t",
        "--as=d.u",
    ];
    cluster.duet_ok(&restore).await;
    assert_eq!(root.cells("SELECT count(*) FROM d.u").await, json!([["2"]]));
}
