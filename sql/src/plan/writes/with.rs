//! Plans statements with WITH that change rows.
//!
//! As in PostgreSQL, the parts of the clause and the statement after it read the same state, and
//! see each other's changes only through the rows of RETURNING. Each part that changes rows runs
//! exactly once, even if nothing reads its rows. PostgreSQL does not define the order of the parts.
//! Duet runs them in the order of the text, but each after those that it reads.
//!
//! All changes are one plan. After each part, keys must be unique, as between the statements of a
//! transaction. Foreign keys only have to be valid at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::work;
use sql_query::{WithTables, params};
use sql_syntax::names::CHANGING_FUNCTIONS;
use sql_syntax::statement::{Statement, WithPart, WithStatement};
use sql_syntax::{parse, with_order};
use sqlparser::ast::{Ident, Query};
use types::{Error, ErrorCode};

use crate::plan::accounts::execute_as::highest_param;
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::mentions::{mentions_of, tables_of};
use crate::plan::rows::references::Enforcer;
use crate::plan::transaction::locking;

pub(in crate::plan) async fn plan(context: &Context<'_>, with: &WithStatement) -> Result<Plan> {
    work::long()?;
    let mut highest = 0;
    for statement in with.statements() {
        highest = highest.max(highest_param(statement)?);
    }
    params::check_count(highest, context.params)?;
    let mut tables = WithTables::default();
    let mut changes = Enforcer::new(context);
    for (part, step) in steps(with)? {
        let query;
        let (statement, columns): (&Statement, &[String]) = match step {
            Step::Attach(query) => {
                tables.add_queries(&query, context.params)?;
                continue;
            }
            Step::RunQuery(first) => {
                query = Statement::LeaderSelect(first);
                (&query, &[])
            }
            Step::Run(statement, columns) => (statement, columns),
        };
        let plan = run(context, &tables, &mut changes, statement).await?;
        if plan.job.is_some() {
            return Ok(plan);
        }
        let rows = match plan.answer {
            Answer::Rows(rows) => Some(rows),
            Answer::Done { returning, .. } => returning,
        };
        tables.add_rows(&part.name, columns, rows)?;
    }
    let plan = run(context, &tables, &mut changes, &with.statement).await?;
    match plan.job {
        Some(_) => Ok(plan),
        None => changes.finish(plan.answer),
    }
}

/// Plans a part of the clause, or the statement after it, and adds its plan to `changes`. Returns a
/// plan that contains only the result of the statement, or a plan that waits for a background job.
async fn run(
    context: &Context<'_>,
    tables: &WithTables,
    changes: &mut Enforcer<'_>,
    statement: &Statement,
) -> Result<Plan> {
    let planner = context.planner.for_part(tables, changes.state());
    let part = Context {
        planner: &planner,
        read: Arc::clone(&context.read),
        session: context.session,
        params: &context.params[..highest_param(statement)?],
        in_transaction: context.in_transaction,
    };
    let mut plan = Box::pin(locking::plan_part(&part, statement)).await?;
    if plan.job.is_some() {
        return Ok(plan);
    }
    // Drop the planner first, because it shares the state to which `changes` adds the plan.
    drop(part);
    let changed = planner.part.and_then(|part| part.take());
    let answer = std::mem::replace(&mut plan.answer, Answer::done(""));
    changes.add(plan, changed)?;
    Ok(Plan::nothing(answer))
}

/// The way in which later statements read the rows of a part of the WITH clause.
pub(in crate::plan) enum Step<'a> {
    /// The part is a query. It becomes a WITH query of the statement that uses it.
    Attach(Box<Query>),
    /// The part is a query that runs first. Later statements read its result.
    RunQuery(Box<Query>),
    /// The part is a statement that runs first. Later statements read the rows of RETURNING, whose
    /// first columns get these names.
    Run(&'a Statement, &'a [String]),
}

