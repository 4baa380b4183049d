//! Decides which users may use the rows of tables and the messages of topics. All such decisions
//! are made here.
//!
//! The role of the user and the access level of the table give the basic permissions. Grants add to
//! them. Every user can use a USER or STREAM table, but only their own rows in it, so grants do not
//! apply to these tables. A view has the permissions of the user who reads it. Only the session
//! that has created a temporary table can use it, whatever the role of the user. The public tables
//! of a closed namespace count as private.

use std::collections::BTreeSet;
use std::sync::Arc;

use storage::keys::catalog as keys;
use storage::keys::meta;
use storage::{Direction, KeyRange, Read};
use types::command::NO_TABLE;
use types::grant::{Grant, GrantObject, Grantee, PUBLIC, Privilege};
use types::ids::{NamespaceId, TableId, Version};
use types::schema::{AccessLevel, Role, Table, Topic};
use types::sequence::Sequence;
use types::temporary::is_temporary;
use types::{Error, ErrorCode};

use crate::catalog::{Catalog, Found, queues, versioned};
use crate::failure::Result;
use crate::message_tables::{has_row_security, tables_of};
use crate::session::Session;
use crate::unexpected::{Reason, Unexpected};

/// The privileges that UPDATE needs. It always reads the rows that it changes.
pub const UPDATE: &[Privilege] = &[Privilege::Select, Privilege::Update];
/// The privileges that DELETE needs. It always reads the rows that it deletes.
pub const DELETE: &[Privilege] = &[Privilege::Select, Privilege::Delete];

/// The error message for a user who may consume from a topic, but not with a group.
pub const NO_GROUPS: &str = "permission denied: the topic has rows of other users, so its groups \
    require role service or, unless these rows have row-level security, a grant to the user by \
    name; consume without a group to get your own";

/// The permissions of a user, in one snapshot.
#[derive(Clone, Copy)]
pub struct Permissions<'a> {
    read: Unexpected<&'a dyn Read>,
    catalog: &'a Catalog,
    user: &'a str,
    role: Role,
    /// The target of EXECUTE AS USER, who must have the privileges too.
    target: Option<&'a str>,
    ignores_policies: bool,
    /// The namespace with the temporary tables of the session.
    temporary: Option<&'a str>,
}

impl<'a> Permissions<'a> {
    /// Returns the permissions of a session.
    pub fn new(read: &'a dyn Read, catalog: &'a Catalog, session: &Session<'a>) -> Permissions<'a> {
        let is_acting = session.is_acting || session.effective_user != session.user;
        Permissions {
            target: (is_acting && !session.is_for_all).then_some(session.effective_user),
            ignores_policies: session.ignores_policies,
            temporary: session.temporary_namespace(),
            ..Permissions::of_user(read, catalog, session.user, session.role)
        }
    }

    /// Returns the permissions of a user with this role.
    pub fn of_user(
        read: &'a dyn Read,
        catalog: &'a Catalog,
        user: &'a str,
        role: Role,
    ) -> Permissions<'a> {
        Permissions {
            read: Unexpected(Reason::Rights, read),
            catalog,
            user,
            role,
            target: None,
            ignores_policies: false,
            temporary: None,
        }
    }

