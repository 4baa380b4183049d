//! No way of reading shows an expired row, or a row of another owner.

use std::time::Duration;

use cluster_tests::live::path;
use cluster_tests::user::PASSWORD;
use cluster_tests::wait;
use serde_json::json;
use tokio_postgres::SimpleQueryMessage;

use crate::faults::clocks::{cluster_with_clocks, now_is_off};
use crate::postgres::clients::connect;
use crate::postgres::copies::copy_out;
use crate::subscriptions::live::{expect, open};

/// Row 1 expires when the clock jumps.
const BEFORE: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.t (id INT PRIMARY KEY, n INT, mark INT, words TSVECTOR DEFAULT 'tea',
        place VECTOR(2) DEFAULT '[1,1]') WITH (TTL_SECONDS = 200);
    CREATE INDEX by_words ON app.t USING gin (words);
    CREATE INDEX nearest ON app.t USING hnsw (place vector_l2_ops);
    CREATE UNIQUE INDEX by_n ON app.t (n);
    EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (1, 1))";
/// Ann sees only row 3.
const AFTER: &str = "
    EXECUTE AS USER 'bob' (INSERT INTO app.t VALUES (2, 2));
    EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (3, 3, NULL, 'tea', '[9,9]'))";

/// Lookups answer these queries by key, by index and in the order of the index.
const LOOKUPS: [&str; 3] = ["WHERE id IN (1, 2, 3)", "WHERE n < 4", "ORDER BY n LIMIT 1"];
/// The ends of queries for DataFusion, each with a part of its plan.
const PLANNED: [(&str, &str); 6] = [
    ("", "all_rows"),
    ("WHERE n < 4", "index=by_n"),
    ("ORDER BY n LIMIT 1", "index=by_n"),
    ("WHERE words @@ 'tea'::tsquery", "index=by_words"),
    ("ORDER BY place <-> '[1,1]' LIMIT 1", "index=nearest"),
    ("JOIN (VALUES (1), (2), (3)) v (k) ON id = k", "JoinLookup"),
];
/// These statements return the rows that they find, or mark them.
const WRITES: [&str; 11] = [
    "SELECT id FROM app.t FOR UPDATE",
    "UPDATE app.t SET mark = 1 WHERE id IN (1, 2, 3)",
    "UPDATE app.t SET mark = 1 WHERE n + 0 < 4",
    "UPDATE app.t SET mark = 1 FROM (VALUES (1), (2), (3)) v (k) WHERE id = k",
    "DELETE FROM app.t RETURNING id",
    "DELETE FROM app.t WHERE n < 4 RETURNING id",
    "DELETE FROM app.t WHERE words @@ 'tea'::tsquery RETURNING id",
    r"DELETE FROM app.t WHERE ctid IN ('\x0580000001', '\x0580000002', '\x0580000003') RETURNING id",
    "MERGE INTO app.t USING (VALUES (1), (2), (3)) v (k) ON id = k \
     WHEN MATCHED THEN UPDATE SET mark = 1 WHEN NOT MATCHED THEN INSERT VALUES (k, k, 0)",
    "INSERT INTO app.t VALUES (1, 7), (2, 8), (3, 9) ON CONFLICT (id) DO UPDATE SET mark = 1",
    "INSERT INTO app.t VALUES (7, 1), (8, 2), (9, 3) ON CONFLICT (n) DO UPDATE SET mark = 1",
];

#[tokio::test]
async fn no_reader_sees_an_expired_row_or_that_of_another_owner() {
    let cluster = cluster_with_clocks(1).await;
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    let client = connect(&cluster, 0, "ann", PASSWORD).await;
    root.ok(BEFORE).await;
    // After a jump of the clock, the leader removes no expired rows for minutes.
    cluster.nodes()[0].clock().set(300);
    let has_jumped = async || (now_is_off(&root, &cluster.urls()[0]).await > 200).then_some(());
    wait::until("the clock jumps", Duration::from_secs(40), has_jumped).await;
    root.ok(AFTER).await;

    for end in LOOKUPS {
        let query = format!("SELECT id FROM app.t {end}");
        assert_eq!(ann.cells(&query).await, json!([[3]]), "{query}");
    }
    for (end, part) in PLANNED {
        // A lookup computes no expressions.
        let query = format!("SELECT -id FROM app.t {end}");
        assert_eq!(ann.cells(&query).await, json!([[-3]]), "{query}");
        let plan = ann.cells(&format!("EXPLAIN {query}")).await.to_string();
        assert!(plan.contains(part), "{plan}");
        assert!(end.contains("<->") || !plan.contains("SortExec"), "{plan}");
    }
    for write in WRITES {
        let text = format!("BEGIN; {write}; SELECT id FROM app.t WHERE mark = 1; ROLLBACK");
        let messages = client.simple_query(&text).await.expect(write);
        let ids = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => row.get(0),
            _ => None,
        });
        assert_eq!(ids.collect::<Vec<_>>(), ["3"], "{write}");
    }
    assert_eq!(copy_out(&client, "COPY app.t (id) TO STDOUT").await, "3\n");
    let of_all = root.cells("EXECUTE AS EVERY USER (SELECT id FROM app.t)");
    assert_eq!(of_all.await, json!([["ann", 3], ["bob", 2]]));
    let mut last = open(&ann, &path("app.t", &[("last", "3")])).await;
    expect(&mut last, &["row 3", "ready"]).await;
    let mut events = open(&ann, &path("app.t", &[])).await;
    expect(&mut events, &["row 3", "ready"]).await;
    root.ok("EXECUTE AS USER 'bob' (UPDATE app.t SET n = 5)")
        .await;
    ann.ok("DELETE FROM app.t").await;
    expect(&mut events, &["delete 3"]).await;

    // Both hidden rows were stored all the time.
    let owners = root.cells("SELECT user_id FROM system.row_owners").await;
    assert_eq!(owners, json!([["ann"], ["bob"]]));
}
