//! The statements that run on this node, and the latest slow ones.
//!
//! A request stays listed until it has ended and its threads are free.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::task::Poll;
use std::time::{Duration, Instant, UNIX_EPOCH};

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use raft::RequestId;
use smol_str::SmolStr;
use sql::Statement;
use sql::query::{ActivityRow, ActivityScope};
use tokio::task::futures::TaskLocalFuture;
use types::ids::{NodeId, WallTimeUs};
use types::limits::NAME_MAX_BYTES;
use types::{Error, Result};

use super::BoundStatement;
use super::trees::Trees;
use crate::auth::access::locked_out;
use crate::jobs::cancels::cancelled_by_user;
use crate::limits::{
    ACTIVITY_ROWS_MAX, ACTIVITY_TEXT_MAX_BYTES, SLOW_STATEMENT_MS, SLOW_STATEMENTS_MAX,
};
use crate::requests::call::{Call, new_request};
use crate::requests::handler::Calls;
use crate::sql::counted::RequestCounts;

/// Returns the process id of a call: that of its PostgreSQL connection. Over HTTP, it is derived
/// from the id of the open transaction, or of the request.
pub(super) fn pid_of(call: &Call, transaction: Option<&str>) -> i32 {
    if call.session.backend_pid != 0 {
        return call.session.backend_pid;
    }
    let transaction = transaction.and_then(|id| ulid::Ulid::from_string(id).ok());
    pid_from(transaction.map_or(call.request, |id| id.to_bytes()))
}

/// Returns the process id for a ULID, whose last bytes are random.
fn pid_from([.., a, b, c, d]: [u8; 16]) -> i32 {
    (i32::from_be_bytes([a, b, c, d]) & i32::MAX).max(1)
}

