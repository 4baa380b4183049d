//! Finds the rows that an UPDATE or DELETE affects.

use std::slice;
use std::sync::Arc;

use datafusion::logical_expr::utils::split_conjunction_owned;
use sql_catalog::expiry::Expiry;
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast;
use storage::keys::rows;
use storage::{Direction, KeyRange, Snapshot};
use types::enum_type::add_label;
use types::ids::{ColumnId, Version};
use types::limits::{ROWS_PER_STATEMENT_MAX, ROWS_PER_STATEMENT_MAX_BYTES};
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode, row};

use super::eval::CompiledExpr;
use super::expressions::Scope;
use super::joined::Joined;
use crate::corrections::failure::{Phase, refusal};
use crate::engine::QueryEngine;
use crate::select::conditions::{self, Condition};
use crate::tables::keys::bare;
use crate::tables::{ranges, stored_rows};

/// Size of the chunks of rows for which the condition is evaluated at once.
const CHUNK: ChunkSize = ChunkSize {
    rows: 1_024,
    bytes: 4 << 20,
};

/// Limits the size of a [`Chunk`].
#[derive(Clone, Copy, Debug)]
pub struct ChunkSize {
    /// Maximum number of rows.
    pub rows: usize,
    /// A chunk ends when its rows have this many bytes in storage. It contains at least one row.
    pub bytes: usize,
}

/// Consecutive rows of a table, without those that have expired.
#[derive(Debug)]
pub struct Chunk {
    /// The rows, in key order.
    pub rows: Vec<StoredRow>,
    /// The key of the next row, or None at the end.
    pub next: Option<Vec<u8>>,
}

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
    /// The table that contains the rows.
    pub table: &'a Arc<Table>,
    /// The owner of the rows, or None if rows of the table have no owner.
    pub owner: Option<&'a str>,
    /// The WHERE condition, or None for all rows.
    pub selection: Option<&'a ast::Expr>,
    /// The parts of the rows to return.
    pub keep: Keep,
}

/// A row in storage.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredRow {
    /// The storage key.
    pub key: Vec<u8>,
    /// The version of the last write.
    pub version: Version,
    /// The encoded row, without its version.
    pub row: Vec<u8>,
    /// The values, in the order of the table's columns.
    pub values: Vec<Value>,
}

impl StoredRow {
    /// Decodes a row from its key and its stored value.
    ///
    /// # Errors
    /// Returns an error if the value is corrupt.
    pub fn decode(table: &Table, key: Vec<u8>, stored: &[u8]) -> storage::Result<StoredRow> {
        Decoder::new(table)?.decode(key, stored)
    }
}

/// Decodes columns of a table's rows.
pub struct Decoder<'a> {
    table: &'a Table,
    /// Ids of the columns, in ascending order.
    ids: Vec<ColumnId>,
    /// Position in the table of each column in `ids`.
    positions: Vec<usize>,
    /// For each column of the table, its value in rows that are older than the column.
    missing: Vec<Value>,
}

