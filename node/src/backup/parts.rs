//! Stores and loads the parts of backups.

use api::backup::PartContent;
use client::Part;
use service::state::backup::part_id;
use types::limits::BACKUP_PART_MAX_BYTES;

use super::error::BackupError;
use super::known::Known;
use super::manifest::PartRecord;
use super::target::{Directory, Target};

/// Level of compression. Higher levels take much more time and save little space.
const LEVEL: i32 = 3;

/// Compresses and stores a part, unless the target has a copy that is trusted or found intact.
/// Returns its record, and the number of bytes that were stored.
pub async fn store(
    target: &Target,
    known: &Known,
    part: Part,
) -> Result<(PartRecord, u64), BackupError> {
    let Part { about, bytes, .. } = part;
    let mut chunks = None;
    if about.content == PartContent::File {
        let (id, is_outline) = identify(&bytes)?;
        if let Some(record) = known.files.get(&id) {
            return Ok((record.clone(), 0));
        }
        if is_outline {
            let message = "the node has left out files that the target lacks; use --verify-all";
            return Err(BackupError::Failed(message.to_owned()));
        }
        chunks = Some(id);
    }
    let of = target.clone();
    let (bytes, sha256) = blocking(move || {
        let hash = of.name_of(&bytes);
        (bytes, hash)
    })
    .await?;
    let found = known.parts.get(&sha256);
    let mut record = PartRecord {
        content: about.content,
        sha256,
        bytes: about.bytes,
        stored_bytes: found.map_or(0, |found| found.stored_bytes),
        chunks,
    };
    match found {
        Some(found) if found.is_trusted => return Ok((record, 0)),
        Some(_) => match load(target, &record).await {
            Ok(_) => return Ok((record, 0)),
            Err(error) => target.warn(format_args!("{error}; storing it again")),
        },
        None => {}
    }
    let compressed = blocking(move || compress(&bytes)).await?;
    let compressed = compressed.map_err(|error| BackupError::Failed(error.to_string()))?;
    let stored = target.size_of(&compressed);
    record.stored_bytes = stored;
    target
        .put(Directory::Parts, &record.sha256, compressed)
        .await?;
    Ok((record, stored))
}

/// Returns the id of a part of files, and true if it lacks the contents of its chunks.
fn identify(part: &[u8]) -> Result<(String, bool), BackupError> {
    let (mut names, mut is_outline) = (Vec::new(), false);
    for pair in storage::parts::split(part) {
        let (name, chunk) = pair.map_err(|error| BackupError::Failed(error.to_string()))?;
        names.extend_from_slice(name);
        is_outline |= chunk.is_empty();
    }
    Ok((part_id(&names), is_outline))
}

/// Loads a part and compares it with its record.
///
/// # Errors
/// [`BackupError::Failed`] with the name of the part if it is missing or damaged, or was replaced
/// by another part.
pub async fn load(target: &Target, part: &PartRecord) -> Result<Vec<u8>, BackupError> {
    let refused = |what: &str| {
        let (url, name) = (target.url(), &part.sha256);
        BackupError::Failed(format!("{url}: part {name} {what}"))
    };
    let compressed = target.get(Directory::Parts, &part.sha256).await?;
    let compressed = compressed.ok_or_else(|| refused("is missing"))?;
    let of = target.clone();
    let read = blocking(move || {
        let bytes = zstd::bulk::decompress(&compressed, BACKUP_PART_MAX_BYTES).ok()?;
        let hash = of.name_of(&bytes);
        Some((bytes, hash))
    });
    match read.await? {
        Some((bytes, hash)) if hash == part.sha256 => Ok(bytes),
        Some((_, hash)) => Err(refused(&format!("was replaced by part {hash}"))),
        None => Err(refused("is damaged")),
    }
}

/// Compresses a part and adds a checksum. A part with a valid checksum but the wrong hash is not
/// damaged, but was replaced by another part.
pub(super) fn compress(bytes: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut compressor = zstd::bulk::Compressor::new(LEVEL)?;
    compressor.include_checksum(true)?;
    compressor.compress(bytes)
}

/// Runs a computation on a thread that may block.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, BackupError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| BackupError::Failed(error.to_string()))
}
