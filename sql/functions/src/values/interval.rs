//! Parses intervals as PostgreSQL does, and converts them from and to Arrow.

use datafusion::arrow::datatypes::{DataType as ArrowType, IntervalMonthDayNano};
use types::interval::Interval;

use super::datetime::Invalid;
use super::datetime::fields::{Field, Form, split};

const NANOS_PER_MICRO: i64 = 1_000;
const MICROS_PER_SECOND: i64 = 1_000_000;
const MICROS_PER_MINUTE: i64 = 60 * MICROS_PER_SECOND;
const MICROS_PER_HOUR: i64 = 60 * MICROS_PER_MINUTE;
const MICROS_PER_DAY: i64 = 24 * MICROS_PER_HOUR;
const MONTHS_PER_YEAR: i32 = 12;
const DAYS_PER_MONTH: f64 = 30.0;
/// The number of letters that determine a unit, as in PostgreSQL.
const UNIT_LETTERS: usize = 10;

type Result<T> = std::result::Result<T, Invalid>;

/// The last field of a type such as `INTERVAL DAY TO MINUTE`. It is the unit of numbers without
/// one, and everything smaller is cut off. The fields before it have no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LastField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    /// Types that end with the second are the same as `INTERVAL`.
    Second,
    /// The last field of `MINUTE TO SECOND`. For this type, `2:03` has no hours.
    MinuteToSecond,
}

impl LastField {
    /// Returns the last field of an interval type. `fields` is the text after INTERVAL in the name
    /// of the type.
    pub fn of(fields: &str) -> Option<LastField> {
        Some(match fields {
            "YEAR" => LastField::Year,
            "MONTH" | "YEAR TO MONTH" => LastField::Month,
            "DAY" => LastField::Day,
            "HOUR" | "DAY TO HOUR" => LastField::Hour,
            "MINUTE" | "DAY TO MINUTE" | "HOUR TO MINUTE" => LastField::Minute,
            "SECOND" | "DAY TO SECOND" | "HOUR TO SECOND" => LastField::Second,
            "MINUTE TO SECOND" => LastField::MinuteToSecond,
            _ => return None,
        })
    }

    /// Returns the interval without its parts that are smaller than this field.
    pub fn truncated(self, of: Interval) -> Interval {
        let micros = match self {
            LastField::Year | LastField::Month | LastField::Day => 0,
            LastField::Hour => of.micros / MICROS_PER_HOUR * MICROS_PER_HOUR,
            LastField::Minute => of.micros / MICROS_PER_MINUTE * MICROS_PER_MINUTE,
            LastField::Second | LastField::MinuteToSecond => of.micros,
        };
        let has_days = !matches!(self, LastField::Year | LastField::Month);
        Interval {
            months: match self {
                LastField::Year => of.months / MONTHS_PER_YEAR * MONTHS_PER_YEAR,
                _ => of.months,
            },
            days: if has_days { of.days } else { 0 },
            micros,
        }
    }

    fn unit(self) -> Unit {
        match self {
            LastField::Year => Unit::Year,
            LastField::Month => Unit::Month,
            LastField::Day => Unit::Day,
            LastField::Hour => Unit::Hour,
            LastField::Minute => Unit::Minute,
            LastField::Second | LastField::MinuteToSecond => Unit::Second,
        }
    }
}

/// Returns true if the type is that of an interval.
pub fn is_interval(arrow: &ArrowType) -> bool {
    matches!(arrow, ArrowType::Interval(_) | ArrowType::Duration(_))
}

/// Returns the Arrow form of an interval, or `None` if its time has too many nanoseconds.
pub fn to_arrow(interval: Interval) -> Option<IntervalMonthDayNano> {
    let nanos = interval.micros.checked_mul(NANOS_PER_MICRO)?;
    Some(IntervalMonthDayNano::new(
        interval.months,
        interval.days,
        nanos,
    ))
}

/// Returns the interval for its Arrow form.
pub fn from_arrow(interval: IntervalMonthDayNano) -> Interval {
    Interval {
        months: interval.months,
        days: interval.days,
        micros: interval.nanoseconds / NANOS_PER_MICRO,
    }
}

