//! Tells the leader about the sessions of PostgreSQL clients that can hold advisory locks.

use serde::{Deserialize, Serialize};

use super::sessions::InSession;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::sql::SqlService;

impl SqlService {
    /// Registers a call as a running request of its session. Returns none for a call without a
    /// session, and on a follower, which can only read.
    ///
    /// # Errors
    /// WRITE_CONFLICT with SQLSTATE 57P01 if the session has ended.
    pub(in crate::sql) async fn enter_session(
        &self,
        call: &Call,
    ) -> Result<Option<InSession>, CallFailure> {
        let Some(id) = &call.session.locks else {
            return Ok(None);
        };
        if !self.consensus.raft().leadership().is_leader {
            return Ok(None);
        }
        let (_, term) = self.consensus.planning_view_for(call).await?;
        let entered = self.sessions.enter(id, &call.caller()?.user, term)?;
        Ok(Some(entered))
    }
}

/// A request to begin, keep or end a session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HoldSessionRequest {
    /// Unique id of the session.
    pub id: String,
    /// The change of the session.
    pub step: SessionStep,
}

/// Changes of a session's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionStep {
    /// Begins the session.
    Begin,
    /// Keeps the session, because its client is still connected.
    Keep,
    /// Ends the session if it holds no locks.
    EndUnused,
    /// Ends the session, and releases its locks.
    End,
}

/// The response to [`HoldSessionRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionHeld {
    /// False if the session has ended.
    pub is_held: bool,
}

/// Begins, keeps or ends a session that can hold advisory locks.
pub struct HoldSession;

impl Handler for HoldSession {
    const OPERATION: &'static Operation = &Operation {
        number: 43,
        name: "hold_session",
        summary: "Begin, keep or end a session with advisory locks",
        routes: &[],
        access: Access::AnyUser,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = Json<HoldSessionRequest>;
    type Reply = SessionHeld;

    async fn run(
        service: &SqlService,
        Json(request): Json<HoldSessionRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<SessionHeld> {
        let (_, term) = service.consensus.planning_view_for(context.call).await?;
        let (sessions, id) = (&service.sessions, request.id.as_str());
        let user = &context.call.caller()?.user;
        let is_held = match request.step {
            SessionStep::Begin => {
                sessions.begin(id, user, term)?;
                true
            }
            SessionStep::Keep => {
                sessions.enter(id, user, term)?.finish(&Ok(()));
                true
            }
            SessionStep::EndUnused => {
                sessions.enter(id, user, term)?.finish(&Ok(()));
                !sessions.end_unused(id)
            }
            SessionStep::End => {
                sessions.enter(id, user, term)?.finish(&Ok(()));
                sessions.end_before(context.call.deadline.at(), id).await?;
                false
            }
        };
        Ok(Reply::json(&SessionHeld { is_held }, 0)?)
    }
}
