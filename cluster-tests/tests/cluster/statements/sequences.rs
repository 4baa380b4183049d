//! A sequence must not return a number twice, even if the leader is killed. Connections of
//! PostgreSQL clients remember the numbers that they have taken.

use std::time::Duration;

use client::RequestOptions;
use client::api::SqlRequest;
use cluster_tests::digests::assert_same_state;
use cluster_tests::{Cluster, wait};
use serde_json::json;
use tokio::task::JoinSet;
use tokio_postgres::{Client, SimpleQueryMessage};

use crate::postgres::clients;

const WRITERS: u64 = 8;
const INSERTS: u64 = 100;
const WAIT_MAX: Duration = Duration::from_secs(60);

#[tokio::test]
async fn no_number_repeats_after_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE shop").await;
    // There is no unique constraint, so only the sequence prevents duplicate ids.
    root.ok("CREATE TABLE shop.orders (id SERIAL, writer INT)")
        .await;
    let leader = cluster.leader().await;
    let client = cluster.client();
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        let client = client.clone();
        writers.spawn(async move {
            for number in 0..INSERTS {
                let sql = format!("INSERT INTO shop.orders (writer) VALUES ({writer})");
                let once = RequestOptions::idempotent(format!("{writer} {number}"));
                let once = once.timeout(WAIT_MAX);
                client.execute(&SqlRequest::new(sql), &once).await.unwrap();
            }
        });
    }
    wait::until("a quarter of the orders", WAIT_MAX, async || {
        let count = root.rows("SELECT count(*) AS n FROM shop.orders").await;
        let count: u64 = count[0]["n"].as_str()?.parse().ok()?;
        (count >= WRITERS * INSERTS / 4).then_some(())
    })
    .await;
    cluster.nodes_mut()[leader].kill9();
    writers.join_all().await;
    cluster.restart(&[leader]).await;
    cluster.wait_for_voters(3).await;

    let counts = "SELECT count(*) AS rows, count(DISTINCT id) AS ids FROM shop.orders";
    let all = (WRITERS * INSERTS).to_string();
    assert_eq!(root.rows(counts).await, [json!({"rows": all, "ids": all})]);
    assert_same_state(&cluster).await;
}

/// Returns the first value of a result, or the message of the error.
async fn value(client: &Client, query: &str) -> String {
    let messages = match client.simple_query(query).await {
        Ok(messages) => messages,
        Err(error) => return error.as_db_error().unwrap().message().to_owned(),
    };
    let value = messages.iter().find_map(|message| match message {
        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    value.unwrap_or_default()
}

#[tokio::test]
async fn a_connection_remembers_the_numbers_that_it_has_taken() {
    let cluster = Cluster::start(3).await;
    for node in 0..3 {
        let client = clients::root(&cluster, node).await;
        let namespace = format!("pg_taken_{node}");
        for statement in [
            format!("CREATE NAMESPACE {namespace}"),
            format!("USE {namespace}"),
            "CREATE SEQUENCE a".to_owned(),
            "CREATE TABLE t (id SERIAL PRIMARY KEY, v INT)".to_owned(),
        ] {
            client.batch_execute(&statement).await.unwrap();
        }
        let no_latest = "lastval is not yet defined in this session";
        let none = "currval of sequence \"a\" is not yet defined in this session";
        for (statement, expected) in [
            ("SELECT currval('a')", none),
            ("SELECT setval('a', 10)", "10"),
            ("SELECT currval('a')", "10"),
            ("SELECT lastval()", no_latest),
            ("SELECT nextval('a')", "11"),
            ("SELECT lastval()", "11"),
            ("BEGIN", ""),
            ("SELECT currval('a')", "11"),
            ("SELECT nextval('a')", "12"),
            ("ROLLBACK", ""),
            ("SELECT currval('a')", "12"),
            ("INSERT INTO t (v) VALUES (7), (8)", ""),
            ("SELECT lastval()", "2"),
            ("SELECT currval('a')", "12"),
            ("SELECT currval(pg_get_serial_sequence('t', 'id'))", "2"),
            ("DISCARD SEQUENCES", ""),
            ("SELECT lastval()", no_latest),
            ("SELECT nextval('a')", "13"),
            ("DROP SEQUENCE a", ""),
            ("CREATE SEQUENCE a", ""),
            ("SELECT currval('a')", none),
        ] {
            assert_eq!(value(&client, statement).await, expected, "{statement}");
        }
    }
}
