//! EXECUTE AS EVERY USER runs a statement once for each owner.

use std::time::Duration;

use cluster_tests::{Cluster, User, wait};
use serde_json::json;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;

/// Returns a cluster in which three names have rows. `cy` has no account.
async fn notes(nodes: usize) -> (Cluster, User) {
    let cluster = Cluster::start(nodes).await;
    let admin = cluster.root().await;
    admin
        .ok("
        CREATE NAMESPACE app; CREATE USER ann; CREATE USER bob;
        CREATE USER TABLE app.t (id INT PRIMARY KEY, title TEXT, n INT DEFAULT 0);
        EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (1, '1'), (2, '2'));
        EXECUTE AS USER 'bob' (INSERT INTO app.t VALUES (1, 'x'));
        EXECUTE AS USER 'cy' (INSERT INTO app.t VALUES (1, '4'))")
        .await;
    (cluster, admin)
}

const SUMS: &str = "EXECUTE AS EVERY USER (SELECT sum(n)::int FROM app.t)";

async fn add_owners(admin: &User, count: usize) {
    let insert = |n| format!("EXECUTE AS USER 'u{n}' (INSERT INTO app.t VALUES (1, 'a'));");
    for first in (0..count).step_by(400) {
        let all: String = (first..count.min(first + 400)).map(insert).collect();
        admin.ok(&format!("BEGIN; {all} COMMIT")).await;
    }
}

#[tokio::test]
async fn it_has_the_rights_of_its_dba_and_writes_only_the_owners_rows() {
    let (_cluster, admin) = notes(1).await;
    admin
        .ok("
        CREATE TABLE app.rates (rate INT) WITH (ACCESS_LEVEL = 'dba');
        INSERT INTO app.rates VALUES (10);
        CREATE USER TABLE app.copy (title TEXT, who TEXT DEFAULT current_user);
        CREATE VIEW app.v AS SELECT id, n FROM app.t;
        ALTER TABLE app.t ENABLE ROW LEVEL SECURITY;
        CREATE TOPIC app.changes; ALTER TOPIC app.changes ADD SOURCE app.t ON UPDATE")
        .await;
    let dba = admin.create("dba", "dba").await;
    let update = "EXECUTE AS EVERY USER (
        UPDATE app.v SET n = id * $1 + (SELECT rate FROM app.rates) -- ends with a comment
    )";
    let reply = dba.sql_params(update, json!([2])).await;
    let result = &reply.results()[0];
    assert_eq!(result["message"], "Updated 4 row(s) of 3 owner(s)");
    let sums = json!([["ann", 26], ["bob", 12], ["cy", 12]]);
    assert_eq!(dba.cells(SUMS).await, sums);
    let changes = json!({"topic_id": "app.changes", "start": "Earliest"});
    let changes = admin.consume(changes).await;
    let users = Vec::from_iter(changes.messages().iter().map(|of| &of["user"]));
    assert_eq!(users, ["ann", "ann", "bob", "cy"]);

    let empty = "EXECUTE AS EVERY USER (SELECT 1 / count(*) FROM app.copy)";
    let reply = dba.sql(empty).await;
    assert_eq!(reply.results()[0]["schema"][0]["name"], "_owner");
    assert_eq!(reply.rows().len(), 0);
    dba.ok("USE app; EXECUTE AS EVERY USER (
        WITH t AS (SELECT max(title) FROM t) INSERT INTO copy SELECT * FROM t)")
        .await;
    let copies = dba.cells("EXECUTE AS EVERY USER (SELECT * FROM app.copy)");
    let expected = json!([["ann", "2", "ann"], ["bob", "x", "bob"], ["cy", "4", "cy"]]);
    assert_eq!(copies.await, expected);

    for (sql, part) in [
        ("INSERT INTO app.rates SELECT n FROM app.t", "SHARED"),
        (
            "WITH gone AS (DELETE FROM app.rates) UPDATE app.t SET n = 1",
            "SHARED",
        ),
        ("SELECT * FROM app.rates", "USER or STREAM"),
        ("UPDATE app.t SET n = 1 RETURNING id", "RETURNING"),
        ("SELECT * FROM app.t FOR UPDATE", "FOR UPDATE"),
        ("UPDATE app.t SET n = missing", "missing"),
    ] {
        for (begin, end) in [("", ""), ("BEGIN;", "; COMMIT")] {
            let sql = format!("{begin} EXECUTE AS EVERY USER ({sql}) {end}");
            let reply = dba.sql(&sql).await;
            assert_eq!(reply.status, 400, "{sql}: {reply:?}");
            assert!(reply.body.to_string().contains(part), "{sql}: {reply:?}");
        }
    }
    let worker = admin.create("worker", "service").await;
    worker.refused(SUMS, 403, "PERMISSION_DENIED").await;
    // A dba can neither read nor skip the rows of a higher role.
    admin.ok("INSERT INTO app.t VALUES (1)").await;
    for sql in [SUMS, "EXECUTE AS EVERY USER (UPDATE app.t SET n = 0)"] {
        dba.refused(sql, 403, "PERMISSION_DENIED").await;
    }
    admin.ok("EXECUTE AS USER 'root' (DELETE FROM app.t)").await;
    assert_eq!(dba.cells(SUMS).await, sums);
    let lines = "SELECT actor_user_id, target FROM system.audit_log
                 WHERE action = 'EXECUTE AS EVERY USER' AND details = 'INSERT' AND target LIKE '%copy%'";
    assert_eq!(admin.cells(lines).await, json!([["dba", "t, copy"]]));
}

