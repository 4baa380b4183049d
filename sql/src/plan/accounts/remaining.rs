//! Finds the rights that grantees still have after a REVOKE, and the reasons for them.
//!
//! A REVOKE that removes something warns of these rights. One that removes nothing fails because of
//! them, so that no REVOKE succeeds without an effect while its grantee can go on as before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_catalog::work;
use sql_syntax::statement::{ChangeGrants, GrantTargets};
use storage::{Batch, Read};
use types::grant::{GrantObject, Grantee, PUBLIC, Privilege};
use types::schema::{AccessLevel, Role, Table};
use types::{Error, SqlState};

use super::unknown_names::no_user;
use crate::limits::REMAINING_RIGHTS_MAX;
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::transaction::overlay;

/// A grantee of the statement.
struct Holder<'a> {
    grantee: &'a Grantee,
    role: Role,
    permissions: Permissions<'a>,
}

/// The search for the rights that remain.
struct Search<'a> {
    context: &'a Context<'a>,
    /// The state after the statement.
    read: &'a dyn Read,
    holders: Vec<Holder<'a>>,
    /// The privileges that the statement names.
    privileges: BTreeSet<Privilege>,
    /// One sentence for each right, with its reason.
    rights: Vec<String>,
    /// True if one of the rights fails a statement that removes nothing.
    fails: bool,
}

/// Completes the plan of a REVOKE with a warning for each right that remains.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the plan changes nothing although such rights exist.
pub(super) fn check(context: &Context<'_>, revoke: &ChangeGrants, mut plan: Plan) -> Result<Plan> {
    let mut after = Batch::new(Arc::clone(&context.read));
    overlay(&mut after, &plan, &mut 0)?;
    let read = Unexpected(Reason::Rights, &after);
    // USAGE on a namespace stands for every use of its objects.
    let named = revoke.privileges.as_deref().filter(|of| !of.is_empty());
    let mut search = Search {
        context,
        read: &read,
        holders: Vec::new(),
        privileges: named.unwrap_or(&Privilege::ALL).iter().copied().collect(),
        rights: Vec::new(),
        fails: false,
    };
    for grantee in revoke.grantees.iter().collect::<BTreeSet<_>>() {
        let role = role_of(context, grantee)?;
        let user = match grantee {
            Grantee::User(name) => name.as_str(),
            Grantee::Role(_) => "",
        };
        search.holders.push(Holder {
            grantee,
            role,
            permissions: Permissions::of_user(&read, context.catalog(), user, role),
        });
    }
    search.targets(&revoke.targets)?;
    if search.fails && !plan.writes {
        return Err(no_effect(&search.rights.join("; ")).into());
    }
    for right in search.rights {
        plan.answer = plan.answer.with_warning(right);
    }
    Ok(plan)
}

/// Refuses a REVOKE of something that only a role allows, if the grantee has this role.
pub(in crate::plan) fn refuse_role(
    context: &Context<'_>,
    grantee: &Grantee,
    least: Role,
) -> Result<()> {
    context.require(Role::Dba, "REVOKE")?;
    let role = role_of(context, grantee)?;
    if role < least {
        return Ok(());
    }
    let right = format!("{} keeps this privilege {}", shown(grantee), by_role(role));
    Err(no_effect(&right).into())
}

/// Returns the role of a user, or the role that the grantee is.
pub(in crate::plan) fn role_of(context: &Context<'_>, grantee: &Grantee) -> Result<Role> {
    match grantee {
        Grantee::Role(role) => Ok(*role),
        Grantee::User(name) => {
            let found = context.catalog().user(context.snapshot(), name)?;
            let missing = || SqlState::UndefinedObject.failed(no_user(name).message);
            Ok(found.ok_or_else(missing)?.record.role)
        }
    }
}

/// Returns the name of a grantee for a message.
pub(in crate::plan) fn shown(grantee: &Grantee) -> String {
    match grantee {
        Grantee::User(name) => format!("user \"{name}\""),
        Grantee::Role(Role::User) => "PUBLIC".to_owned(),
        Grantee::Role(role) => format!("ROLE {}", role.as_str()),
    }
}

/// Returns the error for a REVOKE that removes nothing, while its grantee keeps these rights.
pub(super) fn no_effect(reason: &str) -> Error {
    SqlState::WrongState.failed(format!("REVOKE would have no effect: {reason}"))
}

fn by_role(role: Role) -> String {
    format!(
        "through the role {} (ALTER USER … SET ROLE changes a role)",
        role.as_str()
    )
}

