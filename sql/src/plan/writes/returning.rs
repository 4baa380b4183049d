//! RETURNING: computes a result from the rows that a statement changed.

use std::borrow::Cow;
use std::ops::Range;

use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_functions::values::wire_types;
use sql_query::{CompiledExpr, JoinedColumns, Relation};
use sql_syntax::names::fold;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::{Expr, SelectItem, SelectItemQualifiedWildcardKind as Kind};
use types::schema::{Column, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use super::alias::{Alias, relation};
use super::subqueries::Subqueries;
use crate::plan::context::Context;

/// A compiled RETURNING clause.
pub(super) struct Returning {
    columns: Vec<ResultColumn>,
    items: Vec<Item>,
    subqueries: Subqueries,
}

enum Item {
    /// A column of the table, by position.
    Column(usize),
    Expr(CompiledExpr),
    /// The value of an expression with a subquery, by position, with its alias.
    Subquery(usize, Option<String>),
}

impl Returning {
    /// Compiles the clause. Returns `None` if the statement has none. `alias` is the alias of the
    /// table in the statement.
    ///
    /// # Errors
    /// If an item is not a valid expression over the table's columns.
    pub fn new(
        context: &Context<'_>,
        table: &Table,
        alias: Option<&str>,
        items: Option<&[SelectItem]>,
    ) -> Result<Option<Returning>> {
        let Some(items) = items else { return Ok(None) };
        let items = match alias {
            Some(alias) => Cow::Owned(Alias::new(alias, table).removed_from(items)?),
            None => Cow::Borrowed(items),
        };
        let mut returning = Returning {
            columns: Vec::new(),
            items: Vec::new(),
            subqueries: Subqueries::default(),
        };
        let called = (table, alias);
        let relations = || vec![relation_of(table, alias.unwrap_or(&table.name))];
        for item in items.iter() {
            match item {
                SelectItem::UnnamedExpr(expr) if has_subquery(expr) => {
                    returning.add_subquery(relations, expr, None)?;
                }
                SelectItem::ExprWithAlias { expr, alias } if has_subquery(expr) => {
                    returning.add_subquery(relations, expr, Some(fold(alias)))?;
                }
                item if is_whole(item, table) => {
                    for (at, column) in table.columns.iter().enumerate() {
                        returning.columns.push(result_column(table, column, None));
                        returning.items.push(Item::Column(at));
                    }
                }
                SelectItem::UnnamedExpr(expr) => returning.add(context, called, expr, None)?,
                SelectItem::ExprWithAlias { expr, alias } => {
                    returning.add(context, called, expr, Some(fold(alias)))?;
                }
                _ => return Err(unsupported().into()),
            }
        }
        Ok(Some(returning))
    }

    /// Compiles the clause of a statement that joins other relations. The rows for RETURNING then
    /// have all `columns`. Those in the range `own` belong to the changed table.
    ///
    /// # Errors
    /// If an item is not a valid expression over these columns.
    pub fn joined(
        context: &Context<'_>,
        table: &Table,
        columns: &JoinedColumns,
        own: Range<usize>,
        items: &[SelectItem],
    ) -> Result<Returning> {
        let mut returning = Returning {
            columns: Vec::new(),
            items: Vec::new(),
            subqueries: Subqueries::default(),
        };
        let column = |at: usize, alias: Option<String>| match own.contains(&at) {
            true => result_column(table, &table.columns[at - own.start], alias),
            false => {
                let name = alias.unwrap_or_else(|| columns.name(at).to_owned());
                ResultColumn {
                    name,
                    ..columns.all()[at].clone()
                }
            }
        };
        for item in items {
            if let Some(places) = whole(columns, item)? {
                for at in places {
                    returning.columns.push(column(at, None));
                    returning.items.push(Item::Column(at));
                }
                continue;
            }
            let (expr, alias) = match item {
                SelectItem::UnnamedExpr(expr) => (expr, None),
                SelectItem::ExprWithAlias { expr, alias } => (expr, Some(fold(alias))),
                _ => return Err(unsupported().into()),
            };
            columns.check_rows(expr)?;
            if has_subquery(expr) {
                returning.add_subquery(|| columns.relations(), expr, alias)?;
                continue;
            }
            if let Some(at) = position(columns, expr) {
                returning.columns.push(column(at, alias));
                returning.items.push(Item::Column(at));
                continue;
            }
            let engine = &context.planner.engine;
            let compiled =
                engine.compile_joined(columns, expr, &context.session, context.params)?;
            let name = alias.unwrap_or_else(|| compiled.name().to_owned());
            returning.columns.push(result_of(name, &compiled));
            returning.items.push(Item::Expr(compiled));
        }
        Ok(returning)
    }

    fn add(
        &mut self,
        context: &Context<'_>,
        called @ (table, _): (&Table, Option<&str>),
        expr: &Expr,
        alias: Option<String>,
    ) -> Result<()> {
        if let Expr::Identifier(ident) = expr
            && let Some(at) = table
                .columns
                .iter()
                .position(|column| column.name == fold(ident))
        {
            self.columns
                .push(result_column(table, &table.columns[at], alias));
            self.items.push(Item::Column(at));
            return Ok(());
        }
        let engine = &context.planner.engine;
        let compiled = engine.compile_returned(called, expr, &context.session, context.params)?;
        let name = alias.unwrap_or_else(|| compiled.name().to_owned());
        self.columns.push(result_of(name, &compiled));
        self.items.push(Item::Expr(compiled));
        Ok(())
    }

    /// Adds an expression with a subquery. `relations` returns the relations whose columns it can
    /// use.
    fn add_subquery(
        &mut self,
        relations: impl FnOnce() -> Vec<Relation>,
        expr: &Expr,
        alias: Option<String>,
    ) -> Result<()> {
        let at = self.subqueries.add(expr, relations)?;
        self.items.push(Item::Subquery(at, alias));
        // The type is known when the query has run.
        self.columns.push(ResultColumn::new("", DataType::Text));
        Ok(())
    }

    /// Returns the result for these rows of the table.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if an expression cannot be evaluated for one of them.
    pub async fn rows(mut self, context: &Context<'_>, mut rows: Vec<Vec<Value>>) -> Result<Rows> {
        let width = self.subqueries.width();
        let found = self.subqueries.append(context, &mut rows).await?;
        for (column, item) in self.columns.iter_mut().zip(&self.items) {
            if let Item::Subquery(at, alias) = item {
                let found = found[*at - width].clone();
                let name = alias.clone().unwrap_or(found.name);
                *column = ResultColumn { name, ..found };
            }
        }
        let mut result = vec![Vec::with_capacity(self.items.len()); rows.len()];
        for item in &self.items {
            match item {
                Item::Column(at) | Item::Subquery(at, _) => {
                    for (result, row) in result.iter_mut().zip(&rows) {
                        result.push(row[*at].clone());
                    }
                }
                Item::Expr(expr) => {
                    for (result, value) in result.iter_mut().zip(expr.eval(&rows)?) {
                        result.push(value);
                    }
                }
            }
        }
        Ok(Rows {
            columns: self.columns.into(),
            rows: result,
        })
    }
}

/// Returns true if RETURNING contains a subquery.
pub(in crate::plan) fn shows_query(items: &Option<Vec<SelectItem>>) -> bool {
    items.iter().flatten().any(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
            has_subquery(expr)
        }
        _ => false,
    })
}

