//! The planner, and the context in which it plans a statement, with the lookups that all statements
//! share.

use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex, PoisonError};

use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::permissions::{NO_GROUPS, Permissions};
use sql_catalog::sequences::SequenceCounters;
use sql_catalog::session::{Inject, Param, Session};
use sql_catalog::temporary::SearchPath;
use sql_catalog::unexpected::{Reason, Unexpected, unexpected};
use sql_query::{QueryEngine, WithTables, is_pg_schema, is_pg_table};
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE, check_new};
use sql_syntax::statement::{Given, GivenValue};
use storage::{Read, Snapshot};
use types::erased::Erased;
use types::schema::{Namespace, Role, Table, Topic};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use super::prepared::PreparedTables;
use super::rows::changes::ChangedRows;

/// Plans statements. Its methods take the snapshot to plan on. Each node has one planner, and its
/// clones share all state.
#[derive(Clone)]
pub struct Planner {
    pub(super) engine: QueryEngine,
    pub(super) inject: Inject,
    pub(super) prepared: Erased<PreparedTables>,
    pub(super) sequences: Arc<SequenceCounters>,
    /// Number of temporary tables that were planned, see [`super::schema::temporary::table_id`].
    pub(super) temporary_tables: Arc<AtomicU32>,
    /// The part of a WITH statement for which the planner was made.
    pub(super) part: Option<Arc<Part>>,
}

/// A part of a WITH statement that is being planned. All parts read the state before the statement,
/// but their changes are applied together.
pub(super) struct Part {
    /// The state after the parts before this one, in which the keys of new rows must be free.
    state: Arc<dyn Snapshot>,
    /// The changes of this part. Foreign keys apply to the result of the whole statement.
    changed: Mutex<Option<ChangedRows>>,
}

impl Part {
    /// Keeps the changes of the part, so that their foreign keys are enforced later.
    pub fn keep(&self, changed: ChangedRows) {
        *self.changed.lock().unwrap_or_else(PoisonError::into_inner) = Some(changed);
    }

    /// Returns the changes of the part, or `None` if it has changed nothing.
    pub fn take(&self) -> Option<ChangedRows> {
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        changed.take()
    }
}

impl Planner {
    /// Returns a planner.
    pub fn new(engine: QueryEngine, inject: Inject) -> Planner {
        Planner {
            sequences: Arc::new(SequenceCounters::new(engine.catalog().clone())),
            engine,
            inject,
            prepared: Erased::default(),
            temporary_tables: Arc::default(),
            part: None,
        }
    }

    /// Returns a planner for the next part of a WITH statement. `tables` are the names that the
    /// part can use, and `state` is the state after the parts before it.
    pub(super) fn for_part(&self, tables: &WithTables, state: Arc<dyn Snapshot>) -> Planner {
        let changed = Mutex::default();
        Planner {
            engine: self.engine.with_tables(tables.clone()),
            part: Some(Arc::new(Part { state, changed })),
            ..self.clone()
        }
    }

    /// Returns the query engine of this planner.
    pub fn engine(&self) -> &QueryEngine {
        &self.engine
    }

    /// Returns the first of these namespaces that exists.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn first_namespace<'a>(
        &self,
        read: &dyn Read,
        names: impl IntoIterator<Item = &'a str>,
    ) -> Result<Option<&'a str>> {
        for name in names {
            let is_built_in = name == SYSTEM_NAMESPACE || is_pg_schema(name);
            if is_built_in || self.engine.catalog().namespace(read, name)?.is_some() {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}

/// The inputs for planning one statement.
pub(super) struct Context<'a> {
    pub planner: &'a Planner,
    pub read: Arc<dyn Snapshot>,
    pub session: Session<'a>,
    pub params: &'a [Param],
    pub in_transaction: bool,
}

