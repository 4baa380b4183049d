//! Runs SHOW STEPS, WAIT and SHOW CANCELLED, and counts the messages of SIGNAL and CANCEL. Their
//! results depend on the state of groups, which the planner cannot read.

use std::pin::pin;

use api::results::EncodedResult;
use sql::query::params;
use sql::statement::ShowCancelled;
use sql::{Answer, Plan, Statement, Transaction};
use storage::keys::steps::last_cancel;
use topics::groups;
use types::Result;
use types::command::{Command, CommandKind};
use types::limits::RESULT_MAX_BYTES;
use types::outcome::CommandResult;
use types::value::Value;

use super::context::{RequestContext, StatementResult};
use super::evaluate::Evaluated;
use super::values::render;
use super::{forecast, step_rows};
use crate::state::consensus::View;

/// Waits until this node has applied a cancel that the client does not know, or the poll is
/// over. Holds no snapshot while it waits.
pub(super) async fn show_cancelled(
    cx: &mut RequestContext<'_>,
    at: usize,
    show: &ShowCancelled,
) -> Result<StatementResult> {
    let (service, params) = (cx.service, cx.params(at));
    let consensus = &service.consensus;
    params::check_count(cx.statements[at].highest_given(), params)?;
    let first = cx.view().await?;
    // Check the account and its rights in each snapshot.
    let check = |view: &View| {
        let session = cx.session(view)?;
        service.checked(session.cancel_poll(&view.state, show, params))
    };
    let poll = check(&first)?;
    drop(first);
    let watched = vec![last_cancel(poll.topic_id, &poll.group)];
    let watch = consensus.raft().key_watch(watched);
    let mut end = pin!(service.topics.end_of_poll(cx.call, poll.timeout));
    let mut is_over = poll.timeout.is_zero();
    loop {
        let view = consensus.local_view();
        let found = groups::cancelled(&*view.state, check(&view)?.topic_id, &poll.group);
        let found = consensus.stored(found)?;
        if is_over || found.iter().any(|of| of.position > poll.after) {
            let now = consensus.raft().lease_time();
            let rows = found.into_iter().map(|of| step_rows::of_cancelled(of, now));
            return Ok(StatementResult::new(
                rendered(cx, at, rows.collect(), cx.room)?,
                view.index,
            ));
        }
        drop(view);
        tokio::select! {
            biased;
            ended = &mut end => {
                ended?;
                is_over = true;
            }
            () = watch.changed() => {}
        }
    }
}

/// The way in which a SIGNAL or CANCEL is committed.
#[derive(Clone, Copy)]
pub(super) enum Committed<'a> {
    /// On its own. The earlier commits of the statement have ended this number of jobs.
    Alone(u64),
    /// In this request, after these statements. Apply then returns its count.
    With(&'a Transaction),
    /// After its client has got the count, or never.
    Later(&'a Transaction),
}

/// Gives a planned SIGNAL or CANCEL the count that it would have if it committed now, and tells its
/// command what the leader has found.
pub(super) async fn count_reached(
    cx: &RequestContext<'_>,
    at: usize,
    evaluated: &mut Evaluated,
    committed: Committed<'_>,
) -> Result<()> {
    let plan = &mut evaluated.plan;
    let notify = plan.commands.iter_mut().find_map(|of| match &mut of.kind {
        Some(CommandKind::Notify(notify)) => Some(notify),
        _ => None,
    });
    let Some(notify) = notify else {
        return Ok(());
    };
    let consensus = &cx.service.consensus;
    let view = cx.service.planning.counted(consensus.local_view());
    let earlier = match committed {
        Committed::Later(earlier) => Some(earlier),
        Committed::Alone(_) | Committed::With(_) => None,
    };
    let mut reach = forecast::reach(cx, &view, notify, earlier).await?;
    // The transaction's own messages come behind all others, where apply may not look by itself.
    if let (Committed::With(earlier), true) = (committed, reach.is_crowded) {
        reach = forecast::reach(cx, &view, notify, Some(earlier)).await?;
    }
    notify.passes = reach.passes;
    let mut count = reach.count();
    match committed {
        Committed::Alone(ended) => {
            (notify.earlier, notify.is_part) = (ended, !reach.is_whole);
            (count, plan.continues) = (ended + count, !reach.is_whole);
            if count == 0 && reach.is_whole && !plan.commands.iter().any(Command::is_audit) {
                *plan = Plan::nothing(Answer::done(""));
            }
        }
        Committed::With(_) => {}
        Committed::Later(_) if !reach.is_whole => return Err(groups::too_many_jobs()),
        // The statement leaves later jobs alone.
        Committed::Later(earlier) if count == 0 && !earlier.is_serializable() => {
            (plan.commands).retain(|of| !matches!(of.kind, Some(CommandKind::Notify(_))));
        }
        Committed::Later(_) => {
            notify.counted = Some(consensus.stored(reach.counted(&*view.state, notify))?);
        }
    }
    evaluated.result = rendered(cx, at, vec![step_rows::of_count(count)], cx.room)?;
    Ok(())
}

/// Replaces the planned results of WAIT, SIGNAL and CANCEL with those of apply. `results` begin
/// with that of the statement at `first`.
pub(super) fn fill_in(
    cx: &RequestContext<'_>,
    first: usize,
    applied: &[CommandResult],
    results: &mut [EncodedResult],
) -> Result<()> {
    let rows = applied.iter().filter_map(|result| match result {
        CommandResult::Step(step) => Some(step_rows::of_step(step.clone())),
        CommandResult::Reached(count) => Some(step_rows::of_count(*count)),
        _ => None,
    });
    let has_row = |statement: &Statement| statement.runs_alone() || statement.notifies();
    let places = (first..).zip(results);
    let places = places.filter(|(at, _)| has_row(&cx.statements[*at]));
    for (row, (at, result)) in rows.zip(places) {
        // The write is committed, so do not let earlier results leave too little room.
        *result = rendered(cx, at, vec![row], RESULT_MAX_BYTES)?;
    }
    Ok(())
}

/// Returns the result of the statement at `at`, see [`render::result`].
fn rendered(
    cx: &RequestContext<'_>,
    at: usize,
    rows: Vec<Vec<Value>>,
    room: usize,
) -> Result<EncodedResult> {
    let statement = &cx.statements[at];
    let user = match statement {
        Statement::ExecuteAs(execute) => execute.user(cx.params(at))?,
        _ => cx.caller()?.user.to_string(),
    };
    let answer = step_rows::answer(statement, rows);
    render::result(&answer, statement.tag(), &user, room)
}
