//! Plans statements that lock rows with FOR UPDATE or FOR SHARE.
//!
//! Subqueries that lock rows run first. Each of them is then replaced with a query for exactly the
//! rows that it has locked, so that the statement uses these rows.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::locks::RowLocks;
use sql_catalog::session::Param;
use sql_query::{LockedTable, params};
use sql_syntax::calls::{call, unnamed};
use sql_syntax::names::{CHANGING_FUNCTIONS, fold, last_part};
use sql_syntax::parse;
use sql_syntax::statement::{InsertSource, InsertValue, Statement};
use sql_syntax::visitors::{has_locks, visit, visit_mut};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType as SqlType, Expr, LimitClause, ObjectName, Query, SetExpr,
    Value as Literal, VisitMut, Visitor, VisitorMut, With,
};
use types::limits::PARAMS_MAX;
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::writes::{delete, insert, update};

/// Plans a statement. If the session has a list for locks, this adds the locks of the statement to
/// the list, and the plan expects that the locked rows are unchanged.
pub(in crate::plan) async fn plan(context: &Context<'_>, statement: &Statement) -> Result<Plan> {
    let Some(locks) = context.session.locking else {
        return context.planner.plan_in(context, statement).await;
    };
    // Forget the locks of an earlier attempt to plan the statement, which may have been
    // interrupted.
    drop(locks.take());
    let mut plan = Box::pin(plan_part(context, statement)).await?;
    plan.expectations.extend(locks.expectations());
    Ok(plan)
}

/// Plans a statement, or one part of a statement with WITH. If the session has a list for locks,
/// this adds the locks of the statement to the list.
pub(in crate::plan) async fn plan_part(
    context: &Context<'_>,
    statement: &Statement,
) -> Result<Plan> {
    let Some(locks) = context.session.locking else {
        return context.planner.plan_in(context, statement).await;
    };
    match statement {
        Statement::LeaderSelect(query) if !query.locks.is_empty() => {
            if has_locks(&query.body) || has_locks(&query.with) {
                return Err(nested().into());
            }
            params::check_count(params::highest(&**query)?, context.params)?;
            let (read, engine) = (&context.for_query(), &context.planner.engine);
            let session = &context.session;
            let locked = engine.select_locking(read, query, session, context.params, locks);
            Ok(Plan::nothing(Answer::Rows(locked.await?.rows)))
        }
        _ => plan_with_subqueries(context, statement, locks).await,
    }
}

/// Plans a statement whose subqueries lock rows.
async fn plan_with_subqueries(
    context: &Context<'_>,
    statement: &Statement,
    locks: &RowLocks,
) -> Result<Plan> {
    // The keys of locked rows become parameters, numbered after those of the client.
    let highest = match statement {
        Statement::LeaderSelect(query) => params::highest(&**query)?,
        Statement::Insert(insert) => insert::highest_param(insert)?,
        Statement::Update(update) => update::highest_param(update)?,
        Statement::Delete(delete) => delete::highest_param(delete)?,
        // Each inner statement is planned on its own, and then locks its rows.
        Statement::With(_) | Statement::ExecuteAs(_) | Statement::LockTable(_) => {
            return context.planner.plan_in(context, statement).await;
        }
        _ if !statement.locks_rows() => return context.planner.plan_in(context, statement).await,
        _ => {
            let message = format!("not supported: FOR UPDATE in {}", statement.kind());
            return Err(SqlState::Unsupported.invalid(message).into());
        }
    };
    params::check_count(highest, context.params)?;
    let mut params = context.params.to_vec();
    let mut statement = statement.clone();
    let mut search = Subqueries::default();
    search.visit(&mut statement)?;
    if search.is_sorted_later {
        let message = "not supported: ORDER BY after parentheses with LIMIT and FOR UPDATE; move \
                       it into the parentheses";
        return Err(SqlState::Unsupported.invalid(message).into());
    }
    let mut replaced = Vec::with_capacity(search.found.len());
    for (query, outer) in search.found {
        let alone = with_outer_queries(&query, &outer)?;
        let engine = &context.planner.engine;
        let (read, session) = (&context.for_query(), &context.session);
        let locked = engine.select_locking(read, &alone, session, context.params, locks);
        let tables = locked.await.map_err(with_outer_column_hint)?.tables;
        replaced.push(restricted(query, &tables, &mut params)?);
    }
    let mut replace = Subqueries {
        replaced: replaced.into_iter(),
        ..Subqueries::default()
    };
    replace.visit(&mut statement)?;
    let inner = Context {
        planner: context.planner,
        read: Arc::clone(&context.read),
        session: context.session,
        params: &params,
        in_transaction: context.in_transaction,
    };
    context.planner.plan_in(&inner, &statement).await
}

