//! The functions of arrays, with PostgreSQL's results. `rewrite::arrays` plans their calls.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::slice::from_ref;

use sql_syntax::calls::VALUES;
use storage::keys::encoding::put_value;
use types::SqlState::{ArraySubscriptError, DataException, NullNotAllowed, Unsupported};
use types::limits::ARRAY_ELEMENTS_MAX;
use types::value::{DataType, ElementType, Value};

use super::array_parts::{self, NULL_SUBSCRIPT, OTHER_START, Refusal, TOO_LARGE};
use crate::postgres::json_key;
use crate::values::{array_text, dimensions};

/// The kind of an operand or a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Of {
    /// An array with any number of dimensions.
    Array,
    /// An array with one dimension.
    Flat,
    /// A value in an array. It is never an array.
    Element,
    Whole,
    /// An array of INTs.
    Wholes,
    Boolean,
    /// Bytes with the same order as the arrays.
    Key,
    Text,
    /// An array of texts.
    Texts,
}

impl Of {
    /// Returns the type in a call whose arrays have these elements and this number of dimensions.
    pub fn data_type(self, element: ElementType, dimensions: usize) -> DataType {
        let array_of = |of: DataType| ElementType::try_from(of).map_or(of, DataType::Array);
        match self {
            Of::Array => DataType::Array(element.with_dimensions(dimensions)),
            Of::Flat => DataType::Array(element),
            Of::Element => element.into(),
            Of::Whole => DataType::Int,
            Of::Wholes => array_of(DataType::Int),
            Of::Boolean => DataType::Boolean,
            Of::Key => DataType::Bytes,
            Of::Text => DataType::Text,
            Of::Texts => array_of(DataType::Text),
        }
    }

    /// Returns the number of dimensions in a call whose arrays have `of_arrays`, and 0 for an
    /// element. Returns `None` if the type does not depend on that of the elements.
    pub fn dimensions(self, of_arrays: usize) -> Option<usize> {
        match self {
            Of::Array => Some(of_arrays),
            Of::Flat => Some(1),
            Of::Element => Some(0),
            _ => None,
        }
    }
}

/// A function of arrays.
pub struct ArrayFunction {
    /// Name in SQL. The planner calls those that begin with `$` for operators.
    pub name: &'static str,
    pub args: &'static [Of],
    pub result: Of,
    pub call: fn(&[&Value]) -> Value,
    /// Returns how many bytes the result can have more than the arguments.
    pub growth: fn(&[&Value]) -> usize,
    /// Returns the error for arguments that the function does not accept.
    pub refusal: fn(&[&Value]) -> Option<Refusal>,
}

use Of::{Array, Boolean, Element, Flat, Key, Text, Texts, Whole, Wholes};

/// Returns an element for the aggregate `percentile_disc`.
const ELEMENT: &str = "$element";
/// Returns `a[1]`.
pub const SUBSCRIPT: &str = "$subscript";
/// Returns `a[1][2]`.
pub const SUBSCRIPTS: &str = "$subscripts_of_all";
/// Returns `a[1:2]`.
pub const SLICE: &str = "$slice";
/// Returns `a[1:2][2:2]`.
pub const SLICES: &str = "$slices_of_all";
/// Returns `a` after the assignment `a[1] = x`.
pub const SET_ELEMENT: &str = "$set_element";
/// Returns `a` after the assignment `a[1][2] = x`.
pub const SET_VALUE: &str = "$set_value";
/// Returns `a` after the assignment `a[1:2] = x`.
pub const SET_SLICE: &str = "$set_slice";
/// Returns the result of `array_fill` with two arguments.
pub const FILL: &str = "$fill";
/// Returns the result of `array_fill` with lower bounds.
pub const FILL_FROM: &str = "$fill_from";

