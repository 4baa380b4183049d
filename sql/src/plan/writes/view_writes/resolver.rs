//! Replaces the columns of a view in expressions with the columns of its table.
//!
//! In a subquery, a name without a table means a column of the view only if no relation of the
//! subquery has such a column. If that is not known, the statement is refused.

use std::ops::ControlFlow;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_syntax::column_names::of_expr as result_name;
use sql_syntax::names::fold;
use sql_syntax::parse;
use sql_syntax::visitors::{flow, text_length, visit_expressions_mut, visit_mut};
use sqlparser::ast::{
    AccessExpr, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident,
    ObjectName, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr,
    TableWithJoins, VisitorMut,
};
use types::schema::Table;
use types::{Error, SqlState};

use super::scopes::{Relation, Scopes};
use crate::limits::VIEW_MAX_BYTES;
use crate::plan::context::Context;
use crate::plan::writes::alias::relation;

/// The alias of the table in a rewritten statement. It differs from the names in subqueries, so
/// that they cannot hide it.
pub const TARGET: &str = "$view";
/// The row that ON CONFLICT DO UPDATE could not insert.
const EXCLUDED: &str = "excluded";

/// A column of a view.
#[derive(Clone)]
pub struct Shown {
    pub name: String,
    /// Its value, as an expression over the columns of [`TARGET`]. An error affects only the
    /// statements that use the column.
    pub value: types::Result<Expr>,
}

impl Shown {
    /// Returns the name of the table's column that this one shows, or `None` if it is computed.
    pub fn column(&self) -> Option<&str> {
        match &self.value {
            Ok(Expr::CompoundIdentifier(parts)) => parts.last().map(|part| part.value.as_str()),
            _ => None,
        }
    }
}

/// Returns the expression `table.column`.
pub fn qualified(table: &str, column: &str) -> Expr {
    let parts = [table, column].map(|part| Ident::with_quote('"', part));
    Expr::CompoundIdentifier(parts.into())
}

pub fn unsupported(what: &str) -> Error {
    SqlState::Unsupported.invalid(format!("not supported: {what}"))
}

/// The names that a subquery defines.
struct Scope {
    relations: Vec<Relation>,
    /// The result columns that ORDER BY and GROUP BY can name. `None` if they are not known.
    results: Option<Vec<String>>,
}

/// Rewrites the expressions of one statement, or of the query of one view.
pub struct Resolver<'a> {
    /// The name by which the expressions refer to the view.
    called: &'a str,
    columns: &'a [Shown],
    table: &'a Table,
    /// The relations after FROM or USING.
    pub others: Vec<Relation>,
    /// True if the expressions can use `excluded`.
    pub has_excluded: bool,
    /// True if the expressions may later be copied into subqueries, whose columns would hide names
    /// without a table.
    pub is_copied: bool,
    lookup: Scopes<'a>,
    /// The subqueries around the visited expression. The innermost one is last.
    scopes: Vec<Scope>,
    /// For each SELECT around the visited expression, the former names of its unnamed items.
    item_names: Vec<Vec<Option<String>>>,
    /// For each expression around the visited one, the addresses of its operands that are names of
    /// fields or arguments.
    labels: Vec<Vec<*const Expr>>,
    /// Size of the expressions of computed columns that were copied so far.
    copied_bytes: usize,
}