/// Finds the subqueries that lock rows, or replaces them in the same order.
#[derive(Default)]
struct Subqueries {
    /// Number of nested queries around the current position, counted from the query that locks
    /// rows.
    depth: usize,
    /// The queries around the current position. The innermost one is last.
    outer: Vec<Enclosing>,
    /// The queries that lock rows, each with the queries around it.
    found: Vec<(Query, Vec<Enclosing>)>,
    replaced: std::vec::IntoIter<Query>,
    /// True after `(… LIMIT 1 FOR UPDATE) ORDER BY …`, which PostgreSQL sorts before the LIMIT.
    is_sorted_later: bool,
}

/// A query around the one that locks rows.
#[derive(Clone)]
struct Enclosing {
    with: Option<Arc<With>>,
    /// Number of its subqueries so far. Those of the WITH clause come first.
    visited: usize,
}

impl Subqueries {
    fn visit(&mut self, statement: &mut Statement) -> types::Result<()> {
        let visited = match statement {
            Statement::LeaderSelect(query) => visit_mut(&mut **query, self),
            Statement::Insert(insert) => match &mut insert.source {
                InsertSource::Query(query) => visit_mut(&mut **query, self),
                InsertSource::Values(rows) => self.visit_values(rows.iter_mut().flatten()),
                InsertSource::DefaultValues => ControlFlow::Continue(()),
            },
            Statement::Update(update) => {
                let values = update.assignments.iter_mut().map(|set| &mut set.value);
                let visited = self.visit_values(values);
                match visited {
                    ControlFlow::Continue(()) => {
                        self.visit_both(&mut update.from, &mut update.selection)
                    }
                    ControlFlow::Break(()) => visited,
                }
            }
            Statement::Delete(delete) => self.visit_both(&mut delete.using, &mut delete.selection),
            _ => ControlFlow::Continue(()),
        };
        match visited {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(nested()),
        }
    }

    fn visit_values<'v>(
        &mut self,
        mut values: impl Iterator<Item = &'v mut InsertValue>,
    ) -> ControlFlow<()> {
        values.try_for_each(|value| match value {
            InsertValue::Expr(expr) => visit_mut(expr, self),
            InsertValue::Default => ControlFlow::Continue(()),
        })
    }

    fn visit_both(
        &mut self,
        relations: &mut impl VisitMut,
        selection: &mut impl VisitMut,
    ) -> ControlFlow<()> {
        visit_mut(relations, self)?;
        visit_mut(selection, self)
    }
}

