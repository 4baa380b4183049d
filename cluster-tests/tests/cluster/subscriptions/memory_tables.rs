//! INSERTs into tables with `durable = false` reach every node without the log.

use std::time::Duration;

use cluster_tests::live::path;
use cluster_tests::{Cluster, Reply, User, wait};
use serde_json::{Value, json};

use crate::postgres::clients;
use crate::subscriptions::live::{expect, open};
use crate::transactions::open_transactions::Open;

const SQL: &str = "/v1/api/sql";
const APPEND: &str = "/v1/api/tables/append";
const IDS: &str = "SELECT id FROM app.tokens ORDER BY id";
const SCHEMA: &str = "
    CREATE NAMESPACE app;
    CREATE USER TABLE app.tokens (id INT PRIMARY KEY, text TEXT, more JSONB)
        WITH (TTL_SECONDS = 600, durable = false);
    CREATE USER TABLE app.notes (id INT PRIMARY KEY, text TEXT);
    CREATE TOPIC app.questions;
    ALTER TOPIC app.questions ADD SOURCE app.notes ON INSERT;
    CREATE CONSUMER GROUP 'agent' ON app.questions";

/// Three nodes that have all applied the schema.
struct Chat {
    cluster: Cluster,
    urls: Vec<String>,
    root: User,
    worker: User,
    ann: User,
}

impl Chat {
    async fn start() -> Chat {
        let cluster = Cluster::start(3).await;
        let root = cluster.root().await;
        root.ok(SCHEMA).await;
        let chat = Chat {
            urls: cluster.urls(),
            cluster,
            worker: root.create_with_key("worker", "service").await,
            ann: root.create_with_key("ann", "user").await,
            root,
        };
        chat.everywhere(&chat.ann, IDS, json!([])).await;
        chat
    }

    /// Waits until the query has these rows on every node.
    async fn everywhere(&self, user: &User, query: &str, expected: Value) {
        for url in &self.urls {
            let what = format!("{query} returns {expected} at {url}");
            wait::until(&what, Duration::from_secs(20), async || {
                let reply = user.sql_on(url, query, &[]).await;
                (reply.body["results"][0]["rows"] == expected).then_some(())
            })
            .await;
        }
    }

    /// Returns a lease on a question of Ann.
    async fn lease(&self, id: u32) -> String {
        let ask = format!("INSERT INTO app.notes VALUES ({id})");
        self.ann.ok(&ask).await;
        let take = json!({"topic_id": "app.questions", "group_id": "agent", "start": "Earliest"});
        self.worker.consume(take).await.lease()
    }

    async fn ack(&self, lease: &str) {
        let ack = json!({"topic_id": "app.questions", "group_id": "agent", "lease_id": lease});
        assert_eq!(self.worker.ack(ack).await.status, 200);
    }

    /// Sends a token of Ann as released workers do.
    async fn token(&self, url: &str, lease: &str, id: Value) -> Reply {
        let insert = "EXECUTE AS USER $2 (
            INSERT INTO app.tokens (id, text) VALUES ($1, 'x') ON CONFLICT DO NOTHING)";
        let body = json!({"statements": [
            {"sql": "FENCE app.questions GROUP 'agent' LEASE $1", "params": [lease]},
            {"sql": insert, "params": [id, "ann"]},
        ]});
        self.worker.post_with(url, SQL, &body, &[]).await
    }

    async fn index(&self) -> u64 {
        self.root.sql("SELECT 1").await.index()
    }
}

