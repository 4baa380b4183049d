//! Runs statements that only read the catalog (SHOW NAMESPACES, SHOW TABLES, DESCRIBE and USE), and
//! statements that have no effect.

use std::sync::Arc;

use sql_catalog::answer::{Answer, ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::temporary::resolve;
use sql_catalog::work;
use sql_functions::values::cast;
use sql_query::{column_default, table_columns, table_names};
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE};
use sql_syntax::statement::{NamedObject, Statement};
use types::cell::to_text;
use types::grant::Privilege;
use types::schema::{INDEXED_EXPRESSION, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use super::accounts::remaining::refuse_role;
use super::context::{Context, failed, no_column, no_namespace, not_found};
use super::schema::{column_sequences, indexes, owner};

pub(super) fn answer(context: &Context<'_>, statement: &Statement) -> Result<Answer> {
    match statement {
        Statement::ShowNamespaces => namespaces(context),
        Statement::ShowTables { namespace } => tables(context, namespace.as_deref()),
        Statement::Describe(name) => describe(context, name),
        Statement::Use(namespace) => use_namespace(context, namespace),
        Statement::ChangeOwner(change) => owner::change(context, change),
        Statement::NoEffect(statement) => {
            for object in &statement.objects {
                work::step(1)?;
                check_exists(context, object)?;
            }
            Ok(match statement.message.is_empty() {
                true => Answer::done(statement.kind),
                false => Answer::ignored(statement.message.clone()),
            })
        }
        other => {
            let message = format!("{} is not answered from the catalog", other.kind());
            Err(Error::new(ErrorCode::InternalError, message).into())
        }
    }
}

/// Returns a table or view whose columns the caller may see.
pub(super) fn visible(context: &Context<'_>, name: &QualifiedName) -> Result<Arc<Table>> {
    let (found, permissions) = (context.relation(name)?, context.permissions());
    let record = Arc::clone(&found.record);
    if permissions.visible(vec![found])?.is_empty() {
        // Return the error of this call, because it names the missing permission.
        permissions.require(&record, &[Privilege::Select])?;
    }
    Ok(record)
}

/// Returns an error if an object does not exist.
fn check_exists(context: &Context<'_>, object: &NamedObject) -> Result<()> {
    let missing = match object {
        NamedObject::Relation(name, columns) => {
            let table = visible(context, name)?;
            let mut columns = columns.iter();
            let missing = columns.find(|column| table.column_named(column).is_none());
            missing.map(|column| no_column(&table, column))
        }
        NamedObject::Index(name) => {
            let table = indexes::table_of(context, name)?;
            table.is_none().then(|| not_found("relation", name))
        }
        NamedObject::IndexExpression(name, number) => {
            let table = indexes::table_of(context, name)?;
            let table = visible(context, &table.ok_or_else(|| not_found("relation", name))?)?;
            let index = table.indexes.iter().find(|index| index.name == name.name);
            let value = index.and_then(|index| index.columns.get(number.checked_sub(1)?));
            let message =
                format!("column number {number} of index \"{name}\" is not an expression");
            (value != Some(&INDEXED_EXPRESSION)).then(|| failed(message))
        }
        NamedObject::Sequence(name) => match column_sequences::find(context, name)? {
            Some(_) => None,
            None if context.find(name)?.is_none() => Some(not_found("relation", name)),
            None => Some(SqlState::WrongObjectType.failed(format!("\"{name}\" is not a sequence"))),
        },
        NamedObject::Namespace(name) => {
            let found = context.catalog().namespace(context.snapshot(), name)?;
            found.is_none().then(|| no_namespace(name))
        }
        NamedObject::Revoked(grantee, least) => return refuse_role(context, grantee, *least),
    };
    missing.map_or(Ok(()), |missing| Err(missing.into()))
}

fn namespaces(context: &Context<'_>) -> Result<Answer> {
    let namespaces = context.catalog().all_namespaces(context.snapshot())?;
    let mut rows: Vec<Vec<Value>> = namespaces
        .iter()
        .map(|found| {
            vec![
                text(&found.record.name),
                Value::Timestamp(found.record.created_at),
            ]
        })
        .collect();
    // The system namespace has no record.
    rows.push(vec![text(SYSTEM_NAMESPACE), Value::Null]);
    rows.sort_by_key(|row| to_text(&row[0]));
    Ok(Answer::Rows(Rows {
        columns: vec![
            ResultColumn::new("name", DataType::Text),
            ResultColumn::new("created_at", DataType::Timestamp),
        ]
        .into(),
        rows,
    }))
}

fn tables(context: &Context<'_>, namespace: Option<&str>) -> Result<Answer> {
    let own = context.session.temporary_namespace();
    let rows = match namespace.or(context.session.namespace) {
        Some(SYSTEM_NAMESPACE) => system_tables(),
        Some(name) => tables_in(context, resolve(name, own)?)?,
        None => {
            let namespaces = context.catalog().all_namespaces(context.snapshot())?;
            let tables = namespaces
                .iter()
                .map(|n| tables_in(context, &n.record.name));
            tables.collect::<Result<Vec<_>>>()?.concat()
        }
    };
    Ok(Answer::Rows(Rows {
        columns: vec![
            ResultColumn::new("namespace_id", DataType::Text),
            ResultColumn::new("table_name", DataType::Text),
            ResultColumn::new("table_type", DataType::Text),
            ResultColumn::new("created_at", DataType::Timestamp),
        ]
        .into(),
        rows,
    }))
}

fn tables_in(context: &Context<'_>, name: &str) -> Result<Vec<Vec<Value>>> {
    let namespace = context.catalog().namespace(context.snapshot(), name)?;
    let namespace = namespace.ok_or_else(|| no_namespace(name))?;
    let tables = context
        .catalog()
        .tables_in(context.snapshot(), namespace.record.id)?;
    let tables = context.permissions().visible(tables)?;
    let rows = tables.iter().map(|found| {
        let table = &found.record;
        vec![
            text(&table.namespace),
            text(&table.name),
            text(table.type_name()),
            Value::Timestamp(table.created_at),
        ]
    });
    Ok(rows.collect())
}

fn system_tables() -> Vec<Vec<Value>> {
    let row = |name| {
        vec![
            text(SYSTEM_NAMESPACE),
            text(name),
            text("SYSTEM"),
            Value::Null,
        ]
    };
    table_names().map(row).collect()
}

fn describe(context: &Context<'_>, name: &QualifiedName) -> Result<Answer> {
    let rows = match context.session.namespace_of(name)? {
        SYSTEM_NAMESPACE => system_columns(context, name)?,
        _ => {
            let table = visible(context, name)?;
            columns(&table)
        }
    };
    Ok(Answer::Rows(Rows {
        columns: vec![
            ResultColumn::new("column_name", DataType::Text),
            ResultColumn::new("data_type", DataType::Text),
            ResultColumn::new("is_nullable", DataType::Boolean),
            ResultColumn::new("is_primary_key", DataType::Boolean),
            ResultColumn::new("column_default", DataType::Text),
        ]
        .into(),
        rows,
    }))
}

fn system_columns(context: &Context<'_>, name: &QualifiedName) -> Result<Vec<Vec<Value>>> {
    let columns = table_columns(&name.name, &context.session)?;
    let columns = columns.ok_or_else(|| not_found("relation", name))?;
    let rows = columns.iter().map(|(name, data_type)| {
        vec![
            text(name),
            text(&data_type.to_string()),
            Value::Boolean(true),
            Value::Boolean(false),
            Value::Null,
        ]
    });
    Ok(rows.collect())
}

fn columns(table: &Table) -> Vec<Vec<Value>> {
    let columns = table.columns.iter().map(|column| {
        vec![
            text(&column.name),
            text(&cast::column_type(column)),
            Value::Boolean(column.nullable),
            Value::Boolean(table.primary_key.contains(&column.id)),
            column_default(column),
        ]
    });
    columns.collect()
}

fn use_namespace(context: &Context<'_>, name: &str) -> Result<Answer> {
    let name = resolve(name, context.session.temporary_namespace())?;
    let exists = name == SYSTEM_NAMESPACE
        || context
            .catalog()
            .namespace(context.snapshot(), name)?
            .is_some();
    if !exists {
        return Err(no_namespace(name).into());
    }
    Ok(Answer::done(format!("Using namespace {name}")))
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}
