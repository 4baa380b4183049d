//! The result of one statement.

use std::collections::BTreeMap;
use std::ops::Deref;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use types::value::DataType as ColumnType;
use utoipa::ToSchema;

use crate::encoded::{EncodedJson, EncodedSchema};

/// Result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(bound = "")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ResultSet<R = Rows, S = Vec<SchemaField>> {
    /// Columns of the rows. Absent if the statement returns no rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Vec<SchemaField>>)]
    pub schema: Option<S>,
    /// Rows, with cells in the order of the columns. Absent if the statement returns no rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Vec<Value>>>)]
    pub rows: Option<R>,
    /// Number of rows that were returned or, for a write, affected.
    pub row_count: u64,
    /// Human-readable message, from a statement that returns no rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The kind of the statement as PostgreSQL names it, such as `INSERT` or `CREATE TABLE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// What the statement has skipped or ignored. The message contains it, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// The levels `INFO` and `WARNING` of RAISE, by the positions of their notices. Usually absent.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = Object)]
    pub notice_levels: BTreeMap<usize, String>,
    /// The user whose rows a USER table returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_user: Option<String>,
    /// Receipt of a write. For a transaction it is in the result of COMMIT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
    /// With `CONSUME … GROUP`: id of the lease on the returned messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
    /// True for a COMMIT that has rolled back instead, because a statement had failed. Otherwise
    /// absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rolled_back: bool,
    /// True for a repeated write whose first result was too large to be stored. The write is
    /// committed, but its rows and its `row_count` are unknown. Otherwise absent.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub result_lost: bool,
    /// The USER and STREAM tables that a `dba` has updated or copied, for `copied` of a later
    /// request. Usually absent.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub copied: Vec<types::copies::Copied>,
}

impl<R, S: Deref<Target = [SchemaField]>> ResultSet<R, S> {
    /// Returns the columns of the rows, or none if the statement returns no rows.
    pub fn columns(&self) -> &[SchemaField] {
        self.schema.as_deref().unwrap_or_default()
    }
}

/// The rows of a result as a client reads them.
pub type Rows = Vec<Vec<Value>>;

/// A result as the server keeps it.
pub type EncodedResult = ResultSet<Cells, EncodedSchema>;

/// The rows of a result as the server keeps them.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged, from = "EncodedJson")]
pub enum Cells {
    /// An array of rows, each an array of cells. Values would take several times as much memory.
    Json(EncodedJson),
    /// The types of the columns and a few rows, for a PostgreSQL client of this node. They cannot
    /// be serialized.
    #[serde(skip)]
    Values(Vec<ColumnType>, Vec<Vec<types::value::Value>>),
}

impl Default for Cells {
    fn default() -> Cells {
        Cells::Values(Vec::new(), Vec::new())
    }
}

impl From<EncodedJson> for Cells {
    fn from(rows: EncodedJson) -> Cells {
        Cells::Json(rows)
    }
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SchemaField {
    /// Name of the column.
    pub name: String,
    /// Type of the column.
    pub data_type: DataType,
    /// Position of the column, from 0.
    pub index: u32,
    /// Any of `pk` (part of the primary key), `nn` (not null) and `uq` (unique).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub flags: Vec<String>,
    /// Object id of the type in PostgreSQL's protocol, if `data_type` does not determine it. An
    /// array of INT has the `data_type` `Array` and the object id 1007.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pg_type: Option<u32>,
    /// Modifier of the type in PostgreSQL's protocol. For CHAR(n) it is n + 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pg_modifier: Option<i32>,
    /// The types of the fields of a `record`. Only PostgreSQL clients can get this type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(ignore)]
    pub pg_fields: Vec<u32>,
}

/// Type of a column, as spelled in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub enum DataType {
    /// BOOLEAN. Cells are `true` or `false`.
    Boolean,
    /// SMALLINT, 16 bits. Cells are numbers.
    SmallInt,
    /// INT, 32 bits. Cells are numbers.
    Int,
    /// BIGINT, 64 bits. Cells are strings, because many JSON parsers round large numbers.
    BigInt,
    /// REAL, 32 bits, or FLOAT, 64 bits. Cells are numbers.
    Float,
    /// DOUBLE, 64 bits. Cells are numbers.
    Double,
    /// TEXT. Cells are strings.
    Text,
    /// TIMESTAMP. Cells are RFC 3339 in UTC, with microseconds if there are any, or `infinity` or
    /// `-infinity`.
    Timestamp,
    /// DATE. Cells look like `2026-04-18`, or are `infinity` or `-infinity`.
    Date,
    /// DATETIME. Cells look like those of a TIMESTAMP.
    DateTime,
    /// TIME. Cells look like `12:00:00.000000`.
    Time,
    /// INTERVAL. Cells look like `1 year 2 mons 3 days 04:05:06.7`.
    Interval,
    /// JSON. Cells are strings that contain JSON text.
    Json,
    /// BYTES. Cells are arrays of numbers from 0 to 255.
    Bytes,
    /// UUID. Cells are strings.
    Uuid,
    /// FILE. Cells are strings that contain a JSON object describing the file.
    File,
    /// An array. Cells are arrays of cells, and `pg_type` tells the type of the elements.
    Array,
    /// NUMERIC without a precision, or with more than 38 digits. Cells are strings.
    Numeric,
    /// DECIMAL. Cells are strings.
    Decimal {
        /// Total number of digits.
        precision: u8,
        /// Number of digits after the decimal point.
        scale: u8,
    },
}

