//! Functions that return lists: the numbers or times of `generate_series`, and the positions in
//! another list. `query::syntax::set_functions` converts the lists to rows.

use std::sync::Arc;

use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::array::types::{
    Decimal128Type, Int64Type, IntervalMonthDayNanoType, TimestampMicrosecondType,
};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Decimal128Array, Int64Array, ListArray, new_empty_array,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::{cast, concat};
use datafusion::arrow::datatypes::{
    DataType as ArrowType, Field, FieldRef, IntervalMonthDayNano, IntervalUnit,
};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use types::SqlState;
use types::infinity;
use types::value::{DECIMAL_PRECISION_MAX, DataType};

use crate::bounded;
use crate::by_row::type_name;
use crate::errors::external;
use crate::function_named;
use crate::numbers::numeric_series;
use crate::refuse;
use crate::time_zone;
use crate::values::datetime::zones::{UTC, Zone};
use crate::values::interval::{self, is_interval};
use crate::values::{convert, lists, numerics, wire_types};
pub use sql_syntax::set_returning::{SERIES, SUBSCRIPTS};

/// The function that returns the numbers from 1 to the length of a list.
pub const POSITIONS: &str = "$positions";
/// The function that returns an empty list instead of NULL, and any other list unchanged.
pub const OR_EMPTY: &str = "$or_empty";

