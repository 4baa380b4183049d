//! Parses the parts of CREATE TABLE … AS that an ordinary CREATE TABLE does not have.

use types::Result;

use super::tokens::Tokens;
use super::{dml, prepare};
use crate::statement::{CreateTable, CreateTableAs, SessionStatement, Statement};

/// Parses the names of columns in `CREATE TABLE t (a, b) AS …`. Returns `None` if the statement
/// defines columns instead.
pub(super) fn column_names(tokens: &mut Tokens<'_>) -> Result<Option<Vec<String>>> {
    if tokens.at_names() {
        return tokens
            .parenthesized(|tokens| tokens.name("a column"))
            .map(Some);
    }
    let is_query = ["AS", "ON", "TABLESPACE", "USING", "WITH", "WITHOUT"]
        .iter()
        .any(|word| tokens.peek_words(&[word]));
    Ok(is_query.then(Vec::new))
}

/// Parses the query that creates the rows of a table.
pub(super) fn query(
    tokens: &mut Tokens<'_>,
    table: CreateTable,
    columns: Vec<String>,
) -> Result<Statement> {
    tokens.expect_words(&["AS"])?;
    if tokens.peek_words(&["EXECUTE"]) {
        let execute = SessionStatement::Execute(prepare::execute_into_table(tokens)?);
        return Ok(Statement::Session(Box::new(execute)));
    }
    let query = dml::query(tokens)?;
    let with_data = !tokens.take_words(&["WITH", "NO", "DATA"]);
    let _default = tokens.take_words(&["WITH", "DATA"]);
    Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
        table,
        columns,
        query,
        with_data,
    })))
}
