//! Plans CASCADE for statements that drop types. The columns, views, defaults, constraints and
//! indexes that use the types are dropped first, each with a statement of its own.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{
    AlterTable, DropNamespace, DropObject, DropRelations, RelationKind, TableChange,
};
use types::schema::{DefaultExpr, Role, Table};
use types::user_type::UserType;
use types::{Error, ErrorCode, SqlState};

use super::type_texts::{is_named_in, part_with};
use super::{domains, enum_types, type_users};
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::rows::references::Enforcer;
use crate::plan::schema::{alter, indexes, namespaces, views};

pub(in crate::plan) fn drop_type(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    let last = |context: &Context<'_>| enum_types::drop(context, drop, "DROP TYPE");
    after_dependents(context, &named(context, drop)?, None, &last)
}

pub(in crate::plan) fn drop_domain(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    let last = |context: &Context<'_>| domains::drop(context, drop);
    after_dependents(context, &named(context, drop)?, None, &last)
}

/// Plans DROP NAMESPACE. Tables in other namespaces can use the types of the dropped one.
pub(in crate::plan) fn drop_namespace(context: &Context<'_>, drop: &DropNamespace) -> Result<Plan> {
    let (catalog, read) = (context.catalog(), context.snapshot());
    let mut types = Vec::new();
    if drop.cascade
        && context.session.role >= Role::Dba
        && let Some(namespace) = catalog.namespace(read, &drop.name)?
    {
        let found = catalog.user_types_in(read, namespace.record.id)?;
        types.extend(found.iter().map(|found| found.record.definition.clone()));
    }
    let last = |context: &Context<'_>| namespaces::drop(context, drop);
    after_dependents(context, &types, Some(&drop.name), &last)
}

/// Returns the type that a statement drops with CASCADE, if it exists and the caller may drop it.
fn named(context: &Context<'_>, drop: &DropObject) -> Result<Vec<UserType>> {
    if !drop.cascade || context.session.role < Role::Dba {
        return Ok(Vec::new());
    }
    let found = type_users::find(context, &drop.name)?;
    let found = found.map(|found| found.record.definition.clone());
    if let Some(of) = &found
        && let Some(user) = type_users::containing_type(context, of, |_| true)?
    {
        let message = format!("not supported: CASCADE to other types; drop or change {user} first");
        return Err(SqlState::Unsupported.invalid(message).into());
    }
    Ok(Vec::from_iter(found))
}

/// Drops the objects that use these types, except those in the namespace `skipped`. Then plans the
/// statement itself with `last`.
fn after_dependents(
    context: &Context<'_>,
    types: &[UserType],
    skipped: Option<&str>,
    last: &dyn Fn(&Context<'_>) -> Result<Plan>,
) -> Result<Plan> {
    if types.is_empty() {
        return last(context);
    }
    work::long()?;
    let mut parts = Enforcer::new(context);
    let mut tables = context.search_tables()?;
    tables.retain(|found| Some(found.record.namespace.as_str()) != skipped);
    for id in tables.iter().map(|found| found.record.id) {
        loop {
            let after = on_state(context, &parts);
            let read = after.unexpected(Reason::Search);
            let Some(found) = after.catalog().table_by_id(&read, id)? else {
                break;
            };
            let Some(plan) = drop_next(&after, &found.record, types)? else {
                break;
            };
            // Drop the context first, because it shares the state to which `parts` adds the plan.
            drop(after);
            if !plan.writes {
                // The statement waits for a background job, and is then planned again.
                return match plan.job {
                    Some(_) => Ok(plan),
                    None => Err(unchanged().into()),
                };
            }
            parts.add(plan, None)?;
        }
    }
    let mut plan = last(&on_state(context, &parts))?;
    let answer = std::mem::replace(&mut plan.answer, Answer::done(""));
    parts.add(plan, None)?;
    parts.finish(answer)
}

fn unchanged() -> Error {
    Error::new(
        ErrorCode::InternalError,
        "a dependent object was not dropped",
    )
}

/// Returns the context for the state after the plans so far. As in a transaction, its statements
/// cannot start background jobs.
fn on_state<'a>(context: &Context<'a>, parts: &Enforcer<'_>) -> Context<'a> {
    Context {
        planner: context.planner,
        read: parts.state(),
        session: context.session,
        params: &[],
        in_transaction: true,
    }
}

/// Plans the drop of a view that uses one of the types, or of the first such part of a table.
/// Returns `None` if there is nothing to drop.
fn drop_next(context: &Context<'_>, table: &Table, types: &[UserType]) -> Result<Option<Plan>> {
    let name_of = |name: &str| QualifiedName {
        namespace: Some(table.namespace.clone()),
        name: name.to_owned(),
    };
    for of in types {
        work::step(1 + table.columns.len())?;
        if table.view.is_some() {
            if column_of(table, of).is_none() && part_with(table, of)?.is_none() {
                continue;
            }
            let drop = DropRelations {
                names: vec![name_of(&table.name)],
                if_exists: false,
                cascade: true,
            };
            return views::drop(context, &drop).map(Some);
        }
        if let Some(change) = first_change(table, of)? {
            let alter = AlterTable {
                table: name_of(&table.name),
                kind: RelationKind::Table,
                tag: "ALTER TABLE",
                if_exists: false,
                changes: vec![change],
            };
            return alter::plan(context, &alter).map(Some);
        }
        for index in &table.indexes {
            for text in index.expressions.iter().chain(&index.condition) {
                if is_named_in(table, text, of)? {
                    let drop = DropObject {
                        name: name_of(&index.name),
                        if_exists: false,
                        cascade: true,
                    };
                    return indexes::drop(context, &drop).map(Some);
                }
            }
        }
    }
    Ok(None)
}

/// Returns the name of the first column that has this type.
fn column_of<'t>(table: &'t Table, of: &UserType) -> Option<&'t String> {
    let mut columns = table.columns.iter();
    let found = columns.find(|column| column.user_type().is_some_and(|own| own.id() == of.id()));
    found.map(|column| &column.name)
}

/// Returns the change that drops the first column, default or constraint which uses a type.
fn first_change(table: &Table, of: &UserType) -> types::Result<Option<TableChange>> {
    let drop_column = |column: &String| TableChange::Drop {
        column: column.clone(),
        if_exists: false,
        cascade: true,
    };
    if let Some(column) = column_of(table, of) {
        return Ok(Some(drop_column(column)));
    }
    for column in &table.columns {
        match (&column.generated, &column.default) {
            (Some(text), _) if is_named_in(table, text, of)? => {
                return Ok(Some(drop_column(&column.name)));
            }
            (None, Some(DefaultExpr::Expression(text))) if is_named_in(table, text, of)? => {
                let (column, default) = (column.name.clone(), None);
                return Ok(Some(TableChange::Default { column, default }));
            }
            _ => {}
        }
    }
    for check in &table.checks {
        if is_named_in(table, &check.condition, of)? {
            return Ok(Some(TableChange::DropConstraint {
                name: check.name.clone(),
                if_exists: false,
                cascade: false,
            }));
        }
    }
    Ok(None)
}
