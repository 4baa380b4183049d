//! Recognises queries that call PostgreSQL's functions for advisory locks.

use std::ops::ControlFlow;

use sqlparser::ast::{
    CastKind, DataType as SqlType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, Query, SelectItem, SetExpr, Value as Literal,
};
use sqlparser::tokenizer::Location;
use types::Result;
use types::value::DataType;

use super::tokens::unsupported;
use crate::names::fold;
use crate::statement::{AdvisoryCall, AdvisoryFunction, AdvisoryLocks};
use crate::visitors::visit_expressions;

/// Returns the calls of advisory lock functions in a query, or `None` if it contains none. The
/// query must not contain anything else. A call within another expression is refused, because it
/// would block the thread that evaluates the expression until the lock is free.
///
/// # Errors
/// `INVALID_SQL` if there are other expressions or clauses.
pub(super) fn calls(query: &Query, at: Location) -> Result<Option<AdvisoryLocks>> {
    let first = visit_expressions(query, |expr| match expr {
        Expr::Function(function) => match function_of(function) {
            Some(function) => ControlFlow::Break(function),
            None => ControlFlow::Continue(()),
        },
        _ => ControlFlow::Continue(()),
    });
    let ControlFlow::Break(function) = first else {
        return Ok(None);
    };
    plain_calls(query).map(Some).ok_or_else(|| {
        let message = format!(
            "not supported: {name}() within another expression or with other clauses; write SELECT \
             {name}(…) alone",
            name = function.name
        );
        unsupported(&message, at)
    })
}

/// Returns the calls of a SELECT that contains nothing else, or `None` for other queries.
pub(super) fn plain_calls(query: &Query) -> Option<AdvisoryLocks> {
    let (mut calls, mut items, mut params) = (Vec::new(), Vec::new(), Vec::new());
    for (call, alias) in only_calls(query)? {
        let function = function_of(call)?;
        let arguments = arguments(call)?;
        if !function.takes(arguments.len()) {
            return None;
        }
        let (sql_type, data_type) = match arguments.len() {
            2 => (SqlType::Int(None), DataType::Int),
            _ => (SqlType::BigInt(None), DataType::BigInt),
        };
        calls.push(AdvisoryCall {
            column: alias.map_or_else(|| function.name.to_owned(), fold),
            function,
            arguments: arguments.len(),
        });
        for argument in arguments {
            if let Expr::Value(value) = argument
                && let Literal::Placeholder(name) = &value.value
            {
                params.push((name.clone(), data_type));
            }
            items.push(SelectItem::UnnamedExpr(Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(argument.clone()),
                data_type: sql_type.clone(),
                format: None,
            }));
        }
    }
    if items.is_empty() {
        items.push(SelectItem::UnnamedExpr(Expr::Value(Literal::Null.into())));
    }
    let mut arguments = query.clone();
    if let SetExpr::Select(select) = &mut *arguments.body {
        select.projection = items;
    }
    Some(AdvisoryLocks {
        calls,
        arguments: Box::new(arguments),
        params,
        settings: None,
    })
}

/// Returns the calls of functions with their aliases, if the query consists of nothing else.
pub(super) fn only_calls(query: &Query) -> Option<Vec<(&Function, Option<&Ident>)>> {
    let SetExpr::Select(select) = &*query.body else {
        return None;
    };
    let is_plain = query.with.is_none()
        && query.order_by.is_none()
        && query.limit_clause.is_none()
        && query.fetch.is_none()
        && query.locks.is_empty()
        && select.distinct.is_none()
        && select.from.is_empty()
        && select.selection.is_none()
        && select.having.is_none();
    if !is_plain {
        return None;
    }
    let calls = select.projection.iter().map(|item| match item {
        SelectItem::UnnamedExpr(Expr::Function(call)) => Some((call, None)),
        SelectItem::ExprWithAlias {
            expr: Expr::Function(call),
            alias,
        } => Some((call, Some(alias))),
        _ => None,
    });
    calls.collect()
}

fn function_of(call: &Function) -> Option<AdvisoryFunction> {
    let name = call.name.0.last()?.as_ident()?;
    AdvisoryFunction::named(&fold(name))
}

/// Returns the arguments of a call, or `None` if they are not plain expressions.
pub(super) fn arguments(call: &Function) -> Option<Vec<&Expr>> {
    let FunctionArguments::List(list) = &call.args else {
        return None;
    };
    let arguments = list.args.iter().map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    arguments.collect()
}
