//! Blocks of PL/pgSQL: that of the DO statement, and the body of a trigger's function.

use sqlparser::ast::{DataType, Expr};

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
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DoBlock {
    /// The statements, in order.
    pub steps: Vec<DoStep>,
    /// The parts of EXCEPTION.
    pub handlers: Vec<DoHandler>,
    /// The tag of a DROP that names several objects, which is such a block.
    pub drops: Option<&'static str>,
}

impl DoBlock {
    /// Returns the steps, also those in IF and EXCEPTION, but not those of other blocks.
    pub fn all_steps(&self) -> Vec<&DoStep> {
        let handled = self.handlers.iter().flat_map(|handler| &handler.steps);
        let mut pending: Vec<&DoStep> = self.steps.iter().chain(handled).collect();
        let mut all = Vec::new();
        while let Some(step) = pending.pop() {
            if let DoStep::If(branches) = step {
                pending.extend(branches.iter().flat_map(|branch| &branch.steps));
            }
            all.push(step);
        }
        all
    }

    /// Returns true if `is_meant` holds for a statement of the block.
    pub fn has(&self, is_meant: &dyn Fn(&Statement) -> bool) -> bool {
        self.all_steps().into_iter().any(|step| match step {
            DoStep::Run(statement) | DoStep::Into(statement, _) => is_meant(statement),
            _ => false,
        })
    }

    /// Returns the conditions and the assigned or raised values in [`DoBlock::all_steps`].
    pub fn expressions(&self) -> Vec<&Expr> {
        let mut all = Vec::new();
        for step in self.all_steps() {
            match step {
                DoStep::Assign(_, value) => all.push(&**value),
                DoStep::Raise(raise) => all.extend(&raise.values),
                DoStep::If(branches) => {
                    all.extend(branches.iter().filter_map(|of| of.condition.as_ref()));
                }
                _ => {}
            }
        }
        all
    }
}

/// A statement in a [`DoBlock`]. A function has only assignments, IF, RAISE and RETURN.
#[derive(Clone, Debug, PartialEq)]
pub enum DoStep {
    /// An SQL statement or another block.
    Run(Box<Statement>),
    /// An SQL statement whose first row is stored in variables.
    Into(Box<Statement>, DoTargets),
    /// A variable, which exists until the end of the block.
    Declare(Box<DoVariable>),
    /// An assignment to the variable with this name. In a function, it is a column of NEW.
    Assign(String, Box<Expr>),
    /// IF. The first branch whose condition is true runs.
    If(Vec<DoBranch>),
    /// RAISE.
    Raise(DoRaise),
    /// RAISE without a message, which returns the error that EXCEPTION has caught.
    RaiseAgain,
    /// RETURN in DO, or RETURN NEW in a function.
    Return,
}

/// The INTO clause of a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DoTargets {
    /// The variables, in the order of the columns.
    pub names: Vec<String>,
    /// True for STRICT: the statement must return exactly one row.
    pub is_strict: bool,
}

/// The declaration of a variable.
#[derive(Clone, Debug, PartialEq)]
pub struct DoVariable {
    /// Its name.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// Its first value. `None` stands for NULL.
    pub default: Option<Expr>,
}

/// A branch of IF.
#[derive(Clone, Debug, PartialEq)]
pub struct DoBranch {
    /// The condition. `None` for ELSE.
    pub condition: Option<Expr>,
    /// The statements of the branch.
    pub steps: Vec<DoStep>,
}

/// `WHEN … THEN …` in EXCEPTION.
#[derive(Clone, Debug, PartialEq)]
pub struct DoHandler {
    /// Some of the [`CONDITIONS`].
    pub conditions: Vec<&'static str>,
    /// The statements that run instead of the block.
    pub steps: Vec<DoStep>,
}

/// RAISE with a message.
#[derive(Clone, Debug, PartialEq)]
pub struct DoRaise {
    /// True for EXCEPTION, false for a notice.
    pub is_error: bool,
    /// The level of a notice, such as `WARNING`.
    pub level: &'static str,
    /// The message, in which each `%` stands for the next value, and `%%` for a percent sign.
    pub format: String,
    /// The values.
    pub values: Vec<Expr>,
}
