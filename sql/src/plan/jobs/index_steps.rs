//! The steps of the jobs that build and rebuild indexes.

use std::collections::BTreeSet;

use prost::Message;
use sql_catalog::catalog::{unchanged, versioned};
use sql_catalog::failure::Result;
use sql_query::{Chunk, ChunkSize, RowAccess, SystemReason, row_key_of_entry, rows_from};
use storage::keys::{Kind, rows as keys};
use storage::{Direction, KeyRange, search};
use types::command::BuiltEntry;
use types::ids::{IndexId, JobId};
use types::schema::Table;

use super::StepResult;
use crate::limits::{
    JOB_BUILD_BYTES, JOB_BUILD_READ_BYTES, JOB_BUILD_READ_ROWS, JOB_BUILD_ROWS,
    SEARCHED_ROWS_AT_ONCE,
};
use crate::plan::context::Context;
use crate::plan::schema::indexes::IndexBuilder;

/// Creates the entries of an index for up to `rows` rows. `number` is the position of the index in
/// the table's definition.
pub(super) fn build(
    context: &Context<'_>,
    table: &Table,
    number: usize,
    next: &[u8],
    rows: usize,
) -> Result<StepResult> {
    let builder = IndexBuilder::new(context, table, number)?;
    let mut result = StepResult {
        next: Some(next.to_vec()),
        ..StepResult::default()
    };
    let mut taken = BTreeSet::new();
    let mut bytes = 0;
    // The entries of few texts fill a step, and those of further rows would be computed in vain.
    let size = ChunkSize {
        rows: match table.indexes[number].is_filled {
            true => SEARCHED_ROWS_AT_ONCE,
            false => JOB_BUILD_READ_ROWS,
        },
        bytes: JOB_BUILD_READ_BYTES,
    };
    for _ in (0..rows).step_by(size.rows) {
        let Some(next) = result.next.take() else {
            break;
        };
        let Chunk { rows, next } =
            rows_from(SystemReason::Job, &*context.read, table, &next, size)?;
        result.next = next;
        let entries = builder.entries(&rows)?;
        for (row, entry) in rows.into_iter().zip(entries) {
            if bytes >= JOB_BUILD_BYTES {
                result.next = Some(row.key);
                return Ok(result);
            }
            result.rows += 1;
            let Some(entry) = entry else {
                continue;
            };
            if entry.is_unique {
                let is_free = taken.insert(entry.key.clone())
                    && match context.snapshot().get(&entry.key)? {
                        Some(stored) => versioned(&entry.key, &stored)?.1 == entry.value,
                        None => true,
                    };
                if !is_free {
                    return Err(builder.violation(&row).into());
                }
            }
            let entry = BuiltEntry {
                row_key: row.key.into(),
                version_index: row.version.index,
                version_ordinal: row.version.ordinal,
                key: entry.key.into(),
                primary_key: entry.value.into(),
            };
            bytes += match table.indexes[number].is_filled {
                true => entry.row_key.len() + search::size(&entry.key, &entry.primary_key),
                false => entry.encoded_len(),
            };
            result.entries.push(entry);
        }
    }
    Ok(result)
}

/// Repairs the job's indexes one after the other: removes the wrong entries, and then adds those of
/// all rows. Correct entries always stay, so constraints can rely on them meanwhile.
///
/// A position is the id of an index, followed by the key of its next entry or row.
pub(super) fn rebuild(
    context: &Context<'_>,
    table: &Table,
    job: JobId,
    position: &[u8],
) -> Result<StepResult> {
    let (from, key) = position.split_first_chunk().unwrap_or((&[0; 4], &[]));
    let from = IndexId::from_be_bytes(*from);
    let indexes = table.indexes.iter().enumerate();
    let left = indexes.filter(|(_, index)| index.rebuilt_by == Some(job) && index.id >= from);
    let Some((number, index)) = left.min_by_key(|(_, index)| index.id) else {
        return Ok(StepResult::default());
    };
    let key = if index.id == from { key } else { &[] };
    let mut result = match Kind::of(key) {
        Some(Kind::Row) => build(context, table, number, key, JOB_BUILD_ROWS)?,
        _ => prune(context, table, number, key)?,
    };
    result.next = Some(match result.next {
        Some(key) => [&index.id.to_be_bytes()[..], &key].concat(),
        None => (index.id + 1).to_be_bytes().to_vec(),
    });
    Ok(result)
}

/// Removes those of the next entries that no row has. The first row follows the last entry.
fn prune(context: &Context<'_>, table: &Table, number: usize, next: &[u8]) -> Result<StepResult> {
    let (index, read) = (&table.indexes[number], context.snapshot());
    let kind = keys::index_kind(index);
    let mut range = KeyRange::prefix(&keys::index_prefix(kind, table.storage_id(), index.id));
    range.start = range.start.max(next[..].into());
    let mut result = StepResult {
        next: Some(keys::table_prefix(table.storage_id()).into()),
        ..StepResult::default()
    };
    let reader = RowAccess::for_system(SystemReason::Job, table, None).with_expired();
    let (mut entries, mut rows, mut bytes) = (Vec::new(), Vec::new(), 0);
    for pair in read.scan(&range, Direction::Forward) {
        let (key, stored) = pair?;
        if entries.len() == JOB_BUILD_ROWS || bytes >= JOB_BUILD_READ_BYTES {
            result.next = Some(key);
            break;
        }
        if let Ok(row_key) = row_key_of_entry(table, &key, &stored)
            && let Some(row) = reader.get(read, &row_key)?
        {
            bytes += row.row.len();
            rows.push(row);
        }
        bytes += key.len();
        entries.push((key, stored));
    }
    let right = IndexBuilder::new(context, table, number)?.entries(&rows)?;
    let right: BTreeSet<_> = right
        .iter()
        .flatten()
        .map(|of| (&of.key[..], &of.value[..]))
        .collect();
    for (key, stored) in &entries {
        let (version, row) = versioned(key, stored)?;
        if !right.contains(&(key, row)) {
            result.draft.expect(unchanged(key, version));
            result.draft.delete(key.clone());
        }
    }
    Ok(result)
}
