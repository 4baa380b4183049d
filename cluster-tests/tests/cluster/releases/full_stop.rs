//! Three nodes of a release are upgraded after all of them have stopped.
//!
//! Their stored membership still has the release's version of apply. The first node was killed as
//! the leader, the second has stopped in order, and the third lags.

use std::time::Duration;

use cluster_tests::release::{Release, UPGRADE_STEP, three_nodes};
use cluster_tests::{Cluster, digests, size, sound, wait};
use serde_json::json;

use super::{compare, directory, releases_with};

/// Asserts that the first write can need version 14 of apply, and that the answers are the same.
async fn assert_upgraded(release: &Release, cluster: &Cluster) {
    let root = cluster.root().await;
    root.ok("CREATE CONSUMER GROUP 'capped' ON app.typed WITH (max_in_flight_per_tenant = 1)")
        .await;
    root.ok("DROP CONSUMER GROUP 'capped' ON app.typed").await;

    // Leave out the few steps that need version 15, because the cluster may not have it yet.
    let now = release.run_during_upgrade(cluster, "read.txt").await;
    let steps = Vec::from_iter(now.split("\n\n").map(|answer| answer.lines().next()));
    let then = release.text(three_nodes::ANSWERS);
    let mut then = Vec::from_iter(then.split("\n\n"));
    then.retain(|answer| steps.contains(&answer.lines().next()));
    compare(release, &then.join("\n\n"), &now);

    root.ok("CREATE TOPIC app.ranked;
        CREATE CONSUMER GROUP 'g' ON app.ranked WITH (max_in_flight_per_tenant = 1);
        PUBLISH INTO app.ranked (payload, tenant, priority) VALUES ('1', 'a', 4), ('2', 'a', 2)")
        .await;
    let leased = root.rows("CONSUME FROM app.ranked GROUP 'g'").await;
    let offsets = Vec::from_iter(leased.iter().map(|row| row["offset"].to_string()));
    assert_eq!(offsets.concat().replace('"', ""), "1");
}

/// Waits until all members are known to run this build.
async fn until_version_15(cluster: &Cluster) {
    let root = cluster.root().await;
    let succeeds = async || (root.sql(UPGRADE_STEP).await.status == 200).then_some(());
    wait::until(UPGRADE_STEP, Duration::from_secs(60), succeeds).await;
}

#[tokio::test]
async fn a_node_that_lags_reaches_the_state_that_the_release_has_computed() {
    let latest = vec![Release(directory().join("27dd1a1a"))];
    for release in size::by_tier(latest, releases_with(three_nodes::ANSWERS)) {
        let (_lock, mut cluster) = three_nodes::unpack(&release);
        cluster.restart(&[0, 1, 2]).await;
        digests::assert_same_state(&cluster).await;
        assert_upgraded(&release, &cluster).await;
        until_version_15(&cluster).await;

        // A message that has waited since the release gets a writer with its row's next change.
        if release.text("write.txt").contains("app.begun") {
            let root = cluster.root().await;
            root.ok("EXECUTE AS USER 'alice' (UPDATE app.meetings SET due = NULL WHERE id = 2)")
                .await;
            let request = json!({"topic_id": "app.begun", "start": {"Offset": 1}});
            assert_eq!(root.consume(request).await.messages()[0]["writer"], "alice");
        }
        sound::assert_sound(&cluster).await;
    }
}

#[tokio::test]
async fn two_old_nodes_upgrade_while_the_third_stays_down() {
    for commit in size::by_tier(&["f516a101"][..], &["f516a101", "79168803"]) {
        let release = Release(directory().join(commit));
        for down in size::by_tier(2..3, 0..3) {
            let (_lock, mut cluster) = three_nodes::unpack(&release);
            cluster.forget(down);
            cluster.restart(&[0, 1]).await;
            assert_upgraded(&release, &cluster).await;
            // The missing member may still return with 27dd1a1a.
            let refused = cluster.root().await.sql(UPGRADE_STEP).await;
            let said = refused.body.to_string();
            assert!(said.contains("UPGRADE_PENDING"), "{release:?}: {said}");

            let third = cluster.recall();
            cluster.restart(&[third]).await;
            until_version_15(&cluster).await;
            digests::assert_same_state(&cluster).await;
            sound::assert_sound(&cluster).await;
        }
    }
}
