//! PostgreSQL clients read and write tables with COPY.

use std::ops::Range;
use std::pin::pin;

use bytes::Bytes;
use cluster_tests::{Cluster, size};
use futures::{SinkExt, TryStreamExt};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_postgres::binary_copy::{BinaryCopyInWriter, BinaryCopyOutStream};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, NoTls};

use crate::postgres::clients::root;

#[tokio::test]
async fn a_cancelled_copy_inserts_nothing() {
    let cluster = Cluster::start(1).await;
    let client = root(&cluster, 0).await;
    client
        .batch_execute("CREATE TABLE t (id INT)")
        .await
        .unwrap();
    copy_and_cancel(&cluster, &client, "").await;
    let copied = copy_in(&client, "COPY t FROM STDIN", "2\n").await;
    assert_eq!(copied.unwrap(), 1);
    assert_eq!(copy_out(&client, "COPY t TO STDOUT").await, "2\n");

    let in_parts = "SET duet.copy_in_parts = on";
    client.batch_execute(in_parts).await.unwrap();
    copy_and_cancel(&cluster, &client, &"3\n".repeat(5_000)).await;
}

/// Cancels a COPY after its first row, sends the `rest`, and expects an error.
async fn copy_and_cancel(cluster: &Cluster, client: &Client, rest: &str) {
    let mut sink = pin!(client.copy_in("COPY t FROM STDIN").await.unwrap());
    sink.send(Bytes::from("1\n")).await.unwrap();
    let mut other = TcpStream::connect(cluster.nodes()[0].pg).await.unwrap();
    let token = client.cancel_token();
    token.cancel_query_raw(&mut other, NoTls).await.unwrap();
    // The node closes this connection once it has passed the request on.
    other.read_to_end(&mut Vec::new()).await.unwrap();
    sink.send(Bytes::from(rest.to_owned())).await.unwrap();
    let error = sink.finish().await.unwrap_err();
    assert_eq!(error.code(), Some(&SqlState::QUERY_CANCELED));
}

#[tokio::test]
async fn copy_writes_and_reads_many_rows() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 2).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_copy; SET search_path TO pg_copy;
             CREATE TABLE t (id INT PRIMARY KEY, words TEXT)",
        )
        .await
        .unwrap();
    let lines =
        |ids: Range<i32>| -> String { ids.map(|id| format!("{id}\trow \\\\ {id}\n")).collect() };
    // There are more rows than Duet inserts with one statement or reads with one query.
    let all = lines(0..4_500);
    let copied = copy_in(&client, "COPY t FROM STDIN", &all).await;
    assert_eq!(copied.unwrap(), 4_500);
    assert_eq!(copy_out(&client, "COPY t TO STDOUT").await, all);
    let query = "COPY (SELECT words, NULL, id FROM t WHERE id = 7) TO STDOUT CSV";
    assert_eq!(copy_out(&client, query).await, "row \\ 7,,7\n");

    // The last row exists already, so the whole COPY fails and inserts nothing.
    let duplicate = lines(4_500..5_000) + "7\tagain\n";
    let refused = copy_in(&client, "COPY t FROM STDIN", &duplicate).await;
    let code = refused.unwrap_err().code().cloned();
    assert_eq!(code, Some(SqlState::UNIQUE_VIOLATION));
    let damaged = copy_in(&client, "COPY t FROM STDIN", "5000\n").await;
    let code = damaged.unwrap_err().code().cloned();
    assert_eq!(code, Some(SqlState::BAD_COPY_FILE_FORMAT));

    let types = [Type::INT4, Type::TEXT];
    let sink = client.copy_in("COPY t (id, words) FROM STDIN BINARY").await;
    let mut writer = pin!(BinaryCopyInWriter::new(sink.unwrap(), &types));
    writer.as_mut().write(&[&-1_i32, &"é"]).await.unwrap();
    assert_eq!(writer.finish().await.unwrap(), 1);
    let stream = client.copy_out("COPY t TO STDOUT BINARY").await.unwrap();
    let rows = BinaryCopyOutStream::new(stream, &types);
    let rows: Vec<_> = rows.try_collect().await.unwrap();
    assert_eq!(rows.len(), 4_501);
    assert_eq!(rows[0].get::<i32>(0), -1);
    assert_eq!(rows[0].get::<&str>(1), "é");

    for (option, data) in [("FORCE_NULL", "-2,\"\"\n"), ("FORCE_NOT_NULL", "-3,\n")] {
        let copy = format!("COPY t FROM STDIN (FORMAT csv, {option} (words))");
        assert_eq!(copy_in(&client, &copy, data).await.unwrap(), 1);
    }
    let forced = "COPY (SELECT * FROM t WHERE id < -1 ORDER BY id) TO STDOUT";
    assert_eq!(copy_out(&client, forced).await, "-3\t\n-2\t\\N\n");
}

