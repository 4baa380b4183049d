//! Finds the indexes whose expressions get other values by a change of a definition, although no
//! row changes (docs/adr/0067-stale-indexes.md).

use std::collections::BTreeSet;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::unexpected::Reason;
use sql_catalog::user_types::UserTypes;
use sql_syntax::names::{fold, last_part};
use sql_syntax::parse;
use sql_syntax::statement::{Statement, TypeAlteration};
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use storage::check::Fields;
use storage::keys::Kind;
use storage::{Batch, Snapshot};
use types::command::CommandKind;
use types::ids::{ColumnId, JobId};
use types::schema::{Index, Staleness, Table};

use super::{indexes, reindex};
use crate::plan::context::Context;
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::transaction::{Transaction, overlay};
use crate::plan::user_types::type_texts::cast_type;

/// The functions whose results describe the type of their argument.
const OF_TYPES: [&str; 4] = ["enum_first", "enum_last", "enum_range", "pg_typeof"];

/// The parts of definitions that the values of an index show.
#[derive(Default, PartialEq)]
struct Shown {
    /// True if it uses the whole row, and so the list of the columns.
    row: bool,
    /// The names of the columns that it takes from the row as JSON, as in `to_jsonb(t) ->> 'a'`.
    fields: Vec<String>,
    /// True if it calls one of [`OF_TYPES`].
    types: bool,
    /// True if it casts a computed value to a user-defined type.
    casts: bool,
    /// The enum columns whose labels it may use. A comparison uses only their order.
    labels: Vec<ColumnId>,
}

impl Shown {
    fn by(table: &Table, index: &Index) -> types::Result<Shown> {
        let mut shown = Shown::default();
        let texts = index.expressions.iter().chain(&index.condition);
        for text in texts.filter(|_| index.has_entries()) {
            let expr = parse::expression(text)?;
            shown.row |= text.contains(".*)") || text.contains(".*,");
            shown.types |= parse::calls(&expr, &OF_TYPES);
            // An expression is visited before its operands, and can account for one of them.
            let mut known: Vec<*const Expr> = Vec::new();
            let _: ControlFlow<()> = visit_expressions(&expr, |part| {
                if !known.contains(&std::ptr::from_ref(part)) {
                    known.extend(shown.add(table, part).map(std::ptr::from_ref));
                }
                ControlFlow::Continue(())
            });
        }
        Ok(shown)
    }

    /// Adds what one part of an expression shows. Returns an operand that shows nothing more.
    fn add<'e>(&mut self, table: &Table, part: &'e Expr) -> Option<&'e Expr> {
        let is_row = |expr: &Expr| {
            matches!(expr, Expr::Identifier(name) if fold(name) == table.name)
                && table.column_named(&table.name).is_none()
        };
        self.row |= is_row(part);
        let (name, operand) = match (part, field_in(part).filter(|(of, _)| is_row(of))) {
            (_, Some((row, name))) => {
                self.fields.push(name.clone());
                (name, Some(row))
            }
            (Expr::Identifier(name), _) => (fold(name), None),
            (Expr::CompoundIdentifier(parts), _) => (fold(parts.last()?), None),
            (Expr::Cast { expr, .. }, _) => {
                self.casts |= cast_type(part).is_some() && !matches!(**expr, Expr::Value(_));
                return None;
            }
            _ => {
                let is_name =
                    |of: &Expr| matches!(of, Expr::Identifier(_) | Expr::CompoundIdentifier(_));
                return compared_in(part).filter(|of| is_name(of) && !is_row(of));
            }
        };
        let column = table
            .column_named(&name)
            .filter(|of| of.enum_type.is_some());
        self.labels.extend(column.map(|of| of.id));
        operand
    }
}

