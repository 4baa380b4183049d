//! Plans MERGE, which matches the rows of a source with the rows of a table, and changes, deletes
//! or inserts rows of the table accordingly.

use std::cell::RefCell;
use std::collections::BTreeSet;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_query::{
    CompiledExpr, Joined, JoinedColumns, JoinedRow, Keep, StoredRow, found_key, found_rows, params,
};
use sql_syntax::statement::{InsertValue, Merge, MergeAction, MergeClause};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::Expr;
use types::SqlState;
use types::value::Value;

use super::alias::check_name;
use super::assignments::{Assignments, check_kind};
use super::insert::{check_given, check_width, full_row, ignores};
use super::subqueries::Subqueries;
use crate::plan::context::Context;
use crate::plan::draft::Plan;
use crate::plan::jobs;
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::policies::Usage;
use crate::plan::rows::triggers::Event;
use crate::plan::rows::{RowWriter, references};
use crate::plan::schema::columns::column_position;

pub(in crate::plan) async fn plan(context: &Context<'_>, merge: &Merge) -> Result<Plan> {
    let found = context.target(&merge.table, "execute MERGE on")?;
    let mut writer = RowWriter::new(context, &found, &merge.privileges(), Usage::Merge)?;
    if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
        return Ok(plan);
    }
    params::check_count(highest_param(merge)?, context.params)?;
    let table = &*found.record;
    let called = merge.alias.as_deref().unwrap_or(&table.name);
    check_name(called, &merge.source)?;
    let joined = Joined {
        table,
        alias: merge.alias.as_deref(),
        others: &[],
        selection: None,
        values: Vec::new(),
        keeps_columns: true,
    };
    let query = joined.outer_query(&merge.source, &merge.condition)?;
    let engine = &context.planner.engine;
    let (read, session) = (&context.for_query(), &context.session);
    let rows = engine.joined_rows(read, &joined, &query, session, context.params);
    let (columns, rows) = rows.await?;
    let (clauses, subqueries) = compile(context, &writer, merge, &columns)?;
    let mut pairs = Pairs::new(context, &writer, rows)?;
    pairs.add_values(context, &subqueries).await?;
    let mut changes = Vec::new();
    for clause in &clauses {
        let chosen = pairs.take(clause)?;
        clause.apply(&writer, chosen, &mut changes)?;
    }
    changes.sort_by_key(|(at, _)| *at);
    let changes: Vec<RowChange> = changes.into_iter().map(|(_, change)| change).collect();
    check_once(&changes)?;
    let row_count = changes.len() as u64;
    let changes = writer.without_unchanged(changes)?;
    writer.write(&changes)?;
    let answer = Answer::changed(format!("Merged {row_count} row(s)"), row_count, None);
    if changes.is_empty() {
        return Ok(writer.draft.into_checks(answer));
    }
    let owner = writer.owner;
    let plan = writer.draft.into_plan(answer)?;
    references::enforce(context, &found.record, owner, changes, plan)
}

/// Compiles the WHEN clauses, whose expressions use the columns of the joined rows.
fn compile(
    context: &Context<'_>,
    writer: &RowWriter<'_>,
    merge: &Merge,
    columns: &JoinedColumns,
) -> Result<(Vec<Clause>, Subqueries)> {
    // WHEN NOT MATCHED can only use the columns of the source.
    let of_source = columns.behind(writer.prepared.table.columns.len())?;
    let subqueries = RefCell::new(Subqueries::default());
    let add_subquery = |expr: &Expr| {
        let relations = || columns.relations();
        subqueries.borrow_mut().add(expr, relations)
    };
    let clauses = merge.clauses.iter().map(|clause| {
        let seen = match clause.is_matched {
            true => columns,
            false => &of_source,
        };
        Clause::new(context, writer, clause, seen, &add_subquery)
    });
    let clauses = clauses.collect::<Result<Vec<Clause>>>()?;
    Ok((clauses, subqueries.into_inner()))
}

fn check_once(changes: &[RowChange]) -> types::Result<()> {
    let mut seen = BTreeSet::new();
    for change in changes {
        if let RowChange::Update { before, .. } | RowChange::Delete { before } = change
            && !seen.insert(&before.key)
        {
            return Err(SqlState::CardinalityViolation.failed(
                "MERGE command cannot affect row a second time: several rows of the source match \
                 one row of the table",
            ));
        }
    }
    Ok(())
}

