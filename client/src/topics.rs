//! Requests that read and acknowledge messages.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::paths;
use api::topics::{
    AckRequest, AckResponse, ConsumeRequest, ConsumeResponse, ExtendRequest, ExtendResponse,
    LatestOffsetsRequest, LatestOffsetsResponse, NackRequest, NackResponse, TopicPartition,
};
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::options::{Answer, RequestOptions};
use crate::send::{Call, json};
use crate::{Client, Error};

/// Returns options with a new idempotency key, so that the request can be retried and applies once.
pub(crate) fn once() -> RequestOptions {
    RequestOptions::idempotent(new_key())
}

/// Returns a unique idempotency key: a random number of this process and a counter.
pub(crate) fn new_key() -> String {
    static PROCESS: OnceLock<(u64, u64)> = OnceLock::new();
    static COUNT: AtomicU64 = AtomicU64::new(0);
    // `RandomState` has random keys, so the hash of no input is random too.
    let random = || RandomState::new().build_hasher().finish();
    let (first, second) = PROCESS.get_or_init(|| (random(), random()));
    let count = COUNT.fetch_add(1, Ordering::Relaxed);
    format!("{first:016x}{second:016x}-{count}")
}

impl Client {
    /// Reads messages. The request is retried if its response is lost. Messages that the lost
    /// response leased are delivered again after their lease expires.
    pub async fn consume(
        &self,
        request: &ConsumeRequest,
    ) -> Result<Answer<ConsumeResponse>, Error> {
        self.consume_with(request, &RequestOptions::read()).await
    }

    /// Reads messages with options.
    pub async fn consume_with(
        &self,
        request: &ConsumeRequest,
        options: &RequestOptions,
    ) -> Result<Answer<ConsumeResponse>, Error> {
        let call = Call {
            method: Method::POST,
            path: paths::TOPICS_CONSUME,
            body: Some(json(request)?),
            options,
            with_token: true,
            waits: Duration::from_secs(request.timeout_seconds.unwrap_or(0)),
        };
        self.inner.send(call).await
    }

    /// Acknowledges messages. The request is retried with the same idempotency key if its response
    /// is lost.
    pub async fn ack(&self, request: &AckRequest) -> Result<Answer<AckResponse>, Error> {
        self.post(paths::TOPICS_ACK, request, &once()).await
    }

    /// Releases leased messages. Retried like [`Client::ack`].
    pub async fn nack(&self, request: &NackRequest) -> Result<Answer<NackResponse>, Error> {
        self.post(paths::TOPICS_NACK, request, &once()).await
    }

    /// Extends a lease. Retried like [`Client::ack`].
    pub async fn extend(&self, request: &ExtendRequest) -> Result<Answer<ExtendResponse>, Error> {
        self.post(paths::TOPICS_EXTEND, request, &once()).await
    }

    /// Returns the next and the last offset of partitions.
    pub async fn latest_offsets(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> Result<Answer<LatestOffsetsResponse>, Error> {
        let mut request = LatestOffsetsRequest::default();
        request.partitions = partitions;
        self.post(
            paths::TOPICS_LATEST_OFFSETS,
            &request,
            &RequestOptions::read(),
        )
        .await
    }

    pub(crate) async fn post<B: Serialize, T: DeserializeOwned>(
        &self,
        path: &str,
        body: &B,
        options: &RequestOptions,
    ) -> Result<Answer<T>, Error> {
        let call = Call {
            method: Method::POST,
            path,
            body: Some(json(body)?),
            options,
            with_token: true,
            waits: Duration::ZERO,
        };
        self.inner.send(call).await
    }

    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        with_token: bool,
        options: &RequestOptions,
    ) -> Result<Answer<T>, Error> {
        let call = Call {
            method: Method::GET,
            path,
            body: None,
            options,
            with_token,
            waits: Duration::ZERO,
        };
        self.inner.send(call).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idempotency_keys_are_unique() {
        let (first, second) = (new_key(), new_key());
        assert_ne!(first, second);
        assert!(first.len() <= types::limits::IDEMPOTENCY_KEY_MAX_BYTES);
    }
}
