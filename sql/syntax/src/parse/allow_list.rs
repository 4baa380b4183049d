//! Parses ALLOW STATEMENT, DROP STATEMENT and the values of `user_statements`.

use sqlparser::tokenizer::{Token, TokenWithSpan};
use types::{Result, SqlState};

use super::clauses::if_exists;
use super::dialect::BoundedDialect;
use super::tokens::Tokens;
use crate::limits::ALLOWED_STATEMENT_MAX_BYTES;
use crate::statement::{ChangeAllowList, Statement, UserStatements};

/// Statements that contain or generate others, which an entry would not fix.
const NOT_LISTABLE: [&str; 6] = ["ALLOW", "COPY", "DECLARE", "DO", "EXECUTE", "PREPARE"];

type Parse = fn(&mut Tokens<'_>) -> Result<Statement>;

pub(super) fn allow(tokens: &mut Tokens<'_>, parse: Parse) -> Result<Statement> {
    tokens.expect_words(&["STATEMENT"])?;
    let name = tokens.name("a name")?;
    tokens.expect_words(&["AS"])?;
    if let Some(word) = NOT_LISTABLE.iter().find(|word| tokens.peek_words(&[word])) {
        return Err(tokens.unsupported(&format!("not supported: ALLOW STATEMENT of {word}")));
    }
    let start = tokens.location();
    let text = tokens.take_rest().to_owned();
    if text.len() > ALLOWED_STATEMENT_MAX_BYTES {
        let max = ALLOWED_STATEMENT_MAX_BYTES;
        return Err(tokens.error(&format!("an allowed statement has at most {max} bytes")));
    }
    // Some places take only a string or a number, as in `INTERVAL $1`. So an error counts only if
    // it does not depend on what `$n` stands for.
    let check = |literal: Option<Token>| {
        let mut edit = |all: &mut [TokenWithSpan]| {
            for each in all {
                if let (Token::Placeholder(_), Some(literal)) = (&each.token, &literal) {
                    each.token = literal.clone();
                }
            }
        };
        let dialect = BoundedDialect::new();
        let inner = Tokens::edited(&text, &dialect, &mut edit);
        inner.and_then(|mut inner| parse(&mut inner)).err()
    };
    let literals = [
        Token::SingleQuotedString("1".into()),
        Token::Number("1".into(), false),
    ];
    if let Some(mut error) = check(None)
        && literals.into_iter().all(|literal| {
            check(Some(literal)).is_some_and(|of| of.details.position == error.details.position)
        })
    {
        error.message = format!("in the statement \"{name}\": {}", error.message);
        return Err(error.at_position(start.line, start.column));
    }
    Ok(Statement::ChangeAllowList(ChangeAllowList::Allow {
        name,
        text,
    }))
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let (if_exists, name) = (if_exists(tokens)?, tokens.name("a name")?);
    Ok(Statement::ChangeAllowList(ChangeAllowList::Drop {
        name,
        if_exists,
    }))
}

pub(super) fn mode(tokens: &mut Tokens<'_>) -> Result<UserStatements> {
    let name = tokens.name_or_string_any("'any', 'log' or 'listed'")?;
    let message = "invalid value for parameter \"user_statements\": it can only be 'any', 'log' or \
                   'listed'";
    UserStatements::named(name.as_bytes()).ok_or_else(|| SqlState::InvalidValue.invalid(message))
}
