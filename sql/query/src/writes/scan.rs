//! Finds the rows that an UPDATE or DELETE affects.

use std::collections::VecDeque;
use std::slice;
use std::sync::Arc;

use datafusion::logical_expr::utils::split_conjunction_owned;
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast;
use storage::keys::rows;
use storage::{KeyRange, Snapshot};
use types::limits::{ROWS_PER_STATEMENT_MAX, ROWS_PER_STATEMENT_MAX_BYTES};
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode};

use super::eval::CompiledExpr;
use super::expressions::Scope;
use super::joined::Joined;
use crate::corrections::failure::{Phase, refusal};
use crate::engine::QueryEngine;
use crate::select::conditions::{self, Condition};
use crate::tables::keys::bare;
use crate::tables::ranges;
use crate::tables::row_reader::RowAccess;
use crate::tables::stored_rows::{Chunk, ChunkSize, StoredRow};

/// Size of the chunks of rows for which the condition is evaluated at once.
const CHUNK: ChunkSize = ChunkSize {
    rows: 1_024,
    bytes: 4 << 20,
};

/// The parts of the affected rows that a statement needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Whole rows.
    Rows,
    /// Only keys and versions. The fields `row` and `values` of [`StoredRow`] are then empty.
    Keys,
}

/// The rows that a statement affects.
#[derive(Clone, Copy)]
pub struct TargetRows<'a> {
    /// The table, and who reads it.
    pub access: &'a RowAccess,
    /// The WHERE condition, or None for all rows.
    pub selection: Option<&'a ast::Expr>,
    /// The parts of the rows to return.
    pub keep: Keep,
}

impl QueryEngine {
    /// Returns the rows that a statement affects, in key order.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if there are more than [`ROWS_PER_STATEMENT_MAX`] rows or
    /// [`ROWS_PER_STATEMENT_MAX_BYTES`]. Also the errors of [`QueryEngine::compile`] and
    /// [`CompiledExpr::eval`].
    pub async fn matching_rows(
        &self,
        read: Arc<dyn Snapshot>,
        target: TargetRows<'_>,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Vec<StoredRow>> {
        let (access, table, keep) = (target.access, target.access.table(), target.keep);
        let Some(selection) = target.selection else {
            let all = vec![KeyRange::prefix(&access.prefix())];
            return filtered(&read, access, all, None, keep).await;
        };
        let name = slice::from_ref(&table.name);
        if let Some(conditions) = conditions::conditions(table, name, selection, params)
            && let Some(keys) = conditions::row_keys(access, &conditions)
        {
            return by_keys(&read, access, keys, &conditions, keep);
        }
        if has_subquery(selection) {
            return self
                .match_by_query(read, (target, selection), session, params)
                .await;
        }
        let scope = Scope::table(table)?;
        let logical = self.logical(&scope, selection, session, params)?;
        let condition = self
            .physical(&scope, &logical.expr)
            .map_err(|error| refusal(error, Phase::Planning))?;
        condition.check_condition("WHERE")?;
        let filter = bare(logical.expr, table).map_err(|error| refusal(error, Phase::Planning))?;
        let filters = split_conjunction_owned(filter);
        let keys = self.keys_of(table, session)?;
        let found = ranges::row_ranges(&*read, access, &keys, &filters)?;
        filtered(&read, access, found.ranges, Some(&condition), keep).await
    }

