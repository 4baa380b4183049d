//! Parses DO, which runs a block of PL/pgSQL. Migrations use such blocks to create something only
//! if it does not exist yet.

use types::Result;

use super::blocks::{self, ParseStatement};
use super::tokens::{Tokens, invalid};
use crate::statement::Statement;

pub(super) fn do_block(
    tokens: &mut Tokens<'_>,
    parse_statement: ParseStatement,
) -> Result<Statement> {
    language(tokens)?;
    let at = tokens.location();
    let code = tokens.string("a block of PL/pgSQL")?;
    language(tokens)?;
    blocks::in_literal(tokens, (&code, at), Some(parse_statement)).map(Statement::Do)
}

/// Parses LANGUAGE, which can be before and after the block.
fn language(tokens: &mut Tokens<'_>) -> Result<()> {
    if !tokens.take_words(&["LANGUAGE"]) {
        return Ok(());
    }
    let at = tokens.location();
    let language = tokens.name_or_string("a language")?;
    match language.as_str() {
        "plpgsql" => Ok(()),
        _ => {
            let message = format!("language \"{language}\" does not support inline code execution");
            Err(invalid(&message, at))
        }
    }
}
