//! AVG of integers, DECIMAL, NUMERIC and intervals. The average of numbers is a NUMERIC with as
//! many digits as in PostgreSQL. DataFusion's function returns a DOUBLE for integers. For a
//! DECIMAL, it returns only four digits more than the values have, and truncates the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use datafusion::arrow::array::types::{Decimal128Type, Decimal256Type, Int64Type};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, PrimitiveArray, new_empty_array,
};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, i256};
use datafusion::common::{DataFusionError, Result, ScalarValue, internal_err};
use datafusion::functions_aggregate::average::avg_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, Signature, Volatility,
};
use types::value::{DECIMAL_PRECISION_MAX, DataType};

use super::intervals::INTERVAL;
use super::moments::{Moving, Statistic};
use super::{totals, vectors};
use crate::function_named;
use crate::numbers::arithmetic::out_of_range;
use crate::postgres::quotient;
use crate::values::interval::is_interval;
use crate::values::{convert, enums, numerics};

/// Precision of the sum, in decimal digits.
const SUM_PRECISION: u8 = 76;
/// The type to which integers are converted. It can represent every 64-bit integer.
pub const WHOLE: ArrowType = ArrowType::Decimal128(20, 0);

/// Returns the function AVG.
pub fn average() -> AggregateUDF {
    AggregateUDF::new_from_impl(Average {
        inner: avg_udaf(),
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Average {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

/// Returns the scale of a DECIMAL. Returns None for other types, which DataFusion's function
/// handles.
fn scale_of(data_type: &ArrowType) -> Option<i8> {
    match data_type {
        ArrowType::Decimal128(_, scale) => Some(*scale),
        _ => None,
    }
}

impl AggregateUDFImpl for Average {
    function_named!(self.inner.name());

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match given {
            [number] if numerics::is_numeric(number) => Ok(given.to_vec()),
            [interval] if is_interval(interval) => Ok(vec![INTERVAL]),
            [whole] if whole.is_integer() => Ok(vec![WHOLE]),
            [vector] if enums::is_enum(vector) => Ok(given.to_vec()),
            _ => crate::of_session::coerced(&self.inner, given),
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        if let [of] = types
            && (totals::adds_up(of) || enums::is_enum(of))
        {
            return Ok(of.clone());
        }
        match types.first().and_then(scale_of) {
            Some(_) => Ok(convert::arrow_type(DataType::Numeric(None))),
            None => self.inner.return_type(types),
        }
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        vectors::return_field(self, args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if vectors::is_ours(args.expr_fields) {
            return vectors::accumulator(&args, true);
        }
        if let Some(total) = totals::accumulator(&args, true) {
            return Ok(total);
        }
        let field = args.expr_fields.first();
        match field.and_then(|field| scale_of(field.data_type())) {
            Some(scale) => Ok(Box::new(DecimalAverage {
                sum: i256::ZERO,
                count: 0,
                scale,
                distinct: args.is_distinct.then(BTreeSet::new),
            })),
            None => self.inner.accumulator(args),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if let Some(fields) = totals::state_fields(&args) {
            return Ok(fields);
        }
        let field = args.input_fields.first();
        let Some(scale) = field.and_then(|field| scale_of(field.data_type())) else {
            return self.inner.state_fields(args);
        };
        let field =
            |name: &str, of| Arc::new(Field::new(format!("{}[{name}]", args.name), of, true));
        Ok(match args.is_distinct {
            true => vec![field(
                "distinct",
                ArrowType::new_list(value_type(scale), true),
            )],
            false => vec![
                field("sum", ArrowType::Decimal256(SUM_PRECISION, scale)),
                field("count", ArrowType::Int64),
            ],
        })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        let field = args.expr_fields.first();
        match field.and_then(|field| scale_of(field.data_type())) {
            Some(_) => !args.is_distinct,
            None => !totals::is_ours(&args) && self.inner.groups_accumulator_supported(args),
        }
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        let field = args.expr_fields.first();
        match field.and_then(|field| scale_of(field.data_type())) {
            Some(scale) => Ok(Box::new(DecimalAverages {
                sums: Vec::new(),
                counts: Vec::new(),
                scale,
            })),
            None => self.inner.create_groups_accumulator(args),
        }
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        let is_double = |field: &FieldRef| *field.data_type() == ArrowType::Float64;
        match args.expr_fields.first().is_some_and(is_double) && !args.is_distinct {
            true => Ok(Moving::accumulator(Statistic::Average)),
            false => self.accumulator(args),
        }
    }
}

fn value_type(scale: i8) -> ArrowType {
    ArrowType::Decimal128(DECIMAL_PRECISION_MAX, scale)
}

#[derive(Debug)]
struct DecimalAverage {
    sum: i256,
    count: i64,
    /// Scale of the values.
    scale: i8,
    /// The distinct values for AVG(DISTINCT …). They are added up at the end.
    distinct: Option<BTreeSet<i128>>,
}

impl DecimalAverage {
    fn add(&mut self, values: &ArrayRef) -> Result<()> {
        for value in values.as_primitive::<Decimal128Type>().iter().flatten() {
            match &mut self.distinct {
                Some(distinct) => {
                    distinct.insert(value);
                }
                None => self.add_sum(i256::from_i128(value), 1)?,
            }
        }
        Ok(())
    }

    fn add_sum(&mut self, sum: i256, count: i64) -> Result<()> {
        self.sum = self.sum.checked_add(sum).ok_or_else(too_large)?;
        self.count += count;
        Ok(())
    }
}

/// Returns the average of `count` DECIMALs with this sum, or NULL if there are none.
fn quotient_of(sum: i256, count: i64, scale: i8) -> Result<ScalarValue> {
    if count == 0 {
        return Ok(ScalarValue::BinaryView(None));
    }
    let sum = BigInt::from_signed_bytes_le(&sum.to_le_bytes());
    let sum = BigDecimal::new(sum, i64::from(scale));
    match quotient(&sum, &BigDecimal::from(count)) {
        Some(average) => totals::encoded(&average),
        None => internal_err!("an average needs at least one value"),
    }
}

fn too_large() -> DataFusionError {
    DataFusionError::External(Box::new(out_of_range("numeric")))
}

impl Accumulator for DecimalAverage {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        values.first().map_or(Ok(()), |values| self.add(values))
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let (mut sum, mut count) = (self.sum, self.count);
        if let Some(distinct) = &self.distinct {
            let values = distinct.iter().copied().map(i256::from_i128);
            sum = values.fold(i256::ZERO, i256::wrapping_add);
            count = i64::try_from(distinct.len()).map_err(|_| too_large())?;
        }
        quotient_of(sum, count, self.scale)
    }

    fn size(&self) -> usize {
        let distinct = self.distinct.as_ref().map_or(0, BTreeSet::len);
        size_of_val(self) + distinct * 2 * size_of::<i128>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        if let Some(distinct) = &self.distinct {
            let value =
                |v: &i128| ScalarValue::Decimal128(Some(*v), DECIMAL_PRECISION_MAX, self.scale);
            let values: Vec<ScalarValue> = distinct.iter().map(value).collect();
            let list = ScalarValue::new_list(&values, &value_type(self.scale), true);
            return Ok(vec![ScalarValue::List(list)]);
        }
        Ok(vec![
            ScalarValue::Decimal256(Some(self.sum), SUM_PRECISION, self.scale),
            ScalarValue::Int64(Some(self.count)),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        match states {
            [lists] => lists
                .as_list::<i32>()
                .iter()
                .flatten()
                .try_for_each(|list| self.add(&list)),
            [sums, counts] => {
                let counts = counts.as_primitive::<Int64Type>();
                let sums = sums.as_primitive::<Decimal256Type>();
                let mut pairs = sums.iter().zip(counts);
                pairs.try_for_each(|pair| match pair {
                    (Some(sum), Some(count)) => self.add_sum(sum, count),
                    _ => Ok(()),
                })
            }
            _ => Ok(()),
        }
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in values
            .iter()
            .flat_map(datafusion::arrow::array::AsArray::as_primitive::<Decimal128Type>)
            .flatten()
        {
            self.add_sum(i256::from_i128(value).wrapping_neg(), -1)?;
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.distinct.is_none()
    }
}

/// Same as [`DecimalAverage`], for many groups at once and without DISTINCT.
struct DecimalAverages {
    /// The sum of each group.
    sums: Vec<i256>,
    /// The number of values in each group.
    counts: Vec<i64>,
    scale: i8,
}

impl DecimalAverages {
    fn resize(&mut self, groups: usize) {
        self.sums.resize(groups, i256::ZERO);
        self.counts.resize(groups, 0);
    }

    fn add(&mut self, group: usize, sum: i256, count: i64) -> Result<()> {
        self.sums[group] = self.sums[group].checked_add(sum).ok_or_else(too_large)?;
        self.counts[group] += count;
        Ok(())
    }
}

impl GroupsAccumulator for DecimalAverages {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        let [values] = values else {
            return internal_err!("avg takes exactly one argument");
        };
        let values = values.as_primitive::<Decimal128Type>();
        self.resize(total_num_groups);
        for (row, group) in group_indices.iter().enumerate() {
            let is_kept = filter.is_none_or(|filter| filter.is_valid(row) && filter.value(row));
            if is_kept && values.is_valid(row) {
                self.add(*group, i256::from_i128(values.value(row)), 1)?;
            }
        }
        Ok(())
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        let sums = emit_to.take_needed(&mut self.sums).into_iter();
        let groups = sums.zip(emit_to.take_needed(&mut self.counts));
        let averages = groups.map(|(sum, count)| quotient_of(sum, count, self.scale));
        let averages: Vec<ScalarValue> = averages.collect::<Result<_>>()?;
        match averages.is_empty() {
            true => Ok(new_empty_array(&convert::arrow_type(DataType::Numeric(
                None,
            )))),
            false => ScalarValue::iter_to_array(averages),
        }
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        let sums = emit_to.take_needed(&mut self.sums);
        let sums = PrimitiveArray::<Decimal256Type>::from_iter_values(sums);
        let sums = sums.with_precision_and_scale(SUM_PRECISION, self.scale)?;
        let counts = emit_to.take_needed(&mut self.counts);
        let counts = PrimitiveArray::<Int64Type>::from_iter_values(counts);
        Ok(vec![Arc::new(sums), Arc::new(counts)])
    }

    fn merge_batch(
        &mut self,
        states: &[ArrayRef],
        group_indices: &[usize],
        total_num_groups: usize,
    ) -> Result<()> {
        let [sums, counts] = states else {
            return internal_err!("an average has two intermediate results");
        };
        let sums = sums.as_primitive::<Decimal256Type>();
        let counts = counts.as_primitive::<Int64Type>();
        self.resize(total_num_groups);
        for (row, group) in group_indices.iter().enumerate() {
            self.add(*group, sums.value(row), counts.value(row))?;
        }
        Ok(())
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        // Each row is a group of its own.
        let groups: Vec<usize> = (0..values.first().map_or(0, Array::len)).collect();
        let mut rows = DecimalAverages {
            sums: Vec::new(),
            counts: Vec::new(),
            scale: self.scale,
        };
        rows.update_batch(values, &groups, filter, groups.len())?;
        rows.state(EmitTo::All)
    }

    fn size(&self) -> usize {
        size_of_val(self)
            + self.sums.capacity() * size_of::<i256>()
            + self.counts.capacity() * size_of::<i64>()
    }
}
