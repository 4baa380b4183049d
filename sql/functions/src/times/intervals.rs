//! Functions and operators that take or return an INTERVAL.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::types::{
    Decimal128Type, Float64Type, IntervalMonthDayNanoType, Time64MicrosecondType,
    TimestampMicrosecondType,
};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Float64Array, IntervalMonthDayNanoArray,
    Time64MicrosecondArray,
};
use datafusion::arrow::datatypes::{
    DataType as ArrowType, IntervalMonthDayNano, IntervalUnit, TimeUnit,
};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use types::SqlState;
use types::interval::Interval;
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};

use super::interval_math::{self, MICROS_PER_DAY};
use crate::any_types::{AnyFunction, Made};
use crate::by_row::type_name;
use crate::errors::{external, failed};
use crate::function_named;
use crate::json;
use crate::refuse;
use crate::values::cast_error::LONG_INTERVAL;
use crate::values::convert;
use crate::values::interval::{self, is_interval};

/// The type of an argument or result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Interval,
    Instant,
    Time,
    Number,
    Text,
    /// The length of an interval, by which intervals are compared. Only results have this type.
    Key,
}

#[derive(Clone, Debug)]
enum Datum {
    Interval(Interval),
    /// Microseconds since 1970.
    Instant(i64),
    /// Microseconds since midnight.
    Time(i64),
    Number(f64),
    Text(String),
    /// Microseconds.
    Key(i128),
}

struct Function {
    name: &'static str,
    args: &'static [Kind],
    result: Kind,
    call: fn(&[Datum]) -> types::Result<Datum>,
}

const fn function(
    name: &'static str,
    args: &'static [Kind],
    result: Kind,
    call: fn(&[Datum]) -> types::Result<Datum>,
) -> Function {
    Function {
        name,
        args,
        result,
        call,
    }
}

const FUNCTIONS: &[Function] = &[
    function("+", &[Kind::Time, Kind::Interval], Kind::Time, |args| {
        Ok(Datum::Time(
            (time(args, 0) + interval_at(args, 1).micros).rem_euclid(MICROS_PER_DAY),
        ))
    }),
    function("-", &[Kind::Time, Kind::Interval], Kind::Time, |args| {
        Ok(Datum::Time(
            (time(args, 0) - interval_at(args, 1).micros).rem_euclid(MICROS_PER_DAY),
        ))
    }),
    function("-", &[Kind::Time, Kind::Time], Kind::Interval, |args| {
        Ok(Datum::Interval(Interval {
            micros: time(args, 0) - time(args, 1),
            ..Interval::default()
        }))
    }),
    function(
        "*",
        &[Kind::Interval, Kind::Number],
        Kind::Interval,
        |args| {
            let factor = number(args, 1);
            interval_math::scaled(interval_at(args, 0), |part| part * factor).map(Datum::Interval)
        },
    ),
    function(
        "/",
        &[Kind::Interval, Kind::Number],
        Kind::Interval,
        |args| {
            let divisor = number(args, 1);
            if divisor == 0.0 {
                return Err(SqlState::DivisionByZero.failed("division by zero"));
            }
            interval_math::scaled(interval_at(args, 0), |part| part / divisor).map(Datum::Interval)
        },
    ),
    function(
        "date_part",
        &[Kind::Text, Kind::Interval],
        Kind::Number,
        |args| interval_math::part(interval_at(args, 1), text(args, 0)).map(Datum::Number),
    ),
    function(
        "date_trunc",
        &[Kind::Text, Kind::Interval],
        Kind::Interval,
        |args| interval_math::truncated(interval_at(args, 1), text(args, 0)).map(Datum::Interval),
    ),
    function(
        "age",
        &[Kind::Instant, Kind::Instant],
        Kind::Interval,
        |args| interval_math::age(instant(args, 0), instant(args, 1)).map(Datum::Interval),
    ),
    function("justify_days", &[Kind::Interval], Kind::Interval, |args| {
        interval_math::with_months(interval_at(args, 0)).map(Datum::Interval)
    }),
    function("justify_hours", &[Kind::Interval], Kind::Interval, |args| {
        interval_math::with_days(interval_at(args, 0)).map(Datum::Interval)
    }),
    function(
        "justify_interval",
        &[Kind::Interval],
        Kind::Interval,
        |args| interval_math::justified(interval_at(args, 0)).map(Datum::Interval),
    ),
    function(
        "make_interval",
        &[Kind::Number; 7],
        Kind::Interval,
        |args| {
            let parts = [0, 1, 2, 3, 4, 5, 6].map(|at| number(args, at));
            interval_math::make(parts).map(Datum::Interval)
        },
    ),
    // Returns a number with the same order as the interval. Comparisons use it.
    function("$interval_key", &[Kind::Interval], Kind::Key, |args| {
        Ok(Datum::Key(interval_at(args, 0).length()))
    }),
];

