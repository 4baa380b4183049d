//! Begins and ends the waits of a leased message.

use std::collections::{BTreeMap, BTreeSet};

use storage::{Batch, Read};
use types::Feature;
use types::command::{Awaited, Wait};
use types::ids::LeaseTimeMs;
use types::limits::WAIT_MAX_MS;
use types::outcome::CommandResult;
use types::steps::{Step, StepState};

use super::commands::{check_name, finish, open};
use super::stored::Stored;
use crate::ApplyContext;
use crate::groups::children::joins::Joined;
use crate::groups::failure::{CommandFailure, into_result, invalid};
use crate::limits::STEPS_MAX;

/// Returns the record of the command's wait that ends first. A wait gets the oldest unused signal
/// of its name or the outcomes of its children, if these arrive by the deadline, and else times
/// out. Until one ends, the result is the first wait, and the lease lets the message go. A
/// cancelled message gets no result, so that its worker does not act on one, and ends.
///
/// # Refusals
/// Those of [`super::commands::store_step`], except `CONFLICT`. `INVALID_INPUT` for an invalid
/// timeout, for a repeated name, for an unknown child, and for a wait that no signal could reach.
pub fn wait(
    batch: &mut Batch,
    at: ApplyContext,
    command: &Wait,
) -> storage::Result<types::Result<CommandResult>> {
    into_result(run(batch, at, command).map(CommandResult::Step))
}

fn run(batch: &mut Batch, at: ApplyContext, command: &Wait) -> Result<Step, CommandFailure> {
    let all = command.all();
    check(&all)?;
    let (held, mut stored) = open(batch, at, &command.message)?;
    let found = all.iter().map(|wait| stored.step(batch, &wait.name));
    let found = found.collect::<storage::Result<Vec<_>>>()?;
    let finished = found.iter().flatten().filter(|step| !is_waiting(step));
    if let Some(first) = finished.min_by_key(|step| step.number) {
        return Ok(first.clone());
    }
    let (mut waits, first_new) = (Vec::new(), stored.head.next_number);
    for (wait, found) in all.into_iter().zip(found) {
        waits.push(match found {
            Some(begun) => begun,
            None if wait.signal.is_some() && !held.has_chain => {
                return Err(invalid(
                    "a wait for a signal needs a group with ordered_by_key = true, and a message \
                     with a key",
                ));
            }
            None => begin(at, wait, stored.head.take_number()),
        });
    }
    let joined = Joined::read(batch, &stored, &waits)?;
    let end = first_end(batch, at.lease_time, (&stored, &joined), &waits)?;
    let end = end.filter(|_| !held.is_cancelled);
    let place = end.as_ref().map_or(0, |end| end.place);
    let step = &mut waits[place];
    if step.number < first_new {
        stored.remove(step);
    }
    if let Some(end) = end {
        conclude(at, &mut stored, step, end.cause, &joined);
    }
    let step = step.clone();
    for wait in &waits {
        if wait.number >= first_new || wait.number == step.number {
            stored.add(wait);
        }
    }
    waits.retain(is_waiting);
    if is_waiting(&step) || Feature::KeptSteps.is_in(at.apply_version) {
        let signals = waits.iter().map(|wait| wait.signal.clone());
        stored.head.awaited = signals.filter(|signal| !signal.is_empty()).collect();
        stored.head.joins = waits
            .iter()
            .filter_map(|of| joined.unfinished(of))
            .collect();
    }
    let deadline = waits.iter().map(|wait| wait.lease_time).min();
    if let Some(deadline) = deadline.filter(|_| is_waiting(&step)) {
        finish(batch, at, &held, stored, &waits, "")?;
        held.wait_until(batch, at, deadline)?;
    } else {
        finish(batch, at, &held, stored, std::slice::from_ref(&step), "")?;
    }
    Ok(step)
}

fn is_waiting(step: &Step) -> bool {
    step.state() == StepState::Waiting
}

