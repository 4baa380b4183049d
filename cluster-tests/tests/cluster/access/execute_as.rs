//! A worker can run its ordinary statements as a user.

use cluster_tests::{Cluster, User};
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

/// Returns a cluster with `root` and a worker. All users read the tasks, and change their own.
async fn tasks() -> (Cluster, User, User) {
    let cluster = Cluster::start(1).await;
    let admin = cluster.root().await;
    admin
        .ok("
        CREATE NAMESPACE app; CREATE USER ann; CREATE USER bob;
        CREATE TABLE app.tasks (id INT PRIMARY KEY, who TEXT DEFAULT CURRENT_USER);
        ALTER TABLE app.tasks ENABLE ROW LEVEL SECURITY;
        CREATE POLICY reads ON app.tasks FOR SELECT USING (true);
        CREATE POLICY own ON app.tasks USING (who = current_user);
        GRANT ALL ON app.tasks TO ann;
        INSERT INTO app.tasks VALUES (0, 'bob')")
        .await;
    let worker = admin.create("worker", "service").await;
    (cluster, admin, worker)
}

#[tokio::test]
async fn a_write_to_a_shared_table_needs_the_rights_of_the_user_and_of_the_worker() {
    let (_cluster, admin, worker) = tasks().await;
    admin
        .ok("
        CREATE TOPIC app.added; ALTER TOPIC app.added ADD SOURCE app.tasks ON INSERT;
        CREATE TABLE app.secrets (id INT) WITH (ACCESS_LEVEL = 'dba');
        GRANT ALL ON app.secrets TO ann")
        .await;
    for sql in [
        "INSERT INTO app.tasks VALUES (1) RETURNING *",
        "UPDATE app.tasks SET who = 'ann' RETURNING *",
        "SELECT * FROM app.tasks FOR UPDATE",
    ] {
        let rows = worker
            .cells(&format!("EXECUTE AS USER 'ann' ({sql})"))
            .await;
        assert_eq!(rows, json!([[1, "ann"]]), "{sql}");
    }
    for (user, sql) in [
        ("bob", "INSERT INTO app.tasks VALUES (2)"),
        ("ann", "INSERT INTO app.tasks VALUES (2, 'bob')"),
        ("ann", "UPDATE app.tasks SET who = 'bob'"),
        (
            "ann",
            "INSERT INTO app.tasks VALUES (0) ON CONFLICT (id) DO UPDATE SET who = 'ann'",
        ),
        ("ann", "INSERT INTO app.secrets VALUES (1)"),
    ] {
        let sql = format!("EXECUTE AS USER '{user}' ({sql})");
        worker.refused(&sql, 403, "PERMISSION_DENIED").await;
    }
    // The next worker acts as the writer, and must not get the rights of this one.
    let added = json!({"topic_id": "app.added", "start": "Earliest"});
    let reply = worker.consume(added).await;
    assert_eq!(reply.body["messages"][0]["writer"], "ann", "{reply:?}");
}

#[tokio::test]
async fn a_large_write_to_a_shared_table_obeys_the_policies_of_the_user() {
    let (_cluster, admin, worker) = tasks().await;
    for ids in ["1, 25000", "25001, 50001"] {
        let sql = format!("INSERT INTO app.tasks SELECT n, 'ann' FROM generate_series({ids}) n");
        admin.ok(&sql).await;
    }
    worker
        .ok("EXECUTE AS USER 'ann' (DELETE FROM app.tasks)")
        .await;
    let left = admin.cells("SELECT * FROM app.tasks").await;
    assert_eq!(left, json!([[0, "bob"]]));
}
