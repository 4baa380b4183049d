//! The manifest of a snapshot: its files with their sizes and checksums, and its position in the
//! log.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::path::Path;

use prost::Message;
use xxhash_rust::xxh64::Xxh64;

use super::{Result, SnapshotError};
use crate::codec::{LogIdRecord, StoredMembershipRecord};
use crate::limits::{SNAPSHOT_CHUNK_BYTES, SNAPSHOT_REHASH_BYTES};
use crate::type_config::{LogId, SnapshotMeta};

/// Name of the manifest in a snapshot's directory.
pub const MANIFEST_FILE: &str = "SNAPSHOT";
const FORMAT: u32 = 1;

/// The manifest. Its encoded form is followed by a big-endian CRC-32 of its bytes.
#[derive(Clone, PartialEq, Message)]
pub struct Manifest {
    /// Version of the manifest and of the transfer protocol.
    #[prost(uint32, tag = "1")]
    format: u32,
    /// The last entry in the snapshot. None for an empty state.
    #[prost(message, optional, tag = "2")]
    last_log_id: Option<LogIdRecord>,
    /// The membership at that entry.
    #[prost(message, optional, tag = "3")]
    membership: Option<StoredMembershipRecord>,
    /// All files except the manifest, ordered by name.
    #[prost(message, repeated, tag = "4")]
    pub files: Vec<FileRecord>,
}

/// A file of a snapshot.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct FileRecord {
    /// File name. A snapshot has no subdirectories.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Size in bytes.
    #[prost(uint64, tag = "2")]
    pub size: u64,
    /// CRC-32 of the content.
    #[prost(uint32, tag = "3")]
    pub crc32: u32,
    /// XXH64 of the content, which identifies the file across snapshots and nodes. None if an older
    /// build has described the file.
    #[prost(fixed64, optional, tag = "4")]
    pub xxh64: Option<u64>,
}

impl FileRecord {
    /// Returns true if `found` has the size and all the checksums of this record.
    pub(super) fn accepts(&self, found: &FileRecord) -> bool {
        (self.size, self.crc32) == (found.size, found.crc32)
            && (self.xxh64.is_none() || self.xxh64 == found.xxh64)
    }

    /// Syncs a file, and reads it as [`FileRecord::read`] does.
    pub(super) fn read_synced(
        dir: &Path,
        name: &str,
        step: impl Fn() -> Result<()>,
    ) -> Result<FileRecord> {
        let path = dir.join(name);
        let synced = File::open(&path).and_then(|file| file.sync_all());
        synced.map_err(|error| SnapshotError::io("sync", &path, error))?;
        FileRecord::read(dir, name, step)
    }

    /// Computes the record of a file. Calls `step` after each chunk, and stops if it fails.
    fn read(dir: &Path, name: &str, step: impl Fn() -> Result<()>) -> Result<FileRecord> {
        let path = dir.join(name);
        let failed = |error| SnapshotError::io("read", &path, error);
        let mut file = File::open(&path).map_err(failed)?;
        let mut checksums = Checksums::new();
        let mut chunk = vec![0; SNAPSHOT_CHUNK_BYTES];
        loop {
            match file.read(&mut chunk).map_err(failed)? {
                0 => return Ok(checksums.finish(name)),
                read => checksums.update(&chunk[..read]),
            }
            step()?;
        }
    }
}

/// Computes a [`FileRecord`] from the bytes of a file.
pub(super) struct Checksums {
    size: u64,
    crc32: crc32fast::Hasher,
    xxh64: Xxh64,
}

impl Checksums {
    pub(super) fn new() -> Checksums {
        Checksums {
            size: 0,
            crc32: crc32fast::Hasher::new(),
            xxh64: Xxh64::new(0),
        }
    }

    /// Number of bytes so far.
    pub(super) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.size += bytes.len() as u64;
        self.crc32.update(bytes);
        self.xxh64.update(bytes);
    }

    pub(super) fn finish(self, name: &str) -> FileRecord {
        FileRecord {
            name: name.to_owned(),
            size: self.size,
            crc32: self.crc32.finalize(),
            xxh64: Some(self.xxh64.digest()),
        }
    }
}

impl Manifest {
    /// Creates the manifest of the files in `dir`. If a file is hard-linked to one in `previous`, a
    /// snapshot of the same state, its record is taken from there: table files never change.
    /// Calls `step` for each chunk that it reads.
    pub(super) fn describe(
        dir: &Path,
        meta: &SnapshotMeta,
        previous: Option<(&Path, &Manifest)>,
        step: impl Fn() -> Result<()>,
    ) -> Result<Manifest> {
        let known = |name: &String, size: u64| -> Option<FileRecord> {
            let (previous_dir, Manifest { files, .. }) = previous?;
            let record = &files[files.binary_search_by(|file| file.name.cmp(name)).ok()?];
            let same = record.size == size && same_file(&previous_dir.join(name), &dir.join(name));
            same.then(|| record.clone())
        };
        let (mut files, mut rehashed_bytes) = (Vec::new(), 0);
        for (name, size) in files_of(dir)? {
            let read = || FileRecord::read_synced(dir, &name, &step);
            files.push(match known(&name, size) {
                Some(old) if old.xxh64.is_none() && rehashed_bytes < SNAPSHOT_REHASH_BYTES => {
                    rehashed_bytes += size;
                    // Keep the old CRC, so that damage since then is still found.
                    FileRecord {
                        crc32: old.crc32,
                        ..read()?
                    }
                }
                Some(record) => record,
                None => read()?,
            });
        }
        Ok(Manifest {
            format: FORMAT,
            last_log_id: meta.last_log_id.as_ref().map(LogIdRecord::from),
            membership: Some(StoredMembershipRecord::of(&meta.last_membership)),
            files,
        })
    }

