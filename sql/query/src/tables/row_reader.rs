//! Reads and decodes stored rows for the whole SQL layer; `cargo xtask tidy` refuses other readers.
//!
//! A [`RowAccess`] says who reads a table: a caller, or the system for a [`SystemReason`]. Its
//! [`RowReader`] returns values only for the rows that `RowReader::is_visible` admits.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use smol_str::SmolStr;
use sql_catalog::catalog::{Catalog, versioned};
use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_catalog::work;
use sql_functions::settings::{ROW_SECURITY, switch};
use storage::Key;
use storage::keys::{Kind, meta, rows};
use storage::{Direction, KeyRange, Pair, Read, purges};
use types::enum_type::add_label;
use types::grant::Privilege;
use types::ids::{ColumnId, Version, WallTimeUs};
use types::row::{self, MalformedRow};
use types::schema::{Column, Role, Table};
use types::state_time::StateTime;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::row_filter::{PolicySet, RowFilter};
use super::stored_rows::{Chunk, ChunkSize, StoredRow, corrupt, is_from_key, owner};

/// The setting that a session has during COPY TO. An administrator then reads a table only if the
/// result lacks no owner's rows.
pub const COPY_TO: &str = "duet.copy_to";

/// Why the system reads or writes the rows of any owner, without checking rights.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SystemReason {
    /// A foreign key checks or changes rows. That needs no rights in PostgreSQL either.
    ForeignKey,
    /// A new row needs a key that another row may have.
    UniqueKey,
    /// DDL, TRUNCATE or DROP USER works on all rows, in the background or at once.
    Job,
    /// Rows are removed after their TTL.
    Expiry,
    /// Messages with DELIVER AT are scheduled, listed or sent.
    Schedule,
    /// The checker judges a state.
    Check,
    /// The rows of a backup are copied.
    Restore,
    /// A node finds the subscribers that a change may concern.
    FanOut,
}

/// The right to read the rows of one table. It keeps no snapshot.
#[derive(Clone, Debug)]
pub struct RowAccess<T = Arc<Table>> {
    table: T,
    owner: Option<SmolStr>,
    /// `None` for a caller.
    reason: Option<SystemReason>,
    /// The policies that bind the caller.
    filter: Option<Arc<RowFilter>>,
}

impl RowAccess {
    /// Opens all rows of a table, to find the subscribers that their changes may concern.
    pub(crate) fn for_fan_out(table: &Arc<Table>) -> RowAccess {
        RowAccess::for_system(SystemReason::FanOut, Arc::clone(table), None)
    }

    /// Opens all rows of a table, to list their scheduled messages for those who may consume them.
    pub(crate) fn for_scheduled(table: &Arc<Table>) -> RowAccess {
        RowAccess::for_system(SystemReason::Schedule, Arc::clone(table), None)
    }

    /// Names a table in a plan that is never run. No row is visible.
    pub(crate) fn without_rows(table: Arc<Table>) -> RowAccess {
        RowAccess {
            filter: Some(RowFilter::any(&table, Vec::new())),
            table,
            owner: None,
            reason: None,
        }
    }

    /// Opens the rows that belong to the result of a policy's subquery.
    pub(crate) fn of_set(set: &PolicySet, session: &Session<'_>) -> RowAccess {
        let table = Arc::clone(&set.table.record);
        RowAccess {
            owner: owner(&table, session).map(SmolStr::new),
            table,
            reason: None,
            filter: Some(Arc::clone(&set.rows)),
        }
    }
}

