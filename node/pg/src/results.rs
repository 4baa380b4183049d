//! The results of statements, and their form in PostgreSQL's protocol.

use std::collections::VecDeque;
use std::sync::Arc;

use api::results::{Cells, EncodedResult, SchemaField};
use bytes::BytesMut;
use futures::stream;
use pgwire::api::Type;
use pgwire::api::portal::Format;
use pgwire::api::results::{FieldFormat, FieldInfo, QueryResponse, Tag};
use pgwire::error::PgWireResult;
use pgwire::messages::data::DataRow;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use service::sql::Described;
use sql::{ResultColumn, Rows, TimeZone};
use types::cell::{JsonStyle, write_json};
use types::interval::IntervalStyle;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result};

use super::errors::{self, Notice};
use super::memory::{Held, Memory};
use super::records;
use super::values::{self, ColumnType};

/// The result of one statement.
pub struct ResultRows {
    schema: Vec<Column>,
    rows: Option<VecDeque<Row>>,
    row_count: u64,
    /// The statement's tag, such as `COMMIT`.
    tag: Option<String>,
    /// What the statement has skipped or ignored.
    pub notices: Vec<Notice>,
    /// True for rows of a BINARY cursor.
    pub is_binary: bool,
    /// The time zone in which the client sees times.
    pub time_zone: TimeZone,
    /// The format in which the client sees intervals.
    pub interval_style: IntervalStyle,
    /// The connection's memory for the rows. It is free again when they are dropped.
    held: Option<Arc<Held>>,
}

/// A column of a result.
#[derive(Clone)]
struct Column {
    name: String,
    data_type: DataType,
    /// Object id and modifier of PostgreSQL's type, if they do not follow from `data_type`.
    pg_type: Option<u32>,
    pg_modifier: Option<i32>,
    /// See [`ColumnType::fields`].
    pg_fields: Vec<u32>,
}

impl From<SchemaField> for Column {
    fn from(column: SchemaField) -> Column {
        Column {
            name: column.name,
            data_type: column.data_type.column_type(),
            pg_type: column.pg_type,
            pg_modifier: column.pg_modifier,
            pg_fields: column.pg_fields,
        }
    }
}

impl From<ResultColumn> for Column {
    fn from(column: ResultColumn) -> Column {
        Column {
            data_type: column.data_type,
            pg_type: column.pg_type,
            pg_modifier: column.pg_modifier(),
            pg_fields: Vec::new(),
            name: column.name,
        }
    }
}

/// A row of a result.
#[derive(Clone)]
enum Row {
    /// A JSON array. It is parsed when the row is sent, because values take several times as much
    /// memory.
    Json(Box<RawValue>),
    /// Values.
    Values(Vec<Value>),
    /// A row of a cursor, which can return it several times.
    Shared(Arc<Row>),
}

/// Size of [`Row::Shared`] with the counters of its `Arc`.
const SHARED_ROW_BYTES: usize = size_of::<Row>() + size_of::<[usize; 2]>();

impl Row {
    /// Returns about how much memory the row needs, in bytes.
    fn size(&self) -> usize {
        match self {
            Row::Json(row) => size_of::<Row>() + row.get().len(),
            Row::Values(row) => {
                let texts = row.iter().map(Value::text_bytes).sum::<usize>();
                size_of::<Row>() + size_of_val(row.as_slice()) + texts
            }
            Row::Shared(row) => SHARED_ROW_BYTES + row.size(),
        }
    }

    /// Reads the row from its JSON.
    fn read<T: DeserializeOwned>(self) -> Result<T> {
        let row = match self {
            Row::Json(row) => serde_json::from_str(row.get()),
            Row::Values(row) => {
                let mut json = String::new();
                write_json(&Value::Array(row), JsonStyle::Cell, &mut json);
                serde_json::from_str(&json)
            }
            Row::Shared(row) => return Arc::unwrap_or_clone(row).read(),
        };
        row.map_err(|error| unreadable(&error))
    }
}