#[tokio::test]
async fn copy_reads_all_pages_in_one_state() {
    let cluster = Cluster::start(3).await;
    let writer = root(&cluster, 0).await;
    // The first page does not fit into the socket, so the second is read after the UPDATE.
    let create = "CREATE NAMESPACE pg_copy_state; SET search_path TO pg_copy_state;
        CREATE TABLE t (id INT PRIMARY KEY, words TEXT, n INT);
        INSERT INTO t SELECT i, repeat('x', 1000000), 0 FROM generate_series(1, 16) i;
        INSERT INTO t VALUES (17, '', 0)";
    writer.batch_execute(create).await.unwrap();
    let add = "UPDATE t SET n = n + 1 WHERE id = 17 RETURNING n";
    for (node, before) in [
        (0, "SET default_transaction_isolation = 'read committed'"),
        (1, "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT 1"),
    ] {
        let client = root(&cluster, node).await;
        client.batch_execute(before).await.unwrap();
        let n: i32 = writer.query_one(add, &[]).await.unwrap().get(0);
        let stream = client.copy_out("COPY pg_copy_state.t TO STDOUT").await;
        writer.batch_execute(add).await.unwrap();
        let rows: Vec<Bytes> = stream.unwrap().try_collect().await.unwrap();
        assert_eq!(rows[16], format!("17\t\t{n}\n"), "{before}");
        let later = "COPY pg_copy_state.t (n) TO STDOUT";
        let later = copy_out(&client, later).await;
        assert!(later.ends_with(&format!("\n{}\n", n + 1)), "{later}");
    }
    writer.batch_execute("DROP TABLE t").await.unwrap();
}

#[tokio::test]
async fn copy_can_commit_its_rows_in_parts() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_copy_parts; SET search_path TO pg_copy_parts;
             CREATE TABLE t (id INT PRIMARY KEY, words TEXT)",
        )
        .await
        .unwrap();
    let words = "x".repeat(1_000);
    let lines = |ids: Range<i32>| -> String { ids.map(|id| format!("{id}\t{words}\n")).collect() };
    let count = || async {
        let row = client.query_one("SELECT count(*) FROM t", &[]).await;
        row.unwrap().get::<_, i64>(0)
    };
    let (copy, large) = ("COPY t FROM STDIN", lines(0..6_000));
    let set = "SET duet.copy_in_parts = on";
    client.batch_execute(set).await.unwrap();
    assert_eq!(copy_in(&client, copy, &large).await.unwrap(), 6_000);
    // The last row exists already, so the COPY fails. Earlier parts are already committed.
    let duplicate = lines(6_000..8_000) + "7\tagain\n";
    let refused = copy_in(&client, copy, &duplicate).await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::UNIQUE_VIOLATION));
    let left = count().await;
    assert!((6_500..=8_000).contains(&left), "{left}");

    // Inside a transaction, COPY still inserts all rows or none.
    client.batch_execute("BEGIN").await.unwrap();
    copy_in(&client, copy, &lines(9_000..9_010)).await.unwrap();
    client.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(count().await, left);
}

#[tokio::test]
async fn copy_reads_large_rows_after_many_small_ones() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    client
        .batch_execute(
            "CREATE NAMESPACE pg_copy_large; SET search_path TO pg_copy_large;
             CREATE TABLE t (id INT PRIMARY KEY, words TEXT)",
        )
        .await
        .unwrap();
    let mut all: String = (0..3_000).map(|id| format!("{id}\tsmall\n")).collect();
    let copied = copy_in(&client, "COPY t FROM STDIN", &all).await;
    assert_eq!(copied.unwrap(), 3_000);
    // Together, these rows are larger than the result of one query can be.
    let large = "x".repeat(1_000_000);
    for id in 3_000..3_070 {
        let insert = "INSERT INTO t VALUES ($1, $2)";
        client.execute(insert, &[&id, &large]).await.unwrap();
        all += &format!("{id}\t{large}\n");
    }
    // `assert_eq!` would print all rows if the comparison fails.
    assert!(copy_out(&client, "COPY t TO STDOUT").await == all);

    // COPY also works inside a transaction, and returns its uncommitted changes.
    client
        .batch_execute("BEGIN; DELETE FROM t WHERE id = 0")
        .await
        .unwrap();
    let rest = all.strip_prefix("0\tsmall\n").unwrap();
    assert!(copy_out(&client, "COPY t TO STDOUT").await == rest);
    client.batch_execute("COMMIT; DROP TABLE t").await.unwrap();
}

