//! `to_char` for intervals and times of day, with the patterns of [`super::time_format`].

use types::Result;
use types::interval::Interval;
use types::value::{DataType, Value};

use super::time_format::{ROMAN, format, fraction, unsupported};
use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "to_char",
        args: &[Arg::Interval, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: to_char,
    },
    Function {
        name: "to_char",
        args: &[Arg::Time, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: to_char,
    },
];

fn to_char(args: &[Value]) -> Result<Value> {
    let (interval, template) = match args {
        [Value::Interval(interval), Value::Text(template)] => (*interval, template),
        // A time of day is an interval since midnight.
        [Value::Time(micros), Value::Text(template)] => {
            let interval = Interval {
                micros: *micros,
                ..Interval::default()
            };
            (interval, template)
        }
        _ => return Ok(Value::Null),
    };
    let number = |keyword: &str| number(keyword, interval);
    let name = |keyword: &str, is_lowercase: bool, is_padded: bool| match keyword {
        "AM" | "PM" | "A.M." | "P.M." => Ok(half_of_day(keyword, is_lowercase, interval)),
        "FX" => Ok(String::new()),
        "RM" => Ok(roman_month(interval, is_lowercase, is_padded)),
        "CC" | "IDDD" | "IW" | "IYYY" | "IYY" | "IY" | "I" | "J" | "Q" | "WW" | "W" | "Y,YYY" => {
            Err(unsupported(keyword, template))
        }
        _ => Err(failed(
            "invalid format specification for an interval value: intervals are not tied to \
             specific calendar dates",
        )),
    };
    format(template, number, name).map(Value::Text)
}

/// Returns the value of a numeric pattern, and the width to which it is padded with zeros. The hour
/// can be larger than 23.
fn number(keyword: &str, of: Interval) -> Option<(i64, usize)> {
    let (years, months) = (i64::from(of.months / 12), i64::from(of.months % 12));
    let seconds = of.micros / 1_000_000;
    let (hours, micros) = (seconds / 3_600, of.micros % 1_000_000);
    let (number, width) = match keyword {
        "HH" | "HH12" => (if hours % 12 == 0 { 12 } else { hours % 12 }, 2),
        "HH24" => (hours, 2),
        "MI" => (seconds / 60 % 60, 2),
        "SS" => (seconds % 60, 2),
        "SSSS" | "SSSSS" => (seconds, 1),
        "YYYY" => (years, 4),
        "YYY" => (years % 1_000, 3),
        "YY" => (years % 100, 2),
        "Y" => (years % 10, 1),
        "MM" => (months, 2),
        "DDD" => return Some((i64::from(of.months) * 30 + i64::from(of.days), 3)),
        "DD" => return Some((i64::from(of.days), 2)),
        _ => return fraction(keyword, micros),
    };
    // The minus sign does not count as a digit, except for days and fractions.
    Some((number, width + usize::from(number < 0)))
}

/// Returns the months of an interval as a Roman numeral. Negative ones count back from December.
fn roman_month(of: Interval, is_lowercase: bool, is_padded: bool) -> String {
    let index = match of.months {
        0 => return String::new(),
        1.. => (of.months - 1) % 12,
        _ => of.months.rem_euclid(12),
    };
    let numeral = usize::try_from(index).map_or("", |index| ROMAN[index]);
    let width = if is_padded { 4 } else { 0 };
    match is_lowercase {
        true => format!("{:<width$}", numeral.to_lowercase()),
        false => format!("{:<width$}", numeral.to_uppercase()),
    }
}

fn half_of_day(keyword: &str, is_lowercase: bool, of: Interval) -> String {
    let is_pm = of.micros / 3_600_000_000 % 24 >= 12;
    let text = match (keyword.contains('.'), is_pm) {
        (true, true) => "P.M.",
        (true, false) => "A.M.",
        (false, true) => "PM",
        (false, false) => "AM",
    };
    match is_lowercase {
        true => text.to_lowercase(),
        false => text.to_owned(),
    }
}
