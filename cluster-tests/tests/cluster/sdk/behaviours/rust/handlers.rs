//! The methods and the failures of a worker's handlers.

use std::fmt;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind, panic_any};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::api::SqlRequest;
use client::{Body, Failure, FileReference, Job, JobWrite, RequestOptions};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{ANSWERS, ATTACH, App, GROUP, Gate, REPLY, file, id, reply, start, until_cells};

#[tokio::test]
async fn work_commits_once_as_its_user() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let has_run = Arc::new(AtomicBool::new(false));
    let handler = move |job: Job| {
        let has_run = has_run.swap(true, Ordering::Relaxed);
        async move {
            assert_eq!(job.row["big"], json!(9_007_199_254_740_993_i64));
            let own = job.query("SELECT id FROM app.questions", vec![]).await?;
            assert_eq!(own.rows, Some(vec![vec![json!("a")]]));
            reply(&job);
            if !has_run {
                return Err(Failure::RetryLater(Duration::ZERO));
            }
            let answer = job.stream("app.tokens", id(&job));
            answer.push("it's ");
            answer.push(&"é".repeat(200_000));
            assert_eq!(answer.finish().await?.len(), 400_005);
            Ok(())
        }
    };
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["a"]]));
    let tokens = "SELECT string_agg(text, '' ORDER BY n) FROM app.tokens";
    let whole = format!("it's {}", "é".repeat(200_000));
    assert_eq!(app.alice.cells(tokens).await, json!([[whole]]));
}

#[tokio::test]
async fn a_late_write_is_refused() {
    let app = App::start(1).await;
    app.ask(&["acknowledged", "failed"]).await;
    let (escape, mut escaped) = mpsc::unbounded_channel();
    let handler = move |job: Job| {
        let outcome = match id(&job) {
            "failed" => Err("no model".into()),
            _ => Ok(()),
        };
        escape.send((job.stream("app.tokens", "q"), job)).unwrap();
        async { outcome }
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    for _ in 0..2 {
        let (tokens, job) = escaped.recv().await.unwrap();
        let late = JobWrite::new(REPLY, vec!["late".into()]);
        job.try_write(late).unwrap_err();
        // The writes of a failed attempt are discarded anyway, so a late one is no bug.
        let has_panicked = catch_unwind(AssertUnwindSafe(|| reply(&job))).is_err();
        assert_eq!(has_panicked, id(&job) == "acknowledged");
        tokens.push("late");
        tokens.finish().await.unwrap_err();
    }
    assert_eq!(app.alice.cells(ANSWERS).await, json!([]));
    let tokens = app.alice.cells("SELECT text FROM app.tokens").await;
    assert_eq!(tokens, json!([]));
}

#[tokio::test]
async fn a_job_writes_as_a_named_user() {
    let app = App::start(1).await;
    let bob = app.root.create("bob", "user").await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let write = |body: &str| JobWrite::new(REPLY, vec![body.into()]);
        job.try_write(write("owner"))?;
        job.try_write(write("worker").by_worker())?;
        Ok(job.try_write(write("named").by_user("bob"))?)
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["owner"]]));
    assert_eq!(app.root.cells(ANSWERS).await, json!([["worker"]]));
    assert_eq!(bob.cells(ANSWERS).await, json!([["named"]]));
}

#[tokio::test]
async fn an_empty_user_is_refused() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let handler = async |job: Job| {
        let write = JobWrite::new(REPLY, vec!["nobody".into()]).by_user("");
        let read = job.query_as("", "SELECT 1", vec![]).await;
        for error in [job.try_write(write).unwrap_err(), read.unwrap_err()] {
            assert!(error.to_string().contains("user is empty"), "{error}");
        }
        job.write(REPLY, vec!["checked".into()]);
        Ok(())
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["checked"]]));
    assert_eq!(app.root.cells(ANSWERS).await, json!([]));
}

#[tokio::test]
async fn a_job_writes_files() {
    let app = App::start(1).await;
    app.ask(&["good", "bad statement", "stream"]).await;
    let handler = async |job: Job| {
        let content = match id(&job) {
            "stream" => Body::wrap(String::new()),
            _ => Body::from("a report"),
        };
        job.try_write(JobWrite::new(ATTACH, vec![id(&job).into()]).with_file(file(content)))?;
        if id(&job) == "bad statement" {
            job.write("INSERT INTO app.missing VALUES (1)", vec![]);
        }
        Ok(())
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    let dead = [("bad statement", "missing"), ("stream", "into memory")];
    app.assert_dead(&dead).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["good"]]));
    let cells = app.alice.cells("SELECT attachment FROM app.answers").await;
    let stored = FileReference::parse(cells[0][0].as_str().unwrap()).unwrap();
    let client = app.cluster.client();
    let content = client.download("app", "answers", &stored, Some("alice"));
    assert_eq!(content.await.unwrap(), b"a report");
    assert_eq!(app.root.cells(GROUP).await, json!([[0, 0, 2]]));
}

