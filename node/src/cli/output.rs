//! Prints results as a table, as JSON or as CSV.

use std::io::{self, Write};

use api::ResultSet;
use api::results::{DataType, SchemaField};
use serde_json::{Map, Value};
use unicode_width::UnicodeWidthStr;

pub use types::units::in_units;

use super::terminal;

/// Format of printed results.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Table with aligned columns
    #[default]
    Table,
    /// One JSON document per statement: an array of rows, or the result of a write
    Json,
    /// CSV (RFC 4180) with a header line; null is an empty cell
    Csv,
    /// One column per line, selected with `\x` at the prompt
    #[value(skip)]
    Records,
}

/// Prints one result. In CSV, the message of a statement without rows goes to stderr, because CSV
/// has no place for it.
pub fn result(out: &mut dyn Write, result: &ResultSet, format: Format) -> io::Result<()> {
    let Some(rows) = &result.rows else {
        return no_rows(out, result, format);
    };
    match format {
        Format::Table => {
            let right: Vec<bool> = result
                .columns()
                .iter()
                .map(|field| field.data_type.column_type().is_numeric())
                .collect();
            let names = result.columns().iter().zip(&right);
            let headers: Vec<Cell> = names
                .map(|(field, right)| Cell::new(field.name.clone(), *right))
                .collect();
            let lines = rows.iter().map(|row| {
                let cells = result.columns().iter().zip(row).zip(&right);
                cells
                    .map(|((field, value), right)| Cell::new(cell_text(field, value), *right))
                    .collect()
            });
            table(out, &headers, &lines.collect::<Vec<Vec<Cell>>>())?;
            let plural = if rows.len() == 1 { "row" } else { "rows" };
            writeln!(out, "({} {plural})", rows.len())?;
            if let Some(lease_id) = &result.lease_id {
                writeln!(out, "lease {lease_id}")?;
            }
            Ok(())
        }
        Format::Records => records(out, result, rows),
        Format::Json => {
            let objects: Vec<String> = rows
                .iter()
                .map(|row| json_object(result.columns(), row))
                .collect();
            writeln!(out, "[{}]", objects.join(","))
        }
        Format::Csv => {
            let names: Vec<String> = result
                .columns()
                .iter()
                .map(|field| field.name.clone())
                .collect();
            csv_line(out, names.iter().map(|name| Some(name.clone())))?;
            for row in rows {
                let cells = result.columns().iter().zip(row);
                csv_line(out, cells.map(|(field, value)| csv_text(field, value)))?;
            }
            Ok(())
        }
    }
}

/// Prints each row as a block with one line per column.
fn records(out: &mut dyn Write, result: &ResultSet, rows: &[Vec<Value>]) -> io::Result<()> {
    let names: Vec<String> = result.columns().iter().map(|f| one_line(&f.name)).collect();
    let widest = names.iter().map(|name| name.width()).max().unwrap_or(0);
    for (number, row) in rows.iter().enumerate() {
        writeln!(out, "-[ RECORD {} ]{}", number + 1, "-".repeat(widest))?;
        for ((name, field), value) in names.iter().zip(result.columns()).zip(row) {
            let space = " ".repeat(widest - name.width());
            let line = format!("{name}{space} | {}", one_line(&cell_text(field, value)));
            writeln!(out, "{}", line.trim_end())?;
        }
    }
    if rows.is_empty() {
        writeln!(out, "(0 rows)")?;
    }
    match &result.lease_id {
        Some(lease_id) => writeln!(out, "lease {lease_id}"),
        None => Ok(()),
    }
}

/// Formats a row as a JSON object. `serde_json` would sort the columns and drop duplicate names.
fn json_object(schema: &[SchemaField], row: &[Value]) -> String {
    let fields: Vec<String> = schema
        .iter()
        .zip(row)
        .map(|(field, value)| format!("{}:{value}", Value::from(field.name.as_str())))
        .collect();
    format!("{{{}}}", fields.join(","))
}

fn no_rows(out: &mut dyn Write, result: &ResultSet, format: Format) -> io::Result<()> {
    let message = result.message.as_deref().unwrap_or("Done");
    match format {
        Format::Table | Format::Records => writeln!(out, "{}", terminal::escaped(message)),
        Format::Json => {
            let mut object = Map::new();
            object.insert("message".into(), message.into());
            object.insert("row_count".into(), result.row_count.into());
            if let Some(receipt) = &result.receipt {
                object.insert("receipt".into(), serde_json::to_value(receipt)?);
            }
            writeln!(out, "{}", Value::Object(object))
        }
        Format::Csv => {
            terminal::report(message);
            Ok(())
        }
    }
}

