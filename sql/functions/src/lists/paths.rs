//! Functions for the columns that SEARCH and CYCLE add to a recursive query, and
//! `row = ANY (rows)`, which finds a row in such a path.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Int64Array, ListArray, StructArray,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::compute::interleave;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Fields, Int64Type};
use datafusion::common::{DFSchema, Result, exec_err, internal_err, not_impl_err};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility, lit,
};
use sql_catalog::work;
use types::SqlState;
use types::value::DataType;

use super::array_functions::key;
use crate::expr_types::ExprTypes;
use crate::function_named;
use crate::postgres::{external, is_record};
use crate::values::{convert, lists};

/// `$path(path, a, b, …)` appends the row `(a, b, …)` to an array. A NULL literal begins an array.
pub const PATH: &str = "$path";
/// `$level(row, a, b, …)` returns `(depth, a, b, …)`, where the depth is one more than in `row`, or
/// 0 for a NULL literal.
pub const LEVEL: &str = "$level";
/// `$in_rows(row, rows)` is `row = ANY (rows)`.
const IN_ROWS: &str = "$in_rows";

/// Returns the function with this name. [`PathSyntax`] gives its result a type.
pub fn function(name: &str) -> Option<ScalarUDF> {
    let name = [PATH, LEVEL].into_iter().find(|known| *known == name)?;
    Some(typed(name, ArrowType::Null))
}

fn typed(name: &'static str, result: ArrowType) -> ScalarUDF {
    let signature = Signature::variadic_any(Volatility::Immutable);
    ScalarUDF::new_from_impl(OfRows {
        name,
        result,
        signature,
    })
}

/// Plans the calls. The types of their results are fixed here, so that they stay the same in both
/// terms of a recursive query.
#[derive(Debug)]
pub struct PathSyntax;

impl ExprPlanner for PathSyntax {
    fn plan_scalar(
        &self,
        call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let has_rows = |array: &Expr| {
            let of = array.get_type(schema);
            of.is_ok_and(|of| matches!(of, ArrowType::List(_)) && is_record(&of))
        };
        let is_in = |args: &[Expr]| typed(IN_ROWS, ArrowType::Boolean).call(args[1..].to_vec());
        let planned = match (call.func.name(), call.args.as_slice()) {
            ("$any", args @ [op, _, rows]) if *op == lit("=") && has_rows(rows) => is_in(args),
            ("$all", args @ [op, _, rows]) if *op == lit("<>") && has_rows(rows) => !is_in(args),
            (name @ (PATH | LEVEL), [before, values @ ..]) => {
                let name = if name == PATH { PATH } else { LEVEL };
                let result = match before.get_type(schema)? {
                    ArrowType::Null => result_type(name, values, schema)?,
                    known => known,
                };
                typed(name, result).call(call.args.clone())
            }
            _ => return Ok(PlannerResult::Original(call)),
        };
        Ok(PlannerResult::Planned(planned))
    }
}

