//! Counters that requests update. They are atomics, so requests never wait for each other or for a
//! reader.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use types::ErrorCode;
use types::histogram::{DURATIONS_NS, Distribution, Histogram};

use crate::requests::operation::Operation;

/// Number of names with counters of their own. Further names share the counters of [`OTHER`].
const NAMES_MAX: usize = 64;
/// Name for everything without counters of its own.
const OTHER: &str = "other";
/// HTTP statuses with counters of their own.
const STATUSES: [u16; 13] = [
    200, 400, 401, 403, 404, 405, 409, 413, 416, 429, 500, 503, 504,
];
/// Kind of a statement that could not be parsed.
const UNREADABLE: &str = "UNREADABLE";

/// The counters of this process.
#[derive(Default)]
pub struct Metrics {
    requests: ByName<ByStatus>,
    statements: ByName<Statements>,
    delivered: AtomicU64,
    keys_read: AtomicU64,
    task_failures: ByName<AtomicU64>,
}

/// Durations of one operation's requests, by HTTP status.
#[derive(Default)]
struct ByStatus([OnceLock<Histogram>; STATUSES.len() + 1]);

/// Counters of one kind of statement.
struct Statements {
    done: AtomicU64,
    /// Failures, indexed by the position of the code in [`ErrorCode::ALL`].
    failed: [AtomicU64; ErrorCode::ALL.len()],
}

impl Default for Statements {
    fn default() -> Statements {
        Statements {
            done: AtomicU64::new(0),
            failed: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }
}

impl Metrics {
    /// Counts a request after its response.
    pub fn request(&self, operation: &Operation, status: u16, took: Duration) {
        let by_status = self.requests.get(operation.name);
        let place = STATUSES.iter().position(|known| *known == status);
        let histogram = &by_status.0[place.unwrap_or(STATUSES.len())];
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        histogram
            .get_or_init(|| Histogram::new(DURATIONS_NS))
            .observe(nanos);
    }

