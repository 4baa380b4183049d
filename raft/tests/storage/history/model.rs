//! A simple model of the state, made of maps: records by key, messages by offset, responses by
//! idempotency key, and the positions of consumer groups.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use raft::Stamps;
use raft::apply::idempotency;
use storage::keys::{Kind, catalog, topics as keys};
use storage::{Pair, Read};
use types::ErrorCode;
use types::command::{
    Change, CommandKind, Entry, Envelope, Expectation, ExpectationKind, Idempotency, Position,
    RegisterNode, RowEvent, Write,
};
use types::ids::Version;
use types::limits::{IDEMPOTENCY_KEEP_MS, NODE_ID_MAX};
use types::outcome::{AppendedRange, Applied, CommandResult, Outcome, Rejection, Replayed};
use types::schema::{PayloadMode, RowOp};

use super::groups::Groups;
use crate::support::dump;

/// A message, without its topic, partition and offset.
#[derive(Clone, Debug, PartialEq)]
struct Message {
    op: i32,
    payload: i32,
    version: Version,
    wall_time: i64,
    table: u32,
    user: String,
    key: String,
    before: Option<Vec<u8>>,
    after: Option<Vec<u8>>,
}

/// The messages of a partition, with offsets from `earliest` to before `next`.
#[derive(Clone, Debug, Default)]
struct Partition {
    earliest: u64,
    next: u64,
    messages: BTreeMap<u64, Message>,
}

/// All partitions of all topics.
#[derive(Clone, Debug, Default)]
pub struct Partitions(BTreeMap<(u32, u32), Partition>);

/// The stored response of an idempotency key.
#[derive(Clone, Debug)]
struct StoredAnswer {
    hash: Bytes,
    replayed: Replayed,
    wall_time: i64,
}

/// The expected state after a number of log entries.
#[derive(Clone, Debug, Default)]
pub struct Model {
    /// The records that are stored as they were sent: rows, definitions, audit records and node
    /// ids.
    pub records: BTreeMap<Vec<u8>, Vec<u8>>,
    pub partitions: Partitions,
    pub groups: Groups,
    /// By actor, key and ordinal.
    answers: BTreeMap<(String, String, u32), StoredAnswer>,
    pub members: BTreeSet<u64>,
    /// Topic ids that were dropped. These tests reuse the ids, unlike a real cluster. A retention
    /// command planned for the dropped topic then subtracts wrong sizes, so sizes are not checked.
    reused_topics: BTreeSet<u32>,
    pub now_ms: u64,
    wall_time: i64,
}

/// The version of the next change in an entry.
struct NextVersion {
    index: u64,
    ordinal: u32,
}

impl NextVersion {
    fn take(&mut self) -> Version {
        self.ordinal += 1;
        Version {
            index: self.index,
            ordinal: self.ordinal - 1,
        }
    }
}

impl Partitions {
    /// The offsets of the stored messages.
    pub fn ends(&self, topic: u32, partition: u32) -> Range<u64> {
        let found = self.0.get(&(topic, partition));
        found.map_or(0..0, |partition| partition.earliest..partition.next)
    }

    pub fn is_start(&self, topic: u32, partition: u32, offset: u64) -> bool {
        let ends = self.ends(topic, partition);
        ends.contains(&offset) || ends.end == offset
    }

    pub fn resolve(&self, topic: u32, partition: u32, position: Position) -> u64 {
        let ends = self.ends(topic, partition);
        match position {
            Position::Latest(_) => ends.end,
            Position::Earliest(_) => ends.start,
            Position::Offset(offset) => offset,
            Position::Timestamp(time) => {
                let messages = self.0.get(&(topic, partition)).map(|found| &found.messages);
                let mut messages = messages.into_iter().flatten();
                let first = messages.find(|(_, message)| message.wall_time >= time);
                first.map_or(ends.end, |(offset, _)| *offset)
            }
        }
    }

    fn append(
        &mut self,
        at: Version,
        wall_time: i64,
        change: &Change,
        event: &RowEvent,
    ) -> Vec<(u32, u32, u64)> {
        let mut appended = Vec::new();
        for target in &event.targets {
            let partition = self
                .0
                .entry((target.topic_id, target.partition))
                .or_default();
            let is_delete = event.op == i32::from(RowOp::Delete);
            let is_diff = event.op == i32::from(RowOp::Update)
                && target.payload == i32::from(PayloadMode::Diff);
            let image = |image: &Option<Bytes>| image.as_ref().map(|bytes| bytes.to_vec());
            let message = Message {
                op: event.op,
                payload: target.payload,
                version: at,
                wall_time,
                table: event.table_id,
                user: event.user.clone(),
                key: event.message_key.clone(),
                before: image(&event.before).filter(|_| is_delete || is_diff),
                after: image(&change.after).filter(|_| !is_delete),
            };
            appended.push((target.topic_id, target.partition, partition.next));
            partition.messages.insert(partition.next, message);
            partition.next += 1;
        }
        appended
    }

