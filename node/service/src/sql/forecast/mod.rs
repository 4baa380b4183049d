//! Counts the messages that a signal or a cancel would reach if its transaction committed now.
//!
//! A count applies the earlier commands that matter for its key to a [`Draft`] on the latest state.
//! Once such counts have taken a while, a [`Kept`] draft gets all commands, and further counts only
//! add the new ones. That draft serves until the client can have seen a later state.
//!
//! Both repeat work that the commit does once, so their time has a limit, unless a statement has
//! the option `exact`.

mod draft;
mod kept;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::shares::Share;
use sql::{Selection, Statement, Transaction};
use topics::groups;
use types::Result;
use types::command::Command;
use types::ids::{LogIndex, Offset, TopicId};

use self::draft::Draft;
pub(super) use self::draft::Question;
use self::kept::Kept;
use super::threads::StatementThreads;
use crate::limits::{FORECAST_WORK_MAX_MS, FORECAST_WORK_PER_COUNT_MS};
use crate::state::consensus::Consensus;

/// The time of the counts below which a transaction keeps no draft.
const KEPT_AFTER: Duration = Duration::from_millis(20);

/// The state that a transaction keeps between the counts of its signals and cancels.
#[derive(Default)]
pub(super) struct Forecast {
    kept: Option<Kept>,
    /// The time that it took to begin the last kept draft.
    begun_in: Duration,
    /// The time of the counts for one key since then.
    wasted: Duration,
    /// The time of both, in the whole transaction, less an allowance for each count.
    spent: Duration,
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

    /// Forgets a draft that is older than the transaction's snapshot, which has this log index.
    pub fn move_to(&mut self, snapshot: LogIndex) {
        self.kept.take_if(|kept| kept.index < snapshot);
    }

    /// Expires the forecast if this statement can have shown a commit that the snapshot lacks.
    pub fn follow(&mut self, statement: &Statement) {
        let stays_fresh = match statement {
            Statement::ExecuteAs(execute) => return self.follow(&execute.statement),
            _ if sql::runs_query(statement) => false,
            Statement::Insert(_)
            | Statement::Notify(_)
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
        let spent = self.spent;
        let exact = match earlier {
            Some(earlier) => self.count_after(worker, &question, earlier).await?,
            None => None,
        };
        if question.is_exact {
            self.spent = spent;
        }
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
        let allowance = Duration::from_millis(FORECAST_WORK_PER_COUNT_MS);
        self.spent = self.spent.saturating_sub(allowance);
        if let Some(count) = self.count_with_all(worker, question, earlier).await? {
            return Ok(Some(count));
        }
        if self.time_left(question).is_zero() {
            return Ok(None);
        }
        self.count_for_key(worker, question, earlier).await
    }

    fn time_left(&self, question: &Question) -> Duration {
        match question.is_exact {
            true => Duration::MAX,
            false => Duration::from_millis(FORECAST_WORK_MAX_MS).saturating_sub(self.spent),
        }
    }

    /// Counts on the kept draft, or on a new one if that is worth its time.
    async fn count_with_all(
        &mut self,
        worker: &Worker<'_>,
        question: &Arc<Question>,
        earlier: &Transaction,
    ) -> Result<Option<u64>> {
        let (view, left) = (&question.view, self.time_left(question));
        let is_due = self.wasted >= KEPT_AFTER.max(self.begun_in) && left > self.begun_in;
        // A new command is applied only once, so it needs no limit.
        let (mut kept, limit) = match self.kept.take() {
            Some(kept) if kept.is_fresh || kept.index == view.index => (kept, None),
            _ if is_due => (Kept::on(view, Arc::clone(&worker.memory)), Some(left)),
            _ => return Ok(None),
        };
        let (new, question) = (earlier.commands_from(kept.commands), Arc::clone(question));
        (kept.commands, kept.is_fresh) = (earlier.command_count(), true);
        let count = move || {
            let add = |number, command| kept.add(&question, number, &command);
            let (is_whole, time) = apply_within(limit.unwrap_or(Duration::MAX), new, add)?;
            let count = is_whole.then(|| kept.draft.reached(&question.notify));
            Ok((count.transpose()?, is_whole.then_some(kept), time))
        };
        let (count, kept, time) = worker.run(count).await?;
        self.kept = kept;
        if limit.is_some() {
            (self.begun_in, self.wasted, self.spent) = (time, Duration::ZERO, self.spent + time);
        }
        Ok(count)
    }

    /// Counts on a new draft with only the commands that matter for the key.
    async fn count_for_key(
        &mut self,
        worker: &Worker<'_>,
        question: &Arc<Question>,
        earlier: &Transaction,
    ) -> Result<Option<u64>> {
        let (groups, mut time) = timed(|| earlier.leasing_groups());
        let mut leased = Some(Vec::new());
        if !groups.is_empty() {
            let question = Arc::clone(question);
            let find = move || Ok(timed(|| leased_jobs(&question, &groups)));
            let (found, finding) = worker.run(find).await?;
            (leased, time) = (worker.consensus.stored(found)?, time + finding);
        }
        let (commands, selecting) = timed(|| earlier.commands_for(&question.notify, leased));
        let (limit, question) = (self.time_left(question), Arc::clone(question));
        let count = move || {
            let mut draft = Draft::on(&question.view);
            let apply = |_, command| draft.apply(&question, command).map(|()| true);
            let (is_whole, time) = apply_within(limit, commands, apply)?;
            let count = is_whole.then(|| draft.reached(&question.notify));
            Ok((count.transpose()?, time))
        };
        let (count, applying) = worker.run(count).await?;
        time += selecting + applying;
        (self.wasted, self.spent) = (self.wasted + time, self.spent + time);
        Ok(count)
    }
}

/// Same as [`groups::leased_jobs`]. Also returns `None` if a job of one of these groups can become
/// a dead letter with the key.
fn leased_jobs(
    question: &Question,
    groups: &BTreeSet<(TopicId, String)>,
) -> storage::Result<Option<Vec<(String, Offset)>>> {
    let (state, notify) = (&*question.view.state, &question.notify);
    for (topic, group) in groups {
        let letters = groups::options(state, *topic, group)?.and_then(|of| of.dead_letter);
        if letters.is_some_and(|letters| letters.topic_id == notify.topic_id) {
            return Ok(None);
        }
    }
    groups::leased_jobs(state, notify)
}

/// Calls `apply` for each command, until it returns false or the time is up. Returns true if it has
/// taken all commands, and the time for that.
fn apply_within(
    limit: Duration,
    commands: Selection,
    mut apply: impl FnMut(usize, Command) -> sql::Result<bool>,
) -> sql::Result<(bool, Duration)> {
    let began = Instant::now();
    for list in commands {
        for (number, command) in list? {
            sql::work::step(1)?;
            if began.elapsed() > limit || !apply(number, command)? {
                return Ok((false, began.elapsed()));
            }
        }
    }
    Ok((true, began.elapsed()))
}

fn timed<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let began = Instant::now();
    (work(), began.elapsed())
}
