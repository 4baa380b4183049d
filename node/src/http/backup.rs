//! Sends the state or the log of a node to a client that makes a backup.

use std::convert::Infallible;
use std::net::SocketAddr;

use api::backup::KnownParts;
use api::headers;
use axum::body::Body;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::Response;
use futures::StreamExt;
use service::state::backup::{BACKUP, BackupRequest, BackupStream};
use tokio_stream::wrappers::ReceiverStream;
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use super::front::{Content, Edge, Front};
use super::routes::{Parameters, bad_url};

/// Handles `GET /v1/api/cluster/backup` and `POST /v1/api/cluster/backup/changes`.
pub async fn backup(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    query: Parameters,
    method: Method,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let incoming = Incoming {
        operation: BACKUP,
        headers,
        peer,
    };
    let content = Content::Stream(body);
    let opened = front.open_stream_of(&incoming, None, content, |edge, call, slot| async move {
        let mut request = request(query)?;
        if method == Method::POST {
            let KnownParts { known_parts } = call.json()?;
            request.known_parts.extend(known_parts);
        }
        let stream = edge.dispatcher.open(*call, request).await?;
        // Free the slot of the request. Backups have their own limit.
        drop(slot);
        Ok(response(stream, &edge))
    });
    opened.await
}

/// Reads the query parameters.
fn request(query: Parameters) -> Result<BackupRequest> {
    let mut request = BackupRequest::default();
    for (name, value) in query.map_err(|rejection| bad_url(&rejection))?.0 {
        match (name.as_str(), value.parse::<u64>()) {
            ("after", Ok(index)) => request.after = Some(index),
            ("max_rate_mib", Ok(rate)) => request.max_rate_mib = Some(rate),
            _ => {
                let message = format!(
                    "invalid query parameter {name}={value}; use after=INDEX or max_rate_mib=N"
                );
                return Err(Error::new(ErrorCode::InvalidInput, message));
            }
        }
    }
    Ok(request)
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
