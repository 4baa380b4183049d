//! Keeps the plans of a large transaction on the leader's disk until it commits.
//!
//! They are stored twice: as parts in their order, for the envelope, and as a [`Layer`] by key, for
//! the later statements of the transaction.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use sql_catalog::failure::Result;
use storage::check::Fields;
use storage::keys::Kind;
use storage::layer::Layer;
use storage::{Batch, KeyRange, Op, Snapshot};
use types::command::{Command, Envelope, Expectation};
use types::ids::TableId;
use types::{Error, ErrorCode};

use super::subjects::{affect_all_jobs, affect_jobs};
use super::{Mark, Transaction, after_rollback, is_about_prefix, overlay_commands, writes};
use crate::limits::{PLAN_MAX_BYTES, TRANSACTION_MAX_BYTES};
use crate::plan::draft::{Plan, Size};

/// The byte before the number of a part.
const PART: u8 = 0;
/// The byte before the keys of the layer.
const CHANGE: u8 = 1;

/// The keys of an engine that one transaction may use. They are removed when this is dropped.
pub trait SpillSpace: Send + Sync {
    /// Returns the prefix of these keys.
    fn prefix(&self) -> Vec<u8>;

    /// Writes to the engine, and returns a snapshot of it. `part` has the plans that `ops` store.
    /// Blocks on the disk.
    ///
    /// # Errors
    /// If the disk has no room, or fails. That ends only the statement.
    fn write(&self, ops: Vec<Op>, part: &Envelope) -> types::Result<Arc<dyn Snapshot>>;
}

/// The plans of a transaction that are on disk.
#[derive(Clone)]
pub struct Spill {
    space: Arc<dyn SpillSpace>,
    /// Distinguishes the keys from those before a rollback to a savepoint.
    generation: u32,
    stored: Option<Arc<dyn Snapshot>>,
    pub(super) layer: Layer,
    next_ordinal: u32,
    parts: u32,
    /// Numbers of expectations and of commands in the parts.
    counts: (usize, usize),
    size: Size,
    /// See [`defined_tables`].
    defined: BTreeSet<TableId>,
    /// The numbers of the parts that the count of a signal or a cancel has to read.
    pub(super) parts_about_jobs: Vec<u32>,
    /// True if one of them can affect the jobs of any key.
    pub(super) affects_all_jobs: bool,
    /// What remains of the parts after a rollback, see [`after_rollback`].
    numbers: (Vec<Expectation>, Vec<Command>),
}

impl Transaction {
    /// Returns the plans that are on disk.
    pub fn spilled(&self) -> Option<&Spill> {
        self.spill.as_deref()
    }

    pub(super) fn spilled_counts(&self) -> (usize, usize) {
        self.spilled().map_or((0, 0), |spill| spill.counts)
    }

