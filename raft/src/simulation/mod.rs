//! Simulates clusters of three nodes under faults. Clients write and read while links are cut,
//! delayed and reset, nodes lose power alone or together, and snapshots are taken. Only disks and
//! sockets are simulated; consensus, batcher, monitor, joining and RPC are the real ones.
//!
//! Each run checks the invariants of Raft (`checks`) some hundred times. At its end it checks that
//! every acknowledged write is still there.
//!
//! A seed determines the faults of a run. Threads and time are real, so a seed that failed once may
//! pass the next time. `SIMULATION_SEEDS=first..end` selects the seeds.

mod checks;
mod node;
mod random;
mod wire;

pub(crate) use wire::connector;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::keys::catalog;
use tokio::task::JoinSet;
use types::command::{Change, CommandKind, Envelope, Write};
use types::ids::{LogIndex, NodeId};
use types::outcome::Outcome;

use self::checks::Checks;
use self::node::{Disk, Node, TEST_TIMEOUT};
use self::random::Random;
use self::wire::{Link, Net};
use crate::Raft;

/// Number of nodes in a cluster.
const NODES: u64 = 3;
/// Number of runs at the same time. A run mostly waits.
const PARALLEL_RUNS: usize = 4;
/// Number of events in a run, one after the other.
const EVENTS: u64 = 16;
/// Longest time between two events, in ms.
const EVENT_MAX_MS: u64 = 120;
/// Time between two checks of all nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Time between two requests of a client.
const WRITE_INTERVAL: Duration = Duration::from_millis(3);
/// Longest time that a client waits for a response.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(500);

/// State shared by the clients of a run.
#[derive(Default)]
struct Clients {
    /// The running nodes.
    nodes: Mutex<BTreeMap<NodeId, Raft>>,
    /// For each acknowledged write: its entry, and the time when it was requested.
    acknowledged: Mutex<BTreeMap<u64, (LogIndex, Instant)>>,
    next_write: AtomicU64,
    reads: AtomicU64,
}

impl Clients {
    /// The last acknowledged entry.
    fn last_acknowledged(&self) -> LogIndex {
        let acknowledged = self.acknowledged.lock().unwrap();
        let entries = acknowledged.values().map(|(index, _)| *index);
        entries.max().unwrap_or(0)
    }
}

/// Counts of a run. `check_summaries` uses them to detect a simulation that does nothing.
#[derive(Debug, Default)]
struct Summary {
    acknowledged: usize,
    reads: u64,
    applied: usize,
    leaders: usize,
    checks: u64,
    power_losses: u64,
    snapshots: u64,
}

/// One run of a cluster.
struct Run {
    net: Arc<Net>,
    random: Random,
    nodes: BTreeMap<NodeId, Node>,
    without_power: Vec<(NodeId, Disk)>,
    clients: Arc<Clients>,
    checks: Checks,
    summary: Summary,
}

impl Run {
    async fn start(seed: u64) -> Run {
        let net = Net::new(&format!("sim{seed}"), seed);
        let mut nodes = BTreeMap::new();
        let first = Node::start(&net, 1, Disk::new()).await;
        first.raft.initialize().await.unwrap();
        register_first_node(&first.raft).await;
        nodes.insert(1, first);
        for id in 2..=NODES {
            let node = Node::join(&net, id).await;
            wait_voter(&node.raft).await;
            nodes.insert(id, node);
        }
        let run = Run {
            net,
            random: Random::new(!seed),
            nodes,
            without_power: Vec::new(),
            clients: Arc::default(),
            checks: Checks::default(),
            summary: Summary::default(),
        };
        run.update_clients();
        run
    }

    /// Gives the clients the nodes that are running.
    fn update_clients(&self) {
        let running = self.nodes.iter().map(|(id, node)| (*id, node.raft.clone()));
        *self.clients.nodes.lock().unwrap() = running.collect();
    }

    /// Causes a random event: a fault, a repair or a snapshot.
    async fn cause_event(&mut self) {
        let (one, other) = (self.random.node(NODES), self.random.node(NODES));
        let link = Link {
            cut: self.random.next().is_multiple_of(2),
            delay_max: Duration::from_micros(self.random.next() % 8_000),
            resets: self.random.next() % 30,
        };
        match self.random.next() % 12 {
            0 | 1 => self.net.set(one, other, link),
            2 | 3 => {
                // One node receives nothing, sends nothing, or both.
                let (no_receive, no_send) = [(true, false), (false, true), (true, true)]
                    [usize::try_from(self.random.next() % 3).unwrap()];
                let cut = Link { cut: true, ..link };
                for peer in (1..=NODES).filter(|peer| *peer != one) {
                    if no_receive {
                        self.net.set(peer, one, cut);
                    }
                    if no_send {
                        self.net.set(one, peer, cut);
                    }
                }
            }
            4 | 5 => self.net.change_all(|link| *link = Link::default()),
            6 => self
                .net
                .change_all(|to_change| *to_change = Link { cut: false, ..link }),
            7 => self.lose_power(vec![one]).await,
            8 => self.lose_power((1..=NODES).collect()).await,
            9 => self.restore_power().await,
            10 => {
                if let Some(node) = self.nodes.get(&one) {
                    node.raft.trigger_snapshot().await.unwrap();
                    self.summary.snapshots += 1;
                }
            }
            _ => {}
        }
    }

