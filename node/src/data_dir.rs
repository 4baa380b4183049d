//! The data directory. It stores the identity of the node and is locked by one process.
//!
//! ```text
//! <data-dir>/LOCK           held while a process serves from here
//! <data-dir>/identity.json  cluster and node id, written before the first vote; only
//!                           `duet cluster recover` changes the cluster
//! <data-dir>/root-password  the password that was generated for `root`, if none was given
//! <data-dir>/raft/          log, state and snapshots, managed by the raft crate
//! <data-dir>/files/         the bytes of files in rows, see `storage::chunks`
//! <data-dir>/files-new/     parts of files that are being written
//! <data-dir>/files-cache/   parts of files that are in a bucket
//! <data-dir>/queries/       data of queries that does not fit into memory; emptied at each start
//! ```

use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use types::ids::NodeId;
use types::limits::{PASSWORD_MAX_BYTES, PASSWORD_MIN_BYTES};

/// Default data directory.
pub const DEFAULT: &str = "./duet-data";
/// Name of the file that a process locks.
pub const LOCK: &str = "LOCK";
/// The directory of the Raft log and the state.
const RAFT: &str = "raft";
/// Mode of files that every local user may read.
const READABLE: u32 = 0o644;
/// Mode of files that only the node's user may read.
const PRIVATE: u32 = 0o600;

/// Version of the format of `identity.json`.
const IDENTITY_VERSION: u32 = 1;

/// Advice for an operator whose data directory has lost its identity.
const REPLACING: &str = "if the other members still have a quorum, start a new node with --join \
                         and an empty data directory, then run `duet cluster replace OLD_ID`; \
                         `duet cluster status` shows the quorum and the id of the lost node";

/// The identity of a node. Only `duet cluster recover` changes it, when it turns the node into the
/// first one of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Identity {
    /// Version of the format.
    pub version: u32,
    /// Cluster that the node belongs to.
    pub cluster_id: String,
    /// Node id.
    pub node_id: NodeId,
    /// The way in which the node entered the cluster.
    pub origin: Origin,
}

/// The way in which a node entered its cluster. The node reads this at each start, to complete a
/// bootstrap or join that was interrupted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Origin {
    /// The node bootstrapped the cluster.
    Founder,
    /// The node joined the cluster of these members.
    Joiner {
        /// RPC addresses of the members.
        members: Vec<String>,
        /// True unless the node is a permanent learner.
        voter: bool,
    },
}

impl Identity {
    /// Returns the identity of a node in a cluster.
    pub fn new(cluster_id: String, node_id: NodeId, origin: Origin) -> Identity {
        Identity {
            version: IDENTITY_VERSION,
            cluster_id,
            node_id,
            origin,
        }
    }
}

/// Reason why the data directory cannot be used, as one line for the operator.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file operation failed.
    #[error("cannot {action} {path}: {source}")]
    Io {
        /// The operation, such as "read".
        action: &'static str,
        /// Path of the file or directory.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
    /// Another process uses the directory.
    #[error("data directory {0} is in use by another process")]
    InUse(PathBuf),
    /// The content of a file is invalid, or the identity is missing.
    #[error("cannot use {path}: {reason}")]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// The problem with the file, and advice for the operator if there is any.
        reason: String,
    },
}

/// An open, locked data directory.
pub struct DataDir {
    path: PathBuf,
    /// Keeps the directory locked while it is open.
    _lock: File,
}

