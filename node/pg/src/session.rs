//! The session of one connection. It runs the client's statements through the same operations as
//! the HTTP edge, and keeps the state between them (`session_state.rs`).

mod cancels;
mod copies;
mod events;
mod fetch;
mod lookahead;
mod own;
mod read_only;
mod workers;

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use api::sql::OpenedTransaction;
use futures::FutureExt;
use futures::future::BoxFuture;
use pgwire::api::results::Tag;
use pgwire::api::{ClientInfo, ConnectionHandle};
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::response::TransactionStatus;
use serde::de::DeserializeOwned;
use serde_json::json;
use service::capacity::share::Shares;
use service::requests::call::{Call, Reply};
use service::requests::deadline::Deadline;
use service::requests::handler::Handler;
use service::sql::{
    BeginLoad, BeginTransaction, BoundStatement, Describe, DescribeRequest, Described, LoadRequest,
};
use sql::names::QualifiedName;
use sql::statement::{Isolation, SessionStatement, TransactionModes};
use sql::{Param, TimeZone};
use tokio::sync::Mutex;
use types::ids::LogIndex;
use types::limits::{DEADLINE_DEFAULT_MS, DEADLINE_MAX_MS};
use types::value::DataType;
use types::{Error, ErrorCode, Result, SqlState};

use super::calls::{Client, answer, call, sql_call};
use super::cancel::Cancel;
use super::errors;
use super::listen::Listeners;
use super::long_texts::StatementText;
use super::memory::Memory;
use super::results::{Outcome, ResultRows, outcome};
use super::session_state::SessionState;
use super::sizes::Sizes;
use super::socket::SocketWatch;
use super::statement::{Action, ChosenTypes, Part, Sent};

/// The session of one connection.
pub struct Session {
    /// The user, and the way to the services.
    pub client: Client,
    /// Tells when the client cancels the running statement.
    pub cancel: Cancel,
    /// The process id that the client knows for its connection.
    backend_pid: i32,
    /// True if the client has already sent Sync after the current Execute message.
    is_followed_by_sync: AtomicBool,
    /// True from a Bind that is followed by an Execute until that Bind is answered.
    owes_bind: AtomicBool,
    /// The memory that the connection holds.
    pub memory: Memory,
    /// The prepared statements of the connection.
    pub statements: Sizes,
    /// The portals of the connection.
    pub portals: Sizes,
    /// The socket of the connection, once the login is complete.
    pub socket: OnceLock<SocketWatch>,
    /// The topics that the client listens to.
    listeners: Listeners,
    state: Mutex<SessionState>,
}

impl Session {
    /// Returns the session of a user who has logged in. `memory` is the limit for all connections,
    /// `settings` are those of the client's startup message, and `seen` is the log index at which
    /// the account was read.
    ///
    /// # Errors
    /// Those of [`Memory::new`] and [`SessionState::new`].
    pub fn new(
        client: Client,
        memory: &Shares<String>,
        settings: BTreeMap<String, String>,
        seen: LogIndex,
    ) -> Result<Session> {
        let memory = Memory::new(memory, &client.caller.user)?;
        Ok(Session {
            client,
            cancel: Cancel::default(),
            backend_pid: 0,
            is_followed_by_sync: AtomicBool::new(false),
            owes_bind: AtomicBool::new(false),
            statements: Sizes::new(memory.clone()),
            portals: Sizes::new(memory.clone()),
            memory,
            socket: OnceLock::new(),
            listeners: Listeners::default(),
            state: Mutex::new(SessionState::new(settings, seen)?),
        })
    }

    /// Returns the same session for a connection with this process id. The client can cancel its
    /// statements with the handle.
    #[must_use]
    pub fn of_connection(self, backend_pid: i32, cancel: Option<Arc<ConnectionHandle>>) -> Session {
        Session {
            backend_pid,
            cancel: Cancel::new(cancel),
            ..self
        }
    }

    // ---- Statements ---------------------------------------------------------------------------