/// Returns the negative of an interval, or `None` if it is out of range.
pub fn negated(interval: Interval) -> Option<Interval> {
    Some(Interval {
        months: interval.months.checked_neg()?,
        days: interval.days.checked_neg()?,
        micros: interval.micros.checked_neg()?,
    })
}

/// Returns the interval if queries can use it, and `None` if it has no Arrow form.
pub fn in_range(interval: Interval) -> Option<Interval> {
    to_arrow(interval).map(|_| interval)
}

/// Parses an interval such as `1 day 02:00`, `2 weeks ago` or `P1DT2H`. Returns `None` if the
/// syntax is invalid, or if a part is out of range.
pub fn parse(text: &str) -> Option<Interval> {
    parse_as(text, None).ok()
}

/// Same as [`parse`], for a type that has this last field.
///
/// # Errors
/// `Syntax`, `Field` if a part is out of range, or `Range`.
pub fn parse_as(text: &str, last: Option<LastField>) -> Result<Interval> {
    let parts = match Parts::with_units(text, last) {
        Err(Invalid::Syntax) => Parts::of_iso(text)?,
        parts => parts?,
    };
    let months = i64::from(parts.years) * i64::from(MONTHS_PER_YEAR) + i64::from(parts.months);
    let interval = Interval {
        months: i32::try_from(months).map_err(|_| Invalid::Range)?,
        days: parts.days,
        micros: parts.micros,
    };
    Ok(last.map_or(interval, |last| last.truncated(interval)))
}

/// Returns the full name of a field, such as `minute` for `mins`.
pub fn field_name(field: &str) -> String {
    let field = field.to_ascii_lowercase();
    match field.as_str() {
        "years" | "y" | "yr" | "yrs" => "year",
        "months" | "mon" | "mons" => "month",
        "days" | "d" => "day",
        "hours" | "h" | "hr" | "hrs" => "hour",
        "minutes" | "m" | "min" | "mins" => "minute",
        "seconds" | "s" | "sec" | "secs" => "second",
        "millisecond" | "ms" | "msec" | "msecs" => "milliseconds",
        "microsecond" | "us" | "usec" | "usecs" => "microseconds",
        "weeks" | "w" => "week",
        "qtr" => "quarter",
        "decades" | "dec" | "decs" => "decade",
        "centuries" | "c" | "cent" => "century",
        "millennia" | "mil" | "mils" => "millennium",
        other => other,
    }
    .to_owned()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Year,
    Decade,
    Century,
    Millennium,
}

impl Unit {
    fn find(word: &str) -> Option<Unit> {
        let word = word
            .get(..UNIT_LETTERS)
            .unwrap_or(word)
            .to_ascii_lowercase();
        Some(match word.as_str() {
            "microsecon" | "us" | "usec" | "usecs" | "useconds" => Unit::Microsecond,
            "millisecon" | "ms" | "msec" | "msecs" | "mseconds" => Unit::Millisecond,
            "second" | "seconds" | "s" | "sec" | "secs" => Unit::Second,
            "minute" | "minutes" | "m" | "min" | "mins" => Unit::Minute,
            "hour" | "hours" | "h" | "hr" | "hrs" => Unit::Hour,
            "day" | "days" | "d" => Unit::Day,
            "week" | "weeks" | "w" => Unit::Week,
            "month" | "months" | "mon" | "mons" => Unit::Month,
            "year" | "years" | "y" | "yr" | "yrs" => Unit::Year,
            "decade" | "decades" | "dec" | "decs" => Unit::Decade,
            "century" | "centuries" | "c" | "cent" => Unit::Century,
            "millennium" | "millennia" | "mil" | "mils" => Unit::Millennium,
            _ => return None,
        })
    }
}

/// The sum of the parts of an interval. It is calculated in the same steps as in PostgreSQL, so
/// that fractions and overflows have the same results.
#[derive(Default)]
struct Parts {
    years: i32,
    months: i32,
    days: i32,
    micros: i64,
}

