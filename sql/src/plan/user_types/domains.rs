//! Plans CREATE DOMAIN, ALTER DOMAIN and DROP DOMAIN.
//!
//! The definition of each column contains its domain. So ALTER DOMAIN also writes the definitions
//! of all tables that use the domain, as ALTER TYPE does for enum types ([`super::enum_types`]).

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_functions::time_zone;
use sql_functions::values::composites::column_of;
use sql_query::CompiledExpr;
use sql_syntax::names::{QualifiedName, check_new, generated};
use sql_syntax::parse;
use sql_syntax::statement::{
    AlterDomain, CheckConstraint, ColumnDefinition, CreateDomain, DomainChange, DropObject,
};
use storage::keys::catalog as keys;
use types::limits::ROWS_AT_ONCE_MAX;
use types::schema::{Check, DefaultExpr, Role, Table};
use types::user_type::{Composite, Domain, TypeRecord, UserType};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use super::enum_types::{self, described};
use super::type_texts::{names_user_type, part_with};
use super::type_users::{
    as_built_in, check_new_type, find, no_type, of_column, put_new, resolve, touch_type,
    unsupported,
};
use crate::limits::CHECKS_MAX;
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs::{self, whole};
use crate::plan::prepared::first_violation;
use crate::plan::schema::columns::{check_column, new_column};
use crate::plan::schema::expressions::expression_text;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateDomain) -> Result<Plan> {
    context.require(Role::Dba, "CREATE DOMAIN")?;
    let namespace = check_new_type(context, &create.name)?;
    let mut draft = Draft::default();
    let mut declared = create.value.clone();
    let is_array = matches!(declared.data_type, DataType::Array(_));
    let is_usable = |of: &UserType| !is_array && matches!(of, UserType::Composite(_));
    let (data_type, name) = resolve(
        context,
        declared.data_type,
        create.value.type_name.as_ref(),
        is_usable,
    )?;
    (declared.data_type, declared.type_name) = (data_type, name.cloned());
    let composite = composite_base(context, &mut draft, &declared)?;
    if composite.is_some() {
        (declared.data_type, declared.type_name) = (DataType::Text, None);
    }
    let mut value = new_column(context, &declared, 1, &namespace.record.name)?;
    if value.user_type().is_some() {
        return Err(unsupported("domains over enum types or over other domains").into());
    }
    let nullable = std::mem::replace(&mut value.nullable, true);
    let mut domain = Domain {
        id: draft.next_id(context.snapshot(), keys::COUNTER_TYPE)?,
        namespace: namespace.record.name.clone(),
        name: create.name.name.clone(),
        value,
        nullable,
        checks: Vec::new(),
        composite,
    };
    for constraint in &create.checks {
        add_check(&mut domain, constraint)?;
    }
    check_expressions(context, &domain)?;
    compile_new(context, &domain)?;
    let definition = UserType::Domain(Arc::new(domain));
    let qualified = definition.qualified_name();
    put_new(context, &mut draft, namespace, definition);
    draft.audit_object(&context.session, "CREATE DOMAIN", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Domain {qualified} created")))?)
}

/// Returns the base type of a new domain if it is a composite type.
///
/// # Errors
/// `INVALID_SQL` if a field has a user-defined type. The domain stores a copy of the composite
/// type, which changes of the field's type would not update.
fn composite_base(
    context: &Context<'_>,
    draft: &mut Draft,
    value: &ColumnDefinition,
) -> Result<Option<Arc<Composite>>> {
    let name = value.type_name.as_ref();
    let Some(name) = name.filter(|_| value.data_type == DataType::Enum) else {
        return Ok(None);
    };
    if as_built_in(context, column_of(DataType::Enum), name)?.is_some() {
        return Ok(None);
    }
    let found = of_column(context, name)?;
    let UserType::Composite(base) = found.record.definition.clone() else {
        return Ok(None);
    };
    if !base.used_types().is_empty() {
        let what = "a domain over a composite type whose fields have other than built-in types";
        return Err(unsupported(what).into());
    }
    touch_type(draft, found);
    Ok(Some(base))
}

/// Adds a constraint to a domain. A constraint without a name gets the name that PostgreSQL would
/// choose.
fn add_check(domain: &mut Domain, constraint: &CheckConstraint) -> types::Result<()> {
    if domain.checks.len() >= CHECKS_MAX {
        let message = format!("a domain can have at most {CHECKS_MAX} CHECK constraints");
        return Err(invalid(message));
    }
    let name_of = |number| generated(&domain.name, None, "check", number);
    let mut name = constraint.name.clone().unwrap_or_else(|| name_of(0));
    let mut number = 0;
    while has_check(domain, &name) {
        if constraint.name.is_some() {
            return Err(SqlState::DuplicateObject.failed(format!(
                "constraint \"{name}\" for domain \"{}\" already exists",
                domain.name
            )));
        }
        number += 1;
        name = name_of(number);
    }
    check_new("constraint name", &name)?;
    domain.checks.push(Check {
        name,
        condition: expression_text(&constraint.condition, "check constraint")?,
        depends_on_session: false,
        // Existing values are always checked.
        not_valid: false,
        checked_by: None,
        comment: None,
    });
    Ok(())
}

fn has_check(domain: &Domain, name: &str) -> bool {
    domain.checks.iter().any(|check| check.name == name)
}

/// Checks the default and the constraints of a domain.
///
/// # Errors
/// `INVALID_SQL` if a constraint does not depend on the value alone. Also refuses enum types,
/// domains and sequences in the expressions, because a later change of them would have to change
/// the domain too.
fn check_expressions(context: &Context<'_>, domain: &Domain) -> types::Result<()> {
    if !parse::default_sequences(domain.value.default.as_ref())?.is_empty() {
        return Err(unsupported("a domain with DEFAULT nextval('…')"));
    }
    if domain.composite.is_some() && domain.value.default.is_some() {
        return Err(unsupported("a default for a domain over a composite type"));
    }
    let default = match &domain.value.default {
        Some(DefaultExpr::Literal(text) | DefaultExpr::Expression(text)) => Some(text),
        _ => None,
    };
    let conditions = domain.checks.iter().map(|check| &check.condition);
    for text in conditions.chain(default) {
        if names_user_type(&parse::expression(text)?) {
            let what = "enum types and domains in the expressions of a domain";
            return Err(unsupported(what));
        }
    }
    let engine = &context.planner.engine;
    for (condition, _) in time_zone::in_utc(|| engine.compile_domain(domain, &context.session))? {
        condition.check_condition("CHECK")?;
        if condition.depends_on_session() {
            let message = "not supported: a CHECK constraint of a domain that depends on the time, \
                           the user or a random value; add it to the table instead";
            return Err(SqlState::Unsupported.invalid(message));
        }
    }
    Ok(())
}

// ---- ALTER DOMAIN -----------------------------------------------------------------------------

pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterDomain) -> Result<Plan> {
    context.require(Role::Dba, "ALTER DOMAIN")?;
    let found = find(context, &alter.name)?.ok_or_else(|| no_type(&alter.name))?;
    let UserType::Domain(before) = &found.record.definition else {
        return Err(SqlState::WrongObjectType
            .failed(format!("{} is not a domain", alter.name.name))
            .into());
    };
    let mut after = Domain::clone(before);
    if let DomainChange::DropCheck { name, if_exists } = &alter.change
        && !has_check(before, name)
    {
        let domain = &before.name;
        let message = format!("constraint \"{name}\" of domain \"{domain}\" does not exist");
        return match *if_exists {
            true => Ok(Plan::nothing(Answer::skipped(&message))),
            false => Err(SqlState::UndefinedObject.failed(message).into()),
        };
    }
    check_not_named(context, &found.record.definition, &alter.change)?;
    change(context, &mut after, &alter.change)?;
    check_expressions(context, &after)?;
    let mut draft = Draft::default();
    let new = new_constraints(context, before, &after)?;
    let after = Arc::new(after);
    for id in &found.record.used_by {
        let Some(table) = context.catalog().table_by_id(context.snapshot(), *id)? else {
            continue;
        };
        // Wait for a job that copies the rows, because it stores the definition of the table again.
        if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
            return Ok(plan);
        }
        change_table(context, &mut draft, table, &after, &new)?;
    }
    let qualified = found.record.definition.qualified_name();
    let record = TypeRecord {
        definition: UserType::Domain(after),
        ..TypeRecord::clone(&found.record)
    };
    enum_types::put(context, &mut draft, found, record)?;
    draft.audit_object(&context.session, "ALTER DOMAIN", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Domain {qualified} altered")))?)
}