impl VisitorMut for Subqueries {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Exists { subquery, .. } = expr {
            lock_one_row(subquery);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let SetExpr::Query(inner) = &*query.body {
            let has_limit = inner.limit_clause.is_some() || inner.fetch.is_some();
            self.is_sorted_later |= query.order_by.is_some() && has_limit && has_locks(inner);
        }
        let locks = !query.locks.is_empty();
        if self.depth > 0 && locks {
            return ControlFlow::Break(());
        }
        if self.depth > 0 || locks {
            self.depth += 1;
        }
        if locks {
            match self.replaced.next() {
                Some(replaced) => *query = replaced,
                None => self.found.push((query.clone(), self.outer.clone())),
            }
        }
        let with = query.with.clone().map(Arc::new);
        self.outer.push(Enclosing { with, visited: 0 });
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<()> {
        self.depth = self.depth.saturating_sub(1);
        self.outer.pop();
        if let Some(outer) = self.outer.last_mut() {
            outer.visited += 1;
        }
        ControlFlow::Continue(())
    }
}

/// Limits the subquery of EXISTS to its first row, if it locks rows.
fn lock_one_row(query: &mut Query) {
    if query.fetch.is_some() {
        return;
    }
    if query.locks.is_empty() {
        if let (SetExpr::Query(inner), None) = (&mut *query.body, &query.limit_clause) {
            lock_one_row(inner);
        }
        return;
    }
    let clause = query.limit_clause.get_or_insert(LimitClause::LimitOffset {
        limit: None,
        offset: None,
        limit_by: Vec::new(),
    });
    if let LimitClause::LimitOffset { limit, .. } = clause {
        let one = Expr::Value(Literal::Number("1".to_owned(), false).into());
        *limit = Some(match limit.take() {
            Some(rows) => {
                let rows = Expr::Cast {
                    kind: CastKind::Cast,
                    expr: Box::new(rows),
                    data_type: SqlType::BigInt(None),
                    format: None,
                };
                call("least", vec![unnamed(rows), unnamed(one)])
            }
            None => one,
        });
    }
}

/// Returns a subquery with the queries that it needs from a WITH clause around it, so that it can
/// run on its own.
///
/// # Errors
/// `INVALID_SQL` if it needs several clauses, or a query that must not run twice.
fn with_outer_queries(query: &Query, outer: &[Enclosing]) -> types::Result<Query> {
    let mut needed = table_names(query);
    let mut alone = query.clone();
    for Enclosing { with, visited } in outer.iter().rev() {
        let Some(with) = with else { continue };
        let visible = if with.recursive { usize::MAX } else { *visited };
        let tables = with.cte_tables.iter().take(visible).enumerate();
        let mut unused: BTreeMap<String, usize> =
            tables.map(|(at, of)| (fold(&of.alias.name), at)).collect();
        let (mut used, mut pending) = (BTreeSet::new(), needed.clone());
        while let Some(name) = pending.pop() {
            let Some(at) = unused.remove(&name) else {
                continue;
            };
            let query = &*with.cte_tables[at].query;
            check_copy(&name, query, alone.with.is_some())?;
            let names = table_names(query);
            pending.extend_from_slice(&names);
            needed.extend(names);
            used.insert(at);
        }
        if !used.is_empty() {
            alone.with = Some(With {
                with_token: with.with_token.clone(),
                recursive: with.recursive,
                cte_tables: used.iter().map(|at| with.cte_tables[*at].clone()).collect(),
            });
        }
    }
    Ok(alone)
}

/// Checks that the WITH query `name` can also run as a part of a subquery that locks rows.
fn check_copy(name: &str, query: &Query, has_other_clause: bool) -> types::Result<()> {
    let problem = if has_other_clause {
        "together with another WITH clause; move it into this clause"
    } else if has_locks(query) {
        "which also locks rows; use a join in one of them"
    } else if parse::calls(query, &CHANGING_FUNCTIONS) {
        "which calls a function such as random(); call it in the subquery"
    } else {
        return Ok(());
    };
    let message = format!(
        "not supported: a subquery with FOR UPDATE uses the WITH query \"{name}\", {problem}"
    );
    Err(SqlState::Unsupported.invalid(message))
}

/// Returns the names of the tables in a query that have no namespace.
fn table_names(query: &Query) -> Vec<String> {
    let mut names = TableNames::default();
    let ControlFlow::Continue(()) = visit(query, &mut names);
    names.0
}

#[derive(Default)]
struct TableNames(Vec<String>);

impl Visitor for TableNames {
    type Break = Infallible;

