//! Results whose rows are returned piece by piece while the query runs, so that they can be larger
//! than memory.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::ipc::writer::StreamWriter;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::values::{convert, enums, numerics};
use sqlparser::ast;
use storage::Snapshot;
use types::limits::{RESULT_PART_BYTES, RESULT_ROW_MAX_BYTES};
use types::value::{DataType, ElementType, Value};
use types::{Error, ErrorCode};

use super::running::Batches;
use crate::corrections::failure::{Phase, failure};
use crate::corrections::syntax::params;
use crate::engine::{QueryEngine, result_columns};

/// The result of a statement, whose rows are read piece by piece.
pub struct RowStream {
    columns: Vec<ResultColumn>,
    schema: SchemaRef,
    /// The running query, or none if all rows are in `ready`.
    running: Option<Batches>,
    /// Rows that were not returned yet, in reverse order. Their CHAR(n) values are not padded with
    /// blanks yet.
    ready: Vec<RecordBatch>,
}

/// Some rows of a result, with at most about [`RESULT_PART_BYTES`] unless a single row is larger.
pub struct Portion(RecordBatch);

impl QueryEngine {
    /// Starts a query whose rows are read piece by piece.
    ///
    /// # Errors
    /// Those of [`QueryEngine::select`], but the result has no limit.
    pub async fn stream(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<RowStream> {
        params::check_count(params::highest(query)?, params)?;
        if let Some(rows) = self.few_rows(&read, query, session, params)? {
            return RowStream::of(&rows);
        }
        work::long()?;
        let planned = self.plan_query(&read, query, session, params).await?;
        let columns = shown(result_columns(&planned.logical, query));
        let physical = planned.physical.schema();
        let fields = columns.iter().zip(physical.fields());
        let fields = fields.map(|(column, field)| result_field(column, field.data_type()));
        let schema = Schema::new(fields.collect::<Vec<_>>());
        Ok(RowStream {
            columns,
            schema: Arc::new(schema),
            running: Some(self.start(planned.logical, planned.physical, session.user)?),
            ready: Vec::new(),
        })
    }
}

impl RowStream {
    /// Returns the stream of rows that are already in memory.
    ///
    /// # Errors
    /// Never, because the values have the types of their columns.
    pub fn of(rows: &Rows) -> Result<RowStream> {
        let columns = shown(rows.columns.to_vec());
        let fields = columns.iter().map(|column| {
            let arrow = convert::arrow_type(column.data_type);
            result_field(column, &arrow)
        });
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let arrays = columns.iter().enumerate().map(|(at, column)| {
            let values = rows.rows.iter().filter_map(|row| row.get(at));
            convert::to_array(column.data_type, values)
        });
        let ready = arrays
            .collect::<DataFusionResult<Vec<_>>>()
            .and_then(|arrays| batch(&schema, arrays, rows.rows.len()))
            .and_then(portions);
        Ok(RowStream {
            columns,
            schema,
            running: None,
            ready: ready.map_err(while_running)?,
        })
    }

    /// Returns the columns of the result.
    pub fn columns(&self) -> &[ResultColumn] {
        &self.columns
    }

