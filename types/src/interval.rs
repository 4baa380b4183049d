//! Intervals, such as `1 mon 3 days 04:05:06`.

use std::fmt;

const MONTHS_PER_YEAR: i32 = 12;
const DAYS_PER_MONTH: i128 = 30;
const MICROS_PER_DAY: i128 = 86_400 * 1_000_000;
const MICROS_PER_SECOND: u64 = 1_000_000;
const MICROS_PER_MINUTE: i64 = 60 * 1_000_000;

/// A format for the text of intervals, as the setting `intervalstyle` names it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IntervalStyle {
    /// `1 year -3 days +04:05:06.7`
    #[default]
    Postgres,
    /// `@ 1 year -3 days 4 hours 5 mins 6.7 secs`
    PostgresVerbose,
    /// `P1Y-3DT4H5M6.7S`
    Iso8601,
}

/// An interval. Its months, days and time are separate, because not all months and days have the
/// same length. `PartialEq` compares these parts, so one month differs from 30 days. SQL compares
/// [`Interval::length`] instead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Interval {
    /// Number of months.
    pub months: i32,
    /// Number of days.
    pub days: i32,
    /// The time, in microseconds. It can be longer than a day.
    pub micros: i64,
}

impl Interval {
    /// Returns the length in microseconds, by which intervals are compared and sorted. As in
    /// PostgreSQL, a month counts as 30 days, and a day as 24 hours.
    pub fn length(self) -> i128 {
        let days = i128::from(self.months) * DAYS_PER_MONTH + i128::from(self.days);
        days * MICROS_PER_DAY + i128::from(self.micros)
    }

    /// Returns the interval that has this length, as many months as possible, and then as many days
    /// as possible. Returns `None` if no interval is that long.
    pub fn from_length(length: i128) -> Option<Interval> {
        let mut rest = length;
        let mut take = |unit: i128| {
            let count = (rest / unit).clamp(i32::MIN.into(), i32::MAX.into());
            rest -= count * unit;
            i32::try_from(count).ok()
        };
        let months = take(DAYS_PER_MONTH * MICROS_PER_DAY)?;
        let days = take(MICROS_PER_DAY)?;
        Some(Interval {
            months,
            days,
            micros: i64::try_from(rest).ok()?,
        })
    }

    /// Returns the text in a format of PostgreSQL.
    pub fn text(self, style: IntervalStyle) -> String {
        match style {
            IntervalStyle::Postgres => self.to_string(),
            IntervalStyle::PostgresVerbose => self.verbose(),
            IntervalStyle::Iso8601 => self.iso_8601(),
        }
    }

    /// Returns each part with its unit. If the first part is negative, the text ends with `ago` and
    /// all parts have the opposite sign.
    fn verbose(self) -> String {
        let minutes = self.micros / MICROS_PER_MINUTE;
        let parts = [
            (i64::from(self.months / MONTHS_PER_YEAR), "year"),
            (i64::from(self.months % MONTHS_PER_YEAR), "mon"),
            (i64::from(self.days), "day"),
            (minutes / 60, "hour"),
            (minutes % 60, "min"),
        ];
        let mut is_ago = None;
        let mut words = vec!["@".to_owned()];
        for (value, unit) in parts.into_iter().filter(|(value, _)| *value != 0) {
            let is_ago = *is_ago.get_or_insert(value < 0);
            let value = if is_ago { -value } else { value };
            let plural = if value == 1 { "" } else { "s" };
            words.push(format!("{value} {unit}{plural}"));
        }
        let rest = self.micros % MICROS_PER_MINUTE;
        if rest != 0 {
            let is_ago = *is_ago.get_or_insert(rest < 0);
            let sign = if is_ago == (rest < 0) { "" } else { "-" };
            let seconds = seconds(rest.unsigned_abs());
            let plural = if seconds == "1" { "" } else { "s" };
            words.push(format!("{sign}{seconds} sec{plural}"));
        }
        words.extend(match is_ago {
            None => Some("0".to_owned()),
            Some(is_ago) => is_ago.then(|| "ago".to_owned()),
        });
        words.join(" ")
    }

    fn iso_8601(self) -> String {
        let (years, months) = (self.months / MONTHS_PER_YEAR, self.months % MONTHS_PER_YEAR);
        let micros = self.micros.unsigned_abs();
        let minutes = micros / (60 * MICROS_PER_SECOND);
        let sign = if self.micros < 0 { "-" } else { "" };
        let part = |sign: &str, value: String, unit: char| match value.as_str() {
            "0" => String::new(),
            value => format!("{sign}{value}{unit}"),
        };
        let date = [(years, 'Y'), (months, 'M'), (self.days, 'D')];
        let date = date.map(|(value, unit)| part("", value.to_string(), unit));
        let time = [
            part(sign, (minutes / 60).to_string(), 'H'),
            part(sign, (minutes % 60).to_string(), 'M'),
            part(sign, seconds(micros % (60 * MICROS_PER_SECOND)), 'S'),
        ];
        match (date.concat(), time.concat()) {
            (date, time) if date.is_empty() && time.is_empty() => "PT0S".to_owned(),
            (date, time) if time.is_empty() => format!("P{date}"),
            (date, time) => format!("P{date}T{time}"),
        }
    }
}

