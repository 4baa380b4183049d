//! Names of tables, topics and other objects: folding, validation and the default namespace.

use std::borrow::Cow;

use sqlparser::ast::{Function, Ident, ObjectName, ObjectNamePart, TableAlias, TableFactor};
use types::limits::NAME_MAX_BYTES;
use types::opaque::vector;
use types::value::DataType;
use types::{Error, ErrorCode, Result, SqlState};

use crate::unsupported;

/// The namespace of the server's own tables. Users cannot create anything in it.
pub const SYSTEM_NAMESPACE: &str = "system";

/// The setting with the isolation level of new transactions.
pub const DEFAULT_ISOLATION: &str = "default_transaction_isolation";

/// The setting with which PostgreSQL clients see JSON columns as `json` instead of `jsonb`.
pub const JSON_AS_JSON: &str = "json_as_json";

/// Names of PostgreSQL's system columns, which other columns cannot have.
pub const SYSTEM_COLUMNS: [&str; 6] = ["cmax", "cmin", "ctid", "tableoid", "xmax", "xmin"];

/// Built-in types whose names users can give to their own types, as earlier releases allowed.
pub const NOT_RESERVED: [&str; 3] = ["regconfig", "tsquery", "tsvector"];

/// The functions that take or return the numbers of sequences.
pub const SEQUENCE_FUNCTIONS: [&str; 4] = ["currval", "lastval", "nextval", "setval"];

/// Precedes the name of a join in the list of its columns. `USING (a) AS j` is parsed as `USING (a,
/// "\u{1f}j")`, because sqlparser does not support such names. No column has this name, because it
/// contains a control character.
pub const JOIN_NAME: char = '\u{1f}';

/// The schema with which a statement names the temporary objects of its session.
pub const PG_TEMP: &str = "pg_temp";

/// The name of the field that stands for all fields, as in `(value).*`.
pub const ALL_FIELDS: &str = "*";

/// The functions that convert JSON to rows.
pub const RECORD_FUNCTIONS: [&str; 8] = [
    "json_populate_record",
    "json_populate_recordset",
    "json_to_record",
    "json_to_recordset",
    "jsonb_populate_record",
    "jsonb_populate_recordset",
    "jsonb_to_record",
    "jsonb_to_recordset",
];

/// Names of PostgreSQL's types that casts accept, besides those of [`DataType`].
const OTHER_TYPES: [&str; 8] = [
    "bpchar", "char", "decimal", "float", "jsonpath", "name", "oid", "xid",
];

/// Returns true for a name that means a built-in type if it has no namespace.
pub fn is_built_in_type(name: &str) -> bool {
    let is_known = DataType::by_name(&name.to_ascii_uppercase()).is_some();
    (is_known && name != vector::NAME) || OTHER_TYPES.contains(&name)
}

/// Returns the error for a type that does not exist.
pub fn no_type(name: &str) -> Error {
    let last = name.rsplit('.').next().unwrap_or(name);
    // The name can have a length, as in `bit(3)`.
    let word = last.split(['(', ' ']).next().unwrap_or(last);
    match unsupported::of_name(word) {
        Some(message) => SqlState::Unsupported.invalid(message),
        None => SqlState::UndefinedObject.invalid(format!("type \"{name}\" does not exist")),
    }
}

/// Name of the constant column that the parser adds to an empty list, as in `SELECT FROM t`. No
/// result contains it. No column of a table has this name, because it contains a control character.
pub const NO_COLUMNS: &str = "no columns\u{2}";

/// Volatile functions: they return a different value each time.
pub const CHANGING_FUNCTIONS: [&str; 10] = [
    "clock_timestamp",
    "gen_random_uuid",
    "nextval",
    "random",
    "snowflake_id",
    "ulid",
    "uuid",
    "uuid_generate_v4",
    "uuid_v7",
    "uuidv7",
];

/// Functions that return one of their arguments. All arguments must therefore have a common type.
pub const OF_ONE_TYPE: [&str; 4] = ["coalesce", "greatest", "least", "nullif"];

/// Returns true for a call of one of the [`CHANGING_FUNCTIONS`].
pub fn is_changing(call: &Function) -> bool {
    let name = call.name.0.last().and_then(ObjectNamePart::as_ident);
    name.is_some_and(|name| CHANGING_FUNCTIONS.contains(&fold(name).as_str()))
}

/// Returns true for collations that sort texts by their bytes, as all comparisons do.
pub fn sorts_by_bytes(collation: &str) -> bool {
    matches!(collation, "default" | "C" | "POSIX" | "ucs_basic")
}

/// Returns true if a COLLATE clause in an expression has no effect; see [`sorts_by_bytes`].
pub fn has_no_effect(collation: &ObjectName) -> bool {
    let name = collation.0.last().and_then(ObjectNamePart::as_ident);
    name.is_some_and(|name| sorts_by_bytes(&fold(name)))
}

/// Returns the error message for other collations.
pub fn unsupported_collation(name: &str) -> String {
    format!(
        "collation \"{name}\" is not supported: texts are sorted by their bytes, as with COLLATE \
         \"C\""
    )
}

