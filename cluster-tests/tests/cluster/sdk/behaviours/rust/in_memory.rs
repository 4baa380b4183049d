//! Answers whose tokens go to a table in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::{Failure, Job, TokenWriter};
use cluster_tests::live::path;
use cluster_tests::sse::Events;
use cluster_tests::wait;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use super::steps::{run, say};
use super::{ANSWERS, App, GROUP, Gate, WAIT_MAX, id, start, until_cells};

const TABLE: &str = "CREATE STREAM TABLE app.pieces (question TEXT, attempt TEXT, n INT, text TEXT,
    PRIMARY KEY (question, attempt, n)) WITH (TTL_SECONDS = 300, durable = false)";

/// A worker whose handlers give their writers to the test, and wait at a gate.
struct Running {
    writers: BTreeMap<String, TokenWriter>,
    gate: Gate,
    _arrived: mpsc::UnboundedReceiver<()>,
    _stop: oneshot::Sender<()>,
}

/// Returns a node with the table, and Alice's subscription to it.
async fn subscribed() -> (App, Events) {
    let app = App::start(1).await;
    app.root.ok(TABLE).await;
    let (url, path) = (app.cluster.nodes()[0].url(), path("app.pieces", &[]));
    let mut events = app.alice.follow(&url, &path, "").await;
    assert_eq!(events.take(1).await[0].name, "ready");
    (app, events)
}

async fn answer(app: &App, questions: &[&str]) -> Running {
    app.ask(questions).await;
    let ((gate, _arrived), (give, mut given)) = (Gate::new(), mpsc::unbounded_channel());
    let held = gate.clone();
    let handler = move |job: Job| {
        let writer = job.stream("app.pieces", id(&job));
        give.send((id(&job).to_owned(), writer)).unwrap();
        held.clone().answer(job)
    };
    let (_stop, _) = start(app.worker(|it| it.concurrency = questions.len()), handler);
    let mut writers = BTreeMap::new();
    for _ in questions {
        writers.extend(given.recv().await);
    }
    Running {
        writers,
        gate,
        _arrived,
        _stop,
    }
}

#[tokio::test]
async fn tokens_in_memory_bypass_the_log() {
    let (app, mut events) = subscribed().await;
    let entries = async || app.cluster.metrics(0).await.get("duet_raft_last_log_index");
    let before = entries().await;
    let mut running = answer(&app, &["q"]).await;
    let writer = running.writers.remove("q").unwrap();
    for n in 0..50 {
        // The sender runs on this thread, so these pieces become one row.
        for piece in ["a", "b", "c", "d", "e"] {
            writer.push(piece);
        }
        let row = events.take(1).await[0].data["row"].take();
        assert_eq!((&row["n"], &row["text"]), (&json!(n), &json!("abcde")));
    }
    assert_eq!(writer.finish().await.unwrap(), "abcde".repeat(50));
    running.gate.open();
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    let taken = entries().await - before;
    assert!(taken <= 12.0, "the answer took {taken} log entries");
}

#[tokio::test]
async fn answers_share_requests() {
    const QUESTIONS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "lost"];
    let (app, mut events) = subscribed().await;
    let running = answer(&app, &QUESTIONS).await;
    let push = || running.writers.values().for_each(|writer| writer.push("x"));
    let requests = async || {
        let metrics = app.cluster.metrics(0).await;
        metrics.sum("duet_http_request_duration_seconds_count")
    };
    let before = requests().await;
    for _ in 0..10 {
        push();
        events.take(QUESTIONS.len()).await;
    }
    let sent = requests().await - before;
    assert!(sent < 20.0, "80 rows took {sent} requests");

    let attempt = "SELECT attempt FROM app.pieces WHERE question = 'lost'";
    let lease = app.alice.cells(attempt).await[0][0].take();
    let nack = json!({"topic_id": "app.asked", "group_id": "agent", "lease_id": lease});
    let reply = app.root.post("/v1/api/topics/nack", &nack).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    push();
    for (question, writer) in running.writers {
        let expected = (question != "lost").then(|| "x".repeat(11));
        assert_eq!(writer.finish().await.ok(), expected, "{question}");
    }
    // The cancelled handler drops its clone of the gate. The test and the worker have one each.
    let gates = || Arc::strong_count(&running.gate.closed);
    let is_cancelled = async || (gates() == 2 + 7).then_some(());
    wait::until("the handler ends", WAIT_MAX, is_cancelled).await;
    running.gate.open();
    let answered: Vec<_> = QUESTIONS[..7].iter().map(|id| [id]).collect();
    until_cells(&app.alice, ANSWERS, json!(answered)).await;
}

