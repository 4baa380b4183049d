//! The requests that the jobs of a worker share, or do not need.
//!
//! A test has one thread, so the jobs that leave a barrier commit before any response is read.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use client::api::SqlRequest;
use client::api::paths::{SQL, SQL_COMMITS, TOPICS_CONSUME};
use client::{Failure, Job, RequestOptions};
use serde_json::{Value, json};
use tokio::sync::Barrier;
use tokio::time::timeout;

use super::proxy::{Proxy, Shared};
use super::traces::EXPORTER;
use super::{ANSWERS, App, GROUP, WAIT_MAX, id, reply, start, until_cells, worker};

/// A job for each place of the worker.
const IDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const COUNTS: &str = "SELECT COUNT(*)::int FROM app.answers GROUP BY body";

async fn app_behind(shared: Shared) -> (App, Arc<Proxy>) {
    let app = App::start(1).await;
    let proxy = Proxy::start(app.cluster.nodes()[0].url(), shared).await;
    (app, proxy)
}

/// Runs all jobs, which reply in a step and with their acknowledgement. The first job of each place
/// waits for the others before both commits. Returns the number of runs.
async fn reply_twice(proxy: &Proxy) -> usize {
    let barrier = Arc::new(Barrier::new(IDS.len()));
    let runs = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&runs);
    let handler = move |job: Job| {
        let is_first = counted.fetch_add(1, Ordering::Relaxed) < IDS.len();
        let barrier = is_first.then(|| Arc::clone(&barrier));
        async move {
            job.step("reply", reply_behind(barrier.as_deref(), &job))
                .await?;
            reply_behind(barrier.as_deref(), &job).await
        }
    };
    let worker = worker(&proxy.client, "agent", |it| it.concurrency = IDS.len());
    let idle = timeout(WAIT_MAX, worker.run_until_idle(handler));
    idle.await.unwrap().unwrap();
    runs.load(Ordering::Relaxed)
}

async fn reply_behind(barrier: Option<&Barrier>, job: &Job) -> Result<(), Failure> {
    if let Some(barrier) = barrier {
        barrier.wait().await;
    }
    reply(job);
    Ok(())
}

/// Returns the rows of [`COUNTS`] if this number of jobs have replied twice.
fn twice(jobs: usize) -> Value {
    Value::from(vec![json!([2]); jobs])
}

#[tokio::test]
async fn waiting_commits_travel_together() {
    LazyLock::force(&EXPORTER);
    let (app, proxy) = app_behind(Shared::Forwarded).await;
    let topic = "CREATE TOPIC app.out; ALTER TOPIC app.out ADD SOURCE app.answers ON INSERT";
    app.root.ok(topic).await;
    let trace = |id: &str| format!("00-{:032x}-", id.as_bytes()[0]);
    let url = app.cluster.nodes()[0].url();
    for id in IDS {
        let insert = format!("INSERT INTO app.questions (id) VALUES ('{id}')");
        let sql = format!("EXECUTE AS USER 'user_{id}' ({insert})");
        let traceparent = format!("{}0000000000000001-01", trace(id));
        let headers = [("traceparent", traceparent.as_str())];
        app.root.sql_on(&url, &sql, &headers).await.results();
    }
    reply_twice(&proxy).await;

    for verb in ["\"STEP ", "\"ACK "] {
        let [singly, shared] = proxy.count(verb);
        assert_eq!(singly + shared, IDS.len(), "{verb}");
        assert!(shared > 0, "{verb}");
    }
    assert!(proxy.bodies(SQL).len() + proxy.bodies(SQL_COMMITS).len() < 2 * IDS.len());
    let request = json!({
        "topic_id": "app.out", "start": "Earliest", "timeout_seconds": 0, "payload_format": "json",
        "limit": 100,
    });
    let consumed = app.root.consume(request).await;
    assert_eq!(consumed.messages().len(), 2 * IDS.len());
    for message in consumed.messages() {
        let id = message["payload"]["body"].as_str().unwrap();
        assert_eq!(message["user"], format!("user_{id}"));
        let traceparent = message["traceparent"].as_str().unwrap();
        assert!(traceparent.starts_with(&trace(id)), "{message}");
    }
}

