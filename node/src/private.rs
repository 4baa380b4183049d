//! Keeps data and backups from the other accounts of the machine.
//!
//! Permissions that already exclude other accounts stay, so that an operator can admit a group.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::fs::Mode;
use rustix::process::umask;

/// Makes all files and directories private that this process creates from now on.
pub fn new_files() {
    let before = umask(Mode::RWXG | Mode::RWXO);
    if before.contains(Mode::RWXO) {
        umask(before);
    }
}

/// Makes a directory private, if it exists. Only Duet may have files in it.
pub fn directory(path: &Path) {
    if fs::metadata(path).is_ok_and(|found| found.permissions().mode() & 0o007 != 0)
        && let Err(error) = fs::set_permissions(path, Permissions::from_mode(0o700))
    {
        // Some file systems have no permissions.
        tracing::warn!(%error, path = %path.display(), "other accounts can read this directory");
    }
}
