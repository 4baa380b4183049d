//! Parses EXECUTE AS USER.

use sqlparser::tokenizer::Token;
use types::Result;

use super::dml::{delete, insert, select, update};
use super::tokens::Tokens;
use super::{queues, steps, with};
use crate::statement::{ExecuteAs, Statement};

pub(super) fn execute_as(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["AS", "USER"])?;
    let user = tokens.given_string("a user's id")?;
    let ignores_policies = tokens.take_words(&["WITHOUT", "POLICIES"]);
    tokens.expect(&Token::LParen)?;
    let statement = if with::writes(tokens) {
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
    } else if tokens.take_words(&["SIGNAL"]) {
        steps::notify(tokens, true)?
    } else if tokens.take_words(&["CANCEL"]) {
        steps::notify(tokens, false)?
    } else {
        return Err(tokens.expected("SELECT, INSERT, UPDATE, DELETE, PUBLISH, SIGNAL or CANCEL"));
    };
    let _optional = tokens.take_semicolon();
    tokens.expect(&Token::RParen)?;
    Ok(Statement::ExecuteAs(ExecuteAs {
        user,
        ignores_policies,
        statement: Box::new(statement),
    }))
}