/// Makes a change in the definition of a domain.
fn change(context: &Context<'_>, domain: &mut Domain, change: &DomainChange) -> Result<()> {
    match change {
        DomainChange::Default(default) => {
            domain.value.default.clone_from(default);
            check_column(context, &domain.value)?;
        }
        DomainChange::Nullable(nullable) => domain.nullable = *nullable,
        DomainChange::AddCheck(constraint) => add_check(domain, constraint)?,
        DomainChange::DropCheck { name, .. } => domain.checks.retain(|check| check.name != *name),
        DomainChange::RenameCheck { name, to } => {
            check_new("constraint name", to)?;
            let of = &domain.name;
            if has_check(domain, to) {
                let message = format!("constraint \"{to}\" for domain {of} already exists");
                return Err(SqlState::DuplicateObject.failed(message).into());
            }
            let missing = SqlState::UndefinedObject.failed(format!(
                "constraint \"{name}\" for domain {of} does not exist"
            ));
            let mut checks = domain.checks.iter_mut();
            let check = checks.find(|check| check.name == *name).ok_or(missing)?;
            check.name.clone_from(to);
        }
        DomainChange::Rename(to) => {
            let new = QualifiedName {
                namespace: Some(domain.namespace.clone()),
                name: to.clone(),
            };
            check_new_type(context, &new)?;
            domain.name.clone_from(to);
        }
        DomainChange::SetNamespace(to) => domain.namespace.clone_from(to),
    }
    Ok(())
}

