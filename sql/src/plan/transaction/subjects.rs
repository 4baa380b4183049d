//! Selects the commands of a transaction that decide which messages a signal or a cancel reaches.
//!
//! Costs are in units of the work to examine one command, change or message.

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

/// The subject of a command that can affect the messages of any key, such as `CLEAR TOPIC`.
const ANY: Subject = 0;
/// The subject of a command that can add jobs of any key, depending on all commands before it.
const ALL: Subject = 1;
/// The subject of a cumulative ack.
const UP_TO: Subject = 2;
/// The subject of a command that only stores a step.
const STEP: Subject = 3;

/// The lease ids and offsets of jobs.
type Leased = Vec<(String, Offset)>;
/// Parts of commands, each with the number of its command in the transaction.
type Numbered = Vec<(usize, Command)>;

/// Parts of a transaction's commands, in order. They have no rows.
pub struct Selection {
    /// The cost of finding them.
    pub cost: usize,
    /// Each step may block on the disk.
    pub lists: Box<dyn Iterator<Item = storage::Result<Numbered>> + Send>,
}

impl Selection {
    /// The cost of applying a command or a message.
    pub const APPLY_COST: usize = 256;
    /// Number of the bytes that have a cost of 1 when they are read from disk or applied.
    pub const BYTES_PER_COST: usize = 16;
}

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
    nacked: BTreeSet<(TopicId, String)>,
    reading_cost: usize,
    applying_cost: usize,
}

impl Summary {
    pub fn of(first: usize, commands: &[Command], bytes: usize) -> Arc<Summary> {
        let mut subjects: Vec<_> = kinds(commands).flat_map(subjects).collect();
        let applying_cost = Selection::APPLY_COST * subjects.len();
        subjects.sort_unstable();
        subjects.dedup();
        subjects.shrink_to_fit();
        Arc::new(Summary {
            numbers: first..first + commands.len(),
            subjects,
            nacked: nacked_groups(commands),
            reading_cost: reading_cost(commands) + bytes / Selection::BYTES_PER_COST,
            applying_cost,
        })
    }
}

impl Transaction {
    /// Returns the commands so far that can change what `notify` reaches. `leased` has its jobs
    /// with a lease, or is `None` if commands about other jobs matter too.
    pub fn commands_for(&self, notify: &Notify, leased: Option<Leased>) -> Selection {
        let needs_all = (self.summaries().iter()).any(|of| of.subjects.binary_search(&ALL).is_ok())
            || kinds(&self.commands).any(adds_any_jobs)
            // Children have no key.
            || notify.key.is_empty();
        let wanted = leased.filter(|_| !needs_all).map(|leased| {
            let leases = leased.iter().flat_map(|(lease, _)| [subject(lease), UP_TO]);
            let subjects = leases.chain([ANY, subject(&notify.key)]).collect();
            Wanted { subjects, leased }
        });
        self.select(0, wanted)
    }

    /// Returns the topics and names of the groups in which the transaction has a nack.
    pub fn nacked_groups(&self) -> BTreeSet<(TopicId, String)> {
        let mut all = nacked_groups(&self.commands);
        all.extend((self.summaries().iter()).flat_map(|of| of.nacked.iter().cloned()));
        all
    }

    /// Returns the commands for all keys, from that with the number `first` on.
    pub fn commands_from(&self, first: usize) -> Selection {
        self.select(first, None)
    }

    /// Returns the cost of finding and applying the commands for all keys.
    pub fn cost_of_all_commands(&self) -> usize {
        let on_disk = self.summaries().iter().filter(|of| of.applying_cost > 0);
        let on_disk: usize = on_disk.map(|of| of.reading_cost + of.applying_cost).sum();
        let applied = kinds(&self.commands).flat_map(subjects).count();
        on_disk + reading_cost(&self.commands) + Selection::APPLY_COST * applied
    }

    fn summaries(&self) -> &[Arc<Summary>] {
        self.spilled().map_or(&[], |spill| &spill.summaries)
    }

