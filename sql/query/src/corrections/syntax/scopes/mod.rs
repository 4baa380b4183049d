//! Resolves the names in subqueries by PostgreSQL's rules, and writes them so that DataFusion
//! cannot take them for something else.
//!
//! DataFusion tries one query after the other, from the inside out, until a name fits exactly one
//! column. So it skips ambiguous columns, and looks past a table that hides an outer one. Later it
//! identifies a column only by the names of the table and the column, wherever the reference has
//! moved. Therefore:
//! - A table that hides a table of an outer query gets a new alias.
//! - A column of an outer query, or of an earlier table in FROM, gets the name of its table.
//! - An ambiguous name is an error.
//! - In `FROM a, b JOIN LATERAL (… a.x …)`, the comma becomes a CROSS JOIN, because DataFusion lets
//!   a LATERAL use only the left side of its own join.
//!
//! A name stays as it is if it may belong to a table whose columns only the planner knows.

mod columns;
mod references;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::ControlFlow;

use datafusion::common::Result;
use sql_syntax::names::{self, fold};
use sql_syntax::numbered_names::{numbered, shown};
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, Join, JoinConstraint, JoinOperator, ObjectName,
    ObjectNamePart, OrderBy, OrderByKind, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor, TableWithJoins, Values,
    VisitMut, With,
};

use self::columns::{Names, Scope, Table};
use super::{result_names, row_fields, set_functions, using};

/// Returns the names of the columns of a table or view, or `None` if the planner will refuse it.
pub type TableColumns<'a> = &'a dyn Fn(&ObjectName) -> Result<Option<Vec<String>>>;

/// Resolves the names in a query.
///
/// # Errors
/// PostgreSQL's error for an ambiguous name, and the errors of `table_columns`.
pub fn resolve(query: &mut Query, table_columns: TableColumns<'_>) -> Result<()> {
    let mut survey = references::Survey::default();
    let ControlFlow::Continue(()) = visit_mut(query, &mut survey);
    if !survey.has_inner_scopes() {
        return Ok(());
    }
    let mut resolver = Resolver {
        table_columns,
        stored: BTreeMap::new(),
        with: Vec::new(),
        levels: Vec::new(),
        plain_names: survey.plain_names,
        new_aliases: BTreeMap::new(),
    };
    resolver.query(query).map(drop)
}

/// The parts of one FROM that an expression can use.
type Level = Vec<Scope>;

struct Resolver<'a> {
    table_columns: TableColumns<'a>,
    /// The results of `table_columns` so far.
    stored: BTreeMap<ObjectName, Names>,
    /// The WITH queries in scope. The innermost one is last.
    with: Vec<(String, Names)>,
    /// One level for each enclosing query. The innermost one is last.
    levels: Vec<Level>,
    /// The names without a table in the whole query. Each of them could stand for the row of a
    /// table, so such a table keeps its name.
    plain_names: BTreeSet<String>,
    /// The new aliases by the depth and the name of their tables. Equal subqueries thus stay equal,
    /// as GROUP BY requires, and two tables with the same name in one FROM are still refused.
    new_aliases: BTreeMap<(usize, Vec<String>), Ident>,
}

