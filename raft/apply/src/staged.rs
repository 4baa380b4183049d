//! Applies an envelope that is too large for a log entry. Earlier entries have written its parts to
//! the state, and only one part is in memory at a time.
//!
//! The parts are read twice: first for their expectations, and then for their commands.
//! `docs/adr/0041-large-transactions.md` has the reasons.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use storage::keys::{Kind, staged as keys};
use storage::{Batch, Direction, KeyRange, Read};
use topics::message_limits::Demand;
use types::command::{Command, CommandKind, Envelope, Redrive, Staged};
use types::ids::{NodeId, Version};
use types::outcome::{AppendedRange, CommandResult, Rejection};

use super::context::EntryContext;
use super::groups::redrive_refusal;
use super::user_bytes::Growth;
use super::{ApplyFailure, Results, WriteEarly, first_unmet, run_all};
use crate::limits::APPLY_MEMORY_MAX_BYTES;

/// Checks the expectations of the parts, and runs their commands and then those of the envelope.
/// The first result has the messages of all commands. Only those of signals and cancels follow.
pub(super) fn run(
    batch: &mut Batch,
    context: &mut EntryContext,
    (staged, envelope): (&Staged, &Envelope),
    members: &BTreeSet<NodeId>,
    write_early: WriteEarly<'_>,
) -> Result<Results, ApplyFailure> {
    let may_be_refused = |part: &Envelope| part.commands.iter().any(Command::may_be_refused);
    let mut last_refusable = None;
    let mut growth = Growth::default();
    let mut demand = Demand::default();
    let mut redrives = Redrives::default();
    for number in 0..staged.parts {
        let Some(part) = load(batch, staged, number)? else {
            let key = keys::part(staged.id, number).into();
            return Ok(Err(Rejection::Stale { key }));
        };
        if let Some(key) = first_unmet(batch, context.index, &part.expectations)? {
            return Ok(Err(Rejection::Stale { key }));
        }
        last_refusable = may_be_refused(&part).then_some(number).or(last_refusable);
        demand.add(&part.commands);
        growth.add(&part.commands);
        redrives.add(&part.commands);
    }
    redrives.add(&envelope.commands);
    growth.add(&envelope.commands);
    if let Some(rejection) = growth.refusal(batch)? {
        return Ok(Err(rejection));
    }
    demand.add(&envelope.commands);
    if let Some(rejection) = demand.rejection(batch, context.lease_time)? {
        return Ok(Err(rejection));
    }
    let own = may_be_refused(envelope).then_some(staged.parts);
    let last_refusable = own.or(last_refusable);
    let mut savepoint = last_refusable.map(|_| batch.savepoint());
    let (mut messages, mut counts, mut first) = (Vec::new(), Vec::new(), 0);
    for number in 0..=staged.parts {
        let is_staged = number < staged.parts;
        if is_staged && savepoint.is_none() && batch.size_bytes() > APPLY_MEMORY_MAX_BYTES {
            write_early(batch)?;
        }
        let commands = match is_staged {
            true => load(batch, staged, number)?.unwrap_or_default().commands,
            false => envelope.commands.clone(),
        };
        let can_undo = savepoint.is_some();
        let mut results = run_all(batch, context, (first, &commands), members, can_undo)?;
        first += commands.len();
        if results.is_ok()
            && last_refusable == Some(number)
            && let Some(rejection) = redrives.refusal(batch, context.apply_version, first)?
        {
            results = Err(rejection);
        }
        match results {
            Ok(results) => {
                counts.extend(results.iter().filter(|of| of.reached().is_some()).cloned());
                add_messages(&mut messages, results);
            }
            Err(rejection) => {
                if let Some(savepoint) = savepoint {
                    batch.rollback(savepoint);
                }
                return Ok(Err(rejection));
            }
        }
        if let Some(savepoint) = savepoint.take_if(|_| last_refusable == Some(number)) {
            batch.release(savepoint);
        }
    }
    counts.insert(0, CommandResult::Written(messages));
    Ok(Ok(counts))
}

/// The `Redrive`s of an envelope. Those after the last part that can be undone are checked early.
#[derive(Default)]
struct Redrives {
    /// Each has its number in the envelope.
    all: Vec<(usize, Redrive)>,
    commands: usize,
}

impl Redrives {
    fn add(&mut self, commands: &[Command]) {
        for (number, command) in (self.commands..).zip(commands) {
            if let Some(CommandKind::Redrive(redrive)) = &command.kind {
                self.all.push((number, redrive.clone()));
            }
        }
        self.commands += commands.len();
    }

    /// Returns the first refusal among those from the number `first` on.
    fn refusal(
        &self,
        read: &dyn Read,
        apply_version: u32,
        first: usize,
    ) -> storage::Result<Option<Rejection>> {
        for (number, redrive) in self.all.iter().filter(|(number, _)| *number >= first) {
            if let Some(rejection) = redrive_refusal(read, apply_version, (*number, redrive))? {
                return Ok(Some(rejection));
            }
        }
        Ok(None)
    }
}

/// Returns a part, or `None` if the state does not have all of it.
pub(super) fn load(
    read: &dyn Read,
    staged: &Staged,
    number: u32,
) -> storage::Result<Option<Envelope>> {
    let pieces = KeyRange::prefix(&keys::part(staged.id, number));
    let mut bytes: Option<Vec<u8>> = None;
    for pair in read.scan(&pieces, Direction::Forward) {
        let (_, stored) = pair?;
        let piece = stored.get(Version::LEN..).unwrap_or_default();
        bytes.get_or_insert_default().extend_from_slice(piece);
    }
    Ok(bytes.and_then(|bytes| Envelope::decode(Bytes::from(bytes)).ok()))
}

/// Adds the messages in `results`, so that a partition has one range however many parts there are.
fn add_messages(messages: &mut Vec<AppendedRange>, results: Vec<CommandResult>) {
    for result in results {
        if let CommandResult::Written(ranges) = result {
            AppendedRange::merge(messages, &ranges);
        }
    }
}

/// Removes the parts of an envelope.
pub(super) fn remove(batch: &mut Batch, staged: &Staged) {
    batch.delete_range(KeyRange::prefix(&keys::envelope(staged.id)));
}

/// Applies the first entry of a leader. It removes the parts that earlier leaders have left, whose
/// envelopes cannot follow any more. A state has none unless all members know them.
pub fn begin_term(batch: &mut Batch) -> storage::Result<()> {
    let all = KeyRange::prefix(&Kind::Staged.prefix());
    let first = batch.scan(&all, Direction::Forward).next().transpose()?;
    if first.is_some() {
        batch.delete_range(all);
    }
    Ok(())
}
