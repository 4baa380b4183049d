//! The statements that run on this node, and the latest slow ones.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::{Duration, Instant};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use sql::query::{ActivityRow, ActivityScope};
use sql::{Parsed, Statement};
use types::ids::{NodeId, WallTimeUs};
use types::limits::NAME_MAX_BYTES;
use types::{Error, Result, SqlState};

use super::BoundStatement;
use crate::access::locked_out;
use crate::call::Call;
use crate::limits::{
    ACTIVITY_ROWS_MAX, ACTIVITY_TEXT_MAX_BYTES, SLOW_STATEMENT_MS, SLOW_STATEMENTS_MAX,
};

/// PostgreSQL's text for a cancelled statement.
const CANCELLED: &str = "canceling statement due to user request";

/// Returns the process id of a call: that of its PostgreSQL connection. Over HTTP, it is derived
/// from the id of the open transaction, or of the request.
pub(super) fn pid_of(call: &Call, transaction: Option<&str>) -> i32 {
    if call.session.backend_pid != 0 {
        return call.session.backend_pid;
    }
    let transaction = transaction.and_then(|id| ulid::Ulid::from_string(id).ok());
    // The last bytes of a ULID are random.
    let [.., a, b, c, d] = transaction.map_or(call.request, |id| id.to_bytes());
    (i32::from_be_bytes([a, b, c, d]) & i32::MAX).max(1)
}

/// Returns a duration in milliseconds.
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The statements of this node. Clones are cheap.
#[derive(Clone)]
pub(super) struct Activity(Arc<Lists>);

struct Lists {
    node_id: NodeId,
    next: AtomicU64,
    /// The requests in the order of their arrival.
    running: Mutex<BTreeMap<u64, Arc<Listed>>>,
    slow: Mutex<VecDeque<ActivityRow>>,
}

struct Listed {
    pid: i32,
    user: String,
    ip: Option<String>,
    request: Arc<BoundStatement>,
    statements: Parsed,
    in_transaction: bool,
    began: Instant,
    started_at: WallTimeUs,
    /// The error that ends the request, once it is cancelled.
    cancellation: OnceLock<Box<Error>>,
    waker: AtomicWaker,
}

/// Cancels a request, if it is still running. The default cancels nothing.
#[derive(Default)]
pub(super) struct Canceller(Weak<Listed>);

impl Canceller {
    /// Lets the request fail with this error.
    pub fn cancel(&self, error: Error) {
        if let Some(listed) = self.0.upgrade() {
            listed.cancel(error);
        }
    }
}

/// Lists a request until it is dropped.
pub(super) struct Running {
    lists: Arc<Lists>,
    number: u64,
    listed: Arc<Listed>,
    /// True if the current statement may have been proposed.
    is_committing: AtomicBool,
}

impl Activity {
    pub fn new(node_id: NodeId) -> Activity {
        Activity(Arc::new(Lists {
            node_id,
            next: AtomicU64::new(0),
            running: Mutex::default(),
            slow: Mutex::default(),
        }))
    }

    /// Lists a request that begins at the time `now`.
    pub fn begin(
        &self,
        call: &Call,
        request: &Arc<BoundStatement>,
        statements: &Parsed,
        now: WallTimeUs,
    ) -> Result<Running> {
        let (caller, transaction) = (call.caller()?, call.session.transaction.as_deref());
        let listed = Arc::new(Listed {
            pid: pid_of(call, transaction),
            user: caller.user.clone(),
            ip: caller.ip.clone(),
            request: Arc::clone(request),
            statements: Arc::clone(statements),
            in_transaction: transaction.is_some(),
            began: Instant::now(),
            started_at: now,
            cancellation: OnceLock::new(),
            waker: AtomicWaker::new(),
        });
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        self.0.running.lock().insert(number, Arc::clone(&listed));
        Ok(Running {
            lists: Arc::clone(&self.0),
            number,
            listed,
            is_committing: AtomicBool::new(false),
        })
    }

    /// Returns the running statements, and then the slow ones that have finished.
    pub fn rows(&self, scope: &ActivityScope) -> Vec<ActivityRow> {
        let running: Vec<Arc<Listed>> = {
            let all = self.0.running.lock();
            let visible = all.values().filter(|listed| scope.includes(&listed.user));
            visible.take(ACTIVITY_ROWS_MAX).cloned().collect()
        };
        let mut rows: Vec<_> = running.iter().map(|of| of.row(self.0.node_id)).collect();
        let slow = self.0.slow.lock();
        rows.extend(slow.iter().filter(|row| scope.includes(&row.user)).cloned());
        rows
    }

