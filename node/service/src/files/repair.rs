//! Keeps the chunks on this node's disk in line with its state.
//!
//! The node fetches chunks that it lacks: it may have been stopped during an upload, be new, or
//! have a damaged disk. It removes chunks that no file needs: their upload broke off, their
//! statement failed, or the leader has removed their file.
//! It does not fetch the chunks of files in a bucket, and moves those that it has to its cache.
//!
//! Most rounds compare only recent files and chunks. A round compares all of them after a start, a
//! snapshot or the removal of a file, when the leader asks, and once in each interval of the sweep.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use prost::Message;
use storage::chunks::{ChunkStore, HEADER_BYTES};
use storage::keys::{Kind, catalog as keys};
use storage::{Direction, KeyRange, Read, file_copies};
use types::Result;
use types::file::{ChunkName, FileId, FileRecord, UploadPeriod};
use types::ids::{NodeId, TableId, Version};
use types::limits::FILE_CHUNK_BYTES;

use super::FileService;
use super::bucket::steps::{Motion, may_release};
use super::copies::Fetched;
use super::threads::NODE;
use crate::limits;
use crate::state::consensus::stopping;
use crate::upkeep::driver::Task;

/// The result of comparing the chunks on the disk with the state.
#[derive(Debug, Default, PartialEq, Eq)]
struct Comparison {
    /// Chunks that files need and the disk lacks, each with the period of its file.
    missing: Vec<(ChunkName, UploadPeriod)>,
    /// Chunks on the disk that no file needs, now or later.
    unneeded: Vec<ChunkName>,
    /// Recent chunks that are needed, and whose period has ended.
    to_settle: Vec<ChunkName>,
    /// Chunks on the disk whose files are in the bucket.
    to_release: Vec<(ChunkName, FileId)>,
    /// The first period that can still get new files.
    first_open: UploadPeriod,
}

/// The knowledge that one round leaves for the next.
#[derive(Default)]
struct Known {
    /// The node has the chunks of all earlier periods.
    complete_before: UploadPeriod,
    /// True if all chunks were compared, and there has been no reason to do so again.
    is_current: bool,
    /// The files that could move after the state of that round.
    motion: Motion,
}

