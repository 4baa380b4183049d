//! Stores and loads the parts of backups.

use std::collections::HashSet;

use client::Part;
use types::limits::BACKUP_PART_MAX_BYTES;

use super::error::BackupError;
use super::manifest::PartRecord;
use super::target::{Directory, Target};

/// Level of compression. Higher levels take much more time and save little space.
const LEVEL: i32 = 3;

/// Compresses and stores a part, unless its name is among the `known` ones and the stored copy is
/// intact. Returns its record, and the number of bytes that were stored.
pub async fn store(
    target: &Target,
    known: &HashSet<String>,
    part: Part,
) -> Result<(PartRecord, u64), BackupError> {
    let Part { about, bytes } = part;
    let of = target.clone();
    let (bytes, sha256) = blocking(move || {
        let hash = of.name_of(&bytes);
        (bytes, hash)
    })
    .await?;
    let mut stored = 0;
    let record = PartRecord {
        content: about.content,
        sha256,
        bytes: about.bytes,
    };
    let mut is_stored = known.contains(&record.sha256);
    if is_stored && let Err(error) = load(target, &record).await {
        target.warn(format_args!("{error}; storing it again"));
        is_stored = false;
    }
    if !is_stored {
        let compressed = blocking(move || compress(&bytes)).await?;
        let compressed = compressed.map_err(|error| BackupError::Failed(error.to_string()))?;
        stored = compressed.len() as u64;
        target
            .put(Directory::Parts, &record.sha256, compressed)
            .await?;
    }
    Ok((record, stored))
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
