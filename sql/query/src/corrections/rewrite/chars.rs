//! Expressions of type CHAR(n).
//!
//! Their values are stored without the blanks that pad them to the length. Comparisons in
//! PostgreSQL ignore these blanks, and most of its functions and operators convert the values to
//! TEXT, which removes them. Only LIKE, regular expressions, and functions that write values as
//! clients see them need the blanks. This module adds them there.
//!
//! The field of a result has the length, so that its values are padded when they are sent to the
//! client. A value that would have blanks, among values of other lengths, is refused.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres;
use sql_functions::refuse;
use sql_functions::values::type_names::{self, Modifier, modifier};
use sql_functions::values::{convert, lists, wire_types};
use types::value::DataType;

use super::kept_types::as_field;

/// Functions whose results contain the blanks of their arguments.
const SHOW_BLANKS: [&str; 12] = [
    "$row",
    "concat",
    "concat_ws",
    "format",
    "json_build_array",
    "json_build_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "octet_length",
    "to_json",
    "to_jsonb",
    postgres::OUTER_ROW,
];

/// Returns the length of an expression of type CHAR(n), and `None` for other expressions.
fn length(expr: &Expr, schema: &DFSchema) -> Option<u32> {
    let field = expr.field(schema).ok()?;
    convert::char_length(&field)
}

/// Returns true for a CHAR, with or without a length.
fn is_char(expr: &Expr, schema: &DFSchema) -> bool {
    expr.field(schema).is_ok_and(|of| wire_types::is_char(&of))
}

/// Returns a text with the blanks of a CHAR(n). Other expressions stay unchanged.
///
/// # Errors
/// Never, because there is a function that adds blanks.
pub fn padded(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let Some(length) = length(&expr, schema) else {
        return Ok(expr);
    };
    match postgres::function("rpad", None) {
        Some(function) => Ok(function.call(vec![expr, lit(i64::from(length))])),
        None => refuse!(UndefinedFunction, "function rpad does not exist"),
    }
}

/// Adds blanks to the arguments of type CHAR(n), if the function shows them.
///
/// # Errors
/// As [`padded`].
pub fn arguments(function: &str, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    match SHOW_BLANKS.contains(&function) {
        true => args.into_iter().map(|arg| padded(arg, schema)).collect(),
        false => Ok(args),
    }
}

/// Converts a CHAR(n) to TEXT. Other expressions stay unchanged.
pub fn text(expr: Expr, schema: &DFSchema) -> Expr {
    match length(&expr, schema) {
        Some(_) => as_field(expr, convert::field("", DataType::Text, true)),
        None => expr,
    }
}

/// Removes the name that [`type_names`] gives to TEXT for the planner. A constant with blanks at
/// the end stays a VARCHAR, because a comparison with a CHAR ignores them then.
///
/// # Errors
/// Never, because the search cannot fail.
pub fn target_of_cast(operand: &Expr, to: FieldRef) -> Result<FieldRef> {
    let has_blanks = |part: &Expr| {
        let text = part.as_literal().and_then(|of| of.try_as_str().flatten());
        Ok(text.is_some_and(|text| text.ends_with(' ')))
    };
    let is_varchar = type_names::is_varchar(&to) && !operand.any_column_refs();
    Ok(match is_varchar && operand.exists(has_blanks)? {
        true => to,
        false => Arc::new(Arc::unwrap_or_clone(to).with_name("")),
    })
}

/// Returns `CAST(expr AS BPCHAR)`.
///
/// # Errors
/// Returns an error unless `expr` is a CHAR(n), NULL or a literal without blanks at the end. Other
/// values need a type with a length.
pub fn bpchar(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let has_no_blanks = match &expr {
        Expr::Literal(literal, _) => {
            let text = literal.try_as_str().flatten();
            literal.is_null() || text.is_some_and(|text| !text.ends_with(' '))
        }
        _ => false,
    };
    match has_no_blanks || is_char(&expr, schema) {
        true => Ok(expr),
        false => refuse!(
            Unsupported,
            "not supported: BPCHAR without a length; cast to CHAR(n) or TEXT"
        ),
    }
}

// ---- Expressions that return one of several values ---------------------------------------------

/// Prepares the possible results of an expression such as CASE, whose name is `what`. As in
/// PostgreSQL, the first result decides whether the type is CHAR or TEXT.
///
/// # Errors
/// For an array of CHAR, and if a CHAR is mixed with other texts than CHARs and literals without
/// blanks at the end.
pub fn of_one_type(what: &str, exprs: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !exprs.iter().any(|expr| is_char(expr, schema)) {
        return Ok(exprs);
    }
    if what == "ARRAY" {
        return unsupported_array();
    }
    let is_null = |expr: &Expr| matches!(expr.get_type(schema), Ok(ArrowType::Null));
    let mut known = exprs.iter().filter(|expr| match expr {
        Expr::Literal(..) => false,
        expr => !is_null(expr),
    });
    if known.next().is_some_and(|first| !is_char(first, schema)) {
        return Ok(exprs.into_iter().map(|expr| text(expr, schema)).collect());
    }
    let found = exprs.iter().find_map(|expr| length(expr, schema));
    let fits = |expr: &Expr| match expr {
        Expr::Literal(literal, _) => match literal.try_as_str().flatten() {
            Some(text) => u32::try_from(text.chars().count()).ok() == found,
            None => literal.is_null(),
        },
        expr => length(expr, schema) == found || is_null(expr),
    };
    if found.is_some() && exprs.iter().all(fits) {
        return Ok(exprs);
    }
    let texts = exprs.into_iter().map(|expr| checked_bpchar(expr, schema));
    let texts: Option<Vec<Expr>> = texts.collect();
    texts.map_or_else(|| different_lengths(what, found), Ok)
}

