//! Plans INSERT.

use std::borrow::Cow;
use std::collections::BTreeMap;

use smallvec::SmallVec;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_query::params;
use sql_syntax::calls::is_with_part;
use sql_syntax::column_names::item as result_item;
use sql_syntax::names::SEQUENCE_FUNCTIONS;
use sql_syntax::parse;
use sql_syntax::statement::{Insert, InsertSource, InsertValue, Overriding, Statement};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::{Expr, SelectItem, SetExpr};
use types::grant::Privilege;
use types::limits::ROWS_PER_STATEMENT_MAX;
use types::schema::{DefaultExpr, Role, Table};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::insert_returning::InsertReturning;
use super::reads::Clauses;
use super::returning::shows_query;
use super::upsert::{self, Upsert};
use super::view_writes;
use crate::plan::context::Context;
use crate::plan::draft::{AuditEntry, Plan};
use crate::plan::jobs;
use crate::plan::messages::restored::Restored;
use crate::plan::rows::changes::{RowChange, too_many_rows};
use crate::plan::rows::policies::Usage;
use crate::plan::rows::triggers::Event;
use crate::plan::rows::{RowWriter, references};
use crate::plan::schema::columns::{column_position, is_always_identity};

/// The name of the statement with this clause, in errors and in the audit log.
const WITHOUT_MESSAGES: &str = "INSERT WITHOUT MESSAGES";

pub(in crate::plan) async fn plan(context: &Context<'_>, insert: &Insert) -> Result<Plan> {
    let found = context.written(&insert.table)?;
    if found.record.view.is_none() {
        return plan_for(context, found, insert, false).await;
    }
    let mut new = view_writes::insert(context, found, insert)?;
    new.checks.add_to(&mut new.statement.returning);
    let is_implied = insert.columns.is_none();
    let plan = Box::pin(plan_for(context, new.table, &new.statement, is_implied)).await?;
    new.checks.verify(plan)
}

/// `is_implied` is true if the list of columns comes from a view, and not from the client.
async fn plan_for(
    context: &Context<'_>,
    table: Found<Table>,
    insert: &Insert,
    is_implied: bool,
) -> Result<Plan> {
    let alias = insert.alias.as_deref();
    let privileges = insert.privileges();
    let items = super::insert_returning::items(&table.record, insert, false);
    let clauses = Clauses {
        alias,
        returning: items.as_deref(),
        ..Clauses::default()
    };
    // The target of ON CONFLICT reads the columns of its key.
    let reads = insert.on_conflict.iter().any(|of| of.target.is_some())
        || privileges.contains(&Privilege::Update)
        || !clauses.are_blind(context, &table.record)?;
    let usage = Usage::Statement(Privilege::Insert, reads);
    let mut writer = RowWriter::new(context, &table, privileges, usage)?;
    if insert.without_messages {
        context.require(Role::Dba, WITHOUT_MESSAGES)?;
        writer.without_messages = true;
        writer.triggers.is_on &= !insert.without_triggers;
    }
    let is_relayed = table.record.is_relayed();
    if is_relayed {
        check_in_memory(context, &table.record, insert)?;
    }
    if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
        return Ok(plan);
    }
    params::check_count(highest_param(insert)?, context.params)?;
    let returning = InsertReturning::new(context, &table.record, insert)?;
    let mut rows = source_rows(context, &writer, &table.record, insert, is_implied).await?;
    writer.complete(&mut rows, Event::Insert)?;
    let restored = Restored::of(&writer, insert, &rows)?;
    let inserted = |values: Vec<Value>| RowChange::Insert { values };
    let changes = match &insert.on_conflict {
        None => rows.into_iter().map(inserted).collect(),
        Some(on_conflict) if is_relayed => {
            writer.check_proposed(&rows)?;
            writer.check(rows.iter().map(Vec::as_slice), true)?;
            // This only checks the target.
            Upsert::new(context, &writer, alias, on_conflict)?;
            writer.free_in_memory(rows)?
        }
        Some(on_conflict) => {
            // As in PostgreSQL, rows that are skipped or replaced must satisfy the constraints too.
            writer.check_proposed(&rows)?;
            writer.check(rows.iter().map(Vec::as_slice), true)?;
            let upsert = Upsert::new(context, &writer, alias, on_conflict)?;
            let upsert = upsert.with_holders(&writer, &rows)?;
            let found = Box::pin(upsert.subquery_values(context, &writer, &rows)).await?;
            upsert::resolve(&mut writer, &upsert, rows, found)?
        }
    };
    let row_count = changes.len() as u64;
    let returned = match returning {
        Some(returning) => Some(Box::pin(returning.rows(context, &changes, !reads)).await?),
        None => None,
    };
    let changes = writer.without_unchanged(changes)?;
    writer.write(&changes)?;
    restored.schedule(&mut writer, &changes)?;
    let message = format!("Inserted {row_count} row(s)");
    let answer = Answer::changed(message, row_count, returned);
    if changes.is_empty() && !is_relayed {
        return Ok(writer.draft.into_checks(answer));
    }
    let owner = writer.owner;
    if insert.without_messages && !is_relayed {
        let entry = AuditEntry {
            action: WITHOUT_MESSAGES,
            target: &table.record.qualified_name(),
            details: &format!("{row_count} row(s)"),
            subject: owner,
        };
        let (session, namespace) = (&context.session, table.record.namespace_id);
        writer.draft.audit_relation(session, namespace, entry);
    }
    let plan = writer.draft.into_plan(answer)?;
    references::enforce(context, &table.record, owner, changes, plan)
}

