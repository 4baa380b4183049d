//! Transactions, migrations and acknowledgements lose nothing that was acknowledged.

use cluster_tests::user::payload;
use cluster_tests::{Cluster, User};
use serde_json::{Value, json};

use crate::statements::files::{cell, download, form, path, upload};
use crate::support::own::Own;
use crate::transactions::open_transactions::Open;

/// Begins a transaction with statements that must succeed.
async fn begin<'a>(user: &'a User, statements: &str) -> Open<'a> {
    let open = Open::begin(user).await;
    let reply = open.sql(statements).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    open
}

/// Ends a transaction with these statements. Returns false if it had a conflict.
async fn commits(open: Open<'_>, statements: &str) -> bool {
    let reply = open.sql(&format!("{statements}; COMMIT")).await;
    if reply.status != 200 {
        reply.refused(409, "WRITE_CONFLICT");
        open.sql("ROLLBACK").await;
    }
    reply.status == 200
}

#[tokio::test]
async fn a_write_of_the_value_in_the_snapshot_takes_effect_or_fails() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY, v TEXT)"])
        .await;
    for first in ["SELECT 1", "SELECT * FROM {ns}.t"] {
        own.given(&["DELETE FROM {ns}.t; INSERT INTO {ns}.t VALUES (1, 'on')"])
            .await;
        let open = begin(&own.root, &own.sql(first)).await;
        own.agent.ok(&own.sql("UPDATE {ns}.t SET v = 'off'")).await;
        let is_committed = commits(open, &own.sql("UPDATE {ns}.t SET v = 'on'")).await;
        let expected = if is_committed { "on" } else { "off" };
        let found = own.root.cells(&own.sql("SELECT v FROM {ns}.t")).await;
        assert_eq!(found, json!([[expected]]), "{first}");
    }
}

#[tokio::test]
async fn a_migration_keeps_the_row_of_another_client() {
    let own = Own::new().await;
    own.given(&["CREATE TABLE {ns}.t (id INT PRIMARY KEY); INSERT INTO {ns}.t VALUES (1)"])
        .await;
    let copy = "ALTER TABLE {ns}.t RENAME TO old; CREATE TABLE {ns}.t (LIKE {ns}.old);
                INSERT INTO {ns}.t SELECT * FROM {ns}.old";
    let open = begin(&own.root, &own.sql(copy)).await;
    own.agent
        .ok(&own.sql("INSERT INTO {ns}.t VALUES (2)"))
        .await;
    commits(open, &own.sql("DROP TABLE {ns}.old")).await;
    let all = own.sql("SELECT id FROM {ns}.t ORDER BY id");
    assert_eq!(own.root.cells(&all).await, json!([[1], [2]]));
}

#[tokio::test]
async fn setval_does_not_rewind_past_the_number_of_another_client() {
    let own = Own::new().await;
    own.given(&["CREATE SEQUENCE {ns}.s"]).await;
    let next = own.sql("SELECT nextval('{ns}.s')");
    let open = begin(&own.root, &own.sql("SELECT setval('{ns}.s', 1, false)")).await;
    let taken = own.root.cells(&next).await;
    commits(open, "SELECT 1").await;
    assert_ne!(own.root.cells(&next).await, taken);
}

#[tokio::test]
async fn a_resumed_leader_does_not_deny_the_commit_of_its_successor() {
    let mut cluster = Cluster::start(3).await;
    let (root, old) = (cluster.root().await, cluster.leader().await);
    root.ok("CREATE NAMESPACE n; CREATE TABLE n.t (id INT)")
        .await;
    cluster.nodes()[old].pause();
    let other = cluster.nodes()[(old + 1) % 3].url();
    let begun = root
        .post_with(&other, "/v1/api/transactions", &json!({}), &[])
        .await;
    let id = begun.body["transaction_id"].as_str().unwrap();
    let headers = [("Duet-Transaction", id)];
    let sql = "INSERT INTO n.t VALUES (1); COMMIT";
    assert_eq!(root.sql_on(&other, sql, &headers).await.status, 200);

    // The former leader gets the request before it can learn about its successor.
    let others = [(old + 1) % 3, (old + 2) % 3].map(|at| &cluster.nodes()[at]);
    others.iter().for_each(|node| node.pause());
    cluster.nodes()[old].resume();
    let url = cluster.nodes()[old].url();
    let hurried = [headers[0], ("Duet-Timeout-Ms", "500")];
    let reply = root.sql_on(&url, "COMMIT", &hurried).await;
    assert_ne!(reply.code(), "WRITE_CONFLICT", "{reply:?}");
    others.iter().for_each(|node| node.resume());
    assert_eq!(root.sql_on(&url, "COMMIT", &headers).await.status, 200);
}

