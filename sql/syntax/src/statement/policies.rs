//! CREATE, ALTER and DROP POLICY.

use sqlparser::ast::Expr;
use types::grant::{Grantee, Privilege};

use crate::names::QualifiedName;

/// A statement about a policy.
#[derive(Clone, Debug, PartialEq)]
pub struct ChangePolicy {
    /// Name of the policy.
    pub name: String,
    /// Its table or its topic.
    pub table: QualifiedName,
    /// True for ON TOPIC.
    pub is_on_topic: bool,
    /// The change of the policy.
    pub change: PolicyChange,
}

/// The effect of a statement on its policy.
#[derive(Clone, Debug, PartialEq)]
pub enum PolicyChange {
    /// CREATE POLICY.
    Create {
        /// The word after FOR. `None` for ALL.
        command: Option<Privilege>,
        /// True for AS RESTRICTIVE.
        is_restrictive: bool,
        /// The other clauses.
        clauses: PolicyClauses,
    },
    /// ALTER POLICY, which keeps the clauses that it does not name.
    Alter(PolicyClauses),
    /// ALTER POLICY … RENAME TO.
    Rename(String),
    /// DROP POLICY.
    Drop {
        /// True for IF EXISTS.
        if_exists: bool,
    },
}

/// The clauses that ALTER POLICY can change.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyClauses {
    /// The users after TO.
    pub grantees: Option<Vec<Grantee>>,
    /// The condition after USING.
    pub using: Option<Expr>,
    /// The condition after WITH CHECK.
    pub check: Option<Expr>,
}

/// The commands in the policies of topics, each with the privilege that stands for it.
pub const TOPIC_COMMANDS: [(&str, Privilege); 3] = [
    ("SELECT", Privilege::Select),
    ("SIGNAL", Privilege::Update),
    ("CANCEL", Privilege::Delete),
];

impl ChangePolicy {
    /// Returns the first words of the statement.
    pub fn kind(&self) -> &'static str {
        match self.change {
            PolicyChange::Create { .. } => "CREATE POLICY",
            PolicyChange::Alter(_) | PolicyChange::Rename(_) => "ALTER POLICY",
            PolicyChange::Drop { .. } => "DROP POLICY",
        }
    }
}
