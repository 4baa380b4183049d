//! Serves one WebSocket: its login, its requests, and the messages of its subscriptions.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use api::headers::Consistency;
use axum::extract::ws::{CloseFrame, Message, WebSocket, close_code};
use bytes::Bytes;
use futures::SinkExt;
use futures::future::BoxFuture;
use serde_json::Value;
use service::auth::Me;
use service::capacity::share::Share;
use service::cluster::readiness::Readiness;
use service::requests::call::Call;
use service::requests::handler::Handler;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use types::limits::{LIVE_STALL_MAX_MS, NAME_MAX_BYTES};
use types::{Error, ErrorCode};

use super::messages::{self, Request, Wanted};
use super::subscription::{self, Client, End, Link, Report};
use crate::http::front::Front;
use crate::limits::{
    SOCKET_LOGIN_MAX_MS, SOCKET_MESSAGE_MAX_BYTES, SOCKET_MESSAGES_PER_SECOND_MAX,
    SOCKET_SILENCE_MAX_MS, SOCKET_SUBSCRIPTIONS_MAX,
};

const STALL_MAX: Duration = Duration::from_millis(LIVE_STALL_MAX_MS);
const SILENCE_MAX: Duration = Duration::from_millis(SOCKET_SILENCE_MAX_MS);

/// The reason why a socket ends.
enum Close {
    /// The client has left or stalls.
    Broken,
    /// The client gets this code and reason.
    With(u16, &'static str),
    /// The client gets `auth_error` with this text.
    Unauthorized(String),
}

/// A socket whose client has logged in.
struct Session {
    client: Arc<Client>,
    /// The message `auth_success`.
    welcome: String,
    readiness: Readiness,
    /// Completes when the user is locked out.
    locked_out: BoxFuture<'static, Error>,
    /// The subscriptions by their [`Link::number`].
    subscriptions: BTreeMap<u64, Running>,
    last_number: u64,
    reports: mpsc::Sender<(u64, Report)>,
    /// The end of the current second, and the number of messages in it.
    rate: (Instant, u32),
    _place: Share<String>,
}

/// A subscription. Dropping it ends its task.
struct Running {
    id: String,
    next_batch: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves a socket until it ends. `token` is that of the HTTP request, and `anonymous` is the
/// socket's slot until its user is known.
pub async fn serve(
    mut socket: WebSocket,
    front: Front,
    ip: IpAddr,
    token: Option<String>,
    anonymous: Share<IpAddr>,
) {
    let (reports, receiver) = mpsc::channel(1);
    let login = Box::pin(log_in(&mut socket, (front, ip), token, reports)).await;
    let close = match login {
        Ok(session) => {
            drop(anonymous);
            session.run(&mut socket, receiver).await
        }
        Err(close) => close,
    };
    let (text, code, reason) = match close {
        Close::Broken => return,
        Close::With(code, reason) => (None, code, reason),
        Close::Unauthorized(text) => (
            Some(messages::auth_error(&text)),
            close_code::POLICY,
            "not authenticated",
        ),
    };
    let reason = reason.into();
    let frame = Message::Close(Some(CloseFrame { code, reason }));
    let last = text.into_iter().map(Message::text).chain([frame]);
    // The socket ends either way.
    drop(Box::pin(send(&mut socket, last)).await);
}

async fn log_in(
    socket: &mut WebSocket,
    (front, ip): (Front, IpAddr),
    mut token: Option<String>,
    reports: mpsc::Sender<(u64, Report)>,
) -> Result<Session, Close> {
    let deadline = Instant::now() + Duration::from_millis(SOCKET_LOGIN_MAX_MS);
    let token = loop {
        if let Some(token) = token.take() {
            break token;
        }
        let late = |_| Close::Unauthorized("no token arrived in time".to_owned());
        let message = timeout_at(deadline, socket.recv()).await.map_err(late)?;
        let Message::Text(text) = message.and_then(Result::ok).ok_or(Close::Broken)? else {
            continue;
        };
        match parse(&text)? {
            Request::Authenticate { token: given } => token = Some(given),
            Request::Ping => {}
            _ => {
                let text = messages::error("subscribe", "AUTH_REQUIRED", "authenticate first");
                let sent = timeout_at(deadline, send(socket, [Message::text(text)])).await;
                sent.map_err(|_| Close::Broken)??;
            }
        }
    };
    let client = Client { front, token, ip };
    let mut call = Call::new(Me::OPERATION, Bytes::new());
    // Each subscription checks the account again, in a state that is not stale.
    call.consistency = Consistency::Local;
    let admitted = client.admit(&mut call).await?;
    let place = client
        .front
        .admission()
        .slots()
        .of_socket(admitted.slot.user())?;
    let me = admitted.node.dispatcher.serve(call).await.into_result()?;
    let me: Value = serde_json::from_slice(&me.body.json()).unwrap_or_default();
    let welcome = messages::auth_success(&me["user"]["id"], &me["user"]["role"]);
    send(socket, [Message::text(welcome.clone())]).await?;
    Ok(Session {
        readiness: admitted.node.readiness.clone(),
        locked_out: admitted
            .node
            .dispatcher
            .until_locked_out(admitted.slot.user()),
        client: Arc::new(client),
        welcome,
        subscriptions: BTreeMap::new(),
        last_number: 0,
        reports,
        rate: (Instant::now(), 0),
        _place: place,
    })
}

impl Session {
    async fn run(
        mut self,
        socket: &mut WebSocket,
        mut reports: mpsc::Receiver<(u64, Report)>,
    ) -> Close {
        let (mut heard, mut has_pinged) = (Instant::now(), false);
        loop {
            let silence = if has_pinged {
                SILENCE_MAX
            } else {
                SILENCE_MAX / 3
            };
            let mut memory = Vec::new();
            let answers = tokio::select! {
                biased;
                () = self.readiness.stopping() => {
                    Err(Close::With(close_code::AWAY, "the node is stopping"))
                }
                error = &mut self.locked_out => Err(error.into()),
                message = timeout_at(heard + silence, socket.recv()) => match message {
                    Ok(message) => {
                        (heard, has_pinged) = (Instant::now(), false);
                        self.received(message)
                    }
                    Err(_) if has_pinged => Err(Close::With(close_code::NORMAL, "no heartbeat")),
                    Err(_) => {
                        has_pinged = true;
                        Ok(vec![Message::Ping(Bytes::new())])
                    }
                },
                Some((number, report)) = reports.recv() => {
                    self.reported(number, report, &mut memory)
                }
            };
            let sent = match answers {
                Ok(answers) if answers.is_empty() => Ok(()),
                Ok(answers) => send(socket, answers).await,
                Err(close) => Err(close),
            };
            if let Err(close) = sent {
                return close;
            }
        }
    }

