//! Scheduled messages beside transactions and changes of their sources.

use serde_json::{Value, json};

use super::{SOON, all_of, chat};
use crate::transactions::open_transactions::Open;

const TABLE: &str = "CREATE TABLE app.t (id INT PRIMARY KEY, due TIMESTAMPTZ, n BIGINT)";

async fn run(open: &Open<'_>, sql: &str) {
    let reply = open.sql(sql).await;
    assert_eq!(reply.status, 200, "{sql}: {reply:?}");
}

/// Returns a column of the rows in messages.
fn column(messages: &[Value], name: &str) -> Value {
    let cell = |message: &Value| message["payload"][name].clone();
    messages.iter().map(cell).collect()
}

#[tokio::test]
async fn an_update_that_is_open_at_the_due_time_commits_and_gets_a_message() {
    let source = "ALTER TOPIC app.work ADD SOURCE app.t ON UPDATE DELIVER AT (due);
        INSERT INTO app.t VALUES (0), (1), (2)";
    let (_cluster, root) = chat(1, &format!("{TABLE}; {source}")).await;
    root.ok("UPDATE app.t SET due = now() + interval '2 s'")
        .await;
    let mut transactions = Vec::new();
    let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
    for (id, level) in levels.into_iter().enumerate() {
        let open = Open::begin(&root).await;
        run(&open, &format!("BEGIN ISOLATION LEVEL {level}")).await;
        run(&open, &format!("UPDATE app.t SET n = 7 WHERE id = {id}")).await;
        transactions.push(open);
    }
    all_of(&root, "app.work", 3).await;
    for open in &transactions {
        run(open, "SELECT 1").await;
        run(open, "COMMIT").await;
    }
    let messages = all_of(&root, "app.work", 6).await;
    assert_eq!(column(&messages[3..], "n"), json!(["7", "7", "7"]));
}

#[tokio::test]
async fn a_key_that_overflows_after_a_change_of_type_stops_no_message() {
    let source = "ALTER TOPIC app.work ADD SOURCE app.t ON INSERT KEY (n * n) DELIVER AT (due)";
    let (cluster, root) = chat(1, &format!("{TABLE}; {source}")).await;
    root.ok("BEGIN;
        INSERT INTO app.t VALUES (1, now() + interval '1 ms', 100000),
            (2, now() + interval '2 ms', 3);
        ALTER TABLE app.t ALTER n TYPE INT; COMMIT")
        .await;
    let messages = all_of(&root, "app.work", 2).await;
    assert_eq!(column(&messages, "id"), json!([1, 2]));
    let keys = [&messages[0]["key"], &messages[1]["key"]];
    assert_eq!(json!(keys), json!([null, "9"]));
    cluster_tests::wait::until("the log has a warning", SOON, async || {
        let log = std::fs::read_to_string(cluster.nodes()[0].log()).ok()?;
        log.contains("sent without their KEY").then_some(())
    })
    .await;
}

#[tokio::test]
async fn messages_outlive_the_drop_of_their_source_only_within_its_transaction() {
    let add = "ALTER TOPIC app.work ADD SOURCE app.t ON INSERT KEY (n) DELIVER AT (due)";
    let drop = "ALTER TOPIC app.work DROP SOURCE app.t ON INSERT";
    let insert = |id: u32| format!("INSERT INTO app.t VALUES ({id}, 'infinity', {id})");
    let (_cluster, root) = chat(1, &format!("{TABLE}; {add}")).await;
    root.ok(&format!("{}; BEGIN; {drop}; COMMIT; {add}", insert(1)))
        .await;
    root.ok(&insert(2)).await;
    let retype = "ALTER TABLE app.t ALTER n TYPE TEXT";
    root.ok(&format!("BEGIN; {drop}; {retype}; {add}; COMMIT"))
        .await;
    let open = Open::begin(&root).await;
    for sql in [drop, add, "SAVEPOINT s", drop, "ROLLBACK TO s", "COMMIT"] {
        run(&open, sql).await;
    }
    // An UPDATE moves only a message that still waits.
    let release = "UPDATE app.t SET due = now()";
    root.ok(release).await;
    assert_eq!(
        column(&all_of(&root, "app.work", 1).await, "id"),
        json!([2])
    );

    root.ok(&insert(3)).await;
    let open = Open::begin(&root).await;
    for sql in [drop, "SAVEPOINT s", add, "ROLLBACK TO s", "COMMIT"] {
        run(&open, sql).await;
    }
    root.ok(&format!("{add}; {}; {release}", insert(4))).await;
    let messages = all_of(&root, "app.work", 2).await;
    assert_eq!(column(&messages, "id"), json!([2, 4]));
}

#[tokio::test]
async fn a_scheduled_message_of_a_shared_row_has_its_last_writer() {
    let source = "ALTER TOPIC app.work ADD SOURCE app.t ON INSERT DELIVER AT (due);
        GRANT ALL ON app.t TO PUBLIC;
        BEGIN;
        EXECUTE AS USER 'ann' (INSERT INTO app.t VALUES (1, now() + interval '1 ms', 0),
            (2, now() + interval '2 ms', 0), (3, now() + interval '1 day', 0));
        EXECUTE AS USER 'bob' (UPDATE app.t SET n = 1 WHERE id = 2);
        COMMIT";
    let (cluster, root) = chat(1, &format!("{TABLE}; {source}")).await;
    let mut messages = all_of(&root, "app.work", 2).await;
    messages.sort_by_key(|message| message["key"].to_string());
    let writers = [&messages[0]["writer"], &messages[1]["writer"]];
    assert_eq!(writers, ["ann", "bob"]);
    cluster_tests::sound::assert_sound(&cluster).await;
}