impl DataDir {
    /// Creates the directory if it is missing, locks it, and makes its contents private.
    pub fn open(path: &Path) -> Result<DataDir, DataDirError> {
        crate::private::new_files();
        std::fs::create_dir_all(path).map_err(io_error("create", path))?;
        let [files, new_files] = storage::chunks::ChunkStore::directories(path);
        for directory in [path.join(RAFT), files, new_files] {
            crate::private::directory(&directory);
        }
        let lock_path = path.join(LOCK);
        let lock = File::create(&lock_path).map_err(io_error("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => Ok(DataDir {
                path: path.to_owned(),
                _lock: lock,
            }),
            Err(TryLockError::WouldBlock) => Err(DataDirError::InUse(path.to_owned())),
            Err(TryLockError::Error(e)) => Err(io_error("lock", &lock_path)(e)),
        }
    }

    /// Returns the directory of the Raft log and the state.
    pub fn raft(&self) -> PathBuf {
        self.path.join(RAFT)
    }

    /// Returns the directory to which queries write what does not fit into memory. Deletes the
    /// files that an earlier process has left there.
    pub fn queries(&self) -> Result<PathBuf, DataDirError> {
        let path = self.path.join("queries");
        match std::fs::remove_dir_all(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => {
                return Err(io_error("empty", &path)(e));
            }
            _ => {}
        }
        std::fs::create_dir(&path).map_err(io_error("create", &path))?;
        Ok(path)
    }

    /// Returns the identity of the node, or none if the directory belongs to no cluster yet.
    pub fn identity(&self) -> Result<Option<Identity>, DataDirError> {
        let path = self.path.join("identity.json");
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return self.no_identity(),
            Err(e) => return Err(io_error("read", &path)(e)),
        };
        let damaged = |reason: String| DataDirError::Damaged {
            path: path.clone(),
            reason: format!("it is damaged or from another version: {reason}; {REPLACING}"),
        };
        let identity: Identity = serde_json::from_str(&text).map_err(|e| damaged(e.to_string()))?;
        if identity.version != IDENTITY_VERSION {
            return Err(damaged(format!("unknown format {}", identity.version)));
        }
        Ok(Some(identity))
    }

    /// Returns an error if the directory contains a log although it has no identity. Starting over
    /// would discard the log.
    fn no_identity(&self) -> Result<Option<Identity>, DataDirError> {
        if self.raft().exists() {
            return Err(DataDirError::Damaged {
                path: self.path.join("identity.json"),
                reason: format!("it is missing, but the directory contains a log; {REPLACING}"),
            });
        }
        Ok(None)
    }

    /// Stores the identity durably. The node must do this before it takes part in the cluster.
    pub fn set_identity(&self, identity: &Identity) -> Result<(), DataDirError> {
        let text = serde_json::to_string_pretty(identity).map_err(|e| DataDirError::Damaged {
            path: self.path.join("identity.json"),
            reason: e.to_string(),
        })?;
        self.write_durably("identity.json", text.as_bytes(), READABLE)
    }

    /// Returns the nonce of this directory's request to join, and creates it on the first call. A
    /// repeated request with the same nonce gets the same node id.
    pub fn join_nonce(&self, make: impl FnOnce() -> [u8; 16]) -> Result<[u8; 16], DataDirError> {
        let path = self.path.join("join-nonce");
        match std::fs::read(&path) {
            Ok(nonce) => nonce.try_into().map_err(|_| DataDirError::Damaged {
                path,
                reason: "the length is not 16 bytes".into(),
            }),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                let nonce = make();
                self.write_durably("join-nonce", &nonce, READABLE)?;
                Ok(nonce)
            }
            Err(e) => Err(io_error("read", &path)(e)),
        }
    }

    /// Returns the generated password of `root`, and creates it on the first call. The password is
    /// on disk when this returns, so a crash cannot lose the password of a cluster that was just
    /// bootstrapped.
    pub fn root_password(&self, make: impl FnOnce() -> String) -> Result<String, DataDirError> {
        let path = root_password_file(&self.path);
        match read_root_password(&path) {
            Ok(password) => Ok(password),
            Err(e) if e.kind() == io::ErrorKind::NotFound => {
                let password = make();
                self.write_durably(ROOT_PASSWORD, password.as_bytes(), PRIVATE)?;
                Ok(password)
            }
            Err(e) => Err(io_error("read", &path)(e)),
        }
    }

    /// Removes a password that an earlier start generated but never used.
    pub fn remove_root_password(&self) -> Result<(), DataDirError> {
        let path = root_password_file(&self.path);
        match std::fs::remove_file(&path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(io_error("remove", &path)(e)),
            _ => Ok(()),
        }
    }

    /// Replaces a file atomically and durably: writes a temporary file, syncs it, renames it and
    /// syncs the directory.
    fn write_durably(&self, name: &str, bytes: &[u8], mode: u32) -> Result<(), DataDirError> {
        let path = self.path.join(name);
        let beside = self.path.join(format!("{name}.new"));
        let write = || -> io::Result<()> {
            let mut options = File::options();
            options.write(true).create(true).truncate(true).mode(mode);
            let mut file = options.open(&beside)?;
            file.write_all(bytes)?;
            file.sync_all()?;
            std::fs::rename(&beside, &path)?;
            File::open(&self.path)?.sync_all()
        };
        write().map_err(io_error("write", &path))
    }
}

