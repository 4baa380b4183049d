//! Turns changes of rows into keys, index entries, constraint checks and messages.
//!
//! Constraints apply to the result of a whole statement: `UPDATE t SET id = id + 1` is valid in any
//! order of the rows, because all ids are unique afterwards. The plan therefore first deletes the
//! keys that rows no longer have, and then puts every new row, in order.

pub(super) mod changes;
mod files;
pub(super) mod growth;
mod hidden_rows;
mod holders;
pub(super) mod index_entries;
pub(super) mod policies;
pub(super) mod references;
pub(super) mod relayed;
pub(super) mod row_rules;
mod searched;
mod stale_keys;
pub(super) mod triggers;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::{Arc, Mutex, OnceLock};

use bytes::Bytes;
use smallvec::SmallVec;
use sql_catalog::catalog::{Found, PROVISIONAL_INDEX, unchanged, versioned};
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_functions::values::assignment::assign;
use sql_functions::values::datetime;
use sql_query::{Clause, CompiledExpr, RowAccess, RowReader, StoredRow, SystemReason, owner};
use storage::Key;
use storage::keys::{catalog, rows as keys};
use types::command::{Change, Expectation, RowEvent};
use types::grant::Privilege;
use types::ids::WallTimeUs;
use types::limits::{ROW_MAX_BYTES, ROWS_PER_STATEMENT_MAX};
use types::planted::{self, Bug};
use types::schema::{Column, DefaultExpr, Role, Route, RowOp, Table};
use types::value::Value;
use types::{Error, ErrorCode, row};

use self::changes::{RowChange, check_key, key_detail, too_many_rows, unique_violation};
use self::index_entries::{IndexEntry, IndexedRow};
use self::policies::{Usage, WriteRules};
use super::accounts::purging;
use super::context::{Context, failed};
use super::draft::{Draft, Size, within_plan};
use super::prepared::Prepared;
use super::schema::columns::compile_default;
use super::schema::expressions::{compile_for_session, prepared};

/// Plans changes of the rows of one table.
pub(super) struct RowWriter<'a> {
    pub context: &'a Context<'a>,
    pub prepared: Arc<Prepared>,
    pub owner: Option<&'a str>,
    pub draft: Draft,
    /// True if a change was refused because one log entry cannot contain so many changes.
    pub is_full: bool,
    /// True if the changes only copy existing rows to other keys. References to files are then not
    /// checked again.
    pub copies_rows: bool,
    /// True if new rows get no messages, neither now nor at the time of a DELIVER AT.
    pub without_messages: bool,
    /// True if the transaction has changed the definition of the table.
    pub is_redefined: bool,
    /// True if earlier plans of the statement have removed unique index entries of its rows.
    pub has_released: bool,
    /// Reads the table for the caller or the reason for which it is written.
    pub reader: RowReader,
    /// The DELIVER AT of the routes whose expressions depend on the time, by their positions. Each
    /// is compiled when it is first needed.
    pub times: Mutex<BTreeMap<usize, CompiledExpr>>,
    pub triggers: triggers::TriggerState,
    /// The policies that bind the caller.
    policies: Option<WriteRules>,
    /// True if the rows have an owner with an account.
    has_account: bool,
    size: Size,
    /// The compiled default of each column whose default is an expression. They are compiled when
    /// the first one is needed.
    defaults: OnceLock<Vec<Option<CompiledExpr>>>,
}

/// A list with an element for each changed row. Most statements change one.
type PerRow<T> = SmallVec<[T; 1]>;

/// A row before the statement, with the index entries that it has.
struct OldRow<'c> {
    row: &'c StoredRow,
    entries: Vec<IndexEntry>,
}

/// The key, the bytes and the index entries of a row after the statement.
struct NewRow {
    key: Bytes,
    row: Vec<u8>,
    /// The time of its last write, if the table has a TTL.
    written_at: Option<WallTimeUs>,
    entries: Vec<IndexEntry>,
}

