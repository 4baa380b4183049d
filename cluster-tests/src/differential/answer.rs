//! Results of Duet and PostgreSQL in a common form, so that they can be compared.

use std::fmt;

use serde_json::Value;

/// Relative tolerance for floating-point results, whose last digits can differ.
const FLOAT_TOLERANCE: f64 = 1e-12;

/// A number with at least this many digits after the decimal point is treated as the result of a
/// division. The servers round these to different numbers of digits.
const QUOTIENT_DIGITS_MIN: usize = 10;

/// The outcome of a statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The statement succeeded.
    Answer(Answer),
    /// The statement failed.
    Refusal(Refusal),
}

/// An error that a server returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The server's error code, which is an SQLSTATE for PostgreSQL.
    pub code: String,
    /// The error message.
    pub message: String,
    /// True for an internal error of the server.
    pub is_internal: bool,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refusal {}

/// A result. It is empty for a write without RETURNING.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answer {
    /// The columns, in order.
    pub columns: Vec<Column>,
    /// The rows, in the order of the response.
    pub rows: Vec<Vec<Cell>>,
}

/// A result column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    /// The name, which other columns can share.
    pub name: String,
    /// The type.
    pub kind: Kind,
}

/// The types that both servers support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Boolean,
    SmallInt,
    Int,
    BigInt,
    Decimal,
    Real,
    Double,
    Text,
    Date,
    Time,
    Timestamp,
    Uuid,
    Json,
    Bytes,
    /// Another type, such as an interval or an array.
    Other,
}

impl Kind {
    /// Returns the type with this PostgreSQL name.
    pub fn of_postgres(name: &str) -> Kind {
        match name {
            "bool" => Kind::Boolean,
            "int2" => Kind::SmallInt,
            "int4" => Kind::Int,
            "int8" => Kind::BigInt,
            "numeric" => Kind::Decimal,
            "float4" => Kind::Real,
            "float8" => Kind::Double,
            "text" | "varchar" | "bpchar" | "name" | "unknown" | "char" => Kind::Text,
            "date" => Kind::Date,
            "time" => Kind::Time,
            "timestamp" | "timestamptz" => Kind::Timestamp,
            "uuid" => Kind::Uuid,
            "json" | "jsonb" => Kind::Json,
            "bytea" => Kind::Bytes,
            _ => Kind::Other,
        }
    }

    /// Returns the type of a `data_type` in Duet's response.
    pub fn of_duet(data_type: &Value) -> Kind {
        match data_type.as_str() {
            Some("Boolean") => Kind::Boolean,
            Some("SmallInt") => Kind::SmallInt,
            Some("Int") => Kind::Int,
            Some("BigInt") => Kind::BigInt,
            Some("Float" | "Double") => Kind::Double,
            Some("Text") => Kind::Text,
            Some("Date") => Kind::Date,
            Some("Time") => Kind::Time,
            Some("Timestamp" | "DateTime") => Kind::Timestamp,
            Some("Uuid") => Kind::Uuid,
            Some("Json") => Kind::Json,
            Some("Bytes") => Kind::Bytes,
            Some("Numeric") => Kind::Decimal,
            None if data_type["Decimal"].is_object() => Kind::Decimal,
            _ => Kind::Other,
        }
    }
}

/// A value in a common format.
#[derive(Clone, Debug)]
pub enum Cell {
    Null,
    /// A value that must match exactly.
    Exact(String),
    Float(f64),
}

impl Cell {
    /// Parses a value in PostgreSQL's text format.
    pub fn of_text(text: Option<&str>, kind: Kind) -> Cell {
        let Some(text) = text else { return Cell::Null };
        match kind {
            Kind::Real | Kind::Double => text.parse().map_or(Cell::Exact(text.into()), Cell::Float),
            Kind::Decimal => Cell::Exact(without_zeros(text)),
            Kind::Boolean => Cell::Exact(if text == "t" { "true" } else { "false" }.into()),
            Kind::Time | Kind::Timestamp => {
                let text = text.strip_suffix("+00").unwrap_or(text);
                Cell::Exact(without_zeros(text))
            }
            Kind::Json => Cell::Exact(json(text)),
            Kind::Text => Cell::Exact(short_numbers(text)),
            _ => Cell::Exact(text.to_owned()),
        }
    }

