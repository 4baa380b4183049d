//! Measures a trivial HTTP server, which returns the same row for every SELECT. Its rate shows how
//! much of a read is HTTP.
//!
//! The server is a process of its own, as the nodes are. It uses hyper directly, and axum, which
//! serves the requests of Duet, is built on hyper. So this server is at least as fast as a trivial
//! handler of axum.

use std::net::SocketAddr;
use std::slice;

use api::headers::Consistency;
use api::{ResultSet, SqlResponse, paths};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use super::results::{Operation, Results};
use crate::bodies::{self, Bodies};
use crate::connection::{Connection, Template};
use crate::error::BenchError;
use crate::requests::Endpoint;
use crate::servers::{Servers, free_addresses};
use crate::usage::Process;
use crate::workload::point_select::select;

/// Name of the server in results.
const NAME: &str = "HTTP without a database";
/// Name of the process.
const PROCESS: &str = "http-handler";
/// Subcommand of this program that runs the server.
const COMMAND: &str = "handler";

/// Starts the server in another process and sends it the SELECTs in `bodies`.
pub async fn measure(
    servers: &mut Servers,
    bodies: &Bodies,
    results: &mut Results,
) -> Result<(), BenchError> {
    let address = free_addresses(1)?[0].to_string();
    let program = std::env::current_exe()?;
    servers.spawn(PROCESS, Command::new(program).args([COMMAND, &address]))?;
    let accepts = async || Connection::open(&address).await.ok();
    servers
        .wait_for("the HTTP handler accepted connections", accepts)
        .await?;

    let template = Template::post(&address, paths::SQL, "token");
    let endpoint = Endpoint {
        template: template.map_err(|error| BenchError::Usage(format!("{address}: {error}")))?,
        address,
    };
    // The idle nodes of Duet are still running, but do not belong to this server.
    let mut processes = servers.processes();
    processes.retain(|process| process.name == PROCESS);
    processes.push(Process::own());
    for clients in results.steps.clients.clone() {
        let (server, length) = (slice::from_ref(&endpoint), results.steps.length());
        let consistency = Consistency::Local;
        let measured = select(&processes, bodies, server, consistency, clients, length).await?;
        results.add(Operation::Read, NAME, clients, &measured)?;
    }
    Ok(())
}

/// Runs the server until the process ends.
pub async fn serve(listen: SocketAddr) -> Result<(), BenchError> {
    let listener = TcpListener::bind(listen).await?;
    let answer = answer();
    loop {
        let (stream, _) = listener.accept().await?;
        tokio::spawn(serve_connection(stream, answer.clone()));
    }
}

/// Answers all requests of a client. An error means that the client has disconnected.
async fn serve_connection(stream: TcpStream, answer: Bytes) -> Result<(), BenchError> {
    stream.set_nodelay(true)?;
    let respond = service_fn(move |request: Request<Incoming>| {
        let answer = answer.clone();
        async move {
            request.into_body().collect().await?;
            let mut response = Response::new(Full::new(answer));
            let json = HeaderValue::from_static("application/json");
            response.headers_mut().insert(CONTENT_TYPE, json);
            Ok::<_, hyper::Error>(response)
        }
    });
    let connection = http1::Builder::new().serve_connection(TokioIo::new(stream), respond);
    connection.await.map_err(BenchError::of(NAME))
}

/// Returns a response with one row, as Duet returns it for a SELECT by key.
fn answer() -> Bytes {
    let row = bodies::rows().swap_remove(0);
    let cells = vec![
        json!("01K00000000000000000000000"),
        json!(row.author),
        json!(row.msg),
        json!(row.n.to_string()),
        json!("2026-01-31T12:00:00.000000Z"),
    ];
    let result: ResultSet = ResultSet {
        rows: Some(vec![cells]),
        row_count: 1,
        ..ResultSet::default()
    };
    let response: SqlResponse = SqlResponse {
        status: api::sql::Status::Success,
        results: vec![result],
        took: 0.1,
        error: None,
        next: None,
    };
    let text = serde_json::to_vec(&response).expect("strings are JSON");
    text.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_request_gets_one_row() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            serve_connection(stream, answer()).await
        });
        let mut connection = Connection::open(&address).await.unwrap();
        let template = Template::post(&address, paths::SQL, "token").unwrap();
        for _ in 0..2 {
            let request = template.with(Bytes::from_static(b"{}"));
            let reply = connection.send(request).await.unwrap();
            assert_eq!(reply.status, 200);
            let response: SqlResponse = serde_json::from_slice(&reply.body).unwrap();
            assert_eq!(response.results[0].row_count, 1);
            assert_eq!(response.results[0].rows.as_ref().unwrap()[0].len(), 5);
        }
        drop(connection);
        server.await.unwrap().unwrap();
    }
}