impl<T: Deref<Target = Table>> RowAccess<T> {
    /// Opens the rows of the session's user. Returns `PERMISSION_DENIED` if a privilege is missing.
    /// If the policies of the table bind the user, `policies` must return their filter. The
    /// setting `row_security = off` makes that an error too, and so it does if an administrator
    /// would read a table without the rows of its [other owners](other_owner).
    pub fn for_caller(
        read: &dyn Read,
        catalog: &Catalog,
        session: &Session<'_>,
        table: T,
        privileges: &[Privilege],
        policies: impl FnOnce() -> Result<Arc<RowFilter>>,
    ) -> Result<Self> {
        let permissions = Permissions::new(read, catalog, session);
        permissions.require(&table, privileges)?;
        let is_bound = permissions.is_bound(&table)?;
        let setting = || switch(session.settings?.get(ROW_SECURITY)?);
        if is_bound && setting() == Some(false) {
            let message = format!(
                "query would be affected by row-level security policy for table \"{}\"",
                table.name
            );
            return Err(Error::new(ErrorCode::PermissionDenied, message).into());
        }
        let is_export = session
            .settings
            .is_some_and(|all| all.contains_key(COPY_TO));
        if (is_export || setting() == Some(false))
            && privileges == [Privilege::Select]
            && let Some(owner) = other_owner(read, &table, session)?
        {
            let message = format!(
                "table {} has rows of other owners, such as \"{owner}\", which the result would \
                 lack; read them with `duet export --all-owners`, EXECUTE AS EVERY USER (…) or \
                 EXECUTE AS USER 'name' (…)",
                table.qualified_name()
            );
            return Err(SqlState::WrongState.failed(message).into());
        }
        Ok(RowAccess {
            filter: is_bound.then(policies).transpose()?,
            owner: owner(&table, session).map(SmolStr::new),
            table,
            reason: None,
        })
    }

    /// Opens all rows. `owner` only selects the keys of [`RowAccess::prefix`].
    pub fn for_system(reason: SystemReason, table: T, owner: Option<&str>) -> Self {
        RowAccess {
            table,
            owner: owner.map(SmolStr::new),
            reason: Some(reason),
            filter: None,
        }
    }

    /// Returns the table.
    pub fn table(&self) -> &T {
        &self.table
    }

    /// Returns the selected owner, or `None` if the rows of the table have no owner.
    pub fn owner(&self) -> Option<&str> {
        self.owner.as_deref()
    }

    /// Returns the filter of the policies, if they bind the caller.
    pub fn filter(&self) -> Option<&Arc<RowFilter>> {
        self.filter.as_ref()
    }

    /// Returns the prefix of the keys of the owner's rows.
    pub fn prefix(&self) -> Key {
        rows::owner_prefix(self.table.storage_id(), self.owner())
    }

    /// Returns the reader for a snapshot. Rows expire by the time that is stored there, and not by
    /// a clock, so all nodes return the same rows at the same log index.
    pub fn reader(self, read: &dyn Read) -> storage::Result<RowReader<T>> {
        let mut reader = self.with_expired();
        if reader.access.table.ttl_seconds.is_some()
            && let Some(record) = read.get(&meta::applied())?
        {
            let time = StateTime::of_record(&record).map_err(|error| storage::Error::Corrupt {
                what: format!("cannot decode the time of the state: {error}"),
            })?;
            reader.oldest = reader.access.table.oldest_write(time.wall_time);
        }
        Ok(reader)
    }

    /// Returns a reader for which no row expires, such as one for changes or for rows that a query
    /// has just found.
    pub fn with_expired(self) -> RowReader<T> {
        let is_owner = self.owner.is_some() && self.reason.is_none();
        RowReader {
            own: if is_owner { Some(self.prefix()) } else { None },
            access: self,
            oldest: None,
            decoder: OnceLock::new(),
            filter_decoder: OnceLock::new(),
        }
    }

    /// Returns the encoded rows in ranges of rows or of index entries, including hidden ones.
    pub(crate) fn scan<'a>(
        &'a self,
        read: &'a dyn Read,
        ranges: &'a [KeyRange],
        direction: Direction,
    ) -> impl Iterator<Item = storage::Result<Pair>> {
        let pairs = ranges.iter().flat_map(move |of| read.scan(of, direction));
        pairs.map(move |pair| self.row_at(read, pair?))
    }

    /// Returns the encoded row for a stored pair, which is the row itself or its index entry.
    pub(crate) fn row_at<B: AsRef<[u8]> + From<Vec<u8>>>(
        &self,
        read: &dyn Read,
        (key, stored): (B, B),
    ) -> storage::Result<(B, B)> {
        if Kind::of(key.as_ref()) == Some(Kind::Row) {
            return Ok((key, stored));
        }
        let key = row_key_of_entry(&self.table, key.as_ref(), stored.as_ref())?;
        let stored = read.get(&key)?.ok_or_else(|| corrupt(&self.table, &key))?;
        Ok((key.to_vec().into(), stored.into()))
    }
}

