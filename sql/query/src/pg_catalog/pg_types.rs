//! The types in `pg_type`: those that Duet stores or returns, the types of the catalog's columns,
//! and their arrays.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use sql_functions::values::composites::RowType;
use sql_functions::values::{convert, enums, lists, wire_types};
use types::numeric::Digits;
use types::opaque::{self, vector};
use types::schema::{Column, TextLength};
use types::value::{DECIMAL_PRECISION_MAX, DataType};

/// A type of PostgreSQL.
#[derive(Debug)]
pub struct PgType {
    /// Object id.
    pub oid: u32,
    /// Internal name, such as `int4`.
    pub name: &'static str,
    /// Length in bytes. Negative if it varies.
    pub length: i64,
    /// True if PostgreSQL passes the type by value, false if by reference (`typbyval`).
    pub by_value: bool,
    /// `b` for an ordinary type, `p` for a pseudo-type.
    pub kind: &'static str,
    /// Category of similar types, such as `N` for numbers. PostgreSQL uses it to choose operators.
    pub category: &'static str,
    /// True if PostgreSQL prefers conversions to this type over those to others of its category.
    pub is_preferred: bool,
    /// Type of the elements of an array, or 0.
    pub element: u32,
    /// Type of arrays with such elements, or 0.
    pub array: u32,
    /// Alignment, such as `i` for four bytes.
    pub align: &'static str,
    /// The way in which PostgreSQL stores long values (TOAST), such as `x` if it can compress them.
    pub storage: &'static str,
    /// Collation of texts, or 0.
    pub collation: u32,
    /// Functions that read and write a value as text and in binary. `-` if there is none.
    pub functions: [&'static str; 4],
}

static TYPES: LazyLock<BTreeMap<u32, PgType>> = LazyLock::new(|| {
    let opaque = opaque::TYPES.iter().flat_map(|of| of.pg_type.lines());
    let types = include_str!("types.txt").lines().chain(opaque);
    let types = types.filter_map(parse);
    types.map(|of| (of.oid, of)).collect()
});

/// The names of PostgreSQL's input and output functions for these types, by object id.
static FUNCTIONS: LazyLock<BTreeMap<u32, &'static str>> = LazyLock::new(|| {
    let opaque = opaque::TYPES.iter().flat_map(|of| of.pg_proc.lines());
    let functions = include_str!("functions.txt").lines().chain(opaque);
    let functions = functions.filter_map(|line| line.split_once(' '));
    functions
        .filter_map(|(oid, name)| Some((oid.parse().ok()?, name)))
        .collect()
});

/// Reads a line with the fields of a type, in the order of [`PgType`].
fn parse(line: &'static str) -> Option<PgType> {
    let fields: Vec<&'static str> = line.split(' ').collect();
    let &[
        oid,
        name,
        length,
        by_value,
        kind,
        category,
        preferred,
        element,
        array,
        align,
        storage,
        collation,
        ref functions @ ..,
    ] = fields.as_slice()
    else {
        return None;
    };
    Some(PgType {
        oid: oid.parse().ok()?,
        name,
        length: length.parse().ok()?,
        by_value: by_value == "t",
        kind,
        category,
        is_preferred: preferred == "t",
        element: element.parse().ok()?,
        array: array.parse().ok()?,
        align,
        storage,
        collation: collation.parse().ok()?,
        functions: <[&str; 4]>::try_from(functions).ok()?,
    })
}

impl PgType {
    /// Returns true for the types of the extension `vector`, which are in the schema `public`.
    pub fn is_vector(&self) -> bool {
        self.name.trim_start_matches('_') == vector::NAME
    }
}

/// Returns all types, by object id.
pub fn all() -> impl Iterator<Item = &'static PgType> {
    TYPES.values()
}

/// Returns the type with this object id.
pub fn by_oid(oid: u32) -> Option<&'static PgType> {
    TYPES.get(&oid)
}

/// Returns the type of the elements of an array or vector, and `None` for other types.
pub fn element_of(array: u32) -> Option<u32> {
    let array = by_oid(array)?;
    (array.category == "A").then_some(array.element)
}

/// Returns the type of arrays with such elements.
pub fn array_of(element: u32) -> Option<u32> {
    let element = by_oid(element)?;
    (element.array != 0).then_some(element.array)
}

/// Returns the object ids and names of all functions in `pg_proc`.
pub fn functions() -> impl Iterator<Item = (u32, &'static str)> {
    FUNCTIONS.iter().map(|(oid, name)| (*oid, *name))
}

/// Returns the name of a function, as PostgreSQL shows its object id.
pub fn function_name(oid: i64) -> String {
    let found = u32::try_from(oid).ok().and_then(|oid| FUNCTIONS.get(&oid));
    match found {
        Some(name) => (*name).to_owned(),
        None if oid == 0 => "-".to_owned(),
        None => oid.to_string(),
    }
}

