//! Lets joins find rows by the primary key or an index, instead of reading a whole table.
//!
//! Tables have no statistics, so [`JoinLookup`] decides while the query runs. It first reads one
//! side of a hash join. If that side has few rows, the scans of the other side read only the rows
//! with the same join keys. The join itself does not change, and still compares the keys.
//!
//! The same is done for a filter such as `id = (SELECT …)`, once the subquery has its value.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{JoinType, NullEquality, Result, ScalarValue, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, CastExpr, Column};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::HashJoinExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, TryStreamExt, stream};
use sql_functions::operator_without_expressions;
use sql_functions::rule_named;

use super::provider::TableScan;
use crate::guards::checkpoints;
use crate::limits::RANGES_MAX;

type Plan = Arc<dyn ExecutionPlan>;
type Key = Arc<dyn PhysicalExpr>;

/// Positions of the inputs of a join.
const LEFT: usize = 0;
const RIGHT: usize = 1;

/// Maximum memory of the rows that are read in advance, in bytes. The last batch may exceed it.
const AHEAD_MAX_BYTES: usize = 4 << 20;

/// The operators that return the rows of their input unchanged, although maybe in another order.
const UNCHANGING: [&str; 6] = [
    "Checkpoint",
    "CooperativeExec",
    "JoinLookup",
    "NotUnique",
    "SortExec",
    "Unordered",
];

/// Puts a [`JoinLookup`] above each hash join and filter that may benefit from it. It must be the
/// last rule.
#[derive(Debug)]
pub struct LookUpJoins;

impl PhysicalOptimizerRule for LookUpJoins {
    rule_named!("LookUpJoins");

    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| {
            if has_partitions(&plan) {
                return Ok(Transformed::no(plan));
            }
            let keys = if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
                [indexed_keys(join, LEFT), indexed_keys(join, RIGHT)].concat()
            } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
                let columns = subquery_keys(filter).map(|(column, _)| column);
                columns
                    .filter_map(|column| indexed_name(filter.input(), column))
                    .collect()
            } else {
                return Ok(Transformed::no(plan));
            };
            checkpoints::check()?;
            Ok(match keys.is_empty() {
                true => Transformed::no(plan),
                false => Transformed::yes(Arc::new(JoinLookup { input: plan, keys })),
            })
        })
        .data()
    }
}

/// Returns true if an input of the operator has several partitions, as a UNION ALL has. A lookup
/// would create the operator again for each partition, but they must share one instance.
fn has_partitions(plan: &Plan) -> bool {
    let mut inputs = plan.children().into_iter();
    inputs.any(|input| input.properties().output_partitioning().partition_count() > 1)
}

/// Runs the hash join or filter below it, with narrower scans if possible.
#[derive(Clone, Debug)]
struct JoinLookup {
    /// The join or filter, or the checkpoint above it.
    input: Plan,
    /// The columns by which rows can be looked up, for EXPLAIN.
    keys: Vec<String>,
}

/// Reads one side of a join in advance. Returns a join that uses these rows, and whose other side
/// is narrowed to their keys if they are few.
async fn prepared(plan: Plan, context: Arc<TaskContext>) -> Result<Plan> {
    let (operator, _) = checkpoints::counted(&plan);
    if let Some(filter) = operator.downcast_ref::<FilterExec>() {
        let input = vec![with_subquery_values(filter)?];
        let filter = replace_children_if_necessary(Arc::clone(operator), input)?;
        return checkpoints::with_operator(&plan, filter);
    }
    let Some(join) = operator.downcast_ref::<HashJoinExec>() else {
        return internal_err!("the input of a lookup must be a hash join or a filter");
    };
    // Choose the side only now, because a lookup higher in the plan may have narrowed a scan.
    let Some(first) = first_side(join) else {
        return Ok(plan);
    };
    let other = 1 - first;
    let mut sides = [Arc::clone(join.left()), Arc::clone(join.right())];
    let mut rest = checkpoints::unobserved(&sides[first])
        .execute(0, context)?
        .fuse();
    let (mut ahead, mut rows, mut bytes) = (Vec::new(), 0, 0);
    while rows <= RANGES_MAX && bytes <= AHEAD_MAX_BYTES {
        let Some(batch) = rest.try_next().await? else {
            sides[other] = with_keys_of(join, other, &ahead)?;
            break;
        };
        rows += batch.num_rows();
        bytes += batch.get_array_memory_size();
        ahead.push(batch);
    }
    let all = stream::iter(ahead.into_iter().map(Ok)).chain(rest);
    let all = RecordBatchStreamAdapter::new(sides[first].schema(), all);
    let started = Started {
        properties: Arc::clone(sides[first].properties()),
        rows: Mutex::new(Some(Box::pin(all))),
    };
    sides[first] = checkpoints::with_operator(&sides[first], Arc::new(started))?;
    let join = replace_children_if_necessary(Arc::clone(operator), sides.into())?;
    checkpoints::with_operator(&plan, join)
}

