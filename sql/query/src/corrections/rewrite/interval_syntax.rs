//! Plans operators and functions of intervals, and gives string literals the type of the operand
//! next to them if DataFusion would refuse them.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions::datetime;
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres;
use sql_functions::values::convert;
use sql_functions::values::interval::is_interval as is_interval_type;
use sqlparser::ast::BinaryOperator;
use types::value::DataType;

use super::arrays;
use super::comparable::{self, is_text_literal};
use super::conversion::to_type;
use super::interval_keys::{self, is_interval};
use super::operands::{self, Operand};
use super::operators::operator;
use super::operators::{self, is_comparison};

/// An extension of DataFusion's planner for three kinds of expressions: intervals that are
/// multiplied, divided or compared with string literals, differences of times, and functions that
/// return one of their arguments. DataFusion cannot determine the type of the result, or would
/// compare the months of intervals before their days.
#[derive(Debug)]
pub struct IntervalSyntax;

impl ExprPlanner for IntervalSyntax {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        type_null(&mut expr, schema);
        let of_interval = is_interval(&expr.left, schema) || is_interval(&expr.right, schema);
        let of_literal = is_text_literal(&expr.left) || is_text_literal(&expr.right);
        if of_interval && matches!(expr.op, BinaryOperator::Multiply | BinaryOperator::Divide) {
            type_factor(&mut expr.left);
            type_factor(&mut expr.right);
        }
        if let Some(op) = operator(&expr.op) {
            if is_comparison(op) {
                arrays::compare_as_numerics(&mut expr, schema)?;
            }
            type_literal(&mut expr, op, schema)?;
        }
        let op = match operator(&expr.op) {
            Some(op) if is_comparison(op) && of_interval && of_literal => {
                let left = Box::new(interval_keys::key(expr.left)?);
                let right = Box::new(interval_keys::key(expr.right)?);
                let compared = Expr::BinaryExpr(BinaryExpr { left, op, right });
                return Ok(PlannerResult::Planned(compared));
            }
            Some(op @ (Operator::Multiply | Operator::Divide)) if of_interval => op,
            Some(Operator::Minus)
                if of_literal
                    && [&expr.left, &expr.right]
                        .iter()
                        .any(|of| is_temporal(of, schema)) =>
            {
                Operator::Minus
            }
            Some(op @ (Operator::Plus | Operator::Minus)) if has_other_sum(&expr, schema) => op,
            _ => return Ok(PlannerResult::Original(expr)),
        };
        Ok(
            match operators::calculate(&expr.left, op, &expr.right, schema)? {
                Some(calculated) => PlannerResult::Planned(calculated),
                None => PlannerResult::Original(expr),
            },
        )
    }

    fn plan_scalar(
        &self,
        expr: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let call = ScalarFunction::new_udf(expr.func, expr.args);
        if let Some(compared) = interval_keys::compared(&call, schema)? {
            return Ok(PlannerResult::Planned(compared));
        }
        let ScalarFunction { func, mut args } = call;
        let needs_type = |args: &[Expr]| {
            args.iter().any(|arg| is_interval(arg, schema)) || has_mixed_times(args, schema)
        };
        if func.name() == "coalesce" && needs_type(&args) {
            args = comparable::of_one_type("COALESCE", args, schema)?;
        }
        if matches!(func.name(), "age" | postgres::SERIES) {
            type_times(func.name(), &mut args, schema);
        }
        if let ("ulid_at", [time]) = (func.name(), args.as_mut_slice())
            && (is_text_literal(time) || is_temporal(time, schema))
        {
            *time = cast(std::mem::take(time), DataType::DateTime);
        }
        if func.name() == "date_bin" {
            type_bins(&mut args, schema);
        }
        Ok(PlannerResult::Original(RawScalarExpr { func, args }))
    }

    /// Plans EXTRACT with our function, so that its type is known from the start.
    fn plan_extract(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        let function = postgres::replace(datetime::date_part());
        let call = ScalarFunction::new_udf(function, args);
        Ok(PlannerResult::Planned(Expr::ScalarFunction(call)))
    }
}

/// Returns true if there is a string literal next to times of different types. DataFusion finds no
/// common type for them.
fn has_mixed_times(args: &[Expr], schema: &DFSchema) -> bool {
    if !args.iter().any(is_text_literal) {
        return false;
    }
    let types = args.iter().filter_map(|arg| arg.get_type(schema).ok());
    let mut times = types.filter(ArrowType::is_temporal);
    times
        .next()
        .is_some_and(|first| times.any(|of| of != first))
}

/// Gives string literals among the two times of `age` or `generate_series` the type of the other
/// time, if this is a timestamp, and otherwise a time zone. DataFusion would read them in UTC.
fn type_times(name: &str, args: &mut [Expr], schema: &DFSchema) {
    let types = args.iter().filter_map(|arg| arg.get_type(schema).ok());
    let types: Vec<ArrowType> = types.collect();
    if name != "age" && !types.iter().any(ArrowType::is_temporal) {
        return;
    }
    let time = comparable::common_time(&types).unwrap_or(DataType::DateTime);
    for arg in args.iter_mut().take(2).filter(|arg| is_text_literal(arg)) {
        *arg = cast(std::mem::take(arg), time);
    }
}

