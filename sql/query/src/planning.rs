//! Plans queries, and rewrites SQL for which DataFusion would return wrong results.

use std::cell::RefCell;
use std::sync::Arc;

use datafusion::common::{DataFusionError, Result as DataFusionResult, SchemaError};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_planner::{DefaultPhysicalPlanner, PhysicalPlanner};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::postgres::external;
use sqlparser::ast;
use storage::Snapshot;
use types::ids::TableId;
use types::schema::Table;
use types::user_type::Domain;
use types::{ErrorCode, SqlState};

use super::context::{QueryContext, Source};
use super::engine::QueryEngine;
use super::guards::{expansion, recursion, results, tables};
use super::pg_catalog;
use crate::corrections::failure::boxed;
use crate::corrections::failure::{Phase, failure};
use crate::corrections::relations;
use crate::corrections::rewrite::correlated::{self, Subqueries};
use crate::corrections::syntax::{ctid, params, refusals, result_names};
use crate::direct::binding::Binding;
use crate::passes;
use crate::plan_visitors::any_operator;
use crate::select::locked_tables;
use crate::tables::rounds::Planner;

/// A planned query.
pub struct PlannedQuery {
    /// The logical plan. Its schema has the final column types.
    pub logical: LogicalPlan,
    /// The physical plan, which DataFusion runs.
    pub physical: Arc<dyn ExecutionPlan>,
}

