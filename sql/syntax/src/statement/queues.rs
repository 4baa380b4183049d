//! Statements of workers, and the options of consumer groups.

use std::fmt;

use sqlparser::ast;
use types::ids::{Offset, PartitionId};
use types::queue::FairBy;

use super::{Given, InsertSource};
use crate::names::QualifiedName;

/// The options of CONSUME.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumeOptions {
    /// `timeout_seconds`: the longest wait for a message. The default is 0.
    pub timeout_seconds: Option<Given<u64>>,
    /// `lease_seconds`. The default is that of the group.
    pub lease_seconds: Option<Given<u64>>,
    /// True for `payload_format = 'json'`.
    pub has_json_payloads: bool,
}

/// The options of NACK.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NackOptions {
    /// `error`: the reason of the failure.
    pub error: Option<Given<String>>,
    /// `count_attempt`. The default is true.
    pub count_attempt: Option<Given<bool>>,
    /// `reject`. The default is false.
    pub reject: Option<Given<bool>>,
}

/// An EXTEND statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Extend {
    /// The topic.
    pub topic: QualifiedName,
    /// GROUP: the name of the consumer group.
    pub group: Given<String>,
    /// LEASE: the id of the lease.
    pub lease_id: Given<String>,
    /// `lease_seconds`: the time from now until the lease ends. The default is that of the group.
    pub lease_seconds: Option<Given<u64>>,
}

/// A FENCE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fence {
    /// The topic.
    pub topic: QualifiedName,
    /// GROUP: the name of the consumer group.
    pub group: Given<String>,
    /// LEASE: the id of the lease.
    pub lease_id: Given<String>,
}

/// A PUBLISH statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Publish {
    /// The topic.
    pub topic: QualifiedName,
    /// The position of the key in each row, if the rows have one.
    pub key_at: Option<usize>,
    /// The position of the payload in each row.
    pub payload_at: usize,
    /// Same as `key_at`, for the tenant.
    pub tenant_at: Option<usize>,
    /// Same as `key_at`, for the priority.
    pub priority_at: Option<usize>,
    /// The rows, one for each message.
    pub source: InsertSource,
}

/// A REDRIVE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redrive {
    /// The topic of the dead letters.
    pub topic: QualifiedName,
    /// GROUP: selects the dead letters of the groups with this name.
    pub group: Option<Given<String>>,
    /// PARTITION: selects those in one partition of the dead-letter topic.
    pub partition: Option<Given<PartitionId>>,
    /// OFFSETS: selects those at these offsets of that partition, or of partition 0.
    pub offsets: Vec<Given<Offset>>,
}

/// A CREATE CONSUMER GROUP or ALTER CONSUMER GROUP statement.
#[derive(Clone, Debug, PartialEq)]
pub struct DefineGroup {
    /// The group.
    pub group: Given<String>,
    /// The topic.
    pub topic: QualifiedName,
    /// The clauses of CREATE. `None` for ALTER.
    pub creation: Option<GroupCreation>,
    /// The options that the statement names.
    pub changes: GroupChanges,
}

/// The clauses that only CREATE CONSUMER GROUP has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupCreation {
    /// True for IF NOT EXISTS: an existing group is not an error.
    pub if_not_exists: bool,
    /// True for FROM LATEST. The default is EARLIEST.
    pub starts_at_end: bool,
}

/// The new value of an option: `None` if it stays, and `Some(None)` for NULL, which sets the
/// default.
pub type Setting<T> = Option<Option<T>>;

/// Changes of [`types::queue::GroupOptions`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GroupChanges {
    /// `max_deliveries`.
    pub max_deliveries: Setting<u64>,
    /// `dead_letter`. Without a namespace, it is in that of the group's topic.
    pub dead_letter: Setting<QualifiedName>,
    /// `backoff_ms`.
    pub backoff_ms: Setting<u64>,
    /// `backoff_max_ms`.
    pub backoff_max_ms: Setting<u64>,
    /// `lease_seconds`.
    pub lease_seconds: Setting<u64>,
    /// `ordered_by_key`.
    pub ordered_by_key: Option<bool>,
    /// `user_signals`.
    pub user_signals: Option<bool>,
    /// `fair_by`.
    pub fair_by: Option<FairBy>,
    /// `max_in_flight`.
    pub max_in_flight: Setting<u64>,
    /// `max_in_flight_per_user`.
    pub max_in_flight_per_user: Setting<u64>,
    /// `max_in_flight_per_tenant`.
    pub max_in_flight_per_tenant: Setting<u64>,
    /// `max_per_second`, in millionths.
    pub rate_millionths: Setting<u64>,
    /// `wake_url`, which can contain a token.
    pub wake_url: Setting<HiddenText>,
    /// `wake_secret`.
    pub wake_secret: Setting<HiddenText>,
    /// `history_seconds`.
    pub history_seconds: Setting<u64>,
    /// `history_max_bytes`.
    pub history_max_bytes: Setting<u64>,
    /// PAUSE or RESUME.
    pub pause: Option<Pause>,
}

impl GroupChanges {
    /// Returns true if `wake_url` or `wake_secret` is set or removed.
    pub fn affects_wake_ups(&self) -> bool {
        self.wake_url.is_some() || self.wake_secret.is_some()
    }
}

/// The beginning of every `wake_secret`, as in Standard Webhooks.
pub const WAKE_SECRET_PREFIX: &str = "whsec_";

/// A text that `Debug` omits.
#[derive(Clone, PartialEq, Eq)]
pub struct HiddenText(pub Given<String>);

impl HiddenText {
    /// Returns the literal or the parameter to which an option is set.
    pub fn given(setting: &Setting<HiddenText>) -> Option<&Given<String>> {
        Some(&setting.as_ref()?.as_ref()?.0)
    }
}

impl fmt::Debug for HiddenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HiddenText(…)")
    }
}

/// A change of a group's pause.
#[derive(Clone, Debug, PartialEq)]
pub enum Pause {
    /// RESUME.
    Resume,
    /// PAUSE without an end.
    Forever,
    /// PAUSE UNTIL an expression, which has no parameters, or a parameter.
    Until(Given<Box<ast::Expr>>),
}
