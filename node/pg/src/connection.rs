//! The connection of one client. It limits what the client can send, and takes little memory while
//! the client is idle.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use pgwire::error::PgWireResult;
use pgwire::messages::PgWireFrontendMessage;
use pgwire::messages::extendedquery::MESSAGE_TYPE_BYTE_PARSE;
use pgwire::messages::simplequery::MESSAGE_TYPE_BYTE_QUERY;
use pgwire::tokio::server::{MaybeTls, PgWireMessageServerCodec};
use service::capacity::share::Share;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio_util::codec::{Decoder, Framed, FramedParts};
use types::limits::{AUTH_BODY_MAX_BYTES, BODY_SMALL_BYTES};
use types::{Error, ErrorCode, Result};

use super::errors;
use super::memory::Held;
use super::prepared::Prepared;
use super::session::Session;
use super::socket::Socket;

/// Free space in a new buffer of a connection.
const BUFFER_BYTES: usize = 8 * 1024;
/// Number of spare buffers that a thread keeps, mostly 512 KiB in total. Further ones are freed.
const SPARE_MAX: usize = 64;

thread_local! {
    /// Buffers of connections that have become idle, for the next messages on this thread. Blocks
    /// of this size take the allocator much longer than small ones.
    static SPARE: RefCell<Vec<BytesMut>> = const { RefCell::new(Vec::new()) };
}

/// The connection of a client, with its buffers and the state of the protocol.
pub type Connection = Framed<Bounded, Codec>;

type Codec = PgWireMessageServerCodec<Arc<Prepared>>;

/// Limits what the client can send from now on. `starting` is the connection's slot until the
/// client has logged in.
pub fn limited(socket: Framed<MaybeTls, Codec>, starting: Share<IpAddr>) -> Connection {
    let old = socket.into_parts();
    let mut parts = FramedParts::new(Bounded::new(old.io, starting), old.codec);
    (parts.read_buf, parts.write_buf) = (old.read_buf, old.write_buf);
    Framed::from_parts(parts)
}

/// A message of the client.
pub struct Received {
    pub message: PgWireFrontendMessage,
    /// True if the SQL text was not UTF-8. pgwire has replaced its invalid bytes.
    pub is_damaged: bool,
}

/// Waits for the next message. Frees the buffers meanwhile, because many clients are idle most of
/// the time. Returns none if the client has closed the connection. After an error, no more messages
/// can be read.
pub async fn next_message(socket: &mut Connection) -> Option<PgWireResult<Received>> {
    let next = poll_fn(|context| {
        let mut buffer = std::mem::take(socket.read_buffer_mut());
        provide(&mut buffer);
        provide(socket.write_buffer_mut());
        let next = poll_message(socket, &mut buffer, context);
        if next.is_pending() {
            free(&mut buffer);
            free(socket.write_buffer_mut());
        }
        *socket.read_buffer_mut() = buffer;
        next
    });
    let next = next.await;
    match socket.get_mut().refused.take() {
        Some(refused) => Some(Err(errors::fatal(&refused))),
        None => next.transpose(),
    }
}

/// Reads until `buffer` has a message. `Framed` would not show the bytes before it decodes them.
fn poll_message(
    socket: &mut Connection,
    buffer: &mut BytesMut,
    context: &mut Context<'_>,
) -> Poll<PgWireResult<Option<Received>>> {
    loop {
        let is_damaged = sql_text(buffer).is_some_and(|text| str::from_utf8(text).is_err());
        if let Some(message) = socket.codec_mut().decode(buffer)? {
            return Poll::Ready(Ok(Some(Received {
                message,
                is_damaged,
            })));
        }
        buffer.reserve(1);
        if ready!(pin!(socket.get_mut().read_buf(buffer)).poll(context))? == 0 {
            return Poll::Ready(Ok(None));
        }
    }
}

/// Returns the SQL text of the first message, if that is a complete Query or Parse.
fn sql_text(buffer: &[u8]) -> Option<&[u8]> {
    let (&[kind, a, b, c, d], rest) = buffer.split_first_chunk()?;
    let body = rest.get(..(u32::from_be_bytes([a, b, c, d]) as usize).checked_sub(4)?)?;
    let mut texts = body.split(|byte| *byte == 0);
    match kind {
        MESSAGE_TYPE_BYTE_QUERY => texts.next(),
        MESSAGE_TYPE_BYTE_PARSE => texts.nth(1),
        _ => None,
    }
}

/// Gives an empty buffer space for a message.
fn provide(buffer: &mut BytesMut) {
    if buffer.capacity() == 0
        && let Some(spare) = SPARE.with_borrow_mut(Vec::pop)
    {
        *buffer = spare;
    }
    if buffer.is_empty() {
        buffer.reserve(BUFFER_BYTES);
    }
}

/// Takes the memory of an empty buffer away.
fn free(buffer: &mut BytesMut) {
    if buffer.is_empty() {
        let freed = std::mem::take(buffer);
        SPARE.with_borrow_mut(|spare| {
            if spare.len() < SPARE_MAX {
                spare.push(freed);
            }
        });
    }
}

/// Prepares the connection for the next message after the last one was answered. `session` is none
/// until the client has logged in.
pub fn begin_next(socket: &mut Connection, session: Option<&Session>) {
    if std::mem::take(&mut socket.get_mut().largest) > BODY_SMALL_BYTES {
        // `free` replaces only empty buffers. Those of a client that pipelines its messages may
        // never be empty, so shrink them here.
        shrink(socket.read_buffer_mut());
        shrink(socket.write_buffer_mut());
    }
    let arrived = socket.read_buffer().len();
    let bounded = socket.get_mut();
    bounded.arrived = arrived;
    if let Some(held) = &mut bounded.held {
        held.free();
    } else if let Some(session) = session {
        bounded.held = Some(session.memory.nothing());
        session.socket.get_or_init(|| bounded.socket.watch());
        bounded.lock_out = session
            .until_locked_out()
            .map(Mutex::new)
            .map(LockOut::Awaited);
        drop(bounded.starting.take());
    }
}

