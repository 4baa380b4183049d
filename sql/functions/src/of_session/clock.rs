//! The function `clock_timestamp`. Unlike `now`, it returns the current time and not that of the
//! statement.

use std::time::SystemTime;

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::value::{DataType, Value};

use crate::function_named;
use crate::values::convert;

const NAME: &str = "clock_timestamp";

/// Returns the function if it has this name.
pub fn function(name: &str) -> Option<ScalarUDF> {
    (name == NAME).then(|| {
        ScalarUDF::new_from_impl(ClockTimestamp {
            signature: Signature::nullary(Volatility::Volatile),
        })
    })
}

/// Reads the clock once per batch, so up to a few thousand rows get the same time.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ClockTimestamp {
    signature: Signature,
}

impl ScalarUDFImpl for ClockTimestamp {
    function_named!(NAME);

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of {NAME} is that of its field")
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(convert::field(NAME, DataType::DateTime, false).into())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        let micros = since.unwrap_or_default().as_micros();
        let now = Value::DateTime(i64::try_from(micros).unwrap_or(i64::MAX));
        let now = convert::to_scalar(DataType::DateTime, &now)?;
        Ok(ColumnarValue::Scalar(now))
    }
}
