//! Parses CREATE TRIGGER and DROP TRIGGER, each after the word TRIGGER.

use sqlparser::tokenizer::{Location, Token};
use types::{Error, Result};

use super::clauses::{cascade, if_exists};
use super::functions::signature;
use super::tokens::{Tokens, invalid, unsupported};
use crate::statement::{CreateTrigger, DropTrigger, Statement};

pub(super) fn create(tokens: &mut Tokens<'_>, or_replace: bool) -> Result<Statement> {
    let name = tokens.name("a trigger")?;
    if tokens.peek_words(&["AFTER"]) || tokens.peek_words(&["INSTEAD"]) {
        return Err(other_kind(tokens.location()));
    }
    tokens.expect_words(&["BEFORE"])?;
    let (on_insert, on_update) = events(tokens)?;
    tokens.expect_words(&["ON"])?;
    let table = tokens.qualified_name("a table")?;
    if !tokens.take_words(&["FOR", "EACH", "ROW"]) && !tokens.take_words(&["FOR", "ROW"]) {
        return Err(other_kind(tokens.location()));
    }
    let mut condition = None;
    if tokens.take_words(&["WHEN"]) {
        tokens.expect(&Token::LParen)?;
        condition = Some(tokens.expr()?);
        tokens.expect(&Token::RParen)?;
    }
    tokens.expect_words(&["EXECUTE"])?;
    if !tokens.take_words(&["PROCEDURE"]) {
        tokens.expect_words(&["FUNCTION"])?;
    }
    let at = tokens.location();
    let (function, arguments) = signature(tokens)?;
    if !arguments.is_empty() {
        let message = "not supported: triggers with arguments; create a function that assigns to \
                       the columns of NEW";
        return Err(unsupported(message, at));
    }
    Ok(Statement::CreateTrigger(Box::new(CreateTrigger {
        name,
        or_replace,
        table,
        on_insert,
        on_update,
        condition,
        function,
    })))
}

/// Parses the events. Returns [`CreateTrigger::on_insert`] and [`CreateTrigger::on_update`].
fn events(tokens: &mut Tokens<'_>) -> Result<(bool, Option<Vec<String>>)> {
    let (mut on_insert, mut on_update) = (false, None);
    loop {
        let at = tokens.location();
        let is_repeated = if tokens.take_words(&["INSERT"]) {
            std::mem::replace(&mut on_insert, true)
        } else if tokens.take_words(&["UPDATE", "OF"]) {
            let columns = tokens.list(|tokens| tokens.name("a column"))?;
            on_update.replace(columns).is_some()
        } else if tokens.take_words(&["UPDATE"]) {
            on_update.replace(Vec::new()).is_some()
        } else if tokens.peek_words(&["DELETE"]) || tokens.peek_words(&["TRUNCATE"]) {
            return Err(other_kind(at));
        } else {
            return Err(tokens.expected("INSERT or UPDATE"));
        };
        if is_repeated {
            return Err(invalid("duplicate trigger events specified", at));
        }
        if !tokens.take_words(&["OR"]) {
            return Ok((on_insert, on_update));
        }
    }
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let name = tokens.name("a trigger")?;
    tokens.expect_words(&["ON"])?;
    let table = tokens.qualified_name("a table")?;
    let _either = cascade(tokens);
    Ok(Statement::DropTrigger(Box::new(DropTrigger {
        name,
        table,
        if_exists,
    })))
}

fn other_kind(at: Location) -> Error {
    let message = "not supported: triggers other than BEFORE INSERT OR UPDATE … FOR EACH ROW; use \
                   ALTER TOPIC … ADD SOURCE, which creates a message for each change";
    unsupported(message, at)
}
