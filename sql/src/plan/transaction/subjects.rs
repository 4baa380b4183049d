//! Selects the commands of a transaction that decide which messages a signal or a cancel reaches.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use storage::keys::Kind;
use types::command::{
    Command, CommandKind, Notify, Publish, Published, RouteTarget, RowEvent, Write,
};
use types::ids::{Offset, TopicId};

use super::Transaction;

/// The hash of a message key or of a lease id.
type Subject = u64;

/// The subject of a command that can affect the jobs of any key, such as a reset. Its effect can
/// depend on all other commands.
const ALL: Subject = 0;
/// The subject of a cumulative ack.
const UP_TO: Subject = 1;
/// The subject of a command that only stores a step.
const STEP: Subject = 2;

/// The lease ids and offsets of jobs.
type Leased = Vec<(String, Offset)>;
/// Parts of commands, each with the number of its command in the transaction.
type Numbered = Vec<(usize, Command)>;

/// Parts of a transaction's commands, in order and without rows. Each step may block on the disk.
pub type Selection = Box<dyn Iterator<Item = storage::Result<Numbered>> + Send>;

/// The commands that matter for one key.
struct Wanted {
    subjects: BTreeSet<Subject>,
    leased: Leased,
}

/// Describes the commands of a part on disk.
pub(super) struct Summary {
    numbers: Range<usize>,
    /// In ascending order.
    subjects: Vec<Subject>,
    groups: BTreeSet<(TopicId, String)>,
}

impl Summary {
    pub fn of(first: usize, commands: &[Command]) -> Arc<Summary> {
        let mut subjects = Vec::new();
        for kind in kinds(commands) {
            subjects.extend(apart_from_messages(kind));
            for (event, _) in kind.events() {
                subjects.extend(event.targets.iter().map(|to| of_message(event, to)));
            }
        }
        subjects.sort_unstable();
        subjects.dedup();
        subjects.shrink_to_fit();
        Arc::new(Summary {
            numbers: first..first + commands.len(),
            subjects,
            groups: leasing_groups(commands),
        })
    }

    fn has(&self, subject: Subject) -> bool {
        self.subjects.binary_search(&subject).is_ok()
    }
}

impl Transaction {
    /// Returns the commands so far that can change what `notify` reaches. `leased` has its jobs
    /// with a lease, or is `None` if commands about other jobs matter too.
    pub fn commands_for(&self, notify: &Notify, leased: Option<Leased>) -> Selection {
        let needs_all = of_key(&notify.key) == ALL
            || self.summaries().iter().any(|part| part.has(ALL))
            || kinds(&self.commands).any(|kind| apart_from_messages(kind) == Some(ALL));
        let wanted = leased.filter(|_| !needs_all).map(|leased| {
            let leases = leased.iter().flat_map(|(lease, _)| [subject(lease), UP_TO]);
            let subjects = leases.chain([subject(&notify.key)]).collect();
            Wanted { subjects, leased }
        });
        self.select(0, wanted)
    }

    /// Returns the commands for all keys, from that with the number `first` on.
    pub fn commands_from(&self, first: usize) -> Selection {
        self.select(first, None)
    }

    /// Returns the topics and names of the groups whose leased jobs the transaction acks, nacks or
    /// gives a child.
    pub fn leasing_groups(&self) -> BTreeSet<(TopicId, String)> {
        let mut all = leasing_groups(&self.commands);
        for part in self.summaries() {
            all.extend(part.groups.iter().cloned());
        }
        all
    }

    fn summaries(&self) -> &[Arc<Summary>] {
        self.spilled().map_or(&[], |spill| &spill.summaries)
    }

    /// Selects the wanted commands, or all.
    fn select(&self, first: usize, wanted: Option<Wanted>) -> Selection {
        let has_wanted = |part: &Summary| match &wanted {
            Some(wanted) => wanted.subjects.iter().any(|subject| part.has(*subject)),
            None => !part.subjects.is_empty(),
        };
        let parts: Vec<_> = (0..)
            .zip(self.summaries().iter().cloned())
            .filter(|(_, part)| part.numbers.end > first && has_wanted(part))
            .collect();
        let (_, on_disk) = self.spilled_counts();
        let last = select(on_disk, &self.commands, first, wanted.as_ref());
        let spill = self.spilled().filter(|_| !parts.is_empty()).cloned();
        let parts = parts.into_iter().filter_map(move |(number, summary)| {
            let part = spill.as_ref()?.part(number);
            Some(part.map(|of| select(summary.numbers.start, &of.commands, first, wanted.as_ref())))
        });
        Box::new(parts.chain([Ok(last)]))
    }
}