    fn pre_visit_relation(&mut self, table: &ObjectName) -> ControlFlow<Infallible> {
        self.0
            .extend(last_part(table).filter(|_| table.0.len() == 1));
        ControlFlow::Continue(())
    }
}

/// Extends the error about an unknown name, which may belong to an outer query.
fn with_outer_column_hint(mut failure: Failure) -> Failure {
    if let Failure::Refused(error) = &mut failure
        && error.code == ErrorCode::InvalidSql
        && matches!(
            error.state,
            SqlState::UndefinedColumn | SqlState::UndefinedTable
        )
    {
        let hint = "; a subquery with FOR UPDATE cannot use the columns of an outer query";
        error.message.push_str(hint);
    }
    failure
}

fn nested() -> Error {
    let message = "not supported: FOR UPDATE in a subquery of a query that also has FOR UPDATE";
    SqlState::Unsupported.invalid(message)
}

/// Restricts a query to the rows with the keys in `tables`, and adds the keys to `params`.
fn restricted(
    mut query: Query,
    tables: &[LockedTable],
    params: &mut Vec<Param>,
) -> types::Result<Query> {
    query.locks.clear();
    if let Some(LimitClause::LimitOffset {
        offset: Some(_), ..
    }) = query.limit_clause
    {
        let message = "not supported: OFFSET in a subquery with FOR UPDATE";
        return Err(SqlState::Unsupported.invalid(message));
    }
    if let SetExpr::Select(select) = &mut *query.body {
        let selection = select.selection.take();
        let selection = selection.map(|selection| Expr::Nested(Box::new(selection)));
        let keys = tables.iter().map(|table| is_selected(table, params));
        let conditions = selection.into_iter().chain(keys);
        select.selection = joined(conditions.collect(), &BinaryOperator::And);
    }
    if params.len() > PARAMS_MAX {
        let message = "a subquery with FOR UPDATE selects too many rows; use a LIMIT";
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    Ok(query)
}

/// Returns the condition that a row of the table has one of the selected keys.
fn is_selected(table: &LockedTable, params: &mut Vec<Param>) -> Expr {
    let mut param = |value: &Value| {
        params.push(value.clone().into());
        let name = format!("${}", params.len());
        Expr::Value(Literal::Placeholder(name).into())
    };
    let columns: Vec<Expr> = table.key_columns().collect();
    if let [column] = columns.as_slice()
        && !table.keys.is_empty()
    {
        return Expr::InList {
            expr: Box::new(column.clone()),
            list: table.keys.iter().flatten().map(param).collect(),
            negated: false,
        };
    }
    let mut is_key = |key: &Vec<Value>| {
        let parts = columns.iter().zip(key);
        let parts = parts.map(|(column, value)| Expr::BinaryOp {
            left: Box::new(column.clone()),
            op: BinaryOperator::Eq,
            right: Box::new(param(value)),
        });
        joined(parts.collect(), &BinaryOperator::And)
    };
    let keys = table.keys.iter().filter_map(&mut is_key).collect();
    let none = || Expr::Value(Literal::Boolean(false).into());
    joined(keys, &BinaryOperator::Or).unwrap_or_else(none)
}

/// Joins conditions as a balanced tree, because a list of them could be too deep for the planner.
fn joined(mut conditions: Vec<Expr>, operator: &BinaryOperator) -> Option<Expr> {
    let right = match conditions.len() {
        0 | 1 => return conditions.pop(),
        count => conditions.split_off(count / 2),
    };
    let (left, right) = (joined(conditions, operator)?, joined(right, operator)?);
    Some(Expr::Nested(Box::new(Expr::BinaryOp {
        left: Box::new(left),
        op: operator.clone(),
        right: Box::new(right),
    })))
}
