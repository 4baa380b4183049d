//! Detects responses whose body was never sent.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::{Body, Bytes};
use hyper::body::{Body as HttpBody, Frame, SizeHint};
use service::requests::delivery::OnUndelivered;

/// Returns the same body. The action of `undelivered` runs if the body is dropped before any part
/// of it was taken for sending.
pub fn watch(undelivered: OnUndelivered, body: Body) -> Body {
    Body::new(Watched { body, undelivered })
}

struct Watched {
    body: Body,
    undelivered: OnUndelivered,
}

impl HttpBody for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        let polled = Pin::new(&mut this.body).poll_frame(cx);
        if polled.is_ready() {
            this.undelivered.delivered();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use http_body_util::BodyExt;

    use super::*;

    fn watched() -> (Arc<AtomicBool>, Body) {
        let lost = Arc::new(AtomicBool::new(false));
        let seen = Arc::clone(&lost);
        let watch = OnUndelivered::new(move || seen.store(true, Ordering::SeqCst));
        (lost, super::watch(watch, Body::from("messages")))
    }

    #[tokio::test]
    async fn a_body_that_is_read_counts_as_delivered() {
        let (lost, body) = watched();
        let read = body.collect().await.expect("reads").to_bytes();
        assert_eq!(&read[..], b"messages");
        assert!(!lost.load(Ordering::SeqCst));
    }

    #[tokio::test]
    async fn a_body_that_is_dropped_does_not() {
        let (lost, body) = watched();
        drop(body);
        assert!(lost.load(Ordering::SeqCst));
    }
}
