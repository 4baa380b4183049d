//! Enforces foreign keys.
//!
//! A statement can delete or change keys of parent rows. Each of these keys is looked up in the
//! tables that reference it. If there are rows with such a reference, the statement fails or the
//! rows are changed too, depending on the action of the foreign key. These further changes are
//! treated in the same way. Finally, the references of new rows are checked. As in PostgreSQL, the
//! checks are made in the order of the changes.
//!
//! DISABLE TRIGGER ALL and `session_replication_role = replica` suspend foreign keys: no action
//! runs, and all references are checked when the transaction ends.
//!
//! Concurrent writes cannot break a reference. A plan with a new reference expects that the parent
//! row exists, and a plan that removes a key expects that the rows which reference it are still the
//! same. So the later one of two conflicting plans is rejected, and planned again.

mod due;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, versioned};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_functions::values::cast;
use sql_query::{RowAccess, StoredRow, SystemReason};
use storage::keys::rows as keys;
use storage::{Batch, Direction, KeyRange, Read, Snapshot};
use types::command::Expectation;
use types::limits::ROWS_PER_STATEMENT_MAX;
use types::planted::{self, Bug};
use types::schema::{CheckTime, ForeignKey, ReferenceAction, Table};
use types::value::Value;
use types::{Error, ErrorCode};

pub use self::due::CheckedReferences;
use super::RowWriter;
use super::changes::{ChangedRows, RowChange, key_detail, too_many_rows};
use super::hidden_rows::{may_read, without_values};
use super::triggers::{Event, refuse_replica, skips_triggers};
use crate::plan::context::Context;
use crate::plan::draft::{Plan, check_size};
use crate::plan::jobs;
use crate::plan::schema::foreign_keys::referencing;
use crate::plan::transaction::deferred::DeferredReference;
use crate::plan::transaction::{Transaction, overlay};

/// Completes the plan of a statement that makes these changes to rows of `owner`: adds the changes
/// that foreign keys cause, and checks all references.
///
/// # Errors
/// `FOREIGN_KEY_VIOLATION`. `VALUE_TOO_LARGE` if it changes too many rows in total. The errors of
/// the changes that it causes, such as `NOT_NULL_VIOLATION`.
pub(in crate::plan) fn enforce(
    context: &Context<'_>,
    table: &Arc<Table>,
    owner: Option<&str>,
    changes: Vec<RowChange>,
    mut plan: Plan,
) -> Result<Plan> {
    let has_new_rows = changes.iter().any(|change| change.after().is_some());
    let is_concerned =
        !table.referenced_by.is_empty() || (!table.foreign_keys.is_empty() && has_new_rows);
    if !is_concerned && context.planner.part.is_none() {
        return Ok(plan);
    }
    let changed = ChangedRows {
        table: Arc::clone(table),
        owner: owner.map(str::to_owned),
        changes,
    };
    if let Some(part) = &context.planner.part {
        part.keep(changed);
        return Ok(plan);
    }
    let answer = std::mem::replace(&mut plan.answer, Answer::done(""));
    let mut enforcer = Enforcer::new(context);
    enforcer.add(plan, Some(changed))?;
    enforcer.finish(answer)
}

/// Combines the plans of a statement, and enforces foreign keys for the result.
pub(in crate::plan) struct Enforcer<'a> {
    context: &'a Context<'a>,
    /// The plans of the steps so far.
    transaction: Transaction,
    /// The state after these plans.
    state: Arc<Batch>,
    next_ordinal: u32,
    /// The number of rows changed so far.
    rows: usize,
    expectations: Vec<Expectation>,
    steps: VecDeque<ChangedRows>,
    deferred: Vec<DeferredReference>,
}

/// A key that a parent row had before a change and no longer has.
struct LostKey {
    old: Vec<Value>,
    /// The new key of the row. `None` if the row was deleted.
    new: Option<Vec<Value>>,
}

