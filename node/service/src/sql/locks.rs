//! The locks that this leader remembers: rows that open transactions have selected or changed, and
//! advisory locks.
//!
//! They end with the leadership, and are never written to the log. A lock on a row only decides who
//! waits: apply checks that the rows of a transaction are unchanged, and [`commits`] that nobody
//! else has locked them. An advisory lock belongs to a transaction or a session, and both can only
//! write while this node leads in the same term.

pub(super) mod commits;
pub(super) mod hold_session;
mod listing;
pub(super) mod row_locks;
pub(super) mod sessions;
mod takeover;
mod writers;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use sql::RowLock;
use sql::statement::AdvisoryKey;
use tokio::sync::{Notify, watch};
use types::command::{Command, CommandKind};
use types::ids::{LogIndex, TableId};
use types::schema::Role;
use types::{ErrorCode, Result, SqlState};

use self::takeover::Owner;
pub use self::takeover::ended_by_dba;
pub use self::writers::{InFlight, Written, table_with_prefix, writer_deadline};
use crate::capacity::reserve::limit_for;
use crate::limits::{ADVISORY_LOCKS_MAX, ADVISORY_RELEASES_MAX, ROW_LOCKS_MAX};
use crate::requests::call::Call;
use crate::state::consensus::too_late;

/// Something that can be locked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum LockKey {
    /// A row or an entry of a unique index, with its storage key.
    Row(Bytes),
    /// All rows with this storage id. The writers of single rows share this lock.
    Table(TableId),
    /// The existing rows whose keys have this prefix, which a large statement changes.
    Prefix(Bytes),
    /// An advisory lock, which is a number. Clients decide what it protects.
    Advisory(AdvisoryKey),
}

impl LockKey {
    fn is_advisory(&self) -> bool {
        matches!(self, LockKey::Advisory(_))
    }
}

/// A lock that a client wants.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The key.
    pub key: LockKey,
    /// True for a shared lock, which several clients can hold at the same time.
    pub is_shared: bool,
}

/// A client, as the owner of locks. Its transaction and its session never wait for each other.
#[derive(Clone, Debug, Default)]
pub struct Client {
    /// The open transaction.
    pub transaction: Option<Arc<str>>,
    /// The session, if it has advisory locks.
    pub session: Option<Arc<str>>,
}

impl Client {
    fn owners(&self) -> impl Iterator<Item = &Arc<str>> {
        self.transaction.iter().chain(&self.session)
    }

    fn is(&self, owner: &str) -> bool {
        self.owners().any(|own| **own == *owner)
    }
}

/// All locks that this leader remembers. Clones are cheap and share them.
#[derive(Clone)]
pub struct Locks {
    table: Arc<Mutex<Table>>,
    /// The last log index that this node has applied.
    applied: watch::Receiver<LogIndex>,
}

#[derive(Default)]
struct Table {
    locks: HashMap<LockKey, Lock>,
    /// All owners, also those without locks.
    owners: HashMap<Arc<str>, Owner>,
    /// The owners that a `dba` has ended, latest first.
    ended: VecDeque<Arc<str>>,
    /// The keys that each owner has locked.
    owned: HashMap<Arc<str>, HashSet<LockKey>>,
    /// The lock for which each owner waits.
    waiting: HashMap<Arc<str>, Wanted>,
    /// The prefixes that are locked, and some that were.
    prefixes: HashSet<Bytes>,
    /// Number of locks on rows.
    rows: usize,
    /// The log index at which each advisory lock was last released.
    released: HashMap<AdvisoryKey, LogIndex>,
    /// The log index that applies to all advisory locks that are not in `released`.
    released_before: LogIndex,
    /// The writes that are proposed without locks, by their numbers.
    in_flight: HashMap<u64, writers::Flight>,
    /// The last number that a holder or a write in flight has got.
    last_number: u64,
    commits: commits::Commits,
}

