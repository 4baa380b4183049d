//! The cache of chunks whose files are in a bucket. Any of them can be evicted at any time, so
//! nothing here is synced.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use types::file::{ChunkName, FileId, hex};

use super::{if_found, name_of, parse_name};
use crate::limits::CACHED_CHUNK_MIN_BYTES;

/// A directory of bounded size, which evicts the least recently used chunks.
#[derive(Debug)]
pub struct Cache {
    directory: PathBuf,
    max_bytes: u64,
    index: Mutex<Index>,
}

#[derive(Debug, Default)]
struct Index {
    by_name: BTreeMap<ChunkName, Entry>,
    by_use: BTreeMap<u64, ChunkName>,
    bytes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    file: FileId,
    bytes: u64,
    used: u64,
}

impl Index {
    fn push(&mut self, name: ChunkName, file: FileId, bytes: u64) {
        self.remove(&name);
        let used = self.by_use.last_key_value().map_or(0, |(last, _)| last + 1);
        self.by_use.insert(used, name);
        self.by_name.insert(name, Entry { file, bytes, used });
        self.bytes += bytes;
    }

    fn remove(&mut self, name: &ChunkName) {
        if let Some(entry) = self.by_name.remove(name) {
            self.by_use.remove(&entry.used);
            self.bytes -= entry.bytes;
        }
    }
}

impl Cache {
    /// Returns a cache without room.
    pub(super) fn new(directory: PathBuf) -> Cache {
        Cache {
            directory,
            max_bytes: 0,
            index: Mutex::default(),
        }
    }

    /// Sets the size, and finds the chunks of earlier runs.
    pub(super) fn load(&mut self, max_bytes: u64) -> io::Result<()> {
        self.max_bytes = max_bytes;
        let (listed, mut found) = (if_found(fs::read_dir(&self.directory))?, Vec::new());
        for entry in listed.into_iter().flatten() {
            let entry = entry?;
            if let Some((file, name)) = entry.file_name().to_str().and_then(parse) {
                let about = entry.metadata()?;
                found.push((about.accessed()?, name, file, about.len()));
            }
        }
        found.sort_unstable();
        let mut index = self.lock();
        for (_, name, file, bytes) in found {
            index.push(name, file, bytes.max(CACHED_CHUNK_MIN_BYTES));
        }
        self.shrink(&mut index, max_bytes)
    }

    /// Returns the bytes of a chunk. Evicts it if it is damaged.
    pub(super) fn get(&self, name: &ChunkName) -> io::Result<Option<Vec<u8>>> {
        let mut index = self.lock();
        let Some(&Entry { file, bytes, .. }) = index.by_name.get(name) else {
            return Ok(None);
        };
        index.push(*name, file, bytes);
        drop(index);
        match if_found(fs::read(self.path(file, name)))? {
            Some(chunk) if name_of(&chunk) == *name => Ok(Some(chunk)),
            _ => self.remove(name).map(|()| None),
        }
    }

    /// Moves a chunk from `path` into the cache, or removes it if it can never fit.
    pub(super) fn take(&self, path: &Path, file: FileId, name: ChunkName) -> io::Result<()> {
        let bytes = fs::metadata(path)?.len().max(CACHED_CHUNK_MIN_BYTES);
        let Some(rest) = self.max_bytes.checked_sub(bytes) else {
            return fs::remove_file(path);
        };
        fs::create_dir_all(&self.directory)?;
        let mut index = self.lock();
        self.evict(&mut index, &name)?;
        self.shrink(&mut index, rest)?;
        fs::rename(path, self.path(file, &name))?;
        index.push(name, file, bytes);
        Ok(())
    }

    /// Returns the names of all chunks, each with its file.
    pub fn chunks(&self) -> Vec<(ChunkName, FileId)> {
        let index = self.lock();
        let entries = index.by_name.iter();
        entries.map(|(name, entry)| (*name, entry.file)).collect()
    }

    /// Returns the size of all chunks.
    pub fn bytes(&self) -> u64 {
        self.lock().bytes
    }

    /// Removes a chunk, if it exists.
    pub fn remove(&self, name: &ChunkName) -> io::Result<()> {
        self.evict(&mut self.lock(), name)
    }

    fn shrink(&self, index: &mut Index, max_bytes: u64) -> io::Result<()> {
        while index.bytes > max_bytes
            && let Some(oldest) = index.by_use.values().next().copied()
        {
            self.evict(index, &oldest)?;
        }
        Ok(())
    }

    fn evict(&self, index: &mut Index, name: &ChunkName) -> io::Result<()> {
        if let Some(entry) = index.by_name.get(name) {
            if_found(fs::remove_file(self.path(entry.file, name)))?;
            index.remove(name);
        }
        Ok(())
    }

    fn path(&self, file: FileId, name: &ChunkName) -> PathBuf {
        let parts = [file.sub(), file.id(), hex(name)];
        self.directory.join(parts.join("."))
    }

    fn lock(&self) -> MutexGuard<'_, Index> {
        // Poisoning can be ignored, because the changes of the index do not panic.
        self.index.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn parse(text: &str) -> Option<(FileId, ChunkName)> {
    let (sub, rest) = text.split_once('.')?;
    let (id, name) = rest.split_once('.')?;
    FileId::parse(sub, id).zip(parse_name(name))
}

#[cfg(test)]
mod tests {
    use super::super::{ChunkStore, header};
    use super::*;

    const ID: FileId = FileId {
        period: 1,
        number: [2; 16],
    };

    fn open(directory: &Path, chunks: u64) -> ChunkStore {
        let store = ChunkStore::open(directory).unwrap();
        store.with_cache(chunks * CACHED_CHUNK_MIN_BYTES).unwrap()
    }

    #[test]
    fn only_released_chunks_are_evicted_and_the_least_recently_used_first() {
        let directory = tempfile::tempdir().unwrap();
        let store = open(directory.path(), 2);
        let [kept, a, b] = [0, 1, 2].map(|number| store.put(&header(ID, number)).unwrap());
        store.settle(&b).unwrap();
        for name in [a, b, b] {
            store.release(ID, name).unwrap();
            assert!(!store.has(&name).unwrap());
        }
        let is_there = |store: &ChunkStore, name| store.get(&name).unwrap().is_some();
        assert!(is_there(&store, a));
        let c = name_of(&header(ID, 3));
        store.put_cached(ID, c, &header(ID, 3)).unwrap();
        let found = [a, b, c].map(|name| is_there(&store, name));
        assert_eq!(found, [true, false, true]);

        for room in [2, 1, 0] {
            let store = open(directory.path(), room);
            assert_eq!(store.cache.bytes(), room * CACHED_CHUNK_MIN_BYTES);
            store.put_cached(ID, c, &header(ID, 3)).unwrap();
            let on_disk = fs::read_dir(&store.cache.directory).unwrap().count();
            assert!(on_disk as u64 == room && is_there(&store, kept));
        }
    }

    #[test]
    fn a_damaged_chunk_is_evicted() {
        let directory = tempfile::tempdir().unwrap();
        let (store, name) = (open(directory.path(), 1), name_of(&header(ID, 0)));
        store.put_cached(ID, name, b"torn").unwrap();
        assert_eq!((store.get(&name).unwrap(), store.cache.bytes()), (None, 0));
    }
}
