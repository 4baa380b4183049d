//! Nodes get new addresses, claim wrong ones, or meet nodes of another cluster.

use std::time::Duration;

use cluster_tests::cluster::Ask;
use cluster_tests::load::{Table, first_write};
use cluster_tests::node::Node;
use cluster_tests::{Cluster, ROOT_PASSWORD, wait};

/// Longest time until the cluster knows a new address.
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// Waits until the cluster knows the current addresses of all nodes.
async fn wait_until_found(cluster: &Cluster) {
    let client = cluster.client();
    let rpc = |node: &Node| node.rpc.to_string();
    let mut expected: Vec<String> = cluster.nodes().iter().map(rpc).collect();
    expected.sort();
    wait::until(
        "the cluster knows the addresses of all members",
        SETTLE_MAX,
        async || {
            let status = client.cluster_status().await.ok()?;
            let mut found: Vec<String> = status.members.iter().map(|it| it.rpc.clone()).collect();
            found.sort();
            let https = cluster.nodes().iter().all(|node| {
                let mut members = status.members.iter();
                members.any(|it| it.rpc == rpc(node) && it.http == node.url())
            });
            (found == expected && https).then_some(())
        },
    )
    .await;
}

async fn same_everywhere(cluster: &Cluster, index: u64, rows: usize) {
    let root = cluster.root().await;
    let ask = Ask::Rows("SELECT id FROM shop.events ORDER BY id".into());
    let same = cluster.same_everywhere(&root, index, &ask).await;
    assert_eq!(same.as_array().unwrap().len(), rows);
}

#[tokio::test]
async fn a_follower_and_then_the_leader_come_back_at_other_addresses() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    let leader = cluster.leader().await;
    for (round, moves) in [(leader + 1) % 3, leader].into_iter().enumerate() {
        cluster.nodes_mut()[moves].kill9();
        cluster.nodes_mut()[moves].move_away();
        let client = cluster.client();
        first_write(&client, &table, &format!("away {round}"), SETTLE_MAX).await;
        cluster.restart(&[moves]).await;
        wait_until_found(&cluster).await;
        cluster.wait_for_voters(3).await;
        let client = cluster.client_from(moves);
        let index = first_write(&client, &table, &format!("back {round}"), SETTLE_MAX).await;
        same_everywhere(&cluster, index, 2 * (round + 1)).await;
    }
}

#[tokio::test]
async fn a_copy_without_background_work_takes_no_place_in_the_cluster() {
    let mut cluster = Cluster::start(3).await;
    let copy = &mut cluster.nodes_mut()[2];
    copy.kill9();
    copy.move_away();
    copy.expect_errors("duet cluster recover");
    copy.spawn(&["--no-background-work".into()]);
    assert!(!copy.ends(SETTLE_MAX).await.success());
    let line = copy.last_log_line();
    assert!(line.contains("whose place this node would take"), "{line}");
}

#[tokio::test]
async fn a_cluster_works_after_all_nodes_have_moved() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    first_write(&cluster.client(), &table, "before", SETTLE_MAX).await;
    cluster.kill_all();
    for node in cluster.nodes_mut() {
        node.move_away();
    }
    let seed = ["--join".to_owned(), cluster.nodes()[0].rpc.to_string()];
    for node in cluster.nodes_mut() {
        node.spawn(&seed);
    }
    for node in cluster.nodes_mut() {
        node.ready().await;
    }
    wait_until_found(&cluster).await;
    cluster.wait_for_voters(3).await;
    let index = first_write(&cluster.client(), &table, "after", SETTLE_MAX).await;
    same_everywhere(&cluster, index, 2).await;
}

