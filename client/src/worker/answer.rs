//! The text of one streamed answer, its rows, and how far a node has accepted them.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use api::Param;
use api::append::AppendWrite;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::failure::Failure;
use super::lease::{Failures, Lease, PAUSE};
use super::write::qualified;

/// Time in which tokens gather for the next request.
pub const GATHER: Duration = Duration::from_millis(40);
/// Far below the limit of a row.
const ROW_MAX_BYTES: usize = 256 * 1024;
/// Largest number of writes, of rows and of bytes in a request. One larger row is sent alone.
const REQUEST_MAX_WRITES: usize = 500;
const REQUEST_MAX_ROWS: usize = 2_000;
const REQUEST_MAX_BYTES: usize = 1024 * 1024;
/// Upper bound of the JSON around the names in a write, and around the texts in a row.
const WRITE_FRAME_BYTES: usize = 200;
const ROW_FRAME_BYTES: usize = 20;
/// Shortest time between two repetitions of an answer. Behind a load balancer, every response can
/// come from another node.
const RESEND_PAUSE: Duration = Duration::from_secs(1);
const COLUMNS: [&str; 4] = ["question", "attempt", "n", "text"];

/// The size of a request that is being filled.
#[derive(Debug, Default)]
pub struct Size {
    writes: usize,
    rows: usize,
    bytes: usize,
    /// True if a row did not fit.
    pub is_full: bool,
}

impl Size {
    /// Counts a row if it fits. `is_first` says that it begins a write.
    fn add(&mut self, bytes: usize, is_first: bool) -> bool {
        let writes = self.writes + usize::from(is_first);
        self.is_full |= writes > REQUEST_MAX_WRITES
            || self.rows == REQUEST_MAX_ROWS
            || (self.rows > 0 && self.bytes + bytes > REQUEST_MAX_BYTES);
        if !self.is_full {
            (self.writes, self.rows, self.bytes) = (writes, self.rows + 1, self.bytes + bytes);
        }
        !self.is_full
    }
}

/// A row never changes, because nodes drop a repeated key.
#[derive(Debug)]
struct Row {
    n: u32,
    text: Range<usize>,
}

#[derive(Debug, Default)]
struct State {
    text: String,
    rows: Vec<Row>,
    /// Number of rows, from the first, that need not be sent.
    accepted: usize,
    /// True if the accepted rows may be lost.
    is_stale: bool,
    /// True from the start of a repetition until all rows are accepted.
    is_resending: bool,
    resend_at: Option<Instant>,
    retry_at: Option<Instant>,
    failures: Failures,
    failure: Option<Failure>,
    /// True if a task of its own writes the answer with SQL.
    uses_sql: bool,
    /// True if the writer is dropped.
    is_closed: bool,
    /// True if the writer has returned the text.
    is_finished: bool,
    /// True if the text belongs to a failure, so that the next answer replaces it.
    is_void: bool,
}

impl State {
    /// Returns the number of bytes of the text that are in rows.
    fn cut_bytes(&self) -> usize {
        self.rows.last().map_or(0, |row| row.text.end)
    }

    fn is_written(&self) -> bool {
        self.accepted == self.rows.len() && self.cut_bytes() == self.text.len()
    }

    fn needs_sender(&self) -> bool {
        self.failure.is_none() && !self.uses_sql && (self.is_stale || !self.is_written())
    }

    /// Returns the number and the text of the row at this position. After the last row, it makes
    /// one of the new text, if there is any.
    fn row(&mut self, position: usize, numbers: &AtomicU32) -> Option<(u32, &str)> {
        let start = self.cut_bytes();
        if position == self.rows.len() && start < self.text.len() {
            self.rows.push(Row {
                n: numbers.fetch_add(1, Ordering::Relaxed),
                text: start..self.text.floor_char_boundary(start + ROW_MAX_BYTES),
            });
        }
        let row = self.rows.get(position)?;
        Some((row.n, &self.text[row.text.clone()]))
    }

    fn resend_if_due(&mut self, now: Instant) {
        if self.is_stale && !self.is_resending && self.resend_at.is_none_or(|at| at <= now) {
            (self.accepted, self.is_stale, self.is_resending) = (0, false, true);
        }
    }

    fn doubt(&mut self, now: Instant) {
        self.is_stale |= self.accepted > 0 && !self.uses_sql;
        self.resend_if_due(now);
    }

    fn accept(&mut self, rows: Range<usize>, now: Instant) {
        self.failures = Failures::default();
        // A repetition may have begun since the rows were sent.
        if self.accepted == rows.start {
            self.accepted = rows.end;
        }
        if self.is_resending && self.accepted == self.rows.len() {
            (self.is_resending, self.resend_at) = (false, Some(now + RESEND_PAUSE));
        }
    }
}

