//! Converts between SQL values and Arrow arrays.
//!
//! Arrow has no types for UUID, JSON and FILE. Such columns are Arrow strings, and the metadata of
//! their field names the SQL type. UUIDs are strings in canonical form, which sort like the UUIDs
//! themselves. A projection keeps the metadata of a column. The result of any other expression has
//! the SQL type that corresponds to its Arrow type. [`enums`], [`numerics`] and [`opaque`] describe
//! the values of enum types, of NUMERIC and of the types in [`types::opaque`].
//!
//! Both TIMESTAMP and DATETIME, which is TIMESTAMP WITH TIME ZONE, are Arrow timestamps in UTC.
//! Their Arrow types use different names for this zone, `+00:00` and `UTC`, so that the two types
//! can be distinguished even in the results of expressions.

mod nested;

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::types::{
    Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type,
    IntervalMonthDayNanoType, Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, BinaryViewBuilder, BooleanBuilder, LargeBinaryBuilder,
    PrimitiveBuilder, StringBuilder,
};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType as ArrowType, Field, IntervalUnit, Schema, TimeUnit,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::util::display::FormatOptions;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use sql_catalog::answer::ResultColumn;
use types::SqlState;
use types::cell::{padded, to_text};
use types::enum_type::EnumType;
use types::opaque::OpaqueType;
use types::schema::{Column, TextLength};
use types::value::{DECIMAL_PRECISION_MAX, DataType, Value};

pub use self::nested::member_name;
use self::nested::nested_values;
use super::lists::{self, ListBuilder};
use super::{enums, interval, numerics, opaque};
use crate::errors::external;

/// Metadata key for the SQL type of a field, set if the Arrow type does not determine it.
pub const TYPE_KEY: &str = "duet.type";
/// Value of [`TYPE_KEY`] for a row that has become a text. Tables cannot have such columns.
pub const RECORD: &str = "record";
/// Value of [`TYPE_KEY`] for such a text that one part of a statement passes to another.
pub const PASSED_RECORD: &str = "passed record";
/// Value of [`TYPE_KEY`] for CHAR(n). The length follows in parentheses.
const CHAR: &str = "Char";
/// Metadata key for the flags of a table's column. Its value lists them as [`flags`] returns them,
/// and [`JSON_FLAG`] or [`EXACT_FLAG`], separated by commas.
const FLAGS_KEY: &str = "duet.flags";
/// The last flag of a VARCHAR.
const VARCHAR_FLAG: &str = "varchar";
/// The flag of a column that was declared as JSON instead of JSONB.
const JSON_FLAG: &str = "json";
/// The flag of other values that PostgreSQL knows as `json` or `json[]`, see
/// [`ResultColumn::exact`].
const EXACT_FLAG: &str = "exact";
/// The time zone in the Arrow type of TIMESTAMP.
const PLAIN_ZONE: &str = "+00:00";
/// The time zone in the Arrow type of DATETIME. DataFusion treats it as equal to [`PLAIN_ZONE`].
const INSTANT_ZONE: &str = "UTC";

/// Returns the Arrow type of arrays with values of `data_type`.
pub fn arrow_type(data_type: DataType) -> ArrowType {
    match data_type {
        DataType::Boolean => ArrowType::Boolean,
        DataType::SmallInt => ArrowType::Int16,
        DataType::Int => ArrowType::Int32,
        DataType::BigInt => ArrowType::Int64,
        DataType::Float => ArrowType::Float32,
        DataType::Double => ArrowType::Float64,
        DataType::Decimal { precision, scale } => {
            ArrowType::Decimal128(precision, i8::try_from(scale).unwrap_or(i8::MAX))
        }
        DataType::Text | DataType::Uuid | DataType::Json | DataType::File => ArrowType::Utf8,
        DataType::Timestamp => ArrowType::Timestamp(TimeUnit::Microsecond, Some(PLAIN_ZONE.into())),
        DataType::DateTime => {
            ArrowType::Timestamp(TimeUnit::Microsecond, Some(INSTANT_ZONE.into()))
        }
        DataType::Date => ArrowType::Date32,
        DataType::Time => ArrowType::Time64(TimeUnit::Microsecond),
        DataType::Bytes => ArrowType::Binary,
        DataType::Enum | DataType::Opaque(_) => ArrowType::LargeBinary,
        DataType::Array(element) => lists::arrow_type(element),
        DataType::Numeric(_) => ArrowType::BinaryView,
        DataType::Interval => ArrowType::Interval(IntervalUnit::MonthDayNano),
    }
}

