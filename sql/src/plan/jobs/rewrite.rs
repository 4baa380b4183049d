//! UPDATE and DELETE of more rows than one plan may change, as a background job.
//!
//! Readers must never see a part of a statement's changes. A job therefore copies all rows to new
//! keys, and changes those that the statement affects. Its last step switches the table's record to
//! the new keys and deletes the old ones. Until then the rows do not change: statements that write
//! to the table or change its definition wait for the job.
//!
//! The job inserts each row into a copy of the table without routes, so it checks all constraints.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::rounds::Rounds;
use sql_catalog::sequences::SequenceSession;
use sql_catalog::session::{Param, Session};
use sql_catalog::user_types::UserTypes;
use sql_functions::time_zone;
use sql_query::params::with_declared;
use sql_query::{ChunkSize, StoredRow, SystemReason, rows_from};
use sql_syntax::parse::{calls, expression, expression_text};
use sql_syntax::statement::{Assignment, Delete, InsertValue, Update};
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::Expr;
use storage::keys::catalog as keys;
use storage::user_bytes::{ByteLimit, log_limit};
use types::ids::{ColumnId, TableId, WallTimeUs};
use types::job::{Job, JobWork, Rewrite};
use types::limits::DEADLINE_MAX_MS;
use types::schema::{Column, KeyComments, Role, RowOp, Table, TableKind, TableRewrite};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, row};

use super::StepResult;
use crate::limits::{
    JOB_CHECK_ROWS, JOB_REWRITE_BYTES, JOB_REWRITE_ROWS, JOB_STATEMENT_MAX_BYTES, JOB_STEP_BYTES,
};
use crate::plan::context::{Context, failed};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::messages::conversions;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;
use crate::plan::rows::policies::Usage;
use crate::plan::rows::triggers::is_replica;
use crate::plan::schema::expressions::prepared;
use crate::plan::schema::{column_sequences, foreign_keys};
use crate::plan::user_types::type_users::with_namespaces;
use crate::plan::writes::assignments::Assignments;
use crate::plan::writes::rounds;

/// Starts a job for an UPDATE that is too large for one plan. If a job cannot run it, it runs
/// in [`rounds`]. If that is impossible too, returns `error`, which says that the statement is too
/// large, together with the reason.
pub(in crate::plan) fn update(
    context: &Context<'_>,
    table: &Found<Table>,
    update: &Update,
    error: Error,
) -> Result<Plan> {
    let mut values = update.assignments.iter().map(|set| &set.value);
    let has_subquery = values.any(|value| match value {
        InsertValue::Expr(expr) => has_subquery(expr),
        InsertValue::Default => false,
    });
    let (prepared, columns) = (prepared(context, table)?, &table.record.columns);
    let is_set = |at: usize| {
        let mut assignments = update.assignments.iter();
        assignments.any(|set| set.column == columns[at].name) || prepared.trigger_assigns(at)
    };
    // If the primary key changes, the row sends the messages of a DELETE and an INSERT.
    let sends_messages = match prepared.primary_key.iter().any(|at| is_set(*at)) {
        true => !table.record.routes.is_empty(),
        false => has_route(&table.record, RowOp::Update),
    };
    let sets_file = |at: usize| columns[at].data_type == DataType::File && is_set(at);
    let obstacle = if sends_messages || table.record.schedules_messages() {
        Some("the table has topic sources for this change")
    } else if (0..columns.len()).any(sets_file) {
        Some("it sets a FILE column")
    } else if prepared.trigger_calls(&["current_setting", "jwt"]) {
        Some("a trigger calls current_setting or auth.jwt()")
    } else if !prepared.triggers.is_empty() && is_replica(&context.session) {
        Some("session_replication_role turns its triggers off")
    } else {
        None
    };
    let text = |set: &Assignment| -> Result<(String, Option<String>)> {
        let value = match &set.value {
            InsertValue::Expr(expr) => Some(job_text(context, expr)?),
            InsertValue::Default => None,
        };
        Ok((set.column.clone(), value))
    };
    let set: Result<Vec<_>> = update.assignments.iter().map(text).collect();
    let statement = Statement {
        set: Some(set?),
        selection: update.selection.as_ref(),
        has_returning: update.returning.is_some(),
        has_subquery,
        obstacle,
    };
    start(context, table, statement, error)
}

