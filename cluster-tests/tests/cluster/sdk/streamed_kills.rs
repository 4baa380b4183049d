//! Kills the worker's node, the reader's node and the leader in the middle of a streamed answer.

use super::{pytest, run_with_cluster};

#[tokio::test]
async fn a_killed_node_leaves_the_final_text() {
    run_with_cluster(pytest("sdk/tests/test_streamed_kills.py")).await;
}
