//! Runs the statements of one request in order.

use std::time::Instant;

use api::workers::{NextClaimId, SqlReply};
use sql::{Param, Parsed, Rows, Statement};
use types::ids::LogIndex;
use types::limits::RESULT_MAX_BYTES;
use types::{Error, ErrorCode, Result, SqlState};

use super::activity::Running;
use super::evaluate::Evaluation;
use super::locks::OwnedLocks;
use super::locks::sessions::session_ended_by_dba;
use super::open::Held;
use super::planning::{RequestState, StatementSession};
use super::values::render;
use super::write::Unit;
use super::{BoundStatement, Fragment, SqlService, invalid};
use crate::call::{Call, CallFailure, Caller, Reply};
use crate::consensus::{View, no_leader};
use crate::delivery::OnUndelivered;
use crate::handler::HandlerResult;
use crate::topics;

/// The statements of an in-flight request, and the results so far.
pub struct StatementBatch<'a> {
    pub(super) service: &'a SqlService,
    pub(super) call: &'a Call,
    pub(super) statements: &'a Parsed,
    pub(super) request: &'a BoundStatement,
    pub(super) running: &'a Running,
    pub(super) state: &'a mut RequestState,
    /// True if this follower runs the statements, which insert into tables in memory.
    pub(super) stays_here: bool,
    /// Read index of the request. It is taken when it is first needed.
    fresh_from: Option<LogIndex>,
    results: Vec<Fragment>,
    /// The rows of the only statement, if they are not in `results`.
    pub(super) rows: Option<Rows>,
    /// Leases granted to CONSUME. They are released unless the response with their messages is
    /// sent.
    pub(super) held: Vec<topics::Held>,
    /// The claim that commits with the request's ACK, and the messages that it has got.
    pub(super) next: Option<topics::ClaimRequest>,
    pub(super) claimed: Option<topics::Claimed>,
    began: Instant,
    /// The transaction in which the statements run, if the call names one that is open.
    pub(super) open: Option<Held>,
    /// In an open transaction, the statements before this position are in the audit log.
    pub(super) audited_until: usize,
    /// The locks of the unit that is being committed, if it has had to wait for other writers, and
    /// the time after which it waits no more.
    pub(super) write_locks: Option<(OwnedLocks, Instant)>,
}

