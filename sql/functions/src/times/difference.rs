//! `timestamp - timestamp`, which is an interval of days and a time, as in PostgreSQL.

use std::sync::Arc;

use datafusion::arrow::array::types::{IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::arrow::array::{ArrayRef, AsArray, PrimitiveArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, IntervalMonthDayNano, IntervalUnit};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use types::SqlState;
use types::infinity;
use types::value::DataType;

use crate::errors::{external, failed};
use crate::function_named;
use crate::values::convert;

const MICROS_PER_DAY: i64 = 86_400_000_000;
const NANOS_PER_MICRO: i64 = 1_000;

/// Returns `left - right` for two timestamps or dates.
pub fn difference(left: Expr, right: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(Difference {
        signature: Signature::user_defined(Volatility::Immutable),
    });
    Expr::ScalarFunction(ScalarFunction::new_udf(
        Arc::new(function),
        vec![left, right],
    ))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Difference {
    signature: Signature,
}

impl ScalarUDFImpl for Difference {
    function_named!("timestamp_difference");

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        let common = match types.iter().any(convert::is_instant) {
            true => DataType::DateTime,
            false => DataType::Timestamp,
        };
        Ok(vec![convert::arrow_type(common); types.len()])
    }

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Interval(IntervalUnit::MonthDayNano))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let [left, right] = arrays.as_slice() else {
            return internal_err!("a difference takes exactly two operands");
        };
        let pairs = left
            .as_primitive::<TimestampMicrosecondType>()
            .iter()
            .zip(right.as_primitive::<TimestampMicrosecondType>());
        let differences: Result<Vec<Option<IntervalMonthDayNano>>> = pairs
            .map(|pair| match pair {
                (Some(left), Some(right)) => between(left, right).map(Some),
                _ => Ok(None),
            })
            .collect();
        let array = PrimitiveArray::<IntervalMonthDayNanoType>::from_iter(differences?);
        let array: ArrayRef = Arc::new(array);
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}

fn between(left: i64, right: i64) -> Result<IntervalMonthDayNano> {
    if infinity::of_time(left)
        .or(infinity::of_time(right))
        .is_some()
    {
        return Err(external(failed("cannot subtract infinite timestamps")));
    }
    let out_of_range = || external(SqlState::DatetimeOverflow.failed("interval out of range"));
    let micros = left.checked_sub(right).ok_or_else(out_of_range)?;
    let days = i32::try_from(micros / MICROS_PER_DAY).map_err(|_| out_of_range())?;
    let nanos = micros % MICROS_PER_DAY * NANOS_PER_MICRO;
    Ok(IntervalMonthDayNano::new(0, days, nanos))
}