/// A foreign key with the positions of its columns. Its values are in the order of these columns.
struct Reference<'a> {
    child: &'a Table,
    parent: &'a Table,
    key: &'a ForeignKey,
    child_columns: Vec<usize>,
    parent_columns: Vec<usize>,
    /// For each column of the parent's key, its position in `parent_columns`.
    key_order: Vec<usize>,
}

impl<'a> Enforcer<'a> {
    pub fn new(context: &'a Context<'a>) -> Enforcer<'a> {
        Enforcer {
            context,
            transaction: Transaction::new(Arc::clone(&context.read)),
            state: Arc::new(Batch::new(Arc::clone(&context.read))),
            next_ordinal: 0,
            rows: 0,
            expectations: Vec::new(),
            steps: VecDeque::new(),
            deferred: Vec::new(),
        }
    }

    /// Returns the state after the plans so far.
    pub fn state(&self) -> Arc<dyn Snapshot> {
        Arc::clone(&self.state) as Arc<dyn Snapshot>
    }

    /// Adds a plan and the changes that it makes.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the statement changes too many rows in total.
    pub fn add(&mut self, plan: Plan, changed: Option<ChangedRows>) -> Result<()> {
        self.rows += changed.as_ref().map_or(0, |changed| changed.changes.len());
        if self.rows > ROWS_PER_STATEMENT_MAX {
            return Err(Error::new(ErrorCode::ValueTooLarge, too_many_rows()).into());
        }
        match Arc::get_mut(&mut self.state) {
            Some(state) => overlay(state, &plan, &mut self.next_ordinal)?,
            // Without changes, there is no need for another layer, which would slow down reads.
            None if plan.commands.is_empty() => {}
            None => {
                let below = Arc::clone(&self.state);
                let mut state = Batch::new(below);
                overlay(&mut state, &plan, &mut self.next_ordinal)?;
                self.state = Arc::new(state);
            }
        }
        self.transaction.push(plan)?;
        self.steps.extend(changed);
        Ok(())
    }

    /// Enforces the foreign keys, and returns the plan of the statement.
    ///
    /// # Errors
    /// Those of [`enforce`].
    pub fn finish(mut self, answer: Answer) -> Result<Plan> {
        while let Some(step) = self.steps.pop_front() {
            if let Some(waiting) = self.follow_lost_keys(&step)? {
                return Ok(waiting);
            }
            self.check_new_references(&step)?;
        }
        let mut deferred = std::mem::take(&mut self.deferred);
        if !self.context.in_transaction {
            // The statement is a transaction of its own, which ends here.
            let checked = self.check_deferred(&deferred)?;
            self.expectations.extend(checked.plan.expectations);
            deferred.clear();
        }
        let checks = Plan {
            expectations: self.expectations,
            ..Plan::nothing(Answer::done(""))
        };
        self.transaction.push(checks)?;
        let (expectations, commands) = self.transaction.into_parts();
        check_size(&expectations, &commands)?;
        Ok(Plan {
            writes: !commands.is_empty(),
            expectations,
            commands,
            deferred,
            ..Plan::nothing(answer)
        })
    }

    // ---- Lost keys ---------------------------------------------------------------------------

    /// Finds the rows that reference a key which the step has removed. If a background job is
    /// rewriting their table or checking the foreign key, returns a plan that waits for the job.
    fn follow_lost_keys(&mut self, step: &ChangedRows) -> Result<Option<Plan>> {
        for child in referencing(self.context, &step.table)? {
            self.expectations.extend(child.unchanged());
            let record = Arc::clone(&child.record);
            let keys = record.foreign_keys.iter();
            for key in keys.filter(|key| key.parent == step.table.id) {
                let reference = Reference::new(&record, &step.table, key);
                let lost = reference.lost_keys(&step.changes);
                if let Some(waiting) = self.follow(&child, &reference, step, &lost)? {
                    return Ok(Some(waiting));
                }
            }
        }
        Ok(None)
    }

    fn follow(
        &mut self,
        child: &Found<Table>,
        reference: &Reference<'_>,
        step: &ChangedRows,
        lost: &[LostKey],
    ) -> Result<Option<Plan>> {
        let mut affected: BTreeMap<Option<String>, Vec<(StoredRow, &LostKey)>> = BTreeMap::new();
        for key in lost {
            work::step(1)?;
            let (rows, same) = self.referencing_rows(reference, step.owner.as_deref(), &key.old)?;
            if rows.is_empty() {
                self.expectations.push(same);
                continue;
            }
            let job = reference.key.checked_by.map(jobs::wait_for);
            if let Some(waiting) = job.or_else(|| jobs::wait_for_rewrite(&child.record)) {
                return Ok(Some(waiting));
            }
            let action = match suspends_keys(self.context, reference.parent) {
                true => ReferenceAction::NoAction,
                false => reference.action(key),
            };
            if matches!(
                action,
                ReferenceAction::NoAction | ReferenceAction::Restrict
            ) {
                let parent = reference.parent_key(step.owner.as_deref(), &key.old);
                if action == ReferenceAction::Restrict {
                    let owner = step.owner.as_deref();
                    return Err(reference.violation(self.context, owner, &key.old, true));
                }
                // The statement may have given the key to another row, so that the reference is
                // still valid. Otherwise the later check expects the rows that it finds.
                if self.state.get(&parent)?.is_none() {
                    self.defer(reference, step.owner.as_deref(), &key.old, true)?;
                }
                continue;
            }
            refuse_replica(&self.context.session)?;
            self.expectations.push(same);
            for row in rows {
                let owner = row.owner(&child.record)?;
                affected.entry(owner).or_default().push((row, key));
            }
        }
        for (owner, rows) in affected {
            match self.change(child, reference, owner.clone(), rows) {
                Err(Failure::Refused(error))
                    if !may_read(self.context, &child.record, owner.as_deref())? =>
                {
                    return Err(without_values(error, &child.record).into());
                }
                changed => changed?,
            }
        }
        Ok(None)
    }

    /// Returns the rows that reference a key, and the expectation that they stay the same.
    fn referencing_rows(
        &self,
        reference: &Reference<'_>,
        owner: Option<&str>,
        values: &[Value],
    ) -> Result<(Vec<StoredRow>, Expectation)> {
        let (state, prefix) = (&*self.state, reference.child_prefix(owner, values));
        let access = RowAccess::for_system(SystemReason::ForeignKey, reference.child, None);
        let reader = access.reader(state)?;
        let (mut rows, mut newest, mut count) = (Vec::new(), 0, 0);
        for pair in state.scan(&KeyRange::prefix(&prefix), Direction::Forward) {
            let (key, stored) = pair?;
            let (version, _) = versioned(&key, &stored)?;
            newest = newest.max(version.index);
            count += 1;
            if self.rows + rows.len() >= ROWS_PER_STATEMENT_MAX {
                return Err(Error::new(ErrorCode::ValueTooLarge, too_many_rows()).into());
            }
            work::step(1)?;
            rows.extend(reader.row(state, (key, stored))?);
        }
        Ok((rows, Expectation::prefix_unchanged(prefix, newest, count)))
    }

    /// Deletes or updates the rows of one owner that reference a lost key.
    fn change(
        &mut self,
        child: &Found<Table>,
        reference: &Reference<'_>,
        owner: Option<String>,
        rows: Vec<(StoredRow, &LostKey)>,
    ) -> Result<()> {
        let mut context = self.context.for_owner(owner.as_deref());
        context.read = self.state();
        context.params = &[];
        let mut writer = RowWriter::unchecked(&context, child, SystemReason::ForeignKey)?;
        writer.enable_triggers();
        let mut changes = Vec::with_capacity(rows.len());
        for (before, key) in rows {
            let action = reference.action(key);
            if action == ReferenceAction::Cascade && key.new.is_none() {
                changes.push(RowChange::Delete { before });
                continue;
            }
            let mut values = vec![before.values.clone()];
            let mut set = Vec::new();
            for (number, at) in reference.child_columns.iter().enumerate() {
                if key.new.is_none() && !reference.deletes(number) {
                    continue;
                }
                let value = match (action, &key.new) {
                    (ReferenceAction::Cascade, Some(new)) => new[number].clone(),
                    (ReferenceAction::SetDefault, _) => writer.default(*at)?,
                    _ => Value::Null,
                };
                values[0][*at] = writer.given(value, *at)?;
                set.push(*at);
            }
            let old = std::slice::from_ref(&before.values);
            writer.complete(&mut values, Event::Update { old, columns: &set })?;
            let values = values.pop().unwrap_or_default();
            // After SET DEFAULT or a trigger, the new reference can be equal to the old one. It is
            // then not checked as a new one, so check here whether its parent exists.
            if reference.has_same_key(&before.values, &values) {
                let parent = reference.parent_key(owner.as_deref(), &key.old);
                if self.state.get(&parent)?.is_none() {
                    let owner = owner.as_deref();
                    return Err(reference.violation(self.context, owner, &key.old, true));
                }
            }
            changes.push(RowChange::Update { before, values });
        }
        let changes = writer.without_unchanged(changes)?;
        if changes.is_empty() {
            return Ok(());
        }
        writer.write(&changes)?;
        let plan = writer.draft.into_plan(Answer::done(""))?;
        // Drop the context, because it shares the state. The state can be changed in place only if
        // nothing else refers to it.
        drop(context);
        let table = Arc::clone(&child.record);
        let changed = ChangedRows {
            table,
            owner,
            changes,
        };
        self.add(plan, Some(changed))
    }

    // ---- New references ----------------------------------------------------------------------

    /// Checks that the parents of new and changed rows exist.
    fn check_new_references(&mut self, step: &ChangedRows) -> Result<()> {
        for key in &step.table.foreign_keys {
            let parent = match key.parent == step.table.id {
                true => Arc::clone(&step.table),
                false => {
                    let found = parent_table(self.context, &step.table, key)?;
                    self.expectations.extend(found.unchanged());
                    found.record
                }
            };
            let reference = Reference::new(&step.table, &parent, key);
            let mut parents = BTreeSet::new();
            for change in &step.changes {
                let Some(values) = change.after() else {
                    continue;
                };
                if reference.is_mixed(values) {
                    return Err(reference.mixed_nulls().into());
                }
                let new = reference.referenced(values);
                // Check a row again if its primary key changes while a job checks the existing
                // rows. The job misses such a row if it has already passed the new key.
                let is_checked = |before: &StoredRow| {
                    key.checked_by.is_none() || !has_moved(&step.table, &before.values, values)
                };
                if matches!(change,
                    RowChange::Update { before, .. } | RowChange::Arrive { before, .. }
                    if reference.has_same_key(&before.values, values) && is_checked(before))
                {
                    continue;
                }
                let Some(new) = new else {
                    continue;
                };
                let parent_key = reference.parent_key(step.owner.as_deref(), &new);
                if parents.contains(&parent_key) {
                    continue;
                }
                work::step(1)?;
                if self.state.get(&parent_key)?.is_some() {
                    // The parent may be deleted before this plan is applied.
                    if !planted::has(Bug::OrphanAccepted) {
                        let exists = Expectation::exists(parent_key.clone());
                        self.expectations.push(exists);
                    }
                    parents.insert(parent_key);
                } else if self.still_references(step, &reference, values, &new)? {
                    self.defer(&reference, step.owner.as_deref(), &new, false)?;
                    parents.insert(parent_key);
                }
            }
        }
        Ok(())
    }

    /// Returns true if a row still references `key`. The step wrote the row with these `values`,
    /// but a later step may have deleted or changed it.
    fn still_references(
        &self,
        step: &ChangedRows,
        reference: &Reference<'_>,
        values: &[Value],
        key: &[Value],
    ) -> Result<bool> {
        if !step.table.has_primary_key() {
            // The step does not contain the row ids of new rows, so look for any row with this
            // reference.
            let prefix = reference.child_prefix(step.owner.as_deref(), key);
            let range = KeyRange::prefix(&prefix);
            let first = self.state.scan(&range, Direction::Forward).next();
            return Ok(first.transpose()?.is_some());
        }
        let primary_key = positions(&step.table, &step.table.primary_key);
        let key = keys::row(
            step.table.storage_id(),
            step.owner.as_deref(),
            primary_key.iter().map(|at| &values[*at]),
        );
        let access = RowAccess::for_system(SystemReason::ForeignKey, &*step.table, None);
        let row = access.with_expired().get(&*self.state, &key)?;
        Ok(row.is_some_and(|row| reference.has_same_key(&row.values, values)))
    }
}

