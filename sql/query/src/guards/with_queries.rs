//! Limits the number of tables that WITH queries read.
//!
//! The planner replaces each use of a WITH query with its plan. If each of 40 WITH queries uses the
//! one before it twice, a short statement would read a trillion tables, and planning would not end.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result};
use sql_syntax::names;
use sql_syntax::visitors::visit;
use sqlparser::ast::{ObjectName, Query, Visitor};
use types::{Error, ErrorCode};

use crate::limits::VIEW_TABLES_MAX;

/// Checks a query that has not been planned.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the query has a WITH clause and would read more than
/// [`VIEW_TABLES_MAX`] tables.
pub fn check(query: &Query) -> Result<()> {
    if visit(query, &mut Counter::default()).is_continue() {
        return Ok(());
    }
    let message = format!(
        "the WITH queries of the statement read more than {VIEW_TABLES_MAX} tables, counting each \
         use of a WITH query"
    );
    let error = Error::new(ErrorCode::SqlExecutionError, message);
    Err(DataFusionError::External(Box::new(error)))
}

/// Counts the tables that each query reads. Subqueries are counted before the queries that contain
/// them. A query without tables counts as one table.
#[derive(Default)]
struct Counter {
    /// The names of the WITH queries found so far, by the address of the query.
    names: HashMap<*const Query, String>,
    /// The number of tables that each WITH query reads, by its name. If several have the same name,
    /// this is the highest number.
    known: HashMap<String, usize>,
    /// The number of tables so far of each query around the visited part of the syntax tree. The
    /// innermost query is last.
    open: Vec<usize>,
}

impl Counter {
    fn add(&mut self, tables: usize) -> ControlFlow<()> {
        let Some(open) = self.open.last_mut() else {
            return ControlFlow::Continue(());
        };
        *open += tables;
        match *open > VIEW_TABLES_MAX && !self.names.is_empty() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}

impl Visitor for Counter {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        for table in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = names::fold(&table.alias.name);
            self.names.insert(std::ptr::from_ref(&*table.query), name);
        }
        self.open.push(0);
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, relation: &ObjectName) -> ControlFlow<()> {
        // The planner resolves `a.b` to the WITH query with the name "a.b", if there is one.
        let parts = relation.0.iter().filter_map(|part| part.as_ident());
        let parts: Vec<String> = parts.map(names::fold).collect();
        let tables = self.known.get(&parts.join(".")).copied();
        self.add(tables.unwrap_or(1))
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let tables = self.open.pop().unwrap_or_default().max(1);
        match self.names.get(&std::ptr::from_ref(query)) {
            Some(name) => {
                let known = self.known.entry(name.clone()).or_default();
                *known = tables.max(*known);
                ControlFlow::Continue(())
            }
            None => self.add(tables),
        }
    }
}
