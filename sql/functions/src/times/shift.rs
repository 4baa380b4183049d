//! `timestamp + interval` and `timestamp - interval`, with PostgreSQL's errors. DataFusion's
//! planner panics if the result of its own operators is out of range. These operators also treat
//! infinite timestamps as finite ones.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::types::{IntervalMonthDayNanoType, TimestampMicrosecondType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, IntervalMonthDayNano, IntervalUnit};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use types::SqlState;
use types::infinity;
use types::value::DataType;

use super::dates;
use crate::errors::external;
use crate::function_named;
use crate::time_zone;
use crate::values::cast_error::LATE_YEARS;
use crate::values::datetime::FIRST_INSTANT;
use crate::values::datetime::zones::{UTC, Zone};
use crate::values::{convert, interval};

/// Returns `instant + interval`, or `instant - interval` if `op` is minus. The instant is a
/// timestamp.
pub fn shifted(instant: Expr, op: Operator, interval: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(Shift {
        is_back: op == Operator::Minus,
        signature: Signature::user_defined(Volatility::Immutable),
    });
    Expr::ScalarFunction(ScalarFunction::new_udf(
        Arc::new(function),
        vec![instant, interval],
    ))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Shift {
    /// True if the interval is subtracted.
    is_back: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Shift {
    function_named!();

    fn name(&self) -> &str {
        match self.is_back {
            true => "timestamp_before",
            false => "timestamp_after",
        }
    }

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        let instant = match given.first().is_some_and(convert::is_instant) {
            true => DataType::DateTime,
            false => DataType::Timestamp,
        };
        let interval = ArrowType::Interval(IntervalUnit::MonthDayNano);
        Ok(vec![convert::arrow_type(instant), interval])
    }

    fn return_type(&self, taken: &[ArrowType]) -> Result<ArrowType> {
        match taken.first() {
            Some(instant) => Ok(instant.clone()),
            None => internal_err!("{} takes exactly two operands", self.name()),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let [instants, intervals] = arrays.as_slice() else {
            return internal_err!("{} takes exactly two operands", self.name());
        };
        let zone = match convert::is_instant(instants.data_type()) {
            true => time_zone::current(),
            false => UTC,
        };
        let utc: Tz = "+00:00".parse()?;
        let pairs = instants
            .as_primitive::<TimestampMicrosecondType>()
            .iter()
            .zip(intervals.as_primitive::<IntervalMonthDayNanoType>());
        let shifted: Result<Vec<Option<i64>>> = pairs
            .map(|pair| match pair {
                (Some(at), Some(by)) => self.shift(at, by, (zone, utc)).map(Some),
                _ => Ok(None),
            })
            .collect();
        let array = PrimitiveArray::<TimestampMicrosecondType>::from_iter(shifted?);
        let array: ArrayRef = Arc::new(array.with_data_type(instants.data_type().clone()));
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}

impl Shift {
    fn shift(&self, at: i64, by: IntervalMonthDayNano, (zone, utc): (Zone, Tz)) -> Result<i64> {
        if infinity::of_time(at).is_some() {
            return Ok(at);
        }
        let shifted = match self.is_back {
            true if zone.is_utc() => TimestampMicrosecondType::subtract_month_day_nano(at, by, utc),
            false if zone.is_utc() => TimestampMicrosecondType::add_month_day_nano(at, by, utc),
            true => interval::negated(interval::from_arrow(by)).and_then(|by| zone.after(at, by)),
            false => zone.after(at, interval::from_arrow(by)),
        };
        if shifted.is_none() && (interval::from_arrow(by).length() < 0) == self.is_back {
            let message = format!("timestamp out of range; {LATE_YEARS}");
            return Err(external(SqlState::DatetimeOverflow.failed(message)));
        }
        let shifted = shifted.filter(|at| *at >= FIRST_INSTANT);
        shifted.ok_or_else(|| external(dates::out_of_range()))
    }
}