// ---- Deferred references -----------------------------------------------------------------------

impl Enforcer<'_> {
    /// Lets the transaction check a reference without a parent row, if the foreign key is
    /// deferrable or suspended. `is_lost` is true if the step has removed the parent row.
    ///
    /// # Errors
    /// `FOREIGN_KEY_VIOLATION` if the foreign key is neither.
    fn defer(
        &mut self,
        reference: &Reference<'_>,
        owner: Option<&str>,
        values: &[Value],
        is_lost: bool,
    ) -> Result<()> {
        let changed = if is_lost {
            reference.parent
        } else {
            reference.child
        };
        let suspended = suspends_keys(self.context, changed).then_some(CheckTime::Deferred);
        let Some(initially) = suspended.or(reference.key.deferrable) else {
            return Err(reference.violation(self.context, owner, values, is_lost));
        };
        self.deferred.push(DeferredReference {
            id: (reference.child.id, reference.key.columns.clone()),
            initially,
            owner: owner.map(str::to_owned),
            values: values.to_vec(),
            is_lost,
        });
        Ok(())
    }
}

impl<'a> Reference<'a> {
    fn new(child: &'a Table, parent: &'a Table, key: &'a ForeignKey) -> Reference<'a> {
        let mut indexes = parent.indexes.iter();
        let index = indexes.find(|index| Some(index.id) == key.parent_index);
        let parent_key = index.map_or(&parent.primary_key, |index| &index.columns);
        let order = |id| key.parent_columns.iter().position(|column| column == id);
        Reference {
            child,
            parent,
            key,
            child_columns: positions(child, &key.columns),
            parent_columns: positions(parent, &key.parent_columns),
            key_order: parent_key.iter().filter_map(order).collect(),
        }
    }

    /// Returns true if ON DELETE changes this column of the key.
    fn deletes(&self, number: usize) -> bool {
        let listed = &self.key.delete_columns;
        listed.is_empty() || listed.contains(&self.key.columns[number])
    }

    fn action(&self, lost: &LostKey) -> ReferenceAction {
        match lost.new {
            None => self.key.on_delete,
            Some(_) => self.key.on_update,
        }
    }

    /// Returns the keys that parent rows had before the changes and no longer have.
    fn lost_keys(&self, changes: &[RowChange]) -> Vec<LostKey> {
        let key = |values: &[Value]| {
            let key = self.parent_columns.iter().map(|at| values[*at].clone());
            key.collect::<Vec<Value>>()
        };
        let lost = changes.iter().filter_map(|change| {
            let (before, new) = match change {
                RowChange::Insert { .. }
                | RowChange::Copy { .. }
                | RowChange::Arrive { .. }
                | RowChange::Expire { .. } => return None,
                RowChange::Update { before, values } => (before, Some(key(values))),
                RowChange::Delete { before } => (before, None),
            };
            let old = key(&before.values);
            let is_kept = new
                .as_ref()
                .is_some_and(|new| Value::are_identical(new, &old));
            let is_lost = !is_kept && !old.iter().any(Value::is_null);
            is_lost.then_some(LostKey { old, new })
        });
        lost.collect()
    }

    /// Returns the key that a row references, or `None` if one of its columns is NULL.
    fn referenced(&self, values: &[Value]) -> Option<Vec<Value>> {
        let key: Vec<Value> = self
            .child_columns
            .iter()
            .map(|at| values[*at].clone())
            .collect();
        (!key.iter().any(Value::is_null)).then_some(key)
    }

    /// Returns true if both rows reference a key, and it is the same.
    fn has_same_key(&self, row: &[Value], other: &[Value]) -> bool {
        let keys = self.referenced(row).zip(self.referenced(other));
        keys.is_some_and(|(key, other)| Value::are_identical(&key, &other))
    }

    /// Returns true if the values violate MATCH FULL, because only some of the referencing columns
    /// are NULL.
    fn is_mixed(&self, values: &[Value]) -> bool {
        let is_null = |at: &usize| values[*at].is_null();
        self.key.match_full
            && self.child_columns.iter().any(is_null)
            && !self.child_columns.iter().all(is_null)
    }

    /// Returns the storage key that exists only if a parent row has these values.
    fn parent_key(&self, owner: Option<&str>, values: &[Value]) -> Vec<u8> {
        let values = converted(values, self.parent, &self.parent_columns);
        let values = self.key_order.iter().map(|at| &values[*at]);
        let owner = owner.filter(|_| self.parent.kind.has_owner());
        let storage_id = self.parent.storage_id();
        match self.key.parent_index {
            None => keys::row(storage_id, owner, values).into(),
            Some(index) => keys::index_entry(storage_id, index, true, owner, values, &[]).into(),
        }
    }

    /// Returns the prefix of the storage keys of all rows that reference these values. They are
    /// keys of index entries or of the rows themselves.
    fn child_prefix(&self, owner: Option<&str>, values: &[Value]) -> Vec<u8> {
        let values = converted(values, self.child, &self.child_columns);
        let storage_id = self.child.storage_id();
        let mut indexes = self.child.indexes.iter();
        match indexes.find(|index| Some(index.id) == self.key.index) {
            None => keys::row(storage_id, owner, &values).into(),
            Some(index) => {
                let owner = owner.filter(|_| !index.all_owners);
                keys::index_entry(storage_id, index.id, index.unique, owner, &values, &[]).into()
            }
        }
    }

    /// Returns the error for a reference without a parent row, see [`Enforcer::defer`]. It shows
    /// the values only if the caller may read the changed row, which belongs to `owner`.
    fn violation(
        &self,
        context: &Context<'_>,
        owner: Option<&str>,
        values: &[Value],
        is_lost: bool,
    ) -> Failure {
        let (table, columns) = match is_lost {
            true => (self.parent, &self.parent_columns),
            false => (self.child, &self.child_columns),
        };
        let key = match may_read(context, table, owner) {
            Ok(true) => detail(table, columns, values),
            Ok(false) => "Key".to_owned(),
            Err(failure) => return failure,
        };
        let mut error = match is_lost {
            true => self.still_referenced(&key),
            false => self.missing_parent(&key),
        };
        if suspends_keys(context, table) {
            error.message += "; after DISABLE TRIGGER ALL or with session_replication_role = \
                              replica, nothing cascades, and references must be valid at COMMIT";
        }
        error.into()
    }

    fn still_referenced(&self, key: &str) -> Error {
        let child = &self.child.name;
        let message = format!(
            "update or delete on table \"{}\" violates foreign key constraint \"{}\" on table \
             \"{child}\"",
            self.parent.name, self.key.name,
        );
        self.violated(
            message,
            format!("{key} is still referenced from table \"{child}\""),
        )
    }

    fn missing_parent(&self, key: &str) -> Error {
        let parent = &self.parent.name;
        self.invalid_row(&format!("{key} is not present in table \"{parent}\""))
    }

    fn mixed_nulls(&self) -> Error {
        self.invalid_row("MATCH FULL does not allow mixing of null and nonnull key values")
    }

    fn invalid_row(&self, reason: &str) -> Error {
        let message = format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{}\"",
            self.child.name, self.key.name
        );
        self.violated(message, reason.to_owned())
    }

