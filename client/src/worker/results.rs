//! Reads the results of the statements that the client writes itself.

use api::SqlResponse;
use serde_json::Value;

/// Returns the rows of the last statement.
pub fn rows(mut response: SqlResponse) -> Vec<Vec<Value>> {
    let rows = response.results.pop().and_then(|result| result.rows);
    rows.unwrap_or_default()
}

/// Returns the number in an INT or BIGINT cell, unless it is negative.
pub fn number(cell: &Value) -> Option<u64> {
    cell.as_u64().or_else(|| cell.as_str()?.parse().ok())
}
