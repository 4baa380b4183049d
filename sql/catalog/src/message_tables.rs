//! Finds the tables whose messages a topic can have, and those of them with row security.

use std::collections::BTreeSet;

use storage::keys::catalog as keys;
use storage::{Direction, KeyRange, Read};
use types::ids::TableId;
use types::schema::{Table, Topic};

use crate::catalog::{Catalog, corrupt, queues, versioned};
use crate::unexpected::{Reason, Unexpected};

/// Returns the message key for the texts of several values. Different lists have different keys.
pub fn joined_key(texts: impl Iterator<Item = String>) -> String {
    let escaped = texts.map(|text| text.replace('\\', r"\\").replace(',', r"\,"));
    escaped.collect::<Vec<_>>().join(",")
}

/// Returns the tables whose messages a topic can have or get, also as dead letters.
///
/// # Errors
/// If the storage fails.
pub fn tables_of(
    read: &dyn Read,
    catalog: &Catalog,
    topic: &Topic,
) -> storage::Result<BTreeSet<TableId>> {
    let own = |topic: &Topic| [topic.sources.as_slice(), &topic.former_sources].concat();
    let mut tables = BTreeSet::from_iter(own(topic));
    if !topic.has_queue_keys {
        return Ok(tables);
    }
    let queues = queues(&Unexpected(Reason::Search, read), None)?;
    let (mut pending, mut seen) = (vec![topic.id], BTreeSet::from([topic.id]));
    while let Some(dead) = pending.pop() {
        for queue in queues.iter().filter(|queue| queue.options.sends_to(dead)) {
            if seen.insert(queue.topic_id)
                && let Some(origin) = catalog.topic_by_id(read, queue.topic_id)?
            {
                tables.extend(own(&origin.record));
                pending.push(queue.topic_id);
            }
        }
    }
    Ok(tables)
}

/// Returns true if a table has row security, or had it when it was dropped.
///
/// # Errors
/// If the storage fails.
pub fn has_row_security(read: &dyn Read, catalog: &Catalog, id: TableId) -> storage::Result<bool> {
    if let Some(table) = catalog.table_by_id(read, id)? {
        return Ok(table.record.row_security);
    }
    let versions = KeyRange::prefix(&keys::table_versions(id));
    let last = read.scan(&versions, Direction::Reverse).next();
    let Some((key, stored)) = last.transpose()? else {
        return Ok(true);
    };
    let table: Table = serde_json::from_slice(versioned(&key, &stored)?.1)
        .map_err(|error| corrupt(&key, &error.to_string()))?;
    Ok(table.row_security)
}
