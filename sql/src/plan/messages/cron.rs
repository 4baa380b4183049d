//! Plans CREATE, ALTER and DROP SCHEDULE, and the messages of the schedules that are due
//! (docs/adr/0060-cron.md).
//!
//! The leader changes only the times of a schedule, and expects its definition. Statements expect
//! only the definition, and write the times without reading them. So a schedule that fires often
//! never fails a transaction.

use std::sync::Arc;

use prost::Message;
use sql_catalog::answer::Answer;
use sql_catalog::catalog::{Found, corrupt, unchanged};
use sql_catalog::cron::{self, DueSchedule};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::unexpected::Reason;
use sql_functions::times::cron::CronTimes;
use sql_syntax::names::{QualifiedName, check_new};
use sql_syntax::statement::{ChangeSchedule, ScheduleAction};
use storage::Snapshot;
use storage::check::under;
use storage::keys::{Kind, cron as keys};
use types::command::{CommandKind, Publish, Published};
use types::cron::Schedule;
use types::ids::WallTimeUs;
use types::schema::{PUBLIC_NAMESPACE, Role, Topic};
use types::{Error, ErrorCode, SqlState};

use super::events::check_message_key;
use super::publish;
use crate::limits::{
    SCHEDULE_CATCH_UP_MS, SCHEDULE_PAYLOAD_MAX_BYTES, SCHEDULES_MAX, SENT_ROWS_MAX_BYTES,
};
use crate::plan::context::{Context, Planner, failed, invalid};
use crate::plan::draft::{Draft, Plan, json};
use crate::plan::unchanged::zones_unchanged;

pub(in crate::plan) fn plan(context: &Context<'_>, change: &ChangeSchedule) -> Result<Plan> {
    context.require(Role::Dba, change.kind())?;
    let (on, if_exists) = match &change.action {
        ScheduleAction::Create {
            topic,
            if_not_exists,
        } => return create(context, change, topic, *if_not_exists),
        ScheduleAction::Alter { topic } => (topic, false),
        ScheduleAction::Drop { topic, if_exists } => (topic, *if_exists),
    };
    let (topic, before) = match find(context, &change.name, on.as_ref()) {
        Err(Failure::Refused(error)) if if_exists && error.code == ErrorCode::TableNotFound => {
            return Ok(Plan::nothing(Answer::skipped(&error.message)));
        }
        found => found?,
    };
    let mut draft = Draft::default();
    if matches!(change.action, ScheduleAction::Alter { .. }) {
        store(context, &mut draft, change, &before.record)?;
        return finish(context, draft, change, &topic, "altered");
    }
    draft.delete(before.key);
    draft.delete(keys::next(topic.id, &change.name.name));
    draft.delete(keys::last(topic.id, &change.name.name));
    finish(context, draft, change, &topic, "dropped")
}

fn create(
    context: &Context<'_>,
    change: &ChangeSchedule,
    on: &QualifiedName,
    if_not_exists: bool,
) -> Result<Plan> {
    let name = &change.name.name;
    check_new("schedule name", name)?;
    let found = topic_of(context, &change.name, on)?;
    let topic = &*found.record;
    if cron::schedule(context.snapshot(), topic, name)?.is_some() {
        let of = topic.qualified_name();
        let message = format!("schedule \"{name}\" of topic \"{of}\" already exists");
        if if_not_exists {
            return Ok(Plan::nothing(Answer::skipped(&message)));
        }
        return Err(SqlState::DuplicateObject.failed(message).into());
    }
    let read = context.unexpected(Reason::Limit);
    let mut all = under(&read, &Kind::Cron.prefix());
    let count = all.try_fold(0_usize, |count, pair| pair.map(|_| count + 1))?;
    if count >= SCHEDULES_MAX {
        let message = format!(
            "a cluster can have at most {SCHEDULES_MAX} schedules; for more, use rows and a source \
             with DELIVER AT"
        );
        return Err(invalid(message).into());
    }
    let mut draft = Draft::default();
    if !topic.has_schedules {
        let marked = Topic {
            has_schedules: true,
            ..topic.clone()
        };
        draft.put(found.key.clone(), json(&marked));
    }
    let empty = Schedule {
        topic_id: topic.id,
        name: name.clone(),
        time_zone: "UTC".to_owned(),
        ..Schedule::default()
    };
    store(context, &mut draft, change, &empty)?;
    finish(context, draft, change, topic, "created")
}

/// Returns the topic after ON, which must be in the namespace that the schedule's name has.
fn topic_of(
    context: &Context<'_>,
    name: &QualifiedName,
    on: &QualifiedName,
) -> Result<Found<Topic>> {
    let topic = context.topic(on)?;
    let namespace = &topic.record.namespace;
    if name.namespace.as_ref().is_some_and(|own| own != namespace) {
        let message = format!("schedule \"{name}\" must be in its topic's namespace, {namespace}");
        return Err(invalid(message).into());
    }
    Ok(topic)
}