/// Returns the function of this name.
pub fn function(name: &str) -> Option<ScalarUDF> {
    let name = [SERIES, POSITIONS, SUBSCRIPTS, OR_EMPTY]
        .into_iter()
        .find(|known| *known == name)?;
    Some(ScalarUDF::new_from_impl(Lists {
        name,
        signature: Signature::user_defined(Volatility::Immutable),
    }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Lists {
    name: &'static str,
    signature: Signature,
}

impl Lists {
    fn unknown<T>(&self, given: &[ArrowType]) -> Result<T> {
        let name = match self.name {
            SERIES => "generate_series",
            _ => "generate_subscripts",
        };
        let given: Vec<String> = given.iter().map(type_name).collect();
        refuse!(
            UndefinedFunction,
            "function {name}({}) does not exist",
            given.join(", ")
        )
    }
}

impl ScalarUDFImpl for Lists {
    function_named!(self.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        let is_list = |of: &ArrowType| matches!(of, ArrowType::List(_) | ArrowType::Null);
        if self.name == SUBSCRIPTS && !given.first().is_some_and(is_list) {
            return self.unknown(given);
        }
        if self.name != SERIES {
            return Ok(given.to_vec());
        }
        if matches!(given.len(), 2 | 3) && given.iter().all(numerics::is_numeric) {
            return Ok(given.to_vec());
        }
        let is_whole = |of: &ArrowType| of.is_integer() || of.is_null();
        if matches!(given.len(), 2 | 3) && given.iter().all(is_whole) {
            let is_narrow = |of: &ArrowType| {
                !matches!(of, ArrowType::Int64 | ArrowType::UInt32 | ArrowType::UInt64)
            };
            let taken = match given.iter().all(is_narrow) {
                true => ArrowType::Int32,
                false => ArrowType::Int64,
            };
            return Ok(vec![taken; given.len()]);
        }
        let is_exact = |of: &ArrowType| is_whole(of) || of.is_decimal();
        if matches!(given.len(), 2 | 3) && given.iter().all(is_exact) {
            let scale = given.iter().map(scale_of).max().unwrap_or_default();
            let taken = ArrowType::Decimal128(DECIMAL_PRECISION_MAX, scale);
            return Ok(vec![taken; given.len()]);
        }
        let is_time = |of: &ArrowType| {
            of.is_string() || matches!(of, ArrowType::Timestamp(..) | ArrowType::Date32)
        };
        // As in PostgreSQL, the results are TIMESTAMPs if one of the bounds is a TIMESTAMP and none
        // has a time zone. Otherwise they have a time zone.
        let is_plain =
            |of: &ArrowType| matches!(of, ArrowType::Timestamp(..)) && !convert::is_instant(of);
        match given {
            [first, last, step]
                if is_time(first) && is_time(last) && (is_interval(step) || step.is_string()) =>
            {
                let bounds = [first, last];
                let has_zone = !bounds.into_iter().any(is_plain)
                    || bounds.into_iter().any(convert::is_instant);
                let time = convert::arrow_type(match has_zone {
                    true => DataType::DateTime,
                    false => DataType::Timestamp,
                });
                let interval = ArrowType::Interval(IntervalUnit::MonthDayNano);
                Ok(vec![time.clone(), time, interval])
            }
            _ => self.unknown(given),
        }
    }

    fn return_type(&self, taken: &[ArrowType]) -> Result<ArrowType> {
        let item = match taken.first() {
            Some(list) if self.name == OR_EMPTY => return Ok(list.clone()),
            Some(first) if self.name == SERIES => first.clone(),
            _ => ArrowType::Int32,
        };
        Ok(ArrowType::List(Arc::new(Field::new_list_field(item, true))))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let taken = args.arg_fields.iter().map(|arg| arg.data_type().clone());
        let field = Field::new(
            self.name,
            self.return_type(&taken.collect::<Vec<_>>())?,
            true,
        );
        Ok(Arc::new(match args.arg_fields {
            [list] if self.name == OR_EMPTY => {
                // Keep the type of the elements.
                let mut metadata = list.metadata().clone();
                metadata.retain(|key, _| [lists::KEY, lists::ENUM_KEY].contains(&key.as_str()));
                field.with_metadata(metadata)
            }
            _ => field,
        }))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        // Check for cancellation, because the optimizer may calculate many constants one after the
        // other.
        work::step(0).map_err(external)?;
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { args.number_rows };
        let arrays: Result<Vec<ArrayRef>> =
            args.args.iter().map(|arg| arg.to_array(rows)).collect();
        let arrays = arrays?;
        if self.name == OR_EMPTY {
            return or_empty(&arrays, is_constant);
        }
        let first = match args.arg_fields.first() {
            Some(field) if self.name == SUBSCRIPTS && wire_types::starts_at_zero(field) => 0,
            _ => 1,
        };
        let ArrowType::List(item) = args.return_field.data_type() else {
            return internal_err!("{} must return a list", self.name);
        };
        if numerics::is_numeric(item.data_type()) {
            return result(Arc::new(numeric_series::lists(&arrays, item)?), is_constant);
        }
        let mut values = Vec::new();
        let mut lengths = Vec::with_capacity(rows);
        let mut valid = Vec::with_capacity(rows);
        for row in 0..rows {
            let before = values.len();
            // Arrow does not mark the values of an untyped NULL as missing.
            let is_null = |array: &ArrayRef| array.data_type().is_null() || array.is_null(row);
            let is_null = arrays.iter().any(is_null);
            if !is_null {
                self.add(&arrays, row, first, &mut values)?;
            }
            lengths.push(values.len() - before);
            valid.push(!is_null);
        }
        let values: ArrayRef = match item.data_type() {
            ArrowType::Decimal128(precision, scale) => {
                let numbers = values.into_iter().map(i128::from);
                let numbers = Decimal128Array::from_iter_values(numbers);
                Arc::new(numbers.with_precision_and_scale(*precision, *scale)?)
            }
            item => cast(&Int64Array::from(values), item)?,
        };
        let lists = ListArray::try_new(
            Arc::clone(item),
            OffsetBuffer::from_lengths(lengths),
            values,
            Some(NullBuffer::from(valid)),
        )?;
        result(Arc::new(lists), is_constant)
    }
}

impl Lists {
    /// Appends the list for one row. `first` is the first subscript. A DECIMAL becomes an integer,
    /// whose last digits are its decimal places.
    fn add(
        &self,
        arrays: &[ArrayRef],
        row: usize,
        first: i64,
        values: &mut Vec<i64>,
    ) -> Result<()> {
        match (self.name, arrays) {
            (POSITIONS | SUBSCRIPTS, [list, options @ ..]) => {
                let dimension = options.first().map_or(Ok(1), |of| whole(of, row))?;
                let length = length(list.as_list::<i32>(), row, dimension);
                let last = first + length - 1;
                let is_reversed = options.get(1).and_then(AsArray::as_boolean_opt);
                match is_reversed.is_some_and(|of| of.value(row)) {
                    true => add_numbers(last, first, -1, values),
                    false => add_numbers(first, last, 1, values),
                }
            }
            (_, [first, last, step]) if is_interval(step.data_type()) => {
                let instant =
                    |array: &ArrayRef| array.as_primitive::<TimestampMicrosecondType>().value(row);
                let step = step.as_primitive::<IntervalMonthDayNanoType>().value(row);
                let zone = match convert::is_instant(first.data_type()) {
                    true => time_zone::current(),
                    false => UTC,
                };
                add_instants(instant(first), instant(last), (step, zone), values)
            }
            (_, [first, last, step @ ..]) => {
                let number = |array: &ArrayRef| -> Result<i64> {
                    if let Some(numbers) = array.as_primitive_opt::<Decimal128Type>() {
                        let number = i64::try_from(numbers.value(row));
                        return number.map_err(|_| {
                            external(
                                SqlState::LimitExceeded
                                    .failed("generate_series: a number has too many digits"),
                            )
                        });
                    }
                    whole(array, row)
                };
                let places = u32::try_from(scale_of(first.data_type())).unwrap_or_default();
                let one = 10_i64.saturating_pow(places);
                let step = step.first().map_or(Ok(one), number)?;
                add_numbers(number(first)?, number(last)?, step, values)
            }
            _ => internal_err!("{} takes at least one argument", self.name),
        }
    }
}

/// Returns an integer as a BIGINT.
fn whole(array: &ArrayRef, row: usize) -> Result<i64> {
    let wide = cast(&array.slice(row, 1), &ArrowType::Int64)?;
    Ok(wide.as_primitive::<Int64Type>().value(0))
}

/// Returns the length of a dimension of a list, from 1. Returns 0 if the list does not have this
/// dimension. The rows of a list all have the same length.
fn length(lists: &ListArray, row: usize, dimension: i64) -> i64 {
    match dimension {
        1 => i64::from(lists.value_length(row)),
        2.. => {
            let rows = lists.value(row);
            let rows = rows.as_list_opt::<i32>().filter(|rows| !rows.is_empty());
            rows.map_or(0, |rows| length(rows, 0, dimension - 1))
        }
        _ => 0,
    }
}

/// Replaces NULL by empty lists.
fn or_empty(arrays: &[ArrayRef], is_constant: bool) -> Result<ColumnarValue> {
    let [array] = arrays else {
        return internal_err!("{OR_EMPTY} takes exactly one argument");
    };
    let array = match array.data_type() {
        ArrowType::List(item) if array.null_count() > 0 => {
            let lists = array.as_list::<i32>();
            let rows = 0..lists.len();
            let found: Vec<ArrayRef> = rows
                .clone()
                .filter(|row| lists.is_valid(*row))
                .map(|row| lists.value(row))
                .collect();
            let found: Vec<&dyn Array> = found.iter().map(|list| &**list).collect();
            let values = match found.is_empty() {
                true => new_empty_array(item.data_type()),
                false => concat(&found)?,
            };
            let lengths = rows.map(|row| match lists.is_valid(row) {
                true => lists.value(row).len(),
                false => 0,
            });
            let offsets = OffsetBuffer::from_lengths(lengths);
            Arc::new(ListArray::try_new(Arc::clone(item), offsets, values, None)?) as ArrayRef
        }
        _ => Arc::clone(array),
    };
    result(array, is_constant)
}

/// Returns the lists of all rows, or the only one if all arguments are constants.
fn result(array: ArrayRef, is_constant: bool) -> Result<ColumnarValue> {
    Ok(match is_constant {
        true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
        false => ColumnarValue::Array(array),
    })
}

/// Returns the number of decimal places of a DECIMAL, and 0 for other types.
fn scale_of(of: &ArrowType) -> i8 {
    match of {
        ArrowType::Decimal128(_, scale) => *scale,
        _ => 0,
    }
}

fn check(numbers: usize) -> Result<()> {
    bounded::check_size(numbers.saturating_mul(size_of::<i64>()) as u64)?;
    Ok(())
}

fn add_numbers(first: i64, last: i64, step: i64, values: &mut Vec<i64>) -> Result<()> {
    if step == 0 {
        return Err(external(
            SqlState::InvalidValue.failed("step size cannot equal zero"),
        ));
    }
    let span = if step > 0 {
        i128::from(last) - i128::from(first)
    } else {
        i128::from(first) - i128::from(last)
    };
    if span < 0 {
        return Ok(());
    }
    let steps = span / i128::from(step.unsigned_abs());
    check(
        usize::try_from(steps)
            .unwrap_or(usize::MAX)
            .saturating_add(values.len()),
    )?;
    let numbers = (0..=steps).map(|at| i128::from(first) + at * i128::from(step));
    values.extend(numbers.filter_map(|number| i64::try_from(number).ok()));
    Ok(())
}

fn add_instants(
    first: i64,
    last: i64,
    (step, zone): (IntervalMonthDayNano, Zone),
    values: &mut Vec<i64>,
) -> Result<()> {
    // A month counts as 30 days, as when PostgreSQL compares intervals.
    const NANOS_PER_DAY: i128 = 86_400_000_000_000;
    let days = i128::from(step.months) * 30 + i128::from(step.days);
    let direction = (days * NANOS_PER_DAY + i128::from(step.nanoseconds)).signum();
    if direction == 0 {
        return Err(external(
            SqlState::InvalidValue.failed("step size cannot equal zero"),
        ));
    }
    if infinity::of_time(first)
        .or(infinity::of_time(last))
        .is_some()
    {
        let message = "not supported: infinite timestamps in generate_series; use a finite bound";
        return Err(external(SqlState::Unsupported.failed(message)));
    }
    let utc: Tz = "+00:00".parse()?;
    let mut next = Some(first);
    while let Some(at) = next.filter(|at| (i128::from(last) - i128::from(*at)) * direction >= 0) {
        values.push(at);
        check(values.len())?;
        next = match zone.is_utc() {
            true => TimestampMicrosecondType::add_month_day_nano(at, step, utc),
            false => zone.after(at, interval::from_arrow(step)),
        };
        if next == Some(at) {
            break;
        }
    }
    Ok(())
}
