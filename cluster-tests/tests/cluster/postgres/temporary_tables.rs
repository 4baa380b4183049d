//! Tests temporary tables, which PostgreSQL clients can create.

use std::time::Duration;

use cluster_tests::{Cluster, wait};
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;
use crate::postgres::copies::{copy_in, copy_out};

/// Time limit for the leader to drop the tables of a client whose node has failed. The leader waits
/// for half a minute first, because the node may only be slow.
const DROPPED_MAX: Duration = Duration::from_secs(90);

async fn count(client: &Client, from: &str) -> i64 {
    let query = format!("SELECT count(*) FROM {from}");
    let row = client.query_one(&query, &[]).await;
    row.unwrap_or_else(|error| panic!("{query}: {error:?}"))
        .get(0)
}

/// Waits until exactly `sessions` clients have temporary tables.
async fn until_left(client: &Client, sessions: i64) {
    let namespaces = "system.namespaces WHERE name LIKE 'pg_temp%'";
    let what = format!("{sessions} client(s) have temporary tables");
    wait::until(&what, DROPPED_MAX, async || {
        (count(client, namespaces).await == sessions).then_some(())
    })
    .await;
}

#[tokio::test]
async fn only_the_connection_of_a_temporary_table_can_use_it() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (root(&cluster, 0).await, root(&cluster, 1).await);
    one.batch_execute(
        "CREATE NAMESPACE with_temporary; SET search_path TO with_temporary;
         CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1)",
    )
    .await
    .unwrap();
    two.batch_execute("SET search_path TO with_temporary")
        .await
        .unwrap();
    for text in [
        "CREATE TEMP TABLE t (id INT PRIMARY KEY)",
        "INSERT INTO t VALUES (2), (3)",
        "CREATE TEMP TABLE emptied (id INT) ON COMMIT DELETE ROWS",
        "INSERT INTO emptied VALUES (1)",
        "CREATE TEMP TABLE dropped (id INT) ON COMMIT DROP",
    ] {
        one.batch_execute(text).await.unwrap();
    }
    assert_eq!(copy_in(&one, "COPY t FROM STDIN", "4\n").await.unwrap(), 1);
    assert_eq!(copy_out(&one, "COPY t TO STDOUT").await, "2\n3\n4\n");
    assert_eq!(count(&one, "emptied").await, 0);
    let missing = one.query("SELECT * FROM dropped", &[]).await.unwrap_err();
    assert_eq!(missing.code(), Some(&SqlState::UNDEFINED_TABLE));
    assert_eq!(count(&two, "t").await, 1);

    // A rollback also undoes DROP TABLE.
    one.batch_execute("BEGIN; DROP TABLE t").await.unwrap();
    assert_eq!(count(&one, "t").await, 1);
    one.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(count(&one, "t").await, 3);
    one.batch_execute("DISCARD TEMP").await.unwrap();
    assert_eq!(count(&one, "t").await, 1);
}

#[tokio::test]
async fn temporary_tables_end_with_their_client_and_not_with_the_leader() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let on_leader = root(&cluster, leader).await;
    let other = root(&cluster, (leader + 1) % 3).await;
    let observer = root(&cluster, (leader + 2) % 3).await;
    for client in [&on_leader, &other] {
        client
            .batch_execute("CREATE TEMP TABLE t AS SELECT 7 AS id")
            .await
            .unwrap();
    }
    until_left(&observer, 2).await;
    cluster.nodes_mut()[leader].kill9();
    cluster.leader().await;
    until_left(&observer, 1).await;
    assert_eq!(count(&other, "t WHERE id = 7").await, 1);
    drop(other);
    until_left(&observer, 0).await;
}
