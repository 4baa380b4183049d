//! Plans CREATE TABLE and DROP TABLE.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_syntax::names::check_new_dotted;
use sql_syntax::statement::{CreateTable, DropRelations};
use storage::keys::catalog as keys;
use types::ids::{ColumnId, TableId};
use types::limits::COLUMNS_MAX;
use types::schema::{AccessLevel, Column, Index, KeyComments, Namespace, Table, TableKind};
use types::{Error, ErrorCode, SqlState};

use super::columns::{check_defaults, new_column};
use super::constraints::{self, index_name};
use super::dependents::{drop_with_dependents, named};
use super::edits::Edits;
use super::foreign_keys::{add_foreign_key, referencing, wait_for_parents};
use super::{column_sequences, expressions, indexes, likes, relayed, temporary};
use crate::limits::INDEXES_MAX;
use crate::plan::accounts::default_privileges;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{AuditEntry, Draft, Plan, json, touch};
use crate::plan::user_types::type_users;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateTable) -> Result<Plan> {
    let (name, is_temporary) = (&create.name, create.temporary);
    let namespace = temporary::namespace_for(context, name, is_temporary, "CREATE TABLE")?;
    create_in(context, create, namespace, AccessLevel::Public)
}

/// Plans CREATE TABLE. The caller may create tables in the namespace. `most_open` limits the
/// default access level of a table that gets the rows of others.
pub(super) fn create_in(
    context: &Context<'_>,
    create: &CreateTable,
    namespace: Found<Namespace>,
    most_open: AccessLevel,
) -> Result<Plan> {
    check_new_dotted("table name", &create.name.name)?;
    let qualified = format!("{}.{}", namespace.record.name, create.name.name);
    let name_key = keys::table_name(namespace.record.id, &create.name.name);
    if context.snapshot().get(&name_key)?.is_some() {
        let message = format!("relation \"{}\" already exists", create.name.name);
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateTable.failed(message).into());
    }
    let name = (namespace.record.name.as_str(), create.name.name.as_str());
    if let Some(plan) = wait_for_parents(context, name, create.foreign_keys.iter())? {
        return Ok(plan);
    }
    let access = default_privileges::access_level(context, create, &namespace.record, most_open)?;
    let like_clauses = &create.likes;
    let (mut draft, mut create) = (Draft::default(), create.clone());
    let copied = likes::expand(context, &mut create)?;
    let id = temporary::table_id(context, &mut draft, namespace.record.id)?;
    column_sequences::set_defaults(context, &mut draft, &mut create, id, &namespace.record)?;
    let mut table = definition(context, &create, id, &namespace, access)?;
    let mut edits = Edits::default();
    for constraint in &create.foreign_keys {
        add_foreign_key(context, &mut edits, &mut table, constraint)?;
    }
    edits.write(&mut draft);
    touch(&mut draft, namespace);
    for index in &table.indexes {
        indexes::put_name(&mut draft, &table, index);
    }
    for index in &copied {
        indexes::add_unnamed(context, &mut draft, &mut table, index)?;
    }
    likes::copy_comments(context, like_clauses, &mut table)?;
    draft.require_support(&table);
    check_defaults(context, &table)?;
    type_users::register(context, &mut draft, &table)?;
    draft.put_new(name_key, id.to_be_bytes().to_vec());
    draft.put_new(keys::table_version(id, table.schema_version), json(&table));
    draft.put_new(keys::table(id), json(&table));
    audit(context, &mut draft, "CREATE TABLE", &table);
    Ok(draft.into_plan(Answer::done(format!("Table {qualified} created")))?)
}

fn definition(
    context: &Context<'_>,
    create: &CreateTable,
    id: u32,
    namespace: &Found<Namespace>,
    access: AccessLevel,
) -> Result<Table> {
    if create.columns.len() > COLUMNS_MAX {
        return Err(invalid(format!("a table can have at most {COLUMNS_MAX} columns")).into());
    }
    let definitions = create.columns.iter().zip(1..);
    let home = &namespace.record.name;
    let columns = definitions.map(|(definition, id)| new_column(context, definition, id, home));
    let mut columns = columns.collect::<Result<Vec<Column>>>()?;
    let key = create.primary_key.as_ref();
    let names = key.map(|key| key.columns.as_slice()).unwrap_or_default();
    let primary_key = key_columns(&columns, names, "primary key")?;
    for column in &mut columns {
        column.nullable &= !primary_key.contains(&column.id);
    }
    let mut table = Table {
        kind: create.kind,
        access,
        ttl_seconds: create.ttl_seconds,
        relayed: create.relayed,
        primary_key,
        on_commit: create.on_commit,
        ..new_table(context, id, &namespace.record, &create.name.name, columns)
    };
    key.map_or(Ok(()), |key| constraints::check_included(&table, key))?;
    let key_name = key.and_then(|key| key.name.as_deref());
    table.key_name = constraints::key_name(&table, key_name)?;
    check_options(create, &table)?;
    add_unique_indexes(context, &mut table, create)?;
    relayed::check_definition(&table)?;
    for column in &table.columns {
        expressions::compile_generated(context, &table, column)?;
    }
    for check in &create.checks {
        constraints::add_check(context, &mut table, check)?;
    }
    Ok(table)
}

/// Checks that the options of the statement fit a temporary or a permanent table.
fn check_options(create: &CreateTable, table: &Table) -> types::Result<()> {
    let has_own_options =
        create.kind.has_owner() || create.access.is_some() || create.ttl_seconds.is_some();
    let message = match table.is_temporary() {
        true if has_own_options => {
            "TYPE, ACCESS_LEVEL and TTL_SECONDS do not work on temporary tables, which belong to \
             one session"
        }
        false if table.on_commit.is_some() => "ON COMMIT can only be used on temporary tables",
        _ => return Ok(()),
    };
    Err(Error::new(ErrorCode::InvalidSql, message))
}