impl<'a> Decoder<'a> {
    fn new(table: &'a Table) -> storage::Result<Decoder<'a>> {
        Decoder::of_columns(table, (0..table.columns.len()).collect())
    }

    /// Creates a decoder of the columns at these positions in the table. For the others, it returns
    /// NULL.
    pub fn of_columns(table: &'a Table, mut positions: Vec<usize>) -> storage::Result<Decoder<'a>> {
        positions.sort_unstable_by_key(|at| table.columns[*at].id);
        positions.dedup();
        let mut missing = vec![Value::Null; table.columns.len()];
        for at in &positions {
            let value = stored_rows::missing_value(&table.columns[*at]);
            missing[*at] = value.map_err(|e| storage::Error::Corrupt {
                what: format!("definition of {}: {e}", table.qualified_name()),
            })?;
        }
        Ok(Decoder {
            table,
            ids: positions.iter().map(|at| table.columns[*at].id).collect(),
            positions,
            missing,
        })
    }

    fn decode(&self, key: Vec<u8>, stored: &[u8]) -> storage::Result<StoredRow> {
        let (version, row, values) = self.parts(&key, stored)?;
        Ok(StoredRow {
            version,
            row: row.to_vec(),
            values,
            key,
        })
    }

    /// Returns the values of a row, in the order of the table's columns.
    pub fn values(&self, key: &[u8], stored: &[u8]) -> storage::Result<Vec<Value>> {
        self.parts(key, stored).map(|(_, _, values)| values)
    }

    /// Returns the version of a row, its encoded form without the version, and its values.
    fn parts<'b>(
        &self,
        key: &[u8],
        stored: &'b [u8],
    ) -> storage::Result<(Version, &'b [u8], Vec<Value>)> {
        let corrupt_row = || stored_rows::corrupt(self.table, key);
        let (version, row) = Version::split(stored).ok_or_else(corrupt_row)?;
        let mut values = self.missing.clone();
        let mut has_labels = true;
        row::decode_columns(row, &self.ids, |at, mut value| {
            let at = self.positions[at];
            has_labels &= add_label(self.table.columns[at].enum_type.as_ref(), &mut value);
            values[at] = value;
        })
        .map_err(|_| corrupt_row())?;
        match has_labels {
            true => Ok((version, row, values)),
            false => Err(corrupt_row()),
        }
    }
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
        let TargetRows {
            table,
            owner,
            selection,
            keep,
        } = target;
        let decoder = Decoder::new(table)?;
        let Some(selection) = selection else {
            let all = vec![KeyRange::prefix(&rows::owner_prefix(
                table.storage_id(),
                owner,
            ))];
            return filtered(&read, &decoder, all, None, keep).await;
        };
        let name = slice::from_ref(&table.name);
        if let Some(conditions) = conditions::conditions(table, name, selection, params)
            && let Some(keys) = conditions::row_keys(table, owner, &conditions)
        {
            return by_keys(&read, &decoder, keys, &conditions, keep);
        }
        if has_subquery(selection) {
            return self
                .match_by_query(read, &decoder, (target, selection), session, params)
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
        let found = ranges::row_ranges(&*read, table, &keys, owner, &filters)?;
        filtered(&read, &decoder, found.ranges, Some(&condition), keep).await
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
        let (table, decoder) = (target.table, Decoder::new(target.table)?);
        let compile = |selection| self.compile(table, selection, session, params);
        let condition = target.selection.map(compile).transpose()?;
        let mut range = KeyRange::prefix(&rows::owner_prefix(table.storage_id(), target.owner));
        range.start = range.start.max(from.to_vec());
        let (mut rows, mut bytes) = (Vec::new(), 0);
        loop {
            let read = chunk(read, &decoder, &range, CHUNK)?;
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
        decoder: &Decoder<'_>,
        (target, selection): (TargetRows<'_>, &ast::Expr),
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Vec<StoredRow>> {
        let joined = Joined {
            table: decoder.table,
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
        let keys = keys.rows.iter();
        let keys = keys.map(|key| found_key(decoder.table, target.owner, key));
        let mut rows = stored(&read, decoder, keys, target.keep)?;
        rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(rows)
    }

    /// Reads the rows with these keys, which a query has found, and returns them in the same order.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` as [`QueryEngine::matching_rows`].
    pub fn stored_rows(
        &self,
        read: &Arc<dyn Snapshot>,
        table: &Table,
        keys: Vec<Vec<u8>>,
    ) -> Result<Vec<StoredRow>> {
        stored(read, &Decoder::new(table)?, keys, Keep::Rows)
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

fn stored(
    read: &Arc<dyn Snapshot>,
    decoder: &Decoder<'_>,
    keys: impl IntoIterator<Item = Vec<u8>>,
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let mut found = MatchedRows::new(keep);
    for key in keys {
        let stored = read.get(&key)?;
        let stored = stored.ok_or_else(|| stored_rows::corrupt(decoder.table, &key))?;
        found.add(decoder.decode(key, &stored)?)?;
    }
    Ok(found.rows)
}

/// Returns the first rows of a table from the key `start` on, regardless of their owner. An empty
/// `start` is before the first row.
pub fn rows_from(
    read: &Arc<dyn Snapshot>,
    table: &Table,
    start: &[u8],
    size: ChunkSize,
) -> storage::Result<Chunk> {
    let mut range = KeyRange::prefix(&rows::table_prefix(table.storage_id()));
    if start > range.start.as_slice() {
        range.start = start.to_vec();
    }
    chunk(read, &Decoder::new(table)?, &range, size)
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
    decoder: &Decoder<'_>,
    keys: Vec<Vec<u8>>,
    conditions: &[Condition<'_>],
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let expiry = Expiry::of(&**read, decoder.table)?;
    let mut found = MatchedRows::new(keep);
    for key in keys {
        work::step(1)?;
        let stored = read.get(&key)?;
        let Some(stored) = stored.filter(|stored| !expiry.has_expired(stored)) else {
            continue;
        };
        let row = decoder.decode(key, &stored)?;
        if conditions::all_hold(conditions, &row.values)? {
            found.add(row)?;
        }
    }
    Ok(found.rows)
}

/// Returns the rows in `ranges` that match `condition`.
async fn filtered(
    read: &Arc<dyn Snapshot>,
    decoder: &Decoder<'_>,
    ranges: Vec<KeyRange>,
    condition: Option<&CompiledExpr>,
    keep: Keep,
) -> Result<Vec<StoredRow>> {
    let mut found = MatchedRows::new(keep);
    for mut range in ranges {
        loop {
            let Chunk { rows, next } = chunk(read, decoder, &range, CHUNK)?;
            work::step(1 + rows.len())?;
            let rows = match condition {
                None => rows,
                Some(condition) => retain_matching(condition, rows)?,
            };
            rows.into_iter().try_for_each(|row| found.add(row))?;
            let Some(next) = next else { break };
            range.start = next;
            // Reading has no other await point, so give other tasks a chance to run here.
            tokio::task::yield_now().await;
        }
    }
    Ok(found.rows)
}

/// Returns the first rows of a range.
fn chunk(
    read: &Arc<dyn Snapshot>,
    decoder: &Decoder<'_>,
    range: &KeyRange,
    size: ChunkSize,
) -> storage::Result<Chunk> {
    let expiry = Expiry::of(&**read, decoder.table)?;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    for pair in read.scan(range, Direction::Forward) {
        let (key, stored) = pair?;
        if rows.len() == size.rows || bytes >= size.bytes {
            let next = Some(key);
            return Ok(Chunk { rows, next });
        }
        bytes += stored.len();
        if expiry.has_expired(&stored) {
            continue;
        }
        rows.push(decoder.decode(key, &stored)?);
    }
    Ok(Chunk { rows, next: None })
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
