//! Chooses the access level of new SHARED tables, and plans ALTER DEFAULT PRIVILEGES.
//!
//! A new table is private, unless the setting of its namespace or else that of the cluster makes it
//! public. A copy is never more open than the tables that it copies.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::statement::{CreateTable, DefaultPrivileges};
use storage::keys::catalog as keys;
use types::Feature;
use types::grant::{GrantObject, PUBLIC, Privilege};
use types::schema::{AccessLevel, Namespace, Role, Table};

use super::remaining::no_effect;
use crate::limits::REMAINING_RIGHTS_MAX;
use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan, json};

const ACTION: &str = "ALTER DEFAULT PRIVILEGES";

/// The value of [`keys::default_access`] that makes new tables public.
const PUBLIC_DEFAULT: [u8; 8] = 2_u64.to_be_bytes();

pub(in crate::plan) fn alter(context: &Context<'_>, change: &DefaultPrivileges) -> Result<Plan> {
    context.require(Role::Dba, ACTION)?;
    let mut draft = Draft::default();
    let details = if change.is_grant {
        draft.require(Feature::PublicDefaults);
        "GRANT SELECT ON TABLES TO PUBLIC"
    } else {
        "REVOKE SELECT ON TABLES FROM PUBLIC"
    };
    if change.namespaces.is_empty() {
        let value = match change.is_grant {
            true => PUBLIC_DEFAULT,
            false => 1_u64.to_be_bytes(),
        };
        draft.put(keys::default_access(), value.to_vec());
        if !change.is_grant {
            revoke_in_namespaces(context, &mut draft)?;
        }
        draft.audit_object(&context.session, ACTION, "all namespaces", details);
    }
    for name in change.namespaces.iter().collect::<BTreeSet<_>>() {
        work::step(work::WRITE_STEPS)?;
        let found = context.writable_namespace(name)?;
        let namespace = Namespace {
            has_private_default: !change.is_grant,
            has_public_default: change.is_grant,
            ..Namespace::clone(&found.record)
        };
        draft.put(found.key, json(&namespace));
        draft.audit_object(&context.session, ACTION, name, details);
    }
    let mut answer = Answer::done("Default privileges changed");
    if !change.is_grant {
        for right in remaining_rights(context, &change.namespaces)? {
            answer = answer.with_warning(right);
        }
    }
    Ok(draft.into_plan(answer)?)
}

/// Returns the warnings of a REVOKE in these namespaces, or in all if `names` is empty. A grant on
/// a namespace lets PUBLIC read its new tables, whatever their level is.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if a named namespace has such a grant, and no default is public.
fn remaining_rights(context: &Context<'_>, names: &[String]) -> Result<Vec<String>> {
    let (catalog, read) = (context.catalog(), context.unexpected(Reason::Rights));
    let (mut rights, mut removes) = (Vec::new(), false);
    for found in catalog.all_namespaces(&read)? {
        work::step(1)?;
        let namespace = &found.record;
        if !names.is_empty() && !names.contains(&namespace.name) {
            continue;
        }
        removes |= has_public_default(context, namespace)?;
        let grant = catalog.grant(&read, GrantObject::Namespace(namespace.id), &PUBLIC)?;
        if grant.is_some_and(|found| found.record.privileges.contains(&Privilege::Select)) {
            rights.push(format!(
                "PUBLIC keeps SELECT on the new tables of {} through a grant on the namespace",
                namespace.name
            ));
        }
    }
    rights.truncate(REMAINING_RIGHTS_MAX);
    match removes || names.is_empty() || rights.is_empty() {
        true => Ok(rights),
        false => Err(no_effect(&rights.join("; ")).into()),
    }
}

/// Takes back the public defaults of single namespaces.
fn revoke_in_namespaces(context: &Context<'_>, draft: &mut Draft) -> Result<()> {
    let read = context.unexpected(Reason::Search);
    for found in context.catalog().all_namespaces(&read)? {
        work::step(1)?;
        if found.record.has_public_default {
            let namespace = Namespace {
                has_public_default: false,
                ..Namespace::clone(&found.record)
            };
            draft.put(found.key, json(&namespace));
        }
    }
    Ok(())
}

/// Returns the access level of a new table. Unless the statement names a level, the result is no
/// more open than `most_open` and the tables of the LIKE clauses. The plan must write the namespace
/// again, so that it expects the namespace's setting.
pub(in crate::plan) fn access_level(
    context: &Context<'_>,
    create: &CreateTable,
    namespace: &Namespace,
    most_open: AccessLevel,
) -> Result<AccessLevel> {
    if let Some(level) = create.access {
        return Ok(level);
    }
    if create.kind.has_owner() {
        return Ok(AccessLevel::Public);
    }
    let models = create.likes.iter();
    let models = models.map(|like| Ok(context.relation(&like.source)?.record));
    let like = level_of_copy(context, models.collect::<Result<_>>()?)?;
    Ok(match (most_open, like) {
        (AccessLevel::Dba, _) | (_, AccessLevel::Dba) => AccessLevel::Dba,
        // Only its session can use a temporary table, so its level matters only for copies of it.
        (AccessLevel::Public, AccessLevel::Public)
            if namespace.session.is_some() || has_public_default(context, namespace)? =>
        {
            AccessLevel::Public
        }
        _ => AccessLevel::Private,
    })
}

fn has_public_default(context: &Context<'_>, namespace: &Namespace) -> Result<bool> {
    if namespace.has_public_default || namespace.has_private_default {
        return Ok(namespace.has_public_default);
    }
    let stored = context.snapshot().get(&keys::default_access())?;
    Ok(stored.is_some_and(|stored| stored.ends_with(&PUBLIC_DEFAULT)))
}

/// Returns the most open access level that shows no user more of these tables and views than
/// their own levels do.
pub(in crate::plan) fn level_of_copy(
    context: &Context<'_>,
    mut pending: Vec<Arc<Table>>,
) -> Result<AccessLevel> {
    let (catalog, read) = (context.catalog(), context.unexpected(Reason::Rights));
    let anybody = Permissions::of_user(&read, catalog, "", Role::User);
    let (mut level, mut seen) = (AccessLevel::Public, BTreeSet::new());
    while let Some(table) = pending.pop() {
        work::step(1)?;
        if table.access == AccessLevel::Dba {
            return Ok(AccessLevel::Dba);
        }
        let hides_rows = table.kind.has_owner() || table.row_security;
        if table.access != AccessLevel::Public
            || hides_rows
            || anybody.is_closed(table.namespace_id)?
        {
            level = AccessLevel::Private;
        }
        for source in table.view.iter().flat_map(|view| &view.sources) {
            if seen.insert(source.table_id) {
                let found = catalog.table_by_id(&read, source.table_id)?;
                pending.extend(found.map(|found| found.record));
            }
        }
    }
    Ok(level)
}