    /// Parses a value in Duet's JSON.
    pub fn of_json(cell: &Value, kind: Kind) -> Cell {
        match (cell, kind) {
            (Value::Null, _) => Cell::Null,
            (Value::Array(bytes), Kind::Bytes) => {
                let bytes = bytes.iter().filter_map(Value::as_u64);
                let digits: String = bytes.map(|byte| format!("{byte:02x}")).collect();
                Cell::Exact(format!("\\x{digits}"))
            }
            (Value::String(text), Kind::Timestamp) => {
                let text = text.trim_end_matches('Z').replace('T', " ");
                Cell::Exact(without_zeros(&text))
            }
            (Value::String(text), kind) if kind != Kind::Boolean => Cell::of_text(Some(text), kind),
            (Value::Number(number), Kind::Double) => {
                number.as_f64().map_or(Cell::Null, Cell::Float)
            }
            (other, _) => Cell::Exact(other.to_string()),
        }
    }

    /// Returns a key that sorts rows of both servers in the same order.
    pub fn sort_key(&self) -> String {
        match self {
            Cell::Null => String::new(),
            Cell::Exact(text) => match text.parse::<f64>() {
                Ok(number) => float_key(number),
                Err(_) => format!("={text}"),
            },
            Cell::Float(number) => float_key(*number),
        }
    }
}

/// Formats a number with few digits, because the last ones can differ.
fn float_key(number: f64) -> String {
    format!("#{:.6e}", if number == 0.0 { 0.0 } else { number })
}

impl PartialEq for Cell {
    fn eq(&self, other: &Cell) -> bool {
        match (self, other) {
            (Cell::Null, Cell::Null) => true,
            (Cell::Exact(a), Cell::Exact(b)) => a == b || are_quotients(a, b),
            (Cell::Float(a), Cell::Float(b)) => are_close(*a, *b),
            (Cell::Float(a), Cell::Exact(b)) | (Cell::Exact(b), Cell::Float(a)) => {
                b.parse().is_ok_and(|b| are_close(*a, b))
            }
            _ => false,
        }
    }
}

/// Returns true if both texts are results of a division that differ only in the number of digits.
fn are_quotients(a: &str, b: &str) -> bool {
    let is_long = |text: &str| {
        let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
        fraction.len() >= QUOTIENT_DIGITS_MIN
    };
    let (Ok(x), Ok(y)) = (a.parse(), b.parse()) else {
        return false;
    };
    is_long(a) && is_long(b) && are_close(x, y)
}

fn are_close(a: f64, b: f64) -> bool {
    let is_same = a == b || (a.is_nan() && b.is_nan());
    is_same || (a - b).abs() <= FLOAT_TOLERANCE * a.abs().max(b.abs())
}

/// Removes trailing zeros from a decimal fraction.
fn without_zeros(text: &str) -> String {
    match text.contains('.') {
        true => text.trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => text.to_owned(),
    }
}

/// Removes trailing zeros from all decimal fractions within a text. In Duet, all values of a
/// DECIMAL column have the same number of digits; in PostgreSQL this depends on the value.
fn short_numbers(text: &str) -> String {
    let is_part = |character: char| character.is_ascii_digit() || character == '.';
    let mut short = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|character: char| character.is_ascii_digit()) {
        let number = &rest[start..];
        let end = number.find(|character| !is_part(character));
        let (number, after) = number.split_at(end.unwrap_or(number.len()));
        short.push_str(&rest[..start]);
        short.push_str(&without_zeros(number));
        rest = after;
    }
    short + rest
}

/// Formats JSON without spaces, so that equal values have equal texts.
fn json(text: &str) -> String {
    serde_json::from_str::<Value>(text).map_or_else(|_| text.to_owned(), |json| json.to_string())
}