impl<'a> StatementBatch<'a> {
    pub(super) fn new(
        service: &'a SqlService,
        call: &'a Call,
        statements: &'a Parsed,
        request: &'a BoundStatement,
        running: &'a Running,
        state: &'a mut RequestState,
    ) -> StatementBatch<'a> {
        StatementBatch {
            service,
            call,
            statements,
            request,
            running,
            state,
            stays_here: false,
            fresh_from: None,
            results: Vec::with_capacity(statements.len()),
            rows: None,
            held: Vec::new(),
            next: None,
            claimed: None,
            began: Instant::now(),
            open: None,
            audited_until: 0,
            write_locks: None,
        }
    }

    pub(super) fn caller(&self) -> Result<&'a Caller> {
        self.call.caller()
    }

    /// Returns the parameters of the statement at this position.
    pub(super) fn params(&self, at: usize) -> &'a [Param] {
        self.request.params_of(at)
    }

    /// Returns the session of the next statement, see [`super::planning::Planning::session`].
    pub(super) fn session(&self, view: &View) -> Result<StatementSession> {
        self.service.planning.session(view, self.call, self.state)
    }

    /// Runs all statements. The first error ends the batch.
    pub(super) async fn run(mut self) -> HandlerResult<SqlReply> {
        self.next = self.next_claim()?;
        if let Some(id) = &self.call.session.locks
            && !self.service.locks.enter(id, self.running.canceller())
        {
            return Err(session_ended_by_dba().into());
        }
        if let Some(id) = &self.call.session.transaction {
            let repeated_commit = Box::pin(self.enter(id)).await?;
            self.results.extend(repeated_commit);
        }
        let typed;
        let mut batch = self;
        if !batch.request.arrays.is_empty() && batch.results.is_empty() {
            let request = batch.request;
            typed = Box::pin(batch.with_json_arrays(request)).await?;
            batch.request = &typed;
        }
        batch.run_steps().await
    }

    /// Runs the statements that have no result yet, and returns the response.
    async fn run_steps(&mut self) -> HandlerResult<SqlReply> {
        let mut next = self.counted(0, self.results.len());
        while next < self.statements.len() {
            next = match self.step_unless_cancelled(next).await {
                Ok(after) => self.counted(next, after),
                Err((at, failure)) => return Err(self.failed(at, failure)),
            };
        }
        let numbers = self.state.sequences.take_numbers();
        if let Some(rows) = self.rows.take() {
            return Ok(Reply {
                rows: Some(rows),
                numbers,
                ..Reply::ok("", self.index())
            });
        }
        let messages = self.next_messages().await;
        let took_ms = self.began.elapsed().as_secs_f64() * 1_000.0;
        let results = self
            .results
            .iter()
            .map(|f| (f.json.as_str(), f.receipt.as_deref()));
        let mut body = render::response(results, took_ms);
        if let Some(messages) = messages {
            body.pop();
            body.extend([",\"next\":", &messages, "}"]);
        }
        let reply = Reply::ok(body, self.index());
        let (leases, watches): (Vec<_>, Vec<_>) = std::mem::take(&mut self.held)
            .into_iter()
            .map(|held| (held.lease, held.undelivered))
            .unzip();
        Ok(Reply {
            leases,
            undelivered: OnUndelivered::all(watches),
            numbers,
            ..reply
        })
    }

    /// Returns the claim for the request's field `next`, or INVALID_INPUT if it has no ACK for it.
    fn next_claim(&self) -> Result<Option<topics::ClaimRequest>> {
        let Some(next) = &self.request.next else {
            return Ok(None);
        };
        let ends_with_ack = matches!(
            self.statements[..],
            [.., Statement::Ack(_)] | [.., Statement::Ack(_), Statement::Commit]
        );
        let is_own_transaction =
            !self.request.parts.is_empty() && self.call.session.transaction.is_none();
        if !ends_with_ack || !is_own_transaction {
            let message = "next requires a list of statements that ends with ACK, outside of an \
                           open transaction";
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
        let named: NextClaimId = self.call.json()?;
        topics::next_claim(next, named).map(Some)
    }

    /// Returns the JSON of the messages that this claim has got.
    async fn next_messages(&mut self) -> Option<String> {
        let (claimed, next) = self.claimed.take().zip(self.request.next)?;
        let read = self
            .service
            .topics
            .next_messages(claimed, &next, self.room());
        let (json, held) = Box::pin(read).await?;
        self.held.push(held);
        Some(json)
    }

    /// Counts the statements from `first` to before `after` as successful in the metrics, and
    /// returns `after`.
    fn counted(&self, first: usize, after: usize) -> usize {
        for statement in &self.statements[first..after] {
            self.service.metrics.statement_done(statement.kind());
        }
        after
    }

    async fn step_unless_cancelled(&mut self, at: usize) -> Result<usize, (usize, CallFailure)> {
        let running = self.running;
        let error = tokio::select! {
            biased;
            done = self.step(at) => return done,
            error = running.cancelled() => error,
        };
        if let Some(id) = &self.call.session.transaction {
            self.service.open.release_cancelled(id);
        }
        Err((at, error.into()))
    }

    /// Runs the statement at `at`, or the transaction that begins there. Returns the position of
    /// the next statement.
    ///
    /// The futures of all but plain statements are boxed, because every request would otherwise
    /// reserve memory for them.
    async fn step(&mut self, at: usize) -> Result<usize, (usize, CallFailure)> {
        let statement = &self.statements[at];
        if self.call.session.transaction.is_some() {
            let fragment = match self.open.take() {
                Some(open) => Box::pin(self.in_open(at, open)).await,
                None => Err(invalid(
                    "the transaction has ended; send the statements after it in another request",
                )
                .into()),
            };
            self.results
                .push(fragment.map_err(|failure| (at, failure))?);
            return Ok(at + 1);
        }
        let is_alone = || self.statements.len() == 1 && statement.runs_alone();
        if !self.request.parts.is_empty() && !is_alone() {
            let fragments = Box::pin(self.listed_transaction()).await?;
            self.results.extend(fragments);
            return Ok(self.statements.len());
        }
        match statement {
            Statement::Begin { .. } => {
                let end = self.end_of_transaction(at);
                let end = end.map_err(|error| (at, error.into()))?;
                let fragments = Box::pin(self.transaction(at, end)).await?;
                self.results.extend(fragments);
                return Ok(end + 1);
            }
            Statement::Commit
            | Statement::Rollback
            | Statement::Savepoint(_)
            | Statement::ReleaseSavepoint(_)
            | Statement::RollbackTo(_) => {
                let error = SqlState::NoTransaction.invalid("there is no transaction in progress");
                return Err((at, error.into()));
            }
            _ => {}
        }
        let fragment = match statement {
            Statement::Use(namespace) => {
                let fragment = self.read(at).await;
                self.state.namespace = Some(namespace.clone());
                fragment
            }
            Statement::Consume(consume) => Box::pin(self.consume(at, consume)).await,
            Statement::AdvisoryLocks(locks) => Box::pin(self.advisory(at, locks)).await,
            _ if statement.runs_alone() => Box::pin(self.run_alone(at)).await,
            _ if statement.is_read() => self.read(at).await,
            _ => self.write(at).await,
        };
        self.results
            .push(fragment.map_err(|failure| (at, failure))?);
        Ok(at + 1)
    }

    pub(super) async fn read(&mut self, at: usize) -> Result<Fragment, CallFailure> {
        let view = self.view().await?;
        let session = self.session(&view)?;
        let evaluation = Evaluation {
            state: view.state,
            statements: self.statements,
            at,
            params: self.params(at),
            session: &session,
            in_transaction: false,
            room: self.room(),
            as_values: self.takes_values(),
        };
        let evaluated = self.service.evaluate(evaluation, self.call.deadline);
        let evaluated = evaluated.await?;
        self.rows = evaluated.rows;
        Ok(Fragment {
            json: evaluated.json,
            receipt: None,
            index: view.index,
        })
    }

    /// Returns true if the caller can take a small result as values instead of JSON.
    pub(super) fn takes_values(&self) -> bool {
        self.call.statement.is_some() && self.statements.len() == 1
    }

    pub(super) async fn write(&mut self, at: usize) -> Result<Fragment, CallFailure> {
        let unit = Unit {
            first: at,
            statements: &self.statements[at..=at],
            transaction: false,
            commits: true,
            serializable: false,
        };
        let mut fragments = self.commit(&unit).await.map_err(|(_, failure)| failure)?;
        fragments.pop().ok_or_else(|| {
            CallFailure::new(
                ErrorCode::InternalError,
                "a committed statement has no result",
            )
        })
    }

    /// Returns a snapshot with the freshness that the request requires. It includes everything that
    /// this batch has committed.
    pub(super) async fn view(&mut self) -> Result<View> {
        let consensus = &self.service.consensus;
        let wanted = match self.call.consistency {
            api::headers::Consistency::Local => 0,
            api::headers::Consistency::Linearizable => self.fresh_from().await?,
        };
        let wanted = wanted.max(self.call.min_index).max(self.index());
        consensus.view_at(wanted, self.call.deadline).await
    }

    /// Returns the read index of this request, which is taken once.
    pub(super) async fn fresh_from(&mut self) -> Result<LogIndex> {
        match self.fresh_from {
            Some(index) => Ok(index),
            None => {
                let index = self
                    .service
                    .consensus
                    .read_index(self.call.deadline)
                    .await?;
                self.fresh_from = Some(index);
                Ok(index)
            }
        }
    }

    /// Returns the number of bytes left for further results.
    pub(super) fn room(&self) -> usize {
        let used: usize = self
            .results
            .iter()
            .map(|fragment| fragment.json.len())
            .sum();
        RESULT_MAX_BYTES.saturating_sub(used)
    }

    /// Returns the log index that the results so far reflect.
    fn index(&self) -> LogIndex {
        self.results
            .iter()
            .map(|fragment| fragment.index)
            .max()
            .unwrap_or(0)
    }

    /// Returns the error of the request. Statements committed before the error stay committed, so
    /// the whole request may only be retried with an idempotency key.
    fn failed(&self, at: usize, failure: CallFailure) -> CallFailure {
        let committed = self
            .results
            .iter()
            .any(|fragment| fragment.receipt.is_some());
        let repeatable = self.call.idempotency_key.is_some();
        let statement = u32::try_from(at).unwrap_or(u32::MAX);
        let mut error: Error = match failure {
            CallFailure::NotLeader if !committed || repeatable => return CallFailure::NotLeader,
            CallFailure::Lost(error) if !committed || repeatable => {
                return CallFailure::Lost(error);
            }
            CallFailure::NotLeader => no_leader(),
            CallFailure::Lost(error) | CallFailure::Error(error) => error,
        };
        let kind = self.statements.get(at).map(Statement::kind);
        self.service.metrics.statement_failed(kind, error.code);
        error.maybe_applied |= committed && !repeatable && error.retryable();
        CallFailure::Error(error.at_statement(statement))
    }
}
