//! Refuses WITH queries that are used more than once and return different rows each time, such as
//! `WITH q AS (SELECT random()) SELECT … FROM q AS a, q AS b`. In SQL, both uses have the same
//! rows, but the planner replaces each of them with the query, which then runs twice.

use std::collections::{HashMap, HashSet};
use std::ops::ControlFlow;

use datafusion::common::{Result, not_impl_err};
use sql_syntax::names;
use sql_syntax::visitors::visit;
use sqlparser::ast::{CteAsMaterialized, Expr, ObjectName, Query, Visitor};

/// Checks a query that has not been planned.
///
/// # Errors
/// If a WITH query would return different rows for each use.
pub fn check(query: &Query) -> Result<()> {
    let mut search = Search::default();
    let _: ControlFlow<()> = visit(query, &mut search);
    let repeated = search.changing.iter().find(|name| {
        // Ignore names that several WITH queries have, because it is unknown which of them a use
        // refers to.
        search.declared.get(*name) == Some(&1) && search.uses.get(*name).is_some_and(|n| *n > 1)
    });
    match repeated {
        Some(name) => not_impl_err!(
            "WITH query \"{name}\" is used more than once and calls a function such as random() or \
             nextval(); store its rows in a table first"
        ),
        None => Ok(()),
    }
}

#[derive(Default)]
struct Search {
    /// The names of the WITH queries that run again for each use, by the address of the query in
    /// the syntax tree. Queries that are MATERIALIZED are missing, because they run once.
    names: HashMap<*const Query, String>,
    /// The number of WITH queries with each name.
    declared: HashMap<String, usize>,
    /// The number of times that a table of each name is read.
    uses: HashMap<String, usize>,
    /// The names of WITH queries whose rows change with each use.
    changing: HashSet<String>,
    /// The queries around the visited part of the syntax tree. The innermost query is last.
    open: Vec<Open>,
}

struct Open {
    /// The name of the query, if it is a WITH query.
    name: Option<String>,
    changes: bool,
}

impl Search {
    fn mark(&mut self) {
        if let Some(query) = self.open.last_mut() {
            query.changes = true;
        }
    }
}

impl Visitor for Search {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = names::fold(&table.alias.name);
            *self.declared.entry(name.clone()).or_default() += 1;
            if table.materialized != Some(CteAsMaterialized::Materialized) {
                self.names.insert(std::ptr::from_ref(&*table.query), name);
            }
        }
        let name = self.names.get(&std::ptr::from_ref(query)).cloned();
        let changes = false;
        self.open.push(Open { name, changes });
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        if let [name] = relation.0.as_slice()
            && let Some(name) = name.as_ident()
        {
            let name = names::fold(name);
            if self.changing.contains(&name) {
                self.mark();
            }
            // Do not count that a recursive query reads its own rows, because it does not run again
            // for this.
            if !self
                .open
                .iter()
                .any(|query| query.name.as_ref() == Some(&name))
            {
                *self.uses.entry(name).or_default() += 1;
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && names::is_changing(call)
        {
            self.mark();
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &Query) -> ControlFlow<()> {
        if let Some(query) = self.open.pop().filter(|query| query.changes) {
            match query.name {
                Some(name) => {
                    self.changing.insert(name);
                }
                None => self.mark(),
            }
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::query;

    #[test]
    fn queries_whose_rows_change_can_be_used_once() {
        for (sql, is_allowed) in [
            ("WITH q AS (SELECT random() AS x) SELECT x FROM q", true),
            ("WITH q AS (SELECT 1 AS x) SELECT a.x FROM q a, q b", true),
            (
                "WITH q AS (SELECT random() AS x) SELECT a.x FROM q a, q b",
                false,
            ),
            (
                "WITH p AS (SELECT nextval('s') AS x), q AS (SELECT x FROM p) \
                 SELECT x FROM q UNION SELECT x FROM q",
                false,
            ),
            (
                "WITH RECURSIVE q(x) AS (SELECT random() UNION ALL SELECT x + 1 FROM q) \
                 SELECT x FROM q",
                true,
            ),
            (
                "SELECT x FROM (WITH q AS (SELECT random() AS x) SELECT x FROM q) a \
                 UNION SELECT x FROM (WITH q AS (SELECT random() AS x) SELECT x FROM q) b",
                true,
            ),
        ] {
            assert_eq!(check(&query(sql)).is_ok(), is_allowed, "{sql}");
        }
    }
}
