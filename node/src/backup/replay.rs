//! Continues a restored backup to a point in time, with the archived log.

use std::collections::BTreeSet;

use raft::archive::{Replay, removed_files};
use raft::restore::Restore;
use storage::chunks::ChunkStore;
use storage::keys::catalog;
use tokio::task::block_in_place;
use types::cell::timestamp_text;
use types::file::FileId;

use super::archive::Archive;
use super::error::BackupError;
use super::load::{failed, put_chunks};
use super::target::Target;

/// The value of `--at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PointInTime {
    /// The state at this time, in µs since 1970.
    Time(i64),
    /// The end of the archived log.
    Latest,
}

impl PointInTime {
    /// Parses the value of `--at`.
    pub fn parse(text: &str) -> Result<PointInTime, String> {
        if text == "latest" {
            return Ok(PointInTime::Latest);
        }
        let time = chrono::DateTime::parse_from_rfc3339(text);
        let time = time.map_err(|error| {
            format!("{error}; use a time with its zone, such as 2026-04-18T12:00:00Z, or `latest`")
        })?;
        Ok(PointInTime::Time(time.timestamp_micros()))
    }

    /// Returns the time up to which log entries are applied, in µs since 1970.
    pub fn until(self) -> i64 {
        match self {
            PointInTime::Time(time) => time,
            PointInTime::Latest => i64::MAX,
        }
    }
}

/// Applies the archived log of a cluster to its restored backup. Returns the index of the last
/// applied entry.
///
/// # Errors
/// [`BackupError::Failed`] if log entries before the point in time are missing.
pub async fn run(
    target: &Target,
    cluster_id: &str,
    at: PointInTime,
    restore: &Restore,
    chunks: &ChunkStore,
) -> Result<u64, BackupError> {
    let archive = Archive::load(target).await?.of_cluster(cluster_id);
    let mut replay = block_in_place(|| restore.replay(at.until())).map_err(failed)?;
    if replay.wall_time() > at.until() {
        let message = "the backup contains changes from after that time; choose an older one with \
                       --backup ID";
        return Err(BackupError::Failed(message.into()));
    }
    while let Some(segment) = archive.next(replay.position()) {
        let take = |part: &[u8]| block_in_place(|| put_chunks(chunks, part, |_name| true));
        archive.load_files(target, segment, take).await?;
        let entries = segment.load(target).await?;
        let is_complete = block_in_place(|| replay.apply(&entries)).map_err(failed)?;
        if is_complete {
            return Ok(replay.position());
        }
    }
    check_end(target, &archive, &replay, at)?;
    Ok(replay.position())
}

/// Removes those of the `missing` files from the restored state that the cluster removed after the
/// entry `end`. It did so before the archiver could copy them, so they are lost, but the rest of
/// the state is intact. Returns these files.
pub async fn forget_removed_files(
    target: &Target,
    (cluster_id, end): (&str, u64),
    mut missing: BTreeSet<FileId>,
    restore: &Restore,
) -> Result<BTreeSet<FileId>, BackupError> {
    let mut lost = BTreeSet::new();
    let archive = Archive::load(target).await?.of_cluster(cluster_id);
    for segment in archive.segments.iter().filter(|segment| segment.last > end) {
        if missing.is_empty() {
            break;
        }
        let entries = segment.load(target).await?;
        for key in removed_files(&entries).map_err(failed)? {
            let file = catalog::split_file(&key).map_err(failed)?;
            if missing.remove(&file) {
                block_in_place(|| restore.delete(key.into())).map_err(failed)?;
                target.warn(format_args!(
                    "not restored: file {file}, which the cluster removed before it was archived"
                ));
                lost.insert(file);
            }
        }
    }
    Ok(lost)
}

/// Checks that the restore may stop where the archived log ends or has a gap.
fn check_end(
    target: &Target,
    archive: &Archive,
    replay: &Replay,
    at: PointInTime,
) -> Result<(), BackupError> {
    let (url, end) = (target.url(), replay.position());
    let time = timestamp_text(replay.wall_time());
    let mut later = archive.segments.iter().map(|segment| segment.after);
    if let Some(gap_end) = later.find(|after| *after > end) {
        let first = end + 1;
        return Err(BackupError::Failed(format!(
            "{url}: the log entries {first} to {gap_end} are missing in the archive. With --at, \
             choose a time before {time}, or after the next backup. --backup ID alone restores a \
             backup without the log"
        )));
    }
    match at {
        PointInTime::Latest => {
            target.note(format_args!("the last restored entry is {end}, of {time}"));
            Ok(())
        }
        PointInTime::Time(_) => Err(BackupError::Failed(format!(
            "{url}: the log is archived up to entry {end}, of {time}. Choose a time before that, \
             or `--at latest`"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_time_has_a_zone() {
        let time = PointInTime::Time(1_776_513_600_000_000);
        assert_eq!(PointInTime::parse("2026-04-18T12:00:00Z"), Ok(time));
        assert_eq!(PointInTime::parse("2026-04-18T14:00:00+02:00"), Ok(time));
        assert_eq!(PointInTime::parse("latest"), Ok(PointInTime::Latest));
        for wrong in ["", "yesterday", "2026-04-18T12:00:00"] {
            assert!(PointInTime::parse(wrong).is_err(), "{wrong}");
        }
    }
}
