//! The leader's rare work that no statement waits for: repairs, schedules after a wrong clock,
//! the count of old bytes, and the index of old files.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::{Plan, Planner};
use storage::Snapshot;
use types::command::APPLY_VERSION;
use types::ids::{Term, WallTimeUs};

use super::{JobService, PROPOSE_TIMEOUT};
use crate::files::index;
use crate::limits::JOB_LOOK_INTERVAL_MS;
use crate::requests::call::CallFailure;
use crate::upkeep::driver::Task;

/// Time after a jump of the clock in which schedules are examined, because transactions from before
/// the jump can still commit.
const AFTER_JUMP: Duration = Duration::from_secs(300);

type Planning = fn(&Planner, &Arc<dyn Snapshot>, WallTimeUs) -> sql::Result<Option<Plan>>;

impl JobService {
    /// Does this work for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn keep_up(self, mut task: Task) {
        let interval = Duration::from_millis(JOB_LOOK_INTERVAL_MS);
        let (mut rewound_in, mut pause, wake) = (0, interval, &self.upkeep_wanted);
        loop {
            let now = task.pause_or(wake, pause, |now| now.ready_to_plan).await;
            let began = Instant::now();
            let results = [
                self.raise_version().await,
                self.rewind_schedules(now.term, &mut rewound_in).await,
                self.switch_zones().await,
                self.propose_plan(Planner::next_repair).await,
                self.count_some().await,
                self.index_files().await,
            ];
            let has_worked = results.map(|of| task.report(of)).contains(&Some(true));
            // Leave at least half of the time to other writes.
            pause = match has_worked {
                true => began.elapsed(),
                false => interval,
            };
        }
    }

    async fn raise_version(&self) -> Result<bool, CallFailure> {
        let is_upgraded = self.consensus.raft().common_apply_version() >= Some(APPLY_VERSION);
        Ok(is_upgraded && self.propose_plan(Planner::raise_version).await?)
    }

    async fn switch_zones(&self) -> Result<bool, CallFailure> {
        let is_due = sql::ZoneData::in_use() == sql::ZoneData::Earlier;
        Ok(is_due && self.propose_plan(Planner::switch_zones).await?)
    }

    async fn index_files(&self) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let catalog = self.catalog.clone();
        let planned = self.planned(move |_| Ok(index::next_step(&catalog, &*view.state)?));
        let Some(mut envelope) = planned.await? else {
            return Ok(false);
        };
        envelope.term = term;
        self.consensus.propose(envelope, deadline).await?;
        Ok(true)
    }

    /// Examines the schedules once in each term, and after a jump of the clock.
    async fn rewind_schedules(&self, term: Term, done_in: &mut Term) -> Result<bool, CallFailure> {
        let since_jump = self.consensus.raft().since_wall_jump();
        let may_be_ahead = *done_in != term || since_jump.is_some_and(|since| since < AFTER_JUMP);
        let has_work = may_be_ahead && self.propose_plan(Planner::rewind_schedules).await?;
        if !has_work {
            *done_in = term;
        }
        Ok(has_work)
    }

    /// Returns false if there is nothing to propose.
    async fn propose_plan(&self, planning: Planning) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let now = self.consensus.raft().now().wall_time;
        let planned = self.planned(move |planner| planning(planner, &view.state, now));
        let Some(plan) = planned.await? else {
            return Ok(false);
        };
        let job = plan.job;
        let envelope = plan.into_envelope(term);
        self.consensus.propose(envelope, deadline).await?;
        if job.is_some() {
            self.wake();
        }
        Ok(true)
    }
}
