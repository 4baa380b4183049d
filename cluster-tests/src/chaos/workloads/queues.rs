//! W13: workers of a group with options answer conversations, in which some messages always fail.
//! Other messages are scheduled, and some of these are cancelled. [`rules`] has the checks.

mod rules;

use std::time::Duration;

use client::RequestOptions;
use client::api::topics::{ConsumeRequest, ConsumeResponse};
use rand::RngExt;
use serde_json::Value;
use tokio::sync::watch;

use self::rules::{Facts, Job, Reminder};
use super::{Kind, REQUEST_MAX, Running, Tasks, Verdict, pace, pause, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::user::payload;
use crate::{Cluster, User, wait};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W13-queues",
    start: |cluster, root, history| {
        Box::pin(async {
            Box::new(Queues::start(cluster, root, history).await) as Box<dyn Running>
        })
    },
}];

const WORKERS: u32 = 3;
/// Number of conversations.
const CHATS: u64 = 6;
/// Every job whose id is a multiple of this always fails.
const POISON: u64 = 7;
/// Longest time for the workers to process the remaining jobs after all faults are repaired.
const DRAIN_MAX: Duration = Duration::from_secs(60);

/// `done.turn` counts the results in each conversation, so it is the order of their commits.
const SETUP: [&str; 10] = [
    "CREATE NAMESPACE chaos_queues",
    "CREATE TABLE chaos_queues.jobs (id BIGINT PRIMARY KEY, chat BIGINT NOT NULL)",
    "CREATE TABLE chaos_queues.done (chat BIGINT, turn BIGINT, job BIGINT, PRIMARY KEY (chat, turn))",
    "CREATE TABLE chaos_queues.reminders (id BIGINT PRIMARY KEY, due TIMESTAMPTZ NOT NULL)",
    "CREATE TOPIC chaos_queues.work PARTITIONS 2",
    "CREATE TOPIC chaos_queues.dead",
    "CREATE TOPIC chaos_queues.later",
    "ALTER TOPIC chaos_queues.work ADD SOURCE chaos_queues.jobs ON INSERT KEY (chat)",
    "ALTER TOPIC chaos_queues.later ADD SOURCE chaos_queues.reminders ON INSERT DELIVER AT (due);
     ALTER TOPIC chaos_queues.later ADD SOURCE chaos_queues.reminders ON DELETE",
    "CREATE CONSUMER GROUP 'workers' ON chaos_queues.work WITH (max_deliveries = 3, \
     dead_letter = 'chaos_queues.dead', backoff_ms = 50, lease_seconds = 2, \
     ordered_by_key = true, fair_by = 'key', max_in_flight = 5)",
];

/// The clients of this workload while they run.
#[derive(Debug)]
struct Queues {
    producer: Tasks,
    workers: Tasks,
}

impl Queues {
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Queues {
        for sql in SETUP {
            root.ok(sql).await;
        }
        let (mut producer, mut workers) = (Tasks::new(), Tasks::new());
        let recorder = history.recorder("queues-producer".to_owned(), cluster.client());
        producer.add(produce(recorder, producer.stopped()));
        for worker in 0..WORKERS {
            let recorder = history.recorder(format!("queues-{worker}"), cluster.client());
            workers.add(work(recorder, workers.stopped()));
        }
        Queues { producer, workers }
    }

    async fn verdict(self, root: &User) -> Verdict {
        self.producer.finish().await;
        let lag =
            "SELECT SUM(lag) FROM system.consumer_groups WHERE topic_id = 'chaos_queues.work'";
        wait::until("all jobs have ended", DRAIN_MAX, async || {
            (whole(&root.cells(lag).await[0][0]) == Some(0)).then_some(())
        })
        .await;
        self.workers.finish().await;
        // Messages are appended in the order of their times, so this one follows all others.
        root.ok(
            "INSERT INTO chaos_queues.reminders SELECT 0, GREATEST(MAX(due), now()) + \
                 interval '200 ms' FROM chaos_queues.reminders",
        )
        .await;
        let later = wait::until("all reminders are sent", DRAIN_MAX, async || {
            let later = messages(root, "later", 0).await;
            later.iter().any(|of| of["key"] == "0").then_some(later)
        })
        .await;
        let facts = facts(root, &later).await;
        Verdict {
            checked: vec![
                ("jobs in order", facts.done.len() as u64),
                ("dead letters", facts.dead.len() as u64),
                ("scheduled messages", facts.reminders.len() as u64),
            ],
            violations: rules::violations(&facts),
        }
    }
}

impl Running for Queues {
    fn stop(&self) {
        self.producer.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(root))
    }
}

fn number(cell: &Value) -> i64 {
    whole(cell).expect("is a number")
}

