//! EXPLAIN of INSERT, UPDATE and DELETE: returns the table to write and the plan of the query that
//! finds the rows.

use std::sync::Arc;

use serde_json::json;
use sql_catalog::answer::{Answer, ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::permissions;
use sql_query::{Joined, params, plan_as_rows};
use sql_syntax::statement::{ExplainOptions, InsertSource, InsertValue, Statement};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::{Expr, Query, TableWithJoins};
use types::schema::Table;
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::context::Context;
use super::writes::assignments::check_kind;
use super::writes::view_writes;

/// Returns the plan of a statement without executing it. The caller needs the permission to write.
pub(super) async fn answer(
    context: &Context<'_>,
    statement: &Statement,
    options: ExplainOptions,
) -> Result<Answer> {
    let statement = &*view_writes::on_table(context, statement)?;
    let (name, change, privileges) = match statement {
        Statement::Insert(insert) => (&insert.table, "insert into", insert.privileges()),
        Statement::Update(update) => (&update.table, "update", permissions::UPDATE),
        Statement::Delete(delete) => (&delete.table, "delete from", permissions::DELETE),
        other => {
            let message = format!("EXPLAIN does not support {}", other.kind());
            return Err(Error::new(ErrorCode::InvalidSql, message).into());
        }
    };
    let table = context.target(name, change)?.record;
    if let Statement::Update(_) = statement {
        check_kind(&table)?;
    }
    context.permissions().require(&table, privileges)?;
    let query: Option<Box<Query>> = match statement {
        Statement::Insert(insert) => match &insert.source {
            InsertSource::Query(query) => Some(query.clone()),
            InsertSource::Values(_) | InsertSource::DefaultValues => None,
        },
        Statement::Update(update) => {
            let values = update
                .assignments
                .iter()
                .filter_map(|set| match &set.value {
                    InsertValue::Expr(expr) if has_subquery(expr) => Some(expr),
                    _ => None,
                });
            let alias = update.alias.as_deref();
            let selection = update.selection.as_ref();
            Some(joined(
                &table,
                alias,
                &update.from,
                selection,
                values.collect(),
            )?)
        }
        Statement::Delete(delete) => {
            let alias = delete.alias.as_deref();
            let selection = delete.selection.as_ref();
            Some(joined(&table, alias, &delete.using, selection, Vec::new())?)
        }
        _ => None,
    };
    // SET and RETURNING may use more parameters than this query.
    let count = match &query {
        Some(query) => params::highest(&**query)?.min(context.params.len()),
        None => 0,
    };
    let (engine, params) = (&context.planner.engine, &context.params[..count]);
    let read = Arc::clone(&context.read);
    if options.as_json {
        let operation = match statement {
            Statement::Insert(_) => "Insert",
            Statement::Update(_) => "Update",
            _ => "Delete",
        };
        let mut node = json!({
            "Node Type": "ModifyTable",
            "Operation": operation,
            "Schema": table.namespace,
            "Relation Name": table.name,
        });
        if let Some(query) = query {
            let found = engine.plan_as_json(read, &query, &context.session, params);
            node["Plans"] = json!([found.await?]);
        }
        return Ok(Answer::Rows(plan_as_rows(&json!({ "Plan": node }))));
    }
    let text = |text: String| Value::Text(text);
    let write = format!("{}: {}", statement.kind(), table.qualified_name());
    let mut rows = Rows {
        columns: vec![
            ResultColumn::new("plan_type", DataType::Text),
            ResultColumn::new("plan", DataType::Text),
        ]
        .into(),
        rows: vec![vec![text("write".to_owned()), text(write)]],
    };
    if let Some(query) = query {
        let found = engine.explain(read, &query, &context.session, params, options);
        rows.rows.extend(found.await?.rows);
    }
    Ok(Answer::Rows(rows))
}

/// Returns the query that finds the rows to change.
fn joined(
    table: &Table,
    alias: Option<&str>,
    others: &[TableWithJoins],
    selection: Option<&Expr>,
    values: Vec<&Expr>,
) -> types::Result<Box<Query>> {
    let joined = Joined {
        table,
        alias,
        others,
        selection,
        values,
        keeps_columns: false,
    };
    joined.query()
}
