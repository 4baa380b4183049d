//! An entry or a record that a bug has left does not stop a cluster for good.

use std::path::PathBuf;
use std::time::Duration;

use cluster_tests::{Cluster, binary, wait};
use serde_json::json;

const SOON: Duration = Duration::from_secs(60);
const SHOP: &str = "CREATE NAMESPACE shop; CREATE TOPIC shop.changes;
    CREATE TABLE shop.items (id INT PRIMARY KEY, price NUMERIC(8,3));
    ALTER TOPIC shop.changes ADD SOURCE shop.items ON DELETE;
    ALTER TOPIC shop.changes ADD SOURCE shop.items ON UPDATE WITH (payload = 'diff')";

async fn start(nodes: usize, server: PathBuf, env: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::describe(nodes, env);
    cluster.set_server(server);
    cluster.bootstrap().await;
    cluster
}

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
    let mut cluster = start(3, binary::planted(), &[("DUET_PLANTED", "poison-entry")]).await;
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

#[tokio::test]
#[ignore = "needs the server of f516a101"]
async fn an_upgrade_revives_and_repairs_a_node_of_f516a101() {
    let mut cluster = start(1, binary::of_full_tier("DUET_F516A101_BIN"), &[]).await;
    let root = cluster.root().await;
    root.ok(SHOP).await;
    root.ok("INSERT INTO shop.items VALUES (1, 1.125);
        CREATE TYPE shop.mood AS ENUM ('glad');
        CREATE TABLE shop.t (id INT, email TEXT, state shop.mood);
        INSERT INTO shop.t VALUES (1, 'a', 'glad'), (2, 'b', 'glad');
        ALTER TABLE shop.t ADD UNIQUE (email), ADD PRIMARY KEY (id);
        CREATE INDEX labels ON shop.t ((state::text));
        ALTER TYPE shop.mood RENAME VALUE 'glad' TO 'happy';
        DELETE FROM shop.t WHERE id = 1")
        .await;
    assert!(!cluster.duet(&["cluster", "check"]).await.status.success());
    stop_with(
        &mut cluster,
        "ALTER TABLE shop.items ALTER price TYPE NUMERIC(8,2)",
    )
    .await;

    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    assert_eq!(
        root.cells("SELECT price::text FROM shop.items").await,
        json!([["1.13"]])
    );
    wait::until("the index is rebuilt", SOON, async || {
        (root.cells("SELECT status FROM system.jobs").await == json!([["done"]])).then_some(())
    })
    .await;
    cluster.duet_ok(&["cluster", "check"]).await;
    assert_eq!(
        root.cells("SELECT id FROM shop.t WHERE state::text = 'happy'")
            .await,
        json!([[2]])
    );
}
