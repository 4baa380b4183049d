//! ON CONFLICT: decides what an INSERT does if a row with the same key exists.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use sql_catalog::failure::Result;
use sql_query::{CompiledExpr, StoredRow, params};
use sql_syntax::statement::{
    ConflictAction, ConflictTarget, IndexedValue, InsertValue, OnConflict,
};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::Expr;
use types::command::Expectation;
use types::ids::ColumnId;
use types::schema::{Index, Table};
use types::value::Value;
use types::{Error, SqlState};

use super::alias::Alias;
use super::assignments::{Assignments, check_kind};
use super::returning::relation_of;
use super::subqueries::Subqueries;
use crate::plan::context::{Context, failed};
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;
use crate::plan::schema::columns::column_position;

/// A compiled ON CONFLICT clause.
pub(super) struct Upsert {
    /// The key that is checked for conflicts: `Some(None)` for the primary key, or the position of
    /// a unique index. `None` stands for all these keys.
    target: Option<Option<usize>>,
    update: Option<Update>,
    /// The keys of rows, by their keys in stale indexes.
    holders: BTreeMap<Vec<u8>, Vec<u8>>,
}

/// A compiled DO UPDATE. Its expressions use the values of the existing row, followed by those of
/// the new row and of the subqueries.
struct Update {
    assignments: Assignments,
    selection: Option<CompiledExpr>,
    subqueries: Subqueries,
}

impl Upsert {
    /// Compiles the clause. `alias` is the alias of the table in the statement.
    pub fn new(
        context: &Context<'_>,
        writer: &RowWriter<'_>,
        alias: Option<&str>,
        on_conflict: &OnConflict,
    ) -> Result<Upsert> {
        let on_conflict = without_alias(on_conflict, alias, &writer.prepared.table)?;
        let named = on_conflict.target.as_ref();
        let target = named
            .map(|named| target(context, writer, named))
            .transpose()?;
        let mut indexes = writer.prepared.table.indexes.iter().enumerate();
        if indexes.any(|(at, i)| i.deferrable && target.is_none_or(|target| target == Some(at))) {
            let message = "ON CONFLICT does not support deferrable unique constraints/exclusion \
                           constraints as arbiters";
            return Err(failed(message).into());
        }
        let update = match &on_conflict.action {
            ConflictAction::Nothing => None,
            ConflictAction::Update {
                assignments,
                selection,
            } => {
                let table = &writer.prepared.table;
                check_kind(table)?;
                let subqueries = RefCell::new(Subqueries::default());
                let relations = || {
                    let called = alias.unwrap_or(&table.name);
                    vec![relation_of(table, called), relation_of(table, "excluded")]
                };
                let compile = |expr: &Expr| {
                    if has_subquery(expr) {
                        let at = subqueries.borrow_mut().add(expr, relations)?;
                        return Ok(CompiledExpr::stored_at(at));
                    }
                    let engine = &context.planner.engine;
                    engine.compile_upsert((table, alias), expr, &context.session, context.params)
                };
                let selection = selection.as_ref().map(compile).transpose()?;
                if let Some(condition) = &selection {
                    condition.check_condition("WHERE")?;
                }
                let assignments = Assignments::new(table, assignments, compile)?;
                Some(Update {
                    assignments,
                    selection,
                    subqueries: subqueries.into_inner(),
                })
            }
        };
        Ok(Upsert {
            target,
            update,
            holders: BTreeMap::new(),
        })
    }

    /// Finds the rows with which these new ones conflict in stale indexes.
    pub fn with_holders(mut self, writer: &RowWriter<'_>, rows: &[Vec<Value>]) -> Result<Upsert> {
        let mut wanted = BTreeSet::new();
        for values in rows {
            wanted.extend(writer.stale_keys(values)?.into_iter().map(|(_, key)| key));
        }
        self.holders.extend(writer.search_holders(&wanted)?);
        Ok(self)
    }

    /// Returns the values of the expressions with subqueries for each new row. They are empty for a
    /// row that does not conflict with a stored one. Returns nothing if there are no subqueries.
    pub async fn subquery_values(
        &self,
        context: &Context<'_>,
        writer: &RowWriter<'_>,
        rows: &[Vec<Value>],
    ) -> Result<Vec<Vec<Value>>> {
        let update = self.update.as_ref();
        let Some(update) = update.filter(|update| !update.subqueries.is_empty()) else {
            return Ok(Vec::new());
        };
        let (mut places, mut both) = (Vec::new(), Vec::new());
        for (at, values) in rows.iter().enumerate() {
            for key in candidate_keys(writer, self, values)? {
                if writer.reader.is_taken(context.snapshot(), &key)? {
                    let mut row = stored(writer, &key)?.values;
                    row.extend(values.iter().cloned());
                    places.push(at);
                    both.push(row);
                    break;
                }
            }
        }
        update.subqueries.append(context, &mut both).await?;
        let width = update.subqueries.width();
        let mut found = vec![Vec::new(); rows.len()];
        for (at, mut row) in places.into_iter().zip(both) {
            found[at] = row.split_off(width);
        }
        Ok(found)
    }
}

