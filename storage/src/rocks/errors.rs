//! Converts the errors of RocksDB.

use std::path::Path;

use crate::error::Error;

/// Converts an error of RocksDB. Its message contains the file if there is one.
pub(super) fn database_error(operation: &'static str, error: &rocksdb::Error) -> Error {
    match error.kind() {
        rocksdb::ErrorKind::Corruption => Error::Damaged {
            what: error.to_string(),
        },
        _ => Error::Io {
            operation,
            message: error.to_string(),
        },
    }
}

pub(super) fn open_error(dir: &Path, error: &rocksdb::Error) -> Error {
    let text: &str = error.as_ref();
    // RocksDB has no error kind for a locked directory, so compare the text.
    if text.contains("While lock file") || text.contains("lock hold by current process") {
        let what = format!("{} is in use by another process", dir.display());
        return Error::Foreign { what };
    }
    match error.kind() {
        rocksdb::ErrorKind::Corruption => {
            // RocksDB names the damaged file, unless it is a WAL.
            let names_it = ["/", "CURRENT", ".log"].iter().any(|it| text.contains(it));
            let place = if names_it { "" } else { "/*.log" };
            Error::Corrupt {
                what: format!("{}{place}: {text}", dir.display()),
            }
        }
        _ => Error::Io {
            operation: "open",
            message: format!("{}: {text}", dir.display()),
        },
    }
}
