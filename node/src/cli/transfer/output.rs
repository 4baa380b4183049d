//! Writes the rows of an export to a file or a pipe.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::PathBuf;

use indicatif::ProgressBar;
use serde_json::Value as Json;

use super::cells::{Elements, cell_text};
use super::json::Cells;
use super::{FileFormat, warn};
use crate::backup::progress;
use crate::cli::error::CliError;
use crate::cli::output::csv_line;
use crate::cli::terminal;

/// The file or pipe that gets the rows.
pub struct Output {
    out: Box<dyn Write>,
    path: Option<PathBuf>,
    is_screen: bool,
    pub format: FileFormat,
    /// True if texts must not look like formulas.
    pub is_spreadsheet: bool,
    /// Number of cells that look like formulas.
    formulas: u64,
    /// The names of the columns with arrays, and their elements. Only CSV needs them.
    pub arrays: BTreeMap<String, Elements>,
    pub rows: u64,
    clock: ProgressBar,
}

impl Output {
    pub fn new(path: Option<PathBuf>, format: FileFormat) -> Output {
        let is_screen = path.is_none() && io::stdout().is_terminal();
        Output {
            out: Box::new(io::sink()),
            path,
            is_screen,
            format,
            arrays: BTreeMap::new(),
            rows: 0,
            is_spreadsheet: false,
            formulas: 0,
            clock: match is_screen {
                true => ProgressBar::hidden(),
                false => progress::clock(),
            },
        }
    }

    /// Creates the file. This is called only when the result begins to arrive, so that an earlier
    /// error leaves an existing file unchanged.
    pub fn create(&self) -> Result<Box<dyn Write + Send>, CliError> {
        let out: Box<dyn Write + Send> = match &self.path {
            Some(path) => Box::new(File::create(path).map_err(|source| self.failed(source))?),
            None => Box::new(io::stdout()),
        };
        Ok(out)
    }

    /// Creates a file for lines, and writes the header of CSV.
    pub fn begin(&mut self, columns: impl Iterator<Item = String>) -> Result<(), CliError> {
        self.out = Box::new(BufWriter::new(self.create()?));
        if self.format != FileFormat::Csv {
            return Ok(());
        }
        if self.is_spreadsheet {
            // Without a byte order mark, Excel does not read UTF-8.
            self.write("\u{feff}".as_bytes())?;
        }
        self.csv(columns.map(Some).collect())
    }

    fn csv(&mut self, mut texts: Vec<Option<String>>) -> Result<(), CliError> {
        for text in texts.iter_mut().flatten().filter(|text| is_formula(text)) {
            self.formulas += 1;
            if self.is_spreadsheet {
                text.insert(0, '\'');
            }
        }
        let mut line = Vec::new();
        csv_line(&mut line, texts.into_iter())?;
        self.write(&line)
    }

    fn write(&mut self, line: &[u8]) -> Result<(), CliError> {
        let written = match self.is_screen {
            true => self
                .out
                .write_all(terminal::escaped(&String::from_utf8_lossy(line)).as_bytes()),
            false => self.out.write_all(line),
        };
        written.map_err(|source| self.failed(source))
    }

    /// Returns the error for an export that cannot go on.
    pub fn incomplete(&self, error: CliError) -> CliError {
        match self.rows {
            0 => error,
            rows => CliError::Transfer(format!(
                "the export is incomplete: it ended after {rows} rows: {error}"
            )),
        }
    }

    /// Writes a row as a line.
    pub fn row(&mut self, Cells(cells): &Cells) -> Result<(), CliError> {
        if self.rows == 0 {
            self.begin(cells.iter().map(|(name, _)| name.clone()))?;
        }
        if self.format == FileFormat::Csv {
            let texts = cells
                .iter()
                .map(|(name, cell)| cell_text(cell.json(), self.arrays.get(name).copied()));
            self.csv(texts.collect())?;
        } else {
            let fields = cells
                .iter()
                .map(|(name, cell)| format!("{}:{}", Json::from(name.as_str()), cell.json()));
            self.write(format!("{{{}}}\n", fields.collect::<Vec<_>>().join(",")).as_bytes())?;
        }
        self.rows += 1;
        if self.rows.is_multiple_of(1_000) {
            self.count(self.rows);
        }
        Ok(())
    }

    /// Shows the number of rows so far.
    pub fn count(&mut self, rows: u64) {
        self.rows = rows;
        self.clock.set_message(format!("{rows} rows"));
    }

    pub fn finish(mut self) -> Result<(), CliError> {
        let flushed = self.out.flush();
        flushed.map_err(|source| self.failed(source))?;
        self.clock.finish_and_clear();
        // Do not print this to standard output, which may receive the rows.
        eprintln!("exported {} rows", self.rows);
        if self.formulas > 0 && !self.is_spreadsheet {
            let count = self.formulas;
            warn(&format!(
                "a spreadsheet would run {count} cell(s) as formulas; --spreadsheet keeps them as text"
            ));
        }
        Ok(())
    }

    /// Returns an error with the name of the file.
    pub fn failed(&self, source: io::Error) -> CliError {
        match &self.path {
            Some(path) => CliError::File {
                path: path.clone(),
                source,
            },
            None => CliError::Terminal(source),
        }
    }
}

/// Returns true if a spreadsheet would take a text for a formula. It reads `-1.5` as a number.
fn is_formula(text: &str) -> bool {
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite) && !text.starts_with('+');
    (text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']))
        && !is_number
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROWS: [&str; 3] = [
        r#"{"a":0.10000000000000000001,"b\"c":"x,\ny"}"#,
        r#"{"a":null,"b\"c":[1,171]}"#,
        r#"{"a":true,"b\"c":""}"#,
    ];

    fn written(format: FileFormat) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::new(Some(file.path().to_owned()), format);
        for row in ROWS {
            output.row(&serde_json::from_str(row).unwrap()).unwrap();
        }
        output.finish().unwrap();
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn a_spreadsheet_gets_no_formulas() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut output = Output::new(Some(file.path().to_owned()), FileFormat::Csv);
        output.is_spreadsheet = true;
        let row = r#"{"=a":"=1+1","b":"-7","c":" @x","d":"+49 30","e":"a=b"}"#;
        output.row(&serde_json::from_str(row).unwrap()).unwrap();
        output.finish().unwrap();
        let expected = "\u{feff}'=a,b,c,d,e\r\n'=1+1,-7,' @x,'+49 30,a=b\r\n";
        assert_eq!(std::fs::read_to_string(file.path()).unwrap(), expected);
    }

    #[test]
    fn both_formats_keep_all_values() {
        let csv = [
            "a,\"b\"\"c\"",
            "0.10000000000000000001,\"x,\ny\"",
            ",\\x01ab",
            "true,\"\"",
            "",
        ];
        assert_eq!(written(FileFormat::Csv), csv.join("\r\n"));
        let ndjson = ROWS.map(|row| format!("{row}\n"));
        assert_eq!(written(FileFormat::Ndjson), ndjson.concat());
    }
}
