//! Selects the commands of a transaction that decide which messages a signal or a cancel reaches.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use storage::keys::Kind;
use types::command::{
    Command, CommandKind, Notify, Publish, Published, RouteTarget, RowEvent, Write,
};

use super::Transaction;

/// The hash of a message key. It ignores the topic, because a dead letter takes its key to another.
pub(super) type Subject = u64;

/// The subject of a command that can affect the messages of any key, such as an ack.
const ANY: Subject = 0;
/// The subject of a command that builds the index of a group again. Its effect depends on the
/// offsets and steps of all messages.
const INDEX: Subject = 1;
/// The subject of a command that only stores a step.
const STEP: Subject = 2;

impl Transaction {
    /// Returns, in order, the parts of the commands so far that can change what `notify` reaches.
    /// They have no rows. Each step of the iterator may block on the disk.
    pub fn commands_before(
        &self,
        notify: &Notify,
    ) -> impl Iterator<Item = storage::Result<Vec<Command>>> + Send + use<> {
        let (spill, own) = (self.spilled().cloned(), subject(&notify.key));
        let parts = spill.as_ref().map(|spill| spill.subjects.clone());
        let parts = parts.unwrap_or_default();
        let has = |part: &[Subject], subject: Subject| part.binary_search(&subject).is_ok();
        let wants_all =
            kinds(&self.commands).any(builds_index) || parts.iter().any(|part| has(part, INDEX));
        let wanted = move |subject| wants_all || subject == ANY || subject == own;
        let last = select(&self.commands, wanted);
        let on_disk = (0..).zip(parts).filter_map(move |(number, part)| {
            let is_wanted = wants_all || has(&part, ANY) || has(&part, own);
            let part = spill.as_ref().filter(|_| is_wanted)?.part(number);
            Some(part.map(|part| select(&part.commands, wanted)))
        });
        on_disk.chain([Ok(last)])
    }

    /// Same as [`Transaction::commands_before`] for all keys, from the command with the number
    /// `first` on. Returns `None` if some commands are on disk.
    pub fn commands_from(&self, first: usize) -> Option<Vec<Command>> {
        let commands = self.commands.get(first..).filter(|_| self.spill.is_none());
        Some(select(commands?, |_| true))
    }
}

/// Returns the subjects of commands, in ascending order.
pub(super) fn all_of(commands: &[Command]) -> Arc<[Subject]> {
    let mut all = Vec::new();
    for kind in kinds(commands) {
        all.extend(apart_from_messages(kind));
        for (event, _) in kind.events() {
            all.extend(event.targets.iter().map(|to| of_message(event, to)));
        }
    }
    all.sort_unstable();
    all.dedup();
    all.into()
}

/// Returns the parts of commands whose subjects are wanted.
fn select(commands: &[Command], wanted: impl Fn(Subject) -> bool) -> Vec<Command> {
    let mut selected = Vec::new();
    for kind in kinds(commands) {
        if apart_from_messages(kind).is_some_and(&wanted) {
            selected.push(Command::from(match kind {
                CommandKind::Write(write) => CommandKind::Write(without_rows(write)),
                other => other.clone(),
            }));
        }
        let mut messages = Vec::new();
        for (event, body) in kind.events() {
            let is_wanted = |to: &RouteTarget| wanted(of_message(event, to));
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
            selected.push(CommandKind::Publish(Publish { messages }).into());
        }
    }
    selected
}

/// Returns the subject of a command, without the messages that it appends.
fn apart_from_messages(kind: &CommandKind) -> Option<Subject> {
    use CommandKind::*;
    match kind {
        Write(write) => {
            let ranges = write.delete_ranges.iter().map(|range| &range.start);
            let mut keys = ranges.chain(write.changes.iter().map(|change| &change.key));
            keys.any(|key| !is_of_rows(key)).then_some(ANY)
        }
        Notify(cancel) if cancel.signal.is_none() => Some(subject(&cancel.key)),
        Notify(_) | StoreStep(_) => Some(STEP),
        Publish(_) | Fence(_) | Audit(_) | AdvanceSequence(_) | UseBytes(_) | CountMessages(_)
        | RequireVersion(_) | Relay(_) => None,
        _ if builds_index(kind) => Some(INDEX),
        _ => Some(ANY),
    }
}

fn builds_index(kind: &CommandKind) -> bool {
    matches!(kind, CommandKind::Reset(_) | CommandKind::ArrangeGroup(_))
}

fn kinds(commands: &[Command]) -> impl Iterator<Item = &CommandKind> {
    commands.iter().filter_map(|command| command.kind.as_ref())
}

fn without_rows(write: &Write) -> Write {
    let ranges = (write.delete_ranges.iter()).filter(|range| !is_of_rows(&range.start));
    let changes = (write.changes.iter()).filter(|change| !is_of_rows(&change.key));
    Write {
        delete_ranges: ranges.cloned().collect(),
        changes: changes.cloned().collect(),
    }
}

/// Returns true for the keys that a write of rows changes.
fn is_of_rows(key: &[u8]) -> bool {
    use Kind::*;
    matches!(
        Kind::of(key),
        Some(Row | Index | UniqueIndex | RowTime | Schedule | Search | File | SequencePosition)
    )
}

fn of_message(event: &RowEvent, target: &RouteTarget) -> Subject {
    subject(target.key.as_deref().unwrap_or(&event.message_key))
}

/// Two keys with the same hash only make a selection larger.
fn subject(key: &str) -> Subject {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}
