//! Divides a copy of the state into parts, for a backup. Chunks of files are put into parts of the
//! same form.
//!
//! A part is a list of pairs:
//!
//! ```text
//! pair := key length (u32, big-endian) key value length (u32, big-endian) value
//! ```
//! All parts together hold the pairs in the order of their keys. The end of a part depends only on
//! the pairs in it, so all nodes produce the same parts. Where the data has not changed, a later
//! backup has the same parts, which are stored only once.

use crate::chain;
use crate::engine::{Direction, KeyRange, Op, Read};
use crate::error::{Error, Result};
use crate::keys::{Kind, meta};
use crate::limits::BACKUP_PART_BYTES;
use crate::pairs;

/// Some pairs of the state, all with the same key kind, or some chunks of files with their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// The encoded pairs.
    pub bytes: Vec<u8>,
    /// Number of pairs.
    pub pairs: u64,
}

impl Part {
    /// Adds a pair. Returns true if the part is then complete, so that the next pair begins a new
    /// one.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        let before = self.bytes.len();
        pairs::put(&mut self.bytes, key, value)?;
        self.pairs += 1;
        Ok(ends_part(self.bytes.len(), self.bytes.len() - before, key))
    }
}

/// Finds the end of a [`Part`] from the sizes of its values.
#[derive(Debug, Default)]
pub struct Cutter {
    bytes: usize,
}

impl Cutter {
    /// Returns the result that [`Part::add`] has for a value of this size.
    pub fn ends_after(&mut self, key: &[u8], value_bytes: usize) -> bool {
        let pair_bytes = 2 * size_of::<u32>() + key.len() + value_bytes;
        self.bytes += pair_bytes;
        ends_part(self.bytes, pair_bytes, key)
    }
}

/// Passes each part of the state to `take`, until `take` returns false. Leaves out the records that
/// identify the cluster and its nodes, including the key that signs tokens.
pub fn copy(state: &dyn Read, mut take: impl FnMut(Part) -> bool) -> Result<()> {
    let cluster = meta::cluster();
    for kind in Kind::ALL {
        if matches!(kind, Kind::Node | Kind::NodeNonce) {
            continue;
        }
        let mut part = Part::default();
        for pair in state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward) {
            let (key, value) = pair?;
            if key == cluster {
                continue;
            }
            if part.add(&key, &value)? && !take(std::mem::take(&mut part)) {
                return Ok(());
            }
        }
        if part.pairs > 0 && !take(part) {
            return Ok(());
        }
    }
    Ok(())
}

/// Returns true if a part ends after the pair that was just added. `part_bytes` is the size of the
/// part with this pair, and `pair_bytes` that of the pair alone. This is content-defined chunking:
/// between the minimum and the maximum size of a part, a hash of the key decides. So a change of
/// the data affects only the parts near it.
fn ends_part(part_bytes: usize, pair_bytes: usize, key: &[u8]) -> bool {
    let drawn = || chain::link(0, &[key]) % BACKUP_PART_BYTES as u64;
    part_bytes >= 4 * BACKUP_PART_BYTES
        || (part_bytes >= BACKUP_PART_BYTES && drawn() < pair_bytes as u64)
}

/// Returns the pairs of a part. The last one is [`Error::Corrupt`] if the part is incomplete.
pub fn split(part: &[u8]) -> impl Iterator<Item = Result<(&[u8], &[u8])>> {
    let mut rest = part;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let pair = pairs::take(&mut rest);
        if pair.is_none() {
            rest = &[];
        }
        Some(pair.ok_or_else(|| Error::Corrupt {
            what: "a part of a backup ends in the middle of a pair".to_owned(),
        }))
    })
}

