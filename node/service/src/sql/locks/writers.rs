//! Lets the writers of the same rows wait for each other, for a limited time.
//!
//! A transaction locks the rows that it changes. A statement that commits at once only registers
//! its write, which is cheaper, and takes locks only if it has to wait. Waiting never fails: a
//! writer that cannot get its locks goes on, and apply rejects the second of two that conflict.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use smallvec::{SmallVec, smallvec};
use sql::RowLock;
use storage::keys::{Kind, rows};
use tokio::sync::watch;
use tokio::time::timeout_at;
use types::command::{Command, Expectation, ExpectationKind};
use types::ids::TableId;
use types::limits::{ROWS_AT_ONCE_MAX, TRANSACTION_MAX_MS};
use types::schema::Role;

use super::{Client, LockKey, Locks, OwnedLocks, Table, Waiting, Wanted, changed_keys};
use crate::limits::{DBA_WAIT_MAX_MS, WRITER_WAIT_MAX_MS};
use crate::requests::call::Call;

const WAIT_MAX: Duration = Duration::from_millis(WRITER_WAIT_MAX_MS);

/// The parts of the state that a plan needs for itself.
#[derive(Debug, Default)]
pub struct Written {
    /// The keys of rows, of entries in unique indexes, and of counters for ids.
    keys: SmallVec<[Bytes; 2]>,
    /// Number of `keys`, at their end, whose values must be unchanged.
    existing: usize,
    /// The prefix that the writer has locked.
    prefix: Option<Bytes>,
    /// The storage ids in these keys.
    tables: SmallVec<[TableId; 4]>,
    /// The storage ids of the tables to which nobody else may write.
    pub whole_tables: Vec<TableId>,
    /// See [`sql::Plan::turns`].
    pub turns: Vec<(Vec<u8>, bool)>,
}

/// A write that is proposed without locks.
pub(super) struct Flight {
    written: Written,
    /// The channel closes when the write has an outcome. `None` until somebody waits for that.
    ended: Option<watch::Sender<()>>,
}

/// Keeps a write registered until this is dropped.
pub struct InFlight {
    locks: Locks,
    number: u64,
}

impl Written {
    /// Returns what a plan writes. `locked` are its rows with FOR UPDATE or FOR SHARE.
    pub fn of(expectations: &[Expectation], commands: &[Command], locked: &[RowLock]) -> Written {
        // An update that leaves a row as it is has only an expectation.
        let locked: HashSet<&[u8]> = locked.iter().map(|row| row.key.as_slice()).collect();
        let updated = expectations.iter().filter(|expected| {
            expected.kind() == ExpectationKind::Version && !locked.contains(&*expected.key)
        });
        let is_row = |key: &&Bytes| matches!(Kind::of(key), Some(Kind::Row | Kind::UniqueIndex));
        // New objects take their ids from one counter, so their creators conflict too.
        let is_counter = |key: &Bytes| Kind::of(key) == Some(Kind::Counter);
        let mut keys: SmallVec<[Bytes; 2]> = changed_keys(commands)
            .filter(|key| is_row(key) || is_counter(key))
            .cloned()
            .collect();
        let changed = keys.len();
        let updated = updated.map(|expected| &expected.key);
        keys.extend(updated.filter(is_row).cloned());
        let mut tables: SmallVec<[TableId; 4]> = keys
            .iter()
            .filter_map(|key| rows::storage_id(key))
            .collect();
        tables.sort_unstable();
        tables.dedup();
        Written {
            existing: keys.len() - changed,
            keys,
            tables,
            ..Written::default()
        }
    }

    /// Returns the needs of a write that only waits for these whole tables.
    pub fn of_tables(whole_tables: Vec<TableId>) -> Written {
        Written {
            whole_tables,
            ..Written::default()
        }
    }

    /// Returns the needs of a write that only waits for this key.
    pub fn of_key(key: Bytes) -> Written {
        Written {
            tables: rows::storage_id(&key).into_iter().collect(),
            keys: smallvec![key],
            ..Written::default()
        }
    }

    /// Returns the number of rows and unique keys that must be unchanged.
    pub fn existing(&self) -> usize {
        self.existing
    }

    /// Leaves out the new rows if there are many, so that a load does not use up the locks of all.
    pub fn skip_many_new_rows(&mut self) {
        let new = self.keys.len() - self.existing;
        if new > ROWS_AT_ONCE_MAX {
            self.keys.drain(..new);
        }
    }

