//! Finds the bounds of frames such as `RANGE 1.5 PRECEDING`, which depend on the sorted values.

use bigdecimal::{BigDecimal, Zero};
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Result, ScalarValue, internal_err};
use sql_catalog::work;
use sql_functions::postgres::external;
use sql_functions::time_zone;
use sql_functions::values::datetime::zones::{UTC, Zone};
use sql_functions::values::{convert, interval, numerics};
use types::SqlState;
use types::infinity;
use types::interval::Interval;

/// A sorted value. The variants are in the order of their values.
#[derive(Clone, Debug, PartialEq, PartialOrd)]
enum Point {
    NegativeInfinity,
    /// An integer, or a time or an interval in microseconds.
    Whole(i128),
    Float(f64),
    Exact(BigDecimal),
    Infinity,
    NaN,
}

/// The distance between the value of a row and a bound of its frame.
enum Offset {
    Number(Point),
    /// An interval for timestamps, whose months and days have the lengths that they have in a zone.
    Calendar(Interval, Zone),
}

/// The sorted values of a partition.
pub struct Sorted {
    points: Vec<Option<Point>>,
    of: ArrowType,
    order: SortOptions,
}

impl Sorted {
    /// Reads values that have this order.
    pub fn new(values: &ArrayRef, order: SortOptions) -> Result<Sorted> {
        work::allocate(values.len() * size_of::<Point>()).map_err(external)?;
        let read = |row| {
            work::step(1).map_err(external)?;
            point(&ScalarValue::try_from_array(values, row)?)
        };
        Ok(Sorted {
            points: (0..values.len()).map(read).collect::<Result<_>>()?,
            of: values.data_type().clone(),
            order,
        })
    }

    /// Returns the first row of the frame of each row, or with `is_end` the row after its last one.
    ///
    /// # Errors
    /// If the offset is negative or NaN, or if a timestamp is out of range.
    pub fn bounds(
        &self,
        offset: &ScalarValue,
        is_preceding: bool,
        is_end: bool,
    ) -> Result<Vec<usize>> {
        let offset = self.offset(offset)?;
        let is_back = is_preceding != self.order.descending;
        let is_upper = is_end != self.order.descending;
        let (mut bounds, mut at) = (Vec::with_capacity(self.points.len()), 0);
        for current in &self.points {
            work::step(1).map_err(external)?;
            let limit = current
                .as_ref()
                .map(|current| shifted(current, &offset, is_back));
            let limit = limit.transpose()?;
            // NULLs are only in the frames of other NULLs.
            let is_passed = |value: &Option<Point>| match (value, &limit) {
                (None, None) => is_end,
                (None, Some(_)) => self.order.nulls_first,
                (Some(_), None) => !self.order.nulls_first,
                (Some(value), Some(limit)) => is_within(value, limit.as_ref(), is_upper) == is_end,
            };
            while self.points.get(at).is_some_and(is_passed) {
                at += 1;
            }
            bounds.push(at);
        }
        Ok(bounds)
    }

    fn offset(&self, offset: &ScalarValue) -> Result<Offset> {
        let (length, calendar) = match offset {
            ScalarValue::IntervalMonthDayNano(Some(by)) => {
                let by = interval::from_arrow(*by);
                // As in PostgreSQL, days and months do not change a time of day.
                let length = match self.of {
                    ArrowType::Time64(_) => by.micros.into(),
                    _ => by.length(),
                };
                let is_timestamp = matches!(self.of, ArrowType::Timestamp(..));
                (Point::Whole(length), is_timestamp.then_some(by))
            }
            number => (point(number)?.unwrap_or(Point::NaN), None),
        };
        let is_valid = match &length {
            Point::Whole(length) => *length >= 0,
            Point::Float(length) => *length >= 0.0,
            Point::Exact(length) => *length >= BigDecimal::zero(),
            Point::Infinity => true,
            Point::NegativeInfinity | Point::NaN => false,
        };
        Ok(match calendar {
            _ if !is_valid => {
                return Err(external(
                    SqlState::InvalidFrameOffset
                        .failed("invalid preceding or following size in window function"),
                ));
            }
            Some(by) if convert::is_instant(&self.of) => Offset::Calendar(by, time_zone::current()),
            Some(by) => Offset::Calendar(by, UTC),
            None => Offset::Number(length),
        })
    }
}