/// Refuses the forms of INSERT that a table in memory does not support.
fn check_in_memory(context: &Context<'_>, table: &Table, insert: &Insert) -> types::Result<()> {
    if context.planner.part.is_some() {
        table.require_durable("INSERT in a statement with WITH")?;
    }
    // The statement writes no line to the audit log, so it must not read the rows of a user.
    if needs_query(insert) {
        table.require_durable("INSERT with a SELECT or subquery")?;
    }
    Ok(())
}

/// Returns the rows that the statement inserts, with the defaults of the other columns.
async fn source_rows(
    context: &Context<'_>,
    writer: &RowWriter<'_>,
    table: &Table,
    insert: &Insert,
    is_implied: bool,
) -> Result<Vec<Vec<Value>>> {
    Ok(match &insert.source {
        InsertSource::Values(rows) => {
            let width = rows.first().map_or(0, Vec::len);
            let columns = target_columns(table, insert, width, is_implied)?;
            let rows = without_ignored(table, insert, &columns, rows);
            check_given_in(table, insert, &columns, &rows)?;
            let found = match source_needs_query(&insert.source) {
                true => Box::pin(subquery_values(context, &rows)).await?,
                false => Vec::new(),
            };
            literal_rows(writer, &columns, &rows, found.into_iter())?
        }
        InsertSource::DefaultValues => vec![full_row(writer, &[], Vec::new())?],
        InsertSource::Query(query) => {
            let engine = &context.planner.engine;
            let read = context.for_query();
            let selected = engine.select(read, query, &context.session, context.params);
            let selected = Box::pin(selected).await?;
            check_count(selected.rows.len())?;
            let width = selected.columns.len();
            let columns = target_columns(table, insert, width, is_implied)?;
            let check = |at: &usize| check_given(table, *at, insert.overriding);
            columns.iter().try_for_each(check)?;
            let is_kept = |at: &usize| !ignores(table, *at, insert.overriding);
            let kept: Vec<usize> = columns.iter().copied().filter(is_kept).collect();
            let rows = selected.rows.into_iter().map(|row| {
                let given = columns.iter().copied().zip(row);
                let given = given.filter(|(at, _)| is_kept(at));
                full_row(writer, &kept, given.map(|(_, value)| value))
            });
            rows.collect::<Result<_>>()?
        }
    })
}

