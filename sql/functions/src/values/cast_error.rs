//! Errors of casts, with PostgreSQL's texts. All of them have the code `TYPE_MISMATCH`.

use types::Error;
use types::SqlState::{
    self, CannotCast, DatetimeOverflow, IntervalOverflow, InvalidDatetimeFormat, InvalidText,
    InvalidValue, InvalidZoneOffset, NumberOutOfRange, StringTooLong, Unsupported,
};
use types::limits::NUMERIC_DIGITS_MAX;
use types::numeric::{Digits, Numeric, NumericError};
use types::opaque::{OpaqueType, OpaqueValue};
use types::schema::TextLength;
use types::value::{DataType, Value};

use super::datetime::{self, Invalid};
use super::interval::{self, LastField};

/// The end of the error for a time that is too late.
pub const LATE_YEARS: &str = "years after 262142 are not supported";
/// The error for an interval whose time does not fit into Arrow's type.
pub const LONG_INTERVAL: &str = "not supported: an interval with more than 2562047 hours besides \
                                 months and days; use days";
/// The error for a time that is or rounds to 24:00.
pub const END_OF_DAY: &str = "not supported: the time 24:00; use 23:59:59.999999";
/// Maximum number of characters that an error quotes from a value.
const QUOTED_MAX_CHARS: usize = 40;

/// Returns the error for text that cannot be parsed as a value of the type.
pub fn invalid_text(text: &str, to: DataType) -> Error {
    let quoted = shortened(text);
    if datetime::is_time(to)
        && let Err(invalid) = datetime::parse(text, to, None)
    {
        return invalid_time(&invalid, &quoted, to);
    }
    let name = to.name().postgres;
    let is_whole_type = to.is_whole();
    let digits = text.trim().trim_start_matches(['-', '+']);
    if matches!(to, DataType::Numeric(_) | DataType::Decimal { .. }) {
        match Numeric::parse_any(text.trim()) {
            Ok(number) => return cannot_cast(&Value::Numeric(number), to),
            Err(NumericError::Syntax) => {}
            Err(NumericError::TooLong) => return out_of_range(DataType::Numeric(None)),
        }
    }
    if to == DataType::Interval {
        return invalid_interval(text, None);
    }
    if let DataType::Opaque(of) = to
        && let Err(problem) = OpaqueValue::parse(of, text)
    {
        let state = match of {
            OpaqueType::TIMETZ => InvalidDatetimeFormat,
            OpaqueType::TSVECTOR | OpaqueType::TSQUERY => SqlState::SyntaxError,
            OpaqueType::REGCONFIG => Unsupported,
            _ => InvalidText,
        };
        return state.mismatch(format!("{problem}: \"{quoted}\""));
    }
    if matches!(to, DataType::Float | DataType::Double) && text.trim().parse::<f64>().is_ok() {
        return NumberOutOfRange.mismatch(format!("\"{quoted}\" is out of range for type {name}"));
    }
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    match is_whole_type && is_number {
        true => NumberOutOfRange.mismatch(format!(
            "value \"{quoted}\" is out of range for type {name}"
        )),
        false => InvalidText.mismatch(format!(
            "invalid input syntax for type {name}: \"{quoted}\""
        )),
    }
}

/// Returns the error for text that cannot be parsed as an interval with this last field.
pub fn invalid_interval(text: &str, last: Option<LastField>) -> Error {
    let quoted = shortened(text);
    match interval::parse_as(text, last) {
        Ok(_) => Unsupported.mismatch(LONG_INTERVAL),
        Err(Invalid::Range) => out_of_range(DataType::Interval),
        Err(Invalid::Field) => {
            IntervalOverflow.mismatch(format!("interval field value out of range: \"{quoted}\""))
        }
        Err(_) => InvalidDatetimeFormat.mismatch(format!(
            "invalid input syntax for type interval: \"{quoted}\""
        )),
    }
}

/// Returns the start of a text, for an error that quotes it.
pub(crate) fn shortened(text: &str) -> String {
    let mut quoted: String = text.chars().take(QUOTED_MAX_CHARS).collect();
    if quoted.len() < text.len() {
        quoted.push('…');
    }
    quoted
}

