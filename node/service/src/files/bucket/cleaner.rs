//! Deletes the objects that no file and no running backup needs. Their names are never used again,
//! so a former leader that still deletes them does no harm. Objects whose names the log has not
//! recorded are only reported, and inherited ones wait for ALTER SYSTEM ADOPT FILES.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use raft::Names;
use storage::check::under;
use storage::file_copies::Garbage;
use storage::keys::{Kind, catalog as keys};
use types::Result;
use types::files_to::{FilesTo, PlaceNumber};
use types::ids::{LogIndex, NodeId, Term};

use super::shared::Task;
use super::steps::{self, Page, Unheld};
use super::{Objects, unavailable};
use crate::files::FileService;
use crate::files::wire::{Done, HeldResponse};
use crate::limits::{
    BUCKET_FILES_IN_FLIGHT, BUCKET_HELD_MAX_MS, BUCKET_PAUSE_MAX_MS, BUCKET_WALK_FILES,
    FILE_REPAIR_PAUSE_FACTOR,
};
use crate::requests::call::CallFailure;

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
            let now = self.consensus.raft().now().wall_time;
            if let Some(step) = steps::note_deleted(&deleted, now) {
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
        let deleted = objects.delete_copy(garbage).await;
        self.noted(Task::Delete, deleted).map(|()| garbage)
    }

    /// Deletes objects a second time, a day after the first, and then forgets them.
    pub(super) async fn delete_again(&self, term: Term) -> Result<(), CallFailure> {
        let mut next = Some(keys::deleted_copy(&[]));
        while let Some(from) = next {
            let now = self.consensus.raft().now().wall_time;
            let page = self.read_in(term, move |state| steps::due_again(state, from.into(), now));
            let page = page.await?;
            let places: BTreeSet<PlaceNumber> = page.items.iter().map(|of| of.copy.place).collect();
            for place in places {
                let deleted = self.delete_in(&page, place).await;
                // The bucket of an earlier setting need not exist any more.
                if place == page.setting.current && self.noted(Task::DeleteAgain, deleted).is_none()
                {
                    return Ok(());
                }
            }
            if let Some(step) = steps::forget(&page.items) {
                self.change(term, step).await?;
            }
            next = page.next.map(Into::into);
        }
        Ok(())
    }

    async fn delete_in(&self, page: &Page<Garbage>, place: PlaceNumber) -> Result<()> {
        let objects = self.settings.buckets.checked(&page.setting, place).await?;
        for garbage in &page.items {
            if garbage.copy.place == place {
                objects.delete_copy(*garbage).await?;
            }
        }
        Ok(())
    }

    /// Lists all places. Deletes the objects that were written after their deletion, by a former
    /// leader or by a request that had timed out, and reports the unknown ones.
    pub(super) async fn list_places(&self, setting: &FilesTo) {
        let mut unknown = Names::default();
        for place in 1..=setting.places.len() as PlaceNumber {
            let listed = self.list_place(setting, place, &mut unknown).await;
            // The bucket of an earlier setting need not exist any more.
            if place == setting.current {
                self.noted(Task::List, listed);
            }
        }
        let report = &self.settings.report;
        report.send_modify(|report| report.unknown_objects = unknown.if_any());
    }

    async fn list_place(
        &self,
        setting: &FilesTo,
        place: PlaceNumber,
        unknown: &mut Names,
    ) -> Result<()> {
        let objects = self.settings.buckets.checked(setting, place).await?;
        let mut listed = objects.bucket.list().chunks(BUCKET_WALK_FILES);
        while let Some(names) = listed.next().await {
            let names: std::io::Result<Vec<String>> = names.into_iter().collect();
            let names = names.map_err(unavailable)?;
            // An older state would lack the records of the newest objects.
            let state = self.latest_view().await?.state;
            let strays = move || steps::strays(&*state, place, names);
            let strays = self.consensus.blocking(strays).await?;
            for name in strays.unknown {
                unknown.add(&format!("{}/{name}", objects.url));
            }
            for name in strays.late {
                tracing::info!(name, "deleting a late object from the bucket of files");
                objects.delete(name).await?;
            }
        }
        Ok(())
    }
}