#[derive(Default)]
struct Lock {
    holders: Vec<Holder>,
    /// Notifies waiting clients of each release. The channel closes when the last holder releases
    /// the lock.
    released: Option<watch::Sender<()>>,
}

struct Holder {
    owner: Arc<str>,
    is_shared: bool,
    /// Number of times that the owner has taken the lock.
    count: usize,
    /// Holders are numbered in the order in which they took their locks.
    number: u64,
    /// The time of [`Owner::clock`] after which writers ignore this holder. `None` until one of
    /// them waits.
    ignored_from: Option<Instant>,
}

/// Returns the time at which a wait for a lock ends, if it has begun at `since`.
fn lock_deadline(call: &Call, since: Instant) -> Instant {
    let until = call.session.lock_timeout().map(|timeout| since + timeout);
    until.map_or(call.deadline.at(), |until| until.min(call.deadline.at()))
}

impl Locks {
    /// Returns an empty table.
    pub fn new(applied: watch::Receiver<LogIndex>) -> Locks {
        Locks {
            table: Arc::default(),
            applied,
        }
    }

    /// Returns true if the client can take the lock now.
    pub fn is_free(&self, client: &Client, wanted: &Wanted) -> bool {
        self.table.lock().is_free(client, wanted)
    }

    /// Takes all `wanted` locks for `owner`, which is the client's transaction or its session. If
    /// one of them is not free, takes none and returns the position of that one.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED if the owner has too many advisory locks.
    pub fn take(
        &self,
        client: &Client,
        owner: &Arc<str>,
        wanted: &[Wanted],
    ) -> Result<Option<usize>> {
        let mut table = self.table.lock();
        let blocked = |wanted: &Wanted| !table.is_free(client, wanted);
        if let Some(at) = wanted.iter().position(blocked) {
            return Ok(Some(at));
        }
        let owned = table.owned.get(owner).into_iter().flatten();
        if wanted.iter().any(|wanted| wanted.key.is_advisory())
            && owned.filter(|key| key.is_advisory()).count() >= ADVISORY_LOCKS_MAX
        {
            let message = format!(
                "out of memory for advisory locks: a session or transaction can hold at most \
                 {ADVISORY_LOCKS_MAX}; release some first"
            );
            return Err(SqlState::OutOfMemory.error(ErrorCode::RateLimitExceeded, message));
        }
        for wanted in wanted {
            table.add(owner, wanted);
        }
        Ok(None)
    }

    /// Takes a lock for `owner` as soon as it is free, or from users if the owner is a `dba`.
    ///
    /// # Errors
    /// Those of [`Locks::take`] and [`Locks::wait_in`].
    pub(in crate::sql) async fn take_in(
        &self,
        call: &Call,
        (client, owner): (&Client, &Arc<str>),
        wanted: &Wanted,
    ) -> Result<()> {
        let (since, all) = (Instant::now(), std::slice::from_ref(wanted));
        let until = lock_deadline(call, since);
        while self.take(client, owner, all)?.is_some()
            && !self.take_from_users((client, owner), all, until).await
        {
            self.wait_in(call, since, client, wanted).await?;
        }
        Ok(())
    }

    /// Same as [`Locks::wait`], but ends at the deadline of a call or at the `lock_timeout` of its
    /// session, whichever is earlier. The `lock_timeout` counts from `since`.
    ///
    /// # Errors
    /// Those of [`Locks::wait`], and WRITE_CONFLICT at the `lock_timeout`.
    pub async fn wait_in(
        &self,
        call: &Call,
        since: Instant,
        client: &Client,
        wanted: &Wanted,
    ) -> Result<()> {
        let until = lock_deadline(call, since);
        if until == call.deadline.at() {
            return self.wait(client, wanted, until).await;
        }
        let waited = self.wait(client, wanted, until).await;
        // Report a conflict instead of DEADLINE_EXCEEDED, as NOWAIT does: the cause is the other
        // transaction, and not a slow statement.
        waited.map_err(|error| match error.code {
            ErrorCode::DeadlineExceeded => {
                SqlState::LockNotAvailable.error(ErrorCode::WriteConflict, error.message)
            }
            _ => error,
        })
    }