#[tokio::test]
async fn a_job_fails_if_an_owner_has_failed_and_a_retry_repeats_nobody() {
    let (cluster, admin) = notes(1).await;
    let update = "EXECUTE AS EVERY USER (UPDATE app.t SET n = n + title::int)";
    let reply = admin.sql(&format!("BEGIN; {update}; COMMIT")).await;
    assert_eq!(reply.status, 400, "{reply:?}");
    let sums = json!([["ann", 0], ["bob", 0], ["cy", 0]]);
    assert_eq!(admin.cells(SUMS).await, sums);

    let (url, once) = (&cluster.urls()[0], [("Idempotency-Key", "migration")]);
    for _ in 0..2 {
        let reply = admin.sql_on(url, update, &once).await;
        let message = reply.body["error"]["message"].as_str().unwrap();
        let outcome = "committed for 2 owner(s), and has failed for \"bob\"";
        assert!(message.ends_with(outcome), "{reply:?}");
        let sums = json!([["ann", 3], ["bob", 0], ["cy", 4]]);
        assert_eq!(admin.cells(SUMS).await, sums);
    }
    let jobs = admin.cells("SELECT status FROM system.jobs").await;
    assert_eq!(jobs, json!([["failed"]]));
}

#[tokio::test]
async fn each_owner_commits_once_when_the_leader_is_killed() {
    let (mut cluster, admin) = notes(3).await;
    add_owners(&admin, 60).await;
    let leader = cluster.leader().await;
    let url = cluster.urls()[(leader + 1) % 3].clone();
    // The job waits at this owner, so the kill comes in its middle.
    let blocker = root(&cluster, leader).await;
    let lock = "BEGIN; EXECUTE AS USER 'u5' (UPDATE app.t SET n = 100)";
    blocker.batch_execute(lock).await.unwrap();
    let update =
        "EXECUTE AS EVERY USER (UPDATE app.t SET n = n + 1 WHERE pg_sleep(0.02) IS NULL OR true)";
    let headers = [("Idempotency-Key", "once"), ("Duet-Timeout-Ms", "120000")];
    let kill = async {
        let has_begun = async || {
            let sql = "SELECT 1 FROM system.jobs WHERE status = 'running' AND rows_done > 0";
            (admin.cells(sql).await != json!([])).then_some(())
        };
        wait::until("the job has begun", Duration::from_secs(30), has_begun).await;
        cluster.nodes_mut()[leader].kill9();
    };
    let (reply, ()) = tokio::join!(admin.sql_on(&url, update, &headers), kill);
    let message = "Updated 64 row(s) of 63 owner(s)";
    assert_eq!(reply.results()[0]["message"], message, "{reply:?}");
    let again = admin.sql_on(&url, update, &headers).await;
    assert_eq!(again.results()[0]["message"], message, "{again:?}");
    let others = "EXECUTE AS EVERY USER (SELECT n FROM app.t WHERE n <> 1)";
    let others = admin.sql_on(&url, others, &[]).await;
    assert_eq!(others.rows().len(), 0, "{others:?}");
    cluster.restart(&[leader]).await;
}

