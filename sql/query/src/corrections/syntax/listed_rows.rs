//! Replaces `t.*` and `t` with the columns of the table where the planner cannot do so:
//! - In `ROW(t.*, 1)`, `(t.*, 1)` and `VALUES (t.*)`, `t.*` stands for the separate columns.
//! - DataFusion hides the tables of outer queries when it plans a call. A row of such a table
//!   therefore becomes a call of [`ROW_OF`] that lists the columns.
//! - For a function with single values, such as `generate_series(1, 2) g`, `g.*` is the value.
//!
//! The names of the columns come from planning a query of only that table. If this fails, the row
//! stays as it is, and the planner reports it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_syntax::names::{self, SYSTEM_COLUMNS};
use sql_syntax::numbered_names::shown;
use sql_syntax::visitors::{flow, visit, visit_mut};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, JoinOperator, Query,
    Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins,
    Value, VisitMut, Visitor, VisitorMut, With,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use types::{Error, ErrorCode, Result};

use super::copies::{Copies, count_copied};
use super::set_functions::{call, only_column, unnamed};
use super::whole_rows::ROW_OF;
use crate::tables::stored_rows::ROW_ID;

/// Returns the names of the columns of a query, or `None` if it cannot be planned.
pub type Columns<'a> = &'a dyn Fn(Query) -> Option<Vec<String>>;

/// The names in a query that may stand for whole rows.
#[derive(Default)]
pub struct Uses {
    /// The names before `.*`, except in the lists of queries that read this table themselves.
    wildcards: BTreeSet<String>,
    /// The names of tables and their aliases.
    tables: BTreeSet<String>,
    /// The aliases of functions whose only column has another name.
    functions: BTreeSet<String>,
    /// The names without a table, most of which are columns.
    plain: BTreeSet<String>,
}

impl Uses {
    /// Searches a query.
    pub fn of(query: &Query) -> Uses {
        let mut uses = Uses::default();
        let _: ControlFlow<()> = visit(query, &mut uses);
        uses
    }

    /// Returns true if a name without `.*` may stand for a row.
    pub fn has_plain_rows(&self) -> bool {
        !self.plain.is_disjoint(&self.tables)
    }

    /// Rewrites the rows in the query. With `plain_rows`, this includes those without `.*`.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if this would create too many expressions. `INVALID_SQL` for a row of
    /// an outer query that can be NULL.
    pub fn list(&self, query: &mut Query, columns: Columns<'_>, plain_rows: bool) -> Result<()> {
        let tables = if plain_rows {
            &self.tables
        } else {
            &self.functions
        };
        let plain = self.plain.intersection(tables);
        let wanted: BTreeSet<String> = plain.chain(&self.wildcards).cloned().collect();
        if wanted.is_empty() {
            return Ok(());
        }
        let lister = Lister {
            wanted,
            plain_rows,
            columns,
            scopes: Vec::new(),
            copies: Copies::default(),
        };
        lister.run(query)
    }
}

