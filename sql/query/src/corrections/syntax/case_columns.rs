//! Marks each CASE, so that it gets its type while the query is planned. DataFusion drops types
//! such as JSON from the result of a CASE, so the query or function around it would take the result
//! for a text. All of them are marked, because those in GROUP BY and DISTINCT ON must equal their
//! copies in other clauses.

use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query};

use super::arrays::wrap;

/// Name of the function whose argument is a CASE. The planner replaces its calls.
pub const CASE_COLUMN: &str = "$case_column";

/// Wraps each CASE in a call of [`CASE_COLUMN`], unless it is a result of another CASE. With a call
/// at each level, the time that DataFusion needs to find the type would double with each level.
pub fn mark(query: &mut Query) {
    let ControlFlow::<Infallible>::Continue(()) = visit_expressions_mut(query, |expr| {
        if let Expr::Case {
            conditions,
            else_result,
            ..
        } = expr
        {
            let thens = conditions.iter_mut().map(|when| &mut when.result);
            thens.chain(else_result.as_deref_mut()).for_each(unmark);
            wrap(expr, CASE_COLUMN);
        }
        ControlFlow::Continue(())
    });
}

fn unmark(expr: &mut Expr) {
    match expr {
        Expr::Nested(inner) => unmark(inner),
        Expr::Function(call) if names::last_part(&call.name).as_deref() == Some(CASE_COLUMN) => {
            if let FunctionArguments::List(list) = &mut call.args
                && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(case))) = list.args.pop()
            {
                *expr = case;
            }
        }
        _ => {}
    }
}
