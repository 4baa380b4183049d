//! Finds the table below a view, and expresses the columns and conditions of the view with the
//! columns of that table.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::temporary::PG_TEMP;
use sql_catalog::work;
use sql_functions::time_zone;
use sql_functions::values::datetime::depends_on_time_zone;
use sql_query::definitions::names::FullName;
use sql_query::definitions::texts;
use sql_query::definitions::texts::{Relation, TypeNames};
use sql_query::definitions::views::former_columns;
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::parse;
use sqlparser::ast::{Distinct, Expr, Query, Select, SelectItem, SetExpr, TableFactor};
use types::SqlState;
use types::schema::{CheckOption, Table, View};

use super::resolver::{Resolver, Shown, TARGET, is_grouped, qualified, unsupported};
use crate::plan::context::Context;
use crate::plan::user_types::type_users::with_namespaces;
use crate::plan::writes::alias::relation;

const NOT_ONE_TABLE: &str = "it does not select from exactly one table or view";

/// The table below a view.
pub struct Base {
    pub table: Found<Table>,
    /// The columns of the view.
    pub columns: Vec<Shown>,
    /// The conditions of the view and of the views below it. Those of the lowest view come first.
    pub conditions: Vec<Condition>,
}

/// The WHERE of a view.
pub struct Condition {
    /// The name of the view.
    pub view: String,
    /// The condition over the columns of [`TARGET`]. An error affects only the statements that
    /// need the condition.
    pub expr: types::Result<Expr>,
    /// True if new rows must satisfy the condition, because of WITH CHECK OPTION.
    pub is_checked: bool,
}

impl Base {
    /// Returns the table below a view, or a table itself. `change` names the change in errors, such
    /// as `insert into`.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the view is not automatically updatable.
    pub fn of(context: &Context<'_>, found: Found<Table>, change: &str) -> Result<Base> {
        let record = Arc::clone(&found.record);
        work::step(record.columns.len())?;
        let Some(view) = &record.view else {
            let columns = record.columns.iter().map(|column| Shown {
                name: column.name.clone(),
                value: Ok(qualified(TARGET, &column.name)),
            });
            return Ok(Base {
                table: found,
                columns: columns.collect(),
                conditions: Vec::new(),
            });
        };
        let refused = |reason: &str| {
            SqlState::WrongState.failed(format!(
                "cannot {change} view \"{}\", because {reason}; change the tables that it reads \
                 instead",
                record.name
            ))
        };
        let query = parse::query(&with_current_names(context, view)?)?;
        let (select, factor) = simple_select(context, &query).map_err(refused)?;
        let below = Base::of_factor(context, view, factor, change)?;
        let mut base = below.ok_or_else(|| refused(NOT_ONE_TABLE))?;
        let (values, condition) = base.evaluate(context, view, select, &called(factor))?;
        let columns = record.columns.iter().zip(values);
        let columns = columns.map(|(column, value)| Shown {
            name: column.name.clone(),
            value,
        });
        base.columns = columns.collect();
        if view.check_option == Some(CheckOption::Cascaded) {
            for below in &mut base.conditions {
                below.is_checked = true;
            }
        }
        base.conditions.extend(condition.map(|expr| Condition {
            view: record.name.clone(),
            expr,
            is_checked: view.check_option.is_some(),
        }));
        Ok(base)
    }

