//! Keeps a draft with the commands for all keys between the counts of a transaction.

use std::sync::Arc;

use sql::shares::Share;
use sql::work::{for_another_thread, with_size};
use storage::Savepoint;
use types::command::Command;
use types::ids::LogIndex;

use super::draft::{Draft, Question};
use crate::state::consensus::View;

/// A draft with all of a transaction's first commands.
pub(super) struct Kept {
    pub draft: Draft,
    /// Log index of the draft's committed state.
    pub index: LogIndex,
    /// True if the client cannot have seen a later state.
    pub is_fresh: bool,
    /// Number of the transaction's commands that the draft covers.
    pub commands: usize,
    marks: Vec<Mark>,
    memory: Arc<Share>,
    /// Number of the bytes that count towards `memory`.
    bytes: usize,
}

/// The state of the draft before a command.
struct Mark {
    command: usize,
    savepoint: Savepoint,
    bytes: usize,
}

impl Kept {
    pub fn on(view: &View, memory: Arc<Share>) -> Kept {
        Kept {
            draft: Draft::on(view),
            index: view.index,
            is_fresh: true,
            commands: 0,
            marks: Vec::new(),
            memory,
            bytes: 0,
        }
    }

    /// Undoes all but this number of the transaction's commands.
    pub fn roll_back_to(&mut self, commands: usize) {
        self.commands = self.commands.min(commands);
        let kept = self.marks.partition_point(|mark| mark.command < commands);
        if let Some(mark) = self.marks.drain(kept..).next() {
            self.draft.batch.rollback(mark.savepoint);
            self.memory.give_back(self.bytes - mark.bytes);
            self.bytes = mark.bytes;
        }
    }

    /// Applies a part of the command with this number. Returns false if the user has no memory for
    /// it. The draft is of no use then.
    ///
    /// # Errors
    /// Those of [`Draft::apply`].
    pub fn add(&mut self, at: &Question, number: usize, command: &Command) -> sql::Result<bool> {
        let apply = || {
            self.marks.push(Mark {
                command: number,
                savepoint: self.draft.batch.savepoint(),
                bytes: self.bytes,
            });
            self.draft.apply(at, command.clone())
        };
        let (applied, bytes) = for_another_thread(|| with_size(apply));
        applied?;
        let fits = self.memory.take(bytes);
        if fits {
            self.bytes += bytes;
        }
        Ok(fits)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.memory.give_back(self.bytes);
    }
}
