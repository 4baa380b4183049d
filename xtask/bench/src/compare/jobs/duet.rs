//! Jobs in Duet, over HTTP at the leader.

use std::sync::Arc;

use api::paths;
use client::{Job, WorkerOptions};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::sync::{Mutex, mpsc, oneshot};

use super::{LEASE_SECONDS, check_answers, tables};
use crate::bodies::{self, Numbers, Row};
use crate::compare::duet::Duet;
use crate::compare::results::{Operation, Results};
use crate::connection::{Connection, Template};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::step::{self, Caller, Length, Measured};

/// Measures jobs with the worker of the Rust SDK, and with three plain requests. `subjects` are the
/// names of these two results.
pub async fn measure(
    duet: &Duet,
    subjects: [&'static str; 2],
    results: &mut Results,
) -> Result<(), BenchError> {
    let rows: Arc<[Row]> = bodies::rows().into();
    for (step, clients) in results.steps.clients.clone().into_iter().enumerate() {
        for (subject, has_worker) in subjects.into_iter().zip([true, false]) {
            let schema = format!("jobs_{step}_{has_worker}");
            create(duet, &schema).await?;
            let mut callers = Vec::new();
            for number in 0..clients {
                callers.push(Client {
                    link: Link::open(duet, &schema).await?,
                    number,
                    handlers: None,
                    handler: None,
                    rows: Arc::clone(&rows),
                    numbers: Numbers::new(number.into()),
                });
            }
            let length = results.steps.length();
            let measured = match has_worker {
                true => with_worker(duet, &schema, callers, length).await?,
                false => step::run(callers, length, &duet.bench.processes).await?,
            };
            results.add(Operation::Job, subject, clients, &measured)?;
            check_answers(&duet.postgres, &schema).await?;
        }
    }
    Ok(())
}

/// Runs the clients with one worker, which has a place for each. A handler waits while its client
/// asks, and the client waits while the worker commits. So no more requests are in flight than with
/// clients that are their own workers.
async fn with_worker(
    duet: &Duet,
    schema: &str,
    mut callers: Vec<Client>,
    length: Length,
) -> Result<Measured<Client>, BenchError> {
    for caller in &mut callers {
        caller.ask().await.map_err(|failure| BenchError::Refused {
            request: "the first question",
            code: failure.code.into(),
        })?;
    }
    let sdk = client::Client::builder()
        .url(format!("http://{}", duet.leader.address))
        .credentials(&duet.postgres.user, &duet.postgres.password)
        .build()?;
    let mut options = WorkerOptions::default();
    options.concurrency = callers.len();
    options.lease_seconds = LEASE_SECONDS;
    let worker = sdk.worker(&format!("{schema}.work"), "workers", options);
    let (started, handlers) = mpsc::channel::<Handler>(callers.len());
    let insert = insert_answer(schema);
    let answer = move |job: Job| {
        job.write(
            &insert,
            vec![job.row["id"].clone(), job.row["body"].clone()],
        );
        let (handler, dropped) = oneshot::channel();
        // After the measurement nobody receives the handler, so it ends at once.
        drop(started.try_send(handler));
        async move {
            // The sender never sends a value.
            let _ = dropped.await;
            Ok::<(), client::Failure>(())
        }
    };
    let work = async {
        worker
            .run_until_idle(answer)
            .await
            .map_err(BenchError::from)
    };
    let ask = async move {
        let handlers = Arc::new(Mutex::new(handlers));
        for caller in &mut callers {
            caller.handler = handlers.lock().await.recv().await;
            caller.handlers = Some(Arc::clone(&handlers));
        }
        let mut measured = step::run(callers, length, &duet.bench.processes).await?;
        // This lets the worker answer the last questions.
        measured.callers.clear();
        Ok::<_, BenchError>(measured)
    };
    let ((), measured) = tokio::try_join!(work, ask)?;
    Ok(measured)
}

fn insert_answer(schema: &str) -> String {
    format!("INSERT INTO {schema}.answers (question, body) VALUES ($1, $2)")
}

async fn create(duet: &Duet, schema: &str) -> Result<(), BenchError> {
    let sql = format!(
        "{} CREATE TOPIC {schema}.work; \
         ALTER TOPIC {schema}.work ADD SOURCE {schema}.questions ON INSERT",
        tables(schema, "TEXT DEFAULT ULID()")
    );
    duet.bench.client.sql(sql).await?;
    Ok(())
}

/// A running handler of the worker. It returns when this value is dropped.
type Handler = oneshot::Sender<()>;

/// A client that asks questions.
struct Client {
    link: Link,
    number: u32,
    /// The handlers that the worker starts. Without a worker, the client answers any question.
    handlers: Option<Arc<Mutex<mpsc::Receiver<Handler>>>>,
    handler: Option<Handler>,
    rows: Arc<[Row]>,
    numbers: Numbers,
}

impl Client {
    async fn ask(&mut self) -> Result<IgnoredAny, Failure> {
        let body = &self.rows[self.numbers.below(self.rows.len())].msg;
        self.link.ask(self.number, body).await
    }
}

impl Caller for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        self.ask().await?;
        match &self.handlers {
            Some(handlers) => {
                drop(self.handler.take());
                let next = handlers.lock().await.recv().await;
                self.handler = Some(next.ok_or(Failure::NO_ANSWER)?);
            }
            None => {
                let leased = self.link.lease().await?;
                self.link.answer(&leased).await?;
            }
        }
        Ok(())
    }
}

