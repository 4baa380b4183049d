//! The settings of a connection, and the values that they can have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql::settings::{
    DEFAULT_ISOLATION, DEFAULT_SETTINGS as DEFAULTS, REPLICA, REPLICATION_ROLE, ROW_SECURITY,
    SETTINGS as FIXED, switch,
};
use sql::statement::Isolation;
use sql::temporary::PG_TEMP;
use types::interval::IntervalStyle;
use types::limits::PG_SETTING_MAX_BYTES;
use types::{Error, ErrorCode, Result, SqlState};

use crate::limits::PG_SETTINGS_MAX;

/// The namespace of a session that has not chosen another one.
pub const PUBLIC: &str = types::schema::PUBLIC_NAMESPACE;

/// Isolation levels that are accepted without an effect outside of a transaction.
const LEVELS: &[&str] = &["read committed", "read uncommitted"];

/// Other texts that are accepted for settings with a fixed value, because they mean the same as
/// that value.
const SAME: &[(&str, &[&str])] = &[
    ("client_encoding", &["utf-8", "unicode"]),
    (
        "datestyle",
        &["iso", "iso,mdy", "iso,us", "mdy", "mdy,iso", "us", "us,iso"],
    ),
    ("default_text_search_config", &["english"]),
    ("lc_monetary", LOCALES),
    ("lc_numeric", LOCALES),
    ("lc_time", LOCALES),
    ("transaction_isolation", LEVELS),
];

/// Locales that write numbers and dates as `C` does.
const LOCALES: &[&str] = &[
    "posix",
    "c.utf-8",
    "c.utf8",
    "en_us",
    "en_us.utf-8",
    "en_us.utf8",
];

/// The other settings of PostgreSQL that clients can change. Ignoring them changes no result.
const HARMLESS: &str = include_str!("harmless_settings.txt");

/// Settings for which PostgreSQL has more formats than Duet.
const FORMATS: [&str; 4] = [
    "bytea_output",
    "datestyle",
    INTERVAL_STYLE,
    "standard_conforming_strings",
];

/// The setting that lets COPY FROM commit its rows in parts. Its name is valid in PostgreSQL, too.
pub const COPY_IN_PARTS: &str = "duet.copy_in_parts";

/// The setting for the format of intervals in results.
pub const INTERVAL_STYLE: &str = "intervalstyle";
/// The value of [`INTERVAL_STYLE`] for the format of ISO 8601, which Ruby on Rails selects.
const ISO_8601: &str = "iso_8601";
/// The value of [`INTERVAL_STYLE`] for the format that PostgreSQL's tests select.
const VERBOSE: &str = "postgres_verbose";

/// The setting that makes new transactions READ ONLY.
pub const DEFAULT_READ_ONLY: &str = "default_transaction_read_only";
/// The setting that makes new transactions DEFERRABLE.
pub const DEFAULT_DEFERRABLE: &str = "default_transaction_deferrable";

/// Settings that can have other values instead of the fixed one.
const OTHER_VALUES: &[(&str, &str)] = &[
    (DEFAULT_DEFERRABLE, "on"),
    (DEFAULT_ISOLATION, Isolation::ReadCommitted.name()),
    (DEFAULT_ISOLATION, Isolation::ReadUncommitted.name()),
    (DEFAULT_READ_ONLY, "on"),
    (INTERVAL_STYLE, ISO_8601),
    (INTERVAL_STYLE, VERBOSE),
    (REPLICATION_ROLE, REPLICA),
    (REPLICATION_ROLE, "local"),
];

/// The columns in the result of SHOW ALL.
pub const SHOWN_COLUMNS: [&str; 3] = ["name", "setting", "description"];

/// Returns the names of the settings that SHOW ALL lists.
pub fn names() -> BTreeSet<&'static str> {
    let known = FIXED.iter().chain(DEFAULTS).map(|(name, _)| *name);
    known.chain(["search_path"]).collect()
}

/// The settings of one connection that have no fixed value, except for the namespace, the time zone
/// and the timeouts. Only [`COPY_IN_PARTS`] and those in [`OTHER_VALUES`] have an effect.
/// Copies share the texts, so that many savepoints need little memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings(BTreeMap<Arc<str>, Arc<str>>);

