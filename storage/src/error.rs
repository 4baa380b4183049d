//! Errors of the storage engines and of stored records. In apply and in the log, each of them stops
//! the node. Elsewhere, [`Error::Corrupt`] fails only the request.

use std::path::Path;

/// An error of a storage engine.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// A read or write failed.
    #[error("storage {operation} failed: {message}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The message of the operating system or of RocksDB, with the file if it names one.
        message: String,
    },
    /// The engine has read other bytes from the disk than it wrote.
    #[error("storage is corrupt: {what}")]
    Damaged {
        /// The message of RocksDB, with the file.
        what: String,
    },
    /// A file cannot be opened as it is, or a record is invalid or disagrees with another one.
    #[error("storage is corrupt: {what}")]
    Corrupt {
        /// The damaged file, key or record, and the kind of damage.
        what: String,
    },
    /// The data was written by another version, cluster or node, or another process uses it.
    #[error("{what}")]
    Foreign {
        /// A message for the operator.
        what: String,
    },
}

impl Error {
    /// Creates the error of a failed file operation.
    pub(crate) fn io(operation: &'static str, path: &Path, error: &std::io::Error) -> Error {
        Error::Io {
            operation,
            message: format!("{}: {error}", path.display()),
        }
    }

    /// Returns the error of a write to `path` that is refused because of this earlier one. It names
    /// the cause, since it may be reported before the earlier one is.
    pub(crate) fn repeated(&self, path: &Path) -> Error {
        Error::Io {
            operation: "write",
            message: format!("{}: an earlier write failed: {self}", path.display()),
        }
    }

    /// Returns the error for opening the data under `path`. If that is damaged, it names the path.
    #[must_use]
    pub fn within(self, path: &Path) -> Error {
        let path = path.display().to_string();
        match self {
            Error::Corrupt { what } if !what.contains(&path) => Error::Corrupt {
                what: format!("{path}: {what}"),
            },
            Error::Damaged { what } => Error::Corrupt { what }.within(Path::new(&path)),
            other => other,
        }
    }

    /// The error for deleting a range without an end. RocksDB does not support that, and no key
    /// kind needs it.
    pub(crate) fn range_without_end() -> Error {
        Error::Io {
            operation: "write",
            message: "the deleted range has no end".to_owned(),
        }
    }
}

/// The result of a storage operation.
pub type Result<T, E = Error> = std::result::Result<T, E>;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_added_once_to_a_corruption_error() {
        let corrupt = |what: &str| Error::Corrupt { what: what.into() };
        let log = Path::new("/data/log");
        let named = corrupt("entry 3: gone").within(log).to_string();
        assert_eq!(named, "storage is corrupt: /data/log: entry 3: gone");
        let itself = corrupt("checksum in /data/log/7.sst").within(log);
        assert_eq!(
            itself.to_string(),
            "storage is corrupt: checksum in /data/log/7.sst"
        );
        let full = || Error::Io {
            operation: "write",
            message: "no room".into(),
        };
        assert_eq!(full().within(log).to_string(), full().to_string());
    }
}
