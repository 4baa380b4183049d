//! Plans the special treatment of temporary tables, views and sequences.
//!
//! They are ordinary objects in a namespace that belongs to a session. The leader creates this
//! namespace before the first of these objects, and drops it when the session has ended. Their ids
//! do not come from a counter in the state, because concurrent transactions with temporary tables
//! would all change this counter, and all but one would fail.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::shares::limit_for;
use sql_catalog::temporary::{PG_TEMP, PREFIX};
use sql_catalog::unexpected::Reason;
use sql_syntax::names::QualifiedName;
use sql_syntax::statement::DropRelations;
use storage::keys::{catalog as keys, rows};
use storage::{Direction, Key, KeyRange, Read, Snapshot};
use types::ids::{LogIndex, NamespaceId, TableId, WallTimeUs};
use types::schema::{Namespace, Role, Table};
use types::temporary::{
    FIRST_TEMPORARY_ID, OnCommit, TEMPORARY_IDS, TemporarySession, is_temporary,
};
use types::{Error, ErrorCode, SqlState};

use super::dependents::drop_with_dependents;
use super::edits::{Edits, remove_storage};
use crate::limits::{TEMPORARY_SESSIONS_MAX, TEMPORARY_TABLES_MAX};
use crate::plan::context::{Context, Planner};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::expected::Lookups;

// ---- Statements of the session ----------------------------------------------------------------

/// A function that returns the storage key of a name, for one kind of relation. An example is
/// [`keys::table_name`].
pub(super) type NameKey = fn(NamespaceId, &str) -> Key;

/// Checks that the caller may change or drop the relation with this name. This needs the role
/// `dba`, except for temporary relations, which belong to the session.
///
/// `key` returns the storage key of a name, for the kind of relation that the statement changes. A
/// temporary sequence therefore gives no rights to a permanent table with the same name.
pub(super) fn require(
    context: &Context<'_>,
    name: &QualifiedName,
    key: NameKey,
    what: &str,
) -> Result<()> {
    if let Some(own) = context.session.temporary {
        let is_own = match &name.namespace {
            Some(written) => written == PG_TEMP || *written == own.record.name,
            None => {
                let key = key(own.record.id, &name.name);
                context.snapshot().get(&key)?.is_some()
            }
        };
        if is_own {
            return Ok(());
        }
    }
    context.require(Role::Dba, what)
}

/// Checks that the caller may drop all tables or views that a DROP statement names. With IF EXISTS,
/// skips names that do not exist.
pub(super) fn require_all(context: &Context<'_>, drop: &DropRelations, what: &str) -> Result<()> {
    for name in &drop.names {
        if !drop.if_exists || context.find(name)?.is_some() {
            require(context, name, keys::table_name, what)?;
        }
    }
    Ok(())
}

/// Returns the namespace for a new relation, if the caller may create it there. `is_temporary` is
/// true if the statement contains TEMPORARY, and `what` is the name of the statement.
///
/// # Errors
/// `PERMISSION_DENIED`, `TABLE_NOT_FOUND`, `INVALID_SQL` without a session, and `VALUE_TOO_LARGE`
/// if the session has too many temporary tables.
pub(super) fn namespace_for(
    context: &Context<'_>,
    name: &QualifiedName,
    is_temporary: bool,
    what: &str,
) -> Result<Found<Namespace>> {
    let session = &context.session;
    let own = session.temporary_namespace();
    let written = name.namespace.as_deref().or(session.namespace);
    let names_own = written.is_some_and(|written| written == PG_TEMP || own == Some(written));
    if !is_temporary && !names_own {
        context.require(Role::Dba, what)?;
        return context.writable_namespace(session.namespace_of(name)?);
    }
    if name.namespace.is_some() && !names_own {
        let message = "cannot create temporary relation in non-temporary schema";
        return Err(Error::new(ErrorCode::InvalidSql, message).into());
    }
    let Some(own) = session.temporary else {
        let message = "not supported: temporary tables over HTTP, because they would belong to a \
                       session; use PostgreSQL's protocol";
        return Err(SqlState::Unsupported.invalid(message).into());
    };
    check_room(context, own.record.id)?;
    // Use the record that the transaction sees, because the transaction may have changed it. If the
    // transaction began before the record existed, use the latest one.
    let found = context
        .catalog()
        .namespace(context.snapshot(), &own.record.name)?;
    Ok(found.unwrap_or_else(|| Found {
        key: own.key.clone(),
        version: own.version,
        record: Arc::clone(&own.record),
    }))
}

fn check_room(context: &Context<'_>, namespace: NamespaceId) -> Result<()> {
    for prefix in [
        keys::table_name_prefix(namespace),
        keys::sequence_prefix(namespace),
    ] {
        let range = KeyRange::prefix(&prefix);
        let read = context.unexpected(Reason::Limit);
        let all = read.scan(&range, Direction::Forward);
        if all.take(TEMPORARY_TABLES_MAX).count() == TEMPORARY_TABLES_MAX {
            let message = format!(
                "a session can have at most {TEMPORARY_TABLES_MAX} temporary tables and as many \
                 sequences; drop some of them"
            );
            return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
        }
    }
    Ok(())
}

/// Returns the id for a new table or view in this namespace.
///
/// The leader counts the ids of temporary tables in memory. The count starts again from the
/// beginning after the last id, and on a new leader, so ids that are in use are skipped.
pub(in crate::plan) fn table_id(
    context: &Context<'_>,
    draft: &mut Draft,
    namespace: NamespaceId,
) -> Result<TableId> {
    if !is_temporary(namespace) {
        return draft.next_id(context.snapshot(), keys::COUNTER_TABLE);
    }
    loop {
        let numbers = &context.planner.temporary_tables;
        let number = numbers.fetch_add(1, Ordering::Relaxed) % TEMPORARY_IDS;
        let id = FIRST_TEMPORARY_ID + number;
        if context.snapshot().get(&keys::table(id))?.is_none() {
            return Ok(id);
        }
    }
}