#[tokio::test]
async fn a_binary_copy_with_enum_keys_and_json_arrays_can_be_read_again() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    let create = "CREATE NAMESPACE pg_copy_binary; SET search_path TO pg_copy_binary;
             CREATE TYPE mood AS ENUM ('sad', 'happy');
             CREATE TABLE t (m mood, id INT, docs JSONB[], PRIMARY KEY (m, id));
             CREATE TABLE copied (m mood, id INT, docs JSONB[], PRIMARY KEY (m, id));
             INSERT INTO t SELECT 'happy', n, ARRAY[to_jsonb(n)] FROM generate_series(1, 200) n";
    for statement in create.split(';') {
        client.batch_execute(statement).await.unwrap();
    }
    let parts = client.copy_out("COPY t TO STDOUT (FORMAT binary)").await;
    let parts: Vec<Bytes> = parts.unwrap().try_collect().await.unwrap();
    let sink = client.copy_in("COPY copied FROM STDIN (FORMAT binary)");
    let mut sink = pin!(sink.await.unwrap());
    sink.send(Bytes::from(parts.concat())).await.unwrap();
    assert_eq!(sink.finish().await.unwrap(), 200);
    assert_eq!(
        copy_out(&client, "COPY copied TO STDOUT").await,
        copy_out(&client, "COPY t TO STDOUT").await
    );
}

#[tokio::test]
async fn only_jsonb_has_a_version_in_a_binary_copy() {
    let cluster = Cluster::start(3).await;
    let client = root(&cluster, 1).await;
    let create = "CREATE NAMESPACE pg_copy_json; SET search_path TO pg_copy_json;
        CREATE TABLE t (id INT PRIMARY KEY, a JSON, b JSONB, list JSON[]);
        CREATE VIEW v AS SELECT * FROM t";
    client.batch_execute(create).await.unwrap();
    // One dimension, no NULL, the type `json`, one element from position 1, and its length.
    let list = [1_i32, 0, 114, 1, 1, 1].map(i32::to_be_bytes).concat();
    let list = [list, b"7".to_vec()].concat();
    let mut data = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0\0\x04".to_vec();
    for value in [&1_i32.to_be_bytes()[..], b"[1,2]", b"\x01[3]", &list] {
        data.extend(i32::try_from(value.len()).unwrap().to_be_bytes());
        data.extend(value);
    }
    data.extend([0xff, 0xff]);
    let mut sink = pin!(client.copy_in("COPY t FROM STDIN BINARY").await.unwrap());
    sink.send(Bytes::from(data.clone())).await.unwrap();
    assert_eq!(sink.finish().await.unwrap(), 1);
    let queries = [
        "SELECT * FROM t WHERE id = 1",
        "SELECT * FROM v ORDER BY id",
    ];
    for source in ["t".to_owned()]
        .into_iter()
        .chain(queries.map(|query| format!("({query})")))
    {
        let copy = format!("COPY {source} TO STDOUT BINARY");
        let parts = client.copy_out(&copy).await.unwrap();
        let parts: Vec<Bytes> = parts.try_collect().await.unwrap();
        assert_eq!(parts.concat(), data, "{source}");
    }
    // Some clients decode a copy with the types of its prepared query.
    for query in queries {
        let prepared = client.prepare(query).await.unwrap();
        let types: Vec<&str> = prepared
            .columns()
            .iter()
            .map(|of| of.type_().name())
            .collect();
        assert_eq!(types, ["int4", "json", "jsonb", "_json"], "{query}");
        let copy = format!("COPY ({query}) TO STDOUT BINARY");
        let parts = client.copy_out(&copy).await.unwrap();
        let parts: Vec<Bytes> = parts.try_collect().await.unwrap();
        assert_eq!(parts.concat(), data, "{query}");
    }
}

/// Returns the number of rows that a client sees, and the lowest id.
async fn seen(client: &Client) -> (i64, Option<i32>) {
    let query = "SELECT count(*), min(id) FROM pg_frozen.t";
    let row = client.query_one(query, &[]).await.unwrap();
    (row.get(0), row.get(1))
}

