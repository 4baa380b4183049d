//! Foreign keys in the definitions of tables.

use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::temporary::search_path;
use sql_catalog::unexpected::Reason;
use sql_functions::values::enums;
use sql_query::StoredRow;
use sql_syntax::names::{QualifiedName, full_name, quoted};
use sql_syntax::statement::ForeignKeyConstraint;
use types::ids::{ColumnId, IndexId};
use types::schema::{Column, ForeignKey, Index, ReferenceAction, Table, TableKind};
use types::value::DataType;
use types::{Error, ErrorCode, SqlState};

use super::constraints::{free_index_name, new_name};
use super::edits::Edits;
use super::indexes::{self, IndexBuilder};
use crate::limits::{FOREIGN_KEYS_MAX, INDEXES_MAX, REFERENCING_TABLES_MAX};
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs::{self, rewrite};

/// If a background job is rewriting one of the referenced tables, returns a plan that waits for the
/// job, because a row that a new reference needs may be missing afterwards. Otherwise returns
/// `None`.
pub(super) fn wait_for_parents<'c>(
    context: &Context<'_>,
    table: (&str, &str),
    constraints: impl Iterator<Item = &'c ForeignKeyConstraint>,
) -> Result<Option<Plan>> {
    for constraint in constraints {
        let parent = parent_name(context, table, constraint)?;
        if (parent.namespace.as_deref(), parent.name.as_str()) != (Some(table.0), table.1)
            && let Some(plan) = jobs::wait_for_rewrite(&context.table(&parent)?.record)
        {
            return Ok(Some(plan));
        }
    }
    Ok(None)
}

/// Returns the full name of the referenced table. `table` contains the namespace and the name of
/// the referencing table. If the session has no namespace, the one of `table` is used.
fn parent_name(
    context: &Context<'_>,
    table: (&str, &str),
    constraint: &ForeignKeyConstraint,
) -> Result<QualifiedName> {
    let parent = &constraint.parent;
    let session = Session {
        namespace: context.session.namespace.or(Some(table.0)),
        ..context.session
    };
    let (written, own) = (parent.namespace.as_deref(), session.temporary_namespace());
    let path = search_path(written, session.namespaces(), own)?;
    // If no namespace has the table, the error names the first one.
    let current = written.and(path.first().copied()).or(session.namespace);
    let mut found = current.unwrap_or(table.0);
    for namespace in path {
        let (catalog, read) = (context.catalog(), context.snapshot());
        let known = catalog.table(read, namespace, &parent.name)?;
        if known.is_some() || (namespace, parent.name.as_str()) == table {
            found = namespace;
            break;
        }
    }
    Ok(QualifiedName {
        namespace: Some(found.to_owned()),
        name: parent.name.clone(),
    })
}

