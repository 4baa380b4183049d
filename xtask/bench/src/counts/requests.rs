//! The requests whose work is counted.

use std::ops::Range;

use api::{headers, paths};
use futures::future::try_join_all;
use hyper::Uri;
use serde_json::{Value, json};

use crate::compare::session::Server;
use crate::error::BenchError;
use crate::requests::Endpoint;

/// Creates what all requests need.
pub const SETUP: &str = "CREATE NAMESPACE b;
    CREATE USER TABLE b.m (id TEXT PRIMARY KEY, author TEXT NOT NULL, msg TEXT NOT NULL,
        created TIMESTAMP NOT NULL DEFAULT NOW());
    CREATE TOPIC b.t; ALTER TOPIC b.t ADD SOURCE b.m ON INSERT;
    CREATE USER TABLE b.answers (id TEXT PRIMARY KEY, msg TEXT NOT NULL);
    CREATE USER ann WITH PASSWORD 'a password for counting'";
/// The name and the password of that user.
pub const USER: (&str, &str) = ("ann", "a password for counting");

const INSERT: &str = "INSERT INTO b.m (id, author, msg) VALUES ($1, 'user', $2)";
const SELECT: &str = "SELECT * FROM b.m WHERE id = $1";
const TEXT_BYTES: usize = 200;

/// A request over HTTP.
pub struct Request {
    path: &'static str,
    body: Value,
    idempotency_key: Option<String>,
}

impl Request {
    fn new(path: &'static str, body: Value) -> Request {
        Request {
            path,
            body,
            idempotency_key: None,
        }
    }

    /// Returns the same request with an idempotency key, as the SDKs send their writes.
    pub fn with_key(self, key: String) -> Request {
        Request {
            idempotency_key: Some(key),
            ..self
        }
    }
}

fn id(number: usize) -> String {
    format!("{number:08}")
}

fn text() -> String {
    "x".repeat(TEXT_BYTES)
}

/// Inserts a row, which sends a message.
pub fn insert(number: usize) -> Request {
    Request::new(
        paths::SQL,
        json!({"sql": INSERT, "params": [id(number), text()]}),
    )
}

/// Reads a row by its key.
pub fn select(number: usize) -> Request {
    Request::new(paths::SQL, json!({"sql": SELECT, "params": [id(number)]}))
}

/// Reads the first messages, or leases the next ones of a group.
pub fn consume(group: Option<&str>, limit: usize) -> Request {
    let lease_seconds = group.map(|_| 600);
    let body = json!({
        "topic_id": "b.t", "group_id": group, "start": "Earliest", "limit": limit,
        "lease_seconds": lease_seconds,
    });
    Request::new(paths::TOPICS_CONSUME, body)
}

/// Acknowledges the messages in the response to [`consume`].
pub fn acknowledge(group: &str, leased: &Value) -> Request {
    let body = json!({"topic_id": "b.t", "group_id": group, "lease_id": leased["lease_id"]});
    Request::new(paths::TOPICS_ACK, body)
}

/// Stores a step of a leased message.
pub fn step(group: &str, leased: &Value) -> Request {
    let sql = format!("STEP b.t GROUP '{group}' LEASE $1 NAME 'ask' RESULT $2");
    let params = json!([leased["lease_id"], json!(text()).to_string()]);
    let body = json!({"statements": [{"sql": sql, "params": params}]});
    Request::new(paths::SQL, body).with_key(format!("step {}", leased["lease_id"]))
}

/// Ends the job of a leased message as a worker does: writes its answer, acknowledges it, and
/// leases the next message.
pub fn answer(group: &str, leased: &Value) -> Request {
    let lease = &leased["lease_id"];
    let statements = json!([
        {"sql": "INSERT INTO b.answers (id, msg) VALUES ($1, $2)", "params": [lease, text()]},
        {"sql": format!("ACK b.t GROUP '{group}' LEASE $1"), "params": [lease]},
    ]);
    let body = json!({"statements": statements, "next": {"limit": 1, "payload_format": "json"}});
    Request::new(paths::SQL, body).with_key(format!("answer {lease}"))
}

/// Sends requests over this many connections, and returns their responses in any order.
pub async fn send(
    to: &Endpoint,
    requests: &[Request],
    clients: usize,
) -> Result<Vec<Value>, BenchError> {
    let client = async |first: usize| {
        let (mut connection, mut responses) = (to.connect().await?, Vec::new());
        for request in requests.iter().skip(first).step_by(clients) {
            let mut http = to.template.with(request.body.to_string().into());
            *http.uri_mut() = Uri::from_static(request.path);
            if let Some(key) = &request.idempotency_key {
                let key = key.parse().map_err(BenchError::of("HTTP"))?;
                http.headers_mut().insert(headers::IDEMPOTENCY_KEY, key);
            }
            let reply = connection
                .send(http)
                .await
                .map_err(BenchError::of("HTTP"))?;
            let request = request.path;
            if reply.status != 200 {
                let code = String::from_utf8_lossy(&reply.body).into_owned();
                return Err(BenchError::Refused { request, code });
            }
            let response = serde_json::from_slice(&reply.body);
            responses.push(response.map_err(|source| BenchError::Unreadable { request, source })?);
        }
        Ok(responses)
    };
    Ok(try_join_all((0..clients).map(client)).await?.concat())
}

/// Connections of PostgreSQL's protocol, with their prepared INSERT and SELECT.
pub struct Sessions(Vec<(tokio_postgres::Client, [tokio_postgres::Statement; 2])>);

impl Sessions {
    /// Opens connections.
    pub async fn open(server: &Server, count: usize) -> Result<Sessions, BenchError> {
        let mut sessions = Vec::new();
        for _ in 0..count {
            let client = server.connect().await?;
            let prepared = tokio::try_join!(client.prepare(INSERT), client.prepare(SELECT));
            sessions.push((client, prepared.map_err(BenchError::of("Duet"))?.into()));
        }
        Ok(Sessions(sessions))
    }

    /// Inserts these rows, or reads them if `reads` is true.
    pub async fn run(&self, rows: Range<usize>, reads: bool) -> Result<(), BenchError> {
        let session = async |first: usize| {
            let (client, [insert, select]) = &self.0[first];
            for number in rows.clone().skip(first).step_by(self.0.len()) {
                match reads {
                    true => drop(client.query_one(select, &[&id(number)]).await?),
                    false => drop(client.execute(insert, &[&id(number), &text()]).await?),
                }
            }
            Ok::<(), tokio_postgres::Error>(())
        };
        let all = try_join_all((0..self.0.len()).map(session)).await;
        all.map(drop).map_err(BenchError::of("Duet"))
    }
}
