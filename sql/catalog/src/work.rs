//! Limits the work and the memory of one statement, and stops it when it is cancelled.
//!
//! A thread runs one statement at a time, so the limit is stored per thread. Any code that runs
//! there, such as a scan, a function or an operator of DataFusion, can check it without a
//! parameter. The statement holds the memory that its thread has allocated and not freed.
//!
//! - [`briefly`] runs a statement on a thread that other requests share, and stops if it takes too
//!   long.
//! - [`until_cancelled`] runs a statement on a thread of its own until it is finished or cancelled.
//!
//! Elsewhere, work is unlimited.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use types::schema::Role;
use types::{Error, ErrorCode, Result, SqlState};

use crate::limits::STATEMENT_INLINE_MAX_BYTES;
use crate::shares::Share;

/// Steps for compiling an expression, in addition to one for each of its nodes.
pub const COMPILE_STEPS: usize = 32;
/// Steps for writing a row with its index entries and messages.
pub const WRITE_STEPS: usize = 4;
/// Number of bytes that a hash function reads in one step.
const BYTES_PER_STEP: usize = 512;
/// A statement reports the memory that it holds whenever it has changed by this many bytes.
const REPORTED_BYTES: usize = 1 << 20;

enum Bound {
    None,
    Brief {
        /// Steps left. A step takes about a microsecond. 0 means that the work took too long.
        steps: usize,
        memory: Held,
    },
    Cancelled {
        /// The statement stops when this flag is set.
        cancelled: Arc<AtomicBool>,
        memory: Account,
    },
}

thread_local! {
    static BOUND: RefCell<Bound> = const { RefCell::new(Bound::None) };
}

/// Runs `run` and returns its result if that took fewer than `steps` steps, and less memory than
/// [`STATEMENT_INLINE_MAX_BYTES`]. Otherwise returns `None`, and the caller has to start again with
/// [`until_cancelled`]. `run` must therefore not have side effects.
pub fn briefly<T>(steps: usize, run: impl FnOnce() -> T) -> Option<T> {
    let _bound = Restore::after(Bound::Brief {
        steps,
        memory: Held::nothing(),
    });
    let result = run();
    BOUND
        .with_borrow(|bound| matches!(bound, Bound::Brief { steps: 1.., .. }))
        .then_some(result)
}

/// Runs `run` and returns its result. Soon after `cancelled` is set, `run` fails with an error. Its
/// memory counts towards `share`. `run` also fails if it exceeds the limit of this share.
pub fn until_cancelled<T>(
    cancelled: Arc<AtomicBool>,
    share: Arc<Share>,
    run: impl FnOnce() -> T,
) -> T {
    let _bound = Restore::after(Bound::Cancelled {
        cancelled,
        memory: Account::new(share),
    });
    run()
}

/// Runs `make` and returns its result, which another thread will free. The memory of the result
/// does not count towards the statement, because this thread would never notice that it was freed.
pub fn for_another_thread<T>(make: impl FnOnce() -> T) -> T {
    let before = heap::held();
    let made = make();
    let bytes = heap::held().wrapping_sub(before);
    BOUND.with_borrow_mut(|bound| {
        if let Bound::Cancelled { memory, .. } = bound {
            memory.held.start = memory.held.start.wrapping_add(bytes);
        }
    });
    made
}

/// Counts `steps` of work, about a microsecond each, and checks the memory that the statement
/// holds.
///
/// # Errors
/// - An error if the steps are used up or the statement was cancelled. No client sees it.
/// - `SQL_EXECUTION_ERROR` if the statement holds too much memory. The caller must return it.
pub fn step(steps: usize) -> Result<()> {
    BOUND.with_borrow_mut(|bound| {
        bound.count(steps)?;
        bound.check_memory(0)
    })
}

/// Counts the work of creating or searching this many bytes.
///
/// # Errors
/// Those of [`step`].
pub fn step_over(bytes: usize) -> Result<()> {
    step(bytes / BYTES_PER_STEP)
}

/// Counts the work of converting a value that a client has sent in `sent_bytes`. A number such as
/// `1e999` grows by far.
///
/// # Errors
/// Those of [`step`].
pub fn step_converted(value: &types::value::Value, sent_bytes: usize) -> Result<()> {
    step(1 + value.text_bytes().saturating_sub(sent_bytes) / 16)
}

/// Runs `make`. Returns its result, and the number of bytes that it has allocated and not freed.
pub fn with_size<T>(make: impl FnOnce() -> T) -> (T, usize) {
    let mut held = Held::nothing();
    (make(), held.bytes())
}

