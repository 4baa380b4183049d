//! Reads the rows that a client sends for COPY FROM, in the formats of PostgreSQL's manual. The
//! data arrives in pieces that can end anywhere.

use bytes::{Buf, BytesMut};
use pgwire::api::Type;
use pgwire::error::PgWireResult;
use sql::statement::{CopyFormat, CopyOptions};
use types::value::Value;

use super::super::{errors, values};
use super::forced;
use crate::limits::PG_MESSAGE_MAX_BYTES;

/// The first bytes of binary data.
pub const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// Length of the signature, the flags and the length of the header's extension.
const HEADER_BYTES: usize = SIGNATURE.len() + 8;
/// The line after the last row.
const END: &[u8] = b"\\.";

/// Turns the client's data into rows.
pub struct Reader {
    options: CopyOptions,
    /// Names and types of the columns.
    columns: Vec<(String, Type)>,
    /// For each column, true if the text for NULL has this meaning also in quotes.
    force_null: Vec<bool>,
    /// For each column, true if the text for NULL does not have this meaning without quotes.
    force_not_null: Vec<bool>,
    /// Received data that has not been returned as rows yet.
    data: BytesMut,
    /// Number of bytes in `data` that were searched for the end of the next line.
    scanned: usize,
    /// True if the scanned bytes end within quotes.
    in_quotes: bool,
    /// True if the last scanned byte escapes the next one.
    is_escaped: bool,
    /// True if lines end with a carriage return and a line feed.
    has_returns: Option<bool>,
    /// Number of the last line or row.
    line: u64,
    /// True if the header was read, or if there is none.
    has_begun: bool,
    /// True after the mark that ends the data.
    has_ended: bool,
    /// True if the client has sent all data.
    is_complete: bool,
}

impl Reader {
    /// Creates a reader of rows with these columns.
    ///
    /// # Errors
    /// If an option names another column.
    pub fn new(options: CopyOptions, columns: Vec<(String, Type)>) -> PgWireResult<Reader> {
        let names = Vec::from_iter(columns.iter().map(|(name, _)| name.as_str()));
        let forced = |option: &str, listed: Option<&[String]>| {
            forced::columns(option, listed, &names).map_err(|error| errors::of(&error))
        };
        let force_null = forced("FORCE_NULL", options.force_null.as_deref())?;
        let force_not_null = forced("FORCE_NOT_NULL", options.force_not_null.as_deref())?;
        Ok(Reader {
            force_null,
            force_not_null,
            has_begun: options.format != CopyFormat::Binary && !options.has_header,
            options,
            columns,
            data: BytesMut::new(),
            scanned: 0,
            in_quotes: false,
            is_escaped: false,
            has_returns: None,
            line: 0,
            has_ended: false,
            is_complete: false,
        })
    }

    /// Returns the number of the last line that was read. In binary data, each row counts as one.
    pub fn line(&self) -> u64 {
        self.line
    }

    /// Returns the size of the received data that has not been returned as rows yet, in bytes.
    pub fn unread_bytes(&self) -> usize {
        self.data.len()
    }

    /// Adds the next piece of data.
    pub fn add(&mut self, data: &[u8]) {
        self.data.extend_from_slice(data);
    }

    /// Notes that there is no more data.
    pub fn complete(&mut self) {
        self.is_complete = true;
    }

    /// Returns the names and types of the columns if the rows are [`Tuples`].
    pub fn binary_columns(&self) -> Option<Vec<(String, Type)>> {
        (self.options.format == CopyFormat::Binary).then(|| self.columns.clone())
    }

    /// Returns the values of the next row, or none if its end has not arrived.
    ///
    /// # Errors
    /// If the data does not have the format, or if a row is too large.
    pub fn next_row(&mut self) -> PgWireResult<Option<Vec<Value>>> {
        let row = match self.options.format {
            CopyFormat::Binary => self.next_tuple(),
            CopyFormat::Text | CopyFormat::Csv => self.next_values(),
        };
        self.checked(row)
    }

    /// Adds the line to an error. Returns an error if an incomplete row is already too large.
    fn checked<T>(&self, found: Result<Option<T>, String>) -> PgWireResult<Option<T>> {
        let found = found.map_err(|message| errors::copy_data(&message, self.line))?;
        if found.is_none() && self.data.len() > PG_MESSAGE_MAX_BYTES {
            let message = format!("a row has more than {PG_MESSAGE_MAX_BYTES} bytes");
            return Err(errors::copy_data(&message, self.line + 1));
        }
        Ok(found)
    }

