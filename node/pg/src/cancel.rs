//! Remembers a client's request to cancel, which arrives on another connection.
//!
//! As in PostgreSQL, a request counts from the first message of a statement until the server waits
//! for the client again. One that arrives during Parse therefore cancels the Execute behind it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;

use futures::FutureExt;
use futures::channel::oneshot::Receiver;
use parking_lot::Mutex;
use pgwire::api::ConnectionHandle;
use pgwire::error::{PgWireError, PgWireResult};

/// The requests to cancel the statements of one connection.
#[derive(Default)]
pub struct Cancel {
    handle: Option<Arc<ConnectionHandle>>,
    /// Receives the request. `None` while requests are ignored.
    request: Mutex<Option<Receiver<()>>>,
    /// Number of requests that have arrived.
    arrived: AtomicU64,
}

impl Cancel {
    /// Returns the requests that arrive at `handle`.
    pub fn new(handle: Option<Arc<ConnectionHandle>>) -> Cancel {
        Cancel {
            handle,
            ..Cancel::default()
        }
    }

    /// Remembers a request from now on, unless that is already so.
    pub async fn listen(&self) {
        let is_listening = self.request.lock().is_some();
        if let Some(handle) = self.handle.as_ref().filter(|_| !is_listening) {
            let request = handle.start_query().await;
            *self.request.lock() = Some(request);
        }
    }

    /// Forgets a request that has had no effect, and ignores further ones.
    pub fn forget(&self) {
        drop(self.check());
        *self.request.lock() = None;
    }

    /// Returns the number of requests that were used or forgotten.
    pub fn count(&self) -> u64 {
        self.arrived.load(Ordering::Relaxed)
    }

    fn canceled(&self) -> PgWireError {
        self.arrived.fetch_add(1, Ordering::Relaxed);
        PgWireError::QueryCanceled
    }

    /// Waits for a request, and returns the error for the cancelled statement. Each request cancels
    /// only one.
    pub async fn requested(&self) -> PgWireError {
        self.listen().await;
        let received = std::future::poll_fn(|context| match &mut *self.request.lock() {
            Some(request) => request.poll_unpin(context).map(|sent| sent.is_ok()),
            None => Poll::Ready(false),
        });
        let is_requested = received.await;
        *self.request.lock() = None;
        if !is_requested {
            std::future::pending::<()>().await;
        }
        self.canceled()
    }

    /// Returns the error of [`Cancel::requested`] if a request has already arrived.
    pub fn check(&self) -> PgWireResult<()> {
        let mut request = self.request.lock();
        let arrived = request.take_if(|request| request.try_recv() == Ok(Some(())));
        arrived.map_or(Ok(()), |_| Err(self.canceled()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_lasts_until_it_is_used_or_forgotten() {
        let handle = Arc::new(ConnectionHandle::new());
        let cancel = Cancel::new(Some(Arc::clone(&handle)));
        handle.cancel().await;
        cancel.listen().await;
        assert!(cancel.check().is_ok(), "the session was idle");

        handle.cancel().await;
        cancel.listen().await;
        assert!(cancel.requested().now_or_never().is_some());
        assert!(cancel.requested().now_or_never().is_none());

        handle.cancel().await;
        assert!(cancel.check().is_err() && cancel.check().is_ok());

        cancel.listen().await;
        handle.cancel().await;
        cancel.forget();
        assert!(cancel.requested().now_or_never().is_none());
    }
}
