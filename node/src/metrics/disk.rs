//! Metrics about the disk and memory use of the log and the state.

use std::fs;
use std::io;
use std::path::Path;

use raft::{Report, StorageObserved};
use rustix::fs::statvfs;

use super::text::{Family, Text};

const MISSING_CHUNKS: Family = Family::gauge(
    "duet_files_missing_chunks",
    "Parts of files that this node lacks.",
);
const WAITING_FILES: Family = Family::gauge(
    "duet_files_waiting",
    "Files that wait to move to a bucket or from one. Only the leader counts them.",
);
const UNDELETED_FILES: Family = Family::gauge(
    "duet_files_undeleted",
    "Files that wait to be deleted from a bucket. Only the leader counts them.",
);
const BUCKET_FAILING: Family = Family::gauge(
    "duet_files_bucket_failing",
    "1 while this node cannot use the bucket of files.",
);
const FILE_CACHE: Family = Family::gauge(
    "duet_files_cache_bytes",
    "Size of this node's copies of files that are in a bucket.",
);
const DISK: Family = Family::gauge(
    "duet_storage_disk_bytes",
    "Size of the files of the log, the state and the snapshots. A file that two of them share \
     counts for both.",
);
const FREE: Family = Family::gauge(
    "duet_storage_disk_free_bytes",
    "Free bytes on the file system of the data directory.",
);
const SIZE: Family = Family::gauge(
    "duet_storage_disk_size_bytes",
    "Size of the file system of the data directory.",
);
const MEMTABLES: Family = Family::gauge(
    "duet_storage_memtable_bytes",
    "Memory used by writes that are not yet flushed.",
);
const CACHE: Family = Family::gauge(
    "duet_storage_cache_bytes",
    "Memory used by the block cache.",
);
const TABLES: Family = Family::gauge("duet_storage_table_bytes", "Size of the SST files.");
const PENDING: Family = Family::gauge(
    "duet_storage_compaction_pending_bytes",
    "Estimated bytes that compaction still has to rewrite.",
);
const STOPPED: Family = Family::gauge(
    "duet_storage_writes_stopped",
    "1 while storage delays or stops writes until a flush or a compaction ends.",
);

/// Subdirectories of the data directory.
const AREAS: [&str; 3] = ["log", "state", "snapshots"];
/// Number of directory levels that are measured.
const DEPTH_MAX: usize = 3;

/// Writes the metrics about files.
pub fn render_files(text: &mut Text, report: &Report) {
    text.one(&MISSING_CHUNKS, report.missing_chunks);
    text.one(&WAITING_FILES, report.waiting_files);
    text.one(&UNDELETED_FILES, report.undeleted_files);
    text.one(&BUCKET_FAILING, u64::from(report.bucket_failure.is_some()));
    text.one(&FILE_CACHE, report.file_cache_bytes);
}

/// Writes the metrics about storage. Reads the disk. Omits values that the system does not provide.
pub fn render(text: &mut Text, seen: &StorageObserved) {
    let mut disk = text.family(&DISK);
    for area in AREAS {
        match bytes_below(&seen.data_dir.join(area), DEPTH_MAX) {
            Ok(bytes) => disk.add(&[("area", area)], bytes),
            Err(error) => tracing::debug!(area, %error, "cannot measure a directory"),
        }
    }
    match statvfs(&seen.data_dir) {
        Ok(system) => {
            text.one(&FREE, system.f_bavail.saturating_mul(system.f_frsize));
            text.one(&SIZE, system.f_blocks.saturating_mul(system.f_frsize));
        }
        Err(error) => tracing::debug!(%error, "cannot measure the file system"),
    }
    let databases = [("log", seen.log), ("state", seen.state)];
    let mut family = |family: &Family, value: fn(&storage::Usage) -> u64| {
        let mut samples = text.family(family);
        for (name, usage) in &databases {
            samples.add(&[("database", name)], value(usage));
        }
    };
    family(&MEMTABLES, |usage| usage.memtable_bytes);
    family(&CACHE, |usage| usage.cache_bytes);
    family(&TABLES, |usage| usage.table_bytes);
    family(&PENDING, |usage| usage.compaction_pending_bytes);
    family(&STOPPED, |usage| u64::from(usage.writes_stopped));
}

/// Returns the size of all files below a directory. Files may be created or deleted meanwhile.
fn bytes_below(dir: &Path, depth: usize) -> io::Result<u64> {
    let mut bytes = 0;
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error),
    };
    for entry in entries {
        let entry = entry?;
        let metadata = match entry.metadata() {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error),
        };
        if metadata.is_file() {
            bytes += metadata.len();
        } else if metadata.is_dir() && depth > 0 {
            bytes += bytes_below(&entry.path(), depth - 1)?;
        }
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_are_measured_recursively() {
        let dir = tempfile::tempdir().expect("temp dir");
        let inner = dir.path().join("1");
        fs::create_dir(&inner).expect("create");
        fs::write(dir.path().join("a"), [0; 10]).expect("write");
        fs::write(inner.join("b"), [0; 5]).expect("write");
        assert_eq!(bytes_below(dir.path(), 1).expect("measured"), 15);
        assert_eq!(
            bytes_below(&dir.path().join("gone"), 1).expect("measured"),
            0
        );
    }
}