/// Returns an owner whose rows in a table an administrator's statement skips. Returns `None` for
/// lower roles, and in EXECUTE AS. Rows that have expired or are being purged do not count.
///
/// # Errors
/// Those of [`work::step`], and if the storage fails.
pub fn other_owner(
    read: &dyn Read,
    table: &Table,
    session: &Session<'_>,
) -> Result<Option<String>> {
    if session.role < Role::Dba || session.is_acting || !table.kind.has_owner() {
        return Ok(None);
    }
    let reader = RowAccess::for_system(SystemReason::Job, table, None).reader(read)?;
    let mut range = KeyRange::prefix(&rows::table_prefix(table.storage_id()));
    let first = |range: &KeyRange| read.scan(range, Direction::Forward).next().transpose();
    while let Some((key, stored)) = first(&range)? {
        work::step(1)?;
        let Ok((id, Some(owner), _)) = rows::split_row(&key) else {
            return Err(corrupt(table, &key).into());
        };
        let is_purged = || purges::is_unfinished(&Unexpected(Reason::Search, read), &owner);
        let next = if owner == session.user || is_purged()? {
            KeyRange::prefix(&rows::owner_prefix(id, Some(&owner))).end
        } else if reader.has_expired(versioned(&key, &stored)?.1) {
            Some(Key::from(key).with(&[0]))
        } else {
            return Ok(Some(owner));
        };
        let Some(next) = next else { break };
        range.start = next;
    }
    Ok(None)
}

/// Returns the key of the row that an index entry refers to.
pub fn row_key_of_entry(table: &Table, key: &[u8], stored: &[u8]) -> storage::Result<Key> {
    rows::row_of_entry(table, key, versioned(key, stored)?.1).map_err(|_| corrupt(table, key))
}

/// Returns the first rows of a table from the key `start` on, regardless of their owner. An empty
/// `start` is before the first row.
pub fn rows_from(
    reason: SystemReason,
    read: &dyn Read,
    table: &Table,
    start: &[u8],
    size: ChunkSize,
) -> Result<Chunk> {
    let mut range = KeyRange::prefix(&rows::table_prefix(table.storage_id()));
    range.start = range.start.max(start.into());
    let reader = RowAccess::for_system(reason, table, None).reader(read)?;
    reader.chunk(read, &range, size)
}

/// Reads the visible rows of one table at one time.
pub struct RowReader<T = Arc<Table>> {
    /// The table, and who reads it.
    pub access: RowAccess<T>,
    /// The prefix of the keys of the caller's rows, if rows have owners.
    own: Option<Key>,
    /// Rows that were written before this time have expired.
    oldest: Option<WallTimeUs>,
    /// Created for the first row, because an INSERT usually decodes none.
    decoder: OnceLock<Arc<Decoder>>,
    /// Decodes the columns that the policies need.
    filter_decoder: OnceLock<Arc<Decoder>>,
}

/// The key and the stored value of a row that [`RowReader::visible`] has admitted.
pub(crate) struct Visible<'a>(&'a [u8], &'a [u8]);

impl<T: Deref<Target = Table>> RowReader<T> {
    /// Decides whether a row is visible for a reason, or for the caller if there is none.
    fn is_visible(&self, reason: Option<SystemReason>, key: &[u8], row: &[u8]) -> Result<bool> {
        let is_own = |own: &Key| key.starts_with(own);
        Ok(match reason {
            None => {
                self.own.as_ref().is_none_or(is_own)
                    && !self.has_expired(row)
                    && self.is_admitted(key, row)?
            }
            Some(SystemReason::Check) => true,
            Some(_) => !self.has_expired(row),
        })
    }

    /// Returns true if no policies bind the caller, or if they admit an encoded row.
    fn is_admitted(&self, key: &[u8], row: &[u8]) -> Result<bool> {
        let Some(filter) = &self.access.filter else {
            return Ok(true);
        };
        let table = &*filter.table;
        let decoder = Decoder::once(&self.filter_decoder, table, || filter.positions.clone())?;
        let mut values = vec![Value::Null; table.columns.len()];
        let decoded = decoder.decode(table, key, row, &mut values);
        decoded.ok_or_else(|| corrupt(table, key))?;
        Ok(filter.admits(&values)?)
    }

