//! Writes the rows of a result for COPY TO, in the formats of PostgreSQL's manual.

use bytes::{BufMut, Bytes, BytesMut};
use pgwire::messages::data::DataRow;
use sql::statement::{CopyFormat, CopyOptions};

use super::forced;
use super::read::SIGNATURE;

/// Turns rows into data for the client.
pub struct Writer {
    options: CopyOptions,
    /// Number of columns. Rows can have more values, which are left out.
    columns: i16,
    /// For each column, true if its values are always quoted.
    is_quoted: Vec<bool>,
}

impl Writer {
    /// Creates a writer of rows with this number of columns.
    pub fn new(options: CopyOptions, columns: i16) -> Writer {
        let is_quoted = Vec::new();
        Writer {
            options,
            columns,
            is_quoted,
        }
    }

    /// Finds the columns of FORCE_QUOTE among the names of all columns.
    ///
    /// # Errors
    /// `INVALID_SQL` if one of them is not copied.
    pub fn find_quoted(&mut self, names: &[&str]) -> types::Result<()> {
        let listed = self.options.force_quote.as_deref();
        self.is_quoted = forced::columns("FORCE_QUOTE", listed, names)?;
        Ok(())
    }

    /// Returns the data before the first row.
    pub fn header<'a>(&self, names: impl Iterator<Item = &'a str>) -> Option<Bytes> {
        let mut out = BytesMut::new();
        if self.options.format == CopyFormat::Binary {
            out.put_slice(SIGNATURE);
            // There are no flags and no extension.
            out.put_u64(0);
        } else if self.options.has_header {
            self.push_line(&mut out, names.map(|name| Some(name.as_bytes())), &[]);
        }
        (!out.is_empty()).then(|| out.freeze())
    }

    /// Returns the data of a row. Its values have the binary format, or else the text format.
    pub fn row(&self, row: &DataRow) -> Bytes {
        let values = values(row).take(self.columns.unsigned_abs().into());
        let mut out = BytesMut::with_capacity(row.data.len() + 2);
        if self.options.format == CopyFormat::Binary {
            out.put_i16(self.columns);
            for value in values {
                let length = value.map_or(Ok(-1), |value| i32::try_from(value.len()));
                out.put_i32(length.unwrap_or(i32::MAX));
                out.put_slice(value.unwrap_or_default());
            }
        } else {
            self.push_line(&mut out, values, &self.is_quoted);
        }
        out.freeze()
    }

    /// Returns the data after the last row.
    pub fn trailer(&self) -> Option<Bytes> {
        let is_binary = self.options.format == CopyFormat::Binary;
        is_binary.then(|| Bytes::from_static(&[0xff, 0xff]))
    }

    fn push_line<'a>(
        &self,
        out: &mut BytesMut,
        values: impl Iterator<Item = Option<&'a [u8]>>,
        is_quoted: &[bool],
    ) {
        for (at, value) in values.enumerate() {
            if at > 0 {
                out.put_u8(self.options.delimiter);
            }
            match value {
                None => out.put_slice(self.options.null.as_bytes()),
                Some(value) if self.options.format == CopyFormat::Csv => {
                    self.push_csv(out, value, is_quoted.get(at) == Some(&true));
                }
                Some(value) => self.push_text(out, value),
            }
        }
        out.put_u8(b'\n');
    }

    fn push_text(&self, out: &mut BytesMut, value: &[u8]) {
        for byte in value {
            let escape = match byte {
                8 => b'b',
                12 => b'f',
                b'\n' => b'n',
                b'\r' => b'r',
                b'\t' => b't',
                11 => b'v',
                b'\\' => b'\\',
                _ if *byte == self.options.delimiter => *byte,
                _ => {
                    out.put_u8(*byte);
                    continue;
                }
            };
            out.put_slice(&[b'\\', escape]);
        }
    }

    fn push_csv(&self, out: &mut BytesMut, value: &[u8], is_quoted: bool) {
        let CopyOptions {
            delimiter,
            quote,
            escape,
            ..
        } = self.options;
        let is_special =
            |byte: &u8| [delimiter, quote, b'\n', b'\r'].contains(byte) || *byte == escape;
        // Without quotes, the value would be read as NULL or as the end of the data.
        let is_taken = value == self.options.null.as_bytes() || value == b"\\.";
        if !is_quoted && !is_taken && !value.iter().any(is_special) {
            out.put_slice(value);
            return;
        }
        out.put_u8(quote);
        for byte in value {
            if [quote, escape].contains(byte) {
                out.put_u8(escape);
            }
            out.put_u8(*byte);
        }
        out.put_u8(quote);
    }
}