/// Returns a schedule with its topic, or `TABLE_NOT_FOUND`.
///
/// Without ON, a session that has selected a namespace searches only there. Otherwise a schema file
/// for one namespace could drop the schedule of another.
fn find(
    context: &Context<'_>,
    name: &QualifiedName,
    on: Option<&QualifiedName>,
) -> Result<(Arc<Topic>, Found<Schedule>)> {
    let (topics, place) = match on {
        Some(on) => (
            vec![topic_of(context, name, on)?],
            format!(" of topic \"{on}\""),
        ),
        None => {
            let selected = context.session.namespace;
            let selected = selected.filter(|selected| *selected != PUBLIC_NAMESPACE);
            let namespace = name.namespace.as_deref().or(selected);
            let read = context.unexpected(Reason::Search);
            let mut all = context.catalog().all_topics(&read)?;
            all.retain(|topic| namespace.is_none_or(|of| of == topic.record.namespace));
            let place = namespace.map(|of| format!(" in namespace \"{of}\""));
            (all, place.unwrap_or_default())
        }
    };
    let name = &name.name;
    let mut found: Vec<(Arc<Topic>, Found<Schedule>)> = Vec::new();
    for topic in topics {
        let schedule = cron::schedule(context.snapshot(), &topic.record, name)?;
        found.extend(schedule.map(|schedule| (topic.record, schedule)));
    }
    if let [(first, _), (second, _), ..] = &found[..] {
        let (first, second) = (first.qualified_name(), second.qualified_name());
        let message = format!(
            "topics {first} and {second} both have a schedule \"{name}\"; add ON and the topic"
        );
        return Err(failed(message).into());
    }
    let missing = || {
        let message = format!("schedule \"{name}\"{place} does not exist");
        SqlState::UndefinedObject.error(ErrorCode::TableNotFound, message)
    };
    Ok(found.pop().ok_or_else(missing)?)
}

/// Stores `before` with the statement's clauses. Its next time stays unless its times change.
fn store(
    context: &Context<'_>,
    draft: &mut Draft,
    change: &ChangeSchedule,
    before: &Schedule,
) -> Result<()> {
    let (mut after, clauses) = (before.clone(), &change.clauses);
    for (field, given, what) in [
        (&mut after.cron, &clauses.cron, "cron expression"),
        (&mut after.time_zone, &clauses.time_zone, "time zone"),
        (&mut after.key, &clauses.key, "message key"),
        (&mut after.payload, &clauses.payload, "payload"),
    ] {
        if let Some(given) = given {
            *field = given.get(context.params, what)?;
        }
    }
    check_message_key(&after.key)?;
    if after.payload.len() > SCHEDULE_PAYLOAD_MAX_BYTES {
        let message = format!(
            "payload of {} bytes exceeds the limit of {SCHEDULE_PAYLOAD_MAX_BYTES} bytes for a \
             schedule",
            after.payload.len()
        );
        return Err(Error::new(ErrorCode::ValueTooLarge, message).into());
    }
    let times = CronTimes::parse(&after.cron, &after.time_zone)?;
    times.zone().clone_into(&mut after.time_zone);
    if after.cron != before.cron || after.time_zone != before.time_zone {
        if after.time_zone != "UTC" {
            draft.expect([zones_unchanged(context.snapshot())?]);
        }
        let next = times.next_after(context.session.now)?;
        draft.put(keys::next(after.topic_id, &after.name), time_value(next));
    }
    draft.put(keys::definition(after.topic_id, &after.name), json(&after));
    Ok(())
}

fn finish(
    context: &Context<'_>,
    mut draft: Draft,
    change: &ChangeSchedule,
    topic: &Topic,
    done: &str,
) -> Result<Plan> {
    let (name, target) = (&change.name.name, topic.qualified_name());
    draft.audit_object(&context.session, change.kind(), &target, name);
    Ok(draft.into_plan(Answer::done(format!("Schedule {name} of {target} {done}")))?)
}

fn time_value(at: WallTimeUs) -> Vec<u8> {
    at.to_be_bytes().to_vec()
}

/// The next messages of the schedules that are due.
#[derive(Debug)]
pub struct Firing {
    /// Appends the messages, and stores the next times.
    pub plan: Plan,
    /// The schedules that have no next time, each with the reason. They wait for an ALTER SCHEDULE,
    /// so that they do not stop the others.
    pub stopped: Vec<String>,
}

