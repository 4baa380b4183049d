//! Runs the statements of a request, whichever protocol its client uses. Results that are sent
//! while their query runs are in `streamed.rs`.

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;

use api::sql::{EncodedResponse, SqlRequest};
use serde::Deserialize;
use sql::allow_list::not_listed;
use sql::names::QualifiedName;
use sql::{Statement, Uploads};
use types::limits::{NAME_MAX_BYTES, RESULT_MAX_BYTES};
use types::{ErrorCode, Result, SqlState};

use super::allow_list::Stage;
use super::context::RequestContext;
use super::parser::Texts;
use super::planning::RequestState;
use super::trees::Trees;
use super::{BoundStatement, SqlService, batch, timeouts};
use crate::capacity::memory::RequestMemory;
use crate::files;
use crate::requests::call::{Call, CallFailure};
use crate::requests::handler::{
    CallContext, ClientRequest, Handler, HandlerResult, Request, Schemas, schemas,
};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};

/// Runs the SQL statements of a request.
pub struct Sql;

impl Handler for Sql {
    const OPERATION: &'static Operation = &Operation {
        number: 1,
        name: "sql",
        summary: "Run SQL statements",
        routes: &[Route::post(api::paths::SQL).reads()],
        access: Access::AnyUser,
        served_by: ServedBy::Any,
        retry: Retry::WithKey,
    };
    type Service = SqlService;
    type Request = Statements;
    type Reply = EncodedResponse;

    async fn run(
        service: &SqlService,
        _: Statements,
        context: CallContext<'_>,
    ) -> HandlerResult<EncodedResponse> {
        let stage = match context.call.session.transaction {
            Some(_) => Stage::InTransaction,
            None => Stage::Bound,
        };
        let (user, deadline) = (&context.call.caller()?.user, context.call.deadline.at());
        let refusal = |error| service.refusal_of_retry(error, context.call);
        let request = service.bound(context.call).await.map_err(refusal)?;
        let admitted = service.admit(Arc::clone(&request), stage, user, deadline);
        let applicant = admitted.await.map_err(refusal)?;
        let is_elsewhere = applicant.needs_qualified_names();
        let state = RequestState {
            namespace: request.namespace.clone().filter(|_| !is_elsewhere),
            applicant: Some(applicant),
            uploads: service.uploads(context.call)?.map(Arc::new),
            copies: request.copies.clone(),
            row_security: request.row_security,
            ..RequestState::default()
        };
        state.sequences.remember(&context.call.session.numbers);
        let in_session = service.enter_session(context.call).await?;
        let done = service.execute(state, &request, context.call).await;
        if let Some(in_session) = in_session {
            in_session.finish(&done);
        }
        match done {
            Err(CallFailure::Error(error))
                if is_elsewhere
                    && matches!(
                        error.state,
                        SqlState::UndefinedSchema | SqlState::UndefinedTable
                    ) =>
            {
                let mut refusal = not_listed(&format!(
                    "the request has an entry of another namespace: {}",
                    error.message
                ));
                refusal.details.statement = error.details.statement;
                refusal.maybe_applied = error.maybe_applied;
                Err(refusal.into())
            }
            done => done,
        }
    }
}

/// The request of [`Sql`], which reads the call itself, see [`SqlService::bound`].
pub struct Statements;

impl Request for Statements {
    fn read(_: &Call) -> Result<Statements> {
        Ok(Statements)
    }
}

impl ClientRequest for Statements {
    fn schemas() -> Schemas {
        schemas::<SqlRequest>()
    }
}

/// First words of statements that only the leader can run.
const WRITES: [&str; 3] = ["INSERT", "UPDATE", "DELETE"];

impl Sql {
    /// Returns true if certainly only the leader can run the statements of the call. This is much
    /// faster than parsing them. `is_in_memory` gets the table of an INSERT, and the namespace of
    /// the request.
    fn needs_leader(
        call: &Call,
        is_in_memory: impl FnOnce(&QualifiedName, Option<&str>) -> bool,
    ) -> bool {
        #[derive(Deserialize)]
        struct Text<'a> {
            #[serde(borrow)]
            sql: Cow<'a, str>,
            namespace_id: Option<Cow<'a, str>>,
        }

