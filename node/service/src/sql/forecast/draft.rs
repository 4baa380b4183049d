//! Applies commands of a transaction to a batch that is never written.

use std::collections::BTreeSet;

use raft::Stamps;
use raft::apply::{ApplyFailure, apply_entry};
use storage::Batch;
use topics::groups;
use types::command::{Command, Entry, Envelope, Notify};
use types::ids::LogIndex;
use types::{Error, ErrorCode};

use crate::state::consensus::View;

/// A signal or a cancel, with the latest state and the time.
pub(in crate::sql) struct Question {
    pub notify: Notify,
    /// True if only the deadline of the request limits the work.
    pub is_exact: bool,
    pub view: View,
    pub apply_version: u32,
    pub now: Stamps,
}

/// A state with commands that are not committed.
pub(super) struct Draft {
    pub batch: Batch,
    /// Log index of the committed state.
    index: LogIndex,
    commands: usize,
}

impl Draft {
    pub fn on(view: &View) -> Draft {
        Draft {
            batch: Batch::new(view.state.clone()),
            index: view.index,
            commands: 0,
        }
    }

    /// Applies a command. One that is refused has no effect; the commit reports it.
    ///
    /// # Errors
    /// WRITE_CONFLICT if the command does not fit the state. Its expectations are not checked, so
    /// that is no sign of damage.
    pub fn apply(&mut self, at: &Question, command: Command) -> sql::Result<()> {
        self.commands += 1;
        let entry = Entry {
            apply_version: at.apply_version,
            lease_time: at.now.lease_time,
            wall_time: at.now.wall_time,
            envelopes: vec![Envelope {
                commands: vec![command],
                ..Envelope::default()
            }],
        };
        let index = self.index + self.commands as LogIndex;
        match apply_entry(&mut self.batch, index, &entry, &BTreeSet::new()) {
            Ok(_) => Ok(()),
            Err(ApplyFailure::Storage(error)) => Err(error.into()),
            Err(_) => Err(conflict()),
        }
    }

    /// Counts the messages that a signal or a cancel reaches.
    ///
    /// # Errors
    /// Those of [`groups::reached`], and WRITE_CONFLICT as for [`Draft::apply`].
    pub fn reached(&self, notify: &Notify) -> sql::Result<u64> {
        match groups::reached(&self.batch, notify) {
            Err(storage::Error::Corrupt { .. }) if self.commands > 0 => Err(conflict()),
            count => Ok(count??),
        }
    }
}

fn conflict() -> sql::Failure {
    let message = "could not serialize access due to a concurrent change of a topic";
    Error::new(ErrorCode::WriteConflict, message).into()
}