#[tokio::test]
async fn rows_reach_every_node_without_the_log_and_outlive_one() {
    let mut chat = Chat::start().await;
    let (ann, tokens) = (&chat.ann, path("app.tokens", &[]));
    let mut streams = Vec::new();
    for url in &chat.urls {
        let mut events = ann.follow(url, &tokens, "").await;
        assert_eq!(
            expect(&mut events, &["ready"]).await[0].data["durable"],
            false
        );
        streams.push(events);
    }
    let (before, mut last_id) = (chat.index().await, String::new());
    for id in 0..9 {
        let (url, insert) = (
            &chat.urls[id % 3],
            format!("INSERT INTO app.tokens VALUES ({id})"),
        );
        let sql = match id / 3 {
            0 => insert,
            1 => format!("BEGIN; {insert}; COMMIT"),
            _ => {
                let client = clients::root(&chat.cluster, id % 3).await;
                let as_ann = format!("EXECUTE AS USER 'ann' ({insert})");
                client.batch_execute(&as_ann).await.unwrap();
                format!("INSERT INTO app.tokens VALUES ({id}, 'again') ON CONFLICT DO NOTHING")
            }
        };
        let reply = ann.sql_on(url, &sql, &[("Idempotency-Key", "same")]).await;
        assert!(reply.results().last().unwrap()["receipt"]["index"].is_u64());
        let query = format!("SELECT text FROM app.tokens WHERE id = {id}");
        assert_eq!(
            ann.sql_on(url, &query, &[]).await.rows(),
            [json!({"text": null})]
        );
        for events in &mut streams {
            last_id = expect(events, &[&format!("insert {id}")])
                .await
                .remove(0)
                .id;
        }
    }
    // The leader may have compared digests meanwhile.
    assert!(chat.index().await <= before + 2);
    assert_eq!(chat.root.cells(IDS).await, json!([]));

    let mut resumed = ann.follow(&chat.urls[2], &tokens, &last_id).await;
    expect(&mut resumed, &["reset", "row 0"]).await;
    chat.cluster.nodes_mut()[1].kill9();
    chat.cluster.restart(&[1]).await;
    let all = Value::from_iter((0..9).map(|id| json!([id])));
    chat.everywhere(&chat.ann, IDS, all).await;

    chat.root.ok("DROP USER ann; DROP USER ann PURGE").await;
    let later = chat.root.create_with_key("ann", "user").await;
    for url in &chat.urls {
        assert!(later.sql_on(url, IDS, &[]).await.rows().is_empty());
    }
    later.ok("INSERT INTO app.tokens VALUES (0)").await;
    chat.everywhere(&later, IDS, json!([[0]])).await;

    // Without a quorum, a node does not know whether the rights still hold.
    chat.cluster.nodes_mut()[1].kill9();
    chat.cluster.nodes_mut()[2].kill9();
    let local = [("Duet-Consistency", "local"), ("Duet-Timeout-Ms", "500")];
    let write = json!({"table": "app.tokens", "columns": ["id"], "rows": [[5]]});
    for (route, body) in [
        (SQL, json!({"sql": "INSERT INTO app.tokens VALUES (5)"})),
        ("/v1/api/tables/append", json!({"writes": [write]})),
    ] {
        let reply = later.post_with(&chat.urls[0], route, &body, &local).await;
        assert!(reply.status >= 500, "{}", reply.body);
    }
}

#[tokio::test]
async fn a_worker_needs_its_lease_on_every_node() {
    let chat = Chat::start().await;
    let lease = chat.lease(1).await;
    let audited = "SELECT count(*) FROM system.audit_log";
    let (lines, before) = (chat.root.cells(audited).await, chat.index().await);
    for (id, url) in chat.urls.iter().enumerate() {
        for _ in 0..3 {
            let reply = chat.token(url, &lease, json!(id)).await;
            assert_eq!(reply.results()[1]["tag"], "INSERT");
            assert_eq!(
                chat.token(url, &lease, json!("no number")).await.status,
                400
            );
        }
    }
    // The leader may have recorded the lease time, and compared digests.
    assert!(chat.index().await <= before + 4);
    assert_eq!(chat.root.cells(audited).await, lines);

    let open = Open::begin(&chat.worker).await;
    let fenced = format!(
        "FENCE app.questions GROUP 'agent' LEASE '{lease}';
         EXECUTE AS USER 'ann' (INSERT INTO app.tokens VALUES (7))"
    );
    open.sql(&fenced).await.results();
    chat.ack(&lease).await;
    open.sql("COMMIT").await.refused(409, "LEASE_LOST");
    assert_eq!(chat.root.cells(audited).await, lines);

    let expiring = chat.lease(2).await;
    let shorten = "EXTEND app.questions GROUP 'agent' LEASE $1 WITH (lease_seconds = 1)";
    chat.worker
        .sql_params(shorten, json!([expiring]))
        .await
        .results();
    for url in &chat.urls {
        chat.token(url, &lease, json!(8))
            .await
            .refused(409, "LEASE_LOST");
        wait::until("the lease expires", Duration::from_secs(10), async || {
            (chat.token(url, &expiring, json!(0)).await.code() == "LEASE_LOST").then_some(())
        })
        .await;
    }
    chat.everywhere(&chat.ann, IDS, json!([[0], [1], [2]]))
        .await;
}