#[tokio::test]
async fn a_transaction_conflicts_with_the_first_row_of_a_new_owner() {
    let (cluster, admin) = notes(1).await;
    let migration = root(&cluster, 0).await;
    let begin = "BEGIN; EXECUTE AS EVERY USER (UPDATE app.t SET n = 5)";
    migration.batch_execute(begin).await.unwrap();
    // The writer waits for a few seconds, and then goes first.
    admin
        .ok("EXECUTE AS USER 'dee' (INSERT INTO app.t VALUES (1))")
        .await;
    let error = migration.batch_execute("COMMIT").await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));

    migration.batch_execute("BEGIN").await.unwrap();
    let update = "EXECUTE AS EVERY USER (UPDATE app.t SET n = $1)";
    assert_eq!(migration.execute(update, &[&7]).await.unwrap(), 5);
    migration.batch_execute("COMMIT").await.unwrap();
    let query = "EXECUTE AS EVERY USER (SELECT n FROM app.t WHERE id = $1)";
    let row = migration.query_one(query, &[&2]).await.unwrap();
    assert_eq!((row.get("_owner"), row.get("n")), ("ann", 7));
}

#[tokio::test]
#[ignore = "slow: updates 51,000 rows twice"]
async fn many_owners_and_a_large_one_need_several_rounds() {
    let (cluster, admin) = notes(1).await;
    add_owners(&admin, 1_100).await;
    let fill = |from: u32| {
        format!(
            "EXECUTE AS USER 'u5' (INSERT INTO app.t SELECT generate_series({from}, {}))",
            from + 25_000
        )
    };
    let session = root(&cluster, 0).await;
    for from in [2, 25_003] {
        session.batch_execute(&fill(from)).await.unwrap();
    }
    let update = "EXECUTE AS EVERY USER (UPDATE app.t SET n = n + 1)";
    assert_eq!(session.execute(update, &[]).await.unwrap(), 51_106);
    session.batch_execute("BEGIN").await.unwrap();
    assert_eq!(session.execute(update, &[]).await.unwrap(), 51_106);
    session.batch_execute("COMMIT").await.unwrap();
    let others = "EXECUTE AS EVERY USER (SELECT n FROM app.t WHERE n <> 2)";
    assert_eq!(session.execute(others, &[]).await.unwrap(), 0);
}

#[tokio::test]
async fn no_stored_response_has_the_rows_of_a_purged_owner() {
    let (cluster, admin) = notes(1).await;
    let query = "EXECUTE AS EVERY USER (SELECT title FROM app.t)";
    let write = "EXECUTE AS USER 'ann' (UPDATE app.t SET n = 1)";
    let in_transaction = format!("BEGIN; {query}; {write}; COMMIT");
    for is_purged in [false, true] {
        for (key, sql) in [("alone", query), ("with others", &in_transaction)] {
            let once = [("Idempotency-Key", key)];
            let reply = admin.sql_on(&cluster.urls()[0], sql, &once).await;
            let results = json!(reply.results()).to_string();
            assert_eq!(results.contains("bob"), !is_purged, "{reply:?}");
        }
        admin.ok("DROP USER bob PURGE").await;
    }
}
