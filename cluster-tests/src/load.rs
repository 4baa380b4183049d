//! Clients that write rows during a test and record what must exist at its end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use client::api::SqlResponse;
use client::{Answer, Client, Error};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::chaos::history::{History, RecordedRequest};
use crate::check::{Expected, Op};
use crate::{Times, User, wait};

/// Deadline of a write. It is long enough for the election of a new leader.
const WRITE_MAX: Duration = Duration::from_secs(10);
/// Time limit for the writes that a test waits for, including elections and restarts.
const PROGRESS_MAX: Duration = Duration::from_secs(90);
/// Number of failed requests to print if there is no progress.
const FAILURES_SHOWN: usize = 10;
/// Pause of a client that reached no node.
const PAUSE: Duration = Duration::from_millis(20);
/// Pause before each write of a client that rests.
const REST: Duration = Duration::from_millis(50);
/// Average number of writes after which a client switches to another node. If clients switched only
/// after failures, all would end up on one node. If that node were then disconnected, the cluster
/// would seem to be down.
const MOVES_EVERY: u32 = 50;

/// A table whose inserts are copied to two topics, one with a single partition and one with
/// several.
#[derive(Clone, Debug)]
pub struct Table {
    /// Namespace of the table and the topics.
    pub namespace: String,
}

/// Number of partitions of the second topic.
pub const SPREAD_PARTITIONS: u32 = 4;

impl Table {
    /// Creates the table and the topics.
    pub async fn create(root: &User, namespace: &str) -> Table {
        for sql in [
            format!("CREATE NAMESPACE {namespace}"),
            format!(
                "CREATE TABLE {namespace}.events \
                 (id TEXT PRIMARY KEY, writer INT NOT NULL, seq BIGINT NOT NULL, note TEXT)"
            ),
            format!("CREATE TOPIC {namespace}.single PARTITIONS 1"),
            format!("CREATE TOPIC {namespace}.spread PARTITIONS {SPREAD_PARTITIONS}"),
            format!("ALTER TOPIC {namespace}.single ADD SOURCE {namespace}.events ON INSERT"),
            format!("ALTER TOPIC {namespace}.spread ADD SOURCE {namespace}.events ON INSERT"),
        ] {
            root.ok(&sql).await;
        }
        Table {
            namespace: namespace.to_owned(),
        }
    }

    /// Returns the topics and their number of partitions.
    pub fn topics(&self) -> [(String, u32); 2] {
        let namespace = &self.namespace;
        [
            (format!("{namespace}.single"), 1),
            (format!("{namespace}.spread"), SPREAD_PARTITIONS),
        ]
    }
}

/// Records shared by all clients.
#[derive(Debug, Default)]
struct Notes {
    /// Writes with their expected effect.
    ops: Vec<Op>,
    /// Unexpected errors.
    failures: Vec<String>,
    /// Longest duration of a request, including retries.
    longest: Duration,
    /// Time and duration of each acknowledged write.
    times: Vec<(Instant, Duration)>,
}

/// Running clients.
#[derive(Debug)]
pub struct Load {
    notes: Arc<Mutex<Notes>>,
    stop: watch::Sender<bool>,
    acked: watch::Receiver<u64>,
    writers: JoinSet<()>,
    /// True if the writers pause while nobody waits for them, and while they do.
    rests: bool,
    is_resting: Arc<AtomicBool>,
}

impl Load {
    /// Starts `count` clients. Each uses one node at a time. It switches to another one after a
    /// failure, and sometimes at random. In the gate, they write slowly outside of
    /// [`Load::progress`], because they would fill the processors while a test waits for a timer.
    pub fn start(client: &Client, table: &Table, count: u32) -> Load {
        let writers = (0..count).map(|writer| (client.pinned_to(writer as usize), true));
        let mut load = Load::run(writers.collect(), Some(client), table, Duration::ZERO, None);
        load.rests = crate::size::by_tier(true, false);
        load.is_resting.store(load.rests, Ordering::Relaxed);
        load
    }

    /// Starts clients like [`Load::start`] and records their requests in the history. The first
    /// clients, one per node, never switch to another node. Without them, all clients could wait
    /// for the same unresponsive node while the others work.
    pub fn start_in(history: &History, client: &Client, table: &Table, count: u32) -> Load {
        let nodes = client.urls().len();
        let writers = (0..count as usize).map(|writer| (client.pinned_to(writer), writer >= nodes));
        let (notes, every) = (Some(history), Duration::ZERO);
        Load::run(writers.collect(), Some(client), table, every, notes)
    }