/// Returns true if Arrow sorts values of this type in the same order as the storage sorts their
/// keys.
pub fn sorts_like_keys(data_type: DataType) -> bool {
    match data_type {
        DataType::Boolean
        | DataType::SmallInt
        | DataType::Int
        | DataType::BigInt
        | DataType::Decimal { .. }
        | DataType::Text
        | DataType::Timestamp
        | DataType::DateTime
        | DataType::Date
        | DataType::Time
        | DataType::Uuid
        | DataType::Bytes
        | DataType::Enum
        | DataType::Opaque(_) => true,
        // Arrow distinguishes -0 from 0, 1.50 from 1.5, and one month from 30 days. Keys do not.
        DataType::Float | DataType::Double | DataType::Numeric(_) | DataType::Interval => false,
        // No key contains these types.
        DataType::Json | DataType::File | DataType::Array(_) => false,
    }
}

/// Returns an Arrow field for values of `data_type`. Metadata names the type if several types share
/// the Arrow type.
pub fn field(name: &str, data_type: DataType, nullable: bool) -> Field {
    if let DataType::Array(element) = data_type {
        return lists::field(name, element, nullable);
    }
    let field = Field::new(name, arrow_type(data_type), nullable);
    let is_numeric = matches!(data_type, DataType::Numeric(_));
    if is_numeric || natural_type(field.data_type()) == data_type {
        return field;
    }
    let type_name = tag(data_type).to_owned();
    field.with_metadata(HashMap::from([(TYPE_KEY.to_owned(), type_name)]))
}

/// Returns the name of a type in the metadata of fields.
pub(super) fn tag(data_type: DataType) -> &'static str {
    match data_type {
        DataType::Opaque(of) => of.definition().sql,
        other => other.name().api,
    }
}

/// Returns a field for a DOUBLE that was declared as FLOAT.
pub fn float(name: &str, nullable: bool) -> Field {
    let field = field(name, DataType::Double, nullable);
    field.with_metadata(HashMap::from([(TYPE_KEY.to_owned(), "Float".to_owned())]))
}

/// Returns true if the field is a DOUBLE that was declared as FLOAT.
pub fn is_float(field: &Field) -> bool {
    let tag = field.metadata().get(TYPE_KEY).map(String::as_str);
    *field.data_type() == ArrowType::Float64 && tag == Some("Float")
}

/// Returns a field for texts of type CHAR(n). They have no blanks at their end, and
/// [`with_blanks`] adds those that clients see.
pub fn char(name: &str, length: u32, nullable: bool) -> Field {
    let field = field(name, DataType::Text, nullable);
    let type_name = format!("{CHAR}({length})");
    field.with_metadata(HashMap::from([(TYPE_KEY.to_owned(), type_name)]))
}

/// Returns the length of a field of type CHAR(n), and `None` for other fields.
pub fn char_length(field: &Field) -> Option<u32> {
    let type_name = field.metadata().get(TYPE_KEY)?;
    let length = type_name.strip_prefix(CHAR)?.strip_prefix('(')?;
    length.strip_suffix(')')?.parse().ok()
}

/// Pads all texts of an array with blanks to this length.
pub fn with_blanks(texts: &ArrayRef, length: u32) -> ArrayRef {
    let mut builder = StringBuilder::new();
    for text in texts.as_string::<i32>() {
        builder.append_option(text.map(|text| padded(text, length)));
    }
    Arc::new(builder.finish())
}

/// Returns a field for values of an enum type, or for arrays of them if `data_type` is an array.
fn enum_field(name: &str, of: &EnumType, data_type: DataType, nullable: bool) -> Field {
    match data_type {
        DataType::Array(element) => lists::of_labels(Some(of), element.dimensions())
            .with_name(name)
            .with_nullable(nullable),
        _ => enums::field(name, of, nullable),
    }
}