fn result_type(name: &str, values: &[Expr], schema: &DFSchema) -> Result<ArrowType> {
    let mut fields = Vec::new();
    if name == LEVEL {
        fields.push(Field::new("*DEPTH*", ArrowType::Int64, true));
    }
    for value in values {
        let field = value.field(schema)?.as_ref().clone();
        // Arrow would not sort rows with these values as PostgreSQL does.
        if matches!(
            lists::data_type(&field),
            DataType::Json | DataType::Interval
        ) {
            return not_impl_err!("SEARCH or CYCLE by JSON or INTERVAL; cast the column to TEXT");
        }
        fields.push(
            field
                .with_name(value.qualified_name().1)
                .with_nullable(true),
        );
    }
    let row = ArrowType::Struct(fields.into());
    Ok(match name {
        LEVEL => row,
        _ => ArrowType::new_list(row, true),
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfRows {
    name: &'static str,
    result: ArrowType,
    signature: Signature,
}

impl ScalarUDFImpl for OfRows {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = args.args.iter().map(|arg| arg.to_array(args.number_rows));
        let arrays: Vec<ArrayRef> = arrays.collect::<Result<_>>()?;
        let result = match (&self.result, arrays.as_slice()) {
            (ArrowType::Boolean, [rows, arrays]) => contained(rows, arrays)?,
            (ArrowType::Struct(fields), [before, values @ ..]) => {
                let depths = match before.as_struct_opt() {
                    Some(before) => before
                        .column(0)
                        .as_primitive::<Int64Type>()
                        .unary(|depth| depth + 1),
                    None => Int64Array::from_value(0, before.len()),
                };
                rows_of(fields, &[&[Arc::new(depths) as ArrayRef], values].concat())?
            }
            (ArrowType::List(item), [before, values @ ..]) => match item.data_type() {
                ArrowType::Struct(fields) => {
                    let (offsets, rows) = appended(before, rows_of(fields, values)?)?;
                    Arc::new(ListArray::try_new(Arc::clone(item), offsets, rows, None)?)
                }
                _ => return internal_err!("a path contains no rows"),
            },
            _ => return internal_err!("{} has no type", self.name),
        };
        Ok(ColumnarValue::Array(result))
    }
}

fn rows_of(fields: &Fields, values: &[ArrayRef]) -> Result<ArrayRef> {
    let columns = fields.iter().zip(values);
    let columns = columns.map(|(field, values)| convert::to_type(values, field.data_type()));
    let columns = columns.collect::<Result<_>>()?;
    Ok(Arc::new(StructArray::try_new(
        fields.clone(),
        columns,
        None,
    )?))
}

/// Returns the offsets and the elements of arrays that have one more row than `paths`.
fn appended(paths: &ArrayRef, rows: ArrayRef) -> Result<(OffsetBuffer<i32>, ArrayRef)> {
    let Some(paths) = paths.as_list_opt::<i32>() else {
        return Ok((OffsetBuffer::from_lengths(vec![1; rows.len()]), rows));
    };
    work::allocate(paths.get_array_memory_size()).map_err(external)?;
    let (mut places, mut lengths) = (Vec::new(), Vec::new());
    for (row, ends) in paths.value_offsets().windows(2).enumerate() {
        let before = ends[0].unsigned_abs() as usize..ends[1].unsigned_abs() as usize;
        lengths.push(before.len() + 1);
        places.extend(before.map(|at| (0, at)).chain([(1, row)]));
    }
    let elements = interleave(&[paths.values().as_ref(), rows.as_ref()], &places)?;
    Ok((OffsetBuffer::from_lengths(lengths), elements))
}

/// Returns true for each row that its array contains. As in PostgreSQL, NULLs within rows are equal
/// here.
fn contained(rows: &ArrayRef, arrays: &ArrayRef) -> Result<ArrayRef> {
    let (Some(rows), Some(arrays)) = (rows.as_struct_opt(), arrays.as_list_opt::<i32>()) else {
        return Err(external(SqlState::UndefinedFunction.failed(
            "operator does not exist: only a row can be compared with rows",
        )));
    };
    let mut found = Vec::with_capacity(rows.len());
    for (at, elements) in arrays.iter().enumerate() {
        let Some(elements) = elements else {
            found.push(None);
            continue;
        };
        work::step(1 + elements.len()).map_err(external)?;
        let (row, elements) = (rows.slice(at, 1), elements.as_struct());
        let mut equal: Vec<usize> = (0..elements.len())
            .filter(|at| row.is_valid(0) && elements.is_valid(*at))
            .collect();
        let is_known = equal.len() == elements.len();
        if row.num_columns() != elements.num_columns() {
            return exec_err!("cannot compare record types with different numbers of columns");
        }
        for ((field, column), value) in elements
            .fields()
            .iter()
            .zip(elements.columns())
            .zip(row.columns())
        {
            let (keys, wanted) = keys(field, column, value)?;
            equal.retain(|at| Some(&keys[*at]) == wanted.first());
        }
        found.push(if equal.is_empty() {
            is_known.then_some(false)
        } else {
            Some(true)
        });
    }
    Ok(Arc::new(BooleanArray::from(found)))
}

/// Bytes that are the same for equal values, or `None` for NULL.
type Keys = Vec<Option<Vec<u8>>>;

/// Returns the keys of a column with the type of `field`, and of the values that it is compared to.
fn keys(field: &Field, column: &ArrayRef, values: &ArrayRef) -> Result<(Keys, Keys)> {
    let (of, arrow) = match (column.data_type(), values.data_type()) {
        (left, right) if left.is_integer() && right.is_integer() => {
            (DataType::BigInt, &ArrowType::Int64)
        }
        (left, right)
            if left == right || right.is_null() || (left.is_string() && right.is_string()) =>
        {
            (lists::data_type(field), left)
        }
        _ => {
            return Err(external(
                SqlState::TypeMismatch.failed("cannot compare dissimilar column types in rows"),
            ));
        }
    };
    let keys = |values: &ArrayRef| -> Result<Keys> {
        let values = convert::to_values(&convert::to_type(values, arrow)?, of)?;
        Ok(values
            .iter()
            .map(|value| (!value.is_null()).then(|| key(value)))
            .collect())
    };
    Ok((keys(column)?, keys(values)?))
}
