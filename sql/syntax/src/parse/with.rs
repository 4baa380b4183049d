//! Parses statements with WITH that change rows. sqlparser parses the others.

use std::collections::BTreeSet;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;
use types::{Result, SqlState};

use super::tokens::{Tokens, invalid, keyword};
use super::{dml, merge};
use crate::statement::{Statement, WithPart, WithStatement};

/// Returns true if a statement with WITH is next that changes rows, in the clause or after it.
pub(super) fn writes(tokens: &Tokens<'_>) -> bool {
    if !tokens.peek_words(&["WITH"]) {
        return false;
    }
    let (mut depth, mut in_part) = (0_usize, false);
    let mut before = Token::EOF;
    for token in tokens.rest() {
        let is_change = matches!(
            keyword(&token),
            Keyword::INSERT | Keyword::UPDATE | Keyword::DELETE | Keyword::MERGE
        );
        // A keyword such as INSERT determines the kind only at the start of a part, or after the
        // last part. Elsewhere, it can be a name.
        match (&before, &token) {
            (_, Token::SemiColon) => break,
            (_, Token::LParen) => {
                if depth == 0 {
                    in_part = matches!(keyword(&before), Keyword::AS | Keyword::MATERIALIZED);
                }
                depth += 1;
            }
            (_, Token::RParen) => depth = depth.saturating_sub(1),
            (Token::LParen, _) if depth == 1 && in_part && is_change => return true,
            (Token::RParen, _) if depth == 0 && is_change => return true,
            (Token::RParen, _)
                if depth == 0 && matches!(keyword(&token), Keyword::SELECT | Keyword::VALUES) =>
            {
                break;
            }
            _ => {}
        }
        before = token;
    }
    false
}

/// Parses a statement for which [`writes`] has found that it changes rows.
pub(super) fn with(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["WITH"])?;
    let is_recursive = tokens.take_words(&["RECURSIVE"]);
    let (mut parts, mut names) = (Vec::new(), BTreeSet::new());
    loop {
        let at = tokens.location();
        let part = part(tokens)?;
        if !names.insert(part.name.clone()) {
            let message = format!("WITH query name \"{}\" specified more than once", part.name);
            return Err(invalid(&message, at).with_state(SqlState::DuplicateColumn));
        }
        parts.push(part);
        if !tokens.take(&Token::Comma) {
            break;
        }
    }
    let statement = if tokens.take_words(&["MERGE"]) {
        merge::merge(tokens)?
    } else if tokens.peek_words(&["WITH"]) {
        return Err(tokens.expected("SELECT, INSERT, UPDATE, DELETE or MERGE"));
    } else {
        statement(tokens)?
    };
    Ok(Statement::With(Box::new(WithStatement {
        is_recursive,
        parts,
        statement,
    })))
}

fn part(tokens: &mut Tokens<'_>) -> Result<WithPart> {
    let name = tokens.name("a WITH query")?;
    let columns = match tokens.at(&Token::LParen) {
        true => tokens.parenthesized(|tokens| tokens.name("a column"))?,
        false => Vec::new(),
    };
    tokens.expect_words(&["AS"])?;
    let is_materialized = tokens.take_words(&["MATERIALIZED"]);
    if !is_materialized {
        let _optional = tokens.take_words(&["NOT", "MATERIALIZED"]);
    }
    tokens.expect(&Token::LParen)?;
    if tokens.peek_words(&["MERGE"]) {
        return Err(tokens.unsupported("MERGE not supported in WITH query"));
    }
    let statement = statement(tokens)?;
    tokens.expect(&Token::RParen)?;
    Ok(WithPart {
        name,
        columns,
        is_materialized,
        statement,
    })
}

fn statement(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["INSERT"]) {
        dml::insert(tokens)
    } else if tokens.take_words(&["UPDATE"]) {
        dml::update(tokens)
    } else if tokens.take_words(&["DELETE"]) {
        dml::delete(tokens)
    } else if tokens.at_query() {
        dml::locking_query(tokens).map(Statement::LeaderSelect)
    } else {
        Err(tokens.expected("SELECT, INSERT, UPDATE or DELETE"))
    }
}
