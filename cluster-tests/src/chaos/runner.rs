//! Runs the plan of a chaos run: starts the cluster and the clients, injects the faults and runs
//! the checks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::bounds::Bounds;
use super::faults::Seen;
use super::history::History;
use super::pauses::Pauses;
use super::report::Played;
use super::workloads::rows::Rows;
use super::workloads::{Running, Verdict, Workload, files};
use super::{Plan, Report, Setting, Step};
use crate::bucket::{self, Bucket};
use crate::cluster::Cluster;
use crate::{User, sound, wait};

const DISK_MIB: u32 = 2_048;
/// Environment variables for frequent snapshots and a short log, so that a node that was down for a
/// few seconds already needs a snapshot.
const LITTLE_LOG: [(&str, &str); 4] = [
    ("DUET_SNAPSHOT_LOG_BYTES", "262144"),
    ("DUET_LOG_KEEP_ENTRIES", "500"),
    ("DUET_LOG_KEEP_BYTES", "262144"),
    ("DUET_LOG_CATCH_UP_BYTES", "131072"),
];
/// Number of clients that write rows.
const WRITERS: u32 = 6;
/// Longest time until a write succeeds after all faults are repaired.
const RECOVERY_MAX: Duration = Duration::from_secs(5);
/// Time after which the run panics if there is still no such write.
const GIVE_UP: Duration = Duration::from_secs(60);
/// Lowest average number of writes per second in the times without faults. With fewer writes the
/// run is invalid, because it tests too little. An unoptimised build on two cores reaches only 15
/// to 100, because the workloads use all cores.
const RATE_MIN: u64 = 5;

/// The workloads of a run: W1-rows, which is part of every run, and the chosen ones.
struct Workloads {
    rows: Rows,
    others: Vec<Box<dyn Running>>,
}

impl Workloads {
    async fn start(
        cluster: &Cluster,
        root: &User,
        chosen: &[Workload],
        history: &History,
    ) -> Workloads {
        let rows = Rows::start(cluster, root, history, WRITERS).await;
        let mut others = Vec::new();
        for workload in chosen {
            others.push(workload.start(cluster, root, history).await);
        }
        Workloads { rows, others }
    }

    /// Stops the workloads and returns their results. W1-rows is the last, because it compares all
    /// nodes, which is only possible when no client writes.
    async fn finish(mut self, cluster: &Cluster, root: &User) -> Vec<Verdict> {
        self.rows.load().stop();
        for workload in &self.others {
            workload.stop();
        }
        let mut verdicts = Vec::new();
        for workload in self.others {
            verdicts.push(workload.finish(cluster, root).await);
        }
        verdicts.push(self.rows.finish(cluster, root).await);
        verdicts
    }
}

/// Runs the plan on a new cluster with these workloads and W1-rows, and then runs all checks. Calls
/// `tell` with a progress message for each fault. Panics if nodes have different data or do not
/// start again. The data and logs of the nodes are then kept.
pub async fn run(
    plan: &Plan,
    setting: Setting,
    workloads: &[Workload],
    history: &History,
    mut tell: impl FnMut(String),
) -> Report {
    let mut cluster = start_cluster(plan, setting).await;
    let root = cluster.root().await;
    let bounds = Bounds::of(&cluster);
    let mut workloads = Workloads::start(&cluster, &root, workloads, history).await;
    let pauses = Pauses::of(workloads.rows.load().acks());
    let mut report = Report {
        seed: plan.seed,
        ..Report::default()
    };
    let (first_term, mut calm, mut in_calm) = (term(&cluster).await, Duration::ZERO, 0);
    for (number, step) in plan.steps.iter().enumerate() {
        let name = step.fault.name();
        let length = plan.steps.len();
        tell(format!(
            "{:>3}/{length} {name} for {:?}",
            number + 1,
            step.hold
        ));
        let before = term(&cluster).await;
        let (played, seen) = play(&mut cluster, &mut workloads.rows, &pauses, step).await;
        judge(&mut report, &cluster, step, played, before).await;
        report.played.push(played);
        report.add(seen.counted, seen.violations);
        let answered = workloads.rows.load().acked();
        // sleep: the time without faults is part of the plan
        tokio::time::sleep(step.calm).await;
        calm += step.calm;
        in_calm += workloads.rows.load().acked() - answered;
    }
    if in_calm < RATE_MIN * calm.as_secs() {
        report.invalid.push(format!(
            "only {in_calm} writes succeeded in {calm:?} without faults"
        ));
    }
    report.terms = term(&cluster).await - first_term;
    tell("checking".into());
    for verdict in workloads.finish(&cluster, &root).await {
        report.add(verdict.checked, verdict.violations);
    }
    let (counted, violations) = bounds.check(&cluster).await;
    report.add(counted, violations);
    report.violations.extend(sound::violations(&cluster).await);
    let unexpected_lines = cluster.end(!report.is_good());
    let unexpected_lines = unexpected_lines
        .iter()
        .map(|line| format!("in a log: {line}"));
    report.violations.extend(unexpected_lines);
    report
}

