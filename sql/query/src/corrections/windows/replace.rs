//! Replaces the calls of window functions that DataFusion cannot evaluate: those with a marked
//! frame, aggregates that cannot remove values from a moving frame, and calls such as `lag(x, n)`
//! whose other arguments are not constants.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    Expr, LogicalPlan, Signature, Volatility, WindowFrame, WindowFrameBound, WindowFrameUnits,
    WindowFunctionDefinition, WindowUDF, lit,
};
use datafusion::physical_planner::is_window_frame_bound_valid;
use sql_functions::expr_types::ExprTypes;
use sql_functions::refuse;

use super::aggregates;
use super::frames::{Bound, Exclusion, Frame, Units};
use super::function::{Called, WholePartition};
use super::marker::MARKER;
use crate::guards::windows::unlimited;
use crate::plan_visitors::{subquery_of, transform_plan};

/// Replaces the calls in a plan whose expressions have their final types.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let replaced = transform_plan(plan, |node| {
        let LogicalPlan::Window(window) = &node else {
            return Ok(Transformed::no(node));
        };
        let schema = Arc::clone(window.input.schema());
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let replaced = expr.transform_up(|expr| replace(expr, &schema))?;
            Ok(replaced.update_data(|expr| name.restore(expr)))
        })
    })?;
    Ok(replaced.data)
}

fn replace(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(call) = &expr else {
        return Ok(Transformed::no(expr));
    };
    let is_marker =
        |key: &Expr| matches!(key, Expr::ScalarFunction(key) if key.func.name() == MARKER);
    let marked = call.params.partition_by.iter().position(is_marker);
    let has_own_frame = marked.is_some() || !is_window_frame_bound_valid(&call.params.window_frame);
    let called = called(call, has_own_frame, schema)?;
    if called.is_none() && !has_own_frame {
        return Ok(Transformed::no(expr));
    }
    let WindowFunction {
        mut fun,
        mut params,
    } = WindowFunction::clone(call);
    let marker = match marked.map(|at| params.partition_by.remove(at)) {
        Some(Expr::ScalarFunction(marker)) => Some(marker.args),
        _ => None,
    };
    if let Some(called) = called {
        if params.distinct || params.null_treatment.is_some() {
            return not_impl_err!("DISTINCT and IGNORE NULLS in window functions");
        }
        if params.filter.is_some() && !matches!(called, Called::Aggregate(_)) {
            return not_impl_err!("FILTER for window functions that are not aggregates");
        }
        let (frame, columns) = frame(&params, marker)?;
        let function = WholePartition {
            name: format!("partition_{}", fun.name()),
            called,
            arguments: params.args.len(),
            frame,
            result: expr.field(schema)?,
            signature: Signature::variadic_any(Volatility::Immutable),
        };
        let condition = params.filter.take().map_or(lit(true), |filter| *filter);
        params.args.push(condition);
        params.args.extend(columns);
        fun = WindowFunctionDefinition::WindowUDF(Arc::new(WindowUDF::new_from_impl(function)));
    }
    // The remaining functions of DataFusion, such as `rank`, ignore the frame.
    params.window_frame = WindowFrame::new(None);
    Ok(Transformed::yes(Expr::from(WindowFunction { fun, params })))
}

