//! Makes a plan expect the records that it has read or replaces. ADR 0045 has the reasons.
//!
//! A planner reads through [`Lookups`], so it cannot forget an expectation. There are three ways
//! to expect less, and each of them is written down: the [`Rule`] for a kind of key, a
//! [`Reason`](sql_catalog::unexpected::Reason) at the read, and an expectation that the planner
//! itself gives for the key.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use sql_catalog::catalog::{PROVISIONAL_INDEX, versioned};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::is_expected;
use storage::Key;
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Scan, Snapshot, Visitor};
use types::command::{CommandKind, Expectation, ExpectationKind};

use super::draft::Plan;
use super::unchanged::{key_unchanged, prefix_unchanged};

/// The expectation that a plan has for a key that it has read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rule {
    /// The same version, or still no value.
    Unchanged,
    /// That the key still has a value, or still has none.
    Presence,
    /// Nothing.
    Nothing,
}

impl Rule {
    /// `defines` is false for a statement that only changes rows and messages.
    fn of(kind: Kind, defines: bool) -> Rule {
        use Kind::*;
        match kind {
            Counter | Table | Topic | User | Job | Sequence | File | Grant | Type | Schedule
            | Queue | ChangeLog | Cron => Rule::Unchanged,
            // Such a statement needs the object that it has found, whatever its name means later.
            Namespace | TableName | TopicName | IndexName if !defines => Rule::Nothing,
            TableName | TopicName | IndexName => Rule::Unchanged,
            // Every new table writes its namespace again, and every claim its group.
            Namespace | Group => Rule::Presence,
            // These never change.
            TableVersion | Audit | BulkAudit | Node | NodeNonce => Rule::Nothing,
            // A plan that replaces such a record expects it.
            UserSettings => Rule::Nothing,
            // Plans write this without reading it. It only hides rows in memory.
            LastDrop => Rule::Nothing,
            // The leader changes these all the time. Statements write them without reading them.
            CronTime => Rule::Nothing,
            // Apply reads these when it counts. Plans write them without reading them.
            MessageLimit | MessageCount => Rule::Nothing,
            // The same holds for the limit, and only apply writes the counts.
            ByteLimit | UserBytes => Rule::Nothing,
            // Rows follow the isolation level. `RowWriter` expects those that it changes.
            Row | Index | UniqueIndex | Search | Posting | Pending | RowTime => Rule::Nothing,
            // Plans take numbers at the same time, see `AdvanceSequence`.
            SequencePosition => Rule::Nothing,
            // Only apply writes these, mostly without a version. Commands read them again.
            Meta | Change | LastChange | Message | Tail | DeadLetter | JobCopy | Cursor
            | Segment | Lease | Deadline | LeaseEnd | QueueIndex | Step | Cancel | Idempotency
            | IdempotencyAge | Staged | Delivery | FileUse | FileMove | FileCopy | FileGarbage
            | Child => Rule::Nothing,
        }
    }
}

/// The state on which one plan is made. It remembers the records that are read.
pub(super) struct Lookups {
    base: Arc<dyn Snapshot>,
    defines: bool,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    keys: BTreeMap<Bytes, Expectation>,
    prefixes: BTreeSet<Vec<u8>>,
}

impl Lookups {
    /// `defines` is true for a statement that may change definitions.
    pub fn new(base: Arc<dyn Snapshot>, defines: bool) -> Arc<Lookups> {
        Arc::new(Lookups {
            base,
            defines,
            seen: Mutex::default(),
        })
    }

    /// Returns this as the state for a planner.
    pub fn state(self: &Arc<Lookups>) -> Arc<dyn Snapshot> {
        Arc::clone(self) as Arc<dyn Snapshot>
    }

    /// Forgets that a key was read.
    pub fn forget(&self, key: &[u8]) {
        self.seen().keys.remove(key);
    }

