//! Lets a family continue after one of its jobs has returned to its queue.
//!
//! The outcome of a child is open again as soon as the child is queued. A join that has reported
//! the earlier outcome begins again when the parent is next delivered, so no worker sees it change.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use storage::keys::children::edge;
use storage::{Batch, Read, Result, purges};
use types::children::{Child, ChildState, JobPlace};
use types::ids::Offset;
use types::steps::{Step, StepState};

use super::links::Link;
use crate::groups::queue::index::Index;
use crate::groups::queue::records::Place;
use crate::groups::record;
use crate::groups::steps::stored::{self, Head, Stored, head_key};
use crate::message::Message;

impl Index<'_> {
    /// Links a queued message to its parent, unless it has a link. Returns false if it is no child.
    pub fn link_child(&mut self, offset: Offset, message: &Message<'_>) -> Result<bool> {
        let ((topic_id, group, partition), notes) = (self.place, message.notes()?);
        let Some(lineage) = notes.lineage_in(group).filter(|_| message.key.is_empty()) else {
            return Ok(false);
        };
        let root = (lineage.root.topic_id, lineage.root.group.as_str());
        let edge = edge(root, (topic_id, group));
        if self.batch.get(&edge)?.is_none() {
            self.batch.put(edge, Vec::new());
        }
        let author = message.author()?;
        // The purge may have passed the links already.
        if Link::load(self.batch, self.place, offset)?.is_none()
            && !purges::is_unfinished(self.batch, &author)?
        {
            let child = JobPlace {
                topic_id,
                topic: self.options.topic.clone(),
                group: group.to_owned(),
                partition,
                offset,
            };
            let link = Link::new(child, lineage, author);
            link.add(self.batch)?;
            reopen(self.batch, &link)?;
        }
        Ok(true)
    }
}

/// Returns true if a step has spawned this child, and does not have its result.
pub fn awaits(step: &Step, job: &JobPlace) -> bool {
    let child = step.child.as_deref();
    child.is_some_and(|of| of.job.as_ref() == Some(job) && of.state() != ChildState::Done)
}

/// Takes back the outcome of a child that was not done, if its parent still has steps.
fn reopen(batch: &mut Batch, link: &Link) -> Result<()> {
    let (place, offset) = (link.parent.place(), link.parent.offset);
    if batch.get(&head_key(place, offset))?.is_none() {
        return Ok(());
    }
    let mut stored = Stored::open(batch, place, offset)?;
    let step = stored.step(batch, &link.name)?;
    if let Some(mut step) = step.filter(|step| awaits(step, &link.child)) {
        stored.remove(&step);
        step.child = Some(Box::new(Child {
            job: Some(link.child.clone()),
            ..Child::default()
        }));
        stored.add(&step);
        stored.head.repeats_joins = true;
        stored.finish(batch);
    }
    Ok(())
}

/// Removes the last joins of a job that is being delivered, if its head asks for that.
pub fn repeat_joins(batch: &mut Batch, place: Place<'_>, offset: Offset) -> Result<()> {
    if !record::required::<Head>(batch, &head_key(place, offset))?.repeats_joins {
        return Ok(());
    }
    let mut stored = Stored::open(batch, place, offset)?;
    for step in repeated(stored::all(batch, place, offset)?) {
        stored.remove(&step);
    }
    stored.head.repeats_joins = false;
    stored.finish(batch);
    Ok(())
}

/// Returns the records that begin again: a join without results after which the job has stored
/// only joins, the waits that have lost against it, and the later joins.
fn repeated(mut steps: Vec<Step>) -> Vec<Step> {
    steps.retain(|step| !step.is_unused);
    let joins = steps.iter().rev().take_while(|step| is_join(step)).count();
    let last_joins = steps.len() - joins..steps.len();
    let Some(first) = last_joins.into_iter().find(|at| !has_results(&steps[*at])) else {
        return Vec::new();
    };
    let is_finished = |step: &Step| step.state() != StepState::Waiting;
    let kept = steps[..first].iter().rposition(is_finished);
    steps.split_off(kept.map_or(0, |last| last + 1))
}

fn is_join(step: &Step) -> bool {
    // Before version 15 of apply, only the name that the SDKs give to a join outlives its timeout.
    let name = step.name.rsplit('/').next().unwrap_or_default();
    let is_named = name.split('#').next() == Some("join") && step.signal.is_empty();
    !step.children.is_empty()
        || step.state() == StepState::Joined
        || (step.state() == StepState::TimedOut && is_named)
}

/// Returns true if all children of a join were done.
fn has_results(join: &Step) -> bool {
    // The results of children can be nested too deeply for values.
    let outcomes = serde_json::from_str::<Vec<BTreeMap<&str, &RawValue>>>(&join.result);
    let is_done = |outcome: &BTreeMap<&str, &RawValue>| {
        (outcome.get("state")).is_some_and(|state| state.get() == "\"done\"")
    };
    outcomes.is_ok_and(|outcomes| outcomes.iter().all(is_done))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_without_results_begins_again_unless_the_job_has_gone_on() {
        let step = |word: &str| {
            let (state, result) = match word {
                "step" => (StepState::Done, "1"),
                "loser" => (StepState::Waiting, ""),
                "done" => (StepState::Joined, r#"[{"state":"done"}]"#),
                "failed" => (StepState::Joined, r#"[{"state":"failed"}]"#),
                _ => (StepState::TimedOut, ""),
            };
            Step {
                name: word.to_owned(),
                state: state.into(),
                result: result.to_owned(),
                is_unused: word == "unused",
                ..Step::default()
            }
        };
        for (stored, expected) in [
            ("step loser failed done unused", "loser failed done"),
            ("step done failed", "failed"),
            ("step failed step", ""),
            ("step done", ""),
            ("step sleep", ""),
            ("step call/join#2", "call/join#2"),
        ] {
            let found = repeated(stored.split(' ').map(step).collect());
            let names = Vec::from_iter(found.into_iter().map(|step| step.name));
            assert_eq!(names.join(" "), expected, "{stored}");
        }
    }
}