    /// Waits until a lock may be free. The client then has to try again to take it. No thread waits
    /// meanwhile.
    ///
    /// # Errors
    /// WRITE_CONFLICT if the holders wait for this client, and DEADLINE_EXCEEDED.
    pub async fn wait(&self, client: &Client, wanted: &Wanted, deadline: Instant) -> Result<()> {
        let (mut released, _waiting) = {
            let mut table = self.table.lock();
            if table.is_free(client, wanted) {
                return Ok(());
            }
            if table.closes_cycle(client, wanted) {
                let message = "deadlock detected: another client waits for this one";
                return Err(SqlState::Deadlock.error(ErrorCode::WriteConflict, message));
            }
            let Some(lock) = table.locks.get_mut(&wanted.key) else {
                return Ok(());
            };
            let released = lock.released.get_or_insert_with(|| watch::channel(()).0);
            let released = released.subscribe();
            for owner in client.owners() {
                table.waiting.insert(Arc::clone(owner), wanted.clone());
            }
            let waiting = Waiting {
                locks: self,
                client,
            };
            (released, waiting)
        };
        let changed = tokio::time::timeout_at(deadline.into(), released.changed()).await;
        match changed.is_ok() {
            true => Ok(()),
            false => Err(too_late("canceling statement due to lock timeout")),
        }
    }

    /// Releases a lock that the owner has taken once. Returns false if there is none.
    pub fn release(&self, owner: &str, wanted: &Wanted) -> bool {
        let applied = *self.applied.borrow();
        self.table.lock().release(owner, wanted, applied)
    }

    /// Releases all locks of an owner.
    pub fn release_all(&self, owner: &str) {
        let applied = *self.applied.borrow();
        let mut table = self.table.lock();
        let owned = table.owned.remove(owner).unwrap_or_default();
        for key in owned {
            table.remove(owner, &key, applied);
        }
    }

    /// Returns true if the owner has a lock.
    pub fn has_any(&self, owner: &str) -> bool {
        self.table.lock().owned.contains_key(owner)
    }

    /// Returns a log index that includes all writes of the earlier holders of this advisory lock.
    pub fn released_at(&self, key: AdvisoryKey) -> LogIndex {
        let table = self.table.lock();
        let released = table.released.get(&key).copied();
        released.unwrap_or(table.released_before)
    }

    /// Returns the locks of a new owner, which end when the returned value is dropped.
    pub fn of_owner(&self, owner: &str, role: Role) -> OwnedLocks {
        let (owner, ending): (Arc<str>, Arc<Notify>) = (owner.into(), Arc::default());
        let known = Owner::new(role, Arc::clone(&ending));
        self.table.lock().owners.insert(Arc::clone(&owner), known);
        OwnedLocks {
            locks: self.clone(),
            owner,
            ending,
        }
    }
}

impl Table {
    fn is_free(&self, client: &Client, wanted: &Wanted) -> bool {
        self.obstacles(wanted, |owner| client.is(owner)).is_empty() || self.holds(client, wanted)
    }

    /// Returns true if the client has this lock already. Other holders came later and wait for it,
    /// or are writers that have stopped waiting.
    fn holds(&self, client: &Client, wanted: &Wanted) -> bool {
        let holders = self.locks.get(&wanted.key).map(|lock| &lock.holders);
        let mut holders = holders.into_iter().flatten();
        holders.any(|holder| client.is(&holder.owner) && (wanted.is_shared || !holder.is_shared))
    }