/// The keys of the changed rows before and after the statement.
#[derive(Default)]
struct KeySets {
    old: BTreeSet<Key>,
    new: BTreeSet<Key>,
}

impl<'a> RowWriter<'a> {
    /// Creates a writer for a table, on which the caller must have these privileges. The plan
    /// expects that the table's record and the account of the rows' owner are unchanged, so that
    /// columns, constraints, indexes and routes are still valid.
    pub fn new(
        context: &'a Context<'a>,
        table: &Found<Table>,
        privileges: &[Privilege],
        usage: Usage,
    ) -> Result<RowWriter<'a>> {
        let (read, catalog, session) = (context.snapshot(), context.catalog(), &context.session);
        let record = Arc::clone(&table.record);
        if session.is_for_all && !record.kind.has_owner() {
            let name = record.qualified_name();
            let message = format!("EXECUTE AS EVERY USER cannot write the SHARED table {name}");
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
        let mut policies = None;
        let access = RowAccess::for_caller(read, catalog, session, record, privileges, || {
            let rules = WriteRules::new(context, &table.record, privileges, usage)?;
            Ok(Arc::clone(&policies.insert(rules).found))
        })?;
        relayed::check_usage(&table.record, privileges, usage)?;
        let mut writer = RowWriter::open(context, table, access)?;
        writer.policies = policies;
        writer.enable_triggers();
        // A copy of existing rows needs no privileges. A purge changes the account of an owner.
        let sends_as_writer = !table.record.routes.is_empty() && session.role < Role::Dba;
        match writer.owner {
            _ if privileges.is_empty() => {}
            Some(owner) if !writer.has_account => purging::refuse(context, owner)?,
            None if sends_as_writer || session.is_acting => {
                purging::refuse(context, session.writer())?;
            }
            _ => {}
        }
        Ok(writer)
    }

