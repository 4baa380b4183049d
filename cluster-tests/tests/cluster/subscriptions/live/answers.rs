//! A worker streams the tokens of an answer, fenced by its lease.

use cluster_tests::live::path;
use cluster_tests::{Reply, User};
use serde_json::json;

use super::{notes, open};
use crate::transactions::open_transactions::Open;

const FENCE: &str = "FENCE app.questions GROUP 'agent' LEASE $1";
const INSERT: &str = "EXECUTE AS USER 'ann' (INSERT INTO app.tokens VALUES ($1, $2, $3))";

async fn append(worker: &User, lease: &str, n: u32, text: &str) -> Reply {
    let statements = json!({"statements": [
        {"sql": FENCE, "params": [lease]},
        {"sql": INSERT, "params": [lease, n, text]},
    ]});
    worker.post("/v1/api/sql", &statements).await
}

#[tokio::test]
async fn no_token_of_an_earlier_attempt_follows_those_of_a_later_one() {
    let (_cluster, root, ann) = notes(3).await;
    root.ok(
        "CREATE STREAM TABLE app.tokens (attempt TEXT, n INT, text TEXT,
                 PRIMARY KEY (attempt, n)) WITH (TTL_SECONDS = 600);
             CREATE TOPIC app.questions;
             ALTER TOPIC app.questions ADD SOURCE app.notes ON INSERT;
             CREATE CONSUMER GROUP 'agent' ON app.questions",
    )
    .await;
    let worker = root.create_with_key("worker", "service").await;
    let mut events = open(&ann, &path("app.tokens", &[])).await;
    ann.ok("INSERT INTO app.notes VALUES (1)").await;
    let take = json!({"topic_id": "app.questions", "group_id": "agent", "timeout_seconds": 5});
    let first = worker.consume(take.clone()).await.lease();
    assert_eq!(append(&worker, &first, 0, "Half").await.status, 200);

    // The fence of an open transaction is checked when it commits.
    let open = Open::begin(&worker).await;
    let fenced = format!(
        "{}; EXECUTE AS USER 'ann' (INSERT INTO app.tokens VALUES ('{first}', 1, 'x'))",
        FENCE.replace("$1", &format!("'{first}'"))
    );
    assert_eq!(open.sql(&fenced).await.status, 200);
    let shorten = "EXTEND app.questions GROUP 'agent' LEASE $1 WITH (lease_seconds = 1)";
    assert_eq!(worker.sql_params(shorten, json!([first])).await.status, 200);
    let second = worker.consume(take).await.lease();
    assert!(second > first, "attempts sort in their order");
    open.sql("COMMIT").await.refused(409, "LEASE_LOST");
    append(&worker, &first, 1, "x")
        .await
        .refused(409, "LEASE_LOST");

    assert_eq!(append(&worker, &second, 0, "Whole").await.status, 200);
    let ack = json!({"topic_id": "app.questions", "group_id": "agent", "lease_id": second});
    assert_eq!(worker.ack(ack).await.status, 200);
    append(&worker, &second, 1, "x")
        .await
        .refused(409, "LEASE_LOST");
    let refused = ann.sql_params(FENCE, json!([second])).await;
    refused.refused(403, "PERMISSION_DENIED");

    let seen = events.take(3).await;
    let expected = [(&first, "Half"), (&second, "Whole")]
        .map(|(attempt, text)| json!({"attempt": attempt, "n": 0, "text": text}));
    assert_eq!(
        [&seen[1].data["row"], &seen[2].data["row"]],
        expected.each_ref()
    );
    assert_eq!(
        ann.rows("SELECT * FROM app.tokens ORDER BY attempt").await,
        expected
    );
}
