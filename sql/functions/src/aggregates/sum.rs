//! SUM with PostgreSQL's types: the sum of BIGINTs is a DECIMAL, and the sum of smaller integers is
//! a BIGINT. DataFusion's function wraps around if the sum is out of range, and does not support
//! NUMERIC and intervals.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, BooleanArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result, ScalarValue, not_impl_err};
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, EmitTo, GroupsAccumulator, ReversedUDAF,
    Signature, Volatility,
};

use super::intervals::INTERVAL;
use super::moments::{Moving, Statistic};
use super::{totals, vectors};
use crate::function_named;
use crate::numbers::arithmetic::out_of_range;
use crate::postgres::type_name;
use crate::refuse;
use crate::values::interval::is_interval;
use crate::values::{enums, numerics};

/// The type in which integers are added up. It has more digits than any sum of BIGINTs.
const WIDE: ArrowType = ArrowType::Decimal128(38, 0);

/// Returns the function SUM.
pub fn checked_sum() -> AggregateUDF {
    AggregateUDF::new_from_impl(CheckedSum {
        inner: sum_udaf(),
        signature: Signature::user_defined(Volatility::Immutable),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CheckedSum {
    inner: Arc<AggregateUDF>,
    signature: Signature,
}

/// Returns true if the function adds up integers, which are converted to [`WIDE`].
fn is_of_integers(args: &AccumulatorArgs<'_>) -> bool {
    let field = args.expr_fields.first();
    field.is_some_and(|field| field.data_type().is_integer())
}

fn wide(field: &Field) -> FieldRef {
    Arc::new(field.clone().with_data_type(WIDE))
}

fn widened<'a>(args: &AccumulatorArgs<'a>) -> AccumulatorArgs<'a> {
    AccumulatorArgs {
        return_field: wide(&args.return_field),
        schema: args.schema,
        ignore_nulls: args.ignore_nulls,
        order_bys: args.order_bys,
        is_reversed: args.is_reversed,
        name: args.name,
        is_distinct: args.is_distinct,
        exprs: args.exprs,
        expr_fields: args.expr_fields,
    }
}

impl AggregateUDFImpl for CheckedSum {
    function_named!(self.inner.name());

    fn coerce_types(&self, given: &[ArrowType]) -> Result<Vec<ArrowType>> {
        use ArrowType::{Float64, Int8, Int16, Int32, Int64, Null, UInt8, UInt16};
        let taken = match given {
            [Int8 | Int16 | Int32 | UInt8 | UInt16 | Null] => Int32,
            [whole] if whole.is_integer() => Int64,
            [float] if float.is_floating() => Float64,
            [number] if numerics::is_numeric(number) || number.is_decimal() => number.clone(),
            [interval] if is_interval(interval) => INTERVAL,
            [vector] if enums::is_enum(vector) => vector.clone(),
            _ => {
                let given: Vec<String> = given.iter().map(type_name).collect();
                return refuse!(
                    UndefinedFunction,
                    "function sum({}) does not exist",
                    given.join(", ")
                );
            }
        };
        Ok(vec![taken])
    }

    fn return_type(&self, taken: &[ArrowType]) -> Result<ArrowType> {
        match taken {
            [ArrowType::Int32] => Ok(ArrowType::Int64),
            [ArrowType::Int64] => Ok(WIDE),
            [of] if totals::adds_up(of) || enums::is_enum(of) => Ok(of.clone()),
            _ => self.inner.return_type(taken),
        }
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        vectors::return_field(self, args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        if vectors::is_ours(args.expr_fields) {
            return vectors::accumulator(&args, false);
        }
        if let Some(total) = totals::accumulator(&args, false) {
            return Ok(total);
        }
        match is_of_integers(&args) {
            true => {
                let result = args.return_field.data_type().clone();
                let inner = self.inner.accumulator(widened(&args))?;
                Ok(Box::new(Checked { inner, result }))
            }
            false => self.inner.accumulator(args),
        }
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        if let Some(fields) = totals::state_fields(&args) {
            return Ok(fields);
        }
        let return_field = match *args.return_field.data_type() == ArrowType::Int64 {
            true => wide(&args.return_field),
            false => Arc::clone(&args.return_field),
        };
        self.inner.state_fields(StateFieldsArgs {
            return_field,
            ..args
        })
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs<'_>) -> bool {
        !totals::is_ours(&args) && self.inner.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn GroupsAccumulator>> {
        match is_of_integers(&args) {
            true => {
                let result = args.return_field.data_type().clone();
                let inner = self.inner.create_groups_accumulator(widened(&args))?;
                Ok(Box::new(CheckedGroups { inner, result }))
            }
            false => self.inner.create_groups_accumulator(args),
        }
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        if args.is_distinct {
            return not_impl_err!("DISTINCT is not implemented for window functions");
        }
        if vectors::is_ours(args.expr_fields) {
            return vectors::accumulator(&args, false);
        }
        if let Some(total) = totals::accumulator(&args, false) {
            return Ok(total);
        }
        match is_of_integers(&args) {
            true => {
                let result = args.return_field.data_type().clone();
                let inner = self.inner.create_sliding_accumulator(widened(&args))?;
                Ok(Box::new(Checked { inner, result }))
            }
            false if *args.return_field.data_type() == ArrowType::Float64 => {
                Ok(Moving::accumulator(Statistic::Sum))
            }
            false => self.inner.create_sliding_accumulator(args),
        }
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

fn widen(values: &[ArrayRef]) -> Result<Vec<ArrayRef>> {
    let values = values.iter().map(|array| cast(array, &WIDE));
    Ok(values.collect::<Result<_, _>>()?)
}

/// Converts sums to the type of the result. Returns an error if a sum is out of the range of this
/// type.
fn narrow(sums: &ArrayRef, result: &ArrowType) -> Result<ArrayRef> {
    let narrow = cast(sums, result)?;
    // The cast replaces values that do not fit with NULL.
    match narrow.null_count() == sums.null_count() {
        true => Ok(narrow),
        false => Err(DataFusionError::External(Box::new(out_of_range("bigint")))),
    }
}

/// Adds up integers in the type [`WIDE`], and checks that the sum fits the type of the result.
#[derive(Debug)]
struct Checked {
    inner: Box<dyn Accumulator>,
    result: ArrowType,
}

impl Accumulator for Checked {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(&widen(values)?)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let sum = narrow(&self.inner.evaluate()?.to_array()?, &self.result)?;
        ScalarValue::try_from_array(&sum, 0)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(&widen(values)?)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}

/// Same as [`Checked`], for many groups at once.
struct CheckedGroups {
    inner: Box<dyn GroupsAccumulator>,
    result: ArrowType,
}

impl GroupsAccumulator for CheckedGroups {
    fn update_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        filter: Option<&BooleanArray>,
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner
            .update_batch(&widen(values)?, group_indices, filter, total_num_groups)
    }

    fn evaluate(&mut self, emit_to: EmitTo) -> Result<ArrayRef> {
        narrow(&self.inner.evaluate(emit_to)?, &self.result)
    }

    fn state(&mut self, emit_to: EmitTo) -> Result<Vec<ArrayRef>> {
        self.inner.state(emit_to)
    }

    fn merge_batch(
        &mut self,
        values: &[ArrayRef],
        group_indices: &[usize],
        total_num_groups: usize,
    ) -> Result<()> {
        self.inner
            .merge_batch(values, group_indices, total_num_groups)
    }

    fn convert_to_state(
        &self,
        values: &[ArrayRef],
        filter: Option<&BooleanArray>,
    ) -> Result<Vec<ArrayRef>> {
        self.inner.convert_to_state(&widen(values)?, filter)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }
}