const NO_SEARCH: Refusal = (
    Unsupported,
    "searching for elements in multidimensional arrays is not supported",
);
const NO_APPENDING: Refusal = (
    DataException,
    "argument must be empty or one-dimensional array",
);
/// The functions that refuse arrays with several dimensions, and their errors.
pub const OF_ONE_DIMENSION: [(&str, Refusal); 8] = [
    ("array_append", NO_APPENDING),
    ("array_prepend", NO_APPENDING),
    ("array_position", NO_SEARCH),
    ("array_positions", NO_SEARCH),
    (
        "width_bucket",
        (
            ArraySubscriptError,
            "thresholds must be one-dimensional array",
        ),
    ),
    (
        "array_remove",
        (
            Unsupported,
            "removing elements from multidimensional arrays is not supported",
        ),
    ),
    ("$mode", (Unsupported, "not supported: mode() of arrays")),
    (
        ELEMENT,
        (Unsupported, "not supported: percentile_disc() of arrays"),
    ),
];

pub const FUNCTIONS: &[ArrayFunction] = &[
    of("cardinality", &[Array], Whole, |args| match args {
        [Value::Array(all)] => whole(dimensions::count(all)),
        _ => Value::Null,
    }),
    of("array_ndims", &[Array], Whole, |args| match args {
        // An empty array has no dimension.
        [Value::Array(all)] if !all.is_empty() => whole(dimensions::lengths(all).len()),
        _ => Value::Null,
    }),
    of("array_dims", &[Array], Text, |args| match args {
        [Value::Array(all)] if !all.is_empty() => {
            let lengths = dimensions::lengths(all).into_iter();
            let bounds: Vec<String> = lengths.map(|length| format!("[1:{length}]")).collect();
            Value::Text(bounds.concat())
        }
        _ => Value::Null,
    }),
    of("array_length", &[Array, Whole], Whole, |args| {
        length(args).map_or(Value::Null, whole)
    }),
    of("array_upper", &[Array, Whole], Whole, |args| {
        length(args).map_or(Value::Null, whole)
    }),
    of("array_lower", &[Array, Whole], Whole, |args| {
        length(args).map_or(Value::Null, |_| Value::Int(1))
    }),
    of(
        "array_append",
        &[Array, Element],
        Array,
        |args| match args {
            [array, element] => joined(&[elements(array), from_ref(*element)]),
            _ => Value::Null,
        },
    ),
    of(
        "array_prepend",
        &[Element, Array],
        Array,
        |args| match args {
            [element, array] => joined(&[from_ref(*element), elements(array)]),
            _ => Value::Null,
        },
    ),
    ArrayFunction {
        refusal: |args| match args {
            [Value::Array(first), Value::Array(second)] if !can_join(first, second) => Some((
                ArraySubscriptError,
                "cannot concatenate incompatible arrays",
            )),
            _ => None,
        },
        ..of("array_cat", &[Array, Array], Array, |args| match args {
            [Value::Null, Value::Null] => Value::Null,
            [first, second] => concatenated(elements(first), elements(second)),
            _ => Value::Null,
        })
    },
    of(
        "array_remove",
        &[Array, Element],
        Array,
        |args| match args {
            [Value::Array(all), removed] => {
                let removed = key(removed);
                let kept = all.iter().filter(|element| key(element) != removed);
                Value::Array(kept.cloned().collect())
            }
            _ => Value::Null,
        },
    ),
    ArrayFunction {
        growth: |args| match args {
            [array, old, new] => {
                let (old, all) = (key(old), dimensions::values(elements(array)));
                let replaced = all.iter().filter(|element| key(element) == old);
                replaced.count().saturating_mul(new.text_bytes())
            }
            _ => 0,
        },
        ..of(
            "array_replace",
            &[Array, Element, Element],
            Array,
            |args| match args {
                [Value::Array(all), old, new] => replaced(all, &key(old), new),
                _ => Value::Null,
            },
        )
    },
    of(
        "array_position",
        &[Array, Element],
        Whole,
        |args| match args {
            [Value::Array(all), wanted] => {
                let wanted = key(wanted);
                let at = all.iter().position(|element| key(element) == wanted);
                at.map_or(Value::Null, |at| whole(at + 1))
            }
            _ => Value::Null,
        },
    ),
    of(
        "array_positions",
        &[Array, Element],
        Wholes,
        |args| match args {
            [Value::Array(all), wanted] => {
                let wanted = key(wanted);
                let found = (1..).zip(all).filter(|(_, element)| key(element) == wanted);
                Value::Array(found.map(|(at, _)| whole(at)).collect())
            }
            _ => Value::Null,
        },
    ),
    ArrayFunction {
        refusal: |args| match args {
            [value, Value::Array(all)] if !value.is_null() && all.iter().any(Value::is_null) => {
                Some((NullNotAllowed, "thresholds array must not contain NULLs"))
            }
            _ => None,
        },
        ..of("width_bucket", &[Element, Array], Whole, bucket)
    },
    ArrayFunction {
        refusal: |args| match args {
            [Value::Array(_), Value::Int(_)] if trimmed(args).is_null() => Some((
                ArraySubscriptError,
                "number of elements to trim must be between 0 and the length of the array",
            )),
            _ => None,
        },
        ..of("trim_array", &[Array, Whole], Array, trimmed)
    },
    fill(FILL, &[Array, Wholes]),
    fill(FILL_FROM, &[Array, Wholes, Wholes]),
    ArrayFunction {
        refusal: |args| array_parts::with_value(args).err(),
        ..of(SET_VALUE, &[Array, Wholes, Element], Array, |args| {
            array_parts::with_value(args).unwrap_or(Value::Null)
        })
    },
    ArrayFunction {
        refusal: |args| array_parts::with_slice(args).err(),
        ..of(
            SET_SLICE,
            &[Array, Wholes, Wholes, Text, Flat],
            Array,
            |args| array_parts::with_slice(args).unwrap_or(Value::Null),
        )
    },
    of("$mode", &[Array], Element, |args| match args {
        [Value::Array(sorted)] => most_frequent(sorted),
        _ => Value::Null,
    }),
    of(ELEMENT, &[Array, Whole], Element, at_subscript),
    of(SUBSCRIPT, &[Array, Whole], Element, at_subscript),
    of(SUBSCRIPTS, &[Array, Wholes], Element, |args| match args {
        [Value::Array(all), Value::Array(at)] => value_at(all, at),
        _ => Value::Null,
    }),
    of(SLICE, &[Array, Whole, Whole], Array, |args| match args {
        [Value::Array(all), first, last] => slice(all, from_ref(*first), from_ref(*last)),
        _ => Value::Null,
    }),
    of(SLICES, &[Array, Wholes, Wholes], Array, |args| match args {
        [Value::Array(all), Value::Array(first), Value::Array(last)] => slice(all, first, last),
        _ => Value::Null,
    }),
    ArrayFunction {
        refusal: |args| assigned_place(args).err(),
        ..of(SET_ELEMENT, &[Array, Whole, Element], Array, set_element)
    },
    of(VALUES, &[Array], Flat, |args| match args {
        [Value::Array(all)] => Value::Array(dimensions::values(all).into_owned()),
        _ => Value::Null,
    }),
    of("@>", &[Array, Array], Boolean, |args| match args {
        [Value::Array(all), Value::Array(wanted)] => {
            let all = keys(all);
            // NULL equals no element.
            let has = |element: &Value| !element.is_null() && all.contains(&key(element));
            Value::Boolean(dimensions::values(wanted).iter().all(has))
        }
        _ => Value::Null,
    }),
    of("&&", &[Array, Array], Boolean, |args| match args {
        [Value::Array(a), Value::Array(b)] => Value::Boolean(!keys(a).is_disjoint(&keys(b))),
        _ => Value::Null,
    }),
    of("$array_key", &[Array], Key, |args| match args {
        [array] if !array.is_null() => Value::Bytes(array_key(array)),
        _ => Value::Null,
    }),
    of("$texts", &[Array], Texts, |args| match args {
        [Value::Array(all)] => Value::Array(dimensions::values(all).iter().map(shown).collect()),
        _ => Value::Null,
    }),
];