#[tokio::test]
async fn a_transaction_inserts_at_its_commit_and_writes_nothing_else() {
    let chat = Chat::start().await;
    let (token, note) = (
        "INSERT INTO app.tokens VALUES (9)",
        "INSERT INTO app.notes VALUES (9)",
    );
    for (node, url) in chat.urls.iter().enumerate() {
        for mixed in [format!("{token}; {note}"), format!("{note}; {token}")] {
            let reply = chat
                .root
                .sql_on(url, &format!("BEGIN; {mixed}; COMMIT"), &[])
                .await;
            reply.refused(400, "INVALID_SQL");
        }
        let client = clients::root(&chat.cluster, node).await;
        let insert = format!("INSERT INTO app.tokens VALUES ({node})");
        let steps = [
            "BEGIN",
            token,
            "ROLLBACK",
            "BEGIN",
            &insert,
            "SAVEPOINT s",
            token,
        ];
        for step in steps {
            client.execute(step, &[]).await.unwrap();
        }
        assert!(client.execute(note, &[]).await.is_err());
        client.batch_execute("ROLLBACK TO s").await.unwrap();
        let own = format!("SELECT id FROM app.tokens WHERE id = {node}");
        assert_eq!(chat.root.cells(&own).await, json!([]));
        client.batch_execute("COMMIT").await.unwrap();
    }
    chat.everywhere(&chat.root, IDS, json!([[0], [1], [2]]))
        .await;
    assert_eq!(chat.root.cells("SELECT id FROM app.notes").await, json!([]));

    // A statement that reads the rows of another user is audited as usual.
    let audited = "SELECT count(*) FROM system.audit_log";
    let lines = chat.root.cells(audited).await;
    let reads = format!("BEGIN; EXECUTE AS USER 'ann' (SELECT * FROM app.notes); {token}; COMMIT");
    chat.root.ok(&reads).await;
    assert_ne!(chat.root.cells(audited).await, lines);

    let open = Open::begin(&chat.root).await;
    open.sql(&token.replace('9', "8")).await.results();
    chat.root.ok("DROP TABLE app.tokens").await;
    open.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
}

#[tokio::test]
async fn policies_apply_and_rows_expire() {
    let chat = Chat::start().await;
    let (root, ann) = (&chat.root, &chat.ann);
    root.ok(
        "CREATE TABLE app.members (who TEXT, room INT, PRIMARY KEY (who, room));
             INSERT INTO app.members VALUES ('ann', 1);
             CREATE TABLE app.typing (id INT PRIMARY KEY, room INT)
                 WITH (TTL_SECONDS = 2, durable = false);
             ALTER TABLE app.typing ENABLE ROW LEVEL SECURITY;
             CREATE POLICY member ON app.typing FOR ALL
                 USING (room IN (SELECT room FROM app.members WHERE who = current_user));
             GRANT SELECT ON app.members TO ann;
             GRANT SELECT, INSERT ON app.typing TO ann",
    )
    .await;
    let mut events = open(ann, &path("app.typing", &[])).await;
    expect(&mut events, &["ready"]).await;
    root.ok("INSERT INTO app.typing VALUES (2, 2)").await;
    ann.ok("INSERT INTO app.typing VALUES (1, 1)").await;
    expect(&mut events, &["insert 1", "delete 1"]).await;

    root.ok("DELETE FROM app.members").await;
    let write = json!({"table": "app.typing", "columns": ["id", "room"], "rows": [[3, 1]]});
    for url in &chat.urls {
        let reply = ann
            .sql_on(url, "INSERT INTO app.typing VALUES (3, 1)", &[])
            .await;
        reply.refused(403, "PERMISSION_DENIED");
        let reply = ann
            .post_with(url, APPEND, &json!({"writes": [write]}), &[])
            .await;
        assert_eq!(failures(&reply), [(0, 403, "PERMISSION_DENIED")]);
    }
}

/// Returns the position, the status and the code of each failed write.
fn failures(reply: &Reply) -> Vec<(u64, u64, &str)> {
    assert_eq!(reply.status, 200, "{reply:?}");
    let failed = reply.body["failed"].as_array().unwrap().iter();
    let number = |value: &Value| value.as_u64().unwrap();
    failed
        .map(|of| {
            let code = of["error"]["code"].as_str().unwrap();
            (number(&of["write"]), number(&of["status"]), code)
        })
        .collect()
}

/// Returns a write of the worker for Ann.
fn write(lease: &str, rows: Value) -> Value {
    let fence = json!({"topic_id": "app.questions", "group_id": "agent", "lease_id": lease});
    let mut write = json!({"table": "app.tokens", "user": "ann", "fence": fence});
    (write["columns"], write["rows"]) = (json!(["id", "more"]), rows);
    write
}

fn with(mut write: Value, field: &str, value: Value) -> Value {
    write[field] = value;
    write
}

