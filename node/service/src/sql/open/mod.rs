//! Transactions that stay open between requests.
//!
//! They live in the memory of the leader that began them, because only a leader plans writes, and
//! they end with its term. Statements see the state at the first of them, or a later one
//! ([`moves`]), together with the changes of their own transaction. Only privileges are always read
//! from the current state, so that a REVOKE takes effect at once.
//!
//! COMMIT proposes all changes as one envelope. Apply rejects it if another write has changed
//! something that the transaction changed or relied on, so the first committer wins. For a
//! SERIALIZABLE transaction, this includes everything that it has read.

mod begin;
mod copies;
pub(super) mod entered;
mod idle;
mod load;
mod moves;
mod references;
mod run;

use std::collections::HashMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft::TransferDelay;
use sql::statement::Isolation;
use sql::{CurrentGrants, Load, LoadedRows, Mark, Plan, SequenceSession};
use storage::{Batch, Savepoint, Snapshot};
use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard};
use tokio::task::{JoinHandle, block_in_place};
use types::command::Command;
use types::ids::{LogIndex, Term, WallTimeUs};
use types::limits::TRANSACTION_MAX_MS;
use types::{Error, ErrorCode, Result, SqlState};

use crate::limits::{
    SAVEPOINTS_MAX, TRANSACTION_IDLE_MAX_MS, TRANSACTION_MEMORY_MAX_BYTES, TRANSACTIONS_OPEN_MAX,
};

pub use self::begin::BeginTransaction;
use self::copies::OpenCopies;
pub use self::load::{BeginLoad, LoadRequest};
use crate::capacity::reserve::Roles;
use crate::capacity::share::{Share, Shares};
use crate::requests::call::{Call, Caller};
use crate::sql::activity::pid_of;
use crate::sql::locks::commits::UsedRow;
use crate::sql::locks::{LockMark, Locks, OwnedLocks, ended_by_dba};
use crate::sql::write::changes::TakesRounds;
use crate::sql::write::spills::Spills;
use crate::state::consensus::{Consensus, View, too_late};

/// Interval at which a request checks whether a cancelled statement still reads the state.
const CANCELLED_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// An open transaction.
pub struct OpenTransaction {
    /// The term in which the transaction was begun, and in which it has to be proposed.
    pub term: Term,
    /// Log index of the snapshot that the transaction's statements see.
    pub index: LogIndex,
    /// Wall time at BEGIN. `NOW()` returns it in all statements.
    pub now: WallTimeUs,
    /// Namespace that USE has selected.
    pub namespace: Option<String>,
    /// True after a failed or cancelled statement. Then only ROLLBACK and ROLLBACK TO SAVEPOINT are
    /// allowed.
    pub failed: bool,
    /// True if a statement has read or changed the state. The isolation level is fixed then.
    pub has_run: bool,
    /// True after [`OpenTransaction::take_snapshot`]. Until then, `state` may be outdated.
    pub has_snapshot: bool,
    /// The text of the last request, for `system.activity`.
    last_query: String,
    /// The users whom that request names in EXECUTE AS USER.
    last_acts_as: Vec<String>,
    /// The numbers that the transaction's statements took from sequences, for `currval` and
    /// `lastval`.
    pub sequences: Arc<SequenceSession>,
    /// The privileges on which the transaction's statements rely.
    pub grants: Arc<CurrentGrants>,
    /// The rows that the transaction has written ahead of its commit.
    loaded: Arc<LoadedRows>,
    /// The current load, if its next rows can be written ahead of the commit too.
    load: Option<Load>,
    /// All loads that the transaction has begun.
    loads: Vec<Load>,
    /// The locks on the rows that the transaction has selected with FOR UPDATE or changed, and its
    /// advisory locks.
    pub locks: OwnedLocks,
    /// The rows that its statements have locked or changed.
    used_rows: Vec<UsedRow>,
    /// The snapshot and the changes of the transaction.
    state: Arc<Batch>,
    changes: sql::Transaction,
    next_ordinal: u32,
    /// Encoded size of the `changes` in memory, in bytes.
    bytes: usize,
    spills: Spills,
    user: String,
    savepoints: Vec<NamedSavepoint>,
    copies: OpenCopies,
    /// Time at which the last request of the transaction ended.
    used: Instant,
    /// True until the first request, if the client was told when the transaction expires.
    is_unused: bool,
    _slot: Share<String>,
}