fn begin(at: ApplyContext, wait: Awaited, number: u64) -> Step {
    let timeout_ms = wait.timeout_ms.unwrap_or(LeaseTimeMs::MAX);
    Step {
        name: wait.name,
        state: StepState::Waiting.into(),
        at: at.wall_time,
        number,
        lease_time: at.lease_time.saturating_add(timeout_ms),
        signal: wait.signal.unwrap_or_default(),
        children: wait.children,
        ..Step::default()
    }
}

/// The end of a wait.
struct End {
    /// The position of the wait in its command.
    place: usize,
    cause: Cause,
}

enum Cause {
    Signal(Step),
    Children,
    Timeout,
}

/// Returns the earliest end up to `now`. At the same time, signals come first in their order, then
/// children, and then the order of the waits decides.
fn first_end(
    read: &dyn Read,
    now: LeaseTimeMs,
    (stored, joined): (&Stored, &Joined),
    waits: &[Step],
) -> storage::Result<Option<End>> {
    let mut signals = BTreeMap::new();
    // No signal has an empty name, so a sleep finds none.
    for name in waits
        .iter()
        .map(|wait| &wait.signal)
        .collect::<BTreeSet<_>>()
    {
        signals.extend(stored.signal(read, name)?.map(|signal| (name, signal)));
    }
    let ends = waits.iter().enumerate().filter_map(|(place, wait)| {
        let (signal, deadline) = (signals.get(&wait.signal), wait.lease_time);
        let (at, rank, cause) = match (signal, joined.end(wait)) {
            (Some(of), _) if of.lease_time <= deadline => {
                (of.lease_time, of.number, Cause::Signal(of.clone()))
            }
            (_, Some(at)) if at <= deadline => (at, u64::MAX - 1, Cause::Children),
            _ if deadline <= now => (deadline, u64::MAX, Cause::Timeout),
            _ => return None,
        };
        Some(((at, rank, place), End { place, cause }))
    });
    Ok(ends.min_by_key(|(order, _)| *order).map(|(_, end)| end))
}

/// Gives a wait its state and its result.
fn conclude(at: ApplyContext, stored: &mut Stored, wait: &mut Step, cause: Cause, joined: &Joined) {
    wait.at = at.wall_time;
    match cause {
        Cause::Signal(signal) => {
            stored.remove(&signal);
            wait.set_state(StepState::Signalled);
            (wait.result, wait.sender, wait.at) = (signal.result, signal.sender, signal.at);
        }
        Cause::Children => {
            wait.set_state(StepState::Joined);
            wait.result = joined.result(wait);
        }
        Cause::Timeout => wait.set_state(StepState::TimedOut),
    }
    // A join that has timed out can begin again, so it must differ from a sleep.
    if wait.state() == StepState::Joined || !Feature::DeadJobs.is_in(at.apply_version) {
        wait.children.clear();
    }
    if Feature::SeveralWaits.is_in(at.apply_version) {
        wait.number = stored.head.take_number();
    }
}

fn check(waits: &[Awaited]) -> Result<(), CommandFailure> {
    let names: BTreeSet<_> = waits.iter().map(|wait| &wait.name).collect();
    if names.len() < waits.len() || waits.len() > STEPS_MAX {
        return Err(invalid(format!(
            "WAIT takes at most {STEPS_MAX} waits, and each needs a name of its own"
        )));
    }
    waits.iter().try_for_each(|wait| {
        check_name("wait", &wait.name)?;
        let children: BTreeSet<_> = wait.children.iter().take(STEPS_MAX).collect();
        if children.len() < wait.children.len() {
            return Err(invalid(format!(
                "a wait takes at most {STEPS_MAX} children, and each only once"
            )));
        }
        children
            .iter()
            .try_for_each(|name| check_name("child", name))?;
        match (&wait.signal, wait.timeout_ms) {
            (_, Some(ms)) if ms > WAIT_MAX_MS => Err(invalid(format!(
                "timeout_ms must be at most {WAIT_MAX_MS}, not {ms}"
            ))),
            (Some(signal), _) if children.is_empty() => check_name("signal", signal),
            (Some(_), _) => Err(invalid("a wait takes a signal or children, but not both")),
            (None, None) if children.is_empty() => {
                Err(invalid("a wait needs a signal, a timeout_ms or both"))
            }
            (None, _) => Ok(()),
        }
    })
}