/// Returns a unique id for a new HTTP request, which then has this positive process id.
pub fn new_request_with_pid(pid: i32) -> RequestId {
    let mut request = new_request();
    request[12..].copy_from_slice(&pid.to_be_bytes());
    request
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
    user: SmolStr,
    ip: Option<IpAddr>,
    request: Arc<BoundStatement>,
    statements: Trees,
    in_transaction: bool,
    began: Instant,
    started_at: WallTimeUs,
    counts: Arc<RequestCounts>,
    /// The error that ends the request, once it is cancelled.
    cancellation: OnceLock<Box<Error>>,
    /// Set if a user has cancelled the request. Through it the request ends its background job,
    /// even if another node leads by then.
    cancel_calls: OnceLock<Arc<dyn Calls>>,
    waker: AtomicWaker,
    /// True if only a thread is left, which was told to stop.
    has_ended: AtomicBool,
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
pub(super) struct Entry {
    lists: Arc<Lists>,
    number: u64,
    listed: Arc<Listed>,
}

tokio::task_local! {
    /// The request that this task runs, see [`Running::with_threads`].
    static REQUEST: Arc<Entry>;
}

/// Keeps the work of a thread listed. The thread and the task that waits for it each have a clone.
#[derive(Clone)]
pub(super) struct Listing(Arc<OnceLock<Arc<Entry>>>);

impl Listing {
    /// Returns the listing of the request that this task runs. It is empty for other work.
    pub fn of_task() -> Listing {
        let entry = REQUEST.try_with(|entry| OnceLock::from(Arc::clone(entry)));
        Listing(Arc::new(entry.unwrap_or_default()))
    }
}

/// A request that has not ended.
pub(super) struct Running {
    entry: Arc<Entry>,
    /// Number of the current statement's proposals that may take effect.
    commits: AtomicU32,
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
        statements: &Trees,
        now: WallTimeUs,
    ) -> Result<Running> {
        let (caller, transaction) = (call.caller()?, call.session.transaction.as_deref());
        let entry = self.list(Listed {
            pid: pid_of(call, transaction),
            user: caller.user.clone(),
            ip: caller.ip,
            request: Arc::clone(request),
            statements: statements.clone(),
            in_transaction: transaction.is_some(),
            began: Instant::now(),
            started_at: now,
            counts: Arc::default(),
            cancellation: OnceLock::new(),
            cancel_calls: OnceLock::new(),
            waker: AtomicWaker::new(),
            has_ended: AtomicBool::new(false),
        });
        Ok(Running {
            entry,
            commits: AtomicU32::new(0),
        })
    }

    /// Lists work that nobody waits for any more under this text, unless its thread is free or it
    /// belongs to a listed request.
    pub fn abandon(&self, listing: &Listing, user: &str, text: &str, began: Instant) {
        if Arc::strong_count(&listing.0) == 1 {
            return;
        }
        listing.0.get_or_init(|| {
            let now = UNIX_EPOCH.elapsed().unwrap_or_default();
            let started_at = now.saturating_sub(began.elapsed()).as_micros();
            self.list(Listed {
                pid: pid_from(new_request()),
                user: user.into(),
                ip: None,
                request: Arc::new(BoundStatement::of_text(text.to_owned())),
                statements: Trees::default(),
                in_transaction: false,
                began,
                started_at: started_at.try_into().unwrap_or(WallTimeUs::MAX),
                counts: Arc::default(),
                cancellation: OnceLock::new(),
                cancel_calls: OnceLock::new(),
                waker: AtomicWaker::new(),
                has_ended: AtomicBool::new(true),
            })
        });
    }

    fn list(&self, listed: Listed) -> Arc<Entry> {
        let listed = Arc::new(listed);
        let number = self.0.next.fetch_add(1, Ordering::Relaxed);
        self.0.running.lock().insert(number, Arc::clone(&listed));
        Arc::new(Entry {
            lists: Arc::clone(&self.0),
            number,
            listed,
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
    pub fn cancel(&self, pid: i32, scope: &ActivityScope, calls: &dyn Calls) -> bool {
        let mut is_found = false;
        for listed in self.0.running.lock().values() {
            let has_ended = listed.has_ended.load(Ordering::Relaxed);
            if listed.pid == pid && !has_ended && scope.includes(&listed.user) {
                listed.cancel_calls.get_or_init(|| calls.detached());
                listed.cancel(cancelled_by_user());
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
            user: self.user.to_string(),
            acts_as: self.acts_as(),
            ip: self.ip.map(|ip| ip.to_string()),
            state: "active".into(),
            query: self.text(),
            started_at: self.started_at,
            duration_ms: millis(self.began.elapsed()),
            in_transaction: self.in_transaction,
            rows_returned: Some(self.counts.rows()),
            keys_read: Some(self.counts.keys()),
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
    /// Runs a part of the request. The threads that it starts keep the request listed.
    pub fn with_threads<F: Future>(&self, part: F) -> TaskLocalFuture<Arc<Entry>, F> {
        REQUEST.scope(Arc::clone(&self.entry), part)
    }

    /// Returns the counts that `system.activity` shows.
    pub fn counts(&self) -> &Arc<RequestCounts> {
        &self.entry.listed.counts
    }

    /// Returns the text that `system.activity` shows.
    pub fn text(&self) -> String {
        self.entry.listed.text()
    }

    /// Returns the users whose PURGE hides that text, besides the caller.
    pub fn acts_as(&self) -> Vec<String> {
        self.entry.listed.acts_as()
    }

    /// Returns a value with which another task can cancel the request.
    pub fn canceller(&self) -> Canceller {
        Canceller(Arc::downgrade(&self.entry.listed))
    }

    /// Notes that the current statement is about to be proposed. A cancel does not interrupt it any
    /// more, because its client could not tell whether it was committed.
    pub fn begin_commit(&self) {
        self.commits.fetch_add(1, Ordering::Relaxed);
    }

    /// Undoes [`Running::begin_commit`], because the proposal has had no effect.
    pub fn abandon_commit(&self) {
        self.commits.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the error of a cancel that may interrupt the current statement.
    pub fn check(&self) -> Result<()> {
        match self.entry.listed.cancellation.get() {
            Some(error) if self.commits.load(Ordering::Relaxed) == 0 => Err(Error::clone(error)),
            _ => Ok(()),
        }
    }

    /// Waits until [`Running::check`] fails, and returns its error. Call this for each statement,
    /// in the task that runs the statement.
    pub fn cancelled(&self) -> impl Future<Output = Error> {
        self.commits.store(0, Ordering::Relaxed);
        self.interrupted()
    }

    /// Same as [`Running::cancelled`], for a part of the current statement.
    pub fn interrupted(&self) -> impl Future<Output = Error> {
        self.until(|| self.check().err())
    }

    /// Waits until a user cancels the request, even after [`Running::begin_commit`]. Returns the
    /// way to the leader. Call this in the task that runs the statement.
    pub fn cancelled_by_user(&self) -> impl Future<Output = Arc<dyn Calls>> {
        self.until(|| self.entry.listed.cancel_calls.get().cloned())
    }

    /// Waits until `found` returns a value, which only a cancel can cause.
    fn until<T>(&self, found: impl Fn() -> Option<T>) -> impl Future<Output = T> {
        poll_fn(move |context| {
            self.entry.listed.waker.register(context.waker());
            found().map_or(Poll::Pending, Poll::Ready)
        })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.entry.listed.has_ended.store(true, Ordering::Relaxed);
    }
}

impl Drop for Entry {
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
        // The log gets no text, because PURGE cannot erase it there.
        tracing::info!(
            statement = self.listed.statements.first().map(Statement::kind),
            duration_ms = row.duration_ms,
            rows_returned = row.rows_returned,
            keys_read = row.keys_read,
            "a request was slow; system.activity has its text"
        );
        let mut slow = self.lists.slow.lock();
        slow.truncate(SLOW_STATEMENTS_MAX - 1);
        slow.push_front(row);
    }
}
