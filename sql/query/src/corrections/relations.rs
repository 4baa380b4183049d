//! Creates DataFusion's plan for a query, after rewriting syntax that DataFusion would refuse or
//! evaluate incorrectly.

use datafusion::common::Result;
use datafusion::execution::context::SQLOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::planner::ContextProvider;
use datafusion::sql::planner::{ParserOptions, SqlToRel};
use sql_catalog::work;
use sql_functions::postgres::external;
use sqlparser::ast;

use super::failure::ends_statement;
use super::grouped_keys::{self, KeyContext};
use super::messages::{is_duplicate_name, is_ungrouped};
use super::syntax::row_fields::{self, FieldNames};
use super::syntax::{calls, cast_names, copies, filled_rows, operand_names, result_names};
use crate::guards::{recursion, tables};
use crate::passes::{self, Syntax};

/// Gives the result columns of a query their names, and returns the result of `plan` for it. Plain
/// columns keep their tables, unless the planner then finds their names ambiguous.
pub fn with_result_names<T>(
    query: &ast::Query,
    plan: impl Fn(&ast::Query) -> Result<T>,
) -> Result<T> {
    let mut named = query.clone();
    result_names::assign(&mut named, false).map_err(external)?;
    match plan(&named) {
        Err(error) if is_duplicate_name(&error) => {
            result_names::assign(&mut named, true).map_err(external)?;
            plan(&named)
        }
        planned => planned,
    }
}

/// Returns DataFusion's plan for a query. The plan contains the queries of views instead of their
/// names. Its expressions do not behave as in PostgreSQL until it has taken [`passes::LOGICAL`].
pub fn plan(mut bound: ast::Query, context: &impl KeyContext) -> Result<LogicalPlan> {
    if !row_fields::is_used(&bound) {
        return plan_expanded(bound, context);
    }
    tables::check(&bound)?;
    calls::check(&bound).map_err(external)?;
    filled_rows::add_casts(&mut bound, &|query| match plan_expanded(query, context) {
        Err(error) if ends_statement(&error) => Err(error),
        planned => Ok(planned.ok()),
    })?;
    let mut known = row_fields::Known::new();
    // Only the planner knows the type of a value. Each attempt that fails finds one more.
    loop {
        work::step(copies::count_parts(&bound)).map_err(external)?;
        let mut expanded = bound.clone();
        row_fields::expand(&mut expanded, &known).map_err(external)?;
        let planned = plan_expanded(expanded, context);
        match planned.as_ref().err().and_then(row_fields::names_in) {
            Some(FieldNames(number, names)) if !known.contains_key(&number) => {
                known.insert(number, names);
            }
            _ => return planned,
        }
    }
}

/// Same as [`plan`], after [`row_fields::expand`].
fn plan_expanded(mut bound: ast::Query, context: &impl KeyContext) -> Result<LogicalPlan> {
    let planner = sql_planner(context);
    let plan_of =
        |query: ast::Query| planner.sql_statement_to_plan(ast::Statement::Query(Box::new(query)));
    let is_recursive = recursion::is_used(&bound);
    let syntax = Syntax {
        names: context,
        plan_of: &plan_of,
        plan_part: &|part| plan_expanded(part, context),
        is_recursive,
    };
    syntax.run(&mut bound)?;
    // These corrections depend on types, or on the names that DataFusion gives to expressions. The
    // scope has neither, so they follow DataFusion's error.
    let attempt = |query: &ast::Query| match plan_of(query.clone()) {
        Err(error) if is_ungrouped(&error) => grouped_keys::plan(query.clone(), context, &plan_of),
        planned => planned,
    };
    let mut planned = attempt(&bound);
    let is_duplicate = |planned: &Result<_>| planned.as_ref().is_err_and(is_duplicate_name);
    let is_aggregate = |name: &str| context.get_aggregate_meta(name).is_some();
    if is_duplicate(&planned) && cast_names::assign(&mut bound, &is_aggregate) {
        planned = attempt(&bound);
    }
    if is_duplicate(&planned) && operand_names::assign(&mut bound) {
        planned = match attempt(&bound) {
            // Keep the first error, which the caller can still solve by numbering result columns.
            Err(error) if !ends_statement(&error) => planned,
            second => second,
        };
    }
    for _ in 0..recursion::WIDENED_MAX {
        planned = match planned {
            Err(error) if is_recursive && recursion::widen(&mut bound, &error) => {
                // Planning again takes time, so stop if the statement was cancelled.
                work::step(1).map_err(external)?;
                attempt(&bound)
            }
            _ => break,
        };
    }
    let plan = planned?;
    reads_only().verify_plan(&plan)?;
    passes::run(passes::PLANNED, plan, &is_recursive)
}

/// Returns the options that allow only queries.
fn reads_only() -> SQLOptions {
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
}

/// Returns the planner for all SQL. It treats numbers with a decimal point as DECIMAL.
pub fn sql_planner<C: ContextProvider>(context: &C) -> SqlToRel<'_, C> {
    let options = ParserOptions::new().with_parse_float_as_decimal(true);
    SqlToRel::new_with_options(context, options)
}