impl Parts {
    /// Parses numbers with units, as in `1 day 02:00`. A unit stands after its number, so the text
    /// is read from its end.
    fn with_units(text: &str, last: Option<LastField>) -> Result<Parts> {
        let fields = split(text).ok_or(Invalid::Syntax)?;
        let (mut parts, mut is_ago) = (Parts::default(), false);
        let mut seen: Vec<Unit> = Vec::new();
        // The unit of the next number.
        let mut unit = Some(last.map_or(Unit::Second, LastField::unit));
        for Field { form, text } in fields.into_iter().rev() {
            let (sign, digits) = match text.strip_prefix('-') {
                Some(digits) => (-1, digits.trim_start()),
                None => (1, text.strip_prefix('+').map_or(text, str::trim_start)),
            };
            let found = match form {
                Form::Word if text.eq_ignore_ascii_case("ago") => {
                    (is_ago, unit) = (true, None);
                    continue;
                }
                Form::Word => {
                    unit = Some(Unit::find(text).ok_or(Invalid::Syntax)?);
                    continue;
                }
                Form::Clock | Form::Offset if digits.contains(':') => {
                    parts.micros = sign * time(digits, last)?;
                    unit = Some(Unit::Day);
                    vec![
                        Unit::Hour,
                        Unit::Minute,
                        Unit::Second,
                        Unit::Millisecond,
                        Unit::Microsecond,
                    ]
                }
                _ => {
                    let number = Number::parse(sign, digits)?;
                    if number.is_in_months {
                        unit = Some(Unit::Month);
                    }
                    let of = unit.ok_or(Invalid::Syntax)?;
                    parts.add(number.whole, number.fraction, of)?;
                    if of == Unit::Hour {
                        unit = Some(Unit::Day);
                    }
                    match of == Unit::Second && number.fraction != 0.0 {
                        true => vec![of, Unit::Millisecond, Unit::Microsecond],
                        false => vec![of],
                    }
                }
            };
            if found.iter().any(|unit| seen.contains(unit)) {
                return Err(Invalid::Syntax);
            }
            seen.extend(found);
        }
        match (seen.is_empty(), is_ago) {
            (true, _) => Err(Invalid::Syntax),
            (false, true) => parts.negated().ok_or(Invalid::Field),
            (false, false) => Ok(parts),
        }
    }

    /// Parses the formats of ISO 8601, such as `P1Y2MT3H` and `P0001-02-03T04:05:06`.
    fn of_iso(text: &str) -> Result<Parts> {
        const DATE: [(char, Unit); 4] = [
            ('Y', Unit::Year),
            ('M', Unit::Month),
            ('D', Unit::Day),
            ('W', Unit::Week),
        ];
        const TIME: [(char, Unit); 3] =
            [('H', Unit::Hour), ('M', Unit::Minute), ('S', Unit::Second)];
        let text = text.strip_prefix('P').filter(|rest| !rest.is_empty());
        let text = text.ok_or(Invalid::Syntax)?;
        let (date, time) = text.split_once('T').unwrap_or((text, ""));
        let mut parts = Parts::default();
        parts.add_iso(date, &DATE, '-')?;
        parts.add_iso(time, &TIME, ':')?;
        Ok(parts)
    }

    /// Adds the date or the time of an ISO 8601 interval. The numbers either have letters for their
    /// units, such as `1Y2M`, or are written in the order of `units`, such as `0001-02`.
    fn add_iso(&mut self, text: &str, units: &[(char, Unit)], separator: char) -> Result<()> {
        let mut rest = text;
        while !rest.is_empty() {
            let (whole, fraction, after) = iso_number(rest)?;
            let mut letters = after.chars();
            let letter = letters.next();
            let unit = units.iter().find(|(known, _)| Some(*known) == letter);
            match unit {
                Some((_, unit)) => self.add(whole, fraction, *unit)?,
                None if rest.len() == text.len() => {
                    return self.add_iso_numbers(text, units, separator);
                }
                None => return Err(Invalid::Syntax),
            }
            rest = letters.as_str();
        }
        Ok(())
    }

