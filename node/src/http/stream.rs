//! Streams messages as server-sent events, as defined by the HTML standard (§9.2).
//!
//! A stream reads the state of its node, so it ends when the node stops. The client can resume it
//! on any other node with the id of the last event.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use api::headers;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Response, Sse};
use futures::Stream;
use service::cluster::readiness::Readiness;
use service::topics::{MessageStream, STREAM, stream_query};
use types::{Error, ErrorCode};

use super::call::Incoming;
use super::front::{Edge, Front};
use super::routes::{Named, Parameters, topic_query};
use super::unsent::counted_events;
use crate::limits;

/// Handles `GET …/stream`.
pub async fn stream(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    topic: Named,
    query: Parameters,
    headers: HeaderMap,
) -> Response {
    let last_event = headers.get(headers::LAST_EVENT_ID).cloned();
    let incoming = Incoming {
        operation: STREAM,
        headers,
        peer,
    };
    let request = topic_query(topic, query).and_then(|(topic, query)| {
        let last_event = last_event.as_ref().map(text).transpose()?;
        stream_query(topic, &query, last_event)
    });
    let opened = front.open_stream(&incoming, |edge, call, slot| async move {
        // An error in the request is reported only after the caller has been authenticated.
        let messages = edge.dispatcher.open(*call, request?).await?;
        let user = slot.user().to_owned();
        // Free the slot of the request. Streams have their own limit.
        drop(slot);
        Ok(events(messages, &edge).map(|body| counted_events(body, &edge, user)))
    });
    opened.await
}

fn text(value: &HeaderValue) -> Result<&str, Error> {
    let not_text = |_| Error::new(ErrorCode::InvalidInput, "Last-Event-ID is not ASCII text");
    value.to_str().map_err(not_text)
}

fn events(messages: MessageStream, edge: &Edge) -> Response {
    let index = messages.opened_at();
    let every = Duration::from_millis(limits::STREAM_KEEP_ALIVE_MS);
    let mut response = Sse::new(unfolded(messages, edge.readiness.clone()))
        .keep_alive(KeepAlive::new().interval(every))
        .into_response();
    let map = response.headers_mut();
    map.insert(headers::NODE, HeaderValue::from(edge.node_id));
    map.insert(headers::INDEX, HeaderValue::from(index));
    response
}

/// Sends one event per message. An error is the last event. When the node stops, the stream ends
/// without an error.
fn unfolded(
    messages: MessageStream,
    readiness: Readiness,
) -> impl Stream<Item = Result<Event, Infallible>> {
    futures::stream::unfold(Some((messages, readiness)), |state| async move {
        let (mut messages, readiness) = state?;
        let next = tokio::select! {
            biased;
            () = readiness.stopping() => return None,
            next = messages.next() => next,
        };
        let event = next.map(|(id, json)| Event::default().id(id).data(json));
        let (event, state) = match event {
            Ok(event) => (event, Some((messages, readiness))),
            Err(error) => (error_event(&error), None),
        };
        Some((Ok(event), state))
    })
}

fn error_event(error: &Error) -> Event {
    let body = api::error::topic_error(error);
    // Serialization cannot fail, because the type has only plain fields and string keys.
    let data = serde_json::to_string(&body).unwrap_or_default();
    Event::default().event("error").data(data)
}
