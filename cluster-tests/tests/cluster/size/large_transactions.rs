//! Rows and transactions that are larger than a log entry.

use std::ops::Range;
use std::time::Duration;

use cluster_tests::digests::assert_same_state;
use cluster_tests::size::{self, scaled};
use cluster_tests::user::payload;
use cluster_tests::{Cluster, wait};
use futures::future::join;
use serde_json::json;
use tokio_postgres::Client;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::root;
use crate::postgres::copies::copy_in;
use crate::size::steady;
use crate::transactions::concurrent_writers::run;

const COPY: &str = "COPY t (id, note) FROM STDIN";
const SCHEMA: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT DEFAULT 0, note TEXT);
    CREATE TOPIC changes; ALTER TOPIC changes ADD SOURCE t ON INSERT;
    ALTER TOPIC changes ADD SOURCE t ON UPDATE; ALTER TOPIC changes ADD SOURCE t ON DELETE;
    CREATE CONSUMER GROUP 'counted' ON changes";
/// More rows than one plan can change.
const MANY: i32 = 51_000;
const SLOW_MAX: Duration = Duration::from_secs(120);

fn lines(ids: Range<i32>, bytes: usize) -> String {
    ids.map(|id| format!("{id}\t{id:0bytes$}\n")).collect()
}

async fn number(client: &Client, query: &str) -> i64 {
    client.query_one(query, &[]).await.unwrap().get(0)
}

/// Returns the numbers of rows and of messages in one state.
async fn counts(client: &Client) -> (i64, i64) {
    let query = "SELECT (SELECT count(*) FROM t), \
                 (SELECT sum(lag)::BIGINT FROM system.consumer_groups)";
    let row = client.query_one(query, &[]).await.unwrap();
    (row.get(0), row.get(1))
}

async fn code(client: &Client, sql: &str) -> Option<SqlState> {
    client.batch_execute(sql).await.unwrap_err().code().cloned()
}

