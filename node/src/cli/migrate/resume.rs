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
    match skipped_copy(file, first) {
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
    let next = match skipped_copy(file, stopped) {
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

/// Returns an error message if the steps from `first` may drop data whose copy they skip. The
/// server checks a DROP only against the copies in the same request.
fn skipped_copy(file: &Migration, first: usize) -> Option<String> {
    let (skipped, rest) = file.statements.split_at(file.start_of(first));
    let drop = rest.iter().find(|statement| statement.may_drop())?;
    let at = skipped.iter().position(Statement::may_copy)?;
    let step = file.steps.iter().take_while(|step| step.end <= at).count();
    Some(format!(
        "{}: cannot resume between the write in line {} and this DROP, because that write may \
         have missed rows, or later changes. Repeat it with `duet migrate --resume-at {}`, or move \
         the DROP to a new file if the copy is complete.",
        file.place(drop.line),
        skipped[at].line,
        step + 1
    ))
}
