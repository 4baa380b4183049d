//! Row policies, which restrict the rows that the role `user` can read and write.

use serde::{Deserialize, Serialize};

use crate::grant::{Grantee, Privilege};
use crate::ids::{ColumnId, TableId};

/// A policy of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// Name, unique in the table.
    pub name: String,
    /// The statements that it applies to. `None` for ALL.
    pub command: Option<Privilege>,
    /// True if a row must satisfy this policy, and also one that is not restrictive.
    pub is_restrictive: bool,
    /// The users that it applies to.
    pub grantees: Vec<Grantee>,
    /// The condition for existing rows.
    pub using: Option<Predicate>,
    /// The condition for new rows. Without one, `using` applies to them too.
    pub check: Option<Predicate>,
}

/// A condition on the rows of a table. Its texts name columns by their ids, see [`column_mark`], so
/// they stay valid when a column or a table is renamed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Predicate {
    /// SQL text of an expression without subqueries.
    Expr(String),
    /// All of these conditions. True if there are none.
    And(Vec<Predicate>),
    /// One of these conditions.
    Or(Vec<Predicate>),
    /// The opposite of a condition.
    Not(Box<Predicate>),
    /// IN or EXISTS.
    Subquery(Box<Subquery>),
}

/// The condition that a table has a row with the same values as the outer row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subquery {
    /// The table that the subquery reads.
    pub table_id: TableId,
    /// True for EXISTS, which is never NULL. False for IN, which has one pair.
    pub is_exists: bool,
    /// SQL texts of the values that must be equal: one of the outer row, and one of the inner row.
    pub pairs: Vec<(String, String)>,
    /// The condition on the inner rows. It does not depend on the outer row.
    pub condition: Predicate,
}

/// Returns the name that stands for a column in the texts of a [`Predicate`].
pub fn column_mark(id: ColumnId) -> String {
    format!("#{id}")
}

/// Returns the column that a result of [`column_mark`] stands for.
pub fn marked_column(name: &str) -> Option<ColumnId> {
    name.strip_prefix('#')?.parse().ok()
}

impl Policy {
    /// Returns all texts of the policy of the table `own`, each with the table whose columns it
    /// names.
    pub fn texts(&self, own: TableId) -> Vec<(TableId, &str)> {
        let mut texts = Vec::new();
        self.walk(own, &mut |table, part| match part {
            Predicate::Expr(text) => texts.push((table, text.as_str())),
            Predicate::Subquery(subquery) => {
                for (outer, inner) in &subquery.pairs {
                    texts.extend([(table, outer.as_str()), (subquery.table_id, inner.as_str())]);
                }
            }
            Predicate::And(_) | Predicate::Or(_) | Predicate::Not(_) => {}
        });
        texts
    }

    /// Returns the tables that the subqueries read. A table can occur several times.
    pub fn sources(&self) -> Vec<TableId> {
        let mut tables = Vec::new();
        self.walk(0, &mut |_, part| {
            if let Predicate::Subquery(subquery) = part {
                tables.push(subquery.table_id);
            }
        });
        tables
    }

    /// Calls `visit` with each part of the conditions, and the table whose rows it tests.
    fn walk<'p>(&'p self, own: TableId, visit: &mut dyn FnMut(TableId, &'p Predicate)) {
        let conditions = self.using.iter().chain(&self.check);
        let mut pending: Vec<_> = conditions.map(|condition| (own, condition)).collect();
        while let Some((table, part)) = pending.pop() {
            visit(table, part);
            match part {
                Predicate::Expr(_) => {}
                Predicate::And(parts) | Predicate::Or(parts) => {
                    pending.extend(parts.iter().map(|part| (table, part)));
                }
                Predicate::Not(part) => pending.push((table, &**part)),
                Predicate::Subquery(of) => pending.push((of.table_id, &of.condition)),
            }
        }
    }
}
