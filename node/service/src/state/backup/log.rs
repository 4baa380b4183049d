//! Sends the log after an entry, for the archive that `duet backup --follow` keeps.

use std::collections::HashSet;

use api::backup::PartContent;
use bytes::Bytes;
use storage::keys::meta;
use storage::parts::Part;
use tokio::sync::mpsc;
use types::ids::{LogIndex, Version};
use types::{Error, ErrorCode, Result};

use super::BackupService;
use super::files::send_files;
use super::stream::{Pace, pass_part};
use crate::files::chunks_of;
use crate::state::consensus::{View, stopping};

/// Checks that the log after an entry may be sent.
///
/// # Errors
/// `INVALID_INPUT` if the entry does not exist yet, or if it precedes the entry with the key that
/// signs tokens. This key must not get into an archive.
pub(super) fn check(service: &BackupService, view: &View, after: LogIndex) -> Result<()> {
    let record = service.consensus.stored(view.state.get(&meta::cluster()))?;
    let version = record.as_deref().and_then(Version::split);
    let founded = version.map_or(0, |(version, _)| version.index);
    if (founded..=view.index).contains(&after) {
        return Ok(());
    }
    let end = view.index;
    let message = format!("the parameter after must be between {founded} and {end}, not {after}");
    Err(Error::new(ErrorCode::InvalidInput, message))
}

/// Sends the log entries after `after`, up to the index of `view`. Before each part with entries,
/// it sends the files that they add to the state. Returns false if the client does not receive
/// them.
///
/// # Errors
/// `NOT_FOUND` if this node has purged an entry, and those of [`send_files`].
pub(super) async fn send(
    service: &BackupService,
    view: &View,
    mut after: LogIndex,
    body: &mpsc::Sender<Bytes>,
    pace: &mut Pace,
) -> Result<bool> {
    while after < view.index {
        let (raft, upto) = (service.consensus.raft().clone(), view.index);
        let read = tokio::task::spawn_blocking(move || raft.archived_entries(after, upto)).await;
        let entries = service.consensus.stored(read.map_err(|_| stopping())?)?;
        if entries.is_empty() {
            let message = format!("this node no longer has the log after entry {after}");
            return Err(Error::new(ErrorCode::NotFound, message));
        }
        let (mut part, mut chunks) = (Part::default(), Vec::new());
        for entry in entries {
            let added = part.add(&entry.index.to_be_bytes(), &entry.record);
            service.consensus.stored(added)?;
            for key in entry.files {
                let found = chunks_of(&*view.state, &key);
                chunks.extend(service.consensus.stored(found)?);
            }
        }
        after += part.pairs;
        let chunks = futures::stream::iter(chunks);
        let (files, consensus) = (&service.files, &service.consensus);
        let is_received = send_files(files, consensus, chunks, &HashSet::new(), body, pace).await?
            && pass_part(body, pace, PartContent::Log, part).await;
        if !is_received {
            return Ok(false);
        }
    }
    Ok(true)
}
