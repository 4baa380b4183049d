//! Evaluates one statement: at once if it is quick, and otherwise on its own thread.

use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use api::results::{Cells, EncodedResult};
use futures::FutureExt;
use prost::Message;
use sql::Columns;
use sql::{Answer, CheckedReferences, DeferredReference, Param, Parsed, Plan, Rows, Statement};
use storage::Snapshot;
use types::limits::{RESULT_MAX_BYTES, STATEMENT_INLINE_STEPS};
use types::schema::Role;
use types::value::Value;
use types::{Error, ErrorCode, Result};

use super::parser::Texts;
use super::planning::StatementSession;
use super::trees::Trees;
use super::values::render;
use super::{SqlService, catch_panic};
use crate::capacity::memory::RequestMemory;
use crate::files::place_in;
use crate::limits::RESULT_VALUES_MAX_BYTES;

/// A statement and the inputs of its evaluation.
pub(super) struct Evaluation<'a> {
    pub state: Arc<dyn Snapshot>,
    /// The statements of the request; `at` is the position of this one.
    pub statements: &'a Parsed,
    pub at: usize,
    pub params: &'a [Param],
    pub session: &'a StatementSession,
    /// True between BEGIN and COMMIT.
    pub in_transaction: bool,
    /// Maximum size of the result, in bytes.
    pub room: usize,
    /// True if a small result may be returned as values instead of JSON.
    pub as_values: bool,
    /// Counts the plan and the result once they are made.
    pub memory: Option<&'a RequestMemory<'a>>,
}

/// The plan of a statement and its result.
pub(super) struct Evaluated {
    /// The plan. Its answer is empty, except for a query for advisory locks.
    pub plan: Plan,
    pub result: EncodedResult,
}

impl SqlService {
    /// Parses a text, or returns its statements from the cache. Waits until the user has memory
    /// for them.
    ///
    /// # Errors
    /// `INVALID_SQL`, `EMPTY_SQL`, `RATE_LIMIT_EXCEEDED` without memory at the deadline, and those
    /// of [`SqlService::evaluate`] for a long text.
    pub async fn parse(&self, text: &str, user: &str, deadline: Instant) -> Result<Trees> {
        self.parse_texts(Texts::One(text), user, deadline).await
    }

    /// Same as [`SqlService::parse`], also for a list of statements.
    pub(super) async fn parse_texts(
        &self,
        texts: Texts<'_>,
        user: &str,
        deadline: Instant,
    ) -> Result<Trees> {
        let parsed = self.parser.parse(texts, (user, deadline)).await;
        parsed.inspect_err(|error| self.metrics.statement_failed(None, error.code))
    }

    /// Evaluates a statement. CONSUME, BEGIN, COMMIT and ROLLBACK are handled elsewhere.
    ///
    /// # Errors
    /// Those of the statement, and `DEADLINE_EXCEEDED`, `RATE_LIMIT_EXCEEDED` and `OVERLOADED` as
    /// in [`super::threads::StatementThreads::run`].
    pub(super) async fn evaluate(
        &self,
        evaluation: Evaluation<'_>,
        deadline: Instant,
    ) -> Result<Evaluated> {
        if evaluation.at > 0 {
            // Most statements never wait, so yield here to let other requests run.
            tokio::task::yield_now().await;
        }
        let statement = evaluation.statements.get(evaluation.at);
        let steps_min = statement.map_or(0, sql::steps_min);
        // The future of a statement is large. Pin it on the stack here, and on the heap below. As a
        // part of this future, it would be copied several times.
        let here = || {
            let run = pin!(evaluation.run());
            catch_panic(run).now_or_never()
        };
        // There is no result if the statement exceeded its steps, so start it again on its own
        // thread.
        let evaluated = if steps_min < STATEMENT_INLINE_STEPS
            && let Some(Some(evaluated)) = sql::work::briefly(STATEMENT_INLINE_STEPS, here)
        {
            self.checked(evaluated)?
        } else {
            evaluation.session.sequences.restart();
            let user = &evaluation.session.user.name;
            let work = Box::pin(evaluation.detached());
            self.checked(self.threads.run(user, deadline, work).await?)?
        };
        if let Some(place) = place_in(&evaluated.plan.commands) {
            Box::pin(self.buckets.prepare(&self.consensus, &place)).await?;
        }
        evaluation.hold(&evaluated).map(|()| evaluated)
    }