    /// Returns the table below the relation in the FROM of a view, or `None` if there is none.
    fn of_factor(
        context: &Context<'_>,
        view: &View,
        factor: &TableFactor,
        change: &str,
    ) -> Result<Option<Base>> {
        let (mut base, alias) = match factor {
            TableFactor::Table { name, alias, .. } => {
                let found = match QualifiedName::of(name) {
                    Some(name) if !view.sources.is_empty() => context.find(&name)?,
                    _ => None,
                };
                let is_source = |found: &Found<Table>| {
                    let mut sources = view.sources.iter();
                    sources.any(|source| source.table_id == found.record.id)
                };
                let Some(found) = found.filter(is_source) else {
                    return Ok(None);
                };
                (Base::of(context, found, change)?, alias)
            }
            TableFactor::Derived {
                subquery, alias, ..
            } => {
                let Ok((select, inner)) = simple_select(context, subquery) else {
                    return Ok(None);
                };
                let Some(mut base) = Base::of_factor(context, view, inner, change)? else {
                    return Ok(None);
                };
                let shown = select.projection.iter().filter_map(renaming);
                let shown = shown.filter_map(|(column, name)| {
                    let found = base.columns.iter().find(|of| of.name == column)?;
                    let value = found.value.clone();
                    Some(Shown { name, value })
                });
                base.columns = shown.collect();
                (base, alias)
            }
            _ => return Ok(None),
        };
        let renamed = alias.iter().flat_map(|alias| &alias.columns);
        for (column, new) in base.columns.iter_mut().zip(renamed) {
            column.name = fold(&new.name);
        }
        Ok(Some(base))
    }

    /// Returns the values and the condition of a view that reads these columns.
    fn evaluate(
        &self,
        context: &Context<'_>,
        view: &View,
        select: &Select,
        called: &str,
    ) -> Result<(Vec<Resolved>, Option<Resolved>)> {
        let columns = (called, self.columns.as_slice());
        let mut resolver = Resolver::new(context, columns, &self.table.record, &[])?;
        let condition = select.selection.as_ref();
        let condition = condition.map(|expr| kept(resolved(context, view, &mut resolver, expr)));
        resolver.is_copied = true;
        let mut values = Vec::new();
        for item in &select.projection {
            match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    values.push(kept(resolved(context, view, &mut resolver, expr))?);
                }
                _ => {
                    for column in &self.columns {
                        values.push(kept(resolver.value(column))?);
                    }
                }
            }
        }
        Ok((values, condition.transpose()?))
    }

    /// Returns true if the view shows all rows and columns of the table, with the same names.
    pub fn is_whole_table(&self) -> bool {
        let own = self.table.record.columns.iter();
        let shown = self.columns.iter();
        let shown = shown.map(|shown| shown.column().filter(|name| *name == shown.name));
        self.conditions.is_empty() && shown.eq(own.map(|column| Some(column.name.as_str())))
    }
}

/// An expression of a view over the columns of [`TARGET`], or the reason why there is none.
type Resolved = types::Result<Expr>;

/// Defers the error of an expression until a statement uses it. Storage errors are returned now.
fn kept(result: Result<Expr>) -> Result<Resolved> {
    match result {
        Ok(expr) => Ok(Ok(expr)),
        Err(Failure::Refused(error)) => Ok(Err(error)),
        Err(failure) => Err(failure),
    }
}

/// Returns an expression from the query of a view in a form that a statement can contain.
fn resolved(
    context: &Context<'_>,
    view: &View,
    resolver: &mut Resolver<'_>,
    expr: &Expr,
) -> Result<Expr> {
    if !time_zone::is_utc() && depends_on_time_zone(&expr.to_string()) {
        let what = "changes of a view whose query has a time without an offset, unless the time \
                    zone is UTC; change its table";
        return Err(unsupported(what).into());
    }
    let mut expr = match &view.namespace {
        Some(namespace) => {
            let of_view = Context {
                planner: context.planner,
                read: Arc::clone(&context.read),
                session: context.session.within(namespace),
                params: &[],
                in_transaction: context.in_transaction,
            };
            with_namespaces(&of_view, expr, None)?
        }
        None => expr.clone(),
    };
    resolver.resolve(&mut expr)?;
    while let Expr::Nested(inner) = expr {
        expr = *inner;
    }
    Ok(match expr {
        Expr::CompoundIdentifier(_) => expr,
        computed => Expr::Nested(Box::new(computed)),
    })
}

