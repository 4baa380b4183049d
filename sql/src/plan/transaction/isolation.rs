//! The isolation level of transactions that choose none.

use sql_catalog::answer::Answer;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_functions::settings::DEFAULT_ISOLATION;
use sql_syntax::statement::Isolation;
use storage::Read;
use storage::keys::meta;
use types::Feature;
use types::schema::Role;

use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan};

/// Returns the default isolation level of the cluster.
///
/// # Errors
/// If the state cannot be read.
pub fn default_isolation(read: &dyn Read) -> storage::Result<Isolation> {
    let key = meta::default_isolation();
    let Some(stored) = read.get(&key)? else {
        return Ok(Isolation::default());
    };
    let name = String::from_utf8_lossy(versioned(&key, &stored)?.1);
    Isolation::named(&name).ok_or_else(|| storage::Error::Corrupt {
        what: format!("the isolation level {name:?} is unknown"),
    })
}

/// Plans ALTER SYSTEM SET default_transaction_isolation.
pub(in crate::plan) fn set_default(context: &Context<'_>, level: Isolation) -> Result<Plan> {
    context.require(Role::Dba, "ALTER SYSTEM")?;
    let mut draft = Draft::default();
    draft.require(Feature::DefaultIsolation);
    draft.put(meta::default_isolation(), level.name().into());
    draft.audit_object(
        &context.session,
        "ALTER SYSTEM",
        DEFAULT_ISOLATION,
        level.name(),
    );
    let message = format!("New sessions use the isolation level {}", level.name());
    Ok(draft.into_plan(Answer::done(message))?)
}
