//! Finds the names of the columns of the relations in FROM, without planning a query.

use std::collections::BTreeSet;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_query::{is_pg_table, join_constraint};
use sql_syntax::column_names::of_expr as result_name;
use sql_syntax::names::{QualifiedName, fold};
use sqlparser::ast::{
    JoinConstraint, ObjectName, Query, Select, SelectItem, SelectItemQualifiedWildcardKind,
    SetExpr, TableFactor, TableWithJoins,
};
use types::limits::COLUMNS_MAX;

use crate::plan::alias::relation;
use crate::plan::context::Context;

/// A relation in FROM.
pub struct Relation {
    /// The name that qualifies its columns, if it has one.
    pub name: Option<String>,
    /// The names of its columns. `None` if only the query planner can find them, as for functions
    /// and system tables.
    pub columns: Option<Vec<String>>,
}

impl Relation {
    /// Returns true if the relation is known to have this column.
    pub fn has(&self, column: &str) -> bool {
        self.columns.iter().flatten().any(|name| name == column)
    }
}

/// Looks up the relations of a statement.
pub struct Scopes<'a> {
    context: &'a Context<'a>,
    /// The names of the WITH queries found so far. They may hide tables.
    with: BTreeSet<String>,
}

impl<'a> Scopes<'a> {
    pub fn new(context: &'a Context<'a>) -> Scopes<'a> {
        let with = BTreeSet::new();
        Scopes { context, with }
    }

    /// Notes the names that the WITH clause of a query defines.
    pub fn enter(&mut self, query: &Query) {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with
            .extend(tables.map(|table| fold(&table.alias.name)));
    }

    /// Returns the relations in FROM.
    pub fn relations(&mut self, from: &[TableWithJoins]) -> Result<Vec<Relation>> {
        let mut relations = Vec::new();
        for factor in from.iter().flat_map(factors) {
            match factor {
                TableFactor::NestedJoin {
                    table_with_joins,
                    alias: None,
                } => relations.extend(self.relations(std::slice::from_ref(&**table_with_joins))?),
                factor => relations.push(self.relation(factor)?),
            }
        }
        Ok(relations)
    }

    fn relation(&mut self, factor: &TableFactor) -> Result<Relation> {
        let (name, alias, mut columns) = match factor {
            TableFactor::Table {
                name, alias, args, ..
            } => match args {
                Some(_) => (relation(name), alias.as_ref(), None),
                None => (relation(name), alias.as_ref(), self.table_columns(name)?),
            },
            TableFactor::Derived {
                subquery, alias, ..
            } => (None, alias.as_ref(), self.columns(subquery)?),
            TableFactor::Function { name, alias, .. } => (relation(name), alias.as_ref(), None),
            TableFactor::UNNEST { alias, .. } | TableFactor::NestedJoin { alias, .. } => {
                (None, alias.as_ref(), None)
            }
            _ => (None, None, None),
        };
        work::step(1 + columns.as_ref().map_or(0, Vec::len))?;
        let renamed = alias.iter().flat_map(|alias| &alias.columns);
        for (column, new) in columns.iter_mut().flatten().zip(renamed) {
            *column = fold(&new.name);
        }
        let name = alias.map(|alias| fold(&alias.name)).or(name);
        Ok(Relation { name, columns })
    }

    fn table_columns(&self, name: &ObjectName) -> Result<Option<Vec<String>>> {
        let engine = &self.context.planner.engine;
        let is_other = |name: &str| {
            self.with.contains(name) || engine.has_with_table(name) || is_pg_table(name)
        };
        let name = QualifiedName::of(name);
        let Some(name) = name.filter(|of| of.namespace.is_some() || !is_other(&of.name)) else {
            return Ok(None);
        };
        match self.context.find(&name) {
            Ok(Some(found)) => {
                let columns = found.record.columns.iter();
                Ok(Some(columns.map(|column| column.name.clone()).collect()))
            }
            // It is a system table, or the query planner reports that it does not exist.
            Ok(None) | Err(Failure::Refused(_)) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Returns the names of the columns in the result of a query, if they are known.
    pub fn columns(&mut self, query: &Query) -> Result<Option<Vec<String>>> {
        self.enter(query);
        let mut body = &*query.body;
        while let SetExpr::SetOperation { left, .. } = body {
            body = left;
        }
        match body {
            SetExpr::Select(select) => self.selected(select),
            SetExpr::Query(query) => self.columns(query),
            SetExpr::Values(values) => {
                let width = values.rows.first().map_or(0, |row| row.len());
                Ok(Some((1..=width).map(|at| format!("column{at}")).collect()))
            }
            _ => Ok(None),
        }
    }

    fn selected(&mut self, select: &Select) -> Result<Option<Vec<String>>> {
        let relations = self.relations(&select.from)?;
        let mut names = Vec::new();
        for item in &select.projection {
            let table = match item {
                SelectItem::UnnamedExpr(expr) => {
                    names.push(result_name(expr));
                    continue;
                }
                SelectItem::ExprWithAlias { alias, .. } => {
                    names.push(fold(alias));
                    continue;
                }
                SelectItem::Wildcard(_) if !merges_columns(&select.from) => None,
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) if relations.iter().any(|of| of.name == relation(name)) => relation(name),
                _ => return Ok(None),
            };
            let is_meant = |of: &&Relation| table.is_none() || of.name == table;
            for of in relations.iter().filter(is_meant) {
                match &of.columns {
                    Some(columns) if names.len() <= COLUMNS_MAX => names.extend_from_slice(columns),
                    _ => return Ok(None),
                }
            }
        }
        Ok(Some(names))
    }
}

fn factors(table: &TableWithJoins) -> impl Iterator<Item = &TableFactor> {
    let joined = table.joins.iter().map(|join| &join.relation);
    std::iter::once(&table.relation).chain(joined)
}

/// Returns true if FROM contains a USING or NATURAL join.
pub fn merges_columns(from: &[TableWithJoins]) -> bool {
    let joins = from.iter().flat_map(|table| &table.joins);
    let mut conditions = joins.filter_map(|join| join_constraint(&join.join_operator));
    conditions.any(|of| matches!(of, JoinConstraint::Using(_) | JoinConstraint::Natural))
        || from.iter().flat_map(factors).any(|factor| match factor {
            TableFactor::NestedJoin {
                table_with_joins, ..
            } => merges_columns(std::slice::from_ref(&**table_with_joins)),
            _ => false,
        })
}
