//! Reads files in Apache Parquet's format, also those of other programs.

use std::fs::File;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use datafusion::arrow::array::types::{DurationMicrosecondType, TimestampMicrosecondType};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Fields, Schema, TimeUnit};
use datafusion::arrow::json::writer::{EncoderOptions, make_encoder};
use datafusion::common::Result as DataFusionResult;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader,
    ParquetRecordBatchReaderBuilder,
};
use parquet::basic::{CompressionCodec, ConvertedType, Type as PhysicalType};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, RowGroupMetaData};
use parquet::file::serialized_reader::SerializedPageReader;
use sql_functions::values::convert;
use types::interval::Interval;
use types::value::{DataType, Value};

use super::parquet_writer::{JSON, UUID, failed};
use crate::corrections::failure::{Phase, refusal};

/// The SQL type for unsigned integers with 64 bits, which do not fit in a BIGINT.
const UNSIGNED: DataType = DataType::Decimal {
    precision: 20,
    scale: 0,
};

/// Reads the rows of a Parquet file.
///
/// The library allocates as much memory as the file asks for, and a small file can ask for any
/// amount. The caller must limit it.
pub struct ParquetReader {
    columns: Fields,
    /// Number of rows in the file.
    rows: u64,
    /// Number of rows that were returned.
    returned: u64,
    /// True if the library that `duet export` uses has written the file.
    is_like_export: bool,
    batches: ParquetRecordBatchReader,
}

impl ParquetReader {
    /// Opens a file.
    ///
    /// # Errors
    /// If the file cannot be read, is damaged, or contains something that is not supported.
    pub fn open(file: File) -> io::Result<ParquetReader> {
        catch_panic(|| {
            // Ignore the Arrow schema that some programs add to their files. It would only give the
            // same values other types, except for durations.
            let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
            let metadata = ArrowReaderMetadata::load(&file, options).map_err(failed)?;
            check(&metadata)?;
            let metadata = with_exact_times(metadata)?;
            let rows = count_rows(&file, metadata.metadata())?;
            let writer = metadata.metadata().file_metadata().created_by();
            let is_like_export = writer.is_some_and(|name| name.starts_with("parquet-rs"));
            let columns = metadata.schema().fields().clone();
            // The rows of a batch would each get a copy of a value that they share in the file.
            let batches = ParquetRecordBatchReaderBuilder::new_with_metadata(file, metadata)
                .with_batch_size(1)
                .build();
            Ok(ParquetReader {
                columns,
                rows,
                returned: 0,
                is_like_export,
                batches: batches.map_err(failed)?,
            })
        })
    }

    /// Returns the names of the columns.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|column| column.name().as_str())
    }

    /// Returns the names of the columns whose type says that the text of a value is JSON: those
    /// with JSON, numbers, booleans or nested values.
    pub fn json_columns(&self) -> impl Iterator<Item = &str> {
        let columns = self.columns.iter().filter(|column| {
            let of = column.data_type();
            column.extension_type_name() == Some(JSON)
                || of.is_numeric()
                || *of == ArrowType::Boolean
                || convert::is_nested(of)
        });
        columns.map(|column| column.name().as_str())
    }

    /// Returns true if `duet export` may have written the file.
    pub fn is_like_export(&self) -> bool {
        self.is_like_export
    }

    /// Returns the number of rows in the file.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Returns the next row, or none after the last one. Structs, maps and lists of lists become
    /// JSON.
    ///
    /// # Errors
    /// If the file is damaged, or contains a value that no SQL type has.
    pub fn next_row(&mut self) -> io::Result<Option<Vec<Value>>> {
        let next = catch_panic(|| {
            let next = self.batches.next().transpose();
            next.map_err(|error| io::Error::other(format!("the file cannot be read: {error}")))
        });
        let Some(batch) = next? else {
            let (rows, returned) = (self.rows, self.returned);
            return match returned == rows {
                true => Ok(None),
                false => Err(io::Error::other(format!(
                    "the file is damaged: it has {returned} rows instead of {rows}"
                ))),
            };
        };
        if self.returned == self.rows {
            return Err(too_many_rows(self.rows));
        }
        self.returned += 1;
        let mut row = Vec::with_capacity(self.columns.len());
        for (column, array) in self.columns.iter().zip(batch.columns()) {
            row.extend(values(column, array).map_err(|error| {
                let reason = refusal(error, Phase::Running).message;
                io::Error::other(format!("column \"{}\": {reason}", column.name()))
            })?);
        }
        Ok(Some(row))
    }
}

