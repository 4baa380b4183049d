//! Inspects subqueries for [`super::correlated`]: which outer columns they use, and whether
//! DataFusion would return wrong results for them.

use std::collections::BTreeSet;

use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{InSubquery, SetComparison};
use datafusion::logical_expr::utils::{merge_schema, split_conjunction};
use datafusion::logical_expr::{
    BinaryExpr, Expr, Join, LogicalPlan, MaterializedCtePlan, Operator,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::values::composites::has_plain_equality;

use super::guard::may_fail;
use super::rows;
use crate::plan_visitors::{any_operator, is_volatile, subquery_of};

/// Returns true if DataFusion may return wrong results for a subquery that uses columns of `outer`.
/// It moves the conditions with outer columns to the top of the subquery, which goes wrong if
/// - a column in these conditions has the same name as another one or as a result column, because
///   DataFusion looks them up without their table names;
/// - the conditions are below a join, which may have such conditions in both inputs;
/// - the conditions are below an aggregate without GROUP BY, and an operator other than a
///   projection uses the row that the aggregate returns for an empty input;
/// - the number of its rows matters (`counts_rows`), the conditions are below a DISTINCT or GROUP
///   BY, and one of them does not [select one value](selects_one_value), because DataFusion adds
///   its columns to the groups;
/// - an aggregate [`divides_or_casts_text`], because DataFusion would also do that for the rows
///   that the conditions exclude;
/// - the subquery [`is_volatile`], because several outer rows would share its result.
pub fn is_miscomputed(subquery: &LogicalPlan, outer: &DFSchema, counts_rows: bool) -> Result<bool> {
    if is_volatile(subquery)? && is_correlated(subquery, outer)? {
        return Ok(true);
    }
    let mut compared: BTreeSet<&Column> = BTreeSet::new();
    let mut results: BTreeSet<Column> = BTreeSet::new();
    let mut is_projected_only = true;
    let mut is_grouped = false;
    let mut node = subquery;
    while is_correlated(node, outer)? {
        if matches!(node, LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_)) {
            if matches!(node, LogicalPlan::Aggregate(_)) && divides_or_casts_text(node)? {
                return Ok(true);
            }
            results.extend(node.schema().columns());
        }
        node = match node {
            LogicalPlan::Subquery(subquery) => &subquery.subquery,
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with)) => {
                is_projected_only = false;
                &with.continuation
            }
            node => {
                if is_ungrouped_aggregate(node) && !is_projected_only {
                    return Ok(true);
                }
                is_projected_only = false;
                is_grouped |= matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_));
                if let LogicalPlan::Filter(filter) = node {
                    let conditions = split_conjunction(&filter.predicate).into_iter();
                    for condition in conditions.filter(|condition| condition.contains_outer()) {
                        if counts_rows && is_grouped && !selects_one_value(condition, node.schema())
                        {
                            return Ok(true);
                        }
                        compared.extend(condition.column_refs());
                    }
                }
                match node.inputs().as_slice() {
                    [input] => input,
                    [left, right] if matches!(node, LogicalPlan::Join(_)) => {
                        if is_correlated(left, outer)? || is_correlated(right, outer)? {
                            return Ok(true);
                        }
                        break;
                    }
                    _ => break,
                }
            }
        };
    }
    let names: BTreeSet<&str> = compared.iter().map(|column| column.name()).collect();
    let is_confused = |other: &Column| names.contains(other.name()) && !compared.contains(other);
    Ok(names.len() < compared.len() || results.iter().any(is_confused))
}

/// Returns true for a condition such as `column = outer.value`, if all rows that meet it have the
/// same bytes in this column.
fn selects_one_value(condition: &Expr, schema: &DFSchema) -> bool {
    let Expr::BinaryExpr(BinaryExpr {
        left,
        op: Operator::Eq,
        right,
    }) = condition
    else {
        return false;
    };
    [(left, right), (right, left)]
        .into_iter()
        .any(|(column, value)| {
            let (Ok(of), Ok(other)) = (column.field(schema), value.get_type(schema)) else {
                return false;
            };
            let is_alike =
                *of.data_type() == other || (of.data_type().is_integer() && other.is_integer());
            column.try_as_col().is_some()
                && !value.any_column_refs()
                && is_alike
                && has_plain_equality(&of)
        })
}