    /// Returns true if the next rows have already been computed.
    pub fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Returns the next rows, or none after the last ones.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` and other errors of the query.
    pub async fn next(&mut self) -> Result<Option<Portion>> {
        while self.ready.is_empty() {
            let next = match &mut self.running {
                Some(running) => running.next().await?,
                None => None,
            };
            let Some(found) = next else {
                return Ok(None);
            };
            self.ready = self.converted(&found).map_err(while_running)?;
        }
        let next = self.ready.pop().map(with_blanks).transpose();
        Ok(next.map_err(while_running)?.map(Portion))
    }

    /// Returns the rows with the types of the result, divided into portions.
    fn converted(&self, found: &RecordBatch) -> DataFusionResult<Vec<RecordBatch>> {
        let columns = self.schema.fields().iter().zip(found.columns());
        let columns =
            columns.map(|(field, array)| convert::to_type(&shown_array(array), field.data_type()));
        let columns = columns.collect::<DataFusionResult<Vec<_>>>()?;
        portions(batch(&self.schema, columns, found.num_rows())?)
    }
}

/// Returns the values as the client sees them, see [`shown`].
fn shown_array(array: &ArrayRef) -> ArrayRef {
    numerics::shown(&enums::shown(array))
}

/// Returns the columns as the client sees them. Values of enum types, of NUMERIC and of the types
/// in [`types::opaque`] are texts.
fn shown(mut columns: Vec<ResultColumn>) -> Vec<ResultColumn> {
    for column in &mut columns {
        if let DataType::Array(element) = column.data_type
            && matches!(
                element.innermost(),
                DataType::Numeric(None) | DataType::Opaque(_)
            )
            && let Ok(texts) = ElementType::try_from(DataType::Text)
        {
            column.data_type = DataType::Array(texts.with_dimensions(element.dimensions()));
        }
        if matches!(
            column.data_type,
            DataType::Enum | DataType::Numeric(_) | DataType::Opaque(_)
        ) {
            column.data_type = DataType::Text;
        }
    }
    columns
}

fn while_running(error: DataFusionError) -> sql_catalog::failure::Failure {
    failure(error, Phase::Running)
}

/// Returns the Arrow field of a result column. Lists keep their Arrow type from the query. Other
/// values get the Arrow type of their SQL type. All columns are nullable.
fn result_field(column: &ResultColumn, found: &ArrowType) -> Field {
    if convert::is_nested(found) {
        let shown = numerics::shown_type(&enums::shown_type(found));
        Field::new(&column.name, shown, true)
    } else if column.is_float {
        convert::float(&column.name, true)
    } else if let Some(length) = column.char_length {
        convert::char(&column.name, length, true)
    } else {
        convert::field(&column.name, column.data_type, true)
    }
}

/// Returns a batch, which may have no columns.
fn batch(schema: &SchemaRef, columns: Vec<ArrayRef>, rows: usize) -> DataFusionResult<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    let batch = RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options);
    Ok(batch?)
}

/// Divides a batch into portions of at most about [`RESULT_PART_BYTES`], and returns them in
/// reverse order. Their sizes include the blanks that [`with_blanks`] adds.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if a row exceeds [`RESULT_ROW_MAX_BYTES`].
fn portions(batch: RecordBatch) -> DataFusionResult<Vec<RecordBatch>> {
    /// Memory that each value takes in addition to its content when it is converted, in bytes.
    const CELL_BYTES: usize = 8;
    let cell_bytes = CELL_BYTES * batch.num_columns();
    // For a slice of a list column, Arrow returns the size of the whole column. So use the average
    // size of a row.
    let nested = batch.columns().iter();
    let nested = nested.filter(|column| convert::is_nested(column.data_type()));
    let nested_bytes: usize = nested.map(Array::get_array_memory_size).sum();
    let schema = batch.schema();
    let lengths = schema.fields().iter();
    let lengths = lengths.filter_map(|of| convert::char_length(of));
    let blanks: u64 = lengths.map(u64::from).sum();
    let blanks = usize::try_from(blanks).unwrap_or(usize::MAX);
    let row_bytes = cell_bytes + nested_bytes / batch.num_rows().max(1) + blanks;
    let bytes_of = |part: &RecordBatch| {
        let flat = part.columns().iter();
        let flat = flat.filter(|column| !convert::is_nested(column.data_type()));
        let sizes = flat.map(|column| column.to_data().get_slice_memory_size());
        let flat_bytes: usize = sizes.sum::<Result<usize, ArrowError>>()?;
        Ok::<_, DataFusionError>(flat_bytes + row_bytes * part.num_rows())
    };
    let (mut divided, mut rest) = (Vec::new(), vec![batch]);
    while let Some(part) = rest.pop() {
        let rows = part.num_rows();
        if rows == 0 {
            continue;
        }
        let bytes = bytes_of(&part)?;
        if bytes <= RESULT_PART_BYTES || rows == 1 {
            if bytes > RESULT_ROW_MAX_BYTES {
                let message = format!(
                    "a row of the result is larger than {RESULT_ROW_MAX_BYTES} bytes; select fewer \
                     columns"
                );
                let error = Error::new(ErrorCode::SqlExecutionError, message);
                return Err(DataFusionError::External(Box::new(error)));
            }
            divided.push(part);
            continue;
        }
        let half = rows / 2;
        rest.push(part.slice(0, half));
        rest.push(part.slice(half, rows - half));
    }
    Ok(divided)
}

/// Pads CHAR(n) values with blanks. This is done for one portion at a time, because the blanks can
/// take much more memory than the values.
fn with_blanks(part: RecordBatch) -> DataFusionResult<RecordBatch> {
    let schema = part.schema();
    let columns = part.columns().iter().zip(schema.fields());
    let shown = columns.map(|(column, of)| match convert::char_length(of) {
        Some(length) => convert::with_blanks(column, length),
        None => Arc::clone(column),
    });
    batch(&schema, shown.collect(), part.num_rows())
}

impl Portion {
    /// Returns the number of rows.
    pub fn row_count(&self) -> usize {
        self.0.num_rows()
    }

    /// Returns the rows as values. `columns` are those of the result.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if a value does not fit its SQL type.
    pub fn values(&self, columns: &[ResultColumn]) -> Result<Vec<Vec<Value>>> {
        let row = || Vec::with_capacity(columns.len());
        let mut rows: Vec<Vec<Value>> = (0..self.0.num_rows()).map(|_| row()).collect();
        for (column, array) in columns.iter().zip(self.0.columns()) {
            let values = convert::to_values(array, column.data_type).map_err(while_running)?;
            for (row, value) in rows.iter_mut().zip(values) {
                row.push(value);
            }
        }
        Ok(rows)
    }
}

/// Writes a result in Arrow's IPC streaming format.
pub struct ArrowWriter(StreamWriter<Vec<u8>>);

impl ArrowWriter {
    /// Starts with the schema of the result.
    ///
    /// # Errors
    /// `INTERNAL_ERROR` if Arrow cannot write the schema.
    pub fn new(rows: &RowStream) -> Result<ArrowWriter> {
        let writer = StreamWriter::try_new(Vec::new(), &rows.schema).map_err(unwritable)?;
        Ok(ArrowWriter(writer))
    }

    /// Adds rows.
    ///
    /// # Errors
    /// As [`ArrowWriter::new`].
    pub fn add(&mut self, rows: &Portion) -> Result<()> {
        Ok(self.0.write(&rows.0).map_err(unwritable)?)
    }

    /// Adds the end-of-stream marker.
    ///
    /// # Errors
    /// As [`ArrowWriter::new`].
    pub fn finish(&mut self) -> Result<()> {
        Ok(self.0.finish().map_err(unwritable)?)
    }

    /// Returns the bytes that were written since the last call.
    pub fn written(&mut self) -> &mut Vec<u8> {
        self.0.get_mut()
    }
}

fn unwritable(error: ArrowError) -> Error {
    let message = format!("cannot write the result in Arrow's format: {error}");
    Error::new(ErrorCode::InternalError, message)
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{AsArray, Int64Array, StringArray};
    use datafusion::arrow::datatypes::Int64Type;
    use datafusion::arrow::ipc::reader::StreamReader;

    use super::*;

    #[test]
    fn portions_are_small_and_in_order() {
        const LONG: usize = 2 * RESULT_PART_BYTES;
        let texts = (0..1_000).map(|i| "x".repeat(if i == 700 { LONG } else { 1_000 }));
        let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(0..1_000));
        let texts: ArrayRef = Arc::new(StringArray::from_iter_values(texts));
        let batch = RecordBatch::try_from_iter([("id", ids), ("text", texts)]).unwrap();
        let mut portions = portions(batch).unwrap();
        portions.reverse();
        let ids = portions.iter().flat_map(|portion| {
            let ids = portion.column(0).as_primitive::<Int64Type>();
            ids.values().to_vec()
        });
        assert!(ids.eq(0..1_000));
        for portion in &portions {
            let texts = portion.column(1).as_string::<i32>();
            let bytes: usize = texts.iter().flatten().map(str::len).sum();
            assert!(bytes <= RESULT_PART_BYTES || portion.num_rows() == 1);
        }
    }

    #[tokio::test]
    async fn rows_that_wait_have_no_blanks() {
        const LENGTH: usize = 1_000_000;
        let column = ResultColumn::new("c", DataType::Text);
        let rows = Rows {
            columns: vec![column.with_char_length(u32::try_from(LENGTH).ok())].into(),
            rows: vec![vec![Value::Text("a".to_owned())]; 500],
        };
        let mut stream = RowStream::of(&rows).unwrap();
        let waiting = stream.ready.iter().map(RecordBatch::get_array_memory_size);
        assert!(waiting.sum::<usize>() < 50 * LENGTH);
        let first = stream.next().await.unwrap().expect("has rows");
        assert_eq!(first.0.column(0).as_string::<i32>().value(0).len(), LENGTH);
    }

    #[tokio::test]
    async fn arrow_clients_get_the_types_of_the_columns() {
        let rows = Rows {
            columns: vec![
                ResultColumn::new("n", DataType::SmallInt),
                ResultColumn::new("id", DataType::Uuid),
            ]
            .into(),
            rows: vec![
                vec![Value::SmallInt(-3), Value::Uuid([1; 16])],
                vec![Value::Null, Value::Null],
            ],
        };
        let mut stream = RowStream::of(&rows).unwrap();
        let mut writer = ArrowWriter::new(&stream).unwrap();
        while let Some(portion) = stream.next().await.unwrap() {
            writer.add(&portion).unwrap();
        }
        writer.finish().unwrap();
        let mut reader = StreamReader::try_new(&writer.written()[..], None).unwrap();
        let schema = reader.schema();
        assert_eq!(schema.field(0).data_type(), &ArrowType::Int16);
        assert_eq!(schema.field(1).metadata()["duet.type"], "Uuid");
        let found = Portion(reader.next().unwrap().unwrap());
        assert_eq!(found.values(stream.columns()).unwrap(), rows.rows);
        assert!(reader.next().is_none());
    }

    #[test]
    fn a_row_has_a_limit() {
        let text: ArrayRef = Arc::new(StringArray::from(vec!["x".repeat(RESULT_ROW_MAX_BYTES)]));
        let batch = RecordBatch::try_from_iter([("text", text)]).unwrap();
        assert!(portions(batch).is_err());
    }
}
