//! Plans CREATE, ALTER and DROP SEQUENCE, and adds to other plans the numbers that they take from
//! sequences.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::sequences::SequenceUse;
use sql_syntax::names::{QualifiedName, check_new, full_name};
use sql_syntax::parse::default_sequences;
use sql_syntax::statement::{
    AlterSequence, AlterTable, CreateSequence, DropObject, RelationKind, TableChange,
};
use storage::keys::catalog as keys;
use types::command::{AdvanceSequence, CommandKind};
use types::schema::{DefaultExpr, Table};
use types::sequence::{Sequence, SequenceOwner};
use types::temporary::is_temporary;
use types::{Error, ErrorCode, SqlState};

use super::column_sequences::{
    self, changed, find, follow_names, is_taken, new_sequence, position_key, put_new, remove,
};
use super::temporary;
use crate::plan::context::{Context, failed, no_column, no_namespace};
use crate::plan::draft::{AuditEntry, Draft, Plan, json, touch};
use crate::plan::jobs;

// ---- Numbers that a statement takes ------------------------------------------------------------

/// Adds the changes of sequences to the plan of the statement that caused them.
/// `transaction` is the statement's context if it runs in a transaction.
pub(in crate::plan) fn with_changes(
    mut plan: Plan,
    changes: Vec<SequenceUse>,
    transaction: Option<&Context<'_>>,
) -> Result<Plan> {
    // Do not add the changes if the statement must wait for a job, because it is planned again
    // afterwards.
    let must_wait = plan.waits();
    for change in changes {
        if must_wait {
            break;
        }
        let mut draft = Draft::default();
        draft.expect_unchanged(&change.found);
        let position_key = position_key(&change.found.record);
        if let Some(record) = &change.replaced {
            if let Some(context) = transaction {
                column_sequences::expect_position(context, &mut draft, record)?;
            }
            draft.put(change.found.key, json(record));
            draft.delete(position_key.clone());
        }
        if let Some(position) = change.position {
            draft.command(CommandKind::AdvanceSequence(AdvanceSequence {
                key: position_key.into(),
                position,
            }));
        }
        let added = draft.into_plan(Answer::done(""))?;
        plan.expectations.extend(added.expectations);
        plan.commands.extend(added.commands);
        plan.writes = true;
    }
    Ok(plan)
}

// ---- CREATE SEQUENCE ---------------------------------------------------------------------------

pub(in crate::plan) fn create(context: &Context<'_>, create: &CreateSequence) -> Result<Plan> {
    let is_temporary = create.temporary;
    let namespace =
        temporary::namespace_for(context, &create.name, is_temporary, "CREATE SEQUENCE")?;
    let name = &create.name.name;
    check_new("sequence name", name)?;
    if is_taken(context, &namespace.record, name)? {
        let message = format!("relation \"{name}\" already exists");
        if create.if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateTable.failed(message).into());
    }
    let mut draft = Draft::default();
    let mut sequence = new_sequence(context, &namespace.record, name.clone(), &create.options)?;
    if let Some(Some(owner)) = &create.options.owned_by {
        sequence.owner = Some(owner_of(context, &mut draft, &sequence, owner)?);
    }
    touch(&mut draft, namespace);
    put_new(&mut draft, &sequence);
    let qualified = audit(context, &mut draft, "CREATE SEQUENCE", &sequence);
    Ok(draft.into_plan(Answer::done(format!("Sequence {qualified} created")))?)
}

/// Returns the column after OWNED BY. Writes its table again, so that a concurrent statement which
/// drops or replaces the column sees the sequence.
fn owner_of(
    context: &Context<'_>,
    draft: &mut Draft,
    sequence: &Sequence,
    (table, column): &(QualifiedName, String),
) -> Result<SequenceOwner> {
    let found = context.table(table)?;
    if found.record.namespace_id != sequence.namespace_id {
        let message = "sequence must be in same schema as table it is linked to";
        return Err(failed(message).into());
    }
    let known = found.record.column_named(column);
    let known = known.ok_or_else(|| no_column(&found.record, column))?;
    draft.put(found.key.clone(), json(&*found.record));
    Ok(SequenceOwner {
        table_id: found.record.id,
        column_id: known.id,
    })
}

// ---- ALTER SEQUENCE ----------------------------------------------------------------------------

pub(in crate::plan) fn alter(context: &Context<'_>, alter: &AlterSequence) -> Result<Plan> {
    temporary::require(context, &alter.name, keys::sequence, "ALTER SEQUENCE")?;
    let Some(found) = find(context, &alter.name)? else {
        return missing("relation", &alter.name, alter.if_exists);
    };
    let mut draft = Draft::default();
    let mut sequence = changed(context, &mut draft, &found, &alter.options)?;
    if let Some(owner) = &alter.options.owned_by {
        if is_of_identity(context, &sequence)? {
            return Err(failed("cannot change ownership of identity sequence").into());
        }
        let owner = owner.as_ref();
        let owner = owner.map(|owner| owner_of(context, &mut draft, &sequence, owner));
        sequence.owner = owner.transpose()?;
    }
    draft.put(found.key, json(&sequence));
    draft.delete(position_key(&sequence));
    let qualified = audit(context, &mut draft, "ALTER SEQUENCE", &sequence);
    Ok(draft.into_plan(Answer::done(format!("Sequence {qualified} altered")))?)
}