/// The outcome of a statement.
pub enum Outcome {
    /// Rows, and the command tag without the number of rows.
    Rows(ResultRows, &'static str),
    /// No rows.
    Done(Tag),
    /// No rows. The client gets the notices before the tag.
    Noticed(Vec<Notice>, Tag),
    /// The prepared statement with this name must be removed, or all of them if there is no name.
    Deallocated(Option<String>, Tag),
}

impl TryFrom<EncodedResult> for ResultRows {
    type Error = Error;

    fn try_from(result: EncodedResult) -> Result<ResultRows> {
        let mut schema: Vec<_> = result.columns().iter().cloned().map(Column::from).collect();
        let rows = match result.rows {
            None => None,
            Some(Cells::Json(rows)) => {
                let rows: Vec<_> =
                    serde_json::from_str(rows.get()).map_err(|error| unreadable(&error))?;
                Some(rows.into_iter().map(Row::Json).collect())
            }
            Some(Cells::Values(types, rows)) => {
                for (column, exact) in schema.iter_mut().zip(types) {
                    column.data_type = exact;
                }
                Some(rows.into_iter().map(Row::Values).collect())
            }
        };
        let mut levels = result.notice_levels;
        let notices = result.notices.into_iter().enumerate();
        let notices = notices.map(|(at, text)| Notice {
            level: levels.remove(&at),
            text,
        });
        Ok(ResultRows {
            schema,
            rows,
            row_count: result.row_count,
            tag: result.tag,
            notices: notices.collect(),
            ..Rows::default().into()
        })
    }
}

impl From<Rows> for ResultRows {
    fn from(result: Rows) -> ResultRows {
        ResultRows {
            schema: result.columns.iter().cloned().map(Column::from).collect(),
            row_count: result.rows.len() as u64,
            rows: Some(result.rows.into_iter().map(Row::Values).collect()),
            tag: None,
            notices: Vec::new(),
            is_binary: false,
            time_zone: TimeZone::UTC,
            interval_style: IntervalStyle::default(),
            held: None,
        }
    }
}

impl ResultRows {
    /// Returns a result with one text.
    pub fn one(name: String, value: String) -> ResultRows {
        ResultRows::from(Rows {
            columns: vec![ResultColumn::new(name, DataType::Text)].into(),
            rows: vec![vec![Value::Text(value)]],
        })
    }

    /// Returns true if this result of a COMMIT says that it has rolled back instead.
    pub fn is_rollback(&self) -> bool {
        self.tag.as_deref() == Some("ROLLBACK")
    }

    /// Returns the first column of a result whose only column contains texts.
    pub fn texts(self) -> Result<Vec<String>> {
        let rows = self.rows.into_iter().flatten();
        let texts = rows.map(|row| row.read().map(|[text]: [String; 1]| text));
        texts.collect()
    }

    /// Returns the first row of a result whose columns contain texts.
    pub fn first_row(self) -> Result<Vec<Option<String>>> {
        let row = self.rows.into_iter().flatten().next();
        row.map_or_else(|| Ok(Vec::new()), Row::read)
    }

    /// Makes the rows shared, so that several results can contain them. Returns the additional
    /// memory for that, in bytes.
    pub fn share(&mut self) -> usize {
        let rows = self.rows.take().into_iter().flatten();
        self.rows = Some(rows.map(|row| Row::Shared(Arc::new(row))).collect());
        self.count() * SHARED_ROW_BYTES
    }

    /// Returns the rows with these indexes as a result of their own. The rows must be shared.
    pub fn part(&self, indexes: impl Iterator<Item = usize>) -> ResultRows {
        let row = |at| self.rows.as_ref().and_then(|rows| rows.get(at)).cloned();
        let rows: VecDeque<Row> = indexes.filter_map(row).collect();
        ResultRows {
            schema: self.schema.clone(),
            row_count: rows.len() as u64,
            rows: Some(rows),
            tag: None,
            notices: Vec::new(),
            is_binary: self.is_binary,
            time_zone: self.time_zone.clone(),
            interval_style: self.interval_style,
            held: self.held(),
        }
    }

