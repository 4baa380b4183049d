//! Finds the keys of the rows that may pass some filters, in the order of the primary key.
//!
//! Users can observe which rows are read: in EXPLAIN, and by the rows on which their expressions
//! fail. Under policies the result therefore has only the rows that all access paths find, so that
//! it does not depend on the hidden rows that decide the race.

use datafusion::logical_expr::Expr;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::encoding;
use storage::{Direction, KeyRange, Snapshot};
use types::schema::Table;
use types::value::Value;

use super::access_paths::{AccessPath, Choices};
use super::keys::{IndexKeys, KeyPart, TableKeys};
use super::lookups::{self, Lookup};
use super::race::{self, KeyCursor};
use super::row_reader::RowAccess;
use super::search::entry_filter;
use crate::limits::{LOOKUP_ROWS_MAX, RANGES_MAX};

/// An index that has found this many rows is given up if it finds a large part of the table.
const ESTIMATED_ROWS: usize = 10_000;
/// A table is read whole if it has fewer rows than this for each one that an index finds.
const ROWS_PER_LOOKUP: u64 = 4;
/// Number of rows that are read to estimate which part of a table a search finds.
const SAMPLE_ROWS: usize = 64;

/// The keys of the rows that a scan reads.
#[derive(Clone, Debug)]
pub struct RowRanges {
    /// Ranges of row keys. They are sorted and do not overlap. If there are none, no row passes.
    pub ranges: Vec<KeyRange>,
    /// Names of the indexes that have found the rows.
    pub indexes: Vec<String>,
}

/// Returns the keys of every row of the owner that passes all `filters`, and that the policies of
/// the table may admit.
///
/// # Errors
/// If the storage fails, or the statement takes too long.
pub fn row_ranges(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    filters: &[Expr],
) -> Result<RowRanges> {
    let restricted = keys.restricted(read);
    let search = Search::new(read, access, restricted.as_ref().unwrap_or(keys), filters)?;
    if let Some(found) = search.rows(LOOKUP_ROWS_MAX)? {
        return Ok(found);
    }
    // Most of the keys so far may belong to other users.
    if let (Some(_), Some(best)) = (access.filter(), search.paths.first())
        && let Some(ranges) = search.on_all_paths(&best.ranges())?
    {
        return Ok(search.found(best, ranges));
    }
    let direct = search.paths.iter().find(|path| path.is_direct());
    Ok(RowRanges {
        ranges: direct.map_or_else(
            || vec![KeyRange::prefix(&access.prefix())],
            AccessPath::ranges,
        ),
        indexes: Vec::new(),
    })
}

/// Same as [`row_ranges`], but returns `None` instead of reading more than `most` keys of an index.
///
/// # Errors
/// Those of [`row_ranges`].
pub fn few_row_ranges(
    read: &dyn Snapshot,
    access: &RowAccess,
    keys: &TableKeys,
    filters: &[Expr],
    most: usize,
) -> Result<Option<RowRanges>> {
    let restricted = keys.restricted(read);
    Search::new(read, access, restricted.as_ref().unwrap_or(keys), filters)?.rows(most)
}

/// Returns the filters, followed by those that the policies imply.
pub fn with_policies(access: &RowAccess, filters: &[Expr]) -> Vec<Expr> {
    let implied = access.filter().into_iter().flat_map(|of| &of.implied);
    filters.iter().chain(implied).cloned().collect()
}

struct Search<'a> {
    read: &'a dyn Snapshot,
    access: &'a RowAccess,
    /// The most promising access path comes first.
    paths: Vec<AccessPath<'a>>,
}

/// The position of an access path, and the keys of its rows.
type Winner = (usize, Vec<Vec<u8>>);

