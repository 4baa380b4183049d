//! Reads the parameters of a statement from JSON.

use serde_json::value::RawValue;
use sql::Param;
use sql::param::TypeText;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, limits};

/// Reads null, booleans, numbers, strings and arrays, and converts them to their `types`. A type
/// such as `JSON::JSONB` or `::INT[]` ends with the one that the parameter carries. Returns
/// INVALID_PARAMETER with the number of the parameter for an object, and for invalid Unicode.
pub fn read(params: &[api::sql::Param], types: &[Option<String>]) -> Result<Vec<Param>> {
    check_count(params.len())?;
    let all = params.iter().enumerate().map(|(at, given)| {
        let name = types.get(at).and_then(Option::as_deref);
        let param = with_type(at + 1, given.json(), name)?;
        sql::work::step_converted(&param.value, given.json().len())?;
        Ok(param)
    });
    all.collect()
}

/// Returns the least number of bytes that these parameters take after [`read`]. A number that is
/// too large for a DOUBLE gets all its digits.
pub fn least_bytes(params: &[api::sql::Param]) -> usize {
    let digits = |json: &str| {
        let is_number = json.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        let (_, exponent) = is_number.then(|| json.split_once(['e', 'E']))??;
        let exponent: usize = exponent.parse().ok()?;
        let is_large = json.parse().is_ok_and(f64::is_infinite);
        is_large.then_some(exponent.min(limits::NUMERIC_DIGITS_MAX))
    };
    let all = params.iter().filter_map(|param| digits(param.json()));
    params.len() * size_of::<Param>() + all.sum::<usize>()
}

/// Reads the parameter `number`. `name` is its entry in the types.
fn with_type(number: usize, json: &str, name: Option<&str>) -> Result<Param> {
    let Some(name) = name else {
        return Ok(param(number, json)?.into());
    };
    let is_json = |of: &str| {
        ["JSON", "JSONB"]
            .iter()
            .any(|json| json.eq_ignore_ascii_case(of))
    };
    let value = match json.starts_with('[') && name.rsplit("::").next().is_some_and(is_json) {
        true => Value::Text(json.to_owned()),
        false => param(number, json)?,
    };
    let (value, declared) = match name.split_once("::") {
        Some(("", declared)) => (value, Some(declared)),
        Some((name, declared)) => (typed(number, value, name)?, Some(declared)),
        None => (typed(number, value, name)?, None),
    };
    let declared = declared.map(|of| carried(number, of)).transpose()?;
    Ok(Param { value, declared })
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
    sql::work::step_over(value.text_bytes() * size_of::<Value>())?;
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
    if has_half_a_pair(json) {
        return Err(invalid(format!(
            "${number} contains half of a surrogate pair, which is not valid Unicode; do not cut a \
             string within a character such as an emoji"
        )));
    }
    let not_one = || {
        invalid(format!(
            "${number} must be null, a boolean, a number, a string or an array; send a JSON object \
             as a string"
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
        Some(b'[') if is_list_of_numbers(json) => {
            // Embeddings are long, so do not make a value of each number.
            let numbers = json[1..json.len() - 1].split_ascii_whitespace();
            Value::Text(["{"].into_iter().chain(numbers).chain(["}"]).collect())
        }
        Some(b'[') => Value::Text(match elements(json, 1) {
            Some(elements) => sql::values::array_text::to_text(&elements)?,
            // No SQL array has that many dimensions, so it can only be JSON.
            None => json.to_owned(),
        }),
        _ => return Err(not_one()),
    })
}

/// Returns true if a string in valid JSON has the escape of a surrogate without its partner.
fn has_half_a_pair(json: &str) -> bool {
    let (mut rest, mut needs_second) = (json, false);
    while let Some((before, escape)) = rest.split_once('\\') {
        let digits = escape.strip_prefix('u').and_then(|digits| digits.get(..4));
        let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
        let is_second = matches!(unit, Some(0xDC00..=0xDFFF));
        if needs_second != is_second || (is_second && !before.is_empty()) {
            return true;
        }
        needs_second = matches!(unit, Some(0xD800..=0xDBFF));
        let length = if unit.is_some() { 5 } else { 1 };
        rest = escape.get(length..).unwrap_or_default();
    }
    needs_second
}

/// Returns true if a valid JSON array contains nothing but numbers.
fn is_list_of_numbers(json: &str) -> bool {
    let starts_other = |byte| matches!(byte, b'"' | b'[' | b'{' | b'n' | b't' | b'f');
    !json.bytes().skip(1).any(starts_other)
}

/// Returns the elements of an array as texts, NULLs and arrays. An object becomes its JSON text.
/// Returns `None` if the array has too many dimensions. `dimension` is 1 for the outermost array, 2
/// for its elements, and so on.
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
        let params: Vec<api::sql::Param> = serde_json::from_str(params).expect("JSON");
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
        let params: Vec<api::sql::Param> =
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
    fn arrays_can_contain_objects_and_be_deep() {
        let params = r#"[[{"a":"b"}, null], [ 1.5e-7 , -2 ], [[[[[[[1]]]]]]]]"#;
        let texts = [
            r#"{"{\"a\":\"b\"}",NULL}"#,
            "{1.5e-7,-2}",
            "[[[[[[[1]]]]]]]",
        ];
        let texts = texts.map(|text| Value::Text(text.into()));
        assert_eq!(read(params).expect("reads"), texts);
    }

    #[test]
    fn half_of_a_surrogate_pair_is_explained() {
        for half in [
            r#""\ud83d""#,
            r#""a\uDE00""#,
            r#""\ud83d \ude00""#,
            r#""\ud83d\n""#,
            r#""\ud83d\ud83d\ude00""#,
            r#"["\ud83d", "\ude00"]"#,
            r#"[{"a": ["\ud83d"]}]"#,
        ] {
            let message = read(&format!("[1, {half}]")).expect_err(half).message;
            assert!(message.starts_with("$2 contains half of a"), "{message}");
        }
        let whole = read(r#"["\ud83d\ude00\\ud83d\u00e4"]"#);
        assert_eq!(whole, Ok(vec![Value::Text("😀\\ud83dä".into())]));
    }

    #[test]
    fn an_object_is_refused_with_its_parameter_number() {
        let error = read("[1, {}]").expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidParameter);
        assert!(error.message.contains("$2"), "{}", error.message);
    }
}
