//! Parses ALTER TABLE.

use types::Result;
use types::schema::DefaultExpr;

use super::clauses::{cascade, if_exists, if_not_exists, table_name};
use super::column_sequences::identity_change;
use super::column_types::{collation_of, column_type};
use super::constraints::{added_constraint, deferrable};
use super::no_effect::{self, owner};
use super::tables::{added_column, default_value};
use super::tokens::Tokens;
use crate::statement::{
    AlterTable, OwnedKind, RelationKind, Statement, TableChange, TablePart, TypeChange,
};

pub(super) fn alter_table(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let table = table_name(tokens)?;
    if let Some(change) = owner(
        tokens,
        (OwnedKind::Relation, "ALTER TABLE"),
        (&table, if_exists),
    )? {
        return Ok(change);
    }
    let mut kind = RelationKind::Table;
    let changes = if let Some(change) = no_effect::view_options(tokens)? {
        kind = RelationKind::View;
        vec![change]
    } else if tokens.take_words(&["RENAME"]) {
        vec![rename(tokens)?]
    } else if let Some(change) = set_namespace(tokens)? {
        vec![change]
    } else {
        tokens.list(change)?
    };
    Ok(Statement::AlterTable(Box::new(AlterTable {
        table,
        kind,
        tag: "ALTER TABLE",
        if_exists,
        changes,
    })))
}

/// Parses the change after RENAME.
pub(super) fn rename(tokens: &mut Tokens<'_>) -> Result<TableChange> {
    if tokens.take_words(&["TO"]) {
        return Ok(TableChange::RenameTable(tokens.name("a table")?));
    }
    if tokens.take_words(&["CONSTRAINT"]) {
        let name = tokens.name("a constraint")?;
        tokens.expect_words(&["TO"])?;
        let to = tokens.name("a constraint")?;
        return Ok(TableChange::RenameConstraint { name, to });
    }
    let _optional = tokens.take_words(&["COLUMN"]);
    let column = tokens.name("a column")?;
    tokens.expect_words(&["TO"])?;
    let to = tokens.name("a column")?;
    Ok(TableChange::Rename { column, to })
}

/// Parses one change in the comma-separated list of ALTER TABLE. RENAME and SET SCHEMA cannot be in
/// such a list.
fn change(tokens: &mut Tokens<'_>) -> Result<TableChange> {
    if tokens.take_words(&["ADD"]) {
        return match added_constraint(tokens)? {
            Some(constraint) => Ok(TableChange::AddConstraint(constraint)),
            None => add_column(tokens),
        };
    }
    if tokens.take_words(&["VALIDATE", "CONSTRAINT"]) {
        return tokens.name("a constraint").map(TableChange::Validate);
    }
    if tokens.take_words(&["ALTER", "CONSTRAINT"]) {
        return Ok(TableChange::AlterConstraint {
            name: tokens.name("a constraint")?,
            deferrable: deferrable(tokens)?,
        });
    }
    if tokens.take_words(&["DROP", "CONSTRAINT"]) {
        let if_exists = if_exists(tokens)?;
        let name = tokens.name("a constraint")?;
        return Ok(TableChange::DropConstraint {
            name,
            if_exists,
            cascade: cascade(tokens),
        });
    }
    if tokens.take_words(&["DROP"]) {
        let _optional = tokens.take_words(&["COLUMN"]);
        let if_exists = if_exists(tokens)?;
        let column = tokens.name("a column")?;
        return Ok(TableChange::Drop {
            column,
            if_exists,
            cascade: cascade(tokens),
        });
    }
    if tokens.take_words(&["ALTER"]) {
        return column_change(tokens);
    }
    for (word, is_on) in [("ENABLE", true), ("DISABLE", false)] {
        if tokens.take_words(&[word, "ROW", "LEVEL", "SECURITY"]) {
            return Ok(TableChange::RowSecurity(is_on));
        }
        if tokens.take_words(&[word, "TRIGGER"]) {
            let with_keys = tokens.take_words(&["ALL"]);
            let is_all = with_keys || tokens.take_words(&["USER"]);
            return Ok(TableChange::Triggers {
                name: (!is_all).then(|| tokens.name("a trigger")).transpose()?,
                with_keys,
                is_enabled: is_on,
            });
        }
    }
    if let Some(change) = no_effect::table_change(tokens)? {
        return Ok(change);
    }
    Err(match tokens.peek_words(&["RENAME"]) {
        true => tokens.error("RENAME cannot be combined with other changes"),
        false => tokens.expected("ADD, DROP, RENAME, VALIDATE or ALTER COLUMN"),
    })
}

/// Parses SET SCHEMA, if it is next.
pub(super) fn set_namespace(tokens: &mut Tokens<'_>) -> Result<Option<TableChange>> {
    let is_next = tokens.take_words(&["SET", "SCHEMA"]) || tokens.take_words(&["SET", "NAMESPACE"]);
    let namespace = is_next.then(|| tokens.name("a namespace")).transpose()?;
    Ok(namespace.map(TableChange::SetNamespace))
}

fn add_column(tokens: &mut Tokens<'_>) -> Result<TableChange> {
    let _optional = tokens.take_words(&["COLUMN"]);
    let if_not_exists = if_not_exists(tokens)?;
    let (column, constraints) = added_column(tokens)?;
    Ok(TableChange::Add {
        column,
        if_not_exists,
        constraints,
    })
}

fn column_change(tokens: &mut Tokens<'_>) -> Result<TableChange> {
    let _optional = tokens.take_words(&["COLUMN"]);
    let column = tokens.name("a column")?;
    if let Some(what) = no_effect::column_change(tokens)? {
        let part = Some(TablePart::Column(column));
        return Ok(TableChange::NoEffect { what, part });
    }
    if tokens.take_words(&["SET", "DEFAULT"]) {
        let default = default_value(tokens)?.unwrap_or_else(DefaultExpr::null);
        Ok(TableChange::Default {
            column,
            default: Some(default),
        })
    } else if tokens.take_words(&["DROP", "DEFAULT"]) {
        let default = None;
        Ok(TableChange::Default { column, default })
    } else if tokens.take_words(&["SET", "NOT", "NULL"]) {
        let nullable = false;
        Ok(TableChange::Nullable { column, nullable })
    } else if tokens.take_words(&["DROP", "NOT", "NULL"]) {
        let nullable = true;
        Ok(TableChange::Nullable { column, nullable })
    } else if tokens.take_words(&["DROP", "EXPRESSION"]) {
        let if_exists = if_exists(tokens)?;
        Ok(TableChange::DropExpression { column, if_exists })
    } else if tokens.take_words(&["TYPE"]) || tokens.take_words(&["SET", "DATA", "TYPE"]) {
        let declared = column_type(tokens)?;
        let _always = collation_of(tokens, &declared)?;
        let using = match tokens.take_words(&["USING"]) {
            true => Some(tokens.expr()?),
            false => None,
        };
        Ok(TableChange::Type(TypeChange {
            column,
            data_type: declared.data_type,
            is_float: declared.is_float,
            is_jsonb: declared.is_jsonb,
            has_own_name: declared.has_own_name,
            length: declared.length,
            second_digits: declared.second_digits,
            type_name: declared.type_name,
            using,
        }))
    } else if let Some(change) = identity_change(tokens)? {
        Ok(TableChange::Identity { column, change })
    } else {
        Err(tokens.expected("TYPE, ADD GENERATED, SET, DROP or RESTART"))
    }
}
