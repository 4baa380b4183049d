//! The types that result columns have in PostgreSQL's protocol, if these are more precise than
//! Duet's own types. Examples are object ids, single letters and arrays.
//!
//! Several of these types have the same Arrow type. The metadata of a field then names the type
//! under [`TYPE_KEY`], as for UUIDs.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use sql_catalog::answer::{ExactType, ResultColumn};
use types::ids::TypeId;
use types::schema::Column;
use types::value::{DataType, ElementType};

use super::convert::{self, TYPE_KEY};
use super::interval::is_interval;
use super::{enums, lists};

/// The object id of the type `"char"`.
pub const CHAR: u32 = 18;
/// The object id of CHAR(n), and of CHAR values without a common length.
const BPCHAR: u32 = 1042;
/// The object id of the type `name`.
const NAME: u32 = 19;
/// The object id of the type `oid`.
const OID: u32 = 26;
/// The object id of REAL. The HTTP API calls both REAL and FLOAT `Float`.
const REAL: u32 = 700;
/// The object id of `json`. Values that do not come from a column of this type are `jsonb`.
const JSON: u32 = 114;
/// The object id of `json[]`.
const JSON_ARRAY: u32 = 199;

/// Types that the metadata of a field can name, with their object ids.
const TAGS: [(&str, u32); 15] = [
    ("char", CHAR),
    ("name", NAME),
    ("int2vector", 22),
    ("regproc", 24),
    ("oid", OID),
    ("xid", 28),
    ("oidvector", 30),
    ("_char", 1002),
    ("_name", 1003),
    ("_oid", 1028),
    ("bpchar", BPCHAR),
    ("regclass", 2205),
    ("regtype", 2206),
    ("regnamespace", 4089),
    ("regrole", 4096),
];

/// Returns the tag for a type of PostgreSQL, or None if the Arrow type determines it.
pub fn tag(type_name: &str) -> Option<&'static str> {
    let type_name = match type_name {
        "sql_identifier" => "name",
        other => other,
    };
    let found = TAGS.iter().find(|(tag, _)| *tag == type_name);
    found.map(|(tag, _)| *tag)
}

/// Returns a field of CHAR values that have no common length, and no blanks at the end.
pub fn bpchar() -> Field {
    whole("bpchar").with_data_type(ArrowType::Utf8)
}

/// Returns a field of 64-bit integers that PostgreSQL clients see as the type `tag`, such as `oid`.
pub fn whole(tag: &str) -> Field {
    let metadata = HashMap::from([(TYPE_KEY.to_owned(), tag.to_owned())]);
    Field::new("", ArrowType::Int64, true).with_metadata(metadata)
}

/// Returns the object id of a column's type. None if Duet's type determines it.
pub fn of_column(column: &Column) -> Option<u32> {
    // Clients see an array of an enum type as an array of texts, which all drivers can read.
    let of_enum = enums::id_of(column).filter(|_| !column.is_enum_array());
    let of_enum = of_enum.map(enums::oid);
    of_enum.or_else(|| match column.has_own_name {
        true => of(&convert::stored_field(column, false)),
        false => of_type(column.data_type),
    })
}

/// Returns [`ResultColumn::exact`] for a table's column.
pub fn exact(column: &Column) -> Option<ExactType> {
    match enums::id_of(column) {
        Some(id) => column.is_enum_array().then(|| enum_array(id)),
        None => convert::has_plain_json(column).then(|| plain_json(column.data_type)),
    }
}

/// Returns the type of arrays of an enum type.
pub fn enum_array(id: TypeId) -> ExactType {
    ExactType {
        oid: enums::array_oid(id),
        fields: vec![enums::oid(id)],
    }
}

/// Returns the type `json`, or `json[]` for an array.
pub fn plain_json(data_type: DataType) -> ExactType {
    ExactType {
        oid: match data_type {
            DataType::Array(_) => JSON_ARRAY,
            _ => JSON,
        },
        fields: Vec::new(),
    }
}

/// Returns true if a result column has the type `json`, and not `jsonb`.
pub fn is_plain_json(column: &ResultColumn) -> bool {
    column.pg_type == Some(JSON)
}

/// Returns true if the exact type of a result column is `json` or `json[]`.
pub fn is_exact_json(column: &ResultColumn) -> bool {
    let exact = column.exact.as_ref();
    exact.is_some_and(|of| [JSON, JSON_ARRAY].contains(&of.oid))
}

/// Returns the object id of a type. None if its name in the HTTP API determines it.
pub fn of_type(data_type: DataType) -> Option<u32> {
    of(&convert::field("", data_type, true))
}