/// Returns the number of rows that the footer counts.
///
/// # Errors
/// If the row groups count another number, or if it is 0 and the file has values.
fn count_rows(file: &File, metadata: &ParquetMetaData) -> io::Result<u64> {
    let (counted, groups) = (metadata.file_metadata().num_rows(), metadata.row_groups());
    let sum: i128 = groups
        .iter()
        .map(|group| i128::from(group.num_rows()))
        .sum();
    if counted < 0 || sum != i128::from(counted) {
        return Err(io::Error::other(format!(
            "the file is damaged: its footer counts {counted} rows, but its row groups count {sum}"
        )));
    }
    // The library would not look at the pages of such a file.
    if counted == 0 {
        let file = Arc::new(file.try_clone()?);
        for chunk in groups.iter().flat_map(RowGroupMetaData::columns) {
            let pages = SerializedPageReader::new(Arc::clone(&file), chunk, 0, None);
            let mut pages = pages.map_err(failed)?.map_while(Result::ok);
            if pages.any(|page| page.is_data_page() && page.num_values() > 0) {
                return Err(too_many_rows(0));
            }
        }
    }
    Ok(counted.unsigned_abs())
}

fn too_many_rows(counted: u64) -> io::Error {
    io::Error::other(format!(
        "the file is damaged: it has more rows than the {counted} that its footer counts"
    ))
}

/// Runs code of the Parquet library, which panics on some damaged files.
fn catch_panic<T>(run: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let result = catch_unwind(AssertUnwindSafe(run));
    result.unwrap_or_else(|_| Err(io::Error::other("the file is damaged")))
}

/// Returns an error if the file has no columns, or contains something that is not supported.
fn check(metadata: &ArrowReaderMetadata) -> io::Result<()> {
    let columns = metadata.parquet_schema().columns();
    if columns.is_empty() {
        return Err(io::Error::other("the file has no columns"));
    }
    // The library would ignore the months of an interval.
    let mut columns = columns.iter();
    if let Some(column) = columns.find(|column| column.converted_type() == ConvertedType::INTERVAL)
    {
        return Err(io::Error::other(format!(
            "column {} contains intervals, which are not supported; write them as text",
            column.path()
        )));
    }
    let chunks = metadata.metadata().row_groups().iter();
    let chunks = chunks.flat_map(RowGroupMetaData::columns);
    let mut codecs = chunks.map(ColumnChunkMetaData::compression_codec);
    let is_unknown = |codec: &CompressionCodec| {
        !matches!(
            codec,
            CompressionCodec::UNCOMPRESSED
                | CompressionCodec::SNAPPY
                | CompressionCodec::GZIP
                | CompressionCodec::ZSTD
                | CompressionCodec::LZ4
                | CompressionCodec::LZ4_RAW
        )
    };
    match codecs.find(is_unknown) {
        Some(codec) => Err(io::Error::other(format!(
            "the file is compressed with {codec}, which is not supported; write it with ZSTD"
        ))),
        None => Ok(()),
    }
}

/// Lets timestamps of the old type INT96 be read in microseconds. By default they are read in
/// nanoseconds, and years after 2262 would overflow. Also gives durations their unit, which only
/// the Arrow schema in the file has.
fn with_exact_times(metadata: ArrowReaderMetadata) -> io::Result<ArrowReaderMetadata> {
    let stored = Arc::clone(metadata.metadata());
    let written =
        ArrowReaderMetadata::try_new(stored, ArrowReaderOptions::new()).map_err(failed)?;
    let nanoseconds = ArrowType::Timestamp(TimeUnit::Nanosecond, None);
    let microseconds = ArrowType::Timestamp(TimeUnit::Microsecond, None);
    let stored = metadata.parquet_schema().root_schema().get_fields();
    let mut columns = metadata.schema().fields().to_vec();
    let mut is_changed = false;
    for ((column, stored), written) in columns
        .iter_mut()
        .zip(stored)
        .zip(written.schema().fields())
    {
        let is_old = stored.is_primitive() && stored.get_physical_type() == PhysicalType::INT96;
        if is_old && *column.data_type() == nanoseconds {
            let new = column.as_ref().clone();
            *column = Arc::new(new.with_data_type(microseconds.clone()));
            is_changed = true;
        } else if has_duration(written.data_type()) {
            *column = Arc::clone(written);
            is_changed = true;
        }
    }
    if !is_changed {
        return Ok(metadata);
    }
    let options = ArrowReaderOptions::new().with_schema(Arc::new(Schema::new(columns)));
    ArrowReaderMetadata::try_new(Arc::clone(metadata.metadata()), options).map_err(failed)
}