#[tokio::test]
async fn a_row_of_16_mib_is_stored_and_delivered() {
    let cluster = Cluster::start(3).await;
    let (client, http) = (root(&cluster, 1).await, cluster.root().await);
    run(&client, &[SCHEMA]).await;
    let note = "0123456789abcde\"".repeat((1 << 20) - 4);
    let insert = "INSERT INTO t (id, note) VALUES (1, $1)";
    client.execute(insert, &[&note]).await.unwrap();
    run(&client, &["BEGIN", "UPDATE t SET n = 1", "COMMIT"]).await;
    let row = root(&cluster, 2)
        .await
        .query_one("SELECT note FROM t", &[])
        .await;
    assert!(row.unwrap().get::<_, &str>(0) == note);
    let consume = json!({"topic_id": "public.changes", "group_id": "g", "start": "Earliest"});
    let consumed = http.consume(consume).await;
    assert!(payload(&consumed.body["messages"][0])["note"] == note);

    let longer = code(&client, "UPDATE t SET note = note || repeat('x', 100)").await;
    assert_eq!(longer, Some(SqlState::PROGRAM_LIMIT_EXCEEDED));
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn a_large_transaction_sees_its_changes_and_has_savepoints() {
    let cluster = Cluster::start(1).await;
    let (client, other) = (root(&cluster, 0).await, root(&cluster, 0).await);
    run(&client, &[SCHEMA, "CREATE SEQUENCE s"]).await;
    let copy = async |ids| copy_in(&client, COPY, &lines(ids, 50_000)).await;
    for begin in ["BEGIN", "BEGIN ISOLATION LEVEL READ COMMITTED"] {
        run(&client, &[begin]).await;
        copy(0..100).await.unwrap();
        run(&client, &["DELETE FROM t WHERE id < 10", "SAVEPOINT a"]).await;
        let taken = number(&client, "SELECT nextval('s')").await;
        copy(100..200).await.unwrap();
        run(&other, &["INSERT INTO t (id) VALUES (-1)", "DELETE FROM t"]).await;
        assert_eq!(number(&client, "SELECT count(*) FROM t").await, 190);
        let duplicate = code(&client, "INSERT INTO t (id) VALUES (50)").await;
        assert_eq!(duplicate, Some(SqlState::UNIQUE_VIOLATION));
        run(
            &client,
            &["ROLLBACK TO a", "INSERT INTO t (id) VALUES (5), (150)"],
        )
        .await;
        let (_, before) = counts(&other).await;
        run(&client, &["COMMIT"]).await;
        assert_eq!(counts(&other).await, (92, before + 112));
        assert_eq!(number(&other, "SELECT nextval('s')").await, taken + 1);
        run(&other, &["TRUNCATE t"]).await;
    }

    // Another client takes a key from the first part.
    run(&client, &["BEGIN"]).await;
    copy(0..200).await.unwrap();
    run(
        &other,
        &["SET lock_timeout = 1", "INSERT INTO t (id) VALUES (3)"],
    )
    .await;
    let before = counts(&other).await;
    let refused = code(&client, "COMMIT").await;
    assert_eq!(refused, Some(SqlState::T_R_SERIALIZATION_FAILURE));
    assert_eq!(counts(&other).await, before);
}

#[tokio::test]
async fn a_statement_changes_each_of_many_rows_once_beside_other_writers() {
    let cluster = Cluster::start(1).await;
    let (client, other) = (root(&cluster, 0).await, root(&cluster, 0).await);
    run(&client, &[SCHEMA]).await;
    copy_in(&client, COPY, &lines(0..MANY, 1)).await.unwrap();
    let many = i64::from(MANY);
    let increments = async {
        let mut count = 0;
        while number(&other, "SELECT n::BIGINT FROM t WHERE id = 1").await == 0 {
            run(&other, &["UPDATE t SET n = n + 1 WHERE id = 0"]).await;
            count += 1;
        }
        count
    };
    let (updated, count) = join(client.execute("UPDATE t SET n = n + 1", &[]), increments).await;
    assert_eq!(updated.unwrap(), MANY as u64);
    assert_eq!(number(&other, "SELECT sum(n) FROM t").await, many + count);
    assert_eq!(counts(&other).await, (many, 2 * many + count));

    // The last row fails, or the statement cannot run in rounds.
    for (sql, state) in [
        (
            format!("UPDATE t SET n = 1 / ({MANY} - 1 - id)"),
            SqlState::DIVISION_BY_ZERO,
        ),
        (
            "DELETE FROM t RETURNING id".to_owned(),
            SqlState::PROGRAM_LIMIT_EXCEEDED,
        ),
    ] {
        assert_eq!(code(&client, &sql).await, Some(state));
    }
    // The rows move to keys that the later rounds read.
    run(
        &client,
        &["BEGIN", &format!("UPDATE t SET id = id + {MANY}")],
    )
    .await;
    assert_eq!(number(&client, "SELECT min(id)::BIGINT FROM t").await, many);
    assert_eq!(
        client.execute("DELETE FROM t", &[]).await.unwrap(),
        MANY as u64
    );
    run(&client, &["ROLLBACK"]).await;
    assert_eq!(counts(&other).await, (many, 2 * many + count));
}

#[tokio::test]
#[ignore = "slow: passes over 51,000 rows three times"]
async fn many_rows_take_the_unique_keys_of_each_other() {
    let cluster = Cluster::start(1).await;
    let client = root(&cluster, 0).await;
    let create = "CREATE USER TABLE t (id INT PRIMARY KEY, pos INT UNIQUE DEFERRABLE)";
    run(&client, &[create]).await;
    let rows: String = (0..MANY).map(|id| format!("{id}\t{id}\n")).collect();
    copy_in(&client, "COPY t FROM STDIN", &rows).await.unwrap();
    let updated = client.execute("UPDATE t SET pos = pos + 1", &[]).await;
    assert_eq!(updated.unwrap(), MANY as u64);
    let moved = "SELECT count(*) FROM t WHERE pos > 0 AND pos = id + 1";
    assert_eq!(number(&client, moved).await, i64::from(MANY));
}

/// Copies rows with notes of this size into the table, in small pieces.
async fn fill(client: &Client, rows: i64, bytes: usize) {
    let data = lines(0..rows as i32, bytes);
    let mut sink = std::pin::pin!(client.copy_in(COPY).await.unwrap());
    for piece in data.as_bytes().chunks(1 << 16) {
        let piece = bytes::Bytes::copy_from_slice(piece);
        futures::SinkExt::send(&mut sink, piece).await.unwrap();
    }
    assert_eq!(sink.finish().await.unwrap(), rows as u64);
}

#[tokio::test]
#[ignore = "slow: writes a million rows three times"]
async fn a_million_rows_commit_with_their_messages_in_bounded_memory() {
    let rows = scaled(1_000_000) as i64;
    // `docs/operations.md` requires 1.5 GiB for a node. Full caches take half of it.
    let (memory_max_kib, env): (u64, &[_]) = match size::is_large() {
        true => (3 << 19, &[]),
        false => (3 << 18, &[("DUET_CACHE_BYTES", "16777216")]),
    };
    let cluster = steady::cluster(1, env).await;
    let client = root(&cluster, 0).await;
    run(&client, &[SCHEMA]).await;
    fill(&client, rows, 100).await;
    run(&client, &["UPDATE t SET n = 1"]).await;
    assert_eq!(counts(&client).await, (rows, 2 * rows));
    run(&client, &["DELETE FROM t WHERE n = 1"]).await;
    assert_eq!(counts(&client).await, (0, 3 * rows));
    let status = format!("/proc/{}/status", cluster.nodes()[0].pid());
    let status = std::fs::read_to_string(status).unwrap();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let peak: u64 = peak.unwrap().trim_end_matches("kB").trim().parse().unwrap();
    println!("the node took at most {peak} KiB");
    assert!(peak < memory_max_kib);
}

#[tokio::test]
#[ignore = "slow: writes 80 MB several times"]
async fn a_large_transaction_is_whole_or_absent_after_kills() {
    const ROWS: i64 = 40_000;
    let mut cluster = steady::cluster(3, &[]).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let client = root(&cluster, follower).await;
    run(&client, &[SCHEMA]).await;
    fill(&client, ROWS, 2_000).await;
    assert_eq!(counts(&client).await, (ROWS, ROWS));

    // The leader is killed while it stages the transaction.
    let applied = async |cluster: &Cluster| cluster.metrics(follower).await.get(steady::APPLIED);
    let before = applied(&cluster).await;
    let kill = async {
        wait::until("some parts are staged", SLOW_MAX, async || {
            (applied(&cluster).await > before + 10.0).then_some(())
        })
        .await;
        cluster.nodes_mut()[leader].kill9();
    };
    let (updated, ()) = join(client.execute("UPDATE t SET n = n + 1", &[]), kill).await;
    if updated.is_err() {
        assert_eq!(counts(&client).await, (ROWS, ROWS));
        run(&client, &["UPDATE t SET n = n + 1"]).await;
    }
    cluster.restart(&[leader]).await;
    assert_eq!(number(&client, "SELECT sum(n) FROM t").await, ROWS);
    assert_eq!(counts(&client).await, (ROWS, 2 * ROWS));

    // All nodes are killed when one has applied a part of it.
    let state = cluster.nodes()[follower].data_dir().join("raft/state");
    let entries = || std::fs::read_dir(&state).unwrap().count();
    let before = entries();
    let kill = async {
        wait::until("apply has begun to write", SLOW_MAX, async || {
            (entries() > before).then_some(())
        })
        .await;
        cluster.kill_all();
    };
    let (_, ()) = join(client.execute("DELETE FROM t WHERE id > 0", &[]), kill).await;
    cluster.restart(&[0, 1, 2]).await;
    assert_eq!(
        counts(&root(&cluster, leader).await).await,
        (1, 3 * ROWS - 1)
    );
    assert_same_state(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: waits for more than a minute"]
async fn only_a_transaction_that_has_only_read_can_wait_for_long() {
    let cluster = Cluster::start(1).await;
    let (reader, writer) = (root(&cluster, 0).await, root(&cluster, 0).await);
    run(&reader, &[SCHEMA, "BEGIN", "SELECT count(*) FROM t"]).await;
    run(&writer, &["BEGIN", "INSERT INTO t (id) VALUES (1)"]).await;
    let http = cluster.root().await;
    let idle = "SELECT pid FROM system.activity WHERE state = 'idle in transaction'";
    wait::until("the writer is rolled back", SLOW_MAX, async || {
        (http.rows(idle).await.len() < 2).then_some(())
    })
    .await;
    run(&reader, &["INSERT INTO t (id) VALUES (2)", "COMMIT"]).await;
    assert_eq!(
        code(&writer, "COMMIT").await,
        Some(SqlState::T_R_SERIALIZATION_FAILURE)
    );
}
