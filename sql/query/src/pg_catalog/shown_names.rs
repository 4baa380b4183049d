//! Object ids that results show as names, such as `oid::regclass`.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::{Cast, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, ScalarUDF};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres;
use sql_functions::refuse;

use super::functions::{self, function};
use super::objects::PgCatalog;
use crate::plan_visitors::transform_plan;

/// Returns true for object ids that PostgreSQL shows as names, such as `oid::regclass`.
pub fn is_object_id(field: &Field) -> bool {
    functions::shown_tag(field).is_some()
}

/// Returns an expression for the text of an object id that PostgreSQL shows as a name, such as
/// `oid::regclass`. Returns None for other expressions.
///
/// # Errors
/// Returns an error if the object id is a column, because only a function call contains the catalog
/// that has the names.
pub fn shown(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let Ok(field) = expr.field(schema) else {
        return Ok(None);
    };
    let Some(tag) = functions::shown_tag(&field) else {
        return Ok(None);
    };
    match name_function(tag, expr) {
        Some(function) => Ok(Some(function.call(vec![expr.clone()]))),
        None => refuse!(
            SyntaxError,
            "cannot convert a column of type {tag} to text: convert it where it is selected, as in \
             oid::{tag}::text"
        ),
    }
}

/// Returns the function that converts the result of a call to a name.
fn name_function(tag: &str, expr: &Expr) -> Option<ScalarUDF> {
    match expr {
        Expr::Alias(alias) => name_function(tag, &alias.expr),
        Expr::ScalarFunction(call) => functions::name_function(tag, &call.func),
        _ => None,
    }
}

/// Converts the object ids that PostgreSQL shows as names, if they are in the result of a query,
/// cast to text or arguments of functions such as `to_json`.
pub fn show_names(plan: LogicalPlan, catalog: &Arc<PgCatalog>) -> Result<LogicalPlan> {
    let plan = in_arguments(plan, catalog)?;
    if !plan.schema().fields().iter().any(|of| is_object_id(of)) {
        return Ok(plan);
    }
    let columns = plan.schema().iter().map(|(qualifier, field)| {
        let column = Expr::Column(Column::from((qualifier, field)));
        let name = functions::shown_tag(field).and_then(functions::name_of);
        match name.and_then(|name| function(name, catalog)) {
            Some(function) => function
                .call(vec![column])
                .alias_qualified(qualifier.cloned(), field.name()),
            None => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

fn in_arguments(plan: LogicalPlan, catalog: &Arc<PgCatalog>) -> Result<LogicalPlan> {
    let shown = transform_plan(plan, |node| {
        let mut is_found = false;
        node.apply_expressions(|expr| {
            is_found |= expr.exists(|part| Ok(takes_names(part)))?;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if !is_found {
            return Ok(Transformed::no(node));
        }
        let schema = merge_schema(&node.inputs());
        let names = NamePreserver::new(&node);
        let named = |expr: Expr| {
            let name = names.save(&expr);
            let shown = expr.transform_up(|part| Ok(with_names(part, &schema, catalog)))?;
            Ok(shown.update_data(|expr| name.restore(expr)))
        };
        node.map_expressions(|expr| match expr {
            // A grouping set has no name that could be kept, but the columns in it have names.
            Expr::GroupingSet(_) => expr.map_children(named),
            expr => named(expr),
        })
    })?;
    Ok(shown.data)
}

/// Returns true for a cast to text, and for a call of a function that accepts arguments of any
/// type, such as `to_json`.
fn takes_names(expr: &Expr) -> bool {
    match expr {
        Expr::ScalarFunction(call) => postgres::takes_any_types(&call.func),
        Expr::Cast(cast) => cast.field.data_type().is_string(),
        _ => false,
    }
}

/// Converts the object ids among the operands to names, if [`takes_names`] returns true for `expr`.
fn with_names(mut expr: Expr, schema: &DFSchema, catalog: &Arc<PgCatalog>) -> Transformed<Expr> {
    let name_of = |arg: &Expr| {
        let field = arg.field(schema).ok()?;
        let name = functions::shown_tag(&field).and_then(functions::name_of)?;
        function(name, catalog)
    };
    if !takes_names(&expr) {
        return Transformed::no(expr);
    }
    let operands: &mut [Expr] = match &mut expr {
        Expr::ScalarFunction(ScalarFunction { args, .. }) => args,
        Expr::Cast(Cast { expr, .. }) => std::slice::from_mut(&mut **expr),
        _ => &mut [],
    };
    let mut is_changed = false;
    for operand in operands {
        if let Some(name) = name_of(operand) {
            *operand = name.call(vec![std::mem::take(operand)]);
            is_changed = true;
        }
    }
    match is_changed {
        true => Transformed::yes(expr),
        false => Transformed::no(expr),
    }
}
