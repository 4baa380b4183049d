//! Gives integer literals PostgreSQL's type: INT if the number fits, otherwise BIGINT or DECIMAL.
//! DataFusion treats small ones as BIGINT, so `2147483647 + 1` would not overflow. From 2^63, it
//! uses an unsigned type, which SQL does not have.

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use types::value::Value;

/// Number of digits of the largest unsigned integer.
const UINT64_DIGITS: u8 = 20;

/// Converts the integer literals in `expr`.
///
/// # Errors
/// Returns no errors of its own.
pub fn typed(expr: Expr) -> Result<Expr> {
    let typed = expr.transform_up(|mut expr| {
        // The planner represents count(*) as count(1), with a BIGINT.
        if let Some(counted) = counted_literal(&mut expr) {
            *counted = widened(std::mem::take(counted));
        }
        Ok(match &expr {
            Expr::Literal(ScalarValue::Int64(Some(value)), metadata) => match i32::try_from(*value)
            {
                Ok(value) => {
                    let value = ScalarValue::Int32(Some(value));
                    Transformed::yes(Expr::Literal(value, metadata.clone()))
                }
                Err(_) => Transformed::no(expr),
            },
            Expr::Literal(ScalarValue::UInt64(Some(value)), metadata)
                if i64::try_from(*value).is_err() =>
            {
                let value = ScalarValue::Decimal128(Some(i128::from(*value)), UINT64_DIGITS, 0);
                Transformed::yes(Expr::Literal(value, metadata.clone()))
            }
            _ => Transformed::no(expr),
        })
    });
    typed.data()
}

/// Converts the value of an integer literal to INT if it fits.
pub fn typed_value(value: Value) -> Value {
    match value {
        Value::BigInt(wide) => i32::try_from(wide).map_or(value, Value::Int),
        other => other,
    }
}

/// Recalculates the column types of VALUES after its literals were converted.
///
/// # Errors
/// Returns an error if the values of a column have no common type.
pub fn typed_values(plan: LogicalPlan) -> Result<LogicalPlan> {
    match plan {
        LogicalPlan::Values(values) => LogicalPlanBuilder::values(values.values)?.build(),
        other => Ok(other),
    }
}

/// Converts an INT literal back to BIGINT. Other expressions stay unchanged.
pub fn widened(expr: Expr) -> Expr {
    match expr {
        Expr::Literal(ScalarValue::Int32(Some(value)), None) => lit(i64::from(value)),
        other => other,
    }
}

/// Returns the argument of a call such as `count(1)`.
fn counted_literal(expr: &mut Expr) -> Option<&mut Expr> {
    let (is_count, args) = match expr {
        Expr::AggregateFunction(call) => (call.func.name() == "count", &mut call.params.args),
        Expr::WindowFunction(call) => (call.fun.name() == "count", &mut call.params.args),
        _ => return None,
    };
    match args.as_mut_slice() {
        [literal @ Expr::Literal(..)] if is_count => Some(literal),
        _ => None,
    }
}
