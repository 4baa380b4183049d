//! Plans CREATE TABLE … AS and SELECT … INTO, which create a table with the result of a query.

use std::sync::Arc;

use sql_catalog::answer::{Answer, ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_functions::values::wire_types::{is_exact_json, is_plain_json};
use sql_query::Declared;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{ColumnDefinition, CreateTable, CreateTableAs};
use storage::keys::catalog as keys;
use storage::{Batch, Snapshot};
use types::limits::ROWS_PER_STATEMENT_MAX;
use types::{Error, ErrorCode, SqlState};

use super::query_sources::Sources;
use super::{tables, temporary};
use crate::plan::context::Context;
use crate::plan::draft::{Plan, check_size};
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::{RowChange, too_many_rows};
use crate::plan::rows::policies::Usage;
use crate::plan::transaction::{Transaction, overlay};
use crate::plan::writes::insert::full_row;

pub(in crate::plan) async fn plan(context: &Context<'_>, create: &CreateTableAs) -> Result<Plan> {
    let (name, is_temporary) = (&create.table.name, create.table.temporary);
    let namespace = temporary::namespace_for(context, name, is_temporary, "CREATE TABLE AS")?;
    let name_key = keys::table_name(namespace.record.id, &name.name);
    if context.snapshot().get(&name_key)?.is_some() {
        let message = format!("relation \"{}\" already exists", name.name);
        return match create.table.if_not_exists {
            true => Ok(Plan::nothing(Answer::skipped(&message))),
            false => Err(SqlState::DuplicateTable.failed(message).into()),
        };
    }
    if create.table.relayed {
        let name = &name.name;
        let message =
            format!("not supported: CREATE TABLE AS, because table \"{name}\" has durable = false");
        return Err(SqlState::Unsupported.invalid(message).into());
    }
    let engine = &context.planner.engine;
    let (read, query) = (context.for_query(), &create.query);
    let rows = engine.rows_for_table(
        read,
        query,
        &context.session,
        context.params,
        create.with_data,
    );
    let (Rows { columns, rows }, declared) = rows.await?;
    if rows.len() > ROWS_PER_STATEMENT_MAX {
        return Err(Error::new(ErrorCode::ValueTooLarge, too_many_rows()).into());
    }
    let target = QualifiedName {
        namespace: Some(namespace.record.name.clone()),
        name: name.name.clone(),
    };
    let table = CreateTable {
        columns: definitions(columns.to_vec(), &declared, &create.columns)?,
        ..create.table.clone()
    };
    let copied = Sources::of(context, query, None)?.level_of_copy(context)?;
    let created = tables::create_in(context, &table, namespace, copied)?;
    let row_count = rows.len() as u64;
    let answer = Answer::changed(
        format!("Table {target} created with {row_count} row(s)"),
        row_count,
        None,
    );
    if rows.is_empty() {
        return Ok(Plan { answer, ..created });
    }
    // Plan the INSERT on the state that contains the new table, as in a transaction that has
    // created the table before.
    let mut state = Batch::new(Arc::clone(&context.read));
    overlay(&mut state, &created, &mut 0)?;
    let after = Context {
        planner: context.planner,
        read: Arc::new(state) as Arc<dyn Snapshot>,
        session: context.session,
        params: &[],
        in_transaction: context.in_transaction,
    };
    let found = after.table(&target)?;
    let mut writer = RowWriter::new(&after, &found, &[], Usage::Merge)?;
    let all: Vec<usize> = (0..found.record.columns.len()).collect();
    let mut changes = Vec::with_capacity(rows.len());
    for row in rows {
        let values = full_row(&writer, &all, row)?;
        changes.push(RowChange::Insert { values });
    }
    writer.write(&changes)?;
    let inserted = writer.draft.into_plan(Answer::done(""))?;
    let mut transaction = Transaction::new(Arc::clone(&context.read));
    transaction.push(created)?;
    transaction.push(inserted)?;
    let (expectations, commands) = transaction.into_parts();
    check_size(&expectations, &commands)?;
    Ok(Plan {
        expectations,
        commands,
        writes: true,
        ..Plan::nothing(answer)
    })
}

/// Returns the definitions of columns that can store this result. `names` contains new names for
/// the first columns.
fn definitions(
    result: Vec<ResultColumn>,
    declared: &[Declared],
    names: &[String],
) -> types::Result<Vec<ColumnDefinition>> {
    if names.len() > result.len() {
        let message = "too many column names were specified";
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    let mut columns: Vec<ColumnDefinition> = Vec::with_capacity(result.len());
    for (at, column) in result.into_iter().enumerate() {
        let has_own_name =
            is_plain_json(&column) || (is_exact_json(&column) && !declared[at].is_jsonb);
        let name = names.get(at).cloned().unwrap_or(column.name);
        if columns.iter().any(|other| other.name == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlState::DuplicateColumn.invalid(message));
        }
        columns.push(ColumnDefinition {
            name,
            data_type: column.data_type,
            is_float: column.is_float,
            is_jsonb: declared[at].is_jsonb,
            has_own_name,
            length: declared[at].length,
            second_digits: declared[at].second_digits,
            type_name: column.enum_type.map(|of| QualifiedName {
                namespace: Some(of.namespace.clone()),
                name: of.name.clone(),
            }),
            nullable: true,
            default: None,
            generated: None,
            sequence: None,
        });
    }
    Ok(columns)
}