async fn messages(root: &User, topic: &str, partition: u32) -> Vec<Value> {
    let index = root.sql("SELECT 1").await.index().to_string();
    let (topic, url) = (format!("chaos_queues.{topic}"), root.api().next_url());
    root.all_messages(url, &topic, partition, &[("Duet-Min-Index", &index)])
        .await
}

async fn facts(root: &User, later: &[Value]) -> Facts {
    let id = |message: &Value| number(&payload(message)["id"]);
    let mut facts = Facts::default();
    for partition in 0..2 {
        for message in messages(root, "work", partition).await {
            facts.jobs.push(Job {
                id: id(&message),
                chat: number(&message["key"]),
            });
        }
    }
    let done = "SELECT job FROM chaos_queues.done ORDER BY chat, turn";
    facts.done = root
        .rows(done)
        .await
        .iter()
        .map(|row| number(&row["job"]))
        .collect();
    for letter in messages(root, "dead", 0).await {
        let deliveries = number(&letter["dead_letter"]["deliveries"]);
        facts.dead.push((id(&letter), deliveries));
    }
    let kept = root.rows("SELECT id FROM chaos_queues.reminders").await;
    facts.kept = kept.iter().map(|row| number(&row["id"])).collect();
    for message in later {
        let due = payload(message)["due"]
            .as_str()
            .map(chrono::DateTime::parse_from_rfc3339);
        let due_ms = due
            .and_then(Result::ok)
            .expect("is a time")
            .timestamp_millis();
        facts.reminders.push(Reminder {
            id: id(message),
            is_delete: message["op"] == "Delete",
            early_ms: due_ms - number(&message["timestamp_ms"]),
        });
    }
    facts
}

/// Writes a job and a reminder at a time, and cancels some reminders near their time.
async fn produce(recorder: RecordingClient, stopped: watch::Receiver<bool>) {
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    let mut id: u64 = 0;
    while !*stopped.borrow() {
        id += 1;
        let (chat, wait_ms) = (id % CHATS, rand::rng().random_range(100..3_000));
        let cancelled = if id.is_multiple_of(3) {
            id.saturating_sub(8)
        } else {
            0
        };
        let sql = format!(
            "BEGIN; INSERT INTO chaos_queues.jobs VALUES ({id}, {chat}); \
             INSERT INTO chaos_queues.reminders VALUES ({id}, now() + interval '{wait_ms} ms'); \
             DELETE FROM chaos_queues.reminders WHERE id = {cancelled}; COMMIT"
        );
        // The checks use the rows and messages that exist, whatever the outcome is.
        drop(
            recorder
                .sql("produce", &id.to_string(), sql, &options)
                .await,
        );
        pace().await;
    }
}

async fn work(recorder: RecordingClient, stopped: watch::Receiver<bool>) {
    let request = ConsumeRequest {
        topic_id: "chaos_queues.work".into(),
        group_id: Some("workers".into()),
        limit: Some(2),
        timeout_seconds: Some(1),
        ..ConsumeRequest::default()
    };
    let options = RequestOptions::read().timeout(REQUEST_MAX);
    while !*stopped.borrow() {
        let client = recorder.anywhere();
        let asked = client.consume_with(&request, &options);
        match recorder.tell("consume", "", asked).await.answer {
            Ok(batch) => handle(&recorder, &batch.body).await,
            Err(_) => pause().await,
        }
    }
}

/// Answers or fails each message of a batch, but forgets some.
async fn handle(recorder: &RecordingClient, batch: &ConsumeResponse) {
    let options = RequestOptions::default().timeout(REQUEST_MAX);
    let lease = batch.lease_id.as_deref().unwrap_or_default();
    for message in &batch.messages {
        let row = payload(&serde_json::json!({"payload": message.payload}));
        let (id, chat, offset) = (number(&row["id"]), number(&row["chat"]), message.offset);
        let target =
            format!("chaos_queues.work GROUP 'workers' LEASE '{lease}' OFFSETS ({offset})");
        let fate = rand::rng().random_range(0..100);
        let sql = match fate {
            0..3 => continue,
            _ if fate < 10 || id.cast_unsigned().is_multiple_of(POISON) => {
                format!("NACK {target} WITH (error = 'failed')")
            }
            _ => format!(
                "BEGIN; INSERT INTO chaos_queues.done SELECT {chat}, COUNT(*), {id} \
                 FROM chaos_queues.done WHERE chat = {chat}; ACK {target}; COMMIT"
            ),
        };
        // If this fails or its outcome is unknown, the message is either done or delivered again.
        drop(recorder.sql("answer", &id.to_string(), sql, &options).await);
    }
}
