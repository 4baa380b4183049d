//! A node that lacks a million log entries catches up. Meanwhile the writes of clients must not
//! become much slower.

use std::ops::RangeInclusive;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::api::SqlRequest;
use client::{Client, RequestOptions};
use cluster_tests::cluster::Ask;
use cluster_tests::load::Table;
use cluster_tests::size::scaled;
use cluster_tests::{Cluster, Metrics, User};
use serde_json::Value;
use tokio::task::JoinSet;

use crate::size::steady::{self, APPLIED, INSTALLED, OwnMachine, Slowdown, shows, watch};
use crate::support::history::assert_history;

/// Number of log entries that the node lacks, at full size.
const BEHIND: u64 = 1_000_000;
/// Number of clients that write these entries. More would not be faster: at most two entries are in
/// flight, and further writes would share an entry.
const FILLERS: u64 = 2;
/// Number of statements per request. Each statement becomes a log entry.
const STATEMENTS: usize = 500;
/// Longest time to write the entries.
const FILL_MAX: Duration = Duration::from_secs(2_700);
/// Longest time for the node to catch up from a snapshot.
const BY_SNAPSHOT_MAX: Duration = Duration::from_secs(60);
/// Longest time for the node to catch up from the log.
const BY_LOG_MAX: Duration = Duration::from_secs(600);

const LAST: &str = "duet_raft_last_log_index";
const PURGED: &str = "duet_raft_purged_index";
/// With these settings, nodes keep all entries.
const KEEP: [(&str, &str); 2] = [
    ("DUET_LOG_KEEP_ENTRIES", "3000000"),
    ("DUET_LOG_KEEP_BYTES", "8000000000"),
];

/// Clients that add one to the number in their row with each update.
struct Counters {
    client: Client,
    stop: Arc<AtomicBool>,
    fillers: JoinSet<RangeInclusive<u64>>,
}

/// The result of these clients: the smallest and the largest possible number of updates.
struct Counted {
    client: Client,
    changes: RangeInclusive<u64>,
}

impl Counters {
    /// Updates the rows through the node `leader` as fast as possible.
    async fn start(cluster: &Cluster, leader: usize) -> Counters {
        let client = cluster.client().pinned_to(leader);
        let sql = "CREATE TABLE shop.counters (id INT PRIMARY KEY, n BIGINT NOT NULL)";
        client.sql(sql).await.unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let mut fillers = JoinSet::new();
        for id in 0..FILLERS {
            let sql = format!("INSERT INTO shop.counters VALUES ({id}, 0)");
            client.sql(sql).await.unwrap();
            fillers.spawn(fill(client.clone(), id, Arc::clone(&stop)));
        }
        Counters {
            client,
            stop,
            fillers,
        }
    }

    async fn stop(self) -> Counted {
        self.stop.store(true, Ordering::Relaxed);
        let told = self.fillers.join_all().await;
        let least: u64 = told.iter().map(|told| *told.start()).sum();
        let most: u64 = told.iter().map(|told| *told.end()).sum();
        Counted {
            client: self.client,
            changes: least..=most,
        }
    }
}

impl Counted {
    /// Asserts that the numbers in the rows are possible and the same on every node.
    async fn check(&self, cluster: &Cluster, root: &User) {
        let sql = "UPDATE shop.counters SET n = n + 1 WHERE id = 0";
        let answer = self.client.sql(sql).await.unwrap();
        let index = answer.results[0].receipt.as_ref().unwrap().index;
        let rows = Ask::Rows("SELECT n FROM shop.counters ORDER BY id".into());
        let rows = cluster.same_everywhere(root, index, &rows).await;
        let changes: u64 = rows.as_array().unwrap().iter().map(number).sum();
        assert!(
            self.changes.contains(&(changes - 1)),
            "{changes}: {:?}",
            self.changes
        );
    }
}

/// Returns the number in a row with a single column.
fn number(row: &Value) -> u64 {
    let cell = &row[0];
    let number = cell.as_u64().or_else(|| cell.as_str()?.parse().ok());
    number.unwrap_or_else(|| panic!("no number: {row}"))
}

/// Updates the row `id` until it is told to stop. Returns the smallest and largest possible number
/// of updates.
async fn fill(client: Client, id: u64, stop: Arc<AtomicBool>) -> RangeInclusive<u64> {
    let statement = format!("UPDATE shop.counters SET n = n + 1 WHERE id = {id};");
    let request = SqlRequest::new(statement.repeat(STATEMENTS));
    let (mut sure, mut unknown) = (0, 0);
    while !stop.load(Ordering::Relaxed) {
        match client.execute(&request, &RequestOptions::default()).await {
            Ok(answer) => sure += answer.results.len() as u64,
            Err(_) => unknown += STATEMENTS as u64,
        }
    }
    sure..=sure + unknown
}

fn copy(directory: &Path, to: &Path) {
    let status = Command::new("cp").arg("-R").args([directory, to]).status();
    assert!(status.unwrap().success(), "{directory:?}");
}

/// A cluster with a stopped node that lacks a million entries.
struct Behind {
    cluster: Cluster,
    root: User,
    table: Table,
    counted: Counted,
    /// Position of the stopped node.
    away: usize,
    /// Positions of the running nodes.
    others: [usize; 2],
    /// Highest log index that the stopped node can have.
    had: f64,
}

