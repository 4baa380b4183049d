//! `duet export` and `duet import`: copy the rows of a table to and from files.
//!
//! CSV has the form of COPY: the first line names the columns, an empty cell is null, and `""` is
//! an empty text. In NDJSON each line is an object with the cells of HTTP responses. In Parquet
//! each column has a type.

mod cells;
pub(super) mod export;
pub(super) mod import;
mod rows;

use node_pg::CopyTable;
use sql::statement::CopySubject;

use super::error::CliError;

/// Format of a file with rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum FileFormat {
    /// CSV (RFC 4180) with a header line; null is an empty cell
    #[default]
    Csv,
    /// One JSON object per line
    Ndjson,
    /// Apache Parquet, uncompressed or compressed with Snappy
    Parquet,
}

/// Parses the name of a table as in SQL. Column names in parentheses can follow it.
fn parse_table(text: &str) -> Result<(CopyTable, Vec<String>), CliError> {
    let wrong = |reason: &str| CliError::Usage(format!("invalid table {text:?}: {reason}"));
    let copy = sql::parse::copy_statement(&format!("COPY {text} TO STDOUT"));
    match copy.map_err(|error| wrong(&error.message))?.subject {
        CopySubject::Table { name, columns } if name.namespace.is_some() => {
            Ok((CopyTable::new(&name), columns))
        }
        CopySubject::Table { .. } => Err(wrong("write it as NAMESPACE.TABLE")),
        CopySubject::Query(_) => Err(wrong("this is a query; pass it to `duet export -c`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_a_namespace() {
        let (table, columns) = parse_table("App.\"T\" (id, \"B\")").unwrap();
        assert_eq!(table.select(&[]), "SELECT * FROM \"app\".\"T\"");
        assert_eq!(columns, ["id", "B"]);
        for wrong in ["", "t", "a b", "(SELECT 1)", "a.b; SELECT 1"] {
            let error = parse_table(wrong).map(|_| ()).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{wrong}: {error}");
        }
    }
}
