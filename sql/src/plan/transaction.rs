//! Combines the plans of a transaction (BEGIN … COMMIT) into one envelope. Each statement is
//! planned on the state that the statements before it would leave.

pub(super) mod deferred;
pub(super) mod loaded_rows;
pub(super) mod loads;
pub(super) mod lock_table;
pub(super) mod locking;
mod read_set;
mod reads;
mod relayed;
pub(super) mod reshaped;
pub(super) mod set_constraints;
mod spill;
mod subjects;

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::PROVISIONAL_INDEX;
use sql_catalog::failure::Result;
use sql_syntax::statement::Isolation;
use storage::keys::queues::{Beside, beside, dead_letter};
use storage::keys::{Kind, topics::topic_prefix};
use storage::{Batch, KeyRange, Read, Snapshot, search};
use types::command::{
    Command, CommandKind, DeleteRange, Expectation, ExpectationKind, Redrive, Write,
};
use types::ids::Version;
use types::schema::CheckTime;
use types::{Error, ErrorCode};

use self::deferred::{CheckTimes, DeferredReference};
use self::read_set::ReadSet;
use self::reshaped::Reshaped;
pub use self::spill::{Spill, SpillSpace, defined_tables};
pub use self::subjects::Selection;
use super::draft::Plan;
use super::rows::relayed::inserted_mark;
use super::unchanged::{key_unchanged, prefix_unchanged};
use crate::limits::{DEFERRED_REFERENCES_MAX, TRANSACTION_USER_NOTIFIES_MAX};

/// The plans of a transaction so far. A single statement is a transaction too.
///
/// Apply checks expectations against the state before the transaction. An expectation about a key
/// that an earlier statement of the transaction has written refers to a later state, so it is left
/// out. The expectations of the earlier statement already protect that key.
///
/// The position of a sequence is an exception, because other clients can take numbers at the same
/// time. If a statement expects a position that the transaction itself has written, this
/// expectation is replaced with one for the state before the transaction.
///
/// An expectation about all keys with a prefix cannot be left out, because other clients may write
/// other keys with this prefix. If the transaction has written a key with the prefix, the
/// expectation is replaced with one for the state before the transaction. Further expectations
/// about the same prefix would therefore be equal, and are left out. Otherwise, a client could make
/// apply read a table thousands of times, with LOCK TABLE.
///
/// [`reads`] adds the expectations about what the transaction has only read. [`spill`] moves the
/// plans of a large transaction to disk.
pub struct Transaction {
    /// The state before the transaction.
    base: Arc<dyn Snapshot>,
    /// The rows and ranges that the statements have read in `base`. `None` unless the transaction
    /// records them.
    reads: Option<Arc<ReadSet>>,
    isolation: Isolation,
    reshaped: Vec<Reshaped>,
    /// The plans that are on disk. They come before `expectations` and `commands`.
    spill: Option<Box<Spill>>,
    expectations: Vec<Expectation>,
    /// The prefixes that `expectations` are about.
    prefixes: BTreeSet<Bytes>,
    commands: Vec<Command>,
    /// Number of `commands` whose keys are in `written` and `removed`. The keys of the last plan
    /// are added only when another plan follows.
    indexed: usize,
    written: BTreeSet<Bytes>,
    removed: Vec<KeyRange>,
    /// The references that deferrable foreign keys have allowed.
    deferred: Vec<DeferredReference>,
    /// Number of `deferred` that [`Transaction::due`] has examined since the last SET CONSTRAINTS.
    examined: usize,
    check_times: Arc<CheckTimes>,
    /// The size of all plans, if one of them inserts into a table in memory.
    relayed_bytes: Option<usize>,
    /// Number of the signals and cancels of the role `user`.
    user_notifies: usize,
}

/// A point to which a [`Transaction`] can be rolled back.
#[derive(Clone, Debug)]
pub struct Mark {
    expectations: usize,
    commands: usize,
    deferred: usize,
    reshaped: usize,
    check_times: Arc<CheckTimes>,
    relayed_bytes: Option<usize>,
    user_notifies: usize,
}