const fn of(
    name: &'static str,
    args: &'static [Of],
    result: Of,
    call: fn(&[&Value]) -> Value,
) -> ArrayFunction {
    ArrayFunction {
        name,
        args,
        result,
        call,
        growth: |_| 0,
        refusal: |_| None,
    }
}

const fn fill(name: &'static str, args: &'static [Of]) -> ArrayFunction {
    ArrayFunction {
        refusal: |args| array_parts::filled_lengths(args).err(),
        growth: array_parts::filled_bytes,
        ..of(name, args, Array, array_parts::filled)
    }
}

/// Returns the number of sorted thresholds that are not greater than a value.
fn bucket(args: &[&Value]) -> Value {
    match args {
        [value, Value::Array(thresholds)] if !value.is_null() => {
            let value = key(value);
            whole(thresholds.partition_point(|threshold| key(threshold) <= value))
        }
        _ => Value::Null,
    }
}

/// Returns an array without a number of its last rows, or NULL if it has fewer.
fn trimmed(args: &[&Value]) -> Value {
    let [Value::Array(all), Value::Int(count)] = args else {
        return Value::Null;
    };
    let kept = usize::try_from(*count)
        .ok()
        .and_then(|count| all.len().checked_sub(count));
    kept.map_or(Value::Null, |kept| Value::Array(all[..kept].to_vec()))
}

