//! Describes the joins of a physical plan, and follows a column down to the scan that reads it.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::{JoinType, NullEquality};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{CastExpr, Column};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;

use crate::tables::scan::{Plan, TableScan};

pub type Key = Arc<dyn PhysicalExpr>;

/// Positions of the inputs of a join.
pub const LEFT: usize = 0;
pub const RIGHT: usize = 1;

/// The operators that return the rows of their input unchanged, although maybe in another order.
pub const UNCHANGING: [&str; 6] = [
    "Checkpoint",
    "CooperativeExec",
    "JoinLookup",
    "NotUnique",
    "SortExec",
    "Unordered",
];

/// A hash join, or a join without equal keys.
pub struct Join<'p> {
    pub sides: [&'p Plan; 2],
    on: &'p [(Key, Key)],
    pub filter: Option<&'p JoinFilter>,
    kind: JoinType,
    pub nulls_match: bool,
    /// True for NOT IN, which depends on whether its subquery contains NULL.
    is_null_aware: bool,
    projection: Option<&'p [usize]>,
}

impl<'p> Join<'p> {
    pub fn of(plan: &'p Plan) -> Option<Join<'p>> {
        if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
            return Some(Join {
                sides: [join.left(), join.right()],
                on: join.on(),
                filter: join.filter(),
                kind: *join.join_type(),
                nulls_match: join.null_equality() == NullEquality::NullEqualsNull,
                is_null_aware: join.null_aware,
                projection: join.projection.as_deref(),
            });
        }
        let join = plan.downcast_ref::<NestedLoopJoinExec>()?;
        Some(Join {
            sides: [join.left(), join.right()],
            on: &[],
            filter: join.filter(),
            kind: *join.join_type(),
            nulls_match: false,
            is_null_aware: false,
            projection: join.projection().as_deref(),
        })
    }

    /// Returns the pairs of keys that the join compares, each with the key of `side` first.
    pub fn keys(&self, side: usize) -> impl Iterator<Item = (&'p Key, &'p Key)> + use<'p> {
        self.on.iter().map(move |(left, right)| match side {
            LEFT => (left, right),
            _ => (right, left),
        })
    }

    /// Returns true if the result does not depend on the rows of `side` that have no match.
    pub fn needs_partners(&self, side: usize) -> bool {
        !self.is_null_aware
            && match self.kind {
                JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => true,
                JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => side == RIGHT,
                JoinType::Right | JoinType::RightAnti | JoinType::RightMark => side == LEFT,
                JoinType::Full => false,
            }
    }

    /// Does the same as [`source`]. Omitting rows of the side that an outer join fills with NULL
    /// would create new rows.
    fn source(&self, column: usize) -> Option<(usize, usize)> {
        let column = self.projection.map_or(column, |columns| columns[column]);
        let width = |side: usize| self.sides[side].schema().fields().len();
        let left = (column < width(LEFT)).then_some((LEFT, column));
        let right = || Some((RIGHT, column.checked_sub(width(LEFT))?));
        match self.kind {
            JoinType::Inner => left.or_else(right),
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => left,
            JoinType::Right => right(),
            JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                (column < width(RIGHT)).then_some((RIGHT, column))
            }
            JoinType::Full => None,
        }
    }
}

/// Returns the scan from which a plan copies a column, and the column's position there.
pub fn scan_of(mut plan: &Plan, mut column: usize) -> Option<(&TableScan, usize)> {
    while let Some((child, below)) = source(plan, column) {
        (plan, column) = (plan.children()[child], below);
    }
    Some((plan.downcast_ref::<TableScan>()?, column))
}

/// Returns the input from which an operator copies a column, and the column's position there.
/// Returns `None` if a filter on this column cannot move below the operator, as with a limit.
fn source(plan: &Plan, column: usize) -> Option<(usize, usize)> {
    if plan.fetch().is_some() {
        return None;
    }
    if let Some(join) = Join::of(plan) {
        return join.source(column);
    }
    let below = if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        let expr = &projection.expr().get(column)?.expr;
        column_of(expr, &projection.input().schema())?
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let projection = filter.projection().as_ref();
        projection.map_or(column, |columns| columns[column])
    } else if let Some(groups) = plan.downcast_ref::<AggregateExec>() {
        let is_plain = groups.group_expr().is_single() && groups.limit_options().is_none();
        let (expr, _) = groups.group_expr().expr().get(column)?;
        column_of(expr, &groups.input().schema()).filter(|_| is_plain)?
    } else if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
        let is_column = |key: &Key| key.downcast_ref().map(Column::index) == Some(column);
        let mut functions = window.window_expr().iter();
        let is_partition = functions.all(|function| function.partition_by().iter().any(is_column));
        is_partition.then_some(column)?
    } else {
        UNCHANGING.contains(&plan.name()).then_some(column)?
    };
    Some((0, below))
}

/// Returns the position of the column whose value an expression has. A cast from one type of
/// integers to another keeps the value.
pub fn column_of(expr: &Key, input: &Schema) -> Option<usize> {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else {
        return expr.downcast_ref().map(Column::index);
    };
    let column = column_of(cast.expr(), input)?;
    let from = input.field(column).data_type();
    (from.is_signed_integer() && cast.cast_type().is_signed_integer()).then_some(column)
}
