//! Stores the contents of the files that rows refer to, as immutable chunks in the data directory.
//!
//! ```text
//! <data-dir>/files/NAME     a recent chunk; NAME is the SHA-256 of its bytes, in hexadecimal
//! <data-dir>/files/NA/NAME  a settled chunk, under the first two digits of its name
//! <data-dir>/files-new/N    a chunk that is being written; removed at the next start
//! <data-dir>/files-cache/SUB.ID.NAME  a chunk of the file SUB/ID, which is in a bucket
//!
//! chunk := "DUETFILE"
//!          format (u32, 1)
//!          period in which the upload began (u32), see types::file::UploadPeriod
//!          number of the file (16 bytes)
//!          number of the chunk in the file, from 0 (u32)
//!          content
//! ```
//! Numbers are big-endian. Each chunk names its file, so two files never share one, and a chunk can
//! be removed with its file. A chunk is synced before it gets its name, so a file in `files` is
//! always complete. It never changes. While a backup is made, [`ChunkStore::hold`] keeps chunks
//! from being removed. Releases up to f516a101 know only the directory of recent chunks.

mod cache;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use sha2::{Digest, Sha256};
use types::file::{ChunkName, FileId, hex};
use types::planted::{self, Bug};

pub use self::cache::Cache;

const MAGIC: &[u8; 8] = b"DUETFILE";
const FORMAT: u32 = 1;
/// Number of bytes of a chunk before its content.
pub const HEADER_BYTES: usize = 36;

/// Returns the first bytes of a chunk. The content follows them.
pub fn header(file: FileId, number: u32) -> [u8; HEADER_BYTES] {
    let mut header = [0; HEADER_BYTES];
    header[..8].copy_from_slice(MAGIC);
    header[8..12].copy_from_slice(&FORMAT.to_be_bytes());
    header[12..16].copy_from_slice(&file.period.to_be_bytes());
    header[16..32].copy_from_slice(&file.number);
    header[32..].copy_from_slice(&number.to_be_bytes());
    header
}

/// Returns the file that a chunk belongs to, or `None` if the bytes are not the header of a chunk.
fn file_in(header: &[u8; HEADER_BYTES]) -> Option<FileId> {
    let (magic, rest) = header.split_first_chunk::<8>()?;
    let (format, rest) = rest.split_first_chunk::<4>()?;
    let (period, rest) = rest.split_first_chunk::<4>()?;
    let (number, _) = rest.split_first_chunk::<16>()?;
    let is_chunk = magic == MAGIC && u32::from_be_bytes(*format) == FORMAT;
    is_chunk.then_some(FileId {
        period: u32::from_be_bytes(*period),
        number: *number,
    })
}

/// Returns the name of a chunk with these bytes.
pub fn name_of(chunk: &[u8]) -> ChunkName {
    let mut name = ChunkName::default();
    name.copy_from_slice(&Sha256::digest(chunk));
    name
}

/// The chunks of one node. All calls block on the disk. After an error with one chunk, the others
/// can still be used.
#[derive(Debug)]
pub struct ChunkStore {
    complete: PathBuf,
    new: PathBuf,
    next_new: AtomicU64,
    holds: Arc<()>,
    cache: Cache,
}

/// A guard from [`ChunkStore::hold`]. No chunk is removed while it exists.
#[derive(Clone, Debug)]
pub struct Hold {
    _counted: Arc<()>,
}

impl ChunkStore {
    /// Opens the store in a data directory, and removes chunks that were not completely written.
    pub fn open(data_dir: &Path) -> io::Result<ChunkStore> {
        let [complete, new] = ChunkStore::directories(data_dir);
        match fs::remove_dir_all(&new) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        fs::create_dir_all(&complete)?;
        fs::create_dir_all(&new)?;
        sync(data_dir)?;
        Ok(ChunkStore {
            complete,
            new,
            next_new: AtomicU64::new(0),
            holds: Arc::default(),
            cache: Cache::new(data_dir.join("files-cache")),
        })
    }

    /// Gives the cache this size. It has none by default.
    pub fn with_cache(mut self, max_bytes: u64) -> io::Result<ChunkStore> {
        self.cache.load(max_bytes)?;
        Ok(self)
    }

    /// Returns the cache.
    pub fn cache(&self) -> &Cache {
        &self.cache
    }

    /// Adds a chunk to the cache.
    pub fn put_cached(&self, file: FileId, name: ChunkName, chunk: &[u8]) -> io::Result<()> {
        self.with_new_path(|new| {
            fs::write(new, chunk)?;
            self.cache.take(new, file, name)
        })
    }

