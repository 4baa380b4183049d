//! The passes that a query takes, in their order: [`SYNTAX`] before DataFusion plans it,
//! [`PLANNED`] and [`LOGICAL`] before its optimizer, and [`OPTIMIZED`] after it. The module of each
//! pass says why it exists.

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::planner::ContextProvider;
use datafusion::sql::planner::object_name_to_table_reference;
use sql_catalog::failure::Failure;
use sqlparser::ast::{ObjectName, Query};
use types::ids::WallTimeUs;

use crate::corrections::failure::{Phase, boxed, ends_statement, failure};
use crate::corrections::rewrite::correlated::{self, Subqueries};
use crate::corrections::rewrite::domains::Compile;
use crate::corrections::rewrite::{
    self, expanded_rows, grouping_id, guard, implicit_times, inherited_order, json_groups,
    lateral_filters, lateral_functions, limited_rows, multisets, null_safe_joins, outer_aggregates,
    outer_rows, records, row_counts, shared_rows, subquery_columns, text_search, volatile,
};
use crate::corrections::syntax::unnest_aliases;
use crate::corrections::syntax::{
    calls, case_columns, cast_names, distinct_on, empty_lists, frame_markers, group_by, having,
    hidden_names, hypothetical, idioms, inner_names, listed_rows, operand_names, outer_names,
    recursive_queries, repeated_columns, search_cycle, set_functions, sorted_sets, subquery_names,
    using, value_lists, with_ties,
};
use crate::corrections::{pg_typeof, windows};
use crate::guards::{
    self, expansion, grouping_sets, long_lists, recursion, repeated_queries, tables, with_queries,
};
use crate::tables::first_rows;

/// What the passes over a syntax tree can use.
pub struct Syntax<'a> {
    /// The tables and functions.
    pub names: &'a dyn ContextProvider,
    /// Returns DataFusion's plan for a query that has taken the earlier passes.
    pub plan_of: &'a dyn Fn(Query) -> Result<LogicalPlan>,
    /// Runs all passes over a part of the query, and plans it.
    pub plan_part: &'a dyn Fn(Query) -> Result<LogicalPlan>,
    /// True if the query has WITH RECURSIVE.
    pub is_recursive: bool,
}

/// What the passes over a logical plan can use.
pub struct Logical<'a> {
    pub state: &'a SessionState,
    /// The time of the statement.
    pub now: WallTimeUs,
    /// Compiles the constraints of a domain.
    pub compile: Compile<'a>,
    /// The subqueries that become joins. `None` for the direct executor, which runs them as loops.
    pub subqueries: Option<Subqueries>,
    /// True if the query has WITH RECURSIVE.
    pub is_recursive: bool,
}

