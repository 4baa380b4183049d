//! Compares intervals as PostgreSQL does: a month is as long as 30 days, and a day as long as 24
//! hours. DataFusion would compare the months first, then the days.

use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Expr, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres;
use sql_functions::refuse;
use sql_functions::values::interval;

use super::comparable;
use super::json_syntax::call;

/// Functions that compare their arguments, and the names of our functions that do this for
/// intervals.
const OF_VALUES: [(&str, &str); 3] = [
    ("nullif", "$interval_nullif"),
    ("greatest", "$interval_greatest"),
    ("least", "$interval_least"),
];

/// Returns true if the values of an expression are intervals.
pub fn is_interval(expr: &Expr, schema: &DFSchema) -> bool {
    let of = expr.get_type(schema);
    of.is_ok_and(|of| interval::is_interval(&of))
}

/// Returns a number with the same order as an interval. A string literal is parsed as an interval.
///
/// # Errors
/// If the literal is not an interval.
pub fn key(expr: Expr) -> Result<Expr> {
    let interval = match &expr {
        Expr::Literal(literal, _) if literal.is_null() => {
            lit(ScalarValue::IntervalMonthDayNano(None))
        }
        Expr::Literal(literal, _) => match literal.try_as_str().flatten() {
            Some(text) => parsed(text)?,
            None => expr,
        },
        _ => expr,
    };
    match postgres::interval_key(interval) {
        Some(key) => Ok(key),
        None => refuse!(SyntaxError, "type interval has no order"),
    }
}

fn parsed(text: &str) -> Result<Expr> {
    match interval::parse(text).and_then(interval::to_arrow) {
        Some(parsed) => Ok(lit(ScalarValue::IntervalMonthDayNano(Some(parsed)))),
        None => refuse!(
            InvalidDatetimeFormat,
            "invalid input syntax for type interval: \"{text}\""
        ),
    }
}

/// Returns the keys of an expression and of the values that are compared with it, if one of them is
/// an interval. Otherwise they stay unchanged.
///
/// # Errors
/// As [`key`].
pub fn keys(expr: Expr, values: Vec<Expr>, schema: &DFSchema) -> Result<(Expr, Vec<Expr>)> {
    let mut all = std::iter::once(&expr).chain(&values);
    if !all.any(|of| is_interval(of, schema)) {
        return Ok((expr, values));
    }
    let values = values.into_iter().map(key).collect::<Result<_>>()?;
    Ok((key(expr)?, values))
}

/// Returns the call of NULLIF, GREATEST or LEAST if one of the arguments is an interval. Returns
/// `None` for other calls.
///
/// # Errors
/// If an argument is no interval.
pub fn compared(function: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let (name, args) = (function.func.name(), &function.args);
    match OF_VALUES.iter().find(|(known, _)| *known == name) {
        Some((_, replaced)) if args.iter().any(|arg| is_interval(arg, schema)) => {
            let name = name.to_ascii_uppercase();
            let args = comparable::of_one_type(&name, args.clone(), schema)?;
            call(replaced, args).map(Some)
        }
        _ => Ok(None),
    }
}
