//! Routes from tables to topics.

use serde::{Deserialize, Serialize};

use crate::ids::{JobId, TopicId};

/// An operation on a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, prost::Enumeration)]
#[repr(i32)]
pub enum RowOp {
    /// The row was inserted.
    Insert = 0,
    /// The row was changed.
    Update = 1,
    /// The row was deleted.
    Delete = 2,
}

impl RowOp {
    /// The name in the HTTP API, such as `Insert`.
    pub fn as_str(self) -> &'static str {
        match self {
            RowOp::Insert => "Insert",
            RowOp::Update => "Update",
            RowOp::Delete => "Delete",
        }
    }

    /// The name in the results of SQL's `CONSUME`, such as `insert`.
    pub fn as_lower_str(self) -> &'static str {
        match self {
            RowOp::Insert => "insert",
            RowOp::Update => "update",
            RowOp::Delete => "delete",
        }
    }
}

/// The content of a message's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, prost::Enumeration)]
#[repr(i32)]
pub enum PayloadMode {
    /// The row after the change, or for DELETE the row before it.
    Full = 0,
    /// The columns of the primary key.
    Key = 1,
    /// The changed columns, before and after the change.
    Diff = 2,
}

impl PayloadMode {
    /// The name in SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            PayloadMode::Full => "full",
            PayloadMode::Key => "key",
            PayloadMode::Diff => "diff",
        }
    }
}

/// A route from a table to a topic. Matching row changes append messages to the topic. Routes are
/// part of the table's record, so an expectation about the record's version also covers the routes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The topic.
    pub topic_id: TopicId,
    /// Number of partitions of the topic, which never changes.
    pub partitions: u32,
    /// The operation that the route applies to.
    pub op: RowOp,
    /// SQL text of the WHERE expression. None for all rows.
    pub filter: Option<String>,
    /// The content of the payloads.
    pub payload: PayloadMode,
    /// SQL texts of the expressions of KEY. Empty if the message key is the primary key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub key: Vec<String>,
    /// SQL text of the expression of DELIVER AT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deliver_at: Option<String>,
    /// SQL text of the expression of TENANT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// SQL text of the expression of PRIORITY.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub priority: Option<String>,
    /// The job that sends the messages of the rows which existed before the route, while it runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backfilled_by: Option<JobId>,
    /// True until that job has checked that every row can have a message. Until then, the route
    /// sends nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_check: bool,
}

impl Route {
    /// Returns true if a job is sending the messages of existing rows.
    pub fn is_backfilling(&self) -> bool {
        self.backfilled_by.is_some() && !self.awaits_check
    }

    /// Returns the SQL texts of all expressions, each with the name of its clause.
    pub fn texts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let filter = self.filter.iter().map(|text| ("WHERE", text.as_str()));
        let key = self.key.iter().map(|text| ("KEY", text.as_str()));
        filter.chain(key).chain(self.further_texts())
    }

    /// Same as [`Route::texts`], for the clauses after KEY, which have one expression each.
    pub fn further_texts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("DELIVER AT", &self.deliver_at),
            ("TENANT", &self.tenant),
            ("PRIORITY", &self.priority),
        ];
        (all.into_iter()).filter_map(|(clause, text)| Some((clause, text.as_deref()?)))
    }

    /// Returns the SQL texts of all expressions, for changes.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let texts = self.filter.iter_mut().chain(&mut self.key);
        (texts.chain(&mut self.deliver_at))
            .chain(&mut self.tenant)
            .chain(&mut self.priority)
    }
}
