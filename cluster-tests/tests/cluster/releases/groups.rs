//! The groups and the running job of f516a101 can use the features of later releases.
//!
//! The namespaces `busy` and `idle` each have a group `g` with one job. That of `busy` is leased.

use cluster_tests::release::{Form, Release};
use cluster_tests::{User, sound};
use serde_json::json;

use crate::messages::steps::lease;

#[tokio::test]
async fn old_groups_get_notes_children_caps_tenants_and_priorities() {
    let release = Release(super::directory().join("f516a101/groups"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    assert_children_and_cap(&root).await;
    assert_tenants_and_priorities(&root).await;
    sound::assert_sound(&cluster).await;
}

async fn assert_children_and_cap(root: &User) {
    let stored = root.cells("SELECT id FROM busy.leases").await;
    let parent = format!(
        "busy.work GROUP 'g' LEASE '{}'",
        stored[0][0].as_str().unwrap()
    );
    root.ok(&format!(
        "STEP {parent} NAME 'noted' RESULT 1 NOTE 'b';
        SPAWN {parent} NAME 'a' INTO busy.work GROUP 'g' PAYLOAD '1';
        ALTER CONSUMER GROUP 'g' ON busy.work
            WITH (max_in_flight_per_user = 1, max_per_second = 99.5)"
    ))
    .await;
    let at_cap = root.cells("CONSUME FROM busy.work GROUP 'g'").await;
    assert_eq!(at_cap, json!([]));
    let join = |job: &str| format!(r#"WAIT {job} NAME 'all' WITH (children = '["a"]')"#);
    root.ok(&join(&parent)).await;
    let child = lease(root, "busy").await;
    root.ok(&format!("ACK {child} RESULT '2'")).await;
    let parent = lease(root, "busy").await;
    assert_eq!(root.rows(&join(&parent)).await[0]["state"], "joined");
}

async fn assert_tenants_and_priorities(root: &User) {
    root.ok(
        "PUBLISH INTO idle.work (payload, tenant, priority) VALUES ('1', 'a', 4), ('1', 'a', 2);
        CREATE CONSUMER GROUP 'capped' ON idle.work WITH (max_in_flight_per_tenant = 1)",
    )
    .await;
    for (group, expected) in [("g", "201"), ("capped", "20")] {
        let mut order = String::new();
        let consume = format!("CONSUME FROM idle.work GROUP '{group}' LIMIT 1");
        while let Some(row) = root.rows(&consume).await.pop() {
            order += row["offset"].to_string().trim_matches('"');
        }
        assert_eq!(order, expected, "{group}");
    }
}