    async fn lose_power(&mut self, ids: Vec<NodeId>) {
        let lost: Vec<Node> = ids.iter().filter_map(|id| self.nodes.remove(id)).collect();
        self.update_clients();
        for node in &lost {
            self.checks.power_lost(node.id);
            self.summary.power_losses += 1;
        }
        let disks = Node::power_loss(&self.net, lost).await;
        self.without_power.extend(disks);
    }

    async fn restore_power(&mut self) {
        for (id, disk) in std::mem::take(&mut self.without_power) {
            let node = Node::start(&self.net, id, disk).await;
            self.nodes.insert(id, node);
        }
        self.update_clients();
    }

    /// Checks all nodes repeatedly for `time`.
    async fn check_for(&mut self, time: Duration) {
        let end = tokio::time::Instant::now() + time;
        while tokio::time::Instant::now() < end {
            self.checks.check(self.nodes.values());
            // sleep: the nodes are checked at intervals.
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Runs clients while events happen.
    async fn run_clients(&mut self) {
        let mut clients = JoinSet::new();
        clients.spawn(write(Arc::clone(&self.clients)));
        clients.spawn(write(Arc::clone(&self.clients)));
        clients.spawn(read(
            Arc::clone(&self.clients),
            Random::new(self.random.next()),
        ));
        for _ in 0..EVENTS {
            self.cause_event().await;
            let time = Duration::from_millis(self.random.next() % EVENT_MAX_MS);
            self.check_for(time).await;
            if let Some(ended) = clients.try_join_next() {
                panic!("a client ended: {ended:?}");
            }
        }
        clients.shutdown().await;
    }

    /// Repairs everything. Then a write must succeed and reach all nodes, and every node must have
    /// every acknowledged write.
    async fn recover(&mut self) {
        self.net.change_all(|link| *link = Link::default());
        self.restore_power().await;
        let deadline = tokio::time::Instant::now() + TEST_TIMEOUT;
        let last = loop {
            assert!(
                tokio::time::Instant::now() < deadline,
                "no write succeeded after the repair"
            );
            self.check_for(CHECK_INTERVAL).await;
            if let Some(index) = write_once(&self.clients).await {
                break index;
            }
        };
        for node in self.nodes.values() {
            let reached = tokio::time::timeout(TEST_TIMEOUT, node.raft.wait_applied(last)).await;
            reached.expect("a node does not catch up").unwrap();
        }
        self.checks.check(self.nodes.values());
        let acknowledged = self.clients.acknowledged.lock().unwrap().clone();
        let entries: Vec<_> = acknowledged.values().copied().collect();
        self.checks.check_lease_time(&entries);
        for node in self.nodes.values() {
            let state = node.raft.snapshot().state;
            for (number, (index, _)) in &acknowledged {
                let found = state.get(&key(*number)).unwrap();
                let found =
                    found.map(|stored| types::ids::Version::split(&stored).unwrap().0.index);
                assert_eq!(found, Some(*index), "write {number} on node {}", node.id);
            }
        }
        (self.summary.applied, self.summary.leaders) = self.checks.counts();
        self.summary.acknowledged = acknowledged.len();
        self.summary.reads = self.clients.reads.load(Ordering::Relaxed);
        self.summary.checks = self.checks.rounds;
    }
}

fn key(number: u64) -> Vec<u8> {
    catalog::counter(&number.to_string()).into()
}

/// Registers node id 1, which the first node already uses. Other nodes can join only after that.
async fn register_first_node(raft: &Raft) {
    let mut leadership = raft.leadership_watch();
    let ready = leadership.wait_for(|leadership| leadership.ready_to_plan);
    let term = ready.await.unwrap().term;
    let register = types::command::RegisterNode {
        nonce: vec![1; 16].into(),
        requested_id: 1,
    };
    let envelope = Envelope {
        term,
        commands: vec![CommandKind::RegisterNode(register).into()],
        ..Envelope::default()
    };
    raft.propose(envelope).await.unwrap();
}

async fn wait_voter(raft: &Raft) {
    let id = raft.node_id();
    let voter = crate::consensus::wait_for(&raft.replica().core, |metrics| {
        let membership = &metrics.committed_membership_config;
        let joint = membership.membership().get_joint_config().len() > 1;
        (!joint && membership.voter_ids().any(|voter| voter == id)).then_some(())
    });
    let voter = tokio::time::timeout(TEST_TIMEOUT, voter).await;
    voter.unwrap().unwrap();
}

/// Writes once at a node that believes it leads. Returns the entry, or None without a response.
async fn write_once(clients: &Clients) -> Option<LogIndex> {
    let nodes = clients.nodes.lock().unwrap().clone();
    let leader = nodes
        .values()
        .find(|raft| raft.leadership().ready_to_plan)?;
    let number = clients.next_write.fetch_add(1, Ordering::Relaxed);
    let change = Change {
        key: key(number).into(),
        after: Some(Bytes::from_static(b"written")),
        event: None,
    };
    let write = Write {
        changes: vec![change],
        ..Write::default()
    };
    let envelope = Envelope {
        term: leader.leadership().term,
        commands: vec![CommandKind::Write(write).into()],
        ..Envelope::default()
    };
    let requested = Instant::now();
    let result = tokio::time::timeout(CLIENT_TIMEOUT, leader.propose(envelope)).await;
    let proposed = result.ok()?.ok()?;
    assert!(
        matches!(proposed.outcome, Outcome::Applied(_)),
        "{proposed:?}"
    );
    let mut acknowledged = clients.acknowledged.lock().unwrap();
    acknowledged.insert(number, (proposed.index, requested));
    Some(proposed.index)
}

async fn write(clients: Arc<Clients>) {
    loop {
        write_once(&clients).await;
        // sleep: a client pauses between requests.
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}

/// Reads at random nodes, and checks that each read covers all writes that were acknowledged before
/// it, and everything that an earlier read at any node can have returned.
async fn read(clients: Arc<Clients>, mut random: Random) {
    loop {
        // sleep: a client pauses between requests.
        tokio::time::sleep(WRITE_INTERVAL).await;
        let nodes = clients.nodes.lock().unwrap().clone();
        let Some(raft) = nodes.get(&random.node(NODES)) else {
            continue;
        };
        let applied = nodes.values().map(Raft::applied).max().unwrap_or(0);
        let last = applied.max(clients.last_acknowledged());
        if let Ok(index) = raft.read_index(CLIENT_TIMEOUT).await {
            assert!(index >= last, "a read at {index} misses entry {last}");
            clients.reads.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Simulates a cluster, on the calling thread. Panics if a check fails.
fn simulate(seed: u64) -> Summary {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let summary = runtime.block_on(async {
        let mut run = Run::start(seed).await;
        run.run_clients().await;
        run.recover().await;
        let all = run.nodes.keys().copied().collect();
        let summary = std::mem::take(&mut run.summary);
        run.lose_power(all).await;
        summary
    });
    runtime.shutdown_timeout(Duration::from_secs(1));
    summary
}

/// The seeds in `SIMULATION_SEEDS`, or the first 60.
fn seeds() -> std::ops::Range<u64> {
    let range = std::env::var("SIMULATION_SEEDS").unwrap_or_else(|_| "0..60".to_owned());
    let (first, end) = range
        .split_once("..")
        .expect("SIMULATION_SEEDS is first..end");
    first.parse().expect("a number")..end.parse().expect("a number")
}

#[test]
fn acknowledged_writes_survive_network_faults_and_power_losses() {
    let next = Mutex::new(seeds());
    let (failed, summaries) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    std::thread::scope(|scope| {
        for _ in 0..PARALLEL_RUNS {
            scope.spawn(|| {
                loop {
                    let Some(seed) = next.lock().unwrap().next() else {
                        return;
                    };
                    match std::panic::catch_unwind(|| simulate(seed)) {
                        Ok(summary) => summaries.lock().unwrap().push(summary),
                        Err(_) => failed.lock().unwrap().push(seed),
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "seeds that failed: {failed:?}");
    check_summaries(&summaries.into_inner().unwrap());
}

/// Checks that the runs had enough writes, reads, elections and faults to prove anything.
fn check_summaries(summaries: &[Summary]) {
    let sum = |of: fn(&Summary) -> u64| summaries.iter().map(of).sum::<u64>();
    let runs = summaries.len() as u64;
    let total = Summary {
        acknowledged: summaries.iter().map(|summary| summary.acknowledged).sum(),
        reads: sum(|summary| summary.reads),
        applied: summaries.iter().map(|summary| summary.applied).sum(),
        leaders: summaries.iter().map(|summary| summary.leaders).sum(),
        checks: sum(|summary| summary.checks),
        power_losses: sum(|summary| summary.power_losses),
        snapshots: sum(|summary| summary.snapshots),
    };
    println!("{runs} runs: {total:?}");
    assert!(total.acknowledged as u64 > 10 * runs, "{total:?}");
    assert!(
        total.reads > 5 * runs && total.checks > 50 * runs,
        "{total:?}"
    );
    assert!(total.leaders as u64 > runs, "{total:?}");
    assert!(
        total.power_losses > runs && total.snapshots > 0,
        "{total:?}"
    );
}
