//! Sends the chunks of files for a backup.
//!
//! The records of the files determine the parts, and a chunk never changes. So the node need not
//! read a part that the client has. It sends the part's outline instead: the names of its chunks,
//! with empty values.

use std::collections::HashSet;

use api::backup::PartContent;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use storage::Read;
use storage::check::under;
use storage::chunks::name_of;
use storage::keys::Kind;
use storage::parts::{Cutter, Part};
use tokio::sync::mpsc;
use types::file::hex;
use types::{Error, ErrorCode, Result};

use super::stream::{Pace, pass_part};
use crate::files::{Chunk, FileService, chunks_of};
use crate::limits::BUCKET_FILES_IN_FLIGHT;
use crate::state::consensus::Consensus;

/// Returns the chunks of all files in the state, except lost ones. It reads one file's record at a
/// time, because there can be millions.
pub fn each_chunk(state: &dyn Read) -> impl Iterator<Item = storage::Result<Chunk>> {
    let files = under(state, &Kind::File.prefix());
    files.flat_map(
        move |pair| match pair.and_then(|(key, _)| chunks_of(state, &key)) {
            Ok(chunks) => chunks.into_iter().map(Ok).collect(),
            Err(error) => vec![Err(error)],
        },
    )
}

/// Returns the id of a part of files, from the concatenated names of its chunks.
pub fn part_id(names: &[u8]) -> String {
    hex(&name_of(names))
}

/// Returns the first 64 bits of a [`part_id`], by which a request names a part.
pub fn short_id(id: &str) -> &str {
    id.get(..16).unwrap_or(id)
}

/// Sends chunks, but only the outlines of the `known` parts. Returns false if the client does not
/// receive them.
///
/// # Errors
/// `INTERNAL_ERROR` if this node lacks a chunk and cannot fetch it. The code is not retryable, so
/// that the client does not copy the whole state again, most likely in vain.
pub(super) async fn send_files(
    files: &FileService,
    consensus: &Consensus,
    chunks: impl Stream<Item = Chunk> + Unpin,
    known: &HashSet<String>,
    body: &mpsc::Sender<Bytes>,
    pace: &mut Pace,
) -> Result<bool> {
    let mut chunks = chunks.fuse();
    loop {
        let (mut cutter, mut group, mut names) = (Cutter::default(), Vec::new(), Vec::new());
        while let Some(chunk) = chunks.next().await {
            group.push(chunk);
            names.extend(chunk.name);
            if cutter.ends_after(&chunk.name, chunk.bytes) {
                break;
            }
        }
        if group.is_empty() {
            return Ok(true);
        }
        let (is_known, mut part) = (known.contains(short_id(&part_id(&names))), Part::default());
        let read = |chunk: Chunk| async move {
            match is_known {
                true => (chunk.name, Ok(Bytes::new())),
                false => (chunk.name, content(files, chunk).await),
            }
        };
        let contents = futures::stream::iter(group).map(read);
        let mut contents = contents.buffered(BUCKET_FILES_IN_FLIGHT);
        while let Some((name, content)) = contents.next().await {
            consensus.stored(part.add(&name, &content?))?;
        }
        if !pass_part(body, pace, PartContent::File, part).await {
            return Ok(false);
        }
    }
}

async fn content(files: &FileService, chunk: Chunk) -> Result<Bytes> {
    files.chunk_for_backup(chunk).await.map_err(|error| {
        let (name, file, reason) = (hex(&chunk.name), chunk.file, error.message);
        let message = format!("cannot copy part {name} of file {file}: {reason}");
        Error::new(ErrorCode::InternalError, message)
    })
}
