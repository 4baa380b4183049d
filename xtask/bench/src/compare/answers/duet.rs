//! The chat example in Duet. Each user has an API key, and follows `chat.tokens`.

use std::fs;
use std::path::Path;

use api::auth::NewKeyResponse;
use api::paths;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use super::step::{Chat, Subscriber};
use super::text::Piece;
use crate::args::Target;
use crate::connection::Template;
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::report::Printer;
use crate::requests::Endpoint;
use crate::workload::Bench;

/// Name of the system in results.
pub const NAME: &str = "Duet";
/// The example's directory in the checkout, and the files of its schema.
const EXAMPLE: &str = "examples/chat";
const SCHEMA: [&str; 3] = ["schema.sql", "rooms.sql", "limits.sql"];
/// The name and the password of the worker. As root's, the password need not be secret.
pub const WORKER: [&str; 2] = ["worker", "bench-worker-password"];
const ASK: &str =
    "INSERT INTO chat.messages (id, chat_id, author, body) VALUES ($1, $2, 'user', $3)";
const ANSWERS: &str = "SELECT body FROM chat.messages WHERE author = 'agent' ORDER BY id";

/// Three nodes with the schema of the example.
pub struct Duet(Bench);

impl Duet {
    /// Logs in and creates the schema and the worker's account.
    pub async fn prepare(target: Target, checkout: &Path) -> Result<Duet, BenchError> {
        let bench = Bench::log_in(target, Vec::new(), Printer { json: false }).await?;
        for file in SCHEMA {
            let path = checkout.join(EXAMPLE).join(file);
            let sql = fs::read_to_string(&path).map_err(BenchError::at(&path))?;
            bench.client.sql(sql).await?;
        }
        let [name, password] = WORKER;
        let create = format!("CREATE USER {name} WITH PASSWORD '{password}' ROLE service");
        bench.client.sql(create).await?;
        Ok(Duet(bench))
    }

    /// Returns the name and the version of the system.
    pub async fn version(&self) -> Result<String, BenchError> {
        let version = self.0.client.health().await?.body.version;
        Ok(format!("{NAME} {version}"))
    }
}

/// A user, with the node that gets their requests.
pub struct User {
    name: String,
    endpoint: Endpoint,
}

impl Chat for Duet {
    type User = User;
    type Subscriber = Events;

    async fn join(&self, name: String, number: usize) -> Result<(User, Events), BenchError> {
        let create = format!("CREATE USER {name} ROLE 'user'");
        self.0.client.sql(create).await?;
        let nodes = self.0.endpoints(paths::AUTH_KEYS)?;
        let node = &nodes[number % nodes.len()];
        let request = json!({"user": name, "name": "bench"});
        let NewKeyResponse { key, .. } = post(node, "a new key", request).await?;
        let template = Template::post(&node.address, paths::SQL, &key);
        let endpoint = Endpoint {
            address: node.address.clone(),
            template: template.map_err(BenchError::of(NAME))?,
        };
        let events = Events::open(&node.address, &key).await?;
        Ok((User { name, endpoint }, events))
    }

    async fn ask(&self, user: &User, id: &str, body: &str) -> Result<(), BenchError> {
        let chat = format!("{}-{id}", user.name);
        let request = json!({"sql": ASK, "params": [id, chat, body]});
        let _: IgnoredAny = post(&user.endpoint, "a question", request).await?;
        Ok(())
    }

    async fn answers(&self, user: &User) -> Result<Vec<String>, BenchError> {
        let response: Value = post(&user.endpoint, "the answers", json!({"sql": ANSWERS})).await?;
        let rows = response["results"][0]["rows"]
            .as_array()
            .into_iter()
            .flatten();
        let text = |row: &Value| row[0].as_str().unwrap_or_default().to_owned();
        Ok(rows.map(text).collect())
    }

    async fn log_position(&self) -> Result<u64, BenchError> {
        let members = self.0.client.cluster_status().await?.body.members;
        let indexes = members.iter().filter_map(|member| member.last_log_index);
        let missing = || BenchError::of(NAME)("the status has no index of the log");
        indexes.max().ok_or_else(missing)
    }
}

/// Sends a request on a new connection, because a node closes those that are idle.
async fn post<T: DeserializeOwned>(
    endpoint: &Endpoint,
    request: &'static str,
    body: Value,
) -> Result<T, BenchError> {
    let mut connection = endpoint.connect().await?;
    let reply = connection.send(endpoint.template.with(body.to_string().into()));
    let reply = reply.await.map_err(|source| endpoint.failed(source))?;
    if !reply.status.is_success() {
        let code = Failure::received(&reply).code.into();
        return Err(BenchError::Refused { request, code });
    }
    serde_json::from_slice(&reply.body).map_err(|source| BenchError::Unreadable { request, source })
}

/// A stream of server-sent events. A node sends whole events in each chunk of HTTP, so the sizes of
/// the chunks are lines of their own, which the reader skips.
pub struct Events {
    socket: BufReader<TcpStream>,
    line: String,
}

#[derive(Deserialize)]
struct Change {
    row: Piece,
}

impl Events {
    /// Follows the tokens of the user with this key, and waits for `ready`.
    async fn open(address: &str, key: &str) -> Result<Events, BenchError> {
        let path = paths::TABLE_STREAM.replace("{table}", "chat.tokens");
        let request = format!(
            "GET {path} HTTP/1.1\r\nHost: {address}\r\nAuthorization: Bearer {key}\r\n\r\n"
        );
        let mut socket = TcpStream::connect(address).await?;
        socket.write_all(request.as_bytes()).await?;
        let mut events = Events {
            socket: BufReader::new(socket),
            line: String::new(),
        };
        let status = events.line().await?;
        if !status.starts_with("HTTP/1.1 200") {
            return Err(refused(status));
        }
        while events.line().await? != "event: ready" {}
        Ok(events)
    }

    async fn line(&mut self) -> Result<&str, BenchError> {
        self.line.clear();
        if self.socket.read_line(&mut self.line).await? == 0 || self.line == "0\r\n" {
            return Err(refused("the stream has ended"));
        }
        if self.line == "event: error\n" {
            self.socket.read_line(&mut self.line).await?;
            return Err(refused(self.line.trim_end()));
        }
        Ok(self.line.trim_end())
    }
}

fn refused(code: &str) -> BenchError {
    BenchError::Refused {
        request: "a subscription",
        code: code.to_owned(),
    }
}

impl Subscriber for Events {
    async fn next(&mut self) -> Result<Vec<Piece>, BenchError> {
        while !matches!(self.line().await?, "event: insert" | "event: row") {}
        loop {
            if let Some(data) = self.line().await?.strip_prefix("data: ") {
                let change: Change = serde_json::from_str(data).map_err(BenchError::of(NAME))?;
                return Ok(vec![change.row]);
            }
        }
    }
}
