//! Names result columns as PostgreSQL does.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_syntax::column_names::{column_name, projection};
use sql_syntax::numbered_names::REPEATED;
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sql_syntax::{names, row_subqueries};
use sqlparser::ast::{
    Distinct, Expr, Ident, OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr,
    TableWithJoins, VisitorMut,
};
use types::{Error, ErrorCode, Result};

use super::row_fields::is_expansion;
use super::{parentheses, refusals, set_functions};
pub use sql_syntax::column_names::{item, of_expr};
pub use sql_syntax::numbered_names::{numbered, shown, without_numbers};

/// Replaces the planner's column names with PostgreSQL's.
pub fn rename(query: &Query, columns: &mut [String]) {
    for column in &mut *columns {
        column.truncate(shown(column).len());
    }
    let Some(items) = projection(&query.body) else {
        return;
    };
    let wildcard = |item: &SelectItem| {
        is_expansion(item)
            || matches!(
                item,
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
            )
    };
    let (count, width) = (items.len(), columns.len());
    // A wildcard stands for any number of columns, so count from the nearer end.
    let first = items.iter().position(wildcard).unwrap_or(count);
    let last = items.iter().rposition(wildcard).map_or(count, |at| at + 1);
    if first == count && count != width {
        // One item stands for several columns, and the query does not contain their names.
        return;
    }
    for (at, item) in items.iter().enumerate() {
        let column = if at < first {
            Some(at)
        } else if at >= last {
            (width + at).checked_sub(count)
        } else {
            None
        };
        let name = match item {
            SelectItem::UnnamedExpr(expr) => of_expr(expr),
            SelectItem::ExprWithAlias { alias, .. } => names::fold(alias),
            _ => continue,
        };
        if let Some(column) = column.and_then(|at| columns.get_mut(at)) {
            *column = name;
        }
    }
}

/// Prefix of the temporary names that [`resolve_order`] gives to the result columns of a subquery.
const RENAMED: &str = "$renamed_";

