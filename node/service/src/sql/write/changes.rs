//! The changes of a transaction while its statements are planned, in memory or on disk.

use std::sync::Arc;

use sql::{Plan, Transaction};
use storage::{Batch, Snapshot};

use super::spills::Spills;
use crate::limits::TRANSACTION_MEMORY_MAX_BYTES;

/// A transaction that takes the plans of rounds.
pub(in crate::sql) trait TakesRounds {
    /// Returns the state with all changes so far.
    fn current(&self) -> Arc<dyn Snapshot>;

    /// Same as [`TakesRounds::current`], but further plans can be added while the result exists.
    fn frozen(&mut self) -> sql::Result<Arc<dyn Snapshot>>;

    /// Adds a plan.
    fn add_round(&mut self, plan: Plan) -> sql::Result<()>;
}

/// The changes of statements that are planned and committed in one request.
pub(super) struct UnitChanges<'a> {
    pub transaction: Transaction,
    /// The state that the next statement sees.
    pub state: Arc<dyn Snapshot>,
    spills: &'a Spills,
    user: &'a str,
    next_ordinal: u32,
    /// Encoded size of the changes that `state` has in memory.
    bytes: usize,
}

impl<'a> UnitChanges<'a> {
    pub fn new(transaction: Transaction, spills: &'a Spills, user: &'a str) -> UnitChanges<'a> {
        UnitChanges {
            state: transaction.state(),
            transaction,
            spills,
            user,
            next_ordinal: 0,
            bytes: 0,
        }
    }

    /// Adds the plan of a statement. `state` gets its changes only if `is_read_later`.
    pub fn add(&mut self, plan: Plan, is_read_later: bool) -> sql::Result<()> {
        if plan.writes && is_read_later {
            let mut overlay = Batch::new(Arc::clone(&self.state));
            sql::overlay(&mut overlay, &plan, &mut self.next_ordinal)?;
            self.state = Arc::new(overlay);
            self.bytes += plan.encoded_len();
        }
        if plan.has_effect() {
            self.transaction.push(plan)?;
        }
        if self.bytes > TRANSACTION_MEMORY_MAX_BYTES {
            self.frozen()?;
        }
        Ok(())
    }
}

impl TakesRounds for UnitChanges<'_> {
    fn current(&self) -> Arc<dyn Snapshot> {
        Arc::clone(&self.state)
    }

    fn frozen(&mut self) -> sql::Result<Arc<dyn Snapshot>> {
        self.spills.spill(self.user, &mut self.transaction)?;
        (self.state, self.bytes) = (self.transaction.state(), 0);
        Ok(self.current())
    }

    fn add_round(&mut self, plan: Plan) -> sql::Result<()> {
        self.add(plan, true)
    }
}
