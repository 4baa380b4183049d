//! Reads the parameters of a statement from JSON.

use serde_json::value::RawValue;
use sql::Param;
use sql::param::TypeText;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, limits};

/// Reads null, booleans, numbers, strings, and arrays of these, and converts them to their `types`.
/// A type such as `JSON::JSONB` or `::INT[]` ends with the one that the parameter carries. Returns
/// INVALID_PARAMETER with the number of the parameter for anything else.
pub fn read(params: &[api::Param], types: &[Option<String>]) -> Result<Vec<Param>> {
    check_count(params.len())?;
    params
        .iter()
        .enumerate()
        .map(|(i, param)| {
            let Some(Some(name)) = types.get(i) else {
                return Ok(self::param(i + 1, param.json())?.into());
            };
            let is_json = |of: &str| {
                ["JSON", "JSONB"]
                    .iter()
                    .any(|json| json.eq_ignore_ascii_case(of))
            };
            let value = match param.json() {
                json if json.starts_with('[') && name.rsplit("::").next().is_some_and(is_json) => {
                    Value::Text(json.to_owned())
                }
                json => self::param(i + 1, json)?,
            };
            let (value, declared) = match name.split_once("::") {
                Some(("", declared)) => (value, Some(declared)),
                Some((name, declared)) => (typed(i + 1, value, name)?, Some(declared)),
                None => (typed(i + 1, value, name)?, None),
            };
            let declared = declared.map(|of| carried(i + 1, of)).transpose()?;
            Ok(Param { value, declared })
        })
        .collect()
}

/// Returns INVALID_PARAMETER if a statement has more parameters than [`limits::PARAMS_MAX`].
pub fn check_count(count: usize) -> Result<()> {
    if count <= limits::PARAMS_MAX {
        return Ok(());
    }
    let most = limits::PARAMS_MAX;
    Err(invalid(format!("too many parameters: the limit is {most}")))
}

/// Checks the size of the type that a parameter carries, which is copied to each of its places.
fn carried(number: usize, name: &str) -> Result<TypeText> {
    let dimensions = name.matches('[').count();
    match name.len() > limits::PARAM_TYPE_MAX_BYTES || dimensions > limits::ARRAY_DIMENSIONS_MAX {
        true => Err(invalid(format!("the type of ${number} is too long"))),
        false => Ok(name.into()),
    }
}

/// Converts a parameter to the type with this name.
fn typed(number: usize, value: Value, name: &str) -> Result<Value> {
    let data_type = match DataType::by_name(&name.to_ascii_uppercase()) {
        // The name does not tell the number of digits, so keep all of them.
        Some(DataType::Decimal { .. }) => DataType::Numeric(None),
        Some(DataType::SmallInt | DataType::Int) => DataType::BigInt,
        Some(data_type) => data_type,
        None => {
            return Err(invalid(format!(
                "the type {name:?} of ${number} is unknown"
            )));
        }
    };
    sql::values::cast(value, data_type)
}

fn param(number: usize, json: &str) -> Result<Value> {
    let not_one = || {
        invalid(format!(
            "${number} must be null, a boolean, a number, a string or an array of these; send a \
             JSON object as a string"
        ))
    };
    Ok(match json.as_bytes().first() {
        Some(b'n') => Value::Null,
        Some(b't') => Value::Boolean(true),
        Some(b'f') => Value::Boolean(false),
        Some(b'"') => Value::Text(serde_json::from_str(json).map_err(|_| not_one())?),
        Some(b'-' | b'0'..=b'9') => sql::number(json).ok_or_else(|| {
            invalid(format!(
                "${number} has too many digits for a number; send it as a string"
            ))
        })?,
        Some(b'[') => {
            let elements = elements(json, 1).ok_or_else(not_one)?;
            Value::Text(sql::values::array_text::to_text(&elements)?)
        }
        _ => return Err(not_one()),
    })
}