    /// Returns true if an encoded row has expired. A damaged row has not, so that decoding it
    /// reports the damage.
    pub fn has_expired(&self, row: &[u8]) -> bool {
        self.oldest
            .is_some_and(|oldest| matches!(row::written_at(row), Ok(Some(at)) if at < oldest))
    }

    /// Returns true if this reader would return a row that another one has read.
    pub fn sees(&self, row: &StoredRow) -> Result<bool> {
        self.is_visible(self.access.reason, &row.key, &row.row)
    }

    /// Returns the visible row with this primary or unique key.
    pub fn get(&self, read: &dyn Read, key: &[u8]) -> Result<Option<StoredRow>> {
        let pair = read.get(key)?.map(|stored| (key.to_vec(), stored));
        pair.map_or(Ok(None), |pair| self.row(read, pair))
    }

    /// Returns false for a row that a query has found, but that the policies for this reader's
    /// statement do not admit.
    pub fn admits(&self, read: &dyn Read, key: &[u8]) -> Result<bool> {
        Ok(self.access.filter.is_none() || self.get(read, key)?.is_some())
    }

    /// Returns the row with a key that a query has found in the same snapshot.
    pub fn found(&self, read: &dyn Read, key: &[u8]) -> Result<StoredRow> {
        let stored = read.get(key)?;
        let stored = stored.ok_or_else(|| corrupt(&self.access.table, key))?;
        let row = self.row(read, (key.to_vec(), stored))?;
        Ok(row.ok_or_else(|| Error::new(ErrorCode::InternalError, "a query found a hidden row"))?)
    }

    /// Returns the row for a stored pair, which is the row or its index entry, if it is visible.
    pub fn row(&self, read: &dyn Read, pair: Pair) -> Result<Option<StoredRow>> {
        let (key, stored) = self.access.row_at(read, pair)?;
        let visible = self.visible(&key, &stored)?;
        Ok(visible.map(|row| self.stored_row(row)).transpose()?)
    }

    /// Returns the first visible rows of a range.
    pub(crate) fn chunk(
        &self,
        read: &dyn Read,
        range: &KeyRange,
        size: ChunkSize,
    ) -> Result<Chunk> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for pair in read.scan(range, Direction::Forward) {
            let (key, stored) = pair?;
            if rows.len() == size.rows || bytes >= size.bytes {
                let next = Some(key);
                return Ok(Chunk { rows, next });
            }
            bytes += stored.len();
            rows.extend(self.row(read, (key, stored))?);
        }
        Ok(Chunk { rows, next: None })
    }

    /// Returns true if a row has this primary or unique key, even if the caller cannot see it.
    pub fn is_taken(&self, read: &dyn Read, key: &[u8]) -> Result<bool> {
        Ok(match self.access.table.ttl_seconds {
            None => read.lookup(key)?.is_some(),
            Some(_) => matches!(self.holder(read, key)?, Some((_, true))),
        })
    }

    /// Returns the expired row that must be removed before another one can have this key.
    pub fn expired(&self, read: &dyn Read, key: &[u8]) -> Result<Option<StoredRow>> {
        match self.holder(read, key)? {
            Some(((key, stored), false)) => Ok(Some(self.stored_row(Visible(&key, &stored))?)),
            _ => Ok(None),
        }
    }

    /// Returns the encoded row with this primary or unique key, and true if it keeps the key.
    fn holder(&self, read: &dyn Read, key: &[u8]) -> Result<Option<(Pair, bool)>> {
        let Some(stored) = read.get(key)? else {
            return Ok(None);
        };
        let (key, stored) = self.access.row_at(read, (key.to_vec(), stored))?;
        let row = stored.get(Version::LEN..).unwrap_or_default();
        let is_kept = self.is_visible(Some(SystemReason::UniqueKey), &key, row)?;
        Ok(Some(((key, stored), is_kept)))
    }

    /// Admits a stored row, or a row of a change, for decoding if it is visible.
    pub(crate) fn visible<'a>(
        &self,
        key: &'a [u8],
        stored: &'a [u8],
    ) -> Result<Option<Visible<'a>>> {
        let row = stored.get(Version::LEN..).unwrap_or_default();
        let is_visible = self.is_visible(self.access.reason, key, row)?;
        Ok(is_visible.then_some(Visible(key, stored)))
    }

    /// Returns a reader that decodes only the columns at these positions. The others are NULL.
    pub(crate) fn only(self, positions: Vec<usize>) -> storage::Result<Self> {
        let decoder = Decoder::new(&self.access.table, positions)?;
        Ok(self.with_decoder(Arc::new(decoder)))
    }

    /// Same as [`RowReader::only`], with a decoder for the same version of the table.
    pub(crate) fn with_decoder(self, decoder: Arc<Decoder>) -> Self {
        RowReader {
            decoder: decoder.into(),
            ..self
        }
    }

    fn stored_row(&self, row: Visible<'_>) -> storage::Result<StoredRow> {
        let (version, values) = self.values(&row)?;
        Ok(StoredRow {
            key: row.0.to_vec(),
            version,
            row: row.1[Version::LEN..].to_vec(),
            values,
        })
    }

    /// Returns the version of a row, and its values in the order of the table's columns.
    pub(crate) fn values(&self, row: &Visible<'_>) -> storage::Result<(Version, Vec<Value>)> {
        let mut values = vec![Value::Null; self.access.table.columns.len()];
        Ok((self.decode(row, &mut values)?, values))
    }

    /// Same as [`RowReader::values`], but replaces the values of an earlier row.
    pub(crate) fn decode(&self, row: &Visible<'_>, into: &mut [Value]) -> storage::Result<Version> {
        let table: &Table = &self.access.table;
        let decoder = Decoder::once(&self.decoder, table, || (0..table.columns.len()).collect())?;
        let version = Version::split(row.1).and_then(|(version, fields)| {
            decoder.decode(table, row.0, fields, into).map(|()| version)
        });
        version.ok_or_else(|| corrupt(table, row.0))
    }
}

