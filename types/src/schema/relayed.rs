//! Tables in memory, which `WITH (durable = false)` creates.

use super::Table;
use crate::{Result, SqlState};

impl Table {
    /// Returns true for a table in memory (`durable = false`). It has a TTL and no rows in the
    /// state, and its storage id is always its id.
    pub fn is_relayed(&self) -> bool {
        self.relayed
    }

    /// Refuses a feature that tables in memory lack. `what` names it in the error.
    ///
    /// # Errors
    /// `INVALID_SQL` with the SQLSTATE 0A000 for a table in memory.
    pub fn require_durable(&self, what: &str) -> Result<()> {
        if !self.relayed {
            return Ok(());
        }
        let name = &self.name;
        let message =
            format!("not supported: {what}, because table \"{name}\" has durable = false");
        Err(SqlState::Unsupported.invalid(message).of_table(name))
    }
}
