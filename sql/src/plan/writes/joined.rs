//! Plans UPDATE … FROM, DELETE … USING, and other changes that need a query to find their rows and
//! values.
//!
//! If several joined rows contain the same row of the table, the first one is used, as in
//! PostgreSQL. Each row is therefore changed at most once.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_query::{Joined, JoinedRow, Keep, StoredRow, found_key, found_rows, has_window, uses_ctid};
use sql_syntax::statement::{Delete, InsertValue, Update};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::{Expr, SelectItem, TableWithJoins};
use types::SqlState;
use types::value::Value;

use super::alias::check_names;
use super::assignments::check_assigned;
use super::returning::Returning;
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::triggers::Event;
use crate::plan::rows::{RowWriter, references};
use crate::plan::schema::columns::column_position;

/// Returns true if the UPDATE needs a query over all its relations.
pub(in crate::plan) fn needs_query(update: &Update) -> bool {
    let mut values = update.assignments.iter().map(|set| &set.value);
    let is_subquery = |value: &InsertValue| match value {
        InsertValue::Expr(expr) => has_subquery(expr),
        InsertValue::Default => false,
    };
    !update.from.is_empty()
        || values.any(is_subquery)
        || update.selection.as_ref().is_some_and(uses_ctid)
        // A subquery can refer to the table by its alias, which exists only if the whole statement
        // runs as a query.
        || (update.alias.is_some() && update.selection.as_ref().is_some_and(has_subquery))
}

/// Returns true if the DELETE needs a query over all its relations.
pub(in crate::plan) fn delete_needs_query(delete: &Delete) -> bool {
    !delete.using.is_empty()
        || delete.selection.as_ref().is_some_and(uses_ctid)
        || (delete.alias.is_some() && delete.selection.as_ref().is_some_and(has_subquery))
}

pub(super) async fn update(
    context: &Context<'_>,
    writer: RowWriter<'_>,
    update: &Update,
) -> Result<Plan> {
    let prepared = Arc::clone(&writer.prepared);
    let table = &*prepared.table;
    let mut sets = Vec::with_capacity(update.assignments.len());
    let mut values = Vec::new();
    // PostgreSQL calls functions such as `nextval` in the order of the table's columns.
    let mut by_column = Vec::with_capacity(update.assignments.len());
    for set in &update.assignments {
        by_column.push((column_position(table, &set.column)?, set));
    }
    by_column.sort_by_key(|(at, _)| *at);
    for (at, set) in by_column {
        match &set.value {
            InsertValue::Default if table.columns[at].generated.is_some() => {}
            InsertValue::Default => sets.push((at, None)),
            InsertValue::Expr(expr) => {
                check_assigned(&table.columns[at])?;
                if has_window(expr) {
                    let message = "window functions are not allowed in UPDATE";
                    return Err(SqlState::WindowingError.invalid(message).into());
                }
                sets.push((at, Some(values.len())));
                values.push(expr);
            }
        }
    }
    let target = TargetRows {
        alias: update.alias.as_deref(),
        others: &update.from,
        selection: update.selection.as_ref(),
        values,
        returning: update.returning.as_deref(),
    };
    let AffectedRows { rows, returning } = target.find(context, &writer).await?;
    // Defaults are evaluated after the query, even if their columns come first.
    if let Some(sequences) = context.session.sequences
        && sets.iter().any(|(_, value)| value.is_none())
    {
        sequences.mark_reads_as_early();
    }
    let mut changes = Vec::with_capacity(rows.len());
    let mut shown = Vec::new();
    let set: Vec<usize> = sets.iter().map(|(at, _)| *at).collect();
    for (before, joined) in rows {
        let mut new = [before.values.clone()];
        for (at, value) in &sets {
            let value = match value {
                Some(value) => joined.values[*value].clone(),
                None => writer.default(*at)?,
            };
            new[0][*at] = writer.given(value, *at)?;
        }
        let old = std::slice::from_ref(&before.values);
        writer.complete(&mut new, Event::Update { old, columns: &set })?;
        let [new] = new;
        if returning.is_some() {
            let others = joined.columns.into_iter().skip(new.len());
            shown.push(new.iter().cloned().chain(others).collect());
        }
        changes.push(RowChange::Update {
            before,
            values: new,
        });
    }
    finish(context, writer, changes, "Updated", returning, shown).await
}

