//! Converts filters to the values that they allow for the parts of a key.
//!
//! The bounds allow every row that passes the filters, but may allow others. The filters are
//! therefore evaluated again for the rows that were read.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{Between, InList, Like};
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use sql_functions::values::{convert, opaque};
use types::interval::Interval;
use types::numeric::Numeric;
use types::opaque::OpaqueType;
use types::value::{DataType, Value};

use super::keys::{KeyPart, compares_like_keys, key_of_result};

/// The values that a filter allows for a part of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Bound {
    /// Position in the key.
    pub part: usize,
    pub allows: Allowed,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Allowed {
    /// Any of these values.
    OneOf(Vec<Value>),
    /// Values greater than this one, and the value itself unless `strict` is set.
    From { value: Value, strict: bool },
    /// Values less than this one, and the value itself unless `strict` is set.
    To { value: Value, strict: bool },
    /// All values except NULL.
    NotNull,
}

/// Returns the bounds that filters set for the parts of a key.
pub fn all_bounds<'e>(
    parts: &[KeyPart],
    filters: impl IntoIterator<Item = &'e Expr>,
) -> Vec<Bound> {
    let filters = filters.into_iter();
    filters.flat_map(|filter| bounds(parts, filter)).collect()
}

/// Returns the bounds that a filter sets for the parts of a key. Returns none if this function does
/// not support the form of the filter.
pub fn bounds(parts: &[KeyPart], filter: &Expr) -> Vec<Bound> {
    match filter {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::And,
            right,
        }) => {
            let mut both = bounds(parts, left);
            both.extend(bounds(parts, right));
            both
        }
        Expr::BinaryExpr(BinaryExpr {
            op: Operator::Or, ..
        }) => union(parts, filter).into_iter().collect(),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, &**right) {
            (value, Expr::Literal(literal, _)) => {
                comparison(parts, value, *op, literal).into_iter().collect()
            }
            (Expr::Literal(literal, _), value) => op
                .swap()
                .and_then(|op| comparison(parts, value, op, literal))
                .into_iter()
                .collect(),
            _ => Vec::new(),
        },
        Expr::InList(InList {
            expr,
            list,
            negated: false,
        }) => one_of(parts, expr, list).into_iter().collect(),
        Expr::Like(like) => beginning(parts, like).unwrap_or_default(),
        Expr::IsNull(value) => position(parts, value)
            .map(|part| Bound {
                part,
                allows: Allowed::OneOf(vec![Value::Null]),
            })
            .into_iter()
            .collect(),
        Expr::IsNotNull(value) => position(parts, value)
            .filter(|part| parts[*part].is_nullable)
            .map(|part| Bound {
                part,
                allows: Allowed::NotNull,
            })
            .into_iter()
            .collect(),
        Expr::Between(Between {
            expr,
            negated: false,
            low,
            high,
        }) => match (&**low, &**high) {
            (Expr::Literal(low, _), Expr::Literal(high, _)) => [
                comparison(parts, expr, Operator::GtEq, low),
                comparison(parts, expr, Operator::LtEq, high),
            ]
            .into_iter()
            .flatten()
            .collect(),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Returns the range of the texts that begin like a pattern, as in `name LIKE 'ab%'`.
fn beginning(parts: &[KeyPart], like: &Like) -> Option<Vec<Bound>> {
    let part = position(parts, &like.expr)?;
    if like.negated || like.case_insensitive || parts[part].data_type != DataType::Text {
        return None;
    }
    let pattern = like.pattern.as_literal()?.try_as_str()??;
    let is_plain = |c: &char| !matches!(c, '%' | '_' | '\\') && Some(*c) != like.escape_char;
    let first: String = pattern.chars().take_while(is_plain).collect();
    let mut after = first.clone();
    // Texts are sorted by their bytes, which in UTF-8 is the order of their characters.
    let next = char::from_u32(u32::from(after.pop()?) + 1)?;
    after.push(next);
    let from = Allowed::From {
        value: Value::Text(first),
        strict: false,
    };
    let to = Allowed::To {
        value: Value::Text(after),
        strict: true,
    };
    Some([from, to].map(|allows| Bound { part, allows }).into())
}

/// Combines the bounds of the operands of an OR: `a = 1 OR a = 2` allows both values. Returns None
/// for any other condition, because a single bound cannot express it.
fn union(parts: &[KeyPart], any: &Expr) -> Option<Bound> {
    let (mut common, mut all) = (None, Vec::new());
    for operand in split_binary(any, Operator::Or) {
        let [Bound { part, allows }] = <[Bound; 1]>::try_from(bounds(parts, operand)).ok()?;
        match allows {
            Allowed::OneOf(values) if *common.get_or_insert(part) == part => all.extend(values),
            _ => return None,
        }
    }
    Some(Bound {
        part: common?,
        allows: Allowed::OneOf(all),
    })
}

fn position(parts: &[KeyPart], value: &Expr) -> Option<usize> {
    parts.iter().position(|part| part.expr == *value)
}

fn comparison(
    parts: &[KeyPart],
    value: &Expr,
    op: Operator,
    literal: &ScalarValue,
) -> Option<Bound> {
    if let Some((real, op, literal)) = of_reals(parts, value, op, literal) {
        return comparison(parts, real, op, &literal);
    }
    let part = position(parts, value)?;
    let value = key_value(&parts[part], literal)?;
    let allows = match op {
        Operator::Eq => Allowed::OneOf(vec![value]),
        Operator::Gt => Allowed::From {
            value,
            strict: true,
        },
        Operator::GtEq => Allowed::From {
            value,
            strict: false,
        },
        Operator::Lt => Allowed::To {
            value,
            strict: true,
        },
        Operator::LtEq => Allowed::To {
            value,
            strict: false,
        },
        _ => return None,
    };
    Some(Bound { part, allows })
}

/// Converts the comparison of a REAL with a DOUBLE, as in `score > 0.1`, to one with the nearest
/// REAL. That one is true for the same values, and possibly for this REAL.
fn of_reals<'e>(
    parts: &[KeyPart],
    value: &'e Expr,
    op: Operator,
    literal: &ScalarValue,
) -> Option<(&'e Expr, Operator, ScalarValue)> {
    let Expr::Cast(cast) = value else {
        return None;
    };
    let is_real = parts[position(parts, &cast.expr)?].data_type == DataType::Float;
    if !is_real || *cast.field.data_type() != ArrowType::Float64 {
        return None;
    }
    let nearest = literal.cast_to(&ArrowType::Float32).ok()?;
    let is_exact = nearest.cast_to(&ArrowType::Float64).ok()? == *literal;
    let op = match op {
        Operator::Gt if !is_exact => Operator::GtEq,
        Operator::Lt if !is_exact => Operator::LtEq,
        op => op,
    };
    Some((&cast.expr, op, nearest))
}

