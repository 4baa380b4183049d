//! Stops a query soon after it is cancelled, also while it is being planned.
//!
//! An operator of DataFusion runs until it can return rows, and a join or an aggregation may have
//! none for hours. A [`Checkpoint`] therefore stands between any two operators, and checks for
//! cancellation whenever one reads or returns rows. Checkpoints have more tasks:
//! - A join compares each row that it reads with all rows of its other side. It receives only few
//!   rows at once, so that it soon asks for more.
//! - Operators copy constants, and the rows of joins, for each row that they return. They receive
//!   and return so few rows at once that the copies stay small.
//! - A window function keeps the rows that it reads, but does not account for their memory. The
//!   checkpoint accounts for it.
//! - [`UNNEST`] copies each row for every element of its lists. The checkpoint limits the size of
//!   the copies.
//! - A function such as `array_agg` returns values in the order in which they arrive. Groups that
//!   are written to disk lose this order, so the checkpoint keeps such groups in memory.

use std::collections::HashMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, DataFusionError, Result, internal_err};
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion::execution::{RecordBatchStream, SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::{LogicalPlan, WindowFrame, WindowFrameBound};
use datafusion::optimizer::OptimizerConfig;
use datafusion::optimizer::optimizer::{ApplyOrder, OptimizerRule};
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use datafusion::prelude::SessionConfig;
use futures::{Stream, StreamExt};
use sql_catalog::work;
use sql_functions::operator_without_expressions;

use super::portions::{Portions, Widest, check_copies, check_copy};
use super::{constants, results};
use crate::corrections::rewrite::logical_rules::Rule;

/// Maximum number of rows that a join receives at once.
const JOIN_ROWS_MAX: usize = 1_024;

/// The name of the operator that returns a row for each element of a list.
const UNNEST: &str = "UnnestExec";

/// Functions whose result depends on the order of the rows, unless the call has an ORDER BY, as in
/// `array_agg(a ORDER BY b)`.
const ORDERED: [&str; 5] = [
    "array_agg",
    "first_value",
    "last_value",
    "nth_value",
    "string_agg",
];

/// Maximum number of rows that a join receives and returns at once if it has columns of variable
/// length. It copies their values for each row that it returns, and a value may have a megabyte. A
/// filter over such columns also collects at most this many rows before it returns them.
const TEXT_ROWS_MAX: usize = 256;

/// Makes each of the optimizer's rules check for cancellation.
pub fn optimizer_rules(rules: Vec<Rule>) -> Vec<Rule> {
    rules
        .into_iter()
        .map(|rule| -> Rule { Arc::new(CheckedRule(rule)) })
        .collect()
}

#[derive(Debug)]
struct CheckedRule(Rule);

impl OptimizerRule for CheckedRule {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        check()?;
        self.0.rewrite(plan, config)
    }
}

/// Stops the planner when the statement is cancelled. It checks this at each operator and function,
/// and leaves the planning to the other extensions.
#[derive(Debug)]
pub struct PlannerCheckpoint;

impl ExprPlanner for PlannerCheckpoint {
    fn plan_binary_op(
        &self,
        expr: RawBinaryExpr,
        _schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        check()?;
        Ok(PlannerResult::Original(expr))
    }

    fn plan_scalar(
        &self,
        expr: RawScalarExpr,
        _schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        check()?;
        Ok(PlannerResult::Original(expr))
    }
}

/// Returns an error if the statement was cancelled or holds too much memory.
pub fn check() -> Result<()> {
    work::step(0).map_err(|error| DataFusionError::External(Box::new(error)))
}

/// Inserts a checkpoint above each operator of the plan.
pub fn insert(plan: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    above(plan, &Operator::client(), 0)
}

/// Inserts a checkpoint between `reader` and `plan`, and between all operators below. `plan` is the
/// input of `reader` at position `side`.
fn above(
    plan: Arc<dyn ExecutionPlan>,
    reader: &Operator,
    side: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    let own = Operator::of(&*plan)?;
    let plan: Arc<dyn ExecutionPlan> = match plan.downcast_ref::<FilterExec>() {
        Some(filter) if own.has_texts => {
            let rows = filter.batch_size().min(TEXT_ROWS_MAX);
            Arc::new(filter.with_batch_size(rows)?)
        }
        _ => plan,
    };
    let children = plan.children().into_iter().enumerate();
    let children = children.map(|(side, child)| above(Arc::clone(child), &own, side));
    let children: Result<Vec<_>> = children.collect();
    Ok(Arc::new(Checkpoint {
        input: replace_children_if_necessary(plan, children?)?,
        own,
        reader: reader.clone(),
        side,
        rows: Arc::default(),
    }))
}

/// Returns the operator below a checkpoint, and the number of rows that it has returned. Returns
/// any other operator itself.
pub fn counted(plan: &Arc<dyn ExecutionPlan>) -> (&Arc<dyn ExecutionPlan>, Option<usize>) {
    match plan.downcast_ref::<Checkpoint>() {
        Some(checkpoint) => {
            let rows = checkpoint.rows.load(Ordering::Relaxed);
            (&checkpoint.input, Some(rows))
        }
        None => (plan, None),
    }
}

