//! The socket of a client. A statement that waits can watch it, to notice that the client has gone.

use std::io;
use std::os::fd::AsFd;
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use pgwire::tokio::server::MaybeTls;
use tokio::io::Interest;
use tokio::net::TcpStream;

/// The socket of a connection.
pub struct Socket(Arc<Mutex<MaybeTls>>);

/// Watches a socket without reading from it.
pub struct SocketWatch(Weak<Mutex<MaybeTls>>);

impl Socket {
    /// Takes over a stream.
    pub fn new(stream: MaybeTls) -> Socket {
        Socket(Arc::new(Mutex::new(stream)))
    }

    /// Returns the stream, for reading and writing.
    pub fn stream(&self) -> MutexGuard<'_, MaybeTls> {
        self.0.lock()
    }

    /// Returns a watch, which does not keep the socket open.
    pub fn watch(&self) -> SocketWatch {
        SocketWatch(Arc::downgrade(&self.0))
    }
}

impl SocketWatch {
    /// Waits until the client has closed the connection, even if some of its messages are unread.
    /// Uses a second file descriptor meanwhile.
    ///
    /// # Errors
    /// If no file descriptor is free.
    pub async fn closed(&self) -> io::Result<()> {
        let Some(copy) = self.copy()? else {
            return Ok(());
        };
        while !copy.ready(Interest::READABLE).await?.is_read_closed() {
            // Leave the bytes to the connection, and wait for the next event.
            let nothing = || Err::<(), _>(io::ErrorKind::WouldBlock.into());
            drop(copy.try_io(Interest::READABLE, nothing));
        }
        Ok(())
    }

    /// Returns another handle of the socket, or none if it is closed.
    fn copy(&self) -> io::Result<Option<TcpStream>> {
        let Some(socket) = self.0.upgrade() else {
            return Ok(None);
        };
        let copy = match &*socket.lock() {
            MaybeTls::Plain(stream) => stream.as_fd().try_clone_to_owned(),
            MaybeTls::Tls(stream) => stream.get_ref().0.as_fd().try_clone_to_owned(),
            _ => Err(io::ErrorKind::Unsupported.into()),
        };
        TcpStream::from_std(copy?.into()).map(Some)
    }
}