    // ---- Text and CSV -------------------------------------------------------------------------

    fn next_values(&mut self) -> Result<Option<Vec<Value>>, String> {
        while let Some(line) = self.next_line()? {
            if self.has_ended {
                return Err("there is data after the end-of-copy marker".to_owned());
            }
            if !self.has_begun {
                self.has_begun = true;
            } else if *line == *END {
                self.has_ended = true;
            } else {
                let values = match self.options.format {
                    CopyFormat::Csv => self.csv_values(&line)?,
                    _ => self.text_values(&line)?,
                };
                if let Some((missing, _)) = self.columns.get(values.len()) {
                    return Err(format!("missing data for column \"{missing}\""));
                }
                return Ok(Some(values));
            }
        }
        Ok(None)
    }

    /// Takes the next line, without its end.
    fn next_line(&mut self) -> Result<Option<BytesMut>, String> {
        while let Some(byte) = self.data.get(self.scanned).copied() {
            self.scanned += 1;
            if self.ends_line(byte) {
                let mut line = self.data.split_to(self.scanned);
                self.scanned = 0;
                self.line += 1;
                line.truncate(line.len() - 1);
                let has_return = line.last() == Some(&b'\r');
                if *self.has_returns.get_or_insert(has_return) != has_return {
                    return Err("the lines do not all end in the same way".to_owned());
                }
                if has_return {
                    line.truncate(line.len() - 1);
                }
                return Ok(Some(line));
            }
        }
        if !self.is_complete || self.data.is_empty() {
            return Ok(None);
        }
        // The last line needs no end.
        self.scanned = 0;
        self.line += 1;
        Ok(Some(self.data.split()))
    }

    /// Returns true if the next byte ends the line. Values can contain line breaks.
    fn ends_line(&mut self, byte: u8) -> bool {
        let CopyOptions { quote, escape, .. } = self.options;
        if self.options.format == CopyFormat::Text {
            let ends = byte == b'\n' && !self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return ends;
        }
        // If quotes are escaped by doubling them, both of them are quotes for the code below, and
        // the second one undoes the effect of the first.
        if byte == escape && escape != quote && self.in_quotes {
            self.is_escaped = !self.is_escaped;
            return false;
        }
        if byte == quote && !self.is_escaped {
            self.in_quotes = !self.in_quotes;
        }
        self.is_escaped = false;
        if byte == b'\n' && self.in_quotes {
            self.line += 1;
        }
        byte == b'\n' && !self.in_quotes
    }

    fn text_values(&self, line: &[u8]) -> Result<Vec<Value>, String> {
        let mut is_escaped = false;
        let parts = line.split(|byte| {
            let ends = *byte == self.options.delimiter && !is_escaped;
            is_escaped = *byte == b'\\' && !is_escaped;
            ends
        });
        let mut values = Vec::with_capacity(self.columns.len());
        for part in parts {
            self.check_count(values.len())?;
            values.push(match part == self.options.null.as_bytes() {
                true => Value::Null,
                false => text(unescaped(part)?)?,
            });
        }
        Ok(values)
    }

    fn csv_values(&self, line: &[u8]) -> Result<Vec<Value>, String> {
        let CopyOptions {
            delimiter,
            quote,
            escape,
            ..
        } = self.options;
        let mut values = Vec::with_capacity(self.columns.len());
        let mut value = Vec::new();
        let (mut in_quotes, mut has_quotes) = (false, false);
        let mut bytes = line.iter().copied().peekable();
        loop {
            match bytes.next() {
                None if in_quotes => return Err("unterminated CSV quoted field".to_owned()),
                Some(byte) if in_quotes => {
                    let is_escaped = |next: &u8| *next == quote || *next == escape;
                    match bytes.next_if(|next| byte == escape && is_escaped(next)) {
                        Some(escaped) => value.push(escaped),
                        None if byte == quote => in_quotes = false,
                        None => value.push(byte),
                    }
                }
                Some(byte) if byte == quote => (in_quotes, has_quotes) = (true, true),
                Some(b'\r') => return Err("unquoted carriage return found in data".to_owned()),
                Some(byte) if byte != delimiter => value.push(byte),
                delimiter_or_end => {
                    self.check_count(values.len())?;
                    let bytes = std::mem::take(&mut value);
                    // Quotes distinguish an empty text from NULL.
                    let may_be_null = match has_quotes {
                        true => self.force_null[values.len()],
                        false => !self.force_not_null[values.len()],
                    };
                    let is_null = may_be_null && bytes == self.options.null.as_bytes();
                    values.push(if is_null { Value::Null } else { text(bytes)? });
                    has_quotes = false;
                    if delimiter_or_end.is_none() {
                        return Ok(values);
                    }
                }
            }
        }
    }

