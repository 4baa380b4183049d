//! Runs the statements of one request in order.

use std::sync::OnceLock;
use std::time::Instant;

use api::results::EncodedResult;
use api::sql::{EncodedResponse, Status};
use sql::Statement;
use sql::statement::{Class, Control};
use types::copies::{cover_until, remember};
use types::limits::RESULT_MAX_BYTES;
use types::{Error, ErrorCode, Result, SqlState};

use super::context::{RequestContext, StatementResult};
use super::locks::sessions::session_ended_by_dba;
use super::open::entered::{Entered, InTransaction};
use super::write::Committer;
use super::{advisory, direct, json_arrays, timeouts};
use crate::requests::call::{Body, Call, CallFailure, Reply, json_bytes};
use crate::requests::delivery::OnUndelivered;
use crate::requests::handler::HandlerResult;
use crate::state::consensus::no_leader;
use crate::topics;
use crate::topics::Held;

/// An in-flight request, and its results so far.
struct StatementBatch<'a> {
    cx: RequestContext<'a>,
    results: Vec<EncodedResult>,
    /// The leases on the messages in the results.
    held: Vec<Held>,
    entered: Entered,
    /// The claim that commits with the request's ACK, and the messages that it has got.
    next: Option<topics::ClaimRequest>,
    claimed: Option<topics::Claimed>,
}

/// Runs all statements of a request. The first error ends it.
pub(super) async fn run(cx: RequestContext<'_>) -> HandlerResult<EncodedResponse> {
    let (began, session, request) = (Instant::now(), &cx.call.session, cx.request);
    let next = next_claim(&cx)?;
    if let Some(next) = &next {
        Box::pin(cx.service.topics.abandon(next, cx.call)).await?;
    }
    if let Some(id) = &session.locks
        && !cx.service.locks.enter(id, cx.running.canceller())
    {
        return Err(session_ended_by_dba().into());
    }
    let typed;
    let original = cx.call;
    let calls = cx.statements.iter().filter(|_| cx.state.sets_timeouts);
    let calls: Vec<OnceLock<Call>> = calls.map(|_| OnceLock::new()).collect();
    let mut batch = StatementBatch {
        results: Vec::with_capacity(cx.statements.len()),
        held: Vec::new(),
        cx,
        entered: Entered::default(),
        next,
        claimed: None,
    };
    if let Some(id) = &session.transaction {
        let repeated_commit = Box::pin(batch.in_transaction().enter(id)).await?;
        batch.add(repeated_commit);
    }
    if !request.arrays.is_empty() && batch.results.is_empty() {
        let typing = json_arrays::typed(&mut batch.cx, batch.entered.transaction(), request);
        typed = Box::new(Box::pin(typing).await?);
        batch.cx.request = &typed;
    }
    let mut next = batch.counted(0, batch.results.len());
    while next < batch.cx.statements.len() {
        if let Some(call) = calls.get(next) {
            batch.cx.call = call.get_or_init(|| timeouts::call_at(&batch.cx, original, next));
        }
        next = match batch.step_unless_cancelled(next).await {
            Ok(after) => batch.counted(next, after),
            Err((at, failure)) if calls.is_empty() => return Err(batch.failed(at, failure)),
            Err((at, failure)) => {
                let failure = timeouts::explained(failure, batch.cx.call, original);
                return Err(batch.failed(at, failure));
            }
        };
    }
    Ok(batch.reply(began))
}

/// Returns the claim for the request's field `next`, or INVALID_INPUT if it has no ACK for it.
fn next_claim(cx: &RequestContext<'_>) -> Result<Option<topics::ClaimRequest>> {
    let Some(next) = &cx.request.next else {
        return Ok(None);
    };
    let ends_with_ack = matches!(
        cx.statements[..],
        [.., Statement::Ack(_)] | [.., Statement::Ack(_), Statement::Commit]
    );
    let is_own_transaction = !cx.request.parts.is_empty() && cx.call.session.transaction.is_none();
    if !ends_with_ack || !is_own_transaction {
        let message = "next requires a list of statements that ends with ACK, outside of an \
                           open transaction";
        return Err(Error::new(ErrorCode::InvalidInput, message));
    }
    topics::next_claim(next, cx.request.next_ids.clone()).map(Some)
}

impl<'a> StatementBatch<'a> {
    fn in_transaction(&mut self) -> InTransaction<'_, 'a> {
        InTransaction {
            cx: &mut self.cx,
            entered: &mut self.entered,
        }
    }

    fn add(&mut self, results: impl IntoIterator<Item = StatementResult>) {
        for mut result in results {
            cover_until(&mut result.set.copied, result.index);
            self.cx.index = self.cx.index.max(result.index);
            if self.cx.statements.len() > 1 || self.next.is_some() {
                self.cx.room = self.cx.room.saturating_sub(json_bytes(&result.set));
            }
            self.cx.running.counts().add_rows(result.set.row_count);
            remember(&mut self.cx.state.copies, &result.set.copied);
            self.held.extend(result.held.map(|held| *held));
            self.results.push(result.set);
        }
    }

