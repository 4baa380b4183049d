//! The reasons why other nodes have not responded to this node's last status request.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use types::ids::NodeId;

use crate::report::{ConnectionError, one_line};
use crate::rpc::auth::NotProven;
use crate::rpc::versions;

/// The last error of each node that has not responded since.
#[derive(Default)]
pub(crate) struct Failures {
    nodes: Mutex<BTreeMap<NodeId, ConnectionError>>,
}

impl Failures {
    /// Records the error of a call, and returns the best known reason for it.
    pub(crate) fn record(&self, node_id: NodeId, error: &str, has_tls: bool) -> ConnectionError {
        let mut nodes = self.lock();
        let reason = rejection(error);
        // A node refuses a certificate after the caller's side of the TLS handshake is complete.
        // The caller often notices the closed connection before it reads the alert.
        let is_closed = is_closed(error);
        if let Some(known) = nodes.get(&node_id)
            && known.rejected
            && is_closed
        {
            return known.clone();
        }
        let reason = reason.or_else(|| {
            let guess = "it closed the connection, probably because of this node's certificate";
            (is_closed && has_tls).then(|| format!("{guess}: {error}"))
        });
        let failure = ConnectionError {
            node_id,
            message: one_line(reason.as_deref().unwrap_or(error)),
            rejected: reason.is_some(),
        };
        nodes.insert(node_id, failure.clone());
        failure
    }

    /// Forgets the error of a node, because it has responded.
    pub(crate) fn clear(&self, node_id: NodeId) {
        self.lock().remove(&node_id);
    }

    /// Returns the errors of the nodes that run, but whose connections are rejected.
    pub(crate) fn rejections(&self) -> Vec<ConnectionError> {
        let nodes = self.lock();
        let rejections = nodes.values().filter(|failure| failure.rejected);
        rejections.cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, ConnectionError>> {
        // Poisoning can be ignored, because each value is changed in one step.
        self.nodes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns true if the error says only that the other node has closed the connection.
pub(crate) fn is_closed(error: &str) -> bool {
    rejection(error).is_none()
        && (error.contains("connection closed") || error.contains("connection error:"))
}

/// Returns a text for operators if the error shows that one node does not accept the other.
fn rejection(error: &str) -> Option<String> {
    // This is how HTTP/2 reads a TLS alert.
    if error.contains("frame with invalid size") {
        return Some(format!("it seems to use TLS, unlike this node: {error}"));
    }
    let is_refused = error == NotProven.to_string() || versions::is_refusal(error);
    (is_refused || is_tls_failure(error)).then(|| error.to_owned())
}

/// Returns true for the message of a rustls error: one side does not trust the other, or does not
/// use TLS. The error itself is hidden inside HTTP/2 errors, so this has to compare texts.
pub(super) fn is_tls_failure(cause: &str) -> bool {
    [
        "invalid peer certificate",
        "received fatal alert",
        "received corrupt message",
    ]
    .iter()
    .any(|message| cause.contains(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALERT: &str = "transport error: connection error: received fatal alert: UnknownCA";
    const CLOSED: &str =
        "transport error: connection error: stream closed because of a broken pipe";
    const DOWN: &str = "transport error: tcp connect error: Connection refused (os error 111)";

    #[test]
    fn a_closed_connection_does_not_hide_the_alert() {
        let failures = Failures::default();
        assert!(!failures.record(2, CLOSED, false).rejected);
        assert!(failures.record(2, CLOSED, true).rejected);
        failures.record(2, ALERT, true);
        assert_eq!(failures.record(2, CLOSED, true).message, ALERT);
        assert_eq!(failures.rejections().len(), 1);
        assert!(!failures.record(2, DOWN, true).rejected);
        assert!(failures.rejections().is_empty());
    }

    #[test]
    fn another_secret_is_a_rejection_until_the_node_responds() {
        let failures = Failures::default();
        assert!(failures.record(2, &NotProven.to_string(), false).rejected);
        failures.clear(2);
        assert!(failures.rejections().is_empty());
    }

    #[test]
    fn the_text_of_another_node_is_one_short_line() {
        let text = "\u{1b}[2J\n".repeat(1_000);
        let message = Failures::default().record(2, &text, false).message;
        assert_eq!(message.len(), crate::limits::STATUS_ERROR_MAX_CHARS);
        assert!(!message.contains(char::is_control), "{message:?}");
    }
}
