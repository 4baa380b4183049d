//! Determines which field of a text is the day, the month, the year and the time. The rules are
//! those of PostgreSQL: a name is a month, and a number with more than two digits is a year. Of the
//! remaining numbers, the month comes first.

use chrono::{DateTime, Datelike, NaiveDate, TimeDelta};
use types::ids::WallTimeUs;

use super::fields::{self, Field, Form};
use super::invalid::Invalid;
use super::units::{MICROS_PER_DAY, MICROS_PER_SECOND};
use super::words::{self, Word};
use super::zones::{self, UTC, Zone};
use crate::time_zone;

type Result<T> = std::result::Result<T, Invalid>;

const MICROS_PER_HOUR: i64 = 3_600_000_000;
const MICROS_PER_MINUTE: i64 = 60_000_000;
/// Add this to a Julian day to get the number of the day in the calendar, where 0001-01-01 has the
/// number 1.
const DAYS_FROM_JULIAN: i64 = -1_721_425;

/// The parts of a date and time that a text contains.
#[derive(Debug, Default)]
pub struct Parts {
    /// The time zone.
    pub zone: Option<Zone>,
    year: Option<i32>,
    month: Option<u32>,
    /// The day of the month, or of the year if `is_day_of_year` is true.
    day: Option<u32>,
    clock: Option<Clock>,
    is_pm: Option<bool>,
    is_bc: Option<bool>,
    is_day_of_year: bool,
    /// True if the text contains the name of the month.
    has_month_name: bool,
    /// True if the zone is an abbreviation such as `PST`.
    has_abbreviation: bool,
    /// True if the year has one or two digits.
    has_short_year: bool,
    /// True if the year comes from a Julian day or from a word such as `today`. It needs no
    /// correction, and 1 BC is the year 0.
    has_exact_year: bool,
    /// The meaning of the next field, if a letter such as the `T` before a time determines it.
    next: Option<Word>,
    /// True if the text is a TIME, in which numbers do not belong to a date.
    is_time: bool,
    /// The time to which a text such as `today` refers.
    now: Option<WallTimeUs>,
    is_relative: bool,
}

/// A time of day before AM or PM is applied.
#[derive(Clone, Copy, Debug, Default)]
struct Clock {
    hour: i64,
    /// Microseconds since the start of the hour.
    micros: i64,
}

impl Parts {
    /// Finds the parts of a date, with or without a time.
    pub fn of_date(text: &str, now: Option<WallTimeUs>) -> Result<Parts> {
        let fields = fields::split(text).ok_or(Invalid::Syntax)?;
        let parts = Parts {
            now,
            ..Parts::default()
        };
        parts.with(&fields)
    }

    /// Finds the parts of a time. A date can come first.
    pub fn of_time(text: &str, now: Option<WallTimeUs>) -> Result<Parts> {
        let fields = fields::split(text).ok_or(Invalid::Syntax)?;
        let mut parts = Parts {
            now,
            is_time: true,
            ..Parts::default()
        };
        let mut fields = fields.as_slice();
        if let [date, time, ..] = fields
            && date.form == Form::Joined
            && (time.form == Form::Clock || fields.last().map(|last| last.form) == Some(date.form))
        {
            parts.add_date(date.text)?;
            fields = &fields[1..];
        }
        let parts = parts.with(fields)?;
        let has_date = parts.has_date();
        if has_date {
            parts.date()?;
        }
        // The offset of a named zone depends on the date.
        let is_complete =
            has_date || parts.has_abbreviation || !matches!(parts.zone, Some(Zone::Named(_)));
        match parts.clock.is_some() && is_complete {
            true => Ok(parts),
            false => Err(Invalid::Syntax),
        }
    }

    /// Returns the date.
    pub fn date(&self) -> Result<NaiveDate> {
        let fits =
            |part: Option<u32>, last: u32| part.is_none_or(|part| (1..=last).contains(&part));
        let is_valid = self.is_day_of_year || (fits(self.month, 12) && fits(self.day, 31));
        if !is_valid {
            return Err(Invalid::Field);
        }
        let (Some(year), Some(month), Some(day)) = (self.year, self.month, self.day) else {
            return Err(Invalid::Syntax);
        };
        let year = match (self.is_bc == Some(true), year) {
            _ if self.has_exact_year => year,
            (true, 1..) => 1 - year,
            (false, 0..70) if self.has_short_year => year + 2_000,
            (false, 70..100) if self.has_short_year => year + 1_900,
            (false, 1..) => year,
            _ => return Err(Invalid::Field),
        };
        let date = if self.is_day_of_year {
            let first = NaiveDate::from_ymd_opt(year, 1, 1);
            first.and_then(|first| first.checked_add_signed(TimeDelta::days(i64::from(day) - 1)))
        } else {
            // Chrono does not support all years of PostgreSQL. The calendar repeats every 400
            // years, so check the day in an earlier year.
            let is_valid = NaiveDate::from_ymd_opt(year.rem_euclid(400), month, day).is_some();
            if !is_valid {
                return Err(Invalid::Field);
            }
            NaiveDate::from_ymd_opt(year, month, day)
        };
        if year > NaiveDate::MAX.year() {
            return Err(Invalid::Year(year));
        }
        date.ok_or(Invalid::Range)
    }