/// Refuses to change a domain if an expression in the definition of a table contains a cast to it,
/// because the planner would keep the expression that it has compiled with the old domain. Queries
/// of views are compiled each time, so they matter only if the domain is renamed.
fn check_not_named(context: &Context<'_>, of: &UserType, change: &DomainChange) -> Result<()> {
    let in_views = match change {
        // Casts do not use the default.
        DomainChange::Default(_) => return Ok(()),
        DomainChange::SetNamespace(to) => return enum_types::check_move(context, of, to),
        DomainChange::Rename(_) => true,
        _ => false,
    };
    for found in context.search_tables()? {
        let table = &found.record;
        if (in_views || table.view.is_none()) && part_with(table, of)?.is_some() {
            return Err(failed(format!(
                "cannot change domain \"{}\": the definition of {} contains a cast to it; drop \
                 the constraint, default, index, policy, source or view first",
                of.name(),
                described(table)
            ))
            .into());
        }
    }
    Ok(())
}

/// The compiled condition of a constraint, with the error for a value that violates it.
type Constraint = (CompiledExpr, Error);

/// Returns the constraints that only the new definition of a domain has.
fn new_constraints(
    context: &Context<'_>,
    before: &Domain,
    after: &Domain,
) -> types::Result<Vec<Constraint>> {
    let is_new = |check: &&Check| {
        let mut known = before.checks.iter();
        known.all(|known| known.condition != check.condition)
    };
    let added = Domain {
        nullable: after.nullable || !before.nullable,
        checks: after.checks.iter().filter(is_new).cloned().collect(),
        ..after.clone()
    };
    compile_new(context, &added)
}

/// Compiles the constraints of a domain that are new.
///
/// # Errors
/// `INVALID_SQL` if a constraint has a time without an offset, while the time zone is not UTC.
fn compile_new(context: &Context<'_>, domain: &Domain) -> types::Result<Vec<Constraint>> {
    let engine = &context.planner.engine;
    let compile = || engine.compile_domain(domain, &context.session);
    time_zone::begin_definition();
    compile()?;
    time_zone::end_definition()?;
    time_zone::in_utc(compile)
}

/// Writes the definition of a table with the new definition of a domain.
///
/// # Errors
/// `CHECK_VIOLATION` or `NOT_NULL_VIOLATION` if a row violates a new constraint.
fn change_table(
    context: &Context<'_>,
    draft: &mut Draft,
    found: Found<Table>,
    after: &Arc<Domain>,
    new: &[Constraint],
) -> Result<()> {
    let mut table = Table::clone(&found.record);
    let columns = table.columns.iter_mut().enumerate();
    let columns = columns.filter_map(|(at, column)| {
        let domain = column.domain.as_mut().filter(|of| of.id == after.id)?;
        *domain = Arc::clone(after);
        Some(at)
    });
    let columns: Vec<usize> = columns.collect();
    if columns.is_empty() {
        return Ok(());
    }
    if !new.is_empty() {
        check_rows(context, draft, &table, &columns, new)?;
    }
    draft.put(found.key, json(&table));
    Ok(())
}

/// Checks the values of existing rows in `columns`, whose type is the domain, with its new
/// constraints.
fn check_rows(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
    columns: &[usize],
    new: &[Constraint],
) -> Result<()> {
    let name = &table.name;
    let Some(rows) = whole::few_rows(context, draft, table)? else {
        let message = format!(
            "ALTER DOMAIN cannot check table \"{name}\", because it has more than \
             {ROWS_AT_ONCE_MAX} rows; create another domain with the constraint, and change the \
             type of the columns to it"
        );
        return Err(invalid(message).into());
    };
    let mut first: Option<(usize, usize, ErrorCode)> = None;
    for at in columns {
        let values: Vec<&[Value]> = rows.iter().map(|row| &row.values[*at..=*at]).collect();
        for (condition, violation) in new {
            if let Some(row) = first_violation(condition, &values)?
                && first.is_none_or(|(earlier, ..)| row < earlier)
            {
                first = Some((row, *at, violation.code));
            }
        }
    }
    let Some((_, at, code)) = first else {
        return Ok(());
    };
    let problem = match code {
        ErrorCode::NotNullViolation => "contains null values",
        _ => "contains values that violate the new constraint",
    };
    let column = &table.columns[at].name;
    let message = format!("column \"{column}\" of table \"{name}\" {problem}");
    Err(Error::new(code, message)
        .of_table(&table.name)
        .of_column(column)
        .into())
}

// ---- DROP DOMAIN ------------------------------------------------------------------------------

pub(super) fn drop(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    context.require(Role::Dba, "DROP DOMAIN")?;
    if let Some(found) = find(context, &drop.name)?
        && !matches!(found.record.definition, UserType::Domain(_))
    {
        return Err(SqlState::WrongObjectType
            .failed(format!("\"{}\" is not a domain", drop.name.name))
            .into());
    }
    enum_types::drop(context, drop, "DROP DOMAIN")
}
