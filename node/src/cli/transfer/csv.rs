//! Reads CSV as spreadsheets and people write it. Unlike in COPY, a quote has a meaning only at the
//! start of a cell, and lines can end in different ways.

use std::io::{self, BufRead, Cursor};
use std::sync::Arc;

use csv_core::{ReadFieldResult, ReaderBuilder};
use serde_json::Value as Json;
use types::limits::SQL_BODY_MAX_BYTES;

use super::rows::{BadLine, Row};
use crate::limits::IMPORT_CELLS_MAX;

/// The separators that are recognised, with the most usual one first.
const SEPARATORS: [u8; 4] = *b",;\t|";
/// Number of rows in which the header is looked for.
const HEADER_ROWS_MAX: usize = 30;

/// How a file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Layout {
    pub separator: u8,
    /// Number of lines before the header.
    pub skipped_lines: u64,
    /// True if a space follows each separator, as in `id, name`.
    pub is_spaced: bool,
}

impl Default for Layout {
    fn default() -> Layout {
        Layout {
            separator: b',',
            skipped_lines: 0,
            is_spaced: false,
        }
    }
}

impl Layout {
    /// Finds the header in the start of a file: the row that names the most columns of the table.
    /// `separator` and `skipped_lines` are what the user has given.
    ///
    /// # Errors
    /// If a line before the header may be a row.
    pub fn find(
        start: &[u8],
        (separator, skipped_lines): (Option<u8>, Option<u64>),
        is_column: impl Fn(&str) -> bool,
    ) -> Result<Layout, BadLine> {
        let given = Layout {
            separator: separator.unwrap_or(b','),
            skipped_lines: skipped_lines.unwrap_or(0),
            is_spaced: false,
        };
        let mut best = (0, Ok(given));
        for separator in separator.map_or(SEPARATORS.to_vec(), |only| vec![only]) {
            let mut csv = Csv::new(
                Box::new(Cursor::new(start.to_vec())),
                Layout { separator, ..given },
            );
            let mut before: Vec<Record> = Vec::new();
            while let Ok(Some(record)) = csv.record() {
                let known = record
                    .cells
                    .iter()
                    .flatten()
                    .filter(|cell| is_column(cell))
                    .count();
                if known > best.0 {
                    best = (known, Layout::below(&before, &record, separator));
                }
                let is_header = !record.cells.is_empty() && (skipped_lines.is_some() || known > 1);
                if is_header || before.len() == HEADER_ROWS_MAX {
                    break;
                }
                before.push(record);
            }
        }
        best.1
    }

    /// Returns the layout of a file with this header, after these rows.
    fn below(before: &[Record], header: &Record, separator: u8) -> Result<Layout, BadLine> {
        let filled = |record: &Record| record.cells.iter().flatten().count();
        let may_be_row = |record: &&Record| {
            record.cells.len() == header.cells.len() && filled(record) >= filled(header).min(2)
        };
        let skipped_lines = header.line - 1;
        if let Some(row) = before.iter().find(may_be_row) {
            let reason = format!(
                "it looks like a row, but the names of the columns are in line {}; to leave out the \
                 lines before that one, give `--skip-lines {skipped_lines}`",
                header.line
            );
            return Err(BadLine {
                line: row.line,
                reason,
            });
        }
        let mut others = header.cells.iter().skip(1).flatten().peekable();
        let is_spaced = others.peek().is_some() && others.all(|cell| cell.starts_with(' '));
        Ok(Layout {
            separator,
            skipped_lines,
            is_spaced,
        })
    }
}

/// The cells of a row. An empty cell without quotes is `None`, and an empty line has no cells.
struct Record {
    /// Number of its first line.
    line: u64,
    cells: Vec<Option<String>>,
}

/// The rows of a file.
pub struct Csv {
    input: Box<dyn BufRead>,
    layout: Layout,
    parser: csv_core::Reader,
    /// Names of the columns. Empty until the header was read.
    columns: Arc<[String]>,
    /// Number of the line that is being read.
    line: u64,
    /// The byte that was read last.
    last: u8,
}