/// Returns the schemas in a `search_path`. Unqualified names are looked up in them, in order.
///
/// # Errors
/// INVALID_PARAMETER if the path contains `pg_temp`, because temporary tables always come first.
/// VALUE_TOO_LARGE if it is longer than other settings can be.
pub fn schemas(path: &str) -> Result<Vec<String>> {
    if path.len() > PG_SETTING_MAX_BYTES {
        let message = format!("search_path can have at most {PG_SETTING_MAX_BYTES} bytes");
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    let schemas: Vec<String> = path.split(',').map(identifier).collect();
    if schemas.iter().any(|schema| schema == PG_TEMP) {
        let message =
            "not supported: pg_temp in search_path; temporary tables are always found first";
        return Err(SqlState::Unsupported.error(ErrorCode::InvalidParameter, message));
    }
    Ok(schemas)
}

/// Returns the name that an identifier or a string stands for.
fn identifier(text: &str) -> String {
    let text = text.trim();
    for quote in ["'", "\""] {
        if let Some(inner) = text
            .strip_prefix(quote)
            .and_then(|text| text.strip_suffix(quote))
        {
            return inner.replace(&quote.repeat(2), quote);
        }
    }
    text.to_ascii_lowercase()
}

impl Settings {
    /// Changes a setting.
    ///
    /// # Errors
    /// INVALID_PARAMETER if the setting is unknown or cannot have this value, INVALID_SQL for a
    /// format that is not supported, and VALUE_TOO_LARGE if the connection would have too many.
    pub fn set(&mut self, name: &str, value: Option<String>) -> Result<()> {
        let known = FIXED.iter().chain(DEFAULTS).map(|(name, _)| *name);
        if !known
            .chain(HARMLESS.split_whitespace())
            .any(|of| of == name)
        {
            return Err(sql::settings::unknown(name));
        }
        let Some(value) = value.filter(|value| !value.eq_ignore_ascii_case("default")) else {
            self.0.remove(name);
            return Ok(());
        };
        let is_meant =
            |(known, other): &&(&str, &str)| *known == name && is_same(name, other, &value);
        if let Some((_, other)) = OTHER_VALUES.iter().find(is_meant) {
            self.0.insert(name.into(), (*other).into());
            return Ok(());
        }
        let fixed = FIXED.iter().find(|(known, _)| *known == name);
        if let Some((_, fixed)) = fixed {
            if is_same(name, fixed, &value) {
                self.0.remove(name);
                return Ok(());
            }
            if matches!(name, "role" | "session_authorization") {
                let message = "not supported: SET ROLE and SET SESSION AUTHORIZATION; use EXECUTE \
                               AS USER, or connect as the other user";
                return Err(SqlState::Unsupported.invalid(message));
            }
            let others = OTHER_VALUES.iter().filter(|(known, _)| *known == name);
            let mut known = vec![*fixed];
            known.extend(others.map(|(_, other)| *other));
            let known = known.join(" or ");
            if FORMATS.contains(&name) {
                let message =
                    format!("not supported: this value of {name}; it can only be {known}");
                return Err(SqlState::Unsupported.invalid(message));
            }
            let message = format!("invalid value for parameter \"{name}\": it can only be {known}");
            return Err(Error::new(ErrorCode::InvalidParameter, message));
        }
        if matches!(name, COPY_IN_PARTS | ROW_SECURITY) && switch(&value).is_none() {
            let message = format!("parameter \"{name}\" requires a Boolean value");
            return Err(Error::new(ErrorCode::InvalidParameter, message));
        }
        let others = self.0.keys().filter(|known| ***known != *name).count();
        check_size(name, &value, others)?;
        self.0.insert(name.into(), value.into());
        Ok(())
    }

    /// Returns the value of a setting. Returns INVALID_PARAMETER for an unknown one.
    pub fn get(&self, name: &str) -> Result<String> {
        match self.0.get(name) {
            Some(value) => Ok(value.to_string()),
            None => sql::settings::value(name, None).ok_or_else(|| sql::settings::unknown(name)),
        }
    }

    /// Returns the settings that the client has set and not reset.
    pub fn changed(&self) -> &BTreeMap<Arc<str>, Arc<str>> {
        &self.0
    }

    /// Gives one setting the value that it has in `other`.
    pub fn copy_from(&mut self, other: &Settings, name: &str) {
        match other.0.get_key_value(name) {
            Some((name, value)) => self.0.insert(Arc::clone(name), Arc::clone(value)),
            None => self.0.remove(name),
        };
    }

    /// Returns true if COPY FROM may commit its rows in parts.
    pub fn copies_in_parts(&self) -> bool {
        let value = self.0.get(COPY_IN_PARTS);
        value.and_then(|value| switch(value)).unwrap_or(false)
    }

    /// Returns the format in which the client sees intervals.
    pub fn interval_style(&self) -> IntervalStyle {
        match self.0.get(INTERVAL_STYLE).map(AsRef::as_ref) {
            Some(ISO_8601) => IntervalStyle::Iso8601,
            Some(VERBOSE) => IntervalStyle::PostgresVerbose,
            _ => IntervalStyle::Postgres,
        }
    }

    /// Returns the isolation level of new transactions.
    pub fn isolation(&self) -> Isolation {
        let name = self.0.get(DEFAULT_ISOLATION);
        name.and_then(|name| Isolation::named(name))
            .unwrap_or_default()
    }

    /// Returns true if new transactions are READ ONLY.
    pub fn are_read_only(&self) -> bool {
        self.0.contains_key(DEFAULT_READ_ONLY)
    }

    /// Returns true if new transactions are DEFERRABLE.
    pub fn are_deferrable(&self) -> bool {
        self.0.contains_key(DEFAULT_DEFERRABLE)
    }
}

/// Returns true for a setting such as `app.user`, which has a meaning only for the client.
pub fn is_custom(name: &str) -> bool {
    name.contains('.') && name != COPY_IN_PARTS
}

/// Returns VALUE_TOO_LARGE if a connection that already has `count` settings cannot have this one.
pub fn check_size(name: &str, value: &str, count: usize) -> Result<()> {
    if count < PG_SETTINGS_MAX && name.len() + value.len() <= PG_SETTING_MAX_BYTES {
        return Ok(());
    }
    let message = format!(
        "a connection can have at most {PG_SETTINGS_MAX} settings, each with at most \
         {PG_SETTING_MAX_BYTES} bytes"
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}

/// Returns true if `value` means the same as `fixed`, the only value of the setting.
fn is_same(name: &str, fixed: &str, value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    let others = SAME.iter().find(|(known, _)| *known == name);
    value == fixed.to_ascii_lowercase()
        || Isolation::named(&value).is_some_and(|level| level.name() == fixed)
        || (switch(fixed).is_some() && switch(fixed) == switch(&value))
        || others.is_some_and(|(_, others)| others.contains(&value.replace(", ", ",").as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_settings_keep_their_value() {
        let mut settings = Settings::default();
        let mut set = |name: &str, value: &str| settings.set(name, Some(value.into())).is_ok();
        assert!(set("transaction_isolation", "READ COMMITTED"));
        assert!(set("standard_conforming_strings", "on") && set("role", "none"));
        assert!(set("datestyle", "ISO") && set("datestyle", "mdy"));
        assert!(!set("datestyle", "ISO, DMY") && !set("datestyle", "German"));
        assert!(!set("role", "admin") && !set("session_authorization", "admin"));
        assert!(!set("transaction_read_only", "on"));
        assert!(set("default_transaction_read_only", "true"));
        assert!(!set("default_transaction_read_only", "perhaps"));
        assert!(set("work_mem", "1GB") && !set("shared_buffers", "1GB"));
        assert!(set("default_text_search_config", "english") && set("lc_time", "C.UTF-8"));
        assert!(!set("default_text_search_config", "simple") && !set("lc_time", "de_DE"));
        assert!(!set("timezone_abbreviations", "Australia"));
        assert!(set("application_name", "a"));
        assert!(!set("application_name", &"a".repeat(PG_SETTING_MAX_BYTES)));
        assert_eq!(settings.get("application_name").as_deref(), Ok("a"));
        assert!(settings.get("nonsense").is_err());
        let misspelled = settings.set("default_transaction_readonly", None);
        assert_eq!(
            misspelled.map_err(|of| of.state),
            Err(SqlState::UndefinedObject)
        );
        assert!(settings.are_read_only() && !settings.are_deferrable());
        assert_eq!(settings.get(DEFAULT_READ_ONLY).as_deref(), Ok("on"));
        assert_eq!(settings.get("statement_timeout").as_deref(), Ok("0"));
        assert_eq!(settings.get(COPY_IN_PARTS).as_deref(), Ok("off"));
        assert!(settings.set(COPY_IN_PARTS, Some("perhaps".into())).is_err());
        settings
            .set(COPY_IN_PARTS, Some("On".into()))
            .expect("valid");
        assert!(settings.copies_in_parts());
    }

    #[test]
    fn intervals_have_three_styles() {
        let mut settings = Settings::default();
        for (value, style) in [
            ("ISO_8601", IntervalStyle::Iso8601),
            ("sql_standard", IntervalStyle::Iso8601),
            ("postgres_verbose", IntervalStyle::PostgresVerbose),
            ("postgres", IntervalStyle::Postgres),
        ] {
            let is_known = value != "sql_standard";
            let set = settings.set(INTERVAL_STYLE, Some(value.into()));
            assert_eq!(set.is_ok(), is_known, "{value}");
            assert_eq!(settings.interval_style(), style, "{value}");
        }
    }

    #[test]
    fn the_search_path_is_a_list_of_schemas() {
        for (path, expected) in [
            ("''", vec![""]),
            ("\"$user\", public", vec!["$user", "public"]),
            ("App, PUBLIC", vec!["app", "public"]),
            ("'App'", vec!["App"]),
            ("\"a\"\"b\"", vec!["a\"b"]),
        ] {
            let schemas = schemas(path).unwrap_or_else(|error| panic!("{path}: {error}"));
            assert_eq!(schemas, expected, "{path}");
        }
        assert!(schemas("public, pg_temp").is_err());
        assert!(schemas(&"a".repeat(PG_SETTING_MAX_BYTES + 1)).is_err());
    }
}
