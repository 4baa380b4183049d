//! Names and values of Duet's HTTP headers. Names are lower case, as HTTP/2 requires.

use std::fmt;
use std::str::FromStr;

/// Request: consistency of a read, see [`Consistency`].
pub const CONSISTENCY: &str = "duet-consistency";
/// Request: log index that the node must have applied before it serves the read.
pub const MIN_INDEX: &str = "duet-min-index";
/// Request: idempotency key. A repeated write with the same key returns the first response.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// Request: deadline in milliseconds.
pub const TIMEOUT_MS: &str = "duet-timeout-ms";
/// Request: milliseconds by which the progress of a background job, of a scan of the state or of
/// the removal of a voter can extend the deadline. Each step starts the timeout again.
pub const EXTEND_MS: &str = "duet-extend-ms";
/// Request: the positive number by which `system.activity` and `pg_cancel_backend` know the SQL
/// statements of this request.
pub const PID: &str = "duet-pid";
/// Request: id of the open transaction in which the SQL statements run.
pub const TRANSACTION: &str = "duet-transaction";
/// Request: id of the last event that the client received from a stream.
pub const LAST_EVENT_ID: &str = "last-event-id";
/// Request: the trace that the messages of the SQL statements belong to (W3C Trace Context).
pub const TRACEPARENT: &str = "traceparent";

/// Response: log index that the response reflects.
pub const INDEX: &str = "duet-index";
/// Response: id of the node that sent it.
pub const NODE: &str = "duet-node";
/// Response: seconds to wait before a retry.
pub const RETRY_AFTER: &str = "retry-after";

/// Consistency of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before the read was sent, on any node.
    #[default]
    Linearizable,
    /// The read sees what this node has applied, without waiting.
    Local,
}

impl Consistency {
    /// Returns the value of the header.
    pub const fn as_str(self) -> &'static str {
        match self {
            Consistency::Linearizable => "linearizable",
            Consistency::Local => "local",
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The error for any other value of the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownConsistency;

impl fmt::Display for UnknownConsistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Duet-Consistency must be `linearizable` or `local`")
    }
}

impl std::error::Error for UnknownConsistency {}

impl FromStr for Consistency {
    type Err = UnknownConsistency;

    fn from_str(text: &str) -> Result<Consistency, UnknownConsistency> {
        [Consistency::Linearizable, Consistency::Local]
            .into_iter()
            .find(|known| known.as_str().eq_ignore_ascii_case(text.trim()))
            .ok_or(UnknownConsistency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consistency_is_parsed_in_any_case() {
        assert_eq!("local".parse(), Ok(Consistency::Local));
        assert_eq!(" Linearizable ".parse(), Ok(Consistency::Linearizable));
        assert_eq!("eventual".parse::<Consistency>(), Err(UnknownConsistency));
    }
}