fn has_duration(of: &ArrowType) -> bool {
    match of {
        ArrowType::Duration(_) => true,
        ArrowType::List(item)
        | ArrowType::LargeList(item)
        | ArrowType::FixedSizeList(item, _)
        | ArrowType::Map(item, _) => has_duration(item.data_type()),
        ArrowType::Struct(fields) => fields.iter().any(|field| has_duration(field.data_type())),
        _ => false,
    }
}

/// Returns a type in which the keys of maps are texts, as those of JSON objects are.
fn with_text_keys(of: &ArrowType) -> ArrowType {
    let typed =
        |field: &FieldRef, of: ArrowType| Arc::new(field.as_ref().clone().with_data_type(of));
    let inner = |field: &FieldRef| typed(field, with_text_keys(field.data_type()));
    match of {
        ArrowType::List(item) => ArrowType::List(inner(item)),
        ArrowType::Struct(fields) => ArrowType::Struct(fields.iter().map(inner).collect()),
        ArrowType::Map(entries, is_sorted)
            if let ArrowType::Struct(pair) = entries.data_type()
                && let [key, value] = &pair[..] =>
        {
            let pair = [typed(key, ArrowType::Utf8), inner(value)];
            ArrowType::Map(typed(entries, ArrowType::Struct(pair.into())), *is_sorted)
        }
        other => other.clone(),
    }
}

/// Returns the values of a column or of a list.
fn values(of: &FieldRef, array: &ArrayRef) -> DataFusionResult<Vec<Value>> {
    match array.data_type() {
        ArrowType::FixedSizeBinary(_) if of.extension_type_name() == Some(UUID) => {
            let id = |bytes: &[u8]| <[u8; 16]>::try_from(bytes).map_or(Value::Null, Value::Uuid);
            let ids = array.as_fixed_size_binary().iter();
            Ok(ids.map(|bytes| bytes.map_or(Value::Null, id)).collect())
        }
        ArrowType::Duration(_) => {
            let options = CastOptions {
                safe: false,
                ..CastOptions::default()
            };
            let micros =
                cast_with_options(array, &ArrowType::Duration(TimeUnit::Microsecond), &options)?;
            let interval = |micros| {
                Value::Interval(Interval {
                    micros,
                    ..Interval::default()
                })
            };
            let micros = micros.as_primitive::<DurationMicrosecondType>().iter();
            Ok(micros
                .map(|micros| micros.map_or(Value::Null, interval))
                .collect())
        }
        ArrowType::UInt64 => convert::to_values(array, UNSIGNED),
        ArrowType::Timestamp(TimeUnit::Microsecond, None) => {
            // Only add the time zone. Arrow's cast would fail for infinite times.
            let times = array.as_primitive::<TimestampMicrosecondType>().clone();
            let times = times.with_data_type(convert::arrow_type(DataType::Timestamp));
            let times: ArrayRef = Arc::new(times);
            convert::to_values(&times, DataType::Timestamp)
        }
        ArrowType::List(item) if !convert::is_nested(item.data_type()) => {
            let lists = array.as_list::<i32>().iter();
            lists
                .map(|list| match list {
                    Some(elements) => values(item, &elements).map(Value::Array),
                    None => Ok(Value::Null),
                })
                .collect()
        }
        nested if convert::is_nested(nested) => json(of, array),
        _ => convert::to_values(array, convert::data_type(of)),
    }
}

