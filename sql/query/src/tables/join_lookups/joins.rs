//! Describes the joins of a physical plan, and follows a value down to the key that has it.

use std::sync::Arc;

use datafusion::arrow::datatypes::Schema;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::utils::JoinFilter;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::windows::BoundedWindowAggExec;

use crate::guards::results;
use crate::tables::access_paths::all_keys;
use crate::tables::keys::KeyPart;
use crate::tables::scan::{Plan, TableScan};

pub type Key = Arc<dyn PhysicalExpr>;

/// Maximum number of operators and operands of an expression that is sought among the keys.
const KEY_PARTS_MAX: usize = 64;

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

    /// Returns the side that has a column, and its position there; see [`source`]. Omitting rows of
    /// the side that an outer join fills with NULL would create new rows.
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

/// Returns the scan and the part of its keys that have the values of an expression over the rows of
/// a plan.
pub fn part_of<'p>(mut plan: &'p Plan, value: &Key) -> Option<(&'p TableScan, &'p KeyPart)> {
    let mut value = Arc::clone(value);
    loop {
        if let Some(scan) = plan.downcast_ref::<TableScan>() {
            let schema = plan.schema();
            let value = uncast(&value, &schema);
            let mut parts = all_keys(&scan.stored.keys).flat_map(|(_, parts)| parts);
            let part = parts.find(|part| computes(value, &part.expr, &schema))?;
            return scan.is_changeable().then_some((scan, part));
        }
        let (input, below) = below(plan, value)?;
        (plan, value) = (plan.children()[input], below);
    }
}

/// Converts an expression to one over an input of an operator, and returns the position of that
/// input too. Returns `None` unless it has all columns of the expression.
fn below(plan: &Plan, value: Key) -> Option<(usize, Key)> {
    let (mut input, mut parts) = (None, 0);
    let moved = value.transform_up(|part: Key| {
        parts += 1;
        let column = part.downcast_ref::<Column>().map(Column::index);
        Ok(match column.map(|column| source(plan, column)) {
            None if parts <= KEY_PARTS_MAX => Transformed::no(part),
            Some(Some((at, below))) if *input.get_or_insert(at) == at => Transformed::yes(below),
            _ => Transformed::new(part, false, TreeNodeRecursion::Stop),
        })
    });
    let moved = moved.ok().filter(|of| of.tnr != TreeNodeRecursion::Stop)?;
    Some((input?, moved.data))
}

/// Returns the input from which an operator computes a column, and the expression over that input.
/// Returns `None` if a filter on this column cannot move below the operator, as with a limit.
fn source(plan: &Plan, column: usize) -> Option<(usize, Key)> {
    if plan.fetch().is_some() {
        return None;
    }
    let (input, below) = if let Some(join) = Join::of(plan) {
        join.source(column)?
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return Some((0, Arc::clone(&projection.expr().get(column)?.expr)));
    } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        let projection = filter.projection().as_ref();
        (0, projection.map_or(column, |columns| columns[column]))
    } else if let Some(groups) = plan.downcast_ref::<AggregateExec>() {
        let is_plain = groups.group_expr().is_single() && groups.limit_options().is_none();
        let (expr, _) = groups.group_expr().expr().get(column)?;
        return is_plain.then(|| (0, Arc::clone(expr)));
    } else if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
        let is_column = |key: &Key| key.downcast_ref().map(Column::index) == Some(column);
        let mut functions = window.window_expr().iter();
        let is_partition = functions.all(|function| function.partition_by().iter().any(is_column));
        is_partition.then_some((0, column))?
    } else {
        UNCHANGING.contains(&plan.name()).then_some((0, column))?
    };
    Some((input, Arc::new(Column::new("", below))))
}

/// Removes the casts from one type of integers to another, which keep the value.
fn uncast<'k>(mut value: &'k Key, schema: &Schema) -> &'k Key {
    let is_whole = |of: &Key| of.data_type(schema).is_ok_and(|of| of.is_signed_integer());
    while let Some(cast) = value.downcast_ref::<CastExpr>()
        && is_whole(value)
        && is_whole(cast.expr())
    {
        value = cast.expr();
    }
    value
}

/// Returns true if a physical expression over the columns of a scan is the compiled form of the
/// expression of a key.
fn computes(value: &Key, expr: &Expr, schema: &Schema) -> bool {
    let operands: Vec<&Expr> = match (value.downcast_ref::<ScalarFunctionExpr>(), expr) {
        (Some(call), expr) if results::is_check(call.fun()) => vec![expr],
        (Some(call), Expr::ScalarFunction(of)) if *call.fun() == *of.func => {
            of.args.iter().collect()
        }
        (_, Expr::Column(of)) => {
            let column = value.downcast_ref::<Column>();
            return column.is_some_and(|at| *schema.field(at.index()).name() == of.name);
        }
        (_, Expr::Literal(of, _)) if value.downcast_ref().map(Literal::value) == Some(of) => {
            Vec::new()
        }
        (_, Expr::BinaryExpr(of)) if value.downcast_ref().map(BinaryExpr::op) == Some(&of.op) => {
            vec![&of.left, &of.right]
        }
        (_, Expr::Cast(of))
            if value.downcast_ref().map(CastExpr::cast_type) == Some(of.field.data_type()) =>
        {
            vec![&of.expr]
        }
        _ => return false,
    };
    let values = value.children();
    values.len() == operands.len()
        && (values.into_iter().zip(operands)).all(|(value, of)| computes(value, of, schema))
}