fn whole(number: usize) -> Value {
    i32::try_from(number).map_or(Value::Null, Value::Int)
}

/// Returns the elements of an array, and none for NULL. If the array has several dimensions, these
/// are its rows.
pub fn elements(array: &Value) -> &[Value] {
    match array {
        Value::Array(elements) => elements,
        _ => &[],
    }
}

/// Returns the length of a dimension, whose number is the second argument.
fn length(args: &[&Value]) -> Option<usize> {
    match args {
        [Value::Array(all), Value::Int(dimension)] => {
            dimensions::length(all, usize::try_from(*dimension).ok()?)
        }
        _ => None,
    }
}

/// Returns an element as the text that PostgreSQL shows in an array. This cannot fail, because only
/// texts can be too large, and `rewrite::arrays::texts` does not convert them.
fn shown(element: &Value) -> Value {
    let text = array_text::element(element).ok().flatten();
    text.map_or(Value::Null, Value::Text)
}

/// Returns the most frequent element of a sorted array, except for NULL. If there are several, it
/// is the first one.
fn most_frequent(sorted: &[Value]) -> Value {
    let equal = sorted.chunk_by(|a, b| key(a) == key(b));
    let equal = equal.filter(|equal| !equal[0].is_null());
    // `max_by_key` returns the last one.
    let longest = equal.rev().max_by_key(|equal| equal.len());
    longest.map_or(Value::Null, |equal| equal[0].clone())
}

fn joined(parts: &[&[Value]]) -> Value {
    Value::Array(parts.concat())
}

/// Returns true if two arrays can be joined: their rows have the same lengths, or one array has the
/// form of the other one's rows.
fn can_join(first: &[Value], second: &[Value]) -> bool {
    let (first, second) = (dimensions::lengths(first), dimensions::lengths(second));
    match (first.as_slice(), second.as_slice()) {
        ([], _) | (_, []) => true,
        ([_, rows @ ..], [_, other_rows @ ..]) => {
            rows == other_rows || *rows == *second || *other_rows == *first
        }
    }
}

/// Joins two arrays. If one of them has fewer dimensions, it becomes a row of the other one.
fn concatenated(first: &[Value], second: &[Value]) -> Value {
    let of = |array| dimensions::lengths(array).len();
    match of(first).cmp(&of(second)) {
        Ordering::Less if !first.is_empty() => joined(&[&[Value::Array(first.to_vec())], second]),
        Ordering::Greater if !second.is_empty() => {
            joined(&[first, &[Value::Array(second.to_vec())]])
        }
        _ => joined(&[first, second]),
    }
}

