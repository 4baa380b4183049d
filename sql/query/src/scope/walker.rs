//! Visits a query, and keeps its [`Scope`] current.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::{replace, take};
use std::ops::ControlFlow;

use sql_catalog::failure::{Failure, Result};
use sql_syntax::column_names::{column_name, of_expr};
use sql_syntax::names::{self, fold};
use sql_syntax::numbered_names::shown;
use sql_syntax::visitors::{flow, visit_mut};
use sqlparser::ast::{
    AccessExpr, Cte, Distinct, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    GroupByExpr, Ident, JoinOperator, ObjectName, ObjectNamePart, OrderBy, OrderByKind, Query,
    Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor,
    TableWithJoins, Values, VisitMut, VisitorMut, With,
};

use super::tables::{Joined, Names, Table};
use super::{Lookup, Scope, count_work, parts};
use crate::corrections::syntax::{row_fields, set_functions};

/// Returns the names of the columns of a table or view, or `None` if they are not known.
pub type TableColumns<'a> = &'a dyn Fn(&ObjectName) -> Result<Option<Vec<String>>>;

/// A check or a change of a query that depends on the meaning of names. An error ends the walk.
pub trait Pass {
    /// Gets a WITH query when it becomes visible or complete, with its position among the visible
    /// ones.
    fn with_query(&mut self, _: &Scope, _: &mut Cte, _position: usize, _is_recursive: bool) {}

    /// Gets a SELECT before its FROM is visited.
    fn before_from(&mut self, _: &mut Select) -> Result<()> {
        Ok(())
    }

    /// Gets a relation in FROM after its subquery or its arguments, before it becomes visible.
    fn table(&mut self, _: &Scope, _: &mut TableFactor, _: &mut Table) -> Result<()> {
        Ok(())
    }

    /// Gets a join with USING or NATURAL, with its two sides and the columns that it merges.
    fn merge(&mut self, _: &mut JoinOperator, _: [&Joined; 2], _: &mut Table) -> Result<()> {
        Ok(())
    }

    /// Gets FROM after each of the items that commas separate, with the names of the earlier ones.
    fn after_item(&mut self, _: &mut Vec<TableWithJoins>, _: &[Joined]) -> Result<()> {
        Ok(())
    }

    /// Gets a SELECT after its FROM, before its other clauses.
    fn select(&mut self, _: &Scope, _: &mut Select, _: Option<&mut OrderBy>) -> Result<()> {
        Ok(())
    }

    /// Gets the values of `(a, b)`, or of a row of VALUES, before each of them.
    fn list(&mut self, _: &Scope, _: &mut Vec<Expr>) -> Result<()> {
        Ok(())
    }

    /// Gets the `t` of each `t.*`.
    fn wildcard(&mut self, _: &Scope, _: &mut ObjectName) {}

    /// Gets an expression after its operands. Names of fields, of arguments, and of result columns
    /// in ORDER BY and GROUP BY are no expressions.
    fn expr(&mut self, _: &Scope, _: &mut Expr) -> Result<()> {
        Ok(())
    }
}

impl Pass for () {}

/// Runs a pass over a query.
///
/// # Errors
/// Those of the pass, of `columns`, and of the statement's limits.
pub fn walk(query: &mut Query, columns: TableColumns<'_>, pass: &mut dyn Pass) -> Result<()> {
    Walker::new(columns, pass).query(query, None).map(drop)
}

/// Same as [`walk`], for an expression over these tables. The columns of others are not known.
pub fn walk_expr(expr: &mut Expr, tables: &[Table], pass: &mut dyn Pass) -> Result<()> {
    let mut level = tables.iter().cloned().map(Joined::of).collect();
    Walker::new(&|_| Ok(None), pass).within(&mut level, |this| this.expressions(expr))
}

/// Same as [`walk`], for any part of a statement whose expressions see these tables.
pub fn walk_part(
    part: &mut impl VisitMut,
    tables: &[Table],
    columns: TableColumns<'_>,
    pass: &mut dyn Pass,
) -> Result<()> {
    let mut level = tables.iter().cloned().map(Joined::of).collect();
    Walker::new(columns, pass).within(&mut level, |this| this.expressions(part))
}

/// Returns the columns of a query's result.
pub fn columns_of(query: &Query, columns: TableColumns<'_>) -> Result<Names> {
    Walker::new(columns, &mut ()).query(&mut query.clone(), None)
}

/// Returns the tables of a FROM.
pub fn tables_of(from: &[TableWithJoins], columns: TableColumns<'_>) -> Result<Vec<Table>> {
    let level = Walker::new(columns, &mut ()).items_of_from(&mut from.to_vec())?;
    let tables = level.into_iter().flat_map(|joined| joined.tables);
    Ok(tables.filter(|table| !table.is_merged).collect())
}

