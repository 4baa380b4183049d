//! The infinite dates and times: `infinity` is later than all others, and `-infinity` is earlier.
//!
//! They are stored as the largest and the smallest number, so that keys and queries sort them
//! correctly. The calendar ends long before these numbers, so no other date or time has them.

const LATEST: &str = "infinity";
const EARLIEST: &str = "-infinity";

/// Returns the name of an infinite time. `micros` is the value of a `Timestamp` or `DateTime`.
/// Returns `None` for a finite time.
pub fn of_time(micros: i64) -> Option<&'static str> {
    match micros {
        i64::MAX => Some(LATEST),
        i64::MIN => Some(EARLIEST),
        _ => None,
    }
}

/// Returns the name of an infinite date. `days` is the value of a `Date`. Returns `None` for a
/// finite date.
pub fn of_date(days: i32) -> Option<&'static str> {
    match days {
        i32::MAX => Some(LATEST),
        i32::MIN => Some(EARLIEST),
        _ => None,
    }
}
