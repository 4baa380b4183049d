//! The loop that serves one connection.

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::future::OptionFuture;
use pgwire::api::auth::sasl::scram::ScramServerAuth;
use pgwire::api::{ClientInfo, ConnectionManager, NoopHandler, PgWireConnectionState};
use pgwire::error::{ErrorInfo, PgWireError, PgWireResult};
use pgwire::messages::response::TransactionStatus;
use pgwire::messages::{PgWireBackendMessage, PgWireFrontendMessage};
use pgwire::tokio::TlsAcceptor;
use pgwire::tokio::server::{negotiate_tls, process_error, process_message};
use service::capacity::share::Share;
use service::requests::admission::Admission;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::Sleep;
use types::SqlState;
use types::limits::FIRST_REQUEST_MAX_MS;

use super::cancel_requests::CancelRequests;
use super::connection::{Connection, begin_next, limited, next_message};
use super::copy::Receiver;
use super::errors;
use super::handler::Handler;
use super::listen::{self, TopicEvent};
use super::memory::too_many_clients;
use super::session::Session;
use crate::limits;

/// Number of bytes to read from a client that is refused. A startup message is shorter.
const REFUSED_READ_BYTES: u64 = 4 * 1024;

/// Tells a client that there are too many connections, and closes its connection. Does not wait for
/// the client, so that others are accepted without a delay.
pub fn refuse(stream: TcpStream) -> io::Result<()> {
    let mut message = BytesMut::new();
    let error = ErrorInfo::from(errors::fatal(&too_many_clients()));
    PgWireBackendMessage::ErrorResponse(error.into()).encode(&mut message)?;
    let mut stream = stream.into_std()?;
    stream.write_all(&message)?;
    // Closing a socket with unread data would reset the connection, and the client might not get
    // the message. The error only says that the client has sent nothing more.
    drop(io::copy(
        &mut stream.take(REFUSED_READ_BYTES),
        &mut io::sink(),
    ));
    Ok(())
}

/// Waits until the node stops.
pub async fn stopped(stopping: &mut watch::Receiver<bool>) {
    // An error means that the sender is gone, so the node has stopped.
    drop(stopping.wait_for(|stopping| *stopping).await);
}

/// Serves the connections of PostgreSQL clients.
pub struct Server {
    handler: Arc<Handler>,
    cancels: CancelRequests,
}

impl Server {
    /// Returns a server. With `without_tls`, clients on other machines need no TLS for SCRAM.
    pub fn new(admission: Arc<Admission>, without_tls: bool) -> Server {
        let connections = Arc::new(ConnectionManager::new());
        Server {
            handler: Arc::new(Handler::new(
                Arc::clone(&admission),
                without_tls,
                Arc::clone(&connections),
            )),
            cancels: CancelRequests::new(admission, connections),
        }
    }

    /// Serves one connection to its end. Its open transaction is then rolled back. `starting` is
    /// its slot until the client has logged in. `tls` includes SCRAM with channel binding, if the
    /// certificate allows that.
    pub async fn serve(
        &self,
        stream: TcpStream,
        tls: Option<(TlsAcceptor, Option<ScramServerAuth>)>,
        starting: Share<IpAddr>,
        stopping: watch::Receiver<bool>,
    ) -> io::Result<()> {
        // Without these probes, a client that has disappeared would keep its connection.
        let interval = Duration::from_millis(limits::PG_KEEP_ALIVE_INTERVAL_MS);
        let probes = TcpKeepalive::new().with_time(interval);
        SockRef::from(&stream).set_tcp_keepalive(&probes)?;
        let first_request_max = Duration::from_millis(FIRST_REQUEST_MAX_MS);
        let mut startup = pin!(tokio::time::sleep(first_request_max));
        let (tls, scram) = tls.unzip();
        // Box large futures. Otherwise the task of every idle connection would reserve memory for
        // them.
        let negotiated = tokio::select! {
            negotiated = Box::pin(negotiate_tls(stream, tls)) => negotiated?,
            () = startup.as_mut() => return Ok(()),
        };
        let Some(socket) = negotiated else {
            return Ok(());
        };
        let mut socket = limited(socket, starting);
        if let Some(scram) = scram.flatten() {
            socket.session_extensions().insert(scram);
        }
        let served = self.answer(&mut socket, startup, stopping).await;
        if let Some(session) = socket.session_extensions().get::<Session>() {
            Box::pin(session.end()).await;
        }
        served
    }

