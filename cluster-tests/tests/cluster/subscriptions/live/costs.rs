//! The queries that SDKs send read no more keys when there is more data.

use std::time::Duration;

use cluster_tests::live::path;
use cluster_tests::{Cluster, User, wait};
use serde_json::{Value, json};

use super::{notes, open};

/// Returns the number of keys that the only node has read until now.
pub async fn keys_read(cluster: &Cluster, user: &User) -> f64 {
    // The node keeps its metrics for a moment, so wait until they include a later request.
    let marker =
        r#"duet_http_request_duration_seconds_count{operation="auth_status",status="200"}"#;
    let before = cluster.metrics(0).await.find(marker);
    user.get("/v1/api/auth/status").await;
    wait::until("fresh metrics", Duration::from_secs(10), async || {
        let metrics = cluster.metrics(0).await;
        (metrics.find(marker) > before).then(|| metrics.get("duet_sql_keys_read_total"))
    })
    .await
}

/// Returns the first rows of a subscription with `last=5`.
async fn last_rows(user: &User, table: &str, condition: &str) -> Vec<Value> {
    let mut events = open(user, &path(table, &[("where", condition), ("last", "5")])).await;
    let mut rows = Vec::new();
    while let Some(event) = events.next().await.filter(|event| event.name == "row") {
        rows.push(event.data["row"].clone());
    }
    rows
}

#[tokio::test]
async fn the_last_rows_are_found_without_the_others() {
    let (cluster, root, ann) = notes(1).await;
    root.ok(
        "CREATE USER TABLE app.keyless (id INT, chat TEXT, body TEXT);
             CREATE INDEX ON app.keyless (chat);
             CREATE USER TABLE app.newest (id INT PRIMARY KEY, chat TEXT, body TEXT);
             CREATE INDEX ON app.newest (chat, id DESC);
             CREATE USER TABLE app.unordered (id INT PRIMARY KEY, chat TEXT, body TEXT);
             CREATE INDEX ON app.unordered (chat, body)",
    )
    .await;
    let cheap = [
        ("app.notes", "chat = 'c0'"),
        ("app.notes", "chat IN ('c0', 'c2') AND body <> '4'"),
        ("app.keyless", "chat = 'c1'"),
        ("app.newest", "chat = 'c1'"),
    ];
    let mut costs = Vec::new();
    for (first, last) in [(1, 60), (61, 600)] {
        for table in ["notes", "keyless", "newest", "unordered"] {
            // The newest rows belong to another chat.
            ann.ok(&format!(
                "INSERT INTO app.{table} SELECT n, CASE WHEN n > {last} / 2 THEN 'z'
                     ELSE 'c' || n % 3 END, (n % 5)::text
                 FROM generate_series({first}, {last}) n ORDER BY n"
            ))
            .await;
        }
        for (table, condition) in cheap.into_iter().chain([("app.unordered", "chat = 'c1'")]) {
            let query = format!("SELECT * FROM {table} WHERE {condition} ORDER BY id DESC LIMIT 5");
            let mut expected = ann.rows(&query).await;
            expected.reverse();
            assert_eq!(last_rows(&ann, table, condition).await, expected, "{query}");
        }
        let before = keys_read(&cluster, &ann).await;
        for (table, condition) in cheap {
            last_rows(&ann, table, condition).await;
            ann.ok(&format!("SELECT * FROM {table} LIMIT 0")).await;
        }
        costs.push(keys_read(&cluster, &ann).await - before);
    }
    assert!(costs[0] > 40.0 && costs[1] < costs[0] + 40.0, "{costs:?}");
}

#[tokio::test]
async fn one_consumer_group_is_found_without_the_others() {
    let (cluster, root, ann) = notes(1).await;
    let bob = root.create_with_key("bob", "user").await;
    let query = "SELECT options::jsonb AS options FROM system.consumer_groups
                 WHERE topic_id = $1 AND group_id = $2 LIMIT 1";
    let mut costs = Vec::new();
    for numbers in [0..2, 2..20] {
        for n in numbers {
            root.ok(&format!(
                "CREATE TOPIC app.t{n}; GRANT CONSUME ON TOPIC app.t{n} TO ann;
                 CREATE CONSUMER GROUP 'own' ON app.t{n} WITH (max_deliveries = 2);
                 CREATE CONSUMER GROUP 'g{n}' ON app.t0 WITH (max_deliveries = {})",
                n + 16
            ))
            .await;
        }
        let before = keys_read(&cluster, &root).await;
        for user in [&root, &ann] {
            let found = user.sql_params(query, json!(["app.t0", "g1"])).await.rows();
            assert!(found[0].to_string().contains("17"), "{found:?}");
        }
        costs.push(keys_read(&cluster, &root).await - before);
    }
    assert!(costs[0] > 0.0 && costs[1] < costs[0] + 5.0, "{costs:?}");
    for (user, condition, count) in [
        (&ann, "topic_id = 'app.t0'", 21),
        (&ann, "'own' = group_id", 20),
        (&ann, "topic_id = 'app.t1' OR group_id = 'g1'", 2),
        (&ann, "topic_id = 't0'", 0),
        (&bob, "topic_id = 'app.t0' AND group_id = 'g1'", 0),
    ] {
        let query = format!("SELECT group_id FROM system.consumer_groups WHERE {condition}");
        assert_eq!(user.rows(&query).await.len(), count, "{condition}");
    }
}
