//! Selects the commands of a transaction that decide which jobs a signal or a cancel reaches.

use storage::keys::Kind;
use types::command::{
    Command, CommandKind, Notify, Publish, Published, RouteTarget, RowEvent, Write,
};
use types::ids::Offset;

use super::Transaction;

/// Parts of a transaction's commands, in order and without rows. Each step may block on the disk.
pub type Selection = Box<dyn Iterator<Item = storage::Result<Vec<Command>>> + Send>;

/// The jobs of one key.
struct Wanted {
    key: String,
    /// The lease ids and offsets of these jobs and their descendants. `None` if the commands about
    /// all leases matter.
    leased: Option<Vec<(String, Offset)>>,
}

/// The jobs that a command can affect, apart from the messages that it appends.
enum Subject<'a> {
    Nothing,
    /// None, but a later reset can depend on the command.
    Steps,
    Key(&'a str),
    /// Those of a lease that have these offsets, or all of the lease.
    Lease(&'a str, &'a [Offset]),
    /// Those of any lease.
    Leases,
    /// Those of any key. The effect can depend on all other commands, as that of a reset does.
    All,
}

impl Transaction {
    /// Returns the commands so far that can change what `notify` reaches. `leased` has the lease
    /// ids and offsets of its jobs, or is `None` if the commands about other leases matter too.
    pub fn commands_for(
        &self,
        notify: &Notify,
        leased: Option<Vec<(String, Offset)>>,
    ) -> Selection {
        let spill = self.spilled().cloned();
        let needs_all = spill.as_ref().is_some_and(|spill| spill.affects_all_jobs)
            || affect_all_jobs(&self.commands);
        let key = notify.key.clone();
        let wanted = (!needs_all).then_some(Wanted { key, leased });
        let last = select(&self.commands, wanted.as_ref());
        let parts = spill
            .iter()
            .flat_map(|spill| spill.parts_about_jobs.clone());
        let parts = Vec::from_iter(parts).into_iter().filter_map(move |number| {
            let part = spill.as_ref()?.part(number);
            Some(part.map(|part| select(&part.commands, wanted.as_ref())))
        });
        Box::new(parts.chain([Ok(last)]))
    }
}

/// Returns true if one of these commands can affect the jobs of any key.
pub(super) fn affect_all_jobs(commands: &[Command]) -> bool {
    kinds(commands).any(|kind| matches!(subject(kind), Subject::All))
}

/// Returns true if a selection can have one of these commands.
pub(super) fn affect_jobs(commands: &[Command]) -> bool {
    kinds(commands)
        .any(|kind| kind.events().next().is_some() || !matches!(subject(kind), Subject::Nothing))
}

/// Returns the parts of commands that are about the wanted jobs, or about any.
fn select(commands: &[Command], wanted: Option<&Wanted>) -> Vec<Command> {
    let mut selected = Vec::new();
    for kind in kinds(commands) {
        let leased = wanted.and_then(|wanted| wanted.leased.as_ref());
        match (subject(kind), wanted) {
            (Subject::Nothing, _) | (Subject::Steps, Some(_)) => {}
            (Subject::Key(key), Some(wanted)) if key != wanted.key => {}
            (Subject::Leases, _) if leased.is_some_and(Vec::is_empty) => {}
            (Subject::Lease(lease, offsets), _) if leased.is_some() => {
                for (id, offset) in leased.into_iter().flatten() {
                    if id == lease && (offsets.is_empty() || offsets.contains(offset)) {
                        selected.push(for_offset(kind.clone(), *offset));
                    }
                }
            }
            _ => selected.push(without_rows(kind)),
        }
        let mut messages = Vec::new();
        for (event, body) in kind.events() {
            let is_wanted = |to: &RouteTarget| wanted.is_none_or(|of| of.key == key_of(event, to));
            if event.targets.iter().any(is_wanted) {
                let mut message = Published {
                    event: event.clone(),
                    body: body.unwrap_or_default().to_vec().into(),
                };
                message.event.targets.retain(is_wanted);
                messages.push(message);
            }
        }
        if !messages.is_empty() {
            selected.push(CommandKind::Publish(Publish { messages }));
        }
    }
    selected.into_iter().map(Command::from).collect()
}

fn subject(kind: &CommandKind) -> Subject<'_> {
    use CommandKind::*;
    match kind {
        Write(write) => {
            let ranges = write.delete_ranges.iter().map(|range| &range.start);
            let mut keys = ranges.chain(write.changes.iter().map(|change| &change.key));
            match keys.all(|key| is_of_rows(key)) {
                true => Subject::Nothing,
                false => Subject::All,
            }
        }
        Notify(cancel) if cancel.signal.is_none() => Subject::Key(&cancel.key),
        Ack(ack) if ack.upto_offset.is_some() => Subject::Leases,
        Ack(ack) => Subject::Lease(&ack.lease_id, &ack.offsets),
        Nack(nack) => Subject::Lease(&nack.lease_id, &nack.offsets),
        Spawn(spawn) => Subject::Lease(&spawn.message.lease_id, spawn.message.offset.as_slice()),
        Notify(_) | StoreStep(_) => Subject::Steps,
        Publish(_) | Fence(_) | Audit(_) | AdvanceSequence(_) | UseBytes(_) | CountMessages(_)
        | RequireVersion(_) | Relay(_) => Subject::Nothing,
        _ => Subject::All,
    }
}

/// Returns the part of a command under a lease that is about one offset.
fn for_offset(mut kind: CommandKind, offset: Offset) -> CommandKind {
    match &mut kind {
        CommandKind::Ack(ack) => ack.offsets = vec![offset],
        CommandKind::Nack(nack) => nack.offsets = vec![offset],
        CommandKind::Spawn(spawn) => spawn.message.offset = Some(offset),
        _ => {}
    }
    kind
}

fn without_rows(kind: &CommandKind) -> CommandKind {
    let CommandKind::Write(write) = kind else {
        return kind.clone();
    };
    let ranges = (write.delete_ranges.iter()).filter(|range| !is_of_rows(&range.start));
    let changes = (write.changes.iter()).filter(|change| !is_of_rows(&change.key));
    CommandKind::Write(Write {
        delete_ranges: ranges.cloned().collect(),
        changes: changes.cloned().collect(),
    })
}

/// Returns true for the keys that a write of rows changes.
fn is_of_rows(key: &[u8]) -> bool {
    use Kind::*;
    matches!(
        Kind::of(key),
        Some(Row | Index | UniqueIndex | RowTime | Schedule | Search | File | SequencePosition)
    )
}

fn kinds(commands: &[Command]) -> impl Iterator<Item = &CommandKind> {
    commands.iter().filter_map(|command| command.kind.as_ref())
}

fn key_of<'a>(event: &'a RowEvent, target: &'a RouteTarget) -> &'a str {
    target.key.as_deref().unwrap_or(&event.message_key)
}
