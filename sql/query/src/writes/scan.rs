//! Finds the rows that an UPDATE or DELETE affects.

use std::sync::Arc;

use datafusion::logical_expr::Expr;
use datafusion::logical_expr::utils::split_conjunction_owned;
use sql_catalog::failure::Result;
use sql_catalog::rounds::Round;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast;
use storage::keys::rows;
use storage::{KeyRange, Snapshot};
use types::limits::ROWS_PER_STATEMENT_MAX_BYTES;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode};

use super::eval::CompiledExpr;
use super::expressions::Scope;
use super::joined::Joined;
use super::remainder;
use crate::corrections::failure::{Phase, refusal};
use crate::engine::QueryEngine;
use crate::select::conditions::{self, Condition};
use crate::tables::keys::bare;
use crate::tables::ranges;
use crate::tables::row_reader::{RowAccess, RowReader};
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
    /// `VALUE_TOO_LARGE` if there are more than [`sql_catalog::statement_rows_max`] rows or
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
        let name = &[table.name.as_str().into()];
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
        let (condition, filters) = self.where_clause(table, selection, session, params)?;
        let keys = self.keys_of(table, session)?;
        let found = ranges::row_ranges(&*read, access, &keys, &filters)?;
        filtered(&read, access, found.ranges, Some(&condition), keep).await
    }

    /// Compiles a condition without subqueries. Also returns its parts, for the choice of a key.
    fn where_clause(
        &self,
        table: &Table,
        selection: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<(CompiledExpr, Vec<Expr>)> {
        let scope = Scope::aliased(table, None)?;
        let logical = self.logical(&scope, selection, session, params)?;
        let condition = self
            .physical(&scope, &logical.expr)
            .map_err(|error| refusal(error, Phase::Planning))?;
        condition.check_condition("WHERE")?;
        let filter = bare(logical.expr, table).map_err(|error| refusal(error, Phase::Planning))?;
        Ok((condition, split_conjunction_owned(filter)))
    }

    /// Returns the rows that a round of a statement affects, up to about `max_bytes`. The condition
    /// must have no subquery, and all rounds must read the same state.
    ///
    /// # Errors
    /// Those of [`QueryEngine::compile`] and [`CompiledExpr::eval`].
    pub fn matching_chunk(
        &self,
        read: &Arc<dyn Snapshot>,
        target: TargetRows<'_>,
        (round, max_bytes): (&Round, usize),
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Chunk> {
        let (access, table) = (target.access, target.access.table());
        let compile = |selection| self.where_clause(table, selection, session, params);
        let (condition, filters) = target.selection.map(compile).transpose()?.unzip();
        let all = match (round.ranges.get(), filters) {
            (Some(known), _) => known,
            (None, None) => &vec![KeyRange::prefix(&access.prefix())],
            (None, Some(filters)) => {
                let keys = self.keys_of(table, session)?;
                let found = ranges::row_ranges(&**read, access, &keys, &filters)?;
                round.ranges.get_or_init(|| found.ranges)
            }
        };
        let reader = access.clone().reader(&**read)?;
        let (mut rows, mut bytes, mut next) = (Vec::new(), 0, Some(round.from.clone()));
        while let Some(from) = next.take_if(|_| rows.len() < round.rows) {
            let chunk = next_matching(&**read, &reader, (all, &from), condition.as_ref())?;
            for row in chunk.rows {
                if rows.len() == round.rows || bytes >= max_bytes {
                    let next = Some(row.key);
                    return Ok(Chunk { rows, next });
                }
                bytes += row.row.len();
                rows.push(row);
            }
            next = chunk.next;
        }
        Ok(Chunk { rows, next })
    }

    /// Estimates whether a condition without subqueries matches nearly all rows, so that the others
    /// are far smaller than the keys of those.
    ///
    /// # Errors
    /// Those of [`QueryEngine::matching_chunk`].
    pub fn matches_nearly_all(
        &self,
        read: &dyn Snapshot,
        target: TargetRows<'_>,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<bool> {
        let (access, table) = (target.access, target.access.table());
        let Some(selection) = target.selection else {
            return Ok(true);
        };
        let (condition, filters) = self.where_clause(table, selection, session, params)?;
        let keys = self.keys_of(table, session)?;
        let found = ranges::row_ranges(read, access, &keys, &filters)?;
        let reader = access.clone().reader(read)?;
        remainder::is_small(read, &reader, &found.ranges, &condition)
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
            key.into()
        }
        values => rows::row(table.storage_id(), owner, values).into(),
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
        if self.rows.len() == sql_catalog::statement_rows_max() {
            return Err(too_many_rows(format!("{} rows", self.rows.len())));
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
    keys: conditions::Keys,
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
    let mut next = Some(Vec::new());
    while let Some(from) = next {
        let chunk = next_matching(&**read, &reader, (&ranges, &from), condition)?;
        chunk.rows.into_iter().try_for_each(|row| found.add(row))?;
        next = chunk.next;
        if next.is_some() {
            // Reading has no other await point, so give other tasks a chance to run here.
            tokio::task::yield_now().await;
        }
    }
    Ok(found.rows)
}

/// Reads about one [`CHUNK`] of sorted ranges from a key on, and returns the rows that match.
fn next_matching(
    read: &dyn Snapshot,
    reader: &RowReader,
    (ranges, from): (&[KeyRange], &[u8]),
    condition: Option<&CompiledExpr>,
) -> Result<Chunk> {
    let is_done = |range: &KeyRange| range.end.as_deref().is_some_and(|end| end <= from);
    let (mut rows, mut bytes, mut next) = (Vec::new(), 0, None);
    // An index has one range for each row, so several ranges share an evaluation.
    for range in &ranges[ranges.partition_point(is_done)..] {
        let start = range.start.as_slice().max(from).to_vec();
        if rows.len() >= CHUNK.rows || bytes >= CHUNK.bytes {
            next = Some(start);
            break;
        }
        let end = range.end.clone();
        let chunk = reader.chunk(
            read,
            &KeyRange {
                start: start.into(),
                end,
            },
            CHUNK,
        )?;
        work::step(1 + chunk.rows.len())?;
        bytes += chunk.rows.iter().map(|row| row.row.len()).sum::<usize>();
        rows.extend(chunk.rows);
        next = chunk.next;
        if next.is_some() {
            break;
        }
    }
    if let Some(condition) = condition.filter(|_| !ranges.is_empty()) {
        rows = retain_matching(condition, rows)?;
    }
    Ok(Chunk { rows, next })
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
