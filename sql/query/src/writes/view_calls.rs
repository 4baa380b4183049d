//! Finds the calls that make a view read-only, and the WITH names that a write to a view can use.

use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::visit;
use sqlparser::ast::{Expr, Function, Query, Visit, Visitor};

use crate::corrections::syntax::set_functions;
use crate::engine::QueryEngine;

impl QueryEngine {
    /// Returns true if a clause calls an aggregate, a window function or a set-returning function
    /// outside of its subqueries. The rows of the query then differ from those of its table.
    pub fn combines_rows(&self, clause: &impl Visit) -> bool {
        let mut search = Search {
            engine: self,
            depth: 0,
            is_found: false,
        };
        let ControlFlow::Continue(()) = visit(clause, &mut search);
        search.is_found
    }

    /// Returns true if the WITH clause of the statement defines this name.
    pub fn has_with_table(&self, name: &str) -> bool {
        self.with.defines(name)
    }

    fn is_of_several_rows(&self, function: &Function) -> bool {
        let name = function.name.0.last().and_then(|name| name.as_ident());
        let name = name.map(fold).unwrap_or_default();
        function.over.is_some()
            || !function.within_group.is_empty()
            || name.ends_with("_agg")
            || matches!(name.as_str(), "every" | "unnest" | "variance")
            || self.state.aggregate_functions().contains_key(&name)
            || set_functions::returns_rows(&name)
    }
}

struct Search<'a> {
    engine: &'a QueryEngine,
    /// Nesting depth of the visited subquery; 0 outside of subqueries.
    depth: usize,
    is_found: bool,
}

impl Visitor for Search<'_> {
    type Break = Infallible;

    fn pre_visit_query(&mut self, _query: &Query) -> ControlFlow<Infallible> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<Infallible> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        if let (0, Expr::Function(function)) = (self.depth, expr) {
            self.is_found |= self.engine.is_of_several_rows(function);
        }
        ControlFlow::Continue(())
    }
}