/// Returns the parts of commands whose subjects are wanted. The commands have the numbers from
/// `start` on, and those before `first` are skipped.
fn select(start: usize, commands: &[Command], first: usize, wanted: Option<&Wanted>) -> Numbered {
    let is_wanted = |subject| wanted.is_none_or(|wanted| wanted.subjects.contains(&subject));
    let mut selected = Vec::new();
    let skipped = first.saturating_sub(start);
    for (at, command) in commands.iter().enumerate().skip(skipped) {
        let Some(kind) = &command.kind else { continue };
        let mut add = |kind: CommandKind| selected.push((start + at, kind.into()));
        if apart_from_messages(kind).is_some_and(is_wanted) {
            match (kind, wanted) {
                (CommandKind::Write(write), _) => add(CommandKind::Write(without_rows(write))),
                (_, Some(wanted)) => wanted.parts_of(kind, &mut add),
                (_, None) => add(kind.clone()),
            }
        }
        let mut messages = Vec::new();
        for (event, body) in kind.events() {
            let is_wanted = |to: &RouteTarget| is_wanted(of_message(event, to));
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
            add(CommandKind::Publish(Publish { messages }));
        }
    }
    selected
}

impl Wanted {
    /// Adds a command, but of one under a lease only the parts about the key's jobs.
    fn parts_of(&self, kind: &CommandKind, add: &mut impl FnMut(CommandKind)) {
        let (lease, offsets) = match kind {
            CommandKind::Ack(ack) if ack.upto_offset.is_none() => (&ack.lease_id, &ack.offsets[..]),
            CommandKind::Nack(nack) => (&nack.lease_id, &nack.offsets[..]),
            CommandKind::Spawn(of) => (&of.message.lease_id, of.message.offset.as_slice()),
            _ => return add(kind.clone()),
        };
        for (id, offset) in &self.leased {
            if id == lease && (offsets.is_empty() || offsets.contains(offset)) {
                let mut part = kind.clone();
                match &mut part {
                    CommandKind::Ack(ack) => ack.offsets = vec![*offset],
                    CommandKind::Nack(nack) => nack.offsets = vec![*offset],
                    CommandKind::Spawn(spawn) => spawn.message.offset = Some(*offset),
                    _ => {}
                }
                add(part);
            }
        }
    }
}

/// Returns the subject of a command, without the messages that it appends.
fn apart_from_messages(kind: &CommandKind) -> Option<Subject> {
    use CommandKind::*;
    match kind {
        Write(write) => {
            let ranges = write.delete_ranges.iter().map(|range| &range.start);
            let mut keys = ranges.chain(write.changes.iter().map(|change| &change.key));
            keys.any(|key| !is_of_rows(key)).then_some(ALL)
        }
        Notify(cancel) if cancel.signal.is_none() => Some(of_key(&cancel.key)),
        Ack(ack) if ack.upto_offset.is_some() => Some(UP_TO),
        Ack(ack) => Some(subject(&ack.lease_id)),
        Nack(nack) => Some(subject(&nack.lease_id)),
        Spawn(spawn) => Some(subject(&spawn.message.lease_id)),
        Notify(_) | StoreStep(_) => Some(STEP),
        Publish(_) | Fence(_) | Audit(_) | AdvanceSequence(_) | UseBytes(_) | CountMessages(_)
        | RequireVersion(_) | Relay(_) => None,
        _ => Some(ALL),
    }
}

/// Returns the subject of a signal or a cancel. The children of all jobs have the empty key.
fn of_key(key: &str) -> Subject {
    if key.is_empty() { ALL } else { subject(key) }
}

fn leasing_groups(commands: &[Command]) -> BTreeSet<(TopicId, String)> {
    let mut groups = BTreeSet::new();
    groups.extend(kinds(commands).filter_map(|kind| match kind {
        CommandKind::Ack(ack) => Some((ack.topic_id, &ack.group)),
        CommandKind::Nack(nack) => Some((nack.topic_id, &nack.group)),
        CommandKind::Spawn(spawn) => Some((spawn.message.topic_id, &spawn.message.group)),
        _ => None,
    }));
    let owned = |(topic, group): (TopicId, &String)| (topic, group.clone());
    groups.into_iter().map(owned).collect()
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

/// Two texts with the same hash only make a selection larger.
fn subject(text: &str) -> Subject {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}
