//! The tables and columns that a part of FROM provides.

use std::cell::Cell;
use std::collections::BTreeSet;

use sql_syntax::names::fold;
use sqlparser::ast::{Ident, JoinConstraint, TableAlias};
use types::limits::COLUMNS_MAX;

use crate::corrections::syntax::using;

/// The names of the columns of a table or query, in order.
#[derive(Clone, Default)]
pub struct Names {
    /// The names that are known.
    pub known: Vec<String>,
    /// False if there can be other columns, which only the planner knows.
    pub is_complete: bool,
}

impl Names {
    /// Returns a list of all columns, or an empty and incomplete one for `None`.
    pub fn of(all: Option<Vec<String>>) -> Names {
        Names {
            is_complete: all.is_some(),
            known: all.unwrap_or_default(),
        }
    }

    /// Appends columns. A short query can double them with each `*, *`, so those beyond
    /// [`COLUMNS_MAX`] are left to the planner.
    pub fn extend(&mut self, other: Names) {
        self.known.extend(other.known);
        self.is_complete &= other.is_complete && self.known.len() <= COLUMNS_MAX;
        self.known.truncate(COLUMNS_MAX);
    }

    /// Applies an alias such as `t (a, b)`, which renames the first columns.
    pub fn renamed(mut self, alias: Option<&TableAlias>) -> Names {
        let given = alias.iter().flat_map(|alias| &alias.columns);
        let mut known: Vec<String> = given.map(|column| fold(&column.name)).collect();
        // In an incomplete list, the positions of the known names are not known.
        if self.is_complete || known.is_empty() {
            known.extend(self.known.drain(..).skip(known.len()));
        }
        Names { known, ..self }
    }
}

/// A table, subquery, function or named join.
pub struct Table {
    /// The alias, or else the name with the namespace if that is written.
    pub written: Vec<String>,
    /// True if `written` is the name of a table or view, which can also be used with its namespace.
    pub is_stored: bool,
    /// The alias that the table gets if it hides a table of an outer query.
    pub new_alias: Option<Ident>,
    /// All of its columns, including those that a join merges.
    pub columns: Names,
}

impl Table {
    /// Returns true if a qualifier such as `t` or `demo.t` means this table.
    pub fn is_called(&self, qualifier: &[String]) -> bool {
        let mut parts = self.written.iter().rev().zip(qualifier.iter().rev());
        let may_match = self.is_stored || self.written.len() == qualifier.len();
        may_match && parts.all(|(own, other)| own == other)
    }

    /// Returns the qualifier of its columns for the planner. It is empty if the table has no name.
    fn qualifier(&self) -> Vec<Ident> {
        let quoted = |part: &String| Ident::with_quote('"', part);
        match &self.new_alias {
            Some(alias) => vec![alias.clone()],
            None => self.written.iter().map(quoted).collect(),
        }
    }
}

/// A column that a name without a table can mean.
struct Column {
    name: String,
    /// The position of its table in [`Scope::tables`]. `None` for a column that a join has merged.
    table: Option<usize>,
}

/// The names that one table or one join provides.
pub struct Scope {
    /// The tables, from left to right.
    pub tables: Vec<Table>,
    columns: Vec<Column>,
    /// False if there can be columns that only the planner knows.
    pub is_complete: bool,
    /// Set when an expression uses one of the tables.
    pub is_used: Cell<bool>,
}

impl Scope {
    /// Returns the scope of one table.
    pub fn of(table: Table) -> Scope {
        let columns = table.columns.known.iter().map(|name| Column {
            name: name.clone(),
            table: Some(0),
        });
        Scope {
            columns: columns.collect(),
            is_complete: table.columns.is_complete,
            tables: vec![table],
            is_used: Cell::new(false),
        }
    }

    /// Returns the number of columns.
    pub fn width(&self) -> usize {
        self.columns.len()
    }

    /// Returns the columns for which `*` stands.
    pub fn names(&self) -> Names {
        Names {
            known: self.columns.iter().map(|of| of.name.clone()).collect(),
            is_complete: self.is_complete,
        }
    }

    /// Returns the qualifier of each column with this name. It is empty if there is none.
    pub fn qualifiers(&self, name: &str) -> impl Iterator<Item = Vec<Ident>> {
        let found = self.columns.iter().filter(move |of| of.name == name);
        found.map(|of| {
            of.table
                .map_or(Vec::new(), |at| self.tables[at].qualifier())
        })
    }

    /// Adds the right side of a join.
    pub fn join(&mut self, mut right: Scope, constraint: Option<&JoinConstraint>) {
        self.is_complete &= right.is_complete;
        let merged: Vec<String> = match constraint {
            Some(JoinConstraint::Using(columns)) => using::merged_names(columns).collect(),
            Some(JoinConstraint::Natural) if self.is_complete => {
                let others: BTreeSet<&String> = right.columns.iter().map(|of| &of.name).collect();
                let mut names = self.names().known;
                names.retain(|name| others.contains(name));
                names
            }
            Some(JoinConstraint::Natural) => {
                // Any of the known columns may be merged with an unknown one.
                self.columns.clear();
                right.columns.clear();
                Vec::new()
            }
            _ => Vec::new(),
        };
        let count = self.tables.len();
        self.columns
            .extend(right.columns.into_iter().map(|of| Column {
                table: of.table.map(|at| count + at),
                ..of
            }));
        self.tables.append(&mut right.tables);
        let hidden: BTreeSet<&String> = merged.iter().collect();
        self.columns.retain(|of| !hidden.contains(&of.name));
        let first = merged.iter().map(|name| Column {
            name: name.clone(),
            table: None,
        });
        self.columns.splice(..0, first);
        if let Some(name) = constraint.and_then(using::join_name) {
            self.tables.push(Table {
                written: vec![name],
                is_stored: false,
                new_alias: None,
                columns: Names::of(Some(merged)),
            });
        }
    }
}
