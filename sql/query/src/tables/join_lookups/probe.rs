//! Looks up only the first partners of each outer row, as for EXISTS, `max` and a LATERAL subquery
//! with a LIMIT.
//!
//! Each outer row has its own [`OrderedCursor`]. The inner side of the join runs for their batches,
//! until each outer row has enough partners. The join itself then gets all these batches.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt64Array};
use datafusion::arrow::compute::take;
use datafusion::common::cast::as_boolean_array;
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinSide, Result, ScalarValue};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use futures::TryStreamExt;

use super::conditions::{Conditions, Matching, Values, distinct_rows, row_of};
use super::joins::{Join, Key, LEFT};
use super::sides;
use crate::corrections::failure::boxed;
use crate::guards::checkpoints;
use crate::limits::{FIRST_ROWS_MAX, LOOKUP_ROWS_MAX, OUTER_ROWS_MAX, RANGES_MAX};
use crate::tables::bounds::bounds;
use crate::tables::ordered_cursor::{OrderedCursor, Places};
use crate::tables::ranges::with_policies;
use crate::tables::reader::FoundRow;
use crate::tables::scan::{First, Plan, Source, TableScan};

/// Maximum number of times that the inner side runs.
const RUNS_MAX: usize = RANGES_MAX;
/// Maximum size of the rows that are kept for the join, in bytes. It reads the others again.
const KEPT_MAX_BYTES: usize = 16 << 20;
/// Maximum number of parts of the scan's own filters, times the number of outer rows.
const FILTER_PARTS_MAX: usize = 1_000_000;

/// An outer row that needs more partners.
struct Seeker {
    row: usize,
    cursor: OrderedCursor,
    found: usize,
}

/// Outer rows whose batches may contain partners of each other. They must run one after the other,
/// because a partner counts only if all earlier ones have been read.
type Lane = Vec<Seeker>;

/// A join whose outer rows are known.
pub struct Probe<'a, 'p> {
    pub join: &'a Join<'p>,
    /// The position of the inner side.
    pub inner: usize,
    pub outer: &'a RecordBatch,
    pub first: &'a Arc<First>,
}

impl Probe<'_, '_> {
    /// Returns the inner side with at least the first partners of each outer row. Returns `None` if
    /// no key has their order, or if it takes too long to find them.
    pub async fn inner_side(&self, context: &Arc<TaskContext>) -> Result<Option<Plan>> {
        let side = self.join.sides[self.inner];
        let Some(scan) = TableScan::find(side, self.first) else {
            return Ok(None);
        };
        if sides::has_costly_partner(side, self.first)? {
            return Ok(None);
        }
        let keys = self.keys(1 - self.inner, self.outer)?;
        let Some(mut lanes) = self.lanes(scan, &keys)? else {
            return Ok(None);
        };
        let (read, limit) = (&*scan.stored.read, self.first.limit);
        let places = Places::new(read, &scan.stored.access, &self.first.order).map_err(boxed)?;
        let mut all = Collected::default();
        for _ in 0..RUNS_MAX {
            if sides::has_reread_much(side)? {
                break;
            }
            let (mut batches, mut running) = (Vec::new(), HashMap::new());
            for (at, lane) in lanes.iter_mut().enumerate() {
                while batches.len() < FIRST_ROWS_MAX / 2
                    && let Some(seeker) = lane.last_mut()
                {
                    if seeker.cursor.is_too_long() || all.count > LOOKUP_ROWS_MAX {
                        return Ok(None);
                    }
                    let rows = seeker.cursor.next_rows(read, &places, seeker.found, limit);
                    let rows = rows.map_err(boxed)?;
                    all.add(&rows, scan.stored.table.is_relayed());
                    if !seeker.cursor.has_ended() {
                        running.insert(row_of(&keys, seeker.row)?, (at, seeker.row));
                        batches.extend(rows);
                        break;
                    }
                    lane.pop();
                }
            }
            if !batches.is_empty() {
                let round = scan.with_source(Source::Found(Arc::new(batches)));
                let round = reset_plan_states(scan.replace(side, round)?)?;
                let mut rows = checkpoints::unobserved(&round).execute(0, Arc::clone(context))?;
                while let Some(batch) = rows.try_next().await? {
                    for lane in self.partners(&batch, &running)? {
                        if let Some(seeker) = lanes[lane].last_mut() {
                            seeker.found += 1;
                        }
                    }
                }
            }
            for lane in &mut lanes {
                lane.pop_if(|seeker| seeker.found >= limit);
            }
            lanes.retain(|lane| !lane.is_empty());
            if lanes.is_empty() {
                let found = scan.with_source(all.into_source());
                return reset_plan_states(scan.replace(side, found)?).map(Some);
            }
        }
        Ok(None)
    }

    /// Computes the keys of the join for the rows of a side. They have 0 in the place of -0.
    fn keys(&self, side: usize, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let evaluate = |(key, _): (&Key, &Key)| {
            let values = key.evaluate(rows)?.into_array(rows.num_rows())?;
            Ok(normalize_floats(&values))
        };
        self.join.keys(side).map(evaluate).collect()
    }

    fn is_inner(&self, side: JoinSide) -> bool {
        (side == JoinSide::Left) == (self.inner == LEFT)
    }