/// Returns a number of seconds, such as `6.7`.
fn seconds(micros: u64) -> String {
    let (whole, fraction) = (micros / MICROS_PER_SECOND, micros % MICROS_PER_SECOND);
    match fraction {
        0 => whole.to_string(),
        _ => {
            let digits = format!("{fraction:06}");
            format!("{whole}.{}", digits.trim_end_matches('0'))
        }
    }
}

/// Formats an interval as PostgreSQL does: `1 year 2 mons -3 days +04:05:06.7`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (years, months) = (self.months / MONTHS_PER_YEAR, self.months % MONTHS_PER_YEAR);
        let mut space = "";
        let mut after_negative = false;
        for (value, unit) in [(years, "year"), (months, "mon"), (self.days, "day")] {
            if value == 0 {
                continue;
            }
            let plus = if after_negative && value > 0 { "+" } else { "" };
            let plural = if value == 1 { "" } else { "s" };
            write!(f, "{space}{plus}{value} {unit}{plural}")?;
            space = " ";
            after_negative = value < 0;
        }
        if self.micros == 0 && !space.is_empty() {
            return Ok(());
        }
        let sign = match (self.micros < 0, after_negative) {
            (true, _) => "-",
            (false, true) => "+",
            (false, false) => "",
        };
        let micros = self.micros.unsigned_abs();
        let (seconds, fraction) = (micros / MICROS_PER_SECOND, micros % MICROS_PER_SECOND);
        let (hours, minutes, seconds) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
        write!(f, "{space}{sign}{hours:02}:{minutes:02}:{seconds:02}")?;
        if fraction == 0 {
            return Ok(());
        }
        let digits = format!("{fraction:06}");
        write!(f, ".{}", digits.trim_end_matches('0'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600 * 1_000_000;

    fn interval(months: i32, days: i32, micros: i64) -> Interval {
        Interval {
            months,
            days,
            micros,
        }
    }

    #[test]
    fn intervals_have_postgresqls_text() {
        for (value, expected) in [
            (interval(0, 0, 0), "00:00:00"),
            (
                interval(14, -3, 4 * HOUR),
                "1 year 2 mons -3 days +04:00:00",
            ),
            (
                interval(-14, 3, -500_000),
                "-1 years -2 mons +3 days -00:00:00.5",
            ),
            (interval(0, 1, 0), "1 day"),
            (interval(0, 0, 100 * HOUR + 1), "100:00:00.000001"),
            (interval(0, 0, i64::MIN), "-2562047788:00:54.775808"),
        ] {
            assert_eq!(value.to_string(), expected);
        }
    }

    #[test]
    fn iso_8601_has_a_sign_for_each_part() {
        for (value, expected) in [
            (interval(0, 0, 0), "PT0S"),
            (interval(14, -3, 4 * HOUR), "P1Y2M-3DT4H"),
            (interval(-14, 3, -500_000), "P-1Y-2M3DT-0.5S"),
            (
                interval(0, 0, 100 * HOUR + 90_000_001),
                "PT100H1M30.000001S",
            ),
            (interval(0, 0, -HOUR - 70_000_000), "PT-1H-1M-10S"),
        ] {
            assert_eq!(value.text(IntervalStyle::Iso8601), expected);
        }
    }

    #[test]
    fn verbose_texts_end_with_ago_if_the_first_part_is_negative() {
        for (value, expected) in [
            (interval(0, 0, 0), "@ 0"),
            (
                interval(14, -3, 4 * HOUR + 6_700_000),
                "@ 1 year 2 mons -3 days 4 hours 6.7 secs",
            ),
            (interval(-1, 1, 0), "@ 1 mon -1 days ago"),
            (
                interval(0, -1, HOUR + 61_000_000),
                "@ 1 day -1 hours -1 mins -1 sec ago",
            ),
            (interval(0, 2, -1_000_000), "@ 2 days -1 sec"),
            (interval(0, 0, -500_000), "@ 0.5 secs ago"),
            (
                interval(0, 0, i64::MIN),
                "@ 2562047788 hours 54.775808 secs ago",
            ),
        ] {
            assert_eq!(value.text(IntervalStyle::PostgresVerbose), expected);
        }
    }

    #[test]
    fn a_month_is_as_long_as_30_days_and_a_day_as_24_hours() {
        let month = interval(1, 0, 0).length();
        assert_eq!(interval(0, 30, 0).length(), month);
        assert_eq!(interval(0, 29, 24 * HOUR).length(), month);
        assert!(interval(0, 31, 0).length() > month);
        assert!(interval(2, -31, 0).length() < month);
    }

    #[test]
    fn every_length_has_an_interval() {
        for (value, expected) in [
            (interval(0, 0, 0), interval(0, 0, 0)),
            (interval(0, 31, 25 * HOUR), interval(1, 2, HOUR)),
            (interval(1, 0, -HOUR), interval(0, 29, 23 * HOUR)),
            (interval(0, -30, -HOUR), interval(-1, 0, -HOUR)),
        ] {
            assert_eq!(Interval::from_length(value.length()), Some(expected));
        }
        let ends = [
            interval(i32::MAX, i32::MAX, i64::MAX),
            interval(i32::MIN, i32::MIN, i64::MIN),
        ];
        for end in ends {
            let length = end.length();
            assert_eq!(Interval::from_length(length), Some(end));
            assert_eq!(Interval::from_length(length + length.signum()), None);
        }
        assert_eq!(Interval::from_length(i128::MIN), None);
    }
}
