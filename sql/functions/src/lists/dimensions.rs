//! Checks arrays of arrays. In PostgreSQL, all rows of an array have the same number of elements.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::SqlState;

use crate::errors::external;
use crate::function_named;
use crate::values::dimensions;

/// Name of the function that checks the rows of an array.
const NAME: &str = "$with_dimensions";

/// Returns true for the type of arrays whose elements are arrays.
pub fn has_dimensions(of: &ArrowType) -> bool {
    match of {
        ArrowType::List(item) => matches!(item.data_type(), ArrowType::List(_)),
        _ => false,
    }
}

/// Returns an expression that has the value of `array`, but fails if its rows have different
/// lengths, or are empty or NULL.
pub fn with_dimensions(array: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(WithDimensions {
        signature: Signature::any(1, Volatility::Immutable),
    });
    function.call(vec![array])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct WithDimensions {
    signature: Signature,
}

impl ScalarUDFImpl for WithDimensions {
    function_named!(NAME);

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types {
            [of] => Ok(of.clone()),
            _ => internal_err!("{} takes exactly one argument", self.name()),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields {
            [field] => Ok(Arc::clone(field)),
            _ => internal_err!("{} takes exactly one argument", self.name()),
        }
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(value) = args.args.pop() else {
            return internal_err!("{} takes exactly one argument", self.name());
        };
        let arrays = value.to_array(1)?;
        let is_valid = arrays.as_list_opt::<i32>().is_none_or(|arrays| {
            let mut all = (0..arrays.len()).filter(|at| arrays.is_valid(*at));
            all.all(|at| dimensions(&arrays.value(at)).is_some())
        });
        match is_valid {
            true => Ok(value),
            false => Err(external(
                SqlState::ArraySubscriptError.failed(dimensions::UNEVEN),
            )),
        }
    }
}

/// Returns the number of elements in each dimension of an array. Returns `None` if its rows have
/// different lengths, or are empty or NULL. The recursion is as deep as the type of the array,
/// which the parser limits.
fn dimensions(elements: &ArrayRef) -> Option<Vec<usize>> {
    let mut all = vec![elements.len()];
    let Some(rows) = elements.as_list_opt::<i32>() else {
        return Some(all);
    };
    let mut of_rows = (0..rows.len()).map(|at| match rows.is_valid(at) {
        true => dimensions(&rows.value(at)).filter(|of_row| !of_row.contains(&0)),
        false => None,
    });
    if let Some(first) = of_rows.next() {
        let first = first?;
        if !of_rows.all(|of_row| of_row.as_ref() == Some(&first)) {
            return None;
        }
        all.extend(first);
    }
    Some(all)
}