impl Behind {
    /// A single voter writes the entries, so that only one process takes CPU time for each. The
    /// stopped node is therefore a learner, to which the leader replicates as to a voter. A second
    /// voter joins afterwards, so that the measured writes need the network.
    async fn new() -> Behind {
        let mut cluster = steady::cluster(1, &KEEP).await;
        let root = cluster.root().await;
        let table = Table::create(&root, "shop").await;
        let leader = cluster.leader().await;
        let away = cluster.invite(leader, &["--learner"]);
        cluster.nodes_mut()[away].ready().await;
        let ended = cluster.nodes_mut()[away].terminate().await;
        assert!(ended.success(), "{ended}");
        let had = cluster.metrics(leader).await.get(LAST);
        let began = Instant::now();
        let counters = Counters::start(&cluster, leader).await;
        let is_full = |metrics: &Metrics| metrics.get(LAST) >= had + scaled(BEHIND) as f64;
        shows(
            &cluster,
            leader,
            "the entries are written",
            FILL_MAX,
            is_full,
        )
        .await;
        let counted = counters.stop().await;
        println!("{:?} writes took {:?}", counted.changes, began.elapsed());
        let voter = cluster.invite(leader, &[]);
        let is_ready = |metrics: &Metrics| metrics.find("duet_ready") == Some(1.0);
        shows(&cluster, voter, "a node has joined", BY_LOG_MAX, is_ready).await;
        cluster.wait_for_voters(2).await;
        Behind {
            cluster,
            root,
            table,
            counted,
            away,
            others: [leader, voter],
            had,
        }
    }

    /// Copies the data directories of all nodes.
    async fn save(&mut self) {
        for node in self.others {
            let ended = self.cluster.nodes_mut()[node].terminate().await;
            assert!(ended.success(), "{ended}");
        }
        for node in self.cluster.nodes() {
            copy(&node.data_dir(), &node.data_dir().with_extension("saved"));
        }
        // Otherwise the copies would be written to the disk during the measurement.
        rustix::fs::sync();
        self.cluster.restart(&self.others).await;
    }

    /// Returns all nodes to the saved copies, and lets the leader purge its log.
    async fn rewind_and_purge(&mut self) {
        self.cluster.kill_all();
        for node in self.cluster.nodes_mut() {
            node.lose_data();
            std::fs::rename(node.data_dir().with_extension("saved"), node.data_dir()).unwrap();
            for (name, _) in KEEP {
                node.set_variable(name, None);
            }
            node.set_variable("DUET_LOG_CATCH_UP_BYTES", Some("0"));
        }
        self.cluster.restart(&self.others).await;
        let leader = self.cluster.leader().await;
        let url = self.cluster.nodes()[leader].url();
        self.cluster
            .duet_ok(&["cluster", "snapshot", "--url", &url])
            .await;
        let is_purged = |metrics: &Metrics| metrics.get(PURGED) > self.had;
        shows(
            &self.cluster,
            leader,
            "the log is purged",
            BY_SNAPSHOT_MAX,
            is_purged,
        )
        .await;
    }

    /// Restarts the node under load. Returns the number of snapshots that it installed.
    async fn catch_up(&mut self, limit: Duration) -> (f64, Slowdown) {
        let (cluster, away) = (&mut self.cluster, self.away);
        let machine = OwnMachine::new();
        copy(&cluster.nodes()[away].data_dir(), &machine.data_dir());
        cluster.nodes_mut()[away].set_server(Some(machine.server()));
        let load = steady::load(cluster, &self.table, &self.others).await;
        let before = watch(&load).await;
        println!("with one node stopped: {before}");
        let since = Instant::now();
        cluster.nodes_mut()[away].spawn(&[]);
        let aim = cluster.metrics(self.others[0]).await.get(LAST);
        let aims = |metrics: &Metrics| metrics.find(APPLIED).is_some_and(|applied| applied >= aim);
        let there = shows(cluster, away, "the node has caught up", limit, aims).await;
        let (took, meanwhile) = (since.elapsed(), load.times_since(since));
        println!("while it catches up:  {meanwhile}");
        let installed = there.get(INSTALLED);
        println!("it needed {took:?} and {installed} snapshots");
        cluster.nodes_mut()[away].ready().await;
        let ops = load.finish().await;
        assert_history(cluster, &self.root, &self.table, ops).await;
        self.counted.check(cluster, &self.root).await;
        (installed, Slowdown { before, meanwhile })
    }
}

/// Both ways start from the same entries, because writing them takes most of the time.
#[tokio::test]
#[ignore = "slow: writes a million entries"]
async fn a_node_a_million_entries_behind_catches_up_from_the_log_or_a_snapshot() {
    let mut behind = Behind::new().await;
    behind.save().await;
    let (installed, by_log) = behind.catch_up(BY_LOG_MAX).await;
    assert_eq!(
        installed, 0.0,
        "the node must receive entries, not a snapshot"
    );

    behind.rewind_and_purge().await;
    let (installed, by_snapshot) = behind.catch_up(BY_SNAPSHOT_MAX).await;
    assert!(installed >= 1.0, "the node must receive a snapshot");
    by_log.assert_acceptable();
    by_snapshot.assert_acceptable();
}
