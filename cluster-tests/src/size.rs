//! How much a test does in each tier. The tests of size run at a tenth of their size, unless
//! `cargo xtask test` gets `--large`.

use std::path::PathBuf;

use crate::binary;

/// Environment variable that `cargo xtask test` sets with `--full` and with `--large`.
const FULL: &str = "DUET_TEST_FULL";
/// Environment variable that selects the full size.
const LARGE: &str = "DUET_TEST_LARGE";
/// Environment variable with the path of the partly optimised server.
const OPTIMISED: &str = "DUET_OPTIMISED_BIN";

/// Returns the first value in the gate, and the second in the other tiers.
pub fn by_tier<T>(gate: T, full: T) -> T {
    match std::env::var_os(FULL) {
        None => gate,
        Some(_) => full,
    }
}

/// Returns the number of nodes for a test that checks neither a fault, forwarding nor a promise.
pub fn nodes() -> usize {
    by_tier(1, 3)
}

/// Returns true if the tests run at full size.
pub fn is_large() -> bool {
    std::env::var_os(LARGE).is_some()
}

/// Returns the value of a size or a threshold in this run, given that at full size.
pub fn scaled(full: u64) -> u64 {
    if is_large() { full } else { full / 10 }
}

/// Returns the server for these tests. At a tenth of the size, it is the one with planted bugs,
/// none of which is active, because it has lower thresholds.
pub fn server() -> PathBuf {
    if is_large() {
        binary::of_full_tier(OPTIMISED)
    } else {
        binary::planted()
    }
}
