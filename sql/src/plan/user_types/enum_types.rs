//! Plans CREATE TYPE, ALTER TYPE and DROP TYPE.
//!
//! The definition of each table contains the enum types of its columns, so ALTER TYPE also writes
//! the definitions of all tables that use the type. `docs/adr/0024-enum-types.md` has the reasons.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::{AlterType, CreateType, DropObject, LabelPlace, TypeAlteration};
use sqlparser::ast::Expr;
use storage::keys::catalog as keys;
use types::SqlState;
use types::enum_type::EnumType;
use types::limits::ENUM_LABELS_MAX;
use types::schema::{DefaultExpr, Policy, Role, Table};
use types::user_type::{Composite, TypeRecord, UserType};
use types::value::Value;

use super::type_texts::{part_with, search};
use super::type_users::{check_new_type, containing_type, find, no_type, put_new};
use crate::limits::ENUM_LABEL_MAX_BYTES;
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan, json, touch};
use crate::plan::jobs;
use crate::plan::messages::conversions::routes_of_copies;
use crate::plan::schema::columns::literal_default;

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateType) -> Result<Plan> {
    context.require(Role::Dba, "CREATE TYPE")?;
    let namespace = check_new_type(context, &create.name)?;
    if create.labels.len() > ENUM_LABELS_MAX {
        return Err(too_many_labels().into());
    }
    let mut draft = Draft::default();
    let mut definition = EnumType {
        id: draft.next_id(context.snapshot(), keys::COUNTER_TYPE)?,
        namespace: namespace.record.name.clone(),
        name: create.name.name.clone(),
        labels: Vec::with_capacity(create.labels.len()),
    };
    for label in &create.labels {
        check_label(&definition, label)?;
        definition.insert(usize::MAX, label.clone());
    }
    let definition = UserType::Enum(Arc::new(definition));
    let qualified = definition.qualified_name();
    put_new(context, &mut draft, namespace, definition);
    draft.audit_object(&context.session, "CREATE TYPE", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Type {qualified} created")))?)
}

fn too_many_labels() -> types::Error {
    invalid(format!(
        "an enum type can have at most {ENUM_LABELS_MAX} labels"
    ))
}

/// Checks a new label of a type.
fn check_label(of: &EnumType, label: &str) -> types::Result<()> {
    if label.len() > ENUM_LABEL_MAX_BYTES {
        return Err(invalid(format!(
            "invalid enum label \"{label}\": labels must be {ENUM_LABEL_MAX_BYTES} bytes or less"
        )));
    }
    match of.labelled(label) {
        Some(_) => {
            Err(SqlState::DuplicateObject.failed(format!("enum label \"{label}\" already exists")))
        }
        None => Ok(()),
    }
}

// ---- ALTER TYPE -------------------------------------------------------------------------------

pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterType) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TYPE")?;
    let found = find(context, &alter.name)?.ok_or_else(|| no_type(&alter.name))?;
    if let UserType::Composite(before) = &found.record.definition
        && let TypeAlteration::RenameType(to) | TypeAlteration::SetNamespace(to) = &alter.change
    {
        let renamed = with_new_name(context, before, &alter.change, to)?;
        return altered(context, Draft::default(), found, renamed);
    }
    let UserType::Enum(before) = &found.record.definition else {
        return Err(SqlState::WrongObjectType
            .failed(format!("{} is not an enum", alter.name.name))
            .into());
    };
    let mut definition = EnumType::clone(before);
    let position = |label: &str| {
        let position = before.labels.iter().position(|known| known.label == label);
        position.ok_or_else(|| failed(format!("\"{label}\" is not an existing enum label")))
    };
    match &alter.change {
        TypeAlteration::Add {
            label,
            if_not_exists,
            place,
        } => {
            if *if_not_exists && before.labelled(label).is_some() {
                let message = format!("enum label \"{label}\" already exists");
                return Ok(Plan::nothing(Answer::skipped(&message)));
            }
            check_label(before, label)?;
            if before.labels.len() == ENUM_LABELS_MAX {
                return Err(too_many_labels().into());
            }
            let at = match place {
                None => usize::MAX,
                Some(LabelPlace::Before(label)) => position(label)?,
                Some(LabelPlace::After(label)) => position(label)? + 1,
            };
            definition.insert(at, label.clone());
        }
        TypeAlteration::Rename { label, to } => {
            let at = position(label)?;
            check_label(before, to)?;
            check_not_named(context, &found.record, label)?;
            check_not_in_keys(context, &found.record)?;
            if let Some(renamed) = definition.labels.get_mut(at) {
                Arc::make_mut(renamed).label.clone_from(to);
            }
        }
        TypeAlteration::RenameType(to) => {
            check_new_name(context, &found.record.definition, (&before.namespace, to))?;
            definition.name.clone_from(to);
        }
        TypeAlteration::SetNamespace(to) => {
            check_move(context, &found.record.definition, to)?;
            definition.namespace.clone_from(to);
        }
    }
    let mut draft = Draft::default();
    let definition = Arc::new(definition);
    for id in &found.record.used_by {
        let Some(table) = context.catalog().table_by_id(context.snapshot(), *id)? else {
            continue;
        };
        // Wait for a job that copies the rows, because it stores the definition of the table again.
        if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
            return Ok(plan);
        }
        change_table(context, &mut draft, table, &definition)?;
    }
    altered(context, draft, found, UserType::Enum(definition))
}

