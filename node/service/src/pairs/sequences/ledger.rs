//! The promises to workers: a finished message stays finished unless RESET or REDRIVE asks for it,
//! a step commits once, and a signal reaches the job that waits for it. The ledger also runs the
//! checks of [`Families`] and [`shares`].

use std::collections::{BTreeMap, BTreeSet};

use storage::Read;
use storage::keys::topics as keys;
use topics::{fetch, groups};
use types::command::{CommandKind, LeasedMessage, Notify, Position, Redrive, ResetGroup};
use types::ids::{Offset, TopicId};
use types::outcome::{CommandResult, Grant};
use types::pending::{PendingMessage, PendingState};
use types::steps::StepState;

use super::families::Families;
use super::queues::{Id, Reached, is_leased, message, pending};
use super::shares;
use crate::pairs::database::Commit;

#[derive(Default)]
struct Job {
    /// The last lease, until its worker lets the message go.
    lease: Option<String>,
    is_finished: bool,
    is_acknowledged: bool,
    /// The situation that a child's outcome reaches, if it arrives before the next delivery.
    situation: Option<&'static str>,
    steps: BTreeSet<String>,
    /// The signal of a wait that has no result yet.
    awaited: Option<String>,
}

#[derive(Default)]
pub struct Ledger {
    jobs: BTreeMap<Id, Job>,
    /// The messages that have begun again, so that a dead letter may have other steps.
    repeated: BTreeSet<Id>,
    /// The messages of groups that were dropped. A new group of that name can get their letters.
    dropped: BTreeSet<Id>,
    families: Families,
    /// The group of the last lease.
    pub last_group: String,
    /// The topic of the last lease.
    pub last_topic: TopicId,
    /// The users of the messages of the last lease.
    pub last_users: Vec<String>,
}

impl Ledger {
    pub fn add(&mut self, commit: &Commit) -> Result<(), String> {
        for (command, result) in &commit.commands {
            let kind = command.kind.as_ref().unwrap();
            if let CommandKind::Claim(claim) = kind {
                shares::check(&*commit.after, claim, result, &mut self.families.reached)?;
            }
            self.command(commit, kind, result)?;
        }
        let is_dropped = |id: &Id, _: &mut Job| {
            groups::position(&*commit.after, id.0, &id.1, id.2)
                .unwrap()
                .is_none()
        };
        for (id, _) in self.jobs.extract_if(.., is_dropped) {
            self.repeated.insert(id.clone());
            self.dropped.insert(id);
        }
        let situation = |id: &Id| self.jobs.get(id)?.situation;
        self.families.settle(commit, &situation)?;
        for (id, job) in &self.jobs {
            if let Some(lease) = &job.lease {
                self.families.probe(commit, id, lease)?;
            }
        }
        Ok(())
    }

    pub fn reached(self) -> Reached {
        self.families.reached
    }

    fn command(
        &mut self,
        commit: &Commit,
        kind: &CommandKind,
        result: &CommandResult,
    ) -> Result<(), String> {
        match (kind, result) {
            (CommandKind::Claim(claim), CommandResult::Granted(grant)) => {
                return self.grant(&*commit.after, (claim.topic_id, &claim.group), grant);
            }
            // It can be about the messages of several leases.
            (CommandKind::Ack(ack), _) if ack.upto_offset.is_some() => {
                for (id, job) in &mut self.jobs {
                    if id.1 == ack.group && id.2 == ack.partition && Some(id.3) <= ack.upto_offset {
                        job.steps.clear();
                        job.lease = None;
                    }
                }
            }
            (CommandKind::Ack(ack), _) => {
                for job in self.held(&ack.lease_id, &ack.offsets) {
                    *job = Job::finished();
                }
            }
            (CommandKind::Nack(nack), _) => {
                for job in self.held(&nack.lease_id, &nack.offsets) {
                    job.lease = None;
                    job.is_finished |= nack.rejects;
                    job.situation = nack.rejects.then_some("an outcome for a dead letter");
                }
            }
            (CommandKind::StoreStep(step), _) => {
                if let Some(id) = self.leased(&*commit.before, &step.message) {
                    self.families.go_on(&id);
                }
                if let [job] =
                    &mut self.held(&step.message.lease_id, step.message.offset.as_slice())[..]
                    && !job.steps.insert(step.name.clone())
                {
                    return Err(format!("step {} commits twice", step.name));
                }
            }
            (CommandKind::Spawn(spawn), _) => {
                let id = self.leased(&*commit.before, &spawn.message);
                let id = id.ok_or("a job without a lease spawns a child")?;
                let job = self.jobs.entry(id.clone()).or_default();
                if !job.steps.insert(spawn.name.clone()) {
                    return Err(format!("child {} is spawned twice", spawn.name));
                }
                return self.families.spawn(commit, &id, spawn);
            }
            (CommandKind::Wait(wait), CommandResult::Step(step)) => {
                if let Some(id) = self.leased(&*commit.before, &wait.message) {
                    self.families.wait(commit, &id, wait, step);
                }
                let waits = step.state() == StepState::Waiting;
                for job in self.held(&wait.message.lease_id, wait.message.offset.as_slice()) {
                    job.awaited = waits.then(|| step.signal.clone());
                    job.lease.take_if(|_| waits);
                }
            }
            (CommandKind::Notify(notify), _) => return self.notify(commit, notify),
            (CommandKind::Reset(reset), _) => {
                self.families.reset(reset);
                self.reset(commit, reset);
            }
            (CommandKind::Redrive(redrive), _) => return self.redrive(commit, redrive),
            _ => {}
        }
        Ok(())
    }

