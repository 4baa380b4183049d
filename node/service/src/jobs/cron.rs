//! Appends the messages of the schedules of CREATE SCHEDULE when they are due.

use std::time::Instant;

use sql::Firing;
use types::outcome::Outcome;

use super::{JobService, PROPOSE_TIMEOUT};
use crate::requests::call::CallFailure;

impl JobService {
    /// Proposes the next messages of the schedules that are due. Returns false if there are none.
    pub(super) async fn fire_schedules(&self) -> Result<bool, CallFailure> {
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let now = self.consensus.raft().now().wall_time;
        // Most rounds find nothing, and need no other thread.
        let due = self.consensus.stored(sql::cron::due(&*view.state, now))?;
        if due.is_empty() {
            return Ok(false);
        }
        let plan = move |planner: &sql::Planner| planner.fire_schedules(&view.state, now);
        let Some(Firing { plan, stopped }) = self.planned(plan).await? else {
            return Ok(false);
        };
        let envelope = plan.into_envelope(term);
        let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
        if matches!(outcome, Outcome::Applied(_)) {
            for schedule in stopped {
                tracing::warn!(
                    schedule,
                    "a schedule has stopped; correct it with ALTER SCHEDULE"
                );
            }
        }
        Ok(true)
    }
}
