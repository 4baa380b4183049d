//! Decides which side of a join is read first. Tables have no statistics, so the sides are judged
//! by their filters, and by a race of their scans.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::materialized_cte::MaterializedCteScanExec;

use super::conditions::Conditions;
use super::joins::{Join, LEFT, RIGHT};
use crate::corrections::failure::boxed;
use crate::limits::{LOOKUP_ROWS_MAX, OUTER_ROWS_MAX, RANGES_MAX};
use crate::tables::lookups::Lookup;
use crate::tables::race::{self, KeyCursor};
use crate::tables::scan::{First, Plan, TableScan};

fn can_narrow(join: &Join<'_>, side: usize) -> bool {
    !Conditions::of_join(join, side).names().is_empty()
}

/// Returns the side to read first: the one that probably has fewer rows, provided that the other
/// one can be narrowed. `first` is set if each outer row needs only its first partners.
pub fn first_side(join: &Join<'_>, first: Option<&Arc<First>>) -> Result<Option<usize>> {
    Ok(match (can_narrow(join, LEFT), can_narrow(join, RIGHT)) {
        (true, true) => Some(match first {
            Some(first) if is_worth_probes(join.sides, first)? => LEFT,
            _ => smaller(join.sides)?,
        }),
        (true, false) => Some(RIGHT),
        (false, true) => Some(LEFT),
        (false, false) => None,
    })
}

/// Returns true if few outer rows seek partners in a table that only its policies restrict. Such a
/// table cannot be measured, and its policies may admit any number of rows.
fn is_worth_probes([outer, inner]: [&Plan; 2], first: &Arc<First>) -> Result<bool> {
    if TableScan::find(inner, first).is_none()
        || Gauge::of(inner)?.is_some()
        || extent(inner, false)? == Extent::Few
    {
        return Ok(false);
    }
    Gauge::of(outer)?.map_or(Ok(false), |mut gauge| gauge.ends_within(RANGES_MAX))
}

fn smaller(sides: [&Plan; 2]) -> Result<usize> {
    for (side, other) in [(LEFT, RIGHT), (RIGHT, LEFT)] {
        let Some(limit) = batch(sides[side])? else {
            continue;
        };
        // Only a very small partner finds the first rows sooner than their order does.
        let is_small = match extent(sides[other], false)? {
            Extent::Whole => false,
            of => match Gauge::of(sides[other])? {
                Some(mut gauge) => gauge.ends_within(2 * limit + 8)?,
                None => of == Extent::Few,
            },
        };
        return Ok(if is_small { other } else { side });
    }
    let (left, right) = (extent(sides[LEFT], true)?, extent(sides[RIGHT], true)?);
    let are_keys = is_distinct(sides[RIGHT]);
    let is_closer = right == left && is_by_key(sides[RIGHT])? && !is_by_key(sides[LEFT])?;
    let guess = if are_keys || is_closer || right < left {
        RIGHT
    } else {
        LEFT
    };
    // The length of a scan says nothing about the rows that pass its filter.
    if left != right && left.min(right) == Extent::Filtered && !are_keys {
        return Ok(guess);
    }
    let (Some(first), Some(second)) = (Gauge::of(sides[guess])?, Gauge::of(sides[1 - guess])?)
    else {
        return Ok(guess);
    };
    let (mut gauges, mut done) = ([(guess, first), (1 - guess, second)], 0);
    while done < RANGES_MAX {
        let count = race::turn(done);
        for (side, gauge) in &mut gauges {
            if gauge.ends_within(count)? {
                return Ok(*side);
            }
        }
        done += count;
    }
    Ok(guess)
}

/// Returns true if looking up the partners of so many outer rows is faster than a scan.
pub fn is_worth_lookups(outer: &Plan, rows: usize, inner: &Plan) -> Result<bool> {
    if rows <= RANGES_MAX {
        return Ok(true);
    }
    let is_whole = extent(outer, true)? == Extent::Whole;
    if is_whole && rows > OUTER_ROWS_MAX {
        return Ok(false);
    }
    Ok(match Gauge::of(inner)? {
        Some(mut gauge) => !gauge.ends_within(rows)?,
        None => !is_whole,
    })
}

/// Returns true if a join above the scan of these first rows may read many rows each time.
pub fn has_costly_partner(plan: &Plan, first: &Arc<First>) -> Result<bool> {
    let inputs = plan.children();
    let has_scan = |input: &&Plan| TableScan::find(input, first).is_some();
    let Some(side) = inputs.iter().position(has_scan) else {
        return Ok(false);
    };
    if inputs.len() == 2
        && !Join::of(plan).is_some_and(|join| can_narrow(&join, 1 - side))
        && inputs[1 - side].exists(has_many_rows)?
    {
        return Ok(true);
    }
    has_costly_partner(inputs[side], first)
}

