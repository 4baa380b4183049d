//! Ends the background job of a statement that a user has cancelled.
//!
//! The statement asks the leader, and goes on waiting for the job. It then reports what the job's
//! record says, so a job that has finished first is a success.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use types::ids::JobId;
use types::outcome::{Outcome, Rejection};
use types::{Error, ErrorCode, SqlState};

use super::JobService;
use crate::limits::JOB_LOOK_INTERVAL_MS;
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Calls, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::upkeep::logged::logged;

/// Returns PostgreSQL's error for a cancelled statement.
pub(crate) fn cancelled_by_user() -> Error {
    SqlState::Cancelled.failed("canceling statement due to user request")
}

/// Returns true for the error of a cancel. A deadline has the same SQLSTATE.
pub(crate) fn is_cancel(error: &Error) -> bool {
    error.state == SqlState::Cancelled && error.code != ErrorCode::DeadlineExceeded
}

/// Asks the leader to cancel a job until one has responded. An attempt that has begun goes on if
/// the statement's client disconnects.
pub(crate) async fn request(job: JobId, calls: Arc<dyn Calls>) {
    loop {
        // Serialization cannot fail, because this type has only plain fields.
        let body = serde_json::to_vec(&CancelledJob { job }).unwrap_or_default();
        let (call, calls) = (
            Call::new(CancelJob::OPERATION, body.into()),
            Arc::clone(&calls),
        );
        let attempt = tokio::spawn(async move { calls.serve(call).await?.check_status() });
        let Ok(Err(error)) = attempt.await else {
            return;
        };
        tracing::warn!(
            job,
            error = logged(&error),
            "cannot cancel a background job yet"
        );
        tokio::time::sleep(Duration::from_millis(JOB_LOOK_INTERVAL_MS)).await;
    }
}

/// Lets a job fail, unless it has done all its work or cannot be cancelled.
pub struct CancelJob;

/// The request of [`CancelJob`].
#[derive(Debug, Serialize, Deserialize)]
pub struct CancelledJob {
    job: JobId,
}

impl Handler for CancelJob {
    const OPERATION: &'static Operation = &Operation {
        number: 90,
        name: "cancel_job",
        summary: "End the background job of a cancelled statement",
        // Only members can call an operation without routes, and they have checked the user.
        routes: &[],
        access: Access::Anyone,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = JobService;
    type Request = Json<CancelledJob>;
    type Reply = ();

    async fn run(
        service: &JobService,
        Json(CancelledJob { job }): Json<CancelledJob>,
        context: CallContext<'_>,
    ) -> HandlerResult<()> {
        let (consensus, deadline) = (&service.consensus, context.call.deadline.at());
        loop {
            let (view, term) = consensus.planning_view(deadline).await?;
            let (index, now) = (view.index, consensus.raft().now().wall_time);
            let planned = service.planned(move |planner| {
                planner.cancel_job(&view.state, job, cancelled_by_user(), now)
            });
            let Some(plan) = planned.await? else {
                return Ok(Reply::json(&(), index)?);
            };
            match consensus
                .propose(plan.into_envelope(term), deadline)
                .await?
            {
                (_, Outcome::Rejected(Rejection::Stale { .. })) => {}
                (_, Outcome::Rejected(Rejection::Refused { error, .. })) => {
                    return Err(error.into());
                }
                (index, _) => return Ok(Reply::json(&(), index)?),
            }
        }
    }
}
