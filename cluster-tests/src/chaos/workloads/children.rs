//! W17: jobs spawn children and join them, while the children of each user share a cap. Some
//! children fail, and some parents are redriven or cancelled. [`rules`] has the checks.
//!
//! The id of a job is its payload. It is also the key of a parent, and the name and the result of a
//! child.

mod rules;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::RequestOptions;
use client::api::topics::ConsumeRequest;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::timeout;

use self::rules::{CAP, Facts, Fate, ROUND, children_of, fails, parent_of, user_of};
use super::{Kind, REQUEST_MAX, Running, Tasks, Verdict, pace, rest, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::{Cluster, User, user};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W17-children",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Families::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const PARENTS: &str = "chaos_children.parents";
const CHILDREN: &str = "chaos_children.children";
const DEAD: &str = "chaos_children.dead";
/// The table that a job writes to with its acknowledgement.
const RESULTS: &str = "chaos_children.results";

const PARTITIONS: u32 = 3;
/// A child whose id is a multiple of this lets its first lease expire.
const ABANDONED: i64 = 13;
/// Longest time for the last round after all faults are repaired.
const DRAIN_MAX: Duration = Duration::from_secs(120);

/// The clients of this workload while they run.
#[derive(Debug)]
struct Families {
    producer: Tasks,
    workers: Tasks,
    facts: Arc<Mutex<Facts>>,
}

/// A client, with the facts that all clients share.
#[derive(Debug)]
struct Member {
    recorder: RecordingClient,
    facts: Arc<Mutex<Facts>>,
}

impl Families {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Families {
        // The table accepts duplicates, so that the checks see them. `max_deliveries` is so high
        // that faults let no job fail.
        let options = "max_deliveries = 1000, backoff_ms = 0, lease_seconds = 5";
        root.ok(&format!(
            "CREATE NAMESPACE chaos_children;
             CREATE TABLE {RESULTS} (id TEXT PRIMARY KEY DEFAULT ULID(), job BIGINT NOT NULL);
             CREATE TOPIC {PARENTS};
             CREATE TOPIC {CHILDREN} PARTITIONS {PARTITIONS};
             CREATE TOPIC {DEAD};
             CREATE CONSUMER GROUP 'g' ON {PARENTS}
                 WITH ({options}, ordered_by_key = true, dead_letter = '{DEAD}');
             CREATE CONSUMER GROUP 'g' ON {CHILDREN}
                 WITH ({options}, max_in_flight_per_user = {CAP})"
        ))
        .await;
        let client = cluster.client_via_proxies();
        let facts = Arc::new(Mutex::new(Facts::default()));
        let member = |name: &str| Member {
            recorder: history.recorder(format!("children-{name}"), client.clone()),
            facts: Arc::clone(&facts),
        };
        let (mut producer, mut workers) = (Tasks::new(), Tasks::new());
        producer.add(member("producer").produce(producer.stopped()));
        workers.add(member("parents").work(PARENTS, workers.stopped()));
        // One user could occupy more workers than the cap allows.
        for worker in 0..=CAP {
            workers.add(member(&worker.to_string()).work(CHILDREN, workers.stopped()));
        }
        Families {
            producer,
            workers,
            facts,
        }
    }

    async fn verdict(self, root: &User) -> Verdict {
        let mut violations = Vec::new();
        if timeout(DRAIN_MAX, self.producer.finish()).await.is_err() {
            violations.push(format!(
                "children: the last jobs did not end within {DRAIN_MAX:?}"
            ));
        }
        self.workers.finish().await;
        let mut facts = lock(&self.facts).clone();
        let results = root.sql(&format!("SELECT job FROM {RESULTS}")).await;
        let (rows, index) = (results.rows(), results.index().to_string());
        facts.results = rows.iter().filter_map(|row| whole(&row["job"])).collect();
        for partition in 0..PARTITIONS {
            let (url, current) = (root.api().next_url(), [("Duet-Min-Index", index.as_str())]);
            for message in root.all_messages(url, CHILDREN, partition, &current).await {
                let child = whole(&user::payload(&message)).expect("a payload is a number");
                let owner = message["user"].as_str().unwrap_or_default();
                facts.appended.push((child, owner.to_owned()));
            }
        }
        violations.extend(rules::violations(&facts));
        let at_cap = facts.leased.iter().filter(|count| **count == CAP).count();
        Verdict {
            checked: vec![
                ("children spawned", facts.appended.len() as u64),
                ("joins of children", facts.joins.len() as u64),
                ("parents cancelled", facts.cancelled),
                ("readings of a user at the cap", at_cap as u64),
            ],
            violations,
        }
    }
}

impl Running for Families {
    fn stop(&self) {
        self.producer.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(root))
    }
}

