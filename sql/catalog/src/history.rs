//! Reads the history of a consumer group's deliveries.

use prost::Message;
use storage::keys::history::{self, HistoryKeys};
use storage::{Pair, Read};
use types::history::Delivery;

use crate::catalog::corrupt;

/// Returns the number and the delivery of a record of a history, or of an entry of its indexes.
///
/// # Errors
/// If the storage fails, or the record is missing or damaged.
pub fn delivery(
    read: &dyn Read,
    keys: &HistoryKeys,
    (key, mut stored): Pair,
) -> storage::Result<(u64, Delivery)> {
    let number = history::number(&key).unwrap_or_default();
    let record = keys.record(number);
    if key != record {
        let found = read.get(&record)?;
        stored = found.ok_or_else(|| corrupt(&key, "the entry has no delivery"))?;
    }
    let delivery = Delivery::decode(&stored[..]).map_err(|e| corrupt(&record, &e.to_string()))?;
    Ok((number, delivery))
}
