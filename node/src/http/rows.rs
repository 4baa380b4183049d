//! Streams the result of a SQL statement, if the client asks for a format that allows it.
//!
//! HTTP has no status for an error that occurs after the first byte of a body. If a result is
//! incomplete, the node therefore breaks the connection, so that no client takes the result for
//! complete.

use std::time::Duration;

use api::headers;
use api::sql::RowFormat;
use axum::body::{Body, Bytes};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use futures::Stream;
use service::capacity::memory::Unsent;
use service::requests::call::Reply;
use service::requests::handler::Handler;
use service::requests::operation::ErrorShape;
use service::sql::{ResultPart, ResultStream, RowsRequest, Sql};
use service::upkeep::logged::logged;
use tokio::sync::{mpsc, oneshot};
use types::limits::RESULT_STALL_MAX_MS;
use types::{Error, ErrorCode};

use super::call::Incoming;
use super::front::{Content, Edge, Front};
use crate::limits::RESULT_STOPPING_MS;

/// Returns the format in which the client wants rows. None if it wants the usual JSON response.
pub fn format(incoming: &Incoming) -> Option<RowFormat> {
    match incoming.operation == Sql::OPERATION {
        true => preferred(&incoming.headers),
        false => None,
    }
}

/// Returns the best of the formats that the header `Accept` names (RFC 9110, section 12.5.1).
/// Wildcards and unknown formats stand for the usual JSON response.
fn preferred(headers: &HeaderMap) -> Option<RowFormat> {
    let (mut best, mut best_quality) = (None, 0.0);
    let accepted = headers.get_all(header::ACCEPT).iter();
    let accepted = accepted.filter_map(|value| value.to_str().ok());
    for range in accepted.flat_map(|value| value.split(',')) {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next().unwrap_or_default();
        let format = RowFormat::ALL
            .into_iter()
            .find(|format| name.eq_ignore_ascii_case(format.media_type()));
        if format.is_none() && !name.eq_ignore_ascii_case("application/json") {
            continue;
        }
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        let quality = quality.unwrap_or(1.0);
        // Of equally good formats, the first one wins.
        if quality > best_quality {
            (best, best_quality) = (format, quality);
        }
    }
    best
}

/// Runs the statement of a request, and returns the response in this format.
pub async fn answer(front: &Front, incoming: &Incoming, body: Body, format: RowFormat) -> Response {
    let content = Content::Stream(body);
    let opened = front.open_stream_of(incoming, None, content, |edge, call, slot| async move {
        let readiness = edge.readiness.clone();
        let stop = async move {
            readiness.stopping().await;
            tokio::time::sleep(Duration::from_millis(RESULT_STOPPING_MS)).await;
        };
        let stop = Box::pin(stop);
        let request = RowsRequest { format, stop };
        let result = edge.dispatcher.open(*call, request).await?;
        // Free the slot of the request. Streamed results have their own limit.
        drop(slot);
        Ok(response(result, format, &edge))
    });
    opened.await
}

fn response(result: ResultStream, format: RowFormat, edge: &Edge) -> Response {
    let body = match format {
        RowFormat::Ndjson => Body::from_stream(parts(result.parts, Some(last_line))),
        RowFormat::Arrow => Body::from_stream(parts(result.parts, None)),
    };
    let mut response = Response::new(body);
    let map = response.headers_mut();
    let kind = HeaderValue::from_static(format.media_type());
    map.insert(header::CONTENT_TYPE, kind);
    map.insert(headers::NODE, HeaderValue::from(edge.node_id));
    map.insert(headers::INDEX, HeaderValue::from(result.index));
    response
}

/// Returns the last line of an incomplete result, which describes the error.
fn last_line(error: &Error) -> Vec<u8> {
    let body = Reply::error(error, ErrorShape::Sql, 0.0).body.json();
    [&body[..], b"\n"].concat()
}

/// The rest of a body.
enum Rest {
    /// The rest of the current part, and the following ones.
    Parts(Unsent, mpsc::Receiver<ResultPart>),
    /// After its last bytes were written to the connection, the body ends with this error.
    Break(Error, oneshot::Receiver<()>),
    Nothing,
}