/// Returns the Arrow field of a table's column.
pub fn column_field(column: &Column, in_key: bool) -> Field {
    let nullable = column.nullable && !in_key;
    let mut field = match (&column.enum_type, column.length) {
        (Some(of), _) => enum_field(&column.name, of, column.data_type, nullable),
        (None, Some(TextLength::Char(length))) => char(&column.name, length, nullable),
        _ if column.is_float => float(&column.name, nullable),
        _ => field(&column.name, column.data_type, nullable),
    };
    let flags = match (in_key, nullable) {
        (true, _) => "pk,nn",
        (false, false) => "nn",
        (false, true) => return field,
    };
    let mut metadata = field.metadata().clone();
    metadata.insert(FLAGS_KEY.to_owned(), flags.to_owned());
    field.set_metadata(metadata);
    field
}

/// Returns the field with which queries read a table's column. Unlike [`column_field`], it also
/// tells JSON from JSONB, and VARCHAR from TEXT.
pub fn stored_field(column: &Column, in_key: bool) -> Field {
    match column.data_type {
        DataType::Text => compared_field(column, in_key),
        DataType::Json if column.has_own_name => with_flag(column_field(column, in_key), JSON_FLAG),
        _ => exact_field(column, in_key),
    }
}

/// Same as [`column_field`], but tells JSON from JSONB for [`is_plain_json`].
pub fn exact_field(column: &Column, in_key: bool) -> Field {
    let field = column_field(column, in_key);
    match has_plain_json(column) {
        true => with_flag(field, EXACT_FLAG),
        false => field,
    }
}

/// Returns true if a column was declared as JSON, or as an array of it.
pub fn has_plain_json(column: &Column) -> bool {
    column.has_own_name && holds_json(column.data_type)
}

/// Returns true for JSON and for arrays of it.
pub fn holds_json(data_type: DataType) -> bool {
    match data_type {
        DataType::Array(of) => of.innermost() == DataType::Json,
        other => other == DataType::Json,
    }
}

/// Same as [`column_field`], but tells VARCHAR from TEXT for [`is_varchar`].
pub fn compared_field(column: &Column, in_key: bool) -> Field {
    let is_varchar = match column.length {
        Some(length) => matches!(length, TextLength::Varchar(_)),
        None => column.has_own_name,
    };
    match is_varchar && column.data_type == DataType::Text {
        true => with_flag(column_field(column, in_key), VARCHAR_FLAG),
        false => column_field(column, in_key),
    }
}

/// Returns true for the field of a column of type VARCHAR.
pub fn is_varchar(field: &Field) -> bool {
    let flags = field.metadata().get(FLAGS_KEY);
    flags.is_some_and(|flags| flags.ends_with(VARCHAR_FLAG)) && data_type(field) == DataType::Text
}

fn with_flag(field: Field, flag: &str) -> Field {
    let mut metadata = field.metadata().clone();
    let flags = metadata.get(FLAGS_KEY).map_or("", String::as_str);
    let flags = format!("{flags},{flag}");
    metadata.insert(FLAGS_KEY.to_owned(), flags);
    field.with_metadata(metadata)
}

/// Returns true if the metadata of a field says that PostgreSQL knows it as `json` or `json[]`.
pub fn is_plain_json(field: &Field) -> bool {
    let flags = field.metadata().get(FLAGS_KEY);
    flags.is_some_and(|flags| flags.ends_with(JSON_FLAG) || flags.ends_with(EXACT_FLAG))
        && holds_json(lists::data_type(field))
}

/// Returns true if the values of a field come unchanged from a column that was declared as JSON.
pub fn is_declared_json(field: &Field) -> bool {
    let flags = field.metadata().get(FLAGS_KEY);
    flags.is_some_and(|flags| flags.ends_with(JSON_FLAG))
        && lists::data_type(field) == DataType::Json
}