    /// Starts a writer and a reader per client. They rely on the retries of the `client` crate, so
    /// each recorded error is one that retries could not prevent.
    pub fn through(clients: Vec<Client>, table: &Table) -> Load {
        let mut load = Load::run(staying(&clients), None, table, Duration::ZERO, None);
        for client in clients {
            let events = format!("{}.events", table.namespace);
            let reader = read(
                client,
                events,
                load.stop.subscribe(),
                Arc::clone(&load.notes),
            );
            load.writers.spawn(reader);
        }
        load
    }

    /// Starts a writer per client that writes at a constant rate and never switches nodes. If a
    /// write takes too long, the next one follows immediately, and its duration counts from the
    /// time at which it was due.
    pub fn steady(clients: Vec<Client>, table: &Table, every: Duration) -> Load {
        Load::run(staying(&clients), None, table, every, None)
    }

    /// Starts a writer per client, with a flag that allows it to switch nodes.
    fn run(
        clients: Vec<(Client, bool)>,
        others: Option<&Client>,
        table: &Table,
        every: Duration,
        history: Option<&History>,
    ) -> Load {
        let notes = Arc::new(Mutex::new(Notes::default()));
        let (stop, stopped) = watch::channel(false);
        let (acks, acked) = watch::channel(0);
        let (acks, is_resting) = (Arc::new(acks), Arc::default());
        let mut writers = JoinSet::new();
        let (began, count) = (Instant::now(), clients.len());
        for (writer, (client, moves)) in (0..).zip(clients) {
            // Spread the writers over the interval. Otherwise their writes would arrive in bursts.
            let due = began + every.mul_f64(f64::from(writer) / count as f64);
            let writer = Writer {
                client,
                moves,
                others: others.cloned(),
                history: history.cloned(),
                events: format!("{}.events", table.namespace),
                writer,
                every,
                seq: 0,
                last_id: None,
                random: StdRng::seed_from_u64(u64::from(writer)),
                notes: Arc::clone(&notes),
                acks: Arc::clone(&acks),
                is_resting: Arc::clone(&is_resting),
            };
            writers.spawn(writer.run(due, stopped.clone()));
        }
        Load {
            notes,
            stop,
            acked,
            writers,
            rests: false,
            is_resting,
        }
    }

    /// Returns the number of acknowledged writes.
    pub fn acked(&self) -> u64 {
        *self.acked.borrow()
    }

    /// Returns a receiver with the number of acknowledged writes.
    pub fn acks(&self) -> watch::Receiver<u64> {
        self.acked.clone()
    }

    /// Waits until `more` further writes have been acknowledged.
    pub async fn progress(&mut self, more: u64) {
        let goal = self.acked() + more;
        self.is_resting.store(false, Ordering::Relaxed);
        let reached = self.acked.wait_for(|acked| *acked >= goal);
        let reached = tokio::time::timeout(PROGRESS_MAX, reached).await;
        self.is_resting.store(self.rests, Ordering::Relaxed);
        if reached.is_ok_and(|reached| reached.is_ok()) {
            return;
        }
        let acked = self.acked();
        let failures = self.failures();
        let last = &failures[failures.len().saturating_sub(FAILURES_SHOWN)..];
        panic!(
            "only {acked} of {goal} writes succeeded within {PROGRESS_MAX:?}; last errors:\n{}",
            last.join("\n")
        );
    }

    /// Tells the writers to stop after their current write.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }

    /// Stops the writers, and returns their records.
    pub async fn finish(mut self) -> Vec<Op> {
        self.stop();
        while let Some(writer) = self.writers.join_next().await {
            writer.expect("a writer does not panic");
        }
        std::mem::take(&mut lock(&self.notes).ops)
    }

    /// Returns the unexpected errors so far.
    pub fn failures(&self) -> Vec<String> {
        lock(&self.notes).failures.clone()
    }

    /// Resets the longest duration. Tests call this after the first requests, which also connect
    /// and log in.
    pub fn forget_longest(&self) {
        lock(&self.notes).longest = Duration::ZERO;
    }

    /// Returns the durations of writes that were acknowledged after `since`.
    pub fn times_since(&self, since: Instant) -> Times {
        let notes = lock(&self.notes);
        let times = notes.times.iter().filter(|(at, _)| *at >= since);
        times.map(|(_, took)| *took).collect()
    }

    /// Returns the longest duration of a request, including retries.
    pub fn longest(&self) -> Duration {
        lock(&self.notes).longest
    }
}