/// Does the same as [`update`] for a DELETE, but tries rounds first if the job would copy rows.
pub(in crate::plan) fn delete(
    context: &Context<'_>,
    table: &Found<Table>,
    delete: &Delete,
    error: Error,
) -> Result<Plan> {
    // The copies of rows without a primary key get other keys, which their schedules do not know.
    let loses_schedules = table.record.schedules_messages() && !table.record.has_primary_key();
    let sends_messages = has_route(&table.record, RowOp::Delete) || loses_schedules;
    let statement = Statement {
        set: None,
        selection: delete.selection.as_ref(),
        has_returning: delete.returning.is_some(),
        has_subquery: false,
        obstacle: sends_messages.then_some("the table has topic sources for this change"),
    };
    start(context, table, statement, error)
}

fn has_route(table: &Table, op: RowOp) -> bool {
    table.routes.iter().any(|route| route.op == op)
}

/// An UPDATE or DELETE that is too large for one plan.
struct Statement<'a> {
    set: Option<Vec<(String, Option<String>)>>,
    selection: Option<&'a Expr>,
    has_returning: bool,
    /// True if a new value has a subquery.
    has_subquery: bool,
    /// The reason why no job can execute the statement, if the caller has found one.
    obstacle: Option<&'static str>,
}

impl Statement<'_> {
    fn obstacle(&self, context: &Context<'_>, table: &Table) -> Result<Option<&'static str>> {
        let may_count = table.is_temporary() && context.session.role == Role::User;
        Ok(if context.in_transaction {
            Some("it is part of a transaction")
        } else if context.planner.part.is_some() {
            Some("it is part of a WITH statement")
        } else if table.kind != TableKind::Shared {
            Some("it changes a USER or STREAM table")
        } else if context.session.is_acting {
            Some("it is part of EXECUTE AS USER")
        } else if may_count && ByteLimit::load(context.snapshot())?.is_some() {
            Some("a copy of the rows would count towards user_max_bytes")
        } else if table.row_security && context.session.role == Role::User {
            Some("policies apply to it")
        } else if context.session.role == Role::User && log_limit(context.snapshot())?.is_some() {
            Some("a copy of the rows would count towards user_log_bytes_per_hour")
        } else if context.session.claims.is_some() && self.may_need_claims(table) {
            Some("it may call auth.jwt()")
        } else if !table.referenced_by.is_empty() {
            Some("foreign keys of other tables may reference its rows")
        } else if !table.foreign_keys.is_empty() && self.set.is_some() {
            Some("the table has foreign keys")
        } else if self.is_partial_delete()
            && matches!(context.session.rounds, Some(Rounds::OnFullDisks))
        {
            Some("the disks have no room for a copy of the other rows")
        } else {
            self.obstacle_to_parts().or(self.obstacle)
        })
    }

    /// Returns true for a DELETE with a condition. Its job would copy all rows that stay.
    fn is_partial_delete(&self) -> bool {
        self.set.is_none() && self.selection.is_some()
    }

    /// Returns true if the statement, a default or a constraint may call `auth.jwt()`.
    fn may_need_claims(&self, table: &Table) -> bool {
        let in_expr = |expr: &Expr| calls(expr, &["jwt"]);
        let in_text = |text: &str| expression(text).is_ok_and(|expr| in_expr(&expr));
        let in_set = |set: &Vec<(String, Option<String>)>| {
            set.iter()
                .any(|(_, text)| text.as_deref().is_none_or(in_text))
                || table.checks.iter().any(|check| in_text(&check.condition))
        };
        self.selection.is_some_and(in_expr) || self.set.as_ref().is_some_and(in_set)
    }

    /// Returns the reason why neither a job nor rounds can run the statement part by part.
    fn obstacle_to_parts(&self) -> Option<&'static str> {
        if self.has_returning {
            Some("it uses RETURNING")
        } else if self.has_subquery || self.selection.is_some_and(has_subquery) {
            Some("it contains a subquery")
        } else {
            None
        }
    }
}

