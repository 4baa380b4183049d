//! The function `pg_sleep`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use datafusion::arrow::array::{Array, StringArray};
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::Result;
use datafusion::common::cast::as_float64_array;
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use sql_catalog::work;
use types::{Error, ErrorCode};

use crate::function_named;
use crate::postgres::{external, type_name};
use crate::refuse;

/// Interval at which a waiting statement checks whether it was cancelled.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// Longest time to wait, in seconds. Every statement has an earlier deadline.
const LONGEST_S: f64 = 86_400.0;

/// Returns the function if it has this name.
pub fn function(name: &str) -> Option<ScalarUDF> {
    (name == "pg_sleep").then(|| {
        ScalarUDF::new_from_impl(Sleep {
            signature: Signature::user_defined(Volatility::Volatile),
        })
    })
}

/// A function that waits for a number of seconds. Its result is an empty text.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Sleep {
    signature: Signature,
}

impl ScalarUDFImpl for Sleep {
    function_named!("pg_sleep");

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match given {
            [seconds] if seconds.is_numeric() || seconds.is_null() => Ok(vec![ArrowType::Float64]),
            _ => {
                let given: Vec<String> = given.iter().map(type_name).collect();
                refuse!(
                    UndefinedFunction,
                    "function pg_sleep({}) does not exist",
                    given.join(", ")
                )
            }
        }
    }

    fn return_type(&self, _given: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Utf8)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let seconds = as_float64_array(&arrays[0])?;
        let mut results = Vec::with_capacity(rows);
        for row in 0..rows {
            // A constant argument has only one value.
            let row = if seconds.len() == rows { row } else { 0 };
            results.push(match seconds.is_valid(row) {
                true => {
                    wait(seconds.value(row))?;
                    Some("")
                }
                false => None,
            });
        }
        Ok(ColumnarValue::Array(Arc::new(StringArray::from(results))))
    }
}

/// Waits on the thread of the statement, which no other statement uses.
///
/// # Errors
/// Returns an error once the statement is cancelled, as at its deadline, and in a background job,
/// because all jobs share a thread.
fn wait(seconds: f64) -> Result<()> {
    work::long().map_err(external)?;
    if !work::has_own_thread() {
        let message = "pg_sleep cannot run in the background";
        return Err(external(Error::new(ErrorCode::SqlExecutionError, message)));
    }
    // A negative number is an error here and means not to wait.
    let time = Duration::try_from_secs_f64(seconds.min(LONGEST_S)).unwrap_or_default();
    let end = Instant::now() + time;
    loop {
        work::long().map_err(external)?;
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        std::thread::sleep(left.min(CHECK_INTERVAL));
    }
}
