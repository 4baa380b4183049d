//! Searches all states that a parent, its two children and a second message of its key can reach,
//! and compares them with the table in `OVERVIEW.md`.
//!
//! From each state, workers with handlers that succeed finish their jobs, an operator redrives all
//! dead letters, and the workers go on. No job may be left then.

mod family;
mod table;

use std::collections::BTreeSet;

use types::command::APPLY_VERSION;

use self::family::{Family, Move};
use self::table::{JOBS, TASKS, To};

type Allows = fn(&Family, Move) -> bool;

/// Tries all sequences of at most `depth` allowed moves. Returns the number of different states, or
/// the first violation with its moves. The moves begin in one version of apply, and the repair runs
/// in another.
fn search([first, last]: [u32; 2], depth: usize, allows: Allows) -> Result<usize, String> {
    let mut level = vec![(Family::new(first), Vec::new())];
    let mut seen = BTreeSet::new();
    for _ in 0..depth {
        let mut next = Vec::new();
        for (family, earlier) in level {
            for step in family.moves().into_iter().filter(|of| allows(&family, *of)) {
                let (mut after, moves) = (family.fork(), [&earlier[..], &[step]].concat());
                let report = |violation| format!("{violation} after {moves:?}");
                after.run(step).map_err(report)?;
                if seen.insert(after.fingerprint()) {
                    after.check().map_err(report)?;
                    after.fork().repair(last).map_err(report)?;
                    next.push((after, moves));
                }
            }
        }
        level = next;
    }
    Ok(seen.len())
}

fn search_all(depth: usize, states_min: usize) {
    let states = search([APPLY_VERSION; 2], depth, |_, _| true).unwrap();
    assert!(states >= states_min, "only {states} states");
}

#[test]
fn no_job_is_lost_repeated_or_run_after_its_cancel() {
    search_all(3, 300);
}

#[test]
#[ignore = "full tier"]
fn no_job_is_lost_repeated_or_run_after_its_cancel_in_longer_sequences() {
    search_all(6, 10_000);
}

#[test]
fn a_job_that_a_reset_has_run_again_repeats_its_join_after_a_redrive() {
    use Move::{Claim, Expire, Reject, Reset, Work};
    let (parent, mut family) = ((JOBS, 0), Family::new(APPLY_VERSION));
    let first = [Reject(parent), Reset(JOBS, To::Earliest), Claim(JOBS)];
    let then = [Work(parent), Expire, Reset(JOBS, To::Latest)];
    for step in first.into_iter().chain(then) {
        family.run(step).unwrap();
    }
    family.repair(APPLY_VERSION).unwrap();
}

/// Workers make the states under an older version of apply, and any move may follow the upgrade.
fn search_upgrades(versions: &[u32], depth: usize) {
    for version in versions {
        let allows = |family: &Family, step| {
            use Move::{Claim, Expire, Reject, Upgrade, Work};
            family.is_upgraded()
                || matches!(step, Claim(_) | Work(_) | Reject(_) | Expire | Upgrade)
        };
        search([*version, APPLY_VERSION], depth, allows).unwrap();
    }
}

#[test]
fn the_jobs_and_dead_letters_of_version_14_continue() {
    search_upgrades(&[14], 3);
}

#[test]
#[ignore = "full tier"]
fn the_jobs_and_dead_letters_of_older_versions_continue_in_longer_sequences() {
    search_upgrades(&[13, 14], 6);
}

/// Each fault needs only a few kinds of moves, so these searches can be deeper.
#[test]
fn the_search_finds_the_faults_of_version_14() {
    use Move::{Ack, Cancel, Claim, Expire, Recreate, Redrive, Reject, Reset, Retain, Work};
    let (stuck, cancelled) = ("a job is left", "a job that is Cancelled is delivered");
    let faults: [(&str, Allows); 8] = [
        // A child is redriven while its parent runs.
        (stuck, |_, of| {
            matches!(of, Claim(TASKS) | Reject((TASKS, _)) | Redrive(_))
        }),
        // A join times out.
        (stuck, |_, of| matches!(of, Work(_) | Expire)),
        // The cancel counts a dead parent.
        (cancelled, |_, of| matches!(of, Reject(_) | Cancel)),
        // An acknowledged parent has a dead child.
        (cancelled, |family, of| match of {
            Cancel => family.has_ended((JOBS, 0)),
            _ => matches!(of, Claim(TASKS) | Reject((TASKS, _)) | Ack(_)),
        }),
        // A reset queues a finished child again.
        (cancelled, |_, of| {
            matches!(
                of,
                Claim(TASKS) | Work((TASKS, _)) | Reset(TASKS, To::Earliest) | Cancel
            )
        }),
        // A group is dropped and created again.
        ("a job that is Done is delivered", |_, of| {
            matches!(of, Reject(_) | Recreate(JOBS))
        }),
        // A reset is taken back.
        (stuck, |_, of| matches!(of, Reject(_) | Reset(JOBS, _))),
        // Retention removes a waiting job.
        (stuck, |_, of| matches!(of, Work(_) | Retain(JOBS))),
    ];
    for (at, (expected, allows)) in faults.into_iter().enumerate() {
        let found = search([14; 2], 4, allows).expect_err(expected);
        assert!(found.starts_with(expected), "{at}: {found}");
        search([APPLY_VERSION; 2], 4, allows).unwrap();
    }
}
