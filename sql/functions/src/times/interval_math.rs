//! Calculations with intervals.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, Timelike};
use types::interval::Interval;
use types::{Error, Result, SqlState, infinity};

use super::dates;
use crate::errors::failed;
use crate::values::interval::field_name;

const MICROS_PER_SECOND: i64 = 1_000_000;
pub const MICROS_PER_DAY: i64 = 86_400 * MICROS_PER_SECOND;
const SECONDS_PER_DAY: f64 = 86_400.0;
const DAYS_PER_MONTH: i32 = 30;
const DAYS_PER_YEAR: f64 = 365.25;
const MONTHS_PER_YEAR: i32 = 12;

/// Returns the error for an interval with a part that is too large.
pub fn out_of_range() -> Error {
    SqlState::DatetimeOverflow.failed("interval out of range")
}

fn unknown(field: &str) -> Error {
    SqlState::InvalidValue.failed(format!("unit \"{field}\" not recognized for type interval"))
}

/// Truncates a number to an integer. Returns an error if it is out of range.
fn whole(number: f64) -> Result<i32> {
    match number.trunc() {
        whole if whole.abs() <= f64::from(i32::MAX) => Ok(whole as i32),
        _ => Err(out_of_range()),
    }
}

/// Rounds a number of microseconds to an integer. Returns an error if it is out of range.
fn whole_micros(micros: f64) -> Result<i64> {
    match micros.is_finite() && micros.abs() < i64::MAX as f64 {
        true => Ok(micros.round_ties_even() as i64),
        false => Err(out_of_range()),
    }
}

/// Returns the sum, or an error if it is out of range.
fn sum(a: i32, b: i32) -> Result<i32> {
    a.checked_add(b).ok_or_else(out_of_range)
}

/// Implements `make_interval`. The arguments are years, months, weeks, days, hours, minutes and
/// seconds.
pub fn make(parts: [f64; 7]) -> Result<Interval> {
    let [years, months, weeks, days, hours, minutes, seconds] = parts;
    let seconds = (hours * 60.0 + minutes) * 60.0 + seconds;
    Ok(Interval {
        months: whole(years * 12.0 + months)?,
        days: whole(weeks * 7.0 + days)?,
        micros: whole_micros(seconds * MICROS_PER_SECOND as f64)?,
    })
}

/// Multiplies or divides each part. Fractions of a month become days, and fractions of a day become
/// a time.
pub fn scaled(of: Interval, scale: impl Fn(f64) -> f64) -> Result<Interval> {
    let rounded = |seconds: f64| (seconds * 1e6).round_ties_even() / 1e6;
    let (all_months, all_days) = (scale(f64::from(of.months)), scale(f64::from(of.days)));
    let (months, mut days) = (whole(all_months)?, whole(all_days)?);
    let more_days = rounded((all_months - f64::from(months)) * f64::from(DAYS_PER_MONTH));
    let day_part = all_days - f64::from(days) + more_days - more_days.trunc();
    let mut seconds = rounded(day_part * SECONDS_PER_DAY);
    if seconds.abs() >= SECONDS_PER_DAY {
        let more = (seconds / SECONDS_PER_DAY).trunc();
        days = sum(days, whole(more)?)?;
        seconds -= more * SECONDS_PER_DAY;
    }
    let days = sum(days, whole(more_days)?)?;
    let micros = scale(of.micros as f64) + seconds * MICROS_PER_SECOND as f64;
    Ok(Interval {
        months,
        days,
        micros: whole_micros(micros)?,
    })
}

/// Gives `smaller` the same sign as `larger`, by converting one larger unit to `length` smaller
/// ones. Returns the new value of `smaller`.
fn same_sign(larger: &mut i32, smaller: i64, length: i64) -> i64 {
    if *larger > 0 && smaller < 0 {
        *larger -= 1;
        return smaller + length;
    }
    if *larger < 0 && smaller > 0 {
        *larger += 1;
        return smaller - length;
    }
    smaller
}

/// Converts each 30 days to a month.
pub fn with_months(mut of: Interval) -> Result<Interval> {
    of.months = sum(of.months, of.days / DAYS_PER_MONTH)?;
    let days = i64::from(of.days % DAYS_PER_MONTH);
    let days = same_sign(&mut of.months, days, i64::from(DAYS_PER_MONTH));
    of.days = i32::try_from(days).unwrap_or(0);
    Ok(of)
}

/// Returns how many full days of 24 hours the time contains.
fn whole_days(of: Interval) -> i32 {
    i32::try_from(of.micros / MICROS_PER_DAY).unwrap_or(0)
}

/// Converts each 24 hours to a day.
pub fn with_days(mut of: Interval) -> Result<Interval> {
    of.days = sum(of.days, whole_days(of))?;
    of.micros = same_sign(&mut of.days, of.micros % MICROS_PER_DAY, MICROS_PER_DAY);
    Ok(of)
}

