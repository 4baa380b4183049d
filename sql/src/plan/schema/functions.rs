//! Plans CREATE FUNCTION and DROP FUNCTION.
//!
//! A function is a part of its namespace's record, and each trigger has a copy of it. CREATE
//! TRIGGER writes that namespace again, so a statement here finds all copies or is planned again.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_syntax::names::{QualifiedName, check_new};
use sql_syntax::statement::{CreateFunction, DropFunction};
use types::schema::{Namespace, Role, Table, Trigger, TriggerFunction};
use types::{Error, SqlState};

use crate::limits::NAMESPACE_FUNCTIONS_MAX_BYTES;
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateFunction) -> Result<Plan> {
    context.require(Role::Dba, "CREATE FUNCTION")?;
    let name = &create.name.name;
    check_new("function name", name)?;
    let found = context.writable_namespace(context.session.namespace_of(&create.name)?)?;
    if let Some(first) = &create.searched_first
        && *first != found.record.name
    {
        let message = format!(
            "not supported: a function's search_path that begins with another namespace; write \
             {first}. before the names of its types and sequences"
        );
        return Err(SqlState::Unsupported.invalid(message).into());
    }
    let old = found.record.function(name);
    if old.is_some() && !create.or_replace {
        let message = format!("function \"{name}\" already exists with same argument types");
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    let function = TriggerFunction {
        name: name.clone(),
        body: create.body.clone(),
    };
    let mut draft = Draft::default();
    // Programs replace their functions at each start, mostly without a change. Their tables then
    // stay the same, so that the transactions which write to them can commit.
    if old.is_some_and(|old| *old != function) {
        let executes = |trigger: &Trigger| trigger.executes(&found.record.name, name);
        for user in tables_with(context, executes)? {
            if let Some(plan) = jobs::wait_for_rewrite(&user.record) {
                return Ok(plan);
            }
            let mut table = Table::clone(&user.record);
            for trigger in table.triggers.iter_mut().filter(|of| executes(of)) {
                trigger.function = function.clone();
            }
            draft.put(user.key, json(&table));
        }
    }
    let mut namespace = Namespace::clone(&found.record);
    let all = &mut namespace.functions;
    all.retain(|other| other.name != *name);
    all.insert(all.partition_point(|other| other.name < *name), function);
    let bytes: usize = all.iter().map(|of| of.name.len() + of.body.len()).sum();
    if bytes > NAMESPACE_FUNCTIONS_MAX_BYTES {
        let message = format!(
            "the functions of a namespace can have at most {NAMESPACE_FUNCTIONS_MAX_BYTES} bytes; \
             drop unused ones, or use another namespace"
        );
        return Err(invalid(message).into());
    }
    draft.expect_unchanged(&found);
    draft.put(found.key.clone(), json(&namespace));
    let target = format!("{}.{name}", namespace.name);
    let details = old.map_or("", |_| "replaced");
    draft.audit_object(&context.session, "CREATE FUNCTION", &target, details);
    Ok(draft.into_plan(Answer::done(format!("Function {target} created")))?)
}

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropFunction) -> Result<Plan> {
    let mut draft = Draft::default();
    let found = match find(context, &mut draft, &drop.name) {
        Err(Failure::Refused(_)) if drop.if_exists => None,
        found => found?.filter(|_| drop.arguments.is_empty()),
    };
    let Some((found, function)) = found else {
        let missing = no_function(&drop.name, &drop.arguments);
        if !drop.if_exists {
            return Err(missing.into());
        }
        let plan = draft.into_plan(Answer::skipped(&missing.message))?;
        let writes = false;
        return Ok(Plan { writes, ..plan });
    };
    context.require(Role::Dba, "DROP FUNCTION")?;
    let mut namespace = Namespace::clone(&found.record);
    let target = format!("{}.{}", namespace.name, function.name);
    let executes = |trigger: &Trigger| trigger.executes(&found.record.name, &function.name);
    for user in tables_with(context, executes)? {
        let mut table = Table::clone(&user.record);
        let first = table.triggers.iter().find(|trigger| executes(trigger));
        if let Some(trigger) = first.filter(|_| !drop.cascade) {
            return Err(depended_on(&format!("function {target}()"), &table, trigger).into());
        }
        if let Some(plan) = jobs::wait_for_rewrite(&table) {
            return Ok(plan);
        }
        table.triggers.retain(|trigger| !executes(trigger));
        draft.put(user.key, json(&table));
    }
    namespace.functions.retain(|of| of.name != function.name);
    draft.put(found.key.clone(), json(&namespace));
    draft.audit_object(&context.session, "DROP FUNCTION", &target, "");
    Ok(draft.into_plan(Answer::done(format!("Function {target} dropped")))?)
}

/// Returns a function with its namespace. The draft expects the namespaces that were searched.
pub(super) fn find(
    context: &Context<'_>,
    draft: &mut Draft,
    name: &QualifiedName,
) -> Result<Option<(Found<Namespace>, TriggerFunction)>> {
    for namespace in context.search_path(name)? {
        let found = context.catalog().namespace(context.snapshot(), namespace)?;
        let Some(found) = found.filter(|found| found.record.session.is_none()) else {
            continue;
        };
        draft.expect_unchanged(&found);
        if let Some(function) = found.record.function(&name.name).cloned() {
            return Ok(Some((found, function)));
        }
    }
    Ok(None)
}

/// Returns the tables that have such a trigger.
pub(super) fn tables_with(
    context: &Context<'_>,
    is_meant: impl Fn(&Trigger) -> bool,
) -> Result<Vec<Found<Table>>> {
    let mut tables = context.search_tables()?;
    tables.retain(|found| found.record.triggers.iter().any(&is_meant));
    Ok(tables)
}

/// Returns the error for a function that does not exist.
pub(super) fn no_function(name: &QualifiedName, arguments: &str) -> Error {
    SqlState::UndefinedFunction.invalid(format!("function {name}({arguments}) does not exist"))
}

/// Returns the error for `what`, which cannot be dropped because of a trigger.
pub(super) fn depended_on(what: &str, table: &Table, trigger: &Trigger) -> Error {
    SqlState::DependentObjects.failed(format!(
        "cannot drop {what} because other objects depend on it: trigger {} on table {} depends on \
         it; add CASCADE to drop it too",
        trigger.name,
        table.qualified_name()
    ))
}