struct NamedSavepoint {
    name: String,
    /// The namespace that was selected when the savepoint was set.
    namespace: Option<String>,
    /// `None` if the state has been replaced since.
    state: Option<Savepoint>,
    changes: Mark,
    copies: usize,
    locks: LockMark,
    used_rows: usize,
}

impl OpenTransaction {
    /// Returns the state that the next statement sees.
    pub fn state(&self) -> Arc<dyn Snapshot> {
        Arc::clone(&self.state) as Arc<dyn Snapshot>
    }

    /// Takes the snapshot of the transaction, unless an earlier statement has done that. It
    /// includes every write that was acknowledged before this call.
    ///
    /// # Errors
    /// Those of [`Consensus::linearizable_view`]. A statement that gets one has failed, and so has
    /// its transaction: a later COMMIT must not commit the other statements without it.
    pub async fn take_snapshot(&mut self, consensus: &Consensus, deadline: Instant) -> Result<()> {
        if !self.has_snapshot {
            self.renew(consensus.linearizable_view(deadline).await?);
            self.has_snapshot = true;
        }
        Ok(())
    }

    /// Moves a transaction that has neither returned rows nor changed anything to a later state.
    pub fn renew(&mut self, view: View) {
        self.loaded = Arc::new(LoadedRows::new(view.state));
        let state = Arc::clone(&self.loaded) as Arc<dyn Snapshot>;
        self.grants = Arc::new(CurrentGrants::new(state));
        let base = Arc::clone(&self.grants) as Arc<dyn Snapshot>;
        self.changes.restart_on(base);
        self.replace_state();
        self.index = view.index;
    }

    /// Replaces `state` with that of `changes`, which must have no changes in memory.
    fn replace_state(&mut self) {
        self.state = Arc::new(Batch::new(self.changes.state()));
        for savepoint in &mut self.savepoints {
            savepoint.state = None;
        }
    }

    /// Puts the changes of the transaction on top of a later state, in which
    /// [`sql::Transaction::conditions_to_move`] must hold.
    fn move_to(&mut self, view: View) -> Result<()> {
        let state = exclusive(&mut self.state)?;
        // The later state contains the rows of all loads so far.
        self.loaded = Arc::new(LoadedRows::new(view.state));
        let loaded = Arc::clone(&self.loaded) as Arc<dyn Snapshot>;
        self.grants = Arc::new(self.grants.moved_to(loaded));
        self.changes
            .move_to(Arc::clone(&self.grants) as Arc<dyn Snapshot>);
        state.rebase(self.changes.state());
        self.index = view.index;
        Ok(())
    }

    /// Releases the locks since the last savepoint, after a statement has failed. Only a rollback
    /// can follow, so others need not wait for it.
    fn release_failed(&self) {
        let mark = self.savepoints.last().map(|savepoint| savepoint.locks);
        self.locks.release_after(mark.unwrap_or_default());
    }

    /// Changes the isolation level. After the first statement, a weaker level has no effect.
    ///
    /// # Errors
    /// INVALID_SQL for a stronger level if a statement has already run.
    pub fn set_isolation(&mut self, level: Isolation) -> Result<()> {
        if self.has_run || !self.savepoints.is_empty() {
            if level <= self.changes.isolation() {
                return Ok(());
            }
            let message = "SET TRANSACTION ISOLATION LEVEL must be called before any query";
            return Err(SqlState::ActiveTransaction.invalid(message));
        }
        let base = Arc::clone(&self.grants) as Arc<dyn Snapshot>;
        self.changes = sql::Transaction::recording(base, level);
        self.replace_state();
        Ok(())
    }