impl Planner {
    /// Plans one message for each schedule that is due at the time `now`, as far as they fit into a
    /// log entry. Returns `None` if none is due.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn fire_schedules(
        &self,
        read: &Arc<dyn Snapshot>,
        now: WallTimeUs,
    ) -> Result<Option<Firing>> {
        let all = cron::due(&**read, now)?;
        if all.is_empty() {
            return Ok(None);
        }
        let context = Context::new(self, read, Session::new("", Role::System, now));
        let (mut draft, mut stopped) = (Draft::default(), Vec::new());
        let (mut messages, mut bytes) = (Vec::new(), 0);
        for due in &all {
            let message = fire(&context, &mut draft, due, &mut stopped)?;
            // The name is in two expectations and in two changes.
            bytes += 4 * due.name.len() + message.as_ref().map_or(0, Message::encoded_len);
            messages.extend(message);
            if bytes >= SENT_ROWS_MAX_BYTES {
                break;
            }
        }
        draft.command(CommandKind::Publish(Publish { messages }));
        let plan = draft.into_plan(Answer::done(""))?;
        Ok(Some(Firing { plan, stopped }))
    }

    /// Plans new times for the schedules that got theirs from a clock which was more than
    /// [`SCHEDULE_CATCH_UP_MS`] ahead of `now`. Returns `None` if there are none.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn rewind_schedules(
        &self,
        read: &Arc<dyn Snapshot>,
        now: WallTimeUs,
    ) -> Result<Option<Plan>> {
        let (read, soon) = (
            &**read,
            now.saturating_add_unsigned(SCHEDULE_CATCH_UP_MS * 1_000),
        );
        let mut draft: Option<Draft> = None;
        for stored in cron::due(read, WallTimeUs::MAX - 1)? {
            let key = keys::definition(stored.topic, &stored.name);
            let definition = read.get(&key)?;
            let definition = definition.ok_or_else(|| corrupt(&key, "the time has no schedule"))?;
            let schedule = cron::schedule_in((key.into(), definition))?.record;
            let Ok(times) = CronTimes::parse(&schedule.cron, &schedule.time_zone) else {
                continue;
            };
            let [next_key, last_key] =
                [keys::next, keys::last].map(|key| key(stored.topic, &stored.name));
            let has_fired_ahead = cron::time(read, &last_key)?.is_some_and(|last| last > soon);
            if (has_fired_ahead || times.next_after(soon).is_ok_and(|next| next < stored.at))
                && let Ok(next) = times.next_after(now)
            {
                let draft = draft.get_or_insert_default();
                draft.expect(unchanged(&next_key, stored.version));
                draft.put(next_key, time_value(next));
                if has_fired_ahead {
                    draft.put(last_key, time_value(now));
                }
            }
        }
        Ok(draft
            .map(|draft| draft.into_plan(Answer::done("")))
            .transpose()?)
    }
}

/// Moves a schedule to its next time. Returns its message, unless the time has one already.
fn fire(
    context: &Context<'_>,
    draft: &mut Draft,
    due: &DueSchedule,
    stopped: &mut Vec<String>,
) -> Result<Option<Published>> {
    let (read, now) = (context.snapshot(), context.session.now);
    let next_key = keys::next(due.topic, &due.name);
    let last_key = keys::last(due.topic, &due.name);
    let orphan = || corrupt(&next_key, "the time has no schedule");
    let topic = context.catalog().topic_by_id(read, due.topic)?;
    let topic = topic.ok_or_else(orphan)?.record;
    let found = cron::schedule(read, &topic, &due.name)?.ok_or_else(orphan)?;
    draft.expect_unchanged(&found);
    draft.expect(unchanged(&next_key, due.version));
    // An ALTER SCHEDULE that commits late can store a time for which the schedule has fired since.
    let done = cron::time(read, &last_key)?.filter(|last| *last >= due.at);
    let was_outage = now.abs_diff(due.at) >= SCHEDULE_CATCH_UP_MS * 1_000;
    let last = done.unwrap_or(if was_outage { now } else { due.at });
    let schedule = &*found.record;
    let times = CronTimes::parse(&schedule.cron, &schedule.time_zone);
    let next = times.and_then(|times| times.next_after(last));
    let next = next.unwrap_or_else(|error| {
        let of = topic.qualified_name();
        stopped.push(format!("{} of {of}: {}", due.name, error.message));
        WallTimeUs::MAX
    });
    draft.put(next_key, time_value(next));
    draft.put(last_key, time_value(last));
    if done.is_some() {
        return Ok(None);
    }
    Ok(Some(Published {
        event: publish::event(context, &topic, "", schedule.key.clone())?,
        body: schedule.payload.clone().into(),
    }))
}
