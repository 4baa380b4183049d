//! An entry that a bug has left does not stop a cluster for good.

use std::time::Duration;

use cluster_tests::{Cluster, binary};
use serde_json::json;

const SOON: Duration = Duration::from_secs(60);
const SHOP: &str = "CREATE NAMESPACE shop; CREATE TOPIC shop.changes;
    CREATE TABLE shop.items (id INT PRIMARY KEY, price NUMERIC(8,3));
    ALTER TOPIC shop.changes ADD SOURCE shop.items ON DELETE;
    ALTER TOPIC shop.changes ADD SOURCE shop.items ON UPDATE WITH (payload = 'diff')";

/// Runs a statement that stops the leader, and returns that node. Kills the others.
async fn stop_with(cluster: &mut Cluster, statement: &str) -> usize {
    for node in cluster.nodes_mut() {
        node.expect_failure("without the row");
    }
    let leader = cluster.leader().await;
    let mut client = cluster.duet_command(&["sql", "-c", statement]);
    let _client = client.kill_on_drop(true).spawn().unwrap();
    assert_eq!(cluster.nodes_mut()[leader].ends(SOON).await.code(), Some(1));
    for node in cluster.nodes_mut() {
        if node.is_running() {
            node.kill9();
        }
        node.set_server(None);
    }
    leader
}

#[tokio::test]
#[ignore = "needs the server with planted bugs"]
async fn three_stopped_nodes_come_back_with_every_acknowledged_row() {
    let mut cluster = Cluster::describe(3, &[("DUET_PLANTED", "poison-entry")]);
    cluster.set_server(binary::planted());
    cluster.bootstrap().await;
    let root = cluster.root().await;
    root.ok(SHOP).await;
    for id in 0..20 {
        root.ok(&format!("INSERT INTO shop.items VALUES ({id}, 1)"))
            .await;
    }
    let chosen = stop_with(&mut cluster, "DELETE FROM shop.items WHERE id = 7").await;
    let log = std::fs::read_to_string(cluster.nodes()[chosen].log()).unwrap();
    let (_, advice) = log.rsplit_once("--skip-entry ").unwrap();
    let (index, _) = advice.split_once('`').unwrap();
    assert!(
        log.contains("shop.items") && log.contains("shop.changes"),
        "{log}"
    );

    let directory = cluster.nodes()[chosen].data_dir();
    let identity = || std::fs::read(directory.join("identity.json")).unwrap();
    let before = identity();
    let recover = [
        "cluster",
        "recover",
        "--yes",
        "--data-dir",
        directory.to_str().unwrap(),
    ];
    let refused = cluster.duet(&recover).await;
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(
        said.contains(&format!("add --skip-entry {index}")),
        "{said}"
    );
    assert_eq!((refused.status.code(), identity()), (Some(1), before));
    let done = cluster
        .duet(&[&recover[..], &["--skip-entry", index]].concat())
        .await;
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{said}");
    assert!(
        said.contains(&format!(
            "lost: entry {index}, a write of user \"root\" (1 row(s)"
        )),
        "{said}"
    );

    cluster.restart(&[chosen]).await;
    let join = ["--join".to_owned(), cluster.nodes()[chosen].rpc.to_string()];
    for other in (0..3).filter(|node| *node != chosen) {
        let node = &mut cluster.nodes_mut()[other];
        node.lose_data();
        node.spawn(&join);
        node.ready().await;
    }
    cluster.wait_for_voters(3).await;
    let root = cluster.root().await;
    root.ok("INSERT INTO shop.items VALUES (20, 1)").await;
    let expected: Vec<_> = (0..=20).map(|id| json!({"id": id})).collect();
    for url in cluster.urls() {
        let reply = root
            .sql_on(&url, "SELECT id FROM shop.items ORDER BY id", &[])
            .await;
        assert_eq!(reply.rows(), expected);
    }
}
