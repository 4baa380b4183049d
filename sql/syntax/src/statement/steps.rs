//! Statements about the steps of a message, and about signals and cancels.

use sqlparser::ast;
use types::ids::Offset;

use super::{Fence, Given};
use crate::names::QualifiedName;

/// A value of any type: a parameter, or an expression without parameters.
pub type GivenValue = Given<Box<ast::Expr>>;

/// A message that a lease holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeasedMessage {
    /// The lease.
    pub lease: Fence,
    /// OFFSET: selects the message if the lease holds several.
    pub offset: Option<Given<Offset>>,
}

/// A STEP statement.
#[derive(Clone, Debug, PartialEq)]
pub struct StoreStep {
    /// The message that the step belongs to.
    pub message: LeasedMessage,
    /// NAME: the name of the step.
    pub name: Given<String>,
    /// RESULT: its result, as JSON.
    pub result: GivenValue,
    /// NOTE: a text for the history.
    pub note: Option<Given<String>>,
}

/// A SPAWN statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Spawn {
    /// The parent.
    pub message: LeasedMessage,
    /// NAME: the name of the step.
    pub name: Given<String>,
    /// INTO: the child's topic.
    pub topic: QualifiedName,
    /// GROUP: the group whose outcome counts.
    pub group: Given<String>,
    /// PAYLOAD: the child's payload, as JSON.
    pub payload: GivenValue,
}

/// A WAIT statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wait {
    /// The message that waits.
    pub message: LeasedMessage,
    /// Its waits. There is at least one.
    pub waits: Vec<Awaited>,
}

/// One of the waits of a WAIT statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Awaited {
    /// NAME: the name under which the result is stored.
    pub name: Given<String>,
    /// `signal`: the name of the signal that ends the wait. A sleep has none.
    pub signal: Option<Given<String>>,
    /// `children`: the names of the children that end the wait, as a JSON array.
    pub children: Option<Given<String>>,
    /// `timeout_ms`: the longest wait.
    pub timeout_ms: Option<Given<u64>>,
}

/// A SHOW CANCELLED statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShowCancelled {
    /// The topic.
    pub topic: QualifiedName,
    /// GROUP: the name of the consumer group.
    pub group: Given<String>,
    /// `after`: only a cancel with a higher position ends the wait. The default is 0.
    pub after: Option<Given<u64>>,
    /// `timeout_seconds`: the longest wait. The default is 0.
    pub timeout_seconds: Option<Given<u64>>,
}

/// A SIGNAL or CANCEL statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Notify {
    /// The topic.
    pub topic: QualifiedName,
    /// KEY: the values that form the key of the messages, as in the KEY of a source.
    pub key: Vec<GivenValue>,
    /// The clauses of SIGNAL. `None` for CANCEL.
    pub signal: Option<Signal>,
    /// FOR USER: the user who owns or wrote the messages.
    pub user: Option<Given<String>>,
    /// The option `exact`, which has no effect.
    pub exact: Option<Given<bool>>,
}

/// The clauses that only SIGNAL has.
#[derive(Clone, Debug, PartialEq)]
pub struct Signal {
    /// NAME: the name of the signal.
    pub name: Given<String>,
    /// VALUE: its value, as JSON. The default is null.
    pub value: Option<GivenValue>,
}

impl Notify {
    /// Returns `SIGNAL` or `CANCEL`.
    pub fn kind(&self) -> &'static str {
        match self.signal {
            Some(_) => "SIGNAL",
            None => "CANCEL",
        }
    }
}
