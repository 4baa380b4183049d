//! Functions for infinite dates and times, which DataFusion would treat like finite ones.

use std::sync::Arc;

use datafusion::arrow::array::types::{Date32Type, TimestampMicrosecondType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, TimeUnit};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::infinity;
use types::value::DataType;

use super::dates;
use crate::errors::{external, failed};
use crate::function_named;
use crate::time_zone;
use crate::values::convert;
use crate::values::datetime::infinite::start_of_date;
use crate::values::datetime::zones::UTC;

/// The function that returns the start of a date. It never fails for a date that DATE supports.
pub const MIDNIGHT: &str = "$midnight";

/// Returns the start of a date as a TIMESTAMP, or as a DATETIME in the time zone of the session.
pub fn midnight(date: Expr, to: DataType) -> Expr {
    let function = ScalarUDF::new_from_impl(Midnight {
        to: convert::arrow_type(to),
        signature: Signature::exact(vec![ArrowType::Date32], Volatility::Immutable),
    });
    function.call(vec![date])
}

/// Returns an expression that has the value of `expr`, but fails if this is an infinite date or
/// time.
pub fn finite(expr: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(Finite {
        signature: Signature::any(1, Volatility::Immutable),
    });
    function.call(vec![expr])
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Midnight {
    to: ArrowType,
    signature: Signature,
}

impl ScalarUDFImpl for Midnight {
    function_named!(MIDNIGHT);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.to.clone())
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(Field::new(MIDNIGHT, self.to.clone(), nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value] = args.args.as_slice() else {
            return internal_err!("{MIDNIGHT} takes exactly one argument");
        };
        let array = value.to_array(1)?;
        // The start of a date is a local time, so a DATETIME depends on the time zone of the
        // session.
        let zone = match convert::is_instant(&self.to) {
            true => time_zone::current(),
            false => UTC,
        };
        let start = |days: i32| {
            let start = start_of_date(days).and_then(|start| zone.instant_of(start));
            start.ok_or_else(|| external(dates::out_of_range()))
        };
        let starts: PrimitiveArray<TimestampMicrosecondType> =
            array.as_primitive::<Date32Type>().try_unary(start)?;
        let starts: ArrayRef = Arc::new(starts.with_data_type(self.to.clone()));
        Ok(match value {
            ColumnarValue::Scalar(_) => {
                ColumnarValue::Scalar(ScalarValue::try_from_array(&starts, 0)?)
            }
            ColumnarValue::Array(_) => ColumnarValue::Array(starts),
        })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Finite {
    signature: Signature,
}

impl ScalarUDFImpl for Finite {
    function_named!("$finite");

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types {
            [of] => Ok(of.clone()),
            _ => internal_err!("{} takes exactly one argument", self.name()),
        }
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(value) = args.args.pop() else {
            return internal_err!("{} takes exactly one argument", self.name());
        };
        let array = value.to_array(1)?;
        let is_infinite = match array.data_type() {
            ArrowType::Timestamp(TimeUnit::Microsecond, _) => {
                let mut times = array
                    .as_primitive::<TimestampMicrosecondType>()
                    .iter()
                    .flatten();
                times.any(|time| infinity::of_time(time).is_some())
            }
            ArrowType::Date32 => {
                let mut dates = array.as_primitive::<Date32Type>().iter().flatten();
                dates.any(|date| infinity::of_date(date).is_some())
            }
            _ => false,
        };
        match is_infinite {
            true => Err(external(failed(
                "the function does not support infinite dates and times",
            ))),
            false => Ok(value),
        }
    }
}