/// Adds a foreign key to the definition of a table. Also adds an index if no existing index can
/// find the referencing rows, and returns it. Existing rows are neither checked nor indexed.
///
/// # Errors
/// `INVALID_SQL` if the columns do not fit a unique key of the referenced table.
pub(super) fn add_foreign_key(
    context: &Context<'_>,
    edits: &mut Edits,
    table: &mut Table,
    constraint: &ForeignKeyConstraint,
) -> Result<Option<Index>> {
    if table.foreign_keys.len() >= FOREIGN_KEYS_MAX {
        let message = format!("a table can have at most {FOREIGN_KEYS_MAX} foreign keys");
        return Err(invalid(message).into());
    }
    let child = (table.namespace.as_str(), table.name.as_str());
    let parent = parent_name(context, child, constraint)?;
    let is_self =
        parent.namespace.as_deref() == Some(table.namespace.as_str()) && parent.name == table.name;
    let parent = match is_self {
        true => Arc::new(Table::clone(table)),
        false => context.table(&parent)?.record,
    };
    table.require_durable("foreign keys")?;
    parent.require_durable("foreign keys")?;
    if parent.kind.has_owner() && !table.kind.has_owner() {
        let message = "a SHARED table cannot reference a USER table, in which every user has \
                       separate rows";
        return Err(invalid(message).into());
    }
    if parent.is_temporary() != table.is_temporary() {
        let kind = match table.is_temporary() {
            true => "temporary",
            false => "permanent",
        };
        let message = format!("constraints on {kind} tables may reference only {kind} tables");
        return Err(invalid(message).into());
    }
    if parent.ttl_seconds.is_some() {
        let message = format!(
            "table \"{}\" cannot be referenced, because its rows expire",
            parent.name
        );
        return Err(invalid(message).into());
    }
    let names = constraint.columns.join("_");
    let name = new_name(table, constraint.name.as_deref(), Some(&names), "fkey")?;
    let (parent_columns, parent_index) = referenced_key(&parent, constraint)?;
    let columns = column_ids(table, &constraint.columns)?;
    if columns.len() != parent_columns.len() {
        let message = "number of referencing and referenced columns for foreign key disagree";
        return Err(Error::new(ErrorCode::InvalidSql, message).into());
    }
    check_types(table, &parent, (&columns, &parent_columns), &name)?;
    check_actions(table, &columns, constraint)?;
    let delete_columns = delete_columns(table, &columns, constraint)?;
    let all_owners = table.kind.has_owner() && !parent.kind.has_owner();
    let (index, is_new) = index_of(context, table, &name, (&columns, all_owners))?;
    if is_self {
        if !table.referenced_by.contains(&table.id) {
            table.referenced_by.push(table.id);
        }
    } else {
        add_reference(context, edits, &parent, table)?;
    }
    table.foreign_keys.push(ForeignKey {
        name,
        columns,
        parent: parent.id,
        parent_columns,
        parent_index,
        index,
        match_full: constraint.match_full,
        on_delete: constraint.on_delete,
        delete_columns,
        on_update: constraint.on_update,
        deferrable: constraint.deferrable,
        not_valid: constraint.not_valid,
        checked_by: None,
        comment: None,
    });
    Ok(table.indexes.last().filter(|_| is_new).cloned())
}

/// Returns the referenced columns, and the unique index that they belong to. The index is `None`
/// for the primary key.
fn referenced_key(
    parent: &Table,
    constraint: &ForeignKeyConstraint,
) -> types::Result<(Vec<ColumnId>, Option<IndexId>)> {
    if constraint.parent_columns.is_empty() {
        return Ok((parent.primary_key.clone(), None));
    }
    let columns = column_ids(parent, &constraint.parent_columns)?;
    let is_key = |key: &[ColumnId]| {
        key.len() == columns.len() && key.iter().all(|column| columns.contains(column))
    };
    if is_key(&parent.primary_key) {
        return Ok((columns, None));
    }
    let mut unique = parent
        .indexes
        .iter()
        .filter(|i| i.unique && i.is_complete() && i.is_plain());
    let mut is_deferrable = false;
    let found = unique.find(|index| {
        let is_wanted = is_key(&index.columns);
        is_deferrable |= is_wanted && index.deferrable;
        is_wanted && !index.deferrable
    });
    let problem = match found {
        Some(index) => return Ok((columns, Some(index.id))),
        None if is_deferrable => "cannot use a deferrable unique constraint for",
        None => "there is no unique constraint matching given keys for",
    };
    let message = format!("{problem} referenced table \"{}\"", parent.name);
    Err(Error::new(ErrorCode::InvalidSql, message))
}

fn column_ids(table: &Table, names: &[String]) -> types::Result<Vec<ColumnId>> {
    let id = |name: &String| {
        let column = table.column_named(name).map(|column| column.id);
        column.ok_or_else(|| {
            let message =
                format!("column \"{name}\" referenced in foreign key constraint does not exist");
            SqlState::UndefinedColumn.invalid(message)
        })
    };
    names.iter().map(id).collect()
}

