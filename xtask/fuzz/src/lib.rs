//! Tests every parser and decoder of external data with random bytes. Such data comes from clients,
//! from other nodes and from the disk. Each parser or decoder is a fuzz target, which must not
//! panic on any input. If an encoding is unique, a decoded value must also encode to the same
//! bytes.
//!
//! `tests/bounded.rs` runs each target with its corpus and several thousand fixed mutations.
//! `coverage.sh` runs one target under libFuzzer for as long as you want.

// A target reports a failure by a panic.
#![expect(
    clippy::unwrap_used,
    reason = "a panic reports a failure of the target"
)]

pub mod mutate;

mod targets;

pub use targets::TARGETS;

/// A fuzz target.
pub struct Target {
    /// Name of the target and of its directory in `corpus`.
    pub name: &'static str,
    /// Passes an input to the code under test. Panics if the code has a fault.
    pub run: fn(&[u8]),
    /// Returns valid inputs, from which mutations start. The matching encoder creates them.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Number of mutated inputs per test run. Slow targets have fewer.
    pub tries: usize,
}