    /// Handles a message of the client, and returns the answers.
    fn received(
        &mut self,
        message: Option<Result<Message, axum::Error>>,
    ) -> Result<Vec<Message>, Close> {
        let message = match message {
            Some(Ok(message)) => message,
            None => return Err(Close::Broken),
            Some(Err(_)) => return Err(Close::With(close_code::SIZE, "too large or malformed")),
        };
        let refusal = |id, code, text: String| Some(messages::error(id, code, &text));
        let answer = match message {
            // The library answers these.
            Message::Ping(_) | Message::Pong(_) | Message::Close(_) => None,
            _ if self.is_too_fast() => {
                let text = format!("more than {SOCKET_MESSAGES_PER_SECOND_MAX} messages a second");
                refusal("rate_limit", "RATE_LIMIT_EXCEEDED", text)
            }
            Message::Binary(_) => {
                let text = "only JSON in text frames is supported".to_owned();
                refusal("protocol", "UNSUPPORTED_DATA", text)
            }
            Message::Text(text) if text.len() > SOCKET_MESSAGE_MAX_BYTES => {
                let text = format!("a message has more than {SOCKET_MESSAGE_MAX_BYTES} bytes");
                refusal("protocol", "MESSAGE_TOO_LARGE", text)
            }
            Message::Text(text) => self.requested(parse(&text)?),
        };
        Ok(answer.into_iter().map(Message::text).collect())
    }

    fn is_too_fast(&mut self) -> bool {
        let now = Instant::now();
        if now >= self.rate.0 {
            self.rate = (now + Duration::from_secs(1), 0);
        }
        self.rate.1 += 1;
        self.rate.1 > SOCKET_MESSAGES_PER_SECOND_MAX
    }

