//! Decides where a file without a transaction continues after it has stopped halfway.

use super::files::Migration;
use super::history::{Record, State};
use crate::cli::error::CliError;
use crate::cli::sql::statements::Statement;

/// Says what happens with a file that has stopped halfway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resume {
    /// It is an error.
    Never,
    /// It continues at the step with this position.
    At(usize),
    /// It continues at the statement that has failed, if those before it are unchanged.
    AtFailure,
}

/// Returns the position of the step at which the file continues.
pub fn first_step(file: &Migration, record: &Record, resume: Resume) -> Result<usize, CliError> {
    let first = match (resume, completed(file, record)) {
        (Resume::At(first), _) => first,
        (Resume::AtFailure, Some(completed)) if record.state == State::Failed => completed,
        _ => return Err(CliError::Migration(advice(file, record))),
    };
    if first > file.steps.len() {
        return Err(CliError::Usage(format!(
            "--resume-at: {} has only {} statement(s)",
            file.path.display(),
            file.steps.len()
        )));
    }
    match unchecked_copy(file, record, first) {
        Some(problem) => Err(CliError::Migration(problem)),
        None => Ok(first),
    }
}

/// Says how far a file got, and how to go on.
pub fn advice(file: &Migration, record: &Record) -> String {
    let (place, step) = (file.place(record.line), record.step);
    let event = match record.state {
        State::Failed => format!("statement {step} has failed"),
        State::Running | State::Applied => format!("a run was interrupted at statement {step}"),
    };
    let before = match completed(file, record) {
        Some(0) => "",
        Some(_) => " The statements before it have taken effect, and those after it have not run.",
        None => " The statements before it have taken effect, but were edited since.",
    };
    let stopped = step.saturating_sub(1) as usize;
    let next = match unchecked_copy(file, record, stopped) {
        Some(problem) => problem,
        None if completed(file, record).is_none() => {
            "Run `duet migrate --resume-at N` with the first statement that must run now.".into()
        }
        None if record.state == State::Failed => {
            format!("Correct the cause, then run `duet migrate --resume-at {step}`.")
        }
        None => format!(
            "Check whether it has taken effect; system.jobs shows whether it still runs. Then run \
             `duet migrate --resume-at {step}` to repeat it, or `--resume-at {}` to skip it.",
            step + 1
        ),
    };
    format!("{place}: {event}, and the file is not a transaction.{before}\n{next}")
}

/// Returns the number of steps that have run, unless the file has other ones now.
fn completed(file: &Migration, record: &Record) -> Option<usize> {
    let steps = record.step.saturating_sub(1) as usize;
    (steps <= file.steps.len() && file.checksum_before(steps) == record.checksum).then_some(steps)
}

/// Returns an error message if the steps from `first` may drop data whose copy they skip.
///
/// The server checks a plain copy only if the DROP is in the same request. It finds a copy for
/// every user by its job, if that has run in its present form.
fn unchecked_copy(file: &Migration, record: &Record, first: usize) -> Option<String> {
    let (skipped, rest) = file.statements.split_at(file.start_of(first));
    let succeeded = file.start_of(completed(file, record).unwrap_or(0));
    let drop = rest.iter().find(|statement| may_drop(statement))?;
    let (at, copy) = skipped.iter().enumerate().find(|(at, statement)| {
        // A copy between BEGIN and COMMIT has no job.
        let has_job = statement.is_for_every_user() && file.steps.contains(&(*at..*at + 1));
        may_copy(statement) && !(has_job && *at < succeeded)
    })?;
    let step = file.steps.iter().take_while(|step| step.end <= at).count();
    Some(format!(
        "{}: cannot resume between the write in line {} and this DROP, because that write may not \
         have copied the rows of all users. Repeat it with `duet migrate --resume-at {}`, or move \
         the DROP to a new file if the copy is complete.",
        file.place(drop.line),
        copy.line,
        step + 1
    ))
}

/// Returns true if a statement may copy values.
fn may_copy(statement: &Statement) -> bool {
    let has = |keyword: &str| statement.words.iter().any(|word| word == keyword);
    statement.starts_with(&["UPDATE", "MERGE", "WITH", "DO", "EXECUTE"])
        || (statement.starts_with(&["INSERT"]) && has("SELECT"))
        || (statement.starts_with(&["CREATE"]) && has("TABLE") && has("SELECT"))
        || (statement.starts_with(&["SELECT"]) && has("INTO"))
}

/// Returns true if a statement may drop a column or a table.
fn may_drop(statement: &Statement) -> bool {
    const HARMLESS: [&str; 6] = ["INDEX", "CONSTRAINT", "DEFAULT", "NOT", "POLICY", "VIEW"];
    let mut pairs = statement.words.windows(2);
    pairs.any(|pair| pair[0] == "DROP" && !HARMLESS.contains(&pair[1].as_str()))
        || (statement.starts_with(&["DO"]) && statement.text.to_uppercase().contains("DROP"))
}
