//! Recognises queries that are valid in PostgreSQL, but for which the planner reports a mistake of
//! the user, such as a missing table. Their errors name the feature that is not supported instead.
//! If the query may really be wrong, the planner's error stays.

use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_expressions};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Query, Select,
    TableFactor, TableWithJoins, Visitor,
};

use super::using::{constraint, join_name};

/// Returns the message that replaces the planner's for this query, or `None` if there is no better
/// one. `is_aggregate` returns true for the names of aggregate functions.
pub fn explain(
    query: &Query,
    message: &str,
    is_aggregate: &dyn Fn(&str) -> bool,
) -> Option<String> {
    if message == "aggregate functions are not allowed in WHERE" {
        let text = "not supported: an aggregate of an outer query in the WHERE of a subquery; \
                    compute it in a subquery in FROM";
        let found = visit(query, &mut OuterAggregates(is_aggregate));
        return found.is_break().then(|| text.to_owned());
    }
    let of_column = || {
        message
            .strip_prefix("column \"")?
            .split_once("\" does not exist")
    };
    let name = match message.strip_prefix("missing FROM-clause entry for table \"") {
        Some(rest) => rest.strip_suffix('"')?,
        None => of_column()?.0,
    };
    let mut rows = WholeRows {
        name,
        scopes: Vec::new(),
        is_used: false,
    };
    let is_valid = visit(query, &mut rows).is_continue();
    (is_valid && rows.is_used).then(|| {
        format!("not supported: the whole row of \"{name}\" in this position; list the columns")
    })
}

/// Returns true if a query refers to this item of FROM by the name.
fn is_named(factor: &TableFactor, name: &str) -> bool {
    match (names::alias_of(factor), factor) {
        (Some(alias), _) => names::fold(&alias.name) == name,
        (None, TableFactor::Table { name: own, .. }) => {
            names::last_part(own).as_deref() == Some(name)
        }
        (
            None,
            TableFactor::NestedJoin {
                table_with_joins, ..
            },
        ) => defines(table_with_joins, name),
        _ => false,
    }
}

/// Returns true if one of the tables, or one of the joins with USING, has this name.
pub fn defines(from: &TableWithJoins, name: &str) -> bool {
    is_named(&from.relation, name)
        || from.joins.iter().any(|join| {
            let own = constraint(&join.join_operator).and_then(join_name);
            own.as_deref() == Some(name) || is_named(&join.relation, name)
        })
}

fn has_table(select: &Select, name: &str) -> bool {
    select.from.iter().any(|from| defines(from, name))
}

/// Returns `t` for the column `t.a`.
fn table_of(expr: &Expr) -> Option<String> {
    match expr {
        Expr::CompoundIdentifier(parts) => parts.iter().rev().nth(1).map(names::fold),
        _ => None,
    }
}

// ---- Whole rows -------------------------------------------------------------------------------

/// Looks for uses of the whole row of a table. Stops at a reference to the table from a place where
/// PostgreSQL cannot see it either.
struct WholeRows<'a> {
    name: &'a str,
    /// One scope for each enclosing SELECT. The innermost one is last.
    scopes: Vec<Scope>,
    is_used: bool,
}

/// Tells whether a SELECT has the table that [`WholeRows`] looks for.
struct Scope {
    has_table: bool,
    /// True if the table is among the items of FROM that have been visited.
    has_visited: bool,
    /// True if the visited part of the SELECT can see the table.
    is_visible: bool,
}

impl Visitor for WholeRows<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        let has_table = has_table(select, self.name);
        self.scopes.push(Scope {
            has_table,
            has_visited: false,
            is_visible: has_table,
        });
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, _: &Select) -> ControlFlow<()> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let Some(scope) = self.scopes.last_mut() {
            let is_lateral = !matches!(factor, TableFactor::Derived { lateral: false, .. });
            scope.is_visible = is_lateral && scope.has_visited;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let Some(scope) = self.scopes.last_mut() {
            scope.has_visited |= scope.has_table && is_named(factor, self.name);
            scope.is_visible = scope.has_table;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let is_meant = |table: &ObjectName| names::last_part(table).as_deref() == Some(self.name);
        let is_row = match expr {
            Expr::Identifier(name) => names::fold(name) == self.name,
            Expr::QualifiedWildcard(table, _) => is_meant(table),
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) => list.args.iter().any(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => is_meant(table),
                _ => false,
            }),
            _ => false,
        };
        self.is_used |= is_row;
        let is_reference = is_row || table_of(expr).as_deref() == Some(self.name);
        match is_reference && !self.scopes.iter().any(|scope| scope.is_visible) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}

// ---- Aggregates -------------------------------------------------------------------------------

/// Stops at a query whose result columns or HAVING contain a subquery with one of the query's own
/// aggregates in its WHERE. The function returns true for the names of aggregates.
struct OuterAggregates<'a>(&'a dyn Fn(&str) -> bool);

impl Visitor for OuterAggregates<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, outer: &Select) -> ControlFlow<()> {
        let mut subqueries = Subqueries {
            outer,
            is_aggregate: self.0,
        };
        visit(&outer.projection, &mut subqueries)?;
        visit(&outer.having, &mut subqueries)
    }
}

/// Stops at a subquery whose WHERE has an aggregate with only columns of `outer`.
struct Subqueries<'a> {
    outer: &'a Select,
    is_aggregate: &'a dyn Fn(&str) -> bool,
}

impl Visitor for Subqueries<'_> {
    type Break = ();

    fn pre_visit_select(&mut self, inner: &Select) -> ControlFlow<()> {
        visit_expressions(&inner.selection, |expr| match expr {
            Expr::Function(call) if self.is_of_outer(call, inner) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        })
    }
}

impl Subqueries<'_> {
    fn is_of_outer(&self, call: &Function, inner: &Select) -> bool {
        if !names::last_part(&call.name).is_some_and(|name| (self.is_aggregate)(&name)) {
            return false;
        }
        let mut has_outer = false;
        let others = visit_expressions(call, |part| match (part, table_of(part)) {
            (_, Some(table)) if has_table(self.outer, &table) && !has_table(inner, &table) => {
                has_outer = true;
                ControlFlow::Continue(())
            }
            (Expr::Identifier(_) | Expr::CompoundIdentifier(_), _) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        has_outer && others.is_continue()
    }
}
