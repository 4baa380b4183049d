//! With `user_statements = 'listed'`, the role `user` runs only the application's statements.

use std::collections::BTreeSet;

use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, Reply, User};
use serde_json::json;
use tokio_postgres::error::SqlState;

use crate::postgres::clients::connect;
use crate::transactions::open_transactions::Open;

const SQL: &str = "/v1/api/sql";
const LISTED: &str = "ALTER SYSTEM SET user_statements = 'listed'";
const ASK: &str = "INSERT INTO app.notes VALUES ($1, 'user')";
const UNLISTED: &str = "INSERT INTO app.notes VALUES (99, 'agent')";

/// Returns a cluster with one entry that is not enforced yet, its root and a user.
async fn start(nodes: usize) -> (Cluster, User, User) {
    let cluster = Cluster::start(nodes).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE NAMESPACE app; CREATE NAMESPACE other; CREATE TOPIC app.events;
         CREATE USER TABLE app.notes (id INT PRIMARY KEY, author TEXT);
         CREATE USER TABLE other.notes (id INT PRIMARY KEY);
         CREATE STREAM TABLE app.typing (id INT PRIMARY KEY)
           WITH (TTL_SECONDS = 60, durable = false);
         ALLOW STATEMENT ask AS {ASK}"
    ))
    .await;
    let ann = root.create("ann", "user").await;
    (cluster, root, ann)
}

fn is_refused(reply: &Reply) -> bool {
    reply.body.to_string().contains("\"NOT_LISTED\"")
}

#[tokio::test]
async fn no_route_runs_an_unlisted_statement() {
    let (cluster, root, mut ann) = start(1).await;
    root.ok(LISTED).await;
    let (api, url) = (cluster.api(), cluster.urls().remove(0));
    let document = api.get_from(&url, "/openapi.json", &[]).await.body;
    let bodies = [
        json!({"sql": UNLISTED}),
        json!({"statements": [{"sql": UNLISTED}]}),
        json!({"writes": [{"table": "app.typing", "columns": ["id"], "rows": [[1]]}]}),
    ];
    let mut refusing = BTreeSet::new();
    for (route, methods) in document["paths"].as_object().unwrap() {
        let path = route
            .replace("{table}", "app.notes")
            .replace("{topic}", "app.events");
        let path = path.replace(['{', '}'], "");
        for method in methods.as_object().unwrap().keys() {
            let query = if method == "get" {
                "?where=abs(id)=1"
            } else {
                ""
            };
            let (path, bearer) = (format!("{path}{query}"), ann.bearer());
            for body in &bodies {
                let body = (method != "get").then(|| body.to_string().into_bytes());
                let (method, headers) = (method.to_uppercase(), [("Authorization", &*bearer)]);
                let reply = api.send(method.parse().unwrap(), &url, &path, body, &headers);
                if is_refused(&reply.await.unwrap()) {
                    refusing.insert(route.trim_start_matches("/v1/api/"));
                }
            }
        }
        if route.ends_with("logout") {
            ann = User::login(cluster.api(), "ann", PASSWORD).await;
        }
    }
    assert_eq!(
        refusing,
        [
            "sql",
            "tables/append",
            "tables/{table}/stream",
            "transactions"
        ]
        .into()
    );
    let several = json!({"subscriptions": [{"table": "app.notes", "where": "abs(id) = 1"}]});
    let request =
        cluster_tests::http::client_trusting(None).post(format!("{url}/v1/api/tables/stream"));
    let request = request
        .header("Authorization", ann.bearer())
        .body(several.to_string());
    assert!(
        request
            .send()
            .await
            .unwrap()
            .text()
            .await
            .unwrap()
            .contains("NOT_LISTED")
    );
    assert!(is_refused(
        &ann.sql_on(&url, "SELECT 1", &[("Accept", "application/x-ndjson")])
            .await
    ));
    let all = "EXECUTE AS USER 'ann' (SELECT id FROM app.notes UNION SELECT id FROM app.typing)";
    assert_eq!(root.cells(all).await, json!([]));
}

