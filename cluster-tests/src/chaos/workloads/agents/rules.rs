//! The checks of the workload W16, on what its clients have seen and the rows at the end.

use std::collections::{BTreeMap, BTreeSet};

/// The observations of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// The jobs without an owner whose PUBLISH was acknowledged, in order.
    pub published: Vec<i64>,
    /// The jobs of the users whose PURGE was acknowledged, in order.
    pub purged: Vec<i64>,
    /// The job of each row that a step has written.
    pub effects: Vec<i64>,
    /// The job of each row that was written with an acknowledgement.
    pub results: Vec<i64>,
    /// The job of each finished WAIT, with its value if that is a number.
    pub signals: Vec<(i64, Option<i64>)>,
    pub readings: Vec<Reading>,
    /// Number of WAITs that have released their message.
    pub waits: u64,
    /// Number of dead letters that acknowledged REDRIVEs have returned.
    pub redriven: u64,
}

/// The messages and dead letters that one node has returned.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    node: usize,
    /// Length of [`Facts::published`] before the first request.
    published: usize,
    /// Length of [`Facts::purged`] before the first request.
    purged: usize,
    pub jobs: BTreeSet<i64>,
}

impl Reading {
    /// Returns an empty reading, which must reflect all writes that are acknowledged so far.
    pub(super) fn begin(facts: &Facts, node: usize) -> Reading {
        Reading {
            node,
            published: facts.published.len(),
            purged: facts.purged.len(),
            jobs: BTreeSet::new(),
        }
    }
}

pub(super) fn violations(facts: &Facts) -> Vec<String> {
    // Repeated waits and readings find the same violation again.
    let mut wrong = BTreeSet::new();
    for (rows, what) in [(&facts.effects, "step rows"), (&facts.results, "results")] {
        // Jobs that are not in `published` may have no row, but never two.
        let mut counts: BTreeMap<i64, u32> = facts.published.iter().map(|job| (*job, 0)).collect();
        for job in rows {
            *counts.entry(*job).or_default() += 1;
        }
        for (job, count) in counts.into_iter().filter(|(_, count)| *count != 1) {
            wrong.insert(format!("agents: job {job} has {count} {what}"));
        }
    }
    for (job, value) in &facts.signals {
        if *value != Some(*job) {
            wrong.insert(format!("signals: job {job} got the value {value:?}"));
        }
    }
    for reading in &facts.readings {
        let node = reading.node + 1;
        for job in &facts.purged[..reading.purged] {
            if reading.jobs.contains(job) {
                wrong.insert(format!("purge: node {node} returns the purged job {job}"));
            }
        }
        for job in &facts.published[..reading.published] {
            if !reading.jobs.contains(job) {
                wrong.insert(format!("agents: node {node} has lost job {job}"));
            }
        }
    }
    wrong.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_found() {
        let reading = |published, purged, jobs: [i64; 2]| Reading {
            node: 0,
            published,
            purged,
            jobs: jobs.into(),
        };
        let good = Facts {
            published: vec![1, 2],
            purged: vec![-1, -2],
            effects: vec![-1, 1, 2],
            results: vec![2, 1],
            signals: vec![(2, Some(2)), (1, Some(1)), (2, Some(2))],
            readings: vec![reading(1, 1, [-2, 1]), reading(2, 2, [1, 2])],
            ..Facts::default()
        };
        let found = |change: &dyn Fn(&mut Facts)| {
            let mut facts = good.clone();
            change(&mut facts);
            violations(&facts).join("; ")
        };
        assert_eq!(found(&|_| ()), "");
        assert!(found(&|facts| facts.effects.push(1)).contains("job 1 has 2 step rows"));
        assert!(found(&|facts| facts.effects.push(-1)).contains("job -1 has 2 step rows"));
        assert!(found(&|facts| facts.effects.clear()).contains("job 2 has 0 step rows"));
        assert!(found(&|facts| facts.results.push(1)).contains("job 1 has 2 results"));
        assert!(found(&|facts| facts.results.clear()).contains("job 1 has 0 results"));
        assert!(found(&|facts| facts.signals.push((1, Some(2)))).contains("job 1 got"));
        assert!(found(&|facts| facts.signals.push((2, None))).contains("job 2 got"));
        assert!(found(&|facts| facts.readings[0].purged = 2).contains("purged job -2"));
        assert!(found(&|facts| facts.readings[0].published = 2).contains("lost job 2"));
    }
}
