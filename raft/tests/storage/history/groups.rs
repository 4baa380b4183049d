//! A simple model of consumer groups, with one record for each offset. It accepts every refusal
//! that is possible at all; the tests of the crate `topics` check the reasons for refusals.

use std::collections::BTreeMap;

use types::command::{
    Ack, Claim, CommandKind, Extend, Nack, Position, Release, ResetGroup, StartAt,
};
use types::outcome::{CommandResult, Grant};

use super::model::Partitions;

/// Topic, group and partition.
type GroupPartition = (u32, String, u32);

/// The delivery state of an offset that was granted and is not below the committed position.
#[derive(Clone, Debug, Default)]
struct Delivery {
    lease: Option<String>,
    /// The consumer that last released the offset. `None` if the server did.
    releaser: Option<String>,
    ready_at: u64,
    deliveries: u32,
    done: bool,
}

/// The progress of a group in a partition.
#[derive(Clone, Debug, Default)]
pub struct Progress {
    pub committed: u64,
    pub next: u64,
    consumed: bool,
    granted: BTreeMap<u64, Delivery>,
}

/// A lease that was granted at some time.
#[derive(Clone, Debug)]
pub struct Lease {
    pub key: GroupPartition,
    pub consumer: String,
}

/// All groups.
#[derive(Clone, Debug, Default)]
pub struct Groups {
    pub progress: BTreeMap<GroupPartition, Progress>,
    pub leases: BTreeMap<String, Lease>,
}

impl Progress {
    fn at(offset: u64, consumed: bool) -> Progress {
        Progress {
            committed: offset,
            next: offset,
            consumed,
            granted: BTreeMap::new(),
        }
    }

    pub fn open(&self) -> u64 {
        self.granted
            .values()
            .filter(|delivery| !delivery.done)
            .count() as u64
    }

    fn advance(&mut self) {
        while self
            .granted
            .get(&self.committed)
            .is_some_and(|delivery| delivery.done)
        {
            self.granted.remove(&self.committed);
            self.committed += 1;
        }
    }

    fn finish(&mut self, offsets: impl IntoIterator<Item = u64>) {
        for offset in offsets {
            let delivery = self
                .granted
                .get_mut(&offset)
                .expect("the offset was granted");
            delivery.done = true;
            delivery.lease = None;
        }
        self.advance();
    }

    /// Finishes all offsets below `floor`, because their messages were removed.
    fn trim(&mut self, floor: u64) {
        let removed: Vec<u64> = self.granted.range(..floor).map(|(o, _)| *o).collect();
        self.finish(removed);
        self.committed = self.committed.max(floor);
        self.next = self.next.max(floor);
    }
}

impl Groups {
    /// Removes all groups of a dropped topic.
    pub fn drop_topic(&mut self, topic: u32) {
        self.progress.retain(|(of, _, _), _| *of != topic);
        self.leases.retain(|_, lease| lease.key.0 != topic);
    }

    /// The offsets that a lease holds.
    pub fn held(&self, lease: &str) -> Vec<u64> {
        let progress = self
            .leases
            .get(lease)
            .and_then(|known| self.progress.get(&known.key));
        let granted = progress.into_iter().flat_map(|progress| &progress.granted);
        granted
            .filter(|(_, delivery)| delivery.lease.as_deref() == Some(lease))
            .map(|(offset, _)| *offset)
            .collect()
    }

