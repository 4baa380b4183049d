//! Runs one fuzz target under libFuzzer, which looks for inputs that reach new code.
//! `DUET_FUZZ_TARGET` selects the target; the arguments are libFuzzer's options. `coverage.sh`
//! builds and starts this program.

#![no_main]

use std::sync::LazyLock;

use fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("DUET_FUZZ_TARGET").unwrap_or_default();
    let names: Vec<_> = TARGETS.iter().map(|target| target.name).collect();
    let found = TARGETS.iter().find(|target| target.name == name);
    found.unwrap_or_else(|| panic!("DUET_FUZZ_TARGET is {name:?}, but must be one of {names:?}"))
});

libfuzzer_sys::fuzz_target!(|data: &[u8]| (TARGET.run)(data));