/// Returns the changes that write the pairs of a part of the state.
///
/// # Errors
/// [`Error::Corrupt`] if the part is incomplete. [`Error::Foreign`] if it has a key that this build
/// does not know.
pub fn decode(part: &[u8]) -> Result<Vec<Op>> {
    let mut ops = Vec::new();
    for pair in split(part) {
        let (key, value) = pair?;
        if Kind::of(key).is_none() {
            return Err(Error::Foreign {
                what:
                    "the backup was made by a newer version of duet; restore it with that version"
                        .to_owned(),
            });
        }
        ops.push(Op::put(key.to_vec(), value.to_vec()));
    }
    Ok(ops)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::engine::{Durability, Engine};
    use crate::keys::{catalog, topics};
    use crate::memory::MemoryEngine;

    fn put(key: Vec<u8>, value: &[u8]) -> Op {
        Op::put(key, value.to_vec())
    }

    fn parts(engine: &MemoryEngine) -> Vec<Part> {
        let mut parts = Vec::new();
        let all = |part| {
            parts.push(part);
            true
        };
        copy(&*engine.snapshot(), all).unwrap();
        parts
    }

    #[test]
    fn a_cutter_ends_a_part_where_its_values_would() {
        let (mut part, mut cutter, value) = (Part::default(), Cutter::default(), vec![0; 300_000]);
        for key in 0..60 {
            let ends = part.add(&[key], &value).unwrap();
            assert_eq!(cutter.ends_after(&[key], value.len()), ends);
            assert_eq!(cutter.bytes, part.bytes.len());
        }
    }

    #[test]
    fn a_copy_has_everything_except_the_identity_of_the_cluster() {
        let engine = MemoryEngine::new();
        let kept = [
            put(meta::applied().into(), b"position"),
            put(catalog::user("root").into(), b"account"),
            put(topics::message(1, 0, 7).into(), b"message"),
        ];
        let left_out = [
            put(meta::cluster().into(), b"the key that signs tokens"),
            put(catalog::node(1).into(), b"nonce"),
            put(catalog::node_nonce(b"nonce").into(), b"1"),
        ];
        engine
            .write(&[&kept[..], &left_out].concat(), Durability::Flushed)
            .unwrap();
        let parts = parts(&engine);
        assert_eq!(
            parts.iter().map(|part| part.pairs).collect::<Vec<_>>(),
            [1; 3]
        );
        let copied: Vec<Op> = parts
            .iter()
            .flat_map(|part| decode(&part.bytes).unwrap())
            .collect();
        assert_eq!(copied, kept);
    }

    #[test]
    fn a_change_affects_few_parts() {
        const MESSAGES: u64 = 1_500;
        let value = vec![7; 32 * 1024];
        let engine = MemoryEngine::new();
        let messages: Vec<Op> = (0..MESSAGES)
            .map(|offset| put(topics::message(1, 0, 2 * offset).into(), &value))
            .collect();
        engine.write(&messages, Durability::Flushed).unwrap();
        let before = parts(&engine);
        assert_eq!(before.iter().map(|part| part.pairs).sum::<u64>(), MESSAGES);
        let (last, others) = before.split_last().unwrap();
        assert!(last.bytes.len() < 5 * BACKUP_PART_BYTES);
        for part in others {
            let len = part.bytes.len();
            assert!(
                (BACKUP_PART_BYTES..5 * BACKUP_PART_BYTES).contains(&len),
                "{len}"
            );
        }

        let added = put(topics::message(1, 0, 1).into(), &value);
        engine.write(&[added], Durability::Flushed).unwrap();
        let known: BTreeSet<Vec<u8>> = before.into_iter().map(|part| part.bytes).collect();
        let after = parts(&engine);
        let new = after.iter().filter(|part| !known.contains(&part.bytes));
        assert!(new.count() <= after.len() / 2, "{} parts", after.len());
    }

    #[test]
    fn incomplete_and_unknown_parts_are_refused() {
        let mut part = Vec::new();
        pairs::put(&mut part, &catalog::user("root"), b"account").unwrap();
        let cut = decode(&part[..part.len() - 1]);
        assert!(matches!(cut, Err(Error::Corrupt { .. })), "{cut:?}");
        let mut unknown = Vec::new();
        pairs::put(&mut unknown, &[0, 1, 255, 0], b"").unwrap();
        let refused = decode(&unknown);
        assert!(matches!(refused, Err(Error::Foreign { .. })), "{refused:?}");
    }
}
