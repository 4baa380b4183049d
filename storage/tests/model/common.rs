//! Helpers for the tests of engines and batches.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use proptest::prelude::*;
use storage::{Direction, KeyRange, Read};

/// The model of an engine or a batch.
pub type Model = BTreeMap<Vec<u8>, Vec<u8>>;

/// Prefix of all keys. The state database accepts only keys of a known kind.
const KIND: [u8; 3] = [0, 1, storage::keys::Kind::Row as u8];

/// A random key. There are few different ones, so that operations conflict.
pub fn any_key() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(
        prop_oneof![Just(0_u8), Just(1), Just(0x7f), Just(0xff)],
        0..3,
    )
    .prop_map(|rest| key(&rest))
}

/// The key with this ending.
pub fn key(rest: &[u8]) -> Vec<u8> {
    [&KIND, rest].concat()
}

pub fn any_value() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(any::<u8>(), 0..4)
}

/// A random range. It may be empty, or end before its start.
pub fn any_range() -> impl Strategy<Value = KeyRange> {
    prop_oneof![
        8 => (any_key(), any_key()).prop_map(|(start, end)| KeyRange::new(start, end)),
        2 => any_key().prop_map(KeyRange::only),
        1 => any_key().prop_map(|key| KeyRange { start: key.into(), ..KeyRange::prefix(&KIND) }),
        1 => Just(KeyRange::prefix(&KIND)),
    ]
}

pub fn any_direction() -> impl Strategy<Value = Direction> {
    prop_oneof![Just(Direction::Forward), Just(Direction::Reverse)]
}

pub fn scan_model(
    model: &Model,
    range: &KeyRange,
    direction: Direction,
) -> Vec<(Vec<u8>, Vec<u8>)> {
    let inside = model.iter().filter(|(key, _)| range.contains(key));
    let mut pairs: Vec<_> = inside
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect();
    if direction == Direction::Reverse {
        pairs.reverse();
    }
    pairs
}

/// Returns the pairs in a range. Checks that [`Read::visit`] finds the same ones, and stops after
/// the second one if it is told to.
pub fn scan(read: &dyn Read, range: &KeyRange, direction: Direction) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pairs: Vec<_> = read.scan(range, direction).map(Result::unwrap).collect();
    for count in [usize::MAX, 2] {
        let mut visited = Vec::new();
        let mut visitor = |key: &[u8], value: &[u8]| {
            visited.push((key.to_vec(), value.to_vec()));
            match visited.len() < count {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        };
        read.visit(range, direction, &mut visitor).unwrap();
        assert_eq!(visited, pairs[..pairs.len().min(count)]);
    }
    pairs
}

pub fn delete_range(model: &mut Model, range: &KeyRange) {
    model.retain(|key, _| !range.contains(key));
}
