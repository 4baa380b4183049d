//! Determines the number of dimensions of arrays when a query is planned. In PostgreSQL, each value
//! has its own number. Here it is a part of the type, because the Arrow type of an array with two
//! dimensions is a list of lists.
//!
//! Also refuses functions that do not know such arrays. DataFusion's functions take the rows for
//! the elements.

use datafusion::common::{DFSchema, Result, not_impl_err};
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::{Cast, TryCast};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::{OR_EMPTY, POSITIONS, SUBSCRIPTS, has_dimensions, with_dimensions};
use sql_functions::refuse;
use sql_functions::values::{array_text, lists};
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::ElementType;

use super::{conversion, kept_types, parameters, whole_literals};
use crate::corrections::syntax::cast_names::NAMED_CAST;
use crate::corrections::syntax::outer_names::MAKE_ARRAY;

/// Functions that accept arrays with several dimensions, in addition to those in
/// [`sql_functions::lists::array_functions`].
const KNOWN: [&str; 20] = [
    "json_object",
    "jsonb_object",
    OR_EMPTY,
    POSITIONS,
    SUBSCRIPTS,
    MAKE_ARRAY,
    "array_to_json",
    "array_to_string",
    "coalesce",
    "json_build_array",
    "json_build_object",
    "jsonb_build_array",
    "jsonb_build_object",
    "num_nonnulls",
    "num_nulls",
    "pg_typeof",
    "row_to_json",
    "struct",
    "to_json",
    "to_jsonb",
];

/// Returns the number of dimensions of an array, or of a string literal for one. Returns `None` for
/// other expressions, and for an empty literal, which can have any number.
pub fn count(expr: &Expr, schema: &DFSchema) -> Option<usize> {
    match expr {
        Expr::Literal(text, _) if text.try_as_str().is_some() => {
            array_text::count_dimensions(text.try_as_str().flatten()?)
        }
        Expr::ScalarFunction(call) if call.func.name() == MAKE_ARRAY && call.args.is_empty() => {
            None
        }
        expr => {
            let field = expr.field(schema).ok()?;
            lists::element_of(&field).map(ElementType::dimensions)
        }
    }
}

/// Returns true if the values of an expression are arrays with several dimensions.
pub fn has_several(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|of| has_dimensions(&of))
}

/// Returns `ARRAY[rows]`, which fails if the rows have different lengths. Returns `None` if no
/// element is an array.
///
/// # Errors
/// If the array would have too many dimensions.
pub fn of_rows(elements: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let depth = |expr: &Expr| match expr.field(schema) {
        Ok(field) => lists::innermost(&field).1,
        Err(_) => 0,
    };
    match elements.iter().map(depth).max().unwrap_or(0) {
        0 => Ok(None),
        most if most < ARRAY_DIMENSIONS_MAX => {
            let rows = kept_types::typed(make_array(elements.to_vec()), schema);
            Ok(Some(with_dimensions(rows)))
        }
        most => refuse!(
            LimitExceeded,
            "number of array dimensions ({}) exceeds the maximum allowed ({ARRAY_DIMENSIONS_MAX})",
            most + 1
        ),
    }
}

/// Returns the value of a cast to an array. A cast does not change the dimensions, so its type can
/// differ from the one that it names.
///
/// # Errors
/// As [`conversion::conversion`].
pub fn cast(cast: &Expr, schema: &DFSchema) -> Result<Expr> {
    let mut unnamed = cast;
    while let Expr::ScalarFunction(call) = unnamed
        && call.func.name() == NAMED_CAST
        && let Some(first) = call.args.first()
    {
        unnamed = first;
    }
    let (operand, to, is_try) = match unnamed {
        Expr::Cast(Cast { expr, field }) => (expr, field, false),
        Expr::TryCast(TryCast { expr, field }) => (expr, field, true),
        _ => return Ok(cast.clone()),
    };
    let named = lists::element_of(to).map(ElementType::dimensions);
    let has_named_elements = |array: &Expr| {
        let field = array.field(schema);
        field.is_ok_and(|field| field.metadata().contains_key(lists::KEY))
    };
    match count(operand, schema) {
        // DataFusion's cast would also keep the type of the elements of a JSON[].
        given @ Some(_) if given != named || has_named_elements(operand) => {
            let operand = parameters::typed(Expr::clone(operand), schema)?;
            conversion::conversion(whole_literals::typed(operand)?, to, is_try, schema)
        }
        _ => Ok(cast.clone()),
    }
}

/// Checks the arguments of a function. Returns them with a check of their rows, because Arrow
/// accepts rows with different lengths.
///
/// # Errors
/// If the function does not accept arrays with several dimensions.
pub fn checked(name: &str, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if parameters::marker(name).is_some() {
        return Ok(args);
    }
    let is_known = KNOWN.contains(&name);
    let args = args.into_iter().map(|arg| match has_several(&arg, schema) {
        true if is_known => Ok(with_dimensions(arg)),
        true => unsupported(name),
        false => Ok(arg),
    });
    args.collect()
}

fn unsupported<T>(name: &str) -> Result<T> {
    not_impl_err!("{name} for arrays with several dimensions")
}

/// Checks the arguments of a window function.
///
/// # Errors
/// For MIN and MAX of arrays with several dimensions, which Arrow compares differently.
pub fn check_aggregate(name: &str, args: &[Expr], schema: &DFSchema) -> Result<()> {
    let compares = matches!(name, "min" | "max");
    match compares && args.iter().any(|arg| has_several(arg, schema)) {
        true => unsupported(&format!("{name} with OVER")),
        false => Ok(()),
    }
}
