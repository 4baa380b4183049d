//! Finds the elements of the array after ANY or ALL. If the statement does not list them, as in
//! `name ILIKE ANY (patterns)` and `doc @> ANY (SELECT …)`, a subquery evaluates the condition for
//! each element. Comparisons such as `=` do not need this subquery.

use std::borrow::Cow;

use sql_functions::values::array_text;
use sqlparser::ast::ArrayElemTypeDef::SquareBracket;
use sqlparser::ast::{
    BinaryOperator, CaseWhen, DataType, ExactNumberInfo, Expr, Ident, Query, SelectItem, SetExpr,
    TableFactor, Value, helpers::attached_token::AttachedToken,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::ordered_sets::cast;
use super::set_functions::argument;

/// Name of the column with the elements.
const ELEMENT: &str = "?element";

/// Returns the expression for whether a condition holds for any or for all `elements`, which is an
/// array or a subquery. `condition` returns the condition for one element.
pub fn quantified(
    elements: &Expr,
    is_all: bool,
    condition: impl FnOnce(Expr) -> Expr,
) -> Option<Expr> {
    let from = match elements {
        Expr::Nested(inner) => return quantified(inner, is_all, condition),
        Expr::Subquery(_) => "(SELECT 1)",
        // The array can be a parameter that is NULL, for example because a filter is not used.
        Expr::Value(literal) if literal.value == Value::Null => {
            return Some(cast(elements.clone(), DataType::Boolean));
        }
        _ => "unnest(NULL)",
    };
    let mut query = parse(&format!(
        "SELECT 1 FROM {from} AS \"?elements\" (\"{ELEMENT}\")"
    ))?;
    let SetExpr::Select(select) = &mut *query.body else {
        return None;
    };
    let element = Expr::Identifier(Ident::with_quote('"', ELEMENT));
    select.projection = vec![SelectItem::ExprWithAlias {
        expr: condition(element),
        alias: Ident::with_quote('"', "?holds"),
    }];
    match (&mut select.from.first_mut()?.relation, elements) {
        (TableFactor::Derived { subquery, .. }, Expr::Subquery(rows)) => subquery.clone_from(rows),
        (TableFactor::UNNEST { array_exprs, .. }, array) => *array_exprs = vec![array.clone()],
        _ => return None,
    }
    // ANY is `true IN (…)`, and ALL is `false NOT IN (…)`.
    let holds = Expr::InSubquery {
        expr: Box::new(Expr::Value(Value::Boolean(!is_all).into())),
        subquery: query,
        negated: is_all,
    };
    Some(match elements {
        Expr::Subquery(_) => Expr::Nested(Box::new(holds)),
        array => unless_null(array, holds),
    })
}

/// Returns the values in `ARRAY[…]` or in a literal such as `'{a,b}'`. Returns None for an empty
/// `ARRAY[]`, for an array of arrays, and for other expressions.
pub fn elements(expr: &Expr) -> Option<Cow<'_, [Expr]>> {
    match expr {
        Expr::Nested(inner) => elements(inner),
        Expr::Array(array) => {
            let is_array = |element: &Expr| matches!(element, Expr::Array(_));
            let is_flat = !array.elem.is_empty() && !array.elem.iter().any(is_array);
            is_flat.then_some(Cow::Borrowed(&array.elem))
        }
        Expr::Cast {
            expr,
            data_type: DataType::Array(of),
            ..
        } => match (&**expr, of) {
            (literal @ Expr::Value(_), SquareBracket(of, _)) => {
                let all = elements(literal)?.into_owned().into_iter();
                Some(all.map(|value| typed(value, of)).collect())
            }
            (literal @ Expr::Value(_), _) => elements(literal),
            // A parameter gets its declared type first; see `parse::declared_types`.
            (
                Expr::Cast {
                    expr: literal,
                    data_type: DataType::Array(SquareBracket(first, _)),
                    ..
                },
                SquareBracket(second, _),
            ) if matches!(**literal, Expr::Value(_)) => {
                let all = elements(literal)?.into_owned().into_iter();
                let all = all.map(|value| cast(value, DataType::clone(first)));
                Some(
                    all.map(|value| cast(value, DataType::clone(second)))
                        .collect(),
                )
            }
            _ => None,
        },
        Expr::Value(literal) => {
            let text = match &literal.value {
                Value::SingleQuotedString(text) => text,
                // While a client asks for the types of the parameters, they have no values yet.
                // Treat this one as an array with one element, so that it gets the type of the
                // elements.
                Value::Placeholder(_) => return Some(Cow::Owned(vec![expr.clone()])),
                _ => return None,
            };
            let texts = array_text::parse_values(text).ok()?;
            let values = texts.into_iter().map(|text| {
                let value = text.map_or(Value::Null, Value::SingleQuotedString);
                Expr::Value(value.into())
            });
            Some(Cow::Owned(values.collect()))
        }
        _ => None,
    }
}

