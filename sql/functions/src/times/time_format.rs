//! `to_char` for dates and timestamps, with PostgreSQL's template patterns.

use chrono::{Datelike, NaiveDateTime, Timelike};
use sql_catalog::work;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::dates;
use crate::by_row::{Arg, Function, Returns};
use crate::time_zone;
use crate::values::datetime::infinite::is_infinite;

/// The result is NULL for an infinite time.
const TEXT: Returns = Returns::OrNull(DataType::Text);
pub const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub const DAYS: [&str; 7] = [
    "Sunday",
    "Monday",
    "Tuesday",
    "Wednesday",
    "Thursday",
    "Friday",
    "Saturday",
];
pub const ROMAN: [&str; 12] = [
    "I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII",
];
/// Length of the longest name of a month or day. Other names are padded to this length.
const NAME_WIDTH: usize = 9;

/// The patterns. A longer pattern comes before the shorter ones that it begins with. Patterns in
/// lower case have the same meaning, but names are then written in lower case.
const KEYWORDS: [&str; 58] = [
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "CC", "DAY", "DDD", "DD", "DY", "Day", "Dy", "D",
    "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "HH24", "HH12", "HH", "IDDD", "ID", "IW", "IYYY",
    "IYY", "IY", "I", "J", "MI", "MM", "MONTH", "MON", "MS", "Month", "Mon", "OF", "P.M.", "PM",
    "Q", "RM", "SSSSS", "SSSS", "SS", "TZH", "TZM", "TZ", "US", "WW", "W", "Y,YYY", "YYYY", "YYY",
    "YY", "Y", "FX",
];

pub const FUNCTIONS: &[Function] = &[Function {
    name: "to_char",
    args: &[Arg::Instant, Arg::Text],
    result: TEXT,
    call: |args| match &args[1] {
        _ if is_infinite(&args[0]) => Ok(Value::Null),
        Value::Text(template) => {
            let (at, offset) = match &args[0] {
                Value::DateTime(at) => Offset::at(*at)?,
                _ => (dates::instant(&args[0])?, Offset::default()),
            };
            let number = |keyword: &str| number(keyword, at);
            let name = |keyword: &str, is_lowercase, is_padded| {
                Ok(name(keyword, is_lowercase, is_padded, (at, &offset)))
            };
            format(template, number, name).map(Value::Text)
        }
        _ => Ok(Value::Null),
    },
}];

/// A part of a template.
#[derive(Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// A character that is not part of a pattern.
    Literal(&'a str),
    /// Text in quotes.
    Quoted(&'a str),
    /// A pattern.
    Field {
        /// The pattern, as in the list of patterns. For the name of a month or day, the result has
        /// the case of the pattern: `MON`, `Mon` or `mon`.
        keyword: &'static str,
        /// True if the template contains the pattern in lower case.
        is_lowercase: bool,
        /// False after `FM`, which omits padding with zeros and blanks.
        is_padded: bool,
        /// The suffix `TH` or `th`.
        ordinal: Option<&'a str>,
    },
}

/// Splits a template into its parts.
///
/// # Errors
/// Returns an error if the template contains a modifier that is not supported.
pub fn pieces(template: &str) -> Result<Vec<Piece<'_>>> {
    let mut pieces = Vec::new();
    let mut rest = template;
    while !rest.is_empty() {
        work::step(1)?;
        if let Some(quoted) = rest.strip_prefix('"') {
            rest = add_quoted(quoted, &mut pieces)?;
            continue;
        }
        let unfilled = rest.strip_prefix("FM").or_else(|| rest.strip_prefix("fm"));
        if rest.starts_with("TM") || rest.starts_with("tm") {
            return Err(unsupported("TM", template));
        }
        let at = unfilled.unwrap_or(rest);
        let Some((keyword, is_lowercase)) = keyword(at) else {
            if unfilled.is_some() {
                // The modifier has no effect on literal text.
                rest = at;
                continue;
            }
            let length = rest.chars().next().map_or(0, char::len_utf8);
            let skipped = usize::from(rest.starts_with("\\\""));
            if length > 0 {
                pieces.push(Piece::Literal(&rest[skipped..skipped + length]));
            }
            rest = &rest[skipped + length..];
            continue;
        };
        rest = &at[keyword.len()..];
        let ordinal = rest.get(..2).filter(|s| s.eq_ignore_ascii_case("TH"));
        rest = &rest[ordinal.map_or(0, str::len)..];
        if rest.starts_with("SP") {
            return Err(unsupported("SP", template));
        }
        pieces.push(Piece::Field {
            keyword,
            is_lowercase,
            is_padded: unfilled.is_none(),
            ordinal,
        });
    }
    Ok(pieces)
}