#[tokio::test]
async fn tokens_are_sent_again_after_a_kill() {
    let (mut app, mut events) = subscribed().await;
    let mut running = answer(&app, &["q"]).await;
    let writer = running.writers.remove("q").unwrap();
    for token in ["a", "b"] {
        writer.push(token);
        events.take(1).await;
    }
    // No other node has the rows, so only the worker can restore them.
    app.cluster.nodes_mut()[0].kill9();
    writer.push("c");
    app.cluster.restart(&[0]).await;
    assert_eq!(writer.finish().await.unwrap(), "abc");
    let rows = app.alice.cells("SELECT n, text FROM app.pieces ORDER BY n");
    assert_eq!(rows.await, json!([[0, "a"], [1, "b"], [2, "c"]]));
    running.gate.open();
    until_cells(&app.alice, ANSWERS, json!([["q"]])).await;
}

/// Streams a text. Unless it is whole, the writer is dropped once readers have the text.
async fn stream(job: &Job, text: &str, is_whole: bool) -> Result<String, Failure> {
    let writer = job.stream(id(job), "q");
    writer.push(text);
    if is_whole {
        return writer.finish().await;
    }
    let sql = format!("SELECT n FROM {} WHERE text LIKE '%{text}'", id(job));
    let mut shown = Vec::new();
    while shown.is_empty() {
        shown = job.query(&sql, vec![]).await?.rows.unwrap_or_default();
    }
    Err("the model has failed".into())
}

#[tokio::test]
async fn a_step_that_streams_again_stores_only_its_last_text() {
    const TABLES: [&str; 2] = ["app.pieces", "app.tokens"];
    let app = App::start(1).await;
    app.root.ok(TABLE).await;
    app.ask(&TABLES).await;
    let handler = async |job: Job| {
        job.step("greet", stream(&job, "Hello. ", true)).await?;
        let failing = async {
            stream(&job, "A draft.", true).await?;
            Err::<(), _>(Failure::from("the check has failed"))
        };
        job.step("answer", failing).await.unwrap_err();
        let answer = async {
            stream(&job, "Half an ans", false).await.unwrap_err();
            Ok(stream(&job, "The whole ", true).await? + &stream(&job, "answer.", true).await?)
        };
        say(&job, &job.step("answer", answer).await?);
        // No attempt begins while this one is open, because that would hide its text.
        let slow = job.stream(id(&job), "q");
        stream(&job, " A", false).await.unwrap_err();
        stream(&job, " B", true).await?;
        slow.push(" C");
        slow.finish().await?;
        Ok(())
    };
    run(&app, handler).await;
    let stored = json!([["The whole answer."], ["The whole answer."]]);
    assert_eq!(app.alice.cells(ANSWERS).await, stored);
    for table in TABLES {
        let latest = format!(
            "SELECT string_agg(text, '' ORDER BY n), min(n) = 0 FROM {table} \
             GROUP BY attempt ORDER BY attempt DESC LIMIT 1"
        );
        // Only in memory does `n` count for each attempt.
        let shown = json!([["Hello. The whole answer. A B C", table == "app.pieces"]]);
        assert_eq!(app.alice.cells(&latest).await, shown);
    }
}
