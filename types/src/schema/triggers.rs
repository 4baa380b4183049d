//! Triggers, which assign to the columns of a row before it is written, and their functions.

use serde::{Deserialize, Serialize};

use super::Namespace;
use crate::ids::ColumnId;

/// A function that triggers can execute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerFunction {
    /// Name, unique in the namespace.
    pub name: String,
    /// The block of PL/pgSQL, as it was written.
    pub body: String,
}

/// A trigger that runs before each row of its table is inserted or updated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trigger {
    /// Name, unique in the table.
    pub name: String,
    /// True if it runs for inserted rows.
    pub on_insert: bool,
    /// True if it runs for updated rows.
    pub on_update: bool,
    /// UPDATE OF: an update must set one of these columns. Empty if any update counts.
    pub columns: Vec<ColumnId>,
    /// SQL text of WHEN. It names user-defined types with their namespaces.
    pub condition: Option<String>,
    /// False after DISABLE TRIGGER.
    pub is_enabled: bool,
    /// Name of the function's namespace.
    pub function_namespace: String,
    /// A copy of the function, so that a write depends only on the record of its table.
    pub function: TriggerFunction,
}

impl Trigger {
    /// Returns true if the trigger executes this function.
    pub fn executes(&self, namespace: &str, function: &str) -> bool {
        self.function_namespace == namespace && self.function.name == function
    }
}

impl Namespace {
    /// Returns the function with this name.
    pub fn function(&self, name: &str) -> Option<&TriggerFunction> {
        self.functions.iter().find(|function| function.name == name)
    }
}
