//! MERGE.

use sqlparser::ast;
use types::grant::Privilege;

use super::{Assignment, InsertValue, Overriding};
use crate::names::QualifiedName;

/// A MERGE statement.
#[derive(Clone, Debug, PartialEq)]
pub struct Merge {
    /// The table to change.
    pub table: QualifiedName,
    /// The alias of the table in the statement.
    pub alias: Option<String>,
    /// USING: the source, whose rows are compared with those of the table.
    pub source: ast::TableFactor,
    /// ON: the condition under which two rows match.
    pub condition: ast::Expr,
    /// The WHEN clauses. The first one that applies to a row determines the change.
    pub clauses: Vec<MergeClause>,
}

impl Merge {
    /// The privileges that the statement needs on the table.
    pub fn privileges(&self) -> Vec<Privilege> {
        let actions = self
            .clauses
            .iter()
            .filter_map(|clause| match clause.action {
                MergeAction::Nothing => None,
                MergeAction::Update(_) => Some(Privilege::Update),
                MergeAction::Delete => Some(Privilege::Delete),
                MergeAction::Insert { .. } => Some(Privilege::Insert),
            });
        std::iter::once(Privilege::Select).chain(actions).collect()
    }
}

/// `WHEN … THEN …`.
#[derive(Clone, Debug, PartialEq)]
pub struct MergeClause {
    /// True for WHEN MATCHED, false for WHEN NOT MATCHED.
    pub is_matched: bool,
    /// The condition after AND.
    pub condition: Option<ast::Expr>,
    /// The action after THEN.
    pub action: MergeAction,
}

/// The action of a WHEN clause.
#[derive(Clone, Debug, PartialEq)]
pub enum MergeAction {
    /// DO NOTHING.
    Nothing,
    /// UPDATE SET.
    Update(Vec<Assignment>),
    /// DELETE.
    Delete,
    /// INSERT.
    Insert {
        /// The listed columns. `None` stands for the first columns of the table.
        columns: Option<Vec<String>>,
        /// OVERRIDING … VALUE.
        overriding: Option<Overriding>,
        /// VALUES. Empty for DEFAULT VALUES.
        values: Vec<InsertValue>,
    },
}
