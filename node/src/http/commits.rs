//! Serves the commits that a worker sends together, each as an SQL request of its own, and sends
//! each outcome as soon as it is known (docs/adr/0085).

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use api::headers;
use api::sql::RowFormat;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use service::capacity::slots::Slot;
use service::requests::call::{Call, Reply};
use service::requests::handler::{Handler, OpensStream};
use service::requests::operation::ErrorShape;
use service::sql::{Commits, Sql};
use tokio::task::JoinSet;
use types::Result;
use types::trace::TraceParent;

use super::call::Incoming;
use super::front::{Content, Edge, Front};
use super::unsent::counted;
use crate::limits::COMMITS_CHUNK_BYTES;

type Pieces = BoxStream<'static, Result<Bytes, axum::Error>>;

/// The request that has carried the commits.
struct Carrier {
    front: Front,
    edge: Arc<Edge>,
    incoming: Arc<Incoming>,
    /// Counts the memory of all their bodies.
    slot: Slot,
}

/// Handles `POST /v1/api/sql/commits`.
pub async fn commits(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let incoming = Arc::new(Incoming {
        operation: Commits::OPERATION,
        headers,
        peer,
    });
    let content = Content::Stream(body);
    let opened = front.open_stream_of(&incoming, None, content, |edge, call, slot| {
        let carrier = Arc::new(Carrier {
            front: front.clone(),
            edge,
            incoming: Arc::clone(&incoming),
            slot,
        });
        carrier.start(*call)
    });
    opened.await
}

impl Carrier {
    /// Starts all commits. They are given up when the response is dropped.
    async fn start(self: Arc<Self>, shared: Call) -> Result<Response> {
        let (caller, deadline) = (shared.caller.clone(), shared.deadline.at());
        let commits = self.edge.dispatcher.open(shared, Commits).await?;
        let mut running = JoinSet::new();
        for (number, commit) in commits.into_iter().enumerate() {
            let body = Bytes::from(String::from(Box::<str>::from(commit.request)));
            let call = Call {
                operation: Sql::OPERATION,
                caller: caller.clone(),
                idempotency_key: Some(commit.idempotency_key),
                traceparent: commit.traceparent.as_deref().and_then(TraceParent::parse),
                ..self.incoming.call(body, deadline)?
            };
            running.spawn(Arc::clone(&self).serve(number, call));
        }
        // A commit that has panicked gets no line, so its worker repeats it.
        let ended = stream::poll_fn(move |context| running.poll_join_next(context));
        let lines = ended.filter_map(|task| ready(task.ok()));
        let mut response = Response::new(joined(lines.flat_map(|(line, _slot)| line).boxed()));
        let kind = HeaderValue::from_static(RowFormat::Ndjson.media_type());
        let map = response.headers_mut();
        map.insert(header::CONTENT_TYPE, kind);
        map.insert(headers::NODE, HeaderValue::from(self.edge.node_id));
        Ok(response)
    }

    /// Returns the line of a commit, and its slot, which limits the lines that nobody reads.
    async fn serve(self: Arc<Self>, number: usize, call: Call) -> (Pieces, Option<Slot>) {
        let (began, user) = (Instant::now(), self.slot.user());
        let slot = self.front.admission().slots().of_user(user);
        let reply = match &slot {
            Ok(_) => self.edge.dispatcher.serve(call).await,
            Err(error) => Reply::error(error, ErrorShape::Sql, 0.0),
        };
        let response = counted(reply, &self.incoming, &self.edge, user);
        let (counters, status) = (self.front.counters(), response.status().as_u16());
        counters.request(Sql::OPERATION, status, began.elapsed());
        (line(number, response), slot.ok())
    }
}

/// Returns the response to a commit as one line of JSON.
fn line(number: usize, response: Response) -> Pieces {
    let field = |name: &str, header: &str| {
        let value = response.headers().get(header)?.to_str().ok()?;
        Some(format!(r#""{name}":{value},"#))
    };
    let start = format!(
        r#"{{"commit":{number},"status":{},{}{}"response":"#,
        response.status().as_u16(),
        field("index", headers::INDEX).unwrap_or_default(),
        field("retry_after", headers::RETRY_AFTER).unwrap_or_default(),
    );
    // The payload of a message can have line breaks between its values.
    let unbroken = |piece: Bytes| -> Bytes {
        let bytes = piece.iter().copied();
        bytes
            .filter(|byte| !matches!(byte, b'\n' | b'\r'))
            .collect()
    };
    stream::iter([Ok(Bytes::from(start))])
        .chain(response.into_body().into_data_stream().map_ok(unbroken))
        .chain(stream::iter([Ok(Bytes::from_static(b"}\n"))]))
        .boxed()
}

/// Sends the pieces that are ready as one chunk, because each chunk costs the worker time.
fn joined(pieces: Pieces) -> Body {
    let mut pieces = pieces.fuse();
    Body::from_stream(stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        while chunk.len() < COMMITS_CHUNK_BYTES {
            match pieces.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(piece))) => chunk.extend_from_slice(&piece),
                Poll::Ready(None) | Poll::Pending if !chunk.is_empty() => break,
                other => return other,
            }
        }
        Poll::Ready(Some(Ok(Bytes::from(chunk))))
    }))
}