/// Returns a checkpoint's operator with all its limits, for reading its rows in advance. They are
/// not counted or divided for the operator above. Returns any other operator itself.
pub fn unobserved(plan: &Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    match plan.downcast_ref::<Checkpoint>() {
        Some(checkpoint) => Arc::new(Checkpoint {
            reader: Operator::client(),
            rows: Arc::default(),
            ..checkpoint.clone()
        }),
        None => Arc::clone(plan),
    }
}

/// Returns `operator` in place of the one in `plan`, below the checkpoint if there is one.
pub fn with_operator(
    plan: &Arc<dyn ExecutionPlan>,
    operator: Arc<dyn ExecutionPlan>,
) -> Result<Arc<dyn ExecutionPlan>> {
    match plan.is::<Checkpoint>() {
        true => replace_children_if_necessary(Arc::clone(plan), vec![operator]),
        false => Ok(operator),
    }
}

/// The properties of an operator that its checkpoints need.
#[derive(Clone, Debug)]
struct Operator {
    kind: Kind,
    /// True if the operator receives values of variable length.
    has_texts: bool,
    /// Size of the constants that the operator may copy for each row, in bytes.
    constant_bytes: usize,
    /// Sizes of the widest rows that a join has received. They are 0 for other operators.
    widest: Widest,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Returns a row for each pair of rows that it receives.
    Join,
    /// A window function that may need all rows at once.
    Window,
    /// Returns a copy of each row for every element of its lists.
    Unnest,
    Sort,
    Other,
}

impl Operator {
    /// Returns the properties of the client, which reads the result of the query.
    fn client() -> Operator {
        Operator {
            kind: Kind::Other,
            has_texts: false,
            constant_bytes: 0,
            widest: Widest::default(),
        }
    }

    fn of(plan: &dyn ExecutionPlan) -> Result<Operator> {
        let children = plan.children();
        Ok(Operator {
            kind: Kind::of(plan),
            has_texts: children.iter().any(|child| has_texts(&child.schema())),
            constant_bytes: constants::copied_by(plan)?,
            widest: Widest::default(),
        })
    }

    /// Returns true if the operator copies values of variable length from row to row.
    fn copies_texts(&self) -> bool {
        match self.kind {
            Kind::Join => self.has_texts,
            Kind::Unnest => true,
            Kind::Window | Kind::Sort | Kind::Other => false,
        }
    }

    /// Returns the maximum number of rows that the operator should return at once.
    fn returned_max(&self) -> usize {
        let rows = match self.copies_texts() {
            true => TEXT_ROWS_MAX,
            false => usize::MAX,
        };
        rows.min(constants::rows_max(self.constant_bytes))
    }

    /// Returns the portions in which the operator receives rows.
    fn portions(&self) -> Portions {
        let rows = self.returned_max();
        match self.kind {
            Kind::Join | Kind::Unnest => Portions::timed(rows.min(JOIN_ROWS_MAX)),
            Kind::Window | Kind::Sort | Kind::Other => Portions::new(rows),
        }
    }

    /// Returns the context in which the operator and its inputs run. It limits the number of rows
    /// that they return at once.
    fn context(&self, context: Arc<TaskContext>) -> Arc<TaskContext> {
        let config = context.session_config();
        let rows = self.returned_max().min(config.batch_size());
        let sorts_copies = self.kind == Kind::Sort && self.constant_bytes > 0;
        if rows == config.batch_size() && !sorts_copies {
            return context;
        }
        let mut config = config.clone().with_batch_size(rows);
        if sorts_copies {
            // Sort one batch at a time. Otherwise the sort calculates its keys for many batches at
            // once, and copies the constants for each row.
            config = config.with_sort_in_place_threshold_bytes(0);
        }
        task_context(config, context.runtime_env())
    }
}

impl Kind {
    fn of(plan: &dyn ExecutionPlan) -> Kind {
        if plan.name().ends_with("JoinExec") {
            return Kind::Join;
        }
        if plan.name() == UNNEST {
            return Kind::Unnest;
        }
        if plan.is::<SortExec>() {
            return Kind::Sort;
        }
        let streams = |window: &BoundedWindowAggExec| {
            let mut functions = window.window_expr().iter();
            functions.all(|function| !has_offset(function.get_window_frame()))
        };
        match plan.downcast_ref::<BoundedWindowAggExec>() {
            Some(window) if streams(window) => Kind::Other,
            Some(_) => Kind::Window,
            None if plan.downcast_ref::<WindowAggExec>().is_some() => Kind::Window,
            None => Kind::Other,
        }
    }
}

