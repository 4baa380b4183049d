//! Digests of the state at marked entries. All nodes mark the same entries, so their digests can be
//! compared while the nodes continue to apply.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use types::ids::LogIndex;
use types::limits::DIGEST_MARK_ENTRIES;

use crate::limits::DIGEST_MARKS_MAX;

/// The index of an entry, and the digest of the state after it was applied.
pub type DigestMark = (LogIndex, u64);

/// The latest marks. Entries are marked if their index is a multiple of [`DIGEST_MARK_ENTRIES`].
#[derive(Debug, Default)]
pub struct Digests {
    marks: Mutex<VecDeque<DigestMark>>,
}

impl Digests {
    /// Returns true if this entry is marked.
    pub(crate) fn is_marked(index: LogIndex) -> bool {
        index.is_multiple_of(DIGEST_MARK_ENTRIES)
    }

    /// Adds marks in order, and drops the oldest ones beyond [`DIGEST_MARKS_MAX`].
    pub(crate) fn add(&self, new: impl IntoIterator<Item = DigestMark>) {
        self.change(|marks| {
            marks.extend(new);
            let beyond = marks.len().saturating_sub(DIGEST_MARKS_MAX);
            marks.drain(..beyond);
        });
    }

    /// Drops all marks, because the state was replaced.
    pub(super) fn reset(&self) {
        self.change(VecDeque::clear);
    }

    /// The digest at an entry. None if the entry is not marked, or not known any more.
    pub fn at(&self, index: LogIndex) -> Option<u64> {
        self.change(|marks| {
            let found = marks
                .binary_search_by_key(&index, |(index, _)| *index)
                .ok()?;
            Some(marks[found].1)
        })
    }

    /// The newest mark.
    pub fn newest(&self) -> Option<DigestMark> {
        self.change(|marks| marks.back().copied())
    }

    fn change<T>(&self, change: impl FnOnce(&mut VecDeque<DigestMark>) -> T) -> T {
        // Poisoning can be ignored, because every step leaves the marks consistent.
        change(&mut self.marks.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_marks_are_dropped_and_a_new_state_has_none() {
        let digests = Digests::default();
        assert_eq!(digests.newest(), None);
        let last = DIGEST_MARKS_MAX as u64 + 2;
        digests.add((0..=last).map(|at| (at * DIGEST_MARK_ENTRIES, at)));
        assert_eq!(digests.newest(), Some((last * DIGEST_MARK_ENTRIES, last)));
        assert_eq!(digests.at(2 * DIGEST_MARK_ENTRIES), None);
        assert_eq!(digests.at(3 * DIGEST_MARK_ENTRIES), Some(3));
        assert_eq!(digests.at(3 * DIGEST_MARK_ENTRIES + 1), None);
        digests.reset();
        assert_eq!(digests.at(last * DIGEST_MARK_ENTRIES), None);
    }
}