/// Removes the alias of the table from the clause, except from expressions with subqueries.
fn without_alias<'a>(
    on_conflict: &'a OnConflict,
    alias: Option<&str>,
    table: &Table,
) -> types::Result<Cow<'a, OnConflict>> {
    let Some(alias) = alias else {
        return Ok(Cow::Borrowed(on_conflict));
    };
    let mut alias = Alias::new(alias, table);
    let mut plain = on_conflict.clone();
    if let Some(target) = &mut plain.target {
        alias.remove(&mut target.condition)?;
    }
    if let ConflictAction::Update {
        assignments,
        selection,
    } = &mut plain.action
    {
        let values = assignments
            .iter_mut()
            .filter_map(|set| match &mut set.value {
                InsertValue::Expr(expr) => Some(expr),
                InsertValue::Default => None,
            });
        for expr in values.chain(selection).filter(|expr| !has_subquery(expr)) {
            alias.remove(expr)?;
        }
    }
    Ok(Cow::Owned(plain))
}

/// Returns the primary key (`None`) or the unique index of the constraint with this name.
fn constraint(table: &Table, name: &str) -> Result<Option<usize>> {
    if table.has_primary_key() && name == table.key_name() {
        return Ok(None);
    }
    let is_meant = |index: &Index| index.is_constraint() && index.name == name;
    let at = table.indexes.iter().position(is_meant);
    // An index that is still being built does not contain all rows.
    if let Some(at) = at.filter(|at| table.indexes[*at].is_complete()) {
        return Ok(Some(at));
    }
    let table = &table.name;
    let message = format!("constraint \"{name}\" for table \"{table}\" does not exist");
    Err(SqlState::UndefinedObject.invalid(message).into())
}

/// Returns the primary key (`None`) or the unique index that has exactly these values.
fn target(
    context: &Context<'_>,
    writer: &RowWriter<'_>,
    target: &ConflictTarget,
) -> Result<Option<usize>> {
    let table = &writer.prepared.table;
    if let Some(name) = &target.constraint {
        return constraint(table, name);
    }
    let mut columns = BTreeSet::new();
    let mut names = Vec::with_capacity(target.values.len());
    for value in &target.values {
        match value {
            IndexedValue::Column(name) => {
                columns.insert(table.columns[column_position(table, name)?].id);
                names.push(name.clone());
            }
            IndexedValue::Expression(expr) => names.push(expr.to_string()),
        }
    }
    let is_column = |value: &IndexedValue| matches!(value, IndexedValue::Column(_));
    let has_only_columns = target.values.iter().all(is_column);
    let is_wanted = |key: &[ColumnId]| {
        has_only_columns && key.iter().copied().collect::<BTreeSet<_>>() == columns
    };
    if is_wanted(&table.primary_key) {
        return Ok(None);
    }
    // An index that is still being built does not contain all rows.
    let is_usable = |index: &Index| index.unique && index.is_complete() && !index.has_texts();
    let mut indexes = table.indexes.iter();
    if let Some(at) = indexes.position(|index| is_usable(index) && is_wanted(&index.columns)) {
        return Ok(Some(at));
    }
    let engine = &context.planner.engine;
    let found = match table.indexes.iter().any(Index::has_texts) {
        true => engine.unique_index(table, target, &context.session)?,
        false => None,
    };
    let mut indexes = table.indexes.iter();
    let at = found.and_then(|found| indexes.position(|index| index.id == found));
    let missing = || {
        let message = format!(
            "there is no unique or exclusion constraint matching the ON CONFLICT specification \
             ({})",
            names.join(", ")
        );
        SqlState::InvalidColumnReference.invalid(message)
    };
    Ok(Some(at.ok_or_else(missing)?))
}