impl Transaction {
    /// Creates a transaction whose first statement is planned on `base`.
    pub fn new(base: Arc<dyn Snapshot>) -> Transaction {
        static DECLARED: LazyLock<Arc<CheckTimes>> = LazyLock::new(Arc::default);
        Transaction {
            base,
            reads: None,
            isolation: Isolation::default(),
            reshaped: Vec::new(),
            spill: None,
            expectations: Vec::new(),
            prefixes: BTreeSet::new(),
            commands: Vec::new(),
            indexed: 0,
            written: BTreeSet::new(),
            removed: Vec::new(),
            deferred: Vec::new(),
            examined: 0,
            check_times: Arc::clone(&DECLARED),
            relayed_bytes: None,
            user_notifies: 0,
        }
    }

    /// Creates a transaction that records its reads. Its first statement must be planned on
    /// [`Transaction::state`].
    pub fn recording(base: Arc<dyn Snapshot>, isolation: Isolation) -> Transaction {
        let isolation = isolation.max(Isolation::ReadCommitted);
        Transaction {
            reads: Some(Arc::new(ReadSet::new(Arc::clone(&base), isolation))),
            isolation,
            ..Transaction::new(base)
        }
    }

    /// Returns the isolation level.
    pub fn isolation(&self) -> Isolation {
        self.isolation
    }

    /// Returns true if the transaction is SERIALIZABLE.
    pub fn is_serializable(&self) -> bool {
        self.isolation == Isolation::Serializable
    }

    /// Returns the state before the transaction, on which its first statement is planned. After
    /// [`Transaction::spill`], it includes the changes that are on disk.
    pub fn state(&self) -> Arc<dyn Snapshot> {
        let base = match &self.reads {
            Some(reads) => Arc::clone(reads) as Arc<dyn Snapshot>,
            None => Arc::clone(&self.base),
        };
        match &self.spill {
            Some(spill) => spill.over(base),
            None => base,
        }
    }

    /// Returns the number of commands so far.
    pub fn command_count(&self) -> usize {
        self.spilled_counts().1 + self.commands.len()
    }

    /// Returns a mark to which [`Transaction::rollback`] can return.
    pub fn mark(&self) -> Mark {
        Mark {
            expectations: self.spilled_counts().0 + self.expectations.len(),
            commands: self.command_count(),
            deferred: self.deferred.len(),
            reshaped: self.reshaped.len(),
            check_times: Arc::clone(&self.check_times),
            relayed_bytes: self.relayed_bytes,
            user_notifies: self.user_notifies,
        }
    }

    /// Removes all plans that were pushed after `mark`, except for the numbers that they took from
    /// sequences (see [`after_rollback`]). If some of them may be on disk, call
    /// [`Transaction::unspill_after`] first. Returns a plan with these numbers, for [`overlay`].
    pub fn rollback(&mut self, mark: Mark) -> Plan {
        let spilled = self.spilled_counts();
        let expectations = self.expectations.split_off(mark.expectations - spilled.0);
        for expectation in &expectations {
            if is_about_prefix(expectation) {
                self.prefixes.remove(&expectation.key);
            }
        }
        let commands = self.commands.split_off(mark.commands - spilled.1);
        if self.indexed > self.commands.len() {
            self.indexed = 0;
            self.written.clear();
            self.removed.clear();
        }
        let own = own_sequences(&self.commands, &commands);
        let (expectations, commands) = numbers_of(&expectations, &commands, &own);
        self.expectations.extend(expectations);
        self.commands.extend_from_slice(&commands);
        self.deferred.truncate(mark.deferred);
        self.reshaped.truncate(mark.reshaped);
        self.examined = self.examined.min(mark.deferred);
        self.check_times = mark.check_times;
        self.relayed_bytes = mark.relayed_bytes;
        self.user_notifies = mark.user_notifies;
        Plan {
            commands,
            ..Plan::nothing(Answer::done(""))
        }
    }

