//! NULLIF, GREATEST and LEAST for JSON. They compare values and not texts, so 5 equals 5.0.
//! [`crate::numbers::exact`] has the same functions for NUMERIC.

use std::cmp::Ordering;

use types::Result;
use types::value::{DataType, Value};

use super::sort_key::sort_key;
use super::tree::Json;
use crate::any_types::{AnyFunction, Made};

const fn function(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=usize::MAX,
        is_strict: false,
        is_of_texts: false,
        result: Made::Value(DataType::Json, call),
    }
}

pub const FUNCTIONS: &[AnyFunction] = &[
    function("$json_nullif", |args| unless_equal(args, key)),
    function("$json_greatest", |args| most(args, Ordering::Greater, key)),
    function("$json_least", |args| most(args, Ordering::Less, key)),
];

/// Returns the first of two values, or NULL if both have the same key.
///
/// # Errors
/// Those of `key`.
pub fn unless_equal<K: Ord>(args: &[Value], key: fn(&Value) -> Result<K>) -> Result<Value> {
    match args {
        [first, second] if !first.is_null() && !second.is_null() => {
            Ok(match key(first)? == key(second)? {
                true => Value::Null,
                false => first.clone(),
            })
        }
        args => Ok(args.first().cloned().unwrap_or(Value::Null)),
    }
}

/// Returns the value with the greatest key if `wanted` is `Greater`, and the value with the least
/// key if `wanted` is `Less`. Ignores NULL.
///
/// # Errors
/// Those of `key`.
pub fn most<K: Ord>(
    args: &[Value],
    wanted: Ordering,
    key: fn(&Value) -> Result<K>,
) -> Result<Value> {
    let mut found: Option<(K, &Value)> = None;
    for value in args.iter().filter(|value| !value.is_null()) {
        let key = key(value)?;
        if found
            .as_ref()
            .is_none_or(|(known, _)| key.cmp(known) == wanted)
        {
            found = Some((key, value));
        }
    }
    Ok(found.map_or(Value::Null, |(_, value)| value.clone()))
}

fn key(value: &Value) -> Result<String> {
    match value {
        Value::Json(text) | Value::Text(text) => sort_key(&Json::parse(text)?),
        _ => Ok(String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_compared_by_value() {
        let json = |text: &str| Value::Json(text.to_owned());
        let call = |name: &str, args: &[Value]| {
            let function = FUNCTIONS.iter().find(|f| f.name == name).unwrap();
            match function.result {
                Made::Value(_, call) => call(args).unwrap(),
                _ => panic!("{name} returns one value"),
            }
        };
        assert_eq!(call("$json_nullif", &[json("5"), json("5.0")]), Value::Null);
        assert_eq!(call("$json_nullif", &[json("5"), Value::Null]), json("5"));
        let all = [json("9"), Value::Null, json("10"), json("1e1")];
        assert_eq!(call("$json_greatest", &all), json("10"));
        assert_eq!(call("$json_least", &all), json("9"));
        assert_eq!(call("$json_least", &[Value::Null]), Value::Null);
    }
}