    /// Returns the first rows that a statement affects from the key `from` on. The condition must
    /// have no subquery. This reads all rows of the owner, and uses no index.
    ///
    /// # Errors
    /// Those of [`QueryEngine::compile`] and [`CompiledExpr::eval`].
    pub fn matching_chunk(
        &self,
        read: &Arc<dyn Snapshot>,
        target: TargetRows<'_>,
        (from, size): (&[u8], ChunkSize),
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Chunk> {
        let (access, table) = (target.access, target.access.table());
        let compile = |selection| self.compile(table, selection, session, params);
        let condition = target.selection.map(compile).transpose()?;
        let mut range = KeyRange::prefix(&access.prefix());
        range.start = range.start.max(from.to_vec());
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let reader = access.clone().reader(&**read)?;
        loop {
            let read = reader.chunk(&**read, &range, CHUNK)?;
            work::step(1 + read.rows.len())?;
            let matching = match &condition {
                None => read.rows,
                Some(condition) => retain_matching(condition, read.rows)?,
            };
            for row in matching {
                if rows.len() == size.rows || bytes >= size.bytes {
                    let next = Some(row.key);
                    return Ok(Chunk { rows, next });
                }
                bytes += row.row.len();
                rows.push(row);
            }
            match read.next {
                Some(next) if rows.len() < size.rows => range.start = next,
                next => return Ok(Chunk { rows, next }),
            }
        }
    }

    /// Finds the affected rows if the condition contains a subquery, with a query for their keys.
    async fn match_by_query(
        &self,
        read: Arc<dyn Snapshot>,
        (target, selection): (TargetRows<'_>, &ast::Expr),
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Vec<StoredRow>> {
        let (table, owner) = (target.access.table(), target.access.owner());
        let joined = Joined {
            table,
            alias: None,
            others: &[],
            selection: Some(selection),
            values: Vec::new(),
            keeps_columns: false,
        };
        let query = joined.query()?;
        let keys = self
            .query(Arc::clone(&read), &query, session, params)
            .await?;
        let (reader, mut admitted) = (target.access.clone().with_expired(), Vec::new());
        for key in keys.rows.iter().map(|key| found_key(table, owner, key)) {
            if reader.admits(&*read, &key)? {
                admitted.push(key);
            }
        }
        let mut rows = found_rows(&read, target.access, admitted, target.keep)?;
        rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(rows)
    }
}

/// Returns the storage key of a row that a query has found by its primary key, or by its row id if
/// the table has no primary key.
pub fn found_key(table: &Table, owner: Option<&str>, key: &[Value]) -> Vec<u8> {
    match key {
        [Value::Bytes(row_id)] if !table.has_primary_key() => {
            let mut key = rows::owner_prefix(table.storage_id(), owner);
            key.extend_from_slice(row_id);
            key
        }
        values => rows::row(table.storage_id(), owner, values),
    }
}

/// Reads the rows with these keys, which a query has found, and returns them in the same order.
///
/// # Errors
/// `VALUE_TOO_LARGE` as [`QueryEngine::matching_rows`].
pub fn found_rows(
    read: &Arc<dyn Snapshot>,
    access: &RowAccess,
    keys: impl IntoIterator<Item = Vec<u8>>,
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let (reader, mut found) = (access.clone().with_expired(), MatchedRows::new(keep));
    for key in keys {
        found.add(reader.found(&**read, &key)?)?;
    }
    Ok(found.rows)
}

/// Collects the affected rows and enforces the limits of a statement.
struct MatchedRows {
    rows: Vec<StoredRow>,
    keep: Keep,
    bytes: usize,
}

impl MatchedRows {
    fn new(keep: Keep) -> MatchedRows {
        MatchedRows {
            rows: Vec::new(),
            keep,
            bytes: 0,
        }
    }

    fn add(&mut self, mut row: StoredRow) -> types::Result<()> {
        if self.rows.len() == ROWS_PER_STATEMENT_MAX {
            return Err(too_many_rows(format!("{ROWS_PER_STATEMENT_MAX} rows")));
        }
        if self.keep == Keep::Keys {
            (row.row, row.values) = (Vec::new(), Vec::new());
        }
        self.bytes += row.key.len() + row.row.len();
        if self.bytes > ROWS_PER_STATEMENT_MAX_BYTES {
            return Err(too_many_rows(format!(
                "{ROWS_PER_STATEMENT_MAX_BYTES} bytes of rows"
            )));
        }
        self.rows.push(row);
        Ok(())
    }
}

fn too_many_rows(bound: String) -> Error {
    Error::new(
        ErrorCode::ValueTooLarge,
        format!("statement affects more than {bound}; split it into smaller ones"),
    )
}

/// Returns the rows with these keys that exist and satisfy the conditions.
fn by_keys(
    read: &Arc<dyn Snapshot>,
    access: &RowAccess,
    keys: Vec<Vec<u8>>,
    conditions: &[Condition<'_>],
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let reader = access.clone().reader(&**read)?;
    let mut found = MatchedRows::new(keep);
    for key in keys {
        work::step(1)?;
        if let Some(row) = reader.get(&**read, &key)?
            && conditions::all_hold(conditions, &row.values)?
        {
            found.add(row)?;
        }
    }
    Ok(found.rows)
}

/// Returns the rows in `ranges` that match `condition`.
async fn filtered(
    read: &Arc<dyn Snapshot>,
    access: &RowAccess,
    ranges: Vec<KeyRange>,
    condition: Option<&CompiledExpr>,
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let mut found = MatchedRows::new(keep);
    let reader = access.clone().reader(&**read)?;
    let (mut ranges, mut rows, mut bytes) = (VecDeque::from(ranges), Vec::new(), 0);
    while let Some(range) = ranges.pop_front() {
        let chunk = reader.chunk(&**read, &range, CHUNK)?;
        work::step(1 + chunk.rows.len())?;
        bytes += chunk.rows.iter().map(|row| row.row.len()).sum::<usize>();
        rows.extend(chunk.rows);
        if let Some(start) = chunk.next {
            ranges.push_front(KeyRange { start, ..range });
        }
        // An index has one range for each row, so several ranges share an evaluation.
        if rows.len() < CHUNK.rows && bytes < CHUNK.bytes && !ranges.is_empty() {
            continue;
        }
        let rows = std::mem::take(&mut rows);
        bytes = 0;
        let rows = match condition {
            None => rows,
            Some(condition) => retain_matching(condition, rows)?,
        };
        rows.into_iter().try_for_each(|row| found.add(row))?;
        if !ranges.is_empty() {
            // Reading has no other await point, so give other tasks a chance to run here.
            tokio::task::yield_now().await;
        }
    }
    Ok(found.rows)
}

fn retain_matching(
    condition: &CompiledExpr,
    chunk: Vec<StoredRow>,
) -> types::Result<Vec<StoredRow>> {
    let rows: Vec<&[Value]> = chunk.iter().map(|row| row.values.as_slice()).collect();
    let holds = condition.eval_slices(&rows)?;
    let passing = chunk.into_iter().zip(holds);
    Ok(passing
        .filter(|(_, holds)| *holds == Value::Boolean(true))
        .map(|(row, _)| row)
        .collect())
}
