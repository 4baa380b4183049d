//! Plans CREATE TRIGGER and DROP TRIGGER, and the changes of tables that concern their triggers.

use std::ops::ControlFlow;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_syntax::names::{check_new, fold};
use sql_syntax::parse::columns_in;
use sql_syntax::statement::{CreateTrigger, DropTrigger};
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{AccessExpr, Expr};
use types::ids::ColumnId;
use types::schema::{Role, Table, Trigger};
use types::{Error, ErrorCode, SqlState};

use super::columns::column_position;
use super::expressions::expression_text;
use super::functions::{self, depended_on, no_function};
use crate::limits::TRIGGERS_MAX;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::user_types::type_users::{self, with_namespaces};

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateTrigger) -> Result<Plan> {
    context.require(Role::Dba, "CREATE TRIGGER")?;
    let name = &create.name;
    check_new("trigger name", name)?;
    let found = context.table(&create.table)?;
    let (mut table, mut draft) = (Table::clone(&found.record), Draft::default());
    let function = functions::find(context, &mut draft, &create.function)?;
    let (namespace, function) = function.ok_or_else(|| no_function(&create.function, ""))?;
    if !create.or_replace && table.triggers.iter().any(|other| other.name == *name) {
        let table = &table.name;
        let message = format!("trigger \"{name}\" for relation \"{table}\" already exists");
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    let mut columns = Vec::new();
    for column in create.on_update.iter().flatten() {
        let id = table.columns[column_position(&table, column)?].id;
        if columns.contains(&id) {
            let message = format!("column \"{column}\" specified more than once");
            return Err(SqlState::DuplicateColumn.invalid(message).into());
        }
        columns.push(id);
    }
    let condition = create.condition.as_ref();
    let condition = condition.map(|expr| condition_text(context, &table, create, expr));
    let trigger = Trigger {
        name: name.clone(),
        on_insert: create.on_insert,
        on_update: create.on_update.is_some(),
        columns,
        condition: condition.transpose()?,
        is_enabled: true,
        function_namespace: namespace.record.name.clone(),
        function,
    };
    table.triggers.retain(|other| other.name != *name);
    if table.triggers.len() >= TRIGGERS_MAX {
        return Err(invalid(format!("a table can have at most {TRIGGERS_MAX} triggers")).into());
    }
    let at = table.triggers.partition_point(|other| other.name < *name);
    table.triggers.insert(at, trigger);
    // A statement that replaces or drops the function at the same time then finds this trigger.
    draft.put(namespace.key, json(&*namespace.record));
    draft.require_support(&table);
    type_users::register(context, &mut draft, &table)?;
    draft.put(found.key, json(&table));
    finish(context, draft, &table, ("CREATE TRIGGER", name, "created"))
}

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropTrigger) -> Result<Plan> {
    if !drop.if_exists {
        context.require(Role::Dba, "DROP TRIGGER")?;
    }
    let found = match context.table(&drop.table) {
        Err(Failure::Refused(error)) if drop.if_exists => {
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    let (mut table, name) = (Table::clone(&found.record), &drop.name);
    let Some(at) = table.triggers.iter().position(|of| of.name == *name) else {
        let missing = no_trigger(&table, name);
        return match drop.if_exists {
            true => Ok(Plan::nothing(Answer::skipped(&missing.message))),
            false => Err(missing.into()),
        };
    };
    context.require(Role::Dba, "DROP TRIGGER")?;
    table.triggers.remove(at);
    let mut draft = Draft::default();
    draft.put(found.key, json(&table));
    finish(context, draft, &table, ("DROP TRIGGER", name, "dropped"))
}

/// Returns the plan of a statement that stores this table, unless a job is rewriting it.
fn finish(
    context: &Context<'_>,
    mut draft: Draft,
    table: &Table,
    (action, name, done): (&str, &str, &str),
) -> Result<Plan> {
    if let Some(plan) = jobs::wait_for_rewrite(table) {
        return Ok(plan);
    }
    let target = table.qualified_name();
    let entry = AuditEntry {
        action,
        target: &target,
        details: name,
        subject: None,
    };
    draft.audit_relation(&context.session, table.namespace_id, entry);
    Ok(draft.into_plan(Answer::done(format!("Trigger {name} on {target} {done}")))?)
}

fn no_trigger(table: &Table, name: &str) -> Error {
    let table = &table.name;
    let message = format!("trigger \"{name}\" for table \"{table}\" does not exist");
    SqlState::UndefinedObject.failed(message)
}

/// Checks the condition of WHEN, and returns its text.
fn condition_text(
    context: &Context<'_>,
    table: &Table,
    create: &CreateTrigger,
    condition: &Expr,
) -> Result<String> {
    let condition = with_namespaces(context, condition, None)?;
    let text = expression_text(&condition, "trigger WHEN condition")?;
    let is_generated = |name: Option<String>| {
        let mut columns = table.columns.iter();
        columns.any(|of| of.generated.is_some() && name.as_ref().is_none_or(|is| *is == of.name))
    };
    let problem = visit_expressions(&condition, |part| {
        let (row, column) = match part {
            Expr::Identifier(name) if fold(name) == "tg_op" => {
                return ControlFlow::Break("a trigger's WHEN condition cannot reference TG_OP");
            }
            Expr::Identifier(row) if fold(row) == "old" => (Some(row), None),
            Expr::CompoundIdentifier(parts) => (parts.first(), parts.get(1)),
            Expr::QualifiedWildcard(row, _) => (row.0.first().and_then(|of| of.as_ident()), None),
            Expr::CompoundFieldAccess { root, access_chain } => {
                match (&**root, access_chain.first()) {
                    (Expr::Identifier(row), Some(AccessExpr::Dot(Expr::Identifier(column)))) => {
                        (Some(row), Some(column))
                    }
                    _ => (None, None),
                }
            }
            _ => (None, None),
        };
        match row.map(fold).as_deref() {
            Some("old") if create.on_insert => {
                ControlFlow::Break("INSERT trigger's WHEN condition cannot reference OLD values")
            }
            Some("new") if is_generated(column.map(fold)) => ControlFlow::Break(
                "BEFORE trigger's WHEN condition cannot reference NEW generated columns",
            ),
            _ => ControlFlow::Continue(()),
        }
    });
    if let ControlFlow::Break(message) = problem {
        return Err(Error::new(ErrorCode::InvalidSql, message).into());
    }
    let engine = &context.planner.engine;
    let compiled = engine.compile_for_trigger((table, "UPDATE"), &condition, &context.session)?;
    compiled.check_condition("WHEN")?;
    Ok(text)
}

// ---- ALTER TABLE ------------------------------------------------------------------------------

/// Enables or disables one trigger or all of them, and `with_keys` also the foreign keys from and
/// to the table. Returns false if nothing changes.
pub(super) fn set_enabled(
    table: &mut Table,
    name: Option<&str>,
    with_keys: bool,
    is_enabled: bool,
) -> Result<bool> {
    let is_meant = |trigger: &Trigger| name.is_none_or(|name| trigger.name == name);
    if let Some(name) = name.filter(|_| !table.triggers.iter().any(is_meant)) {
        return Err(no_trigger(table, name).into());
    }
    let mut is_changed = false;
    if with_keys {
        let has_keys = !table.foreign_keys.is_empty() || !table.referenced_by.is_empty();
        let suspends = has_keys && !is_enabled;
        is_changed = std::mem::replace(&mut table.suspends_keys, suspends) != suspends;
    }
    for trigger in table.triggers.iter_mut().filter(|of| is_meant(of)) {
        is_changed |= std::mem::replace(&mut trigger.is_enabled, is_enabled) != is_enabled;
    }
    Ok(is_changed)
}

/// Returns the position of the first trigger whose OF or WHEN names a column. As in PostgreSQL, the
/// body of a function does not count.
fn user_of_column(table: &Table, column: ColumnId) -> types::Result<Option<usize>> {
    for (at, trigger) in table.triggers.iter().enumerate() {
        let condition = trigger.condition.as_ref();
        let used = condition.map(|text| columns_in(table, text)).transpose()?;
        if trigger.columns.contains(&column) || used.is_some_and(|used| used.contains(&column)) {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Drops the triggers that name a column. The caller then drops the column.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there are such triggers and `cascade` is false.
pub(super) fn drop_users_of_column(table: &mut Table, id: ColumnId, cascade: bool) -> Result<()> {
    while let Some(at) = user_of_column(table, id)? {
        let trigger = table.triggers.remove(at);
        if !cascade {
            let name = table.column(id).map_or("", |column| &column.name);
            let what = format!("column {name} of table {}", table.name);
            return Err(depended_on(&what, table, &trigger).into());
        }
    }
    Ok(())
}

/// Refuses another type for a column that a trigger names.
pub(super) fn check_retyped(table: &Table, id: ColumnId) -> Result<()> {
    let Some(at) = user_of_column(table, id)? else {
        return Ok(());
    };
    let message = format!(
        "cannot alter type of a column used in a trigger definition: trigger {} on table {} \
         depends on column \"{}\"",
        table.triggers[at].name,
        table.qualified_name(),
        table.column(id).map_or("", |column| &column.name)
    );
    Err(SqlState::Unsupported.failed(message).into())
}
