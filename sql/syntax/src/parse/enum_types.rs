//! Parses CREATE TYPE, ALTER TYPE and DROP TYPE.

use sqlparser::tokenizer::Token;
use types::Result;

use super::clauses::{drop_objects, if_not_exists};
use super::composite_types;
use super::no_effect::owner;
use super::tokens::Tokens;
use crate::statement::{AlterType, CreateType, LabelPlace, OwnedKind, Statement, TypeAlteration};

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let name = tokens.qualified_name("a type")?;
    let has_as = tokens.take_words(&["AS"]);
    if has_as && tokens.at(&Token::LParen) {
        return composite_types::create(tokens, name);
    }
    if !has_as && (tokens.at_statement_end()) {
        let message = "not supported: shell types; use CREATE DOMAIN or an enum type";
        return Err(tokens.unsupported(message));
    }
    if !(has_as && tokens.take_words(&["ENUM"])) {
        return Err(tokens.expected("AS ENUM or AS (…)"));
    }
    let labels = match tokens.at(&Token::LParen) {
        true => labels(tokens)?,
        false => return Err(tokens.expected("the labels of the type in parentheses")),
    };
    Ok(Statement::CreateType(CreateType { name, labels }))
}

/// Parses a list of labels in parentheses, which may be empty.
fn labels(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    tokens.expect(&Token::LParen)?;
    let labels = match tokens.at(&Token::RParen) {
        true => Vec::new(),
        false => tokens.list(|tokens| tokens.string("a label"))?,
    };
    tokens.expect(&Token::RParen)?;
    Ok(labels)
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let name = tokens.qualified_name("a type")?;
    if let Some(change) = owner(tokens, (OwnedKind::Type, "ALTER TYPE"), (&name, false))? {
        return Ok(change);
    }
    if composite_types::at_change(tokens) {
        return composite_types::alter(tokens, name);
    }
    let change = if tokens.take_words(&["ADD", "VALUE"]) {
        let if_not_exists = if_not_exists(tokens)?;
        let label = tokens.string("a label")?;
        let place = match () {
            () if tokens.take_words(&["BEFORE"]) => {
                Some(LabelPlace::Before(tokens.string("a label")?))
            }
            () if tokens.take_words(&["AFTER"]) => {
                Some(LabelPlace::After(tokens.string("a label")?))
            }
            () => None,
        };
        TypeAlteration::Add {
            label,
            if_not_exists,
            place,
        }
    } else if tokens.take_words(&["RENAME", "VALUE"]) {
        let label = tokens.string("a label")?;
        tokens.expect_words(&["TO"])?;
        let to = tokens.string("a label")?;
        TypeAlteration::Rename { label, to }
    } else if tokens.take_words(&["RENAME", "TO"]) {
        TypeAlteration::RenameType(tokens.name("a type")?)
    } else if tokens.take_words(&["SET", "SCHEMA"]) {
        TypeAlteration::SetNamespace(tokens.name("a namespace")?)
    } else {
        return Err(tokens.expected("ADD VALUE, RENAME VALUE, RENAME TO or SET SCHEMA"));
    };
    Ok(Statement::AlterType(AlterType { name, change }))
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_objects(tokens, "a type", Statement::DropType)
}
