//! The dates and times that the method `datetime()` returns.

use std::cmp::Ordering;
use std::fmt::{self, Display, Formatter};

use chrono::{Datelike, NaiveDate, NaiveDateTime, NaiveTime, Timelike};
use sql_catalog::work;
use types::SqlState;

use super::errors::{Result, Stop, unfit};
use crate::errors::failed;
use crate::time_zone;
use crate::times::time_format::{keyword, unsupported};

const SECONDS_PER_HOUR: i64 = 3_600;
const SECONDS_PER_MINUTE: i64 = 60;
const MICROS_PER_SECOND: i64 = 1_000_000;
/// Largest difference of a time zone from UTC, in hours.
const ZONE_HOURS_MAX: i64 = 15;
/// The latest year that is supported.
const YEAR_MAX: i64 = 262_000;

/// The formats that `datetime()` accepts without a template: a date, a time, or both. Any of the
/// [`TIMES`] can follow any of the [`DATES`].
const DATE: &str = "YYYY-MM-DD";
const DATES: [&str; 3] = ["", "YYYY-MM-DD ", "YYYY-MM-DD\"T\""];
const TIMES: [&str; 6] = [
    "HH24:MI:SS.USTZH:TZM",
    "HH24:MI:SS.USTZH",
    "HH24:MI:SSTZH:TZM",
    "HH24:MI:SSTZH",
    "HH24:MI:SS.US",
    "HH24:MI:SS",
];

/// A date, a time or both. A zone is the difference from UTC in seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Date(NaiveDate),
    Time(NaiveTime),
    TimeTz(NaiveTime, i64),
    Timestamp(NaiveDateTime),
    TimestampTz(NaiveDateTime, i64),
}

impl Moment {
    /// Parses a text. Without a template, it has one of the formats of ISO 8601.
    pub fn parse(text: &str, template: Option<&str>) -> Result<Moment> {
        if let Some(template) = template {
            return read(text, &pieces(template)?);
        }
        let of_times = DATES
            .iter()
            .flat_map(|date| TIMES.iter().map(move |time| format!("{date}{time}")));
        for template in std::iter::once(DATE.to_owned()).chain(of_times) {
            match read(text, &pieces(&template)?) {
                Err(Stop::Unfit(_)) => {}
                parsed => return parsed,
            }
        }
        let message = format!("datetime format is not recognized: \"{text}\"");
        Err(Stop::Unfit(SqlState::InvalidValue.failed(message)))
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Moment::Date(_) => "date",
            Moment::Time(_) => "time without time zone",
            Moment::TimeTz(..) => "time with time zone",
            Moment::Timestamp(_) => "timestamp without time zone",
            Moment::TimestampTz(..) => "timestamp with time zone",
        }
    }

    /// Returns the order of two values. It is `None` if only one of them has a date.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if only one of them has a time zone, and `uses_zone` is false.
    pub fn compare(&self, other: &Moment, uses_zone: bool) -> types::Result<Option<Ordering>> {
        if self.has_date() != other.has_date() {
            return Ok(None);
        }
        let (without, with) = match (self.has_zone(), other.has_zone()) {
            (false, true) => (self, other),
            (true, false) => (other, self),
            _ => return Ok(Some(self.key().cmp(&other.key()))),
        };
        if uses_zone {
            let is_first = !self.has_zone();
            let order = without.in_session_zone()?.key().cmp(&with.key());
            return Ok(Some(if is_first { order } else { order.reverse() }));
        }
        Err(failed(format!(
            "cannot convert value from {} to {} without time zone usage",
            without.short_name(),
            with.short_name()
        )))
    }

    /// Converts a local time of the session's time zone to UTC.
    fn in_session_zone(&self) -> types::Result<Moment> {
        let local = match self {
            Moment::Date(date) => date.and_time(NaiveTime::MIN),
            Moment::Timestamp(local) => *local,
            // A time without a date cannot be converted, because the offset of the zone depends on
            // the date.
            _ if !time_zone::is_utc() => {
                let message = "not supported: a comparison of times with and without a time zone, \
                               while the time zone of the session is not UTC";
                return Err(SqlState::Unsupported.failed(message));
            }
            _ => return Ok(*self),
        };
        let instant = time_zone::current().to_instant(local);
        let instant =
            instant.ok_or_else(|| SqlState::DatetimeOverflow.failed("timestamp out of range"))?;
        Ok(Moment::Timestamp(instant))
    }

    fn has_date(&self) -> bool {
        !matches!(self, Moment::Time(_) | Moment::TimeTz(..))
    }

    fn has_zone(&self) -> bool {
        matches!(self, Moment::TimeTz(..) | Moment::TimestampTz(..))
    }

    fn short_name(&self) -> &'static str {
        match self {
            Moment::Date(_) => "date",
            Moment::Time(_) => "time",
            Moment::TimeTz(..) => "timetz",
            Moment::Timestamp(_) => "timestamp",
            Moment::TimestampTz(..) => "timestamptz",
        }
    }

    /// Returns a key with the same order as the values. It begins with the time in UTC, in
    /// microseconds.
    /// If two times of day are equal in UTC, the one with the zone further east comes first.
    fn key(&self) -> (i64, i64) {
        let of_day = |time: &NaiveTime| {
            i64::from(time.num_seconds_from_midnight()) * MICROS_PER_SECOND
                + i64::from(time.nanosecond() / 1_000)
        };
        let of_instant = |instant: &NaiveDateTime| instant.and_utc().timestamp_micros();
        match self {
            Moment::Date(date) => (of_instant(&date.and_time(NaiveTime::MIN)), 0),
            Moment::Time(time) => (of_day(time), 0),
            Moment::TimeTz(time, zone) => (of_day(time) - zone * MICROS_PER_SECOND, -zone),
            Moment::Timestamp(instant) => (of_instant(instant), 0),
            Moment::TimestampTz(instant, zone) => {
                (of_instant(instant) - zone * MICROS_PER_SECOND, 0)
            }
        }
    }
}