    /// Moves the plans in memory to disk, so that [`Transaction::state`] has all changes. `space`
    /// is called the first time. Blocks on the disk. Does nothing if the transaction
    /// [inserts into a table in memory](Transaction::is_relayed).
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` beyond [`TRANSACTION_MAX_BYTES`], and those of [`SpillSpace::write`]. The
    /// transaction is unchanged then.
    pub fn spill(
        &mut self,
        space: impl FnOnce() -> types::Result<Arc<dyn SpillSpace>>,
    ) -> Result<()> {
        if self.is_relayed() || (self.expectations.is_empty() && self.commands.is_empty()) {
            return Ok(());
        }
        let spill = match &mut self.spill {
            Some(spill) => spill,
            none => none.insert(Box::new(Spill::new(space()?, 0))),
        };
        let part = Envelope {
            expectations: std::mem::take(&mut self.expectations),
            commands: std::mem::take(&mut self.commands),
            ..Envelope::default()
        };
        let added = spill.add(&self.base, &part);
        if added.is_err() {
            (self.expectations, self.commands) = (part.expectations, part.commands);
        }
        self.forget_keys();
        added
    }

    /// Removes the plans after `mark` from the disk, before a [`Transaction::rollback`]. This
    /// writes the earlier ones again. Blocks on the disk.
    ///
    /// # Errors
    /// Those of [`SpillSpace::write`]. The transaction is unchanged then.
    pub fn unspill_after(&mut self, mark: &Mark) -> Result<()> {
        let is_affected =
            |spill: &&Spill| spill.counts.0 > mark.expectations || spill.counts.1 > mark.commands;
        let Some(old) = self.spilled().filter(is_affected) else {
            return Ok(());
        };
        let mut kept = Spill::new(Arc::clone(&old.space), old.generation + 1);
        let (mut expectations, mut commands) = (Vec::new(), Vec::new());
        for part in old.parts() {
            let mut part = part?;
            let at = part
                .expectations
                .len()
                .min(mark.expectations - kept.counts.0);
            let undone = part.expectations.split_off(at);
            let at = part.commands.len().min(mark.commands - kept.counts.1);
            let numbers = after_rollback(&undone, &part.commands.split_off(at));
            // The rollback needs those about prefixes, to forget them.
            expectations.extend(undone.into_iter().filter(is_about_prefix));
            expectations.extend(numbers.0);
            commands.extend(numbers.1);
            if !part.expectations.is_empty() || !part.commands.is_empty() {
                kept.add(&self.base, &part)?;
            }
        }
        let range = KeyRange::prefix(&prefix(&*old.space, old.generation));
        let removal = vec![Op::DeleteRange { range }];
        old.space.write(removal, &Envelope::default())?;
        self.spill = Some(Box::new(kept));
        self.expectations.splice(..0, expectations);
        self.commands.splice(..0, commands);
        self.forget_keys();
        Ok(())
    }

    /// Returns [`Transaction::state`] with the changes that are in memory.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn changed_state(&self, next_ordinal: &mut u32) -> Result<Batch> {
        let mut batch = Batch::new(self.state());
        overlay_commands(&mut batch, &self.commands, next_ordinal)?;
        Ok(batch)
    }

    fn forget_keys(&mut self) {
        self.indexed = 0;
        self.written.clear();
        self.removed.clear();
    }
}

impl Spill {
    fn new(space: Arc<dyn SpillSpace>, generation: u32) -> Spill {
        let mut changes = prefix(&*space, generation);
        changes.push(CHANGE);
        Spill {
            space,
            generation,
            stored: None,
            layer: Layer::new(changes),
            next_ordinal: 0,
            parts: 0,
            counts: (0, 0),
            size: Size::default(),
            defined: BTreeSet::new(),
            parts_about_jobs: Vec::new(),
            affects_all_jobs: false,
            numbers: (Vec::new(), Vec::new()),
        }
    }

    /// Returns the plans in their order, as envelopes with only expectations and commands. Each
    /// step blocks on the disk.
    pub fn parts(&self) -> impl Iterator<Item = storage::Result<Envelope>> {
        (0..self.parts).map(|number| self.part(number))
    }

    pub(super) fn part(&self, number: u32) -> storage::Result<Envelope> {
        let key = self.part_key(number);
        let bytes = self.stored.as_ref().map(|stored| stored.get(&key));
        let bytes = bytes.transpose()?.flatten().map(Bytes::from);
        let part = bytes.and_then(|bytes| Envelope::decode(bytes).ok());
        part.ok_or_else(|| storage::Error::Corrupt {
            what: format!("part {number} of a large transaction"),
        })
    }

    /// Returns the size of the parts, in bytes.
    pub fn encoded_len(&self) -> usize {
        self.size.all
    }

    /// Returns what [`after_rollback`] returns for the plans.
    pub fn after_rollback(&self) -> (Vec<Expectation>, Vec<Command>) {
        self.numbers.clone()
    }

    pub(super) fn over(&self, base: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        self.layer.over(base)
    }

    /// Refuses a plan for which apply would have to keep too much of the transaction in memory.
    pub(super) fn check_next(&self, plan: &Plan) -> types::Result<()> {
        if self.size.counted() <= PLAN_MAX_BYTES
            || !plan.commands.iter().any(Command::may_be_refused)
        {
            return Ok(());
        }
        let message = format!(
            "a statement about messages or groups, such as ACK, must be in the first \
             {PLAN_MAX_BYTES} bytes of a transaction; run it before the large writes"
        );
        Err(Error::new(ErrorCode::ValueTooLarge, message))
    }

    fn add(&mut self, base: &Arc<dyn Snapshot>, part: &Envelope) -> Result<()> {
        let value = part.encode_to_vec();
        let mut size = self.size;
        size.add_encoded(value.len(), &part.commands);
        if size.counted() > TRANSACTION_MAX_BYTES {
            let message = format!(
                "the transaction changes more than {TRANSACTION_MAX_BYTES} bytes; split it into \
                 smaller ones"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        let mut changes = Batch::new(self.over(Arc::clone(base)));
        overlay_commands(&mut changes, &part.commands, &mut self.next_ordinal)?;
        let key = self.part_key(self.parts);
        self.layer.add(changes.into_ops(), |mut ops| {
            ops.push(Op::put(key, value));
            let stored = self.space.write(ops, part)?;
            Ok::<_, Error>(Arc::clone(self.stored.insert(stored)))
        })?;
        let numbers = after_rollback(&part.expectations, &part.commands);
        self.defined.extend(defined_tables(None, &part.commands));
        // No signal or cancel can follow the first bytes.
        if size.counted() <= PLAN_MAX_BYTES && affect_jobs(&part.commands) {
            self.parts_about_jobs.push(self.parts);
            self.affects_all_jobs |= affect_all_jobs(&part.commands);
        }
        self.numbers.0.extend(numbers.0);
        self.numbers.1.extend(numbers.1);
        self.counts.0 += part.expectations.len();
        self.counts.1 += part.commands.len();
        (self.parts, self.size) = (self.parts + 1, size);
        Ok(())
    }

    fn part_key(&self, number: u32) -> Vec<u8> {
        let mut key = prefix(&*self.space, self.generation);
        key.push(PART);
        key.extend_from_slice(&number.to_be_bytes());
        key
    }
}

impl std::fmt::Debug for Spill {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Spill of {} bytes", self.size.all)
    }
}

/// Returns the tables whose records a transaction changes, on disk or with these commands.
pub fn defined_tables(spill: Option<&Spill>, commands: &[Command]) -> BTreeSet<TableId> {
    let changes = writes(commands).flat_map(|write| &write.changes);
    let records = changes.filter(|change| Kind::of(&change.key) == Some(Kind::Table));
    let mut tables = spill.map(|spill| spill.defined.clone()).unwrap_or_default();
    tables.extend(records.filter_map(|change| Fields::of(&change.key).u32().ok()));
    tables
}

fn prefix(space: &dyn SpillSpace, generation: u32) -> Vec<u8> {
    let mut prefix = space.prefix();
    prefix.extend_from_slice(&generation.to_be_bytes());
    prefix
}