    /// Returns the permissions of the target in EXECUTE AS USER, and otherwise those of the caller.
    /// A name without an account has the role `user`.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn of_effective_user(&self) -> storage::Result<Permissions<'a>> {
        let mut effective = Permissions {
            target: None,
            ..*self
        };
        if let Some(user) = self.target.filter(|target| *target != self.user) {
            let account = self.catalog.user(&self.read, user)?;
            effective.role = account.map_or(Role::User, |found| found.record.role);
            effective.user = user;
        }
        Ok(effective)
    }

    /// Returns true if the policies of a table apply.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn is_bound(&self, table: &Table) -> storage::Result<bool> {
        let may_be_bound = table.row_security && !self.ignores_policies;
        Ok(may_be_bound && self.of_effective_user()?.role == Role::User)
    }

    /// Checks that the user has all of these privileges on a table.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if one is missing.
    pub fn require(&self, table: &Table, privileges: &[Privilege]) -> Result<()> {
        for privilege in privileges {
            if let Some(obstacle) = self.obstacle(table, *privilege)? {
                let message = format!("permission denied for table {}: {obstacle}", table.name);
                return Err(Error::new(ErrorCode::PermissionDenied, message).into());
            }
        }
        Ok(())
    }

    /// Returns a position in the log since which the user has had the privilege SELECT on a table
    /// with this definition. It is never before the end of an earlier user of the same name. If not
    /// all users have the privilege, it is also after the last change of the account or its grants.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the user does not have the privilege.
    pub fn may_read_since(&self, table: &Table) -> Result<Version> {
        self.require(table, &[Privilege::Select])?;
        let dropped = keys::dropped_user(self.user);
        let mut since = match self.read.get(&dropped)? {
            Some(stored) => versioned(&dropped, &stored)?.0,
            None => Version::default(),
        };
        let mut least = least_role(table, Privilege::Select);
        if !table.kind.has_owner()
            && least == Role::User
            && let Some(usage) = self.usage(table.namespace_id)?
        {
            since = since.max(usage.version);
            if usage.record.closes() {
                least = Role::Service;
            }
        }
        if table.kind.has_owner() || least == Role::User {
            return Ok(since);
        }
        if let Some(account) = self.catalog.user(&self.read, self.user)? {
            since = since.max(account.version);
        }
        if self.role >= least {
            return Ok(since);
        }
        let namespace = GrantObject::Namespace(table.namespace_id);
        for object in [GrantObject::Table(table.id), namespace] {
            let grants = self.catalog.grants_on(&self.read, object)?.into_iter();
            let own = grants.filter(|grant| self.includes(&grant.record.grantee));
            since = own.fold(since, |since, grant| since.max(grant.version));
        }
        Ok(since)
    }

    /// Returns true if the user has all of these privileges on a table, or on all tables below a
    /// view. Views have no grants, so this is how the grants on their tables apply.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn has_on_tables(&self, table: &Table, privileges: &[Privilege]) -> storage::Result<bool> {
        let (mut pending, mut seen) = (Vec::new(), BTreeSet::new());
        let mut is_allowed = self.check_relation(table, privileges, &mut pending)?;
        while is_allowed && let Some(next) = pending.pop() {
            if seen.insert(next.id) {
                is_allowed = self.check_relation(&next, privileges, &mut pending)?;
            }
        }
        Ok(is_allowed)
    }

    /// Returns true if a table or view allows these privileges. Adds the tables and views that a
    /// view reads to `pending`, because they must allow them, too.
    fn check_relation(
        &self,
        relation: &Table,
        privileges: &[Privilege],
        pending: &mut Vec<Arc<Table>>,
    ) -> storage::Result<bool> {
        let Some(view) = &relation.view else {
            for privilege in privileges {
                if self.obstacle(relation, *privilege)?.is_some() {
                    return Ok(false);
                }
            }
            return Ok(true);
        };
        // System tables are not among the sources. So if no source has the access level DBA of the
        // view, it reads one such as `audit_log`.
        let mut reads_secret = relation.access == AccessLevel::Dba;
        for source in &view.sources {
            let Some(found) = self.catalog.table_by_id(&self.read, source.table_id)? else {
                return Ok(false);
            };
            reads_secret &= found.record.access != AccessLevel::Dba;
            pending.push(found.record);
        }
        let writes_no_table = view.sources.is_empty() && privileges != [Privilege::Select];
        Ok(!writes_no_table && (!reads_secret || self.role >= Role::Dba))
    }

    /// Removes the tables for which the user has no permission at all. The remaining ones may be
    /// listed.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn visible(&self, tables: Vec<Found<Table>>) -> storage::Result<Vec<Found<Table>>> {
        let granted = self.granted(|privilege| privilege != Privilege::Consume)?;
        let closed = self.closed()?;
        let mut visible = Vec::new();
        for found in tables {
            let table = &found.record;
            let is_visible = if table.is_temporary() {
                self.is_own(&table.namespace)
            } else if table.kind.has_owner() || self.target.is_some_and(|of| of != self.user) {
                table.kind.has_owner()
            } else {
                (self.role >= least_role(table, Privilege::Select)
                    && !self.is_closed_by(table, &closed)?)
                    || granted.contains(&GrantObject::Table(table.id))
                    || granted.contains(&GrantObject::Namespace(table.namespace_id))
                    || (!granted.is_empty() && self.may_read_view(table)?)
            };
            if is_visible {
                visible.push(found);
            }
        }
        Ok(visible)
    }

    /// Returns the namespaces that are closed to the user.
    fn closed(&self) -> storage::Result<BTreeSet<GrantObject>> {
        if self.role > Role::User {
            return Ok(BTreeSet::new());
        }
        let grants = self.catalog.all_grants(&self.read)?.into_iter();
        let closing = grants.filter(|found| found.record.closes());
        Ok(closing.map(|found| found.record.object).collect())
    }

    /// Returns true if a table is in one of the `closed` namespaces. For a view, the tables that it
    /// reads decide.
    fn is_closed_by(&self, table: &Table, closed: &BTreeSet<GrantObject>) -> storage::Result<bool> {
        Ok(match table.view {
            Some(_) => !closed.is_empty() && !self.may_read_view(table)?,
            None => closed.contains(&GrantObject::Namespace(table.namespace_id)),
        })
    }

    /// Returns true if USAGE on a namespace is revoked from PUBLIC, and the role is `user`.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn is_closed(&self, namespace: NamespaceId) -> storage::Result<bool> {
        Ok(self.role == Role::User
            && (self.usage(namespace)?).is_some_and(|found| found.record.closes()))
    }

    /// Same as [`Permissions::is_closed`], for the namespace with this name.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn is_closed_named(&self, namespace: &str) -> storage::Result<bool> {
        let found = self.catalog.namespace(&self.read, namespace)?;
        found.map_or(Ok(false), |found| self.is_closed(found.record.id))
    }

    /// Returns the record that has closed a namespace or opened it again, if there is one.
    fn usage(&self, namespace: NamespaceId) -> storage::Result<Option<Found<Grant>>> {
        let object = GrantObject::Namespace(namespace);
        let found = self.catalog.grant(&self.read, object, &PUBLIC)?;
        Ok(found.filter(|found| found.record.has_usage.is_some()))
    }

    /// Returns true if a sequence may be listed. `tables` contains the ids of the tables that the
    /// user can see.
    pub fn may_list_sequence(&self, sequence: &Sequence, tables: &BTreeSet<TableId>) -> bool {
        if is_temporary(sequence.namespace_id) {
            return self.is_own(&sequence.namespace);
        }
        match sequence.owner {
            Some(owner) => tables.contains(&owner.table_id),
            None => self.role >= Role::Service,
        }
    }

    /// Returns true for the namespace with the temporary tables of the session.
    fn is_own(&self, namespace: &str) -> bool {
        self.temporary == Some(namespace)
    }

    /// Removes the topics from which the user may not consume.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn consumable(&self, mut topics: Vec<Found<Topic>>) -> storage::Result<Vec<Found<Topic>>> {
        let granted = self.granted(|privilege| privilege == Privilege::Consume)?;
        topics.retain(|found| {
            let topic = &found.record;
            self.role >= Role::Service
                || granted.contains(&GrantObject::Topic(topic.id))
                || granted.contains(&GrantObject::Namespace(topic.namespace_id))
        });
        Ok(topics)
    }

    /// Returns the objects on which the user was granted one of these privileges.
    fn granted(
        &self,
        is_wanted: impl Fn(Privilege) -> bool,
    ) -> storage::Result<BTreeSet<GrantObject>> {
        let mut grants = self.catalog.all_grants(&self.read)?;
        grants.retain(|found| {
            let mut privileges = found.record.privileges.iter().copied();
            self.includes(&found.record.grantee) && privileges.any(&is_wanted)
        });
        Ok(grants.iter().map(|found| found.record.object).collect())
    }

    /// Returns true if grants to `grantee` apply to the user.
    pub fn includes(&self, grantee: &Grantee) -> bool {
        match grantee {
            Grantee::User(name) => name == self.user,
            Grantee::Role(role) => self.role >= *role,
        }
    }

    /// Returns true if the user may consume from a topic.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn may_consume(&self, topic: &Topic) -> storage::Result<bool> {
        let object = GrantObject::Topic(topic.id);
        Ok(self.role >= Role::Service
            || self.is_granted(object, topic.namespace_id, Privilege::Consume)?)
    }

    /// Returns true if a consumer of the topic may see the rows of all owners. A grant to a role
    /// does not allow that, because all users have it.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn consumes_all_owners(&self, topic: &Topic) -> storage::Result<bool> {
        let objects = [
            GrantObject::Topic(topic.id),
            GrantObject::Namespace(topic.namespace_id),
        ];
        Ok(self.role >= Role::Service
            || self.has_grant(
                &Grantee::User(self.user.to_owned()),
                objects,
                Privilege::Consume,
            )?)
    }

    /// Returns true if a consumer may get messages of this table. The role `user` gets none of a
    /// table with row security, whenever they were written, because no policy filters messages.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn consumes_table(&self, table: TableId) -> storage::Result<bool> {
        Ok(self.role >= Role::Service
            || table == NO_TABLE
            || !has_row_security(&self.read, self.catalog, table)?)
    }

    /// Returns true if a consumer of the topic may use its groups. A group leases and acknowledges
    /// the messages of all tables and owners, whether they come from rows or were published.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn may_use_groups(&self, topic: &Topic) -> storage::Result<bool> {
        if self.role < Role::Service {
            for table in tables_of(&self.read, self.catalog, topic)? {
                if !self.consumes_table(table)? {
                    return Ok(false);
                }
            }
        }
        if self.consumes_all_owners(topic)? {
            return Ok(true);
        }
        let owned = KeyRange::prefix(&meta::last_owned_prefix(topic.id));
        let first = self.read.scan(&owned, Direction::Forward).next();
        if first.transpose()?.is_some() {
            return Ok(false);
        }
        // The topic may get such messages at any moment. Dead letters keep their owners.
        if topic.has_queue_keys {
            let queues = queues(&self.read, None)?;
            if queues.iter().any(|queue| queue.options.sends_to(topic.id)) {
                return Ok(false);
            }
        }
        for source in &topic.sources {
            let table = self.catalog.table_by_id(&self.read, *source)?;
            if table.is_some_and(|table| table.record.kind.has_owner()) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns true if the user may consume from some topics. These topics may not exist yet.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn may_consume_some(&self) -> storage::Result<bool> {
        let is_consume = |privilege| privilege == Privilege::Consume;
        Ok(self.role >= Role::Service || !self.granted(is_consume)?.is_empty())
    }

    /// Returns the reason why the user does not have a privilege, or `None` if they have it.
    fn obstacle(&self, table: &Table, privilege: Privilege) -> storage::Result<Option<String>> {
        if self.target.is_some()
            && !table.kind.has_owner()
            && let Some(obstacle) = self.of_effective_user()?.obstacle(table, privilege)?
        {
            return Ok(Some(format!(
                "{obstacle}, also for the user of EXECUTE AS USER"
            )));
        }
        if table.is_temporary() {
            let is_own = self.is_own(&table.namespace);
            return Ok((!is_own).then(|| "it belongs to another session".to_owned()));
        }
        if table.kind.has_owner() {
            return Ok(None);
        }
        let mut least = least_role(table, privilege);
        if least == Role::User && table.view.is_none() && self.is_closed(table.namespace_id)? {
            least = Role::Service;
        }
        let object = GrantObject::Table(table.id);
        if self.role >= least
            || self.is_granted(object, table.namespace_id, privilege)?
            || (privilege == Privilege::Select && self.may_read_view(table)?)
        {
            return Ok(None);
        }
        let doing = match privilege {
            Privilege::Select => "reading",
            _ => "writing",
        };
        Ok(Some(format!(
            "{doing} requires role {} or the privilege {}",
            least.as_str(),
            privilege.as_str()
        )))
    }

    /// Returns true for a view if the user may read all tables below it.
    fn may_read_view(&self, view: &Table) -> storage::Result<bool> {
        Ok(view.view.is_some() && self.has_on_tables(view, &[Privilege::Select])?)
    }

    /// Returns true if the privilege was granted on the object or on its namespace.
    fn is_granted(
        &self,
        object: GrantObject,
        namespace: NamespaceId,
        privilege: Privilege,
    ) -> storage::Result<bool> {
        let roles = [Role::User, Role::Service, Role::Dba, Role::System];
        let roles = roles.into_iter().filter(|role| *role <= self.role);
        let user = Grantee::User(self.user.to_owned());
        for grantee in roles.map(Grantee::Role).chain([user]) {
            if self.has_grant(
                &grantee,
                [object, GrantObject::Namespace(namespace)],
                privilege,
            )? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if the grantee was given the privilege on one of the objects.
    fn has_grant(
        &self,
        grantee: &Grantee,
        objects: [GrantObject; 2],
        privilege: Privilege,
    ) -> storage::Result<bool> {
        for object in objects {
            let grant = self.catalog.grant(&self.read, object, grantee)?;
            if grant.is_some_and(|grant| grant.record.privileges.contains(&privilege)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// Returns the lowest role that has a privilege on a SHARED table without a grant.
fn least_role(table: &Table, privilege: Privilege) -> Role {
    match (table.access, privilege) {
        (AccessLevel::Public, Privilege::Select) => Role::User,
        (AccessLevel::Dba, _) => Role::Dba,
        _ => Role::Service,
    }
}
