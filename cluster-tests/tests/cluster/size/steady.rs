//! Clients that write at a constant rate, to measure how much an event slows down writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cluster_tests::load::{Load, Table};
use cluster_tests::{Cluster, Metrics, Times, size, wait};
use tempfile::TempDir;

use crate::faults::disk::Small;

/// Number of clients.
const WRITERS: usize = 32;
/// Interval between two writes of a client. It is long, so that a slow response does not delay the
/// next write.
const EVERY: Duration = Duration::from_millis(400);
/// Number of writes before a measurement. Each client has then written several times.
const WARM_WRITES: u64 = 5 * WRITERS as u64;
/// Duration of the measurement without other events, at full size and at a tenth.
const WATCHED_LARGE: Duration = Duration::from_secs(30);
const WATCHED: Duration = Duration::from_secs(10);
/// Interval between two requests for the metrics.
pub const LOOK: Duration = Duration::from_millis(250);
/// The percentile that is compared, at full size and at a tenth. The shorter event has a tenth of
/// the writes, so one to five of them would decide its 99th percentile. With unoptimised nodes,
/// the slowest writes vary by more than [`SLOWER_MAX`] even without an event.
const PERCENTILE_LARGE: usize = 99;
const PERCENTILE: usize = 90;
/// Largest factor by which that percentile may increase.
const SLOWER_MAX: u32 = 2;
/// Duration that no user notices. A percentile below it may increase to [`SLOWER_MAX`] times this
/// value.
const UNNOTICED_MAX: Duration = Duration::from_millis(25);
/// Size of the disk of an [`OwnMachine`], in MB.
const OWN_DISK_MB: u32 = 6_000;

pub const APPLIED: &str = "duet_raft_applied_index";
pub const INSTALLED: &str = "duet_raft_snapshots_installed_total";

/// Starts nodes of the server for the tests of size.
pub async fn cluster(nodes: usize, env: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::describe(nodes, env);
    cluster.set_server(size::server());
    cluster.bootstrap().await;
    cluster
}

/// Stands in for the machine of a node that catches up. That node's own work would otherwise delay
/// the others, because all nodes share one disk and a few cores. So its data is in memory, and it
/// gets only CPU time that the others leave.
pub struct OwnMachine {
    _disk: Small,
    directory: TempDir,
}

impl OwnMachine {
    /// Creates the machine, which needs root.
    pub fn new() -> OwnMachine {
        let directory = tempfile::tempdir().unwrap();
        let machine = OwnMachine {
            _disk: Small::mount(&directory.path().join("disk"), OWN_DISK_MB),
            directory,
        };
        let (server, data) = (size::server(), machine.data_dir());
        // The first three arguments are `serve --data-dir DIR`.
        let serve = format!("nice -n 19 {server:?} serve --data-dir {data:?}");
        let script = format!("#!/bin/sh\nshift 3\nexec {serve} \"$@\"\n");
        fs::write(machine.server(), script).unwrap();
        fs::set_permissions(machine.server(), fs::Permissions::from_mode(0o700)).unwrap();
        machine
    }

    /// Returns the program that runs a node on this machine.
    pub fn server(&self) -> PathBuf {
        self.directory.path().join("duet")
    }

    /// Returns the data directory of that node.
    pub fn data_dir(&self) -> PathBuf {
        self.directory.path().join("disk/data")
    }
}

/// Starts a load on the nodes `on`. Returns when every client has connected and logged in.
pub async fn load(cluster: &Cluster, table: &Table, on: &[usize]) -> Load {
    let client = cluster.client();
    let clients = (0..WRITERS).map(|writer| client.pinned_to(on[writer % on.len()]));
    let mut load = Load::steady(clients.collect(), table, EVERY);
    load.progress(WARM_WRITES).await;
    load
}

/// Measures the duration of writes without other events.
pub async fn watch(load: &Load) -> Times {
    let since = Instant::now();
    let watched = if size::is_large() {
        WATCHED_LARGE
    } else {
        WATCHED
    };
    // sleep: duration of the measurement
    tokio::time::sleep(watched).await;
    load.times_since(since)
}

/// Waits until the metrics of a node fulfil a condition, and returns them.
pub async fn shows(
    cluster: &Cluster,
    node: usize,
    what: &str,
    limit: Duration,
    met: impl Fn(&Metrics) -> bool,
) -> Metrics {
    let (api, url) = (cluster.api(), cluster.nodes()[node].url());
    wait::until(what, limit, async || {
        // sleep: limits the number of requests, so that they do not slow down the nodes
        tokio::time::sleep(LOOK).await;
        Metrics::of(&api, &url).await.filter(&met)
    })
    .await
}

/// Durations of writes before and during an event.
pub struct Slowdown {
    pub before: Times,
    pub meanwhile: Times,
}

impl Slowdown {
    /// Asserts that the percentile has not doubled, or is so short that no user notices it.
    pub fn assert_acceptable(&self) {
        let percent = if size::is_large() {
            PERCENTILE_LARGE
        } else {
            PERCENTILE
        };
        let before = self.before.percentile(percent);
        let meanwhile = self.meanwhile.percentile(percent);
        println!(
            "the {percent}th percentile is {:.2} times its previous value",
            meanwhile.as_secs_f64() / before.as_secs_f64()
        );
        assert!(
            meanwhile < SLOWER_MAX * before.max(UNNOTICED_MAX),
            "{before:?} became {meanwhile:?}"
        );
    }
}
