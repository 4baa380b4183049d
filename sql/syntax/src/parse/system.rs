//! Parses ALTER SYSTEM and ALTER DATABASE.

use sqlparser::tokenizer::Token;
use types::Result;

use super::tokens::Tokens;
use crate::names::{DEFAULT_ISOLATION, JSON_AS_JSON};
use crate::statement::{ChangeAllowList, Isolation, JsonAsJson, SessionDefault, Statement};

/// Parses the rest of ALTER SYSTEM.
pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if let Some(mode) = change(tokens, "user_statements", super::allow_list::mode)? {
        return Ok(Statement::ChangeAllowList(ChangeAllowList::Set(mode)));
    }
    if tokens.take_words(&["ADOPT"]) {
        tokens.expect_words(&["FILES"])?;
        return Ok(Statement::AdoptFiles);
    }
    let url = |tokens: &mut Tokens<'_>| tokens.string("a URL in quotes").map(Some);
    if let Some(url) = change(tokens, "files_to", url)? {
        return Ok(Statement::SetFilesTo(url));
    }
    let bytes = |tokens: &mut Tokens<'_>| tokens.number("a number of bytes").map(Some);
    if let Some(bytes) = change(tokens, "user_log_bytes_per_hour", bytes)? {
        return Ok(Statement::SetUserLogBytes(bytes));
    }
    match change(tokens, "user_max_bytes", bytes)? {
        Some(bytes) => Ok(Statement::SetUserMaxBytes(bytes)),
        None => session_default(tokens),
    }
}

/// Parses the change of a default for new sessions.
pub(super) fn session_default(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let default = if let Some(level) = change(tokens, DEFAULT_ISOLATION, level)? {
        SessionDefault::Isolation(level)
    } else if let Some(values) = change(tokens, JSON_AS_JSON, json_as_json)? {
        SessionDefault::JsonAsJson(values)
    } else {
        return Err(tokens.expected("SET or RESET with a setting of the system"));
    };
    Ok(Statement::SetSessionDefault(default))
}

/// Takes SET or RESET of this setting, if it is next. Returns the new value.
fn change<T: Default>(
    tokens: &mut Tokens<'_>,
    name: &str,
    value: fn(&mut Tokens<'_>) -> Result<T>,
) -> Result<Option<T>> {
    let name = name.to_ascii_uppercase();
    if !tokens.take_words(&["SET", &name]) {
        return Ok(tokens.take_words(&["RESET", &name]).then(T::default));
    }
    if !tokens.take(&Token::Eq) {
        tokens.expect_words(&["TO"])?;
    }
    match tokens.take_words(&["DEFAULT"]) {
        true => Ok(Some(T::default())),
        false => value(tokens).map(Some),
    }
}

fn level(tokens: &mut Tokens<'_>) -> Result<Isolation> {
    match Isolation::named(&tokens.name_or_string_any("an isolation level")?) {
        Some(Isolation::Serializable) | None => Err(tokens.error(&format!(
            "invalid value for parameter \"{DEFAULT_ISOLATION}\": it can only be 'repeatable read' \
             or 'read committed'"
        ))),
        // The state has no other name for this level.
        Some(level) => Ok(level.max(Isolation::ReadCommitted)),
    }
}

fn json_as_json(tokens: &mut Tokens<'_>) -> Result<JsonAsJson> {
    let text = match tokens.at_number() {
        true => tokens.number("0 or 1")?,
        false => tokens.name_or_string_any("off, on or all")?,
    };
    match switch(&text) {
        Some(false) => Ok(JsonAsJson::Off),
        Some(true) => Ok(JsonAsJson::On),
        None if text.eq_ignore_ascii_case(JsonAsJson::All.name()) => Ok(JsonAsJson::All),
        None => Err(tokens.error(&format!(
            "invalid value for parameter \"{JSON_AS_JSON}\": it can only be off, on or all"
        ))),
    }
}

/// Parses a boolean setting, such as `on` or `false`.
pub fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some(true),
        "off" | "false" | "f" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}
