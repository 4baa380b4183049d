//! Keeps a draft with the commands for all keys, while other clients go on committing.
//!
//! The draft stays on its committed state. When the client can have seen a later one, the draft
//! serves only the keys whose jobs, and the sources of further ones, are the same in both.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql::shares::Share;
use sql::work::{self, for_another_thread, with_size};
use sql::{Selection, Transaction};
use storage::keys::queues::dead_letter;
use storage::keys::topics::tail;
use storage::{Read, Savepoint};
use topics::groups::{self, Reach};
use types::command::{Command, CommandKind};
use types::ids::TopicId;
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
    /// The topics in which a command has reset a group, or changed its options.
    indexed: BTreeSet<TopicId>,
    /// The topics and names of the groups with a nack.
    nacked: BTreeSet<(TopicId, String)>,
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
            indexed: BTreeSet::new(),
            nacked: BTreeSet::new(),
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
        match &command.kind {
            Some(CommandKind::Reset(reset)) => self.indexed.extend([reset.topic_id]),
            Some(CommandKind::ArrangeGroup(group)) => self.indexed.extend([group.topic_id]),
            Some(CommandKind::Nack(of)) => self.nacked.extend([(of.topic_id, of.group.clone())]),
            Some(CommandKind::Redrive(redrive)) if !self.is_fresh => {
                for letter in &redrive.letters {
                    let mark = dead_letter(redrive.topic_id, letter.partition, letter.offset);
                    if self.draft.batch.get(&mark)?.is_none() {
                        return Ok(false);
                    }
                }
            }
            _ => {}
        }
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

    /// Returns true if the key has the same jobs in `base` as in the latest state.
    fn has_same_jobs(&self, question: &Question) -> storage::Result<bool> {
        let (old, new, notify) = (&*self.base.state, &*question.view.state, &question.notify);
        // The options and the cancels of a group decide if a nack ends a job, or leaves a letter.
        for (topic, group) in &self.nacked {
            let fate = |state| -> storage::Result<_> {
                let options = groups::options(state, *topic, group)?;
                Ok((options, groups::cancelled(state, *topic, group)?))
            };
            if fate(old)? != fate(new)? {
                return Ok(false);
            }
        }
        if self.indexed.contains(&notify.topic_id) {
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