#[tokio::test]
async fn a_frozen_copy_of_any_size_is_a_part_of_its_transaction() {
    let cluster = Cluster::start(3).await;
    let (client, other) = (root(&cluster, 1).await, root(&cluster, 2).await);
    let create = "CREATE NAMESPACE pg_frozen;
                  CREATE TABLE pg_frozen.t (id INT PRIMARY KEY, words TEXT)";
    client.batch_execute(create).await.unwrap();
    let words = "x".repeat(1_000);
    let lines = |ids: Range<i32>| -> String { ids.map(|id| format!("{id}\t{words}\n")).collect() };
    let copy = "COPY pg_frozen.t FROM STDIN WITH (FREEZE on)";
    let large = lines(0..6_000);

    client.batch_execute("BEGIN").await.unwrap();
    assert_eq!(copy_in(&client, copy, &large).await.unwrap(), 6_000);
    assert_eq!(seen(&client).await, (6_000, Some(0)));
    assert_eq!(seen(&other).await, (0, None));
    client.batch_execute("ROLLBACK").await.unwrap();
    assert_eq!(seen(&client).await, (0, None));

    let duplicate = large.clone() + "7\tagain\n";
    let refused = copy_in(&client, copy, &duplicate).await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::UNIQUE_VIOLATION));
    assert_eq!(seen(&other).await, (0, None));
    assert_eq!(copy_in(&client, copy, &large).await.unwrap(), 6_000);
    assert_eq!(seen(&other).await, (6_000, Some(0)));

    let truncate = "BEGIN; TRUNCATE pg_frozen.t";
    client.batch_execute(truncate).await.unwrap();
    let copied = copy_in(&client, copy, &lines(20_000..26_000)).await;
    assert_eq!(copied.unwrap(), 6_000);
    assert_eq!(seen(&other).await, (6_000, Some(0)));
    client.batch_execute("COMMIT").await.unwrap();
    assert_eq!(seen(&other).await, (6_000, Some(20_000)));

    // Another client's row prevents the commit.
    let truncate = "TRUNCATE pg_frozen.t";
    client.batch_execute(truncate).await.unwrap();
    client.batch_execute("BEGIN").await.unwrap();
    assert_eq!(copy_in(&client, copy, &large).await.unwrap(), 6_000);
    let insert = "INSERT INTO pg_frozen.t VALUES (-1, 'first')";
    other.batch_execute(insert).await.unwrap();
    let refused = client.batch_execute("COMMIT").await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::T_R_SERIALIZATION_FAILURE));
    assert_eq!(seen(&client).await, (1, Some(-1)));
    // A background job is listed as long as there are copied rows that are not committed.
    let jobs = "SELECT statement FROM system.jobs WHERE statement LIKE 'COPY pg_frozen%'";
    assert!(other.query(jobs, &[]).await.unwrap().is_empty());
}

#[tokio::test]
async fn char_columns_have_the_type_and_blanks_of_postgres() {
    let cluster = Cluster::start(size::nodes()).await;
    let client = root(&cluster, 0).await;
    let create = "CREATE NAMESPACE pg_chars; SET search_path TO pg_chars;
                  CREATE TABLE t (id INT PRIMARY KEY, code CHAR(4))";
    client.batch_execute(create).await.unwrap();
    let query = client.prepare("SELECT code FROM t").await.unwrap();
    assert_eq!(query.columns()[0].type_(), &Type::BPCHAR);
    assert_eq!(query.columns()[0].type_modifier(), 8);
    let copied = copy_in(&client, "COPY t FROM STDIN", "1\tab\n2\tabcd  \n").await;
    assert_eq!(copied.unwrap(), 2);
    let rows = client.query(&query, &[]).await.unwrap();
    let codes: Vec<&str> = rows.iter().map(|row| row.get(0)).collect();
    assert_eq!(codes, ["ab  ", "abcd"]);
    assert_eq!(
        copy_out(&client, "COPY t TO STDOUT").await,
        "1\tab  \n2\tabcd\n"
    );
}

pub async fn copy_in(client: &Client, statement: &str, data: &str) -> Result<u64, Error> {
    let mut sink = pin!(client.copy_in(statement).await?);
    // A failed copy closes the sink. Its error comes from `finish`.
    drop(sink.send(Bytes::copy_from_slice(data.as_bytes())).await);
    sink.finish().await
}

pub async fn copy_out(client: &Client, statement: &str) -> String {
    let stream = client.copy_out(statement).await.unwrap();
    let data: Vec<Bytes> = stream.try_collect().await.unwrap();
    String::from_utf8(data.concat()).unwrap()
}
