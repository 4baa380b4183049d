//! Limits the memory in which an import reads its file. A Parquet file of a few bytes can describe
//! gigabytes in its footer, pages, dictionaries or runs, and the library allocates what the file
//! describes. Only the allocator sees all of these cases.

use std::cell::Cell;
use std::io::{self, IsTerminal};

use super::warn;

thread_local! {
    static BYTES_MAX: Cell<usize> = const { Cell::new(0) };
    /// Number of the row that is being read, from 1.
    static ROW: Cell<u64> = const { Cell::new(1) };
}

/// Calls `read`. Ends the process with an error before `read` holds more than `bytes_max`, so it
/// must not insert rows.
pub fn limited<T>(bytes_max: usize, read: impl FnOnce() -> T) -> T {
    BYTES_MAX.set(bytes_max);
    heap::within(bytes_max, exit, read)
}

/// Notes that a row was read.
pub fn count_row() {
    ROW.set(ROW.get() + 1);
}

extern "C" fn exit() -> ! {
    if io::stderr().is_terminal() {
        // End the line of the progress bar.
        eprintln!();
    }
    warn(&format!(
        "reading row {} takes more than {} bytes of memory; the row is too large, or a Parquet \
         file has very large pages or is damaged; `--memory-max-bytes` raises the limit\n\
         no rows were inserted",
        ROW.get(),
        BYTES_MAX.get()
    ));
    std::process::exit(1)
}
