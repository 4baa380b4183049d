//! The time zone of the session whose statement runs on this thread.
//!
//! As in PostgreSQL, it has an effect on every conversion between TIMESTAMP WITH TIME ZONE and
//! another type. A thread runs one statement at a time, see [`sql_catalog::work`], so the zone is
//! stored per thread, and conversions read it without a parameter. Elsewhere, it is UTC.
//!
//! The expressions of indexes and generated columns always use UTC, because all sessions share
//! their values. Texts such as `'2024-07-01'` in a view or a default are in UTC
//! too. In another zone they would mean another time, so [`end_definition`] refuses them there.

use std::cell::{Cell, RefCell};
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use types::limits::PG_SETTING_MAX_BYTES;
use types::{Error, ErrorCode, Result, SqlState};

use crate::values::datetime::zone_data::NamedZone;
use crate::values::datetime::zones::{self, POSIX_HOURS_MAX, Zone};
use crate::values::interval;

const SECONDS_PER_HOUR: i64 = 3_600;
const MICROS_PER_SECOND: i64 = 1_000_000;

thread_local! {
    static CURRENT: RefCell<TimeZone> = const { RefCell::new(TimeZone::UTC) };
    static HAS_LOCAL_TEXT: Cell<bool> = const { Cell::new(false) };
    static TIME_READS: Cell<u64> = const { Cell::new(0) };
}

/// Notes that a conversion depends on the present, as that of `'today'` does.
pub fn count_time_read() {
    TIME_READS.set(TIME_READS.get() + 1);
}

/// Returns the number of such conversions on this thread. A plan with one must not be kept.
pub fn time_reads() -> u64 {
    TIME_READS.get()
}

/// The time zone of a session.
#[derive(Clone, Debug)]
pub struct TimeZone {
    /// `None` for HTTP and for the definitions of tables, where the zone is UTC.
    name: Option<Arc<str>>,
    zone: Zone,
}

impl TimeZone {
    /// The zone of statements that have no session of a PostgreSQL client.
    pub const UTC: TimeZone = TimeZone {
        name: None,
        zone: Zone::Named(NamedZone::UTC),
    };

    /// Returns the zone for a value of the setting `timezone`: a name, an offset from UTC in hours,
    /// or an interval. Abbreviations such as `PST` are refused, as in PostgreSQL.
    ///
    /// # Errors
    /// `INVALID_PARAMETER`, or `INVALID_SQL` for a zone with rules for summer time.
    pub fn parse(value: &str) -> Result<TimeZone> {
        let known = match value.len() <= PG_SETTING_MAX_BYTES {
            true => known(value),
            false => None,
        };
        let (name, zone) = known.ok_or_else(|| {
            if let Some(message) = zones::unsupported(value) {
                return SqlState::Unsupported.invalid(message);
            }
            let shown: String = value.chars().take(PG_SETTING_MAX_BYTES).collect();
            let message = format!("invalid value for parameter \"TimeZone\": \"{shown}\"");
            Error::new(ErrorCode::InvalidParameter, message)
        })?;
        Ok(TimeZone {
            name: Some(name.into()),
            zone,
        })
    }

    /// Returns everything that the functions of this module can read of the session on this thread.
    pub fn of_thread() -> TimeZone {
        CURRENT.with_borrow(TimeZone::clone)
    }

    /// Returns the name, as SHOW returns it.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or("UTC")
    }

    /// Returns true if the local time in this zone always equals UTC.
    pub fn is_utc(&self) -> bool {
        self.zone.is_utc()
    }

    /// Makes this the time zone of the thread until the returned value is dropped, which must
    /// happen on the same thread.
    pub fn enter(&self) -> Entered {
        Entered(CURRENT.replace(self.clone()))
    }
}

/// The name determines the zone. [`TimeZone::UTC`] differs from the zone with the name `UTC`.
impl PartialEq for TimeZone {
    fn eq(&self, TimeZone { name, zone: _ }: &TimeZone) -> bool {
        self.name == *name
    }
}

