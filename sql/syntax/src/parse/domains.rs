//! Parses CREATE DOMAIN, ALTER DOMAIN and DROP DOMAIN.

use sqlparser::tokenizer::Location;
use types::{Error, Result};

use super::clauses::{cascade, drop_objects, if_exists};
use super::column_types::{collation_of, column_type};
use super::constraints::{added_constraint, check, constraint_name};
use super::no_effect::owner;
use super::tables::{default_value, nullability, unsupported_constraint};
use super::tokens::{Tokens, invalid};
use crate::statement::{
    AlterDomain, ColumnDefinition, CreateDomain, DomainChange, OwnedKind, Statement,
    TableConstraint,
};

/// The name by which the constraints of a domain refer to a value.
const VALUE: &str = "value";

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let name = tokens.qualified_name("a domain")?;
    let _optional = tokens.take_words(&["AS"]);
    let declared = column_type(tokens)?;
    let (mut nullable, mut default, mut checks) = (None, None, Vec::new());
    loop {
        let constraint = constraint_name(tokens)?;
        let at = tokens.location();
        if let Some(null) = nullability(tokens) {
            if nullable.is_some_and(|before| before != null) {
                return Err(invalid("conflicting NULL/NOT NULL constraints", at));
            }
            nullable = Some(null);
        } else if tokens.take_words(&["DEFAULT"]) {
            if default.replace(default_value(tokens)?).is_some() {
                return Err(invalid("multiple default expressions", at));
            }
        } else if tokens.take_words(&["CHECK"]) {
            checks.push(check(tokens, constraint)?);
        } else if collation_of(tokens, &declared)? {
            // The collation has no effect.
        } else if tokens.take_words(&["UNIQUE"]) {
            return Err(impossible("unique", at));
        } else if tokens.take_words(&["PRIMARY", "KEY"]) {
            return Err(impossible("primary key", at));
        } else if tokens.take_words(&["REFERENCES"]) {
            return Err(impossible("foreign key", at));
        } else if constraint.is_some() {
            return Err(tokens.expected("a constraint"));
        } else {
            unsupported_constraint(tokens)?;
            break;
        }
    }
    let value = ColumnDefinition {
        name: VALUE.to_owned(),
        data_type: declared.data_type,
        is_float: declared.is_float,
        is_jsonb: declared.is_jsonb,
        has_own_name: declared.has_own_name,
        length: declared.length,
        second_digits: declared.second_digits,
        type_name: declared.type_name,
        nullable: nullable.unwrap_or(true),
        default: default.flatten(),
        generated: None,
        sequence: None,
    };
    Ok(Statement::CreateDomain(Box::new(CreateDomain {
        name,
        value,
        checks,
    })))
}

/// Returns the error for a constraint that only tables can have.
fn impossible(kind: &str, at: Location) -> Error {
    invalid(&format!("{kind} constraints not possible for domains"), at)
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let name = tokens.qualified_name("a domain")?;
    if let Some(change) = owner(tokens, (OwnedKind::Type, "ALTER DOMAIN"), (&name, false))? {
        return Ok(change);
    }
    let change = change(tokens)?;
    Ok(Statement::AlterDomain(Box::new(AlterDomain {
        name,
        change,
    })))
}

fn change(tokens: &mut Tokens<'_>) -> Result<DomainChange> {
    Ok(if tokens.take_words(&["SET", "DEFAULT"]) {
        DomainChange::Default(default_value(tokens)?)
    } else if tokens.take_words(&["DROP", "DEFAULT"]) {
        DomainChange::Default(None)
    } else if tokens.take_words(&["SET", "NOT", "NULL"]) {
        DomainChange::Nullable(false)
    } else if tokens.take_words(&["DROP", "NOT", "NULL"]) {
        DomainChange::Nullable(true)
    } else if tokens.take_words(&["ADD"]) {
        let at = tokens.location();
        match added_constraint(tokens)? {
            Some(TableConstraint::Check(check)) => DomainChange::AddCheck(check),
            Some(TableConstraint::Unique(_) | TableConstraint::UniqueIndex { .. }) => {
                return Err(impossible("unique", at));
            }
            Some(TableConstraint::PrimaryKey(_)) => return Err(impossible("primary key", at)),
            Some(TableConstraint::ForeignKey(_)) => return Err(impossible("foreign key", at)),
            None => return Err(tokens.expected("a constraint")),
        }
    } else if tokens.take_words(&["DROP", "CONSTRAINT"]) {
        let if_exists = if_exists(tokens)?;
        let name = tokens.name("a constraint")?;
        // CASCADE has no effect, because nothing depends on a constraint.
        let _ignored = cascade(tokens);
        DomainChange::DropCheck { name, if_exists }
    } else if tokens.take_words(&["RENAME", "CONSTRAINT"]) {
        let name = tokens.name("a constraint")?;
        tokens.expect_words(&["TO"])?;
        let to = tokens.name("a constraint")?;
        DomainChange::RenameCheck { name, to }
    } else if tokens.take_words(&["RENAME", "TO"]) {
        DomainChange::Rename(tokens.name("a domain")?)
    } else if tokens.take_words(&["SET", "SCHEMA"]) {
        DomainChange::SetNamespace(tokens.name("a namespace")?)
    } else {
        let known = "SET or DROP DEFAULT, SET or DROP NOT NULL, ADD, DROP CONSTRAINT, RENAME or \
                     SET SCHEMA";
        return Err(tokens.expected(known));
    })
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_objects(tokens, "a domain", Statement::DropDomain)
}
