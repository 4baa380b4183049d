//! Writes and reads the checkpoint file of an in-memory engine.
//!
//! ```text
//! file := magic (8 bytes) count (u64) pair* crc32 of all bytes before it (u32)
//! ```
//! Numbers are big-endian. [`crate::pairs`] encodes the pairs. They are in ascending order of their
//! keys.

use std::fs;
use std::path::Path;

use super::map::Map;
use crate::engine::{Direction, KeyRange};
use crate::error::{Error, Result};
use crate::files::{sync_parent, write_atomically};
use crate::pairs;

const FILE: &str = "PAIRS";
const MAGIC: &[u8; 8] = b"DUETMEM1";

/// Writes `map` to the new directory `dir`.
pub(super) fn write(map: &Map, dir: &Path) -> Result<()> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend_from_slice(&(map.len() as u64).to_be_bytes());
    let all = KeyRange {
        start: Vec::new().into(),
        end: None,
    };
    for (key, value) in map.range(&all, Direction::Forward) {
        pairs::put(&mut bytes, key, value)?;
    }
    let crc = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&crc.to_be_bytes());

    fs::create_dir(dir).map_err(|e| Error::io("create", dir, &e))?;
    write_atomically(&dir.join(FILE), &bytes)?;
    sync_parent(dir)
}

/// Reads a checkpoint from `dir`.
pub(super) fn read(dir: &Path) -> Result<Map> {
    let path = dir.join(FILE);
    let bytes = fs::read(&path).map_err(|e| Error::io("read", &path, &e))?;
    parse(&bytes).ok_or_else(|| Error::Corrupt {
        what: format!("{} is damaged or not a checkpoint", path.display()),
    })
}

fn parse(bytes: &[u8]) -> Option<Map> {
    let (body, crc) = bytes.split_last_chunk::<4>()?;
    if crc32fast::hash(body) != u32::from_be_bytes(*crc) {
        return None;
    }
    let mut rest = body.strip_prefix(MAGIC)?;
    let (count, after) = rest.split_first_chunk::<8>()?;
    rest = after;
    let mut map = Map::default();
    for _ in 0..u64::from_be_bytes(*count) {
        let (key, value) = pairs::take(&mut rest)?;
        map.insert(key, value);
    }
    rest.is_empty().then_some(map)
}
