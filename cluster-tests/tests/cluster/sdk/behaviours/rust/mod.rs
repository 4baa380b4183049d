//! The behaviours of the Rust client.

mod children;
mod concurrent_steps;
mod concurrent_waits;
mod faults;
mod handlers;
mod in_memory;
mod jobs;
mod logouts;
mod passing;
mod proxy;
mod races;
mod shared_commits;
mod steps;
mod traces;
mod urls;
mod values;
mod wake_ups;

use std::sync::Arc;
use std::time::Duration;

use client::{Client, Failure, Job, Upload, Worker, WorkerOptions};
use cluster_tests::{Api, Cluster, ROOT_PASSWORD, User, wait};
use serde_json::{Value, json};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinHandle;

const WAIT_MAX: Duration = Duration::from_secs(60);
/// The group allows one attempt, so every attempt that counts and fails leaves a dead letter.
const SCHEMA: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.questions (
        id TEXT PRIMARY KEY, doc JSONB, docs JSONB[], big BIGINT DEFAULT 9007199254740993);
    CREATE USER TABLE app.answers (
        id TEXT PRIMARY KEY DEFAULT ULID(), body TEXT, attachment FILE, embedding VECTOR(768));
    CREATE USER TABLE app.tokens (
        question TEXT, attempt TEXT, n INT, text TEXT, PRIMARY KEY (question, attempt, n));
    CREATE TOPIC app.asked;
    CREATE TOPIC app.dead;
    ALTER TOPIC app.asked ADD SOURCE app.questions ON INSERT WHERE big <> 0;
    CREATE CONSUMER GROUP 'agent' ON app.asked WITH (dead_letter = 'app.dead', max_deliveries = 1)";
const REPLY: &str = "INSERT INTO app.answers (body) VALUES ($1);";
const ATTACH: &str = "INSERT INTO app.answers (body, attachment) VALUES ($1, FILE('f'))";
const ANSWERS: &str = "SELECT body FROM app.answers ORDER BY body";
const GROUP: &str = "SELECT lag::int, in_flight::int, dead_lettered::int \
                     FROM system.consumer_groups WHERE group_id = 'agent'";

/// A cluster with the tables of [`SCHEMA`].
struct App {
    cluster: Cluster,
    /// The position of the first leader, to which both users send their requests.
    leader: usize,
    root: User,
    alice: User,
}

impl App {
    async fn start(nodes: usize) -> App {
        let mut cluster = Cluster::start(nodes).await;
        let leader = cluster.leader().await;
        let api = Api::trusting(vec![cluster.nodes()[leader].url()], None);
        let root = User::login(Arc::new(api), "root", ROOT_PASSWORD).await;
        root.ok(SCHEMA).await;
        let alice = root.create("alice", "user").await;
        App {
            cluster,
            leader,
            root,
            alice,
        }
    }

    async fn ask(&self, ids: &[&str]) {
        for id in ids {
            let insert = format!("INSERT INTO app.questions (id) VALUES ('{id}')");
            self.alice.ok(&insert).await;
        }
    }

    fn worker(&self, change: impl FnOnce(&mut WorkerOptions)) -> Worker {
        worker(&self.cluster.client(), "agent", change)
    }

    /// Checks that the dead letters have these keys, and errors that contain these texts.
    async fn assert_dead(&self, expected: &[(&str, &str)]) -> Vec<Value> {
        let request = json!({"topic_id": "app.dead", "start": "Earliest", "timeout_seconds": 0});
        let letters = self.root.consume(request).await.messages().to_vec();
        assert_eq!(letters.len(), expected.len(), "{letters:?}");
        for (key, text) in expected {
            let letter = letters.iter().find(|letter| letter["key"] == *key);
            let error = letter.expect(key)["dead_letter"]["error"].as_str();
            assert!(error.expect(key).contains(text), "{key}: {error:?}");
        }
        letters
    }
}

/// Returns a worker with two places, whose leases last longer than a test.
fn worker(client: &Client, group: &str, change: impl FnOnce(&mut WorkerOptions)) -> Worker {
    let mut options = WorkerOptions::default();
    (options.concurrency, options.lease_seconds) = (2, 120);
    change(&mut options);
    client.worker("app.asked", group, options)
}

/// Runs a worker until the sender is dropped.
fn start<F: Future<Output = Result<(), Failure>> + Send + 'static>(
    worker: Worker,
    handler: impl Fn(Job) -> F + Send + Sync + 'static,
) -> (oneshot::Sender<()>, JoinHandle<()>) {
    let (stop, stopped) = oneshot::channel();
    let running = tokio::spawn(async move { worker.run_until(handler, stopped).await.unwrap() });
    (stop, running)
}

/// Holds handlers up until the test opens it.
#[derive(Clone)]
struct Gate {
    arrivals: mpsc::UnboundedSender<()>,
    closed: Arc<Semaphore>,
}

impl Gate {
    /// Returns a gate, and a receiver that gets a message for each handler that arrives at it.
    fn new() -> (Gate, mpsc::UnboundedReceiver<()>) {
        let (arrivals, arrived) = mpsc::unbounded_channel();
        let closed = Arc::new(Semaphore::new(0));
        (Gate { arrivals, closed }, arrived)
    }

    fn open(&self) {
        self.closed.close();
    }

    async fn pass(&self) {
        self.arrivals.send(()).unwrap();
        self.closed.acquire().await.unwrap_err();
    }

    /// A handler that answers behind the gate.
    async fn answer(self, job: Job) -> Result<(), Failure> {
        self.pass().await;
        reply(&job);
        Ok(())
    }
}

fn id(job: &Job) -> &str {
    job.key.as_deref().unwrap()
}

fn reply(job: &Job) {
    job.write(REPLY, vec![id(job).into()]);
}

fn file(content: impl Into<client::Body>) -> Upload {
    Upload {
        name: "f".into(),
        file_name: "a.txt".into(),
        mime: "text/plain".into(),
        content: content.into(),
    }
}

async fn until_cells(user: &User, sql: &str, expected: Value) {
    let holds = async || (user.cells(sql).await == expected).then_some(());
    wait::until(sql, WAIT_MAX, holds).await;
}