    /// Returns true if the transaction has to check references after this plan, which is not pushed
    /// yet.
    pub fn defers_with(&self, plan: &Plan) -> bool {
        !self.deferred.is_empty() || !plan.deferred.is_empty()
    }

    /// Returns the references that must be valid now: those of IMMEDIATE foreign keys, or all at
    /// the end of the transaction. The caller passes them to [`super::Planner::check_references`].
    pub fn due(&mut self, is_end: bool) -> Vec<DeferredReference> {
        let first = if is_end { 0 } else { self.examined };
        self.examined = self.deferred.len();
        let is_due = |reference: &&DeferredReference| {
            is_end || self.check_times.of(reference) == CheckTime::Immediate
        };
        let due = self.deferred[first..].iter().filter(is_due);
        due.cloned().collect()
    }

    /// Returns the size of the plans in memory in an envelope, in bytes.
    pub fn encoded_len(&self) -> usize {
        encoded_len(&self.expectations, &self.commands)
    }

    /// Adds the plan of the next statement. It must have been made on the state that the plans
    /// before it would leave (see [`overlay`]).
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the transaction has removed too many rows for the plan (see
    /// [`prefix_unchanged`]), or has too many deferred references, signals or cancels.
    /// `INVALID_SQL` if it would have rows of a table in memory and other changes. The transaction
    /// must then be rolled back, at least to an earlier [`Mark`].
    pub fn push(&mut self, plan: Plan) -> Result<()> {
        let relayed_bytes = self.relayed_bytes_with(&plan)?;
        self.count_user_notifies(&plan)?;
        if let Some(spill) = &self.spill {
            spill.check_next(&plan)?;
        }
        self.reshaped.extend(self.reshaped_by(&plan)?);
        if let Some(change) = plan.check_times {
            Arc::make_mut(&mut self.check_times).change(change);
            self.examined = 0;
        }
        self.deferred.extend(plan.deferred);
        if self.deferred.len() > DEFERRED_REFERENCES_MAX {
            let message = format!(
                "the transaction has more than {DEFERRED_REFERENCES_MAX} references to missing \
                 rows; insert the referenced rows first"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        self.index_commands();
        self.expectations.reserve(plan.expectations.len());
        for expectation in plan.expectations {
            if let Some(expectation) = self.about_base(expectation)? {
                if is_about_prefix(&expectation) {
                    self.prefixes.insert(expectation.key.clone());
                }
                self.expectations.push(expectation);
            }
        }
        match self.commands.is_empty() {
            true => self.commands = plan.commands,
            false => self.commands.extend(plan.commands),
        }
        self.relayed_bytes = relayed_bytes;
        Ok(())
    }

    fn count_user_notifies(&mut self, plan: &Plan) -> Result<()> {
        let notifies = plan.commands.iter().filter(|command| match &command.kind {
            Some(CommandKind::Notify(notify)) => notify.needs_user_signals,
            _ => false,
        });
        self.user_notifies += notifies.count();
        if self.user_notifies > TRANSACTION_USER_NOTIFIES_MAX {
            let message = format!(
                "a transaction can have at most {TRANSACTION_USER_NOTIFIES_MAX} SIGNAL and CANCEL \
                 statements of the role user; split it into smaller ones"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        Ok(())
    }

    /// Adds the keys of the last plan to `written` and `removed`.
    fn index_commands(&mut self) {
        for write in writes(&self.commands[self.indexed..]) {
            self.removed
                .extend(write.delete_ranges.iter().map(range_of));
            self.written
                .extend(write.changes.iter().map(|change| change.key.clone()));
        }
        self.indexed = self.commands.len();
    }

    /// Turns an expectation of the next plan into one about the state before the transaction.
    /// Returns `None` if it is not needed.
    fn about_base(&self, expectation: Expectation) -> Result<Option<Expectation>> {
        let key = &expectation.key;
        Ok(match is_about_prefix(&expectation) {
            true if self.prefixes.contains(key) => None,
            true if self.has_written_with_prefix(key)? => Some(prefix_unchanged(&*self.base, key)?),
            false if self.has_written(key)? => None,
            false if expectation.version_index == PROVISIONAL_INDEX => {
                Some(key_unchanged(&*self.base, expectation.key)?)
            }
            _ => Some(expectation),
        })
    }

    fn reshaped_by(&self, plan: &Plan) -> Result<Vec<Reshaped>> {
        let mut all = Vec::new();
        if self.reads.is_some() {
            for write in writes(&plan.commands) {
                all.extend(reshaped::of(&*self.base, write)?);
            }
        }
        Ok(all)
    }

    /// Returns the expectations and commands for the envelope, without those of
    /// [`Transaction::spilled`].
    pub fn into_parts(self) -> (Vec<Expectation>, Vec<Command>) {
        (self.expectations, self.commands)
    }

    fn has_written(&self, key: &Bytes) -> Result<bool> {
        if self.written.contains(key) || self.removed.iter().any(|range| range.contains(key)) {
            return Ok(true);
        }
        let spilled = self.spill.as_ref().map(|spill| spill.layer.changes(key));
        Ok(spilled.unwrap_or(Ok(false))?)
    }

    fn has_written_with_prefix(&self, prefix: &Bytes) -> Result<bool> {
        let mut written = self.written.range::<Bytes, _>(prefix..);
        let all = KeyRange::prefix(prefix);
        if written.next().is_some_and(|key| key.starts_with(prefix))
            || self.removed.iter().any(|removed| removed.overlaps(&all))
        {
            return Ok(true);
        }
        let spilled = self.spill.as_ref();
        Ok(spilled.map_or(Ok(false), |spill| spill.layer.changes_any(&all))?)
    }
}

impl Plan {
    /// Returns the size of the plan in an envelope, in bytes.
    pub fn encoded_len(&self) -> usize {
        encoded_len(&self.expectations, &self.commands)
    }
}

fn encoded_len(expectations: &[Expectation], commands: &[Command]) -> usize {
    /// Maximum number of bytes that the tag and the length of one message take.
    const HEADER_BYTES: usize = 5;
    let headers = HEADER_BYTES * (expectations.len() + commands.len());
    let expectations = expectations.iter().map(Message::encoded_len);
    let commands = commands.iter().map(Message::encoded_len);
    headers + expectations.sum::<usize>() + commands.sum::<usize>()
}

fn is_about_prefix(expectation: &Expectation) -> bool {
    let kinds = [
        ExpectationKind::PrefixEmpty,
        ExpectationKind::PrefixUnchanged,
    ];
    kinds
        .iter()
        .any(|kind| expectation.kind == i32::from(*kind))
}

fn range_of(range: &DeleteRange) -> KeyRange {
    KeyRange::new(range.start.to_vec(), range.end.to_vec())
}

/// Writes the changes of a plan in an open transaction to `batch`. Their version is
/// ([`PROVISIONAL_INDEX`], `next_ordinal`), which tells later plans that this transaction wrote
/// them.
///
/// # Errors
/// If the state cannot be read.
pub fn overlay(batch: &mut Batch, plan: &Plan, next_ordinal: &mut u32) -> storage::Result<()> {
    overlay_commands(batch, &plan.commands, next_ordinal)
}

fn overlay_commands(
    batch: &mut Batch,
    commands: &[Command],
    next_ordinal: &mut u32,
) -> storage::Result<()> {
    let mut version = || {
        let ordinal = *next_ordinal;
        *next_ordinal += 1;
        let index = PROVISIONAL_INDEX;
        Version { index, ordinal }
    };
    for command in commands {
        let write = match &command.kind {
            Some(CommandKind::Write(write)) => write,
            Some(CommandKind::AdvanceSequence(advance)) => {
                let stored = batch.get(&advance.key)?;
                let position = advance.position.to_be_bytes();
                if stored.is_none_or(|stored| stored[Version::LEN..] < position[..]) {
                    let value = [version().to_bytes().as_slice(), &position].concat();
                    batch.put(advance.key.to_vec(), value);
                }
                continue;
            }
            // A later REDRIVE must not count the dead letters that these commands use up.
            Some(CommandKind::Redrive(Redrive { topic_id, letters })) => {
                for letter in letters {
                    let mark = dead_letter(*topic_id, letter.partition, letter.offset);
                    batch.put(beside(&mark, Beside::Taken), Vec::new());
                }
                continue;
            }
            Some(CommandKind::Relay(relay)) => {
                for row in &relay.rows {
                    batch.put(inserted_mark(&row.key), version().to_bytes().to_vec());
                }
                continue;
            }
            Some(CommandKind::ClearTopic(clear)) => {
                let letters = topic_prefix(Kind::DeadLetter, clear.topic_id);
                batch.delete_range(KeyRange::prefix(&letters));
                continue;
            }
            _ => continue,
        };
        for range in write.delete_ranges.iter().map(range_of) {
            for range in search::ranges_beside(&range).into_iter().chain([range]) {
                batch.delete_range(range);
            }
        }
        for change in &write.changes {
            let version = version();
            match &change.after {
                None => batch.delete(change.key.to_vec()),
                Some(after) => {
                    if Kind::of(&change.key) == Some(Kind::Search) {
                        search::preview(batch, version, &change.key, after)?;
                    }
                    let value = [version.to_bytes().as_slice(), after].concat();
                    batch.put(change.key.to_vec(), value);
                }
            }
        }
    }
    Ok(())
}

/// Returns the expectations and commands that remain of a transaction after ROLLBACK. They store
/// the numbers that it took from existing sequences. The client has seen these numbers, so no other
/// statement may return them.
pub fn after_rollback(
    expectations: &[Expectation],
    commands: &[Command],
) -> (Vec<Expectation>, Vec<Command>) {
    numbers_of(expectations, commands, &BTreeSet::new())
}

/// Returns the keys of the sequences that `kept` have created or set, if `undone` take numbers.
fn own_sequences<'a>(kept: &'a [Command], undone: &[Command]) -> BTreeSet<&'a Bytes> {
    let mut own = BTreeSet::new();
    let takes_number = |of: &Command| matches!(of.kind, Some(CommandKind::AdvanceSequence(_)));
    if undone.iter().any(takes_number) {
        let changes = writes(kept).flat_map(|write| &write.changes);
        for change in changes.filter(|change| Kind::of(&change.key) == Some(Kind::Sequence)) {
            match change.after {
                Some(_) => own.insert(&change.key),
                None => own.remove(&change.key),
            };
        }
    }
    own
}

/// Same as [`after_rollback`], but also keeps the numbers of the `own` sequences.
fn numbers_of(
    expectations: &[Expectation],
    commands: &[Command],
    own: &BTreeSet<&Bytes>,
) -> (Vec<Expectation>, Vec<Command>) {
    let is_sequence = |expectation: &&Expectation| {
        Kind::of(&expectation.key) == Some(Kind::Sequence)
            && expectation.kind == i32::from(ExpectationKind::Version)
    };
    let kept: Vec<Expectation> = expectations.iter().filter(is_sequence).cloned().collect();
    let prefix = Kind::Sequence.prefix().len();
    let existed = |position_key: &Bytes| {
        let mut keys = kept.iter().map(|of| &of.key).chain(own.iter().copied());
        keys.any(|key| key[prefix..] == position_key[prefix..])
    };
    let advances = commands.iter().filter(|command| match &command.kind {
        Some(CommandKind::AdvanceSequence(advance)) => existed(&advance.key),
        _ => false,
    });
    let advances = advances.cloned().collect();
    (kept, advances)
}

fn writes(commands: &[Command]) -> impl Iterator<Item = &Write> {
    commands.iter().filter_map(|command| match &command.kind {
        Some(CommandKind::Write(write)) => Some(write),
        _ => None,
    })
}