fn start(
    context: &Context<'_>,
    found: &Found<Table>,
    statement: Statement<'_>,
    error: Error,
) -> Result<Plan> {
    let table = &found.record;
    let obstacle_to_parts = statement.obstacle_to_parts();
    let without_job = |obstacle: &str, mut error: Error| {
        if context.session.rounds.is_some() {
            return rounds::begin(context, table, obstacle_to_parts, error);
        }
        error.message = format!(
            "{}. It cannot run in the background, because {obstacle}",
            error.message
        );
        Err(error.into())
    };
    if let Some(obstacle) = statement.obstacle(context, table)? {
        return without_job(obstacle, error);
    }
    if statement.is_partial_delete()
        && let Some(plan) = rounds::instead_of_job(context, table)?
    {
        return Ok(plan);
    }
    // Wait for jobs that build an index or check for NULL, because they use the current keys of the
    // rows.
    if let Some(job) = table.jobs().next() {
        return Ok(jobs::wait_for(job));
    }
    let name = table.qualified_name();
    let text = match statement.set {
        Some(_) => format!("UPDATE {name}"),
        None => format!("DELETE FROM {name}"),
    };
    let selection = statement.selection.map(|expr| job_text(context, expr));
    let selection = selection.transpose()?;
    let rewrite = work(context, statement.set, selection);
    let bytes = json(&rewrite).len();
    if bytes > JOB_STATEMENT_MAX_BYTES {
        return without_job("it is too long", error);
    }
    let mut draft = Draft::default();
    let storage_id = draft.next_id(context.snapshot(), keys::COUNTER_TABLE)?;
    let job = jobs::start(context, &mut draft, table, text, JobWork::Rewrite(rewrite))?;
    let marked = Table {
        rewrite: Some(TableRewrite { job, storage_id }),
        ..Table::clone(table)
    };
    draft.put(found.key.clone(), json(&marked));
    Ok(draft.into_plan(Answer::done(""))?)
}

/// Returns the text of an expression for a job, which looks up names in the namespace of the table.
fn job_text(context: &Context<'_>, expr: &Expr) -> Result<String> {
    // The job stores only the values of parameters.
    let expr = with_declared(expr, context.params)?;
    Ok(expression_text(&with_namespaces(context, &expr, None)?)?)
}

/// Returns the work of a job for a statement of this session.
pub(in crate::plan) fn work(
    context: &Context<'_>,
    set: Option<Vec<(String, Option<String>)>>,
    selection: Option<String>,
) -> Rewrite {
    let params = (0..).zip(context.params.iter().map(|param| &param.value));
    let deadline_us = i64::try_from(DEADLINE_MAX_MS * 1_000).unwrap_or(i64::MAX);
    Rewrite {
        set,
        selection,
        params: row::encode(0, params),
        role: context.session.role,
        rows_changed: 0,
        deadline: context.session.now.saturating_add(deadline_us),
        retyped: Vec::new(),
        added_key: None,
        time_zone: time_zone::name_for_job(),
    }
}

/// Returns the session in which the statement was executed.
pub(super) fn session<'a>(
    job: &'a Job,
    role: Role,
    table: &'a Table,
    (sequences, types): (&'a Arc<SequenceSession>, &'a UserTypes),
) -> Session<'a> {
    Session {
        namespace: Some(&table.namespace),
        sequences: Some(sequences),
        types: Some(types),
        ..Session::new(&job.started_by, role, job.started_at)
    }
}

/// Returns the parameters in the record of a job.
pub(super) fn params(encoded: &[u8]) -> types::Result<Vec<Param>> {
    let fields: Vec<(ColumnId, Value)> = row::decode(encoded).map_err(|damaged| {
        let message = format!("cannot decode the parameters of a background job: {damaged}");
        Error::new(ErrorCode::InternalError, message)
    })?;
    Ok(fields.into_iter().map(|(_, value)| value.into()).collect())
}

/// Copies the next rows to their new keys.
pub(super) fn step(
    context: &Context<'_>,
    table: &Table,
    rewrite: &Rewrite,
    next: &[u8],
) -> Result<StepResult> {
    let gone = || Error::new(ErrorCode::InternalError, "the table is not being rewritten");
    let storage_id = table.rewrite.ok_or_else(gone)?.storage_id;
    let target = target(table, rewrite, storage_id);
    let removes_all = rewrite.set.is_none() && rewrite.selection.is_none();
    let mut size = match removes_all {
        // The job only counts the rows, because it deletes all of them. A step can therefore
        // process more rows.
        true => ChunkSize {
            rows: JOB_CHECK_ROWS,
            bytes: JOB_STEP_BYTES,
        },
        false => ChunkSize {
            rows: JOB_REWRITE_ROWS,
            bytes: JOB_REWRITE_BYTES,
        },
    };
    loop {
        let chunk = rows_from(SystemReason::Job, &*context.read, table, next, size)?;
        let rows = chunk.rows.len();
        let mut is_full = false;
        match copy(context, table, &target, rewrite, chunk.rows, &mut is_full) {
            // Rows with many index entries need more space, so try again with fewer rows.
            Err(_) if is_full && rows > 1 => size.rows = rows / 2,
            Err(error) => return Err(error),
            Ok(mut copied) => {
                if chunk.next.is_none() {
                    let draft = &mut copied.draft;
                    column_sequences::follow_types(context, draft, table, &rewrite.retyped)?;
                    foreign_keys::follow_types(context, draft, table, &rewrite.retyped)?;
                }
                return Ok(StepResult {
                    rows: rows as u64,
                    changed: copied.changed,
                    draft: copied.draft,
                    next: chunk.next,
                    ..StepResult::default()
                });
            }
        }
    }
}

