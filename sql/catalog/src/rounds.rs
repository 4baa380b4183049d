//! The progress of a statement that is too large for one plan, and so runs in rounds.

use std::fmt;
use std::sync::{Arc, OnceLock};

use storage::{KeyRange, Snapshot};
use types::ids::JobId;

use crate::answer::Answer;

/// A part of a statement. Each round changes the next rows, in the order of their keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// The prefix of the keys of all rows that the statement can change, which the caller
    /// should lock. None if policies hide rows of other users under that prefix.
    pub prefix: Option<Vec<u8>>,
    /// The key at which the round begins. Empty for the first one.
    pub from: Vec<u8>,
    /// Maximum number of rows that the round changes.
    pub rows: usize,
    /// Number of rows that the earlier rounds have changed.
    pub changed: u64,
    /// The pass to which the round belongs. It decides what the round does with its rows.
    pub pass: Pass,
    /// The place of EXECUTE AS EVERY USER among the owners.
    pub owners: Option<Progress>,
    /// The sorted ranges of keys in which the statement's rows are. The first round finds them.
    pub ranges: Arc<OnceLock<Vec<KeyRange>>>,
    /// True if a background job can run the statement instead, see [`Rounds::GivenUp`].
    pub replaces_job: bool,
}

/// The progress of EXECUTE AS EVERY USER.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The last owner that is done, or empty.
    pub after: String,
    /// Number of owners that are done.
    pub done: u64,
    /// Number of their rows that have changed.
    pub changed: u64,
    /// The owner whose statement needs rounds of its own, which the other fields of the [`Round`]
    /// describe. If there is none, a round takes several owners.
    pub large: Option<String>,
}

impl Progress {
    /// Counts an owner whose statement has had this result.
    pub fn add(&mut self, owner: String, answer: &Answer) {
        if let Answer::Done { row_count, .. } = answer {
            self.changed += row_count;
        }
        (self.after, self.done) = (owner, self.done + 1);
    }
}

/// A step of the background job of EXECUTE AS EVERY USER.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OwnersStep {
    /// The job.
    pub job: JobId,
    /// Maximum number of owners that commit in the step.
    pub owners: usize,
}

/// A sequence of rounds over the rows of a statement.
///
/// An UPDATE such as `SET position = position + 1` can need a unique key that a row of a later
/// round still has. From that round on, it passes over the rows twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Pass {
    /// Changes the rows.
    #[default]
    Change,
    /// Removes the unique keys that the rows give up.
    Release {
        /// The key at which the next pass begins.
        first: Vec<u8>,
    },
    /// Changes the rows whose keys were released.
    Finish,
}

/// Says whether the caller of the planner can run a statement in rounds.
#[derive(Clone, Default)]
pub enum Rounds {
    /// It can. A plan may name the first round instead of changing anything.
    #[default]
    Possible,
    /// It can, and should do so instead of a background job that copies rows.
    OnFullDisks,
    /// It has given up rounds that replace a job, and wants that job.
    GivenUp,
    /// It does, and wants the plan of this round.
    Running {
        /// The state before the statement, in which all rounds find their rows.
        before: Arc<dyn Snapshot>,
        /// The round.
        round: Round,
    },
}

impl fmt::Debug for Rounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Rounds::Possible => f.write_str("Possible"),
            Rounds::OnFullDisks => f.write_str("OnFullDisks"),
            Rounds::GivenUp => f.write_str("GivenUp"),
            Rounds::Running { round, .. } => round.fmt(f),
        }
    }
}
