//! GRANT and REVOKE.

use types::grant::{Grantee, Privilege};

use crate::names::QualifiedName;

/// A GRANT or REVOKE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeGrants {
    /// True for GRANT.
    pub is_grant: bool,
    /// The privileges. `None` stands for all that the objects have.
    pub privileges: Option<Vec<Privilege>>,
    /// The objects after ON.
    pub targets: GrantTargets,
    /// The users and roles after TO or FROM.
    pub grantees: Vec<Grantee>,
}

/// The objects of a GRANT or REVOKE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GrantTargets {
    /// All tables and topics of these namespaces.
    Namespaces(Vec<String>),
    /// The tables that exist in these namespaces.
    TablesIn(Vec<String>),
    /// Tables.
    Tables(Vec<QualifiedName>),
    /// Topics.
    Topics(Vec<QualifiedName>),
}
