//! The LIMIT and OFFSET of queries whose rows DataFusion does not count.

use sql_catalog::session::Param;
use sqlparser::ast::{Expr, LimitClause, Offset, Query};
use types::value::Value;
use types::{Error, ErrorCode, Result};

use super::literal;

/// The rows of a result that a query returns.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RowLimit {
    /// Number of rows to omit at the start.
    pub offset: usize,
    /// Maximum number of rows after the omitted ones, or None without a LIMIT.
    pub limit: Option<usize>,
}

impl RowLimit {
    /// Returns the LIMIT and OFFSET of a query.
    ///
    /// # Errors
    /// `INVALID_SQL` if they are not non-negative integers.
    pub fn of(query: &Query, params: &[Param]) -> Result<RowLimit> {
        let (limit, offset) = limit_and_offset(query);
        Ok(RowLimit {
            offset: rows_of(offset.map(|offset| &offset.value), params)?.unwrap_or(0),
            limit: rows_of(limit, params)?,
        })
    }

    /// Returns the number of rows that LIMIT and OFFSET require together, or None without a LIMIT.
    pub fn end(self) -> Option<usize> {
        Some(self.limit?.saturating_add(self.offset))
    }

    /// Returns the rows that the query returns. `rows` are all rows, or the first ones up to
    /// [`RowLimit::end`].
    pub fn cut<T>(self, rows: Vec<T>) -> Vec<T> {
        let most = self.limit.unwrap_or(usize::MAX);
        rows.into_iter().skip(self.offset).take(most).collect()
    }
}

/// Returns the LIMIT and the OFFSET of a query as they are written.
pub fn limit_and_offset(query: &Query) -> (Option<&Expr>, Option<&Offset>) {
    match &query.limit_clause {
        Some(LimitClause::LimitOffset { limit, offset, .. }) => (limit.as_ref(), offset.as_ref()),
        // The parser refuses `LIMIT n, m`.
        Some(LimitClause::OffsetCommaLimit { .. }) | None => (None, None),
    }
}

/// Returns the number in LIMIT or OFFSET, or None if the clause is missing or NULL.
fn rows_of(expr: Option<&Expr>, params: &[Param]) -> Result<Option<usize>> {
    let Some(expr) = expr else {
        return Ok(None);
    };
    row_count(literal::value(expr, params)?.ok_or_else(no_count)?)
}

/// Converts the value of LIMIT or OFFSET. Returns None for NULL.
///
/// # Errors
/// `INVALID_SQL` if it is not a non-negative integer.
pub fn row_count(value: Value) -> Result<Option<usize>> {
    let rows = match value {
        Value::Null => return Ok(None),
        Value::BigInt(rows) => usize::try_from(rows).ok(),
        Value::Text(rows) => rows.parse().ok(),
        _ => None,
    };
    rows.map(Some).ok_or_else(no_count)
}

fn no_count() -> Error {
    let message = "LIMIT and OFFSET must be non-negative integers in a query with SKIP LOCKED";
    Error::new(ErrorCode::InvalidSql, message)
}