/// Returns the Arrow field for the values of a result column.
pub fn result_field(column: &ResultColumn) -> Field {
    match (&column.enum_type, column.char_length) {
        (Some(of), _) => enum_field(&column.name, of, column.data_type, true),
        (None, Some(length)) => char(&column.name, length, true),
        (None, None) if column.is_float => float(&column.name, true),
        (None, None) if column.is_record => {
            let tag = (TYPE_KEY.to_owned(), PASSED_RECORD.to_owned());
            field(&column.name, column.data_type, true).with_metadata(HashMap::from([tag]))
        }
        (None, None) if column.exact.is_some() => {
            with_flag(field(&column.name, column.data_type, true), EXACT_FLAG)
        }
        (None, None) => field(&column.name, column.data_type, true),
    }
}

/// Returns true if the metadata of a field has this value for [`TYPE_KEY`].
pub fn has_tag(field: &Field, tag: &str) -> bool {
    field.metadata().get(TYPE_KEY).is_some_and(|own| own == tag)
}

/// Returns the schema without the flags that [`flags`] reads.
pub fn without_flags(schema: &Schema) -> Schema {
    let fields = schema.fields().iter().map(|field| {
        let mut metadata = field.metadata().clone();
        metadata.remove(FLAGS_KEY);
        field.as_ref().clone().with_metadata(metadata)
    });
    Schema::new(fields.collect::<Vec<_>>())
}

/// Returns the flags of a result column: `pk` for a column of the primary key, `nn` for one that is
/// never NULL. A column that an outer join makes nullable has no flags.
pub fn flags(field: &Field) -> Vec<&'static str> {
    let flags = field.metadata().get(FLAGS_KEY).map_or("", String::as_str);
    ["pk", "nn"]
        .into_iter()
        // The metadata survives an outer join, but the column may be NULL after it.
        .filter(|flag| flags.split(',').any(|f| f == *flag) && !field.is_nullable())
        .collect()
}

/// Returns the SQL type of an Arrow field. See also [`lists::data_type`]. A type without an SQL
/// equivalent maps to the nearest type that holds its values; lists, structs and maps become JSON.
pub fn data_type(field: &Field) -> DataType {
    let natural = natural_type(field.data_type());
    let Some(name) = field.metadata().get(TYPE_KEY) else {
        return natural;
    };
    DataType::ALL
        .into_iter()
        .find(|known| tag(*known) == name && natural_type(&arrow_type(*known)) == natural)
        .unwrap_or(natural)
}

/// Returns the SQL type of an Arrow field if it is one of [`types::opaque`].
pub fn opaque_type(field: &Field) -> Option<OpaqueType> {
    match data_type(field) {
        DataType::Opaque(of) => Some(of),
        _ => None,
    }
}

fn natural_type(arrow: &ArrowType) -> DataType {
    match arrow {
        ArrowType::Boolean => DataType::Boolean,
        ArrowType::Int8 | ArrowType::UInt8 | ArrowType::Int16 => DataType::SmallInt,
        ArrowType::UInt16 | ArrowType::Int32 => DataType::Int,
        ArrowType::UInt32 | ArrowType::Int64 | ArrowType::UInt64 => DataType::BigInt,
        ArrowType::Float16 | ArrowType::Float32 => DataType::Float,
        ArrowType::Float64 => DataType::Double,
        ArrowType::Decimal32(precision, scale)
        | ArrowType::Decimal64(precision, scale)
        | ArrowType::Decimal128(precision, scale)
        | ArrowType::Decimal256(precision, scale) => DataType::Decimal {
            precision: (*precision).min(DECIMAL_PRECISION_MAX),
            scale: u8::try_from(*scale).unwrap_or(0).min(DECIMAL_PRECISION_MAX),
        },
        instant if is_instant(instant) => DataType::DateTime,
        ArrowType::Timestamp(..) => DataType::Timestamp,
        ArrowType::Date32 | ArrowType::Date64 => DataType::Date,
        ArrowType::Time32(_) | ArrowType::Time64(_) => DataType::Time,
        ArrowType::LargeBinary => DataType::Enum,
        ArrowType::BinaryView => DataType::Numeric(None),
        interval if interval::is_interval(interval) => DataType::Interval,
        ArrowType::Binary | ArrowType::FixedSizeBinary(_) => DataType::Bytes,
        ArrowType::Dictionary(_, values) => natural_type(values),
        nested if is_nested(nested) => DataType::Json,
        _ => DataType::Text,
    }
}

