//! Replaces string literals that refer to the present, such as `'today'`, with the date or time
//! that they mean in this statement.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Between, BinaryExpr, Cast, InList, TryCast};
use datafusion::logical_expr::{Expr, Operator, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::time_zone;
use sql_functions::values::{convert, datetime};
use types::cell::to_text;
use types::ids::WallTimeUs;
use types::value::{DataType, Value};

use super::time_tz::depends_on_today;

/// Replaces literals such as `'today'` if they are cast to a date or time, or stand next to one. If
/// there are any, the result is marked as transformed, because it depends on the time `now`. The
/// same holds for AT TIME ZONE of a time of day.
///
/// # Errors
/// Returns no errors of its own.
pub fn resolved(expr: Expr, schema: &DFSchema, now: WallTimeUs) -> Result<Transformed<Expr>> {
    let is_relative = |expr: &Expr| match expr {
        Expr::ScalarFunction(call) => depends_on_today(call, schema),
        expr => relative_text(expr).is_some(),
    };
    if !expr.exists(|expr| Ok(is_relative(expr)))? {
        return Ok(Transformed::no(expr));
    }
    let type_of = |expr: &Expr| {
        let field = expr.field(schema).ok();
        field.map(|field| convert::data_type(&field))
    };
    expr.transform_up(|mut expr| {
        let is_resolved = match &mut expr {
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                resolve(expr, Some(convert::data_type(field)), now)
            }
            // In `day || 'today'`, the literal stays a text.
            Expr::BinaryExpr(BinaryExpr { left, op, right }) if *op != Operator::StringConcat => {
                let (of_left, of_right) = (type_of(left), type_of(right));
                resolve(left, of_right, now) || resolve(right, of_left, now)
            }
            Expr::Between(Between {
                expr, low, high, ..
            }) => {
                let of = type_of(expr);
                let is_low = resolve(low, of, now);
                resolve(high, of, now) || is_low
            }
            Expr::InList(InList { expr, list, .. }) => {
                let of = type_of(expr);
                let mut is_resolved = false;
                for item in list {
                    is_resolved |= resolve(item, of, now);
                }
                is_resolved
            }
            Expr::ScalarFunction(call) => depends_on_today(call, schema),
            _ => false,
        };
        Ok(Transformed::new_transformed(expr, is_resolved))
    })
}

/// Replaces a literal that refers to the present with its value of type `to`. Returns false if
/// `expr` is another expression or has another type.
fn resolve(expr: &mut Expr, to: Option<DataType>, now: WallTimeUs) -> bool {
    let (Some(text), Some(to)) = (relative_text(expr), to) else {
        return false;
    };
    match datetime::resolved(Value::Text(text.to_owned()), to, now) {
        Value::Text(_) => false,
        time => {
            time_zone::count_time_read();
            *expr = lit(to_text(&time));
            true
        }
    }
}

fn relative_text(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Literal(literal, _) => {
            let text = literal.try_as_str().flatten();
            text.filter(|text| datetime::is_relative(text))
        }
        _ => None,
    }
}
