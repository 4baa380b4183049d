//! Refuses queries in which two tables have the same name, as in `FROM a x JOIN b x ON …`. If the
//! tables have different columns, DataFusion would accept them.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use sql_syntax::names::{alias_of, fold};
use sql_syntax::visitors::visit;
use sqlparser::ast::{ObjectNamePart, Query, Select, TableFactor, TableWithJoins, Visitor};
use types::{Error, ErrorCode, Result};

use super::using;

/// Checks the tables of a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` with PostgreSQL's text.
pub fn check(query: &Query) -> Result<()> {
    match visit(query, &mut Checker) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Checker;

impl Visitor for Checker {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        let mut known = Names::default();
        select
            .from
            .iter()
            .try_for_each(|table| known.add_all(table))
    }
}

/// The names of the tables in one FROM clause. For a table without an alias, the value is its name
/// with the namespace, if that is written.
#[derive(Default)]
struct Names(BTreeMap<String, Option<Vec<String>>>);

impl Names {
    fn add_all(&mut self, table: &TableWithJoins) -> ControlFlow<Error> {
        self.add(&table.relation)?;
        table.joins.iter().try_for_each(|join| {
            self.add(&join.relation)?;
            match using::constraint(&join.join_operator).and_then(using::join_name) {
                Some(name) => self.add_name(name, None),
                None => ControlFlow::Continue(()),
            }
        })
    }

    fn add(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        let (name, table) = match factor {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => return self.add_all(table_with_joins),
            TableFactor::Table {
                name, alias: None, ..
            } => {
                let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
                let parts: Vec<String> = parts.map(fold).collect();
                (parts.last().cloned().unwrap_or_default(), Some(parts))
            }
            _ if let Some(alias) = alias_of(factor) => (fold(&alias.name), None),
            _ => return ControlFlow::Continue(()),
        };
        self.add_name(name, table)
    }

    fn add_name(&mut self, name: String, table: Option<Vec<String>>) -> ControlFlow<Error> {
        let message = format!("table name \"{name}\" specified more than once");
        match self.0.insert(name, table.clone()) {
            // As in PostgreSQL, tables of several namespaces can have the same name.
            Some(Some(other)) if table.as_ref().is_some_and(|table| *table != other) => {}
            None => {}
            Some(_) => return ControlFlow::Break(Error::new(ErrorCode::InvalidSql, message)),
        }
        ControlFlow::Continue(())
    }
}