/// Writes the value in the format of ISO 8601.
impl Display for Moment {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Date(date) => write_date(f, *date),
            Moment::Time(time) => write_time(f, *time),
            Moment::TimeTz(time, zone) => {
                write_time(f, *time)?;
                write_zone(f, *zone)
            }
            Moment::Timestamp(instant) => {
                write_date(f, instant.date())?;
                f.write_str("T")?;
                write_time(f, instant.time())
            }
            Moment::TimestampTz(instant, zone) => {
                write!(f, "{}", Moment::Timestamp(*instant))?;
                write_zone(f, *zone)
            }
        }
    }
}

fn write_date(f: &mut Formatter<'_>, date: NaiveDate) -> fmt::Result {
    let (year, month, day) = (date.year(), date.month(), date.day());
    write!(f, "{year:04}-{month:02}-{day:02}")
}

fn write_time(f: &mut Formatter<'_>, time: NaiveTime) -> fmt::Result {
    let (hour, minute, second) = (time.hour(), time.minute(), time.second());
    write!(f, "{hour:02}:{minute:02}:{second:02}")?;
    match time.nanosecond() / 1_000 {
        0 => Ok(()),
        micros => {
            let digits = format!("{micros:06}");
            write!(f, ".{}", digits.trim_end_matches('0'))
        }
    }
}

fn write_zone(f: &mut Formatter<'_>, zone: i64) -> fmt::Result {
    let (sign, seconds) = (if zone < 0 { '-' } else { '+' }, zone.abs());
    let (hours, rest) = (seconds / SECONDS_PER_HOUR, seconds % SECONDS_PER_HOUR);
    write!(f, "{sign}{hours:02}:{:02}", rest / SECONDS_PER_MINUTE)
}

// ---- Templates --------------------------------------------------------------------------------

/// A part of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Piece {
    Field(Field),
    /// A character that separates fields.
    Separator(char),
    /// A character in quotes.
    Quoted(char),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
    Millisecond,
    Microsecond,
    ZoneHour,
    ZoneMinute,
}

/// The names of the fields, and the number of digits that each has if another number follows.
const FIELDS: [(&str, Field, usize); 10] = [
    ("YYYY", Field::Year, 4),
    ("MM", Field::Month, 2),
    ("DD", Field::Day, 2),
    ("HH24", Field::Hour, 2),
    ("MI", Field::Minute, 2),
    ("SS", Field::Second, 2),
    ("MS", Field::Millisecond, 3),
    ("US", Field::Microsecond, 6),
    ("TZH", Field::ZoneHour, 2),
    ("TZM", Field::ZoneMinute, 2),
];

