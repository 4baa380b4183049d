//! Problems that other parts of a node report to operators, as a part of the cluster's status.

use prost::Message;

use crate::limits::{STATUS_ERROR_MAX_CHARS, STATUS_NAMES_MAX};

/// The state of a node's files and scheduled backups.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Report {
    /// Number of chunks that files need and the node lacks.
    #[prost(uint64, tag = "1")]
    pub missing_chunks: u64,
    /// The error of the last attempt to make a scheduled backup, if it has failed.
    #[prost(string, optional, tag = "2")]
    pub backup_failure: Option<String>,
    /// The error of the last attempt to archive the log, if it has failed.
    #[prost(string, optional, tag = "3")]
    pub archive_failure: Option<String>,
    /// The error of the node's last use of the bucket of files, if it has failed.
    #[prost(string, optional, tag = "4")]
    pub bucket_failure: Option<String>,
    /// Number of files that wait to move to a bucket or from one. Only the leader counts them.
    #[prost(uint64, tag = "5")]
    pub waiting_files: u64,
    /// The same for files that wait to be deleted from a bucket.
    #[prost(uint64, tag = "6")]
    pub undeleted_files: u64,
    /// Size of the node's cache of files.
    #[prost(uint64, tag = "7")]
    pub file_cache_bytes: u64,
    /// The objects in the cluster's directory of a bucket that no record names. Only the leader
    /// looks for them.
    #[prost(message, optional, tag = "8")]
    pub unknown_objects: Option<Names>,
    /// The files in use that a recovery has lost. Only the leader looks for them.
    #[prost(message, optional, tag = "9")]
    pub lost_files: Option<Names>,
    /// True if the node was started without background work.
    #[prost(bool, tag = "10")]
    pub no_background_work: bool,
    /// Number of the `undeleted_files` that wait for ALTER SYSTEM ADOPT FILES.
    #[prost(uint64, tag = "11")]
    pub unadopted_files: u64,
}

/// The beginning of a list of names.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Names {
    /// The length of the whole list.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// Its first names.
    #[prost(string, repeated, tag = "2")]
    pub first: Vec<String>,
}

impl Names {
    /// Adds a name to the end of the list.
    pub fn add(&mut self, name: &str) {
        self.count += 1;
        if self.first.len() < STATUS_NAMES_MAX {
            self.first.push(one_line(name));
        }
    }

    /// Returns the list, unless it is empty.
    pub fn if_any(self) -> Option<Names> {
        (self.count > 0).then_some(self)
    }
}

/// The reason why a node has not responded to another one.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct ConnectionError {
    /// The node that was called.
    #[prost(uint64, tag = "1")]
    pub node_id: u64,
    /// The error, in one line.
    #[prost(string, tag = "2")]
    pub message: String,
    /// True if the node runs, but one of the two does not accept the other's certificate or secret.
    #[prost(bool, tag = "3")]
    pub rejected: bool,
}

/// Shortens an error for the status, and replaces its control characters with spaces.
pub fn one_line(error: &str) -> String {
    let start = error.chars().take(STATUS_ERROR_MAX_CHARS);
    let printable = start.map(|c| if c.is_control() { ' ' } else { c });
    printable.collect()
}
