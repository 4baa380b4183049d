//! Counts the messages that a signal or a cancel would reach if its transaction committed now.
//!
//! A count applies the earlier commands that matter for its key to a batch on the latest state.
//! Once such counts have cost more than all commands would, one batch gets them all, and further
//! counts only add the new ones. That batch serves until the client can have seen a later state.

use std::collections::BTreeSet;

use prost::Message;
use raft::Stamps;
use raft::apply::{ApplyFailure, apply_entry};
use sql::{Statement, Transaction};
use storage::Batch;
use topics::groups;
use types::command::{Command, Entry, Envelope, Notify};
use types::ids::LogIndex;
use types::{Error, ErrorCode};

use crate::limits::FORECAST_KEPT_MAX_BYTES;
use crate::state::consensus::View;

/// Lists of commands, in order.
type Commands = Box<dyn Iterator<Item = storage::Result<Vec<Command>>> + Send>;

/// The state that a transaction keeps between the counts of its signals and cancels.
#[derive(Default)]
pub(super) struct Forecast {
    /// Log index of the committed state on which the last batch was built.
    index: LogIndex,
    /// True if the client cannot have seen a later state.
    is_fresh: bool,
    /// Size of the commands that earlier counts have applied to batches which they did not keep.
    wasted_bytes: usize,
    /// A batch with all of the transaction's first commands, and their number.
    kept: Option<(Draft, usize)>,
}

impl Forecast {
    /// Makes the next count look at the latest state.
    pub fn expire(&mut self) {
        self.is_fresh = false;
    }

    /// Expires the forecast if this statement can have shown a later commit to the client.
    /// `has_moved` is true if the transaction took a later snapshot during the statement.
    pub fn follow(&mut self, statement: &Statement, has_moved: bool) {
        self.is_fresh &= match statement {
            Statement::ExecuteAs(execute) => return self.follow(&execute.statement, has_moved),
            _ if sql::runs_query(statement) => false,
            Statement::Insert(_) => !has_moved,
            Statement::Notify(_)
            | Statement::Publish(_)
            | Statement::Ack(_)
            | Statement::Nack(_)
            | Statement::StoreStep(_) => true,
            _ => false,
        };
    }

    /// Forgets a batch that has more than this number of the transaction's commands.
    pub fn roll_back_to(&mut self, commands: usize) {
        self.kept.take_if(|(_, kept)| *kept > commands);
    }

    /// Returns a function that counts what `notify` reaches after the statements in `earlier`. `at`
    /// has the version of apply and the time. The function blocks on the disk, has the errors of
    /// [`Draft::reached`], and also returns the forecast for the next count.
    pub fn count(
        mut self,
        (view, at): (&View, (u32, Stamps)),
        earlier: Option<&Transaction>,
        notify: Notify,
    ) -> impl FnOnce() -> sql::Result<(u64, Forecast)> + Send + use<> {
        let complete = earlier.and_then(|earlier| self.complete(view, earlier));
        let covered = complete
            .as_ref()
            .and(earlier)
            .map(Transaction::command_count);
        let (mut draft, commands): (Draft, Commands) = match complete {
            Some((draft, added)) => (draft, Box::new([Ok(added)].into_iter())),
            None => {
                let selected = earlier.map(|earlier| earlier.commands_before(&notify));
                (Draft::on(view), Box::new(selected.into_iter().flatten()))
            }
        };
        move || {
            let count = draft.reached(at, commands, &notify)?;
            self.wasted_bytes = covered.map_or(self.wasted_bytes + draft.bytes, |_| 0);
            let fits = draft.batch.size_bytes() <= FORECAST_KEPT_MAX_BYTES;
            self.kept = fits.then_some(draft).zip(covered);
            Ok((count, self))
        }
    }

    /// Returns a batch to keep, and the commands that it still lacks. Returns `None` while it is
    /// cheaper to apply only the commands of one key.
    fn complete(&mut self, view: &View, earlier: &Transaction) -> Option<(Draft, Vec<Command>)> {
        if self.index != view.index && !self.is_fresh {
            *self = Forecast::default();
        }
        self.is_fresh = true;
        if let Some((draft, first)) = self.kept.take()
            && let Some(added) = earlier.commands_from(first)
        {
            return Some((draft, added));
        }
        self.index = view.index;
        if self.wasted_bytes == 0 || self.wasted_bytes < earlier.encoded_len() {
            return None;
        }
        Some((Draft::on(view), earlier.commands_from(0)?))
    }
}

/// A state with commands that are not committed. It is never written.
struct Draft {
    batch: Batch,
    index: LogIndex,
    /// Size of the commands.
    bytes: usize,
}

impl Draft {
    fn on(view: &View) -> Draft {
        Draft {
            batch: Batch::new(view.state.clone()),
            index: view.index,
            bytes: 0,
        }
    }

    /// Applies commands, and then counts. One that is refused has no effect; the commit reports it.
    ///
    /// # Errors
    /// Those of [`groups::reached`] and [`sql::work::step`]. WRITE_CONFLICT if the commands do not
    /// fit the state. Their expectations are not checked, so that is no sign of damage.
    fn reached(
        &mut self,
        (apply_version, now): (u32, Stamps),
        commands: Commands,
        notify: &Notify,
    ) -> sql::Result<u64> {
        for list in commands {
            for command in list? {
                sql::work::step(1)?;
                (self.index, self.bytes) = (self.index + 1, self.bytes + command.encoded_len());
                let entry = Entry {
                    apply_version,
                    lease_time: now.lease_time,
                    wall_time: now.wall_time,
                    envelopes: vec![Envelope {
                        commands: vec![command],
                        ..Envelope::default()
                    }],
                };
                match apply_entry(&mut self.batch, self.index, &entry, &BTreeSet::new()) {
                    Ok(_) => {}
                    Err(ApplyFailure::Storage(error)) => return Err(error.into()),
                    Err(_) => return Err(conflict().into()),
                }
            }
        }
        match groups::reached(&self.batch, notify) {
            Err(storage::Error::Corrupt { .. }) if self.bytes > 0 => Err(conflict().into()),
            count => Ok(count??),
        }
    }
}

fn conflict() -> Error {
    let message = "could not serialize access due to a concurrent change of a topic";
    Error::new(ErrorCode::WriteConflict, message)
}
