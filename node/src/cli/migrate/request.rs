//! Combines the statements of a file with those that record it, and finds errors in the file again.
//!
//! A file is always one request. The server then checks its syntax before anything runs, stops at
//! the first error, and refuses to drop a column with values that the file's copy has missed.

use api::SqlResponse;
use client::{Client, ErrorCode};
use types::copies::WAY_TO_REWRITE;
use types::limits::{SQL_MAX_BYTES, STATEMENTS_MAX};

use super::files::{Migration, NO_TRANSACTION};
use super::progress;
use super::retry::{self, Retries};
use crate::cli::error::CliError;
use crate::cli::sql::statements::Statement;
use crate::cli::terminal;

/// SQLSTATE of a statement that cannot run inside a transaction.
const ACTIVE_TRANSACTION: &str = "25001";

/// The text of a request, in which each statement starts a line.
pub struct Request<'a> {
    file: &'a Migration,
    text: String,
    /// The number of lines in the text.
    lines: u64,
    /// For each statement, its first line in the text, and its origin if it is from the file.
    parts: Vec<(u64, Option<&'a Statement>)>,
}

impl<'a> Request<'a> {
    pub fn new(file: &'a Migration) -> Request<'a> {
        Request {
            file,
            text: String::new(),
            lines: 0,
            parts: Vec::new(),
        }
    }

    /// Returns a request that commits the file together with the statement `record`.
    pub fn transaction(file: &'a Migration, record: &str) -> Request<'a> {
        let mut request = Request::new(file);
        let all = file.statements.as_slice();
        // The file's own BEGIN can choose an isolation level, and timeouts can surround it.
        if let Some(begin) = all.iter().position(Statement::begins) {
            let end = all.iter().rposition(Statement::ends).unwrap_or(begin);
            request.add(&all[..=begin]);
            request.add_own(record);
            request.add(&all[begin + 1..=end]);
        } else {
            request.add_own("BEGIN");
            request.add_own(record);
            request.add(all);
            request.add_own("COMMIT");
        }
        request
    }

    /// Adds statements of the file.
    pub fn add(&mut self, statements: impl IntoIterator<Item = &'a Statement>) {
        for statement in statements {
            self.push(&statement.text, Some(statement));
        }
    }

    /// Adds a statement that is not from the file.
    pub fn add_own(&mut self, sql: &str) {
        self.push(sql, None);
    }

    fn push(&mut self, sql: &str, origin: Option<&'a Statement>) {
        self.parts.push((self.lines + 1, origin));
        self.text.extend([sql, ";\n"]);
        self.lines += sql.matches('\n').count() as u64 + 1;
    }

    /// Sends the request and prints the server's notices.
    pub async fn send(&self, client: &Client, retries: Retries) -> Result<(), Failure> {
        if self.parts.len() > STATEMENTS_MAX || self.text.len() > SQL_MAX_BYTES {
            let error = CliError::Migration(format!(
                "{}: the file is too large for one request, which can have {STATEMENTS_MAX} \
                 statements and {SQL_MAX_BYTES} bytes, including those that record it; split the \
                 file, or load rows with `duet import`",
                self.file.path.display()
            ));
            return Err(Failure {
                error,
                is_certain: true,
            });
        }
        let answer = tokio::select! {
            answer = retry::send_text(client, &self.text, retries, true) => answer,
            never = progress::show(client, self.file) => match never {},
        };
        let answer = answer.map_err(|error| {
            let advice = (error.code() == Some(ErrorCode::WriteConflict)).then_some(WAY_TO_REWRITE);
            // The statements before a refused one can have committed, and are recorded.
            let is_certain = !matches!(error, client::Error::Unknown(_));
            let error = self.locate(error);
            let error = match advice {
                Some(advice) => CliError::Migration(format!("{error}\n{advice}")),
                None => error,
            };
            Failure { error, is_certain }
        })?;
        self.print_notices(&answer);
        Ok(())
    }

    fn print_notices(&self, answer: &SqlResponse) {
        for (result, (_, origin)) in answer.results.iter().zip(&self.parts) {
            let Some(statement) = origin else { continue };
            for notice in &result.notices {
                let place = self.file.place(statement.line);
                terminal::progress(format_args!("{place}: notice: {notice}"));
            }
        }
    }

    /// Returns an error of the server with its place in the file.
    fn locate(&self, mut error: client::Error) -> CliError {
        let path = &self.file.path;
        let without_line = |error| CliError::Migration(format!("{}: {error}", path.display()));
        let client::Error::Refused(refused) = &mut error else {
            return without_line(error);
        };
        let number = refused.details.statement.take();
        let position = refused
            .details
            .line
            .take()
            .zip(refused.details.column.take());
        let part = match position {
            Some((line, _)) => self.parts.iter().rfind(|(first, _)| *first <= line),
            None => number.and_then(|number| self.parts.get(number as usize)),
        };
        let Some((first, Some(statement))) = part else {
            return without_line(error);
        };
        let needs_own_commit = refused.sqlstate.as_deref() == Some(ACTIVE_TRANSACTION)
            || (refused.known_code() == Some(ErrorCode::InvalidInput)
                && statement.starts_with(&["CREATE", "ALTER", "EXECUTE"]));
        let lines_before = match position {
            Some((line, column)) => {
                let indent = if line == *first {
                    statement.indent as u64
                } else {
                    0
                };
                let (own_line, own_column) = (statement.line + line - first, column + indent);
                refused.message = refused.message.replace(
                    &format!("(line {line}, column {column})"),
                    &format!("(line {own_line}, column {own_column})"),
                );
                (refused.details.line, refused.details.column) = (Some(own_line), Some(own_column));
                0
            }
            None => statement.line - 1,
        };
        let error = CliError::statement(error, &self.file.text).in_file(path, lines_before);
        match needs_own_commit && self.file.is_transaction {
            true => CliError::Migration(format!(
                "{error}\nThe file is one transaction. If the statement cannot run in one, put it \
                 into a file with the line `{NO_TRANSACTION}`."
            )),
            false => error,
        }
    }
}

/// The error of a request.
pub struct Failure {
    pub error: CliError,
    /// False if the request may still be running, or may have succeeded.
    pub is_certain: bool,
}
