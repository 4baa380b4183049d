//! Lets HAVING make one group of all rows even if the query has no aggregate, as in
//! `SELECT 1 FROM t HAVING 1 < 2`. DataFusion requires one, so `count(*) >= 0` is added.

use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sqlparser::ast::{
    BinaryOperator, Expr, FunctionArg, FunctionArgExpr, GroupByExpr, Query, Select, Value,
    VisitorMut,
};

use super::set_functions::call;
use super::value_lists::has_query;

/// Adds the aggregate in a query and its subqueries.
pub fn translate(query: &mut Query) {
    let ControlFlow::Continue(()) = visit_mut(query, &mut Translator);
}

struct Translator;

impl VisitorMut for Translator {
    type Break = Infallible;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        if matches!(&select.group_by, GroupByExpr::Expressions(items, _) if items.is_empty())
            && let Some(condition) = select
                .having
                .take_if(|condition| !has_common_aggregate(condition))
        {
            let count = call(
                "count",
                vec![FunctionArg::Unnamed(FunctionArgExpr::Wildcard)],
            );
            let always = Expr::BinaryOp {
                left: Box::new(count),
                op: BinaryOperator::GtEq,
                right: Box::new(Expr::Value(Value::Number("0".to_owned(), false).into())),
            };
            select.having = Some(Expr::BinaryOp {
                left: Box::new(Expr::Nested(Box::new(condition))),
                op: BinaryOperator::And,
                right: Box::new(always),
            });
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if a condition certainly has an aggregate of its own query.
fn has_common_aggregate(condition: &Expr) -> bool {
    let found = visit_expressions(condition, |part| {
        let name = match part {
            Expr::Function(function) => function.name.0.last().and_then(|name| name.as_ident()),
            _ => None,
        };
        match name.map(fold).as_deref() {
            Some("avg" | "count" | "max" | "min" | "sum") => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    });
    found.is_break() && !has_query(condition)
}
