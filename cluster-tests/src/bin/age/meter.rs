//! Measures a step, prints its line of the report, and compares its counts with its budget.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_tests::lab::process::allocated_bytes;
use cluster_tests::{Api, Cluster, Metrics};

use crate::chat::Answers;

pub const KIB: u64 = 1 << 10;
pub const MIB: u64 = 1 << 20;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);
/// Largest memory of one process, whatever the size of the data.
const MEMORY_MAX_BYTES: u64 = 1024 * MIB;
/// The allowance of every step, beyond its budget.
const FOR_STEP: Budget = Budget {
    read: 4 * MIB,
    log: 64 * KIB,
};
/// The allowance for each question that is answered during a step.
const FOR_ANSWER: Budget = Budget {
    read: 128 * KIB,
    log: 12 * KIB,
};

/// The bytes that a job needs at most.
pub struct Budget {
    /// Bytes that all processes together read from files, without compactions.
    pub read: u64,
    /// Bytes that one node writes to its log.
    pub log: u64,
}

/// The bytes that a process has read from files, also from the page cache.
#[derive(Clone, Copy, Default)]
struct Reads {
    all: u64,
    by_compactions: u64,
}

pub struct Meter {
    pub answers: Arc<Answers>,
    api: Arc<Api>,
    /// The last counts of each process, which remain after it has ended.
    processes: RefCell<BTreeMap<u32, Reads>>,
    excesses: RefCell<Vec<String>>,
}

impl Meter {
    /// Watches the nodes, and prints the head of the report. The first node must keep running.
    pub fn new(cluster: &Cluster) -> Meter {
        println!(
            "step              seconds  read MiB  (budget) compacted   log MiB  (budget)  \
             peak MiB   answers    p99 ms"
        );
        let nodes = cluster.nodes().iter();
        Meter {
            answers: Arc::default(),
            api: cluster.api(),
            processes: RefCell::new(nodes.map(|node| (node.pid(), Reads::default())).collect()),
            excesses: RefCell::default(),
        }
    }

    /// Adds a process that has just started.
    pub fn watch(&self, process: u32) {
        let mut processes = self.processes.borrow_mut();
        processes.insert(process, Reads::default());
    }

    /// Runs and watches a command of `duet`, which must succeed.
    pub async fn duet(&self, cluster: &Cluster, args: &[&str]) {
        let mut command = cluster.duet_command(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.spawn().expect("the tested binary starts");
        self.watch(child.id().expect("nobody has waited for the child"));
        let output = child.wait_with_output().await;
        let output = output.expect("a child can be waited for");
        assert!(output.status.success(), "{args:?}: {output:?}");
    }

    pub async fn step<T>(&self, name: &str, budget: Budget, work: impl Future<Output = T>) -> T {
        self.answers.take().await;
        let (log_before, before) = (self.log_bytes().await, self.reads());
        let (began, mut peak) = (Instant::now(), self.sample());
        let (mut work, mut ticks) = (Box::pin(work), tokio::time::interval(SAMPLE_INTERVAL));
        let result = loop {
            tokio::select! {
                result = &mut work => break result,
                _ = ticks.tick() => peak = peak.max(self.sample()),
            }
        };
        let seconds = began.elapsed().as_secs_f64();
        let (after, log) = (self.reads(), self.log_bytes().await - log_before);
        let compacted = after.by_compactions - before.by_compactions;
        let read = (after.all - before.all).saturating_sub(compacted);
        let times = self.answers.take().await;
        let (answers, p99_ms) = (times.count() as u64, times.percentile(99).as_millis());
        let read_max = budget.read + FOR_STEP.read + answers * FOR_ANSWER.read;
        let log_max = budget.log + FOR_STEP.log + answers * FOR_ANSWER.log;
        let sizes = [read, read_max, compacted, log, log_max, peak];
        let sizes = sizes.map(|bytes| format!("{:10.1}", bytes as f64 / MIB as f64));
        let sizes = sizes.concat();
        println!("{name:16}{seconds:9.1}{sizes}{answers:10}{p99_ms:10}");
        for (verb, bytes, max) in [
            ("read", read, read_max),
            ("logged", log, log_max),
            ("allocated", peak, MEMORY_MAX_BYTES),
        ] {
            if bytes > max {
                let excess = format!("\"{name}\" has {verb} {bytes} bytes; its budget is {max}");
                self.excesses.borrow_mut().push(excess);
            }
        }
        result
    }

    /// Prints the budgets that were exceeded, and returns the exit code.
    pub fn verdict(self) -> ExitCode {
        let excesses = self.excesses.into_inner();
        if excesses.is_empty() {
            println!("every step has kept its budget");
            return ExitCode::SUCCESS;
        }
        eprintln!("{}", excesses.join("\n"));
        ExitCode::FAILURE
    }

    async fn log_bytes(&self) -> u64 {
        let metrics = Metrics::of(&self.api, &self.api.urls()[0]).await;
        let metrics = metrics.expect("the first node responds");
        metrics.get("duet_raft_log_written_bytes_total") as u64
    }

    /// Updates the bytes that were read, and returns the memory of the largest process.
    fn sample(&self) -> u64 {
        let mut largest = 0;
        for (process, reads) in self.processes.borrow_mut().iter_mut() {
            let now = read_bytes(Path::new(&format!("/proc/{process}")));
            reads.all = now.unwrap_or(0).max(reads.all);
            largest = largest.max(allocated_bytes(*process));
        }
        largest
    }

    /// Returns the sums for all processes.
    fn reads(&self) -> Reads {
        self.sample();
        let mut sum = Reads::default();
        for (process, reads) in self.processes.borrow_mut().iter_mut() {
            reads.by_compactions = compacted_bytes(*process).max(reads.by_compactions);
            sum.all += reads.all;
            sum.by_compactions += reads.by_compactions;
        }
        assert!(sum.all > 0, "this kernel counts no reads in /proc/PID/io");
        sum
    }
}

/// Returns the bytes that a process or thread has read, given its directory in `/proc`.
fn read_bytes(directory: &Path) -> Option<u64> {
    let counts = fs::read_to_string(directory.join("io")).ok()?;
    let bytes = counts.lines().find_map(|line| line.strip_prefix("rchar: "));
    bytes?.parse().ok()
}

/// Returns the bytes that RocksDB's own threads have read. They work for earlier steps too.
fn compacted_bytes(process: u32) -> u64 {
    let threads = fs::read_dir(format!("/proc/{process}/task"));
    let of_rocksdb = |thread: fs::DirEntry| {
        let name = fs::read_to_string(thread.path().join("comm")).ok()?;
        read_bytes(&thread.path()).filter(|_| name.starts_with("rocksdb:"))
    };
    threads.map_or(0, |all| all.flatten().filter_map(of_rocksdb).sum())
}