    /// Counts a statement that succeeded on this node.
    pub fn statement_done(&self, kind: &'static str) {
        let done = &self.statements.get(kind).done;
        done.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a statement that failed on this node. `kind` is none for text that could not be
    /// parsed.
    pub fn statement_failed(&self, kind: Option<&'static str>, code: ErrorCode) {
        let failed = &self.statements.get(kind.unwrap_or(UNREADABLE)).failed;
        let place = ErrorCode::ALL.iter().position(|known| *known == code);
        if let Some(place) = place {
            failed[place].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts messages sent to a client.
    pub fn delivered(&self, messages: usize) {
        self.delivered.fetch_add(messages as u64, Ordering::Relaxed);
    }

    /// Counts keys that a statement or a subscription has read.
    pub fn keys_read(&self, keys: u64) {
        self.keys_read.fetch_add(keys, Ordering::Relaxed);
    }

    /// Counts failures of a background loop. A count of 0 only adds its name.
    pub fn task_failed(&self, task: &'static str, count: u64) {
        let failures = self.task_failures.get(task);
        failures.fetch_add(count, Ordering::Relaxed);
    }

    /// Returns the name and the number of failures of each background loop.
    pub fn task_failures(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = self.task_failures.iter();
        all.map(|(task, count)| (task, count.load(Ordering::Relaxed)))
    }

    /// Returns the number of keys that statements and subscriptions have read.
    pub fn keys_read_total(&self) -> u64 {
        self.keys_read.load(Ordering::Relaxed)
    }

    /// Returns the operation, the status and the durations of all requests.
    pub fn requests(&self) -> impl Iterator<Item = (&'static str, String, Distribution)> {
        self.requests.iter().flat_map(|(operation, by_status)| {
            let places = by_status.0.iter().enumerate();
            places.filter_map(move |(place, histogram)| {
                let status = STATUSES.get(place).map(u16::to_string);
                let status = status.unwrap_or_else(|| OTHER.to_owned());
                Some((operation, status, histogram.get()?.read()))
            })
        })
    }

    /// Returns the kind and the number of successful statements.
    pub fn statements_done(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let all = self.statements.iter();
        all.map(|(kind, statements)| (kind, statements.done.load(Ordering::Relaxed)))
    }

    /// Returns the kind, the error code and the number of failed statements.
    pub fn statements_failed(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        self.statements.iter().flat_map(|(kind, statements)| {
            let codes = ErrorCode::ALL.iter().zip(&statements.failed);
            codes.filter_map(move |(code, count)| {
                let count = count.load(Ordering::Relaxed);
                (count > 0).then_some((kind, code.as_str(), count))
            })
        })
    }

    /// Returns the number of messages sent to clients.
    pub fn delivered_total(&self) -> u64 {
        self.delivered.load(Ordering::Relaxed)
    }
}

/// A small map from names to values that is read without a lock.
struct ByName<T>(Box<[(OnceLock<&'static str>, T)]>);

impl<T: Default> Default for ByName<T> {
    fn default() -> Self {
        let slots = (0..=NAMES_MAX).map(|_| (OnceLock::new(), T::default()));
        ByName(slots.collect())
    }
}

impl<T> ByName<T> {
    fn get(&self, name: &'static str) -> &T {
        let (others, named) = self
            .0
            .split_last()
            .expect("the table has at least one slot");
        for (taken_by, value) in named {
            // If two names claim a free slot at the same time, one gets it and the other tries the
            // next slot.
            if *taken_by.get_or_init(|| name) == name {
                return value;
            }
        }
        others.0.get_or_init(|| OTHER);
        &others.1
    }

    fn iter(&self) -> impl Iterator<Item = (&'static str, &T)> {
        self.0
            .iter()
            .filter_map(|(name, value)| Some((*name.get()?, value)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::handler::Handler;
    use crate::sql::Sql;
    use crate::topics::Ack;

    #[test]
    fn requests_are_counted_by_operation_and_status() {
        let metrics = Metrics::default();
        for (operation, status, ms) in [
            (Sql::OPERATION, 200, 3),
            (Sql::OPERATION, 200, 40_000),
            (Sql::OPERATION, 503, 1),
            (Ack::OPERATION, 200, 1),
            (Ack::OPERATION, 418, 1),
        ] {
            metrics.request(operation, status, Duration::from_millis(ms));
        }
        let seen: Vec<_> = metrics
            .requests()
            .map(|(operation, status, took)| (operation, status, took.count()))
            .collect();
        let expected = [
            ("sql", "200", 2),
            ("sql", "503", 1),
            ("ack", "200", 1),
            ("ack", "other", 1),
        ];
        let expected = expected.map(|(operation, status, count)| (operation, status.into(), count));
        assert_eq!(seen, expected);
    }

    #[test]
    fn statements_are_counted_by_kind_and_errors_by_code() {
        let metrics = Metrics::default();
        metrics.statement_done("INSERT");
        metrics.statement_done("INSERT");
        metrics.statement_failed(Some("INSERT"), ErrorCode::UniqueViolation);
        metrics.statement_failed(None, ErrorCode::InvalidSql);
        let done: Vec<_> = metrics.statements_done().collect();
        assert_eq!(done, [("INSERT", 2), (UNREADABLE, 0)]);
        let failed: Vec<_> = metrics.statements_failed().collect();
        let expected = [
            ("INSERT", "UNIQUE_VIOLATION", 1),
            (UNREADABLE, "INVALID_SQL", 1),
        ];
        assert_eq!(failed, expected);
    }

    #[test]
    fn names_beyond_the_limit_are_counted_together() {
        let names: ByName<AtomicU64> = ByName::default();
        for number in 0..NAMES_MAX + 2 {
            let name: &'static str = Box::leak(number.to_string().into_boxed_str());
            names.get(name).fetch_add(1, Ordering::Relaxed);
        }
        let last = names
            .iter()
            .last()
            .map(|(name, count)| (name, count.load(Ordering::Relaxed)));
        assert_eq!(last, Some((OTHER, 2)));
    }
}
