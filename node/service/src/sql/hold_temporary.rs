//! Tells the leader about the sessions of PostgreSQL clients that have temporary tables.

use serde::{Deserialize, Serialize};

use super::SqlService;
use crate::requests::call::Reply;
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};

/// A request to begin, keep or end a session with temporary tables.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HoldTemporaryRequest {
    /// The name of the session's namespace. `None` begins a new session.
    pub namespace: Option<String>,
    /// True if the session has ended, so that its tables can be dropped. Otherwise the client is
    /// still connected.
    pub has_ended: bool,
}

/// The response to [`HoldTemporaryRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TemporaryHeld {
    /// The name of the session's namespace.
    pub namespace: String,
}

/// Begins, keeps or ends a session with temporary tables.
pub struct HoldTemporary;

impl Handler for HoldTemporary {
    const OPERATION: &'static Operation = &Operation {
        number: 44,
        name: "hold_temporary",
        summary: "Begin, keep or end a session with temporary tables",
        routes: &[],
        access: Access::AnyUser,
        served_by: ServedBy::Leader,
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = Json<HoldTemporaryRequest>;
    type Reply = TemporaryHeld;

    async fn run(
        service: &SqlService,
        Json(request): Json<HoldTemporaryRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<TemporaryHeld> {
        let (sessions, call) = (service.temporary(), context.call);
        let (view, _) = service.consensus.planning_view_for(call).await?;
        service.account(&view, call.caller()?)?;
        let Some(namespace) = request.namespace else {
            let (namespace, index) = sessions.begin(call).await?;
            return Ok(Reply::json(&TemporaryHeld { namespace }, index)?);
        };
        sessions.keep(&view, &namespace, call)?;
        if request.has_ended {
            sessions.end(&namespace, call.deadline.at()).await?;
        }
        Ok(Reply::json(&TemporaryHeld { namespace }, 0)?)
    }
}