fn shrink(buffer: &mut BytesMut) {
    let mut smaller = BytesMut::with_capacity(buffer.len() + BUFFER_BYTES);
    smaller.extend_from_slice(buffer);
    *buffer = smaller;
}

/// A socket that limits how much it reads for one message. Otherwise a client could fill the memory
/// with messages that never end.
pub struct Bounded {
    socket: Socket,
    /// The connection's slot until the client has logged in.
    starting: Option<Share<IpAddr>>,
    /// Number of bytes that have arrived of the current message.
    arrived: usize,
    /// The counted memory for these bytes. None before the login.
    held: Option<Held>,
    /// The reason why the current message is not read to its end.
    refused: Option<Error>,
    /// Largest number of bytes in a buffer since the last message.
    largest: usize,
    /// None before the login.
    lock_out: Option<LockOut>,
}

/// Tells whether the user of a connection is locked out.
enum LockOut {
    /// The mutex is never locked. It makes the connection `Sync`, as pgwire requires.
    Awaited(Mutex<BoxFuture<'static, Error>>),
    Happened,
}

impl Bounded {
    fn new(stream: MaybeTls, starting: Share<IpAddr>) -> Bounded {
        Bounded {
            socket: Socket::new(stream),
            starting: Some(starting),
            arrived: 0,
            held: None,
            refused: None,
            largest: 0,
            lock_out: None,
        }
    }

    /// Fails a write that has to wait, once the user is locked out. A client that reads nothing
    /// would otherwise keep its connection and its results.
    fn unless_locked_out<T>(
        &mut self,
        written: Poll<io::Result<T>>,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        let (Poll::Pending, Some(lock_out)) = (&written, &mut self.lock_out) else {
            return written;
        };
        if let LockOut::Awaited(event) = lock_out
            && event.get_mut().poll_unpin(context).is_pending()
        {
            return Poll::Pending;
        }
        *lock_out = LockOut::Happened;
        Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()))
    }

    /// Checks that the current message may have more bytes. The limit is lower until the client has
    /// logged in.
    fn check(&mut self) -> Result<()> {
        let most = match self.held {
            Some(_) => crate::limits::PG_MESSAGE_MAX_BYTES,
            None => AUTH_BODY_MAX_BYTES,
        };
        if self.arrived >= most {
            let message = format!("a message has more than {most} bytes");
            return Err(Error::new(ErrorCode::BodyTooLarge, message));
        }
        match &mut self.held {
            Some(held) if self.arrived > BODY_SMALL_BYTES => held.resize(self.arrived),
            _ => Ok(()),
        }
    }
}

impl AsyncRead for Bounded {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Err(error) = self.check() {
            let message = error.message.clone();
            self.refused = Some(error);
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, message)));
        }
        // Read little at once, because the bytes may belong to later messages.
        let before = buffer.filled().len();
        let mut stream = self.socket.stream();
        let mut piece = (&mut *stream).take(BODY_SMALL_BYTES as u64);
        let read = Pin::new(&mut piece).poll_read(context, buffer);
        drop(stream);
        let bytes = buffer.filled().len() - before;
        self.arrived += bytes;
        self.largest = self.largest.max(self.arrived);
        read
    }
}

impl AsyncWrite for Bounded {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.largest = self.largest.max(bytes.len());
        let written = Pin::new(&mut *self.socket.stream()).poll_write(context, bytes);
        self.unless_locked_out(written, context)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut *self.socket.stream()).poll_flush(context);
        self.unless_locked_out(written, context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut *self.socket.stream()).poll_shutdown(context);
        self.unless_locked_out(written, context)
    }
}

#[cfg(test)]
mod tests {
    use pgwire::api::{ClientInfo, DefaultClient, PgWireConnectionState};
    use service::capacity::share::Shares;
    use tokio::io::AsyncWriteExt;
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Returns the connection of a client that has logged in, and the client's end of it.
    async fn connected() -> (Connection, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("has an address");
        let client = TcpStream::connect(address).await.expect("a listener");
        let (stream, peer) = listener.accept().await.expect("a client");
        let codec = PgWireMessageServerCodec::new(DefaultClient::new(peer, false));
        let starting = Shares::new(1).take(peer.ip()).expect("a free slot");
        let mut socket = limited(Framed::new(MaybeTls::Plain(stream), codec), starting);
        socket.set_state(PgWireConnectionState::ReadyForQuery);
        (socket, client)
    }

    #[tokio::test]
    async fn an_idle_connection_has_no_buffers() {
        let (mut socket, mut client) = connected().await;
        for _ in 0..2 {
            assert!(futures::poll!(pin!(next_message(&mut socket))).is_pending());
            assert_eq!(socket.read_buffer().capacity(), 0);
            assert_eq!(socket.write_buffer().capacity(), 0);
            let query = b"Q\0\0\0\x0dSELECT 1\0";
            client.write_all(query).await.expect("is connected");
            match next_message(&mut socket)
                .await
                .map(|next| next.map(|of| of.message))
            {
                Some(Ok(PgWireFrontendMessage::Query(query))) => {
                    assert_eq!(query.query, "SELECT 1");
                }
                other => panic!("{other:?}"),
            }
            assert!(socket.write_buffer().capacity() >= BUFFER_BYTES);
        }
    }
}