impl<'a> Search<'a> {
    fn new(
        read: &'a dyn Snapshot,
        access: &'a RowAccess,
        keys: &'a TableKeys,
        filters: &[Expr],
    ) -> Result<Search<'a>> {
        if access.filter().is_none() {
            let paths = Choices::new(access, keys, filters)?.helpful();
            return Ok(Search {
                read,
                access,
                paths,
            });
        }
        let table = access.table();
        let is_plain = |path: &AccessPath<'_>| path.0.iter().all(|of| columns(table, of).is_some());
        let rank = |path: &AccessPath<'_>| path.0.iter().map(Lookup::rank).min();
        // Only an access path with plain columns can be checked on a row, so any other one has no
        // alternative.
        let alone = |paths: &[AccessPath<'a>]| {
            let mut best = paths
                .iter()
                .take_while(|path| rank(path) == rank(&paths[0]));
            best.find(|path| !is_plain(path)).cloned()
        };
        // Hidden rows decide which surplus rows an entry filter finds, so it always needs the
        // check.
        let helpful = |filters: &[Expr]| -> Result<Vec<AccessPath<'a>>> {
            let mut paths = Choices::new(access, keys, filters)?.helpful();
            paths.retain(|path| !path.is_search() || is_plain(path));
            Ok(paths)
        };
        let mut paths = helpful(&with_policies(access, filters))?;
        if !paths.iter().all(is_plain) {
            let own = helpful(filters)?;
            match alone(&paths).or_else(|| alone(&own)) {
                Some(path) => paths = vec![path],
                None => paths.retain(is_plain),
            }
        }
        Ok(Search {
            read,
            access,
            paths,
        })
    }

    /// Returns `None` if no access path ends within `most` keys, or if a scan is faster.
    fn rows(&self, most: usize) -> Result<Option<RowRanges>> {
        let alone = match &self.paths[..] {
            [] => Some(vec![KeyRange::prefix(&self.access.prefix())]),
            [only] if only.is_direct() => Some(only.ranges()),
            _ => None,
        };
        if let Some(ranges) = alone {
            let indexes = Vec::new();
            return Ok(Some(RowRanges { ranges, indexes }));
        }
        // A SERIALIZABLE transaction must not depend on the keys of the access paths that lose.
        let unrecorded = self.read.unrecorded().filter(|_| self.paths.len() > 1);
        let all = (0..self.paths.len()).collect();
        let winner = match self.race(unrecorded.unwrap_or(self.read), all, most)? {
            Some((at, _)) if unrecorded.is_some() && !self.paths[at].is_direct() => {
                self.race(self.read, vec![at], most)?
            }
            winner => winner,
        };
        let Some((at, found)) = winner else {
            return Ok(None);
        };
        let path = &self.paths[at];
        let ranges = match path.is_direct() {
            true => path.ranges(),
            false => each_row(found),
        };
        let may_vary = self.paths.len() > 1 || path.is_search();
        let ranges = match self.access.filter().is_some() && may_vary {
            true => self.on_all_paths(&ranges)?,
            false => Some(ranges),
        };
        Ok(ranges.map(|ranges| self.found(path, ranges)))
    }

    fn found(&self, path: &AccessPath<'_>, ranges: Vec<KeyRange>) -> RowRanges {
        let shown = self.access.filter().and(self.paths.first());
        let indexes = shown.map_or_else(|| path.indexes(), AccessPath::indexes);
        RowRanges { ranges, indexes }
    }

    /// Returns the first of the access paths at these positions that ends.
    fn race(
        &self,
        read: &dyn Snapshot,
        mut paths: Vec<usize>,
        most: usize,
    ) -> Result<Option<Winner>> {
        let cursors = paths
            .iter()
            .map(|at| KeyCursor::new(self.access, &self.paths[*at]));
        let mut cursors: Vec<KeyCursor> = cursors.collect();
        let mut done = 0;
        while done <= most && paths.iter().any(|at| !self.paths[*at].is_direct()) {
            let count = race::turn(done).min(most + 1 - done);
            if let Some(at) = race::winner(&mut cursors, read, self.access.table(), count)? {
                return Ok(Some((paths[at], cursors.swap_remove(at).found)));
            }
            if done + count > ESTIMATED_ROWS && self.access.filter().is_none() {
                for at in (0..paths.len()).rev() {
                    let path = &self.paths[paths[at]];
                    let is_large = match path.is_search() {
                        true => self.has_found_large_part(path, &cursors[at].found)?,
                        false => done <= ESTIMATED_ROWS && self.is_large_part(path)?,
                    };
                    if is_large {
                        paths.remove(at);
                        cursors.remove(at);
                    }
                }
            }
            done += count;
        }
        Ok(None)
    }

    /// Estimates by the sizes of files whether an access path finds a large part of the owner's
    /// rows.
    fn is_large_part(&self, path: &AccessPath<'_>) -> Result<bool> {
        let [lookup] = &path.0[..] else {
            return Ok(false);
        };
        if lookup.index.is_none() || !lookup.condition().is_empty() {
            return Ok(false);
        }
        let (step, mut found) = (lookup.prefixes.len() / RANGES_MAX + 1, 0);
        for range in lookup.ranges().iter().step_by(step) {
            found += self.read.file_bytes(range)? * step as u64;
        }
        let all = KeyRange::prefix(&lookups::prefix(self.access, lookup.index));
        Ok(found * ROWS_PER_LOOKUP > self.read.file_bytes(&all)?)
    }

    /// Estimates by a sample whether a search has already found so many rows that a scan is faster.
    /// A scan that has to compute its documents never is.
    fn has_found_large_part(&self, path: &AccessPath<'_>, found: &[Vec<u8>]) -> Result<bool> {
        let mut searched = path.0.iter().filter_map(|of| of.index?.searched.as_ref());
        if found.len() < ESTIMATED_ROWS || searched.any(|part| part.is_computed) {
            return Ok(false);
        }
        let read = self.read.unrecorded().unwrap_or(self.read);
        let mut rows = KeyRange::prefix(&self.access.prefix());
        let (all_bytes, sample) = (
            read.file_bytes(&rows)?,
            &found[found.len() / 2..][..SAMPLE_ROWS],
        );
        rows.start = sample[0][..].into();
        let (mut hits, mut bytes) = (0, 0);
        for pair in read.scan(&rows, Direction::Forward).take(SAMPLE_ROWS) {
            let (key, stored) = pair?;
            hits += u64::from(sample.contains(&key));
            bytes += stored.len();
        }
        let found_bytes = (bytes / SAMPLE_ROWS * found.len()) as u64;
        Ok(
            hits * ROWS_PER_LOOKUP > SAMPLE_ROWS as u64
                && found_bytes * ROWS_PER_LOOKUP > all_bytes,
        )
    }

    /// Returns the visible rows in some ranges of rows or entries that all access paths find.
    /// Returns `None` beyond [`LOOKUP_ROWS_MAX`] such rows.
    fn on_all_paths(&self, ranges: &[KeyRange]) -> Result<Option<Vec<KeyRange>>> {
        let checks = self
            .paths
            .iter()
            .filter_map(|path| Check::new(self.access, path));
        let checks: Vec<Check<'_>> = checks.collect();
        let needed = checks.iter().flat_map(|check| &check.indexes);
        let needed = needed.flat_map(|(_, columns)| columns).copied().collect();
        let reader = self.access.clone().reader(self.read)?.only(needed)?;
        let mut found = Vec::new();
        for pair in self.access.scan(self.read, ranges, Direction::Forward) {
            let (key, stored) = pair?;
            work::step(1)?;
            let Some(row) = reader.visible(&key, &stored)? else {
                continue;
            };
            let values = reader.values(&row)?.1;
            let mut is_found = true;
            for check in &checks {
                is_found = is_found && check.finds(self.read, &key, &values)?;
            }
            if is_found {
                found.push(key);
            }
            if found.len() > LOOKUP_ROWS_MAX {
                return Ok(None);
            }
        }
        Ok(Some(each_row(found)))
    }
}

