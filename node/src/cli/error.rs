//! Errors of a command and its exit codes.

use std::io;
use std::path::{Path, PathBuf};

use client::ErrorCode;
use unicode_width::UnicodeWidthStr;

use super::secrets::may_have_secret;
use crate::backup::error::BackupError;
pub use crate::backup::error::is_temporary;

/// Exit code if the server refused a request or something failed on this machine.
const EXIT_FAILED: u8 = 1;
/// Exit code for an invalid command line, as clap uses.
const EXIT_USAGE: u8 = 2;

/// Reason why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// The cluster refused the request or could not be reached.
    #[error(transparent)]
    Client(#[from] client::Error),
    /// A statement failed, and the server reported the position of the error.
    #[error("{error}\n{place}")]
    Statement {
        /// Error of the server.
        error: client::Error,
        /// The line of the statement, with a mark below the position.
        place: String,
    },
    /// A statement of a file failed.
    #[error("{}:{line}: {error}", .path.display())]
    Script {
        /// Path of the file.
        path: PathBuf,
        /// Line of the error, or the first one of the statement.
        line: u64,
        /// The error.
        error: Box<CliError>,
    },
    /// The password that a node on this machine generated for `root` is no longer valid.
    #[error(
        "the password in {} is not valid for root: it was changed, or the file belongs to another \
         node; pass --password, write the correct password into the file, or restart the node \
         with --reset-root-password", .0.display()
    )]
    StalePassword(PathBuf),
    /// No node responds on this machine.
    #[error("{0}; start one with `duet serve`")]
    NotRunning(client::Error),
    /// Reading from or writing to the terminal or a pipe failed.
    #[error("{0}")]
    Terminal(#[from] io::Error),
    /// A file operation failed.
    #[error("{}: {source}", .path.display())]
    File {
        /// Path of the file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The named object does not exist.
    #[error("{kind} {name:?} does not exist")]
    NotFound {
        /// Kind of the object, such as "topic".
        kind: &'static str,
        /// Name of the object.
        name: String,
    },
    /// The server's response is not in the documented form.
    #[error("unexpected response: {0}")]
    Answer(String),
    /// The files of a node are invalid.
    #[error("{0}")]
    Files(String),
    /// A backup is damaged, or it cannot be stored or read.
    #[error("{0}")]
    Backup(String),
    /// The cluster or a backup has problems, which were printed before.
    #[error("{0} problem(s) found, see above")]
    Unhealthy(usize),
    /// The user did not confirm.
    #[error("cancelled; nothing was changed")]
    Declined,
    /// An export, an import or the copy of a table from a backup ended early.
    #[error("{0}")]
    Transfer(String),
    /// A load test failed or was interrupted.
    #[error("{0}")]
    Bench(String),
    /// The demo failed, or a guarantee does not hold.
    #[error("{0}")]
    Demo(String),
    /// A migration is invalid, has failed, or does not fit those that were applied.
    #[error("{0}")]
    Migration(String),
    /// `duet dev` cannot run a part of the project.
    #[error("{0}")]
    Dev(String),
}

impl From<BackupError> for CliError {
    fn from(error: BackupError) -> CliError {
        match error {
            BackupError::Usage(message) => CliError::Usage(message),
            BackupError::Client(error) => CliError::Client(error),
            other => CliError::Backup(other.to_string()),
        }
    }
}

impl CliError {
    /// Returns a function that adds a path to the error of a file operation.
    pub fn file(path: &Path) -> impl Fn(io::Error) -> CliError {
        move |source| CliError::File {
            path: path.to_owned(),
            source,
        }
    }

    /// Returns the error of a request whose statements are `text`. Shows the position of the error
    /// in the text, if the server has reported it. Repeats no text that may be a secret.
    pub fn statement(mut error: client::Error, text: &str) -> CliError {
        // The number of the statement helps only if there are several.
        if let client::Error::Refused(refused) = &mut error {
            refused.details.statement = refused.details.statement.filter(|number| *number > 0);
        }
        let details = error.received().map(|received| received.details);
        let position = details.and_then(|details| details.line.zip(details.column));
        let Some((line, column)) = position else {
            return CliError::Client(error);
        };
        if let client::Error::Refused(refused) = &mut error
            && may_have_secret(&statement_up_to(text, line, column))
        {
            hide_token(&mut refused.message);
        }
        let is_public = !may_have_secret(&statement_up_to(text, line, u64::MAX));
        match place(text, line, column).filter(|_| is_public) {
            Some(place) => CliError::Statement { error, place },
            None => CliError::Client(error),
        }
    }

    /// Returns the error of a statement with its place in a file, in which the statement follows
    /// `lines` lines. Other errors stay as they are.
    pub fn in_file(mut self, path: &Path, lines: u64) -> CliError {
        let (error, place) = match &mut self {
            CliError::Statement { error, place } => (error, Some(place)),
            CliError::Client(error) => (error, None),
            _ => return self,
        };
        let client::Error::Refused(refused) = error else {
            return self;
        };
        let own = refused.details.line.unwrap_or(1);
        let line = lines + own;
        let (before, after) = (
            format!("(line {own}, column"),
            format!("(line {line}, column"),
        );
        refused.message = refused.message.replace(&before, &after);
        if let Some(place) = place {
            let indent = " ".repeat(after.len() - before.len());
            let moved = place.replacen(&format!("LINE {own}:"), &format!("LINE {line}:"), 1);
            *place = moved.replace('\n', &format!("\n{indent}"));
        }
        CliError::Script {
            path: path.to_owned(),
            line,
            error: Box::new(self),
        }
    }

    /// Returns the server's error code, if this version knows it.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            CliError::Client(error) | CliError::Statement { error, .. } => error.code(),
            CliError::Script { error, .. } => error.code(),
            _ => None,
        }
    }

    /// Returns the exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            CliError::Usage(_) | CliError::Client(client::Error::Configuration(_)) => EXIT_USAGE,
            CliError::Client(_)
            | CliError::Statement { .. }
            | CliError::Script { .. }
            | CliError::StalePassword(_)
            | CliError::NotRunning(_)
            | CliError::Terminal(_)
            | CliError::File { .. }
            | CliError::NotFound { .. }
            | CliError::Answer(_)
            | CliError::Declined
            | CliError::Files(_)
            | CliError::Backup(_)
            | CliError::Unhealthy(_)
            | CliError::Transfer(_)
            | CliError::Bench(_)
            | CliError::Migration(_)
            | CliError::Dev(_)
            | CliError::Demo(_) => EXIT_FAILED,
        }
    }

    /// Returns true if the program that reads our output has ended.
    pub fn is_closed_pipe(&self) -> bool {
        matches!(self, CliError::Terminal(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}

/// Returns the text up to a position, without the statements that end with an earlier line. Line
/// and column count from 1.
fn statement_up_to(text: &str, line: u64, column: u64) -> String {
    let count = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
    let mut lines: Vec<&str> = text.lines().take(count(line)).collect();
    let last = lines.pop().unwrap_or_default();
    let last: String = last.chars().take(count(column)).collect();
    // A semicolon in a string or a comment ends no statement.
    let ends_statement = |at: &usize| {
        let probe = format!("{}\nx", lines[..=*at].join("\n"));
        sql::split(&probe).is_ok_and(|parts| parts.last().is_some_and(|of| of.trim() == "x"))
    };
    let end = lines.iter().rposition(|of| of.trim_end().ends_with(';'));
    let end = end.filter(ends_statement);
    format!("{}\n{last}", lines[end.map_or(0, |at| at + 1)..].join("\n"))
}

/// Removes the token that a syntax error quotes. The token can itself contain quotes.
fn hide_token(message: &mut String) {
    const BEFORE: &str = "at or near \"";
    if let Some(start) = message.find(BEFORE).map(|at| at + BEFORE.len()) {
        let length = message[start..].rfind('"').unwrap_or(message.len() - start);
        message.replace_range(start..start + length, "…");
    }
}

/// Returns a line of a text with a mark below a column, as psql does. Line and column count from 1.
/// None if the text has no such position.
fn place(text: &str, line: u64, column: u64) -> Option<String> {
    /// Number of characters shown before and after the position.
    const AROUND: usize = 60;
    let index = |number: u64| usize::try_from(number.checked_sub(1)?).ok();
    let (row, column) = (index(line)?, index(column)?);
    let characters: Vec<char> = text.lines().nth(row)?.chars().collect();
    let plain = |part: &[char]| -> String {
        let visible = part.iter().map(|c| if c.is_control() { ' ' } else { *c });
        visible.collect()
    };
    let before = plain(characters.get(column.saturating_sub(AROUND)..column)?);
    let behind = plain(&characters[column..characters.len().min(column + AROUND)]);
    let head = format!("LINE {line}: ");
    let space = " ".repeat(head.len() + before.width());
    Some(format!("{head}{before}{behind}\n{space}^"))
}

#[cfg(test)]
mod tests {
    use api::ReceivedError;

    use super::*;

    /// Returns what the CLI prints for the server's syntax error in a text.
    fn printed(text: &str) -> String {
        let error = sql::parse(text).unwrap_err();
        let (line, column) = error.details.position.unwrap();
        let mut received = ReceivedError::read(400, b"");
        received.message = error.message;
        (received.details.line, received.details.column) = (Some(line), Some(column));
        CliError::statement(client::Error::Refused(Box::new(received)), text).to_string()
    }

    #[test]
    fn a_syntax_error_repeats_no_secret() {
        for text in [
            "CREATE USER ann WITH PASSWORD 'xyzzy' ROL dba",
            "CRATE USER ann WITH PASSWORD 'xyzzy'",
            "CREATE USER ann PASWORD 'xyzzy'",
            "ALTER USER ann 'xyzzy'",
            "ALTER USER ann PASSWORD -- the old one;\n 'xyzzy' ROL dba",
            "ALTER USER ann PASSWORD 'a;\nb' 'xyzzy'",
            "ALTER USER ann PASSWORD\n  \"xyzzy\"",
            "ALTER USER ann PASSWORD 1xyzzy",
            "ALTER USER ann PASSWORD 'xyzzy",
            "SELEC 1; ALTER USER ann PASSWORD 'xyzzy'",
            "ALTER CONSUMER GROUP 'g' ON t WITH (wake_secret 'whsec_xyzzy')",
            "ALTER SYSTEM SET files_to 's3://key:xyzzy@bucket' now",
        ] {
            let said = printed(text);
            assert!(said.contains("(line ") && !said.contains("xyzzy"), "{said}");
        }
        let said = printed("ALTER USER ann PASSWORD 'xyzzy';\nCREATE USER TABLE t (a INT) oops");
        assert!(said.contains("LINE 2: CREATE USER TABLE t"), "{said}");
    }

    #[test]
    fn the_mark_is_below_the_error() {
        let text = "SELECT 1,\n\tnöpe FROM t";
        assert_eq!(
            place(text, 2, 2).unwrap(),
            "LINE 2:  nöpe FROM t\n         ^"
        );
        assert_eq!(
            place(text, 1, 10).unwrap(),
            "LINE 1: SELECT 1,\n                 ^"
        );
        for (line, column) in [(0, 1), (1, 0), (3, 1), (1, 11)] {
            assert_eq!(place(text, line, column), None);
        }
        let long = "x".repeat(1_000);
        assert!(place(&long, 1, 500).unwrap().len() < 300);
    }
}