    /// Runs the statement at `at`, or the transaction that begins there. Returns the position of
    /// the next statement.
    ///
    /// The futures of all but plain statements are boxed, because every request would otherwise
    /// reserve memory for them.
    async fn step(&mut self, at: usize) -> Result<usize, (usize, CallFailure)> {
        let (statements, cx) = (self.cx.statements, &mut self.cx);
        if statements[..at].last().is_some_and(Statement::polls) {
            // The results of other statements count when they are evaluated.
            let held = cx.memory.hold(RESULT_MAX_BYTES - cx.room, 0);
            held.map_err(|error| (at, error.into()))?;
        }
        let is_alone = statements.len() == 1 && statements[at].runs_alone();
        let result = match statements[at].class() {
            _ if cx.call.session.transaction.is_some() => {
                Box::pin(self.in_transaction().run(at)).await
            }
            _ if !cx.request.parts.is_empty() && !is_alone => {
                let mut committer = Committer::new(cx);
                committer.next = self.next.as_ref();
                let results = Box::pin(committer.listed_transaction()).await?;
                self.claimed = committer.claimed;
                self.add(results);
                return Ok(statements.len());
            }
            Class::Control(Control::Begin(_)) => {
                let mut committer = Committer::new(cx);
                let end = committer.end_of_transaction(at);
                let end = end.map_err(|error| (at, error.into()))?;
                let results = Box::pin(committer.transaction(at, end)).await?;
                self.add(results);
                return Ok(end + 1);
            }
            Class::Control(_) => Err(SqlState::NoTransaction
                .invalid("there is no transaction in progress")
                .into()),
            Class::Use(namespace) => {
                let result = cx.read(at).await;
                cx.state.namespace = Some(namespace.to_owned());
                result
            }
            Class::Direct(direct) => Box::pin(direct::run(cx, at, direct)).await,
            Class::Advisory(locks) => Box::pin(advisory::run(cx, at, locks)).await,
            Class::Read => cx.read(at).await,
            Class::Write | Class::OfSession => Committer::new(cx).write(at).await,
        };
        self.add([result.map_err(|failure| (at, failure))?]);
        Ok(at + 1)
    }

    /// Returns the response, with the messages for `next`.
    fn reply(&mut self, began: Instant) -> Reply<EncodedResponse> {
        let cx = &self.cx;
        let (next, of_next) = match self.claimed.take().zip(cx.request.next) {
            Some((claimed, next)) => {
                let caller = cx
                    .call
                    .caller
                    .as_ref()
                    .filter(|_| cx.request.next_has_types);
                let wanted = (&next, caller.map(|of| of.user.as_str()));
                cx.service
                    .topics
                    .next_messages(claimed, wanted, cx.room)
                    .unzip()
            }
            None => (None, None),
        };
        let held = self.held.drain(..);
        let (leases, watches): (Vec<_>, Vec<_>) = held
            .chain(of_next)
            .map(|held| (held.lease, held.undelivered))
            .unzip();
        let response = EncodedResponse {
            status: Status::Success,
            results: std::mem::take(&mut self.results),
            took: began.elapsed().as_micros() as f64 / 1_000.0,
            error: None,
            next,
        };
        Reply {
            body: Body::Results(Box::new(response)),
            leases,
            undelivered: OnUndelivered::all(watches),
            numbers: cx.state.sequences.take_numbers(),
            ..Reply::ok("", cx.index)
        }
    }

    /// Counts the statements from `first` to before `after` as successful in the metrics, and
    /// returns `after`.
    fn counted(&self, first: usize, after: usize) -> usize {
        for statement in &self.cx.statements[first..after] {
            self.cx.service.metrics.statement_done(statement.kind());
        }
        after
    }

    async fn step_unless_cancelled(&mut self, at: usize) -> Result<usize, (usize, CallFailure)> {
        let running = self.cx.running;
        let error = tokio::select! {
            biased;
            done = self.step(at) => return done,
            error = running.cancelled() => error,
        };
        if let Some(id) = &self.cx.call.session.transaction {
            self.cx.service.open.release_cancelled(id);
        }
        Err((at, error.into()))
    }

    /// Returns the error of the request. Statements committed before the error stay committed, so
    /// the whole request may only be retried with an idempotency key.
    fn failed(&self, at: usize, failure: CallFailure) -> CallFailure {
        let is_commit = |result: &EncodedResult| result.receipt.is_some();
        let last_commit = self.results.iter().rposition(is_commit);
        let committed = last_commit.is_some();
        let repeatable = self.cx.call.idempotency_key.is_some();
        let statement = u32::try_from(at).unwrap_or(u32::MAX);
        let mut error: Error = match failure {
            CallFailure::NotLeader if !committed || repeatable => return CallFailure::NotLeader,
            CallFailure::Lost(error) if !committed || repeatable => {
                return CallFailure::Lost(error);
            }
            CallFailure::NotLeader => no_leader(),
            CallFailure::Lost(error) | CallFailure::Error(error) => error,
        };
        let kind = self.cx.statements.get(at).map(Statement::kind);
        self.cx.service.metrics.statement_failed(kind, error.code);
        error.maybe_applied |= committed && !repeatable && error.retryable();
        if let Some(last) = last_commit {
            error = error.after_commits(u32::try_from(last + 1).unwrap_or(u32::MAX));
        }
        CallFailure::Error(error.at_statement(statement))
    }
}
