//! Parses SELECT, INSERT, UPDATE and DELETE.

use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, Fetch, Query, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableWithJoins,
    Visitor, WildcardAdditionalOptions,
};
use sqlparser::tokenizer::Location;
use types::Result;

use super::assignments::assignments;
use super::clauses::table_name;
use super::column_sequences::changes_sequences;
use super::dialect::BoundedDialect;
use super::indexes::conflict_target;
use super::insert_targets::Targets;
use super::tokens::{Tokens, invalid, unsupported};
use super::{advisory, select_into, set_config};
use crate::statement::{
    ConflictAction, Delete, Insert, InsertSource, InsertValue, OnConflict, Overriding, Statement,
    Update,
};
use crate::visitors::{has_locks, visit};
use crate::{column_names, set_returning};

pub(super) fn select(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let at = tokens.location();
    let mut query = tokens.query()?;
    let into = select_into::take(&mut query.body);
    let query = checked(query, at)?;
    if let Some(into) = into {
        return select_into::statement(&into, without_locks(query, at)?, at);
    }
    if let Some(locks) = set_config::before_locks(&query) {
        return Ok(Statement::AdvisoryLocks(Box::new(locks)));
    }
    if let Some(locks) = advisory::calls(&query, at)? {
        return Ok(Statement::AdvisoryLocks(Box::new(locks)));
    }
    // Only the leader hands out the numbers of sequences, and knows which rows are locked.
    Ok(match changes_sequences(&query) || has_locks(&query) {
        true => Statement::LeaderSelect(query),
        false => Statement::Select(query),
    })
}

/// Parses a query. Refuses clauses that write or lock rows.
pub(super) fn query(tokens: &mut Tokens<'_>) -> Result<Box<Query>> {
    let at = tokens.location();
    without_locks(locking_query(tokens)?, at)
}

fn without_locks(query: Box<Query>, at: Location) -> Result<Box<Query>> {
    if !query.locks.is_empty() {
        let message = "not supported: FOR UPDATE and FOR SHARE in this query";
        return Err(unsupported(message, at));
    }
    Ok(query)
}

/// Parses a query that may lock rows. Refuses clauses that write.
pub(super) fn locking_query(tokens: &mut Tokens<'_>) -> Result<Box<Query>> {
    let at = tokens.location();
    checked(tokens.query()?, at)
}

fn checked(query: Box<Query>, at: Location) -> Result<Box<Query>> {
    if has_other_syntax(&query) {
        return Err(unsupported(
            "the query contains a clause that is not supported",
            at,
        ));
    }
    if let Some(what) = not_a_read(&query.body) {
        let message = format!("{what} is not supported in a query");
        return Err(unsupported(&message, at));
    }
    if visit(&query, &mut Writes).is_break() {
        let message = "WITH clause containing a data-modifying statement must be at the top level";
        return Err(invalid(message, at));
    }
    Ok(query)
}

fn has_other_syntax(query: &Query) -> bool {
    // Only WITH TIES is left of FETCH, see `fetch.rs`.
    let is_other = |fetch: &Fetch| !fetch.with_ties || fetch.percent;
    query.fetch.as_ref().is_some_and(is_other)
        || query.for_clause.is_some()
        || query.settings.is_some()
        || query.format_clause.is_some()
        || !query.pipe_operators.is_empty()
}

fn not_a_read(body: &SetExpr) -> Option<&'static str> {
    match body {
        SetExpr::Select(select) => select.into.as_ref().map(|_| "SELECT INTO"),
        SetExpr::Query(query) => not_a_read(&query.body),
        SetExpr::SetOperation { left, right, .. } => not_a_read(left).or_else(|| not_a_read(right)),
        SetExpr::Values(_) | SetExpr::Table(_) => None,
        SetExpr::Insert(_) => Some("INSERT"),
        SetExpr::Update(_) => Some("UPDATE"),
        SetExpr::Delete(_) => Some("DELETE"),
        SetExpr::Merge(_) => Some("MERGE"),
    }
}

/// Finds parts of a query that write.
struct Writes;

impl Visitor for Writes {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        match not_a_read(&query.body) {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    }
}

// ---- INSERT ----------------------------------------------------------------------------------

