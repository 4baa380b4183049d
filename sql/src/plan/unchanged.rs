//! Expectations that a key, a prefix or a table is the same as in a snapshot.

use bytes::Bytes;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use storage::keys::{meta, rows};
use storage::{Direction, KeyRange, Read};
use types::command::Expectation;
use types::ids::TableId;
use types::limits::ROWS_PER_STATEMENT_MAX;
use types::state_time::StateTime;
use types::{Error, ErrorCode};

/// Expects that the cluster still uses the same version of the time zone database.
pub(super) fn zones_unchanged(read: &dyn Read) -> storage::Result<Expectation> {
    key_unchanged(read, storage::keys::meta::time_zones().into())
}

/// Returns the version of apply that the state has reached. All later entries have at least this.
pub(super) fn apply_version(read: &dyn Read) -> storage::Result<u32> {
    let applied = read.get(&meta::applied())?.unwrap_or_default();
    let applied = StateTime::of_record(&applied).map_err(|error| storage::Error::Corrupt {
        what: format!("cannot decode the position of the state: {error}"),
    })?;
    Ok(applied.apply_version)
}

/// Expects that the key has the same value as in `read`, or still has none.
pub(super) fn key_unchanged(read: &dyn Read, key: Bytes) -> storage::Result<Expectation> {
    let Some(stored) = read.get(&key)? else {
        return Ok(Expectation::absent(key));
    };
    let (version, _) = versioned(&key, &stored)?;
    Ok(Expectation::version(key, version))
}

/// Expects that the keys with this prefix are the same as in `read`, and have the same values.
///
/// # Errors
/// - `VALUE_TOO_LARGE` if there are more than [`ROWS_PER_STATEMENT_MAX`], because apply reads all
///   of them again.
/// - Those of [`work::step`].
pub(super) fn prefix_unchanged(read: &dyn Read, prefix: &[u8]) -> Result<Expectation> {
    let (mut newest, mut count) = (0, 0);
    for pair in read.scan(&KeyRange::prefix(prefix), Direction::Forward) {
        let (key, stored) = pair?;
        if count == ROWS_PER_STATEMENT_MAX as u64 {
            let message = format!(
                "the statement depends on more than {ROWS_PER_STATEMENT_MAX} rows that were \
                 removed earlier; run it in a transaction of its own"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
        work::step(1)?;
        newest = newest.max(versioned(&key, &stored)?.0.index);
        count += 1;
    }
    Ok(Expectation::prefix_unchanged(
        prefix.to_vec(),
        newest,
        count,
    ))
}

/// Expects that nobody writes to the rows with this storage id. There can be any number of them.
pub(super) fn table_unchanged(read: &dyn Read, table: TableId) -> Result<Expectation> {
    Ok(key_unchanged(read, meta::last_write(table).into())?)
}

/// Expects that nobody writes to the rows of one owner. If there are many, the expectation also
/// covers the rows of all other owners.
pub(super) fn rows_unchanged(
    read: &dyn Read,
    table: TableId,
    owner: Option<&str>,
) -> Result<Expectation> {
    match if_few(read, &rows::owner_prefix(table, owner))? {
        Some(expectation) => Ok(expectation),
        None => table_unchanged(read, table),
    }
}

/// Same as [`prefix_unchanged`], but returns `None` if there are too many keys.
fn if_few(read: &dyn Read, prefix: &[u8]) -> Result<Option<Expectation>> {
    match prefix_unchanged(read, prefix) {
        Err(Failure::Refused(error)) if error.code == ErrorCode::ValueTooLarge => Ok(None),
        unchanged => unchanged.map(Some),
    }
}
