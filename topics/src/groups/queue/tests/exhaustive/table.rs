//! The table of `OVERVIEW.md`, for jobs that know nothing of records.

use std::collections::{BTreeMap, BTreeSet};

use types::ids::{Offset, TopicId};

/// The topic of the parent, which has offset 0, and of the second message of its key.
pub const JOBS: TopicId = 7;
/// The topic of the children.
pub const TASKS: TopicId = 9;

pub type Id = (TopicId, Offset);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It is queued, running or waiting.
    #[default]
    Unfinished,
    Dead,
    Done,
    Cancelled,
    Skipped,
}

/// The target of a reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum To {
    Earliest,
    Second,
    Latest,
}

#[derive(Clone, Debug, Default)]
pub struct Job {
    pub state: State,
    pub lease: Option<String>,
    /// The offset of its dead letter, until that can no longer return.
    pub letter: Option<Offset>,
    /// True if it must still have the steps of its children.
    pub has_spawned: bool,
    /// True if retention has removed its message from the topic.
    is_removed: bool,
}

impl Job {
    pub fn is_open(&self) -> bool {
        matches!(self.state, State::Unfinished | State::Dead)
    }

    fn end(&mut self, state: State) {
        if self.is_open() {
            (self.state, self.letter, self.has_spawned) = (state, None, false);
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Table(pub BTreeMap<Id, Job>);

impl Table {
    pub fn job(&mut self, id: Id) -> &mut Job {
        self.0.entry(id).or_default()
    }

    fn of(&mut self, topic: TopicId) -> impl Iterator<Item = (Offset, &mut Job)> {
        let own = self.0.range_mut((topic, 0)..(topic + 1, 0));
        own.map(|(id, job)| (id.1, job))
    }

    pub fn deliver(&mut self, id: Id, lease: String) -> Result<(), String> {
        let job = self.job(id);
        if job.state != State::Unfinished || job.lease.replace(lease).is_some() {
            return Err(format!(
                "a job that is {:?} is delivered: {id:?}",
                job.state
            ));
        }
        Ok(())
    }

    pub fn ack(&mut self, id: Id) {
        self.job(id).lease = None;
        self.job(id).end(State::Done);
    }

    pub fn die(&mut self, id: Id, letter: Offset) -> Result<(), String> {
        let job = self.job(id);
        if job.state != State::Unfinished {
            return Err(format!("a job that is {:?} dies: {id:?}", job.state));
        }
        (job.state, job.letter) = (State::Dead, Some(letter));
        Ok(())
    }

    pub fn redrive(&mut self, letter: Offset) {
        for job in self.0.values_mut().filter(|job| job.letter == Some(letter)) {
            (job.state, job.letter) = (State::Unfinished, None);
        }
    }

    /// Returns the number of the key's jobs that are open or have open children, or are cancelled
    /// and still leased.
    pub fn cancel(&mut self) -> u64 {
        let mut counted = BTreeSet::new();
        for (&(topic, offset), job) in &mut self.0 {
            if job.is_open() || (topic == JOBS && job.lease.is_some()) {
                counted.insert(if topic == JOBS { offset } else { 0 });
            }
            job.end(State::Cancelled);
        }
        counted.len() as u64
    }

    pub fn reset(&mut self, topic: TopicId, to: To) {
        for (offset, job) in self.of(topic) {
            let is_ending = job.lease.take().is_some() && job.state == State::Cancelled;
            let goes_back = match to {
                To::Earliest => !job.is_removed || job.state == State::Unfinished,
                To::Second => offset >= 1,
                To::Latest => false,
            };
            match job.letter {
                _ if goes_back && !is_ending => job.state = State::Unfinished,
                Some(_) => job.state = State::Dead,
                None => job.end(State::Skipped),
            }
        }
    }

    pub fn recreate(&mut self, topic: TopicId) {
        for (_, job) in self.of(topic) {
            job.lease = None;
            job.end(State::Skipped);
            if !job.is_removed {
                job.state = State::Unfinished;
            }
        }
    }

    pub fn retain(&mut self, topic: TopicId) {
        self.of(topic).for_each(|(_, job)| job.is_removed = true);
    }

    pub fn remove_letters(&mut self) {
        for job in self.0.values_mut() {
            job.letter = None;
            if job.state == State::Dead {
                job.end(State::Skipped);
            }
        }
    }
}
