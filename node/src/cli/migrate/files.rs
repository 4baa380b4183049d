//! Reads the files of migrations.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::undo::{self, Marker};
use crate::cli::error::CliError;
use crate::cli::sql::read_file;
use crate::cli::sql::statements::{self, Statement};

/// The comment line with which a file opts out of being one transaction.
pub const NO_TRANSACTION: &str = "-- duet:no-transaction";

/// The comments that opt out of the transaction, as [`undo::plain`] returns them.
const OPT_OUT: [&str; 4] = [
    "duet:no-transaction",
    "migrate:uptransaction:false",
    "+goosenotransaction",
    "+migrateupnotransaction",
];

/// A file of statements.
#[derive(Debug)]
pub struct Migration {
    pub path: PathBuf,
    /// The name without the directory, which identifies the migration.
    pub name: String,
    pub text: String,
    pub statements: Vec<Statement>,
    /// The positions of the statements that commit together, in order.
    pub steps: Vec<Range<usize>>,
    /// False if the file has opted out.
    pub is_transaction: bool,
    /// The line from which the file undoes the migration. That part never runs.
    pub down: Option<u64>,
}

/// Returns the names in a directory, in order. Those of subdirectories end with `/`.
pub fn list(directory: &Path) -> Result<Vec<String>, CliError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(CliError::file(directory))? {
        let entry = entry.map_err(CliError::file(directory))?;
        let slash = if entry.path().is_dir() { "/" } else { "" };
        names.push(entry.file_name().to_string_lossy().into_owned() + slash);
    }
    // Editors and macOS put hidden files beside the real ones.
    names.retain(|name| !name.starts_with('.'));
    names.sort_by_cached_key(|name| sort_key(name));
    Ok(names)
}

/// Returns the migrations among the `names` in a directory, and the other names. `applied` returns
/// the checksum of a file that the cluster has applied.
pub fn read_all<'a>(
    directory: &Path,
    names: &'a [String],
    applied: impl Fn(&str) -> Option<String>,
) -> Result<(Vec<Migration>, Vec<&'a str>), CliError> {
    let (mut migrations, mut ignored) = (Vec::new(), Vec::new());
    for name in names {
        let checksum = applied(name);
        let is_sql = name.to_lowercase().ends_with(".sql");
        if is_sql && (checksum.is_some() || !undo::is_undo_file(name, names)) {
            migrations.push(Migration::read(&directory.join(name), checksum)?);
        } else {
            ignored.push(name.as_str());
        }
    }
    Ok((migrations, ignored))
}

/// Returns true for the name of one of Flyway's repeatable migrations, which have no version.
pub fn is_repeatable(name: &str) -> bool {
    name.starts_with("R__")
}

/// Returns a key that sorts names by their characters, and the numbers in them by value. A version
/// precedes the longer ones that begin with it, as `V1` does `V1.1`. Repeatable ones are last.
pub fn sort_key(name: &str) -> (bool, Vec<u8>, String) {
    /// No file name has more bytes.
    const DIGITS: usize = 255;
    let is_number = |part: &[u8]| part[0].is_ascii_digit();
    let parts = name
        .as_bytes()
        .chunk_by(|a, b| a.is_ascii_digit() && b.is_ascii_digit());
    let parts = Vec::from_iter(parts);
    let has_prefix = matches!(parts[..], [b"V" | b"v", second, ..] if is_number(second));
    // Flyway's versions end at `__`, and can also have `_` between their numbers.
    let mut is_in_version = has_prefix && name.contains("__");
    let mut key = Vec::new();
    for (at, part) in parts.iter().copied().enumerate() {
        let precedes_number = parts.get(at + 1).is_some_and(|next| is_number(next));
        let is_between = at > 0 && is_number(parts[at - 1]) && precedes_number;
        if is_number(part) {
            key.resize(key.len() + DIGITS.saturating_sub(part.len()), b'0');
            key.extend(part);
        } else if at == 0 && has_prefix {
            key.push(b'V');
        } else if is_between && (part == b"." || (part == b"_" && is_in_version)) {
            key.push(u8::MAX);
        } else {
            is_in_version = false;
            key.extend(part);
        }
    }
    (is_repeatable(name), key, name.to_owned())
}

impl Migration {
    /// Reads a file. An error names the line that is invalid. `applied` is the checksum with which
    /// the cluster has applied it, perhaps with a part that is now known to undo it.
    pub fn read(path: &Path, applied: Option<String>) -> Result<Migration, CliError> {
        let invalid = |(line, problem): (u64, String)| {
            CliError::Migration(format!("{}:{line}: {problem}", path.display()))
        };
        let text = read_file(path, None)?;
        let as_released = applied
            .as_ref()
            .map(|_| Migration::parse(path, text.clone(), false));
        match as_released {
            Some(Ok(file)) if Some(file.checksum()) == applied => Ok(file),
            _ => Migration::parse(path, text, true).map_err(invalid),
        }
    }

