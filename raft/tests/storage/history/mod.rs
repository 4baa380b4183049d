//! Applies random logs and compares the state with a simple model. The state must also be the same
//! for all batch sizes, on both engines, after restarts and after the installation of a snapshot.
//!
//! `PROPTEST_CASES` sets the number of logs.

mod groups;
mod model;
mod plan;
mod replica;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft::AppliedState;
use raft::apply::apply_entry;
use raft::type_config::{LogEntry, Member, Membership, Payload, StoredMembership};
use storage::keys::meta;
use storage::memory::MemoryEngine;
use storage::{Batch, Durability, Engine, Pair};
use topics::check::Definitions;
use types::command::Entry;
use types::outcome::{CommandResult, Outcome, Rejection};

use self::model::Model;
use self::plan::EntryPlan;
use self::replica::{Replica, ReplicaStep};
use crate::support::{dump, entry, log_id, proposal};

/// Longest log, in entries.
const ENTRIES: usize = 40;

/// A log and its effects.
struct History {
    log: Vec<LogEntry>,
    /// The state after each number of entries, beginning with 0.
    states: Vec<Vec<Pair>>,
    outcomes: Vec<Outcome>,
}

/// Creates a log from plans. Each entry is planned on the state before it and applied in a batch of
/// its own, and the state is compared with the model.
fn history(plans: &[EntryPlan]) -> History {
    let engine = Arc::new(MemoryEngine::new());
    let (mut model, mut applied) = (Model::default(), AppliedState::default());
    let mut history = History {
        log: Vec::new(),
        states: vec![Vec::new()],
        outcomes: Vec::new(),
    };
    for (index, plan) in (0_u64..).zip(plans) {
        let before = engine.snapshot();
        let mut batch = Batch::with_digest(engine.snapshot(), applied.digest);
        let made = match plan {
            EntryPlan::Blank => Payload::Blank,
            EntryPlan::Membership(nodes) => {
                let membership = membership(*nodes);
                let stored = StoredMembership::new(Some(log_id(1, index)), membership.clone());
                applied.membership = stored;
                model.members = applied.members();
                Payload::Membership(membership)
            }
            EntryPlan::Envelopes { later_ms, plans } => {
                let envelopes = plans.iter().map(|plan| plan::make(plan, &model, &*before));
                let made: Entry = entry(model.now_ms + later_ms + 1, envelopes.collect());
                let outcomes = apply_entry(&mut batch, index, &made, &model.members).unwrap();
                model.apply(index, &made, &outcomes);
                history.outcomes.extend(outcomes);
                (applied.lease_time, applied.wall_time) = (made.lease_time, made.wall_time);
                applied.apply_version = made.apply_version;
                proposal(1, index, made).payload
            }
        };
        let log_id = log_id(1, index);
        applied.last = Some(log_id);
        applied.digest = batch.digest();
        batch.put(meta::applied(), applied.encode());
        engine
            .write(&batch.into_ops(), Durability::Flushed)
            .unwrap();
        let state = engine.snapshot();
        model.check(&*state);
        history.states.push(dump(&*state));
        let payload = made;
        history.log.push(LogEntry { log_id, payload });
    }
    // The definitions and rows of these logs are made up, so the checker of SQL does not apply.
    let (state, partitions) = (engine.snapshot(), plan::PARTITIONS);
    assert_eq!(raft::check::state(&*state).unwrap(), [""; 0]);
    if !plans.iter().any(EntryPlan::may_retain_another_topic) {
        let violations = topics::check::state(&*state, Definitions::Absent { partitions });
        assert_eq!(violations.unwrap(), [""; 0]);
    }
    history
}

fn membership(nodes: u8) -> Membership {
    let ids = (0..8_u64)
        .filter(|bit| nodes >> bit & 1 == 1)
        .map(|bit| bit + 1);
    let ids: BTreeSet<u64> = ids.collect();
    let members = ids.iter().map(|id| (*id, Member::default()));
    let members: BTreeMap<_, _> = members.collect();
    Membership::new(vec![ids], members).unwrap()
}