    fn raise(&mut self, topic: u32, partition: u32, floor: u64) {
        if let Some(found) = self.0.get_mut(&(topic, partition)) {
            found.earliest = found.earliest.max(floor.min(found.next));
            found.messages = found.messages.split_off(&found.earliest);
        }
    }
}

impl Model {
    /// The version and the value of a key.
    pub fn value(&self, key: &[u8]) -> Option<(Version, &[u8])> {
        Version::split(self.records.get(key)?)
    }

    /// Applies an entry to the model, and checks its outcomes.
    pub fn apply(&mut self, index: u64, entry: &Entry, outcomes: &[Outcome]) {
        assert_eq!(entry.envelopes.len(), outcomes.len());
        self.now_ms = entry.lease_time;
        self.wall_time = entry.wall_time;
        let mut next = NextVersion { index, ordinal: 0 };
        for (envelope, outcome) in entry.envelopes.iter().zip(outcomes) {
            self.apply_envelope(&mut next, envelope, outcome);
        }
    }

    fn apply_envelope(&mut self, next: &mut NextVersion, envelope: &Envelope, outcome: &Outcome) {
        if let Some(known) = self.stored_outcome(envelope) {
            assert_eq!(*outcome, known);
            return;
        }
        let miss = envelope.expectations.iter().find(|e| !self.holds(e));
        if let Some(miss) = miss {
            let key = miss.key.clone();
            assert_eq!(*outcome, Outcome::Rejected(Rejection::Stale { key }));
            return;
        }
        match outcome {
            Outcome::Applied(Applied { index, results }) => {
                assert_eq!(
                    (*index, results.len()),
                    (next.index, envelope.commands.len())
                );
                for (command, result) in envelope.commands.iter().zip(results) {
                    self.run(next, command.kind.as_ref().unwrap(), result);
                }
                self.store_answer(next.index, envelope, results);
            }
            Outcome::Rejected(Rejection::Refused { command, error }) => {
                let kind = envelope.commands[*command].kind.as_ref().unwrap();
                if let CommandKind::RegisterNode(register) = kind {
                    // The model does not apply earlier commands of a refused envelope, which may
                    // have used the id.
                    let alone = *command == 0;
                    assert!(!alone || self.node_id_for(register).is_none());
                    assert_eq!(error.code, ErrorCode::Conflict);
                } else {
                    let must_succeed = self.groups.must_succeed(&self.partitions, kind);
                    assert!(
                        *command > 0 || !must_succeed,
                        "{kind:?} was refused: {error}"
                    );
                }
                for refused in &envelope.commands[..=*command] {
                    skip(next, refused.kind.as_ref().unwrap());
                }
            }
            other => panic!("{other:?} for {envelope:?}"),
        }
    }

    fn stored_outcome(&self, envelope: &Envelope) -> Option<Outcome> {
        let request = envelope.idempotency.as_ref()?;
        let stored = self.answers.get(&answer_key(envelope, request))?;
        let keep_us = i64::try_from(IDEMPOTENCY_KEEP_MS).unwrap() * 1000;
        if self.wall_time - stored.wall_time >= keep_us {
            return None;
        }
        Some(match stored.hash == request.request_hash {
            true => Outcome::Replayed(stored.replayed.clone()),
            false => Outcome::Rejected(Rejection::KeyReused),
        })
    }

    fn store_answer(&mut self, index: u64, envelope: &Envelope, results: &[CommandResult]) {
        let Some(request) = &envelope.idempotency else {
            return;
        };
        let written = results.iter().filter_map(|result| match result {
            CommandResult::Written(ranges) => Some(ranges.clone()),
            _ => None,
        });
        let stored = StoredAnswer {
            hash: request.request_hash.clone(),
            replayed: Replayed {
                index,
                answer: request.answer.clone(),
                messages: written.flatten().collect(),
                reached: Vec::new(),
            },
            wall_time: self.wall_time,
        };
        self.answers.insert(answer_key(envelope, request), stored);
    }