/// Decides for each new row whether to insert it, update the existing row or skip it. Returns the
/// changes in order. `found` are the results of [`Upsert::subquery_values`].
pub(super) fn resolve(
    writer: &mut RowWriter<'_>,
    upsert: &Upsert,
    rows: Vec<Vec<Value>>,
    found: Vec<Vec<Value>>,
) -> Result<Vec<RowChange>> {
    let mut changes = Vec::with_capacity(rows.len());
    let mut found = found.into_iter();
    // Keys of the rows that this statement has inserted or updated so far.
    let mut taken = BTreeSet::new();
    for values in rows {
        let found = found.next().unwrap_or_default();
        let own_keys = candidate_keys(writer, upsert, &values)?;
        let mut conflict = None;
        for key in &own_keys {
            let in_statement = taken.contains(key);
            if in_statement || writer.reader.is_taken(writer.context.snapshot(), key)? {
                conflict = Some((key.clone(), in_statement));
                break;
            }
        }
        let Some((key, in_statement)) = conflict else {
            taken.extend(own_keys);
            changes.push(RowChange::Insert { values });
            continue;
        };
        match &upsert.update {
            None if in_statement => {}
            // The new row is skipped only if the existing one still exists when the plan is
            // applied.
            None => writer.draft.expect([Expectation::exists(key)]),
            Some(_) if in_statement => return Err(affected_twice().into()),
            Some(update) => {
                let before = stored(writer, &key)?;
                let row_key = before.key.clone();
                if taken.contains(&row_key) {
                    return Err(affected_twice().into());
                }
                // Remember the keys only if the row is updated. A row that the WHERE does not match
                // may conflict with several new rows.
                let excluded = values.into_iter().chain(found);
                if let Some(change) = updated(writer, update, before, excluded)? {
                    taken.extend([row_key, key]);
                    changes.push(change);
                }
            }
        }
    }
    Ok(changes)
}

/// Returns the keys of a new row that are checked for conflicts.
fn candidate_keys(
    writer: &RowWriter<'_>,
    upsert: &Upsert,
    values: &[Value],
) -> types::Result<Vec<Vec<u8>>> {
    let key = writer.key(values)?;
    let unique = writer.unique_keys(values, &key)?;
    let primary = writer.prepared.table.has_primary_key().then_some(key);
    let unique = unique.into_iter().map(|(index, key)| (Some(index), key));
    let all = primary.into_iter().map(|key| (None, key)).chain(unique);
    Ok(all
        .filter(|(index, _)| upsert.target.is_none_or(|target| target == *index))
        .map(|(_, key)| {
            upsert
                .holders
                .get(&key[..])
                .cloned()
                .unwrap_or_else(|| key.into())
        })
        .collect())
}

/// Returns the existing row that has a conflicting key.
fn stored(writer: &RowWriter<'_>, key: &[u8]) -> Result<StoredRow> {
    let stored = writer.reader.get(writer.context.snapshot(), key)?;
    Ok(stored.ok_or_else(|| writer.hidden_conflict())?)
}

/// Returns the update of an existing row, or `None` if the WHERE does not match it. `excluded` are
/// the values of the new row and of the subqueries.
fn updated(
    writer: &RowWriter<'_>,
    update: &Update,
    before: StoredRow,
    excluded: impl Iterator<Item = Value>,
) -> Result<Option<RowChange>> {
    let mut both = before.values.clone();
    both.extend(excluded);
    if let Some(condition) = &update.selection
        && !condition.matches(&both)?
    {
        return Ok(None);
    }
    let mut rows = update.assignments.apply(writer, &[both])?;
    let mut values = rows.pop().unwrap_or_default();
    values.truncate(before.values.len());
    Ok(Some(RowChange::Update { before, values }))
}

fn affected_twice() -> Error {
    SqlState::CardinalityViolation
        .failed("ON CONFLICT DO UPDATE command cannot affect row a second time")
}

/// Returns true if the clause contains a subquery.
pub(super) fn needs_query(on_conflict: Option<&OnConflict>) -> bool {
    let Some(ConflictAction::Update {
        assignments,
        selection,
    }) = on_conflict.map(|on_conflict| &on_conflict.action)
    else {
        return false;
    };
    selection.as_ref().is_some_and(has_subquery)
        || assignments.iter().any(|set| match &set.value {
            InsertValue::Expr(expr) => has_subquery(expr),
            InsertValue::Default => false,
        })
}

/// Returns the highest parameter number in the clause.
pub(super) fn highest_param(on_conflict: &OnConflict) -> types::Result<usize> {
    let ConflictAction::Update {
        assignments,
        selection,
    } = &on_conflict.action
    else {
        return Ok(0);
    };
    let mut highest = selection.as_ref().map_or(Ok(0), params::highest)?;
    for assignment in assignments {
        if let InsertValue::Expr(expr) = &assignment.value {
            highest = highest.max(params::highest(expr)?);
        }
    }
    Ok(highest)
}
