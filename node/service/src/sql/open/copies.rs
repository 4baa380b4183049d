//! The tables that the statements of an open transaction have tried to update or copy.

use types::copies::{COPIES_MAX, Copied, remember};

/// The records of the statements. The client learns from COMMIT which copies are complete.
#[derive(Default)]
pub(super) struct OpenCopies {
    /// The records that a rollback changes, in the order of their statements.
    undoable: Vec<Copied>,
    /// The other records, which take precedence.
    lasting: Vec<Copied>,
}

impl OpenCopies {
    /// Adds the records of a statement.
    pub fn add(&mut self, copies: &[Copied]) {
        // The client may send further names, which are not resolved yet.
        for copy in copies.iter().filter(|of| **of != Copied::Resolved) {
            match copy.covered() {
                Some(_) if self.undoable.len() < COPIES_MAX => self.undoable.push(copy.clone()),
                _ => remember(&mut self.lasting, &copy.clone().uncommitted()),
            }
        }
    }

    /// Returns the records in the order in which a session must remember them.
    pub fn all(&self) -> impl Iterator<Item = &Copied> {
        self.undoable.iter().chain(&self.lasting)
    }

    /// Returns a mark for [`OpenCopies::roll_back_to`].
    pub fn mark(&self) -> usize {
        self.undoable.len()
    }

    /// Notes that the statements after a mark are rolled back.
    pub fn roll_back_to(&mut self, mark: usize) {
        for copy in self.undoable.split_off(mark) {
            remember(&mut self.lasting, &copy.uncommitted());
        }
    }
}