    /// Returns VALUE_TOO_LARGE if a SERIALIZABLE transaction has read too much to be committed.
    pub fn check_reads(&self) -> Result<()> {
        self.changes.check_reads()
    }

    /// Waits until no cancelled statement reads the state any more. They stop within milliseconds.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED at the deadline.
    pub async fn settle(&mut self, deadline: Instant) -> Result<()> {
        loop {
            // A statement that failed has left a reference to the state here.
            drop(self.sequences.finish());
            if Arc::get_mut(&mut self.state).is_some() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(too_late(
                    "timed out while an earlier statement of the transaction was being cancelled",
                ));
            }
            tokio::time::sleep(CANCELLED_CHECK_INTERVAL).await;
        }
    }

    /// Adds the changes of a statement.
    ///
    /// # Errors
    /// Those of [`sql::Transaction::push`] and [`sql::Transaction::spill`].
    pub fn add(&mut self, plan: Plan) -> sql::Result<()> {
        let state = exclusive(&mut self.state)?;
        sql::overlay(state, &plan, &mut self.next_ordinal)?;
        self.bytes += plan.encoded_len();
        self.changes.push(plan)?;
        if self.bytes > TRANSACTION_MEMORY_MAX_BYTES {
            self.frozen()?;
        }
        Ok(())
    }

    /// Returns the time without a statement after which the transaction is rolled back. One that
    /// has only read delays nobody, so its client can wait for a slow service.
    fn idle_max(&self) -> Duration {
        let has_only_read = self.changes.command_count() == 0 && !self.locks.has_any();
        Duration::from_millis(match has_only_read && !self.is_unused {
            true => TRANSACTION_MAX_MS,
            false => TRANSACTION_IDLE_MAX_MS,
        })
    }

    /// Creates a savepoint. As in PostgreSQL, an older savepoint of the same name is hidden, not
    /// replaced. A rollback to the savepoint selects `namespace`.
    pub fn set_savepoint(&mut self, name: &str, namespace: Option<String>) -> Result<()> {
        if self.savepoints.len() >= SAVEPOINTS_MAX {
            return Err(Error::new(
                ErrorCode::ValueTooLarge,
                format!("a transaction can have at most {SAVEPOINTS_MAX} savepoints"),
            ));
        }
        // End the load: a rollback to the savepoint could not undo rows that are written ahead of
        // the commit.
        self.load = None;
        self.savepoints.push(NamedSavepoint {
            name: name.to_owned(),
            namespace,
            state: Some(exclusive(&mut self.state)?.savepoint()),
            changes: self.changes.mark(),
            copies: self.copies.mark(),
            locks: self.locks.mark(),
            used_rows: self.used_rows.len(),
        });
        Ok(())
    }

    /// Removes a savepoint and those after it, and keeps all changes.
    pub fn release_savepoint(&mut self, name: &str) -> Result<()> {
        if let Some(savepoint) = self.take_savepoint(name)?.state {
            exclusive(&mut self.state)?.release(savepoint);
        }
        Ok(())
    }

    /// Undoes all changes since a savepoint, and keeps the savepoint. The transaction can then
    /// continue after an error.
    pub fn roll_back_to(&mut self, name: &str) -> sql::Result<()> {
        let savepoint = self.take_savepoint(name)?;
        if let Some(state) = savepoint.state {
            let (batch, numbers) = (
                exclusive(&mut self.state)?,
                self.changes.rollback(savepoint.changes),
            );
            batch.rollback(state);
            sql::overlay(batch, &numbers, &mut self.next_ordinal)?;
        } else {
            block_in_place(|| self.changes.unspill_after(&savepoint.changes))?;
            self.changes.rollback(savepoint.changes);
            self.state = Arc::new(self.changes.changed_state(&mut self.next_ordinal)?);
        }
        self.locks.release_after(savepoint.locks);
        self.used_rows.truncate(savepoint.used_rows);
        self.copies.roll_back_to(savepoint.copies);
        self.bytes = self.changes.encoded_len();
        self.namespace.clone_from(&savepoint.namespace);
        self.set_savepoint(name, savepoint.namespace)?;
        self.failed = false;
        Ok(())
    }

    /// Removes a savepoint and those after it from the list.
    fn take_savepoint(&mut self, name: &str) -> Result<NamedSavepoint> {
        let missing = || {
            let message = format!("savepoint \"{name}\" does not exist");
            SqlState::UndefinedSavepoint.invalid(message)
        };
        let at = self.savepoints.iter().rposition(|known| known.name == name);
        let at = at.ok_or_else(missing)?;
        // Check this first, so that the list does not change if the state cannot.
        exclusive(&mut self.state)?;
        self.savepoints.drain(at..).next().ok_or_else(missing)
    }

    /// Returns the commands that remove the rows which were written ahead.
    pub fn remove_loads(&self) -> Result<Vec<Command>> {
        let removals = self.loads.iter().copied().map(Load::removal);
        let removals: Vec<Vec<Command>> = removals.collect::<Result<_>>()?;
        Ok(removals.concat())
    }

    /// Returns all changes, and the locks. Keep the locks until the outcome of the changes is
    /// known, because other transactions wait for them.
    pub fn into_changes(self) -> (sql::Transaction, OwnedLocks) {
        (self.changes, self.locks)
    }
}

