//! Describes a statement, for clients that prepare it before they run it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use serde::{Deserialize, Serialize};
use sql::param::TypeText;
use sql::{Description, GivenType, Parsed, ResultColumn, Statement};
use types::Result;
use types::limits::STATEMENT_INLINE_STEPS;
use types::value::DataType;

use super::allow_list::Stage;
use super::planning::{RequestState, StatementSession};
use super::values::bound::BoundStatement;
use super::{SqlService, catch_panic, consume, invalid};
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, Operation, Retry, ServedBy};
use crate::state::consensus::View;

/// A statement to describe.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DescribeRequest {
    /// Text of the statement.
    pub sql: String,
    /// Types that the client has chosen for its parameters.
    pub params: Vec<Option<DataType>>,
    /// The types that parameters carry, by position.
    #[serde(default)]
    pub declared: BTreeMap<usize, TypeText>,
    /// Namespace for unqualified names.
    pub namespace: Option<String>,
}

/// The parameters and the result of a statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Described {
    /// Types of the parameters, in order.
    pub params: Vec<DataType>,
    /// Positions of the parameters that are arrays of their type.
    #[serde(default)]
    pub array_params: Vec<usize>,
    /// Positions of the parameters that are object ids, or arrays of them.
    #[serde(default)]
    pub oid_params: Vec<usize>,
    /// Positions of the parameters that the client sees as `json`, or as arrays of it.
    #[serde(default)]
    pub json_params: Vec<usize>,
    /// Positions of the parameters that have an enum type, with the object ids of the types.
    #[serde(default)]
    pub enum_params: Vec<(usize, u32)>,
    /// Names and types of the result's columns. None if the statement returns no rows.
    pub columns: Option<Vec<(String, DataType)>>,
    /// For each column, the object id of its type in PostgreSQL's protocol, if its type does not
    /// determine it.
    #[serde(default)]
    pub pg_types: Vec<Option<u32>>,
    /// For each column, the modifier of its type in that protocol, if its type does not determine
    /// it.
    #[serde(default)]
    pub pg_modifiers: Vec<Option<i32>>,
    /// For each column, the types of a record's fields, see [`sql::answer::ExactType::fields`].
    #[serde(default)]
    pub pg_fields: Vec<Vec<u32>>,
}

impl Described {
    /// Returns the description of the result only.
    #[must_use]
    pub fn without_params(self) -> Described {
        Described {
            columns: self.columns,
            pg_types: self.pg_types,
            pg_modifiers: self.pg_modifiers,
            pg_fields: self.pg_fields,
            ..Described::default()
        }
    }
}

/// Describes a statement without running it. In an open transaction, the statement can name the
/// tables that the transaction has created.
pub struct Describe;

impl Handler for Describe {
    const OPERATION: &'static Operation = &Operation {
        number: 35,
        name: "describe",
        summary: "Describe the parameters and the result of a SQL statement",
        routes: &[],
        access: Access::AnyUser,
        served_by: ServedBy::Any,
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = Json<DescribeRequest>;
    type Reply = Described;

    async fn run(
        service: &SqlService,
        Json(request): Json<DescribeRequest>,
        context: CallContext<'_>,
    ) -> HandlerResult<Described> {
        let call = context.call;
        if let Some(id) = &call.session.transaction {
            let (_, term) = service.consensus.planning_view_for(call).await?;
            let user = &call.caller()?.user;
            let mut held = service
                .open
                .hold(id, user, term, call.deadline.at())
                .await?;
            let Some(Some(open)) = held.as_deref_mut() else {
                return Err(service.open.not_open(id).into());
            };
            // Without a snapshot, the transaction has no changes and will see the latest state.
            if open.has_snapshot {
                let current = service.consensus.local_view();
                open.grants.update(Arc::clone(&current.state));
                let view = View {
                    index: open.index,
                    state: open.state(),
                };
                return Ok(service.describe(&view, &current, &request, call).await?);
            }
        }
        let consensus = &service.consensus;
        let view = consensus
            .view_at(call.min_index, call.deadline.at())
            .await?;
        let error = match service.describe(&view, &view, &request, call).await {
            Ok(reply) => return Ok(reply),
            Err(error) => error,
        };
        // Another node may have created the table a moment ago. Try again with the latest state.
        let latest = consensus.linearizable_view(call.deadline.at()).await?;
        match latest.index > view.index {
            true => Ok(service.describe(&latest, &latest, &request, call).await?),
            false => Err(error.into()),
        }
    }
}

