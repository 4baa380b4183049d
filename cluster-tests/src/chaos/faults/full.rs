//! F9: disks become full and have free space again.

use std::process::ExitStatus;
use std::time::Duration;

use serde_json::json;

use super::{Kind, Seen, hold};
use crate::chaos::Step;
use crate::{Cluster, User, wait};

/// The faults in this file.
pub(super) const KINDS: &[Kind] = &[
    Kind {
        name: "F9-full-one",
        changes_leader: false,
        repair_time: Duration::from_secs(5),
        play: |cluster, step| Box::pin(one(cluster, step)),
    },
    Kind {
        name: "F9-full-all",
        changes_leader: false,
        repair_time: Duration::from_secs(8),
        play: |cluster, step| Box::pin(all(cluster, step)),
    },
    Kind {
        name: "F9-no-room-at-all",
        changes_leader: false,
        repair_time: Duration::from_secs(6),
        play: |cluster, step| Box::pin(none_at_all(cluster, step)),
    },
];

/// Free bytes left on a nearly full disk. They are less than the reserve below which a node reports
/// a full disk, but more than is written during a fault.
const LEFT_BYTES: u64 = 64 * 1024 * 1024;
/// Time limit for nodes to notice that a disk is full or has free space again, and for a node that
/// cannot write to stop.
const NOTICE_MAX: Duration = Duration::from_secs(20);

/// Nearly fills the disk of one node, so that less than its reserve is free. The other nodes have
/// free space, so all requests must succeed.
async fn one(cluster: &mut Cluster, step: &Step) -> Seen {
    let which = step.pick(cluster.nodes().len());
    let full = Checked::start(cluster, step).await;
    cluster.nodes()[which].disk().fill(LEFT_BYTES);
    until_full(cluster, 1).await;
    full.until_taken().await;
    hold(step).await;
    cluster.nodes()[which].disk().make_room();
    until_full(cluster, 0).await;
    counted("nearly full disks", 1, Vec::new())
}

/// Nearly fills all disks. The cluster may only refuse writes that need more space, and must accept
/// them again by itself once there is free space.
async fn all(cluster: &mut Cluster, step: &Step) -> Seen {
    let full = Checked::start(cluster, step).await;
    for node in cluster.nodes() {
        node.disk().fill(LEFT_BYTES);
    }
    full.until_refused().await;
    let violations = full.what_makes_room().await;
    hold(step).await;
    for node in cluster.nodes() {
        node.disk().make_room();
    }
    full.until_taken().await;
    counted("nearly full disks", cluster.nodes().len(), violations)
}

/// Fills the disk of one node completely. The node may continue with space that it had
/// preallocated, or stop. After a restart with free space it must work again.
async fn none_at_all(cluster: &mut Cluster, step: &Step) -> Seen {
    const FULL: &str = "No space left on device";
    let which = step.pick(cluster.nodes().len());
    let node = &mut cluster.nodes_mut()[which];
    node.expect_failure(FULL);
    node.disk().fill_up();
    hold(step).await;
    if node.is_running() {
        node.kill9();
    } else {
        let status = node.ends(NOTICE_MAX).await;
        assert_is_full(status, &node.last_log_line(), "had to stop", FULL);
    }
    // A node that needs a snapshot can neither catch up nor fail a write. It says why it waits.
    let log = node.log();
    let refusals = || {
        let log = std::fs::read_to_string(&log).unwrap_or_default();
        let is_refusal = |line: &&str| line.contains("snapshot transfer") && line.contains(FULL);
        log.lines().filter(is_refusal).count()
    };
    let before = refusals();
    node.spawn(&[]);
    if let Some(status) = node.ready_or_ended_or(|| refusals() > before).await {
        let said = node.last_log_line();
        let has_started = said.contains("had to stop");
        let what = if has_started {
            "had to stop"
        } else {
            "cannot start"
        };
        assert_is_full(status, &said, what, FULL);
    }
    node.kill9();
    node.disk().make_room();
    cluster.restart(&[which]).await;
    counted("completely full disks", 1, Vec::new())
}

fn assert_is_full(status: ExitStatus, said: &str, what: &str, why: &str) {
    let full = status.code() == Some(1) && said.contains(what) && said.contains(why);
    assert!(full, "{status}: {said}");
}

fn counted(what: &'static str, count: usize, violations: Vec<String>) -> Seen {
    Seen {
        counted: vec![(what, count as u64)],
        violations,
    }
}

/// Waits until this many nodes report a full disk.
async fn until_full(cluster: &Cluster, count: usize) {
    let client = cluster.client();
    wait::until(&format!("{count} disks are full"), NOTICE_MAX, async || {
        let status = client.cluster_status().await.ok()?;
        let full = status.members.iter();
        let full = full.filter(|member| member.disk_full == Some(true));
        (full.count() == count).then_some(())
    })
    .await;
}

/// A table, and a topic with the changes of this table. They show which requests are refused while
/// disks are full.
struct Checked {
    root: User,
    namespace: String,
}

impl Checked {
    async fn start(cluster: &Cluster, step: &Step) -> Checked {
        let root = cluster.root().await;
        let namespace = format!("chaos_full_{}", step.choice);
        for sql in [
            format!("CREATE NAMESPACE {namespace}"),
            format!("CREATE TABLE {namespace}.rows (id BIGINT PRIMARY KEY)"),
            format!("CREATE TOPIC {namespace}.events PARTITIONS 1"),
            format!("ALTER TOPIC {namespace}.events ADD SOURCE {namespace}.rows ON INSERT"),
            format!("INSERT INTO {namespace}.rows VALUES (-1), (-2)"),
        ] {
            root.ok(&sql).await;
        }
        Checked { root, namespace }
    }

    /// Inserts a new row. Returns the status and the error code.
    async fn insert(&self) -> (u16, String) {
        let id: u32 = rand::random();
        let sql = format!("INSERT INTO {}.rows VALUES ({id})", self.namespace);
        let reply = self.root.sql(&sql).await;
        (reply.status, reply.code().to_owned())
    }

    async fn until_refused(&self) {
        wait::until("writes that grow are refused", NOTICE_MAX, async || {
            let (status, code) = self.insert().await;
            (status == 503 && code == "DISK_FULL").then_some(())
        })
        .await;
    }

    async fn until_taken(&self) {
        wait::until(
            "writes that grow are accepted again",
            NOTICE_MAX,
            async || (self.insert().await.0 == 200).then_some(()),
        )
        .await;
    }

    /// Reads, consumes, acknowledges and deletes. Returns the requests that were refused.
    async fn what_makes_room(&self) -> Vec<String> {
        let namespace = &self.namespace;
        let mut refused = Vec::new();
        let mut must = |what: &str, reply: &crate::Reply| {
            if reply.status != 200 {
                refused.push(format!("disk full: {what} was refused: {reply:?}"));
            }
        };
        let read = format!("SELECT count(*) FROM {namespace}.rows");
        must("a read", &self.root.sql(&read).await);
        let delete = format!("DELETE FROM {namespace}.rows WHERE id = -1");
        must("a DELETE", &self.root.sql(&delete).await);
        let topic = format!("{namespace}.events");
        let ask = json!({"topic_id": topic, "group_id": "g", "start": "Earliest", "limit": 1});
        let claimed = self.root.consume(ask).await;
        must("a consume", &claimed);
        if let Some(lease) = claimed.body["lease_id"].as_str() {
            let ack = json!({"topic_id": topic, "group_id": "g", "lease_id": lease});
            must("an ack", &self.root.ack(ack).await);
        }
        refused
    }
}
