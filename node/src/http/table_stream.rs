//! Streams the rows of a table and their changes as server-sent events.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use api::headers;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::StreamExt;
use serde_json::json;
use service::live::{
    Column, Event, EventId, Events, FOLLOW_ROWS, FollowQuery, LiveSelect, Row, Start,
    SubscribeRequest, Subscription,
};
use service::readiness::Readiness;
use service::share::Share;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use types::limits::{LIVE_STALL_MAX_MS, STREAM_KEEP_ALIVE_MS};
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use super::front::{Edge, Front};
use super::routes::{Named, Parameters, topic_query};

const KEEP_ALIVE: Duration = Duration::from_millis(STREAM_KEEP_ALIVE_MS);
const STALL_MAX: Duration = Duration::from_millis(LIVE_STALL_MAX_MS);

/// Handles `GET /v1/api/tables/{table}/stream`.
pub async fn stream(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    table: Named,
    query: Parameters,
    headers: HeaderMap,
) -> Response {
    let given = topic_query(table, query);
    let mut pairs = given.iter().flat_map(|(_, pairs)| pairs);
    let ticket = pairs.find(|(name, _)| name == "ticket");
    let ticket = ticket.map(|(_, ticket)| ticket.clone());
    let request = given.and_then(|(table, pairs)| request(table, pairs, &headers));
    let incoming = Incoming {
        operation: FOLLOW_ROWS,
        headers,
        peer,
    };
    let opened = front.open_with_ticket(&incoming, ticket.as_deref(), |edge, call, slot| {
        // Box this future, because the connection would keep its memory.
        Box::pin(async move {
            // An error in the request is reported only after the caller has been authenticated.
            let subscription = edge.dispatcher.open(*call, request?).await?;
            // Free the slot of the request. Subscriptions have their own limit.
            drop(slot);
            Ok(response(subscription, &edge))
        })
    });
    opened.await
}

fn request(
    table: String,
    pairs: Vec<(String, String)>,
    headers: &HeaderMap,
) -> Result<SubscribeRequest> {
    let bad = |message: String| Error::new(ErrorCode::InvalidInput, message);
    let mut query = FollowQuery::default();
    for (name, value) in pairs {
        let is_repeated = match name.as_str() {
            "columns" => query.columns.replace(value).is_some(),
            "where" => query.condition.replace(value).is_some(),
            "last_event_id" => query.last_event_id.replace(value).is_some(),
            "ticket" => query.ticket.replace(value).is_some(),
            "last" => match value.parse() {
                Ok(last) => query.last.replace(last).is_some(),
                Err(_) => return Err(bad("last must be a whole number".to_owned())),
            },
            _ => return Err(bad(format!("unknown query parameter {name:?}"))),
        };
        if is_repeated {
            return Err(bad(format!("the query parameter {name:?} is repeated")));
        }
    }
    let in_header = headers.get(headers::LAST_EVENT_ID);
    let in_header = in_header.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let mut ids = [in_header, query.last_event_id].into_iter().flatten();
    let after = ids.find(|id| !id.is_empty()).map(|id| EventId::parse(&id));
    Ok(SubscribeRequest {
        select: LiveSelect::Parts {
            table,
            columns: query.columns,
            condition: query.condition,
        },
        start: Start::ByKey {
            last: query.last,
            after: after.transpose()?,
        },
    })
}

fn response(subscription: Subscription, edge: &Edge) -> Response {
    let index = subscription.opened_at();
    let (sender, receiver) = mpsc::channel(1);
    // The body is not polled while its client reads nothing, so it could not end itself then.
    tokio::spawn(send(subscription, edge.readiness.clone(), sender));
    let parts = ReceiverStream::new(receiver).map(Ok::<_, Infallible>);
    let mut response = Response::new(Body::from_stream(parts));
    let map = response.headers_mut();
    let fixed = HeaderValue::from_static;
    map.insert(header::CONTENT_TYPE, fixed("text/event-stream"));
    map.insert(header::CACHE_CONTROL, fixed("no-store"));
    // Otherwise nginx holds events back.
    map.insert("x-accel-buffering", fixed("no"));
    map.insert(headers::NODE, HeaderValue::from(edge.node_id));
    map.insert(headers::INDEX, HeaderValue::from(index));
    response
}

/// Sends events until the client leaves or stalls, or the node stops. An error is the last event.
async fn send(mut subscription: Subscription, readiness: Readiness, body: mpsc::Sender<Bytes>) {
    let sending = async {
        loop {
            let mut next = pin!(subscription.next());
            let events = loop {
                match tokio::time::timeout(KEEP_ALIVE, &mut next).await {
                    Ok(events) => break events,
                    // If the body is full, no comment is needed.
                    Err(_) => drop(body.try_send(Bytes::from_static(b":\n\n"))),
                }
            };
            let is_last = events.is_err();
            let text = events.map_or_else(|error| error_event(&error), encoded);
            if body.send_timeout(text, STALL_MAX).await.is_err() || is_last {
                return;
            }
        }
    };
    tokio::select! {
        () = sending => {}
        () = body.closed() => {}
        () = readiness.stopping() => {}
    }
}

/// The text of events. Its memory counts until the connection has written it.
struct Encoded {
    text: String,
    _memory: Share<String>,
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

fn encoded(events: Events) -> Bytes {
    let (mut text, columns) = (String::new(), &*events.columns);
    for event in &events.events {
        let (name, position, data) = match event {
            Event::Reset(reason) => ("reset", None, json!({"reason": reason}).to_string()),
            Event::Ready { position, .. } => {
                let data = json!({"index": position.index}).to_string();
                ("ready", Some(*position), data)
            }
            Event::Row(row) => ("row", None, row_data(row, columns)),
            Event::Insert(row) => ("insert", Some(row.version), row_data(row, columns)),
            Event::Update(_, row) => ("update", Some(row.version), row_data(row, columns)),
            Event::Delete(row, at) => ("delete", Some(*at), row_data(row, columns)),
        };
        text.extend(["event: ", name, "\n"]);
        if let Some(position) = position {
            text.extend(["id: ", &events.ids.at(position).to_string(), "\n"]);
        }
        // JSON has its line breaks escaped, so the data is one line.
        text.extend(["data: ", &data, "\n\n"]);
    }
    Bytes::from_owner(Encoded {
        text,
        _memory: events.memory,
    })
}

fn row_data(row: &Row, columns: &[Column]) -> String {
    let mut fields = String::new();
    row.push_fields(&mut fields, columns, |_, column| column.is_selected);
    let (fields, key) = (
        fields.trim_end_matches(','),
        URL_SAFE_NO_PAD.encode(&row.id),
    );
    format!(r#"{{"row":{{{fields}}},"key":"{key}"}}"#)
}

fn error_event(error: &Error) -> Bytes {
    // Serialization cannot fail, because the type has only plain fields and string keys.
    let data = serde_json::to_string(&api::error::topic_error(error)).unwrap_or_default();
    format!("event: error\ndata: {data}\n\n").into()
}
