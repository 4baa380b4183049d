//! The tables and columns that a part of FROM provides.

use std::cell::Cell;
use std::collections::BTreeSet;

use sql_syntax::names::{self, JOIN_NAME, fold};
use sqlparser::ast::{
    Expr, Ident, JoinConstraint, JoinOperator, ObjectName, TableAlias, TableFactor, TableWithJoins,
};
use types::limits::COLUMNS_MAX;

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

/// A table, subquery or function, or the columns that a join merges.
#[derive(Clone, Default)]
pub struct Table {
    /// The alias, or else the name with the namespace if that is written. Empty if it has no name.
    pub written: Vec<String>,
    /// True if `written` is the name of a table or view, which can also be used with its namespace.
    pub is_stored: bool,
    /// True for a table or view, with or without an alias.
    pub is_relation: bool,
    /// True for a function that returns single values instead of rows.
    pub is_value: bool,
    /// True for a join in parentheses with an alias.
    pub is_join: bool,
    /// True for the columns that USING or NATURAL merges.
    pub is_merged: bool,
    /// True if an outer join can fill its columns with NULL.
    pub is_nullable: bool,
    /// The alias that the table gets if it hides a table of an outer query.
    pub new_alias: Option<Ident>,
    /// All of its columns, including those that a join merges.
    pub columns: Names,
    /// The expression for each column. Empty unless a pass has determined them.
    pub values: Vec<Value>,
}

/// The expression for a column.
#[derive(Clone)]
pub struct Value {
    pub expr: Expr,
    /// Of two types, that with the higher rank is the wider one.
    pub type_rank: u8,
}

impl Table {
    /// Returns true if a qualifier such as `t` or `demo.t` means this table.
    pub fn is_called(&self, qualifier: &[String]) -> bool {
        let mut parts = self.written.iter().rev().zip(qualifier.iter().rev());
        let may_match = self.is_stored || self.written.len() == qualifier.len();
        may_match && !qualifier.is_empty() && parts.all(|(own, other)| own == other)
    }

    /// Returns the qualifier of its columns for the planner. It is empty if the table has no name.
    pub fn qualifier(&self) -> Vec<Ident> {
        let quoted = |part: &String| Ident::with_quote('"', part);
        match &self.new_alias {
            _ if self.is_merged => Vec::new(),
            Some(alias) => vec![alias.clone()],
            None => self.written.iter().map(quoted).collect(),
        }
    }

    /// Returns the columns that are known.
    pub fn all(&self) -> impl Iterator<Item = Column<'_>> {
        (0..self.columns.known.len()).map(|at| Column { table: self, at })
    }
}

/// A column of a table.
#[derive(Clone, Copy)]
pub struct Column<'a> {
    pub table: &'a Table,
    at: usize,
}

impl<'a> Column<'a> {
    /// Returns its name.
    pub fn name(self) -> &'a str {
        &self.table.columns.known[self.at]
    }

    /// Returns its expression, if a pass has determined it.
    pub fn value(self) -> Option<&'a Value> {
        self.table.values.get(self.at)
    }
}

/// The names that one table or one join provides.
pub struct Joined {
    /// The tables, from left to right.
    pub tables: Vec<Table>,
    /// The columns for which `*` stands: the position of the table, and that of the column in it.
    columns: Vec<(usize, usize)>,
    /// False if there can be columns that only the planner knows.
    pub is_complete: bool,
    /// Set when a lookup finds one of the tables.
    pub is_used: Cell<bool>,
}

impl Joined {
    /// Returns the names of one table.
    pub fn of(table: Table) -> Joined {
        Joined {
            columns: (0..table.columns.known.len()).map(|at| (0, at)).collect(),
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
    pub fn columns(&self) -> impl Iterator<Item = Column<'_>> {
        self.columns.iter().map(|&(table, at)| Column {
            table: &self.tables[table],
            at,
        })
    }

    /// Returns the names of these columns.
    pub fn names(&self) -> Names {
        Names {
            known: self.columns().map(|of| of.name().to_owned()).collect(),
            is_complete: self.is_complete,
        }
    }

    /// Returns the columns that a join with `right` merges, or `None` for a join with ON.
    pub(super) fn merged(&self, right: &Joined, operator: &JoinOperator) -> Option<Table> {
        let (written, known): (Vec<String>, Vec<String>) = match constraint(operator)? {
            JoinConstraint::Using(columns) => {
                listed(columns).partition(|of| of.starts_with(JOIN_NAME))
            }
            JoinConstraint::Natural => {
                let others: BTreeSet<&str> = right.columns().map(Column::name).collect();
                let mut names = self.names().known;
                names.retain(|name| others.contains(name.as_str()));
                (Vec::new(), names)
            }
            _ => return None,
        };
        Some(Table {
            written: written
                .iter()
                .map(|name| name.replace(JOIN_NAME, ""))
                .collect(),
            is_merged: true,
            columns: Names::of(Some(known)),
            ..Table::default()
        })
    }

    /// Adds the right side of a join. The merged columns come first, and hide those of both sides.
    pub(super) fn join(
        &mut self,
        mut right: Joined,
        operator: &JoinOperator,
        merged: Option<Table>,
    ) {
        use JoinOperator::{FullOuter, Left, LeftOuter, Right, RightOuter};
        self.is_complete &= right.is_complete;
        for table in &mut self.tables {
            table.is_nullable |= matches!(operator, Right(_) | RightOuter(_) | FullOuter(_));
        }
        for table in &mut right.tables {
            table.is_nullable |= matches!(operator, Left(_) | LeftOuter(_) | FullOuter(_));
        }
        let count = self.tables.len();
        let moved = right.columns.iter().map(|(table, at)| (count + table, *at));
        self.columns.extend(moved);
        self.tables.append(&mut right.tables);
        if !self.is_complete && matches!(constraint(operator), Some(JoinConstraint::Natural)) {
            // Any of the known columns may be merged with an unknown one.
            self.columns.clear();
        }
        let Some(merged) = merged else {
            return;
        };
        let (tables, hidden) = (&self.tables, BTreeSet::from_iter(&merged.columns.known));
        self.columns
            .retain(|&(table, at)| !hidden.contains(&tables[table].columns.known[at]));
        let first = (0..merged.columns.known.len()).map(|at| (tables.len(), at));
        self.columns.splice(..0, first);
        self.tables.push(merged);
    }
}

/// Returns true if FROM contains a USING or NATURAL join.
pub fn merges_columns(table: &TableWithJoins) -> bool {
    let is_nested = |factor: &TableFactor| match factor {
        TableFactor::NestedJoin {
            table_with_joins, ..
        } => merges_columns(table_with_joins),
        _ => false,
    };
    let is_merging = |operator: &JoinOperator| {
        matches!(
            constraint(operator),
            Some(JoinConstraint::Using(_) | JoinConstraint::Natural)
        )
    };
    is_nested(&table.relation)
        || table
            .joins
            .iter()
            .any(|join| is_merging(&join.join_operator) || is_nested(&join.relation))
}

/// Returns the condition of a join, or None if it has none.
pub fn constraint(operator: &JoinOperator) -> Option<&JoinConstraint> {
    match operator {
        JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint) => Some(constraint),
        _ => None,
    }
}

/// Returns the names in the list after USING.
fn listed(columns: &[ObjectName]) -> impl Iterator<Item = String> {
    let idents = columns.iter().filter_map(|name| name.0.last()?.as_ident());
    idents.map(names::fold)
}