/// Deletes the record of a namespace, which can be a temporary one.
pub(super) fn remove_namespace(draft: &mut Draft, namespace: Found<Namespace>) {
    if namespace.record.session.is_some() {
        draft.delete(keys::temporary_namespace(namespace.record.id));
    }
    draft.delete(namespace.key);
}

impl Planner {
    /// Plans the effects of ON COMMIT at the end of a transaction. `read` is the state that the
    /// transaction would leave. Returns `None` if there are none.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if the session has too many of these tables.
    pub fn on_commit(
        &self,
        read: Arc<dyn Snapshot>,
        session: &Session<'_>,
    ) -> Result<Option<Plan>> {
        let Some(own) = session.temporary else {
            return Ok(None);
        };
        let lookups = Lookups::new(read, false);
        let read = lookups.state();
        let mut tables = self.engine.catalog().tables_in(&*read, own.record.id)?;
        tables.retain(|found| found.record.on_commit.is_some());
        let is_dropped = |found: &Found<Table>| found.record.on_commit == Some(OnCommit::Drop);
        let (dropped, kept): (Vec<_>, Vec<_>) = tables.into_iter().partition(is_dropped);
        let mut draft = Draft::default();
        let mut has_effect = !dropped.is_empty();
        for found in kept {
            let table = &found.record;
            let range = KeyRange::prefix(&rows::table_prefix(table.storage_id()));
            let first = read.scan(&range, Direction::Forward).next();
            if first.transpose()?.is_some() {
                remove_storage(&mut draft, table, table.storage_id());
                has_effect = true;
            }
        }
        if !dropped.is_empty() {
            let mut edits = Edits::default();
            let context = Context {
                planner: self,
                read,
                session: *session,
                params: &[],
                in_transaction: true,
            };
            drop_with_dependents(&context, &mut edits, dropped, true)?;
            edits.write(&mut draft);
        }
        match has_effect {
            true => Ok(Some(lookups.complete(draft.into_plan(Answer::done(""))?)?)),
            false => Ok(None),
        }
    }

    // ---- The namespace of a session -----------------------------------------------------------

    /// Plans the namespace for the temporary tables of a new session, and returns its name. `index`
    /// is the log index of `read`. The name contains it, so no later session gets the same name.
    /// The plan is rejected if another session gets the same id first.
    ///
    /// # Errors
    /// `RATE_LIMIT_EXCEEDED` if the user has too many sessions with temporary tables.
    pub fn create_temporary_namespace(
        &self,
        read: &dyn Read,
        index: LogIndex,
        user: &str,
        now: WallTimeUs,
    ) -> Result<(String, Plan)> {
        let all = self.engine.catalog().temporary_namespaces(read)?;
        let is_own = |found: &&Found<Namespace>| {
            let session = found.record.session.as_ref();
            session.is_some_and(|session| session.user == user)
        };
        let account = self.engine.catalog().user(read, user)?;
        let role = account.map_or(Role::User, |found| found.record.role);
        let free = limit_for(role, TEMPORARY_SESSIONS_MAX).saturating_sub(all.len());
        let taken: BTreeSet<NamespaceId> = all.iter().map(|found| found.record.id).collect();
        let mut ids = FIRST_TEMPORARY_ID..=u32::MAX;
        let id = ids.find(|id| !taken.contains(id));
        let Some(id) = id.filter(|_| all.iter().filter(is_own).count() < free) else {
            let message = "too many sessions have temporary tables; end one of them first";
            return Err(Error::new(ErrorCode::RateLimitExceeded, message).into());
        };
        let name = format!("{PREFIX}{index}");
        let namespace = Namespace {
            id,
            name: name.clone(),
            created_at: now,
            session: Some(TemporarySession {
                user: user.to_owned(),
            }),
            has_private_default: false,
            has_public_default: false,
            functions: Vec::new(),
            comment: None,
        };
        let mut draft = Draft::default();
        draft.put_new(keys::namespace(&name), json(&namespace));
        draft.put_new(keys::temporary_namespace(id), index.to_be_bytes().to_vec());
        Ok((name, draft.into_plan(Answer::done(""))?))
    }

    /// Plans the removal of a session's temporary objects and their namespace. Returns `None` if
    /// the namespace does not exist any more.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn drop_temporary_namespace(
        &self,
        read: &Arc<dyn Snapshot>,
        name: &str,
        now: WallTimeUs,
    ) -> Result<Option<Plan>> {
        let lookups = Lookups::new(Arc::clone(read), false);
        let (read, catalog) = (&lookups.state(), self.engine.catalog());
        let found = catalog.namespace(&**read, name)?;
        let Some(namespace) = found.filter(|found| found.record.session.is_some()) else {
            return Ok(None);
        };
        let context = Context::new(self, read, Session::new("", Role::System, now));
        let mut draft = Draft::default();
        let mut edits = Edits::default();
        for sequence in catalog.sequences_in(&**read, namespace.record.id)? {
            edits.drop_sequence(sequence);
        }
        let tables = catalog.tables_in(&**read, namespace.record.id)?;
        drop_with_dependents(&context, &mut edits, tables, true)?;
        edits.write(&mut draft);
        remove_namespace(&mut draft, namespace);
        Ok(Some(lookups.complete(draft.into_plan(Answer::done(""))?)?))
    }
}
