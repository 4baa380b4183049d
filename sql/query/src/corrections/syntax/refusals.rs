//! Recognises queries that are valid in PostgreSQL, but for which the planner reports a mistake of
//! the user, such as a missing table. Their errors name the feature that is not supported instead.
//! If the query may really be wrong, the planner's error stays.

use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_expressions};
use sqlparser::ast::{Expr, Function, ObjectName, Query, Select, TableWithJoins, Visitor};
use types::{Error, SqlState};

use super::from_relations::relation_names;
use crate::scope::{Pass, Scope, walk};

/// Returns the error that replaces the planner's for this query, or `None` if there is no better
/// one. `is_aggregate` returns true for the names of aggregate functions.
pub fn explain(query: &Query, error: &Error, is_aggregate: &dyn Fn(&str) -> bool) -> Option<Error> {
    let subject = error.subject();
    let name = &match (error.state, subject.table, subject.column) {
        (SqlState::GroupingError, ..) => {
            let text = "not supported: an aggregate of an outer query in the WHERE of a subquery; \
                        compute it in a subquery in FROM";
            let found = visit(query, &mut OuterAggregates(is_aggregate));
            return found
                .is_break()
                .then(|| SqlState::Unsupported.invalid(text));
        }
        _ if error.code == types::ErrorCode::TableNotFound => return None,
        (SqlState::UndefinedTable, Some(name), _)
        | (SqlState::UndefinedColumn, None, Some(name)) => name,
        _ => return None,
    };
    let mut rows = WholeRows {
        name,
        is_used: false,
        is_valid: true,
    };
    walk(&mut query.clone(), &|_| Ok(None), &mut rows).ok()?;
    (rows.is_valid && rows.is_used).then(|| {
        SqlState::Unsupported.invalid(format!(
            "not supported: the whole row of \"{name}\" in this position; list the columns"
        ))
    })
}

/// Returns true if one of the tables has this name.
pub fn defines(from: &TableWithJoins, name: &str) -> bool {
    relation_names(from).iter().any(|(own, _)| own == name)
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

/// Looks for uses of the whole row of a table.
struct WholeRows<'a> {
    name: &'a String,
    is_used: bool,
    /// False after a reference to the table from a place where PostgreSQL cannot see it either.
    is_valid: bool,
}

impl WholeRows<'_> {
    fn note(&mut self, scope: &Scope, table: Option<String>, is_row: bool) {
        if table.as_ref() == Some(self.name) {
            self.is_used |= is_row;
            self.is_valid &= scope.table(table.as_slice()).is_some();
        }
    }
}

impl Pass for WholeRows<'_> {
    fn wildcard(&mut self, scope: &Scope, table: &mut ObjectName) {
        self.note(scope, names::last_part(table), true);
    }

    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> sql_catalog::failure::Result<()> {
        match expr {
            Expr::Identifier(name) => self.note(scope, Some(names::fold(name)), true),
            column => self.note(scope, table_of(column), false),
        }
        Ok(())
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
