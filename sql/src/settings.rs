//! PostgreSQL's settings and their values in Duet.

use std::collections::BTreeMap;

use crate::time_zone;

/// Settings that clients cannot set freely, as names in lower case with their default values. Most
/// accept no other value. The time zone, `intervalstyle` and the transaction modes do.
pub const SETTINGS: &[(&str, &str)] = &[
    ("bytea_output", "hex"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("default_table_access_method", "heap"),
    ("default_transaction_deferrable", "off"),
    ("default_transaction_isolation", "repeatable read"),
    ("default_transaction_read_only", "off"),
    ("in_hot_standby", "off"),
    ("integer_datetimes", "on"),
    ("intervalstyle", "postgres"),
    ("is_superuser", "off"),
    ("lc_collate", "C"),
    ("lc_ctype", "C"),
    ("max_identifier_length", "63"),
    ("max_index_keys", "32"),
    ("role", "none"),
    ("server_encoding", "UTF8"),
    ("server_version", "15.0"),
    ("server_version_num", "150000"),
    ("session_authorization", "default"),
    ("standard_conforming_strings", "on"),
    ("timezone", "UTC"),
    ("transaction_deferrable", "off"),
    ("transaction_isolation", "repeatable read"),
    ("transaction_read_only", "off"),
];

/// The other settings, which clients can change, with their default values. Only
/// `duet.copy_in_parts` has an effect.
pub const DEFAULT_SETTINGS: &[(&str, &str)] = &[
    ("application_name", ""),
    ("client_min_messages", "notice"),
    ("default_tablespace", ""),
    ("duet.copy_in_parts", "off"),
    ("extra_float_digits", "1"),
    ("idle_in_transaction_session_timeout", "0"),
    ("jit", "off"),
    ("lc_messages", "C"),
    ("lc_monetary", "C"),
    ("lc_numeric", "C"),
    ("lc_time", "C"),
    ("lock_timeout", "0"),
    ("row_security", "on"),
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
        _ => (*value).to_owned(),
    })
}
