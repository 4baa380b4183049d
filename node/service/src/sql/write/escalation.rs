//! Lets a unit that other writers keep outdating lock what it needs before it is planned again.
//!
//! Turns only help with one key. A unit with many rows would lose to the writer of another row each
//! time.

use std::slice;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft::apply::all_hold;
use sql::Statement;
use storage::keys::{Kind, meta, rows};
use types::command::ExpectationKind;
use types::copies::WAY_TO_REWRITE;
use types::ids::TableId;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use super::contention::Turn;
use super::{Committer, Planned, Unit};
use crate::limits::{
    FEW_ROWS_MAX, MANY_ROWS_CONFLICTS_MAX, MIGRATION_CONFLICTS_MAX, ROW_CONFLICTS_MAX,
    SLOW_ATTEMPT_MS,
};
use crate::sql::locks::{Written, table_with_prefix};

/// What the attempts of a unit have shown so far.
#[derive(Default)]
pub(super) struct Escalation {
    /// True if the last plan depends on more than [`FEW_ROWS_MAX`] rows.
    has_many_rows: bool,
    /// The storage ids of the tables that the unit has locked as a whole.
    pub tables: Vec<TableId>,
    /// The storage ids of the tables of which the last plan has read all rows.
    read: Vec<TableId>,
    row_conflicts: u32,
    /// Number of slow attempts of a migration that have lost although it had its tables.
    slow_conflicts: u32,
}

impl Escalation {
    /// Notes the needs of a plan that is about to take its locks.
    pub fn note(&mut self, written: &Written) {
        self.has_many_rows = written.existing() > FEW_ROWS_MAX;
        self.add(&written.whole_tables);
    }

    fn add(&mut self, tables: &[TableId]) {
        self.tables.extend(tables);
        self.tables.sort_unstable();
        self.tables.dedup();
    }
}

impl Committer<'_, '_> {
    /// Reacts to a conflict on `key` in the attempt that began at `began`. Returns true if the unit
    /// now has locks, and needs no turn.
    ///
    /// # Errors
    /// SQLSTATE 40001 after [`MIGRATION_CONFLICTS_MAX`].
    pub(super) async fn escalate(
        &mut self,
        unit: &Unit<'_>,
        (key, began): (&Bytes, Instant),
        turn: &mut Option<Turn<'_>>,
    ) -> Result<bool> {
        let is_slow = began.elapsed() >= Duration::from_millis(SLOW_ATTEMPT_MS);
        let defines = unit.statements.iter().any(Statement::may_define);
        if self.cx.role() >= Role::Dba && (defines || !self.escalation.tables.is_empty()) {
            let unlocked = table_with_prefix(key).filter(|of| !self.escalation.tables.contains(of));
            self.escalation.slow_conflicts += u32::from(is_slow && unlocked.is_none());
            if self.escalation.slow_conflicts == MIGRATION_CONFLICTS_MAX {
                return Err(self.busy_table());
            }
            let is_meant =
                |of: &TableId| rows::storage_id(key) == Some(*of) || *key == meta::last_write(*of);
            let locked = self.escalation.tables.iter().copied().find(is_meant);
            if let Some(table) = table_with_prefix(key).or(locked) {
                *turn = None;
                let tables = [&[table], &self.escalation.read[..]].concat();
                self.lock_tables(tables).await;
                return Ok(true);
            }
        }
        let kinds = [Kind::Row, Kind::UniqueIndex, Kind::Counter];
        if Kind::of(key).is_none_or(|kind| !kinds.contains(&kind)) {
            return Ok(false);
        }
        self.escalation.row_conflicts += 1;
        let locks_prefix = self.escalation.has_many_rows;
        let most = match locks_prefix {
            true => MANY_ROWS_CONFLICTS_MAX,
            false => ROW_CONFLICTS_MAX,
        };
        if self.escalation.row_conflicts < most && !is_slow {
            return Ok(false);
        }
        // The holder of a lock may be waiting for this turn.
        *turn = None;
        // As an owner of locks, the unit also keeps those of its next plan for later attempts.
        let (client, own, deadline) = self.locks_of_unit();
        own.take_for(&client, &Written::of_key(key.clone()), deadline)
            .await;
        if locks_prefix && let Some(prefix) = self.prefix_of(unit, key)? {
            // The locks on the rows remain after a deadlock or a timeout.
            drop(self.lock_prefix(prefix).await);
        }
        Ok(true)
    }

    /// Returns the prefix of a row if the unit may lock it, and has not done so.
    fn prefix_of(&self, unit: &Unit<'_>, key: &[u8]) -> Result<Option<Vec<u8>>> {
        // Policies can bind the target of EXECUTE AS USER, although they do not bind the caller.
        let acts = (unit.statements.iter()).any(|of| matches!(of, Statement::ExecuteAs(_)));
        if acts && matches!(rows::split_row(key), Ok((_, None, _))) {
            return Ok(None);
        }
        let view = self.cx.service.consensus.local_view();
        let prefix = self.cx.session(&view)?.prefix_to_lock(&*view.state, key);
        Ok((self.cx.service.checked(prefix)?).filter(|prefix| !self.has_locked(prefix)))
    }

    /// Lets the writers of these tables finish, and makes later ones wait for the unit.
    pub(super) async fn lock_tables(&mut self, tables: Vec<TableId>) {
        self.escalation.add(&tables);
        let (client, own, deadline) = self.locks_of_unit();
        own.take_for(&client, &Written::of_tables(tables), deadline)
            .await;
    }

    /// Returns the key of a write to one of the plan's whole tables that apply would find. Such a
    /// plan is often large, and would fill the log for nothing.
    pub(super) fn outdated_by(&mut self, planned: &Planned) -> Result<Option<Bytes>> {
        let read = planned.expectations.iter();
        let read = read.filter(|of| of.kind() == ExpectationKind::PrefixUnchanged);
        self.escalation.read = read.filter_map(|of| table_with_prefix(&of.key)).collect();
        if planned.whole_tables.is_empty() {
            return Ok(None);
        }
        let consensus = &self.cx.service.consensus;
        let state = consensus.local_view().state;
        for expected in &planned.expectations {
            if meta::is_last_write(&expected.key)
                && !consensus.stored(all_hold(&*state, slice::from_ref(expected)))?
            {
                return Ok(Some(expected.key.clone()));
            }
        }
        Ok(None)
    }

    fn busy_table(&self) -> Error {
        let message = format!(
            "could not commit after {MIGRATION_CONFLICTS_MAX} conflicts with other writers, who \
             wait only for half of their timeout; nothing was changed. {WAY_TO_REWRITE}"
        );
        let mut error = Error::new(ErrorCode::WriteConflict, message);
        // Clients repeat a conflict by themselves, and a migration would hold up the writers again.
        if self.cx.request.is_migration {
            error.code = ErrorCode::SqlExecutionError;
        }
        error
    }
}