/// Checks that the statement may hold `bytes` more, which the caller is about to allocate at once.
/// These bytes are reserved until the next call of [`step`].
///
/// # Errors
/// Those of [`step`].
pub fn allocate(bytes: usize) -> Result<()> {
    BOUND.with_borrow_mut(|bound| {
        bound.count(0)?;
        bound.check_memory(bytes)
    })
}

/// Counts work of unknown length, such as a query over whole tables. Does not check the memory.
///
/// # Errors
/// An error if the statement was cancelled, and always within [`briefly`]. No client sees it.
pub fn long() -> Result<()> {
    BOUND.with_borrow_mut(|bound| bound.count(usize::MAX))
}

/// Announces about this many steps, without counting them. Brief work that cannot afford them stops
/// now, so that less of it is done twice.
///
/// # Errors
/// Those of [`long`].
pub fn foresee(steps: usize) -> Result<()> {
    BOUND.with_borrow_mut(|bound| match bound {
        Bound::Brief { steps: left, .. } if *left <= steps => bound.count(usize::MAX),
        _ => bound.count(0),
    })
}

/// Returns true if the statement runs on a thread of its own, see [`until_cancelled`].
pub fn has_own_thread() -> bool {
    BOUND.with_borrow(|bound| matches!(bound, Bound::Cancelled { .. }))
}

/// Returns the role of the statement's user within [`until_cancelled`]. Work elsewhere is brief or
/// the system's own, and counts as [`Role::System`].
pub fn role() -> Role {
    BOUND.with_borrow(|bound| match bound {
        Bound::Cancelled { memory, .. } => memory.share.role(),
        Bound::None | Bound::Brief { .. } => Role::System,
    })
}

fn stopped() -> Error {
    Error::new(ErrorCode::DeadlineExceeded, "the statement was cancelled")
}

fn out_of_memory() -> Error {
    SqlState::OutOfMemory.failed(
        "out of memory: the statement exceeds the memory limit of this user's statements; use \
         fewer columns or rows, or run fewer statements at the same time",
    )
}

impl Bound {
    fn count(&mut self, steps: usize) -> Result<()> {
        let may_continue = match self {
            Bound::None => true,
            Bound::Brief { steps: left, .. } => {
                *left = left.saturating_sub(steps);
                *left > 0
            }
            Bound::Cancelled { cancelled, .. } => !cancelled.load(Ordering::Relaxed),
        };
        match may_continue {
            true => Ok(()),
            false => Err(stopped()),
        }
    }

    /// Checks that the statement may hold its memory and `more` bytes.
    fn check_memory(&mut self, more: usize) -> Result<()> {
        match self {
            Bound::None => Ok(()),
            Bound::Brief { steps, memory } => {
                if memory.bytes().saturating_add(more) <= STATEMENT_INLINE_MAX_BYTES {
                    return Ok(());
                }
                *steps = 0;
                Err(stopped())
            }
            Bound::Cancelled { memory, .. } => memory.report(more),
        }
    }
}

/// Measures the memory that the statement on this thread holds.
struct Held {
    /// The number of bytes that the thread held before the statement began.
    start: isize,
}

impl Held {
    fn nothing() -> Held {
        Held {
            start: heap::held(),
        }
    }

    fn bytes(&mut self) -> usize {
        let held = heap::held();
        // The statement may free memory that another thread has allocated, such as its parameters.
        // This must not raise its limit.
        self.start = self.start.min(held);
        held.wrapping_sub(self.start).unsigned_abs()
    }
}

/// Counts the memory of a statement towards the share of its user, until this value is dropped.
struct Account {
    held: Held,
    share: Arc<Share>,
    /// Number of bytes that are counted towards the share.
    taken: usize,
    /// True once the limit was exceeded. The statement then fails, even if it has freed the memory,
    /// because the optimizer ignores errors in constant expressions and evaluates them again.
    is_exceeded: bool,
}

impl Account {
    fn new(share: Arc<Share>) -> Account {
        PEAK.set(0);
        Account {
            held: Held::nothing(),
            share,
            taken: 0,
            is_exceeded: false,
        }
    }

    fn report(&mut self, more: usize) -> Result<()> {
        let held = self.held.bytes();
        PEAK.set(PEAK.get().max(held));
        if self.is_exceeded {
            return Err(out_of_memory());
        }
        let bytes = held.saturating_add(more);
        if bytes.abs_diff(self.taken) < REPORTED_BYTES {
            return Ok(());
        }
        if bytes < self.taken {
            self.share.give_back(self.taken - bytes);
        } else if !self.share.take(bytes - self.taken) {
            self.is_exceeded = true;
            return Err(out_of_memory());
        }
        self.taken = bytes;
        Ok(())
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.share.give_back(self.taken);
    }
}

