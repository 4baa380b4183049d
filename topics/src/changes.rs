//! The change log of a table, from which clients follow its rows (`docs/adr/0035-live-rows.md`).
//!
//! A table has a log while its [`ChangeLog`] is on. Apply then stores each change of a row with a
//! [`Recorder`], and subscribers find those of one owner with [`after`]. Each change names the
//! owner's previous one, so a reader knows exactly whether retention has removed one that it needs.
//!
//! The log consists of periods, each with keys of its own, so that one range delete removes a
//! period for all owners. The leader starts, renews and stops logs with ordinary writes
//! ([`upkeep`]).

pub(crate) mod check;
mod log;
pub mod upkeep;

#[cfg(test)]
mod tests;

use prost::Message;
use storage::check::Fields;
use storage::keys::{Kind, changes as keys, rows};
use storage::{Batch, Direction, Error, KeyRange, Read, Result};
use types::ids::{TableId, Version};

pub use self::log::ChangeLog;
use self::log::{corrupt, period_bytes};

/// A change of a row.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RowChange {
    /// The version of the owner's previous change. Empty for the first one in the log.
    #[prost(bytes = "vec", tag = "1")]
    previous: Vec<u8>,
    /// The row's key in the state. Empty if all rows of the owner were removed at once.
    #[prost(bytes = "vec", tag = "2")]
    pub key: Vec<u8>,
    /// The row before the change, with its version in front. None if it is new.
    #[prost(bytes = "vec", optional, tag = "3")]
    pub before: Option<Vec<u8>>,
    /// The row after the change, with its version in front. None if it was deleted.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub after: Option<Vec<u8>>,
}

/// Adds the changes of one write to the logs of their tables.
#[derive(Default)]
pub struct Recorder {
    /// The table of the last row, and the current period of its log if that is on.
    known: Option<(TableId, Option<Version>)>,
}

impl Recorder {
    /// Records that `key` gets the value `after`, if it is a row of a table with a log. Must be
    /// called before the batch has that change.
    pub fn change(
        &mut self,
        batch: &mut Batch,
        at: Version,
        key: &[u8],
        after: Option<&[u8]>,
    ) -> Result<()> {
        let Some(period) = self.period(batch, key)? else {
            return Ok(());
        };
        let before = batch.get(key)?;
        if before.is_none() && after.is_none() {
            return Ok(());
        }
        let change = RowChange {
            previous: Vec::new(),
            key: key.to_vec(),
            before,
            after: after.map(<[u8]>::to_vec),
        };
        append(batch, (period, at), owner_of(key).as_deref(), change)
    }

    /// Records that the range of keys from `start` is deleted, if it has rows of a table with a
    /// log. `next` returns the version of that change.
    pub fn range(
        &mut self,
        batch: &mut Batch,
        start: &[u8],
        next: impl FnOnce() -> Version,
    ) -> Result<()> {
        let Some(period) = self.period(batch, start)? else {
            return Ok(());
        };
        // The rows of all owners are removed only together with a change of the table's definition,
        // which ends all subscriptions.
        let owner = owner_of(start);
        append(
            batch,
            (period, next()),
            owner.as_deref(),
            RowChange::default(),
        )
    }

    /// Returns the table of a row and the current period of its log. Returns none for other keys,
    /// and if the table has no log.
    fn period(&mut self, read: &dyn Read, key: &[u8]) -> Result<Option<(TableId, Version)>> {
        let table = rows::storage_id(key).filter(|_| Kind::of(key) == Some(Kind::Row));
        let Some(table) = table else {
            return Ok(None);
        };
        let period = match self.known {
            Some((known, period)) if known == table => period,
            _ => log::current_period(read, table)?,
        };
        self.known = Some((table, period));
        Ok(period.map(|period| (table, period)))
    }
}

fn owner_of(key: &[u8]) -> Option<String> {
    rows::split_row(key).ok().and_then(|(_, owner, _)| owner)
}