/// Replaces the values whose [`key`] is `old`.
fn replaced(array: &[Value], old: &[u8], new: &Value) -> Value {
    let elements = array.iter().map(|element| match element {
        Value::Array(row) => replaced(row, old, new),
        element if key(element) == old => new.clone(),
        element => element.clone(),
    });
    Value::Array(elements.collect())
}

/// Returns the position that an assignment changes, or the reason why it is refused.
fn assigned_place(args: &[&Value]) -> Result<usize, Refusal> {
    let [array, Value::Int(at), _] = args else {
        return Err(NULL_SUBSCRIPT);
    };
    // In PostgreSQL, an array without elements begins at the first subscript that is assigned.
    let at = usize::try_from(*at).ok().and_then(|at| at.checked_sub(1));
    match at.filter(|at| *at == 0 || !elements(array).is_empty()) {
        None => Err(OTHER_START),
        Some(ARRAY_ELEMENTS_MAX..) => Err(TOO_LARGE),
        Some(at) => Ok(at),
    }
}

/// Replaces an element. If the array is too short, it is filled with NULLs first.
fn set_element(args: &[&Value]) -> Value {
    let ([array, _, element], Ok(at)) = (args, assigned_place(args)) else {
        return Value::Null;
    };
    let mut all = elements(array).to_vec();
    all.resize(all.len().max(at + 1), Value::Null);
    all[at] = Value::clone(element);
    Value::Array(all)
}

fn at_subscript(args: &[&Value]) -> Value {
    match args {
        [Value::Array(all), at] => value_at(all, from_ref(*at)),
        _ => Value::Null,
    }
}

/// Returns the value with these subscripts. As in PostgreSQL, it is NULL unless there is a
/// subscript for each dimension.
fn value_at(array: &[Value], subscripts: &[Value]) -> Value {
    let Some((Value::Int(at), others)) = subscripts.split_first() else {
        return Value::Null;
    };
    let at = usize::try_from(*at).ok().and_then(|at| at.checked_sub(1));
    match (at.and_then(|at| array.get(at)), others.is_empty()) {
        (Some(Value::Array(row)), false) => value_at(row, others),
        (None | Some(Value::Array(_)), _) | (_, false) => Value::Null,
        (Some(element), true) => element.clone(),
    }
}

/// Returns the part of an array between the first and last subscripts. Dimensions without
/// subscripts are complete. A bound outside of the array is moved to its start or end, even if the
/// bound is negative.
fn slice(array: &[Value], first: &[Value], last: &[Value]) -> Value {
    let mut bounds = Vec::with_capacity(first.len());
    for bound in first.iter().zip(last) {
        let (Value::Int(first), Value::Int(last)) = bound else {
            return Value::Null;
        };
        bounds.push((*first, *last));
    }
    Value::Array(part(array, &bounds))
}

fn part(array: &[Value], bounds: &[(i32, i32)]) -> Vec<Value> {
    let Some(((first, last), others)) = bounds.split_first() else {
        return array.to_vec();
    };
    let place = |at: i32| usize::try_from(at).unwrap_or(0).min(array.len());
    let kept = place(first.saturating_sub(1))..place(*last);
    let kept = array.get(kept).unwrap_or_default();
    if others.is_empty() {
        return kept.to_vec();
    }
    // There are more bounds than dimensions if an element is no row. The result is empty then.
    let rows = kept.iter().map(|row| part(elements(row), others));
    let rows = rows.filter(|row| !row.is_empty());
    rows.map(Value::Array).collect()
}

/// Returns bytes that sort like the value.
pub fn key(value: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    put_value(&mut key, &comparable(value));
    key
}

/// Replaces a JSON value by a text with the same order.
fn comparable(value: &Value) -> Cow<'_, Value> {
    match value {
        // JSON that is too large for this is compared as text.
        Value::Json(json) => match json_key(json) {
            Ok(key) => Cow::Owned(Value::Text(key)),
            Err(_) => Cow::Borrowed(value),
        },
        Value::Array(all) if all.iter().any(|element| matches!(element, Value::Json(_))) => {
            let elements = all.iter().map(|element| comparable(element).into_owned());
            Cow::Owned(Value::Array(elements.collect()))
        }
        _ => Cow::Borrowed(value),
    }
}

