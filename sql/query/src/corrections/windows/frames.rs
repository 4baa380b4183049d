//! Finds the rows in the frame of each row of a partition.

use std::ops::Range;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::{SortOptions, partition};
use datafusion::common::{Result, ScalarValue, exec_err, internal_err};
use sql_catalog::work;
use sql_functions::postgres::external;

use super::ranges::Sorted;

/// The unit of a frame's offsets: ROWS, RANGE or GROUPS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Units {
    Rows,
    /// Groups of peers, which are rows with the same sorted values.
    Groups,
    /// Differences between values of the ORDER BY key, which is sorted with these options.
    Range(SortOptions),
}

/// The start or the end of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Bound {
    Unbounded,
    Preceding,
    CurrentRow,
    Following,
}

/// The rows that EXCLUDE removes from a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Exclusion {
    NoOthers,
    CurrentRow,
    Group,
    Ties,
}

/// The definition of a frame, without its offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Frame {
    pub units: Units,
    pub start: Bound,
    pub end: Bound,
    pub exclusion: Exclusion,
}

/// The rows of a frame: those before the excluded rows, the current row, and those after them.
/// Without an exclusion, only the first part has rows.
pub type Parts = [Range<usize>; 3];

/// The frames of all rows of a partition.
pub struct Frames {
    pub frame: Frame,
    starts: Vec<usize>,
    ends: Vec<usize>,
    /// The rows of each group of peers.
    groups: Vec<Range<usize>>,
}

impl Frames {
    /// Finds the frames. `columns` are the offsets of the start and the end, the value for RANGE,
    /// and the keys of ORDER BY.
    ///
    /// # Errors
    /// PostgreSQL's errors for invalid offsets.
    pub fn new(frame: Frame, columns: &[ArrayRef]) -> Result<Frames> {
        let [start, end, value, order @ ..] = columns else {
            return internal_err!("a frame has no offsets");
        };
        let rows = value.len();
        work::allocate(rows * 4 * size_of::<usize>()).map_err(external)?;
        let groups = match order {
            [] => std::iter::once(0..rows).collect(),
            order => partition(order)?.ranges(),
        };
        let sorted = match frame.units {
            Units::Range(order) => Some(Sorted::new(value, order)?),
            Units::Rows | Units::Groups => None,
        };
        let bounds = |bound: Bound, offsets: &ArrayRef, is_end: bool| {
            let distance = match (bound, &sorted) {
                (Bound::Unbounded, _) => return Ok(vec![if is_end { rows } else { 0 }; rows]),
                (Bound::CurrentRow, _) => 0,
                (_, Some(sorted)) => {
                    let offset = offset(offsets, is_end)?;
                    return sorted.bounds(&offset, bound == Bound::Preceding, is_end);
                }
                (Bound::Preceding, None) => -count(offsets, is_end)?,
                (Bound::Following, None) => count(offsets, is_end)?,
            };
            let moved = |at: usize| {
                let at = at as i128 + distance + i128::from(is_end);
                usize::try_from(at.max(0)).unwrap_or(usize::MAX)
            };
            if frame.units == Units::Rows {
                return Ok((0..rows).map(|row| moved(row).min(rows)).collect());
            }
            let bounds = groups.iter().enumerate().flat_map(|(at, group)| {
                let bound = groups.get(moved(at)).map_or(rows, |group| group.start);
                std::iter::repeat_n(bound, group.len())
            });
            Ok(bounds.collect())
        };
        let (starts, ends) = (
            bounds(frame.start, start, false)?,
            bounds(frame.end, end, true)?,
        );
        Ok(Frames {
            frame,
            starts,
            ends,
            groups,
        })
    }

    /// Returns the frame of each row.
    pub fn all(&self) -> impl Iterator<Item = Parts> {
        let groups = self.groups.iter();
        groups.flat_map(move |group| group.clone().map(move |row| self.parts(row, group)))
    }

    fn parts(&self, row: usize, peers: &Range<usize>) -> Parts {
        let start = self.starts[row];
        let end = self.ends[row].max(start);
        let within = |from: usize, to: usize| from.clamp(start, end)..to.clamp(start, end);
        let (before, after) = (
            within(0, peers.start),
            within(peers.end, end.max(peers.end)),
        );
        match self.frame.exclusion {
            Exclusion::NoOthers => [start..end, 0..0, 0..0],
            Exclusion::CurrentRow => [within(0, row), 0..0, within(row + 1, usize::MAX)],
            Exclusion::Group => [before, 0..0, after],
            Exclusion::Ties => [before, within(row, row + 1), after],
        }
    }
}

/// Returns the offset, which must be the same for all rows.
fn offset(offsets: &ArrayRef, is_end: bool) -> Result<ScalarValue> {
    let offset = ScalarValue::try_from_array(offsets, 0)?;
    if offset.is_null() {
        return exec_err!("frame {} offset must not be null", name(is_end));
    }
    match partition(std::slice::from_ref(offsets))?.len() {
        1 => Ok(offset),
        _ => exec_err!("frame {} offset must not contain variables", name(is_end)),
    }
}

/// Returns the offset of a frame with ROWS or GROUPS.
fn count(offsets: &ArrayRef, is_end: bool) -> Result<i128> {
    match offset(offsets, is_end)? {
        ScalarValue::Int64(Some(count @ 0..)) => Ok(count.into()),
        ScalarValue::UInt64(Some(count)) => Ok(count.into()),
        _ => exec_err!("frame {} offset must not be negative", name(is_end)),
    }
}

fn name(is_end: bool) -> &'static str {
    if is_end { "ending" } else { "starting" }
}
