//! The definition of a fault, its place in a plan, and the observations during it.

use std::fmt;
use std::time::Duration;

use crate::Cluster;
use crate::chaos::Task;

/// A fault.
#[derive(Clone, Copy)]
pub struct Fault(pub(super) &'static Kind);

/// Definition of a fault.
pub(super) struct Kind {
    /// Code and name, as on the command line and in the report. `docs/testing/chaos.md` lists
    /// the codes.
    pub(super) name: &'static str,
    /// True if another leader must be elected, provided that the fault lasts long enough.
    pub(super) changes_leader: bool,
    /// Expected duration of the repair, which counts towards the planned length of the run.
    pub(super) repair_time: Duration,
    /// Injects the fault, keeps it for the duration of the step, and repairs it. Panics if it had
    /// no effect.
    pub(super) play: for<'a> fn(&'a mut Cluster, &'a Step) -> Task<'a, Seen>,
}

/// A fault of the plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The fault.
    pub fault: Fault,
    /// Duration of the fault.
    pub hold: Duration,
    /// Time without faults afterwards.
    pub calm: Duration,
    /// Random number that selects the affected node, see [`Step::pick`].
    pub choice: u32,
}

impl Step {
    /// Selects one of `count` nodes.
    pub fn pick(&self, count: usize) -> usize {
        self.choice as usize % count
    }
}

/// Observations during a fault.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// Names and values for the report.
    pub counted: Vec<(&'static str, u64)>,
    /// Violated promises.
    pub violations: Vec<String>,
}

impl Fault {
    /// Returns the code and name, as on the command line and in the report.
    pub fn name(self) -> &'static str {
        self.0.name
    }

    /// Returns true if another leader must be elected, provided that the fault lasts long enough.
    pub fn changes_leader(self) -> bool {
        self.0.changes_leader
    }

    /// Returns the expected duration of the repair, which counts towards the planned length of the
    /// run.
    pub fn repair_time(self) -> Duration {
        self.0.repair_time
    }

    /// Injects the fault, keeps it for the duration of the step, and repairs it. Panics if it had
    /// no effect, because the run would prove nothing.
    pub async fn play(self, cluster: &mut Cluster, step: &Step) -> Seen {
        (self.0.play)(cluster, step).await
    }
}

impl fmt::Debug for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl PartialEq for Fault {
    fn eq(&self, other: &Fault) -> bool {
        self.name() == other.name()
    }
}

impl Eq for Fault {}

impl PartialOrd for Fault {
    fn partial_cmp(&self, other: &Fault) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Fault {
    fn cmp(&self, other: &Fault) -> std::cmp::Ordering {
        self.name().cmp(other.name())
    }
}

/// Waits for the duration of the fault.
pub(super) async fn hold(step: &Step) {
    // sleep: the duration of a fault is part of the plan
    tokio::time::sleep(step.hold).await;
}

/// Returns a node other than `leader`.
pub(super) fn other_than(leader: usize, cluster: &Cluster, step: &Step) -> usize {
    let count = cluster.nodes().len();
    (leader + 1 + step.pick(count - 1)) % count
}

/// Returns the number by which the simulated network identifies a node.
pub(super) fn host(cluster: &Cluster, node: usize) -> u8 {
    cluster.nodes()[node].host()
}