/// Returns the columns that ON DELETE changes, if the constraint lists them.
fn delete_columns(
    table: &Table,
    columns: &[ColumnId],
    constraint: &ForeignKeyConstraint,
) -> types::Result<Vec<ColumnId>> {
    let listed = column_ids(table, &constraint.delete_columns)?;
    let mut names = listed.iter().zip(&constraint.delete_columns);
    if let Some((_, name)) = names.find(|(id, _)| !columns.contains(id)) {
        let message = format!(
            "column \"{name}\" referenced in ON DELETE SET action must be part of foreign key"
        );
        return Err(SqlState::UndefinedColumn.invalid(message));
    }
    // A column can be listed twice.
    let own = columns.iter().copied();
    Ok(own.filter(|id| listed.contains(id)).collect())
}

fn is_fraction(of: DataType) -> bool {
    matches!(
        of,
        DataType::Decimal { .. } | DataType::Numeric(_) | DataType::Float | DataType::Double
    )
}

/// Checks that equal values of both columns are encoded as equal keys.
fn check_types(
    table: &Table,
    parent: &Table,
    (columns, parent_columns): (&[ColumnId], &[ColumnId]),
    constraint: &str,
) -> types::Result<()> {
    for (column, other) in columns.iter().zip(parent_columns) {
        let (Some(column), Some(other)) = (table.column(*column), parent.column(*other)) else {
            continue;
        };
        let (from, to) = (column.data_type, other.data_type);
        let is_same = from == to && enums::id_of(column) == enums::id_of(other);
        let is_comparable = is_same || from.is_whole() && to.is_whole();
        if !is_comparable && from.is_whole() && is_fraction(to) {
            let message = format!(
                "not supported: a foreign key from an integer to type {}; give column \"{}\" this \
                 type",
                enums::type_name(other),
                column.name
            );
            return Err(SqlState::Unsupported.invalid(message));
        }
        if !is_comparable {
            let message = format!(
                "foreign key constraint \"{constraint}\" cannot be implemented: key columns \
                 \"{}\" and \"{}\" are of incompatible types: {} and {}",
                column.name,
                other.name,
                enums::type_name(column),
                enums::type_name(other)
            );
            return Err(Error::new(ErrorCode::InvalidSql, message));
        }
    }
    Ok(())
}

/// Refuses actions that would set a generated column, or update a row of a STREAM table.
fn check_actions(
    table: &Table,
    columns: &[ColumnId],
    constraint: &ForeignKeyConstraint,
) -> types::Result<()> {
    use ReferenceAction::{Cascade, SetDefault, SetNull};
    let mut columns = columns.iter().filter_map(|id| table.column(*id));
    let reason = if columns.any(|column| column.generated.is_some()) {
        "constraint containing generated column"
    } else if table.kind == TableKind::Stream {
        "of a STREAM table, whose rows cannot be updated"
    } else {
        return Ok(());
    };
    let action = if matches!(constraint.on_delete, SetNull | SetDefault) {
        "DELETE"
    } else if matches!(constraint.on_update, SetNull | SetDefault | Cascade) {
        "UPDATE"
    } else {
        return Ok(());
    };
    let message = format!("invalid ON {action} action for foreign key {reason}");
    Err(Error::new(ErrorCode::InvalidSql, message))
}

/// Returns the index that can find the referencing rows by these columns, and whether the index is
/// new. The index is `None` if the primary key can find them.
fn index_of(
    context: &Context<'_>,
    table: &mut Table,
    constraint: &str,
    (columns, all_owners): (&[ColumnId], bool),
) -> Result<(Option<IndexId>, bool)> {
    if !all_owners && table.primary_key.starts_with(columns) {
        return Ok((None, false));
    }
    secondary_index_of(context, table, constraint, (columns, all_owners))
}

/// Same as [`index_of`], but never chooses the primary key.
fn secondary_index_of(
    context: &Context<'_>,
    table: &mut Table,
    constraint: &str,
    (columns, all_owners): (&[ColumnId], bool),
) -> Result<(Option<IndexId>, bool)> {
    let fits = |index: &&Index| {
        let is_usable = index.is_complete() && index.is_plain();
        index.columns == columns && index.all_owners == all_owners && is_usable
    };
    if let Some(index) = table.indexes.iter().find(fits) {
        return Ok((Some(index.id), false));
    }
    if table.indexes.len() >= INDEXES_MAX {
        let message = format!("a table can have at most {INDEXES_MAX} indexes");
        return Err(invalid(message).into());
    }
    let id = table.indexes.iter().map(|i| i.id).max().unwrap_or(0) + 1;
    let name = free_index_name(context, table, |number| match number {
        0 => constraint.to_owned(),
        _ => format!("{constraint}{number}"),
    })?;
    table.indexes.push(Index {
        all_owners,
        ..Index::new(id, name, columns.to_vec())
    });
    Ok((Some(id), true))
}

