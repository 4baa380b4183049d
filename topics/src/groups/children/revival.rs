//! Makes a dead letter that returns a child again, in entries of version 14 of apply. Later ones
//! use `repairs.rs`.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use storage::keys::queues::Part;
use storage::{Batch, Read, Result};
use types::children::{Child, JobPlace};
use types::steps::{Step, StepState};

use super::links::{Link, failed, running};
use super::{letters, losses};
use crate::groups::queue::lists::Records;
use crate::groups::queue::records::{Item, Status};
use crate::groups::record;
use crate::groups::steps::stored::{self, Head, Stored, head_key};

/// Stores the links of children whose dead letters have returned, and reopens their outcomes. A
/// cancel reaches such a child even if its parent keeps the failure.
pub fn revive(batch: &mut Batch, links: Vec<Link>) -> Result<()> {
    let mut by_parent: BTreeMap<JobPlace, Vec<Child>> = BTreeMap::new();
    for link in links {
        let (place, offset) = (link.child.place(), link.child.offset);
        let head: Head = record::load(batch, &head_key(place, offset))?.unwrap_or_default();
        if head.is_cancelled
            || !losses::is_pending(batch, &link.child)?
            || Link::load(batch, place, offset)?.is_some()
        {
            continue;
        }
        link.add(batch)?;
        let child = Child {
            job: Some(link.child),
            ..Child::default()
        };
        if let Some(mark) = link.letter.map(letters::mark_key) {
            letters::store(batch, &mark, &link.name, |_| child.clone())?;
        }
        by_parent.entry(link.parent).or_default().push(child);
    }
    (by_parent.into_iter()).try_for_each(|(parent, children)| reopen(batch, &parent, children))
}

/// Updates the steps of an unfinished parent, unless a worker may be using them.
fn reopen(batch: &mut Batch, parent: &JobPlace, children: Vec<Child>) -> Result<()> {
    let (place, offset) = (parent.place(), parent.offset);
    let item: Option<Item> = Records::new(place, Part::Item).get(batch, offset)?;
    if item.is_some_and(|item| item.status() == Status::Leased)
        || batch.get(&head_key(place, offset))?.is_none()
    {
        return Ok(());
    }
    let before = stored::all(batch, place, offset)?;
    let after = updated(before.clone(), children).into_iter();
    let mut after: BTreeMap<u64, Step> = after.map(|step| (step.number, step)).collect();
    let mut stored = Stored::open(batch, place, offset)?;
    for step in before {
        let changed = after.remove(&step.number);
        if changed.as_ref() != Some(&step) {
            stored.remove(&step);
            changed.inspect(|step| stored.add(step));
        }
    }
    stored.finish(batch);
    Ok(())
}

/// Returns the steps with the latest states of these children. A failure stays if the parent has
/// gone on after a join that reported it. Otherwise such joins begin again, together with the
/// waits that have lost against them, and all later joins.
pub fn updated(mut steps: Vec<Step>, children: Vec<Child>) -> Vec<Step> {
    if children.is_empty() {
        return steps;
    }
    let by_job = |child: Child| (child.job.clone(), child);
    let mut children: BTreeMap<_, _> = children.into_iter().map(by_job).collect();
    let is_join = |step: &Step| step.state() == StepState::Joined;
    let others = steps.iter().filter(|of| !of.is_unused && !is_join(of));
    let last = others.map(|step| step.number).max();
    let mut reports: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for join in steps.iter().filter(|step| is_join(step)) {
        for name in failures(&join.result) {
            reports.entry(name).or_default().push(join.number);
        }
    }
    let mut removed = Vec::new();
    for step in &mut steps {
        let is_open = running(step).is_some() || failed(step).is_some();
        let Some(known) = step.child.as_deref_mut().filter(|_| is_open) else {
            continue;
        };
        let Some(latest) = children.remove(&known.job) else {
            continue;
        };
        let joins = reports.remove(&step.name).unwrap_or_default();
        if joins.iter().all(|join| Some(*join) > last) {
            *known = latest;
            removed.extend(joins);
        } else {
            known.letter = latest.letter;
        }
    }
    if let Some(first) = removed.into_iter().min() {
        let is_finished = |step: &&Step| !step.is_unused && step.state() != StepState::Waiting;
        let finished = steps.iter().filter(is_finished).map(|step| step.number);
        let kept = finished.filter(|number| *number < first).max();
        steps.retain(|step| step.is_unused || Some(step.number) <= kept);
    }
    steps
}

/// Returns the names of the children that have failed according to the result of a join.
fn failures(result: &str) -> Vec<String> {
    // The results of children can be nested too deeply for values.
    let outcomes: Vec<BTreeMap<&str, &RawValue>> = serde_json::from_str(result).unwrap_or_default();
    let name = |outcome: &BTreeMap<&str, &RawValue>| {
        let has_failed = outcome.get("state")?.get() == "\"failed\"";
        serde_json::from_str(outcome.get("name").filter(|_| has_failed)?.get()).ok()
    };
    outcomes.iter().filter_map(name).collect()
}

#[cfg(test)]
mod tests {
    use types::children::ChildState;

    use super::*;

    #[test]
    fn the_losers_and_the_later_joins_begin_again_with_a_join() {
        use StepState::{Done, Joined, Signalled, Waiting};
        let child = |state: ChildState| Child {
            job: Some(JobPlace::default()),
            state: state.into(),
            ..Child::default()
        };
        let states = [Done, Waiting, Signalled, Waiting, Joined, Joined, Signalled];
        let step = |(number, state): (u64, StepState)| Step {
            name: number.to_string(),
            number,
            state: state.into(),
            ..Step::default()
        };
        let mut steps = Vec::from_iter((0..).zip(states).map(step));
        steps[0].child = Some(Box::new(child(ChildState::Failed)));
        steps[4].result = r#"[{"name":"0","state":"failed"}]"#.to_owned();
        steps[6].is_unused = true;
        let kept = updated(steps, vec![child(ChildState::Running)]);
        assert_eq!(
            Vec::from_iter(kept.iter().map(|of| of.number)),
            [0, 1, 2, 6]
        );
    }
}
