//! The dimensions of arrays. The elements of an array with two dimensions are its rows, which are
//! arrays of the same length. PostgreSQL counts the values in all rows as elements.

use std::borrow::Cow;

use types::value::{DataType, ElementType, Value};
use types::{Result, SqlState};

/// The error for rows with different lengths.
pub const UNEVEN: &str =
    "multidimensional arrays must have array expressions with matching dimensions";

/// Returns the length of one dimension of an array, from 1. Returns `None` if the array does not
/// have this dimension. An empty array has none.
pub fn length(array: &[Value], dimension: usize) -> Option<usize> {
    let mut row = array;
    for _ in 1..dimension {
        let Some(Value::Array(inner)) = row.first() else {
            return None;
        };
        row = inner;
    }
    (dimension > 0 && !row.is_empty()).then_some(row.len())
}

/// Returns the lengths of all dimensions of an array.
pub fn lengths(array: &[Value]) -> Vec<usize> {
    (1..)
        .map_while(|dimension| length(array, dimension))
        .collect()
}

/// Returns true if all rows of an array have these lengths, which [`lengths`] has returned for the
/// first row.
pub fn are_even(array: &[Value], lengths: &[usize]) -> bool {
    let is_row = |element: &Value, lengths: &[usize]| match element {
        Value::Array(row) => !lengths.is_empty() && are_even(row, lengths),
        _ => lengths.is_empty(),
    };
    match lengths {
        [] => array.is_empty(),
        [length, of_rows @ ..] => {
            array.len() == *length && array.iter().all(|element| is_row(element, of_rows))
        }
    }
}

/// Returns the number of values in all rows of an array.
pub fn count(array: &[Value]) -> usize {
    match array.first() {
        Some(Value::Array(_)) => {
            let rows = array.iter();
            rows.map(|row| match row {
                Value::Array(row) => count(row),
                _ => 1,
            })
            .sum()
        }
        _ => array.len(),
    }
}

/// Returns the values in all rows of an array.
pub fn values(array: &[Value]) -> Cow<'_, [Value]> {
    if !matches!(array.first(), Some(Value::Array(_))) {
        return Cow::Borrowed(array);
    }
    let mut all = Vec::with_capacity(count(array));
    for row in array {
        match row {
            Value::Array(row) => all.extend_from_slice(&values(row)),
            other => all.push(other.clone()),
        }
    }
    Cow::Owned(all)
}

/// Checks that an array has a valid form, and as many dimensions as its type. In PostgreSQL, the
/// type does not determine the number of dimensions.
///
/// # Errors
/// `SQL_EXECUTION_ERROR`.
pub fn check(array: &[Value], element: ElementType) -> Result<()> {
    let lengths = lengths(array);
    if !are_even(array, &lengths) {
        return Err(SqlState::ArraySubscriptError.failed(UNEVEN));
    }
    if lengths.is_empty() || lengths.len() == element.dimensions() {
        return Ok(());
    }
    let wanted = DataType::Array(element);
    let given = DataType::Array(element.with_dimensions(lengths.len()));
    Err(SqlState::Unsupported.failed(format!(
        "not supported: an array with {} instead of {} dimensions; its type must be {given}, not \
         {wanted}",
        lengths.len(),
        element.dimensions()
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(numbers: &[i32]) -> Value {
        Value::Array(numbers.iter().copied().map(Value::Int).collect())
    }

    #[test]
    fn arrays_have_the_dimensions_of_their_first_row() {
        let even = [row(&[1, 2, 3]), row(&[4, 5, 6])];
        assert_eq!(lengths(&even), [2, 3]);
        assert!(are_even(&even, &[2, 3]));
        assert_eq!(count(&even), 6);
        let all = Value::Array(values(&even).into_owned());
        assert_eq!(all, row(&[1, 2, 3, 4, 5, 6]));
        assert_eq!(lengths(&[]), [0_usize; 0]);
        for uneven in [
            vec![row(&[1]), row(&[2, 3])],
            vec![row(&[1]), Value::Null],
            vec![Value::Null, row(&[1])],
            vec![row(&[]), row(&[])],
        ] {
            assert!(!are_even(&uneven, &lengths(&uneven)), "{uneven:?}");
        }
    }
}
