//! Advisory locks of PostgreSQL's clients. Migration tools take one before they change a schema.

use std::time::Duration;

use cluster_tests::{Cluster, ROOT_PASSWORD};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

use crate::postgres::clients::{config, root};

/// Time limit until a client is disconnected.
const CLOSE_MAX: Duration = Duration::from_secs(20);

/// Returns the result of a function that returns a boolean.
async fn ask(client: &Client, function: &str, key: i64) -> bool {
    let query = format!("SELECT {function}($1)");
    let row = client.query_one(&query, &[&key]).await;
    row.unwrap_or_else(|error| panic!("{query}: {error:?}"))
        .get(0)
}

async fn lock(client: &Client, key: i64) {
    let rows = client.query("SELECT pg_advisory_lock($1)", &[&key]).await;
    assert_eq!(rows.expect("waits for the lock").len(), 1);
}

#[tokio::test]
async fn one_client_at_a_time_has_a_lock() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (root(&cluster, 0).await, root(&cluster, 1).await);
    let key = 4_101;
    lock(&one, key).await;
    // The same client can take a lock several times.
    assert!(ask(&one, "pg_try_advisory_lock", key).await);
    assert!(!ask(&two, "pg_try_advisory_lock", key).await);
    assert!(!ask(&two, "pg_try_advisory_lock_shared", key).await);
    assert!(ask(&one, "pg_advisory_unlock", key).await);
    assert!(!ask(&two, "pg_advisory_unlock", key).await);
    let releases = async { ask(&one, "pg_advisory_unlock", key).await };
    let ((), released) = tokio::join!(lock(&two, key), releases);
    assert!(released && !ask(&one, "pg_advisory_unlock", key).await);
    assert!(!ask(&one, "pg_try_advisory_lock", key).await);
    two.batch_execute("SELECT pg_advisory_unlock_all()")
        .await
        .unwrap();
    assert!(ask(&one, "pg_try_advisory_lock", key).await);
}

#[tokio::test]
async fn a_setting_of_the_same_statement_limits_the_wait() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (root(&cluster, 0).await, root(&cluster, 1).await);
    let (held, free) = (4_160, 4_161);
    let text = "WITH s AS (SELECT set_config('lock_timeout', '100', true)) \
                SELECT pg_advisory_lock($1) FROM s";
    lock(&one, held).await;
    let error = two.execute(text, &[&held]).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE));
    two.execute(text, &[&free]).await.unwrap();
    assert!(!ask(&one, "pg_try_advisory_lock", free).await);
    // The local setting has ended with its statement.
    let shown = two.query_one("SHOW lock_timeout", &[]).await.unwrap();
    assert_eq!(shown.get::<_, &str>(0), "0");
}

#[tokio::test]
async fn a_lock_ends_with_its_connection() {
    let cluster = Cluster::start(3).await;
    let (one, two) = (root(&cluster, 2).await, root(&cluster, 1).await);
    let key = 4_102;
    lock(&one, key).await;
    assert!(!ask(&two, "pg_try_advisory_lock", key).await);
    drop(one);
    lock(&two, key).await;
    two.batch_execute("DISCARD ALL").await.unwrap();
    lock(&root(&cluster, 0).await, key).await;
}

#[tokio::test]
async fn a_node_that_leads_again_has_forgotten_its_earlier_locks() {
    let mut cluster = Cluster::start(3).await;
    let (ids, first) = (cluster.ids().await, cluster.leader().await);
    let (one, two) = (root(&cluster, first).await, root(&cluster, first).await);
    one.batch_execute("BEGIN").await.unwrap();
    one.batch_execute("SELECT pg_advisory_xact_lock(7)")
        .await
        .unwrap();
    assert!(!ask(&two, "pg_try_advisory_xact_lock", 7).await);
    for node in [(first + 1) % 3, first] {
        let client = cluster.client();
        client.transfer_leader(ids[node]).await.unwrap();
        assert_eq!(cluster.leader().await, node);
    }
    assert!(ask(&two, "pg_try_advisory_xact_lock", 7).await);
    one.batch_execute("INSERT INTO missing VALUES (1)")
        .await
        .unwrap_err();
}

#[tokio::test]
async fn a_client_is_disconnected_when_it_loses_its_locks() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let nodes = [(leader + 1) % 3, (leader + 2) % 3];
    let config = config(&cluster, nodes[0], "root", ROOT_PASSWORD);
    let (one, connection) = config.connect(NoTls).await.unwrap();
    let connection = tokio::spawn(connection);
    let two = root(&cluster, nodes[1]).await;
    one.batch_execute("CREATE TABLE migrations (id INT PRIMARY KEY)")
        .await
        .unwrap();
    lock(&one, 1).await;
    one.batch_execute("INSERT INTO migrations VALUES (1)")
        .await
        .unwrap();
    // A client that has got no lock keeps its connection.
    assert!(!ask(&two, "pg_try_advisory_lock", 1).await);
    cluster.nodes_mut()[leader].kill9();
    lock(&two, 1).await;
    let closed = tokio::time::timeout(CLOSE_MAX, connection).await;
    let late = closed.expect("the node closes it").unwrap().unwrap_err();
    assert_eq!(late.code(), Some(&SqlState::ADMIN_SHUTDOWN), "{late:?}");
    let later = one
        .batch_execute("INSERT INTO migrations VALUES (2)")
        .await
        .unwrap_err();
    assert!(later.is_closed(), "{later:?}");
    let rows = two.query("SELECT id FROM migrations", &[]).await.unwrap();
    assert_eq!(rows.len(), 1);
}
