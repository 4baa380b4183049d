//! `system.activity` and `pg_cancel_backend`, which work across nodes.

use std::time::Duration;

use cluster_tests::wait::until;
use cluster_tests::{Cluster, User};
use serde_json::{Value, json};
use tokio_postgres::NoTls;
use tokio_postgres::error::SqlState;

use crate::postgres::clients;
use crate::postgres::time_zones::value;
use crate::transactions::open_transactions::Open;

/// Waits until a row meets the condition, and returns it.
async fn listed(user: &User, condition: &str) -> Value {
    let sql = format!("SELECT * FROM system.activity WHERE {condition}");
    let ask = async || user.rows(&sql).await.into_iter().next();
    until(condition, Duration::from_secs(20), ask).await
}

async fn cancel(user: &User, url: &str, pid: &Value) -> Value {
    let sql = format!("SELECT pg_cancel_backend({pid}) AS found");
    user.sql_on(url, &sql, &[]).await.rows()[0]["found"].clone()
}

#[tokio::test]
async fn only_its_user_and_administrators_see_and_cancel_a_statement() {
    let cluster = Cluster::start(3).await;
    let (root, urls) = (cluster.root().await, cluster.urls());
    let alice = root.create("alice", "user").await;
    let worker = root.create("worker", "service").await;
    root.ok("CREATE USER TABLE public.t (id INT PRIMARY KEY)")
        .await;
    let (query, write) = (
        "SELECT pg_sleep(25)",
        "INSERT INTO public.t SELECT 1 WHERE pg_sleep(25)::text = ''",
    );
    let cases = [
        (query, "application/json", &root),
        (query, "application/x-ndjson", &alice),
        (write, "application/json", &alice),
    ];
    for (at, (sql, format, by)) in cases.into_iter().enumerate() {
        let (here, there) = (&urls[at], &urls[(at + 1) % 3]);
        let watch = async {
            let row = listed(&alice, "state = 'active' AND query NOT LIKE 'SELECT * %'").await;
            assert_eq!(
                (&row["query"], &row["user_id"]),
                (&json!(sql), &json!("alice"))
            );
            let others = "SELECT pid FROM system.activity WHERE user_id <> 'worker'";
            assert_eq!(worker.cells(others).await, json!([]));
            assert_eq!(cancel(&worker, there, &row["pid"]).await, false);
            let as_other = format!(
                "EXECUTE AS USER 'bob' (SELECT pg_cancel_backend({}))",
                row["pid"]
            );
            assert_eq!(root.cells(&as_other).await, json!([[false]]));
            assert_eq!(cancel(by, there, &row["pid"]).await, true);
        };
        let headers = [("Accept", format)];
        let (reply, ()) = tokio::join!(alice.sql_on(here, sql, &headers), watch);
        let error = &reply.body["error"];
        assert_eq!(
            error["message"], "canceling statement due to user request",
            "{reply:?}"
        );
        assert_eq!(error["maybe_applied"], false);
        let active = "SELECT pid FROM system.activity WHERE user_id = 'alice' AND state = 'active'";
        let is_free = async || root.rows(active).await.is_empty().then_some(());
        until("the thread is free", Duration::from_secs(20), is_free).await;
    }
    assert_eq!(alice.cells("SELECT id FROM public.t").await, json!([]));
    assert_eq!(cancel(&root, &urls[0], &json!(0)).await, false);
    assert_eq!(cancel(&root, &urls[0], &Value::Null).await, Value::Null);
}

#[tokio::test]
async fn a_cancel_ends_the_statement_or_the_idle_transaction_of_one_connection() {
    let cluster = Cluster::start(3).await;
    let (root, urls) = (cluster.root().await, cluster.urls());
    root.ok("CREATE TABLE public.t (id INT PRIMARY KEY)").await;
    let client = clients::root(&cluster, 1).await;
    let other = clients::root(&cluster, 2).await;
    let pid = value(&client, "SELECT pg_backend_pid()").await;
    assert_ne!(pid, value(&other, "SELECT pg_backend_pid()").await);

    let lock = "SELECT pg_try_advisory_xact_lock(7)";
    client
        .batch_execute(&format!("BEGIN; {lock}"))
        .await
        .unwrap();
    let watch = async {
        listed(
            &root,
            &format!("pid = {pid} AND state = 'active' AND in_transaction"),
        )
        .await;
        assert_eq!(value(&other, lock).await, "f");
        assert_eq!(
            value(&other, &format!("SELECT pg_cancel_backend({pid})")).await,
            "t"
        );
    };
    let (result, ()) = tokio::join!(client.batch_execute("SELECT pg_sleep(25)"), watch);
    assert_eq!(result.unwrap_err().code(), Some(&SqlState::QUERY_CANCELED));
    listed(&root, &format!("pid = {pid} AND state LIKE '%(aborted)'")).await;
    assert_eq!(value(&other, lock).await, "t");
    client.batch_execute("ROLLBACK").await.unwrap();

    // A driver cancels a write outside of a transaction, at the leader and at the followers.
    for node in 0..3 {
        let client = clients::root(&cluster, node).await;
        let pid = value(&client, "SELECT pg_backend_pid()").await;
        let write = "INSERT INTO public.t SELECT 2 WHERE pg_sleep(25)::text = ''";
        let watch = async {
            listed(&root, &format!("pid = {pid} AND query LIKE 'INSERT%'")).await;
            client.cancel_token().cancel_query(NoTls).await.unwrap();
        };
        let (result, ()) = tokio::join!(client.batch_execute(write), watch);
        assert_eq!(result.unwrap_err().code(), Some(&SqlState::QUERY_CANCELED));
        assert_eq!(value(&client, "SELECT count(*) FROM public.t").await, "0");
    }

    let (open, insert) = (Open::begin(&root).await, "INSERT INTO public.t VALUES (1)");
    assert_eq!(open.sql(insert).await.status, 200);
    let idle = listed(&root, "state = 'idle in transaction'").await;
    assert_eq!(idle["query"], insert);
    assert_eq!(cancel(&root, &urls[2], &idle["pid"]).await, true);
    open.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
    assert_eq!(root.cells("SELECT id FROM public.t").await, json!([]));
}

