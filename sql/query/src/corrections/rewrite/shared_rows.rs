//! Evaluates a volatile part of a plan, such as `SELECT … ORDER BY random() LIMIT 5`, only once if
//! [`super::correlated`] has made several copies of it.
//!
//! A materialized CTE can share the rows. But its scans have a fixed schema, and later steps still
//! change the types of columns. So filters mark the copies, and [`plan`] replaces these marks once
//! the types are final.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{Result, internal_err, not_impl_err};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Filter, LogicalPlan, MaterializedCte, MaterializedCteId,
    MaterializedCtePlan, MaterializedCteScan, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use sql_functions::function_named;

use crate::plan_visitors::{any_operator, transform_plan};

/// The name of the marks and of the materialized CTEs.
const NAME: &str = "$shared_rows";

/// Marks rows, so that all copies of the returned plan within [`scope`] return the same ones. `id`
/// must be unique in the query.
pub fn mark(rows: LogicalPlan, id: usize) -> LogicalPlan {
    with_role(rows, Role::Rows(id))
}

/// Marks the plan that contains all copies of the rows with this `id`.
pub fn scope(plan: LogicalPlan, id: usize) -> LogicalPlan {
    with_role(plan, Role::Scope(id))
}

/// Replaces the marks with materialized CTEs.
///
/// # Errors
/// "Not supported" if the rows cannot be shared, because they are in a recursion or because their
/// copies were rewritten differently.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !has_marks(&plan)? {
        return Ok(plan);
    }
    // Start with the outermost scope. The copies of its rows are equal only until the scopes within
    // them get their own CTEs.
    plan.transform_down_with_subqueries(|mut node| {
        if let LogicalPlan::RecursiveQuery(query) = &node
            && has_marks(&query.recursive_term)?
        {
            return unsupported();
        }
        while let Some((Role::Scope(id), input)) = role(&node) {
            node = share(input.clone(), id)?;
        }
        Ok(Transformed::yes(node))
    })
    .data()
}

/// Replaces the rows with this `id` with scans of a new CTE.
fn share(scope: LogicalPlan, id: usize) -> Result<LogicalPlan> {
    let cte = MaterializedCteId::next();
    let mut body: Option<LogicalPlan> = None;
    let scope = transform_plan(scope, |node| match role(&node) {
        Some((role, rows)) if role == Role::Rows(id) => {
            if body.get_or_insert_with(|| rows.clone()) != rows {
                return unsupported();
            }
            let scan = MaterializedCteScan::new(cte, NAME, Arc::clone(rows.schema()));
            let scan = LogicalPlan::MaterializedCte(MaterializedCtePlan::Scan(scan));
            Ok(Transformed::yes(scan))
        }
        _ => Ok(Transformed::no(node)),
    })?;
    let Some(body) = body else {
        return Ok(scope.data);
    };
    let with = MaterializedCte::try_new(cte, NAME, Arc::new(body), Arc::new(scope.data))?;
    Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with)))
}

fn unsupported<T>() -> Result<T> {
    not_impl_err!(
        "this correlated subquery over rows that depend on a function such as random(); \
         use a join"
    )
}

fn has_marks(plan: &LogicalPlan) -> Result<bool> {
    any_operator(plan, &|node| role(node).is_some())
}

/// The meaning of a mark, with the id of the shared rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Role {
    Rows(usize),
    Scope(usize),
}

fn with_role(plan: LogicalPlan, role: Role) -> LogicalPlan {
    let signature = Signature::nullary(Volatility::Volatile);
    let mark = ScalarUDF::new_from_impl(Mark { role, signature }).call(Vec::new());
    LogicalPlan::Filter(Filter::new(mark, Arc::new(plan)))
}

/// Returns the role and the input of an operator that is a mark.
fn role(node: &LogicalPlan) -> Option<(Role, &LogicalPlan)> {
    let LogicalPlan::Filter(filter) = node else {
        return None;
    };
    let Expr::ScalarFunction(call) = &filter.predicate else {
        return None;
    };
    let mark = call.func.inner().downcast_ref::<Mark>()?;
    Some((mark.role, &filter.input))
}

/// The condition of a filter that is a mark. It is never called.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Mark {
    role: Role,
    signature: Signature,
}

impl ScalarUDFImpl for Mark {
    function_named!(NAME);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Boolean)
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("{NAME} was not replaced")
    }
}
