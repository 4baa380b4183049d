//! The writes of a job, and the requests into which they fit.

use api::Param;
use api::sql::SqlStatement;
use serde_json::Value;
use types::limits::{SQL_MAX_BYTES, STATEMENTS_MAX};

use crate::files::{FileInMemory, Upload};

/// Size of the statements in one request, unless it has only one.
const REQUEST_MAX_BYTES: usize = 4 * 1024 * 1024;

/// A statement for [`crate::Job::try_write`]. By default it runs as the message's user.
#[derive(Debug)]
#[must_use = "pass it to `Job::try_write`"]
pub struct JobWrite {
    pub(super) sql: String,
    pub(super) params: Vec<Value>,
    pub(super) writer: Writer,
    pub(super) files: Vec<Upload>,
}

/// The user as whom a statement runs.
#[derive(Debug)]
pub(super) enum Writer {
    Owner,
    Worker,
    User(String),
}

impl JobWrite {
    /// Returns a write with the values of `$1`, `$2` and so on.
    pub fn new(sql: impl Into<String>, params: Vec<Value>) -> JobWrite {
        JobWrite {
            sql: sql.into(),
            params,
            writer: Writer::Owner,
            files: Vec::new(),
        }
    }

    /// Runs the statement as this user.
    pub fn by_user(mut self, user: impl Into<String>) -> JobWrite {
        self.writer = Writer::User(user.into());
        self
    }

    /// Runs the statement as the worker's own user, whom no policy binds.
    pub fn by_worker(mut self) -> JobWrite {
        self.writer = Writer::Worker;
        self
    }

    /// Adds a file that the statement refers to as `FILE('name')`. Its content must be bytes and
    /// not a stream, because the commit may be repeated.
    pub fn with_file(mut self, file: Upload) -> JobWrite {
        self.files.push(file);
        self
    }
}

/// A statement that waits for the commit of its job.
#[derive(Debug)]
pub struct Write {
    pub statement: SqlStatement,
    pub files: Vec<FileInMemory>,
}

/// One request of a commit.
#[derive(Debug)]
pub enum Request {
    Statements(Vec<SqlStatement>),
    Form(Write),
}

/// Divides writes into the fewest requests that the server accepts, in their order.
pub fn requests(writes: Vec<Write>) -> Vec<Request> {
    let mut requests = Vec::new();
    let (mut sql_bytes, mut bytes) = (0, 0);
    for write in writes {
        if !write.files.is_empty() {
            requests.push(Request::Form(write));
            continue;
        }
        let sql = write.statement.sql.len();
        let params = write.statement.params.iter().flatten();
        let size = sql + params.map(|param| param.json().len() + 1).sum::<usize>();
        (sql_bytes, bytes) = (sql_bytes + sql, bytes + size);
        let fits = sql_bytes <= SQL_MAX_BYTES && bytes <= REQUEST_MAX_BYTES;
        match requests.last_mut() {
            Some(Request::Statements(last)) if fits && last.len() < STATEMENTS_MAX => {
                last.push(write.statement);
            }
            _ => {
                (sql_bytes, bytes) = (sql, size);
                requests.push(Request::Statements(vec![write.statement]));
            }
        }
    }
    requests
}

/// Returns a statement that runs as a user, or without one as the worker.
pub fn statement(user: Option<&str>, sql: &str, mut params: Vec<Value>) -> SqlStatement {
    let mut sql = sql.to_owned();
    if let Some(user) = user {
        let mut name = format!("${}", params.len() + 1);
        if sql.contains(&name) {
            // The statement lacks this parameter, and must not get the user's name for it.
            name = literal(user);
        } else {
            params.push(user.into());
        }
        // The line break ends a comment.
        let inner = sql.trim_end().trim_end_matches(';');
        sql = format!("EXECUTE AS USER {name} ({inner}\n)");
    }
    let mut statement = SqlStatement::default();
    statement.sql = sql;
    statement.params = Some(params.into_iter().map(Param::from).collect());
    statement
}

/// Returns `namespace.name` with both parts in quotes.
pub fn qualified(name: &str) -> String {
    let quoted = name.replace('"', "\"\"").replacen('.', "\".\"", 1);
    format!("\"{quoted}\"")
}

pub fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_keep_every_limit() {
        let lengths = |count: usize, sql: usize, param: usize| -> Vec<usize> {
            let write = |_| Write {
                statement: statement(None, &"s".repeat(sql), vec!["p".repeat(param).into()]),
                files: Vec::new(),
            };
            let length = |request| match request {
                Request::Statements(statements) => statements.len(),
                Request::Form(_) => 0,
            };
            let requests = requests((0..count).map(write).collect());
            requests.into_iter().map(length).collect()
        };
        assert_eq!(lengths(1_000, 1, 1), [1_000]);
        assert_eq!(lengths(1_001, 1, 1), [1_000, 1]);
        assert_eq!(lengths(5, SQL_MAX_BYTES / 2, 1), [2, 2, 1]);
        assert_eq!(lengths(3, 1, REQUEST_MAX_BYTES / 3), [2, 1]);
        assert_eq!(lengths(2, 1, REQUEST_MAX_BYTES), [1, 1]);
    }
}