    /// Returns true if all changed rows have this storage id, and there is one.
    pub fn is_only_in(&self, table: TableId) -> bool {
        *self.tables == [table]
    }

    /// Returns the locks for single rows.
    fn for_rows(&self) -> impl Iterator<Item = Wanted> {
        let tables = self
            .tables
            .iter()
            .map(|table| (LockKey::Table(*table), true));
        let keys = self
            .keys
            .iter()
            .map(|key| (LockKey::Row(key.clone()), false));
        let turns = self.turns.iter();
        let turns = turns.map(|(name, is_shared)| (LockKey::Row(name.clone().into()), *is_shared));
        tables
            .chain(keys)
            .chain(turns)
            .map(|(key, is_shared)| Wanted { key, is_shared })
    }

    /// Returns the locks for whole tables.
    fn for_tables(&self) -> impl Iterator<Item = Wanted> {
        self.whole_tables.iter().map(|table| Wanted {
            key: LockKey::Table(*table),
            is_shared: false,
        })
    }
}

/// Returns the storage id if a key is the prefix of all rows of a table.
pub fn table_with_prefix(key: &[u8]) -> Option<TableId> {
    rows::storage_id(key).filter(|table| rows::table_prefix(*table) == key)
}

/// Returns the time after which a statement that begins now waits for no other writer. Half of the
/// call's time is left then.
pub fn writer_deadline(call: &Call) -> Instant {
    let now = Instant::now();
    let half = call.deadline.at().saturating_duration_since(now) / 2;
    now + call
        .session
        .lock_timeout()
        .map_or(half, |most| most.min(half))
}

impl Locks {
    /// Registers a write that is about to be proposed. Returns it as the error if it needs locks.
    pub fn register(&self, client: &Client, written: Written) -> Result<InFlight, Box<Written>> {
        let mut table = self.table.lock();
        let is_blocked = !table.locks.is_empty() && table.first_awaited(client, &written).is_some();
        if is_blocked || !written.whole_tables.is_empty() {
            return Err(Box::new(written));
        }
        table.last_number += 1;
        let number = table.last_number;
        table.in_flight.insert(
            number,
            Flight {
                written,
                ended: None,
            },
        );
        Ok(InFlight {
            locks: self.clone(),
            number,
        })
    }
}

impl OwnedLocks {
    /// Takes the locks for a write, after their holders and the writes in flight have ended. Takes
    /// them nevertheless after [`WRITER_WAIT_MAX_MS`] with the same holder, at the deadline, and
    /// instead of a deadlock. A `dba` takes them from users. Returns true if it has waited.
    pub async fn take_for(&self, client: &Client, written: &Written, deadline: Instant) -> bool {
        // Lock whole tables first, so that no further writers begin meanwhile.
        for wanted in written.for_tables() {
            self.locks.table.lock().add(&self.owner, &wanted);
        }
        let mut has_waited = false;
        while let Some((mut released, until)) = self.try_take(client, written, deadline) {
            let _waiting = Waiting {
                locks: &self.locks,
                client,
            };
            has_waited = true;
            if self.take_from_users(client, written, deadline).await {
                break;
            }
            let _timed_out = timeout_at(until.into(), released.changed()).await.is_err();
        }
        let until = deadline.min(Instant::now() + WAIT_MAX);
        let flights = self.locks.table.lock().flights_of(&self.owner, written);
        for mut ended in flights {
            has_waited |= timeout_at(until.into(), ended.changed()).await.is_ok();
        }
        has_waited
    }

    /// Takes the locks for a write with [`Locks::take_from_users`].
    async fn take_from_users(&self, client: &Client, written: &Written, deadline: Instant) -> bool {
        let prefixes = {
            let mut table = self.locks.table.lock();
            if table.role(&self.owner) < Some(Role::Dba) {
                return false;
            }
            table.prefixes_of(written)
        };
        let own = written.for_tables().chain(written.for_rows());
        let all: Vec<Wanted> = prefixes.iter().cloned().chain(own).collect();
        let until =
            deadline.min(Instant::now() + Duration::from_millis(DBA_WAIT_MAX_MS) + WAIT_MAX);
        let (locks, owner) = (&self.locks, &self.owner);
        let is_taken = locks.take_from_users((client, owner), &all, until).await;
        if is_taken {
            // A writer only waits for prefixes, and does not hold them.
            for prefix in &prefixes {
                locks.release(owner, prefix);
            }
        }
        is_taken
    }

