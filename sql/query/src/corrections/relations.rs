//! Creates DataFusion's plan for a query, after rewriting syntax that DataFusion would refuse or
//! evaluate incorrectly.

use std::cell::RefCell;

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::context::SQLOptions;
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::planner::ContextProvider;
use datafusion::sql::planner::{ParserOptions, SqlToRel, object_name_to_table_reference};
use sql_catalog::work;
use sqlparser::ast;

use super::failure::ends_statement;
use super::grouped_keys::{self, KeyContext};
use super::rewrite::{outer_aggregates, outer_rows};
use super::syntax::row_fields::{self, FieldNames};
use super::syntax::{
    calls, case_columns, cast_names, copies, distinct_on, empty_lists, filled_rows, frame_markers,
    group_by, having, hidden_names, hypothetical, idioms, listed_rows, operand_names, outer_names,
    recursive_queries, repeated_columns, result_names, scopes, search_cycle, set_functions,
    sorted_sets, table_names, using, value_lists, whole_rows, with_ties,
};
use crate::limits::{expansion, grouping_sets, recursion, repeated_queries, tables, with_queries};

/// Returns DataFusion's plan for a query. The plan contains the queries of views instead of their
/// names. Its expressions do not behave as in PostgreSQL until the module `rewrite` has changed
/// them.
pub fn plan(mut bound: ast::Query, context: &impl KeyContext) -> Result<LogicalPlan> {
    tables::check(&bound)?;
    scopes::resolve(&mut bound, &|name| match columns(name, context) {
        Err(error) if ends_statement(&error) => Err(error),
        // The planner looks for the table again, and reports the error.
        found => Ok(found.ok()),
    })?;
    if !row_fields::is_used(&bound) {
        return plan_expanded(bound, context);
    }
    calls::check(&bound).map_err(refused)?;
    filled_rows::add_casts(&mut bound, &|query| match plan_listed(query, context) {
        Err(error) if ends_statement(&error) => Err(error),
        planned => Ok(planned.ok()),
    })?;
    let mut known = row_fields::Known::new();
    // Each attempt that fails finds the fields of one more value.
    loop {
        work::step(copies::count_parts(&bound)).map_err(refused)?;
        let mut expanded = bound.clone();
        row_fields::expand(&mut expanded, &known).map_err(refused)?;
        let planned = plan_expanded(expanded, context);
        match planned.as_ref().err().and_then(row_fields::names_in) {
            Some(FieldNames(number, names)) if !known.contains_key(&number) => {
                known.insert(number, names);
            }
            _ => return planned,
        }
    }
}

/// Returns the names of the columns of a table or view.
pub fn columns(name: &ast::ObjectName, context: &impl ContextProvider) -> Result<Vec<String>> {
    let name = object_name_to_table_reference(name.clone(), true)?;
    let schema = context.get_table_source(name)?.schema();
    let fields = schema.fields().iter();
    Ok(fields.map(|field| field.name().clone()).collect())
}

/// Same as [`plan`], after [`row_fields::expand`].
fn plan_expanded(mut bound: ast::Query, context: &impl KeyContext) -> Result<LogicalPlan> {
    // A part of the query may be invalid on its own, because it uses columns of an outer query.
    let ending = RefCell::new(None);
    let columns = |query: ast::Query| {
        let plan = match plan_listed(query, context) {
            Ok(plan) => plan,
            Err(error) if ends_statement(&error) => {
                ending.borrow_mut().get_or_insert(error);
                return None;
            }
            Err(_) => return None,
        };
        let fields = plan.schema().fields().iter();
        Some(
            fields
                .map(|field| field.name().clone())
                .collect::<Vec<String>>(),
        )
    };
    let uses = listed_rows::Uses::of(&bound);
    let second = uses.has_plain_rows().then(|| bound.clone());
    let list = |query: &mut ast::Query, has_plain_rows| {
        let listed = uses.list(query, &columns, has_plain_rows).map_err(refused);
        ending.take().map_or(listed, Err)
    };
    list(&mut bound, false)?;
    match (plan_listed(bound, context), second) {
        // A name that is not a column may stand for the whole row of a table in an outer query.
        (Err(error), Some(mut bound)) if whole_rows::is_missing(&error) => {
            list(&mut bound, true)?;
            plan_listed(bound, context)
        }
        (planned, _) => planned,
    }
}

