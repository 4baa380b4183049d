//! Plans subscripts and slices of arrays. In `a[1][2]`, both subscripts name one value, but
//! DataFusion's planner passes one subscript after the other. Each call therefore replaces the
//! previous one.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_nested::expr_fn::{array_element, array_slice, make_array};
use datafusion::logical_expr::planner::RawFieldAccessExpr;
use datafusion::logical_expr::{Expr, GetFieldAccess, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions::{SLICE, SLICES, SUBSCRIPT, SUBSCRIPTS};
use sql_functions::postgres;
use sql_functions::refuse;
use sql_functions::values::convert;
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::DataType;

use super::arrays;
use super::conversion::conversion;

/// A pair of brackets after an array.
#[derive(Clone)]
enum Subscript {
    /// `[at]`
    At(Expr),
    /// `[first:last]`
    Between(Expr, Expr),
}

use Subscript::{At, Between};

/// Returns true for a subscript that follows another one of the same array.
pub fn continues(access: &RawFieldAccessExpr) -> bool {
    !matches!(access.field_access, GetFieldAccess::NamedStructField { .. })
        && previous(&access.expr).is_some()
}

/// Returns the value or the part of an array that subscripts name. Returns `None` for other types.
///
/// # Errors
/// If a subscript is no number, or if there are more than [`ARRAY_DIMENSIONS_MAX`].
pub fn plan(access: &RawFieldAccessExpr, schema: &DFSchema) -> Result<Option<Expr>> {
    let subscript = match &access.field_access {
        GetFieldAccess::ListIndex { key } => At(Expr::clone(key)),
        GetFieldAccess::ListRange {
            start,
            stop,
            stride,
        } if **stride == lit(1_i64) => Between(Expr::clone(start), Expr::clone(stop)),
        _ => return Ok(None),
    };
    let (array, mut all) = match previous(&access.expr) {
        Some((array, all)) => (array.clone(), all),
        None => (access.expr.clone(), Vec::new()),
    };
    all.push(subscript);
    if all.len() > ARRAY_DIMENSIONS_MAX {
        return refuse!(
            LimitExceeded,
            "number of array dimensions ({}) exceeds the maximum allowed ({ARRAY_DIMENSIONS_MAX})",
            all.len()
        );
    }
    match all.as_slice() {
        [subscript] if is_of_rows(&array, schema) => of_rows(array, subscript, schema).map(Some),
        [At(at)] => arrays::plan_call(SUBSCRIPT, &[array, at.clone()], schema),
        [Between(first, last)] => {
            arrays::plan_call(SLICE, &[array, first.clone(), last.clone()], schema)
        }
        all if all.iter().all(|subscript| matches!(subscript, At(_))) => {
            let at = numbers(all.iter().map(last), schema)?;
            arrays::plan_call(SUBSCRIPTS, &[array, at], schema)
        }
        all => {
            let first = numbers(all.iter().map(first), schema)?;
            let last = numbers(all.iter().map(last), schema)?;
            arrays::plan_call(SLICES, &[array, first, last], schema)
        }
    }
}

/// Returns true for an array of rows that have no composite type.
fn is_of_rows(array: &Expr, schema: &DFSchema) -> bool {
    matches!(array.get_type(schema), Ok(ArrowType::List(item))
        if matches!(item.data_type(), ArrowType::Struct(_)))
}

/// Returns an element or a slice of an array of rows. DataFusion's functions would count negative
/// subscripts from the end.
fn of_rows(array: Expr, subscript: &Subscript, schema: &DFSchema) -> Result<Expr> {
    let bigint = Arc::new(convert::field("", DataType::BigInt, true));
    let at_least = |at: &Expr, least: i64| {
        let at = conversion(at.clone(), &bigint, false, schema)?;
        match postgres::function("int8larger", None) {
            Some(larger) => Ok(larger.call(vec![at, lit(least)])),
            None => refuse!(UndefinedFunction, "function int8larger does not exist"),
        }
    };
    Ok(match subscript {
        At(at) => array_element(array, at_least(at, 0)?),
        Between(first, last) => array_slice(array, at_least(first, 1)?, at_least(last, 0)?, None),
    })
}

/// Returns the array and the subscripts of an expression that this module has planned.
fn previous(expr: &Expr) -> Option<(&Expr, Vec<Subscript>)> {
    match arrays::planned(expr)? {
        (SUBSCRIPT, [array, at]) => Some((array, vec![At(at.clone())])),
        (SLICE, [array, first, last]) => Some((array, vec![Between(first.clone(), last.clone())])),
        (SUBSCRIPTS, [array, Expr::ScalarFunction(at)]) => {
            Some((array, at.args.iter().cloned().map(At).collect()))
        }
        (
            SLICES,
            [
                array,
                Expr::ScalarFunction(first),
                Expr::ScalarFunction(last),
            ],
        ) => {
            let bounds = first.args.iter().cloned().zip(last.args.iter().cloned());
            Some((
                array,
                bounds.map(|(first, last)| Between(first, last)).collect(),
            ))
        }
        _ => None,
    }
}

/// Returns the first subscript of a part. Next to a slice, a single subscript is the last one of a
/// part that begins with 1.
fn first(subscript: &Subscript) -> Expr {
    match subscript {
        At(_) => lit(1_i32),
        Between(first, _) => first.clone(),
    }
}

fn last(subscript: &Subscript) -> Expr {
    match subscript {
        At(last) | Between(_, last) => last.clone(),
    }
}

/// Returns an array of INTs.
fn numbers(all: impl Iterator<Item = Expr>, schema: &DFSchema) -> Result<Expr> {
    let int = Arc::new(convert::field("", DataType::Int, true));
    let all = all.map(|number| conversion(number, &int, false, schema));
    Ok(make_array(all.collect::<Result<_>>()?))
}
