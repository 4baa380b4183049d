//! Downloads of files. A client can ask for a part of a file, and whether a file that it has is
//! still the same (RFC 9110, sections 13 and 14).

use std::fmt::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use api::headers;
use axum::body::{Body, Bytes};
use axum::extract::rejection::PathRejection;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use futures::{Stream, StreamExt};
use http_range_header::{RangeUnsatisfiableError, parse_range_header};
use service::capacity::slots::Slot;
use service::files::{DOWNLOAD, Download, DownloadRequest};
use service::requests::admission::Credential;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use types::file::hex;
use types::limits::{FILE_CHUNK_BYTES, RESULT_STALL_MAX_MS};
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use super::front::{Edge, Front};
use super::routes::{Parameters, bad_url};
use super::unsent::counted_events;
use crate::limits::DOWNLOAD_PIECE_BYTES;

/// The variable parts of the path: namespace, table, `sub` and `id`.
type Named = Result<Path<(String, String, String, String)>, PathRejection>;

/// Handles `GET /v1/files/…`.
pub async fn download(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    named: Named,
    query: Parameters,
    headers: HeaderMap,
) -> Response {
    let incoming = Incoming {
        operation: DOWNLOAD,
        headers,
        peer,
    };
    let mut pairs = query.iter().flat_map(|query| &query.0);
    let ticket = pairs.find(|(name, _)| name == "ticket");
    let ticket = ticket.map(|(_, ticket)| ticket.clone());
    let request = request(named, query);
    let ticket = match (ticket.as_deref(), &request) {
        (None, _) => None,
        (Some(ticket), Ok(request)) => Some(Credential::FileTicket(ticket, request.address())),
        // A ticket cannot be checked without its file.
        (Some(_), Err(error)) => return front.refuse(error, DOWNLOAD.error_shape()),
    };
    let opened = front.open_with_ticket(&incoming, ticket, |edge, call, mut slot| {
        let headers = &incoming.headers;
        async move {
            // An error in the request is reported only after the caller has been authenticated.
            let request = request?;
            let file = edge.dispatcher.open(*call, request).await?;
            let size = usize::try_from(file.record().size).unwrap_or(usize::MAX);
            slot.hold_file(size.min(FILE_CHUNK_BYTES))?;
            let index = file.index();
            let mut response = send(file, headers, slot, &edge).await?;
            let map = response.headers_mut();
            map.insert(headers::NODE, HeaderValue::from(edge.node_id));
            map.insert(headers::INDEX, HeaderValue::from(index));
            Ok(response)
        }
    });
    opened.await
}

fn request(named: Named, query: Parameters) -> Result<DownloadRequest> {
    let Path((namespace, table, sub, id)) = named.map_err(|rejection| bad_url(&rejection))?;
    let mut request = DownloadRequest {
        namespace,
        table,
        sub,
        id,
        user_id: None,
    };
    for (name, value) in query.map_err(|rejection| bad_url(&rejection))?.0 {
        match name.as_str() {
            "user_id" => request.user_id = Some(value),
            "ticket" => {}
            _ => {
                let message = format!("unknown query parameter {name:?}");
                return Err(Error::new(ErrorCode::InvalidInput, message));
            }
        }
    }
    Ok(request)
}

/// The part of a file that a response contains.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Whole,
    /// These bytes.
    Range(Range<u64>),
    /// Nothing: the client has the file.
    Unchanged,
    /// Nothing: the requested range begins after the end of the file.
    OutOfRange,
}

/// Returns the response with the part that the client asks for. It keeps `slot` until the
/// connection has the last byte.
async fn send(file: Download, asked: &HeaderMap, slot: Slot, edge: &Edge) -> Result<Response> {
    let record = file.record();
    let (size, etag) = (record.size, format!("\"{}\"", hex(&record.sha256)));
    let disposition = format!("inline; filename*=UTF-8''{}", encoded(&record.name));
    let part = part(asked, size, &etag);
    let mut headers = vec![
        (header::CONTENT_TYPE, record.mime.clone()),
        (header::CONTENT_DISPOSITION, disposition),
        (header::ETAG, etag),
        (header::ACCEPT_RANGES, "bytes".to_owned()),
        // Caches must ask again, because the caller may have lost the right to read the row.
        (header::CACHE_CONTROL, "private, no-cache".to_owned()),
        // A browser must not run a file as a page of this server.
        (header::CONTENT_SECURITY_POLICY, "sandbox".to_owned()),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".to_owned()),
        // The URL can contain a ticket.
        (header::REFERRER_POLICY, "no-referrer".to_owned()),
    ];
    let (status, range) = match part {
        Part::Whole => (StatusCode::OK, 0..size),
        Part::Range(range) => {
            let shown = format!("bytes {}-{}/{size}", range.start, range.end - 1);
            headers.push((header::CONTENT_RANGE, shown));
            (StatusCode::PARTIAL_CONTENT, range)
        }
        Part::Unchanged => return Ok(response(StatusCode::NOT_MODIFIED, headers, Body::empty())),
        Part::OutOfRange => {
            headers.push((header::CONTENT_RANGE, format!("bytes */{size}")));
            let status = StatusCode::RANGE_NOT_SATISFIABLE;
            return Ok(response(status, headers, Body::empty()));
        }
    };
    let length = (range.end - range.start).to_string();
    headers.push((header::CONTENT_LENGTH, length));
    let (content, user) = (file.read(range).await?, slot.user().to_owned());
    let (sender, pieces) = mpsc::channel(1);
    let locked_out = edge.dispatcher.until_locked_out(&user);
    // The body is not polled while its client reads nothing, so it could not end itself then.
    tokio::spawn(async move {
        let sent = tokio::select! {
            biased;
            error = locked_out => Err(error),
            () = sender.closed() => Ok(()),
            sent = pass_on(content, &sender, slot) => sent,
        };
        if let Err(error) = sent {
            tracing::warn!(%error, "download interrupted");
            // Without the error, the body would end as if it were complete.
            drop(sender.send(Err(error)).await);
        }
    });
    let body = Body::from_stream(ReceiverStream::new(pieces));
    Ok(response(status, headers, counted_events(body, edge, user)))
}

