//! Rewrites `lag(x, n, default)` and `lead` if the default is not a constant, which DataFusion
//! requires: `CASE WHEN lag(true, n, false) THEN lag(x, n) ELSE default END`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::helpers::attached_token::AttachedToken;
use datafusion::sql::sqlparser::ast::{
    CaseWhen, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Value,
};
use types::Result;

use super::copies::{Copies, count_copied};
use super::set_functions::{names_column, unnamed};
use super::value_lists::has_query;
use crate::names::fold;
use crate::visitors::visit_expressions_mut;

/// Rewrites the calls in a query and its subqueries.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the copies of their windows become too large.
pub fn translate(query: &mut Query) -> Result<()> {
    let mut copies = Copies::default();
    let translated = visit_expressions_mut(query, |expr| {
        if let Expr::Function(call) = expr
            && let Some((value, offset, default)) = arguments(call)
        {
            if let Err(error) = copies.add(count_copied(call)) {
                return ControlFlow::Break(error);
            }
            let truth = |is_true| Expr::Value(Value::Boolean(is_true).into());
            let when = CaseWhen {
                condition: with_arguments(call, &[&truth(true), offset, &truth(false)]),
                result: with_arguments(call, &[value, offset]),
            };
            *expr = Expr::Case {
                case_token: AttachedToken::empty(),
                end_token: AttachedToken::empty(),
                operand: None,
                conditions: vec![when],
                else_result: Some(Box::new(default.clone())),
            };
        }
        ControlFlow::Continue(())
    });
    translated.break_value().map_or(Ok(()), Err)
}

/// Returns the value, the offset and the default of a call that needs the rewrite.
fn arguments(call: &Function) -> Option<(&Expr, &Expr, &Expr)> {
    let (FunctionArguments::List(list), Some(_), None) =
        (&call.args, &call.over, &call.null_treatment)
    else {
        return None;
    };
    let [value, offset, default] = list.args.as_slice() else {
        return None;
    };
    let name = fold(call.name.0.last()?.as_ident()?);
    let (value, offset, default) = (plain(value)?, plain(offset)?, plain(default)?);
    let varies = names_column(default) || has_query(default);
    (matches!(&*name, "lag" | "lead") && varies).then_some((value, offset, default))
}

fn plain(argument: &FunctionArg) -> Option<&Expr> {
    match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    }
}

fn with_arguments(call: &Function, arguments: &[&Expr]) -> Expr {
    let mut call = call.clone();
    if let FunctionArguments::List(list) = &mut call.args {
        list.args = arguments.iter().map(|&of| unnamed(of.clone())).collect();
    }
    Expr::Function(call)
}
