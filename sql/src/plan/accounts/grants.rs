//! Plans GRANT and REVOKE.

use std::collections::{BTreeMap, BTreeSet};

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::statement::{ChangeGrants, GrantTargets};
use storage::keys::catalog as keys;
use types::grant::{Grant, GrantObject, Grantee, PUBLIC, Privilege};
use types::schema::{AccessLevel, Role, Table, TableKind};
use types::{Error, ErrorCode};

use super::remaining;
use super::unknown_names::no_user;
use crate::limits::GRANTS_MAX;
use crate::plan::context::{Context, failed, invalid, no_namespace};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::schema::column_sequences;

/// The notice for a GRANT that finds its namespaces open.
const HAS_USAGE: &str = "this changes nothing, because every user has USAGE and CREATE needs the \
                         role dba (SELECT or ALL ON NAMESPACE grants access to its tables), \
                         skipping";

/// An object of a statement.
struct Target {
    /// Its name, for the audit log.
    name: String,
    /// Its definition, if it is a table.
    table: Option<Found<Table>>,
}

impl Target {
    fn named(name: String) -> Target {
        Target { name, table: None }
    }

    fn of_table(found: Found<Table>) -> Target {
        Target {
            name: found.record.qualified_name(),
            table: Some(found),
        }
    }
}

pub(in crate::plan) fn change(context: &Context<'_>, change: &ChangeGrants) -> Result<Plan> {
    let statement = match change.is_grant {
        true => "GRANT",
        false => "REVOKE",
    };
    // Every role may run a GRANT USAGE that changes nothing.
    if change.is_grant && change.changes_usage && are_open(context, &change.targets)? {
        return Ok(Plan::nothing(Answer::ignored(HAS_USAGE.to_owned())));
    }
    context.require(Role::Dba, statement)?;
    let mut draft = Draft::default();
    let objects = objects(context, &mut draft, &change.targets)?;
    let grantees: BTreeSet<&Grantee> = change.grantees.iter().collect();
    for grantee in &grantees {
        expect_grantee(context, &mut draft, grantee)?;
    }
    let mut is_changed = false;
    let mut room = GRANTS_MAX.saturating_sub(
        context
            .catalog()
            .all_grants(&context.unexpected(Reason::Limit))?
            .len(),
    );
    for (object, Target { name, table }) in &objects {
        let privileges = privileges(change, *object)?;
        let public = table
            .iter()
            .find(|of| of.record.access == AccessLevel::Public);
        if let Some(found) = public.filter(|_| revokes_reading(change, &privileges)) {
            if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
                return Ok(plan);
            }
            make_private(context, &mut draft, found);
            is_changed = true;
        }
        for grantee in &grantees {
            work::step(work::WRITE_STEPS)?;
            let pair = (*object, *grantee);
            if change_one(context, &mut draft, pair, (change, &privileges), &mut room)? {
                is_changed = true;
                let entry = (name.as_str(), *grantee, &privileges);
                audit(context, &mut draft, (statement, change), entry);
            }
        }
    }
    let plan = match (is_changed, change.is_grant) {
        (true, true) => draft.into_plan(Answer::done("Granted"))?,
        (true, false) => draft.into_plan(Answer::done("Revoked"))?,
        (false, is_grant) => Plan::nothing(Answer::skipped(match is_grant {
            _ if objects.is_empty() => "there are no objects with such privileges",
            true => "the privileges were granted before",
            false => "the privileges are not granted",
        })),
    };
    match change.is_grant {
        true => Ok(plan),
        false => remaining::check(context, change, plan),
    }
}