/// Gives the connection copies of small pieces, so that it keeps no chunk in memory.
async fn pass_on(
    content: impl Stream<Item = Result<Bytes>>,
    body: &mpsc::Sender<Result<Bytes>>,
    slot: Slot,
) -> Result<()> {
    let pace = slot.pace(Duration::from_millis(RESULT_STALL_MAX_MS));
    let mut content = pin!(content);
    while let Some(chunk) = content.next().await {
        for piece in chunk?.chunks(DOWNLOAD_PIECE_BYTES) {
            let Ok(room) = pace.wait_for(body.reserve()).await? else {
                return Ok(());
            };
            room.send(Ok(Bytes::copy_from_slice(piece)));
            pace.moved(piece.len());
        }
    }
    Ok(())
}

fn response(status: StatusCode, headers: Vec<(HeaderName, String)>, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in headers {
        // Leave out a media type with characters that a header cannot contain. All other values are
        // valid.
        if let Ok(value) = HeaderValue::from_str(&value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

/// Returns the part of a file that a request asks for. A malformed range, or several of them, mean
/// the whole file.
fn part(asked: &HeaderMap, size: u64, etag: &str) -> Part {
    let text = |name: HeaderName| asked.get(name).and_then(|value| value.to_str().ok());
    let is_same = |known: &str| {
        let known = known.trim();
        known == "*" || known.strip_prefix("W/").unwrap_or(known) == etag
    };
    if text(header::IF_NONE_MATCH).is_some_and(|known| known.split(',').any(is_same)) {
        return Part::Unchanged;
    }
    let is_older = text(header::IF_RANGE).is_some_and(|known| known != etag);
    let Some(Ok(ranges)) = text(header::RANGE).map(parse_range_header) else {
        return Part::Whole;
    };
    if is_older {
        return Part::Whole;
    }
    match ranges.validate(size).as_deref() {
        Ok([range]) => Part::Range(*range.start()..*range.end() + 1),
        Err(RangeUnsatisfiableError::Unsatisfiable) => Part::OutOfRange,
        _ => Part::Whole,
    }
}

/// Encodes a file name for a header (RFC 8187).
fn encoded(name: &str) -> String {
    let mut encoded = String::with_capacity(name.len());
    for byte in name.bytes() {
        if byte.is_ascii_alphanumeric() || b"!#$&+-.^_`|~".contains(&byte) {
            encoded.push(char::from(byte));
        } else if write!(encoded, "%{byte:02X}").is_err() {
            unreachable!("writing to a String cannot fail");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    const ETAG: &str = "\"ab12\"";

    fn asked(headers: &[(HeaderName, &'static str)]) -> Part {
        let headers = headers.iter().cloned();
        let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
        let headers: HeaderMap = headers.collect();
        part(&headers, 100, ETAG)
    }

    #[test]
    fn a_range_selects_a_part() {
        let range = |range| asked(&[(header::RANGE, range)]);
        assert_eq!(asked(&[]), Part::Whole);
        assert_eq!(range("bytes=0-0"), Part::Range(0..1));
        assert_eq!(range("bytes=90-200"), Part::Range(90..100));
        assert_eq!(range("bytes=-7"), Part::Range(93..100));
        assert_eq!(range("bytes=100-"), Part::OutOfRange);
        for whole in ["bytes=0-1, 5-6", "bytes=5-1", "rows=1-2", "bytes="] {
            assert_eq!(range(whole), Part::Whole, "{whole}");
        }
    }

    #[test]
    fn a_client_that_has_the_file_gets_nothing() {
        for known in [ETAG, "W/\"ab12\"", "\"other\", \"ab12\"", "*"] {
            let part = asked(&[(header::IF_NONE_MATCH, known)]);
            assert_eq!(part, Part::Unchanged, "{known}");
        }
        assert_eq!(asked(&[(header::IF_NONE_MATCH, "\"cd\"")]), Part::Whole);
    }

    #[test]
    fn a_range_of_another_file_is_ignored() {
        let of = |known| asked(&[(header::RANGE, "bytes=1-2"), (header::IF_RANGE, known)]);
        assert_eq!(of(ETAG), Part::Range(1..3));
        assert_eq!(of("\"other\""), Part::Whole);
    }

    #[test]
    fn every_file_name_fits_a_header() {
        let name = encoded("a \"b\"\r\né.png");
        assert_eq!(name, "a%20%22b%22%0D%0A%C3%A9.png");
    }
}
