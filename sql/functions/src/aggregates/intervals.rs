//! SUM, AVG, MIN and MAX of intervals. DataFusion cannot add up intervals. It compares their months
//! before their days, so 40 days would be less than 1 month.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, IntervalMonthDayNanoArray};
use datafusion::arrow::datatypes::{
    DataType as ArrowType, Int64Type, IntervalMonthDayNanoType, IntervalUnit,
};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use types::interval::Interval;

use crate::function_named;
use crate::postgres::{external, interval_out_of_range, scaled_interval};
use crate::values::interval::{from_arrow, to_arrow};

/// The Arrow type of INTERVAL.
pub const INTERVAL: ArrowType = ArrowType::Interval(IntervalUnit::MonthDayNano);

/// Returns the intervals in an array that are not NULL.
pub fn values(array: &ArrayRef) -> impl Iterator<Item = Interval> {
    let values = array.as_primitive::<IntervalMonthDayNanoType>().iter();
    values.flatten().map(from_arrow)
}

/// Converts an interval for DataFusion.
///
/// # Errors
/// If it is out of range.
pub fn scalar(interval: Interval) -> Result<ScalarValue> {
    match to_arrow(interval) {
        Some(interval) => Ok(ScalarValue::IntervalMonthDayNano(Some(interval))),
        None => Err(external(interval_out_of_range())),
    }
}

/// Converts intervals for DataFusion.
///
/// # Errors
/// If one is out of range.
pub fn array(intervals: &[Interval]) -> Result<ArrayRef> {
    let values = intervals.iter().map(|interval| to_arrow(*interval));
    let values: Option<Vec<_>> = values.collect();
    let values = values.ok_or_else(|| external(interval_out_of_range()))?;
    Ok(Arc::new(IntervalMonthDayNanoArray::from(values)))
}

// ---- SUM and AVG ------------------------------------------------------------------------------

/// Adds up intervals.
#[derive(Debug, Default)]
pub struct IntervalTotal {
    is_average: bool,
    months: i64,
    days: i64,
    micros: i128,
    count: i64,
    /// The distinct values for DISTINCT, by their length: 30 days and 1 month are equal. They are
    /// added up at the end.
    distinct: Option<BTreeMap<i128, Interval>>,
}

impl IntervalTotal {
    /// Creates the accumulator of SUM or AVG.
    pub fn accumulator(is_average: bool, is_distinct: bool) -> Box<dyn Accumulator> {
        Box::new(IntervalTotal {
            is_average,
            distinct: is_distinct.then(BTreeMap::new),
            ..IntervalTotal::default()
        })
    }

    /// Adds the sum of `count` values, or removes a value if `count` is negative.
    fn add(&mut self, sum: Interval, count: i64) {
        let sign = count.signum();
        self.months += sign * i64::from(sum.months);
        self.days += sign * i64::from(sum.days);
        self.micros += i128::from(sign) * i128::from(sum.micros);
        self.count += count;
    }

    fn add_values(&mut self, values: &ArrayRef, count: i64) {
        for interval in self::values(values) {
            match &mut self.distinct {
                Some(distinct) => {
                    distinct.entry(interval.length()).or_insert(interval);
                }
                None => self.add(interval, count),
            }
        }
    }

    fn sum(&self) -> Result<Interval> {
        let parts = (
            i32::try_from(self.months),
            i32::try_from(self.days),
            i64::try_from(self.micros),
        );
        match parts {
            (Ok(months), Ok(days), Ok(micros)) => Ok(Interval {
                months,
                days,
                micros,
            }),
            _ => Err(external(interval_out_of_range())),
        }
    }
}

impl Accumulator for IntervalTotal {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values.iter().for_each(|values| self.add_values(values, 1));
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if let Some(distinct) = &self.distinct {
            let mut all = IntervalTotal {
                is_average: self.is_average,
                ..IntervalTotal::default()
            };
            distinct.values().for_each(|interval| all.add(*interval, 1));
            return all.evaluate();
        }
        match self.count {
            0 => Ok(ScalarValue::IntervalMonthDayNano(None)),
            count if self.is_average => {
                let average = scaled_interval(self.sum()?, |part| part / count as f64);
                scalar(average.map_err(external)?)
            }
            _ => scalar(self.sum()?),
        }
    }

    fn size(&self) -> usize {
        let distinct = self.distinct.as_ref().map_or(0, BTreeMap::len);
        size_of_val(self) + distinct * 2 * size_of::<(i128, Interval)>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        if let Some(distinct) = &self.distinct {
            let values = distinct.values().map(|interval| scalar(*interval));
            let values: Vec<ScalarValue> = values.collect::<Result<_>>()?;
            let list = ScalarValue::new_list(&values, &INTERVAL, true);
            return Ok(vec![ScalarValue::List(list)]);
        }
        let count = ScalarValue::Int64(Some(self.count));
        Ok(vec![scalar(self.sum()?)?, count])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        match states {
            [lists] => {
                let lists = lists.as_list::<i32>().iter().flatten();
                lists.for_each(|list| self.add_values(&list, 1));
                Ok(())
            }
            [sums, counts] => {
                let sums = sums.as_primitive::<IntervalMonthDayNanoType>();
                for pair in sums.iter().zip(counts.as_primitive::<Int64Type>()) {
                    if let (Some(sum), Some(count)) = pair {
                        self.add(from_arrow(sum), count);
                    }
                }
                Ok(())
            }
            _ => internal_err!("a sum must get one or two intermediate results"),
        }
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values.iter().for_each(|values| self.add_values(values, -1));
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.distinct.is_none()
    }
}

