//! Plans assignments to elements of arrays and JSON, such as `SET a[1] = 5` and `SET j['a'] = '5'`,
//! and to slices of arrays.

use std::sync::Arc;

use datafusion::common::{DFSchema, Result};
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::Expr;
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions::{SET_ELEMENT, SET_SLICE, SET_VALUE};
use sql_functions::postgres;
use sql_functions::refuse;
use sql_functions::values::cast_pairs::is_assignable;
use sql_functions::values::{convert, lists};
use types::value::DataType;

use super::conversion::conversion;
use super::{arrays, parameters};
use crate::corrections::syntax::arrays::VALUES;

/// Plans a call of [`WITH_ELEMENT`].
///
/// [`WITH_ELEMENT`]: crate::corrections::syntax::arrays::WITH_ELEMENT
///
/// # Errors
/// If the old value is neither JSON nor an array, or if the element or a subscript has the wrong
/// type.
pub fn plan(args: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let [before, element, subscripts @ ..] = args else {
        return refuse!(SyntaxError, "an assignment needs a column and a value");
    };
    let of = lists::data_type(&*before.field(schema)?);
    let planned = match (of, subscripts) {
        (DataType::Array(of), [at]) if of.dimensions() == 1 => {
            let at = assigned(at, DataType::Int, schema)?;
            let element = assigned(element, of.into(), schema)?;
            arrays::plan_call(SET_ELEMENT, &[before.clone(), at, element], schema)?
        }
        (DataType::Array(of), _) => {
            let at = numbers(subscripts.iter(), schema)?;
            let element = assigned(element, of.innermost(), schema)?;
            arrays::plan_call(SET_VALUE, &[before.clone(), at, element], schema)?
        }
        (DataType::Json, _) => {
            let mut args = vec![before.clone(), assigned(element, of, schema)?];
            args.extend_from_slice(subscripts);
            postgres::function(postgres::JSON_SET_ELEMENT, None).map(|set| set.call(args))
        }
        _ => None,
    };
    checked(planned, of)
}

/// Plans a call of [`WITH_SLICE`].
///
/// [`WITH_SLICE`]: crate::corrections::syntax::arrays::WITH_SLICE
///
/// # Errors
/// If the old value is not an array, or if the new values or a subscript have the wrong type.
pub fn plan_slice(args: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let [before, source, marks, bounds @ ..] = args else {
        return refuse!(SyntaxError, "an assignment needs a column and a value");
    };
    let element = match lists::data_type(&*before.field(schema)?) {
        DataType::Array(element) => element.with_dimensions(1),
        DataType::Json => return refuse!(SyntaxError, "jsonb subscript does not support slices"),
        other => return checked(None, other),
    };
    let source = assigned(source, DataType::Array(element), schema)?;
    let values = arrays::plan_call(VALUES, std::slice::from_ref(&source), schema)?;
    let first = numbers(bounds.iter().step_by(2), schema)?;
    let last = numbers(bounds.iter().skip(1).step_by(2), schema)?;
    let args = [
        before.clone(),
        first,
        last,
        marks.clone(),
        values.unwrap_or(source),
    ];
    checked(
        arrays::plan_call(SET_SLICE, &args, schema)?,
        DataType::Array(element),
    )
}

/// Returns subscripts as an array of INTs.
fn numbers<'a>(all: impl Iterator<Item = &'a Expr>, schema: &DFSchema) -> Result<Expr> {
    let all = all.map(|number| assigned(number, DataType::Int, schema));
    Ok(make_array(all.collect::<Result<_>>()?))
}

/// Returns the planned assignment, or the error for a type without subscripts.
fn checked(planned: Option<Expr>, of: DataType) -> Result<Expr> {
    match planned {
        Some(planned) => Ok(planned),
        None => refuse!(
            SyntaxError,
            "cannot subscript type {} because it does not support subscripting",
            of.name().postgres
        ),
    }
}

/// Converts a value as an assignment does, which allows fewer conversions than CAST.
fn assigned(value: &Expr, to: DataType, schema: &DFSchema) -> Result<Expr> {
    let field = convert::field("", to, true);
    let mut value = value.clone();
    parameters::set_type(&mut value, field.clone());
    let value = parameters::typed(value, schema)?;
    let given = value.field(schema)?;
    let from = lists::data_type(&given);
    let is_untyped = given.data_type().is_null()
        || (from == DataType::Text && matches!(value, Expr::Literal(..) | Expr::Placeholder(_)));
    let is_array = |of: DataType| matches!(of, DataType::Array(_));
    if !is_untyped && (!is_assignable(from, to) || is_array(from) != is_array(to)) {
        let (from, to) = (from.name().postgres, to.name().postgres);
        return refuse!(
            SyntaxError,
            "subscripted assignment requires type {to} but expression is of type {from}"
        );
    }
    conversion(value, &Arc::new(field), false, schema)
}
