//! Plans the functions and operators of text search, such as `to_tsvector` and `@@`.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::logical_plan::Join;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, LogicalPlanBuilder};
use sql_functions::expr_types::ExprTypes;
use sql_functions::search::{self, Arg};
use sql_functions::values::{convert, enums, lists};
use sqlparser::ast::BinaryOperator;
use types::opaque::OpaqueType;
use types::value::DataType;

use super::comparable::is_text_literal;
use super::conversion::conversion;
use super::opaque::type_of;
use crate::plan_visitors::{any_operator, transform_plan};

/// Returns `left op right`, or `None` if text search has no such operator for the operands.
///
/// # Errors
/// `TYPE_MISMATCH` if a string literal is not a value of its type.
pub fn operator(
    left: &Expr,
    op: &BinaryOperator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    let is_ours = match op {
        BinaryOperator::AtAt => true,
        // Other types have these operators too, so literals alone do not choose them.
        BinaryOperator::StringConcat | BinaryOperator::PGOverlap | BinaryOperator::Custom(_) => {
            type_of(left, schema).is_some() || type_of(right, schema).is_some()
        }
        _ => false,
    };
    match is_ours {
        true => plan_call(&op.to_string(), &[left.clone(), right.clone()], schema),
        false => Ok(None),
    }
}

/// Returns the call of a function, or `None` if text search has none for these arguments.
///
/// # Errors
/// `TYPE_MISMATCH` if a string literal is not a value of its type.
pub fn plan_call(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let mut overloads = search::overloads(name).into_iter();
    let Some(overload) = overloads.find(|overload| {
        let mut pairs = overload.args.iter().zip(args);
        overload.args.len() == args.len() && pairs.all(|(of, arg)| accepts(*of, arg, schema))
    }) else {
        return Ok(None);
    };
    let converted = overload.args.iter().zip(args).map(|(of, arg)| {
        let to = Arc::new(convert::field("", of.data_type(), true));
        match arg {
            Expr::Placeholder(param) if param.field.is_none() => {
                let typed = Placeholder::new_with_field(param.id.clone(), Some(to));
                Ok(Expr::Placeholder(typed))
            }
            _ if lists::data_type(&*arg.field(schema)?) == of.data_type() => Ok(arg.clone()),
            _ => conversion(arg.clone(), &to, false, schema),
        }
    });
    let converted = converted.collect::<Result<Vec<Expr>>>()?;
    Ok(Some(overload.function().call(converted)))
}

/// Returns true if an argument has the type, or is converted to it.
fn accepts(of: Arg, arg: &Expr, schema: &DFSchema) -> bool {
    let Ok(field) = arg.field(schema) else {
        return false;
    };
    if is_text_literal(arg) || field.data_type().is_null() {
        return true;
    }
    let given = type_of(arg, schema).map_or_else(|| lists::data_type(&field), DataType::Opaque);
    match (of, given) {
        // Some drivers declare all strings as texts.
        (Arg::Config, DataType::Text) => true,
        (Arg::Weights, DataType::Array(element)) => DataType::from(element).is_numeric(),
        (Arg::Normalization, given) => given.is_whole(),
        // An expression can lose the name of its type. The function checks the values.
        (Arg::Config | Arg::Document | Arg::Query, DataType::Enum) => enums::of(&field).is_none(),
        (of, given) => of.data_type() == given,
    }
}

/// Replaces a join with a constant TSQUERY, as in `FROM docs, to_tsquery('cat') query`, by a column
/// with this constant. The join would collect all rows of `docs` before it filters them.
pub fn inline_queries(plan: LogicalPlan) -> Result<LogicalPlan> {
    let planned = transform_plan(plan, |node| {
        let rows = match &node {
            LogicalPlan::Join(join) => without_join(join)?,
            _ => None,
        };
        Ok(rows.map_or(Transformed::no(node), Transformed::yes))
    })?;
    Ok(planned.data)
}

fn without_join(join: &Join) -> Result<Option<LogicalPlan>> {
    if join.join_type != JoinType::Inner || !join.on.is_empty() {
        return Ok(None);
    }
    let (rows, at, query) = match (constant_query(&join.left), constant_query(&join.right)) {
        (_, Some(query)) => (&join.left, join.left.schema().fields().len(), query),
        (Some(query), None) => (&join.right, 0, query),
        (None, None) => return Ok(None),
    };
    // A LATERAL subquery may use the query.
    if at == 0 && any_operator(rows, &|node| matches!(node, LogicalPlan::Subquery(_)))? {
        return Ok(None);
    }
    let columns = rows.schema().columns().into_iter();
    let mut columns: Vec<Expr> = columns.map(Expr::from).collect();
    columns.insert(at, query);
    let rows = LogicalPlanBuilder::from(Arc::clone(rows)).project(columns)?;
    match &join.filter {
        Some(filter) => rows.filter(filter.clone())?.build().map(Some),
        None => rows.build().map(Some),
    }
}

/// Returns the column of a table that consists of one constant TSQUERY, with its name.
fn constant_query(table: &LogicalPlan) -> Option<Expr> {
    let LogicalPlan::SubqueryAlias(named) = table else {
        return None;
    };
    let LogicalPlan::Projection(row) = &*named.input else {
        return None;
    };
    let ([query], [field]) = (row.expr.as_slice(), &named.schema.fields()[..]) else {
        return None;
    };
    let is_variable = |part: &Expr| {
        let is_known = matches!(part, Expr::Alias(_) | Expr::Literal(..) | Expr::Cast(_))
            || matches!(part, Expr::ScalarFunction(_) | Expr::BinaryExpr(_));
        Ok(!is_known || part.is_volatile_node())
    };
    let is_constant = convert::opaque_type(field) == Some(OpaqueType::TSQUERY)
        && matches!(&*row.input, LogicalPlan::EmptyRelation(of) if of.produce_one_row)
        && !query.exists(is_variable).ok()?;
    let table = Some(named.alias.clone());
    is_constant.then(|| query.clone().unalias().alias_qualified(table, field.name()))
}
