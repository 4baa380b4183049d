//! Checks the memory of a query after each expression whose result may be large.
//!
//! An operator may evaluate hundreds of expressions before it returns rows. Each of them is wrapped
//! in a function that returns its argument, but fails if the statement holds too much memory by
//! then. The function also checks values that are the same for all rows, such as the result of a
//! subquery, because operators and other functions copy them for each row.
//!
//! The function fails too if the statement was cancelled. An operator with many calls therefore
//! also checks those with small results, because each of them may read a long text.
//!
//! Plans are wrapped after they have been optimised, because the optimizer does not know the
//! function.

use std::sync::{Arc, LazyLock};

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, DataFusionError, Result, internal_err};
use datafusion::logical_expr::expr::{Cast, ScalarFunction, TryCast};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, LogicalPlan, Operator, ReturnFieldArgs, ScalarFunctionArgs,
    ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};
use sql_catalog::work;
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::values::sizes;

use super::constants::compares;
use crate::limits::UNCHECKED_CALLS_MAX;
use crate::plan_visitors::transform_plan;

static CHECK: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| {
    Arc::new(ScalarUDF::new_from_impl(Check {
        signature: Signature::any(1, Volatility::Immutable),
    }))
});

/// Checks the memory after each expression in `plan` whose result may be large.
pub fn check_all(plan: LogicalPlan) -> Result<LogicalPlan> {
    let checked = transform_plan(plan, |node| {
        if !may_need_checks(&node)? {
            return Ok(Transformed::no(node));
        }
        let mut schema = merge_schema(&node.inputs());
        schema.merge(node.schema());
        let mut calls = 0;
        node.apply_expressions(|expr| count_calls(expr, &mut calls))?;
        let scope = Scope {
            schema: &schema,
            calls,
        };
        let names = NamePreserver::new(&node);
        let is_join = matches!(node, LogicalPlan::Join(_));
        node.map_expressions(|expr| {
            let name = names.save(&expr);
            let checked = match &expr {
                // If a join key is a cast, check only its operand. The planner finds the column for
                // the key by the text of the cast, which must not change.
                Expr::Cast(_) | Expr::TryCast(_) if is_join => {
                    let checked =
                        expr.map_children(|part| Ok(Transformed::yes(check_in(part, scope)?)))?;
                    checked.data
                }
                _ => check_in(expr, scope)?,
            };
            Ok(Transformed::yes(name.restore(checked)))
        })
    })?;
    Ok(checked.data)
}

/// Checks the memory after each part of `expr` whose result may be large, and after `expr` itself.
pub fn check(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let mut calls = 0;
    count_calls(&expr, &mut calls)?;
    check_in(expr, Scope { schema, calls })
}

/// Returns true for the function that checks its argument and returns it.
pub fn is_check(function: &ScalarUDF) -> bool {
    *function == **CHECK
}

/// The columns of an operator, and the number of calls in all of its expressions.
#[derive(Clone, Copy)]
struct Scope<'a> {
    schema: &'a DFSchema,
    calls: usize,
}

fn is_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(_) | Expr::Like(_))
}

fn count_calls(expr: &Expr, calls: &mut usize) -> Result<TreeNodeRecursion> {
    expr.apply(|part| {
        *calls += usize::from(is_call(part));
        Ok(TreeNodeRecursion::Continue)
    })
}

/// Returns true for a call with an argument of variable length.
fn may_read_much(expr: &Expr, schema: &DFSchema) -> bool {
    let is_long = |arg: &Expr| {
        arg.get_type(schema)
            .is_ok_and(|of| has_variable_length(&of))
    };
    match expr {
        Expr::ScalarFunction(call) => call.args.iter().any(is_long),
        other => is_call(other),
    }
}

fn check_in(expr: Expr, scope: Scope<'_>) -> Result<Expr> {
    if let Expr::Alias(mut alias) = expr {
        alias.expr = Box::new(check_in(*alias.expr, scope)?);
        return Ok(Expr::Alias(alias));
    }
    let (expr, is_constant) = check_parts(expr, scope)?;
    Ok(match is_constant {
        true => checked(expr, scope),
        false => expr,
    })
}