impl Eq for TimeZone {}

impl Hash for TimeZone {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name.hash(hasher);
    }
}

impl Default for TimeZone {
    fn default() -> TimeZone {
        TimeZone::UTC
    }
}

/// Restores the previous time zone when it is dropped.
#[must_use = "the zone changes back when this value is dropped"]
pub struct Entered(TimeZone);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(std::mem::replace(&mut self.0, TimeZone::UTC));
    }
}

/// Returns the zone that a setting names, with its name in PostgreSQL's spelling.
fn known(value: &str) -> Option<(String, Zone)> {
    if let Some(seconds) = offset(value) {
        let seconds = i32::try_from(seconds).ok()?;
        let is_valid = i64::from(seconds).abs() / SECONDS_PER_HOUR <= i64::from(POSIX_HOURS_MAX);
        // The name ends with the offset in POSIX notation, which has the opposite sign: `<+02>-02`
        // is two hours ahead of UTC.
        let east = zones::offset_text(seconds.into());
        let sign = if seconds < 0 { '+' } else { '-' };
        let name = format!("<{east}>{sign}{}", &east[1..]);
        return is_valid.then_some((name, Zone::Offset(seconds)));
    }
    let zone = zones::named(value).or_else(|| zones::posix(value))?;
    let name = match zone {
        Zone::Named(zone) => zone.name().to_owned(),
        Zone::Offset(_) | Zone::Moscow => value.to_ascii_uppercase(),
    };
    Some((name, zone))
}

/// Returns the offset from UTC in seconds for a value such as `-7.5` or `INTERVAL '+02:00' HOUR TO
/// MINUTE`. Returns `None` for other values. NaN and infinity result in an offset that is out of
/// range.
fn offset(value: &str) -> Option<i64> {
    let (word, rest) = value.split_at_checked("interval".len()).unwrap_or_default();
    if word.eq_ignore_ascii_case("interval") {
        let (text, unit) = rest.trim_start().strip_prefix('\'')?.split_once('\'')?;
        let is_time = unit.is_empty() || unit.trim().eq_ignore_ascii_case("hour to minute");
        let interval = interval::parse(text).filter(|of| is_time && of.months == 0 && of.days == 0);
        return Some(interval?.micros / MICROS_PER_SECOND);
    }
    let hours: f64 = value.trim_start().parse().ok()?;
    match hours.is_finite() {
        true => Some((hours * SECONDS_PER_HOUR as f64) as i64),
        false => Some(i64::MAX),
    }
}

/// Returns the time zone of the statement that runs on this thread.
pub fn current() -> Zone {
    CURRENT.with_borrow(|current| current.zone)
}

/// Returns the name of this time zone.
pub fn name() -> String {
    CURRENT.with_borrow(|current| current.name().to_owned())
}

/// Returns the name that a background job needs to run in this time zone. `None` for
/// [`TimeZone::UTC`].
pub fn name_for_job() -> Option<String> {
    CURRENT.with_borrow(|current| current.name.as_deref().map(str::to_owned))
}

/// Returns true if a TIMESTAMP or DATE ignores the zone in a text, as in PostgreSQL. Otherwise the
/// text is converted to UTC, because these types are in UTC in HTTP responses.
pub fn ignores_zone_of_text() -> bool {
    CURRENT.with_borrow(|current| current.name.is_some())
}

/// Returns true if the time zone is UTC. Conversions of times then do not change their numbers.
pub fn is_utc() -> bool {
    CURRENT.with_borrow(TimeZone::is_utc)
}

/// Runs `run` with the time zone UTC.
pub fn in_utc<T>(run: impl FnOnce() -> T) -> T {
    let _entered = TimeZone::UTC.enter();
    run()
}

