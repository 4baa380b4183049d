//! Sends the state or the log of a node to a client that makes a backup.

use std::convert::Infallible;
use std::net::SocketAddr;

use axum::body::Body;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use futures::StreamExt;
use service::backup::{BACKUP, BackupRequest, BackupStream};
use tokio_stream::wrappers::ReceiverStream;
use types::ids::LogIndex;
use types::{Error, ErrorCode, Result};
use wire::headers;

use super::call::Incoming;
use super::front::{Edge, Front};
use super::routes::{Parameters, bad_url};

/// Handles `GET /v1/api/cluster/backup`.
pub async fn backup(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    query: Parameters,
    headers: HeaderMap,
) -> Response {
    let incoming = Incoming {
        operation: BACKUP,
        headers,
        peer,
    };
    let opened = front.open_stream(&incoming, |edge, call, slot| async move {
        let request = BackupRequest {
            after: after(query)?,
        };
        let stream = edge.dispatcher.open(*call, request).await?;
        // Free the slot of the request. Backups have their own limit.
        drop(slot);
        Ok(response(stream, &edge))
    });
    opened.await
}

/// Returns the parameter `after`.
fn after(query: Parameters) -> Result<Option<LogIndex>> {
    let mut after = None;
    for (name, value) in query.map_err(|rejection| bad_url(&rejection))?.0 {
        let index = value.parse().ok().filter(|_| name == "after");
        after = Some(index.ok_or_else(|| {
            let message = format!("invalid query parameter {name}={value}; use after=INDEX");
            Error::new(ErrorCode::InvalidInput, message)
        })?);
    }
    Ok(after)
}

/// Returns the response. Its body ends early when the node stops.
fn response(stream: BackupStream, edge: &Edge) -> Response {
    let readiness = edge.readiness.clone();
    let stopping = async move { readiness.stopping().await };
    let body = ReceiverStream::new(stream.body)
        .map(Ok::<_, Infallible>)
        .take_until(stopping);
    let mut response = Response::new(Body::from_stream(body));
    let map = response.headers_mut();
    let kind = HeaderValue::from_static("application/octet-stream");
    map.insert(header::CONTENT_TYPE, kind);
    map.insert(headers::NODE, HeaderValue::from(edge.node_id));
    map.insert(headers::INDEX, HeaderValue::from(stream.log_index));
    response
}