impl Csv {
    pub fn new(input: Box<dyn BufRead>, layout: Layout) -> Csv {
        Csv {
            input,
            layout,
            parser: ReaderBuilder::new().delimiter(layout.separator).build(),
            columns: Arc::default(),
            line: 1,
            last: 0,
        }
    }

    pub fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        while let Some(Record { line, mut cells }) = self.record()? {
            let count = self.columns.len();
            if count == 0 {
                self.columns = cells.into_iter().map(Option::unwrap_or_default).collect();
                continue;
            }
            // With one column, an empty line is a row with a null.
            let is_blank =
                cells.len() < 2 && cells.iter().flatten().all(|cell| cell.trim().is_empty());
            if is_blank && count > 1 {
                continue;
            }
            while cells.len() > count && cells.last() == Some(&None) {
                cells.pop();
            }
            let missing = self
                .columns
                .iter()
                .skip(cells.len().max(1))
                .find(|name| !name.is_empty());
            let reason = match missing {
                Some(name) => format!("missing data for column \"{name}\""),
                None if cells.len() > count => format!(
                    "it has {} cells, but the header has {count}; a cell that contains the separator \
                     needs double quotes",
                    cells.len()
                ),
                None => {
                    cells.resize(count, None);
                    let values = cells
                        .into_iter()
                        .map(|cell| Json::from(cell).into())
                        .collect();
                    return Ok(Some(Row {
                        line,
                        columns: Arc::clone(&self.columns),
                        values,
                    }));
                }
            };
            return Err(BadLine { line, reason });
        }
        Ok(None)
    }

    fn record(&mut self) -> Result<Option<Record>, BadLine> {
        let mut line = self.line;
        let cells = self.skip_lines().and_then(|()| {
            line = self.line;
            self.cells()
        });
        let cells = cells.map_err(|error| BadLine {
            line,
            reason: error.to_string(),
        })?;
        Ok(cells.map(|cells| Record { line, cells }))
    }

    /// Skips the lines before the header, and the rest of the last line's end.
    fn skip_lines(&mut self) -> io::Result<()> {
        while let Some(next) = self.peek()?
            && (self.line <= self.layout.skipped_lines || (self.last, next) == (b'\r', b'\n'))
        {
            self.consume(&[next]);
        }
        Ok(())
    }

    fn cells(&mut self) -> io::Result<Option<Vec<Option<String>>>> {
        let (mut cells, mut bytes) = (Vec::new(), 0);
        match self.peek()? {
            None => return Ok(None),
            Some(end @ (b'\r' | b'\n')) => self.consume(&[end]),
            Some(_) => loop {
                while self.layout.is_spaced && !cells.is_empty() && self.peek()? == Some(b' ') {
                    self.consume(b" ");
                }
                let (cell, is_last) = self.cell(&mut bytes)?;
                cells.push(cell);
                if is_last {
                    break;
                }
                if cells.len() == IMPORT_CELLS_MAX {
                    let message = format!("the row has more than {IMPORT_CELLS_MAX} cells");
                    return Err(io::Error::other(message));
                }
            },
        }
        Ok(Some(cells))
    }

    /// Reads a cell. Also returns true if it is the last of its row, of which `bytes` were read.
    fn cell(&mut self, bytes: &mut usize) -> io::Result<(Option<String>, bool)> {
        let (mut written, mut text, mut part) = (Vec::new(), Vec::new(), [0; 256]);
        let is_last = loop {
            let input = self.input.fill_buf()?;
            let (result, read, length) = self.parser.read_field(input, &mut part);
            let from = written.len();
            written.extend_from_slice(&input[..read]);
            text.extend_from_slice(&part[..length]);
            self.consume(&written[from..]);
            *bytes += read;
            if *bytes > SQL_BODY_MAX_BYTES {
                let message = format!(
                    "the row has more than {SQL_BODY_MAX_BYTES} bytes; is a quote not closed?"
                );
                return Err(io::Error::other(message));
            }
            match result {
                ReadFieldResult::InputEmpty | ReadFieldResult::OutputFull => {}
                ReadFieldResult::Field { record_end } => break record_end,
                ReadFieldResult::End => break true,
            }
        };
        let text = String::from_utf8(text).map_err(io::Error::other)?;
        if !written.starts_with(b"\"") {
            return Ok(((!text.is_empty()).then_some(text), is_last));
        }
        // The parser accepts a missing quote and text after the quote, and would lose characters.
        let quoted = format!("\"{}\"", text.replace('"', "\"\""));
        if !written.starts_with(quoted.as_bytes()) {
            let start: String = String::from_utf8_lossy(&written).chars().take(40).collect();
            return Err(io::Error::other(format!(
                "a cell begins with a quote but does not end with it: {}; put the whole cell in \
                 double quotes, and write those within it twice",
                start.lines().next().unwrap_or_default()
            )));
        }
        Ok((Some(text), is_last))
    }

    fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.input.fill_buf()?.first().copied())
    }

    /// Takes these bytes, which are next, from the input.
    fn consume(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.line += u64::from(*byte == b'\r' || (*byte == b'\n' && self.last != b'\r'));
            self.last = *byte;
        }
        self.input.consume(bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use api::Param;

    use super::*;

    /// Returns the rows of a file for a table with the columns `a` and `b`, or the error.
    fn read(text: &'static str) -> String {
        let all = || {
            let is_column = |name: &str| ["a", "b"].contains(&name.trim());
            let layout = Layout::find(text.as_bytes(), (None, None), is_column)?;
            // The buffer is so small that values arrive in several pieces.
            let mut csv = Csv::new(
                Box::new(io::BufReader::with_capacity(3, text.as_bytes())),
                layout,
            );
            let mut found = Vec::new();
            while let Some(row) = csv.next_row()? {
                let values: Vec<&str> = row.values.iter().map(Param::json).collect();
                found.push(format!("{}: {}", row.line, values.join(" ")));
            }
            Ok(found.join(", "))
        };
        all().unwrap_or_else(|bad: BadLine| format!("line {}: {}", bad.line, bad.reason))
    }

    #[test]
    fn files_as_people_save_them() {
        for (text, rows) in [
            ("", ""),
            (
                "a,b\r\n1,\"x\r\ny\"\r\n,\"\"\r\n\\.,2",
                r#"2: "1" "x\r\ny", 4: null "", 5: "\\." "2""#,
            ),
            (
                "a,b\n1,24\"\n2,Bo \"B\" Ray\n",
                r#"2: "1" "24\"", 3: "2" "Bo \"B\" Ray""#,
            ),
            (
                "a;b\r1,5;x\r\n\n \n2;\"\"\"\"\r",
                r#"2: "1,5" "x", 5: "2" "\"""#,
            ),
            ("Report, May\t\n\t\n\na\tb\n1\t\n", r#"5: "1" null"#),
            (
                "sep=|\na|b|\n1|2|\n3|4\n",
                r#"3: "1" "2" null, 4: "3" "4" null"#,
            ),
            ("a, b\n1, \"x, y\"\n", r#"2: "1" "x, y""#),
            ("a,b\n1, x\n2,", r#"2: "1" " x", 3: "2" null"#),
            ("a\r\nx;y\r\n\r\nb\r\n", r#"2: "x;y", 3: null, 4: "b""#),
        ] {
            assert_eq!(read(text), rows, "{text:?}");
        }
    }

    #[test]
    fn what_would_be_misread_is_refused() {
        for (text, start) in [
            (
                "a,b\n1,\"x\ny\"\n2\n",
                "line 4: missing data for column \"b\"",
            ),
            ("a,b\n1,x,y\n", "line 2: it has 3 cells"),
            ("a,b\n1,\"Bo\" Ray\n", "line 2: a cell begins with a quote"),
            ("a,b\n1,\"open\n2,x\n", "line 2: a cell begins with a quote"),
            ("a,b\n1,\"", "line 2: a cell begins with a quote"),
            ("1,x\na,b\n2,y\n", "line 1: it looks like a row"),
        ] {
            assert!(read(text).starts_with(start), "{text:?}: {}", read(text));
        }
    }
}
