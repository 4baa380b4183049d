//! Parses CREATE TEMPORARY.

use types::Result;

use super::tokens::Tokens;
use super::{sequences, tables, views};
use crate::statement::Statement;

/// All forms of the keyword TEMPORARY. As in PostgreSQL, GLOBAL and LOCAL have no effect.
const TEMPORARY: [&[&str]; 6] = [
    &["TEMPORARY"],
    &["TEMP"],
    &["LOCAL", "TEMPORARY"],
    &["LOCAL", "TEMP"],
    &["GLOBAL", "TEMPORARY"],
    &["GLOBAL", "TEMP"],
];

/// Parses the part of a CREATE TEMPORARY statement after the word CREATE. Returns `None` for other
/// CREATE statements.
pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Option<Statement>> {
    let or_replace = tokens.take_words(&["OR", "REPLACE", "TEMPORARY"])
        || tokens.take_words(&["OR", "REPLACE", "TEMP"]);
    let mut statement = if or_replace {
        let (_, is_recursive) = views::kind(tokens).ok_or_else(|| tokens.expected("VIEW"))?;
        views::create(tokens, true, is_recursive)?
    } else if !TEMPORARY.iter().any(|words| tokens.take_words(words)) {
        return Ok(None);
    } else if tokens.take_words(&["TABLE"]) {
        tables::create_table(tokens, None)?
    } else if let Some((false, is_recursive)) = views::kind(tokens) {
        views::create(tokens, false, is_recursive)?
    } else if tokens.take_words(&["SEQUENCE"]) {
        sequences::create(tokens)?
    } else {
        return Err(tokens.expected("TABLE, VIEW or SEQUENCE"));
    };
    match &mut statement {
        Statement::CreateTable(create) => create.temporary = true,
        Statement::CreateTableAs(create) => create.table.temporary = true,
        Statement::CreateView(create) => create.temporary = true,
        Statement::CreateSequence(create) => create.temporary = true,
        _ => {}
    }
    Ok(Some(statement))
}