/// Returns the abbreviation of the time zone at an instant, such as `CEST`. For a zone that is
/// given by its offset, this is the first part of its name.
pub fn abbreviation_at(instant: i64) -> String {
    current().abbreviation_at(instant).unwrap_or_else(|| {
        let name = name();
        match name.strip_prefix('<').and_then(|name| name.split_once('>')) {
            Some((abbreviation, _)) => abbreviation.to_owned(),
            None => {
                let letters = name.chars().take_while(char::is_ascii_alphabetic);
                letters.collect()
            }
        }
    })
}

/// Converts a local time, which was read from a text without an offset, to an instant. Both are in
/// microseconds since 1970. Returns `None` if the result is out of range.
pub fn instant_of_text(local: i64) -> Option<i64> {
    let zone = current();
    if !zone.is_utc() {
        HAS_LOCAL_TEXT.set(true);
    }
    zone.instant_of(local)
}

/// Must be called before planning an expression or a query that is stored, such as a default or a
/// view. [`end_definition`] must follow.
pub fn begin_definition() {
    HAS_LOCAL_TEXT.set(false);
}

/// Must be called after planning an expression or a query that is stored.
///
/// # Errors
/// `INVALID_SQL` if a text such as `'2024-07-01'` was read in another time zone than UTC. The text
/// will be stored, but sessions have different time zones.
pub fn end_definition() -> Result<()> {
    if !HAS_LOCAL_TEXT.take() {
        return Ok(());
    }
    let message = format!(
        "not supported: a time without an offset in a definition, while the time zone is {}; write \
         an offset, as in '2024-07-01 00:00+00'",
        name()
    );
    Err(SqlState::Unsupported.invalid(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_have_postgresqls_names() {
        let names = [
            ("europe/berlin", "Europe/Berlin"),
            ("EST5EDT", "EST5EDT"),
            ("CET", "CET"),
            ("etc/utc", "Etc/UTC"),
            ("est5", "EST5"),
            ("GMT+8", "GMT+8"),
            ("+5:30", "+5:30"),
            ("<-08>+08", "<-08>+08"),
            ("-8", "<-08>+08"),
            ("5.5", "<+05:30>-05:30"),
            ("0", "<+00>-00"),
            ("-167.5", "<-167:30>+167:30"),
            ("INTERVAL '-08:00' HOUR TO MINUTE", "<-08>+08"),
            ("interval '2 hours'", "<+02>-02"),
        ];
        for (value, name) in names {
            let zone = TimeZone::parse(value).map(|zone| zone.name().to_owned());
            assert_eq!(zone.as_deref(), Ok(name), "{value}");
            // The session's time zone is sent to other nodes by this name, so they must parse it as
            // the same zone.
            assert!(TimeZone::parse(name).is_ok_and(|zone| zone.name() == name));
        }
        let unknown = [
            "",
            "PST",
            "CEST",
            "Z",
            "foo",
            "168",
            "-168",
            "nan",
            "INTERVAL '1 day'",
            "Europe/Berlin ",
        ];
        for value in unknown {
            let error = TimeZone::parse(value).expect_err(value);
            let message = format!("invalid value for parameter \"TimeZone\": \"{value}\"");
            assert_eq!(error, Error::new(ErrorCode::InvalidParameter, message));
        }
    }

    #[test]
    fn zones_end_with_their_scope() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        {
            let _berlin = berlin.enter();
            assert_eq!((is_utc(), name().as_str()), (false, "Europe/Berlin"));
            assert!(in_utc(is_utc));
            assert_eq!(name(), "Europe/Berlin");
        }
        assert!(is_utc());
    }

    #[test]
    fn definitions_have_no_times_of_a_session() {
        let berlin = TimeZone::parse("Europe/Berlin").unwrap();
        begin_definition();
        assert_eq!(instant_of_text(0), Some(0));
        assert_eq!(end_definition(), Ok(()));
        let _berlin = berlin.enter();
        begin_definition();
        assert_eq!(instant_of_text(0), Some(-3_600_000_000));
        assert!(end_definition().is_err());
        assert_eq!(end_definition(), Ok(()));
    }
}
