//! Reads rows from a file, one by one.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read};
use std::sync::Arc;

use client::api::Param;
use indicatif::ProgressBar;
use node_pg::CopyReader;
use pgwire::error::PgWireError;
use serde_json::Value as Json;
use sql::query::ParquetReader;
use sql::statement::{CopyFormat, CopyOptions};
use types::cell::to_text;
use types::limits::BODY_MAX_BYTES;
use types::value::Value;

use crate::cli::output::hex;

/// Longest line of NDJSON. The server refuses larger requests.
const LINE_MAX_BYTES: usize = BODY_MAX_BYTES;
/// Some programs write this character at the start of a file.
const BYTE_ORDER_MARK: &str = "\u{feff}";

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
    Csv(Csv),
    Ndjson(Ndjson),
    Parquet(Parquet),
}

impl Rows {
    pub fn csv(input: Box<dyn BufRead>) -> Rows {
        Rows::Csv(Csv::new(input))
    }

    pub fn ndjson(input: Box<dyn BufRead>) -> Rows {
        Rows::Ndjson(Ndjson { input, line: 0 })
    }

    /// Returns the rows of a Parquet file. The bar shows how many of them were read.
    pub fn parquet(reader: ParquetReader, bar: ProgressBar) -> Rows {
        let columns = reader.columns().map(str::to_owned);
        Rows::Parquet(Parquet {
            columns: columns.collect(),
            reader,
            read: Vec::new().into_iter(),
            row: 0,
            bar,
        })
    }

    /// Returns the next row, or none at the end of the file.
    pub fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        match self {
            Rows::Csv(csv) => csv.next_row(),
            Rows::Ndjson(ndjson) => ndjson.next_row(),
            Rows::Parquet(parquet) => parquet.next_row(),
        }
    }
}

/// Rows in CSV, whose first line names the columns.
pub struct Csv {
    input: Box<dyn BufRead>,
    /// The reader of COPY, because it distinguishes null from an empty text. The crate `csv` does
    /// not.
    reader: CopyReader,
    /// Names of the columns. Empty until the first line was read.
    columns: Arc<[String]>,
    /// Number of the line in which the last row ended.
    line: u64,
    has_ended: bool,
}

impl Csv {
    fn new(input: Box<dyn BufRead>) -> Csv {
        let options = CopyOptions {
            format: CopyFormat::Csv,
            delimiter: b',',
            null: String::new(),
            has_header: false,
            quote: b'"',
            escape: b'"',
            force_quote: None,
        };
        Csv {
            input,
            reader: CopyReader::new(options, Vec::new()),
            columns: Arc::default(),
            line: 0,
            has_ended: false,
        }
    }

    fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        loop {
            if let Some(row) = self.read().map_err(|error| self.bad(message(error)))? {
                return Ok(Some(row));
            }
            if self.has_ended {
                return Ok(None);
            }
            self.fill().map_err(|error| self.bad(error.to_string()))?;
        }
    }

    /// Returns the next row if all of it has been read from the file.
    fn read(&mut self) -> Result<Option<Row>, PgWireError> {
        if self.columns.is_empty() {
            let Some(mut names) = self.reader.names()? else {
                return Ok(None);
            };
            if let Some(first) = names.first_mut()
                && let Some(name) = first.strip_prefix(BYTE_ORDER_MARK)
            {
                *first = name.to_owned();
            }
            self.columns = names.into();
            self.line = self.reader.line();
        }
        let Some(values) = self.reader.next_row()? else {
            return Ok(None);
        };
        let line = self.line + 1;
        self.line = self.reader.line();
        Ok(Some(Row {
            line,
            columns: Arc::clone(&self.columns),
            values: values.iter().map(param).collect(),
        }))
    }

    fn fill(&mut self) -> io::Result<()> {
        let data = match self.input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(()),
            data => data?,
        };
        let length = data.len();
        self.reader.add(data);
        self.input.consume(length);
        if length == 0 {
            self.reader.complete();
            self.has_ended = true;
        }
        Ok(())
    }

    fn bad(&self, reason: String) -> BadLine {
        BadLine {
            line: self.line + 1,
            reason,
        }
    }
}

fn message(error: PgWireError) -> String {
    match error {
        PgWireError::UserError(info) => info.message,
        other => other.to_string(),
    }
}

/// Rows in JSON, one object per line.
pub struct Ndjson {
    input: Box<dyn BufRead>,
    /// Number of the line that was read last.
    line: u64,
}

