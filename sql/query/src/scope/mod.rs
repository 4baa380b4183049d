//! The scope of names: which tables and columns a name can mean at one place of a query, by
//! PostgreSQL's rules.
//!
//! [`walk`] visits a query, and calls a [`Pass`] with the [`Scope`] of each place. The scope has
//! only names and no types. A list of columns can be incomplete, if only the planner knows it.

mod tables;
mod walker;

use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_syntax::names::fold;
use sqlparser::ast::{ObjectName, ObjectNamePart};

pub use self::tables::{Column, Joined, Names, Table, Value, constraint, merges_columns};
pub use self::walker::{Pass, TableColumns, columns_of, tables_of, walk, walk_expr, walk_part};

/// Number of names of columns that take as long to compare or copy as one step of [`work::step`].
const NAMES_PER_STEP: usize = 64;

/// The names that are visible at one place of a query.
#[derive(Default)]
pub struct Scope {
    /// For each enclosing query, the parts of its FROM that are visible. The innermost one is last.
    levels: Vec<Vec<Joined>>,
    /// The WITH queries. The innermost one is last.
    with: Vec<(String, Names)>,
    /// Number of queries around the place, from 1.
    pub depth: usize,
    /// True in the condition of a join. Only the tables of the join are the innermost ones then.
    pub is_in_join: bool,
}

/// The meaning of a name without a table.
pub enum Lookup<'a> {
    /// A column. `distance` is 0 in the innermost query. `is_certain` is false if a nearer table
    /// may have such a column too.
    Column {
        column: Column<'a>,
        distance: usize,
        is_certain: bool,
    },
    /// Several columns of one query.
    Ambiguous { is_certain: bool },
    /// No known column.
    Missing { is_certain: bool },
}

impl Scope {
    /// Returns the parts of FROM of the innermost query.
    pub fn own(&self) -> &[Joined] {
        self.levels.last().map_or(&[], Vec::as_slice)
    }

    /// Returns the tables of the innermost query.
    pub fn own_tables(&self) -> impl Iterator<Item = &Table> {
        self.own().iter().flat_map(|joined| &joined.tables)
    }

    /// Returns all visible tables.
    pub fn tables(&self) -> impl Iterator<Item = &Table> {
        let parts = self.levels.iter().flatten();
        parts.flat_map(|joined| &joined.tables)
    }

    /// Returns the number of levels, each of which has the tables of one FROM.
    pub fn level_count(&self) -> usize {
        self.levels.len()
    }

    /// Returns the number of visible WITH queries.
    pub fn with_count(&self) -> usize {
        self.with.len()
    }

    /// Returns the nearest table that a qualifier such as `t` or `demo.t` can mean, and its
    /// distance, which is 0 in the innermost query.
    pub fn table(&self, qualifier: &[String]) -> Option<(&Table, usize)> {
        // `demo.t` can also mean a nearer `t`, but not one with other columns than `demo.t` has.
        let exact = self
            .tables()
            .filter(|of| qualifier.len() > 1 && of.written == qualifier)
            .last();
        let is_meant = |table: &&Table| {
            table.is_called(qualifier)
                && exact.is_none_or(|exact| exact.columns.known == table.columns.known)
        };
        let mut levels = self.levels.iter().rev().enumerate();
        levels.find_map(|(distance, level)| {
            level.iter().find_map(|joined| {
                let table = joined.tables.iter().find(is_meant)?;
                joined.is_used.set(true);
                Some((table, distance))
            })
        })
    }

    /// Looks up a name without a table.
    ///
    /// # Errors
    /// Those of the statement's limits.
    pub fn column(&self, name: &str) -> Result<Lookup<'_>> {
        let mut is_certain = true;
        for (distance, level) in self.levels.iter().rev().enumerate() {
            count_work(level.iter().map(Joined::width).sum())?;
            let mut found = level.iter().flat_map(|joined| {
                let named = joined.columns().filter(|column| column.name() == name);
                named.inspect(|_| joined.is_used.set(joined.is_used.get() || is_certain))
            });
            match (found.next(), found.next()) {
                (Some(_), Some(_)) => return Ok(Lookup::Ambiguous { is_certain }),
                (Some(column), None) => {
                    return Ok(Lookup::Column {
                        column,
                        distance,
                        is_certain,
                    });
                }
                (None, _) => {}
            }
            is_certain &= level.iter().all(|joined| joined.is_complete);
        }
        Ok(Lookup::Missing { is_certain })
    }
}

/// Counts work on this many names, so that a long statement can be cancelled.
pub fn count_work(names: usize) -> Result<()> {
    Ok(work::step(names / NAMES_PER_STEP)?)
}

/// Returns the folded parts of a name.
pub fn parts(name: &ObjectName) -> Vec<String> {
    let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
    parts.map(fold).collect()
}