/// Returns true if the runs of a plan so far have read so many rows of materialized WITH queries
/// that it should run only once more. Each run reads all of their rows.
pub fn has_reread_much(plan: &Plan) -> Result<bool> {
    plan.exists(|node| {
        let scan = node.downcast_ref::<MaterializedCteScanExec>();
        let rows = scan.and_then(|scan| scan.metrics()?.output_rows());
        Ok(rows.is_some_and(|rows| rows > LOOKUP_ROWS_MAX))
    })
}

/// Returns true for a scan that neither looks up a few unique keys nor has a limit.
fn has_many_rows(plan: &Plan) -> Result<bool> {
    let Some(scan) = plan
        .downcast_ref::<TableScan>()
        .filter(|of| of.is_changeable())
    else {
        return Ok(false);
    };
    let paths = scan.paths()?;
    Ok(!paths.iter().any(|path| path.0.iter().all(Lookup::is_point)))
}

/// Returns the number of rows that the query needs, if a scan of the plan returns only a batch.
fn batch(plan: &Plan) -> Result<Option<usize>> {
    if let Some(scan) = plan.downcast_ref::<TableScan>() {
        return scan.batch();
    }
    let mut inputs = plan.children().into_iter();
    inputs
        .find_map(|input| batch(input).transpose())
        .transpose()
}

/// Returns true if a scan of the plan lists values for its primary key or for a unique index.
fn is_by_key(plan: &Plan) -> Result<bool> {
    plan.exists(|node| {
        let Some(scan) = node.downcast_ref::<TableScan>() else {
            return Ok(false);
        };
        let paths = scan.paths()?;
        let mut lookups = paths.iter().flat_map(|path| &path.0);
        Ok(lookups.any(|of| of.is_point() || (of.index.is_none() && of.listed > 0)))
    })
}

/// Returns true for the result of a DISTINCT, such as the keys of a correlated subquery.
fn is_distinct(plan: &Plan) -> bool {
    match (plan.downcast_ref::<AggregateExec>(), &plan.children()[..]) {
        (Some(groups), _) => groups.aggr_expr().is_empty(),
        (None, [input]) => is_distinct(input),
        (None, _) => false,
    }
}

/// A guess at the number of rows of a plan, from few to many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    /// The plan has a limit, finds rows by their keys, or does not read a table.
    Few,
    /// The plan reads whole tables, and filters their rows.
    Filtered,
    Whole,
}

fn extent(plan: &Plan, counts_policies: bool) -> Result<Extent> {
    if plan.fetch().is_some() {
        return Ok(Extent::Few);
    }
    let mut least = None;
    for input in plan.children() {
        let own = extent(input, counts_policies)?;
        least = Some(least.map_or(own, |least: Extent| least.min(own)));
    }
    Ok(match (least, plan.downcast_ref::<TableScan>()) {
        (Some(least), _) if plan.is::<FilterExec>() => least.min(Extent::Filtered),
        (Some(least), _) => least,
        (None, Some(scan)) if scan.is_whole(counts_policies)? => Extent::Whole,
        (None, _) => Extent::Few,
    })
}

/// Measures the shortest scan of a plan.
#[derive(Default)]
struct Gauge<'p> {
    scans: Vec<(&'p TableScan, Vec<KeyCursor>)>,
    /// True if the plan has a limit, or reads something other than a table.
    is_small: bool,
}

impl<'p> Gauge<'p> {
    /// Returns `None` if a table has policies, because the result would reveal hidden rows.
    fn of(plan: &'p Plan) -> Result<Option<Gauge<'p>>> {
        let (mut gauge, mut pending) = (Gauge::default(), vec![plan]);
        while let Some(plan) = pending.pop() {
            match plan.downcast_ref::<TableScan>() {
                _ if plan.fetch().is_some() => gauge.is_small = true,
                Some(scan) if !scan.is_changeable() => gauge.is_small = true,
                Some(scan) if scan.stored.access.filter().is_some() => return Ok(None),
                Some(scan) => {
                    let (access, paths) = (&scan.stored.access, scan.paths()?);
                    let mut cursors =
                        Vec::from_iter(paths.iter().map(|of| KeyCursor::new(access, of)));
                    if cursors.is_empty() {
                        cursors.push(KeyCursor::whole(access));
                    }
                    gauge.scans.push((scan, cursors));
                }
                None if plan.children().is_empty() => gauge.is_small = true,
                None => pending.extend(plan.children()),
            }
        }
        Ok(Some(gauge))
    }

    /// Reads `count` further keys of each scan. Returns true if one of them has ended.
    fn ends_within(&mut self, count: usize) -> Result<bool> {
        if self.is_small {
            return Ok(true);
        }
        for (scan, cursors) in &mut self.scans {
            // The result of the query does not depend on these keys.
            let (read, table) = (&*scan.stored.read, &scan.stored.table);
            let winner = race::winner(cursors, read.unrecorded().unwrap_or(read), table, count);
            if winner.map_err(boxed)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
