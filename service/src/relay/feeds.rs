//! Passes the changes of rows in memory to the subscriptions that they may concern.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use storage::keys::rows;
use tokio::sync::Notify;
use topics::changes::RowChange;
use types::ids::{LogIndex, TableId, Version};
use types::limits::{LIVE_READ_MAX, LIVE_READ_MAX_BYTES, RELAY_INBOX_MAX};

use super::held::Row;

/// The changes that a subscription has not read yet. It keeps no row alive, so a slow subscriber
/// takes little memory.
pub struct Inbox {
    /// Rows that arrived before this log index belonged to a dropped user.
    not_before: LogIndex,
    /// None after changes were lost.
    changes: Mutex<Option<VecDeque<Change>>>,
    arrived: Arc<Notify>,
}

struct Change {
    /// The version of the row if it was inserted, and a later one if it was removed.
    at: Version,
    row: Weak<Row>,
}

/// The first changes of an inbox.
pub struct Unread {
    /// The changes with their versions.
    pub changes: Vec<(Version, RowChange)>,
    /// True if the inbox has further changes.
    pub has_more: bool,
}

/// The rows that a subscription may need.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    /// Those of one owner, or all rows of a SHARED table.
    Owner(Option<String>),
    /// Those in which a column has one of these values.
    Values(ColumnOf, Vec<Vec<u8>>),
}

/// The version of a table's definition, and the position of a column in it.
pub type ColumnOf = (Version, usize);

/// Returns the value of a column in a row, or none if it cannot be decoded.
pub type ReadValue = Box<dyn Fn(&Row) -> Option<Vec<u8>> + Send + Sync>;

type ById = BTreeMap<u64, Arc<Inbox>>;

/// The inboxes of a node.
#[derive(Default)]
pub struct Inboxes {
    tables: HashMap<TableId, OfTable>,
    last_id: u64,
}

#[derive(Default)]
struct OfTable {
    by_owner: HashMap<Option<String>, ById>,
    by_column: HashMap<ColumnOf, OfColumn>,
}

struct OfColumn {
    reader: ReadValue,
    by_value: HashMap<Vec<u8>, ById>,
}

impl Inbox {
    /// Returns an empty inbox, which notifies `arrived` of each change.
    pub(super) fn new(not_before: LogIndex, arrived: Arc<Notify>) -> Inbox {
        Inbox {
            not_before,
            changes: Mutex::new(Some(VecDeque::new())),
            arrived,
        }
    }

    /// Adds a change, or discards all changes if there are too many.
    pub(super) fn push(&self, at: Version, row: &Arc<Row>) {
        if row.version.index < self.not_before {
            return;
        }
        let mut changes = self.changes.lock();
        changes.take_if(|changes| changes.len() == RELAY_INBOX_MAX);
        if let Some(changes) = &mut *changes {
            let row = Arc::downgrade(row);
            changes.push_back(Change { at, row });
        }
        self.arrived.notify_one();
    }

    /// Returns the first changes that the state at `index` may judge, or none if one was lost.
    pub fn unread(&self, index: LogIndex) -> Option<Unread> {
        let all = self.changes.lock();
        let (all, mut changes, mut bytes) = (all.as_ref()?, Vec::new(), 0);
        for Change { at, row } in all.iter().take(LIVE_READ_MAX) {
            if at.index > index || bytes >= LIVE_READ_MAX_BYTES {
                break;
            }
            let (row, mut change) = (row.upgrade()?, RowChange::default());
            change.key = row.key.to_vec();
            match *at == row.version {
                true => change.after = Some(row.stored.to_vec()),
                false => change.before = Some(row.stored.to_vec()),
            }
            bytes += row.stored.len();
            changes.push((*at, change));
        }
        let has_more = changes.len() < all.len();
        Some(Unread { changes, has_more })
    }

    /// Removes the first `count` changes.
    pub fn consume(&self, count: usize) {
        if let Some(changes) = &mut *self.changes.lock() {
            changes.drain(..count.min(changes.len()));
            if changes.is_empty() {
                changes.shrink_to(LIVE_READ_MAX / 16);
            }
        }
    }
}

impl Inboxes {
    /// Adds an inbox, and returns its id. An address with values needs the reader of its column.
    pub fn add(
        &mut self,
        (table, address): (TableId, &Address),
        reader: Option<ReadValue>,
        inbox: &Arc<Inbox>,
    ) -> u64 {
        self.last_id += 1;
        let (id, table) = (self.last_id, self.tables.entry(table).or_default());
        match (address, reader) {
            (Address::Owner(owner), _) => {
                let of_owner = table.by_owner.entry(owner.clone()).or_default();
                of_owner.insert(id, Arc::clone(inbox));
            }
            (Address::Values(column, values), Some(reader)) => {
                let column = table.by_column.entry(*column).or_insert_with(|| OfColumn {
                    reader,
                    by_value: HashMap::new(),
                });
                for value in values {
                    let of_value = column.by_value.entry(value.clone()).or_default();
                    of_value.insert(id, Arc::clone(inbox));
                }
            }
            (Address::Values(..), None) => {}
        }
        id
    }

    /// Removes the inbox that was added with this address and id.
    pub fn remove(&mut self, (table_id, address): (TableId, &Address), id: u64) {
        let Some(table) = self.tables.get_mut(&table_id) else {
            return;
        };
        match address {
            Address::Owner(owner) => forget(&mut table.by_owner, owner, id),
            Address::Values(column, values) => {
                if let Some(column) = table.by_column.get_mut(column) {
                    (values.iter()).for_each(|value| forget(&mut column.by_value, value, id));
                }
                table.by_column.retain(|_, of| !of.by_value.is_empty());
            }
        }
        if table.by_owner.is_empty() && table.by_column.is_empty() {
            self.tables.remove(&table_id);
        }
    }

    /// Adds a change to the inboxes that it may concern.
    pub fn deliver(&self, at: Version, row: &Arc<Row>) {
        let table = rows::storage_id(&row.key).and_then(|id| self.tables.get(&id));
        let Some((table, (_, owner, _))) = table.zip(rows::split_row(&row.key).ok()) else {
            return;
        };
        let deliver = |inboxes: &ById| inboxes.values().for_each(|inbox| inbox.push(at, row));
        table.by_owner.get(&owner).into_iter().for_each(deliver);
        for column in table.by_column.values() {
            match (column.reader)(row) {
                Some(value) => column.by_value.get(&value).into_iter().for_each(deliver),
                // The subscribers read the row for themselves, and report the failure.
                None => deliver(&column.by_value.values().flatten().map(cloned).collect()),
            }
        }
    }
}

fn cloned((id, inbox): (&u64, &Arc<Inbox>)) -> (u64, Arc<Inbox>) {
    (*id, Arc::clone(inbox))
}

fn forget<K: Eq + std::hash::Hash>(all: &mut HashMap<K, ById>, key: &K, id: u64) {
    if let Some(inboxes) = all.get_mut(key) {
        inboxes.remove(&id);
        if inboxes.is_empty() {
            all.remove(key);
        }
    }
}
