//! SUM and AVG of NUMERIC, with all digits. SUM and AVG of intervals begin here too, and continue
//! in [`super::intervals`]. Those of vectors continue in [`super::vectors`].

use std::collections::BTreeMap;

use bigdecimal::{BigDecimal, Zero};
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Int64Type};
use datafusion::common::{DataFusionError, Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};
use types::numeric::Numeric;

use super::intervals::{INTERVAL, IntervalTotal};
use super::vectors;
use crate::function_named;
use crate::numbers::arithmetic::out_of_range;
use crate::postgres::quotient;
use crate::values::numerics::{from_big, from_bytes, is_numeric, to_big, to_bytes};

/// Returns true if this module adds up values of this type: NUMERICs and intervals.
pub fn adds_up(of: &ArrowType) -> bool {
    is_numeric(of) || *of == INTERVAL
}

/// Returns true if this module adds up the arguments of an aggregate.
pub fn is_ours(args: &AccumulatorArgs<'_>) -> bool {
    let field = args.expr_fields.first();
    field.is_some_and(|field| adds_up(field.data_type())) || vectors::is_ours(args.expr_fields)
}

/// Returns the accumulator of SUM or AVG, or `None` if this module does not add up the arguments.
pub fn accumulator(args: &AccumulatorArgs<'_>, is_average: bool) -> Option<Box<dyn Accumulator>> {
    of_type(args, is_average, args.is_distinct)
}

fn of_type(
    args: &AccumulatorArgs<'_>,
    is_average: bool,
    is_distinct: bool,
) -> Option<Box<dyn Accumulator>> {
    match args.expr_fields.first()?.data_type() {
        number if is_numeric(number) => Some(Total::accumulator(is_average, is_distinct)),
        interval if *interval == INTERVAL => {
            Some(IntervalTotal::accumulator(is_average, is_distinct))
        }
        _ => None,
    }
}

/// Returns the fields of the intermediate results, or `None` if this module does not add up the
/// arguments.
pub fn state_fields(args: &StateFieldsArgs<'_>) -> Option<Vec<FieldRef>> {
    if vectors::is_ours(args.input_fields) {
        return Some(vectors::state_fields(args));
    }
    let of = args.input_fields.first()?.data_type();
    adds_up(of).then(|| states(args.name, of, args.is_distinct))
}

fn states(aggregate: &str, of: &ArrowType, is_distinct: bool) -> Vec<FieldRef> {
    let field = |name: &str, of| {
        let name = format!("{aggregate}[{name}]");
        FieldRef::new(Field::new(name, of, true))
    };
    match is_distinct {
        true => vec![field("distinct", ArrowType::new_list(of.clone(), true))],
        false => vec![field("sum", of.clone()), field("count", ArrowType::Int64)],
    }
}