    /// Without `knows_all`, only [`Marker::Down`] ends the part that runs.
    fn parse(path: &Path, text: String, knows_all: bool) -> Result<Migration, (u64, String)> {
        let (mut is_transaction, mut down, mut unknown) = (true, None, Vec::new());
        let comments = statements::comments(&text);
        let mut has_up = false;
        for comment in &comments {
            let plain = undo::plain(comment);
            let above = || statements::statements(&text[..comment.at]);
            let is_header = plain.starts_with("down") && above().is_ok_and(|all| all.is_empty());
            let marker = undo::marker(comment, has_up, is_header);
            let marker = marker.filter(|of| knows_all || *of == Marker::Down);
            has_up |= marker == Some(Marker::Up);
            if down.is_some() && marker == Some(Marker::Up) {
                let problem = "the up section follows the down section; put it first";
                return Err((comment.line, problem.into()));
            } else if down.is_some() {
                continue;
            } else if matches!(marker, Some(Marker::Down | Marker::NewDown)) {
                down = Some((comment.line, comment.at));
            } else if OPT_OUT.contains(&plain.as_str()) && !comment.is_block {
                is_transaction = false;
            } else if plain.starts_with("duet:") && !comment.is_block {
                let problem = format!("unknown option; the only one is `{NO_TRANSACTION}`");
                return Err((comment.line, problem));
            } else if marker == Some(Marker::Unknown) {
                unknown.push(comment.line);
            }
        }
        let up = &text[..down.map_or(text.len(), |(_, at)| at)];
        let statements = statements::statements(up).map_err(|(at, what)| (at, what.to_owned()))?;
        // Above all statements, such a line can be the title of further comments.
        let is_title = |line: u64| {
            statements.first().is_some_and(|first| line < first.line)
                && comments.iter().any(|next| next.line == line + 1)
        };
        let is_followed = |line: u64| statements.last().is_some_and(|last| line < last.line);
        if let Some(line) =
            (unknown.into_iter()).find(|line| is_followed(*line) && !is_title(*line))
        {
            let problem = "this comment seems to begin a part that undoes the migration; write \
                           `-- migrate:down` to skip that part, or reword the comment to run it";
            return Err((line, problem.into()));
        }
        let steps = steps(&statements)?;
        let is_work = |step: &&Range<usize>| !statements[step.start].sets_timeout();
        let work = Vec::from_iter(steps.iter().filter(is_work));
        if let Some(begin) = statements.iter().find(|statement| statement.begins())
            && is_transaction
            && !matches!(work[..], [only] if commits(&statements[only.clone()]))
        {
            let problem = format!(
                "the file is one transaction, so BEGIN and COMMIT can only enclose all of it; \
                 remove them, or add the line `{NO_TRANSACTION}`"
            );
            return Err((begin.line, problem));
        }
        Ok(Migration {
            path: path.to_owned(),
            name: path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned(),
            statements,
            steps,
            is_transaction,
            down: down.map(|(line, _)| line),
            text,
        })
    }

    /// Returns true if the file has nothing to run.
    pub fn is_empty(&self) -> bool {
        let mut statements = self.statements.iter();
        statements.all(|statement| statement.begins() || statement.ends())
    }

    /// Returns the checksum of all statements.
    pub fn checksum(&self) -> String {
        self.checksum_before(self.steps.len())
    }

    /// Returns the checksum of the statements before a step. It ignores the comments between them,
    /// the encoding and the kind of line ends, which differ between checkouts.
    pub fn checksum_before(&self, step: usize) -> String {
        let mut hash = Sha256::new();
        for statement in &self.statements[..self.start_of(step)] {
            hash.update(statement.text.replace("\r\n", "\n"));
            hash.update(";");
        }
        hash.finalize()
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }

    /// Returns the position of the first statement of a step, or that after the last statement.
    pub fn start_of(&self, step: usize) -> usize {
        self.steps
            .get(step)
            .map_or(self.statements.len(), |step| step.start)
    }

    /// Returns the path and a line, as errors begin with them.
    pub fn place(&self, line: u64) -> String {
        format!("{}:{line}", self.path.display())
    }
}

fn commits(statements: &[Statement]) -> bool {
    statements
        .last()
        .is_some_and(|last| last.starts_with(&["COMMIT", "END"]))
}