/// Returns a lower estimate of the steps that [`work`] counts for a statement.
pub fn steps_min(statement: &Statement) -> usize {
    match statement {
        Statement::Insert(insert) => match &insert.source {
            InsertSource::Values(rows) => rows.len() * work::WRITE_STEPS,
            InsertSource::DefaultValues | InsertSource::Query(_) => 0,
        },
        _ => 0,
    }
}

/// Returns the highest parameter number in the statement.
pub(in crate::plan) fn highest_param(insert: &Insert) -> types::Result<usize> {
    let mut highest = highest_in(&insert.source)?;
    if let Some(on_conflict) = &insert.on_conflict {
        highest = highest.max(upsert::highest_param(on_conflict)?);
    }
    for item in insert.returning.iter().flatten() {
        highest = highest.max(params::highest(item)?);
    }
    Ok(highest)
}

/// Returns the highest parameter number in the rows of INSERT or PUBLISH.
pub(in crate::plan) fn highest_in(source: &InsertSource) -> types::Result<usize> {
    let mut highest = 0;
    match source {
        InsertSource::Query(query) => highest = params::highest(&**query)?,
        InsertSource::DefaultValues => {}
        InsertSource::Values(rows) => {
            for value in rows.iter().flatten() {
                if let InsertValue::Expr(expr) = value {
                    highest = highest.max(params::highest(expr)?);
                }
            }
        }
    }
    Ok(highest)
}

/// Returns the positions of the columns that receive the `width` values of each row. Without a
/// column list, these are the first columns of the table and the others get their defaults, as in
/// PostgreSQL.
fn target_columns(
    table: &Table,
    insert: &Insert,
    width: usize,
    is_implied: bool,
) -> types::Result<SmallVec<[usize; 16]>> {
    let Some(names) = &insert.columns else {
        check_width(width.max(table.columns.len()), table.columns.len())?;
        return Ok((0..width).collect());
    };
    let names = names.get(..width).filter(|_| is_implied).unwrap_or(names);
    check_width(width, names.len())?;
    names
        .iter()
        .map(|name| column_position(table, name))
        .collect()
}

pub(super) fn check_width(given: usize, expected: usize) -> types::Result<()> {
    if given == expected {
        return Ok(());
    }
    let (more, fewer) = match given > expected {
        true => ("expressions", "target columns"),
        false => ("target columns", "expressions"),
    };
    let message =
        format!("INSERT has more {more} than {fewer}: {given} value(s) for {expected} column(s)");
    Err(Error::new(ErrorCode::InvalidSql, message))
}

pub(in crate::plan) fn check_count(rows: usize) -> types::Result<()> {
    if rows <= ROWS_PER_STATEMENT_MAX {
        return Ok(());
    }
    let message = too_many_rows();
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}

/// Returns true if planning the statement runs a query.
pub(in crate::plan) fn needs_query(insert: &Insert) -> bool {
    source_needs_query(&insert.source)
        || upsert::needs_query(insert.on_conflict.as_ref())
        || shows_query(&insert.returning)
}

/// Same as [`needs_query`], for the rows of INSERT or PUBLISH.
pub(in crate::plan) fn source_needs_query(source: &InsertSource) -> bool {
    match source {
        InsertSource::Query(_) => true,
        InsertSource::Values(rows) => rows.iter().flatten().any(|value| subquery(value).is_some()),
        InsertSource::DefaultValues => false,
    }
}

/// Returns the value if it is an expression with a subquery.
pub(in crate::plan) fn subquery(value: &InsertValue) -> Option<&Expr> {
    match value {
        // Most values are literals, so do not search them.
        InsertValue::Expr(Expr::Value(_)) | InsertValue::Default => None,
        InsertValue::Expr(expr) => Some(expr).filter(|expr| has_subquery(expr)),
    }
}

