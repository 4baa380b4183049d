//! Changes that are too many for a [`Batch`], and are kept in another engine instead.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use crate::Key;
use crate::batch::Batch;
use crate::engine::{Direction, KeyRange, Op, Pair, Read, Scan, Snapshot};
use crate::error::Result;

/// The last byte of a stored change that sets a value. A deletion is stored without any bytes.
const HAS_VALUE: u8 = 1;

/// Changes that can be put on top of a snapshot. Their keys have a prefix in the other engine.
#[derive(Clone)]
pub struct Layer {
    prefix: Vec<u8>,
    /// The other engine. `None` before the first change.
    stored: Option<Arc<dyn Snapshot>>,
    /// The deleted ranges. Every stored change inside one is newer than it.
    deleted: Vec<KeyRange>,
}

impl Layer {
    /// Creates a layer without changes. No key of the other engine may start with `prefix`, and it
    /// must have a byte below 0xff.
    pub fn new(prefix: Vec<u8>) -> Layer {
        Layer {
            prefix,
            stored: None,
            deleted: Vec::new(),
        }
    }

    /// Adds changes. `write` stores them in the other engine, and returns a snapshot of it.
    ///
    /// # Errors
    /// That of `write`. The layer is unchanged then.
    pub fn add<E>(
        &mut self,
        ops: Vec<Op>,
        write: impl FnOnce(Vec<Op>) -> std::result::Result<Arc<dyn Snapshot>, E>,
    ) -> std::result::Result<(), E> {
        let mut deleted = Vec::new();
        let stored = ops.into_iter().map(|op| match op {
            Op::Put { key, mut value } => {
                value.push(HAS_VALUE);
                let key = self.key(&key);
                Op::put(key, value)
            }
            Op::Delete { key } => Op::put(self.key(&key), []),
            Op::DeleteRange { range } => {
                let stored = self.range(&range);
                deleted.push(range);
                Op::DeleteRange { range: stored }
            }
        });
        self.stored = Some(write(stored.collect())?);
        self.deleted.extend(deleted);
        Ok(())
    }

    /// Returns `base` with the changes so far.
    pub fn over(&self, base: Arc<dyn Snapshot>) -> Arc<dyn Snapshot> {
        let mut below = Batch::new(base);
        for range in &self.deleted {
            below.delete_range(range.clone());
        }
        let layer = self.clone();
        Arc::new(Layered { layer, below })
    }

    /// Returns true if the layer sets or deletes this key.
    pub fn changes(&self, key: &[u8]) -> Result<bool> {
        Ok(self.deleted.iter().any(|range| range.contains(key)) || self.get(key)?.is_some())
    }

    /// Returns true if the layer sets or deletes a key in the range.
    pub fn changes_any(&self, range: &KeyRange) -> Result<bool> {
        if self.deleted.iter().any(|deleted| deleted.overlaps(range)) {
            return Ok(true);
        }
        let first = self.scan(range, Direction::Forward).next();
        Ok(first.transpose()?.is_some())
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        match &self.stored {
            Some(stored) => stored.get(&self.key(key)),
            None => Ok(None),
        }
    }

    /// Returns the stored changes in a range, with their keys as they are in the snapshot.
    fn scan(&self, range: &KeyRange, direction: Direction) -> Scan<'_> {
        let Some(stored) = &self.stored else {
            return Box::new(std::iter::empty());
        };
        let pairs = stored.scan(&self.range(range), direction);
        Box::new(pairs.map(|pair| {
            let (mut key, value) = pair?;
            key.drain(..self.prefix.len());
            Ok((key, value))
        }))
    }

    fn key(&self, key: &[u8]) -> Key {
        Key::from(&self.prefix[..]).with(key)
    }

    fn range(&self, range: &KeyRange) -> KeyRange {
        KeyRange {
            start: self.key(&range.start),
            end: match &range.end {
                Some(end) => Some(self.key(end)),
                None => KeyRange::prefix(&self.prefix).end,
            },
        }
    }
}

