//! W16: jobs store a step and wait for a signal. Some lose their lease, and some are rejected and
//! redriven. Users with an unfinished job in the same topic are purged. [`rules`] has the checks.
//!
//! The id of a job is the key of its message and the value of its signal. Jobs with a negative id
//! belong to the users who are purged, and get no signal.

mod rules;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use client::api::ResultSet;
use client::api::topics::{ConsumeRequest, Message, StartPosition};
use client::{Client, RequestOptions};
use tokio::sync::watch;
use tokio::time::timeout;

use self::rules::{Facts, Reading};
use super::{Kind, REQUEST_MAX, Running, Tasks, Verdict, pace, rest, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::{Cluster, User, wait};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W16-agents",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Agents::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const WORK: &str = "chaos_agents.work";
const DEAD: &str = "chaos_agents.dead";
/// The table that a job writes to in its step.
const EFFECTS: &str = "chaos_agents.effects";
/// The table that a job writes to with its acknowledgement.
const RESULTS: &str = "chaos_agents.results";

const WORKERS: u32 = 2;
/// Number of jobs in a round. The last one is rejected once.
const ROUND: i64 = 3;
/// A job whose id is a multiple of this lets its lease expire after its step.
const ABANDONED: i64 = 5;
/// Shortest time between two purges.
const PURGE_BREAK: Duration = Duration::from_secs(10);
/// A purge reads the messages of all workloads, so its break is at least this many times as long.
const PURGE_BREAK_FACTOR: u32 = 4;
/// Longest time for the last round and the last purge after all faults are repaired.
const DRAIN_MAX: Duration = Duration::from_secs(120);

/// The clients of this workload while they run.
#[derive(Debug)]
struct Agents {
    producers: Tasks,
    workers: Tasks,
    checker: Agent,
}

/// A client, with the facts that all clients share.
#[derive(Debug)]
struct Agent {
    recorder: RecordingClient,
    facts: Arc<Mutex<Facts>>,
}

impl Agents {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Agents {
        // The tables accept duplicates, so that the checks see them. `max_deliveries` is so high
        // that faults create no dead letter, which would miss its signal.
        root.ok(&format!(
            "CREATE NAMESPACE chaos_agents;
             CREATE TABLE {EFFECTS} (id TEXT PRIMARY KEY DEFAULT ULID(), job BIGINT NOT NULL);
             CREATE TABLE {RESULTS} (id TEXT PRIMARY KEY DEFAULT ULID(), job BIGINT NOT NULL);
             CREATE TOPIC {WORK};
             CREATE TOPIC {DEAD};
             CREATE CONSUMER GROUP 'agents' ON {WORK} WITH (ordered_by_key = true,
                 dead_letter = '{DEAD}', max_deliveries = 1000, backoff_ms = 0, lease_seconds = 5)"
        ))
        .await;
        // All clients share one login, because hashing a password is slow.
        let (client, facts) = (cluster.client(), Arc::new(Mutex::new(Facts::default())));
        let agent = |name: &str| Agent {
            recorder: history.recorder(format!("agents-{name}"), client.clone()),
            facts: Arc::clone(&facts),
        };
        let (mut producers, mut workers) = (Tasks::new(), Tasks::new());
        producers.add(agent("producer").produce(producers.stopped()));
        producers.add(agent("purger").purge(producers.stopped()));
        for worker in 0..WORKERS {
            workers.add(agent(&worker.to_string()).work(workers.stopped()));
        }
        Agents {
            producers,
            workers,
            checker: agent("checker"),
        }
    }

    async fn verdict(self, cluster: &Cluster, root: &User) -> Verdict {
        let mut violations = Vec::new();
        if timeout(DRAIN_MAX, self.producers.finish()).await.is_err() {
            violations.push(format!(
                "agents: the last jobs or the last purge did not end within {DRAIN_MAX:?}"
            ));
        }
        self.workers.finish().await;
        // Faults may have replaced nodes since the start.
        let (client, checker) = (cluster.client(), self.checker);
        for node in 0..client.urls().len() {
            wait::until("a node returns the jobs", DRAIN_MAX, async || {
                checker.read(&client, node).await
            })
            .await;
        }
        let mut facts = checker.facts().clone();
        facts.effects = jobs_in(root, EFFECTS).await;
        facts.results = jobs_in(root, RESULTS).await;
        violations.extend(rules::violations(&facts));
        let signalled: BTreeSet<i64> = facts.signals.iter().map(|(job, _)| *job).collect();
        Verdict {
            checked: vec![
                ("steps with a row", facts.effects.len() as u64),
                ("waits for a signal", facts.waits),
                ("signals received", signalled.len() as u64),
                ("dead letters redriven", facts.redriven),
                ("users purged", facts.purged.len() as u64),
            ],
            violations,
        }
    }
}

impl Running for Agents {
    fn stop(&self) {
        self.producers.stop();
    }

    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(cluster, root))
    }
}

