//! Counts the messages that a signal or a cancel would reach if its transaction committed now.

use std::collections::BTreeSet;

use raft::Stamps;
use raft::apply::{ApplyFailure, apply_entry};
use storage::Batch;
use topics::groups;
use types::command::{Command, Entry, Envelope, Notify};
use types::{Error, ErrorCode};

use crate::state::consensus::View;

/// Applies the `earlier` commands to a batch that is thrown away, and counts there. A command that
/// is refused has no effect; the commit reports it.
///
/// # Errors
/// Those of [`groups::reached`] and [`sql::work::step`]. WRITE_CONFLICT if the commands do not fit
/// the state. Their expectations are not checked, so that is no sign of damage.
pub(super) fn reached(
    View { mut index, state }: View,
    (apply_version, now): (u32, Stamps),
    earlier: impl Iterator<Item = storage::Result<Vec<Command>>>,
    notify: &Notify,
) -> sql::Result<u64> {
    let mut batch = Batch::new(state);
    for commands in earlier {
        for command in commands? {
            sql::work::step(1)?;
            let entry = Entry {
                apply_version,
                lease_time: now.lease_time,
                wall_time: now.wall_time,
                envelopes: vec![Envelope {
                    commands: vec![command],
                    ..Envelope::default()
                }],
            };
            index += 1;
            match apply_entry(&mut batch, index, &entry, &BTreeSet::new()) {
                Ok(_) => {}
                Err(ApplyFailure::Storage(error)) => return Err(error.into()),
                Err(_) => return Err(conflict().into()),
            }
        }
    }
    match groups::reached(&batch, notify) {
        Err(storage::Error::Corrupt { .. }) if !batch.is_empty() => Err(conflict().into()),
        count => Ok(count??),
    }
}

fn conflict() -> Error {
    let message = "could not serialize access due to a concurrent change of a topic";
    Error::new(ErrorCode::WriteConflict, message)
}