/// Returns the value that a stored change sets.
fn value_of(mut change: Vec<u8>) -> Option<Vec<u8>> {
    change.pop().map(|_| change)
}

struct Layered {
    layer: Layer,
    /// The snapshot, without the deleted ranges.
    below: Batch,
}

impl Read for Layered {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        match self.layer.get(key)? {
            Some(change) => Ok(value_of(change).map(Cow::Owned)),
            None => self.below.lookup(key),
        }
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let mut own = self.layer.scan(range, direction).peekable();
        let mut below = self.below.scan(range, direction).peekable();
        let mut has_failed = false;
        let next = move || -> Option<Result<Pair>> {
            while !has_failed {
                let order = match (own.peek(), below.peek()) {
                    (None, None) => return None,
                    (Some(Err(_)), _) | (Some(_), None) => Ordering::Less,
                    (_, Some(Err(_))) | (None, Some(_)) => Ordering::Greater,
                    (Some(Ok((own, _))), Some(Ok((below, _)))) => match direction {
                        Direction::Forward => own.cmp(below),
                        Direction::Reverse => below.cmp(own),
                    },
                };
                if order == Ordering::Equal {
                    below.next();
                }
                let pair = match order {
                    Ordering::Greater => below.next()?.map(Some),
                    _ => own
                        .next()?
                        .map(|(key, change)| Some((key, value_of(change)?))),
                };
                has_failed = pair.is_err();
                if let Some(pair) = pair.transpose() {
                    return Some(pair);
                }
            }
            None
        };
        Box::new(std::iter::from_fn(next))
    }

    fn file_bytes(&self, range: &KeyRange) -> Result<u64> {
        self.below.file_bytes(range)
    }

    fn is_serializable(&self) -> bool {
        self.below.is_serializable()
    }

    fn unrecorded(&self) -> Option<&dyn Snapshot> {
        self.below.unrecorded()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::engine::{Durability, Engine};
    use crate::memory::MemoryEngine;

    fn op() -> impl Strategy<Value = Op> {
        let key = || (0..12_u8).prop_map(|key| vec![key]);
        let value = prop::collection::vec(any::<u8>(), 0..3);
        prop_oneof![
            4 => (key(), value).prop_map(|(key, value)| Op::put(key, value)),
            2 => key().prop_map(Op::delete),
            1 => (0..12_u8, 1..4_u8).prop_map(|(start, keys)| Op::DeleteRange {
                range: KeyRange::new([start], [start + keys]),
            }),
        ]
    }

    proptest! {
        #[test]
        fn a_layer_reads_like_an_engine_with_its_changes(
            steps in prop::collection::vec(prop::collection::vec(op(), 0..8), 1..5),
        ) {
            let (model, other) = (MemoryEngine::new(), MemoryEngine::new());
            model.write(&steps[0], Durability::Flushed).unwrap();
            let base = model.snapshot();
            let mut layer = Layer::new(vec![7]);
            for ops in &steps[1..] {
                model.write(ops, Durability::Flushed).unwrap();
                let write = |ops: Vec<Op>| {
                    other.write(&ops, Durability::Flushed).map(|()| other.snapshot())
                };
                layer.add(ops.clone(), write).unwrap();
            }
            let (layered, model) = (layer.over(base), model.snapshot());
            for key in 0..12_u8 {
                prop_assert_eq!(layered.get(&[key]).unwrap(), model.get(&[key]).unwrap());
            }
            for direction in [Direction::Forward, Direction::Reverse] {
                let all = |read: &dyn Snapshot| {
                    let pairs = read.scan(&KeyRange::new([2], [10]), direction);
                    pairs.map(Result::unwrap).collect::<Vec<_>>()
                };
                prop_assert_eq!(all(&*layered), all(&*model));
            }
        }
    }
}
