//! Bodies of `POST /v1/api/sql`.

use released::value::DataType as ColumnType;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::error::SqlError;

/// Body with one or several statements.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SqlRequest {
    /// SQL text, at most 1 MiB. Statements are separated by `;`.
    pub sql: String,
    /// Values of `$1`, `$2` and so on: null, boolean, number, string, or an array of these. Allowed
    /// with a single statement only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<Value>>)]
    pub params: Option<Vec<Param>>,
    /// Types of the parameters, such as `NUMERIC` or `DATE`, or null. A parameter without a type
    /// gets the type that its place in the statement requires. An integer becomes INT if it fits,
    /// or else BIGINT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub param_types: Vec<Option<String>>,
    /// Namespace for unqualified names in the statements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub namespace_id: Option<String>,
}

impl SqlRequest {
    /// Returns a request without parameters.
    pub fn new(sql: impl Into<String>) -> SqlRequest {
        SqlRequest {
            sql: sql.into(),
            ..SqlRequest::default()
        }
    }

    /// Returns a request for one statement with parameters.
    pub fn with_params(sql: impl Into<String>, params: Vec<Value>) -> SqlRequest {
        SqlRequest {
            sql: sql.into(),
            params: Some(params.into_iter().map(Param::from).collect()),
            ..SqlRequest::default()
        }
    }
}

/// A parameter, kept as JSON text because a [`Value`] would lose digits of large numbers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Param(Box<RawValue>);

impl Param {
    /// Returns the JSON text.
    pub fn json(&self) -> &str {
        self.0.get()
    }
}

impl From<Value> for Param {
    fn from(value: Value) -> Param {
        // Serializing a `Value` always succeeds, and the result is valid JSON.
        Param(
            RawValue::from_string(value.to_string()).unwrap_or_else(|_| RawValue::NULL.to_owned()),
        )
    }
}

impl PartialEq for Param {
    fn eq(&self, other: &Param) -> bool {
        self.json() == other.json()
    }
}

/// Format of a result that is sent while the query runs. The request asks for it with the header
/// `Accept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowFormat {
    /// One JSON object per row and line. If the query fails after the first row, the last line is
    /// the body of an error response. Clients can tell it from a row, because no cell is an object.
    Ndjson,
    /// Arrow's IPC streaming format.
    Arrow,
}

impl RowFormat {
    /// All formats.
    pub const ALL: [RowFormat; 2] = [RowFormat::Ndjson, RowFormat::Arrow];

    /// Returns the media type.
    pub const fn media_type(self) -> &'static str {
        match self {
            RowFormat::Ndjson => "application/x-ndjson",
            RowFormat::Arrow => "application/vnd.apache.arrow.stream",
        }
    }
}

/// Response of `POST /v1/api/transactions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OpenedTransaction {
    /// Id of the transaction. SQL requests name it in the header `Duet-Transaction`.
    pub transaction_id: String,
    /// Time at which the transaction is rolled back if it gets no statement, in RFC 3339.
    #[schema(format = DateTime)]
    pub expires_at: String,
}

/// Result of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// All statements succeeded.
    Success,
    /// A statement failed, see [`SqlResponse::error`].
    Error,
}

/// Response of a SQL request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct SqlResponse {
    /// `success` or `error`.
    pub status: Status,
    /// One result per statement, in order. Empty if a statement failed.
    #[serde(default)]
    #[schema(required)]
    pub results: Vec<ResultSet>,
    /// Time spent in the server, in milliseconds.
    #[serde(default)]
    #[schema(required)]
    pub took: f64,
    /// The error, if a statement failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<SqlError>,
}

impl SqlResponse {
    /// Returns the response of a request whose statements all succeeded.
    pub fn success(results: Vec<ResultSet>, took_ms: f64) -> SqlResponse {
        SqlResponse {
            status: Status::Success,
            results,
            took: took_ms,
            error: None,
        }
    }
}