/// Returns the parts of a result as a body, which ends with an error if the result is incomplete.
/// `describe` returns the last bytes of an incomplete body.
fn parts(
    parts: mpsc::Receiver<ResultPart>,
    describe: Option<fn(&Error) -> Vec<u8>>,
) -> impl Stream<Item = Result<Bytes, Error>> + Send + 'static {
    let all = Rest::Parts(Unsent::default(), parts);
    futures::stream::unfold(all, move |rest| async move {
        let mut parts = match rest {
            Rest::Parts(mut rows, parts) => match rows.next() {
                Some(piece) => return Some((piece, Rest::Parts(rows, parts))),
                None => parts,
            },
            Rest::Break(error, written) => {
                let timeout = Duration::from_millis(RESULT_STALL_MAX_MS);
                // The sender is dropped once the last bytes were written, so the result is always
                // an error.
                drop(tokio::time::timeout(timeout, written).await);
                // Yield once. The server flushes its buffers only when the body is not ready.
                tokio::task::yield_now().await;
                return Some((Err(error), Rest::Nothing));
            }
            Rest::Nothing => return None,
        };
        let error = match parts.recv().await {
            Some(ResultPart::Rows(mut rows)) => match rows.next().transpose() {
                Ok(piece) => {
                    return Some((Ok(piece.unwrap_or_default()), Rest::Parts(rows, parts)));
                }
                Err(error) => error,
            },
            Some(ResultPart::End) => return None,
            Some(ResultPart::Failed(error)) => error,
            None => {
                let message = "the client did not receive the result in time";
                return Some((
                    Err(Error::new(ErrorCode::DeadlineExceeded, message)),
                    Rest::Nothing,
                ));
            }
        };
        tracing::info!(error = logged(&error), "a streamed result is incomplete");
        let Some(describe) = describe else {
            return Some((Err(error), Rest::Nothing));
        };
        let (report, written) = oneshot::channel();
        let last = Reported {
            text: describe(&error),
            _report: report,
        };
        Some((Ok(Bytes::from_owner(last)), Rest::Break(error, written)))
    })
}

/// The last bytes of an incomplete body. The server drops them when it has written them to the
/// connection, which closes the channel. Only then may the body end with its error, because an
/// error makes the server discard unsent bytes.
struct Reported {
    text: Vec<u8>,
    _report: oneshot::Sender<()>,
}

impl AsRef<[u8]> for Reported {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;

    use super::*;

    fn accepting(values: &[&'static str]) -> Option<RowFormat> {
        let values = values.iter().copied().map(HeaderValue::from_static);
        preferred(&values.map(|value| (header::ACCEPT, value)).collect())
    }

    #[test]
    fn the_client_chooses_the_format() {
        let (ndjson, arrow) = (Some(RowFormat::Ndjson), Some(RowFormat::Arrow));
        assert_eq!(accepting(&[]), None);
        assert_eq!(accepting(&["application/x-ndjson"]), ndjson);
        assert_eq!(
            accepting(&["Application/Vnd.Apache.Arrow.Stream; x=1"]),
            arrow
        );
        assert_eq!(accepting(&["application/x-ndjson, */*"]), ndjson);
        assert_eq!(accepting(&["text/html", "application/x-ndjson"]), ndjson);
        for usual in [
            "*/*",
            "application/*",
            "application/json, application/x-ndjson",
            "application/x-ndjson;q=0.5, application/json; q=0.9",
            "application/x-ndjson;q=0",
        ] {
            assert_eq!(accepting(&[usual]), None, "{usual}");
        }
    }

    async fn received(sent: Vec<ResultPart>) -> Vec<Result<Bytes, Error>> {
        let (sender, receiver) = mpsc::channel(sent.len().max(1));
        for part in sent {
            sender.send(part).await.expect("there is room");
        }
        drop(sender);
        // Drop each part after it was received, as the server does after sending it.
        let copied = |part: Result<Bytes, Error>| part.map(|part| Bytes::copy_from_slice(&part));
        let parts = parts(receiver, Some(last_line)).map(copied);
        parts.collect().await
    }

    #[tokio::test]
    async fn only_a_whole_result_ends_without_an_error() {
        let rows = || ResultPart::Rows(Bytes::from_static(b"{}\n").into());
        let whole = received(vec![rows(), ResultPart::End]).await;
        assert!(whole.len() == 1 && whole[0].is_ok(), "{whole:?}");
        let cut = received(vec![rows()]).await;
        assert!(cut.len() == 2 && cut[1].is_err(), "{cut:?}");
        let error = Error::new(ErrorCode::SqlExecutionError, "division by zero");
        let failed = received(vec![rows(), ResultPart::Failed(error.clone())]).await;
        assert_eq!(failed.len(), 3);
        let line = failed[1].as_ref().expect("describes the error");
        let line: api::sql::EncodedResponse = serde_json::from_slice(line).expect("is JSON");
        assert_eq!(line.error.expect("an error").message, error.message);
        assert_eq!(failed[2], Err(error));
    }
}
