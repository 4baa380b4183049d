//! Gives a node its own wall clock, which tests can change. Its monotonic clock stays correct.
//!
//! The node is started with the library `libfaketime` (Debian's package `faketime`), which replaces
//! the functions that read the clock. Whenever the node reads its clock, the library adds the
//! difference that a file contains.

use std::path::{Path, PathBuf};

/// Paths of the library on Debian and Ubuntu, by processor. This is its variant for programs with
/// threads. The other one sometimes returns the real time while another thread reads a clock.
const LIBRARIES: [&str; 2] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
];

/// Returns the reason why this machine cannot change clocks, or none.
pub fn missing() -> Option<String> {
    library()
        .is_none()
        .then(|| "`libfaketime` is not installed (Debian: faketime)".into())
}

fn library() -> Option<&'static str> {
    LIBRARIES
        .into_iter()
        .find(|library| Path::new(library).exists())
}

/// A wall clock that tests can change.
#[derive(Clone, Debug)]
pub struct Clock {
    file: PathBuf,
}

impl Clock {
    /// Returns a clock that shows the correct time. `file` is created and will contain the
    /// difference.
    pub fn new(file: PathBuf) -> Clock {
        let clock = Clock { file };
        clock.set(0);
        clock
    }

    /// Sets the difference from the correct time, in seconds.
    pub fn set(&self, seconds: i64) {
        // Replace the file atomically, so that the node never reads an incomplete one.
        let new = self.file.with_extension("new");
        let written = std::fs::write(&new, format!("{seconds:+}\n"));
        let renamed = written.and_then(|()| std::fs::rename(&new, &self.file));
        renamed.expect("the temporary directory is writable");
    }

    /// Returns the environment variables of a process that uses this clock.
    pub fn env(&self) -> Vec<(String, String)> {
        let library = library().expect("libfaketime is installed: run `cargo xtask setup`");
        let file = self.file.to_string_lossy();
        [
            ("LD_PRELOAD", library),
            ("FAKETIME_TIMESTAMP_FILE", &file),
            ("FAKETIME_NO_CACHE", "1"),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .to_vec()
    }
}
