//! Statements of PostgreSQL that have no effect here.

use types::grant::Grantee;
use types::schema::Role;

use crate::names::QualifiedName;

/// A statement that Duet accepts and ignores, such as VACUUM, so that the scripts of PostgreSQL's
/// tools run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoEffect {
    /// The kind of the statement, as [`super::Statement::kind`] returns it.
    pub kind: &'static str,
    /// The objects that the statement names. They must exist.
    pub objects: Vec<NamedObject>,
    /// The message of the statement's result, which is also a notice.
    pub message: String,
}

/// An object that a statement without an effect names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedObject {
    /// A table or view, and some of its columns.
    Relation(QualifiedName, Vec<String>),
    /// An index.
    Index(QualifiedName),
    /// An expression in an index, with its position among the indexed values, from 1.
    IndexExpression(QualifiedName, usize),
    /// A sequence.
    Sequence(QualifiedName),
    /// A namespace.
    Namespace(String),
    /// A grantee from whom REVOKE takes a privilege that only this role and higher ones have. The
    /// grantee must have a lower role.
    Revoked(Grantee, Role),
}
