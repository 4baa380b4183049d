//! Plans the operators of TIME WITH TIME ZONE. As in PostgreSQL, a TIME is converted to this type
//! if it is compared with one, as in `opens <= current_time`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::DFSchema;
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::planner::RawBinaryExpr;
use datafusion::logical_expr::{Expr, Operator};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres;
use sql_functions::values::datetime::time_tz::TIMETZ;
use sql_functions::values::interval::is_interval;
use sql_functions::values::{convert, enums};
use types::value::DataType;

use super::comparable::is_text_literal;
use super::conversion;
use super::operators::{self, is_comparison};

/// Returns the sum or difference if one operand has this type. For a comparison, converts the other
/// operand and returns `None`, as for all other expressions.
pub fn operator(expr: &mut RawBinaryExpr, schema: &DFSchema) -> Option<Expr> {
    let op = operators::operator(&expr.op)?;
    if is_comparison(op) {
        convert_times([&mut expr.left, &mut expr.right], schema);
        return None;
    }
    let (time, other) = match op {
        Operator::Plus | Operator::Minus if may_have_zone(&expr.left, schema) => {
            (&expr.left, &expr.right)
        }
        Operator::Plus if may_have_zone(&expr.right, schema) => (&expr.right, &expr.left),
        _ => return None,
    };
    let interval = || {
        let to = Arc::new(convert::field("", DataType::Interval, true));
        Expr::Cast(Cast::new_from_field(Box::new(other.clone()), to))
    };
    let args = match (other.get_type(schema).ok()?, op) {
        (ArrowType::Date32, Operator::Plus) => vec![other.clone(), time.clone()],
        (of, _) if is_interval(&of) => vec![time.clone(), other.clone()],
        (ArrowType::Time64(_), Operator::Minus) => vec![time.clone(), interval()],
        (of, _) if of.is_null() || is_text_literal(other) => vec![time.clone(), interval()],
        _ => return None,
    };
    Some(postgres::function(&op.to_string(), None)?.call(args))
}

/// Converts the TIMEs among values that need one type, if another value has a time zone.
pub fn convert_times<'a>(values: impl IntoIterator<Item = &'a mut Expr>, schema: &DFSchema) {
    let values: Vec<&mut Expr> = values.into_iter().collect();
    if !values.iter().any(|value| has_zone(value, schema)) {
        return;
    }
    for value in values {
        if matches!(value.get_type(schema), Ok(ArrowType::Time64(_))) {
            *value = conversion::to_type(std::mem::take(value), TIMETZ);
        }
    }
}

/// Returns true if a call converts a time of day to a zone with a name. The result depends on the
/// offset that this zone has today.
pub fn depends_on_today(call: &ScalarFunction, schema: &DFSchema) -> bool {
    let ("timezone", [zone, time]) = (call.func.name(), call.args.as_slice()) else {
        return false;
    };
    let is_time = |of: ArrowType| enums::is_enum(&of) || matches!(of, ArrowType::Time64(_));
    zone.get_type(schema).is_ok_and(|of| of.is_string()) && time.get_type(schema).is_ok_and(is_time)
}

fn has_zone(expr: &Expr, schema: &DFSchema) -> bool {
    type_of(expr, schema) == Some(TIMETZ)
}

/// Same as [`has_zone`], but also true if an expression such as CASE has lost the name of its type.
fn may_have_zone(expr: &Expr, schema: &DFSchema) -> bool {
    matches!(type_of(expr, schema), Some(TIMETZ | DataType::Enum))
}

/// Returns `None` for named enum types, and for expressions that cannot have a time zone.
fn type_of(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    // Returning early avoids visiting the operands of a long chain of operators.
    if matches!(expr, Expr::BinaryExpr(_)) {
        return None;
    }
    let field = expr.field(schema).ok()?;
    let is_unnamed =
        enums::is_enum(field.data_type()) && field.metadata().get(enums::KEY).is_none();
    is_unnamed.then(|| convert::data_type(&field))
}