/// Returns the highest parameter number in the statement.
pub(in crate::plan) fn highest_param(merge: &Merge) -> types::Result<usize> {
    let mut highest = params::highest(&merge.source)?.max(params::highest(&merge.condition)?);
    for clause in &merge.clauses {
        highest = highest.max(params::highest(&clause.condition)?);
        let values: Vec<&InsertValue> = match &clause.action {
            MergeAction::Nothing | MergeAction::Delete => Vec::new(),
            MergeAction::Update(set) => set.iter().map(|set| &set.value).collect(),
            MergeAction::Insert { values, .. } => values.iter().collect(),
        };
        for value in values {
            if let InsertValue::Expr(expr) = value {
                highest = highest.max(params::highest(expr)?);
            }
        }
    }
    Ok(highest)
}

/// A row of the source, with the row of the table that it matches.
struct Pair {
    /// Position of the row in the source.
    at: usize,
    /// The matching row of the table. `None` if there is none.
    before: Option<StoredRow>,
    /// The columns of the table, followed by those of the source. Without a matching row, the
    /// columns of the table are NULL.
    columns: Vec<Value>,
}

/// The rows of the source to which no WHEN clause has been applied yet.
struct Pairs(Vec<Pair>);

impl Pairs {
    fn new(context: &Context<'_>, writer: &RowWriter<'_>, rows: Vec<JoinedRow>) -> Result<Pairs> {
        let table = &*writer.prepared.table;
        let is_matched = |row: &JoinedRow| !row.key.iter().any(Value::is_null);
        let matched = rows.iter().filter(|row| is_matched(row));
        let keys = matched.map(|row| found_key(table, writer.owner, &row.key));
        let stored = found_rows(&context.read, &writer.reader.access, keys, Keep::Rows)?;
        let mut stored = stored.into_iter();
        let pair = |(at, row): (usize, JoinedRow)| {
            let before = match is_matched(&row) {
                true => stored.next(),
                false => None,
            };
            let mut columns = row.columns;
            if let Some(before) = &before {
                columns[..before.values.len()].clone_from_slice(&before.values);
            }
            Pair {
                at,
                before,
                columns,
            }
        };
        Ok(Pairs(rows.into_iter().enumerate().map(pair).collect()))
    }

    /// Adds the values of the expressions with subqueries to the columns of each pair.
    async fn add_values(&mut self, context: &Context<'_>, subqueries: &Subqueries) -> Result<()> {
        let columns = self
            .0
            .iter_mut()
            .map(|pair| std::mem::take(&mut pair.columns));
        let mut rows: Vec<Vec<Value>> = columns.collect();
        subqueries.append(context, &mut rows).await?;
        for (pair, columns) in self.0.iter_mut().zip(rows) {
            pair.columns = columns;
        }
        Ok(())
    }

    /// Removes and returns the rows to which the clause applies.
    fn take(&mut self, clause: &Clause) -> types::Result<Vec<Pair>> {
        let (fitting, mut others): (Vec<Pair>, Vec<Pair>) = std::mem::take(&mut self.0)
            .into_iter()
            .partition(|pair| pair.before.is_some() == clause.is_matched);
        let mut chosen = fitting;
        if let Some(condition) = &clause.condition {
            let rows: Vec<Vec<Value>> = chosen.iter().map(|pair| clause.row(pair)).collect();
            let holds = condition.eval(&rows)?;
            let (kept, left): (Vec<_>, Vec<_>) = chosen
                .into_iter()
                .zip(holds)
                .partition(|(_, holds)| *holds == Value::Boolean(true));
            others.extend(left.into_iter().map(|(pair, _)| pair));
            chosen = kept.into_iter().map(|(pair, _)| pair).collect();
        }
        self.0 = others;
        Ok(chosen)
    }
}

/// A compiled WHEN clause.
struct Clause {
    is_matched: bool,
    /// Number of columns at the start of [`Pair::columns`] that the clause's expressions cannot
    /// use.
    hidden: usize,
    condition: Option<CompiledExpr>,
    action: Action,
}

enum Action {
    Nothing,
    Update(Assignments),
    Delete,
    /// The position of each assigned column and its value. `None` stands for DEFAULT.
    Insert(Vec<(usize, Option<CompiledExpr>)>),
}