fn one_of(parts: &[KeyPart], value: &Expr, list: &[Expr]) -> Option<Bound> {
    let part = position(parts, value)?;
    let values: Option<Vec<Value>> = list
        .iter()
        .map(|item| match item {
            Expr::Literal(literal, _) => key_value(&parts[part], literal),
            _ => None,
        })
        .collect();
    Some(Bound {
        part,
        allows: Allowed::OneOf(values?),
    })
}

/// Converts a literal to a value of this part of a key. Returns None if the keys of such values do
/// not compare like the values in SQL.
fn key_value(part: &KeyPart, literal: &ScalarValue) -> Option<Value> {
    let data_type = part.data_type;
    // Queries compare values of these types by their keys, so the literal is a key.
    match (data_type, literal) {
        (DataType::Numeric(_), ScalarValue::Binary(Some(key))) => {
            return Numeric::take_key(&mut key.as_slice()).map(Value::Numeric);
        }
        (DataType::Interval, ScalarValue::Decimal128(Some(length), _, 0)) => {
            return Interval::from_length(*length).map(Value::Interval);
        }
        _ => {}
    }
    if !compares_like_keys(data_type) || literal.is_null() {
        return None;
    }
    let (given, expected) = (literal.data_type(), convert::arrow_type(data_type));
    // Texts have several Arrow types.
    let are_texts = given.is_string() && expected.is_string();
    if !are_texts && given != expected {
        return None;
    }
    let value = convert::to_values(&literal.to_array().ok()?, data_type)
        .ok()?
        .pop()?;
    if are_texts && data_type != DataType::Text {
        // Types such as UUID are compared as text here, so a literal that is not in canonical form
        // equals no value.
        let text = literal.try_as_str().flatten()?;
        return (types::cell::to_text(&value) == text).then_some(value);
    }
    Some(match part.is_computed {
        true => key_of_result(value),
        false => value,
    })
}

/// Returns the stored bytes of a value, or `None` if it is NULL or has another type.
pub fn bytes_of(value: &ScalarValue, of: OpaqueType) -> Option<&[u8]> {
    match value {
        ScalarValue::LargeBinary(Some(bytes)) => opaque::bytes_of(bytes, of),
        _ => None,
    }
}
