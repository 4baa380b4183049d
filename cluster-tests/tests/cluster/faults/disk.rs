//! Disks become full. At first, only writes that need more space are refused. All writes work again
//! when there is free space. A completely full disk stops the node.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::{Cluster, Reply, User, logs, wait};
use serde_json::json;

use crate::transactions::open_transactions::Open;

/// Longest time until the leader notices that a disk is full or has free space again.
const NOTICE_MAX: Duration = Duration::from_secs(20);
/// Longest time to fill a small disk.
const FILL_MAX: Duration = Duration::from_secs(120);
/// A reserve larger than any disk, so that the node always reports a full disk.
pub const HUGE: &str = "9000000000000000000";

/// Restarts a node with this reserve in bytes. None means the default.
pub async fn restart_with_reserve(cluster: &mut Cluster, node: usize, reserve: Option<&str>) {
    let node = &mut cluster.nodes_mut()[node];
    node.terminate().await;
    let flag = |bytes: &str| vec!["--disk-reserve-bytes".to_owned(), bytes.to_owned()];
    node.spawn(&reserve.map(flag).unwrap_or_default());
    node.ready().await;
}

/// Asserts that the error is `DISK_FULL`, and that it says that the request had no effect and can
/// be retried.
fn is_disk_full(reply: &Reply) {
    reply.refused(503, "DISK_FULL");
    let error = &reply.body["error"];
    assert_eq!(
        (&error["retryable"], &error["maybe_applied"]),
        (&json!(true), &json!(false))
    );
}

/// Waits until an INSERT of a new id is refused. Earlier ones may succeed.
pub async fn until_refused(user: &User, insert: impl Fn(u64) -> String) -> Reply {
    let mut id = 1_000;
    wait::until("writes that grow are refused", NOTICE_MAX, async || {
        id += 1;
        let reply = user.sql(&insert(id)).await;
        (reply.status != 200).then_some(reply)
    })
    .await
}

/// Repeats an INSERT until the cluster accepts it.
async fn until_taken(user: &User, sql: &str) {
    wait::until(
        "writes that grow are accepted again",
        NOTICE_MAX,
        async || {
            let reply = user.sql(sql).await;
            (reply.status == 200).then_some(())
        },
    )
    .await;
}

async fn tables(root: &User) {
    for sql in [
        "CREATE NAMESPACE d",
        "CREATE TABLE d.rows (id BIGINT PRIMARY KEY, note TEXT)",
        "CREATE TABLE d.other (id BIGINT PRIMARY KEY)",
        "CREATE TOPIC d.events PARTITIONS 1",
        "ALTER TOPIC d.events ADD SOURCE d.rows ON INSERT",
        "ALTER TOPIC d.events ADD SOURCE d.rows ON DELETE",
        "INSERT INTO d.rows VALUES (1, 'a'), (2, 'b'), (3, 'c')",
        "INSERT INTO d.other VALUES (1)",
    ] {
        root.ok(sql).await;
    }
}

fn insert(id: u64) -> String {
    format!("INSERT INTO d.rows VALUES ({id}, 'x')")
}

async fn count(root: &User, table: &str) -> u64 {
    let cells = root.cells(&format!("SELECT count(*) FROM {table}")).await;
    cells[0][0].to_string().trim_matches('"').parse().unwrap()
}

