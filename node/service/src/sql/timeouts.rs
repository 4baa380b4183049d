//! Lets SET and RESET change `lock_timeout` and `statement_timeout` for the later statements of a
//! request. Files of migrations begin with them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::Statement;
use sql::settings::{LOCK_TIMEOUT, STATEMENT_TIMEOUT, timeout_ms};
use sql::statement::SessionStatement;
use types::{Error, ErrorCode, Result, SqlState};

use super::context::RequestContext;
use crate::requests::call::{Call, CallFailure};

/// A statement that changes a timeout.
struct Setting<'a> {
    name: &'a str,
    /// `None` for the default.
    value: Option<&'a str>,
    is_local: bool,
}

fn setting(statement: &Statement) -> Option<Setting<'_>> {
    let Statement::Session(statement) = statement else {
        return None;
    };
    let (name, value, is_local) = match &**statement {
        SessionStatement::Set {
            name,
            value,
            is_local,
        } => (name, value.as_deref(), *is_local),
        SessionStatement::Reset(Some(name)) => (name, None, false),
        _ => return None,
    };
    let is_timeout = [LOCK_TIMEOUT, STATEMENT_TIMEOUT].contains(&name.as_str());
    is_timeout.then_some(Setting {
        name,
        value,
        is_local,
    })
}

/// Returns true if a statement changes one of the timeouts.
pub(super) fn is_setting(statement: &Statement) -> bool {
    setting(statement).is_some()
}

/// Returns `INVALID_PARAMETER` if such a statement has an invalid value.
pub(super) fn check(statement: &Statement) -> Result<()> {
    let given = setting(statement).and_then(|of| Some((of.name, of.value?)));
    given.map_or(Ok(()), |(name, value)| timeout_ms(name, value).map(drop))
}

/// Returns the timeout that the statements before the position `at` have set, unless it is 0.
fn in_force(cx: &RequestContext<'_>, name: &str, at: usize) -> Option<Duration> {
    if !cx.state.sets_timeouts {
        return None;
    }
    let (mut lasting, mut current, mut is_open) = (None, None, !cx.request.parts.is_empty());
    for statement in &cx.statements[..at] {
        match (statement, setting(statement).filter(|of| of.name == name)) {
            (Statement::Begin(_), _) => is_open = true,
            (Statement::Commit | Statement::Rollback, _) => (current, is_open) = (lasting, false),
            (_, Some(set)) if !set.is_local => (lasting, current) = (set.value, set.value),
            (_, Some(set)) if is_open => current = set.value,
            _ => {}
        }
    }
    let ms = timeout_ms(name, current?).ok().filter(|ms| *ms > 0)?;
    Some(Duration::from_millis(ms.into()))
}

/// Returns the call with the timeouts for the statement at `at`, or for the transaction that begins
/// there. A transaction waits for its locks at its end, so its shortest timeout of either kind
/// limits that wait. [`limited`] limits its statements.
pub(super) fn call_at(cx: &RequestContext<'_>, original: &Call, at: usize) -> Call {
    let is_end = |of: &Statement| matches!(of, Statement::Commit | Statement::Rollback);
    let rest = &cx.statements[at..];
    let is_transaction = matches!(rest[0], Statement::Begin(_)) || !cx.request.parts.is_empty();
    let (last, names) = match is_transaction {
        true => (
            at + rest.iter().position(is_end).unwrap_or(rest.len()),
            &[LOCK_TIMEOUT, STATEMENT_TIMEOUT][..],
        ),
        false => (at, &[LOCK_TIMEOUT][..]),
    };
    let mut call = original.clone();
    let works = |at: &usize| {
        let statement = cx.statements.get(*at);
        statement.is_some_and(|of| !is_setting(of) && !matches!(of, Statement::Begin(_)))
    };
    let each = |at| names.iter().filter_map(move |name| in_force(cx, name, at));
    if let Some(timeout) = (at..=last).filter(works).flat_map(each).min() {
        let settings = Arc::make_mut(&mut call.session.settings);
        settings.insert(LOCK_TIMEOUT.to_owned(), timeout.as_millis().to_string());
    }
    if let Some(timeout) = in_force(cx, STATEMENT_TIMEOUT, at).filter(|_| !is_transaction) {
        call.deadline = (Instant::now() + timeout)
            .min(call.deadline.latest())
            .into();
    }
    call
}

/// Runs the work of the statement at `at` within its `statement_timeout`.
pub(super) async fn limited<T>(
    cx: &RequestContext<'_>,
    at: usize,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let Some(timeout) = in_force(cx, STATEMENT_TIMEOUT, at) else {
        return work.await;
    };
    let ended = Box::pin(tokio::time::timeout(timeout, work)).await;
    ended.unwrap_or_else(|_| Err(SqlState::Cancelled.failed(TIMED_OUT)))
}

const TIMED_OUT: &str = "canceling statement due to statement timeout";

/// Returns the failure of a statement that has run with `call`. If one of its timeouts has ended
/// it, clients must not repeat it, as they do after the deadline of a request.
pub(super) fn explained(failure: CallFailure, call: &Call, original: &Call) -> CallFailure {
    let CallFailure::Error(error) = failure else {
        return failure;
    };
    let is_late =
        call.deadline.at() != original.deadline.at() && Instant::now() >= call.deadline.at();
    let message = match (error.state, error.code) {
        (SqlState::LockNotAvailable, _) if call.session.lock_timeout().is_some() => error.message,
        (_, ErrorCode::DeadlineExceeded) if is_late => format!("{TIMED_OUT}: {}", error.message),
        _ => return error.into(),
    };
    let ended = Error {
        maybe_applied: error.maybe_applied,
        ..error.state.failed(message)
    };
    ended.into()
}
