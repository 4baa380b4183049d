//! Rewrites the aggregates `mode` and `percentile_disc`, which DataFusion does not have. Both
//! return an element of the sorted array of all values, which ends with the NULLs. If there are
//! several fractions, as in `percentile_cont(ARRAY[0.25, 0.75])`, there is a call for each of them.

use sql_syntax::names::fold;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    Array, BinaryOperator, CaseWhen, CastKind, DataType, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArgumentClause, FunctionArguments, Ident, ObjectName, OrderByExpr,
    Value,
};

use super::set_functions::{call, unnamed};

/// Returns the expression for a call, or `None` for other functions.
pub fn translated(function: &Function) -> Option<Expr> {
    let ([name], [order]) = (function.name.0.as_slice(), function.within_group.as_slice()) else {
        return None;
    };
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    if let Some(fractions) = fractions(function) {
        return Some(percentiles(function, order, fractions));
    }
    match (fold(name.as_ident()?).as_str(), list.args.as_slice()) {
        ("mode", []) => Some(call("$mode", vec![unnamed(sorted(function, order))])),
        ("percentile_disc", [FunctionArg::Unnamed(FunctionArgExpr::Expr(fraction))]) => {
            let count = aggregate(function, "count", order.expr.clone(), None);
            let fraction = cast(fraction.clone(), DataType::DoublePrecision);
            let position = call(
                "$percentile_position",
                vec![unnamed(fraction), unnamed(count)],
            );
            let array = sorted(function, order);
            Some(call("$element", vec![unnamed(array), unnamed(position)]))
        }
        _ => None,
    }
}

/// Returns the fractions in `percentile_cont(ARRAY[0.25, 0.75])`, or `None` if there is no array.
fn fractions(function: &Function) -> Option<&[Expr]> {
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = list.args.as_slice() else {
        return None;
    };
    elements(argument).filter(|_| !function.within_group.is_empty())
}

/// Returns the elements of `ARRAY[…]`, or `None` for other expressions.
fn elements(expr: &Expr) -> Option<&[Expr]> {
    match expr {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => elements(inner),
        Expr::Array(array) => Some(&array.elem),
        _ => None,
    }
}

/// Returns the number of copies that [`translated`] makes of a call: one for each fraction, and one
/// for each inner array of fractions.
pub fn count_calls(function: &Function) -> usize {
    fn count(fractions: &[Expr]) -> usize {
        let inner = fractions.iter().filter_map(elements).map(count);
        fractions.len() + inner.sum::<usize>()
    }
    fractions(function).map_or(1, count)
}

/// Returns the array of the percentiles for all fractions. It is NULL if there are no values.
fn percentiles(function: &Function, order: &OrderByExpr, fractions: &[Expr]) -> Expr {
    let percentile = |fraction: &Expr| {
        let mut call = function.clone();
        if let FunctionArguments::List(list) = &mut call.args {
            list.args = vec![unnamed(fraction.clone())];
        }
        translated(&call).unwrap_or(Expr::Function(call))
    };
    let array = Expr::Array(Array {
        elem: fractions.iter().map(percentile).collect(),
        named: true,
    });
    let has_values = Expr::BinaryOp {
        left: Box::new(aggregate(function, "count", order.expr.clone(), None)),
        op: BinaryOperator::Gt,
        right: Box::new(Expr::Value(Value::Number("0".to_owned(), false).into())),
    };
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![CaseWhen {
            condition: has_values,
            result: array,
        }],
        else_result: None,
    }
}

/// Returns the array of all values in this order.
fn sorted(function: &Function, order: &OrderByExpr) -> Expr {
    let mut order = order.clone();
    order.options.nulls_first = Some(false);
    aggregate(function, "array_agg", order.expr.clone(), Some(order))
}

/// Returns a call of another aggregate, for the rows that `function` uses.
fn aggregate(function: &Function, name: &str, value: Expr, order: Option<OrderByExpr>) -> Expr {
    let mut aggregate = function.clone();
    aggregate.name = ObjectName::from(vec![Ident::new(name)]);
    aggregate.within_group = Vec::new();
    if let FunctionArguments::List(list) = &mut aggregate.args {
        list.args = vec![unnamed(value)];
        list.clauses = order
            .map(|order| FunctionArgumentClause::OrderBy(vec![order]))
            .into_iter()
            .collect();
    }
    Expr::Function(aggregate)
}

/// Converts the value of an expression.
pub fn cast(expr: Expr, data_type: DataType) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(expr),
        data_type,
        format: None,
    }
}