    /// Returns the jobs of a lease that have these offsets, or all if there are none.
    fn held(&mut self, lease: &str, offsets: &[Offset]) -> Vec<&mut Job> {
        let named = self
            .jobs
            .iter_mut()
            .filter(|(id, _)| offsets.is_empty() || offsets.contains(&id.3));
        named
            .map(|(_, job)| job)
            .filter(|job| job.lease.as_deref() == Some(lease))
            .collect()
    }

    /// Returns the message that a statement names, if its group has options.
    fn leased(&self, state: &dyn Read, named: &LeasedMessage) -> Option<Id> {
        let found = self.jobs.iter().find(|(id, job)| {
            job.lease.as_ref() == Some(&named.lease_id)
                && named.offset.is_none_or(|offset| offset == id.3)
                && message(state, id).is_some_and(|of| is_leased(&of))
        });
        found.map(|(id, _)| id.clone())
    }

    fn grant(
        &mut self,
        state: &dyn Read,
        (topic_id, group): (TopicId, &str),
        grant: &Grant,
    ) -> Result<(), String> {
        group.clone_into(&mut self.last_group);
        (self.last_topic, self.last_users) = (topic_id, Vec::new());
        for offset in grant.ranges.iter().flat_map(|range| range.start..range.end) {
            let id = (topic_id, group.to_owned(), grant.partition, offset);
            self.last_users
                .extend(message(state, &id).map(|of| of.user));
            let job = self.jobs.entry(id).or_default();
            if job.is_finished {
                return Err(format!("group {group} gets the finished offset {offset}"));
            }
            (job.lease, job.situation) = (Some(grant.lease_id.clone()), None);
            let message = LeasedMessage {
                topic_id,
                group: group.to_owned(),
                lease_id: grant.lease_id.clone(),
                offset: Some(offset),
            };
            let stored = groups::steps(state, &message).unwrap().unwrap();
            if !job
                .steps
                .is_subset(&stored.into_iter().map(|step| step.name).collect())
            {
                return Err(format!("offset {offset} of group {group} has lost steps"));
            }
        }
        Ok(())
    }

    fn notify(&mut self, commit: &Commit, notify: &Notify) -> Result<(), String> {
        let (before, after) = (
            pending(&*commit.before, notify.topic_id),
            pending(&*commit.after, notify.topic_id),
        );
        let cancel = Notify {
            signal: None,
            user: Some(notify.user.clone().unwrap_or_default()),
            ..notify.clone()
        };
        let shown = groups::jobs(&*commit.before, &cancel).unwrap();
        // For each group, true if the signal has reached a job that waits for it, or need not.
        let mut is_received: BTreeMap<&str, bool> = BTreeMap::new();
        for (id, message) in &before {
            let options = groups::options(&*commit.before, id.0, &id.1)
                .unwrap()
                .unwrap();
            let is_admitted = message.user.is_empty() && notify.reaches_ownerless == Some(true);
            if message.key != notify.key
                || !(is_admitted || message.user == notify.user.clone().unwrap_or_default())
                || !options.ordered_by_key
                || (notify.needs_user_signals && !options.user_signals)
                || storage::purges::is_unfinished(&*commit.before, &notify.sender).unwrap()
            {
                continue;
            }
            let is_this = |of: &groups::Job| {
                (&of.group, of.partition, of.offset) == (&id.1, id.2, id.3) && of.state != "failed"
            };
            if shown.as_ref().is_ok_and(|all| !all.iter().any(is_this)) {
                return Err(format!(
                    "SHOW JOBS misses offset {} of group {}",
                    id.3, id.1
                ));
            }
            let job = self.jobs.entry(id.clone()).or_default();
            match &notify.signal {
                None => job.is_finished = true,
                Some(signal) if job.awaited.as_ref() == Some(&signal.name) => {
                    let waits = after
                        .get(id)
                        .is_some_and(|of| of.state == PendingState::Waiting);
                    *is_received.entry(&id.1).or_default() |= !waits;
                }
                Some(_) => {}
            }
        }
        check_unindexed(commit, notify, &before)?;
        if notify.signal.is_none() {
            for child in self.families.cancel(commit, notify)? {
                self.jobs.entry(child).or_default().is_finished = true;
            }
        }
        match is_received.iter().find(|(_, is_received)| !**is_received) {
            Some((group, _)) => Err(format!("the job of group {group} misses its signal")),
            None => Ok(()),
        }
    }

