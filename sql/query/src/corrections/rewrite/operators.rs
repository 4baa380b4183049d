//! Arithmetic operators for types where the results of DataFusion's operators differ from
//! PostgreSQL's.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::difference;
use sql_functions::postgres::{checked_float, function, midnight, shifted, type_name};
use sql_functions::refuse;
use sql_functions::values::interval::is_interval;
use sql_functions::values::{convert, numerics};
use sqlparser::ast::BinaryOperator;
use types::value::DataType;

use super::comparable::{common_time, is_text_literal};
use super::conversion;
use super::operands::as_time;

/// Returns DataFusion's operator for an arithmetic operator or a comparison in the syntax tree.
pub(super) fn operator(op: &BinaryOperator) -> Option<Operator> {
    Some(match op {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        BinaryOperator::Multiply => Operator::Multiply,
        BinaryOperator::Divide => Operator::Divide,
        BinaryOperator::Modulo => Operator::Modulo,
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        BinaryOperator::Spaceship => Operator::IsNotDistinctFrom,
        _ => return None,
    })
}

/// Returns an expression for `left op right`, or None if DataFusion's operator is correct.
///
/// # Errors
/// Returns PostgreSQL's error if there is no such operator for the types of the operands.
pub fn calculate(
    left: &Expr,
    op: Operator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    let (Ok(left_field), Ok(right_field)) = (left.field(schema), right.field(schema)) else {
        // The planner reports what is wrong with the operand.
        return Ok(None);
    };
    let (a, b) = (left_field.data_type(), right_field.data_type());
    if op == Operator::StringConcat {
        // The caller converts both operands to text.
        return Ok(None);
    }
    let both = || (left.clone(), right.clone());
    if is_temporal(a) || is_temporal(b) {
        return temporal((left, a), op, (right, b));
    }
    let is_number = |of: &ArrowType| of.is_numeric();
    if !is_number(a) || !is_number(b) {
        return Ok(None);
    }
    Ok(match op {
        Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide
            if a.is_floating() || b.is_floating() =>
        {
            let double = |expr: &Expr, of: &ArrowType| match of.is_decimal() {
                true => conversion::to_double(expr.clone()),
                false => expr.clone(),
            };
            Some(checked_float(double(left, a), op, double(right, b)))
        }
        // The quotient is a NUMERIC, because its scale depends on the values.
        Operator::Divide if a.is_decimal() || b.is_decimal() => call("/", both()),
        _ => None,
    })
}

/// Returns true for the operators that compare two values.
pub fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(
        op,
        Eq | NotEq | IsDistinctFrom | IsNotDistinctFrom | Lt | LtEq | Gt | GtEq
    )
}

/// Checks that the operands of a bitwise operator have no fraction, which DataFusion would drop.
pub fn check_bits(left: &Expr, op: Operator, right: &Expr, schema: &DFSchema) -> Result<()> {
    let (Ok(a), Ok(b)) = (left.get_type(schema), right.get_type(schema)) else {
        return Ok(());
    };
    let has_fraction =
        |of: &ArrowType| of.is_floating() || of.is_decimal() || numerics::is_numeric(of);
    match has_fraction(&a) || has_fraction(&b) {
        true => {
            let (a, b) = (type_name(&a), type_name(&b));
            refuse!(UndefinedFunction, "operator does not exist: {a} {op} {b}")
        }
        false => Ok(()),
    }
}

/// Returns `left op right` if this shifts the bits of a SMALLINT. The result is a SMALLINT even if
/// `right` is an INT, and bits beyond the lowest 16 are lost.
pub fn shifted_smallint(
    left: &Expr,
    op: Operator,
    right: &Expr,
    schema: &DFSchema,
) -> Option<Expr> {
    let is_left = match op {
        Operator::BitwiseShiftLeft => true,
        Operator::BitwiseShiftRight => false,
        _ => return None,
    };
    if left.get_type(schema).ok()? != ArrowType::Int16 {
        return None;
    }
    let binary = |left, op, right| Expr::BinaryExpr(BinaryExpr::new(left, op, right));
    let whole = Box::new(conversion::to_type(left.clone(), DataType::Int));
    let shifted = binary(whole, op, Box::new(right.clone()));
    if !is_left {
        return Some(conversion::to_type(shifted, DataType::SmallInt));
    }
    // Keep the lowest 16 bits, and sign-extend them.
    let kept = shifted & lit(0xFFFF_i32);
    let signed = (kept ^ lit(0x8000_i32)) - lit(0x8000_i32);
    Some(conversion::to_type(signed, DataType::SmallInt))
}

/// Returns `left op right` as a call of `regexp_like`, if `op` takes a regular expression.
pub fn comparison(left: &Expr, op: Operator, right: &Expr) -> Option<Expr> {
    let (flags, is_negated) = match op {
        Operator::RegexMatch => ("", false),
        Operator::RegexIMatch => ("i", false),
        Operator::RegexNotMatch => ("", true),
        Operator::RegexNotIMatch => ("i", true),
        _ => return None,
    };
    let function = function("regexp_like", None)?;
    let searched = function.call(vec![left.clone(), right.clone(), lit(flags)]);
    Some(match is_negated {
        true => Expr::Not(Box::new(searched)),
        false => searched,
    })
}

