//! Counts the messages that a signal or a cancel would reach if its transaction committed now.
//!
//! A count applies the earlier commands that matter for its key to a [`Draft`] on the latest state.
//! Once such counts have cost more than all commands would, a [`Kept`] draft gets them all, and
//! further counts only add the new ones. The work has a limit, beyond which a number that the kept
//! draft cannot give is that of the committed state.

mod draft;
mod kept;

use std::sync::Arc;
use std::time::Instant;

use sql::shares::Share;
use sql::{Selection, Statement, Transaction};
use topics::groups::{self, Reach};
use types::Result;

use self::draft::Draft;
pub(super) use self::draft::Question;
use self::kept::Kept;
use super::threads::StatementThreads;
use crate::limits::{FORECAST_COMMANDS_MAX, FORECAST_COMMANDS_PER_COUNT};
use crate::state::consensus::Consensus;

/// The cost of the counts below which a transaction keeps no draft.
const KEPT_MIN_COST: usize = 128 * Selection::APPLY_COST;

/// The state that a transaction keeps between the counts of its signals and cancels.
#[derive(Default)]
pub(super) struct Forecast {
    /// The cost of the counts that have kept nothing, since the last kept draft was begun.
    wasted: usize,
    /// True if the next count begins a new kept draft.
    is_due: bool,
    kept: Option<Kept>,
    /// The cost of all counts that have kept nothing, less an allowance for each count.
    spent: usize,
    /// The last result of [`Transaction::cost_of_all_commands`].
    cost_of_all: usize,
}

/// The number of the messages that a signal or a cancel reaches.
pub(super) struct Count {
    pub messages: u64,
    /// True if the work has reached its limit, so that the number ignores the earlier statements.
    pub is_estimate: bool,
}

/// The resources for a count, which may read thousands of messages.
pub(super) struct Worker<'a> {
    pub threads: &'a StatementThreads,
    pub consensus: &'a Consensus,
    pub user: &'a str,
    pub deadline: Instant,
    /// The user's memory for kept drafts.
    pub memory: Arc<Share>,
}

impl Worker<'_> {
    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> sql::Result<T> + Send + 'static,
    ) -> Result<T> {
        let done = (self.threads).run(self.user, self.deadline, async move { work() });
        self.consensus.planned(done.await?)
    }
}

impl Forecast {
    /// Notes that the client can have seen a later state than that of the last count.
    pub fn expire(&mut self) {
        if let Some(kept) = &mut self.kept {
            kept.is_fresh = false;
        }
    }

    /// Expires the forecast if this statement can have shown a later commit to the client.
    /// `has_moved` is true if the transaction took a later snapshot during the statement.
    pub fn follow(&mut self, statement: &Statement, has_moved: bool) {
        let stays_fresh = match statement {
            Statement::ExecuteAs(execute) => return self.follow(&execute.statement, has_moved),
            _ if sql::runs_query(statement) => false,
            Statement::Insert(_) => !has_moved,
            Statement::Notify(_)
            | Statement::Publish(_)
            | Statement::Ack(_)
            | Statement::Nack(_)
            | Statement::StoreStep(_) => true,
            _ => false,
        };
        if !stays_fresh {
            self.expire();
        }
    }

    /// Undoes all but this number of the transaction's commands.
    pub fn roll_back_to(&mut self, commands: usize) {
        if let Some(kept) = &mut self.kept {
            kept.roll_back_to(commands);
        }
    }

    /// Counts what a signal or a cancel reaches after the statements in `earlier`.
    ///
    /// # Errors
    /// Those of [`Draft::apply`], [`Draft::reached`] and [`StatementThreads::run`].
    pub async fn count(
        &mut self,
        worker: &Worker<'_>,
        question: Question,
        earlier: Option<&Transaction>,
    ) -> Result<Count> {
        let question = Arc::new(question);
        let earlier = earlier.filter(|earlier| earlier.command_count() > 0);
        let exact = match earlier {
            Some(earlier) => self.count_after(worker, &question, earlier).await?,
            None => None,
        };
        let alone = move || Draft::on(&question.view).reached(&question.notify);
        Ok(Count {
            is_estimate: earlier.is_some() && exact.is_none(),
            messages: match exact {
                Some(messages) => messages,
                None => worker.run(alone).await?,
            },
        })
    }

    /// Returns `None` beyond the limit on the work.
    async fn count_after(
        &mut self,
        worker: &Worker<'_>,
        question: &Arc<Question>,
        earlier: &Transaction,
    ) -> Result<Option<u64>> {
        self.spent =
            (self.spent).saturating_sub(FORECAST_COMMANDS_PER_COUNT * Selection::APPLY_COST);
        if std::mem::take(&mut self.is_due) {
            self.kept = Some(Kept::on(&question.view, Arc::clone(&worker.memory)));
        }
        if let Some(mut kept) = self.kept.take() {
            let (added, question) = (kept.take_new(earlier), Arc::clone(question));
            // After a failure, the count for one key decides, and reports any error.
            let count = move || Ok(kept.count(added, &question).ok().zip(Some(kept)));
            let (count, kept) = worker.run(count).await?.unzip();
            self.kept = kept;
            if let Some(count) = count.flatten() {
                return Ok(Some(count));
            }
        }
        if self.spent > FORECAST_COMMANDS_MAX * Selection::APPLY_COST + self.cost_of_all {
            return Ok(None);
        }
        let (count, cost) = count_for_key(worker, Arc::clone(question), earlier).await?;
        (self.wasted, self.spent) = (self.wasted + cost, self.spent + cost);
        if self.wasted >= KEPT_MIN_COST.max(self.cost_of_all) {
            self.cost_of_all = earlier.cost_of_all_commands();
            if self.wasted >= self.cost_of_all {
                (self.wasted, self.is_due) = (0, true);
            }
        }
        Ok(Some(count))
    }
}

/// Counts on a new draft with only the commands that matter. Also returns the cost.
async fn count_for_key(
    worker: &Worker<'_>,
    question: Arc<Question>,
    earlier: &Transaction,
) -> Result<(u64, usize)> {
    let (asked, nacked) = (Arc::clone(&question), earlier.nacked_groups());
    let leased = move || {
        let (state, notify) = (&*asked.view.state, &asked.notify);
        for (topic, group) in nacked {
            let letters = groups::options(state, topic, &group)?.and_then(|of| of.dead_letter);
            // Any of these nacks may append a dead letter with the key.
            if letters.is_some_and(|letters| letters.topic_id == notify.topic_id) {
                return Ok(None);
            }
        }
        Ok(Reach::of(state, notify)?.leased())
    };
    let selection = earlier.commands_for(&question.notify, worker.run(leased).await?);
    let count = move || {
        let mut draft = Draft::on(&question.view);
        for list in selection.lists {
            for (_, command) in list? {
                sql::work::step(1)?;
                draft.apply(&question, command)?;
            }
        }
        let count = draft.reached(&question.notify)?;
        Ok((count, selection.cost + draft.into_cost()))
    };
    worker.run(count).await
}