/// A recursive query: its position among the visible WITH queries, and its alias.
type Recursive<'a> = Option<(usize, &'a TableAlias)>;

struct Walker<'a> {
    table_columns: TableColumns<'a>,
    /// The results of `table_columns` so far.
    stored: BTreeMap<ObjectName, Names>,
    scope: Scope,
    pass: &'a mut dyn Pass,
}

impl<'a> Walker<'a> {
    fn new(table_columns: TableColumns<'a>, pass: &'a mut dyn Pass) -> Walker<'a> {
        Walker {
            table_columns,
            stored: BTreeMap::new(),
            scope: Scope::default(),
            pass,
        }
    }

    /// Visits a query, and returns its columns.
    fn query(&mut self, query: &mut Query, own: Recursive<'_>) -> Result<Names> {
        let (outer, was_in_join) = (self.scope.with.len(), take(&mut self.scope.is_in_join));
        self.scope.depth += 1;
        if let Some(with) = &mut query.with {
            self.with_queries(with)?;
        }
        let names = self.body(&mut query.body, query.order_by.as_mut(), own)?;
        self.within(&mut Vec::new(), |this| {
            this.expressions(&mut query.limit_clause)?;
            this.expressions(&mut query.fetch)
        })?;
        self.scope.with.truncate(outer);
        self.scope.depth -= 1;
        self.scope.is_in_join = was_in_join;
        Ok(names)
    }

    fn with_queries(&mut self, with: &mut With) -> Result<()> {
        let (first, is_recursive) = (self.scope.with.len(), with.recursive);
        // In WITH RECURSIVE, a query can also use itself and later ones.
        for (at, table) in (first..).zip(&mut with.cte_tables).filter(|_| is_recursive) {
            let names = Names::default().renamed(Some(&table.alias));
            self.scope.with.push((fold(&table.alias.name), names));
            self.pass.with_query(&self.scope, table, at, true);
        }
        for (at, table) in (first..).zip(&mut with.cte_tables) {
            // SEARCH and CYCLE add columns. The parser has moved them into ORDER BY.
            let has_more = is_recursive && table.query.order_by.is_some();
            let own = (is_recursive && !has_more).then_some((at, &table.alias));
            let mut names = self
                .query(&mut table.query, own)?
                .renamed(Some(&table.alias));
            names.is_complete &= !has_more;
            match is_recursive {
                true => self.scope.with[at].1 = names,
                false => self.scope.with.push((fold(&table.alias.name), names)),
            }
            self.pass.with_query(&self.scope, table, at, is_recursive);
        }
        Ok(())
    }

    fn body(
        &mut self,
        body: &mut SetExpr,
        order_by: Option<&mut OrderBy>,
        own: Recursive<'_>,
    ) -> Result<Names> {
        match body {
            SetExpr::Select(select) => self.select(select, order_by),
            SetExpr::Query(query) => self.query(query, own),
            SetExpr::SetOperation { left, right, .. } => {
                let names = self.body(left, None, None)?;
                if let Some((at, alias)) = own {
                    self.scope.with[at].1 = names.clone().renamed(Some(alias));
                }
                self.body(right, None, None)?;
                Ok(names)
            }
            SetExpr::Values(values) => {
                self.within(&mut Vec::new(), |this| {
                    for row in &mut values.rows {
                        this.pass.list(&this.scope, &mut row.content)?;
                    }
                    this.expressions(values)
                })?;
                Ok(names_of_values(values))
            }
            _ => Ok(Names::default()),
        }
    }

    /// Calls a function while the tables of `level` are the innermost ones.
    fn within<T>(&mut self, level: &mut Vec<Joined>, inside: impl FnOnce(&mut Self) -> T) -> T {
        self.scope.levels.push(take(level));
        let result = inside(self);
        *level = self.scope.levels.pop().unwrap_or_default();
        result
    }

    fn select(&mut self, select: &mut Select, mut order_by: Option<&mut OrderBy>) -> Result<Names> {
        self.pass.before_from(select)?;
        let mut level = self.items_of_from(&mut select.from)?;
        self.within(&mut level, |this| {
            this.pass
                .select(&this.scope, select, order_by.as_deref_mut())?;
            let mut names = Names::of(Some(Vec::new()));
            for item in &mut select.projection {
                names.extend(this.item(item)?);
            }
            this.expressions(&mut select.selection)?;
            this.expressions(&mut select.having)?;
            this.expressions(&mut select.named_window)?;
            this.expressions(&mut select.qualify)?;
            if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
                keys.iter_mut()
                    .try_for_each(|key| this.key(key, &names, true))?;
            }
            let mut keys: Vec<&mut Expr> = Vec::new();
            if let Some(Distinct::On(exprs)) = &mut select.distinct {
                keys.extend(exprs);
            }
            if let Some(OrderByKind::Expressions(exprs)) = order_by.map(|order| &mut order.kind) {
                keys.extend(exprs.iter_mut().map(|key| &mut key.expr));
            }
            keys.into_iter()
                .try_for_each(|key| this.key(key, &names, false))?;
            Ok(names)
        })
    }

    /// Visits an item of a select list, and returns its columns.
    fn item(&mut self, item: &mut SelectItem) -> Result<Names> {
        let one = |name: String| Names::of(Some(vec![shown(&name).to_owned()]));
        let mut column = None;
        let names = match &mut *item {
            item if row_fields::is_expansion(item) => Names::default(),
            SelectItem::UnnamedExpr(expr) => {
                column = column_name(expr);
                one(of_expr(expr))
            }
            SelectItem::ExprWithAlias { alias, .. } => one(fold(alias)),
            SelectItem::Wildcard(_) => {
                let mut all = Names::of(Some(Vec::new()));
                self.scope
                    .own()
                    .iter()
                    .for_each(|joined| all.extend(joined.names()));
                all
            }
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
                let table = self.scope.table(&parts(name));
                let names = table.map(|(table, _)| table.columns.clone());
                self.pass.wildcard(&self.scope, name);
                names.unwrap_or_default()
            }
            _ => Names::default(),
        };
        count_work(names.known.len())?;
        self.expressions(item)?;
        // A column keeps its name if the pass has replaced it with another expression.
        if let (Some(name), SelectItem::UnnamedExpr(expr)) = (column, &*item)
            && column_name(expr).is_none()
        {
            let (expr, alias) = (expr.clone(), Ident::with_quote('"', name));
            *item = SelectItem::ExprWithAlias { expr, alias };
        }
        Ok(names)
    }

    /// Visits a key of GROUP BY, DISTINCT ON or ORDER BY, which can also name a result column. Only
    /// in GROUP BY, a column of a table takes precedence.
    fn key(&mut self, key: &mut Expr, results: &Names, is_group: bool) -> Result<()> {
        count_work(results.known.len())?;
        if let Expr::Identifier(name) = key
            && let name = fold(name)
            && (!results.is_complete || results.known.contains(&name))
            && !(is_group
                && matches!(
                    self.scope.column(&name)?,
                    Lookup::Column { distance: 0, .. }
                ))
        {
            return Ok(());
        }
        let mut each = |key: &mut Expr| self.key(key, results, is_group);
        match key {
            Expr::Nested(inner) => each(inner),
            Expr::Tuple(keys) if is_group => keys.iter_mut().try_for_each(each),
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                sets.iter_mut().flatten().try_for_each(each)
            }
            key => self.expressions(key),
        }
    }

    /// Visits the items that commas separate in FROM, and returns their names.
    fn items_of_from(&mut self, from: &mut Vec<TableWithJoins>) -> Result<Vec<Joined>> {
        let mut level: Vec<Joined> = Vec::new();
        for mut item in take(from) {
            level.iter().for_each(|joined| joined.is_used.set(false));
            let joined = self.joined(&mut item, &mut level)?;
            from.push(item);
            self.pass.after_item(from, &level)?;
            level.push(joined);
        }
        Ok(level)
    }

    /// Visits a table and its joins. A LATERAL among them can use the tables in `earlier`.
    fn joined(&mut self, item: &mut TableWithJoins, earlier: &mut Vec<Joined>) -> Result<Joined> {
        let mut left = vec![self.factor(&mut item.relation, earlier)?];
        for join in &mut item.joins {
            earlier.append(&mut left);
            let right = self.factor(&mut join.relation, earlier)?;
            left.extend(earlier.pop());
            count_work(left[0].width() + right.width())?;
            let operator = &mut join.join_operator;
            let Some(mut merged) = left[0].merged(&right, operator) else {
                // ON can use only the tables of its join.
                left[0].join(right, operator, None);
                let was_in_join = replace(&mut self.scope.is_in_join, true);
                self.within(&mut left, |this| this.expressions(operator))?;
                self.scope.is_in_join = was_in_join;
                continue;
            };
            self.pass.merge(operator, [&left[0], &right], &mut merged)?;
            left[0].join(right, operator, Some(merged));
        }
        Ok(left.swap_remove(0))
    }

    fn factor(&mut self, factor: &mut TableFactor, earlier: &mut Vec<Joined>) -> Result<Joined> {
        let mut table = Table::default();
        table.columns = match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } => {
                (table.written, table.is_stored) = (parts(name), alias.is_none());
                self.named(name, &mut table.is_relation)?
            }
            TableFactor::Derived {
                lateral, subquery, ..
            } => {
                let visible = if *lateral { earlier } else { &mut Vec::new() };
                self.within(visible, |this| this.query(subquery, None))?
            }
            TableFactor::NestedJoin {
                table_with_joins,
                alias,
            } => {
                let joined = self.joined(table_with_joins, earlier)?;
                if alias.is_none() {
                    return Ok(joined);
                }
                table.is_join = true;
                joined.names()
            }
            _ => {
                let function = &mut *factor;
                // A function becomes a subquery later, so all tables are outer ones for it.
                self.within(earlier, |this| {
                    this.within(&mut Vec::new(), |this| this.expressions(function))
                })?;
                let (name, columns) = set_functions::name_and_columns(function).unzip();
                table.written.extend(name);
                table.is_value = columns.as_ref().is_some_and(|all| all.len() == 1);
                Names::of(columns)
            }
        };
        let alias = names::alias_of(factor);
        table.columns = table.columns.renamed(alias);
        if let Some(alias) = alias {
            table.written = vec![fold(&alias.name)];
        }
        self.pass.table(&self.scope, factor, &mut table)?;
        Ok(Joined::of(table))
    }

    /// Returns the columns of a WITH query, table or view.
    fn named(&mut self, name: &ObjectName, is_relation: &mut bool) -> Result<Names> {
        count_work(self.scope.with.len())?;
        if let [ObjectNamePart::Identifier(name)] = name.0.as_slice()
            && let name = fold(name)
            && let Some((_, names)) = self.scope.with.iter().rfind(|(known, _)| *known == name)
        {
            return Ok(names.clone());
        }
        *is_relation = true;
        if let Some(names) = self.stored.get(name) {
            return Ok(names.clone());
        }
        let names = Names::of((self.table_columns)(name)?);
        self.stored.insert(name.clone(), names.clone());
        Ok(names)
    }

    /// Visits all expressions of a clause.
    fn expressions(&mut self, clause: &mut impl VisitMut) -> Result<()> {
        let mut expressions = Expressions {
            walker: self,
            depth: 0,
            other_names: BTreeSet::new(),
        };
        let visited = visit_mut(clause, &mut expressions);
        visited.break_value().map_or(Ok(()), Err)
    }
}