#[derive(Deserialize)]
struct Delivery {
    messages: Vec<Message>,
    lease_id: Option<String>,
}

#[derive(Deserialize)]
struct Message {
    payload: Question,
}

#[derive(Deserialize)]
struct Question {
    id: String,
    body: String,
}

/// A question with the id of its lease.
type Leased = (Question, String);

impl Delivery {
    fn leased(mut self) -> Option<Leased> {
        Some((self.messages.pop()?.payload, self.lease_id?))
    }
}

/// A connection to the leader, with the requests of a job.
struct Link {
    connection: Connection,
    template: Template,
    schema: String,
}

impl Link {
    async fn open(duet: &Duet, schema: &str) -> Result<Link, BenchError> {
        Ok(Link {
            connection: duet.leader.connect().await?,
            template: duet.leader.template.clone(),
            schema: schema.to_owned(),
        })
    }

    async fn ask(&mut self, client: u32, body: &str) -> Result<IgnoredAny, Failure> {
        let schema = &self.schema;
        let sql = format!("INSERT INTO {schema}.questions (client, body) VALUES ($1, $2)");
        self.post(paths::SQL, &json!({"sql": sql, "params": [client, body]}))
            .await
    }

    async fn lease(&mut self) -> Result<Leased, Failure> {
        let request = json!({
            "topic_id": format!("{}.work", self.schema), "group_id": "workers", "start": "Earliest",
            "limit": 1, "lease_seconds": LEASE_SECONDS, "payload_format": "json",
        });
        loop {
            let delivery: Delivery = self.post(paths::TOPICS_CONSUME, &request).await?;
            if let Some(leased) = delivery.leased() {
                return Ok(leased);
            }
        }
    }

    async fn answer(&mut self, leased: &Leased) -> Result<IgnoredAny, Failure> {
        let (schema, (question, lease)) = (&self.schema, leased);
        let request = json!({"statements": [
            {"sql": insert_answer(schema), "params": [question.id, question.body]},
            {"sql": format!("ACK {schema}.work GROUP 'workers' LEASE $1"), "params": [lease]},
        ]});
        self.post(paths::SQL, &request).await
    }

    async fn post<T: DeserializeOwned>(
        &mut self,
        path: &'static str,
        body: &Value,
    ) -> Result<T, Failure> {
        let body = serde_json::to_vec(body).expect("a value is JSON");
        let mut request = self.template.with(body.into());
        *request.uri_mut() = hyper::Uri::from_static(path);
        let reply = self
            .connection
            .send(request)
            .await
            .map_err(|_| Failure::BROKEN)?;
        if reply.status != 200 {
            return Err(Failure::received(&reply));
        }
        serde_json::from_slice(&reply.body).map_err(|_| Failure::WRONG_ANSWER)
    }
}
