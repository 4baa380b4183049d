//! Resolves the names in subqueries by PostgreSQL's rules, and writes them so that DataFusion
//! cannot take them for something else.
//!
//! DataFusion tries one query after the other, from the inside out, until a name fits exactly one
//! column. So it skips ambiguous columns, and looks past a table that hides an outer one. Later it
//! identifies a column only by the names of the table and the column, wherever the reference has
//! moved. Therefore:
//! - A table that hides a table of an outer query gets a new alias.
//! - A column of an outer query, or of an earlier table in FROM, gets the name of its table.
//! - An ambiguous name is an error, and so are two tables with the same name in one FROM.
//! - In `FROM a, b JOIN LATERAL (… a.x …)`, the comma becomes a CROSS JOIN, because DataFusion lets
//!   a LATERAL use only the left side of its own join.
//!
//! A name stays as it is if it may belong to a table whose columns only the planner knows.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::mem::take;
use std::ops::ControlFlow;

use sql_catalog::failure::Result;
use sql_syntax::names::fold;
use sql_syntax::numbered_names::numbered;
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sqlparser::ast::{
    AccessExpr, Expr, Ident, Join, JoinConstraint, JoinOperator, ObjectName, OrderBy, Query,
    Select, TableAlias, TableFactor, TableWithJoins, VisitorMut,
};
use types::SqlState;

use crate::corrections::failure::ambiguous;
use crate::scope::{Joined, Lookup, Pass, Scope, Table, TableColumns, count_work, parts, walk};

/// Resolves the names in a query.
///
/// # Errors
/// PostgreSQL's error for an ambiguous name, and the errors of `table_columns`.
pub fn resolve(query: &mut Query, table_columns: TableColumns<'_>) -> Result<()> {
    let mut survey = Survey::default();
    let ControlFlow::Continue(()) = visit_mut(query, &mut survey);
    // A query of one table has nothing to confuse.
    if survey.parts <= 2 {
        return Ok(());
    }
    let mut resolver = Resolver {
        plain_names: survey.plain_names,
        new_aliases: BTreeMap::new(),
    };
    walk(query, table_columns, &mut resolver)
}

struct Resolver {
    /// The names without a table in the whole query. Each of them could stand for the row of a
    /// table, so such a table keeps its name.
    plain_names: BTreeSet<String>,
    /// The new aliases by the depth and the name of their tables. Equal subqueries thus stay equal,
    /// as GROUP BY requires.
    new_aliases: BTreeMap<(usize, Vec<String>), Ident>,
}

impl Pass for Resolver {
    /// Gives a table a new alias if it hides one of an outer query. Messages show the old name. A
    /// function keeps its alias, because that can also name its column.
    fn table(&mut self, scope: &Scope, factor: &mut TableFactor, table: &mut Table) -> Result<()> {
        let (TableFactor::Table {
            alias, args: None, ..
        }
        | TableFactor::Derived { alias, .. }
        | TableFactor::NestedJoin { alias, .. }) = factor
        else {
            return Ok(());
        };
        let hides = |name: &&String| {
            !self.plain_names.contains(*name)
                && scope.tables().any(|of| of.written.last() == Some(name))
        };
        let Some(name) = table.written.last().filter(hides) else {
            return Ok(());
        };
        let new = Ident::with_quote('"', numbered(name, self.new_aliases.len()));
        let key = (scope.level_count(), table.written.clone());
        let name = self.new_aliases.entry(key).or_insert(new).clone();
        table.new_alias = Some(name.clone());
        *alias = Some(TableAlias {
            explicit: true,
            name,
            columns: alias.take().map_or(Vec::new(), |alias| alias.columns),
            at: None,
        });
        Ok(())
    }

    fn after_item(&mut self, from: &mut Vec<TableWithJoins>, earlier: &[Joined]) -> Result<()> {
        if earlier.iter().any(|joined| joined.is_used.get())
            && let Some(item) = from.last()
            && can_follow_cross_join(item, earlier)?
            && let Some(item) = from.pop()
        {
            *from = vec![cross_join(take(from), item)];
        }
        Ok(())
    }