/// Returns `column1`, `column2` and so on.
fn names_of_values(values: &Values) -> Names {
    let cells = values.rows.first().map(|row| &row.content);
    let is_wildcard = |cell: &Expr| matches!(cell, Expr::QualifiedWildcard(..));
    let cells = cells.filter(|cells| !cells.iter().any(is_wildcard));
    Names::of(cells.map(|cells| (1..=cells.len()).map(|at| format!("column{at}")).collect()))
}

/// Visits the expressions of one clause.
struct Expressions<'w, 'a> {
    walker: &'w mut Walker<'a>,
    /// Number of subqueries around the expression. The walker has visited those already.
    depth: usize,
    /// The addresses of the names of fields and parameters, which look like those of columns.
    other_names: BTreeSet<*const Expr>,
}

impl Expressions<'_, '_> {
    fn arguments(&mut self, args: &mut [FunctionArg]) {
        for arg in args {
            if let FunctionArg::ExprNamed { name, .. } = arg {
                self.other_names.insert(name);
            }
            let (FunctionArg::Named { arg, .. }
            | FunctionArg::ExprNamed { arg, .. }
            | FunctionArg::Unnamed(arg)) = arg;
            if let FunctionArgExpr::QualifiedWildcard(table) = arg {
                self.walker.pass.wildcard(&self.walker.scope, table);
            }
        }
    }
}

impl VisitorMut for Expressions<'_, '_> {
    type Break = Failure;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        self.depth += 1;
        match self.depth {
            1 => flow(self.walker.query(query, None).map(drop)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Failure> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Failure> {
        match factor {
            _ if self.depth > 0 => {}
            TableFactor::Table {
                args: Some(list), ..
            } => self.arguments(&mut list.args),
            TableFactor::Function { args, .. } => self.arguments(args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        let Walker { scope, pass, .. } = self.walker;
        match expr {
            _ if self.depth > 0 => {}
            Expr::Tuple(values) => return flow(pass.list(scope, values)),
            Expr::QualifiedWildcard(table, _) => pass.wildcard(scope, table),
            Expr::CompoundFieldAccess { access_chain, .. } => {
                for access in access_chain {
                    if let AccessExpr::Dot(field) = access {
                        self.other_names.insert(field);
                    }
                }
            }
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) => self.arguments(&mut list.args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        match self.depth > 0 || self.other_names.remove(&std::ptr::from_ref(expr)) {
            true => ControlFlow::Continue(()),
            false => flow(self.walker.pass.expr(&self.walker.scope, expr)),
        }
    }
}
