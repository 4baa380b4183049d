//! Writes results to files in Apache Parquet's format.
//!
//! Each column has the type of Parquet that corresponds to its SQL type. TIMESTAMP is a timestamp
//! without a time zone, and DATETIME is one in UTC. FILE, structs and maps are JSON. Parquet has no
//! intervals with microseconds, so intervals are texts.

use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, FixedSizeBinaryArray, ListArray, RecordBatch,
};
use datafusion::arrow::buffer::Buffer;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, Schema, SchemaRef};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::ipc::reader::StreamDecoder;
use datafusion::common::Result as DataFusionResult;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use sql_functions::values::convert;
use sql_functions::values::interval::is_interval;
use types::value::{DataType, Value};

use crate::corrections::failure::{Phase, refusal};
use crate::limits::PARQUET_GROUP_BYTES;

/// Metadata key for the name of an extension type, which is a type that Arrow itself does not have.
const EXTENSION_KEY: &str = "ARROW:extension:name";
/// Metadata key for the parameters of an extension type.
const EXTENSION_PARAMETERS_KEY: &str = "ARROW:extension:metadata";
/// Arrow's name for UUIDs, which are 16 bytes.
pub const UUID: &str = "arrow.uuid";
/// Arrow's name for JSON, which is text.
pub const JSON: &str = "arrow.json";
/// Length of a UUID.
const UUID_BYTES: i32 = 16;

/// Writes a result, which arrives in Arrow's IPC streaming format, to a Parquet file.
///
/// The end of the file describes its content. So no program can read a file whose writer was
/// dropped before [`ParquetWriter::finish`].
pub struct ParquetWriter<W: Write + Send> {
    decoder: StreamDecoder,
    /// The destination, until the file is started.
    out: Option<W>,
    /// The file, once it is started.
    file: Option<File<W>>,
    rows: u64,
}

/// A Parquet file to which rows can be written.
struct File<W: Write + Send> {
    schema: SchemaRef,
    writer: ArrowWriter<W>,
}

impl<W: Write + Send> ParquetWriter<W> {
    /// Creates a writer. It writes nothing before the first rows.
    pub fn new(out: W) -> ParquetWriter<W> {
        ParquetWriter {
            decoder: StreamDecoder::new(),
            out: Some(out),
            file: None,
            rows: 0,
        }
    }

    /// Returns the number of rows so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Adds the next bytes of the result. They can end in the middle of a value.
    ///
    /// # Errors
    /// If the file cannot be written, or if the bytes are not a result.
    pub fn add(&mut self, part: Bytes) -> io::Result<()> {
        let mut part = Buffer::from(part);
        while !part.is_empty() {
            if let Some(rows) = self.decoder.decode(&mut part).map_err(invalid)? {
                self.file()?.add(&rows)?;
                self.rows += rows.num_rows() as u64;
            }
        }
        Ok(())
    }

    /// Writes the last rows and the end of the file. Returns the number of rows.
    ///
    /// # Errors
    /// As [`ParquetWriter::add`].
    pub fn finish(mut self) -> io::Result<u64> {
        self.decoder.finish().map_err(invalid)?;
        self.file()?.writer.finish().map_err(failed)?;
        Ok(self.rows)
    }

    /// Returns the file, and starts it if necessary.
    fn file(&mut self) -> io::Result<&mut File<W>> {
        if let Some(out) = self.out.take() {
            let schema = self.decoder.schema();
            let schema = schema.filter(|schema| !schema.fields().is_empty());
            let schema = schema.ok_or_else(|| io::Error::other("the result has no columns"))?;
            self.file = Some(File::start(out, &schema)?);
        }
        let file = self.file.as_mut();
        file.ok_or_else(|| io::Error::other("the file could not be started"))
    }
}

