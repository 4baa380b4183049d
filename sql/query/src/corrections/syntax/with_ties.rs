//! Rewrites `FETCH FIRST n ROWS WITH TIES`, which DataFusion does not support, as a condition for
//! the rank of each row: `QUALIFY rank() OVER (ORDER BY …) <= n`.

use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    BinaryOperator, DataType, Expr, Fetch, LimitClause, OrderBy, OrderByExpr, OrderByKind, Query,
    SelectItem, SetExpr, Value, VisitorMut, WindowSpec, WindowType,
};
use types::{Error, ErrorCode, Result, SqlState};

use super::copies::{Copies, count_copied};
use super::ordered_sets::cast;
use super::result_names::returns_rows;
use super::set_functions::{call, unnamed};

/// Rewrites the clause in a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` if the query has no ORDER BY, or is not a plain SELECT.
pub fn translate(query: &mut Query) -> Result<()> {
    let mut translator = Translator {
        copies: Copies::default(),
    };
    match visit_mut(query, &mut translator) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Translator {
    copies: Copies,
}

impl VisitorMut for Translator {
    type Break = Error;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let fetch = query.fetch.take_if(|fetch| fetch.with_ties);
        match fetch.map_or(Ok(()), |fetch| self.rewrite(query, fetch)) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

impl Translator {
    fn rewrite(&mut self, query: &mut Query, fetch: Fetch) -> Result<()> {
        let invalid = |message: &str| Error::new(ErrorCode::InvalidSql, message);
        let Some(OrderBy {
            kind: OrderByKind::Expressions(keys),
            ..
        }) = &query.order_by
        else {
            return Err(invalid(
                "WITH TIES cannot be specified without ORDER BY clause",
            ));
        };
        let select = match &mut *query.body {
            SetExpr::Select(select) if select.distinct.is_none() && !fetch.percent => select,
            _ => {
                let message = "not supported: WITH TIES after DISTINCT, UNION, INTERSECT or \
                               EXCEPT; use a subquery";
                return Err(SqlState::Unsupported.invalid(message));
            }
        };
        if select.projection.iter().any(returns_rows) {
            let message = "not supported: WITH TIES and a set-returning function in the select \
                           list; use a subquery";
            return Err(SqlState::Unsupported.invalid(message));
        }
        let keys = keys.iter().map(|key| -> Result<OrderByExpr> {
            let expr = selected(&select.projection, &key.expr)?;
            Ok(OrderByExpr {
                expr,
                ..key.clone()
            })
        });
        let keys = keys.collect::<Result<Vec<OrderByExpr>>>()?;
        self.copies
            .add(keys.iter().map(|key| count_copied(&key.expr)).sum())?;
        let number = |digits: &str| Expr::Value(Value::Number(digits.to_owned(), false).into());
        let rows = fetch.quantity.unwrap_or_else(|| number("1"));
        // A parameter that is NULL stands for all rows.
        if matches!(&rows, Expr::Value(rows) if rows.value == Value::Null) {
            return Ok(());
        }
        let mut last = cast(rows, DataType::BigInt(None));
        if let Some(LimitClause::LimitOffset {
            offset: Some(offset),
            ..
        }) = &query.limit_clause
        {
            // OFFSET NULL omits no rows.
            let offset = cast(offset.value.clone(), DataType::BigInt(None));
            let offset = call("coalesce", vec![unnamed(offset), unnamed(number("0"))]);
            last = binary(last, BinaryOperator::Plus, offset);
        }
        select.qualify = Some(binary(rank(keys), BinaryOperator::LtEq, last));
        Ok(())
    }
}

/// Returns the expression to which a key of ORDER BY refers: a result column with this name or
/// number, or else the key itself.
///
/// # Errors
/// `INVALID_SQL` for a number if the query selects `*` before the column.
fn selected(items: &[SelectItem], key: &Expr) -> Result<Expr> {
    let found = match key {
        Expr::Identifier(name) => items.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if fold(alias) == fold(name) => Some(expr),
            _ => None,
        }),
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) => numbered(items, digits)?,
            _ => None,
        },
        _ => None,
    };
    Ok(found.unwrap_or(key).clone())
}

/// Returns the result column with this number. The planner refuses numbers without a column.
fn numbered<'i>(items: &'i [SelectItem], digits: &str) -> Result<Option<&'i Expr>> {
    let number = digits.parse().unwrap_or(0);
    let mut column = None;
    for item in items.iter().take(number) {
        column = match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
            _ => {
                let message = format!(
                    "not supported: WITH TIES after * and ORDER BY {digits}; write the name of the \
                     column"
                );
                return Err(SqlState::Unsupported.invalid(message));
            }
        };
    }
    Ok(column)
}

fn rank(order_by: Vec<OrderByExpr>) -> Expr {
    let mut rank = call("rank", Vec::new());
    if let Expr::Function(function) = &mut rank {
        function.over = Some(WindowType::WindowSpec(WindowSpec {
            window_name: None,
            partition_by: Vec::new(),
            order_by,
            window_frame: None,
        }));
    }
    rank
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(left),
        op,
        right: Box::new(right),
    }
}