/// Converts hours to days and days to months, and gives all parts the same sign.
pub fn justified(mut of: Interval) -> Result<Interval> {
    if i64::from(of.days.signum()) == of.micros.signum() {
        // Convert days to months first, so that adding the days in `micros` cannot overflow.
        of.months = sum(of.months, of.days / DAYS_PER_MONTH)?;
        of.days %= DAYS_PER_MONTH;
    }
    of.days = sum(of.days, whole_days(of))?;
    of.micros %= MICROS_PER_DAY;
    of.months = sum(of.months, of.days / DAYS_PER_MONTH)?;
    of.days %= DAYS_PER_MONTH;
    let rest = i64::from(of.days) * MICROS_PER_DAY + of.micros;
    if of.months > 0 && rest < 0 {
        of.months -= 1;
        of.days += DAYS_PER_MONTH;
    } else if of.months < 0 && rest > 0 {
        of.months += 1;
        of.days -= DAYS_PER_MONTH;
    }
    of.micros = same_sign(&mut of.days, of.micros, MICROS_PER_DAY);
    Ok(of)
}

/// Implements `date_part`.
pub fn part(of: Interval, field: &str) -> Result<f64> {
    let (years, months) = (of.months / MONTHS_PER_YEAR, of.months % MONTHS_PER_YEAR);
    let seconds = of.micros / MICROS_PER_SECOND;
    let in_minute = (of.micros % (60 * MICROS_PER_SECOND)) as f64;
    Ok(match field_name(field).as_str() {
        "microseconds" => in_minute,
        "milliseconds" => in_minute / 1e3,
        "second" => in_minute / 1e6,
        "minute" => (seconds / 60 % 60) as f64,
        "hour" => (seconds / 3_600) as f64,
        "day" => f64::from(of.days),
        "month" => f64::from(months),
        "quarter" => f64::from(months / 3 + 1),
        "year" => f64::from(years),
        "decade" => f64::from(years / 10),
        "century" => f64::from(years / 100),
        "millennium" => f64::from(years / 1_000),
        "epoch" => {
            let days = f64::from(years) * DAYS_PER_YEAR
                + f64::from(months * DAYS_PER_MONTH)
                + f64::from(of.days);
            days * SECONDS_PER_DAY + of.micros as f64 / 1e6
        }
        _ => return Err(unknown(field)),
    })
}

/// Implements `date_trunc`.
pub fn truncated(of: Interval, field: &str) -> Result<Interval> {
    let months = |unit: i32| Interval {
        months: of.months / unit * unit,
        ..Interval::default()
    };
    let micros = |unit: i64| Interval {
        micros: of.micros / unit * unit,
        ..of
    };
    Ok(match field_name(field).as_str() {
        "microseconds" => of,
        "milliseconds" => micros(1_000),
        "second" => micros(MICROS_PER_SECOND),
        "minute" => micros(60 * MICROS_PER_SECOND),
        "hour" => micros(3_600 * MICROS_PER_SECOND),
        "day" => Interval { micros: 0, ..of },
        "month" => months(1),
        "quarter" => months(3),
        "year" => months(MONTHS_PER_YEAR),
        "decade" => months(10 * MONTHS_PER_YEAR),
        "century" => months(100 * MONTHS_PER_YEAR),
        "millennium" => months(1_000 * MONTHS_PER_YEAR),
        _ => return Err(unknown(field)),
    })
}

/// Returns the time between two instants as calendar months, days and hours. The instants are in
/// microseconds since 1970. If one of them is infinite, this is an error, while PostgreSQL 15
/// returns meaningless numbers.
pub fn age(later: i64, earlier: i64) -> Result<Interval> {
    if infinity::of_time(later)
        .or(infinity::of_time(earlier))
        .is_some()
    {
        return Err(failed("cannot subtract infinite timestamps"));
    }
    if later < earlier {
        let Interval {
            months,
            days,
            micros,
        } = age(earlier, later)?;
        return Ok(Interval {
            months: -months,
            days: -days,
            micros: -micros,
        });
    }
    let at = |micros| DateTime::from_timestamp_micros(micros).ok_or_else(dates::out_of_range);
    let (later, earlier) = (at(later)?.naive_utc(), at(earlier)?.naive_utc());
    let of_day = |at: NaiveDateTime| {
        i64::from(at.num_seconds_from_midnight()) * MICROS_PER_SECOND
            + i64::from(at.nanosecond() / 1_000)
    };
    let mut micros = of_day(later) - of_day(earlier);
    let mut days = i64::from(later.day()) - i64::from(earlier.day());
    let mut months = (later.year() - earlier.year()) * MONTHS_PER_YEAR
        + i32::try_from(later.month0()).unwrap_or(0)
        - i32::try_from(earlier.month0()).unwrap_or(0);
    if micros < 0 {
        micros += MICROS_PER_DAY;
        days -= 1;
    }
    if days < 0 {
        // Convert one month to days. It has as many days as the month of the earlier date.
        let first = NaiveDate::from_ymd_opt(earlier.year(), earlier.month(), 1);
        let next = first.and_then(|first| first.checked_add_months(chrono::Months::new(1)));
        let length = first
            .zip(next)
            .map(|(first, next)| (next - first).num_days());
        days += length.ok_or_else(dates::out_of_range)?;
        months -= 1;
    }
    Ok(Interval {
        months,
        days: i32::try_from(days).unwrap_or(0),
        micros,
    })
}
