//! The moves of the search. Each applies commands to a state in memory, and updates the table.

use prost::Message as _;
use serde_json::Value;
use storage::check::under;
use storage::keys::{self, Kind};
use storage::{Batch, KeyRange, chain};
use types::command::{
    APPLY_VERSION, Ack, ArrangeGroup, Claim, ClearTopic, DeadLetterId, LeasedMessage, NO_TABLE,
    Nack, Notify, Position, Redrive, ResetGroup, RouteTarget, RowEvent, Spawn, Wait,
};
use types::ids::{LeaseTimeMs, LogIndex, Offset, TopicId};
use types::outcome::CommandResult;
use types::queue::GroupOptions;
use types::steps::{Step, StepState};

use super::super::DEAD;
use super::table::{Id, JOBS, State, TASKS, Table, To};
use crate::check::{self, Definitions};
use crate::groups::record::{self, Cursor, LeaseRecord};
use crate::groups::tests::{GROUP, World};
use crate::limits::CANCEL_GRACE_MS;
use crate::retention::{self, RetentionLimits};
use crate::{ApplyContext, append, fetch, groups};

/// The duration of a lease, and the timeout of the join.
const PATIENCE_MS: u64 = 100;
/// The log index of all commands but claims. Equal states then have equal records.
const INDEX: LogIndex = 1_000;

#[derive(Clone, Copy, Debug)]
pub enum Move {
    Claim(TopicId),
    /// The handler of a leased job sends its next request.
    Work(Id),
    /// The parent ends without its children.
    Ack(Id),
    Reject(Id),
    /// All leases and waits end.
    Expire,
    Redrive(Offset),
    Cancel,
    Reset(TopicId, To),
    /// Retention removes all messages of a topic.
    Retain(TopicId),
    /// The group is dropped and created again.
    Recreate(TopicId),
    ClearLetters,
    Upgrade,
}

pub struct Family {
    world: World,
    now: LeaseTimeMs,
    table: Table,
    /// Number of the dead letters that the table knows.
    letters: Offset,
    /// The first version of apply.
    began_in: u32,
}

impl Family {
    /// Returns the state in which the parent runs, and has just spawned its children.
    pub fn new(apply_version: u32) -> Family {
        let mut family = Family {
            world: World::new(),
            now: 1,
            table: Table::default(),
            letters: 0,
            began_in: apply_version,
        };
        (family.world.apply_version, family.world.has_one_clock) = (apply_version, true);
        family.create(JOBS);
        family.create(TASKS);
        let target = RouteTarget {
            topic_id: JOBS,
            key: Some("k".to_owned()),
            ..RouteTarget::default()
        };
        let event = RowEvent {
            table_id: NO_TABLE,
            targets: vec![target],
            ..RowEvent::default()
        };
        for offset in 0..2 {
            family.table.job((JOBS, offset));
            family.must(|batch, at| append::append(batch, at, &event, Some(b"1"), &mut Vec::new()));
        }
        for step in [Move::Claim(JOBS), Move::Work((JOBS, 0))] {
            family.run(step).unwrap();
        }
        family
    }

    pub fn fork(&self) -> Family {
        Family {
            world: self.world.fork(),
            table: self.table.clone(),
            ..*self
        }
    }

    pub fn is_upgraded(&self) -> bool {
        self.world.apply_version == APPLY_VERSION
    }

    pub fn has_ended(&self, id: Id) -> bool {
        !self.table.0[&id].is_open()
    }

    pub fn moves(&self) -> Vec<Move> {
        let mut moves = vec![Move::Expire, Move::Cancel, Move::ClearLetters];
        for topic in [JOBS, TASKS] {
            moves.extend([Move::Claim, Move::Retain, Move::Recreate].map(|step| step(topic)));
            moves.extend([To::Earliest, To::Latest].map(|to| Move::Reset(topic, to)));
            moves
                .extend((self.tail(topic).earliest == 0).then_some(Move::Reset(topic, To::Second)));
        }
        for id in self.leased() {
            moves.extend([Move::Work(id), Move::Reject(id)]);
            moves.extend((id == (JOBS, 0)).then_some(Move::Ack(id)));
        }
        moves.extend((0..self.letters).map(Move::Redrive));
        moves.extend((!self.is_upgraded()).then_some(Move::Upgrade));
        moves
    }

