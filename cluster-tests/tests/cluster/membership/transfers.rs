//! The transfer of a snapshot reads and sends each file once, and needs few file descriptors.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::damage::Damage;
use cluster_tests::digests::assert_same_state;
use cluster_tests::lab::process;
use cluster_tests::{Cluster, binary, wait};
use rand::RngExt;
use serde_json::Value;

/// Size of a large row, and so of its table file.
const ROW_BYTES: u64 = 512 * 1024;
/// Time limit for each step.
const STEP_MAX: Duration = Duration::from_secs(90);
const LITTLE_LOG: (&str, &str) = ("DUET_LOG_KEEP_BYTES", "65536");
const TWO_MIB_A_SECOND: (&str, &str) = ("DUET_SNAPSHOT_BYTES_PER_SECOND", "2097152");

/// Inserts rows that cannot be compressed, each into a table file of its own, and waits until a new
/// node needs a snapshot. RocksDB does not merge these files, because their keys do not overlap.
async fn fill(cluster: &Cluster, ids: Range<u64>, row_bytes: u64) {
    let client = cluster.client().pinned_to(0);
    let run = async |sql: &str| {
        let request = client::api::SqlRequest::new(sql);
        client.execute(&request, &Default::default()).await.unwrap();
    };
    run("CREATE NAMESPACE IF NOT EXISTS t").await;
    run("CREATE TABLE IF NOT EXISTS t.rows (id BIGINT PRIMARY KEY, body TEXT)").await;
    for id in ids {
        let mut body = vec![0; row_bytes as usize / 4 * 3];
        rand::rng().fill(&mut body[..]);
        let body = STANDARD.encode(body);
        run(&format!("INSERT INTO t.rows VALUES ({id}, '{body}')")).await;
        client.snapshot().await.unwrap();
    }
    wait::until("the log is purged", STEP_MAX, async || {
        (cluster.metrics(0).await.get("duet_raft_purged_index") > 0.0).then_some(())
    })
    .await;
}

/// Starts later servers with a shell command, which is followed by their command line.
fn wrap_server(cluster: &mut Cluster, command: &str) {
    let (path, server) = (cluster.directory().join("server"), binary::duet());
    fs::write(
        &path,
        format!("#!/bin/sh\n{command} '{}' \"$@\"\n", server.display()),
    )
    .unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    cluster.set_server(path);
}

/// Returns the log line of each transfer to a node.
fn transfers(cluster: &Cluster, node: usize) -> Vec<Value> {
    let log = fs::read_to_string(cluster.nodes()[node].log()).unwrap();
    let lines = log
        .lines()
        .filter(|line| line.contains("receiving a snapshot"));
    lines.flat_map(serde_json::from_str).collect()
}

/// Returns the table files with at least `bytes` in a directory, ordered by name.
fn tables(dir: &Path, bytes: u64) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries
        .filter(|entry| entry.metadata().is_ok_and(|file| file.len() >= bytes))
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "sst"))
        .collect();
    paths.sort();
    paths
}

fn incoming(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.nodes()[node]
        .data_dir()
        .join("raft/snapshots/new-incoming")
}

/// Lets a node join, and kills it when it has `files` large files. Returns its position.
async fn join_partly(cluster: &mut Cluster, files: usize) -> usize {
    let new = cluster.invite(0, &["--learner"]);
    let has = async || (tables(&incoming(cluster, new), ROW_BYTES).len() > files).then_some(());
    wait::until("files have arrived", STEP_MAX, has).await;
    cluster.nodes_mut()[new].kill9();
    new
}

