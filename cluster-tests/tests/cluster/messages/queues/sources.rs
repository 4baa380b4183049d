//! Scheduled messages, backfills and PUBLISH.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{all_of, chat};

fn keys(messages: &[Value]) -> Vec<&str> {
    messages
        .iter()
        .map(|of| of["key"].as_str().unwrap_or("-"))
        .collect()
}

#[tokio::test]
async fn a_scheduled_message_follows_its_row_until_it_is_due() {
    let source = "CREATE USER TABLE app.reminders (id INT PRIMARY KEY, due TIMESTAMPTZ, note TEXT);
        ALTER TOPIC app.work ADD SOURCE app.reminders ON INSERT
            WHERE note IS DISTINCT FROM 'off' DELIVER AT (due)";
    let (mut cluster, root) = chat(3, source).await;
    // One commit, so that nothing is due before the changes, however slow the machine is.
    root.ok("BEGIN;
        INSERT INTO app.reminders SELECT n, now() + n * interval '300 ms'
            FROM generate_series(1, 6) n;
        INSERT INTO app.reminders VALUES (7, NULL), (8, '2000-01-01'), (9, 'infinity');
        DELETE FROM app.reminders WHERE id = 1;
        UPDATE app.reminders SET note = 'off' WHERE id = 2;
        UPDATE app.reminders SET due = now() + interval '2 s' WHERE id = 3;
        UPDATE app.reminders SET note = 'new' WHERE id IN (4, 7);
        UPDATE app.reminders SET id = 50 WHERE id = 5;
        EXECUTE AS USER 'bob' (INSERT INTO app.reminders VALUES (1, now() + interval '1 s'));
        EXECUTE AS USER 'bob' (DELETE FROM app.reminders);
        COMMIT")
        .await;
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    cluster.restart(&[leader]).await;
    let messages = all_of(&root, "app.work", 6).await;
    assert_eq!(keys(&messages), ["7", "8", "4", "50", "6", "3"]);
    assert_eq!(
        (&messages[2]["payload"]["note"], &messages[2]["user"]),
        (&json!("new"), &json!("root"))
    );
    let sent_ms = |at: usize| messages[at]["timestamp_ms"].as_i64().unwrap();
    assert!(sent_ms(5) - sent_ms(0) >= 1_000);

    // A message that was sent is not sent again.
    root.ok("UPDATE app.reminders SET due = now() - interval '1 s' WHERE id IN (3, 9)")
        .await;
    assert_eq!(keys(&all_of(&root, "app.work", 7).await[6..]), ["9"]);
}

#[tokio::test]
async fn a_source_keeps_its_key_and_time_through_changes_of_its_table() {
    let source = "CREATE TABLE app.t (id INT PRIMARY KEY, a TEXT, b INT, wait INTERVAL);
        ALTER TOPIC app.work ADD SOURCE app.t ON INSERT KEY (a, b) DELIVER AT (now() + wait);
        ALTER TABLE app.t RENAME a TO c; ALTER TABLE app.t RENAME wait TO delay";
    let (_cluster, root) = chat(1, source).await;
    for (sql, code) in [
        ("ALTER TABLE app.t DROP COLUMN c", "SQL_EXECUTION_ERROR"),
        ("ALTER TABLE app.t DROP COLUMN delay", "SQL_EXECUTION_ERROR"),
        (
            "ALTER TABLE app.t ALTER id TYPE BIGINT",
            "SQL_EXECUTION_ERROR",
        ),
        (
            "ALTER TOPIC app.dead ADD SOURCE app.t ON INSERT KEY (random())",
            "INVALID_SQL",
        ),
        (
            "ALTER TOPIC app.dead ADD SOURCE app.t ON INSERT DELIVER AT (b)",
            "INVALID_SQL",
        ),
        (
            "ALTER TOPIC app.dead ADD SOURCE app.t ON DELETE DELIVER AT (now())",
            "INVALID_INPUT",
        ),
        (
            "ALTER TOPIC app.dead ADD SOURCE app.t ON UPDATE WITH (backfill)",
            "INVALID_INPUT",
        ),
        (
            "INSERT INTO app.t VALUES (1, repeat('k', 5000), 1, '1 day')",
            "VALUE_TOO_LARGE",
        ),
    ] {
        root.refused(sql, 400, code).await;
    }
    root.ok(
        "INSERT INTO app.t VALUES (1, 'x,y', 2, '0'), (2, NULL, NULL, '0'), (3, 'z', 1, '1 day');
        TRUNCATE app.t; INSERT INTO app.t VALUES (3, 'new', 1, '0');
        UPDATE app.t SET delay = '1 ms'; INSERT INTO app.t VALUES (4, 'last', NULL, '100 ms')",
    )
    .await;
    assert_eq!(
        keys(&all_of(&root, "app.work", 4).await),
        [r"x\,y,2", "-", "new,1", "last,"]
    );
}

#[tokio::test]
async fn a_backfill_sends_each_row_once_beside_writes() {
    let table = "CREATE TABLE app.t (id INT PRIMARY KEY, n INT DEFAULT 0);
        INSERT INTO app.t (id) SELECT generate_series(1, 4000);
        ALTER TOPIC app.work ADD SOURCE app.t ON UPDATE";
    let (_cluster, root) = chat(1, table).await;
    let add = "ALTER TOPIC app.work ADD SOURCE app.t ON INSERT WHERE id > 1 WITH (backfill = true)";
    let is_added = std::cell::Cell::new(false);
    let adds = async {
        root.ok(add).await;
        is_added.set(true);
    };
    let writes = async {
        let mut rounds = 0;
        while !is_added.get() {
            rounds += 1;
            let id = 4_000 + rounds;
            root.ok(&format!(
                "INSERT INTO app.t VALUES ({id}); UPDATE app.t SET n = n + 1 WHERE id = 3999"
            ))
            .await;
        }
        rounds
    };
    let ((), rounds) = tokio::join!(adds, writes);
    let messages = all_of(&root, "app.work", 3_999 + 2 * rounds).await;
    let mut inserts: BTreeMap<&str, usize> = BTreeMap::new();
    for message in messages.iter().filter(|message| message["op"] == "Insert") {
        *inserts.entry(message["key"].as_str().unwrap()).or_default() += 1;
    }
    assert_eq!(inserts.len(), 3_999 + rounds);
    assert!(inserts.values().all(|count| *count == 1));
    let mut hot = messages.iter().filter(|message| message["key"] == "3999");
    assert_eq!(hot.next_back().unwrap()["payload"]["n"], rounds);

    // A small table needs no job, so its source can be added in a transaction.
    super::say(&root, "ann", "(1, 'a')").await;
    super::say(&root, "bob", "(1, 'b')").await;
    root.ok("BEGIN; ALTER TOPIC app.dead ADD SOURCE app.messages ON INSERT KEY (chat) WITH (backfill); COMMIT").await;
    let small = all_of(&root, "app.dead", 2).await;
    assert_eq!(
        (keys(&small), &small[1]["user"]),
        (vec!["a", "b"], &json!("bob"))
    );
}

#[tokio::test]
async fn published_messages_commit_with_their_transaction() {
    let (_cluster, root) = chat(1, "SELECT 1").await;
    root.ok("BEGIN; PUBLISH INTO app.work VALUES ('lost', '1'); ROLLBACK")
        .await;
    let both = "PUBLISH INTO app.work (key, payload) VALUES ($1, $2), (NULL, 'no JSON')";
    let published = root.sql_params(both, json!(["k", "{\"a\": [1]}"])).await;
    assert_eq!(published.results()[0]["receipt"]["messages"][0]["count"], 2);
    root.ok(
        "EXECUTE AS USER 'ann' (PUBLISH INTO app.work (payload) SELECT json_build_object('n', 2))",
    )
    .await;
    let messages = all_of(&root, "app.work", 3).await;
    assert_eq!(keys(&messages), ["k", "-", "-"]);
    let payloads: Vec<&Value> = messages.iter().map(|message| &message["payload"]).collect();
    assert_eq!(json!(payloads), json!([{"a": [1]}, "no JSON", {"n": 2}]));
    assert_eq!(messages[2]["user"], "ann");
}

#[tokio::test]
async fn a_backfill_that_fails_has_sent_nothing() {
    let table = "CREATE TABLE app.t (id INT PRIMARY KEY, n INT);
        INSERT INTO app.t SELECT n, n - 1400 FROM generate_series(1, 1500) n";
    let (_cluster, root) = chat(1, table).await;
    let add = "ALTER TOPIC app.work ADD SOURCE app.t ON INSERT KEY (id + 0 / n) WITH (backfill)";
    let failed = root.sql(add).await;
    assert_eq!(failed.body["error"]["sqlstate"], "22012", "{failed:?}");
    assert_eq!(failed.body["error"]["maybe_applied"], false);
    assert_eq!(all_of(&root, "app.work", 0).await.len(), 0);
    root.ok("UPDATE app.t SET n = 1 WHERE n = 0").await;
    root.ok(add).await;
    let expected: Vec<String> = (1..=1_500).map(|id| id.to_string()).collect();
    assert_eq!(keys(&all_of(&root, "app.work", 1_500).await), expected);
}
