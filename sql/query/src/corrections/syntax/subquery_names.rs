//! Gives each subquery in FROM an alias. Without one, DataFusion confuses its columns with the
//! results of the same names: `SELECT n AS a, -n AS n FROM (SELECT count(*) AS n …) ORDER BY n`.

use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{Ident, Query, TableAlias, TableFactor, VisitorMut};

/// Adds the aliases that are missing.
pub fn assign(query: &mut Query) {
    let ControlFlow::Continue(()) = visit_mut(query, &mut Namer(0));
}

/// Counts the aliases so far.
struct Namer(usize);

impl VisitorMut for Namer {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Derived {
            alias: alias @ None,
            ..
        } = table
        {
            self.0 += 1;
            *alias = Some(TableAlias {
                explicit: true,
                name: Ident::with_quote('"', format!("?subquery {}", self.0)),
                columns: Vec::new(),
                at: None,
            });
        }
        ControlFlow::Continue(())
    }
}
