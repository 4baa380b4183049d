//! Lets queries use PostgreSQL's system column `ctid`, which identifies a row of a table.
//!
//! If a query names this column, its stored tables get it as their last column. Because `*` does
//! not include it, [`expand_wildcards`] replaces `*` with the other columns.

use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result, not_impl_err};
use sql_syntax::names::fold;
use sql_syntax::visitors::{has_subquery, visit_expressions, visit_mut};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, JoinConstraint,
    ObjectName, ObjectNamePart, Query, Select, SelectItem, SelectItemQualifiedWildcardKind,
    TableFactor, TableWithJoins, Visit, VisitorMut, WildcardAdditionalOptions,
};

use super::using::constraint;
use crate::tables::stored_rows::CTID;

/// Returns true if a query or an expression names the column.
pub fn is_used(tree: &impl Visit) -> bool {
    let found = visit_expressions(tree, |expr| {
        let name = match expr {
            Expr::Identifier(name) => Some(name),
            Expr::CompoundIdentifier(parts) => parts.last(),
            _ => None,
        };
        match name.is_some_and(|name| name.value.eq_ignore_ascii_case(CTID)) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    });
    found.is_break()
}

/// Replaces `*` and `t.*` with lists of columns. `columns` returns the columns of a table or view,
/// without `ctid`.
///
/// # Errors
/// Returns an error if the columns of a join cannot be listed, or if a NATURAL JOIN or a whole row
/// would include the hidden column.
pub fn expand_wildcards(
    query: &mut Query,
    columns: &dyn Fn(&ObjectName) -> Result<Vec<String>>,
) -> Result<()> {
    let mut expander = Expander {
        columns,
        scopes: Vec::new(),
    };
    match visit_mut(query, &mut expander) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Expander<'a> {
    columns: &'a dyn Fn(&ObjectName) -> Result<Vec<String>>,
    /// The enclosing queries. The innermost one is last.
    scopes: Vec<Scope>,
}

/// The WITH queries of a query.
struct Scope {
    names: Vec<String>,
    /// Number of them that the part which is being visited can use. Each of them can use those
    /// before it, and all can use each other after RECURSIVE.
    visible: usize,
}

/// The relations in FROM.
#[derive(Default)]
struct Relations {
    all: Vec<Relation>,
    /// The reason why `*` cannot be replaced, if there is one.
    obstacle: Option<&'static str>,
}

/// A relation in FROM.
struct Relation {
    /// The name that qualifies its columns.
    name: Ident,
    /// Its columns, or `None` if they cannot include the hidden column, as those of a subquery.
    columns: Option<Vec<String>>,
}