impl QueryEngine {
    /// Plans a query.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::select`], if planning fails.
    pub(super) async fn plan_query(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<PlannedQuery> {
        locked_tables::check(query, &self.state)?;
        let planned = match self.resolve(read, query, session, (params, None)) {
            Ok(plan) => self.with_subqueries(plan, session).await,
            Err(error) => Err(error),
        };
        planned.map_err(|error| {
            let mut failure = failure(error, Phase::Planning);
            let is_aggregate = |name: &str| self.state.aggregate_functions().contains_key(name);
            if let Failure::Refused(error) = &mut failure
                && let Some(explained) = refusals::explain(query, error, &is_aggregate)
            {
                *error = explained;
            }
            failure
        })
    }

    /// Returns true if the expressions are valid in a SELECT from these relations. Runs no query.
    ///
    /// # Errors
    /// Those of the storage and of the statement's limits.
    pub fn can_select(
        &self,
        read: &Arc<dyn Snapshot>,
        exprs: &[&ast::Expr],
        from: &[ast::TableWithJoins],
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<bool> {
        work::long()?;
        let mut query = sql_syntax::parse::query("SELECT 1")?;
        if let ast::SetExpr::Select(select) = &mut *query.body {
            let items = exprs.iter().enumerate();
            let items = items.map(|(at, expr)| result_names::item(at, ast::Expr::clone(expr)));
            select.projection.extend(items);
            select.from = from.to_vec();
        }
        let resolved = self.resolve(read, &query, session, (params, None));
        match resolved.map_err(|error| failure(error, Phase::Planning)) {
            Err(Failure::Refused(error)) if error.state != SqlState::OutOfMemory => Ok(false),
            resolved => resolved.map(|_| true),
        }
    }

    /// Returns the first plan of a query, in which all names are resolved.
    fn resolve(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        (params, binding): (&[Param], Option<&Binding>),
    ) -> DataFusionResult<LogicalPlan> {
        relations::with_result_names(query, |named| {
            let bound = match binding {
                Some(_) => params::with_slots(named, params),
                None => params::bind(named, params),
            };
            let bound = self.with.attach(bound.map_err(external)?);
            self.logical_plan(read, bound, session, binding)
        })
    }

    /// Returns the analysed plan of a query for all users and values. It has slots for parameters
    /// and session functions, and keeps its correlated subqueries.
    pub(super) fn with_slots(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        (params, binding): (&[Param], &Binding),
    ) -> DataFusionResult<LogicalPlan> {
        let plan = self.resolve(read, query, session, (params, Some(binding)))?;
        if binding.is_personal() || recursion::is_used(query) || ctid::is_used(query) {
            return binding.refuse();
        }
        let with = passes::Logical {
            state: &self.state,
            now: session.now,
            // The constraints of a domain can use the session.
            compile: &|_: &Domain| Err(SqlState::Unsupported.invalid("keeping this cast")),
            subqueries: None,
            is_recursive: false,
        };
        let plan = passes::run(passes::LOGICAL, plan, &with)?;
        expansion::check(&plan).map(|()| plan)
    }

    /// Completes a plan. If that fails, and a subquery may be the reason, completes it again with
    /// all correlated subqueries rewritten.
    async fn with_subqueries(
        &self,
        plan: LogicalPlan,
        session: &Session<'_>,
    ) -> DataFusionResult<PlannedQuery> {
        let has_subquery = any_operator(&plan, &|node| matches!(node, LogicalPlan::Subquery(_)))?;
        match self
            .complete(plan.clone(), session, Subqueries::Miscomputed)
            .await
        {
            Err(error) if has_subquery && correlated::may_be_unsupported(&error) => {
                let joined = self.complete(plan, session, Subqueries::All).await;
                joined.map_err(|second| match correlated::may_be_unsupported(&second) {
                    true => error,
                    false => second,
                })
            }
            planned => planned,
        }
    }

    async fn complete(
        &self,
        plan: LogicalPlan,
        session: &Session<'_>,
        subqueries: Subqueries,
    ) -> DataFusionResult<PlannedQuery> {
        let logical = {
            let planner = self.expr_planner(session);
            let with = passes::Logical {
                state: &self.state,
                now: session.now,
                compile: &|domain: &Domain| planner.constraints(domain),
                subqueries: Some(subqueries),
                is_recursive: any_operator(&plan, &|node| {
                    matches!(node, LogicalPlan::RecursiveQuery(_))
                })?,
            };
            passes::run(passes::LOGICAL, plan, &with)?
        };
        let physical = self.physical_plan(&logical).await;
        let physical = physical.map_err(|error| of_optimizer(error, &logical))?;
        Ok(PlannedQuery { logical, physical })
    }

    /// Returns DataFusion's plan for a query with the values of its parameters.
    fn logical_plan(
        &self,
        read: &Arc<dyn Snapshot>,
        mut bound: ast::Query,
        session: &Session<'_>,
        binding: Option<&Binding>,
    ) -> DataFusionResult<LogicalPlan> {
        let keys = |table: &Arc<Table>| self.keys_of(table, session);
        let policies = RefCell::new(self.policies(read, session));
        let policies = |table| policies.borrow_mut().for_query(table);
        let is_recursive = recursion::is_used(&bound);
        let context = |has_ctid| {
            let source = Source {
                read: Arc::clone(read),
                catalog: &self.catalog,
                facts: &self.facts,
                keys: &keys,
                policies: &policies,
                with: Some(&self.with),
                is_recursive,
                has_ctid,
                within: Vec::new(),
                binding,
            };
            QueryContext::new(&self.state, session, &self.entropy, Some(source))
        };
        let has_ctid = ctid::is_used(&bound);
        if has_ctid {
            tables::check(&bound)?;
            let plain = context(false);
            let columns = |name: &_| match passes::columns(name, &plain) {
                Ok(columns) => Ok(Some(columns)),
                Err(error) => Err(failure(error, Phase::Planning)),
            };
            ctid::expand_wildcards(&mut bound, &columns).map_err(boxed)?;
        }
        let context = context(has_ctid);
        let plan = relations::plan(bound, &context)?;
        context.views().check_size(&plan)?;
        match context.pg_catalog() {
            Some(catalog) => pg_catalog::show_names(plan, catalog),
            None => Ok(plan),
        }
    }

    /// Returns true if the GROUP BY of a view relies on the primary key of a table.
    ///
    /// # Errors
    /// Those of the storage and of the statement's limits. An invalid view is no error.
    pub fn needs_key(
        &self,
        read: &Arc<dyn Snapshot>,
        view: &Table,
        table: TableId,
        session: &Session<'_>,
    ) -> Result<bool> {
        let keys = |table: &Arc<Table>| self.keys_of(table, session);
        let source = Source {
            read: Arc::clone(read),
            catalog: &self.catalog,
            facts: &self.facts,
            keys: &keys,
            policies: &|table| self.policies(read, session).for_query(table),
            with: None,
            is_recursive: false,
            has_ctid: false,
            within: Vec::new(),
            binding: None,
        };
        let context = QueryContext::new(&self.state, session, &self.entropy, Some(source));
        let needs_key = context.needs_key(view, table);
        match needs_key.map_err(|error| failure(error, Phase::Planning)) {
            Err(Failure::Refused(error)) if error.code == ErrorCode::InvalidSql => Ok(false),
            needs_key => needs_key,
        }
    }

    /// Creates the physical plan for a logical one.
    pub(super) async fn physical_plan(
        &self,
        plan: &LogicalPlan,
    ) -> DataFusionResult<Arc<dyn ExecutionPlan>> {
        expansion::check(plan)?;
        let state = &*self.state;
        let optimized = match plan {
            LogicalPlan::Explain(_) => state.optimize(plan)?,
            plan => state.optimizer().optimize(plan.clone(), state, |_, _| {})?,
        };
        let guarded = passes::run(passes::OPTIMIZED, optimized, state)?;
        let checked = match plan {
            // EXPLAIN does not run the plan, and should not show the checks.
            LogicalPlan::Explain(_) => guarded,
            _ => results::check_all(guarded)?,
        };
        let planner = DefaultPhysicalPlanner::with_extension_planners(vec![Arc::new(Planner)]);
        planner.create_physical_plan(&checked, state).await
    }
}

/// Replaces the optimizer's error about a missing column with "not supported" if the plan has a
/// subquery. All names are resolved by then, so the cause is DataFusion's rewrite of the subquery.
fn of_optimizer(error: DataFusionError, plan: &LogicalPlan) -> DataFusionError {
    let is_missing = matches!(error.find_root(), DataFusionError::SchemaError(error, _)
        if matches!(**error, SchemaError::FieldNotFound { .. }));
    if !is_missing {
        return error;
    }
    match any_operator(plan, &|node| matches!(node, LogicalPlan::Subquery(_))) {
        Ok(true) => DataFusionError::NotImplemented(
            "this form of a subquery that uses columns of an outer query; use a join".to_owned(),
        ),
        _ => error,
    }
}