/// Returns the object id of a function, or 0 if there is none of this name.
pub fn function_oid(name: &str) -> u32 {
    let mut all = functions();
    all.find(|(_, known)| *known == name)
        .map_or(0, |(oid, _)| oid)
}

/// Names in SQL that differ from the internal names.
const SQL_NAMES: [(&str, &str); 13] = [
    ("bool", "boolean"),
    ("bpchar", "character"),
    ("char", "\"char\""),
    ("float4", "real"),
    ("float8", "double precision"),
    ("int2", "smallint"),
    ("int4", "integer"),
    ("int8", "bigint"),
    ("time", "time without time zone"),
    ("timestamp", "timestamp without time zone"),
    ("timestamptz", "timestamp with time zone"),
    ("timetz", "time with time zone"),
    ("varchar", "character varying"),
];

/// Further names that SQL accepts.
const ALIASES: [(&str, &str); 6] = [
    ("int4", "int"),
    ("float8", "float"),
    ("numeric", "decimal"),
    ("varchar", "string"),
    ("timestamptz", "datetime"),
    ("bytea", "bytes"),
];

/// Returns a type by a name in SQL, such as `integer`, `int4`, `text[]` or `"pg_catalog"."int4"`.
pub fn by_name(name: &str) -> Option<&'static PgType> {
    let name = name.trim();
    if let Some(item) = name.strip_suffix("[]") {
        return by_oid(by_name(item)?.array);
    }
    if let Some(internal) = name.strip_prefix("\"public\".\"") {
        let internal = internal.strip_suffix('"')?;
        let is_extension = internal.trim_start_matches('_') == vector::NAME;
        return all().find(|of| is_extension && of.name == internal);
    }
    if let Some(internal) = name.strip_prefix("\"pg_catalog\".\"") {
        let internal = internal.strip_suffix('"')?;
        return all().find(|of| of.name == internal);
    }
    let name = name.strip_prefix("pg_catalog.").unwrap_or(name);
    let extension = name.strip_prefix("public.");
    let name = extension
        .filter(|name| name.starts_with(vector::NAME))
        .unwrap_or(name);
    // A length in parentheses does not change the type.
    let name = name.split('(').next().unwrap_or(name).trim_end();
    let name = name.to_ascii_lowercase();
    let mut known = SQL_NAMES.iter().chain(&ALIASES);
    let internal = known.find(|(_, known)| *known == name);
    let internal = internal.map_or(name.as_str(), |(internal, _)| *internal);
    all().find(|of| of.name == internal)
}

/// Returns the name of a type as SQL, as PostgreSQL's `format_type` does. `modifier` contains a
/// length or a precision. It is -1 if the type has none, and `None` if it does not matter.
pub fn format(oid: i64, modifier: Option<i64>) -> String {
    let Some(of) = u32::try_from(oid).ok().and_then(by_oid) else {
        let unknown = if oid == 0 { "-" } else { "???" };
        return unknown.to_owned();
    };
    if of.category == "A" && of.name.starts_with('_') {
        return format!("{}[]", format(i64::from(of.element), modifier));
    }
    let name = SQL_NAMES.iter().find(|(internal, _)| *internal == of.name);
    let name = name.map_or(of.name, |(_, name)| *name);
    match (of.name, modifier) {
        ("bpchar" | "varchar", Some(length @ 4..)) => format!("{name}({})", length - 4),
        ("numeric", Some(modifier @ 4..)) => {
            let digits = modifier - 4;
            // Extend the sign of the scale.
            let scale = ((digits & NUMERIC_SCALE) ^ 0x400) - 0x400;
            format!("{name}({},{scale})", (digits >> 16) & 0xffff)
        }
        ("time" | "timetz" | "timestamp" | "timestamptz", Some(digits @ 0..)) => {
            let (word, zone) = name.split_once(' ').unwrap_or((name, ""));
            format!("{word}({digits}) {zone}")
        }
        ("interval", Some(modifier @ 0..)) => {
            format!("{name}({})", modifier & INTERVAL_PRECISION)
        }
        (vector::NAME, Some(length @ 1..)) => format!("{name}({length})"),
        ("bpchar", Some(-1)) => "bpchar".to_owned(),
        _ => name.to_owned(),
    }
}

/// The part of the modifier of NUMERIC(p, s) that contains s, as a signed number.
const NUMERIC_SCALE: i64 = 0x7ff;
/// The part of the modifier of INTERVAL(n) that contains n.
pub const INTERVAL_PRECISION: i64 = 0xffff;
/// The part of the modifier of INTERVAL(n) that contains the allowed fields. This value allows all
/// of them, from years to seconds.
const INTERVAL_FIELDS: i64 = 0x7fff << 16;

