//! Users who ask questions with the example's statements, and the worker that answers them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use client::{Client, Job, WorkerOptions};
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, Times};
use serde_json::json;
use tokio::sync::{Mutex, RwLock};
use tokio::task::{JoinHandle, JoinSet};

use crate::content::{Content, ui_message};
use crate::history::QUESTION_BYTES;
use crate::requests::{rows, write};

const USERS: u64 = 4;
const ANSWER_BYTES: usize = 2_000;
/// Pause before a user looks for the answer again.
const POLL: Duration = Duration::from_millis(50);
/// Mean pause between an answer and the user's next question.
const PAUSE: Duration = Duration::from_secs(2);
/// Time after which a question counts as unanswered. It allows for a lease that expires.
const ANSWER_MAX: Duration = Duration::from_secs(90);

const ASK: &str = "INSERT INTO chat.messages (chat_id, author, body, attachment)
    VALUES ($1, 'user', $2, $3) RETURNING id";
const READ: &str =
    "SELECT * FROM chat.messages WHERE chat_id = $1 AND reply_to IN ($2) ORDER BY id DESC LIMIT $3";
const ANSWER: &str = "INSERT INTO chat.messages (chat_id, author, reply_to, body, ui_message)
    VALUES ($1, 'agent', $2, $3, $4)";
/// The history has its answers already, and the few users stand for many.
const PREPARE: &str = "RESET CONSUMER GROUP 'agent' ON chat.questions TO LATEST;
    ALTER TOPIC chat.questions SET LIMIT PER USER (messages = 3600, per_seconds = 3600)";

/// The times from sending a question until its user has read the answer.
#[derive(Default)]
pub struct Answers {
    times: Mutex<Vec<Duration>>,
    /// Each question holds this for reading until it has its answer.
    in_flight: RwLock<()>,
    is_stopped: AtomicBool,
}

impl Answers {
    /// Waits for the questions in flight, and returns the times since the last call.
    pub async fn take(&self) -> Times {
        let _quiet = self.in_flight.write().await;
        self.times.lock().await.drain(..).collect()
    }
}

pub struct Chat {
    answers: Arc<Answers>,
    /// Each returns its name and the number of its questions.
    users: JoinSet<(String, u64)>,
    worker: JoinHandle<()>,
}

impl Chat {
    pub async fn start(cluster: &Cluster, content: &Content, answers: Arc<Answers>) -> Chat {
        write(&cluster.client(), PREPARE, Vec::new()).await;
        let agent = account(cluster, "agent", "service").await;
        let worker = tokio::spawn(answer(agent, content.text(0, ANSWER_BYTES).into()));
        let mut users = JoinSet::new();
        for user in 0..USERS {
            let (name, answers) = (format!("active{user}"), Arc::clone(&answers));
            let client = account(cluster, &name, "user").await;
            let text = content.text(user, QUESTION_BYTES).to_owned();
            users.spawn(async move {
                let questions = ask(&client, &name, &text, &answers).await;
                (name, questions)
            });
        }
        Chat {
            answers,
            users,
            worker,
        }
    }

    /// Stops the chat, asserts that each question has one answer, and returns their number.
    pub async fn finish(self, root: &Client) -> u64 {
        self.answers.is_stopped.store(true, Ordering::Relaxed);
        let mut all = 0;
        for (name, questions) in self.users.join_all().await {
            let counts = "count(*)::INT AS stored, count(DISTINCT reply_to)::INT AS answered";
            let query = format!("EXECUTE AS USER '{name}' (SELECT {counts} FROM chat.messages)");
            let counts = rows(root, &query, Vec::new()).await;
            assert_eq!(counts, [[2 * questions, questions]], "the rows of {name}");
            all += questions;
        }
        self.worker.abort();
        all
    }
}

/// Creates a user, and returns a client that has logged in.
async fn account(cluster: &Cluster, name: &str, role: &str) -> Client {
    let create = format!("CREATE USER {name} WITH PASSWORD '{PASSWORD}' ROLE '{role}'");
    write(&cluster.client(), &create, Vec::new()).await;
    let builder = Client::builder().urls(cluster.urls());
    let client = builder.credentials(name, PASSWORD).build();
    let client = client.expect("the client's settings are valid");
    client.me().await.expect("the user can log in");
    client
}

/// Asks until the chat stops, and returns the number of questions.
async fn ask(client: &Client, chat: &str, text: &str, answers: &Answers) -> u64 {
    let mut questions = 0;
    while !answers.is_stopped.load(Ordering::Relaxed) {
        let in_flight = answers.in_flight.read().await;
        let began = Instant::now();
        let asked = write(client, ASK, vec![json!(chat), json!(text), json!(null)]).await;
        let id = asked.rows.unwrap_or_default()[0][0].clone();
        let params = vec![json!(chat), id, json!(1)];
        while rows(client, READ, params.clone()).await.is_empty() {
            assert!(began.elapsed() < ANSWER_MAX, "no answer for {params:?}");
            // sleep: pause between two attempts
            tokio::time::sleep(POLL).await;
        }
        answers.times.lock().await.push(began.elapsed());
        drop(in_flight);
        questions += 1;
        // sleep: sets the rate of questions
        tokio::time::sleep(PAUSE.mul_f64(2.0 * rand::random::<f64>())).await;
    }
    questions
}

/// Answers each question at once, so that the times are those of the cluster.
async fn answer(client: Client, text: Arc<str>) {
    let handler = move |job: Job| {
        let text = Arc::clone(&text);
        async move {
            let (chat, id) = (job.row["chat_id"].clone(), job.row["id"].clone());
            let (body, whole) = (json!(&*text), json!(ui_message(&text)));
            job.write(ANSWER, vec![chat, id, body, whole]);
            Ok(())
        }
    };
    let worker = client.worker("chat.questions", "agent", WorkerOptions::default());
    let ended = worker
        .run_until(handler, std::future::pending::<()>())
        .await;
    ended.expect("the worker runs");
}