fn append(
    batch: &mut Batch,
    ((table, period), at): ((TableId, Version), Version),
    owner: Option<&str>,
    mut change: RowChange,
) -> Result<()> {
    let last = keys::last_change(table, owner);
    change.previous = batch.get(&last)?.unwrap_or_default();
    batch.put(last, at.to_bytes());
    let (key, value) = (
        keys::change(table, period, owner, at),
        change.encode_to_vec(),
    );
    let bytes = period_bytes(batch, table, period)? + (key.len() + value.len()) as u64;
    batch.put(keys::period(table, period), bytes.to_be_bytes());
    batch.put(key, value);
    Ok(())
}

/// Erases the rows in the change under this key if it belongs to `user`. The change then says that
/// all rows were removed, so a subscriber who still needs it begins again.
pub fn purge(batch: &mut Batch, user: &str, key: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let (table, period) = (fields.u32()?, fields.version()?);
    let is_own = key.starts_with(&keys::owner_prefix(table, period, Some(user)));
    let Some(stored) = batch.get(key)?.filter(|_| is_own) else {
        return Ok(());
    };
    let empty = RowChange {
        previous: decode(key, &stored)?.1.previous,
        ..RowChange::default()
    };
    let empty = empty.encode_to_vec();
    let freed = stored.len().saturating_sub(empty.len()) as u64;
    let bytes = period_bytes(batch, table, period)?.saturating_sub(freed);
    batch.put(keys::period(table, period), bytes.to_be_bytes());
    batch.put(key.to_vec(), empty);
    Ok(())
}

/// Returns the version of an owner's last change since the log was started, even if retention has
/// removed that change.
pub fn last(read: &dyn Read, table: TableId, owner: Option<&str>) -> Result<Option<Version>> {
    let key = keys::last_change(table, owner);
    let version = |stored: Vec<u8>| Version::split(&stored).map(|(version, _)| version);
    let stored = read.get(&key)?;
    stored
        .map(|stored| version(stored).ok_or_else(|| corrupt(&key)))
        .transpose()
}

/// Changes with their versions, in commit order.
pub type Changes<'a> = Box<dyn Iterator<Item = Result<(Version, RowChange)>> + 'a>;

/// Returns the changes of an owner after `position`, or none if retention has removed one of them.
/// The log knows nothing about the time before [`ChangeLog::started`].
pub fn after<'a>(
    read: &'a dyn Read,
    log: &ChangeLog,
    owner: Option<&str>,
    position: Version,
) -> Result<Option<Changes<'a>>> {
    let table = log.table;
    if last(read, table, owner)?.is_none_or(|last| last <= position) {
        return Ok(Some(Box::new(std::iter::empty())));
    }
    let periods = log.periods();
    let first = periods.partition_point(|begins| *begins <= position);
    let range = |begins: &Version| {
        let mut range = KeyRange::prefix(&keys::owner_prefix(table, *begins, owner));
        range.start = keys::change(table, *begins, owner, position);
        range.start.push(0);
        range
    };
    let ranges: Vec<KeyRange> = periods[first.saturating_sub(1)..]
        .iter()
        .map(range)
        .collect();
    let mut changes = ranges
        .into_iter()
        .flat_map(move |range| read.scan(&range, Direction::Forward))
        .map(|pair| pair.and_then(|(key, value)| decode(&key, &value)));
    let Some(first) = changes.next().transpose()? else {
        return Ok(None);
    };
    if Version::split(&first.1.previous).is_some_and(|(previous, _)| previous > position) {
        return Ok(None);
    }
    Ok(Some(Box::new(std::iter::once(Ok(first)).chain(changes))))
}

fn decode(key: &[u8], value: &[u8]) -> Result<(Version, RowChange), Error> {
    let version = key.last_chunk::<{ Version::LEN }>();
    let version = version.and_then(|bytes| Version::split(bytes));
    match (version, RowChange::decode(value)) {
        (Some((version, _)), Ok(change)) => Ok((version, change)),
        _ => Err(corrupt(key)),
    }
}
