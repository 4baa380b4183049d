//! Evaluates `pg_typeof(x)`. The type of `x` is known once the whole query has been planned.

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::values::{enums, lists};

use crate::pg_catalog::{self, TYPE_OF};
use crate::plan_visitors::transform_plan;

/// Object id of PostgreSQL's type `unknown`, which a text literal has until it is converted.
const UNKNOWN: u32 = 705;

/// Replaces all calls of `pg_typeof` in a plan whose expressions have their final types.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let replaced = transform_plan(plan, |node| {
        if !is_used(&node)? {
            return Ok(Transformed::no(node));
        }
        let schema = merge_schema(&node.inputs());
        let names = NamePreserver::new(&node);
        let named = |expr: Expr| {
            let name = names.save(&expr);
            let replaced = expr.transform_up(|expr| replace(expr, &schema))?;
            Ok(replaced.update_data(|expr| name.restore(expr)))
        };
        node.map_expressions(|expr| match expr {
            // A grouping set has no name, but the columns in it have names.
            Expr::GroupingSet(_) => expr.map_children(named),
            expr => named(expr),
        })
    })?;
    Ok(replaced.data)
}

fn is_used(node: &LogicalPlan) -> Result<bool> {
    let mut is_used = false;
    node.apply_expressions(|expr| {
        is_used |= expr.exists(|expr| {
            Ok(matches!(expr, Expr::ScalarFunction(call) if call.func.name() == TYPE_OF))
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(is_used)
}

fn replace(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if let Expr::ScalarFunction(call) = &expr
        && let [of] = call.args.as_slice()
        && let Some(regtype) = pg_catalog::regtype_function(&call.func)
    {
        let oid = type_of(of, schema)?;
        return Ok(Transformed::yes(regtype.call(vec![lit(i64::from(oid))])));
    }
    Ok(Transformed::no(expr))
}

/// Returns the object id of an expression's type.
fn type_of(expr: &Expr, schema: &DFSchema) -> Result<u32> {
    if let Expr::Literal(literal, _) = expr
        && literal.data_type().is_string()
    {
        return Ok(UNKNOWN);
    }
    let field = expr.field(schema)?;
    let of_array = lists::enum_of(&field).map(|of| enums::array_oid(of.id));
    Ok(of_array.unwrap_or_else(|| pg_catalog::type_oid(&field)))
}