    fn holds(&self, expectation: &Expectation) -> bool {
        let key = &expectation.key[..];
        let version = |key| self.value(key).map(|(version, _)| version);
        let under = || {
            let from = self.records.range(key.to_vec()..);
            from.take_while(|(found, _)| found.starts_with(key))
        };
        match ExpectationKind::try_from(expectation.kind).unwrap() {
            ExpectationKind::Version => version(key).is_some_and(|version| {
                (version.index, version.ordinal)
                    == (expectation.version_index, expectation.version_ordinal)
            }),
            ExpectationKind::Value => self
                .value(key)
                .is_some_and(|(_, value)| value[..] == expectation.value),
            ExpectationKind::Absent => !self.records.contains_key(key),
            ExpectationKind::Exists => self.records.contains_key(key),
            ExpectationKind::PrefixEmpty => under().next().is_none(),
            ExpectationKind::RangeUnchanged => {
                let in_range = || {
                    let from = self.records.range(key.to_vec()..);
                    from.take_while(|(found, _)| found[..] < expectation.end[..])
                };
                in_range().count() as u64 == expectation.count
                    && in_range().all(|(found, _)| {
                        version(found).unwrap().index <= expectation.version_index
                    })
            }
            ExpectationKind::PrefixUnchanged => {
                under().count() as u64 == expectation.count
                    && under().all(|(found, _)| {
                        version(found).unwrap().index <= expectation.version_index
                    })
            }
        }
    }

    fn run(&mut self, next: &mut NextVersion, kind: &CommandKind, result: &CommandResult) {
        match (kind, result) {
            (CommandKind::Write(write), CommandResult::Written(ranges)) => {
                let expected = self.write(next, write);
                assert_eq!(offsets_of(ranges), expected);
            }
            (CommandKind::Audit(audit), CommandResult::Done) => {
                let at = next.take();
                let key = catalog::audit(audit.section(), at.index, at.ordinal);
                self.records.insert(key.into(), audit.record.to_vec());
            }
            (CommandKind::RegisterNode(register), CommandResult::NodeRegistered(id)) => {
                assert_eq!(self.node_id_for(register), Some(*id));
                let nonce = &register.nonce;
                self.records
                    .insert(catalog::node(*id).into(), nonce.to_vec());
                let number = id.to_be_bytes().to_vec();
                self.records
                    .insert(catalog::node_nonce(nonce).into(), number);
            }
            (CommandKind::ClearTopic(clear), CommandResult::Done) => {
                for partition in 0..clear.partitions {
                    self.partitions.raise(clear.topic_id, partition, u64::MAX);
                }
            }
            (CommandKind::Retain(retain), CommandResult::Done) => {
                let ends = self.partitions.ends(retain.topic_id, retain.partition);
                if ends.start == retain.from {
                    let floor = retain.earliest;
                    self.partitions
                        .raise(retain.topic_id, retain.partition, floor);
                }
            }
            (CommandKind::CompareDigest(_), CommandResult::Done) => {}
            (kind, result) => {
                let at = next.take();
                let lease_id = format!("{:016x}{:08x}", at.index, at.ordinal);
                let at = (self.now_ms, lease_id);
                self.groups.apply(&self.partitions, at, kind, result);
            }
        }
    }

    /// Applies a write. Returns topic, partition and offset of all its messages, sorted.
    fn write(&mut self, next: &mut NextVersion, write: &Write) -> Vec<(u32, u32, u64)> {
        for range in &write.delete_ranges {
            self.records
                .retain(|key, _| key[..] < range.start[..] || key[..] >= range.end[..]);
            let is_topic = |topic: u32| range.start[..] == keys::messages_prefix(topic)[..];
            let known: BTreeSet<u32> = (0..8).filter(|topic| is_topic(*topic)).collect();
            for topic in known {
                self.partitions.0.retain(|(of, _), _| *of != topic);
                self.groups.drop_topic(topic);
                self.reused_topics.insert(topic);
            }
        }
        let mut appended = Vec::new();
        for change in &write.changes {
            let at = next.take();
            let key = change.key.to_vec();
            match &change.after {
                Some(value) => self
                    .records
                    .insert(key, [&at.to_bytes()[..], value].concat()),
                None => self.records.remove(&key),
            };
            if let Some(event) = &change.event {
                let partitions = &mut self.partitions;
                appended.extend(partitions.append(at, self.wall_time, change, event));
            }
        }
        appended.sort_unstable();
        appended
    }

    /// The id that a node gets. None if the request must be refused.
    fn node_id_for(&self, register: &RegisterNode) -> Option<u64> {
        let number = |bytes: &Vec<u8>| u64::from_be_bytes(bytes[..].try_into().unwrap());
        if let Some(given) = self.records.get(&*catalog::node_nonce(&register.nonce)) {
            return Some(number(given));
        }
        let nonces = self.records.iter();
        let given: BTreeSet<u64> = nonces
            .filter(|(key, _)| Kind::of(key) == Some(Kind::NodeNonce))
            .map(|(_, value)| number(value))
            .collect();
        match register.requested_id {
            0 => {
                let highest = given.iter().chain(&self.members).max();
                let next = highest.map_or(1, |id| id + 1);
                (next <= NODE_ID_MAX).then_some(next)
            }
            id => {
                let is_member = !given.is_empty() && self.members.contains(&id);
                let is_free = !is_member && !given.contains(&id);
                (id <= NODE_ID_MAX && is_free).then_some(id)
            }
        }
    }

