//! The handle through which the services of a node write, read and follow rows in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{RwLock, RwLockWriteGuard};
use sql::LiveQuery;
use sql::query::ColumnReader;
use storage::{Read, Snapshot};
use tokio::sync::{Mutex, Notify, watch};
use types::command::RelayedRow;
use types::ids::{LogIndex, NodeId, Version};

use super::feeds::{Address, Inbox, ReadValue, Unread};
use super::held::{Epoch, last_drop};
use super::overlay::Overlay;
use super::store::{STEP_ROWS, Store, Usage};
use super::wire::Arrival;
use crate::state::consensus::{Consensus, View};

/// Maximum number of rows that a task adds without letting the other tasks of its thread run.
const INLINE_ROWS_MAX: usize = 4 * STEP_ROWS;
/// Maximum number of feeds of a subscription. With more values, it reads all changes of its table.
const VALUES_MAX: usize = 64;

/// The rows in the memory of this node. Clones are cheap.
#[derive(Clone)]
pub struct Relay(Arc<Shared>);

/// The contents of a [`Relay`].
pub struct Shared {
    pub(super) consensus: Consensus,
    pub(super) store: Arc<RwLock<Store>>,
    /// Wakes the senders to other nodes when rows have arrived.
    pub(super) arrived: watch::Sender<()>,
    /// The process of each member with which a link works.
    pub(super) linked: watch::Sender<BTreeMap<NodeId, Epoch>>,
    epoch: Epoch,
    /// Number of rows that this process has accepted. It changes only while the store is locked.
    accepted: AtomicU64,
    /// Lets one statement at a time check its keys and add its rows.
    inserting: Mutex<()>,
}

/// The inbox of a subscription. It gets changes until this is dropped.
pub(crate) struct Watching {
    inbox: Inbox,
    store: Arc<RwLock<Store>>,
}

impl std::ops::Deref for Relay {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Relay {
    /// Creates an empty memory. Beyond `max_bytes`, it drops the oldest rows of the user with the
    /// most.
    pub fn new(consensus: Consensus, max_bytes: usize) -> Relay {
        Relay(Arc::new(Shared {
            consensus,
            store: Arc::new(RwLock::new(Store::new(max_bytes))),
            arrived: watch::Sender::new(()),
            linked: watch::Sender::default(),
            epoch: rand::random(),
            accepted: AtomicU64::new(0),
            inserting: Mutex::new(()),
        }))
    }

    /// Returns the random number that names this process.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns the numbers of the other processes whose rows this node is getting.
    pub fn linked(&self) -> Vec<u64> {
        self.linked.borrow().values().copied().collect()
    }

    /// Returns the size of the rows, and how many were dropped.
    pub fn usage(&self) -> Usage {
        self.store.read().usage
    }

    /// Adds rows whose write was checked in the state at `index`. Drops those with a taken key.
    pub fn insert(&self, index: LogIndex, rows: Vec<RelayedRow>) {
        let arrivals = rows.into_iter().map(|row| Arrival {
            origin: self.epoch,
            number: self.accepted.fetch_add(1, Ordering::Relaxed) + 1,
            checked_at: index,
            row,
        });
        match arrivals.len() <= INLINE_ROWS_MAX {
            true => self.receive(arrivals),
            // Another thread takes the other tasks of this one meanwhile.
            false => tokio::task::block_in_place(|| self.receive(arrivals)),
        }
    }

    /// Same as [`Relay::insert`], for a statement that has found its keys free. Adds no row and
    /// returns false if another write has taken one of the keys since.
    pub async fn insert_new(&self, index: LogIndex, rows: Vec<RelayedRow>) -> types::Result<bool> {
        let _turn = self.inserting.lock().await;
        for some in rows.chunks(STEP_ROWS) {
            let (store, view) = (self.store.read(), self.consensus.local_view());
            for new in some {
                if self.consensus.stored(is_taken(&store, &*view.state, new))? {
                    return Ok(false);
                }
            }
        }
        self.insert(index, rows);
        Ok(true)
    }

