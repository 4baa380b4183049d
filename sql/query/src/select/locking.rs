//! Runs queries with FOR UPDATE or FOR SHARE, and finds the rows that they lock.
//!
//! The query also returns the primary keys of the tables that it locks, in additional columns. The
//! locked rows are therefore exactly those in the result, whatever joins, ORDER BY and LIMIT do.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Rows;
use sql_catalog::failure::Result;
use sql_catalog::locks::{IfLocked, RowLock, RowLocks};
use sql_catalog::session::{Param, Session};
use sql_syntax::parse;
use sqlparser::ast::{
    DataType as SqlType, Expr, Ident, LimitClause, Query, SelectItem, SetExpr, Value as Literal,
};
use storage::Snapshot;
use types::value::Value;

use super::locked_tables::{self, LockedTable};
use crate::corrections::syntax::ordered_sets::cast;
use crate::corrections::syntax::row_limit::{RowLimit, limit_and_offset, row_count};
use crate::engine::QueryEngine;
use crate::writes::scan::found_key;

/// Number of rows that a query with SKIP LOCKED reads beyond its LIMIT, because some may be locked.
const SPARE_ROWS: usize = 32;

/// The result of a query that locks rows.
#[derive(Debug)]
pub struct Locked {
    /// The result for the client.
    pub rows: Rows,
    /// The tables whose rows are locked.
    pub tables: Vec<LockedTable>,
}

impl QueryEngine {
    /// Runs a query with FOR UPDATE or FOR SHARE, and adds the selected rows to `locks`.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::select`]; `PERMISSION_DENIED` if the user may not update a
    /// locked table; `INVALID_SQL` if the query cannot lock rows.
    pub async fn select_locking(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
        locks: &RowLocks,
    ) -> Result<Locked> {
        locked_tables::check(query, &self.state)?;
        let mut tables = self.locked_tables(read, query, session)?;
        let skips = |table: &LockedTable| table.if_locked == IfLocked::Skip;
        // LIMIT and OFFSET count only the rows that are not skipped.
        let window = match tables.iter().any(skips) {
            true => Some(self.row_limit(read, query, session, params).await?),
            false => None,
        };
        let mut most = window.and_then(RowLimit::end);
        most = most.map(|most| most.saturating_add(SPARE_ROWS));
        let engine = self.with_locked(tables.iter().map(|locked| locked.table.id).collect());
        loop {
            let extended = extended(query, &tables, window.map(|_| most));
            let mut rows = match engine.few_rows(read, &extended, session, params)? {
                Some(rows) => rows,
                None => {
                    let read = Arc::clone(read);
                    engine.query(read, &extended, session, params).await?
                }
            };
            let count = rows.rows.len();
            let mut found = found_rows(read, self, &tables, &mut rows, session)?;
            if let Some(window) = window {
                let is_free =
                    |row: &FoundRow| row.locks.iter().all(|lock| is_selected(locks, lock));
                found.retain(is_free);
                let is_whole = most.is_none_or(|most| count < most);
                let has_enough = window.end().is_some_and(|end| found.len() >= end);
                if !is_whole && !has_enough {
                    most = most.map(|most| most.saturating_mul(4));
                    continue;
                }
                found = window.cut(found);
            }
            let mut wanted = Vec::new();
            for row in found {
                for (table, key) in tables.iter_mut().zip(row.keys) {
                    table.keys.push(key);
                }
                wanted.extend(row.locks);
                rows.rows.push(row.values);
            }
            let mut seen = BTreeSet::new();
            wanted.retain(|lock| seen.insert(lock.key.clone()));
            locks.add(wanted)?;
            return Ok(Locked { rows, tables });
        }
    }