#[tokio::test]
async fn nodes_of_different_clusters_refuse_each_other() {
    let mut ours = Cluster::start(3).await;
    let mut theirs = Cluster::start(1).await;
    let root = ours.root().await;
    let table = Table::create(&root, "shop").await;
    let their_id = theirs
        .client()
        .cluster_status()
        .await
        .unwrap()
        .cluster_id
        .clone();

    // The node of the other cluster takes over the address of our stopped node.
    let leader = ours.leader().await;
    let down = (leader + 1) % 3;
    ours.nodes_mut()[down].kill9();
    theirs.nodes_mut()[0].terminate().await;
    theirs.nodes_mut()[0].rpc = ours.nodes()[down].rpc;
    theirs.restart(&[0]).await;

    first_write(&ours.client_from(leader), &table, "one", SETTLE_MAX).await;
    let status = theirs.client().cluster_status().await.unwrap();
    assert_eq!((&status.cluster_id, status.members.len()), (&their_id, 1));
    let tables = cluster_tests::User::login(theirs.api(), "root", ROOT_PASSWORD).await;
    assert_eq!(tables.rows("SELECT * FROM system.topics").await.len(), 0);
    let status = ours.client_from(leader).cluster_status().await.unwrap();
    assert_ne!(status.cluster_id, their_id);
    assert_eq!(status.members.len(), 3);

    // Our node returns at a new address, and the cluster finds it.
    ours.nodes_mut()[down].move_away();
    ours.restart(&[down]).await;
    wait_until_found(&ours).await;
    let index = first_write(&ours.client(), &table, "two", SETTLE_MAX).await;
    same_everywhere(&ours, index, 2).await;
}

#[tokio::test]
async fn a_first_node_without_data_creates_no_second_cluster() {
    let mut cluster = Cluster::describe(3, &[]);
    let rpc: Vec<String> = cluster
        .nodes()
        .iter()
        .map(|node| node.rpc.to_string())
        .collect();
    let others = [rpc[1].as_str(), &rpc[2]].join(",");
    let first = ["--bootstrap".to_owned(), "--join".to_owned(), others];
    let next = ["--join".to_owned(), rpc[0].clone()];
    cluster.nodes_mut()[0].spawn(&first);
    for node in &mut cluster.nodes_mut()[1..] {
        node.spawn(&next);
    }
    for node in cluster.nodes_mut() {
        node.ready().await;
    }
    cluster.wait_for_voters(3).await;

    cluster.nodes_mut()[0].terminate().await;
    cluster.nodes_mut()[0].lose_data();
    let mut again = cluster.nodes()[0].command();
    again.args(&first);
    let refused = tokio::task::spawn_blocking(move || again.output());
    let refused = refused.await.unwrap().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(said.contains("`duet cluster replace 1`"), "{said}");

    // Follow the instructions in the error.
    cluster.nodes_mut()[0].spawn(&["--join".to_owned(), rpc[1].clone()]);
    cluster.nodes_mut()[0].ready().await;
    let done = cluster.duet(&["cluster", "replace", "1", "--yes"]).await;
    assert!(done.status.success(), "{done:?}");
    cluster.wait_for_voters(3).await;
    let status = cluster.client().cluster_status().await.unwrap();
    let numbers: Vec<u64> = status.members.iter().map(|it| it.node_id).collect();
    assert_eq!(numbers, [2, 3, 4]);
}

#[tokio::test]
async fn a_node_cannot_claim_the_address_of_another() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let liar = (leader + 1) % 3;
    let others = cluster.nodes()[leader].rpc.to_string();
    let secret = vec![(
        "DUET_CLUSTER_SECRET".to_owned(),
        "between us nodes".to_owned(),
    )];
    let fresh = Node::new(cluster.directory(), "fresh", secret);
    let mut command = fresh.command();
    command.args(["--join", &others, "--advertise-rpc", &others]);
    let refused = tokio::task::spawn_blocking(move || command.output());
    let refused = refused.await.unwrap().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(said.contains("of cluster"), "{said}");

    // A member that claims a wrong address starts anyway. The cluster keeps using the address that
    // it knows.
    cluster.nodes_mut()[liar].terminate().await;
    cluster.nodes_mut()[liar].spawn(&["--advertise-rpc".to_owned(), others]);
    cluster.nodes_mut()[liar].ready().await;
    let log = cluster.nodes()[liar].log();
    wait::until("the node logs the refusal", SETTLE_MAX, async || {
        let text = std::fs::read_to_string(&log).ok()?;
        text.contains("cluster refused this node's addresses")
            .then_some(())
    })
    .await;
    wait_until_found(&cluster).await;
    cluster.wait_for_voters(3).await;
}