/// Tests whether an access path finds a row, without reading the entries of other rows.
struct Check<'a> {
    access: &'a RowAccess,
    ranges: Vec<KeyRange>,
    path: &'a AccessPath<'a>,
    /// The indexes, each with the positions of its columns.
    indexes: Vec<(&'a IndexKeys, Vec<usize>)>,
}

impl<'a> Check<'a> {
    fn new(access: &'a RowAccess, path: &'a AccessPath<'a>) -> Option<Check<'a>> {
        let mut indexes: Vec<(&IndexKeys, Vec<usize>)> = Vec::new();
        for lookup in &path.0 {
            if let Some(index) = lookup.index
                && !indexes.iter().any(|(known, _)| known.id == index.id)
            {
                indexes.push((index, columns(access.table(), lookup)?));
            }
        }
        Some(Check {
            access,
            ranges: path.ranges(),
            path,
            indexes,
        })
    }

    fn finds(&self, read: &dyn Snapshot, key: &[u8], values: &[Value]) -> Result<bool> {
        for (index, columns) in &self.indexes {
            let mut entry = lookups::prefix(self.access, Some(*index));
            for (at, part) in columns.iter().zip(&index.entry) {
                encoding::put_ordered(&mut entry, &values[*at], part.order);
            }
            if contain(&self.ranges, &entry)
                && (index.searched.is_none() || self.has_entry(read, entry.into(), key)?)
            {
                return Ok(true);
            }
        }
        Ok(contain(&self.ranges, key))
    }

    /// Returns true if a row has an entry that begins with `head`, and an entry filter admits it.
    fn has_entry(&self, read: &dyn Snapshot, mut head: Vec<u8>, row: &[u8]) -> Result<bool> {
        head.extend_from_slice(&row[self.access.prefix().len()..]);
        let Some(stored) = read.get(&head)? else {
            return Ok(false);
        };
        let payload = entry_filter::entry(&head, &stored)?.payload;
        let mut lookups = self.path.0.iter().filter(|lookup| lookup.contains(&head));
        Ok(lookups.any(|lookup| {
            lookup
                .entry_filter
                .iter()
                .all(|entry_filter| entry_filter.admits(payload))
        }))
    }
}

/// Returns the positions of the columns of a lookup's index, if a [`Check`] can tell by their
/// values whether the lookup finds a row.
fn columns(table: &Table, lookup: &Lookup<'_>) -> Option<Vec<usize>> {
    let position = |part: &KeyPart| {
        let named = part.expr.column_refs().into_iter().next()?;
        let mut columns = table.columns.iter();
        columns.position(|column| !part.is_computed && column.name == named.name)
    };
    let positions: Option<Vec<usize>> = lookup.parts.iter().map(position).collect();
    positions.filter(|_| lookup.condition().is_empty() || lookup.entry_filter.is_some())
}

/// Returns true if a key is in one of the ranges, which are sorted and do not overlap.
fn contain(ranges: &[KeyRange], key: &[u8]) -> bool {
    let after = ranges.partition_point(|range| range.start.as_slice() <= key);
    ranges[..after]
        .last()
        .is_some_and(|range| range.contains(key))
}

/// Returns a range for each of these keys, in ascending order.
fn each_row(mut keys: Vec<Vec<u8>>) -> Vec<KeyRange> {
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter().map(KeyRange::only).collect()
}