/// Returns the values of a row, which are preceded by their lengths.
pub fn values(row: &DataRow) -> impl Iterator<Item = Option<&[u8]>> {
    let mut rest: &[u8] = &row.data;
    std::iter::from_fn(move || {
        let (length, after) = rest.split_first_chunk()?;
        rest = after;
        let Ok(length) = usize::try_from(i32::from_be_bytes(*length)) else {
            // The length of NULL is -1.
            return Some(None);
        };
        let (value, after) = rest.split_at_checked(length)?;
        rest = after;
        Some(Some(value))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(values: &[Option<&str>]) -> DataRow {
        let mut data = BytesMut::new();
        for value in values {
            data.put_i32(value.map_or(-1, |value| i32::try_from(value.len()).expect("is short")));
            data.put_slice(value.unwrap_or_default().as_bytes());
        }
        DataRow::new(data, 2)
    }

    fn written(statement: &str, values: &[Option<&str>]) -> String {
        let options = sql::parse::copy_statement(statement)
            .expect(statement)
            .options;
        let mut writer = Writer::new(options, 2);
        writer.find_quoted(&["a", "b"]).expect(statement);
        let header = writer.header(["a", "b"].into_iter()).unwrap_or_default();
        let row = writer.row(&row(values));
        String::from_utf8([header, row].concat()).expect("is text")
    }

    #[test]
    fn special_characters_are_escaped() {
        let values = &[Some("a\tb\\c\n"), None];
        assert_eq!(written("COPY t TO STDOUT", values), "a\\tb\\\\c\\n\t\\N\n");
        let other = "COPY t TO STDOUT (DELIMITER '|', NULL '-', HEADER)";
        assert_eq!(written(other, &[Some("x|y"), None]), "a|b\nx\\|y|-\n");
        let csv = "COPY t TO STDOUT CSV";
        assert_eq!(written(csv, &[Some("x"), None]), "x,\n");
        assert_eq!(
            written(csv, &[Some("x,\"y\""), Some("")]),
            "\"x,\"\"y\"\"\",\"\"\n"
        );
        assert_eq!(
            written(csv, &[Some("\\."), Some("1\n2")]),
            "\"\\.\",\"1\n2\"\n"
        );
    }

    #[test]
    fn force_quote_applies_to_values_that_are_not_null() {
        let one = "COPY t TO STDOUT CSV HEADER FORCE QUOTE b";
        assert_eq!(written(one, &[Some("x"), Some("y")]), "a,b\nx,\"y\"\n");
        let all = "COPY t TO STDOUT (FORMAT csv, FORCE_QUOTE *)";
        assert_eq!(written(all, &[Some("x"), None]), "\"x\",\n");
    }

    #[test]
    fn binary_data_has_a_frame() {
        let options = sql::parse::copy_statement("COPY t TO STDOUT BINARY");
        let writer = Writer::new(options.expect("is valid").options, 1);
        let header = writer.header(std::iter::empty()).expect("exists");
        assert_eq!(header.len(), 19);
        // The second value is not a column of the copy.
        let row = writer.row(&row(&[Some("x"), Some("y")]));
        assert_eq!(row[..], [0, 1, 0, 0, 0, 1, b'x']);
        assert_eq!(writer.trailer().as_deref(), Some(&[0xff, 0xff][..]));
    }
}
