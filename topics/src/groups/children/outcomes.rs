//! Stores the outcomes of children with their parents, and wakes the parents that wait for them.

use std::collections::BTreeMap;

use storage::{Batch, Key, Read, Result, keys};
use types::Feature;
use types::children::{Child, ChildState, JobPlace};
use types::ids::Offset;
use types::queue::DeadLetterMark;

use super::letters;
use super::links::{Link, Outcome, failed, review, running};
use super::repairs::awaits;
use crate::ApplyContext;
use crate::groups::queue::index::Index;
use crate::groups::queue::options::options;
use crate::groups::record;
use crate::groups::steps::stored::{Stored, head_key, outcome_bytes};
use crate::limits::{OUTCOME_ERROR_MAX_BYTES, OUTCOMES_MAX_BYTES};

impl Index<'_> {
    /// Notes the outcome of an item that is about to be removed, if it is a child without one.
    pub fn end_child(&mut self, offset: Offset, outcome: Outcome) -> Result<()> {
        if std::mem::take(&mut self.item(offset)?.is_child) {
            self.ended.push((offset, outcome));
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
                Some(link) if link.letter.is_some() && outcome.state == ChildState::Lost => {
                    let cursor = keys::topics::cursor(self.place.0, self.place.1, self.place.2);
                    review(self.batch, &cursor, &outcome.text)?;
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
        if let Some(own) = outcome.letter {
            letters::keep_parent(batch, own, link.letter);
        }
        let mark = link.letter.map(letters::mark_key);
        let siblings = by_parent.entry((link.parent.clone(), mark)).or_default();
        siblings.push((link, outcome));
    }
    for ((parent, mark), siblings) in by_parent {
        match mark {
            Some(mark) if Feature::RevivedChildren.is_in(at.apply_version) => {
                for (link, outcome) in &siblings {
                    let concluded = |used| concluded(at, &link.child, outcome, used);
                    letters::store(batch, &mark, &link.name, concluded)?;
                }
            }
            Some(mark) => rewrite_letter(batch, at, mark, &siblings)?,
            None => {}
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
        let (Some(mut step), used) = (step, stored.head.outcome_bytes) else {
            continue;
        };
        let child = match failed(&step) {
            // Its parent has kept the first failure, but this letter may still revive it.
            Some(child) if child.job.as_ref() == Some(&link.child) && outcome.letter.is_some() => {
                Child {
                    letter: outcome.letter,
                    ..child.clone()
                }
            }
            _ if running(&step) == Some(&link.child) => concluded(at, &link.child, outcome, used),
            // An earlier version has redriven the child without reopening its outcome.
            _ if Feature::DeadJobs.is_in(at.apply_version) && awaits(&step, &link.child) => {
                stored.head.repeats_joins = true;
                concluded(at, &link.child, outcome, used)
            }
            _ => continue,
        };
        let is_done = child.state() == ChildState::Done;
        stored.remove(&step);
        step.child = Some(Box::new(child));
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

/// Stores outcomes in the mark of a dead letter, as entries before version 14 of apply do.
fn rewrite_letter(
    batch: &mut Batch,
    at: ApplyContext,
    key: Key,
    ended: &[(Link, Outcome)],
) -> Result<()> {
    let Some(mut mark) = record::load::<DeadLetterMark>(batch, &key)? else {
        return Ok(());
    };
    let outcomes: BTreeMap<_, _> = ended.iter().map(|(link, of)| (&link.child, of)).collect();
    let mut used = mark.steps.iter().map(outcome_bytes).sum();
    for step in &mut mark.steps {
        if let Some((child, outcome)) = running(step).and_then(|of| outcomes.get_key_value(of)) {
            step.child = Some(Box::new(concluded(at, child, outcome, used)));
            used += outcome_bytes(step);
            mark.bytes += outcome_bytes(step);
        }
    }
    record::store(batch, key, &mark);
    Ok(())
}

/// Returns the record of a child with its outcome, beside `used` bytes of other outcomes.
fn concluded(at: ApplyContext, job: &JobPlace, outcome: &Outcome, used: u64) -> Child {
    let Outcome {
        state,
        text,
        letter,
    } = outcome;
    let (state, text) = if *state != ChildState::Done {
        (
            *state,
            text[..text.floor_char_boundary(OUTCOME_ERROR_MAX_BYTES)].to_owned(),
        )
    } else if used + text.len() as u64 <= OUTCOMES_MAX_BYTES as u64 {
        (*state, text.clone())
    } else {
        let error = format!(
            "the child has committed, but the results of the job's children exceed the limit of \
             {OUTCOMES_MAX_BYTES} bytes; store them in rows"
        );
        (ChildState::Failed, error)
    };
    Child {
        job: Some(job.clone()),
        state: state.into(),
        text,
        ended_at: at.lease_time,
        letter: *letter,
    }
}