/// Returns the function that replaces SUM(DISTINCT …) or AVG(DISTINCT …) of NUMERICs or intervals.
/// It ignores equal values itself, because DataFusion would use a GROUP BY, in which 1.5 differs
/// from 1.50.
pub fn of_distinct(is_average: bool) -> AggregateUDF {
    AggregateUDF::new_from_impl(DistinctTotal {
        is_average,
        signature: Signature::any(1, Volatility::Immutable),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DistinctTotal {
    is_average: bool,
    signature: Signature,
}

impl AggregateUDFImpl for DistinctTotal {
    function_named!();

    fn name(&self) -> &str {
        match self.is_average {
            true => "$avg_distinct",
            false => "$sum_distinct",
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types.first() {
            Some(of) => Ok(of.clone()),
            None => internal_err!("{} takes exactly one argument", self.name()),
        }
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        match of_type(&args, self.is_average, true) {
            Some(total) => Ok(total),
            None => internal_err!("{} takes numbers or intervals", self.name()),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        match args.input_fields.first() {
            Some(field) => Ok(states(args.name, field.data_type(), true)),
            None => internal_err!("{} takes exactly one argument", self.name()),
        }
    }
}

/// Adds up NUMERICs.
#[derive(Debug)]
pub struct Total {
    is_average: bool,
    /// The sum of the finite values.
    sum: BigDecimal,
    /// Number of values.
    count: i64,
    /// Number of values that are NaN or infinite, by their names.
    others: BTreeMap<String, i64>,
    /// Number of values with each scale. The sum has the largest scale.
    scales: BTreeMap<usize, i64>,
    /// The distinct values for DISTINCT, by their sort keys, which are the same for 1.5 and 1.50.
    /// They are added up at the end.
    distinct: Option<BTreeMap<Vec<u8>, Numeric>>,
}

impl Total {
    /// Creates the accumulator of SUM or AVG.
    pub fn accumulator(is_average: bool, is_distinct: bool) -> Box<dyn Accumulator> {
        Box::new(Total::new(is_average, is_distinct))
    }

    fn new(is_average: bool, is_distinct: bool) -> Total {
        Total {
            is_average,
            sum: BigDecimal::zero(),
            count: 0,
            others: BTreeMap::new(),
            scales: BTreeMap::new(),
            distinct: is_distinct.then(BTreeMap::new),
        }
    }

    /// Adds the sum of `count` values, or removes a value if `count` is negative.
    fn add(&mut self, sum: &Numeric, count: i64) {
        self.count += count;
        let Some(number) = to_big(sum) else {
            return add_one(&mut self.others, sum.to_string(), count.signum());
        };
        match count < 0 {
            true => self.sum -= &number,
            false => self.sum += &number,
        }
        add_one(&mut self.scales, sum.scale(), count.signum());
    }

    fn add_values(&mut self, values: &ArrayRef, count: i64) -> Result<()> {
        for bytes in values.as_binary_view().iter().flatten() {
            let number = decoded(bytes)?;
            match &mut self.distinct {
                Some(distinct) => {
                    let mut key = Vec::new();
                    number.put_key(&mut key);
                    distinct.entry(key).or_insert(number);
                }
                None => self.add(&number, count),
            }
        }
        Ok(())
    }

    /// Returns the result if one of the values is NaN or infinite. It is then the same for SUM and
    /// AVG.
    fn other_total(&self) -> Option<Numeric> {
        let mut names = self.others.keys();
        let name = match (names.next()?, names.next()) {
            (name, None) => name.as_str(),
            // The sum of infinity and -infinity is NaN too.
            (_, Some(_)) => "NaN",
        };
        Numeric::parse_any(name).ok()
    }

    /// Returns the sum of the finite values with the digits that it has in PostgreSQL.
    fn scaled_sum(&self) -> BigDecimal {
        let scale = self.scales.last_key_value().map_or(0, |(scale, _)| *scale);
        self.sum.with_scale(i64::try_from(scale).unwrap_or(0))
    }
}

/// Adds `one`, which is 1 or -1, to the count of a key. Removes counts that become 0.
fn add_one<K: Ord>(counts: &mut BTreeMap<K, i64>, key: K, one: i64) {
    *counts.entry(key).or_default() += one;
    if one < 0 {
        counts.retain(|_, count| *count != 0);
    }
}

/// Decodes a NUMERIC.
///
/// # Errors
/// An internal error if the bytes are invalid.
pub fn decoded(bytes: &[u8]) -> Result<Numeric> {
    match from_bytes(bytes) {
        Some(number) => Ok(number),
        None => internal_err!("not a NUMERIC"),
    }
}

/// Returns the result of an aggregate.
///
/// # Errors
/// `value out of range` if it has too many digits.
pub fn encoded(number: &BigDecimal) -> Result<ScalarValue> {
    let number = from_big(number);
    let number =
        number.map_err(|_| DataFusionError::External(Box::new(out_of_range("numeric"))))?;
    Ok(ScalarValue::BinaryView(Some(to_bytes(&number))))
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        match values.first() {
            Some(values) => self.add_values(values, 1),
            None => Ok(()),
        }
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if let Some(distinct) = &self.distinct {
            let mut all = Total::new(self.is_average, false);
            distinct.values().for_each(|number| all.add(number, 1));
            return all.evaluate();
        }
        if let Some(total) = self.other_total() {
            return Ok(ScalarValue::BinaryView(Some(to_bytes(&total))));
        }
        let sum = self.scaled_sum();
        match self.is_average {
            _ if self.count == 0 => Ok(ScalarValue::BinaryView(None)),
            true => match quotient(&sum, &BigDecimal::from(self.count)) {
                Some(average) => encoded(&average),
                None => internal_err!("an average needs at least one value"),
            },
            false => encoded(&sum),
        }
    }

    fn size(&self) -> usize {
        /// Approximate memory that a map needs for each entry in addition to the entry itself, in
        /// bytes.
        const ENTRY_BYTES: usize = 16;
        let distinct = self.distinct.iter().flatten();
        let distinct = distinct.map(|(key, number)| {
            let of_structs = size_of::<Vec<u8>>() + size_of::<Numeric>();
            ENTRY_BYTES + of_structs + key.len() + number.as_str().len()
        });
        let digits = usize::try_from(self.sum.digits()).unwrap_or(0);
        size_of_val(self) + digits + distinct.sum::<usize>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        if let Some(distinct) = &self.distinct {
            let number = |of: &Numeric| ScalarValue::BinaryView(Some(to_bytes(of)));
            let values: Vec<ScalarValue> = distinct.values().map(number).collect();
            let list = ScalarValue::new_list(&values, &ArrowType::BinaryView, true);
            return Ok(vec![ScalarValue::List(list)]);
        }
        let count = ScalarValue::Int64(Some(self.count));
        let sum = match self.other_total() {
            Some(total) => ScalarValue::BinaryView(Some(to_bytes(&total))),
            None => encoded(&self.scaled_sum())?,
        };
        Ok(vec![sum, count])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        match states {
            [lists] => lists
                .as_list::<i32>()
                .iter()
                .flatten()
                .try_for_each(|list| self.add_values(&list, 1)),
            [sums, counts] => {
                let counts = counts.as_primitive::<Int64Type>();
                for (sum, count) in sums.as_binary_view().iter().zip(counts) {
                    if let (Some(sum), Some(count @ 1..)) = (sum, count) {
                        self.add(&decoded(sum)?, count);
                    }
                }
                Ok(())
            }
            _ => internal_err!("a sum must get one or two intermediate results"),
        }
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        match values.first() {
            Some(values) => self.add_values(values, -1),
            None => Ok(()),
        }
    }

    fn supports_retract_batch(&self) -> bool {
        self.distinct.is_none()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::arrow::array::BinaryViewArray;

    use super::*;

    fn column(texts: &[&str]) -> Vec<ArrayRef> {
        let number = |text: &&str| to_bytes(&Numeric::parse_any(text).expect("is a number"));
        vec![Arc::new(BinaryViewArray::from_iter_values(
            texts.iter().map(number),
        ))]
    }

    fn result(total: &mut dyn Accumulator) -> Option<String> {
        match total.evaluate().expect("fits") {
            ScalarValue::BinaryView(bytes) => Some(from_bytes(&bytes?)?.to_string()),
            other => panic!("{other}"),
        }
    }

    #[test]
    fn totals_have_the_largest_scale_in_their_frame() {
        let mut sum = Total::accumulator(false, false);
        assert_eq!(result(sum.as_mut()), None);
        sum.update_batch(&column(&["1.50", "2", "0.125"]))
            .expect("fits");
        assert_eq!(result(sum.as_mut()).as_deref(), Some("3.625"));
        sum.retract_batch(&column(&["1.50"])).expect("fits");
        assert_eq!(result(sum.as_mut()).as_deref(), Some("2.125"));
        sum.retract_batch(&column(&["2", "0.125"])).expect("fits");
        assert_eq!(result(sum.as_mut()), None);
    }

    #[test]
    fn infinity_and_nan_count_only_while_they_are_in_the_frame() {
        let mut sum = Total::accumulator(false, false);
        sum.update_batch(&column(&["1.5", "inf"])).expect("fits");
        assert_eq!(result(sum.as_mut()).as_deref(), Some("Infinity"));
        sum.update_batch(&column(&["-inf"])).expect("fits");
        assert_eq!(result(sum.as_mut()).as_deref(), Some("NaN"));
        let state = sum.state().expect("fits").into_iter();
        let state: Result<Vec<_>> = state.map(|value| value.to_array()).collect();
        let mut all = Total::accumulator(true, false);
        all.merge_batch(&state.expect("fits")).expect("fits");
        assert_eq!(result(all.as_mut()).as_deref(), Some("NaN"));
        sum.retract_batch(&column(&["inf", "-inf"])).expect("fits");
        assert_eq!(result(sum.as_mut()).as_deref(), Some("1.5"));
    }

    #[test]
    fn intermediate_results_can_be_merged() {
        for (is_distinct, expected) in [(false, "1.7500000000000000"), (true, "2.0")] {
            let mut all = Total::accumulator(true, is_distinct);
            for part in [&["1.5", "1.5"][..], &["1.50", "2.5"]] {
                let mut some = Total::accumulator(true, is_distinct);
                some.update_batch(&column(part)).expect("fits");
                let state = some.state().expect("fits").into_iter();
                let state: Result<Vec<_>> = state.map(|value| value.to_array()).collect();
                all.merge_batch(&state.expect("fits")).expect("fits");
            }
            let average = result(all.as_mut()).expect("has values");
            assert!(average.starts_with(expected), "{average}");
        }
    }
}
