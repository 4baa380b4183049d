//! Plans CREATE TYPE … AS (…), and ALTER TYPE for the fields of composite types.
//! `docs/adr/0030-composite-types.md` has the reasons for what is refused.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::user_types::used_types;
use sql_functions::values::composites::{Shape, column_of};
use sql_syntax::names::check_new;
use sql_syntax::statement::{
    AlterComposite, AttributeChange, AttributeDefinition, CreateComposite,
};
use storage::keys::catalog as keys;
use types::SqlState;
use types::limits::COLUMNS_MAX;
use types::schema::{Column, Role};
use types::user_type::{Attribute, Composite, TypeRecord, UserType};

use super::enum_types::{altered, described};
use super::type_texts::part_with;
use super::type_users::{self, check_new_type, find, no_type, put_new};
use crate::plan::context::{Context, failed, invalid};
use crate::plan::draft::{Draft, Plan};

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateComposite) -> Result<Plan> {
    context.require(Role::Dba, "CREATE TYPE")?;
    let namespace = check_new_type(context, &create.name)?;
    let (catalog, name) = (context.catalog(), &create.name.name);
    // Each table has a row type with its own name.
    let table = catalog.table(context.snapshot(), &namespace.record.name, name)?;
    if table.is_some() {
        return Err(SqlState::DuplicateObject
            .failed(format!("type \"{name}\" already exists"))
            .into());
    }
    let mut draft = Draft::default();
    let mut composite = Composite {
        id: draft.next_id(context.snapshot(), keys::COUNTER_TYPE)?,
        namespace: namespace.record.name.clone(),
        name: name.clone(),
        attributes: Vec::new(),
    };
    for definition in &create.attributes {
        add(context, &mut draft, &mut composite, definition)?;
    }
    let definition = checked(context, composite)?;
    let qualified = definition.qualified_name();
    put_new(context, &mut draft, namespace, definition);
    draft.audit_object(&context.session, "CREATE TYPE", &qualified, "");
    Ok(draft.into_plan(Answer::done(format!("Type {qualified} created")))?)
}

/// Checks the size of a type, together with the types in it.
fn checked(context: &Context<'_>, composite: Composite) -> Result<UserType> {
    let types = used_types(context.snapshot(), context.catalog(), &composite)?;
    Shape::of_composite(&composite, &types)?;
    Ok(UserType::Composite(Arc::new(composite)))
}

fn add(
    context: &Context<'_>,
    draft: &mut Draft,
    to: &mut Composite,
    definition: &AttributeDefinition,
) -> Result<()> {
    if to.attributes.len() >= COLUMNS_MAX {
        let message = format!("a composite type can have at most {COLUMNS_MAX} fields");
        return Err(invalid(message).into());
    }
    check_name(to, &definition.column.name)?;
    let attribute = attribute(context, draft, to, definition)?;
    to.attributes.push(attribute);
    Ok(())
}

/// Checks the name of a new field.
fn check_name(of: &Composite, name: &str) -> types::Result<()> {
    check_new("column name", name)?;
    match position(of, name) {
        Ok(_) => Err(SqlState::DuplicateColumn.failed(format!(
            "column \"{name}\" of relation \"{}\" already exists",
            of.name
        ))),
        Err(_) => Ok(()),
    }
}

fn position(of: &Composite, name: &str) -> types::Result<usize> {
    let mut attributes = of.attributes.iter();
    let position = attributes.position(|attribute| attribute.column.name == name);
    position.ok_or_else(|| {
        let message = format!(
            "column \"{name}\" of relation \"{}\" does not exist",
            of.name
        );
        SqlState::UndefinedColumn.invalid(message)
    })
}

/// Returns the field that a statement defines for the type `of`.
fn attribute(
    context: &Context<'_>,
    draft: &mut Draft,
    of: &Composite,
    definition: &AttributeDefinition,
) -> Result<Attribute> {
    let declared = &definition.column;
    let written = declared.type_name.as_ref();
    let (data_type, name) = type_users::resolve(context, declared.data_type, written, |other| {
        other.id() != of.id
    })?;
    let mut user_type = None;
    if let Some(name) = name {
        if let Some(mut column) = type_users::as_built_in(context, column_of(data_type), name)? {
            column.name.clone_from(&declared.name);
            return Ok(Attribute {
                column,
                user_type,
                is_array: false,
            });
        }
        let found = type_users::of_column(context, name)?;
        let id = found.record.definition.id();
        if id == of.id {
            let message = format!("composite type {name} cannot be made a member of itself");
            return Err(failed(message).into());
        }
        user_type = Some(id);
        type_users::touch_type(draft, found);
    }
    Ok(Attribute {
        column: Column {
            name: declared.name.clone(),
            is_float: declared.is_float,
            is_jsonb: declared.is_jsonb,
            has_own_name: declared.has_own_name,
            length: declared.length,
            second_digits: declared.second_digits,
            ..column_of(data_type)
        },
        user_type,
        // The data type of a built-in type already says that it is an array.
        is_array: definition.is_array && name == written,
    })
}

pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterComposite) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TYPE")?;
    let found = find(context, &alter.name)?.ok_or_else(|| no_type(&alter.name))?;
    let UserType::Composite(before) = &found.record.definition else {
        return Err(failed(format!("\"{}\" is not a composite type", alter.name.name)).into());
    };
    let mut draft = Draft::default();
    check_unused(context, &found.record)?;
    let mut after = Composite::clone(before);
    for change in &alter.changes {
        match change {
            AttributeChange::Add(definition) => add(context, &mut draft, &mut after, definition)?,
            AttributeChange::Drop { name, if_exists } => {
                if !if_exists {
                    position(&after, name)?;
                }
                after.attributes.retain(|of| of.column.name != *name);
            }
            AttributeChange::Retype(definition) => {
                let at = position(&after, &definition.column.name)?;
                after.attributes[at] = attribute(context, &mut draft, before, definition)?;
            }
            AttributeChange::Rename { name, to } => {
                let at = position(&after, name)?;
                check_name(&after, to)?;
                after.attributes[at].column.name.clone_from(to);
            }
        }
    }
    altered(context, draft, found, checked(context, after)?)
}

/// Refuses to change the fields of a type that a view or another type uses. The columns of the view
/// would change, and the other type could become too large or contain itself.
fn check_unused(context: &Context<'_>, record: &TypeRecord) -> Result<()> {
    let of = &record.definition;
    let mut user = type_users::containing_type(context, of, |_| true)?;
    for id in &record.used_by {
        if let Some(found) = context.catalog().table_by_id(context.snapshot(), *id)?
            && user.is_none()
        {
            user = part_with(&found.record, of)?.map(|_| described(&found.record));
        }
    }
    match user {
        Some(user) => Err(type_users::unsupported(&format!(
            "changing the fields of type {}, which {user} uses; drop that first",
            of.name()
        ))
        .into()),
        None => Ok(()),
    }
}
