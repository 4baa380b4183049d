//! Returns the first rows of a table in batches, until a query has enough of them.
//!
//! The batches so far always contain every row that passes the filters and is before one of their
//! matching rows. A query that has found its number of rows in them needs no others. If a key has
//! only the first terms of the order, the rows that tie in these terms are in the same batch.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashSet, VecDeque};

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::encoding;
use storage::{Pair, Snapshot};
use types::schema::KeyOrder;

use super::access_paths::AccessPath;
use super::index_order::{Order, Ordered};
use super::race::{self, KeyCursor};
use super::reader::FoundRow;
use super::row_reader::{RowAccess, RowReader};
use super::walk::Walk;
use crate::limits::FIRST_ROWS_MAX;

/// A larger row is not kept, but read again. A row of a table in memory could be gone by then.
const KEPT_ROW_MAX_BYTES: usize = 4 << 10;

/// Replaces [`FIRST_ROWS_MAX`] for a whole table in a transaction, whose reads have a limit.
const RECORDED_ROWS_MAX: usize = 250;

/// A row, after bytes that sort in the wanted order.
type Placed = (Vec<u8>, FoundRow);

/// Reads the visible rows of a table, and their places in an order.
pub struct Places {
    reader: RowReader,
    columns: Vec<(usize, KeyOrder)>,
    order: Order,
}

impl Places {
    pub fn new(read: &dyn Snapshot, access: &RowAccess, order: &Order) -> Result<Places> {
        // An access path has only one run if the terms are not columns, so its rows need no places.
        let columns = order.columns(access.table());
        let needed = columns.iter().map(|(at, _)| *at).collect();
        Ok(Places {
            reader: access.clone().reader(read)?.only(needed)?,
            columns,
            order: order.clone(),
        })
    }

    /// Returns the row of a stored pair if it is visible. Its place depends only on the `leading`
    /// terms, if their number is given.
    fn row(
        &self,
        read: &dyn Snapshot,
        pair: Pair,
        leading: Option<usize>,
    ) -> Result<Option<Placed>> {
        let (key, stored) = self.reader.access.row_at(read, pair)?;
        work::step_over(stored.len())?;
        let Some(row) = self.reader.visible(&key, &stored)? else {
            return Ok(None);
        };
        let mut place = Vec::new();
        if let Order::Keys { descending } = self.order {
            place.extend(
                key.iter()
                    .map(|byte| if descending { !byte } else { *byte }),
            );
        } else if !self.columns.is_empty() {
            let values = self.reader.values(&row)?.1;
            for (at, order) in self.columns.iter().take(leading.unwrap_or(usize::MAX)) {
                encoding::put_ordered(&mut place, &values[*at], *order);
            }
        }
        let is_kept = stored.len() <= KEPT_ROW_MAX_BYTES || self.reader.access.table().is_relayed();
        let stored = is_kept.then_some(stored);
        Ok(Some((place, FoundRow { key, stored })))
    }
}

/// The rows of a table that a query has not received yet.
pub struct OrderedCursor {
    /// The access paths that have the order. They take turns, because any of them may be the
    /// fastest.
    merges: Vec<Merge>,
    /// The other access paths. If one of them ends, its rows are the last batch.
    alternatives: Vec<KeyCursor>,
    /// The keys of the rows in all batches so far.
    seen: HashSet<Vec<u8>>,
    /// Number of rows that each access path has read.
    done: usize,
    /// The number at which the order is given up.
    most: usize,
    has_ended: bool,
}

impl OrderedCursor {
    /// Returns `None` if the query should find its rows without their order.
    pub fn new(
        read: &dyn Snapshot,
        access: &RowAccess,
        mut ordered: Ordered<'_>,
    ) -> Option<OrderedCursor> {
        // A transaction depends on all rows that it reads, so it avoids the widest access paths:
        // the first rows of a range or of the whole table are those that others write.
        let is_recorded = read.unrecorded().is_some();
        let has_values = |path: &AccessPath<'_>| path.0.iter().all(|lookup| lookup.listed > 0);
        let paths = ordered.paths.iter().map(|(path, _)| path);
        if is_recorded && paths.chain(&ordered.alternatives).any(has_values) {
            ordered.paths.retain(|(path, _)| has_values(path));
        }
        let mut lookups = ordered.paths.iter().flat_map(|(path, _)| &path.0);
        let is_unbounded = lookups.any(|lookup| !lookup.helps());
        if ordered.paths.is_empty()
            || (is_recorded && is_unbounded && !ordered.alternatives.is_empty())
        {
            return None;
        }
        let merges = ordered.paths.into_iter().map(|(_, runs)| Merge {
            waiting: (0..runs.len()).collect(),
            runs: runs.into_iter().map(Walk::new).map(Run::new).collect(),
            heads: BinaryHeap::new(),
            leading: ordered.leading,
            ties: Vec::new(),
        });
        let alternatives = ordered
            .alternatives
            .iter()
            .map(|path| KeyCursor::new(access, path));
        Some(OrderedCursor {
            most: match is_recorded && is_unbounded {
                true => RECORDED_ROWS_MAX,
                false => FIRST_ROWS_MAX,
            },
            merges: merges.collect(),
            alternatives: alternatives.collect(),
            seen: HashSet::new(),
            done: 0,
            has_ended: false,
        })
    }

    /// Gives up the order after this number of rows at the latest.
    pub fn shorten(&mut self, most: usize) {
        self.most = self.most.min(most);
    }

    /// Returns true if the batches so far contain all rows that pass the filters.
    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// Returns true if the query should find the other rows without their order.
    pub fn is_too_long(&self) -> bool {
        self.done >= self.most
    }

