//! Translates literals of intervals that DataFusion does not support, such as `INTERVAL '1 day
//! 02:00'` and `INTERVAL '1-2' YEAR TO MONTH`, and the quoted fields of EXTRACT.

use sql_functions::values::cast;
use sql_functions::values::interval::{self, LastField};
use sqlparser::ast::{DateTimeField, Expr, Interval as Literal, Value};
use types::Result;
use types::interval::Interval;
use types::value::Value as Cell;

/// Removes the quotes of a field, as in `EXTRACT('year' FROM day)`. DataFusion would treat them as
/// part of the field's name.
pub fn unquote_field(expr: &mut Expr) {
    if let Expr::Extract {
        field: DateTimeField::Custom(name),
        ..
    } = expr
    {
        name.quote_style = None;
    }
}

/// Converts a literal to units that DataFusion supports. Returns `None` for an interval that is not
/// a literal, and for unknown fields.
///
/// # Errors
/// `TYPE_MISMATCH` if the text is not an interval.
pub fn interval_literal(literal: &Literal) -> Result<Option<Expr>> {
    Ok(parsed(literal)?.map(with_units))
}

/// Returns the negative of an interval, as in `- INTERVAL '1 day 02:00'`. DataFusion would negate
/// only the first part. Returns `None` for an interval that is not a literal.
pub fn negated(literal: &Literal) -> Option<Expr> {
    let interval = parsed(literal).ok().flatten()?;
    interval::negated(interval).map(with_units)
}

/// Returns the interval that a literal contains.
fn parsed(literal: &Literal) -> Result<Option<Interval>> {
    let Expr::Value(value) = &*literal.value else {
        return Ok(None);
    };
    let Value::SingleQuotedString(text) = &value.value else {
        return Ok(None);
    };
    let fields = match (&literal.leading_field, &literal.last_field) {
        (None, _) => None,
        (Some(first), None) => Some(first.to_string()),
        (Some(first), Some(last)) => Some(format!("{first} TO {last}")),
    };
    let last = fields.as_deref().and_then(LastField::of);
    let digits = match (
        literal.leading_precision,
        literal.fractional_seconds_precision,
    ) {
        (None, digits) => digits,
        (digits, None) if literal.leading_field == Some(DateTimeField::Second) => digits,
        _ => return Ok(None),
    };
    if fields.is_some() && last.is_none() {
        return Ok(None);
    }
    let interval = cast::to_interval(text, last)?;
    let Some(digits) = digits else {
        return Ok(Some(interval));
    };
    Ok(match cast::rounded(Cell::Interval(interval), digits)? {
        Cell::Interval(rounded) => Some(rounded),
        _ => None,
    })
}

fn with_units(interval: Interval) -> Expr {
    let Interval {
        months,
        days,
        micros,
    } = interval;
    let text = format!("{months} months {days} days {micros} microseconds");
    Expr::Interval(Literal {
        value: Box::new(Expr::Value(Value::SingleQuotedString(text).into())),
        leading_field: None,
        leading_precision: None,
        last_field: None,
        fractional_seconds_precision: None,
    })
}
