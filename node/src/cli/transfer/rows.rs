//! Reads rows from a file, one by one.

use std::io;
use std::sync::Arc;

use api::Param;
use indicatif::ProgressBar;
use serde_json::Value as Json;
use sql::query::ParquetReader;
use types::cell::to_text;
use types::value::Value;

use super::FileFormat;
use super::csv::{Csv, Layout};
use super::json::Objects;
use crate::backup::progress;
use crate::cli::output::hex;
use crate::cli::text_file::Source;

/// A row of a file.
#[derive(Debug)]
pub struct Row {
    /// Number of the row's first line in the file, from 1. In a Parquet file, the number of the
    /// row.
    pub line: u64,
    pub columns: Arc<[String]>,
    /// One value for each column.
    pub values: Vec<Param>,
}

/// A line or row that cannot be read.
#[derive(Debug, PartialEq, Eq)]
pub struct BadLine {
    pub line: u64,
    pub reason: String,
}

/// The rows of a file.
pub enum Rows {
    Csv(Box<Csv>),
    Json(Objects),
    Parquet(Parquet),
}

impl Rows {
    /// Reads a file from its start. Also returns a bar that shows how much of it was read. Only CSV
    /// has a `layout`.
    pub fn open(
        source: &Source,
        format: FileFormat,
        layout: Layout,
    ) -> io::Result<(Rows, ProgressBar)> {
        if format == FileFormat::Parquet {
            let reader = ParquetReader::open(source.file()?)?;
            let bar = progress::bar(reader.rows());
            let parquet = Parquet {
                columns: reader.columns().map(str::to_owned).collect(),
                reader,
                row: 0,
                bar: bar.clone(),
            };
            return Ok((Rows::Parquet(parquet), bar));
        }
        let bar = progress::bar(source.size);
        let input = source.text(&bar)?;
        Ok(match format {
            FileFormat::Csv => (Rows::Csv(Box::new(Csv::new(input, layout))), bar),
            _ => (Rows::Json(Objects::new(input)), bar),
        })
    }

    /// Returns the next row, or none at the end of the file.
    pub fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        match self {
            Rows::Csv(csv) => csv.next_row(),
            Rows::Json(objects) => objects.next_row(),
            Rows::Parquet(parquet) => parquet.next_row(),
        }
    }
}

/// Rows of a Parquet file.
pub struct Parquet {
    columns: Arc<[String]>,
    pub reader: ParquetReader,
    /// Number of the row that was returned last.
    row: u64,
    bar: ProgressBar,
}

impl Parquet {
    fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        let line = self.row + 1;
        let values = self.reader.next_row().map_err(|error| BadLine {
            line,
            reason: error.to_string(),
        })?;
        let Some(values) = values else {
            return Ok(None);
        };
        self.row = line;
        self.bar.inc(1);
        Ok(Some(Row {
            line,
            columns: Arc::clone(&self.columns),
            values: values.iter().map(param).collect(),
        }))
    }
}

/// Returns a value as a parameter. Numbers are sent as strings, which keep all digits.
fn param(value: &Value) -> Param {
    match value {
        Value::Null => Json::Null.into(),
        Value::Array(elements) => {
            let elements: Vec<Param> = elements.iter().map(element).collect();
            let elements: Vec<&str> = elements.iter().map(Param::json).collect();
            raw(&format!("[{}]", elements.join(",")))
        }
        Value::Bytes(bytes) => Json::from(hex(bytes)).into(),
        other => Json::from(to_text(other)).into(),
    }
}

/// Returns an element of an array. Numbers stay numbers, because the array may be the value of a
/// JSON column.
fn element(value: &Value) -> Param {
    match value.data_type() {
        Some(of) if of.is_numeric() || matches!(value, Value::Boolean(_)) => raw(&to_text(value)),
        _ => param(value),
    }
}

/// Returns JSON as a parameter. Other texts, such as NaN, become strings.
fn raw(json: &str) -> Param {
    serde_json::from_str(json).unwrap_or_else(|_| Json::from(json).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_parquet_files() {
        let array = |elements: &[Value]| Value::Array(elements.to_vec());
        for (value, json) in [
            (Value::Null, "null"),
            (Value::Double(-0.0), r#""-0""#),
            (Value::Double(1.0), r#""1""#),
            (Value::Bytes(vec![0, 255]), r#""\\x00ff""#),
            (
                array(&[Value::BigInt(i64::MAX), Value::Null]),
                "[9223372036854775807,null]",
            ),
            (
                array(&[Value::Double(f64::NAN), Value::Double(0.5)]),
                r#"["NaN",0.5]"#,
            ),
            (
                array(&[Value::Decimal {
                    unscaled: 150,
                    scale: 2,
                }]),
                "[1.50]",
            ),
            (array(&[Value::Bytes(vec![1])]), r#"["\\x01"]"#),
        ] {
            assert_eq!(param(&value).json(), json);
        }
    }
}