    /// Cancels the requests with this process id. Returns false if there is none.
    pub fn cancel(&self, pid: i32, scope: &ActivityScope) -> bool {
        let mut is_found = false;
        for listed in self.0.running.lock().values() {
            if listed.pid == pid && scope.includes(&listed.user) {
                listed.cancel(SqlState::Cancelled.failed(CANCELLED));
                is_found = true;
            }
        }
        is_found
    }

    /// Cancels the requests of the users who are locked out.
    pub fn end_locked_out(&self, is_locked_out: impl Fn(&str) -> bool) {
        for listed in self.0.running.lock().values() {
            if is_locked_out(&listed.user) {
                listed.cancel(locked_out());
            }
        }
    }
}

impl Listed {
    fn cancel(&self, error: Error) {
        self.cancellation.get_or_init(|| Box::new(error));
        self.waker.wake();
    }

    fn row(&self, node_id: NodeId) -> ActivityRow {
        ActivityRow {
            pid: Some(self.pid),
            node_id,
            user: self.user.clone(),
            acts_as: self.acts_as(),
            ip: self.ip.clone(),
            state: "active".into(),
            query: self.text(),
            started_at: self.started_at,
            duration_ms: millis(self.began.elapsed()),
            in_transaction: self.in_transaction,
        }
    }

    /// Returns the users of those EXECUTE AS USER that [`Listed::text`] can show.
    fn acts_as(&self) -> Vec<String> {
        let all = self.statements.iter().enumerate();
        let users = all.filter_map(|(at, statement)| match statement {
            Statement::ExecuteAs(execute) => execute.user(self.request.params_of(at)).ok(),
            _ => None,
        });
        let shown = users.take(ACTIVITY_TEXT_MAX_BYTES / "EXECUTE AS USER".len());
        shown.filter(|user| user.len() <= NAME_MAX_BYTES).collect()
    }

    /// Returns the beginning of the text. For a request that may contain a password, it returns
    /// only the kinds of the statements.
    fn text(&self) -> String {
        let parts = &self.request.parts;
        let texts: Vec<&str> = match self.statements.iter().any(Statement::holds_password) {
            true => self.statements.iter().map(Statement::kind).collect(),
            false if parts.is_empty() => vec![&self.request.text],
            false => parts.iter().map(|part| part.text.as_str()).collect(),
        };
        let mut shown = String::new();
        for (at, text) in texts.into_iter().enumerate() {
            shown.push_str(if at == 0 { "" } else { "; " });
            let room = ACTIVITY_TEXT_MAX_BYTES.saturating_sub(shown.len());
            shown.push_str(&text[..text.floor_char_boundary(room)]);
            if text.len() > room {
                shown.push('…');
                break;
            }
        }
        shown
    }
}

impl Running {
    /// Returns the text that `system.activity` shows.
    pub fn text(&self) -> String {
        self.listed.text()
    }

    /// Returns the users whose PURGE hides that text, besides the caller.
    pub fn acts_as(&self) -> Vec<String> {
        self.listed.acts_as()
    }

    /// Returns a value with which another task can cancel the request.
    pub fn canceller(&self) -> Canceller {
        Canceller(Arc::downgrade(&self.listed))
    }

    /// Notes that the current statement is about to be proposed. It cannot be cancelled any more,
    /// because its client could not tell whether it was committed.
    pub fn begin_commit(&self) {
        self.is_committing.store(true, Ordering::Relaxed);
    }

    /// Waits until the request is cancelled, and returns its error. Call this for each statement,
    /// in the task that runs the statement.
    pub fn cancelled(&self) -> impl Future<Output = Error> {
        self.is_committing.store(false, Ordering::Relaxed);
        poll_fn(|context| {
            self.listed.waker.register(context.waker());
            match self.listed.cancellation.get() {
                Some(error) if !self.is_committing.load(Ordering::Relaxed) => {
                    Poll::Ready(Error::clone(error))
                }
                _ => Poll::Pending,
            }
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.lists.running.lock().remove(&self.number);
        // A long poll is not slow.
        if millis(self.listed.began.elapsed()) < SLOW_STATEMENT_MS
            || self.listed.statements.iter().any(Statement::polls)
        {
            return;
        }
        let row = ActivityRow {
            pid: None,
            state: "finished".into(),
            ..self.listed.row(self.lists.node_id)
        };
        let mut slow = self.lists.slow.lock();
        slow.truncate(SLOW_STATEMENTS_MAX - 1);
        slow.push_front(row);
    }
}
