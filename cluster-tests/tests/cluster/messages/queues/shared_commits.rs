//! Commits that travel in one request behave as if each came alone.

use api::paths::{SQL, SQL_COMMITS};
use cluster_tests::User;
use cluster_tests::http::client_trusting;
use serde_json::{Value, json};

use super::commits::answer;
use super::{chat, nack, say, take};

const GROUP: &str = "CREATE CONSUMER GROUP 'g' ON app.work";
const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const IDS: &str = "SELECT id FROM app.messages ORDER BY id";

/// The response to several commits.
struct Lines(reqwest::Response, Vec<u8>);

impl Lines {
    async fn open(user: &User, url: &str, commits: &[Value]) -> Lines {
        let request = client_trusting(None).post(format!("{url}{SQL_COMMITS}"));
        let request = request.header("Authorization", user.bearer());
        let request = request.body(json!({"commits": commits}).to_string());
        let response = request.send().await.unwrap();
        Lines(response.error_for_status().unwrap(), Vec::new())
    }

    async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.1.iter().position(|byte| *byte == b'\n') {
                return Some(serde_json::from_slice(self.1.drain(..=end).as_slice()).unwrap());
            }
            self.1.extend(self.0.chunk().await.unwrap()?);
        }
    }

    async fn sorted(mut self) -> Vec<Value> {
        let mut all = Vec::new();
        while let Some(line) = self.next().await {
            all.push(line);
        }
        all.sort_by_key(|line| line["commit"].as_u64());
        all
    }
}

fn commit(key: &str, sql: &str) -> Value {
    json!({"idempotency_key": key, "request": {"statements": [{"sql": sql}]}})
}

fn insert(id: u32) -> Value {
    let sql = format!("INSERT INTO app.messages (id) VALUES ({id})");
    commit(&id.to_string(), &sql)
}

#[tokio::test]
async fn each_commit_keeps_its_key_trace_and_outcome_on_every_node() {
    let (cluster, root) = chat(3, GROUP).await;
    let mut commits = [
        insert(1),
        commit("null", "INSERT INTO app.messages (id) VALUES (3), (NULL)"),
        json!({"idempotency_key": "malformed", "request": 7}),
        insert(2),
    ];
    commits[0]["traceparent"] = json!(TRACE);
    for url in cluster.urls().iter().rev() {
        let lines = Lines::open(&root, url, &commits).await.sorted().await;
        let succeeded: Vec<_> = lines.iter().map(|line| line["status"] == 200).collect();
        assert_eq!(succeeded, [true, false, false, true], "{lines:?}");
        assert!(lines[0]["index"].is_u64(), "{lines:?}");
        for (commit, line) in commits.iter().zip(&lines) {
            let key = commit["idempotency_key"].as_str().unwrap();
            let headers = [("Idempotency-Key", key)];
            let alone = root.post_with(url, SQL, &commit["request"], &headers).await;
            assert_eq!(line["status"], alone.status);
            assert_eq!(line["response"]["error"], alone.body["error"]);
        }
    }
    assert_eq!(root.cells(IDS).await, json!([[1], [2]]));
    let taken = take(&root, json!({})).await;
    assert_eq!(taken.messages().len(), 2);
    for message in taken.messages() {
        let trace = (message["payload"]["id"] == 1).then_some(TRACE);
        assert_eq!(message["traceparent"].as_str(), trace);
    }
}

#[tokio::test]
async fn a_commit_that_waits_for_a_lock_holds_up_no_other() {
    let (cluster, root) = chat(1, "INSERT INTO app.messages (id) VALUES (1)").await;
    let url = &cluster.urls()[0];
    let open = root.post("/v1/api/transactions", &json!({})).await.body;
    let within = [("Duet-Transaction", open["transaction_id"].as_str().unwrap())];
    let lock = "SELECT id FROM app.messages WHERE id = 1 FOR UPDATE";
    root.sql_on(url, lock, &within).await.results();
    let slow = commit("slow", "DELETE FROM app.messages WHERE id = 1");
    let mut lines = Lines::open(&root, url, &[slow, insert(2)]).await;
    assert_eq!(lines.next().await.unwrap()["commit"], 1);
    assert_eq!(root.cells(IDS).await, json!([[1], [2]]));
    root.sql_on(url, "ROLLBACK", &within).await.results();
    assert_eq!(lines.next().await.unwrap()["status"], 200);
    assert_eq!(root.cells(IDS).await, json!([[2]]));
}

#[tokio::test]
async fn only_workers_send_commits_together_and_within_limits() {
    let (cluster, root) = chat(1, GROUP).await;
    let (ann, url) = (root.create("ann", "user").await, &cluster.urls()[0]);
    let one = json!({"commits": [insert(1)]});
    ann.post(SQL_COMMITS, &one).await.refused(403, "FORBIDDEN");
    let anonymous = cluster.api().post(SQL_COMMITS, &one, &[]).await;
    anonymous.refused(401, "MISSING_AUTHORIZATION");
    let most: Vec<_> = (0..256).map(insert).collect();
    for bad in [
        Vec::new(),
        (0..257).map(insert).collect(),
        vec![insert(1), commit("", IDS)],
        vec![insert(1), commit("a\n", IDS)],
        vec![insert(1), json!({"request": {"sql": IDS}})],
    ] {
        let reply = root.post(SQL_COMMITS, &json!({"commits": bad})).await;
        reply.refused(400, "INVALID_INPUT");
    }
    let large = json!({"commits": [insert(1), commit("large", &" ".repeat(1 << 20))]});
    let reply = root.post(SQL_COMMITS, &large).await;
    reply.refused(413, "BODY_TOO_LARGE");
    assert_eq!(root.cells(IDS).await, json!([]));
    let lines = Lines::open(&root, url, &most).await.sorted().await;
    assert_eq!(lines.iter().filter(|of| of["status"] == 200).count(), 256);

    // The privilege for the route gives a commit no further rights.
    root.ok("GRANT CONSUME ON TOPIC app.work TO ann").await;
    let as_root = "EXECUTE AS USER 'root' (DELETE FROM app.messages)";
    let lines = Lines::open(&ann, url, &[commit("a", as_root)]).await;
    assert_eq!(lines.sorted().await[0]["status"], 403);
}

#[tokio::test]
async fn a_delivery_says_whether_its_message_has_steps() {
    let (cluster, root) = chat(1, GROUP).await;
    say(&root, "ann", "(1, 'a')").await;
    root.ok("INSERT INTO app.messages (id, msg) VALUES (2, repeat('x', 100000))")
        .await;
    let first = take(&root, json!({"limit": 1})).await;
    assert_eq!(first.messages()[0]["has_steps"], false);
    let step = "STEP app.work GROUP 'g' LEASE $1 NAME 'a' RESULT '1'";
    root.sql_params(step, json!([first.lease()]))
        .await
        .results();
    nack(&root, &first, json!({"count_attempt": false})).await;
    let again = take(&root, json!({"limit": 1, "timeout_seconds": 5})).await;
    let message = &again.messages()[0];
    let seen = json!([message["deliveries"], message["has_steps"]]);
    assert_eq!(seen, json!([1, true]));

    let ack = answer(3, &again.body, json!({"payload_format": "json"}));
    let commits = [json!({"idempotency_key": "a", "request": ack})];
    let lines = Lines::open(&root, &cluster.urls()[0], &commits).await;
    let next = &lines.sorted().await[0]["response"]["next"]["messages"][0];
    assert_eq!([&next["has_steps"], &next["step_notes"]], [false, true]);
    assert_eq!(next["payload"]["msg"], "x".repeat(100_000));
}