/// Returns true if an operator divides by a column or converts a text. Both often fail for rows
/// that the conditions of a subquery exclude.
fn divides_or_casts_text(node: &LogicalPlan) -> Result<bool> {
    let schema = merge_schema(&node.inputs());
    let is_risky = |part: &Expr| {
        Ok(match part {
            Expr::BinaryExpr(BinaryExpr {
                op: Operator::Divide | Operator::Modulo,
                right,
                ..
            }) => right.any_column_refs(),
            Expr::Cast(cast) => {
                cast.expr.any_column_refs()
                    && !cast.field.data_type().is_string()
                    && cast.expr.get_type(&schema).is_ok_and(|of| of.is_string())
            }
            _ => false,
        })
    };
    let search = node.apply_expressions(|expr| match expr.exists(is_risky)? {
        true => Ok(TreeNodeRecursion::Stop),
        false => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(search == TreeNodeRecursion::Stop)
}

/// Returns true if the plan uses a column of `outer`.
pub fn is_correlated(plan: &LogicalPlan, outer: &DFSchema) -> Result<bool> {
    Ok(!outer_columns(plan, outer)?.is_empty())
}

/// Returns true if a condition of `join` has a correlated subquery that needs both of its inputs.
pub fn needs_both_inputs(condition: &Expr, join: &Join) -> Result<bool> {
    condition.exists(|part| {
        let Some(subquery) = subquery_of(part) else {
            return Ok(false);
        };
        let mut columns = outer_columns(subquery, &join.schema)?;
        if let Some(operand) = operand(part).filter(|_| !columns.is_empty()) {
            columns.extend(operand.column_refs().into_iter().cloned());
        }
        let is_used = |input: &LogicalPlan| columns.iter().any(|c| input.schema().has_column(c));
        Ok(is_used(&join.left) && is_used(&join.right))
    })
}

/// Returns the value that IN, ANY or ALL compares with the rows of a subquery.
fn operand(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::InSubquery(InSubquery { expr, .. })
        | Expr::SetComparison(SetComparison { expr, .. }) => Some(expr),
        _ => None,
    }
}

/// Returns the values of the [`operand`], which can be a row. Other subqueries have none.
pub fn compared_values(expr: &Expr) -> Vec<Expr> {
    let (Some(operand), Some(subquery)) = (operand(expr), subquery_of(expr)) else {
        return Vec::new();
    };
    rows::values(&mut operand.clone(), subquery.schema().fields().len()).to_vec()
}

/// Returns true if an expression has the same value for all rows, and needs no subquery.
pub fn is_constant(expr: &Expr) -> bool {
    let varies = expr.any_column_refs() || expr.contains_outer() || expr.is_volatile();
    !varies && !contains_subquery(expr)
}

/// Returns true if a condition can be evaluated a second time for rows with these columns, to find
/// those that need a subquery. It must never fail, because it then also sees rows that enclosing
/// conditions and joins would have removed.
pub fn can_guard(condition: &Expr, schema: &DFSchema) -> bool {
    // `may_fail` does not know yet that a sum can overflow, or that a pattern can be invalid.
    let is_risky = condition.exists(|part| {
        Ok(match part {
            Expr::BinaryExpr(BinaryExpr { op, right, .. }) => {
                op.is_numerical_operators() || (is_search(*op) && right.any_column_refs())
            }
            Expr::Like(like) | Expr::SimilarTo(like) => like.pattern.any_column_refs(),
            Expr::OuterReferenceColumn(..) => true,
            Expr::Column(column) => !schema.has_column(column),
            part => subquery_of(part).is_some(),
        })
    });
    condition.any_column_refs()
        && matches!(is_risky, Ok(false))
        && matches!(may_fail(condition, schema), Ok(false))
}

fn is_search(op: Operator) -> bool {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    matches!(
        op,
        RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch
    )
}

/// Returns true if the expression contains a subquery.
pub fn contains_subquery(expr: &Expr) -> bool {
    // The closure never fails.
    expr.exists(|part| Ok(subquery_of(part).is_some()))
        .unwrap_or(true)
}

/// Returns the columns of `schema` that the subquery refers to.
pub fn outer_columns(subquery: &LogicalPlan, schema: &DFSchema) -> Result<Vec<Column>> {
    let mut columns = BTreeSet::new();
    subquery.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|expr| {
                if let Expr::OuterReferenceColumn(_, column) = expr
                    && schema.has_column(column)
                {
                    columns.insert(column.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(columns.into_iter().collect())
}

/// Returns true if the plan contains a subquery.
pub fn has_subquery(plan: &LogicalPlan) -> Result<bool> {
    any_operator(plan, &|node| matches!(node, LogicalPlan::Subquery(_)))
}

/// Returns true if the plan uses GROUPING SETS, ROLLUP or CUBE.
pub fn has_grouping_sets(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| {
        Ok(match node {
            LogicalPlan::Aggregate(aggregate) => {
                let mut groups = aggregate.group_expr.iter();
                groups.any(|group| matches!(group, Expr::GroupingSet(_)))
            }
            _ => false,
        })
    })
}

/// Returns true if the plan contains an aggregate without GROUP BY.
pub fn has_ungrouped_aggregate(plan: &LogicalPlan) -> Result<bool> {
    plan.exists(|node| Ok(is_ungrouped_aggregate(node)))
}

fn is_ungrouped_aggregate(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty())
}