impl VisitorMut for Expander<'_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<DataFusionError> {
        let with = query.with.iter().flat_map(|with| &with.cte_tables);
        let names: Vec<String> = with.map(|table| fold(&table.alias.name)).collect();
        let is_recursive = query.with.as_ref().is_some_and(|with| with.recursive);
        self.scopes.push(Scope {
            visible: if is_recursive { names.len() } else { 0 },
            names,
        });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<DataFusionError> {
        self.scopes.pop();
        // The WITH queries are visited first, in order.
        if let Some(outer) = self.scopes.last_mut() {
            outer.visible = outer.names.len().min(outer.visible + 1);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<DataFusionError> {
        match self.select(select) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

impl Expander<'_> {
    fn select(&self, select: &mut Select) -> Result<()> {
        let mut relations = Relations::default();
        for table in &select.from {
            self.add(table, &mut relations)?;
        }
        if relations.has_row_in(select) {
            return not_impl_err!("whole rows of a table in a query with ctid; name the columns");
        }
        let is_wildcard = |item: &SelectItem| {
            matches!(
                item,
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
            )
        };
        if !select.projection.iter().any(is_wildcard) {
            return Ok(());
        }
        if let Some(obstacle) = relations.obstacle {
            return not_impl_err!("* with ctid and {obstacle}; name the columns");
        }
        let relations = relations.all;
        let mut items = Vec::with_capacity(select.projection.len());
        for item in std::mem::take(&mut select.projection) {
            match &item {
                SelectItem::Wildcard(_) => items.extend(relations.iter().flat_map(Relation::items)),
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) => {
                    let name = name.0.last().and_then(ObjectNamePart::as_ident).map(fold);
                    let mut relations = relations.iter();
                    match relations.find(|relation| name == Some(fold(&relation.name))) {
                        Some(relation) => items.extend(relation.items()),
                        None => items.push(item),
                    }
                }
                _ => items.push(item),
            }
        }
        select.projection = items;
        Ok(())
    }

    /// Adds the relations of a FROM item.
    fn add(&self, table: &TableWithJoins, found: &mut Relations) -> Result<()> {
        for join in &table.joins {
            match constraint(&join.join_operator) {
                Some(JoinConstraint::Using(_)) => found.obstacle = Some("USING"),
                // The join would also compare the hidden columns.
                Some(JoinConstraint::Natural) => {
                    return not_impl_err!("NATURAL JOIN in a query with ctid; use USING or ON");
                }
                _ => {}
            }
        }
        let joined = table.joins.iter().map(|join| &join.relation);
        for factor in std::iter::once(&table.relation).chain(joined) {
            let relation = match factor {
                TableFactor::NestedJoin {
                    table_with_joins,
                    alias: None,
                } => {
                    self.add(table_with_joins, found)?;
                    continue;
                }
                TableFactor::Table {
                    name, alias, args, ..
                } => {
                    let last = name.0.last().and_then(ObjectNamePart::as_ident);
                    let alias_name = alias.as_ref().map(|alias| &alias.name);
                    let Some(shown) = alias_name.or(last) else {
                        found.obstacle = Some("this kind of relation");
                        continue;
                    };
                    let is_with = name.0.len() == 1 && last.is_some_and(|name| self.is_with(name));
                    let columns = match is_with || args.is_some() {
                        true => None,
                        false => Some((self.columns)(name)?),
                    };
                    if columns.is_some() && alias.as_ref().is_some_and(|a| !a.columns.is_empty()) {
                        found.obstacle = Some("new names");
                    }
                    let name = shown.clone();
                    Relation { name, columns }
                }
                TableFactor::Derived {
                    alias: Some(alias), ..
                }
                | TableFactor::Function {
                    alias: Some(alias), ..
                }
                | TableFactor::UNNEST {
                    alias: Some(alias), ..
                } => Relation {
                    name: alias.name.clone(),
                    columns: None,
                },
                _ => {
                    found.obstacle = Some("this kind of relation");
                    continue;
                }
            };
            found.all.push(relation);
        }
        Ok(())
    }

    /// Returns true if a name in FROM refers to a WITH query.
    fn is_with(&self, name: &Ident) -> bool {
        let name = fold(name);
        let mut visible = self.scopes.iter().flat_map(|of| &of.names[..of.visible]);
        visible.any(|known| *known == name)
    }
}

impl Relations {
    /// Returns true if the query uses a whole row of a table, as in `SELECT t` or `to_json(t.*)`.
    /// The row would include the hidden column.
    fn has_row_in(&self, select: &Select) -> bool {
        let tables = || {
            let tables = self.all.iter();
            tables.filter_map(|table| Some((fold(&table.name), table.columns.as_ref()?)))
        };
        let is_table = |name: &Ident| {
            let name = fold(name);
            tables().any(|(table, _)| table == name)
                && !tables().any(|(_, columns)| columns.contains(&name))
        };
        let is_row = |arg: &FunctionArg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Identifier(name))) => is_table(name),
            FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(name)) => {
                let name = name.0.last().and_then(ObjectNamePart::as_ident);
                name.is_some_and(is_table)
            }
            _ => false,
        };
        let found = visit_expressions(select, |expr| match expr {
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) if list.args.iter().any(is_row) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        // Do not search subqueries for names, because these may be columns of their own tables.
        let shows_row = |item: &SelectItem| match item {
            SelectItem::UnnamedExpr(expr)
            | SelectItem::ExprWithAlias { expr, .. }
            | SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::Expr(expr), _) => {
                let found = visit_expressions(expr, |part| match part {
                    Expr::Identifier(name) if is_table(name) => ControlFlow::Break(()),
                    _ => ControlFlow::Continue(()),
                });
                found.is_break() && !has_subquery(expr)
            }
            _ => false,
        };
        found.is_break() || select.projection.iter().any(shows_row)
    }
}

impl Relation {
    /// Returns the items that select all columns of the relation.
    fn items(&self) -> Vec<SelectItem> {
        let Some(columns) = &self.columns else {
            let name = ObjectName(vec![ObjectNamePart::Identifier(self.name.clone())]);
            let kind = SelectItemQualifiedWildcardKind::ObjectName(name);
            let options = WildcardAdditionalOptions::default();
            return vec![SelectItem::QualifiedWildcard(kind, options)];
        };
        let item = |column: &String| {
            let column = Ident::with_quote('"', column);
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(vec![self.name.clone(), column]))
        };
        columns.iter().map(item).collect()
    }
}