    /// Returns the LIMIT and OFFSET of a query. If they are not plain numbers, runs a query that
    /// calculates them.
    async fn row_limit(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<RowLimit> {
        if let Ok(plain) = RowLimit::of(query, params) {
            return Ok(plain);
        }
        let mut numbers = parse::query("SELECT 1")?;
        numbers.with.clone_from(&query.with);
        if let SetExpr::Select(select) = &mut *numbers.body {
            let (limit, offset) = limit_and_offset(query);
            let both = [limit, offset.map(|offset| &offset.value)].map(|rows| {
                let rows = rows.cloned().unwrap_or(Expr::Value(Literal::Null.into()));
                SelectItem::UnnamedExpr(cast(rows, SqlType::BigInt(None)))
            });
            select.projection = both.into();
        }
        let found = self.query(Arc::clone(read), &numbers, session, params);
        let mut values = found.await?.rows.into_iter().flatten();
        let mut next = || row_count(values.next().unwrap_or(Value::Null));
        let (limit, offset) = (next()?, next()?.unwrap_or(0));
        Ok(RowLimit { offset, limit })
    }
}

/// Returns false if SKIP LOCKED leaves the row out because another transaction has locked it.
fn is_selected(locks: &RowLocks, lock: &RowLock) -> bool {
    lock.if_locked != IfLocked::Skip || locks.is_free(lock)
}

/// A row of the result, with the keys and the locks of the table rows that it comes from.
struct FoundRow {
    values: Vec<Value>,
    /// For each locked table, the primary key of its row.
    keys: Vec<Vec<Value>>,
    locks: Vec<RowLock>,
}

/// Returns the query with the primary keys of the locked tables in additional columns, and without
/// FOR UPDATE or FOR SHARE. If `limit` is given, it replaces LIMIT and OFFSET.
fn extended(query: &Query, tables: &[LockedTable], limit: Option<Option<usize>>) -> Query {
    let mut query = query.clone();
    query.locks.clear();
    if let Some(limit) = limit {
        let number = |rows: usize| Expr::Value(Literal::Number(rows.to_string(), false).into());
        query.limit_clause = limit.map(|rows| LimitClause::LimitOffset {
            limit: Some(number(rows)),
            offset: None,
            limit_by: Vec::new(),
        });
    }
    if let SetExpr::Select(select) = &mut *query.body {
        let keys = tables.iter().flat_map(LockedTable::key_columns);
        let items = keys
            .enumerate()
            .map(|(at, expr)| SelectItem::ExprWithAlias {
                expr,
                alias: Ident::with_quote('"', format!("?key {at}")),
            });
        select.projection.extend(items);
    }
    query
}

/// Moves the rows out of a result, and splits off the additional columns with the primary keys.
fn found_rows(
    read: &Arc<dyn Snapshot>,
    engine: &QueryEngine,
    tables: &[LockedTable],
    rows: &mut Rows,
    session: &Session<'_>,
) -> Result<Vec<FoundRow>> {
    let added: usize = tables.iter().map(|t| t.key_columns().count()).sum();
    let width = rows.columns.len().saturating_sub(added);
    rows.columns.change(|columns| columns.truncate(width));
    let mut readers = Vec::with_capacity(tables.len());
    for locked in tables {
        let access = engine.selectable(read, session, &locked.table)?;
        readers.push(access.with_expired().only(Vec::new())?);
    }
    let mut found = Vec::with_capacity(rows.rows.len());
    for mut values in std::mem::take(&mut rows.rows) {
        let mut rest = values.split_off(width.min(values.len()));
        let (mut keys, mut locks) = (Vec::new(), Vec::new());
        for (locked, reader) in tables.iter().zip(&readers) {
            let others = rest.split_off(locked.key_columns().count().min(rest.len()));
            let values = std::mem::replace(&mut rest, others);
            let key = found_key(&locked.table, reader.access.owner(), &values);
            let version = reader.found(&**read, &key)?.version;
            locks.push(RowLock {
                key,
                version,
                is_shared: locked.is_shared,
                if_locked: locked.if_locked,
            });
            keys.push(values);
        }
        found.push(FoundRow {
            values,
            keys,
            locks,
        });
    }
    Ok(found)
}