/// Converts both times of `date_bin` to one type, and a literal before them to an interval.
fn type_bins(args: &mut [Expr], schema: &DFSchema) {
    let types = args
        .iter()
        .map(|arg| arg.get_type(schema).unwrap_or(ArrowType::Null));
    let types: Vec<ArrowType> = types.collect();
    let time = comparable::common_time(&types).unwrap_or(DataType::DateTime);
    for (at, (arg, given)) in args.iter_mut().zip(&types).enumerate() {
        let to = if at == 0 { DataType::Interval } else { time };
        let is_time = at > 0 && matches!(given, ArrowType::Timestamp(..) | ArrowType::Date32);
        if is_time || given.is_null() || is_text_literal(arg) {
            *arg = cast(std::mem::take(arg), to);
        }
    }
}

fn cast(value: Expr, to: DataType) -> Expr {
    let to = Arc::new(convert::field("", to, true));
    Expr::Cast(Cast::new_from_field(Box::new(value), to))
}

/// Gives a NULL in arithmetic with a time or an interval the type that PostgreSQL chooses, as for a
/// string literal.
fn type_null(expr: &mut RawBinaryExpr, schema: &DFSchema) {
    use DataType::{Date, DateTime, Double, Interval, Time, Timestamp};
    let ((null @ Expr::Literal(ScalarValue::Null, _), other)
    | (other, null @ Expr::Literal(ScalarValue::Null, _))) = (&mut expr.left, &mut expr.right)
    else {
        return;
    };
    let Ok(other) = other.field(schema) else {
        return;
    };
    let to = match (&expr.op, convert::data_type(&other)) {
        (BinaryOperator::Plus, DateTime | Interval | Time | Timestamp) => Interval,
        (BinaryOperator::Minus, same @ (Date | DateTime | Interval | Time | Timestamp)) => same,
        (BinaryOperator::Multiply | BinaryOperator::Divide, Interval) => Double,
        _ => return,
    };
    *null = cast(std::mem::take(null), to);
}

/// Gives the parameter in `interval * $1` or `interval / $1` the type DOUBLE. The planner would
/// treat it as another interval.
fn type_factor(operand: &mut Expr) {
    if let Expr::Placeholder(parameter) = operand
        && parameter.field.is_none()
    {
        let field = convert::field("", DataType::Double, true);
        parameter.field = Some(Arc::new(field));
    }
}

/// Gives a string literal the type of the other operand, if the operator takes two values of this
/// type: `'yes' = true`, `date - '2024-01-01'`, `interval + '1 day'`. A literal that is added to a
/// time or a timestamp becomes an interval. A literal that multiplies or divides an interval
/// becomes a DOUBLE.
///
/// # Errors
/// `TYPE_MISMATCH` if the literal is not a value of the type.
fn type_literal(expr: &mut RawBinaryExpr, op: Operator, schema: &DFSchema) -> Result<()> {
    let (literal, other) = match (is_text_literal(&expr.left), is_text_literal(&expr.right)) {
        (true, false) => (&mut expr.left, &expr.right),
        (false, true) => (&mut expr.right, &expr.left),
        _ => return Ok(()),
    };
    let other = Operand::of(other, schema);
    let operand = match (other.arrow(), op) {
        (Some(ArrowType::Time64(_) | ArrowType::Timestamp(..)), Operator::Plus) => {
            Some(DataType::Interval)
        }
        (Some(of), Operator::Multiply | Operator::Divide) if is_interval_type(of) => {
            Some(DataType::Double)
        }
        _ => None,
    };
    if let Some(data_type) = operand {
        *literal = to_type(std::mem::take(literal), data_type);
        return Ok(());
    }
    let is_of_pair = match other.arrow() {
        Some(ArrowType::Boolean | ArrowType::List(_)) => is_comparison(op),
        Some(ArrowType::Date32 | ArrowType::Time64(_)) => op == Operator::Minus,
        Some(of) if is_interval_type(of) => matches!(op, Operator::Plus | Operator::Minus),
        _ => false,
    };
    if is_of_pair {
        *literal = operands::match_type(std::mem::take(literal), &other)?;
    }
    Ok(())
}

/// Returns true if DataFusion cannot add the operands, or if its result type differs from
/// PostgreSQL's: for a timestamp and a TIME, and for a DATE and an interval.
fn has_other_sum(expr: &RawBinaryExpr, schema: &DFSchema) -> bool {
    // Check the right operand first, because the left one is large in a long chain of operators.
    let Ok(right) = expr.right.get_type(schema) else {
        return false;
    };
    let is_left = |is_wanted: fn(&ArrowType) -> bool| {
        let left = expr.left.get_type(schema);
        left.is_ok_and(|left| is_wanted(&left))
    };
    match right {
        ArrowType::Time64(_) => is_left(|of| matches!(of, ArrowType::Timestamp(..))),
        ArrowType::Timestamp(..) => is_left(|of| matches!(of, ArrowType::Time64(_))),
        ArrowType::Date32 => is_left(is_interval_type),
        of if is_interval_type(&of) => is_left(|of| *of == ArrowType::Date32),
        _ => false,
    }
}

fn is_temporal(expr: &Expr, schema: &DFSchema) -> bool {
    let of = expr.get_type(schema);
    of.is_ok_and(|of| {
        matches!(
            of,
            ArrowType::Timestamp(..) | ArrowType::Date32 | ArrowType::Time64(_)
        )
    })
}
