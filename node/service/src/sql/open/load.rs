//! Writes the rows of COPY … WITH (FREEZE) to the log before their transaction commits. So there
//! can be more rows than fit into one log entry. `sql/src/plan/transaction/loads.rs` explains how.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sql::names::QualifiedName;
use sql::{Load, Plan};
use types::command::{Command, Envelope};
use types::ids::Term;
use types::outcome::{Outcome, Rejection};
use types::{Error, ErrorCode, Result};

use super::entered::InTransaction;
use super::{OpenTransaction, not_open};
use crate::limits::REPLAN_MAX;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::sql::planning::RequestState;
use crate::sql::{SqlService, invalid};

/// The table that a transaction fills next.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoadRequest {
    /// Name of the table in the statement.
    pub table: String,
    /// The table's namespace in the statement, if there is one.
    pub namespace: Option<String>,
    /// The client's current namespace.
    pub current_namespace: String,
}

/// Lets an open transaction write the next rows of a table ahead of its commit. The response is
/// false if the table does not allow that. The rows then have to be part of the log entry that
/// commits the transaction.
pub struct BeginLoad;

impl Handler for BeginLoad {
    const OPERATION: &'static Operation = &Operation {
        number: 45,
        name: "begin_load",
        summary: "Write the next rows of a table before their transaction commits",
        routes: &[],
        access: Access::AnyUser,
        served_by: ServedBy::Leader,
        // A second load of the same table replaces the first one, which has no rows yet.
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = Json<LoadRequest>;
    type Reply = bool;

    async fn run(
        service: &SqlService,
        Json(request): Json<LoadRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<bool> {
        let call = context.call;
        let Some(id) = &call.session.transaction else {
            return Err(invalid("a load belongs to an open transaction").into());
        };
        let (_, term) = service.consensus.planning_view_for(call).await?;
        let user = &call.caller()?.user;
        let held = service
            .open
            .hold(id, user, term, call.deadline.at())
            .await?;
        let Some(mut held) = held else {
            return Err(service.open.not_open(id).into());
        };
        let Some(open) = held.as_mut() else {
            return Err(not_open().into());
        };
        open.settle(call.deadline.at()).await?;
        if open.failed {
            return Ok(Reply::json(&false, open.index)?);
        }
        // If this request is cancelled, its client does not know whether the load has begun. The
        // transaction therefore counts as failed until then.
        open.failed = true;
        open.take_snapshot(&service.consensus, call.deadline.at())
            .await?;
        let load = service.begin_load(call, open, request).await?;
        open.failed = false;
        Ok(Reply::json(&load.is_some(), open.index)?)
    }
}

impl SqlService {
    /// Begins a load of a table in an open transaction. Returns none if its rows must be a part of
    /// the transaction.
    async fn begin_load(
        &self,
        call: &Call,
        open: &mut OpenTransaction,
        request: LoadRequest,
    ) -> Result<Option<Load>, CallFailure> {
        if open.changes.is_serializable() {
            return Ok(None);
        }
        let caller = call.caller()?;
        let state = RequestState {
            namespace: Some(request.current_namespace),
            ..RequestState::default()
        };
        let name = QualifiedName {
            namespace: request.namespace,
            name: request.table,
        };
        for _ in 0..REPLAN_MAX {
            let current = self.consensus.local_view();
            let session = self.planning.session(&current, call, &state)?;
            open.grants.update(Arc::clone(&current.state));
            let begun = session.begin_load(&open.state(), &current.state, &name);
            let Some((plan, load)) = self.checked(begun)? else {
                return Ok(None);
            };
            let envelope = Envelope {
                term: open.term,
                actor: caller.user.to_string(),
                expectations: plan.expectations,
                commands: plan.commands,
                ..Envelope::default()
            };
            let proposed = self.consensus.propose(envelope, call.deadline.at()).await;
            let (_, outcome) = proposed.map_err(hidden)?;
            match outcome {
                Outcome::Applied(_) => {}
                // Another job has started at the same time.
                Outcome::Rejected(Rejection::Stale { .. }) => continue,
                other => return Err(unexpected(&other).into()),
            }
            open.loads.push(load);
            let current = self.consensus.local_view().state;
            let adopted = session.adopt_load(&open.state(), &current, &name, load);
            let adopted = self.checked(adopted)?;
            self.checked(open.add(adopted))?;
            open.loaded.add(load.storage_id(), current);
            open.load = Some(load);
            open.has_run = true;
            return Ok(Some(load));
        }
        let message = "could not begin COPY because of concurrent background jobs";
        Err(CallFailure::new(ErrorCode::WriteConflict, message))
    }
}

impl InTransaction<'_, '_> {
    /// Writes the rows of the current load in a plan, and returns the rest of the plan for the
    /// transaction.
    pub(super) async fn write_ahead(
        &self,
        open: &mut OpenTransaction,
        mut plan: Plan,
    ) -> Result<Plan, CallFailure> {
        let Some(load) = open.load else {
            return Ok(plan);
        };
        let Some(ahead) = load.take_rows(&mut plan) else {
            open.load = None;
            return Ok(plan);
        };
        if ahead.commands.is_empty() {
            return Ok(plan);
        }
        let envelope = Envelope {
            term: open.term,
            actor: self.cx.caller()?.user.to_string(),
            expectations: ahead.expectations,
            commands: ahead.commands,
            ..Envelope::default()
        };
        let consensus = &self.cx.service.consensus;
        let proposed = consensus
            .propose(envelope, self.cx.call.deadline.at())
            .await;
        let (_, outcome) = proposed.map_err(hidden)?;
        match outcome {
            Outcome::Applied(_) => {
                let current = consensus.local_view().state;
                open.loaded.add(load.storage_id(), current);
                Ok(plan)
            }
            // The leader has removed the rows, because the transaction has taken too long.
            Outcome::Rejected(Rejection::Stale { .. }) => Err(not_open().into()),
            other => Err(unexpected(&other).into()),
        }
    }

    /// Removes the rows that a transaction has written ahead, because it has not committed. If that
    /// fails, a background job removes them later.
    pub(super) async fn remove_ahead(&self, loads: Vec<Command>, term: Term) {
        if let Err(failure) = self.cx.commit_alone(Vec::new(), loads, term).await {
            tracing::debug!(?failure, "cannot remove the rows of COPY yet");
        }
    }
}

/// Returns the error for rows that may have been written. Nobody sees them, because the transaction
/// cannot commit after this error.
fn hidden(failure: CallFailure) -> CallFailure {
    match failure {
        CallFailure::Error(error) => CallFailure::Error(Error {
            maybe_applied: false,
            ..error
        }),
        failure => failure,
    }
}

fn unexpected(outcome: &Outcome) -> Error {
    let message = format!("the rows of COPY were refused: {outcome:?}");
    Error::new(ErrorCode::InternalError, message)
}
