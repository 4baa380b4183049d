//! Creates arrays for `array_fill`, and changes their parts for assignments such as
//! `SET a[1:2] = …` and `SET a[1][2] = …`. Errors are plain message texts.

use sql_syntax::calls::OMITTED;
use types::SqlState::{self, ArraySubscriptError, LimitExceeded, NullNotAllowed, Unsupported};
use types::limits::{ARRAY_DIMENSIONS_MAX, ARRAY_ELEMENTS_MAX};
use types::value::Value;

use crate::values::dimensions;

type Result<T> = std::result::Result<T, Refusal>;

/// The state and the message of an error.
pub type Refusal = (SqlState, &'static str);

/// The error for an array that would begin with another subscript than 1.
pub const OTHER_START: Refusal = (
    Unsupported,
    "not supported: arrays whose first subscript is not 1",
);
/// The error for an array with more than [`ARRAY_ELEMENTS_MAX`] values.
pub const TOO_LARGE: Refusal = (LimitExceeded, "array size exceeds the maximum allowed");
/// The error for NULL as a subscript.
pub const NULL_SUBSCRIPT: Refusal = (
    NullNotAllowed,
    "array subscript in assignment must not be null",
);
const WRONG_NUMBER: Refusal = (ArraySubscriptError, "wrong number of array subscripts");

fn rows(array: &Value) -> &[Value] {
    match array {
        Value::Array(rows) => rows,
        _ => &[],
    }
}

/// Returns the numbers in an array of INTs, or `None` if it is NULL or contains NULL.
fn numbers(array: &Value) -> Option<Vec<i64>> {
    let number = |value: &Value| match value {
        Value::Int(number) => Some(i64::from(*number)),
        _ => None,
    };
    rows(array)
        .iter()
        .map(number)
        .collect::<Option<_>>()
        .filter(|_| !array.is_null())
}

/// Returns the number of values in an array whose dimensions have these lengths.
fn size(lengths: &[usize]) -> Result<usize> {
    let size = lengths
        .iter()
        .try_fold(1_usize, |size, length| size.checked_mul(*length));
    size.filter(|size| *size <= ARRAY_ELEMENTS_MAX)
        .ok_or(TOO_LARGE)
}

/// Returns an array whose dimensions have these lengths, and in which all values are equal.
fn repeated(value: &Value, lengths: &[usize]) -> Vec<Value> {
    match lengths {
        [] => Vec::new(),
        [length] => vec![value.clone(); *length],
        [length, others @ ..] => vec![Value::Array(repeated(value, others)); *length],
    }
}

/// Returns the lengths of the dimensions for a call of `array_fill`. An empty array has none.
pub fn filled_lengths(args: &[&Value]) -> Result<Vec<usize>> {
    let of = |array: &Value| match array {
        Value::Null => Err((
            NullNotAllowed,
            "dimension array or low bound array cannot be null",
        )),
        array => numbers(array).ok_or((NullNotAllowed, "dimension values cannot be null")),
    };
    let lengths = of(args.get(1).ok_or(WRONG_NUMBER)?)?;
    let starts = args.get(2).map(|starts| of(starts)).transpose()?;
    if lengths.len() > ARRAY_DIMENSIONS_MAX {
        return Err((
            LimitExceeded,
            "number of array dimensions exceeds the maximum allowed",
        ));
    }
    if starts
        .as_ref()
        .is_some_and(|starts| starts.len() != lengths.len())
    {
        return Err(WRONG_NUMBER);
    }
    let lengths = lengths
        .into_iter()
        .map(|length| usize::try_from(length).or(Err(TOO_LARGE)));
    let lengths: Vec<usize> = lengths.collect::<Result<_>>()?;
    if size(&lengths)? == 0 {
        return Ok(Vec::new());
    }
    match starts.iter().flatten().all(|start| *start == 1) {
        true => Ok(lengths),
        false => Err(OTHER_START),
    }
}

/// Returns the result of `array_fill`. The first argument is an array that contains only the value.
pub fn filled(args: &[&Value]) -> Value {
    let values = dimensions::values(args.first().map_or(&[], |array| rows(array)));
    match (values.first(), filled_lengths(args)) {
        (Some(value), Ok(lengths)) => Value::Array(repeated(value, &lengths)),
        _ => Value::Null,
    }
}

/// Returns the size of the texts in the result of [`filled`], in bytes.
pub fn filled_bytes(args: &[&Value]) -> usize {
    let values = dimensions::values(args.first().map_or(&[], |array| rows(array)));
    let count = filled_lengths(args).and_then(|lengths| size(&lengths));
    count
        .unwrap_or(0)
        .saturating_mul(values.first().map_or(0, Value::text_bytes))
}

/// Returns an array after `a[1][2] = x`. The arguments are the array, the subscripts and `x`.
pub fn with_value(args: &[&Value]) -> Result<Value> {
    let [array, at, value] = args else {
        return Err(WRONG_NUMBER);
    };
    let at = numbers(at).ok_or(NULL_SUBSCRIPT)?;
    if ![0, at.len()].contains(&dimensions::lengths(rows(array)).len()) {
        return Err(WRONG_NUMBER);
    }
    let bounds: Vec<Bounds> = at.into_iter().map(|at| (Some(at), Some(at))).collect();
    with_part(rows(array), &bounds, std::slice::from_ref(*value))
}

/// Returns an array after `a[1:2] = x`. The arguments are the array, the first and the last
/// subscripts, the text that marks omitted ones with [`OMITTED`], and the values of `x`.
pub fn with_slice(args: &[&Value]) -> Result<Value> {
    let [array, first, last, Value::Text(marks), source] = args else {
        return Err(WRONG_NUMBER);
    };
    let (first, last) = numbers(first).zip(numbers(last)).ok_or(NULL_SUBSCRIPT)?;
    let Value::Array(source) = source else {
        // As in PostgreSQL, NULL changes nothing, except that it replaces NULL with an empty array.
        return Ok(Value::Array(rows(array).to_vec()));
    };
    let mut marks = marks.chars();
    let mut given = |bound: i64| (marks.next() != Some(OMITTED)).then_some(bound);
    let bounds = first.into_iter().zip(last);
    let bounds: Vec<Bounds> = bounds
        .map(|(first, last)| (given(first), given(last)))
        .collect();
    with_part(rows(array), &bounds, source)
}

/// The first and the last subscript of a dimension. `None` stands for the end of the array.
type Bounds = (Option<i64>, Option<i64>);

/// Replaces a part of an array with the first values of `source`. An empty array gets the
/// dimensions of the part. Otherwise, only an array with one dimension can grow.
fn with_part(array: &[Value], bounds: &[Bounds], source: &[Value]) -> Result<Value> {
    let known = dimensions::lengths(array);
    if !known.is_empty() && bounds.len() > known.len() {
        return Err(WRONG_NUMBER);
    }
    let mut ranges = Vec::new();
    for at in 0..known.len().max(bounds.len()) {
        let (first, last) = bounds.get(at).copied().unwrap_or_default();
        let length = known.get(at).and_then(|length| i64::try_from(*length).ok());
        let (Some(first), Some(last)) = (first.or(length.map(|_| 1)), last.or(length)) else {
            return Err((
                ArraySubscriptError,
                "array slice subscript must provide both boundaries",
            ));
        };
        if first > last {
            return Err((
                ArraySubscriptError,
                "upper bound cannot be less than lower bound",
            ));
        }
        if known.len() > 1 && (first < 1 || Some(last) > length) {
            return Err((ArraySubscriptError, "array subscript out of range"));
        }
        if first < 1 || (known.is_empty() && first > 1) {
            return Err(OTHER_START);
        }
        let place = |at: i64| usize::try_from(at).or(Err(TOO_LARGE));
        ranges.push(place(first - 1)?..place(last)?);
    }
    let ends: Vec<usize> = ranges.iter().map(|range| range.end).collect();
    size(&ends)?;
    if source.len() < ranges.iter().map(ExactSizeIterator::len).product() {
        return Err((ArraySubscriptError, "source array too small"));
    }
    let mut changed = match known.is_empty() {
        true => repeated(&Value::Null, &ends),
        false => array.to_vec(),
    };
    if let [end] = ends.as_slice() {
        changed.resize(changed.len().max(*end), Value::Null);
    }
    replace(&mut changed, &ranges, &mut source.iter());
    Ok(Value::Array(changed))
}

fn replace(
    array: &mut [Value],
    ranges: &[std::ops::Range<usize>],
    source: &mut std::slice::Iter<'_, Value>,
) {
    let Some((range, others)) = ranges.split_first() else {
        return;
    };
    for element in array.get_mut(range.clone()).unwrap_or_default() {
        match element {
            Value::Array(row) => replace(row, others, source),
            value => *value = source.next().cloned().unwrap_or(Value::Null),
        }
    }
}
