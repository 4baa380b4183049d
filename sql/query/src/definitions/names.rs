//! Names and literals in statements.

use std::fmt;

use sql_syntax::names::full_name;
use types::{Error, ErrorCode};

/// The name of a table or another object with its namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FullName {
    /// The namespace.
    pub namespace: String,
    /// The name in the namespace.
    pub name: String,
}

impl FullName {
    /// Returns the name of an object in a namespace.
    pub fn new(namespace: impl Into<String>, name: impl Into<String>) -> FullName {
        FullName {
            namespace: namespace.into(),
            name: name.into(),
        }
    }

    /// Returns the name as people write it, with quotes only where they are needed. Functions such
    /// as `nextval` take it too.
    pub fn text(&self) -> String {
        full_name(&self.namespace, &self.name)
    }
}

/// Formats the name for statements.
impl fmt::Display for FullName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (namespace, name) = (identifier(&self.namespace), identifier(&self.name));
        write!(f, "{namespace}.{name}")
    }
}

/// Returns a name with quotes, for statements.
pub fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns names with quotes, separated by commas.
pub fn identifiers<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<String> = names.into_iter().map(identifier).collect();
    names.join(", ")
}

/// Returns a string literal.
pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Returns `TABLE_NOT_FOUND` for an object of any kind.
pub fn missing(what: &str, name: &str) -> Error {
    let message = format!("{what} \"{name}\" does not exist");
    Error::new(ErrorCode::TableNotFound, message)
}
