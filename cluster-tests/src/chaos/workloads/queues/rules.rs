//! The checks of the workload W13, on what the cluster has stored at the end.

use std::collections::{BTreeMap, BTreeSet};

/// `max_deliveries` of the group.
const DELIVERIES_MAX: i64 = 3;
/// A leader appends a message by its own clock, and the clock of its log entry may differ by this
/// much after a jump.
const CLOCK_TOLERANCE_MS: i64 = 1_000;

/// The message of a job.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub id: i64,
    pub chat: i64,
}

/// A message about a reminder.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reminder {
    pub id: i64,
    /// True if its row was deleted, and false if it was due.
    pub is_delete: bool,
    /// Time from the message until the reminder was due, in ms.
    pub early_ms: i64,
}

/// The final state.
#[derive(Clone, Debug, Default)]
pub(super) struct Facts {
    /// The jobs, in the order of each partition.
    pub jobs: Vec<Job>,
    /// The jobs that have a result, in the order of the commits in each conversation.
    pub done: Vec<i64>,
    /// The jobs that are dead letters, in order, each with its number of deliveries.
    pub dead: Vec<(i64, i64)>,
    /// The reminders that were not deleted.
    pub kept: BTreeSet<i64>,
    /// The messages about reminders, in order.
    pub reminders: Vec<Reminder>,
}

pub(super) fn violations(facts: &Facts) -> Vec<String> {
    let mut wrong = Vec::new();
    check_jobs(facts, &mut wrong);
    check_reminders(facts, &mut wrong);
    wrong
}

/// Each job has either one result or one dead letter, and both keep the order of its conversation.
fn check_jobs(facts: &Facts, wrong: &mut Vec<String>) {
    let places = facts.jobs.iter().enumerate();
    let places: BTreeMap<i64, _> = places.map(|(at, job)| (job.id, (job.chat, at))).collect();
    let mut ends: BTreeMap<i64, u32> = places.keys().map(|id| (*id, 0)).collect();
    let dead: Vec<i64> = facts.dead.iter().map(|(id, _)| *id).collect();
    for ids in [&facts.done, &dead] {
        let mut last = BTreeMap::new();
        for id in ids {
            *ends.entry(*id).or_insert(2) += 1;
            if let Some((chat, at)) = places.get(id)
                && last.insert(chat, at).is_some_and(|before| before > at)
            {
                wrong.push(format!(
                    "order: job {id} has ended after a later one of chat {chat}"
                ));
            }
        }
    }
    for (id, count) in ends.into_iter().filter(|(_, count)| *count != 1) {
        wrong.push(format!(
            "queues: job {id} has {count} results and dead letters"
        ));
    }
    for (id, deliveries) in facts.dead.iter().filter(|(_, n)| *n != DELIVERIES_MAX) {
        wrong.push(format!(
            "queues: job {id} is a dead letter after {deliveries} deliveries"
        ));
    }
}

/// Each reminder is sent once and not early, unless it was deleted before.
fn check_reminders(facts: &Facts, wrong: &mut Vec<String>) {
    let (mut sent, mut deleted) = (BTreeSet::new(), BTreeSet::new());
    for Reminder {
        id,
        is_delete,
        early_ms,
    } in &facts.reminders
    {
        if *is_delete {
            deleted.insert(id);
        } else if deleted.contains(id) {
            wrong.push(format!(
                "schedules: reminder {id} was sent after its deletion"
            ));
        } else if !sent.insert(*id) {
            wrong.push(format!("schedules: reminder {id} was sent twice"));
        } else if *early_ms > CLOCK_TOLERANCE_MS {
            wrong.push(format!(
                "schedules: reminder {id} was sent {early_ms} ms early"
            ));
        }
    }
    for id in facts.kept.difference(&sent) {
        wrong.push(format!("schedules: reminder {id} was not sent"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_fault_is_found() {
        let reminder = |id, is_delete| Reminder {
            id,
            is_delete,
            early_ms: 0,
        };
        let good = Facts {
            jobs: [1, 2, 3].map(|id| Job { id, chat: 0 }).into(),
            done: vec![1, 3],
            dead: vec![(2, 3)],
            kept: [1].into(),
            reminders: vec![reminder(1, false), reminder(2, true)],
        };
        let found = |change: &dyn Fn(&mut Facts)| {
            let mut facts = good.clone();
            change(&mut facts);
            violations(&facts).join("; ")
        };
        assert_eq!(found(&|_| ()), "");
        assert!(found(&|facts| facts.done.reverse()).contains("job 1 has ended after"));
        assert!(found(&|facts| facts.dead.clear()).contains("job 2 has 0"));
        assert!(found(&|facts| facts.done.insert(1, 2)).contains("job 2 has 2"));
        assert!(found(&|facts| facts.dead[0].1 = 4).contains("after 4 deliveries"));
        assert!(found(&|facts| facts.reminders.push(reminder(1, false))).contains("twice"));
        assert!(found(&|facts| facts.reminders.push(reminder(2, false))).contains("deletion"));
        assert!(found(&|facts| facts.reminders[0].early_ms = 1_500).contains("early"));
        assert!(found(&|facts| facts.reminders.clear()).contains("1 was not sent"));
    }
}