    /// Checks that `state` equals this model.
    pub fn check(&self, state: &dyn Read) {
        let stored: BTreeMap<Vec<u8>, Vec<u8>> =
            dump(state).into_iter().filter(is_plain_record).collect();
        assert_eq!(stored, self.records);
        for (topic, partition) in self.partitions.0.keys() {
            self.check_partition(state, *topic, *partition);
        }
        let positions: Vec<_> = topics::groups::positions(state, None)
            .map(|found| found.unwrap())
            .map(|p| {
                (
                    (p.topic_id, p.group, p.partition),
                    (p.committed, p.next, p.in_flight),
                )
            })
            .collect();
        let groups = self.groups.progress.iter();
        let expected: Vec<_> = groups
            .map(|(next, work)| (next.clone(), (work.committed, work.next, work.open())))
            .collect();
        assert_eq!(positions, expected);
        for ((actor, key, ordinal), stored) in &self.answers {
            let now = Stamps {
                lease_time: u64::try_from(stored.wall_time / 1_000).unwrap(),
                wall_time: stored.wall_time,
            };
            let found = idempotency::lookup(state, actor, key, *ordinal, now).unwrap();
            let keep_us = i64::try_from(IDEMPOTENCY_KEEP_MS).unwrap() * 1000;
            if let Some(found) = found {
                let answer = found.answer_to(&stored.hash);
                assert_eq!(answer, Outcome::Replayed(stored.replayed.clone()));
            } else {
                assert!(
                    self.wall_time - stored.wall_time >= keep_us,
                    "the answer of {key} was removed too early"
                );
            }
        }
    }

    fn check_partition(&self, state: &dyn Read, topic: u32, partition: u32) {
        let expected = &self.partitions.0[&(topic, partition)];
        let tail = topics::fetch::tail(state, topic, partition).unwrap();
        assert_eq!(
            (tail.earliest, tail.next),
            (expected.earliest, expected.next)
        );
        let all = topics::fetch::fetch(state, topic, partition, 0, u32::MAX, usize::MAX).unwrap();
        let bytes: usize = all.iter().map(|message| message.raw().len()).sum();
        assert!(tail.bytes == bytes as u64 || self.reused_topics.contains(&topic));
        let found: BTreeMap<u64, Message> = all
            .iter()
            .map(|fetched| {
                let message = fetched.message().unwrap();
                let message = Message {
                    op: message.op.into(),
                    payload: message.payload.into(),
                    version: message.version,
                    wall_time: message.wall_time,
                    table: message.table_id,
                    user: message.user.to_owned(),
                    key: message.key.to_owned(),
                    before: message.before.map(<[u8]>::to_vec),
                    after: message.after.map(<[u8]>::to_vec),
                };
                (fetched.offset, message)
            })
            .collect();
        assert_eq!(found, expected.messages);
    }
}

fn answer_key(envelope: &Envelope, request: &Idempotency) -> (String, String, u32) {
    (envelope.actor.clone(), request.key.clone(), request.ordinal)
}

/// Skips the versions of a refused command, which are not reused.
fn skip(next: &mut NextVersion, kind: &CommandKind) {
    match kind {
        CommandKind::Write(write) => next.ordinal += write.changes.len() as u32,
        CommandKind::RegisterNode(_)
        | CommandKind::ClearTopic(_)
        | CommandKind::Retain(_)
        | CommandKind::CompareDigest(_)
        | CommandKind::RequireVersion(_) => {}
        _ => next.ordinal += 1,
    }
}

fn offsets_of(ranges: &[AppendedRange]) -> Vec<(u32, u32, u64)> {
    let offsets = |range: &AppendedRange| {
        let AppendedRange {
            topic_id,
            partition,
            first_offset,
            count,
        } = *range;
        (first_offset..first_offset + count).map(move |offset| (topic_id, partition, offset))
    };
    let mut all: Vec<_> = ranges.iter().flat_map(offsets).collect();
    all.sort_unstable();
    all
}

/// Returns true for the records in `Model::records`.
fn is_plain_record((key, _): &Pair) -> bool {
    let kind = Kind::of(key).expect("a key of the state");
    (Kind::Counter..=Kind::UniqueIndex).contains(&kind)
}
