//! Constraints in the definition of a table, the names of constraints and indexes, and the errors
//! for existing rows that violate a constraint.

use sql_catalog::failure::Result;
use sql_syntax::names::{check_new, generated};
use sql_syntax::parse::columns_in;
use sql_syntax::statement::{CheckConstraint, UniqueConstraint};
use storage::keys::catalog as keys;
use types::schema::{Check, Table};
use types::{Error, ErrorCode, SqlState};

use super::expressions::{compile_check, text_in, uses_session_zone};
use crate::limits::CHECKS_MAX;
use crate::plan::context::{Context, invalid};

/// The name of a CHECK condition in error messages.
const CHECK: &str = "check constraint";

/// Adds a constraint to the definition of a table. Existing rows are not checked.
///
/// # Errors
/// Those of [`compile_check`].
pub(super) fn add_check(
    context: &Context<'_>,
    table: &mut Table,
    constraint: &CheckConstraint,
) -> Result<()> {
    if table.checks.len() >= CHECKS_MAX {
        let message = format!("a table can have at most {CHECKS_MAX} CHECK constraints");
        return Err(invalid(message).into());
    }
    let condition = text_in(context, &table.namespace, &constraint.condition, CHECK)?;
    let depends_on_session = compile_check(context, table, &condition)?.depends_on_session()
        || uses_session_zone(context, table, &condition)?;
    let columns = columns_in(table, &condition)?;
    let column = columns.first().filter(|_| columns.len() == 1);
    let column = column.and_then(|only| table.column(*only));
    let base = column.map(|column| column.name.as_str());
    let name = new_name(table, constraint.name.as_deref(), base, "check")?;
    table.checks.push(Check {
        name,
        condition,
        depends_on_session,
        not_valid: constraint.not_valid,
        checked_by: None,
        comment: None,
    });
    Ok(())
}

/// Returns the name of a new constraint. If no name is `given`, this is the name that PostgreSQL
/// would choose, such as `table_column_check`, followed by a number if that name is taken.
pub(super) fn new_name(
    table: &Table,
    given: Option<&str>,
    columns: Option<&str>,
    kind: &str,
) -> types::Result<String> {
    if let Some(name) = given {
        check_new("constraint name", name)?;
        if has_constraint(table, name) {
            return Err(duplicate(table, name));
        }
        return Ok(name.to_owned());
    }
    let mut number = 0;
    loop {
        let name = generated(&table.name, columns, kind, number);
        if !has_constraint(table, &name) {
            return Ok(name);
        }
        number += 1;
    }
}

/// Returns the name of a new primary key, or `None` if it has the default name.
pub(super) fn key_name(table: &Table, given: Option<&str>) -> types::Result<Option<String>> {
    let Some(name) = given.filter(|name| **name != format!("{}_pkey", table.name)) else {
        return Ok(None);
    };
    check_new("constraint name", name)?;
    match has_constraint(table, name) {
        true => Err(duplicate(table, name)),
        false => Ok(Some(name.to_owned())),
    }
}

fn duplicate(table: &Table, name: &str) -> Error {
    let table = &table.name;
    SqlState::DuplicateObject.failed(format!(
        "constraint \"{name}\" for relation \"{table}\" already exists"
    ))
}

pub(in crate::plan) fn has_constraint(table: &Table, name: &str) -> bool {
    let mut unique = table.indexes.iter().filter(|index| index.unique);
    table.checks.iter().any(|check| check.name == name)
        || table.foreign_keys.iter().any(|key| key.name == name)
        || unique.any(|index| index.name == name)
        || name == table.key_name()
}

/// Returns `CHECK_VIOLATION` for a constraint that existing rows violate.
pub(in crate::plan) fn violated_by_rows(table: &Table, constraint: &str) -> Error {
    let message = format!(
        "check constraint \"{constraint}\" of relation \"{}\" is violated by some row",
        table.name
    );
    Error::new(ErrorCode::CheckViolation, message)
        .of_table(&table.name)
        .of_constraint(constraint)
}

/// Returns `NOT_NULL_VIOLATION` for a column that cannot become NOT NULL.
pub(in crate::plan) fn contains_null_error(table: &Table, column: &str) -> Error {
    let message = format!(
        "column \"{column}\" of relation \"{}\" contains null values",
        table.name
    );
    Error::new(ErrorCode::NotNullViolation, message)
        .of_table(&table.name)
        .of_column(column)
}

/// Returns `INVALID_SQL` if the table does not have a column after INCLUDE.
pub(super) fn check_included(table: &Table, constraint: &UniqueConstraint) -> types::Result<()> {
    let mut included = constraint.included.iter();
    match included.find(|name| table.column_named(name).is_none()) {
        Some(name) => {
            let message = format!("column \"{name}\" named in key does not exist");
            Err(SqlState::UndefinedColumn.invalid(message))
        }
        None => Ok(()),
    }
}

/// Returns the name for the index of a UNIQUE constraint. This is the given name, or the one that
/// PostgreSQL would choose.
pub(super) fn index_name(
    context: &Context<'_>,
    table: &Table,
    constraint: &UniqueConstraint,
) -> Result<String> {
    check_included(table, constraint)?;
    if let Some(name) = &constraint.name {
        check_new("constraint name", name)?;
        if is_index_name_taken(context, table, name)? {
            return Err(SqlState::DuplicateTable
                .failed(format!("relation \"{name}\" already exists"))
                .into());
        }
        let is_check = table.checks.iter().any(|check| check.name == *name);
        if is_check || table.foreign_keys.iter().any(|key| key.name == *name) {
            return Err(duplicate(table, name).into());
        }
        return Ok(name.clone());
    }
    let columns = [&*constraint.columns, &*constraint.included]
        .concat()
        .join("_");
    free_index_name(context, table, |number| {
        generated(&table.name, Some(&columns), "key", number)
    })
}

/// Returns an unused name for an index: the first of those that `name_of` returns for 0, 1 and so
/// on.
pub(super) fn free_index_name(
    context: &Context<'_>,
    table: &Table,
    name_of: impl Fn(u32) -> String,
) -> Result<String> {
    let mut number = 0;
    loop {
        let name = name_of(number);
        if !is_index_name_taken(context, table, &name)? {
            return Ok(name);
        }
        number += 1;
    }
}

pub(super) fn is_index_name_taken(
    context: &Context<'_>,
    table: &Table,
    name: &str,
) -> Result<bool> {
    let key = keys::index_name(table.namespace_id, name);
    Ok(table.indexes.iter().any(|index| index.name == name)
        || (table.has_primary_key() && table.key_name() == name)
        || context.snapshot().get(&key)?.is_some())
}