    /// Returns the other owners whose locks conflict with this one.
    fn obstacles(&self, wanted: &Wanted, is_own: impl Fn(&str) -> bool) -> Vec<Arc<str>> {
        let holders = self.locks.get(&wanted.key).map(|lock| &lock.holders);
        let others = holders.into_iter().flatten().filter(|holder| {
            let is_compatible = holder.is_shared && wanted.is_shared;
            !is_compatible && !is_own(&holder.owner)
        });
        others.map(|holder| Arc::clone(&holder.owner)).collect()
    }

    /// Returns true if waiting for the lock would be a deadlock, because one of its holders waits
    /// for this client, perhaps through others.
    fn closes_cycle(&self, client: &Client, wanted: &Wanted) -> bool {
        let mut seen = HashSet::new();
        let mut next = self.obstacles(wanted, |owner| client.is(owner));
        while let Some(owner) = next.pop() {
            if client.is(&owner) {
                return true;
            }
            if let Some(wanted) = self.waiting.get(&owner)
                && seen.insert(Arc::clone(&owner))
            {
                next.extend(self.obstacles(wanted, |other| *other == *owner));
            }
        }
        false
    }

    fn add(&mut self, owner: &Arc<str>, wanted: &Wanted) {
        let is_row = matches!(wanted.key, LockKey::Row(_));
        let is_full = |role| self.rows >= limit_for(role, ROW_LOCKS_MAX);
        if is_row && is_full(Role::User) && is_full(self.role(owner).unwrap_or(Role::User)) {
            return;
        }
        let owned = self.owned.entry(Arc::clone(owner)).or_default();
        if owned.insert(wanted.key.clone()) && is_row {
            self.rows += 1;
        }
        self.last_number += 1;
        let lock = self.locks.entry(wanted.key.clone()).or_default();
        let mut holders = lock.holders.iter_mut();
        let known =
            holders.find(|holder| holder.owner == *owner && holder.is_shared == wanted.is_shared);
        match known {
            Some(holder) => holder.count += 1,
            None => lock.holders.push(Holder {
                owner: Arc::clone(owner),
                is_shared: wanted.is_shared,
                count: 1,
                number: self.last_number,
                ignored_from: None,
            }),
        }
    }

    fn release(&mut self, owner: &str, wanted: &Wanted, applied: LogIndex) -> bool {
        let Some(lock) = self.locks.get_mut(&wanted.key) else {
            return false;
        };
        let is_own = |holder: &Holder| *holder.owner == *owner;
        let mut holders = lock.holders.iter_mut();
        let found = holders.find(|holder| is_own(holder) && holder.is_shared == wanted.is_shared);
        let Some(holder) = found else {
            return false;
        };
        holder.count -= 1;
        if holder.count > 0 {
            return true;
        }
        lock.holders.retain(|holder| holder.count > 0);
        if !lock.holders.iter().any(is_own)
            && let Some(owned) = self.owned.get_mut(owner)
        {
            owned.remove(&wanted.key);
            if owned.is_empty() {
                self.owned.remove(owner);
            }
        }
        self.remove(owner, &wanted.key, applied);
        true
    }

    /// Removes an owner from a lock that is no longer in `owned`, and tells the waiting clients.
    fn remove(&mut self, owner: &str, key: &LockKey, applied: LogIndex) {
        let is_owned = self
            .owned
            .get(owner)
            .is_some_and(|owned| owned.contains(key));
        match key {
            LockKey::Row(_) if !is_owned => self.rows = self.rows.saturating_sub(1),
            LockKey::Row(_) | LockKey::Table(_) | LockKey::Prefix(_) => {}
            LockKey::Advisory(key) => self.remember_release(*key, applied),
        }
        let Some(lock) = self.locks.get_mut(key) else {
            return;
        };
        if !is_owned {
            lock.holders.retain(|holder| *holder.owner != *owner);
        }
        if lock.holders.is_empty() {
            self.locks.remove(key);
        } else if let Some(released) = &lock.released {
            released.send_replace(());
        }
    }

