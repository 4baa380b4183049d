//! Visits DataFusion's plans. The functions take a trait object, because each closure would add
//! 70 KB of machine code.

use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr as Expression, LogicalPlan};

/// Calls a function for all operators of a plan and of its subqueries, and replaces each operator
/// with the result. An operator comes after its inputs.
#[expect(
    clippy::disallowed_methods,
    reason = "the type of the function is always the same"
)]
pub fn transform_plan(
    plan: LogicalPlan,
    mut function: impl FnMut(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    let shared: &mut dyn FnMut(LogicalPlan) -> Result<Transformed<LogicalPlan>> = &mut function;
    plan.transform_up_with_subqueries(shared)
}

/// Returns true if `is_wanted` returns true for an operator of the plan or of its subqueries.
pub fn any_operator(plan: &LogicalPlan, is_wanted: &dyn Fn(&LogicalPlan) -> bool) -> Result<bool> {
    let search = plan.apply_with_subqueries(|node| match is_wanted(node) {
        true => Ok(TreeNodeRecursion::Stop),
        false => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(search == TreeNodeRecursion::Stop)
}

/// Calls a function for all expressions of a plan and of its subqueries, with the columns that they
/// can use, and replaces each expression with the result. Columns keep their names.
pub fn transform_expressions(
    plan: LogicalPlan,
    function: &dyn Fn(Expression, &DFSchema) -> Result<Transformed<Expression>>,
) -> Result<LogicalPlan> {
    let transformed = transform_plan(plan, |node| {
        let schema = merge_schema(&node.inputs());
        let names = NamePreserver::new(&node);
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            Ok(function(expr, &schema)?.update_data(|expr| name.restore(expr)))
        })
    });
    Ok(transformed?.data)
}

/// Returns the plan of the subquery in `expr`, as in `EXISTS (SELECT …)`. Does not search its
/// operands.
pub fn subquery_of(expr: &Expression) -> Option<&LogicalPlan> {
    match expr {
        Expression::ScalarSubquery(subquery)
        | Expression::Exists(Exists { subquery, .. })
        | Expression::InSubquery(InSubquery { subquery, .. })
        | Expression::SetComparison(SetComparison { subquery, .. }) => Some(&subquery.subquery),
        _ => None,
    }
}

/// Returns true for the right input of a join that is a LATERAL subquery. It can use the columns of
/// the left input.
pub fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Subquery(_) => true,
        LogicalPlan::SubqueryAlias(alias) => is_lateral(&alias.input),
        _ => false,
    }
}

/// Returns true if the plan calls a volatile function, such as `random`. PostgreSQL runs such a
/// subquery for each outer row, even if the outer columns have the same values.
pub fn is_volatile(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            found |= expr.is_volatile();
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}
