//! The files of a release, before they are packed.

use std::collections::BTreeMap;

/// A larger binary is a debug build. It is hardly compressed, because that would take minutes.
const RELEASE_BINARY_BYTES_MAX: usize = 200 << 20;

/// Contents of the archive and the packages.
pub struct Release {
    /// Version of the binary, such as `0.1.0`.
    pub version: String,
    /// Rust target, such as `x86_64-unknown-linux-gnu`.
    pub target: String,
    /// Modification time of all packaged files, in seconds since 1970.
    pub time: u64,
    /// Files by their path in the archive.
    pub files: BTreeMap<String, File>,
}

pub struct File {
    pub mode: u32,
    pub contents: Vec<u8>,
}

impl Release {
    pub fn binary(&self) -> &[u8] {
        &self.files["bin/duet"].contents
    }

    pub fn is_debug_build(&self) -> bool {
        self.binary().len() > RELEASE_BINARY_BYTES_MAX
    }
}
