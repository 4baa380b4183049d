//! VARIANCE, STDDEV and similar functions for integers, DECIMAL and NUMERIC. As in PostgreSQL, the
//! result is a NUMERIC with at least 16 digits.

use std::collections::BTreeSet;

use bigdecimal::BigDecimal;
use bigdecimal::num_bigint::BigInt;
use datafusion::arrow::array::types::{Decimal128Type, Int64Type};
use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::Accumulator;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use types::numeric::Numeric;
use types::value::DataType;

use super::moments::Statistic;
use super::totals::{self, decoded};
use crate::postgres::{Moments, root};
use crate::values::convert;
use crate::values::numerics::{is_numeric, to_big, to_bytes};

/// Returns true for the types that this module handles: DECIMAL and NUMERIC.
pub fn is_exact(of: &ArrowType) -> bool {
    matches!(of, ArrowType::Decimal128(..)) || is_numeric(of)
}

/// Returns the accumulator, or `None` if the argument has another type.
pub fn accumulator(
    args: &AccumulatorArgs<'_>,
    statistic: Statistic,
) -> Option<Box<dyn Accumulator>> {
    let field = args.expr_fields.first()?;
    is_exact(field.data_type()).then(|| -> Box<dyn Accumulator> {
        Box::new(ExactVariance {
            statistic,
            moments: Moments::default(),
            others: 0,
            distinct: args.is_distinct.then(BTreeSet::new),
            distinct_bytes: 0,
        })
    })
}

/// Returns the fields of the intermediate results, or `None` if the argument has another type.
pub fn state_fields(args: &StateFieldsArgs<'_>) -> Option<Vec<FieldRef>> {
    if !is_exact(args.input_fields.first()?.data_type()) {
        return None;
    }
    let field =
        |part: &str, of| FieldRef::new(Field::new(format!("{}[{part}]", args.name), of, true));
    let number = convert::arrow_type(DataType::Numeric(None));
    Some(vec![
        field("count", ArrowType::Int64),
        field("sum", number.clone()),
        field("squares", number.clone()),
        field("others", ArrowType::Int64),
        field("distinct", ArrowType::new_list(number, true)),
    ])
}

#[derive(Debug)]
struct ExactVariance {
    statistic: Statistic,
    moments: Moments,
    /// Number of values that are NaN or infinite. The result is then NaN.
    others: i64,
    /// The distinct values for DISTINCT. They are added up at the end.
    distinct: Option<BTreeSet<BigDecimal>>,
    /// Size of the digits of the distinct values.
    distinct_bytes: usize,
}

impl ExactVariance {
    fn add(&mut self, value: BigDecimal) {
        match &mut self.distinct {
            Some(distinct) => {
                let bits = value.as_bigint_and_scale().0.bits();
                if distinct.insert(value) {
                    self.distinct_bytes += usize::try_from(bits / 8).unwrap_or(usize::MAX);
                }
            }
            None => self.moments.add(&value.into()),
        }
    }
}

/// Returns the values of a column, and `None` for NaN and infinity.
fn values(column: &ArrayRef) -> Result<Vec<Option<BigDecimal>>> {
    match column.data_type() {
        ArrowType::Decimal128(_, scale) => {
            let unscaled = column.as_primitive::<Decimal128Type>().iter().flatten();
            let number = |unscaled| BigDecimal::new(BigInt::from(unscaled), i64::from(*scale));
            Ok(unscaled.map(|unscaled| Some(number(unscaled))).collect())
        }
        _ => {
            let numbers = column.as_binary_view().iter().flatten();
            numbers.map(|bytes| Ok(to_big(&decoded(bytes)?))).collect()
        }
    }
}

impl Accumulator for ExactVariance {
    fn update_batch(&mut self, args: &[ArrayRef]) -> Result<()> {
        for value in args.first().map(values).transpose()?.unwrap_or_default() {
            match value {
                Some(value) => self.add(value),
                None => self.others += 1,
            }
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let Statistic::Variance { is_sample, is_root } = self.statistic else {
            return internal_err!("not a variance");
        };
        let mut moments = self.moments.clone();
        for value in self.distinct.iter().flatten() {
            moments.add(&value.clone().into());
        }
        if self.others > 0 {
            let is_enough = !is_sample || moments.count + self.others > 1;
            let nan = is_enough.then(|| Numeric::parse_any("NaN").ok()).flatten();
            return Ok(ScalarValue::BinaryView(nan.map(|nan| to_bytes(&nan))));
        }
        match moments.variance(is_sample) {
            Some(variance) if is_root => {
                totals::encoded(&root(&variance, variance.fractional_digit_count()))
            }
            Some(variance) => totals::encoded(&variance),
            None => Ok(ScalarValue::BinaryView(None)),
        }
    }

    fn size(&self) -> usize {
        /// Approximate memory that a set needs for each entry in addition to the entry itself, in
        /// bytes.
        const ENTRY_BYTES: usize = 32;
        let distinct = self.distinct.as_ref().map_or(0, BTreeSet::len);
        let of_entries = distinct * (size_of::<BigDecimal>() + ENTRY_BYTES);
        size_of_val(self) + of_entries + self.distinct_bytes
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let distinct = self.distinct.iter().flatten().map(totals::encoded);
        let distinct: Vec<ScalarValue> = distinct.collect::<Result<_>>()?;
        let number = convert::arrow_type(DataType::Numeric(None));
        Ok(vec![
            ScalarValue::Int64(Some(self.moments.count)),
            totals::encoded(&self.moments.sum)?,
            totals::encoded(&self.moments.squares)?,
            ScalarValue::Int64(Some(self.others)),
            ScalarValue::List(ScalarValue::new_list(&distinct, &number, true)),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [counts, sums, squares, others, distinct] = states else {
            return internal_err!("a variance must get five intermediate results");
        };
        let counts = counts.as_primitive::<Int64Type>().iter().flatten();
        let sums = values(sums)?.into_iter().flatten();
        let squares = values(squares)?.into_iter().flatten();
        for ((count, sum), squares) in counts.zip(sums).zip(squares) {
            self.moments.add(&Moments {
                count,
                sum,
                squares,
            });
        }
        let others = others.as_primitive::<Int64Type>().iter().flatten();
        self.others += others.sum::<i64>();
        for list in distinct.as_list::<i32>().iter().flatten() {
            let values = values(&list)?.into_iter().flatten();
            values.for_each(|value| self.add(value));
        }
        Ok(())
    }

    fn retract_batch(&mut self, args: &[ArrayRef]) -> Result<()> {
        for value in args.first().map(values).transpose()?.unwrap_or_default() {
            match value {
                Some(value) => self.moments.remove(&value),
                None => self.others -= 1,
            }
        }
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.distinct.is_none()
    }
}