fn interval_at(args: &[Datum], at: usize) -> Interval {
    match args.get(at) {
        Some(Datum::Interval(interval)) => *interval,
        _ => Interval::default(),
    }
}

fn instant(args: &[Datum], at: usize) -> i64 {
    match args.get(at) {
        Some(Datum::Instant(micros)) => *micros,
        _ => 0,
    }
}

fn time(args: &[Datum], at: usize) -> i64 {
    match args.get(at) {
        Some(Datum::Time(micros)) => *micros,
        _ => 0,
    }
}

fn number(args: &[Datum], at: usize) -> f64 {
    match args.get(at) {
        Some(Datum::Number(number)) => *number,
        _ => 0.0,
    }
}

fn text(args: &[Datum], at: usize) -> &str {
    match args.get(at) {
        Some(Datum::Text(text)) => text,
        _ => "",
    }
}

const fn choosing(name: &'static str, call: fn(&[Value]) -> types::Result<Value>) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=usize::MAX,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(DataType::Interval, call),
    }
}

/// NULLIF, GREATEST and LEAST. All arguments are intervals.
pub const CHOOSING_FUNCTIONS: &[AnyFunction] = &[
    choosing("$interval_nullif", |args| json::unless_equal(args, length)),
    choosing("$interval_greatest", |args| {
        json::most(args, Ordering::Greater, length)
    }),
    choosing("$interval_least", |args| {
        json::most(args, Ordering::Less, length)
    }),
];

fn length(value: &Value) -> types::Result<i128> {
    match value {
        Value::Interval(interval) => Ok(interval.length()),
        other => Err(failed(format!("{other:?} is not an interval"))),
    }
}

// ---- Functions for DataFusion -----------------------------------------------------------------

impl Kind {
    fn arrow(self) -> ArrowType {
        match self {
            Kind::Interval => ArrowType::Interval(IntervalUnit::MonthDayNano),
            Kind::Instant => convert::arrow_type(DataType::Timestamp),
            Kind::Time => ArrowType::Time64(TimeUnit::Microsecond),
            Kind::Number => ArrowType::Float64,
            Kind::Text => ArrowType::Utf8,
            Kind::Key => ArrowType::Decimal128(DECIMAL_PRECISION_MAX, 0),
        }
    }

    fn accepts(self, given: &ArrowType) -> bool {
        given.is_null()
            || match self {
                Kind::Interval => is_interval(given),
                Kind::Instant => matches!(given, ArrowType::Timestamp(..) | ArrowType::Date32),
                Kind::Time => matches!(given, ArrowType::Time64(_) | ArrowType::Time32(_)),
                Kind::Number => given.is_numeric(),
                Kind::Text => given.is_string(),
                Kind::Key => given.is_decimal(),
            }
    }

    /// Returns the value in a row, or `None` for NULL.
    fn datum(self, array: &ArrayRef, row: usize) -> Option<Datum> {
        if array.is_null(row) {
            return None;
        }
        Some(match self {
            Kind::Interval => {
                let value = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
                Datum::Interval(interval::from_arrow(value))
            }
            Kind::Instant => {
                Datum::Instant(array.as_primitive::<TimestampMicrosecondType>().value(row))
            }
            Kind::Time => Datum::Time(array.as_primitive::<Time64MicrosecondType>().value(row)),
            Kind::Number => Datum::Number(array.as_primitive::<Float64Type>().value(row)),
            Kind::Text => Datum::Text(array.as_string::<i32>().value(row).to_owned()),
            Kind::Key => Datum::Key(array.as_primitive::<Decimal128Type>().value(row)),
        })
    }