/// Returns the values of all expressions in VALUES that contain subqueries. One query computes
/// them.
pub(in crate::plan) async fn subquery_values(
    context: &Context<'_>,
    rows: &[Vec<InsertValue>],
) -> Result<Vec<Value>> {
    let found = rows.iter().flatten().filter_map(subquery);
    let item = |(at, expr): (usize, &Expr)| result_item(at, expr.clone());
    let items: Vec<SelectItem> = found.enumerate().map(item).collect();
    if items.is_empty() {
        return Ok(Vec::new());
    }
    let mut query = parse::query("SELECT 1")?;
    if let SetExpr::Select(select) = &mut *query.body {
        select.projection = items;
    }
    let params = &context.params[..params::highest(&*query)?];
    let (read, engine) = (context.for_query(), &context.planner.engine);
    let selected = engine.select(read, &query, &context.session, params);
    let values = selected.await?.rows.pop().unwrap_or_default();
    // The other values and the defaults are evaluated later, even if their columns come first.
    if let Some(sequences) = context.session.sequences {
        sequences.mark_reads_as_early();
    }
    Ok(values)
}

/// Returns the rows of VALUES. `found` contains the values of the expressions with subqueries.
fn literal_rows(
    writer: &RowWriter<'_>,
    columns: &[usize],
    rows: &[Vec<InsertValue>],
    mut found: std::vec::IntoIter<Value>,
) -> Result<Vec<Vec<Value>>> {
    check_count(rows.len())?;
    if let [row] = rows
        && row.iter().any(calls_sequence)
    {
        return Ok(vec![in_column_order(writer, columns, row, found)?]);
    }
    let mut full = Vec::with_capacity(rows.len());
    for row in rows {
        work::step(1 + row.len() / 4)?;
        let mut given = SmallVec::<[Value; 8]>::with_capacity(row.len());
        for (value, at) in row.iter().zip(columns) {
            let known = match found.as_slice().is_empty() || subquery(value).is_none() {
                true => None,
                false => found.next(),
            };
            given.push(match known {
                Some(known) => known,
                None => evaluate(writer, value, *at)?,
            });
        }
        full.push(full_row(writer, columns, given)?);
    }
    Ok(full)
}

/// Returns true if the value calls a function such as `currval`.
fn calls_sequence(value: &InsertValue) -> bool {
    match value {
        // Most values are literals, so do not search them.
        InsertValue::Expr(Expr::Value(_)) | InsertValue::Default => false,
        InsertValue::Expr(expr) => parse::calls(expr, &SEQUENCE_FUNCTIONS),
    }
}

/// Returns the only row of VALUES. As in PostgreSQL, defaults and calls of functions on sequences
/// are evaluated in the order of the table's columns, so `currval` sees the id of the same row.
/// `found` is the same as for [`literal_rows`].
fn in_column_order(
    writer: &RowWriter<'_>,
    columns: &[usize],
    row: &[InsertValue],
    mut found: std::vec::IntoIter<Value>,
) -> Result<Vec<Value>> {
    let (mut early, mut given, mut late) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (value, at) in row.iter().zip(columns) {
        given.push(match subquery(value).and_then(|_| found.next()) {
            Some(known) => known,
            None if calls_sequence(value) || matches!(value, InsertValue::Default) => {
                late.insert(*at, value);
                continue;
            }
            None => evaluate(writer, value, *at)?,
        });
        early.push(*at);
    }
    completed(writer, &early, given, |at| {
        evaluate(writer, late.get(&at).unwrap_or(&&InsertValue::Default), at)
    })
}

/// Calls [`check_given`] for all columns that get a value from VALUES. This must happen before a
/// default takes a number from a sequence.
fn check_given_in(
    table: &Table,
    insert: &Insert,
    columns: &[usize],
    rows: &[Vec<InsertValue>],
) -> types::Result<()> {
    for (nth, at) in columns.iter().enumerate() {
        let mut values = rows.iter().filter_map(|row| row.get(nth));
        if values.any(|value| matches!(value, InsertValue::Expr(_))) {
            check_given(table, *at, insert.overriding)?;
        }
    }
    Ok(())
}

/// Returns true if OVERRIDING USER VALUE ignores the statement's values for the column at position
/// `at`.
pub(super) fn ignores(table: &Table, at: usize, overriding: Option<Overriding>) -> bool {
    let default = &table.columns[at].default;
    overriding == Some(Overriding::User) && matches!(default, Some(DefaultExpr::Identity { .. }))
}

