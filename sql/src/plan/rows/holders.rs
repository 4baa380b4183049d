//! Finds the expired rows that have the unique keys of new rows.
//!
//! In a table with a TTL, a row that has expired may still be stored. Its keys count as free: if a
//! new row needs one of them, the plan also removes the expired row.

use std::collections::BTreeMap;

use sql_catalog::failure::Result;
use storage::keys::rows as keys;

use super::RowWriter;
use super::changes::RowChange;

impl RowWriter<'_> {
    /// Returns the changes that remove expired rows whose keys are needed by new rows.
    pub fn expired_holders(&self, changes: &[RowChange]) -> Result<Vec<RowChange>> {
        let table = &self.prepared.table;
        if table.ttl_seconds.is_none() {
            return Ok(Vec::new());
        }
        let mut expired = BTreeMap::new();
        for values in changes.iter().filter_map(RowChange::after) {
            let key = match table.has_primary_key() {
                true => self.key(values)?,
                // Any key will do here, because the keys of unique indexes do not contain the row
                // id.
                false => keys::owner_prefix(table.storage_id(), self.owner),
            };
            let unique = self.unique_keys(values, &key)?.into_iter();
            let primary = table.has_primary_key().then_some(key);
            for key in primary.into_iter().chain(unique.map(|(_, key)| key)) {
                if let Some(before) = self.reader.expired(self.context.snapshot(), &key)? {
                    expired.insert(before.key.clone(), RowChange::Expire { before });
                }
            }
        }
        Ok(expired.into_values().collect())
    }
}