#[tokio::test]
async fn a_large_job_commits() {
    const LOCK: &str = "SELECT pg_advisory_xact_lock(1)";
    let mut app = App::start(3).await;
    // This lock holds the commit up after its first request, until the leader is killed.
    let client = app.cluster.client_from(app.leader);
    let mut holder = RequestOptions::default();
    holder.transaction = Some(client.begin().await.unwrap().body.transaction_id);
    let lock = SqlRequest::new(LOCK);
    client.execute(&lock, &holder).await.unwrap();
    app.ask(&["writes"]).await;
    let worker = app.worker(|_| {});
    let handler = async |job: Job| {
        if id(&job) == "writes" {
            (0..1_001).for_each(|_| job.write(REPLY, vec!["writes".into()]));
            job.write_as_worker(LOCK, vec![]);
            job.write("INSERT INTO app.questions (id) VALUES ('vectors')", vec![]);
            return Ok(());
        }
        let embedding: Value = (0..768).map(|n| 1.0 / f64::from(n + 1_001)).collect();
        let insert = "INSERT INTO app.answers (body, embedding) VALUES ('vectors', $1)";
        (0..300).for_each(|_| job.write(insert, vec![embedding.clone()]));
        Ok(())
    };
    let kill = async {
        let waiting = "SELECT count(*)::int FROM system.activity \
                       WHERE state = 'active' AND query LIKE '%advisory' || '_xact%'";
        until_cells(&app.root, waiting, json!([[1]])).await;
        app.cluster.nodes_mut()[app.leader].kill9();
    };
    tokio::join!(worker.run_until_idle(handler), kill)
        .0
        .unwrap();
    let count = "EXECUTE AS USER 'alice' (SELECT body, count(*)::int, count(embedding)::int \
                 FROM app.answers GROUP BY body ORDER BY body)";
    let counts = client.query(count).await.unwrap().body.results.remove(0);
    let expected = json!([["vectors", 300, 300], ["writes", 1_001, 0]]);
    assert_eq!(json!(counts.rows), expected);
}

#[tokio::test]
async fn a_long_delay_costs_no_attempt() {
    let app = App::start(1).await;
    app.ask(&["day", "endless"]).await;
    let handler = async |job: Job| match id(&job) {
        "day" => Err(Failure::RetryLater(Duration::from_secs(86_400))),
        _ => Err(Failure::RetryLater(Duration::MAX)),
    };
    let worker = app.worker(|_| {});
    let idle = tokio::time::timeout(super::WAIT_MAX, worker.run_until_idle(handler));
    idle.await.unwrap().unwrap();
    assert_eq!(app.root.cells(GROUP).await, json!([[2, 0, 0]]));
}

#[tokio::test]
async fn a_hung_handler_times_out() {
    let app = App::start(1).await;
    app.ask(&["hangs", "good"]).await;
    let handler = async |job: Job| {
        reply(&job);
        if id(&job) == "hangs" {
            pending::<()>().await;
        }
        Ok(())
    };
    let no_time = app.worker(|options| options.timeout_seconds = Some(0));
    no_time.run_until_idle(handler).await.unwrap_err();
    let worker = app.worker(|it| (it.concurrency, it.timeout_seconds) = (1, Some(1)));
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["good"]]));
    app.assert_dead(&[("hangs", "timed out after 1 s")]).await;
}

/// An error with a source. Without a text, it panics when it is displayed.
#[derive(Debug)]
struct Chain(Option<&'static str>, Option<Box<Chain>>);

impl Chain {
    fn of(texts: &[Option<&'static str>]) -> Chain {
        let source = (texts.len() > 1).then(|| Box::new(Chain::of(&texts[1..])));
        Chain(texts[0], source)
    }
}

impl fmt::Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.unwrap())
    }
}

impl std::error::Error for Chain {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.1.as_deref()?)
    }
}

#[tokio::test]
async fn any_failure_is_reported() {
    let app = App::start(1).await;
    let alter = "ALTER CONSUMER GROUP 'agent' ON app.asked \
                 WITH (max_deliveries = 2, backoff_ms = 1)";
    app.root.ok(alter).await;
    let handler = async |job: Job| {
        reply(&job);
        match id(&job) {
            "sources" => Err(Chain::of(&["no model: 503", "503", "busy"].map(Some)).into()),
            "display" => Err(Chain::of(&[None, Some("busy")]).into()),
            "long" => Err(format!("a\0b{}", "é".repeat(1_000_000)).into()),
            "panic" => panic!("a bug"),
            "number" => panic_any(7),
            "reject" => Err(Failure::Reject("never".into())),
            "parameter" => {
                job.write(REPLY, vec![]);
                Ok(())
            }
            _ => Ok(()),
        }
    };
    let dead = [
        ("sources", "no model: 503: busy"),
        ("display", "cannot be displayed: busy"),
        ("long", "bééé"),
        ("panic", "a bug"),
        ("number", "panicked"),
        ("reject", "never"),
        ("parameter", "number of parameters"),
    ];
    app.ask(&dead.map(|(key, _)| key)).await;
    app.ask(&["good"]).await;
    let (_stop, _running) = start(app.worker(|_| {}), handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 7]])).await;
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["good"]]));
    for letter in app.assert_dead(&dead).await {
        let deliveries = if letter["key"] == "reject" { 1 } else { 2 };
        assert_eq!(letter["dead_letter"]["deliveries"], deliveries, "{letter}");
    }
}