impl<'a> Resolver<'a> {
    pub fn new(
        context: &'a Context<'a>,
        (called, columns): (&'a str, &'a [Shown]),
        table: &'a Table,
        others: &[TableWithJoins],
    ) -> Result<Resolver<'a>> {
        let lookup = Scopes::new(context);
        Ok(Resolver {
            called,
            columns,
            table,
            others: lookup.relations(others)?,
            has_excluded: false,
            is_copied: false,
            lookup,
            scopes: Vec::new(),
            item_names: Vec::new(),
            labels: Vec::new(),
            copied_bytes: 0,
        })
    }

    /// Replaces the columns of the view in an expression.
    ///
    /// # Errors
    /// `INVALID_SQL` if a name does not exist or its meaning is not known, and if the expression
    /// becomes too large.
    pub fn resolve(&mut self, expr: &mut Expr) -> Result<()> {
        let before = self.copied_bytes;
        self.scopes.clear();
        self.labels.clear();
        if let ControlFlow::Break(failure) = visit_mut(expr, self) {
            return Err(failure);
        }
        if self.copied_bytes > before {
            // The expression has become deeper. The parser refuses it if it is too deep now.
            parse::expression(&expr.to_string())?;
        }
        Ok(())
    }

    /// Returns a copy of the value of a column.
    pub fn value(&mut self, column: &Shown) -> Result<Expr> {
        let value = column.value.as_ref().map_err(Error::clone)?;
        let bytes = text_length(value);
        work::allocate(bytes)?;
        if column.column().is_none() {
            self.copied_bytes += bytes;
        }
        if self.copied_bytes > VIEW_MAX_BYTES {
            return Err(unsupported(&format!(
                "changes of a view that use more than {VIEW_MAX_BYTES} bytes of its computed \
                 columns; change its table"
            ))
            .into());
        }
        Ok(value.clone())
    }

    fn shown(&self, name: &str) -> Option<&'a Shown> {
        self.columns.iter().find(|column| column.name == name)
    }

    fn inner(&self) -> impl Iterator<Item = &Relation> {
        self.scopes.iter().flat_map(|scope| &scope.relations)
    }

    /// Returns true if the name of a relation means the view, or the row `excluded` of it.
    fn is_view(&self, name: &str) -> bool {
        (name == self.called || (self.has_excluded && name == EXCLUDED))
            && self.inner().all(|of| of.name.as_deref() != Some(name))
    }

    fn of_qualified(&mut self, table: &str, name: &str) -> Result<Option<Expr>> {
        if !self.is_view(table) {
            return Ok(None);
        }
        let missing =
            || SqlState::UndefinedColumn.invalid(format!("column {table}.{name} does not exist"));
        let shown = self.shown(name).ok_or_else(missing)?;
        let mut value = self.value(shown)?;
        if self.has_excluded && table == EXCLUDED {
            let _: ControlFlow<()> = visit_expressions_mut(&mut value, |expr| {
                if let Expr::CompoundIdentifier(parts) = expr
                    && let Some(first) = parts.first_mut().filter(|first| first.value == TARGET)
                {
                    *first = Ident::new(EXCLUDED);
                }
                ControlFlow::Continue(())
            });
        }
        Ok(Some(value))
    }

    fn of_unqualified(&mut self, name: &str) -> Result<Option<Expr>> {
        let shown = self.shown(name);
        let is_in_table = self.table.column_named(name).is_some();
        let is_inner = self.inner().any(|of| of.has(name));
        if shown.is_none() && !is_in_table {
            let is_column = is_inner || self.others.iter().any(|of| of.has(name));
            return match !is_column && self.is_view(name) {
                true => Err(whole_row().into()),
                false => Ok(None),
            };
        }
        let may_be_result = |scope: &Scope| {
            let results = scope.results.as_ref();
            results.is_none_or(|results| results.iter().any(|result| result == name))
        };
        let may_be_inner =
            self.inner().any(|of| of.columns.is_none()) || self.scopes.iter().any(may_be_result);
        if is_inner || may_be_inner {
            // The name may belong to a subquery. Leaving it unchanged is correct if the view and
            // the table have the same column under this name. It is also correct if a subquery has
            // such a column, unless the view and the table use the name for different columns: some
            // clauses cannot see the subquery's relations, and would then read the wrong one.
            let is_same = shown.is_some_and(|shown| shown.column() == Some(name));
            let is_safe = is_same || shown.is_none() || !is_in_table;
            return match (is_same && !self.is_copied) || (is_inner && is_safe) {
                true => Ok(None),
                false => Err(needs_table(name).into()),
            };
        }
        match shown {
            Some(_) if self.others.iter().any(|of| of.has(name)) => Err(SqlState::AmbiguousColumn
                .invalid(format!("column reference \"{name}\" is ambiguous"))
                .into()),
            Some(shown) => self.value(shown).map(Some),
            None => Ok(Some(self.of_others(name)?)),
        }
    }

    /// Returns a column of the other relations, with its table. The table of the view has a column
    /// with the same name, which the view does not show.
    fn of_others(&self, name: &str) -> types::Result<Expr> {
        let is_known = self.others.iter().any(|of| of.has(name));
        let may_have = |of: &&Relation| of.has(name) || (!is_known && of.columns.is_none());
        let mut found = self.others.iter().filter(may_have);
        match (found.next().map(|of| of.name.as_deref()), found.next()) {
            (None, _) => {
                Err(SqlState::UndefinedColumn.invalid(format!("column \"{name}\" does not exist")))
            }
            (Some(Some(table)), None) => Ok(qualified(table, name)),
            _ => Err(needs_table(name)),
        }
    }

    fn replacement(&mut self, expr: &Expr) -> Result<Option<Expr>> {
        let labels = self.labels.last();
        if labels.is_some_and(|labels| labels.contains(&std::ptr::from_ref(expr))) {
            return Ok(None);
        }
        match expr {
            Expr::Identifier(name) => {
                work::step(1 + self.inner().count())?;
                self.of_unqualified(&fold(name))
            }
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [.., table, name] => self.of_qualified(&fold(table), &fold(name)),
                _ => Ok(None),
            },
            Expr::QualifiedWildcard(table, _) => self.check_wildcard(table).map(|()| None),
            expr => {
                for argument in arguments(expr) {
                    if let FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) =
                        argument
                    {
                        self.check_wildcard(table)?;
                    }
                }
                Ok(None)
            }
        }
    }

    fn check_wildcard(&self, table: &ObjectName) -> Result<()> {
        match relation(table).is_some_and(|name| self.is_view(&name)) {
            true => Err(whole_row().into()),
            false => Ok(()),
        }
    }

    /// Adds the scope of a SELECT. `names_results` is true if a clause can name its results.
    fn enter_select(&mut self, select: &Select, names_results: bool) -> Result<()> {
        let results = select.projection.iter().filter_map(|item| match item {
            _ if !names_results => None,
            SelectItem::UnnamedExpr(Expr::Identifier(_)) => None,
            SelectItem::UnnamedExpr(expr) => Some(result_name(expr)),
            SelectItem::ExprWithAlias { alias, .. } => Some(fold(alias)),
            _ => None,
        });
        let results = Some(results.collect());
        let relations = self.lookup.relations(&select.from)?;
        self.scopes.push(Scope { relations, results });
        for item in &select.projection {
            if let SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(table),
                _,
            ) = item
            {
                self.check_wildcard(table)?;
            }
        }
        Ok(())
    }

    /// Adds the scope for the ORDER BY of a query.
    fn enter_query(&mut self, query: &Query) -> Result<()> {
        self.lookup.enter(query);
        let results = match (&query.order_by, &*query.body) {
            (None, _) => Some(Vec::new()),
            (Some(_), SetExpr::Select(select)) => return self.enter_select(select, true),
            (Some(_), _) => self.lookup.columns(query)?,
        };
        let relations = Vec::new();
        self.scopes.push(Scope { relations, results });
        Ok(())
    }
}