fn point(value: &ScalarValue) -> Result<Option<Point>> {
    Ok(Some(match value {
        null if null.is_null() => return Ok(None),
        ScalarValue::Int64(Some(whole))
        | ScalarValue::Time64Microsecond(Some(whole))
        | ScalarValue::TimestampMicrosecond(Some(whole), _) => Point::Whole((*whole).into()),
        ScalarValue::IntervalMonthDayNano(Some(of)) => {
            Point::Whole(interval::from_arrow(*of).length())
        }
        ScalarValue::Float64(Some(number)) => of_float(*number),
        ScalarValue::BinaryView(Some(bytes)) => match numerics::from_bytes(bytes) {
            Some(number) => match numerics::to_big(&number) {
                Some(finite) => Point::Exact(finite),
                None => of_float(number.as_str().parse().unwrap_or(f64::NAN)),
            },
            None => return internal_err!("a NUMERIC has invalid bytes"),
        },
        other => return internal_err!("RANGE cannot add values of type {}", other.data_type()),
    }))
}

fn of_float(number: f64) -> Point {
    match number {
        f64::INFINITY => Point::Infinity,
        f64::NEG_INFINITY => Point::NegativeInfinity,
        _ if number.is_nan() => Point::NaN,
        _ => Point::Float(number),
    }
}

/// Adds an offset to a value, or subtracts it. Returns `None` for infinity minus infinity.
fn shifted(value: &Point, offset: &Offset, is_back: bool) -> Result<Option<Point>> {
    let sign: i8 = if is_back { -1 } else { 1 };
    let by = match (offset, value) {
        (Offset::Number(by), _) => by,
        (Offset::Calendar(by, zone), Point::Whole(at)) => {
            let by = if is_back {
                interval::negated(*by)
            } else {
                Some(*by)
            };
            let at = i64::try_from(*at)
                .ok()
                .and_then(|at| match infinity::of_time(at) {
                    Some(_) => Some(at),
                    None => zone.after(at, by?),
                });
            return match at {
                Some(at) => Ok(Some(Point::Whole(at.into()))),
                None => Err(external(
                    SqlState::DatetimeOverflow.failed("timestamp out of range"),
                )),
            };
        }
        (Offset::Calendar(..), _) => return internal_err!("a timestamp is not a whole number"),
    };
    Ok(Some(match (value, by) {
        (Point::NaN, _) => Point::NaN,
        (Point::Infinity, Point::Infinity) if is_back => return Ok(None),
        (Point::NegativeInfinity, Point::Infinity) if !is_back => return Ok(None),
        (_, Point::Infinity) if is_back => Point::NegativeInfinity,
        (_, Point::Infinity) => Point::Infinity,
        (Point::Whole(value), Point::Whole(by)) => Point::Whole(value + i128::from(sign) * by),
        (Point::Float(value), Point::Float(by)) => of_float(value + f64::from(sign) * by),
        (Point::Exact(value), Point::Exact(by)) if is_back => Point::Exact(value - by),
        (Point::Exact(value), Point::Exact(by)) => Point::Exact(value + by),
        (infinite, _) => infinite.clone(),
    }))
}

/// Returns true if a value does not exceed an upper or lower limit. Without a limit, this holds for
/// all values except NaN, which is greater than all others.
fn is_within(value: &Point, limit: Option<&Point>, is_upper: bool) -> bool {
    match limit {
        Some(limit) if is_upper => value <= limit,
        Some(limit) => value >= limit,
        None => !is_upper || *value != Point::NaN,
    }
}