/// Returns true for the Arrow type of DATETIME, and false for that of TIMESTAMP.
pub fn is_instant(arrow: &ArrowType) -> bool {
    matches!(arrow, ArrowType::Timestamp(_, Some(zone)) if **zone == *INSTANT_ZONE)
}

/// Returns true for lists, structs and maps.
pub fn is_nested(arrow: &ArrowType) -> bool {
    matches!(
        arrow,
        ArrowType::List(_)
            | ArrowType::LargeList(_)
            | ArrowType::FixedSizeList(..)
            | ArrowType::ListView(_)
            | ArrowType::LargeListView(_)
            | ArrowType::Struct(_)
            | ArrowType::Map(..)
    )
}

// ---- From values to arrays --------------------------------------------------------------------

/// Builds an array of one column's values.
#[derive(Debug)]
pub enum ColumnBuilder {
    /// BOOLEAN.
    Boolean(BooleanBuilder),
    /// SMALLINT.
    SmallInt(PrimitiveBuilder<Int16Type>),
    /// INT.
    Int(PrimitiveBuilder<Int32Type>),
    /// BIGINT.
    BigInt(PrimitiveBuilder<Int64Type>),
    /// REAL.
    Float(PrimitiveBuilder<Float32Type>),
    /// DOUBLE.
    Double(PrimitiveBuilder<Float64Type>),
    /// DECIMAL with this scale.
    Decimal(PrimitiveBuilder<Decimal128Type>, u8),
    /// TEXT, UUID, JSON, FILE.
    Text(StringBuilder),
    /// TIMESTAMP, DATETIME.
    Timestamp(PrimitiveBuilder<TimestampMicrosecondType>),
    /// DATE.
    Date(PrimitiveBuilder<Date32Type>),
    /// TIME.
    Time(PrimitiveBuilder<Time64MicrosecondType>),
    /// BYTES.
    Bytes(BinaryBuilder),
    /// An enum type, or a type of [`types::opaque`].
    Enum(LargeBinaryBuilder),
    /// An array.
    Array(ListBuilder),
    /// NUMERIC.
    Numeric(BinaryViewBuilder),
    /// INTERVAL.
    Interval(PrimitiveBuilder<IntervalMonthDayNanoType>),
}

impl ColumnBuilder {
    /// Creates a builder for values of `data_type`.
    pub fn new(data_type: DataType) -> ColumnBuilder {
        ColumnBuilder::for_rows(data_type, 1_024)
    }

    /// Same as [`ColumnBuilder::new`], but reserves memory for this number of values.
    pub fn for_rows(data_type: DataType, rows: usize) -> ColumnBuilder {
        match data_type {
            DataType::Boolean => ColumnBuilder::Boolean(BooleanBuilder::with_capacity(rows)),
            DataType::SmallInt => ColumnBuilder::SmallInt(PrimitiveBuilder::with_capacity(rows)),
            DataType::Int => ColumnBuilder::Int(PrimitiveBuilder::with_capacity(rows)),
            DataType::BigInt => ColumnBuilder::BigInt(PrimitiveBuilder::with_capacity(rows)),
            DataType::Float => ColumnBuilder::Float(PrimitiveBuilder::with_capacity(rows)),
            DataType::Double => ColumnBuilder::Double(PrimitiveBuilder::with_capacity(rows)),
            DataType::Decimal { scale, .. } => {
                let builder =
                    PrimitiveBuilder::with_capacity(rows).with_data_type(arrow_type(data_type));
                ColumnBuilder::Decimal(builder, scale)
            }
            DataType::Text | DataType::Uuid | DataType::Json | DataType::File => {
                ColumnBuilder::Text(StringBuilder::with_capacity(rows, 1_024))
            }
            DataType::Timestamp | DataType::DateTime => ColumnBuilder::Timestamp(
                PrimitiveBuilder::with_capacity(rows).with_data_type(arrow_type(data_type)),
            ),
            DataType::Date => ColumnBuilder::Date(PrimitiveBuilder::with_capacity(rows)),
            DataType::Time => ColumnBuilder::Time(PrimitiveBuilder::with_capacity(rows)),
            DataType::Bytes => ColumnBuilder::Bytes(BinaryBuilder::with_capacity(rows, 1_024)),
            DataType::Enum | DataType::Opaque(_) => {
                ColumnBuilder::Enum(LargeBinaryBuilder::with_capacity(rows, 1_024))
            }
            DataType::Array(element) => ColumnBuilder::Array(ListBuilder::new(element)),
            DataType::Numeric(_) => ColumnBuilder::Numeric(BinaryViewBuilder::with_capacity(rows)),
            DataType::Interval => ColumnBuilder::Interval(PrimitiveBuilder::with_capacity(rows)),
        }
    }

