//! SUM and AVG of vectors, as in pgvector.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Int64Type};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDFImpl, udaf_default_return_field};
use types::opaque::{OpaqueType, vector};
use types::value::DataType;

use crate::errors::external;
use crate::refuse;
use crate::values::{convert, enums, opaque};

/// Returns true if the argument of an aggregate has the Arrow type of vectors. Enum types and
/// others have it too, and [`return_field`] refuses them.
pub fn is_ours(args: &[FieldRef]) -> bool {
    matches!(args, [arg] if enums::is_enum(arg.data_type()))
}

/// Returns the field of the result of SUM or AVG, for arguments of any type.
///
/// # Errors
/// If the function does not exist for the arguments.
pub fn return_field(function: &impl AggregateUDFImpl, args: &[FieldRef]) -> Result<FieldRef> {
    if !is_ours(args) {
        return udaf_default_return_field(function, args);
    }
    let (name, vector) = (function.name(), DataType::Opaque(OpaqueType::VECTOR));
    let other = match convert::data_type(&args[0]) {
        // An expression can lose the name of its type. The accumulator checks the values.
        DataType::Enum => enums::of(&args[0]).map(|of| of.name),
        of => (of != vector).then(|| of.name().postgres.to_owned()),
    };
    match other {
        Some(other) => refuse!(UndefinedFunction, "function {name}({other}) does not exist"),
        None => Ok(Arc::new(convert::field(name, vector, true))),
    }
}

/// Returns the accumulator of SUM or AVG.
///
/// # Errors
/// For DISTINCT, unless DataFusion has replaced it with a GROUP BY.
pub fn accumulator(args: &AccumulatorArgs<'_>, is_average: bool) -> Result<Box<dyn Accumulator>> {
    if args.is_distinct {
        return refuse!(
            Unsupported,
            "not supported: DISTINCT in this total of vectors; use a subquery"
        );
    }
    Ok(Box::new(Total {
        is_average,
        sums: Vec::new(),
        count: 0,
    }))
}

/// Returns the fields of the intermediate results.
pub fn state_fields(args: &StateFieldsArgs<'_>) -> Vec<FieldRef> {
    let field = |name, of| Arc::new(Field::new(format!("{}[{name}]", args.name), of, true));
    vec![
        field("sums", ArrowType::Binary),
        field("count", ArrowType::Int64),
    ]
}

#[derive(Debug)]
struct Total {
    is_average: bool,
    /// The sum of each dimension.
    sums: Vec<f64>,
    /// Number of vectors.
    count: i64,
}

impl Total {
    fn add(&mut self, numbers: impl ExactSizeIterator<Item = f64>, count: i64) -> Result<()> {
        if self.count == 0 {
            self.sums = vec![0.0; numbers.len()];
        }
        vector::check_dimensions(self.sums.len(), numbers.len()).map_err(external)?;
        for (sum, number) in self.sums.iter_mut().zip(numbers) {
            *sum += number;
        }
        self.count += count;
        Ok(())
    }
}

impl Accumulator for Total {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        let Some(values) = values.first().and_then(|of| of.as_binary_opt::<i64>()) else {
            return internal_err!("a sum of vectors must get vectors");
        };
        for value in values.iter().flatten() {
            let Some(bytes) = opaque::bytes_of(value, OpaqueType::VECTOR) else {
                return refuse!(TypeMismatch, "argument must have type vector");
            };
            self.add(vector::numbers(bytes).map(f64::from), 1)?;
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if self.count == 0 {
            return Ok(ScalarValue::LargeBinary(None));
        }
        let divisor = if self.is_average { self.count } else { 1 };
        let numbers = self.sums.iter().map(|sum| (sum / divisor as f64) as f32);
        let bytes = vector::calculated(numbers).map_err(external)?;
        let value = opaque::with_type(OpaqueType::VECTOR, &bytes);
        Ok(ScalarValue::LargeBinary(Some(value)))
    }

    fn size(&self) -> usize {
        size_of_val(self) + size_of_val(self.sums.as_slice())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let sums = self.sums.iter().flat_map(|sum| sum.to_be_bytes());
        Ok(vec![
            ScalarValue::Binary(Some(sums.collect())),
            ScalarValue::Int64(Some(self.count)),
        ])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let [sums, counts] = states else {
            return internal_err!("a sum of vectors must get two intermediate results");
        };
        let counts = counts.as_primitive::<Int64Type>();
        for (sums, count) in sums.as_binary::<i32>().iter().zip(counts) {
            if let (Some(sums), Some(count @ 1..)) = (sums, count) {
                let sums = sums.as_chunks().0.iter();
                self.add(sums.map(|sum| f64::from_be_bytes(*sum)), count)?;
            }
        }
        Ok(())
    }
}