    /// Runs a move, and then the commands that the leader proposes.
    pub fn run(&mut self, step: Move) -> Result<(), String> {
        match step {
            Move::Claim(topic) => drop(self.claim(topic)?),
            Move::Work(id) => self.work(id)?,
            Move::Ack(id) => self.ack(id),
            Move::Reject(id) => self.reject(id),
            Move::Expire => {
                self.now += CANCEL_GRACE_MS;
                self.table.0.values_mut().for_each(|job| job.lease = None);
            }
            Move::Redrive(letter) => self.redrive(letter),
            Move::Cancel => self.cancel()?,
            Move::Reset(topic, to) => self.reset(topic, to),
            Move::Retain(topic) => self.retain(topic),
            Move::Recreate(topic) => self.recreate(topic),
            Move::ClearLetters => {
                let (topic_id, partitions) = (DEAD.topic_id, 1);
                let clear = ClearTopic {
                    topic_id,
                    partitions,
                };
                self.must(|batch, at| retention::clear(batch, at, &clear));
                self.table.remove_letters();
            }
            // The leader has not converted the old dead letters when the next move comes.
            Move::Upgrade => self.world.apply_version = APPLY_VERSION,
        }
        self.tend()
    }

    /// Runs the checker.
    pub fn check(&self) -> Result<(), String> {
        let found = check::state(
            &*self.world.snapshot(),
            Definitions::Absent { partitions: 1 },
        );
        found.unwrap().pop().map_or(Ok(()), Err)
    }

    /// Lets handlers succeed, redrives all letters, and lets them succeed again.
    pub fn repair(mut self, apply_version: u32) -> Result<(), String> {
        self.world.apply_version = apply_version;
        self.work_until_idle()?;
        (0..self.letters).try_for_each(|letter| self.run(Move::Redrive(letter)))?;
        self.work_until_idle()?;
        if let Some((id, job)) = self.table.0.iter().find(|(_, job)| job.is_open()) {
            return Err(format!("a job is left: {id:?} is {:?}", job.state));
        }
        let state = self.world.snapshot();
        let left = [Kind::Step, Kind::JobCopy, Kind::QueueIndex];
        match left
            .into_iter()
            .find(|kind| under(&*state, &kind.prefix()).next().is_some())
        {
            Some(kind) => Err(format!("a record of the kind {kind:?} is left")),
            None => Ok(()),
        }
    }

    /// Returns a hash of all that can influence later moves.
    pub fn fingerprint(&self) -> u64 {
        let facts = format!("{:?}", (&self.table, self.now, self.world.apply_version));
        let mut hash = chain::link(0, &[facts.as_bytes()]);
        for (key, mut value) in self.world.pairs() {
            match Kind::of(&key) {
                Some(Kind::Group) => continue,
                Some(Kind::Cursor) => {
                    let mut cursor: Cursor = record::decode(&key, &value).unwrap();
                    (cursor.updated_at, cursor.redelivered, cursor.dropped) = (0, 0, 0);
                    value = cursor.encode_to_vec();
                }
                _ => {}
            }
            hash = chain::link(hash, &[&key, &value]);
        }
        hash
    }

    fn apply<T>(
        &mut self,
        command: impl FnOnce(&mut Batch, ApplyContext) -> storage::Result<types::Result<T>>,
    ) -> T {
        self.world.index = INDEX;
        self.world.apply(self.now, command).unwrap()
    }

    fn must(&mut self, command: impl FnOnce(&mut Batch, ApplyContext) -> storage::Result<()>) {
        self.apply(|batch, at| command(batch, at).map(Ok));
    }

    fn tail(&self, topic: TopicId) -> fetch::Tail {
        fetch::tail(&*self.world.snapshot(), topic, 0).unwrap()
    }

    fn leased(&self) -> Vec<Id> {
        let leased = self.table.0.iter().filter(|(_, job)| job.lease.is_some());
        leased.map(|(id, _)| *id).collect()
    }

    fn message(&self, (topic_id, offset): Id) -> LeasedMessage {
        LeasedMessage {
            topic_id,
            group: GROUP.to_owned(),
            lease_id: self.table.0[&(topic_id, offset)].lease.clone().unwrap(),
            offset: Some(offset),
        }
    }