impl DataType {
    /// Returns the type that clients see. Released clients know no further names, so a new type
    /// must be one of these, and have a `pg_type`.
    pub const fn of(column: ColumnType) -> DataType {
        match column {
            ColumnType::Boolean => DataType::Boolean,
            ColumnType::SmallInt => DataType::SmallInt,
            ColumnType::Int => DataType::Int,
            ColumnType::BigInt => DataType::BigInt,
            ColumnType::Float => DataType::Float,
            ColumnType::Double => DataType::Double,
            ColumnType::Timestamp => DataType::Timestamp,
            ColumnType::DateTime => DataType::DateTime,
            ColumnType::Date => DataType::Date,
            ColumnType::Time => DataType::Time,
            ColumnType::Uuid => DataType::Uuid,
            ColumnType::Json => DataType::Json,
            ColumnType::Bytes => DataType::Bytes,
            ColumnType::File => DataType::File,
            ColumnType::Interval => DataType::Interval,
            ColumnType::Text | ColumnType::Enum | ColumnType::Opaque(_) => DataType::Text,
            ColumnType::Array(_) => DataType::Array,
            ColumnType::Numeric(_) => DataType::Numeric,
            ColumnType::Decimal { precision, scale } => DataType::Decimal { precision, scale },
        }
    }

    /// Returns the type of a column that can contain the cells.
    pub const fn column_type(self) -> ColumnType {
        match self {
            DataType::Boolean => ColumnType::Boolean,
            DataType::SmallInt => ColumnType::SmallInt,
            DataType::Int => ColumnType::Int,
            DataType::BigInt => ColumnType::BigInt,
            // REAL and FLOAT have the same name here. A DOUBLE holds the values of both.
            DataType::Float | DataType::Double => ColumnType::Double,
            DataType::Text => ColumnType::Text,
            DataType::Timestamp => ColumnType::Timestamp,
            DataType::Date => ColumnType::Date,
            DataType::DateTime => ColumnType::DateTime,
            DataType::Time => ColumnType::Time,
            DataType::Interval => ColumnType::Interval,
            // The type of an array's elements is not known here, but the cell is valid JSON.
            DataType::Json | DataType::Array => ColumnType::Json,
            DataType::Bytes => ColumnType::Bytes,
            DataType::Uuid => ColumnType::Uuid,
            DataType::File => ColumnType::File,
            DataType::Numeric => ColumnType::Numeric(None),
            DataType::Decimal { precision, scale } => ColumnType::Decimal { precision, scale },
        }
    }
}

/// Position of a write in the log, and the messages that it created.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Receipt {
    /// Log index of the write. Send it as `Duet-Min-Index` to read this write on any node.
    pub index: u64,
    /// The messages of this write, one entry per partition.
    #[serde(default)]
    #[schema(required)]
    pub messages: Vec<MessageRange>,
}

/// Consecutive messages that one write created in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MessageRange {
    /// Name of the topic.
    pub topic_id: String,
    /// Partition number.
    pub partition_id: u32,
    /// Offset of the first message.
    pub first_offset: u64,
    /// Number of messages.
    pub count: u64,
}