impl TakesRounds for OpenTransaction {
    fn current(&self) -> Arc<dyn Snapshot> {
        self.state()
    }

    fn frozen(&mut self) -> sql::Result<Arc<dyn Snapshot>> {
        self.spills.spill(&self.user, &mut self.changes)?;
        self.replace_state();
        self.bytes = 0;
        Ok(self.changes.state())
    }

    fn add_round(&mut self, plan: Plan) -> sql::Result<()> {
        self.add(plan)
    }
}

/// Returns the state for a change. After [`OpenTransaction::settle`], no statement reads it any
/// more.
fn exclusive(state: &mut Arc<Batch>) -> Result<&mut Batch> {
    Arc::get_mut(state).ok_or_else(|| {
        let message = "another statement of the transaction is still running";
        Error::new(ErrorCode::InternalError, message)
    })
}

/// Returns the error for a transaction that is not open. Nothing of it was committed.
pub fn not_open() -> Error {
    Error::new(
        ErrorCode::WriteConflict,
        "the transaction is not open: it has ended, it was cancelled or idle for too long, or the \
         leader has changed; nothing of it was committed, so start it again",
    )
}

/// The transaction, or `None` after COMMIT, ROLLBACK or its expiry.
type Slot = Arc<AsyncMutex<Option<OpenTransaction>>>;

/// Exclusive access to a transaction for one request. It contains none after COMMIT or ROLLBACK.
pub struct Held(OwnedMutexGuard<Option<OpenTransaction>>);

impl Deref for Held {
    type Target = Option<OpenTransaction>;

    fn deref(&self) -> &Option<OpenTransaction> {
        &self.0
    }
}

impl DerefMut for Held {
    fn deref_mut(&mut self) -> &mut Option<OpenTransaction> {
        &mut self.0
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(open) = &mut *self.0 {
            (open.used, open.is_unused) = (Instant::now(), false);
            open.locks.become_idle();
        }
    }
}

/// All open transactions of this node. Clones are cheap.
#[derive(Clone)]
pub struct OpenTransactions {
    locks: Locks,
    spills: Spills,
    roles: Roles,
    slots: Shares<String>,
    by_id: Arc<Mutex<HashMap<String, Entry>>>,
}

struct Entry {
    /// The user who began the transaction. Nobody else can use it.
    user: String,
    ip: Option<std::net::IpAddr>,
    /// The process id in `system.activity`.
    pid: i32,
    began: Instant,
    term: Term,
    transaction: Slot,
    /// Rolls the transaction back after a timeout.
    _expiry: Task,
    /// Makes a planned transfer of the leadership wait for the transaction.
    _delay: TransferDelay,
}