/// Adds the text up to the closing quote, and returns the rest of the template. A backslash quotes
/// the next character.
fn add_quoted<'a>(mut text: &'a str, pieces: &mut Vec<Piece<'a>>) -> Result<&'a str> {
    loop {
        work::step(1)?;
        let end = text.find(['"', '\\']).unwrap_or(text.len());
        let (quoted, rest) = text.split_at(end);
        pieces.push(Piece::Quoted(quoted));
        let Some(escaped) = rest.strip_prefix('\\') else {
            return Ok(rest.get(1..).unwrap_or(""));
        };
        let Some(length) = escaped.chars().next().map(char::len_utf8) else {
            pieces.push(Piece::Quoted(rest));
            return Ok("");
        };
        pieces.push(Piece::Quoted(&escaped[..length]));
        text = &escaped[length..];
    }
}

/// Returns the pattern at the start of `text`, and whether it is in lower case.
pub fn keyword(text: &str) -> Option<(&'static str, bool)> {
    let exact = KEYWORDS
        .into_iter()
        .find(|keyword| text.starts_with(keyword));
    if let Some(keyword) = exact {
        return Some((keyword, false));
    }
    let small = |keyword: &&str| {
        !keyword.contains(char::is_lowercase)
            && text.get(..keyword.len()) == Some(keyword.to_ascii_lowercase().as_str())
    };
    KEYWORDS
        .into_iter()
        .find(small)
        .map(|keyword| (keyword, true))
}

pub fn unsupported(pattern: &str, template: &str) -> types::Error {
    SqlState::Unsupported.failed(format!(
        "pattern {pattern} in the template '{template}' is not supported"
    ))
}

/// The difference of a local time from UTC. It is 0 for a TIMESTAMP, which has no zone.
#[derive(Default)]
struct Offset {
    seconds: i64,
    /// The instant in microseconds since 1970, or `None` for a TIMESTAMP.
    instant: Option<i64>,
}

impl Offset {
    /// Returns the local time at an instant in the time zone of the session, and its offset. The
    /// instant is in microseconds since 1970.
    fn at(instant: i64) -> Result<(NaiveDateTime, Offset)> {
        let local = time_zone::current().local_of(instant);
        let local = local.ok_or_else(dates::out_of_range)?;
        let offset = Offset {
            seconds: (local - instant) / 1_000_000,
            instant: Some(instant),
        };
        Ok((dates::instant(&Value::Timestamp(local))?, offset))
    }

    /// Returns the sign and the hours, with at least `width` digits.
    fn hours(&self, width: usize) -> String {
        let sign = if self.seconds < 0 { '-' } else { '+' };
        format!("{sign}{:0width$}", self.seconds.abs() / 3_600)
    }

    fn minutes(&self) -> i64 {
        self.seconds.abs() / 60 % 60
    }
}

/// Formats a time or an interval. `number` returns the value of a numeric pattern, and the width to
/// which it is padded with zeros. `name` returns the value of another pattern; its arguments are
/// the pattern, whether it is in lower case, and whether to pad the value with blanks.
///
/// # Errors
/// The errors of `name`, and an error for a pattern that is not supported.
pub fn format(
    template: &str,
    number: impl Fn(&str) -> Option<(i64, usize)>,
    name: impl Fn(&str, bool, bool) -> Result<String>,
) -> Result<String> {
    let mut out = String::new();
    for piece in pieces(template)? {
        work::step(0)?;
        match piece {
            Piece::Literal(text) | Piece::Quoted(text) => out.push_str(text),
            Piece::Field {
                keyword,
                is_lowercase,
                is_padded,
                ordinal,
            } => {
                let shown = match number(keyword) {
                    Some((number, width)) => {
                        let is_fraction =
                            keyword.starts_with("FF") || matches!(keyword, "MS" | "US");
                        let mut shown = match is_padded || (is_fraction && width > 2) {
                            true => format!("{number:0width$}"),
                            false => number.to_string(),
                        };
                        if let Some(ordinal) = ordinal {
                            let is_lowercase = ordinal == "th";
                            shown.push_str(ordinal_suffix(&shown, is_lowercase));
                        }
                        shown
                    }
                    None => name(keyword, is_lowercase, is_padded)?,
                };
                out.push_str(&shown);
            }
        }
    }
    Ok(out)
}

/// Returns the value of a pattern for fractions of a second, and the width to which it is padded
/// with zeros. Returns `None` for other patterns.
pub fn fraction(keyword: &str, micros: i64) -> Option<(i64, usize)> {
    let digits = match keyword {
        "FF1" => 1,
        "FF2" => 2,
        "FF3" | "MS" => 3,
        "FF4" => 4,
        "FF5" => 5,
        "FF6" | "US" => 6,
        _ => return None,
    };
    Some((micros / 10_i64.pow(6 - digits), digits as usize))
}

