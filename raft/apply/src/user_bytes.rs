//! Counts the bytes of users, and refuses envelopes that exceed `user_max_bytes`.
//!
//! The counts cover exactly the files and rows whose keys are below a cursor. A write changes them
//! only for such keys, and [`count_next`] moves the cursor. So the two never count a row twice.

use std::collections::BTreeMap;

use storage::check::Fields;
use storage::keys::{Kind, user_bytes as keys};
use storage::user_bytes::{
    ALL_COUNTED, count, counts_of, cursor, exceeded, number, owned_file, record_size, split_count,
    split_owner,
};
use storage::{Batch, Direction, KeyRange, Read, Result};
use types::command::{Command, CommandKind, CountBytes, UseBytes};
use types::ids::Version;
use types::outcome::{CommandResult, Rejection};

/// Changes of counts, by the keys of the counts.
#[derive(Default)]
struct Deltas(BTreeMap<Vec<u8>, i128>);

impl Deltas {
    fn add_rows(&mut self, count: Vec<u8>, user: &str, bytes: i128) {
        *self.0.entry(count).or_default() += bytes;
        *self.0.entry(keys::total(user).into()).or_default() += bytes;
    }

    /// Adds a stored row or file if `sign` is 1, or subtracts it if `sign` is -1.
    fn add(&mut self, key: &[u8], stored: &[u8], sign: i128) {
        self.add_value(key, stored.get(Version::LEN..).unwrap_or_default(), sign);
    }

    /// Same as [`Deltas::add`], for a value without its version.
    fn add_value(&mut self, key: &[u8], value: &[u8], sign: i128) {
        if let Some((prefix, Some(owner))) = split_owner(key) {
            self.add_rows(
                counts_of(prefix),
                &owner,
                sign * i128::from(record_size(key, value)),
            );
        } else if Kind::of(key) == Some(Kind::File)
            && let Some((owner, size)) = owned_file(value)
        {
            *self.0.entry(keys::files(&owner).into()).or_default() += sign * i128::from(size);
        }
    }

    fn store(self, batch: &mut Batch) -> Result<()> {
        for (key, delta) in self.0.into_iter().filter(|(_, delta)| *delta != 0) {
            let bytes = (i128::from(count(batch, &key)?) + delta).max(0);
            match u64::try_from(bytes).unwrap_or(u64::MAX) {
                0 => batch.delete(key),
                bytes => batch.put(key, bytes.to_be_bytes()),
            }
        }
        Ok(())
    }
}

/// Follows the changes of one `Write`. It must see each of them before the batch does.
pub(super) struct Counter {
    cursor: Vec<u8>,
    deltas: Deltas,
}

impl Counter {
    /// Returns `None` if nobody has a limit.
    pub fn open(read: &dyn Read) -> Result<Option<Counter>> {
        let deltas = Deltas::default();
        Ok(cursor(read)?.map(|cursor| Counter { cursor, deltas }))
    }

    /// Follows a change. `after` is the new value, without a version.
    pub fn change(&mut self, read: &dyn Read, key: &[u8], after: Option<&[u8]>) -> Result<()> {
        let has_owner = matches!(split_owner(key), Some((_, Some(_))));
        if *key < *self.cursor && (Kind::of(key) == Some(Kind::File) || has_owner) {
            if let Some(before) = read.get(key)? {
                self.deltas.add(key, &before, -1);
            }
            if let Some(after) = after {
                self.deltas.add_value(key, after, 1);
            }
        }
        Ok(())
    }

    /// Follows the deletion of a range. Reads no rows if these are all of a table or of an owner.
    pub fn range(&self, batch: &mut Batch, range: &KeyRange) -> Result<()> {
        if !matches!(
            Kind::of(&range.start),
            Some(Kind::Row | Kind::File | Kind::Search)
        ) {
            return Ok(());
        }
        let mut deltas = Deltas::default();
        if is_whole(range) {
            let counts = counts_of(&range.start);
            for pair in batch.scan(&KeyRange::prefix(&counts), Direction::Forward) {
                let (key, bytes) = pair?;
                let (_, user) = split_count(&key)?;
                deltas.add_rows(key, &user, -i128::from(number(&bytes)?));
            }
        } else {
            for pair in batch.scan(range, Direction::Forward) {
                let (key, stored) = pair?;
                if key >= self.cursor {
                    break;
                }
                deltas.add(&key, &stored, -1);
            }
        }
        deltas.store(batch)
    }