/// Returns true if the frame begins or ends a number of rows or values before or after the current
/// row, as in `3 PRECEDING`.
fn has_offset(frame: &WindowFrame) -> bool {
    [&frame.start_bound, &frame.end_bound]
        .into_iter()
        .any(|bound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow)
}

/// Returns true if there is a column with values of variable length.
fn has_texts(schema: &SchemaRef) -> bool {
    let mut fields = schema.fields().iter();
    fields.any(|field| results::has_variable_length(field.data_type()))
}

/// An operator that returns the rows of its input, or an error once the query is cancelled.
#[derive(Clone, Debug)]
struct Checkpoint {
    input: Arc<dyn ExecutionPlan>,
    /// The operator below, which is the input.
    own: Operator,
    /// The operator above, which reads the rows.
    reader: Operator,
    /// Position of the checkpoint among the inputs of the reader.
    side: usize,
    /// Number of rows that the operator below has returned, for EXPLAIN ANALYZE.
    rows: Arc<AtomicUsize>,
}

impl DisplayAs for Checkpoint {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Checkpoint")
    }
}

impl ExecutionPlan for Checkpoint {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        "Checkpoint"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (Some(input), true) = (children.pop(), children.is_empty()) else {
            return internal_err!("a checkpoint must have exactly one input");
        };
        Ok(Arc::new(Checkpoint {
            input,
            ..Checkpoint::clone(&self)
        }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let memory = MemoryConsumer::new("window function");
        let memory = memory.register(context.memory_pool());
        let context = self.own.context(context);
        let context = match keeps_arrival_order(&*self.input) {
            true => without_disk(&context)?,
            false => context,
        };
        Ok(Box::pin(CheckpointStream {
            input: self.input.execute(partition, context)?,
            portions: self.reader.portions(),
            memory: (self.reader.kind == Kind::Window).then_some(memory),
            own: self.own.clone(),
            reader: self.reader.clone(),
            side: self.side,
            rows: Arc::clone(&self.rows),
        }))
    }
}

/// Returns the context for running a plan.
pub fn task_context(config: SessionConfig, runtime: Arc<RuntimeEnv>) -> Arc<TaskContext> {
    Arc::new(TaskContext::new(
        None,
        String::new(),
        config,
        // These maps are only needed to decode plans that arrive over a network.
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        HashMap::new(),
        runtime,
    ))
}

/// Returns true for an operator that groups rows, if its result depends on their order.
fn keeps_arrival_order(plan: &dyn ExecutionPlan) -> bool {
    plan.downcast_ref::<AggregateExec>().is_some_and(|plan| {
        let mut functions = plan.aggr_expr().iter();
        functions.any(|function| {
            function.order_bys().is_empty() && ORDERED.contains(&function.fun().name())
        })
    })
}

fn without_disk(context: &TaskContext) -> Result<Arc<TaskContext>> {
    let disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
    let runtime = RuntimeEnv {
        disk_manager: Arc::new(disk.build()?),
        ..RuntimeEnv::clone(&context.runtime_env())
    };
    let config = context.session_config().clone();
    Ok(task_context(config, Arc::new(runtime)))
}

/// The stream of a [`Checkpoint`].
struct CheckpointStream {
    input: SendableRecordBatchStream,
    portions: Portions,
    /// Memory of the rows that the reader keeps. Set if the reader is a window function.
    memory: Option<MemoryReservation>,
    own: Operator,
    reader: Operator,
    side: usize,
    rows: Arc<AtomicUsize>,
}

impl CheckpointStream {
    /// Checks the memory that the reader needs for a portion, and returns the portion.
    fn hand_out(&self, portion: RecordBatch) -> Result<RecordBatch> {
        check_copy(&portion)?;
        if self.reader.kind == Kind::Join && self.reader.has_texts {
            let rows = self.reader.returned_max();
            self.reader.widest.add(self.side, &portion, rows);
            self.reader.widest.check(rows)?;
        }
        Ok(portion)
    }
}

impl Stream for CheckpointStream {
    type Item = Result<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        check()?;
        if let Some(portion) = self.portions.next() {
            return Poll::Ready(Some(self.hand_out(portion)));
        }
        self.own.widest.check(self.own.returned_max())?;
        let Some(batch) = ready!(self.input.poll_next_unpin(cx)).transpose()? else {
            return Poll::Ready(None);
        };
        self.rows.fetch_add(batch.num_rows(), Ordering::Relaxed);
        if let Some(memory) = &self.memory {
            // The window function calculates its arguments for all rows at once, and copies
            // constants for each of them.
            let constants = batch.num_rows().saturating_mul(self.reader.constant_bytes);
            memory.try_grow(batch.get_array_memory_size().saturating_add(constants))?;
        }
        if self.reader.kind == Kind::Unnest {
            check_copies(&batch)?;
        }
        let portion = self.portions.split(batch);
        Poll::Ready(Some(self.hand_out(portion)))
    }
}

impl RecordBatchStream for CheckpointStream {
    fn schema(&self) -> SchemaRef {
        self.input.schema()
    }
}