/// Gives an element of a literal the type of the array's elements. A string literal would take the
/// type of the left operand, which can cut off a time or be too small for a number. Elements that
/// mean the same in both types get no cast, because it can keep a query from using an index.
fn typed(element: Expr, of: &DataType) -> Expr {
    use ExactNumberInfo::{Precision, PrecisionAndScale};
    let text = match &element {
        Expr::Value(literal) if let Value::SingleQuotedString(text) = &literal.value => Some(text),
        _ => None,
    };
    let needs_cast = match of {
        DataType::Timestamp(..)
        | DataType::Real
        | DataType::Float4
        | DataType::Time(Some(_), _)
        | DataType::Numeric(Precision(_) | PrecisionAndScale(..))
        | DataType::Decimal(Precision(_) | PrecisionAndScale(..)) => true,
        DataType::Varchar(Some(_)) | DataType::CharacterVarying(Some(_)) => true,
        DataType::Double(_)
        | DataType::DoublePrecision
        | DataType::Float(_)
        | DataType::Float8
        | DataType::Numeric(_)
        | DataType::Decimal(_) => text.is_some_and(|text| text.parse::<i16>().is_err()),
        DataType::Date => text.is_some_and(|text| text.contains(':')),
        _ => false,
    };
    let number = text.and_then(|text| match of {
        DataType::Int(_) | DataType::Integer(_) | DataType::Int4(_) => {
            text.parse::<i32>().ok().map(i64::from)
        }
        DataType::BigInt(_) | DataType::Int8(_) => text.parse().ok(),
        _ => None,
    });
    match number {
        Some(number) => Expr::Value(Value::Number(number.to_string(), false).into()),
        None if needs_cast => cast(element, of.clone()),
        None => element,
    }
}

/// Returns the left operand of ANY or ALL. A string literal there is cast to BIGINT next to such an
/// array, because [`elements`] returns plain numbers, which may be too small a type for it.
pub fn compared<'a>(left: &'a Expr, array: &Expr) -> Cow<'a, Expr> {
    match (left, array) {
        (_, Expr::Nested(array)) => compared(left, array),
        (
            Expr::Value(literal),
            Expr::Cast {
                data_type: DataType::Array(SquareBracket(of, _)),
                ..
            },
        ) if matches!(literal.value, Value::SingleQuotedString(_))
            && matches!(**of, DataType::BigInt(_) | DataType::Int8(_)) =>
        {
            Cow::Owned(cast(left.clone(), DataType::BigInt(None)))
        }
        _ => Cow::Borrowed(left),
    }
}

/// Returns the array after `LIKE ANY` or `LIKE ALL`, and the operator between its patterns.
pub fn patterns(any: bool, pattern: &Expr) -> Option<(&Expr, BinaryOperator)> {
    match pattern {
        _ if any => Some((pattern, BinaryOperator::Or)),
        // sqlparser takes ALL for a function.
        Expr::Function(all) => Some((argument(all, "all")?, BinaryOperator::And)),
        _ => None,
    }
}

/// Returns an upper bound for the number of elements that [`elements`] would return for an array.
pub fn count_elements(array: &Expr) -> usize {
    match array {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => count_elements(inner),
        Expr::Array(array) => array.elem.len(),
        Expr::Value(literal) => match &literal.value {
            Value::SingleQuotedString(text) => 1 + text.matches(',').count(),
            _ => 1,
        },
        _ => 0,
    }
}

/// Returns `CASE WHEN array IS NOT NULL THEN result END`.
fn unless_null(array: &Expr, result: Expr) -> Expr {
    let condition = Expr::IsNotNull(Box::new(Expr::Nested(Box::new(array.clone()))));
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![CaseWhen { condition, result }],
        else_result: None,
    }
}

fn parse(query: &str) -> Option<Box<Query>> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(query);
    parser.and_then(|mut parser| parser.parse_query()).ok()
}