    /// Moves a chunk to the cache, if it exists. Its file must be in a bucket.
    pub fn release(&self, file: FileId, name: ChunkName) -> io::Result<()> {
        self.find(&name, |path| self.cache.take(&path, file, name))
            .map(drop)
    }

    /// Returns the directories of the store in a data directory.
    pub fn directories(data_dir: &Path) -> [PathBuf; 2] {
        [data_dir.join("files"), data_dir.join("files-new")]
    }

    /// Stores a chunk durably, and returns its name. Replaces a damaged chunk with the same name.
    pub fn put(&self, chunk: &[u8]) -> io::Result<ChunkName> {
        let name = name_of(chunk);
        let write = |new: &Path| {
            let mut file = File::create(new)?;
            file.write_all(chunk)?;
            if planted::has(Bug::FileNotSynced) {
                return fs::rename(new, self.path(&name));
            }
            file.sync_all()?;
            fs::rename(new, self.path(&name))?;
            sync(&self.complete)
        };
        self.with_new_path(write).map(|()| name)
    }

    fn with_new_path(&self, write: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let number = self.next_new.fetch_add(1, Ordering::Relaxed);
        let new = self.new.join(number.to_string());
        write(&new).inspect_err(|_| {
            // If this fails too, the next start removes the file.
            drop(fs::remove_file(&new));
        })
    }

    /// Returns the bytes of a chunk, or `None` if the node does not have it.
    ///
    /// # Errors
    /// `InvalidData` if the chunk is damaged.
    pub fn get(&self, name: &ChunkName) -> io::Result<Option<Vec<u8>>> {
        let Some((chunk, path)) = self.find(name, |path| Ok((fs::read(&path)?, path)))? else {
            return self.cache.get(name);
        };
        if chunk.len() < HEADER_BYTES || name_of(&chunk) != *name {
            let message = format!("{} is damaged", path.display());
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        Ok(Some(chunk))
    }

    /// Returns true if the node has the chunk outside of its cache. Does not read it.
    pub fn has(&self, name: &ChunkName) -> io::Result<bool> {
        Ok(self.find(name, fs::metadata)?.is_some())
    }

    /// Returns the names of the chunks that are not settled.
    pub fn recent(&self) -> io::Result<Vec<ChunkName>> {
        names_in(&self.complete)
    }

    /// Returns the names of the settled chunks that begin with this byte.
    pub fn settled(&self, first: u8) -> io::Result<Vec<ChunkName>> {
        Ok(if_found(names_in(&self.settled_directory(first)))?.unwrap_or_default())
    }

    /// Moves a chunk out of the directory of recent chunks, if it is there. The move needs no sync,
    /// because the chunk is found in either place.
    pub fn settle(&self, name: &ChunkName) -> io::Result<()> {
        let directory = self.settled_directory(name[0]);
        if !fs::exists(&directory)? {
            fs::create_dir_all(&directory)?;
            sync(&self.complete)?;
        }
        if_found(fs::rename(self.path(name), self.settled_path(name))).map(drop)
    }

    /// Returns the file that a chunk belongs to. Returns `None` if the chunk does not exist, or if
    /// its header is damaged.
    pub fn file_of(&self, name: &ChunkName) -> io::Result<Option<FileId>> {
        let mut header = [0; HEADER_BYTES];
        match self.find(name, |path| File::open(path)?.read_exact(&mut header)) {
            Ok(read) => Ok(read.and_then(|()| file_in(&header))),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Removes a chunk, if it exists. Returns false if a [`Hold`] keeps it.
    pub fn remove(&self, name: &ChunkName) -> io::Result<bool> {
        if Arc::strong_count(&self.holds) > 1 {
            return Ok(false);
        }
        if_found(fs::remove_file(self.path(name)))?;
        if_found(fs::remove_file(self.settled_path(name)))?;
        Ok(true)
    }

    /// Keeps all chunks from being removed until the returned value is dropped. A backup calls this
    /// before it copies the state, so that all chunks that the copy refers to stay on the disk.
    pub fn hold(&self) -> Hold {
        Hold {
            _counted: Arc::clone(&self.holds),
        }
    }

    fn path(&self, name: &ChunkName) -> PathBuf {
        self.complete.join(hex(name))
    }

    fn settled_directory(&self, first: u8) -> PathBuf {
        self.complete.join(hex(&[first]))
    }

    fn settled_path(&self, name: &ChunkName) -> PathBuf {
        self.settled_directory(name[0]).join(hex(name))
    }

    /// Accesses a chunk in either place. Chunks move only from the first place to the second, so
    /// this also finds one that moves meanwhile.
    fn find<T>(
        &self,
        name: &ChunkName,
        mut access: impl FnMut(PathBuf) -> io::Result<T>,
    ) -> io::Result<Option<T>> {
        match if_found(access(self.path(name)))? {
            None => if_found(access(self.settled_path(name))),
            found => Ok(found),
        }
    }
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn names_in(directory: &Path) -> io::Result<Vec<ChunkName>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().to_str().and_then(parse_name));
    }
    Ok(names)
}

/// Syncs a directory, so that new and renamed files in it survive a power loss.
fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

fn parse_name(text: &str) -> Option<ChunkName> {
    let mut name = ChunkName::default();
    for (at, byte) in name.iter_mut().enumerate() {
        let digits = text.get(2 * at..2 * at + 2)?;
        *byte = u8::from_str_radix(digits, 16).ok()?;
    }
    (hex(&name) == text).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: FileId = FileId {
        period: 0x0102,
        number: [0xab; 16],
    };

    fn chunk(number: u32, content: &[u8]) -> Vec<u8> {
        [&header(ID, number)[..], content].concat()
    }

    #[test]
    fn the_header_is_frozen() {
        let number = "ab".repeat(16);
        let frozen = format!("4455455446494c450000000100000102{number}00000003");
        assert_eq!(hex(&header(ID, 3)), frozen);
        assert_eq!(file_in(&header(ID, 3)), Some(ID));
        assert_eq!(file_in(&[0; HEADER_BYTES]), None);
    }

    #[test]
    fn a_chunk_survives_a_restart_and_can_be_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        let name = store.put(&chunk(0, b"content")).unwrap();
        assert_eq!(store.put(&chunk(0, b"content")).unwrap(), name);
        let other = store.put(&chunk(1, b"content")).unwrap();
        assert_ne!(name, other, "chunks are not shared");
        drop(store);

        let store = ChunkStore::open(dir.path()).unwrap();
        assert_eq!(store.recent().unwrap().len(), 2);
        assert_eq!(store.get(&name).unwrap(), Some(chunk(0, b"content")));
        assert_eq!(store.file_of(&name).unwrap(), Some(ID));
        assert!(store.remove(&name).unwrap() && store.remove(&name).unwrap());
        assert_eq!(store.get(&name).unwrap(), None);
        assert_eq!(store.file_of(&name).unwrap(), None);
        assert!(!store.has(&name).unwrap() && store.has(&other).unwrap());
    }

