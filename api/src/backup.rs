//! Bodies of the routes for backups.
//!
//! The response of `GET /v1/api/cluster/backup` is a sequence of lines. Each is a [`BackupLine`] as
//! JSON. The bytes of a part follow directly after its line. With `?after=INDEX`, the response
//! contains the log after that entry instead of the state.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::error::TopicErrorBody;

/// The body of `POST /v1/api/cluster/backup/changes`.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KnownParts {
    /// The parts of files that the client has. The node sends their chunks with empty values. Each
    /// is the first 16 hexadecimal digits of the SHA-256 over the names of the part's chunks.
    pub known_parts: Vec<String>,
}

/// A line of the response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "line", rename_all = "lowercase")]
pub enum BackupLine {
    /// The first line.
    Start(BackupStart),
    /// The line before a part.
    Part(BackupPart),
    /// The last line of a complete copy.
    End,
    /// The last line if the node cannot complete the copy. If the connection breaks or the node
    /// stops, there is no last line.
    Error(TopicErrorBody),
}

/// Describes the copied state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupStart {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Id of the node that sends the copy.
    pub node_id: u64,
    /// Version of the server on that node.
    pub version: String,
    /// Version of apply that a node needs for this state.
    pub apply_version: u32,
    /// Log index of the last entry that the state includes.
    pub log_index: u64,
    /// Time of the copy, in µs since 1970.
    pub taken_at: i64,
    /// Estimated number of key-value pairs in all parts.
    pub pairs: u64,
    /// Log index of the last entry before the first one in the parts. Set only if the parts contain
    /// the log instead of the state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<u64>,
}

/// Describes the part that follows the line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct BackupPart {
    /// Kind of the part.
    pub content: PartContent,
    /// Length of the part.
    pub bytes: u64,
    /// Number of key-value pairs in the part.
    pub pairs: u64,
}

/// The kind of a part. `node/service/src/state/backup/mod.rs` sends each kind, and `duet restore`
/// must know how to write it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PartContent {
    /// Key-value pairs of the state.
    State,
    /// Chunks of files that rows or messages refer to.
    File,
    /// Consecutive log entries with their indexes. Earlier parts contain the files that these
    /// entries add to the state.
    Log,
}

/// Request and response of `POST /v1/api/cluster/backup`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FinishedBackup {
    /// Log index of the last entry in the backup.
    pub log_index: u64,
    /// True if the log was archived up to this entry. False if the state was backed up.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub log: bool,
    /// Size of the backup before compression, in bytes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub bytes: u64,
    /// Time that the backup took, in milliseconds.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub duration_ms: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

#[cfg(test)]
mod tests {
    use types::{Error, ErrorCode};

    use super::*;
    use crate::error::topic_error;

    #[test]
    fn lines() {
        let start = BackupStart {
            cluster_id: "c".into(),
            node_id: 1,
            version: "0.1.0".into(),
            apply_version: 5,
            log_index: 9,
            taken_at: 7,
            pairs: 3,
            after: None,
        };
        let part = BackupPart {
            content: PartContent::State,
            bytes: 20,
            pairs: 2,
        };
        let error = Error::new(ErrorCode::InternalError, "no node has it");
        let lines = [
            (
                BackupLine::Start(start),
                concat!(
                    r#"{"line":"start","cluster_id":"c","node_id":1,"version":"0.1.0","#,
                    r#""apply_version":5,"log_index":9,"taken_at":7,"pairs":3}"#
                ),
            ),
            (
                BackupLine::Part(part),
                r#"{"line":"part","content":"state","bytes":20,"pairs":2}"#,
            ),
            (BackupLine::End, r#"{"line":"end"}"#),
            (
                BackupLine::Error(topic_error(&error)),
                concat!(
                    r#"{"line":"error","error":"no node has it","code":"INTERNAL_ERROR","#,
                    r#""retryable":false,"maybe_applied":false}"#
                ),
            ),
        ];
        for (line, text) in lines {
            assert_eq!(serde_json::to_string(&line).unwrap(), text);
            assert_eq!(serde_json::from_str::<BackupLine>(text).unwrap(), line);
        }
    }

    #[test]
    fn a_finished_backup() {
        let finished = FinishedBackup {
            log_index: 9,
            log: false,
            bytes: 0,
            duration_ms: 0,
        };
        let text = r#"{"log_index":9}"#;
        assert_eq!(serde_json::to_string(&finished).unwrap(), text);
        let measured = FinishedBackup {
            bytes: 7,
            duration_ms: 5,
            ..finished
        };
        let text = r#"{"log_index":9,"bytes":7,"duration_ms":5}"#;
        assert_eq!(serde_json::to_string(&measured).unwrap(), text);
    }
}