#[tokio::test]
async fn the_port_of_postgres_runs_only_listed_statements() {
    let (cluster, root, _) = start(1).await;
    let db = connect(&cluster, 0, "ann", PASSWORD).await;
    let early = db.prepare(UNLISTED).await.unwrap();
    db.batch_execute(&format!("PREPARE p AS {UNLISTED}"))
        .await
        .unwrap();
    root.ok(LISTED).await;
    assert_eq!(db.execute(ASK, &[&1]).await.unwrap(), 1);
    db.batch_execute(&ASK.replace("$1", "2")).await.unwrap();
    let denied = Some(&SqlState::INSUFFICIENT_PRIVILEGE);
    assert_eq!(db.execute(&early, &[]).await.unwrap_err().code(), denied);
    assert_eq!(db.prepare("SELECT 1").await.unwrap_err().code(), denied);
    for sql in [
        UNLISTED,
        "EXECUTE p",
        "BEGIN",
        "SET search_path = other",
        "SELECT set_config('a.b', 'c', false)",
        "COPY app.notes TO STDOUT",
        "DECLARE c CURSOR WITH HOLD FOR SELECT 1",
        "LISTEN app.events",
        "no statement at all",
        &"COMMIT;".repeat(101),
    ] {
        assert_eq!(
            db.batch_execute(sql).await.unwrap_err().code(),
            denied,
            "{sql}"
        );
    }
}

#[tokio::test]
async fn a_change_of_the_list_holds_on_all_nodes_at_once() {
    let (cluster, root, ann) = start(3).await;
    let open = Open::begin(&ann).await;
    for url in cluster.urls() {
        for (change, is_admitted) in [
            ("ALTER SYSTEM RESET user_statements", true),
            (LISTED, false),
            ("ALLOW STATEMENT one AS SELECT $1", true),
            ("ALLOW STATEMENT one AS SELECT 2", false),
            ("ALLOW STATEMENT one AS SELECT 1", true),
            ("DROP STATEMENT one", false),
        ] {
            root.ok(change).await;
            let status = ann.sql_on(&url, "SELECT 1", &[]).await.status;
            assert_eq!(status, if is_admitted { 200 } else { 403 }, "{change}");
        }
    }
    assert!(is_refused(&open.sql(&ASK.replace("$1", "1")).await));
    let worker = root.create("worker", "service").await;
    worker
        .ok(&format!("EXECUTE AS USER 'ann' ({UNLISTED})"))
        .await;
    worker
        .refused("DROP STATEMENT ask", 403, "PERMISSION_DENIED")
        .await;
    root.refused("DROP STATEMENT one", 404, "NOT_FOUND").await;
}

#[tokio::test]
async fn a_listed_statement_keeps_its_namespace_and_its_limits() {
    let (cluster, root, ann) = start(1).await;
    root.ok(&format!(
        "{LISTED}; ALLOW STATEMENT nap AS SELECT pg_sleep(60);
         USE app; ALLOW STATEMENT own AS SELECT id FROM notes WHERE id BETWEEN $1 AND $1"
    ))
    .await;
    let own = |namespace: &str, last: u32| {
        let sql = "SELECT id FROM notes WHERE id BETWEEN $1 AND $2";
        json!({"sql": sql, "params": [1, last], "namespace_id": namespace})
    };
    let asks = |count: u32| {
        let all: Vec<_> = (0..count)
            .map(|id| json!({"sql": ASK, "params": [id]}))
            .collect();
        json!({"statements": all, "namespace_id": "other"})
    };
    let large = json!({"sql": ASK, "params": ["1".repeat(2 << 20)]});
    let padded = json!({"sql": ASK, "params": ["1"], "param_types": ["::char(5000000)"]});
    let columns = r#"SELECT * FROM "app"."notes" LIMIT 0"#;
    ann.ok(columns).await;
    let rows = json!({"sql": columns.replace('0', "1")});
    for body in [
        own("other", 1),
        own("app", 2),
        asks(101),
        large,
        padded,
        rows,
    ] {
        assert!(
            is_refused(&ann.post(SQL, &body).await),
            "{:.200}",
            body.to_string()
        );
    }
    ann.post(SQL, &asks(100)).await.results();
    ann.ok(&format!("BEGIN; {}; COMMIT", ASK.replace("$1", "-1")))
        .await;
    assert_eq!(
        ann.post(SQL, &own("app", 1)).await.rows(),
        [json!({"id": 1})]
    );
    let (url, long) = (cluster.urls().remove(0), [("Duet-Timeout-Ms", "120000")]);
    assert_eq!(
        ann.sql_on(&url, "SELECT pg_sleep(60)", &long).await.code(),
        "DEADLINE_EXCEEDED"
    );
}