impl Context<'_> {
    /// Returns a context without parameters, outside of a transaction.
    pub fn new<'a>(
        planner: &'a Planner,
        read: &Arc<dyn Snapshot>,
        session: Session<'a>,
    ) -> Context<'a> {
        Context {
            planner,
            read: Arc::clone(read),
            session,
            params: &[],
            in_transaction: false,
        }
    }

    pub fn catalog(&self) -> &Catalog {
        self.planner.engine.catalog()
    }

    /// Returns the state in which records are found and new rows are checked. Except in a WITH
    /// statement, queries read the same state; see [`Part`].
    pub fn snapshot(&self) -> &dyn Read {
        match &self.planner.part {
            Some(part) => &*part.state,
            None => &*self.read,
        }
    }

    /// Returns the context in which a `RowWriter` changes the rows of `owner`.
    pub fn for_owner<'o>(&'o self, owner: Option<&'o str>) -> Context<'o> {
        let mut session: Session<'o> = self.session;
        session.effective_user = owner.unwrap_or(session.effective_user);
        Context {
            read: Arc::clone(&self.read),
            session,
            ..*self
        }
    }

    /// Returns the state for a query. The plan does not expect the definitions that it reads.
    pub fn for_query(&self) -> Arc<dyn Snapshot> {
        Arc::new(Unexpected(Reason::Query, Arc::clone(&self.read)))
    }

    /// Returns [`Context::snapshot`] for reads that the plan does not expect.
    pub fn unexpected(&self, reason: Reason) -> Unexpected<&dyn Read> {
        Unexpected(reason, self.snapshot())
    }

    /// Returns all tables and views, for a [search](Reason::Search).
    pub fn search_tables(&self) -> storage::Result<Vec<Found<Table>>> {
        self.catalog().all_tables(&self.unexpected(Reason::Search))
    }

    /// Checks that the caller has at least this role. `what` names the action in the error.
    pub fn require(&self, role: Role, what: &str) -> Result<()> {
        if self.session.role >= role {
            return Ok(());
        }
        let message = format!("permission denied: {what} requires role {}", role.as_str());
        Err(Error::new(ErrorCode::PermissionDenied, message).into())
    }

    /// Returns a namespace for new objects that all sessions can use. Refuses system namespaces and
    /// namespaces of temporary tables.
    pub fn writable_namespace(&self, name: &str) -> Result<Found<Namespace>> {
        refuse_system(name)?;
        match self.catalog().namespace(self.snapshot(), name)? {
            Some(found) if found.record.session.is_some() => {
                let message = format!(
                    "not supported: objects of this kind in namespace \"{name}\", which has the \
                     temporary tables of a session"
                );
                Err(SqlState::Unsupported.invalid(message).into())
            }
            Some(namespace) => Ok(namespace),
            None => Err(no_namespace(name).into()),
        }
    }

    /// Returns a table that a statement may alter. Views and system tables are refused.
    pub fn table(&self, name: &QualifiedName) -> Result<Found<Table>> {
        let found = self.relation(name)?;
        match found.record.view {
            None => Ok(found),
            Some(_) => Err(SqlState::WrongObjectType
                .failed(format!("\"{name}\" is not a table"))
                .into()),
        }
    }

    /// Returns the table whose rows a statement changes. `change` names the change in the error for
    /// a view, such as `insert into`.
    pub fn target(&self, name: &QualifiedName, change: &str) -> Result<Found<Table>> {
        let found = self.relation(name)?;
        if found.record.view.is_none() {
            return Ok(found);
        }
        let message = format!(
            "cannot {change} view \"{}\"; change the tables that it reads instead",
            name.name
        );
        Err(SqlState::WrongState.failed(message).into())
    }

    /// Returns the table or view that INSERT, UPDATE or DELETE names. A view is only a part of the
    /// statement's query. A table is expected by the `RowWriter` that changes it.
    pub fn written(&self, name: &QualifiedName) -> Result<Found<Table>> {
        unexpected(Reason::Query, || self.relation(name))
    }

    /// Returns a table or view. System tables are refused.
    pub fn relation(&self, name: &QualifiedName) -> Result<Found<Table>> {
        let found = self.find(name)?;
        if found.is_none() && name.namespace.is_none() && is_pg_table(&name.name) {
            let message = format!("not supported: the system table {name} in this statement");
            return Err(SqlState::Unsupported.invalid(message).into());
        }
        Ok(found.ok_or_else(|| not_found("relation", name))?)
    }

    /// Returns the namespaces in which a statement looks up an object that it changes, in order.
    /// Skips system namespaces in the search path, because no statement can change their tables.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the name or USE selects a system namespace.
    pub fn search_path<'n>(&'n self, name: &'n QualifiedName) -> Result<SearchPath<'n>> {
        let mut path = self.session.path_of(name)?;
        if name.namespace.is_some() || self.session.search_path.is_empty() {
            for namespace in &path {
                refuse_system(namespace)?;
            }
        }
        path.retain(|namespace| refuse_system(namespace).is_ok());
        Ok(path)
    }

    /// Returns a table or view, or `None` if it does not exist.
    pub fn find(&self, name: &QualifiedName) -> Result<Option<Found<Table>>> {
        for namespace in self.search_path(name)? {
            let found = self
                .catalog()
                .table(self.snapshot(), namespace, &name.name)?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Returns the topic with this name.
    pub fn topic(&self, name: &QualifiedName) -> Result<Found<Topic>> {
        let namespace = self.session.namespace_of(name)?;
        match self
            .catalog()
            .topic(self.snapshot(), namespace, &name.name)?
        {
            Some(topic) => Ok(topic),
            None => Err(not_found("topic", name).into()),
        }
    }

    /// Returns the topic with this name, whose groups the caller must be allowed to use. `what`
    /// names the action in the error.
    pub fn consumed_topic(&self, name: &QualifiedName, what: &str) -> Result<Found<Topic>> {
        let topic = self.topic(name);
        let is_allowed = match &topic {
            Ok(topic) => self.permissions().may_consume(&topic.record)?,
            // Without the permission, a missing topic gets the same error as an existing one, so
            // that users do not learn which topics exist.
            Err(Failure::Refused(_)) => self.session.role >= Role::Service,
            Err(Failure::Storage(_)) => true,
        };
        if is_allowed {
            let topic = topic?;
            return match self.permissions().may_use_groups(&topic.record)? {
                true => Ok(topic),
                false => Err(Error::new(ErrorCode::PermissionDenied, NO_GROUPS).into()),
            };
        }
        let message = format!(
            "permission denied: {what} requires role {} or the privilege CONSUME on the topic",
            Role::Service.as_str()
        );
        Err(Error::new(ErrorCode::PermissionDenied, message).into())
    }

    /// Returns the value of a parameter, or of an expression without parameters.
    pub fn given_value(&self, given: &GivenValue) -> types::Result<Value> {
        match given {
            Given::Value(expr) => self.planner.engine.constant(expr, &self.session, &[]),
            Given::Param(number) => {
                let param = self.params.get(number - 1).map(|param| &param.value);
                Ok(param.cloned().unwrap_or(Value::Null))
            }
        }
    }

    /// Returns the permissions of the caller.
    pub fn permissions(&self) -> Permissions<'_> {
        Permissions::new(self.snapshot(), self.catalog(), &self.session)
    }
}