/// Returns `x` and `a` for an expression such as `to_jsonb(x) ->> 'a'`.
fn field_in(expr: &Expr) -> Option<(&Expr, String)> {
    if let Expr::BinaryOp {
        left,
        op: BinaryOperator::Arrow | BinaryOperator::LongArrow,
        right,
    } = expr
        && let (Expr::Function(call), Expr::Value(name)) = (&**left, &**right)
        && matches!(
            last_part(&call.name)?.as_str(),
            "to_json" | "to_jsonb" | "row_to_json"
        )
        && let FunctionArguments::List(list) = &call.args
        && let [FunctionArg::Unnamed(FunctionArgExpr::Expr(of))] = &list.args[..]
    {
        return Some((of, name.value.clone().into_string()?));
    }
    None
}

/// Returns the operand that an expression only compares with literals, if it has one.
fn compared_in(expr: &Expr) -> Option<&Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let is_literal = |expr: &Expr| match expr {
        Expr::Cast { expr, .. } => matches!(**expr, Expr::Value(_)),
        other => matches!(other, Expr::Value(_)),
    };
    match expr {
        Expr::IsNull(operand) | Expr::IsNotNull(operand) => Some(operand),
        Expr::InList { expr, list, .. } if list.iter().all(is_literal) => Some(expr),
        Expr::BinaryOp {
            left,
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
            right,
        } if is_literal(right) => Some(left),
        _ => None,
    }
}

/// Returns true if a change of some definition can make the index stale.
pub(in crate::plan) fn shows_definitions(table: &Table, index: &Index) -> bool {
    Shown::by(table, index).is_ok_and(|shown| shown != Shown::default())
}

/// Returns true if the statement may give an index of `after` other values than it had in `before`.
fn is_outdated(
    statement: &Statement,
    (before, after): (&Table, &Table),
    index: &Index,
) -> Result<bool> {
    let Some(old) = before.indexes.iter().find(|old| old.id == index.id) else {
        return Ok(false);
    };
    let shown = Shown::by(before, old)?;
    if let Statement::AlterType(alter) = statement {
        let is_changed = |id: &ColumnId| before.column(*id) != after.column(*id);
        let shows_labels = shown.row || shown.casts || shown.labels.iter().any(is_changed);
        return Ok(
            shown.types || (shows_labels && matches!(alter.change, TypeAlteration::Rename { .. }))
        );
    }
    let names = |table: &Table| -> Vec<(ColumnId, String)> {
        let columns = table
            .columns
            .iter()
            .filter(|of| shown.row || shown.fields.contains(&of.name));
        columns.map(|of| (of.id, of.name.clone())).collect()
    };
    // A column that gets the name of its table hides the row.
    let now = Shown::by(after, index)?;
    let is_hidden = (now.row, &now.fields) != (shown.row, &shown.fields);
    Ok(names(before) != names(after)
        || is_hidden
        || (shown.types && before.columns != after.columns))
}

/// Removes the entries of the index at position `at`, and leaves it to a job to add them again. The
/// caller must store the table.
pub(in crate::plan) fn mark(draft: &mut Draft, table: &mut Table, at: usize) {
    indexes::remove_entries(draft, table, &table.indexes[at]);
    let index = &mut table.indexes[at];
    (index.staleness, index.rebuilt_by) = (Some(Staleness::Pending), None);
}

