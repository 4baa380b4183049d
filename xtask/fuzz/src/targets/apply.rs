//! Decodes the input as log entries and applies them to a state. An entry may be rejected, or
//! return an error that would stop the node, but must not panic.

use std::sync::Arc;

use prost::Message;
use raft::apply::apply_entry;
use storage::keys::{Kind, rows};
use storage::memory::MemoryEngine;
use storage::{Batch, Engine, Snapshot};
use types::command::{
    APPLY_VERSION, Ack, BuiltEntry, Change, Claim, Command, CommandKind, Entry, Envelope, Extend,
    Fence, JobStep, Nack, Position, Release, ResetGroup, Retain, RouteTarget, RowEvent, Write,
};
use types::outcome::Outcome;
use types::schema::{PayloadMode, RowOp};
use types::value::Value;

/// Largest number of partitions in a command. A real command has the number of partitions of its
/// topic. A random one can have billions, which would take too long to apply.
const PARTITIONS_MAX: u32 = 16;

/// Applies log entries to an empty state twice, which must give the same result. If the input is
/// one entry, it is applied two times in a row. Otherwise the input is divided into two halves, and
/// each must be an entry. The second entry therefore finds the changes of the first one.
pub fn run(data: &[u8]) {
    let (first, second) = data.split_at(data.len() / 2);
    let Ok(all) = Entry::decode(data) else {
        if let (Ok(first), Ok(second)) = (Entry::decode(first), Entry::decode(second)) {
            both(vec![first, second]);
        }
        return;
    };
    both(vec![all.clone(), all]);
}

fn both(mut entries: Vec<Entry>) {
    entries.iter_mut().for_each(bound);
    let once = apply_all(&entries);
    let again = apply_all(&entries);
    assert_eq!(once, again);
}

/// Applies the entries to an empty state. Returns their outcomes and the digest. Ends early after
/// an error that would stop the node.
fn apply_all(entries: &[Entry]) -> (Vec<Outcome>, u64) {
    let mut state: Arc<dyn Snapshot> = MemoryEngine::new().snapshot();
    let (mut all, mut digest) = (Vec::new(), 0);
    for (index, entry) in (1..).zip(entries) {
        let mut batch = Batch::with_digest(Arc::clone(&state), digest);
        let members = [1, 2].into();
        match apply_entry(&mut batch, index, entry, &members) {
            Ok(outcomes) => all.extend(outcomes),
            Err(failure) => {
                assert!(
                    !failure.to_string().contains(raft::apply::PANICKED),
                    "{failure}"
                );
                return (all, digest);
            }
        }
        digest = batch.digest();
        state = Arc::new(batch);
    }
    (all, digest)
}

fn bound(entry: &mut Entry) {
    let envelopes = entry.envelopes.iter_mut();
    for command in envelopes.flat_map(|envelope| &mut envelope.commands) {
        let partitions = match &mut command.kind {
            Some(CommandKind::Claim(claim)) => &mut claim.partitions,
            Some(CommandKind::Reset(reset)) => &mut reset.partitions,
            Some(CommandKind::ClearTopic(clear)) => &mut clear.partitions,
            _ => continue,
        };
        *partitions = (*partitions).min(PARTITIONS_MAX);
    }
}

/// Returns a step of a background job that adds the row to an index.
fn job_step(row: &Change) -> JobStep {
    JobStep {
        job_id: 1,
        record: "{}".into(),
        entries: vec![BuiltEntry {
            row_key: row.key.clone(),
            version_index: 1,
            key: rows::index_prefix(Kind::Index, 1, 1).into(),
            ..BuiltEntry::default()
        }],
        read_at: Some(1),
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let lease_id = format!("{:016x}{:08x}", 1, 1);
    let group = || "g".to_owned();
    let row = Change {
        key: rows::row(1, None, &[Value::Int(1)]).into(),
        after: Some(types::row::encode(1, []).into()),
        event: Some(RowEvent {
            table_id: 1,
            op: RowOp::Insert.into(),
            message_key: "1".into(),
            targets: vec![RouteTarget {
                topic_id: 1,
                partition: 0,
                payload: PayloadMode::Full.into(),
                ..RouteTarget::default()
            }],
            ..RowEvent::default()
        }),
    };
    let write = || {
        CommandKind::Write(Write {
            delete_ranges: Vec::new(),
            changes: vec![row.clone()],
        })
    };
    let claim = || {
        CommandKind::Claim(Claim {
            topic_id: 1,
            group: group(),
            partitions: 2,
            start: Some(Position::Earliest(true).into()),
            limit: 5,
            lease_ms: 1000,
            ..Claim::default()
        })
    };
    let ack = Ack {
        topic_id: 1,
        group: group(),
        lease_id: lease_id.clone(),
        ..Ack::default()
    };
    let upto = Ack {
        upto_offset: Some(0),
        ..ack.clone()
    };
    let nack = Nack {
        topic_id: 1,
        group: group(),
        lease_id: lease_id.clone(),
        delay_ms: 5,
        ..Nack::default()
    };
    let extend = Extend {
        topic_id: 1,
        group: group(),
        lease_id: lease_id.clone(),
        lease_ms: 50,
    };
    let release = Release {
        topic_id: 1,
        group: group(),
        lease_id,
        ..Release::default()
    };
    let reset = ResetGroup {
        topic_id: 1,
        group: group(),
        partitions: 2,
        ..ResetGroup::default()
    };
    let retain = Retain {
        topic_id: 1,
        earliest: 1,
        ..Retain::default()
    };
    let lasts = [
        CommandKind::Ack(ack),
        CommandKind::Ack(upto),
        CommandKind::Nack(nack),
        CommandKind::Extend(extend),
        CommandKind::Fence(fence(&release)),
        CommandKind::Release(release),
        CommandKind::Reset(reset),
        CommandKind::Retain(retain),
        CommandKind::JobStep(job_step(&row)),
    ];
    let entry = |kinds: Vec<CommandKind>| Entry {
        apply_version: APPLY_VERSION,
        lease_time: 10,
        wall_time: 10_000,
        envelopes: kinds
            .into_iter()
            .map(|kind| Envelope {
                commands: vec![Command::from(kind)],
                ..Envelope::default()
            })
            .collect(),
    };
    let logs = lasts.map(|last| entry(vec![write(), claim(), last, claim()]).encode_to_vec());
    logs.into()
}

/// Returns a fence with the lease of a release.
fn fence(release: &Release) -> Fence {
    Fence {
        topic_id: release.topic_id,
        group: release.group.clone(),
        lease_id: release.lease_id.clone(),
    }
}
