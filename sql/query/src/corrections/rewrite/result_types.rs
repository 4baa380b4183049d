//! Converts the results of aggregate and window functions to the types that they have in
//! PostgreSQL. For example, DataFusion returns an unsigned integer for `row_number()`, and a DOUBLE
//! for the sum of REALs.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{AggregateFunction, Alias, Cast, WindowFunction};
use datafusion::logical_expr::{
    Expr, LogicalPlan, Operator, Projection, WindowFunctionDefinition, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::checked_float;

use super::{grouping_id, joined_bytes};

/// Returns `node` with a projection that converts the results of its functions, if necessary.
pub fn plan(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let (functions, input) = match &node {
        LogicalPlan::Aggregate(aggregate) => (&aggregate.aggr_expr, &aggregate.input),
        LogicalPlan::Window(window) => (&window.window_expr, &window.input),
        _ => return Ok(Transformed::no(node)),
    };
    let schema = node.schema();
    // The functions are the last columns.
    let first = schema.fields().len().saturating_sub(functions.len());
    let mut is_changed = false;
    let columns: Result<Vec<Expr>> = schema
        .iter()
        .enumerate()
        .map(|(at, (qualifier, field))| {
            let column = Expr::Column(Column::from((qualifier, field)));
            let function = at.checked_sub(first).and_then(|at| functions.get(at));
            if function.is_some_and(joined_bytes::is_encoded) {
                is_changed = true;
                let bytes = joined_bytes::decoded(column)?;
                return Ok(bytes.alias_qualified(qualifier.cloned(), field.name()));
            }
            let is_sum_or_avg =
                field.data_type().is_floating() && function.is_some_and(is_sum_or_avg);
            // The sum of both infinities is a NaN with a sign, which the multiplication removes.
            let column = match is_sum_or_avg {
                true => checked_float(column, Operator::Multiply, lit(1_f32)),
                false => column,
            };
            let wanted = match function {
                Some(function) if is_sum_of_reals(function, input.schema()) => ArrowType::Float32,
                Some(function) if is_ntile(function) => ArrowType::Int32,
                Some(_) if field.data_type().is_unsigned_integer() => ArrowType::Int64,
                _ if is_sum_or_avg => field.data_type().clone(),
                _ => return Ok(column),
            };
            is_changed = true;
            let converted = Expr::Cast(Cast::new(Box::new(column), wanted));
            Ok(converted.alias_qualified(qualifier.cloned(), field.name()))
        })
        .collect();
    if !is_changed {
        return Ok(Transformed::no(node));
    }
    let mut columns = columns?;
    grouping_id::remove_column(&mut columns, functions);
    let plan = Projection::try_new(columns, Arc::new(node))?;
    Ok(Transformed::yes(LogicalPlan::Projection(plan)))
}

/// Casts the result of a function to INT if it is unsigned, like the length of an array. Does the
/// same with the elements of an array.
pub fn signed(call: Expr, schema: &DFSchema) -> Expr {
    let wanted = match call.get_type(schema) {
        Ok(of) if of.is_unsigned_integer() => ArrowType::Int32,
        Ok(ArrowType::List(item)) if item.data_type().is_unsigned_integer() => {
            ArrowType::List(Arc::new(Field::new_list_field(ArrowType::Int32, true)))
        }
        _ => return call,
    };
    Expr::Cast(Cast::new(Box::new(call), wanted))
}

/// Returns true for a call of `sum` or `avg`.
fn is_sum_or_avg(function: &Expr) -> bool {
    let name = match function {
        Expr::Alias(Alias { expr, .. }) => return is_sum_or_avg(expr),
        Expr::AggregateFunction(call) => call.func.name(),
        Expr::WindowFunction(window) => window.fun.name(),
        _ => return false,
    };
    matches!(name, "sum" | "avg")
}

fn is_ntile(function: &Expr) -> bool {
    match function {
        Expr::Alias(Alias { expr, .. }) => is_ntile(expr),
        Expr::WindowFunction(window) => window.fun.name() == "ntile",
        _ => false,
    }
}

fn is_sum_of_reals(function: &Expr, schema: &DFSchema) -> bool {
    let (name, args) = match function {
        Expr::Alias(Alias { expr, .. }) => return is_sum_of_reals(expr, schema),
        Expr::AggregateFunction(AggregateFunction { func, params }) => (func.name(), &params.args),
        Expr::WindowFunction(window) => {
            let WindowFunction { fun, params } = window.as_ref();
            let WindowFunctionDefinition::AggregateUDF(func) = fun else {
                return false;
            };
            (func.name(), &params.args)
        }
        _ => return false,
    };
    let is_real = |arg: &Expr| matches!(arg.get_type(schema), Ok(ArrowType::Float32));
    name == "sum" && args.first().is_some_and(is_real)
}