impl Agent {
    fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs statements at most once. Returns the last result, or `None` if the request has failed
    /// or its outcome is unknown.
    async fn attempt(&self, op: &str, job: i64, sql: &str) -> Option<ResultSet> {
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let told = self.recorder.sql(op, &job.to_string(), sql, &options).await;
        told.answer.ok()?.body.results.pop()
    }

    /// Repeats a statement with an idempotency key until it is acknowledged.
    async fn retry(&self, op: &str, job: i64, sql: &str) {
        let once = RequestOptions::idempotent(format!("agents-{op}-{job}")).timeout(REQUEST_MAX);
        let key = job.to_string();
        while self
            .recorder
            .sql(op, &key, sql, &once)
            .await
            .answer
            .is_err()
        {
            pace().await;
        }
    }

    /// Publishes a round of jobs, signals them, and redrives dead letters until all have ended.
    async fn produce(self, stopped: watch::Receiver<bool>) {
        let mut first: i64 = 1;
        while !*stopped.borrow() {
            let jobs = first..first + ROUND;
            for job in jobs.clone() {
                self.retry("publish", job, &publish(job)).await;
                self.facts().published.push(job);
            }
            // Begin with the newest job, so that a signal that ignores its key reaches a wrong one.
            // The first signal usually arrives before its wait, and the others after theirs.
            for job in jobs.rev() {
                let signal = format!("SIGNAL {WORK} KEY '{job}' NAME 'go' VALUE '{job}'");
                self.retry("signal", job, &signal).await;
                rest(4).await;
            }
            let redrive = format!("REDRIVE {DEAD}");
            let ended = format!("SELECT job FROM {RESULTS} WHERE job >= {first}");
            loop {
                if let Some(result) = self.attempt("redrive", first, &redrive).await {
                    self.facts().redriven += result.row_count;
                }
                rest(8).await;
                let result = self.attempt("results", first, &ended).await;
                if result.is_some_and(|result| result.row_count >= ROUND.cast_unsigned()) {
                    break;
                }
            }
            first += ROUND;
        }
    }

    /// Publishes a job for a new name without an account, purges the name, and reads all nodes.
    async fn purge(self, mut stopped: watch::Receiver<bool>) {
        let mut job: i64 = 0;
        while !*stopped.borrow() {
            job -= 1;
            let user = format!("agents_guest_{}", job.unsigned_abs());
            let sql = format!("EXECUTE AS USER '{user}' ({})", publish(job));
            let is_published = self.attempt("publish", job, &sql).await.is_some();
            rest(12).await;
            // A write with an unknown outcome may commit after a purge, so use another name.
            if !is_published {
                continue;
            }
            let (started, sql) = (Instant::now(), format!("DROP USER IF EXISTS {user} PURGE"));
            self.retry("purge", job, &sql).await;
            self.facts().purged.push(job);
            let pause = PURGE_BREAK.max(started.elapsed() * PURGE_BREAK_FACTOR);
            let client = self.recorder.client();
            for node in 0..client.urls().len() {
                // A node that does not respond now is checked at the end.
                self.read(client, node).await;
            }
            if timeout(pause, stopped.changed()).await.is_ok() {
                break;
            }
        }
    }

