//! Describes an envelope for an operator, without the values of rows.

use std::collections::{BTreeMap, BTreeSet};

use storage::Read;
use storage::check::{Fields, under, versioned};
use storage::keys::{Kind, rows};
use types::command::{CommandKind, Envelope};
use types::ids::{TableId, TopicId};
use types::schema::{AuditRecord, Table, Topic};

use super::staged;
use crate::limits::DESCRIBED_PARTS_MAX;

#[derive(Default)]
struct Contents {
    /// The number of commands of each kind.
    commands: BTreeMap<String, usize>,
    /// The number of changed rows, by storage id or table id.
    tables: BTreeMap<TableId, usize>,
    topics: BTreeSet<TopicId>,
}

/// Returns the user, the commands, the tables and the topics of an envelope. Leaves out what it
/// cannot read, because the state may be damaged.
pub fn describe(read: &dyn Read, envelope: &Envelope) -> String {
    let mut contents = Contents::default();
    if let Some(all) = &envelope.staged {
        for number in 0..all.parts {
            contents.add(
                &staged::load(read, all, number)
                    .ok()
                    .flatten()
                    .unwrap_or_default(),
            );
        }
    }
    contents.add(envelope);
    let mut parts = Vec::new();
    for json in records(read, Kind::Table) {
        if let Ok(table) = serde_json::from_slice::<Table>(&json)
            && let Some(rows) = [table.storage_id(), table.id]
                .iter()
                .find_map(|id| contents.tables.get(id))
        {
            parts.push(match rows {
                0 => format!("table {:?}", table.qualified_name()),
                _ => format!("{rows} row(s) of table {:?}", table.qualified_name()),
            });
        }
    }
    let topics =
        records(read, Kind::Topic).filter_map(|json| serde_json::from_slice::<Topic>(&json).ok());
    for topic in topics.filter(|topic| contents.topics.contains(&topic.id)) {
        parts.push(format!("topic {:?}", topic.qualified_name()));
    }
    parts.extend(
        contents
            .commands
            .into_iter()
            .map(|(name, count)| format!("{count} {name}")),
    );
    if parts.len() > DESCRIBED_PARTS_MAX {
        parts.splice(DESCRIBED_PARTS_MAX.., ["and more".to_owned()]);
    }
    match envelope.actor.as_str() {
        "" => format!("a write of the server ({})", parts.join(", ")),
        user => format!("a write of user {user:?} ({})", parts.join(", ")),
    }
}

fn records(read: &dyn Read, kind: Kind) -> impl Iterator<Item = Vec<u8>> {
    let pairs = under(read, &kind.prefix()).map_while(Result::ok);
    pairs.filter_map(|(_, stored)| Some(versioned(&stored).ok()?.1.to_vec()))
}

impl Contents {
    fn add(&mut self, envelope: &Envelope) {
        for kind in envelope.commands.iter().filter_map(|of| of.kind.as_ref()) {
            for (event, _) in kind.events() {
                self.tables.entry(event.table_id).or_default();
                self.topics
                    .extend(event.targets.iter().map(|of| of.topic_id));
            }
            if let CommandKind::Write(write) = kind {
                let starts = write.delete_ranges.iter().map(|range| (&range.start, 0));
                for (key, count) in starts.chain(write.changes.iter().map(|of| (&of.key, 1))) {
                    let defined = || {
                        Fields::of(key)
                            .u32()
                            .ok()
                            .filter(|_| Kind::of(key) == Some(Kind::Table))
                    };
                    if let Some(id) = rows::storage_id(key).or_else(defined) {
                        let is_row = Kind::of(key) == Some(Kind::Row);
                        *self.tables.entry(id).or_default() += if is_row { count } else { 0 };
                    }
                }
            }
            if let Some((name, topic)) = name_and_topic(kind) {
                *self.commands.entry(name).or_default() += 1;
                self.topics.extend(topic);
            }
        }
    }
}

/// Returns `None` for a command that the tables describe, or that only accompanies others.
fn name_and_topic(kind: &CommandKind) -> Option<(String, Option<TopicId>)> {
    use CommandKind::*;
    let of_group =
        |name: &str, topic, group: &str| (format!("{name} of group {group:?}"), Some(topic));
    Some(match kind {
        Audit(audit) => {
            let record: AuditRecord = serde_json::from_slice(&audit.record).ok()?;
            (format!("{} {:?}", record.action, record.target), None)
        }
        Claim(of) => of_group("CONSUME", of.topic_id, &of.group),
        Ack(of) => of_group("ACK", of.topic_id, &of.group),
        Nack(of) => of_group("NACK", of.topic_id, &of.group),
        Extend(of) => of_group("EXTEND", of.topic_id, &of.group),
        Fence(of) => of_group("FENCE", of.topic_id, &of.group),
        Release(of) => of_group("release", of.topic_id, &of.group),
        Reset(of) => of_group("RESET", of.topic_id, &of.group),
        UseGroup(of) | ExpireGroup(of) => of_group("upkeep", of.topic_id, &of.group),
        TendGroup(of) => of_group("upkeep", of.topic_id, &of.group),
        ArrangeGroup(of) => of_group("new index", of.topic_id, &of.group),
        StoreStep(of) => of_group("STEP", of.message.topic_id, &of.message.group),
        Spawn(of) => of_group("SPAWN", of.message.topic_id, &of.message.group),
        Wait(of) => of_group("WAIT", of.message.topic_id, &of.message.group),
        Notify(of) => ("SIGNAL or CANCEL".to_owned(), Some(of.topic_id)),
        ClearTopic(of) => ("CLEAR".to_owned(), Some(of.topic_id)),
        Retain(of) => ("retention".to_owned(), Some(of.topic_id)),
        Redrive(of) => ("REDRIVE".to_owned(), Some(of.topic_id)),
        Publish(_) => ("PUBLISH".to_owned(), None),
        Purge(of) => (format!("PURGE of user {:?}", of.user), None),
        JobStep(of) => (format!("step of job {}", of.job_id), None),
        RegisterNode(_) => ("new node".to_owned(), None),
        CatchUp(_) => ("postings of pending rows".to_owned(), None),
        CountBytes(_) => ("count of bytes".to_owned(), None),
        Write(_) | RequireVersion(_) | AdvanceSequence(_) | CountMessages(_) | UseBytes(_)
        | Relay(_) | CompareDigest(_) => return None,
    })
}
