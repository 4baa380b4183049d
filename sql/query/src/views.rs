//! Plans the queries of the views that a statement uses.
//!
//! A view's query runs with the permissions of the session. A user therefore sees only rows that
//! are also visible without the view, and only their own rows of USER tables. The names in the
//! query keep the meaning that they had when the view was created; see
//! [`types::schema::ViewSource`].

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError};

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::common::{DataFusionError, Result, ScalarValue, TableReference};
use datafusion::datasource::{TableProvider, ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit};
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{Query, VisitorMut};
use types::ids::TableId;
use types::schema::{Column, Table, View};
use types::{Error, ErrorCode};

use crate::corrections::grouped_keys::KeyContext;
use crate::corrections::relations;
use crate::corrections::rewrite::{dependencies, view_texts};
use crate::corrections::syntax::params;
use crate::limits::VIEW_TABLES_MAX;

/// The plans of the views that a statement has used so far. The contexts of the statement and of
/// its views share them.
#[derive(Debug, Default)]
pub struct PlannedViews {
    plans: Mutex<BTreeMap<Key, LogicalPlan>>,
}

/// The id of a view, and whether the enclosing query is recursive.
pub type Key = (TableId, bool);

impl PlannedViews {
    /// Returns the plan of a view, if the statement has used it before.
    pub fn get(&self, key: &Key) -> Option<LogicalPlan> {
        let plans = self.plans.lock().unwrap_or_else(PoisonError::into_inner);
        plans.get(key).cloned()
    }

    /// Keeps the plan of a view.
    pub fn insert(&self, key: Key, plan: LogicalPlan) {
        let mut plans = self.plans.lock().unwrap_or_else(PoisonError::into_inner);
        plans.insert(key, plan);
    }

    /// Returns an error if the statement uses a view and reads too many tables. A short statement
    /// can read very many, because a view can read another view several times.
    pub fn check_size(&self, plan: &LogicalPlan) -> Result<()> {
        let plans = self.plans.lock().unwrap_or_else(PoisonError::into_inner);
        match plans.is_empty() {
            true => Ok(()),
            false => check_size(plan),
        }
    }
}

/// Returns the query of a view.
///
/// # Errors
/// Returns an error if the stored text is not a query.
pub fn query(view: &View) -> Result<Query> {
    let mut query = *sql_syntax::parse::query(&view.query).map_err(external)?;
    let ControlFlow::Continue(()) = visit_mut(&mut query, &mut Inline);
    Ok(query)
}

/// Returns the plan of a view's query, with the columns of the view. `context` resolves the names
/// in the query.
///
/// # Errors
/// Returns the errors of a query that reads the tables of the view.
pub fn plan(query: &Query, columns: &[Column], context: &impl KeyContext) -> Result<LogicalPlan> {
    relations::with_result_names(query, |query| named(context, query, columns))
}

/// Returns the plan of a query, and gives its columns the names of `columns`.
fn named(context: &impl KeyContext, query: &Query, columns: &[Column]) -> Result<LogicalPlan> {
    let bound = params::bind(query, &[]).map_err(external)?;
    let plan = view_texts::marked(relations::plan(bound, context)?)?;
    let plan = dependencies::remove(plan)?;
    check_size(&plan)?;
    let values = plan.schema().columns().into_iter().zip(columns);
    let values: Vec<Expr> = values
        .map(|(value, column)| Expr::Column(value).alias(&column.name))
        .collect();
    LogicalPlanBuilder::from(plan).project(values)?.build()
}

fn check_size(plan: &LogicalPlan) -> Result<()> {
    let mut tables = 0;
    plan.apply_with_subqueries(|node| {
        tables += usize::from(node.inputs().is_empty());
        Ok(match tables > VIEW_TABLES_MAX {
            true => TreeNodeRecursion::Stop,
            false => TreeNodeRecursion::Continue,
        })
    })?;
    if tables <= VIEW_TABLES_MAX {
        return Ok(());
    }
    let message = format!("the views of the query read more than {VIEW_TABLES_MAX} tables");
    Err(external(Error::new(ErrorCode::SqlExecutionError, message)))
}

fn external(error: Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Removes MATERIALIZED. It promises that a query runs once, but the plan of a statement can
/// contain the plan of the view several times.
struct Inline;

impl VisitorMut for Inline {
    type Break = std::convert::Infallible;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Self::Break> {
        for table in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            table.materialized = None;
        }
        ControlFlow::Continue(())
    }
}

/// Returns the `rows` of a table with the columns of its earlier definition `before`. Columns that
/// were added later are missing, and renamed ones have their old names. Dropped columns are NULL,
/// so that a list of aliases still fits.
///
/// # Errors
/// Returns DataFusion's errors for an invalid plan.
pub fn as_it_was(
    rows: Arc<dyn TableProvider>,
    table: &Table,
    before: &Table,
) -> Result<Arc<dyn TableProvider>> {
    let is_same =
        |(now, former): (&Column, &Column)| (now.id, &now.name) == (former.id, &former.name);
    if table.columns.len() == before.columns.len()
        && table.columns.iter().zip(&before.columns).all(is_same)
    {
        return Ok(rows);
    }
    let name = TableReference::partial(table.namespace.as_str(), table.name.as_str());
    let scan = LogicalPlanBuilder::scan(name, provider_as_source(rows), None)?;
    let current = scan.schema().columns();
    let former = before.columns.iter().map(|column| {
        let at = table.columns.iter().position(|now| now.id == column.id);
        let value = at.map_or(lit(ScalarValue::Null), |at| {
            Expr::Column(current[at].clone())
        });
        value.alias(&column.name)
    });
    let plan = scan.project(former)?.build()?;
    Ok(Arc::new(ViewTable::new(plan, None)))
}
