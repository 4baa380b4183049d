//! Parses EXPLAIN.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::Token;
use types::Result;

use super::dml::{delete, insert, locking_query, update};
use super::tokens::{Tokens, invalid, unsupported};
use crate::statement::{ExplainOptions, Statement};

/// Options of PostgreSQL that have no effect, because all plans show the same details.
const WITHOUT_EFFECT: [&str; 7] = [
    "buffers", "costs", "settings", "summary", "timing", "verbose", "wal",
];

/// Parses the statement after the word EXPLAIN.
pub(super) fn explain(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let at = tokens.location();
    let mut options = ExplainOptions::default();
    if at_options(tokens) {
        tokens.parenthesized(|tokens| option(tokens, &mut options))?;
    } else {
        options.runs = tokens.take_words(&["ANALYZE"]) || tokens.take_words(&["ANALYSE"]);
        let _without_effect = tokens.take_words(&["VERBOSE"]);
    }
    if tokens.at_query() {
        return Ok(Statement::Explain(locking_query(tokens)?, options));
    }
    let written = if tokens.take_words(&["INSERT"]) {
        insert(tokens)?
    } else if tokens.take_words(&["UPDATE"]) {
        update(tokens)?
    } else if tokens.take_words(&["DELETE"]) {
        delete(tokens)?
    } else {
        return Err(tokens.expected("SELECT, INSERT, UPDATE or DELETE"));
    };
    if options.runs {
        let message = "not supported: EXPLAIN ANALYZE of a statement that changes rows; leave out \
                       ANALYZE";
        return Err(unsupported(message, at));
    }
    Ok(Statement::ExplainWrite(Box::new(written), options))
}

/// Returns true if options in parentheses are next, and not a query in parentheses.
fn at_options(tokens: &Tokens<'_>) -> bool {
    let queries = [Keyword::SELECT, Keyword::WITH, Keyword::VALUES];
    let mut next = tokens.rest();
    next.next() == Some(Token::LParen)
        && matches!(next.next(), Some(Token::Word(word)) if !queries.contains(&word.keyword))
}

fn option(tokens: &mut Tokens<'_>, options: &mut ExplainOptions) -> Result<()> {
    let at = tokens.location();
    let name = tokens.name_or_string_any("an option")?;
    let name = name.to_ascii_lowercase();
    if name == "format" {
        let format = tokens.name_or_string_any("a format")?;
        options.as_json = match format.to_ascii_lowercase().as_str() {
            "json" => true,
            "text" => false,
            _ => {
                let message = format!("not supported: EXPLAIN (FORMAT {format}); use TEXT or JSON");
                return Err(unsupported(&message, at));
            }
        };
        return Ok(());
    }
    let is_on = switch(tokens, &name)?;
    match name.as_str() {
        "analyze" | "analyse" => options.runs = is_on,
        name if WITHOUT_EFFECT.contains(&name) => {}
        _ => {
            let message = format!("unrecognized EXPLAIN option \"{name}\"");
            return Err(invalid(&message, at));
        }
    }
    Ok(())
}

/// Parses the value of an option that can be on or off. Without a value, the option is on.
fn switch(tokens: &mut Tokens<'_>, name: &str) -> Result<bool> {
    if tokens.at(&Token::Comma) || tokens.at(&Token::RParen) {
        return Ok(true);
    }
    let at = tokens.location();
    let value = match tokens.at_number() {
        true => tokens.number::<u64>("a value")?.to_string(),
        false => tokens.name_or_string_any("a value")?,
    };
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(invalid(&format!("{name} requires a Boolean value"), at)),
    }
}