/// Returns the values of a column as JSON.
fn json(of: &FieldRef, array: &ArrayRef) -> DataFusionResult<Vec<Value>> {
    let options = EncoderOptions::default().with_explicit_nulls(true);
    let array = cast_with_options(
        array,
        &with_text_keys(array.data_type()),
        &CastOptions::default(),
    )?;
    let mut encoder = make_encoder(of, &array, &options)?;
    let text = |row: usize| {
        if encoder.is_null(row) {
            return Value::Null;
        }
        let mut json = Vec::new();
        encoder.encode(row, &mut json);
        Value::Json(String::from_utf8_lossy(&json).into_owned())
    };
    Ok((0..array.len()).map(text).collect())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use bytes::Bytes;
    use sql_catalog::answer::{ResultColumn, Rows};
    use sql_functions::values::cast;
    use types::cell::{JsonStyle, to_text, write_json};
    use types::value::ElementType;

    use super::*;
    use crate::formats::parquet_writer::ParquetWriter;
    use crate::select::streamed::{ArrowWriter, RowStream};

    /// A value of each type that columns can have. Enum types are texts in results.
    const VALUES: [(DataType, &str); 21] = [
        (DataType::Boolean, "true"),
        (DataType::SmallInt, "-32768"),
        (DataType::Int, "2147483647"),
        (DataType::BigInt, "9007199254740993"),
        (DataType::Float, "0.1"),
        (DataType::Double, "-1.7976931348623157e308"),
        (
            DataType::Decimal {
                precision: 38,
                scale: 4,
            },
            "-1234567890123456789012345678901234.5670",
        ),
        (
            DataType::Numeric(None),
            "-0.12345678901234567890123456789012345678900",
        ),
        (DataType::Text, "two\nlines"),
        (DataType::Timestamp, "2026-04-18T12:00:00.123456Z"),
        (DataType::DateTime, "1066-10-14T09:00:00Z"),
        (DataType::Date, "9999-12-31"),
        (DataType::Timestamp, "infinity"),
        (DataType::Date, "-infinity"),
        (DataType::Numeric(None), "NaN"),
        (DataType::Time, "23:59:59.999999"),
        (DataType::Interval, "1 mon -3 days +04:05:06.7"),
        (DataType::Uuid, "01890a5d-ac96-774b-bcce-b302099a8057"),
        (DataType::Json, "{\"a\": [1]}"),
        (DataType::Bytes, "\\x00ff"),
        (DataType::File, "{\"id\": \"x\"}"),
    ];

    /// Writes a result to a file.
    async fn written(rows: &Rows) -> ParquetReader {
        let mut stream = RowStream::of(rows).unwrap();
        let mut arrow = ArrowWriter::new(&stream).unwrap();
        while let Some(portion) = stream.next().await.unwrap() {
            arrow.add(&portion).unwrap();
        }
        arrow.finish().unwrap();
        let file = tempfile::tempfile().unwrap();
        let mut writer = ParquetWriter::new(file.try_clone().unwrap());
        // Cut the result at arbitrary places, even within a value.
        for part in arrow.written().chunks(999) {
            writer.add(Bytes::copy_from_slice(part)).unwrap();
        }
        assert_eq!(writer.finish().unwrap(), rows.rows.len() as u64);
        ParquetReader::open(file).unwrap()
    }

    fn all(mut reader: ParquetReader) -> io::Result<Vec<Vec<Value>>> {
        let mut all = Vec::new();
        while let Some(row) = reader.next_row()? {
            all.push(row);
        }
        Ok(all)
    }

    /// Opens a file that another program has written. The script `make.py` in its directory created
    /// it.
    fn foreign(name: &str) -> io::Result<ParquetReader> {
        ParquetReader::open(File::open(format!("tests/parquet/{name}.parquet"))?)
    }

    #[tokio::test]
    async fn every_type_survives() {
        let mut rows = Rows::default();
        let (mut values, mut nulls) = (Vec::new(), Vec::new());
        let mut add = |of: DataType, value: Value| {
            let name = format!("c{}", rows.columns.len());
            rows.columns
                .change(|columns| columns.push(ResultColumn::new(name, of)));
            values.push(value);
            nulls.push(Value::Null);
        };
        for (of, text) in VALUES {
            let value = cast(Value::Text(text.to_owned()), of).unwrap();
            if let Ok(element) = ElementType::try_from(of) {
                let array = Value::Array(vec![value.clone(), Value::Null]);
                add(DataType::Array(element), array);
            }
            add(of, value);
        }
        rows.rows = vec![values, nulls];
        let reader = written(&rows).await;
        let names = rows.columns.iter().map(|column| column.name.as_str());
        assert!(reader.columns().eq(names));
        let found = all(reader).unwrap();
        assert_eq!(found.len(), 2);
        // JSON and FILE columns are read back as texts, so compare the values in the form that they
        // have in a response.
        let cell = |value: &Value| {
            let mut cell = String::new();
            write_json(value, JsonStyle::Cell, &mut cell);
            cell
        };
        for (found, expected) in found.iter().zip(&rows.rows) {
            for (at, column) in rows.columns.iter().enumerate() {
                let of = column.data_type;
                assert_eq!(cell(&found[at]), cell(&expected[at]), "{of}");
            }
        }
    }

    #[tokio::test]
    async fn many_rows_stay_in_order() {
        let ids = (0..1_050).map(|id| vec![Value::Int(id)]);
        let mut rows = Rows {
            columns: vec![ResultColumn::new("id", DataType::Int)].into(),
            rows: ids.collect(),
        };
        let reader = written(&rows).await;
        assert_eq!(reader.rows(), 1_050);
        assert_eq!(all(reader).unwrap(), rows.rows);
        rows.rows.clear();
        let reader = written(&rows).await;
        assert!(reader.columns().eq(["id"]));
        assert!(all(reader).unwrap().is_empty());
    }

    #[test]
    fn files_of_other_programs() {
        let nulls = "|".repeat(11);
        for (name, expected) in [
            (
                "pyarrow",
                vec![
                    "7|18446744073709551615|a|b|-1.50|2026-04-18T12:00:00Z|2026-04-18T12:00:00Z|\
                     2026-04-18|12:30:00.000000|00ff|[\"1\",null]|0.5",
                    &nulls,
                ],
            ),
            ("zstd", vec!["1"]),
            (
                "durations",
                vec!["00:00:05|[\"00:00:00.25\"]|{\"1\":\"x\"}"],
            ),
            ("int96", vec!["1|9999-12-31T23:00:00Z"]),
            (
                "duckdb",
                vec![
                    "7|5|ok|true|01890a5d-ac96-774b-bcce-b302099a8057|{\"a\": 1}|\
                     [\"01890a5d-ac96-774b-bcce-b302099a8057\"]|{\"a\":1,\"b\":[1.5]}|{\"k\":1}|",
                ],
            ),
        ] {
            let rows = all(foreign(name).unwrap()).unwrap();
            let text = |row: &Vec<Value>| row.iter().map(to_text).collect::<Vec<_>>().join("|");
            let rows: Vec<String> = rows.iter().map(text).collect();
            assert_eq!(rows, expected, "{name}");
        }
    }

    #[test]
    fn unsupported_files_are_refused() {
        for (name, reason) in [
            ("interval", "intervals"),
            ("brotli", "compressed with BROTLI"),
        ] {
            let error = foreign(name).map(|_| ()).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn counts_of_rows_must_agree() {
        for (name, reason) in [
            ("footer-0", "counts 0 rows, but its row groups count 3"),
            ("counts-0", "more rows than the 0"),
            ("counts-2", "more rows than the 2"),
            ("counts-4", "3 rows instead of 4"),
        ] {
            let error = foreign(name).and_then(all).unwrap_err().to_string();
            assert!(error.contains(reason), "{error}");
        }
        assert!(foreign("empty").and_then(all).unwrap().is_empty());
    }

    #[test]
    fn damaged_files_are_refused() {
        let whole = std::fs::read("tests/parquet/pyarrow.parquet").unwrap();
        let mut overwritten = whole.clone();
        overwritten[4..200].fill(0);
        let cut = &whole[..whole.len() / 2];
        let text = b"id,text\n1,a\n2,b\n";
        for bytes in [b"".as_slice(), text, cut, &overwritten] {
            let mut file = tempfile::tempfile().unwrap();
            file.write_all(bytes).unwrap();
            assert!(ParquetReader::open(file).and_then(all).is_err());
        }
    }
}