/// Returns a composite type after RENAME TO or SET SCHEMA. `to` is the name in the statement.
fn with_new_name(
    context: &Context<'_>,
    before: &Arc<Composite>,
    change: &TypeAlteration,
    to: &str,
) -> Result<UserType> {
    let of = UserType::Composite(Arc::clone(before));
    let mut after = Composite::clone(before);
    if let TypeAlteration::RenameType(_) = change {
        check_new_name(context, &of, (&before.namespace, to))?;
        to.clone_into(&mut after.name);
    } else {
        check_move(context, &of, to)?;
        to.clone_into(&mut after.namespace);
    }
    Ok(UserType::Composite(Arc::new(after)))
}

/// Completes the plan of ALTER TYPE with the new definition of the type.
pub(super) fn altered(
    context: &Context<'_>,
    mut draft: Draft,
    found: Found<TypeRecord>,
    definition: UserType,
) -> Result<Plan> {
    let qualified = found.record.definition.qualified_name();
    let record = TypeRecord {
        definition,
        ..TypeRecord::clone(&found.record)
    };
    put(context, &mut draft, found, record)?;
    draft.audit_object(&context.session, "ALTER TYPE", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Type {qualified} altered")))?)
}

/// Checks that a type can get this name. The SQL texts in the definitions of tables and views would
/// still contain the old one.
fn check_new_name(
    context: &Context<'_>,
    of: &UserType,
    (namespace, to): (&str, &str),
) -> Result<()> {
    let new = QualifiedName {
        namespace: Some(namespace.to_owned()),
        name: to.to_owned(),
    };
    check_new_type(context, &new)?;
    for found in context.search_tables()? {
        if part_with(&found.record, of)?.is_some() {
            return Err(failed(format!(
                "cannot rename type \"{}\": the definition of {} contains a cast to it; drop the \
                 constraint, default, index, policy, source or view first",
                of.name(),
                described(&found.record)
            ))
            .into());
        }
    }
    Ok(())
}

/// Checks that no consumer keeps a copy of rows whose message keys contain labels of the type.
fn check_not_in_keys(context: &Context<'_>, of: &TypeRecord) -> Result<()> {
    for id in &of.used_by {
        let Some(found) = context.catalog().table_by_id(context.snapshot(), *id)? else {
            continue;
        };
        let table = &found.record;
        let key = table.primary_key.iter().filter_map(|id| table.column(*id));
        let mut types = key.filter_map(|column| column.enum_type.as_ref());
        if types.any(|used| used.id == of.definition.id()) && !routes_of_copies(table).is_empty() {
            let message = format!(
                "cannot rename a label that is part of the message keys of table {}; add the new \
                 label and UPDATE the rows",
                table.qualified_name()
            );
            return Err(failed(message).into());
        }
    }
    Ok(())
}

/// Checks that a type can be moved to this namespace.
pub(super) fn check_move(context: &Context<'_>, of: &UserType, to: &str) -> Result<()> {
    match of.namespace() == to {
        true => Ok(()),
        false => check_new_name(context, of, (to, of.name())),
    }
}

/// Stores the new record of a type, whose name or namespace may have changed.
pub(super) fn put(
    context: &Context<'_>,
    draft: &mut Draft,
    found: Found<TypeRecord>,
    mut record: TypeRecord,
) -> Result<()> {
    if record.definition.namespace() != found.record.definition.namespace() {
        let namespace = context.writable_namespace(record.definition.namespace())?;
        record.namespace_id = namespace.record.id;
        touch(draft, namespace);
    }
    let key = keys::user_type(record.namespace_id, record.definition.name());
    if key == found.key {
        draft.put(key, json(&record));
    } else {
        draft.delete(found.key);
        draft.put_new(key, json(&record));
    }
    Ok(())
}

/// Writes the definition of a table with the new definition of a type. Existing messages keep the
/// old one.
fn change_table(
    context: &Context<'_>,
    draft: &mut Draft,
    found: Found<Table>,
    after: &Arc<EnumType>,
) -> Result<()> {
    let mut table = Table::clone(&found.record);
    let mut is_used = false;
    for column in &mut table.columns {
        if column.enum_type.as_ref().map(|of| of.id) != Some(after.id) {
            continue;
        }
        is_used = true;
        if column.default.is_some()
            && let Some(default) = literal_default(context, column)?
            && let Some(text) = renamed(&default, after)?
        {
            let text = text.replace('\'', "''");
            column.default = Some(DefaultExpr::Literal(format!("'{text}'")));
        }
        column.enum_type = Some(Arc::clone(after));
    }
    // Write a table that only casts to the type too, so that its expressions are compiled again.
    if !is_used && part_with(&table, &UserType::Enum(Arc::clone(after)))?.is_none() {
        return Ok(());
    }
    if is_used && table.view.is_none() {
        table.schema_version += 1;
        let key = keys::table_version(table.id, table.schema_version);
        draft.put_new(key, json(&table));
    }
    draft.put(found.key, json(&table));
    Ok(())
}

/// Returns the text of an enum value, or of an array of them, with the labels of the changed type.
/// Returns `None` if its labels are the same as before.
fn renamed(value: &Value, after: &Arc<EnumType>) -> types::Result<Option<String>> {
    let mut now = value.clone();
    let has_changed = types::enum_type::add_label(Some(after), &mut now) && now != *value;
    match now {
        Value::Enum(now) if has_changed => Ok(Some(now.label.clone())),
        Value::Array(all) if has_changed => {
            sql_functions::values::array_text::to_text(&all).map(Some)
        }
        _ => Ok(None),
    }
}

// ---- DROP TYPE --------------------------------------------------------------------------------

/// Plans DROP TYPE or DROP DOMAIN, as `action` says.
pub(super) fn drop(context: &Context<'_>, drop: &DropObject, action: &str) -> Result<Plan> {
    context.require(Role::Dba, action)?;
    let Some(found) = find(context, &drop.name)? else {
        let missing = no_type(&drop.name);
        return match drop.if_exists {
            true => Ok(Plan::nothing(Answer::skipped(&missing.message))),
            false => Err(missing.into()),
        };
    };
    check_unused(context, &found.record, |_| true)?;
    check_not_contained(context, &found.record.definition, |_| true)?;
    let qualified = found.record.definition.qualified_name();
    let mut draft = Draft::default();
    remove(context, &mut draft, found)?;
    draft.audit_object(&context.session, action, &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Type {qualified} dropped")))?)
}

/// Deletes the record of a type.
pub(in crate::plan) fn remove(
    context: &Context<'_>,
    draft: &mut Draft,
    found: Found<TypeRecord>,
) -> Result<()> {
    // These tables can use the type again without a change of its record.
    for id in &found.record.used_by {
        if let Some(table) = context.catalog().table_by_id(context.snapshot(), *id)? {
            draft.expect_unchanged(&table);
        }
    }
    draft.delete(found.key);
    Ok(())
}

/// Checks that no table depends on a type. Ignores the tables for which `counts` returns false.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` with the name of the first object that does.
pub(in crate::plan) fn check_unused(
    context: &Context<'_>,
    record: &TypeRecord,
    counts: impl Fn(&Table) -> bool,
) -> Result<()> {
    let (id, name) = (record.definition.id(), record.definition.name());
    for found in context.search_tables()? {
        let table = &found.record;
        if !counts(table) {
            continue;
        }
        let mut columns = table.columns.iter();
        let column = columns.find(|c| c.user_type().is_some_and(|of| of.id() == id));
        // A background job may be giving this type to a column.
        let will_use = table.rewrite.is_some() && record.used_by.contains(&table.id);
        let user = match column {
            Some(column) => Some(format!("column {} of {}", column.name, described(table))),
            None if will_use => Some(described(table)),
            None => part_with(table, &record.definition)?,
        };
        let Some(user) = user else {
            continue;
        };
        return Err(depends(&user, name).into());
    }
    Ok(())
}

/// Checks that no other type depends on a type. Ignores the types for which `counts` returns false.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` with the name of the first type that does.
pub(in crate::plan) fn check_not_contained(
    context: &Context<'_>,
    of: &UserType,
    counts: impl Fn(&TypeRecord) -> bool,
) -> Result<()> {
    match containing_type(context, of, counts)? {
        Some(user) => Err(depends(&user, of.name()).into()),
        None => Ok(()),
    }
}

fn depends(user: &str, name: &str) -> types::Error {
    SqlState::DependentObjects.failed(format!(
        "cannot drop type {name} because other objects depend on it: {user} depends on type \
         {name}; drop it first"
    ))
}

/// Returns the kind and the name of a table or view.
pub(super) fn described(table: &Table) -> String {
    let kind = if table.view.is_some() {
        "view"
    } else {
        sql_query::definitions::topics::kind_of(table)
    };
    format!("{kind} {}", table.qualified_name())
}

// ---- Labels in definitions --------------------------------------------------------------------

/// Refuses to rename a label that the definition of a table or view may contain in its SQL text,
/// because this text would still have the old label.
fn check_not_named(context: &Context<'_>, record: &TypeRecord, label: &str) -> Result<()> {
    for table in &crate::plan::schema::policies::holders(context)? {
        let mut sources = table.view.iter().flat_map(|view| &view.sources);
        let mut subqueries = table.policies.iter().flat_map(Policy::sources);
        let is_user = record.used_by.contains(&table.id)
            || subqueries.any(|id| record.used_by.contains(&id))
            || sources.any(|source| record.used_by.contains(&source.table_id))
            || part_with(table, &record.definition)?.is_some();
        if is_user && search(table, |expr| is_literal(expr, label))?.is_some() {
            return Err(failed(format!(
                "cannot rename enum label \"{label}\": the definition of {} contains it; drop the \
                 constraint, default, index, policy, source or view first",
                described(table)
            ))
            .into());
        }
    }
    Ok(())
}

/// Returns true for a string literal that is this label, or an array that may contain it.
fn is_literal(expr: &Expr, label: &str) -> bool {
    let Expr::Value(value) = expr else {
        return false;
    };
    let text = value.value.clone().into_string();
    text.is_some_and(|text| text == label || (text.starts_with('{') && text.contains(label)))
}
