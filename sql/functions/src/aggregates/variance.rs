//! VARIANCE, STDDEV and similar functions with PostgreSQL's results for large, infinite and NaN
//! values.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::cast::as_float64_array;
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::functions_aggregate::stddev::{stddev_pop_udaf, stddev_udaf};
use datafusion::functions_aggregate::variance::{var_pop_udaf, var_samp_udaf};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
};

use types::value::DataType;

use super::average::WHOLE;
use super::exact_variance;
use super::moments::{Moments, Moving, Statistic, doubles};
use crate::function_named;
use crate::values::convert;

/// Returns the function of this name, or None if it is not a variance or standard deviation.
pub fn variance(name: &str) -> Option<AggregateUDF> {
    let (name, is_sample, is_root, inner) = match name {
        "variance" => ("variance", true, false, var_samp_udaf()),
        "var_samp" => ("var_samp", true, false, var_samp_udaf()),
        "var_pop" => ("var_pop", false, false, var_pop_udaf()),
        "stddev" => ("stddev", true, true, stddev_udaf()),
        "stddev_samp" => ("stddev_samp", true, true, stddev_udaf()),
        "stddev_pop" => ("stddev_pop", false, true, stddev_pop_udaf()),
        _ => return None,
    };
    let statistic = Statistic::Variance { is_sample, is_root };
    Some(AggregateUDF::new_from_impl(Variance {
        name,
        statistic,
        inner,
        signature: Signature::user_defined(Volatility::Immutable),
    }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Variance {
    name: &'static str,
    statistic: Statistic,
    /// DataFusion's function, which handles DISTINCT.
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl AggregateUDFImpl for Variance {
    function_named!(self.name);

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        match given {
            [whole] if whole.is_integer() => Ok(vec![WHOLE]),
            [exact] if exact_variance::is_exact(exact) => Ok(given.to_vec()),
            _ => crate::of_session::coerced(&self.inner, given),
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        Ok(match types.first() {
            Some(exact) if exact_variance::is_exact(exact) => {
                convert::arrow_type(DataType::Numeric(None))
            }
            _ => ArrowType::Float64,
        })
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if let Some(exact) = exact_variance::accumulator(&args, self.statistic) {
            return Ok(exact);
        }
        match args.is_distinct {
            true => self.inner.accumulator(args),
            false => Ok(Box::new(Deviation {
                statistic: self.statistic,
                moments: Moments::default(),
            })),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if let Some(fields) = exact_variance::state_fields(&args) {
            return Ok(fields);
        }
        if args.is_distinct {
            return self.inner.state_fields(args);
        }
        let fields = ["count", "sum", "squares"].into_iter().map(|part| {
            let name = format!("{}[{part}]", args.name);
            Arc::new(Field::new(name, ArrowType::Float64, true))
        });
        Ok(fields.collect())
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        if let Some(exact) = exact_variance::accumulator(&args, self.statistic) {
            return Ok(exact);
        }
        match args.is_distinct {
            true => self.inner.create_sliding_accumulator(args),
            false => Ok(Moving::accumulator(self.statistic)),
        }
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

#[derive(Debug)]
struct Deviation {
    statistic: Statistic,
    moments: Moments,
}

impl Accumulator for Deviation {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        for value in doubles(values)?.iter().flatten() {
            self.moments = self.moments.with(value);
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        self.statistic.of(self.moments)
    }

    fn size(&self) -> usize {
        size_of_val(self)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let Moments {
            count,
            sum,
            squares,
        } = self.moments;
        Ok([count, sum, squares].map(ScalarValue::from).to_vec())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [counts, sums, squares] = states else {
            return internal_err!("a variance must get three intermediate results");
        };
        let counts = as_float64_array(counts)?.iter().flatten();
        let sums = as_float64_array(sums)?.iter().flatten();
        let squares = as_float64_array(squares)?.iter().flatten();
        for ((count, sum), squares) in counts.zip(sums).zip(squares) {
            self.moments = self.moments.and(Moments {
                count,
                sum,
                squares,
            });
        }
        Ok(())
    }
}