    /// Returns an error if a row has more values than columns.
    fn check_count(&self, before: usize) -> Result<(), String> {
        match before < self.columns.len() {
            true => Ok(()),
            false => Err("extra data after last expected column".to_owned()),
        }
    }

    // ---- Binary -------------------------------------------------------------------------------

    fn next_tuple(&mut self) -> Result<Option<Vec<Value>>, String> {
        if !self.has_begun && !self.take_header()? {
            return self.incomplete();
        }
        if self.data.is_empty() {
            return Ok(None);
        }
        if self.has_ended {
            return Err("received copy data after EOF marker".to_owned());
        }
        let Some(count) = self.data.first_chunk() else {
            return self.incomplete();
        };
        let count = i16::from_be_bytes(*count);
        if count == -1 {
            self.data.advance(2);
            self.has_ended = true;
            return self.next_tuple();
        }
        let expected = self.columns.len();
        if usize::try_from(count) != Ok(expected) {
            return Err(format!("row field count is {count}, expected {expected}"));
        }
        let Some((values, length)) = tuple(&self.data[2..], expected)? else {
            return self.incomplete();
        };
        self.data.advance(2 + length);
        self.line += 1;
        Ok(Some(values))
    }

    /// Returns `None`, because the rest of the row has not arrived, or an error if it never will.
    fn incomplete(&self) -> Result<Option<Vec<Value>>, String> {
        match self.is_complete {
            true => Err("unexpected EOF in COPY data".to_owned()),
            false => Ok(None),
        }
    }

    /// Takes the header. Returns false if its end has not arrived.
    fn take_header(&mut self) -> Result<bool, String> {
        let known = self.data.len().min(SIGNATURE.len());
        if self.data[..known] != SIGNATURE[..known] {
            return Err("COPY file signature not recognized".to_owned());
        }
        let Some(mut numbers) = self.data.get(SIGNATURE.len()..HEADER_BYTES) else {
            return Ok(false);
        };
        // The lower half of the flags does not matter to readers that do not know them.
        if numbers.get_u32() >> 16 != 0 {
            return Err("unrecognized critical flags in COPY file header".to_owned());
        }
        let extension = usize::try_from(numbers.get_u32()).unwrap_or(usize::MAX);
        let length = HEADER_BYTES.saturating_add(extension);
        if self.data.len() < length {
            return Ok(false);
        }
        self.data.advance(length);
        self.has_begun = true;
        Ok(true)
    }
}

/// Splits a row in binary format. Returns the bytes of its values with their length, or none if the
/// rest of the row has not arrived.
fn tuple(data: &[u8], columns: usize) -> Result<Option<(Vec<Value>, usize)>, String> {
    let mut rest = data;
    // A large row arrives in many pieces, so its values are copied only when it is complete.
    let mut parts = Vec::with_capacity(columns);
    for _ in 0..columns {
        let Some((length, after)) = rest.split_first_chunk() else {
            return Ok(None);
        };
        rest = after;
        let length = i32::from_be_bytes(*length);
        if length == -1 {
            parts.push(None);
            continue;
        }
        let length = usize::try_from(length).map_err(|_| "invalid field size".to_owned())?;
        let Some((part, after)) = rest.split_at_checked(length) else {
            return Ok(None);
        };
        rest = after;
        parts.push(Some(part));
    }
    let value = |part: Option<&[u8]>| part.map_or(Value::Null, |of| Value::Bytes(of.to_vec()));
    let row = parts.into_iter().map(value).collect();
    Ok(Some((row, data.len() - rest.len())))
}

/// Rows in binary format, as a [`Reader`] returns them.
pub struct Tuples {
    /// The bytes of all values.
    pub values: Vec<Value>,
    /// Names and types of the columns.
    pub columns: Vec<(String, Type)>,
    /// Number of the first row.
    pub first_line: u64,
}