    /// Adds rows. This node must have applied the entries at which they were checked.
    pub(super) fn receive(&self, mut arrivals: impl ExactSizeIterator<Item = Arrival>) {
        let now = self.consensus.raft().now().wall_time;
        while arrivals.len() > 0 {
            // The lock comes first, so that rows arrive in the order of their states and numbers.
            let mut store = self.store.write();
            let view = self.consensus.local_view();
            for arrival in arrivals.by_ref().take(STEP_ROWS) {
                if !store.is_new(&arrival) || arrival.row.expires_at <= now {
                    continue;
                }
                let dropped = last_drop(&*view.state, &arrival.row.writer);
                let is_taken = is_taken(&store, &*view.state, &arrival.row);
                if self
                    .consensus
                    .stored(dropped)
                    .is_ok_and(|at| at <= arrival.checked_at)
                    && self
                        .consensus
                        .stored(is_taken)
                        .is_ok_and(|is_taken| !is_taken)
                {
                    store.insert(&arrival, view.index);
                }
            }
            unlock(store);
            self.arrived.send_replace(());
        }
    }

    /// Returns `state` with the rows that are in memory now.
    pub fn over(&self, state: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        Overlay::over(state, &self.store, &self.store.read())
    }

    /// Begins to collect the changes that may concern a query, and notifies `arrived` of each.
    /// Also returns `view` with the rows from before these changes.
    pub(crate) fn watch(
        &self,
        view: View,
        query: &LiveQuery,
        arrived: &Arc<Notify>,
    ) -> storage::Result<(Watching, View)> {
        let (table, owner) = (&query.table, query.access.owner());
        let equality = query.sources().next().and_then(|own| own.equality);
        let equality = equality.filter(|of| of.values.len() <= VALUES_MAX);
        let (address, reader) = match equality {
            Some(of) => (
                Address::Values((table.version, of.column), of.values.clone()),
                Some(read_value(ColumnReader::new(&table.record, of.column)?)),
            ),
            None => (Address::Owner(owner.map(str::to_owned)), None),
        };
        let not_before = owner.map_or(Ok(0), |owner| last_drop(&*view.state, owner))?;
        let (table, prefix) = (table.record.storage_id(), query.access.prefix());

        let mut store = self.store.write();
        let last = store.last;
        let mut inbox = store.feeds.open((table, address), reader, last, arrived);
        let mut later = store.later_than(view.index);
        later.retain(|row| row.key.starts_with(&prefix));
        inbox.begin_with(&later, not_before);
        let watching = Watching {
            inbox,
            store: Arc::clone(&self.store),
        };
        let state = Overlay::over(view.state, &self.store, &store);
        Ok((watching, View { state, ..view }))
    }
}

/// Returns true if another row has the key of a new one. A row keeps its key until it expires or
/// its writer is dropped.
fn is_taken(store: &Store, state: &dyn Read, new: &RelayedRow) -> storage::Result<bool> {
    let Some(old) = store.get(&new.key) else {
        return Ok(false);
    };
    // The node that has accepted the new row may have removed the old one sooner.
    let has_expired =
        matches!(types::row::written_at(&new.row), Ok(Some(at)) if old.expires_at <= at);
    Ok(!has_expired && old.version.index >= last_drop(state, &old.writer)?)
}

fn read_value(reader: ColumnReader) -> ReadValue {
    Box::new(move |row| reader.value(&row.key, &row.stored).ok().flatten())
}

/// Unlocks the store, and then wakes the subscriptions whose feeds have changed.
pub(super) fn unlock(mut store: RwLockWriteGuard<'_, Store>) {
    let changed = store.feeds.take_changed();
    drop(store);
    changed.wake();
}

impl Watching {
    /// Returns the next changes that the state at `index` may judge, or none if one was lost.
    pub fn unread(&self, index: LogIndex) -> Option<Unread> {
        // No feed may get a change while the others are read.
        let _store = self.store.read();
        self.inbox.unread(index)
    }

    /// Notes that the changes up to this version were read.
    pub fn advance(&mut self, to: Version) {
        self.inbox.advance(to);
    }
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.store.write().feeds.close(&self.inbox);
    }
}