    /// Releases the locks that the owner has taken after a mark.
    fn release_after(&mut self, owner: &str, mark: LockMark, applied: LogIndex) {
        let Some(owned) = self.owned.get_mut(owner) else {
            return;
        };
        let mut released = Vec::new();
        owned.retain(|key| {
            let Some(lock) = self.locks.get_mut(key) else {
                return false;
            };
            let before = lock.holders.len();
            lock.holders
                .retain(|holder| *holder.owner != *owner || holder.number <= mark.0);
            if lock.holders.len() < before {
                released.push(key.clone());
            }
            lock.holders.iter().any(|holder| *holder.owner == *owner)
        });
        for key in released {
            self.remove(owner, &key, applied);
        }
    }

    fn remember_release(&mut self, key: AdvisoryKey, applied: LogIndex) {
        if self.released.len() >= ADVISORY_RELEASES_MAX {
            self.released.clear();
            self.released_before = applied;
        }
        self.released.insert(key, applied);
    }
}

/// A client that waits for a lock. Dropping this ends the wait.
struct Waiting<'a> {
    locks: &'a Locks,
    client: &'a Client,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let mut table = self.locks.table.lock();
        for owner in self.client.owners() {
            table.waiting.remove(owner);
        }
    }
}

/// A point in time for [`OwnedLocks::release_after`]. The default is before all locks.
#[derive(Clone, Copy, Debug, Default)]
pub struct LockMark(u64);

/// The locks of one owner. Dropping this releases them.
pub struct OwnedLocks {
    locks: Locks,
    owner: Arc<str>,
    ending: Arc<Notify>,
}

impl OwnedLocks {
    /// Returns the signal by which a `dba` ends the owner. The owner must then drop this value.
    pub fn ending(&self) -> Arc<Notify> {
        Arc::clone(&self.ending)
    }

    /// Returns the owner.
    pub fn owner(&self) -> &Arc<str> {
        &self.owner
    }

    /// Returns true if the owner has a lock.
    pub fn has_any(&self) -> bool {
        self.locks.has_any(&self.owner)
    }

    /// Notes that the request which has [entered](Locks::enter) the owner has ended.
    pub fn become_idle(&self) {
        if let Some(owner) = self.locks.table.lock().owners.get_mut(&self.owner) {
            owner.become_idle();
        }
    }

    /// Returns a mark after all locks that were taken so far.
    pub fn mark(&self) -> LockMark {
        LockMark(self.locks.table.lock().last_number)
    }

    /// Releases the locks that were taken after the mark.
    pub fn release_after(&self, mark: LockMark) {
        let applied = *self.locks.applied.borrow();
        self.locks
            .table
            .lock()
            .release_after(&self.owner, mark, applied);
    }
}

impl Drop for OwnedLocks {
    fn drop(&mut self) {
        self.locks.release_all(&self.owner);
        self.locks.table.lock().owners.remove(&self.owner);
    }
}

pub(super) fn wanted(lock: &RowLock) -> Wanted {
    Wanted {
        key: LockKey::Row(Bytes::copy_from_slice(&lock.key)),
        is_shared: lock.is_shared,
    }
}