impl Tuples {
    /// Returns the values with their types, or the error about invalid data. Values can grow by
    /// far, so this counts its work.
    ///
    /// # Errors
    /// Those of [`sql::work::step`].
    pub fn converted(&self) -> types::Result<PgWireResult<Vec<Value>>> {
        let mut all = Vec::with_capacity(self.values.len());
        for (row, line) in self
            .values
            .chunks(self.columns.len())
            .zip(self.first_line..)
        {
            for (value, (name, of)) in row.iter().zip(&self.columns) {
                let Value::Bytes(bytes) = value else {
                    all.push(Value::Null);
                    continue;
                };
                let value = values::from_binary(bytes, of);
                // An array that exceeds the user's memory is not invalid.
                sql::work::step(0)?;
                let Some(value) = value else {
                    let message = format!("incorrect binary data format for column \"{name}\"");
                    return Ok(Err(errors::copy_data(&message, line)));
                };
                sql::work::step_converted(&value, bytes.len())?;
                all.push(value);
            }
        }
        Ok(Ok(all))
    }
}

/// Replaces the escapes in a value of the text format.
fn unescaped(value: &[u8]) -> Result<Vec<u8>, String> {
    let mut out = Vec::with_capacity(value.len());
    let mut rest = value;
    while let [byte, after @ ..] = rest {
        rest = after;
        if *byte == b'\r' {
            return Err("literal carriage return found in data".to_owned());
        }
        if *byte != b'\\' {
            out.push(*byte);
            continue;
        }
        let [letter, after @ ..] = rest else {
            break;
        };
        let (unescaped, after) = match letter {
            b'b' => (8, after),
            b'f' => (12, after),
            b'n' => (b'\n', after),
            b'r' => (b'\r', after),
            b't' => (b'\t', after),
            b'v' => (11, after),
            b'0'..=b'7' => number(rest, 8, 3).unwrap_or((*letter, after)),
            b'x' => number(after, 16, 2).unwrap_or((*letter, after)),
            _ => (*letter, after),
        };
        out.push(unescaped);
        rest = after;
    }
    Ok(out)
}

/// Reads a byte that is written with up to `most` digits. Returns it with the text after it.
fn number(text: &[u8], radix: u32, most: usize) -> Option<(u8, &[u8])> {
    let digits = text.iter().take(most);
    let digits = digits.map_while(|byte| char::from(*byte).to_digit(radix));
    let digits: Vec<u32> = digits.collect();
    let value = digits.iter().fold(0, |value, digit| value * radix + digit);
    let byte = u8::try_from(value % 256).ok()?;
    (!digits.is_empty()).then(|| (byte, &text[digits.len()..]))
}