    /// Appends a value.
    ///
    /// # Errors
    /// Returns an error for an interval that has no Arrow form, and an internal error if the value
    /// has another type than the column.
    pub fn push(&mut self, value: &Value) -> Result<()> {
        match (self, value) {
            (builder, Value::Null) => builder.push_null(),
            (ColumnBuilder::Array(builder), Value::Array(v)) => builder.push(v)?,
            (ColumnBuilder::Boolean(builder), Value::Boolean(v)) => builder.append_value(*v),
            (ColumnBuilder::SmallInt(builder), Value::SmallInt(v)) => builder.append_value(*v),
            (ColumnBuilder::Int(builder), Value::Int(v)) => builder.append_value(*v),
            (ColumnBuilder::BigInt(builder), Value::BigInt(v)) => builder.append_value(*v),
            // Arrow compares NaNs by their bits, and a client can send any of them in binary.
            (ColumnBuilder::Float(builder), Value::Float(v)) => {
                builder.append_value(if v.is_nan() { f32::NAN } else { *v });
            }
            (ColumnBuilder::Double(builder), Value::Double(v)) => {
                builder.append_value(if v.is_nan() { f64::NAN } else { *v });
            }
            (ColumnBuilder::Decimal(builder, of), Value::Decimal { unscaled, scale })
                if of == scale =>
            {
                builder.append_value(*unscaled);
            }
            (ColumnBuilder::Text(builder), Value::Text(v) | Value::Json(v) | Value::File(v)) => {
                builder.append_value(v);
            }
            (ColumnBuilder::Text(builder), Value::Enum(v)) => builder.append_value(&v.label),
            (ColumnBuilder::Text(builder), Value::Numeric(v)) => builder.append_value(v.as_str()),
            (ColumnBuilder::Text(builder), Value::Uuid(_) | Value::Opaque(_)) => {
                builder.append_value(to_text(value));
            }
            (ColumnBuilder::Timestamp(builder), Value::Timestamp(v) | Value::DateTime(v)) => {
                builder.append_value(*v);
            }
            (ColumnBuilder::Date(builder), Value::Date(v)) => builder.append_value(*v),
            (ColumnBuilder::Time(builder), Value::Time(v)) => builder.append_value(*v),
            (ColumnBuilder::Bytes(builder), Value::Bytes(v)) => builder.append_value(v),
            (ColumnBuilder::Enum(builder), Value::Enum(v)) => {
                builder.append_value(enums::to_bytes(v));
            }
            (ColumnBuilder::Enum(builder), Value::Opaque(v)) => {
                builder.append_value(opaque::to_bytes(v));
            }
            (ColumnBuilder::Numeric(builder), Value::Numeric(v)) => {
                builder.append_value(numerics::to_bytes(v));
            }
            (ColumnBuilder::Interval(builder), Value::Interval(v)) => {
                match interval::to_arrow(*v) {
                    Some(interval) => builder.append_value(interval),
                    None => {
                        return Err(external(
                            SqlState::DatetimeOverflow.failed("interval out of range"),
                        ));
                    }
                }
            }
            (builder, value) => {
                return Err(DataFusionError::Internal(format!(
                    "cannot append {value:?} to {builder:?}"
                )));
            }
        }
        Ok(())
    }