/// Returns bytes that sort like the array. As in PostgreSQL, the dimensions only matter if the
/// arrays contain the same values.
fn array_key(array: &Value) -> Vec<u8> {
    let rows = elements(array);
    let lengths = dimensions::lengths(rows);
    if lengths.len() < 2 {
        return key(array);
    }
    let mut key = key(&Value::Array(dimensions::values(rows).into_owned()));
    for number in std::iter::once(lengths.len()).chain(lengths) {
        key.extend_from_slice(&(number as u64).to_be_bytes());
    }
    key
}

/// Returns the keys of all values in an array that are not NULL.
fn keys(array: &[Value]) -> BTreeSet<Vec<u8>> {
    let all = dimensions::values(array);
    all.iter()
        .filter(|value| !value.is_null())
        .map(key)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn array(literal: &str) -> Value {
        Value::Array(array_text::parse_all(literal).expect("is valid"))
    }

    /// Calls a function and returns its result as text.
    fn call(name: &str, args: &[&Value]) -> String {
        let mut all = FUNCTIONS.iter();
        let function = all.find(|function| function.name == name).expect("exists");
        match ((function.refusal)(args), (function.call)(args)) {
            (Some((_, refusal)), _) => refusal.to_owned(),
            (None, Value::Array(all)) => array_text::to_text(&all).expect("is text"),
            (None, other) => types::cell::to_text(&other),
        }
    }

    #[test]
    fn arrays_join_their_rows() {
        let refused = "cannot concatenate incompatible arrays";
        for (first, second, expected) in [
            ("{{1,2}}", "{{3,4},{5,6}}", "{{1,2},{3,4},{5,6}}"),
            ("{{1,2}}", "{3,4}", "{{1,2},{3,4}}"),
            ("{1,2}", "{{3,4}}", "{{1,2},{3,4}}"),
            ("{}", "{{3,4}}", "{{3,4}}"),
            ("{{3,4}}", "{}", "{{3,4}}"),
            ("{{1,2}}", "{{3}}", refused),
            ("{1}", "{{3,4}}", refused),
            ("{1}", "{{{1}}}", refused),
        ] {
            let (first, second) = (array(first), array(second));
            assert_eq!(call("array_cat", &[&first, &second]), expected);
        }
    }

    #[test]
    fn a_subscript_names_one_value_and_a_slice_names_rows() {
        let all = array("{{a,b,c},{d,e,f}}");
        let ints = |numbers: Vec<i32>| Value::Array(numbers.into_iter().map(Value::Int).collect());
        for (at, expected) in [
            (vec![2, 3], "f"),
            (vec![2], ""),
            (vec![0, 1], ""),
            (vec![1, 4], ""),
            (vec![1, 1, 1], ""),
        ] {
            assert_eq!(call(SUBSCRIPTS, &[&all, &ints(at)]), expected);
        }
        for (first, last, expected) in [
            (vec![1, 2], vec![2, 3], "{{b,c},{e,f}}"),
            (vec![2], vec![9], "{{d,e,f}}"),
            (vec![1, 4], vec![2, 5], "{}"),
            (vec![1, 1, 1], vec![1, 1, 1], "{}"),
        ] {
            let (first, last) = (ints(first), ints(last));
            assert_eq!(call(SLICES, &[&all, &first, &last]), expected);
        }
    }

    #[test]
    fn arrays_sort_by_their_values_first() {
        let sorted = [
            "{}",
            "{1,2}",
            "{{1,2}}",
            "{{1},{2}}",
            "{{1,3}}",
            "{{1},{5}}",
        ];
        let keys = sorted.map(|literal| array_key(&array(literal)));
        assert!(keys.is_sorted_by(|a, b| a < b), "{keys:?}");
    }
}
