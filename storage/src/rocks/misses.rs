//! Tells a thread that serves many requests before a read makes it wait for the disk.

use std::cell::Cell;

use rocksdb::{ErrorKind, ReadOptions, ReadTier};

/// A function that runs a read which may wait for the disk. It must call its argument once.
pub type OnMiss = fn(&mut dyn FnMut());

thread_local! {
    static ON_MISS: Cell<Option<OnMiss>> = const { Cell::new(None) };
}

/// From now on, snapshots on this thread first read only from memory, and otherwise in `on_miss`.
pub fn report_misses(on_miss: OnMiss) {
    ON_MISS.set(Some(on_miss));
}

pub(super) fn are_reported() -> bool {
    ON_MISS.get().is_some()
}

/// Returns the options of a read that fails instead of reading a file, see [`is_miss`].
pub(super) fn only_memory() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_read_tier(ReadTier::BlockCache);
    options
}

pub(super) fn is_miss<T>(read: &Result<T, rocksdb::Error>) -> bool {
    matches!(read, Err(error) if error.kind() == ErrorKind::Incomplete)
}

/// Runs a read that may wait for the disk.
pub(super) fn on_disk<T>(mut read: impl FnMut() -> T) -> T {
    let Some(on_miss) = ON_MISS.get() else {
        return read();
    };
    let mut result = None;
    on_miss(&mut || result = Some(read()));
    result.expect("`OnMiss` calls its argument")
}
