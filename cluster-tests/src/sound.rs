//! Runs the server's own checker on the whole state of every node.

use crate::Cluster;

/// Returns the violations in the states of all nodes, which must be running.
pub async fn violations(cluster: &Cluster) -> Vec<String> {
    let client = cluster.client();
    let check = async |node| match client.pinned_to(node).check_state().await {
        Ok(checked) => checked.body.violations,
        Err(error) => vec![format!("the check has failed: {error}")],
    };
    let nodes = futures::future::join_all((0..cluster.nodes().len()).map(check)).await;
    let mut violations = Vec::new();
    for (node, found) in (1..).zip(nodes) {
        violations.extend(
            found
                .iter()
                .map(|text| format!("state: node {node}: {text}")),
        );
    }
    violations
}

/// Asserts that the states of all nodes are sound.
pub async fn assert_sound(cluster: &Cluster) {
    let violations = violations(cluster).await;
    assert!(violations.is_empty(), "{violations:#?}");
}
