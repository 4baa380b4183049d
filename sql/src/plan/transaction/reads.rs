//! Turns a transaction's reads into conditions for its commit and for a move to a later state.
//! `docs/adr/0033-concurrent-writers.md` has the reasons.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_syntax::statement::Isolation;
use storage::Snapshot;
use types::command::Expectation;
use types::ids::TableId;

use super::Transaction;
use crate::plan::draft::Plan;
use crate::plan::transaction::read_set::ReadSet;
use crate::plan::unchanged::table_unchanged;

/// Storage ids of tables, each with the state after which nobody else may write to it.
type Tables = BTreeMap<TableId, Arc<dyn Snapshot>>;

impl Transaction {
    /// Records that the client may know the results of all reads so far.
    pub fn end_statement(&self) {
        if let Some(reads) = &self.reads {
            reads.end_statement();
        }
    }

    /// Returns the storage ids of the tables to which nobody else may write before the commit.
    /// `next` is the plan of the current statement, if it has one and that is not pushed yet.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn whole_tables(&self, next: Option<&Plan>) -> Result<Vec<TableId>> {
        Ok(self.tables(next)?.into_keys().collect())
    }

    fn tables(&self, next: Option<&Plan>) -> Result<Tables> {
        let Some(reads) = &self.reads else {
            return Ok(Tables::new());
        };
        let added = next.map(|plan| self.reshaped_by(plan)).transpose()?;
        let all = self.reshaped.iter().chain(added.iter().flatten());
        let tables = all.filter_map(|table| {
            let state = reads.first_read(table.storage_id, next.is_some());
            let state = state.or_else(|| table.loses_rows.then(|| Arc::clone(&self.base)));
            Some((table.storage_id, state?))
        });
        Ok(tables.collect())
    }

    fn tables_unchanged(&self, next: Option<&Plan>) -> Result<Vec<Expectation>> {
        let tables = self.tables(next)?.into_iter();
        tables
            .map(|(table, state)| table_unchanged(&*state, table))
            .collect()
    }

    /// Returns the conditions on the latest state under which the plan of the current statement can
    /// be committed.
    ///
    /// # Errors
    /// Those of [`Transaction::push`].
    pub fn conditions_of(&mut self, next: &Plan) -> Result<Vec<Expectation>> {
        self.index_commands();
        let mut conditions = self.tables_unchanged(Some(next))?;
        for expectation in &next.expectations {
            conditions.extend(self.about_base(expectation.clone())?);
        }
        Ok(conditions)
    }

    /// Returns the conditions on a state to which the transaction can move, or `None` if it has to
    /// stay. They ignore the current statement, which has to run again after the move. The
    /// expectations of [`Transaction::spilled`] must hold too.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn conditions_to_move(&self) -> Result<Option<Vec<Expectation>>> {
        let reads = match self.isolation {
            Isolation::ReadCommitted => Some(Vec::new()),
            _ => self.reads.as_deref().and_then(ReadSet::same_results),
        };
        let Some(mut conditions) = reads else {
            return Ok(None);
        };
        conditions.extend(self.tables_unchanged(None)?);
        conditions.extend_from_slice(&self.expectations);
        Ok(Some(conditions))
    }

    /// Replaces the state before the transaction. [`Transaction::conditions_to_move`] must hold in
    /// `base`.
    pub fn move_to(&mut self, base: Arc<dyn Snapshot>) {
        let has_same_results = self.isolation != Isolation::ReadCommitted;
        if let Some(reads) = &mut self.reads {
            *reads = Arc::new(reads.moved_to(Arc::clone(&base), has_same_results));
        }
        self.base = base;
    }

    /// Replaces the state before a transaction that has no changes yet, and forgets its reads.
    pub fn restart_on(&mut self, base: Arc<dyn Snapshot>) {
        if let Some(reads) = &mut self.reads {
            *reads = Arc::new(ReadSet::new(Arc::clone(&base), self.isolation));
        }
        self.base = base;
    }

    /// Returns the expectations about the data that the transaction has read: its
    /// [whole tables](Transaction::whole_tables), and everything if it is SERIALIZABLE.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if it has read too much.
    pub fn read_expectations(&self) -> Result<Vec<Expectation>> {
        self.end_statement();
        let mut expectations = self.tables_unchanged(None)?;
        let Some(reads) = self.checked_reads() else {
            return Ok(expectations);
        };
        expectations.extend(reads.expectations()?);
        Ok(expectations)
    }

    /// Returns `VALUE_TOO_LARGE` if a SERIALIZABLE transaction with changes has read more than
    /// apply can check.
    pub fn check_reads(&self) -> types::Result<()> {
        self.checked_reads().map_or(Ok(()), ReadSet::check)
    }

    /// Returns the reads if apply has to check all of them. A transaction that changes nothing
    /// needs no check, because all its reads come from one state, so it is serializable anyway.
    fn checked_reads(&self) -> Option<&ReadSet> {
        let is_checked = self.is_serializable() && self.command_count() > 0;
        self.reads.as_deref().filter(|_| is_checked)
    }
}
