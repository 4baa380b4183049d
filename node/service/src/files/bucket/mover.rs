//! Copies the files that wait to the bucket, or back to the voters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use rand::seq::SliceRandom;
use storage::file_copies::{FileCopy, moving};
use storage::keys::Kind;
use tokio::sync::Semaphore;
use types::Result;
use types::files_to::HOME;
use types::ids::{NodeId, Term, Version};
use types::limits::FILE_LATE_CHUNKS;

use super::shared::Task;
use super::steps::{self, Move};
use super::{Objects, object, unavailable};
use crate::files::{Chunk, FileService, NODE};
use crate::limits::{BUCKET_FILES_IN_FLIGHT, BUCKET_LOOK_INTERVAL_MS, BUCKET_PAUSE_MAX_MS};
use crate::requests::call::CallFailure;

/// The chunks that have arrived before a move failed. The next round continues after them.
#[derive(Default)]
pub(super) struct Progress {
    /// The setting and the voters for which `arrived` holds.
    setting: Version,
    voters: Vec<BTreeSet<NodeId>>,
    arrived: BTreeMap<FileCopy, usize>,
    /// The pause after a step. It grows while the destination refuses chunks.
    pause_ms: u64,
}

struct Destination<'a> {
    /// `None` stands for the voters.
    objects: Option<Arc<Objects>>,
    progress: &'a Progress,
    /// See [`FileService::store`].
    late: &'a Arc<Semaphore>,
    /// True once it has refused a chunk. The step then begins no further file.
    has_refused: AtomicBool,
}

impl FileService {
    /// Tries each move once.
    pub(super) async fn move_files(
        &self,
        term: Term,
        progress: &mut Progress,
    ) -> Result<(), CallFailure> {
        let (mut next, mut failed) = (Some(Kind::FileMove.prefix()), BTreeSet::new());
        let late = Arc::new(Semaphore::new(FILE_LATE_CHUNKS));
        while let Some(from) = next {
            let archived = self.consensus.raft().archived();
            let page = self.read_in(term, move |state| {
                steps::moves(state, from.into(), archived)
            });
            let mut page = page.await?;
            next = page.next.take().map(Into::into);
            let objects = match page.setting.current {
                _ if page.items.is_empty() => continue,
                HOME => None,
                place => {
                    let checked = self.settings.buckets.checked(&page.setting, place).await;
                    let Some(objects) = self.noted(Task::Move, checked) else {
                        return Ok(());
                    };
                    Some(objects)
                }
            };
            let voters = self.consensus.raft().voter_sets();
            if progress.setting != page.version || progress.voters != voters {
                (progress.setting, progress.voters) = (page.version, voters);
                progress.arrived.clear();
            }
            let to = Destination {
                objects,
                progress,
                late: &late,
                has_refused: AtomicBool::new(false),
            };
            // A file that is always refused must not always come before the others.
            page.items.shuffle(&mut rand::rng());
            let moves = futures::stream::iter(std::mem::take(&mut page.items));
            let moves = moves.map(|file| self.move_file(term, &to, file));
            let moved = moves.buffer_unordered(BUCKET_FILES_IN_FLIGHT);
            page.items = moved.collect().await;
            let has_refused = to.has_refused.load(Ordering::Relaxed);
            // A directory may have been unmounted meanwhile.
            if let Some(objects) = to.objects
                && self.noted(Task::Move, objects.check().await).is_none()
            {
                page.items.iter_mut().for_each(|file| file.arrived = 0);
            }
            for file in &page.items {
                if file.arrived > 0 && !file.has_arrived() {
                    progress.arrived.insert(file.copy, file.arrived);
                    failed.insert(file.copy);
                }
            }
            let is_home = page.setting.current == HOME;
            let finish = self.read_in(term, move |state| steps::finish(state, &page));
            // As for an upload, the chunks may not be on a majority of other voters.
            if let Some(step) = finish.await?
                && !(is_home && progress.voters != self.consensus.raft().voter_sets())
            {
                self.change(term, step).await?;
            }
            let longer =
                (progress.pause_ms * 2).clamp(BUCKET_LOOK_INTERVAL_MS, BUCKET_PAUSE_MAX_MS);
            progress.pause_ms = if has_refused { longer } else { 0 };
            let pause = Duration::from_millis(progress.pause_ms);
            tokio::time::sleep(pause.min(self.settings.sweep_interval)).await;
        }
        progress.arrived.retain(|copy, _| failed.contains(copy));
        Ok(())
    }

    /// Copies the chunks of a file until one fails, or until the move is outdated.
    async fn move_file(&self, term: Term, to: &Destination<'_>, mut moved: Move) -> Move {
        let (copy, file) = (moved.copy, moved.copy.file);
        let is_wanted = || {
            let found = moving(&*self.consensus.local_view().state, file);
            self.consensus.raft().leadership().term == term && found.ok() == Some(Some(copy))
        };
        moved.arrived = to.progress.arrived.get(&copy).copied().unwrap_or(0);
        if to.has_refused.load(Ordering::Relaxed) {
            return moved;
        }
        let chunks: Vec<Chunk> = Chunk::all(file, &moved.record).collect();
        while let Some(chunk) = chunks.get(moved.arrived).filter(|_| is_wanted()) {
            let copied = self.move_chunk(to, copy, *chunk).await;
            let named = |of: types::Error| unavailable(format!("file {file}: {}", of.message));
            if !is_wanted() || self.noted(Task::Move, copied.map_err(named)).is_none() {
                break;
            }
            moved.arrived += 1;
        }
        moved
    }

    async fn move_chunk(&self, to: &Destination<'_>, copy: FileCopy, chunk: Chunk) -> Result<()> {
        let bytes = self.chunk(NODE, chunk).await?;
        let delivered = self.deliver(to, copy, chunk, bytes).await;
        delivered.inspect_err(|_| to.has_refused.store(true, Ordering::Relaxed))
    }

    async fn deliver(
        &self,
        to: &Destination<'_>,
        copy: FileCopy,
        chunk: Chunk,
        bytes: Bytes,
    ) -> Result<()> {
        let Some(objects) = &to.objects else {
            let (reset_at, voters) = (to.progress.setting.index, &to.progress.voters);
            return self.store(NODE, bytes, reset_at, voters, to.late).await;
        };
        let name = object(copy, chunk.number);
        objects.put(name.clone(), bytes).await?;
        objects.chunk(NODE, name, chunk.name).await.map(drop)
    }
}