/// Returns the record of a new SHARED table with these columns and no keys or constraints.
pub(super) fn new_table(
    context: &Context<'_>,
    id: TableId,
    namespace: &Namespace,
    name: &str,
    columns: Vec<Column>,
) -> Table {
    Table {
        id,
        namespace_id: namespace.id,
        namespace: namespace.name.clone(),
        name: name.to_owned(),
        kind: TableKind::Shared,
        access: AccessLevel::Public,
        ttl_seconds: None,
        relayed: false,
        schema_version: 1,
        next_column_id: next_column_id(&columns),
        columns,
        primary_key: Vec::new(),
        indexes: Vec::new(),
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Vec::new(),
        routes: Vec::new(),
        created_at: context.session.now,
        key_name: None,
        storage_id: None,
        rewrite: None,
        view: None,
        on_commit: None,
        comment: None,
        key_comments: KeyComments::default(),
        row_security: false,
        policies: Vec::new(),
        triggers: Vec::new(),
        suspends_keys: false,
    }
}

/// Returns the id for the next column of a new table.
pub(super) fn next_column_id(columns: &[Column]) -> ColumnId {
    ColumnId::try_from(columns.len() + 1).unwrap_or(ColumnId::MAX)
}

/// Returns the ids of the columns in a key. `what` is the kind of constraint.
///
/// # Errors
/// `INVALID_SQL` if one does not exist, appears twice, or has a type that cannot be in a key.
pub(super) fn key_columns(
    columns: &[Column],
    names: &[String],
    what: &str,
) -> types::Result<Vec<ColumnId>> {
    let mut ids = Vec::with_capacity(names.len());
    for name in names {
        let column = columns.iter().find(|column| column.name == *name);
        let missing = || {
            SqlState::UndefinedColumn
                .invalid(format!("column \"{name}\" named in key does not exist"))
        };
        let Column { id, data_type, .. } = column.ok_or_else(missing)?;
        if !data_type.is_indexable() {
            return Err(SqlState::Unsupported.invalid(format!(
                "not supported: column \"{name}\" has type {data_type}, which a {what} constraint \
                 cannot contain"
            )));
        }
        if ids.contains(id) {
            let message = format!("column \"{name}\" appears twice in {what} constraint");
            return Err(SqlState::UndefinedColumn.invalid(message));
        }
        ids.push(*id);
    }
    Ok(ids)
}

fn add_unique_indexes(
    context: &Context<'_>,
    table: &mut Table,
    create: &CreateTable,
) -> Result<()> {
    for (constraint, id) in create.unique.iter().zip(1..) {
        let columns = key_columns(&table.columns, &constraint.columns, "unique")?;
        let nulls_not_distinct = constraint.nulls_not_distinct;
        let is_same = |index: &Index| {
            index.columns == columns && index.nulls_not_distinct == nulls_not_distinct
        };
        let is_covered = (columns == table.primary_key && !nulls_not_distinct)
            || table.indexes.iter().any(is_same);
        if is_covered && constraint.name.is_none() {
            continue;
        }
        let name = index_name(context, table, constraint)?;
        table.indexes.push(Index {
            unique: true,
            nulls_not_distinct,
            deferrable: constraint.deferrable,
            ..Index::new(id, name, columns)
        });
    }
    if table.indexes.len() > INDEXES_MAX {
        return Err(invalid(format!("a table can have at most {INDEXES_MAX} indexes")).into());
    }
    Ok(())
}

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropRelations) -> Result<Plan> {
    temporary::require_all(context, drop, "DROP TABLE")?;
    let (tables, answer) = named(context, drop, "table")?;
    if tables.is_empty() {
        return Ok(Plan::nothing(answer));
    }
    let mut draft = Draft::default();
    for table in &tables {
        if !drop.cascade {
            check_unused(context, &table.record, &tables)?;
        }
        audit(context, &mut draft, "DROP TABLE", &table.record);
    }
    let mut edits = Edits::default();
    drop_with_dependents(context, &mut edits, tables, drop.cascade)?;
    edits.write(&mut draft);
    Ok(draft.into_plan(answer)?)
}

/// Returns `SQL_EXECUTION_ERROR` if a topic has the table as its source, or if a table that is not
/// dropped with it references it.
fn check_unused(context: &Context<'_>, table: &Table, dropped: &[Found<Table>]) -> Result<()> {
    let qualified = table.qualified_name();
    if !table.routes.is_empty() {
        let message = format!(
            "cannot drop table {qualified} because {} source(s) of topics depend on it; add \
             CASCADE to drop them too",
            table.routes.len()
        );
        return Err(SqlState::DependentObjects.failed(message).into());
    }
    let is_dropped = |id: TableId| dropped.iter().any(|found| found.record.id == id);
    let children = referencing(context, table)?;
    let child = children.iter().find(|child| !is_dropped(child.record.id));
    let Some(child) = child else {
        return Ok(());
    };
    let message = format!(
        "cannot drop table {qualified} because a foreign key of table {} references it; add \
         CASCADE to drop the constraint too",
        child.record.qualified_name()
    );
    Err(SqlState::DependentObjects.failed(message).into())
}

pub(super) fn audit(context: &Context<'_>, draft: &mut Draft, action: &str, table: &Table) {
    draft.audit_relation(
        &context.session,
        table.namespace_id,
        AuditEntry {
            action,
            target: &table.qualified_name(),
            details: "",
            subject: None,
        },
    );
}
