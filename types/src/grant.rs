//! Records of grants, which give a user privileges beyond those of the role.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::{NamespaceId, TableId, TopicId, WallTimeUs};
use crate::schema::Role;

/// The grantee that stands for all users.
pub const PUBLIC: Grantee = Grantee::Role(Role::User);

/// An operation that a grant allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Privilege {
    /// Reading the rows of a table.
    Select,
    /// Inserting rows.
    Insert,
    /// Changing rows.
    Update,
    /// Deleting rows.
    Delete,
    /// Reading the messages of a topic, also as a member of a consumer group.
    Consume,
}

impl Privilege {
    /// All privileges.
    pub const ALL: [Privilege; 5] = [
        Privilege::Select,
        Privilege::Insert,
        Privilege::Update,
        Privilege::Delete,
        Privilege::Consume,
    ];

    /// The name in SQL.
    pub fn as_str(self) -> &'static str {
        match self {
            Privilege::Select => "SELECT",
            Privilege::Insert => "INSERT",
            Privilege::Update => "UPDATE",
            Privilege::Delete => "DELETE",
            Privilege::Consume => "CONSUME",
        }
    }
}

/// The users to whom a grant applies.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Grantee {
    /// The user with this name.
    User(String),
    /// All users with this role or a higher one.
    Role(Role),
}

/// The object to which a grant applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GrantObject {
    /// All tables and topics of a namespace, including those that are created later.
    Namespace(NamespaceId),
    /// A table.
    Table(TableId),
    /// A topic.
    Topic(TopicId),
}

impl GrantObject {
    /// The privileges that apply to the object.
    pub fn privileges(self) -> BTreeSet<Privilege> {
        let of_topic = BTreeSet::from([Privilege::Consume]);
        match self {
            GrantObject::Namespace(_) => BTreeSet::from(Privilege::ALL),
            GrantObject::Table(_) => &BTreeSet::from(Privilege::ALL) - &of_topic,
            GrantObject::Topic(_) => of_topic,
        }
    }
}

/// The privileges that a user or a role has on an object. The catalog has at most one record for
/// each pair of a grantee and an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The user or role that has the privileges.
    pub grantee: Grantee,
    /// The object to which the privileges apply.
    pub object: GrantObject,
    /// The privileges. There is at least one, unless `has_usage` is set.
    pub privileges: BTreeSet<Privilege>,
    /// Set only for [`PUBLIC`] on a namespace, once USAGE was revoked. While it is false, the
    /// namespace is closed: its public tables count as private. The record remains when it becomes
    /// true, because its version tells subscriptions since when the namespace has been open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_usage: Option<bool>,
    /// The user who granted the last privilege.
    pub granted_by: String,
    /// Time at which the last privilege was granted.
    pub granted_at: WallTimeUs,
}

impl Grant {
    /// Returns true if the record closes its namespace.
    pub fn closes(&self) -> bool {
        self.has_usage == Some(false)
    }
}
