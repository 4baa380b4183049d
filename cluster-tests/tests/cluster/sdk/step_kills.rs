//! Kills workers and leaders during jobs with steps or children. Their writes must exist once.

use cluster_tests::{Cluster, digests, sound};

use super::{pytest, run_with};

const STEPS: &str = "sdk/tests/test_step_kills.py::test_each_step_writes_once";
const CHILDREN: &str = "sdk/tests/test_child_kills.py::test_each_child_commits_once";

/// Runs a test with one of its sets of kills, and checks the states that it leaves.
async fn check(test: &str, kills: &str) {
    let test = format!("{test}[{kills}]");
    let cluster = run_with(Cluster::start(3).await, pytest(&test)).await;
    digests::assert_same_state(&cluster).await;
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn each_step_writes_once_despite_a_few_kills() {
    check(STEPS, "few").await;
}

#[tokio::test]
#[ignore = "kills workers 50 times and the leader 5 times"]
async fn each_step_writes_once_despite_many_kills() {
    check(STEPS, "many").await;
}

#[tokio::test]
async fn each_child_commits_once_despite_a_few_kills() {
    check(CHILDREN, "few").await;
}

#[tokio::test]
#[ignore = "kills workers 50 times and the leader 5 times"]
async fn each_child_commits_once_despite_many_kills() {
    check(CHILDREN, "many").await;
}
