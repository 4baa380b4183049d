//! PERCENTILE_CONT with all digits of a DOUBLE, and for intervals. When DataFusion's function
//! interpolates between two values, it truncates the fraction to six digits.

use std::cmp::Ordering;
use std::fmt::Debug;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, Float64Array};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::cast::as_float64_array;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{Result, ScalarValue, exec_err, internal_err};
use datafusion::functions_aggregate::percentile_cont::percentile_cont_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::{AggregateOrderSensitivity, format_state_name};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
};

use types::interval::Interval;

use super::intervals::{self, INTERVAL};
use crate::function_named;
use crate::postgres::{external, interval_out_of_range, scaled_interval};
use crate::values::interval::is_interval;
use crate::values::numerics::is_numeric;

/// Returns the function PERCENTILE_CONT.
pub fn percentile() -> AggregateUDF {
    AggregateUDF::new_from_impl(Percentile {
        inner: percentile_cont_udaf(),
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Percentile {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

/// Returns false for arguments that DataFusion's function handles.
fn is_ours(args: &AccumulatorArgs<'_>) -> bool {
    let of = args.expr_fields.first().map(|field| field.data_type());
    of.is_some_and(|of| *of == ArrowType::Float64 || is_interval(of)) && !args.is_distinct
}

impl AggregateUDFImpl for Percentile {
    function_named!(self.inner.name());

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match given {
            [of, _] if is_interval(of) => Ok(vec![of.clone(), ArrowType::Float64]),
            _ => crate::of_session::coerced(&self.inner, given),
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types.first() {
            Some(of) if is_interval(of) => Ok(of.clone()),
            // These values are converted to DOUBLE later.
            Some(of) if is_numeric(of) || of.is_decimal() || *of == ArrowType::Float32 => {
                Ok(ArrowType::Float64)
            }
            _ => self.inner.return_type(types),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if !is_ours(&args) {
            return self.inner.accumulator(args);
        }
        let order = args.order_bys.first();
        let is_descending = order.is_some_and(|by| by.options.descending);
        Ok(match args.expr_fields.first() {
            Some(field) if is_interval(field.data_type()) => {
                Box::new(Sorted::<Interval>::new(is_descending))
            }
            _ => Box::new(Sorted::<f64>::new(is_descending)),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if !args
            .input_fields
            .first()
            .is_some_and(|field| is_interval(field.data_type()))
        {
            return self.inner.state_fields(args);
        }
        let values = Field::new_list_field(INTERVAL, true);
        let fraction = format_state_name(args.name, "fraction");
        Ok(vec![
            Field::new_list(format_state_name(args.name, "values"), values, true).into(),
            Field::new(fraction, ArrowType::Float64, true).into(),
        ])
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !is_ours(&args) && self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        self.inner.create_groups_accumulator(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn supports_within_group_clause(&self) -> bool {
        true
    }
}

/// A type whose values can be interpolated.
trait Continuous: Copy + Debug + Send + Sync + 'static {
    /// Returns the values of an array that are not NULL.
    fn read(array: &ArrayRef) -> Result<Vec<Self>>;

    fn compare(&self, other: &Self) -> Ordering;

    /// Returns the value at `fraction` of the way from `self` to `other`.
    fn towards(self, other: Self, fraction: f64) -> Result<Self>;

    fn scalar(value: Option<Self>) -> Result<ScalarValue>;

    fn array(values: Vec<Self>) -> Result<ArrayRef>;
}

impl Continuous for f64 {
    fn read(array: &ArrayRef) -> Result<Vec<f64>> {
        Ok(as_float64_array(array)?.iter().flatten().collect())
    }

    /// As in PostgreSQL, NaN is the largest value.
    fn compare(&self, other: &f64) -> Ordering {
        let nan = self.is_nan().cmp(&other.is_nan());
        nan.then(self.total_cmp(other))
    }

    fn towards(self, other: f64, fraction: f64) -> Result<f64> {
        Ok(self + fraction * (other - self))
    }

    fn scalar(value: Option<f64>) -> Result<ScalarValue> {
        Ok(ScalarValue::Float64(value))
    }

    fn array(values: Vec<f64>) -> Result<ArrayRef> {
        Ok(Arc::new(Float64Array::from(values)))
    }
}

impl Continuous for Interval {
    fn read(array: &ArrayRef) -> Result<Vec<Interval>> {
        Ok(intervals::values(array).collect())
    }

    fn compare(&self, other: &Interval) -> Ordering {
        self.length().cmp(&other.length())
    }

    fn towards(self, other: Interval, fraction: f64) -> Result<Interval> {
        let difference = |a: Interval, b: Interval| {
            Some(Interval {
                months: a.months.checked_sub(b.months)?,
                days: a.days.checked_sub(b.days)?,
                micros: a.micros.checked_sub(b.micros)?,
            })
        };
        let too_long = || external(interval_out_of_range());
        let whole = difference(other, self).ok_or_else(too_long)?;
        let part = scaled_interval(whole, |part| part * fraction).map_err(external)?;
        let negative = difference(Interval::default(), part).ok_or_else(too_long)?;
        difference(self, negative).ok_or_else(too_long)
    }

    fn scalar(value: Option<Interval>) -> Result<ScalarValue> {
        match value {
            Some(value) => intervals::scalar(value),
            None => Ok(ScalarValue::IntervalMonthDayNano(None)),
        }
    }

    fn array(values: Vec<Interval>) -> Result<ArrayRef> {
        intervals::array(&values)
    }
}

/// Collects all values of a group.
#[derive(Debug)]
struct Sorted<T> {
    values: Vec<T>,
    /// The first argument of the function, or None if it is NULL. It must be the same in all rows
    /// of a group.
    fraction: Option<f64>,
    is_descending: bool,
}

impl<T: Continuous> Sorted<T> {
    fn new(is_descending: bool) -> Sorted<T> {
        Sorted {
            values: Vec::new(),
            fraction: None,
            is_descending,
        }
    }

    fn set_fraction(&mut self, fractions: &Float64Array) -> Result<()> {
        for fraction in fractions.iter().flatten() {
            if !(0.0..=1.0).contains(&fraction) {
                return exec_err!("percentile value {fraction} is not between 0 and 1");
            }
            if *self.fraction.get_or_insert(fraction) != fraction {
                return exec_err!(
                    "the fraction of percentile_cont differs between rows of a group"
                );
            }
        }
        Ok(())
    }
}

impl<T: Continuous> Accumulator for Sorted<T> {
    fn update_batch(&mut self, args: &[ArrayRef]) -> Result<()> {
        // The values of ORDER BY follow the arguments.
        let [values, fractions, ..] = args else {
            return internal_err!("percentile_cont takes exactly two arguments");
        };
        self.values.extend(T::read(values)?);
        self.set_fraction(as_float64_array(fractions)?)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (Some(fraction), Some(last)) = (self.fraction, self.values.len().checked_sub(1)) else {
            return T::scalar(None);
        };
        self.values.sort_unstable_by(T::compare);
        if self.is_descending {
            self.values.reverse();
        }
        let position = fraction * last as f64;
        let (lower, upper) = (position.floor(), position.ceil());
        let (low, high) = (self.values[lower as usize], self.values[upper as usize]);
        T::scalar(Some(match lower == upper {
            true => low,
            false => low.towards(high, position - lower)?,
        }))
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.values.capacity() * size_of::<T>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let values = T::array(std::mem::take(&mut self.values))?;
        Ok(vec![
            SingleRowListArrayBuilder::new(values).build_list_scalar(),
            ScalarValue::Float64(self.fraction),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [lists, fractions] = states else {
            return internal_err!("percentile_cont must get two intermediate results");
        };
        for values in lists.as_list::<i32>().iter().flatten() {
            self.values.extend(T::read(&values)?);
        }
        self.set_fraction(as_float64_array(fractions)?)
    }
}
