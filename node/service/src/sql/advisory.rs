//! Runs queries that take and release advisory locks. A query that waits for a lock occupies no
//! thread.
//!
//! A lock protects data only if its holder sees the writes of the holders before it. An open
//! transaction therefore sees the state after it took its first locks, and not the one before.
//! If another client has held the lock since, and something that the transaction has read before
//! has changed, the transaction fails and must be repeated.

use std::sync::Arc;

use sql::statement::{AdvisoryAction, AdvisoryKey, AdvisoryLocks};
use sql::{Answer, Rows};
use storage::Snapshot;
use types::ids::LogIndex;
use types::value::Value;
use types::{Error, ErrorCode, Result, SqlState};

use super::activity::pid_of;
use super::context::{RequestContext, StatementResult};
use super::locks::{Client, LockKey, Wanted};
use super::planning::StatementSession;
use crate::requests::call::CallFailure;

/// The outcome of the calls in a query.
#[derive(Default)]
pub(super) struct Outcome {
    /// The result row, with one value for each call.
    values: Vec<Value>,
    /// The locks that the query has taken, with their owners.
    pub taken: Vec<(Arc<str>, Wanted, AdvisoryKey)>,
}

/// Runs a query outside of an open transaction. Locks that belong to a transaction are released
/// after the query.
pub(super) async fn run(
    cx: &RequestContext<'_>,
    at: usize,
    locks: &AdvisoryLocks,
) -> Result<StatementResult, CallFailure> {
    let service = cx.service;
    let (view, term) = service.consensus.planning_view_for(cx.call).await?;
    // If this node has led in an earlier term, the locks of that term protect nothing any more.
    service.sessions.forget_before(term);
    service.open.forget_before(term);
    let session = cx.session(&view)?;
    let keys = keys(cx, at, locks, view.state, &session).await?;
    let of_query = cx.new_owner();
    let client = cx.client(Some(&of_query));
    let outcome = call_all(cx, locks, keys, &client).await?;
    let view = cx.latest(term).await?;
    shown(cx, locks, outcome, view.index)
}

/// Evaluates the arguments of all calls.
pub(super) async fn keys(
    cx: &RequestContext<'_>,
    at: usize,
    locks: &AdvisoryLocks,
    state: Arc<dyn Snapshot>,
    session: &StatementSession,
) -> Result<Vec<Option<AdvisoryKey>>> {
    let evaluation = cx.evaluation(at, state, session);
    let evaluated = cx.service.evaluate(evaluation, cx.call.deadline.at());
    match evaluated.await?.plan.answer {
        Answer::Rows(rows) => {
            let arguments = rows.rows.into_iter().next().unwrap_or_default();
            Ok(locks.keys(&arguments))
        }
        Answer::Done { .. } => {
            let message = "the arguments of a function are missing";
            Err(Error::new(ErrorCode::InternalError, message))
        }
    }
}

/// Runs the calls in their order. After an error, the locks of earlier calls stay taken, as in
/// PostgreSQL.
pub(super) async fn call_all(
    cx: &RequestContext<'_>,
    locks: &AdvisoryLocks,
    keys: Vec<Option<AdvisoryKey>>,
    client: &Client,
) -> Result<Outcome> {
    let (service, deadline) = (cx.service, cx.call.deadline.at());
    let mut outcome = Outcome::default();
    for (call, key) in locks.calls.iter().zip(keys) {
        let function = call.function;
        let owner = match function.of_transaction {
            true => &client.transaction,
            false => &client.session,
        };
        let Some(owner) = owner else {
            let message = format!(
                "not supported: {}() over HTTP, because the lock would belong to a session; \
                     use pg_advisory_xact_lock() in an open transaction, or PostgreSQL's protocol",
                function.name
            );
            return Err(SqlState::Unsupported.invalid(&message));
        };
        if function.action == AdvisoryAction::UnlockAll {
            service.sessions.settle_before(deadline, owner).await?;
            service.locks.release_all(owner);
            outcome.values.push(function.result(true));
            continue;
        }
        let Some(key) = key else {
            // As in PostgreSQL, the result for NULL is NULL.
            outcome.values.push(Value::Null);
            continue;
        };
        let wanted = Wanted {
            key: LockKey::Advisory(key),
            is_shared: function.is_shared,
        };
        let pid = pid_of(cx.call, client.transaction.as_deref());
        service.locks.note_client(owner, &cx.caller()?.user, pid);
        let is_done = if function.action == AdvisoryAction::Unlock {
            service.sessions.settle_before(deadline, owner).await?;
            service.locks.release(owner, &wanted)
        } else {
            let is_taken = if function.action == AdvisoryAction::Lock {
                let taken = service.locks.take_in(cx.call, (client, owner), &wanted);
                taken.await?;
                true
            } else {
                let wanted = std::slice::from_ref(&wanted);
                service.locks.take(client, owner, wanted)?.is_none()
            };
            if is_taken {
                outcome.taken.push((Arc::clone(owner), wanted, key));
            }
            is_taken
        };
        outcome.values.push(function.result(is_done));
    }
    Ok(outcome)
}

pub(super) fn shown(
    cx: &RequestContext<'_>,
    locks: &AdvisoryLocks,
    outcome: Outcome,
    index: LogIndex,
) -> Result<StatementResult, CallFailure> {
    let rows = Rows {
        columns: sql::answer::lock_columns(locks).into(),
        rows: vec![outcome.values],
    };
    Ok(cx.result(&Answer::Rows(rows), "SELECT", index)?)
}