// ---- MIN and MAX ------------------------------------------------------------------------------

/// Returns the function that replaces MIN or MAX of intervals.
pub fn extreme(is_max: bool) -> AggregateUDF {
    AggregateUDF::new_from_impl(Extreme {
        is_max,
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Extreme {
    is_max: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Extreme {
    function_named!();

    fn name(&self) -> &str {
        match self.is_max {
            true => "$max_interval",
            false => "$min_interval",
        }
    }

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        Ok(vec![INTERVAL; given.len()])
    }

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(INTERVAL)
    }

    fn accumulator(&self, _args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Best::new(self.is_max, false)))
    }

    fn create_sliding_accumulator(
        &self,
        _args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Best::new(self.is_max, true)))
    }
}

/// Finds the shortest or the longest interval. If several intervals have this length, it returns
/// the last of them, as PostgreSQL does.
#[derive(Debug)]
struct Best {
    is_max: bool,
    /// True if values can leave the window frame, in the order in which they have entered it.
    is_moving: bool,
    /// The result, followed by the values that can become the result when earlier ones leave the
    /// frame. The number before each value says how many values entered the frame before it.
    candidates: VecDeque<(u64, Interval)>,
    /// Number of values that have entered the frame.
    added: u64,
    /// Number of values that have left the frame.
    removed: u64,
}

impl Best {
    fn new(is_max: bool, is_moving: bool) -> Best {
        Best {
            is_max,
            is_moving,
            candidates: VecDeque::new(),
            added: 0,
            removed: 0,
        }
    }

    fn add(&mut self, interval: Interval) {
        let (is_max, length) = (self.is_max, interval.length());
        let is_beaten = |known: &Interval| match is_max {
            true => known.length() <= length,
            false => known.length() >= length,
        };
        while let Some((_, known)) = self.candidates.back()
            && is_beaten(known)
        {
            self.candidates.pop_back();
        }
        if self.is_moving || self.candidates.is_empty() {
            self.candidates.push_back((self.added, interval));
        }
        self.added += 1;
    }
}

impl Accumulator for Best {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let values = values.iter().flat_map(self::values);
        values.for_each(|interval| self.add(interval));
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        match self.candidates.front() {
            Some((_, interval)) => scalar(*interval),
            None => Ok(ScalarValue::IntervalMonthDayNano(None)),
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.candidates.capacity() * size_of::<(u64, Interval)>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for _ in values.iter().flat_map(self::values) {
            if self
                .candidates
                .front()
                .is_some_and(|(at, _)| *at == self.removed)
            {
                self.candidates.pop_front();
            }
            self.removed += 1;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.is_moving
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::PrimitiveArray;

    use super::*;
    use crate::values::interval::parse;

    fn column(texts: &[&str]) -> Vec<ArrayRef> {
        let arrow = |text: &&str| parse(text).and_then(to_arrow);
        let values = texts.iter().map(arrow);
        vec![Arc::new(
            values.collect::<PrimitiveArray<IntervalMonthDayNanoType>>(),
        )]
    }

    fn result(accumulator: &mut dyn Accumulator) -> Option<String> {
        match accumulator.evaluate().expect("fits") {
            ScalarValue::IntervalMonthDayNano(value) => Some(from_arrow(value?).to_string()),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn totals_follow_a_frame_that_moves() {
        let mut sum = IntervalTotal::accumulator(false, false);
        let mut average = IntervalTotal::accumulator(true, false);
        assert_eq!(result(sum.as_mut()), None);
        for total in [&mut sum, &mut average] {
            let all = column(&["1 mon", "no interval", "30 days", "02:00"]);
            total.update_batch(&all).expect("fits");
            total.retract_batch(&column(&["1 mon"])).expect("fits");
        }
        assert_eq!(result(sum.as_mut()).as_deref(), Some("30 days 02:00:00"));
        assert_eq!(
            result(average.as_mut()).as_deref(),
            Some("15 days 01:00:00")
        );
    }

    #[test]
    fn intermediate_results_can_be_merged() {
        for (is_distinct, expected) in [(false, "1 mon 33 days"), (true, "1 mon 3 days")] {
            let mut all = IntervalTotal::accumulator(false, is_distinct);
            for part in [&["1 mon", "1 day"][..], &["30 days", "2 days"]] {
                let mut some = IntervalTotal::accumulator(false, is_distinct);
                some.update_batch(&column(part)).expect("fits");
                let state = some.state().expect("fits").into_iter();
                let state: Result<Vec<_>> = state.map(|value| value.to_array()).collect();
                all.merge_batch(&state.expect("fits")).expect("fits");
            }
            assert_eq!(result(all.as_mut()).as_deref(), Some(expected));
        }
    }

    #[test]
    fn the_last_of_several_equal_intervals_is_returned() {
        let values = ["2 days", "1 mon", "-1 day", "30 days", "-24:00", "12 days"];
        for (is_max, expected, after_four) in [
            (true, "30 days", "12 days"),
            (false, "-24:00:00", "-24:00:00"),
        ] {
            for is_moving in [false, true] {
                let mut best = Best::new(is_max, is_moving);
                assert_eq!(result(&mut best), None);
                best.update_batch(&column(&values)).expect("fits");
                assert_eq!(result(&mut best).as_deref(), Some(expected));
                if is_moving {
                    best.retract_batch(&column(&values[..4])).expect("fits");
                    assert_eq!(result(&mut best).as_deref(), Some(after_four));
                    best.retract_batch(&column(&values[4..])).expect("fits");
                    assert_eq!(result(&mut best), None);
                }
            }
        }
    }
}
