//! The times of a cron expression in a time zone.
//!
//! `croner` parses the expression and searches local times. This file converts them to instants,
//! because `croner` drops some of the times that a change of the clocks skips. All numbers in
//! private functions are seconds: instants and local times since 1970, and offsets from UTC.

use chrono::DateTime;
use croner::Cron;
use croner::parser::{CronParser, Year};
use types::ids::WallTimeUs;
use types::limits::NAME_MAX_BYTES;
use types::{Error, ErrorCode, Result};

use crate::limits::CRON_MAX_BYTES;
use crate::values::datetime::zone_data::{NamedZone, ZoneData};

const MICROS_PER_SECOND: i64 = 1_000_000;
/// No zone changes its clocks twice within this number of seconds.
const DAY: i64 = 86_400;
const HOURS_PER_DAY: usize = 24;

/// A cron expression with its time zone.
#[derive(Debug)]
pub struct CronTimes {
    cron: Cron,
    zone: NamedZone,
    data: ZoneData,
}

impl CronTimes {
    /// Parses an expression with five fields, or with six of which the first has the seconds.
    ///
    /// # Errors
    /// `INVALID_INPUT` if it is invalid or too long, or if the zone is not in the time zone
    /// database.
    pub fn parse(expression: &str, zone: &str) -> Result<CronTimes> {
        if expression.len() > CRON_MAX_BYTES {
            let message = format!("a cron expression can have at most {CRON_MAX_BYTES} bytes");
            return Err(invalid(message));
        }
        let parser = CronParser::builder().year(Year::Disallowed).build();
        let cron = parser.parse(expression).map_err(|error| {
            invalid(format!(
                "invalid cron expression \"{expression}\"; its fields are minute, hour, day, month \
                 and day of the week, as in '0 3 * * *'. {error}"
            ))
        })?;
        // Offsets are refused, because `+02` is west of Greenwich in some notations.
        let Some(zone) = NamedZone::find(zone) else {
            let shown: String = zone.chars().take(NAME_MAX_BYTES).collect();
            return Err(invalid(format!(
                "time zone \"{shown}\" not recognized; use a name such as 'Europe/Berlin'"
            )));
        };
        Ok(CronTimes {
            cron,
            zone,
            data: ZoneData::in_use(),
        })
    }

