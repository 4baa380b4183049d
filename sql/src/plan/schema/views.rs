//! Plans CREATE VIEW and DROP VIEW.
//!
//! The record of a view lists the tables that its query reads. CREATE VIEW writes the records of
//! these tables again without changes. A concurrent DROP TABLE, which does not know the view yet,
//! then fails to apply and is planned again.

use std::collections::BTreeMap;

use sql_catalog::answer::{Answer, ResultColumn};
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_functions::time_zone;
use sql_functions::values::composites::column_of;
use sql_functions::values::enums;
use sql_functions::values::wire_types::is_plain_json;
use sql_query::definitions::texts;
use sql_query::{Declared, params, uses_ctid};
use sql_syntax::names::{check_new, check_new_dotted};
use sql_syntax::statement::{CreateView, DropRelations};
use storage::keys::catalog as keys;
use types::ids::TableId;
use types::limits::{COLUMNS_MAX, VIEW_DEPTH_MAX};
use types::schema::{AccessLevel, Column, Table, TableKind, View, ViewSource};
use types::{Error, ErrorCode, SqlState};

use super::dependents::{drop_with_dependents, levels_above, named};
use super::edits::Edits;
use super::query_sources::Sources;
use super::tables::{audit, new_table, next_column_id};
use super::temporary;
use crate::limits::VIEW_MAX_BYTES;
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan, json, touch};
use crate::plan::jobs;
use crate::plan::user_types::type_users;
use crate::plan::writes::view_writes;

pub(in crate::plan) async fn create(context: &Context<'_>, create: &CreateView) -> Result<Plan> {
    let own_name = create.is_recursive.then_some(create.name.name.as_str());
    let sources = Sources::of(context, &create.query, own_name)?;
    if sources.has_sequence {
        let message = "not supported: a sequence in a view; use pg_sequences";
        return Err(SqlState::Unsupported.failed(message).into());
    }
    // As in PostgreSQL, a view of temporary tables is temporary too.
    let mut tables = sources.tables.iter();
    let is_temporary = create.temporary || tables.any(|table| table.record.is_temporary());
    let namespace = temporary::namespace_for(context, &create.name, is_temporary, "CREATE VIEW")?;
    let name = &create.name.name;
    check_new_dotted("view name", name)?;
    let catalog = context.catalog();
    let replaced = catalog.table(context.snapshot(), &namespace.record.name, name)?;
    if let Some(found) = &replaced {
        let exists = format!("relation \"{name}\" already exists");
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&exists)));
        }
        if !create.or_replace {
            return Err(SqlState::DuplicateTable.failed(exists).into());
        }
        if found.record.view.is_none() {
            return Err(SqlState::WrongObjectType
                .failed(format!("\"{name}\" is not a view"))
                .into());
        }
    }
    check_query(context, create)?;
    let engine = &context.planner.engine;
    let read = context.for_query();
    time_zone::begin_definition();
    let result = engine.columns_for_view(read, &create.query, &context.session);
    let columns = columns(create, result.await?)?;
    time_zone::end_definition()?;
    let mut draft = Draft::default();
    for table in &sources.tables {
        if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
            return Ok(plan);
        }
        // Do not write the record of a permanent table for a temporary view. Every user can create
        // such views, and each time all concurrent writes to the table would have to be planned
        // again.
        if !is_temporary || table.record.is_temporary() {
            draft.put(table.key.clone(), json(&*table.record));
        }
    }
    let (kind, access) = sources.visibility();
    let types = type_users::from_later_namespaces(context, &create.query)?;
    let mut view = View {
        query: create.text.clone(),
        namespace: context.session.namespace.map(str::to_owned),
        sources: sources.used,
        check_option: create.check_option,
    };
    if !sources.later.is_empty() || !types.is_empty() {
        view.query = texts::query(&view, &sources.later, &types);
    }
    // A new view has no id yet, so use 0, which no existing view has.
    let id = replaced.as_ref().map_or(0, |found| found.record.id);
    let nested = nesting(context, id, &view.sources, &mut BTreeMap::new())?;
    if nested + levels_above(context, id)? > VIEW_DEPTH_MAX {
        let message = format!("views are nested more than {VIEW_DEPTH_MAX} levels deep");
        return Err(failed(message).into());
    }
    let table = match replaced {
        Some(found) => replace(&mut draft, found, columns, view, (kind, access))?,
        None => {
            let id = temporary::table_id(context, &mut draft, namespace.record.id)?;
            let table = Table {
                kind,
                access,
                view: Some(view),
                ..new_table(context, id, &namespace.record, name, columns)
            };
            touch(&mut draft, namespace);
            draft.put_new(
                keys::table_name(table.namespace_id, name),
                id.to_be_bytes().to_vec(),
            );
            draft.put_new(keys::table_version(id, table.schema_version), json(&table));
            draft.put_new(keys::table(id), json(&table));
            table
        }
    };
    draft.require_support(&table);
    type_users::register(context, &mut draft, &table)?;
    audit(context, &mut draft, "CREATE VIEW", &table);
    let qualified = table.qualified_name();
    Ok(draft.into_plan(Answer::done(format!("View {qualified} created")))?)
}