    /// Returns the number of rows.
    pub fn count(&self) -> usize {
        self.rows.as_ref().map_or(0, VecDeque::len)
    }

    /// Describes the columns.
    pub fn described(&self) -> Described {
        let columns = self.schema.iter();
        let named = |column: &Column| (column.name.clone(), column.data_type);
        Described {
            columns: Some(columns.clone().map(named).collect()),
            pg_types: columns.clone().map(|column| column.pg_type).collect(),
            pg_fields: columns.clone().map(|of| of.pg_fields.clone()).collect(),
            pg_modifiers: columns.map(|column| column.pg_modifier).collect(),
            ..Described::default()
        }
    }

    /// Leaves out all columns except the first `count`.
    pub fn keep_columns(&mut self, count: usize) {
        self.schema.truncate(count);
    }

    /// Returns the format of the rows for a client that cannot choose one.
    pub fn format(&self) -> Format {
        match self.is_binary {
            true => Format::UnifiedBinary,
            false => Format::UnifiedText,
        }
    }

    /// Takes memory for the columns and the rows.
    ///
    /// # Errors
    /// Those of [`Memory::hold`].
    pub fn hold(&mut self, memory: &Memory) -> Result<()> {
        let columns = self.schema.iter();
        let columns = columns.map(|column| column.name.len() + size_of::<Column>());
        let rows = self.rows.iter().flatten().map(Row::size);
        self.held = Some(Arc::new(memory.hold(columns.chain(rows).sum())?));
        Ok(())
    }

    /// Returns a shared reference to the memory reservation of the rows. The memory stays reserved
    /// until the rows and all such references are dropped.
    pub fn held(&self) -> Option<Arc<Held>> {
        self.held.clone()
    }

