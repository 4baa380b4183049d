//! Tests whether the checks of this crate find bugs. Each case plants a bug in the server, runs a
//! scenario, and names the check that must fail. Without the bug, no check may fail in the same
//! scenario. `docs/testing/chaos.md` explains the codes of faults (F1) and workloads (W1).
//!
//! The bugs are in `types/src/planted.rs`, and only in builds with the feature `planted`.
//! The scenarios are in [`power`], [`crashes`], [`reads`], [`retries`], [`groups`], [`snapshots`],
//! [`damaged_log`], [`votes`], [`backups`] and [`constraints`]. [`examine`] reads the data and runs
//! the checks.

mod backups;
mod constraints;
mod crashes;
mod damaged_log;
mod examine;
mod groups;
pub mod points;
mod power;
mod reads;
mod retries;
mod scenario;
mod snapshots;
mod votes;

use std::fmt;
use std::pin::Pin;
use std::time::{Duration, Instant};

pub use scenario::Scenario;

/// Time limit for the check to find a planted bug.
const CATCH_MAX: Duration = Duration::from_secs(300);

/// Number of runs of a scenario that may panic before the case counts as failed.
const PANICS_MAX: u32 = 3;
/// Prefix of the violation that a panic reports.
const PANIC: &str = "panic";

type Played = Pin<Box<dyn Future<Output = Vec<String>>>>;

/// A planted bug and the check that must find it.
#[derive(Clone, Copy)]
pub struct Case {
    /// Name of the bug, as in `DUET_PLANTED`.
    pub bug: &'static str,
    /// Faults and workloads of the scenario.
    pub scenario: &'static str,
    /// Prefixes that identify the responsible checks. At least one of them must report a violation.
    pub checks: &'static [&'static str],
    play: fn(Scenario) -> Played,
}

/// All cases.
pub const CASES: [Case; 18] = [
    Case {
        bug: "ack-before-sync",
        scenario: "F2 power loss of all nodes, W1",
        checks: &["durability"],
        play: |scenario| Box::pin(power::all(scenario)),
    },
    Case {
        bug: "callback-before-sync",
        scenario: "F2 power loss of all nodes, W1",
        checks: &["durability"],
        play: |scenario| Box::pin(power::all(scenario)),
    },
    Case {
        bug: "messages-apart",
        scenario: "F16 crash between two batches, W1",
        checks: &["pair"],
        play: |scenario| Box::pin(crashes::between_runs(scenario)),
    },
    Case {
        bug: "applied-apart",
        scenario: "F1 kill a follower, W1",
        checks: &["replicas"],
        play: |scenario| Box::pin(crashes::kill(scenario)),
    },
    Case {
        bug: "hash-order",
        scenario: "no fault, W1",
        checks: &["replicas"],
        play: |scenario| Box::pin(crashes::none(scenario)),
    },
    Case {
        bug: "uncommitted-reads",
        scenario: "F4 disconnected leader, W1 and W6",
        checks: &["tail"],
        play: |scenario| Box::pin(reads::follow(scenario)),
    },
    Case {
        bug: "snapshot-without-positions",
        scenario: "F12 snapshot to a follower, W2",
        checks: &["positions"],
        play: |scenario| Box::pin(snapshots::positions(scenario)),
    },
    Case {
        bug: "snapshot-without-answers",
        scenario: "F12 snapshot to the next leader, repeated idempotency keys",
        checks: &["once"],
        play: |scenario| Box::pin(snapshots::answers(scenario)),
    },
    Case {
        bug: "read-without-quorum",
        scenario: "F3 paused and F4 disconnected leader, W5",
        checks: &["register"],
        play: |scenario| Box::pin(reads::register(scenario)),
    },
    Case {
        bug: "lost-lease-accepted",
        scenario: "F18 slow members, W2",
        checks: &["groups"],
        play: |scenario| Box::pin(groups::slow_members(scenario)),
    },
    Case {
        bug: "point-in-time-recovery",
        scenario: "F10 flipped bit in the log, W1",
        checks: &["durability"],
        play: |scenario| Box::pin(damaged_log::bit_flip(scenario)),
    },
    Case {
        bug: "blind-retry",
        scenario: "F17 responses lost with the leader, inserts without a key",
        checks: &["once"],
        play: |scenario| Box::pin(retries::lost_answers(scenario)),
    },
    Case {
        bug: "vote-not-synced",
        scenario: "F16 a new leader crashes, F2 power loss of its voter",
        checks: &["votes"],
        play: |scenario| Box::pin(votes::forgotten(scenario)),
    },
    Case {
        bug: "timeout-is-failure",
        scenario: "F4 disconnected nodes, inserts with short deadlines",
        checks: &["refusals"],
        play: |scenario| Box::pin(retries::timeouts(scenario)),
    },
    Case {
        bug: "file-not-synced",
        scenario: "F2 power loss of all nodes, W10",
        checks: &["files"],
        play: |scenario| Box::pin(power::uploads(scenario)),
    },
    Case {
        bug: "backup-too-new",
        scenario: "no fault, W11",
        checks: &["backups"],
        play: |scenario| Box::pin(backups::under_load(scenario)),
    },
    Case {
        bug: "index-without-new-rows",
        scenario: "no fault, W12",
        checks: &["indexes"],
        play: |scenario| Box::pin(constraints::under_load(scenario)),
    },
    Case {
        bug: "orphan-accepted",
        scenario: "no fault, W12",
        checks: &["references"],
        play: |scenario| Box::pin(constraints::under_load(scenario)),
    },
];