/// Groups statements into those from BEGIN to COMMIT, and single ones.
fn steps(statements: &[Statement]) -> Result<Vec<Range<usize>>, (u64, String)> {
    let (mut steps, mut begun) = (Vec::new(), None);
    for (at, statement) in statements.iter().enumerate() {
        match begun {
            None if statement.begins() => begun = Some(at),
            None if statement.ends() => {
                return Err((statement.line, "no BEGIN precedes this statement".into()));
            }
            None => steps.push(at..at + 1),
            Some(start) if statement.ends() => {
                steps.push(start..at + 1);
                begun = None;
            }
            Some(_) => {}
        }
    }
    match begun {
        Some(at) => Err((statements[at].line, "this transaction has no COMMIT".into())),
        None => Ok(steps),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Migration, (u64, String)> {
        Migration::parse(Path::new("1.sql"), text.to_owned(), true)
    }

    #[test]
    fn numbers_and_versions_in_names_sort_by_value() {
        let sorted = "1.sql 1_seed.sql 1.1.sql 1.1_fix.sql 0009_a.sql 9_b.sql 10_2fa.sql 10_a.sql \
                      V1.sql V1__seed.sql V1.1.sql V1.1__fix.sql V1_1_1__a.sql V1_2__a.sql \
                      V1.10__a.sql v2__a.sql V10__a.sql R__views.sql";
        let mut names = Vec::from_iter(sorted.split(' ').rev());
        names.sort_by_key(|name| sort_key(name));
        assert_eq!(names.join(" "), sorted);
    }

    #[test]
    fn the_down_sections_of_other_tools_are_left_out() {
        for marker in [
            "-- migrate:down",
            "--migrate:down transaction:false",
            "-- +goose Down",
            "-- +migrate Down",
            "---- Down Migration",
            "-- Down Migration:",
            "-- down migration (drops t)",
            "-- //@UNDO",
            "-- !Downs",
            "---- create above / drop below ----",
        ] {
            let file = parse(&format!("SELECT 1;\n{marker}\nDROP TABLE t;")).unwrap();
            assert_eq!(
                file.checksum(),
                parse("SELECT 1").unwrap().checksum(),
                "{marker}"
            );
            assert_eq!(file.down, Some(2));
        }
        for prose in [
            "-- Down migrations are not needed.\nSELECT 1",
            "-- Rollback:\n-- DROP TABLE t;\nSELECT 1",
            "SELECT 1;\n-- Rollback:\n-- DROP TABLE t;",
            "-- undo log\nSELECT 1",
            "-- ======\nSELECT 1",
            "-- Down migration: none, restore a backup.\nSELECT 1",
            "DELETE FROM votes\n-- down\n-- Down Migration:\nWHERE vote = -1",
            "-- back\nSELECT 1",
            "-- note: rollback\nSELECT 1",
        ] {
            let file = parse(prose).unwrap();
            assert_eq!((file.statements.len(), file.down), (1, None), "{prose}");
        }
        let titled = "-- Up Migration\nSELECT 1;\n-- Down Migration that drops t\nDROP TABLE t";
        assert_eq!(parse(titled).unwrap().down, Some(3));
        let timed = "SET lock_timeout = 5; BEGIN; SELECT 1; COMMIT; RESET lock_timeout";
        assert!(parse(timed).unwrap().is_transaction);
    }

    #[test]
    fn invalid_files_name_the_line() {
        for text in [
            "SELECT 1;\nBEGIN; SELECT 2; COMMIT;",
            "\nBEGIN; SELECT 2; ROLLBACK;",
            "SELECT 1;\nCOMMIT;",
            "-- duet:no-transaction\nBEGIN; SELECT 1;",
            "\n-- duet:notransaction\nSELECT 1;",
            "-- migrate:down\n-- migrate:up\nSELECT 1;",
            "SELECT 1;\n\\i other.sql",
            "SELECT 1;\n-- === ROLLBACK ===\n-- why\nDROP TABLE t",
            "SELECT 1;\n-- +migrate:undo\nDROP TABLE t",
            "\n-- Roll back:\nDROP TABLE t",
            "SELECT 1;\n-- down\nDROP TABLE t",
            "SELECT 1;\n/* Down */\nDROP TABLE t",
            "SELECT 1;\n-- +mytool Down\nDROP TABLE t",
            "SELECT 1;\n-- Rollback 002\nDROP TABLE t",
            "SELECT 1;\n-- Down Migration for users\nDROP TABLE t",
        ] {
            assert_eq!(parse(text).unwrap_err().0, 2, "{text}");
        }
    }
}
