//! Keeps a draft with the commands for all keys, while other clients go on committing.
//!
//! The draft stays on its committed state. When the client can have seen a later one, the draft
//! serves only the keys whose jobs are the same in both.

use std::sync::Arc;

use sql::shares::Share;
use sql::work::{self, for_another_thread, with_size};
use sql::{Selection, Transaction};
use storage::keys::queues::dead_letter;
use storage::keys::topics::tail;
use storage::{Read, Savepoint};
use topics::groups::Reach;
use types::command::{Command, CommandKind};
use types::partition::partition_of;

use super::draft::{Draft, Question, conflict};
use crate::state::consensus::View;

/// A draft with all of a transaction's first commands.
pub(super) struct Kept {
    /// True if the client cannot have seen a later state than `base`.
    pub is_fresh: bool,
    base: View,
    draft: Draft,
    /// Number of the transaction's commands that the draft covers.
    commands: usize,
    marks: Vec<Mark>,
    /// True if the draft may have a queue that the committed states lack.
    has_new_queue: bool,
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
            is_fresh: true,
            base: view.clone(),
            draft: Draft::on(view),
            commands: 0,
            marks: Vec::new(),
            has_new_queue: false,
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

    /// Returns the commands that the draft lacks, which the caller must pass to [`Kept::count`].
    pub fn take_new(&mut self, transaction: &Transaction) -> Selection {
        let first = std::mem::replace(&mut self.commands, transaction.command_count());
        transaction.commands_from(first)
    }

    /// Applies the new commands, and counts. Returns `None` if other clients have changed the jobs
    /// of the key. Blocks on the disk.
    ///
    /// # Errors
    /// If the draft cannot take a command, for lack of memory or because its state is too old. It
    /// is of no use after any error.
    pub fn count(&mut self, new: Selection, question: &Question) -> sql::Result<Option<u64>> {
        self.is_fresh |= self.base.index == question.view.index;
        for list in new.lists {
            for (number, command) in list? {
                work::step(1)?;
                if !self.add(number, &command, question)? {
                    return Err(conflict());
                }
            }
        }
        if !self.is_fresh && !self.has_same_jobs(question)? {
            return Ok(None);
        }
        self.draft.reached(&question.notify).map(Some)
    }

    /// Returns false if the draft cannot take the command.
    fn add(&mut self, number: usize, command: &Command, at: &Question) -> sql::Result<bool> {
        if !self.is_fresh && self.needs_latest_state(command)? {
            return Ok(false);
        }
        self.has_new_queue |= matches!(command.kind, Some(CommandKind::ArrangeGroup(_)));
        let apply = || {
            self.marks.push(Mark {
                command: number,
                savepoint: self.draft.batch.savepoint(),
                bytes: self.bytes,
            });
            self.draft.apply(at, command.clone())
        };
        let (is_applied, bytes) = for_another_thread(|| with_size(apply));
        if !self.memory.take(bytes) {
            return Ok(false);
        }
        self.bytes += bytes;
        // An old state refuses the commands of a newer lease.
        Ok(is_applied? || self.is_fresh)
    }

    /// Returns true if the command may add jobs whose messages the draft's state lacks.
    fn needs_latest_state(&self, command: &Command) -> storage::Result<bool> {
        match &command.kind {
            Some(CommandKind::Reset(_)) => Ok(true),
            Some(CommandKind::Redrive(redrive)) => {
                for letter in &redrive.letters {
                    let mark = dead_letter(redrive.topic_id, letter.partition, letter.offset);
                    if self.draft.batch.get(&mark)?.is_none() {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Returns true if the key has the same jobs in `base` as in the latest state.
    fn has_same_jobs(&self, question: &Question) -> storage::Result<bool> {
        let (old, new, notify) = (&*self.base.state, &*question.view.state, &question.notify);
        if self.has_new_queue {
            // Any message of the key's partitions can be one of its jobs.
            for owner in [notify.user.as_deref().unwrap_or_default(), ""] {
                let partition = partition_of(owner, &notify.key, notify.partitions);
                let key = tail(notify.topic_id, partition);
                if old.get(&key)? != new.get(&key)? {
                    return Ok(false);
                }
            }
        }
        Ok(Reach::of(old, notify)? == Reach::of(new, notify)?)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.memory.give_back(self.bytes);
    }
}