/// Decodes some columns of rows.
pub(crate) struct Decoder {
    /// Ids of the columns, in ascending order.
    ids: Vec<ColumnId>,
    /// For each id, the position of the column, and its value in rows that are older than it.
    columns: Vec<(usize, Value)>,
}

impl Decoder {
    /// Returns the decoder for the columns at these positions.
    pub(crate) fn new(table: &Table, mut positions: Vec<usize>) -> storage::Result<Decoder> {
        positions.sort_unstable_by_key(|at| table.columns[*at].id);
        positions.dedup();
        let column = |at: &usize| missing_value(&table.columns[*at]).map(|value| (*at, value));
        let columns: Result<Vec<_>, _> = positions.iter().map(column).collect();
        Ok(Decoder {
            ids: positions.iter().map(|at| table.columns[*at].id).collect(),
            columns: columns.map_err(|e| storage::Error::Corrupt {
                what: format!("definition of {}: {e}", table.qualified_name()),
            })?,
        })
    }

    /// Returns the decoder in `place`, which is created when it is first needed.
    fn once<'d>(
        place: &'d OnceLock<Arc<Decoder>>,
        table: &Table,
        positions: impl FnOnce() -> Vec<usize>,
    ) -> storage::Result<&'d Decoder> {
        if let Some(decoder) = place.get() {
            return Ok(decoder);
        }
        let new = Decoder::new(table, positions())?;
        Ok(place.get_or_init(|| Arc::new(new)))
    }

    /// Decodes a row without its version. Returns `None` if it is damaged.
    fn decode(&self, table: &Table, key: &[u8], fields: &[u8], values: &mut [Value]) -> Option<()> {
        for (at, missing) in &self.columns {
            values[*at] = match is_from_key(&table.columns[*at]) {
                true => Value::Bytes(rows::split_row(key).ok()?.2.to_vec()),
                false => missing.clone(),
            };
        }
        let mut has_labels = true;
        let decoded = row::decode_columns(fields, &self.ids, |at, mut value| {
            let at = self.columns[at].0;
            has_labels &= add_label(table.columns[at].enum_type.as_ref(), &mut value);
            values[at] = value;
        });
        (decoded.is_ok() && has_labels).then_some(())
    }
}

/// Returns the value of a column in rows that are older than the column.
fn missing_value(column: &Column) -> Result<Value, MalformedRow> {
    let Some(field) = &column.missing else {
        return Ok(Value::Null);
    };
    let (_, mut value) = row::decode_field(field)?;
    let has_label = add_label(column.enum_type.as_ref(), &mut value);
    has_label.then_some(value).ok_or(MalformedRow)
}