/// The name of a table or topic in a statement, folded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QualifiedName {
    /// The part before the dot, if there is one.
    pub namespace: Option<String>,
    /// The part after the dot, or the whole name.
    pub name: String,
}

impl QualifiedName {
    /// Returns the name that a statement contains, or `None` if it has more than two parts.
    pub fn of(name: &ObjectName) -> Option<QualifiedName> {
        let (namespace, name) = match name.0.as_slice() {
            [name] => (None, name),
            [namespace, name] => (Some(fold(namespace.as_ident()?)), name),
            _ => return None,
        };
        let name = fold(name.as_ident()?);
        Some(QualifiedName { namespace, name })
    }

    /// Returns the error for this name if the session has no namespace.
    pub fn no_namespace(&self) -> Error {
        let name = &self.name;
        let message = format!(
            "no namespace is selected for \"{name}\": write namespace.{name}, or run USE first"
        );
        SqlState::UndefinedSchema.invalid(message)
    }
}

impl std::fmt::Display for QualifiedName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.namespace {
            Some(namespace) => write!(f, "{namespace}.{}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Returns the alias of a table, a subquery, a function or a join in FROM.
pub fn alias_of(factor: &TableFactor) -> Option<&TableAlias> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => alias.as_ref(),
        _ => None,
    }
}

/// Returns the name that an identifier in SQL stands for. As in PostgreSQL, unquoted identifiers
/// fold to lower case, and letters outside ASCII stay as they are.
pub fn fold(ident: &Ident) -> String {
    folded(ident).into_owned()
}

/// Same as [`fold`], but copies only a name that changes.
pub fn folded(ident: &Ident) -> Cow<'_, str> {
    match ident.quote_style.is_none() && ident.value.bytes().any(|byte| byte.is_ascii_uppercase()) {
        true => Cow::Owned(ident.value.to_ascii_lowercase()),
        false => Cow::Borrowed(&ident.value),
    }
}

/// Returns the folded name of an object without its namespace, such as `t` for `demo.T`.
pub fn last_part(name: &ObjectName) -> Option<String> {
    name.0.last()?.as_ident().map(fold)
}

/// Checks the name of a new object. `what` describes it in the error, such as `"user name"`.
///
/// # Errors
/// `INVALID_INPUT` if the name is empty, longer than [`NAME_MAX_BYTES`], or contains a control
/// character.
pub fn check_new(what: &str, name: &str) -> Result<()> {
    let problem = if name.is_empty() {
        "is empty".to_owned()
    } else if name.len() > NAME_MAX_BYTES {
        format!("is longer than {NAME_MAX_BYTES} bytes")
    } else if name.contains(|c: char| c.is_control()) {
        "contains a control character".to_owned()
    } else {
        return Ok(());
    };
    Err(Error::new(
        ErrorCode::InvalidInput,
        format!("the {what} {problem}"),
    ))
}

/// Checks the name of a new namespace, table or topic. Does the same as [`check_new`]. In addition,
/// the name must not contain `.` or `/`, because these separate the parts of qualified names.
pub fn check_new_dotted(what: &str, name: &str) -> Result<()> {
    check_new(what, name)?;
    if name.contains(['.', '/']) {
        return Err(Error::new(
            ErrorCode::InvalidInput,
            format!("the {what} \"{name}\" contains \".\" or \"/\", which separate names"),
        ));
    }
    Ok(())
}

/// Returns the name that PostgreSQL would choose for a constraint, index or sequence, such as
/// `table_column_key`. `number` is added unless it is 0, for objects whose names would be the same.
///
/// If the whole name would be longer than 63 bytes, the names of the table and of the columns are
/// shortened, as in PostgreSQL.
pub fn generated(table: &str, columns: Option<&str>, kind: &str, number: u32) -> String {
    const MAX_BYTES: usize = 63;
    let kind = match number {
        0 => format!("_{kind}"),
        _ => format!("_{kind}{number}"),
    };
    let separator = if columns.is_some() { "_" } else { "" };
    let columns = columns.unwrap_or_default();
    let (mut of_table, mut of_columns) = (table.len(), columns.len());
    while of_table + of_columns + separator.len() + kind.len() > MAX_BYTES {
        match of_table > of_columns {
            true => of_table -= 1,
            false => of_columns -= 1,
        }
    }
    let (table, columns) = (start(table, of_table), start(columns, of_columns));
    format!("{table}{separator}{columns}{kind}")
}

/// Returns the first characters of a text that have at most this number of bytes.
fn start(text: &str, mut bytes: usize) -> &str {
    while !text.is_char_boundary(bytes) {
        bytes -= 1;
    }
    &text[..bytes]
}

/// Returns a name with its namespace, with quotes where they are needed. `nextval` takes such a
/// name.
pub fn full_name(namespace: &str, name: &str) -> String {
    format!("{}.{}", quoted(namespace), quoted(name))
}

/// Returns a name, with quotes if it needs them.
pub fn quoted(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    match name.chars().all(is_plain) && !name.is_empty() {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}
