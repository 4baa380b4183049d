//! Finds rows by the entries of an index, unless a scan of the table is faster.
//!
//! Users can observe this choice: in EXPLAIN, and by the rows on which their expressions fail.
//! Under policies it therefore depends only on visible rows.

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::encoding;
use storage::{Direction, KeyRange, Snapshot};

use super::keys::{IndexKeys, KeyPart};
use super::row_reader::{RowAccess, row_key_of_entry};
use crate::limits::RANGES_MAX;

/// Maximum number of rows that a scan looks up in an index. If there are more, it reads all rows.
const INDEXED_ROWS_MAX: usize = 10_000;
/// Number of consecutive rows that can be read in the time of one lookup. An index that finds many
/// rows is used only if the table has at least this many rows for each of them.
const ROWS_PER_LOOKUP: usize = 10;

/// Some entries of an index.
pub struct Entries<'a> {
    pub read: &'a dyn Snapshot,
    pub access: &'a RowAccess,
    pub index: &'a IndexKeys,
    /// The prefix of all entries of the owner.
    pub prefix: Vec<u8>,
    /// The keys of the entries, in ascending order.
    pub ranges: Vec<KeyRange>,
}

impl Entries<'_> {
    /// Returns a range for each row, in ascending order, or `None` beyond [`INDEXED_ROWS_MAX`].
    pub fn rows(&self) -> Result<Option<Vec<KeyRange>>> {
        let ranges = self.ranges.iter();
        let pairs = ranges.flat_map(|range| self.read.scan(range, Direction::Forward));
        collect(pairs.map(|pair| {
            let (key, stored) = pair?;
            Ok(Some(row_key_of_entry(self.access.table(), &key, &stored)?))
        }))
    }

    /// Same as [`Entries::rows`], but also returns `None` if they are a large part of the table.
    pub fn few_rows(&self) -> Result<Option<Vec<KeyRange>>> {
        let found = self.rows()?;
        let count = found.as_ref().map_or(0, Vec::len);
        let are_few = count <= RANGES_MAX
            || has_rows(self.read, &self.access.prefix(), count * ROWS_PER_LOOKUP)?;
        Ok(found.filter(|_| are_few))
    }

    /// Same as [`Entries::rows`] for the rows `within` some ranges, but hidden rows do not count.
    /// `admitted` returns ranges that have all visible rows.
    pub fn few_visible_rows(
        &self,
        within: &[KeyRange],
        admitted: impl FnOnce() -> Result<Vec<KeyRange>>,
    ) -> Result<Option<Vec<KeyRange>>> {
        if let Some(mut found) = self.rows()? {
            found.retain(|row| contain(within, &row.start));
            return Ok(Some(found));
        }
        // Most entries may belong to other users. So if only a part of the table can have visible
        // rows, read that part instead, and compute the entries of its rows.
        let whole = [KeyRange::prefix(&self.access.prefix())];
        let candidates = match within == whole {
            true => admitted()?,
            false => within.to_vec(),
        };
        let columns = self.columns().filter(|_| candidates != whole);
        let searched = match columns {
            Some(_) => &candidates,
            None => &self.ranges,
        };
        let reader = self.access.clone().reader(self.read)?;
        let reader = reader.only(columns.clone().unwrap_or_default())?;
        let pairs = self.access.scan(self.read, searched, Direction::Forward);
        collect(pairs.map(|pair| {
            let (key, stored) = pair?;
            let Some(row) = reader.visible(&key, &stored)? else {
                return Ok(None);
            };
            let Some(columns) = &columns else {
                return Ok(contain(within, &key).then_some(key));
            };
            let (values, mut entry) = (reader.values(&row)?.1, self.prefix.clone());
            for (at, part) in columns.iter().zip(&self.index.parts) {
                encoding::put_ordered(&mut entry, &values[*at], part.order);
            }
            Ok(contain(&self.ranges, &entry).then_some(key))
        }))
    }

    /// Returns the positions of the indexed columns, if every row has an entry with their values.
    fn columns(&self) -> Option<Vec<usize>> {
        let position = |part: &KeyPart| {
            let named = part.expr.column_refs().into_iter().next()?;
            let mut columns = self.access.table().columns.iter();
            columns.position(|column| !part.is_computed && column.name == named.name)
        };
        let positions: Option<Vec<usize>> = self.index.parts.iter().map(position).collect();
        positions.filter(|_| self.index.condition.is_empty())
    }
}

/// Returns true if a key is in one of the ranges, which are sorted and do not overlap.
pub fn contain(ranges: &[KeyRange], key: &[u8]) -> bool {
    let after = ranges.partition_point(|range| range.start.as_slice() <= key);
    ranges[..after]
        .last()
        .is_some_and(|range| range.contains(key))
}

/// Returns a range for each key, in ascending order, or `None` beyond [`INDEXED_ROWS_MAX`].
fn collect(keys: impl Iterator<Item = Result<Option<Vec<u8>>>>) -> Result<Option<Vec<KeyRange>>> {
    let mut found = Vec::new();
    for key in keys {
        work::step(1)?;
        found.extend(key?.map(KeyRange::only));
        if found.len() > INDEXED_ROWS_MAX {
            return Ok(None);
        }
    }
    found.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    Ok(Some(found))
}

/// Returns true if at least `count` keys have this prefix. The keys are not recorded as read by a
/// SERIALIZABLE transaction, because they only decide whether an index is used, which does not
/// change the result.
fn has_rows(read: &dyn Snapshot, prefix: &[u8], count: usize) -> Result<bool> {
    let read = read.unrecorded().unwrap_or(read);
    let mut seen = 0;
    for pair in read
        .scan(&KeyRange::prefix(prefix), Direction::Forward)
        .take(count)
    {
        pair?;
        work::step(1)?;
        seen += 1;
    }
    Ok(seen == count)
}
