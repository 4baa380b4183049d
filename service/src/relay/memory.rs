//! The handle through which the services of a node write, read and follow rows in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use sql::LiveQuery;
use sql::query::ColumnReader;
use storage::Snapshot;
use tokio::sync::{Notify, watch};
use types::command::RelayedRow;
use types::ids::{LogIndex, NodeId, TableId};
use types::limits::RELAY_MEMORY_MAX_BYTES;

use super::held::{Epoch, last_drop};
use super::inbox::{Address, Inbox, ReadValue};
use super::overlay::Overlay;
use super::store::{STEP_ROWS, Store, Usage};
use super::wire::Arrival;
use crate::consensus::{Consensus, View};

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
}

/// The inbox of a subscription. It gets changes until this is dropped.
pub(crate) struct Watching {
    pub inbox: Arc<Inbox>,
    store: Arc<RwLock<Store>>,
    place: (TableId, Address),
    id: u64,
}

impl std::ops::Deref for Relay {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl Relay {
    /// Creates an empty memory.
    pub fn new(consensus: Consensus) -> Relay {
        Relay(Arc::new(Shared {
            consensus,
            store: Arc::new(RwLock::new(Store::new(RELAY_MEMORY_MAX_BYTES))),
            arrived: watch::Sender::new(()),
            linked: watch::Sender::default(),
            epoch: rand::random(),
            accepted: AtomicU64::new(0),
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

    /// Returns what the rows take.
    pub fn usage(&self) -> Usage {
        self.store.read().usage
    }

    /// Adds rows whose write was checked in the state at `index`. Drops those with a taken key.
    pub fn insert(&self, index: LogIndex, rows: Vec<RelayedRow>) {
        self.receive(rows.into_iter().map(|row| Arrival {
            origin: self.epoch,
            number: self.accepted.fetch_add(1, Ordering::Relaxed) + 1,
            checked_at: index,
            row,
        }));
    }

    /// Adds rows. This node must have applied the entries at which they were checked.
    pub(super) fn receive(&self, mut arrivals: impl ExactSizeIterator<Item = Arrival>) {
        let now = self.consensus.raft().now().wall_time;
        while arrivals.len() > 0 {
            // The lock comes first, so that rows arrive in the order of their states and numbers.
            let mut store = self.store.write();
            let view = self.consensus.local_view();
            for arrival in arrivals.by_ref().take(STEP_ROWS) {
                let is_valid = || {
                    let dropped = last_drop(&*view.state, &arrival.row.writer);
                    let dropped = self.consensus.stored(dropped);
                    dropped.is_ok_and(|dropped| dropped <= arrival.checked_at)
                };
                if store.is_new(&arrival) && arrival.row.expires_at > now && is_valid() {
                    store.insert(&arrival, view.index);
                }
            }
            drop(store);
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
        arrived: Arc<Notify>,
    ) -> storage::Result<(Watching, View)> {
        let (table, owner) = (&query.table, query.access.owner());
        let equality = query.sources().next().and_then(|own| own.equality);
        let (address, reader) = match equality {
            Some(of) => (
                Address::Values((table.version, of.column), of.values.clone()),
                Some(read_value(ColumnReader::new(&table.record, of.column)?)),
            ),
            None => (Address::Owner(owner.map(str::to_owned)), None),
        };
        let not_before = owner.map_or(Ok(0), |owner| last_drop(&*view.state, owner))?;
        let inbox = Arc::new(Inbox::new(not_before, arrived));
        let (table, prefix) = (table.record.storage_id(), query.access.prefix());

        let mut store = self.store.write();
        let later = store.later_than(view.index).into_iter();
        for row in later.filter(|row| row.key.starts_with(&prefix)) {
            inbox.push(row.version, row);
        }
        let watching = Watching {
            id: store.inboxes.add((table, &address), reader, &inbox),
            inbox,
            store: Arc::clone(&self.store),
            place: (table, address),
        };
        let state = Overlay::over(view.state, &self.store, &store);
        Ok((watching, View { state, ..view }))
    }
}

fn read_value(reader: ColumnReader) -> ReadValue {
    Box::new(move |row| reader.value(&row.key, &row.stored).ok().flatten())
}

impl Drop for Watching {
    fn drop(&mut self) {
        let (table, address) = &self.place;
        let mut store = self.store.write();
        store.inboxes.remove((*table, address), self.id);
    }
}
