//! Live rows over a WebSocket, as KalamDB's clients speak it (`docs/live.md`).
//!
//! [`session`] serves one socket. Each of its subscriptions is a task ([`subscription`]), which
//! turns events into [`messages`].

mod messages;
mod session;
mod subscription;

use std::net::SocketAddr;

use axum::Extension;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::ws::rejection::WebSocketUpgradeRejection;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::Response;
use service::live::FOLLOW_ROWS;
use service::requests::operation::ErrorShape;
use types::{Error, ErrorCode, Result};

use super::call::Incoming;
use super::cors::Origins;
use super::front::Front;
use super::server::OpenConnection;
use crate::limits::SOCKET_MESSAGE_MAX_BYTES;

/// A browser cannot set headers, so it may offer a subprotocol with this prefix and its token.
const TOKEN_PROTOCOL: &str = "kalamdb.jwt.";
/// Size of the buffer for reading. Most sockets are idle, and their messages are small.
const READ_BUFFER_BYTES: usize = 2_048;

/// Handles `GET /v1/ws`.
pub async fn upgrade(
    State(front): State<Front>,
    Extension(origins): Extension<Origins>,
    ConnectInfo(peer): ConnectInfo<SocketAddr>,
    connection: Option<Extension<OpenConnection>>,
    headers: HeaderMap,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
) -> Response {
    let incoming = Incoming {
        operation: FOLLOW_ROWS,
        headers,
        peer,
    };
    let accepted = accept(&front, &origins, &incoming, upgrade, connection);
    accepted.unwrap_or_else(|error| front.refuse(&error, ErrorShape::Plain))
}

fn accept(
    front: &Front,
    origins: &Origins,
    incoming: &Incoming,
    upgrade: Result<WebSocketUpgrade, WebSocketUpgradeRejection>,
    connection: Option<Extension<OpenConnection>>,
) -> Result<Response> {
    let headers = &incoming.headers;
    // Browsers do not apply CORS to WebSockets.
    if let Some(origin) = headers.get(header::ORIGIN)
        && !origins.contain(origin)
        && !is_own(origin, headers)
    {
        let message = "pages of this origin cannot call this node; see --cors-origins";
        return Err(Error::new(ErrorCode::Forbidden, message));
    }
    if front.is_stopping() {
        return Err(service::state::consensus::stopping());
    }
    // The user of a socket is not known yet.
    service::capacity::reserve::check_connection(|| types::schema::Role::User)?;
    let mut upgrade = upgrade.map_err(|rejection| {
        let message = format!("this path needs a WebSocket over HTTP/1.1: {rejection}");
        Error::new(ErrorCode::InvalidInput, message)
    })?;
    let offered = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter();
    let offered = offered.filter_map(|list| list.to_str().ok());
    let mut offered = offered.flat_map(|list| list.split(',')).map(str::trim);
    let mut token = (headers.contains_key(header::AUTHORIZATION))
        .then(|| incoming.bearer().unwrap_or_default().to_owned());
    if let Some(protocol) = offered.find(|name| name.starts_with(TOKEN_PROTOCOL)) {
        token = token.or_else(|| Some(protocol[TOKEN_PROTOCOL.len()..].to_owned()));
        upgrade = upgrade.protocols([protocol.to_owned()]);
    }
    let (front, ip) = (front.clone(), incoming.peer.ip());
    let anonymous = front.admission().slots().of_new_socket(ip)?;
    Ok(upgrade
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_message_size(2 * SOCKET_MESSAGE_MAX_BYTES)
        .max_frame_size(2 * SOCKET_MESSAGE_MAX_BYTES)
        .on_upgrade(move |socket| async move {
            session::serve(socket, front, ip, token, anonymous).await;
            drop(connection);
        }))
}

/// Returns true for the origin of the node itself.
fn is_own(origin: &HeaderValue, headers: &HeaderMap) -> bool {
    let host = origin.to_str().ok().and_then(|text| text.split_once("://"));
    host.is_some_and(|(_, host)| headers.get(header::HOST).is_some_and(|own| own == host))
}
