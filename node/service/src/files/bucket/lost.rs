//! Finds the files that a recovery has lost, and marks them (docs/adr/0089).
//!
//! A member that was behind may lack the chunks of a file, or know a file whose objects the old
//! cluster has deleted. The leader therefore examines all files once after each founding. Later it
//! examines only the marked ones, because they can be put back.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use raft::Names;
use storage::keys::Kind;
use types::Result;
use types::file::{ChunkName, FileId};
use types::ids::Term;

use super::shared::Task;
use super::steps::{self, Suspect};
use super::{object, unavailable};
use crate::files::copies::Fetched;
use crate::files::{Chunk, FileService, NODE};
use crate::limits::BUCKET_FILES_IN_FLIGHT;
use crate::requests::call::CallFailure;

/// The leader's passes over the files, in one term.
#[derive(Default)]
pub(super) struct Search {
    term: Term,
    /// The key at which the current pass continues, also after a failure.
    next: Option<Vec<u8>>,
    /// The time at which the last pass ended.
    ended: Option<Instant>,
    /// True if the current pass, or else the last one, has met a lost file.
    has_lost: bool,
    /// Those of them that a row or a message may still use.
    used: Names,
}

impl FileService {
    /// Makes a pass over the files if one is due, and reports the lost ones.
    pub(super) async fn find_lost(&self, search: &mut Search) -> Result<(), CallFailure> {
        let (now, report) = (self.consensus.raft().leadership(), &self.settings.report);
        let (term, leads) = (now.term, now.is_leader);
        if !leads || search.term != term {
            *search = Search::default();
            report.send_if_modified(|report| report.lost_files.take().is_some());
        }
        let is_due = |at: Instant| search.has_lost && at.elapsed() >= self.settings.sweep_interval;
        if !leads || !search.ended.is_none_or(is_due) {
            return Ok(());
        }
        let found = self.read_in(term, |state| {
            let is_founded = !raft::new_cluster::foundings(state)?.is_empty();
            Ok((is_founded, steps::end_of_search(state)?))
        });
        let (is_founded, end) = found.await?;
        if search.next.is_none() {
            *search = Search {
                term,
                next: is_founded.then(|| Kind::File.prefix()).map(Into::into),
                ..Search::default()
            };
        }
        let all = end.is_some();
        while let Some(from) = search.next.clone() {
            let page = self.read_in(term, move |state| steps::suspects(state, from, all));
            let page = page.await?;
            let examined = futures::stream::iter(page.items).map(|file| self.examine(term, file));
            let examined = examined.buffered(BUCKET_FILES_IN_FLIGHT);
            let examined: Vec<Option<Lost>> = examined.try_collect().await?;
            for Lost { file, is_used } in examined.into_iter().flatten() {
                search.has_lost = true;
                if is_used {
                    search.used.add(&file.to_string());
                }
            }
            search.next = page.next;
        }
        if let Some(end) = end {
            self.change(term, end).await?;
        }
        search.ended = Some(Instant::now());
        report.send_modify(|report| report.lost_files = search.used.clone().if_any());
        Ok(())
    }

    /// Makes the mark of a file agree with its chunks. Returns the file if it is lost.
    async fn examine(&self, term: Term, file: FileId) -> Result<Option<Lost>, CallFailure> {
        loop {
            let found = self.read_in(term, move |state| steps::suspect(state, file));
            let Some(suspect) = found.await? else {
                return Ok(None);
            };
            let is_whole = self.is_whole(file, &suspect).await;
            if let (Err(error), Some(_)) = (&is_whole, suspect.copy) {
                self.noted::<()>(Task::FindLost, Err(error.clone()));
            }
            let (lost, is_used) = (!is_whole?, !suspect.record.unused);
            if lost == suspect.record.lost {
                return Ok(lost.then_some(Lost { file, is_used }));
            }
            let (table_id, name) = (suspect.record.table_id, file.to_string());
            tracing::warn!(
                file = name,
                table_id,
                lost,
                "changing the mark of a lost file"
            );
            // The next turn of the loop notices if the file has changed meanwhile.
            self.change(term, suspect.toggle).await?;
        }
    }

    /// Returns true if all chunks of a file exist. Writes a missing object again if a node still
    /// has its chunk.
    async fn is_whole(&self, file: FileId, suspect: &Suspect) -> Result<bool> {
        let chunks: Vec<Chunk> = Chunk::all(file, &suspect.record).collect();
        for Chunk { name, number, .. } in chunks {
            let Some(copy) = suspect.copy else {
                let store = Arc::clone(&self.settings.chunks);
                let is_here = self.threads.read(NODE, move || store.has(&name)).await?;
                if !is_here.map_err(unavailable)? && self.on_any_node(name).await?.is_none() {
                    return Ok(false);
                }
                continue;
            };
            let objects = self.settings.buckets.of(&suspect.setting, copy.place)?;
            if !objects.has(object(copy, number)).await? {
                // An empty mount point lacks every object.
                objects.check().await?;
                let Some(bytes) = self.on_any_node(name).await? else {
                    return Ok(false);
                };
                objects.put(object(copy, number), bytes).await?;
            }
        }
        Ok(true)
    }

    /// Returns a chunk from the disk or the cache of a member, or `None` if none has it intact.
    async fn on_any_node(&self, name: ChunkName) -> Result<Option<Bytes>> {
        let store = Arc::clone(&self.settings.chunks);
        if let Ok(Some(bytes)) = self.threads.read(NODE, move || store.get(&name)).await? {
            return Ok(Some(bytes.into()));
        }
        match self.fetch(NODE, name, false).await? {
            Fetched::Chunk { bytes, .. } => Ok(Some(bytes)),
            Fetched::Nowhere => Ok(None),
            Fetched::Unreachable => Err(unavailable(
                "a part of a file is missing, and a member that may have it does not respond",
            )),
        }
    }
}

/// A file that is marked as lost.
struct Lost {
    file: FileId,
    is_used: bool,
}
