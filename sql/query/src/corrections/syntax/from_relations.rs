//! Lists the relations in FROM, and finds those that an outer join can fill with NULL.

use sql_syntax::names::{alias_of, fold};
use sqlparser::ast::{Ident, JoinOperator, TableFactor, TableWithJoins};

/// A relation in FROM.
pub struct Relation<'a> {
    /// The table, subquery or function.
    pub factor: &'a TableFactor,
    /// True if an outer join may return NULL instead of the relation's rows.
    pub is_nullable: bool,
}

impl Relation<'_> {
    /// Returns the name that qualifies the relation's columns.
    pub fn name(&self) -> Option<String> {
        self.qualifier().as_ref().map(fold)
    }

    /// Same as [`Relation::name`], but as it is written.
    pub fn qualifier(&self) -> Option<Ident> {
        match self.factor {
            factor if let Some(alias) = alias_of(factor) => Some(alias.name.clone()),
            TableFactor::Table { name, .. } => name.0.last()?.as_ident().cloned(),
            _ => None,
        }
    }
}

/// Returns the names of the relations in an item of FROM, and whether an outer join may return NULL
/// instead of their rows.
pub fn relation_names(item: &TableWithJoins) -> Vec<(String, bool)> {
    let mut relations = Vec::new();
    add_relations(item, false, &mut relations);
    let named = |relation: &Relation<'_>| Some((relation.name()?, relation.is_nullable));
    relations.iter().filter_map(named).collect()
}

/// Adds the relations of an item of FROM to `found`. `is_nullable` is true if an enclosing outer
/// join may return NULL instead of all of them.
pub fn add_relations<'a>(
    item: &'a TableWithJoins,
    is_nullable: bool,
    found: &mut Vec<Relation<'a>>,
) {
    let first = found.len();
    add_relation(&item.relation, is_nullable, found);
    for join in &item.joins {
        let (left, right) = match &join.join_operator {
            JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => (false, true),
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => (true, false),
            JoinOperator::FullOuter(_) => (true, true),
            _ => (false, false),
        };
        for before in &mut found[first..] {
            before.is_nullable |= left;
        }
        add_relation(&join.relation, is_nullable || right, found);
    }
}

fn add_relation<'a>(factor: &'a TableFactor, is_nullable: bool, found: &mut Vec<Relation<'a>>) {
    match factor {
        TableFactor::NestedJoin {
            table_with_joins,
            alias: None,
        } => add_relations(table_with_joins, is_nullable, found),
        factor => found.push(Relation {
            factor,
            is_nullable,
        }),
    }
}