    fn violated(&self, message: String, detail: String) -> Error {
        let error = Error::new(ErrorCode::ForeignKeyViolation, message).with_detail(detail);
        error
            .of_table(&self.child.name)
            .of_constraint(&self.key.name)
    }
}

/// Returns true if changes of this table's rows run no actions, and are checked at the end of the
/// transaction.
fn suspends_keys(context: &Context<'_>, table: &Table) -> bool {
    table.suspends_keys || skips_triggers(&context.session)
}

fn detail(table: &Table, columns: &[usize], values: &[Value]) -> String {
    let names = columns.iter().map(|at| table.columns[*at].name.as_str());
    key_detail(names, values.iter())
}

fn positions(table: &Table, columns: &[u32]) -> Vec<usize> {
    let position = |id: &u32| table.columns.iter().position(|column| column.id == *id);
    columns.iter().filter_map(position).collect()
}

/// Returns true if the two values of a row differ in the primary key.
fn has_moved(table: &Table, before: &[Value], after: &[Value]) -> bool {
    let key = positions(table, &table.primary_key);
    key.into_iter().any(|at| before[at] != after[at])
}

/// Converts the values to the types of the columns. A whole number that is out of range keeps its
/// type. No row contains it, so a lookup finds nothing.
fn converted(values: &[Value], table: &Table, columns: &[usize]) -> Vec<Value> {
    let columns = columns.iter().map(|at| table.columns[*at].data_type);
    let values = values.iter().zip(columns);
    let convert = |(value, to): (&Value, _)| cast(value.clone(), to).unwrap_or(value.clone());
    values.map(convert).collect()
}