    /// Returns the keys of the rows in all batches so far.
    pub fn into_seen(self) -> HashSet<Vec<u8>> {
        self.seen
    }

    /// Returns the next batch, in the order of the keys. The query needs `limit` rows, and has
    /// `found` some in the earlier batches.
    ///
    /// # Errors
    /// If the storage fails, or the statement takes too long.
    pub fn next_rows(
        &mut self,
        read: &dyn Snapshot,
        places: &Places,
        found: usize,
        limit: usize,
    ) -> Result<Vec<FoundRow>> {
        let missing = limit.saturating_sub(found).max(1);
        let count = match (self.done, found) {
            (0, _) => missing,
            (done, 0) => done,
            // Expect as many matches as so far, and add a reserve.
            (done, found) => (missing.saturating_mul(done) / found + done / 8 + 1).min(done),
        };
        let (start, mut rows) = (self.done, Vec::new());
        let goal = start + count.min(FIRST_ROWS_MAX);
        let is_alone = self.merges.len() == 1 && self.alternatives.is_empty();
        while self.done < goal && !self.has_ended {
            let turn = if is_alone {
                count
            } else {
                race::turn(self.done)
            };
            let turn = turn.min(goal - self.done);
            self.has_ended = self.take_turn(read, places, turn, &mut rows)?;
            self.done += turn;
        }
        // The last rows wait for the others that tie with them.
        while rows.len() < goal - start && !self.has_ended && !self.is_too_long() {
            let turn = ((self.done - goal) / 4).max(2);
            self.has_ended = self.take_turn(read, places, turn, &mut rows)?;
            self.done += turn;
        }
        rows.retain(|row| self.seen.insert(row.key.clone()));
        rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(rows)
    }

    /// Lets each access path read `count` rows. Returns true if one of them has ended.
    fn take_turn(
        &mut self,
        read: &dyn Snapshot,
        places: &Places,
        count: usize,
        rows: &mut Vec<FoundRow>,
    ) -> Result<bool> {
        let table = places.reader.access.table();
        if let Some(at) = race::winner(&mut self.alternatives, read, table, count)? {
            let winner = self.alternatives.swap_remove(at);
            for key in winner.found {
                if !winner.is_search && !table.is_relayed() {
                    rows.push(FoundRow { key, stored: None });
                } else if let Some(stored) = read.get(&key)? {
                    rows.extend(places.row(read, (key, stored), None)?.map(|(_, row)| row));
                }
            }
            return Ok(true);
        }
        for merge in &mut self.merges {
            for left in (1..=count).rev() {
                if !merge.advance(read, places, left, rows)? {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

/// Merges the runs of one access path.
struct Merge {
    runs: Vec<Run>,
    /// The place of the next row of each run that is not waiting, with the position of the run.
    heads: BinaryHeap<Reverse<(Vec<u8>, usize)>>,
    /// The positions of the runs whose next row is unknown.
    waiting: Vec<usize>,
    /// See [`Ordered::leading`].
    leading: Option<usize>,
    /// The last rows, if the next one may tie with them in the leading terms.
    ties: Vec<Placed>,
}

impl Merge {
    /// Reads the next row, and adds those to `rows` that no unread row can precede. Returns false
    /// if there is no next row.
    fn advance(
        &mut self,
        read: &dyn Snapshot,
        places: &Places,
        left: usize,
        rows: &mut Vec<FoundRow>,
    ) -> Result<bool> {
        let next = self.next_row(read, places, left)?;
        let has_row = next.is_some();
        let is_tie = (next.as_ref().zip(self.ties.last())).is_some_and(|(a, b)| a.0 == b.0);
        if !is_tie {
            rows.extend(self.ties.drain(..).map(|(_, row)| row));
        }
        match self.leading {
            Some(_) => self.ties.extend(next),
            None => rows.extend(next.map(|(_, row)| row)),
        }
        Ok(has_row)
    }

    /// `left` is the number of rows that the caller is about to take.
    fn next_row(
        &mut self,
        read: &dyn Snapshot,
        places: &Places,
        left: usize,
    ) -> Result<Option<Placed>> {
        let is_alone = self.runs.len() == 1;
        while let Some(at) = self.waiting.pop() {
            let run = &mut self.runs[at];
            run.fill(read, places, self.leading, if is_alone { left } else { 1 })?;
            if let Some((place, _)) = run.rows.front_mut() {
                self.heads.push(Reverse((std::mem::take(place), at)));
            }
        }
        let Some(Reverse((place, at))) = self.heads.pop() else {
            return Ok(None);
        };
        self.waiting.push(at);
        Ok(self.runs[at].rows.pop_front().map(|(_, row)| (place, row)))
    }
}

/// A span whose rows are sorted.
struct Run {
    walk: Walk,
    /// The visible rows that have been read and not returned.
    rows: VecDeque<Placed>,
    /// Number of keys that have been read.
    done: usize,
}

impl Run {
    fn new(walk: Walk) -> Run {
        Run {
            walk,
            rows: VecDeque::new(),
            done: 0,
        }
    }

    /// Reads at least `count` keys at a time, until there is a row or the span ends.
    fn fill(
        &mut self,
        read: &dyn Snapshot,
        places: &Places,
        leading: Option<usize>,
        count: usize,
    ) -> Result<()> {
        while self.rows.is_empty() && !self.walk.has_ended() {
            let count = count.max(self.done.min(FIRST_ROWS_MAX) / 8);
            self.done += count;
            self.walk.visit(read, count, &mut |key, stored| {
                let pair = (key.to_vec(), stored.to_vec());
                self.rows.extend(places.row(read, pair, leading)?);
                Ok(())
            })?;
        }
        Ok(())
    }
}