/// Returns the called function, or `None` if DataFusion can evaluate it.
fn called(call: &WindowFunction, has_own_frame: bool, schema: &DFSchema) -> Result<Option<Called>> {
    let WindowFunction { fun, params } = call;
    if let WindowFunctionDefinition::AggregateUDF(function) = fun {
        let function = unlimited(function);
        let fields = params.args.iter().map(|arg| arg.field(schema));
        let fields = fields.collect::<Result<Vec<_>>>()?;
        let slides = || {
            let call = aggregates::prepare(&function, &fields, &[]);
            call.is_ok_and(|call| call.create_sliding_accumulator().is_ok())
        };
        let is_supported = !has_own_frame && (params.window_frame.is_ever_expanding() || slides());
        return Ok((!is_supported).then_some(Called::Aggregate(function)));
    }
    let (called, number, least) = match (fun.name(), params.args.as_slice()) {
        ("first_value", _) => return Ok(has_own_frame.then_some(Called::FirstValue)),
        ("last_value", _) => return Ok(has_own_frame.then_some(Called::LastValue)),
        ("nth_value", [_, number]) => (Called::NthValue, number, 1),
        ("lag", [_, number, ..]) => (Called::Lag, number, i64::MIN),
        ("lead", [_, number, ..]) => (Called::Lead, number, i64::MIN),
        ("ntile", [number]) => (Called::Ntile, number, 1),
        _ => return Ok(None),
    };
    let of = number.get_type(schema)?;
    if !(of.is_integer() || of.is_null() || of.is_string()) {
        return refuse!(
            UndefinedFunction,
            "function {} does not exist for a number that is not an integer",
            fun.name()
        );
    }
    let varies = |part: &Expr| Ok(matches!(part, Expr::Column(_)) || subquery_of(part).is_some());
    if let Some(default) = params.args.get(2)
        && (default.is_volatile() || default.exists(varies)?)
    {
        return Ok(Some(called));
    }
    let is_supported = literal(number).is_some_and(|number| number >= least)
        && !(has_own_frame && called == Called::NthValue);
    Ok((!is_supported).then_some(called))
}

fn literal(number: &Expr) -> Option<i64> {
    match number {
        Expr::Literal(ScalarValue::Int16(number), _) => number.map(i64::from),
        Expr::Literal(ScalarValue::Int32(number), _) => number.map(i64::from),
        Expr::Literal(ScalarValue::Int64(number), _) => *number,
        Expr::Cast(cast) => literal(&cast.expr),
        _ => None,
    }
}

/// Returns the frame of a call, and the columns with which its rows are found. `marker` has the
/// arguments of the marker.
fn frame(params: &WindowFunctionParams, marker: Option<Vec<Expr>>) -> Result<(Frame, Vec<Expr>)> {
    let given = &params.window_frame;
    let ((start, of_start), (end, of_end)) = (bound(&given.start_bound), bound(&given.end_bound));
    let mut units = match given.units {
        WindowFrameUnits::Rows => Units::Rows,
        // Without an offset, RANGE is the same as GROUPS.
        WindowFrameUnits::Range | WindowFrameUnits::Groups => Units::Groups,
    };
    let mut exclusion = Exclusion::NoOthers;
    let mut columns = vec![of_start, of_end];
    if let Some(marker) = marker {
        let [_, Expr::Literal(words, _), others @ ..] = marker.as_slice() else {
            return internal_err!("the marker of a frame has no exclusion");
        };
        exclusion = match words.try_as_str().flatten() {
            Some("CURRENT ROW") => Exclusion::CurrentRow,
            Some("GROUP") => Exclusion::Group,
            Some("TIES") => Exclusion::Ties,
            _ => Exclusion::NoOthers,
        };
        columns = others.to_vec();
    }
    match (columns.len(), params.order_by.first()) {
        (3, Some(by)) => units = Units::Range(SortOptions::new(!by.asc, by.nulls_first)),
        _ => columns.push(lit(ScalarValue::Null)),
    }
    if units != Units::Rows || matches!(exclusion, Exclusion::Group | Exclusion::Ties) {
        columns.extend(params.order_by.iter().map(|by| by.expr.clone()));
    }
    if columns.iter().any(Expr::is_volatile) {
        return not_impl_err!(
            "functions such as random() in the frame or order of this window; call them in a \
             subquery"
        );
    }
    Ok((
        Frame {
            units,
            start,
            end,
            exclusion,
        },
        columns,
    ))
}

/// Returns a bound and its offset.
fn bound(given: &WindowFrameBound) -> (Bound, Expr) {
    match given {
        _ if given.is_unbounded() => (Bound::Unbounded, lit(ScalarValue::Null)),
        WindowFrameBound::CurrentRow => (Bound::CurrentRow, lit(ScalarValue::Null)),
        WindowFrameBound::Preceding(offset) => (Bound::Preceding, lit(offset.clone())),
        WindowFrameBound::Following(offset) => (Bound::Following, lit(offset.clone())),
    }
}