    /// Converts the rows. `format` is the format of their columns, and `described` has the types
    /// that the client expects.
    ///
    /// # Errors
    /// If there are other columns than described.
    pub fn encoded(
        self,
        tag: &str,
        format: &Format,
        described: Option<&Described>,
    ) -> PgWireResult<QueryResponse> {
        let expected = described.and_then(column_types);
        let mut types: Vec<ColumnType> = match expected {
            Some(types) if types.len() == self.schema.len() => types,
            None if described.is_none() => {
                let columns = self.schema.iter();
                columns
                    .map(|column| {
                        let of = ColumnType::new(column.data_type, column.pg_type);
                        of.with_modifier(column.pg_modifier)
                    })
                    .collect()
            }
            _ => return Err(errors::changed_result()),
        };
        for (of, column) in types.iter_mut().zip(&self.schema) {
            of.interval_style = self.interval_style;
            // Each record names the types of its fields, so they can differ from those described.
            if !column.pg_fields.is_empty() {
                of.fields.clone_from(&column.pg_fields);
            }
        }
        let names = self.schema.into_iter().map(|column| column.name);
        let fields = fields(names.zip(&types), format);
        let count = i16::try_from(fields.len()).map_err(|_| {
            let message = "the result has too many columns";
            errors::of(&Error::new(ErrorCode::ValueTooLarge, message))
        })?;
        let formats: Vec<FieldFormat> = fields.iter().map(FieldInfo::format).collect();
        let is_described = described.is_some();
        let (held, time_zone) = (self.held, self.time_zone);
        let rows =
            self.rows
                .unwrap_or_default()
                .into_iter()
                .map(move |row| -> PgWireResult<DataRow> {
                    let _held = &held;
                    let _zone = (!time_zone.is_utc()).then(|| time_zone.enter());
                    let data =
                        encoded_row(row, &types, &formats).map_err(|error| match is_described {
                            true => errors::changed_result(),
                            false => errors::of(&error),
                        })?;
                    Ok(DataRow::new(data, count))
                });
        let mut response = QueryResponse::new(Arc::new(fields), stream::iter(rows));
        response.set_command_tag(tag);
        Ok(response)
    }
}

/// Returns the columns of a described statement, or None if it returns no rows.
pub fn described_fields(described: &Described, format: &Format) -> Option<Vec<FieldInfo>> {
    let types = column_types(described)?;
    let names = described.columns.iter().flatten();
    let names = names.map(|(name, _)| name.clone());
    Some(fields(names.zip(&types), format))
}

/// The names of the columns of a result, with the object ids of their types.
pub type Shape = Vec<(String, u32)>;

/// Returns the shape of a result. It is empty if the statement returns no rows.
pub fn shape(described: &Described) -> Shape {
    let names = described.columns.iter().flatten().map(|(name, _)| name);
    let types = column_types(described).into_iter().flatten();
    // These values can be sent as either type, so a prepared statement outlasts a change between
    // the two.
    let oid = |of: ColumnType| match (of.data_type, of.pg) {
        (DataType::Json, Type::JSON) => Type::JSONB.oid(),
        (_, Type::JSON_ARRAY) => Type::JSONB_ARRAY.oid(),
        (_, Type::RECORD | Type::RECORD_ARRAY) => Type::TEXT.oid(),
        _ if !of.fields.is_empty() => Type::TEXT_ARRAY.oid(),
        (_, other) => other.oid(),
    };
    names.cloned().zip(types.map(oid)).collect()
}

/// Returns the types of a described statement's columns, or None if it returns no rows.
fn column_types(described: &Described) -> Option<Vec<ColumnType>> {
    let columns = described.columns.as_ref()?.iter().enumerate();
    let types = columns.map(|(at, (_, data_type))| {
        let pg_type = described.pg_types.get(at).copied().flatten();
        let modifier = described.pg_modifiers.get(at).copied().flatten();
        ColumnType {
            fields: described.pg_fields.get(at).cloned().unwrap_or_default(),
            ..ColumnType::new(*data_type, pg_type).with_modifier(modifier)
        }
    });
    Some(types.collect())
}

fn encoded_row(row: Row, types: &[ColumnType], formats: &[FieldFormat]) -> Result<BytesMut> {
    let mut data = BytesMut::with_capacity(row.size());
    let columns = types.iter().zip(formats);
    match row {
        Row::Json(row) => {
            let cells: Vec<&RawValue> =
                serde_json::from_str(row.get()).map_err(|error| unreadable(&error))?;
            for (cell, (of, format)) in cells.iter().zip(columns) {
                match cell.get() {
                    cell if cell != "null" && records::is_binary(of, *format) => {
                        records::push(&mut data, &values::value(cell, DataType::Text)?, of)?;
                    }
                    cell => values::push_field(&mut data, cell, of, *format)?,
                }
            }
        }
        Row::Values(row) => {
            for (value, (of, format)) in row.into_iter().zip(columns) {
                match records::is_binary(of, *format) {
                    true => records::push(&mut data, &value, of)?,
                    false => values::push_result(&mut data, value, of, *format)?,
                }
            }
        }
        Row::Shared(row) => return encoded_row(Arc::unwrap_or_clone(row), types, formats),
    }
    Ok(data)
}

fn unreadable(error: &serde_json::Error) -> Error {
    let message = format!("cannot read a row of the result: {error}");
    Error::new(ErrorCode::InternalError, message)
}

/// Returns the descriptions of columns with these names and types.
fn fields<'a>(
    columns: impl Iterator<Item = (String, &'a ColumnType)>,
    format: &Format,
) -> Vec<FieldInfo> {
    let field = |(at, (name, of)): (usize, (String, &ColumnType))| {
        FieldInfo::new(name, None, None, of.pg.clone(), format_of(format, at))
            .with_type_modifier(of.modifier)
    };
    columns.enumerate().map(field).collect()
}

/// Returns the format of a column or parameter. A client can give one format for all.
pub fn format_of(format: &Format, at: usize) -> FieldFormat {
    match format {
        Format::Individual(formats) => {
            FieldFormat::from(formats.get(at).copied().unwrap_or_default())
        }
        Format::UnifiedText => FieldFormat::Text,
        Format::UnifiedBinary => FieldFormat::Binary,
    }
}

/// Returns the result of a statement. `tag` is the one of the statement.
pub fn outcome(result: ResultRows, tag: &'static str) -> Outcome {
    if result.rows.is_some() {
        return Outcome::Rows(result, if tag == "INSERT" { "INSERT 0" } else { tag });
    }
    let count = usize::try_from(result.row_count).unwrap_or(usize::MAX);
    let tag = match result.tag.as_deref().unwrap_or(tag) {
        "INSERT" => Tag::new("INSERT").with_oid(0).with_rows(count),
        tag @ ("SELECT" | "UPDATE" | "DELETE" | "MERGE" | "PUBLISH" | "REDRIVE") => {
            Tag::new(tag).with_rows(count)
        }
        tag => Tag::new(tag),
    };
    match result.notices.is_empty() {
        true => Outcome::Done(tag),
        false => Outcome::Noticed(result.notices, tag),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn result(json: &str) -> ResultRows {
        let result: api::results::EncodedResult = serde_json::from_str(json).expect("is a result");
        result.try_into().unwrap()
    }

    #[test]
    fn the_tag_tells_a_rollback() {
        for (fields, expected) in [
            (r#""tag":"ROLLBACK","message":"Undone""#, true),
            (r#""tag":"COMMIT","message":"ROLLBACK""#, false),
        ] {
            let json = format!(r#"{{"row_count":0,{fields}}}"#);
            assert_eq!(result(&json).is_rollback(), expected, "{fields}");
        }
    }

    #[test]
    fn a_result_has_its_tag_and_notices() {
        let json = r#"{"row_count":2,"tag":"UPDATE","notices":["a; b","c"],
                       "notice_levels":{"1":"WARNING"}}"#;
        let notice = |level: Option<&str>, text: &str| Notice {
            level: level.map(Into::into),
            text: text.into(),
        };
        let Outcome::Noticed(notices, tag) = outcome(result(json), "DO") else {
            panic!("no notice");
        };
        assert_eq!(
            (notices, tag),
            (
                vec![notice(None, "a; b"), notice(Some("WARNING"), "c")],
                Tag::new("UPDATE").with_rows(2)
            )
        );
        let inserted = Tag::new("INSERT").with_oid(0).with_rows(2);
        let of_older = outcome(result(r#"{"row_count":2}"#), "INSERT");
        assert!(matches!(of_older, Outcome::Done(tag) if tag == inserted));
    }

    #[test]
    fn a_result_must_have_the_described_columns() {
        let rows = || {
            let json = r#"{"schema":[{"name":"a","data_type":"BigInt","index":0}],
                           "rows":[["7"]],"row_count":1}"#;
            result(json)
        };
        let described = |columns: &[DataType]| Described {
            columns: Some(columns.iter().map(|of| ("a".to_owned(), *of)).collect()),
            ..Described::default()
        };
        let encoded = |described: Option<&Described>| {
            let response = rows().encoded("SELECT", &Format::UnifiedText, described);
            response.map(|response| response.row_schema()[0].datatype().clone())
        };
        let (same, more) = (
            described(&[DataType::Int]),
            described(&[DataType::Int, DataType::Int]),
        );
        assert_eq!(encoded(None).ok(), Some(pgwire::api::Type::INT8));
        assert_eq!(encoded(Some(&same)).ok(), Some(pgwire::api::Type::INT4));
        assert!(encoded(Some(&more)).is_err());
        assert!(encoded(Some(&Described::default())).is_err());
    }
}