impl VisitorMut for Resolver<'_> {
    type Break = Failure;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        flow(self.enter_query(query))
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Failure> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Failure> {
        let names = select.projection.iter().map(|item| match item {
            SelectItem::UnnamedExpr(expr) => Some(result_name(expr)),
            _ => None,
        });
        self.item_names.push(names.collect());
        flow(self.enter_select(select, is_grouped(select) || select.distinct.is_some()))
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Failure> {
        self.scopes.pop();
        let names = self.item_names.pop().unwrap_or_default();
        for (item, name) in select.projection.iter_mut().zip(names) {
            if let (SelectItem::UnnamedExpr(expr), Some(name)) = (&*item, name)
                && result_name(expr) != name
            {
                *item = named(expr.clone(), &name);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        let mut labels = Vec::new();
        if let Expr::CompoundFieldAccess { access_chain, .. } = &*expr {
            labels.extend(access_chain.iter().filter_map(|access| match access {
                AccessExpr::Dot(field) => Some(std::ptr::from_ref(field)),
                AccessExpr::Subscript(_) => None,
            }));
        }
        for argument in arguments(expr) {
            if let FunctionArg::ExprNamed { name, .. } = argument {
                labels.push(std::ptr::from_ref(name));
            }
        }
        self.labels.push(labels);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        self.labels.pop();
        match self.replacement(expr) {
            Ok(Some(value)) => *expr = value,
            Ok(None) => {}
            Err(failure) => return ControlFlow::Break(failure),
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if a SELECT has GROUP BY.
pub fn is_grouped(select: &Select) -> bool {
    !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
}

/// Returns the item `expr AS name`.
pub fn named(expr: Expr, name: &str) -> SelectItem {
    let alias = Ident::with_quote('"', name);
    SelectItem::ExprWithAlias { expr, alias }
}

fn arguments(expr: &Expr) -> &[FunctionArg] {
    match expr {
        Expr::Function(function) => match &function.args {
            FunctionArguments::List(list) => &list.args,
            _ => &[],
        },
        _ => &[],
    }
}

fn whole_row() -> Error {
    unsupported("whole rows as values in a change of a view; name the columns")
}

fn needs_table(column: &str) -> Error {
    unsupported(&format!(
        "\"{column}\" without its table in this change of a view; write the name of the table \
         before the column"
    ))
}
