//! A new node joins a cluster with a large state, while clients write. The part `join` of the
//! benchmark measures how long their writes take.

use std::ops::Range;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::cluster::Ask;
use cluster_tests::load::Table;
use cluster_tests::size::scaled;
use cluster_tests::{Cluster, Metrics, User, wait};
use rand::RngExt;
use serde_json::json;
use tokio::task::JoinSet;

use crate::size::steady::{self, INSTALLED, LOOK, OwnMachine, shows};
use crate::support::history::assert_history;

/// Number of rows. Like the sizes of the state and the log, it applies at full size.
const ROWS: u64 = 300_000;
/// Number of random bytes in each row.
const ROW_BYTES: usize = 6 * 1024;
/// Number of rows per statement.
const ROWS_AT_ONCE: usize = 250;
/// Number of clients that write these rows.
const LARGE_WRITERS: usize = 2;
/// Smallest size of this state on each node's disk, in bytes.
const STATE_MIN_BYTES: u64 = 2_000_000_000;
/// Time limit for the nodes to write the rows from memory to table files.
const ON_DISK_MAX: Duration = Duration::from_secs(60);
/// Longest time for the node to join.
const JOIN_MAX: Duration = Duration::from_secs(300);
/// Largest allowed size of a node's log. It covers the size that triggers a snapshot, the part that
/// is kept after it, and what is written meanwhile.
const LOG_MAX_BYTES: u64 = 800_000_000;
/// Settings that shrink with the state, and their defaults.
const THRESHOLDS: [(&str, u64); 3] = [
    ("DUET_SNAPSHOT_LOG_BYTES", 256 << 20),
    ("DUET_LOG_KEEP_BYTES", 256 << 20),
    ("DUET_SNAPSHOT_BYTES_PER_SECOND", 32 << 20),
];
/// Largest memory use of a node, in bytes.
const MEMORY_MAX_BYTES: f64 = 1.5e9;

const STATE_BYTES: &str = "duet_storage_disk_bytes{area=\"state\"}";

/// Writes rows that cannot be compressed.
async fn enlarge(cluster: &Cluster, root: &User) {
    root.ok("CREATE TABLE shop.large (id INT PRIMARY KEY, content TEXT NOT NULL)")
        .await;
    let mut writers = JoinSet::new();
    for writer in 0..LARGE_WRITERS {
        let client = cluster.client();
        writers.spawn(async move {
            let statements = scaled(ROWS) as usize / ROWS_AT_ONCE;
            for statement in (writer..statements).step_by(LARGE_WRITERS) {
                let first = statement * ROWS_AT_ONCE;
                let request = large_rows(first..first + ROWS_AT_ONCE);
                let options = RequestOptions::idempotent(format!("large {first}"));
                client.execute(&request, &options).await.unwrap();
            }
        });
    }
    writers.join_all().await;
}

fn large_rows(ids: Range<usize>) -> SqlRequest {
    let places: Vec<String> = (0..ids.len())
        .map(|at| format!("(${}, ${})", 2 * at + 1, 2 * at + 2))
        .collect();
    let sql = format!("INSERT INTO shop.large VALUES {}", places.join(", "));
    let mut random = rand::rng();
    let mut params = Vec::new();
    for id in ids {
        let mut content = vec![0; ROW_BYTES];
        random.fill(&mut content[..]);
        params.push(json!(id));
        params.push(STANDARD.encode(content).into());
    }
    SqlRequest::with_params(sql, params)
}

/// The largest values that any node has reported.
#[derive(Debug, Default)]
struct Most {
    log_bytes: f64,
    memory_bytes: f64,
}

impl Most {
    fn add(&mut self, metrics: &Metrics) {
        let most = |most: &mut f64, series| *most = most.max(metrics.find(series).unwrap_or(0.0));
        most(&mut self.log_bytes, "duet_raft_log_bytes");
        most(&mut self.memory_bytes, "process_resident_memory_bytes");
    }
}

#[tokio::test]
#[ignore = "slow: writes a state of 2 GB"]
async fn a_fresh_node_joins_over_a_state_of_two_gigabytes() {
    let machine = OwnMachine::new();
    let state_min_bytes = scaled(STATE_MIN_BYTES) as f64;
    let lowered = THRESHOLDS.map(|(name, default)| (name, scaled(default).to_string()));
    let env = lowered
        .each_ref()
        .map(|(name, value)| (*name, value.as_str()));
    let mut cluster = steady::cluster(3, &env).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let began = Instant::now();
    enlarge(&cluster, &root).await;
    println!("writing the state took {:?}", began.elapsed());
    for node in 0..3 {
        let large = |metrics: &Metrics| metrics.get(STATE_BYTES) >= state_min_bytes;
        let there = shows(
            &cluster,
            node,
            "the state is on the disk",
            ON_DISK_MAX,
            large,
        )
        .await;
        println!(
            "node {node}: {:.2} GB of state",
            there.get(STATE_BYTES) / 1e9
        );
    }
    let leader = cluster.leader().await;
    let load = steady::load(&cluster, &table, &[0, 1, 2]).await;

    let (since, mut most) = (Instant::now(), Most::default());
    cluster.set_server(machine.server());
    let new = cluster.invite(leader, &[]);
    let (api, urls) = (cluster.api(), cluster.urls());
    let joined = wait::until("the node has joined", JOIN_MAX, async || {
        // sleep: limits the number of requests, so that they do not slow down the nodes
        tokio::time::sleep(LOOK).await;
        let mut last = None;
        for url in &urls {
            last = Metrics::of(&api, url).await;
            last.iter().for_each(|metrics| most.add(metrics));
        }
        last.filter(|metrics| metrics.get("duet_ready") == 1.0)
    })
    .await;
    cluster.wait_for_voters(urls.len()).await;
    println!("meanwhile: {}", load.times_since(since));
    let (took, installed) = (since.elapsed(), joined.get(INSTALLED));
    println!("node {new} became a voter after {took:?}, with {installed} snapshots; {most:?}");
    assert!(installed >= 1.0 && joined.get(STATE_BYTES) >= state_min_bytes);
    assert!(most.log_bytes < scaled(LOG_MAX_BYTES) as f64, "{most:?}");
    assert!(most.memory_bytes < MEMORY_MAX_BYTES, "{most:?}");

    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
    let rows = Ask::Rows("SELECT COUNT(*), SUM(LENGTH(content)) FROM shop.large".into());
    let rows = cluster.same_everywhere(&root, 0, &rows).await;
    println!("rows and characters: {rows}");
}
