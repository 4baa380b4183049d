//! Updates the records of leases that have stopped holding offsets.

use std::collections::{BTreeMap, BTreeSet};

use storage::{Batch, keys};
use types::ids::{LeaseTimeMs, TopicId};
use types::limits;

use super::lease_id::LeaseId;
use super::record::{self, LeaseRecord};

/// The changes that one command makes to the leases of a group.
#[derive(Default)]
pub struct Holdings {
    freed: BTreeMap<LeaseId, Freed>,
    /// Leases that have lost offsets to another consumer.
    lost: BTreeSet<LeaseId>,
}

/// Offsets that a lease has stopped holding.
struct Freed {
    count: u64,
    /// True if all of them are done.
    done: bool,
}

impl Holdings {
    /// Records that a lease has stopped holding `count` offsets, which are done or not.
    pub fn free(&mut self, lease: LeaseId, count: u64, done: bool) {
        let freed = self.freed.entry(lease).or_insert(Freed { count: 0, done });
        freed.count += count;
        freed.done &= done;
    }

    /// Records that these leases have lost offsets to another consumer.
    pub fn note_lost(&mut self, leases: impl IntoIterator<Item = LeaseId>) {
        self.lost.extend(leases);
    }

    /// Writes the changes. The record of a lease that holds no offsets any more is removed. But if
    /// its own consumer has acknowledged all of them, the record stays for a while, so that a
    /// consumer that did not get the response can repeat the acknowledgement.
    pub fn store(
        &self,
        batch: &mut Batch,
        topic: TopicId,
        group: &str,
        now: LeaseTimeMs,
    ) -> storage::Result<()> {
        for (lease, freed) in &self.freed {
            let key = keys::topics::lease(topic, group, &lease.text());
            let mut record: LeaseRecord = record::load(batch, &key)?
                .ok_or_else(|| record::corrupt(&key, "a lease holds offsets, but has no record"))?;
            record.held = record.held.checked_sub(freed.count).ok_or_else(|| {
                record::corrupt(&key, "a lease has released more offsets than it held")
            })?;
            record.lost |= self.lost.contains(lease);
            if record.held == 0 && (record.lost || !freed.done) {
                batch.delete(key);
                continue;
            }
            if record.held == 0 {
                let until = now.saturating_add(limits::LEASE_DONE_KEEP_MS);
                let end = keys::topics::lease_end(topic, group, until, &lease.text());
                batch.put(end, Vec::new());
            }
            record::store(batch, key, &record);
        }
        Ok(())
    }
}
