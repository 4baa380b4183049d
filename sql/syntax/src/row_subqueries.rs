//! Rewrites `x = ANY (SELECT …)` as `x IN (SELECT …)`, and rewrites forms of IN that DataFusion
//! would refuse. DataFusion accepts `x IN (SELECT …)` but not `x IN (VALUES …)`, and `(a, b)` only
//! if the first value is a column or a literal. In `(a, b) = (SELECT c, d …)`, each column gets a
//! subquery of its own.

use std::borrow::Cow;
use std::ops::ControlFlow;

use sqlparser::ast::{
    BinaryOperator, Distinct, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    Ident, Query, SelectItem, SetExpr, TableAliasColumnDef, TableFactor, Value,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use crate::names;
use crate::visitors::visit_expressions;

/// The alias of a subquery that must have exactly as many columns as the alias names.
pub const ALL_COLUMNS: &str = "$columns";

/// Returns the values in `(a, b)` or `ROW(a, b)`.
pub fn row(expr: &Expr) -> Option<Cow<'_, [Expr]>> {
    match expr {
        Expr::Tuple(values) if !values.is_empty() => Some(Cow::Borrowed(values)),
        Expr::Function(Function {
            name,
            args: FunctionArguments::List(list),
            ..
        }) if name.to_string().eq_ignore_ascii_case("row") => {
            let values = list.args.iter().map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value.clone()),
                _ => None,
            });
            let values: Option<Vec<Expr>> = values.collect();
            values.filter(|values| !values.is_empty()).map(Cow::Owned)
        }
        _ => None,
    }
}

/// Returns `left IN (SELECT …)` for `left = ANY (SELECT …)`, and `left NOT IN (SELECT …)` for
/// `left <> ALL (SELECT …)`. Returns `None` for other comparisons.
pub fn quantified(left: &Expr, op: &BinaryOperator, right: &Expr, is_all: bool) -> Option<Expr> {
    let subquery = match right {
        Expr::Nested(inner) => return quantified(left, op, inner, is_all),
        Expr::Subquery(subquery) => subquery,
        _ => return None,
    };
    let negated = match (op, is_all) {
        (BinaryOperator::Eq, false) => false,
        (BinaryOperator::NotEq, true) => true,
        _ => return None,
    };
    let unchanged = || is_in(left.clone(), Query::clone(subquery), negated);
    Some(member(left, subquery, negated).unwrap_or_else(unchanged))
}

/// Returns true if a row is compared with ANY or ALL of a subquery in a way that has no form with
/// IN, as in `(a, b) < ANY (SELECT …)`.
pub fn is_unsupported_comparison(expr: &Expr) -> bool {
    use BinaryOperator::{Eq, NotEq};
    let (left, right) = match expr {
        Expr::AnyOp { compare_op: Eq, .. }
        | Expr::AllOp {
            compare_op: NotEq, ..
        } => return false,
        Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. } => (left, right),
        _ => return false,
    };
    matches!(**right, Expr::Subquery(_)) && row(left).is_some_and(|values| values.len() > 1)
}

