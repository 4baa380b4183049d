//! A state whose reads count as the progress of a call, and fail when the call has ended.

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use storage::{Direction, Error, KeyRange, Read, Result, Scan, Snapshot};

use crate::requests::deadline::Deadline;

pub(super) struct Watched {
    pub state: Arc<dyn Snapshot>,
    /// The deadline of the call, which holds the only strong reference.
    pub deadline: Weak<Deadline>,
}

impl Watched {
    fn note_progress(&self) -> Result<()> {
        let deadline = self.deadline.upgrade().ok_or_else(|| Error::Io {
            operation: "scan",
            message: "its request has ended".to_owned(),
        })?;
        deadline.note_progress();
        Ok(())
    }
}

impl Read for Watched {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        self.state.lookup(key)
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let pairs = self.state.scan(range, direction);
        Box::new(pairs.map(|pair| self.note_progress().and(pair)))
    }
}