    /// The last entry in the snapshot, and the membership at that entry.
    pub fn meta(&self) -> Result<SnapshotMeta> {
        let last_membership = match &self.membership {
            Some(record) => record
                .to_stored()
                .map_err(|error| SnapshotError::Damaged(error.to_string()))?,
            None => Default::default(),
        };
        let last_log_id = self.last_log_id.as_ref().map(LogId::from);
        Ok(SnapshotMeta {
            last_log_id,
            last_membership,
        })
    }

    /// Total size of all files, in bytes.
    pub fn total_bytes(&self) -> u64 {
        self.files
            .iter()
            .map(|file| file.size)
            .fold(0, u64::saturating_add)
    }

    /// Encodes the manifest, for the disk and for other nodes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.encode_to_vec();
        let crc32 = crc32fast::hash(&bytes);
        bytes.extend_from_slice(&crc32.to_be_bytes());
        bytes
    }

    /// Decodes the result of [`Manifest::encode`].
    pub fn decode(bytes: &[u8]) -> Result<Manifest> {
        let damaged = |what: &str| SnapshotError::Damaged(format!("its manifest {what}"));
        let (body, crc32) = bytes
            .split_last_chunk::<4>()
            .ok_or_else(|| damaged("is too short"))?;
        if crc32fast::hash(body) != u32::from_be_bytes(*crc32) {
            return Err(damaged("has a wrong checksum"));
        }
        let manifest =
            <Manifest as Message>::decode(body).map_err(|error| damaged(&error.to_string()))?;
        if manifest.format != FORMAT {
            return Err(damaged(
                "has an unknown format; a newer version may have written it",
            ));
        }
        // Another node sent these names. They must not lead out of the directory, and must be
        // unique.
        let mut names = std::collections::BTreeSet::new();
        for file in &manifest.files {
            let plain = !file.name.is_empty()
                && !file.name.contains(['/', '\\', '\0'])
                && ![".", "..", MANIFEST_FILE].contains(&file.name.as_str());
            if !plain || !names.insert(&file.name) {
                return Err(damaged(&format!(
                    "has an invalid file name {:?}",
                    file.name
                )));
            }
        }
        manifest.meta()?;
        Ok(manifest)
    }

    /// Writes the manifest to `dir`. It is durable when this returns.
    pub(super) fn write(&self, dir: &Path) -> Result<()> {
        let path = dir.join(MANIFEST_FILE);
        File::create(&path)
            .and_then(|mut file| {
                file.write_all(&self.encode())?;
                file.sync_all()
            })
            .map_err(|error| SnapshotError::io("write", &path, error))
    }

    /// Reads the manifest of `dir`.
    pub(super) fn read(dir: &Path) -> Result<Manifest> {
        let path = dir.join(MANIFEST_FILE);
        let bytes = fs::read(&path).map_err(|error| SnapshotError::io("read", &path, error))?;
        Manifest::decode(&bytes).map_err(|error| match error {
            SnapshotError::Damaged(what) => {
                SnapshotError::Damaged(format!("{}: {what}", path.display()))
            }
            other => other,
        })
    }

    /// Reads all files in `dir` and compares them with the manifest.
    pub(super) fn verify(&self, dir: &Path) -> Result<()> {
        let found = files_of(dir)?;
        for file in &self.files {
            let path = dir.join(&file.name);
            let size = found.get(&file.name).copied();
            if size != Some(file.size) {
                let found = size.map_or("is missing".into(), |size| format!("has {size} bytes"));
                let what = format!("{} {found}; expected {} bytes", path.display(), file.size);
                return Err(SnapshotError::Damaged(what));
            }
            if !file.accepts(&FileRecord::read(dir, &file.name, || Ok(()))?) {
                // Snapshots and states share table files by hard links.
                let what = format!(
                    "{} was changed. If the state directory has a file of this name, that file is \
                     damaged too",
                    path.display()
                );
                return Err(SnapshotError::Damaged(what));
            }
        }
        if found.len() != self.files.len() {
            let what = format!(
                "it has {} files instead of {}",
                found.len(),
                self.files.len()
            );
            return Err(SnapshotError::Damaged(what));
        }
        Ok(())
    }
}

/// Names and sizes of the files in `dir`, without the manifest.
fn files_of(dir: &Path) -> Result<BTreeMap<String, u64>> {
    let failed = |error| SnapshotError::io("listing", dir, error);
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let metadata = entry.metadata().map_err(failed)?;
        let name = entry.file_name().into_string();
        let (Ok(name), true) = (name, metadata.is_file()) else {
            let what = format!("{} is not a regular file", entry.path().display());
            return Err(SnapshotError::Damaged(what));
        };
        if name != MANIFEST_FILE {
            files.insert(name, metadata.len());
        }
    }
    Ok(files)
}

/// Returns true if both paths are hard links to the same file.
fn same_file(one: &Path, other: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;
    let identity = |path| fs::metadata(path).map(|file| (file.dev(), file.ino())).ok();
    identity(one).is_some_and(|identity_of_one| identity(other) == Some(identity_of_one))
}
