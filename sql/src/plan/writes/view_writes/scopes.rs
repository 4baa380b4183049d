//! Finds the names of the columns of the relations in FROM, without planning a query.

use std::collections::BTreeSet;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_query::{is_pg_table, scope};
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::visitors::text_length;
use sqlparser::ast::{ObjectName, Query, TableWithJoins};

use crate::plan::context::Context;

/// Number of bytes of a query that take as long to look up as one step of [`work::step`].
const BYTES_PER_STEP: usize = 16;

/// A relation in FROM.
pub struct Relation {
    /// The name that qualifies its columns, if it has one.
    pub name: Option<String>,
    /// The names of its columns. `None` if only the query planner can find them, as for system
    /// tables.
    pub columns: Option<Vec<String>>,
}

impl Relation {
    /// Returns true if the relation is known to have this column.
    pub fn has(&self, column: &str) -> bool {
        self.columns.iter().flatten().any(|name| name == column)
    }
}

/// Looks up the relations of a statement.
pub struct Scopes<'a> {
    context: &'a Context<'a>,
    /// The names of the WITH queries found so far. They may hide tables.
    with: BTreeSet<String>,
}

impl<'a> Scopes<'a> {
    pub fn new(context: &'a Context<'a>) -> Scopes<'a> {
        let with = BTreeSet::new();
        Scopes { context, with }
    }

    /// Notes the names that the WITH clause of a query defines.
    pub fn enter(&mut self, query: &Query) {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with
            .extend(tables.map(|table| fold(&table.alias.name)));
    }

    /// Returns the relations in FROM.
    pub fn relations(&self, from: &[TableWithJoins]) -> Result<Vec<Relation>> {
        work::step(from.iter().map(text_length).sum::<usize>() / BYTES_PER_STEP)?;
        let tables = scope::tables_of(from, &|name| self.table_columns(name))?;
        let relation = |mut table: scope::Table| Relation {
            name: table.written.pop(),
            columns: table.columns.is_complete.then_some(table.columns.known),
        };
        Ok(tables.into_iter().map(relation).collect())
    }

    /// Returns the names of the columns in the result of a query, if they are known.
    pub fn columns(&self, query: &Query) -> Result<Option<Vec<String>>> {
        work::step(text_length(query) / BYTES_PER_STEP)?;
        let names = scope::columns_of(query, &|name| self.table_columns(name))?;
        Ok(names.is_complete.then_some(names.known))
    }

    fn table_columns(&self, name: &ObjectName) -> Result<Option<Vec<String>>> {
        let engine = &self.context.planner.engine;
        let is_other = |name: &str| {
            self.with.contains(name) || engine.has_with_table(name) || is_pg_table(name)
        };
        let name = QualifiedName::of(name);
        let Some(name) = name.filter(|of| of.namespace.is_some() || !is_other(&of.name)) else {
            return Ok(None);
        };
        match self.context.find(&name) {
            Ok(Some(found)) => {
                let columns = found.record.columns.iter();
                Ok(Some(columns.map(|column| column.name.clone()).collect()))
            }
            // It is a system table, or the query planner reports that it does not exist.
            Ok(None) | Err(Failure::Refused(_)) => Ok(None),
            Err(failure) => Err(failure),
        }
    }
}