    #[test]
    fn an_incomplete_chunk_is_gone_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        fs::write(store.new.join("0"), b"half").unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        assert_eq!(fs::read_dir(&store.new).unwrap().count(), 0);
        assert!(store.recent().unwrap().is_empty());
    }

    #[test]
    fn a_damaged_chunk_is_never_returned_and_can_be_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        let whole = chunk(0, b"content");
        let name = store.put(&whole).unwrap();
        for damaged in [chunk(0, b"cOntent"), whole[..9].to_vec(), Vec::new()] {
            fs::write(store.path(&name), damaged).unwrap();
            let error = store.get(&name).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidData);
            store.put(&whole).unwrap();
            assert_eq!(store.get(&name).unwrap(), Some(whole.clone()));
        }
    }

    #[test]
    fn a_settled_chunk_is_found_replaced_and_removed() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        let whole = chunk(0, b"content");
        let name = store.put(&whole).unwrap();
        store.settle(&name).unwrap();
        assert!(store.recent().unwrap().is_empty() && store.has(&name).unwrap());
        assert_eq!(store.settled(name[0]).unwrap(), [name]);
        assert_eq!(store.file_of(&name).unwrap(), Some(ID));

        let text = hex(&name);
        fs::write(dir.path().join("files").join(&text[..2]).join(&text), b"").unwrap();
        assert_eq!(store.get(&name).unwrap_err().kind(), ErrorKind::InvalidData);
        store.put(&whole).unwrap();
        for _ in 0..3 {
            assert_eq!(store.get(&name).unwrap(), Some(whole.clone()));
            store.settle(&name).unwrap();
        }
        store.put(&whole).unwrap();
        assert!(store.remove(&name).unwrap() && !store.has(&name).unwrap());
    }

    #[test]
    fn held_chunks_stay() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        let name = store.put(&chunk(0, b"")).unwrap();
        let hold = store.hold();
        assert!(!store.remove(&name).unwrap());
        assert!(store.has(&name).unwrap());
        drop(hold);
        assert!(store.remove(&name).unwrap());
    }

    #[test]
    fn other_files_in_the_directory_are_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let store = ChunkStore::open(dir.path()).unwrap();
        for name in ["lost+found", &"AB".repeat(32), &"+f".repeat(32)] {
            fs::write(store.complete.join(name), b"").unwrap();
        }
        assert!(store.recent().unwrap().is_empty());
    }
}