impl Clause {
    fn new(
        context: &Context<'_>,
        writer: &RowWriter<'_>,
        clause: &MergeClause,
        seen: &JoinedColumns,
        add_subquery: &dyn Fn(&Expr) -> types::Result<usize>,
    ) -> Result<Clause> {
        let table = &*writer.prepared.table;
        let hidden = match clause.is_matched {
            true => 0,
            false => table.columns.len(),
        };
        let engine = &context.planner.engine;
        let compile = |expr: &Expr| {
            seen.check_rows(expr)?;
            match has_subquery(expr) {
                true => add_subquery(expr).map(|at| CompiledExpr::stored_at(at - hidden)),
                false => engine.compile_joined(seen, expr, &context.session, context.params),
            }
        };
        let condition = clause.condition.as_ref().map(compile).transpose()?;
        if let Some(condition) = &condition {
            condition.check_condition("WHEN")?;
        }
        let action = match &clause.action {
            MergeAction::Nothing => Action::Nothing,
            MergeAction::Delete => Action::Delete,
            MergeAction::Update(set) => {
                check_kind(table)?;
                Action::Update(Assignments::new(table, set, compile)?)
            }
            MergeAction::Insert {
                columns,
                overriding,
                values,
            } => {
                let positions: Vec<usize> = match columns {
                    Some(names) => {
                        let positions = names.iter().map(|name| column_position(table, name));
                        positions.collect::<types::Result<_>>()?
                    }
                    None => {
                        let width = table.columns.len();
                        check_width(values.len().max(width), width)?;
                        (0..values.len()).collect()
                    }
                };
                let value = |(at, value): (usize, &InsertValue)| match value {
                    InsertValue::Default => Ok((at, None)),
                    InsertValue::Expr(_) if ignores(table, at, *overriding) => Ok((at, None)),
                    InsertValue::Expr(expr) => {
                        check_given(table, at, *overriding)?;
                        compile(expr).map(|expr| (at, Some(expr)))
                    }
                };
                let values = positions.into_iter().zip(values).map(value);
                Action::Insert(values.collect::<types::Result<_>>()?)
            }
        };
        Ok(Clause {
            is_matched: clause.is_matched,
            hidden,
            condition,
            action,
        })
    }

    /// Returns the columns that the clause's expressions can use.
    fn row(&self, pair: &Pair) -> Vec<Value> {
        pair.columns[self.hidden.min(pair.columns.len())..].to_vec()
    }

    /// Adds the changes that the clause makes, each with the position of its row in the source.
    fn apply(
        &self,
        writer: &RowWriter<'_>,
        chosen: Vec<Pair>,
        changes: &mut Vec<(usize, RowChange)>,
    ) -> Result<()> {
        let rows: Vec<Vec<Value>> = chosen.iter().map(|pair| self.row(pair)).collect();
        match &self.action {
            Action::Nothing => {}
            Action::Delete => {
                for pair in chosen {
                    let delete = pair.before.map(|before| RowChange::Delete { before });
                    changes.extend(delete.map(|delete| (pair.at, delete)));
                }
            }
            Action::Update(assignments) => {
                let updated = assignments.apply(writer, &rows)?;
                for (pair, mut values) in chosen.into_iter().zip(updated) {
                    let update = pair.before.map(|before| {
                        values.truncate(before.values.len());
                        RowChange::Update { before, values }
                    });
                    changes.extend(update.map(|update| (pair.at, update)));
                }
            }
            Action::Insert(values) => {
                let mut given = vec![Vec::with_capacity(values.len()); rows.len()];
                let mut positions = Vec::with_capacity(values.len());
                for (at, expr) in values {
                    // `full_row` uses the default for a column without a value.
                    let Some(expr) = expr else { continue };
                    positions.push(*at);
                    for (given, value) in given.iter_mut().zip(expr.eval(&rows)?) {
                        given.push(value);
                    }
                }
                let rows = given.into_iter();
                let rows = rows.map(|given| full_row(writer, &positions, given));
                let mut rows = rows.collect::<Result<Vec<_>>>()?;
                writer.complete(&mut rows, Event::Insert)?;
                let inserts = chosen.into_iter().zip(rows);
                changes
                    .extend(inserts.map(|(pair, values)| (pair.at, RowChange::Insert { values })));
            }
        }
        Ok(())
    }
}
