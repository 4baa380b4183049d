//! Plans the limits on the messages of each user, and the commands that count these messages.

use std::collections::{BTreeMap, BTreeSet};

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::unexpected::Reason;
use sql_syntax::names::check_new;
use sql_syntax::statement::{SetMessageLimit, Statement};
use storage::keys::message_limits as keys;
use storage::keys::schedules::topic_of_due;
use types::command::{Change, Command, CommandKind};
use types::ids::TopicId;
use types::message_limit::CountMessages;
use types::schema::{Role, RowOp, Topic};

use crate::plan::accounts::unknown_names::refuse_other_case;
use crate::plan::context::Context;
use crate::plan::draft::{AuditEntry, Draft, Plan, json};

/// Plans ALTER TOPIC … SET LIMIT and DROP LIMIT. The user needs no account.
pub(in crate::plan) fn set(context: &Context<'_>, set: &SetMessageLimit) -> Result<Plan> {
    context.require(Role::Dba, "ALTER TOPIC")?;
    let user = set.user.as_ref();
    let user = user.map(|user| user.get(context.params, "user name"));
    let user = user.transpose()?;
    let user = user.as_deref();
    user.map_or(Ok(()), |user| check_new("user name", user))?;
    if let (Some(user), Some(_)) = (&set.user, set.limit) {
        refuse_other_case(context, user)?;
    }
    let found = context.topic(&set.topic)?;
    let (id, qualified) = (found.record.id, found.record.qualified_name());
    let answer = Answer::done(format!("Topic {qualified} altered"));
    let mut draft = Draft::default();
    if !found.record.has_user_limits {
        if set.limit.is_none() {
            return Ok(Plan::nothing(answer));
        }
        // This also outdates the plans that have not counted their messages.
        let topic = Topic {
            has_user_limits: true,
            ..Topic::clone(&found.record)
        };
        draft.put(found.key, json(&topic));
    }
    let details = match set.limit {
        Some(limit) => {
            draft.put(keys::limit(id, user), json(&limit));
            format!("LIMIT {} per {} s", limit.messages, limit.per_seconds)
        }
        None => {
            draft.delete(keys::limit(id, user));
            if user.is_none() {
                draft.delete_prefix(&keys::counts(id));
            }
            "DROP LIMIT".to_owned()
        }
    };
    let entry = AuditEntry {
        action: "ALTER TOPIC",
        target: &qualified,
        details: &details,
        subject: user,
    };
    draft.audit(&context.session, entry);
    Ok(draft.into_plan(answer)?)
}

/// Deletes the limits and counts of a user in all topics.
pub(in crate::plan) fn forget_user(
    context: &Context<'_>,
    draft: &mut Draft,
    user: &str,
) -> Result<()> {
    let read = context.unexpected(Reason::Search);
    for topic in context.catalog().all_topics(&read)? {
        if topic.record.has_user_limits {
            for key in keys::of_user(topic.record.id, user) {
                draft.delete(key);
            }
        }
    }
    Ok(())
}

/// Adds the commands that count the messages of a finished plan, if its caller has the role user.
/// This reads the topics, so the plan is made again if one gets its first limit.
pub(in crate::plan) fn counted(
    context: &Context<'_>,
    statement: &Statement,
    mut plan: Plan,
) -> Result<Plan> {
    // The statements in DO have counted their own messages.
    let is_block = matches!(statement, Statement::Do(_));
    if context.session.role != Role::User || is_block || only_deletes(statement) {
        return Ok(plan);
    }
    for (topic_id, messages) in messages_of(&plan.commands) {
        let topic = context
            .catalog()
            .topic_by_id(context.snapshot(), topic_id)?;
        if topic.is_some_and(|topic| topic.record.has_user_limits) {
            let count = CountMessages {
                topic_id,
                user: context.session.user.to_owned(),
                messages,
            };
            plan.commands.push(CommandKind::CountMessages(count).into());
        }
    }
    Ok(plan)
}

/// Returns true for a statement that is never refused, even if its foreign keys update rows.
fn only_deletes(statement: &Statement) -> bool {
    use Statement::*;
    statement.runs_any(|part| matches!(part, Delete(_) | Truncate(_)))
        && !statement.runs_any(|part| matches!(part, Insert(_) | Update(_) | Merge(_)))
}

/// Returns the number of messages that the commands append or schedule in each topic, without
/// those of deleted rows.
fn messages_of(commands: &[Command]) -> BTreeMap<TopicId, u64> {
    let changes = commands.iter().flat_map(|command| match &command.kind {
        Some(CommandKind::Write(write)) => write.changes.as_slice(),
        _ => &[],
    });
    let (mut counts, mut scheduled) = (BTreeMap::new(), BTreeSet::new());
    for Change { key, after, event } in changes {
        let event = event.iter().filter(|event| event.op() != RowOp::Delete);
        let targets = event.flat_map(|event| &event.targets);
        let due = topic_of_due(key).filter(|_| after.is_some() && scheduled.insert(key));
        for topic in targets.map(|target| target.topic_id).chain(due) {
            *counts.entry(topic).or_default() += 1;
        }
    }
    counts
}