#[tokio::test]
async fn only_writes_that_grow_are_refused_on_full_disks() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    tables(&root).await;
    restart_with_reserve(&mut cluster, 1, Some(HUGE)).await;
    // One full disk of three has no effect, because the other two nodes are a majority.
    root.ok(&insert(10)).await;
    restart_with_reserve(&mut cluster, 2, Some(HUGE)).await;
    is_disk_full(&until_refused(&root, insert).await);
    let status = cluster.client().cluster_status().await.unwrap();
    let full: Vec<_> = status
        .members
        .iter()
        .map(|member| member.disk_full)
        .collect();
    assert_eq!(full, [Some(false), Some(true), Some(true)]);
    assert!(
        status
            .members
            .iter()
            .all(|member| member.disk_free_bytes.is_some())
    );

    let before = count(&root, "d.rows").await;
    let consume = json!({"topic_id": "d.events", "group_id": "g", "start": "Earliest", "limit": 2});
    let claimed = root.consume(consume.clone()).await;
    assert_eq!(claimed.offsets(), [0, 1], "consuming still works");
    let lease = claimed.lease();
    for url in cluster.urls() {
        for sql in [
            insert(1).replace("(1,", "(20,"),
            "UPDATE d.rows SET note = 'longer than before' WHERE id = 1".into(),
            "CREATE TABLE d.more (id BIGINT PRIMARY KEY)".into(),
            format!(
                "BEGIN; {}; ACK d.events GROUP 'g' LEASE '{lease}'; COMMIT",
                insert(21)
            ),
        ] {
            is_disk_full(&root.sql_on(&url, &sql, &[]).await);
        }
    }
    assert_eq!(
        count(&root, "d.rows").await,
        before,
        "the refused write had no effect"
    );
    let ack = json!({"topic_id": "d.events", "group_id": "g", "lease_id": lease});
    assert_eq!(
        root.ack(ack).await.status,
        200,
        "the refused transaction did not change the lease"
    );
    for sql in [
        "DELETE FROM d.rows WHERE id = 1",
        "ALTER TOPIC d.events SET RETENTION WITH (retention_seconds = 60)",
        "CLEAR TOPIC d.events",
        "DROP TABLE d.other",
        "DROP TOPIC d.events",
    ] {
        root.ok(sql).await;
    }
    assert_eq!(count(&root, "d.rows").await, before - 1);

    restart_with_reserve(&mut cluster, 2, None).await;
    until_taken(&root, &insert(30)).await;
}

#[tokio::test]
async fn a_delete_that_is_larger_than_a_log_entry_works_on_a_full_disk() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    tables(&root).await;
    root.ok("UPDATE d.rows SET note = repeat('x', 4500000) WHERE id < 3")
        .await;
    restart_with_reserve(&mut cluster, 0, Some(HUGE)).await;
    is_disk_full(&until_refused(&root, insert).await);
    let delete = |id: u32| format!("DELETE FROM d.rows WHERE id = {id}");
    // The transaction keeps its first statement on the leader's disk.
    let with_insert = format!("BEGIN; {}; {}; COMMIT", delete(1), insert(4));
    for grows in [&with_insert, "UPDATE d.rows SET note = note || 'x'"] {
        is_disk_full(&root.sql(grows).await);
    }
    root.ok(&delete(1)).await;
    let open = Open::begin(&root).await;
    for sql in [&delete(2), "COMMIT"] {
        let reply = open.sql(sql).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    assert_eq!(count(&root, "d.rows WHERE id < 10").await, 1);
}

