//! A state in which a contended row has the value that the previous writer has proposed.
//!
//! That write may fail, and its other changes are missing here. So a plan on this state is proposed
//! only if apply can check every row that it has read: the predicted one by its value, and the
//! others by their versions. A wrong prediction therefore costs time, and never changes a result.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use storage::keys::{Kind, catalog};
use storage::{Direction, KeyRange, Read, Scan, Snapshot};
use types::command::{Expectation, ExpectationKind};
use types::ids::Version;

use crate::limits::PREDICTED_READS_MAX;

/// The state with the predicted row.
pub(super) struct Prediction {
    applied: Arc<dyn Snapshot>,
    key: Bytes,
    value: Bytes,
    /// The expectations for the other keys that were read. `None` if apply cannot check a read.
    reads: Mutex<Option<Vec<Expectation>>>,
}

/// What a plan on a [`Prediction`] depends on.
#[derive(Debug)]
pub(super) struct Conditions {
    row: Expectation,
    reads: Vec<Expectation>,
}

impl Prediction {
    pub fn new(applied: Arc<dyn Snapshot>, (key, value): (Bytes, Bytes)) -> Prediction {
        Prediction {
            applied,
            key,
            value,
            reads: Mutex::new(Some(Vec::new())),
        }
    }

    /// Returns the conditions of the plan that was made, or `None` if it must not be proposed.
    pub fn conditions(&self) -> Option<Conditions> {
        Some(Conditions {
            row: Expectation::value(self.key.clone(), self.value.clone()),
            reads: self.reads.lock().take()?,
        })
    }

    fn record(&self, read: Option<Expectation>) {
        let mut reads = self.reads.lock();
        match (reads.as_mut(), read) {
            (Some(reads), Some(read)) if reads.len() < PREDICTED_READS_MAX => reads.push(read),
            _ => *reads = None,
        }
    }
}

impl Conditions {
    /// Adds the conditions to the expectations of the plan.
    pub fn add_to(self, expectations: &mut Vec<Expectation>) {
        // Only apply decides which version the predicted value gets.
        expectations
            .retain(|own| own.key != self.row.key || own.kind() != ExpectationKind::Version);
        expectations.push(self.row);
        for read in self.reads {
            if !expectations.contains(&read) {
                expectations.push(read);
            }
        }
    }
}

impl Read for Prediction {
    fn lookup(&self, key: &[u8]) -> storage::Result<Option<Cow<'_, [u8]>>> {
        let mut stored = self.applied.lookup(key)?;
        match (key == self.key, &mut stored) {
            (true, Some(stored)) => {
                let stored = stored.to_mut();
                stored.truncate(Version::LEN);
                stored.extend_from_slice(&self.value);
            }
            (true, None) => self.record(None),
            (false, _) if is_apart_from_rows(key) => {}
            (false, stored) => self.record(unchanged(key, stored.as_deref())),
        }
        Ok(stored)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        if let Some(key) = range.only_key() {
            let found = self.get(key).map(|value| Some((key.to_vec(), value?)));
            return Box::new(found.transpose().into_iter());
        }
        if !is_apart_from_rows(&range.start) {
            self.record(None);
        }
        self.applied.scan(range, direction)
    }
}

/// Returns true for keys that a plan protects by itself, and never through the version of a row.
/// Like the account, the end of the caller's login is only checked when a statement is planned.
fn is_apart_from_rows(key: &[u8]) -> bool {
    Kind::of(key).is_some_and(|kind| {
        kind.is_definition() || matches!(kind, Kind::Meta | Kind::SequencePosition)
    }) || key.starts_with(&catalog::ended_logins())
}

fn unchanged(key: &[u8], stored: Option<&[u8]>) -> Option<Expectation> {
    let has_version = matches!(
        Kind::of(key)?,
        Kind::Row | Kind::UniqueIndex | Kind::Schedule
    );
    let key = has_version.then(|| key.to_vec())?;
    Some(match stored {
        Some(stored) => Expectation::version(key, Version::split(stored)?.0),
        None => Expectation::absent(key),
    })
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Batch, Engine};

    use super::*;

    const STORED: Version = Version {
        index: 7,
        ordinal: 1,
    };

    fn row(number: u8) -> Vec<u8> {
        [Kind::Row.prefix(), vec![number].into()].concat()
    }

    /// Predicts a row of a state that has the rows 1 and 2.
    fn predict(number: u8) -> Prediction {
        let mut state = Batch::new(MemoryEngine::default().snapshot());
        for number in [1, 2] {
            state.put(row(number), [&STORED.to_bytes()[..], b"old"].concat());
        }
        Prediction::new(Arc::new(state), (row(number).into(), "new".into()))
    }

    #[test]
    fn a_plan_expects_the_predicted_value_and_all_other_rows_that_it_has_read() {
        let state = predict(1);
        assert_eq!(
            &state.get(&row(1)).unwrap().unwrap()[Version::LEN..],
            b"new"
        );
        assert_eq!(
            state
                .scan(&KeyRange::only(row(2)), Direction::Forward)
                .count(),
            1
        );
        assert_eq!(state.get(&row(3)).unwrap(), None);
        assert_eq!(state.get(&Kind::Table.prefix()).unwrap(), None);
        let mut planned = vec![
            Expectation::version(row(1), STORED),
            Expectation::absent(row(3)),
        ];
        state.conditions().unwrap().add_to(&mut planned);
        let expected = [
            Expectation::absent(row(3)),
            Expectation::value(row(1), "new"),
            Expectation::version(row(2), STORED),
        ];
        assert_eq!(planned, expected);
    }

    #[test]
    fn a_plan_is_not_proposed_if_apply_cannot_check_its_reads() {
        let reads: [fn(&Prediction); 4] = [
            |state| drop(state.scan(&KeyRange::prefix(&Kind::Row.prefix()), Direction::Forward)),
            |state| drop(state.get(&Kind::Tail.prefix())),
            |state| drop(state.get(&row(3))),
            |state| (0..=PREDICTED_READS_MAX).for_each(|_| drop(state.get(&row(2)))),
        ];
        for read in reads {
            let state = predict(3);
            read(&state);
            assert!(state.conditions().is_none());
        }
    }
}