/// Checks that the caller may act as the target user. Everyone may act as themselves. The role
/// system may act as anyone, and the roles dba and service as users with the same or a lower role.
/// A user without an account counts as role user.
pub(super) fn may_act_as(
    planner: &Planner,
    read: &dyn Read,
    session: &Session<'_>,
    target: &str,
) -> Result<()> {
    check_new("user name", target)?;
    if target == session.user {
        return Ok(());
    }
    let read = Unexpected(Reason::Rights, read);
    let account = planner.engine.catalog().user(&read, target)?;
    let target_role = account.map_or(Role::User, |user| user.record.role);
    if session.role.may_act_as(target_role) {
        return Ok(());
    }
    let message = format!(
        "permission denied: role {} cannot act as user \"{target}\"",
        session.role.as_str()
    );
    Err(Error::new(ErrorCode::PermissionDenied, message).into())
}

/// Returns `PERMISSION_DENIED` for the namespaces of the server's own tables, which are read-only.
pub(super) fn refuse_system(namespace: &str) -> Result<()> {
    if namespace == SYSTEM_NAMESPACE || is_pg_schema(namespace) {
        let message = format!("permission denied for namespace {namespace}: it is read-only");
        return Err(Error::new(ErrorCode::PermissionDenied, message).into());
    }
    Ok(())
}

/// Returns `TABLE_NOT_FOUND` for a table or topic.
pub(super) fn not_found(what: &str, name: &QualifiedName) -> Error {
    let message = format!("{what} \"{name}\" does not exist");
    Error::new(ErrorCode::TableNotFound, message).of_table(&name.name)
}

/// Returns `INVALID_SQL` for a column that the table does not have.
pub(super) fn no_column(table: &Table, name: &str) -> Error {
    let message = format!(
        "column \"{name}\" of relation \"{}\" does not exist",
        table.name
    );
    SqlState::UndefinedColumn
        .invalid(message)
        .of_table(&table.name)
        .of_column(name)
}

/// Returns `TABLE_NOT_FOUND` for a namespace.
pub(super) fn no_namespace(name: &str) -> Error {
    SqlState::UndefinedSchema.error(
        ErrorCode::TableNotFound,
        format!("namespace \"{name}\" does not exist"),
    )
}

/// Returns `SQL_EXECUTION_ERROR`, for statements that are valid but impossible in the current
/// state.
pub(super) fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::SqlExecutionError, message)
}

/// Returns `INVALID_INPUT`.
pub(super) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}