impl<W: Write + Send> File<W> {
    fn start(out: W, result: &Schema) -> io::Result<File<W>> {
        let fields = result.fields().iter().map(|field| stored_field(field));
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_max_row_group_bytes(Some(PARQUET_GROUP_BYTES))
            // Name the elements of lists as the specification of the format does.
            .set_coerce_types(true)
            .build();
        let options = ArrowWriterOptions::new()
            .with_properties(properties)
            .with_skip_arrow_metadata(true);
        let writer = ArrowWriter::try_new_with_options(out, Arc::clone(&schema), options);
        Ok(File {
            schema,
            writer: writer.map_err(failed)?,
        })
    }

    fn add(&mut self, rows: &RecordBatch) -> io::Result<()> {
        let columns = self.schema.fields().iter().zip(rows.columns());
        let columns = columns.map(|(field, array)| stored_array(array, field.data_type()));
        let columns = columns.collect::<DataFusionResult<Vec<_>>>();
        let columns =
            columns.map_err(|error| io::Error::other(refusal(error, Phase::Running).message))?;
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), columns).map_err(invalid)?;
        self.writer.write(&rows).map_err(failed)
    }
}

/// Returns the field of the file for a column of the result.
fn stored_field(column: &Field) -> Field {
    let (arrow, extension) = match column.data_type() {
        ArrowType::List(item) if !convert::is_nested(item.data_type()) => {
            let item = Field::new_list_field(stored_type(item.data_type()), true);
            (ArrowType::List(Arc::new(item)), None)
        }
        nested if convert::is_nested(nested) => (ArrowType::Utf8, Some(JSON)),
        flat => match convert::data_type(column) {
            DataType::Uuid => (ArrowType::FixedSizeBinary(UUID_BYTES), Some(UUID)),
            DataType::Json | DataType::File => (ArrowType::Utf8, Some(JSON)),
            _ => (stored_type(flat), None),
        },
    };
    let field = Field::new(column.name(), arrow, true);
    match extension {
        Some(name) => field.with_metadata([(EXTENSION_KEY, name), (EXTENSION_PARAMETERS_KEY, "")]),
        None => field,
    }
}

/// Returns the type that values have in the file. In results, the Arrow type of TIMESTAMP has a
/// time zone, which only distinguishes it from DATETIME. The file must not contain this time zone.
fn stored_type(arrow: &ArrowType) -> ArrowType {
    match arrow {
        ArrowType::Timestamp(unit, _) if !convert::is_instant(arrow) => {
            ArrowType::Timestamp(*unit, None)
        }
        interval if is_interval(interval) => ArrowType::Utf8,
        other => other.clone(),
    }
}

/// Converts values to their type in the file.
fn stored_array(array: &ArrayRef, arrow: &ArrowType) -> DataFusionResult<ArrayRef> {
    match arrow {
        ArrowType::FixedSizeBinary(_) => {
            let ids = convert::to_values(array, DataType::Uuid)?;
            let ids = ids.iter().map(|id| match id {
                Value::Uuid(id) => Some(id),
                _ => None,
            });
            let ids = FixedSizeBinaryArray::try_from_sparse_iter_with_size(ids, UUID_BYTES)?;
            Ok(Arc::new(ids))
        }
        ArrowType::Utf8 if array.data_type() != arrow => {
            let texts = convert::to_values(array, DataType::Text)?;
            convert::to_array(DataType::Text, &texts)
        }
        ArrowType::List(item) => {
            let lists = array.as_list::<i32>();
            let elements = stored_array(lists.values(), item.data_type())?;
            let (offsets, nulls) = (lists.offsets().clone(), lists.nulls().cloned());
            let lists = ListArray::try_new(Arc::clone(item), offsets, elements, nulls)?;
            Ok(Arc::new(lists))
        }
        other => convert::to_type(array, other),
    }
}

fn invalid(error: ArrowError) -> io::Error {
    io::Error::other(format!("the result is not in Arrow's format: {error}"))
}

/// Returns an error of the library, or the error of the operating system that caused it.
pub fn failed(error: ParquetError) -> io::Error {
    match error {
        ParquetError::External(cause) => match cause.downcast::<io::Error>() {
            Ok(error) => *error,
            Err(other) => io::Error::other(other),
        },
        other => io::Error::other(other),
    }
}