#[tokio::test]
async fn a_failing_or_slow_commit_holds_up_no_other_job() {
    const LOCK: &str = "SELECT id FROM app.locks FOR UPDATE";
    let (app, proxy) = app_behind(Shared::Forwarded).await;
    let table = "CREATE TABLE app.locks (id INT PRIMARY KEY); INSERT INTO app.locks VALUES (1)";
    app.root.ok(table).await;
    app.ask(&IDS).await;
    let holder = app.cluster.client();
    let mut open = RequestOptions::default();
    open.transaction = Some(holder.begin().await.unwrap().body.transaction_id);
    holder.execute(&SqlRequest::new(LOCK), &open).await.unwrap();

    let barrier = Arc::new(Barrier::new(IDS.len()));
    let handler = move |job: Job| {
        let barrier = Arc::clone(&barrier);
        async move {
            let work = async {
                match id(&job) {
                    "c" => job.write_as_worker(LOCK, vec![]),
                    "d" => job.write("INSERT INTO app.missing VALUES (1)", vec![]),
                    _ => {}
                }
                reply_behind(Some(barrier.as_ref()), &job).await
            };
            job.step("reply", work).await?;
            reply_behind(None, &job).await
        }
    };
    let worker = worker(&proxy.client, "agent", |it| it.concurrency = IDS.len());
    let (_stop, _running) = start(worker, handler);
    until_cells(&app.root, GROUP, json!([[1, 1, 1]])).await;
    assert_eq!(app.alice.cells(COUNTS).await, twice(6));
    app.assert_dead(&[("d", "missing")]).await;

    let release = SqlRequest::new("COMMIT");
    holder.execute(&release, &open).await.unwrap();
    until_cells(&app.alice, COUNTS, twice(7)).await;
    let [singly, shared] = proxy.count("\"STEP ");
    assert_eq!(singly + shared, IDS.len(), "a step was sent again");
    assert!(shared > 0);
}

#[tokio::test]
async fn commits_whose_shared_response_is_lost_apply_once() {
    let (app, proxy) = app_behind(Shared::Cut).await;
    app.ask(&IDS).await;
    // The acknowledgements lease these. Without a response, they must return and cost no attempt.
    app.ask(&["i", "j", "k", "l"]).await;
    assert_eq!(reply_twice(&proxy).await, 12);
    assert_eq!(app.alice.cells(COUNTS).await, twice(12));
    assert_eq!(app.root.cells(GROUP).await, json!([[0, 0, 0]]));

    // Only the commit with the first line of each response is not repeated.
    let answered = proxy.bodies(SQL_COMMITS).len();
    assert!(answered > 0);
    assert_eq!(proxy.count("\"statements\"")[0], 2 * 12 - answered);
}

#[tokio::test]
async fn commits_go_singly_if_a_proxy_refuses_the_route() {
    let (app, proxy) = app_behind(Shared::NotFound).await;
    app.ask(&IDS).await;
    assert_eq!(reply_twice(&proxy).await, IDS.len());
    assert_eq!(app.alice.cells(COUNTS).await, twice(IDS.len()));
    assert!(matches!(proxy.count("\"STEP "), [8, (1..)]));
    assert_eq!(proxy.count("\"ACK "), [8, 0], "the worker has tried again");
}

#[tokio::test]
async fn a_new_job_does_not_ask_for_its_steps() {
    let (app, proxy) = app_behind(Shared::Forwarded).await;
    let handler = async |job: Job| {
        if id(&job) != "plain" {
            job.step("reply", reply_behind(None, &job)).await?;
        }
        if id(&job) == "waits" {
            // sleep: ends the run of the job
            job.sleep(Duration::from_millis(100)).await?;
        }
        Ok(())
    };
    let worker = worker(&proxy.client, "agent", |it| it.concurrency = 1);
    app.ask(&["a", "plain", "b"]).await;
    worker.run_until_idle(handler).await.unwrap();
    // One poll gets the first job, and one finds no more. Only a slow handler asks for cancels.
    assert_eq!(proxy.bodies(TOPICS_CONSUME).len(), 2);
    let requests = proxy.bodies(SQL).len() - proxy.count("SHOW CANCELLED")[0];
    assert_eq!(requests, 5, "two steps and three acknowledgements");

    app.ask(&["waits"]).await;
    let (_stop, _running) = start(worker, handler);
    until_cells(&app.root, GROUP, json!([[0, 0, 0]])).await;
    assert_eq!(proxy.count("SHOW STEPS"), [1, 0]);
    assert_eq!(proxy.count("\"STEP "), [3, 0]);
    let answers = app.alice.cells(ANSWERS).await;
    assert_eq!(answers, json!([["a"], ["b"], ["waits"]]));
}