/// Converts a CHAR(n) or a literal to a CHAR without a length, which cannot have blanks at the end.
/// So `coalesce(country, 'unknown')` works as long as all countries have n letters. A shorter value
/// is an error when it is read. Returns `None` for other expressions.
fn checked_bpchar(expr: Expr, schema: &DFSchema) -> Option<Expr> {
    if let Some(length) = length(&expr, schema) {
        let function = postgres::function(postgres::FULL_CHAR, None)?;
        let full = function.call(vec![text(expr, schema), lit(i64::from(length))]);
        return Some(as_field(full, wire_types::bpchar()));
    }
    bpchar(expr, schema).ok()
}

/// Gives the result of CASE, and of functions that return one of their arguments, the type CHAR(n)
/// of its values. Other expressions stay unchanged.
pub fn typed(expr: Expr, schema: &DFSchema) -> Expr {
    let results: Vec<&Expr> = match &expr {
        Expr::Case(case) => {
            let thens = case.when_then_expr.iter().map(|(_, then)| &**then);
            thens.chain(case.else_expr.as_deref()).collect()
        }
        Expr::ScalarFunction(call) => match call.func.name() {
            "coalesce" | "greatest" | "least" => call.args.iter().collect(),
            "nullif" => call.args.first().into_iter().collect(),
            _ => return expr,
        },
        _ => return expr,
    };
    match results.iter().find_map(|result| length(result, schema)) {
        Some(length) => as_field(expr, convert::char("", length, true)),
        None => expr,
    }
}

/// Same as [`typed`] for a CASE whose results have not been converted to one type yet. Changes it
/// only if all of them have the same length.
pub fn typed_if_alike(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::Case(case) = &expr else {
        return expr;
    };
    let thens = case.when_then_expr.iter().map(|(_, then)| then);
    let mut lengths = thens.chain(&case.else_expr).map(|of| length(of, schema));
    let first = lengths.next().flatten();
    match first.is_some() && lengths.all(|length| length == first) {
        true => typed(expr, schema),
        false => expr,
    }
}

/// Returns true if a column of a set operation becomes a TEXT, although some of the queries return
/// a CHAR(n). `what` is the name of the operation, such as UNION. `fields` has the type of the
/// column in each query, and whether it is a literal there.
///
/// # Errors
/// If the column would be a CHAR whose values have different lengths.
pub fn become_text<'f>(
    what: &str,
    fields: impl Iterator<Item = (&'f FieldRef, bool)>,
) -> Result<bool> {
    let fields: Vec<_> = fields.filter(|(of, _)| !of.data_type().is_null()).collect();
    let lengths = || fields.iter().map(|(of, _)| convert::char_length(of));
    let Some(found) = lengths().flatten().next() else {
        return Ok(false);
    };
    let has_literal = fields.iter().any(|(_, is_literal)| *is_literal);
    match lengths().next() {
        Some(None) if !has_literal => Ok(true),
        _ if lengths().all(|length| length == Some(found)) => Ok(false),
        _ => different_lengths(what, Some(found)),
    }
}

/// Checks the arguments of an aggregate.
///
/// # Errors
/// For an array of CHAR(n).
pub fn check_aggregate(name: &str, args: &[Expr], schema: &DFSchema) -> Result<()> {
    match name == "array_agg" && args.iter().any(|arg| is_char(arg, schema)) {
        true => unsupported_array(),
        false => Ok(()),
    }
}

/// Checks the type of a value that gives an array its type.
///
/// # Errors
/// For a CHAR(n).
pub fn check_element(value: &Field) -> Result<()> {
    convert::char_length(value).map_or(Ok(()), |_| unsupported_array())
}

/// Checks the type of a cast.
///
/// # Errors
/// For an array of CHAR(n).
pub fn check_cast(to: &Field) -> Result<()> {
    let (item, dimensions) = lists::innermost(to);
    let is_char = convert::char_length(item).is_some() || modifier(item) == Some(Modifier::Bpchar);
    match dimensions > 0 && is_char {
        true => unsupported_array(),
        false => Ok(()),
    }
}

fn unsupported_array<T>() -> Result<T> {
    refuse!(
        Unsupported,
        "not supported: arrays of type character; cast the elements to TEXT"
    )
}

fn different_lengths<T>(what: &str, length: Option<u32>) -> Result<T> {
    let length = length.map_or(String::new(), |length| format!("({length})"));
    refuse!(
        Unsupported,
        "{what} of character{length} and texts of other lengths is not supported; cast all of \
         them to TEXT"
    )
}