impl SqlService {
    /// Describes a statement that would run on `view`. `accounts` is the latest state, in which the
    /// caller's account is looked up.
    async fn describe(
        &self,
        view: &View,
        accounts: &View,
        request: &DescribeRequest,
        call: &Call,
    ) -> Result<Reply<Described>> {
        let bound = Arc::new(BoundStatement {
            namespace: request.namespace.clone(),
            ..BoundStatement::of_text(request.sql.clone())
        });
        let applicant = self
            .admit(
                bound,
                Stage::Described,
                &call.caller()?.user,
                call.deadline.at(),
            )
            .await?;
        let statements = self
            .parse(&request.sql, &call.caller()?.user, call.deadline.at())
            .await?;
        let described = match &statements[..] {
            // The planner has no access to messages, so describe CONSUME here.
            [statement @ Statement::Consume(consume)] => Description {
                columns: Some(consume::Shape::of(consume).columns()),
                ..Description::default()
            }
            .with_given(statement),
            [_] => {
                let state = RequestState {
                    namespace: request.namespace.clone(),
                    applicant: Some(applicant),
                    ..RequestState::default()
                };
                let session = self.planning.session(accounts, call, &state)?;
                self.plan_description(view, session, request, call, &statements)
                    .await?
            }
            _ => return Err(invalid("only a single statement can be described")),
        };
        let names_and_types = |columns: Vec<ResultColumn>| -> Vec<_> {
            let columns = columns.into_iter();
            columns
                .map(|column| (column.name, column.data_type))
                .collect()
        };
        let columns = || described.columns.iter().flatten();
        let is_exact = call.session.has_exact_types();
        let (pg_types, pg_fields) = columns().map(|of| of.shown_type(is_exact)).unzip();
        let described = Described {
            params: described.params,
            array_params: described.array_params,
            oid_params: described.oid_params,
            enum_params: described.enum_params,
            json_params: match is_exact {
                true => described.json_params,
                false => Vec::new(),
            },
            pg_types,
            pg_fields,
            pg_modifiers: columns().map(ResultColumn::pg_modifier).collect(),
            columns: described.columns.map(names_and_types),
        };
        Reply::json(&described, view.index)
    }

    /// Plans the statement: at once if that is quick, and otherwise on its own thread.
    pub(super) async fn plan_description(
        &self,
        view: &View,
        session: StatementSession,
        request: &DescribeRequest,
        call: &Call,
        statements: &Parsed,
    ) -> Result<Description> {
        let carrying = request
            .declared
            .keys()
            .next_back()
            .map_or(0, |last| last + 1);
        let given = (0..request.params.len().max(carrying)).map(|at| GivenType {
            data_type: request.params.get(at).copied().flatten(),
            declared: request.declared.get(&at).cloned(),
        });
        let given: Vec<GivenType> = given.collect();
        let describe = || {
            let (session, state) = (session.clone(), Arc::clone(&view.state));
            let (statements, params) = (Arc::clone(statements), given.clone());
            Box::pin(catch_panic(async move {
                let _zone = session.time_zone.enter();
                session.describe(state, &statements[0], &params).await
            }))
        };
        let here = || describe().now_or_never();
        if let Some(Some(described)) = sql::work::briefly(STATEMENT_INLINE_STEPS, here) {
            return self.checked(described);
        }
        let user = &session.user.name;
        let described = self.threads.run(user, call.deadline.at(), describe());
        self.checked(described.await?)
    }
}
