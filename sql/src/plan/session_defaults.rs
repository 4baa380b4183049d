//! The settings that sessions and transactions have unless they choose others.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_functions::settings::{DEFAULT_ISOLATION, JSON_AS_JSON};
use sql_syntax::statement::{Isolation, SessionDefault};
use storage::Read;
use storage::keys::meta;
use types::schema::Role;

use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan};

/// Returns the default isolation level of the cluster.
///
/// # Errors
/// If the state cannot be read.
pub fn default_isolation(read: &dyn Read) -> storage::Result<Isolation> {
    let Some(name) = stored(read, &meta::default_isolation())? else {
        return Ok(Isolation::default());
    };
    Isolation::named(&name).ok_or_else(|| storage::Error::Corrupt {
        what: format!("the isolation level {name:?} is unknown"),
    })
}

/// Returns the names and values of the defaults that ALTER SYSTEM has set.
///
/// # Errors
/// If the state cannot be read.
pub fn session_defaults(read: &dyn Read) -> storage::Result<Vec<(&'static str, String)>> {
    let mut defaults = Vec::new();
    for (name, key) in [
        (DEFAULT_ISOLATION, meta::default_isolation()),
        (JSON_AS_JSON, meta::json_as_json()),
    ] {
        defaults.extend(stored(read, &key)?.map(|value| (name, value)));
    }
    Ok(defaults)
}

fn stored(read: &dyn Read, key: &[u8]) -> storage::Result<Option<String>> {
    let Some(stored) = read.get(key)? else {
        return Ok(None);
    };
    Ok(Some(
        String::from_utf8_lossy(versioned(key, &stored)?.1).into_owned(),
    ))
}

/// Plans ALTER SYSTEM.
pub(super) fn set(context: &Context<'_>, default: SessionDefault) -> Result<Plan> {
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let (name, key, value, subject) = match default {
        SessionDefault::Isolation(level) => (
            DEFAULT_ISOLATION,
            meta::default_isolation(),
            level.name(),
            "the isolation level",
        ),
        SessionDefault::JsonAsJson(values) => (
            JSON_AS_JSON,
            meta::json_as_json(),
            values.name(),
            "json_as_json =",
        ),
    };
    let mut draft = Draft::default();
    draft.put(key, value.into());
    draft.audit_object(&context.session, "ALTER SYSTEM", name, value);
    let message = format!("New sessions use {subject} {value}");
    Ok(draft.into_plan(Answer::done(message))?)
}
