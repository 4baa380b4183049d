//! The settings that a client chooses when it connects. They are the defaults of its session, to
//! which RESET returns.

use std::collections::{BTreeMap, HashMap};

use crate::limits::PG_APPLICATION_NAME_MAX_BYTES;

/// Parameters of a startup message that are not settings.
const OTHER_PARAMETERS: [&str; 4] = ["database", "options", "replication", "user"];

/// Returns the settings of a startup message by their names in lower case, including those in its
/// parameter `options`, such as `-c search_path=shop`.
pub fn settings(parameters: &HashMap<String, String>) -> BTreeMap<String, String> {
    let options = parameters.get("options").map(|options| words(options));
    let options = options.iter().flatten().filter_map(|word| {
        let word = word
            .strip_prefix("--")
            .or(word.strip_prefix("-c"))
            .unwrap_or(word);
        let (name, value) = word.split_once('=')?;
        Some((name.replace('-', "_"), value.to_owned()))
    });
    // As in PostgreSQL, a parameter replaces an option with the same name.
    let all = options.chain(parameters.clone());
    let all = all.map(|(name, value)| (name.to_ascii_lowercase(), value));
    let user = parameters.get("user").map(String::as_str);
    let all = all.filter(|(name, value)| !is_ignored(name, value, user));
    let mut settings: BTreeMap<String, String> = all.collect();
    if let Some(name) = settings.get_mut("application_name") {
        name.truncate(name.floor_char_boundary(PG_APPLICATION_NAME_MAX_BYTES));
    }
    settings
}

/// Returns true for a parameter that is not a setting, or whose value changes nothing.
fn is_ignored(name: &str, value: &str, user: Option<&str>) -> bool {
    match name {
        // With SQL_ASCII, PostgreSQL does not convert texts either. asyncpg quotes its value.
        "client_encoding" => {
            let name = value.replace(['\'', '-', '_'], "").to_ascii_lowercase();
            ["", "sqlascii", "unicode", "utf8"].contains(&name.as_str())
        }
        // Drivers send this by default, and then use the format that the server reports. Keep a
        // value with another order of day and month, so that the login fails.
        "datestyle" => !["dmy", "euro", "german", "ymd"]
            .iter()
            .any(|order| value.to_ascii_lowercase().contains(order)),
        "role" | "session_authorization" if user == Some(value) => true,
        _ => value.is_empty() || OTHER_PARAMETERS.contains(&name) || name.starts_with("_pq_."),
    }
}

/// Splits a text at blanks. A backslash makes the next character a part of the word.
fn words(text: &str) -> Vec<String> {
    let (mut words, mut word) = (Vec::new(), String::new());
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => word.extend(characters.next()),
            blank if blank.is_whitespace() => words.push(std::mem::take(&mut word)),
            other => word.push(other),
        }
    }
    words.push(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_parameters_or_options() {
        for (name, value, expected) in [
            ("TimeZone", "Asia/Tokyo", "timezone=Asia/Tokyo"),
            ("options", "-c TimeZone=Asia/Tokyo", "timezone=Asia/Tokyo"),
            (
                "options",
                "-ca.b=1 --lock-timeout=2",
                "a.b=1; lock_timeout=2",
            ),
            ("options", r"-c a.b=1\ c=2", "a.b=1 c=2"),
            ("options", "-c role=ann -c datestyle=SQL", ""),
            ("client_encoding", "'utf-8'", ""),
            ("client_encoding", "SQL_ASCII", ""),
            ("client_encoding", "LATIN1", "client_encoding=LATIN1"),
            ("DateStyle", "ISO, DMY", "datestyle=ISO, DMY"),
        ] {
            let parameters = [(name, value), ("user", "ann")];
            let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_owned()));
            let found = settings(&parameters.into()).into_iter();
            let found: Vec<String> = found
                .map(|(name, value)| format!("{name}={value}"))
                .collect();
            assert_eq!(found.join("; "), expected, "{value}");
        }
    }
}
