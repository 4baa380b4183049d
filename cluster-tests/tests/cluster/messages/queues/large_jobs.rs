//! A job that does not fit into one request commits through an open transaction.

use cluster_tests::{Reply, User};
use serde_json::{Value, json};

use super::{chat, say, take};
use crate::statements::files::{cell, download, form, path, upload};
use crate::transactions::open_transactions::Open;

/// Begins a transaction that writes the rows `id` and `id + 1`, the second with a file, and
/// acknowledges a lease. Each request goes to another node.
async fn job<'a>(user: &'a User, id: u32, leased: &Reply) -> Open<'a> {
    let open = Open::begin(user).await;
    let headers = [("Duet-Transaction", open.id.as_str())];
    let send = async |statement: Value| {
        let (url, body) = (user.api().next_url(), json!({"statements": [statement]}));
        let reply = user.post_with(url, "/v1/api/sql", &body, &headers).await;
        reply.results();
    };
    let insert =
        "EXECUTE AS USER $1 (INSERT INTO app.messages (id, author, msg, attachment) VALUES";
    let text = format!("{insert} ($2, 'agent', 'text', NULL))");
    send(json!({"sql": text, "params": ["root", id]})).await;

    let text = format!("{insert} ($2, 'agent', $3, FILE('f')))");
    let body = String::from_utf8(form(&text, &[("f", b"hello")])).unwrap();
    let boundary = body.lines().next().unwrap();
    let part = |name: &str, value: Value| {
        format!("{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    let params = part("params", json!(["root", id + 1, [1]]));
    let types = part("param_types", json!([null, null, "JSON"]));
    let body = format!("{params}{types}{body}").into_bytes();
    let uploaded = upload(user, user.api().next_url(), body, &headers).await;
    uploaded.results();

    send(json!({"sql": "ACK app.work GROUP 'g' LEASE $1", "params": [leased.lease()]})).await;
    open
}

#[tokio::test]
async fn the_audit_lines_of_a_request_share_one_entry_and_outlive_a_rollback() {
    let (_cluster, root) = chat(1, "CREATE CONSUMER GROUP 'g' ON app.work").await;
    let index = async || {
        let written = root
            .sql("PUBLISH INTO app.work (payload) VALUES ('{}')")
            .await;
        written.results()[0]["receipt"]["index"].as_u64().unwrap()
    };
    let open = Open::begin(&root).await;
    let before = index().await;
    let pair = [
        json!({"sql": "EXECUTE AS USER 'root' (SELECT * FROM app.messages)"}),
        json!({"sql": "SELECT 1"}),
    ];
    let statements: Vec<&Value> = pair.iter().cycle().take(100).collect();
    let (url, body) = (root.api().next_url(), json!({"statements": statements}));
    let headers = [("Duet-Transaction", open.id.as_str())];
    let reply = root.post_with(url, "/v1/api/sql", &body, &headers).await;
    reply.results();
    open.sql("ROLLBACK").await.results();
    let entries = index().await - before;
    assert!(entries < 25, "{entries} entries");
    let lines = "SELECT count(*)::int FROM system.audit_log WHERE action = 'EXECUTE AS USER'";
    assert_eq!(root.cells(lines).await, json!([[50]]));
}

#[tokio::test]
async fn a_job_with_a_file_commits_once_while_its_lease_is_extended() {
    let (cluster, root) = chat(3, "CREATE CONSUMER GROUP 'g' ON app.work").await;
    say(&root, "ann", "(1, 'a')").await;
    let leased = take(&root, json!({})).await;

    let failed = job(&root, 10, &leased).await;
    assert_eq!(failed.sql("SELECT 1 / 0").await.status, 400);
    assert_eq!(failed.sql("COMMIT").await.results()[0]["rolled_back"], true);

    let first = job(&root, 20, &leased).await;
    let second = job(&root, 30, &leased).await;
    let extend = "EXTEND app.work GROUP 'g' LEASE $1 WITH (lease_seconds = 120)";
    let extended = root.sql_params(extend, json!([leased.lease()])).await;
    extended.results();
    let committed = first.sql("COMMIT").await;
    assert_eq!(committed.results()[0].get("rolled_back"), None);
    second.sql("COMMIT").await.refused(409, "LEASE_LOST");

    let rows = root.cells("SELECT id, msg FROM app.messages ORDER BY id");
    assert_eq!(rows.await, json!([[20, "text"], [21, "[1]"]]));
    let file = path("app.messages", &cell(&root, "app.messages", 21).await);
    for url in cluster.urls() {
        assert_eq!(download(&root, &url, &file, &[]).await.content, b"hello");
    }
}