        if call.session.transaction.is_some() {
            return true;
        }
        let (text, namespace) = match &call.statement {
            Some(statement) => {
                let namespace = statement.namespace.as_deref().map(Cow::Borrowed);
                (Cow::Borrowed(statement.text.as_str()), namespace)
            }
            None => match call.json() {
                Ok(Text { sql, namespace_id }) => (sql, namespace_id),
                Err(_) => return false,
            },
        };
        let word = text.split_whitespace().next().unwrap_or_default();
        WRITES.iter().any(|write| write.eq_ignore_ascii_case(word))
            && !inserted_table(&text).is_some_and(|name| is_in_memory(&name, namespace.as_deref()))
    }
}

/// Returns the table if the text begins with INSERT INTO. This only selects the node that parses
/// the text, so it may miss unusual spellings.
fn inserted_table(text: &str) -> Option<QualifiedName> {
    let mut rest = &text[..text.floor_char_boundary(4 * NAME_MAX_BYTES)];
    if take_name(&mut rest)? != "insert" || take_name(&mut rest)? != "into" {
        return None;
    }
    let first = take_name(&mut rest)?;
    let (namespace, name) = match rest.trim_start().strip_prefix('.') {
        Some(mut rest) => (Some(first), take_name(&mut rest)?),
        None => (None, first),
    };
    Some(QualifiedName { namespace, name })
}

/// Removes the first word or quoted name from the text, and returns it folded.
fn take_name(text: &mut &str) -> Option<String> {
    let all = text.trim_start();
    if let Some(quoted) = all.strip_prefix('"') {
        let (name, rest) = quoted.split_once('"')?;
        *text = rest;
        return Some(name.to_owned());
    }
    let (name, rest) = all.split_at(all.find(|c: char| !c.is_alphanumeric() && c != '_')?);
    *text = rest;
    Some(name.to_ascii_lowercase())
}

impl SqlService {
    /// Returns true if a follower can forward the call without parsing its statements.
    pub(crate) fn needs_leader(&self, call: &Call) -> bool {
        Sql::needs_leader(call, |table, namespace| {
            let state = self.consensus.local_view().state;
            self.is_in_memory(&*state, table, (call, namespace))
        })
    }

    /// Returns the files that the request contains.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] on a follower, which may not know the current voters, and those
    /// of [`files::uploaded`].
    fn uploads(&self, call: &Call) -> Result<Option<Uploads>, CallFailure> {
        let raft = self.consensus.raft();
        if call.files.is_empty() {
            return Ok(None);
        }
        if !raft.leadership().is_leader {
            return Err(CallFailure::NotLeader);
        }
        Ok(files::uploaded(call, &raft.voter_sets())?)
    }

    /// Parses the text of a request, or each of its parts.
    async fn statements_of(&self, request: &BoundStatement, call: &Call) -> Result<Trees> {
        if let Some(parsed) = &request.parsed {
            return Ok(Trees::clone(parsed));
        }
        let texts = match request.parts.is_empty() {
            true => Texts::One(&request.text),
            false => Texts::Parts(&request.parts),
        };
        self.parse_texts(texts, &call.caller()?.user, call.deadline.at())
            .await
    }