/// Name of the file with the generated password.
const ROOT_PASSWORD: &str = "root-password";

/// Returns the path of the file with the generated password of `root` in a data directory.
pub fn root_password_file(data_dir: &Path) -> PathBuf {
    data_dir.join(ROOT_PASSWORD)
}

/// Reads the generated password of `root` from its file. Ignores a line break at the end, which an
/// editor may have added.
///
/// # Errors
/// `InvalidData` if the content cannot be a password.
pub fn read_root_password(path: &Path) -> io::Result<String> {
    let text = std::fs::read_to_string(path)?;
    let password = text.trim_end_matches(['\r', '\n']);
    if !(PASSWORD_MIN_BYTES..=PASSWORD_MAX_BYTES).contains(&password.len()) {
        let message = format!(
            "the file does not contain a password of {PASSWORD_MIN_BYTES} to {PASSWORD_MAX_BYTES} \
             bytes"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(password.to_owned())
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let path = path.to_owned();
    move |source| DataDirError::Io {
        action,
        path,
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_is_kept_and_only_one_process_can_open_it() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        assert_eq!(open.identity().expect("reads"), None);
        let identity = Identity::new("c".into(), 3, Origin::Founder);
        open.set_identity(&identity).expect("writes");
        assert!(matches!(
            DataDir::open(dir.path()),
            Err(DataDirError::InUse(_))
        ));
        drop(open);
        let again = DataDir::open(dir.path()).expect("opens again");
        assert_eq!(again.identity().expect("reads"), Some(identity));
    }

    #[test]
    fn the_files_of_queries_are_removed_at_the_next_start() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        let queries = open.queries().expect("creates");
        std::fs::write(queries.join("left"), "behind").expect("writes");
        assert_eq!(open.queries().expect("empties"), queries);
        let left = std::fs::read_dir(queries).expect("is there").count();
        assert_eq!(left, 0);
    }

    #[test]
    fn a_log_without_an_identity_is_refused() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        std::fs::create_dir(open.raft()).expect("mkdir");
        assert!(matches!(open.identity(), Err(DataDirError::Damaged { .. })));
    }

    #[test]
    fn the_root_password_is_generated_once_and_private() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        let first = open.root_password(|| "generated 1".into()).expect("makes");
        let again = open.root_password(|| "generated 2".into()).expect("reads");
        assert_eq!(
            (first.as_str(), again.as_str()),
            ("generated 1", "generated 1")
        );
        let file = root_password_file(dir.path());
        let mode = std::fs::metadata(&file)
            .expect("is there")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        open.remove_root_password().expect("removes");
        open.remove_root_password()
            .expect("the file does not exist");
        assert!(!file.exists());
    }

    #[test]
    fn a_root_password_can_be_edited_but_not_empty() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        let file = root_password_file(dir.path());
        std::fs::write(&file, "chosen by hand\n").expect("writes");
        let password = open.root_password(|| unreachable!("the file exists"));
        assert_eq!(password.expect("reads"), "chosen by hand");
        std::fs::write(&file, "\n").expect("writes");
        let refused = open.root_password(|| unreachable!("the file exists"));
        assert!(refused.is_err(), "an empty password is refused");
    }

    #[test]
    fn the_join_nonce_is_created_once() {
        let dir = tempfile::tempdir().expect("temp dir");
        let open = DataDir::open(dir.path()).expect("opens");
        let first = open.join_nonce(|| [1; 16]).expect("makes");
        assert_eq!(open.join_nonce(|| [2; 16]).expect("reads"), first);
    }
}
