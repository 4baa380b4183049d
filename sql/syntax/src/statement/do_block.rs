//! The DO statement.

use super::Statement;

/// The name for all errors.
pub const OTHERS: &str = "others";

/// The errors that EXCEPTION can name, by their names in PostgreSQL.
pub const CONDITIONS: [&str; 6] = [
    OTHERS,
    "duplicate_column",
    "duplicate_object",
    "duplicate_schema",
    "duplicate_table",
    "unique_violation",
];

/// A block of PL/pgSQL, from BEGIN to END.
#[derive(Clone, Debug, PartialEq)]
pub struct DoBlock {
    /// The statements, in order.
    pub steps: Vec<DoStep>,
    /// EXCEPTION WHEN … THEN NULL: after one of these [`CONDITIONS`], the block has no effect.
    pub ignored: Vec<&'static str>,
    /// The tag of a DROP that names several objects, which is such a block.
    pub drops: Option<&'static str>,
}

impl DoBlock {
    /// Returns true if `is_meant` holds for a statement of the block.
    pub fn has(&self, is_meant: &dyn Fn(&Statement) -> bool) -> bool {
        fn any(steps: &[DoStep], is_meant: &dyn Fn(&Statement) -> bool) -> bool {
            steps.iter().any(|step| match step {
                DoStep::Run(statement) => is_meant(statement),
                DoStep::If(branches) => branches.iter().any(|of| any(&of.steps, is_meant)),
            })
        }
        any(&self.steps, is_meant)
    }
}

/// A statement in a [`DoBlock`].
#[derive(Clone, Debug, PartialEq)]
pub enum DoStep {
    /// An SQL statement or another block.
    Run(Box<Statement>),
    /// IF. The first branch whose condition is true runs.
    If(Vec<DoBranch>),
}

/// A branch of IF.
#[derive(Clone, Debug, PartialEq)]
pub struct DoBranch {
    /// The condition, as a query with one value. `None` for ELSE.
    pub condition: Option<Statement>,
    /// The statements of the branch.
    pub steps: Vec<DoStep>,
}