fn parent_table(context: &Context<'_>, table: &Table, key: &ForeignKey) -> Result<Found<Table>> {
    let parent = context
        .catalog()
        .table_by_id(context.snapshot(), key.parent)?;
    let missing = || storage::Error::Corrupt {
        what: format!(
            "the parent of foreign key {} of {}",
            key.name,
            table.qualified_name()
        ),
    };
    Ok(parent.ok_or_else(missing)?)
}

/// Returns `FOREIGN_KEY_VIOLATION` if the parent of an existing row does not exist. Otherwise
/// returns expectations for all parents.
pub(in crate::plan) fn check_rows(
    context: &Context<'_>,
    table: &Table,
    key: &ForeignKey,
    rows: &[StoredRow],
) -> Result<Vec<Expectation>> {
    let found = match key.parent == table.id {
        true => None,
        false => Some(parent_table(context, table, key)?.record),
    };
    let parent = found.as_deref().unwrap_or(table);
    let reference = Reference::new(table, parent, key);
    let mut parents = BTreeSet::new();
    for row in rows {
        if reference.is_mixed(&row.values) {
            return Err(reference.mixed_nulls().into());
        }
        let Some(values) = reference.referenced(&row.values) else {
            continue;
        };
        let parent_key = reference.parent_key(row.owner(table)?.as_deref(), &values);
        if !parents.contains(&parent_key) && context.snapshot().get(&parent_key)?.is_none() {
            let key = detail(table, &reference.child_columns, &values);
            return Err(reference.missing_parent(&key).into());
        }
        parents.insert(parent_key);
    }
    Ok(parents.into_iter().map(Expectation::exists).collect())
}