/// Returns the table as it will be after the job.
pub(in crate::plan) fn target(
    table: &Table,
    rewrite: &Rewrite,
    storage_id: TableId,
) -> Found<Table> {
    Found::provisional(Table {
        storage_id: Some(storage_id),
        routes: Vec::new(),
        ..definition_after(table, rewrite)
    })
}

/// Returns the definition of a table after the job.
pub(in crate::plan) fn definition_after(table: &Table, rewrite: &Rewrite) -> Table {
    let mut after = with_new_types(table, &rewrite.retyped);
    // The copies of the rows get all their entries.
    for index in &mut after.indexes {
        index.staleness = None;
    }
    if let Some(key) = &rewrite.added_key {
        let columns = after.columns.iter_mut();
        for column in columns.filter(|column| key.columns.contains(&column.id)) {
            column.nullable = false;
        }
        after.primary_key.clone_from(&key.columns);
        after.key_name.clone_from(&key.name);
        after.key_comments = KeyComments::default();
        after.schema_version += 1;
    }
    after
}

/// Returns the definition of a table after the types of some columns have changed. See
/// [`Rewrite::retyped`].
fn with_new_types(table: &Table, columns: &[(ColumnId, Column)]) -> Table {
    let mut after = table.clone();
    for key in &mut after.foreign_keys {
        renumber(&mut key.columns, columns);
        renumber(&mut key.delete_columns, columns);
        if key.parent == table.id {
            renumber(&mut key.parent_columns, columns);
        }
    }
    for index in &mut after.indexes {
        index.is_filled &= columns
            .iter()
            .all(|(id, new)| index.accepts_retyped(*id, new));
        renumber(&mut index.columns, columns);
    }
    renumber(&mut after.primary_key, columns);
    for (before, column) in columns {
        let place = after.columns.iter_mut().find(|place| place.id == *before);
        if let Some(place) = place {
            *place = column.clone();
        }
        after.next_column_id = after.next_column_id.max(column.id + 1);
    }
    if !columns.is_empty() {
        after.schema_version += 1;
        // The expressions can have other types now. The flags can be set, because all index entries
        // are written again in the current form.
        for index in &mut after.indexes {
            index.has_numeric |= !index.expressions.is_empty();
            index.has_interval |= !index.expressions.is_empty();
            index.has_exact_extract = index.uses_extract();
            index.has_written_json = index.uses_json_parts();
        }
    }
    after
}

/// Replaces the ids of columns whose types change with their new ids.
pub(in crate::plan) fn renumber(ids: &mut [ColumnId], retyped: &[(ColumnId, Column)]) {
    for id in ids {
        if let Some((_, column)) = retyped.iter().find(|(before, _)| before == id) {
            *id = column.id;
        }
    }
}

/// Rows that were copied to their new keys.
pub(in crate::plan) struct Copied {
    pub draft: Draft,
    /// Number of rows that the statement affects.
    pub changed: u64,
}

