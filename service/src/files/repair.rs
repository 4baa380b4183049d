//! Keeps the chunks on this node's disk in line with its state.
//!
//! The node fetches chunks that it lacks: it may have been stopped during an upload, be new, or
//! have a damaged disk. It removes chunks that no file needs: their upload broke off, their
//! statement failed, or the leader has removed their file.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use storage::chunks::ChunkStore;
use storage::keys::{Kind, catalog as keys};
use storage::{Direction, KeyRange, Read};
use types::Result;
use types::file::{ChunkName, FileId, FileRecord};
use types::ids::{NodeId, TableId, Version};

use super::FileService;
use super::copies::Fetched;
use super::threads::NODE;
use crate::consensus::stopping;
use crate::limits;

/// The result of comparing the chunks on the disk with the state.
#[derive(Debug, Default, PartialEq, Eq)]
struct Comparison {
    /// Chunks that files need and the disk lacks, in ascending order.
    missing: Vec<ChunkName>,
    /// Chunks on the disk that no file needs, now or later.
    unneeded: Vec<ChunkName>,
}

impl FileService {
    /// Keeps the chunks of this node complete for as long as the node runs.
    pub async fn keep_chunks(self) {
        // After a restart, the node first applies its log again. Until then its state may lack
        // files whose chunks are on the disk, and these chunks would be removed.
        if self.consensus.raft().recovered().await.is_err() {
            return;
        }
        loop {
            let compared = self.repair().await.unwrap_or_else(|error| {
                tracing::debug!(%error, "cannot compare the files with the state");
                Duration::ZERO
            });
            let pause = self.repair_interval();
            let pause = pause.max(compared * limits::FILE_REPAIR_PAUSE_FACTOR);
            let mut leadership = self.consensus.leadership_watch();
            let stopped = async { while leadership.changed().await.is_ok() {} };
            tokio::select! {
                () = stopped => return,
                () = self.consensus.raft().files_wanted() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    fn repair_interval(&self) -> Duration {
        let raft = self.consensus.raft();
        let is_voter = |node: NodeId| raft.voter_sets().iter().any(|set| set.contains(&node));
        Duration::from_millis(match is_voter(raft.node_id()) {
            true => limits::FILE_REPAIR_INTERVAL_MS,
            false => limits::FILE_REPAIR_LEARNER_INTERVAL_MS,
        })
    }

    /// Removes unneeded chunks, and fetches missing ones at a limited rate. Returns the duration of
    /// the search for them.
    async fn repair(&self) -> Result<Duration> {
        let began = Instant::now();
        let view = self.consensus.local_view();
        let chunks = Arc::clone(&self.settings.chunks);
        let compare = move || {
            let compared = compare(&*view.state, &chunks);
            for name in compared
                .as_ref()
                .map_or(&[][..], |found| found.unneeded.as_slice())
            {
                if let Err(error) = chunks.remove(name) {
                    tracing::warn!(%error, "cannot remove a part of a file");
                }
            }
            compared
        };
        let compared = tokio::task::spawn_blocking(compare).await;
        let search = began.elapsed();
        let Comparison { missing, .. } = match compared.map_err(|_| stopping())? {
            Ok(compared) => compared,
            Err(Unreadable::State(error)) => self.consensus.stored(Err(error))?,
            Err(Unreadable::Chunks(error)) => {
                tracing::warn!(%error, "cannot read the directory of files");
                return Ok(search);
            }
        };
        let report = &self.settings.report;
        report.send_modify(|report| report.missing_chunks = missing.len() as u64);
        let (mut is_complete, mut lost) = (true, 0);
        for name in &missing {
            if self.consensus.raft().disk().full {
                tracing::debug!("the disk is nearly full; not fetching missing parts of files");
                return Ok(search);
            }
            match self.fetch(NODE, *name).await? {
                Fetched::Chunk { bytes, is_stored } => {
                    is_complete &= is_stored;
                    report.send_modify(|report| report.missing_chunks -= u64::from(is_stored));
                    let pause_ms =
                        bytes.len() as u64 * 1_000 / limits::FILE_REPAIR_BYTES_PER_SECOND;
                    tokio::time::sleep(Duration::from_millis(pause_ms)).await;
                }
                Fetched::Nowhere => lost += 1,
                Fetched::Unreachable => is_complete = false,
            }
        }
        if lost > 0 {
            // This can also mean that the files were removed in the meantime.
            tracing::warn!(
                lost,
                "no node has some parts of files that the state mentions"
            );
        }
        if is_complete {
            self.settings.complete_at.send_replace(view.index);
        }
        Ok(search)
    }
}

enum Unreadable {
    State(storage::Error),
    Chunks(std::io::Error),
}

impl From<storage::Error> for Unreadable {
    fn from(error: storage::Error) -> Unreadable {
        Unreadable::State(error)
    }
}

impl From<std::io::Error> for Unreadable {
    fn from(error: std::io::Error) -> Unreadable {
        Unreadable::Chunks(error)
    }
}

/// Returns the names of the chunks of all files in the state, each with its file.
pub fn needed_chunks(state: &dyn Read) -> storage::Result<Vec<(ChunkName, FileId)>> {
    chunks_where(state, |_file| true)
}

/// Same as [`needed_chunks`], for the files in the rows of some tables.
pub fn chunks_of_tables(
    state: &dyn Read,
    tables: &BTreeSet<TableId>,
) -> storage::Result<Vec<(ChunkName, FileId)>> {
    chunks_where(state, |file| {
        file.tables().any(|table| tables.contains(&table))
    })
}

fn chunks_where(
    state: &dyn Read,
    is_wanted: impl Fn(&FileRecord) -> bool,
) -> storage::Result<Vec<(ChunkName, FileId)>> {
    let mut needed = Vec::new();
    let files = KeyRange::prefix(&Kind::File.prefix());
    for pair in state.scan(&files, Direction::Forward) {
        let (key, stored) = pair?;
        let file = file_of(&key)?;
        let (_, record) = record(&key, &stored)?;
        if is_wanted(&record) {
            needed.extend(record.chunk_names().map(|name| (name, file)));
        }
    }
    Ok(needed)
}

/// Returns the names of the chunks of the file with this key, or none if it is not in the state.
pub fn chunks_of(state: &dyn Read, key: &[u8]) -> storage::Result<Vec<(ChunkName, FileId)>> {
    let Some(stored) = state.get(key)? else {
        return Ok(Vec::new());
    };
    let file = file_of(key)?;
    let (_, record) = record(key, &stored)?;
    Ok(record.chunk_names().map(|name| (name, file)).collect())
}

fn file_of(key: &[u8]) -> storage::Result<FileId> {
    keys::split_file(key).map_err(|error| storage::Error::Corrupt {
        what: format!("the key of a file: {error}"),
    })
}

/// Compares the chunks with the files in the state.
///
/// A chunk without a file may belong to an upload whose log entry this node has not applied yet.
/// Only when the period of the upload has ended, no later entry can refer to it, see
/// [`sql::uploads`].
fn compare(state: &dyn Read, chunks: &ChunkStore) -> Result<Comparison, Unreadable> {
    let needed = needed_chunks(state)?.into_iter();
    let mut needed: Vec<ChunkName> = needed.map(|(name, _)| name).collect();
    needed.sort_unstable();
    let mut present = chunks.names()?;
    present.sort_unstable();
    let is_missing = |name: &ChunkName| present.binary_search(name).is_err();
    let mut unneeded = Vec::new();
    for name in &present {
        if needed.binary_search(name).is_ok() {
            continue;
        }
        let is_over = match chunks.file_of(name)? {
            Some(file) => sql::uploads::has_ended(state, file.period)?,
            // A chunk without a readable header is damaged. Other nodes have copies of it.
            None => true,
        };
        if is_over {
            unneeded.push(*name);
        }
    }
    needed.retain(is_missing);
    Ok(Comparison {
        missing: needed,
        unneeded,
    })
}

/// Removes a chunk of a failed upload. Keeps it if the state has its file, because then the upload
/// has not failed.
pub(super) fn remove_failed(
    state: &dyn Read,
    chunks: &ChunkStore,
    name: &ChunkName,
) -> std::io::Result<()> {
    if let Some(file) = chunks.file_of(name)? {
        let known = state.get(&keys::file(file));
        if known.map_err(std::io::Error::other)?.is_none() {
            chunks.remove(name)?;
        }
    }
    Ok(())
}

/// Decodes the record of a file, with its version.
pub(super) fn record(key: &[u8], stored: &[u8]) -> storage::Result<(Version, FileRecord)> {
    let corrupt = |problem: String| storage::Error::Corrupt {
        what: format!("the record of file {:?}: {problem}", keys::split_file(key)),
    };
    let (version, record) =
        Version::split(stored).ok_or_else(|| corrupt("it is too short".to_owned()))?;
    let record = FileRecord::decode(record).map_err(|e| corrupt(e.to_string()))?;
    Ok((version, record))
}

#[cfg(test)]
mod tests {
    use storage::chunks::header;
    use storage::memory::MemoryEngine;
    use storage::{Durability, Engine, Op};

    use super::*;

    fn file(period: u32, number: u8) -> FileId {
        FileId {
            period,
            number: [number; 16],
        }
    }

    fn put(engine: &MemoryEngine, key: Vec<u8>, value: &[u8]) {
        let value = [&Version::default().to_bytes()[..], value].concat();
        let put = Op::Put { key, value };
        engine.write(&[put], Durability::Flushed).unwrap();
    }

    #[test]
    fn chunks_are_compared_with_the_state() {
        let directory = tempfile::tempdir().unwrap();
        let chunks = ChunkStore::open(directory.path()).unwrap();
        let store = |file| chunks.put(&header(file, 0)).unwrap();
        let (known, pending, old) = (store(file(1, 1)), store(file(2, 2)), store(file(1, 3)));
        let missing = [7; 32];
        let engine = MemoryEngine::new();
        let record = FileRecord {
            chunks: [known, missing].concat().into(),
            ..FileRecord::default()
        };
        put(&engine, keys::file(file(1, 1)), &record.encode_to_vec());
        let compared = || compare(&*engine.snapshot(), &chunks).ok().unwrap();
        let nothing_ended = Comparison {
            missing: vec![missing],
            unneeded: Vec::new(),
        };
        assert_eq!(compared(), nothing_ended);
        for period in [2, 3] {
            put(
                &engine,
                keys::upload_period(period),
                &u64::from(period).to_be_bytes(),
            );
        }
        let period_1_ended = Comparison {
            unneeded: vec![old],
            ..nothing_ended
        };
        assert_eq!(compared(), period_1_ended);
        assert!(chunks.has(&pending).unwrap());

        for name in [known, pending] {
            remove_failed(&*engine.snapshot(), &chunks, &name).unwrap();
        }
        assert!(chunks.has(&known).unwrap() && !chunks.has(&pending).unwrap());
    }
}
