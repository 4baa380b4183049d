//! Rewrites DISTINCT ON for DataFusion, which treats the number of a result column as a constant,
//! requires ORDER BY to begin with all the expressions in the same order, and does not sort the
//! rows of a query without ORDER BY.

use std::ops::ControlFlow;

use sql_catalog::work;
use sql_syntax::names::fold;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    Distinct, Expr, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Query, Select, SelectItem,
    SetExpr, Value, VisitorMut,
};
use types::{Error, Result, SqlState};

use super::copies::{Copies, count_copied};

/// Rewrites the clause in a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` if a number is not that of a result column, or if `*` comes before that column.
pub fn translate(query: &mut Query) -> Result<()> {
    match visit_mut(query, &mut Translator(Copies::default())) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Translator(Copies);

impl VisitorMut for Translator {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let replaced = self.replace_numbers(select);
        replaced.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let aligned = self.align(query);
        aligned.map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}

impl Translator {
    fn replace_numbers(&mut self, select: &mut Select) -> Result<()> {
        let Some(Distinct::On(exprs)) = &mut select.distinct else {
            return Ok(());
        };
        for expr in exprs {
            let Some(digits) = digits(expr) else {
                continue;
            };
            *expr = match numbered(&select.projection, digits) {
                Some(SelectItem::ExprWithAlias { alias, .. }) => Expr::Identifier(alias.clone()),
                Some(SelectItem::UnnamedExpr(column)) => {
                    self.0.add(count_copied(column))?;
                    column.clone()
                }
                _ => {
                    return Err(match select.projection.iter().all(|at| expr_of(at).is_some()) {
                        true => SqlState::InvalidColumnReference.invalid(format!("DISTINCT ON position {digits} is not in select list")),
                        false => SqlState::Unsupported.invalid(format!(
                            "not supported: DISTINCT ON ({digits}) with SELECT *; write the name \
                             of the column"
                        )),
                    });
                }
            };
        }
        Ok(())
    }

    /// Gives the expressions the order that they have in ORDER BY, and adds the remaining ones to
    /// an ORDER BY that is missing or has no other keys. The planner still checks that both clauses
    /// match.
    fn align(&mut self, query: &mut Query) -> Result<()> {
        let SetExpr::Select(select) = &mut *query.body else {
            return Ok(());
        };
        let Some(Distinct::On(exprs)) = &mut select.distinct else {
            return Ok(());
        };
        // PostgreSQL always sorts for DISTINCT ON, and tools such as drizzle-kit rely on that.
        let order = query.order_by.get_or_insert_with(|| OrderBy {
            kind: OrderByKind::Expressions(Vec::new()),
            interpolate: None,
        });
        let OrderByKind::Expressions(keys) = &mut order.kind else {
            return Ok(());
        };
        let items = &select.projection;
        for (at, key) in keys.iter().enumerate().take(exprs.len()) {
            work::step(exprs.len().saturating_mul(items.len()) / 100)?;
            let key = resolved(items, &key.expr);
            let mut rest = exprs[at..].iter();
            match rest.position(|expr| is_same(resolved(items, expr), key)) {
                Some(found) => exprs.swap(at, at + found),
                None => return Ok(()),
            }
        }
        for expr in exprs.iter().skip(keys.len()) {
            self.0.add(count_copied(expr))?;
            keys.push(OrderByExpr {
                expr: expr.clone(),
                options: OrderByOptions::default(),
                with_fill: None,
            });
        }
        Ok(())
    }
}

fn digits(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) => Some(digits),
            _ => None,
        },
        _ => None,
    }
}

fn expr_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

/// Returns the result column with this number, unless `*` comes before it.
fn numbered<'a>(items: &'a [SelectItem], digits: &str) -> Option<&'a SelectItem> {
    let items = items.get(..digits.parse::<usize>().ok()?)?;
    let is_plain = items.iter().all(|item| expr_of(item).is_some());
    items.last().filter(|_| is_plain)
}

/// Returns the expression of the result column that `key` names or numbers, or else the key itself.
fn resolved<'a>(items: &'a [SelectItem], key: &'a Expr) -> &'a Expr {
    let item = match key {
        Expr::Identifier(name) => items.iter().find(|item| {
            matches!(item, SelectItem::ExprWithAlias { alias, .. } if fold(alias) == fold(name))
        }),
        key => digits(key).and_then(|digits| numbered(items, digits)),
    };
    item.and_then(expr_of).unwrap_or(key)
}

/// Returns true if two expressions are equal, or name a column with and without its table.
fn is_same(left: &Expr, right: &Expr) -> bool {
    match (left, right) {
        (Expr::Identifier(left), Expr::Identifier(right)) => fold(left) == fold(right),
        (Expr::Identifier(name), Expr::CompoundIdentifier(parts))
        | (Expr::CompoundIdentifier(parts), Expr::Identifier(name)) => {
            parts.last().is_some_and(|last| fold(last) == fold(name))
        }
        _ => left == right,
    }
}
