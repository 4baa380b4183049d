//! Renames the queries in an inner WITH that have the name of an outer one, as in
//! `WITH a AS (…) SELECT * FROM (WITH a AS (SELECT * FROM a) SELECT * FROM a) b`. DataFusion would
//! refuse them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{Ident, ObjectName, Query, TableAlias, TableFactor, VisitMut, VisitorMut};

/// Renames such queries, and the tables that refer to them.
pub fn rename(query: &mut Query) {
    let ControlFlow::Continue(()) = visit_mut(query, &mut Renamer::default());
}

#[derive(Default)]
struct Renamer {
    /// For the current query and each query around it, the names in its WITH clause.
    scopes: Vec<BTreeSet<String>>,
    /// Number of queries that were renamed. It makes the new names unique.
    renamed: usize,
}

impl VisitorMut for Renamer {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        let names = tables.map(|table| fold(&table.alias.name));
        self.scopes.push(names.collect());
        ControlFlow::Continue(())
    }

    // Rename inner queries first. Then all remaining tables with the name refer to this query.
    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Infallible> {
        self.scopes.pop();
        let Some(mut with) = query.with.take() else {
            return ControlFlow::Continue(());
        };
        let mut hidden = BTreeMap::new();
        for (at, table) in with.cte_tables.iter_mut().enumerate() {
            let name = fold(&table.alias.name);
            if self.scopes.iter().any(|outer| outer.contains(&name)) {
                self.renamed += 1;
                let new = Ident::with_quote('"', format!("{name}${}", self.renamed));
                table.alias.name = new.clone();
                hidden.insert(name, (at, new));
            }
        }
        if !hidden.is_empty() {
            for (at, table) in with.cte_tables.iter_mut().enumerate() {
                // Without RECURSIVE, a query can refer only to those before it.
                let before = if with.recursive { usize::MAX } else { at };
                rename_references(&mut table.query, &hidden, before);
            }
            rename_references(query, &hidden, usize::MAX);
        }
        query.with = Some(with);
        ControlFlow::Continue(())
    }
}

/// The former names of renamed queries, with their positions in the WITH clause and new names.
type Hidden = BTreeMap<String, (usize, Ident)>;

/// Renames the tables that refer to one of the first `before` queries of a WITH clause.
fn rename_references(tree: &mut impl VisitMut, hidden: &Hidden, before: usize) {
    let ControlFlow::Continue(()) = visit_mut(tree, &mut References { hidden, before });
}

struct References<'a> {
    hidden: &'a Hidden,
    before: usize,
}

impl VisitorMut for References<'_> {
    type Break = Infallible;

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
            && let [part] = name.0.as_slice()
            && let Some(old) = part.as_ident()
            && let Some((at, new)) = self.hidden.get(&fold(old))
            && *at < self.before
        {
            // Expressions still use the old name.
            alias.get_or_insert_with(|| TableAlias {
                explicit: true,
                name: old.clone(),
                columns: Vec::new(),
                at: None,
            });
            *name = ObjectName::from(vec![new.clone()]);
        }
        ControlFlow::Continue(())
    }
}