/// A cell of a table.
#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    right: bool,
}

impl Cell {
    /// Returns a left-aligned cell.
    pub fn left(text: impl Into<String>) -> Cell {
        Cell::new(text.into(), false)
    }

    /// Returns a right-aligned cell, for numbers.
    pub fn right(text: impl ToString) -> Cell {
        Cell::new(text.to_string(), true)
    }

    fn new(text: String, right: bool) -> Cell {
        Cell {
            text: one_line(&text),
            right,
        }
    }
}

/// Prints a table. Each column is as wide as its widest cell.
pub fn table(out: &mut dyn Write, headers: &[Cell], rows: &[Vec<Cell>]) -> io::Result<()> {
    let mut widths: Vec<usize> = headers.iter().map(|cell| cell.text.width()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.text.width());
        }
    }
    table_line(out, headers, &widths)?;
    let rules: Vec<String> = widths.iter().map(|width| "-".repeat(width + 2)).collect();
    writeln!(out, "{}", rules.join("+"))?;
    for row in rows {
        table_line(out, row, &widths)?;
    }
    Ok(())
}

fn table_line(out: &mut dyn Write, cells: &[Cell], widths: &[usize]) -> io::Result<()> {
    let padded: Vec<String> = cells
        .iter()
        .zip(widths)
        .map(|(cell, width)| {
            let space = " ".repeat(width - cell.text.width());
            if cell.right {
                format!(" {space}{} ", cell.text)
            } else {
                format!(" {}{space} ", cell.text)
            }
        })
        .collect();
    writeln!(out, "{}", padded.join("|").trim_end())
}

/// Replaces control characters, which could break the table or control the terminal.
fn one_line(text: &str) -> String {
    if text.chars().any(char::is_control) {
        text.chars()
            .flat_map(|c| {
                if c.is_control() {
                    c.escape_default().to_string()
                } else {
                    c.into()
                }
                .chars()
                .collect::<Vec<_>>()
            })
            .collect()
    } else {
        text.to_owned()
    }
}

/// Formats a value for people.
pub fn text(value: &Value) -> String {
    match value {
        Value::Null => "null".into(),
        Value::String(text) => text.clone(),
        Value::Array(_) | Value::Bool(_) | Value::Number(_) | Value::Object(_) => value.to_string(),
    }
}

/// Formats a cell for people. Bytes are shown as text if they are UTF-8.
fn cell_text(field: &SchemaField, value: &Value) -> String {
    match bytes(field, value).map(String::from_utf8) {
        Some(Ok(text)) => text,
        Some(Err(error)) => hex(error.as_bytes()),
        None => text(value),
    }
}

/// Formats a cell for programs: as [`text`], but bytes are always hexadecimal. None for null.
fn csv_text(field: &SchemaField, value: &Value) -> Option<String> {
    if value.is_null() {
        return None;
    }
    Some(bytes(field, value).map_or_else(|| text(value), |bytes| hex(&bytes)))
}

/// Returns the content of a BYTES cell. None for null and for cells of other types.
fn bytes(field: &SchemaField, value: &Value) -> Option<Vec<u8>> {
    if field.data_type != DataType::Bytes {
        return None;
    }
    let numbers = value.as_array()?.iter();
    numbers
        .map(|number| number.as_u64().and_then(|byte| u8::try_from(byte).ok()))
        .collect()
}

/// Formats bytes as text that the server reads as BYTES.
pub fn hex(bytes: &[u8]) -> String {
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("\\x{digits}")
}

/// Prints a line of CSV. None stands for null.
pub fn csv_line(
    out: &mut dyn Write,
    cells: impl Iterator<Item = Option<String>>,
) -> io::Result<()> {
    let cells: Vec<String> = cells.map(csv_cell).collect();
    // RFC 4180 ends lines with CRLF.
    write!(out, "{}\r\n", cells.join(","))
}

/// Quotes a cell if necessary. An empty text is quoted, because an empty cell means null. `\.` on a
/// line of its own would end the data for COPY.
fn csv_cell(text: Option<String>) -> String {
    match text {
        None => String::new(),
        Some(text) if text.is_empty() || text == "\\." || text.contains([',', '"', '\r', '\n']) => {
            format!("\"{}\"", text.replace('"', "\"\""))
        }
        Some(text) => text,
    }
}

#[cfg(test)]
#[path = "output_tests.rs"]
mod tests;