    fn requested(&mut self, request: Request) -> Option<String> {
        match request {
            Request::Ping => None,
            Request::Authenticate { .. } => Some(self.welcome.clone()),
            Request::Subscribe { subscription } => self.subscribe(subscription),
            Request::Unsubscribe { subscription_id } => {
                self.subscriptions
                    .retain(|_, one| one.id != subscription_id);
                None
            }
            Request::NextBatch { subscription_id } => {
                let mut all = self.subscriptions.values();
                let Some(running) = all.find(|one| one.id == subscription_id) else {
                    let text = "there is no such subscription";
                    return Some(messages::error(&subscription_id, "NOT_FOUND", text));
                };
                // This does not count towards the rate, since small batches need many requests.
                self.rate.1 = self.rate.1.saturating_sub(1);
                running.next_batch.notify_one();
                None
            }
        }
    }

    /// Starts a subscription, in place of one with the same id. Returns the message of a refusal.
    fn subscribe(&mut self, wanted: Wanted) -> Option<String> {
        if wanted.id.trim().is_empty() || wanted.id.len() > NAME_MAX_BYTES {
            let text = format!("the id of a subscription must have 1 to {NAME_MAX_BYTES} bytes");
            let code = "INVALID_SUBSCRIPTION_ID";
            return Some(messages::error("invalid_subscription", code, &text));
        }
        self.subscriptions.retain(|_, one| one.id != wanted.id);
        if self.subscriptions.len() >= SOCKET_SUBSCRIPTIONS_MAX {
            let text = format!("a socket can have {SOCKET_SUBSCRIPTIONS_MAX} subscriptions");
            return Some(messages::error(
                &wanted.id,
                "SUBSCRIPTION_LIMIT_EXCEEDED",
                &text,
            ));
        }
        self.last_number += 1;
        let (id, next_batch) = (wanted.id.clone(), Arc::new(Notify::new()));
        let link = Link {
            number: self.last_number,
            reports: self.reports.clone(),
            next_batch: Arc::clone(&next_batch),
        };
        let task = tokio::spawn(subscription::serve(Arc::clone(&self.client), wanted, link));
        let running = Running {
            id,
            next_batch,
            task,
        };
        self.subscriptions.insert(self.last_number, running);
        None
    }

    /// Returns the messages for the report of a subscription. Adds their memory to `memory`.
    fn reported(
        &mut self,
        number: u64,
        report: Report,
        memory: &mut Vec<Share<String>>,
    ) -> Result<Vec<Message>, Close> {
        let Some(running) = self.subscriptions.get(&number) else {
            return Ok(Vec::new());
        };
        let texts = match report {
            Report::Messages(texts, held) => {
                *memory = held;
                texts
            }
            Report::Ended(End::Gone) => Vec::new(),
            Report::Ended(End::Reconnect(error)) => return Err(error.into()),
            Report::Ended(End::Refused(code, text)) => {
                let text = messages::error(&running.id, code, &text);
                self.subscriptions.remove(&number);
                vec![text]
            }
        };
        Ok(texts.into_iter().map(Message::text).collect())
    }
}

fn parse(text: &str) -> Result<Request, Close> {
    serde_json::from_str(text).map_err(|_| Close::With(close_code::ERROR, "malformed message"))
}

/// Sends messages, unless the client stalls.
async fn send(
    socket: &mut WebSocket,
    messages: impl IntoIterator<Item = Message>,
) -> Result<(), Close> {
    for message in messages {
        let fed = timeout(STALL_MAX, socket.feed(message)).await;
        fed.ok().and_then(Result::ok).ok_or(Close::Broken)?;
    }
    let flushed = timeout(STALL_MAX, socket.flush()).await;
    flushed.ok().and_then(Result::ok).ok_or(Close::Broken)
}

impl From<Error> for Close {
    fn from(error: Error) -> Close {
        match error.code {
            ErrorCode::TokenExpired | ErrorCode::InvalidCredentials => {
                Close::Unauthorized(error.message)
            }
            _ => Close::With(close_code::AGAIN, "try again later, or at another node"),
        }
    }
}
