//! Checks the state of a running node, with the node's own planner.

use std::sync::Arc;

use api::cluster::StateCheck;
use api::paths;
use sql::Planner;
use storage::Snapshot;
use topics::check::Definitions;
use types::schema::Role;

use crate::requests::call::Reply;
use crate::requests::handler::{CallContext, Handler, HandlerResult, NoBody};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::digest::DigestService;

/// Returns the violations that the rules of all layers find.
pub(super) fn all_layers(
    planner: &Planner,
    state: &Arc<dyn Snapshot>,
) -> storage::Result<Vec<String>> {
    let mut violations = sql::check::state(planner, state)?;
    violations.extend(topics::check::state(&**state, Definitions::Stored)?);
    violations.extend(raft::check::state(&**state)?);
    violations.extend(crate::files::index::violations(&**state)?);
    Ok(violations)
}

/// Checks this node's own state.
pub struct Check;

impl Handler for Check {
    const OPERATION: &'static Operation = &Operation {
        number: 60,
        name: "check",
        summary: "Check that the records of this node's state agree with each other",
        routes: &[Route::get(paths::CLUSTER_CHECK)],
        access: Access::Role(Role::Dba, "check the state"),
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = DigestService;
    type Request = NoBody;
    type Reply = StateCheck;

    async fn run(
        service: &DigestService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<StateCheck> {
        let planner = Arc::clone(&service.planner);
        let check = move |state| all_layers(&planner, &state);
        let (index, violations) = service.scan(context.call, check).await?;
        let body = StateCheck::new(service.node_id(), index, violations);
        Ok(Reply::json(&body, index)?)
    }
}