    /// Returns the time in microseconds since midnight. It can be 24:00. Without a time, it is 0.
    pub fn time(&self) -> Result<i64> {
        let Clock { hour, micros } = self.clock.unwrap_or_default();
        let hour = match (self.is_pm, hour) {
            (None, _) | (Some(false), 0..12) | (Some(true), 12) => hour,
            (Some(true), 0..12) => hour + 12,
            (Some(false), 12) => 0,
            _ => return Err(Invalid::Field),
        };
        match hour * MICROS_PER_HOUR + micros {
            micros @ 0..=MICROS_PER_DAY => Ok(micros),
            _ => Err(Invalid::Field),
        }
    }

    /// Returns true if the text contains a whole date.
    pub fn has_date(&self) -> bool {
        self.year.is_some() && self.month.is_some() && self.day.is_some()
    }

    fn with(mut self, fields: &[Field<'_>]) -> Result<Parts> {
        for field in fields {
            self.add(*field)?;
        }
        match (self.next, self.is_relative && self.now.is_none()) {
            (None, false) => Ok(self),
            (None, true) => Err(Invalid::Relative),
            _ => Err(Invalid::Syntax),
        }
    }

    // ---- Fields --------------------------------------------------------------------------------

    fn add(&mut self, Field { form, text }: Field<'_>) -> Result<()> {
        if let Some(next) = self.next.take() {
            return match (next, form) {
                (Word::JulianDayFollows, Form::Number) => self.add_julian_day(text),
                (Word::JulianDayFollows, Form::Joined) => {
                    // The zone stands next to the day, as in `J2460493-08`.
                    let (day, zone) = split_offset(text)?;
                    set(&mut self.zone, zone)?;
                    set(&mut self.clock, Clock::default())?;
                    self.add_julian_day(day)
                }
                (Word::TimeFollows, Form::Number) => self.add_digits(text),
                (Word::TimeFollows, Form::Joined) => self.add_time_with_offset(text),
                (Word::TimeFollows, Form::Clock) => self.add_clock(text),
                _ => Err(Invalid::Syntax),
            };
        }
        let has_day = self.month.is_some() && self.day.is_some();
        match form {
            Form::Clock => self.add_clock(text),
            Form::Offset => set(&mut self.zone, zones::offset(text)?),
            Form::Word => self.add_word(text),
            Form::Number if self.is_time => self.add_digits(text),
            Form::Number => self.add_number(text),
            Form::Joined if !self.is_time && !has_day => self.add_date(text),
            Form::Joined if text.starts_with(|first: char| first.is_ascii_digit()) => {
                self.add_time_with_offset(text)
            }
            Form::Joined => {
                let zone = zones::named(text);
                let zone = zone.ok_or_else(|| Invalid::Zone(text.to_ascii_lowercase()))?;
                set(&mut self.zone, zone)
            }
        }
    }

    fn add_word(&mut self, text: &str) -> Result<()> {
        if let Some(zone) = zones::abbreviation(text) {
            self.has_abbreviation = true;
            return set(&mut self.zone, zone);
        }
        let Some(word) = words::find(text) else {
            let zone = zones::named(text).ok_or(Invalid::Syntax)?;
            return set(&mut self.zone, zone);
        };
        match word {
            Word::Am => set(&mut self.is_pm, false),
            Word::Pm => set(&mut self.is_pm, true),
            Word::Ad => set(&mut self.is_bc, false),
            Word::Bc => set(&mut self.is_bc, true),
            Word::Midnight => {
                set(&mut self.clock, Clock::default())?;
                set(&mut self.zone, UTC)
            }
            Word::Now => {
                let now = self.local_now()?;
                if !self.is_time {
                    self.add_day(0)?;
                    let offset = (now - self.now.unwrap_or(0)) / MICROS_PER_SECOND;
                    let offset = i32::try_from(offset).map_err(|_| Invalid::Range)?;
                    set(&mut self.zone, Zone::Offset(offset))?;
                }
                self.is_relative = true;
                let micros = now.rem_euclid(MICROS_PER_DAY);
                set(&mut self.clock, Clock { hour: 0, micros })
            }
            Word::TimeFollows if self.is_time || self.has_date() => {
                self.next = Some(word);
                Ok(())
            }
            _ if self.is_time => Err(Invalid::Syntax),
            Word::Month(month) => self.add_month(month),
            Word::Filler => Ok(()),
            Word::JulianDayFollows => {
                self.next = Some(word);
                Ok(())
            }
            Word::Day(days) => self.add_day(days),
            Word::TimeFollows | Word::Unit => Err(Invalid::Syntax),
        }
    }

    /// Adds the name of a month. A number before it was the day, as in `8 January`.
    fn add_month(&mut self, month: u32) -> Result<()> {
        if !self.has_month_name && self.day.is_none() {
            self.day = self.month.take_if(|day| matches!(*day, 1..=31));
        }
        self.has_month_name = true;
        set(&mut self.month, month)
    }

    /// Returns the time of the statement in the time zone of the session, in microseconds since
    /// 1970.
    fn local_now(&self) -> Result<i64> {
        let local = time_zone::current().local_of(self.now.unwrap_or(0));
        local.ok_or(Invalid::Range)
    }

    /// Adds a date relative to today, such as `tomorrow`.
    fn add_day(&mut self, days: i64) -> Result<()> {
        self.is_relative = true;
        let today = DateTime::from_timestamp_micros(self.local_now()?);
        let days = TimeDelta::days(days);
        self.add_exact_date(today.and_then(|today| today.date_naive().checked_add_signed(days)))
    }

    /// Adds a number of days since the start of the Julian calendar. Its fraction is the time.
    fn add_julian_day(&mut self, text: &str) -> Result<()> {
        let (day, fraction) = split_fraction(text);
        let day = i64::from(number(day)?) + DAYS_FROM_JULIAN;
        let date = i32::try_from(day).ok();
        self.add_exact_date(date.and_then(NaiveDate::from_num_days_from_ce_opt))?;
        if fraction.is_empty() {
            return Ok(());
        }
        let micros = (part_of_unit(fraction)? * MICROS_PER_DAY as f64) as i64;
        set(&mut self.clock, Clock { hour: 0, micros })
    }

    fn add_exact_date(&mut self, date: Option<NaiveDate>) -> Result<()> {
        let date = date.ok_or(Invalid::Range)?;
        set(&mut self.year, date.year())?;
        set(&mut self.month, date.month())?;
        set(&mut self.day, date.day())?;
        self.has_exact_year = true;
        Ok(())
    }

    /// Adds a date such as `1/8/1999`, `8-Jan-1999` or `1999.008`.
    fn add_date(&mut self, text: &str) -> Result<()> {
        self.has_month_name = false;
        let parts: Vec<&str> = text.split(|c: char| !c.is_ascii_alphanumeric()).collect();
        let is_word = |part: &&&str| part.starts_with(|first: char| first.is_ascii_alphabetic());
        for name in parts.iter().filter(is_word) {
            set(&mut self.month, words::month(name).ok_or(Invalid::Syntax)?)?;
            self.has_month_name = true;
        }
        for digits in parts.iter().filter(|part| !is_word(part)) {
            if self.has_date() {
                return Err(Invalid::Syntax);
            }
            self.add_part_of_date(digits)?;
        }
        match self.has_date() {
            true => Ok(()),
            false => Err(Invalid::Syntax),
        }
    }

    /// Adds a number that stands alone.
    fn add_number(&mut self, text: &str) -> Result<()> {
        let is_first = self.year.is_none() && self.month.is_none() && self.day.is_none();
        let (whole, fraction) = split_fraction(text);
        let is_compact = match fraction.is_empty() {
            true => whole.len() >= 6 && (is_first || self.clock.is_none()),
            false if is_first => return self.add_date(text),
            false => whole.len() > 2,
        };
        match is_compact || self.has_date() {
            true => self.add_digits(text),
            false => self.add_part_of_date(text),
        }
    }

    /// Adds a day, a month or a year. The parts before it determine which one it is.
    fn add_part_of_date(&mut self, text: &str) -> Result<()> {
        let value = number(text)?;
        let is_long = text.len() > 2;
        match (self.year, self.month, self.day) {
            (Some(_), None, _) if text.len() == 3 && matches!(value, 1..=366) => {
                self.is_day_of_year = true;
                self.month = Some(1);
                self.day = Some(value);
            }
            (Some(_), None, _) => self.month = Some(value),
            (Some(_), Some(_), _) => self.day = Some(value),
            (None, None, _) if !is_long => self.month = Some(value),
            // After the name of a month, a long number is the year.
            (None, Some(_), None) if !(is_long && self.has_month_name) => self.day = Some(value),
            (None, ..) => self.set_year(value, is_long)?,
        }
        Ok(())
    }

    fn set_year(&mut self, year: u32, is_long: bool) -> Result<()> {
        self.year = Some(i32::try_from(year).map_err(|_| Invalid::Field)?);
        self.has_short_year = !is_long;
        Ok(())
    }

    /// Adds a date such as `19990108` or `990108`, or a time such as `040506.789` or `0405`.
    fn add_digits(&mut self, text: &str) -> Result<()> {
        let (digits, fraction) = split_fraction(text);
        if !self.is_time && !self.has_date() && fraction.is_empty() && digits.len() >= 6 {
            let (rest, day) = digits.split_at(digits.len() - 2);
            let (year, month) = rest.split_at(rest.len() - 2);
            set(&mut self.day, number(day)?)?;
            set(&mut self.month, number(month)?)?;
            return match self.year {
                None => self.set_year(number(year)?, year.len() > 2),
                Some(_) => Err(Invalid::Syntax),
            };
        }
        match digits.len() {
            6 => self.set_clock(&digits[..2], &digits[2..4], &digits[4..], fraction),
            4 => self.set_clock(&digits[..2], &digits[2..], "0", fraction),
            _ => Err(Invalid::Syntax),
        }
    }

    /// Adds a time such as `040506-08`.
    fn add_time_with_offset(&mut self, text: &str) -> Result<()> {
        let (time, zone) = split_offset(text)?;
        set(&mut self.zone, zone)?;
        self.add_digits(time)
    }

    /// Adds a time such as `10:15`, `10:15:30.5` or `15:30.5`, which has no hours.
    fn add_clock(&mut self, text: &str) -> Result<()> {
        let (numbers, fraction) = split_fraction(text);
        let numbers: Vec<&str> = numbers.split(':').collect();
        match numbers.as_slice() {
            [minute, second] if !fraction.is_empty() => {
                self.set_clock("0", minute, second, fraction)
            }
            [hour, minute] => self.set_clock(hour, minute, "0", ""),
            [hour, minute, second] => self.set_clock(hour, minute, second, fraction),
            _ => Err(Invalid::Syntax),
        }
    }

    fn set_clock(&mut self, hour: &str, minute: &str, second: &str, fraction: &str) -> Result<()> {
        let (hour, minute, second) = (number(hour)?, number(minute)?, number(second)?);
        // The second 60 belongs to the next minute, and the hour 24 to the next day.
        if hour > 24 || minute >= 60 || second > 60 {
            return Err(Invalid::Field);
        }
        let micros = (part_of_unit(fraction)? * MICROS_PER_SECOND as f64).round_ties_even() as i64;
        let clock = Clock {
            hour: i64::from(hour),
            micros: i64::from(minute) * MICROS_PER_MINUTE
                + i64::from(second) * MICROS_PER_SECOND
                + micros,
        };
        set(&mut self.clock, clock)
    }
}

/// Sets a part. Returns an error if the text has named it before.
fn set<T>(part: &mut Option<T>, value: T) -> Result<()> {
    match part.replace(value) {
        None => Ok(()),
        Some(_) => Err(Invalid::Syntax),
    }
}

fn number(text: &str) -> Result<u32> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match is_number {
        true => text.parse().map_err(|_| Invalid::Field),
        false => Err(Invalid::Syntax),
    }
}

/// Splits a number into the digits before the point, and the point with the digits after it.
fn split_fraction(text: &str) -> (&str, &str) {
    text.split_at(text.find('.').unwrap_or(text.len()))
}

/// Parses the fraction of a number, such as `.5`. An empty one is 0.
fn part_of_unit(fraction: &str) -> Result<f64> {
    match fraction {
        "" | "." => Ok(0.0),
        _ => fraction.parse().map_err(|_| Invalid::Syntax),
    }
}

/// Splits `040506-08` into the digits and the zone.
fn split_offset(text: &str) -> Result<(&str, Zone)> {
    let at = text.find('-').ok_or(Invalid::Syntax)?;
    let (digits, offset) = text.split_at(at);
    Ok((digits, zones::offset(offset)?))
}