#[tokio::test]
async fn dropped_and_cleared_data_is_freed_on_a_full_disk() {
    const MB: f64 = 1e6;
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    tables(&root).await;
    let mut random = vec![0; 96 * 1024];
    for id in 100..164 {
        rand::fill(&mut random[..]);
        let params = json!([id, STANDARD.encode(&random)]);
        let reply = root
            .sql_params("INSERT INTO d.rows VALUES ($1, $2)", params)
            .await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    cluster.duet_ok(&["cluster", "snapshot"]).await;
    restart_with_reserve(&mut cluster, 0, Some(HUGE)).await;
    is_disk_full(&until_refused(&root, insert).await);
    // `du` counts the files that the state shares with the snapshot once.
    let used = || -> Option<f64> {
        let mut du = Command::new("du");
        du.args(["-sbc", "state", "snapshots"]);
        let output = du
            .current_dir(cluster.nodes()[0].data_dir().join("raft"))
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let total = text.lines().last()?.split_whitespace().next()?.parse().ok();
        total.filter(|_| output.status.success())
    };
    // `du` fails if the node removes a file meanwhile.
    let mut before = wait::until("du succeeds", NOTICE_MAX, async || used()).await;
    for sql in ["CLEAR TOPIC d.events", "DROP TABLE d.rows CASCADE"] {
        root.ok(sql).await;
        before = wait::until(sql, NOTICE_MAX, async || {
            used().filter(|now| *now < before - 6.0 * MB)
        })
        .await;
    }
    assert_eq!(count(&root, "d.other").await, 1);
}

/// A small in-memory file system. Dropping it unmounts it.
pub struct Small(PathBuf);

impl Small {
    /// Mounts the file system, which needs root.
    pub fn mount(at: &Path, megabytes: u32) -> Small {
        std::fs::create_dir_all(at).unwrap();
        let mut command = Command::new("mount");
        command.args(["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "tmpfs"]);
        let output = command.arg(at).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Small(at.to_owned())
    }

    fn resize(&self, megabytes: u32) {
        let options = format!("remount,size={megabytes}m");
        let output = Command::new("mount")
            .args(["-o", &options])
            .arg(&self.0)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
}

impl Drop for Small {
    fn drop(&mut self) {
        // Unmount lazily, because a running node may still use it.
        let unmounted = Command::new("umount").arg("-l").arg(&self.0).status();
        if !unmounted.is_ok_and(|status| status.success()) {
            eprintln!("{} is still mounted", self.0.display());
        }
    }
}

/// Starts a single node on a small disk.
async fn alone(megabytes: u32, reserve: u64) -> (Small, Cluster) {
    let reserve = reserve.to_string();
    let mut cluster = Cluster::describe(1, &[("DUET_DISK_RESERVE_BYTES", &reserve)]);
    let small = Small::mount(&cluster.nodes()[0].data_dir(), megabytes);
    let node = &mut cluster.nodes_mut()[0];
    node.spawn(&["--bootstrap".into()]);
    node.ready().await;
    (small, cluster)
}

#[tokio::test]
async fn a_node_recovers_when_its_disk_has_free_space() {
    const MIB: u64 = 1024 * 1024;
    let (small, cluster) = alone(512, 100 * MIB).await;
    let root = cluster.root().await;
    tables(&root).await;
    let balloon = small.0.join("balloon");
    let stat = rustix::fs::statvfs(&small.0).unwrap();
    let free_bytes = stat.f_bavail * stat.f_frsize;
    let take = free_bytes - 60 * MIB;
    std::fs::write(&balloon, vec![1; usize::try_from(take).unwrap()]).unwrap();
    is_disk_full(&until_refused(&root, insert).await);
    root.ok("DELETE FROM d.rows WHERE id = 2").await;
    std::fs::remove_file(&balloon).unwrap();
    until_taken(&root, &insert(30)).await;
}

#[tokio::test]
async fn a_completely_full_disk_stops_the_node_until_there_is_space() {
    let (small, mut cluster) = alone(48, 0).await;
    cluster.expect_errors("No space left on device");
    let root = cluster.root().await;
    tables(&root).await;
    let note = "n".repeat(256 * 1024);
    let client = cluster.client();
    let mut acked = Vec::new();
    let mut id = 100;
    wait::until("a write fails", FILL_MAX, async || {
        id += 1;
        let sql = format!("INSERT INTO d.rows VALUES ({id}, '{note}')");
        let request = client::api::SqlRequest::new(sql);
        let options = client::RequestOptions::default().timeout(Duration::from_secs(5));
        match client.execute(&request, &options).await {
            Ok(_) => {
                acked.push(id);
                None
            }
            Err(_) => Some(()),
        }
    })
    .await;
    let node = &mut cluster.nodes_mut()[0];
    let status = node.ends(FILL_MAX).await;
    assert_eq!(status.code(), Some(1));
    let last = logs::tail(&node.log(), 1);
    assert!(last.starts_with("duet: this node had to stop"), "{last}");
    assert!(last.contains("No space left on device"), "{last}");

    small.resize(512);
    cluster.restart(&[0]).await;
    let ids = root
        .cells("SELECT id FROM d.rows WHERE id > 100 ORDER BY id")
        .await;
    let ids = ids.to_string();
    for id in &acked {
        assert!(
            ids.contains(&format!("\"{id}\"")),
            "{id} was acknowledged, but is missing: {ids}"
        );
    }
    root.ok(&insert(30)).await;
}

#[tokio::test]
async fn a_purge_passes_an_index_that_waits_for_space() {
    let mut cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    tables(&root).await;
    root.ok("CREATE USER ann; CREATE TYPE d.mood AS ENUM ('calm');
        CREATE TABLE d.t (id INT PRIMARY KEY, mood d.mood DEFAULT 'calm');
        CREATE INDEX ON d.t ((mood::text)); INSERT INTO d.t (id) SELECT generate_series(1, 1001)")
        .await;
    restart_with_reserve(&mut cluster, 0, Some(HUGE)).await;
    until_refused(&root, insert).await;
    root.ok("ALTER TYPE d.mood RENAME VALUE 'calm' TO 'quiet'")
        .await;
    let jobs = async || {
        root.cells("SELECT status FROM system.jobs ORDER BY job_id")
            .await
    };
    wait::until("the rebuild starts", NOTICE_MAX, async || {
        (jobs().await == json!([["running"]])).then_some(())
    })
    .await;
    root.ok("DROP USER ann PURGE").await;
    assert_eq!(jobs().await, json!([["running"], ["done"]]));
}
