//! Limits the tables in FROM, and how often `*` repeats their columns. The planner lists all
//! columns for each join and each `*`, so a short query could need gigabytes.

use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result};
use sql_syntax::visitors::visit;
use sqlparser::ast::{Query, Select, SelectItem, TableFactor, TableWithJoins, Visitor};
use types::limits::SQL_SET_OPERATIONS_MAX;
use types::{Error, ErrorCode};

use crate::limits::SQL_WILDCARD_TABLES_MAX;

/// Checks a query that has not been planned.
///
/// # Errors
/// `INVALID_SQL` if it has more than [`SQL_SET_OPERATIONS_MAX`] joins, including those that a comma
/// stands for, or if a SELECT exceeds [`SQL_WILDCARD_TABLES_MAX`].
pub fn check(query: &Query) -> Result<()> {
    match visit(query, &mut Counter { joins: 0 }) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(message) => {
            let error = Error::new(ErrorCode::InvalidSql, message);
            Err(DataFusionError::External(Box::new(error)))
        }
    }
}

struct Counter {
    /// Number of joins so far.
    joins: usize,
}

impl Visitor for Counter {
    type Break = String;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<String> {
        let tables = count_tables(&select.from);
        self.joins += tables.saturating_sub(1);
        if self.joins > SQL_SET_OPERATIONS_MAX {
            let message = format!("statement has more than {SQL_SET_OPERATIONS_MAX} joins");
            return ControlFlow::Break(message);
        }
        let repeated = select.projection.iter().map(|item| match item {
            SelectItem::Wildcard(_) => tables,
            SelectItem::QualifiedWildcard(..) => 1,
            _ => 0,
        });
        match repeated.sum::<usize>() > SQL_WILDCARD_TABLES_MAX {
            true => ControlFlow::Break("SELECT has too many *; name the columns".to_owned()),
            false => ControlFlow::Continue(()),
        }
    }
}

fn count_tables(from: &[TableWithJoins]) -> usize {
    let factors = from.iter().flat_map(|table| {
        let joined = table.joins.iter().map(|join| &join.relation);
        std::iter::once(&table.relation).chain(joined)
    });
    let tables = factors.map(|factor| match factor {
        TableFactor::NestedJoin {
            table_with_joins, ..
        } => count_tables(std::slice::from_ref(&**table_with_joins)),
        _ => 1,
    });
    tables.sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::query;

    #[test]
    fn joins_and_wildcards_are_limited() {
        let tables = |count| vec!["t"; count].join(", ");
        let stars = |count| vec!["*"; count].join(", ");
        for (sql, is_allowed) in [
            (format!("SELECT * FROM {}", tables(257)), true),
            (format!("SELECT 1 FROM {}", tables(258)), false),
            (
                format!("SELECT 1 FROM (t JOIN u ON true), {}", tables(256)),
                false,
            ),
            (format!("SELECT {} FROM t", stars(512)), true),
            (format!("SELECT {} FROM t", stars(513)), false),
            (format!("SELECT t.*, {} FROM t, u", stars(256)), false),
        ] {
            assert_eq!(check(&query(&sql)).is_ok(), is_allowed, "{sql}");
        }
    }
}
