//! Child jobs, as their handlers and those of their parents see them.

use std::fmt;

use serde::Deserialize;
use serde_json::Value;

/// A job that [`crate::Job::spawn`] has started.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Child {
    /// The name of the step that has spawned it, such as `research#2`.
    pub name: String,
}

/// The job that has spawned a child.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Parent {
    /// The topic of the parent, with its namespace.
    pub topic: String,
    /// The consumer group of the parent.
    pub group: String,
    /// The partition of the parent's message.
    pub partition: u32,
    /// The offset of the parent's message in its partition.
    pub offset: u64,
    /// The [name](Child::name) by which the parent knows the child.
    pub name: String,
}

impl From<api::topics::Parent> for Parent {
    fn from(parent: api::topics::Parent) -> Parent {
        Parent {
            topic: parent.topic,
            group: parent.group,
            partition: parent.partition_id,
            offset: parent.offset,
            name: parent.name,
        }
    }
}

/// The state of a child at the end of a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum ChildState {
    /// The child has not ended yet.
    Running,
    /// Its handler has succeeded.
    Done,
    /// Its group has given it up, or the parent has no room for its result.
    Failed,
    /// It was cancelled.
    Cancelled,
    /// Its message was removed or skipped, for example by retention.
    Lost,
    /// The server has sent a state that this version of the client does not know.
    #[serde(other)]
    Unknown,
}

/// The outcome of one child of a join.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ChildOutcome {
    /// The [name](Child::name) of the child.
    pub name: String,
    /// Its state.
    pub state: ChildState,
    /// Its result if it is done, or else null.
    pub result: Value,
    /// Its last error, or the reason why it was lost.
    pub error: Option<String>,
}

/// The error of a join in which a child has ended without success. The other children go on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChildFailed {
    /// The [name](Child::name) of the first such child in the list of the join.
    pub child: String,
    /// The state of that child.
    pub state: ChildState,
    /// Its last error, or the reason why it was lost.
    pub error: Option<String>,
    /// The outcomes of all children of the join, in their order.
    pub outcomes: Vec<ChildOutcome>,
}

impl ChildFailed {
    /// Returns none if all children are done or running.
    pub(super) fn among(outcomes: Vec<ChildOutcome>) -> Option<ChildFailed> {
        let first = outcomes
            .iter()
            .find(|child| !matches!(child.state, ChildState::Done | ChildState::Running))?;
        Some(ChildFailed {
            child: first.name.clone(),
            state: first.state,
            error: first.error.clone(),
            outcomes,
        })
    }
}

impl fmt::Display for ChildFailed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = match self.state {
            ChildState::Cancelled => "was cancelled",
            ChildState::Lost => "was lost",
            _ => "has failed",
        };
        write!(f, "the child `{}` {end}", self.child)?;
        match &self.error {
            Some(error) => write!(f, ": {error}"),
            None => Ok(()),
        }
    }
}

impl std::error::Error for ChildFailed {}
