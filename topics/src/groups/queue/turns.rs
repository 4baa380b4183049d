//! Chooses the partition of a claim, and keeps the turns fair across partitions.
//!
//! The lanes or shares of a priority take their turns in numbered rounds, one each in a round. A
//! claim goes to the partition whose first turn has the lowest round. A user or a tenant can have a
//! lane in each partition, so the group also records the round of its next turn. Its other lanes
//! pass until then. `docs/adr/0102-rounds.md` has the reasons.

use std::collections::BTreeMap;

use storage::keys::queues::{numbered, rounds_prefix};
use storage::{Batch, Key, Read, Result, keys};
use types::Feature;
use types::command::Claim;
use types::ids::PartitionId;
use types::queue::{FairBy, GroupOptions, PRIORITIES};

use super::due;
use super::index::Index;
use super::records::{NextTurn, Pace, Summary};
use crate::ApplyContext;
use crate::groups::demand::PartitionView;
use crate::groups::record::{self, Group};
use crate::limits::{ROUND_PASSES_MAX, ROUND_RECORDS_MAX};

/// The rounds of a group during one claim.
pub struct Rounds {
    /// See [`Group::rounds`].
    current: Vec<u64>,
    /// The prefix of the records of next turns. None if no lane has a twin in another partition.
    prefix: Option<Key>,
    /// The next turns that this claim has changed, by the number of their lane or share.
    changed: BTreeMap<u64, u64>,
    /// A lane passes for at most this many rounds. Otherwise its user's lanes in other partitions
    /// could take all turns.
    patience: u64,
    passes_left: usize,
}

/// Returns true if this entry gives the lanes or shares of a group rounds.
fn has_rounds(at: ApplyContext, options: &GroupOptions) -> bool {
    Feature::SharedTurns.is_in(at.apply_version)
        && (options.fair_by() != FairBy::Nothing || options.cap().is_some())
}

impl Rounds {
    /// Returns none unless the claim chooses among the partitions of a group with turns.
    pub fn of(
        at: ApplyContext,
        command: &Claim,
        (options, group): (&GroupOptions, &Group),
    ) -> Option<Rounds> {
        let chooses = command.partition.is_none() && command.partitions > 1;
        let has_twins = options.fair_by() != FairBy::Key || options.cap().is_some();
        (chooses && has_rounds(at, options)).then(|| Rounds {
            current: group.rounds.clone(),
            prefix: has_twins.then(|| rounds_prefix(command.topic_id, &command.group)),
            changed: BTreeMap::new(),
            patience: 2 * u64::from(command.partitions) * u64::from(command.limit),
            passes_left: ROUND_PASSES_MAX,
        })
    }

    fn current(&self, priority: u32) -> u64 {
        self.current.get(priority as usize).copied().unwrap_or(0)
    }

    fn key(&self, number: u64) -> Option<Key> {
        let prefix = self.prefix.as_ref();
        prefix.map(|prefix| numbered(prefix, number % ROUND_RECORDS_MAX))
    }

    fn next_turn(&self, read: &dyn Read, number: u64) -> Result<u64> {
        if let Some(round) = self.changed.get(&number) {
            return Ok(*round);
        }
        let stored = self.key(number).map(|key| record::load(read, &key));
        let stored: Option<NextTurn> = stored.transpose()?.flatten();
        Ok(stored
            .filter(|of| of.number == number)
            .map_or(0, |of| of.round))
    }

    /// Writes the changed turns.
    pub fn store(&self, batch: &mut Batch) {
        for (&number, &round) in &self.changed {
            if let Some(key) = self.key(number) {
                record::store(batch, key, &NextTurn { number, round });
            }
        }
    }
}

