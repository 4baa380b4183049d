//! `duet backup --to URL`: copies the state of a running cluster. Nodes do the same on a schedule.

use std::collections::HashSet;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use api::backup::FinishedBackup;
use client::Part;
use futures::TryStreamExt;
use indicatif::ProgressBar;
use ulid::Ulid;

use super::error::{BackupError, is_temporary};
use super::known::{Known, Verify};
use super::manifest::{Backup, Manifest, PartRecord};
use super::parts;
use super::running::{Running, Work};
use super::source::Source;
use super::target::{Directory, Target};
use types::units::in_units;

/// Number of parts that are compressed and stored at the same time.
const PARTS_IN_FLIGHT: usize = 4;
/// Number of attempts if nodes fail.
const ATTEMPTS: u32 = 5;
/// Time between two attempts.
const PAUSE: Duration = Duration::from_secs(2);

/// Makes a backup, and reports it to the cluster.
pub async fn run(source: &Source, target: &Target, verify: Verify) -> Result<Backup, BackupError> {
    run_from(source, target, verify, &OnceLock::new()).await
}

/// Same as [`run`]. Sets `first_index` to the log index of the state when it begins to copy it.
/// After another attempt, the backup has a later index.
pub async fn run_from(
    source: &Source,
    target: &Target,
    verify: Verify,
    first_index: &OnceLock<u64>,
) -> Result<Backup, BackupError> {
    target.check_key().await?;
    let running = Running::begin(target, Work::Backup).await?;
    let began = Instant::now();
    let made = make(source, target, &running, verify, first_index).await;
    running.end().await;
    let backup = made?;
    let finished = FinishedBackup {
        log_index: backup.manifest.state.log_index,
        log: false,
        bytes: backup.manifest.bytes(),
        duration_ms: u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX),
    };
    if let Err(error) = source.record(&finished).await {
        target.warn(format_args!(
            "the backup is complete, but the cluster's metrics do not show it: {error}"
        ));
    }
    Ok(backup)
}

/// Copies the state. If the connection to a node breaks, starts again with the next node. Parts
/// that were stored before are not stored again, unless they were deleted meanwhile.
async fn make(
    source: &Source,
    target: &Target,
    running: &Running,
    verify: Verify,
    first_index: &OnceLock<u64>,
) -> Result<Backup, BackupError> {
    let mut attempt = 1;
    loop {
        let made = match copy(source, target, verify, first_index).await {
            Ok(manifest) => complete(target, running, manifest).await,
            Err(error) => Err(error),
        };
        match made {
            Ok(Some(backup)) => return Ok(backup),
            Ok(None) if attempt < ATTEMPTS => {
                target.warn(format_args!(
                    "`prune` may have deleted parts meanwhile; storing them again"
                ));
            }
            Ok(None) => {
                let message = format!("{}: `prune` has deleted parts of the backup", target.url());
                return Err(BackupError::Failed(message));
            }
            Err(BackupError::Client(error)) if attempt < ATTEMPTS && is_temporary(&error) => {
                target.warn(format_args!("{error}; trying again"));
            }
            Err(error) => return Err(error),
        }
        attempt += 1;
        tokio::time::sleep(PAUSE).await;
    }
}

/// Completes a backup with its manifest. Returns none, and stores nothing, if the target lacks some
/// of its parts. This happens if `prune` ran on another machine while this one was suspended.
async fn complete(
    target: &Target,
    running: &Running,
    manifest: Manifest,
) -> Result<Option<Backup>, BackupError> {
    // From here on, no other command that deletes parts can start.
    running.begin_again().await?;
    let stored = target.list(Directory::Parts).await?;
    let stored: HashSet<String> = stored.into_iter().map(|part| part.name).collect();
    let mut parts = manifest.parts.iter();
    if !parts.all(|part| stored.contains(&part.sha256)) {
        return Ok(None);
    }
    let id = Ulid::generate().to_string();
    manifest.store(target, &id).await?;
    if running.is_reliable() {
        return Ok(Some(Backup { id, manifest }));
    }
    target.delete(Directory::Backups, &id).await?;
    Ok(None)
}

async fn copy(
    source: &Source,
    target: &Target,
    verify: Verify,
    first_index: &OnceLock<u64>,
) -> Result<Manifest, BackupError> {
    let known = Known::load(source, target, verify).await?;
    let stream = source.copy(None, known.short_ids()).await?;
    let state = stream.start().clone();
    first_index.get_or_init(|| state.log_index);
    let progress = Progress {
        bar: target.bar(state.pairs),
        read: AtomicU64::new(0),
        stored: AtomicU64::new(0),
    };
    let parts = futures::stream::try_unfold(stream, |mut stream| async move {
        let next = stream.next().await?;
        Ok::<_, BackupError>(next.map(|part| (part, stream)))
    });
    let records: Vec<PartRecord> = parts
        .map_ok(|part| progress.store(target, &known, part))
        .try_buffered(PARTS_IN_FLIGHT)
        .try_collect()
        .await?;
    progress.bar.finish_and_clear();
    let mut manifest = Manifest::new(state, records);
    manifest.round = known.round;
    Ok(manifest)
}

/// Counts the parts for the progress bar.
struct Progress {
    bar: ProgressBar,
    /// Bytes of all parts so far, before compression.
    read: AtomicU64,
    /// Bytes that were stored.
    stored: AtomicU64,
}

impl Progress {
    async fn store(
        &self,
        target: &Target,
        known: &Known,
        part: Part,
    ) -> Result<PartRecord, BackupError> {
        let pairs = part.about.pairs;
        let (record, bytes) = parts::store(target, known, part).await?;
        let read = self.read.fetch_add(record.bytes, Ordering::Relaxed) + record.bytes;
        let stored = self.stored.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let (read, stored) = (in_units(read), in_units(stored));
        self.bar
            .set_message(format!("{read} read, {stored} stored"));
        self.bar.inc(pairs);
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use api::backup::{BackupStart, PartContent};

    use super::*;

    #[tokio::test]
    async fn a_backup_without_all_parts_is_not_completed() {
        let dir = tempfile::tempdir().unwrap();
        let url = url::Url::from_file_path(dir.path()).unwrap();
        let target = Target::open(url.as_str()).unwrap();
        let running = Running::begin(&target, Work::Backup).await.unwrap();
        let part = |name: &str| PartRecord {
            content: PartContent::State,
            sha256: name.to_owned(),
            bytes: 1,
            stored_bytes: 1,
            chunks: None,
        };
        let manifest = Manifest::new(BackupStart::default(), vec![part("a"), part("b")]);
        target.put(Directory::Parts, "a", vec![1]).await.unwrap();
        let made = complete(&target, &running, manifest.clone()).await;
        assert!(made.unwrap().is_none(), "a part is missing");
        target.put(Directory::Parts, "b", vec![1]).await.unwrap();

        let prune = "prune-other";
        target.put(Directory::Running, prune, vec![]).await.unwrap();
        let made = complete(&target, &running, manifest.clone()).await;
        assert!(made.is_err(), "parts are being deleted");
        let stored = target.list(Directory::Backups).await.unwrap();
        assert!(stored.is_empty(), "{stored:?}");
        target.delete(Directory::Running, prune).await.unwrap();

        let made = complete(&target, &running, manifest).await.unwrap();
        let stored = target.list(Directory::Backups).await.unwrap();
        assert_eq!(made.map(|backup| backup.id), Some(stored[0].name.clone()));
        running.end().await;
    }
}
