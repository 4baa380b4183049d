//! Lets a subquery with UNNEST give a value the name of a column that it reads, as in
//! `(SELECT unnest(a), NOT t.b AS b FROM t) AS s`.
//!
//! DataFusion calculates the value before the UNNEST, beside the column, and then finds the name
//! twice. So the subquery uses another name, and the list after its alias has the real one.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sqlparser::ast::{
    Expr, GroupByExpr, Ident, Query, SelectItem, SetExpr, TableAlias, TableAliasColumnDef,
    TableFactor, VisitorMut,
};

use super::result_names;
use super::set_functions::is_unnest;

/// Renames such values in all subqueries in FROM and WITH.
pub fn rename(query: &mut Query) {
    let _: ControlFlow<()> = visit_mut(query, &mut Renamer);
}

struct Renamer;

impl VisitorMut for Renamer {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for named in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            rename_in(&mut named.query, &mut named.alias);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived {
            subquery,
            alias: Some(alias),
            ..
        } = factor
        {
            rename_in(subquery, alias);
        }
        ControlFlow::Continue(())
    }
}

fn rename_in(query: &mut Query, alias: &mut TableAlias) -> Option<()> {
    let SetExpr::Select(select) = &mut *query.body else {
        return None;
    };
    // These clauses can use the names.
    let is_ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
    (is_ungrouped && query.order_by.is_none()).then_some(())?;
    let (mut columns, mut has_unnest) = (BTreeSet::new(), false);
    let _: ControlFlow<()> = visit_expressions(&select.projection, |expr| {
        match expr {
            Expr::Identifier(name) => columns.extend([fold(name)]),
            Expr::CompoundIdentifier(parts) => columns.extend(parts.last().map(fold)),
            Expr::Function(function) => has_unnest |= is_unnest(&function.name),
            _ => {}
        }
        ControlFlow::Continue(())
    });
    let is_taken = |item: &SelectItem| match item {
        SelectItem::ExprWithAlias { alias, .. } => columns.contains(&fold(alias)),
        _ => false,
    };
    (has_unnest && select.projection.iter().any(is_taken)).then_some(())?;
    let names = select.projection.iter().map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Some(Ident::with_quote('"', result_names::of_expr(expr))),
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.clone()),
        _ => None,
    });
    let names: Vec<Ident> = names.collect::<Option<_>>()?;
    for name in names.into_iter().skip(alias.columns.len()) {
        let data_type = None;
        alias.columns.push(TableAliasColumnDef { name, data_type });
    }
    for (at, item) in select.projection.iter_mut().enumerate() {
        if is_taken(item)
            && let SelectItem::ExprWithAlias { alias, .. } = item
        {
            *alias = Ident::with_quote('"', format!("$value{at}"));
        }
    }
    Some(())
}
