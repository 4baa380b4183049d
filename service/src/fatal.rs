//! Failures that stop the node: a broken disk or a corrupt state.

use raft::StartError;
use serde::de::DeserializeOwned;
use storage::Read;
use types::ids::{NodeId, Version};
use types::{Error, ErrorCode};

/// An error after which the node must not continue. Report it with [`FatalReporter::report`], which
/// returns the error for the client. The process then stops, so that no response is based on
/// corrupt state.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Fatal(String);

impl From<storage::Error> for Fatal {
    fn from(error: storage::Error) -> Fatal {
        Fatal(error.to_string())
    }
}

/// Returns the error for an unreadable record of the state.
fn corrupt(what: &str) -> Fatal {
    Fatal(format!("the state is corrupt: unreadable {what}"))
}

/// Reads a record that is stored as JSON after its version. Returns none if it does not exist.
pub fn record<T: DeserializeOwned>(
    state: &dyn Read,
    key: &[u8],
    what: &str,
) -> Result<Option<T>, Fatal> {
    let Some(stored) = state.get(key)? else {
        return Ok(None);
    };
    let (_, json) = Version::split(&stored).ok_or_else(|| corrupt(what))?;
    serde_json::from_slice(json)
        .map(Some)
        .map_err(|_| corrupt(what))
}

/// Returns advice for an operator on how to replace a node that cannot start.
pub fn replacing(node_id: NodeId) -> String {
    format!(
        "if the other members still have a quorum, start a new node with --join and an empty data \
         directory, then run `duet cluster replace {node_id}`; otherwise keep this directory \
         (docs/operations.md, \"The quorum is lost\")"
    )
}

/// Returns the message of a node that could not start, with advice if it cannot start again.
pub fn not_started(error: &StartError, node_id: NodeId) -> String {
    use storage::Error::{Corrupt, Io};
    let damaged = match error {
        StartError::Storage(Corrupt { .. } | Io { .. }) => true,
        StartError::Core(raft::Fatal::Storage(_)) => true,
        StartError::Storage(_) | StartError::Options(_) | StartError::Core(_) => false,
    };
    match damaged {
        true => format!("cannot start: {error}; {}", replacing(node_id)),
        false => format!("cannot start: {error}"),
    }
}

/// Returns the message of a node that had to stop, with advice if it cannot start again.
pub fn stopped(error: &dyn std::fmt::Display, node_id: NodeId) -> String {
    let how = replacing(node_id);
    format!("this node had to stop: {error}; if it does not start again, {how}")
}

/// Tells the main task to stop the process. Clones are cheap.
#[derive(Clone, Debug)]
pub struct FatalReporter(tokio::sync::mpsc::UnboundedSender<Fatal>);

impl FatalReporter {
    /// Returns a reporter and the receiver on which the main task waits.
    pub fn new() -> (FatalReporter, tokio::sync::mpsc::UnboundedReceiver<Fatal>) {
        // The channel stays short, because the first message stops the process.
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        (FatalReporter(sender), receiver)
    }

    /// Stops the process soon, and returns the error for the current request.
    pub fn report(&self, fatal: Fatal) -> Error {
        let message = "this node is stopping because its storage failed".to_owned();
        // Without a receiver the process is already stopping.
        drop(self.0.send(fatal));
        Error::new(ErrorCode::InternalError, message).maybe_applied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_at_the_start_contain_advice_if_necessary() {
        let damage = || storage::Error::Corrupt {
            what: "/data/7.sst".into(),
        };
        for error in [
            StartError::Storage(damage()),
            StartError::Core(raft::Fatal::Storage("/data/7.sst".into())),
        ] {
            let said = not_started(&error, 3);
            assert!(said.contains("/data/7.sst"), "{said}");
            assert!(said.contains("`duet cluster replace 3`"), "{said}");
        }
        let in_use = storage::Error::Foreign {
            what: "in use".into(),
        };
        let said = not_started(&StartError::Storage(in_use), 3);
        assert_eq!(said, "cannot start: in use");
    }
}