/// Returns the value of a numeric pattern, and the width to which it is padded with zeros.
fn number(keyword: &str, at: NaiveDateTime) -> Option<(i64, usize)> {
    let micros = i64::from(at.nanosecond() / 1_000);
    let year = |year: i32| i64::from(if year > 0 { year } else { 1 - year });
    let (year, iso_year) = (year(at.year()), year(at.iso_week().year()));
    let (number, width) = match keyword {
        "HH" | "HH12" => (i64::from(at.hour12().1), 2),
        "HH24" => (i64::from(at.hour()), 2),
        "MI" => (i64::from(at.minute()), 2),
        "SS" => (i64::from(at.second()), 2),
        "SSSS" | "SSSSS" => (i64::from(at.num_seconds_from_midnight()), 1),
        "MM" => (i64::from(at.month()), 2),
        "DDD" => (i64::from(at.ordinal()), 3),
        "IDDD" => {
            let day = at.iso_week().week0() * 7 + at.weekday().number_from_monday();
            (i64::from(day), 3)
        }
        "DD" => (i64::from(at.day()), 2),
        "D" => (i64::from(at.weekday().number_from_sunday()), 1),
        "ID" => (i64::from(at.weekday().number_from_monday()), 1),
        "WW" => (i64::from(at.ordinal0() / 7 + 1), 2),
        "IW" => (i64::from(at.iso_week().week()), 2),
        "W" => (i64::from(at.day0() / 7 + 1), 1),
        "Q" => (i64::from(at.month0() / 3 + 1), 1),
        "CC" if at.year() > 0 => ((year + 99) / 100, 2),
        "CC" => (-((year + 99) / 100), 3),
        "YYYY" => (year, 4),
        "YYY" => (year % 1_000, 3),
        "YY" => (year % 100, 2),
        "Y" => (year % 10, 1),
        "IYYY" => (iso_year, 4),
        "IYY" => (iso_year % 1_000, 3),
        "IY" => (iso_year % 100, 2),
        "I" => (iso_year % 10, 1),
        // The Julian day: the number of days since 1 January 4713 BC of the Julian calendar.
        "J" => (i64::from(at.num_days_from_ce()) + 1_721_425, 1),
        _ => return fraction(keyword, micros),
    };
    Some((number, width))
}

/// Returns the value of a pattern that is not numeric.
fn name(
    keyword: &str,
    is_lowercase: bool,
    is_padded: bool,
    (at, offset): (NaiveDateTime, &Offset),
) -> String {
    let month = |names: &[&'static str; 12]| names[at.month0() as usize];
    let day = DAYS[at.weekday().num_days_from_sunday() as usize];
    let padded = |name: &str, width: usize| match is_padded {
        true => format!("{name:width$}"),
        false => name.to_owned(),
    };
    let is_pm = at.hour() >= 12;
    let text = match keyword {
        "AM" | "PM" => (if is_pm { "PM" } else { "AM" }).to_owned(),
        "A.M." | "P.M." => (if is_pm { "P.M." } else { "A.M." }).to_owned(),
        "AD" | "BC" => (if at.year() > 0 { "AD" } else { "BC" }).to_owned(),
        "A.D." | "B.C." => (if at.year() > 0 { "A.D." } else { "B.C." }).to_owned(),
        "Month" => return padded(month(&MONTHS), NAME_WIDTH),
        "Mon" => return month(&MONTHS)[..3].to_owned(),
        "Day" => return padded(day, NAME_WIDTH),
        "Dy" => return day[..3].to_owned(),
        "MONTH" => padded(&month(&MONTHS).to_uppercase(), NAME_WIDTH),
        "MON" => month(&MONTHS)[..3].to_uppercase(),
        "DAY" => padded(&day.to_uppercase(), NAME_WIDTH),
        "DY" => day[..3].to_uppercase(),
        "RM" => padded(month(&ROMAN), 4),
        "Y,YYY" => {
            let year = if at.year() > 0 {
                at.year()
            } else {
                1 - at.year()
            };
            format!("{},{:03}", year / 1_000, year % 1_000)
        }
        "TZ" => offset
            .instant
            .map(time_zone::abbreviation_at)
            .unwrap_or_default(),
        "TZH" => offset.hours(2),
        "TZM" => format!("{:02}", offset.minutes()),
        "OF" => {
            let hours = offset.hours(if is_padded { 2 } else { 0 });
            match offset.minutes() {
                0 => hours,
                minutes => format!("{hours}:{minutes:02}"),
            }
        }
        // `FX` only affects how text is parsed.
        _ => String::new(),
    };
    match is_lowercase {
        true => text.to_lowercase(),
        false => text,
    }
}

/// Returns the suffix of an ordinal number, as in 1ST, 2ND and 11TH.
fn ordinal_suffix(number: &str, is_lowercase: bool) -> &'static str {
    let mut digits = number.bytes().rev();
    let last = digits.next();
    let suffix = match (digits.next(), last) {
        (Some(b'1'), _) => ["TH", "th"],
        (_, Some(b'1')) => ["ST", "st"],
        (_, Some(b'2')) => ["ND", "nd"],
        (_, Some(b'3')) => ["RD", "rd"],
        _ => ["TH", "th"],
    };
    suffix[usize::from(is_lowercase)]
}
