//! Passes the changes of rows in memory to the subscriptions that they may concern.
//!
//! All subscriptions of one owner, or of one value of a column, share a queue: their feed. So a
//! change costs the same for one subscription as for thousands, until they wake.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::Hash;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use storage::keys::rows;
use tokio::sync::Notify;
use topics::changes::RowChange;
use types::ids::{LogIndex, TableId, Version};

use super::held::Row;
use crate::limits::{LIVE_READ_MAX, LIVE_READ_MAX_BYTES, RELAY_CHANGES_MAX};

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

/// The feeds of a node.
#[derive(Default)]
pub struct Feeds {
    tables: HashMap<TableId, OfTable>,
    /// The version and the feed of each change that is kept, oldest first.
    kept: VecDeque<(Version, Feed)>,
    changed: Vec<Feed>,
    last_id: u64,
}

#[derive(Default)]
struct OfTable {
    by_owner: HashMap<Option<String>, Feed>,
    by_column: HashMap<ColumnOf, (ReadValue, HashMap<Vec<u8>, Feed>)>,
}

type Feed = Arc<Mutex<Queue>>;

#[derive(Default)]
struct Queue {
    changes: VecDeque<Change>,
    /// The version of the last change that is no longer kept.
    forgotten: Version,
    subscriptions: BTreeMap<u64, Arc<Notify>>,
    /// True if the subscriptions are about to be woken.
    is_changed: bool,
}

/// It keeps no row alive, so a slow subscriber takes no memory.
#[derive(Clone)]
struct Change {
    /// The version of the row if it was inserted, and a later one if it was removed.
    at: Version,
    row: Weak<Row>,
}

/// The feeds whose subscriptions must be woken.
pub struct Changed(Vec<Feed>);

/// The feeds of a subscription, and its position in them.
pub struct Inbox {
    place: (TableId, Address),
    id: u64,
    feeds: Vec<Feed>,
    /// The changes up to this version were read, or came before the subscription.
    position: Version,
    /// Rows from before the subscription that its first state was too old to show. None if there
    /// were too many.
    early: Option<Vec<Change>>,
    /// Rows that arrived before this log index belonged to a dropped user.
    not_before: LogIndex,
}

/// The next changes of a subscription.
pub struct Unread {
    /// The versions of the changes, with their rows. These are not copied, because thousands of
    /// subscriptions may wait for their turn with the same ones.
    pub(super) changes: Vec<(Version, Arc<Row>)>,
    /// The memory of these rows.
    pub bytes: usize,
    /// The position after them.
    pub to: Version,
    /// True if there are further changes.
    pub has_more: bool,
}

impl Change {
    fn of(at: Version, row: &Arc<Row>) -> Change {
        let row = Arc::downgrade(row);
        Change { at, row }
    }
}

impl Unread {
    /// Returns the changes with their versions, and copies each row only when it is reached.
    pub fn changes(&self) -> impl Iterator<Item = (Version, RowChange)> {
        self.changes.iter().map(|(at, row)| {
            let mut change = RowChange::default();
            change.key = row.key.to_vec();
            match *at == row.version {
                true => change.after = Some(row.stored.to_vec()),
                false => change.before = Some(row.stored.to_vec()),
            }
            (*at, change)
        })
    }
}

impl Inbox {
    /// Puts the inserts of these rows before all other changes, and hides the rows that arrived
    /// before a log index.
    pub fn begin_with(&mut self, rows: &[&Arc<Row>], not_before: LogIndex) {
        let early = rows.iter().map(|row| Change::of(row.version, row));
        self.early = (rows.len() <= LIVE_READ_MAX).then(|| early.collect());
        self.not_before = not_before;
    }

    /// Returns the next changes that the state at `index` may judge, or none if one was lost.
    pub fn unread(&self, index: LogIndex) -> Option<Unread> {
        let mut next = self.early.clone()?;
        for feed in &self.feeds {
            let Queue {
                changes, forgotten, ..
            } = &*feed.lock();
            if *forgotten > self.position {
                return None;
            }
            let first = changes.partition_point(|change| change.at <= self.position);
            next.extend(changes.range(first..).take(LIVE_READ_MAX + 1).cloned());
        }
        next.sort_by_key(|change| change.at);
        next.dedup_by_key(|change| change.at);
        let (mut changes, mut to, mut bytes) = (Vec::new(), Version::default(), 0);
        let mut has_more = false;
        for (count, Change { at, row }) in next.into_iter().enumerate() {
            has_more = at.index > index || count == LIVE_READ_MAX || bytes >= LIVE_READ_MAX_BYTES;
            if has_more {
                break;
            }
            let row = row.upgrade()?;
            (to, bytes) = (at, bytes + row.bytes());
            changes.extend((row.version.index >= self.not_before).then_some((at, row)));
        }
        Some(Unread {
            changes,
            bytes,
            to,
            has_more,
        })
    }

