//! Plans ALTER TABLE. Most changes do not rewrite rows, because each row stores the version of the
//! definition with which it was written, and the ids of columns are never reused.

mod audit;
mod cascade;
mod constraints;
mod generated;
mod identity;
mod literals;
mod names;
mod new_values;
mod primary_key;
mod row_security;
mod types_of_columns;

use std::ops::ControlFlow;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_functions::time_zone;
use sql_query::StoredRow;
use sql_syntax::names::fold;
use sql_syntax::parse;
use sql_syntax::statement::{
    AlterTable, ColumnDefinition, ForeignKeyConstraint, IdentityChange, RelationKind, TableChange,
    TableConstraint,
};
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{Expr, Ident};
use storage::keys::{catalog as keys, rows as row_keys};
use types::command::Expectation;
use types::ids::JobId;
use types::job::JobWork;
use types::limits::COLUMNS_MAX;
use types::row;
use types::schema::{Column, DefaultExpr, Index, Route, Staleness, Table};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

pub(in crate::plan) use self::names::rename_index;
use super::columns::{
    check_column, check_defaults, compile_default, default_value, new_column, set_default,
};
use super::constraints::contains_null_error;
use super::dependents::drop_readers_of_column;
use super::expressions::compile_route_text;
use super::{
    column_sequences, file_indexes, foreign_keys, indexes, policies, relayed, sequences, temporary,
    triggers,
};
use crate::plan::context::{Context, failed, invalid, no_column};
use crate::plan::draft::{AuditEntry, Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::prepared::first_violation;
use crate::plan::rows::references::Enforcer;
use crate::plan::user_types::type_users;

pub(in crate::plan) fn plan(context: &Context<'_>, alter: &AlterTable) -> Result<Plan> {
    let mut plan = plan_alter(context, alter)?;
    for change in &alter.changes {
        if let TableChange::NoEffect { what, .. } = change {
            plan.answer = plan.answer.with_notice(format!("{what} has no effect"));
        }
    }
    Ok(plan)
}

fn plan_alter(context: &Context<'_>, alter: &AlterTable) -> Result<Plan> {
    if let Some(plan) = sequences::alter_as_relation(context, alter)? {
        return Ok(plan);
    }
    if let Some(rename) = names::of_index(context, alter)? {
        return rename_index(context, &rename);
    }
    temporary::require(context, &alter.table, keys::table_name, "ALTER TABLE")?;
    let found = match altered(context, alter) {
        Err(Failure::Refused(error))
            if alter.if_exists && error.code == ErrorCode::TableNotFound =>
        {
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    if let Some(plan) = jobs::wait_for_rewrite(&found.record) {
        return Ok(plan);
    }
    let name = (found.record.namespace.as_str(), found.record.name.as_str());
    let references = new_references(&alter.changes);
    if let Some(plan) = foreign_keys::wait_for_parents(context, name, references)? {
        return Ok(plan);
    }
    plan_changes(context, alter, &found.record).map_err(|error| whole::with_advice(context, error))
}

/// Plans the changes in parts. A part ends after a change that copies all rows, because only a plan
/// on the state after it can read the new rows. Most statements have one part.
fn plan_changes(context: &Context<'_>, alter: &AlterTable, table: &Table) -> Result<Plan> {
    let implied = cascade::dropped_key(table, &alter.changes);
    let mut changes: Vec<&TableChange> = implied.iter().chain(&alter.changes).collect();
    for change in &changes {
        relayed::check_change(table, change)?;
    }
    // USING reads the old row, so a column that it names is dropped after the changes of types.
    let read = cascade::read_by_using(&alter.changes);
    changes.sort_by_key(|change| match change {
        TableChange::Drop { column, .. } if read.contains(column) => (TYPES_PASS, 1),
        change => (pass(change), 0),
    });
    let is_type = |change: &TableChange| matches!(change, TableChange::Type(_));
    let steps: Vec<_> = changes.chunk_by(|a, b| is_type(a) && is_type(b)).collect();
    let references = cascade::drop_references(context, table, &alter.changes)?;
    let drops_key_column = cascade::drops_key_column(table, &alter.changes);
    let mut progress = Progress {
        large: match (steps.len(), &references) {
            (1, None) => Large::of(context),
            _ => Large::AtOnce,
        },
        steps: &steps,
        is_done: false,
        adds_key: alter.changes.iter().any(adds_key) && !drops_key_column,
        replaces_key: false,
    };
    let first = match references {
        Some(plan) => plan,
        None => match plan_part(context, alter, &mut progress)? {
            plan if plan.job.is_some() || progress.steps.is_empty() => return Ok(plan),
            plan => plan,
        },
    };
    let answer = Answer::done(format!("Table {} altered", table.qualified_name()));
    let mut parts = Enforcer::new(context);
    parts.add(first, None)?;
    while !progress.steps.is_empty() {
        let after = Context {
            planner: context.planner,
            read: parts.state(),
            session: context.session,
            params: context.params,
            in_transaction: context.in_transaction,
        };
        let plan = plan_part(&after, alter, &mut progress)?;
        // Drop the context first, because it shares the state to which `parts` adds the plan.
        drop(after);
        if plan.job.is_some() {
            return Ok(plan);
        }
        parts.add(plan, None)?;
    }
    parts.finish(answer)
}

/// The state of a statement between its parts.
struct Progress<'a> {
    /// The changes that are left. Each step is one change, or several ALTER COLUMN … TYPE.
    steps: &'a [&'a [&'a TableChange]],
    /// How to process a large table. Only a single change can use a job, because a failed job
    /// could not undo the other changes.
    large: Large,
    /// True if a step has changed something.
    is_done: bool,
    /// See [`Edit::adds_key`].
    adds_key: bool,
    /// See [`Edit::replaces_key`].
    replaces_key: bool,
}

/// Plans the next steps, up to the first one that copies all rows.
fn plan_part(context: &Context<'_>, alter: &AlterTable, progress: &mut Progress) -> Result<Plan> {
    let found = altered(context, alter)?;
    let qualified = found.record.qualified_name();
    let mut edit = Edit {
        context,
        changes: &alter.changes,
        table: Table::clone(&found.record),
        draft: Draft::default(),
        large: progress.large,
        waits_for: None,
        needs_index: None,
        rows: None,
        has_new_rows: false,
        adds_key: progress.adds_key,
        replaces_key: progress.replaces_key,
    };
    // A transaction cannot wait for a job, so the leader has to begin its own rebuilds again.
    for index in &mut edit.table.indexes {
        let is_automatic = index.staleness == Some(Staleness::Pending);
        index
            .rebuilt_by
            .take_if(|_| is_automatic && context.in_transaction);
    }
    while let Some((step, rest)) = progress.steps.split_first()
        && edit.waits_for.is_none()
        && !edit.has_new_rows
    {
        progress.steps = rest;
        progress.is_done |= edit.apply(step)?;
        if let Some(index) = &edit.needs_index {
            return indexes::build_first(context, found, index);
        }
    }
    progress.replaces_key = edit.replaces_key;
    let answer = Answer::done(format!("Table {qualified} altered"));
    if edit.waits_for.is_some() || !progress.is_done {
        return Ok(Plan {
            job: edit.waits_for,
            ..Plan::nothing(answer)
        });
    }
    edit.write_rows()?;
    let Edit {
        table, mut draft, ..
    } = edit;
    relayed::check_definition(&table)?;
    draft.require_support(&table);
    check_defaults(context, &table)?;
    type_users::register(context, &mut draft, &table)?;
    draft.put(found.key, json(&table));
    if progress.steps.is_empty() {
        let details: Vec<String> = alter.changes.iter().map(audit::details).collect();
        let entry = AuditEntry {
            action: match alter.kind {
                RelationKind::View => "ALTER VIEW",
                _ => "ALTER TABLE",
            },
            target: &qualified,
            details: &details.join(", "),
            subject: None,
        };
        draft.audit_relation(&context.session, table.namespace_id, entry);
    }
    // A plan starts only one job, and each FILE column of a large table needs its own.
    let continues = matches!(alter.changes[..], [TableChange::RowSecurity(true)])
        && !file_indexes::missing(&table)?.is_empty();
    Ok(Plan {
        continues,
        ..draft.into_plan(answer)?
    })
}

/// Returns the table or view that the statement changes. Only the names of views can change.
fn altered(context: &Context<'_>, alter: &AlterTable) -> Result<Found<Table>> {
    let found = context.relation(&alter.table)?;
    let is_for_views = |change: &TableChange| {
        matches!(
            change,
            TableChange::Rename { .. }
                | TableChange::RenameTable(_)
                | TableChange::SetNamespace(_)
                | TableChange::RowSecurity(false)
                | TableChange::Triggers { name: None, .. }
                | TableChange::NoEffect { part: None, .. }
        )
    };
    let is_default = |change: &TableChange| matches!(change, TableChange::Default { .. });
    let expected = match found.record.view {
        Some(_) if alter.changes.iter().all(is_default) => {
            let message = "not supported: defaults of views; set them in the table";
            return Err(SqlState::Unsupported.failed(message).into());
        }
        None if alter.kind == RelationKind::View => "view",
        Some(_) if !alter.changes.iter().all(is_for_views) => "table",
        _ => return Ok(found),
    };
    Err(SqlState::WrongObjectType
        .failed(format!("\"{}\" is not a {expected}", alter.table))
        .into())
}

/// The result of [`pass`] for ALTER COLUMN … TYPE.
const TYPES_PASS: u8 = 1;

/// Returns the position of a change in the order in which PostgreSQL makes the changes of one
/// statement. For example, a statement can drop a column and add another one with the same name,
/// because columns are dropped first.
fn pass(change: &TableChange) -> u8 {
    match change {
        TableChange::Drop { .. }
        | TableChange::DropConstraint { .. }
        | TableChange::DropExpression { .. }
        | TableChange::Default { default: None, .. }
        | TableChange::Identity {
            change: IdentityChange::Drop { .. },
            ..
        }
        | TableChange::Nullable { nullable: true, .. } => 0,
        TableChange::Type(_) => TYPES_PASS,
        TableChange::Add { .. } => 2,
        TableChange::Nullable { .. } => 3,
        TableChange::AddConstraint(_)
        | TableChange::Identity {
            change: IdentityChange::Add(_),
            ..
        } => 4,
        TableChange::Validate(_)
        | TableChange::AlterConstraint { .. }
        | TableChange::Default { .. }
        | TableChange::Identity { .. }
        | TableChange::Rename { .. }
        | TableChange::RenameTable(_)
        | TableChange::SetNamespace(_)
        | TableChange::RenameConstraint { .. }
        | TableChange::RenameIndex { .. }
        | TableChange::RowSecurity(_)
        | TableChange::Triggers { .. }
        | TableChange::NoEffect { .. } => 5,
    }
}

/// Returns the foreign keys that the statement adds.
fn new_references(changes: &[TableChange]) -> impl Iterator<Item = &ForeignKeyConstraint> {
    let constraints = changes.iter().flat_map(|change| match change {
        TableChange::Add { constraints, .. } => constraints.as_slice(),
        TableChange::AddConstraint(constraint) => std::slice::from_ref(constraint),
        _ => &[],
    });
    constraints.filter_map(|constraint| match constraint {
        TableConstraint::ForeignKey(key) => Some(key),
        _ => None,
    })
}

fn adds_key(change: &TableChange) -> bool {
    matches!(change, TableChange::AddConstraint(constraint) if is_key(constraint))
}

fn is_key(constraint: &TableConstraint) -> bool {
    matches!(
        constraint,
        TableConstraint::PrimaryKey(_)
            | TableConstraint::UniqueIndex {
                is_primary: true,
                ..
            }
    )
}

/// The new definition of the table. Each method returns false if there is nothing to change.
struct Edit<'a> {
    context: &'a Context<'a>,
    /// All changes of the statement.
    changes: &'a [TableChange],
    table: Table,
    draft: Draft,
    large: Large,
    /// The background job that the statement must wait for. It either makes the same change
    /// already, or must end before the change is possible.
    waits_for: Option<JobId>,
    /// An index that a foreign key needs, and that a job must build first because the table is
    /// large.
    needs_index: Option<Index>,
    /// All rows, if the statement has computed new values for them. The statement writes the rows
    /// at its end.
    rows: Option<Vec<StoredRow>>,
    /// True if a change has copied all rows, or changed the foreign keys of other tables. Later
    /// changes must be in another part of the statement to read the results.
    has_new_rows: bool,
    /// True if the statement adds a primary key and drops no column of the old one. The new key
    /// then replaces the old one with a single copy of the rows.
    adds_key: bool,
    /// True if the statement has dropped the primary key, and the new one has to replace it.
    replaces_key: bool,
}

impl Edit<'_> {
    /// Makes one change, or several ALTER COLUMN … TYPE together. Returns false if there is nothing
    /// to change.
    fn apply(&mut self, changes: &[&TableChange]) -> Result<bool> {
        let Some(change) = changes.first() else {
            return Ok(false);
        };
        match change {
            TableChange::Add {
                column,
                if_not_exists,
                constraints,
            } => self.add(column, *if_not_exists, constraints),
            TableChange::AddConstraint(constraint) => {
                self.add_constraint(constraint).map(|_name| true)
            }
            TableChange::Validate(name) => self.validate(name),
            TableChange::AlterConstraint { name, deferrable } => {
                self.alter_constraint(name, *deferrable)
            }
            TableChange::DropConstraint {
                name, if_exists, ..
            } => self.drop_constraint(name, *if_exists),
            TableChange::Drop {
                column,
                if_exists,
                cascade,
            } => self.drop(column, *if_exists, *cascade),
            TableChange::DropExpression { column, if_exists } => {
                self.drop_expression(column, *if_exists)
            }
            TableChange::Rename { column, to } => self.rename(column, to),
            TableChange::RenameTable(to) => self.rename_table(to),
            TableChange::SetNamespace(to) => self.set_namespace(to),
            TableChange::RenameConstraint { name, to } => self.rename_constraint(name, to),
            TableChange::RenameIndex { name, to } => self.rename_index(name, to),
            TableChange::RowSecurity(is_on) => self.set_row_security(*is_on),
            TableChange::Triggers {
                name,
                with_keys,
                is_enabled,
            } => triggers::set_enabled(&mut self.table, name.as_deref(), *with_keys, *is_enabled),
            TableChange::NoEffect { part, .. } => {
                part.as_ref().map_or(Ok(()), |part| self.check_part(part))?;
                Ok(false)
            }
            TableChange::Default { column, default } => self.set_default(column, default.as_ref()),
            TableChange::Identity { column, change } => self.change_identity(column, change),
            TableChange::Nullable { column, nullable } => self.set_nullable(column, *nullable),
            TableChange::Type(_) => {
                let types = changes.iter().filter_map(|change| match change {
                    TableChange::Type(change) => Some(change),
                    _ => None,
                });
                self.set_types(&types.collect::<Vec<_>>())
            }
        }
    }

    fn add(
        &mut self,
        definition: &ColumnDefinition,
        if_not_exists: bool,
        constraints: &[TableConstraint],
    ) -> Result<bool> {
        if self.table.column_named(&definition.name).is_some() {
            if if_not_exists {
                return Ok(false);
            }
            return Err(self.exists(&definition.name).into());
        }
        if self.table.columns.len() >= COLUMNS_MAX {
            let message = format!("a table can have at most {COLUMNS_MAX} columns");
            return Err(invalid(message).into());
        }
        let (id, namespace) = (self.table.next_column_id, &self.table.namespace);
        let mut column = new_column(self.context, definition, id, namespace)?;
        column.nullable &= !constraints.iter().any(is_key);
        if let Some(default) = &mut column.default {
            let namespace = self.table.namespace_id;
            column_sequences::resolve(self.context, &mut self.draft, default, namespace)?;
        }
        let declared = definition.sequence.as_ref();
        let sequence = declared.map(|declared| self.new_sequence(&mut column, declared));
        let sequence = sequence.transpose()?;
        let common = self.value_of_old_rows(&column)?;
        let has_own_values = common.is_none();
        let value = common.clone().unwrap_or(Value::Null);
        let values = [std::slice::from_ref(&value)];
        if !has_own_values && let Some(problem) = self.problem_with(&column, &values)? {
            self.expect_no_rows(problem)?;
        }
        if !value.is_null() {
            column.missing = Some(row::encode_field(column.id, &value));
        }
        for row in self.rows.iter_mut().flatten() {
            work::step(1)?;
            row.values.push(value.clone());
        }
        self.table.columns.push(column);
        self.table.next_column_id += 1;
        self.next_version();
        if has_own_values {
            self.fill(sequence)?;
        } else if let Some(new) = file_indexes::missing(&self.table)?.pop()
            && new.id == id
        {
            // The default of a FILE column is NULL, so no existing row has an entry.
            let (draft, rows) = (&mut self.draft, (Some(Vec::new()), self.large));
            file_indexes::add(self.context, draft, &mut self.table, &new, rows)?;
        }
        match self.waits_for {
            Some(_) => Ok(true),
            None => self.add_constraints(constraints, common.as_ref()),
        }
    }

    /// Returns the value that a new column has in all existing rows. It is the default of the
    /// column, which is evaluated once. Returns `None` if each row gets a value of its own.
    fn value_of_old_rows(&self, column: &Column) -> Result<Option<Value>> {
        let gives_ids = matches!(
            column.effective_default(),
            Some(
                DefaultExpr::Ulid
                    | DefaultExpr::UuidV7
                    | DefaultExpr::UuidV4
                    | DefaultExpr::SnowflakeId
                    | DefaultExpr::NextVal(_)
                    | DefaultExpr::Identity { .. }
            )
        );
        let compiled = compile_default(self.context, column)?;
        // The compiled expression lacks calls of nextval in a branch of CASE that is not taken now.
        let is_volatile = compiled.is_some_and(|compiled| compiled.is_volatile())
            || !parse::default_sequences(column.default.as_ref())?.is_empty();
        match gives_ids || is_volatile || column.generated.is_some() {
            true => Ok(None),
            false => Ok(Some(default_value(self.context, column)?)),
        }
    }

    /// Returns an error if existing rows cannot have these values in a new column. `values`
    /// contains a slice with one value for each row.
    fn problem_with(&self, column: &Column, values: &[&[Value]]) -> Result<Option<Error>> {
        if let Some(domain) = &column.domain {
            let (engine, session) = (&self.context.planner.engine, &self.context.session);
            let constraints = time_zone::in_utc(|| engine.compile_domain(domain, session))?;
            for (condition, violation) in constraints {
                if first_violation(&condition, values)?.is_some() {
                    return Ok(Some(violation));
                }
            }
        }
        let message = format!(
            "column \"{}\" of relation \"{}\" contains null values: a NOT NULL column needs a \
             DEFAULT when the table has rows",
            column.name, self.table.name
        );
        let has_null = values.iter().copied().flatten().any(Value::is_null);
        let is_refused = has_null && !column.nullable;
        let error = Error::new(ErrorCode::NotNullViolation, message);
        Ok(is_refused.then(|| error.of_table(&self.table.name).of_column(&column.name)))
    }

    /// Returns `problem` if the table has rows.
    fn expect_no_rows(&mut self, problem: Error) -> Result<()> {
        self.table.require_durable(whole::READS_ROWS)?;
        let prefix = row_keys::table_prefix(self.table.storage_id());
        let range = storage::KeyRange::prefix(&prefix);
        let first = self
            .context
            .read
            .scan(&range, storage::Direction::Forward)
            .next()
            .transpose()?;
        if first.is_some() {
            return Err(problem.into());
        }
        self.draft.expect([Expectation::prefix_empty(prefix)]);
        Ok(())
    }

    fn drop(&mut self, name: &str, if_exists: bool, cascade: bool) -> Result<bool> {
        let Some(column) = self.table.column_named(name) else {
            if if_exists {
                return Ok(false);
            }
            return Err(self.missing(name).into());
        };
        let id = column.id;
        if self.table.primary_key.contains(&id) {
            let message = format!(
                "column \"{name}\" is in the primary key; first run ALTER TABLE … DROP CONSTRAINT \
                 {}",
                self.table.key_name()
            );
            return Err(failed(message).into());
        }
        if let Some(job) = column.checked_by {
            jobs::cancel(&mut self.draft, job);
        }
        let (context, draft) = (self.context, &mut self.draft);
        drop_readers_of_column(context, draft, &self.table, column, cascade)?;
        policies::drop_users_of_column(context, &mut self.table, id, cascade)?;
        triggers::drop_users_of_column(&mut self.table, id, cascade)?;
        self.drop_generated_from(id, cascade)?;
        self.drop_constraints_of(id)?;
        for index in std::mem::take(&mut self.table.indexes) {
            if !indexes::columns_of(&self.table, &index)?.contains(&id) {
                self.table.indexes.push(index);
                continue;
            }
            foreign_keys::check_unused(self.context, &self.table, &index)?;
            indexes::remove(&mut self.draft, &self.table, &index);
        }
        let sequences = column_sequences::owned(self.context, &self.table, Some(id))?;
        self.table.columns.retain(|column| column.id != id);
        let what = format!("column {name} of table {}", self.table.name);
        self.drop_sequences(sequences, &what, cascade)?;
        self.next_version();
        self.check_routes(|part| {
            format!(
                "cannot drop column \"{name}\": a topic's source uses it in {part}; \
                 run ALTER TOPIC … DROP SOURCE first"
            )
        })?;
        Ok(true)
    }

    fn rename(&mut self, name: &str, to: &str) -> Result<bool> {
        if self.table.column_named(name).is_none() {
            return Err(self.missing(name).into());
        }
        if self.table.column_named(to).is_some() {
            return Err(self.exists(to).into());
        }
        for column in &mut self.table.columns {
            if column.name == name {
                to.clone_into(&mut column.name);
                check_column(self.context, column)?;
            }
        }
        for text in self.table.routes.iter_mut().flat_map(Route::texts_mut) {
            *text = renamed(text, name, to)?;
        }
        for check in &mut self.table.checks {
            check.condition = renamed(&check.condition, name, to)?;
        }
        let columns = self.table.columns.iter_mut();
        let generated = columns.filter_map(|column| column.generated.as_mut());
        let indexed = self.table.indexes.iter_mut().flat_map(Index::texts_mut);
        let triggers = self.table.triggers.iter_mut();
        let conditions = triggers.filter_map(|trigger| trigger.condition.as_mut());
        for expr in generated.chain(indexed).chain(conditions) {
            *expr = renamed(expr, name, to)?;
        }
        self.next_version();
        self.check_routes(|part| {
            format!(
                "cannot rename column \"{name}\": a topic's source uses it in {part}; \
                 run ALTER TOPIC … DROP SOURCE first"
            )
        })?;
        Ok(true)
    }

    fn set_default(&mut self, name: &str, default: Option<&DefaultExpr>) -> Result<bool> {
        let missing = self.missing(name);
        let column = self.table.columns.iter_mut().find(|c| c.name == name);
        let column = column.ok_or(missing)?;
        let kind = match &column.default {
            _ if column.generated.is_some() => Some("a generated"),
            Some(DefaultExpr::Identity { .. }) => Some("an identity"),
            _ => None,
        };
        if let Some(kind) = kind {
            let table = &self.table.name;
            let message = format!("column \"{name}\" of relation \"{table}\" is {kind} column");
            return Err(failed(message).into());
        }
        set_default(self.context, column, default.cloned())?;
        if let Some(default) = &mut column.default {
            let namespace = self.table.namespace_id;
            column_sequences::resolve(self.context, &mut self.draft, default, namespace)?;
        }
        check_column(self.context, column)?;
        Ok(true)
    }

    fn set_nullable(&mut self, name: &str, nullable: bool) -> Result<bool> {
        let at = self.table.columns.iter().position(|c| c.name == name);
        let at = at.ok_or_else(|| self.missing(name))?;
        let column = &self.table.columns[at];
        if nullable && matches!(column.default, Some(DefaultExpr::Identity { .. })) {
            let table = &self.table.name;
            let message =
                format!("column \"{name}\" of relation \"{table}\" is an identity column");
            return Err(failed(message).into());
        }
        if nullable && self.table.primary_key.contains(&column.id) {
            let message = format!("column \"{name}\" is in a primary key");
            return Err(failed(message).into());
        }
        if nullable == column.takes_null() {
            // The column may already be NOT NULL for writes, while a job still searches existing
            // rows for NULL. Wait for that job.
            self.waits_for = column.checked_by;
            return Ok(false);
        }
        if nullable {
            let column = &mut self.table.columns[at];
            column.nullable = true;
            if let Some(job) = column.checked_by.take() {
                jobs::cancel(&mut self.draft, job);
            }
            return Ok(true);
        }
        match self.all_rows()? {
            Some(rows) if rows.iter().any(|row| row.values[at].is_null()) => {
                return Err(contains_null_error(&self.table, name).into());
            }
            Some(_) => self.table.columns[at].nullable = false,
            None => {
                let table = &self.table;
                let statement = format!(
                    "ALTER TABLE {} ALTER COLUMN {name} SET NOT NULL",
                    table.qualified_name()
                );
                let work = JobWork::CheckNotNull;
                let job = jobs::start(self.context, &mut self.draft, table, statement, work)?;
                self.table.columns[at].checked_by = Some(job);
            }
        }
        Ok(true)
    }

    /// Stores the definition as a new version. Rows and messages refer to the version with which
    /// they were written.
    fn next_version(&mut self) {
        self.table.schema_version += 1;
        let key = keys::table_version(self.table.id, self.table.schema_version);
        self.draft.put_new(key, json(&self.table));
    }

    /// Checks that the expressions of every topic source are still valid. `wrong` gets the clause
    /// with an invalid one.
    fn check_routes(&self, wrong: impl Fn(&str) -> String) -> Result<()> {
        for (clause, text) in self.table.routes.iter().flat_map(Route::texts) {
            let compile = || compile_route_text(self.context, &self.table, clause, text);
            if time_zone::in_utc(compile).is_err() {
                return Err(SqlState::DependentObjects
                    .failed(wrong(&format!("{clause} ({text})")))
                    .into());
            }
        }
        Ok(())
    }

    fn missing(&self, name: &str) -> Error {
        no_column(&self.table, name)
    }

    fn exists(&self, name: &str) -> Error {
        let table = &self.table.name;
        SqlState::DuplicateColumn.failed(format!(
            "column \"{name}\" of relation \"{table}\" already exists"
        ))
    }
}

/// Returns an expression of the table's definition with a column renamed.
fn renamed(filter: &str, name: &str, to: &str) -> types::Result<String> {
    let mut expr = parse::expression(filter)?;
    let rename = |ident: &mut Ident| {
        if fold(ident) == name {
            *ident = Ident::with_quote('"', to);
        }
    };
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
        match expr {
            Expr::Identifier(ident) => rename(ident),
            Expr::CompoundIdentifier(parts) => {
                if let Some(last) = parts.last_mut() {
                    rename(last);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    parse::expression_text(&expr)
}
