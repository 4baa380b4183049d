//! Lets the recursive term of a query read the rows of the previous round several times.
//!
//! These rows are called the *work table*. DataFusion's work table can be read only once per round,
//! but `rewrite::correlated` reads the outer rows of a subquery twice. So [`WorkTable`] takes its
//! rows at the start of each round, and keeps them for all scans.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, not_impl_err};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::execution::memory_pool::MemoryConsumer;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::coop::cooperative;
use datafusion::physical_plan::memory::MemoryStream;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::work_table::WorkTableExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, common,
};
use futures::{StreamExt, TryStreamExt, stream};
use sql_functions::operator_without_expressions;

/// The rows of the previous round. `None` outside of the recursive term.
type Rows = Option<Arc<Mutex<Vec<RecordBatch>>>>;

/// The table that the planner finds under the name of a recursive query in its recursive term.
#[derive(Clone, Debug)]
pub struct PreviousRound {
    /// The name of the recursive query.
    pub name: String,
    /// Its columns.
    pub schema: SchemaRef,
}

impl PreviousRound {
    async fn plan_scan(
        &self,
        _state: &dyn Session,
        projection: Option<&[usize]>,
        _filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let projection = projection.map(<[usize]>::to_vec);
        let like = WorkTableExec::new(self.name.clone(), self.schema(), projection.clone())?;
        Ok(Arc::new(Scan {
            table: self.clone(),
            projection,
            properties: Arc::clone(like.properties()),
            rows: None,
        }))
    }
}

impl TableProvider for PreviousRound {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    sql_functions::scan_of!(PreviousRound);
}

/// The work table of one recursive query.
#[derive(Clone, Debug)]
pub struct WorkTable {
    /// DataFusion's scan of its own work table.
    source: Arc<dyn ExecutionPlan>,
    rows: Arc<Mutex<Vec<RecordBatch>>>,
}

impl WorkTable {
    /// Creates the work table of the recursive query with this name and these columns. Returns it
    /// with a recursive term whose scans read it.
    ///
    /// # Errors
    /// DataFusion's errors for an invalid plan.
    pub fn attach(
        name: &str,
        schema: SchemaRef,
        term: Arc<dyn ExecutionPlan>,
    ) -> Result<(WorkTable, Arc<dyn ExecutionPlan>)> {
        let table = WorkTable {
            source: Arc::new(WorkTableExec::new(name.to_owned(), schema, None)?),
            rows: Arc::default(),
        };
        let term = term.transform_up(|plan| match plan.downcast_ref::<Scan>() {
            Some(scan) if scan.table.name == name && scan.rows.is_none() => {
                let rows = Some(Arc::clone(&table.rows));
                let scan = Scan {
                    rows,
                    ..scan.clone()
                };
                Ok(Transformed::yes(Arc::new(scan) as Arc<dyn ExecutionPlan>))
            }
            _ => Ok(Transformed::no(plan)),
        })?;
        Ok((table, term.data))
    }

    /// Connects the table with DataFusion's; see [`ExecutionPlan::with_new_state`].
    pub fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<WorkTable> {
        Some(WorkTable {
            source: self.source.with_new_state(state)?,
            rows: Arc::clone(&self.rows),
        })
    }

    /// Runs one round of the recursive term. The rows of the previous round count as memory of the
    /// query until this round ends.
    ///
    /// # Errors
    /// Those of the term.
    pub fn run(
        &self,
        term: Arc<dyn ExecutionPlan>,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let previous = self.source.execute(0, Arc::clone(&context))?;
        let (rows, schema) = (Arc::clone(&self.rows), term.schema());
        let round = async move {
            let batches = common::collect(previous).await?;
            let held = MemoryConsumer::new("WorkTable").register(context.memory_pool());
            held.try_grow(batches.iter().map(RecordBatch::get_array_memory_size).sum())?;
            *rows.lock().unwrap_or_else(PoisonError::into_inner) = batches;
            let results = term.execute(partition, context)?;
            Result::<_>::Ok(results.inspect(move |_| {
                let _held = &held;
            }))
        };
        let results = stream::once(round).try_flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, results)))
    }
}

/// An operator that returns the rows of the previous round.
#[derive(Clone, Debug)]
struct Scan {
    table: PreviousRound,
    projection: Option<Vec<usize>>,
    properties: Arc<PlanProperties>,
    rows: Rows,
}

impl DisplayAs for Scan {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PreviousRound: name={}", self.table.name)
    }
}

impl ExecutionPlan for Scan {
    operator_without_expressions!();

    fn name(&self) -> &str {
        "PreviousRound"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(
        &self,
        _partition: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        // DataFusion runs a subquery without outer columns once, before the rest of the query.
        let Some(rows) = &self.rows else {
            return not_impl_err!(
                "the rows of the recursive query \"{}\" in a subquery that returns one value; use \
                 a join",
                self.table.name
            );
        };
        let rows = rows.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let rows = MemoryStream::try_new(rows, self.schema(), self.projection.clone())?;
        Ok(Box::pin(cooperative(rows)))
    }
}
