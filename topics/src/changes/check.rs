//! The rules of change logs ([`crate::check`]). The log of a dropped table is sound, because the
//! leader removes it later.

use storage::check::{Fields, under, versioned, violation};
use storage::keys::{changes as keys, rows};
use storage::{Result, ensure};
use types::ids::{TableId, Version};

use super::log::{ChangeLog, period_bytes};
use super::{RowChange, decode, last, owner_of};
use crate::check::state::State;

pub(crate) fn log(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    let log = ChangeLog::load(state.read, Fields::of(key).u32()?)?;
    let log = log.ok_or_else(|| violation("the key is too long"))?;
    let periods = log.periods();
    let ascends = periods.is_sorted_by(|a, b| a < b) && log.started() <= periods[0];
    ensure!(ascends, "the periods of the log are out of order");
    Ok(())
}

/// The rule of a change, and of the size of a period, which has the same kind.
pub(crate) fn change(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (table, period) = (fields.u32()?, fields.version()?);
    let log = running(state, table)?;
    let counted = period_bytes(state.read, table, period)?;
    if fields.rest().is_empty() {
        ensure!(
            log.periods().contains(&period),
            "the log has no such period"
        );
        let mut bytes = 0;
        for pair in under(state.read, key).skip(1) {
            bytes += pair.map(|(key, value)| (key.len() + value.len()) as u64)?;
        }
        ensure!(
            bytes == counted,
            "the period counts {counted} bytes, but has {bytes}"
        );
        return Ok(());
    }
    let (owner, (at, change)) = (fields.owner()?, decode(key, stored)?);
    let is_counted = counted > 0 && period_of(&log, at) == Some(period);
    ensure!(
        is_counted,
        "the change does not belong to a period of the log"
    );
    let is_own = rows::storage_id(&change.key) == Some(table) && owner_of(&change.key) == owner;
    ensure!(
        is_own || change.key.is_empty(),
        "the change is about another owner's row"
    );
    let is_known = last(state.read, table, owner.as_deref())? >= Some(at);
    ensure!(
        is_known,
        "the change is newer than the last one of its owner"
    );
    if let Some((previous, _)) = Version::split(&change.previous) {
        ensure!(
            previous < at,
            "the change is not newer than the previous one"
        );
        kept(state, &log, owner.as_deref(), previous)?;
    }
    Ok(())
}

/// The last change of an owner has left its row as it is now.
pub(crate) fn last_change(state: &State<'_>, key: &[u8], stored: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (table, owner, (at, _)) = (fields.u32()?, fields.owner()?, versioned(stored)?);
    let log = running(state, table)?;
    ensure!(at > log.started(), "the change is older than the log");
    // The removal of the rows of all owners is a change without an owner.
    let is_current = last(state.read, table, None)? <= Some(at);
    match kept(state, &log, owner.as_deref(), at)? {
        Some(change) if is_current && !change.key.is_empty() => {
            let agrees = state.read.get(&change.key)? == change.after;
            ensure!(agrees, "the row differs from its last change");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the log of a table, which must be on.
fn running(state: &State<'_>, table: TableId) -> Result<ChangeLog> {
    let log = ChangeLog::load(state.read, table)?.filter(|log| log.is_on);
    log.ok_or_else(|| violation(format!("storage {table} has no change log")))
}

/// Returns the period of a change, or none if retention has removed it.
fn period_of(log: &ChangeLog, at: Version) -> Option<Version> {
    log.periods().into_iter().rfind(|begins| *begins <= at)
}

/// Returns a change, which must exist unless retention has removed its period.
fn kept(
    state: &State<'_>,
    log: &ChangeLog,
    owner: Option<&str>,
    at: Version,
) -> Result<Option<RowChange>> {
    let Some(period) = period_of(log, at) else {
        return Ok(None);
    };
    let key = keys::change(log.table, period, owner, at);
    let missing = || violation(format!("the change at log index {} is missing", at.index));
    let stored = state.read.get(&key)?.ok_or_else(missing)?;
    Ok(Some(decode(&key, &stored)?.1))
}