impl Visitor for Uses {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        for name in select.projection.iter().filter_map(item_table) {
            let mut own = select.from.iter().flat_map(factors);
            if !own.any(|factor| name_of(factor).as_ref() == Some(&name)) {
                self.wildcards.insert(name);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        if let Some(name) = name_of(factor) {
            if only_column(factor).is_some_and(|column| column != name) {
                self.functions.insert(name.clone());
            }
            self.tables.insert(name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) => self.plain.extend([names::fold(name)]),
            Expr::QualifiedWildcard(table, _) => self.wildcards.extend(names::last_part(table)),
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) => {
                self.wildcards
                    .extend(list.args.iter().filter_map(arg_table));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// The functions with single values in a FROM: the alias of each, and the name of its column.
#[derive(Clone, Default)]
pub struct SingleValues(Vec<(String, String)>);

impl SingleValues {
    /// Finds the functions in the FROM of a query.
    pub fn of(query: &Query) -> SingleValues {
        let SetExpr::Select(select) = &*query.body else {
            return SingleValues::default();
        };
        let all = select.from.iter().flat_map(factors);
        SingleValues(
            all.filter_map(|factor| name_of(factor).zip(only_column(factor)))
                .collect(),
        )
    }

    /// Replaces their rows in an expression over the columns of this FROM, as in RETURNING.
    ///
    /// # Errors
    /// As [`Uses::list`].
    pub fn replace(&self, expr: &mut Expr) -> Result<()> {
        let table = |(name, column): &(String, String)| Table {
            name: name.clone(),
            source: Source::Value(column.clone()),
            may_be_null: false,
        };
        let tables = self.0.iter().map(table).collect();
        let lister = Lister {
            wanted: BTreeSet::new(),
            plain_rows: false,
            columns: &|_| None,
            scopes: vec![Scope {
                tables,
                ..Scope::default()
            }],
            copies: Copies::default(),
        };
        lister.run(expr)
    }
}

/// A table in FROM.
struct Table {
    name: String,
    source: Source,
    /// True if an outer join can fill its columns with NULL. The whole row is NULL then.
    may_be_null: bool,
}

enum Source {
    /// A function with single values, and the name of its column.
    Value(String),
    /// The FROM of a query that has the columns of the table.
    From(Vec<TableWithJoins>),
    /// The names of the columns, if they could be found.
    Columns(Option<Vec<String>>),
}

/// The names that a query defines.
#[derive(Default)]
struct Scope {
    with: Option<With>,
    /// Number of the queries in `with` that have been visited.
    visited: usize,
    tables: Vec<Table>,
}

struct Lister<'a> {
    /// The names of the tables whose rows may be used.
    wanted: BTreeSet<String>,
    plain_rows: bool,
    columns: Columns<'a>,
    /// One scope for each enclosing query. The innermost one is last.
    scopes: Vec<Scope>,
    copies: Copies,
}

/// The index of a table's scope in [`Lister::scopes`], and the index of the table in this scope.
type Place = (usize, usize);

impl Lister<'_> {
    fn run(mut self, sql: &mut impl VisitMut) -> Result<()> {
        visit_mut(sql, &mut self).break_value().map_or(Ok(()), Err)
    }

    fn find(&self, name: &str) -> Option<Place> {
        let mut scopes = self.scopes.iter().enumerate().rev();
        scopes.find_map(|(depth, scope)| {
            Some((
                depth,
                scope.tables.iter().position(|table| table.name == name)?,
            ))
        })
    }

    fn is_outer(&self, (depth, _): Place) -> bool {
        depth + 1 < self.scopes.len()
    }

    /// Returns the names and values of the columns of a table.
    fn columns(&mut self, (depth, at): Place) -> Result<Option<Vec<(String, Expr)>>> {
        let table = &self.scopes[depth].tables[at];
        if let Source::From(from) = &table.source {
            let query = self.query(depth, &table.name, from);
            self.copies.add(query.as_ref().map_or(0, count_copied))?;
            self.scopes[depth].tables[at].source = Source::Columns(query.and_then(self.columns));
        }
        let table = &self.scopes[depth].tables[at];
        let names = match &table.source {
            Source::Value(name) => std::slice::from_ref(name),
            Source::Columns(Some(names)) => names.as_slice(),
            Source::Columns(None) | Source::From(_) => return Ok(None),
        };
        self.copies.add(2 * names.len())?;
        let is_shown = |name: &&String| *name != ROW_ID && !SYSTEM_COLUMNS.contains(&name.as_str());
        let column = |name: &String| {
            let parts = [&table.name, name].map(|part| Ident::with_quote('"', part));
            (
                shown(name).to_owned(),
                Expr::CompoundIdentifier(parts.into()),
            )
        };
        Ok(Some(names.iter().filter(is_shown).map(column).collect()))
    }

    /// Returns a query for the columns of a table, with the WITH queries that its scope can use.
    fn query(&self, depth: usize, table: &str, from: &[TableWithJoins]) -> Option<Query> {
        let text = format!("SELECT {}.*", Ident::with_quote('"', table));
        let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(&text);
        let mut query = *parser.and_then(|mut parser| parser.parse_query()).ok()?;
        if let SetExpr::Select(select) = &mut *query.body {
            select.from = from.to_vec();
        }
        for scope in &self.scopes[..=depth] {
            let Some(mut with) = scope.with.clone() else {
                continue;
            };
            with.cte_tables
                .truncate(scope.visited + usize::from(with.recursive));
            match &mut query.with {
                Some(all) => {
                    all.recursive |= with.recursive;
                    all.cte_tables.append(&mut with.cte_tables);
                }
                None if with.cte_tables.is_empty() => {}
                None => query.with = Some(with),
            }
        }
        Some(query)
    }

    /// Returns the values of the columns of the table with this name.
    fn values(&mut self, name: Option<String>) -> Result<Option<Vec<Expr>>> {
        let Some(place) = name.and_then(|name| self.find(&name)) else {
            return Ok(None);
        };
        let columns = self.columns(place)?;
        Ok(columns.map(|all| all.into_iter().map(|(_, value)| value).collect()))
    }

    /// Replaces each `t.*` in a list with the columns.
    fn spread(&mut self, list: &mut Vec<Expr>) -> Result<()> {
        for expr in std::mem::take(list) {
            let name = match &expr {
                Expr::QualifiedWildcard(table, _) => names::last_part(table),
                _ => None,
            };
            list.extend(self.values(name)?.unwrap_or_else(|| vec![expr]));
        }
        Ok(())
    }

    fn spread_values(&mut self, body: &mut SetExpr) -> Result<()> {
        match body {
            SetExpr::Values(values) => values
                .rows
                .iter_mut()
                .try_for_each(|row| self.spread(&mut row.content)),
            SetExpr::SetOperation { left, right, .. } => {
                self.spread_values(left)?;
                self.spread_values(right)
            }
            _ => Ok(()),
        }
    }

    /// Returns the expression for a row that the planner cannot create. `written` is the name if it
    /// has no `.*`. It can then also be that of a column, which takes precedence.
    fn row(&mut self, name: &str, written: Option<&Expr>) -> Result<Option<Expr>> {
        let Some(place) = self.find(name) else {
            return Ok(None);
        };
        let table = &self.scopes[place.0].tables[place.1];
        let is_value = matches!(table.source, Source::Value(_));
        let is_needed = match &table.source {
            Source::Value(column) => written.is_none() || column != name,
            _ => self.is_outer(place) && (written.is_none() || self.plain_rows),
        };
        if is_needed && table.may_be_null && !is_value {
            let message = format!(
                "not supported: in a subquery, the whole row of the outer table \"{name}\", which \
                 an outer join can make NULL; list the columns"
            );
            return Err(Error::new(ErrorCode::InvalidSql, message));
        }
        let columns = if is_needed {
            self.columns(place)?
        } else {
            None
        };
        let Some(mut columns) = columns.filter(|columns| !columns.is_empty()) else {
            return Ok(None);
        };
        if is_value && written.is_none() {
            return Ok(columns.pop().map(|(_, value)| value));
        }
        let mut args = vec![written.cloned().unwrap_or(Expr::Value(Value::Null.into()))];
        for (name, value) in columns {
            args.extend((!is_value).then(|| Expr::Value(Value::SingleQuotedString(name).into())));
            args.push(value);
        }
        Ok(Some(call(ROW_OF, args.into_iter().map(unnamed).collect())))
    }

    fn arguments(&mut self, function: &mut Function) -> Result<()> {
        let FunctionArguments::List(list) = &mut function.args else {
            return Ok(());
        };
        let is_row = names::last_part(&function.name).is_some_and(|name| name == "row");
        let is_alone = list.args.len() == 1;
        for arg in std::mem::take(&mut list.args) {
            let name = arg_table(&arg);
            let place = name.as_ref().and_then(|name| self.find(name));
            let is_known = place.is_some_and(|(depth, at)| {
                let is_value = matches!(self.scopes[depth].tables[at].source, Source::Value(_));
                !is_value && !self.is_outer((depth, at))
            });
            let new = match name {
                // The planner creates the row in `to_json(t.*)` itself.
                Some(_) if is_alone && is_known && !is_row => None,
                Some(name) if !is_row => self.row(&name, None)?.map(|row| vec![row]),
                name => self.values(name)?,
            };
            match new {
                Some(new) => list.args.extend(new.into_iter().map(unnamed)),
                None => list.args.push(arg),
            }
        }
        Ok(())
    }

    fn select(&mut self, select: &mut Select) -> Result<()> {
        let mut tables = Vec::new();
        for at in 0..select.from.len() {
            self.add_tables(&select.from[..=at], false, &mut tables)?;
        }
        if let Some(scope) = self.scopes.last_mut() {
            scope.tables = tables;
        }
        for item in std::mem::take(&mut select.projection) {
            let item = self.with_name(item);
            let place = item_table(&item).and_then(|name| self.find(&name));
            let place = place.filter(|place| self.is_outer(*place));
            let Some(columns) = place
                .map(|place| self.columns(place))
                .transpose()?
                .flatten()
            else {
                select.projection.push(item);
                continue;
            };
            select
                .projection
                .extend(columns.into_iter().map(|(name, expr)| {
                    let alias = Ident::with_quote('"', name);
                    SelectItem::ExprWithAlias { expr, alias }
                }));
        }
        Ok(())
    }

    /// Gives an item its name as an alias if it may become a call, which would have another name.
    fn with_name(&self, item: SelectItem) -> SelectItem {
        let may_change = |name: String| {
            self.find(&name).is_some_and(|(depth, at)| {
                match &self.scopes[depth].tables[at].source {
                    Source::Value(column) => *column != name,
                    _ => self.plain_rows && self.is_outer((depth, at)),
                }
            })
        };
        match item {
            SelectItem::UnnamedExpr(Expr::Identifier(alias)) if may_change(names::fold(&alias)) => {
                let expr = Expr::Identifier(alias.clone());
                SelectItem::ExprWithAlias { expr, alias }
            }
            other => other,
        }
    }

    /// Adds the wanted tables in the last item of `from`.
    fn add_tables(
        &mut self,
        from: &[TableWithJoins],
        is_filled: bool,
        tables: &mut Vec<Table>,
    ) -> Result<()> {
        use JoinOperator::{FullOuter, Left, LeftOuter, Right, RightOuter};
        let Some((item, before)) = from.split_last() else {
            return Ok(());
        };
        let joined = item.joins.iter().map(|join| &join.relation);
        for (at, factor) in std::iter::once(&item.relation).chain(joined).enumerate() {
            let (earlier, later) = item.joins.split_at(at);
            let may_be_null = is_filled
                || earlier.last().is_some_and(|own| {
                    matches!(own.join_operator, Left(_) | LeftOuter(_) | FullOuter(_))
                })
                || later.iter().any(|join| {
                    matches!(join.join_operator, Right(_) | RightOuter(_) | FullOuter(_))
                });
            if let TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } = factor
            {
                self.add_tables(
                    std::slice::from_ref(&**table_with_joins),
                    may_be_null,
                    tables,
                )?;
            }
            let Some(name) = name_of(factor).filter(|name| self.wanted.contains(name)) else {
                continue;
            };
            let source = match (only_column(factor), factor) {
                (Some(column), _) => Source::Value(column),
                (
                    None,
                    TableFactor::Table { args: None, .. }
                    | TableFactor::Derived { lateral: false, .. },
                ) => {
                    let (relation, joins) = (factor.clone(), Vec::new());
                    Source::From(vec![TableWithJoins { relation, joins }])
                }
                // The table can use the columns of those before it.
                (None, _) => {
                    let (relation, joins) = (item.relation.clone(), earlier.to_vec());
                    let own = TableWithJoins { relation, joins };
                    let from: Vec<TableWithJoins> = before.iter().cloned().chain([own]).collect();
                    self.copies.add(from.iter().map(count_copied).sum())?;
                    Source::From(from)
                }
            };
            tables.push(Table {
                name,
                source,
                may_be_null,
            });
        }
        Ok(())
    }
}

impl VisitorMut for Lister<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let with = query.with.clone();
        self.scopes.push(Scope {
            with,
            ..Scope::default()
        });
        flow(self.spread_values(&mut query.body))
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.scopes.pop();
        // The queries of WITH are the first ones that are visited within a query.
        if let Some(Scope {
            with: Some(with),
            visited,
            ..
        }) = self.scopes.last_mut()
            && let Some(part) = with.cte_tables.get_mut(*visited)
        {
            *part.query = query.clone();
            *visited += 1;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        // A function in FROM becomes a subquery later, so the other tables are outer ones for it.
        if is_function(factor) {
            self.scopes.push(Scope::default());
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        if is_function(factor) {
            self.scopes.pop();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(self.select(select))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Tuple(values) => flow(self.spread(values)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let row = match &mut *expr {
            Expr::Function(function) => return flow(self.arguments(function)),
            Expr::QualifiedWildcard(table, _) => {
                self.row(&names::last_part(table).unwrap_or_default(), None)
            }
            Expr::Identifier(name) => {
                self.row(&names::fold(name), Some(&Expr::Identifier(name.clone())))
            }
            _ => Ok(None),
        };
        flow(row.map(|row| {
            if let Some(row) = row {
                *expr = row;
            }
        }))
    }
}

fn is_function(factor: &TableFactor) -> bool {
    matches!(
        factor,
        TableFactor::Table { args: Some(_), .. }
            | TableFactor::Function { .. }
            | TableFactor::UNNEST { .. }
    )
}

/// Returns `t` for the argument `t.*`.
fn arg_table(arg: &FunctionArg) -> Option<String> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => names::last_part(table),
        _ => None,
    }
}

/// Returns `t` for the item `t.*`.
fn item_table(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) => {
            names::last_part(table)
        }
        _ => None,
    }
}

fn factors(from: &TableWithJoins) -> impl Iterator<Item = &TableFactor> {
    std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
}

/// Returns the name by which a query refers to a table.
fn name_of(factor: &TableFactor) -> Option<String> {
    match factor {
        _ if let Some(alias) = names::alias_of(factor) => Some(names::fold(&alias.name)),
        TableFactor::Table { name, .. } | TableFactor::Function { name, .. } => {
            names::last_part(name)
        }
        TableFactor::UNNEST { .. } => Some("unnest".to_owned()),
        _ => None,
    }
}
