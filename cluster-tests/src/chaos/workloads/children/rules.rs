//! The checks of the workload W17, on what its clients have seen and the state at the end.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

/// The `max_in_flight_per_user` of the children's group.
pub(super) const CAP: i64 = 2;
/// Number of parents in a round, which has one of each [`Fate`].
pub(super) const ROUND: i64 = 4;

/// The course of a parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Done,
    /// It is a dead letter while its children run.
    Redriven,
    /// Its last child is rejected.
    Failed,
    /// Its children sleep until it is cancelled.
    Cancelled,
}

impl Fate {
    pub(super) fn of(parent: i64) -> Fate {
        match parent % ROUND {
            1 => Fate::Done,
            2 => Fate::Redriven,
            3 => Fate::Failed,
            _ => Fate::Cancelled,
        }
    }
}

/// Returns the ids of a parent's children, which are negative.
pub(super) fn children_of(parent: i64) -> [i64; 3] {
    [1, 2, 3].map(|number| -(parent * 10 + number))
}

pub(super) fn parent_of(child: i64) -> i64 {
    -child / 10
}

/// Returns true if the worker rejects this child.
pub(super) fn fails(child: i64) -> bool {
    let parent = parent_of(child);
    Fate::of(parent) == Fate::Failed && children_of(parent).last() == Some(&child)
}

pub(super) fn user_of(parent: i64) -> &'static str {
    match parent % 3 {
        0 => "children_bob",
        _ => "children_ann",
    }
}

/// The observations of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// The parents whose PUBLISH was acknowledged.
    pub published: Vec<i64>,
    /// The id and the user of each message in the children's topic.
    pub appended: Vec<(i64, String)>,
    /// The job of each row that was written with an acknowledgement.
    pub results: Vec<i64>,
    /// The parent and the outcomes of each finished WAIT.
    pub joins: Vec<(i64, Vec<Value>)>,
    /// The number of one user's leased children, in each state that a worker has read.
    pub leased: Vec<i64>,
    /// Number of acknowledged cancels.
    pub cancelled: u64,
}

pub(super) fn violations(facts: &Facts) -> Vec<String> {
    let mut wrong = BTreeSet::new();
    let messages = counts(facts.appended.iter().map(|(child, _)| *child));
    let results = counts(facts.results.iter().copied());
    for &parent in &facts.published {
        let is_cancelled = Fate::of(parent) == Fate::Cancelled;
        for child in children_of(parent) {
            let count = messages.get(&child).copied().unwrap_or(0);
            if count > 1 || (count == 0 && !is_cancelled) {
                wrong.insert(format!("children: job {child} has {count} messages"));
            }
        }
        for job in children_of(parent).into_iter().chain([parent]) {
            let count = results.get(&job).copied().unwrap_or(0);
            if count != u32::from(!(is_cancelled || fails(job))) {
                wrong.insert(format!("children: job {job} has {count} results"));
            }
        }
    }
    for (child, user) in &facts.appended {
        if user != user_of(parent_of(*child)) {
            wrong.insert(format!("children: job {child} belongs to {user:?}"));
        }
    }
    let mut first = BTreeMap::new();
    for (parent, outcomes) in &facts.joins {
        if !is_possible(*parent, outcomes) {
            wrong.insert(format!("children: job {parent} got {}", json!(outcomes)));
        }
        if *first.entry(parent).or_insert(outcomes) != outcomes {
            wrong.insert(format!("children: the join of job {parent} has changed"));
        }
    }
    for count in facts.leased.iter().filter(|count| **count > CAP) {
        wrong.insert(format!("cap: a user has {count} leased messages"));
    }
    wrong.into_iter().collect()
}

fn counts(jobs: impl Iterator<Item = i64>) -> BTreeMap<i64, u32> {
    let mut counts = BTreeMap::new();
    for job in jobs {
        *counts.entry(job).or_default() += 1;
    }
    counts
}

/// Returns true if the join of a parent may end with these outcomes.
fn is_possible(parent: i64, outcomes: &[Value]) -> bool {
    let (fate, children) = (Fate::of(parent), children_of(parent));
    let fits = |(child, got): (i64, &Value)| match fails(child) {
        true => *got == outcome(child, "failed"),
        false if fate == Fate::Failed && *got == outcome(child, "running") => true,
        false => *got == outcome(child, "done"),
    };
    fate != Fate::Cancelled
        && outcomes.len() == children.len()
        && children.into_iter().zip(outcomes).all(fits)
}

fn outcome(child: i64, state: &str) -> Value {
    let result = (state == "done").then_some(child);
    let error = (state == "failed").then(|| child.to_string());
    json!({"name": child.to_string(), "state": state, "result": result, "error": error})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_found() {
        let join = |parent, states: [&str; 3]| {
            let all = children_of(parent).into_iter().zip(states);
            let all: Vec<_> = all.map(|(child, state)| outcome(child, state)).collect();
            (parent, all)
        };
        let message = |child| (child, user_of(parent_of(child)).to_owned());
        let good = Facts {
            published: vec![1, 3, 4],
            appended: [-11, -12, -13, -31, -32, -33, -41].map(message).into(),
            results: vec![-11, -12, -13, 1, -31, 3, -32],
            joins: vec![join(1, ["done"; 3]), join(3, ["done", "running", "failed"])],
            leased: vec![1, 2],
            cancelled: 1,
        };
        let found = |change: &dyn Fn(&mut Facts)| {
            let mut facts = good.clone();
            change(&mut facts);
            violations(&facts).join("; ")
        };
        assert_eq!(found(&|_| ()), "");
        assert!(found(&|facts| facts.appended.push(message(-41))).contains("-41 has 2 messages"));
        assert!(found(&|facts| facts.appended.clear()).contains("-11 has 0 messages"));
        assert!(found(&|facts| facts.appended[0].1.clear()).contains("-11 belongs to"));
        assert!(found(&|facts| facts.results.push(-11)).contains("-11 has 2 results"));
        assert!(found(&|facts| facts.results.push(4)).contains("job 4 has 1 results"));
        assert!(found(&|facts| facts.results.clear()).contains("job 1 has 0 results"));
        assert!(found(&|facts| facts.joins[0].1.reverse()).contains("job 1 got"));
        assert!(found(&|facts| facts.leased.push(3)).contains("3 leased"));
        for (parent, states, fault) in [
            (1, ["done", "running", "done"], "job 1 got"),
            (3, ["done"; 3], "job 3 got"),
            (3, ["done", "done", "failed"], "has changed"),
            (4, ["done"; 3], "job 4 got"),
        ] {
            assert!(found(&|facts| facts.joins.push(join(parent, states))).contains(fault));
        }
    }
}
