//! Plans STEP, SPAWN, WAIT, SIGNAL and CANCEL as one command each, and checks SHOW STEPS and SHOW
//! CANCELLED. The planner cannot read the state of groups, so its caller creates their rows.

use std::sync::Arc;
use std::time::Duration;

use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, group_options, queues};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::{Param, Session};
use sql_catalog::unexpected::Reason;
use sql_catalog::work;
use sql_syntax::names::check_new;
use sql_syntax::statement::{self, Given, ShowCancelled};
use storage::Snapshot;
use types::command::{Awaited, CommandKind, LeasedMessage, Notify, Signal, Spawn, StoreStep, Wait};
use types::grant::Privilege;
use types::ids::{LogIndex, TopicId};
use types::limits::{
    SIGNAL_VALUE_MAX_BYTES, STEP_NAME_MAX_BYTES, STEP_NOTE_MAX_BYTES, STEP_RESULT_MAX_BYTES,
    WAIT_MAX_MS,
};
use types::schema::{Role, Topic};
use types::{Error, ErrorCode, SqlState};

use super::events::{check_message_key, key_of};
use super::groups::{consumer_draft, name};
use super::job_policies::verdict;
use super::json_values::json_text;
use super::topics::still_exists;
use crate::plan::accounts::purging;
use crate::plan::context::{Context, Planner, invalid};
use crate::plan::draft::{Draft, Plan};

/// The values of a SHOW CANCELLED statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CancelPoll {
    /// The topic.
    pub topic_id: TopicId,
    /// The consumer group.
    pub group: String,
    /// Only a cancel with a higher position ends the wait.
    pub after: LogIndex,
    /// The longest wait.
    pub timeout: Duration,
}

