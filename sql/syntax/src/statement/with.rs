//! Statements with WITH that change rows.

use super::Statement;

/// A statement with WITH that changes rows, in the clause or after it.
#[derive(Clone, Debug, PartialEq)]
pub struct WithStatement {
    /// True for WITH RECURSIVE.
    pub is_recursive: bool,
    /// The parts of the clause, in order. Their names differ.
    pub parts: Vec<WithPart>,
    /// The statement after the clause: [`Statement::LeaderSelect`], INSERT, UPDATE, DELETE or
    /// MERGE.
    pub statement: Statement,
}

impl WithStatement {
    /// Returns the statements of the parts, followed by the one after the clause.
    pub fn statements(&self) -> impl Iterator<Item = &Statement> {
        let parts = self.parts.iter().map(|part| &part.statement);
        parts.chain([&self.statement])
    }
}

/// A part of a WITH clause: `name (columns) AS (statement)`.
#[derive(Clone, Debug, PartialEq)]
pub struct WithPart {
    /// The name by which later parts read the rows of this part.
    pub name: String,
    /// New names for the first columns of these rows.
    pub columns: Vec<String>,
    /// True for MATERIALIZED.
    pub is_materialized: bool,
    /// [`Statement::LeaderSelect`], INSERT, UPDATE or DELETE.
    pub statement: Statement,
}