/// One call of [`crate::Job::stream`].
#[derive(Debug)]
pub struct Answer {
    pub lease: Arc<Lease>,
    table: String,
    question: Value,
    /// The next `n`. The answers of an attempt share it if they have the same table and question.
    numbers: Arc<AtomicU32>,
    /// The value of the column `attempt`.
    attempt: String,
    /// The length of the text of earlier answers, with which this one begins a new attempt.
    repeated_bytes: usize,
    state: watch::Sender<State>,
}

impl Answer {
    pub fn new(lease: Arc<Lease>, table: &str, question: Value, numbers: Arc<AtomicU32>) -> Answer {
        Answer {
            attempt: lease.id.clone(),
            lease,
            table: table.to_owned(),
            question,
            numbers,
            repeated_bytes: 0,
            state: watch::Sender::new(State::default()),
        }
    }

    /// Puts the answer into a later attempt of its lease, after that many bytes of earlier answers.
    pub fn after(mut self, restarts: u32, repeated_bytes: usize) -> Answer {
        if restarts > 0 {
            // The number has a fixed width, because readers compare attempts as texts.
            self.attempt = format!("{}.{restarts:06}", self.lease.id);
        }
        self.repeated_bytes = repeated_bytes;
        self
    }

    /// Adds a token. Returns true if the sender must be woken.
    pub fn push(&self, token: &str) -> bool {
        let mut wakes = false;
        self.state.send_if_modified(|state| {
            let is_first = state.cut_bytes() == state.text.len();
            state.text.push_str(token);
            wakes = is_first && !state.uses_sql;
            is_first && state.uses_sql
        });
        wakes
    }

    /// Discards the text that is in no row yet. An unfinished answer becomes void.
    pub fn close(&self) {
        if !self.state.borrow().is_finished {
            self.void();
        }
        self.change(|state| {
            state.text.truncate(state.cut_bytes());
            state.is_closed = true;
        });
    }

    /// Notes that the text so far, if there is any, belongs to a failure.
    pub fn void(&self) {
        self.change(|state| state.is_void |= !state.text.is_empty());
    }

    pub fn is_open(&self) -> bool {
        let state = self.state.borrow();
        !(state.is_finished || state.is_closed || state.is_void)
    }

    pub fn is_void(&self) -> bool {
        self.state.borrow().is_void
    }

    /// Returns the text of the writer's own tokens.
    pub fn text(&self) -> String {
        let state = self.state.borrow();
        let own = state.text.get(self.repeated_bytes..);
        own.unwrap_or_default().to_owned()
    }

    /// Waits until all rows are accepted, and returns the whole text.
    pub async fn written(&self) -> Result<String, Failure> {
        self.until(|state| state.failure.is_some() || state.is_written())
            .await;
        if let Some(failure) = &self.state.borrow().failure {
            return Err(failure.clone());
        }
        self.change(|state| state.is_finished = true);
        Ok(self.text())
    }

    /// Returns true if the sender has rows of this answer to send, now or later.
    pub fn needs_sender(&self) -> bool {
        self.state.borrow().needs_sender()
    }

    /// Returns a write of the due rows that fit into a request, and their positions.
    pub fn take(&self, size: &mut Size, now: Instant) -> Option<(AppendWrite, Range<usize>)> {
        let is_due = |state: &State| state.retry_at.is_none_or(|at| at <= now);
        if !self.needs_sender() || !is_due(&self.state.borrow()) {
            return None;
        }
        let mut write = AppendWrite::default();
        (write.table, write.columns) = (self.table.clone(), COLUMNS.map(String::from).into());
        let (fence, user) = (self.lease.fence(), self.lease.message.user.clone());
        let names = [&write.table, &fence.topic_id, &fence.group_id];
        let names = names.into_iter().chain([&fence.lease_id]).chain(&user);
        // An escape in JSON has at most 6 bytes.
        let mut head = WRITE_FRAME_BYTES + 6 * names.map(String::len).sum::<usize>();
        (write.fence, write.user) = (Some(fence), user);
        let question = Param::from(self.question.clone());
        let attempt = Param::from(Value::from(self.attempt.as_str()));
        let frame = ROW_FRAME_BYTES + question.json().len() + attempt.json().len();
        let mut rows = 0..0;
        self.state.send_if_modified(|state| {
            state.resend_if_due(now);
            rows = state.accepted..state.accepted;
            while let Some((n, text)) = state.row(rows.end, &self.numbers) {
                let [n, text] = [Value::from(n), Value::from(text)].map(Param::from);
                let bytes = std::mem::take(&mut head) + frame + text.json().len();
                if !size.add(bytes, rows.is_empty()) {
                    break;
                }
                let row = vec![question.clone(), attempt.clone(), n, text];
                write.rows.push(row);
                rows.end += 1;
            }
            false
        });
        (!rows.is_empty()).then_some((write, rows))
    }

