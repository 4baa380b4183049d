//! Plans ALTER DEFAULT PRIVILEGES, which sets the access level of new SHARED tables.
//!
//! The cluster and each namespace have a setting. A new table is private if either says so.

use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_syntax::statement::{CreateTable, DefaultPrivileges};
use storage::keys::catalog as keys;
use types::Feature;
use types::schema::{AccessLevel, Namespace, Role};

use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan, json};

const ACTION: &str = "ALTER DEFAULT PRIVILEGES";

/// The notice for a GRANT in a namespace that the setting of the cluster overrules.
const STILL_PRIVATE: &str = "new tables stay private until you run the statement without IN SCHEMA";

pub(in crate::plan) fn alter(context: &Context<'_>, change: &DefaultPrivileges) -> Result<Plan> {
    context.require(Role::Dba, ACTION)?;
    let mut draft = Draft::default();
    draft.require(Feature::PrivateDefaults);
    let details = match change.is_grant {
        true => "GRANT SELECT ON TABLES TO PUBLIC",
        false => "REVOKE SELECT ON TABLES FROM PUBLIC",
    };
    let mut answer = Answer::done("Default privileges changed");
    if change.namespaces.is_empty() {
        match change.is_grant {
            true => draft.delete(keys::private_default()),
            false => draft.put(keys::private_default(), 1_u64.to_be_bytes().to_vec()),
        }
        draft.audit_object(&context.session, ACTION, "all namespaces", details);
    } else if change.is_grant && is_private_everywhere(context)? {
        answer = answer.with_skipped(STILL_PRIVATE);
    }
    for name in change.namespaces.iter().collect::<BTreeSet<_>>() {
        work::step(work::WRITE_STEPS)?;
        let found = context.writable_namespace(name)?;
        let namespace = Namespace {
            has_private_default: !change.is_grant,
            ..Namespace::clone(&found.record)
        };
        draft.put(found.key, json(&namespace));
        draft.audit_object(&context.session, ACTION, name, details);
    }
    Ok(draft.into_plan(answer)?)
}

/// Returns the access level of a new table. The plan must write the namespace again, so that it
/// expects its setting.
pub(in crate::plan) fn access_level(
    context: &Context<'_>,
    create: &CreateTable,
    namespace: &Namespace,
) -> Result<AccessLevel> {
    if let Some(level) = create.access {
        return Ok(level);
    }
    let has_level = !create.kind.has_owner() && namespace.session.is_none();
    let is_private =
        has_level && (namespace.has_private_default || is_private_everywhere(context)?);
    Ok(match is_private {
        true => AccessLevel::Private,
        false => AccessLevel::Public,
    })
}

fn is_private_everywhere(context: &Context<'_>) -> Result<bool> {
    Ok(context.snapshot().get(&keys::private_default())?.is_some())
}