/// Returns true if the targets are namespaces, and none of them is closed.
fn are_open(context: &Context<'_>, targets: &GrantTargets) -> Result<bool> {
    let GrantTargets::Namespaces(names) = targets else {
        return Ok(false);
    };
    let (catalog, read) = (context.catalog(), context.snapshot());
    for name in names {
        work::step(1)?;
        let found = catalog.namespace(read, name)?;
        let object = GrantObject::Namespace(found.ok_or_else(|| no_namespace(name))?.record.id);
        let grant = catalog.grant(read, object, &PUBLIC)?;
        if grant.is_some_and(|grant| grant.record.closes()) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns true if the statement takes SELECT from PUBLIC.
fn revokes_reading(change: &ChangeGrants, privileges: &BTreeSet<Privilege>) -> bool {
    !change.is_grant && privileges.contains(&Privilege::Select) && change.grantees.contains(&PUBLIC)
}

/// Takes from all users the right to read a table that its access level gives them.
fn make_private(context: &Context<'_>, draft: &mut Draft, found: &Found<Table>) {
    let table = Table {
        access: AccessLevel::Private,
        ..Table::clone(&found.record)
    };
    draft.put(found.key.clone(), json(&table));
    let entry = AuditEntry {
        action: "REVOKE",
        target: &table.qualified_name(),
        details: "ACCESS_LEVEL = 'PRIVATE'",
        subject: None,
    };
    draft.audit(&context.session, entry);
}

/// Returns the objects of a statement.
fn objects(
    context: &Context<'_>,
    draft: &mut Draft,
    targets: &GrantTargets,
) -> Result<BTreeMap<GrantObject, Target>> {
    let mut objects = BTreeMap::new();
    match targets {
        GrantTargets::Namespaces(names) => {
            for name in names {
                let found = context.writable_namespace(name)?;
                // A later namespace with this name would have another id.
                draft.expect_unchanged(&found);
                objects.insert(
                    GrantObject::Namespace(found.record.id),
                    Target::named(name.clone()),
                );
            }
        }
        GrantTargets::TablesIn(names) => {
            for name in names {
                let namespace = context.writable_namespace(name)?;
                draft.expect_unchanged(&namespace);
                let read = context.unexpected(Reason::Search);
                for found in context.catalog().tables_in(&read, namespace.record.id)? {
                    work::step(1)?;
                    if obstacle(&found.record).is_none() {
                        draft.expect_unchanged(&found);
                        objects
                            .insert(GrantObject::Table(found.record.id), Target::of_table(found));
                    }
                }
            }
        }
        GrantTargets::Tables(names) => {
            for name in names {
                // Privileges on sequences have no effect.
                if context.find(name)?.is_none() && column_sequences::find(context, name)?.is_some()
                {
                    continue;
                }
                let found = context.relation(name)?;
                obstacle(&found.record).map_or(Ok(()), Err)?;
                objects.insert(GrantObject::Table(found.record.id), Target::of_table(found));
            }
        }
        GrantTargets::Topics(names) => {
            for name in names {
                let found = context.topic(name)?;
                let name = found.record.qualified_name();
                objects.insert(GrantObject::Topic(found.record.id), Target::named(name));
            }
        }
    }
    Ok(objects)
}

/// Returns an error for a relation to which grants do not apply.
fn obstacle(table: &Table) -> Option<Error> {
    let name = &table.name;
    if table.is_temporary() {
        let message = format!("\"{name}\" is a temporary table, which only its session can use");
        return Some(invalid(message));
    }
    let kind = match table.kind {
        TableKind::Shared => None,
        TableKind::User => Some("USER"),
        TableKind::Stream => Some("STREAM"),
    };
    if let Some(kind) = kind {
        let message = format!(
            "\"{name}\" is a {kind} table: every user can use it, but only their own rows in it"
        );
        return Some(invalid(message));
    }
    if table.view.is_some() {
        let message = format!(
            "\"{name}\" is a view, which has the permissions of the user who reads it; use the \
             tables that it reads"
        );
        return Some(failed(message));
    }
    None
}

/// Adds the expectation that the user still exists. Also writes the account again without changes.
/// A concurrent DROP USER then fails to apply and is planned again, so that it also deletes this
/// grant.
fn expect_grantee(context: &Context<'_>, draft: &mut Draft, grantee: &Grantee) -> Result<()> {
    let Grantee::User(name) = grantee else {
        return Ok(());
    };
    let found = context.catalog().user(context.snapshot(), name)?;
    let found = found.ok_or_else(|| {
        let mut error = no_user(name);
        if Role::parse(name).is_some() {
            error
                .message
                .push_str(&format!("; write ROLE {name} for all users with this role"));
        }
        error
    })?;
    draft.put(found.key, json(&*found.record));
    Ok(())
}

/// Returns the privileges that the statement names, or all that the object has.
fn privileges(change: &ChangeGrants, object: GrantObject) -> types::Result<BTreeSet<Privilege>> {
    let possible = object.privileges();
    let Some(wanted) = &change.privileges else {
        return Ok(possible);
    };
    let what = match object {
        GrantObject::Namespace(_) => "namespaces",
        GrantObject::Table(_) => "tables",
        GrantObject::Topic(_) => "topics",
    };
    if let Some(other) = wanted
        .iter()
        .find(|privilege| !possible.contains(*privilege))
    {
        let message = format!("invalid privilege type {} for {what}", other.as_str());
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    Ok(wanted.iter().copied().collect())
}

/// Grants or revokes privileges on one object. `room` is the number of grants that can still be
/// added. Returns false if the privileges of the grantee stay the same.
fn change_one(
    context: &Context<'_>,
    draft: &mut Draft,
    (object, grantee): (GrantObject, &Grantee),
    (change, changed): (&ChangeGrants, &BTreeSet<Privilege>),
    room: &mut usize,
) -> Result<bool> {
    let found = context
        .catalog()
        .grant(context.snapshot(), object, grantee)?;
    let before = match &found {
        Some(found) => found.record.privileges.clone(),
        None => BTreeSet::new(),
    };
    let privileges = match change.is_grant {
        true => &before | changed,
        false => &before - changed,
    };
    let had_usage = found.as_ref().and_then(|found| found.record.has_usage);
    let has_usage = match (changes_usage(change, grantee), change.is_grant) {
        (false, _) => had_usage,
        (true, false) => Some(false),
        (true, true) => had_usage.and(Some(true)),
    };
    if privileges == before && has_usage == had_usage {
        return Ok(false);
    }
    if has_usage.is_none() && privileges.is_empty() {
        draft.delete(keys::grant(object, grantee));
        return Ok(true);
    }
    let grant = json(&Grant {
        grantee: grantee.clone(),
        object,
        privileges,
        has_usage,
        granted_by: context.session.user.to_owned(),
        granted_at: context.session.now,
    });
    if let Some(found) = found {
        draft.put(found.key, grant);
        return Ok(true);
    }
    // The limit must not keep a namespace open.
    if has_usage.is_none() {
        *room = room.checked_sub(1).ok_or_else(|| {
            let message = format!("there can be at most {GRANTS_MAX} grants; use roles instead");
            invalid(message)
        })?;
    }
    draft.put_new(keys::grant(object, grantee), grant);
    Ok(true)
}

fn changes_usage(change: &ChangeGrants, grantee: &Grantee) -> bool {
    change.changes_usage && *grantee == PUBLIC
}

fn audit(
    context: &Context<'_>,
    draft: &mut Draft,
    (action, change): (&str, &ChangeGrants),
    (target, grantee, privileges): (&str, &Grantee, &BTreeSet<Privilege>),
) {
    let mut privileges: Vec<&str> = privileges.iter().map(|p| p.as_str()).collect();
    privileges.extend(changes_usage(change, grantee).then_some("USAGE"));
    let (who, subject) = match grantee {
        Grantee::User(name) => (format!("user {name}"), Some(name.as_str())),
        Grantee::Role(role) => (format!("role {}", role.as_str()), None),
    };
    let entry = AuditEntry {
        action,
        target,
        details: &format!("{}: {who}", privileges.join(", ")),
        subject,
    };
    draft.audit(&context.session, entry);
}
