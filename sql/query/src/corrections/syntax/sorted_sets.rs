//! Rewrites queries whose ORDER BY or DISTINCT ON uses the results of set-returning functions. A
//! subquery computes the rows with all keys, and the query sorts them.

use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::row_subqueries::selected;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    Distinct, Expr, Ident, OrderByKind, Query, SelectItem, SetExpr, TableAliasColumnDef,
    TableFactor, Value, VisitorMut,
};

use super::result_names::of_expr;
pub use sql_syntax::set_returning::has_rows;

/// Rewrites a query and its subqueries.
pub fn translate(query: &mut Query) {
    let _: ControlFlow<()> = visit_mut(query, &mut Translator);
}

struct Translator;

impl VisitorMut for Translator {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if is_needed(query)
            && let Some(sorted) = sorted(query)
        {
            *query = sorted;
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if DataFusion cannot run the query. It can sort by a result column with such a
/// function, unless there is a DISTINCT ON.
fn is_needed(query: &Query) -> bool {
    let SetExpr::Select(select) = &*query.body else {
        return false;
    };
    let sorted = match query.order_by.as_ref().map(|order| &order.kind) {
        Some(OrderByKind::Expressions(keys)) => keys.as_slice(),
        _ => &[],
    };
    let mut keys = sorted.iter().map(|key| &key.expr);
    let items = &select.projection;
    match &select.distinct {
        None | Some(Distinct::All) => keys.any(has_rows),
        Some(Distinct::On(on)) => {
            let is_set = |key: &Expr| {
                has_rows(key) || position(items, key).is_some_and(|at| has_rows(&items[at]))
            };
            items.iter().any(has_rows) && keys.chain(on).any(is_set)
        }
        Some(_) => false,
    }
}

/// Returns the name of a result column, or `None` for `*`.
fn name_of(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(names::fold(alias)),
        SelectItem::UnnamedExpr(expr) => Some(of_expr(expr)),
        _ => None,
    }
}

/// Returns the position of the result column that a key names, numbers or repeats.
fn position(items: &[SelectItem], key: &Expr) -> Option<usize> {
    let named = match key {
        Expr::Identifier(name) => {
            let name = Some(names::fold(name));
            items.iter().position(|item| name_of(item) == name)
        }
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) => digits.parse::<usize>().ok()?.checked_sub(1),
            _ => None,
        },
        _ => None,
    };
    let is_same = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => expr == key,
        _ => false,
    };
    named
        .filter(|at| *at < items.len())
        .or_else(|| items.iter().position(is_same))
}

fn column(at: usize) -> Ident {
    Ident::with_quote('"', format!("$column {at}"))
}

/// Returns the rewritten query, or `None` if it has a `*`, whose columns are not known yet.
fn sorted(query: &Query) -> Option<Query> {
    let mut rows = query.clone();
    let (mut order_by, limit_clause) = (rows.order_by.take(), rows.limit_clause.take());
    let SetExpr::Select(select) = &mut *rows.body else {
        return None;
    };
    let names: Vec<String> = select
        .projection
        .iter()
        .map(name_of)
        .collect::<Option<_>>()?;
    let mut distinct = select.distinct.take();
    let mut keys: Vec<&mut Expr> = Vec::new();
    if let Some(Distinct::On(on)) = &mut distinct {
        keys.extend(on);
    }
    if let Some(OrderByKind::Expressions(sorted)) = order_by.as_mut().map(|order| &mut order.kind) {
        keys.extend(sorted.iter_mut().map(|key| &mut key.expr));
    }
    let items = &mut select.projection;
    for key in keys {
        let at = position(items, key).unwrap_or(items.len());
        let expr = std::mem::replace(key, Expr::Identifier(column(at)));
        if at == items.len() {
            // This is a number that no result column has.
            if matches!(expr, Expr::Value(_)) {
                return None;
            }
            items.push(SelectItem::ExprWithAlias {
                expr,
                alias: column(at),
            });
        }
    }
    let width = items.len();
    let mut outer = Query {
        order_by,
        limit_clause,
        ..selected(&rows)?
    };
    let SetExpr::Select(select) = &mut *outer.body else {
        return None;
    };
    if let TableFactor::Derived {
        alias: Some(alias), ..
    } = &mut select.from.first_mut()?.relation
    {
        let columns = (0..width).map(|at| TableAliasColumnDef {
            name: column(at),
            data_type: None,
        });
        alias.columns = columns.collect();
    }
    let items = names
        .into_iter()
        .enumerate()
        .map(|(at, name)| SelectItem::ExprWithAlias {
            expr: Expr::Identifier(column(at)),
            alias: Ident::with_quote('"', name),
        });
    (select.projection, select.distinct) = (items.collect(), distinct);
    Some(outer)
}