    /// Notes that the changes up to this version were read.
    pub fn advance(&mut self, to: Version) {
        self.position = self.position.max(to);
        if let Some(early) = &mut self.early {
            early.retain(|change| change.at > to);
        }
    }
}

impl Feeds {
    /// Returns an inbox for the changes after `position`, of which it notifies `arrived`. An
    /// address with values needs the reader of its column.
    pub fn open(
        &mut self,
        place: (TableId, Address),
        reader: Option<ReadValue>,
        position: Version,
        arrived: &Arc<Notify>,
    ) -> Inbox {
        self.last_id += 1;
        let (id, table) = (self.last_id, self.tables.entry(place.0).or_default());
        let join = |feed: &mut Feed| {
            feed.lock().subscriptions.insert(id, Arc::clone(arrived));
            Arc::clone(feed)
        };
        let feeds = match (&place.1, reader) {
            (Address::Owner(owner), _) => {
                vec![join(table.by_owner.entry(owner.clone()).or_default())]
            }
            (Address::Values(column, values), Some(reader)) => {
                let column = table.by_column.entry(*column);
                let (_, by_value) = column.or_insert_with(|| (reader, HashMap::new()));
                let of_value = |value: &Vec<u8>| join(by_value.entry(value.clone()).or_default());
                values.iter().map(of_value).collect()
            }
            (Address::Values(..), None) => Vec::new(),
        };
        Inbox {
            place,
            id,
            feeds,
            position,
            early: Some(Vec::new()),
            not_before: 0,
        }
    }

    /// Ends the subscription of an inbox.
    pub fn close(&mut self, Inbox { place, id, .. }: &Inbox) {
        let Some(table) = self.tables.get_mut(&place.0) else {
            return;
        };
        match &place.1 {
            Address::Owner(owner) => leave(&mut table.by_owner, owner, *id),
            Address::Values(column, values) => {
                if let Some((_, by_value)) = table.by_column.get_mut(column) {
                    values.iter().for_each(|value| leave(by_value, value, *id));
                }
                table.by_column.retain(|_, (_, of)| !of.is_empty());
            }
        }
        if table.by_owner.is_empty() && table.by_column.is_empty() {
            self.tables.remove(&place.0);
        }
    }

    /// Adds a change to the feeds that it may concern.
    pub fn deliver(&mut self, at: Version, row: &Arc<Row>) {
        let table = rows::storage_id(&row.key).and_then(|id| self.tables.get(&id));
        let Some((table, (_, owner, _))) = table.zip(rows::split_row(&row.key).ok()) else {
            return;
        };
        let mut push = |feed: &Feed| {
            let mut queue = feed.lock();
            queue.changes.push_back(Change::of(at, row));
            self.kept.push_back((at, Arc::clone(feed)));
            if !std::mem::replace(&mut queue.is_changed, true) {
                self.changed.push(Arc::clone(feed));
            }
        };
        table.by_owner.get(&owner).into_iter().for_each(&mut push);
        for (reader, by_value) in table.by_column.values() {
            match reader(row) {
                Some(value) => by_value.get(&value).into_iter().for_each(&mut push),
                // The subscribers read the row for themselves, and report the failure.
                None => by_value.values().for_each(&mut push),
            }
        }
        while self.kept.len() > RELAY_CHANGES_MAX {
            self.forget_oldest();
        }
    }

    /// Removes the changes up to this version.
    pub fn forget_up_to(&mut self, version: Version) {
        while self.kept.front().is_some_and(|(at, _)| *at <= version) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        if let Some((at, feed)) = self.kept.pop_front() {
            let mut queue = feed.lock();
            queue.forgotten = at;
            queue.changes.pop_front();
            if queue.changes.len() < queue.changes.capacity() / 4 {
                queue.changes.shrink_to_fit();
            }
        }
    }

    /// Returns the feeds that have got changes since the last call.
    pub fn take_changed(&mut self) -> Changed {
        Changed(std::mem::take(&mut self.changed))
    }
}

impl Changed {
    /// Wakes the subscriptions.
    pub fn wake(self) {
        for feed in self.0 {
            let mut queue = feed.lock();
            queue.is_changed = false;
            queue.subscriptions.values().for_each(|of| of.notify_one());
        }
    }
}

fn leave<K: Eq + Hash>(feeds: &mut HashMap<K, Feed>, key: &K, id: u64) {
    let is_last = feeds.get(key).is_some_and(|feed| {
        let mut queue = feed.lock();
        queue.subscriptions.remove(&id);
        queue.subscriptions.is_empty()
    });
    if is_last {
        feeds.remove(key);
    }
}
