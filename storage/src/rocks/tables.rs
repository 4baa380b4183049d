//! Checks the table files that RocksDB does not open at its start.

use std::fs;
use std::path::Path;

use rocksdb::{DB, LiveFile};

use super::errors::database_error;
use crate::error::{Error, Result};

/// Checks that every table file exists with its size. RocksDB notices that only when it opens one.
///
/// # Errors
/// [`Error::Corrupt`] with the name of the file.
pub(super) fn check_sizes(db: &DB, dir: &Path) -> Result<()> {
    let failed = |error| database_error("open", &error);
    // A compaction may be running already.
    db.disable_file_deletions().map_err(failed)?;
    for LiveFile { name, size, .. } in db.live_files().map_err(failed)? {
        let path = dir.join(name.trim_start_matches('/'));
        let found = match fs::metadata(&path) {
            Ok(file) if file.len() == size as u64 => continue,
            Ok(file) => format!("it has {}", file.len()),
            Err(error) => error.to_string(),
        };
        let what = format!("{} should have {size} bytes: {found}", path.display());
        return Err(Error::Corrupt { what });
    }
    db.enable_file_deletions().map_err(failed)
}