/// Returns the side to read first: the one that probably has fewer rows, provided that the other
/// one can be narrowed.
fn first_side(join: &HashJoinExec) -> Option<usize> {
    let can_narrow = |side| !indexed_keys(join, side).is_empty();
    let (left, right) = (extent(join.left()), extent(join.right()));
    match (can_narrow(LEFT), can_narrow(RIGHT)) {
        (true, true) if right < left => Some(RIGHT),
        (true, false) => Some(RIGHT),
        (_, true) => Some(LEFT),
        (false, false) => None,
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

fn extent(plan: &Plan) -> Extent {
    let is_whole = plan.downcast_ref().is_some_and(TableScan::is_whole);
    let inputs = plan.children().into_iter().map(extent).min();
    match inputs {
        _ if plan.fetch().is_some() => Extent::Few,
        Some(inputs) if plan.is::<FilterExec>() => inputs.min(Extent::Filtered),
        Some(inputs) => inputs,
        None if is_whole => Extent::Whole,
        None => Extent::Few,
    }
}

/// Returns the pairs of keys that the join compares, each with the key of `side` first. Returns no
/// pairs if the result also depends on rows of `side` that have no match.
fn key_pairs(join: &HashJoinExec, side: usize) -> impl Iterator<Item = (&Key, &Key)> {
    let needs_partner = match join.join_type() {
        JoinType::Inner | JoinType::LeftSemi | JoinType::RightSemi => true,
        JoinType::Left | JoinType::LeftAnti | JoinType::LeftMark => side == RIGHT,
        JoinType::Right | JoinType::RightAnti | JoinType::RightMark => side == LEFT,
        JoinType::Full => false,
    };
    // NOT IN depends on whether its subquery contains NULL.
    let is_allowed = needs_partner && !join.null_aware;
    let pairs = join.on().iter().map(move |(left, right)| match side {
        LEFT => (left, right),
        _ => (right, left),
    });
    pairs.filter(move |(_, other)| is_allowed && !is_volatile(other))
}

/// Returns the names of the columns by which the rows of `side` can be looked up.
fn indexed_keys(join: &HashJoinExec, side: usize) -> Vec<String> {
    let input = join.children()[side];
    let indexed = |(key, _): (&Key, &Key)| indexed_name(input, column_of(key, &input.schema())?);
    key_pairs(join, side).filter_map(indexed).collect()
}

/// Returns the name of a column of a plan, if its rows can be looked up by this column.
fn indexed_name(mut plan: &Plan, mut column: usize) -> Option<String> {
    while let Some((child, below)) = source(plan, column) {
        (plan, column) = (plan.children()[child], below);
    }
    plan.downcast_ref::<TableScan>()?.indexed_name(column)
}

/// Returns the columns that a filter requires to be equal to the value of a subquery, each with the
/// expression for this value. It is the same for all rows.
fn subquery_keys(filter: &FilterExec) -> impl Iterator<Item = (usize, &Key)> {
    let is_value = |expr: &Key| {
        let has_subquery =
            expr.exists(|part| Ok(part.downcast_ref::<ScalarSubqueryExpr>().is_some()));
        has_subquery.unwrap_or(false) && collect_columns(expr).is_empty() && !is_volatile(expr)
    };
    let conditions = split_conjunction(filter.predicate()).into_iter();
    let equal = conditions.filter_map(|condition| condition.downcast_ref::<BinaryExpr>());
    let equal = equal.filter(|compared| *compared.op() == Operator::Eq);
    let pairs =
        equal.flat_map(|equal| [(equal.left(), equal.right()), (equal.right(), equal.left())]);
    let pairs = pairs.filter(move |(_, value)| is_value(value));
    pairs.filter_map(move |(key, value)| Some((column_of(key, &filter.input().schema())?, value)))
}

/// Returns the input of a filter, with scans that may skip the rows that differ from the values of
/// its subqueries. DataFusion runs the subqueries before it starts the operators that use them.
fn with_subquery_values(filter: &FilterExec) -> Result<Plan> {
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?;
    let mut plan = Arc::clone(filter.input());
    for (column, value) in subquery_keys(filter) {
        // The filter itself reports an error, and only if a row needs the value.
        let Ok(value) = value.evaluate(&row).and_then(|value| value.into_array(1)) else {
            continue;
        };
        let value = Some(ScalarValue::try_from_array(&value, 0)?).filter(|value| !value.is_null());
        plan = narrowed(&plan, column, value.as_slice())?;
    }
    Ok(plan)
}

/// Returns the plan of `side`, with scans that may skip the rows that match none of `rows`. `rows`
/// must contain all rows of the other side.
fn with_keys_of(join: &HashJoinExec, side: usize, rows: &[RecordBatch]) -> Result<Plan> {
    let mut plan = Arc::clone(join.children()[side]);
    for (key, other) in key_pairs(join, side) {
        checkpoints::check()?;
        let Some(column) = column_of(key, &plan.schema()) else {
            continue;
        };
        let mut values = HashSet::new();
        for batch in rows {
            let keys = other.evaluate(batch)?.into_array(batch.num_rows())?;
            for row in 0..keys.len() {
                values.insert(ScalarValue::try_from_array(&keys, row)?);
            }
        }
        let (nulls, values): (Vec<_>, Vec<_>) = values.into_iter().partition(ScalarValue::is_null);
        if nulls.is_empty() || join.null_equality() == NullEquality::NullEqualsNothing {
            plan = narrowed(&plan, column, &values)?;
        }
    }
    Ok(plan)
}

/// Returns a plan that may omit the rows in which `column` has none of `values`.
fn narrowed(plan: &Plan, column: usize, values: &[ScalarValue]) -> Result<Plan> {
    if let Some(scan) = plan.downcast_ref::<TableScan>() {
        return Ok(Arc::new(scan.with_values(column, values)?));
    }
    let mut children: Vec<Plan> = plan.children().into_iter().cloned().collect();
    if let Some((child, below)) = source(plan, column) {
        children[child] = narrowed(&children[child], below, values)?;
    }
    replace_children_if_necessary(Arc::clone(plan), children)
}

/// Returns the input from which an operator copies a column, and the column's position there.
/// Returns `None` if a filter on this column cannot move below the operator, as with a limit.
fn source(plan: &Plan, column: usize) -> Option<(usize, usize)> {
    if plan.fetch().is_some() {
        return None;
    }
    if let Some(join) = plan.downcast_ref::<HashJoinExec>() {
        return source_in_join(join, column);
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
    } else {
        UNCHANGING.contains(&plan.name()).then_some(column)?
    };
    Some((0, below))
}

/// Does the same as [`source`] for a join. Omitting rows of the side that an outer join fills with
/// NULL would create new rows.
fn source_in_join(join: &HashJoinExec, column: usize) -> Option<(usize, usize)> {
    let projection = join.projection.as_ref();
    let column = projection.map_or(column, |columns| columns[column]);
    let width = |side: &Plan| side.schema().fields().len();
    let left = (column < width(join.left())).then_some((LEFT, column));
    let right = || Some((RIGHT, column.checked_sub(width(join.left()))?));
    match join.join_type() {
        JoinType::Inner => left.or_else(right),
        JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => left,
        JoinType::Right => right(),
        JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
            (column < width(join.right())).then_some((RIGHT, column))
        }
        JoinType::Full => None,
    }
}

/// Returns the position of the column whose value an expression has. A cast from one type of
/// integers to another keeps the value.
fn column_of(expr: &Key, input: &Schema) -> Option<usize> {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else {
        return expr.downcast_ref().map(Column::index);
    };
    let column = column_of(cast.expr(), input)?;
    let from = input.field(column).data_type();
    (from.is_signed_integer() && cast.cast_type().is_signed_integer()).then_some(column)
}

impl DisplayAs for JoinLookup {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinLookup: by=[{}]", self.keys.join(", "))
    }
}

impl ExecutionPlan for JoinLookup {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        "JoinLookup"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let (Some(input), true) = (children.pop(), children.is_empty()) else {
            return internal_err!("a lookup must have exactly one input");
        };
        let keys = self.keys.clone();
        Ok(Arc::new(JoinLookup { input, keys }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let input = Arc::clone(&self.input);
        let rows = stream::once(async move {
            let join = prepared(input, Arc::clone(&context)).await?;
            join.execute(partition, context)
        });
        let rows = RecordBatchStreamAdapter::new(self.schema(), rows.try_flatten());
        Ok(Box::pin(rows))
    }
}

/// Returns the rows of an operator that is already running.
struct Started {
    properties: Arc<PlanProperties>,
    rows: Mutex<Option<SendableRecordBatchStream>>,
}

impl fmt::Debug for Started {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl DisplayAs for Started {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for Started {
    operator_without_expressions!();

    fn name(&self) -> &str {
        "Started"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        match rows.take() {
            Some(rows) => Ok(rows),
            None => internal_err!("the input of a join can only be read once"),
        }
    }
}
