//! Parses EXECUTE AS USER.

use sqlparser::tokenizer::Token;
use types::Result;

use super::dialect::BoundedDialect;
use super::dml::{delete, insert, select, update};
use super::tokens::Tokens;
use super::{queues, with};
use crate::statement::{ExecuteAs, Statement};

pub(super) fn execute_as(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["AS", "USER"])?;
    let user = tokens.given_string("a user's id")?;
    tokens.expect(&Token::LParen)?;
    let statement = if tokens.peek_words(&["WITH"]) && with::command(tokens).writes {
        with::with(tokens)?
    } else if tokens.at_query() {
        select(tokens)?
    } else if tokens.take_words(&["INSERT"]) {
        insert(tokens)?
    } else if tokens.take_words(&["UPDATE"]) {
        update(tokens)?
    } else if tokens.take_words(&["DELETE"]) {
        delete(tokens)?
    } else if tokens.take_words(&["PUBLISH"]) {
        queues::publish(tokens)?
    } else {
        return Err(tokens.expected("SELECT, INSERT, UPDATE, DELETE or PUBLISH"));
    };
    let _optional = tokens.take_semicolon();
    tokens.expect(&Token::RParen)?;
    Ok(Statement::ExecuteAs(ExecuteAs {
        user,
        statement: Box::new(statement),
    }))
}

/// Returns the command inside EXECUTE AS USER, such as INSERT, without parsing it. Returns `None`
/// for other texts.
pub fn executed_command(text: &str) -> Option<String> {
    let dialect = BoundedDialect::new();
    let mut tokens = Tokens::new(text, &dialect).ok()?;
    tokens.expect_words(&["EXECUTE", "AS", "USER"]).ok()?;
    tokens.given_string("a user's id").ok()?;
    tokens.expect(&Token::LParen).ok()?;
    match tokens.peek_words(&["WITH"]) {
        true => Some(with::command(&tokens).word.to_owned()),
        false => tokens.statement_word(),
    }
}
