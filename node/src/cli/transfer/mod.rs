//! `duet export` and `duet import`: copy the rows of a table to and from files.
//!
//! In CSV, a line names the columns, an empty cell is null, and `""` is an empty text. In NDJSON
//! each line is an object with the cells of HTTP responses. In Parquet each column has a type.

mod cells;
mod columns;
mod csv;
pub(super) mod export;
mod files;
pub(super) mod import;
mod inserts;
mod json;
mod json_strings;
mod memory;
mod output;
mod owners;
mod rows;
mod spelling;
mod times;

use api::results::SchemaField;
use client::Client;
use node_pg::CopyTable;
use serde_json::Value;
use sql::statement::CopySubject;

use super::error::CliError;
use super::terminal;
use super::topic::select;

/// The column of a file that names the owner of a row of a USER or STREAM table.
const OWNER: &str = "_owner";

/// Format of a file with rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum FileFormat {
    /// CSV (RFC 4180) with a header line; null is an empty cell
    #[default]
    Csv,
    /// One JSON object per line
    Ndjson,
    /// Apache Parquet
    Parquet,
}

/// A table whose rows are copied.
struct Table {
    namespace: String,
    name: String,
    statements: CopyTable,
}

impl Table {
    /// Returns the columns.
    ///
    /// # Errors
    /// The server's if the table does not exist.
    async fn columns(&self, client: &Client) -> Result<Vec<SchemaField>, CliError> {
        let answer = client
            .query(format!("{} LIMIT 0", self.statements.select(&[])))
            .await?;
        Ok(answer
            .body
            .results
            .into_iter()
            .flat_map(|set| set.schema.unwrap_or_default())
            .collect())
    }

    /// Runs a query with the namespace and the name as its parameters. Returns its first column.
    async fn names(&self, client: &Client, sql: &str) -> Result<Vec<String>, CliError> {
        let params = vec![self.namespace.as_str().into(), self.name.as_str().into()];
        Ok(first_column(select(client, sql, params).await?))
    }

    /// Returns true for a USER or STREAM table.
    async fn has_owners(&self, client: &Client) -> Result<bool, CliError> {
        let sql =
            "SELECT table_type FROM system.tables WHERE namespace_id = $1 AND table_name = $2";
        let kinds = self.names(client, sql).await?;
        Ok(kinds.iter().any(|kind| {
            ["USER", "STREAM"]
                .iter()
                .any(|of| kind.eq_ignore_ascii_case(of))
        }))
    }
}

fn first_column(rows: Vec<Vec<Value>>) -> Vec<String> {
    let names = rows.iter().filter_map(|row| row.first()?.as_str());
    names.map(str::to_owned).collect()
}

/// Tells the user something that does not end the command.
fn warn(text: &str) {
    terminal::report(format_args!("duet: {text}"));
}

/// Parses the name of a table as in SQL. Column names in parentheses can follow it.
fn parse_table(text: &str) -> Result<(Table, Vec<String>), CliError> {
    let wrong = |reason: &str| CliError::Usage(format!("invalid table {text:?}: {reason}"));
    let copy = sql::parse::copy_statement(&format!("COPY {text} TO STDOUT"));
    match copy.map_err(|error| wrong(&error.message))?.subject {
        CopySubject::Table { name, columns } => {
            let namespace = name
                .namespace
                .clone()
                .ok_or_else(|| wrong("write it as NAMESPACE.TABLE"))?;
            let statements = CopyTable::new(&name);
            Ok((
                Table {
                    namespace,
                    name: name.name,
                    statements,
                },
                columns,
            ))
        }
        CopySubject::Query(_) => Err(wrong("this is a query; pass it to `duet export -c`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_have_a_namespace() {
        let (table, columns) = parse_table("App.\"T\" (id, \"B\")").unwrap();
        assert_eq!(table.statements.select(&[]), "SELECT * FROM \"app\".\"T\"");
        assert_eq!(columns, ["id", "B"]);
        for wrong in ["", "t", "a b", "(SELECT 1)", "a.b; SELECT 1"] {
            let error = parse_table(wrong).map(|_| ()).unwrap_err();
            assert_eq!(error.exit_code(), 2, "{wrong}: {error}");
        }
    }
}