/// Result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ResultSet {
    /// Columns of the rows. Empty if the statement returns no rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schema: Vec<SchemaField>,
    /// Rows, with cells in the order of the columns. Absent if the statement returns no rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<Vec<Vec<Value>>>,
    /// Number of rows that were returned or, for a write, affected.
    pub row_count: u64,
    /// The user whose rows a USER table returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_user: Option<String>,
    /// Human-readable message, from a statement that returns no rows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The kind of the statement as PostgreSQL names it, such as `INSERT` or `CREATE TABLE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tag: Option<String>,
    /// What the statement has skipped or ignored. The message contains it, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<String>,
    /// Receipt of a write. For a transaction it is in the result of COMMIT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
    /// With `CONSUME … GROUP`: id of the lease on the returned messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_id: Option<String>,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn request() {
        let text = r#"{"sql":"SELECT $1","params":["x",null,1.5,true],"namespace_id":"demo"}"#;
        let request: SqlRequest = serde_json::from_str(text).unwrap();
        assert_eq!(request.params.as_ref().unwrap().len(), 4);
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
    }

    #[test]
    fn a_number_keeps_its_digits() {
        let text = r#"{"sql":"SELECT $1","params":[983.3767172194025,99999999999999.99990]}"#;
        let request: SqlRequest = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&request).unwrap(), text);
        let text = r#"{"rows":[[983.3767172194025]],"row_count":1}"#;
        let result: ResultSet = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&result).unwrap(), text);
    }

    #[test]
    fn request_fields_may_be_left_out_null_or_unknown() {
        let text = r#"{"sql":"SELECT 1","params":null,"namespace_id":null,"serialization":"x"}"#;
        let request: SqlRequest = serde_json::from_str(text).unwrap();
        assert_eq!(request, SqlRequest::new("SELECT 1"));
        assert_eq!(
            serde_json::to_string(&request).unwrap(),
            r#"{"sql":"SELECT 1"}"#
        );
    }

    #[test]
    fn rows() {
        let result = ResultSet {
            schema: vec![SchemaField {
                name: "id".into(),
                data_type: DataType::Text,
                index: 0,
                flags: vec!["pk".into(), "nn".into()],
                pg_type: None,
                pg_modifier: None,
            }],
            rows: Some(vec![vec![json!("01HS")]]),
            row_count: 1,
            as_user: Some("alice".into()),
            ..ResultSet::default()
        };
        let text = serde_json::to_string(&SqlResponse::success(vec![result], 1.25)).unwrap();
        assert_eq!(
            text,
            concat!(
                r#"{"status":"success","results":[{"schema":[{"name":"id","data_type":"Text","#,
                r#""index":0,"flags":["pk","nn"]}],"rows":[["01HS"]],"row_count":1,"#,
                r#""as_user":"alice"}],"took":1.25}"#
            )
        );
    }

    #[test]
    fn an_empty_result_differs_from_no_result() {
        let empty = ResultSet {
            rows: Some(Vec::new()),
            ..ResultSet::default()
        };
        assert_eq!(
            serde_json::to_string(&empty).unwrap(),
            r#"{"rows":[],"row_count":0}"#
        );
        let none = ResultSet::default();
        assert_eq!(serde_json::to_string(&none).unwrap(), r#"{"row_count":0}"#);
    }

    #[test]
    fn write() {
        let result = ResultSet {
            row_count: 1,
            message: Some("Inserted 1 row(s)".into()),
            receipt: Some(Receipt {
                index: 9,
                messages: vec![MessageRange {
                    topic_id: "demo.events".into(),
                    partition_id: 0,
                    first_offset: 4,
                    count: 1,
                }],
            }),
            ..ResultSet::default()
        };
        let text = serde_json::to_string(&result).unwrap();
        assert_eq!(
            text,
            concat!(
                r#"{"row_count":1,"message":"Inserted 1 row(s)","receipt":{"index":9,"#,
                r#""messages":[{"topic_id":"demo.events","partition_id":0,"first_offset":4,"#,
                r#""count":1}]}}"#
            )
        );
        assert_eq!(serde_json::from_str::<ResultSet>(&text).unwrap(), result);
    }

    #[test]
    fn data_types() {
        use DataType::*;
        let plain = [
            (Boolean, "Boolean"),
            (SmallInt, "SmallInt"),
            (Int, "Int"),
            (BigInt, "BigInt"),
            (Float, "Float"),
            (Double, "Double"),
            (Text, "Text"),
            (Timestamp, "Timestamp"),
            (Date, "Date"),
            (DateTime, "DateTime"),
            (Time, "Time"),
            (Interval, "Interval"),
            (Json, "Json"),
            (Bytes, "Bytes"),
            (Uuid, "Uuid"),
            (File, "File"),
            (Array, "Array"),
            (Numeric, "Numeric"),
        ];
        for (data_type, name) in plain {
            assert_eq!(serde_json::to_value(data_type).unwrap(), json!(name));
        }
        let decimal = serde_json::to_string(&Decimal {
            precision: 10,
            scale: 2,
        })
        .unwrap();
        assert_eq!(decimal, r#"{"Decimal":{"precision":10,"scale":2}}"#);
    }

    #[test]
    fn every_column_type_has_a_data_type() {
        for column_type in ColumnType::ALL {
            let (name, expected) = match column_type {
                ColumnType::Decimal { precision, scale } => {
                    let digits = json!({"precision": precision, "scale": scale});
                    (json!({"Decimal": digits}), column_type)
                }
                ColumnType::Float => (json!("Float"), ColumnType::Double),
                ColumnType::Opaque(_) => (json!("Text"), ColumnType::Text),
                _ => (json!(column_type.name().api), column_type),
            };
            let data_type: DataType = serde_json::from_value(name).unwrap();
            assert_eq!(data_type.column_type(), expected);
        }
    }
}