/// The name of a pass, and the function that checks or changes a syntax tree.
type SyntaxPass = (&'static str, fn(&mut Query, &Syntax<'_>) -> Result<()>);
/// The name of a pass, and the function that checks or changes a plan.
type PlanPass<C> = (&'static str, fn(LogicalPlan, &C) -> Result<LogicalPlan>);
/// The same for [`LOGICAL`].
type LogicalPass = (
    &'static str,
    fn(LogicalPlan, &Logical<'_>) -> Result<LogicalPlan>,
);

#[rustfmt::skip]
const SYNTAX: &[SyntaxPass] = &[
    ("limit of tables", |query, _| tables::check(query)),
    ("names of subqueries", |query, _| done(subquery_names::assign, query)),
    ("inner names", |query, with| ours(inner_names::resolve(query, &|of| with.columns(of)))),
    ("whole rows", |query, with| ours(listed_rows::list(query, &|of| with.columns(of)))),
    ("hidden WITH names", |query, _| done(hidden_names::rename, query)),
    ("order of WITH", |query, _| ours(recursive_queries::sort(query))),
    ("limit of WITH", |query, _| with_queries::check(query)),
    ("SEARCH and CYCLE", |query, with| search_cycle::translate(query, with.plan_part)),
    ("WITH TIES", |query, _| ours(with_ties::translate(query))),
    ("DISTINCT ON", |query, _| ours(distinct_on::translate(query))),
    ("sorted sets", |query, _| done(sorted_sets::translate, query)),
    ("window frames", |query, _| ours(frame_markers::translate(query))),
    ("hypothetical sets", |query, _| ours(hypothetical::translate(query))),
    ("HAVING", |query, _| done(having::translate, query)),
    ("grouping sets", |query, _| ours(group_by::expand(query))),
    ("limit of grouping sets", |query, _| grouping_sets::check(query)),
    ("numbers in GROUP BY", |query, _| ours(group_by::replace_numbers(query))),
    ("repeated WITH queries", |query, _| repeated_queries::check(query)),
    ("form of recursion", |query, with| match with.is_recursive {
        true => ours(recursive_queries::check(query)),
        false => Ok(()),
    }),
    ("calls", |query, _| ours(calls::check(query))),
    ("idioms", |query, _| ours(idioms::translate(query))),
    ("set-returning functions", |query, with| {
        ours(set_functions::translate(query, &|name| with.names.get_function_meta(name).is_some()))
    }),
    ("aliases beside UNNEST", |query, _| done(unnest_aliases::rename, query)),
    ("literals in recursion", |query, _| done(recursion::type_literals, query)),
    ("outer names", |query, _| ours(outer_names::qualify(query))),
    ("columns in CASE", |query, _| done(case_columns::mark, query)),
    ("types in VALUES", |query, with| ours(value_lists::type_cells(query, with.plan_of))),
    ("USING", |query, with| {
        let plan_of = |part| (with.plan_of)(part).map_err(|error| failure(error, Phase::Planning));
        ours(using::rewrite(query, &|of| with.columns(of), &plan_of))
    }),
    ("repeated columns", |query, _| done(repeated_columns::move_to_from, query)),
    ("names of casts in UNNEST", |query, _| done(cast_names::assign_in_unnest, query)),
    ("names of constant keys", |query, _| done(cast_names::assign_to_constant_keys, query)),
    ("names of sorted values", |query, with| {
        let is_aggregate = |name: &str| with.names.get_aggregate_meta(name).is_some();
        if cast_names::sorts_by_cast_operand(query, &is_aggregate) {
            cast_names::assign(query, &is_aggregate);
        }
        if operand_names::may_sort_by_other(query, &is_aggregate) {
            operand_names::assign_to_parentheses(query);
        }
        Ok(())
    }),
];

/// These passes run for a query and for each of its views. They get true for WITH RECURSIVE.
#[rustfmt::skip]
pub const PLANNED: &[PlanPass<bool>] = &[
    ("depth of subqueries", |plan, _| expansion::check_subqueries(&plan).map(|()| plan)),
    ("outer aggregates", |plan, _| outer_aggregates::check(&plan).map(|()| plan)),
    ("empty select lists", |plan, _| empty_lists::remove(plan)),
    ("rows of outer joins", |plan, _| outer_rows::plan(plan)),
    ("types of recursion", |plan, is_recursive| match is_recursive {
        true => recursion::keep_types(plan),
        false => Ok(plan),
    }),
];

/// These passes run once, when the plan contains those of its views.
#[rustfmt::skip]
pub const LOGICAL: &[LogicalPass] = &[
    ("volatile subqueries", |plan, _| volatile::separate_subqueries(plan)),
    ("text search queries in FROM", |plan, _| text_search::inline_queries(plan)),
    ("filters before LATERAL", |plan, _| lateral_filters::plan(plan)),
    ("set operations with ALL", |plan, _| multisets::plan(plan)),
    ("LATERAL functions", |plan, _| lateral_functions::plan(plan)),
    ("sorts before expansion", |plan, _| expanded_rows::plan(plan)),
    ("hidden grouping id", |plan, _| grouping_id::hide(plan)),
    ("subqueries after LIMIT", |plan, with| with.for_joins(limited_rows::plan, plan)),
    ("subqueries as columns", |plan, with| with.for_joins(subquery_columns::plan, plan)),
    ("inherited order", |plan, _| inherited_order::plan(plan)),
    ("correlated subqueries", |plan, with| match with.subqueries {
        Some(subqueries) => correlated::plan(plan, subqueries),
        None => Ok(plan),
    }),
    ("computed LIMIT", |plan, _| row_counts::plan(plan)),
    ("operators and casts", |plan, with| rewrite::plan(plan, with.now, with.compile)),
    ("arguments of grouping", |plan, _| grouping_id::match_arguments(plan)),
    ("groups of JSON", |plan, _| json_groups::plan(plan)),
    ("limit of windows", |plan, _| guards::windows::limit_results(plan)),
    // It determines the final types of columns, because those of a UNION or CASE depend on all
    // branches. So `pg_typeof` comes after it.
    ("DataFusion's analyzer", |plan, with| with.analyze(plan)),
    ("implicit times", |plan, _| implicit_times::plan(plan)),
    ("pg_typeof", |plan, _| pg_typeof::plan(plan)),
    ("frames of windows", |plan, _| windows::replace::plan(plan)),
    ("terms of recursion", |plan, with| match with.is_recursive {
        true => recursion::align_types(plan),
        false => Ok(plan),
    }),
    ("shared volatile rows", |plan, _| shared_rows::plan(plan)),
    ("volatile calls after sorts", |plan, _| volatile::after_sorts(plan)),
    ("records as texts", |plan, _| records::plan(plan)),
];

/// These passes run on the optimized plan.
#[rustfmt::skip]
pub const OPTIMIZED: &[PlanPass<SessionState>] = &[
    ("keys of null-safe joins", |plan, state| null_safe_joins::add_keys(plan, state)),
    ("first rows", |plan, _| first_rows::plan(plan)),
    ("guards of failing operands", |plan, _| guard::plan(plan)),
    ("long lists", |plan, _| long_lists::plan(plan)),
];

/// Runs the passes over a plan.
pub fn run<C, F>(passes: &[(&str, F)], plan: LogicalPlan, with: &C) -> Result<LogicalPlan>
where
    F: Fn(LogicalPlan, &C) -> Result<LogicalPlan>,
{
    let mut passes = passes.iter();
    passes.try_fold(plan, |plan, (name, pass)| {
        pass(plan, with).map_err(|error| named(name, error))
    })
}

impl Logical<'_> {
    /// Runs a pass that only prepares the joins of subqueries.
    fn for_joins(
        &self,
        pass: fn(LogicalPlan) -> Result<LogicalPlan>,
        plan: LogicalPlan,
    ) -> Result<LogicalPlan> {
        match self.subqueries {
            Some(_) => pass(plan),
            None => Ok(plan),
        }
    }

    /// Runs DataFusion's analyzer. Its final check refuses the subqueries that it cannot join.
    fn analyze(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        let (analyzer, options) = (self.state.analyzer(), self.state.config_options());
        match self.subqueries {
            Some(_) => analyzer.execute_and_check(plan, options, |_, _| {}),
            None => {
                (analyzer.rules.iter()).try_fold(plan, |plan, rule| rule.analyze(plan, options))
            }
        }
    }
}

impl Syntax<'_> {
    /// Runs the passes over a syntax tree.
    pub fn run(&self, query: &mut Query) -> Result<()> {
        let mut passes = SYNTAX.iter();
        passes.try_for_each(|(name, pass)| pass(query, self).map_err(|error| named(name, error)))
    }

    fn columns(&self, table: &ObjectName) -> Result<Option<Vec<String>>, Failure> {
        match columns(table, self.names) {
            Err(error) if ends_statement(&error) => Err(failure(error, Phase::Planning)),
            // The planner looks for the table again, and reports the error.
            found => Ok(found.ok()),
        }
    }
}

/// Returns the names of the columns of a table or view.
pub fn columns(table: &ObjectName, names: &dyn ContextProvider) -> Result<Vec<String>> {
    let name = object_name_to_table_reference(table.clone(), true)?;
    let schema = names.get_table_source(name)?.schema();
    let fields = schema.fields().iter();
    Ok(fields.map(|field| field.name().clone()).collect())
}

/// Adds the name of a pass to the error about a bug in it.
fn named(pass: &str, error: DataFusionError) -> DataFusionError {
    match error {
        DataFusionError::Internal(bug) => DataFusionError::Internal(format!("{pass}: {bug}")),
        other => other,
    }
}

/// Converts the result of a pass that does not use DataFusion.
fn ours(result: Result<(), impl Into<Failure>>) -> Result<()> {
    result.map_err(|error| boxed(error.into()))
}

/// Runs a pass that cannot fail.
fn done(pass: fn(&mut Query), query: &mut Query) -> Result<()> {
    pass(query);
    Ok(())
}
