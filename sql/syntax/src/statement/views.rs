//! Statements about views.

use sqlparser::ast;
use types::schema::CheckOption;

use crate::names::QualifiedName;

/// A CREATE VIEW statement.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateView {
    /// The name of the view.
    pub name: QualifiedName,
    /// True for CREATE TEMPORARY.
    pub temporary: bool,
    /// True for CREATE OR REPLACE.
    pub or_replace: bool,
    /// True for IF NOT EXISTS: an existing object is not an error.
    pub if_not_exists: bool,
    /// New names for the first columns. The other columns have the names of the query.
    pub columns: Vec<String>,
    /// True for CREATE RECURSIVE VIEW. The query then has a WITH clause with the name of the view.
    pub is_recursive: bool,
    /// WITH CHECK OPTION.
    pub check_option: Option<CheckOption>,
    /// The query.
    pub query: Box<ast::Query>,
    /// The query as it was written.
    pub text: String,
}

/// A DROP TABLE or DROP VIEW statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropRelations {
    /// The tables or views to drop.
    pub names: Vec<QualifiedName>,
    /// True for IF EXISTS: a missing object is not an error.
    pub if_exists: bool,
    /// CASCADE: also drops the views that read a dropped relation, and the topic sources and
    /// foreign keys that refer to a dropped table.
    pub cascade: bool,
}
