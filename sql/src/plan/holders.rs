//! Finds the row that has a given unique key.
//!
//! In a table with a TTL, a row that has expired may still be stored. Its keys count as free: if a
//! new row needs one of them, the plan also removes the expired row.

use std::collections::BTreeMap;

use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use sql_query::StoredRow;
use storage::keys::rows as keys;

use super::changes::RowChange;
use super::rows::RowWriter;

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
            let unique = unique.map(|(index, key)| (Some(index), key));
            let primary = table.has_primary_key().then_some((None, key));
            for (index, key) in primary.into_iter().chain(unique) {
                let Some((key, stored)) = self.holder(index, &key)? else {
                    continue;
                };
                if self.expiry.has_expired(&stored) && !expired.contains_key(&key) {
                    let before = StoredRow::decode(table, key.clone(), &stored)?;
                    expired.insert(key, RowChange::Expire { before });
                }
            }
        }
        Ok(expired.into_values().collect())
    }

    /// Returns the key and the value of the row that has a unique key in the snapshot. `index` is
    /// the key's unique index, or `None` for the primary key. The row may have expired.
    fn holder(&self, index: Option<usize>, key: &[u8]) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        let Some(stored) = self.context.snapshot().get(key)? else {
            return Ok(None);
        };
        if index.is_none() {
            return Ok(Some((key.to_vec(), stored)));
        }
        let (_, primary_key) = versioned(key, &stored)?;
        let table = &self.prepared.table;
        let mut row_key = keys::owner_prefix(table.storage_id(), self.owner);
        row_key.extend_from_slice(primary_key);
        let row = self.context.snapshot().get(&row_key)?;
        let row = row.ok_or_else(|| storage::Error::Corrupt {
            what: format!(
                "an index of {} refers to a missing row",
                table.qualified_name()
            ),
        })?;
        Ok(Some((row_key, row)))
    }

    /// Returns the row that has the unique key `key`, unless this row has expired. See
    /// [`RowWriter::holder`].
    pub fn stored(&self, index: Option<usize>, key: &[u8]) -> Result<Option<StoredRow>> {
        let holder = self.holder(index, key)?;
        let live = holder.filter(|(_, stored)| !self.expiry.has_expired(stored));
        let decode = |(key, stored): (Vec<u8>, Vec<u8>)| {
            StoredRow::decode(&self.prepared.table, key, &stored)
        };
        Ok(live.map(decode).transpose()?)
    }

    /// Returns true if a row in the snapshot has the unique key `key` and has not expired. See
    /// [`RowWriter::holder`].
    pub fn is_taken(&self, index: Option<usize>, key: &[u8]) -> Result<bool> {
        if self.prepared.table.ttl_seconds.is_none() {
            return Ok(self.context.snapshot().get(key)?.is_some());
        }
        let holder = self.holder(index, key)?;
        Ok(holder.is_some_and(|(_, stored)| !self.expiry.has_expired(&stored)))
    }
}