impl Planner {
    /// Returns the message that SHOW STEPS names.
    ///
    /// # Errors
    /// [`Failure::Refused`] if the caller may not use the topic's groups, or a value is invalid.
    pub fn shown_message(
        &self,
        read: &Arc<dyn Snapshot>,
        message: &statement::LeasedMessage,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<LeasedMessage> {
        let mut context = Context::new(self, read, *session);
        context.params = params;
        Ok(leased(&context, message, "SHOW STEPS")?.1)
    }

    /// Returns the values of SHOW CANCELLED.
    ///
    /// # Errors
    /// Those of [`Planner::shown_message`].
    pub fn cancel_poll(
        &self,
        read: &Arc<dyn Snapshot>,
        show: &ShowCancelled,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CancelPoll> {
        let mut context = Context::new(self, read, *session);
        context.params = params;
        let topic = context.consumed_topic(&show.topic, "SHOW CANCELLED")?;
        let seconds = optional(&context, show.timeout_seconds.as_ref(), "timeout_seconds")?;
        Ok(CancelPoll {
            topic_id: topic.record.id,
            group: name(&context, "group name", &show.group)?,
            after: optional(&context, show.after.as_ref(), "position")?.unwrap_or(0),
            timeout: Duration::from_secs(seconds.unwrap_or(0)),
        })
    }
}

pub(in crate::plan) fn step(context: &Context<'_>, step: &statement::StoreStep) -> Result<Plan> {
    let (topic, message) = leased(context, &step.message, "STEP")?;
    let name = step_name(context, &step.name, "name of a step")?;
    let limit = ("result of a step", STEP_RESULT_MAX_BYTES);
    let note = optional(context, step.note.as_ref(), "note of a step")?.unwrap_or_default();
    if note.len() > STEP_NOTE_MAX_BYTES {
        let message = format!(
            "the note of a step has {} bytes, which exceeds the limit of {STEP_NOTE_MAX_BYTES} bytes",
            note.len()
        );
        return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
    }
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::StoreStep(StoreStep {
        message,
        name,
        result: json_text(context, Some(&step.result), limit)?,
        note,
    }));
    Ok(draft.into_plan(Answer::done("Step stored"))?)
}

pub(in crate::plan) fn spawn(context: &Context<'_>, spawn: &statement::Spawn) -> Result<Plan> {
    context.require(Role::Service, "SPAWN")?;
    let (topic, message) = leased(context, &spawn.message, "SPAWN")?;
    let target = context.topic(&spawn.topic)?;
    let limit = ("payload of a child", STEP_RESULT_MAX_BYTES);
    let mut draft = consumer_draft(context, &topic)?;
    draft.expect(still_exists(&target));
    draft.command(CommandKind::Spawn(Spawn {
        message,
        name: step_name(context, &spawn.name, "name of a child")?,
        topic_id: target.record.id,
        partitions: target.record.partitions,
        group: name(context, "group name", &spawn.group)?,
        payload: json_text(context, Some(&spawn.payload), limit)?,
    }));
    Ok(draft.into_plan(Answer::done("Child spawned"))?)
}

pub(in crate::plan) fn wait(context: &Context<'_>, wait: &statement::Wait) -> Result<Plan> {
    let (topic, message) = leased(context, &wait.message, "WAIT")?;
    let mut waits = wait.waits.iter().map(|of| awaited(context, of));
    let first = waits.next().transpose()?.unwrap_or_default();
    let mut draft = consumer_draft(context, &topic)?;
    draft.command(CommandKind::Wait(Wait {
        message,
        name: first.name,
        signal: first.signal,
        timeout_ms: first.timeout_ms,
        children: first.children,
        others: waits.collect::<Result<_>>()?,
    }));
    Ok(draft.into_plan(Answer::done(""))?)
}

fn awaited(context: &Context<'_>, wait: &statement::Awaited) -> Result<Awaited> {
    let name = step_name(context, &wait.name, "name of a wait")?;
    let signal = wait.signal.as_ref();
    let signal = signal.filter(|signal| !signal.is_null(context.params));
    let signal = signal.map(|signal| step_name(context, signal, "name of a signal"));
    let timeout_ms = optional(context, wait.timeout_ms.as_ref(), "timeout_ms")?;
    let children = optional(context, wait.children.as_ref(), "list of children")?;
    let children = children.as_deref().map(names_of_children).transpose()?;
    if signal.is_none() && timeout_ms.is_none() && children.is_none() {
        return Err(
            invalid("WAIT needs the option signal, timeout_ms, or both, or else children").into(),
        );
    }
    if timeout_ms.is_some_and(|ms| ms > WAIT_MAX_MS) {
        return Err(invalid(format!("timeout_ms must be at most {WAIT_MAX_MS}")).into());
    }
    Ok(Awaited {
        name,
        signal: signal.transpose()?,
        timeout_ms,
        children: children.unwrap_or_default(),
    })
}

fn names_of_children(json: &str) -> types::Result<Vec<String>> {
    work::step_over(json.len())?;
    let names: Vec<String> = serde_json::from_str(json).unwrap_or_default();
    if names.is_empty() {
        let message = "children must be a JSON array with at least one name, as in '[\"a\"]'";
        return Err(invalid(message));
    }
    Ok(names)
}

/// Plans SIGNAL or CANCEL. In EXECUTE AS USER, it has the rights of the target user.
pub(in crate::plan) fn notify(context: &Context<'_>, notify: &statement::Notify) -> Result<Plan> {
    let mut draft = Draft::default();
    let command = notification(context, &mut draft, notify, notify.kind())?;
    draft.command(CommandKind::Notify(command));
    Ok(draft.into_plan(Answer::done(""))?)
}

/// Checks and evaluates the clauses of SIGNAL, CANCEL or SHOW JOBS. The draft gets what the
/// caller's rights depend on.
pub(super) fn notification(
    context: &Context<'_>,
    draft: &mut Draft,
    notify: &statement::Notify,
    kind: &str,
) -> Result<Notify> {
    let sender = context.session.effective_user;
    let needs_user_signals = role_of_sender(context)? == Role::User;
    let topic = notified_topic(context, notify, kind, needs_user_signals)?;
    purging::refuse(context, sender)?;
    let mut user = optional(context, notify.user.as_ref(), "user name")?;
    if let Some(user) = &user {
        check_new("user name", user)?;
    }
    if needs_user_signals && user.get_or_insert_with(|| sender.to_owned()) != sender {
        let message = format!("permission denied: {kind} for another user requires role service");
        return Err(Error::new(ErrorCode::PermissionDenied, message).into());
    }
    let parts = notify.key.iter().map(|part| context.given_value(part));
    let key = key_of(&parts.collect::<types::Result<Vec<_>>>()?);
    if key.is_empty() {
        let message = format!("the KEY of {kind} cannot be NULL or empty");
        return Err(invalid(message).into());
    }
    check_message_key(&key)?;
    let signal = notify.signal.as_ref().map(|of| signal(context, of));
    let mut command = Notify {
        topic_id: topic.record.id,
        partitions: topic.record.partitions,
        key,
        user,
        sender: sender.to_owned(),
        needs_user_signals,
        signal: signal.transpose()?,
        ..Notify::default()
    };
    if !needs_user_signals {
        draft.expect(still_exists(&topic));
        return Ok(command);
    }
    let privilege = match kind {
        "SIGNAL" => Privilege::Update,
        "CANCEL" => Privilege::Delete,
        _ => Privilege::Select,
    };
    draft.expect(topic.unchanged());
    command.reaches_ownerless = verdict(context, draft, &topic.record, (privilege, &command))?;
    Ok(command)
}

fn signal(context: &Context<'_>, signal: &statement::Signal) -> types::Result<Signal> {
    let limit = ("value of a signal", SIGNAL_VALUE_MAX_BYTES);
    Ok(Signal {
        name: step_name(context, &signal.name, "name of a signal")?,
        value: json_text(context, signal.value.as_ref(), limit)?,
    })
}

/// Returns the role of the effective user. One without an account has the role user.
fn role_of_sender(context: &Context<'_>) -> Result<Role> {
    let session = &context.session;
    if session.effective_user == session.user {
        return Ok(session.role);
    }
    let read = context.unexpected(Reason::Rights);
    let account = context.catalog().user(&read, session.effective_user)?;
    Ok(account.map_or(Role::User, |user| user.record.role))
}

/// Returns the topic of SIGNAL or CANCEL, which must have a group that the sender reaches. The role
/// user gets the same error for a missing topic, so that it does not learn which topics exist.
fn notified_topic(
    context: &Context<'_>,
    notify: &statement::Notify,
    kind: &str,
    is_user: bool,
) -> Result<Found<Topic>> {
    let no_group = || {
        let topic = &notify.topic;
        let needs = format!("{kind} requires a consumer group of topic \"{topic}\" with");
        Failure::from(match is_user {
            true => Error::new(
                ErrorCode::PermissionDenied,
                format!("permission denied: {needs} user_signals = true"),
            ),
            false => SqlState::WrongState.failed(format!("{needs} ordered_by_key = true")),
        })
    };
    let topic = match context.topic(&notify.topic) {
        Err(Failure::Refused(_)) if is_user => return Err(no_group()),
        topic => topic?,
    };
    let all = queues(&context.unexpected(Reason::Search), Some(topic.record.id))?;
    let reached = all
        .iter()
        .find(|queue| queue.options.ordered_by_key && (queue.options.user_signals || !is_user));
    // Apply finds the groups again. The plan relies only on this one, so read it with an
    // expectation.
    let group = &reached.ok_or_else(no_group)?.group;
    group_options(context.snapshot(), &topic.record, group)?;
    Ok(topic)
}

/// Checks the caller's rights for a statement about a leased message. `what` is its kind.
fn leased(
    context: &Context<'_>,
    given: &statement::LeasedMessage,
    what: &str,
) -> Result<(Found<Topic>, LeasedMessage)> {
    let topic = context.consumed_topic(&given.lease.topic, what)?;
    let message = LeasedMessage {
        topic_id: topic.record.id,
        group: name(context, "group name", &given.lease.group)?,
        lease_id: name(context, "lease id", &given.lease.lease_id)?,
        offset: optional(context, given.offset.as_ref(), "offset")?,
    };
    Ok((topic, message))
}

/// Returns a value that can be left out, or be a parameter that is NULL.
fn optional<T: Clone + std::str::FromStr>(
    context: &Context<'_>,
    given: Option<&Given<T>>,
    what: &str,
) -> types::Result<Option<T>> {
    let given = given.filter(|given| !given.is_null(context.params));
    given.map(|of| of.get(context.params, what)).transpose()
}

fn step_name(context: &Context<'_>, given: &Given<String>, what: &str) -> types::Result<String> {
    let name = given.get(context.params, what)?;
    if name.is_empty() || name.len() > STEP_NAME_MAX_BYTES {
        let message = format!("the {what} must have 1 to {STEP_NAME_MAX_BYTES} bytes");
        return Err(invalid(message));
    }
    Ok(name)
}
