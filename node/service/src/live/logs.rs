//! Starts the change log of a table for its subscribers, and shortens or stops the logs.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use sql::{Catalog, Permissions};
use storage::Read;
use topics::changes::upkeep;
use types::ErrorCode;
use types::command::Envelope;
use types::grant::Privilege;
use types::ids::{TableId, WallTimeUs};
use types::limits::DEADLINE_DEFAULT_MS;
use types::outcome::Outcome;

use super::service::LiveService;
use crate::limits::CHANGES_INTERVAL_MS;
use crate::requests::call::{Call, CallFailure, Caller, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::state::consensus::View;
use crate::upkeep::driver::Task;

/// Starts or renews the change log of a table that the caller may read.
pub struct Follow;

/// The request of [`Follow`].
#[derive(Serialize, Deserialize)]
pub struct FollowRequest {
    /// The id of the table.
    pub table_id: TableId,
}

impl Handler for Follow {
    const OPERATION: &'static Operation = &Operation {
        number: 47,
        name: "follow",
        summary: "Start or renew the change log of a table",
        routes: &[],
        access: Access::AnyUser,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = LiveService;
    type Request = Json<FollowRequest>;
    type Reply = ();

    async fn run(
        service: &LiveService,
        Json(request): Json<FollowRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<()> {
        service.follow(request.table_id, context.call).await
    }
}

impl LiveService {
    /// Returns a log index at which the log was on. If the table was dropped, the subscription
    /// finds that out at the returned index.
    async fn follow(&self, table_id: TableId, call: &Call) -> HandlerResult<()> {
        let consensus = &self.consensus;
        loop {
            let (view, term) = consensus.planning_view_for(call).await?;
            let Some(write) = self.plan_follow(&view, table_id, call.caller()?)? else {
                return Ok(Reply::json(&(), view.index)?);
            };
            let envelope = Envelope { term, ..write };
            match consensus.propose(envelope, call.deadline.at()).await? {
                (index, Outcome::Applied(_)) => return Ok(Reply::json(&(), index)?),
                // Another subscriber was faster.
                _ if Instant::now() < call.deadline.at() => {}
                _ => {
                    let message = "timed out while starting the change log of the table";
                    return Err(CallFailure::new(ErrorCode::DeadlineExceeded, message));
                }
            }
        }
    }

    fn plan_follow(
        &self,
        view: &View,
        table_id: TableId,
        caller: &Caller,
    ) -> types::Result<Option<Envelope>> {
        let (consensus, state) = (&self.consensus, &*view.state);
        let user = self.accounts.account(state, caller)??;
        let Some(table) = consensus.stored(self.catalog.table_by_id(state, table_id))? else {
            return Ok(None);
        };
        let permissions = Permissions::of_user(state, &self.catalog, &user.name, user.role);
        consensus.planned(permissions.require(&table.record, &[Privilege::Select]))?;
        let now = consensus.raft().now().wall_time;
        consensus.stored(upkeep::follow(state, table.record.storage_id(), now))
    }

    /// Shortens and stops change logs for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn tend_logs(self, mut task: Task) {
        let interval = Duration::from_millis(CHANGES_INTERVAL_MS);
        loop {
            task.pause(interval, |now| now.ready_to_plan).await;
            task.report(self.tend_once().await);
        }
    }

    async fn tend_once(&self) -> Result<(), CallFailure> {
        let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
        let (view, term) = self.consensus.planning_view(deadline).await?;
        let (catalog, now) = (self.catalog.clone(), self.consensus.raft().now().wall_time);
        let plan = move || due_writes(&catalog, &*view.state, now);
        for write in self.consensus.blocking(plan).await? {
            // If the write is stale, the next round plans it again.
            let envelope = Envelope { term, ..write };
            self.consensus.propose(envelope, deadline).await?;
        }
        Ok(())
    }
}

/// Returns the writes that shorten or stop change logs.
pub(crate) fn due_writes(
    catalog: &Catalog,
    state: &dyn Read,
    now: WallTimeUs,
) -> storage::Result<Vec<Envelope>> {
    let logs = upkeep::tables(state)?;
    if logs.is_empty() {
        return Ok(Vec::new());
    }
    let tables = catalog.all_tables(state)?;
    let ids: BTreeSet<_> = tables.iter().map(|t| t.record.storage_id()).collect();
    let due = |id| upkeep::tend(state, id, ids.contains(&id), now).transpose();
    logs.into_iter().filter_map(due).collect()
}