    fn add_iso_numbers(
        &mut self,
        text: &str,
        units: &[(char, Unit)],
        separator: char,
    ) -> Result<()> {
        let mut rest = text;
        let digits = text.trim_start_matches('-').bytes();
        let digits = digits.take_while(u8::is_ascii_digit).count();
        let is_date = separator == '-';
        let has_all = digits == if is_date { 8 } else { 6 };
        for (at, (_, unit)) in units.iter().take(3).enumerate() {
            let (whole, fraction, after) = iso_number(rest)?;
            if at == 0 && after.is_empty() && has_all {
                // There are no separators. As in PostgreSQL, the fraction of a second is lost.
                let of_fraction = if is_date {
                    Unit::Day
                } else {
                    Unit::Microsecond
                };
                let numbers = [whole / 10_000, whole / 100 % 100, whole % 100];
                for (number, (_, unit)) in numbers.into_iter().zip(units) {
                    self.add(number, 0.0, *unit)?;
                }
                return self.add(0, fraction, of_fraction);
            }
            self.add(whole, fraction, *unit)?;
            if after.is_empty() {
                return Ok(());
            }
            rest = after.strip_prefix(separator).ok_or(Invalid::Syntax)?;
        }
        Err(Invalid::Syntax)
    }

    /// Adds a number of units, and a fraction of the unit. A fraction of a month is converted to
    /// days, and a fraction of a day to the time.
    fn add(&mut self, whole: i64, fraction: f64, unit: Unit) -> Result<()> {
        let added = match unit {
            Unit::Microsecond => self.add_time(whole, fraction, 1),
            Unit::Millisecond => self.add_time(whole, fraction, 1_000),
            Unit::Second => self.add_time(whole, fraction, MICROS_PER_SECOND),
            Unit::Minute => self.add_time(whole, fraction, MICROS_PER_MINUTE),
            Unit::Hour => self.add_time(whole, fraction, MICROS_PER_HOUR),
            Unit::Day => add(&mut self.days, whole, 1)
                .and_then(|()| self.add_time(0, fraction, MICROS_PER_DAY)),
            Unit::Week => {
                add(&mut self.days, whole, 7).and_then(|()| self.add_days(fraction * 7.0))
            }
            Unit::Month => add(&mut self.months, whole, 1)
                .and_then(|()| self.add_days(fraction * DAYS_PER_MONTH)),
            Unit::Year => self.add_years(whole, fraction, 1),
            Unit::Decade => self.add_years(whole, fraction, 10),
            Unit::Century => self.add_years(whole, fraction, 100),
            Unit::Millennium => self.add_years(whole, fraction, 1_000),
        };
        added.ok_or(Invalid::Field)
    }

    /// Adds a number of units with this number of microseconds. Returns `None` if the sum is out of
    /// range.
    fn add_time(&mut self, whole: i64, fraction: f64, unit: i64) -> Option<()> {
        self.micros = self.micros.checked_add(whole.checked_mul(unit)?)?;
        let exact = fraction * unit as f64;
        let rest = exact.fract();
        let rounded = match rest.abs() > 0.5 {
            true => exact.trunc() + rest.signum(),
            false => exact.trunc(),
        };
        self.micros = self.micros.checked_add(rounded as i64)?;
        Some(())
    }

    /// Adds a number of days that is less than a month.
    fn add_days(&mut self, days: f64) -> Option<()> {
        self.days = self.days.checked_add(days.trunc() as i32)?;
        self.add_time(0, days.fract(), MICROS_PER_DAY)
    }

    fn add_years(&mut self, whole: i64, fraction: f64, years: i32) -> Option<()> {
        add(&mut self.years, whole, years)?;
        let months = fraction * f64::from(years) * f64::from(MONTHS_PER_YEAR);
        self.months = self.months.checked_add(months.round_ties_even() as i32)?;
        Some(())
    }

    fn negated(&self) -> Option<Parts> {
        Some(Parts {
            years: self.years.checked_neg()?,
            months: self.months.checked_neg()?,
            days: self.days.checked_neg()?,
            micros: self.micros.checked_neg()?,
        })
    }
}