    /// Applies a command to the model, and checks its result.
    pub fn apply(
        &mut self,
        partitions: &Partitions,
        at: (u64, String),
        kind: &CommandKind,
        result: &CommandResult,
    ) {
        let (now, lease_id) = at;
        match (kind, result) {
            (CommandKind::Claim(claim), CommandResult::NothingToClaim) => {
                self.ensure(partitions, claim);
                for partition in addressed(claim.partition, claim.partitions) {
                    let key = (claim.topic_id, claim.group.clone(), partition);
                    let ends = partitions.ends(claim.topic_id, partition);
                    let progress = &self.progress[&key];
                    assert!(
                        progress.next.max(ends.start) >= ends.end,
                        "there are new messages to grant"
                    );
                    let mut kept = progress.granted.range(ends.start..);
                    let waiting =
                        kept.any(|(_, delivery)| !delivery.done && delivery.ready_at <= now);
                    assert!(!waiting, "there are messages to deliver again");
                    if claim.partition.is_some() || claim.partitions == 1 {
                        self.progress_of(&key).trim(ends.start);
                    }
                }
            }
            (CommandKind::Claim(claim), CommandResult::Granted(grant)) => {
                assert_eq!(grant.lease_id, lease_id);
                self.ensure(partitions, claim);
                self.grant(partitions, now, claim, grant);
            }
            (CommandKind::Ack(ack), CommandResult::Acknowledged { committed }) => {
                let found = match ack.upto_offset {
                    Some(upto) => self.ack_upto(ack, upto),
                    None => self.ack_lease(ack),
                };
                assert_eq!(found, *committed);
            }
            (CommandKind::Nack(nack), CommandResult::Done) => self.nack(now, nack),
            (CommandKind::Extend(extend), CommandResult::Extended { expires, .. }) => {
                assert_eq!(*expires, now + extend.lease_ms);
                self.extend(extend, *expires);
            }
            (CommandKind::Release(release), CommandResult::Done) => self.release(now, release),
            (CommandKind::Reset(reset), CommandResult::Done) => self.reset(partitions, reset),
            other => panic!("wrong kind of result: {other:?}"),
        }
    }

    /// Returns true if this command must succeed in the current state.
    pub fn must_succeed(&self, partitions: &Partitions, kind: &CommandKind) -> bool {
        match kind {
            CommandKind::Claim(claim) => {
                let start = claim.start.as_ref().map(StartAt::get);
                let mut keys = addressed(claim.partition, claim.partitions)
                    .map(|partition| (claim.topic_id, claim.group.clone(), partition));
                !matches!(start, Some(Position::Offset(_)))
                    || keys.all(|key| self.progress.contains_key(&key))
            }
            CommandKind::Ack(ack) if ack.upto_offset.is_none() => {
                !ack.strict && ack.offsets.is_empty() && !self.held(&ack.lease_id).is_empty()
            }
            CommandKind::Nack(nack) => {
                !nack.strict && nack.offsets.is_empty() && !self.held(&nack.lease_id).is_empty()
            }
            CommandKind::Reset(reset) => match reset.to.as_ref().map(StartAt::get) {
                Some(Position::Offset(offset)) => addressed(reset.partition, reset.partitions)
                    .all(|p| partitions.is_start(reset.topic_id, p, offset)),
                _ => true,
            },
            CommandKind::Release(_) => true,
            _ => false,
        }
    }

    fn progress_of(&mut self, key: &GroupPartition) -> &mut Progress {
        self.progress
            .get_mut(key)
            .expect("the group has a position")
    }

    fn ensure(&mut self, partitions: &Partitions, claim: &Claim) {
        let start = claim
            .start
            .as_ref()
            .map_or(Position::Latest(true), StartAt::get);
        for partition in addressed(claim.partition, claim.partitions) {
            let offset = partitions.resolve(claim.topic_id, partition, start);
            let key = (claim.topic_id, claim.group.clone(), partition);
            self.progress
                .entry(key)
                .or_insert_with(|| Progress::at(offset, true));
        }
    }

    fn grant(&mut self, partitions: &Partitions, now: u64, claim: &Claim, grant: &Grant) {
        let asked = claim.partition.unwrap_or(grant.partition);
        assert_eq!(grant.partition, asked);
        let key = (claim.topic_id, claim.group.clone(), asked);
        let ends = partitions.ends(claim.topic_id, asked);
        let progress = self.progress_of(&key);
        progress.trim(ends.start);
        progress.consumed = true;
        let mut count = 0;
        for range in &grant.ranges {
            for offset in range.start..range.end {
                count += 1;
                assert!(
                    ends.contains(&offset),
                    "{offset} is not an offset of a message"
                );
                if offset == progress.next {
                    progress.next += 1;
                    progress.granted.insert(offset, Delivery::default());
                }
                let delivery = progress.granted.get_mut(&offset);
                let delivery =
                    delivery.expect("a granted offset is the next new one, or not finished yet");
                assert!(
                    !delivery.done && delivery.ready_at <= now,
                    "{offset} is finished or leased"
                );
                delivery.deliveries += 1;
                assert_eq!(delivery.deliveries, range.deliveries);
                delivery.lease = Some(grant.lease_id.clone());
                delivery.ready_at = grant.expires;
            }
        }
        assert!((1..=claim.limit).contains(&count), "{count} granted");
        assert_eq!(grant.expires, now + claim.lease_ms);
        let consumer = claim.consumer_id.clone();
        let lease = Lease { key, consumer };
        let before = self.leases.insert(grant.lease_id.clone(), lease);
        assert!(before.is_none(), "the lease id was used before");
    }

