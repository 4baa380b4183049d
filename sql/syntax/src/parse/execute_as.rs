//! Parses EXECUTE AS USER and EXECUTE AS EVERY USER.

use sqlparser::tokenizer::Token;
use types::Result;

use super::dml::{delete, insert, select, update};
use super::tokens::{Tokens, unsupported};
use super::{merge, queues, steps, with};
use crate::statement::{EveryUser, ExecuteAs, Statement};

pub(super) fn execute_as(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["AS", "EVERY"]) {
        return every_user(tokens);
    }
    tokens.expect_words(&["AS", "USER"])?;
    let user = tokens.given_string("a user's id")?;
    let ignores_policies = tokens.take_words(&["WITHOUT", "POLICIES"]);
    tokens.expect(&Token::LParen)?;
    let statement = Box::new(inner(tokens)?);
    let _optional = tokens.take_semicolon();
    tokens.expect(&Token::RParen)?;
    Ok(Statement::ExecuteAs(ExecuteAs {
        user,
        ignores_policies,
        statement,
    }))
}

fn every_user(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["USER"])?;
    let _always = tokens.take_words(&["WITHOUT", "POLICIES"]);
    tokens.expect(&Token::LParen)?;
    let start = tokens.location();
    let statement = Box::new(inner(tokens)?);
    if let Some(part) = not_for_every_user(&statement) {
        let message = format!("not supported: {part} in EXECUTE AS EVERY USER");
        return Err(unsupported(&message, start));
    }
    let text = tokens.text_from(start).to_owned();
    let _optional = tokens.take_semicolon();
    tokens.expect(&Token::RParen)?;
    Ok(Statement::EveryUser(EveryUser { statement, text }))
}

/// Returns the part of a statement that only EXECUTE AS USER can run.
fn not_for_every_user(statement: &Statement) -> Option<&'static str> {
    let returning = match statement {
        _ if statement.locks_rows() => return Some("FOR UPDATE"),
        Statement::Select(_) | Statement::LeaderSelect(_) | Statement::Merge(_) => return None,
        Statement::Insert(insert) => &insert.returning,
        Statement::Update(update) => &update.returning,
        Statement::Delete(delete) => &delete.returning,
        Statement::With(with) if with.statement.kind() == "SELECT" => {
            return Some("a query that changes rows");
        }
        Statement::With(with) => return not_for_every_user(&with.statement),
        Statement::AdvisoryLocks(_) => return Some("advisory locks"),
        other => return Some(other.kind()),
    };
    returning.as_ref().map(|_| "RETURNING")
}

/// Parses the statement between the parentheses.
fn inner(tokens: &mut Tokens<'_>) -> Result<Statement> {
    Ok(if with::writes(tokens) {
        with::with(tokens)?
    } else if tokens.at_query() {
        select(tokens)?
    } else if tokens.take_words(&["INSERT"]) {
        insert(tokens)?
    } else if tokens.take_words(&["UPDATE"]) {
        update(tokens)?
    } else if tokens.take_words(&["DELETE"]) {
        delete(tokens)?
    } else if tokens.take_words(&["MERGE"]) {
        merge::merge(tokens)?
    } else if tokens.take_words(&["PUBLISH"]) {
        queues::publish(tokens)?
    } else if tokens.take_words(&["SIGNAL"]) {
        steps::notify(tokens, true)?
    } else if tokens.take_words(&["CANCEL"]) {
        steps::notify(tokens, false)?
    } else {
        let expected = "SELECT, INSERT, UPDATE, DELETE, MERGE, PUBLISH, SIGNAL or CANCEL";
        return Err(tokens.expected(expected));
    })
}
