//! Creates a date and a time from the fields that were read with a template.

use chrono::{Datelike, NaiveDate, NaiveTime, TimeDelta};
use types::{Error, Result, SqlState};

use crate::errors::failed;
use crate::time_zone;

const MICROS_PER_SECOND: i64 = 1_000_000;
/// Add this to a Julian day to get the number that `chrono` gives to the day, where 0001-01-01 is
/// day 1.
const DAYS_FROM_JULIAN: i64 = -1_721_425;
/// The first date of PostgreSQL's calendar, 4714-11-24 BC, in days since 1970.
const FIRST_DAY: i64 = -2_440_588;
/// The largest offset from UTC, in hours.
const OFFSET_HOURS_MAX: i64 = 15;

/// The fields that a text contains. As in PostgreSQL, 0 means that it does not contain the field.
#[derive(Debug, Default)]
pub struct Fields {
    pub hour: i64,
    /// True if the hour is one of `HH12`, or if AM or PM follows.
    pub is_12_hours: bool,
    /// 1 for PM.
    pub pm: i64,
    pub minute: i64,
    pub second: i64,
    pub second_of_day: i64,
    pub millis: i64,
    pub micros: i64,
    /// The number of decimal places to which the second is rounded.
    pub fraction_digits: u64,
    pub year: i64,
    /// True if the template has one or two digits for the year.
    pub has_short_year: bool,
    pub century: i64,
    /// 1 for BC.
    pub bc: i64,
    pub month: i64,
    pub day: i64,
    pub day_of_year: i64,
    /// The day of the week. Sunday is 1.
    pub weekday: i64,
    pub week: i64,
    pub week_of_month: i64,
    pub julian_day: i64,
    /// True if the template has parts of an ISO 8601 week date, false if it has parts of a
    /// Gregorian date. `None` if it has neither.
    pub is_iso: Option<bool>,
    /// 1 or -1 if the text contains an offset from UTC.
    pub zone_sign: i64,
    pub zone_hours: i64,
    pub zone_minutes: i64,
}

/// A date before its parts have been checked. `None` means that the text does not contain the part.
#[derive(Default)]
struct Parts {
    year: Option<i64>,
    month: Option<i64>,
    day: Option<i64>,
}

impl Parts {
    fn of(date: Option<NaiveDate>) -> Option<Parts> {
        date.map(|date| Parts {
            year: Some(date.year().into()),
            month: Some(date.month().into()),
            day: Some(date.day().into()),
        })
    }
}

impl Fields {
    /// Returns the date, in days since 1970. `text` is for errors.
    pub fn date(&self, text: &str) -> Result<i32> {
        // The time and the time zone do not change the date, but must be valid.
        self.time(text)?;
        self.offset(text)?;
        let days = (self.calendar_date(text)? - NaiveDate::default()).num_days();
        let days = i32::try_from(days).ok().filter(|_| days >= FIRST_DAY);
        days.ok_or_else(|| {
            SqlState::DatetimeOverflow.failed(format!("date out of range: \"{text}\""))
        })
    }

    /// Returns the time in microseconds since 1970. Without an offset, the text is in the time zone
    /// of the session.
    pub fn instant(&self, text: &str) -> Result<i64> {
        let midnight = self.calendar_date(text)?.and_time(NaiveTime::MIN);
        let since_midnight = self.time(text)? - self.offset(text)? * MICROS_PER_SECOND;
        let instant = midnight.checked_add_signed(TimeDelta::microseconds(since_midnight));
        let micros = instant.map(|instant| instant.and_utc().timestamp_micros());
        let micros = micros.and_then(|micros| match self.zone_sign {
            0 => time_zone::current().instant_of(micros),
            _ => Some(micros),
        });
        let micros = micros.filter(|micros| *micros >= FIRST_DAY * 86_400 * MICROS_PER_SECOND);
        micros.ok_or_else(|| SqlState::DatetimeOverflow.failed("timestamp out of range"))
    }

    /// Returns the offset from UTC in seconds.
    fn offset(&self, text: &str) -> Result<i64> {
        let (hours, minutes) = (self.zone_hours, self.zone_minutes);
        if self.zone_sign == 0 {
            return Ok(0);
        }
        match (0..=OFFSET_HOURS_MAX).contains(&hours) && (0..60).contains(&minutes) {
            true => Ok(self.zone_sign * (hours * 60 + minutes) * 60),
            false => Err(SqlState::InvalidZoneOffset
                .failed(format!("time zone displacement out of range: \"{text}\""))),
        }
    }

    /// Returns the time of day in microseconds.
    fn time(&self, text: &str) -> Result<i64> {
        let of_day = self.second_of_day;
        let or = |part: i64, other: i64| if part == 0 { other } else { part };
        let mut hour = or(self.hour, of_day / 3_600);
        let minute = or(self.minute, of_day / 60 % 60);
        let second = or(self.second, of_day % 60);
        if self.is_12_hours {
            if !(1..=12).contains(&hour) {
                return Err(SqlState::InvalidDatetimeFormat
                    .failed(format!("hour \"{hour}\" is invalid for the 12-hour clock")));
            }
            hour = hour % 12 + 12 * self.pm;
        }
        let micros = self.millis * 1_000 + self.micros;
        let is_valid = (0..24).contains(&hour)
            && (0..60).contains(&minute)
            && (0..60).contains(&second)
            && (0..MICROS_PER_SECOND).contains(&micros);
        match is_valid {
            true => Ok(((hour * 60 + minute) * 60 + second) * MICROS_PER_SECOND + micros),
            false => Err(out_of_range(text)),
        }
    }

