//! PostgreSQL's settings and their values in Duet.

use std::collections::BTreeMap;

use sql_syntax::unsupported;
use types::{Error, ErrorCode, Result, SqlState};

use crate::time_zone;
use crate::values::datetime::zone_data::ZoneData;
pub use sql_syntax::names::{DEFAULT_ISOLATION, JSON_AS_JSON};
pub use sql_syntax::parse::switch;

/// The setting that limits the time of each statement.
pub const STATEMENT_TIMEOUT: &str = "statement_timeout";
/// The setting that limits the time for which a statement waits for a lock.
pub const LOCK_TIMEOUT: &str = "lock_timeout";
/// The setting that, when it is off, fails the statements that policies bind.
pub const ROW_SECURITY: &str = "row_security";
/// The setting whose value [`REPLICA`] turns off triggers and the actions of foreign keys.
pub const REPLICATION_ROLE: &str = "session_replication_role";
/// See [`REPLICATION_ROLE`].
pub const REPLICA: &str = "replica";
/// The setting that, when it is off, lets DataFusion run all queries other than reads by key.
pub const DIRECT_EXECUTOR: &str = "duet.direct_executor";
/// The units of a timeout with their milliseconds, from the longest to the shortest.
const TIME_UNITS: [(&str, u32); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("min", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Settings that clients cannot set freely, as names in lower case with their default values. Most
/// accept no other value. The time zone, `intervalstyle`, [`REPLICATION_ROLE`] and the transaction
/// modes do.
pub const SETTINGS: &[(&str, &str)] = &[
    ("array_nulls", "on"),
    ("bytea_output", "hex"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("default_table_access_method", "heap"),
    ("default_text_search_config", "pg_catalog.english"),
    ("default_transaction_deferrable", "off"),
    ("default_transaction_isolation", "repeatable read"),
    ("default_transaction_read_only", "off"),
    ("in_hot_standby", "off"),
    ("integer_datetimes", "on"),
    ("intervalstyle", "postgres"),
    ("is_superuser", "off"),
    ("lc_collate", "C"),
    ("lc_ctype", "C"),
    ("lc_monetary", "C"),
    ("lc_numeric", "C"),
    ("lc_time", "C"),
    ("max_identifier_length", "63"),
    ("max_index_keys", "32"),
    ("role", "none"),
    ("server_encoding", "UTF8"),
    ("server_version", "15.0"),
    ("server_version_num", "150000"),
    ("session_authorization", "default"),
    (REPLICATION_ROLE, "origin"),
    ("standard_conforming_strings", "on"),
    ("timezone", "UTC"),
    ("timezone_abbreviations", "Default"),
    ("timezone_version", ZoneData::Current.name()),
    ("transaction_deferrable", "off"),
    ("transaction_isolation", "repeatable read"),
    ("transaction_read_only", "off"),
    ("transform_null_equals", "off"),
];

/// The other settings, which clients can change, with their default values. Only
/// `duet.copy_in_parts`, [`DIRECT_EXECUTOR`], [`LOCK_TIMEOUT`], [`ROW_SECURITY`] and
/// [`STATEMENT_TIMEOUT`] have an effect.
pub const DEFAULT_SETTINGS: &[(&str, &str)] = &[
    ("application_name", ""),
    ("client_min_messages", "notice"),
    ("default_tablespace", ""),
    ("duet.copy_in_parts", "off"),
    (DIRECT_EXECUTOR, "on"),
    ("extra_float_digits", "1"),
    ("idle_in_transaction_session_timeout", "0"),
    ("jit", "off"),
    (JSON_AS_JSON, "all"),
    ("lc_messages", "C"),
    ("lock_timeout", "0"),
    (ROW_SECURITY, "on"),
    ("statement_timeout", "0"),
    ("synchronous_commit", "on"),
];

/// Returns the value of a setting in this session, or None for an unknown one. `changed` are the
/// settings that the session has changed.
pub fn value(name: &str, changed: Option<&BTreeMap<String, String>>) -> Option<String> {
    let name = name.to_ascii_lowercase();
    if let Some(value) = changed.and_then(|changed| changed.get(&name)) {
        return Some(value.clone());
    }
    let mut settings = SETTINGS.iter().chain(DEFAULT_SETTINGS);
    let (name, value) = settings.find(|(known, _)| *known == name)?;
    Some(match *name {
        "timezone" => time_zone::name(),
        "timezone_version" => ZoneData::in_use().name().to_owned(),
        _ => (*value).to_owned(),
    })
}

/// Returns the name of a setting as PostgreSQL spells it in results. `name` is in lower case.
pub fn shown_name(name: &str) -> &str {
    match name {
        "datestyle" => "DateStyle",
        "intervalstyle" => "IntervalStyle",
        "timezone" => "TimeZone",
        other => other,
    }
}

/// Returns the error for a setting that does not exist here.
pub fn unknown(name: &str) -> Error {
    let code = ErrorCode::InvalidParameter;
    match unsupported::of_setting(&name.to_ascii_lowercase()) {
        Some(message) => SqlState::Unsupported.error(code, message),
        None => SqlState::UndefinedObject.error(
            code,
            format!("unrecognized configuration parameter \"{name}\""),
        ),
    }
}

/// Parses the value of a timeout, such as `500` or `1.5s`, and returns its milliseconds. 0 means no
/// timeout.
///
/// # Errors
/// `INVALID_PARAMETER` if the value is not a number with an optional unit, or is out of range.
pub fn timeout_ms(name: &str, value: &str) -> Result<u32> {
    let invalid = |message: String| Error::new(ErrorCode::InvalidParameter, message);
    let text = value.trim();
    let number = text.trim_end_matches(|last: char| last.is_ascii_alphabetic());
    let factor = match &text[number.len()..] {
        "" => Some(1.0),
        "us" => Some(0.001),
        unit => {
            let found = TIME_UNITS.iter().find(|(known, _)| *known == unit);
            found.map(|(_, ms)| f64::from(*ms))
        }
    };
    let (Ok(number), Some(factor)) = (number.trim_end().parse::<f64>(), factor) else {
        return Err(invalid(format!(
            "invalid value for parameter \"{name}\": \"{value}\"; write a number with the unit \
             us, ms, s, min, h or d"
        )));
    };
    let ms = (number * factor).round_ties_even();
    match (0.0..=f64::from(i32::MAX)).contains(&ms) {
        true => Ok(ms as u32),
        false => Err(invalid(format!(
            "{text} is outside the valid range for parameter \"{name}\" (0 .. {} ms)",
            i32::MAX
        ))),
    }
}

/// Returns a timeout as SHOW returns it: in the longest unit in which it is a whole number.
pub fn shown_timeout(ms: u32) -> String {
    let mut units = TIME_UNITS.iter();
    match units.find(|(_, unit_ms)| ms > 0 && ms.is_multiple_of(*unit_ms)) {
        Some((unit, unit_ms)) => format!("{}{unit}", ms / unit_ms),
        None => ms.to_string(),
    }
}