/// Gives each computed column its PostgreSQL name as an alias, in the query and all subqueries, so
/// that other parts of the query can refer to it. A repeated name also gets a number, which
/// [`shown`] removes.
///
/// In a subquery, all columns with a repeated name get a number. The outer query therefore cannot
/// refer to one of them by this name, which would be ambiguous.
///
/// If `all` is false, other plain columns such as `a.id, b.id` keep their names. The planner
/// accepts this in most places, and [`is_duplicate_name`] recognises its error in the others.
///
/// # Errors
/// `INVALID_SQL` if the ORDER BY of a subquery calculates with a name that is both a table's column
/// and a result column.
pub fn assign(query: &mut Query, all: bool) -> Result<()> {
    match visit_mut(query, &mut Namer { all, depth: 0 }) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Namer {
    all: bool,
    /// Nesting depth of the query that is being visited, from 1.
    depth: usize,
}

impl VisitorMut for Namer {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        parentheses::merge(query);
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        if let SetExpr::Select(select) = &mut *query.body
            && let Some(Distinct::On(keys)) = &mut select.distinct
        {
            for key in keys {
                if let Expr::Identifier(name) = key
                    && let Some(alias) = numbered_alias(&select.projection, &names::fold(name))
                {
                    *name = alias;
                }
            }
        }
        let (SetExpr::Select(select), Some(order_by)) = (&mut *query.body, &mut query.order_by)
        else {
            return ControlFlow::Continue(());
        };
        let is_subquery = self.depth > 0;
        let renamed = resolve_order(select, order_by, is_subquery);
        let Some(first) = renamed.first().filter(|_| is_subquery) else {
            return ControlFlow::Continue(());
        };
        match with_names(query) {
            Some(named) => {
                *query = named;
                ControlFlow::Continue(())
            }
            None => {
                let message = format!(
                    "ORDER BY uses \"{first}\", which is also the name of a result column; rename \
                     the result column"
                );
                ControlFlow::Break(Error::new(ErrorCode::InvalidSql, message))
            }
        }
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        let items = &mut select.projection;
        let has_wildcard = items.iter().any(|item| {
            is_expansion(item)
                || matches!(
                    item,
                    SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
                )
        });
        // The planner computes the results of set-returning functions beside the columns of the
        // tables, which can have the same names as result columns.
        let is_expanded = self.depth <= 1 && items.iter().any(returns_rows);
        let repeated = match self.depth {
            0 | 1 => BTreeSet::new(),
            _ => repeated_names(items),
        };
        let columns = items.iter().filter_map(|item| match item {
            SelectItem::UnnamedExpr(expr) if !self.all => column_name(expr),
            _ => None,
        });
        let mut taken: BTreeSet<String> = columns.chain(repeated.iter().cloned()).collect();
        for (at, item) in items.iter_mut().enumerate() {
            let (expr, name) = match item {
                SelectItem::UnnamedExpr(expr)
                    if !self.all
                        && column_name(expr).is_some_and(|name| !repeated.contains(&name)) =>
                {
                    continue;
                }
                SelectItem::UnnamedExpr(expr) => {
                    let name = of_expr(expr);
                    (expr, name)
                }
                SelectItem::ExprWithAlias { expr, alias } => {
                    let name = names::fold(alias);
                    (expr, name)
                }
                _ => continue,
            };
            let is_taken =
                !taken.insert(name.clone()) || (self.all && (has_wildcard || is_expanded));
            let name = match is_taken {
                true => numbered(&name, at),
                false => name,
            };
            let alias = Ident::with_quote('"', name);
            let expr = expr.clone();
            *item = SelectItem::ExprWithAlias { expr, alias };
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if an item calls a set-returning function.
pub fn returns_rows(item: &SelectItem) -> bool {
    let found = visit_expressions(item, |expr| match expr {
        Expr::Function(call) => {
            let name = call.name.0.last().and_then(|name| name.as_ident());
            let returns_rows = |name: &Ident| {
                let name = names::fold(name);
                name == "unnest" || set_functions::returns_rows(&name)
            };
            match name.is_some_and(returns_rows) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Returns the names that several items have. A wildcard has none.
fn repeated_names(items: &[SelectItem]) -> BTreeSet<String> {
    let mut taken = BTreeSet::new();
    let names = items.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Some(of_expr(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(names::fold(alias)),
        _ => None,
    });
    names.filter(|name| !taken.insert(name.clone())).collect()
}

/// Resolves ORDER BY as PostgreSQL does. An expression that equals a result column refers to it.
/// Names inside other expressions, and qualified names such as `t.a`, refer to the table's columns.
/// The planner would prefer result columns, so these get new names. Returns their former names.
fn resolve_order(select: &mut Select, order_by: &mut OrderBy, is_subquery: bool) -> Vec<String> {
    let mut renamed = Vec::new();
    let OrderByKind::Expressions(keys) = &mut order_by.kind else {
        return renamed;
    };
    let items = &mut select.projection;
    for at in 0..keys.len() {
        // A name in parentheses also means a result column.
        if let Expr::Nested(inner) = &keys[at].expr
            && matches!(**inner, Expr::Identifier(_))
        {
            keys[at].expr = Expr::clone(inner);
        }
        if let Expr::Identifier(name) = &keys[at].expr {
            if let Some(alias) = numbered_alias(items, &names::fold(name)) {
                keys[at].expr = Expr::Identifier(alias);
            }
            continue;
        }
        if matches!(keys[at].expr, Expr::Value(_)) {
            continue;
        }
        let shown = items.iter().find_map(|item| match item {
            SelectItem::ExprWithAlias { expr, alias } if *expr == keys[at].expr => Some(alias),
            _ => None,
        });
        if let Some(alias) = shown {
            keys[at].expr = Expr::Identifier(alias.clone());
            continue;
        }
        for item in &mut *items {
            let is_outer = is_subquery && alias_outer_column(item, &select.from, &keys[at].expr);
            let SelectItem::ExprWithAlias { expr, alias } = item else {
                continue;
            };
            let name = names::fold(alias);
            let is_same = !is_outer && column_name(expr).as_ref() == Some(&name);
            if is_same || !is_named(&keys[at].expr, &name) {
                continue;
            }
            let new = match is_subquery {
                true => format!("{RENAMED}{name}"),
                false => format!("{name}{REPEATED}"),
            };
            *alias = Ident::with_quote('"', new);
            for key in &mut *keys {
                if matches!(&key.expr, Expr::Identifier(ident) if names::fold(ident) == name) {
                    key.expr = Expr::Identifier(alias.clone());
                }
            }
            renamed.push(name);
        }
    }
    renamed
}

/// Returns true if `item` is a column of an outer query, such as `a.k`, and `key` contains its bare
/// name, which may mean a column of `from`. The item then gets an alias if it has none.
fn alias_outer_column(item: &mut SelectItem, from: &[TableWithJoins], key: &Expr) -> bool {
    let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = &*item else {
        return false;
    };
    let Expr::CompoundIdentifier(parts) = expr else {
        return false;
    };
    let [.., table, column] = parts.as_slice() else {
        return false;
    };
    let uses = visit_expressions(key, |part| match part {
        Expr::Identifier(name) if names::fold(name) == names::fold(column) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    if uses.is_continue()
        || from
            .iter()
            .any(|own| refusals::defines(own, &names::fold(table)))
    {
        return false;
    }
    if matches!(item, SelectItem::UnnamedExpr(_)) {
        let (expr, alias) = (expr.clone(), column.clone());
        *item = SelectItem::ExprWithAlias { expr, alias };
    }
    true
}

/// Returns the alias of the result column that is shown with this name, if the alias has a number.
/// Other columns with the name must have the same expression.
fn numbered_alias(items: &[SelectItem], name: &str) -> Option<Ident> {
    let mut aliases = items.iter().filter_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } if shown(&alias.value) == name => {
            Some((expr, alias))
        }
        _ => None,
    });
    let (expr, alias) = aliases.next().filter(|(_, alias)| alias.value != name)?;
    aliases
        .all(|(other, _)| other == expr)
        .then(|| alias.clone())
}

/// Wraps a subquery in a query that restores the column names that [`resolve_order`] has changed.
/// Returns `None` if the subquery has a wildcard, because its columns are not known yet.
fn with_names(query: &Query) -> Option<Query> {
    let names = projection(&query.body)?.iter().map(|item| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.clone()),
        SelectItem::UnnamedExpr(Expr::Identifier(name)) => Some(name.clone()),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().cloned(),
        _ => None,
    });
    let items = names.map(|name| {
        let name = name?;
        let alias = match name.value.strip_prefix(RENAMED) {
            Some(former) => Ident::with_quote('"', former),
            None => name.clone(),
        };
        let expr = Expr::Identifier(name);
        Some(SelectItem::ExprWithAlias { expr, alias })
    });
    let items = items.collect::<Option<Vec<SelectItem>>>()?;
    let mut outer = row_subqueries::selected(query)?;
    if let SetExpr::Select(select) = &mut *outer.body {
        select.projection = items;
    }
    Some(outer)
}

/// Returns true if the expression contains this name, with or without a table before it.
fn is_named(expr: &Expr, name: &str) -> bool {
    let found = visit_expressions(expr, |part| match column_name(part) {
        Some(found) if found == name => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}
