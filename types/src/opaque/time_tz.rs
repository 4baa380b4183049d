//! The type TIME WITH TIME ZONE.
//!
//! The stored form is the time in UTC in microseconds, and then the offset in seconds west of UTC.
//! Both are big-endian numbers, to which the largest offset is added so that they are not negative.
//! So the values sort as in PostgreSQL, where `12:00+01` and `11:00+00` are not equal.

use super::Definition;

const MICROS_PER_SECOND: i64 = 1_000_000;
const MICROS_PER_DAY: i64 = 86_400 * MICROS_PER_SECOND;
/// Offsets from UTC are smaller than this number of seconds, in both directions.
const OFFSET_END_SECONDS: i32 = 16 * 3_600;
/// The number of decimal places of a second.
const FRACTION_DIGITS: usize = 6;

/// A time of day with an offset from UTC. It parses only the format that it shows. The crate `sql`
/// parses the other formats, which can depend on the session.
pub const TIMETZ: Definition = Definition {
    number: 4,
    sql: "TIMETZ",
    postgres: "time with time zone",
    oid: 1266,
    array: ("time with time zone[]", 1270),
    pg_type: "1266 timetz 12 f b D f 0 1270 d p 0 timetz_in timetz_out timetz_recv timetz_send\n\
              1270 _timetz -1 f b A f 1266 0 d x 0 array_in array_out array_recv array_send",
    pg_proc: "1350 timetz_in\n1351 timetz_out\n2472 timetz_recv\n2473 timetz_send",
    sample: "12:30:00.5+02",
    parse: |text| {
        let parsed = TimeTz::parse(text).map(TimeTz::to_bytes);
        parsed.ok_or("invalid input syntax for type time with time zone")
    },
    is_valid: |bytes| TimeTz::from_bytes(bytes).is_some(),
    show: text,
    cast_to_text: text,
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary: |binary| {
        let (micros, west) = numbers(binary)?;
        TimeTz::new(micros, west.checked_neg()?).map(TimeTz::to_bytes)
    },
    write_binary: |bytes| {
        let time = TimeTz::from_bytes(bytes).unwrap_or_default();
        joined(time.micros, -time.offset_seconds)
    },
    functions: &[],
};

/// The value of a TIME WITH TIME ZONE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimeTz {
    micros: i64,
    offset_seconds: i32,
}

impl TimeTz {
    /// Returns `None` if the time is not between 00:00 and 24:00, or if the offset is 16 hours or
    /// more.
    pub fn new(micros: i64, offset_seconds: i32) -> Option<TimeTz> {
        let is_valid = (0..=MICROS_PER_DAY).contains(&micros)
            && (1 - OFFSET_END_SECONDS..OFFSET_END_SECONDS).contains(&offset_seconds);
        is_valid.then_some(TimeTz {
            micros,
            offset_seconds,
        })
    }

    /// Returns the local time in microseconds since midnight.
    pub fn micros(self) -> i64 {
        self.micros
    }

    /// Returns the offset from UTC in seconds, which is positive in the east.
    pub fn offset_seconds(self) -> i32 {
        self.offset_seconds
    }

    /// Returns the microseconds since midnight in UTC. They can be negative, or more than a day.
    pub fn utc_micros(self) -> i64 {
        self.micros - i64::from(self.offset_seconds) * MICROS_PER_SECOND
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let utc = self.utc_micros() + i64::from(OFFSET_END_SECONDS) * MICROS_PER_SECOND;
        joined(utc, OFFSET_END_SECONDS - self.offset_seconds)
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Option<TimeTz> {
        let (utc, west) = numbers(bytes)?;
        let micros = utc.checked_sub(i64::from(west) * MICROS_PER_SECOND)?;
        TimeTz::new(micros, OFFSET_END_SECONDS.checked_sub(west)?)
    }

    /// Parses a text such as `12:30:00.5+02` or `12:30:00-03:30`.
    fn parse(text: &str) -> Option<TimeTz> {
        let (time, offset) = text.split_once(['+', '-'])?;
        let (clock, fraction) = time.split_once('.').unwrap_or((time, ""));
        if clock.len() != "12:30:00".len() || fraction.len() > FRACTION_DIGITS {
            return None;
        }
        let fraction = digits(&format!("{fraction:0<FRACTION_DIGITS$}"))?;
        let micros = i64::from(seconds(clock)?) * MICROS_PER_SECOND + i64::from(fraction);
        let sign = if text.contains('-') { -1 } else { 1 };
        TimeTz::new(micros, sign * seconds(offset)?)
    }
}

/// Splits twelve bytes into two numbers.
fn numbers(bytes: &[u8]) -> Option<(i64, i32)> {
    let (first, second) = bytes.split_first_chunk::<8>()?;
    Some((
        i64::from_be_bytes(*first),
        i32::from_be_bytes(second.try_into().ok()?),
    ))
}

fn joined(first: i64, second: i32) -> Vec<u8> {
    [&first.to_be_bytes()[..], &second.to_be_bytes()[..]].concat()
}

fn digits(text: &str) -> Option<i32> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

/// Converts `hh`, `hh:mm` or `hh:mm:ss` to seconds.
fn seconds(text: &str) -> Option<i32> {
    let mut parts = text.split(':');
    let mut total = 0;
    for _ in 0..3 {
        let part = parts.next().unwrap_or("00");
        total = total * 60 + digits(part).filter(|number| part.len() == 2 && *number < 60)?;
    }
    parts.next().is_none().then_some(total)
}

/// Formats seconds as `hh:mm:ss`.
fn clock(seconds: i64) -> String {
    let (hours, minutes) = (seconds / 3_600, seconds / 60 % 60);
    format!("{hours:02}:{minutes:02}:{:02}", seconds % 60)
}

fn text(bytes: &[u8]) -> String {
    let time = TimeTz::from_bytes(bytes).unwrap_or_default();
    let fraction = format!(".{:06}", time.micros % MICROS_PER_SECOND);
    let offset = clock(time.offset_seconds.abs().into());
    format!(
        "{}{}{}{}",
        clock(time.micros / MICROS_PER_SECOND),
        fraction.trim_end_matches(['0', '.']),
        if time.offset_seconds < 0 { '-' } else { '+' },
        offset.trim_end_matches(":00"),
    )
}
