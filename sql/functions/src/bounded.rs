//! Limits the size of the results of functions to [`FUNCTION_RESULT_MAX_BYTES`].
//!
//! Some functions, such as `repeat`, return much more than they receive. DataFusion does not
//! account for the memory of function results, so their size is estimated before the function runs.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::compute::{cast, concat};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Int64Type};
use datafusion::common::{DataFusionError, Result};
use datafusion::execution::SessionState;
use datafusion::logical_expr::registry::FunctionRegistry;
use datafusion::logical_expr::{
    ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use sql_catalog::work;
use types::SqlState;
use types::limits::FUNCTION_RESULT_MAX_BYTES;

use crate::identified_by;
use crate::values::sizes;

/// Functions that can create very large lists from short arguments, and `levenshtein`, which can
/// take days for long texts. They are removed. `array_replace` would also differ from PostgreSQL's
/// function, because it replaces only the first match.
const REMOVED: [&str; 8] = [
    "range",
    "generate_series",
    "array_repeat",
    "array_resize",
    "array_replace",
    "array_replace_n",
    "array_replace_all",
    "levenshtein",
];

/// Maximum length of a character in UTF-8.
const CHARACTER_MAX_BYTES: u64 = 4;

/// Removes functions whose results or time cannot be limited.
///
/// # Panics
/// Never, because every session state allows it.
pub fn remove_unbounded(state: &mut SessionState) {
    for name in REMOVED {
        state
            .deregister_udf(name)
            .expect("a session state allows the removal of functions");
    }
}

/// Number of bytes that further results may take. Results that are in memory at the same time, such
/// as the constants of a statement, share one budget.
#[derive(Clone, Debug)]
pub struct Budget(Arc<AtomicUsize>);

impl Default for Budget {
    /// Creates a budget of [`FUNCTION_RESULT_MAX_BYTES`].
    fn default() -> Budget {
        Budget(Arc::new(AtomicUsize::new(FUNCTION_RESULT_MAX_BYTES)))
    }
}

impl Budget {
    /// Takes `bytes` from the budget.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if fewer are left.
    pub fn spend(&self, bytes: usize) -> Result<()> {
        let spent = self
            .0
            .try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
                left.checked_sub(bytes)
            });
        spent.map(|_| ()).map_err(|_| too_large())
    }
}

/// Limits a function whose result may be much longer than its arguments. Returns None for others.
pub fn bounded(function: &Arc<ScalarUDF>, budget: &Budget) -> Option<ScalarUDF> {
    let estimate = match function.name() {
        "repeat" => repeat,
        "lpad" | "rpad" => pad,
        "replace" | "regexp_replace" => replace,
        "concat" | "concat_ws" | "overlay" => concatenation,
        "format" => format,
        "array_to_string" => join,
        _ => return None,
    };
    Some(ScalarUDF::new_from_impl(Bounded {
        inner: Arc::clone(function),
        estimate: Estimate(estimate),
        budget: budget.clone(),
    }))
}

/// Limits a function that copies its arguments into a list. Returns None for others.
pub fn bounded_list(function: &Arc<ScalarUDF>) -> Option<ScalarUDF> {
    let copies = matches!(
        function.name(),
        "make_array" | "array_append" | "array_prepend" | "array_concat"
    );
    copies.then(|| {
        ScalarUDF::new_from_impl(Bounded {
            inner: Arc::clone(function),
            estimate: Estimate(total_bytes),
            budget: Budget::default(),
        })
    })
}

/// Returns the function that [`bounded`] has limited, or else the function itself.
pub fn inner(function: &ScalarUDF) -> &ScalarUDF {
    let bounded = function.inner().downcast_ref::<Bounded>();
    bounded.map_or(function, |bounded| &bounded.inner)
}

/// Checks the size of a result, and counts the work of creating it.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it exceeds [`FUNCTION_RESULT_MAX_BYTES`], and those of [`work::step`].
pub fn check_size(bytes: u64) -> Result<usize> {
    match usize::try_from(bytes) {
        Ok(bytes) if bytes <= FUNCTION_RESULT_MAX_BYTES => match work::step_over(bytes) {
            Ok(()) => Ok(bytes),
            Err(error) => Err(DataFusionError::External(Box::new(error))),
        },
        _ => Err(too_large()),
    }
}