/// Plans a change of ALTER TABLE or ALTER SEQUENCE that sequences have in common with tables.
/// Returns `None` if the statement does not change a sequence in this way.
pub(super) fn alter_as_relation(context: &Context<'_>, alter: &AlterTable) -> Result<Option<Plan>> {
    let (to_name, to_namespace) = match alter.changes.as_slice() {
        _ if alter.kind == RelationKind::View => return Ok(None),
        [TableChange::RenameTable(to)] => (Some(to), None),
        [TableChange::SetNamespace(to)] => (None, Some(to)),
        [
            TableChange::NoEffect { part: None, .. }
            | TableChange::RowSecurity(false)
            | TableChange::Triggers { name: None, .. },
        ] => (None, None),
        _ => return Ok(None),
    };
    let found = find(context, &alter.table)?;
    if found.is_some() || alter.kind == RelationKind::Sequence {
        temporary::require(context, &alter.table, keys::sequence, "ALTER SEQUENCE")?;
    }
    let Some(found) = found else {
        return match alter.kind {
            RelationKind::Sequence => missing("relation", &alter.table, alter.if_exists).map(Some),
            _ => Ok(None),
        };
    };
    if to_name.is_none() && to_namespace.is_none() {
        return Ok(Some(Plan::nothing(Answer::done("nothing changed"))));
    }
    let record = &found.record;
    let namespace = match to_namespace {
        Some(_) if record.owner.is_some() => {
            let message = "cannot move an owned sequence into another schema";
            return Err(failed(message).into());
        }
        Some(_) if is_temporary(record.namespace_id) => {
            let message = "cannot move objects into or out of temporary schemas";
            return Err(failed(message).into());
        }
        Some(to) => context.writable_namespace(to)?,
        None => {
            let (catalog, name) = (context.catalog(), &record.namespace);
            let namespace = catalog.namespace(context.snapshot(), name)?;
            namespace.ok_or_else(|| no_namespace(name))?
        }
    };
    if to_name.is_none() && namespace.record.id == record.namespace_id {
        return Ok(Some(Plan::nothing(Answer::done("nothing changed"))));
    }
    let mut draft = Draft::default();
    let place = (&*namespace.record, to_name.unwrap_or(&record.name).as_str());
    let renamed = column_sequences::rename(context, &mut draft, &found, place)?;
    if let Some(job) = follow_names(context, &mut draft, &[renamed], None)? {
        return Ok(Some(jobs::wait_for(job)));
    }
    touch(&mut draft, namespace);
    let qualified = audit(context, &mut draft, "ALTER SEQUENCE", record);
    let answer = Answer::done(format!("Sequence {qualified} altered"));
    Ok(Some(draft.into_plan(answer)?))
}

/// Returns true if the sequence was created with an identity column, which cannot exist without it.
fn is_of_identity(context: &Context<'_>, sequence: &Sequence) -> Result<bool> {
    let Some(owner) = sequence.owner else {
        return Ok(false);
    };
    let catalog = context.catalog();
    let table = catalog.table_by_id(context.snapshot(), owner.table_id)?;
    let column = table
        .as_ref()
        .and_then(|table| table.record.column(owner.column_id));
    let name = full_name(&sequence.namespace, &sequence.name);
    Ok(column.is_some_and(|column| {
        matches!(&column.default, Some(DefaultExpr::Identity { sequence, .. }) if *sequence == name)
    }))
}

fn missing(what: &str, name: &QualifiedName, if_exists: bool) -> Result<Plan> {
    let message = format!("{what} \"{name}\" does not exist");
    match if_exists {
        true => Ok(Plan::nothing(Answer::skipped(&message))),
        false => Err(Error::new(ErrorCode::TableNotFound, message).into()),
    }
}

// ---- DROP SEQUENCE -----------------------------------------------------------------------------

pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropObject) -> Result<Plan> {
    temporary::require(context, &drop.name, keys::sequence, "DROP SEQUENCE")?;
    let Some(found) = find(context, &drop.name)? else {
        return missing("sequence", &drop.name, drop.if_exists);
    };
    let record = &found.record;
    let text = full_name(&record.namespace, &record.name);
    let mut draft = Draft::default();
    for table in context.search_tables()? {
        let mut after = Table::clone(&table.record);
        for column in &mut after.columns {
            match &column.default {
                Some(DefaultExpr::Identity { sequence, .. }) if *sequence == text => {
                    return Err(SqlState::DependentObjects.failed(format!(
                        "cannot drop sequence {} because column {} of table {} requires it; drop \
                         the column instead",
                        drop.name, column.name, table.record.name
                    ))
                    .into());
                }
                default if default_sequences(default.as_ref())?.contains(&text) => {
                    if !drop.cascade {
                        return Err(SqlState::DependentObjects.failed(format!(
                            "cannot drop sequence {} because other objects depend on it: default \
                             value for column {} of table {}; add CASCADE to drop them too",
                            drop.name, column.name, table.record.name
                        ))
                        .into());
                    }
                    column.default = None;
                }
                _ => {}
            }
        }
        if after != *table.record {
            // A job that changes the type of a column stores its default again.
            if let Some(plan) = jobs::wait_for_rewrite(&table.record) {
                return Ok(plan);
            }
            draft.put(table.key, json(&after));
        }
    }
    remove(&mut draft, &found);
    let qualified = audit(context, &mut draft, "DROP SEQUENCE", record);
    Ok(draft.into_plan(Answer::done(format!("Sequence {qualified} dropped")))?)
}

/// Adds the statement to the audit log. Returns the name of the sequence with its namespace.
fn audit(context: &Context<'_>, draft: &mut Draft, action: &str, sequence: &Sequence) -> String {
    let qualified = format!("{}.{}", sequence.namespace, sequence.name);
    draft.audit_relation(
        &context.session,
        sequence.namespace_id,
        AuditEntry {
            action,
            target: &qualified,
            details: "",
            subject: None,
        },
    );
    qualified
}
