//! Makes whole rows NULL if an outer join has filled them with NULL. In `SELECT to_json(b),
//! count(b.*) FROM a LEFT JOIN b …`, this happens for rows of `a` without a matching row of `b`.
//!
//! Such a row is recognised by its columns, which are all NULL. A row of a table always has a
//! value, at least that of its primary key.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, lit};
use sql_functions::postgres::OUTER_ROW;

use super::{json_syntax, table_rows};
use crate::corrections::messages::missing_table;
use crate::plan_visitors::transform_plan;

/// Rewrites whole rows, such as `b` in `to_json(b)` or `count(b.*)`, so that they are NULL where an
/// outer join found no match. `plan` comes from DataFusion's planner and has not been rewritten
/// yet.
///
/// # Errors
/// If a query counts the rows of a table that is not in its FROM.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut has_any = false;
    plan.apply_with_subqueries(|node| {
        has_any |= has_rows(node)?;
        Ok(stop_if(has_any))
    })?;
    if !has_any {
        return Ok(plan);
    }
    let replaced = transform_plan(plan, |node| {
        if !has_rows(&node)? {
            return Ok(Transformed::no(node));
        }
        let inputs: Vec<LogicalPlan> = node.inputs().into_iter().cloned().collect();
        let names = NamePreserver::new(&node);
        let named = |expr: Expr| {
            let name = names.save(&expr);
            let expr = expr.transform_down(|part| replace(part, &inputs))?;
            Ok(expr.update_data(|expr| name.restore(expr)))
        };
        node.map_expressions(|expr| match expr {
            // A grouping set has no name, but the columns in it have names.
            Expr::GroupingSet(_) => expr.map_children(named),
            expr => named(expr),
        })
    })?;
    Ok(replaced.data)
}

fn stop_if(is_found: bool) -> TreeNodeRecursion {
    match is_found {
        true => TreeNodeRecursion::Stop,
        false => TreeNodeRecursion::Continue,
    }
}

/// Returns true if an expression of this operator contains a whole row.
fn has_rows(node: &LogicalPlan) -> Result<bool> {
    let mut is_found = false;
    node.apply_expressions(|expr| {
        is_found |= expr
            .exists(|part| Ok(whole_row(part).is_some() || table_rows::columns(part).is_some()))?;
        Ok(stop_if(is_found))
    })?;
    Ok(is_found)
}

fn whole_row(expr: &Expr) -> Option<&ScalarFunction> {
    match expr {
        Expr::ScalarFunction(call) if matches!(call.func.name(), "$row" | OUTER_ROW) => Some(call),
        _ => None,
    }
}

fn replace(expr: Expr, inputs: &[LogicalPlan]) -> Result<Transformed<Expr>> {
    let replaced = match whole_row(&expr) {
        Some(call) => replacement(call, inputs)?,
        None => table_rows::lowered(&expr, |columns| is_filled(columns, inputs)),
    };
    Ok(match replaced {
        // The new expression can contain the same row again.
        Some(replaced) => Transformed::new(replaced, true, TreeNodeRecursion::Jump),
        None => Transformed::no(expr),
    })
}

/// Returns true if an outer join can fill these columns with NULL. `columns` are their names and
/// values.
fn is_filled(columns: &[Expr], inputs: &[LogicalPlan]) -> bool {
    match columns.get(1) {
        Some(Expr::Column(column)) => inputs.iter().any(|input| can_be_filled(input, column)),
        _ => false,
    }
}

fn replacement(call: &ScalarFunction, inputs: &[LogicalPlan]) -> Result<Option<Expr>> {
    if is_filled(&call.args, inputs) {
        return json_syntax::call(OUTER_ROW, call.args.clone()).map(Some);
    }
    // In `count(table.*)`, the arguments are the name of the table and whether the call is
    // DISTINCT.
    let [Expr::Literal(table, _), Expr::Literal(is_distinct, _)] = call.args.as_slice() else {
        return Ok(None);
    };
    let table = table.try_as_str().flatten().unwrap_or_default();
    let mut columns = inputs
        .iter()
        .map(|input| json_syntax::columns_of(table, input.schema()));
    let Some(columns) = columns.find(|columns| !columns.is_empty()) else {
        return Err(missing_table(table));
    };
    let replaced = match (
        is_filled(&columns, inputs),
        *is_distinct == ScalarValue::from(true),
    ) {
        (true, _) => json_syntax::call(OUTER_ROW, columns)?,
        (false, true) => json_syntax::call("$row", columns)?,
        (false, false) => lit(1_i64),
    };
    Ok(Some(replaced))
}

/// Returns true if an outer join in the plan can fill the column with NULL.
fn can_be_filled(plan: &LogicalPlan, column: &Column) -> bool {
    if !plan.schema().has_column(column) {
        return false;
    }
    match plan {
        // Do not search the joins of a subquery. They can fill single columns of its rows with
        // NULL, but the rows exist.
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::TableScan(_) => false,
        LogicalPlan::Join(join) => {
            let (left, right) = match join.join_type {
                JoinType::Left => (false, true),
                JoinType::Right => (true, false),
                JoinType::Full => (true, true),
                _ => (false, false),
            };
            match join.left.schema().has_column(column) {
                true => left || can_be_filled(&join.left, column),
                false => right || can_be_filled(&join.right, column),
            }
        }
        other => {
            let mut inputs = other.inputs().into_iter();
            inputs.any(|input| can_be_filled(input, column))
        }
    }
}