fn too_large() -> DataFusionError {
    let message = format!(
        "function result exceeds {FUNCTION_RESULT_MAX_BYTES} bytes; shorten it or select fewer \
         rows"
    );
    let error = SqlState::LimitExceeded.failed(message);
    DataFusionError::External(Box::new(error))
}

/// Returns the size of all texts and lists among the arguments, in bytes. A constant counts once
/// for each row.
pub fn total_bytes(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let mut total = 0_u64;
    for arg in args {
        let sum = match arg {
            ColumnarValue::Array(list) if list.data_type().is_nested() => {
                sizes::of_array(list.as_ref()) as u64
            }
            ColumnarValue::Scalar(list) if list.data_type().is_nested() => {
                sizes::of_scalar(list) as u64
            }
            flat => numbers(flat, true)?
                .iter()
                .fold(0_u64, |sum, n| sum.saturating_add(*n)),
        };
        let times = match arg {
            ColumnarValue::Array(_) => 1,
            ColumnarValue::Scalar(_) => rows as u64,
        };
        total = total.saturating_add(sum.saturating_mul(times));
    }
    Ok(total)
}

/// Returns one number for each row, or a single one for a constant: the length of a text in bytes,
/// the value of an integer, or the number of elements in a list. The number is 0 for NULL, negative
/// integers and other types. With `texts_only`, it is 0 for everything but texts.
fn numbers(arg: &ColumnarValue, texts_only: bool) -> Result<Vec<u64>> {
    let array: ArrayRef = match arg {
        ColumnarValue::Array(array) => Arc::clone(array),
        ColumnarValue::Scalar(scalar) => scalar.to_array()?,
    };
    let array = match array.data_type() {
        text if text.is_string() => length(&array)?,
        number if number.is_integer() && !texts_only => array,
        ArrowType::List(_) if !texts_only => {
            let lists = array.as_list::<i32>().iter();
            return Ok(lists
                .map(|list| list.map_or(0, |list| elements(&list)))
                .collect());
        }
        _ => return Ok(vec![0; array.len()]),
    };
    let array = cast(&array, &ArrowType::Int64)?;
    let values = array.as_primitive::<Int64Type>().iter();
    Ok(values
        .map(|v| u64::try_from(v.unwrap_or(0)).unwrap_or(0))
        .collect())
}

/// Returns the number of elements in a list, including those of the lists that it contains. The
/// recursion is as deep as the type of the list, which the parser limits.
fn elements(list: &ArrayRef) -> u64 {
    match list.as_list_opt::<i32>() {
        Some(lists) => lists.iter().flatten().map(|inner| elements(&inner)).sum(),
        None => list.len() as u64,
    }
}

/// Calls `of` for each row with the [`numbers`] of its arguments, and returns the sum.
fn by_row(args: &[ColumnarValue], rows: usize, of: impl Fn(&[u64]) -> u64) -> Result<u64> {
    let columns: Vec<Vec<u64>> = args
        .iter()
        .map(|arg| numbers(arg, false))
        .collect::<Result<_>>()?;
    let mut total = 0_u64;
    for row in 0..rows {
        let values: Vec<u64> = columns
            .iter()
            .map(|column| column.get(row).or(column.first()).copied().unwrap_or(0))
            .collect();
        total = total.saturating_add(of(&values));
    }
    Ok(total)
}

fn at(values: &[u64], position: usize) -> u64 {
    values.get(position).copied().unwrap_or(0)
}

/// Estimates the size of the result of `repeat(text, count)`, in bytes.
fn repeat(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    by_row(args, rows, |v| at(v, 0).saturating_mul(at(v, 1)))
}

/// Estimates the size of the result of `lpad` and `rpad`, in bytes. Their second argument is the
/// length of the result in characters.
fn pad(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    by_row(args, rows, |v| at(v, 1).saturating_mul(CHARACTER_MAX_BYTES))
}

/// Estimates the size of the result of `replace`, in bytes, as if the replacement were inserted
/// after every byte and at the start of the text.
fn replace(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    by_row(args, rows, |v| {
        let matches = at(v, 0).saturating_add(1);
        at(v, 0).saturating_add(matches.saturating_mul(at(v, 2)))
    })
}