#[tokio::test]
async fn an_unreadable_row_stops_nothing() {
    let app = App::start(1).await;
    let digits = "9".repeat(5_000);
    let insert = format!("INSERT INTO app.questions (id, doc) VALUES ('digits', '[{digits}]')");
    app.alice.ok(&insert).await;
    // The other two arrive with the commit of the message before them.
    let deep = "[".repeat(200) + &"]".repeat(200);
    for (good, key, payload) in [("a", "exponent", "1e999"), ("b", "deep", &deep)] {
        app.ask(&[good]).await;
        let publish =
            format!("PUBLISH INTO app.asked (key, payload) VALUES ('{key}', '{payload}')");
        app.root.ok(&publish).await;
    }
    let handler = async |job: Job| {
        reply(&job);
        Ok(())
    };
    let worker = app.worker(|options| options.concurrency = 1);
    worker.run_until_idle(handler).await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["a"], ["b"]]));
    let dead = [
        ("digits", "cannot be read: number out of range"),
        ("exponent", "cannot be read: number out of range"),
        ("deep", "cannot be read: recursion limit"),
    ];
    app.assert_dead(&dead).await;
}

#[tokio::test]
async fn a_worker_runs_until_idle() {
    let app = App::start(1).await;
    let (gate, mut arrived) = Gate::new();
    let handler = move |job: Job| {
        let gate = gate.clone();
        async move {
            match id(&job) {
                "slow" => gate.pass().await,
                "opens" => gate.open(),
                _ => {}
            }
            if id(&job) == "slow" {
                job.write("INSERT INTO app.questions (id) VALUES ('caused')", vec![]);
            }
            reply(&job);
            Ok(())
        }
    };
    let worker = app.worker(|_| {});
    worker.run_until_idle(handler.clone()).await.unwrap();
    app.ask(&["slow"]).await;
    let ask = async {
        arrived.recv().await.unwrap();
        app.ask(&["opens"]).await;
    };
    tokio::join!(worker.run_until_idle(handler), ask).0.unwrap();
    let expected = json!([["caused"], ["opens"], ["slow"]]);
    assert_eq!(app.alice.cells(ANSWERS).await, expected);
}

#[tokio::test]
async fn the_history_names_the_worker() {
    let app = App::start(1).await;
    app.ask(&["a", "b", "c"]).await;
    let worker = app.worker(|options| options.concurrency = 1);
    worker.run_until_idle(async |_: Job| Ok(())).await.unwrap();
    let process = std::process::id();
    let named =
        format!("SELECT count(*)::int FROM system.deliveries WHERE worker LIKE '_%:{process}'");
    assert_eq!(app.root.cells(&named).await, json!([[3]]));
}

#[tokio::test]
async fn a_message_of_a_shared_row_names_its_writer() {
    let app = App::start(1).await;
    let rooms = "
        CREATE TABLE app.posts (id TEXT PRIMARY KEY, author TEXT);
        INSERT INTO app.posts VALUES ('hidden', 'bob');
        GRANT SELECT, INSERT ON app.posts TO alice;
        ALTER TABLE app.posts ENABLE ROW LEVEL SECURITY;
        CREATE POLICY own ON app.posts USING (author = current_user);
        ALTER TOPIC app.asked ADD SOURCE app.posts ON INSERT";
    app.root.ok(rooms).await;
    let post = "INSERT INTO app.posts VALUES ('a', 'alice')";
    app.alice.ok(post).await;
    let handler = async |job: Job| {
        assert_eq!((&job.user, job.writer.as_deref()), (&None, Some("alice")));
        let writer = job.writer.as_deref().unwrap();
        let posts = "SELECT id FROM app.posts";
        let seen = job.query_as(writer, posts, vec![]).await?;
        assert_eq!(seen.rows, Some(vec![vec![json!("a")]]));
        reply(&job);
        Ok(())
    };
    app.worker(|_| {}).run_until_idle(handler).await.unwrap();
    app.assert_dead(&[]).await;
    assert_eq!(app.root.cells(ANSWERS).await, json!([["a"]]));
}