/// Returns the keys that commands write or delete.
fn changed_keys(commands: &[Command]) -> impl Iterator<Item = &Bytes> {
    let changes = commands.iter().flat_map(|command| match &command.kind {
        Some(CommandKind::Write(write)) => write.changes.as_slice(),
        _ => &[],
    });
    changes.map(|change| &change.key)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn locks() -> (watch::Sender<LogIndex>, Locks) {
        let (applied, receiver) = watch::channel(7);
        (applied, Locks::new(receiver))
    }

    fn client(name: &str) -> (Client, Arc<str>) {
        let owner: Arc<str> = name.into();
        let client = Client {
            transaction: Some(Arc::clone(&owner)),
            session: None,
        };
        (client, owner)
    }

    fn number(number: i64, is_shared: bool) -> Wanted {
        Wanted {
            key: LockKey::Advisory(AdvisoryKey::One(number)),
            is_shared,
        }
    }

    fn late() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    #[test]
    fn shared_locks_exclude_only_others() {
        let (_applied, locks) = locks();
        let ((a, a_owner), (b, b_owner)) = (client("a"), client("b"));
        let (shared, exclusive) = ([number(1, true)], [number(1, false)]);
        assert_eq!(locks.take(&a, &a_owner, &shared), Ok(None));
        assert_eq!(locks.take(&b, &b_owner, &shared), Ok(None));
        assert_eq!(locks.take(&a, &a_owner, &exclusive), Ok(Some(0)));
        locks.release_all("b");
        assert_eq!(locks.take(&a, &a_owner, &exclusive), Ok(None));
        assert_eq!(locks.take(&b, &b_owner, &shared), Ok(Some(0)));
    }

    #[test]
    fn changed_rows_are_no_advisory_locks() {
        let (_applied, locks) = locks();
        let (a, a_owner) = client("a");
        let rows = (0..ADVISORY_LOCKS_MAX).map(|row| Bytes::from(row.to_string()));
        let rows = rows.map(|row| Wanted {
            key: LockKey::Row(row),
            is_shared: false,
        });
        assert_eq!(
            locks.take(&a, &a_owner, &rows.collect::<Vec<_>>()),
            Ok(None)
        );
        assert_eq!(locks.take(&a, &a_owner, &[number(1, false)]), Ok(None));
    }

    #[test]
    fn a_lock_is_released_as_often_as_it_was_taken() {
        let (applied, locks) = locks();
        let ((a, a_owner), (b, _)) = (client("a"), client("b"));
        let wanted = number(1, false);
        for _ in 0..2 {
            assert_eq!(
                locks.take(&a, &a_owner, std::slice::from_ref(&wanted)),
                Ok(None)
            );
        }
        assert!(locks.release("a", &wanted) && !locks.is_free(&b, &wanted));
        assert_eq!(locks.released_at(AdvisoryKey::One(1)), 0);
        applied.send_replace(9);
        assert!(locks.release("a", &wanted) && locks.is_free(&b, &wanted));
        assert_eq!(locks.released_at(AdvisoryKey::One(1)), 9);
        assert!(!locks.release("a", &wanted) && !locks.has_any("a"));
    }

    #[tokio::test]
    async fn a_release_ends_the_wait_of_others() {
        let (_applied, locks) = locks();
        let ((a, a_owner), (b, b_owner)) = (client("a"), client("b"));
        let wanted = [number(1, false)];
        assert_eq!(locks.take(&a, &a_owner, &wanted), Ok(None));
        let waits = locks.wait(&b, &wanted[0], late());
        let releases = async { locks.release_all("a") };
        let (waited, ()) = tokio::join!(waits, releases);
        assert_eq!(waited, Ok(()));
        assert_eq!(locks.take(&b, &b_owner, &wanted), Ok(None));
        let waited = locks.wait(&a, &wanted[0], Instant::now()).await;
        let error = waited.expect_err("too late");
        assert_eq!(error.code, ErrorCode::DeadlineExceeded);
    }

    #[tokio::test]
    async fn the_last_client_in_a_cycle_is_refused() {
        let (_applied, locks) = locks();
        let ((a, a_owner), (b, b_owner)) = (client("a"), client("b"));
        let (first, second) = (number(1, false), number(2, false));
        assert_eq!(
            locks.take(&a, &a_owner, std::slice::from_ref(&first)),
            Ok(None)
        );
        assert_eq!(
            locks.take(&b, &b_owner, std::slice::from_ref(&second)),
            Ok(None)
        );
        let waits = locks.wait(&a, &second, late());
        let refused = async {
            let error = locks.wait(&b, &first, late()).await.expect_err("a cycle");
            locks.release_all("b");
            error
        };
        let (waited, error) = tokio::join!(waits, refused);
        assert_eq!((waited, error.code), (Ok(()), ErrorCode::WriteConflict));
    }
}
