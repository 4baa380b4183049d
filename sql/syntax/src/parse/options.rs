//! Parses `WITH (name = value, …)`.

use sqlparser::tokenizer::{Location, Token};
use types::{Error, Result};

use super::tokens::{Tokens, invalid, unsupported};

/// The options of a WITH clause. The parser of a statement takes the options that the statement
/// supports, and then calls [`Options::none_left`] to refuse all others.
#[derive(Default)]
pub(super) struct Options {
    entries: Vec<Entry>,
}

/// An option with its value.
pub(super) struct Entry {
    /// The name in lower case.
    name: String,
    at: Location,
    pub(super) value: OptionValue,
}

/// An option's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum OptionValue {
    /// A string literal, an unquoted word, or a number that can have a fraction.
    Text(String),
    /// A non-negative integer.
    Number(u64),
    /// NULL.
    Null,
    /// A parameter, with its number.
    Param(usize),
}

impl Entry {
    /// Returns the error for a value that the option does not accept. `what` describes the accepted
    /// values.
    pub(super) fn expected(&self, what: &str) -> Error {
        invalid(&format!("option {} must be {what}", self.name), self.at)
    }

    /// Returns the value as a boolean, in one of the forms that PostgreSQL accepts for options.
    /// Returns `None` for other values.
    pub(super) fn boolean(&self) -> Option<bool> {
        match &self.value {
            OptionValue::Number(0) => Some(false),
            OptionValue::Number(1) => Some(true),
            OptionValue::Text(text) => match text.to_ascii_lowercase().as_str() {
                "true" | "on" => Some(true),
                "false" | "off" => Some(false),
                _ => None,
            },
            _ => None,
        }
    }
}

impl Options {
    /// Parses the WITH clause. Returns no options if the statement has no such clause.
    pub(super) fn parse(tokens: &mut Tokens<'_>) -> Result<Options> {
        match tokens.take_words(&["WITH"]) {
            true => Options::list(tokens),
            false => Ok(Options::default()),
        }
    }

    /// Parses the options in parentheses.
    pub(super) fn list(tokens: &mut Tokens<'_>) -> Result<Options> {
        let entries = tokens.parenthesized(entry)?;
        let repeated = entries
            .iter()
            .enumerate()
            .find(|(i, entry): &(usize, &Entry)| {
                entries[..*i].iter().any(|other| other.name == entry.name)
            });
        match repeated {
            Some((_, entry)) => {
                let message = format!("option {} specified more than once", entry.name);
                Err(invalid(&message, entry.at))
            }
            None => Ok(Options { entries }),
        }
    }

    /// Removes and returns the option with this name, which must be in lower case.
    pub(super) fn take(&mut self, name: &str) -> Option<Entry> {
        let position = self.entries.iter().position(|entry| entry.name == name)?;
        Some(self.entries.remove(position))
    }

    /// Removes those of these options whose value is NULL.
    pub(super) fn ignore_null(&mut self, names: &[&str]) {
        self.entries.retain(|entry| {
            entry.value != OptionValue::Null || !names.contains(&entry.name.as_str())
        });
    }

    /// Removes the options that PostgreSQL has for the storage of tables. They have no effect.
    pub(super) fn ignore_storage(&mut self) {
        self.entries.retain(|entry| !is_of_storage(&entry.name));
    }

    /// Removes the options of views that have no effect. All views behave as with
    /// `security_invoker = true`, so they show no rows that `security_barrier` would have to hide.
    ///
    /// # Errors
    /// `INVALID_SQL` for another value.
    pub(super) fn ignore_security(&mut self) -> Result<()> {
        if let Some(entry) = self.take("security_invoker")
            && entry.boolean() != Some(true)
        {
            let message = "not supported: security_invoker = false; a view has the permissions of \
                           its reader, so use GRANT on its tables";
            return Err(match entry.boolean() {
                Some(_) => unsupported(message, entry.at),
                None => entry.expected("true"),
            });
        }
        match self.take("security_barrier") {
            Some(entry) if entry.boolean().is_none() => Err(entry.expected("true or false")),
            _ => Ok(()),
        }
    }

    /// Returns an error if any options are left. `known` lists the supported ones.
    pub(super) fn none_left(&self, known: &str) -> Result<()> {
        match self.entries.first() {
            None => Ok(()),
            Some(entry) => Err(invalid(
                &format!("unrecognized option {}; options are {known}", entry.name),
                entry.at,
            )),
        }
    }
}

/// Options that PostgreSQL has for the storage of indexes.
pub(super) const OF_INDEXES: [&str; 10] = [
    "autosummarize",
    "buffering",
    "deduplicate_items",
    "ef_construction",
    "fastupdate",
    "fillfactor",
    "gin_pending_list_limit",
    "lists",
    "m",
    "pages_per_range",
];

/// Accepts the options for the storage of an index. They have no effect.
pub(super) fn index_storage(mut options: Options) -> Result<()> {
    for name in OF_INDEXES {
        options.take(name);
    }
    options.none_left("those of PostgreSQL for storage, such as fillfactor")
}

/// Takes TABLESPACE, if it is next. There is only the default tablespace.
pub(super) fn tablespace(tokens: &mut Tokens<'_>) -> Result<()> {
    if !tokens.take_words(&["TABLESPACE"]) {
        return Ok(());
    }
    let at = tokens.location();
    match tokens.name("a tablespace")?.as_str() {
        "pg_default" => Ok(()),
        name => {
            let message = format!("tablespace \"{name}\" does not exist");
            Err(invalid(&message, at))
        }
    }
}

/// Returns true for an option that PostgreSQL has for the storage of tables.
pub(super) fn is_of_storage(name: &str) -> bool {
    let name = name.strip_prefix("toast.").unwrap_or(name);
    name.starts_with("autovacuum_")
        || matches!(
            name,
            "fillfactor"
                | "parallel_workers"
                | "toast_tuple_target"
                | "vacuum_index_cleanup"
                | "vacuum_truncate"
        )
}

fn entry(tokens: &mut Tokens<'_>) -> Result<Entry> {
    let at = tokens.location();
    let mut name = tokens.name("an option")?;
    if tokens.take(&Token::Period) {
        name = format!("{name}.{}", tokens.name("an option")?);
    }
    // As in PostgreSQL, an option without a value is true.
    let value = if tokens.at(&Token::Comma) || tokens.at(&Token::RParen) {
        OptionValue::Text("true".to_owned())
    } else {
        value(tokens, &name)?
    };
    Ok(Entry { name, at, value })
}

fn value(tokens: &mut Tokens<'_>, name: &str) -> Result<OptionValue> {
    tokens.expect(&Token::Eq)?;
    Ok(if let Some(number) = tokens.param()? {
        OptionValue::Param(number)
    } else if tokens.take_words(&["NULL"]) {
        OptionValue::Null
    } else if tokens.at_number() && is_of_storage(name) {
        // The value is ignored. Parse it as an expression, because it can have a decimal point.
        let _value = tokens.expr()?;
        OptionValue::Null
    } else if tokens.at_number() && name == "max_per_second" {
        // Only this option takes a fraction.
        OptionValue::Text(tokens.number(name)?)
    } else if tokens.at_number() {
        OptionValue::Number(tokens.number(name)?)
    } else {
        OptionValue::Text(tokens.name_or_string_any("a value")?)
    })
}