    /// Parses one statement.
    ///
    /// # Errors
    /// Those of the parser, unless the transaction has failed, which is reported instead.
    pub async fn parse<'a>(&'a self, text: &'a str) -> PgWireResult<Sent<'a>> {
        match self.parsed(text).await {
            Ok(sent) => Ok(sent),
            Err(error) => copies::refuse_text(&mut *self.state.lock().await, text, of(error)),
        }
    }

    fn parsed<'a>(&'a self, text: &'a str) -> BoxFuture<'a, Result<Sent<'a>>> {
        Box::pin(async move {
            let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
            let edge = self.client.admission.opened(deadline).await?;
            let (sql, user) = (edge.dispatcher.sql(), &self.client.caller.user);
            sql.admit_text(text, false, user, deadline).await?;
            let sent = Sent::new(text, sql.parse(text, user, deadline).await?)?;
            if !matches!(sent.action, Action::Service) {
                sql.admit_text(text, true, user, deadline).await?;
            }
            Ok(sent)
        })
    }

    /// Parses and runs one statement, whose columns are not described to the client.
    pub async fn run(&self, text: &str, params: Vec<Param>) -> PgWireResult<Outcome> {
        let sent = self.parse(text).await?;
        self.run_part(&sent, params, false).boxed().await
    }

    /// Same as [`Session::run`], for a query that must see the same state of the open transaction
    /// as the last one.
    pub async fn run_continued(&self, text: &str, params: Vec<Param>) -> PgWireResult<Outcome> {
        let sent = self.parse(text).await?;
        self.run_part(&sent, params, true).boxed().await
    }

    /// Runs one statement. Its future is a trait object, which the compiler need not examine for
    /// each of pgwire's methods that awaits it; see [`types::erased`].
    pub fn run_sent<'a>(
        &'a self,
        sent: &'a Sent<'_>,
        params: Vec<Param>,
    ) -> BoxFuture<'a, PgWireResult<Outcome>> {
        Box::pin(self.run_part(sent, params, false))
    }

    async fn run_part(
        &self,
        sent: &Sent<'_>,
        params: Vec<Param>,
        continues_statement: bool,
    ) -> PgWireResult<Outcome> {
        let mut state = self.state.lock().await;
        state.continues_statement = continues_statement;
        state.traceparent.clone_from(&sent.traceparent);
        let open = state.transaction.as_ref();
        if open.is_some_and(|open| open.is_implicit) && matches!(sent.action, Action::Savepoint(_))
        {
            let message = "SAVEPOINT can only be used in transaction blocks";
            return Err(of(SqlState::NoTransaction.invalid(message)));
        }
        let outcome = self.run_in(&mut state, sent, params).await;
        let mut outcome = outcome.inspect_err(|_| copies::note_failed(&mut state, sent))?;
        if let Outcome::Rows(rows, _) = &mut outcome {
            rows.time_zone = state.chosen.time_zone.clone();
            rows.interval_style = state.chosen.settings.interval_style();
        }
        Ok(outcome)
    }

    /// Sets a savepoint for the node's own use. Unlike a client's SAVEPOINT, this also works in an
    /// implicit transaction.
    pub async fn set_savepoint(&self, name: &str) -> PgWireResult<()> {
        let text = format!("SAVEPOINT {name}");
        let sent = self.parse(&text).await?;
        let mut state = self.state.lock().await;
        self.run_in(&mut state, &sent, Vec::new()).await.map(drop)
    }

    async fn run_in(
        &self,
        state: &mut SessionState,
        sent: &Sent<'_>,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        state.check(Some(sent))?;
        match &sent.action {
            Action::Service => return self.execute(state, sent, params).await,
            Action::Session(statement) => {
                return Box::pin(self.run_own(state, statement, params)).await;
            }
            Action::SetConfig(calls) => {
                return Box::pin(self.set_config(state, calls, params)).await;
            }
            Action::SetConfigAndLock(calls, locks) => {
                // Outside of a transaction, a local setting must last until the statement ends.
                state.begin_scope();
                Box::pin(self.set_config(state, calls, Vec::new())).await?;
                return Box::pin(self.execute_text(state, locks, params)).await;
            }
            Action::Commit => return self.commit(state).await,
            Action::Rollback => return Ok(self.roll_back(state).await),
            Action::Chain { commits } => return self.chain(state, *commits).await,
            Action::Begin(modes) => self.begin_with(state, *modes).await?,
            action => {
                self.request(state, sent.text).await.map_err(of)?;
                match action {
                    Action::Savepoint(name) => state.set_savepoint(name.clone()),
                    Action::ReleaseSavepoint(name) => state.release_savepoint(name),
                    Action::RollbackTo(name) => state.roll_back_to(name),
                    Action::Use(namespace) => state.select(std::slice::from_ref(namespace), false),
                    _ => {}
                }
            }
        }
        Ok(done(sent.tag()))
    }

    /// Parses and executes a statement that is a part of another one.
    async fn execute_text(
        &self,
        state: &mut SessionState,
        text: &str,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        let sent = self.parsed(text).await.map_err(of)?;
        let outcome = self.execute(state, &sent, params).await;
        outcome.inspect_err(|_| copies::note_failed(state, &sent))
    }

    /// Runs a statement at the SQL service. The client can cancel it.
    async fn execute(
        &self,
        state: &mut SessionState,
        sent: &Sent<'_>,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        self.cancel.check()?;
        if state.is_read_only() {
            self.check_reads(state, sent).await.map_err(of)?;
        }
        if workers::runs_apart(state, sent) {
            self.suspend(state).await;
        } else if let Some(transaction) = &mut state.transaction {
            transaction.is_used = true;
        }
        let may_commit = state.transaction.is_none() && !sent.is_query();
        state.locks.before(sent, &self.client).await.map_err(of)?;
        let created = state.tables.before(sent, &self.client).await.map_err(of)?;
        state.seen = state.seen.max(created.unwrap_or(0));
        let result = {
            let mut request = pin!(self.request_timed(state, sent, params, may_commit));
            tokio::select! {
                biased;
                result = &mut request => result,
                error = self.cancel.requested() => match may_commit {
                    true => Box::pin(self.cancel_write(request)).await,
                    false => return Err(error),
                },
                () = self.consumer_gone(sent) => return Err(PgWireError::QueryCanceled),
            }
        };
        if may_commit {
            // A request has come too late for the write, and must not hide its outcome.
            self.cancel.forget();
        }
        let mut result = result.map_err(of)?;
        state.locks.after(sent).await;
        let held = result.hold(&self.memory);
        held.map_err(|error| match may_commit {
            false => of(error),
            // The write is committed, although the client does not get its rows.
            true => of(error.maybe_applied()),
        })?;
        Ok(outcome(result, sent.tag()))
    }

    /// Describes a statement. The client can cancel that.
    pub async fn describe(&self, text: &str, params: &ChosenTypes) -> PgWireResult<Described> {
        tokio::select! {
            biased;
            error = self.cancel.requested() => Err(error),
            described = self.description(text, params) => self.cancel.check().and(described),
        }
    }

    async fn description(&self, text: &str, params: &ChosenTypes) -> PgWireResult<Described> {
        let sent = self.parse(text).await?;
        let mut state = self.state.lock().await;
        (state.check(Some(&sent))).inspect_err(|_| copies::note_failed(&mut state, &sent))?;
        match &sent.action {
            Action::Service => (self.describe_in(&mut state, text, params).await.map_err(of))
                .inspect_err(|_| copies::note_failed(&mut state, &sent)),
            Action::SetConfigAndLock(_, locks) => self
                .describe_in(&mut state, locks, params)
                .await
                .map_err(of),
            Action::Session(statement) => self.describe_own(&mut state, statement, params).await,
            Action::SetConfig(calls) => {
                let arguments = self.describe_in(&mut state, &calls.query, params).await;
                let columns = calls
                    .columns
                    .iter()
                    .map(|column| (column.name.clone(), DataType::Text));
                Ok(Described {
                    columns: Some(columns.collect()),
                    ..arguments.map_err(of)?
                })
            }
            _ => Ok(Described::default()),
        }
    }

    /// Asks the SQL service to describe a statement.
    async fn describe_in(
        &self,
        state: &mut SessionState,
        text: &str,
        params: &ChosenTypes,
    ) -> Result<Described> {
        let request = DescribeRequest {
            sql: text.to_owned(),
            params: params.values.clone(),
            declared: params.declared.clone(),
            namespace: Some(state.chosen.namespace().to_owned()),
        };
        let call = call(Describe::OPERATION, &request)?;
        let deadline = state.chosen.timeouts.deadline(DEADLINE_DEFAULT_MS);
        let described = self.ask(state, call, deadline.ms).await;
        described.map_err(|error| deadline.explain(error, false))
    }

    // ---- Transactions -------------------------------------------------------------------------

    /// Returns the status of the open transaction, as the client sees it.
    pub async fn status(&self) -> TransactionStatus {
        match &self.state.lock().await.transaction {
            None => TransactionStatus::Idle,
            Some(transaction) if transaction.has_failed => TransactionStatus::Error,
            Some(_) => TransactionStatus::Transaction,
        }
    }

    /// Returns the time zone.
    pub async fn time_zone(&self) -> TimeZone {
        self.state.lock().await.chosen.time_zone.clone()
    }

    /// See [`SessionState::changed_reports`].
    pub async fn changed_reports(&self) -> Vec<(String, String)> {
        self.state.lock().await.changed_reports()
    }

    /// Marks the open transaction as failed, because the client gets an error. Without one, undoes
    /// the settings that the current message has changed.
    pub async fn fail(&self) {
        let mut state = self.state.lock().await;
        match &mut state.transaction {
            Some(transaction) => transaction.has_failed = true,
            None => state.end_transaction(false),
        }
    }

    /// Returns the parts of the statements of a message that has several.
    ///
    /// # Errors
    /// The first error of the parser, so that no statement runs. INVALID_SQL if a statement follows
    /// COPY FROM, because the client's data follows the message.
    pub async fn parts(&self, statements: &[StatementText<'_>]) -> PgWireResult<Vec<Part>> {
        if let Some(edge) = self.client.admission.node() {
            let (sql, user) = (edge.dispatcher.sql(), &self.client.caller.user);
            sql.admit_count(user, statements.len()).map_err(of)?;
        }
        let (mut parts, mut invalid) = (Vec::new(), None);
        for StatementText { text, .. } in statements.iter().filter(|_| statements.len() > 1) {
            let parsed = self.parsed(text).await;
            let sent = parsed.map_err(|error| invalid.get_or_insert(error)).ok();
            self.note_part(text, sent.as_ref()).await;
            parts.push(sent.as_ref().map_or(Part::Write, Sent::part));
            if let Some(SessionStatement::Copy(copy)) = sent.as_ref().and_then(Sent::of_session)
                && copy.is_from
                && parts.len() < statements.len()
            {
                let message = "not supported: statements after COPY FROM STDIN in the same message";
                return Err(of(SqlState::Unsupported.invalid(message)));
            }
            // Parsing never waits, so let other connections run.
            tokio::task::coop::consume_budget().await;
        }
        invalid.map_or(Ok(parts), |error| Err(of(error)))
    }

    /// Prepares the session for the statement at position `at` of a message. PostgreSQL commits the
    /// statements of a message together, and COMMIT and ROLLBACK end their transaction even without
    /// a BEGIN. The statements after them are another transaction.
    ///
    /// No transaction begins if nothing can write. A single statement without a COMMIT or ROLLBACK
    /// after it needs none either, because it commits on its own. SET LOCAL ends with these
    /// statements even if no transaction begins.
    pub async fn begin_in_message(&self, parts: &[Part], at: usize) -> PgWireResult<()> {
        let (before, after) = parts.split_at(at);
        if after.is_empty() || before.last().is_some_and(|last| *last != Part::Control) {
            return Ok(());
        }
        self.begin_scope().await;
        let end = after.iter().position(|part| *part == Part::Control);
        let together = &after[..end.unwrap_or(after.len())];
        let of_server = together.iter().filter(|part| **part != Part::Own).count();
        match together.contains(&Part::Write) && (of_server > 1 || end.is_some()) {
            true => self.begin_implicitly().await,
            false => Ok(()),
        }
    }

    /// See [`SessionState::begin_scope`].
    pub async fn begin_scope(&self) {
        self.state.lock().await.begin_scope();
    }

    /// Begins a transaction before a prepared statement, because PostgreSQL commits all statements
    /// up to Sync together. Begins none if the statement is the only one that can write.
    pub async fn begin_execute(&self, sent: &Sent<'_>) -> PgWireResult<()> {
        let is_alone = self.is_followed_by_sync.load(Ordering::Relaxed);
        if !is_alone {
            self.begin_scope().await;
        }
        if is_alone || sent.part() != Part::Write {
            return Ok(());
        }
        self.begin_implicitly().await
    }

    /// Begins a transaction unless one is open. [`Session::end_implicit`] commits it.
    pub async fn begin_implicitly(&self) -> PgWireResult<()> {
        let mut state = self.state.lock().await;
        if state.transaction.is_some() {
            return Ok(());
        }
        self.begin(&mut state, true).await.map_err(of)
    }

    /// Commits the transaction that has begun without BEGIN, or rolls it back after an error.
    /// Without a transaction, ends the effect of SET LOCAL.
    pub async fn end_implicit(&self) -> PgWireResult<()> {
        let mut state = self.state.lock().await;
        let transaction = state.transaction.as_ref();
        if transaction.is_none_or(|transaction| transaction.is_implicit) {
            self.commit(&mut state).await?;
        }
        Ok(())
    }

    /// Returns true if COPY FROM commits its rows in parts: the client has asked for it, and no
    /// transaction is open.
    pub async fn copies_in_parts(&self) -> bool {
        let state = self.state.lock().await;
        state.transaction.is_none() && state.chosen.settings.copies_in_parts()
    }

    /// Returns the namespace with the client's temporary tables, if it may have some.
    pub async fn temporary_namespace(&self) -> Option<String> {
        self.state.lock().await.tables.namespace()
    }

    /// Lets the open transaction write the next rows of an empty table before it commits, so that
    /// they can be more than a transaction holds. Has no effect if the table does not allow that.
    pub async fn begin_load(&self, table: QualifiedName) -> PgWireResult<()> {
        let mut state = self.state.lock().await;
        self.resume(&mut state).await.map_err(of)?;
        let request = LoadRequest {
            current_namespace: state.chosen.namespace().to_owned(),
            namespace: table.namespace,
            table: table.name,
        };
        let call = call(BeginLoad::OPERATION, &request).map_err(of)?;
        let asked = self.ask(&mut state, call, DEADLINE_DEFAULT_MS);
        let _has_begun: bool = asked.await.map_err(of)?;
        Ok(())
    }

    /// Ends the session. An open transaction is rolled back.
    pub async fn end(&self) {
        let mut state = self.state.lock().await;
        self.roll_back(&mut state).await;
        state.locks.end().await;
        state.tables.end().await;
    }

    async fn begin(&self, state: &mut SessionState, is_implicit: bool) -> Result<()> {
        // PostgreSQL only warns about a second BEGIN.
        if let Some(transaction) = &mut state.transaction {
            transaction.is_implicit &= is_implicit;
            return Ok(());
        }
        let call = call(BeginTransaction::OPERATION, &json!({}))?;
        let opened = self.ask(state, call, DEADLINE_DEFAULT_MS);
        let opened: OpenedTransaction = opened.await?;
        state.begin(opened.transaction_id, is_implicit);
        Ok(())
    }

    /// Begins a transaction with these modes, or changes those of the open one.
    async fn begin_with(
        &self,
        state: &mut SessionState,
        modes: TransactionModes,
    ) -> PgWireResult<()> {
        self.begin(state, false).await.map_err(of)?;
        self.set_modes(state, modes).await
    }

    async fn set_modes(
        &self,
        state: &mut SessionState,
        modes: TransactionModes,
    ) -> PgWireResult<()> {
        if let Some(level) = modes.isolation {
            self.set_isolation(state, level).await?;
        }
        state.set_modes(modes).map_err(of)
    }

    /// Ends the open transaction, and begins another one with the same modes.
    async fn chain(&self, state: &mut SessionState, commits: bool) -> PgWireResult<Outcome> {
        let open = state.transaction.as_ref();
        let Some(open) = open.filter(|open| !open.is_implicit) else {
            let word = if commits { "COMMIT" } else { "ROLLBACK" };
            let message = format!("{word} AND CHAIN can only be used in transaction blocks");
            return Err(of(SqlState::NoTransaction.invalid(message)));
        };
        let modes = open.modes;
        let ended = match commits {
            true => self.commit(state).await?,
            false => self.roll_back(state).await,
        };
        self.begin_with(state, modes).await?;
        Ok(ended)
    }

    /// Sets the level of the open transaction, and begins an implicit one if there is none. After
    /// an error it can only be rolled back, so that it does not continue with a weaker isolation.
    async fn set_isolation(&self, state: &mut SessionState, level: Isolation) -> PgWireResult<()> {
        let current = state.modes().isolation.unwrap_or_default();
        let is_new = state
            .transaction
            .as_ref()
            .is_some_and(|open| !open.has_begun());
        if level == current || (level < current && !is_new) {
            return Ok(());
        }
        if state.transaction.is_none() {
            self.begin(state, true).await.map_err(of)?;
        }
        let text = format!("BEGIN ISOLATION LEVEL {}", level.name());
        let changed = self.request(state, &text).await;
        if let Some(transaction) = &mut state.transaction {
            if changed.is_ok() {
                transaction.modes.isolation = Some(level);
            }
            transaction.has_failed |= changed.is_err();
        }
        changed.map(drop).map_err(of)
    }

    /// Commits the open transaction. If the outcome is unknown, the server is asked once more.
    async fn commit(&self, state: &mut SessionState) -> PgWireResult<Outcome> {
        let open = state.transaction.as_ref();
        match open.map(|transaction| transaction.has_failed) {
            // PostgreSQL only warns.
            None => {
                state.end_transaction(true);
                return Ok(done("COMMIT"));
            }
            Some(true) => return Ok(self.roll_back(state).await),
            Some(false) if workers::is_suspended(state) => {
                state.end_transaction(true);
                return Ok(done("COMMIT"));
            }
            Some(false) => {}
        }
        let mut committed = self.request(state, "COMMIT").await;
        if committed.as_ref().is_err_and(|error| error.maybe_applied) {
            let repeated = self.request(state, "COMMIT").await;
            // Only WRITE_CONFLICT tells that nothing was committed. After another error, such as
            // OVERLOADED, the outcome of the first request is still unknown.
            committed = repeated.map_err(|error| match error.code {
                ErrorCode::WriteConflict => error,
                _ => error.maybe_applied(),
            });
        }
        // The server rolls back a transaction that has failed there.
        let is_committed = committed.as_ref().is_ok_and(|result| !result.is_rollback());
        state.end_transaction(is_committed);
        committed.map_err(of)?;
        Ok(done(if is_committed { "COMMIT" } else { "ROLLBACK" }))
    }

    async fn roll_back(&self, state: &mut SessionState) -> Outcome {
        if state.transaction.is_some() && !workers::is_suspended(state) {
            // An error means that the server has already rolled the transaction back, or that it
            // will do so when the transaction has been idle for a while.
            drop(self.request(state, "ROLLBACK").await);
        }
        state.end_transaction(false);
        done("ROLLBACK")
    }

    // ---- Calls --------------------------------------------------------------------------------

    /// Sends a statement that controls the transaction or the session, such as COMMIT, to the SQL
    /// service. `statement_timeout` does not apply to it.
    async fn request(&self, state: &mut SessionState, text: &str) -> Result<ResultRows> {
        if workers::is_suspended(state) {
            Box::pin(self.resume(state)).await?;
        }
        let statement = BoundStatement {
            text: text.to_owned(),
            ..BoundStatement::default()
        };
        // The nodes may take minutes to apply a large transaction.
        let deadline_ms = match text {
            "COMMIT" => DEADLINE_MAX_MS,
            _ => DEADLINE_DEFAULT_MS,
        };
        self.request_within(state, statement, deadline_ms, 0).await
    }

    /// Sends a statement to which `statement_timeout` applies. `may_commit` is true for a write
    /// that commits on its own.
    async fn request_timed(
        &self,
        state: &mut SessionState,
        sent: &Sent<'_>,
        params: Vec<Param>,
        may_commit: bool,
    ) -> Result<ResultRows> {
        if workers::is_suspended(state) && !workers::runs_apart(state, sent) {
            Box::pin(self.resume(state)).await?;
        }
        let mut statement = BoundStatement {
            text: sent.text.to_owned(),
            parsed: Some(sent.parsed.clone()),
            params,
            ..BoundStatement::default()
        };
        copies::send(state, sent, &mut statement);
        let deadline = state.chosen.timeouts.deadline(sent.deadline_ms());
        let result = self.request_within(state, statement, deadline.ms, deadline.extension_ms);
        let result = result.await;
        result.map_err(|error| deadline.explain(error, may_commit))
    }

    /// Sends a statement to the SQL service.
    async fn request_within(
        &self,
        state: &mut SessionState,
        statement: BoundStatement,
        deadline_ms: u64,
        extension_ms: u64,
    ) -> Result<ResultRows> {
        let call = sql_call(BoundStatement {
            namespace: Some(state.chosen.namespace().to_owned()),
            ..statement
        })?;
        let reply = self.serve(state, call, deadline_ms, extension_ms).await?;
        let response = match reply.body {
            service::requests::call::Body::Results(response) => *response,
            service::requests::call::Body::Json(_) => answer(&reply)?,
        };
        // The response is in memory now and is sent immediately, so its messages count as
        // delivered.
        if let Some(undelivered) = reply.undelivered {
            undelivered.disarm();
        }
        let result = response.results.into_iter().next().ok_or_else(|| {
            let message = "the statement has no result";
            Error::new(ErrorCode::InternalError, message)
        })?;
        types::copies::remember(&mut state.copies, &result.copied);
        ResultRows::try_from(result)
    }

    /// Serves a call of the client's user and reads the response.
    async fn ask<T: DeserializeOwned>(
        &self,
        state: &mut SessionState,
        call: Call,
        deadline_ms: u64,
    ) -> Result<T> {
        answer(&self.serve(state, call, deadline_ms, 0).await?)
    }

    /// Serves a call of the client's user. The reply can be an error.
    fn serve<'a>(
        &'a self,
        state: &'a mut SessionState,
        call: Call,
        deadline_ms: u64,
        extension_ms: u64,
    ) -> BoxFuture<'a, Result<Reply>> {
        Box::pin(async move {
            let timeout = Duration::from_millis(deadline_ms);
            let call = self.client.own(Call {
                min_index: state.seen,
                session: state.session(self.backend_pid),
                traceparent: state.traceparent.clone(),
                deadline: Deadline::extensible(Instant::now() + timeout, timeout, extension_ms),
                ..call
            });
            let (edge, mut slot) = self.client.admit(&call).await?;
            slot.hold_body(call.size())?;
            let served = edge.dispatcher.serve(call);
            let mut reply = match deadline_ms > DEADLINE_DEFAULT_MS {
                false => served.await,
                true => tokio::select! {
                    biased;
                    reply = served => reply,
                    error = edge.dispatcher.unavailable().boxed() => return Err(error),
                },
            };
            state.seen = state.seen.max(reply.index);
            if !reply.numbers.is_empty() {
                state.numbers = std::mem::take(&mut reply.numbers);
            }
            Ok(reply)
        })
    }
}

fn done(tag: &str) -> Outcome {
    Outcome::Done(Tag::new(tag))
}

fn of(error: Error) -> PgWireError {
    errors::of(&error)
}

/// Returns the session of a client that has logged in.
pub fn session(client: &impl ClientInfo) -> PgWireResult<Arc<Session>> {
    client.session_extensions().get::<Session>().ok_or_else(|| {
        let message = "the connection has no session";
        errors::fatal(&Error::new(ErrorCode::InternalError, message))
    })
}
