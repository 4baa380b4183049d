//! The text of a message means what it means in PostgreSQL, or none of it runs.

use cluster_tests::user::ROOT_PASSWORD;
use cluster_tests::{Cluster, size};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;
use crate::postgres::time_zones::value;
use crate::postgres::wire::Account;

#[tokio::test]
async fn a_damaged_message_changes_nothing() {
    let cluster = Cluster::start(1).await;
    let stream = TcpStream::connect(cluster.nodes()[0].pg).await.unwrap();
    let mut wire = Account::new("root", ROOT_PASSWORD).log_in(stream).await;
    wire.query("CREATE TABLE t (name TEXT)").await.unwrap();
    let misspelled = "BEGIN; INSERT INTO t VALUES ('a'); COMMIT; SELEC";
    assert_eq!(wire.query(misspelled).await, Err("42601".into()));

    let latin_1 = b"INSERT INTO t VALUES ('M\xfcller')\0";
    wire.send(b'Q', latin_1).await;
    assert_eq!(wire.response().await, Err("22021".into()));
    let parse = [b"\0", &latin_1[..], b"\0\0"].concat();
    let messages = [(b'P', &parse[..]), (b'B', &[0; 8][..]), (b'E', &[0; 5][..])];
    assert_eq!(wire.exchange(&messages).await, "EZ");

    // The replacement character itself is valid.
    wire.query("INSERT INTO t VALUES ('\u{fffd}')")
        .await
        .unwrap();
    assert_eq!(wire.query("SELECT count(*) FROM t").await, Ok("1".into()));
}

#[tokio::test]
async fn literals_can_be_as_large_as_a_row() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, cluster.nodes().len() - 1).await;
    let hex = "ab".repeat(600_000);
    let insert = |id: &str| format!("INSERT INTO t VALUES ({id}, '\\x{hex}'::bytea)");
    let script = format!("CREATE TABLE t (id INT, raw BYTEA); {}", insert("1"));
    client.batch_execute(&script).await.unwrap();
    client.execute(&insert("$1"), &[&2]).await.unwrap();
    let stored = format!("SELECT sum(id) FROM t WHERE raw = decode('{hex}', 'hex')");
    assert_eq!(value(&client, &stored).await, "3");
    let long = client.batch_execute(&format!("SELECT 1 -- {hex}")).await;
    assert_eq!(
        long.unwrap_err().code(),
        Some(&SqlState::PROGRAM_LIMIT_EXCEEDED)
    );
}

#[tokio::test]
async fn a_query_over_http_does_not_change_the_result_of_the_same_text() {
    let cluster = Cluster::start(1).await;
    let (client, http) = (root(&cluster, 0).await, cluster.root().await);
    let schema =
        "CREATE TABLE t (at TIMESTAMP PRIMARY KEY); INSERT INTO t VALUES ('2026-01-01 07:00')";
    client.batch_execute(schema).await.unwrap();
    let query = "SELECT count(*) FROM public.t WHERE at >= TIMESTAMP '2026-01-01 10:00+05'";
    for _ in 0..3 {
        assert_eq!(http.cells(query).await, json!([["1"]]));
        assert_eq!(value(&client, query).await, "0");
    }
}
