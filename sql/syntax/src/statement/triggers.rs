//! The statements about triggers and their functions.

use sqlparser::ast::Expr;

use crate::names::QualifiedName;

/// CREATE FUNCTION … RETURNS trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CreateFunction {
    /// The name of the function.
    pub name: QualifiedName,
    /// True for OR REPLACE.
    pub or_replace: bool,
    /// The first namespace in `SET search_path`, if the block has names that depend on the path.
    pub searched_first: Option<String>,
    /// The block, which [`crate::parse::function_body`] accepts.
    pub body: String,
}

/// DROP FUNCTION.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropFunction {
    /// The name of the function.
    pub name: QualifiedName,
    /// The text between the parentheses. No function has arguments.
    pub arguments: String,
    /// True for IF EXISTS: a missing function is not an error.
    pub if_exists: bool,
    /// True for CASCADE, which also drops the triggers that execute the function.
    pub cascade: bool,
}

/// CREATE TRIGGER … BEFORE … FOR EACH ROW.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTrigger {
    /// The name of the trigger.
    pub name: String,
    /// True for OR REPLACE.
    pub or_replace: bool,
    /// Its table.
    pub table: QualifiedName,
    /// True for INSERT.
    pub on_insert: bool,
    /// For UPDATE, the columns after OF, if there are any.
    pub on_update: Option<Vec<String>>,
    /// The condition after WHEN.
    pub condition: Option<Expr>,
    /// The function that it executes.
    pub function: QualifiedName,
}

/// DROP TRIGGER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropTrigger {
    /// The name of the trigger.
    pub name: String,
    /// Its table.
    pub table: QualifiedName,
    /// True for IF EXISTS: a missing trigger or table is not an error.
    pub if_exists: bool,
}
