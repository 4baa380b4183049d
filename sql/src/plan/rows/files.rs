//! References from rows to files.
//!
//! A file belongs to a table and, in USER and STREAM tables, to one owner. A user who can read the
//! rows can therefore also read their files. Such a user can copy a row to another table, to which
//! the file then belongs too. The first row that refers to an upload creates the file's record, in
//! the same commit. Later rows expect that the record has not changed. The record also says whether
//! the file is about to be removed.
//!
//! A user whom the policies of a table bind needs a visible row that contains the file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use sql_catalog::catalog::{corrupt, versioned};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_catalog::uploads;
use sql_query::owner;
use storage::keys::catalog as keys;
use storage::{Direction, KeyRange, Read, Snapshot};
use types::file::{FileId, FileRecord, FileReference};
use types::grant::Privilege;
use types::ids::{TableId, Version};
use types::schema::{Role, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::changes::RowChange;
use crate::limits::FILE_COPIES_MAX;
use crate::plan::context::{Context, Planner, invalid, may_act_as};
use crate::plan::draft::Draft;

/// A stored file that a row gets, and that the caller may use only if a visible row contains it.
struct Copied {
    reference: FileReference,
    /// The tables that the file belongs to. Their policies bind the caller.
    tables: Vec<Arc<Table>>,
}

/// Checks the files that changed rows of `owner` refer to, and adds the records of new files.
///
/// # Errors
/// `INVALID_INPUT` if a row refers to a file that does not exist or belongs to other rows, or if a
/// new file is stored in a column of another type. `DEADLINE_EXCEEDED` if the upload took too long.
pub(super) fn refer(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    owner: Option<&str>,
    changes: &[RowChange],
) -> Result<()> {
    let uploads = context.session.uploads;
    let mut types = table.columns.iter().map(|column| column.data_type);
    if uploads.is_none() && !types.any(|data_type| data_type == DataType::File) {
        return Ok(());
    }
    let mut copied = BTreeMap::new();
    for change in changes {
        let before = match change {
            RowChange::Update { before, .. } => before.values.as_slice(),
            _ => &[],
        };
        for (at, value) in change.after().unwrap_or_default().iter().enumerate() {
            match value {
                Value::File(cell) if before.get(at) != Some(value) => {
                    let file = refer_to(context, draft, table, owner, cell)?;
                    // A row may move its own file to another column or key.
                    let origin = change.origin();
                    if !origin.is_some_and(|row| row.values.contains(value)) {
                        copied.extend(file);
                    }
                }
                Value::Text(text) | Value::Json(text)
                    if uploads.is_some_and(|uploads| uploads.has_cell(text)) =>
                {
                    let column = &table.columns[at];
                    let message = format!(
                        "a file can only be stored in a column of type FILE, and column \"{}\" has \
                         type {}",
                        column.name, column.data_type
                    );
                    return Err(invalid(message).into());
                }
                _ => {}
            }
        }
    }
    require_visible(context, &copied)
}

/// Checks that each file is in a row that the caller may select.
fn require_visible(context: &Context<'_>, copied: &BTreeMap<FileId, Copied>) -> Result<()> {
    let mut hidden: BTreeSet<FileId> = copied.keys().copied().collect();
    let tables = copied.values().flat_map(|file| &file.tables);
    let tables: BTreeMap<TableId, _> = tables.map(|table| (table.id, table)).collect();
    for table in tables.into_values() {
        if !hidden.is_empty() {
            let read: Arc<dyn Snapshot> =
                Arc::new(Unexpected(Reason::Rights, Arc::clone(&context.read)));
            let engine = &context.planner.engine;
            hidden = engine.hidden_files(&read, &context.session, table, hidden)?;
        }
    }
    match hidden.first().and_then(|id| copied.get(id)) {
        Some(file) => Err(no_file(&file.reference).into()),
        None => Ok(()),
    }
}

/// Lets a row refer to a file. Returns the file if that also needs [`require_visible`].
fn refer_to(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    owner: Option<&str>,
    cell: &str,
) -> Result<Option<(FileId, Copied)>> {
    // The parser also accepts an array, in which constraints would find no fields.
    let reference = FileReference::parse(cell).filter(|_| cell.trim_start().starts_with('{'));
    let Some((reference, id)) = reference.and_then(|file| file.file_id().map(|id| (file, id)))
    else {
        let message = "invalid value for type file: upload a file with FILE('name')";
        return Err(invalid(message).into());
    };
    let key = keys::file(id);
    let uploaded = context.session.uploads.and_then(|files| files.record(id));
    if uploaded.is_some_and(|record| record.reference(id) != reference) {
        let message = format!("the cell of file {id} was changed; store FILE('name') as it is");
        return Err(invalid(message).into());
    }
    // Another row of this statement may refer to the same new file.
    let is_changed = draft.changes(&key);
    if let Some(stored) = context.snapshot().get(&key)? {
        let (version, mut record) = decode(&key, &stored)?;
        let belongs = record.tables().any(|id| id == table.id);
        let is_own = belongs && (uploaded.is_some() || !context.permissions().is_bound(table)?);
        let tables = match is_own {
            true => None,
            false => binding_tables(context, &record)?,
        };
        let is_usable = (belongs || tables.as_ref().is_none_or(|tables| !tables.is_empty()))
            && record.owner.as_deref() == owner
            && !record.unused
            && !is_of_dropped_user(context.snapshot(), version, &record)?
            && record.reference(id) == reference;
        if !is_usable {
            return Err(no_file(&reference).into());
        }
        if !belongs && !is_changed {
            if record.copied_to.len() >= FILE_COPIES_MAX {
                let message = format!(
                    "file {id} was copied to {FILE_COPIES_MAX} tables already; upload it again"
                );
                return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
            }
            record.copied_to.push(table.id);
            draft.put(key, record.encode_to_vec());
        }
        return Ok(tables.map(|tables| (id, Copied { reference, tables })));
    }
    if is_changed {
        return Ok(None);
    }
    let uploaded = uploaded.ok_or_else(|| no_file(&reference))?;
    let Some(open) = uploads::expect_open(context.snapshot(), id.period)? else {
        let message = "the upload took too long; send it again";
        return Err(Error::new(ErrorCode::DeadlineExceeded, message).into());
    };
    draft.expect([open]);
    let record = FileRecord {
        table_id: table.id,
        owner: owner.map(str::to_owned),
        ..uploaded.clone()
    };
    draft.put_new(key, record.encode_to_vec());
    Ok(None)
}

/// Returns the tables of a file that the caller may read as far as their policies allow. Returns
/// `None` if the caller may read all rows of one.
fn binding_tables(context: &Context<'_>, file: &FileRecord) -> Result<Option<Vec<Arc<Table>>>> {
    let (permissions, mut tables) = (context.permissions(), Vec::new());
    for id in file.tables() {
        if let Some(table) = context
            .catalog()
            .table_by_id(&context.unexpected(Reason::Rights), id)?
            && permissions.has_on_tables(&table.record, &[Privilege::Select])?
        {
            if !permissions.is_bound(&table.record)? {
                return Ok(None);
            }
            tables.push(table.record);
        }
    }
    Ok(Some(tables))
}

impl Planner {
    /// Returns the record of a file that belongs to a table. The session must be allowed to read
    /// the rows of its effective user in this table. If policies bind the user who logged in, they
    /// must admit a row with the file. Workers are exempt, because a message can outlive its row.
    ///
    /// # Errors
    /// `NOT_FOUND` if there is no such table, or no such file for these rows. `FORBIDDEN` if the
    /// session may not read them. `INVALID_INPUT` if the session acts as another user and the rows
    /// of the table have no owner.
    pub fn readable_file(
        &self,
        state: &Arc<dyn Snapshot>,
        session: &Session<'_>,
        (namespace, table): (&str, &str),
        id: FileId,
    ) -> Result<FileRecord> {
        let not_found = |message: String| Error::new(ErrorCode::NotFound, message);
        let (read, key): (&dyn Read, _) = (&**state, keys::file(id));
        let file = read
            .get(&key)?
            .map(|stored| decode(&key, &stored))
            .transpose()?;
        let found = self.engine.catalog().table(read, namespace, table)?;
        let mut found = found.map(|found| found.record);
        let tables: Vec<TableId> = file.iter().flat_map(|(_, file)| file.tables()).collect();
        if found
            .as_ref()
            .is_none_or(|found| !tables.contains(&found.id))
        {
            for id in &tables {
                if let Some(renamed) = self.once_named(read, session, *id, (namespace, table))? {
                    found = Some(renamed);
                }
            }
        }
        let Some(table) = &found else {
            return Err(not_found(format!("table {namespace}.{table} does not exist")).into());
        };
        if session.effective_user != session.user && !table.kind.has_owner() {
            let message = format!(
                "user_id is only for USER and STREAM tables; {} is {}",
                table.qualified_name(),
                table.kind.as_str()
            );
            return Err(invalid(message).into());
        }
        let forbidden = |mut error: Error| {
            error.code = ErrorCode::Forbidden;
            error
        };
        let target = session.effective_user;
        match may_act_as(self, read, session, target) {
            Err(Failure::Refused(error)) => return Err(forbidden(error).into()),
            may_act => may_act?,
        }
        let permissions = Permissions::new(read, self.engine.catalog(), session);
        match permissions.require(table, &[Privilege::Select]) {
            Err(Failure::Refused(error)) => return Err(forbidden(error).into()),
            may_read => may_read?,
        }
        if let Some((version, record)) = file
            && tables.contains(&table.id)
            && record.owner.as_deref() == owner(table, session)
        {
            let is_hidden = is_of_dropped_user(read, version, &record)?
                && !self.may_read_dropped(read, session)?;
            if !is_hidden && self.is_admitted(state, session, table, id)? {
                return Ok(record);
            }
        }
        let (name, sub, id) = (table.qualified_name(), id.sub(), id.id());
        Err(not_found(format!("table {name} has no file {sub}/{id}")).into())
    }

    /// Returns true if the caller can read the files in the messages of a dropped user. That needs
    /// the right to act as the former account, and ends when the name is used again.
    fn may_read_dropped(&self, read: &dyn Read, session: &Session<'_>) -> storage::Result<bool> {
        let (catalog, owner) = (self.engine.catalog(), session.effective_user);
        let former_role = catalog.user_settings(read, owner)?.former_role;
        Ok(former_role.is_none_or(|role| session.role.may_act_as(role))
            && catalog.user(read, owner)?.is_none())
    }

    /// Returns true if no policies bind the user who logged in, or they admit a row with the file.
    fn is_admitted(
        &self,
        state: &Arc<dyn Snapshot>,
        session: &Session<'_>,
        table: &Arc<Table>,
        id: FileId,
    ) -> Result<bool> {
        if !table.row_security || session.role > Role::User {
            return Ok(true);
        }
        let hidden = self.engine.hidden_files(state, session, table, [id].into());
        Ok(hidden?.is_empty())
    }

    /// Returns a table if it has ever had this name, which older messages still contain. Only
    /// services find a dropped table, because it has no grants any more.
    fn once_named(
        &self,
        read: &dyn Read,
        session: &Session<'_>,
        id: TableId,
        name: (&str, &str),
    ) -> storage::Result<Option<Arc<Table>>> {
        let (mut had_name, mut last) = (false, None);
        for pair in read.scan(
            &KeyRange::prefix(&keys::table_versions(id)),
            Direction::Forward,
        ) {
            let (key, stored) = pair?;
            let table: Table = serde_json::from_slice(versioned(&key, &stored)?.1)
                .map_err(|e| corrupt(&key, &e.to_string()))?;
            had_name |= (table.namespace.as_str(), table.name.as_str()) == name;
            last = Some(table);
        }
        let table = match self.engine.catalog().table_by_id(read, id)? {
            Some(current) => Some(current.record),
            None => last.filter(|_| session.role >= Role::Service).map(Arc::new),
        };
        Ok(table.filter(|_| had_name))
    }
}

/// Returns true if the owner of a file was dropped after its upload.
fn is_of_dropped_user(
    read: &dyn Read,
    version: Version,
    file: &FileRecord,
) -> storage::Result<bool> {
    let Some(key) = file.owner.as_deref().map(keys::dropped_user) else {
        return Ok(false);
    };
    let original = file
        .original_index
        .map(|index| Version { index, ordinal: 0 });
    let version = original.unwrap_or(version);
    Ok(match read.get(&key)? {
        // The mark of an unused file has replaced the version of its upload.
        Some(dropped) => file.unused || version < versioned(&key, &dropped)?.0,
        None => false,
    })
}

/// Decodes the record of a file.
fn decode(key: &[u8], stored: &[u8]) -> storage::Result<(Version, FileRecord)> {
    let (version, record) = versioned(key, stored)?;
    let record = FileRecord::decode(record).map_err(|e| corrupt(key, &e.to_string()))?;
    Ok((version, record))
}

/// Returns the error for a file that the row cannot refer to. The message is the same whether or
/// not the file exists, because it may belong to another user.
fn no_file(reference: &FileReference) -> Error {
    invalid(format!(
        "file {}/{} does not exist in this table; upload it with FILE('name')",
        reference.sub, reference.id
    ))
}