/// Returns the SELECT of a query and its only relation, if each row of the result is a row of this
/// relation. Otherwise returns the reason why a view with this query cannot be changed.
pub fn simple_select<'q>(
    context: &Context<'_>,
    query: &'q Query,
) -> std::result::Result<(&'q Select, &'q TableFactor), &'static str> {
    const COMBINES: &str = "it calls an aggregate, a window function or a set-returning function";
    let engine = &context.planner.engine;
    let select = match &*query.body {
        _ if query.with.is_some() => return Err("it has WITH"),
        _ if query.limit_clause.is_some() || query.fetch.is_some() => {
            return Err("it has LIMIT or OFFSET");
        }
        _ if engine.combines_rows(&query.order_by) => return Err(COMBINES),
        SetExpr::Query(inner) => return simple_select(context, inner),
        SetExpr::SetOperation { .. } => return Err("it has UNION, INTERSECT or EXCEPT"),
        SetExpr::Select(select) => &**select,
        _ => return Err(NOT_ONE_TABLE),
    };
    if !matches!(select.distinct, None | Some(Distinct::All)) {
        return Err("it has DISTINCT");
    }
    if is_grouped(select) || select.having.is_some() || select.qualify.is_some() {
        return Err("it has GROUP BY or HAVING");
    }
    if engine.combines_rows(&select.projection) {
        return Err(COMBINES);
    }
    match select.from.as_slice() {
        [only] if only.joins.is_empty() && is_table(context, &only.relation) => {
            Ok((select, &only.relation))
        }
        _ => Err(NOT_ONE_TABLE),
    }
}

/// Returns true for the name of a table or view, and for a subquery that only renames its columns.
/// [`with_current_names`] and restores of backups write such subqueries.
fn is_table(context: &Context<'_>, factor: &TableFactor) -> bool {
    match factor {
        TableFactor::Table { args, sample, .. } => args.is_none() && sample.is_none(),
        TableFactor::Derived { subquery, .. } => {
            simple_select(context, subquery).is_ok_and(|(select, _)| {
                let mut items = select.projection.iter();
                select.selection.is_none() && items.all(|item| renaming(item).is_some())
            })
        }
        _ => false,
    }
}

/// Returns both names in the item `column AS name`.
fn renaming(item: &SelectItem) -> Option<(String, String)> {
    match item {
        SelectItem::ExprWithAlias {
            expr: Expr::Identifier(column),
            alias,
        } => Some((fold(column), fold(alias))),
        _ => None,
    }
}

/// Returns the name that qualifies the columns of a relation.
fn called(factor: &TableFactor) -> String {
    match factor {
        TableFactor::Table {
            alias: Some(alias), ..
        }
        | TableFactor::Derived {
            alias: Some(alias), ..
        } => fold(&alias.name),
        TableFactor::Table { name, .. } => relation(name).unwrap_or_default(),
        _ => String::new(),
    }
}

/// Returns the query of a view with the names that its tables and columns have now.
fn with_current_names(context: &Context<'_>, view: &View) -> Result<String> {
    let mut relations = BTreeMap::new();
    for source in &view.sources {
        let catalog = context.catalog();
        let Some(found) = catalog.table_by_id(context.snapshot(), source.table_id)? else {
            continue;
        };
        let table = &found.record;
        let relation = Relation {
            name: FullName::new(&table.namespace, &table.name),
            columns: former_columns(context.snapshot(), catalog, table, source)?,
        };
        let mut namespaces = vec![source.namespace.as_str()];
        if table.is_temporary() {
            // A name without a namespace can mean a temporary table too.
            namespaces.push(PG_TEMP);
            namespaces.extend(
                view.namespace
                    .as_deref()
                    .filter(|of| *of != source.namespace),
            );
        }
        for namespace in namespaces {
            let name = FullName::new(namespace, &source.name);
            if relations.insert(name, relation.clone()).is_some() {
                let what = "changes of a view that reads a temporary and a permanent table with \
                            the same name; change its table";
                return Err(unsupported(what).into());
            }
        }
    }
    Ok(texts::query(view, &relations, &TypeNames::new()))
}
