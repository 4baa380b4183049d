//! Refuses a reference to one of several columns of a subquery that have the same name, such as
//! `t.id` in `SELECT t.id FROM (SELECT * FROM a JOIN b ON a.id = b.a) t`. DataFusion would rename
//! the second column, so that `t.id` would mean the first. Does the same for joins with an alias,
//! as in `(a JOIN b ON a.id = b.a) t`.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::common::{Column, Result};
use datafusion::logical_expr::planner::{
    PlannedRelation, RelationPlanner, RelationPlannerContext, RelationPlanning,
};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use sql_functions::refuse;
use sql_syntax::row_subqueries::ALL_COLUMNS;
use sql_syntax::visitors::visit_mut;
use sql_syntax::{names, parse};
use sqlparser::ast::{
    Cte, Ident, Query, SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor,
    VisitorMut,
};

use super::result_names;
use crate::corrections::rewrite::float_results;

/// An extension of DataFusion's planner for subqueries and joins in FROM that have an alias, and
/// for tables whose alias names their columns.
#[derive(Debug)]
pub struct RepeatedColumns;

impl RelationPlanner for RepeatedColumns {
    fn plan_relation(
        &self,
        mut relation: TableFactor,
        context: &mut dyn RelationPlannerContext,
    ) -> Result<RelationPlanning> {
        let alias = match &mut relation {
            TableFactor::Derived { alias, .. } | TableFactor::NestedJoin { alias, .. } => {
                alias.take()
            }
            TableFactor::Table { alias, .. }
                if alias
                    .as_ref()
                    .is_some_and(|alias| !alias.columns.is_empty()) =>
            {
                alias.take()
            }
            _ => None,
        };
        let Some(mut alias) = alias else {
            return Ok(RelationPlanning::Original(Box::new(relation)));
        };
        // Without an alias, DataFusion plans the relation.
        let plan = with_numbers(float_results::mark_columns(context.plan(relation)?)?)?;
        complete(&mut alias, &plan)?;
        let planned = PlannedRelation::new(plan, Some(alias));
        Ok(RelationPlanning::Planned(Box::new(planned)))
    }
}

/// Adds the remaining column names to an alias such as `t (a)`, which names only the first columns.
/// DataFusion needs all of them.
///
/// # Errors
/// PostgreSQL's if the alias names more columns than there are, or if the alias is
/// [`ALL_COLUMNS`] and names fewer.
fn complete(alias: &mut TableAlias, plan: &LogicalPlan) -> Result<()> {
    let (available, specified) = (plan.schema().fields().len(), alias.columns.len());
    if specified == 0 {
        return Ok(());
    }
    if alias.name.value == ALL_COLUMNS && specified != available {
        let amount = if specified < available { "many" } else { "few" };
        return refuse!(SyntaxError, "subquery has too {amount} columns");
    }
    if specified > available {
        return refuse!(
            InvalidColumnReference,
            "table \"{}\" has {available} columns available but {specified} columns specified",
            names::fold(&alias.name)
        );
    }
    let others = plan.schema().fields().iter().skip(alias.columns.len());
    let others = others.map(|field| TableAliasColumnDef {
        name: Ident::with_quote('"', field.name()),
        data_type: None,
    });
    alias.columns.extend(others);
    Ok(())
}

/// Adds numbers to the names that several columns have. Results do not show the numbers. Removes
/// those that [`result_names::assign`] has added to other names.
fn with_numbers(plan: LogicalPlan) -> Result<LogicalPlan> {
    let columns = plan.schema().columns();
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for column in &columns {
        *counts.entry(result_names::shown(&column.name)).or_default() += 1;
    }
    let name_of = |(at, column): (usize, &Column)| {
        let name = result_names::shown(&column.name);
        match counts.get(name) {
            Some(1) => name.to_owned(),
            _ => result_names::numbered(name, at),
        }
    };
    let names: Vec<String> = columns.iter().enumerate().map(name_of).collect();
    if columns.iter().map(|column| &column.name).eq(&names) {
        return Ok(plan);
    }
    let columns = columns.iter().zip(names).map(|(column, name)| {
        let expr = Expr::Column(column.clone());
        match column.name == name {
            true => expr,
            false => expr.alias(name),
        }
    });
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

/// Moves WITH queries that could have several columns with the same name to subqueries in FROM,
/// because [`RepeatedColumns`] checks only these. Also moves UNIONs, whose types it corrects.
pub fn move_to_from(query: &mut Query) {
    let _: ControlFlow<()> = visit_mut(query, &mut Mover);
}

struct Mover;

impl VisitorMut for Mover {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let Some(with) = &mut query.with
            && !with.recursive
        {
            for table in &mut with.cte_tables {
                let is_union = matches!(*table.query.body, SetExpr::SetOperation { .. });
                if is_union || may_repeat_columns(&table.query) {
                    move_query(table);
                }
            }
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if a query selects all columns of a join, or other values beside all columns.
fn may_repeat_columns(query: &Query) -> bool {
    let SetExpr::Select(select) = &*query.body else {
        return false;
    };
    let is_joined = select.from.len() > 1 || select.from.iter().any(|of| !of.joins.is_empty());
    let mut items = select.projection.iter();
    let is_wildcard = |item: &SelectItem| {
        matches!(
            item,
            SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)
        )
    };
    (is_joined || items.len() > 1) && items.any(is_wildcard)
}

/// Replaces a WITH query with `SELECT * FROM (query) AS name`.
fn move_query(table: &mut Cte) {
    let Ok(mut all) = parse::query("SELECT * FROM (SELECT 1) AS x") else {
        return;
    };
    if let SetExpr::Select(select) = &mut *all.body
        && let Some(from) = select.from.first_mut()
        && let TableFactor::Derived {
            subquery,
            alias: Some(alias),
            ..
        } = &mut from.relation
    {
        alias.name = table.alias.name.clone();
        std::mem::swap(subquery, &mut table.query);
        table.query = all;
    }
}
