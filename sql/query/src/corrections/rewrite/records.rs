//! Converts records in results, such as the value of `ROW(1, 'a')`, to text, because clients and
//! tables know no type for them. Within a statement, records are structs, which can be compared and
//! converted to JSON. Also checks arrays of arrays, which DataFusion allows to be uneven.

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, not_impl_err};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::{has_dimensions, is_record, record_text, with_dimensions};
use sql_functions::values::convert;

/// Converts the records in the result of a query to text, and checks its arrays.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mut fields = plan.schema().fields().iter();
    if !fields.any(|field| change(field.data_type()).is_some()) {
        return Ok(plan);
    }
    let columns = plan.schema().iter().map(|(qualifier, field)| {
        let column = Expr::Column(Column::from((qualifier, field)));
        match change(field.data_type()) {
            Some(change) => change(column).alias_qualified(qualifier.cloned(), field.name()),
            None => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

/// Converts the value of an expression to text if it is a record, and checks it if it is an array.
pub fn expr(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    let of = expr.get_type(schema)?;
    Ok(match change(&of) {
        Some(change) => change(expr),
        None => expr,
    })
}

/// Refuses to use a row that another part of the statement has passed on as its text, except in a
/// cast or `count`. Functions and comparisons would see only this text.
pub fn check_passed(expr: &Expr, schema: &DFSchema) -> Result<()> {
    let is_passed = |field: &FieldRef| convert::has_tag(field, convert::PASSED_RECORD);
    if !schema.fields().iter().any(is_passed) {
        return Ok(());
    }
    expr.apply(|part| match part {
        Expr::Cast(cast) if cast.expr.try_as_col().is_some() => Ok(TreeNodeRecursion::Jump),
        Expr::AggregateFunction(call)
            if call.func.name() == "count"
                && call.params.filter.is_none()
                && call
                    .params
                    .args
                    .iter()
                    .all(|arg| arg.try_as_col().is_some()) =>
        {
            Ok(TreeNodeRecursion::Jump)
        }
        Expr::Column(column)
            if schema
                .qualified_field_from_column(column)
                .is_ok_and(|(_, of)| is_passed(of)) =>
        {
            not_impl_err!(
                "using the row \"{}\" from another part of the statement; select its fields there, \
                 or convert it with to_jsonb",
                column.name
            )
        }
        _ => Ok(TreeNodeRecursion::Continue),
    })?;
    Ok(())
}

/// Returns the function that converts results of this type, or `None` if they stay unchanged.
fn change(of: &ArrowType) -> Option<fn(Expr) -> Expr> {
    match of {
        of if is_record(of) => Some(record_text),
        of if has_dimensions(of) => Some(with_dimensions),
        _ => None,
    }
}
