//! Refuses to restrict a name without an account if the name is a mistake. The statement would
//! otherwise succeed, and leave the user whom it was meant for as they are.

use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::statement::Given;
use storage::keys::{catalog as keys, rows};
use storage::{Direction, Key, KeyRange, Read};
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::Context;

/// The beginning of the names of the users of identity providers.
pub(super) const PROVIDER_PREFIX: &str = "oidc:";

/// Returns the error for a name without an account.
pub(in crate::plan) fn no_user(name: &str) -> Error {
    SqlState::UndefinedObject.error(
        ErrorCode::NotFound,
        format!("role \"{name}\" does not exist"),
    )
}

/// Refuses a name without an account that differs from an account only in case.
pub(in crate::plan) fn refuse_other_case(
    context: &Context<'_>,
    name: &Given<String>,
) -> Result<()> {
    let accounts = other_accounts(context, name)?;
    refuse_for(name, accounts.first())
}

/// Refuses a name because of another one that differs from it only in case, if there is one.
pub(super) fn refuse_for(name: &Given<String>, other: Option<&String>) -> Result<()> {
    let (Given::Value(name), Some(other)) = (name, other) else {
        return Ok(());
    };
    let mut error = no_user(name);
    error.message += &format!("; write \"{other}\" in double quotes to keep the case of that name");
    Err(error.into())
}

/// Returns the accounts that differ from a name only in case, unless the name has an account.
fn other_accounts(context: &Context<'_>, name: &Given<String>) -> Result<Vec<String>> {
    let accounts = spellings(context, name, keys::user)?;
    let has_account = matches!(name, Given::Value(name) if accounts.contains(name));
    Ok(if has_account { Vec::new() } else { accounts })
}

/// Returns an account or a reserved name that differs from a name only in case.
pub(super) fn other_user(context: &Context<'_>, name: &Given<String>) -> Result<Option<String>> {
    let mut others = other_accounts(context, name)?;
    for other in spellings(context, name, keys::user_settings)? {
        let settings = context
            .catalog()
            .user_settings(context.snapshot(), &other)?;
        if settings.is_reserved && !matches!(name, Given::Value(name) if *name == other) {
            others.push(other);
        }
    }
    Ok(others.into_iter().next())
}

/// Returns the spellings of a name for which the key from `key_of` exists. SQL folds names without
/// quotes. A parameter is never folded, so it means the name that it has, and gets no spellings.
fn spellings(
    context: &Context<'_>,
    name: &Given<String>,
    key_of: fn(&str) -> Key,
) -> Result<Vec<String>> {
    let Given::Value(name) = name else {
        return Ok(Vec::new());
    };
    let read = context.unexpected(Reason::Search);
    // Follow only the spellings with which a stored name begins, so that no other name is read.
    let mut starts = vec![String::new()];
    for letter in name.chars() {
        let cases = [letter.to_ascii_lowercase(), letter.to_ascii_uppercase()];
        for start in std::mem::take(&mut starts) {
            for case in &cases[..1 + usize::from(cases[0] != cases[1])] {
                work::step(1)?;
                let spelling = format!("{start}{case}");
                let key = key_of(&spelling);
                if has_keys(&read, &key[..key.len() - NAME_END_BYTES])? {
                    starts.push(spelling);
                }
            }
        }
    }
    let mut found = Vec::new();
    for spelling in starts {
        if read.get(&key_of(&spelling))?.is_some() {
            found.push(spelling);
        }
    }
    Ok(found)
}

/// Number of the bytes that end a name in a key.
const NAME_END_BYTES: usize = 2;

/// Returns true if a name without an account can be a user: one of an identity provider, a dropped
/// one, or an owner of rows.
pub(super) fn is_known(context: &Context<'_>, name: &str) -> Result<bool> {
    Ok(name.starts_with(PROVIDER_PREFIX)
        || context.snapshot().get(&keys::dropped_user(name))?.is_some()
        || owns_rows(context, name)?)
}

pub(super) fn owns_rows(context: &Context<'_>, name: &str) -> Result<bool> {
    let read = context.unexpected(Reason::Search);
    for table in context.search_tables()? {
        let own = rows::owner_prefix(table.record.storage_id(), Some(name));
        if table.record.kind.has_owner() && has_keys(&read, &own)? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn has_keys(read: &dyn Read, prefix: &[u8]) -> storage::Result<bool> {
    let first = read
        .scan(&KeyRange::prefix(prefix), Direction::Forward)
        .next();
    Ok(first.transpose()?.is_some())
}