    fn push_null(&mut self) {
        match self {
            ColumnBuilder::Boolean(builder) => builder.append_null(),
            ColumnBuilder::SmallInt(builder) => builder.append_null(),
            ColumnBuilder::Int(builder) => builder.append_null(),
            ColumnBuilder::BigInt(builder) => builder.append_null(),
            ColumnBuilder::Float(builder) => builder.append_null(),
            ColumnBuilder::Double(builder) => builder.append_null(),
            ColumnBuilder::Decimal(builder, _) => builder.append_null(),
            ColumnBuilder::Text(builder) => builder.append_null(),
            ColumnBuilder::Timestamp(builder) => builder.append_null(),
            ColumnBuilder::Date(builder) => builder.append_null(),
            ColumnBuilder::Time(builder) => builder.append_null(),
            ColumnBuilder::Bytes(builder) => builder.append_null(),
            ColumnBuilder::Enum(builder) => builder.append_null(),
            ColumnBuilder::Array(builder) => builder.push_null(),
            ColumnBuilder::Numeric(builder) => builder.append_null(),
            ColumnBuilder::Interval(builder) => builder.append_null(),
        }
    }

    /// Returns the array of all appended values.
    pub fn finish(self) -> ArrayRef {
        match self {
            ColumnBuilder::Boolean(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::SmallInt(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Int(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::BigInt(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Float(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Double(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Decimal(mut builder, _) => Arc::new(builder.finish()),
            ColumnBuilder::Text(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Timestamp(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Date(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Time(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Bytes(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Enum(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Array(builder) => builder.finish(),
            ColumnBuilder::Numeric(mut builder) => Arc::new(builder.finish()),
            ColumnBuilder::Interval(mut builder) => Arc::new(builder.finish()),
        }
    }
}

/// Returns an array of `values`, each of which is NULL or of type `data_type`.
pub fn to_array<'a>(
    data_type: DataType,
    values: impl IntoIterator<Item = &'a Value>,
) -> Result<ArrayRef> {
    let values = values.into_iter();
    let mut builder = ColumnBuilder::for_rows(data_type, values.size_hint().0);
    for value in values {
        builder.push(value)?;
    }
    Ok(builder.finish())
}

/// Returns `value` as a DataFusion scalar.
pub fn to_scalar(data_type: DataType, value: &Value) -> Result<ScalarValue> {
    ScalarValue::try_from_array(&to_array(data_type, [value])?, 0)
}

// ---- From arrays to values --------------------------------------------------------------------

/// Returns the values of an array. `data_type` is the type that [`data_type`] returns for the
/// array's field.
///
/// # Errors
/// Returns an error if a number is out of range for the type.
pub fn to_values(array: &ArrayRef, data_type: DataType) -> Result<Vec<Value>> {
    if let DataType::Array(element) = data_type {
        return lists::to_values(array, element);
    }
    if is_nested(array.data_type()) {
        return nested_values(array);
    }
    if interval::is_interval(array.data_type()) && data_type == DataType::Text {
        // Arrow would not write intervals in PostgreSQL's format.
        let intervals = to_values(array, DataType::Interval)?;
        let text = |value: &Value| match value {
            Value::Null => Value::Null,
            interval => Value::Text(to_text(interval)),
        };
        return Ok(intervals.iter().map(text).collect());
    }
    let array = to_type(array, &arrow_type(data_type))?;
    match data_type {
        DataType::Boolean => {
            let array = array.as_boolean();
            Ok(array
                .iter()
                .map(|v| v.map_or(Value::Null, Value::Boolean))
                .collect())
        }
        DataType::SmallInt => Ok(primitive::<Int16Type>(&array, Value::SmallInt)),
        DataType::Int => Ok(primitive::<Int32Type>(&array, Value::Int)),
        DataType::BigInt => Ok(primitive::<Int64Type>(&array, Value::BigInt)),
        DataType::Float => Ok(primitive::<Float32Type>(&array, Value::Float)),
        DataType::Double => Ok(primitive::<Float64Type>(&array, Value::Double)),
        DataType::Decimal { scale, .. } => {
            let value = |unscaled| Value::Decimal { unscaled, scale };
            Ok(primitive::<Decimal128Type>(&array, value))
        }
        DataType::Timestamp => Ok(primitive::<TimestampMicrosecondType>(
            &array,
            Value::Timestamp,
        )),
        DataType::DateTime => Ok(primitive::<TimestampMicrosecondType>(
            &array,
            Value::DateTime,
        )),
        DataType::Date => Ok(primitive::<Date32Type>(&array, Value::Date)),
        DataType::Time => Ok(primitive::<Time64MicrosecondType>(&array, Value::Time)),
        DataType::Text => Ok(text(&array, Value::Text)),
        DataType::Json => Ok(text(&array, Value::Json)),
        DataType::File => Ok(text(&array, Value::File)),
        DataType::Uuid => uuids(&array),
        DataType::Bytes => {
            let array = array.as_binary::<i32>();
            Ok(array
                .iter()
                .map(|v| v.map_or(Value::Null, |v| Value::Bytes(v.to_vec())))
                .collect())
        }
        DataType::Array(element) => lists::to_values(&array, element),
        DataType::Enum | DataType::Opaque(_) => {
            let array = array.as_binary::<i64>();
            let value = |bytes: Option<&[u8]>| match bytes {
                None => Ok(Value::Null),
                Some(bytes) => enums::from_bytes(bytes)
                    .ok_or_else(|| DataFusionError::Internal("not an enum value".to_owned())),
            };
            array.iter().map(value).collect()
        }
        DataType::Numeric(_) => {
            let value = |bytes: Option<&[u8]>| match bytes {
                None => Ok(Value::Null),
                Some(bytes) => numerics::from_bytes(bytes)
                    .map(Value::Numeric)
                    .ok_or_else(|| DataFusionError::Internal("not a NUMERIC".to_owned())),
            };
            array.as_binary_view().iter().map(value).collect()
        }
        DataType::Interval => {
            let value = |interval| Value::Interval(interval::from_arrow(interval));
            Ok(primitive::<IntervalMonthDayNanoType>(&array, value))
        }
    }
}

/// Returns the values of an array as clients see them, which is with the blanks of a CHAR(n).
///
/// # Errors
/// Those of [`to_values`].
pub fn shown_values(array: &ArrayRef, field: &Field) -> Result<Vec<Value>> {
    match char_length(field).filter(|_| *array.data_type() == ArrowType::Utf8) {
        Some(length) => to_values(&with_blanks(array, length), DataType::Text),
        None => to_values(array, lists::data_type(field)),
    }
}

/// Returns the array with another type.
///
/// # Errors
/// Returns an error if a value does not fit.
pub fn to_type(array: &ArrayRef, wanted: &ArrowType) -> Result<ArrayRef> {
    if array.data_type() == wanted {
        return Ok(Arc::clone(array));
    }
    // Return an error for values that do not fit. By default, Arrow replaces them with NULL.
    let options = CastOptions {
        safe: false,
        format_options: FormatOptions::default(),
    };
    cast_with_options(array, wanted, &options).map_err(arrow_error)
}

fn primitive<T: ArrowPrimitiveType>(
    array: &ArrayRef,
    value: impl Fn(T::Native) -> Value,
) -> Vec<Value> {
    array
        .as_primitive::<T>()
        .iter()
        .map(|v| v.map_or(Value::Null, &value))
        .collect()
}

fn text(array: &ArrayRef, value: impl Fn(String) -> Value) -> Vec<Value> {
    let array = array.as_string::<i32>();
    array
        .iter()
        .map(|v| v.map_or(Value::Null, |v| value(v.to_owned())))
        .collect()
}

fn uuids(array: &ArrayRef) -> Result<Vec<Value>> {
    let array = array.as_string::<i32>();
    array
        .iter()
        .map(|text| match text {
            None => Ok(Value::Null),
            Some(text) => match uuid::Uuid::try_parse(text) {
                Ok(uuid) => Ok(Value::Uuid(uuid.into_bytes())),
                Err(_) => Err(external(
                    SqlState::InvalidText
                        .failed(format!("invalid input syntax for type uuid: \"{text}\"")),
                )),
            },
        })
        .collect()
}

fn arrow_error(error: ArrowError) -> DataFusionError {
    DataFusionError::ArrowError(Box::new(error), None)
}