    /// Selects the wanted commands, or all.
    fn select(&self, first: usize, wanted: Option<Wanted>) -> Selection {
        let has_wanted = |part: &Summary| match &wanted {
            Some(wanted) => wanted
                .subjects
                .iter()
                .any(|of| part.subjects.binary_search(of).is_ok()),
            None => !part.subjects.is_empty(),
        };
        let parts: Vec<_> = (0..)
            .zip(self.summaries().iter().cloned())
            .filter(|(_, part)| part.numbers.end > first && has_wanted(part))
            .collect();
        let last = select(
            self.spilled_counts().1,
            &self.commands,
            first,
            wanted.as_ref(),
        );
        let reading: usize = parts.iter().map(|(_, part)| part.reading_cost).sum();
        let unread = self
            .commands
            .get(first.saturating_sub(self.spilled_counts().1)..);
        let spill = self.spilled().filter(|_| !parts.is_empty()).cloned();
        let on_disk = parts.into_iter().filter_map(move |(number, summary)| {
            let part = spill.as_ref()?.part(number);
            Some(part.map(|of| select(summary.numbers.start, &of.commands, first, wanted.as_ref())))
        });
        Selection {
            cost: reading + reading_cost(unread.unwrap_or_default()),
            lists: Box::new(on_disk.chain([Ok(last)])),
        }
    }
}

/// Returns the parts of commands whose subjects are wanted. The commands have the numbers from
/// `start` on, and those before `first` are skipped.
fn select(start: usize, commands: &[Command], first: usize, wanted: Option<&Wanted>) -> Numbered {
    let is_wanted = |subject| wanted.is_none_or(|wanted| wanted.subjects.contains(&subject));
    let mut selected = Vec::new();
    for (at, command) in commands
        .iter()
        .enumerate()
        .skip(first.saturating_sub(start))
    {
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
                    _ => {}
                }
                add(part);
            }
        }
    }
}

/// Returns the subjects of a command and of its messages.
fn subjects(kind: &CommandKind) -> impl Iterator<Item = Subject> {
    let messages =
        (kind.events()).flat_map(|(event, _)| event.targets.iter().map(|to| of_message(event, to)));
    apart_from_messages(kind).into_iter().chain(messages)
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
        Ack(ack) if ack.upto_offset.is_some() => Some(UP_TO),
        Ack(ack) => Some(subject(&ack.lease_id)),
        Nack(nack) => Some(subject(&nack.lease_id)),
        Spawn(spawn) => Some(subject(&spawn.message.lease_id)),
        Notify(_) | StoreStep(_) => Some(STEP),
        Publish(_) | Fence(_) | Audit(_) | AdvanceSequence(_) | UseBytes(_) | CountMessages(_)
        | RequireVersion(_) | Relay(_) => None,
        _ if adds_any_jobs(kind) => Some(ALL),
        _ => Some(ANY),
    }
}

fn adds_any_jobs(kind: &CommandKind) -> bool {
    use CommandKind::*;
    matches!(kind, Reset(_) | ArrangeGroup(_) | Redrive(_))
}

fn nacked_groups(commands: &[Command]) -> BTreeSet<(TopicId, String)> {
    let groups = kinds(commands).filter_map(|kind| match kind {
        CommandKind::Nack(nack) => Some((nack.topic_id, nack.group.as_str())),
        _ => None,
    });
    let mut distinct = BTreeSet::new();
    distinct.extend(groups);
    let owned = |(topic, group): (TopicId, &str)| (topic, group.to_owned());
    distinct.into_iter().map(owned).collect()
}

fn reading_cost(commands: &[Command]) -> usize {
    let parts = kinds(commands).map(|kind| match kind {
        CommandKind::Write(write) => write.changes.len(),
        CommandKind::Publish(publish) => publish.messages.len(),
        _ => 0,
    });
    commands.len() + parts.sum::<usize>()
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