    /// Locks the existing rows with a prefix, and waits for a moment for those who are changing
    /// them. Later writers wait for as long as they can, since a single one would undo all work of
    /// the owner. New rows can still be inserted.
    ///
    /// # Errors
    /// Those of [`Locks::wait_in`], while another owner has the prefix.
    pub async fn take_prefix(
        &self,
        client: &Client,
        prefix: Bytes,
        call: &Call,
    ) -> types::Result<()> {
        let wanted = Wanted {
            key: LockKey::Prefix(prefix.clone()),
            is_shared: false,
        };
        self.locks
            .take_in(call, (client, &self.owner), &wanted)
            .await?;
        let written = Written {
            keys: self.locks.table.lock().begin_prefix(&prefix).into(),
            prefix: Some(prefix),
            ..Written::default()
        };
        let deadline = writer_deadline(call).min(Instant::now() + WAIT_MAX);
        self.take_for(client, &written, deadline).await;
        Ok(())
    }

    /// Returns true after [`OwnedLocks::take_prefix`].
    pub fn has_prefix(&self, prefix: &[u8]) -> bool {
        let key = LockKey::Prefix(Bytes::copy_from_slice(prefix));
        let table = self.locks.table.lock();
        let owned = table.owned.get(&self.owner);
        owned.is_some_and(|owned| owned.contains(&key))
    }

    /// Takes the locks, or returns the event and the time until which the client has to wait.
    fn try_take(
        &self,
        client: &Client,
        written: &Written,
        deadline: Instant,
    ) -> Option<(watch::Receiver<()>, Instant)> {
        let mut table = self.locks.table.lock();
        let awaited = table.first_awaited(client, written);
        let Some((wanted, until)) = awaited.filter(|_| Instant::now() < deadline) else {
            for wanted in written.for_rows() {
                table.add(&self.owner, &wanted);
            }
            return None;
        };
        for owner in client.owners() {
            table.waiting.insert(Arc::clone(owner), wanted.clone());
        }
        let released = &mut table.locks.entry(wanted.key).or_default().released;
        let released = released.get_or_insert_with(|| watch::channel(()).0);
        Some((released.subscribe(), until.min(deadline)))
    }
}

impl Table {
    /// Lets writers wait for a prefix that was just locked. Returns the locked rows with it.
    fn begin_prefix(&mut self, prefix: &Bytes) -> Vec<Bytes> {
        let end = Instant::now() + Duration::from_millis(TRANSACTION_MAX_MS);
        let lock = self.locks.get_mut(&LockKey::Prefix(prefix.clone()));
        for holder in lock.into_iter().flat_map(|lock| &mut lock.holders) {
            holder.ignored_from = Some(end);
        }
        self.prefixes.insert(prefix.clone());
        let rows = self.locks.keys().filter_map(|key| match key {
            LockKey::Row(key) if key.starts_with(prefix) => Some(key.clone()),
            _ => None,
        });
        rows.collect()
    }

    /// Returns the locked prefixes in which a writer changes existing rows.
    fn prefixes_of(&mut self, written: &Written) -> Vec<Wanted> {
        let key = |prefix: &Bytes| LockKey::Prefix(prefix.clone());
        self.prefixes
            .retain(|prefix| self.locks.contains_key(&key(prefix)));
        let existing = &written.keys[written.keys.len() - written.existing..];
        let is_changed = |prefix: &&Bytes| existing.iter().any(|key| key.starts_with(prefix));
        let wanted = self
            .prefixes
            .iter()
            .filter(is_changed)
            .map(|prefix| Wanted {
                key: key(prefix),
                is_shared: true,
            });
        wanted.collect()
    }