/// Adds a number of units to a part. Returns `None` if a value is out of range.
fn add(part: &mut i32, whole: i64, unit: i32) -> Option<()> {
    let whole = i32::try_from(whole).ok()?;
    *part = part.checked_add(whole.checked_mul(unit)?)?;
    Some(())
}

/// A number without its unit.
struct Number {
    whole: i64,
    fraction: f64,
    /// True for a number of years and months, such as `1-2`.
    is_in_months: bool,
}

impl Number {
    /// Parses a number without its sign, which is -1 or 1.
    fn parse(sign: i64, text: &str) -> Result<Number> {
        let after = text.trim_start_matches(|c: char| c.is_ascii_digit());
        let (digits, _) = text.split_at(text.len() - after.len());
        let whole = i128::from(sign) * i128::from(digits_of(digits)?);
        let whole = i64::try_from(whole).map_err(|_| Invalid::Field)?;
        if let Some(months) = after.strip_prefix('-') {
            let months = digits_of(months)?;
            if months >= 12 {
                return Err(Invalid::Field);
            }
            let years = whole.checked_mul(12);
            let months = years.and_then(|years| years.checked_add(sign * months as i64));
            return Ok(Number {
                whole: months.ok_or(Invalid::Field)?,
                fraction: 0.0,
                is_in_months: true,
            });
        }
        Ok(Number {
            whole,
            fraction: sign as f64 * fraction(after)?,
            is_in_months: false,
        })
    }
}

/// Returns the number that a text of digits contains. An empty text is 0.
fn digits_of(text: &str) -> Result<u64> {
    match text {
        "" => Ok(0),
        _ if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            text.parse().map_err(|_| Invalid::Field)
        }
        _ => Err(Invalid::Syntax),
    }
}

/// Parses the fraction of a number, such as `.5`. An empty one is 0.
fn fraction(text: &str) -> Result<f64> {
    match text {
        "" | "." => Ok(0.0),
        _ if text.starts_with('.') => text.parse().map_err(|_| Invalid::Syntax),
        _ => Err(Invalid::Syntax),
    }
}

/// Parses a time such as `04:05:06.7`, and returns its microseconds. Two numbers are hours and
/// minutes, unless they have a fraction or the type is `MINUTE TO SECOND`.
fn time(text: &str, last: Option<LastField>) -> Result<i64> {
    let (numbers, after) = text.split_at(text.find('.').unwrap_or(text.len()));
    let micros = (fraction(after)? * MICROS_PER_SECOND as f64).round_ties_even() as i64;
    let numbers: Result<Vec<u64>> = numbers.split(':').map(digits_of).collect();
    let has_seconds = !after.is_empty() || last == Some(LastField::MinuteToSecond);
    let (hours, minutes, seconds) = match numbers?.as_slice() {
        [minutes, seconds] if has_seconds => (0, *minutes, *seconds),
        [hours, minutes] => (*hours, *minutes, 0),
        [hours, minutes, seconds] => (*hours, *minutes, *seconds),
        _ => return Err(Invalid::Syntax),
    };
    if minutes > 59 || seconds > 60 {
        return Err(Invalid::Field);
    }
    let hours = i64::try_from(hours)
        .ok()
        .and_then(|hours| hours.checked_mul(MICROS_PER_HOUR));
    let rest = minutes as i64 * MICROS_PER_MINUTE + seconds as i64 * MICROS_PER_SECOND + micros;
    let total = hours.and_then(|hours| hours.checked_add(rest));
    total.ok_or(Invalid::Field)
}

