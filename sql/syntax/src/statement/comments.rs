//! COMMENT ON.

use crate::names::QualifiedName;

/// Sets or removes the comment on an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetComment {
    /// The object.
    pub object: Commented,
    /// The new comment. `None` removes it.
    pub text: Option<String>,
}

/// An object that can have a comment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Commented {
    /// A namespace.
    Namespace(String),
    /// A table.
    Table(QualifiedName),
    /// A view.
    View(QualifiedName),
    /// A table or view, and its column.
    Column(QualifiedName, String),
    /// A table, and its constraint.
    Constraint(QualifiedName, String),
    /// An index.
    Index(QualifiedName),
    /// A sequence.
    Sequence(QualifiedName),
    /// An enum type, a composite type or a domain.
    Type(QualifiedName),
    /// A domain.
    Domain(QualifiedName),
    /// A domain, and its constraint.
    DomainConstraint(QualifiedName, String),
}