/// A task that ends when this is dropped. Otherwise a client that begins many transactions could
/// fill the memory with waiting tasks.
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl OpenTransactions {
    /// Creates an empty list of transactions, which keep their locks in `locks`.
    pub fn new(locks: Locks, spills: Spills, roles: Roles) -> OpenTransactions {
        OpenTransactions {
            locks,
            spills,
            slots: Shares::of_users(TRANSACTIONS_OPEN_MAX, &roles),
            roles,
            by_id: Arc::default(),
        }
    }

    /// Ends transactions of earlier terms, which cannot be committed any more. Keeps those of later
    /// terms: this node may have been elected again since the caller read `term`.
    pub fn forget_before(&self, term: Term) {
        self.by_id.lock().retain(|_, entry| entry.term >= term);
    }

    /// Begins a transaction, and returns its id. `view` is the state of this node, which
    /// [`OpenTransaction::take_snapshot`] replaces.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if the user has too many open transactions.
    pub fn begin(
        &self,
        call: &Call,
        (view, term): (View, Term),
        now: WallTimeUs,
        isolation: Isolation,
        delay: TransferDelay,
    ) -> Result<String> {
        let Caller { user, ip, .. } = call.caller()?;
        self.forget_before(term);
        let slot = self.slots.take(user.to_string()).map_err(|_| {
            Error::new(
                ErrorCode::RateLimitExceeded,
                "too many transactions are open; end one of them first",
            )
        })?;
        let id = ulid::Ulid::generate().to_string();
        let loaded = Arc::new(LoadedRows::new(view.state));
        let state = Arc::clone(&loaded) as Arc<dyn Snapshot>;
        let grants = Arc::new(CurrentGrants::new(state));
        let base = Arc::clone(&grants) as Arc<dyn Snapshot>;
        let transaction = OpenTransaction {
            term,
            index: view.index,
            now,
            namespace: None,
            failed: false,
            last_query: "BEGIN".into(),
            last_acts_as: Vec::new(),
            sequences: Arc::default(),
            grants,
            loaded,
            load: None,
            loads: Vec::new(),
            locks: self.locks.of_owner(&id, self.roles.of(user)),
            used_rows: Vec::new(),
            state: Arc::new(Batch::new(Arc::clone(&base))),
            has_snapshot: false,
            changes: sql::Transaction::recording(base, isolation),
            has_run: false,
            next_ordinal: 0,
            bytes: 0,
            spills: self.spills.clone(),
            user: user.to_string(),
            savepoints: Vec::new(),
            copies: OpenCopies::default(),
            used: Instant::now(),
            is_unused: call.session.backend_pid == 0,
            _slot: slot,
        };
        let ending = transaction.locks.ending();
        let entry = Entry {
            user: user.to_string(),
            ip: *ip,
            pid: pid_of(call, Some(&id)),
            began: Instant::now(),
            term,
            transaction: Arc::new(AsyncMutex::new(Some(transaction))),
            _expiry: Task(tokio::spawn(self.clone().expire(id.clone(), ending))),
            _delay: delay,
        };
        self.by_id.lock().insert(id.clone(), entry);
        Ok(id)
    }

    /// Waits for exclusive access to a transaction. Returns none if it is not open: it has ended or
    /// expired, or another user began it.
    ///
    /// # Errors
    /// DEADLINE_EXCEEDED if an earlier request of the transaction has not ended at the deadline.
    pub async fn hold(
        &self,
        id: &str,
        user: &str,
        term: Term,
        deadline: Instant,
    ) -> Result<Option<Held>> {
        let is_own = |entry: &&Entry| entry.user == user && entry.term == term;
        let found = self.by_id.lock().get(id).filter(is_own).map(Entry::slot);
        let Some(transaction) = found else {
            return Ok(None);
        };
        match tokio::time::timeout_at(deadline.into(), transaction.lock_owned()).await {
            Ok(held) => Ok(held.is_some().then_some(Held(held))),
            Err(_) => Err(too_late(
                "timed out while an earlier request of the transaction was running",
            )),
        }
    }

    /// Returns [`not_open`], or a more exact error if a `dba` has ended the transaction.
    pub fn not_open(&self, id: &str) -> Error {
        match self.locks.was_ended(id) {
            true => ended_by_dba(),
            false => not_open(),
        }
    }

    /// Removes a transaction that has ended.
    pub fn remove(&self, id: &str) {
        self.by_id.lock().remove(id);
    }

    /// Rolls a transaction back when it has been idle or open for too long, or a `dba` ends it.
    async fn expire(self, id: String, ending: Arc<Notify>) {
        let latest = Instant::now() + Duration::from_millis(TRANSACTION_MAX_MS);
        let idle_max = Duration::from_millis(TRANSACTION_IDLE_MAX_MS);
        let mut until = Instant::now() + idle_max;
        loop {
            let ended = tokio::time::timeout_at(until.min(latest).into(), ending.notified());
            let is_ended = ended.await.is_ok();
            let found = self.by_id.lock().get(&id).map(Entry::slot);
            let Some(transaction) = found else {
                return;
            };
            // A request that holds the transaction has a deadline of its own.
            let mut held = transaction.lock().await;
            // The request that ended the transaction also removes it.
            let Some(open) = &*held else {
                return;
            };
            let (now, end) = (Instant::now(), open.used + open.idle_max());
            if is_ended || now >= end.min(latest) {
                *held = None;
                self.remove(&id);
                return;
            }
            // The transaction may change something meanwhile.
            until = end.min(now + idle_max);
        }
    }
}

