//! Nodes that hang or are down.

use std::time::{Duration, Instant};

use client::api::{ConsumeRequest, SqlRequest};
use client::{Client, Job, RequestOptions};
use cluster_tests::ROOT_PASSWORD;
use rustix::process::{Signal, getpid, kill_process};
use serde_json::json;
use tokio::time::timeout;

use super::{
    ANSWERS, ATTACH, App, GROUP, Gate, REPLY, file, id, reply, start, until_cells, worker,
};

/// Far below the deadlines and leases of these tests.
const SOON: Duration = Duration::from_secs(15);

#[tokio::test]
async fn a_request_leaves_a_hung_node() {
    let app = App::start(3).await;
    for (role, hung) in [("follower", (app.leader + 1) % 3), ("leader", app.leader)] {
        let client = app.cluster.client_from(hung);
        client.me().await.unwrap();
        let deadline = Duration::from_secs(60);
        let once =
            |name: &str| RequestOptions::idempotent(format!("{role} {name}")).timeout(deadline);
        let options = (
            RequestOptions::read().timeout(deadline),
            once("a"),
            once("b"),
        );
        let query = SqlRequest::new(ANSWERS);
        let [insert, attach] =
            [REPLY, ATTACH].map(|sql| SqlRequest::with_params(sql, vec![role.into()]));
        app.cluster.nodes()[hung].pause();
        let paused_at = Instant::now();
        let all = async {
            tokio::try_join!(
                client.execute(&query, &options.0),
                client.row_lines(&query, &options.0),
                client.execute(&insert, &options.1),
                client.execute_with_files(&attach, vec![file("a")], &options.2),
            )
        };
        timeout(SOON, all).await.unwrap().unwrap();
        println!("left the {role} after {:?}", paused_at.elapsed());
        app.cluster.nodes()[hung].resume();
    }
    let rows = app.cluster.client().query(ANSWERS).await.unwrap();
    let expected = json!([["follower"], ["follower"], ["leader"], ["leader"]]);
    assert_eq!(json!(rows.results[0].rows), expected);
}

#[tokio::test]
async fn a_slow_request_keeps_its_node() {
    let app = App::start(1).await;
    // The client takes the two names of the node for two nodes.
    let url = app.cluster.nodes()[0].url();
    let urls = [url.clone(), url.replace("127.0.0.1", "localhost")];
    let builder = Client::builder().urls(urls);
    let client = builder.credentials("root", ROOT_PASSWORD).build().unwrap();
    let request = ConsumeRequest {
        topic_id: "app.asked".into(),
        timeout_seconds: Some(4),
        ..ConsumeRequest::default()
    };
    assert_eq!(client.consume(&request).await.unwrap().url, url);
}

#[tokio::test]
async fn a_worker_leaves_a_hung_node() {
    let app = App::start(3).await;
    let hung = (app.leader + 1) % 3;
    let (gate, mut arrived) = Gate::new();
    let worker = worker(&app.cluster.client_from(hung), "agent", |_| {});
    let held = gate.clone();
    let (_stop, _running) = start(worker, move |job| held.clone().answer(job));
    app.ask(&["running"]).await;
    arrived.recv().await.unwrap();
    // The poll of the other place waits at the leader, and gets the next message.
    app.cluster.nodes()[hung].pause();
    let paused_at = Instant::now();
    app.ask(&["lost"]).await;
    gate.open();
    let answered = until_cells(&app.alice, ANSWERS, json!([["lost"], ["running"]]));
    timeout(SOON, answered).await.unwrap();
    println!("answered both after {:?}", paused_at.elapsed());
    assert_eq!(app.root.cells(GROUP).await, json!([[0, 0, 0]]));
}

#[tokio::test]
async fn a_job_outlasts_an_outage() {
    const LEASE_SECONDS: u64 = 7;
    let mut app = App::start(1).await;
    let (gate, mut arrived) = Gate::new();
    let held = gate.clone();
    let handler = move |job: Job| {
        let gate = held.clone();
        async move {
            gate.pass().await;
            if id(&job) == "reads" {
                let tokens = job.stream("app.tokens", "q");
                tokens.push("a");
                job.query("SELECT 1", vec![]).await?;
                tokens.finish().await?;
            }
            reply(&job);
            Ok(())
        }
    };
    app.ask(&["commits", "reads"]).await;
    let worker = app.worker(|options| options.lease_seconds = LEASE_SECONDS);
    let (_stop, _running) = start(worker, handler);
    arrived.recv().await.unwrap();
    arrived.recv().await.unwrap();
    app.cluster.nodes_mut()[0].kill9();
    gate.open();
    // sleep: the outage must be longer than the lease
    tokio::time::sleep(Duration::from_secs(LEASE_SECONDS + 1)).await;
    app.cluster.restart(&[0]).await;
    until_cells(&app.alice, ANSWERS, json!([["commits"], ["reads"]])).await;
    assert!(arrived.is_empty(), "a handler has run again");
}

#[tokio::test]
async fn a_stop_works_during_an_outage() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let client = app.cluster.client();
    let [(stuck, mut first), (finishing, mut second)] = [Gate::new(), Gate::new()];
    let graceful = worker(&client, "agent", |it| it.grace = Duration::from_secs(1));
    let (stop, running) = start(graceful, move |job| stuck.clone().answer(job));
    let patient = worker(&client, "other", |it| it.grace = Duration::MAX);
    let held = finishing.clone();
    let handler = move |job| held.clone().answer(job);
    let signalled = tokio::spawn(async move { patient.run(handler).await.unwrap() });
    first.recv().await.unwrap();
    second.recv().await.unwrap();

    // Each worker has a poll in flight. One has a handler, and the other a commit.
    app.cluster.nodes()[0].pause();
    finishing.open();
    drop(stop);
    kill_process(getpid(), Signal::TERM).unwrap();
    kill_process(getpid(), Signal::INT).unwrap();
    let both = timeout(SOON, async { tokio::try_join!(running, signalled) });
    both.await.unwrap().unwrap();
}

#[tokio::test]
async fn an_endless_grace_time_waits() {
    let app = App::start(1).await;
    app.ask(&["a"]).await;
    let (gate, mut arrived) = Gate::new();
    let worker = app.worker(|it| (it.concurrency, it.grace) = (1, Duration::MAX));
    let held = gate.clone();
    let (stop, mut running) = start(worker, move |job| held.clone().answer(job));
    arrived.recv().await.unwrap();
    drop(stop);
    let early = timeout(Duration::from_secs(1), &mut running).await;
    assert!(early.is_err(), "the worker has not waited");
    gate.open();
    running.await.unwrap();
    assert_eq!(app.alice.cells(ANSWERS).await, json!([["a"]]));
}