/// Restores the previous limit when it is dropped, also after a panic.
struct Restore(Bound);

impl Restore {
    fn after(bound: Bound) -> Restore {
        Restore(BOUND.replace(bound))
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        BOUND.set(std::mem::replace(&mut self.0, Bound::None));
    }
}

thread_local! {
    static PEAK: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}

/// Returns the largest number of bytes that the last statement on this thread held at a step.
pub fn peak() -> usize {
    PEAK.get()
}

#[cfg(test)]
mod tests {
    use std::hint::black_box;
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use super::*;
    use crate::shares::Shares;

    const MIB: usize = 1 << 20;

    fn block(bytes: usize) -> Vec<u8> {
        black_box(Vec::with_capacity(bytes))
    }

    /// Runs a statement whose user can hold 64 MiB, which is half of the limit.
    fn limited<T>(shares: &Shares, run: impl FnOnce() -> T) -> T {
        until_cancelled(Arc::default(), shares.of("alice", Role::Service), run)
    }

    #[test]
    fn brief_work_has_a_result_and_long_work_has_none() {
        assert_eq!(briefly(10, || step(9).is_ok()), Some(true));
        assert_eq!(briefly(10, || step(10).is_ok()), None);
        assert_eq!(briefly(10, || long().is_ok()), None);
        assert!(long().is_ok(), "the limit ends with the statement");
    }

    #[test]
    fn brief_work_holds_little_memory() {
        let work = |bytes: usize| {
            briefly(10, || {
                let _held = block(bytes);
                step(1).is_ok()
            })
        };
        assert_eq!(work(STATEMENT_INLINE_MAX_BYTES / 2), Some(true));
        assert_eq!(work(STATEMENT_INLINE_MAX_BYTES + 1), None);
    }

    #[test]
    fn work_stops_once_it_is_cancelled() {
        let cancelled = Arc::new(AtomicBool::new(false));
        let share = Shares::new(MIB).of("alice", Role::Service);
        let steps = until_cancelled(Arc::clone(&cancelled), share, || {
            let before = long().is_ok();
            cancelled.store(true, Ordering::Relaxed);
            (before, step(1).is_ok())
        });
        assert_eq!(steps, (true, false));
        assert!(step(1).is_ok(), "the limit ends with the statement");
    }

    #[test]
    fn work_fails_once_it_has_held_too_much_memory() {
        let shares = Shares::new(128 * MIB);
        limited(&shares, || {
            let small = block(60 * MIB);
            step(1).unwrap();
            let large = block(10 * MIB);
            assert_eq!(step(1).unwrap_err(), out_of_memory());
            assert!(long().is_ok(), "the work was not cancelled");
            drop((small, large));
            assert_eq!(step(1).unwrap_err(), out_of_memory());
        });
        limited(&shares, || {
            let _small = block(60 * MIB);
            assert!(allocate(10 * MIB).is_err());
        });
        limited(&shares, || {
            allocate(10 * MIB).unwrap();
            assert!(shares.total() >= 10 * MIB);
            step(1).unwrap();
            assert!(shares.total() < MIB);
        });
    }

    #[test]
    fn memory_is_given_back_when_the_work_ends() {
        let shares = Shares::new(128 * MIB);
        let held = limited(&shares, || {
            let held = block(20 * MIB);
            step(1).unwrap();
            assert!(shares.total() >= 20 * MIB);
            held
        });
        assert_eq!(shares.total(), 0);
        let panicked = catch_unwind(AssertUnwindSafe(|| {
            limited(&shares, || {
                let _held = block(20 * MIB);
                step(1).unwrap();
                panic!("the statement panics");
            });
        }));
        assert!(panicked.is_err());
        assert_eq!(shares.total(), 0);
        drop(held);
    }

    #[test]
    fn memory_that_moves_between_threads_counts_for_none() {
        let shares = Shares::new(128 * MIB);
        let given = block(200 * MIB);
        limited(&shares, || {
            for _ in 0..10 {
                let part = for_another_thread(|| block(20 * MIB));
                std::thread::spawn(move || drop(part)).join().unwrap();
                step(1).unwrap();
            }
            drop(given);
            step(1).unwrap();
            let _held = block(70 * MIB);
            assert!(
                step(1).is_err(),
                "freeing the memory of other threads must not raise the limit"
            );
        });
    }
}