/// Returns the object id of the type of a column, and its modifier.
pub fn of_column(column: &Column) -> (u32, i64) {
    if let Some(id) = enums::id_of(column) {
        return match column.is_enum_array() {
            true => (enums::array_oid(id), -1),
            false => (enums::oid(id), -1),
        };
    }
    let varchar = match column.data_type {
        DataType::Array(_) => 1015,
        _ => 1043,
    };
    match column.length {
        Some(TextLength::Varchar(length)) => (varchar, i64::from(length) + 4),
        Some(TextLength::Vector(length)) => (column.data_type.name().oid, length.into()),
        None if column.has_own_name => match column.data_type {
            DataType::Json => (114, -1),
            DataType::Array(of) if of.innermost() == DataType::Json => (199, -1),
            _ => (varchar, -1),
        },
        Some(TextLength::Char(length)) => (1042, i64::from(length) + 4),
        None => {
            let (oid, modifier) = of(column.data_type);
            let fields = match column.data_type {
                DataType::Interval => INTERVAL_FIELDS,
                _ => 0,
            };
            let precision = |digits: u8| fields | i64::from(digits);
            (oid, column.second_digits.map_or(modifier, precision))
        }
    }
}

/// Returns the object id of a type, and its modifier.
pub fn of(data_type: DataType) -> (u32, i64) {
    let (precision, scale) = match data_type {
        DataType::Decimal { precision, scale } if precision < DECIMAL_PRECISION_MAX => {
            (i64::from(precision), i64::from(scale))
        }
        DataType::Numeric(Some(Digits { precision, scale })) => {
            (i64::from(precision), i64::from(scale))
        }
        _ => return (data_type.name().oid, -1),
    };
    (
        data_type.name().oid,
        ((precision << 16) | (scale & NUMERIC_SCALE)) + 4,
    )
}

/// Returns the object id of the type of a result column or an expression.
pub fn of_field(field: &Field) -> u32 {
    if let Some(oid) = wire_types::of(field) {
        return oid;
    }
    match field.data_type() {
        ArrowType::Null => 705,
        ArrowType::Struct(fields) => RowType::of(fields)
            .and_then(|of| of.id)
            .map_or(2249, enums::oid),
        _ if convert::char_length(field).is_some() => 1042,
        _ => of(lists::data_type(field)).0,
    }
}

#[cfg(test)]
mod tests {
    use types::value::ElementType;

    use super::*;

    #[test]
    fn the_lists_are_complete() {
        let opaque = opaque::TYPES.iter().flat_map(|of| of.pg_type.lines());
        let lines = include_str!("types.txt").lines().chain(opaque);
        assert_eq!(all().count(), lines.count());
        for of in all() {
            for function in of.functions.iter().filter(|name| **name != "-") {
                assert_ne!(function_oid(function), 0, "{function}");
            }
            assert!(of.array == 0 || by_oid(of.array).is_some_and(|array| array.element == of.oid));
        }
        for data_type in DataType::ALL {
            let known = by_oid(data_type.name().oid).expect("is in the list");
            if let Ok(element) = ElementType::try_from(data_type) {
                let array = DataType::Array(element).name();
                assert_eq!(array.oid, known.array, "{}", array.postgres);
            }
        }
    }

    #[test]
    fn types_have_postgresqls_names() {
        for (oid, modifier, name) in [
            (23, -1, "integer"),
            (1043, 54, "character varying(50)"),
            (1043, -1, "character varying"),
            (1042, 7, "character(3)"),
            (1700, 655_366, "numeric(10,2)"),
            (1009, -1, "text[]"),
            (1015, 54, "character varying(50)[]"),
            (1114, 0, "timestamp(0) without time zone"),
            (1184, 3, "timestamp(3) with time zone"),
            (1083, -1, "time without time zone"),
            (1186, -1, "interval"),
            (1186, 2_147_418_114, "interval(2)"),
            (22, -1, "int2vector"),
            (18, -1, "\"char\""),
            (0, -1, "-"),
            (77, -1, "???"),
        ] {
            assert_eq!(format(oid, Some(modifier)), name);
        }
        assert_eq!(format(1042, None), "character");
        let oid = |name: &str| by_name(name).map(|of| of.oid);
        assert_eq!(oid("INTEGER"), Some(23));
        assert_eq!(oid("varchar(7)"), Some(1043));
        assert_eq!(oid("pg_catalog.text[]"), Some(1009));
        assert_eq!(oid("timestamp without time zone"), Some(1114));
        assert_eq!(oid("hstore"), None);
    }
}