    fn select(&mut self, scope: &Scope, _: &mut Select, _: Option<&mut OrderBy>) -> Result<()> {
        let mut known: BTreeMap<&String, &Table> = BTreeMap::new();
        for table in scope.own_tables() {
            let Some(name) = table.written.last().filter(|name| *name != "unnest") else {
                continue;
            };
            // As in PostgreSQL, tables of several namespaces can have the same name.
            if let Some(other) = known.insert(name, table)
                && !(table.is_stored && other.is_stored && table.written != other.written)
            {
                let message = format!("table name \"{name}\" specified more than once");
                return Err(SqlState::DuplicateAlias.invalid(message).into());
            }
        }
        Ok(())
    }

    fn wildcard(&mut self, scope: &Scope, name: &mut ObjectName) {
        if let Some(alias) = new_alias(scope, &parts(name)) {
            *name = ObjectName::from(vec![alias]);
        }
    }

    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        match expr {
            // Without an outer query, the planner cannot choose a wrong column.
            Expr::Identifier(_) if scope.level_count() == 1 && !scope.is_in_join => {}
            Expr::Identifier(name) => match scope.column(&fold(name))? {
                Lookup::Ambiguous { is_certain: true } => return Err(ambiguous(&fold(name)).into()),
                Lookup::Column {
                    column,
                    distance,
                    is_certain: true,
                } if distance > 0 || scope.is_in_join => {
                    let mut parts = column.table.qualifier();
                    if !parts.is_empty() {
                        parts.push(name.clone());
                        *expr = Expr::CompoundIdentifier(parts);
                    }
                }
                _ => {}
            },
            Expr::CompoundIdentifier(parts) if let Some((column, table)) = parts.split_last() => {
                let table: Vec<String> = table.iter().map(fold).collect();
                if let Some(alias) = new_alias(scope, &table) {
                    *parts = vec![alias, column.clone()];
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn new_alias(scope: &Scope, qualifier: &[String]) -> Option<Ident> {
    scope.table(qualifier)?.0.new_alias.clone()
}

/// Collects what [`Resolver`] must know about the whole query before it starts. Also moves `t.a` in
/// `t.a[1]` into one expression, because the parser takes `a` for a field of `t`.
#[derive(Default)]
struct Survey {
    /// The names without a table.
    plain_names: BTreeSet<String>,
    /// Number of queries and relations.
    parts: usize,
}

impl VisitorMut for Survey {
    type Break = Infallible;

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Infallible> {
        self.parts += 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        let is_table = matches!(factor, TableFactor::Table { args: None, .. });
        self.parts += 1 + usize::from(!is_table);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Identifier(name) => self.plain_names.extend([fold(name)]),
            Expr::CompoundFieldAccess { root, access_chain } => join_name(root, access_chain),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Moves the names at the start of `chain` to `root`, if that is a name too.
fn join_name(root: &mut Expr, chain: &mut Vec<AccessExpr>) {
    let Expr::Identifier(first) = root else {
        return;
    };
    let others = chain.iter().map_while(|access| match access {
        AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
        _ => None,
    });
    let parts: Vec<Ident> = std::iter::once(&*first).chain(others).cloned().collect();
    if (2..=chain.len()).contains(&parts.len()) {
        chain.drain(..parts.len() - 1);
        *root = Expr::CompoundIdentifier(parts);
    }
}

/// Returns true for joins whose result stays the same if the `earlier` tables are on their left
/// side. The names in ON have been resolved without these tables, and must not mean them then.
fn can_follow_cross_join(item: &TableWithJoins, earlier: &[Joined]) -> Result<bool> {
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    for join in &item.joins {
        let (Join(by) | Inner(by) | Left(by) | LeftOuter(by) | CrossJoin(by)) = &join.join_operator
        else {
            return Ok(false);
        };
        match by {
            JoinConstraint::On(condition) if !may_use(condition, earlier)? => {}
            JoinConstraint::None => {}
            _ => return Ok(false),
        }
    }
    Ok(!item.joins.is_empty())
}

/// Returns true if a name in an expression would fit a table or column in `scopes`.
fn may_use(expr: &Expr, scopes: &[Joined]) -> Result<bool> {
    let width = scopes.iter().map(Joined::width).sum();
    let has_table = |qualifier: Vec<String>| {
        let mut tables = scopes.iter().flat_map(|scope| &scope.tables);
        tables.any(|table| table.is_called(&qualifier))
    };
    let found = visit_expressions(expr, |part| {
        let fits = match part {
            Expr::Identifier(name) => {
                let name = fold(name);
                let may_have =
                    |of: &Joined| !of.is_complete || of.columns().any(|of| of.name() == name);
                scopes.iter().any(may_have) || has_table(vec![name])
            }
            Expr::CompoundIdentifier(parts) => {
                has_table(parts.iter().rev().skip(1).rev().map(fold).collect())
            }
            _ => false,
        };
        match count_work(width) {
            Ok(()) if !fits => ControlFlow::Continue(()),
            counted => ControlFlow::Break(counted),
        }
    });
    Ok(found.break_value().transpose()?.is_some())
}

/// Rewrites `a, b JOIN c ON …` as `a CROSS JOIN b JOIN c ON …`.
fn cross_join(earlier: Vec<TableWithJoins>, last: TableWithJoins) -> TableWithJoins {
    let crossed = |relation| Join {
        relation,
        global: false,
        join_operator: JoinOperator::CrossJoin(JoinConstraint::None),
    };
    let mut earlier = earlier.into_iter();
    let Some(mut all) = earlier.next() else {
        return last;
    };
    all.joins
        .extend(earlier.map(|item| match item.joins.is_empty() {
            true => crossed(item.relation),
            false => crossed(TableFactor::NestedJoin {
                table_with_joins: Box::new(item),
                alias: None,
            }),
        }));
    all.joins.push(crossed(last.relation));
    all.joins.extend(last.joins);
    all
}

#[cfg(test)]
mod tests {
    use sql_syntax::numbered_names::REPEATED;

    use super::*;
    use crate::tests::fixture::query;

    /// Resolves a query over the tables `a (id, x)` and `b (id, y)`. The columns of other tables
    /// are not known. `#` stands for the character before the number in a new alias.
    fn resolved(sql: &str) -> String {
        let mut query = query(sql);
        let columns = |table: &ObjectName| {
            let own = [("a", "x"), ("b", "y")].into_iter();
            let mut own = own.filter(|(name, _)| table.to_string() == *name);
            Ok(own.next().map(|(_, own)| vec!["id".into(), own.into()]))
        };
        resolve(&mut query, &columns).expect("has no ambiguous names");
        query.to_string().replace('"', "").replace(REPEATED, "#")
    }

    #[test]
    fn outer_columns_get_their_tables_and_hiding_tables_get_aliases() {
        assert_eq!(
            resolved("SELECT x, (SELECT a.id + y + x + (v).x FROM b AS a) FROM a"),
            "SELECT x, (SELECT a#0.id + y + a.x + (v).x FROM b AS a#0) FROM a"
        );
    }

    #[test]
    fn a_namespace_tells_tables_with_the_same_name_apart() {
        assert_eq!(
            resolved("SELECT (SELECT other.a.id + a.id FROM a) FROM other.a"),
            "SELECT (SELECT other.a.id + a#0.id FROM a AS a#0) FROM other.a"
        );
    }

    #[test]
    fn a_name_stays_if_an_unknown_table_may_have_it() {
        let sql = "SELECT (SELECT x FROM b, unknown) FROM a";
        assert_eq!(resolved(sql), sql);
    }

    #[test]
    fn columns_that_double_in_each_query_are_left_to_the_planner() {
        let doubled = (1..64).map(|n| format!(", w{n} AS (SELECT *, * FROM w{})", n - 1));
        let doubled: String = doubled.collect();
        let sql =
            format!("WITH w0 AS (SELECT * FROM b){doubled} SELECT (SELECT x FROM w63) FROM a");
        assert_eq!(resolved(&sql), sql);
    }
}
