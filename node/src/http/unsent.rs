//! Counts the bodies of responses towards the memory of their users until they are sent.

use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::Response;
use futures::{TryStreamExt, stream};
use service::requests::admission::Edge;
use service::requests::call::{self, Reply};
use types::limits::BODY_SMALL_BYTES;

use super::call::{Incoming, response, response_with};

/// Returns the response for a user's reply, or RATE_LIMIT_EXCEEDED if it does not fit into the
/// user's memory. The leases in the reply are released then.
pub fn counted(reply: Reply, incoming: &Incoming, edge: &Edge, user: &str) -> Response {
    let json = reply.body.json();
    let length = json.len();
    if length <= BODY_SMALL_BYTES {
        return response_with(reply, Body::from(json), edge.node_id);
    }
    match edge.dispatcher.sql().responses().keep(user, json) {
        Ok(pieces) => {
            let body = Body::from_stream(stream::iter(pieces));
            let mut response = response_with(reply, body, edge.node_id);
            let headers = response.headers_mut();
            headers.insert(header::CONTENT_LENGTH, length.into());
            response
        }
        Err(mut error) => {
            error.maybe_applied = !has_only_read(&reply, incoming);
            let shape = incoming.operation.error_shape();
            response(Reply::error(&error, shape, 0.0), edge.node_id)
        }
    }
}

/// Returns true if the request has certainly changed nothing.
fn has_only_read(reply: &Reply, incoming: &Incoming) -> bool {
    let call::Body::Results(response) = &reply.body else {
        return false;
    };
    let is_query = |set: &api::results::EncodedResult| {
        set.receipt.is_none() && set.tag.as_deref() == Some("SELECT")
    };
    !incoming.headers.contains_key(api::headers::TRANSACTION)
        && response.results.iter().all(is_query)
}

/// Returns the same stream of events or pieces. It breaks off at one that does not fit into the
/// user's memory, and its client can resume it there.
pub fn counted_events(events: Body, edge: &Edge, user: String) -> Body {
    let responses = edge.dispatcher.sql().responses().clone();
    let pieces = move |event: Bytes| {
        let kept = responses.keep(&user, event).map_err(axum::Error::new);
        std::future::ready(kept.map(|pieces| stream::iter(pieces).map_err(axum::Error::new)))
    };
    Body::from_stream(events.into_data_stream().and_then(pieces).try_flatten())
}