    /// Checks references of a transaction that has produced `state`. There can be many, so they are
    /// checked on their own thread. Returns `None` if there are none.
    ///
    /// # Errors
    /// `FOREIGN_KEY_VIOLATION`, and those of [`super::threads::StatementThreads::run`].
    pub(super) async fn check_references(
        &self,
        session: &StatementSession,
        state: &Arc<dyn Snapshot>,
        references: Vec<DeferredReference>,
        deadline: Instant,
    ) -> Result<Option<CheckedReferences>> {
        if references.is_empty() {
            return Ok(None);
        }
        let (user, session, state) = (&session.user.name, session.clone(), Arc::clone(state));
        let work = Box::pin(catch_panic(async move {
            let _zone = session.time_zone.enter();
            session.check_references(state, &references).map(Some)
        }));
        self.checked(Box::pin(self.threads.run(user, deadline, work)).await?)
    }
}

impl Evaluation<'_> {
    /// Runs the statement. All of it must run on one thread, because the time zone of the session
    /// is set for that thread.
    async fn run(&self) -> sql::Result<Evaluated> {
        let _zone = self.session.time_zone.enter();
        let Some(statement) = self.statements.get(self.at) else {
            let message = "a statement of the request is missing";
            return Err(Error::new(ErrorCode::InternalError, message).into());
        };
        let (state, session) = (Arc::clone(&self.state), self.session);
        let plan = session.plan(state, statement, self.params, self.in_transaction);
        let mut plan = plan.await?;
        let exact = match &plan.answer {
            Answer::Rows(rows)
            | Answer::Done {
                returning: Some(rows),
                ..
            } if session.has_exact_types => rows.columns.clone(),
            _ => Columns::default(),
        };
        if self.as_values
            && let Answer::Rows(rows) = &mut plan.answer
            && are_few(rows)
        {
            let mut result = render::values(std::mem::take(rows));
            render::make_exact(&mut result, &exact);
            return Ok(Evaluated { plan, result });
        }
        let user;
        let acting_as = match statement {
            Statement::ExecuteAs(execute) => {
                user = execute.user(self.params)?;
                user.as_str()
            }
            _ => session.user.name.as_str(),
        };
        let mut result = render::result(
            &plan.answer,
            plan.answer.tag(statement),
            acting_as,
            self.room,
        )?;
        render::make_exact(&mut result, &exact);
        result.copied = std::mem::take(&mut plan.copies);
        // Keep the arguments of functions for advisory locks, which are called later.
        if !matches!(statement, Statement::AdvisoryLocks(_)) {
            plan.answer = Answer::done("");
        }
        Ok(Evaluated { plan, result })
    }

    /// Counts the memory of the outcome, before anything is committed.
    fn hold(&self, Evaluated { plan, result }: &Evaluated) -> Result<()> {
        let Some(memory) = self.memory else {
            return Ok(());
        };
        let rows_bytes = match &result.rows {
            Some(Cells::Json(rows)) => rows.get().len(),
            Some(Cells::Values(..)) | None => 0,
        };
        // The parallel loads of higher roles must not fail because the log is slower than they are.
        let plan_bytes = match self.session.user.role {
            Role::User => {
                let commands = plan.commands.iter().map(Message::encoded_len);
                let expectations = plan.expectations.iter().map(Message::encoded_len);
                commands.chain(expectations).sum()
            }
            Role::Service | Role::Dba | Role::System => 0,
        };
        memory.hold(RESULT_MAX_BYTES - self.room + rows_bytes, plan_bytes)
    }

    /// Returns the same evaluation as a future that owns its inputs.
    fn detached(&self) -> impl Future<Output = sql::Result<Evaluated>> + Send + 'static {
        let (state, statements) = (Arc::clone(&self.state), Arc::clone(self.statements));
        let (params, session) = (self.params.to_vec(), self.session.clone());
        let (at, in_transaction) = (self.at, self.in_transaction);
        let (room, as_values) = (self.room, self.as_values);
        async move {
            let evaluation = Evaluation {
                state,
                statements: &statements,
                at,
                params: &params,
                session: &session,
                in_transaction,
                room,
                as_values,
                memory: None,
            };
            catch_panic(evaluation.run()).await
        }
    }
}

/// Returns true if the rows take little memory, so that they can be returned as values. Returns
/// false if a column has the type CHAR(n), whose values are padded with blanks only in JSON.
fn are_few(Rows { columns, rows }: &Rows) -> bool {
    let has_blanks = columns.iter().any(|column| column.char_length.is_some());
    let bytes = rows.len() * (columns.len() + 1) * size_of::<Value>();
    let texts = || rows.iter().flatten().map(Value::text_bytes).sum::<usize>();
    !has_blanks && bytes <= RESULT_VALUES_MAX_BYTES && bytes + texts() <= RESULT_VALUES_MAX_BYTES
}