fn call(name: &str, (left, right): (Expr, Expr)) -> Option<Expr> {
    let function = Arc::new(function(name, None)?);
    Some(Expr::ScalarFunction(ScalarFunction::new_udf(
        function,
        vec![left, right],
    )))
}

fn is_temporal(of: &ArrowType) -> bool {
    of.is_temporal() || is_interval(of)
}

fn is_date(of: &ArrowType) -> bool {
    matches!(of, ArrowType::Date32)
}

fn is_instant(of: &ArrowType) -> bool {
    matches!(of, ArrowType::Timestamp(..))
}

fn is_time(of: &ArrowType) -> bool {
    matches!(of, ArrowType::Time64(_) | ArrowType::Time32(_))
}

fn temporal(
    (left, a): (&Expr, &ArrowType),
    op: Operator,
    (right, b): (&Expr, &ArrowType),
) -> Result<Option<Expr>> {
    let is_shifted = |of: &ArrowType| is_date(of) || is_instant(of);
    // Converts a string literal, which takes the type of the other operand.
    let converted = |literal: &Expr, to: DataType| {
        let to = Arc::new(convert::field("", to, true));
        // A literal has the same type in every schema.
        conversion::conversion(literal.clone(), &to, false, &DFSchema::empty())
    };
    let in_order = || (left.clone(), right.clone());
    let instant = |expr: &Expr, of: &ArrowType| match is_date(of) {
        true => midnight(expr.clone(), DataType::Timestamp),
        false => expr.clone(),
    };
    let is_text = |of: &ArrowType| of.is_string();
    let calculated = match op {
        Operator::Plus if is_date(a) && (b.is_integer() || is_time(b)) => call("+", in_order()),
        Operator::Plus if is_date(b) && (a.is_integer() || is_time(a)) => {
            call("+", (right.clone(), left.clone()))
        }
        Operator::Plus | Operator::Minus if is_shifted(a) && is_interval(b) => {
            Some(shifted(instant(left, a), op, right.clone()))
        }
        Operator::Plus | Operator::Minus if is_instant(a) && is_time(b) => {
            let time = conversion::to_type(right.clone(), DataType::Interval);
            Some(shifted(left.clone(), op, time))
        }
        Operator::Plus if is_time(a) && is_instant(b) => {
            let time = conversion::to_type(left.clone(), DataType::Interval);
            Some(shifted(right.clone(), op, time))
        }
        Operator::Plus if is_interval(a) && is_shifted(b) => {
            Some(shifted(instant(right, b), op, left.clone()))
        }
        Operator::Minus if is_date(a) && (b.is_integer() || is_date(b) || is_time(b)) => {
            call("-", in_order())
        }
        Operator::Minus if is_date(a) && is_text(b) => {
            call("-", (left.clone(), converted(right, DataType::Date)?))
        }
        Operator::Minus if is_instant(a) && is_text(b) => {
            let time = common_time([a]).unwrap_or(DataType::Timestamp);
            Some(difference(left.clone(), converted(right, time)?))
        }
        Operator::Minus if is_text_literal(left) && is_date(b) => {
            call("-", (converted(left, DataType::Date)?, right.clone()))
        }
        Operator::Minus if is_text_literal(left) && is_instant(b) => {
            let time = common_time([b]).unwrap_or(DataType::Timestamp);
            Some(difference(converted(left, time)?, right.clone()))
        }
        Operator::Minus if (is_instant(a) || is_date(a)) && (is_instant(b) || is_date(b)) => {
            let time = Some(common_time([a, b]).unwrap_or(DataType::Timestamp));
            let (left, right) = in_order();
            Some(difference(
                as_time(left, Some(a), time),
                as_time(right, Some(b), time),
            ))
        }
        Operator::Plus if is_time(a) && is_interval(b) => call("+", in_order()),
        Operator::Plus if is_interval(a) && is_time(b) => call("+", (right.clone(), left.clone())),
        Operator::Minus if is_time(a) && (is_interval(b) || is_time(b)) => call("-", in_order()),
        Operator::Multiply if is_interval(a) && b.is_numeric() => call("*", in_order()),
        Operator::Multiply if a.is_numeric() && is_interval(b) => {
            call("*", (right.clone(), left.clone()))
        }
        Operator::Divide if is_interval(a) && b.is_numeric() => call("/", in_order()),
        // DataFusion's operators are correct for these types.
        Operator::Plus if is_instant(a) && is_text(b) => None,
        Operator::Plus | Operator::Minus if is_interval(a) && is_interval(b) => None,
        _ if a.is_null() || b.is_null() => None,
        _ => {
            return refuse!(
                UndefinedFunction,
                "operator does not exist: {} {op} {}",
                type_name(a),
                type_name(b)
            );
        }
    };
    Ok(calculated)
}