    /// Adds the expectations about records to the plan that was made on this state.
    ///
    /// A plan that changes nothing gets those about definitions, if a transaction can depend on
    /// them. For example, it relies on the table that `CREATE TABLE IF NOT EXISTS` has found.
    ///
    /// # Errors
    /// Those of [`prefix_unchanged`].
    pub fn complete(&self, mut plan: Plan) -> Result<Plan> {
        let Seen { mut keys, prefixes } = std::mem::take(&mut *self.seen());
        let mut added = Vec::new();
        if plan.writes {
            for prefix in prefixes {
                added.push(prefix_unchanged(&*self.base, &prefix)?);
            }
        } else if plan.job.is_some() || (!self.defines && plan.expectations.is_empty()) {
            return Ok(plan);
        } else {
            keys.retain(|key, _| is_definition(key));
        }
        let replaced = replaced_definitions(&plan);
        if keys.is_empty() && replaced.is_empty() && added.is_empty() {
            return Ok(plan);
        }
        for key in &replaced {
            keys.insert(key.clone(), key_unchanged(&*self.base, key.clone())?);
        }
        for own in &plan.expectations {
            if own.kind() != ExpectationKind::Exists || !replaced.contains(&own.key) {
                keys.remove(&own.key);
            }
        }
        // No other transaction can change what this one has written.
        let is_committed = |expected: &Expectation| expected.version_index != PROVISIONAL_INDEX;
        let records = keys.into_values().filter(is_committed).chain(added);
        plan.expectations.splice(..0, records);
        Ok(plan)
    }

    fn rule(&self, key: &[u8]) -> Rule {
        match Kind::of(key) {
            Some(kind) if is_expected() => Rule::of(kind, self.defines),
            _ => Rule::Nothing,
        }
    }

    /// Remembers the longest prefix that all keys of a range have.
    fn add_range(&self, range: &KeyRange) {
        if self.rule(&range.start) == Rule::Unchanged && !range.is_empty() {
            let covers = |prefix: &&[u8]| {
                let end = KeyRange::prefix(prefix).end;
                end.is_none() || (range.end.is_some() && range.end <= end)
            };
            let mut prefixes = (0..=range.start.len()).rev().map(|len| &range.start[..len]);
            let prefix = prefixes.find(covers).unwrap_or_default();
            self.seen().prefixes.insert(prefix.to_vec());
        }
    }

    /// Ignores a poisoned lock. The reads are consistent after every step, even if another thread
    /// has panicked.
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_definition(key: &[u8]) -> bool {
    Kind::of(key).is_some_and(Kind::is_definition)
}

/// Returns the keys of the definitions that a plan puts or deletes.
fn replaced_definitions(plan: &Plan) -> BTreeSet<Bytes> {
    let mut keys = BTreeSet::new();
    for command in &plan.commands {
        let Some(CommandKind::Write(write)) = &command.kind else {
            continue;
        };
        for change in &write.changes {
            if is_definition(&change.key) {
                keys.insert(change.key.clone());
            }
        }
    }
    keys
}

impl Read for Lookups {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        let value = self.base.lookup(key)?;
        let rule = self.rule(key);
        if rule != Rule::Nothing {
            let key = Bytes::from(Key::from(key));
            let expected = match &value {
                None => Expectation::absent(key),
                Some(_) if rule == Rule::Presence => Expectation::exists(key),
                Some(stored) => Expectation::version(key.clone(), versioned(&key, stored)?.0),
            };
            self.seen().keys.insert(expected.key.clone(), expected);
        }
        Ok(value)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        self.add_range(range);
        self.base.scan(range, direction)
    }

    fn visit(
        &self,
        range: &KeyRange,
        direction: Direction,
        visitor: Visitor<'_>,
    ) -> storage::Result<()> {
        self.add_range(range);
        self.base.visit(range, direction, visitor)
    }

    fn file_bytes(&self, range: &KeyRange) -> storage::Result<u64> {
        self.base.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.base.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.base.unrecorded()
    }
}