/// Runs random steps on a replica, and then applies the rest of the log. After each step the state
/// must equal the one in `history` with the same number of entries.
fn replay(history: &History, steps: &[ReplicaStep], on_files: bool) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    runtime.block_on(async {
        let mut replica = Replica::new(on_files);
        let last = [
            ReplicaStep::Restart,
            ReplicaStep::Apply(usize::MAX / 2),
            ReplicaStep::Flush,
            ReplicaStep::Restart,
        ];
        for step in steps.iter().chain(&last) {
            replica.run(step, &history.log).await;
            let expected = &history.states[replica.applied()];
            assert!(
                replica.dump() == *expected,
                "wrong state after {step:?} at entry {}",
                replica.applied()
            );
        }
        assert_eq!(replica.applied(), history.log.len());
    });
}

/// Sets the number of cases: `PROPTEST_CASES`, or `default`.
fn cases(default: u32) -> ProptestConfig {
    let requested = std::env::var("PROPTEST_CASES").ok();
    ProptestConfig {
        cases: requested
            .and_then(|cases| cases.parse().ok())
            .unwrap_or(default),
        failure_persistence: None,
        ..Default::default()
    }
}

fn steps() -> impl Strategy<Value = Vec<ReplicaStep>> {
    prop::collection::vec(replica::step(), 1..20)
}

proptest! {
    #![proptest_config(cases(150))]

    #[test]
    fn the_state_equals_the_model_after_every_entry(plans in plan::log(ENTRIES)) {
        history(&plans);
    }
}

proptest! {
    #![proptest_config(cases(60))]

    #[test]
    fn batches_restarts_and_snapshots_do_not_change_the_state_in_memory(
        plans in plan::log(ENTRIES),
        steps in steps(),
    ) {
        replay(&history(&plans), &steps, false);
    }
}

proptest! {
    #![proptest_config(cases(6))]

    #[test]
    fn batches_restarts_and_snapshots_do_not_change_the_state_on_disk(
        plans in plan::log(ENTRIES),
        steps in steps(),
    ) {
        replay(&history(&plans), &steps, true);
    }
}

/// Names the kinds of an outcome, for `random_logs_have_all_kinds_of_outcomes`.
fn kinds(outcome: &Outcome) -> Vec<&'static str> {
    let result = |result: &CommandResult| match result {
        CommandResult::Written(ranges) if ranges.is_empty() => "rows",
        CommandResult::Written(_) => "messages",
        CommandResult::NothingToClaim => "nothing to claim",
        CommandResult::Granted(grant) if grant.ranges.iter().any(|r| r.deliveries > 1) => {
            "delivered again"
        }
        CommandResult::Granted(_) => "granted",
        CommandResult::Acknowledged { .. } => "acknowledged",
        CommandResult::Extended { .. } => "extended",
        CommandResult::NodeRegistered(_) => "node registered",
        CommandResult::Step(_) | CommandResult::Reached(_) | CommandResult::Done => "done",
    };
    match outcome {
        Outcome::Applied(applied) => applied.results.iter().map(result).collect(),
        Outcome::Replayed(replayed) if replayed.messages.is_empty() => vec!["replayed"],
        Outcome::Replayed(_) => vec!["replayed with messages"],
        Outcome::Rejected(Rejection::Stale { .. }) => vec!["stale"],
        Outcome::Rejected(Rejection::KeyReused) => vec!["key reused"],
        Outcome::Rejected(Rejection::Refused { command: 0, .. }) => vec!["refused"],
        Outcome::Rejected(Rejection::Refused { .. }) => vec!["refused after other commands"],
    }
}

#[test]
fn random_logs_have_all_kinds_of_outcomes() {
    let mut runner = TestRunner::deterministic();
    let mut seen = BTreeMap::new();
    for _ in 0..60 {
        let plans = plan::log(ENTRIES).new_tree(&mut runner).unwrap().current();
        for kind in history(&plans).outcomes.iter().flat_map(kinds) {
            *seen.entry(kind).or_insert(0) += 1;
        }
    }
    assert_eq!(seen.len(), 14, "{seen:?}");
    assert!(seen.values().all(|count| *count >= 5), "{seen:?}");
}