/// Completes the plan of a statement: rebuilds the indexes that it outdates, or marks them as stale
/// if their table is large.
pub(in crate::plan) fn follow(
    context: &Context<'_>,
    statement: &Statement,
    mut plan: Plan,
) -> Result<Plan> {
    // The statements in DO have done this themselves.
    if !statement.may_define() || matches!(statement, Statement::Do(_)) {
        return Ok(plan);
    }
    let tables = candidates(context, &plan)?;
    if tables.is_empty() {
        return Ok(plan);
    }
    let mut state = Batch::new(Arc::clone(&context.read));
    overlay(&mut state, &plan, &mut 0)?;
    let read: Arc<dyn Snapshot> = Arc::new(state);
    let types = UserTypes::new(&read, context.catalog());
    let session = Session {
        types: Some(&types),
        ..context.session
    };
    let after = Context::new(context.planner, &read, session);
    let (mut draft, mut has_marked) = (Draft::default(), false);
    for before in tables {
        if let Some(job) = follow_table(&after, &mut draft, statement, &before, &mut has_marked)? {
            return Ok(jobs::wait_for(job));
        }
    }
    let rebuilds = draft.into_plan(Answer::done(""))?;
    if has_marked {
        let notice = "an index is stale until a job has rebuilt it; system.jobs shows the result";
        plan.answer = plan.answer.with_notice(notice.to_owned());
    }
    let mut both = Transaction::new(Arc::clone(&context.read));
    both.push(Plan {
        expectations: take(&mut plan.expectations),
        commands: take(&mut plan.commands),
        ..Plan::nothing(Answer::done(""))
    })?;
    both.push(rebuilds)?;
    (plan.expectations, plan.commands) = both.into_parts();
    Ok(plan)
}

/// Returns the old definitions of the tables that a plan replaces, if they have such indexes.
fn candidates(context: &Context<'_>, plan: &Plan) -> Result<Vec<Arc<Table>>> {
    let mut ids = BTreeSet::new();
    for command in &plan.commands {
        if let Some(CommandKind::Write(write)) = &command.kind {
            let puts = write.changes.iter().filter(|of| of.after.is_some());
            for put in puts.filter(|of| Kind::of(&of.key) == Some(Kind::Table)) {
                ids.insert(Fields::of(&put.key).u32()?);
            }
        }
    }
    let (read, mut tables) = (context.unexpected(Reason::Search), Vec::new());
    for id in ids {
        tables.extend(
            context
                .catalog()
                .table_by_id(&read, id)?
                .map(|found| found.record),
        );
    }
    tables.retain(|table| table.indexes.iter().any(|of| shows_definitions(table, of)));
    Ok(tables)
}

/// `context` has the state after the statement. Returns the job to wait for if one of the indexes
/// is still being built, because that job would not check its first rows again. Sets
/// `has_marked` if it marks an index as stale.
fn follow_table(
    context: &Context<'_>,
    draft: &mut Draft,
    statement: &Statement,
    before: &Table,
    has_marked: &mut bool,
) -> Result<Option<JobId>> {
    let Some(found) = context
        .catalog()
        .table_by_id(context.snapshot(), before.id)?
    else {
        return Ok(None);
    };
    let (mut table, mut outdated) = (Table::clone(&found.record), Vec::new());
    for (at, index) in table.indexes.iter().enumerate() {
        if index.has_texts() && is_outdated(statement, (before, &table), index)? {
            outdated.push(at);
        }
    }
    let build = outdated.iter().find_map(|at| table.indexes[*at].built_by);
    if outdated.is_empty() || build.is_some() {
        return Ok(build);
    }
    let rows = whole::all_rows(context, draft, &table, Large::Job)?;
    let mut entries = Draft::default();
    let rebuilt =
        rows.map(|rows| reindex::at_once(context, &mut entries, &mut table, &outdated, &rows));
    // A user's temporary table must neither stop an administrator nor show them its values.
    let is_foreign =
        table.is_temporary() && context.session.temporary_namespace() != Some(&table.namespace);
    match rebuilt {
        Some(Ok(())) => draft.append(entries),
        Some(Err(Failure::Refused(mut error))) if !is_foreign => {
            error.message = format!(
                "{} (in an index of table {})",
                error.message,
                table.qualified_name()
            );
            return Err(error.into());
        }
        Some(Err(failure @ Failure::Storage(_))) => return Err(failure),
        _ => {
            *has_marked = true;
            for at in outdated {
                mark(draft, &mut table, at);
            }
        }
    }
    draft.put(found.key, json(&table));
    Ok(None)
}
