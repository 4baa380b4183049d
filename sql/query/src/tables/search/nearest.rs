//! Returns the rows of a table in batches, in the order of the best score that their codes allow.
//!
//! The query itself filters and joins them, and reports the exact scores of its rows. The search
//! ends when no other row can reach the last one that the query needs.
//!
//! Batches count only visible rows, and a code depends only on its own row. Hidden rows therefore
//! change neither the batches nor their number.

use std::collections::{BinaryHeap, HashSet};
use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Sort as Term;
use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::{KeyRange, Snapshot};
use types::schema::KeyOrder;

use super::codes::Estimate;
use super::entry_filter::{EntryFilter, entry};
use super::scores::{Formula, Score};
use super::search_cursor::CODES_PER_ROW;
use crate::limits::{FIRST_ROWS_MAX, LOOKUP_ROWS_MAX};
use crate::tables::access_paths::{AccessPath, Choices};
use crate::tables::implied;
use crate::tables::keys::TableKeys;
use crate::tables::lookups::{Lookup, PartBounds};
use crate::tables::race::{self, KeyCursor};
use crate::tables::ranges::with_policies;
use crate::tables::reader::{FoundRow, Span};
use crate::tables::row_reader::{RowAccess, RowReader};
use crate::tables::walk::Walk;

/// Number of candidates that the first pass over the codes keeps, besides four for each wanted row.
const FIRST_CANDIDATES: usize = 1_024;
/// Each further pass keeps this many times as many, up to [`LOOKUP_ROWS_MAX`].
const GROWTH: usize = 32;
/// Size of the rows of a batch that stay in memory. The others are read again.
const KEPT_MAX_BYTES: usize = 16 << 20;
/// A batch that only has to confirm the best rows may have at least this many.
const CONFIRMING_ROWS: usize = 32;

/// The index by which a scan can find its nearest rows. Choosing it reads no data.
pub struct Approach<'a> {
    pub lookup: Lookup<'a>,
    formula: Formula<'a>,
    order: KeyOrder,
    /// The access paths that lack the order, but may find few rows.
    alternatives: Vec<AccessPath<'a>>,
}

impl<'a> Approach<'a> {
    /// Returns `None` if no index serves the term, or if another key should find the rows.
    pub fn new(
        access: &RowAccess,
        keys: &'a TableKeys,
        filters: &[Expr],
        term: &'a Term,
    ) -> Result<Option<Approach<'a>>> {
        let filters = with_policies(access, filters);
        let usable = keys.searches.iter().filter_map(|index| {
            let formula = Formula::of(&term.expr, index.vector()?)?;
            let (key, bounds) = (
                (Some(index), &index.parts[..]),
                PartBounds::of(&index.parts, &filters),
            );
            let lookup = Lookup::new(access, key, &[&bounds[..]], LOOKUP_ROWS_MAX);
            implied::all(&index.condition, &filters).then_some((index, lookup, formula))
        });
        let Some((index, mut lookup, formula)) = usable.max_by_key(|(_, of, _)| of.rank()) else {
            return Ok(None);
        };
        let is_covered = |other: &Lookup<'_>| {
            lookup.replaces(other) || other.index.is_some_and(|of| of.vector() == index.vector())
        };
        let mut alternatives = Choices::new(access, keys, &filters)?.helpful();
        let are_few = alternatives
            .iter()
            .any(|path| path.0.iter().all(Lookup::is_point));
        alternatives.retain(|path| !path.0.iter().all(is_covered));
        // Hidden rows would decide the race, and a user can observe the decision.
        if are_few || (access.filter().is_some() && !alternatives.is_empty()) {
            return Ok(None);
        }
        lookup.entry_filter = EntryFilter::of(index, &filters);
        let order = KeyOrder {
            descending: !term.asc,
            nulls_first: term.nulls_first,
        };
        Ok(Some(Approach {
            lookup,
            formula,
            order,
            alternatives,
        }))
    }

    /// Reads the codes for a query that needs `limit` rows. Returns `None` if its vector is NULL,
    /// or if an alternative ends first.
    pub fn start(
        self,
        read: &dyn Snapshot,
        access: &RowAccess,
        query: &ScalarValue,
        limit: usize,
    ) -> Result<Option<Nearest>> {
        let Some(score) = self.formula.with(query) else {
            return Ok(None);
        };
        let mut nearest = Nearest {
            reader: access.clone().reader(read)?,
            ranges: self.lookup.ranges(),
            entry_filter: self.lookup.entry_filter,
            score,
            order: self.order,
            limit,
            candidates: Vec::new(),
            capacity: FIRST_CANDIDATES + 4 * limit,
            last: None,
            best: BinaryHeap::new(),
            seen: HashSet::new(),
            has_ended: false,
        };
        let alternatives = self
            .alternatives
            .iter()
            .map(|path| KeyCursor::new(access, path));
        Ok(nearest
            .pass(read, alternatives.collect())?
            .then_some(nearest))
    }
}

/// A number that never falls along the wanted order.
type Place = i64;
/// The first place that a row can have, and its primary key.
type Candidate = (Place, Vec<u8>);