#[tokio::test]
async fn a_cumulative_ack_leaves_the_message_that_another_consumer_released() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.t (id INT PRIMARY KEY); CREATE TOPIC {ns}.e",
        "ALTER TOPIC {ns}.e ADD SOURCE {ns}.t ON INSERT; INSERT INTO {ns}.t VALUES (1), (2)",
    ])
    .await;
    let of = |consumer: &str, fields: Value| {
        let mut body = json!({"topic_id": own.name("e"), "group_id": "g", "consumer_id": consumer});
        let fields = fields.as_object().unwrap().clone();
        body.as_object_mut().unwrap().extend(fields);
        body
    };
    let one = json!({"start": "Earliest", "limit": 1, "timeout_seconds": 0});
    let first = own.agent.consume(of("a", one.clone())).await;
    assert_eq!(own.agent.consume(of("b", one.clone())).await.offsets(), [1]);
    let release = of("a", json!({"lease_id": first.lease()}));
    assert_eq!(
        own.agent.post("/v1/api/topics/nack", &release).await.status,
        200
    );
    assert_eq!(
        own.agent
            .ack(of("b", json!({"upto_offset": 1})))
            .await
            .status,
        200
    );
    assert_eq!(own.agent.consume(of("a", one)).await.offsets(), [0]);
}

#[tokio::test]
async fn a_change_of_a_type_sends_the_new_values() {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.t (id INT PRIMARY KEY, price NUMERIC); CREATE TOPIC {ns}.e",
        "INSERT INTO {ns}.t VALUES (1, 1.5); ALTER TOPIC {ns}.e ADD SOURCE {ns}.t ON UPDATE",
        "ALTER TABLE {ns}.t ALTER price TYPE INT USING price * 100",
    ])
    .await;
    let sent = own.read("e").await;
    let price = |message| payload(message)["price"].clone();
    assert_eq!(sent.messages().iter().map(price).collect::<Vec<_>>(), [150]);
}

/// Lets Alice upload a file to the table `t`, and returns its path.
async fn file_of_alice(own: &Own) -> String {
    own.given(&["CREATE USER TABLE {ns}.t (id INT PRIMARY KEY, attachment FILE)"])
        .await;
    let insert = own.sql("INSERT INTO {ns}.t VALUES (1, FILE('a'))");
    let url = &own.cluster.urls()[0];
    upload(&own.alice, url, form(&insert, &[("a", b"hello")]), &[]).await;
    path(&own.name("t"), &cell(&own.alice, &own.name("t"), 1).await)
}

#[tokio::test]
async fn a_file_keeps_the_path_in_its_messages_after_a_rename() {
    let own = Own::new().await;
    let file = file_of_alice(&own).await;
    own.given(&["ALTER TABLE {ns}.t RENAME TO u"]).await;
    let found = download(&own.alice, &own.cluster.urls()[1], &file, &[]).await;
    assert_eq!(found.content, b"hello");
}

#[tokio::test]
async fn a_namesake_gets_no_file_of_a_dropped_user() {
    let own = Own::new().await;
    let file = file_of_alice(&own).await;
    own.given(&["DROP USER {ns}_alice"]).await;
    let namesake = own.root.create(&own.sql("{ns}_alice"), "user").await;
    let found = download(&namesake, &own.cluster.urls()[1], &file, &[]).await;
    assert_eq!(found.status, 404);
}