#[tokio::test]
#[ignore = "slow: delays every read with strace"]
async fn a_node_with_slowed_reads_joins_with_one_transfer() {
    let mut cluster = Cluster::start_with(1, &[LITTLE_LOG, TWO_MIB_A_SECOND]).await;
    fill(&cluster, 0..30, ROW_BYTES).await;
    // Unlike a limit on the device, this also delays reads from the page cache.
    let slowly = "exec strace -D -f --seccomp-bpf -o /dev/null -e trace=read,pread64 \
                  -e inject=read,pread64:delay_enter=10000";
    wrap_server(&mut cluster, slowly);
    let new = cluster.invite(0, &["--learner"]);
    let url = cluster.nodes()[0].url();
    let total = wait::until("the status shows progress", STEP_MAX, async || {
        let json = cluster
            .duet_ok(&["cluster", "status", "--json", "--url", &url])
            .await;
        let status: Value = serde_json::from_str(&json).unwrap();
        let transfer = &status["members"][1]["snapshot_transfer"];
        let total = transfer["total_bytes"].as_u64()?;
        (1..total)
            .contains(&transfer["bytes"].as_u64()?)
            .then_some(total)
    })
    .await;
    let text = cluster.duet_ok(&["cluster", "status", "--url", &url]).await;
    assert!(text.contains("node 2 is receiving a snapshot: "), "{text}");
    cluster.nodes_mut()[new].ready().await;

    // Neither the installation, nor the node's own snapshots, nor a restart reads the files.
    for id in [30, 31] {
        fill(&cluster, id..id + 1, 8).await;
        cluster.client().pinned_to(new).snapshot().await.unwrap();
        let read = process::read_bytes(cluster.nodes()[new].pid());
        println!("{read} bytes were read for a snapshot of {total}");
        assert!(read < total / 3);
        cluster.nodes_mut()[new].kill9();
        cluster.restart(&[new]).await;
    }
    assert_eq!(transfers(&cluster, new).len(), 1);
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn a_transfer_resumes_after_a_restart_with_a_newer_snapshot() {
    let mut cluster = Cluster::start_with(1, &[LITTLE_LOG, TWO_MIB_A_SECOND]).await;
    fill(&cluster, 0..10, ROW_BYTES).await;
    let new = join_partly(&mut cluster, 4).await;
    let kept = tables(&incoming(&cluster, new), ROW_BYTES);
    Damage::Flip(500).inflict(&kept[1]).unwrap();
    fill(&cluster, 10..11, ROW_BYTES).await;

    cluster.restart(&[new]).await;
    let [first, second] = transfers(&cluster, new).try_into().unwrap();
    assert!(second["bytes"].as_u64() > first["bytes"].as_u64());
    let reused = second["bytes_present"].as_u64().unwrap() / ROW_BYTES;
    assert!((3..kept.len() as u64).contains(&reused), "{second}");
    assert!(!incoming(&cluster, new).exists());
    assert_same_state(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: waits twice until the log is purged"]
async fn a_node_that_needs_a_second_snapshot_gets_only_the_new_files() {
    let mut cluster = Cluster::start_with(1, &[LITTLE_LOG, ("DUET_LOG_CATCH_UP_BYTES", "0")]).await;
    fill(&cluster, 0..16, ROW_BYTES).await;
    let new = cluster.invite(0, &["--learner"]);
    cluster.nodes_mut()[new].ready().await;
    cluster.nodes_mut()[new].kill9();
    let had = cluster.metrics(0).await.get("duet_raft_last_log_index");
    fill(&cluster, 16..19, ROW_BYTES).await;
    wait::until("the missing entries are purged", STEP_MAX, async || {
        (cluster.metrics(0).await.get("duet_raft_purged_index") > had).then_some(())
    })
    .await;
    cluster.restart(&[new]).await;
    let [_, second] = transfers(&cluster, new).try_into().unwrap();
    // The leader may have compacted the latest files of the first snapshot.
    assert!(
        second["bytes_present"].as_u64() > Some(10 * ROW_BYTES),
        "{second}"
    );
    assert_same_state(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: outlasts the timeout for a stalled transfer"]
async fn the_leader_waits_while_a_node_checks_its_kept_files() {
    let mut cluster = Cluster::start_with(1, &[LITTLE_LOG, TWO_MIB_A_SECOND]).await;
    fill(&cluster, 0..12, ROW_BYTES).await;
    let new = join_partly(&mut cluster, 4).await;
    // Each of four files needs two reads of 9 s.
    let mut slowly = "exec strace -D -f --seccomp-bpf -o /dev/null -e trace=read \
                      -e inject=read:delay_enter=9000000"
        .to_owned();
    for path in &tables(&incoming(&cluster, new), ROW_BYTES)[..4] {
        slowly += &format!(" -P '{}'", path.display());
    }
    wrap_server(&mut cluster, &slowly);
    cluster.nodes_mut()[new].spawn(&[]);
    let client = cluster.client().pinned_to(0);
    wait::until("the node checks its files", STEP_MAX, async || {
        let status = client.cluster_status().await.unwrap();
        status.members.get(1)?.snapshot_transfer.map(drop)
    })
    .await;
    let failures = async || {
        cluster
            .metrics(0)
            .await
            .get("duet_raft_snapshot_send_failures_total")
    };
    let before = failures().await;
    let resumed = async || (transfers(&cluster, new).len() == 2).then_some(());
    wait::until("the transfer resumes", 2 * STEP_MAX, resumed).await;
    assert_eq!(failures().await, before);
    cluster.nodes_mut()[new].ready().await;
}

#[tokio::test]
#[ignore = "slow: takes hundreds of snapshots"]
async fn nodes_have_more_table_files_than_file_descriptors() {
    const DESCRIPTORS: usize = 160;
    let mut cluster = Cluster::describe(1, &[LITTLE_LOG]);
    wrap_server(&mut cluster, &format!("ulimit -n {DESCRIPTORS}; exec"));
    cluster.bootstrap().await;
    fill(&cluster, 0..250, 1024).await;
    let files = tables(&cluster.nodes()[0].data_dir().join("raft/state/1"), 0);
    assert!(files.len() > DESCRIPTORS, "only {} files", files.len());
    let new = cluster.grow(0).await;
    assert_eq!(transfers(&cluster, new).len(), 1);
    cluster.kill_all();
    cluster.restart(&[0, new]).await;
    assert_same_state(&cluster).await;
}
