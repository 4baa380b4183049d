//! Recognises joins in which the primary key finds at most one partner for each row, as in
//! `messages m JOIN users u ON u.id = m.sender`.

use std::ops::ControlFlow;

use sql_catalog::session::Param;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{BinaryOperator, Expr};
use types::ids::ColumnId;
use types::schema::{Column, Table};
use types::value::DataType;

use super::conditions::{self, Condition};

/// A table in FROM.
pub struct Source<'a> {
    pub table: &'a Table,
    /// The names that can precede its columns; see [`conditions::column`].
    pub qualifier: Vec<String>,
    /// The position of its first column in a joined row, which has the columns of all tables.
    pub start: usize,
    /// The condition of its JOIN.
    pub on: Option<&'a Expr>,
    /// True after LEFT JOIN.
    pub is_optional: bool,
}

/// A column of one of the tables.
#[derive(Clone, Copy)]
pub struct Place<'a> {
    /// The position of the table in FROM.
    pub source: usize,
    /// The position of the column in a joined row.
    pub at: usize,
    pub column: &'a Column,
}

/// Returns the column that an expression refers to, unless several tables have it.
pub fn place<'a>(sources: &[Source<'a>], expr: &Expr) -> Option<Place<'a>> {
    let mut found = sources.iter().enumerate().filter_map(|(source, of)| {
        let column = conditions::column(of.table, &of.qualifier, expr)?;
        let at = of.start
            + of.table
                .columns
                .iter()
                .position(|own| own.id == column.id)?;
        Some(Place { source, at, column })
    });
    found.next().filter(|_| found.next().is_none())
}

/// A table whose row is found by the values of the tables before it.
pub struct Partner<'a> {
    /// The position of the table in FROM.
    pub source: usize,
    /// Its columns, each with the position of the value that it must equal.
    pub equal: Vec<(&'a Column, usize)>,
    /// The other conditions for a partner.
    pub on: Vec<Condition<'a>>,
    /// The conditions that the row of a LEFT JOIN must satisfy, even if it has only NULLs.
    pub after: Vec<Condition<'a>>,
}

/// The order in which the tables of a query are read.
pub struct Joins<'a> {
    /// The position in FROM of the table that is read first.
    pub first: usize,
    /// The conditions for its rows. All of them must be true.
    pub conditions: Vec<Condition<'a>>,
    pub partners: Vec<Partner<'a>>,
}

impl<'a> Joins<'a> {
    /// Returns `None` if a condition does more than comparing a column with constants or with the
    /// column of an earlier table, or if the primary key does not find the partners.
    pub fn of(sources: &[Source<'a>], selection: Option<&Expr>, params: &[Param]) -> Option<Self> {
        if let [only] = sources {
            let conditions = match selection {
                Some(all) => conditions::conditions(only.table, &only.qualifier, all, params)?,
                None => Vec::new(),
            };
            return Some(Joins {
                first: 0,
                conditions,
                partners: Vec::new(),
            });
        }
        // Either table of an inner join can be the one whose rows the conditions select.
        let can_swap = matches!(sources, [_, second] if !second.is_optional);
        let mut firsts = 0..=usize::from(can_swap);
        firsts.find_map(|first| Joins::starting_with(first, sources, selection, params))
    }

    fn starting_with(
        first: usize,
        sources: &[Source<'a>],
        selection: Option<&Expr>,
        params: &[Param],
    ) -> Option<Self> {
        let partner = |source| Partner {
            source,
            equal: Vec::new(),
            on: Vec::new(),
            after: Vec::new(),
        };
        let mut all: Vec<Partner<'a>> = (0..sources.len()).map(partner).collect();
        for (at, source) in sources.iter().enumerate() {
            let (known, joined) = (&sources[..=at], if at == first { 0 } else { at });
            for part in conjuncts(source.on) {
                if let Some([left, right]) = equal_columns(known, part) {
                    let mut pairs = [(left, right), (right, left)].into_iter();
                    let (own, other) = pairs.find(|(own, _)| own.source == joined)?;
                    all[joined].equal.push((own.column, other.at));
                    continue;
                }
                let (of, conditions) = of_one_table(known, part, params)?;
                if of != at && (source.is_optional || sources[of].is_optional) {
                    return None;
                }
                all[of].on.extend(conditions);
            }
        }
        for part in conjuncts(selection) {
            match of_one_table(sources, part, params)? {
                (of, conditions) if sources[of].is_optional => all[of].after.extend(conditions),
                (of, conditions) => all[of].on.extend(conditions),
            }
        }
        let conditions = all.remove(first).on;
        let is_found = |partner: &Partner<'_>| {
            let is_equal = |id| partner.equal.iter().any(|(column, _)| column.id == id);
            has_one_row(sources[partner.source].table, &partner.on, &is_equal)
        };
        // Otherwise the conditions of a partner may select the rows faster.
        let is_open = |partner: &Partner<'_>| partner.on.is_empty() && partner.after.is_empty();
        let is_single = has_one_row(sources[first].table, &conditions, &|_| false);
        (all.iter().all(is_found) && (is_single || all.iter().all(is_open))).then_some(Joins {
            first,
            conditions,
            partners: all,
        })
    }
}

/// Returns true if each column of the primary key is given, or has one value in the conditions.
pub fn has_one_row(
    table: &Table,
    conditions: &[Condition<'_>],
    is_given: &dyn Fn(ColumnId) -> bool,
) -> bool {
    let is_fixed = |id| {
        conditions
            .iter()
            .any(|of| of.column.id == id && of.has_one_value())
    };
    let mut key = table.primary_key.iter().copied();
    table.has_primary_key() && key.all(|id| is_given(id) || is_fixed(id))
}

/// Returns the conditions that AND connects.
fn conjuncts(condition: Option<&Expr>) -> Vec<&Expr> {
    let (mut found, mut pending) = (Vec::new(), Vec::from_iter(condition));
    while let Some(part) = pending.pop() {
        match part {
            Expr::Nested(inner) => pending.push(inner),
            Expr::BinaryOp {
                left,
                op: BinaryOperator::And,
                right,
            } => pending.extend([&**left, &**right]),
            part => found.push(part),
        }
    }
    found
}

/// Returns the columns of `a.x = b.y`, if equal values of them have the same key.
fn equal_columns<'a>(sources: &[Source<'a>], condition: &Expr) -> Option<[Place<'a>; 2]> {
    let Expr::BinaryOp {
        left,
        op: BinaryOperator::Eq,
        right,
    } = condition
    else {
        return None;
    };
    let (left, right) = (place(sources, left)?, place(sources, right)?);
    let are_alike = match (left.column.data_type, right.column.data_type) {
        (DataType::Text, DataType::Text) => {
            left.column.char_length().is_none() && right.column.char_length().is_none()
        }
        (DataType::Uuid, DataType::Uuid) => true,
        (left, right) => left.is_whole() && right.is_whole(),
    };
    (are_alike && left.source != right.source).then_some([left, right])
}

/// Returns the position of the only table whose columns a condition names, and its comparisons.
fn of_one_table<'a>(
    sources: &[Source<'a>],
    condition: &Expr,
    params: &[Param],
) -> Option<(usize, Vec<Condition<'a>>)> {
    let mut named = sources.iter().enumerate().filter(|(_, source)| {
        let search = |part: &Expr| match conditions::column(source.table, &source.qualifier, part) {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        };
        visit_expressions(condition, search).is_break()
    });
    let (at, source) = named.next().filter(|_| named.next().is_none())?;
    let conditions = conditions::conditions(source.table, &source.qualifier, condition, params)?;
    Some((at, conditions))
}
