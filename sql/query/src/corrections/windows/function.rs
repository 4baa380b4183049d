//! A window function that evaluates another one for a whole partition.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, Int64Array, new_empty_array, new_null_array,
};
use datafusion::arrow::compute::{concat, interleave};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Int64Type};
use datafusion::common::{Result, exec_err, internal_err};
use datafusion::logical_expr::function::{PartitionEvaluatorArgs, WindowUDFFieldArgs};
use datafusion::logical_expr::{AggregateUDF, PartitionEvaluator, Signature, WindowUDFImpl};
use datafusion::physical_expr::PhysicalExpr;
use sql_catalog::work;
use sql_functions::function_named;
use sql_functions::postgres::external;
use sql_functions::values::convert::to_type;

use super::aggregates;
use super::frames::{Frame, Frames, Parts};
use crate::limits::WINDOW_COPIED_ROWS_MAX;

/// The aggregate or window function that [`WholePartition`] evaluates.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Called {
    Aggregate(Arc<AggregateUDF>),
    FirstValue,
    LastValue,
    NthValue,
    Lag,
    Lead,
    Ntile,
}

/// Evaluates a function for all rows of a partition at once. Its arguments are those of the called
/// function, the condition of FILTER, and the columns of [`Frames::new`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WholePartition {
    pub name: String,
    pub called: Called,
    /// Number of arguments of the called function.
    pub arguments: usize,
    pub frame: Frame,
    pub result: FieldRef,
    pub signature: Signature,
}

impl WindowUDFImpl for WholePartition {
    function_named!(self.name);

    fn partition_evaluator(
        &self,
        args: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(Evaluator {
            function: self.clone(),
            fields: args
                .input_fields()
                .iter()
                .take(self.arguments)
                .cloned()
                .collect(),
            args: args.input_exprs().to_vec(),
        }))
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        let field = self.result.as_ref().clone();
        Ok(Arc::new(field.with_name(args.name()).with_nullable(true)))
    }
}

#[derive(Debug)]
struct Evaluator {
    function: WholePartition,
    fields: Vec<FieldRef>,
    args: Vec<Arc<dyn PhysicalExpr>>,
}

impl PartitionEvaluator for Evaluator {
    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let WholePartition {
            called,
            arguments,
            frame,
            result,
            ..
        } = &self.function;
        let of = result.data_type();
        if rows == 0 {
            return Ok(new_empty_array(of));
        }
        let Some((args, [condition, columns @ ..])) = values.split_at_checked(*arguments) else {
            return internal_err!("a window function has too few arguments");
        };
        let frames = Frames::new(*frame, columns)?;
        let rows_of = |parts: Parts| parts.into_iter().flatten();
        let results = match (called, args) {
            (Called::Aggregate(function), _) => {
                let call = aggregates::prepare(function, &self.fields, &self.args)?;
                aggregates::evaluate(&call, args, condition, &frames)?
            }
            (Called::FirstValue, [values]) => copied(
                values,
                None,
                frames.all().map(|parts| rows_of(parts).next()),
                of,
            )?,
            (Called::LastValue, [values]) => copied(
                values,
                None,
                frames.all().map(|parts| rows_of(parts).next_back()),
                of,
            )?,
            (Called::NthValue, [values, numbers]) => {
                let numbers = positive(numbers, "nth_value")?;
                let nth = |(parts, number): (Parts, Option<i64>)| {
                    rows_of(parts).nth(usize::try_from(number? - 1).ok()?)
                };
                copied(values, None, frames.all().zip(&numbers).map(nth), of)?
            }
            (Called::Lag | Called::Lead, [values, offsets, defaults @ ..]) => {
                let sign = if *called == Called::Lag { -1 } else { 1 };
                let other = |(row, offset): (usize, Option<i64>)| {
                    let other = usize::try_from(row as i128 + sign * i128::from(offset?));
                    // The defaults are numbered after the values.
                    Some(
                        other
                            .ok()
                            .filter(|other| *other < rows)
                            .unwrap_or(rows + row),
                    )
                };
                let offsets = whole(offsets)?;
                copied(
                    values,
                    defaults.first(),
                    offsets.iter().enumerate().map(other),
                    of,
                )?
            }
            (Called::Ntile, [buckets]) => ntile(buckets)?,
            _ => {
                return exec_err!(
                    "function {} does not exist for these arguments",
                    self.function.name
                );
            }
        };
        to_type(&results, of)
    }
}

fn whole(numbers: &ArrayRef) -> Result<Int64Array> {
    Ok(to_type(numbers, &ArrowType::Int64)?
        .as_primitive::<Int64Type>()
        .clone())
}

fn positive(numbers: &ArrayRef, function: &str) -> Result<Int64Array> {
    let numbers = whole(numbers)?;
    match numbers.iter().flatten().all(|number| number > 0) {
        true => Ok(numbers),
        false => exec_err!("argument of {function} must be greater than zero"),
    }
}

/// Returns the values at these indexes, with the type `of`. `None` selects NULL. The index
/// `values.len() + i` selects the value `i` of `defaults`.
fn copied(
    values: &ArrayRef,
    defaults: Option<&ArrayRef>,
    rows: impl Iterator<Item = Option<usize>>,
    of: &ArrowType,
) -> Result<ArrayRef> {
    let mut sources = vec![new_null_array(of, 1), to_type(values, of)?];
    sources.extend(defaults.map(|defaults| to_type(defaults, of)).transpose()?);
    let sources: Vec<&dyn Array> = sources.iter().map(AsRef::as_ref).collect();
    let place = |row: Option<usize>| match row {
        Some(row) if row < values.len() => (1, row),
        Some(row) if defaults.is_some() => (2, row - values.len()),
        _ => (0, 0),
    };
    let places: Vec<(usize, usize)> = rows.map(place).collect();
    let mut portions = Vec::new();
    for places in places.chunks(WINDOW_COPIED_ROWS_MAX) {
        work::step(1).map_err(external)?;
        portions.push(interleave(&sources, places)?);
    }
    let portions: Vec<&dyn Array> = portions.iter().map(AsRef::as_ref).collect();
    Ok(concat(&portions)?)
}

/// Divides the rows into buckets. As in PostgreSQL, their number is the first argument that is not
/// NULL, and the rows before it have no bucket.
fn ntile(arguments: &ArrayRef) -> Result<ArrayRef> {
    let rows = arguments.len();
    let Some(first) = whole(arguments)?.iter().position(|number| number.is_some()) else {
        return Ok(new_null_array(&ArrowType::Int64, rows));
    };
    let buckets = positive(&arguments.slice(first, 1), "ntile")?.value(0);
    let buckets = usize::try_from(buckets).unwrap_or(usize::MAX);
    // The first buckets have one more row than the others.
    let (size, larger) = (rows / buckets, rows % buckets);
    let bucket = |row: usize| {
        let row = row.checked_sub(first)?;
        let bucket = match row.checked_sub(larger * (size + 1)) {
            Some(rest) => larger + rest.checked_div(size)?,
            None => row / (size + 1),
        };
        i64::try_from(bucket + 1).ok()
    };
    Ok(Arc::new((0..rows).map(bucket).collect::<Int64Array>()))
}
