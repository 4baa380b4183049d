//! Reads rows that are JSON objects: one after the other, or in an array.

use std::fmt;
use std::io::{self, BufRead, Read};

use api::Param;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use types::limits::SQL_BODY_MAX_BYTES;

use super::rows::{BadLine, Row};
use crate::limits::IMPORT_CELLS_MAX;

/// The names of a row's columns, and its cells. A number in a [`Param`] keeps all its digits.
pub struct Cells(pub Vec<(String, Param)>);

impl<'de> Deserialize<'de> for Cells {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Cells, D::Error> {
        struct InOrder;
        impl<'de> Visitor<'de> for InOrder {
            type Value = Cells;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a row as an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Cells, A::Error> {
                let mut cells = Vec::new();
                while let Some(cell) = map.next_entry()? {
                    if cells.len() == IMPORT_CELLS_MAX {
                        let message = format!("the row has more than {IMPORT_CELLS_MAX} cells");
                        return Err(serde::de::Error::custom(message));
                    }
                    cells.push(cell);
                }
                Ok(Cells(cells))
            }
        }
        deserializer.deserialize_map(InOrder)
    }
}

/// Returns true if a text begins like objects, and not like the header of CSV.
pub fn begins(text: &[u8]) -> bool {
    let mut marks = text.iter().filter(|byte| !byte.is_ascii_whitespace());
    matches!(
        (marks.next(), marks.next()),
        (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b']' | b'['))
    )
}

/// Returns true if a text begins as an export does: with an object that has no blanks around its
/// first name.
pub fn is_like_export(text: &[u8]) -> bool {
    let [b'{', b'"', ..] = text else {
        return false;
    };
    let mut names = serde_json::Deserializer::from_slice(&text[1..]).into_iter::<String>();
    let has_name = names.next().is_some_and(|name| name.is_ok());
    let rest = &text[1 + names.byte_offset()..];
    has_name && matches!(rest, [b':', next, ..] if !next.is_ascii_whitespace())
}

/// The rows of a file.
pub struct Objects {
    input: Box<dyn BufRead>,
    /// Number of the line that is being read.
    line: u64,
    is_in_array: bool,
}

impl Objects {
    pub fn new(input: Box<dyn BufRead>) -> Objects {
        Objects {
            input,
            line: 1,
            is_in_array: false,
        }
    }

    pub fn next_row(&mut self) -> Result<Option<Row>, BadLine> {
        let row = self.read();
        row.map_err(|error| BadLine {
            line: self.line,
            reason: error.to_string(),
        })
    }

    fn read(&mut self) -> io::Result<Option<Row>> {
        loop {
            match (self.input.fill_buf()?.first(), self.is_in_array) {
                (None, false) => return Ok(None),
                (None, true) => return Err(io::Error::other("the file ends within its array")),
                (Some(b'{'), _) => return self.object().map(Some),
                (Some(b'\n'), _) => self.line += 1,
                (Some(b' ' | b'\t' | b'\r'), _) | (Some(b','), true) => {}
                (Some(b'['), false) | (Some(b']'), true) => self.is_in_array ^= true,
                _ => return Err(io::Error::other("expected a JSON object")),
            }
            self.input.consume(1);
        }
    }

    fn object(&mut self) -> io::Result<Row> {
        // The server refuses larger requests.
        let mut input = self.input.by_ref().take(SQL_BODY_MAX_BYTES as u64);
        let text =
            Box::<RawValue>::deserialize(&mut serde_json::Deserializer::from_reader(&mut input));
        if input.limit() == 0 {
            return Err(io::Error::other(format!(
                "the object has more than {SQL_BODY_MAX_BYTES} bytes"
            )));
        }
        let invalid = |error: serde_json::Error| {
            // Leave out the position, which counts from the start of the object.
            let error = error.to_string();
            io::Error::other(format!(
                "invalid JSON object: {}",
                error.split(" at line ").next().unwrap_or_default()
            ))
        };
        let text = text.map_err(invalid)?;
        let Cells(mut cells) = serde_json::from_str(text.get()).map_err(invalid)?;
        if cells.is_empty() {
            return Err(io::Error::other("the object is empty"));
        }
        // Rows with the same columns can then be inserted together.
        cells.sort_by(|(a, _), (b, _)| a.cmp(b));
        let (columns, values): (Vec<String>, Vec<Param>) = cells.into_iter().unzip();
        let line = self.line;
        self.line += text.get().matches('\n').count() as u64;
        Ok(Row {
            line,
            columns: columns.into(),
            values,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &'static str) -> Result<Vec<String>, u64> {
        let mut objects = Objects::new(Box::new(io::BufReader::with_capacity(3, text.as_bytes())));
        let mut found = Vec::new();
        while let Some(row) = objects.next_row().map_err(|bad| bad.line)? {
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

    #[test]
    fn objects_stand_in_lines_or_in_an_array() {
        for text in [
            "{\"b\": 1.10, \"a\": null}\r\n\n{\"a\": [1, 2]}",
            "[{\"b\": 1.10,\n\"a\": null},\n{\"a\": [1, 2]}\n]\n",
        ] {
            assert!(begins(text.as_bytes()));
            assert_eq!(
                read(text).unwrap(),
                [r#"1 ["a", "b"] null 1.10"#, r#"3 ["a"] [1, 2]"#]
            );
        }
        assert!(!begins(b"[id],name"));
        for wrong in [
            "{\"a\": 1}\n{\"a\": }",
            "{\"a\": 1}\n[1]",
            "{\"a\": 1}\n{}",
            "[{\"a\": 1},\n",
        ] {
            assert_eq!(read(wrong), Err(2), "{wrong}");
        }
    }
}
