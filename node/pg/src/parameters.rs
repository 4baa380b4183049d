//! Parameters of statements.

use std::time::{Duration, Instant};

use bytes::Bytes;
use pgwire::api::Type;
use pgwire::api::results::FieldFormat;
use sql::param::{DeclaredType, TypeText};
use sql::values::cast;
use sql::values::datetime::is_relative as is_relative_time;
use sql::{Param, TimeZone};
use types::Result;
use types::limits::DEADLINE_DEFAULT_MS;
use types::value::{DataType, ElementType, Value};

use super::calls::Client;
use super::{arrays, values};

/// A parameter as its client has sent it.
pub struct Given {
    /// `None` for NULL.
    pub bytes: Option<Bytes>,
    pub format: FieldFormat,
    pub of: Type,
    /// The type that it carries.
    pub declared: Option<TypeText>,
}

/// Reads the parameters of a statement, on a thread of their user unless that is brief.
///
/// # Errors
/// Those of [`read`], and those of a statement that waits for a thread or has too little memory.
pub async fn read_all(client: &Client, given: Vec<Given>, zone: TimeZone) -> Result<Vec<Param>> {
    fn convert((given, zone): &(Vec<Given>, TimeZone)) -> Result<Vec<Param>> {
        let _zone = zone.enter();
        let all = given.iter().map(|given| {
            let sent_bytes = given.bytes.as_ref().map_or(0, Bytes::len);
            if values::data_type(&given.of).is_some_and(has_own_values) {
                sql::work::step_over(sent_bytes * size_of::<Value>())?;
            }
            let value = read(given.bytes.as_deref(), given.format, &given.of);
            // An array that exceeds the user's memory is not invalid.
            sql::work::step(0)?;
            let (value, declared) = (value?, given.declared.clone());
            sql::work::step_converted(&value, sent_bytes)?;
            Ok(Param { value, declared })
        });
        all.collect()
    }

    converted(client, (given, zone), convert).await
}

/// Returns `convert(input)`, from a thread of the user unless it is brief.
///
/// # Errors
/// Those of `convert`, and those of a statement that waits for a thread or has too little memory.
pub async fn converted<I: Send + 'static, T: Send + 'static>(
    client: &Client,
    input: I,
    convert: fn(&I) -> Result<T>,
) -> Result<T> {
    let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
    let edge = client.admission.opened(deadline).await?;
    let (sql, caller) = (edge.dispatcher.sql(), (&*client.caller.user, deadline));
    sql.convert(caller, input, convert).await
}

/// Reads a parameter of type `of`.
///
/// # Errors
/// Those of [`values::parameter`].
pub fn read(bytes: Option<&[u8]>, format: FieldFormat, of: &Type) -> Result<Value> {
    let value = values::parameter(bytes, format, of)?;
    // Do not convert a text such as `today`. The SQL service does that with the time of the
    // statement.
    let is_relative = matches!(&value, Value::Text(text) if is_relative_time(text));
    match values::data_type(of) {
        Some(data_type) if !is_relative && has_own_values(data_type) => cast(value, data_type),
        _ => Ok(value),
    }
}

/// Returns the type that a parameter must keep if the client has chosen `of`.
pub fn declared_type(of: &Type) -> Option<DeclaredType> {
    let data_type = match arrays::element(of) {
        Some(element) => DataType::Array(ElementType::try_from(values::data_type(&element)?).ok()?),
        // An object id is a BIGINT for Duet, but functions of the catalog expect it without a cast.
        None => values::data_type(of).filter(|_| *of != Type::OID)?,
    };
    let is_jsonb = [Type::JSONB, Type::JSONB_ARRAY].contains(of);
    Some(DeclaredType {
        data_type,
        is_jsonb,
    })
}

/// Returns true for the texts with which drivers send a boolean.
pub fn looks_boolean(text: &[u8]) -> bool {
    let words: [&[u8]; 4] = [b"true", b"false", b"t", b"f"];
    words.iter().any(|word| word.eq_ignore_ascii_case(text))
}

/// Returns true for a text that looks like a fraction or contains a time of day. Its value depends
/// on the type: a REAL rounds it, and a DATE drops the time.
pub fn depends_on_type(text: &[u8]) -> bool {
    let is_number = text
        .first()
        .is_some_and(|first| b"+-.0123456789".contains(first));
    is_number && text.iter().any(|byte| b".:".contains(byte))
}

/// Returns true if a parameter must keep this type. Other parameters, such as integers and texts,
/// get the type that their place in the statement requires.
fn has_own_values(data_type: DataType) -> bool {
    match data_type {
        DataType::Float
        | DataType::Double
        | DataType::Numeric(_)
        | DataType::Date
        | DataType::Time
        | DataType::Timestamp
        | DataType::DateTime
        | DataType::Interval
        | DataType::Uuid
        | DataType::Json
        | DataType::Bytes
        | DataType::Opaque(_) => true,
        DataType::Boolean
        | DataType::SmallInt
        | DataType::Int
        | DataType::BigInt
        | DataType::Decimal { .. }
        | DataType::Text
        | DataType::File
        | DataType::Enum
        | DataType::Array(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use types::numeric::Numeric;

    use super::*;

    #[test]
    fn parameters_keep_their_type() {
        let text = |text: &str| Value::Text(text.to_owned());
        let exact = Numeric::parse("1.50").expect("is a number");
        for (sent, of, value) in [
            ("5", Type::INT4, Value::BigInt(5)),
            ("5", Type::TEXT, text("5")),
            ("1.50", Type::NUMERIC, Value::Numeric(exact)),
            ("2026-04-18", Type::DATE, Value::Date(20_561)),
            ("today", Type::DATE, text("today")),
            ("[1]", Type::JSONB, Value::Json("[1]".to_owned())),
        ] {
            let read = read(Some(sent.as_bytes()), FieldFormat::Text, &of);
            assert_eq!(read, Ok(value), "{sent}");
        }
    }
}
