//! The log marker: a small file with a lower bound of the durable log index and of the last vote's
//! term.
//!
//! RocksDB does not notice if the end of its last WAL is missing. If the file was truncated between
//! two records, or deleted, RocksDB opens a shorter log without an error. If a node with a
//! shortened log took part in elections, committed entries could be lost. So a log that ends before
//! the index in its marker has lost its end, and the node must not start. The vote is in the same
//! WAL. A node that has lost its vote could vote for an earlier leader than before, and two leaders
//! could commit different entries.
//!
//! ```text
//! file := slot (4096 bytes) slot (4096 bytes)
//! slot := magic (4 bytes) sequence (u64) index (u64) term (u64) term of the vote (u64)
//!         crc32 of all bytes before it (u32) zeros
//! ```
//! Numbers are big-endian. Writes alternate between the slots, so an interrupted write damages only
//! one of them. The slot with the higher sequence number is the current one. An unused slot
//! contains only zeros.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use types::ids::{LogIndex, Term};

use crate::error::{Error, Result};
use crate::files::write_atomically;

const MAGIC: &[u8; 4] = b"DMK2";
/// Size of a slot. It is at least the size of a disk's sector, so one interrupted write cannot
/// damage both slots.
const SLOT_BYTES: usize = 4096;
/// Number of bytes of a slot that are used.
const RECORD_BYTES: usize = 40;

/// The durable part of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durable {
    /// Index of the last durable entry.
    pub index: LogIndex,
    /// Term of that entry.
    pub term: Term,
    /// Term of the last durable vote; 0 without a vote.
    pub vote_term: Term,
}

/// An open log marker.
///
/// The marker is never ahead of the log, because the log is synced before
/// [`record`](LogMarker::record), and truncated after [`lower`](LogMarker::lower).
#[derive(Debug)]
pub struct LogMarker {
    path: PathBuf,
    file: File,
    recorded: Option<Durable>,
    sequence: u64,
    /// The error of a failed write. The content of the file is then unknown, and another fsync
    /// could succeed without writing it.
    failure: Option<Error>,
}

impl LogMarker {
    /// Opens the marker and returns its content. Creates the file if it does not exist.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the file is damaged. One damaged slot is accepted, since a crash can
    /// cause it.
    pub fn open(path: &Path) -> Result<(LogMarker, Option<Durable>)> {
        if !fs::exists(path).map_err(|e| Error::io("open", path, &e))? {
            write_atomically(path, &[0; 2 * SLOT_BYTES])?;
        }
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(path)
            .map_err(|e| Error::io("open", path, &e))?;
        let bytes = fs::read(path).map_err(|e| Error::io("read", path, &e))?;
        let (sequence, recorded) = parse(&bytes).ok_or_else(|| Error::Corrupt {
            what: format!("{} is damaged or not a log marker", path.display()),
        })?;
        let marker = LogMarker {
            path: path.to_owned(),
            file,
            recorded,
            sequence,
            failure: None,
        };
        Ok((marker, recorded))
    }

    /// Raises the marker. Must be called after the log, up to and including `durable.index`, and
    /// the vote have become durable. The marker is durable when this returns.
    ///
    /// # Panics
    /// If the index or the vote's term is lower than before. A log is truncated only after
    /// [`lower`](LogMarker::lower), and the term of the vote never decreases.
    pub fn record(&mut self, durable: Durable) -> Result<()> {
        let recorded = self.recorded.unwrap_or_default();
        assert!(
            durable.index >= recorded.index && durable.vote_term >= recorded.vote_term,
            "{durable:?} is lower than the recorded {recorded:?}"
        );
        self.set(durable)
    }

    /// Lowers the marker to `index` if it is higher. Must be called before the entries after
    /// `index` are removed. The marker is durable when this returns.
    pub fn lower(&mut self, index: LogIndex, term: Term) -> Result<()> {
        match self.recorded {
            Some(recorded) if recorded.index > index => self.set(Durable {
                index,
                term,
                ..recorded
            }),
            _ => Ok(()),
        }
    }

    fn set(&mut self, durable: Durable) -> Result<()> {
        if let Some(first) = &self.failure {
            return Err(first.repeated(&self.path));
        }
        if self.recorded == Some(durable) {
            return Ok(());
        }
        let sequence = self.sequence + 1;
        let offset = if sequence.is_multiple_of(2) {
            0
        } else {
            SLOT_BYTES as u64
        };
        self.write_slot(&slot(sequence, durable), offset)
            .inspect_err(|error| self.failure = Some(error.clone()))?;
        self.sequence = sequence;
        self.recorded = Some(durable);
        Ok(())
    }

    fn write_slot(&self, slot: &[u8], offset: u64) -> Result<()> {
        self.file
            .write_all_at(slot, offset)
            .map_err(|e| Error::io("write", &self.path, &e))?;
        self.file
            .sync_data()
            .map_err(|e| Error::io("sync", &self.path, &e))
    }
}

fn slot(sequence: u64, durable: Durable) -> [u8; RECORD_BYTES] {
    let mut bytes = [0; RECORD_BYTES];
    bytes[..4].copy_from_slice(MAGIC);
    bytes[4..12].copy_from_slice(&sequence.to_be_bytes());
    bytes[12..20].copy_from_slice(&durable.index.to_be_bytes());
    bytes[20..28].copy_from_slice(&durable.term.to_be_bytes());
    bytes[28..36].copy_from_slice(&durable.vote_term.to_be_bytes());
    let crc = crc32fast::hash(&bytes[..36]);
    bytes[36..].copy_from_slice(&crc.to_be_bytes());
    bytes
}

/// Returns the last sequence number and its content. Returns none if the bytes are not a valid
/// marker.
fn parse(bytes: &[u8]) -> Option<(u64, Option<Durable>)> {
    if bytes.len() != 2 * SLOT_BYTES {
        return None;
    }
    let (first, second) = bytes.split_at(SLOT_BYTES);
    if bytes.iter().all(|byte| *byte == 0) {
        return Some((0, None));
    }
    let newest = [first, second]
        .into_iter()
        .filter_map(parse_slot)
        .max_by_key(|(seq, _)| *seq);
    match newest {
        Some((sequence, durable)) => Some((sequence, Some(durable))),
        // The very first write was interrupted. The other slot is unused, so nothing was recorded
        // yet.
        None if first.iter().all(|byte| *byte == 0) => Some((0, None)),
        None => None,
    }
}

fn parse_slot(slot: &[u8]) -> Option<(u64, Durable)> {
    let (record, _) = slot.split_first_chunk::<RECORD_BYTES>()?;
    let number = |at: usize| {
        record[at..]
            .first_chunk::<8>()
            .map(|b| u64::from_be_bytes(*b))
    };
    let durable = Durable {
        index: number(12)?,
        term: number(20)?,
        vote_term: number(28)?,
    };
    let sequence = number(4)?;
    (*record == self::slot(sequence, durable)).then_some((sequence, durable))
}
