//! Lets joins find rows by the primary key or an index, instead of reading a whole table.
//!
//! Tables have no statistics, so [`JoinLookup`] decides while the query runs. It first reads one of
//! the [`sides`] of a join. Unless that side is too large, the scans of the other side read only
//! the rows that satisfy the [`conditions`] for one of its rows, or [`probe`] for the first of
//! them. The join itself does not change, and still evaluates its conditions.
//!
//! The same is done for a filter such as `id = (SELECT …)`, once the subquery has its value.

mod conditions;
mod joins;
mod probe;
pub(super) mod sides;

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::Schema;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::Distribution;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{StreamExt, TryStreamExt, stream};
use sql_functions::operator_without_expressions;
use sql_functions::rule_named;

use self::conditions::Conditions;
use self::joins::{Join, LEFT, RIGHT, UNCHANGING};
use self::probe::Probe;
use super::rounds::{Rounds, Scope};
use super::scan::{First, Plan};
use crate::guards::checkpoints;
use crate::limits::LOOKUP_ROWS_MAX;

/// Maximum memory of the rows that are read in advance, in bytes. The last batch may exceed it.
const AHEAD_MAX_BYTES: usize = 16 << 20;

/// Requires one partition of each side of a join; see [`has_partitions`]. It must come before
/// DataFusion's rule that meets such requirements.
#[derive(Debug)]
pub struct MergeJoinedPartitions;

impl PhysicalOptimizerRule for MergeJoinedPartitions {
    rule_named!("MergeJoinedPartitions");

    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| {
            let Some(join) = Join::of(&plan).filter(|_| has_partitions(&plan)) else {
                return Ok(Transformed::no(plan));
            };
            let merged = |side: &Plan| -> Plan {
                let one = Distribution::SinglePartition;
                Arc::new(OutputRequirementExec::new(
                    Arc::clone(side),
                    None,
                    one,
                    None,
                ))
            };
            // DataFusion itself merges the left side.
            let sides = vec![Arc::clone(join.sides[LEFT]), merged(join.sides[RIGHT])];
            replace_children_if_necessary(plan, sides).map(Transformed::yes)
        })
        .data()
    }
}

/// Puts a [`JoinLookup`] above each join and filter that may benefit from it. It must be the last
/// rule.
#[derive(Debug)]
pub struct LookUpJoins;

impl PhysicalOptimizerRule for LookUpJoins {
    rule_named!("LookUpJoins");

    fn optimize(&self, plan: Plan, _config: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|plan| {
            if let Some(rounds) = plan.downcast_ref::<Rounds>()
                && rounds.scope == Scope::EachRow
            {
                return with_first(&rounds.input, &rounds.first).map(Transformed::yes);
            }
            if has_partitions(&plan) {
                return Ok(Transformed::no(plan));
            }
            let keys = if let Some(join) = Join::of(&plan) {
                let each = [LEFT, RIGHT].map(|side| Conditions::of_join(&join, side).names());
                each.concat()
            } else if let Some(filter) = plan.downcast_ref::<FilterExec>() {
                Conditions::of_filter(filter).names()
            } else {
                return Ok(Transformed::no(plan));
            };
            checkpoints::check()?;
            Ok(match keys.is_empty() {
                true => Transformed::no(plan),
                false => Transformed::yes(Arc::new(JoinLookup {
                    input: plan,
                    keys,
                    first: None,
                })),
            })
        })
        .data()
    }
}

/// Tells the lookup of the topmost join that each outer row needs only its first partners.
fn with_first(plan: &Plan, first: &Arc<First>) -> Result<Plan> {
    if let Some(lookup) = plan.downcast_ref::<JoinLookup>() {
        return Ok(Arc::new(JoinLookup {
            first: Join::of(&lookup.input).map(|_| Arc::clone(first)),
            ..lookup.clone()
        }));
    }
    match &plan.children()[..] {
        [input] if plan.is::<ProjectionExec>() || UNCHANGING.contains(&plan.name()) => {
            replace_children_if_necessary(Arc::clone(plan), vec![with_first(input, first)?])
        }
        _ => Ok(Arc::clone(plan)),
    }
}