    /// Answers the messages of a client. Authentication must succeed before `startup` ends.
    async fn answer(
        &self,
        socket: &mut Connection,
        mut startup: Pin<&mut Sleep>,
        mut stopping: watch::Receiver<bool>,
    ) -> io::Result<()> {
        let mut lock_out = None;
        loop {
            let is_starting = matches!(
                socket.state(),
                PgWireConnectionState::AwaitingStartup
                    | PgWireConnectionState::AuthenticationInProgress
            );
            let is_idle = !is_starting && socket.transaction_status() == TransactionStatus::Idle;
            let session = socket.session_extensions().get::<Session>();
            let can_notify =
                is_idle && matches!(socket.state(), PgWireConnectionState::ReadyForQuery);
            if lock_out.is_none() {
                lock_out = session.as_deref().and_then(Session::until_locked_out);
                self.cancels.accept_forwarded();
            }
            let message = tokio::select! {
                biased;
                Some(error) = OptionFuture::from(lock_out.as_mut()) => {
                    return process_error(socket, errors::fatal(&error), false).await;
                }
                message = next_message(socket) => message,
                () = startup.as_mut(), if is_starting => return Ok(()),
                () = stopped(&mut stopping), if is_idle => {
                    return process_error(socket, errors::stopping(), false).await;
                }
                error = locks_lost(session.as_deref()) => {
                    return process_error(socket, error, false).await;
                }
                latest = next_event(session.as_deref()), if can_notify => {
                    listen::send(socket, latest).await?;
                    continue;
                }
            };
            let (message, is_damaged) = match message {
                Some(Ok(next)) if !matches!(next.message, PgWireFrontendMessage::Terminate(_)) => {
                    (next.message, next.is_damaged)
                }
                Some(Ok(_)) | None => return Ok(()),
                Some(Err(PgWireError::IoError(error))) => return Err(error),
                Some(Err(error)) => return process_error(socket, error, false).await,
            };
            let is_cancel = matches!(message, PgWireFrontendMessage::CancelRequest(_));
            if let PgWireFrontendMessage::CancelRequest(request) = &message {
                self.cancels.serve(request, socket.socket_addr().ip()).await;
            }
            let is_sync = matches!(message, PgWireFrontendMessage::Sync(_));
            let is_last = is_sync || matches!(message, PgWireFrontendMessage::Query(_));
            // After an error, the client's further messages are discarded up to Sync.
            let (waits_for_sync, is_copying) = match socket.state() {
                PgWireConnectionState::CopyInProgress(is_extended) => (*is_extended, true),
                _ => (message.is_extended_query() && !is_sync, false),
            };
            if let Some(session) = &session {
                session.look_ahead(&message, socket.read_buffer());
                session.cancel.listen().await;
            }
            let done = self.process(socket, message, is_damaged).await;
            let session = socket.session_extensions().get::<Session>();
            // A COPY FROM still runs while it waits for data.
            let awaits_data = matches!(socket.state(), PgWireConnectionState::CopyInProgress(_));
            if let Some(session) = &session
                && !(awaits_data && done.is_ok())
                && (is_last || socket.read_buffer().is_empty())
            {
                session.cancel.forget();
            }
            begin_next(socket, session.as_deref());
            if let Err(error) = done {
                let is_fatal = is_starting || error.is_fatal();
                if let Some(session) = session {
                    session.fail().await;
                    if is_copying {
                        // This rolls back the rows that were already inserted.
                        drop(Box::pin(session.end_implicit()).await);
                    }
                    socket.set_transaction_status(session.status().await);
                }
                process_error(socket, error, waits_for_sync).await?;
                if is_fatal {
                    return Ok(());
                }
            }
            if is_cancel {
                return Ok(());
            }
        }
    }

    /// Answers one message. `is_damaged` is true if its SQL text was not UTF-8.
    async fn process(
        &self,
        socket: &mut Connection,
        message: PgWireFrontendMessage,
        is_damaged: bool,
    ) -> PgWireResult<()> {
        if is_damaged && matches!(socket.state(), PgWireConnectionState::ReadyForQuery) {
            let message = "invalid byte sequence for encoding \"UTF8\"; convert the text to UTF-8";
            return Err(errors::of(&SqlState::InvalidCharacter.invalid(message)));
        }
        let handler = || Arc::clone(&self.handler);
        let (copies, cancels) = (Arc::new(Receiver), Arc::new(NoopHandler));
        process_message(
            message,
            socket,
            handler(),
            handler(),
            handler(),
            copies,
            cancels,
        )
        .await
    }
}

/// Waits for an event of the topics that the client listens to.
async fn next_event(session: Option<&Session>) -> TopicEvent {
    match session {
        Some(session) => session.next_event().await,
        None => std::future::pending().await,
    }
}

/// Waits until the client has lost its advisory locks. Another client may have them by now.
async fn locks_lost(session: Option<&Session>) -> PgWireError {
    match session {
        Some(session) => session.locks_lost().await,
        None => std::future::pending().await,
    }
}
