//! Parses dates and times in the format of ISO 8601, and writes early years as PostgreSQL does.
//!
//! PostgreSQL writes years before 1 as `0044-03-15 BC`. In ISO 8601, where 1 BC is the year 0, this
//! is `-0043-03-15`.

use chrono::{DateTime, Utc};
use datafusion::arrow::array::types::Date32Type;
use datafusion::arrow::compute::kernels::cast_utils::{
    Parser, string_to_datetime, string_to_time_nanoseconds,
};
use types::value::{DataType, Value};

use super::units::MICROS_PER_DAY;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Parses a date or time. Returns `None` if the text has another format or is out of range.
pub fn parse(text: &str, to: DataType) -> Option<Value> {
    match to {
        DataType::Timestamp => instant(text).map(Value::Timestamp),
        DataType::DateTime => instant(text).map(Value::DateTime),
        // A date is the one that the text names, whatever its offset is.
        DataType::Date
            if instant(text).is_some()
                && let Some(local) = without_zone(text) =>
        {
            parse(&local, to)
        }
        DataType::Date => Date32Type::parse(text)
            .or_else(|| i32::try_from(instant(text)?.div_euclid(MICROS_PER_DAY)).ok())
            .map(Value::Date),
        DataType::Time => {
            let nanos = string_to_time_nanoseconds(text).ok()?;
            let (seconds, nanos) = (
                nanos.div_euclid(NANOS_PER_SECOND),
                nanos.rem_euclid(NANOS_PER_SECOND),
            );
            let micros = to_micros(seconds, nanos)?;
            (0..MICROS_PER_DAY)
                .contains(&micros)
                .then_some(Value::Time(micros))
        }
        _ => None,
    }
}

/// Removes the time zone from a text that [`parse`] accepts. Returns `None` if the text has none.
pub fn without_zone(text: &str) -> Option<String> {
    let before = [" BC", " bc"].iter().find_map(|era| text.strip_suffix(era));
    let era = if before.is_some() { " BC" } else { "" };
    let (date, time) = before.unwrap_or(text).split_once(['T', 't', ' '])?;
    let is_zone = |c: char| matches!(c, '+' | '-') || c.is_ascii_alphabetic();
    let local = time[..time.find(is_zone)?].trim_end();
    Some(format!("{date} {local}{era}"))
}

/// Parses a timestamp and returns it in microseconds since 1970. Without a time zone it is in UTC.
fn instant(text: &str) -> Option<i64> {
    // In PostgreSQL, an abbreviation such as `CET` does not mean the zone of this name, so `zones`
    // must find it.
    let is_letter = |last: char| last.is_ascii_alphabetic() && !matches!(last, 'Z' | 'z');
    match string_to_datetime(&Utc, text) {
        Ok(_) if text.ends_with(is_letter) => None,
        Ok(instant) => {
            let nanos = i64::from(instant.timestamp_subsec_nanos());
            to_micros(instant.timestamp(), nanos)
        }
        Err(_) => of_any_year(text),
    }
}

/// Returns a time in microseconds. PostgreSQL rounds the fraction of the second, which is in
/// nanoseconds. Returns None if the time is out of range.
fn to_micros(seconds: i64, nanos: i64) -> Option<i64> {
    let fraction = (nanos as f64 / 1e9 * 1e6).round_ties_even() as i64;
    seconds.checked_mul(1_000_000)?.checked_add(fraction)
}

/// Converts a date from the format of ISO 8601 to that of PostgreSQL. A time can follow the date.
pub fn with_era(text: String) -> String {
    // A year with more than four digits has a sign.
    if let Some(unsigned) = text.strip_prefix('+') {
        return unsigned.to_owned();
    }
    let unsigned = text.strip_prefix('-').unwrap_or(&text);
    let Some((year, rest)) = unsigned.split_once('-') else {
        return text;
    };
    match year.parse::<u32>() {
        Ok(year) if year == 0 || text.starts_with('-') => {
            format!("{:04}-{rest} BC", year.saturating_add(1))
        }
        _ => text,
    }
}

/// Parses a date before year 1 or after year 9999, with or without a time, in the format of
/// PostgreSQL or ISO 8601. Returns microseconds since 1970, and None for other dates.
fn of_any_year(text: &str) -> Option<i64> {
    let before = [" BC", " bc"].iter().find_map(|era| text.strip_suffix(era));
    let signed = text.strip_prefix(['+', '-']);
    let (digits, rest) = before.or(signed).unwrap_or(text).split_once('-')?;
    let year: u32 = digits.parse().ok()?;
    let digits_min = if before.or(signed).is_some() { 4 } else { 5 };
    if digits.len() < digits_min {
        return None;
    }
    let iso = match before {
        Some(_) => format!("-{:04}-{rest}", year.checked_sub(1)?),
        None if text.starts_with('-') => text.to_owned(),
        None => format!("+{year:04}-{rest}"),
    };
    // The seconds, the zone, its minutes or the whole time may be missing.
    let instant = ["", "Z", ":00", ":00Z", " 00:00:00Z"]
        .iter()
        .find_map(|end| format!("{iso}{end}").parse::<DateTime<Utc>>().ok())?;
    to_micros(
        instant.timestamp(),
        i64::from(instant.timestamp_subsec_nanos()),
    )
}

#[cfg(test)]
mod tests {
    use types::cell::timestamp_text;

    use super::*;

    #[test]
    fn years_have_an_era_and_any_number_of_digits() {
        for (iso, shown) in [
            ("-0043-03-15", "0044-03-15 BC"),
            ("-0043-03-15 12:00:00.5+00", "0044-03-15 12:00:00.5+00 BC"),
            ("-0000-02-01", "0001-02-01 BC"),
            ("+205000-07-10 17:32:01", "205000-07-10 17:32:01"),
        ] {
            assert_eq!(with_era(iso.to_owned()), shown);
            assert!(of_any_year(shown).is_some(), "{shown}");
            assert_eq!(of_any_year(shown), of_any_year(iso), "{shown}");
        }
        assert_eq!(with_era("0000-02-01".to_owned()), "0001-02-01 BC");
        assert_eq!(with_era("0001-02-01".to_owned()), "0001-02-01");
        // The day before 0001-01-01.
        let last = of_any_year("0001-12-31 BC").map(timestamp_text);
        assert_eq!(last.as_deref(), Some("0000-12-31T00:00:00Z"));
        for text in [
            "0000-01-01 BC",
            "44 BC",
            "-1",
            "-1-2-3",
            "24-7-1",
            "205000-13-01",
            "soon",
        ] {
            assert_eq!(of_any_year(text), None, "{text}");
        }
    }
}