/// Replaces the values of VALUES that OVERRIDING USER VALUE ignores with DEFAULT.
fn without_ignored<'a>(
    table: &Table,
    insert: &Insert,
    columns: &[usize],
    rows: &'a [Vec<InsertValue>],
) -> Cow<'a, [Vec<InsertValue>]> {
    if insert.overriding != Some(Overriding::User) {
        return Cow::Borrowed(rows);
    }
    let value = |(at, value): (&usize, &InsertValue)| match ignores(table, *at, insert.overriding) {
        true => InsertValue::Default,
        false => value.clone(),
    };
    let row = |row: &Vec<InsertValue>| columns.iter().zip(row).map(value).collect();
    Cow::Owned(rows.iter().map(row).collect())
}

/// Returns `INVALID_SQL` if an INSERT can only set the column at position `at` to DEFAULT.
/// `overriding` allows values for columns that are GENERATED ALWAYS AS IDENTITY.
pub(super) fn check_given(
    table: &Table,
    at: usize,
    overriding: Option<Overriding>,
) -> types::Result<()> {
    let column = &table.columns[at];
    let reason = if column.generated.is_some() {
        "it is a generated column"
    } else if is_always_identity(column) && overriding.is_none() {
        "it is an identity column defined as GENERATED ALWAYS; use OVERRIDING SYSTEM VALUE to \
         override"
    } else {
        return Ok(());
    };
    let message = format!(
        "cannot insert a non-DEFAULT value into column \"{}\": {reason}",
        column.name
    );
    Err(SqlState::GeneratedAlways.invalid(message))
}

fn evaluate(writer: &RowWriter<'_>, value: &InsertValue, at: usize) -> types::Result<Value> {
    let context = writer.context;
    let engine = &context.planner.engine;
    match value {
        InsertValue::Default => writer.default(at),
        InsertValue::Expr(expr) if is_with_part(expr) => {
            // For `INSERT INTO t (a[1])`, the expression assigns to a column that starts as NULL.
            let table = &*writer.prepared.table;
            let compiled = engine.compile(table, expr, &context.session, context.params)?;
            compiled.eval_row(&[])
        }
        InsertValue::Expr(expr) => engine.constant(expr, &context.session, context.params),
    }
}

/// Returns a row with a value for every column: the given value, or else the default. Generated
/// columns are NULL.
///
/// As in PostgreSQL, the given values are converted before a default takes a number from a
/// sequence. So an invalid value leaves no gap in the sequence, but NULL in a NOT NULL column does.
pub(in crate::plan) fn full_row(
    writer: &RowWriter<'_>,
    columns: &[usize],
    given: impl IntoIterator<Item = Value>,
) -> Result<Vec<Value>> {
    completed(writer, columns, given, |at| writer.default(at))
}

/// Same as [`full_row`], but `other` returns the value of each column that has no given value.
fn completed(
    writer: &RowWriter<'_>,
    columns: &[usize],
    given: impl IntoIterator<Item = Value>,
    other: impl Fn(usize) -> types::Result<Value>,
) -> Result<Vec<Value>> {
    let all = &writer.prepared.table.columns;
    let mut row = vec![None; all.len()];
    for (at, value) in columns.iter().zip(given) {
        row[*at] = Some(writer.converted(value, *at)?);
    }
    let values = row.into_iter().enumerate().map(|(at, value)| match value {
        _ if all[at].generated.is_some() => Ok(Value::Null),
        Some(value) => Ok(value),
        None => writer.converted(other(at)?, at),
    });
    let values: Vec<Value> = values.collect::<types::Result<_>>()?;
    if writer.triggers.is_on {
        // A trigger may still replace a NULL.
        return Ok(values);
    }
    for (at, value) in values.iter().enumerate() {
        if all[at].generated.is_none() {
            writer.check_null(value, at)?;
        }
    }
    Ok(values)
}