impl Ndjson {
    fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        loop {
            self.line += 1;
            let line = self.line;
            let bad = |reason: String| BadLine { line, reason };
            let mut text = Vec::new();
            let mut input = self.input.by_ref().take(LINE_MAX_BYTES as u64);
            let read = input.read_until(b'\n', &mut text);
            if read.map_err(|error| bad(error.to_string()))? == 0 {
                return Ok(None);
            }
            if text.len() == LINE_MAX_BYTES && !text.ends_with(b"\n") {
                return Err(bad(format!("it has more than {LINE_MAX_BYTES} bytes")));
            }
            let text = text
                .strip_prefix(BYTE_ORDER_MARK.as_bytes())
                .unwrap_or(&text);
            if text.trim_ascii().is_empty() {
                continue;
            }
            let row: BTreeMap<String, Param> = serde_json::from_slice(text).map_err(|error| {
                // Leave out the line number of the error. It is always 1, because the parser gets
                // only this line.
                let (error, column) = (error.to_string(), error.column());
                let reason = error.split(" at line ").next().unwrap_or_default();
                bad(format!("invalid JSON object at column {column}: {reason}"))
            })?;
            if row.is_empty() {
                return Err(bad("the object is empty".into()));
            }
            let (columns, values): (Vec<String>, Vec<Param>) = row.into_iter().unzip();
            return Ok(Some(Row {
                line,
                columns: columns.into(),
                values,
            }));
        }
    }
}

/// Rows of a Parquet file.
pub struct Parquet {
    columns: Arc<[String]>,
    reader: ParquetReader,
    /// Rows that were read but not returned.
    read: std::vec::IntoIter<Vec<Value>>,
    /// Number of the row that was returned last.
    row: u64,
    bar: ProgressBar,
}

impl Parquet {
    fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        let line = self.row + 1;
        let values = loop {
            if let Some(values) = self.read.next() {
                break values;
            }
            match self.reader.next_rows() {
                Ok(Some(rows)) => self.read = rows.into_iter(),
                Ok(None) => return Ok(None),
                Err(error) => {
                    let reason = error.to_string();
                    return Err(BadLine { line, reason });
                }
            }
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
    let json: Json = match value {
        Value::Null => Json::Null,
        Value::Bytes(bytes) => hex(bytes).into(),
        Value::Array(elements) => elements.iter().map(element).collect(),
        other => to_text(other).into(),
    };
    Param::from(json)
}

/// Returns an element of an array. Numbers stay numbers, because the array may be the value of a
/// JSON column.
fn element(value: &Value) -> Json {
    let text = to_text(value);
    match value {
        Value::Null => Json::Null,
        Value::Boolean(value) => Json::Bool(*value),
        Value::SmallInt(_)
        | Value::Int(_)
        | Value::BigInt(_)
        | Value::Float(_)
        | Value::Double(_) => {
            // JSON has no NaN and no infinities.
            serde_json::from_str(&text).unwrap_or_else(|_| Json::from(text))
        }
        Value::Bytes(bytes) => hex(bytes).into(),
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns each row as its line, columns and values.
    fn read(
        rows: fn(Box<dyn BufRead>) -> Rows,
        text: &'static str,
    ) -> Result<Vec<String>, BadLine> {
        // The buffer is so small that values arrive in several pieces.
        let input = io::BufReader::with_capacity(3, text.as_bytes());
        let mut rows = rows(Box::new(input));
        let mut found = Vec::new();
        while let Some(row) = rows.next_row()? {
            let values: Vec<&str> = row.values.iter().map(Param::json).collect();
            found.push(format!(
                "{} {:?} {}",
                row.line,
                row.columns,
                values.join(" ")
            ));
        }
        Ok(found)
    }

    fn bad(rows: fn(Box<dyn BufRead>) -> Rows, text: &'static str) -> (u64, String) {
        let bad = read(rows, text).unwrap_err();
        (bad.line, bad.reason)
    }

    #[test]
    fn csv() {
        let text = "\u{feff}a,b\r\n1,\"x\ny\"\r\n,\"\"\r\n\"\\.\",2";
        assert_eq!(
            read(Rows::csv, text).unwrap(),
            [
                r#"2 ["a", "b"] "1" "x\ny""#,
                r#"4 ["a", "b"] null """#,
                r#"5 ["a", "b"] "\\." "2""#,
            ]
        );
        assert!(read(Rows::csv, "").unwrap().is_empty());
        let (line, reason) = bad(Rows::csv, "a,b\n1,\"x\ny\"\n2\n");
        assert_eq!(line, 4);
        assert!(reason.contains("missing data for column \"b\""), "{reason}");
    }

    #[test]
    fn ndjson() {
        let text = "\u{feff}{\"b\": 1.10, \"a\": null}\r\n\n{\"a\": [1, 2]}";
        assert_eq!(
            read(Rows::ndjson, text).unwrap(),
            [r#"1 ["a", "b"] null 1.10"#, r#"3 ["a"] [1, 2]"#]
        );
        for wrong in ["{\"a\": 1}\n{\"a\": }", "{\"a\": 1}\n[1]", "{\"a\": 1}\n{}"] {
            assert_eq!(bad(Rows::ndjson, wrong).0, 2, "{wrong}");
        }
        let (_, reason) = bad(Rows::ndjson, "{\"a\": }");
        assert!(reason.ends_with(": expected value"), "{reason}");
    }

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
            (array(&[Value::Bytes(vec![1])]), r#"["\\x01"]"#),
        ] {
            assert_eq!(param(&value).json(), json);
        }
    }
}