/// Parses the number at the start of a text in the format of ISO 8601. Returns its whole part, its
/// fraction and the rest of the text.
fn iso_number(text: &str) -> Result<(i64, f64, &str)> {
    const MAX: f64 = 1e15;
    let skip_digits = |text: &str| {
        let after = text.trim_start_matches(|c: char| c.is_ascii_digit());
        text.len() - after.len()
    };
    let mut end = usize::from(text.starts_with('-'));
    end += skip_digits(&text[end..]);
    if text[end..].starts_with('.') {
        end += 1 + skip_digits(&text[end + 1..]);
    }
    if let Some(exponent) = text[end..].strip_prefix(['e', 'E']) {
        let sign = usize::from(exponent.starts_with(['+', '-']));
        let digits = skip_digits(&exponent[sign..]);
        end += if digits == 0 { 0 } else { 1 + sign + digits };
    }
    let (number, after) = text.split_at(end);
    let number: f64 = number.parse().map_err(|_| Invalid::Syntax)?;
    match number.abs() <= MAX {
        true => Ok((number.trunc() as i64, number.fract(), after)),
        false => Err(Invalid::Field),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_read_as_postgresql_does() {
        for (literal, expected) in [
            ("1 day 02:00", "1 day 02:00:00"),
            (
                "1 year 2 mons -3 days +04:05:06.7",
                "1 year 2 mons -3 days +04:05:06.7",
            ),
            ("@ 1 week 2 hours ago", "-7 days -02:00:00"),
            ("P1Y2M3DT4H5M6.5S", "1 year 2 mons 3 days 04:05:06.5"),
            ("P2W", "14 days"),
            ("1.5 months", "1 mon 15 days"),
            ("1.5 days", "1 day 12:00:00"),
            ("-1:30", "-01:30:00"),
            ("1 10:00", "1 day 10:00:00"),
            ("90min", "01:30:00"),
            ("5", "00:00:05"),
            ("1-2", "1 year 2 mons"),
            (
                "+1-2 -3 +4:05:06.789",
                "1 year 2 mons -3 days +04:05:06.789",
            ),
            (
                "-1-2 +3 -4:05:06.789",
                "-1 years -2 mons +3 days -04:05:06.789",
            ),
            ("-0-2", "-2 mons"),
            ("0 days", "00:00:00"),
            ("-2147483648 days", "-2147483648 days"),
            ("2562047:47:16.854775", "2562047:47:16.854775"),
            ("-2562047788:00:54.775807", "-2562047788:00:54.775807"),
            ("1 month - 1 second", "1 mon -00:00:01"),
            ("2 millenniums 1 day ago", "-2000 years -1 days"),
            ("P1", "1 year"),
            ("P0002-10-15T10:30:20", "2 years 10 mons 15 days 10:30:20"),
            ("P00021015T103020", "2 years 10 mons 15 days 10:30:20"),
            ("P1.5e1Y", "15 years"),
        ] {
            let read = parse(literal).map(|interval| interval.to_string());
            assert_eq!(read.as_deref(), Some(expected), "{literal}");
        }
        for literal in [
            "",
            "day",
            "1 dog",
            "1 day x",
            "PT1D",
            "1 day 1 day",
            "1:20:05 5 microseconds",
            "5 ago",
            "P1Y2",
            "1:x",
            "1-12",
            "1-2-3",
            "1.5-2",
            "9e9 years",
            "2147483648 days",
            "3000000000:00",
        ] {
            assert_eq!(parse(literal), None, "{literal}");
        }
    }

    #[test]
    fn the_last_field_is_the_unit_and_cuts_off_smaller_ones() {
        for (literal, fields, expected) in [
            ("14", "YEAR", "14 years"),
            ("14 months", "YEAR", "1 year"),
            ("3", "YEAR TO MONTH", "3 mons"),
            ("1 2:03:04", "DAY TO HOUR", "1 day 02:00:00"),
            ("1 2:03:04", "MINUTE", "1 day 02:03:00"),
            ("1 2:03", "DAY TO SECOND", "1 day 02:03:00"),
            ("1 2:03", "MINUTE TO SECOND", "1 day 00:02:03"),
        ] {
            let last = LastField::of(fields);
            let read = parse_as(literal, last).map(|interval| interval.to_string());
            assert_eq!(read.as_deref(), Ok(expected), "{literal} {fields}");
        }
        assert_eq!(LastField::of("MONTH TO DAY"), None);
    }
}