    /// Records the jobs that a node has in both topics. Returns `None` if a request fails.
    async fn read(&self, client: &Client, node: usize) -> Option<()> {
        let mut reading = Reading::begin(&self.facts(), node);
        // Without a log index, a lagging node returns its messages from before the purge.
        let sql = format!("SELECT job FROM {RESULTS} LIMIT 1");
        let linearizable = RequestOptions::read().timeout(REQUEST_MAX);
        let told = self.recorder.sql("index", "", sql, &linearizable).await;
        let options = RequestOptions::local_from(told.answer.ok()?.index?).timeout(REQUEST_MAX);
        let client = client.pinned_to(node);
        for topic in [WORK, DEAD] {
            let mut request = ConsumeRequest {
                topic_id: topic.into(),
                start: Some(StartPosition::Earliest),
                limit: Some(1_000),
                timeout_seconds: Some(0),
                ..ConsumeRequest::default()
            };
            loop {
                let asked = client.consume_with(&request, &options);
                let told = self.recorder.tell("read", topic, asked).await;
                let page = told.answer.ok()?.body;
                reading.jobs.extend(page.messages.iter().map(job_of));
                if !page.has_more {
                    break;
                }
                request.start = Some(StartPosition::Offset(page.next_offset));
            }
        }
        self.facts().readings.push(reading);
        Some(())
    }

    async fn work(self, stopped: watch::Receiver<bool>) {
        let request = ConsumeRequest {
            topic_id: WORK.into(),
            group_id: Some("agents".into()),
            limit: Some(1),
            timeout_seconds: Some(1),
            ..ConsumeRequest::default()
        };
        let options = RequestOptions::read().timeout(REQUEST_MAX);
        while !*stopped.borrow() {
            let client = self.recorder.anywhere();
            let asked = client.consume_with(&request, &options);
            if let Ok(batch) = self.recorder.tell("consume", "", asked).await.answer
                && let Some(message) = batch.body.messages.first()
                && let Some(lease) = &batch.body.lease_id
            {
                // After a failed request, the job has either ended or is delivered again.
                self.handle(job_of(message), lease).await;
            }
            pace().await;
        }
    }

    /// Runs a job from the top, and skips its stored steps. Returns `None` if a request fails.
    async fn handle(&self, job: i64, lease: &str) -> Option<()> {
        let message = format!("{WORK} GROUP 'agents' LEASE '{lease}'");
        let show = format!("SHOW STEPS {message}");
        let stored = self.attempt("steps", job, &show).await?;
        let stored = stored.rows.unwrap_or_default();
        let has_written = stored.iter().any(|row| row[0] == "write");
        let was_rejected = stored.iter().any(|row| row[0] == "reject");
        if !has_written {
            let step = format!(
                "BEGIN; INSERT INTO {EFFECTS} (job) VALUES ({job}); \
                 STEP {message} NAME 'write' RESULT 'true'; COMMIT"
            );
            self.attempt("step", job, &step).await?;
            if job % ABANDONED == 0 {
                return Some(());
            }
        }
        if job < 0 && !was_rejected {
            return self.reject(job, &message).await;
        }
        let wait = format!("WAIT {message} NAME 'wait' WITH (signal = 'go')");
        let row = self.attempt("wait", job, &wait).await?.rows?.pop()?;
        if row[1] == "waiting" {
            self.facts().waits += 1;
            return Some(());
        }
        self.facts().signals.push((job, whole(&row[2])));
        if job % ROUND == 0 && !was_rejected {
            return self.reject(job, &message).await;
        }
        let end =
            format!("BEGIN; INSERT INTO {RESULTS} (job) VALUES ({job}); ACK {message}; COMMIT");
        self.attempt("end", job, &end).await?;
        Some(())
    }

    /// Makes a job a dead letter. A step tells later runs not to do that again.
    async fn reject(&self, job: i64, message: &str) -> Option<()> {
        let sql = format!(
            "STEP {message} NAME 'reject' RESULT 'true'; NACK {message} WITH (reject = true)"
        );
        self.attempt("reject", job, &sql).await?;
        Some(())
    }
}

fn publish(job: i64) -> String {
    format!("PUBLISH INTO {WORK} VALUES ('{job}', '{{}}')")
}

fn job_of(message: &Message) -> i64 {
    let key = message.key.as_deref().expect("a job has a key");
    key.parse().expect("the key of a job is a number")
}

async fn jobs_in(root: &User, table: &str) -> Vec<i64> {
    let rows = root.rows(&format!("SELECT job FROM {table}")).await;
    rows.iter().filter_map(|row| whole(&row["job"])).collect()
}