fn refused(error: types::Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Does the same as [`plan`], after [`listed_rows`] has rewritten the query.
fn plan_listed(mut bound: ast::Query, context: &impl KeyContext) -> Result<LogicalPlan> {
    translate_clauses(&mut bound, context)?;
    let is_recursive = recursion::is_used(&bound);
    if is_recursive {
        recursive_queries::check(&mut bound).map_err(refused)?;
    }
    calls::check(&bound).map_err(refused)?;
    table_names::check(&bound).map_err(refused)?;
    idioms::translate(&mut bound).map_err(refused)?;
    let is_scalar = |name: &str| context.get_function_meta(name).is_some();
    let plain_rows = set_functions::translate(&mut bound, &is_scalar)?;
    if is_recursive {
        recursion::type_literals(&mut bound);
    }
    outer_names::qualify(&mut bound);
    case_columns::mark(&mut bound);
    let planner = sql_planner(context);
    let plan_of =
        |query: ast::Query| planner.sql_statement_to_plan(ast::Statement::Query(Box::new(query)));
    value_lists::type_cells(&mut bound, &plan_of).map_err(refused)?;
    using::rewrite(&mut bound, &plan_of)?;
    repeated_columns::move_to_from(&mut bound);
    cast_names::assign_in_unnest(&mut bound);
    cast_names::assign_to_constant_keys(&mut bound);
    let is_aggregate = |name: &str| context.get_aggregate_meta(name).is_some();
    if cast_names::sorts_by_cast_operand(&bound, &is_aggregate) {
        cast_names::assign(&mut bound, &is_aggregate);
    }
    if operand_names::may_sort_by_other(&bound, &is_aggregate) {
        operand_names::assign_to_parentheses(&mut bound);
    }
    let attempt = |query: &ast::Query| match plan_of(query.clone()) {
        Err(error) if grouped_keys::may_help(&error) => {
            grouped_keys::plan(query.clone(), context, &plan_of)
        }
        planned => planned,
    };
    let planned = match attempt(&bound) {
        Err(error) if set_functions::name_columns(&mut bound, &plain_rows, &error) => {
            attempt(&bound)
        }
        planned => planned,
    };
    let mut planned = match planned {
        Err(error) if whole_rows::replace_names(&mut bound, &error) => attempt(&bound),
        planned => planned,
    };
    let is_duplicate =
        |planned: &Result<_>| planned.as_ref().is_err_and(result_names::is_duplicate_name);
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
                work::step(1).map_err(refused)?;
                attempt(&bound)
            }
            _ => break,
        };
    }
    let plan = planned?;
    reads_only().verify_plan(&plan)?;
    expansion::check_subqueries(&plan)?;
    outer_aggregates::check(&plan)?;
    let plan = outer_rows::plan(empty_lists::remove(plan)?)?;
    match is_recursive {
        true => recursion::keep_types(plan),
        false => Ok(plan),
    }
}

/// Returns the options that allow only queries.
fn reads_only() -> SQLOptions {
    SQLOptions::new()
        .with_allow_ddl(false)
        .with_allow_dml(false)
        .with_allow_statements(false)
}

/// Checks the size of a query, and rewrites the clauses that DataFusion does not support.
fn translate_clauses(bound: &mut ast::Query, context: &impl KeyContext) -> Result<()> {
    tables::check(bound)?;
    hidden_names::rename(bound);
    recursive_queries::sort(bound).map_err(refused)?;
    with_queries::check(bound)?;
    search_cycle::translate(bound, &|term| plan_listed(term, context))?;
    with_ties::translate(bound).map_err(refused)?;
    distinct_on::translate(bound).map_err(refused)?;
    sorted_sets::translate(bound);
    frame_markers::translate(bound).map_err(refused)?;
    hypothetical::translate(bound).map_err(refused)?;
    having::translate(bound);
    group_by::expand(bound).map_err(refused)?;
    grouping_sets::check(bound)?;
    group_by::replace_numbers(bound).map_err(refused)?;
    repeated_queries::check(bound)?;
    Ok(())
}

/// Returns the planner for all SQL. It treats numbers with a decimal point as DECIMAL.
pub fn sql_planner<C: ContextProvider>(context: &C) -> SqlToRel<'_, C> {
    let options = ParserOptions::new().with_parse_float_as_decimal(true);
    SqlToRel::new_with_options(context, options)
}
