//! Plans queries, and rewrites SQL for which DataFusion would return wrong results.

use std::sync::Arc;

use datafusion::common::{DataFusionError, Result as DataFusionResult, SchemaError};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::{Param, Session};
use sqlparser::ast;
use storage::Snapshot;
use types::ErrorCode;
use types::ids::TableId;
use types::schema::Table;
use types::user_type::Domain;

use super::context::{QueryContext, Source};
use super::engine::QueryEngine;
use super::limits::{expansion, recursion, results, tables, windows};
use super::pg_catalog;
use super::tables::index_order;
use crate::corrections::failure::{Phase, failure};
use crate::corrections::rewrite::correlated::{self, Subqueries};
use crate::corrections::rewrite::{
    self, expanded_rows, grouping_id, guard, implicit_times, inherited_order, json_groups,
    lateral_filters, lateral_functions, multisets, null_safe_joins, records, row_counts,
    shared_rows, subquery_columns, volatile,
};
use crate::corrections::syntax::{ctid, params, refusals, result_names};
use crate::corrections::windows::replace;
use crate::corrections::{pg_typeof, relations};
use crate::plan_visitors::any_operator;
use crate::select::locked_tables;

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
        let mut named = query.clone();
        result_names::assign(&mut named, false)?;
        let planned = match self.bind_and_plan(read, &named, session, params).await? {
            Err(error) if result_names::is_duplicate_name(&error) => {
                result_names::assign(&mut named, true)?;
                self.bind_and_plan(read, &named, session, params).await?
            }
            planned => planned,
        };
        planned.map_err(|error| {
            let mut failure = failure(error, Phase::Planning);
            let is_aggregate = |name: &str| self.state.aggregate_functions().contains_key(name);
            if let Failure::Refused(error) = &mut failure {
                let message = result_names::without_numbers(&error.message);
                let explained = refusals::explain(query, &message, &is_aggregate);
                error.message = explained.unwrap_or(message);
            }
            failure
        })
    }

    /// Replaces the parameters of a query with their values, then plans it. If planning fails, and
    /// a correlated subquery may be the reason, plans the query again with all correlated
    /// subqueries rewritten.
    async fn bind_and_plan(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<DataFusionResult<PlannedQuery>> {
        let bound = self.with.attach(params::bind(query, params)?);
        let planned = match self
            .try_plan(read, &bound, session, Subqueries::Miscomputed)
            .await
        {
            Err(error) if correlated::may_be_unsupported(&error) => {
                let joined = self.try_plan(read, &bound, session, Subqueries::All).await;
                joined.map_err(|second| match correlated::may_be_unsupported(&second) {
                    true => error,
                    false => second,
                })
            }
            planned => planned,
        };
        Ok(planned)
    }

    async fn try_plan(
        &self,
        read: &Arc<dyn Snapshot>,
        bound: &ast::Query,
        session: &Session<'_>,
        subqueries: Subqueries,
    ) -> DataFusionResult<PlannedQuery> {
        let logical = self.logical_plan(read, bound.clone(), session, subqueries)?;
        let physical = self.physical_plan(&logical).await;
        let physical = physical.map_err(|error| of_optimizer(error, &logical))?;
        Ok(PlannedQuery { logical, physical })
    }

    fn logical_plan(
        &self,
        read: &Arc<dyn Snapshot>,
        mut bound: ast::Query,
        session: &Session<'_>,
        subqueries: Subqueries,
    ) -> DataFusionResult<LogicalPlan> {
        let keys = |table: &Arc<Table>| self.keys_of(table, session);
        let is_recursive = recursion::is_used(&bound);
        let context = |has_ctid| {
            let source = Source {
                read: Arc::clone(read),
                catalog: &self.catalog,
                facts: &self.facts,
                keys: &keys,
                with: Some(&self.with),
                is_recursive,
                has_ctid,
                within: Vec::new(),
            };
            QueryContext::new(&self.state, session, &self.entropy, Some(source))
        };
        let has_ctid = ctid::is_used(&bound);
        if has_ctid {
            tables::check(&bound)?;
            let plain = context(false);
            ctid::expand_wildcards(&mut bound, &|name| relations::columns(name, &plain))?;
        }
        let context = context(has_ctid);
        let plan = relations::plan(bound, &context)?;
        context.views().check_size(&plan)?;
        let plan = match context.pg_catalog() {
            Some(catalog) => pg_catalog::show_names(plan, catalog)?,
            None => plan,
        };
        let plan = lateral_filters::plan(volatile::separate_subqueries(plan)?)?;
        let plan = expanded_rows::plan(lateral_functions::plan(multisets::plan(plan)?)?)?;
        let plan = subquery_columns::plan(grouping_id::hide(plan)?)?;
        let plan = inherited_order::plan(plan)?;
        let plan = row_counts::plan(correlated::plan(plan, subqueries)?)?;
        // The analyzer determines the final types of columns, because those of a UNION or CASE
        // depend on all branches. So `pg_typeof` is evaluated last.
        let analyzer = self.state.analyzer();
        let config = self.state.config_options();
        let planner = self.expr_planner(session);
        let compile = |domain: &Domain| planner.constraints(domain);
        let plan = rewrite::plan(plan, session.now, &compile)?;
        let plan = json_groups::plan(grouping_id::match_arguments(plan)?)?;
        let plan = windows::limit_results(plan)?;
        let plan = analyzer.execute_and_check(plan, config, |_, _| {})?;
        let plan = pg_typeof::plan(implicit_times::plan(plan)?)?;
        let plan = replace::plan(plan)?;
        let plan = match is_recursive {
            true => recursion::align_types(plan)?,
            false => plan,
        };
        records::plan(volatile::after_sorts(shared_rows::plan(plan)?)?)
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
            with: None,
            is_recursive: false,
            has_ctid: false,
            within: Vec::new(),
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
        let optimized = null_safe_joins::add_keys(optimized, state)?;
        let guarded = guard::plan(index_order::plan(optimized)?)?;
        let checked = match plan {
            // EXPLAIN does not run the plan, and should not show the checks.
            LogicalPlan::Explain(_) => guarded,
            _ => results::check_all(guarded)?,
        };
        let planner = state.query_planner();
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