#[tokio::test]
async fn each_appended_write_succeeds_or_fails_alone() {
    let chat = Chat::start().await;
    let lost = chat.lease(1).await;
    chat.ack(&lost).await;
    let lease = chat.lease(2).await;
    let refused = || write(&lease, json!([[-1, null]]));
    let many = |ids: std::ops::Range<i32>| Vec::from_iter(ids.map(|id| json!([id, [id]])));
    let ends_badly = [many(200..300), vec![json!([null, null])]].concat();
    let body = json!({"writes": [
        write(&lease, many(0..150).into()),
        write(&lost, json!([[-1, null]])),
        with(refused(), "table", json!("app.notes")),
        with(refused(), "table", json!("app.Tokens")),
        with(refused(), "user", json!("root")),
        with(refused(), "columns", json!(["id", "more\") VALUES (-1, $2) --"])),
        write(&lease, json!([[-1]])),
        write(&lease, json!([[-1, {}]])),
        write(&lease, ends_badly.into()),
        write(&lease, many(150..151).into()),
    ]});
    let mut epochs = std::collections::BTreeSet::new();
    for url in chat.urls.iter().cycle().take(4) {
        let reply = chat.worker.post_with(url, APPEND, &body, &[]).await;
        let failed = failures(&reply);
        let positions = Vec::from_iter(failed.iter().map(|of| of.0));
        assert_eq!(positions, [1, 3, 4, 5, 6, 7, 8], "{reply:?}");
        assert_eq!(failed[0], (1, 409, "LEASE_LOST"));
        assert_eq!(failed[2], (4, 403, "PERMISSION_DENIED"));
        assert!(failed.iter().all(|of| of.1 < 500), "{reply:?}");
        assert_eq!(reply.body["durable"], json!([2]));
        epochs.insert(reply.body["epoch"].to_string());
    }
    assert_eq!(epochs.len(), 3);
    let summary = "SELECT count(*)::int, min(id), max(id) FROM app.tokens";
    chat.everywhere(&chat.ann, summary, json!([[151, 0, 150]]))
        .await;
    let json = chat
        .ann
        .cells("SELECT more FROM app.tokens WHERE id = 7")
        .await;
    assert_eq!(json, json!([["[7]"]]));

    // Ann may not use the topic, nor act as another user.
    let for_bob = with(with(refused(), "fence", Value::Null), "user", json!("bob"));
    let reply = chat
        .ann
        .post(APPEND, &json!({"writes": [refused(), for_bob]}))
        .await;
    let denied = [0, 1].map(|at| (at, 403, "PERMISSION_DENIED"));
    assert_eq!(failures(&reply), denied);
    for bad in [
        json!({}),
        json!({"writes": [{"table": "app.tokens"}]}),
        json!({"writes": vec![refused(); 1_001]}),
        json!({"writes": [write(&lease, many(0..10_001).into())]}),
    ] {
        chat.worker
            .post(APPEND, &bad)
            .await
            .refused(400, "INVALID_INPUT");
    }
    let empty = json!({"writes": []});
    assert_eq!(chat.root.api().post(APPEND, &empty, &[]).await.status, 401);
    chat.root.ok("ALTER USER worker NOLOGIN").await;
    assert_eq!(chat.worker.post(APPEND, &empty).await.status, 401);
}

#[tokio::test]
async fn only_one_insert_of_a_key_succeeds() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(SCHEMA).await;
    let insert = |id: u32, text: u32| format!("INSERT INTO app.tokens VALUES ({id}, '{text}')");
    let all = (0..8).map(async |text| root.sql(&insert(1, text)).await.status);
    let statuses = futures::future::join_all(all).await;
    let first = statuses.iter().position(|status| *status == 200).unwrap();
    assert_eq!(statuses.iter().filter(|status| **status == 400).count(), 7);

    let twice = format!("BEGIN; {}; {}", insert(2, 0), insert(2, 1));
    let refused = format!("{twice}; COMMIT");
    root.refused(&refused, 400, "UNIQUE_VIOLATION").await;
    let skipped = format!("{twice} ON CONFLICT DO NOTHING RETURNING text; COMMIT");
    let reply = root.sql(&skipped).await;
    assert!(reply.results().iter().all(|of| of["rows"][0].is_null()));

    let open = Open::begin(&root).await;
    assert_eq!(open.sql(&insert(3, 0)).await.status, 200);
    root.ok(&insert(3, 1)).await;
    open.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
    assert_eq!(
        root.cells("SELECT text FROM app.tokens ORDER BY id").await,
        json!([[first.to_string()], ["0"], ["1"]])
    );
}