impl FileService {
    /// Keeps the chunks of this node complete for as long as the node runs.
    pub(crate) async fn keep_chunks(self, mut task: Task) {
        let raft = self.consensus.raft();
        // After a restart, the node first applies its log again. Until then its state may lack
        // files whose chunks are on the disk, and these chunks would be removed.
        if raft.recovered().await.is_err() {
            return;
        }
        let removals = raft.key_watch(vec![Kind::File.prefix()]);
        let (mut known, mut whole_at, mut rest) =
            (Known::default(), Instant::now(), Duration::ZERO);
        let mut asked_at: Option<Instant> = None;
        loop {
            known.is_current &= removals.changed().now_or_never().is_none()
                && whole_at.elapsed() < self.settings.sweep_interval;
            let is_whole = !known.is_current && whole_at.elapsed() >= rest;
            let compared = self.repair(is_whole, &mut known).await.map_err(Into::into);
            let compared = task.report(compared).unwrap_or_default();
            let mut pause = self.repair_interval().min(self.settings.sweep_interval);
            match (is_whole, compared * limits::FILE_REPAIR_PAUSE_FACTOR) {
                (true, least) => (whole_at, rest) = (Instant::now(), least),
                (false, least) => pause = pause.max(least),
            }
            tokio::select! {
                () = raft.files_wanted() => {
                    // The leader repeats its question until this node has all files.
                    if asked_at.is_none_or(|at| at.elapsed() >= rest) {
                        asked_at = Some(Instant::now());
                        (known.is_current, rest) = (false, Duration::ZERO);
                    }
                }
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
    async fn repair(&self, is_whole: bool, known: &mut Known) -> Result<Duration> {
        let began = Instant::now();
        let view = self.consensus.local_view();
        let state = Arc::clone(&view.state);
        let motion = self.consensus.blocking(move || Motion::of(&*state)).await?;
        if let Some(period) = known.motion.returned_from(motion) {
            known.complete_before = known.complete_before.min(period);
        }
        let chunks = Arc::clone(&self.settings.chunks);
        let from = (!is_whole).then_some(known.complete_before);
        let compare = move || {
            let mut found = compare(&*view.state, &chunks, from)?;
            prune_cache(&*view.state, &chunks)?;
            let search = began.elapsed();
            found.unneeded.retain(|name| {
                !chunks.remove(name).unwrap_or_else(|error| {
                    tracing::warn!(%error, "cannot remove a part of a file");
                    false
                })
            });
            settle(&chunks, &found.to_settle);
            Ok((found, search))
        };
        let compared = tokio::task::spawn_blocking(compare).await;
        let (mut found, search) = match compared.map_err(|_| stopping())? {
            Ok(compared) => compared,
            Err(Unreadable::State(error)) => self.consensus.stored(Err(error))?,
            Err(Unreadable::Chunks(error)) => {
                tracing::warn!(%error, "cannot read the directory of files");
                return Ok(began.elapsed());
            }
        };
        // Only a whole comparison finds the settled chunks of files that have moved.
        let moved_from = std::mem::replace(&mut known.motion, motion).moved_from(motion);
        known.is_current &= moved_from.is_none_or(|period| period >= found.first_open);
        let released = self.release(std::mem::take(&mut found.to_release)).await;
        known.is_current |= is_whole && found.unneeded.is_empty() && released.is_ok();
        let periods = found.missing.iter().map(|(_, period)| *period);
        known.complete_before = periods.fold(found.first_open, UploadPeriod::min);
        if self.fetch_missing(&found, known).await? {
            self.settings.complete_at.send_replace(view.index);
        }
        Ok(search)
    }

    /// Returns true if this node now has each missing chunk that any member has.
    async fn fetch_missing(&self, found: &Comparison, known: &mut Known) -> Result<bool> {
        let report = &self.settings.report;
        report.send_modify(|report| report.missing_chunks = found.missing.len() as u64);
        let (mut is_complete, mut lost) = (true, 0);
        for &(name, period) in &found.missing {
            if self.consensus.raft().disk().full {
                tracing::debug!("the disk is nearly full; not fetching missing parts of files");
                return Ok(false);
            }
            let began = tokio::time::Instant::now();
            match self.fetch(NODE, name, true).await? {
                Fetched::Chunk { bytes, is_stored } => {
                    is_complete &= is_stored;
                    report.send_modify(|report| report.missing_chunks -= u64::from(is_stored));
                    if period < found.first_open {
                        let chunks = Arc::clone(&self.settings.chunks);
                        let settled = tokio::task::spawn_blocking(move || settle(&chunks, &[name]));
                        settled.await.map_err(|_| stopping())?;
                    }
                    let least_ms =
                        bytes.len() as u64 * 1_000 / limits::FILE_REPAIR_BYTES_PER_SECOND;
                    tokio::time::sleep_until(began + Duration::from_millis(least_ms)).await;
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
        } else if is_complete {
            known.complete_before = found.first_open;
        }
        Ok(is_complete)
    }
}

/// Settles chunks. The next round repeats this after a failure.
fn settle(chunks: &ChunkStore, names: &[ChunkName]) {
    if let Err(error) = names.iter().try_for_each(|name| chunks.settle(name)) {
        tracing::warn!(%error, "cannot move a part of a file to its directory");
    }
}

/// Removes the cached chunks of files that were removed or have come home.
fn prune_cache(state: &dyn Read, chunks: &ChunkStore) -> storage::Result<()> {
    for (name, file) in chunks.cache().chunks() {
        if file_copies::complete(state, file)?.is_none()
            && let Err(error) = chunks.cache().remove(&name)
        {
            tracing::warn!(%error, "cannot remove a part of a file from the cache");
        }
    }
    Ok(())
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

/// Returns the names of the chunks of the files in the rows of some tables, each with its file.
/// Leaves out lost files.
pub fn chunks_of_tables(
    state: &dyn Read,
    tables: &BTreeSet<TableId>,
) -> storage::Result<Vec<(ChunkName, FileId)>> {
    let mut needed = Vec::new();
    let files = KeyRange::prefix(&Kind::File.prefix());
    for pair in state.scan(&files, Direction::Forward) {
        let (key, stored) = pair?;
        let file = file_of(&key)?;
        let (_, record) = record(&key, &stored)?;
        if !record.lost && record.tables().any(|table| tables.contains(&table)) {
            needed.extend(record.chunk_names().map(|name| (name, file)));
        }
    }
    Ok(needed)
}

/// A chunk, as the record of its file describes it.
#[derive(Clone, Copy, Debug)]
pub struct Chunk {
    /// The hash of its bytes.
    pub name: ChunkName,
    /// The file that it belongs to.
    pub file: FileId,
    /// Its size, with the header.
    pub bytes: usize,
    /// Its position in the file, from 0.
    pub number: u32,
}

impl Chunk {
    /// Returns the chunks of a file, in order.
    pub(super) fn all(file: FileId, record: &FileRecord) -> impl Iterator<Item = Chunk> {
        let size = usize::try_from(record.size).unwrap_or(usize::MAX);
        record
            .chunk_names()
            .zip(0_u32..)
            .map(move |(name, number)| {
                let left = size.saturating_sub(number as usize * FILE_CHUNK_BYTES);
                let bytes = HEADER_BYTES + left.min(FILE_CHUNK_BYTES);
                Chunk {
                    name,
                    file,
                    bytes,
                    number,
                }
            })
    }
}

/// Returns the chunks that a backup has of the file with this key: none if the file is lost, or is
/// not in the state.
pub fn chunks_of(state: &dyn Read, key: &[u8]) -> storage::Result<Vec<Chunk>> {
    let Some(stored) = state.get(key)? else {
        return Ok(Vec::new());
    };
    let file = file_of(key)?;
    let (_, record) = record(key, &stored)?;
    Ok(Chunk::all(file, &record).filter(|_| !record.lost).collect())
}

pub(super) fn file_of(key: &[u8]) -> storage::Result<FileId> {
    keys::split_file(key).map_err(|error| storage::Error::Corrupt {
        what: format!("the key of a file: {error}"),
    })
}

/// Compares the recent chunks with the files from the period `from` on, or for `None` all chunks
/// with all files.
///
/// A chunk without a file may belong to an upload whose log entry this node has not applied yet.
/// Only when the period of the upload has ended, no later entry can refer to it, see
/// [`sql::uploads`].
fn compare(
    state: &dyn Read,
    chunks: &ChunkStore,
    from: Option<UploadPeriod>,
) -> Result<Comparison, Unreadable> {
    let mut found = Comparison {
        first_open: sql::uploads::first_open(state)?,
        ..Comparison::default()
    };
    let needed = needed_from(state, from.unwrap_or_default())?;
    let mut is_listed = vec![false; needed.len()];
    let settled = (0..=u8::MAX).filter(|_| from.is_none()).map(Some);
    for directory in settled.chain([None]) {
        for name in directory.map_or_else(|| chunks.recent(), |first| chunks.settled(first))? {
            let (period, is_needed) = match needed.binary_search_by(|(of, ..)| of.cmp(&name)) {
                Ok(at) => {
                    is_listed[at] = true;
                    (Some(needed[at].1), true)
                }
                Err(_) => match chunks.file_of(&name)? {
                    Some(file) if may_release(state, file)? => {
                        found.to_release.push((name, file));
                        continue;
                    }
                    Some(file) => {
                        let own = load(state, file)?.unwrap_or_default().1;
                        let is_own = own.chunk_names().any(|of| of == name);
                        (Some(file.period), is_own)
                    }
                    // The chunk is damaged. Other nodes have copies of it.
                    None => (None, false),
                },
            };
            match (period.is_none_or(|of| of < found.first_open), is_needed) {
                (true, false) => found.unneeded.push(name),
                (true, true) if directory.is_none() => found.to_settle.push(name),
                _ => {}
            }
        }
    }
    for ((name, period, is_lost), is_listed) in needed.into_iter().zip(is_listed) {
        if !is_listed && !is_lost && !chunks.has(&name)? {
            found.missing.push((name, period));
        }
    }
    Ok(found)
}

/// Returns the chunks of the files from a period on, in ascending order, each with its period and
/// true if its file is lost. Leaves out the files in a bucket.
fn needed_from(
    state: &dyn Read,
    period: UploadPeriod,
) -> storage::Result<Vec<(ChunkName, UploadPeriod, bool)>> {
    let (mut needed, number) = (Vec::new(), [0; 16]);
    let files = KeyRange {
        start: keys::file(FileId { period, number }),
        ..KeyRange::prefix(&Kind::File.prefix())
    };
    for pair in state.scan(&files, Direction::Forward) {
        let (key, stored) = pair?;
        let (file, (_, record)) = (file_of(&key)?, record(&key, &stored)?);
        if file_copies::complete(state, file)?.is_none() {
            needed.extend(
                record
                    .chunk_names()
                    .map(|name| (name, file.period, record.lost)),
            );
        }
    }
    needed.sort_unstable();
    Ok(needed)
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

/// Returns the record of a file with its version, if the state has it.
pub(super) fn load(
    state: &dyn Read,
    file: FileId,
) -> storage::Result<Option<(Version, FileRecord)>> {
    let key = keys::file(file);
    let stored = state.get(&key)?;
    stored.map(|stored| record(&key, &stored)).transpose()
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
    use types::files_to::{FilesTo, HOME, Place};

    use super::*;

    fn file(period: u32, number: u8) -> FileId {
        FileId {
            period,
            number: [number; 16],
        }
    }

    fn put(engine: &MemoryEngine, key: Vec<u8>, value: &[u8]) {
        let value = [&Version::default().to_bytes()[..], value].concat();
        let put = Op::put(key, value);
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
        put(
            &engine,
            keys::file(file(1, 1)).into(),
            &record.encode_to_vec(),
        );
        let compared = |from| compare(&*engine.snapshot(), &chunks, from).ok().unwrap();
        let nothing_ended = Comparison {
            missing: vec![(missing, 1)],
            ..Comparison::default()
        };
        assert_eq!(compared(None), nothing_ended);
        for period in [2, 3] {
            put(
                &engine,
                keys::upload_period(period).into(),
                &u64::from(period).to_be_bytes(),
            );
        }
        let period_1_ended = Comparison {
            unneeded: vec![old],
            to_settle: vec![known],
            first_open: 2,
            ..nothing_ended
        };
        assert_eq!(compared(None), period_1_ended);
        let of_recent_files = Comparison {
            missing: Vec::new(),
            ..period_1_ended
        };
        assert_eq!(compared(Some(2)), of_recent_files);

        // Only a whole comparison lists the settled chunks.
        settle(&chunks, &[known, old]);
        for (from, unneeded) in [(Some(1), Vec::new()), (None, vec![old])] {
            let expected = Comparison {
                missing: vec![(missing, 1)],
                unneeded,
                first_open: 2,
                ..Comparison::default()
            };
            assert_eq!(compared(from), expected);
        }
        assert!(chunks.has(&pending).unwrap());

        for name in [known, pending] {
            remove_failed(&*engine.snapshot(), &chunks, &name).unwrap();
        }
        assert!(chunks.has(&known).unwrap() && !chunks.has(&pending).unwrap());

        // A file in a bucket lacks nothing, and keeps its chunks only while it is coming home.
        put(&engine, keys::file_copy(file(1, 1)).into(), &[1; 12]);
        for (current, to_release) in [(1, vec![(known, file(1, 1))]), (HOME, Vec::new())] {
            let places = vec![Place::default()];
            let setting = FilesTo { places, current }.encode_to_vec();
            put(&engine, storage::keys::meta::files_to().into(), &setting);
            let expected = Comparison {
                unneeded: vec![old],
                to_release,
                first_open: 2,
                ..Comparison::default()
            };
            assert_eq!(compared(None), expected);
        }
    }
}
