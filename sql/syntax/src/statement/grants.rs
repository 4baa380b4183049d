//! GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use types::grant::{Grantee, Privilege};

use crate::names::QualifiedName;

/// A GRANT or REVOKE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeGrants {
    /// True for GRANT.
    pub is_grant: bool,
    /// The privileges. `None` stands for all that the objects have.
    pub privileges: Option<Vec<Privilege>>,
    /// True if the statement also opens or closes its namespaces for PUBLIC, which is then among
    /// the grantees.
    pub changes_usage: bool,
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

/// An ALTER DEFAULT PRIVILEGES statement, which decides whether new tables are public.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefaultPrivileges {
    /// True for GRANT.
    pub is_grant: bool,
    /// The names after IN SCHEMA. Empty for the setting of the whole cluster.
    pub namespaces: Vec<String>,
}
