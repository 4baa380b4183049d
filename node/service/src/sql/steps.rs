//! Runs SHOW STEPS, WAIT and SHOW CANCELLED, and counts the messages of SIGNAL and CANCEL. Their
//! results depend on the state of groups, which the planner cannot read.

use std::pin::pin;

use raft::ProposeError;
use sql::query::params;
use sql::statement::ShowCancelled;
use sql::{Answer, Plan, Statement, Transaction};
use storage::keys::steps::last_cancel;
use topics::groups;
use types::command::{APPLY_VERSION, Command, CommandKind};
use types::limits::RESULT_MAX_BYTES;
use types::outcome::CommandResult;
use types::value::Value;
use types::{Feature, Result};
use wire::results::ResultSet;

use super::context::{RequestContext, StatementResult};
use super::evaluate::Evaluated;
use super::forecast::{Forecast, Question, Worker};
use super::values::render;
use super::{BoundStatement, SqlService, step_rows};
use crate::requests::call::CallFailure;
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

/// Gives a planned SIGNAL or CANCEL the count that it would have if it committed now, after the
/// statements in `earlier`. If it reaches nothing, there is nothing to commit, except in a
/// transaction.
pub(super) async fn count_reached(
    cx: &RequestContext<'_>,
    at: usize,
    evaluated: &mut Evaluated,
    in_transaction: bool,
    (forecast, earlier): (&mut Forecast, Option<&Transaction>),
) -> Result<()> {
    let commands = &evaluated.plan.commands;
    let notify = commands.iter().find_map(|command| match &command.kind {
        Some(CommandKind::Notify(notify)) => Some(notify.clone()),
        _ => None,
    });
    let Some(notify) = notify else {
        return Ok(());
    };
    let (service, user) = (cx.service, &cx.caller()?.user);
    let (consensus, role) = (&service.consensus, service.accounts.role(user));
    let version = consensus.raft().common_apply_version();
    let question = Question {
        notify,
        is_exact: cx.statements[at].counts_exactly(cx.params(at))?,
        view: service.planning.counted(consensus.local_view()),
        apply_version: version.unwrap_or(APPLY_VERSION),
        now: consensus.raft().now(),
    };
    let worker = Worker {
        threads: &service.threads,
        consensus,
        user,
        deadline: cx.call.deadline.at(),
        memory: service.forecasts.of(user, role),
    };
    let count = forecast.count(&worker, question, earlier).await?;
    if count.messages == 0 && !in_transaction && !commands.iter().any(Command::is_audit) {
        evaluated.plan = Plan::nothing(Answer::done(""));
    }
    evaluated.result = rendered(cx, at, vec![step_rows::of_count(count.messages)], cx.room)?;
    if count.is_estimate {
        let notice = "this number ignores the earlier statements of the transaction, because it has \
                      reached the limit on the work for counts; add WITH (exact = true), or use \
                      shorter transactions";
        evaluated.result.notices.push(notice.to_owned());
    }
    Ok(())
}

/// Replaces the planned results of WAIT, SIGNAL and CANCEL with those of apply. `results` begin
/// with that of the statement at `first`.
pub(super) fn fill_in(
    cx: &RequestContext<'_>,
    first: usize,
    applied: &[CommandResult],
    results: &mut [ResultSet],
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
) -> Result<ResultSet> {
    let statement = &cx.statements[at];
    let user = match statement {
        Statement::ExecuteAs(execute) => execute.user(cx.params(at))?,
        _ => cx.caller()?.user.clone(),
    };
    let answer = step_rows::answer(statement, rows);
    render::result(&answer, statement.tag(), &user, room)
}

impl SqlService {
    /// Refuses to forward statements about steps, signals and cancels while a member is too old for
    /// them. If that is the leader, it would report a syntax error.
    pub(super) fn check_steps_are_known(
        &self,
        statements: &[Statement],
    ) -> Result<(), CallFailure> {
        let needs = |of: &Statement| match of {
            Statement::Spawn(_) => Feature::Children.version(),
            Statement::StoreStep(_) => Feature::Steps.version(),
            _ if of.runs_alone() || of.notifies() => Feature::Steps.version(),
            _ => 0,
        };
        self.check_version(statements.iter().map(needs).max().unwrap_or(0))
    }

    /// Refuses the option `exact` while a retry would not get the stored number.
    pub(super) fn check_exact_counts(
        &self,
        statements: &[Statement],
        request: &BoundStatement,
    ) -> Result<(), CallFailure> {
        for (at, statement) in statements.iter().enumerate() {
            // The statement reports an invalid value when it runs.
            if statement.counts_exactly(request.params_of(at)) == Ok(true) {
                return self.check_version(Feature::StoredCounts.version());
            }
        }
        Ok(())
    }

    fn check_version(&self, needs: u32) -> Result<(), CallFailure> {
        if needs > 0
            && let Some(have) = self.consensus.raft().common_apply_version()
            && have < needs
        {
            let too_old = ProposeError::NotAllCanApply { needs, have };
            self.consensus.outcome(Err(too_old))?;
        }
        Ok(())
    }
}
