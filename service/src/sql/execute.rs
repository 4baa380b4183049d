//! Runs the statements of a request, whichever protocol its client uses. Results that are sent
//! while their query runs are in `streamed.rs`.

use std::borrow::Cow;
use std::sync::Arc;

use api::workers::{SqlBody, SqlReply};
use serde::Deserialize;
use sql::{Parsed, Statement, Uploads};
use types::{ErrorCode, Result, SqlState};

use super::batch::StatementBatch;
use super::planning::RequestState;
use super::values::params;
use super::{BoundStatement, SqlService, invalid};
use crate::call::{Call, CallFailure};
use crate::files;
use crate::handler::{
    CallContext, ClientRequest, Handler, HandlerResult, Request, Schemas, schemas,
};
use crate::operation::{Access, Operation, Retry, Route, ServedBy};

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
    type Request = Arc<BoundStatement>;
    type Reply = SqlReply;

    async fn run(
        service: &SqlService,
        request: Arc<BoundStatement>,
        context: CallContext<'_>,
    ) -> HandlerResult<SqlReply> {
        let state = RequestState {
            namespace: request.namespace.clone(),
            uploads: service.uploads(context.call)?.map(Arc::new),
            ..RequestState::default()
        };
        state.sequences.remember(&context.call.session.numbers);
        let in_session = service.enter_session(context.call).await?;
        let done = service.execute(state, &request, context.call).await;
        if let Some(in_session) = in_session {
            in_session.finish(&done);
        }
        done
    }
}

impl Request for Arc<BoundStatement> {
    fn read(call: &Call) -> Result<Arc<BoundStatement>> {
        match &call.statement {
            Some(statement) => {
                params::check_count(statement.params.len())?;
                Ok(Arc::clone(statement))
            }
            None => {
                let _zone = call.session.zone()?.enter();
                BoundStatement::read(call.json()?).map(Arc::new)
            }
        }
    }
}

impl ClientRequest for Arc<BoundStatement> {
    fn schemas() -> Schemas {
        schemas::<SqlBody>()
    }
}

/// First words of statements that only the leader can run.
const WRITES: [&str; 3] = ["INSERT", "UPDATE", "DELETE"];

impl Sql {
    /// Returns true if certainly only the leader can run the statements of the call. This is much
    /// faster than parsing them.
    pub fn needs_leader(call: &Call) -> bool {
        #[derive(Deserialize)]
        struct Text<'a> {
            #[serde(borrow)]
            sql: Cow<'a, str>,
        }

        if call.session.transaction.is_some() {
            return true;
        }
        let text = match &call.statement {
            Some(statement) => Cow::Borrowed(statement.text.as_str()),
            None => match call.json() {
                Ok(Text { sql }) => sql,
                Err(_) => return false,
            },
        };
        let word = text.split_whitespace().next().unwrap_or_default();
        WRITES.iter().any(|write| write.eq_ignore_ascii_case(word))
    }
}

impl SqlService {
    /// Returns the files that the request contains.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] on a follower, which may not know the current voters, and those
    /// of [`files::uploaded`].
    fn uploads(&self, call: &Call) -> Result<Option<Uploads>, CallFailure> {
        let raft = self.consensus.raft();
        if !call.files.is_empty() && !raft.leadership().is_leader {
            return Err(CallFailure::NotLeader);
        }
        Ok(files::uploaded(call, &raft.voter_sets())?)
    }

    /// Parses the text of a request, or each of its parts.
    async fn statements_of(&self, request: &BoundStatement, call: &Call) -> Result<Parsed> {
        if let Some(parsed) = &request.parsed {
            return Ok(Arc::clone(parsed));
        }
        if request.parts.is_empty() {
            return self
                .parse(&request.text, &call.caller()?.user, call.deadline)
                .await;
        }
        let mut statements = Vec::with_capacity(request.parts.len());
        for (at, part) in (0..).zip(&request.parts) {
            let parsed = self
                .parse(&part.text, &call.caller()?.user, call.deadline)
                .await;
            let [statement] = &*parsed.map_err(|error| error.at_statement(at))? else {
                let message = "each element of statements must be a single statement";
                return Err(invalid(message).at_statement(at));
            };
            statements.push(statement.clone());
        }
        Ok(statements.into())
    }

    /// Runs the statements of a request.
    ///
    /// # Errors
    /// [`CallFailure::NotLeader`] if only the leader can run them. Nothing has been committed then.
    async fn execute(
        &self,
        mut state: RequestState,
        request: &Arc<BoundStatement>,
        call: &Call,
    ) -> HandlerResult<SqlReply> {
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
        for (at, statement) in (0..).zip(statements.iter()) {
            if let Some(message) = only_of_sessions(statement) {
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
        if needs_leader && !self.consensus.raft().leadership().is_leader {
            return Err(CallFailure::NotLeader);
        }
        let now = self.consensus.raft().now().wall_time;
        let running = self.activity.begin(call, request, &statements, now)?;
        StatementBatch::new(self, call, &statements, request, &running, &mut state)
            .run()
            .await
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
                "SHOW" => "SHOW, except for SHOW NAMESPACES and SHOW TABLES,",
                "EXECUTE" => "EXECUTE, except for EXECUTE AS USER,",
                kind => kind,
            };
            format!("{kind} is only supported over PostgreSQL's protocol")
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
            (r#"{"sql":""}"#, false),
            (r#"{"sql":7}"#, false),
            ("INSERT", false),
        ] {
            let mut call = Call::new(Sql::OPERATION, Bytes::from_static(body.as_bytes()));
            assert_eq!(Sql::needs_leader(&call), expected, "{body}");
            call.session.transaction = Some("t".to_owned());
            assert!(Sql::needs_leader(&call), "{body}");
        }
    }
}