/// Result of a case.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The bug.
    pub bug: &'static str,
    /// The violation that the responsible check reported, and the time until then. None if it found
    /// nothing.
    pub caught: Option<(String, Duration)>,
    /// Reasons why the case failed: violations of other checks if the bug was not found, and all
    /// violations without the bug.
    pub wrong: Vec<String>,
}

impl Outcome {
    /// Returns true if the responsible check found the bug, and no check failed without it.
    pub fn is_good(&self) -> bool {
        self.caught.is_some() && self.wrong.is_empty()
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bug = self.bug;
        match &self.caught {
            Some((objection, took)) => {
                let objection: String = objection.chars().take(90).collect();
                write!(f, "{bug:27} {:>4} s  {objection}", took.as_secs())?;
            }
            None => write!(f, "{bug:27} NOT CAUGHT")?,
        }
        for wrong in self.wrong.iter().take(5) {
            let wrong: String = wrong.chars().take(400).collect();
            write!(f, "\n    {wrong}")?;
        }
        Ok(())
    }
}

impl Case {
    /// Repeats the scenario until the responsible check fails or the time limit has passed. Then
    /// runs it once without the bug, if `control` is true. Must run in a [`tokio::task::LocalSet`].
    pub async fn judge(&self, control: bool, mut tell: impl FnMut(String)) -> Outcome {
        let mut outcome = Outcome {
            bug: self.bug,
            caught: None,
            wrong: Vec::new(),
        };
        let begun = Instant::now();
        let mut panics = 0;
        while outcome.caught.is_none() && panics < PANICS_MAX && begun.elapsed() < CATCH_MAX {
            let objections = self.played(Scenario::with(self.bug)).await;
            let named = |text: &&String| self.checks.iter().any(|check| text.starts_with(check));
            outcome.caught = objections
                .iter()
                .find(named)
                .map(|objection| (objection.clone(), begun.elapsed()));
            panics += u32::from(objections.iter().any(|text| text.starts_with(PANIC)));
            let first = objections
                .first()
                .map(|text| text.chars().take(200).collect());
            let first: String = first.unwrap_or_default();
            let (bug, count) = (self.bug, objections.len());
            tell(format!("{bug}: {count} violations {first}"));
            outcome.wrong = objections;
        }
        if outcome.caught.is_some() {
            outcome.wrong.clear();
        }
        if control {
            let objections = self.played(Scenario::clean()).await;
            let without = |text: String| format!("without the bug: {text}");
            outcome.wrong.extend(objections.into_iter().map(without));
        }
        outcome
    }

    /// Runs the scenario and returns the violations. A panic is reported as a violation too, but
    /// not as that of the responsible check.
    async fn played(&self, scenario: Scenario) -> Vec<String> {
        match tokio::task::spawn_local((self.play)(scenario)).await {
            Ok(objections) => objections,
            Err(error) => {
                let panic = error.into_panic();
                let said = panic.downcast_ref::<String>().cloned();
                let said = said.or(panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
                vec![format!("{PANIC}: {}", said.unwrap_or_default())]
            }
        }
    }
}
