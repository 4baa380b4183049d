//! Plans array functions that take their element type from a value, such as `array_fill(0, '{3}')`
//! and `array_position('{1,2}', x)`. Also plans MIN and MAX of arrays.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::AggregateFunction;
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions::{FILL, FILL_FROM};
use sql_functions::values::{array_text, lists};
use types::limits::ARRAY_DIMENSIONS_MAX;
use types::value::{DataType, ElementType};

use super::conversion::conversion;
use super::{arrays, chars, comparable, parameters, whole_literals};
use crate::corrections::syntax::outer_names::MAKE_ARRAY;

/// Does the same as [`arrays::plan_call`], also for `array_fill`, and for functions that search a
/// literal.
///
/// # Errors
/// As [`arrays::plan_call`].
pub fn plan_call(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    if let ("array_fill", [value, ..])
    | ("array_append" | "array_remove", [Expr::Literal(..), value])
    | ("array_prepend", [value, Expr::Literal(..)]) = (name, args)
    {
        chars::check_element(&*narrow(value, schema)?.field(schema)?)?;
    }
    let mut typed;
    let args = match (name, args) {
        ("array_fill", [value, lengths] | [value, lengths, _]) => {
            let array =
                (0..count(lengths)).fold(narrow(value, schema)?, |row, _| make_array(vec![row]));
            let Some(array) = as_array_of(array, value, schema)? else {
                return Ok(None);
            };
            typed = args.to_vec();
            typed[0] = array;
            let name = if args.len() == 2 { FILL } else { FILL_FROM };
            return arrays::plan_call(name, &typed, schema);
        }
        (
            "array_append" | "array_position" | "array_positions" | "array_remove",
            [array @ Expr::Literal(..), value],
        ) => {
            typed =
                vec![as_array_of(array.clone(), value, schema)?.unwrap_or_else(|| array.clone())];
            typed.push(value.clone());
            &typed
        }
        ("array_prepend" | "width_bucket", [value, array @ Expr::Literal(..)]) => {
            typed = vec![value.clone()];
            typed.push(as_array_of(array.clone(), value, schema)?.unwrap_or_else(|| array.clone()));
            &typed
        }
        ("width_bucket", [value, array]) if !comparable::is_text_literal(value) => {
            let (given, array) = (value.field(schema)?, array.field(schema)?);
            comparable::check(&given, "<", lists::innermost(&array).0)?;
            args
        }
        _ => args,
    };
    arrays::plan_call(name, args, schema)
}

fn narrow(value: &Expr, schema: &DFSchema) -> Result<Expr> {
    whole_literals::typed(parameters::typed(value.clone(), schema)?)
}

/// Converts a literal or an array to an array of values that have the type of `value`. Returns
/// `None` if there are no such arrays.
fn as_array_of(array: Expr, value: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let field = narrow(value, schema)?.field(schema)?;
    let to = lists::of_named(&field).or_else(|| {
        let element = match lists::data_type(&field) {
            // The other elements can have more digits than the value.
            DataType::Decimal { .. } => DataType::Numeric(None),
            other => other,
        };
        let element = ElementType::try_from(element).ok()?;
        Some(lists::field("", element, true))
    });
    let to = to.filter(|_| !field.data_type().is_nested());
    to.map(|to| conversion(array, &Arc::new(to), false, schema))
        .transpose()
}

/// Returns the number of dimensions for `array_fill`, which is part of the type of its result. It
/// is 1 unless the argument lists the lengths. The function fails if there are more.
fn count(lengths: &Expr) -> usize {
    let count = match lengths {
        Expr::ScalarFunction(call) if call.func.name() == MAKE_ARRAY => call.args.len(),
        Expr::ScalarFunction(call) if call.func.name().starts_with('$') && call.args.len() == 1 => {
            call.args.first().map_or(1, count)
        }
        Expr::Cast(cast) => count(&cast.expr),
        Expr::Literal(text, _) => {
            let all = text.try_as_str().flatten().map(array_text::parse_all);
            all.and_then(std::result::Result::ok)
                .map_or(1, |all| all.len())
        }
        _ => 1,
    };
    count.clamp(1, ARRAY_DIMENSIONS_MAX)
}

/// Rewrites MIN and MAX of arrays, which Arrow compares differently, as the first value in the
/// order of the arrays. Other calls stay unchanged.
///
/// # Errors
/// As [`arrays::sort_key`].
pub fn extreme(call: &mut AggregateFunction, schema: &DFSchema) -> Result<()> {
    let is_min = call.func.name() == "min";
    if let [array] = call.params.args.as_slice()
        && (is_min || call.func.name() == "max")
        && matches!(array.get_type(schema), Ok(ArrowType::List(_)))
        && matches!(lists::data_type(&*array.field(schema)?), DataType::Array(_))
    {
        let key = arrays::sort_key(array.clone(), schema)?;
        call.params.order_by = vec![key.sort(is_min, false)];
        call.params.distinct = false;
        call.func = first_value_udaf();
    }
    Ok(())
}