    /// Returns the year, where 1 BC is the year 0. Returns 0 if the text contains no year.
    fn calendar_year(&self) -> i64 {
        let sign = if self.bc == 0 { 1 } else { -1 };
        if self.century == 0 || (self.year != 0 && !self.has_short_year) {
            let year = sign * self.year;
            return if year < 0 { year + 1 } else { year };
        }
        let century = sign * self.century;
        match (self.year, self.year % 100, century) {
            // The first year of the century.
            (0, _, 0..) => (century - 1) * 100 + 1,
            (0, ..) => century * 100 + 1,
            (_, 0, 0..) => century * 100,
            (_, 0, _) => century * 100 + 1,
            (_, year, 0..) => (century - 1) * 100 + year,
            (_, year, _) => (century + 1) * 100 - year + 1,
        }
    }

    fn calendar_date(&self, text: &str) -> Result<NaiveDate> {
        let error = || out_of_range(text);
        let parts = self.parts(text)?;
        let (year, month, day) = (
            parts.year.unwrap_or(0),
            parts.month.unwrap_or(1),
            parts.day.unwrap_or(1),
        );
        let length = length_of_month(year, month).ok_or_else(error)?;
        // PostgreSQL checks the length of the month only if the text contains the whole date.
        let is_complete = parts.year.is_some() && parts.month.is_some() && parts.day.is_some();
        let last = if is_complete { length } else { 31 };
        if !(1..=last).contains(&day) {
            return Err(error());
        }
        let year = i32::try_from(year).ok();
        let first = year.zip(u32::try_from(month).ok());
        let first = first.and_then(|(year, month)| NaiveDate::from_ymd_opt(year, month, 1));
        let date = first.and_then(|first| first.checked_add_signed(TimeDelta::days(day - 1)));
        date.ok_or_else(error)
    }

    /// Finds the year, month and day. Later fields replace earlier ones, as in PostgreSQL.
    fn parts(&self, text: &str) -> Result<Parts> {
        let error = || out_of_range(text);
        let year = self.calendar_year();
        let has_year = self.year != 0 || self.century != 0;
        let mut parts = Parts {
            year: has_year.then_some(year),
            ..Parts::default()
        };
        if self.julian_day != 0 {
            let date = date_of(self.julian_day + DAYS_FROM_JULIAN);
            parts = Parts::of(date).ok_or_else(error)?;
        }
        let is_iso = self.is_iso == Some(true);
        let mut day_of_year = self.day_of_year;
        if self.week != 0 && is_iso {
            let since_monday = match self.weekday {
                0 => 0,
                2.. => self.weekday - 2,
                _ => 6,
            };
            let first = first_monday(parts.year.unwrap_or(0)).ok_or_else(error)?;
            let date = date_of(first + (self.week - 1) * 7 + since_monday);
            parts = Parts::of(date).ok_or_else(error)?;
        } else if self.week != 0 {
            day_of_year = (self.week - 1) * 7 + 1;
        }
        if self.week_of_month != 0 {
            parts.day = Some((self.week_of_month - 1) * 7 + 1);
        } else if self.day != 0 {
            parts.day = Some(self.day);
        }
        if self.month != 0 {
            parts.month = Some(self.month);
        }
        let (month, day) = (parts.month.unwrap_or(1), parts.day.unwrap_or(1));
        if day_of_year == 0 || (month > 1 && day > 1) {
            return Ok(parts);
        }
        let year = parts.year.unwrap_or(0);
        if year == 0 && self.bc == 0 {
            return Err(failed(
                "cannot calculate day of year without year information",
            ));
        }
        if is_iso {
            let first = first_monday(year).ok_or_else(error)?;
            return Parts::of(date_of(first + day_of_year - 1)).ok_or_else(error);
        }
        let (of_year_month, of_year_day) = in_month(year, day_of_year);
        parts.month = Some(if month <= 1 { of_year_month } else { month });
        parts.day = Some(if day <= 1 { of_year_day } else { day });
        Ok(parts)
    }
}

fn out_of_range(text: &str) -> Error {
    SqlState::DatetimeOverflow.failed(format!("date/time field value out of range: \"{text}\""))
}

/// Returns the date with this number, where 0001-01-01 has the number 1.
fn date_of(days: i64) -> Option<NaiveDate> {
    NaiveDate::from_num_days_from_ce_opt(i32::try_from(days).ok()?)
}

/// Returns the Monday of the first week of a year of ISO 8601. It is the week with 4 January.
fn first_monday(year: i64) -> Option<i64> {
    let fourth = NaiveDate::from_ymd_opt(i32::try_from(year).ok()?, 1, 4)?;
    let since_monday = i64::from(fourth.weekday().num_days_from_monday());
    Some(i64::from(fourth.num_days_from_ce()) - since_monday)
}

/// Returns the number of days of a month. Returns `None` if there is no such month.
fn length_of_month(year: i64, month: i64) -> Option<i64> {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    Some(match month {
        1 | 3 | 5 | 7 | 8 | 10 | 12 => 31,
        4 | 6 | 9 | 11 => 30,
        2 if is_leap => 29,
        2 => 28,
        _ => return None,
    })
}

/// Converts a day of the year to a month and a day of this month. The month is 13 if the year has
/// fewer days.
fn in_month(year: i64, mut day: i64) -> (i64, i64) {
    let mut month = 1;
    while let Some(length) = length_of_month(year, month).filter(|length| day > *length) {
        day -= length;
        month += 1;
    }
    (month, day)
}
