//! Options of a single request, and its response.

use std::ops::Deref;
use std::time::Duration;

use api::headers::Consistency;

/// Says whether a request may be repeated after an unknown outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Safety {
    /// The request may change something. It is repeated only if it certainly had no effect.
    #[default]
    Once,
    /// Repeating the request is harmless.
    Repeatable,
}

/// Options of one request. The default suits a write: linearizable, applied at most once.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RequestOptions {
    /// Idempotency key. A repeated write with the same key changes nothing and returns the first
    /// response.
    pub idempotency_key: Option<String>,
    /// Log index that the node must have applied before it serves the read.
    pub min_index: Option<u64>,
    /// Consistency of a read. Default: linearizable.
    pub consistency: Option<Consistency>,
    /// Deadline of this request. Default: the client's.
    pub timeout: Option<Duration>,
    /// Says whether the request may be repeated after an unknown outcome.
    pub safety: Safety,
    /// Id of the open transaction in which the statements run. See [`crate::Client::begin`].
    pub transaction: Option<String>,
}

impl RequestOptions {
    /// Returns the options of a linearizable read.
    pub fn read() -> RequestOptions {
        RequestOptions {
            safety: Safety::Repeatable,
            ..RequestOptions::default()
        }
    }

    /// Returns the options of a local read on a node that has applied at least `index`.
    pub fn local_from(index: u64) -> RequestOptions {
        RequestOptions {
            consistency: Some(Consistency::Local),
            min_index: Some(index),
            ..RequestOptions::read()
        }
    }

    /// Returns the options of a write with an idempotency key, which makes retries safe.
    pub fn idempotent(key: impl Into<String>) -> RequestOptions {
        RequestOptions {
            idempotency_key: Some(key.into()),
            ..RequestOptions::default()
        }
    }

    /// Sets the deadline.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> RequestOptions {
        self.timeout = Some(timeout);
        self
    }

    pub(crate) fn repeatable(&self) -> bool {
        self.safety == Safety::Repeatable || self.idempotency_key.is_some()
    }
}

/// A response body with its headers.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Answer<T> {
    /// The body.
    pub body: T,
    /// The log index that the response reflects.
    pub index: Option<u64>,
    /// Id of the node that sent the response.
    pub node: Option<u64>,
    /// URL that the request was sent to.
    pub url: String,
}

impl<T> Answer<T> {
    /// Returns a response from this URL that has neither a log index nor a node id.
    pub fn new(body: T, url: String) -> Answer<T> {
        Answer {
            body,
            index: None,
            node: None,
            url,
        }
    }

    /// Returns the same response with a converted body.
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Answer<U> {
        Answer {
            body: change(self.body),
            index: self.index,
            node: self.node,
            url: self.url,
        }
    }
}

impl<T> Deref for Answer<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.body
    }
}

/// Returns the name of the user for whom a call runs, or an error if the name is empty.
pub(crate) fn named(user: &str) -> Result<&str, crate::Error> {
    let refusal = || crate::Error::Configuration("the name of the user is empty".to_owned());
    (!user.is_empty()).then_some(user).ok_or_else(refusal)
}