/// Adds the referencing table to the record of the referenced table.
fn add_reference(
    context: &Context<'_>,
    edits: &mut Edits,
    parent: &Arc<Table>,
    table: &Table,
) -> Result<()> {
    let Some(edited) = edits.table(context, parent.id)? else {
        return Ok(());
    };
    if edited.referenced_by.contains(&table.id) {
        return Ok(());
    }
    if edited.referenced_by.len() >= REFERENCING_TABLES_MAX {
        // Remove the tables that no longer have a foreign key to this table.
        let children = referencing(context, edited)?;
        edited.referenced_by = children.iter().map(|child| child.record.id).collect();
    }
    if edited.referenced_by.len() >= REFERENCING_TABLES_MAX {
        let message =
            format!("at most {REFERENCING_TABLES_MAX} tables can reference the same table");
        return Err(invalid(message).into());
    }
    edited.referenced_by.push(table.id);
    Ok(())
}

/// Returns the tables that have a foreign key to this one, after a [search](Reason::Search).
pub(in crate::plan) fn referencing(
    context: &Context<'_>,
    table: &Table,
) -> Result<Vec<Found<Table>>> {
    let mut children = Vec::with_capacity(table.referenced_by.len());
    let read = context.unexpected(Reason::Search);
    for id in &table.referenced_by {
        let child = context.catalog().table_by_id(&read, *id)?;
        let references = |child: &Found<Table>| {
            let mut keys = child.record.foreign_keys.iter();
            keys.any(|key| key.parent == table.id)
        };
        children.extend(child.filter(references));
    }
    Ok(children)
}

/// Updates the foreign keys in other tables that reference the retyped columns, because these
/// columns get new ids. Returns true if it has updated any.
pub(in crate::plan) fn follow_types(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    retyped: &[(ColumnId, Column)],
) -> Result<bool> {
    let mut is_used = false;
    for child in referencing(context, table)? {
        if child.record.id == table.id {
            // The table's own definition already has the new ids.
            continue;
        }
        let mut after = Table::clone(&child.record);
        let keys = after.foreign_keys.iter_mut();
        for key in keys.filter(|key| key.parent == table.id) {
            rewrite::renumber(&mut key.parent_columns, retyped);
        }
        if after != *child.record {
            is_used = true;
            draft.put(child.key, json(&after));
        }
    }
    Ok(is_used)
}

/// Gives another index to the foreign keys that use `dropped` to find their rows. PostgreSQL's
/// foreign keys need no index, so they must not keep a UNIQUE constraint from being dropped.
/// Returns true if this adds an index, which the caller must pass to [`fill_index`].
pub(super) fn replace_index(
    context: &Context<'_>,
    table: &mut Table,
    dropped: &Index,
) -> Result<bool> {
    let uses = |key: &ForeignKey| key.index == Some(dropped.id);
    let user = table.foreign_keys.iter().find(|key| uses(key));
    let Some(name) = user.filter(|_| dropped.unique).map(|key| key.name.clone()) else {
        return Ok(false);
    };
    let (mut id, is_new) = index_of(context, table, &name, (&dropped.columns, false))?;
    if let Some(new) = table.indexes.last_mut().filter(|_| is_new) {
        // Keys that reference the dropped index must not seem to reference the new one.
        new.id = new.id.max(dropped.id + 1);
        id = Some(new.id);
    }
    for key in table.foreign_keys.iter_mut().filter(|key| uses(key)) {
        key.index = id;
    }
    Ok(is_new)
}