/// The rows of a table that a query has not received yet.
pub struct Nearest {
    reader: RowReader,
    ranges: Vec<KeyRange>,
    entry_filter: Option<Arc<EntryFilter>>,
    score: Score,
    order: KeyOrder,
    limit: usize,
    /// The remaining candidates of the latest pass. The next one is last.
    candidates: Vec<Candidate>,
    /// Number of candidates that the next pass keeps.
    capacity: usize,
    /// The last candidate of the latest pass, if that may have left out later ones.
    last: Option<Candidate>,
    /// The places of the best `limit` rows of the query.
    best: BinaryHeap<Place>,
    /// The keys of the rows in all batches so far.
    pub seen: HashSet<Vec<u8>>,
    /// True if the query needs no further rows.
    pub has_ended: bool,
}

impl Nearest {
    /// Records the score of a row that the query has returned.
    pub fn found(&mut self, score: Option<f64>) {
        self.best.push(self.place(match score {
            None => Estimate::Null,
            // Sorts put a NaN with a sign before all numbers. It results from an overflow.
            Some(score) if score.is_nan() => {
                let end = f64::INFINITY.copysign(score);
                Estimate::Between(end, end)
            }
            Some(score) => Estimate::Between(score, score),
        }));
        if self.best.len() > self.limit {
            self.best.pop();
        }
    }

    /// Returns true if the query should find the other rows without their order.
    pub fn is_too_long(&self) -> bool {
        self.seen.len() >= FIRST_ROWS_MAX
    }

    /// Returns the next batch, in the order of the keys.
    pub fn next_rows(&mut self, read: &dyn Snapshot) -> Result<Vec<FoundRow>> {
        let worst = self
            .best
            .peek()
            .copied()
            .filter(|_| self.best.len() == self.limit);
        let least = worst.map_or(self.limit, |_| CONFIRMING_ROWS);
        let (mut rows, mut bytes) = (Vec::new(), 0);
        let (count, prefix) = (self.seen.len().max(least), self.reader.access.prefix());
        while rows.len() < count {
            if self.candidates.is_empty() && self.last.is_some() {
                self.pass(read, Vec::new())?;
            }
            // A row with an equal score may win by a further term of the order.
            let may_win = |(place, _): &Candidate| worst.is_none_or(|worst| *place <= worst);
            let Some((_, primary_key)) = self.candidates.pop().filter(may_win) else {
                self.has_ended = true;
                break;
            };
            let row = FoundRow {
                key: [&prefix[..], &primary_key].concat(),
                stored: None,
            };
            let (key, stored) = row.into_pair(read, self.reader.access.table())?;
            work::step(1)?;
            if self.reader.visible(&key, &stored)?.is_some() {
                bytes += stored.len();
                self.seen.insert(key.clone());
                let stored = (bytes <= KEPT_MAX_BYTES).then_some(stored);
                rows.push(FoundRow { key, stored });
            }
        }
        rows.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Ok(rows)
    }

    /// Reads all codes, and keeps the next candidates. Returns false if an alternative ends first.
    fn pass(&mut self, read: &dyn Snapshot, mut alternatives: Vec<KeyCursor>) -> Result<bool> {
        let mut walk = Walk::new(Span::rows(self.ranges.clone()));
        let (mut kept, mut done) = (BinaryHeap::new(), 0);
        while !walk.has_ended() {
            let mut codes = usize::MAX;
            if !alternatives.is_empty() && done < LOOKUP_ROWS_MAX {
                // The result of the query does not depend on the keys of the alternatives.
                let (read, count) = (read.unrecorded().unwrap_or(read), race::turn(done));
                if race::winner(&mut alternatives, read, self.reader.access.table(), count)?
                    .is_some()
                {
                    return Ok(false);
                }
                (done, codes) = (done + count, count * CODES_PER_ROW);
            }
            walk.visit(read, codes, &mut |key, stored| {
                self.offer(&mut kept, key, stored)
            })?;
        }
        self.last = kept.peek().filter(|_| kept.len() == self.capacity).cloned();
        self.capacity = (self.capacity * GROWTH).min(LOOKUP_ROWS_MAX);
        self.candidates = kept.into_sorted_vec();
        self.candidates.reverse();
        Ok(true)
    }

    /// Adds the row of an entry to `kept` if it is among the next candidates so far.
    fn offer(&self, kept: &mut BinaryHeap<Candidate>, key: &[u8], stored: &[u8]) -> Result<()> {
        let entry = entry(key, stored)?;
        let place = self.place(self.score.estimate(entry.payload));
        let is_after = |other: &Candidate| (place, entry.primary_key) > (other.0, &other.1[..]);
        let is_full = kept.len() == self.capacity;
        if !(is_full && kept.peek().is_some_and(is_after))
            && self.last.as_ref().is_none_or(is_after)
            && self.entry_filter.iter().all(|of| of.admits(entry.payload))
        {
            let replaced = is_full.then(|| kept.pop()).flatten();
            let (_, mut buffer) = replaced.unwrap_or_default();
            entry.primary_key.clone_into(&mut buffer);
            kept.push((place, buffer));
        }
        Ok(())
    }

    /// Returns the first place that a row with such a score can have.
    fn place(&self, score: Estimate) -> Place {
        let number = match (score, self.order.descending) {
            (Estimate::Null, _) if !self.order.nulls_first => return Place::MAX,
            (Estimate::Null | Estimate::Unknown, _) => return Place::MIN,
            (Estimate::NotANumber, false) => f64::INFINITY,
            (Estimate::NotANumber, true) => f64::NEG_INFINITY,
            (Estimate::Between(low, _), false) => low,
            (Estimate::Between(_, high), true) => -high,
        };
        let size = number.abs().to_bits().cast_signed();
        if number < 0.0 { -size } else { size }
    }
}
