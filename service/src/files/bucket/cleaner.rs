//! Deletes the objects that no file and no running backup needs. Their names are never used again,
//! so a former leader that still deletes them does no harm.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use storage::check::under;
use storage::file_copies::Garbage;
use storage::keys::Kind;
use types::Result;
use types::files_to::{FilesTo, PlaceNumber};
use types::ids::{LogIndex, NodeId, Term};

use super::shared::Task;
use super::steps::{self, Unheld};
use super::{Objects, object, unavailable};
use crate::call::CallFailure;
use crate::files::FileService;
use crate::files::wire::{Done, HeldResponse};
use crate::limits::{
    BUCKET_FILES_IN_FLIGHT, BUCKET_HELD_MAX_MS, BUCKET_PAUSE_MAX_MS, BUCKET_WALK_FILES,
    FILE_REPAIR_PAUSE_FACTOR,
};

/// gRPC path of [`FileService::held`].
const HELD: &str = "/duet.node.v1.Files/Held";

/// A guard from [`FileService::hold`].
pub struct Hold {
    _chunks: storage::chunks::Hold,
    _objects: Arc<LogIndex>,
}

/// Returns the pause after a round that has read garbage in vain for this long. New garbage waits
/// for the end of the pause.
pub(super) fn pause_after(in_vain: Duration) -> Duration {
    (in_vain * FILE_REPAIR_PAUSE_FACTOR).min(Duration::from_millis(BUCKET_PAUSE_MAX_MS))
}

impl FileService {
    /// Keeps the files that are removed from now on readable, until the guard is dropped.
    pub fn hold(&self) -> Hold {
        Hold {
            _chunks: self.settings.chunks.hold(),
            _objects: self.shared.begin_backup(self.consensus.local_view().index),
        }
    }

    /// Returns how far this node and its backups have got.
    pub(in crate::files) fn held(&self) -> HeldResponse {
        HeldResponse {
            since: self.shared.oldest_backup(),
            applied: self.consensus.local_view().index,
        }
    }

    /// Asks all members which garbage they need. A backup that begins after the question reads a
    /// later state.
    async fn unheld(&self) -> Unheld {
        let (raft, applied) = (self.consensus.raft(), self.consensus.local_view().index);
        let ask = |(node, rpc): (NodeId, String)| async move {
            if node == raft.node_id() {
                return Some(self.held());
            }
            let peer = self.peer(node, &rpc).ok()?;
            let asked = peer.unary(HELD, Done {}, Duration::from_millis(BUCKET_HELD_MAX_MS));
            asked.await.ok()
        };
        let held = futures::future::join_all(raft.member_addresses().into_iter().map(ask)).await;
        let backups = held.iter().flatten().filter_map(|of| of.since);
        let removed = backups.fold(applied, LogIndex::min);
        let members = held.iter().map(|of| of.map_or(0, |of| of.applied));
        let moved = members.fold(removed, LogIndex::min);
        Unheld { removed, moved }
    }

    /// Tries once to delete all garbage. Then pauses, see [`pause_after`].
    pub(super) async fn delete_garbage(&self, term: Term) -> Result<(), CallFailure> {
        let first = self.read_in(term, |state| {
            under(state, &Kind::FileGarbage.prefix()).next().transpose()
        });
        let Some((first, _)) = first.await? else {
            return Ok(());
        };
        let (mut next, until, mut places) = (Some(first), self.unheld().await, BTreeMap::new());
        let mut held = Duration::ZERO;
        while let Some(from) = next {
            let page = self.read_in(term, move |state| {
                let began = Instant::now();
                Ok((steps::garbage(state, from, until)?, began.elapsed()))
            });
            let ((page, took), mut deletes) = (page.await?, Vec::new());
            for garbage in page.items {
                let place = garbage.copy.place;
                let objects = match places.remove(&place) {
                    Some(known) => known,
                    None => {
                        let checked = self.settings.buckets.checked(&page.setting, place).await;
                        self.noted(Task::Delete, checked)
                    }
                };
                places.insert(place, Option::clone(&objects));
                deletes.extend(objects.map(|of| self.delete_copy(of, garbage)));
            }
            let has_tried = !deletes.is_empty();
            let deleted = futures::stream::iter(deletes).buffer_unordered(BUCKET_FILES_IN_FLIGHT);
            let deleted: Vec<Garbage> = deleted.filter_map(std::future::ready).collect().await;
            if let Some(step) = steps::forget(&deleted) {
                self.change(term, step).await?;
            } else if has_tried {
                let pause = Duration::from_millis(BUCKET_PAUSE_MAX_MS);
                tokio::time::sleep(pause.min(self.settings.sweep_interval)).await;
            } else {
                // A member that is down can hold the earlier copies of all files for days.
                held += took;
            }
            // Skip the places that have failed, and check the others again.
            places.retain(|_, objects| objects.is_none());
            next = page.next;
        }
        tokio::time::sleep(pause_after(held)).await;
        Ok(())
    }

    /// Returns the garbage if all its objects are gone.
    async fn delete_copy(&self, objects: Arc<Objects>, garbage: Garbage) -> Option<Garbage> {
        for number in 0..garbage.chunks {
            let deleted = objects.delete(object(garbage.copy, number)).await;
            self.noted(Task::Delete, deleted)?;
        }
        Some(garbage)
    }

    /// Lists all places, and deletes the objects that were written after their deletion, by a
    /// former leader or by a request that had timed out.
    pub(super) async fn delete_strays(&self, setting: &FilesTo) {
        for place in 1..=setting.places.len() as PlaceNumber {
            let listed = self.delete_strays_in(setting, place).await;
            // The bucket of an earlier setting need not exist any more.
            if place == setting.current {
                self.noted(Task::List, listed);
            }
        }
    }

    async fn delete_strays_in(&self, setting: &FilesTo, place: PlaceNumber) -> Result<()> {
        let objects = self.settings.buckets.checked(setting, place).await?;
        let mut listed = objects.bucket.list().chunks(BUCKET_WALK_FILES);
        while let Some(names) = listed.next().await {
            let names: std::io::Result<_> = names.into_iter().collect();
            let (names, view) = (names.map_err(unavailable)?, self.consensus.local_view());
            let strays = move || steps::strays((&*view.state, view.index), place, names);
            for name in self.blocking(strays).await? {
                tracing::info!(name, "deleting an unused object from the bucket of files");
                objects.delete(name).await?;
            }
        }
        Ok(())
    }
}