impl Search<'_> {
    fn targets(&mut self, targets: &GrantTargets) -> Result<()> {
        let (context, read) = (self.context, self.read);
        match targets {
            GrantTargets::Tables(names) => {
                for name in names {
                    match context.find(name)? {
                        Some(found) => self.table(&found.record, false)?,
                        // The name is that of a sequence.
                        None => self.by_role(&format!("sequence {name}")),
                    }
                }
            }
            GrantTargets::Topics(names) => {
                for name in names {
                    let topic = context.topic(name)?.record;
                    let namespace = GrantObject::Namespace(topic.namespace_id);
                    let what = format!("topic {}", topic.qualified_name());
                    self.granted(&what, &[GrantObject::Topic(topic.id), namespace])?;
                }
            }
            GrantTargets::TablesIn(names) | GrantTargets::Namespaces(names) => {
                for name in names {
                    let id = context.writable_namespace(name)?.record.id;
                    if matches!(targets, GrantTargets::Namespaces(_)) {
                        let namespace = GrantObject::Namespace(id);
                        self.granted(&format!("namespace {name}"), &[namespace])?;
                        for found in context.catalog().topics_in(read, id)? {
                            let what = format!("topic {}", found.record.qualified_name());
                            self.granted(&what, &[GrantObject::Topic(found.record.id), namespace])?;
                        }
                    }
                    let tables = context.catalog().tables_in(read, id)?;
                    let has_shared = tables.iter().any(|found| has_grants(&found.record));
                    for found in &tables {
                        self.table(&found.record, has_shared)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the rights on an object that the role `service` can always use.
    fn by_role(&mut self, what: &str) {
        let holders = self.holders.iter().filter(|of| of.role >= Role::Service);
        let rights: Vec<String> = holders
            .map(|of| format!("{} can use {what} {}", shown(of.grantee), by_role(of.role)))
            .collect();
        for right in rights {
            self.add(right, true);
        }
    }

    /// Adds the rights on a topic or a namespace. `objects` are that object and its namespace.
    fn granted(&mut self, what: &str, objects: &[GrantObject]) -> Result<()> {
        self.on_object(
            what,
            objects[0],
            false,
            |search, holder, privilege| match holder.role >= Role::Service {
                true => Ok(Some(by_role(holder.role))),
                false => search.by_grant(holder, objects, privilege),
            },
        )
    }

    /// Adds the rights on a table or a view. `is_among_shared` is true if the statement names the
    /// whole namespace, and that has SHARED tables.
    fn table(&mut self, table: &Table, is_among_shared: bool) -> Result<()> {
        let object = GrantObject::Table(table.id);
        let objects = [object, GrantObject::Namespace(table.namespace_id)];
        // A migration that closes the SHARED tables must also run if they are closed already.
        let excuses_public = is_among_shared && !has_grants(table);
        let what = table.qualified_name();
        self.on_object(
            &what,
            object,
            excuses_public,
            |search, holder, privilege| {
                if !holder.permissions.has_on_tables(table, &[privilege])? {
                    return Ok(None);
                }
                let least = match table.access {
                    AccessLevel::Dba => Role::Dba,
                    _ => Role::Service,
                };
                Ok(Some(if table.view.is_some() {
                    "because a view has the rights of its reader".to_owned()
                } else if table.kind.has_owner() {
                    "because users can use their own rows unless a policy forbids it".to_owned()
                } else if holder.role >= least {
                    by_role(holder.role)
                } else if let Some(reason) = search.by_grant(holder, &objects, privilege)? {
                    reason
                } else {
                    "because it is a public table (REVOKE SELECT on it FROM PUBLIC)".to_owned()
                }))
            },
        )
    }

    /// Adds the privileges on an object for which `reason` finds a reason.
    fn on_object(
        &mut self,
        what: &str,
        object: GrantObject,
        excuses_public: bool,
        reason: impl Fn(&Self, &Holder<'_>, Privilege) -> Result<Option<String>>,
    ) -> Result<()> {
        for at in 0..self.holders.len() {
            if self.fails && self.rights.len() == REMAINING_RIGHTS_MAX {
                break;
            }
            work::step(work::WRITE_STEPS)?;
            let holder = &self.holders[at];
            let mut kept: BTreeMap<String, Vec<&str>> = BTreeMap::new();
            for privilege in &object.privileges() & &self.privileges {
                if let Some(reason) = reason(self, holder, privilege)? {
                    kept.entry(reason).or_default().push(privilege.as_str());
                }
            }
            let (who, fails) = (
                shown(holder.grantee),
                !excuses_public || *holder.grantee != PUBLIC,
            );
            for (reason, privileges) in kept {
                let privileges = privileges.join(", ");
                self.add(
                    format!("{who} keeps {privileges} on {what} {reason}"),
                    fails,
                );
            }
        }
        Ok(())
    }

    /// Returns the reason if a grant on one of the objects gives the holder this privilege.
    fn by_grant(
        &self,
        holder: &Holder<'_>,
        objects: &[GrantObject],
        privilege: Privilege,
    ) -> Result<Option<String>> {
        let roles = [Role::User, Role::Service].map(Grantee::Role);
        let grantees = [holder.grantee].into_iter().chain(&roles);
        for grantee in grantees.filter(|of| holder.permissions.includes(of)) {
            for object in objects {
                let grant = self.context.catalog().grant(self.read, *object, grantee)?;
                if grant.is_some_and(|found| found.record.privileges.contains(&privilege)) {
                    let on = match object {
                        GrantObject::Namespace(_) => "the namespace",
                        GrantObject::Table(_) => "this table",
                        GrantObject::Topic(_) => "this topic",
                    };
                    return Ok(Some(format!(
                        "through a grant to {} on {on}",
                        shown(grantee)
                    )));
                }
            }
        }
        Ok(None)
    }

    fn add(&mut self, right: String, fails: bool) {
        // The list must have the first right that fails the statement, even if it is full.
        match fails && !self.fails {
            true => self.rights.insert(0, right),
            false => self.rights.push(right),
        }
        self.rights.truncate(REMAINING_RIGHTS_MAX);
        self.fails |= fails;
    }
}

/// Returns true for a SHARED table. Grants apply neither to other tables nor to views.
fn has_grants(table: &Table) -> bool {
    table.view.is_none() && !table.kind.has_owner()
}
