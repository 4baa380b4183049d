//! Failures of the state outside of apply. A broken disk stops the node. Records that disagree
//! fail only the request, because all nodes have the same records and would all stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft::StartError;
use serde::de::DeserializeOwned;
use storage::Read;
use types::ids::{LogIndex, NodeId, Version};
use types::{Error, ErrorCode};

/// An error in reading the state. Report it with [`FatalReporter::report`], which returns the error
/// for the client.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct Fatal(#[from] storage::Error);

/// Returns the error for an unreadable record of the state.
fn corrupt(what: &str) -> Fatal {
    let what = format!("unreadable {what}");
    Fatal(storage::Error::Corrupt { what })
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

/// Returns advice for an operator on an entry that cannot be applied.
pub fn skipping(index: LogIndex) -> String {
    format!(
        "if all nodes stop at this entry, run `duet cluster recover --skip-entry {index}` \
         (docs/operations.md, \"An entry stops every node\")"
    )
}

/// Returns the message of a node that could not start, with advice if it cannot start again.
pub fn not_started(error: &StartError, node_id: NodeId) -> String {
    use storage::Error::{Corrupt, Damaged, Io};
    let damaged = match error {
        StartError::Core(raft::Fatal::Poisoned { index, .. }) => {
            return format!("cannot start: {error}; {}", skipping(*index));
        }
        StartError::Storage(Corrupt { .. } | Damaged { .. } | Io { .. }) => true,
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

/// Same as [`stopped`], for the end of consensus.
pub fn ended(error: &raft::Fatal, node_id: NodeId) -> String {
    match error {
        raft::Fatal::Poisoned { index, .. } => {
            format!("this node had to stop: {error}; {}", skipping(*index))
        }
        _ => stopped(error, node_id),
    }
}

/// Tells the main task to stop the process. Clones are cheap.
#[derive(Clone, Debug)]
pub struct FatalReporter {
    sender: tokio::sync::mpsc::UnboundedSender<Fatal>,
    inconsistencies: Arc<AtomicU64>,
}

impl FatalReporter {
    /// Returns a reporter and the receiver on which the main task waits.
    pub fn new() -> (FatalReporter, tokio::sync::mpsc::UnboundedReceiver<Fatal>) {
        // The channel stays short, because the first message stops the process.
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        let inconsistencies = Arc::default();
        (
            FatalReporter {
                sender,
                inconsistencies,
            },
            receiver,
        )
    }

    /// Returns how often this process has met records that disagree.
    pub fn inconsistencies(&self) -> u64 {
        self.inconsistencies.load(Ordering::Relaxed)
    }

    /// Returns the error for the current request. Stops the process soon if the disk has failed.
    pub fn report(&self, fatal: Fatal) -> Error {
        if let Fatal(storage::Error::Corrupt { what }) = &fatal {
            self.inconsistencies.fetch_add(1, Ordering::Relaxed);
            // Only the log gets the details, because they can have another user's key.
            tracing::error!(
                record = what,
                "stored records disagree; run `duet cluster check`"
            );
            let message = "stored records disagree; an administrator must run `duet cluster check` \
                           (docs/operations.md, \"Checking the data\")";
            return Error::new(ErrorCode::InternalError, message).maybe_applied();
        }
        let message = "this node is stopping because its storage failed".to_owned();
        // Without a receiver the process is already stopping.
        drop(self.sender.send(fatal));
        Error::new(ErrorCode::InternalError, message).maybe_applied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_disk_stops_the_node() {
        let (reporter, mut stops) = FatalReporter::new();
        let error = reporter.report(corrupt("key of ann"));
        assert!(!error.message.contains("ann"), "{error}");
        assert!(stops.try_recv().is_err());
        let what = "7.sst".to_owned();
        reporter.report(storage::Error::Damaged { what }.into());
        assert!(stops.try_recv().is_ok());
        assert_eq!(reporter.inconsistencies(), 1);
    }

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