fn may_need_checks(node: &LogicalPlan) -> Result<bool> {
    let is_evaluated = matches!(
        node,
        LogicalPlan::Projection(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Aggregate(_)
            | LogicalPlan::Window(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Join(_)
    );
    let mut found = false;
    if is_evaluated {
        node.apply_expressions(|expr| {
            found = expr.exists(|part| Ok(may_be_large(part) || is_call(part)))?;
            Ok(match found {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            })
        })?;
    }
    Ok(found)
}

/// Returns false if the result is certainly small, or was in memory before. Decides by the kind of
/// the expression, or by the type of a cast.
fn may_be_large(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(_)
        | Expr::HigherOrderFunction(_)
        | Expr::Case(_)
        | Expr::ScalarSubquery(_) => true,
        Expr::Cast(Cast { field, .. }) | Expr::TryCast(TryCast { field, .. }) => {
            has_variable_length(field.data_type())
        }
        Expr::BinaryExpr(BinaryExpr { op, .. }) => *op == Operator::StringConcat,
        _ => false,
    }
}

/// Returns true for texts, lists and other types whose values have no fixed length.
pub fn has_variable_length(of: &ArrowType) -> bool {
    !matches!(of, ArrowType::Boolean | ArrowType::Null) && of.primitive_width().is_none()
}

/// Adds checks to the parts of `expr`. Also returns true if the value of `expr` is the same for all
/// rows. The caller must then check this value if something copies it for each row.
fn check_parts(expr: Expr, scope: Scope<'_>) -> Result<(Expr, bool)> {
    if matches!(expr, Expr::HigherOrderFunction(_)) {
        return Ok((checked(expr, scope), false));
    }
    let mut constants = Vec::new();
    let expr = expr.map_children(|part| {
        let (part, is_constant) = check_parts(part, scope)?;
        constants.push(is_constant);
        Ok(Transformed::yes(part))
    })?;
    let expr = expr.data;
    if !depends_on_row(&expr) && constants.iter().all(|is_constant| *is_constant) {
        return Ok((expr, true));
    }
    let copies_constants = match &expr {
        Expr::BinaryExpr(BinaryExpr { op, .. }) => !compares(*op),
        Expr::Like(_) | Expr::InList(_) => false,
        _ => true,
    };
    if !copies_constants {
        return Ok((checked(expr, scope), false));
    }
    let mut constants = constants.into_iter();
    let expr = expr.map_children(|part| {
        Ok(Transformed::yes(match constants.next() {
            Some(true) => checked(part, scope),
            _ => part,
        }))
    })?;
    Ok((checked(expr.data, scope), false))
}

/// Returns true if the expression itself can make the value differ between rows, such as a column
/// or `random()`. Does not look at its operands.
fn depends_on_row(expr: &Expr) -> bool {
    matches!(
        expr,
        Expr::Column(_)
            | Expr::OuterReferenceColumn(..)
            | Expr::AggregateFunction(_)
            | Expr::WindowFunction(_)
            | Expr::GroupingSet(_)
            | Expr::Unnest(_)
    ) || expr.is_volatile_node()
}

fn checked(expr: Expr, scope: Scope<'_>) -> Expr {
    let is_large = may_be_large(&expr)
        && expr
            .get_type(scope.schema)
            .is_ok_and(|of| has_variable_length(&of));
    match is_large || (scope.calls > UNCHECKED_CALLS_MAX && may_read_much(&expr, scope.schema)) {
        true => Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&CHECK), vec![expr])),
        false => expr,
    }
}

/// A function that counts the work for its argument and returns it, or an error if the statement
/// holds too much memory.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Check {
    signature: Signature,
}

impl ScalarUDFImpl for Check {
    function_named!("$check");

    /// Returns the name of the argument, so that columns keep their names.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        match args {
            [arg] => Ok(arg.schema_name().to_string()),
            _ => internal_err!("a check takes exactly one argument"),
        }
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        match types {
            [of] => Ok(of.clone()),
            _ => internal_err!("a check takes exactly one argument"),
        }
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields {
            [field] => Ok(Arc::clone(field)),
            _ => internal_err!("a check takes exactly one argument"),
        }
    }

    fn invoke_with_args(&self, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(value) = args.args.pop() else {
            return internal_err!("a check takes exactly one argument");
        };
        let (bytes, copies) = match &value {
            ColumnarValue::Scalar(value) => (sizes::of_scalar(value), args.number_rows),
            ColumnarValue::Array(values) => (sizes::of_array(values.as_ref()), 0),
        };
        work::step_over(bytes)
            .and_then(|()| work::allocate(bytes.saturating_mul(copies)))
            .map_err(|error| DataFusionError::External(Box::new(error)))?;
        Ok(value)
    }
}