    /// Does the same as [`RowWriter::new`] for the system, without privileges and triggers.
    pub fn unchecked(
        context: &'a Context<'a>,
        table: &Found<Table>,
        reason: SystemReason,
    ) -> Result<RowWriter<'a>> {
        let owner = owner(&table.record, &context.session);
        let access = RowAccess::for_system(reason, Arc::clone(&table.record), owner);
        RowWriter::open(context, table, access)
    }

    fn open(context: &'a Context<'a>, table: &Found<Table>, access: RowAccess) -> Result<Self> {
        let prepared = prepared(context, table)?;
        let mut draft = Draft::default();
        draft.expect_unchanged(table);
        let owner = owner(&table.record, &context.session);
        let has_account = match owner {
            Some(owner) => expect_same_account(context, &mut draft, owner)?,
            None => false,
        };
        Ok(RowWriter {
            context,
            prepared,
            owner,
            draft,
            is_full: false,
            copies_rows: false,
            without_messages: false,
            has_released: false,
            is_redefined: table.version.index == PROVISIONAL_INDEX,
            // An INSERT into a table in memory reads none of its rows.
            reader: match table.record.is_relayed() {
                true => access.with_expired(),
                false => access.reader(context.snapshot())?,
            },
            times: Mutex::default(),
            triggers: triggers::TriggerState::default(),
            policies: None,
            has_account,
            size: Size::default(),
            defaults: OnceLock::new(),
        })
    }

    // ---- One row -----------------------------------------------------------------------------

    /// Returns the key of a row.
    pub fn key(&self, values: &[Value]) -> types::Result<Key> {
        let primary_key = self.prepared.primary_key.iter().map(|at| &values[*at]);
        let key = keys::row(self.prepared.table.storage_id(), self.owner, primary_key);
        check_key(&key)?;
        Ok(key)
    }

    /// Returns the key of a row after a change. In a table without a primary key, a new row gets a
    /// row id, which it keeps.
    fn key_after(&self, change: &RowChange, values: &[Value]) -> Result<Key> {
        if self.prepared.table.has_primary_key() {
            return Ok(self.key(values)?);
        }
        if let RowChange::Update { before, .. } = change {
            return Ok(before.key[..].into());
        }
        let entropy = &self.context.planner.inject.entropy;
        loop {
            // Row ids ascend, so that a scan returns rows in the order of their insertion. Try
            // again if the id is in use, which is possible only if the clock was set back before
            // this node started.
            let id = Value::BigInt(entropy.snowflake_id(self.context.session.now));
            let key = keys::row(self.prepared.table.storage_id(), self.owner, [&id]);
            if self.context.snapshot().get(&key)?.is_none() {
                return Ok(key);
            }
        }
    }

    /// Returns the keys of a row in unique indexes, each with the position of the index.
    pub fn unique_keys(&self, values: &[Value], key: &[u8]) -> types::Result<Vec<(usize, Key)>> {
        let entries = self.prepared.entries(&[self.indexed(values, key)])?;
        let entries = entries.into_iter().flatten();
        Ok(entries
            .filter(|e| e.is_unique)
            .map(|e| (e.index, e.key.into()))
            .collect())
    }

    pub fn indexed<'r>(&'r self, values: &'r [Value], key: &'r [u8]) -> IndexedRow<'r> {
        let owner = self.owner;
        IndexedRow { owner, values, key }
    }

    /// Returns the part of a row's key after the table and the owner: the primary key or the row
    /// id.
    pub fn encoded_primary_key<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        let prefix = keys::owner_prefix(self.prepared.table.storage_id(), self.owner);
        key.get(prefix.len()..).unwrap_or_default()
    }

    /// Encodes a row. `written_at` is the time of its last write, if the table has a TTL.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if it is longer than [`ROW_MAX_BYTES`].
    pub fn encode(
        &self,
        values: &[Value],
        written_at: Option<WallTimeUs>,
    ) -> types::Result<Vec<u8>> {
        let table = &self.prepared.table;
        let fields = self
            .prepared
            .by_id
            .iter()
            .map(|at| (table.columns[*at].id, &values[*at]));
        let written_at = written_at.map(Value::Timestamp);
        let time = written_at.iter().map(|time| (row::WRITTEN_AT, time));
        let row = row::encode(table.schema_version, time.chain(fields));
        if row.len() > ROW_MAX_BYTES {
            let message = format!(
                "row of {} bytes exceeds the limit of {ROW_MAX_BYTES} bytes",
                row.len()
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        Ok(row)
    }

    /// Converts a value to the type of the column at position `at`, and checks NOT NULL.
    pub fn assign(&self, value: Value, at: usize) -> types::Result<Value> {
        let value = self.converted(value, at)?;
        self.check_null(&value, at)?;
        Ok(value)
    }

    /// Same as [`RowWriter::assign`], but does not check NOT NULL.
    pub fn converted(&self, value: Value, at: usize) -> types::Result<Value> {
        let column = &self.prepared.table.columns[at];
        let value = datetime::resolved(value, column.data_type, self.context.session.now);
        assign(value, column).map_err(|mut error| {
            error.message = format!("{} (column \"{}\")", error.message, column.name);
            error
        })
    }

    /// Returns `NOT_NULL_VIOLATION` if the value is NULL, but the column at position `at` does not
    /// take NULL.
    pub fn check_null(&self, value: &Value, at: usize) -> types::Result<()> {
        let column = &self.prepared.table.columns[at];
        match value.is_null() && !column.takes_null() {
            true => Err(self.null_in(column)),
            false => Ok(()),
        }
    }

    fn null_in(&self, column: &Column) -> Error {
        let message = format!(
            "null value in column \"{}\" of relation \"{}\" violates not-null constraint",
            column.name, self.prepared.table.name
        );
        Error::new(ErrorCode::NotNullViolation, message)
            .of_table(&self.prepared.table.name)
            .of_column(&column.name)
    }

    /// Checks a row that gets another key. Returns an error if it has NULL in a column that a
    /// background job is checking for NULL. The job misses the row if it has already passed the new
    /// key.
    fn check_moved(&self, values: &[Value]) -> types::Result<()> {
        let mut columns = self.prepared.table.columns.iter().zip(values);
        let null = columns.find(|(column, value)| column.checked_by.is_some() && value.is_null());
        match null {
            Some((column, _)) => Err(self.null_in(column)),
            None => Ok(()),
        }
    }

    /// Returns the default value of the column at position `at` for one row.
    pub fn default(&self, at: usize) -> types::Result<Value> {
        let columns = &self.prepared.table.columns;
        let column = &columns[at];
        if !matches!(column.effective_default(), Some(DefaultExpr::Expression(_))) {
            return self.prepared.default(self.context, at);
        }
        let compiled = match self.defaults.get() {
            Some(compiled) => compiled,
            None => {
                let compile = |column| compile_default(self.context, column);
                let all: Vec<_> = columns.iter().map(compile).collect::<types::Result<_>>()?;
                self.defaults.get_or_init(|| all)
            }
        };
        match &compiled[at] {
            Some(compiled) => assign(compiled.eval_row(&[])?, column),
            None => Ok(Value::Null),
        }
    }

    /// Returns `CHECK_VIOLATION` or `NOT_NULL_VIOLATION` if a row violates a CHECK constraint or a
    /// domain. `are_new` is false for copies of existing rows. These may violate a constraint that
    /// is NOT VALID or depends on the time.
    pub fn check<'v>(
        &self,
        rows: impl Iterator<Item = &'v [Value]>,
        are_new: bool,
    ) -> types::Result<()> {
        if self.prepared.checks.is_empty() {
            return Ok(());
        }
        let rows: Vec<&[Value]> = rows.collect();
        if rows.is_empty() {
            return Ok(());
        }
        let mut first: Option<(usize, &Error)> = None;
        let (table, checks) = (&self.prepared.table, self.prepared.checks.iter());
        for check in checks.filter(|check| are_new || check.is_valid) {
            let compile = |condition: &_| compile_for_session(self.context, table, condition);
            if let Some(row) = check.first_violation(&rows, compile)?
                && first.is_none_or(|(earlier, _)| row < earlier)
            {
                first = Some((row, &check.violation));
            }
        }
        match first {
            Some((_, violation)) => Err(violation.clone()),
            None => Ok(()),
        }
    }

    /// Returns an error if a policy refuses one of the rows that an upsert proposes.
    pub fn check_proposed(&self, rows: &[Vec<Value>]) -> types::Result<()> {
        let rules = self.policies.as_ref();
        rules.map_or(Ok(()), |rules| rules.check_proposed(rows))
    }

    /// Returns the error for an upsert whose conflicting row the reader does not return.
    pub fn hidden_conflict(&self) -> Error {
        match &self.policies {
            Some(rules) => rules.violation(None, Clause::Using),
            None => Error::new(ErrorCode::InternalError, "the conflicting row is missing"),
        }
    }

    fn check_policies(&mut self, changes: &[RowChange]) -> Result<()> {
        match &self.policies {
            Some(rules) => rules.check(self.context, &mut self.draft, changes),
            None => Ok(()),
        }
    }

    // ---- The whole statement ----------------------------------------------------------------

    /// Adds the changes to the draft.
    ///
    /// # Errors
    /// `CHECK_VIOLATION` if a new row violates a constraint.
    /// `UNIQUE_VIOLATION` if a new key already exists in the snapshot or occurs twice in the
    /// statement. `VALUE_TOO_LARGE` if there are too many changes. Expectations detect conflicts
    /// with concurrent writes.
    pub fn write(&mut self, changes: &[RowChange]) -> Result<()> {
        if changes.len() > ROWS_PER_STATEMENT_MAX {
            self.is_full = true;
            return Err(Error::new(ErrorCode::ValueTooLarge, too_many_rows()).into());
        }
        self.check_policies(changes)?;
        for are_new in [true, false] {
            let is_copy = |change: &RowChange| matches!(change, RowChange::Copy { .. });
            let rows = changes.iter().filter(|change| is_copy(change) != are_new);
            self.check(rows.filter_map(RowChange::after), are_new)?;
        }
        if !self.copies_rows {
            let (draft, table) = (&mut self.draft, &self.prepared.table);
            files::refer(self.context, draft, table, self.owner, changes)?;
        }
        if self.prepared.table.is_relayed() {
            return self.relay(changes);
        }
        let expired = self.expired_holders(changes)?;
        let changes: PerRow<&RowChange> = expired.iter().chain(changes).collect();
        let mut sets = KeySets::default();
        let old_rows = self.old_rows(&changes, &mut sets)?;
        let new_rows = self.new_rows(&changes, &mut sets)?;
        self.check_stale_indexes(&changes, &sets.old)?;
        self.declare_growth(&old_rows, &new_rows)?;
        let is_planned =
            |route: &Route| route.deliver_at.is_some() || route.backfilled_by.is_some();
        if self.is_redefined || self.prepared.table.routes.iter().any(is_planned) {
            self.check_for_backfills(&changes)?;
            let keys = new_rows
                .iter()
                .map(|new| new.as_ref().map(|new| &new.key[..]));
            let changes: Vec<_> = changes.iter().copied().zip(keys).collect();
            let moved = self.follow_dropped_sources(&changes)?;
            self.update_schedules(&changes, moved)?;
        }
        self.remove_old(&changes, &old_rows, &new_rows, &sets)?;
        for ((change, old_row), new_row) in changes.iter().zip(&old_rows).zip(new_rows) {
            if let Some(new_row) = new_row {
                self.put(change, old_row.as_ref(), new_row)?;
            }
        }
        Ok(())
    }

    /// Returns each row before its change. Expects that none has changed since.
    fn old_rows<'c>(
        &mut self,
        changes: &[&'c RowChange],
        sets: &mut KeySets,
    ) -> Result<PerRow<Option<OldRow<'c>>>> {
        let rows: Vec<&StoredRow> = changes
            .iter()
            .filter_map(|change| change.before())
            .collect();
        let indexed = rows.iter().map(|row| self.indexed(&row.values, &row.key));
        let entries = self.stored_entries(&indexed.collect::<Vec<_>>())?;
        let mut rows = rows.into_iter().zip(entries);
        let mut old = PerRow::with_capacity(changes.len());
        for change in changes {
            let row = change.before().and_then(|_| rows.next());
            let mut row = row.map(|(row, entries)| OldRow { row, entries });
            if let Some(OldRow { row, entries }) = &mut row {
                self.check_untouched(&row.key)?;
                self.draft.expect(unchanged(&row.key, row.version));
                for entry in std::mem::take(entries) {
                    if self.has_entry(&entry, &row.key)? {
                        sets.old.insert(entry.key[..].into());
                        entries.push(entry);
                    }
                }
                sets.old.insert(row.key[..].into());
            }
            old.push(row);
        }
        Ok(old)
    }

    /// Returns an error if an earlier part of the WITH statement has changed the row. This part did
    /// not read that change, and would undo it.
    fn check_untouched(&self, row_key: &[u8]) -> Result<()> {
        let context = self.context;
        if context.planner.part.is_none()
            || context.snapshot().get(row_key)? == context.read.get(row_key)?
        {
            return Ok(());
        }
        let table = &self.prepared.table.name;
        let message = format!(
            "the WITH statement changes a row of \"{table}\" twice; change it in one part only"
        );
        Err(failed(message).into())
    }

    /// Returns true if the row has this index entry. A row can lack its entry in a UNIQUE index if
    /// a job is still building the index, if the row had expired when the index was built, or if
    /// the statement has released it. Another row may then have an entry with the same key. The
    /// plan expects that this entry does not change, or is still absent.
    pub fn has_entry(&mut self, entry: &IndexEntry, row_key: &[u8]) -> Result<bool> {
        let may_lack = self.has_released || self.prepared.table.ttl_seconds.is_some();
        if !entry.is_unique || (!may_lack && self.is_complete(entry)) {
            return Ok(true);
        }
        let Some(stored) = self.context.snapshot().get(&entry.key)? else {
            self.draft.expect([Expectation::absent(entry.key.clone())]);
            return Ok(false);
        };
        let (version, primary_key) = versioned(&entry.key, &stored)?;
        let is_own = primary_key == self.encoded_primary_key(row_key);
        if !is_own {
            self.draft.expect(unchanged(&entry.key, version));
        }
        Ok(is_own)
    }

    /// Returns true if the entry's index contains all rows.
    fn is_complete(&self, entry: &IndexEntry) -> bool {
        self.prepared.table.indexes[entry.index].has_all_rows()
    }

    /// Returns each row after its change.
    fn new_rows(
        &mut self,
        changes: &[&RowChange],
        sets: &mut KeySets,
    ) -> Result<PerRow<Option<NewRow>>> {
        let mut rows = PerRow::with_capacity(changes.len());
        for change in changes {
            work::step(work::WRITE_STEPS)?;
            if let Some(values) = change.after() {
                rows.push((values, self.key_after(change, values)?));
            }
        }
        let indexed = rows.iter().map(|(values, key)| self.indexed(values, key));
        let entries = match self.prepared.indexes.is_empty() {
            true => Vec::new(),
            false => self
                .prepared
                .whole_entries(&indexed.collect::<PerRow<_>>())?,
        };
        let mut rows = rows
            .into_iter()
            .zip(entries.into_iter().chain(iter::repeat_with(Vec::new)));
        let mut new = PerRow::with_capacity(changes.len());
        for change in changes {
            let row = change.after().and_then(|_| rows.next());
            let row =
                row.map(|((_, key), entries)| self.new_row(change, key.into(), entries, sets));
            new.push(row.transpose()?);
        }
        Ok(new)
    }

    /// Returns the row after the change. Checks that its unique keys are free, and expects them to
    /// stay free.
    fn new_row(
        &mut self,
        change: &RowChange,
        key: Bytes,
        entries: Vec<IndexEntry>,
        sets: &mut KeySets,
    ) -> Result<NewRow> {
        let values = change.after().unwrap_or_default();
        if change.origin().is_some_and(|before| before.key != key) {
            self.check_moved(values)?;
        }
        let has_ttl = self.prepared.table.ttl_seconds.is_some();
        let written_at = match change {
            RowChange::Copy { written_at, .. } => *written_at,
            _ => has_ttl.then_some(self.context.session.now),
        };
        let row = self.encode(values, written_at)?;
        self.claim(&key, sets, None, values)?;
        for entry in entries.iter().filter(|entry| entry.is_unique) {
            self.claim(&entry.key, sets, Some(entry.index), values)?;
        }
        // Also record the keys of other indexes, so that `remove_old` does not delete an entry that
        // the row still needs.
        let shared = entries.iter().filter(|entry| !entry.is_unique);
        sets.new.extend(shared.map(|entry| entry.key[..].into()));
        let is_new = |key: &[u8]| !sets.old.contains(key);
        self.draft
            .expect(is_new(&key).then(|| Expectation::absent(key.clone())));
        let unique = entries
            .iter()
            .filter(|entry| entry.is_unique && is_new(&entry.key));
        self.draft
            .expect(unique.map(|entry| Expectation::absent(Key::from(&entry.key[..]))));
        Ok(NewRow {
            key,
            row,
            written_at,
            entries,
        })
    }

    /// Adds a unique key to the keys of the statement. `index` is the key's unique index, or `None`
    /// for the primary key. Returns `UNIQUE_VIOLATION` if another row has the key.
    fn claim(
        &self,
        key: &[u8],
        sets: &mut KeySets,
        index: Option<usize>,
        values: &[Value],
    ) -> Result<()> {
        let taken = !sets.new.insert(key.into())
            || (!sets.old.contains(key) && self.context.snapshot().lookup(key)?.is_some());
        if taken {
            return Err(self.unique_violation(index, values).into());
        }
        Ok(())
    }

    /// Returns `UNIQUE_VIOLATION` for a row with these values. `None` stands for the primary key.
    fn unique_violation(&self, index: Option<usize>, values: &[Value]) -> Error {
        let table = &self.prepared.table;
        if let Some(index) = index {
            return self.prepared.indexes[index].violation(table, index, values);
        }
        let columns = || self.prepared.primary_key.iter().copied();
        let names = columns().map(|at| table.columns[at].name.as_str());
        let key = key_detail(names, columns().map(|at| &values[at]));
        unique_violation(&table.name, &table.key_name(), &key)
    }

    /// Deletes the removed rows, with their messages, and the keys that rows no longer have.
    fn remove_old(
        &mut self,
        changes: &[&RowChange],
        old_rows: &[Option<OldRow<'_>>],
        new_rows: &[Option<NewRow>],
        sets: &KeySets,
    ) -> types::Result<()> {
        for ((change, old_row), new_row) in changes.iter().zip(old_rows).zip(new_rows) {
            let Some(old_row) = old_row else {
                continue;
            };
            let before = old_row.row;
            let stays = new_row.as_ref().is_some_and(|new| new.key == before.key)
                && change
                    .after()
                    .is_some_and(|after| self.keeps_message_key(&before.values, after));
            let is_silent = stays || matches!(change, RowChange::Expire { .. });
            let event = match is_silent {
                true => None,
                false => self.event(RowOp::Delete, &before.values, Some(before), &before.key)?,
            };
            if let Ok(Some(written_at)) = row::written_at(&before.row) {
                self.push(self.time_key(&before.key, written_at), None, None)?;
            }
            // If the statement writes another row under this key, the deletion is needed only to
            // send a message.
            if event.is_some() || !sets.new.contains(&before.key[..]) {
                self.push(before.key.clone(), None, event)?;
            }
            for entry in &old_row.entries {
                if !sets.new.contains(&entry.key[..]) {
                    self.push(entry.key.clone(), None, None)?;
                }
            }
        }
        Ok(())
    }

    fn put(
        &mut self,
        change: &RowChange,
        old_row: Option<&OldRow<'_>>,
        new_row: NewRow,
    ) -> types::Result<()> {
        let values = change.after().unwrap_or_default();
        let before = change.origin();
        let stayed = old_row.filter(|old| old.row.key == new_row.key);
        let event = match (before, stayed) {
            (_, Some(old)) if self.keeps_message_key(&old.row.values, values) => {
                // Send no message if only the time of the last write changes.
                match new_row.written_at.is_some() && self.is_unchanged(old.row, values)? {
                    true => None,
                    false => self.event(RowOp::Update, values, before, &new_row.key)?,
                }
            }
            (Some(_), _) => {
                let (arrival, update) = self.events_after_new_key(values, before, &new_row.key)?;
                if update.is_some() {
                    // A change can contain only one event, so write the row twice.
                    self.push(new_row.key.clone(), Some(new_row.row.clone()), update)?;
                }
                arrival
            }
            (None, _) if self.without_messages => None,
            (None, _) => self.event(RowOp::Insert, values, None, &new_row.key)?,
        };
        let row_key = new_row.key.clone();
        self.push(new_row.key, Some(new_row.row), event)?;
        if let Some(written_at) = new_row.written_at {
            self.push(self.time_key(&row_key, written_at), Some(Vec::new()), None)?;
        }
        for entry in new_row.entries {
            if planted::has(Bug::IndexWithoutNewRows) && !self.is_complete(&entry) {
                continue;
            }
            // A job that builds the index skips changed rows, so write their entries here.
            let is_kept =
                |old: &OldRow<'_>| old.entries.iter().any(|before| before.key == entry.key);
            let is_there = self.is_complete(&entry) && stayed.is_some_and(is_kept);
            // The key of a text's or a vector's entry does not show whether its value has changed.
            if !is_there || self.prepared.table.indexes[entry.index].is_filled {
                self.push(entry.key, Some(entry.value), None)?;
            }
        }
        Ok(())
    }

    /// Returns the key under which the time of a row's last write is stored.
    fn time_key(&self, row_key: &[u8], written_at: WallTimeUs) -> Key {
        let table = self.prepared.table.storage_id();
        let row = row_key.get(keys::table_prefix(table).len()..);
        keys::row_time(table, written_at, row.unwrap_or_default())
    }

    /// Adds a change to the draft, within the size of an envelope.
    pub fn push(
        &mut self,
        key: impl Into<Bytes>,
        after: Option<Vec<u8>>,
        event: Option<RowEvent>,
    ) -> types::Result<()> {
        let key: Bytes = key.into();
        let before_bytes = event
            .as_ref()
            .and_then(|e| e.before.as_ref())
            .map_or(0, Bytes::len);
        self.size
            .add(&key, after.as_ref().map_or(0, Vec::len) + before_bytes);
        within_plan(self.size.counted()).inspect_err(|_| self.is_full = true)?;
        self.draft.push(Change {
            key,
            after: after.map(Bytes::from),
            event,
        });
        Ok(())
    }

    /// Removes updates that do not change the row. They count as updated rows, but write nothing
    /// and send no messages. The plan expects that these rows are unchanged, because the update
    /// would otherwise be lost. In a table with a TTL these updates stay, because they postpone the
    /// time at which the row expires.
    pub fn without_unchanged(&mut self, changes: Vec<RowChange>) -> Result<Vec<RowChange>> {
        if self.prepared.table.ttl_seconds.is_some() {
            return Ok(changes);
        }
        // As in PostgreSQL, check unchanged rows too, because they may violate a constraint that is
        // NOT VALID or depends on the time.
        if self.prepared.checks.iter().any(|check| !check.is_valid) {
            self.check(changes.iter().filter_map(RowChange::after), true)?;
        }
        let is_update = |change: &RowChange| matches!(change, RowChange::Update { .. });
        if !changes.iter().any(is_update) {
            return Ok(changes);
        }
        let mut kept = Vec::with_capacity(changes.len());
        for change in changes {
            match &change {
                RowChange::Update { before, values } if self.is_unchanged(before, values)? => {
                    self.check_policies(std::slice::from_ref(&change))?;
                    self.draft.expect(unchanged(&before.key, before.version));
                }
                _ => kept.push(change),
            }
        }
        Ok(kept)
    }

    pub fn is_unchanged(&self, before: &StoredRow, values: &[Value]) -> types::Result<bool> {
        let written_at = row::written_at(&before.row).unwrap_or_default();
        Ok(Value::are_identical(&before.values, values)
            || before.row == self.encode(values, written_at)?)
    }
}

/// Expects that the account of `owner` is unchanged, or still does not exist. Returns true if it
/// exists.
fn expect_same_account(context: &Context<'_>, draft: &mut Draft, owner: &str) -> Result<bool> {
    let read = context.unexpected(Reason::Expected);
    let account = context.catalog().user(&read, owner)?;
    match &account {
        Some(account) => draft.expect_unchanged(account),
        None => draft.expect([Expectation::absent(catalog::user(owner))]),
    }
    Ok(account.is_some())
}