/// Returns the clients with the flag that they never switch nodes.
fn staying(clients: &[Client]) -> Vec<(Client, bool)> {
    let clients = clients.iter().cloned();
    clients.map(|client| (client, false)).collect()
}

fn lock(notes: &Mutex<Notes>) -> std::sync::MutexGuard<'_, Notes> {
    notes.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns true if another node might succeed after this error. A disconnected leader, for example,
/// returns the same error until the fault ends.
fn node_failed(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. } | Error::Unknown(_) => true,
        Error::Refused(said) => said.retryable,
        Error::Configuration(_) => false,
    }
}

/// Repeatedly reads the first row of the first writer.
async fn read(
    client: Client,
    events: String,
    stopped: watch::Receiver<bool>,
    notes: Arc<Mutex<Notes>>,
) {
    while !*stopped.borrow() {
        let started = Instant::now();
        let sql = format!("SELECT seq FROM {events} WHERE id = 'w0-1'");
        let outcome = client.query(&sql).await;
        let mut notes = lock(&notes);
        notes.longest = notes.longest.max(started.elapsed());
        if let Err(error) = outcome {
            notes.failures.push(format!("a read: {error}"));
        }
    }
}

struct Writer {
    client: Client,
    /// True if the writer may switch nodes.
    moves: bool,
    /// Client for all nodes, with which the writer switches to another one. None if it never does
    /// so.
    others: Option<Client>,
    history: Option<History>,
    events: String,
    writer: u32,
    /// Interval between two writes. Zero means that a write follows the last response immediately.
    every: Duration,
    seq: u64,
    last_id: Option<String>,
    random: StdRng,
    notes: Arc<Mutex<Notes>>,
    acks: Arc<watch::Sender<u64>>,
    is_resting: Arc<AtomicBool>,
}