    /// Notes that a node has accepted the rows at these positions.
    pub fn accept(&self, rows: Range<usize>) {
        self.change(|state| state.accept(rows, Instant::now()));
    }

    /// Notes that the accepted rows may be lost, so that they are sent again.
    pub fn doubt(&self) {
        self.change(|state| state.doubt(Instant::now()));
    }

    /// Notes that a write has failed. If the cause may pass, the write is repeated like any other
    /// request of the job.
    pub fn fail(&self, failure: &Failure, may_pass: bool) {
        self.change(|state| {
            if may_pass && !self.lease.gives_up(&mut state.failures) {
                state.retry_at = Some(Instant::now() + PAUSE);
                return;
            }
            // A writer that has outlived its handler may never be finished.
            if !self.lease.may_wait.load(Ordering::Relaxed) {
                tracing::warn!(lease = self.lease.id, ?failure, "tokens were not written");
            }
            state.failure = Some(failure.clone());
        });
    }

    /// Writes the rest of the answer with a commit for each row, until its writer is dropped.
    pub fn continue_with_sql(self: Arc<Self>) {
        self.change(|state| (state.uses_sql, state.is_stale) = (true, false));
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = self.until(|state| state.is_closed) => {}
                failure = self.insert_rows() => self.fail(&failure, false),
            }
        });
    }

    /// Keeps one write in flight. Returns only if one fails.
    async fn insert_rows(&self) -> Failure {
        let (lease, table) = (&self.lease, qualified(&self.table));
        let sql = format!(
            "INSERT INTO {table} (question, attempt, n, text) VALUES ($1, $2, $3, $4) \
             ON CONFLICT DO NOTHING"
        );
        let mut next_write_at = Instant::now();
        loop {
            self.until(|state| !state.is_written()).await;
            sleep_until(next_write_at).await;
            next_write_at = Instant::now() + GATHER;
            let mut row = None;
            self.change(|state| {
                let next = state.row(state.accepted, &self.numbers);
                row = next.map(|(_, text)| Value::from(text));
            });
            let Some(text) = row else { continue };
            let n = lease.token_rows.fetch_add(1, Ordering::Relaxed).into();
            let params = vec![self.question.clone(), self.attempt.as_str().into(), n, text];
            match lease.write(lease.as_user(&sql, params)).await {
                Ok(()) => self.change(|state| state.accepted += 1),
                Err(error) => return error.into(),
            }
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_modify(change);
    }

    async fn until(&self, holds: impl FnMut(&State) -> bool) {
        let mut state = self.state.subscribe();
        // This cannot fail, because the sender is in `self`.
        drop(state.wait_for(holds).await);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_keeps_every_limit() {
        let fitting = |bytes: usize, is_first: bool| {
            let mut size = Size::default();
            (0..10_000).filter(|_| size.add(bytes, is_first)).count()
        };
        assert_eq!(fitting(1, true), REQUEST_MAX_WRITES);
        assert_eq!(fitting(1, false), REQUEST_MAX_ROWS);
        assert_eq!(fitting(REQUEST_MAX_BYTES / 3, false), 3);
        assert_eq!(fitting(REQUEST_MAX_BYTES + 1, true), 1);
    }

    #[test]
    fn an_answer_ends_although_every_response_has_another_epoch() {
        let (mut state, numbers, now) = (State::default(), AtomicU32::new(0), Instant::now());
        for (position, token) in ["a", "b", "c"].into_iter().enumerate() {
            state.text.push_str(token);
            assert_eq!(state.row(position, &numbers).unwrap().1, token);
        }
        let mut sent = Vec::new();
        while !state.is_written() && sent.len() < 10 {
            let position = state.accepted;
            sent.push(state.row(position, &numbers).unwrap().0);
            state.doubt(now);
            state.accept(position..position + 1, now);
        }
        assert_eq!(sent, [0, 1, 0, 1, 2]);
        state.resend_if_due(now);
        assert!(state.is_written() && state.needs_sender());
        state.resend_if_due(now + RESEND_PAUSE);
        assert_eq!(state.accepted, 0);
    }
}