    /// Returns the first lock for which a writer has to wait, and until when.
    fn first_awaited(&mut self, client: &Client, written: &Written) -> Option<(Wanted, Instant)> {
        let now = Instant::now();
        let prefixes = self.prefixes_of(written).into_iter();
        for wanted in prefixes
            .chain(written.for_tables())
            .chain(written.for_rows())
        {
            if matches!(wanted.key, LockKey::Row(_)) && self.holds(client, &wanted) {
                continue;
            }
            let Some(lock) = self.locks.get_mut(&wanted.key) else {
                continue;
            };
            // A transaction that has begun to write to a table may finish.
            if wanted.is_shared && lock.holders.iter().any(|holder| client.is(&holder.owner)) {
                continue;
            }
            let others = lock.holders.iter_mut().filter(|holder| {
                let is_compatible = holder.is_shared && wanted.is_shared;
                !is_compatible && !client.is(&holder.owner)
            });
            let ends = others.map(|holder| {
                let clock = self
                    .owners
                    .get(&holder.owner)
                    .map_or(now, |of| of.clock(now));
                let end = *holder.ignored_from.get_or_insert(clock + WAIT_MAX);
                now + end.saturating_duration_since(clock)
            });
            if let Some(until) = ends.max().filter(|until| now < *until)
                && !self.closes_cycle(client, &wanted)
            {
                return Some((wanted, until));
            }
        }
        None
    }

    /// Returns the ends of the writes in flight that change something which the owner has locked.
    fn flights_of(&mut self, owner: &str, written: &Written) -> Vec<watch::Receiver<()>> {
        let Some(owned) = self.owned.get(owner) else {
            return Vec::new();
        };
        let concerned = self.in_flight.values_mut().filter(|flight| {
            let Written { keys, tables, .. } = &flight.written;
            tables
                .iter()
                .any(|table| written.whole_tables.contains(table))
                || keys.iter().any(|key| {
                    written
                        .prefix
                        .as_ref()
                        .is_some_and(|of| key.starts_with(of))
                        || owned.contains(&LockKey::Row(key.clone()))
                })
        });
        let ends = concerned.map(|flight| flight.ended.get_or_insert_with(|| watch::channel(()).0));
        ends.map(|ended| ended.subscribe()).collect()
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let flight = self.locks.table.lock().in_flight.remove(&self.number);
        // Free its keys outside of the lock.
        drop(flight);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt, poll};

    use super::*;

    fn writer(locks: &Locks, name: &str) -> (Client, OwnedLocks) {
        let client = Client {
            transaction: Some(name.into()),
            session: None,
        };
        (client, locks.of_owner(name, Role::Service))
    }

    fn row(key: &'static str) -> Written {
        Written {
            keys: smallvec::smallvec![key.into()],
            tables: smallvec::smallvec![1],
            ..Written::default()
        }
    }

    async fn take((client, own): &(Client, OwnedLocks), written: Written) -> bool {
        own.take_for(client, &written, Instant::now() + 100 * WAIT_MAX)
            .await
    }

    #[tokio::test]
    async fn a_transaction_waits_for_a_write_in_flight_and_stops_the_next() {
        let locks = Locks::new(watch::channel(0).1);
        let (a, single) = (writer(&locks, "a"), Client::default());
        let in_flight = locks.register(&single, row("x")).unwrap();
        let mut taking = pin!(take(&a, row("x")));
        assert!(poll!(&mut taking).is_pending());
        assert!(locks.register(&single, row("x")).is_err());
        assert!(locks.register(&single, row("y")).is_ok());
        drop(in_flight);
        assert_eq!(taking.now_or_never(), Some(true));
    }

    #[tokio::test]
    async fn a_writer_goes_on_instead_of_a_deadlock() {
        let locks = Locks::new(watch::channel(0).1);
        let (a, b) = (writer(&locks, "a"), writer(&locks, "b"));
        assert!(!take(&a, row("x")).await && !take(&b, row("y")).await);
        let mut taking = pin!(take(&a, row("y")));
        assert!(poll!(&mut taking).is_pending());
        assert_eq!(take(&b, row("x")).now_or_never(), Some(false));
    }

    #[tokio::test]
    async fn a_migration_lets_writers_finish_and_stops_new_ones() {
        let locks = Locks::new(watch::channel(0).1);
        let (a, migration) = (writer(&locks, "a"), writer(&locks, "migration"));
        assert!(!take(&a, row("x")).await);
        let table = Written {
            whole_tables: vec![1],
            ..Written::default()
        };
        let mut taking = pin!(take(&migration, table));
        assert!(poll!(&mut taking).is_pending());
        assert!(locks.register(&Client::default(), row("z")).is_err());
        assert_eq!(take(&a, row("y")).now_or_never(), Some(false));
        drop(a);
        assert_eq!(taking.now_or_never(), Some(true));
    }
}
