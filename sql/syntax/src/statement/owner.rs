//! The statement ALTER … OWNER TO.

use crate::names::QualifiedName;

/// ALTER … OWNER TO. It changes nothing, because every user with the role `dba` owns all objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeOwner {
    /// The kind of the object.
    pub kind: OwnedKind,
    /// The tag of the statement, such as `ALTER VIEW`.
    pub tag: &'static str,
    /// The name of the object.
    pub name: QualifiedName,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// The new owner. `None` stands for CURRENT_USER.
    pub owner: Option<String>,
}

/// The kinds of objects that can have an owner in PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnedKind {
    /// A namespace.
    Namespace,
    /// A table, view or sequence.
    Relation,
    /// An enum type.
    Type,
    /// A function.
    Function,
}