/// Splits a template into its parts. As in PostgreSQL, `silent` does not suppress an error in the
/// template.
fn pieces(template: &str) -> types::Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut rest = template;
    while let Some(first) = rest.chars().next() {
        work::step(1)?;
        if let Some(quoted) = rest.strip_prefix('"') {
            rest = quoted;
            while let Some(next) = rest.chars().next() {
                rest = &rest[next.len_utf8()..];
                match (next, rest.chars().next()) {
                    ('"', _) => break,
                    ('\\', Some(escaped)) => {
                        pieces.push(Piece::Quoted(escaped));
                        rest = &rest[escaped.len_utf8()..];
                    }
                    _ => pieces.push(Piece::Quoted(next)),
                }
            }
            continue;
        }
        if let Some(modifier) = ["FM", "fm", "TM", "tm"]
            .into_iter()
            .find(|modifier| rest.starts_with(modifier))
        {
            return Err(unsupported(modifier, template));
        }
        if let Some((name, _)) = keyword(rest) {
            let field = FIELDS.iter().find(|(known, ..)| *known == name);
            let (_, field, _) = field.ok_or_else(|| unsupported(name, template))?;
            rest = &rest[name.len()..];
            if ["TH", "th", "SP"]
                .iter()
                .any(|suffix| rest.starts_with(suffix))
            {
                return Err(unsupported("TH", template));
            }
            pieces.push(Piece::Field(*field));
            continue;
        }
        if !"-./,':; ".contains(first) {
            return Err(failed(format!(
                "invalid datetime format separator: \"{first}\""
            )));
        }
        pieces.push(Piece::Separator(first));
        rest = &rest[first.len_utf8()..];
    }
    Ok(pieces)
}

/// The values of the fields, in the order of [`FIELDS`]. A missing field is 0.
#[derive(Debug, Default)]
struct Fields {
    values: [i64; FIELDS.len()],
    /// 1 or -1.
    zone_sign: i64,
}

impl Fields {
    fn get(&self, field: Field) -> i64 {
        self.values[field as usize]
    }

    fn set(&mut self, field: Field, value: i64) -> Result<()> {
        let known = &mut self.values[field as usize];
        if *known != 0 && *known != value {
            let (name, ..) = FIELDS[field as usize];
            return Err(Stop::Unfit(SqlState::InvalidDatetimeFormat.failed(
                format!("conflicting values for \"{name}\" field in formatting string"),
            )));
        }
        *known = value;
        Ok(())
    }
}

fn read(text: &str, pieces: &[Piece]) -> Result<Moment> {
    let mut fields = Fields::default();
    let mut rest = text;
    for (at, piece) in pieces.iter().enumerate() {
        if rest.is_empty() {
            return Err(unfit("input string is too short for datetime format"));
        }
        rest = match *piece {
            Piece::Separator(separator) => rest
                .strip_prefix(separator)
                .ok_or_else(|| unfit(format!("unmatched format separator \"{separator}\"")))?,
            Piece::Quoted(quoted) => rest
                .strip_prefix(quoted)
                .ok_or_else(|| unfit(format!("unmatched format character \"{quoted}\"")))?,
            Piece::Field(field) => {
                if field == Field::ZoneHour {
                    fields.zone_sign = if rest.starts_with('-') { -1 } else { 1 };
                    rest = rest.strip_prefix(['+', '-', ' ']).unwrap_or(rest);
                } else if field == Field::ZoneMinute && fields.zone_sign == 0 {
                    fields.zone_sign = 1;
                }
                let is_followed = match pieces.get(at + 1) {
                    Some(Piece::Field(next)) => *next != Field::ZoneHour,
                    Some(Piece::Quoted(next)) => next.is_ascii_digit(),
                    _ => false,
                };
                let (value, length) = number(field, rest, is_followed)?;
                fields.set(field, value)?;
                &rest[length..]
            }
        };
    }
    if !rest.trim_start_matches(is_blank).is_empty() {
        return Err(unfit(
            "trailing characters remain in input string after datetime format",
        ));
    }
    moment(text, pieces, &fields)
}

fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Returns the number at the start of a text, and its length in bytes with the blanks before it. If
/// another number follows directly, this one must be as long as the field.
fn number(field: Field, text: &str, is_followed: bool) -> Result<(i64, usize)> {
    let (name, _, width) = FIELDS[field as usize];
    let start = text.trim_start_matches(is_blank);
    let blanks = text.len() - start.len();
    let given = match is_followed {
        true => start.get(..width).ok_or_else(|| {
            Stop::Unfit(SqlState::InvalidDatetimeFormat.failed(format!(
                "source string too short for \"{name}\" formatting field"
            )))
        })?,
        false => start,
    };
    let unsigned = given.strip_prefix(['+', '-']).unwrap_or(given);
    let digits = unsigned.bytes().take_while(u8::is_ascii_digit).count();
    let length = given.len() - unsigned.len() + digits;
    if digits == 0 || (is_followed && length < width) {
        let shown: String = start.chars().take(width).collect();
        return Err(Stop::Unfit(
            SqlState::InvalidDatetimeFormat
                .failed(format!("invalid value \"{shown}\" for \"{name}\"")),
        ));
    }
    let value = given[..length].parse::<i32>().map(i64::from);
    let value = value.map_err(|_| {
        Stop::Unfit(SqlState::NumberOutOfRange.failed(format!(
            "value for \"{name}\" in source string is out of range"
        )))
    })?;
    // A fraction may have fewer digits than its unit, as `.5` for 500 milliseconds.
    let missing = match field {
        Field::Millisecond | Field::Microsecond => width.saturating_sub(blanks + length),
        _ => 0,
    };
    let unit = 10_i64.pow(u32::try_from(missing).unwrap_or(0));
    Ok((value * unit, blanks + length))
}

/// Returns the value that the fields of a template describe.
fn moment(text: &str, pieces: &[Piece], fields: &Fields) -> Result<Moment> {
    let has = |wanted: &[Field]| {
        let mut pieces = pieces.iter();
        pieces.any(|piece| matches!(piece, Piece::Field(field) if wanted.contains(field)))
    };
    let has_date = has(&[Field::Year, Field::Month, Field::Day]);
    let has_time = has(&[
        Field::Hour,
        Field::Minute,
        Field::Second,
        Field::Millisecond,
        Field::Microsecond,
    ]);
    let has_zone = has(&[Field::ZoneHour, Field::ZoneMinute]);
    let date = date(text, fields)?;
    let time = time(text, fields)?;
    let zone = zone(text, fields)?;
    match (has_date, has_time, has_zone) {
        (true, true, true) => Ok(Moment::TimestampTz(of_date(date)?.and_time(time), zone)),
        (true, true, false) => Ok(Moment::Timestamp(of_date(date)?.and_time(time))),
        (true, false, false) => Ok(Moment::Date(of_date(date)?)),
        (false, true, true) => Ok(Moment::TimeTz(time, zone)),
        (false, true, false) => Ok(Moment::Time(time)),
        (true, false, true) => Err(unfit("datetime format is zoned but not timed")),
        (false, false, _) => Err(unfit("datetime format is not dated and not timed")),
    }
}

/// Returns the date, or `None` if its year is not supported.
fn date(text: &str, fields: &Fields) -> Result<Option<NaiveDate>> {
    // As in PostgreSQL, the month and day 0 stand for 1.
    let part = |field: Field| match fields.get(field) {
        0 => Some(1),
        part => u32::try_from(part).ok(),
    };
    let year = fields.get(Field::Year);
    let is_supported = (1..=YEAR_MAX).contains(&year);
    // If the year is not supported, check the day in a year with the same leap day.
    let checked = if is_supported {
        year
    } else {
        2000 + year.rem_euclid(400)
    };
    let date = part(Field::Month)
        .zip(part(Field::Day))
        .and_then(|(month, day)| {
            NaiveDate::from_ymd_opt(i32::try_from(checked).unwrap_or(0), month, day)
        });
    match date {
        Some(date) => Ok(is_supported.then_some(date)),
        None => Err(out_of_range(text)),
    }
}

fn of_date(date: Option<NaiveDate>) -> types::Result<NaiveDate> {
    date.ok_or_else(|| {
        SqlState::Unsupported.failed(format!(
            "not supported: years before 1 or after {YEAR_MAX} in a JSON path; compare the texts"
        ))
    })
}

