//! The check at the end of many tests.

use cluster_tests::check::Op;
use cluster_tests::load::Table;
use cluster_tests::{Cluster, User, settled};

/// Asserts that all nodes have the same rows and messages, and that these match the responses to
/// the writers.
pub async fn assert_history(cluster: &Cluster, root: &User, table: &Table, ops: Vec<Op>) {
    let history = settled::history(cluster, root, table, ops).await;
    println!(
        "checked {} writes, {} of them with an unknown outcome, {} rows and {} messages",
        history.writes, history.unknown, history.rows, history.messages
    );
    let wrong = history.violations;
    assert!(
        wrong.is_empty(),
        "{} violations:\n{}",
        wrong.len(),
        wrong.join("\n")
    );
}
