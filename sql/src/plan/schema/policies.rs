//! Plans CREATE, ALTER and DROP POLICY, and finds the policies that depend on an object.
//!
//! A policy is a part of the record of its table or topic. The statement writes the records of the
//! tables and users that it names again, so that a concurrent DROP is planned again and finds it.

mod predicates;

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::answer::Answer;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::unexpected::Reason;
use sql_query::definitions::policies::named;
use sql_query::definitions::topics::{as_table, kind_of};
use sql_syntax::names::check_new;
use sql_syntax::statement::{ChangePolicy, PolicyChange, PolicyClauses};
use sqlparser::ast::Expr;
use types::command::NO_TABLE;
use types::grant::{Grantee, Privilege};
use types::ids::{ColumnId, TableId};
use types::schema::{Policy, Predicate, Role, Table, Topic};
use types::{Error, ErrorCode, SqlState};

use super::edits::Edits;
use crate::limits::POLICIES_MAX;
use crate::plan::accounts::remaining::{role_of, shown};
use crate::plan::context::{Context, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::jobs;
use crate::plan::user_types::type_users;

/// The table or the topic of a policy.
struct Holder {
    /// The key of its record.
    key: Vec<u8>,
    /// The table, or the topic as one.
    record: Arc<Table>,
    topic: Option<Arc<Topic>>,
}

fn holder(context: &Context<'_>, statement: &ChangePolicy) -> Result<Holder> {
    let (key, record, topic) = if statement.is_on_topic {
        let found = context.topic(&statement.table)?;
        (
            found.key,
            Arc::new(as_table(&found.record)),
            Some(found.record),
        )
    } else {
        let found = context.table(&statement.table)?;
        (found.key, found.record, None)
    };
    Ok(Holder {
        key: key.into(),
        record,
        topic,
    })
}

/// Returns all tables, and as tables the topics that have policies.
pub(in crate::plan) fn holders(context: &Context<'_>) -> Result<Vec<Arc<Table>>> {
    let tables = context.search_tables()?.into_iter().map(|of| of.record);
    let mut topics = (context.catalog()).all_topics(&context.unexpected(Reason::Search))?;
    topics.retain(|found| !found.record.policies.is_empty());
    let topics = topics.iter().map(|found| Arc::new(as_table(&found.record)));
    Ok(tables.chain(topics).collect())
}

pub(in crate::plan) fn plan(context: &Context<'_>, statement: &ChangePolicy) -> Result<Plan> {
    let name = &statement.name;
    let may_skip = matches!(statement.change, PolicyChange::Drop { if_exists: true });
    if !may_skip {
        context.require(Role::Dba, statement.kind())?;
    }
    let found = match holder(context, statement) {
        Err(Failure::Refused(error)) if may_skip => {
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    let mut table = Table::clone(&found.record);
    let at = table.policies.iter().position(|of| of.name == *name);
    let old = at.map(|at| table.policies.remove(at));
    let missing = format!(
        "policy \"{name}\" for {} \"{}\" does not exist",
        kind_of(&table),
        table.name
    );
    if may_skip && old.is_none() {
        return Ok(Plan::nothing(Answer::skipped(&missing)));
    }
    context.require(Role::Dba, statement.kind())?;
    check_kind(&table)?;
    let new = match (&statement.change, old) {
        (PolicyChange::Create { .. }, Some(_)) => return Err(exists(&table, name).into()),
        (
            PolicyChange::Create {
                command,
                is_restrictive,
                clauses,
            },
            None,
        ) => {
            let policy = Policy {
                name: name.clone(),
                command: *command,
                is_restrictive: *is_restrictive,
                grantees: vec![Grantee::Role(Role::User)],
                using: None,
                check: None,
            };
            Some(with_clauses(context, &found, policy, clauses)?)
        }
        (_, None) => return Err(SqlState::UndefinedObject.failed(missing).into()),
        (PolicyChange::Alter(clauses), Some(old)) => {
            Some(with_clauses(context, &found, old, clauses)?)
        }
        (PolicyChange::Rename(to), Some(old)) => Some(Policy {
            name: to.clone(),
            ..old
        }),
        (PolicyChange::Drop { .. }, Some(_)) => None,
    };
    store(context, statement, (&found, table), new)
}

/// Returns an error for a table that cannot have policies.
pub(super) fn check_kind(table: &Table) -> types::Result<()> {
    match table.is_temporary() {
        true => Err(SqlState::Unsupported.failed("not supported: policies of temporary tables")),
        false => Ok(()),
    }
}

/// Returns the plan that stores a table with another policy, if there is one.
fn store(
    context: &Context<'_>,
    statement: &ChangePolicy,
    (found, mut table): (&Holder, Table),
    new: Option<Policy>,
) -> Result<Plan> {
    if let Some(plan) = jobs::wait_for_rewrite(&table) {
        return Ok(plan);
    }
    let (catalog, read, mut draft) = (context.catalog(), context.snapshot(), Draft::default());
    if let Some(policy) = new {
        check_new("policy name", &policy.name)?;
        if table.policies.iter().any(|of| of.name == policy.name) {
            return Err(exists(&table, &policy.name).into());
        }
        if table.policies.len() >= POLICIES_MAX {
            let message = format!(
                "a {} can have at most {POLICIES_MAX} policies",
                kind_of(&table)
            );
            return Err(invalid(message).into());
        }
        let sources: BTreeSet<TableId> = policy.sources().into_iter().collect();
        for id in sources.into_iter().filter(|id| *id != table.id) {
            let Some(source) = catalog.table_by_id(read, id)? else {
                continue;
            };
            if let Some(plan) = jobs::wait_for_rewrite(&source.record) {
                return Ok(plan);
            }
            draft.put(source.key, json(&*source.record));
        }
        for grantee in &policy.grantees {
            if let Grantee::User(name) = grantee
                && let Some(user) = catalog.user(read, name)?
            {
                draft.put(user.key, json(&*user.record));
            }
        }
        // As in PostgreSQL, restrictive policies are checked in the order of their names.
        let at = table.policies.partition_point(|of| of.name < policy.name);
        table.policies.insert(at, policy);
    }
    if let Some(topic) = &found.topic {
        type_users::refuse_named(context, &table, "the policy of a topic")?;
        let (policies, topic) = (table.policies.clone(), Topic::clone(topic));
        draft.put(found.key.clone(), json(&Topic { policies, ..topic }));
    } else {
        draft.require_support(&table);
        type_users::register(context, &mut draft, &table)?;
        draft.put(found.key.clone(), json(&table));
    }
    let (kind, name, target) = (statement.kind(), &statement.name, table.qualified_name());
    draft.audit_object(&context.session, kind, &target, name);
    let done = match statement.change {
        PolicyChange::Create { .. } => "created",
        PolicyChange::Alter(_) | PolicyChange::Rename(_) => "altered",
        PolicyChange::Drop { .. } => "dropped",
    };
    Ok(draft.into_plan(Answer::done(format!("Policy {name} on {target} {done}")))?)
}

fn with_clauses(
    context: &Context<'_>,
    table: &Holder,
    mut policy: Policy,
    clauses: &PolicyClauses,
) -> Result<Policy> {
    let problem = match policy.command {
        _ if table.topic.is_some() && clauses.check.is_some() => {
            Some("WITH CHECK cannot be applied to a topic; use USING")
        }
        Some(Privilege::Insert) if clauses.using.is_some() => {
            Some("only WITH CHECK expression allowed for INSERT")
        }
        Some(Privilege::Select | Privilege::Delete) if clauses.check.is_some() => {
            Some("WITH CHECK cannot be applied to SELECT or DELETE")
        }
        _ => None,
    };
    if let Some(problem) = problem {
        return Err(Error::new(ErrorCode::InvalidSql, problem).into());
    }
    let predicate = |condition: &Expr| -> Result<Predicate> {
        let predicate = predicates::of(context, &table.record, condition)?;
        let (engine, read) = (&context.planner.engine, context.for_query());
        let policies = engine.policies(&read, &context.session);
        policies.check(&table.record, &predicate)?;
        Ok(predicate)
    };
    let using = clauses.using.as_ref().map(predicate).transpose()?;
    let check = clauses.check.as_ref().map(predicate).transpose()?;
    (policy.using, policy.check) = (using.or(policy.using), check.or(policy.check));
    if let Some(grantees) = &clauses.grantees {
        let grantees: BTreeSet<&Grantee> = grantees.iter().collect();
        policy.grantees = grantees.into_iter().cloned().collect();
    }
    let mut exempt = Vec::new();
    for grantee in &policy.grantees {
        let role = role_of(context, grantee)?;
        if role > Role::User {
            exempt.push((grantee, role));
        }
    }
    // A grantee may have got a higher role since. The policy can still be changed for the others.
    if let Some((grantee, role)) = exempt.first()
        && (clauses.grantees.is_some() || exempt.len() == policy.grantees.len())
    {
        let message = format!(
            "the policy would have no effect on {}: policies apply only to the role user, and the \
             role {} is exempt; use ALTER USER … SET ROLE 'user', and GRANT what is needed",
            shown(grantee),
            role.as_str()
        );
        return Err(SqlState::WrongState.failed(message).into());
    }
    Ok(policy)
}

fn exists(table: &Table, policy: &str) -> Error {
    let (kind, table) = (kind_of(table), &table.name);
    let message = format!("policy \"{policy}\" for {kind} \"{table}\" already exists");
    SqlState::DuplicateObject.failed(message)
}

// ---- Dependencies -----------------------------------------------------------------------------

/// Returns the error for `what`, which cannot be dropped because of a policy.
fn depended_on(what: &str, table: &Table, policy: &Policy) -> Error {
    SqlState::DependentObjects.failed(format!(
        "cannot drop {what} because other objects depend on it: policy {} on {} {} depends on \
         it; alter or drop the policy first",
        policy.name,
        kind_of(table),
        table.qualified_name()
    ))
}

/// Drops the policies of other tables that read one of these dropped tables. Those of topics stay,
/// and admit nobody.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there are such policies and `cascade` is false.
pub(super) fn drop_readers(
    context: &Context<'_>,
    edits: &mut Edits,
    dropped: &BTreeSet<TableId>,
    cascade: bool,
) -> Result<()> {
    let reads = |policy: &Policy| policy.sources().iter().any(|id| dropped.contains(id));
    for table in &holders(context)? {
        let first = table.policies.iter().find(|policy| reads(policy));
        let Some(first) = first.filter(|_| !dropped.contains(&table.id)) else {
            continue;
        };
        if !cascade {
            return Err(depended_on("the table", table, first).into());
        }
        let (catalog, read) = (context.catalog(), context.snapshot());
        if table.id != NO_TABLE {
            if let Some(table) = edits.table(context, table.id)? {
                table.policies.retain(|policy| !reads(policy));
            }
        } else if let Some(found) = catalog.topic(read, &table.namespace, &table.name)?
            && let Some(topic) = edits.topic(context, found.record.id)?
        {
            // Without its policies, a topic would admit the users who have caused its jobs.
            for policy in topic.policies.iter_mut().filter(|policy| reads(policy)) {
                policy.using = Some(Predicate::Or(Vec::new()));
            }
        }
    }
    Ok(())
}

/// Returns true if a policy of the table `own` uses a column of `table`.
fn uses(policy: &Policy, own: TableId, table: &Table, column: ColumnId) -> types::Result<bool> {
    for (_, text) in policy.texts(own).iter().filter(|(of, _)| *of == table.id) {
        let (_, positions) = named(table, text)?;
        if positions.iter().any(|at| table.columns[*at].id == column) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the first policy that uses a column, with its table.
pub(super) fn user_of_column(
    context: &Context<'_>,
    table: &Table,
    column: ColumnId,
) -> Result<Option<(Table, Policy)>> {
    let others = holders(context)?;
    let others = others.iter().map(|other| &**other);
    for of in others.filter(|other| other.id != table.id).chain([table]) {
        for policy in &of.policies {
            if uses(policy, of.id, table, column)? {
                return Ok(Some((of.clone(), policy.clone())));
            }
        }
    }
    Ok(None)
}

/// Drops the policies of a table that use one of its columns. The caller then drops the column.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there are such policies and `cascade` is false, or if they belong to
/// another table.
pub(super) fn drop_users_of_column(
    context: &Context<'_>,
    table: &mut Table,
    column: ColumnId,
    cascade: bool,
) -> Result<()> {
    while let Some((of, policy)) = user_of_column(context, table, column)? {
        if !cascade || of.id != table.id {
            let name = table.column(column).map_or("", |column| &column.name);
            let what = format!("column {name} of table {}", table.name);
            return Err(depended_on(&what, &of, &policy).into());
        }
        table.policies.retain(|other| other.name != policy.name);
    }
    Ok(())
}

/// Returns an error if a policy names a user. It would apply to a later user with the same name.
pub(in crate::plan) fn check_unnamed(context: &Context<'_>, user: &str) -> Result<()> {
    let grantee = Grantee::User(user.to_owned());
    for table in holders(context)? {
        let mut policies = table.policies.iter();
        if let Some(policy) = policies.find(|policy| policy.grantees.contains(&grantee)) {
            return Err(depended_on(&format!("user {user}"), &table, policy).into());
        }
    }
    Ok(())
}