    /// Returns the name of the zone, as the time zone database spells it.
    pub fn zone(&self) -> &'static str {
        self.zone.name()
    }

    /// Returns the first time after `after`. Local times that the clocks skip become the first
    /// instant after the gap. Those that occur twice count twice only if the expression has a `*`
    /// in its minutes, or matches every hour.
    ///
    /// # Errors
    /// `INVALID_INPUT` if there is none before the year 5000, where the search ends.
    pub fn next_after(&self, after: WallTimeUs) -> Result<WallTimeUs> {
        let next = self.first_from(after.div_euclid(MICROS_PER_SECOND) + 1);
        next.map(|at| at * MICROS_PER_SECOND).ok_or_else(|| {
            let text = self.cron.as_str();
            invalid(format!("the cron expression \"{text}\" matches no date"))
        })
    }

    /// Returns the time that replaces `next`, which was computed with [`ZoneData::Earlier`]. A time
    /// of the day keeps its local date, so it is neither skipped nor repeated.
    pub fn with_current_zones(mut self, next: WallTimeUs, now: WallTimeUs) -> Option<WallTimeUs> {
        let at = next.div_euclid(MICROS_PER_SECOND);
        self.data = ZoneData::Earlier;
        let earlier = self.offset(at - 1)?;
        self.data = ZoneData::Current;
        let from = match earlier - self.offset(at - 1)? {
            0 => at,
            _ if self.is_periodic() => at.min(now.div_euclid(MICROS_PER_SECOND) + 1),
            shift => at + shift,
        };
        Some(self.first_from(from)? * MICROS_PER_SECOND)
    }

    /// Searches the spans with a constant offset, one after the other.
    fn first_from(&self, mut from: i64) -> Option<i64> {
        let mut offset = self.offset(from - 1)?;
        loop {
            let start = DateTime::from_timestamp(from + offset, 0)?.naive_utc();
            let local = self.cron.find_next_occurrence(&start, true).ok()?;
            let local = local.and_utc().timestamp();
            let at = local - offset;
            if let Some(change) = self.first_change(offset, from, at) {
                (from, offset) = (change, self.offset(change)?);
                let is_skipped = local < change + offset;
                if is_skipped {
                    return Some(change);
                }
            } else if !self.is_repeated(at, offset)? || self.is_periodic() {
                return Some(at);
            } else {
                from = at + 1;
            }
        }
    }

    /// Returns the first instant in `from..=to` that has another offset.
    fn first_change(&self, offset: i64, from: i64, to: i64) -> Option<i64> {
        let differs = |at: i64| self.offset(at) != Some(offset);
        let (mut same, mut other) = (from - 1, from);
        while !differs(other) {
            if other >= to {
                return None;
            }
            (same, other) = (other, to.min(other + DAY));
        }
        while other - same > 1 {
            let middle = same.midpoint(other);
            match differs(middle) {
                true => other = middle,
                false => same = middle,
            }
        }
        Some(other)
    }

    /// Returns true if the clocks have already shown the local time of an instant with this offset.
    fn is_repeated(&self, at: i64, offset: i64) -> Option<bool> {
        let earlier = self.offset(at - DAY)?;
        Some(earlier > offset && self.offset(at - (earlier - offset))? == earlier)
    }

    /// Returns true if the expression describes an interval rather than times of the day.
    fn is_periodic(&self) -> bool {
        let pattern = &self.cron.pattern;
        pattern.minutes.from_wildcard || pattern.hours.values().len() == HOURS_PER_DAY
    }

    fn offset(&self, at: i64) -> Option<i64> {
        let instant = DateTime::from_timestamp(at, 0)?.naive_utc();
        Some(self.zone.offset(instant, self.data)?.num_seconds())
    }
}

