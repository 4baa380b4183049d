//! Calls volatile functions, such as `nextval` and `random`, for the same rows as PostgreSQL.
//!
//! - PostgreSQL evaluates them after the ORDER BY. So `SELECT nextval('s'), x FROM t ORDER BY x
//!   LIMIT 2` numbers the rows in their order, and uses two numbers.
//! - DataFusion calculates one column after the other. In `SELECT nextval('s'), currval('s')`, all
//!   rows would then see the last number.
//! - DataFusion runs equal subqueries only once, even if they call such a function.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result, TableReference};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr::Exists;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, SubqueryAlias};
use datafusion::physical_expr::ScalarFunctionExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties};
use futures::{TryStreamExt, stream};
use sql_functions::operator_without_expressions;
use sql_functions::rule_named;
use sql_syntax::names::SEQUENCE_FUNCTIONS;

use super::correlated_checks::{contains_subquery, has_subquery};
use crate::plan_visitors::{is_volatile, transform_plan};

// ---- Equal subqueries -------------------------------------------------------------------------

/// Gives each volatile subquery without outer columns an alias of its own, so that no two are
/// equal. This must happen before any step copies expressions, because the copies must stay equal.
pub fn separate_subqueries(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_subquery(&plan)? || !is_volatile(&plan)? {
        return Ok(plan);
    }
    let mut count = 0;
    let mut separate = |mut part: Expr| {
        let (Expr::ScalarSubquery(query)
        | Expr::Exists(Exists {
            subquery: query, ..
        })) = &mut part
        else {
            return Ok(Transformed::no(part));
        };
        if !query.outer_ref_columns.is_empty() || !is_volatile(&query.subquery)? {
            return Ok(Transformed::no(part));
        }
        count += 1;
        let alias = TableReference::bare(format!("?volatile {count}"));
        let rows = SubqueryAlias::try_new(Arc::clone(&query.subquery), alias)?;
        query.subquery = Arc::new(LogicalPlan::SubqueryAlias(rows));
        Ok(Transformed::yes(part))
    };
    transform_plan(plan, |node| {
        node.map_expressions(|expr| expr.transform_up(&mut separate))
    })
    .data()
}

// ---- After ORDER BY ---------------------------------------------------------------------------

/// Moves columns with volatile functions above the ORDER BY, unless it sorts by them.
pub fn after_sorts(plan: LogicalPlan) -> Result<LogicalPlan> {
    transform_plan(plan, |node| match node {
        LogicalPlan::Sort(sort) => after_sort(sort),
        node => Ok(Transformed::no(node)),
    })
    .data()
}

fn after_sort(sort: Sort) -> Result<Transformed<LogicalPlan>> {
    let input = Arc::clone(&sort.input);
    let LogicalPlan::Projection(columns) = &*input else {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    };
    let is_sorted_by = |column: &Column| {
        let mut keys = sort.expr.iter();
        keys.any(|key| key.expr.column_refs().contains(column))
    };
    let names = NamePreserver::new_for_projection();
    // The columns of the sort's input, and those of its result.
    let (mut below, mut above) = (Vec::new(), Vec::new());
    let mut is_moved = false;
    for (expr, field) in columns.expr.iter().zip(columns.schema.iter()) {
        let column = Column::from(field);
        if !expr.is_volatile() || contains_subquery(expr) || is_sorted_by(&column) {
            below.push(expr.clone());
            above.push(Expr::Column(column));
            continue;
        }
        is_moved = true;
        let name = names.save(expr);
        let moved = expr.clone().transform_up(|part| match part {
            Expr::Column(needed) => {
                let passed = format!("$needed_{}", below.len());
                below.push(Expr::Column(needed).alias(&passed));
                let passed = Column::new_unqualified(passed);
                Ok(Transformed::yes(Expr::Column(passed)))
            }
            part => Ok(Transformed::no(part)),
        })?;
        above.push(name.restore(moved.data));
    }
    if !is_moved || below.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Sort(sort)));
    }
    let below = Projection::try_new(below, Arc::clone(&columns.input))?;
    let sorted = LogicalPlan::Sort(Sort {
        input: Arc::new(LogicalPlan::Projection(below)),
        ..sort
    });
    let above = Projection::try_new(above, Arc::new(sorted))?;
    Ok(Transformed::yes(LogicalPlan::Projection(above)))
}

// ---- Physical plans ---------------------------------------------------------------------------

/// Calculates columns for one row after the other if they call several functions on sequences.
#[derive(Debug)]
pub struct SequencesByRow;

impl PhysicalOptimizerRule for SequencesByRow {
    rule_named!("SequencesByRow");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            let Some(columns) = plan.downcast_ref::<ProjectionExec>() else {
                return Ok(Transformed::no(plan));
            };
            if sequence_calls(columns)? < 2 {
                return Ok(Transformed::no(plan));
            }
            let input = Arc::clone(columns.input());
            let input: Arc<dyn ExecutionPlan> = Arc::new(SingleRows { input });
            replace_children_if_necessary(plan, vec![input]).map(Transformed::yes)
        })
        .data()
    }
}

/// Returns the number of calls of functions such as `nextval` and `currval` in the columns.
fn sequence_calls(columns: &ProjectionExec) -> Result<usize> {
    let mut count = 0;
    for column in columns.expr() {
        column.expr.apply(|part| {
            let call = part.downcast_ref::<ScalarFunctionExpr>();
            count +=
                usize::from(call.is_some_and(|call| SEQUENCE_FUNCTIONS.contains(&call.name())));
            Ok(TreeNodeRecursion::Continue)
        })?;
    }
    Ok(count)
}

/// An operator that returns each row of its input in a batch of its own.
#[derive(Debug)]
struct SingleRows {
    input: Arc<dyn ExecutionPlan>,
}

impl DisplayAs for SingleRows {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for SingleRows {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        "SingleRows"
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
        let input = children.swap_remove(0);
        Ok(Arc::new(SingleRows { input }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let batches = self.input.execute(partition, context)?;
        let rows = batches.map_ok(|batch| {
            stream::iter((0..batch.num_rows()).map(move |row| Ok(batch.slice(row, 1))))
        });
        let rows = RecordBatchStreamAdapter::new(self.input.schema(), rows.try_flatten());
        Ok(Box::pin(rows))
    }
}
