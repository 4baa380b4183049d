//! Tests of the store and its feeds, without a cluster.

use std::sync::Arc;

use storage::keys::rows;
use storage::{Direction, KeyRange};
use types::command::RelayedRow;
use types::value::Value;

use super::feeds::{Address, Inbox};
use super::store::Store;
use super::wire::{Arrival, Pull};
use crate::limits::RELAY_CHANGES_MAX;

const TABLE: u32 = 7;

fn arrival((origin, number): (u64, u64), owner: &str, n: i64) -> Arrival {
    Arrival {
        origin,
        number,
        checked_at: 1,
        row: RelayedRow {
            key: rows::row(TABLE, Some(owner), [&Value::BigInt(n)]).into(),
            row: types::row::encode(1, []).into(),
            writer: owner.to_owned(),
            expires_at: 100 + n,
        },
    }
}

fn add(store: &mut Store, arrival: &Arrival) {
    if store.is_new(arrival) {
        store.insert(arrival, 1);
    }
}

/// Returns the `n` of each row of an owner.
fn rows_of(store: &Store, owner: &str) -> Vec<i64> {
    let range = KeyRange::prefix(&rows::owner_prefix(TABLE, Some(owner)));
    let rows = store.scan(&range, Direction::Forward);
    rows.iter().map(|row| row.expires_at - 100).collect()
}

fn inbox_of(store: &mut Store, owner: &str, not_before: u64) -> Inbox {
    let place = (TABLE, Address::Owner(Some(owner.to_owned())));
    let mut inbox = store.feeds.open(place, None, store.last, &Arc::default());
    inbox.begin_with(&[], not_before);
    inbox
}

/// Returns true for each insert and false for each delete, or none if changes were lost.
fn unread(inbox: &Inbox) -> Option<Vec<bool>> {
    let unread = inbox.unread(u64::MAX)?;
    Some(unread.changes().map(|(_, of)| of.after.is_some()).collect())
}

/// Returns a store that has room for this many rows.
fn store_for(rows: usize) -> Store {
    let mut one = Store::new(usize::MAX);
    add(&mut one, &arrival((1, 1), "ann", 0));
    Store::new(one.usage.bytes * rows)
}

#[test]
fn full_memory_drops_the_oldest_rows_of_the_largest_writer() {
    let mut store = store_for(5);
    add(&mut store, &arrival((1, 1), "ann", 0));
    add(&mut store, &arrival((1, 2), "ann", 1));
    (0..20).for_each(|n| add(&mut store, &arrival((1, 3 + n), "bob", n as i64)));
    assert_eq!(rows_of(&store, "ann"), [0, 1]);
    assert_eq!(rows_of(&store, "bob"), [17, 18, 19]);
    assert_eq!(store.usage.dropped, 17);

    while store.expire(1_000) {}
    assert_eq!(store.usage.bytes, 0);
    assert!(store.writers().is_empty());
}

#[test]
fn a_subscriber_gets_each_change_of_its_owner_once() {
    let mut store = store_for(100);
    let mut inbox = inbox_of(&mut store, "ann", 0);
    add(&mut store, &arrival((1, 1), "ann", 0));
    add(&mut store, &arrival((1, 2), "bob", 0));
    // The same row over another link.
    add(&mut store, &arrival((1, 1), "ann", 0));
    add(&mut store, &arrival((2, 2), "ann", 1));
    store.expire(100);
    assert_eq!(rows_of(&store, "ann"), [1]);
    assert_eq!(unread(&inbox), Some(vec![true, true, false]));
    inbox.advance(inbox.unread(1).unwrap().changes[1].0);
    assert_eq!(unread(&inbox), Some(vec![false]));
}

#[test]
fn a_change_waits_for_a_state_that_is_as_new_as_its_row() {
    let mut store = store_for(100);
    let inbox = inbox_of(&mut store, "ann", 0);
    store.insert(&arrival((1, 1), "ann", 0), 5);
    store.insert(&arrival((1, 2), "ann", 1), 9);
    let unread = inbox.unread(8).unwrap();
    assert_eq!((unread.changes.len(), unread.has_more), (1, true));
    assert_eq!([4, 5, 9].map(|at| store.later_than(at).len()), [2, 1, 0]);

    // This subscription began after the second row, on a state from before it.
    let mut late = inbox_of(&mut store, "ann", 0);
    late.begin_with(&store.later_than(8), 0);
    store.insert(&arrival((1, 3), "ann", 2), 9);
    let unread = late.unread(9).unwrap();
    assert_eq!((unread.changes.len(), unread.has_more), (2, false));
    late.advance(unread.to);
    assert!(late.unread(9).unwrap().changes.is_empty());
}

#[test]
fn a_subscriber_that_falls_behind_learns_that_it_has_lost_changes() {
    let mut store = store_for(100);
    let [ann, bob] = ["ann", "bob"].map(|owner| inbox_of(&mut store, owner, 0));
    add(&mut store, &arrival((1, 1), "ann", 0));
    let row = store.later_than(0)[0].clone();
    (1..RELAY_CHANGES_MAX).for_each(|_| store.feeds.deliver(row.version, &row));
    assert!(unread(&ann).is_some());
    store.feeds.deliver(row.version, &row);
    assert_eq!([unread(&ann), unread(&bob)], [None, Some(Vec::new())]);

    let mut store = store_for(16);
    let inbox = inbox_of(&mut store, "ann", 0);
    (1..=20).for_each(|n| add(&mut store, &arrival((1, n), "ann", n as i64)));
    assert_eq!(unread(&inbox), None, "dropped rows take bounded memory");
}

#[test]
fn a_new_user_of_a_name_learns_nothing_of_the_old_rows() {
    let mut store = store_for(100);
    store.insert(&arrival((1, 1), "ann", 0), 5);
    store.insert(&arrival((1, 2), "ann", 1), 5);
    let inbox = inbox_of(&mut store, "ann", 6);
    store.insert(&arrival((1, 3), "ann", 1), 6);
    store.remove_writer("ann", 6);
    assert_eq!(rows_of(&store, "ann"), [1]);
    assert_eq!(unread(&inbox), Some(vec![true]));
}

#[test]
fn a_change_is_kept_once_for_all_its_subscribers() {
    let mut store = store_for(100);
    let inboxes: Vec<_> = (0..50).map(|_| inbox_of(&mut store, "ann", 0)).collect();
    add(&mut store, &arrival((1, 1), "ann", 0));
    assert_eq!(Arc::weak_count(store.later_than(0)[0]), 1);
    assert!(inboxes.iter().all(|of| unread(of) == Some(vec![true])));
}

#[test]
fn a_node_gets_only_the_rows_that_it_lacks() {
    let (mut full, mut other) = (store_for(1_000), store_for(1_000));
    for n in 1..=300 {
        add(&mut full, &arrival((1, n), "ann", n as i64));
        add(&mut full, &arrival((2, n), "bob", n as i64));
    }
    (1..=10).for_each(|n| add(&mut other, &arrival((1, n), "ann", n as i64)));
    let mut pull = Pull {
        known: other.known(),
        except: vec![2],
    };
    let sent = [(); 3].map(|()| full.unsent(&mut pull));
    assert_eq!(sent.each_ref().map(Vec::len), [256, 34, 0]);
    for row in sent.iter().flatten() {
        add(&mut other, &Arrival::of(row));
    }
    assert_eq!(other.usage.bytes * 2, full.usage.bytes);
    assert!(rows_of(&other, "bob").is_empty());

    while full.remove_table(TABLE) {}
    assert!(full.usage.bytes == 0 && full.tables.is_empty());
}
