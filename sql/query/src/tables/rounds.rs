//! Runs a part of a query for one portion of a table after the other, until it has enough rows.
//!
//! [`super::first_rows`] puts a [`FirstRows`] into the logical plan, and [`Planner`] converts it to
//! the operator [`Rounds`].

use std::fmt;
use std::sync::{Arc, Mutex};

use datafusion::arrow::array::RecordBatch;
use datafusion::catalog::Session;
use datafusion::common::{DFSchemaRef, Result, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Expr, Extension, LogicalPlan, UserDefinedLogicalNode, UserDefinedLogicalNodeCore,
};
use datafusion::physical_expr::EquivalenceProperties;
use datafusion::physical_plan::execution_plan::reset_plan_states;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, ExecutionPlanProperties,
    InputDistributionRequirements, Partitioning, PlanProperties,
};
use datafusion::physical_planner::{ExtensionPlanner, PhysicalPlanner};
use futures::future::BoxFuture;
use futures::{TryStreamExt, stream};
use sql_functions::operator_without_expressions;

use super::join_lookups::sides;
use super::scan::{First, Plan, Progress, Source, TableScan, lock};

/// The part of a query that needs the first rows of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Hash)]
pub enum Scope {
    /// The operator above, for which the scan already returns them sorted. The node only keeps the
    /// order in the plan, because DataFusion runs subqueries with equal plans once.
    Sorted,
    /// The operator above.
    All,
    /// Each row of the other side of the join below.
    EachRow,
}

/// A node that may leave out the rows of its input that are not among the first ones.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct FirstRows {
    input: Arc<LogicalPlan>,
    /// The scan has the same instance.
    first: Arc<First>,
    scope: Scope,
}

impl FirstRows {
    pub(super) fn above(input: LogicalPlan, first: Arc<First>, scope: Scope) -> LogicalPlan {
        let input = Arc::new(input);
        let node = Arc::new(FirstRows {
            input,
            first,
            scope,
        });
        LogicalPlan::Extension(Extension { node })
    }
}

impl UserDefinedLogicalNodeCore for FirstRows {
    fn name(&self) -> &str {
        "FirstRows"
    }

    fn inputs(&self) -> Vec<&LogicalPlan> {
        vec![&self.input]
    }

    fn schema(&self) -> &DFSchemaRef {
        self.input.schema()
    }

    fn expressions(&self) -> Vec<Expr> {
        Vec::new()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstRows: limit={}", self.first.limit)
    }

    fn with_exprs_and_inputs(&self, _: Vec<Expr>, mut inputs: Vec<LogicalPlan>) -> Result<Self> {
        Ok(FirstRows {
            input: Arc::new(inputs.swap_remove(0)),
            first: Arc::clone(&self.first),
            scope: self.scope,
        })
    }
}

/// The extension of DataFusion's planner for [`FirstRows`].
pub struct Planner;

impl ExtensionPlanner for Planner {
    // This is the signature that `#[async_trait]` writes, see ADR 0066.
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        _planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _logical_inputs: &'d [&'e LogicalPlan],
        inputs: &'f [Plan],
        _session: &'g dyn Session,
        _context: &'h PhysicalPlanningContext,
    ) -> BoxFuture<'future, Result<Option<Plan>>>
    where
        'a: 'future,
        'b: 'future,
        'c: 'future,
        'd: 'future,
        'e: 'future,
        'f: 'future,
        'g: 'future,
        'h: 'future,
        Self: 'future,
    {
        planned(node, inputs)
    }
}

fn planned(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Plan],
) -> BoxFuture<'static, Result<Option<Plan>>> {
    let plan = match (node.as_any().downcast_ref::<FirstRows>(), inputs) {
        (Some(node), [input]) if node.scope == Scope::Sorted => Some(Arc::clone(input)),
        (Some(node), [input]) => Some(Rounds::above(input, &node.first, node.scope)),
        _ => None,
    };
    Box::pin(std::future::ready(Ok(plan)))
}

/// The operator for a [`FirstRows`]. With [`Scope::EachRow`], the lookup of its join replaces it.
#[derive(Debug)]
pub struct Rounds {
    pub(super) input: Plan,
    pub(super) first: Arc<First>,
    pub(super) scope: Scope,
    properties: Arc<PlanProperties>,
}

impl Rounds {
    fn above(input: &Plan, first: &Arc<First>, scope: Scope) -> Plan {
        // Each round has its own order.
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema()),
            Partitioning::UnknownPartitioning(1),
            input.pipeline_behavior(),
            input.boundedness(),
        );
        Arc::new(Rounds {
            input: Arc::clone(input),
            first: Arc::clone(first),
            scope,
            properties: Arc::new(properties),
        })
    }
}

impl DisplayAs for Rounds {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstRows: limit={}", self.first.limit)
    }
}

impl ExecutionPlan for Rounds {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        "FirstRows"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        match &children[..] {
            [input] => Ok(Rounds::above(input, &self.first, self.scope)),
            _ => internal_err!("the first rows must have exactly one input"),
        }
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let scan = TableScan::find(&self.input, &self.first);
        let Some(scan) = scan.filter(|_| self.scope == Scope::All) else {
            return self.input.execute(partition, context);
        };
        let running = Running {
            is_repeated: !sides::has_costly_partner(&self.input, &self.first)?,
            input: Arc::clone(&self.input),
            first: Arc::clone(&self.first),
            progress: Arc::default(),
            rows: None,
            is_last: false,
            context,
        };
        let rows = running.start(scan, running.portion())?;
        let running = Running {
            rows: Some(rows),
            ..running
        };
        let batches = stream::try_unfold(running, Running::next_batch);
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            self.schema(),
            batches,
        )))
    }
}

struct Running {
    input: Plan,
    first: Arc<First>,
    progress: Arc<Mutex<Progress>>,
    /// The rows of the current round.
    rows: Option<SendableRecordBatchStream>,
    /// False if each round takes so long that the second one should have all other rows.
    is_repeated: bool,
    is_last: bool,
    context: Arc<TaskContext>,
}

impl Running {
    fn portion(&self) -> Source {
        Source::Portion(Arc::clone(&self.first), Arc::clone(&self.progress))
    }

    fn start(&self, scan: &TableScan, source: Source) -> Result<SendableRecordBatchStream> {
        let round = scan.replace(&self.input, scan.with_source(source))?;
        reset_plan_states(round)?.execute(0, Arc::clone(&self.context))
    }

    /// Returns the rows of the table for the next round, or `None` if no more are needed.
    fn next_source(&mut self) -> Option<Source> {
        let mut progress = lock(&self.progress);
        // If no operator has asked for the portion, the result does not depend on the table.
        let is_taken = std::mem::take(&mut progress.is_taken);
        if self.is_last || !is_taken || progress.found >= self.first.limit {
            return None;
        }
        let (feed, _) = progress
            .feed
            .as_ref()
            .filter(|(feed, _)| !feed.has_ended())?;
        if self.is_repeated && !feed.is_too_long() {
            return Some(self.portion());
        }
        let (feed, _) = progress.feed.take()?;
        self.is_last = true;
        Some(Source::Rest(Arc::new(feed.into_seen())))
    }

    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Running)>> {
        while let Some(rows) = &mut self.rows {
            if let Some(batch) = rows.try_next().await? {
                lock(&self.progress).found += batch.num_rows();
                return Ok(Some((batch, self)));
            }
            self.rows = None;
            if let Some(source) = self.next_source()
                && let Some(scan) = TableScan::find(&self.input, &self.first)
            {
                self.rows = Some(self.start(scan, source)?);
            }
        }
        Ok(None)
    }
}
