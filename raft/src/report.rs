//! Problems that other parts of a node report to operators, as a part of the cluster's status.

use prost::Message;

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
}