    /// Stores the counts, unless the write has removed the last limit.
    pub fn finish(self, batch: &mut Batch) -> Result<()> {
        if self.deltas.0.is_empty() || batch.get(&keys::limit())?.is_none() {
            return Ok(());
        }
        self.deltas.store(batch)
    }
}

/// Returns true if a range has all rows or entries of a table, of an index or of an owner.
fn is_whole(range: &KeyRange) -> bool {
    let start = &range.start[..];
    let ends_with_field = match (Kind::of(start), Fields::of(start).rest().len()) {
        (Some(Kind::Row), 4) | (Some(Kind::Search), 4 | 8) => true,
        _ => matches!(split_owner(start), Some((prefix, Some(_))) if prefix == start),
    };
    ends_with_field && *range == KeyRange::prefix(start)
}

/// Counts the files and rows after the cursor, and moves it. Skips SHARED tables.
pub(super) fn count_next(batch: &mut Batch, step: CountBytes) -> Result<CommandResult> {
    let Some(mut next) = cursor(batch)?.filter(|next| next != ALL_COUNTED) else {
        return Ok(CommandResult::Done);
    };
    let (mut deltas, mut records, mut bytes) = (Deltas::default(), 0, 0);
    'step: for kind in [Kind::File, Kind::Row, Kind::Search] {
        let mut range = KeyRange::prefix(&kind.prefix());
        range.start = range.start.max(next.clone().into());
        'table: while !range.is_empty() {
            for pair in batch.scan(&range, Direction::Forward) {
                let (key, stored) = pair?;
                if records >= step.records || bytes >= step.bytes as usize {
                    next = key;
                    break 'step;
                }
                (records, bytes) = (records + 1, bytes + key.len() + stored.len());
                if let Some((prefix, None)) = split_owner(&key) {
                    let shared = KeyRange::prefix(prefix);
                    range.start = shared.end.unwrap_or_else(|| ALL_COUNTED.to_vec().into());
                    continue 'table;
                }
                deltas.add(&key, &stored, 1);
            }
            break;
        }
        if kind == Kind::Search {
            next = ALL_COUNTED.to_vec();
        }
    }
    deltas.store(batch)?;
    batch.put(keys::cursor(), next);
    Ok(CommandResult::Done)
}

/// Counts the growth of a temporary table. [`Growth`] has checked the limit.
pub(super) fn use_bytes(batch: &mut Batch, used: &UseBytes) -> Result<CommandResult> {
    if let Some(table) = used.temporary
        && cursor(batch)?.is_some()
    {
        // Rows that are older than the first limit were never added.
        let key = keys::of_table(table, &used.user);
        let counted = i128::from(count(batch, &key)?);
        let mut deltas = Deltas::default();
        deltas.add_rows(
            key.into(),
            &used.user,
            i128::from(used.growth).max(-counted),
        );
        deltas.store(batch)?;
    }
    Ok(CommandResult::Done)
}

/// The sum of the [`UseBytes`] commands of an envelope, which all name the user who has sent it.
#[derive(Default)]
pub(super) struct Growth {
    bytes: i128,
    /// Number of commands so far.
    commands: usize,
    /// The last command that adds bytes: its number, its user and the limit.
    last: Option<(usize, String, u64)>,
}

impl Growth {
    /// Adds the next commands of the envelope.
    pub fn add(&mut self, commands: &[Command]) {
        for (number, command) in (self.commands..).zip(commands) {
            if let Some(CommandKind::UseBytes(used)) = &command.kind
                && let Some(limit) = used.max_bytes
            {
                self.bytes += i128::from(used.growth);
                if used.growth > 0 {
                    self.last = Some((number, used.user.clone(), limit));
                }
            }
        }
        self.commands += commands.len();
    }

    /// Returns the rejection of an envelope that adds bytes and ends above the limit.
    pub fn refusal(self, read: &dyn Read) -> Result<Option<Rejection>> {
        let Some((command, user, limit)) = self.last.filter(|_| self.bytes > 0) else {
            return Ok(None);
        };
        let error = exceeded(read, &user, self.bytes, limit)?;
        Ok(error.map(|error| Rejection::Refused { command, error }))
    }
}

#[cfg(test)]
mod tests;
