//! Gets the chunks that this node lacks, and moves those of files in the bucket to its cache.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use storage::file_copies::{self, FileCopy};
use types::Result;
use types::file::{ChunkName, FileId};
use types::files_to::FilesTo;
use types::ids::LogIndex;

use super::steps::may_release;
use super::{BUCKET_TIMEOUT, object, unavailable};
use crate::files::copies::Fetched;
use crate::files::{Chunk, FileService, NODE};
use crate::limits::{BUCKET_BACKUP_RETRY_MS, BUCKET_LOOK_INTERVAL_MS};
use crate::state::consensus::View;

/// The copies from which a file can be read, and the setting with their places.
struct Sources(Vec<FileCopy>, FilesTo);

impl FileService {
    /// Gets a chunk from the bucket or from another node.
    pub(in crate::files) async fn cold_chunk(&self, user: &str, chunk: Chunk) -> Result<Bytes> {
        let known = self.sources(self.consensus.local_view(), chunk.file)?;
        let found = self.read_from(&known, user, chunk).await;
        if found.is_ok() || known.1.places.is_empty() {
            return found;
        }
        // The file may have moved meanwhile.
        let now = self.sources(self.latest_view().await?, chunk.file)?;
        match now.0 == known.0 {
            true => found,
            false => self.read_from(&now, user, chunk).await,
        }
    }

    /// Returns a chunk for a backup, which should survive a short outage of the bucket.
    pub(crate) async fn chunk_for_backup(&self, chunk: Chunk) -> Result<Bytes> {
        let until = Instant::now() + Duration::from_millis(BUCKET_BACKUP_RETRY_MS);
        loop {
            let found = self.chunk(NODE, chunk).await;
            if found.is_ok() || Instant::now() >= until {
                return found;
            }
            let Sources(copies, _) = self.sources(self.consensus.local_view(), chunk.file)?;
            if copies.is_empty() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(BUCKET_LOOK_INTERVAL_MS)).await;
        }
    }

    pub(super) async fn latest_view(&self) -> Result<View> {
        let deadline = Instant::now() + BUCKET_TIMEOUT;
        self.consensus.linearizable_view(deadline).await
    }

    fn sources(&self, View { state, .. }: View, file: FileId) -> Result<Sources> {
        let (_, setting) = self.consensus.stored(file_copies::setting(&*state))?;
        let copies = file_copies::readable(&*state, file);
        Ok(Sources(self.consensus.stored(copies)?, setting))
    }

    async fn read_from(&self, sources: &Sources, user: &str, chunk: Chunk) -> Result<Bytes> {
        let mut failure = None;
        for copy in &sources.0 {
            let read = async {
                let objects = self.settings.buckets.of(&sources.1, copy.place)?;
                let name = object(*copy, chunk.number);
                objects.chunk(user, name, chunk.name).await
            };
            match read.await {
                Ok(bytes) => return Ok(self.cached(user, chunk, bytes).await),
                Err(error) => failure = Some(error),
            }
            let unread = (*copy, chunk.number, chunk.name);
            self.shared.unread.lock().get_or_insert(unread);
        }
        let fetched = self.fetch(user, chunk.name, failure.is_none()).await?;
        match (fetched, failure) {
            (Fetched::Chunk { bytes, .. }, None) => Ok(bytes),
            (Fetched::Chunk { bytes, .. }, Some(_)) => Ok(self.cached(user, chunk, bytes).await),
            (_, None) => Err(unavailable(
                "no node that responds has this part of the file; try again later",
            )),
            (_, Some(error)) if user == NODE => Err(error),
            (_, Some(_)) => Err(unavailable(
                "cannot read this part of the file from its bucket; try again later",
            )),
        }
    }

    /// The cache gives way shortly before the disk reaches its reserve, which would stop writes.
    fn has_room_for_cache(&self) -> bool {
        let disk = self.consensus.raft().disk();
        let known = disk.free_bytes.zip(disk.reserve_bytes);
        !disk.full
            && known.is_none_or(|(free, reserve)| free.saturating_sub(reserve) >= reserve / 8)
    }

    /// Adds a chunk to the cache if a user has asked for it. Backups and moves would evict all
    /// others.
    async fn cached(&self, user: &str, chunk: Chunk, bytes: Bytes) -> Bytes {
        if user != NODE && self.has_room_for_cache() {
            let (chunks, bytes) = (Arc::clone(&self.settings.chunks), bytes.clone());
            let put = move || chunks.put_cached(chunk.file, chunk.name, &bytes);
            let put = self.threads.write(user, put).await;
            if let Err(error) = put.and_then(|done| done.map_err(unavailable)) {
                tracing::warn!(%error, "cannot cache a part of a file");
            }
        }
        bytes
    }

    /// Stores a chunk durably. If its file is coming home, `reset_at` is the log index of that
    /// setting, and the node keeps the chunk unless a later setting has a bucket again. Otherwise
    /// it is 0. Blocks on the disk.
    pub(in crate::files) fn put_chunk(&self, chunk: &[u8], reset_at: LogIndex) -> io::Result<()> {
        if reset_at > 0 {
            let _after_earlier_decisions = self.shared.releasing.lock();
            if self.consensus.local_view().index < reset_at {
                return Err(io::Error::other("the reset of files_to is not applied yet"));
            }
        }
        self.settings.chunks.put(chunk).map(drop)
    }

    /// Moves chunks to the cache if their files are still meant to be in the bucket.
    pub(in crate::files) async fn release(&self, chunks: Vec<(ChunkName, FileId)>) -> Result<()> {
        if !chunks.is_empty() {
            // After a restart, the state may be older than a promise of `put_chunk`.
            self.latest_view().await?;
        }
        let files = self.clone();
        let release = move || {
            let store = &files.settings.chunks;
            for (name, file) in chunks {
                let _until_released = files.shared.releasing.lock();
                if may_release(&*files.consensus.local_view().state, file)?
                    && let Err(error) = store.release(file, name)
                {
                    tracing::warn!(%error, "cannot move a part of a file to the cache");
                }
            }
            if !files.has_room_for_cache() {
                let all = store.cache().chunks();
                if let Err(error) = all.iter().try_for_each(|of| store.cache().remove(&of.0)) {
                    tracing::warn!(%error, "cannot empty the cache of files");
                }
            }
            Ok(store.cache().bytes())
        };
        let bytes = self.consensus.blocking(release).await?;
        let report = &self.settings.report;
        report.send_modify(|report| report.file_cache_bytes = bytes);
        Ok(())
    }
}