#[tokio::test]
async fn a_streamed_result_ends_at_the_longest_deadline() {
    let (cluster, root, ann) = start(1).await;
    let endless = "SELECT n FROM generate_series(1, 1000000000000) n WHERE n % 100 = 0";
    root.ok(&format!("{LISTED}; ALLOW STATEMENT endless AS {endless}"))
        .await;
    let request = cluster_tests::http::client_trusting(None)
        .post(format!("{}{SQL}", cluster.urls().remove(0)))
        .header("Authorization", ann.bearer())
        .header("Accept", "application/x-ndjson")
        .body(json!({"sql": endless}).to_string());
    let (mut response, mut tail) = (request.send().await.unwrap(), Vec::<u8>::new());
    while let Ok(Some(chunk)) = response.chunk().await {
        tail.drain(..tail.len().saturating_sub(1_000));
        tail.extend_from_slice(&chunk);
    }
    assert!(String::from_utf8_lossy(&tail).contains("DEADLINE_EXCEEDED"));
}

#[tokio::test]
async fn the_log_of_all_nodes_writes_the_list_without_values() {
    let (cluster, root, ann) = start(3).await;
    root.ok("ALTER SYSTEM SET user_statements = 'log'").await;
    let sent = [
        "DELETE FROM app.notes WHERE id IN (1, 2)",
        "SELECT 'secret'",
        "VALUES (7)",
    ];
    for (url, sql) in cluster.urls().iter().zip(sent) {
        ann.sql_on(url, sql, &[]).await.results();
    }
    ann.sql_params(ASK, json!([1])).await.results();
    ann.refused("SELECT 1 +", 400, "INVALID_SQL").await;
    let log = "SELECT statement FROM system.unlisted_statements ORDER BY 1";
    let entries = [
        "delete from app.notes where id in ($1)",
        "select $1",
        "values ($1)",
    ];
    assert_eq!(root.cells(log).await, json!(entries.map(|entry| [entry])));
    for (at, entry) in entries.iter().enumerate() {
        root.ok(&format!("ALLOW STATEMENT s{at} AS {entry}")).await;
    }
    assert_eq!(root.cells(log).await, json!([]));
    assert_eq!(
        root.rows("SELECT * FROM system.allowed_statements")
            .await
            .len(),
        4
    );
    ann.refused(log, 403, "PERMISSION_DENIED").await;
    let (url, key) = (cluster.urls().remove(0), [("Idempotency-Key", "early")]);
    ann.sql_on(&url, UNLISTED, &key).await.results();
    root.ok(LISTED).await;
    ann.ok(&sent.join(";")).await;
    assert_eq!(
        ann.sql_on(&url, UNLISTED, &key).await.body["error"]["maybe_applied"],
        true
    );
}

#[tokio::test]
async fn the_log_keeps_only_its_latest_statements() {
    let (cluster, root, ann) = start(1).await;
    root.ok("ALTER SYSTEM SET user_statements = 'log'").await;
    let url = cluster.urls().remove(0);
    let kept = "SELECT min(substr(statement, 9, 4))::int, count(*)::int
                FROM system.unlisted_statements";
    // First their number reaches its limit, and then their size: 104 of 10,024 bytes fit in 1 MiB.
    for (numbers, padding, expected) in [
        (1000..2100, 0, [1100, 1000]),
        (3000..3150, 10_000, [3046, 104]),
    ] {
        let name = "x".repeat(padding);
        let all: Vec<String> =
            (numbers.map(|n| format!("SELECT c{n}{name} FROM app.no"))).collect();
        for some in all.chunks(50) {
            ann.sql_on(&url, &some.join(";"), &[]).await;
        }
        assert_eq!(root.cells(kept).await, json!([expected]));
    }
    // PURGE erases the statements of its user, and a plain DROP USER does not.
    let bob = root.create_with_key("bob", "user").await;
    bob.ok("SELECT 1").await;
    root.ok("DROP USER bob; DROP USER ann PURGE").await;
    let left = root.cells("SELECT statement FROM system.unlisted_statements");
    assert_eq!(left.await, json!([["select $1"]]));
}