fn lock(facts: &Mutex<Facts>) -> MutexGuard<'_, Facts> {
    facts.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Member {
    /// Runs statements at most once. Returns the last rows, or `None` if the request has failed or
    /// its outcome is unknown.
    async fn attempt(&self, op: &str, job: i64, sql: &str) -> Option<Vec<Vec<Value>>> {
        let options = RequestOptions::default().timeout(REQUEST_MAX);
        let told = self.recorder.sql(op, &job.to_string(), sql, &options).await;
        let last = told.answer.ok()?.body.results.pop()?;
        Some(last.rows.unwrap_or_default())
    }

    /// Repeats a statement with an idempotency key until it is acknowledged.
    async fn retry(&self, op: &str, job: i64, sql: &str) {
        let once = RequestOptions::idempotent(format!("children-{op}-{job}")).timeout(REQUEST_MAX);
        let (key, recorder) = (job.to_string(), &self.recorder);
        while recorder.sql(op, &key, sql, &once).await.answer.is_err() {
            pace().await;
        }
    }

    /// Publishes a round of parents, cancels one, and redrives until all jobs have ended.
    async fn produce(self, stopped: watch::Receiver<bool>) {
        let mut first: i64 = 1;
        while !*stopped.borrow() {
            for job in first..first + ROUND {
                let user = user_of(job);
                let publish = format!("PUBLISH INTO {PARENTS} VALUES ('{job}', '{job}')");
                let publish = format!("EXECUTE AS USER '{user}' ({publish})");
                self.retry("publish", job, &publish).await;
                lock(&self.facts).published.push(job);
                if Fate::of(job) == Fate::Cancelled {
                    rest(6).await;
                    let cancel = format!("CANCEL {PARENTS} KEY '{job}' FOR USER '{user}'");
                    self.retry("cancel", job, &cancel).await;
                    lock(&self.facts).cancelled += 1;
                }
            }
            let redrive = format!("REDRIVE {DEAD}");
            let ended = format!(
                "SELECT 1 FROM {RESULTS} WHERE job >= {first} AND NOT EXISTS (SELECT 1 \
                 FROM system.pending_messages WHERE topic_id IN ('{PARENTS}', '{CHILDREN}'))"
            );
            loop {
                rest(8).await;
                self.attempt("redrive", first, &redrive).await;
                let rows = self.attempt("results", first, &ended).await;
                // The cancelled parent has no row.
                if rows.is_some_and(|rows| rows.len() as u64 + 1 >= ROUND.cast_unsigned()) {
                    break;
                }
            }
            first += ROUND;
        }
    }

    async fn work(self, topic: &'static str, stopped: watch::Receiver<bool>) {
        let request = ConsumeRequest {
            topic_id: topic.into(),
            group_id: Some("g".into()),
            limit: Some(1),
            timeout_seconds: Some(1),
            ..ConsumeRequest::default()
        };
        let options = RequestOptions::read().timeout(REQUEST_MAX);
        while !*stopped.borrow() {
            let client = self.recorder.anywhere();
            let asked = client.consume_with(&request, &options);
            if let Ok(batch) = self.recorder.tell("consume", topic, asked).await.answer
                && let Some(leased) = batch.body.messages.first()
                && let Some(lease) = &batch.body.lease_id
            {
                let payload = STANDARD
                    .decode(leased.payload.as_str())
                    .expect("it is base64");
                let job: i64 = serde_json::from_slice(&payload).expect("a payload is a number");
                let message = format!("{topic} GROUP 'g' LEASE '{lease}'");
                // After a failed request, the job has either ended or is delivered again.
                if topic == PARENTS {
                    self.run_parent(job, &message).await;
                } else if job % ABANDONED != 0 || leased.deliveries != Some(1) {
                    self.run_child(job, &message).await;
                }
            }
            pace().await;
        }
    }

    /// Runs a parent from the top, and skips its stored steps. Returns `None` if a request fails.
    async fn run_parent(&self, job: i64, message: &str) -> Option<()> {
        let show = format!("SHOW STEPS {message}");
        let stored = self.attempt("steps", job, &show).await?;
        let is_stored = |name: &str| stored.iter().any(|row| row[0] == name);
        let names = children_of(job).map(|child| child.to_string());
        for name in names.iter().filter(|name| !is_stored(name)) {
            let spawn =
                format!("SPAWN {message} NAME '{name}' INTO {CHILDREN} GROUP 'g' PAYLOAD '{name}'");
            // Only the name keeps a repeated request from appending a second child.
            if self.attempt("spawn", job, &spawn).await.is_none() {
                self.attempt("spawn", job, &spawn).await?;
            }
        }
        if Fate::of(job) == Fate::Redriven && !is_stored("reject") {
            let reject = format!(
                "STEP {message} NAME 'reject' RESULT 'true'; NACK {message} WITH (reject = true)"
            );
            return self.attempt("reject", job, &reject).await.map(drop);
        }
        let names = json!(names);
        let join = format!("WAIT {message} NAME 'join' WITH (children = '{names}')");
        let row = self.attempt("join", job, &join).await?.pop()?;
        if row[1] == "waiting" {
            return Some(());
        }
        let outcomes = serde_json::from_str(row[2].as_str().unwrap_or_default());
        let outcomes = outcomes.unwrap_or_default();
        lock(&self.facts).joins.push((job, outcomes));
        self.attempt("end", job, &end(job, message)).await.map(drop)
    }

    /// Counts the leased children of each user, and runs one. Returns `None` if a request fails.
    async fn run_child(&self, job: i64, message: &str) -> Option<()> {
        pace().await;
        let leased = format!(
            "SELECT count(*) FROM system.pending_messages WHERE topic_id = '{CHILDREN}' \
             AND state IN ('running', 'cancelled') GROUP BY user_id"
        );
        for row in self.attempt("leased", job, &leased).await? {
            lock(&self.facts).leased.extend(whole(&row[0]));
        }
        let sql = if Fate::of(parent_of(job)) == Fate::Cancelled {
            // The round ends only if the cancel reaches this child.
            format!("WAIT {message} NAME 'sleep' WITH (timeout_ms = 86400000)")
        } else if fails(job) {
            format!("NACK {message} WITH (reject = true, error = '{job}')")
        } else {
            end(job, message)
        };
        self.attempt("end", job, &sql).await.map(drop)
    }
}

fn end(job: i64, message: &str) -> String {
    let insert = format!("INSERT INTO {RESULTS} (job) VALUES ({job})");
    format!("BEGIN; {insert}; ACK {message} RESULT '{job}'; COMMIT")
}
