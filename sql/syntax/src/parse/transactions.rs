//! Parses BEGIN, COMMIT, ROLLBACK and savepoints.

use sqlparser::tokenizer::Token;
use types::Result;

use super::tokens::Tokens;
use crate::statement::{Isolation, Statement, TransactionModes};

pub(super) fn begin(tokens: &mut Tokens<'_>, word: &str) -> Result<Statement> {
    if word == "START" {
        tokens.expect_words(&["TRANSACTION"])?;
    } else {
        skip_optional_words(tokens);
    }
    modes(tokens).map(Statement::Begin)
}

/// Parses the modes of a transaction.
pub(super) fn modes(tokens: &mut Tokens<'_>) -> Result<TransactionModes> {
    let mut modes = TransactionModes::default();
    loop {
        if tokens.take_words(&["ISOLATION", "LEVEL"]) {
            modes.isolation = Some(level(tokens)?);
        } else if tokens.take_words(&["READ", "ONLY"]) {
            modes.read_only = Some(true);
        } else if tokens.take_words(&["READ", "WRITE"]) {
            modes.read_only = Some(false);
        } else if tokens.take_words(&["DEFERRABLE"]) {
            modes.deferrable = Some(true);
        } else if tokens.take_words(&["NOT", "DEFERRABLE"]) {
            modes.deferrable = Some(false);
        } else {
            return Ok(modes);
        }
        let _comma = tokens.take(&Token::Comma);
    }
}

fn level(tokens: &mut Tokens<'_>) -> Result<Isolation> {
    if tokens.take_words(&["SERIALIZABLE"]) {
        Ok(Isolation::Serializable)
    } else if tokens.take_words(&["REPEATABLE", "READ"]) {
        Ok(Isolation::RepeatableRead)
    } else if tokens.take_words(&["READ", "COMMITTED"]) {
        Ok(Isolation::ReadCommitted)
    } else if tokens.take_words(&["READ", "UNCOMMITTED"]) {
        Ok(Isolation::ReadUncommitted)
    } else {
        let message = "the isolation levels are READ COMMITTED, REPEATABLE READ and SERIALIZABLE";
        Err(tokens.error(message))
    }
}

pub(super) fn commit(tokens: &mut Tokens<'_>) -> Result<Statement> {
    skip_optional_words(tokens);
    Ok(match chain(tokens)? {
        true => Statement::Chain { commits: true },
        false => Statement::Commit,
    })
}

pub(super) fn rollback(tokens: &mut Tokens<'_>) -> Result<Statement> {
    skip_optional_words(tokens);
    if tokens.take_words(&["TO"]) {
        return savepoint_name(tokens).map(Statement::RollbackTo);
    }
    Ok(match chain(tokens)? {
        true => Statement::Chain { commits: false },
        false => Statement::Rollback,
    })
}

/// Takes AND CHAIN or AND NO CHAIN, if one is next. Returns true for AND CHAIN.
fn chain(tokens: &mut Tokens<'_>) -> Result<bool> {
    if !tokens.take_words(&["AND"]) {
        return Ok(false);
    }
    let is_default = tokens.take_words(&["NO"]);
    tokens.expect_words(&["CHAIN"])?;
    Ok(!is_default)
}

pub(super) fn savepoint(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.name("a savepoint").map(Statement::Savepoint)
}

pub(super) fn release(tokens: &mut Tokens<'_>) -> Result<Statement> {
    savepoint_name(tokens).map(Statement::ReleaseSavepoint)
}

fn savepoint_name(tokens: &mut Tokens<'_>) -> Result<String> {
    let _optional = tokens.take_words(&["SAVEPOINT"]);
    tokens.name("a savepoint")
}

/// Skips optional words that have no effect.
fn skip_optional_words(tokens: &mut Tokens<'_>) {
    let _either = tokens.take_words(&["TRANSACTION"]) || tokens.take_words(&["WORK"]);
}