/// Returns `left [NOT] IN (subquery)` in a form that DataFusion accepts, or `None` if nothing has
/// to change.
pub fn member(left: &Expr, subquery: &Query, negated: bool) -> Option<Expr> {
    let has_list = matches!(*subquery.body, SetExpr::Values(_));
    let Some(values) = row(left) else {
        return match has_list {
            true => Some(is_in(left.clone(), selected(subquery)?, negated)),
            false => None,
        };
    };
    let is_accepted = matches!(
        values.first(),
        Some(Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::Value(_))
    );
    let mut values = values.into_owned();
    if let [value] = values.as_slice() {
        return Some(is_in(value.clone(), selected(subquery)?, negated));
    }
    if is_accepted && !has_list {
        let is_row = matches!(left, Expr::Tuple(_));
        return (!is_row).then(|| is_in(Expr::Tuple(values), subquery.clone(), negated));
    }
    // Subqueries in FROM cannot use the columns of outer queries, so wrap the subquery only if
    // necessary.
    let mut subquery = match accepts_column(subquery) {
        // Drop ORDER BY, because the column added below would shift positions such as `ORDER BY 1`.
        true => Query {
            order_by: None,
            ..subquery.clone()
        },
        false => selected(subquery)?,
    };
    if !is_accepted {
        // Add a first value and a first column that are always equal.
        let SetExpr::Select(select) = &mut *subquery.body else {
            return None;
        };
        let one = Expr::Value(Value::Number("1".to_owned(), false).into());
        values.insert(0, one.clone());
        let item = SelectItem::ExprWithAlias {
            expr: one,
            alias: Ident::new("$row"),
        };
        select.projection.insert(0, item);
    }
    Some(is_in(Expr::Tuple(values), subquery, negated))
}

/// Returns true if a query finds the same rows without its ORDER BY and with a new first column.
fn accepts_column(query: &Query) -> bool {
    let SetExpr::Select(select) = &*query.body else {
        return false;
    };
    // A number, as in `GROUP BY 1`, can be the position of a column.
    let numbers = visit_expressions(&select.group_by, |part| match part {
        Expr::Value(literal) if matches!(literal.value, Value::Number(..)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    numbers.is_continue()
        && !matches!(select.distinct, Some(Distinct::On(_)))
        && query.limit_clause.is_none()
        && query.fetch.is_none()
}

/// Returns a subquery for each of the `count` columns of `(SELECT a, b …)`. All of them find the
/// same row. Returns `None` for other expressions, and if a function such as `random()` could
/// return different rows.
pub fn columns(expr: &Expr, count: usize) -> Option<Vec<Expr>> {
    let Expr::Subquery(query) = expr else {
        return None;
    };
    let changes = visit_expressions(query, |part| match part {
        Expr::Function(call) if names::is_changing(call) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    match changes {
        ControlFlow::Continue(()) => columns_of(query, count),
        ControlFlow::Break(()) => None,
    }
}

/// Returns a subquery for each of the `count` columns of a query.
pub fn columns_of(query: &Query, count: usize) -> Option<Vec<Expr>> {
    let all: Vec<Ident> = (0..count)
        .map(|at| Ident::with_quote('"', format!("?{at}")))
        .collect();
    let column = |name: &Ident| {
        let mut outer = selected(query)?;
        let SetExpr::Select(select) = &mut *outer.body else {
            return None;
        };
        let item = Expr::Identifier(name.clone());
        select.projection = vec![SelectItem::UnnamedExpr(item)];
        if let TableFactor::Derived { alias, .. } = &mut select.from.first_mut()?.relation {
            let columns = all.iter().map(|name| TableAliasColumnDef {
                name: name.clone(),
                data_type: None,
            });
            let alias = alias.as_mut()?;
            alias.name = Ident::with_quote('"', ALL_COLUMNS);
            alias.columns = columns.collect();
        }
        Some(Expr::Subquery(Box::new(outer)))
    };
    all.iter().map(column).collect()
}

fn is_in(expr: Expr, subquery: Query, negated: bool) -> Expr {
    Expr::InSubquery {
        expr: Box::new(expr),
        subquery: Box::new(subquery),
        negated,
    }
}

/// Returns `SELECT * FROM (query)`.
pub fn selected(query: &Query) -> Option<Query> {
    let mut outer = Parser::new(&PostgreSqlDialect {})
        .try_with_sql("SELECT * FROM (SELECT 1) AS \"$rows\"")
        .and_then(|mut parser| parser.parse_query())
        .ok()?;
    if let SetExpr::Select(select) = &mut *outer.body
        && let TableFactor::Derived { subquery, .. } = &mut select.from.first_mut()?.relation
    {
        **subquery = query.clone();
    }
    Some(*outer)
}
