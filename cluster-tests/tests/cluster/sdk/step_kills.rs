//! Kills workers and leaders during jobs of ten steps. Each step's writes must exist once.

use cluster_tests::{Cluster, digests, sound};

use super::{pytest, run_with};

/// Runs the test with one of its sets of kills, and checks the states that it leaves.
async fn check(kills: &str) {
    let test = format!("sdk/tests/test_step_kills.py::test_each_step_writes_once[{kills}]");
    let cluster = run_with(Cluster::start(3).await, pytest(&test)).await;
    digests::assert_same_state(&cluster).await;
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn each_step_writes_once_despite_a_few_kills() {
    check("few").await;
}

#[tokio::test]
#[ignore = "kills workers 50 times and the leader 5 times"]
async fn each_step_writes_once_despite_many_kills() {
    check("many").await;
}
