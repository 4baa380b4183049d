//! Decides what the strings in a JSON column mean. An export writes the number 42 as `"42"`, a
//! string that contains JSON. For other programs, `"42"` is a string.

use std::collections::{BTreeMap, BTreeSet};

use clap::ValueEnum;
use serde::de::IgnoredAny;

use super::rows::BadLine;
use super::warn;

const ADVICE: &str = "give `--json-strings text` to keep the strings, or `--json-strings json` to \
                      read the JSON in them";

/// The meaning of a string in a JSON column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum JsonStrings {
    /// "42" is a string
    Text,
    /// "42" is the number 42, as in an export
    Json,
}

/// The JSON columns of a file.
#[derive(Default)]
pub struct JsonColumns {
    /// The meaning that the user has given.
    pub given: Option<JsonStrings>,
    /// True if `duet export` may have written the file.
    pub is_like_export: bool,
    /// The columns whose type in the file says that their strings contain JSON.
    pub declared: BTreeSet<String>,
    found: BTreeMap<String, FirstLines>,
}

/// The first line with each kind of value in a column.
#[derive(Default)]
struct FirstLines {
    /// A value that is not a string, or a string that does not contain JSON.
    plain: Option<u64>,
    /// A string that contains an object, an array or a quoted string.
    document: Option<u64>,
    /// A string that contains a number, `true`, `false` or `null`.
    scalar: Option<u64>,
}

impl JsonColumns {
    /// Notes a value that is not NULL. `string` is its text if it is a string.
    ///
    /// # Errors
    /// If the string must contain JSON, but does not.
    pub fn survey(&mut self, column: &str, string: Option<&str>, line: u64) -> Result<(), String> {
        let parsed = string.map(|text| serde_json::from_str::<IgnoredAny>(text).map(|_| text));
        match (self.known(column), parsed) {
            (Some(JsonStrings::Json), Some(Err(error))) => {
                return Err(format!("the value is not valid JSON: {error}"));
            }
            (Some(_), _) => {}
            (None, parsed) => {
                let lines = self.found.entry(column.to_owned()).or_default();
                let first = match parsed {
                    Some(Ok(json)) if json.trim_start().starts_with(['{', '[', '"']) => {
                        &mut lines.document
                    }
                    Some(Ok(_)) => &mut lines.scalar,
                    _ => &mut lines.plain,
                };
                first.get_or_insert(line);
            }
        }
        Ok(())
    }

    /// Ends the survey. Warns about a column that only the look of the file has decided.
    ///
    /// # Errors
    /// If a column has values of both meanings, or none that shows the meaning.
    pub fn conclude(&self) -> Result<(), BadLine> {
        for (column, lines) in &self.found {
            let (line, problem) = match (lines.plain, lines.document, lines.scalar) {
                (Some(plain), Some(document), _) => (
                    plain,
                    format!(
                        "this value is not a string with JSON in it, but the one in row or line {document} is"
                    ),
                ),
                (None, None, Some(_)) if self.is_like_export => {
                    warn(&format!(
                        "column {column:?}: a string such as \"42\" is read as the JSON in it, as \
                         an export means it; `--json-strings text` keeps the strings"
                    ));
                    continue;
                }
                (None, None, Some(scalar)) => {
                    (scalar, "a string such as \"42\" is ambiguous".to_owned())
                }
                _ => continue,
            };
            let reason = format!("column {column:?}: {problem}; {ADVICE}");
            return Err(BadLine { line, reason });
        }
        Ok(())
    }

    /// Returns true if the strings in a column are JSON strings, and false if they contain JSON.
    pub fn has_plain_strings(&self, column: &str) -> bool {
        match self.known(column) {
            Some(meaning) => meaning == JsonStrings::Text,
            None => self
                .found
                .get(column)
                .is_some_and(|lines| lines.plain.is_some()),
        }
    }

    /// Returns the meaning if it does not depend on the values.
    fn known(&self, column: &str) -> Option<JsonStrings> {
        match self.declared.contains(column) {
            true => Some(JsonStrings::Json),
            false => self.given,
        }
    }
}
