//! Nodes of 5024a059 lack features that later releases have. A mixed cluster must refuse these.
//!
//! That release needs a build of its own dependencies, so only `xtask test --large` runs this.

use cluster_tests::digests::assert_same_state;
use cluster_tests::{Cluster, binary};
use serde_json::json;

use crate::backups::restored_tables::{backup, messages, restore};

/// Variable with the path of that release's server.
const OLD: &str = "DUET_5024A059_BIN";

#[tokio::test]
async fn an_older_leader_refuses_to_restore_rows_without_messages() {
    let mut cluster = Cluster::describe(2, &[]);
    cluster.nodes_mut()[0].set_server(Some(binary::of_full_tier(OLD)));
    cluster.bootstrap().await;
    let (root, ids) = (cluster.root().await, cluster.ids().await);
    assert_eq!(cluster.leader().await, 0);
    root.ok(
        "CREATE NAMESPACE s; CREATE TABLE s.t (id INT PRIMARY KEY); INSERT INTO s.t VALUES (1);
             CREATE TOPIC s.new PARTITIONS 1; ALTER TOPIC s.new ADD SOURCE s.t ON INSERT",
    )
    .await;
    let backup = backup(&cluster).await;
    root.ok("DELETE FROM s.t").await;
    let newer = cluster.urls().remove(1);
    let into = ["--table", "s.t", "--into", "s.t", "--url", newer.as_str()];
    let (code, said) = restore(&cluster, &backup, into).await;
    assert!(
        code == Some(1) && said.contains("upgrade all nodes"),
        "{said}"
    );
    assert_eq!(root.cells("SELECT id FROM s.t").await, json!([]));

    cluster.client().transfer_leader(ids[1]).await.unwrap();
    let (code, said) = restore(&cluster, &backup, into).await;
    assert!(
        code == Some(0) && said.contains("restored 1 rows"),
        "{said}"
    );
    assert_eq!(messages(&root, "s.new").await, 0);
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn steps_and_signals_need_all_nodes_to_be_upgraded() {
    let mut cluster = Cluster::describe(2, &[]);
    cluster.nodes_mut()[0].set_server(Some(binary::of_full_tier(OLD)));
    cluster.bootstrap().await;
    let (root, ids) = (cluster.root().await, cluster.ids().await);
    root.ok("CREATE TOPIC public.t").await;
    let newer = cluster.urls().remove(1);
    let step = "STEP public.t GROUP 'g' LEASE 'l' NAME 'a' RESULT 1";
    let group = "CREATE CONSUMER GROUP 'g' ON public.t WITH (ordered_by_key, user_signals)";
    for (leader, sql) in [(ids[0], step), (ids[1], step), (ids[1], group)] {
        cluster.client().transfer_leader(leader).await.unwrap();
        let reply = root.sql_on(&newer, sql, &[]).await;
        let said = reply.body.to_string();
        assert!(said.contains("upgrade all nodes"), "{sql}: {said}");
    }
}