/// Returns the error for a text that is not a date or time.
fn invalid_time(invalid: &Invalid, quoted: &str, to: DataType) -> Error {
    let name = to.name().postgres;
    let of = |state: SqlState, problem: &str| state.mismatch(format!("{problem}: \"{quoted}\""));
    match invalid {
        Invalid::Syntax if has_units(quoted) => Unsupported.mismatch(format!(
            "not supported: a date with units, as in \"{quoted}\"; write it as YYYY-MM-DD"
        )),
        Invalid::Syntax => of(
            InvalidDatetimeFormat,
            &format!("invalid input syntax for type {name}"),
        ),
        Invalid::Field => of(DatetimeOverflow, "date/time field value out of range"),
        Invalid::Offset => of(InvalidZoneOffset, "time zone displacement out of range"),
        Invalid::Zone(zone) => {
            InvalidValue.mismatch(format!("time zone \"{}\" not recognized", shortened(zone)))
        }
        Invalid::Range if to == DataType::Date => of(DatetimeOverflow, "date out of range"),
        Invalid::Range => of(DatetimeOverflow, "timestamp out of range"),
        Invalid::Year(year) => match (to, *year) {
            // PostgreSQL has these years.
            (DataType::Date, ..=5_874_897) | (_, ..=294_276) => Unsupported.mismatch(format!(
                "not supported: years after 262142, as in \"{quoted}\"; use 'infinity'"
            )),
            _ => invalid_time(&Invalid::Range, quoted, to),
        },
        Invalid::EndOfDay => Unsupported.mismatch(END_OF_DAY),
        Invalid::Relative => Unsupported.mismatch(format!(
            "\"{quoted}\" is not supported here, because it changes with time; use a function such \
             as now()"
        )),
    }
}

/// Returns true for a text that begins like `Y2024M07D01`, which PostgreSQL 15 accepts as a date.
fn has_units(text: &str) -> bool {
    let mut parts = text
        .trim_start()
        .split_inclusive(|c: char| !c.is_ascii_digit());
    let units = [('y', false), ('m', true), ('d', true)];
    units.into_iter().all(|(unit, follows_number)| {
        parts.next().is_some_and(|part| {
            part.to_ascii_lowercase().ends_with(unit) && (part.len() > 1) == follows_number
        })
    })
}

/// Returns the error for a value, other than text, that cannot be cast to the type.
pub fn cannot_cast(value: &Value, to: DataType) -> Error {
    let from = value.data_type();
    if from.is_some_and(DataType::is_numeric) && to.is_numeric() {
        return match value {
            Value::Numeric(number) if !number.is_finite() => not_finite(number, to),
            _ => out_of_range(to),
        };
    }
    let from = from.map_or("unknown", |from| from.name().postgres);
    let to = to.name().postgres;
    CannotCast.mismatch(format!("cannot cast type {from} to {to}"))
}

/// Returns the error for infinity or NaN if the type does not contain it.
fn not_finite(number: &Numeric, to: DataType) -> Error {
    let name = match number.is_nan() {
        true => "NaN",
        false => "infinity",
    };
    let overflow = format!("numeric field overflow: {to} cannot be {name}");
    match to {
        DataType::Numeric(_) => NumberOutOfRange.mismatch(overflow),
        DataType::Decimal { .. } if number.is_nan() => {
            Unsupported.mismatch(format!("not supported: NaN in {to}; use NUMERIC"))
        }
        DataType::Decimal { .. } => NumberOutOfRange.mismatch(format!("{overflow}; use NUMERIC")),
        _ => Unsupported.mismatch(format!("cannot convert {name} to {}", to.name().postgres)),
    }
}

/// Returns the error for a JSON value that cannot be cast to the type. `kind` is the kind of the
/// value, such as `object`.
pub fn of_json(kind: &str, to: DataType) -> Error {
    let to = to.name().postgres;
    CannotCast.mismatch(format!("cannot cast jsonb {kind} to type {to}"))
}

/// Returns the error for a number or time that is out of range for the type.
pub fn out_of_range(to: DataType) -> Error {
    let state = match to {
        DataType::Date | DataType::Timestamp | DataType::DateTime | DataType::Interval => {
            DatetimeOverflow
        }
        _ => NumberOutOfRange,
    };
    state.mismatch(match to {
        DataType::Decimal { precision, scale } => format!(
            "numeric field overflow: DECIMAL({precision},{scale}) allows {} digits before the \
             decimal point",
            precision - scale
        ),
        DataType::Numeric(Some(Digits { precision, scale })) => {
            match i32::from(precision) - i32::from(scale) {
                digits @ 0.. => format!(
                    "numeric field overflow: {to} allows {digits} digits before the decimal point"
                ),
                power => format!("numeric field overflow: {to} allows values below 10^{power}"),
            }
        }
        DataType::Numeric(None) => format!(
            "value overflows numeric format, which has at most {NUMERIC_DIGITS_MAX} digits on each \
             side of the decimal point"
        ),
        _ => format!("{} out of range", to.name().postgres),
    })
}

/// Returns the error for text that is longer than a column allows.
pub fn too_long(length: TextLength) -> Error {
    StringTooLong.mismatch(format!("value too long for type {}", length_type(length)))
}

fn length_type(length: TextLength) -> String {
    match length {
        TextLength::Varchar(length) => format!("character varying({length})"),
        TextLength::Char(length) => format!("character({length})"),
        TextLength::Vector(length) => format!("vector({length})"),
    }
}
