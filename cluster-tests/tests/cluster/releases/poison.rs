//! In f516a101, two changes of a table left wrong index entries, and a third stopped the node.
//!
//! The data is the directory of such a node, whose log ends with the fatal entry.

use std::time::Duration;

use cluster_tests::release::{Form, Release};
use cluster_tests::{sound, wait};
use serde_json::json;

#[tokio::test]
async fn an_upgrade_revives_and_repairs_a_node_of_f516a101() {
    let release = Release(super::directory().join("f516a101/poison"));
    let mut cluster = release.unpack(Form::Crashed).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    let prices = root.cells("SELECT price::text FROM shop.items").await;
    assert_eq!(prices, json!([["1.13"]]));
    wait::until(
        "the index is rebuilt",
        Duration::from_secs(60),
        async || {
            (root.cells("SELECT status FROM system.jobs").await == json!([["done"]])).then_some(())
        },
    )
    .await;
    sound::assert_sound(&cluster).await;
    let by_label = "SELECT id FROM shop.t WHERE state::text = 'happy'";
    assert_eq!(root.cells(by_label).await, json!([[2]]));
}
