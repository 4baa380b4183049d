//! Jobs in Duet, over HTTP at the leader.

use std::convert::Infallible;
use std::sync::Arc;

use api::paths;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use super::{LEASE_SECONDS, check_answers, tables};
use crate::bodies::{self, Numbers, Row};
use crate::compare::duet::Duet;
use crate::compare::results::{Operation, Results};
use crate::connection::{Connection, Template};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::step::{self, Caller};

/// Measures jobs with a waiting worker for each client, as the SDKs work, and with clients that are
/// their own workers. `subjects` are the names of these two results.
pub async fn measure(
    duet: &Duet,
    subjects: [&'static str; 2],
    results: &mut Results,
) -> Result<(), BenchError> {
    let rows: Arc<[Row]> = bodies::rows().into();
    for (step, clients) in results.steps.clients.clone().into_iter().enumerate() {
        for (subject, has_workers) in subjects.into_iter().zip([true, false]) {
            // A new topic has no polls of the last step's workers.
            let schema = format!("jobs_{step}_{has_workers}");
            create(duet, &schema).await?;
            let answered: Arc<[Notify]> = (0..clients).map(|_| Notify::new()).collect();
            let (mut callers, mut workers) = (Vec::new(), JoinSet::new());
            for number in 0..answered.len() {
                if has_workers {
                    workers.spawn(Link::open(duet, &schema).await?.work(Arc::clone(&answered)));
                }
                callers.push(Client {
                    link: Link::open(duet, &schema).await?,
                    number,
                    answered: has_workers.then(|| Arc::clone(&answered)),
                    rows: Arc::clone(&rows),
                    numbers: Numbers::new(number as u64),
                });
            }
            let run = step::run(callers, results.steps.length(), &duet.bench.processes);
            let measured = tokio::select! {
                measured = run => measured?,
                Some(ended) = workers.join_next() => {
                    let Err(failure) = ended?;
                    return Err(BenchError::Refused { request: "a worker", code: failure.code.into() });
                }
            };
            results.add(Operation::Job, subject, clients, &measured)?;
            check_answers(&duet.postgres, &schema).await?;
        }
    }
    Ok(())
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

/// A client that asks questions.
struct Client {
    link: Link,
    number: usize,
    /// The signals of workers to the clients. Without workers, the client answers any question.
    answered: Option<Arc<[Notify]>>,
    rows: Arc<[Row]>,
    numbers: Numbers,
}

impl Caller for Client {
    async fn call(&mut self) -> Result<(), Failure> {
        let body = &self.rows[self.numbers.below(self.rows.len())].msg;
        self.link.ask(self.number, body).await?;
        match &self.answered {
            Some(answered) => answered[self.number].notified().await,
            None => {
                let leased = self.link.lease().await?;
                self.link.answer(&leased, false).await?;
            }
        }
        Ok(())
    }
}

#[derive(Deserialize)]
struct Committed {
    next: Option<Delivery>,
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
    client: usize,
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

    /// Answers questions, and tells their clients, until a request fails.
    async fn work(mut self, answered: Arc<[Notify]>) -> Result<Infallible, Failure> {
        loop {
            let mut next = Some(self.lease().await?);
            while let Some(leased) = next {
                next = self.answer(&leased, true).await?;
                let client = answered.get(leased.0.client);
                client.ok_or(Failure::WRONG_ANSWER)?.notify_one();
            }
        }
    }

    async fn ask(&mut self, client: usize, body: &str) -> Result<IgnoredAny, Failure> {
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

    async fn answer(
        &mut self,
        leased: &Leased,
        wants_next: bool,
    ) -> Result<Option<Leased>, Failure> {
        let (schema, (question, lease)) = (&self.schema, leased);
        let insert = format!("INSERT INTO {schema}.answers (question, body) VALUES ($1, $2)");
        let mut request = json!({"statements": [
            {"sql": insert, "params": [question.id, question.body]},
            {"sql": format!("ACK {schema}.work GROUP 'workers' LEASE $1"), "params": [lease]},
        ]});
        if wants_next {
            request["next"] = json!({"lease_seconds": LEASE_SECONDS, "payload_format": "json"});
        }
        let committed: Committed = self.post(paths::SQL, &request).await?;
        Ok(committed.next.and_then(Delivery::leased))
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