    /// Returns a seeker for each outer row that may have partners, unless an earlier row has the
    /// same ones. `keys` are the keys of the outer rows.
    fn lanes(&self, scan: &TableScan, keys: &[ArrayRef]) -> Result<Option<Vec<Lane>>> {
        let mut compared = keys.to_vec();
        for column in self.join.filter.iter().flat_map(|of| of.column_indices()) {
            if !self.is_inner(column.side) {
                compared.push(Arc::clone(self.outer.column(column.index)));
            }
        }
        let rows = distinct_rows(&compared, self.outer.num_rows())?;
        if rows.len() > OUTER_ROWS_MAX || rows.len() * filter_parts(scan)? > FILTER_PARTS_MAX {
            return Ok(None);
        }
        let conditions = Conditions::of_join(self.join, self.inner);
        let values = conditions.with_rows(self.outer);
        let own = values.of_scan(scan);
        // The comparisons that all rows in the batches of every seeker satisfy.
        let mut fixed = own.clone();
        fixed.retain(|at| conditions.comparisons[*at].is_key);
        let columns = Vec::from_iter(own.iter().map(|at| values.column(*at)));
        let mut seekers = Vec::new();
        for row in rows {
            let Some(filters) = values.filters(scan, row)? else {
                continue;
            };
            let filters = [&scan.filters[..], &filters[..]].concat();
            let Some(ordered) = scan.ordered(&filters, &self.first.order)? else {
                return Ok(None);
            };
            let sorted = || ordered.paths.iter().flat_map(|(path, _)| &path.0);
            let is_narrowed = sorted()
                .chain(ordered.alternatives.iter().flat_map(|path| &path.0))
                .any(|lookup| lookup.bounded().iter().any(|of| columns.contains(&of.expr)));
            if !is_narrowed {
                return Ok(None);
            }
            fixed.retain(|at| match values.compared(*at, row) {
                Ok(Matching::Passing(filter)) => {
                    sorted().all(|of| !bounds(&of.parts[..of.listed], &filter).is_empty())
                }
                _ => false,
            });
            let Some(cursor) = OrderedCursor::new(&*scan.stored.read, &scan.stored.access, ordered)
            else {
                return Ok(None);
            };
            seekers.push(Seeker {
                row,
                cursor,
                found: 0,
            });
        }
        in_lanes(seekers, &values, &fixed)
    }

    /// Returns the lane of each outer row that a row of the inner side matches. `running` has the
    /// lane and the outer row for each key of the join.
    fn partners(
        &self,
        inner: &RecordBatch,
        running: &HashMap<Vec<ScalarValue>, (usize, usize)>,
    ) -> Result<Vec<usize>> {
        let keys = self.keys(self.inner, inner)?;
        let (mut lanes, mut inner_rows, mut outer_rows) = (Vec::new(), Vec::new(), Vec::new());
        for row in 0..inner.num_rows() {
            if let Some((lane, outer_row)) = running.get(&row_of(&keys, row)?) {
                lanes.push(*lane);
                inner_rows.push(row as u64);
                outer_rows.push(*outer_row as u64);
            }
        }
        let Some(filter) = self.join.filter.filter(|_| !lanes.is_empty()) else {
            return Ok(lanes);
        };
        let [inner_rows, outer_rows] = [inner_rows, outer_rows].map(UInt64Array::from);
        let mut columns = Vec::new();
        for column in filter.column_indices() {
            columns.push(match self.is_inner(column.side) {
                true => take(inner.column(column.index), &inner_rows, None)?,
                false => take(self.outer.column(column.index), &outer_rows, None)?,
            });
        }
        let (schema, count) = (Arc::clone(filter.schema()), lanes.len());
        let options = RecordBatchOptions::new().with_row_count(Some(count));
        let pairs = RecordBatch::try_new_with_options(schema, columns, &options)?;
        let holds = filter.expression().evaluate(&pairs)?.into_array(count)?;
        let lanes = lanes.into_iter().zip(as_boolean_array(&holds)?);
        let matching = lanes.filter(|(_, holds)| *holds == Some(true));
        Ok(matching.map(|(lane, _)| lane).collect())
    }
}

/// Puts the seekers into the same lane unless they differ in one of the `fixed` comparisons.
fn in_lanes(
    seekers: Vec<Seeker>,
    values: &Values<'_, '_>,
    fixed: &[usize],
) -> Result<Option<Vec<Lane>>> {
    let arrays = values.arrays_of(fixed);
    let (mut lanes, mut positions) = (Vec::<Lane>::new(), HashMap::new());
    for seeker in seekers {
        let key = row_of(&arrays, seeker.row)?;
        let at = *positions.entry(key).or_insert(lanes.len());
        if at == lanes.len() {
            lanes.push(Vec::new());
        }
        lanes[at].push(seeker);
    }
    let is_short = lanes.iter().all(|lane| lane.len() <= RUNS_MAX / 2);
    Ok(is_short.then_some(lanes))
}

/// Returns the number of parts of the filters that each seeker converts to keys.
fn filter_parts(scan: &TableScan) -> Result<usize> {
    let mut parts = 0;
    for filter in with_policies(&scan.stored.access, &scan.filters) {
        filter.apply(|_| {
            parts += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(parts)
}

/// The rows of all batches.
#[derive(Default)]
struct Collected {
    rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    /// Number of rows, including repeated ones.
    count: usize,
    bytes: usize,
}

impl Collected {
    /// `may_vanish` is true if the rows cannot be read again.
    fn add(&mut self, rows: &[FoundRow], may_vanish: bool) {
        self.count += rows.len();
        for FoundRow { key, stored } in rows {
            self.bytes += stored.as_ref().map_or(0, Vec::len);
            let kept = stored
                .as_ref()
                .filter(|_| may_vanish || self.bytes <= KEPT_MAX_BYTES);
            self.rows.insert(key.clone(), kept.cloned());
        }
    }

    fn into_source(self) -> Source {
        let rows = self.rows.into_iter();
        let rows = rows.map(|(key, stored)| FoundRow { key, stored });
        Source::Found(Arc::new(rows.collect()))
    }
}