/// Estimates the size of the result of `concat_ws` and similar functions, in bytes, as if the first
/// argument were inserted between all others.
fn concatenation(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let separators =
        (args.len() as u64).saturating_mul(total_bytes(args.get(..1).unwrap_or(args), rows)?);
    Ok(total_bytes(args, rows)?.saturating_add(separators))
}

/// Estimates how many bytes `array_to_string` adds to the elements, as if the separator and the
/// text for NULL followed each of them. The elements themselves are in memory already.
fn join(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    by_row(args, rows, |v| {
        at(v, 0).saturating_mul(at(v, 1).saturating_add(at(v, 2)))
    })
}

/// Estimates the size of the result of `format`, in bytes, as if each specifier of the template
/// inserted all arguments, and as many blanks as all widths together.
fn format(args: &[ColumnarValue], rows: usize) -> Result<u64> {
    let Some(template) = args.first() else {
        return Ok(0);
    };
    let templates = cast(&template.to_array(rows)?, &ArrowType::Utf8)?;
    let mut widths = by_row(&args[1..], rows, |v| v.iter().copied().max().unwrap_or(0))?;
    let mut specifiers = 0;
    for template in templates.as_string::<i32>().iter().flatten() {
        specifiers = specifiers.max(template.matches('%').count() as u64);
        for number in template.split(|c: char| !c.is_ascii_digit()) {
            widths = widths.saturating_add(number.parse().unwrap_or(0));
        }
    }
    let shown = total_bytes(args, rows)?.saturating_add(widths);
    Ok(shown.saturating_mul(specifiers + 1))
}

/// Returns an upper bound for the size of a function's result, in bytes. Its parameters are the
/// arguments of the function and the number of rows.
#[derive(Clone, Copy)]
struct Estimate(fn(&[ColumnarValue], usize) -> Result<u64>);

impl std::fmt::Debug for Estimate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Estimate")
    }
}

/// A function whose result has a limited size. It does not call the simplification of DataFusion's
/// function, which would calculate results without the limit.
#[derive(Debug)]
struct Bounded {
    inner: Arc<ScalarUDF>,
    estimate: Estimate,
    budget: Budget,
}

identified_by!(Bounded, |of| &of.inner);

impl Bounded {
    /// Calls the function. If the estimate exceeds the limit, it calls the function for each half
    /// of the rows, because the actual result may be smaller.
    fn invoke(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let estimate = check_size((self.estimate.0)(&args.args, rows)?);
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        match estimate {
            Ok(bytes) if is_constant => {
                self.budget.spend(bytes)?;
                self.inner.invoke_with_args(args)
            }
            Ok(_) => self.inner.invoke_with_args(args),
            Err(_) if rows > 1 && !is_constant => {
                let middle = rows / 2;
                let first = self.invoke(slice(&args, 0, middle))?.into_array(middle)?;
                let rest = self.invoke(slice(&args, middle, rows - middle))?;
                let rest = rest.into_array(rows - middle)?;
                let made = [first, rest];
                let bytes = made.iter().map(|array| {
                    total_bytes(&[ColumnarValue::Array(Arc::clone(array))], array.len())
                });
                check_size(bytes.sum::<Result<u64>>()?)?;
                Ok(ColumnarValue::Array(concat(&[&made[0], &made[1]])?))
            }
            Err(error) => Err(error),
        }
    }
}

fn slice(args: &ScalarFunctionArgs, from: usize, rows: usize) -> ScalarFunctionArgs {
    let part = |arg: &ColumnarValue| match arg {
        ColumnarValue::Array(array) => ColumnarValue::Array(array.slice(from, rows)),
        ColumnarValue::Scalar(scalar) => ColumnarValue::Scalar(scalar.clone()),
    };
    ScalarFunctionArgs {
        args: args.args.iter().map(part).collect(),
        arg_fields: args.arg_fields.clone(),
        number_rows: rows,
        return_field: Arc::clone(&args.return_field),
        config_options: Arc::clone(&args.config_options),
    }
}

impl ScalarUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.inner.return_field_from_args(args)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.invoke(args)
    }
}