fn check_query(context: &Context<'_>, create: &CreateView) -> types::Result<()> {
    if uses_ctid(&create.query) {
        return Err(SqlState::Unsupported.failed("not supported: ctid in a view"));
    }
    if create.check_option.is_some() {
        view_writes::check_option(context, &create.query)?;
    }
    if create.text.len() > VIEW_MAX_BYTES {
        let message = format!("the query of a view can have at most {VIEW_MAX_BYTES} bytes");
        return Err(invalid(message));
    }
    match params::highest(&*create.query)? {
        0 => Ok(()),
        number => {
            let message = format!("there is no parameter ${number}: views have none");
            Err(Error::new(ErrorCode::InvalidSql, message))
        }
    }
}

/// Returns the columns of a view whose query has this result.
fn columns(
    create: &CreateView,
    result: Vec<(ResultColumn, Declared)>,
) -> types::Result<Vec<Column>> {
    let wrong = |message: String| Err(Error::new(ErrorCode::InvalidSql, message));
    if create.columns.len() > result.len() {
        return wrong("CREATE VIEW specifies more column names than columns".to_owned());
    }
    if result.len() > COLUMNS_MAX {
        return Err(invalid(format!(
            "a view can have at most {COLUMNS_MAX} columns"
        )));
    }
    let mut columns: Vec<Column> = Vec::with_capacity(result.len());
    for (at, ((result, declared), id)) in result.into_iter().zip(1..).enumerate() {
        let has_own_name = is_plain_json(&result);
        let name = create.columns.get(at).cloned().unwrap_or(result.name);
        check_new("column name", &name)?;
        if columns.iter().any(|column| column.name == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlState::DuplicateColumn.invalid(message));
        }
        columns.push(Column {
            id,
            name,
            is_float: result.is_float,
            has_own_name,
            length: declared.length,
            second_digits: declared.second_digits,
            enum_type: result.enum_type,
            ..column_of(result.data_type)
        });
    }
    Ok(columns)
}

// ---- OR REPLACE -------------------------------------------------------------------------------

/// Replaces the query of a view. Other views that read it stay valid, because its columns stay the
/// same and new ones are added after them.
fn replace(
    draft: &mut Draft,
    found: Found<Table>,
    mut columns: Vec<Column>,
    view: View,
    (kind, access): (TableKind, AccessLevel),
) -> types::Result<Table> {
    let before = &found.record.columns;
    if columns.len() < before.len() {
        return Err(SqlState::DependentObjects.failed("cannot drop columns from view"));
    }
    for (old, new) in before.iter().zip(&mut columns) {
        new.comment.clone_from(&old.comment);
        if old.name != new.name {
            return Err(failed(format!(
                "cannot change name of view column \"{}\" to \"{}\"",
                old.name, new.name
            )));
        }
        let type_of = |column: &Column| (column.data_type, column.is_float, enums::id_of(column));
        if type_of(old) != type_of(new) {
            return Err(failed(format!(
                "cannot change data type of view column \"{}\" from {} to {}",
                old.name,
                enums::type_name(old),
                enums::type_name(new)
            )));
        }
    }
    let is_longer = columns.len() > before.len();
    let table = Table {
        kind,
        access,
        schema_version: found.record.schema_version + u32::from(is_longer),
        next_column_id: next_column_id(&columns),
        columns,
        view: Some(view),
        ..Table::clone(&found.record)
    };
    if is_longer {
        let key = keys::table_version(table.id, table.schema_version);
        draft.put_new(key, json(&table));
    }
    draft.put(found.key, json(&table));
    Ok(table)
}

/// Returns the nesting depth of the view `id` if it reads these sources. The depth of a view that
/// reads only tables is 1.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the view would read itself.
fn nesting(
    context: &Context<'_>,
    id: TableId,
    sources: &[ViewSource],
    known: &mut BTreeMap<TableId, usize>,
) -> Result<usize> {
    let mut deepest = 0;
    for source in sources {
        if source.table_id == id {
            let name = &source.name;
            let message = format!("infinite recursion detected in rules for relation \"{name}\"");
            return Err(failed(message).into());
        }
        let nested = match known.get(&source.table_id) {
            Some(nested) => *nested,
            None => {
                let catalog = context.catalog();
                let found = catalog.table_by_id(context.snapshot(), source.table_id)?;
                let nested = match found.as_ref().and_then(|found| found.record.view.as_ref()) {
                    Some(view) => nesting(context, id, &view.sources, known)?,
                    None => 0,
                };
                known.insert(source.table_id, nested);
                nested
            }
        };
        deepest = deepest.max(nested);
    }
    Ok(deepest + 1)
}

// ---- DROP VIEW --------------------------------------------------------------------------------

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropRelations) -> Result<Plan> {
    temporary::require_all(context, drop, "DROP VIEW")?;
    let (views, answer) = named(context, drop, "view")?;
    if views.is_empty() {
        return Ok(Plan::nothing(answer));
    }
    let mut draft = Draft::default();
    for view in &views {
        audit(context, &mut draft, "DROP VIEW", &view.record);
    }
    let mut edits = Edits::default();
    drop_with_dependents(context, &mut edits, views, drop.cascade)?;
    edits.write(&mut draft);
    Ok(draft.into_plan(answer)?)
}