fn text(bytes: Vec<u8>) -> Result<Value, String> {
    match String::from_utf8(bytes) {
        Ok(text) => Ok(Value::Text(text)),
        Err(_) => Err("invalid byte sequence for encoding \"UTF8\"".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use types::cell::to_text;

    use super::*;

    fn as_json(row: Vec<Value>) -> Json {
        let values = row.into_iter().map(|value| match value {
            Value::Null => Json::Null,
            Value::BigInt(number) => number.into(),
            other => to_text(&other).into(),
        });
        values.collect()
    }

    /// Reads the data in pieces of this size.
    fn read(statement: &str, data: &[u8], piece: usize) -> PgWireResult<Vec<Json>> {
        let options = sql::parse::copy_statement(statement)
            .expect(statement)
            .options;
        let columns = vec![("a".to_owned(), Type::INT4), ("b".to_owned(), Type::TEXT)];
        let mut reader = Reader::new(options, columns)?;
        let mut rows = Vec::new();
        for piece in data.chunks(piece) {
            reader.add(piece);
            while let Some(row) = reader.next_row()? {
                rows.push(row);
            }
        }
        reader.complete();
        while let Some(row) = reader.next_row()? {
            rows.push(row);
        }
        let typed = |values| match reader.binary_columns() {
            Some(columns) => Tuples {
                values,
                columns,
                first_line: 1,
            }
            .converted()
            .unwrap(),
            None => Ok(values),
        };
        rows.into_iter()
            .map(|row| typed(row).map(as_json))
            .collect()
    }

    fn rows(statement: &str, data: &[u8]) -> Vec<Json> {
        let whole = read(statement, data, data.len()).expect(statement);
        for piece in [1, 3] {
            let rows = read(statement, data, piece).expect(statement);
            assert_eq!(rows, whole, "{statement}, in pieces of {piece}");
        }
        whole
    }

    fn error(statement: &str, data: &[u8]) -> String {
        let error = read(statement, data, 1).expect_err("is invalid");
        error.to_string()
    }

    #[test]
    fn text_has_escapes() {
        let data = b"1\t\\N\n2\ta\\tb\\\\c\\\nd\\x41\\101\\q\n3\t\n\\.\n";
        assert_eq!(
            rows("COPY t FROM STDIN", data),
            [
                json!(["1", null]),
                json!(["2", "a\tb\\c\ndAAq"]),
                json!(["3", ""]),
            ]
        );
        let other = "COPY t FROM STDIN (DELIMITER '|', NULL '', HEADER)";
        let data = b"a|b\r\n|x\\|y\r\n4|";
        assert_eq!(
            rows(other, data),
            [json!([null, "x|y"]), json!(["4", null])]
        );
    }

    #[test]
    fn csv_has_quotes() {
        let data = b"a,b\n1,\"x, \"\"y\"\"\nz\"\n,\"\"\n3,";
        assert_eq!(
            rows("COPY t FROM STDIN CSV HEADER", data),
            [
                json!(["1", "x, \"y\"\nz"]),
                json!([null, ""]),
                json!(["3", null]),
            ]
        );
        let other = "COPY t FROM STDIN (FORMAT csv, QUOTE '''', ESCAPE '\\', DELIMITER ';')";
        let data = b"1;'a\\'b\\\\\n'\n";
        assert_eq!(rows(other, data), [json!(["1", "a'b\\\n"])]);
    }

    #[test]
    fn options_decide_which_values_of_csv_are_null() {
        let data = b",\n\"\",\"\"\n";
        for (options, expected) in [
            (
                "(FORMAT csv, FORCE_NULL (b))",
                json!([[null, null], ["", null]]),
            ),
            (
                "(FORMAT csv, FORCE_NOT_NULL *)",
                json!([["", ""], ["", ""]]),
            ),
            (
                "CSV FORCE NOT NULL a FORCE NULL a, b",
                json!([["", null], [null, null]]),
            ),
        ] {
            let found = rows(&format!("COPY t FROM STDIN {options}"), data);
            assert_eq!(json!(found), expected, "{options}");
        }
        let other = error("COPY t FROM STDIN CSV FORCE NULL c", data);
        assert!(
            other.contains("FORCE_NULL column \"c\" not referenced"),
            "{other}"
        );
    }

    #[test]
    fn binary_values_have_their_type() {
        let mut data = SIGNATURE.to_vec();
        data.extend([0; 8]);
        data.extend([0, 2, 0, 0, 0, 4, 0, 0, 0, 7, 0, 0, 0, 1, b'x']);
        data.extend([0, 2, 0, 0, 0, 4, 0, 0, 0, 8, 255, 255, 255, 255]);
        let statement = "COPY t FROM STDIN BINARY";
        let expected = [json!([7, "x"]), json!([8, null])];
        assert_eq!(rows(statement, &data), expected);
        data.extend([255, 255]);
        assert_eq!(rows(statement, &data), expected);
        data.push(0);
        assert!(error(statement, &data).contains("after EOF marker"));
        assert!(error(statement, &data[..25]).contains("unexpected EOF"));
        assert!(error(statement, b"1\tx\n").contains("signature"));
    }

    #[test]
    fn damaged_data_is_refused() {
        let (text, csv) = ("COPY t FROM STDIN", "COPY t FROM STDIN CSV");
        for (statement, data, message) in [
            (text, "1\n", "missing data for column \"b\""),
            (text, "1\tx\ty\n", "extra data"),
            (text, "1\ta\rb\n", "carriage return"),
            (text, "1\ta\r\n2\tb\n", "same way"),
            (text, "\\.\n1\ta\n", "end-of-copy marker"),
            (csv, "1,a,b\n", "extra data"),
            (csv, "1,\"a\n", "unterminated"),
        ] {
            let error = error(statement, data.as_bytes());
            assert!(error.contains(message), "{data:?}: {error}");
        }
        assert!(error(text, b"1\t\xff\n").contains("invalid byte sequence"));
    }
}