fn out_of_range(text: &str) -> Stop {
    Stop::Unfit(
        SqlState::DatetimeOverflow
            .failed(format!("date/time field value out of range: \"{text}\"")),
    )
}

fn time(text: &str, fields: &Fields) -> Result<NaiveTime> {
    let micros = fields.get(Field::Millisecond) * 1_000 + fields.get(Field::Microsecond);
    let part = |value: i64| u32::try_from(value).unwrap_or(u32::MAX);
    let time = NaiveTime::from_hms_micro_opt(
        part(fields.get(Field::Hour)),
        part(fields.get(Field::Minute)),
        part(fields.get(Field::Second)),
        part(micros),
    );
    time.filter(|_| micros < MICROS_PER_SECOND)
        .ok_or_else(|| out_of_range(text))
}

fn zone(text: &str, fields: &Fields) -> Result<i64> {
    let (hours, minutes) = (fields.get(Field::ZoneHour), fields.get(Field::ZoneMinute));
    if !(0..=ZONE_HOURS_MAX).contains(&hours) || !(0..60).contains(&minutes) {
        return Err(Stop::Unfit(SqlState::InvalidZoneOffset.failed(format!(
            "time zone displacement out of range: \"{text}\""
        ))));
    }
    let seconds = hours * SECONDS_PER_HOUR + minutes * SECONDS_PER_MINUTE;
    Ok(fields.zone_sign * seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str, template: Option<&str>) -> String {
        match Moment::parse(text, template) {
            Ok(moment) => format!("{moment} {}", moment.type_name()),
            Err(Stop::Unfit(error) | Stop::Failed(error)) => error.message,
        }
    }

    #[test]
    fn texts_are_parsed_as_in_postgresql() {
        for (text, expected) in [
            ("2017-03-10", "2017-03-10 date"),
            ("12:34:56.789", "12:34:56.789 time without time zone"),
            ("12:34:56+3", "12:34:56+03:00 time with time zone"),
            (
                "2017-03-10 12:34:56",
                "2017-03-10T12:34:56 timestamp without time zone",
            ),
            (
                "2017-03-10T12:34:56.789-3:10",
                "2017-03-10T12:34:56.789-03:10 timestamp with time zone",
            ),
            ("bogus", "datetime format is not recognized: \"bogus\""),
            (
                "2017-02-29",
                "datetime format is not recognized: \"2017-02-29\"",
            ),
        ] {
            assert_eq!(parsed(text, None), expected, "{text}");
        }
    }

    #[test]
    fn templates_are_strict() {
        for (text, template, expected) in [
            ("10-03-2017", "dd-mm-yyyy", "2017-03-10 date"),
            ("20170310", "YYYYMMDD", "2017-03-10 date"),
            (
                "12:34 -05",
                "HH24:MI TZH",
                "12:34:00-05:00 time with time zone",
            ),
            (
                "10-03-2017 12:34",
                "dd-mm-yyyy",
                "trailing characters remain in input string after datetime format",
            ),
            (
                "12:34",
                "HH24:MI TZH",
                "input string is too short for datetime format",
            ),
            ("12:34", "aaa", "invalid datetime format separator: \"a\""),
            ("aaaa", "HH24", "invalid value \"aa\" for \"HH24\""),
            (
                "10-03-2017t12",
                "dd-mm-yyyy\"T\"HH24",
                "unmatched format character \"T\"",
            ),
            (
                "1 May",
                "DD Month",
                "pattern Month in the template 'DD Month' is not supported",
            ),
        ] {
            assert_eq!(parsed(text, Some(template)), expected, "{text}");
        }
    }

    #[test]
    fn values_without_a_zone_are_in_utc() {
        let moment = |text| Moment::parse(text, None).expect(text);
        let plain = moment("2017-03-10 12:35:00");
        let zoned = moment("2017-03-10 13:35:00+01");
        assert_eq!(plain.compare(&zoned, true), Ok(Some(Ordering::Equal)));
        assert!(plain.compare(&zoned, false).is_err());
        assert_eq!(plain.compare(&moment("12:35:00"), false), Ok(None));
        let (east, west) = (moment("13:35:00+01"), moment("12:35:00+00"));
        assert_eq!(east.compare(&west, false), Ok(Some(Ordering::Less)));
    }
}
