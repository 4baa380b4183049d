//! A short chaos run: each of the most important faults once, under all workloads and with all
//! checks. `cargo xtask chaos` runs longer ones.

use cluster_tests::chaos::history::History;
use cluster_tests::chaos::{Fault, Plan, Setting, Workload, runner};
use cluster_tests::lab;

const LAB: Setting = Setting {
    nodes: 3,
    in_lab: true,
    has_bucket: false,
};
const NO_LAB: Setting = Setting {
    nodes: 3,
    in_lab: false,
    has_bucket: false,
};
const BUCKET: Setting = Setting {
    has_bucket: true,
    ..NO_LAB
};
/// The seed is fixed, so that each test run has the same faults, and a new failure comes from a
/// change of the code. `cargo xtask chaos` uses random seeds.
const SEED: u64 = 1;

/// The gate runs this test and the next. The others belong to the full tier.
#[tokio::test]
async fn a_leader_is_killed_and_disconnected_and_all_nodes_lose_power() {
    survive(&["F1-kill-leader", "F4-isolate-leader", "F2-power-all"]).await;
}

#[tokio::test]
async fn without_the_lab_the_bucket_fails_and_a_leader_is_killed() {
    let workloads = Workload::named(&["W10".into()]).expect("the workload exists");
    survive_in(BUCKET, &["F21-late-writes"], &workloads).await;
}

#[tokio::test]
async fn without_the_lab_the_bucket_fails_in_every_way() {
    let workloads = Workload::named(&["W10".into(), "W11".into()]).expect("the workloads exist");
    survive_in(BUCKET, &["F21", "F1-kill-all", "F3"], &workloads).await;
}

#[tokio::test]
async fn processes_are_killed() {
    survive(&["F1"]).await;
}

#[tokio::test]
async fn the_power_fails() {
    survive(&["F2"]).await;
}

#[tokio::test]
async fn a_leader_is_paused_or_disconnected() {
    survive(&["F3", "F4"]).await;
}

#[tokio::test]
async fn snapshots_are_installed_and_nodes_restarted() {
    survive(&["F12", "F14"]).await;
}

#[tokio::test]
async fn disks_fill_up_and_files_are_damaged() {
    survive(&["F9", "F10"]).await;
}

#[tokio::test]
async fn without_the_lab_a_leader_is_disconnected() {
    let faults = ["F4-isolate-leader", "F5-mute-leader"];
    // The checks of these workloads would fail if there were two leaders at the same time.
    let workloads = ["W4", "W5-register", "W6"].map(str::to_owned);
    let workloads = Workload::named(&workloads).expect("the workloads exist");
    survive_in(NO_LAB, &faults, &workloads).await;
}

/// Injects each fault whose code or name starts with one of these once, in the lab, and asserts
/// that all checks pass.
async fn survive(faults: &[&str]) {
    lab::require();
    survive_in(LAB, faults, &Workload::all()).await;
}

/// Same as [`survive`], but in the given environment and with the given workloads.
async fn survive_in(setting: Setting, faults: &[&str], workloads: &[Workload]) {
    let codes: Vec<String> = faults.iter().map(|code| (*code).to_owned()).collect();
    let plan = Plan::once(SEED, &Fault::named(&codes));
    assert!(!plan.steps.is_empty(), "unknown faults: {codes:?}");
    let directory = tempfile::tempdir().unwrap();
    let history = History::create(&directory.path().join("history.jsonl")).unwrap();
    let tell = |line| println!("{line}");
    let report = runner::run(&plan, setting, workloads, &history, tell).await;
    println!("{report}");
    if !report.is_good() {
        history.flush();
        let kept = directory.keep();
        panic!("the history of all clients is in {}", kept.display());
    }
}