impl Resolver<'_> {
    /// Resolves the names in a query, and returns its columns.
    fn query(&mut self, query: &mut Query) -> Result<Names> {
        let outer = self.with.len();
        if let Some(with) = &mut query.with {
            self.with_queries(with)?;
        }
        let names = self.body(&mut query.body, query.order_by.as_mut())?;
        self.within(&mut Vec::new(), |this| {
            this.expressions(&mut query.limit_clause)?;
            this.expressions(&mut query.fetch)
        })?;
        self.with.truncate(outer);
        Ok(names)
    }

    fn with_queries(&mut self, with: &mut With) -> Result<()> {
        // In WITH RECURSIVE, a query can also use itself and later ones.
        for table in with.cte_tables.iter().filter(|_| with.recursive) {
            let names = Names::default().renamed(Some(&table.alias));
            self.with.push((fold(&table.alias.name), names));
        }
        for table in &mut with.cte_tables {
            let mut names = self.query(&mut table.query)?.renamed(Some(&table.alias));
            // SEARCH and CYCLE add columns. The parser has moved them into ORDER BY.
            names.is_complete &= !with.recursive || table.query.order_by.is_none();
            self.with.push((fold(&table.alias.name), names));
        }
        Ok(())
    }

    fn body(&mut self, body: &mut SetExpr, order_by: Option<&mut OrderBy>) -> Result<Names> {
        match body {
            SetExpr::Select(select) => self.select(select, order_by),
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { left, right, .. } => {
                let names = self.body(left, None)?;
                self.body(right, None)?;
                Ok(names)
            }
            SetExpr::Values(values) => {
                self.within(&mut Vec::new(), |this| this.expressions(values))?;
                Ok(names_of_values(values))
            }
            _ => Ok(Names::default()),
        }
    }

    /// Calls a function while the tables of `level` are the innermost ones.
    fn within<T>(&mut self, level: &mut Level, inside: impl FnOnce(&mut Self) -> T) -> T {
        self.levels.push(take(level));
        let result = inside(self);
        *level = self.levels.pop().unwrap_or_default();
        result
    }

    /// Resolves a part of FROM as if it were a subquery, so that all of its columns are qualified.
    fn qualify_all(&mut self, level: &mut Level, part: &mut impl VisitMut) -> Result<()> {
        self.within(level, |this| {
            this.within(&mut Vec::new(), |this| this.expressions(part))
        })
    }

    fn select(&mut self, select: &mut Select, order_by: Option<&mut OrderBy>) -> Result<Names> {
        let mut level = self.items_of_from(&mut select.from)?;
        self.within(&mut level, |this| {
            let mut names = Names::of(Some(Vec::new()));
            for item in &mut select.projection {
                names.extend(this.item(item)?);
            }
            this.expressions(&mut select.selection)?;
            this.expressions(&mut select.having)?;
            this.expressions(&mut select.named_window)?;
            this.expressions(&mut select.qualify)?;
            let mut keys: Vec<&mut Expr> = Vec::new();
            if let GroupByExpr::Expressions(exprs, _) = &mut select.group_by {
                keys.extend(exprs);
            }
            if let Some(Distinct::On(exprs)) = &mut select.distinct {
                keys.extend(exprs);
            }
            if let Some(OrderByKind::Expressions(exprs)) = order_by.map(|order| &mut order.kind) {
                keys.extend(exprs.iter_mut().map(|key| &mut key.expr));
            }
            keys.into_iter().try_for_each(|key| this.key(key, &names))?;
            Ok(names)
        })
    }

    /// Resolves an item of a select list, and returns its columns.
    fn item(&mut self, item: &mut SelectItem) -> Result<Names> {
        let one = |name: String| Names::of(Some(vec![shown(&name).to_owned()]));
        let names = match &mut *item {
            item if row_fields::is_expansion(item) => Names::default(),
            SelectItem::UnnamedExpr(expr) => one(result_names::of_expr(expr)),
            SelectItem::ExprWithAlias { alias, .. } => one(fold(alias)),
            SelectItem::Wildcard(_) => {
                let mut all = Names::of(Some(Vec::new()));
                let scopes = self.levels.last().into_iter().flatten();
                scopes.for_each(|scope| all.extend(scope.names()));
                all
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                let table = self.wildcard(name);
                table.map(|table| table.columns.clone()).unwrap_or_default()
            }
            _ => Names::default(),
        };
        references::count_work(names.known.len())?;
        self.expressions(item)?;
        Ok(names)
    }

    /// Resolves a key of GROUP BY, DISTINCT ON or ORDER BY, which can also name a result column.
    fn key(&mut self, key: &mut Expr, results: &Names) -> Result<()> {
        references::count_work(results.known.len())?;
        let mut each = |key: &mut Expr| self.key(key, results);
        match key {
            Expr::Identifier(name)
                if !results.is_complete || results.known.contains(&fold(name)) =>
            {
                Ok(())
            }
            Expr::Nested(inner) => each(inner),
            Expr::Tuple(keys) => keys.iter_mut().try_for_each(each),
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                sets.iter_mut().flatten().try_for_each(each)
            }
            key => self.expressions(key),
        }
    }

    /// Resolves the items that commas separate in FROM, and returns their scopes.
    fn items_of_from(&mut self, from: &mut Vec<TableWithJoins>) -> Result<Level> {
        let mut level = Level::new();
        for mut item in take(from) {
            level.iter().for_each(|scope| scope.is_used.set(false));
            let scope = self.joined(&mut item, &mut level)?;
            let uses_earlier = level.iter().any(|scope| scope.is_used.get());
            if uses_earlier && can_follow_cross_join(&item, &level)? {
                item = cross_join(take(from), item);
            }
            from.push(item);
            level.push(scope);
        }
        Ok(level)
    }

    /// Resolves a table and its joins. A LATERAL among them can use the tables in `earlier`.
    fn joined(&mut self, item: &mut TableWithJoins, earlier: &mut Level) -> Result<Scope> {
        let mut left = vec![self.factor(&mut item.relation, earlier)?];
        for join in &mut item.joins {
            earlier.append(&mut left);
            let right = self.factor(&mut join.relation, earlier)?;
            left.extend(earlier.pop());
            references::count_work(left[0].width() + right.width())?;
            left[0].join(right, using::constraint(&join.join_operator));
            // ON can use only the tables of its join.
            self.qualify_all(&mut left, &mut join.join_operator)?;
        }
        Ok(left.swap_remove(0))
    }

    fn factor(&mut self, factor: &mut TableFactor, earlier: &mut Level) -> Result<Scope> {
        let (names, own_name, alias) = match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } => (self.table(name)?, references::parts(name), alias),
            TableFactor::Derived {
                lateral,
                subquery,
                alias,
                ..
            } => {
                let visible = if *lateral { earlier } else { &mut Vec::new() };
                let names = self.within(visible, |this| this.query(subquery))?;
                (names, Vec::new(), alias)
            }
            TableFactor::NestedJoin {
                table_with_joins,
                alias,
            } => {
                let scope = self.joined(table_with_joins, earlier)?;
                if alias.is_none() {
                    return Ok(scope);
                }
                (scope.names(), Vec::new(), alias)
            }
            function => return self.function(function, earlier),
        };
        let columns = names.renamed(alias.as_ref());
        let is_stored = alias.is_none() && !own_name.is_empty();
        let written = alias.as_ref().map_or(own_name, |of| vec![fold(&of.name)]);
        let new_alias = self.new_alias(&written);
        if let Some(name) = new_alias.clone() {
            *alias = Some(TableAlias {
                explicit: true,
                name,
                columns: alias.take().map_or(Vec::new(), |alias| alias.columns),
                at: None,
            });
        }
        Ok(Scope::of(Table {
            written,
            is_stored,
            new_alias,
            columns,
        }))
    }

    /// Resolves a function in FROM. It keeps its alias, because that can also name its column.
    fn function(&mut self, function: &mut TableFactor, earlier: &mut Level) -> Result<Scope> {
        self.qualify_all(earlier, function)?;
        let alias = names::alias_of(function);
        let (name, columns) = set_functions::name_and_columns(function).unzip();
        let name = alias.map(|alias| fold(&alias.name)).or(name);
        Ok(Scope::of(Table {
            written: name.into_iter().collect(),
            is_stored: false,
            new_alias: None,
            columns: Names::of(columns).renamed(alias),
        }))
    }

    /// Returns the columns of a WITH query, table or view.
    fn table(&mut self, name: &ObjectName) -> Result<Names> {
        references::count_work(self.with.len())?;
        if let [ObjectNamePart::Identifier(name)] = name.0.as_slice()
            && let name = fold(name)
            && let Some((_, names)) = self.with.iter().rfind(|(known, _)| *known == name)
        {
            return Ok(names.clone());
        }
        if let Some(names) = self.stored.get(name) {
            return Ok(names.clone());
        }
        let names = Names::of((self.table_columns)(name)?);
        self.stored.insert(name.clone(), names.clone());
        Ok(names)
    }

    /// Returns an alias for a table if it hides one of an outer query. Messages show the old name.
    fn new_alias(&mut self, written: &[String]) -> Option<Ident> {
        let name = written.last()?;
        let mut outer = self.levels.iter().flatten().flat_map(|scope| &scope.tables);
        if self.plain_names.contains(name) || !outer.any(|of| of.written.last() == Some(name)) {
            return None;
        }
        let alias = Ident::with_quote('"', numbered(name, self.new_aliases.len()));
        let key = (self.levels.len(), written.to_vec());
        Some(self.new_aliases.entry(key).or_insert(alias).clone())
    }
}

/// Returns `column1`, `column2` and so on.
fn names_of_values(values: &Values) -> Names {
    let cells = values.rows.first().map(|row| &row.content);
    let is_wildcard = |cell: &Expr| matches!(cell, Expr::QualifiedWildcard(..));
    let cells = cells.filter(|cells| !cells.iter().any(is_wildcard));
    Names::of(cells.map(|cells| (1..=cells.len()).map(|at| format!("column{at}")).collect()))
}

/// Returns true for joins whose result stays the same if the `earlier` tables are on their left
/// side. The names in ON have been resolved without these tables, and must not mean them then.
fn can_follow_cross_join(item: &TableWithJoins, earlier: &[Scope]) -> Result<bool> {
    use JoinOperator::{CrossJoin, Inner, Join, Left, LeftOuter};
    for join in &item.joins {
        let (Join(by) | Inner(by) | Left(by) | LeftOuter(by) | CrossJoin(by)) = &join.join_operator
        else {
            return Ok(false);
        };
        match by {
            JoinConstraint::On(condition) if !references::may_use(condition, earlier)? => {}
            JoinConstraint::None => {}
            _ => return Ok(false),
        }
    }
    Ok(!item.joins.is_empty())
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
