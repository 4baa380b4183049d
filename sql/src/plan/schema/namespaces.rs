//! Plans CREATE NAMESPACE and DROP NAMESPACE.

use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::temporary::PG_TEMP;
use sql_syntax::names::check_new_dotted;
use sql_syntax::statement::{CreateNamespace, DropNamespace, Statement};
use storage::Snapshot;
use storage::keys::catalog as keys;
use types::SqlState;
use types::grant::GrantObject;
use types::schema::{Namespace, PUBLIC_NAMESPACE, Role, Table, Trigger};

use super::dependents::drop_with_dependents;
use super::edits::Edits;
use super::functions;
use super::temporary::remove_namespace;
use crate::plan::context::{Context, invalid, no_namespace, refuse_system};
use crate::plan::draft::{Draft, Plan, json, within_plan};
use crate::plan::jobs;
use crate::plan::rows::references::Enforcer;
use crate::plan::user_types::enum_types;

/// Plans CREATE NAMESPACE. The namespace and its elements are one plan.
pub(in crate::plan) async fn create(
    context: &Context<'_>,
    create: &CreateNamespace,
) -> Result<Plan> {
    let mut created = create_empty(context, create)?;
    if create.elements.is_empty() {
        return Ok(created);
    }
    let answer = std::mem::replace(&mut created.answer, Answer::done(""));
    let mut bytes = created.encoded_len();
    let mut parts = Enforcer::new(context);
    parts.add(created, None)?;
    for element in &create.elements {
        let plan = plan_element(context, create, parts.state(), element).await?;
        if plan.job.is_some() {
            return Ok(plan);
        }
        bytes += plan.encoded_len();
        within_plan(bytes)?;
        parts.add(plan, None)?;
    }
    parts.finish(answer)
}

/// Plans an element on the state after the plans before it.
async fn plan_element(
    context: &Context<'_>,
    create: &CreateNamespace,
    state: Arc<dyn Snapshot>,
    element: &Statement,
) -> Result<Plan> {
    let inside = Context {
        planner: context.planner,
        read: state,
        session: Session {
            namespace: Some(&create.name),
            ..context.session
        },
        params: &[],
        in_transaction: context.in_transaction,
    };
    Box::pin(context.planner.plan_in(&inside, element)).await
}

fn create_empty(context: &Context<'_>, create: &CreateNamespace) -> Result<Plan> {
    context.require(Role::Dba, "CREATE NAMESPACE")?;
    check_new_dotted("namespace name", &create.name)?;
    refuse_system(&create.name)?;
    // No other namespace may look like those of temporary tables.
    if create.name.starts_with(PG_TEMP) {
        let message = format!("unacceptable schema name \"{}\"", create.name);
        return Err(invalid(message).into());
    }
    if context
        .catalog()
        .namespace(context.snapshot(), &create.name)?
        .is_some()
    {
        let message = format!("namespace \"{}\" already exists", create.name);
        // A new cluster has `public`, and the manual says that creating it again has no effect.
        if create.if_not_exists || create.name == PUBLIC_NAMESPACE {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateSchema.failed(message).into());
    }
    let mut draft = Draft::default();
    let id = draft.next_id(context.snapshot(), keys::COUNTER_NAMESPACE)?;
    let namespace = Namespace {
        id,
        name: create.name.clone(),
        created_at: context.session.now,
        session: None,
        has_private_default: false,
        has_public_default: false,
        functions: Vec::new(),
        comment: None,
    };
    draft.put_new(keys::namespace(&create.name), json(&namespace));
    draft.audit_object(&context.session, "CREATE NAMESPACE", &create.name, "");
    Ok(draft.into_plan(Answer::done(format!("Namespace {} created", create.name)))?)
}

/// Plans DROP NAMESPACE. CREATE TABLE and CREATE TOPIC write the namespace's record again, so
/// expecting an unchanged record also ensures that nothing was created in the namespace since.
pub(in crate::plan) fn drop(context: &Context<'_>, drop: &DropNamespace) -> Result<Plan> {
    context.require(Role::Dba, "DROP NAMESPACE")?;
    refuse_system(&drop.name)?;
    let Some(namespace) = context
        .catalog()
        .namespace(context.snapshot(), &drop.name)?
    else {
        let missing = no_namespace(&drop.name);
        if drop.if_exists {
            return Ok(Plan::nothing(Answer::skipped(&missing.message)));
        }
        return Err(missing.into());
    };
    let tables = context
        .catalog()
        .tables_in(context.snapshot(), namespace.record.id)?;
    let topics = context
        .catalog()
        .topics_in(context.snapshot(), namespace.record.id)?;
    let sequences = context
        .catalog()
        .sequences_in(context.snapshot(), namespace.record.id)?;
    let user_types = context
        .catalog()
        .user_types_in(context.snapshot(), namespace.record.id)?;
    let empty =
        tables.is_empty() && topics.is_empty() && sequences.is_empty() && user_types.is_empty();
    if !(drop.cascade || empty) {
        let message = format!(
            "cannot drop namespace {} because it contains {} table(s) and {} topic(s)\
             {}; add CASCADE to drop them too",
            drop.name,
            tables.len(),
            topics.len(),
            match (sequences.len(), user_types.len()) {
                (0, 0) => String::new(),
                (count, 0) => format!(", and {count} sequence(s)"),
                (sequences, count) => format!(", {sequences} sequence(s) and {count} type(s)"),
            }
        );
        return Err(SqlState::DependentObjects.failed(message).into());
    }
    if let Some(function) = namespace.record.functions.first().filter(|_| !drop.cascade) {
        let message = format!(
            "cannot drop namespace {} because it contains function {}(); add CASCADE to drop it \
             too",
            drop.name, function.name
        );
        return Err(SqlState::DependentObjects.failed(message).into());
    }
    let mut draft = Draft::default();
    let mut edits = Edits::default();
    let is_dropped = |trigger: &Trigger| trigger.function_namespace == drop.name;
    for user in functions::tables_with(context, is_dropped)? {
        if user.record.namespace_id == namespace.record.id {
            continue;
        }
        if let Some(plan) = jobs::wait_for_rewrite(&user.record) {
            return Ok(plan);
        }
        if let Some(table) = edits.table(context, user.record.id)? {
            table.triggers.retain(|trigger| !is_dropped(trigger));
        }
    }
    edits.drop_grants(context, GrantObject::Namespace(namespace.record.id))?;
    for sequence in sequences {
        edits.drop_sequence(sequence);
    }
    for user_type in user_types {
        let is_outside = |table: &Table| table.namespace_id != namespace.record.id;
        enum_types::check_unused(context, &user_type.record, is_outside)?;
        enum_types::check_not_contained(context, &user_type.record.definition, |user| {
            user.namespace_id != namespace.record.id
        })?;
        enum_types::remove(context, &mut draft, user_type)?;
    }
    edits.drop_topics(context, topics)?;
    drop_with_dependents(context, &mut edits, tables, true)?;
    edits.write(&mut draft);
    remove_namespace(&mut draft, namespace);
    draft.audit_object(&context.session, "DROP NAMESPACE", &drop.name, "");
    Ok(draft.into_plan(Answer::done(format!("Namespace {} dropped", drop.name)))?)
}
