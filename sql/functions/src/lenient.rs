//! Lets some of DataFusion's functions accept more types. `rewrite` converts the
//! arguments, but only after DataFusion has checked their types.
//!
//! COALESCE and NULLIF accept a string literal next to another type, as in `coalesce(day,
//! '2024-01-31')`. Aggregates of two DOUBLEs, such as CORR, accept NUMERICs.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::function::AccumulatorArgs;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, ColumnarValue, ReturnFieldArgs,
    ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use crate::function_named;

/// Aggregates of two DOUBLEs.
pub const OF_PAIRS: [&str; 12] = [
    "corr",
    "covar_pop",
    "covar_samp",
    "regr_avgx",
    "regr_avgy",
    "regr_count",
    "regr_intercept",
    "regr_r2",
    "regr_slope",
    "regr_sxx",
    "regr_sxy",
    "regr_syy",
];

/// Returns a version of COALESCE or NULLIF that accepts text next to other types. Returns `None`
/// for other functions.
pub fn function(function: &Arc<ScalarUDF>) -> Option<ScalarUDF> {
    matches!(function.name(), "coalesce" | "nullif").then(|| {
        ScalarUDF::new_from_impl(Lenient {
            signature: Signature::user_defined(function.signature().volatility),
            inner: Arc::clone(function),
        })
    })
}

/// Returns DataFusion's original function, for arguments that have been converted.
pub fn strict(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    match function.inner().downcast_ref::<Lenient>() {
        Some(lenient) => Arc::clone(&lenient.inner),
        None => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Lenient {
    inner: Arc<ScalarUDF>,
    signature: Signature,
}

impl ScalarUDFImpl for Lenient {
    function_named!(self.inner.name());

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        if self.name() == "nullif" && matches!(types, [ArrowType::Date32, ArrowType::Timestamp(..)])
        {
            // The result has the type of the first argument.
            return Ok(types.to_vec());
        }
        let is_time = |of: &ArrowType| matches!(of, ArrowType::Date32 | ArrowType::Timestamp(..));
        let has_zone = |of: &&ArrowType| matches!(of, ArrowType::Timestamp(_, Some(_)));
        if self.name() == "coalesce"
            && let Some(instant) = types.iter().find(has_zone)
            && types.iter().all(is_time)
        {
            // DataFusion would drop the time zone next to a date.
            return Ok(vec![instant.clone(); types.len()]);
        }
        let is_text = |of: &ArrowType| of.is_string() || of.is_null();
        let mut others = types.iter().filter(|of| !is_text(of));
        if let Some(other) = others.next()
            // DataFusion also finds no common type for NULL and a BYTEA.
            && (types.iter().any(ArrowType::is_string) || *other == ArrowType::Binary)
            && others.all(|of| of == other)
        {
            return Ok(vec![other.clone(); types.len()]);
        }
        let fields: Vec<FieldRef> = types
            .iter()
            .map(|of| Arc::new(Field::new("", of.clone(), true)))
            .collect();
        let taken = fields_with_udf(&fields, &*self.inner)?;
        Ok(taken.iter().map(|of| of.data_type().clone()).collect())
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.inner.invoke_with_args(args)
    }
}

/// Returns a version of one of the aggregates in [`OF_PAIRS`] that accepts NUMERICs. Returns `None`
/// for other aggregates.
pub fn aggregate(function: &Arc<AggregateUDF>) -> Option<AggregateUDF> {
    OF_PAIRS.contains(&function.name()).then(|| {
        AggregateUDF::new_from_impl(LenientAggregate {
            signature: Signature::user_defined(Volatility::Immutable),
            inner: Arc::clone(function),
        })
    })
}

/// Returns DataFusion's original aggregate, for arguments that have been converted.
pub fn strict_aggregate(function: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    match function.inner().downcast_ref::<LenientAggregate>() {
        Some(lenient) => Arc::clone(&lenient.inner),
        None => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct LenientAggregate {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

impl AggregateUDFImpl for LenientAggregate {
    function_named!(self.inner.name());

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        crate::of_session::coerced(&self.inner, types)
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        self.inner.accumulator(args)
    }
}