    fn reset(&mut self, commit: &Commit, reset: &ResetGroup) {
        let before = &*commit.before;
        let (topic, open) = (reset.topic_id, pending(before, reset.topic_id));
        let is_queue = groups::options(before, topic, &reset.group)
            .unwrap()
            .is_some();
        for partition in
            (0..reset.partitions).filter(|at| reset.partition.is_none_or(|one| one == *at))
        {
            let tail = fetch::tail(before, topic, partition).unwrap();
            let position = match reset.to.as_ref().unwrap().get() {
                Position::Earliest(_) => tail.earliest,
                Position::Latest(_) => tail.next,
                Position::Offset(offset) => offset,
                Position::Timestamp(at) => fetch::offset_at(before, topic, partition, at).unwrap(),
            };
            let to = reset.to.as_ref().unwrap().get();
            let has_copies = is_queue
                && position == tail.earliest
                && matches!(to, Position::Earliest(_) | Position::Timestamp(_));
            let after = groups::position(&*commit.after, topic, &reset.group, partition).unwrap();
            let position = match after.filter(|_| has_copies) {
                Some(after) => after.committed.min(position),
                None => position,
            };
            for offset in 0..tail.next {
                let id = (topic, reset.group.clone(), partition, offset);
                let job = self.jobs.entry(id.clone()).or_default();
                let is_open = if is_queue {
                    open.contains_key(&id)
                } else {
                    !job.is_finished
                };
                job.lease = None;
                job.situation = Some("an outcome for a parent that was reset");
                if offset < position || !is_open {
                    *job = Job {
                        is_finished: offset < position,
                        ..Job::default()
                    };
                    self.repeated.insert(id);
                }
            }
        }
    }

    fn redrive(&mut self, commit: &Commit, redrive: &Redrive) -> Result<(), String> {
        let before = &*commit.before;
        for letter in &redrive.letters {
            let key = keys::message(redrive.topic_id, letter.partition, letter.offset);
            if let Some(stored) = before.get(&key).unwrap()
                && let found = topics::message::decode(&key, &stored).unwrap()
                && let Some(origin) = found.notes().unwrap().origin
                && !storage::purges::is_unfinished(before, &found.author().unwrap()).unwrap()
            {
                let id = (
                    origin.topic_id,
                    origin.group,
                    origin.partition,
                    origin.offset,
                );
                let job = self.jobs.entry(id.clone()).or_default();
                if std::mem::take(&mut job.is_acknowledged) && !self.dropped.contains(&id) {
                    return Err(format!("REDRIVE repeats the finished job {id:?}"));
                }
                (job.is_finished, job.situation) = (false, None);
                if self.repeated.contains(&id) {
                    job.steps.clear();
                }
                self.families.redrive(commit, &id);
            }
        }
        Ok(())
    }
}

/// A cancel must not leave a job of its key beyond the index, nor a signal the only ones.
fn check_unindexed(
    commit: &Commit,
    notify: &Notify,
    indexed: &BTreeMap<Id, PendingMessage>,
) -> Result<(), String> {
    let (state, topic) = (&*commit.before, notify.topic_id);
    let sender = (notify.user.as_deref().unwrap_or_default(), &*notify.key);
    for at in groups::positions(state, Some(topic)).map(Result::unwrap) {
        let options = groups::options(state, topic, &at.group)
            .unwrap()
            .unwrap_or_default();
        let has_indexed = indexed
            .iter()
            .any(|(id, of)| id.1 == at.group && (&*of.user, &*of.key) == sender);
        if !options.ordered_by_key
            || (notify.needs_user_signals && !options.user_signals)
            || (notify.signal.is_some() && has_indexed)
        {
            continue;
        }
        let from = at
            .next
            .max(fetch::tail(state, topic, at.partition).unwrap().earliest);
        for found in fetch::fetch(state, topic, at.partition, from, u32::MAX, usize::MAX).unwrap() {
            if found.message().unwrap().sender() == sender {
                return Err(format!(
                    "the search misses the unindexed offset {}",
                    found.offset
                ));
            }
        }
    }
    Ok(())
}

impl Job {
    fn finished() -> Job {
        Job {
            is_finished: true,
            is_acknowledged: true,
            ..Job::default()
        }
    }
}
