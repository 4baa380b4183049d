//! Reads all rows of a table, of all owners, for a statement that changes its definition.

use sql_catalog::failure::{Failure, Result};
use sql_catalog::{statement_rows_max, work};
use sql_query::{ChunkSize, StoredRow, SystemReason, rows_from};
use storage::keys::rows as keys;
use types::ErrorCode;
use types::command::Expectation;
use types::copies::WAY_TO_REWRITE;
use types::limits::{ROWS_AT_ONCE_MAX, ROWS_PER_STATEMENT_MAX_BYTES};
use types::schema::Table;

use crate::limits::ROWS_AT_ONCE_MAX_BYTES;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, MAX_BYTES, exceeds_plan};
use crate::plan::unchanged::prefix_unchanged;

/// The size of a table that needs no background job.
const SMALL: ChunkSize = ChunkSize {
    rows: ROWS_AT_ONCE_MAX,
    bytes: ROWS_AT_ONCE_MAX_BYTES,
};

/// Names these statements in the error for a table in memory.
pub(in crate::plan) const READS_ROWS: &str = "a change that checks or rewrites existing rows";

/// The way in which a statement processes the rows of a table that is larger than [`SMALL`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Large {
    /// It starts a background job.
    Job,
    /// It processes the rows in its own log entry, because it cannot start a job.
    AtOnce,
}

impl Large {
    /// Returns the choice for a statement with one change. A transaction cannot start a job.
    pub fn of(context: &Context<'_>) -> Large {
        match context.in_transaction {
            true => Large::AtOnce,
            false => Large::Job,
        }
    }
}

/// Returns all rows in the order of their keys, and expects them to be unchanged. Returns `None` if
/// a background job must process them.
///
/// # Errors
/// Those of [`rows_at_once`].
pub(in crate::plan) fn all_rows(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    large: Large,
) -> Result<Option<Vec<StoredRow>>> {
    match large {
        Large::Job => few_rows(context, draft, table),
        Large::AtOnce => rows_at_once(context, draft, table).map(Some),
    }
}

/// Same as [`all_rows`], but returns `None` for every table that is not small.
pub(in crate::plan) fn few_rows(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
) -> Result<Option<Vec<StoredRow>>> {
    table.require_durable(READS_ROWS)?;
    let first = rows_from(SystemReason::Job, &*context.read, table, &[], SMALL)?;
    work::step(first.rows.len())?;
    let is_all = first.next.is_none() && expect_unchanged(context, draft, table, &first.rows)?;
    Ok(is_all.then_some(first.rows))
}

/// Same as [`all_rows`], for a statement that cannot start a job.
///
/// # Errors
/// `INVALID_INPUT` if there are more rows than one statement can change.
pub(in crate::plan) fn rows_at_once(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
) -> Result<Vec<StoredRow>> {
    table.require_durable(READS_ROWS)?;
    let rows_max = statement_rows_max();
    let too_many = || {
        let problem = format!(
            "table \"{}\" has more than {rows_max} rows or {ROWS_PER_STATEMENT_MAX_BYTES} bytes",
            table.name
        );
        too_large(context, &problem)
    };
    let (mut rows, mut bytes, mut next) = (Vec::new(), 0, Some(Vec::new()));
    // Read the rows in parts, so that the statement stops soon if it holds too much memory.
    while let Some(start) = next {
        let chunk = rows_from(SystemReason::Job, &*context.read, table, &start, SMALL)?;
        work::step(chunk.rows.len().max(1))?;
        bytes += chunk.rows.iter().map(|row| row.row.len()).sum::<usize>();
        rows.extend(chunk.rows);
        if rows.len() > rows_max || bytes > ROWS_PER_STATEMENT_MAX_BYTES {
            return Err(too_many());
        }
        next = chunk.next;
    }
    match expect_unchanged(context, draft, table, &rows)? {
        true => Ok(rows),
        false => Err(too_many()),
    }
}

/// Expects that the table still has exactly these rows. Returns false if the table has too many
/// stored rows for this check, including those that have expired.
fn expect_unchanged(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    rows: &[StoredRow],
) -> Result<bool> {
    let newest = rows.iter().map(|row| row.version.index).max().unwrap_or(0);
    let prefix = keys::table_prefix(table.storage_id());
    let unchanged = match table.ttl_seconds {
        // `rows` does not contain the rows that have expired, so count all stored rows.
        Some(_) => match prefix_unchanged(context.snapshot(), &prefix) {
            Err(Failure::Refused(error)) if error.code == ErrorCode::ValueTooLarge => {
                return Ok(false);
            }
            unchanged => unchanged?,
        },
        None => Expectation::prefix_unchanged(prefix, newest, rows.len() as u64),
    };
    draft.expect([unchanged]);
    Ok(true)
}

/// If a statement failed because its changes do not fit into one plan, returns an error that
/// names the other ways. Returns other errors unchanged.
pub(in crate::plan) fn with_advice(context: &Context<'_>, failure: Failure) -> Failure {
    match failure {
        Failure::Refused(error) if error == exceeds_plan() => {
            let problem = format!("the statement changes more than {MAX_BYTES} bytes");
            too_large(context, &problem)
        }
        other => other,
    }
}

fn too_large(context: &Context<'_>, problem: &str) -> Failure {
    let place = match context.in_transaction {
        true => "outside a transaction block, with",
        false => "with",
    };
    let message = format!(
        "{problem}, so a background job is needed: run the statement {place} one change at a \
         time; add a column before its constraints, and drop a primary key before its columns. No \
         job can compute a new column, nor convert values or keys while the table has sources ON \
         UPDATE or ON DELETE. {WAY_TO_REWRITE}"
    );
    invalid(message).into()
}
