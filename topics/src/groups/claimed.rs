//! Finds leases by the claims that have got them, for a leader that did not see these claims.

use std::collections::BTreeMap;

use storage::check::{Fields, under};
use storage::keys::Kind;
use storage::{Read, Result};
use types::command::Release;

use super::record::{self, LeaseRecord};

/// Returns the command that releases each lease which still holds messages, by the hash of its
/// claim. Reads the leases of all groups.
pub fn releases_by_claim(read: &dyn Read) -> Result<BTreeMap<u64, Release>> {
    let mut all = BTreeMap::new();
    for pair in under(read, &Kind::Lease.prefix()) {
        let (key, stored) = pair?;
        let lease: LeaseRecord = record::decode(&key, &stored)?;
        if lease.held > 0 && lease.claim_hash != 0 {
            let mut fields = Fields::of(&key);
            let release = Release {
                topic_id: fields.u32()?,
                group: fields.name()?,
                lease_id: fields.name()?,
                ..Release::default()
            };
            all.insert(lease.claim_hash, release);
        }
    }
    Ok(all)
}
