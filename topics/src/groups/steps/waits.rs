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
use crate::groups::failure::{CommandFailure, into_result, invalid};
use crate::limits::STEPS_MAX;

/// Returns the record of the command's wait that ends first. A wait gets the oldest unused signal
/// of its name that has arrived by the deadline, or else times out at the deadline. Until one ends,
/// the result is the first wait, and the lease lets the message go. A cancelled message gets no
/// result, so that its worker does not act on one, and ends.
///
/// # Refusals
/// Those of [`super::commands::store_step`], except `CONFLICT`. `INVALID_INPUT` for an invalid
/// timeout, for a repeated name, and for a wait that no signal could reach.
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
    let end = first_end(batch, at.lease_time, &stored, &waits)?.filter(|_| !held.is_cancelled);
    let place = end.as_ref().map_or(0, |end| end.place);
    let step = &mut waits[place];
    if step.number < first_new {
        stored.remove(step);
    }
    if let Some(end) = end {
        conclude(at, &mut stored, step, end.signal);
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
    }
    let deadline = waits.iter().map(|wait| wait.lease_time).min();
    if let Some(deadline) = deadline.filter(|_| is_waiting(&step)) {
        finish(batch, at, &held, stored, &waits)?;
        held.wait_until(batch, at, deadline)?;
    } else {
        finish(batch, at, &held, stored, std::slice::from_ref(&step))?;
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
        ..Step::default()
    }
}

/// The end of a wait.
struct End {
    /// The position of the wait in its command.
    place: usize,
    /// None for a timeout.
    signal: Option<Step>,
}

/// Returns the earliest end up to `now`. At the same time, signals come first in their order, and
/// then the order of the waits decides.
fn first_end(
    read: &dyn Read,
    now: LeaseTimeMs,
    stored: &Stored,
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
        match signal.filter(|signal| signal.lease_time <= deadline) {
            Some(signal) => Some(((signal.lease_time, signal.number, place), Some(signal))),
            None => (deadline <= now).then_some(((deadline, u64::MAX, place), None)),
        }
    });
    let first = ends.min_by_key(|(order, _)| *order);
    Ok(first.map(|((_, _, place), signal)| End {
        place,
        signal: signal.cloned(),
    }))
}

/// Gives a wait its signal, or else its timeout.
fn conclude(at: ApplyContext, stored: &mut Stored, wait: &mut Step, signal: Option<Step>) {
    if let Some(signal) = signal {
        stored.remove(&signal);
        wait.set_state(StepState::Signalled);
        (wait.result, wait.sender, wait.at) = (signal.result, signal.sender, signal.at);
    } else {
        wait.set_state(StepState::TimedOut);
        wait.at = at.wall_time;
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
        match (&wait.signal, wait.timeout_ms) {
            (_, Some(ms)) if ms > WAIT_MAX_MS => Err(invalid(format!(
                "timeout_ms must be at most {WAIT_MAX_MS}, not {ms}"
            ))),
            (Some(signal), _) => check_name("signal", signal),
            (None, Some(_)) => Ok(()),
            (None, None) => Err(invalid("a wait needs a signal, a timeout_ms or both")),
        }
    })
}
