//! The rules of a transaction that inserts into tables in memory (`durable = false`).
//!
//! Its rows do not enter the log, so it cannot commit them together with other changes.

use types::command::{Command, CommandKind};
use types::limits::RELAYED_TRANSACTION_MAX_BYTES;
use types::{Result, SqlState};

use super::Transaction;
use crate::plan::draft::{Plan, exceeds_relay};

impl Transaction {
    /// Returns true if the transaction inserts into a table in memory. Its other commands are then
    /// only fences and lines of the audit log, and none is on disk.
    pub fn is_relayed(&self) -> bool {
        self.relayed_bytes.is_some()
    }

    /// Returns the size of the transaction after this plan, or `None` if it inserts into no table
    /// in memory.
    ///
    /// # Errors
    /// `INVALID_SQL` if it would also change something else, and `VALUE_TOO_LARGE` beyond
    /// [`RELAYED_TRANSACTION_MAX_BYTES`].
    pub(super) fn relayed_bytes_with(&self, plan: &Plan) -> Result<Option<usize>> {
        let (before, fits) = match self.relayed_bytes {
            Some(bytes) => (bytes, true),
            None if !plan.is_relayed() => return Ok(None),
            None => {
                let fits = self.spill.is_none() && self.commands.iter().all(is_allowed);
                (self.encoded_len(), fits)
            }
        };
        if !fits || !plan.commands.iter().all(is_allowed) {
            return Err(SqlState::Unsupported.invalid(
                "not supported: other writes in a transaction that inserts into a table with \
                 durable = false; run them in a transaction of their own",
            ));
        }
        let bytes = before + plan.encoded_len();
        match bytes <= RELAYED_TRANSACTION_MAX_BYTES {
            true => Ok(Some(bytes)),
            false => Err(exceeds_relay()),
        }
    }
}

fn is_allowed(command: &Command) -> bool {
    command.is_relay() || command.is_audit() || matches!(command.kind, Some(CommandKind::Fence(_)))
}