pub(super) fn insert(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["INTO"])?;
    let table = tokens.qualified_name("a table")?;
    let alias = match tokens.take_words(&["AS"]) {
        true => Some(tokens.name("an alias")?),
        false => None,
    };
    let targets = Targets::parse(tokens)?;
    let overriding = overriding(tokens)?;
    let without_messages = tokens.take_words(&["WITHOUT", "MESSAGES"]);
    let without_triggers = without_messages && tokens.take_words(&["OR", "TRIGGERS"]);
    let scheduled = match without_triggers && tokens.take_words(&["EXCEPT"]) {
        true => Some(tokens.string("the scheduled messages in quotes")?),
        false => None,
    };
    let at = tokens.location();
    let mut source = insert_source(tokens)?;
    if let InsertSource::Values(rows) = &source {
        same_length(rows, targets.as_ref().map(|of| &*of.names), at)?;
    }
    let columns = targets.map(|targets| targets.merged(tokens, &mut source, at));
    let columns = columns.transpose()?;
    let on_conflict = on_conflict(tokens, alias.as_ref().unwrap_or(&table.name))?;
    let updates = |clause: &OnConflict| matches!(clause.action, ConflictAction::Update { .. });
    if without_messages && on_conflict.as_ref().is_some_and(updates) {
        let message = "not supported: WITHOUT MESSAGES with ON CONFLICT DO UPDATE";
        return Err(unsupported(message, at));
    }
    let returning = returning(tokens)?;
    Ok(Statement::Insert(Box::new(Insert {
        table,
        alias,
        columns,
        overriding,
        without_messages,
        without_triggers,
        scheduled,
        source,
        on_conflict,
        returning,
    })))
}

/// Parses the columns of INSERT in MERGE.
pub(super) fn insert_columns(tokens: &mut Tokens<'_>) -> Result<Option<Vec<String>>> {
    let at = tokens.location();
    match Targets::parse(tokens)? {
        Some(targets) if targets.has_subscripts() => {
            let message = "not supported: subscripts in the columns of INSERT in MERGE; assign the \
                           whole array";
            Err(unsupported(message, at))
        }
        targets => Ok(targets.map(|targets| targets.names)),
    }
}

/// Takes OVERRIDING SYSTEM VALUE or OVERRIDING USER VALUE, if one is next.
pub(super) fn overriding(tokens: &mut Tokens<'_>) -> Result<Option<Overriding>> {
    if !tokens.take_words(&["OVERRIDING"]) {
        return Ok(None);
    }
    let overriding = match tokens.take_words(&["USER"]) {
        true => Overriding::User,
        false => {
            tokens.expect_words(&["SYSTEM"])?;
            Overriding::System
        }
    };
    tokens.expect_words(&["VALUE"])?;
    Ok(Some(overriding))
}

pub(super) fn insert_source(tokens: &mut Tokens<'_>) -> Result<InsertSource> {
    if tokens.take_words(&["DEFAULT", "VALUES"]) {
        return Ok(InsertSource::DefaultValues);
    }
    if tokens.take_words(&["VALUES"]) {
        let rows = tokens.list(|tokens| tokens.parenthesized(value))?;
        return match rows.as_slice() {
            [row] if row.iter().any(returns_rows) => selected(row, tokens).map(InsertSource::Query),
            _ => Ok(InsertSource::Values(rows)),
        };
    }
    if tokens.at_query() {
        return Ok(InsertSource::Query(locking_query(tokens)?));
    }
    Err(tokens.expected("VALUES, DEFAULT VALUES or a query"))
}

fn returns_rows(value: &InsertValue) -> bool {
    match value {
        // Most values are literals, so do not search them.
        InsertValue::Expr(Expr::Value(_)) | InsertValue::Default => false,
        InsertValue::Expr(expr) => set_returning::has_rows(expr),
    }
}

/// Returns a query for the only row of VALUES, in which set-returning functions create more rows.
fn selected(row: &[InsertValue], tokens: &Tokens<'_>) -> Result<Box<Query>> {
    let items = row.iter().enumerate().map(|(at, value)| match value {
        InsertValue::Expr(expr) => Ok(column_names::item(at, expr.clone())),
        InsertValue::Default => Err(tokens.unsupported(
            "not supported: DEFAULT next to a set-returning function; leave out the column",
        )),
    });
    let mut query = Tokens::new("SELECT 1", &BoundedDialect::new())?.query()?;
    if let SetExpr::Select(select) = &mut *query.body {
        select.projection = items.collect::<Result<_>>()?;
    }
    Ok(query)
}