    /// Runs the statements of a request.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] if only the leader can run them. Nothing has been committed then.
    pub(super) async fn execute(
        &self,
        mut state: RequestState,
        request: &Arc<BoundStatement>,
        call: &Call,
    ) -> HandlerResult<EncodedResponse> {
        let memory =
            RequestMemory::new(&self.results, &call.caller()?.user, request.params_bytes())?;
        let statements = self.statements_of(request, call).await?;
        if !request.params.is_empty() && statements.len() > 1 {
            return Err(CallFailure::new(
                ErrorCode::ParamsWithBatch,
                "parameters are only allowed with a single statement; for several, send \
                 statements: [{sql, params}]",
            ));
        }
        // A single statement changes all or nothing. So if it fails, its files can be removed.
        if state.uploads.is_some() && statements.len() > 1 {
            return Err(CallFailure::new(
                ErrorCode::InvalidInput,
                "files are only allowed with a single statement",
            ));
        }
        if let Some(uploads) = &state.uploads {
            Box::pin(self.check_file_names(call, &request.text, uploads)).await?;
        }
        for (at, statement) in (0..).zip(statements.iter()) {
            // A timeout ends with its request, so it must not be all that a client sends.
            let is_followed =
                call.session.transaction.is_none() && at + 1 < statements.len() as u32;
            if is_followed && timeouts::is_setting(statement) {
                timeouts::check(statement).map_err(|error| error.at_statement(at))?;
                state.sets_timeouts = true;
            } else if let Some(message) = only_of_sessions(statement) {
                return Err(SqlState::Unsupported
                    .invalid(message)
                    .at_statement(at)
                    .into());
            }
        }
        let reads = request.parts.is_empty() && statements.iter().all(Statement::is_read);
        // Another node forwards a read only together with writes, and then the read must see the
        // leader's state.
        let needs_leader = !reads || call.forwarded || call.session.transaction.is_some();
        let stays_here = needs_leader && !self.consensus.raft().leadership().is_leader;
        if stays_here && !self.follower_relays(&statements, request, call) {
            return Err(CallFailure::NotLeader);
        }
        let now = self.consensus.raft().now().wall_time;
        let running = self.activity.begin(call, request, &statements, now)?;
        state.counts = Some(Arc::clone(running.counts()));
        let cx = RequestContext {
            service: self,
            call,
            statements: &statements,
            request,
            running: &running,
            memory: &memory,
            state,
            stays_here,
            fresh_from: None,
            index: 0,
            room: RESULT_MAX_BYTES,
        };
        // The future is large, so pin it instead of moving it.
        let batch = pin!(batch::run(cx));
        running.with_threads(batch).await
    }
}

/// Returns an error message for a statement that only sessions of PostgreSQL clients can have. They
/// run it without this operation.
fn only_of_sessions(statement: &Statement) -> Option<String> {
    Some(match statement {
        Statement::Begin(modes) if modes.read_only == Some(true) => {
            "not supported: READ ONLY transactions over HTTP; leave out READ ONLY".to_owned()
        }
        Statement::Chain { .. } => {
            "not supported: AND CHAIN over HTTP; begin another transaction with BEGIN".to_owned()
        }
        Statement::Session(statement) => {
            let kind = match statement.kind() {
                "SHOW" => "SHOW, except for SHOW NAMESPACES, TABLES, JOBS, STEPS and CANCELLED,",
                "SET" | "RESET" => &format!(
                    "{}, except for lock_timeout and statement_timeout before other statements,",
                    statement.kind()
                ),
                "EXECUTE" => "EXECUTE, except for EXECUTE AS USER and AS EVERY USER,",
                kind => kind,
            };
            format!("{kind} is only supported over PostgreSQL's protocol, as in psql")
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn writes_are_recognised_without_parsing_them() {
        for (body, expected) in [
            (
                r#"{"params":[1],"sql":"\n insert INTO t VALUES ($1)"}"#,
                true,
            ),
            (r#"{"sql":"DELETE FROM t; SELECT 1"}"#, true),
            (r#"{"sql":"SELECT 'INSERT INTO t'"}"#, false),
            (r#"{"sql":"INSERT INTO A . \"Mem\"(n) VALUES (1)"}"#, false),
            (r#"{"sql":"INSERT INTO a.Mem VALUES (1)"}"#, true),
            (
                r#"{"sql":"INSERT INTO \"Mem\" ","namespace_id":"a"}"#,
                false,
            ),
            (r#"{"sql":""}"#, false),
            (r#"{"sql":7}"#, false),
            ("INSERT", false),
        ] {
            let mut call = Call::new(Sql::OPERATION, Bytes::from_static(body.as_bytes()));
            let is_in_memory = |table: &QualifiedName, namespace: Option<&str>| {
                table.namespace.as_deref().or(namespace) == Some("a") && table.name == "Mem"
            };
            assert_eq!(Sql::needs_leader(&call, is_in_memory), expected, "{body}");
            call.session.transaction = Some("t".to_owned());
            assert!(Sql::needs_leader(&call, is_in_memory), "{body}");
        }
    }
}
