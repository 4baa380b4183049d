//! Functions and operators of dates, times and intervals.

pub mod cron;
pub mod date_bin;
pub mod dates;
pub mod difference;
pub mod extract;
pub mod infinite;
pub mod interval_format;
pub mod interval_math;
pub mod intervals;
pub mod overlaps;
pub mod parse_time;
pub mod shift;
mod time_fields;
pub mod time_format;
pub mod time_tz;
pub mod ulid_at;