#[tokio::test]
async fn slow_statements_show_no_password_and_nothing_of_a_dropped_user() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let alice = root.create("alice", "user").await;
    let secret = "SELECT pg_sleep(1); CREATE USER bob WITH PASSWORD 'a long secret'";
    tokio::join!(root.ok(secret), alice.ok("SELECT pg_sleep(1)"));
    let slow = "SELECT query FROM system.activity
                WHERE state = 'finished' AND pid IS NULL AND query LIKE 'SELECT%' ORDER BY user_id";
    let all = json!([["SELECT pg_sleep(1)"], ["SELECT; CREATE USER"]]);
    assert_eq!(root.cells(slow).await, all);
    assert_eq!(alice.cells(slow).await, json!([["SELECT pg_sleep(1)"]]));
    root.ok("DROP USER alice").await;
    assert_eq!(
        root.create("alice", "user").await.cells(slow).await,
        json!([])
    );
}

#[tokio::test]
async fn only_a_dba_sees_the_keys_that_a_slow_statement_has_read() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let alice = root.create("alice", "user").await;
    root.ok("CREATE USER TABLE public.notes (id INT PRIMARY KEY, n INT)")
        .await;
    alice
        .ok("INSERT INTO public.notes SELECT i, i FROM generate_series(1, 500) i")
        .await;
    alice
        .ok("SELECT id FROM public.notes WHERE n < 4; SELECT pg_sleep(1)")
        .await;
    let slow = "state = 'finished' AND query LIKE 'SELECT id%'";
    listed(&root, slow).await;
    let counts =
        format!("SELECT rows_returned::int, keys_read >= 500 FROM system.activity WHERE {slow}");
    assert_eq!(root.cells(&counts).await, json!([[4, true]]));
    assert_eq!(alice.cells(&counts).await, json!([[4, null]]));
    let is_logged = async || {
        let log = std::fs::read_to_string(cluster.nodes()[0].log()).unwrap();
        log.contains("keys_read").then_some(())
    };
    until("the log has the keys", Duration::from_secs(20), is_logged).await;
}

#[tokio::test]
async fn a_block_sets_passwords_and_does_not_show_them() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let block = "DO $$ BEGIN IF true THEN CREATE ROLE bob LOGIN PASSWORD 'a long secret'; END IF;
        ALTER ROLE bob PASSWORD 'another secret'; END $$";
    let shown = "SELECT query FROM system.activity WHERE state = 'active'";
    let reply = root.sql(&format!("{block}; {shown}")).await;
    let rows = &reply.results()[1]["rows"];
    assert!(rows.to_string().contains("DO; SELECT"), "{reply:?}");
    clients::connect(&cluster, 0, "bob", "another secret").await;
}

#[tokio::test]
async fn a_purge_erases_the_statements_of_its_user() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create_with_key("ann", "user").await;
    let slow = "SELECT pg_sleep(1), 'secret'";
    let for_ann = format!("EXECUTE AS USER 'ann' ({slow})");
    tokio::join!(ann.ok(slow), root.ok(&for_ann), root.ok(slow));
    let open = Open::begin(&ann).await;
    assert_eq!(open.sql("SELECT 'secret'").await.status, 200);
    let secrets = "SELECT user_id, query FROM system.activity WHERE query ~ 'secre[t]'";
    assert_eq!(root.rows(secrets).await.len(), 4);
    root.ok("DROP USER ann PURGE").await;
    assert_eq!(root.cells(secrets).await, json!([["root", slow]]));

    // A later account of that name is listed, and dropping it brings nothing back.
    root.create_with_key("ann", "user").await.ok(slow).await;
    root.ok("DROP USER ann").await;
    assert_eq!(root.rows(secrets).await.len(), 2);
}
