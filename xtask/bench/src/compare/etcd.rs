//! Measures three members of etcd with default settings.
//!
//! This file defines the few protobuf messages that it needs. The crate `etcd-client` has them too,
//! but generates them with the program `protoc`, which every build would then need.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use prost::Message;
use tokio::process::Command;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};
use tonic_prost::ProstCodec;

use super::programs;
use super::results::{Operation, Results};
use crate::bodies::{self, Numbers};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::servers::{Servers, free_addresses};
use crate::step::{self, Caller};
use crate::usage::Process;

/// Name of the system in results, and of its program.
const NAME: &str = "etcd";
const MEMBERS: usize = 3;
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// Returns the reason why etcd cannot be measured, or none.
pub fn missing() -> Option<String> {
    let installed = programs::find(NAME).is_some();
    (!installed).then(|| "etcd is not installed (Debian's package etcd-server)".into())
}

/// Starts three members and runs all steps at the leader.
pub async fn measure(servers: &mut Servers, results: &mut Results) -> Result<(), BenchError> {
    let urls = start(servers)?;
    let (leader, version) = servers
        .wait_for("there was a leader", async || leader(&urls).await)
        .await?;
    results.describe(NAME, &version, "Default settings.");
    let processes = [vec![Process::own()], servers.processes()].concat();
    let length = results.steps.length();

    let values: Arc<[Bytes]> = bodies::rows()
        .into_iter()
        .map(|row| row.msg.into())
        .collect();
    let written = Arc::new(AtomicU64::new(0));
    for clients in results.steps.clients.clone() {
        let mut callers = Vec::new();
        for _ in 0..clients {
            callers.push(Puts {
                member: Member::connect(&leader).await?,
                values: Arc::clone(&values),
                written: Arc::clone(&written),
            });
        }
        let measured = step::run(callers, length, &processes).await?;
        results.add(Operation::Write, NAME, clients, &measured)?;
    }
    let keys = written.load(Ordering::Relaxed);
    for clients in results.steps.clients.clone() {
        let mut callers = Vec::new();
        for client in 0..clients {
            callers.push(Gets {
                member: Member::connect(&leader).await?,
                keys,
                numbers: Numbers::new(u64::from(client)),
            });
        }
        let measured = step::run(callers, length, &processes).await?;
        results.add(Operation::Read, NAME, clients, &measured)?;
    }
    Ok(())
}

/// Starts the members and returns their URLs for clients.
fn start(servers: &mut Servers) -> Result<Vec<String>, BenchError> {
    let program = programs::find(NAME).ok_or_else(|| BenchError::Usage("no etcd".into()))?;
    let addresses = free_addresses(2 * MEMBERS)?;
    let urls: Vec<String> = addresses
        .iter()
        .map(|address| format!("http://{address}"))
        .collect();
    let (clients, peers) = urls.split_at(MEMBERS);
    let name = |number: usize| format!("node-{}", number + 1);
    let members = peers.iter().enumerate();
    let members: Vec<String> = members
        .map(|(number, peer)| format!("{}={peer}", name(number)))
        .collect();
    for number in 0..MEMBERS {
        let name = name(number);
        let mut command = Command::new(&program);
        command
            .args(["--name", &name])
            .arg("--data-dir")
            .arg(servers.directory().join(&name))
            .args(["--listen-client-urls", &clients[number]])
            .args(["--advertise-client-urls", &clients[number]])
            .args(["--listen-peer-urls", &peers[number]])
            .args(["--initial-advertise-peer-urls", &peers[number]])
            .args(["--initial-cluster", &members.join(",")]);
        servers.spawn(&name, &mut command)?;
    }
    Ok(clients.to_vec())
}

/// Returns the URL of the leader and its version.
async fn leader(urls: &[String]) -> Option<(String, String)> {
    for url in urls {
        let mut member = Member::connect(url).await.ok()?;
        let status: StatusResponse = member.call(STATUS, StatusRequest {}).await.ok()?;
        if status.leader != 0 && status.leader == status.header?.member_id {
            return Some((url.clone(), status.version));
        }
    }
    None
}

/// Writes texts under new keys.
struct Puts {
    member: Member,
    values: Arc<[Bytes]>,
    /// Number of keys that all clients together have written. It is also the number of the next
    /// key.
    written: Arc<AtomicU64>,
}

impl Caller for Puts {
    async fn call(&mut self) -> Result<(), Failure> {
        let number = self.written.fetch_add(1, Ordering::Relaxed);
        let value = &self.values[number as usize % self.values.len()];
        let request = PutRequest {
            key: key(number),
            value: value.clone(),
        };
        let PutResponse {} = self.member.call(PUT, request).await.map_err(failure)?;
        Ok(())
    }
}

/// Reads random keys.
struct Gets {
    member: Member,
    /// Number of existing keys.
    keys: u64,
    numbers: Numbers,
}

impl Caller for Gets {
    async fn call(&mut self) -> Result<(), Failure> {
        let request = RangeRequest {
            key: key(self.numbers.next() % self.keys),
        };
        let found = self.member.call(RANGE, request).await;
        let found: RangeResponse = found.map_err(failure)?;
        match &found.kvs[..] {
            [pair] if !pair.value.is_empty() => Ok(()),
            _ => Err(Failure::WRONG_ANSWER),
        }
    }
}

fn key(number: u64) -> Bytes {
    format!("rows/{number:012}").into()
}

fn failure(status: Status) -> Failure {
    Failure::of_peer(status.message())
}

/// A connection to one member.
struct Member(Grpc<Channel>);

impl Member {
    async fn connect(url: &str) -> Result<Member, BenchError> {
        let endpoint = Endpoint::from_shared(url.to_owned()).map_err(BenchError::of(NAME))?;
        let channel = endpoint.connect().await.map_err(BenchError::of(NAME))?;
        Ok(Member(Grpc::new(channel)))
    }

    async fn call<Q, A>(&mut self, path: &'static str, request: Q) -> Result<A, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let ready = self.0.ready().await;
        ready.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        let codec = ProstCodec::<Q, A>::default();
        let response = self.0.unary(Request::new(request), path, codec).await?;
        Ok(response.into_inner())
    }
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct StatusRequest {}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(string, tag = "2")]
    version: String,
    /// Id of the leader, or 0 if there is none.
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    /// Id of the member that responds.
    #[prost(uint64, tag = "2")]
    member_id: u64,
}