/// Executes the statement on some rows, and copies the resulting rows to `target`. Sets `is_full`
/// if there are too many for one plan. Only a statement that needs no job can send messages,
/// because a job may fail after its first steps.
pub(in crate::plan) fn copy(
    context: &Context<'_>,
    table: &Table,
    target: &Found<Table>,
    rewrite: &Rewrite,
    rows: Vec<StoredRow>,
    is_full: &mut bool,
) -> Result<Copied> {
    // Group the rows by owner, because a `RowWriter` writes only rows of one owner.
    let mut owned: Vec<(Option<String>, Vec<StoredRow>)> = Vec::new();
    for row in rows {
        let owner = row.owner(table)?;
        match owned.last_mut() {
            Some((last, rows)) if *last == owner => rows.push(row),
            _ => owned.push((owner, vec![row])),
        }
    }
    let mut copied = Copied {
        draft: Draft::default(),
        changed: 0,
    };
    let sends = table.rewrite.is_none() && !conversions::routes_of_copies(table).is_empty();
    let fixed = foreign_keys::retyped_texts(context, table, &rewrite.retyped)?;
    for (owner, rows) in owned {
        let as_owner = context.for_owner(owner.as_deref());
        let mut writer = match rewrite.changes_definition() {
            true => RowWriter::unchecked(&as_owner, target, SystemReason::Job)?,
            // UPDATE and DELETE act for their user, whose privileges were checked at the start.
            false => RowWriter::new(&as_owner, target, &[], Usage::Merge)?,
        };
        writer.copies_rows = true;
        let originals = sends.then(|| rows.clone());
        // A transaction copies all rows, and may have dropped a source whose messages wait.
        let keys = rows.iter().filter(|_| context.in_transaction);
        let keys: Vec<Vec<u8>> = keys.map(|row| row.key.clone()).collect();
        let (changes, changed) = rewritten(&as_owner, &writer, table, (rewrite, &fixed), rows)?;
        let written = writer.write(&changes);
        *is_full |= writer.is_full;
        written?;
        writer.follow_copies(table, &keys)?;
        if let Some(rows) = originals {
            conversions::add_messages(&mut writer, (table, target), &rows, &changes)?;
        }
        copied.changed += changed;
        copied.draft.append(writer.draft);
    }
    Ok(copied)
}

/// Returns the rows that remain after the statement, and the number of rows that it affects.
/// `fixed` is the result of [`foreign_keys::retyped_texts`].
fn rewritten(
    context: &Context<'_>,
    writer: &RowWriter<'_>,
    table: &Table,
    (rewrite, fixed): (&Rewrite, &[(usize, String)]),
    mut rows: Vec<StoredRow>,
) -> Result<(Vec<RowChange>, u64)> {
    let engine = &context.planner.engine;
    let compile = |expr: &_| engine.compile(table, expr, &context.session, context.params);
    let written_at = |stored: &StoredRow| row::written_at(&stored.row).unwrap_or_default();
    // The statement does not run on rows that its user cannot see. They are only copied.
    let seen: Result<Vec<bool>> = rows.iter().map(|row| writer.reader.sees(row)).collect();
    let mut seen = seen?.into_iter();
    let hidden = rows.extract_if(.., |_| seen.next() == Some(false));
    let copy = |row: StoredRow| RowChange::Copy {
        written_at: written_at(&row),
        values: row.values,
    };
    let mut kept: Vec<RowChange> = hidden.map(copy).collect();
    let times: Vec<Option<WallTimeUs>> = rows.iter().map(written_at).collect();
    let rows: Vec<Vec<Value>> = rows.into_iter().map(|row| row.values).collect();
    let is_affected = match &rewrite.selection {
        Some(text) => compile(&expression(text)?)?.eval(&rows)?,
        None => vec![Value::Boolean(true); rows.len()],
    };
    let (mut affected, mut affected_times) = (Vec::new(), Vec::new());
    for ((values, is_affected), written_at) in rows.into_iter().zip(is_affected).zip(times) {
        match is_affected {
            Value::Boolean(true) => {
                affected.push(values);
                affected_times.push(written_at);
            }
            _ => kept.push(RowChange::Copy { values, written_at }),
        }
    }
    let changed = affected.len() as u64;
    if let Some(set) = &rewrite.set {
        let assignment = |(column, text): &(String, Option<String>)| -> types::Result<Assignment> {
            let value = match text {
                Some(text) => InsertValue::Expr(expression(text)?),
                None => InsertValue::Default,
            };
            let column = column.clone();
            Ok(Assignment { column, value })
        };
        let set: types::Result<Vec<Assignment>> = set.iter().map(assignment).collect();
        let assignments = Assignments::unchecked(table, &set?, compile)?;
        let updated = assignments.apply(writer, &affected)?;
        for (at, key) in fixed {
            if affected
                .iter()
                .zip(&updated)
                .any(|(old, new)| old[*at] != new[*at])
            {
                let message = format!(
                    "cannot alter type of column \"{}\", because a value would change and foreign \
                     key \"{key}\" uses it; drop the foreign key first",
                    table.columns[*at].name
                );
                return Err(failed(message).into());
            }
        }
        let only_copies = rewrite.changes_definition();
        let updated = updated.into_iter().zip(affected_times);
        kept.extend(updated.map(|(values, written_at)| match only_copies {
            true => RowChange::Copy { values, written_at },
            false => RowChange::Insert { values },
        }));
    }
    Ok((kept, changed))
}
