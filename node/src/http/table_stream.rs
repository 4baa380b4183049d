//! Streams the rows of tables and their changes as server-sent events. A stream has one
//! subscription, or several that take turns.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use api::headers;
use axum::body::{Body, Bytes};
use axum::extract::{ConnectInfo, Query, State};
use axum::http::{HeaderMap, HeaderValue, Uri, header};
use axum::response::Response;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use service::cluster::readiness::Readiness;
use service::live::{
    FOLLOW_ROWS, FOLLOW_TABLES, FollowQuery, Opening, SubscribeRequest, TableSubscription,
    TablesStreamQuery, TablesStreamRequest, Together,
};
use service::requests::admission::Credential;
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use types::ids::LogIndex;
use types::limits::LIVE_STALL_MAX_MS;
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use super::front::{Content, Edge, Front};
use super::routes::{Named, Parameters, bad_url, topic_query};
use super::table_events::{encoded, error_event};
use crate::limits::LIVE_KEEP_ALIVE_MS;

const KEEP_ALIVE: Duration = Duration::from_millis(LIVE_KEEP_ALIVE_MS);
const STALL_MAX: Duration = Duration::from_millis(LIVE_STALL_MAX_MS);

/// A subscription of a stream, with the number that its events carry.
type Numbered = (Option<usize>, Opening);

/// Handles `GET /v1/api/tables/{table}/stream`.
pub async fn stream(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    table: Named,
    query: Parameters,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let head_bytes = head_bytes(&uri, &headers);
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
    let ticket = ticket.as_deref().map(Credential::Ticket);
    let opened = front.open_with_ticket(&incoming, ticket, |edge, call, slot| {
        // Box this future, because the connection would keep its memory.
        Box::pin(async move {
            // An error in the request is reported only after the caller has been authenticated.
            let subscription = edge.dispatcher.open(*call, request?).await?;
            let subscription = subscription.with_head(head_bytes)?;
            // Free the slot of the request. Subscriptions have their own limit.
            drop(slot);
            let index = subscription.opened_at();
            let only = (None, std::future::ready(Ok(subscription)).boxed());
            Ok(response(vec![only], index, &edge))
        })
    });
    opened.await
}

/// Handles `POST /v1/api/tables/stream`.
pub async fn several(
    State(front): State<Front>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    query: Parameters,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Response {
    let head_bytes = head_bytes(&uri, &headers);
    let incoming = Incoming {
        operation: FOLLOW_TABLES,
        headers,
        peer,
    };
    let query = query.map_err(|rejection| bad_url(&rejection));
    let query = query.map(|Query(pairs)| TablesStreamQuery {
        together: (pairs.into_iter()).find_map(|(name, all)| (name == "together").then_some(all)),
    });
    let content = Content::Stream(body);
    let opened = front.open_stream_of(&incoming, None, content, |edge, call, slot| {
        // Box this future, because the connection would keep its memory.
        Box::pin(async move {
            let sql = edge.dispatcher.sql();
            let request: TablesStreamRequest = sql.read_body(&call, |call| call.json()).await?;
            let openings = edge.dispatcher.open(*call, request).await?;
            let positions = query?.positions(openings.subscriptions.len())?;
            let together = Together::default();
            // The request keeps its slot until all of its subscriptions have opened.
            let slot = Arc::new(slot);
            let each_bytes = head_bytes / openings.subscriptions.len();
            let numbered = |(number, opening): (usize, Opening)| {
                let slot = Arc::clone(&slot);
                let others = positions.contains(&number).then(|| together.clone());
                let opening = opening.map(move |it| it?.with_others(others).with_head(each_bytes));
                (Some(number), opening.inspect(move |_| drop(slot)).boxed())
            };
            let all = openings.subscriptions.into_iter().enumerate().map(numbered);
            Ok(response(all.collect(), openings.index, &edge))
        })
    });
    opened.await
}

fn head_bytes(uri: &Uri, headers: &HeaderMap) -> usize {
    let lines = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len());
    uri.query().map_or(0, str::len) + lines.sum::<usize>()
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
    let wanted = TableSubscription {
        table,
        columns: query.columns,
        condition: query.condition,
        last: query.last,
        last_event_id: ids.find(|id| !id.is_empty()),
    };
    wanted.request()
}

fn response(subscriptions: Vec<Numbered>, index: LogIndex, edge: &Edge) -> Response {
    let (sender, receiver) = mpsc::channel(1);
    // The body is not polled while its client reads nothing, so it could not end itself then.
    tokio::spawn(send(subscriptions, edge.readiness.clone(), sender));
    let parts = ReceiverStream::new(receiver).map(Ok::<_, Infallible>);
    let mut response = Response::new(Body::from_stream(parts));
    let map = response.headers_mut();
    let fixed = HeaderValue::from_static;
    map.insert(header::CONTENT_TYPE, fixed("text/event-stream"));
    map.insert(header::CACHE_CONTROL, fixed("no-store"));
    map.insert(headers::NODE, HeaderValue::from(edge.node_id));
    map.insert(headers::INDEX, HeaderValue::from(index));
    response
}

/// Sends events until all subscriptions have ended, the client leaves or stalls, or the node stops.
async fn send(subscriptions: Vec<Numbered>, readiness: Readiness, body: mpsc::Sender<Bytes>) {
    let turns = Mutex::new(Some(&body));
    let all = subscriptions.into_iter();
    let all = all.map(|(number, opening)| follow(number, opening, &turns));
    let mut following: FuturesUnordered<_> = all.collect();
    let sending = async { while following.next().await == Some(Ended::Subscription) {} };
    let commenting = async {
        loop {
            tokio::time::sleep(KEEP_ALIVE).await;
            // If the body is full, no comment is needed.
            drop(body.try_send(Bytes::from_static(b":\n\n")));
        }
    };
    tokio::select! {
        () = sending => {}
        () = commenting => {}
        () = body.closed() => {}
        () = readiness.stopping() => {}
    }
}

/// The body of a stream, or none after its last event. The lock is fair, so subscriptions take
/// turns, and the time that one waits for the others does not count as a stall.
type Turns<'a> = Mutex<Option<&'a mpsc::Sender<Bytes>>>;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Ended {
    Subscription,
    Stream,
}

/// Sends the events of one subscription. An error is the last of them.
async fn follow(number: Option<usize>, opening: Opening, turns: &Turns<'_>) -> Ended {
    let opened = opening.await;
    let error = match opened {
        Ok(mut subscription) => loop {
            let text = match subscription.next().await {
                Ok(events) => encoded(events, number),
                Err(error) => break error,
            };
            if !write(turns, text, false).await {
                return Ended::Stream;
            }
        },
        Err(error) => error,
    };
    // After these errors the client needs another token or node for all of its subscriptions.
    let ends_all = matches!(
        error.code,
        ErrorCode::TokenExpired | ErrorCode::InvalidCredentials | ErrorCode::ClusterUnavailable
    );
    let number = number.filter(|_| !ends_all);
    match write(turns, error_event(&error, number), number.is_none()).await {
        true => Ended::Subscription,
        false => Ended::Stream,
    }
}

/// Writes to the body. Returns true if the stream goes on.
async fn write(turns: &Turns<'_>, text: Bytes, is_last: bool) -> bool {
    let mut turn = turns.lock().await;
    if let Some(body) = *turn
        && (body.send_timeout(text, STALL_MAX).await.is_err() || is_last)
    {
        *turn = None;
    }
    turn.is_some()
}