    /// The offsets of a request that the lease holds. Without offsets a request means all of them.
    fn selected(&self, lease: &str, offsets: &[u64]) -> Vec<u64> {
        let mut held = self.held(lease);
        held.retain(|offset| offsets.is_empty() || offsets.contains(offset));
        held
    }

    fn ack_lease(&mut self, ack: &Ack) -> u64 {
        let selected = self.selected(&ack.lease_id, &ack.offsets);
        let key = self.leases[&ack.lease_id].key.clone();
        let progress = self.progress_of(&key);
        progress.finish(selected);
        progress.committed
    }

    fn ack_upto(&mut self, ack: &Ack, upto: u64) -> u64 {
        let key = (ack.topic_id, ack.group.clone(), ack.partition);
        let leases = &self.leases;
        let progress = self
            .progress
            .entry(key)
            .or_insert_with(|| Progress::at(upto + 1, false));
        if !progress.consumed {
            progress.committed = progress.committed.max(upto + 1);
            progress.next = progress.committed;
            return progress.committed;
        }
        let holder = progress.granted.get(&upto).and_then(|of| of.lease.as_ref());
        let has_name = !ack.consumer_id.is_empty();
        let upto = progress.granted.range(..=upto);
        let allowed = upto.filter(|(_, delivery)| match &delivery.lease {
            None => has_name && delivery.releaser.as_ref() == Some(&ack.consumer_id),
            Some(lease) => {
                leases[lease].consumer == ack.consumer_id && (has_name || holder == Some(lease))
            }
        });
        let offsets: Vec<u64> = allowed.map(|(offset, _)| *offset).collect();
        progress.finish(offsets);
        progress.committed
    }

    fn give_back(&mut self, lease: &str, offsets: &[u64], ready_at: u64, undone: u32) {
        let Lease { key, consumer } = self.leases[lease].clone();
        let progress = self.progress_of(&key);
        for offset in offsets {
            let delivery = progress
                .granted
                .get_mut(offset)
                .expect("the lease holds it");
            delivery.lease = None;
            delivery.releaser = (undone == 0).then(|| consumer.clone());
            delivery.ready_at = ready_at;
            delivery.deliveries -= undone;
        }
    }

    fn nack(&mut self, now: u64, nack: &Nack) {
        let selected = self.selected(&nack.lease_id, &nack.offsets);
        self.give_back(&nack.lease_id, &selected, now + nack.delay_ms, 0);
    }

    fn extend(&mut self, extend: &Extend, expires: u64) {
        let key = self.leases[&extend.lease_id].key.clone();
        let held = self.held(&extend.lease_id);
        let progress = self.progress_of(&key);
        for offset in held {
            progress
                .granted
                .get_mut(&offset)
                .expect("the lease holds it")
                .ready_at = expires;
        }
    }

    fn release(&mut self, now: u64, release: &Release) {
        let mut selected = self.held(&release.lease_id);
        selected.retain(|offset| *offset >= release.from_offset);
        if selected.is_empty() {
            return;
        }
        self.give_back(&release.lease_id, &selected, now, 1);
        let key = self.leases[&release.lease_id].key.clone();
        let progress = self.progress_of(&key);
        while let Some((last, delivery)) = progress.granted.last_key_value() {
            if delivery.done || delivery.lease.is_some() || delivery.deliveries > 0 {
                break;
            }
            progress.next = *last;
            progress.granted.pop_last();
        }
    }

    fn reset(&mut self, partitions: &Partitions, reset: &ResetGroup) {
        let to = reset
            .to
            .as_ref()
            .map_or(Position::Latest(true), StartAt::get);
        for partition in addressed(reset.partition, reset.partitions) {
            let offset = partitions.resolve(reset.topic_id, partition, to);
            let key = (reset.topic_id, reset.group.clone(), partition);
            let consumed = self
                .progress
                .get(&key)
                .is_some_and(|progress| progress.consumed);
            self.progress.insert(key, Progress::at(offset, consumed));
        }
    }
}

fn addressed(partition: Option<u32>, partitions: u32) -> std::ops::Range<u32> {
    partition.map_or(0..partitions, |one| one..one + 1)
}
