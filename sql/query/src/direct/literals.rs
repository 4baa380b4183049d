//! Turns the values in the text of a query into parameters. Some clients, such as Django, write
//! them there, and each of their texts would have to be bound.

use std::ops::ControlFlow;

use sql_catalog::session::Param;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{BinaryOperator, DataType, Expr, Query, Value as Literal};
use types::value::Value;

/// Returns the query with parameters for the integers and texts that it compares with something
/// else, and their values. The query must have no parameters.
pub fn as_params(query: &Query) -> (Query, Vec<Param>) {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (mut query, mut params) = (query.clone(), Vec::new());
    let _: ControlFlow<()> = visit_expressions_mut(&mut query, |expr| {
        let mut lift = |operand: &mut Expr| lift(operand, &mut params);
        match expr {
            Expr::BinaryOp {
                left,
                op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
                right,
            } if is_column(left) => lift(right),
            Expr::InList { expr, list, .. } if is_column(expr) => list.iter_mut().for_each(lift),
            Expr::Between {
                expr, low, high, ..
            } if is_column(expr) => [&mut **low, &mut **high].into_iter().for_each(lift),
            _ => {}
        }
        ControlFlow::Continue(())
    });
    (query, params)
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// Returns true for the common types that read a parameter as they read a literal. Others may not:
/// the unit of `'7'::interval day` belongs to the literal.
fn reads_text_alone(of: &DataType) -> bool {
    use DataType::{BigInt, Boolean, Bytea, Date, Int, Integer, SmallInt, Text, Timestamp, Uuid};
    matches!(
        of,
        BigInt(_)
            | Boolean
            | Bytea
            | Date
            | Int(_)
            | Integer(_)
            | SmallInt(_)
            | Text
            | Timestamp(..)
            | Uuid
            | DataType::Numeric(_)
            | DataType::Time(..)
            | DataType::Varchar(None)
    )
}

fn lift(operand: &mut Expr, params: &mut Vec<Param>) {
    let place = match operand {
        Expr::Cast {
            expr, data_type, ..
        } if reads_text_alone(data_type) => return lift(expr, params),
        Expr::Value(place) => place,
        _ => return,
    };
    let value = match &place.value {
        Literal::SingleQuotedString(text) => Some(Value::Text(text.clone())),
        Literal::Number(digits, _) => digits.parse().ok().map(Value::BigInt),
        _ => None,
    };
    if let Some(value) = value {
        // Equal expressions must stay equal, as in GROUP BY and the select list.
        let known = params.iter().position(|param| param.value == value);
        let at = known.unwrap_or_else(|| {
            params.push(value.into());
            params.len() - 1
        });
        place.value = Literal::Placeholder(format!("${}", at + 1));
    }
}
