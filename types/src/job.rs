//! Records of background jobs. They are part of the catalog, like the records in [`crate::schema`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::copies::Copied;
use crate::error::Subject;
use crate::ids::{ColumnId, JobId, TableId, WallTimeUs};
use crate::schema::{Column, Role};
use crate::{Error, ErrorCode, ErrorReason, SqlState};

/// A background job: work on a table that is too large for one log entry. The leader does the work
/// in steps, and each step is one entry. After a change of leader, the next leader continues from
/// this record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    /// Id of the job.
    pub id: JobId,
    /// The table, or [`crate::command::NO_TABLE`].
    pub table_id: TableId,
    /// SQL text of the statement, for operators.
    pub statement: String,
    /// The work to do.
    pub work: JobWork,
    /// The progress of the job.
    pub state: JobState,
    /// Number of rows that were processed.
    pub rows_done: u64,
    /// While a backfill checks its rows, the key of the next one. The position in `state` stays at
    /// the beginning meanwhile, because the rows are sent from there on afterwards.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub next_checked: Vec<u8>,
    /// The user who ran the statement.
    pub started_by: String,
    /// Time at which the job started.
    pub started_at: WallTimeUs,
    /// Time of the last change of this record.
    pub updated_at: WallTimeUs,
    /// The request that started the job, if it has an idempotency key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<JobRequest>,
}

impl Job {
    /// Returns true if the job has not ended.
    pub fn is_running(&self) -> bool {
        matches!(self.state, JobState::Running { .. })
    }

    /// Returns true if the leader has to run the next step of the job.
    pub fn is_due(&self, now: WallTimeUs) -> bool {
        let waits = matches!(self.work, JobWork::Load { deadline } if now <= deadline);
        self.is_running() && !waits
    }

    /// Returns the storage id of the rows that [`JobWork::Load`] removes. It never equals the id of
    /// a table: tables are numbered upwards from 1, and these ids downwards from the highest
    /// number.
    pub fn load_storage(id: JobId) -> TableId {
        TableId::MAX - id
    }
}

/// The work of a background job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobWork {
    /// Adds existing rows to the index whose `built_by` is this job.
    BuildIndex,
    /// Repairs the entries of the indexes whose `rebuilt_by` is this job. There may be none left.
    RebuildIndexes,
    /// Checks that there is no NULL in the column whose `checked_by` is this job.
    CheckNotNull,
    /// Checks that existing rows satisfy the constraint whose `checked_by` is this job.
    CheckConstraint,
    /// Rewrites all rows of the table whose `rewrite` names this job.
    Rewrite(Rewrite),
    /// Sends the messages of existing rows for the route whose `backfilled_by` is this job.
    Backfill,
    /// Removes the rows that COPY … WITH (FREEZE) stores before its transaction commits (see
    /// [`Job::load_storage`]). If the transaction commits before the deadline, it deletes the
    /// record of this job and so keeps the rows.
    Load {
        /// The time after which the transaction cannot commit any more.
        deadline: WallTimeUs,
    },
    /// Erases everything that belongs to a user. Such a job has no table.
    Purge {
        /// The user's name.
        user: String,
    },
    /// Runs a statement for each owner of its tables. The position of the job is the name of the
    /// last owner. The tables' records do not name the job.
    EveryUser(Box<EveryUser>),
}

/// EXECUTE AS EVERY USER outside of a transaction, with the session in which it was sent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EveryUser {
    /// SQL text of the whole statement.
    pub text: String,
    /// The tag of its result: INSERT, UPDATE or DELETE.
    pub tag: String,
    /// Its parameters, encoded as the fields of a row.
    pub params: Vec<u8>,
    /// The type that the client has declared for each parameter.
    pub param_types: Vec<Option<String>>,
    /// The namespace for unqualified names.
    pub namespace: Option<String>,
    /// The session's `search_path`.
    pub search_path: Vec<String>,
    /// The settings that the session has changed.
    pub settings: BTreeMap<String, String>,
    /// The session's time zone. `None` for UTC.
    pub time_zone: Option<String>,
    /// The tables whose owners count, with the columns that they had at the start.
    pub tables: Vec<(TableId, Vec<NamedColumn>)>,
    /// The records that the session gets if the job succeeds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copied: Vec<Copied>,
    /// An empty list, without which members with version 14 of apply cannot read the record.
    #[serde(skip_deserializing)]
    pub copies: [(); 0],
    /// Number of owners that have committed.
    pub owners_done: u64,
    /// The owners for whom the statement has failed.
    pub failed: Vec<String>,
    /// The first failure, while the job runs.
    pub failure: Option<JobState>,
    /// True if the remaining owners are left out after a failure.
    pub is_stopped: bool,
}