pub(super) async fn delete(
    context: &Context<'_>,
    writer: RowWriter<'_>,
    delete: &Delete,
) -> Result<Plan> {
    let target = TargetRows {
        alias: delete.alias.as_deref(),
        others: &delete.using,
        selection: delete.selection.as_ref(),
        values: Vec::new(),
        returning: delete.returning.as_deref(),
    };
    let AffectedRows { rows, returning } = target.find(context, &writer).await?;
    let mut changes = Vec::with_capacity(rows.len());
    let mut shown = Vec::new();
    for (before, joined) in rows {
        shown.push(joined.columns);
        changes.push(RowChange::Delete { before });
    }
    finish(context, writer, changes, "Deleted", returning, shown).await
}

async fn finish(
    context: &Context<'_>,
    mut writer: RowWriter<'_>,
    changes: Vec<RowChange>,
    done: &str,
    returning: Option<Returning>,
    shown: Vec<Vec<Value>>,
) -> Result<Plan> {
    let row_count = changes.len() as u64;
    let returned = match returning {
        Some(returning) => Some(returning.rows(context, shown).await?),
        None => None,
    };
    let changes = writer.without_unchanged(changes)?;
    writer.write(&changes)?;
    let answer = Answer::changed(format!("{done} {row_count} row(s)"), row_count, returned);
    if changes.is_empty() {
        return Ok(writer.draft.into_checks(answer));
    }
    let (table, owner) = (Arc::clone(&writer.prepared.table), writer.owner);
    let plan = writer.draft.into_plan(answer)?;
    references::enforce(context, &table, owner, changes, plan)
}

/// The rows that an UPDATE or DELETE affects, and the expressions to evaluate for them.
struct TargetRows<'a> {
    alias: Option<&'a str>,
    others: &'a [TableWithJoins],
    selection: Option<&'a Expr>,
    values: Vec<&'a Expr>,
    returning: Option<&'a [SelectItem]>,
}

/// The rows that the statement changes.
struct AffectedRows {
    /// Each affected row of the table, with the first joined row that contains it.
    rows: Vec<(StoredRow, JoinedRow)>,
    returning: Option<Returning>,
}

impl TargetRows<'_> {
    async fn find(self, context: &Context<'_>, writer: &RowWriter<'_>) -> Result<AffectedRows> {
        let table = &*writer.prepared.table;
        check_names(self.alias.unwrap_or(&table.name), self.others)?;
        let joined = Joined {
            table,
            alias: self.alias,
            others: self.others,
            selection: self.selection,
            values: self.values,
            keeps_columns: self.returning.is_some(),
        };
        let query = joined.query()?;
        let engine = &context.planner.engine;
        let (read, session) = (&context.for_query(), &context.session);
        let found = engine.joined_rows(read, &joined, &query, session, context.params);
        let (columns, rows) = found.await?;
        let returning = self.returning.map(|items| {
            let is_own = 0..table.columns.len();
            Returning::joined(context, table, &columns, is_own, items)
        });
        let mut seen = BTreeSet::new();
        let (mut row_keys, mut first) = (Vec::new(), Vec::new());
        for row in rows {
            let key = found_key(table, writer.owner, &row.key);
            if seen.insert(key.clone()) && writer.reader.admits(&*context.read, &key)? {
                row_keys.push(key);
                first.push(row);
            }
        }
        let stored = found_rows(&context.read, &writer.reader.access, row_keys, Keep::Rows)?;
        Ok(AffectedRows {
            rows: stored.into_iter().zip(first).collect(),
            returning: returning.transpose()?,
        })
    }
}
