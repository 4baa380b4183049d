//! Runs a part of a query for one batch of a table after the other, until it has enough rows.
//!
//! [`super::first_rows`] puts a [`FirstRows`] into the logical plan, and [`Planner`] converts it to
//! the operator [`Rounds`].

use std::fmt;
use std::sync::{Arc, Mutex};

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::catalog::Session;
use datafusion::common::cast::as_float64_array;
use datafusion::common::{DFSchemaRef, Result, ScalarValue, internal_err};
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
use sql_functions::methods::Expression;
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
    /// For an order by a distance, the score of a row of the input, and the vector of the query.
    measures: Vec<Expr>,
}

impl FirstRows {
    pub(super) fn above(input: LogicalPlan, first: Arc<First>, scope: Scope) -> LogicalPlan {
        let input = Arc::new(input);
        let node = Arc::new(FirstRows {
            input,
            first,
            scope,
            measures: Vec::new(),
        });
        LogicalPlan::Extension(Extension { node })
    }

    /// Returns the node for an order by a distance. `score` is the first term of the order.
    pub(super) fn by_score(input: LogicalPlan, first: Arc<First>, score: Expr) -> LogicalPlan {
        let node = Arc::new(FirstRows {
            input: Arc::new(input),
            measures: std::iter::once(score).chain(first.vector.clone()).collect(),
            first,
            scope: Scope::All,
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
        self.measures.clone()
    }

    fn fmt_for_explain(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FirstRows: limit={}", self.first.limit)
    }

    fn with_exprs_and_inputs(
        &self,
        measures: Vec<Expr>,
        mut inputs: Vec<LogicalPlan>,
    ) -> Result<Self> {
        Ok(FirstRows {
            input: Arc::new(inputs.swap_remove(0)),
            first: Arc::clone(&self.first),
            scope: self.scope,
            measures,
        })
    }
}

/// The extension of DataFusion's planner for [`FirstRows`].
pub struct Planner;

impl ExtensionPlanner for Planner {
    // This is the signature that `#[async_trait]` writes, see ADR 0066.
    fn plan_extension<'a, 'b, 'c, 'd, 'e, 'f, 'g, 'h, 'future>(
        &'a self,
        planner: &'b dyn PhysicalPlanner,
        node: &'c dyn UserDefinedLogicalNode,
        _logical_inputs: &'d [&'e LogicalPlan],
        inputs: &'f [Plan],
        session: &'g dyn Session,
        context: &'h PhysicalPlanningContext,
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
        let compile =
            |expr: &Expr| planner.create_physical_expr(expr, node.schema(), session, context);
        planned(node, inputs, &compile)
    }
}

fn planned(
    node: &dyn UserDefinedLogicalNode,
    inputs: &[Plan],
    compile: &dyn Fn(&Expr) -> Result<Expression>,
) -> BoxFuture<'static, Result<Option<Plan>>> {
    let plan = match (node.as_any().downcast_ref::<FirstRows>(), inputs) {
        (Some(node), [input]) if node.scope == Scope::Sorted => Ok(Some(Arc::clone(input))),
        (Some(node), [input]) => {
            let measures: Result<Vec<Expression>> = node.measures.iter().map(compile).collect();
            measures.map(|all| Some(Rounds::above(input, &node.first, node.scope, &all)))
        }
        _ => Ok(None),
    };
    Box::pin(std::future::ready(plan))
}

/// The operator for a [`FirstRows`]. With [`Scope::EachRow`], the lookup of its join replaces it.
#[derive(Debug)]
pub struct Rounds {
    pub(super) input: Plan,
    pub(super) first: Arc<First>,
    pub(super) scope: Scope,
    /// See [`FirstRows`].
    measures: Vec<Expression>,
    properties: Arc<PlanProperties>,
}

impl Rounds {
    fn above(input: &Plan, first: &Arc<First>, scope: Scope, measures: &[Expression]) -> Plan {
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
            measures: measures.to_vec(),
            properties: Arc::new(properties),
        })
    }

    /// Computes the vector of the query. The sort reports an error, and only if it gets a row.
    fn vector(&self) -> Option<ScalarValue> {
        let vector = self.measures.get(1)?;
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), vec![], &options);
        let value = vector.evaluate(&row.ok()?).ok()?;
        ScalarValue::try_from_array(&value.into_array(1).ok()?, 0).ok()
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
            [input] => Ok(Rounds::above(
                input,
                &self.first,
                self.scope,
                &self.measures,
            )),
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
            progress: Arc::new(Mutex::new(Progress {
                vector: self.vector(),
                ..Progress::default()
            })),
            score: self.measures.first().cloned(),
            rows: None,
            context,
        };
        let rows = running.start(scan, running.batch())?;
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
    /// The first term of an order by a distance.
    score: Option<Expression>,
    /// The rows of the current round.
    rows: Option<SendableRecordBatchStream>,
    /// False if each round takes so long that the second one should have all other rows.
    is_repeated: bool,
    context: Arc<TaskContext>,
}

impl Running {
    fn batch(&self) -> Source {
        Source::Batch(Arc::clone(&self.first), Arc::clone(&self.progress))
    }

    fn start(&self, scan: &TableScan, source: Source) -> Result<SendableRecordBatchStream> {
        let round = scan.replace(&self.input, scan.with_source(source))?;
        reset_plan_states(round)?.execute(0, Arc::clone(&self.context))
    }

    /// Returns the rows of the table for the next round, or `None` if no more are needed.
    fn next_source(&self) -> Option<Source> {
        let mut progress = lock(&self.progress);
        // If no operator has asked for the batch, the result does not depend on the table.
        let is_taken = std::mem::take(&mut progress.is_taken);
        let has_enough = progress.found >= self.first.limit;
        let (has_ended, is_too_long) = match (&progress.nearest, &progress.cursor) {
            (Some(nearest), _) => (nearest.has_ended, nearest.is_too_long()),
            (_, Some((cursor, _))) => (has_enough || cursor.has_ended(), cursor.is_too_long()),
            (None, None) => return None,
        };
        if !is_taken || has_ended {
            return None;
        }
        if (self.is_repeated || has_enough) && !is_too_long {
            return Some(self.batch());
        }
        let seen = match progress.nearest.take() {
            Some(nearest) => nearest.seen,
            None => progress.cursor.take()?.0.into_seen(),
        };
        Some(Source::Rest(Arc::new(seen)))
    }

    /// Records rows that the query has found.
    fn record(&self, batch: &RecordBatch) -> Result<()> {
        let mut progress = lock(&self.progress);
        progress.found += batch.num_rows();
        if let (Some(nearest), Some(score)) = (&mut progress.nearest, &self.score) {
            let scores = score.evaluate(batch)?.into_array(batch.num_rows())?;
            for score in as_float64_array(&scores)? {
                nearest.found(score);
            }
        }
        Ok(())
    }

    async fn next_batch(mut self) -> Result<Option<(RecordBatch, Running)>> {
        while let Some(rows) = &mut self.rows {
            if let Some(batch) = rows.try_next().await? {
                self.record(&batch)?;
                return Ok(Some((batch, self)));
            }
            self.rows = None;
            self.is_repeated &= !sides::has_reread_much(&self.input)?;
            if let Some(source) = self.next_source()
                && let Some(scan) = TableScan::find(&self.input, &self.first)
            {
                self.rows = Some(self.start(scan, source)?);
            }
        }
        Ok(None)
    }
}