impl EveryUser {
    /// Returns true if the statement may update or copy rows of this table, or copy rows into it.
    pub fn may_copy(&self, table: TableId) -> bool {
        let is_copied = |of: &Copied| matches!(of, Copied::Complete(..) | Copied::Partial(_));
        let only_deletes = self.tag == "DELETE" && !self.copied.iter().any(is_copied);
        !only_deletes && self.tables.iter().any(|(id, _)| *id == table)
    }
}

/// The id and the name of a column. RENAME keeps the id, and a change of the type keeps the name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedColumn(pub ColumnId, pub String);

/// An UPDATE, a DELETE, or an ALTER TABLE that copies all rows, if the rows do not fit into one log
/// entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewrite {
    /// The columns that UPDATE sets, each with the SQL text of its new value. A text of `None`
    /// stands for DEFAULT. The whole field is `None` for DELETE.
    pub set: Option<Vec<(String, Option<String>)>>,
    /// SQL text of the WHERE condition. `None` for all rows.
    pub selection: Option<String>,
    /// The statement's parameters, encoded as the fields of a row.
    pub params: Vec<u8>,
    /// The role of the user who ran the statement.
    pub role: Role,
    /// Number of rows that the statement has changed so far.
    pub rows_changed: u64,
    /// The deadline of the client's request. The job fails after it, because other writes to the
    /// table have to wait for the job.
    pub deadline: WallTimeUs,
    /// The columns whose types ALTER TABLE changes. Each has its current id, and its definition
    /// after the job.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retyped: Vec<(ColumnId, Column)>,
    /// The primary key that ALTER TABLE adds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub added_key: Option<AddedKey>,
    /// The time zone of the session that ran the statement. `None` for UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
}

impl Rewrite {
    /// Returns true for ALTER TABLE, and false for UPDATE and DELETE.
    pub fn changes_definition(&self) -> bool {
        !self.retyped.is_empty() || self.added_key.is_some()
    }
}

/// A primary key that is added to a table, or replaces its primary key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddedKey {
    /// Columns of the key, in order. Empty if the table will have no primary key.
    pub columns: Vec<ColumnId>,
    /// Name of the constraint, see [`crate::schema::Table::key_name`].
    pub name: Option<String>,
}

/// The state of a background job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum JobState {
    /// The job has not ended.
    Running {
        /// The key of the first row that has not been processed.
        next: Vec<u8>,
    },
    /// The job has succeeded.
    Done,
    /// The job has failed. Its changes were undone, except for messages that it has sent, and for
    /// the owners that [`JobWork::EveryUser`] has committed.
    Failed {
        /// The error code, as clients see it.
        code: String,
        /// The error message.
        message: String,
        /// The SQLSTATE. Records of c976224d do not have it.
        #[serde(default)]
        sqlstate: String,
        /// The reason, if the error has one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
        /// The objects that the error is about.
        #[serde(default)]
        subject: Box<Subject>,
        /// True if some of these changes may exist.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        maybe_applied: bool,
    },
}

impl JobState {
    /// Returns the state of a job that has failed with `error`.
    pub fn failed(error: &Error) -> JobState {
        JobState::Failed {
            code: error.code.as_str().to_owned(),
            message: error.message.clone(),
            sqlstate: error.state.as_str().to_owned(),
            reason: error.reason.map(|of| of.as_str().to_owned()),
            subject: Box::new(error.subject()),
            maybe_applied: error.maybe_applied,
        }
    }

    /// Removes the texts of a failure, which can quote a user's rows. Returns false if there is no
    /// failure.
    pub fn erase_texts(&mut self) -> bool {
        let JobState::Failed {
            message, subject, ..
        } = self
        else {
            return false;
        };
        "PURGE has erased the text of this error".clone_into(message);
        subject.detail = None;
        true
    }

    /// Returns the error with which the job has failed.
    pub fn error(&self) -> Option<Error> {
        let JobState::Failed {
            code,
            message,
            sqlstate,
            reason,
            subject,
            maybe_applied,
        } = self
        else {
            return None;
        };
        let code = ErrorCode::from_str_opt(code).unwrap_or(ErrorCode::SqlExecutionError);
        let state = SqlState::from_str_opt(sqlstate).unwrap_or(SqlState::of(code));
        let mut error = state.error(code, message);
        error.reason = reason.as_deref().and_then(ErrorReason::from_str_opt);
        error.maybe_applied = *maybe_applied;
        Some(error.with_subject(Subject::clone(subject)))
    }
}

/// A request with an idempotency key that has started a job. The log entry in which the job
/// succeeds also stores the key, because the statement is not executed before that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobRequest {
    /// See [`crate::command::Idempotency::key`].
    pub key: String,
    /// See [`crate::command::Idempotency::ordinal`].
    pub ordinal: u32,
    /// See [`crate::command::Idempotency::request_hash`].
    pub request_hash: Vec<u8>,
    /// See [`crate::command::Idempotency::answer`].
    pub answer: String,
}
