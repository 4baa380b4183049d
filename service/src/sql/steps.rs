//! Runs SHOW STEPS, WAIT and SHOW CANCELLED, and counts the messages of SIGNAL and CANCEL. Their
//! results depend on the state of groups, which the planner cannot read.

use std::pin::pin;

use raft::ProposeError;
use sql::query::params;
use sql::statement::ShowCancelled;
use sql::{Answer, Plan, Statement};
use storage::keys::steps::last_cancel;
use topics::groups;
use types::command::{Command, CommandKind};
use types::limits::RESULT_MAX_BYTES;
use types::outcome::CommandResult;
use types::value::Value;
use types::{Feature, Result};

use super::batch::StatementBatch;
use super::evaluate::Evaluated;
use super::values::render;
use super::{Fragment, SqlService, step_rows};
use crate::call::CallFailure;
use crate::consensus::View;

impl StatementBatch<'_> {
    /// Runs a statement for which [`Statement::runs_alone`] returns true.
    pub(super) async fn run_alone(&mut self, at: usize) -> Result<Fragment, CallFailure> {
        let statements = self.statements;
        match &statements[at] {
            Statement::ShowCancelled(show) => Ok(self.show_cancelled(at, show).await?),
            Statement::ShowSteps(_) => {
                // Ignore `Duet-Consistency: local`: a worker would repeat a step that it misses.
                let (index, deadline) = (self.fresh_from().await?, self.call.deadline);
                self.service.consensus.view_at(index, deadline).await?;
                self.read(at).await
            }
            _ => self.write(at).await,
        }
    }

    /// Waits until this node has applied a cancel that the client does not know, or the poll is
    /// over. Holds no snapshot while it waits.
    async fn show_cancelled(&mut self, at: usize, show: &ShowCancelled) -> Result<Fragment> {
        let (service, params) = (self.service, self.params(at));
        let consensus = &service.consensus;
        params::check_count(self.statements[at].highest_given(), params)?;
        let first = self.view().await?;
        // Check the account and its rights in each snapshot.
        let check = |view: &View| {
            let session = self.session(view)?;
            service.checked(session.cancel_poll(&view.state, show, params))
        };
        let poll = check(&first)?;
        drop(first);
        let watched = vec![last_cancel(poll.topic_id, &poll.group)];
        let watch = consensus.raft().key_watch(watched);
        let mut end = pin!(service.topics.end_of_poll(self.call, poll.timeout));
        let mut is_over = poll.timeout.is_zero();
        loop {
            let view = consensus.local_view();
            let found = groups::cancelled(&*view.state, check(&view)?.topic_id, &poll.group);
            let found = consensus.stored(found)?;
            if is_over || found.iter().any(|of| of.position > poll.after) {
                let now = consensus.raft().lease_time();
                let rows = found.into_iter().map(|of| step_rows::of_cancelled(of, now));
                return Ok(Fragment {
                    json: self.rendered(at, rows.collect(), self.room())?,
                    receipt: None,
                    index: view.index,
                });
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

    /// Gives a planned SIGNAL or CANCEL the count of the latest state. If it reaches nothing, there
    /// is nothing to commit, except in a transaction, which may append the message itself.
    pub(super) async fn count_reached(
        &self,
        at: usize,
        evaluated: &mut Evaluated,
        in_transaction: bool,
    ) -> Result<()> {
        let commands = &evaluated.plan.commands;
        let notify = commands.iter().find_map(|command| match &command.kind {
            Some(CommandKind::Notify(notify)) => Some(notify.clone()),
            _ => None,
        });
        let Some(notify) = notify else {
            return Ok(());
        };
        let (service, user) = (self.service, &self.caller()?.user);
        let state = service.consensus.local_view().state;
        // This may read thousands of messages.
        let count = async move { groups::reached(&*state, &notify) };
        let count = service.threads.run(user, self.call.deadline, count).await?;
        let count = service.consensus.stored(count)??;
        if count == 0 && !in_transaction && !commands.iter().any(Command::is_audit) {
            evaluated.plan = Plan::nothing(Answer::done(""));
        }
        evaluated.json = self.rendered(at, vec![step_rows::of_count(count)], self.room())?;
        Ok(())
    }

    /// Replaces the planned results of WAIT, SIGNAL and CANCEL with those of apply. `results` begin
    /// with that of the statement at `first`. Apply returns no counts for an envelope that is too
    /// large for a log entry, so those stay as planned.
    pub(super) fn fill_in(
        &self,
        first: usize,
        applied: &[CommandResult],
        results: &mut [String],
    ) -> Result<()> {
        let rows = applied.iter().filter_map(|result| match result {
            CommandResult::Step(step) => Some(step_rows::of_step(step.clone())),
            CommandResult::Reached(count) => Some(step_rows::of_count(*count)),
            _ => None,
        });
        let has_row = |statement: &Statement| statement.runs_alone() || statement.notifies();
        let places = (first..).zip(results);
        let places = places.filter(|(at, _)| has_row(&self.statements[*at]));
        for (row, (at, result)) in rows.zip(places) {
            // The write is committed, so do not let earlier results leave too little room.
            *result = self.rendered(at, vec![row], RESULT_MAX_BYTES)?;
        }
        Ok(())
    }

    /// Returns the result of the statement at `at` as JSON, see [`render::result`].
    fn rendered(&self, at: usize, rows: Vec<Vec<Value>>, room: usize) -> Result<String> {
        let statement = &self.statements[at];
        let user = match statement {
            Statement::ExecuteAs(execute) => execute.user(self.params(at))?,
            _ => self.caller()?.user.clone(),
        };
        let answer = step_rows::answer(statement, rows);
        render::result(&answer, statement.tag(), &user, room)
    }
}

impl SqlService {
    /// Refuses to forward statements about steps, signals and cancels while a member is too old for
    /// them. If that is the leader, it would report a syntax error.
    pub(super) fn check_steps_are_known(
        &self,
        statements: &[Statement],
    ) -> Result<(), CallFailure> {
        let is_new = |of: &Statement| {
            matches!(of, Statement::StoreStep(_)) || of.runs_alone() || of.notifies()
        };
        if statements.iter().any(is_new)
            && let Some(have) = self.consensus.raft().common_apply_version()
            && !Feature::Steps.is_in(have)
        {
            let needs = Feature::Steps.version();
            let too_old = ProposeError::NotAllCanApply { needs, have };
            self.consensus.outcome(Err(too_old))?;
        }
        Ok(())
    }
}