/// Returns true if an input of the operator has several partitions, as a UNION ALL has. A lookup
/// would create the operator again for each partition, but they must share one instance.
fn has_partitions(plan: &Plan) -> bool {
    let mut inputs = plan.children().into_iter();
    inputs.any(|input| input.properties().output_partitioning().partition_count() > 1)
}

/// Runs the join or filter below it, with narrower scans if possible.
#[derive(Clone, Debug)]
struct JoinLookup {
    /// The join or filter, or the checkpoint above it.
    input: Plan,
    /// The columns by which rows can be looked up, for EXPLAIN.
    keys: Vec<String>,
    /// Set if each outer row needs only its first partners.
    first: Option<Arc<First>>,
}

/// Reads one side of a join in advance. Returns a join that uses these rows, and whose other side
/// is narrowed to their partners if they are not too many.
async fn prepared(
    plan: Plan,
    first: Option<Arc<First>>,
    context: Arc<TaskContext>,
) -> Result<Plan> {
    let (operator, _) = checkpoints::counted(&plan);
    if let Some(filter) = operator.downcast_ref::<FilterExec>() {
        // DataFusion runs the subqueries before it starts the operators that use them.
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options)?;
        let input = Conditions::of_filter(filter).with_rows(&row).narrowed()?;
        let filter = replace_children_if_necessary(Arc::clone(operator), vec![input])?;
        return checkpoints::with_operator(&plan, filter);
    }
    let Some(join) = Join::of(operator) else {
        return internal_err!("the input of a lookup must be a join or a filter");
    };
    // Choose the side only now, because a lookup higher in the plan may have narrowed a scan.
    let Some(outer) = sides::first_side(&join, first.as_ref())? else {
        return Ok(Arc::clone(&plan));
    };
    let (inner, mut sides) = (1 - outer, join.sides.map(Arc::clone));
    let mut rest = checkpoints::unobserved(&sides[outer])
        .execute(0, Arc::clone(&context))?
        .fuse();
    let (mut ahead, mut rows, mut bytes) = (Vec::new(), 0, 0);
    while rows <= LOOKUP_ROWS_MAX && bytes <= AHEAD_MAX_BYTES {
        let Some(batch) = rest.try_next().await? else {
            if sides::is_worth_lookups(&sides[outer], rows, &sides[inner])? {
                let all = concat_batches(&sides[outer].schema(), &ahead)?;
                sides[inner] = partners(&join, inner, &all, first.as_ref(), &context).await?;
            }
            break;
        };
        rows += batch.num_rows();
        bytes += batch.get_array_memory_size();
        ahead.push(batch);
    }
    let all = stream::iter(ahead.into_iter().map(Ok)).chain(rest);
    let all = RecordBatchStreamAdapter::new(sides[outer].schema(), all);
    let started = Started {
        properties: Arc::clone(sides[outer].properties()),
        rows: Mutex::new(Some(Box::pin(all))),
    };
    sides[outer] = checkpoints::with_operator(&sides[outer], Arc::new(started))?;
    let join = replace_children_if_necessary(Arc::clone(operator), sides.into())?;
    checkpoints::with_operator(&plan, join)
}

/// Returns the side `inner` of a join, which may omit the rows that no outer row needs.
async fn partners(
    join: &Join<'_>,
    inner: usize,
    outer: &RecordBatch,
    first: Option<&Arc<First>>,
    context: &Arc<TaskContext>,
) -> Result<Plan> {
    if let Some(first) = first {
        let probe = Probe {
            join,
            inner,
            outer,
            first,
        };
        if let Some(side) = probe.inner_side(context).await? {
            return Ok(side);
        }
    }
    Conditions::of_join(join, inner).with_rows(outer).narrowed()
}

impl DisplayAs for JoinLookup {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinLookup: by=[{}]", self.keys.join(", "))?;
        match &self.first {
            Some(first) => write!(f, ", first={}", first.limit),
            None => Ok(()),
        }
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
        Ok(Arc::new(JoinLookup {
            input,
            ..JoinLookup::clone(&self)
        }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (input, first) = (Arc::clone(&self.input), self.first.clone());
        let rows = stream::once(async move {
            let join = prepared(input, first, Arc::clone(&context)).await?;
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
