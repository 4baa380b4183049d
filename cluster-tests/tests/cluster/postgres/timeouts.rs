//! `statement_timeout` and `lock_timeout` of PostgreSQL clients. The statements are slow, or wait
//! for locks that are not released, so they always reach their timeouts.

use std::time::{Duration, Instant};

use cluster_tests::Cluster;
use cluster_tests::user::ROOT_PASSWORD;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, NoTls};

use crate::postgres::clients::{config, root};
use crate::postgres::time_zones::value;

/// A query that would end well after its timeout, but before the deadline of the server.
const SLOW: &str = "SELECT 1 WHERE pg_sleep(20)::text = ''";

/// Returns the SQLSTATE and the message of a statement that fails.
async fn failure(client: &Client, statement: &str) -> (SqlState, String) {
    let error = client.batch_execute(statement).await.unwrap_err();
    let error = error.as_db_error().unwrap();
    (error.code().clone(), error.message().to_owned())
}

fn canceled() -> (SqlState, String) {
    let message = "canceling statement due to statement timeout";
    (SqlState::QUERY_CANCELED, message.to_owned())
}

/// Checks that a statement ends at its `statement_timeout`. On a slow machine, the node may not
/// reach the leader within so short a time, and then reports that instead.
async fn assert_times_out(client: &Client, statement: &str) {
    let failed = failure(client, statement).await;
    let has_no_leader = failed.0 == SqlState::CANNOT_CONNECT_NOW;
    assert!(failed == canceled() || has_no_leader, "{failed:?}");
}

/// Checks that [`SLOW`] is canceled outside of a transaction. Repeats it while the node does not
/// reach the leader in time.
async fn assert_canceled(client: &Client) {
    let since = Instant::now();
    let mut failed = failure(client, SLOW).await;
    while failed.0 == SqlState::CANNOT_CONNECT_NOW && since.elapsed() < Duration::from_secs(60) {
        failed = failure(client, SLOW).await;
    }
    assert_eq!(failed, canceled());
}

#[tokio::test]
async fn statement_timeout_cancels_statements_on_every_node() {
    let cluster = Cluster::start(3).await;
    let other = root(&cluster, 0).await;
    let create = "CREATE NAMESPACE timeouts; CREATE TABLE timeouts.t (id BIGINT PRIMARY KEY)";
    other.batch_execute(create).await.unwrap();
    for node in 0..3 {
        let client = root(&cluster, node).await;
        let begin = "BEGIN; INSERT INTO timeouts.t VALUES (1); SET LOCAL statement_timeout = 50";
        client.batch_execute(begin).await.unwrap();
        assert_times_out(&client, SLOW).await;
        let (state, _) = failure(&client, "SELECT 1").await;
        assert_eq!(state, SqlState::IN_FAILED_SQL_TRANSACTION);
        client.batch_execute("COMMIT").await.unwrap();
        assert_eq!(value(&client, "SHOW statement_timeout").await, "0");

        let set = "SET statement_timeout = '50ms'";
        client.batch_execute(set).await.unwrap();
        assert_canceled(&client).await;
        // If the leader answers too late, a follower cannot know that nothing was written.
        let insert = format!("INSERT INTO timeouts.t {SLOW}");
        let failed = failure(&client, &insert).await;
        let is_unknown = failed.0 == SqlState::TRANSACTION_RESOLUTION_UNKNOWN;
        let has_no_leader = failed.0 == SqlState::CANNOT_CONNECT_NOW;
        assert!(
            failed == canceled() || is_unknown || has_no_leader,
            "{failed:?}"
        );
    }
    let count = value(&other, "SELECT count(*) FROM timeouts.t").await;
    assert_eq!(count, "0");
}

#[tokio::test]
async fn reset_restores_the_timeout_of_the_startup_message() {
    let cluster = Cluster::start(3).await;
    let mut settings = config(&cluster, 1, "root", ROOT_PASSWORD);
    settings.options("-c statement_timeout=soon");
    let refused = settings.connect(NoTls).await.map(drop).unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::INVALID_PARAMETER_VALUE));

    settings.options("-c statement_timeout=50");
    let (client, connection) = settings.connect(NoTls).await.unwrap();
    tokio::spawn(connection);
    assert_canceled(&client).await;
    for (statement, shown) in [
        ("SET statement_timeout = 120000", "2min"),
        ("BEGIN; SET statement_timeout = 0; ROLLBACK", "2min"),
        ("RESET statement_timeout", "50ms"),
        ("SET statement_timeout TO '1.5 s'", "1500ms"),
        ("RESET ALL", "50ms"),
    ] {
        client.batch_execute(statement).await.unwrap();
        let found = value(&client, "SHOW statement_timeout").await;
        assert_eq!(found, shown, "{statement}");
    }
}

#[tokio::test]
async fn lock_timeout_ends_the_wait_for_a_lock_on_every_node() {
    let cluster = Cluster::start(3).await;
    let holder = root(&cluster, 0).await;
    let (row, advisory) = (
        "SELECT * FROM lock_waits.t FOR UPDATE",
        "SELECT pg_advisory_xact_lock(57014)",
    );
    for statement in [
        "CREATE NAMESPACE lock_waits; CREATE TABLE lock_waits.t (id INT PRIMARY KEY)",
        "INSERT INTO lock_waits.t VALUES (1)",
        "BEGIN",
        row,
        advisory,
    ] {
        holder.batch_execute(statement).await.unwrap();
    }
    for node in 0..3 {
        let client = root(&cluster, node).await;
        client.batch_execute("SET lock_timeout = 20").await.unwrap();
        for statement in [row, advisory] {
            // The server would roll back the holder's transaction if it were idle for too long.
            holder.batch_execute(statement).await.unwrap();
            client.batch_execute("BEGIN").await.unwrap();
            let (state, message) = failure(&client, statement).await;
            assert_eq!(state, SqlState::LOCK_NOT_AVAILABLE, "{statement}");
            assert_eq!(message, "canceling statement due to lock timeout");
            client.batch_execute("ROLLBACK").await.unwrap();
        }
        let (state, _) = failure(&client, row).await;
        assert_eq!(state, SqlState::LOCK_NOT_AVAILABLE, "without BEGIN");
        // The shorter timeout determines the error.
        let set = "SET lock_timeout = '1min'; SET statement_timeout = 50; BEGIN";
        client.batch_execute(set).await.unwrap();
        assert_times_out(&client, advisory).await;
    }
    holder.batch_execute("ROLLBACK").await.unwrap();
}
