//! Tests the limits on the bytes that a user adds to the log.

use cluster_tests::Cluster;
use serde_json::json;

#[tokio::test]
async fn the_fields_of_the_audit_log_are_cut() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    let table = |n| format!("public.\"{}{n}\"", "é".repeat(100));
    let tables = (0..20).map(table).collect::<Vec<_>>().join(", ");
    let failing = format!("EXECUTE AS USER 'ann' (SELECT 1 FROM {tables})");
    assert_ne!(ann.sql(&failing).await.status, 200);
    let line = "SELECT octet_length(target) <= 1024, right(target, 1) FROM system.audit_log \
                WHERE actor_user_id = 'ann'";
    assert_eq!(root.cells(line).await, json!([[true, "…"]]));
}
