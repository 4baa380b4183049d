//! Limits WITH RECURSIVE, so that an endless recursion is an error.

use std::any::Any;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, Result, TableReference};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, RecursiveQuery};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, Distribution, ExecutionPlan, InputDistributionRequirements,
    PlanProperties,
};
use sql_functions::operator_without_expressions;
use sql_functions::refuse;
use sql_functions::rule_named;
use sql_functions::values::{convert, wire_types};
use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_mut};
use sqlparser::ast;
use types::{Error, ErrorCode};

use super::work_tables::WorkTable;
use crate::corrections::rewrite::kept_types::{as_field, with_name_of};
use crate::corrections::{engine_names, messages};
use crate::limits::RECURSION_ROUNDS_MAX;

/// Equals [`RECURSION_ROUNDS_MAX`]. Unit tests exceed the limit, so it is smaller there.
const ROUNDS_MAX: usize = match cfg!(test) {
    true => 200,
    false => RECURSION_ROUNDS_MAX,
};

/// Maximum number of columns that [`widen`] casts in one query. The query is planned again after
/// each cast.
pub const WIDENED_MAX: usize = 20;

/// Returns true if the query contains WITH RECURSIVE.
pub fn is_used(query: &ast::Query) -> bool {
    struct Search;
    impl ast::Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<()> {
            match query.with.as_ref().is_some_and(|with| with.recursive) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    visit(query, &mut Search).is_break()
}

/// Casts integer literals to INT, if they fit, in the non-recursive term of each recursive query.
/// Does the same in the other queries of a WITH RECURSIVE. Otherwise the planner would give the
/// type BIGINT to these literals, and therefore to the columns of the recursive query.
pub fn type_literals(query: &mut ast::Query) {
    let Some(with) = query.with.as_mut().filter(|with| with.recursive) else {
        return;
    };
    for cte in &mut with.cte_tables {
        let start = match &mut *cte.query.body {
            ast::SetExpr::SetOperation { left, .. } => &mut **left,
            whole => whole,
        };
        match start {
            ast::SetExpr::Select(start) => {
                for item in &mut start.projection {
                    if let ast::SelectItem::ExprWithAlias { expr, .. }
                    | ast::SelectItem::UnnamedExpr(expr) = item
                    {
                        type_literal(expr);
                    }
                }
            }
            ast::SetExpr::Values(start) => {
                let cells = start.rows.iter_mut().flat_map(|row| &mut row.content);
                cells.for_each(type_literal);
            }
            _ => {}
        }
    }
}

/// Casts the integer literals in a calculation to INT if they fit. Other expressions do not change.
pub fn type_literal(expr: &mut ast::Expr) {
    use ast::BinaryOperator::{Divide, Minus, Modulo, Multiply, Plus};
    match expr {
        ast::Expr::Nested(inner) => type_literal(inner),
        ast::Expr::BinaryOp {
            left,
            op: Plus | Minus | Multiply | Divide | Modulo,
            right,
        } => {
            type_literal(left);
            type_literal(right);
        }
        ast::Expr::Value(literal) => {
            if let ast::Value::Number(digits, _) = &literal.value
                && digits.parse::<i32>().is_ok()
            {
                *expr = cast(expr.clone(), ast::DataType::Int(None));
            }
        }
        _ => {}
    }
}

fn cast(expr: ast::Expr, data_type: ast::DataType) -> ast::Expr {
    ast::Expr::Cast {
        kind: ast::CastKind::Cast,
        expr: Box::new(expr),
        data_type,
        format: None,
    }
}

/// Casts a column of the non-recursive term if `error` says that the recursive term gives it
/// another type. Two different DECIMAL types become NUMERIC, an untyped NULL next to a text becomes
/// TEXT, and the difference of timestamps becomes INTERVAL. Returns false for other errors.
pub fn widen(query: &mut ast::Query, error: &DataFusionError) -> bool {
    let Some(column) = messages::recursive_column(error) else {
        return false;
    };
    let to = match (column.types.0.as_str(), column.types.1.as_str()) {
        ("unknown", "text") => ast::DataType::Text,
        (engine_names::DIFFERENCE, _) => ast::DataType::Interval {
            fields: None,
            precision: None,
        },
        ("numeric", "numeric") => ast::DataType::Numeric(ast::ExactNumberInfo::None),
        _ => return false,
    };
    let (name, at) = (column.query.to_owned(), column.number.saturating_sub(1));
    visit_mut(query, &mut Widener { name, at, to }).is_break()
}

/// Casts the column `at` of the recursive query `name` to the type `to`.
struct Widener {
    name: String,
    at: usize,
    to: ast::DataType,
}

impl ast::VisitorMut for Widener {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<()> {
        let with = query.with.as_mut().filter(|with| with.recursive);
        for cte in with.into_iter().flat_map(|with| &mut with.cte_tables) {
            if names::fold(&cte.alias.name) != self.name {
                continue;
            }
            let ast::SetExpr::SetOperation { left, .. } = &mut *cte.query.body else {
                continue;
            };
            let values: Vec<&mut ast::Expr> = match &mut **left {
                ast::SetExpr::Select(start) => match start.projection.get_mut(self.at) {
                    Some(
                        ast::SelectItem::ExprWithAlias { expr, .. }
                        | ast::SelectItem::UnnamedExpr(expr),
                    ) => vec![expr],
                    _ => continue,
                },
                ast::SetExpr::Values(start) => {
                    let rows = start.rows.iter_mut();
                    rows.filter_map(|row| row.content.get_mut(self.at))
                        .collect()
                }
                _ => continue,
            };
            for value in values {
                *value = cast(value.clone(), self.to.clone());
            }
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }
}

/// Returns the field of a recursive query's column, with BIGINT instead of an unsigned type.
/// DataFusion's row numbers are unsigned, but calculations with them return other types.
pub fn signed(field: &FieldRef) -> FieldRef {
    match field.data_type() {
        ArrowType::UInt64 => Arc::new(field.as_ref().clone().with_data_type(ArrowType::Int64)),
        _ => Arc::clone(field),
    }
}

/// Casts the result of each recursive term to the exact types of the non-recursive term. Rewrites
/// after [`keep_types`] can make them differ, so `plan` must already have its final types.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
pub fn align_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let aligned = plan.transform_down_with_subqueries(|node| {
        let LogicalPlan::RecursiveQuery(mut query) = node else {
            return Ok(Transformed::no(node));
        };
        let (wanted, given) = (query.static_term.schema(), query.recursive_term.schema());
        // Always restore metadata, because later steps can drop it from the expressions.
        let is_same = |(wanted, given): (&FieldRef, &FieldRef)| {
            let has_metadata = [wanted, given]
                .iter()
                .any(|field| !field.metadata().is_empty());
            wanted.data_type() == given.data_type() && !has_metadata
        };
        if wanted.fields().iter().zip(given.fields()).all(is_same) {
            return Ok(Transformed::no(LogicalPlan::RecursiveQuery(query)));
        }
        let columns = wanted.fields().iter().zip(given.iter());
        let columns = columns.map(|(wanted, (table, field))| {
            let column = Expr::Column(Column::from((table, field)));
            let column = match wanted.data_type() == field.data_type() {
                true => column,
                false => Expr::Cast(Cast::new(Box::new(column), wanted.data_type().clone())),
            };
            let wanted = wanted.as_ref().clone().with_name("").with_nullable(true);
            as_field(column, wanted).alias_qualified(table.cloned(), field.name())
        });
        let columns: Vec<Expr> = columns.collect();
        let term = LogicalPlanBuilder::new_from_arc(query.recursive_term);
        query.recursive_term = Arc::new(term.project(columns)?.build()?);
        Ok(Transformed::yes(LogicalPlan::RecursiveQuery(query)))
    });
    aligned.data()
}

/// Casts the result of each non-recursive term to the types that the planner gave it. The recursive
/// term was planned with these types. Without the cast, later steps could change them. Types that
/// [`may_change`] are left to `rewrite::with_types`.
///
/// # Errors
/// Returns an error for an aggregate function over the rows of the recursive query itself, and
/// DataFusion's errors for an invalid plan.
pub fn keep_types(plan: LogicalPlan) -> Result<LogicalPlan> {
    let kept = plan.transform_down_with_subqueries(|node| {
        let LogicalPlan::RecursiveQuery(mut query) = node else {
            return Ok(Transformed::no(node));
        };
        check_aggregates(&query)?;
        let columns: Vec<Expr> = query
            .static_term
            .schema()
            .iter()
            .map(|(table, field)| {
                let column = Expr::Column(Column::from((table, field)));
                let cast = Cast::new_from_field(Box::new(column.clone()), signed(field));
                let char =
                    convert::char_length(field).map(|length| convert::char("", length, true));
                let kept = match (field.data_type(), char.or(wire_types::tagged(field))) {
                    (of, _) if may_change(of) => column,
                    // Later steps can change the name of the type, such as `oid[]`.
                    (ArrowType::List(_), _) => with_name_of(Expr::Cast(cast), column),
                    (_, Some(tagged)) => as_field(Expr::Cast(cast), tagged),
                    (_, None) => Expr::Cast(cast),
                };
                kept.alias_qualified(table.cloned(), field.name())
            })
            .collect();
        let start = LogicalPlanBuilder::new_from_arc(query.static_term);
        query.static_term = Arc::new(start.project(columns)?.build()?);
        Ok(Transformed::yes(LogicalPlan::RecursiveQuery(query)))
    });
    kept.data()
}

/// Returns true if the rewrite may replace a planned type: a DECIMAL with NUMERIC, a duration with
/// INTERVAL, or one floating-point type with the other.
fn may_change(planned: &ArrowType) -> bool {
    match planned {
        ArrowType::List(element) => may_change(element.data_type()),
        of => of.is_decimal() || of.is_floating() || matches!(of, ArrowType::Duration(_)),
    }
}

/// Refuses aggregate functions over the rows of the recursive query itself, as PostgreSQL does.
/// They return a row even if they receive none, so the recursion would not end.
fn check_aggregates(query: &RecursiveQuery) -> Result<()> {
    let own = TableReference::from(query.name.as_str());
    let term: &LogicalPlan = &query.recursive_term;
    term.apply(|node| {
        if let LogicalPlan::Aggregate(aggregate) = node
            && !aggregate.aggr_expr.is_empty()
            && reads(&aggregate.input, &own)?
        {
            return refuse!(
                InvalidRecursion,
                "aggregate functions are not allowed in a recursive query's recursive term"
            );
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(())
}

/// Returns true if `from` reads the table outside of subqueries. `from` is the plan of a FROM
/// clause.
fn reads(from: &LogicalPlan, table: &TableReference) -> Result<bool> {
    let mut is_found = false;
    from.apply(|node| {
        Ok(match node {
            LogicalPlan::TableScan(scan) => {
                is_found |= scan.table_name == *table;
                TreeNodeRecursion::Jump
            }
            LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::SubqueryAlias(_) => {
                TreeNodeRecursion::Continue
            }
            _ => TreeNodeRecursion::Jump,
        })
    })?;
    Ok(is_found)
}

/// Limits how often the recursive term of each query runs, and gives it its [`WorkTable`].
#[derive(Debug)]
pub struct BoundRecursion;

impl PhysicalOptimizerRule for BoundRecursion {
    rule_named!("BoundRecursion");

    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|plan| {
            let Some(recursion) = plan.downcast_ref::<RecursiveQueryExec>() else {
                return Ok(Transformed::no(plan));
            };
            let start = Arc::clone(recursion.static_term());
            let (name, term) = (recursion.name(), Arc::clone(recursion.recursive_term()));
            let (table, input) = WorkTable::attach(name, plan.schema(), term)?;
            let step = Arc::new(Counted {
                name: name.to_owned(),
                table,
                input,
                rounds: Arc::new(AtomicUsize::new(0)),
            });
            let plan = replace_children_if_necessary(plan, vec![start, step])?;
            Ok(Transformed::yes(plan))
        })
        .data()
    }
}

/// An operator that runs one round of a recursive term. It returns an error after [`ROUNDS_MAX`]
/// rounds.
#[derive(Clone, Debug)]
struct Counted {
    name: String,
    table: WorkTable,
    input: Arc<dyn ExecutionPlan>,
    rounds: Arc<AtomicUsize>,
}

impl DisplayAs for Counted {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Counted: at most {ROUNDS_MAX} rounds")
    }
}

impl ExecutionPlan for Counted {
    operator_without_expressions!(input);

    fn name(&self) -> &str {
        "Counted"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    // Each round must run this operator only once.
    fn input_distribution_requirements(&self) -> InputDistributionRequirements {
        InputDistributionRequirements::new(vec![Distribution::SinglePartition])
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![true]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        // Each round runs a copy of this operator, so all copies share the counter.
        Ok(Arc::new(Counted {
            input: children.swap_remove(0),
            ..Counted::clone(&self)
        }))
    }

    fn with_new_state(&self, state: Arc<dyn Any + Send + Sync>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(Counted {
            table: self.table.with_new_state(state)?,
            ..self.clone()
        }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if self.rounds.fetch_add(1, Ordering::Relaxed) == ROUNDS_MAX {
            let message = format!(
                "WITH RECURSIVE \"{}\" does not end within {ROUNDS_MAX} rounds; add a \
                 condition that ends it, or use UNION instead of UNION ALL if the data has cycles",
                self.name
            );
            let error = Error::new(ErrorCode::SqlExecutionError, message);
            return Err(DataFusionError::External(Box::new(error)));
        }
        self.table.run(Arc::clone(&self.input), partition, context)
    }
}
