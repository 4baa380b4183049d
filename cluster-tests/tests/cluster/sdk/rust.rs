//! The worker of the crate `client`.

use std::sync::Arc;
use std::time::Duration;

use client::{Client, Failure, Job, WorkerOptions};
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;

const WAIT_MAX: Duration = Duration::from_secs(60);
const ASK: &str = "INSERT INTO chat.messages (chat_id, author, body) VALUES ($1, 'user', $1)";
const REPLY: &str = "INSERT INTO chat.messages (chat_id, author, body) VALUES ('', 'agent', $1);";
const ANSWERS: &str = "SELECT body FROM chat.messages WHERE author = 'agent' ORDER BY body";

/// Creates the tables of the example, and returns `root` and a user.
async fn set_up(cluster: &Cluster) -> (User, User) {
    let root = cluster.root().await;
    root.ok(include_str!("../../../../examples/chat/schema.sql"))
        .await;
    let alice = root.create("alice", "user").await;
    (root, alice)
}

/// Starts a worker with two places. Dropping the sender stops it.
fn start<F: Future<Output = Result<(), Failure>> + Send + 'static>(
    client: &Client,
    grace: Duration,
    handler: impl Fn(Job) -> F + Send + Sync + 'static,
) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let mut options = WorkerOptions::default();
    (options.concurrency, options.lease_seconds, options.grace) = (2, 9, grace);
    let worker = client.worker("chat.questions", "agent", options);
    let (stop, stopped) = oneshot::channel();
    let running = tokio::spawn(async move { worker.run_until(handler, stopped).await.unwrap() });
    (stop, running)
}

async fn until_cells(user: &User, sql: &str, expected: Value) {
    let holds = async || (user.cells(sql).await == expected).then_some(());
    wait::until(sql, WAIT_MAX, holds).await;
}

#[tokio::test]
async fn a_handler_outlasts_a_failover_and_ends_with_its_lease_or_its_grace() {
    let mut cluster = Cluster::start(3).await;
    let (root, alice) = set_up(&cluster).await;
    let leader = cluster.leader().await;
    let client = cluster.client_from(leader);
    let (began, mut beginnings) = mpsc::unbounded_channel();
    let gate = Arc::new(Semaphore::new(0));
    let passes = Arc::clone(&gate);
    let handler = move |job: Job| {
        let (began, passes) = (began.clone(), Arc::clone(&passes));
        async move {
            // The test notices the end of the handler when this sender is dropped.
            let (_running, ended) = oneshot::channel::<()>();
            began.send((job.attempt, ended))?;
            passes.acquire().await?.forget();
            job.write(REPLY, vec![job.row["body"].clone()]);
            Ok(())
        }
    };
    let (stop, running) = start(&client, Duration::from_secs(1), handler.clone());

    alice.sql_params(ASK, json!(["first"])).await;
    beginnings.recv().await.unwrap();
    cluster.nodes_mut()[leader].kill9();
    gate.add_permits(1);
    cluster.restart(&[leader]).await;
    until_cells(&alice, ANSWERS, json!([["first"]])).await;

    alice.sql_params(ASK, json!(["second"])).await;
    let (_, ended) = beginnings.recv().await.unwrap();
    root.ok("RESET CONSUMER GROUP 'agent' ON chat.questions TO LATEST")
        .await;
    ended.await.unwrap_err();

    alice.sql_params(ASK, json!(["third"])).await;
    let (_, ended) = beginnings.recv().await.unwrap();
    drop(stop);
    ended.await.unwrap_err();
    running.await.unwrap();

    let (stop, running) = start(&client, WAIT_MAX, handler);
    let (attempt, _ended) = beginnings.recv().await.unwrap();
    assert_eq!(attempt, 1, "a stopping worker returns the attempt");
    drop(stop);
    gate.add_permits(1);
    running.await.unwrap();
    assert_eq!(alice.cells(ANSWERS).await, json!([["first"], ["third"]]));
}
