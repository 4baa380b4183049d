//! Keeps the values of a stale index unique.
//!
//! Such an index has entries only for the rows that were written or rebuilt since it became stale.
//! These protect a write from concurrent ones as usual. The other rows are searched.

use std::collections::{BTreeMap, BTreeSet};

use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_query::{ChunkSize, SystemReason, rows_from};
use storage::keys::rows::owner_prefix;
use types::value::Value;

use super::RowWriter;
use super::changes::RowChange;
use super::index_entries::{IndexEntry, IndexedRow};
use crate::limits::{JOB_BUILD_READ_BYTES, JOB_BUILD_READ_ROWS};

impl RowWriter<'_> {
    /// Returns the index entries of stored rows. The expression of a stale index can fail for a
    /// row, which then has no entry there, so that it can be corrected.
    pub(super) fn stored_entries(&self, rows: &[IndexedRow<'_>]) -> Result<Vec<Vec<IndexEntry>>> {
        let (table, together) = (&self.prepared.table, self.prepared.entries(rows));
        if together.is_ok() || table.indexes.iter().all(|of| of.staleness.is_none()) {
            return Ok(together?);
        }
        let mut all = Vec::with_capacity(rows.len());
        for row in rows {
            let mut own = Vec::new();
            for (at, index) in self.prepared.indexes.iter().enumerate() {
                match index.entries(table, at, &[*row]) {
                    Err(_) if table.indexes[at].staleness.is_some() => work::step(1)?,
                    entry => own.extend(entry?.into_iter().flatten()),
                }
            }
            all.push(own);
        }
        Ok(all)
    }

    /// Returns the keys of a row in stale unique indexes, each with the position of the index.
    pub fn stale_keys(&self, values: &[Value]) -> types::Result<Vec<(usize, Vec<u8>)>> {
        let indexes = &self.prepared.table.indexes;
        if !indexes.iter().any(|of| of.unique && of.staleness.is_some()) {
            return Ok(Vec::new());
        }
        // Unique keys do not contain the key of their row.
        let mut keys = self.unique_keys(values, &[])?;
        keys.retain(|(at, _)| indexes[*at].staleness.is_some());
        Ok(keys.into_iter().map(|(at, key)| (at, key.into())).collect())
    }

    /// Reads all rows of the owner unless `wanted` is empty. Returns each wanted unique key that a
    /// row has, with the key of that row.
    pub fn search_holders(&self, wanted: &BTreeSet<Vec<u8>>) -> Result<Vec<(Vec<u8>, Vec<u8>)>> {
        let (table, mut holders) = (&self.prepared.table, Vec::new());
        if wanted.is_empty() {
            return Ok(holders);
        }
        let size = ChunkSize {
            rows: JOB_BUILD_READ_ROWS,
            bytes: JOB_BUILD_READ_BYTES,
        };
        let own = owner_prefix(table.storage_id(), self.owner);
        let mut next = Some(own.clone());
        while let Some(start) = next.filter(|start| start.starts_with(&own)) {
            let chunk = rows_from(
                SystemReason::UniqueKey,
                self.context.snapshot(),
                table,
                &start,
                size,
            )?;
            work::step(chunk.rows.len().max(1))?;
            let rows = chunk.rows.iter().filter(|row| row.key.starts_with(&own));
            let rows: Vec<_> = rows
                .map(|row| self.indexed(&row.values, &row.key))
                .collect();
            for (row, entries) in rows.iter().zip(self.stored_entries(&rows)?) {
                let held = entries.into_iter().filter(|of| wanted.contains(&of.key));
                holders.extend(held.map(|entry| (entry.key, row.key.to_vec())));
            }
            next = chunk.next.map(Into::into);
        }
        Ok(holders)
    }

    /// Returns `UNIQUE_VIOLATION` if a change gives a row the values of one that the statement does
    /// not change. `changed` contains the keys of those that it does.
    pub(super) fn check_stale_indexes(
        &self,
        changes: &[&RowChange],
        changed: &BTreeSet<storage::Key>,
    ) -> Result<()> {
        let mut new = BTreeMap::new();
        for change in changes {
            let Some(values) = change.after() else {
                continue;
            };
            let old = change.before().map(|row| self.stale_keys(&row.values));
            let old = old.and_then(Result::ok).unwrap_or_default();
            for key in self.stale_keys(values)? {
                if !old.contains(&key) {
                    new.insert(key.1, (key.0, values));
                }
            }
        }
        if new.is_empty() {
            return Ok(());
        }
        for (key, row) in self.search_holders(&new.keys().cloned().collect())? {
            if let Some((index, values)) = new.get(&key).filter(|_| !changed.contains(&row[..])) {
                return Err(self.unique_violation(Some(*index), values).into());
            }
        }
        Ok(())
    }
}