/// Returns true if the item is `*`, or `t.*` with the name of this table.
fn is_whole(item: &SelectItem, table: &Table) -> bool {
    match item {
        SelectItem::Wildcard(_) => true,
        SelectItem::QualifiedWildcard(Kind::ObjectName(name), _) => {
            relation(name).as_ref() == Some(&table.name)
        }
        _ => false,
    }
}

/// Returns the positions of the columns that `*` or `t.*` stands for, or `None` for other items.
fn whole(columns: &JoinedColumns, item: &SelectItem) -> types::Result<Option<Vec<usize>>> {
    let name = match item {
        SelectItem::Wildcard(_) => None,
        SelectItem::QualifiedWildcard(Kind::ObjectName(name), _) => relation(name),
        _ => return Ok(None),
    };
    if let Some(name) = &name {
        columns.check_columns(name)?;
    }
    let places: Vec<usize> = columns.of(name.as_deref()).collect();
    match name {
        Some(name) if places.is_empty() => {
            let message = format!("missing FROM-clause entry for table \"{name}\"");
            Err(SqlState::UndefinedTable.invalid(message))
        }
        _ => Ok(Some(places)),
    }
}

fn unsupported() -> Error {
    let message = "RETURNING supports only *, columns and expressions";
    Error::new(ErrorCode::InvalidSql, message)
}

/// Returns the position of the column that the expression names. Returns `None` for other
/// expressions, and for a name that several columns have.
fn position(columns: &JoinedColumns, expr: &Expr) -> Option<usize> {
    let (of, name) = match expr {
        Expr::Identifier(name) => (None, fold(name)),
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [of, name] => (Some(fold(of)), fold(name)),
            _ => return None,
        },
        _ => return None,
    };
    let columns_of = columns.of(of.as_deref());
    let mut called = columns_of.filter(|at| columns.all()[*at].name == name);
    match (called.next(), called.next()) {
        (Some(at), None) => Some(at),
        _ => None,
    }
}

fn result_of(name: String, expr: &CompiledExpr) -> ResultColumn {
    ResultColumn {
        name,
        ..expr.column().clone()
    }
}

/// Returns the columns of a table as a relation with this name.
pub(super) fn relation_of(table: &Table, name: &str) -> Relation {
    let columns = table.columns.iter();
    let columns = columns.map(|column| result_column(table, column, None));
    Relation {
        name: name.to_owned(),
        columns: columns.collect(),
    }
}

fn result_column(table: &Table, column: &Column, alias: Option<String>) -> ResultColumn {
    let mut flags = Vec::new();
    if table.primary_key.contains(&column.id) {
        flags.push("pk");
    }
    if !column.nullable {
        flags.push("nn");
    }
    let name = alias.unwrap_or_else(|| column.name.clone());
    let result = ResultColumn {
        is_float: column.is_float,
        flags,
        pg_type: wire_types::of_column(column),
        exact: wire_types::exact(column),
        enum_type: column.enum_type.clone(),
        ..ResultColumn::new(name, column.data_type)
    };
    result.with_char_length(column.char_length())
}
