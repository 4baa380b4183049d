//! `generate_series` for NUMERIC.

use std::sync::Arc;

use bigdecimal::{BigDecimal, Signed, ToPrimitive, Zero};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryViewBuilder, ListArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Result, internal_err};
use sql_catalog::work;
use types::SqlState;
use types::value::DataType;

use crate::bounded;
use crate::errors::{external, failed};
use crate::values::{cast_error, numerics};

/// The size of a number in an Arrow array, in addition to its digits.
const VIEW_BYTES: usize = 16;

/// Returns the list for each row of the arguments: the first number, the last one and, optionally,
/// the step. `item` is the field of the numbers in the lists.
pub fn lists(args: &[ArrayRef], item: &FieldRef) -> Result<ListArray> {
    let rows = args.first().map_or(0, Array::len);
    let mut numbers = Numbers {
        values: BinaryViewBuilder::new(),
        bytes: 0,
    };
    let (mut lengths, mut valid) = (Vec::with_capacity(rows), Vec::with_capacity(rows));
    for row in 0..rows {
        let is_valid = args.iter().all(|arg| arg.is_valid(row));
        lengths.push(if is_valid { numbers.add(args, row)? } else { 0 });
        valid.push(is_valid);
    }
    Ok(ListArray::try_new(
        Arc::clone(item),
        OffsetBuffer::from_lengths(lengths),
        Arc::new(numbers.values.finish()),
        Some(NullBuffer::from(valid)),
    )?)
}

/// The numbers of all lists.
struct Numbers {
    values: BinaryViewBuilder,
    bytes: u64,
}

impl Numbers {
    /// Appends the numbers for one row, and returns how many there are.
    fn add(&mut self, args: &[ArrayRef], row: usize) -> Result<usize> {
        let [first, last, step @ ..] = args else {
            return internal_err!("generate_series takes at least two arguments");
        };
        let mut next = finite(first, row, "start value")?;
        let last = finite(last, row, "stop value")?;
        let step = match step.first() {
            Some(step) => finite(step, row, "step size")?,
            None => BigDecimal::from(1),
        };
        if step.is_zero() {
            return Err(external(
                SqlState::InvalidValue.failed("step size cannot equal zero"),
            ));
        }
        // Refuse a long series before calculating it.
        let steps = (&last - &next) / &step;
        if steps.is_positive() {
            let steps = steps.to_u64().unwrap_or(u64::MAX);
            bounded::check_size(steps.saturating_mul(VIEW_BYTES as u64))?;
        }
        let scale = next.fractional_digit_count();
        let scale = scale.max(step.fractional_digit_count());
        let mut count = 0;
        while next == last || (next < last) == step.is_positive() {
            work::step(1).map_err(external)?;
            let number = numerics::from_big(&next)
                .map_err(|_| external(cast_error::out_of_range(DataType::Numeric(None))))?;
            let bytes = numerics::to_bytes(&number);
            self.bytes += (bytes.len() + VIEW_BYTES) as u64;
            bounded::check_size(self.bytes)?;
            self.values.append_value(bytes);
            count += 1;
            next = (next + &step).with_scale(scale);
        }
        Ok(count)
    }
}

/// Returns an argument, or an error that contains its `name` if it is NaN or infinite.
fn finite(numbers: &ArrayRef, row: usize, name: &str) -> Result<BigDecimal> {
    let Some(number) = numerics::from_bytes(numbers.as_binary_view().value(row)) else {
        return internal_err!("the {name} is not a NUMERIC");
    };
    let kind = if number.is_nan() { "NaN" } else { "infinity" };
    numerics::to_big(&number).ok_or_else(|| external(failed(format!("{name} cannot be {kind}"))))
}