pub(super) fn value(tokens: &mut Tokens<'_>) -> Result<InsertValue> {
    if tokens.take_words(&["DEFAULT"]) {
        return Ok(InsertValue::Default);
    }
    tokens.expr().map(InsertValue::Expr)
}

pub(super) fn same_length(
    rows: &[Vec<InsertValue>],
    columns: Option<&[String]>,
    at: Location,
) -> Result<()> {
    let expected = columns.map_or_else(|| rows.first().map_or(0, Vec::len), <[String]>::len);
    match rows.iter().position(|row| row.len() != expected) {
        None => Ok(()),
        Some(row) => {
            let found = rows[row].len();
            let problem = match columns {
                Some(_) if found > expected => "INSERT has more expressions than target columns",
                Some(_) => "INSERT has more target columns than expressions",
                None => "VALUES lists must all be the same length",
            };
            let message = format!(
                "{problem}: row {} has {found} value(s) instead of {expected}",
                row + 1
            );
            Err(invalid(&message, at))
        }
    }
}

fn on_conflict(tokens: &mut Tokens<'_>, table: &str) -> Result<Option<OnConflict>> {
    if !tokens.take_words(&["ON"]) {
        return Ok(None);
    }
    tokens.expect_words(&["CONFLICT"])?;
    let at = tokens.location();
    let target = conflict_target(tokens)?;
    tokens.expect_words(&["DO"])?;
    if tokens.take_words(&["NOTHING"]) {
        return Ok(Some(OnConflict {
            target,
            action: ConflictAction::Nothing,
        }));
    }
    tokens.expect_words(&["UPDATE", "SET"])?;
    if target.is_none() {
        return Err(invalid(
            "ON CONFLICT DO UPDATE requires the columns of the constraint: ON CONFLICT (id)",
            at,
        ));
    }
    let assignments = assignments(tokens, table)?;
    let selection = selection(tokens)?;
    Ok(Some(OnConflict {
        target,
        action: ConflictAction::Update {
            assignments,
            selection,
        },
    }))
}

// ---- UPDATE, DELETE --------------------------------------------------------------------------

pub(super) fn update(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let table = table_name(tokens)?;
    let alias = tokens.alias(&["SET"])?;
    tokens.expect_words(&["SET"])?;
    let assignments = assignments(tokens, alias.as_ref().unwrap_or(&table.name))?;
    let from = relations(tokens, "FROM")?;
    let selection = selection(tokens)?;
    let returning = returning(tokens)?;
    Ok(Statement::Update(Box::new(Update {
        table,
        alias,
        assignments,
        from,
        selection,
        returning,
    })))
}

pub(super) fn delete(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["FROM"])?;
    let table = table_name(tokens)?;
    let alias = tokens.alias(&[])?;
    let using = relations(tokens, "USING")?;
    let selection = selection(tokens)?;
    let returning = returning(tokens)?;
    Ok(Statement::Delete(Box::new(Delete {
        table,
        alias,
        using,
        selection,
        returning,
    })))
}

/// Parses the relations after `word`, such as FROM. Returns none if `word` is not next.
fn relations(tokens: &mut Tokens<'_>, word: &str) -> Result<Vec<TableWithJoins>> {
    match tokens.take_words(&[word]) {
        true => tokens.list(Tokens::table_with_joins),
        false => Ok(Vec::new()),
    }
}

fn selection(tokens: &mut Tokens<'_>) -> Result<Option<Expr>> {
    if tokens.take_words(&["WHERE"]) {
        tokens.expr().map(Some)
    } else {
        Ok(None)
    }
}

fn returning(tokens: &mut Tokens<'_>) -> Result<Option<Vec<SelectItem>>> {
    if !tokens.take_words(&["RETURNING"]) {
        return Ok(None);
    }
    let items = tokens.list(Tokens::select_item)?;
    Ok(Some(items.into_iter().map(unnested_wildcard).collect()))
}

/// Replaces `(t.*)` with `t.*`. Both stand for the columns, and not for one value with the row.
fn unnested_wildcard(item: SelectItem) -> SelectItem {
    if let SelectItem::UnnamedExpr(Expr::Nested(inner)) = &item
        && let Expr::QualifiedWildcard(table, _) = &**inner
    {
        let table = SelectItemQualifiedWildcardKind::ObjectName(table.clone());
        return SelectItem::QualifiedWildcard(table, WildcardAdditionalOptions::default());
    }
    item
}
