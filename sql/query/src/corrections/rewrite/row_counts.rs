//! Implements LIMIT and OFFSET that are not constants, such as subqueries. DataFusion needs their
//! values before the query runs, so the rows are numbered and filtered instead.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, BooleanArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Int64Type};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, Result, ScalarValue, exec_err, internal_err, not_impl_err};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Limit, LogicalPlan, LogicalPlanBuilder, Volatility, cast, create_udf, lit,
    scalar_subquery,
};

use crate::plan_visitors::{subquery_of, transform_plan};

const NUMBER: &str = "?row number";
/// The name of the function in the condition of [`is_returned`].
const WITHIN_LIMIT: &str = "within_limit";

/// Replaces all such clauses in a plan and its subqueries.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let replaced = transform_plan(plan, |node| match &node {
        LogicalPlan::Limit(limit) if varies(limit)? => {
            let columns = limit.input.schema().columns().into_iter().map(Expr::from);
            let rows = LogicalPlanBuilder::from(Arc::clone(&limit.input))
                .window([row_number().alias(NUMBER)])?
                .filter(is_returned(Column::from_name(NUMBER).into(), limit)?)?
                .project(columns)?;
            rows.build().map(Transformed::yes)
        }
        _ => Ok(Transformed::no(node)),
    })?;
    Ok(replaced.data)
}

/// Returns true if a count has a subquery or calls a function such as `random()`.
fn varies(limit: &Limit) -> Result<bool> {
    for count in limit.skip.iter().chain(&limit.fetch) {
        let is_outer = count.contains_outer();
        if !is_outer
            && (count.is_volatile() || count.exists(|part| Ok(subquery_of(part).is_some()))?)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the condition that LIMIT and OFFSET keep the row with this number, which starts at 1.
///
/// # Errors
/// If LIMIT or OFFSET both calls a function such as `random()` and uses a column of an outer query.
pub fn is_returned(number: Expr, limit: &Limit) -> Result<Expr> {
    let mut args = vec![cast(number, ArrowType::Int64)];
    for count in [&limit.skip, &limit.fetch] {
        let count = match count.as_deref().cloned() {
            Some(count) if count.is_volatile() && count.contains_outer() => {
                return not_impl_err!("random() next to a column in LIMIT or OFFSET");
            }
            // A subquery is evaluated only once.
            Some(count) if count.is_volatile() => {
                let row = LogicalPlanBuilder::empty(true).project([count.alias("?count")])?;
                scalar_subquery(Arc::new(row.build()?))
            }
            Some(count) => count,
            None => lit(ScalarValue::Int64(None)),
        };
        args.push(cast(count, ArrowType::Int64));
    }
    let (types, call) = (vec![ArrowType::Int64; 3], Arc::new(within_limit));
    let function = create_udf(
        WITHIN_LIMIT,
        types,
        ArrowType::Boolean,
        Volatility::Immutable,
        call,
    );
    Ok(function.call(args))
}

/// Returns the name of the column with the numbers and the highest number that is kept, for a
/// condition of [`is_returned`] with a constant LIMIT.
pub fn last_returned(condition: &Expr) -> Option<(&str, usize)> {
    let Expr::ScalarFunction(call) = condition else {
        return None;
    };
    let (WITHIN_LIMIT, [number, skip, fetch]) = (call.func.name(), &call.args[..]) else {
        return None;
    };
    let (ScalarValue::Int64(skip), ScalarValue::Int64(Some(fetch))) =
        (skip.as_literal()?, fetch.as_literal()?)
    else {
        return None;
    };
    let [skip, fetch] = [skip.unwrap_or(0), *fetch].map(usize::try_from);
    let column = number.column_refs().into_iter().next()?;
    Some((&column.name, skip.ok()?.checked_add(fetch.ok()?)?))
}

fn within_limit(args: &[ColumnarValue]) -> Result<ColumnarValue> {
    let arrays = ColumnarValue::values_to_arrays(args)?;
    let [numbers, offsets, limits] = arrays.as_slice() else {
        return internal_err!("within_limit takes exactly three arguments");
    };
    let [numbers, offsets, limits] =
        [numbers, offsets, limits].map(AsArray::as_primitive::<Int64Type>);
    let rows = numbers.values().iter().zip(offsets).zip(limits);
    let kept = rows.map(|((number, offset), limit)| {
        match (offset.unwrap_or(0), limit.unwrap_or(i64::MAX)) {
            (..0, _) => exec_err!("OFFSET must not be negative"),
            (_, ..0) => exec_err!("LIMIT must not be negative"),
            (offset, limit) => Ok(Some((1..=limit).contains(&(number - offset)))),
        }
    });
    Ok(ColumnarValue::Array(Arc::new(
        kept.collect::<Result<BooleanArray>>()?,
    )))
}