fn invalid(message: String) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BERLIN: &str = "Europe/Berlin";

    /// Asserts the times after the first one. All are in UTC.
    #[track_caller]
    fn check(expression: &str, zone: &str, times: &[&str]) {
        let cron = CronTimes::parse(expression, zone).unwrap();
        let parsed = |text: &str| DateTime::parse_from_rfc3339(&format!("{text}Z")).unwrap();
        for pair in times.windows(2) {
            let next = cron.next_after(parsed(pair[0]).timestamp_micros()).unwrap();
            let next = DateTime::from_timestamp_micros(next).unwrap();
            assert_eq!(next, parsed(pair[1]), "{expression} after {}", pair[0]);
        }
    }

    /// Same as [`check`], for the hours and minutes of one day.
    #[track_caller]
    fn check_day(expression: &str, zone: &str, day: &str, times: &str) {
        let times = times.split(' ').map(|at| format!("{day}T{at}:00"));
        let times: Vec<String> = times.collect();
        let times: Vec<&str> = times.iter().map(String::as_str).collect();
        check(expression, zone, &times);
    }

    #[test]
    fn new_zones_neither_skip_nor_repeat_a_day() {
        let time = |text| {
            DateTime::parse_from_rfc3339(&format!("2027-01-{text}:00Z"))
                .unwrap()
                .timestamp_micros()
        };
        for (cron, zone, now, stored, moved) in [
            (
                "0 9 * * *",
                "America/Vancouver",
                "01T16:30",
                "01T17:00",
                "01T16:00",
            ),
            (
                "0 9 * * *",
                "Africa/Casablanca",
                "01T08:30",
                "02T08:00",
                "02T09:00",
            ),
            (
                "*/5 * * * *",
                "Africa/Casablanca",
                "01T08:31",
                "01T08:35",
                "01T08:35",
            ),
            (
                "0 9 * * *",
                "Europe/Berlin",
                "01T08:30",
                "02T08:00",
                "02T08:00",
            ),
        ] {
            let times = CronTimes::parse(cron, zone).unwrap();
            assert_eq!(
                times.with_current_zones(time(stored), time(now)),
                Some(time(moved)),
                "{zone}"
            );
        }
    }

    #[test]
    fn cron_fields_have_their_standard_meaning() {
        // 2026-04-18 is a Saturday.
        let start = "2026-04-18T12:00:00.5";
        for sunday in ["0 3 * * 0", "0 3 * * 7", "0 3 * * sun"] {
            let times = [start, "2026-04-19T03:00:00", "2026-04-26T03:00:00"];
            check(sunday, "UTC", &times);
        }
        let either = [start, "2026-04-20T00:00:00", "2026-04-22T00:00:00"];
        check("0 0 22 * 1", "UTC", &either);
        let seconds = [start, "2026-04-18T12:00:01", "2026-04-18T12:00:02"];
        check("* * * * * *", "UTC", &seconds);
        let leap_days = [start, "2028-02-28T23:00:00", "2032-02-28T23:00:00"];
        check("0 0 29 2 *", BERLIN, &leap_days);
        check("@daily", "asia/kolkata", &[start, "2026-04-18T18:30:00"]);
    }

    #[test]
    fn skipped_cron_times_fire_once_after_the_gap() {
        // At 01:00 UTC, the clocks go from 02:00 to 03:00.
        let day = "2026-03-29";
        let days = [
            "2026-03-28T01:30:00",
            "2026-03-29T01:00:00",
            "2026-03-30T00:30:00",
        ];
        check("30 2 * * *", BERLIN, &days);
        check("30 2 * * *", BERLIN, &["2026-03-29T00:59:59", days[1]]);
        check_day("*/10 2,4 * * *", BERLIN, day, "00:00 01:00 02:00");
        check_day("*/10 * * * *", BERLIN, day, "00:40 00:50 01:00 01:10");
        check_day("30 1,3 * * *", BERLIN, day, "00:00 00:30 01:30");
        // This gap is the last hour of a Saturday.
        check_day("30 23 * * 6", "America/Nuuk", day, "00:00 01:00");
    }

    #[test]
    fn repeated_cron_times_fire_again_only_for_intervals() {
        // At 01:00 UTC, the clocks go from 03:00 to 02:00.
        let day = "2026-10-25";
        for after in ["00:30:00", "00:59:59", "01:00:00", "01:10:00"] {
            let after = format!("{day}T{after}");
            let times = [after.as_str(), "2026-10-26T01:30:00"];
            check("30 2 * * *", BERLIN, &times);
        }
        check_day("0,30 2,3 * * *", BERLIN, day, "00:00 00:30 02:00 02:30");
        check_day("0 */2 * * *", BERLIN, day, "00:00 03:00");
        check_day("30 * * * *", BERLIN, day, "00:00 00:30 01:30 02:30");
        let all = "00:40 00:50 01:00 01:10 01:20 01:30 01:40 01:50 02:00";
        check_day("*/10 * * * *", BERLIN, day, all);
        check_day("*/30 2 * * *", BERLIN, day, "00:00 00:30 01:00 01:30");
    }

    #[test]
    fn invalid_cron_expressions_and_zones_are_refused() {
        let long = format!("{}0 * * * *", "0,".repeat(CRON_MAX_BYTES));
        for (expression, zone, part) in [
            ("", "UTC", "invalid cron"),
            ("* * * *", "UTC", "invalid cron"),
            ("0 0 0 1 1 * 2030", "UTC", "invalid cron"),
            ("60 * * * *", "UTC", "invalid cron"),
            ("*/0 * * * *", "UTC", "invalid cron"),
            ("0 0 * mär *", "UTC", "invalid cron"),
            (long.as_str(), "UTC", "at most"),
            ("0 0 30 2 *", BERLIN, "matches no date"),
            ("0 0 * * *", "Mars/Olympus", "not recognized"),
            ("0 0 * * *", "+02:00", "not recognized"),
        ] {
            let next = CronTimes::parse(expression, zone).and_then(|cron| cron.next_after(0));
            let error = next.expect_err(expression);
            assert!(error.message.contains(part), "{expression}: {error}");
        }
    }
}
