//! A worker can run its ordinary statements as a user.

use cluster_tests::Cluster;
use serde_json::json;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;

#[tokio::test]
async fn statements_run_on_the_rows_of_the_user_and_count_them() {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    let alice = admin.create("alice", "user").await;
    // No PostgreSQL client has connected yet.
    admin
        .ok(
            "CREATE USER TABLE public.t (id INT PRIMARY KEY, v INT); CREATE NAMESPACE public;
              CREATE TABLE public.shared (id INT)",
        )
        .await;
    let (worker, other) = (root(&cluster, 0).await, root(&cluster, 0).await);
    let as_user = |sql: &str| format!("EXECUTE AS USER $1 ({sql})");
    for (sql, rows) in [
        ("INSERT INTO t SELECT n, 0 FROM generate_series(1, 4) n", 4),
        (
            "UPDATE t SET v = 1 WHERE id IN (SELECT id FROM t WHERE id < 3 FOR UPDATE)",
            2,
        ),
        (
            "WITH gone AS (DELETE FROM t WHERE id = 3 RETURNING id)
             INSERT INTO t SELECT 5, id FROM gone",
            1,
        ),
        (
            "WITH n AS (SELECT 4 AS id) DELETE FROM t USING n WHERE t.id = n.id",
            1,
        ),
    ] {
        let count = worker.execute(&as_user(sql), &[&"alice"]).await;
        assert_eq!(count.expect(sql), rows, "{sql}");
    }
    let all = "SELECT * FROM public.t ORDER BY id";
    assert_eq!(alice.cells(all).await, json!([[1, 1], [2, 1], [5, 3]]));
    assert_eq!(admin.cells(all).await, json!([]));

    let lock = as_user("SELECT * FROM t FOR UPDATE NOWAIT");
    worker.batch_execute("BEGIN").await.unwrap();
    assert_eq!(worker.execute(&lock, &[&"alice"]).await.unwrap(), 3);
    let error = other.execute(&lock, &[&"alice"]).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::LOCK_NOT_AVAILABLE));
    let hidden = as_user("WITH shared AS (SELECT 1) INSERT INTO shared VALUES (1)");
    let error = other.execute(&hidden, &[&"alice"]).await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::INSUFFICIENT_PRIVILEGE));
}
