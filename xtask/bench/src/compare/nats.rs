//! Measures three NATS servers with a JetStream stream, which is stored on all of them.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use tokio::process::Command;

use super::nats_client::Connection;
use super::programs;
use super::results::{Operation, Results};
use crate::bodies;
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::servers::{Servers, free_addresses};
use crate::step::{self, Caller};
use crate::usage::Process;

const PROGRAM: &str = "nats-server";
const SERVERS: usize = 3;
/// Name of the stream and of its subject.
const STREAM: &str = "rows";
/// Makes a server sync each message before it confirms it. Versions before 2.10 lack the setting
/// and sync every two minutes.
const SYNC: &str = "sync_interval: always";

/// Returns the reason why NATS cannot be measured, or none.
pub fn missing() -> Option<String> {
    let installed = programs::find(PROGRAM).is_some();
    (!installed).then(|| "NATS is not installed (Debian's package nats-server)".into())
}

/// Starts three servers and writes to a stream, at its leader.
pub async fn measure(servers: &mut Servers, results: &mut Results) -> Result<(), BenchError> {
    let started = start(servers).await?;
    let clients = &started.clients;
    let (leader, version) = servers
        .wait_for("the stream had a leader", async || create(clients).await)
        .await?;
    let (name, settings) = if started.synced {
        ("NATS", "`num_replicas: 3`, `sync_interval: always`")
    } else {
        (
            "NATS, not synced",
            "`num_replicas: 3`. This version cannot sync each message.",
        )
    };
    results.describe("NATS JetStream", &version, settings);

    let processes = [vec![Process::own()], servers.processes()].concat();
    let texts: Arc<[Bytes]> = bodies::rows()
        .into_iter()
        .map(|row| row.msg.into())
        .collect();
    for clients in results.steps.clients.clone() {
        let mut callers = Vec::new();
        for number in 0..clients as usize {
            let connection = Connection::open(leader).await;
            callers.push(Publisher {
                connection: connection.map_err(BenchError::of(name))?,
                texts: Arc::clone(&texts),
                // Start each client with another text, so that they do not send the same one at the
                // same time.
                next: number.wrapping_mul(37) % texts.len(),
            });
        }
        let measured = step::run(callers, results.steps.length(), &processes).await?;
        results.add(Operation::Write, name, clients, &measured)?;
    }
    Ok(())
}

struct Started {
    /// Addresses for clients.
    clients: Vec<SocketAddr>,
    /// True if the servers sync each message to disk before they confirm it.
    synced: bool,
}

async fn start(servers: &mut Servers) -> Result<Started, BenchError> {
    let program = programs::find(PROGRAM);
    let program = program.ok_or_else(|| BenchError::Usage(missing().unwrap_or_default()))?;
    let addresses = free_addresses(2 * SERVERS)?;
    let (clients, routes) = addresses.split_at(SERVERS);
    let mut synced = true;
    for number in 0..SERVERS {
        let name = name(number);
        let path = servers.directory().join(format!("{name}.conf"));
        let data = servers.directory().join(&name);
        let write = |sync: &str| {
            let text = configuration(&name, clients[number], routes[number], routes, &data, sync);
            fs::write(&path, text).map_err(BenchError::at(&path))
        };
        write(SYNC)?;
        // `-t` only checks the configuration.
        let check = programs::run(Command::new(&program).arg("-t").arg("-c").arg(&path)).await;
        if check.is_err() {
            synced = false;
            write("")?;
        }
        servers.spawn(&name, Command::new(&program).arg("-c").arg(&path))?;
    }
    Ok(Started {
        clients: clients.to_vec(),
        synced,
    })
}

fn name(number: usize) -> String {
    format!("node-{}", number + 1)
}

fn configuration(
    name: &str,
    client: SocketAddr,
    route: SocketAddr,
    routes: &[SocketAddr],
    data: &Path,
    sync: &str,
) -> String {
    let routes: Vec<String> = routes
        .iter()
        .map(|route| format!("\"nats://{route}\""))
        .collect();
    format!(
        "server_name: \"{name}\"\n\
         listen: \"{client}\"\n\
         jetstream {{\n  store_dir: \"{}\"\n  {sync}\n}}\n\
         cluster {{\n  name: \"bench\"\n  listen: \"{route}\"\n  routes: [{}]\n}}\n",
        data.display(),
        routes.join(", ")
    )
}

/// Creates the stream, unless it exists. Returns the address of its leader, and the version.
async fn create(clients: &[SocketAddr]) -> Option<(SocketAddr, String)> {
    let mut connection = Connection::open(clients[0]).await.ok()?;
    let subject = format!("$JS.API.STREAM.CREATE.{STREAM}");
    let configuration = json!({"name": STREAM, "num_replicas": SERVERS}).to_string();
    let stream = connection.request(&subject, configuration.as_bytes()).await;
    let leader = &stream.ok()?["cluster"]["leader"];
    let number = (0..SERVERS).find(|&number| *leader == name(number))?;
    Some((clients[number], connection.version))
}

/// Publishes texts and waits until a majority has stored each.
struct Publisher {
    connection: Connection,
    texts: Arc<[Bytes]>,
    next: usize,
}

impl Caller for Publisher {
    async fn call(&mut self) -> Result<(), Failure> {
        let text = &self.texts[self.next];
        self.next = (self.next + 1) % self.texts.len();
        match self.connection.request(STREAM, text).await {
            Ok(stored) if stored["seq"].as_u64().is_some_and(|seq| seq > 0) => Ok(()),
            Ok(refused) => Err(Failure::of_peer(refused["error"].to_string())),
            Err(error) => Err(Failure::of_peer(error.to_string())),
        }
    }
}