/// Gives an index to the foreign keys that find their rows with the primary key, and cannot do so
/// with `new_key`. Returns the indexes that it has added, without their entries.
pub(super) fn replace_primary_key(
    context: &Context<'_>,
    table: &mut Table,
    new_key: &[ColumnId],
) -> Result<Vec<Index>> {
    let known = table.indexes.len();
    for (at, key) in table.foreign_keys.clone().iter().enumerate() {
        if key.index.is_none() && !new_key.starts_with(&key.columns) {
            let (id, _) = secondary_index_of(context, table, &key.name, (&key.columns, false))?;
            table.foreign_keys[at].index = id;
        }
    }
    Ok(table.indexes[known..].to_vec())
}

/// Returns the name of a foreign key that has a column of the table at one of its ends.
pub(in crate::plan) fn key_of_column(
    context: &Context<'_>,
    table: &Table,
    column: ColumnId,
) -> Result<Option<String>> {
    let references =
        |key: &ForeignKey| key.parent == table.id && key.parent_columns.contains(&column);
    let mut own = table.foreign_keys.iter();
    let own = own.find(|key| key.columns.contains(&column) || references(key));
    let children = referencing(context, table)?;
    // The statement may have changed the table's own foreign keys.
    let others = children.iter().filter(|child| child.record.id != table.id);
    let mut others = others.flat_map(|child| &child.record.foreign_keys);
    let found = own.or_else(|| others.find(|key| references(key)));
    Ok(found.map(|key| key.name.clone()))
}

/// Returns the position of each text column that gets another type and that a foreign key uses,
/// with the name of that key. The values of these columns must not change.
pub(in crate::plan) fn retyped_texts(
    context: &Context<'_>,
    table: &Table,
    retyped: &[(ColumnId, Column)],
) -> Result<Vec<(usize, String)>> {
    let mut found = Vec::new();
    for (at, column) in table.columns.iter().enumerate() {
        if column.data_type == DataType::Text && retyped.iter().any(|(id, _)| *id == column.id) {
            found.extend(key_of_column(context, table, column.id)?.map(|key| (at, key)));
        }
    }
    Ok(found)
}

/// Writes the entries of the index that [`replace_index`] has added. `rows` is `None` if the table
/// is too large to be read at once.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if `rows` is `None`, because a foreign key cannot wait for its index.
pub(super) fn fill_index(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    rows: Option<Vec<StoredRow>>,
) -> Result<()> {
    let number = table.indexes.len() - 1;
    let index = &table.indexes[number];
    let Some(rows) = rows else {
        let columns = index.columns.iter().filter_map(|id| table.column(*id));
        let columns: Vec<String> = columns.map(|column| quoted(&column.name)).collect();
        let message = format!(
            "foreign key {} uses the unique index to find rows; first run CREATE INDEX ON {} ({})",
            index.name,
            full_name(&table.namespace, &table.name),
            columns.join(", ")
        );
        return Err(failed(message).into());
    };
    indexes::put_name(draft, table, index);
    indexes::build(draft, &IndexBuilder::new(context, table, number)?, &rows)
}

/// Returns an error if a foreign key needs an index that is to be dropped.
pub(super) fn check_unused(context: &Context<'_>, table: &Table, index: &Index) -> Result<()> {
    let references =
        |key: &&ForeignKey| key.parent == table.id && key.parent_index == Some(index.id);
    let mut own = table.foreign_keys.iter();
    let own = own.find(|key| key.index == Some(index.id) || references(key));
    let mut user = own.map(|key| (key.name.clone(), table.name.clone()));
    if index.unique {
        for child in referencing(context, table)? {
            // Skip the table itself. The statement may have changed its foreign keys already, and
            // they are checked above.
            let is_other = child.record.id != table.id;
            let key = child
                .record
                .foreign_keys
                .iter()
                .find(references)
                .filter(|_| is_other);
            user = user.or_else(|| Some((key?.name.clone(), child.record.name.clone())));
        }
    }
    let Some((constraint, user)) = user else {
        return Ok(());
    };
    let message = format!(
        "cannot drop index {} because constraint {constraint} on table {user} requires it; drop \
         the constraint first",
        index.name
    );
    Err(SqlState::DependentObjects.failed(message).into())
}
