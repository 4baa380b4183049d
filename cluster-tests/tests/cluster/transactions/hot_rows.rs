//! Many clients change one row. Each plans on the value that the one before it has only proposed.

use cluster_tests::Cluster;
use futures::future::join_all;
use serde_json::json;

const CLIENTS: u64 = 16;

#[tokio::test]
async fn nobody_sees_the_value_of_a_write_that_apply_refuses() {
    const CREDITS: u64 = 100;
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE NAMESPACE n; CREATE TOPIC n.work; CREATE CONSUMER GROUP 'g' ON n.work;
         CREATE TABLE n.quota (id INT PRIMARY KEY, used INT CHECK (used <= {CREDITS}));
         CREATE INDEX ON n.quota (used); INSERT INTO n.quota VALUES (1, 0);
         CREATE TOPIC n.uses; ALTER TOPIC n.uses ADD SOURCE n.quota ON UPDATE"
    ))
    .await;
    let spend = "UPDATE n.quota SET used = used + 1 WHERE id = 1 RETURNING used";
    let lost_lease = format!(
        "BEGIN; UPDATE n.quota SET used = {CREDITS} WHERE id = 1; \
         ACK n.work GROUP 'g' LEASE '{:024x}'; COMMIT",
        1
    );
    let client = async |number: u64| {
        let mut seen = Vec::new();
        loop {
            if number.is_multiple_of(8) {
                root.refused(&lost_lease, 409, "LEASE_LOST").await;
            }
            let reply = root.sql(spend).await;
            let Some(used) = reply.body["results"][0]["rows"][0][0].as_u64() else {
                assert_eq!(reply.body["error"]["sqlstate"], "23514", "{reply:?}");
                assert_eq!(
                    root.cells("SELECT used FROM n.quota").await,
                    json!([[CREDITS]])
                );
                return seen;
            };
            seen.push(used);
        }
    };
    let mut seen = join_all((0..CLIENTS).map(client)).await.concat();
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(1..=CREDITS));
    let by_index = root.cells("SELECT used FROM n.quota WHERE used >= 0").await;
    assert_eq!(by_index, json!([[CREDITS]]));
    let path = "/v1/api/topics/n.uses/messages?payload_format=json&limit=1000";
    let messages = root.get(path).await;
    let sent = messages
        .messages()
        .iter()
        .map(|message| message["payload"]["used"].as_u64().unwrap());
    assert_eq!(Vec::from_iter(sent), seen);
}

#[tokio::test]
async fn a_writer_sees_all_changes_of_the_one_before_it() {
    const ROUNDS: u64 = 3;
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(
        "CREATE NAMESPACE n; CREATE TABLE n.last (id INT PRIMARY KEY, v INT);
             CREATE TABLE n.lines (id INT PRIMARY KEY); INSERT INTO n.last VALUES (1, 0)",
    )
    .await;
    let add = "BEGIN; UPDATE n.last SET v = v + 1 WHERE id = 1 RETURNING v;
               INSERT INTO n.lines SELECT v FROM n.last WHERE id = 1;
               SELECT count(*)::INT FROM n.lines; COMMIT";
    let client = async |_| {
        for _ in 0..ROUNDS {
            let reply = root.sql(add).await;
            let results = reply.body["results"].as_array().unwrap().iter();
            let numbers =
                Vec::from_iter(results.filter_map(|result| result["rows"][0][0].as_u64()));
            assert!(
                matches!(numbers[..], [last, lines] if last == lines),
                "{reply:?}"
            );
        }
    };
    join_all((0..CLIENTS).map(client)).await;
    assert_eq!(
        root.cells("SELECT v FROM n.last").await,
        json!([[CLIENTS * ROUNDS]])
    );
}
