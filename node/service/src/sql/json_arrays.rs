//! Decides whether an array in the parameters of an HTTP request is an SQL array or a JSON value.
//! Only the statement tells: `[]` is `{}` as an SQL array, which is an object for a JSON column.

use std::borrow::Cow;
use std::sync::Arc;

use sql::{Param, Statement};
use types::value::{DataType, Value};

use super::context::RequestContext;
use super::describe::DescribeRequest;
use super::open::OpenTransaction;
use super::planning::StatementSession;
use super::values::bound::JsonArray;
use super::{BoundStatement, SqlService};
use crate::requests::call::{Call, CallFailure};
use crate::state::consensus::View;

impl JsonArray {
    /// Returns the array as a parameter in the place of a JSON value.
    pub(super) fn as_json(&self) -> Param {
        Value::Text(self.json.to_string()).into()
    }
}

impl SqlService {
    /// Returns those of a statement's arrays that stand in the place of JSON values.
    pub(super) async fn json_among<'a>(
        &self,
        (statement, arrays): (&Statement, &'a [JsonArray]),
        (view, session): (&View, StatementSession),
        call: &Call,
    ) -> Vec<&'a JsonArray> {
        // Describing a query can take longer than running it, and `id = ANY ($1)` needs no types.
        let known = match statement {
            Statement::Select(query) => sql::query::params::arrays(query),
            _ => Vec::new(),
        };
        if arrays.iter().all(|array| known.contains(&array.param)) {
            return Vec::new();
        }
        let (asked, statement) = (DescribeRequest::default(), [statement.clone()].into());
        let described = self.plan_description(view, session, &asked, call, &statement);
        // The statement reports its errors when it runs.
        let described = described.await.unwrap_or_default();
        let is_json = |array: &&JsonArray| {
            described.params.get(array.param) == Some(&DataType::Json)
                && !described.array_params.contains(&array.param)
        };
        arrays.iter().filter(is_json).collect()
    }
}

/// Returns the request with JSON texts for the arrays that stand in the place of JSON values.
pub(super) async fn typed<'a>(
    cx: &mut RequestContext<'_>,
    open: Option<&OpenTransaction>,
    given: &'a BoundStatement,
) -> Result<Cow<'a, BoundStatement>, CallFailure> {
    let (view, session) = first_state(cx, open).await?;
    let mut request = Cow::Borrowed(given);
    for arrays in given.arrays.chunk_by(|a, b| a.statement == b.statement) {
        let at = arrays[0].statement;
        let Some(statement) = cx.statements.get(at) else {
            continue;
        };
        let mut session = session.clone();
        for earlier in &cx.statements[..at] {
            if let Statement::Use(namespace) = earlier {
                session.namespace = Some(namespace.clone());
            }
        }
        let found = cx
            .service
            .json_among((statement, arrays), (&view, session), cx.call);
        for array in found.await {
            request.to_mut().params_of_mut(at)[array.param] = array.as_json();
        }
    }
    Ok(request)
}

/// Returns the state and the session with which the first statement will run.
async fn first_state(
    cx: &mut RequestContext<'_>,
    open: Option<&OpenTransaction>,
) -> Result<(View, StatementSession), CallFailure> {
    let consensus = &cx.service.consensus;
    let reads = open.is_none() && cx.statements.iter().all(Statement::is_read);
    let current = match reads || cx.stays_here {
        true => cx.view().await?,
        false => consensus.planning_view_for(cx.call).await?.0,
    };
    let Some(open) = open else {
        let session = cx.session(&current)?;
        return Ok((current, session));
    };
    let session = open.session(cx, &current)?;
    // Without a snapshot, the transaction has no changes and will see the latest state.
    if !open.has_snapshot {
        return Ok((current, session));
    }
    open.grants.update(Arc::clone(&current.state));
    let (index, state) = (open.index, open.state());
    Ok((View { index, state }, session))
}