    fn tend(&mut self) -> Result<(), String> {
        while let Some(due) = groups::untended(&*self.world.snapshot(), self.now)
            .unwrap()
            .pop()
        {
            self.must(|batch, at| groups::tend(batch, at, &due));
        }
        let state = self.world.snapshot();
        for letter in
            fetch::fetch(&*state, DEAD.topic_id, 0, self.letters, 100, usize::MAX).unwrap()
        {
            let origin = letter.message().unwrap().notes().unwrap().origin.unwrap();
            self.table
                .die((origin.topic_id, origin.offset), letter.offset)?;
            self.letters = letter.offset + 1;
        }
        Ok(())
    }

    fn work_until_idle(&mut self) -> Result<(), String> {
        loop {
            while self.claim(TASKS)? {}
            while let Some(id) = self.leased().pop() {
                self.run(Move::Work(id))?;
            }
            if !self.claim(JOBS)? && !self.claim(TASKS)? {
                return self.tend();
            }
        }
    }

    /// Returns false if the group has nothing to deliver.
    fn claim(&mut self, topic_id: TopicId) -> Result<bool, String> {
        let command = Claim {
            topic_id,
            group: GROUP.to_owned(),
            partitions: 1,
            limit: 1,
            lease_ms: PATIENCE_MS,
            ..Claim::default()
        };
        let result = self.apply(|batch, mut at| {
            // Take the lowest id that no lease has.
            let key = |index| {
                let id = groups::lease_id::LeaseId { index, ordinal: 0 };
                keys::topics::lease(topic_id, GROUP, &id.text())
            };
            let is_free =
                |index: &LogIndex| storage::Read::get(batch, &key(*index)).unwrap().is_none();
            at.version.index = (1..INDEX).find(is_free).unwrap();
            groups::claim(batch, at, &command)
        });
        let CommandResult::Granted(grant) = result else {
            return Ok(false);
        };
        self.table
            .deliver((topic_id, grant.ranges[0].start), grant.lease_id)?;
        Ok(true)
    }

    /// The parent spawns its children, joins them, and fails unless each has its result or was
    /// skipped. Other jobs just succeed.
    fn work(&mut self, id: Id) -> Result<(), String> {
        if id != (JOBS, 0) {
            self.ack(id);
            return Ok(());
        }
        let message = self.message(id);
        let steps = groups::steps(&*self.world.snapshot(), &message)
            .unwrap()
            .unwrap();
        let step = |name: &str| steps.iter().find(|step| step.name == name);
        let job = self.table.job(id);
        if job.is_open() && job.has_spawned != step("a").is_some() {
            return Err(format!("the parent has the steps {steps:?}"));
        }
        match step("join").filter(|join| join.state() != StepState::Waiting) {
            None if step("a").is_none() => self.spawn(&message),
            None => self.join(message),
            Some(join) if self.can_go_on(join, &steps) => self.ack(id),
            Some(_) => self.reject(id),
        }
        Ok(())
    }

    fn can_go_on(&self, join: &Step, steps: &[Step]) -> bool {
        let is_excused = |name: &Value| {
            let step = steps.iter().find(|step| *name == step.name).unwrap();
            let job = step.child.as_ref().unwrap().job.as_ref();
            job.is_none_or(|job| self.table.0[&(TASKS, job.offset)].state == State::Skipped)
        };
        let outcomes: Vec<Value> = serde_json::from_str(&join.result).unwrap_or_default();
        let mut failures = outcomes
            .iter()
            .filter(|of| of["state"] != "done" && of["state"] != "running");
        join.state() == StepState::Joined && failures.all(|of| is_excused(&of["name"]))
    }

    fn spawn(&mut self, message: &LeasedMessage) {
        for name in ["a", "b"] {
            let command = Spawn {
                message: message.clone(),
                name: name.to_owned(),
                topic_id: TASKS,
                partitions: 1,
                group: GROUP.to_owned(),
                payload: "1".to_owned(),
            };
            self.apply(|batch, at| groups::spawn(batch, at, &command));
            self.table.job((TASKS, self.tail(TASKS).next - 1));
        }
        let job = self.table.job((JOBS, 0));
        job.has_spawned = job.is_open();
    }

    fn join(&mut self, message: LeasedMessage) {
        let command = Wait {
            message,
            name: "join".to_owned(),
            children: vec!["a".to_owned(), "b".to_owned()],
            timeout_ms: Some(PATIENCE_MS),
            ..Wait::default()
        };
        let result = self.apply(|batch, at| groups::wait(batch, at, &command));
        if matches!(result, CommandResult::Step(step) if step.state() == StepState::Waiting) {
            self.table.job((JOBS, 0)).lease = None;
        }
    }