/// Returns the partition with the best priority, and among these the one with the lowest round.
/// The order of `positions` decides between equal ones. Tends at most `max` messages in each.
pub fn choose(
    batch: &mut Batch,
    at: ApplyContext,
    (command, options): (&Claim, &GroupOptions),
    (positions, max): (&[(PartitionId, PartitionView)], usize),
) -> Result<Option<PartitionId>> {
    let place = |partition| (command.topic_id, command.group.as_str(), partition);
    let mut ready = Vec::new();
    for (partition, view) in positions {
        let mut cursor = view.cursor.clone();
        // A message whose delay has ended may have the best priority.
        let tending_at = due::tending_at(batch, place(*partition), &cursor, view.tail)?;
        if tending_at.is_some_and(|time| time <= at.lease_time) {
            let mut index = Index::open(batch, at, place(*partition), options)?;
            index.tend(max)?;
            cursor = index.finish()?;
        }
        let turn = cursor.queue.and_then(Summary::first_turn);
        let turn = turn.filter(|_| due::has_turn(&cursor));
        ready.extend(turn.map(|(priority, _)| (priority, *partition)));
    }
    let is_ready = |priority: &u32| ready.iter().any(|(own, _)| own == priority);
    let Some(best) = PRIORITIES.into_iter().find(is_ready) else {
        return Ok(None);
    };
    ready.retain(|(priority, _)| *priority == best);
    let key = keys::topics::group(command.topic_id, &command.group);
    let Some(mut rounds) = Rounds::of(at, command, (options, &record::required(batch, &key)?))
    else {
        return Ok(Some(ready[0].1));
    };
    let mut chosen = (u64::MAX, ready[0].1);
    for (_, partition) in ready {
        let mut index = Index::open(batch, at, place(partition), options)?;
        let round = index.pass_turns(&mut rounds)?;
        index.finish()?;
        if round < chosen.0 {
            chosen = (round, partition);
        }
        if round == rounds.current(best) {
            break;
        }
    }
    let mut group: Group = record::required(batch, &key)?;
    group.rounds.resize(PRIORITIES.len() + 1, 0);
    group.rounds[best as usize] = chosen.0;
    record::store(batch, key, &group);
    Ok(Some(chosen.1))
}

impl Index<'_> {
    /// Returns the pace of a new lane or share, whose first turn is in the next round.
    pub(super) fn new_pace(&self, priority: u32) -> Result<Option<Pace>> {
        if !has_rounds(self.at, self.options) {
            return Ok(None);
        }
        let group = keys::topics::group(self.place.0, self.place.1);
        let group: Group = record::required(self.batch, &group)?;
        Ok(group
            .rounds
            .get(priority as usize)
            .copied()
            .map(Pace::after))
    }

    /// Moves the lanes or shares to the end whose turn another partition has used. Returns the
    /// round of the first turn, which is 0 if there is none.
    pub(super) fn pass_turns(&mut self, rounds: &mut Rounds) -> Result<u64> {
        while let Some((priority, number)) = self.summary.first_turn() {
            let pace = self.pace(number)?;
            let round = pace.round.max(rounds.current(priority));
            let due = rounds.next_turn(self.batch, number)?;
            let due = due.min(pace.served.saturating_add(rounds.patience));
            if self.summary.turns_of(priority).last == Some(number) {
                return Ok(round.max(due));
            }
            if due <= round || rounds.passes_left == 0 {
                return Ok(round);
            }
            rounds.passes_left -= 1;
            let round = round + 1;
            self.set_pace(number, Pace { round, ..pace })?;
            let turns = self.summary.turns_of(priority);
            match self.options.cap() {
                Some(_) => (self.shares).rotate(self.batch, (turns, |of| &mut of.in_turns), number),
                None => (self.lanes).rotate(self.batch, (turns, |of| &mut of.in_turns), number),
            }?;
        }
        Ok(0)
    }

    /// Notes that the first lane or share takes its turn in this round.
    pub(super) fn count_turn(&mut self, rounds: &mut Rounds, round: u64) -> Result<()> {
        if let Some((_, number)) = self.summary.first_turn() {
            let next = rounds.next_turn(self.batch, number)?.max(round) + 1;
            rounds.changed.insert(number, next);
            self.set_pace(number, Pace::after(round))?;
        }
        Ok(())
    }

    fn pace(&self, number: u64) -> Result<Pace> {
        let pace = match self.options.cap() {
            Some(_) => self.shares.get(self.batch, number)?.and_then(|of| of.pace),
            None => self.lanes.get(self.batch, number)?.and_then(|of| of.pace),
        };
        Ok(pace.unwrap_or_default())
    }

    fn set_pace(&mut self, number: u64, pace: Pace) -> Result<()> {
        match self.options.cap() {
            Some(_) => self.shares.change(self.batch, number)?.pace = Some(pace),
            None => self.lanes.change(self.batch, number)?.pace = Some(pace),
        }
        Ok(())
    }
}
