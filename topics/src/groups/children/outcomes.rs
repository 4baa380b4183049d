//! Stores the outcomes of children with their parents, and wakes the parents that wait for them.

use std::collections::BTreeMap;

use storage::{Batch, Read, Result, keys};
use types::children::{ChildState, JobPlace};
use types::ids::Offset;
use types::queue::DeadLetterMark;
use types::steps::Step;

use super::links::{Link, Outcome, review, running};
use crate::ApplyContext;
use crate::groups::queue::index::Index;
use crate::groups::queue::options::options;
use crate::groups::record;
use crate::groups::steps::stored::{Stored, head_key, outcome_bytes};
use crate::limits::{OUTCOME_ERROR_MAX_BYTES, OUTCOMES_MAX_BYTES};

impl Index<'_> {
    /// Notes the outcome of an item that is about to be removed, if it is a child without one.
    pub fn end_child(&mut self, offset: Offset, state: ChildState, text: &str) -> Result<()> {
        if std::mem::take(&mut self.item(offset)?.is_child) {
            self.ended.push((offset, (state, text.to_owned())));
        }
        Ok(())
    }

    /// Stores the noted outcomes. All records of the index must be in the batch, because a parent
    /// can be in the same partition.
    pub fn tell_parents(&mut self) -> Result<()> {
        let mut ended = Vec::new();
        for (offset, outcome) in std::mem::take(&mut self.ended) {
            match Link::load(self.batch, self.place, offset)? {
                // Retention ends many children at once. A review limits the work on dead letters.
                Some(link) if link.letter.is_some() && outcome.0 == ChildState::Lost => {
                    let cursor = keys::topics::cursor(self.place.0, self.place.1, self.place.2);
                    review(self.batch, &cursor, &outcome.1)?;
                }
                link => ended.extend(link.map(|link| (link, outcome))),
            }
        }
        store(self.batch, self.at, ended)
    }
}

/// Removes these links, and gives each outcome to its parent, unless that has ended.
pub fn store(batch: &mut Batch, at: ApplyContext, ended: Vec<(Link, Outcome)>) -> Result<()> {
    let mut by_parent: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (link, outcome) in ended {
        link.remove(batch)?;
        let mark =
            (link.letter).map(|of| keys::queues::dead_letter(of.topic_id, of.partition, of.offset));
        let siblings = by_parent.entry((link.parent.clone(), mark)).or_default();
        siblings.push((link, outcome));
    }
    for ((parent, mark), siblings) in by_parent {
        if let Some(mark) = mark {
            tell_letter(batch, at, mark, &siblings)?;
        }
        tell_job(batch, at, &parent, &siblings)?;
    }
    Ok(())
}

fn tell_job(
    batch: &mut Batch,
    at: ApplyContext,
    parent: &JobPlace,
    ended: &[(Link, Outcome)],
) -> Result<()> {
    let (place, offset) = (parent.place(), parent.offset);
    if batch.get(&head_key(place, offset))?.is_none() {
        return Ok(());
    }
    let (mut stored, mut wakes) = (Stored::open(batch, place, offset)?, false);
    for (link, outcome) in ended {
        // After a reset, the parent may have spawned another child under the same name.
        let step = stored.step(batch, &link.name)?;
        let Some(mut step) = step.filter(|step| running(step) == Some(&link.child)) else {
            continue;
        };
        stored.remove(&step);
        let is_done = conclude(at, &mut step, outcome, stored.head.outcome_bytes);
        stored.add(&step);
        for join in &mut stored.head.joins {
            if let Some(found) = join.running.iter().position(|of| *of == step.number) {
                join.running.remove(found);
                wakes |= !is_done || join.running.is_empty();
            }
        }
    }
    stored.finish(batch);
    if wakes && let Some(options) = options(batch, place.0, place.1)? {
        let mut index = Index::open(batch, at, place, &options)?;
        index.end_wait(offset)?;
        index.finish()?;
    }
    Ok(())
}

fn tell_letter(
    batch: &mut Batch,
    at: ApplyContext,
    key: Vec<u8>,
    ended: &[(Link, Outcome)],
) -> Result<()> {
    let Some(mut mark) = record::load::<DeadLetterMark>(batch, &key)? else {
        return Ok(());
    };
    let outcomes: BTreeMap<_, _> = ended.iter().map(|(link, of)| (&link.child, of)).collect();
    let mut used = mark.steps.iter().map(outcome_bytes).sum();
    for step in &mut mark.steps {
        if let Some(&outcome) = running(step).and_then(|child| outcomes.get(child)) {
            conclude(at, step, outcome, used);
            used += outcome_bytes(step);
            mark.bytes += outcome_bytes(step);
        }
    }
    record::store(batch, key, &mark);
    Ok(())
}

/// Gives a step its child's outcome, beside `used` bytes of others. Returns true if it is done.
fn conclude(at: ApplyContext, step: &mut Step, (state, text): &Outcome, used: u64) -> bool {
    let child = step.child.get_or_insert_default();
    child.ended_at = at.lease_time;
    child.set_state(*state);
    child.text = if *state != ChildState::Done {
        text[..text.floor_char_boundary(OUTCOME_ERROR_MAX_BYTES)].to_owned()
    } else if used + text.len() as u64 <= OUTCOMES_MAX_BYTES as u64 {
        text.clone()
    } else {
        child.set_state(ChildState::Failed);
        format!(
            "the child has committed, but the results of the job's children exceed the limit of \
             {OUTCOMES_MAX_BYTES} bytes; store them in rows"
        )
    };
    child.state() == ChildState::Done
}