    fn ack(&mut self, id: Id) {
        let LeasedMessage {
            topic_id,
            group,
            lease_id,
            ..
        } = self.message(id);
        let key = keys::topics::lease(topic_id, &group, &lease_id);
        let command = Ack {
            topic_id,
            group,
            lease_id,
            ..Ack::default()
        };
        self.apply(|batch, at| groups::ack(batch, at, &command));
        // The record of the finished lease would only tell equal states apart.
        self.must(|batch, _| {
            assert!(record::load::<LeaseRecord>(batch, &key)?.is_none_or(|of| of.held == 0));
            batch.delete(key);
            batch.delete_range(KeyRange::prefix(&Kind::LeaseEnd.prefix()));
            Ok(())
        });
        self.table.ack(id);
    }

    fn reject(&mut self, id: Id) {
        let LeasedMessage {
            topic_id,
            group,
            lease_id,
            ..
        } = self.message(id);
        let command = Nack {
            topic_id,
            group,
            lease_id,
            rejects: true,
            ..Nack::default()
        };
        self.apply(|batch, at| groups::nack(batch, at, &command));
        self.table.job(id).lease = None;
    }

    fn redrive(&mut self, offset: Offset) {
        let command = Redrive {
            topic_id: DEAD.topic_id,
            letters: vec![DeadLetterId {
                partition: 0,
                offset,
            }],
        };
        self.must(|batch, at| groups::redrive(batch, at, &command));
        self.table.redrive(offset);
    }

    fn cancel(&mut self) -> Result<(), String> {
        let command = Notify {
            topic_id: JOBS,
            partitions: 1,
            key: "k".to_owned(),
            ..Notify::default()
        };
        let found = self.apply(|batch, at| groups::notify(batch, at, &command));
        let expected = CommandResult::Reached(self.table.cancel());
        match found == expected || !self.is_upgraded() {
            true => Ok(()),
            false => Err(format!(
                "the cancel returns {found:?} instead of {expected:?}"
            )),
        }
    }

    fn reset(&mut self, topic_id: TopicId, to: To) {
        let position = match to {
            To::Earliest => Position::Earliest(true),
            To::Second => Position::Offset(1),
            To::Latest => Position::Latest(true),
        };
        let command = ResetGroup {
            topic_id,
            group: GROUP.to_owned(),
            partitions: 1,
            to: Some(position.into()),
            ..ResetGroup::default()
        };
        self.apply(|batch, at| groups::reset(batch, at, &command));
        self.table.reset(topic_id, to);
    }

    fn retain(&mut self, topic: TopicId) {
        let limits = RetentionLimits {
            oldest: Some(i64::MAX),
            ..RetentionLimits::default()
        };
        let due = retention::due(&*self.world.snapshot(), topic, 0, limits, &mut 1_000);
        if let Some(command) = due.unwrap() {
            self.must(|batch, at| retention::retain(batch, at, &command));
        }
        self.table.retain(topic);
    }

    fn recreate(&mut self, topic: TopicId) {
        self.must(|batch, _| {
            let group = keys::topics::group(topic, GROUP);
            groups::forget_steps(batch, &group)?;
            groups::forget_children(batch, &group)?;
            let plain = keys::topics::group_prefixes(topic, GROUP).into_iter();
            for prefix in plain.chain(keys::queues::group_prefixes(topic, GROUP)) {
                batch.delete_range(KeyRange::prefix(&prefix));
            }
            Ok(())
        });
        // The leader tells the parents about the lost children in between.
        self.tend().unwrap();
        // Only their times tell which group the dead letters of older versions belong to.
        self.now += u64::from(self.began_in < APPLY_VERSION);
        self.create(topic);
        self.table.recreate(topic);
    }

    fn create(&mut self, topic_id: TopicId) {
        let options = GroupOptions {
            dead_letter: Some(DEAD),
            max_deliveries: Some(2),
            backoff_ms: Some(0),
            ordered_by_key: topic_id == JOBS,
            history_seconds: Some(0),
            ..GroupOptions::default()
        };
        let command = ArrangeGroup {
            topic_id,
            group: GROUP.to_owned(),
            partitions: 1,
            starts_at_end: false,
        };
        self.apply(|batch, at| {
            let stored = [&at.version.to_bytes()[..], &options.encode_to_vec()].concat();
            batch.put(keys::queues::options(topic_id, GROUP), stored);
            groups::arrange(batch, at, &command)
        });
    }
}
