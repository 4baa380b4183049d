//! The rows of SHOW JOBS.

use serde_json::Value;

use super::results::number;

/// A message that a group has not finished, or has given up.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobStatus {
    /// The name of the consumer group.
    pub group: String,
    /// The partition of the message.
    pub partition: u32,
    /// The offset of the message in its partition.
    pub offset: u64,
    /// The state of the message in this group.
    pub state: JobState,
    /// The primary key of the message's row, as an object. None if the message is gone or has no
    /// row, or if the caller cannot see the row.
    pub row_key: Option<Value>,
}

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JobState {
    /// The job waits for a worker, or for the end of a backoff.
    Queued,
    /// A worker has leased the message.
    Running,
    /// The job waits for a signal, or sleeps.
    Waiting,
    /// The group has given the message up.
    Failed,
    /// The server has sent a state that this version of the client does not know.
    Unknown,
}

impl JobStatus {
    /// Returns none if the row has other columns.
    pub(super) fn read(row: &[Value]) -> Option<JobStatus> {
        let [group, partition, offset, state, row_key, ..] = row else {
            return None;
        };
        Some(JobStatus {
            group: group.as_str()?.to_owned(),
            partition: number(partition)?.try_into().ok()?,
            offset: number(offset)?,
            state: match state.as_str()? {
                "queued" => JobState::Queued,
                "running" => JobState::Running,
                "waiting" => JobState::Waiting,
                "failed" => JobState::Failed,
                _ => JobState::Unknown,
            },
            row_key: row_key.as_str().map(str::parse).transpose().ok()?,
        })
    }
}
