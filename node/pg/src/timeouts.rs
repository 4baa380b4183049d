//! The settings `statement_timeout` and `lock_timeout`. The first one shortens the deadlines of the
//! session's calls. The leader applies the second one, because it has the locks.

use sql::settings::{LOCK_TIMEOUT, STATEMENT_TIMEOUT, shown_timeout};
use types::limits::DEADLINE_MAX_MS;
use types::{Error, ErrorCode};

/// The names of the settings.
pub const TIMEOUTS: [&str; 2] = [LOCK_TIMEOUT, STATEMENT_TIMEOUT];

/// The timeouts of a session, in milliseconds. 0 means none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timeouts {
    lock_ms: u32,
    statement_ms: u32,
}

impl Timeouts {
    /// Returns the value of one of [`TIMEOUTS`].
    pub fn get(self, name: &str) -> u32 {
        match name {
            LOCK_TIMEOUT => self.lock_ms,
            _ => self.statement_ms,
        }
    }

    /// Changes the value of one of [`TIMEOUTS`].
    pub fn set(&mut self, name: &str, ms: u32) {
        match name {
            LOCK_TIMEOUT => self.lock_ms = ms,
            _ => self.statement_ms = ms,
        }
    }

    /// Returns the names and values of the timeouts that are not 0.
    pub fn changed(self) -> impl Iterator<Item = (String, String)> {
        let names = TIMEOUTS.into_iter().filter(move |name| self.get(name) > 0);
        names.map(move |name| (name.to_owned(), shown_timeout(self.get(name))))
    }

    /// Returns the shorter of `statement_timeout` and the server's limit, which is `allowed_ms`.
    pub fn deadline(self, allowed_ms: u64) -> Deadline {
        let timeout_ms = u64::from(self.statement_ms);
        let is_timeout = (1..=allowed_ms).contains(&timeout_ms);
        Deadline {
            ms: if is_timeout { timeout_ms } else { allowed_ms },
            is_timeout,
            extension_ms: match timeout_ms {
                // Statements with the usual deadline start no background job.
                _ if allowed_ms < DEADLINE_MAX_MS => 0,
                0 => u64::MAX,
                _ => timeout_ms.saturating_sub(allowed_ms),
            },
        }
    }
}

/// The time that a statement may take.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    /// The time in milliseconds.
    pub ms: u64,
    /// The milliseconds that the progress of a background job can add.
    pub extension_ms: u64,
    /// True if it is the `statement_timeout`, and false if it is the server's limit.
    is_timeout: bool,
}

impl Deadline {
    /// Returns PostgreSQL's error if the statement has failed because of `statement_timeout`.
    /// `may_commit` is true for a write that commits on its own. If the outcome of such a write is
    /// unknown, its error stays as it is, because "canceling" promises that nothing has changed.
    pub fn explain(self, error: Error, may_commit: bool) -> Error {
        let is_unknown = may_commit && error.maybe_applied;
        match self.is_timeout && error.code == ErrorCode::DeadlineExceeded && !is_unknown {
            true => Error::new(error.code, "canceling statement due to statement timeout"),
            false => error,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deadline(statement_ms: u32) -> Deadline {
        let mut timeouts = Timeouts::default();
        timeouts.set(STATEMENT_TIMEOUT, statement_ms);
        timeouts.deadline(1_000)
    }

    #[test]
    fn a_timeout_never_lengthens_the_deadline() {
        assert_eq!([0, 5, 2_000].map(|ms| deadline(ms).ms), [1_000, 5, 1_000]);
    }

    #[test]
    fn progress_extends_a_long_statement_up_to_its_timeout() {
        let extension = |statement_ms| {
            let mut timeouts = Timeouts::default();
            timeouts.set(STATEMENT_TIMEOUT, statement_ms);
            timeouts.deadline(DEADLINE_MAX_MS).extension_ms
        };
        assert_eq!([0, 5, 600_007].map(extension), [u64::MAX, 0, 7]);
    }

    #[test]
    fn an_unknown_outcome_stays_unknown() {
        let late = Error::new(ErrorCode::DeadlineExceeded, "the write timed out");
        let unknown = late.clone().maybe_applied();
        assert_eq!(deadline(5).explain(unknown.clone(), true), unknown);
        assert_eq!(deadline(0).explain(late.clone(), true), late);
        for (error, may_commit) in [(late, true), (unknown, false)] {
            let error = deadline(5).explain(error, may_commit);
            assert!(error.message.ends_with("statement timeout") && !error.maybe_applied);
        }
    }
}