/// Returns the parts of the clause, each with the way in which later statements read it. A query
/// that only one statement uses is attached to that statement if possible. A query that no
/// statement uses does not run, as in PostgreSQL.
///
/// # Errors
/// `INVALID_SQL` if a part of WITH RECURSIVE uses a name that it cannot use.
pub(in crate::plan) fn steps(with: &WithStatement) -> types::Result<Vec<(&WithPart, Step<'_>)>> {
    let used: Vec<BTreeSet<String>> = with.statements().map(names_in).collect();
    let positions = with.parts.iter().enumerate();
    let positions = positions.map(|(at, part)| (part.name.as_str(), at));
    let positions: BTreeMap<&str, usize> = positions.collect();
    // The number of other statements that use each part.
    let mut uses = vec![0; with.parts.len()];
    for (at, names) in used.iter().enumerate() {
        let parts = names.iter().filter_map(|name| positions.get(name.as_str()));
        for part in parts.filter(|part| **part < at || (with.is_recursive && **part > at)) {
            uses[*part] += 1;
        }
    }
    let repeated = repeated_if_volatile(with);
    let mut steps = Vec::with_capacity(with.parts.len());
    let names: Vec<String> = with.parts.iter().map(|part| part.name.clone()).collect();
    let order = match with.is_recursive {
        true => with_order::sorted(&names, &used)?,
        false => (0..names.len()).collect(),
    };
    for at in order {
        let part = &with.parts[at];
        // Without RECURSIVE, a part cannot read later parts. The name of a later part then refers
        // to a table.
        let is_later = |name: &&String| positions.get(name.as_str()).is_some_and(|of| *of > at);
        let later = used[at]
            .iter()
            .find(is_later)
            .filter(|_| !with.is_recursive);
        if with.is_recursive {
            check_recursive(part, &used[at])?;
        }
        let step = match &part.statement {
            Statement::LeaderSelect(query) => {
                let query = reading(with, part, query)?;
                let runs_first = (part.is_materialized && uses[at] > 0)
                    || part.statement.locks_rows()
                    || later.is_some()
                    || repeated.contains(&part.name)
                    || uses[at] > 1;
                match runs_first {
                    true => Step::RunQuery(query),
                    false => Step::Attach(query),
                }
            }
            statement => Step::Run(statement, &part.columns),
        };
        steps.push((part, step));
    }
    Ok(steps)
}

/// Returns the names that the statements mention more than once, if a query of the clause calls a
/// function such as `random`. Clauses such as RETURNING run as queries of their own, so each of
/// them would get other rows from an attached query.
fn repeated_if_volatile(with: &WithStatement) -> BTreeSet<String> {
    let is_volatile = |part: &WithPart| {
        matches!(&part.statement, Statement::LeaderSelect(query)
            if parse::calls(&**query, &CHANGING_FUNCTIONS))
    };
    if !with.parts.iter().any(is_volatile) {
        return BTreeSet::new();
    }
    let mut seen = BTreeSet::new();
    let tables = with.statements().flat_map(mentions_of);
    let names = tables.filter(|table| table.namespace.is_none());
    let names = names.map(|table| table.name);
    names.filter(|name| !seen.insert(name.clone())).collect()
}

/// Checks that a part of WITH RECURSIVE uses itself only if it is a query.
fn check_recursive(part: &WithPart, used: &BTreeSet<String>) -> types::Result<()> {
    let name = &part.name;
    if matches!(part.statement, Statement::LeaderSelect(_)) || !used.contains(name) {
        return Ok(());
    }
    let message = format!("recursive query \"{name}\" must not contain data-modifying statements");
    Err(Error::new(ErrorCode::InvalidSql, message))
}

/// Returns the query `WITH part SELECT * FROM part`.
fn reading(with: &WithStatement, part: &WithPart, query: &Query) -> types::Result<Box<Query>> {
    let quoted = |name: &String| Ident::with_quote('"', name).to_string();
    let name = quoted(&part.name);
    let columns: Vec<String> = part.columns.iter().map(quoted).collect();
    let columns = match columns.is_empty() {
        true => String::new(),
        false => format!("({})", columns.join(", ")),
    };
    let recursive = if with.is_recursive { "RECURSIVE" } else { "" };
    let text = format!("WITH {recursive} {name} {columns} AS (SELECT 1) SELECT * FROM {name}");
    let mut reading = parse::query(&text)?;
    let clause = reading.with.iter_mut();
    for table in clause.flat_map(|clause| &mut clause.cte_tables) {
        *table.query = query.clone();
    }
    Ok(reading)
}

/// Returns the names without a namespace that the statement may use for tables.
fn names_in(statement: &Statement) -> BTreeSet<String> {
    let tables = tables_of(statement).into_iter();
    let plain = tables.filter(|table| table.namespace.is_none());
    plain.map(|table| table.name).collect()
}