/// Returns the object id of a result column's type. None if Duet's type determines it.
pub fn of(field: &Field) -> Option<u32> {
    if let Some(of) = enums::of(field) {
        return Some(enums::oid(of.id));
    }
    if let Some(of) = convert::opaque_type(field) {
        return Some(of.definition().oid);
    }
    if convert::is_declared_json(field) {
        return Some(JSON);
    }
    let tag = field.metadata().get(TYPE_KEY);
    let tagged = TAGS
        .iter()
        .find(|(known, _)| tag.is_some_and(|t| t == known));
    match (tagged, field.data_type()) {
        (Some((_, oid)), _) => Some(*oid),
        (None, ArrowType::Float32) => Some(REAL),
        (None, ArrowType::List(_)) => {
            // The type does not depend on the number of dimensions.
            let item = lists::innermost(field).0.data_type();
            match lists::element_of(field).map(ElementType::innermost) {
                // Arrays of rows are `json[]`. Those of JSON values become `jsonb[]` below.
                Some(DataType::Json) if !item.is_string() => Some(JSON_ARRAY),
                Some(DataType::Opaque(_)) => Some(lists::data_type(field).name().oid),
                // For example, Arrow has the same type for arrays of UUIDs and arrays of texts.
                Some(element) if element != DataType::Text && item.is_string() => {
                    Some(lists::data_type(field).name().oid)
                }
                _ => array_of(item),
            }
        }
        (None, _) => None,
    }
}

/// Marks `array` as `name[]` or `oid[]` if its element `value` is a `name` or an `oid`. Otherwise
/// returns `array` unchanged.
pub fn array_field(value: &Field, array: FieldRef) -> FieldRef {
    let tag = match of(value) {
        Some(NAME) => "_name",
        Some(OID) => "_oid",
        _ => return array,
    };
    let metadata = HashMap::from([(TYPE_KEY.to_owned(), tag.to_owned())]);
    Arc::new(array.as_ref().clone().with_metadata(metadata))
}

/// Returns the field without its name if its metadata names one of [`TAGS`], and otherwise `None`.
pub fn tagged(field: &Field) -> Option<Field> {
    let tag = field.metadata().get(TYPE_KEY)?;
    TAGS.iter().find(|(known, _)| known == tag)?;
    let metadata = HashMap::from([(TYPE_KEY.to_owned(), tag.clone())]);
    Some(Field::new("", field.data_type().clone(), true).with_metadata(metadata))
}

/// Returns true for a column of type CHAR, with or without a length.
pub fn is_char(field: &Field) -> bool {
    convert::char_length(field).is_some() || of(field) == Some(BPCHAR)
}

/// Returns true for a column of object ids.
pub fn is_oid(field: &Field) -> bool {
    of(field) == Some(OID)
}

/// Returns true for a vector such as `int2vector`. Its subscripts begin with 0 in PostgreSQL, and
/// those of arrays with 1.
pub fn starts_at_zero(field: &Field) -> bool {
    matches!(of(field), Some(22 | 30))
}

/// Returns the object id of the type of arrays with these elements.
fn array_of(item: &ArrowType) -> Option<u32> {
    Some(match item {
        ArrowType::Boolean => 1000,
        ArrowType::Binary => 1001,
        ArrowType::Int16 => 1005,
        ArrowType::Int32 => 1007,
        ArrowType::Int64 | ArrowType::UInt64 => 1016,
        // Arrays of enum values are arrays of their labels.
        ArrowType::Utf8 | ArrowType::Null | ArrowType::LargeBinary => 1009,
        ArrowType::Float32 => 1021,
        ArrowType::Float64 => 1022,
        instant if convert::is_instant(instant) => 1185,
        ArrowType::Timestamp(..) => 1115,
        ArrowType::Date32 => 1182,
        ArrowType::Time64(_) => 1183,
        ArrowType::Decimal128(..) | ArrowType::BinaryView => 1231,
        interval if is_interval(interval) => 1187,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::datatypes::IntervalUnit;

    use super::*;

    #[test]
    fn arrays_and_tagged_columns_have_their_own_types() {
        let plain = Field::new("a", ArrowType::Int64, true);
        assert_eq!(of(&plain), None);
        assert_eq!(of(&whole("oid")), Some(26));
        let real = Field::new("a", ArrowType::Float32, true);
        assert_eq!(of(&real), Some(REAL));
        let month_day_nano = ArrowType::Interval(IntervalUnit::MonthDayNano);
        let list = |item| ArrowType::List(Arc::new(Field::new_list_field(item, true)));
        let of_list = |item| of(&Field::new("a", list(item), true));
        assert_eq!(of_list(ArrowType::Int32), Some(1007));
        assert_eq!(of_list(month_day_nano), Some(1187));
        assert_eq!(of_list(list(ArrowType::Utf8)), Some(1009));
    }
}
