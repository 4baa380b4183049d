//! Finds the waits that a race without `job.race` has left over.
//!
//! A wait counts until it ends or is dropped. The loser of a `select!` is not dropped if the
//! handler has pinned it, or if a spawned task has it.

use super::calls::{Call, Stage, State};
use crate::Error;

/// Returns the id and the error of an awaited wait whose signal an earlier wait could take.
///
/// The earlier wait is harmless if the handler awaits both: then it is polled, and not by a task
/// of its own that has outlived a result.
pub fn conflict(state: &State) -> Option<(u64, Error)> {
    let (awaited, ignored): (Vec<_>, Vec<_>) = open(state).partition(|(_, call)| call.is_awaited());
    let spawned = awaited.iter().filter(|(_, call)| call.is_spawned);
    ignored.iter().chain(spawned).find_map(|(own_id, earlier)| {
        let follows = |(id, later): &&(u64, &Call)| match earlier.is_awaited() {
            true => earlier.task != later.task && earlier.round < later.round,
            false => own_id < id,
        };
        awaited.iter().filter(follows).find_map(|(id, later)| {
            let signal = signals(earlier).find(|&own| signals(later).any(|other| other == own))?;
            let text = format!(
                "an earlier wait for `{signal}` is left over, and could take the signal of a later \
                 one; race waits with `job.race`, or drop the earlier wait, and then REDRIVE the job"
            );
            Some((*id, Error::Configuration(text)))
        })
    })
}

/// Returns true if all awaited waits have outlived the last result, in other spawned tasks than the
/// one that has got it. Nothing shows whether the handler still awaits those tasks.
pub fn only_other_tasks_wait(state: &State) -> bool {
    let mut awaited = open(state).filter(|(_, call)| call.is_awaited());
    awaited.all(|(_, call)| {
        call.is_spawned && call.task != state.returned_to && call.round < state.round
    })
}

fn open(state: &State) -> impl Iterator<Item = (u64, &Call)> {
    let calls = state.pending.iter().map(|(id, call)| (*id, call));
    calls.filter(|(_, call)| call.is_wait() && matches!(call.stage, Stage::New))
}

fn signals(call: &Call) -> impl Iterator<Item = &str> {
    call.waits()
        .filter_map(|(_, options)| options.signal.as_deref())
}