/// Returns the elements of an array as texts, NULLs and arrays. Returns `None` if it contains an
/// object or has too many dimensions. `dimension` is 1 for the outermost array, 2 for its elements,
/// and so on.
fn elements(json: &str, dimension: usize) -> Option<Vec<Value>> {
    if dimension > limits::ARRAY_DIMENSIONS_MAX {
        return None;
    }
    let all: Vec<&RawValue> = serde_json::from_str(json).ok()?;
    let values = all.into_iter().map(|element| {
        let json = element.get();
        Some(match json.as_bytes().first()? {
            b'n' => Value::Null,
            b'"' => Value::Text(serde_json::from_str(json).ok()?),
            b'[' => Value::Array(elements(json, dimension + 1)?),
            b'{' => return None,
            _ => Value::Text(json.to_owned()),
        })
    });
    values.collect()
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::InvalidParameter, message)
}

#[cfg(test)]
mod tests {
    use types::numeric::Numeric;

    use super::*;

    fn values(params: Vec<Param>) -> Vec<Value> {
        params.into_iter().map(|param| param.value).collect()
    }

    fn read(params: &str) -> Result<Vec<Value>> {
        let params: Vec<api::Param> = serde_json::from_str(params).expect("JSON");
        super::read(&params, &[]).map(values)
    }

    fn decimal(unscaled: i128, scale: u8) -> Value {
        Value::Decimal { unscaled, scale }
    }

    #[test]
    fn numbers_keep_their_value() {
        let params = r#"[1, 18446744073709551615, 0.5, 983.3767172194025, 99999999999999.9999,
                         1.5e2, 1e300, -0, "x\n", null, false]"#;
        assert_eq!(
            read(params).expect("reads"),
            [
                Value::BigInt(1),
                decimal(i128::from(u64::MAX), 0),
                decimal(5, 1),
                decimal(9_833_767_172_194_025, 13),
                decimal(999_999_999_999_999_999, 4),
                decimal(150, 0),
                Value::Double(1e300),
                Value::BigInt(0),
                Value::Text("x\n".into()),
                Value::Null,
                Value::Boolean(false),
            ]
        );
        let digits = "0.1234567890123456789012345678901234567890";
        let long = Numeric::parse(digits).expect("is a number");
        assert_eq!(read(&format!("[{digits}]")), Ok(vec![Value::Numeric(long)]));
    }

    #[test]
    fn a_number_that_would_lose_digits_is_refused() {
        let long = format!("[0.{}]", "1".repeat(limits::NUMERIC_DIGITS_MAX + 1));
        let error = read(&long).expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidParameter);
        assert!(error.message.contains("string"), "{}", error.message);
    }

    #[test]
    fn a_parameter_is_converted_to_its_type() {
        let params: Vec<api::Param> =
            serde_json::from_str(r#"["1.500", "2026-04-18", 7, null, "x"]"#).expect("JSON");
        let types = ["numeric", "DATE", "INT", "UUID"].map(|name| Some(name.to_owned()));
        let exact = Numeric::parse("1.500").expect("is a number");
        assert_eq!(
            super::read(&params, &types).map(values),
            Ok(vec![
                Value::Numeric(exact),
                Value::Date(20_561),
                Value::BigInt(7),
                Value::Null,
                Value::Text("x".into()),
            ])
        );
        let long = format!("::INT{}", "[]".repeat(9));
        for (name, part) in [("mood", "mood"), ("DATE", "1.500"), (&long, "too long")] {
            let error = super::read(&params, &[Some(name.to_owned())]).expect_err(name);
            assert!(error.message.contains(part), "{}", error.message);
        }
    }

    #[test]
    fn an_array_becomes_a_literal() {
        let params = r#"[[1, null, "a b", "null", true], [], [[1, 2], [3, null]]]"#;
        let literals = [r#"{1,NULL,"a b","null",true}"#, "{}", "{{1,2},{3,NULL}}"];
        let literals = literals.map(|literal| Value::Text(literal.into()));
        assert_eq!(read(params).expect("reads"), literals);
    }

    #[test]
    fn an_object_is_refused_with_its_parameter_number() {
        let error = read("[1, [[{}]]]").expect_err("refused");
        assert!(error.message.contains("$2"), "{}", error.message);
        let error = read("[1, {}]").expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidParameter);
        assert!(error.message.contains("$2"), "{}", error.message);
    }
}
