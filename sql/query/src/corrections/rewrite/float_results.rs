//! Tells the planner that a choice between a floating-point number and a DECIMAL, such as
//! `greatest(ratio, 0.0)`, returns a floating-point number. DataFusion takes the result for a
//! DECIMAL, so the functions around it would be planned for exact numbers. The same is true for a
//! UNION of such numbers.
//!
//! The values are not converted yet, because only the rewritten plan shows whether they are REALs.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Column, DFSchema, Result, internal_err};
use datafusion::logical_expr::{
    ColumnarValue, Distinct, Expr, LogicalPlan, LogicalPlanBuilder, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::values::numerics::is_numeric;
use sql_syntax::names::OF_ONE_TYPE;

/// Name of the function that marks such an expression. The rewrite replaces it with its argument.
pub const FLOAT_RESULT: &str = "$float_result";

/// Marks a CASE, or a function such as COALESCE, if it needs that. Returns true if it does.
pub fn mark(expr: &mut Expr, schema: &DFSchema) -> bool {
    let floats = results(expr).into_iter();
    let Some(of) = floats.filter_map(|of| float_type(of, schema)).max() else {
        return false;
    };
    let is_needed = expr.get_type(schema).is_ok_and(|of| of.is_decimal());
    if is_needed {
        *expr = marked(std::mem::take(expr), of);
    }
    is_needed
}

/// Marks the columns of a UNION that are exact numbers in its first query, and floating-point
/// numbers in a later one. Other plans stay unchanged.
///
/// # Errors
/// DataFusion's errors for an invalid plan.
pub fn mark_columns(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut is_changed = false;
    let columns = plan
        .schema()
        .iter()
        .enumerate()
        .map(|(at, (table, field))| {
            let column = Expr::Column(Column::from((table, field)));
            let is_exact = field.data_type().is_decimal() || is_numeric(field.data_type());
            match is_exact.then(|| float_column(&plan, at)).flatten() {
                Some(of) => {
                    is_changed = true;
                    marked(column, of).alias_qualified(table.cloned(), field.name())
                }
                None => column,
            }
        });
    let columns: Vec<Expr> = columns.collect();
    match is_changed {
        true => LogicalPlanBuilder::from(plan).project(columns)?.build(),
        false => Ok(plan),
    }
}

/// Returns the widest floating-point type that a column has in the queries of a UNION.
fn float_column(plan: &LogicalPlan, at: usize) -> Option<ArrowType> {
    use LogicalPlan::{Limit, Sort, Union};
    match plan {
        Union(_) | Sort(_) | Limit(_) | LogicalPlan::Distinct(Distinct::All(_)) => {
            let inputs = plan.inputs().into_iter();
            inputs.filter_map(|input| float_column(input, at)).max()
        }
        plan => Some(plan.schema().field(at).data_type().clone()).filter(ArrowType::is_floating),
    }
}

fn marked(expr: Expr, of: ArrowType) -> Expr {
    let signature = Signature::any(1, Volatility::Immutable);
    ScalarUDF::new_from_impl(Mark { of, signature }).call(vec![expr])
}

/// Returns the widest floating-point type among the possible results of an expression.
fn float_type(expr: &Expr, schema: &DFSchema) -> Option<ArrowType> {
    match results(expr).as_slice() {
        [] => expr.get_type(schema).ok().filter(ArrowType::is_floating),
        results => results.iter().filter_map(|of| float_type(of, schema)).max(),
    }
}

/// Returns the values from which an expression chooses its result.
fn results(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::Case(case) => {
            let thens = case.when_then_expr.iter().map(|(_, then)| &**then);
            thens.chain(case.else_expr.as_deref()).collect()
        }
        Expr::ScalarFunction(call) if OF_ONE_TYPE.contains(&call.func.name()) => {
            call.args.iter().collect()
        }
        _ => Vec::new(),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Mark {
    of: ArrowType,
    signature: Signature,
}

impl ScalarUDFImpl for Mark {
    function_named!(FLOAT_RESULT);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.of.clone())
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("{FLOAT_RESULT} was not replaced")
    }
}