impl Writer {
    /// Writes until it is stopped. The first write is due one interval after `due`.
    async fn run(mut self, mut due: Instant, stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            let started = self.turn(&mut due).await;
            let (sql, ids, if_acked) = self.next_write();
            let options = client::RequestOptions::default().timeout(WRITE_MAX);
            let request = client::api::SqlRequest::new(sql);
            let began = self.history.as_ref().map_or(0, History::now_ns);
            let outcome = self.client.execute(&request, &options).await;
            let took = started.elapsed();
            let outcome = self.in_history(began, &ids, outcome);
            let fate = match &outcome {
                Ok(_) => {
                    self.acks.send_modify(|acked| *acked += 1);
                    if if_acked == Expected::Present {
                        self.last_id = ids.last().cloned();
                    }
                    if_acked
                }
                Err(Error::Unknown(_)) if if_acked == Expected::Present => Expected::AllOrNothing,
                // A rolled-back write has no effect, whatever the response was.
                Err(_) => Expected::Absent,
            };
            self.note(took, &outcome, if_acked, Op { ids, fate });
            let failed = outcome.as_ref().is_err_and(node_failed);
            if let Some(others) = self.others.as_ref().filter(|_| self.moves)
                && (failed || self.random.random_ratio(1, MOVES_EVERY))
            {
                let nodes = others.urls().len();
                self.client = others.pinned_to(self.random.random_range(0..nodes));
            }
            if failed && self.others.is_some() {
                // sleep: prevents a client from spinning while no node is running
                tokio::time::sleep(PAUSE).await;
            }
        }
    }

    /// Waits until the next write is due, and returns that time.
    async fn turn(&self, due: &mut Instant) -> Instant {
        if self.is_resting.load(Ordering::Relaxed) {
            // sleep: determines the rate of writes
            tokio::time::sleep(REST).await;
        }
        if self.every.is_zero() {
            return Instant::now();
        }
        *due += self.every;
        // sleep: determines the rate of writes
        tokio::time::sleep_until((*due).into()).await;
        *due
    }

    /// Records the request in the history, if there is one.
    fn in_history(
        &self,
        invoke_ns: u64,
        ids: &[String],
        answer: Result<Answer<SqlResponse>, Error>,
    ) -> Result<Answer<SqlResponse>, Error> {
        let Some(history) = &self.history else {
            return answer;
        };
        let told = RecordedRequest {
            invoke_ns,
            return_ns: history.now_ns(),
            answer,
        };
        let (client, index) = (format!("rows-{}", self.writer), told.receipt());
        history.note(&client, "insert", &ids.join(" "), &told, index);
        told.answer
    }

    fn note<T>(&self, took: Duration, outcome: &Result<T, Error>, if_acked: Expected, op: Op) {
        let mut notes = lock(&self.notes);
        notes.longest = notes.longest.max(took);
        if outcome.is_ok() {
            notes.times.push((Instant::now(), took));
        }
        if let Err(error) = outcome {
            let meant = if_acked == Expected::Absent && matches!(error, Error::Refused(_));
            let retryable = error.received().is_some_and(|said| said.retryable);
            if !meant || retryable {
                notes.failures.push(format!("{op:?}: {error}"));
            }
        }
        notes.ops.push(op);
    }

    /// Returns the next statement, the ids of its rows, and the state that the rows must have if
    /// the statement succeeds.
    fn next_write(&mut self) -> (String, Vec<String>, Expected) {
        let events = self.events.clone();
        let columns = "(id, writer, seq, note)";
        match self.random.random_range(0..10) {
            0..5 => {
                let (id, row) = self.next_row();
                (
                    format!("INSERT INTO {events} {columns} VALUES {row}"),
                    vec![id],
                    Expected::Present,
                )
            }
            5..7 => {
                let (ids, rows): (Vec<_>, Vec<_>) = (0..3).map(|_| self.next_row()).unzip();
                let rows = rows.join(", ");
                (
                    format!("INSERT INTO {events} {columns} VALUES {rows}"),
                    ids,
                    Expected::Present,
                )
            }
            7..9 => {
                let ((a, row_a), (b, row_b)) = (self.next_row(), self.next_row());
                let sql = format!(
                    "BEGIN; INSERT INTO {events} {columns} VALUES {row_a}; \
                     INSERT INTO {events} {columns} VALUES {row_b}; COMMIT"
                );
                (sql, vec![a, b], Expected::Present)
            }
            _ => self.write_without_effect(&events, columns),
        }
    }

    /// Returns a transaction that must leave no row: it is rolled back, or its second row violates
    /// a constraint.
    fn write_without_effect(
        &mut self,
        events: &str,
        columns: &str,
    ) -> (String, Vec<String>, Expected) {
        let (id, row) = self.next_row();
        let sql = match self.last_id.clone() {
            Some(taken) if self.random.random_bool(0.5) => format!(
                "BEGIN; INSERT INTO {events} {columns} VALUES {row}; \
                 INSERT INTO {events} {columns} VALUES ('{taken}', 0, 0, 'twice'); COMMIT"
            ),
            _ => format!("BEGIN; INSERT INTO {events} {columns} VALUES {row}; ROLLBACK"),
        };
        (sql, vec![id], Expected::Absent)
    }

    fn next_row(&mut self) -> (String, String) {
        self.seq += 1;
        let (writer, seq) = (self.writer, self.seq);
        let id = format!("w{writer}-{seq}");
        let row = format!("('{id}', {writer}, {seq}, 'note {seq}')");
        (id, row)
    }
}

/// Repeats a write until it succeeds. Returns its log index.
pub async fn first_write(client: &Client, table: &Table, id: &str, limit: Duration) -> u64 {
    let sql = format!(
        "INSERT INTO {}.events (id, writer, seq) VALUES ('{id}', -1, 0) ON CONFLICT DO NOTHING",
        table.namespace
    );
    let options = client::RequestOptions::idempotent(id).timeout(limit);
    let request = client::api::SqlRequest::new(sql);
    wait::until("a write succeeds", limit, async || {
        let answer = client.execute(&request, &options).await.ok()?;
        answer
            .results
            .first()?
            .receipt
            .as_ref()
            .map(|receipt| receipt.index)
    })
    .await
}

#[cfg(test)]
mod tests {
    use client::api::ReceivedError;
    use client::api::error::SqlErrorDetails;

    use super::*;

    /// If writers did not switch, all of them would end up waiting for a disconnected leader, while
    /// the other nodes have no load.
    #[test]
    fn a_writer_switches_nodes_without_a_leader_but_not_after_a_refusal() {
        let refused = |status, code: &str, retryable| {
            Error::Refused(Box::new(ReceivedError {
                status,
                code: code.into(),
                reason: None,
                message: String::new(),
                retryable,
                maybe_applied: false,
                details: SqlErrorDetails::default(),
                sqlstate: None,
                subject: Default::default(),
            }))
        };
        let no_leader = refused(503, "CLUSTER_UNAVAILABLE", true);
        assert!(node_failed(&no_leader));
        assert!(!node_failed(&refused(400, "UNIQUE_VIOLATION", false)));
        assert!(node_failed(&Error::Unreachable { tried: Vec::new() }));
    }
}
