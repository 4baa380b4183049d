//! Chooses how a unit runs a statement that is too large for one plan.
//!
//! Rounds usually lock the rows first. A DELETE that a job could run too tries three ways, of which
//! each disturbs other writers more: rounds without the lock, rounds with it, and the job.

use sql::Round;
use types::ids::TableId;
use types::{Error, ErrorCode, Result, SqlState};

use super::changes::UnitChanges;
use super::{Committer, Unit};
use crate::sql::evaluate::Evaluated;
use crate::sql::planning::StatementSession;
use crate::sql::rounds;

/// A change after which a large statement is planned again.
#[derive(Debug)]
pub(super) enum Need {
    /// The unit must lock the rows with this prefix.
    Lock(Vec<u8>),
    /// The unit must lock the tables with these storage ids.
    Tables(Vec<TableId>),
    /// The statement must run as a background job.
    Job,
}

impl Committer<'_, '_> {
    /// Plans the statement `at` from its `first` round on, which needs these whole `tables`.
    /// Returns the last round, or the reason to discard `changes` and plan again.
    pub(super) async fn plan_rounds(
        &self,
        (unit, at): (&Unit<'_>, usize),
        (first, tables): (Round, Vec<TableId>),
        session: StatementSession,
        changes: &mut UnitChanges<'_>,
    ) -> Result<Result<Evaluated, Need>> {
        if unit.commits && tables.iter().any(|of| !self.escalation.tables.contains(of)) {
            return Ok(Err(Need::Tables(tables)));
        }
        let replaces_job = first.replaces_job;
        if replaces_job && self.conflicts > 1 {
            return Ok(Err(Need::Job));
        }
        let locks = unit.commits && (!replaces_job || self.conflicts > 0);
        if let Some(prefix) = &first.prefix
            && locks
            && !self.has_locked(prefix)
        {
            return Ok(Err(Need::Lock(prefix.clone())));
        }
        match rounds::run(self.cx, (at, unit.transaction), first, session, changes).await {
            Err(error) if replaces_job && is_too_large(&error) => Ok(Err(Need::Job)),
            last => last.map(Ok),
        }
    }

    /// Prepares the next attempt.
    pub(super) async fn provide(&mut self, need: Need) -> Result<()> {
        match need {
            Need::Lock(prefix) => self.lock_prefix(prefix).await?,
            Need::Tables(tables) => self.lock_tables(tables).await,
            Need::Job => self.wants_job = true,
        }
        Ok(())
    }
}

/// Returns true if rounds have exceeded the size of a transaction, their time or their disk space.
fn is_too_large(error: &Error) -> bool {
    let codes = [ErrorCode::ValueTooLarge, ErrorCode::DeadlineExceeded];
    codes.contains(&error.code) || error.state == SqlState::OutOfMemory
}
