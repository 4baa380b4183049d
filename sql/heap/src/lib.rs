//! Counts the memory that each thread holds.
//!
//! DataFusion accounts for the memory of sorts, joins and groups, but not for the results of
//! functions and expressions. A long statement has a thread of its own, so the memory that this
//! thread has allocated and not freed is what the statement holds, whichever code allocated it.
//!
//! The binary `duet` and the tests of `sql` install [`Counting`] as their allocator. In other
//! programs [`held`] returns 0.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

use mimalloc::MiMalloc;

thread_local! {
    /// The initial value is a constant and there is no destructor, so threads can allocate while
    /// they start and end.
    static HELD: Cell<isize> = const { Cell::new(0) };
    /// The value of `HELD` above which an allocation calls `EXIT`.
    static CEILING: Cell<isize> = const { Cell::new(isize::MAX) };
    static EXIT: Cell<Option<Exit>> = const { Cell::new(None) };
    /// The bytes that `SERVING_BYTES` still lacks, if this thread counts towards it.
    static UNREPORTED: Cell<Option<u64>> = const { Cell::new(None) };
}

static SERVING_BYTES: AtomicU64 = AtomicU64::new(0);
/// A thread adds to `SERVING_BYTES` in steps of this size, because all threads share it.
const REPORTED_BYTES: u64 = 256 << 10;

/// Makes the allocations of this thread count towards [`serving_bytes`].
pub fn begin_serving() {
    UNREPORTED.set(Some(0));
}

/// Returns the number of bytes that serving threads have allocated, also if they were freed again.
pub fn serving_bytes() -> u64 {
    SERVING_BYTES.load(Ordering::Relaxed)
}

/// A function that ends the process. It is `extern "C"` because an allocator must not unwind. It
/// may allocate.
pub type Exit = extern "C" fn() -> !;

/// Returns the number of bytes that this thread has allocated, minus those it has freed. The number
/// is negative if the thread freed more than it allocated, because other threads passed it memory.
pub fn held() -> isize {
    HELD.get()
}

/// Calls `run`, and calls `exit` in place of the first allocation with which this thread would hold
/// over `bytes` more than it does now. This limits libraries that cannot be asked to stop. A node
/// must not use it, because it ends the process.
pub fn within<T>(bytes: usize, exit: Exit, run: impl FnOnce() -> T) -> T {
    EXIT.set(Some(exit));
    CEILING.set(held().saturating_add_unsigned(bytes));
    let result = run();
    CEILING.set(isize::MAX);
    result
}

#[inline]
fn admit(bytes: isize) {
    if HELD.get().saturating_add(bytes) > CEILING.get() {
        exceeded();
    }
}

#[cold]
fn exceeded() {
    CEILING.set(isize::MAX);
    if let Some(exit) = EXIT.get() {
        exit();
    }
}

#[inline]
fn count(bytes: isize) {
    HELD.set(HELD.get().wrapping_add(bytes));
    if let Some(unreported) = UNREPORTED.get() {
        let mut unreported = unreported.wrapping_add(bytes.max(0) as u64);
        if unreported >= REPORTED_BYTES {
            SERVING_BYTES.fetch_add(unreported, Ordering::Relaxed);
            unreported = 0;
        }
        UNREPORTED.set(Some(unreported));
    }
}

/// Returns the size of a block. The conversion never fails, because no layout is larger than
/// [`isize::MAX`].
#[inline]
fn size(layout: Layout) -> isize {
    layout.size().cast_signed()
}

/// The allocator mimalloc, with a count of bytes for each thread.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counting;

// SAFETY: every method passes its arguments on to mimalloc and returns its result unchanged.
// Counting neither allocates nor panics, and an `Exit` cannot unwind.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        admit(size(layout));
        // SAFETY: the caller upholds the contract of this method, which is the same as that of
        // `MiMalloc`.
        let block = unsafe { MiMalloc.alloc(layout) };
        if !block.is_null() {
            count(size(layout));
        }
        block
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        admit(size(layout));
        // SAFETY: as in `alloc`.
        let block = unsafe { MiMalloc.alloc_zeroed(layout) };
        if !block.is_null() {
            count(size(layout));
        }
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: as in `alloc`.
        unsafe { MiMalloc.dealloc(block, layout) };
        count(-size(layout));
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        admit(new_size.cast_signed() - size(layout));
        // SAFETY: as in `alloc`.
        let moved = unsafe { MiMalloc.realloc(block, layout, new_size) };
        if !moved.is_null() {
            count(new_size.cast_signed() - size(layout));
        }
        moved
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: Counting = Counting;

    const SIZE: isize = 1 << 20;

    #[test]
    fn blocks_count_until_they_are_freed() {
        let before = held();
        let mut block: Vec<u8> = Vec::with_capacity(1 << 20);
        assert_eq!(held() - before, SIZE);
        block.reserve_exact(2 << 20);
        assert_eq!(held() - before, 2 * SIZE);
        drop(block);
        assert_eq!(held(), before);
        let zeroes = vec![0_u8; 1 << 20];
        assert_eq!(held() - before, SIZE);
        drop(zeroes);
        assert_eq!(held(), before);
    }

    #[test]
    fn each_thread_has_its_own_count() {
        let before = held();
        let block = std::thread::spawn(|| {
            let before = held();
            let block: Vec<u8> = Vec::with_capacity(1 << 20);
            assert_eq!(held() - before, SIZE);
            block
        });
        let block = block.join().unwrap();
        let received = held();
        drop(block);
        assert_eq!(received - held(), SIZE);
        assert!(held() < before);
    }
}