impl Entry {
    fn slot(&self) -> Slot {
        Arc::clone(&self.transaction)
    }
}

#[cfg(test)]
mod tests {
    use storage::Engine;
    use storage::memory::MemoryEngine;
    use tokio::runtime::Handle;
    use tokio::sync::watch;
    use types::schema::Role;

    use super::*;
    use crate::requests::handler::Handler;

    /// Returns a list with one transaction of an HTTP client, and its id.
    async fn begun() -> (OpenTransactions, String) {
        let (locks, spills) = (Locks::new(watch::channel(0).1), Spills::new(None, || 0));
        let transactions = OpenTransactions::new(locks, spills, Roles::new(|_| Role::User));
        let view = View {
            index: 1,
            state: MemoryEngine::new().snapshot(),
        };
        let (level, delay) = (
            Isolation::default(),
            raft::TransferDelays::default().take().await,
        );
        let mut call = Call::new(BeginTransaction::OPERATION, bytes::Bytes::new());
        call.caller = Some(Caller {
            user: "alice".into(),
            issued_at: 0,
            credentials: None,
            expires_at: None,
            ip: None,
            claims: None,
        });
        let begun = transactions.begin(&call, (view, 1), 0, level, delay);
        (transactions, begun.expect("has room"))
    }

    #[tokio::test]
    async fn only_a_used_transaction_outlives_its_expires_at() {
        let (transactions, id) = begun().await;
        for expected in [TRANSACTION_IDLE_MAX_MS, TRANSACTION_MAX_MS] {
            let deadline = Instant::now() + Duration::from_secs(10);
            let held = transactions.hold(&id, "alice", 1, deadline).await;
            let held = held.expect("is free").expect("is open");
            let idle_max = held.as_ref().map(OpenTransaction::idle_max);
            assert_eq!(idle_max, Some(Duration::from_millis(expected)));
        }
    }

    #[tokio::test]
    async fn no_task_outlives_its_transaction() {
        let (transactions, id) = begun().await;
        let metrics = Handle::current().metrics();
        assert_eq!(metrics.num_alive_tasks(), 1);
        transactions.remove(&id);
        let ended = async {
            while metrics.num_alive_tasks() > 0 {
                tokio::task::yield_now().await;
            }
        };
        let ended = tokio::time::timeout(Duration::from_secs(10), ended).await;
        assert!(ended.is_ok(), "a task is left");
    }
}
