//! Plans assignments to elements of arrays and JSON, such as `SET a[1] = 5` and `SET j['a'] = '5'`.

use std::sync::Arc;

use datafusion::common::{DFSchema, Result, not_impl_err, plan_err};
use datafusion::logical_expr::Expr;
use types::value::DataType;

use super::array_functions::SET_ELEMENT;
use super::conversion::conversion;
use super::{arrays, parameters};
use crate::query::expr_types::ExprTypes;
use crate::query::postgres;
use crate::query::values::{convert, lists};

/// Plans a call of [`WITH_ELEMENT`].
///
/// [`WITH_ELEMENT`]: crate::query::syntax::arrays::WITH_ELEMENT
///
/// # Errors
/// If the old value is neither JSON nor an array with one dimension, or if the element or a
/// subscript has the wrong type.
pub fn plan(args: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let [before, element, subscripts @ ..] = args else {
        return plan_err!("an assignment needs a column and a value");
    };
    let of = lists::data_type(&*before.field(schema)?);
    let planned = match (of, subscripts) {
        (DataType::Array(of), [at]) if of.dimensions() == 1 => {
            let at = assigned(at, DataType::Int, schema)?;
            let element = assigned(element, of.into(), schema)?;
            arrays::plan_call(SET_ELEMENT, &[before.clone(), at, element], schema)?
        }
        (DataType::Array(_), _) => {
            return not_impl_err!(
                "assignments to elements of an array with several dimensions; assign the whole \
                 array"
            );
        }
        (DataType::Json, _) => {
            let mut args = vec![before.clone(), assigned(element, of, schema)?];
            args.extend_from_slice(subscripts);
            postgres::function(postgres::JSON_SET_ELEMENT, None).map(|set| set.call(args))
        }
        _ => None,
    };
    match planned {
        Some(planned) => Ok(planned),
        None => plan_err!(
            "cannot subscript type {} because it does not support subscripting",
            of.name().postgres
        ),
    }
}

/// Converts a value as an assignment does, which allows fewer conversions than CAST.
fn assigned(value: &Expr, to: DataType, schema: &DFSchema) -> Result<Expr> {
    use DataType::{Date, DateTime, Text, Time, Timestamp};
    let field = convert::field("", to, true);
    let mut value = value.clone();
    parameters::set_type(&mut value, field.clone());
    let value = parameters::typed(value, schema)?;
    let given = value.field(schema)?;
    let from = lists::data_type(&given);
    let is_untyped = given.data_type().is_null()
        || (from == Text && matches!(value, Expr::Literal(..) | Expr::Placeholder(_)));
    let is_assignable = from == to
        || (from.is_numeric() && to.is_numeric())
        || (to == Text && !matches!(from, DataType::Array(_)))
        || matches!(
            (from, to),
            (
                Timestamp | DateTime | Date,
                Timestamp | DateTime | Date | Time
            )
        );
    if !is_untyped && !is_assignable {
        let (from, to) = (from.name().postgres, to.name().postgres);
        return plan_err!(
            "subscripted assignment requires type {to} but expression is of type {from}"
        );
    }
    conversion(value, &Arc::new(field), false, schema)
}