/// Starts a cluster with everything that the planned faults need, such as separate networks or
/// clocks.
async fn start_cluster(plan: &Plan, setting: Setting) -> Cluster {
    let has_network = plan.steps.iter().any(|step| step.fault.needs_network());
    let cache = files::CACHE_BYTES.to_string();
    let of_files = [files::SWEEP, (bucket::CACHE_BYTES, cache.as_str())];
    let env = [&LITTLE_LOG[..], &of_files].concat();
    let mut cluster = match (setting.in_lab, has_network) {
        (true, _) => Cluster::describe_in_lab(setting.nodes, DISK_MIB, &env),
        (false, true) => Cluster::describe_with_relays(setting.nodes, &env),
        (false, false) => Cluster::describe(setting.nodes.into(), &env),
    };
    if plan.steps.iter().any(|step| step.fault.needs_clocks()) {
        cluster.give_clocks();
    }
    if setting.has_bucket {
        cluster.give_bucket(Arc::new(Bucket::start().await));
    }
    cluster.bootstrap().await;
    if setting.has_bucket {
        let root = cluster.root().await;
        root.ok(&bucket::set_files_to("files/0")).await;
    }
    if plan.steps.iter().any(|step| step.fault.needs_proxies()) {
        cluster.open_proxies().await;
    }
    cluster
}

/// Injects and repairs a fault, and waits until a write that started after the repair is
/// acknowledged.
async fn play(
    cluster: &mut Cluster,
    rows: &mut Rows,
    pauses: &Pauses,
    step: &Step,
) -> (Played, Seen) {
    pauses.take_longest();
    let seen = step.fault.play(cluster, step).await;
    let repaired_at = Instant::now();
    let answered = rows.load().acked();
    let acks = rows.load().acks();
    wait::until("a write succeeds after the fault", GIVE_UP, async || {
        (*acks.borrow() > answered).then_some(())
    })
    .await;
    let played = Played {
        fault: step.fault,
        unavailable: pauses.take_longest(),
        recovered: repaired_at.elapsed(),
    };
    (played, seen)
}

/// Checks that the fault had the expected effect and that the cluster recovered.
async fn judge(report: &mut Report, cluster: &Cluster, step: &Step, played: Played, before: u64) {
    let name = step.fault.name();
    if played.recovered > RECOVERY_MAX {
        let took = played.recovered;
        report.violations.push(format!(
            "liveness: {name}: no write succeeded for {took:?} after the repair"
        ));
    }
    if step.fault.changes_leader()
        && step.hold > Duration::from_secs(3)
        && term(cluster).await == before
    {
        report
            .invalid
            .push(format!("{name}: no other leader was elected"));
    }
}

async fn term(cluster: &Cluster) -> u64 {
    let client = cluster.client();
    wait::until("the cluster reports its term", GIVE_UP, async || {
        client.cluster_status().await.ok().map(|status| status.term)
    })
    .await
}