    fn array(self, results: Vec<Option<Datum>>) -> Result<ArrayRef> {
        let results = results.into_iter();
        Ok(match self {
            Kind::Interval => {
                let intervals: Result<Vec<Option<IntervalMonthDayNano>>> = results
                    .map(|result| match result {
                        Some(Datum::Interval(result)) => {
                            let result = interval::to_arrow(result);
                            let out_of_range =
                                || external(SqlState::Unsupported.failed(LONG_INTERVAL));
                            result.map(Some).ok_or_else(out_of_range)
                        }
                        _ => Ok(None),
                    })
                    .collect();
                Arc::new(IntervalMonthDayNanoArray::from(intervals?))
            }
            Kind::Time => {
                Arc::new(Time64MicrosecondArray::from_iter(results.map(
                    |result| match result {
                        Some(Datum::Time(micros)) => Some(micros),
                        _ => None,
                    },
                )))
            }
            Kind::Key => {
                let keys = results.map(|result| match result {
                    Some(Datum::Key(key)) => Some(key),
                    _ => None,
                });
                let keys = Decimal128Array::from_iter(keys);
                Arc::new(keys.with_precision_and_scale(DECIMAL_PRECISION_MAX, 0)?)
            }
            // No function returns an instant or a text.
            Kind::Number | Kind::Instant | Kind::Text => Arc::new(Float64Array::from_iter(
                results.map(|result| match result {
                    Some(Datum::Number(number)) => Some(number),
                    _ => None,
                }),
            )),
        })
    }
}

/// Returns the function with this name, or `None` if there is no such function for intervals.
pub fn udf(name: &str) -> Option<ScalarUDF> {
    let name = FUNCTIONS
        .iter()
        .find(|function| function.name == name)?
        .name;
    Some(ScalarUDF::new_from_impl(OfIntervals {
        name,
        signature: Signature::user_defined(Volatility::Immutable),
    }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfIntervals {
    name: &'static str,
    signature: Signature,
}

impl OfIntervals {
    fn choose(&self, given: &[ArrowType]) -> Result<&'static Function> {
        let fits = |function: &&Function| {
            let mut pairs = function.args.iter().zip(given);
            function.name == self.name
                && function.args.len() == given.len()
                && pairs.all(|(arg, given)| arg.accepts(given))
        };
        match FUNCTIONS.iter().find(fits) {
            Some(function) => Ok(function),
            None => {
                let given: Vec<String> = given.iter().map(type_name).collect();
                refuse!(
                    UndefinedFunction,
                    "function {}({}) does not exist",
                    self.name,
                    given.join(", ")
                )
            }
        }
    }
}

impl ScalarUDFImpl for OfIntervals {
    function_named!(self.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        let args = self.choose(given)?.args.iter();
        Ok(args.map(|kind| kind.arrow()).collect())
    }

    fn return_type(&self, taken: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.choose(taken)?.result.arrow())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<ArrowType> = args.args.iter().map(ColumnarValue::data_type).collect();
        let function = self.choose(&types)?;
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { args.number_rows };
        let arrays: Result<Vec<ArrayRef>> =
            args.args.iter().map(|arg| arg.to_array(rows)).collect();
        let arrays = arrays?;
        let mut results = Vec::with_capacity(rows);
        for row in 0..rows {
            let pairs = function.args.iter().zip(&arrays);
            let values: Option<Vec<Datum>> =
                pairs.map(|(kind, array)| kind.datum(array, row)).collect();
            let result = values.map(|values| (function.call)(&values)).transpose();
            results.push(result.map_err(external)?);
        }
        let array = function.result.array(results)?;
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}
